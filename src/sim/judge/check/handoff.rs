//! Sloppy quorums: what a read may miss, and for how long.
//!
//! A write may be acknowledged once stand-ins have stored hints on behalf of the replicas. While a node holding such a
//! write is down, cut off or slow, reads may miss the write. However, once all faults have ended and every node has
//! learned through gossip which nodes hold hints, a read must again observe all acknowledged writes, even if no hint
//! has been delivered yet. Likewise, a write without a context must then replace the versions of all acknowledged
//! writes.

use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::time::{Duration, Instant};
use crate::sim::judge::check::finding::Check;
use crate::sim::judge::check::recency::{self, Quorums};
use crate::sim::judge::ghost::Ghost;
use crate::sim::world::World;
use crate::sim::world::fault::spans;
use crate::sim::world::operation::{End, Operation};

/// Checks the operations that cannot have been affected by a fault.
pub fn check(world: &World, history: &[Operation], ghost: &Ghost) -> Check {
    let scenario = world.scenario();
    // A node may stay down after the fault that stopped it has ended.
    let faults = spans(world.faults(), world.effects(), world.now());
    let troubles: Vec<(Instant, Instant)> = faults.chain(ghost.outages(world.now())).collect();
    let (cluster, n, within) = (scenario.nodes[0].cluster, scenario.replicas(), scenario.news_within());
    check_calm(cluster, history, n, within, &troubles, ghost)
}

/// Checks the operations that no fault can have affected. A fault cannot affect an operation that completed before the
/// fault began or that started more than `within` after the fault ended. `troubles` contains the start and end times of
/// each fault, and `within` is the maximum time that gossip takes to reach all nodes.
fn check_calm(
    cluster: ClusterId,
    history: &[Operation],
    n: u8,
    within: Duration,
    troubles: &[(Instant, Instant)],
    ghost: &Ghost,
) -> Check {
    let counts = |operation: &Operation| {
        let end = operation.end.unwrap_or(operation.start);
        let is_heard = !matches!(&operation.result, End::Found { sources, .. } if sources.unheard > 0);
        let is_calm =
            |&(began, ended): &(Instant, Instant)| began > end || operation.start.since(ended) > within;
        let is_whole = !operation.is_write() || !ghost.has_harmed_by(end);
        is_heard && is_whole && !ghost.excuses(operation) && troubles.iter().all(is_calm)
    };
    recency::check_some(
        "handoff",
        cluster,
        history,
        Quorums::Seats { n, within },
        ghost.steady.all(),
        &[],
        counts,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::judge::ghost::{Harm, Losses};
    use crate::sim::world::operation::Kind;

    const WITHIN: Duration = Duration(1_000);

    /// Returns a history in which a read starting at 5,000 ns misses a write acknowledged by one replica and one
    /// stand-in.
    fn missed() -> Sample {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let earlier = sample.held.clone();
        sample.write(Kind::Put, None);
        let End::Written { durable, hints, .. } = &mut sample.history[1].result else {
            panic!("not a write")
        };
        (*durable, *hints) = (1, 1);
        sample.held = earlier;
        sample.read();
        (sample.history[2].start, sample.history[2].end) = (Instant(5_000), Some(Instant(5_005)));
        sample
    }

    fn passes(sample: &Sample, troubles: &[(u64, u64)], ghost: &Ghost) -> bool {
        let troubles: Vec<_> =
            troubles.iter().map(|&(began, ended)| (Instant(began), Instant(ended))).collect();
        check_calm(CLUSTER, &sample.history, 3, WITHIN, &troubles, ghost).ok
    }

    #[test]
    fn a_read_long_after_a_fault_must_observe_writes_held_by_stand_ins() {
        let (missed, quiet) = (missed(), Ghost::default());
        assert!(!passes(&missed, &[], &quiet));
        assert!(!passes(&missed, &[(100, 3_999), (5_006, 9_000)], &quiet), "distant faults should not count");
        let mut known = Sample::default();
        known.write(Kind::Put, None);
        known.write(Kind::Put, None);
        known.read();
        (known.history[2].start, known.history[2].end) = (Instant(5_000), Some(Instant(5_005)));
        assert!(passes(&known, &[], &quiet));
    }

    #[test]
    fn a_read_may_miss_a_write_that_it_could_not_have_known_about() {
        let (missed, quiet) = (missed(), Ghost::default());
        assert!(passes(&missed, &[(100, 4_001)], &quiet), "a recent fault should excuse the read");
        assert!(passes(&missed, &[(5_003, 9_000)], &quiet), "a concurrent fault should excuse the read");
        let mut early = missed.clone();
        (early.history[2].start, early.history[2].end) = (Instant(900), Some(Instant(905)));
        assert!(passes(&early, &[], &quiet), "a read should be excused until gossip reports the hint");
        let mut unheard = missed.clone();
        let End::Found { sources, .. } = &mut unheard.history[2].result else { panic!("not a read") };
        sources.unheard = 1;
        assert!(passes(&unheard, &[], &quiet), "a read that reports a possible miss should be excused");
        let mut forgetful = Ghost::default();
        forgetful.note(Harm { at: Instant(50), node: 0, forgets: true }, Losses::default());
        assert!(passes(&missed, &[], &forgetful), "data loss on a disk should excuse the read");
    }
}
