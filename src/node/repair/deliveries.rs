//! [`Deliveries`]: sends the values that a Merkle comparison has found to be missing, no faster than they arrive.
//!
//! A comparison can find megabytes of differences at once. On a narrow link, they would hold up client requests, and
//! the next comparison would find the same differences while the values were still on their way. Repairs are not
//! acknowledged, so a ping follows every few of them, and its reply makes room for more.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::limits::BATCH_BYTES;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::node::context::Context;
use crate::node::message::{Message, NO_REPLY};
use crate::node::replica::Replica;
use crate::repair::allowance::Allowance;
use crate::ring::token::slot_of;

#[derive(Clone, Debug, Default, Hash)]
pub struct Deliveries(SortedMap<NodeId, Delivery>);

#[derive(Clone, Debug, Default, Hash)]
struct Delivery {
    waiting: SortedSet<Bytes>,
    /// The unanswered pings, oldest first, each with its time and the bytes sent since the previous ping.
    pings: VecDeque<(OpId, Instant, usize)>,
    /// The bytes sent since the last ping.
    unpinged: usize,
    allowance: Allowance,
    /// Whether keys have been waiting since the start of the round.
    is_behind: bool,
}

impl Deliveries {
    /// Sends the siblings of `keys` to a peer, now or as soon as there is room.
    pub fn add(&mut self, to: NodeId, keys: Vec<Bytes>, replica: &mut Replica, ctx: &mut Context) {
        let delivery = self.0.entry(to).or_default();
        delivery.waiting.extend(
            keys.into_iter().take(ctx.config.limits.repairs_waiting.saturating_sub(delivery.waiting.len())),
        );
        delivery.send(to, replica, ctx);
    }

    pub fn on_pong(&mut self, from: NodeId, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(delivery) = self.0.get_mut(&from) else { return };
        while let Some((_, at, bytes)) = delivery.pings.pop_front_if(|ping| ping.0 <= op) {
            delivery.allowance.note(bytes, ctx.now.mono.since(at), ctx.config.consistency.timeout);
        }
        delivery.send(from, replica, ctx);
    }

    /// Forgets the deliveries that have ended. Pings the other peers again, in case a frame was lost.
    pub fn round(&mut self, ctx: &mut Context) {
        self.0.retain(|&node, delivery| !delivery.pings.is_empty() && ctx.usable(node) && ctx.can_ping(node));
        for (&node, delivery) in &mut self.0 {
            delivery.is_behind = !delivery.waiting.is_empty();
            ctx.ping(node);
        }
    }

    /// Returns whether another comparison with `node` would mostly find the keys that are already waiting.
    pub fn is_behind(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|delivery| delivery.is_behind)
    }
}

impl Delivery {
    fn send(&mut self, to: NodeId, replica: &mut Replica, ctx: &mut Context) {
        let (before, mut sent) = (self.pings.iter().fold(self.unpinged, |sum, ping| sum + ping.2), 0);
        let (is_paced, least) = (ctx.can_ping(to), ctx.config.limits.in_flight_bytes);
        while (if is_paced { self.allowance.admits(before + sent, least) } else { sent < BATCH_BYTES })
            && let Some(key) = self.waiting.pop_first()
        {
            let bytes = deliver(to, key, replica, ctx).unwrap_or(0);
            sent += bytes;
            self.unpinged += if is_paced { bytes } else { 0 };
            if self.unpinged >= least / 2 {
                self.pings.push_back((ctx.ping(to), ctx.now.mono, core::mem::take(&mut self.unpinged)));
            }
        }
        self.is_behind &= !self.waiting.is_empty();
    }
}

/// Sends a key's siblings and returns their size. Skips a key that has moved to other replicas while it was waiting, or
/// that this replica [withholds](Replica::withholds).
fn deliver(to: NodeId, key: Bytes, replica: &mut Replica, ctx: &mut Context) -> Option<usize> {
    let siblings = replica.store.load(&key, ctx.disk).ok()?;
    if siblings.is_empty()
        || !ctx.placement?.shared(to, ctx.me())(slot_of(&key))
        || replica.withholds(&key, &siblings)
    {
        return None;
    }
    let bytes = key.len() + siblings.value_bytes();
    // A peer without space accepts only deletes. A skipped value still counts, because it has cost a read.
    if siblings.is_deleted() || ctx.view.standing(to).load.has_space() {
        ctx.send(to, Message::Store { op: NO_REPLY, key, siblings: Arc::new(siblings), early: false });
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::gossip::Standing;
    use crate::member::load::Load;
    use crate::node::testing::{Bench, written};
    use crate::node::wire::VERSION;
    use core::assert_matches;

    const PEER: NodeId = NodeId(2);

    /// Starts to deliver six values of the given size to a peer with the given version.
    fn begun(size: usize, version: Option<u8>) -> (Bench, Deliveries) {
        let (mut bench, mut deliveries) = (Bench::new(3), Deliveries::default());
        let (keys, value) = (["a", "b", "c", "d", "e", "f"].map(Bytes::from), written(&"v".repeat(size)));
        bench.view.note_version(PEER, version);
        bench.act(|replica, ctx| {
            assert!(
                keys.iter().all(|key| replica.store.save(key, Default::default(), &value, ctx.disk).is_ok())
            );
            deliveries.add(PEER, keys.into(), replica, ctx);
        });
        (bench, deliveries)
    }

    fn values(bench: &mut Bench) -> usize {
        bench.sent().iter().filter(|(_, message)| matches!(message, Message::Store { .. })).count()
    }

    #[test]
    fn a_delivery_waits_for_a_pong_even_if_the_first_pings_are_lost() {
        let (mut bench, mut deliveries) = begun(16 << 10, Some(VERSION));
        assert_eq!(values(&mut bench), 2);
        bench.act(|_, ctx| deliveries.round(ctx));
        let [(PEER, Message::Ping(op))] = bench.sent()[..] else { panic!("expected a ping") };
        for expected in [3, 0] {
            bench.act(|replica, ctx| deliveries.on_pong(PEER, op, replica, ctx));
            assert_eq!(values(&mut bench), expected);
        }
        assert!(deliveries.is_behind(PEER));
        bench.act(|replica, ctx| deliveries.on_pong(PEER, ctx.ops.peek(), replica, ctx));
        assert_eq!((values(&mut bench), deliveries.is_behind(PEER)), (1, false));
    }

    /// Without the limit, a leaf with a thousand large values would be loaded into memory all at once.
    #[test]
    fn a_peer_of_unknown_version_gets_one_batch_at_a_time_and_no_pings() {
        let (mut bench, _) = begun(BATCH_BYTES / 5 + 1, None);
        assert_eq!(bench.sent().len(), 5);
    }

    #[test]
    fn a_peer_without_space_gets_only_deletes() {
        let (mut bench, mut deliveries) = begun(1, Some(VERSION));
        bench.sent();
        bench.hear(PEER, Standing { load: Load { busy: 0, fill: 100 }, ..Standing::default() });
        let mut deleted = written("v");
        let seen = deleted.clock().clone();
        deleted.write(seen.entries()[0].actor, &seen, bench.now.wall, None);
        bench.act(|replica, ctx| {
            assert!(replica.merge(&"b".into(), &deleted, ctx).is_ok());
            deliveries.add(PEER, ["a", "b"].map(Bytes::from).into(), replica, ctx);
        });
        assert_matches!(
            &bench.sent()[..],
            [(PEER, Message::Store { siblings, .. })] if siblings.is_deleted()
        );
    }
}
