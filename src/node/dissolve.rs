//! Prepares this node's data for hand-over when the node's cluster yields to another cluster with the same name.
//!
//! - The two clusters have numbered their series independently, so one cluster's floor would cover the other's writes.
//!   The node therefore [renumbers](crate::causal::renumber) its writes and discards its floors.
//! - The clusters' layout versions are unrelated too. Ballots contain these versions, so the node lowers the ballots of
//!   its registers and promises.
//! - The clusters may have different strong prefixes, and a key's stored form depends on whether the key is strong. A
//!   strong key's state would replace siblings that it does not cover, and a sibling that no majority has accepted must
//!   not appear under a strong key. The node therefore drops keys stored in the wrong form (*misfits*), as well as any
//!   key whose clock would overflow if it had to list the actors below its floor.
//! - A former member's data is stale, because the members may since have deleted and swept its keys. If the node is a
//!   member of the other cluster, it would spread that data there, so it drops all its keys and keeps only its hints.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::causal::siblings::{Siblings, SiblingsOf, SiblingsRef, Value};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::hints::Hints;

use crate::node::replica::store::{Previous, StoreError};
use crate::node::replica::{Replica, hint_store, keyspace, promises};
use crate::ring::strong::StrongPrefixes;
use crate::storage::{OnDamage, ReadError};

/// The keys, hints and promises that have to be renumbered or dropped.
#[derive(Clone, Debug, Hash)]
pub struct Due {
    keys: VecDeque<Bytes>,
    hints: Vec<(NodeId, Bytes)>,
    promises: Vec<Bytes>,
}

/// Finds the readable keys and hints that have to be prepared for a cluster with the given strong prefixes.
pub fn survey(
    strong: &StrongPrefixes,
    drops_data: bool,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Due, ReadError> {
    let ((from, to), mut keys) = (keyspace::data_range(), VecDeque::new());
    replica.store.scan_with(OnDamage::SkipKeys, &from, &to, ctx.disk, |engine_key, value| {
        if let Some((_, key)) = keyspace::parse_data_key(engine_key)
            && keyspace::decode_value::<SiblingsRef>(value)
                .is_ok_and(|held| drops_data || is_due(key, &held, strong))
        {
            keys.push_back(Bytes::new(key));
        }
        true
    })?;
    let hints = hint_store::select(&mut replica.store, ctx.disk, |key, kept| is_due(key, kept, strong))?;
    let promises = promises::undissolved(&mut replica.store, ctx.disk)?;
    Ok(Due { keys, hints, promises })
}

/// Prepares the keys and hints, then syncs the result. After an error, the node can try again, but some keys may
/// already have new dots and must not reach its own cluster.
pub fn prepare(
    due: &mut Due,
    (strong, drops_data): (&StrongPrefixes, bool),
    hints: &mut Hints,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<(), StoreError> {
    prepare_keys(due, (strong, drops_data), replica, ctx)?;
    prepare_hints(core::mem::take(&mut due.hints), strong, hints, replica, ctx)?;
    // Dropping a key raises a promise, so the promises come last.
    promises::dissolve(&due.promises, &mut replica.store, ctx.disk)?;
    promises::forget_swept_series(&mut replica.store, ctx.disk)?;
    replica.completeness.leave_cluster(&mut replica.store, ctx.disk)?;
    replica.store.discard_floor(ctx.disk)
}

/// Prepares the keys and removes them from `due`. They may have changed since the survey.
pub fn prepare_keys(
    due: &mut Due,
    (strong, drops_data): (&StrongPrefixes, bool),
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<(), StoreError> {
    while let Some(key) = due.keys.front() {
        let held = replica.store.load(key, ctx.disk)?;
        if !held.is_empty() && (drops_data || is_due(key, &held, strong)) {
            if let Some(next) = prepared(key, &held, strong).filter(|_| !drops_data) {
                replica.store.save(key, Previous::of(&held), &next, ctx.disk)?;
                ctx.fact(Fact::KeyRenumbered);
            } else {
                promises::remove(key, true, &mut replica.store, ctx.disk)?;
                replica.numbering.has_dropped();
                ctx.fact(if drops_data { Fact::SurplusRemoved } else { Fact::MisfitDropped });
            }
        }
        due.keys.pop_front();
    }
    Ok(())
}

fn prepare_hints(
    due: Vec<(NodeId, Bytes)>,
    strong: &StrongPrefixes,
    hints: &mut Hints,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<(), StoreError> {
    for (target, key) in due {
        let kept = hint_store::load(&mut replica.store, target, &key, ctx.disk)?;
        if let Some(next) = prepared(&key, &kept, strong) {
            hints.replace(target, &key, next, replica, ctx)?;
            ctx.fact(Fact::KeyRenumbered);
        } else {
            hints.forget(target, &key, replica, ctx).then_some(()).ok_or(StoreError::Full)?;
            ctx.fact(Fact::MisfitDropped);
        }
    }
    Ok(())
}

/// Returns the siblings to hand over, or `None` if the key has to be dropped.
fn prepared(key: &[u8], held: &Siblings, strong: &StrongPrefixes) -> Option<Siblings> {
    Some(held.renumbered()).filter(|next| next.is_valid() && !is_misfit(key, held, strong))
}

fn is_due<V: Value>(key: &[u8], held: &SiblingsOf<V>, strong: &StrongPrefixes) -> bool {
    held.depends_on_series() || is_misfit(key, held, strong)
}

fn is_misfit<V: Value>(key: &[u8], held: &SiblingsOf<V>, strong: &StrongPrefixes) -> bool {
    let has_data = !held.versions().is_empty() || !held.parts().is_empty();
    has_data && held.ballot().is_some() != strong.cover(key)
}
