//! [`Queues`]: the peers whose replies to queries keep arriving too late, because their queue or this node's is long.
//!
//! Nearly every request in the cluster may have to ask one keeper of hints. If these queries overload the keeper, it
//! cannot deliver its hints, so the queries never end. A node therefore times one query per peer at a time, and sends a
//! *congested* peer no optional query until the timed one has been answered. Unlike a [`Pace`](super::pace::Pace), the
//! measurement outlasts the request.

use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::pace::PATIENCE_MAX;

/// How long a late reply remains evidence if no query follows it.
const MEMORY: Duration = Duration::from_secs(2);
/// How long the shortest response time counts as a peer's distance. The route may change.
const DISTANCE_MEMORY: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, Default, Hash)]
pub struct Queues(SortedMap<NodeId, PeerQueue>);

#[derive(Clone, Copy, Debug, Default, Hash)]
struct PeerQueue {
    /// The newest operation that has sent a query. A repeated query cannot be timed.
    newest: Option<OpId>,
    /// The query that is being timed, and when it was sent.
    timed: Option<(OpId, Instant)>,
    /// The shortest response time, and when it was measured.
    distance: Option<(Duration, Instant)>,
    /// The latest reply, if it was late.
    late: Option<LateReply>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct LateReply {
    arrived: Instant,
    took: Duration,
    /// How long the reply before it took, if that was late too. A pause on either side delays only one.
    previous: Option<Duration>,
}

impl PeerQueue {
    fn congestion(&self) -> Option<Duration> {
        self.late.and_then(|late| Some(late.took.min(late.previous?)))
    }

    /// Returns the time from which a peer that was late has no query to answer: the timed one has been answered, or has
    /// taken so long that it may have been lost.
    fn free_from(&self) -> Option<Instant> {
        let patience = |late: LateReply| late.took.saturating_mul(2).max(MEMORY);
        self.late.map(|late| self.timed.map_or(late.arrived, |(_, sent)| sent + patience(late)))
    }

    fn is_outdated(&self, now: Instant) -> bool {
        self.free_from().is_some_and(|free| now.since(free) > MEMORY)
    }
}

impl Queues {
    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    pub fn note_query(&mut self, node: NodeId, op: OpId, now: Instant) {
        let queue = self.0.entry(node).or_default();
        // The reply to any later query reveals a loss, but a congested peer may receive no other.
        let is_lost = queue.congestion().is_some() && queue.free_from() <= Some(now);
        if Some(op) > queue.newest && (queue.timed.is_none() || is_lost) {
            queue.late = queue.late.filter(|_| !queue.is_outdated(now));
            queue.timed = Some((op, now));
        }
        queue.newest = queue.newest.max(Some(op));
    }

    /// Returns when the query of `op` was sent to `node`, if that query is being timed.
    pub fn sent(&self, node: NodeId, op: OpId) -> Option<Instant> {
        self.0.get(&node)?.timed.filter(|&(timed, _)| timed == op).map(|(_, sent)| sent)
    }

    /// Records a reply that has `waited` in this node's own queue.
    pub fn note_reply(&mut self, node: NodeId, op: OpId, waited: Duration, now: Instant) {
        let Some(queue) = self.0.get_mut(&node) else { return };
        let Some((timed, sent)) = queue.timed.take_if(|(timed, _)| *timed <= op) else { return };
        let (took, distance) = (now.since(sent), queue.distance.map(|(distance, _)| distance));
        // A queue that stayed near the limit would make requests pass over replicas, and so keep creating hints.
        let limit = if queue.congestion().is_some() { PATIENCE_MAX.divided(2) } else { PATIENCE_MAX };
        let is_late = distance.is_some_and(|distance| took.0.saturating_sub(distance.0) > limit.0);
        queue.late.take_if(|_| !is_late);
        if timed < op {
            return; // The timed query was lost or is waiting for the disk.
        }
        if is_late {
            queue.late = Some(LateReply { arrived: now, took, previous: queue.late.map(|late| late.took) });
        }
        // No time seems to pass while the clock is frozen.
        let away = Duration(took.0.saturating_sub(waited.0));
        if away.0 > 0
            && queue.distance.is_none_or(|(least, at)| away <= least || now.since(at) > DISTANCE_MEMORY)
        {
            queue.distance = Some((away, now));
        }
    }

    /// Returns the response time of `node` if the node is congested.
    pub fn congestion(&self, node: NodeId, now: Instant) -> Option<Duration> {
        self.0.get(&node).filter(|queue| !queue.is_outdated(now))?.congestion()
    }

    /// Returns the same only while a query to `node` is under way, so that another would add to the congestion.
    pub fn blockage(&self, node: NodeId, now: Instant) -> Option<Duration> {
        let queue = self.0.get(&node).filter(|queue| queue.free_from() > Some(now))?;
        let ((_, sent), late) = queue.timed.zip(queue.late)?;
        // After a gap, the queue may have drained, so the new query has to be late itself.
        let is_current = sent.since(late.arrived) <= PATIENCE_MAX || now.since(sent) > PATIENCE_MAX;
        queue.congestion().filter(|_| is_current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    /// Returns the state after queries that were sent and answered at the given times. A query's ID is its start time.
    fn after(rounds: &[(u64, u64)]) -> Queues {
        let mut queues = Queues::default();
        for &(sent, answered) in rounds {
            queues.note_query(PEER, OpId(sent), at(sent));
            queues.note_reply(PEER, OpId(sent), Duration::ZERO, at(answered));
        }
        queues
    }

    const CONGESTED: [(u64, u64); 3] = [(0, 300), (300, 701), (701, 1_201)];

    #[test]
    fn a_peer_is_congested_after_two_late_replies_in_close_succession() {
        let congestion =
            |rounds: &[(u64, u64)]| after(rounds).congestion(PEER, at(0)).map(Duration::as_millis);
        assert_eq!(congestion(&CONGESTED), Some(401));
        assert_eq!(congestion(&CONGESTED[..2]), None, "the peer may have paused");
        assert_eq!(congestion(&[(0, 300), (300, 700), (700, 1_200)]), None, "the peer is far away");
        assert_eq!(congestion(&[(0, 300), (300, 701), (9_000, 9_500)]), None);
        assert_eq!(congestion(&[&CONGESTED[..], &[(1_300, 1_651)]].concat()), Some(351));
        assert_eq!(congestion(&[&CONGESTED[..], &[(1_300, 1_650)]].concat()), None);
    }

    #[test]
    fn a_congested_peer_is_blocked_until_its_query_is_answered_or_presumed_lost() {
        let mut queues = after(&CONGESTED);
        assert_eq!(queues.blockage(PEER, at(2_000)), None);
        queues.note_query(PEER, OpId(2_000), at(2_000));
        queues.note_reply(PEER, OpId(1_000), Duration::ZERO, at(2_001));
        let is_blocked = [2_100, 2_101, 3_999, 4_000].map(|now| queues.blockage(PEER, at(now)).is_some());
        assert_eq!(is_blocked, [false, true, true, false]);
        let mut queues = after(&CONGESTED);
        queues.note_query(PEER, OpId(1_301), at(1_301));
        assert!(queues.blockage(PEER, at(1_301)).is_some(), "the queue has had no time to drain");
    }

    #[test]
    fn neither_a_repeated_query_nor_a_lost_one_is_measured() {
        let mut queues = after(&CONGESTED);
        queues.note_query(PEER, OpId(701), at(1_300));
        queues.note_reply(PEER, OpId(701), Duration::ZERO, at(1_301));
        queues.note_query(PEER, OpId(1_400), at(1_400));
        queues.note_reply(PEER, OpId(2_000), Duration::ZERO, at(2_300));
        assert_eq!(queues.congestion(PEER, at(2_300)), Some(Duration::from_millis(401)));
    }

    #[test]
    fn congestion_ends_if_no_query_confirms_it() {
        assert_eq!(
            [3_201, 3_202].map(|now| after(&CONGESTED).congestion(PEER, at(now)).is_some()),
            [true, false]
        );
    }

    #[test]
    fn the_distance_ignores_a_frozen_clock_and_follows_a_new_route() {
        let slow = |from: u64| [(from, from + 200), (from + 200, from + 400), (from + 400, from + 600)];
        for (first, from, is_congested) in [((0, 1), 9, true), ((0, 0), 9, false), ((0, 1), 400_000, false)] {
            let queues = after(&[&[first], &slow(from)[..]].concat());
            assert_eq!(queues.congestion(PEER, at(from + 600)).is_some(), is_congested, "{first:?}, {from}");
        }
    }

    #[test]
    fn a_queue_that_grows_fast_is_measured_too() {
        let mut queues = after(&CONGESTED[..2]);
        (1_000..6_000).for_each(|sent| queues.note_query(PEER, OpId(sent), at(sent)));
        queues.note_reply(PEER, OpId(1_000), Duration::ZERO, at(6_000));
        assert!(queues.congestion(PEER, at(6_000)).is_some());
    }
}
