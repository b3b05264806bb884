//! [`Histogram`]: a distribution of request or sync latencies.

use std::time::Duration;

/// The upper bound of the first bucket, in nanoseconds. Each subsequent bound is twice the previous one.
const FIRST: u64 = 64_000;
/// The number of buckets with an upper bound. The last bound is about eight seconds.
pub const BOUNDS: usize = 18;

#[derive(Clone, Debug, Default)]
pub struct Histogram {
    /// The number of durations in each bucket. The last bucket is unbounded.
    pub counts: [u64; BOUNDS + 1],
    /// The sum of all durations.
    pub sum: Duration,
}

impl Histogram {
    pub fn add(&mut self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = u64::BITS - (nanos.saturating_sub(1) / FIRST).leading_zeros();
        self.counts[BOUNDS.min(bucket as usize)] += 1;
        self.sum = self.sum.saturating_add(took);
    }
}

/// Returns the buckets' upper bounds.
pub fn bounds() -> impl Iterator<Item = Duration> {
    (0..BOUNDS).map(|bucket| Duration::from_nanos(FIRST << bucket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_counted_in_the_lowest_bucket_that_can_hold_it() {
        for (bucket, bound) in bounds().enumerate() {
            let mut histogram = Histogram::default();
            histogram.add(bound);
            assert_eq!(histogram.counts[bucket], 1, "{bound:?}");
            histogram.add(bound + Duration::from_nanos(1));
            assert_eq!(histogram.counts[bucket + 1], 1, "more than {bound:?}");
        }
        let mut histogram = Histogram::default();
        histogram.add(Duration::ZERO);
        histogram.add(Duration::MAX);
        assert_eq!((histogram.counts[0], histogram.counts[BOUNDS]), (1, 1));
    }
}
