//! [`Pace`]: how long the other nodes take to respond to one kind of request.
//!
//! An overloaded node responds to every request, but only after it has worked through its queue. Such a node is neither
//! down nor silent, and most requests succeed without it. Clients therefore do not slow down, and the queue keeps
//! growing. The node's latest response time indicates the length of that queue. A coordinator uses this measurement in
//! two ways:
//!
//! - A request that needs only one replica avoids any replica that *lags*. (Cassandra's dynamic snitch is similar.)
//! - A request that is probably still in the queue is not resent, because a duplicate would only lengthen the queue.

use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::latency::Latencies;

/// How long a request waits for a node, as a multiple of the median response time. The wait is clamped between
/// [`PATIENCE_MIN`] and [`PATIENCE_MAX`].
const MEDIANS: u64 = 8;
pub const PATIENCE_MIN: Duration = Duration::from_millis(5);
pub const PATIENCE_MAX: Duration = Duration::from_millis(100);
/// The age beyond which a response no longer reflects the state of its sender's queue. This age equals the default
/// timeout, so a node counts as lagging for as long as its queueing delay exceeds the timeout.
const MEMORY: Duration = Duration::from_secs(2);
/// The time after which a [`Straggler`] is presumed lost.
const STRAGGLER_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, Hash)]
pub struct Pace {
    all: Latencies,
    nodes: SortedMap<NodeId, NodePace>,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
struct NodePace {
    latest: Option<Wait>,
    punctuality: Punctuality,
    /// The shortest response time so far, which reflects network distance rather than queueing.
    fastest: Option<Duration>,
    straggler: Option<Straggler>,
    /// The start of the newest request that the node has answered.
    newest: Instant,
}

/// The latest evidence of whether a node responds in time. Unlike a node's lag, this evidence never expires.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Punctuality {
    /// When the node last responded, and how long it took.
    answered: (Instant, Duration),
    /// The start of the most recent request that timed out.
    unanswered: Option<Instant>,
}

impl Punctuality {
    pub fn join(self, other: Punctuality) -> Punctuality {
        Punctuality {
            answered: self.answered.max(other.answered),
            unanswered: self.unanswered.max(other.unanswered),
        }
    }

    /// Returns whether a response time has been measured after `time`.
    pub fn is_newer_than(self, time: Instant) -> bool {
        self.answered.0 > time
    }

    /// Returns the time of the latest evidence.
    pub fn measured(self) -> Instant {
        self.answered.0.max(self.unanswered.unwrap_or_default())
    }

    /// Returns whether the latest response took longer than `limit`, or a later request has timed out.
    pub fn exceeds(self, limit: Duration) -> bool {
        self.answered.1 > limit || self.has_timed_out()
    }

    /// Returns whether a request that was sent after the latest response has timed out.
    pub fn has_timed_out(self) -> bool {
        self.unanswered >= Some(self.answered.0)
    }
}

/// A request whose operation finished before the recipient responded.
#[derive(Clone, Copy, Debug, Hash)]
struct Straggler {
    op: OpId,
    started: Instant,
}

/// The time that a request spent waiting for a node's response.
#[derive(Clone, Copy, Debug, Hash)]
struct Wait {
    ended: Instant,
    took: Duration,
    is_answered: bool,
}

impl Pace {
    pub fn forget(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Records that `node` has responded to a request that started at `started`.
    pub fn note(&mut self, node: NodeId, started: Instant, now: Instant) {
        let took = now.since(started);
        self.all.note(took);
        let pace = self.nodes.entry(node).or_default();
        pace.latest = Some(Wait { ended: now, took, is_answered: true });
        pace.punctuality.answered = (now, took);
        pace.newest = pace.newest.max(started);
        pace.fastest = Some(pace.fastest.map_or(took, |fastest| fastest.min(took)));
        pace.straggler.take_if(|straggler| straggler.started <= started);
    }

    /// Records that a request has timed out without a response from `node`.
    pub fn note_timeout(&mut self, node: NodeId, started: Instant, now: Instant) {
        let pace = self.nodes.entry(node).or_default();
        pace.latest = Some(Wait { ended: now, took: now.since(started), is_answered: false });
        // A client may have chosen a timeout that no node can meet.
        let missed = (now.since(started) > PATIENCE_MAX).then_some(started);
        pace.punctuality.unanswered = pace.punctuality.unanswered.max(missed);
    }

    /// Records that `node` has responded after a `silence`. The response may belong to a request that has timed out, so
    /// it can only worsen the evidence, which includes that of the `other` kind of request.
    pub fn note_silence(&mut self, node: NodeId, silence: Duration, other: Punctuality) {
        let punctuality = &mut self.nodes.entry(node).or_default().punctuality;
        *punctuality = punctuality.join(other);
        punctuality.answered.1 = punctuality.answered.1.max(silence);
    }

    pub fn punctuality(&self, node: NodeId) -> Punctuality {
        self.nodes.get(&node).map_or_default(|pace| pace.punctuality)
    }

    /// Returns the nodes whose latest request has timed out.
    pub fn timed_out(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, pace)| pace.punctuality.has_timed_out()).map(|(&node, _)| node)
    }

    /// Records that operation `op` finished before `node` responded. Only the oldest such request is remembered.
    pub fn note_straggler(&mut self, node: NodeId, op: OpId, started: Instant) {
        let straggler = &mut self.nodes.entry(node).or_default().straggler;
        if straggler.is_none_or(|older| started.since(older.started) >= STRAGGLER_MAX) {
            *straggler = Some(Straggler { op, started });
        }
    }

    /// Records that `node` has responded to operation `op`, which has already finished.
    pub fn note_late(&mut self, node: NodeId, op: OpId, now: Instant) {
        let Some(pace) = self.nodes.get_mut(&node) else { return };
        match pace.straggler.take_if(|straggler| straggler.op <= op) {
            Some(straggler) if straggler.op == op => self.note(node, straggler.started, now),
            // The straggler was lost or is waiting for the disk. It provides no new response time, so the previous
            // measurement remains valid.
            Some(_) => pace.latest.iter_mut().for_each(|wait| wait.ended = now),
            None => {}
        }
    }

    /// Returns how long a request waits before skipping a node.
    pub fn patience(&self) -> Duration {
        self.usual_limit().map_or(PATIENCE_MAX, |limit| limit.min(PATIENCE_MAX))
    }

    fn usual_limit(&self) -> Option<Duration> {
        self.all.median().map(|median| median.saturating_mul(MEDIANS).max(PATIENCE_MIN))
    }

    pub fn p99(&self) -> Option<Duration> {
        self.all.p99()
    }

    /// Returns the current response time of `node` if it is well above normal, or zero otherwise.
    pub fn lag(&self, node: NodeId, now: Instant) -> Duration {
        let Some(pace) = self.nodes.get(&node) else { return Duration::ZERO };
        let recent = pace.latest.filter(|wait| now.since(wait.ended) < MEMORY).map(|wait| wait.took);
        let waiting = pace.straggler.map(|it| now.since(it.started)).filter(|&span| span < STRAGGLER_MAX);
        // The first comparison is usually decisive, so the median rarely has to be computed.
        let is_long =
            |&took: &Duration| took > PATIENCE_MIN && self.usual_limit().is_some_and(|max| took > max);
        recent.max(waiting).filter(is_long).unwrap_or(Duration::ZERO)
    }

    /// Returns the latest response time of `node`, or zero if it has not responded recently.
    pub fn latest(&self, node: NodeId, now: Instant) -> Duration {
        let latest = self.nodes.get(&node).and_then(|pace| pace.latest);
        latest.filter(|wait| now.since(wait.ended) < MEMORY).map_or(Duration::ZERO, |wait| wait.took)
    }

    /// Returns the fastest response time of `node`, which reflects its network distance; zero if it is unknown.
    pub fn distance(&self, node: NodeId) -> Duration {
        self.nodes.get(&node).and_then(|pace| pace.fastest).unwrap_or_default()
    }

    /// Returns whether `node` lags by much more than its network distance would explain. The result is usually the same
    /// regardless of the caller's zone.
    pub fn is_swamped(&self, node: NodeId, now: Instant) -> bool {
        let fastest = self.nodes.get(&node).and_then(|pace| pace.fastest);
        fastest.is_some_and(|fastest| self.lag(node, now).0 > fastest.0.saturating_add(PATIENCE_MAX.0))
    }

    /// Returns whether a request that started at `started` is probably still queued at `node`. The request counts as
    /// queued if the node has since responded to another request that waited at least half as long.
    pub fn is_queued(&self, node: NodeId, started: Instant, now: Instant) -> bool {
        self.nodes.get(&node).and_then(|pace| pace.latest).is_some_and(|wait| {
            wait.is_answered && wait.ended >= started && now.since(started) < wait.took.saturating_mul(2)
        })
    }

    /// Like [`Pace::is_queued`], for requests that a node answers in order. Replies to resent requests look slow, so a
    /// hiccup would otherwise pass for a long queue even after the node has answered a later request.
    pub fn is_in_line(&self, node: NodeId, started: Instant, now: Instant) -> bool {
        self.is_queued(node, started, now) && self.nodes.get(&node).is_some_and(|pace| pace.newest <= started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: NodeId = NodeId(1);
    const SLOW: NodeId = NodeId(2);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    fn usually(millis: u64) -> Pace {
        let mut pace = Pace::default();
        (0..100).for_each(|_| pace.note(FAST, at(0), at(millis)));
        pace
    }

    #[test]
    fn a_node_lags_until_it_responds_quickly_or_the_measurement_expires() {
        let mut pace = usually(2);
        pace.note(SLOW, at(0), at(300));
        assert_eq!(pace.lag(SLOW, at(300)), Duration::from_millis(300));
        assert_eq!((pace.lag(FAST, at(300)), pace.lag(SLOW, at(2300))), (Duration::ZERO, Duration::ZERO));
        pace.note(SLOW, at(300), at(310));
        assert_eq!(pace.lag(SLOW, at(310)), Duration::ZERO);
        pace.note_timeout(SLOW, at(400), at(2400));
        assert_eq!(pace.lag(SLOW, at(2400)), Duration::from_secs(2));
    }

    #[test]
    fn no_node_lags_if_all_nodes_are_distant() {
        let mut pace = usually(200);
        pace.note(SLOW, at(0), at(300));
        assert_eq!((pace.lag(SLOW, at(300)), pace.patience()), (Duration::ZERO, PATIENCE_MAX));
    }

    #[test]
    fn a_distant_node_is_swamped_only_once_it_slows_down() {
        let mut pace = usually(2);
        pace.note(SLOW, at(0), at(300));
        assert!(!pace.is_swamped(SLOW, at(300)));
        pace.note(SLOW, at(300), at(750));
        assert!(pace.is_swamped(SLOW, at(750)) && !pace.is_swamped(FAST, at(750)));
    }

    #[test]
    fn a_straggler_counts_as_lag_until_the_node_answers_it_or_a_later_request() {
        let mut pace = usually(2);
        pace.note_straggler(SLOW, OpId(5), at(100));
        pace.note_straggler(SLOW, OpId(6), at(200));
        pace.note_late(SLOW, OpId(4), at(350));
        assert_eq!(pace.lag(SLOW, at(400)), Duration::from_millis(300));
        let mut lost = pace.clone();
        lost.note_late(SLOW, OpId(6), at(500));
        pace.note_late(SLOW, OpId(5), at(500));
        assert_eq!([&pace, &lost].map(|it| it.lag(SLOW, at(900)).as_millis()), [400, 0]);
        pace.note_straggler(SLOW, OpId(7), at(500));
        pace.note_late(SLOW, OpId(8), at(3000));
        assert_eq!(pace.lag(SLOW, at(3000)), Duration::from_millis(400));
    }

    #[test]
    fn a_request_counts_as_queued_only_while_the_node_works_through_older_requests() {
        let mut pace = usually(2);
        pace.note(SLOW, at(0), at(300));
        assert!(pace.is_queued(SLOW, at(290), at(310)));
        assert!(!pace.is_queued(SLOW, at(301), at(320)), "an earlier response must not count");
        assert!(!pace.is_queued(SLOW, at(290), at(890)), "an overdue request must not count");
        pace.note(SLOW, at(310), at(312));
        assert!(!pace.is_queued(SLOW, at(290), at(320)), "an overtaken request must not count");
        pace.note_timeout(SLOW, at(0), at(2000));
        assert!(!pace.is_queued(SLOW, at(1990), at(2010)), "a timeout must not imply queueing");
    }
}
