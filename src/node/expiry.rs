//! Deletes expired keys to reclaim the disk space that their values occupy.
//!
//! Each replica's storage engine indexes its keys by expiry time. An expired key is deleted by the first of its
//! replicas, in ring order, that is up and responding. That replica deletes it just as a client would: it first reads
//! the key from a quorum, because a client may have extended the key's lifetime through other replicas. It then deletes
//! only the versions that the read's context covers. As a result, a concurrent write survives, and the replicas need
//! not agree on the time.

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
use crate::storage::Engine;

/// The expired keys that are being read prior to deletion.
#[derive(Clone, Debug, Default, Hash)]
pub struct ExpiredKeys {
    open: BTreeMap<OpId, (Bytes, Instant)>,
}

impl ExpiredKeys {
    /// Returns read requests for the keys that expired first. Their outcomes must be passed to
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
            } else if is_first(&key, ctx) {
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

    /// Returns the delete request that follows the read `op`, if the read succeeded and found no live value.
    pub fn on_read(&mut self, op: OpId, outcome: Option<Outcome>, ctx: &mut Context) -> Option<Request> {
        let (key, deadline) = self.open.remove(&op)?;
        ctx.end_op(op, deadline);
        match outcome {
            // Reading a register already deletes an expired value, so no delete request is needed.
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
    let scanned = replica.store.scan_with(Engine::scan, from, &to, ctx.disk, |_, engine_key, _| {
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
