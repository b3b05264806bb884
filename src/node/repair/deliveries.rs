//! [`Deliveries`]: sends the values that a Merkle comparison has found to be missing, no faster than they arrive.
//!
//! A comparison can find megabytes of differences at once. On a narrow link, they would hold up client requests, and
//! the next comparison would find the same differences while the values were still on their way. Repairs are not
//! acknowledged, so a ping follows every few of them, and its reply makes room for more.
//!
//! The listing of a large leaf takes many pages. They wait behind the values, so that the comparison finds differences
//! no faster than the node can repair them.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::limits::{BATCH_BYTES, KEY_MAX};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::message::{Message, NO_REPLY};
use crate::node::replica::Replica;
use crate::repair::allowance::Allowance;
use crate::repair::exchange::Exchange;
use crate::ring::token::slot_of;

/// The most repairs in flight to a nearby peer. A driver drops repairs once a few thousand frames have queued up,
/// but still accepts the pings, so the allowance alone would keep growing.
pub const REPAIRS_IN_FLIGHT: usize = 1_024;
/// A repair on the wire takes no room in that queue, so a round trip of this length makes room for another one. Any
/// node can store small values at that pace.
const TRIP_PER_REPAIR: Duration = Duration::from_micros(40);
/// An upper bound on the memory for a queued message apart from its listed keys, in bytes.
const MESSAGE_BYTES: usize = 2 * KEY_MAX;

#[derive(Clone, Debug, Default, Hash)]
pub struct Deliveries(SortedMap<NodeId, Delivery>);

#[derive(Clone, Debug, Default, Hash)]
struct Delivery {
    waiting: SortedSet<Bytes>,
    /// The messages of long listings, which follow the `waiting` values, each with its size.
    listings: VecDeque<(Exchange, usize)>,
    /// The unanswered pings, oldest first, each with its time and what was sent since the previous ping.
    pings: VecDeque<(OpId, Instant, Amount)>,
    /// What was sent since the last ping.
    unpinged: Amount,
    allowance: Allowance,
    /// Whether keys have been waiting since the start of the round.
    is_behind: bool,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct Amount {
    frames: usize,
    bytes: usize,
}

impl Amount {
    fn and(self, other: Amount) -> Amount {
        Amount { frames: self.frames + other.frames, bytes: self.bytes + other.bytes }
    }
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

    /// Sends a page of a long listing, or the request for one, after the values that are waiting for the same peer.
    pub fn follow(
        &mut self,
        to: NodeId,
        message: Exchange,
        bytes: usize,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let delivery = self.0.entry(to).or_default();
        let queued: usize = delivery.listings.iter().map(|(_, bytes)| bytes + MESSAGE_BYTES).sum();
        if queued >= BATCH_BYTES || !ctx.can_ping(to) {
            return ctx.send(to, Message::exchange(message));
        }
        delivery.listings.push_back((message, bytes));
        delivery.send(to, replica, ctx);
    }

    pub fn on_pong(&mut self, from: NodeId, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(delivery) = self.0.get_mut(&from) else { return };
        while let Some((_, at, sent)) = delivery.pings.pop_front_if(|ping| ping.0 <= op) {
            delivery.allowance.note(sent.bytes, ctx.now.mono.since(at), ctx.config.consistency.timeout);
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
        let mut sent = self.pings.iter().fold(self.unpinged, |sum, ping| sum.and(ping.2));
        let (is_paced, least) = (ctx.can_ping(to), ctx.config.limits.in_flight_bytes);
        let allowance = self.allowance;
        let frames_max = REPAIRS_IN_FLIGHT + (allowance.distance().0 / TRIP_PER_REPAIR.0) as usize;
        let has_room = |sent: Amount| match is_paced {
            true => allowance.admits(sent.bytes, least) && sent.frames < frames_max,
            false => sent.bytes < BATCH_BYTES,
        };
        while has_room(sent)
            && let Some(bytes) = self.send_next(to, replica, ctx)
        {
            let amount = Amount { frames: 1, bytes };
            sent = sent.and(amount);
            self.unpinged = if is_paced { self.unpinged.and(amount) } else { self.unpinged };
            if self.unpinged.bytes >= least / 2 || self.unpinged.frames >= REPAIRS_IN_FLIGHT / 2 {
                self.pings.push_back((ctx.ping(to), ctx.now.mono, core::mem::take(&mut self.unpinged)));
            }
        }
        self.is_behind &= !self.waiting.is_empty();
    }

    /// Returns the number of bytes sent, or `None` if nothing is left.
    fn send_next(&mut self, to: NodeId, replica: &mut Replica, ctx: &mut Context) -> Option<usize> {
        if let Some(key) = self.waiting.pop_first() {
            return Some(deliver(to, key, replica, ctx).unwrap_or(0));
        }
        let (message, bytes) = self.listings.pop_front()?;
        ctx.send(to, Message::exchange(message));
        Some(bytes)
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
    use crate::base::id::Slot;
    use crate::member::gossip::Standing;
    use crate::member::load::Load;
    use crate::node::testing::{Bench, written};
    use crate::node::wire::VERSION;
    use crate::repair::page::Span;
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

    #[test]
    fn a_long_listing_waits_behind_the_values_and_uses_their_allowance() {
        let (mut bench, mut deliveries) = begun(16 << 10, Some(VERSION));
        let more = || Exchange::More(Span { slot: Slot(0), leaf: 0, after: None });
        bench.act(|replica, ctx| (0..2).for_each(|_| deliveries.follow(PEER, more(), 1 << 20, replica, ctx)));
        let mut order = Vec::new();
        for _ in 0..4 {
            let sent = bench.sent();
            order.push(sent.iter().filter(|(_, message)| matches!(message, Message::Exchange(_))).count());
            bench.act(|replica, ctx| deliveries.on_pong(PEER, ctx.ops.peek(), replica, ctx));
        }
        assert_eq!(order, [0, 0, 1, 1]);
    }

    #[test]
    fn tiny_values_are_limited_by_their_number() {
        let (mut bench, mut deliveries) = (Bench::new(3), Deliveries::default());
        let keys: Vec<Bytes> = (0..1_500).map(|number| alloc::format!("{number}").as_str().into()).collect();
        bench.view.note_version(PEER, Some(VERSION));
        bench.act(|replica, ctx| {
            assert!(keys.iter().all(|key| replica.merge(key, &written("v"), ctx).is_ok()));
            deliveries.add(PEER, keys, replica, ctx);
        });
        assert_eq!(values(&mut bench), REPAIRS_IN_FLIGHT);
        bench.act(|replica, ctx| deliveries.on_pong(PEER, ctx.ops.peek(), replica, ctx));
        assert_eq!(values(&mut bench), 1_500 - REPAIRS_IN_FLIGHT);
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
