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

/// A late reply says nothing about a query that is sent more than this long after it.
const MEMORY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, Hash)]
pub struct Queues(SortedMap<NodeId, Queue>);

#[derive(Clone, Copy, Debug, Default, Hash)]
struct Queue {
    /// The newest operation that has sent a query. A repeated query cannot be timed.
    newest: Option<OpId>,
    /// The query that is being timed, and when it was sent.
    timed: Option<(OpId, Instant)>,
    /// The shortest response time so far, which reflects the peer's distance.
    fastest: Option<Duration>,
    /// The latest reply, if it was late.
    late: Option<LateReply>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct LateReply {
    arrived: Instant,
    took: Duration,
    /// Whether the reply before it was late too. A pause on either side delays only one.
    is_repeated: bool,
}

impl Queue {
    fn congestion(&self) -> Option<Duration> {
        self.late.filter(|late| late.is_repeated).map(|late| late.took)
    }

    /// Returns whether the timed query has taken so much longer than the previous one that it may have been lost.
    fn has_given_up(&self, now: Instant) -> bool {
        let sent = self.timed.map(|(_, sent)| sent);
        sent.zip(self.congestion()).is_some_and(|(sent, took)| now.since(sent) > took.saturating_mul(2))
    }
}

impl Queues {
    pub fn note_query(&mut self, node: NodeId, op: OpId, now: Instant) {
        let queue = self.0.entry(node).or_default();
        if Some(op) > queue.newest && (queue.timed.is_none() || queue.has_given_up(now)) {
            queue.timed = Some((op, now));
            queue.late.take_if(|late| now.since(late.arrived) > MEMORY.max(late.took.saturating_mul(4)));
        }
        queue.newest = queue.newest.max(Some(op));
    }

    /// Records a reply that has `waited` in this node's own queue.
    pub fn note_reply(&mut self, node: NodeId, op: OpId, waited: Duration, now: Instant) {
        let Some(queue) = self.0.get_mut(&node) else { return };
        let Some((timed, sent)) = queue.timed.take_if(|(timed, _)| *timed <= op) else { return };
        let took = now.since(sent);
        // A queue that stayed near the limit would make requests pass over replicas, and so keep creating hints.
        let limit = if queue.congestion().is_some() { PATIENCE_MAX.divided(2) } else { PATIENCE_MAX };
        if took.0.saturating_sub(queue.fastest.unwrap_or(took).0) <= limit.0 {
            queue.late = None;
        } else if timed == op {
            queue.late = Some(LateReply { arrived: now, took, is_repeated: queue.late.is_some() });
        }
        // If a later query is answered first, the timed one was lost or is waiting for the disk.
        if timed == op {
            let away = Duration(took.0.saturating_sub(waited.0));
            queue.fastest = Some(queue.fastest.map_or(away, |fastest| fastest.min(away)));
        }
    }

    /// Returns the latest response time of `node` if the node is congested.
    pub fn congestion(&self, node: NodeId) -> Option<Duration> {
        self.0.get(&node)?.congestion()
    }

    /// Returns the same only while a query to `node` is under way, so that another would add to the congestion.
    pub fn blockage(&self, node: NodeId, now: Instant) -> Option<Duration> {
        self.0.get(&node).filter(|queue| queue.timed.is_some() && !queue.has_given_up(now))?.congestion()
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
        let congestion = |rounds: &[(u64, u64)]| after(rounds).congestion(PEER).map(Duration::as_millis);
        assert_eq!(congestion(&CONGESTED), Some(500));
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
        assert_eq!([3_000, 3_001].map(|now| queues.blockage(PEER, at(now)).is_some()), [true, false]);
    }

    #[test]
    fn neither_a_repeated_query_nor_a_lost_one_is_measured() {
        let mut queues = after(&CONGESTED);
        queues.note_query(PEER, OpId(701), at(1_300));
        queues.note_reply(PEER, OpId(701), Duration::ZERO, at(1_301));
        queues.note_query(PEER, OpId(1_400), at(1_400));
        queues.note_reply(PEER, OpId(2_000), Duration::ZERO, at(2_300));
        assert_eq!(queues.congestion(PEER), Some(Duration::from_millis(500)));
    }
}
