//! Read staleness. A read is stale if its context does not cover every write that was acknowledged before the read
//! started. Staleness is measured both as the number of missed writes and as the time since the first of them was
//! acknowledged.
//!
//! When R + W > N, no read is stale ([`recency`](super::recency)). With smaller quorums, fewer nodes need to respond,
//! but reads may be stale.

use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::causal::dot::Actor;
use crate::sim::judge::check::keys::{Answers, by_key};
use crate::sim::world::operation::Operation;

/// The staleness of one read: the acknowledged writes that it missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missed {
    /// The number of acknowledged writes that the read missed.
    pub versions: u64,
    /// The time from the acknowledgement of the first missed write to the start of the read.
    pub since: Duration,
}

/// Returns what each read missed, grouped by key. Reads without a context are omitted.
pub fn of(cluster: ClusterId, history: &[Operation]) -> Vec<Missed> {
    by_read(cluster, history).into_iter().map(|(_, missed)| missed).collect()
}

/// Like [`of`], but also returns the reads.
pub fn by_read(cluster: ClusterId, history: &[Operation]) -> Vec<(&Operation, Missed)> {
    let mut missed = Vec::new();
    for operations in by_key(history).into_values() {
        of_key(&Answers::of(cluster, &operations), &mut missed);
    }
    missed
}

fn of_key<'a>(answers: &Answers<'a>, missed: &mut Vec<(&'a Operation, Missed)>) {
    // Nearly every read's context covers each actor's writes up to the highest acknowledged counter. Only the remaining
    // reads need a dot-by-dot comparison.
    let (mut highest, mut count) = (SortedMap::<Actor, u64>::new(), 0);
    for (read, seen) in &answers.reads {
        while let Some((_, dot, _)) = answers.writes.get(count).filter(|write| write.0 < read.start) {
            let counter = highest.entry(dot.actor).or_default();
            *counter = dot.counter.max(*counter);
            count += 1;
        }
        if highest.iter().all(|(&actor, &counter)| counter <= seen.contiguous(actor)) {
            missed.push((read, Missed::default()));
            continue;
        }
        let mut unknown = answers.writes[..count].iter().filter(|(_, dot, _)| !seen.covers(*dot));
        let first = unknown.next();
        missed.push((
            read,
            match first {
                Some((end, ..)) => {
                    Missed { versions: 1 + unknown.count() as u64, since: read.start.since(*end) }
                }
                None => Missed::default(),
            },
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    #[test]
    fn staleness_counts_only_writes_acknowledged_before_the_read_started() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let earlier = sample.held.clone();
        sample.write(Kind::Put, None);
        sample.write(Kind::Delete, None);
        sample.read();
        sample.held = earlier;
        sample.read();
        // The second write completes at 15 ns and the third at 25 ns. The reads start at 30 ns and at 40 ns.
        let behind = Missed { versions: 2, since: Duration(25) };
        assert_eq!(of(CLUSTER, &sample.history), [Missed::default(), behind]);
        // A read that starts before a write has completed need not observe it.
        sample.history[4].start = Instant(25);
        assert_eq!(of(CLUSTER, &sample.history)[0], Missed { versions: 1, since: Duration(10) });
    }
}
