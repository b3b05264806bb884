//! The history of a run, divided into equal time slices.

use core::ops::RangeInclusive;
use std::vec::Vec;

use super::stats::{self, Classes};
use crate::base::time::{Duration, Instant};
use crate::sim::report::percentiles::Percentiles;
use crate::sim::world::operation::Operation;

/// The operations that started within one time slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slice {
    pub from: Instant,
    /// The end of the slice (exclusive).
    pub to: Instant,
    pub classes: Classes,
    /// The operations that were outstanding during the slice, including those that started earlier.
    pub awaited: Classes,
    /// Latencies of successful gets.
    pub reads: Option<Percentiles>,
    /// Latencies of successful puts and deletes.
    pub writes: Option<Percentiles>,
}

impl Slice {
    pub fn span(&self) -> Duration {
        self.to.since(self.from)
    }

    /// Converts a count for this slice to a per-second rate.
    pub fn per_second(&self, count: u64) -> u64 {
        (u128::from(count) * 1_000_000_000 / u128::from(self.span().0.max(1))) as u64
    }
}

/// Divides a run that ended at `end` into at most `count` time slices. The slice length is a round number. The last
/// slice may be shorter, and it includes operations that started exactly at `end`. `until` returns the time at which a
/// client stopped waiting for an operation.
pub fn slices(
    history: &[Operation],
    end: Instant,
    count: u64,
    until: impl Fn(&Operation) -> Instant,
) -> Vec<Slice> {
    assert!(count > 0, "at least one slice is required");
    let width = round_up(end.0.div_ceil(count));
    let slices = end.0.div_ceil(width).max(1);
    let mut held: Vec<Vec<&Operation>> = (0..slices).map(|_| Vec::new()).collect();
    let place = |at: Instant| (at.0 / width).min(slices - 1) as usize;
    for operation in history {
        held[place(operation.start)].push(operation);
    }
    let awaited = awaited(history, held.len(), |one| place(one.start)..=place(until(one)));
    let slice = |(number, held): (u64, Vec<&Operation>)| {
        let of = |writes| stats::latency(held.iter().copied().filter(|held| held.is_write() == writes));
        Slice {
            from: Instant(number * width),
            to: Instant(((number + 1) * width).min(end.0)),
            classes: Classes::of(held.iter().copied()),
            awaited: awaited[number as usize],
            reads: of(false),
            writes: of(true),
        }
    };
    (0..).zip(held).map(slice).collect()
}

/// Counts each operation in every slice during which it was outstanding. A waiting client sends no other requests, so a
/// chart that counted only new operations would have gaps exactly where service was worst.
pub fn awaited(
    history: &[Operation],
    slices: usize,
    during: impl Fn(&Operation) -> RangeInclusive<usize>,
) -> Vec<Classes> {
    let mut awaited = std::vec![Classes::default(); slices];
    for operation in history {
        awaited[during(operation)].iter_mut().for_each(|classes| classes.count(operation));
    }
    awaited
}

/// Returns the sequence of round numbers: 1, 2, 5, 10, 20, 50, ...
fn round() -> impl Iterator<Item = u64> {
    (0..19).flat_map(|zeros| [1, 2, 5].map(|digit: u64| digit * 10u64.pow(zeros)))
}

/// Returns the smallest round number (1, 2, 5, 10, 20, 50, ...) greater than or equal to `number`.
pub fn round_up(number: u64) -> u64 {
    round().find(|step| *step >= number).unwrap_or(number)
}

/// Returns the largest round number (1, 2, 5, 10, 20, 50, ...) less than or equal to `number`, or 1 if `number` is 0.
pub fn round_down(number: u64) -> u64 {
    round().take_while(|step| *step <= number).last().unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::Kind;

    #[test]
    fn each_operation_belongs_to_the_slice_in_which_it_starts() {
        let mut sample = Sample::default();
        for _ in 0..10 {
            sample.write(Kind::Put, None);
            sample.read();
        }
        // The operations start at 0, 10, 20, ... 190.
        let slices = slices(&sample.history, Instant(190), 4, |one| one.start + Duration(25));
        let spans: Vec<(u64, u64)> = slices.iter().map(|slice| (slice.from.0, slice.to.0)).collect();
        assert_eq!(spans, [(0, 50), (50, 100), (100, 150), (150, 190)]);
        let totals: Vec<u64> = slices.iter().map(|slice| slice.classes.total()).collect();
        assert_eq!(totals, [5, 5, 5, 5]);
        let awaited: Vec<u64> = slices.iter().map(|slice| slice.awaited.total()).collect();
        assert_eq!(awaited, [5, 7, 7, 7]);
        assert_eq!(slices[0].reads.map(|latency| latency.p50), Some(5));
        assert_eq!(slices[3].per_second(5), 125_000_000);
    }

    #[test]
    fn a_zero_length_run_has_one_empty_slice() {
        let slices = slices(&[], Instant::ZERO, 100, |one| one.start);
        assert_eq!(slices.len(), 1);
        assert_eq!((slices[0].classes.total(), slices[0].reads), (0, None));
    }

    #[test]
    fn slice_lengths_are_round_numbers() {
        for (number, round) in [(0, 1), (1, 1), (3, 5), (11, 20), (50, 50), (51, 100)] {
            assert_eq!(round_up(number), round);
        }
        assert_eq!(round_up(u64::MAX), u64::MAX);
        for (number, round) in [(0, 1), (1, 1), (3, 2), (7, 5), (10, 10), (49, 20), (99, 50), (100, 100)] {
            assert_eq!(round_down(number), round);
        }
    }
}
