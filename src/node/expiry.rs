//! Deletes expired keys to reclaim their disk space.
//!
//! Each replica's storage engine indexes its keys by expiry time. An expired key is deleted by its first responsive
//! replica in ring order. That replica proceeds just as a client would: it first reads the key from a quorum, because a
//! client may have extended the key's lifetime through other replicas. The replica then deletes only the versions that
//! the read's context covers. As a result, a concurrent write survives, and the replicas need not agree on the time.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::OpId;
use crate::base::time::{Instant, WallTime};
use crate::node::consistency::Word;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::{Replica, keyspace};
use crate::node::request::{Command, Options, Outcome, Request};
use crate::ring::token::slot_of;
use crate::storage::OnDamage;

/// The expired keys that are being read before deletion.
#[derive(Clone, Debug, Default, Hash)]
pub struct ExpiredKeys {
    open: BTreeMap<OpId, (Bytes, Instant)>,
}

impl ExpiredKeys {
    /// Returns read requests for the keys that expired earliest. The outcomes of these reads must be passed to
    /// [`ExpiredKeys::on_read`].
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) -> Vec<(OpId, Request)> {
        if !self.open.is_empty() || replica.store.engine.is_full() {
            return Vec::new();
        }
        let due = WallTime(ctx.now.wall.0.saturating_sub(ctx.config.clock_skew_max.0));
        let keys = due_keys(due, replica, ctx);
        let deadline = ctx.now.mono + ctx.config.consistency.timeout;
        let mut reads = Vec::new();
        for (until, key) in keys {
            if !is_expired(&key, due, replica, ctx) {
                // The key has been overwritten, deleted or moved to other nodes, so its index entry is obsolete.
                let engine_key = keyspace::expiry_key(until, &key);
                let _later = replica.store.engine.put(&engine_key, None, ctx.disk);
            } else if is_first(&key, ctx) && !self.open.values().any(|(open, _)| *open == key) {
                // A key has one index entry for each of its past expiry times, but one read is enough.
                let op = ctx.begin_op(deadline);
                reads.push((op, request(key.clone(), Command::Get { context: None })));
                self.open.insert(op, (key, deadline));
            }
        }
        reads
    }

    /// Returns whether `op` is a read of an expired key.
    pub fn began(&self, op: OpId) -> bool {
        self.open.contains_key(&op)
    }

    /// Returns a request to delete the key if the read `op` succeeded and found no live value.
    pub fn on_read(&mut self, op: OpId, outcome: Option<Outcome>, ctx: &mut Context) -> Option<Request> {
        let (key, deadline) = self.open.remove(&op)?;
        ctx.end_op(op, deadline);
        match outcome {
            // A register needs no delete request, because the read itself deletes an expired value.
            Some(Outcome::Found { values, context, .. }) if values.is_empty() && !ctx.is_strong(&key) => {
                ctx.fact(Fact::ExpiredDeleted);
                Some(request(key, Command::Delete { context: Some(context) }))
            }
            _ => None,
        }
    }
}

fn request(key: Bytes, command: Command) -> Request {
    Request { key, command, options: Options::of(Word::Quorum), id: None }
}

/// Returns the keys that expired before `due`, earliest first, up to the per-round limit.
fn due_keys(due: WallTime, replica: &mut Replica, ctx: &mut Context) -> Vec<(WallTime, Bytes)> {
    let (from, to) = keyspace::expiry_range(due);
    let (max, mut keys) = (ctx.config.limits.expired_deleted, Vec::new());
    let scanned = replica.store.scan_with(OnDamage::Fail, &from, &to, ctx.disk, |_, engine_key, _| {
        keys.extend(keyspace::parse_expiry_key(engine_key).map(|(until, key)| (until, Bytes::new(key))));
        keys.len() < max
    });
    ctx.out.facts.extend(scanned.is_err().then_some(Fact::DamageRefused));
    keys
}

/// Returns whether the key's locally stored value expired before `due`.
fn is_expired(key: &Bytes, due: WallTime, replica: &mut Replica, ctx: &mut Context) -> bool {
    let held = replica.store.look_at(key, ctx.disk, |held| {
        held.until().is_some_and(|until| until <= due) && !held.is_live(due) && !held.holds_all().is_empty()
    });
    // If the data is damaged, treat the key as expired so that its index entry is kept.
    ctx.is_replica(key) && held.unwrap_or(true)
}

/// Returns whether this node is the key's first responsive replica.
fn is_first(key: &Bytes, ctx: &Context) -> bool {
    let replicas = ctx.placement.map(|placement| placement.replicas(slot_of(key))).unwrap_or_default();
    replicas.iter().copied().find(|&node| ctx.responds(node)) == Some(ctx.me())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::request::{Found, Sources};
    use crate::node::testing::{Bench, written};

    /// Creates a single-node cluster and stores a value that expires immediately.
    fn expiring() -> (Bench, Found) {
        let (mut bench, mut siblings) = (Bench::new(1), written("value"));
        let (dot, until) = (siblings.versions()[0].dot, Some(bench.now.wall));
        siblings.expire_at(dot, until);
        assert!(bench.act(|replica, ctx| replica.merge(&"key".into(), &siblings, ctx)).is_ok());
        (bench, Found { value: "value".into(), stamp: WallTime(1), dot, until })
    }

    fn found(values: &[Found]) -> Option<Outcome> {
        let (values, sources) = (values.iter().cloned().collect(), Sources::default());
        Some(Outcome::Found { values, is_deleted: false, context: "seen".into(), sources })
    }

    #[test]
    fn a_key_is_not_read_until_it_has_expired_on_every_clock() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty(), "the key was read twice");
    }

    #[test]
    fn a_key_with_several_index_entries_is_read_once() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        let earlier = keyspace::expiry_key(WallTime(1), b"key");
        assert!(bench.act(|replica, ctx| replica.store.engine.put(&earlier, Some(&[]), ctx.disk)).is_ok());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
    }

    #[test]
    fn a_key_is_deleted_only_if_a_quorum_has_no_live_value() {
        let ((mut bench, live), mut expiry) = (expiring(), ExpiredKeys::default());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        let commands = [None, found(&[live]), found(&[])].map(|outcome| {
            let (op, _) = bench.act(|replica, ctx| expiry.round(replica, ctx)).remove(0);
            bench.act(|_, ctx| expiry.on_read(op, outcome, ctx)).map(|delete| delete.command)
        });
        assert_eq!(commands, [None, None, Some(Command::Delete { context: Some("seen".into()) })]);
    }
}
