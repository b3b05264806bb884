//! [`Congestion`]: decides when a node that cannot keep up with its inputs rejects its clients' requests.
//!
//! A timeout creates work: it leaves hints, and every sloppy request then also contacts their keepers. A node whose
//! requests time out in its own queue would therefore stay overloaded long after the cause has gone. A long queue alone
//! is no reason to reject a request, because a bulk load builds one and still gets all its replies.

use crate::base::time::{Duration, Instant};

/// A queue is long if a wait in it takes more than the request timeout divided by this number.
const LONG: u64 = 4;
/// The number of request timeouts for which a congested node keeps its queue short.
const TIMEOUTS: u64 = 5;
/// The number of waits in a congested node's queue that must fit into the request timeout. A forwarded write and its
/// replies pass through about eight queues, and the rest is a margin.
const WAITS: u64 = 16;

#[derive(Clone, Debug, Default, Hash)]
pub struct Congestion {
    /// The time until which this node keeps its queue short.
    until: Instant,
}

impl Congestion {
    /// Records that a request has timed out in a step whose input had `waited` in the queue.
    pub fn note_timeout(&mut self, now: Instant, waited: Duration, timeout: Duration) {
        if waited > timeout.divided(LONG) {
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

    #[test]
    fn a_long_queue_causes_rejections_only_after_a_request_has_timed_out_in_it() {
        assert!(!sheds(&[], (12_000, 1_500)));
        assert!(!sheds(&[(10_000, 400)], (12_000, 1_500)), "a peer caused this timeout");
        assert_eq!([100, 101].map(|waited| sheds(&[(10_000, 401)], (12_000, waited))), [false, true]);
    }

    #[test]
    fn rejections_end_five_timeouts_after_the_last_one() {
        let timeouts = [(10_000, 500), (12_000, 500)];
        assert_eq!([19_999, 20_000].map(|now| sheds(&timeouts, (now, 200))), [true, false]);
    }

    #[test]
    fn a_timeout_that_the_client_has_shortened_is_no_sign_of_congestion() {
        let is_congested = |divisor: u64| {
            let mut bench = Bench::new(3);
            let started = bench.now.mono;
            bench.pass(bench.shared.config.consistency.timeout.divided(divisor));
            bench.act(|_, ctx| {
                ctx.waited = ctx.config.consistency.timeout;
                ctx.note_timeout(started);
                ctx.responses.congestion.sheds(ctx.now.mono, ctx.waited, ctx.config.consistency.timeout)
            })
        };
        assert_eq!([2, 3].map(is_congested), [true, false]);
    }
}
