//! [`Congestion`]: decides when a node that cannot keep up with its inputs rejects its clients' requests.
//!
//! A timeout creates work: it leaves hints, and every sloppy request then also contacts their keepers. A node whose
//! requests time out in its own queue would therefore stay overloaded long after the cause has gone. Neither a long
//! queue nor a burst of timeouts is a reason to reject requests, because a bulk load causes both and slows down by
//! itself.

use crate::base::time::{Duration, Instant};

/// A queue is long if a wait in it takes more than the request timeout divided by this number.
const LONG: u64 = 4;
/// A node is congested once requests have kept timing out in its long queue for this number of request timeouts.
const PERSISTS: u64 = 3;
/// The number of request timeouts for which a congested node keeps its queue short.
const TIMEOUTS: u64 = 5;
/// The number of waits in a congested node's queue that must fit into the request timeout. A forwarded write and its
/// replies pass through up to eight queues, and the rest is a margin.
const WAITS: u64 = 16;

#[derive(Clone, Debug, Default, Hash)]
pub struct Congestion {
    /// The times of the first and the last timeout in the latest series. A gap of one request timeout ends a series.
    series: Option<(Instant, Instant)>,
    /// The time until which this node keeps its queue short.
    until: Instant,
}

impl Congestion {
    /// Records that a request has timed out in a step whose input had `waited` in the queue.
    pub fn note_timeout(&mut self, now: Instant, waited: Duration, timeout: Duration) {
        if waited <= timeout.divided(LONG) {
            return;
        }
        let first =
            self.series.filter(|&(_, last)| now.since(last) < timeout).map_or(now, |(first, _)| first);
        self.series = Some((first, now));
        if now.since(first) >= timeout.saturating_mul(PERSISTS) {
            self.until = now + timeout.saturating_mul(TIMEOUTS);
        }
    }

    /// Returns whether to reject a client's request that has `waited` in the queue.
    pub fn sheds(&self, now: Instant, waited: Duration, timeout: Duration) -> bool {
        now < self.until && waited > timeout.divided(WAITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    const TIMEOUT: Duration = Duration::from_millis(1_600);

    /// Returns whether a request is rejected after some timeouts. Each pair holds a time and a wait, in milliseconds.
    fn sheds(timeouts: &[(u64, u64)], (now, waited): (u64, u64)) -> bool {
        let (mut congestion, at) = (Congestion::default(), |ms| Instant(Duration::from_millis(ms).0));
        for &(now, waited) in timeouts {
            congestion.note_timeout(at(now), Duration::from_millis(waited), TIMEOUT);
        }
        congestion.sheds(at(now), Duration::from_millis(waited), TIMEOUT)
    }

    /// Timeouts that persist for exactly three request timeouts, each after a wait of `waited` milliseconds.
    fn series(waited: u64) -> [(u64, u64); 5] {
        [5_200, 6_400, 7_600, 8_800, 10_000].map(|now| (now, waited))
    }

    #[test]
    fn a_long_queue_causes_rejections_only_after_requests_have_timed_out_in_it() {
        assert!(!sheds(&[], (12_000, 1_500)));
        assert!(!sheds(&series(400), (12_000, 1_500)), "a peer caused these timeouts");
        assert_eq!([100, 101].map(|waited| sheds(&series(401), (12_000, waited))), [false, true]);
    }

    #[test]
    fn a_short_or_interrupted_series_of_timeouts_causes_no_rejections() {
        let with = |index: usize, now: u64| {
            let mut timeouts = series(500);
            timeouts[index].0 = now;
            sheds(&timeouts, (12_000, 1_500))
        };
        assert_eq!([with(0, 5_201), with(2, 8_000), with(2, 7_999)], [false, false, true]);
    }

    #[test]
    fn rejections_end_five_timeouts_after_the_last_one() {
        assert_eq!([17_999, 18_000].map(|now| sheds(&series(500), (now, 200))), [true, false]);
    }

    #[test]
    fn a_timeout_that_the_client_has_shortened_is_no_sign_of_congestion() {
        let is_congested = |divisor: u64| {
            let mut bench = Bench::new(3);
            let timeout = bench.shared.config.consistency.timeout;
            (0..20).any(|_| {
                let started = bench.now.mono;
                bench.pass(timeout.divided(divisor));
                bench.act(|_, ctx| {
                    ctx.waited = timeout;
                    ctx.note_timeout(started);
                    ctx.responses.congestion.sheds(ctx.now.mono, ctx.waited, timeout)
                })
            })
        };
        assert_eq!([2, 3].map(is_congested), [true, false]);
    }
}
