//! [`LostForwards`]: keeps this node from forwarding write after write to a peer that only seems to have recovered.
//!
//! A link that drops only large packets answers every probe, and then loses the next forwarded writes. Each return to
//! such a peer costs clients a timeout, so the returns have to become rare.

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// How long a peer is avoided after its first relapse. A single failure is more likely a crash or a partition.
const PAUSE: Duration = Duration::from_secs(4);
/// The number of relapses at which the pause stops doubling.
const RELAPSES_MAX: u32 = 4;
/// A peer relapses if it fails again within this time after its pause.
const PROBATION: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default, Hash)]
pub struct LostForwards(SortedMap<NodeId, Failure>);

#[derive(Clone, Copy, Debug, Hash)]
struct Failure {
    at: Instant,
    relapses: u32,
}

impl Failure {
    fn pause_end(self) -> Instant {
        self.at + PAUSE.saturating_mul((1 << self.relapses) / 2)
    }
}

impl LostForwards {
    /// Records that `node` has never answered a request that was forwarded at `started`. All requests that were in
    /// flight together count as one failure.
    pub fn note_timeout(&mut self, node: NodeId, started: Instant, now: Instant) {
        self.0.retain(|_, failure| now < failure.pause_end() + PROBATION);
        let last = self.0.get(&node);
        if last.is_none_or(|last| last.at <= started) {
            let relapses = last.map_or(0, |last| RELAPSES_MAX.min(last.relapses + 1));
            self.0.insert(node, Failure { at: now, relapses });
        }
    }

    /// Records that the answer to a request is overdue. A node that has relapsed before gets no more time than that.
    pub fn note_delay(&mut self, node: NodeId, started: Instant, now: Instant) {
        if self.0.get(&node).is_some_and(|last| last.relapses > 0 && now < last.pause_end() + PROBATION) {
            self.note_timeout(node, started, now);
        }
    }

    pub fn avoids(&self, node: NodeId, now: Instant) -> bool {
        self.0.get(&node).is_some_and(|failure| now < failure.pause_end())
    }

    /// Returns the time of the latest failure of `node`, if that was a relapse.
    pub fn relapsed(&self, node: NodeId) -> Option<Instant> {
        self.0.get(&node).filter(|failure| failure.relapses > 0).map(|failure| failure.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for how many seconds a node is avoided after the last of the requests that were forwarded at the given
    /// times has timed out. A delay is noticed after one second and a timeout after two.
    fn pause(started: &[u64]) -> usize {
        let (mut lost, at) = (LostForwards::default(), |s| Instant::ZERO + Duration::from_secs(s));
        for &start in started {
            lost.note_delay(NodeId(1), at(start), at(start + 1));
            lost.note_timeout(NodeId(1), at(start), at(start + 2));
        }
        let end = started.last().expect("a request") + 2;
        assert!(!lost.avoids(NodeId(2), at(end)));
        (end..).take_while(|&s| lost.avoids(NodeId(1), at(s))).count()
    }

    #[test]
    fn only_a_request_that_began_after_a_failure_is_a_relapse() {
        assert_eq!(pause(&[0, 1]), 0);
        assert_eq!(pause(&[0, 1, 2]), 4);
        assert_eq!(pause(&[0, 10]), 0, "the node had recovered");
    }

    #[test]
    fn later_relapses_are_noticed_early_and_double_the_pause() {
        assert_eq!(pause(&[0, 2, 8]), 8 - 1);
        assert_eq!(pause(&[0, 2, 8, 17, 34, 67]), 32 - 1);
    }
}
