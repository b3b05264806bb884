//! [`Congestion`]: decides when a node that cannot keep up with its inputs rejects its clients' requests.
//!
//! A timeout creates work: it leaves hints, and every sloppy request then also contacts their keepers. A node whose
//! requests time out in its own queue would therefore stay overloaded long after the cause has gone. Neither a long
//! queue nor a burst of timeouts is a reason to reject requests, because a bulk load causes both and slows down by
//! itself.
//!
//! Rejections end the timeouts long before the hints are gone, so the node cannot tell when it may stop. It tries, and
//! after each relapse it waits twice as long before the next try.

use crate::base::time::{Duration, Instant};

/// The number of queues through which a forwarded write and its replies may have to pass. A queue is long if that many
/// waits in it exceed the request timeout.
pub const QUEUES_PER_WRITE: u64 = 8;
/// A node is congested once requests have kept timing out in its long queue for this number of request timeouts.
const PERSISTS: u64 = 3;
/// The number of request timeouts for which a congested node keeps its queue short.
const TIMEOUTS: u64 = 5;
/// How often relapses can double that number.
const DOUBLED_MAX: u32 = 4;
/// The number of waits in a congested node's queue that must fit into the request timeout, including a margin.
const WAITS: u64 = 2 * QUEUES_PER_WRITE;

#[derive(Clone, Debug, Default, Hash)]
pub struct Congestion {
    /// The times of the first and the last timeout in the latest series. A gap of one request timeout ends a series.
    series: Option<(Instant, Instant)>,
    /// The time until which this node keeps its queue short, or `None` if it has never been congested.
    until: Option<Instant>,
    /// The number of times that the congestion has returned soon after the rejections had ended.
    relapses: u32,
}

impl Congestion {
    /// Records that a request has timed out in a step whose input had `waited` in the queue.
    pub fn note_timeout(&mut self, now: Instant, waited: Duration, timeout: Duration) {
        if waited <= timeout.divided(QUEUES_PER_WRITE) {
            return;
        }
        let first =
            self.series.filter(|&(_, last)| now.since(last) < timeout).map_or(now, |(first, _)| first);
        self.series = Some((first, now));
        self.relapses = match self.until {
            Some(until) if now < until => self.relapses,
            Some(until) if now < until + self.duration(timeout) => (self.relapses + 1).min(DOUBLED_MAX),
            _ if now.since(first) >= timeout.saturating_mul(PERSISTS) => 0,
            _ => return,
        };
        self.until = Some(now + self.duration(timeout));
    }

    fn duration(&self, timeout: Duration) -> Duration {
        timeout.saturating_mul(TIMEOUTS << self.relapses)
    }

    /// Returns whether to reject a client's request that has `waited` in the queue.
    pub fn sheds(&mut self, now: Instant, waited: Duration, timeout: Duration) -> bool {
        let is_drained = waited <= timeout.divided(WAITS);
        // A queue that drains between two timeouts has only been held up, for example by a pause.
        self.series.take_if(|_| is_drained);
        !is_drained && self.until.is_some_and(|until| now < until)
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
        assert!(!sheds(&series(200), (12_000, 1_500)), "a peer caused these timeouts");
        assert_eq!([100, 101].map(|waited| sheds(&series(201), (12_000, waited))), [false, true]);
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
    fn each_relapse_doubles_the_time_for_which_requests_are_rejected() {
        let after = |relapses: &[u64], now| {
            let timeouts = series(500).into_iter().chain(relapses.iter().map(|&now| (now, 500)));
            sheds(&timeouts.collect::<alloc::vec::Vec<_>>(), (now, 200))
        };
        assert_eq!([24_999, 25_000].map(|now| after(&[17_000], now)), [true, false], "not a relapse yet");
        assert_eq!([33_999, 34_000].map(|now| after(&[18_000], now)), [true, false]);
        assert_eq!([25_999, 26_000].map(|relapse| after(&[relapse], 27_000)), [true, false]);
        let relapses = [18_000, 34_000, 66_000, 130_000, 258_000];
        assert_eq!([385_999, 386_000].map(|now| after(&relapses, now)), [true, false]);
    }

    #[test]
    fn a_queue_that_drains_ends_a_series_of_timeouts() {
        let is_congested = |between: u64| {
            let mut congestion = Congestion::default();
            series(500).into_iter().any(|(now, waited)| {
                let (now, waited) = (Instant(Duration::from_millis(now).0), Duration::from_millis(waited));
                congestion.sheds(now, Duration::from_millis(between), TIMEOUT);
                congestion.note_timeout(now, waited, TIMEOUT);
                congestion.sheds(now, waited, TIMEOUT)
            })
        };
        assert_eq!([100, 101].map(is_congested), [false, true]);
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
                    ctx.note_delay(started);
                    ctx.responses.congestion.sheds(ctx.now.mono, ctx.waited, timeout)
                })
            })
        };
        assert_eq!([2, 3].map(is_congested), [true, false]);
    }
}
