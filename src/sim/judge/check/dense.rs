//! [`Dense`] assigns consecutive numbers to each actor's known writes to a key. A write is known if it was acknowledged
//! or if a read's context revealed it; later reads must observe both kinds of write.
//!
//! The counters that nodes assign have gaps, at least after each restart, so a clock built from individual dots would
//! have to store each dot separately. Such a clock would be slow, and the checks compare many clocks.

use std::rc::Rc;
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::sorted::SortedMap;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot};
use crate::sim::judge::check::responses::responses;
use crate::sim::world::operation::{End, Operation};

/// Returns the successful reads, each with its response clock. Reads without a context are omitted, because they do not
/// show which writes they observed.
pub fn reads<'a>(cluster: ClusterId, operations: &[&'a Operation]) -> Vec<(&'a Operation, Rc<Clock>)> {
    let reads = operations.iter().copied().filter(|operation| matches!(operation.result, End::Found { .. }));
    responses(cluster, reads).filter_map(|(read, clock)| Some((read, clock?))).collect()
}

/// The sorted counters of the known writes, grouped by actor.
#[derive(Debug, Default)]
pub struct Dense(SortedMap<Actor, Vec<u64>>);

impl Dense {
    /// Collects the known writes from the operations on one key.
    pub fn of_key(cluster: ClusterId, operations: &[&Operation]) -> Dense {
        Dense::with_reads(operations, &reads(cluster, operations))
    }

    /// Like [`Dense::of_key`], for callers that already have the result of [`reads`].
    pub fn with_reads(operations: &[&Operation], reads: &[(&Operation, Rc<Clock>)]) -> Dense {
        let acknowledged = operations.iter().filter_map(|operation| operation.dot());
        let clocks = reads.chunk_by(|one, next| Rc::ptr_eq(&one.1, &next.1)).map(|same| &same[0].1);
        let shown = clocks.flat_map(|seen| seen.entries().iter().chain(seen.cloud()).copied());
        Dense::of(acknowledged.chain(shown))
    }

    fn of(dots: impl Iterator<Item = Dot>) -> Dense {
        let mut all = Dense::default();
        dots.for_each(|dot| {
            let counters = all.0.entry(dot.actor).or_default();
            if counters.last() != Some(&dot.counter) {
                counters.push(dot.counter);
            }
        });
        for counters in all.0.values_mut() {
            counters.sort_unstable();
            counters.dedup();
        }
        all
    }

    /// Returns the number of known writes by the dot's actor, up to and including `dot`.
    fn count(&self, dot: Dot) -> u64 {
        let counters = self.0.get(&dot.actor);
        counters.map_or(0, |counters| counters.partition_point(|&counter| counter <= dot.counter) as u64)
    }

    /// Renumbers the dot of a known write. The new counter is the write's rank among its actor's known writes.
    pub fn dot(&self, dot: Dot) -> Dot {
        Dot { counter: self.count(dot).max(1), ..dot }
    }

    /// Returns a clock that covers the same known writes as `clock`, but with renumbered dots.
    pub fn clock(&self, clock: &Clock) -> Clock {
        let mut dense = Clock::EMPTY;
        if clock.floor() > 0 {
            // A clock with a floor also covers writes by actors that it does not list.
            for (&actor, counters) in &self.0 {
                let covered = counters.partition_point(|&counter| counter <= clock.contiguous(actor));
                if covered > 0 {
                    dense.claim(Dot { actor, counter: covered as u64 });
                }
            }
        }
        for &dot in clock.entries() {
            let counter = self.count(dot);
            if counter > 0 {
                dense.claim(Dot { counter, ..dot });
            }
        }
        for dot in clock.cloud() {
            if self.0.get(&dot.actor).is_some_and(|counters| counters.binary_search(&dot.counter).is_ok()) {
                dense.record(self.dot(*dot));
            }
        }
        dense
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{ACTOR, CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    #[test]
    fn a_clock_covers_the_same_known_writes_after_renumbering() {
        let dot = |counter| Dot { actor: ACTOR, counter };
        let dense = Dense::of([900, 7, 5, 901].map(dot).into_iter());
        assert_eq!(dense.dot(dot(900)), dot(3));
        let mut clock = Clock::EMPTY;
        clock.claim(dot(8));
        clock.record(dot(901));
        clock.record(dot(2_000));
        let found = dense.clock(&clock);
        assert_eq!((found.entries(), found.cloud()), (&[dot(2)][..], &[dot(4)][..]));
    }

    /// A read may miss a write of unknown outcome unless an earlier read has revealed that write.
    #[test]
    fn a_write_of_unknown_outcome_becomes_known_when_a_read_observes_it() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let both = sample.write(Kind::Put, None);
        sample.history[1].result = End::Unknown;
        let known = |sample: &Sample| {
            let operations: Vec<&Operation> = sample.history.iter().collect();
            Dense::of_key(CLUSTER, &operations).clock(&both).contiguous(ACTOR)
        };
        assert_eq!(known(&sample), 1);
        sample.read();
        assert_eq!(known(&sample), 2);
    }
}
