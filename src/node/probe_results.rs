//! [`ProbeResults`]: tells when further probes of a peer would be useless or misleading.
//!
//! A probe is a read, so a peer answers it even if its disk hangs or its link drops only writes. Each answer would make
//! the next write wait for that peer again. If the link is simply slow, probes would go on for ever.

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::pace::Punctuality;

/// How long a peer's answers keep it from being probed. After that, the fault may have ended, or be a new hiccup.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, Hash)]
pub struct ProbeResults(SortedMap<NodeId, Results>);

#[derive(Clone, Copy, Debug, Hash)]
struct Results {
    /// The time of the first recent answer since the peer last answered a write.
    first: Instant,
    /// The time of the latest answer.
    last: Instant,
    /// The response times of the last two probes. A single slow probe may have been caught in the hiccup.
    took: [Duration; 2],
}

impl ProbeResults {
    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Records an answer to a probe. `writes` describes the peer's answers to writes.
    pub fn note(&mut self, node: NodeId, took: Duration, writes: Punctuality, now: Instant) {
        let results =
            self.0.entry(node).or_insert(Results { first: now, last: now, took: [Duration::ZERO; 2] });
        (results.last, results.took) = (now, [results.took[1], took]);
        if now.since(results.first) >= MEMORY || writes.is_newer_than(results.first) {
            results.first = now;
        }
    }

    /// Returns whether a write has timed out although `node` had answered a probe, with no write answered in between.
    pub fn are_misleading(&self, node: NodeId, writes: Punctuality, now: Instant) -> bool {
        self.0.get(&node).is_some_and(|&Results { first, .. }| {
            now.since(first) < MEMORY && !writes.is_newer_than(first) && writes.measured() > first
        })
    }

    /// Returns whether the last two probes of `node` both took longer than `limit`, unless that was long ago.
    pub fn are_slow(&self, node: NodeId, limit: Duration, now: Instant) -> bool {
        let recent = self.0.get(&node).filter(|results| now.since(results.last) < MEMORY);
        recent.is_some_and(|results| results.took.iter().all(|&took| took > limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::pace::Pace;

    const NODE: NodeId = NodeId(2);

    fn at(second: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(second)
    }

    #[test]
    fn probes_mislead_only_while_later_writes_keep_timing_out() {
        let (mut results, mut writes) = (ProbeResults::default(), Pace::default());
        results.note(NODE, Duration::ZERO, writes.punctuality(NODE), at(2));
        let misleads = |writes: &Pace, now| results.are_misleading(NODE, writes.punctuality(NODE), at(now));
        writes.note_timeout(NODE, at(1), at(3));
        assert!(!misleads(&writes, 3), "the hiccup itself has lost this write");
        writes.note_timeout(NODE, at(4), at(6));
        assert_eq!([61, 62].map(|now| misleads(&writes, now)), [true, false]);
        writes.note(NODE, at(7), at(7));
        assert!(!misleads(&writes, 7));
    }

    #[test]
    fn probes_are_slow_after_two_slow_answers_in_a_row() {
        let mut results = ProbeResults::default();
        let are_slow = [2, 1, 2, 2, 1].map(|took| {
            results.note(NODE, Duration(took), Punctuality::default(), at(1));
            results.are_slow(NODE, Duration(1), at(1))
        });
        assert_eq!(are_slow, [false, false, false, true, false]);
        assert_eq!([60, 61].map(|now| results.are_slow(NODE, Duration::ZERO, at(now))), [true, false]);
    }
}
