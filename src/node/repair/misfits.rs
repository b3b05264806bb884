//! Drops keys whose stored form does not match the layout's strong prefixes.
//!
//! A key's stored form depends on whether it is strong. If this node's cluster yields to another cluster with the same
//! name, the two clusters may have different strong prefixes. A value written under one cluster's rules cannot be
//! merged with the other's data: a strong key's state would replace siblings that it does not cover, and a sibling that
//! no majority has accepted must not appear under a strong key. The node therefore drops these keys before joining the
//! other cluster.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::causal::siblings::{SiblingsOf, SiblingsRef, Value};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::hints::Hints;
use crate::node::replica::store::StoreError;
use crate::node::replica::{Replica, hint_store, keyspace, promises};
use crate::ring::strong::StrongPrefixes;
use crate::storage::Engine;

/// Drops all keys and hints whose form does not match the given strong prefixes. On error, some of them may remain.
pub fn drop_all(
    strong: &StrongPrefixes,
    hints: &mut Hints,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<(), StoreError> {
    let (from, to) = keyspace::data_range();
    let mut keys = Vec::new();
    let scanned =
        replica.store.scan_with(Engine::scan_around, from, &to, ctx.disk, |_, engine_key, value| {
            if let Some((_, key)) = keyspace::parse_data_key(engine_key)
                && keyspace::decode_value::<SiblingsRef>(value)
                    .is_ok_and(|held| is_misfit(key, &held, strong))
            {
                keys.push(Bytes::new(key));
            }
            true
        });
    scanned.map_err(|_| StoreError::Damaged)?;
    for key in &keys {
        promises::forget(key, &mut replica.store, ctx.disk)?;
        replica.store.remove(key, ctx.disk)?;
        ctx.fact(Fact::MisfitDropped);
    }
    if !keys.is_empty() {
        replica.numbering.has_dropped();
    }
    let is_meant = |key: &[u8], kept: &_| is_misfit(key, kept, strong);
    let kept = hint_store::select(&mut replica.store, ctx.disk, is_meant).map_err(|_| StoreError::Damaged)?;
    for (target, key) in &kept {
        if !hints.forget(*target, key, replica, ctx) {
            return Err(StoreError::Full);
        }
        ctx.fact(Fact::MisfitDropped);
    }
    Ok(())
}

fn is_misfit<V: Value>(key: &[u8], held: &SiblingsOf<V>, strong: &StrongPrefixes) -> bool {
    let has_data = !held.versions().is_empty() || !held.parts().is_empty();
    has_data && held.ballot().is_some() != strong.cover(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::causal::ballot::{Accepted, RegisterBallot};
    use crate::node::testing::{Bench, written};
    use crate::repair::hint::LASTING;

    #[test]
    fn only_keys_in_the_wrong_form_are_dropped() {
        let mut bench = Bench::new(3);
        let mut hints = Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store");
        let mut accepted = written("value");
        accepted.accept(Accepted::new(RegisterBallot::default(), None));
        let all = ["a", "cfg:a", "lock:a", "strong:a"].map(Bytes::from);
        let strong = StrongPrefixes::new(["lock:".into()]);
        let left = bench.act(|replica, ctx| {
            // The keys were written in a cluster whose only additional prefix was `cfg:`.
            for key in &all {
                let is_strong = key.starts_with(b"cfg:") || key.starts_with(b"strong:");
                let siblings = if is_strong { accepted.clone() } else { written("value") };
                assert!(replica.merge(key, &siblings, ctx).is_ok());
                assert!(hints.keep(NodeId(2), key, &siblings, LASTING, replica, ctx).is_some());
            }
            drop_all(&strong, &mut hints, replica, ctx).expect("the disk works");
            let is_left = |key: &&Bytes| !replica.store.load(key, ctx.disk).expect("readable").is_empty();
            all.iter().filter(is_left).cloned().collect::<Vec<_>>()
        });
        assert_eq!(left, ["a", "strong:a"].map(Bytes::from));
        assert!(all.iter().all(|key| hints.keeps(key) == left.contains(key)));
        assert_eq!(bench.out.facts.iter().filter(|&&fact| fact == Fact::MisfitDropped).count(), 4);
    }
}
