//! [`Flow`]: how many hints may be in flight to one target, and how long each may take.
//!
//! If a target leaves a whole window of hints unanswered, they are probably waiting in its queue. Every member may keep
//! hints for that target, and if each resent its whole window after every timeout, the queue would never shrink. The
//! hand-off therefore restarts slowly.

use crate::base::time::{Duration, Instant};
use crate::repair::allowance::{Allowance, PROMPT};

/// The number of hints with which a hand-off restarts. The loss of a single one would cost a whole timeout.
const RESTART: usize = 4;
/// A slow hand-off gets up to one request timeout for this many bytes, and at most `TIMEOUTS_MAX` of them.
const BYTES_PER_TIMEOUT: usize = 1 << 10;
const TIMEOUTS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Flow {
    allowance: Allowance,
    /// When the target last acknowledged a hint.
    answered: Option<Instant>,
    /// How long the latest hand-off took, or how long it was given before it timed out.
    latest: Duration,
    /// The number of hints that may be in flight, or `None` if only the usual window applies.
    limit: Option<usize>,
}

impl Flow {
    /// Records the acknowledgement of a hint of `bytes`. The limit doubles in each round trip, and a prompt answer
    /// lifts it, because the target has no queue.
    pub fn note_answer(&mut self, bytes: usize, sent: Instant, timeout: Duration, now: Instant) {
        let took = now.since(sent);
        (self.answered, self.latest) = (Some(now), took);
        self.allowance.note(bytes, took, timeout);
        self.limit =
            self.limit.filter(|_| took > timeout.divided(PROMPT)).map(|limit| limit.saturating_add(1));
    }

    /// Records that the target has refused a hint. A full disk would otherwise receive a whole window in every round.
    pub fn note_refusal(&mut self) {
        self.allowance = Allowance::default();
    }

    /// Records that a hint that was `sent` at this time has timed out. If the target has acknowledged another hint in
    /// the meantime, this one was probably lost, which is no reason to restart.
    pub fn note_timeout(&mut self, sent: Instant, now: Instant) {
        (self.allowance, self.latest) = (Allowance::default(), now.since(sent));
        if self.answered.is_none_or(|answered| answered <= sent) {
            self.limit = Some(RESTART);
        }
    }

    /// Returns whether another hint may follow the `hints` that are in flight, which hold `bytes`. At least `least`
    /// bytes are always allowed.
    pub fn admits(self, hints: usize, bytes: usize, least: usize) -> bool {
        self.limit.is_none_or(|limit| hints < limit) && self.allowance.admits(bytes, least)
    }

    /// Returns how long a hint of `bytes` may take. If a link needed more than the request `timeout` for one value, a
    /// fixed limit would fill the link with copies for ever. A small hint is far more likely to be lost than slow,
    /// unless the target `is_congested`.
    pub fn patience(self, bytes: usize, is_congested: bool, timeout: Duration) -> Duration {
        let timeouts = if is_congested { TIMEOUTS_MAX } else { bytes.div_ceil(BYTES_PER_TIMEOUT) };
        let longest = timeout.saturating_mul(timeouts.clamp(1, TIMEOUTS_MAX) as u64);
        self.latest.saturating_mul(2).clamp(timeout, longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration(80);

    fn window(flow: Flow) -> usize {
        (0..99).take_while(|&hints| flow.admits(hints, 0, 1)).count()
    }

    #[test]
    fn only_a_timeout_without_any_answer_shrinks_the_window() {
        let mut flow = Flow::default();
        flow.note_answer(1, Instant(9), TIMEOUT, Instant(20));
        flow.note_timeout(Instant(19), Instant(99));
        assert_eq!(window(flow), 99);
        flow.note_timeout(Instant(20), Instant(100));
        assert_eq!(window(flow), 4);
    }

    #[test]
    fn slow_answers_widen_the_window_gradually_and_a_prompt_one_restores_it() {
        let mut flow = Flow::default();
        flow.note_timeout(Instant(0), Instant(80));
        let answer = |took: u64| {
            flow.note_answer(1, Instant(80), TIMEOUT, Instant(80 + took));
            window(flow)
        };
        assert_eq!([11, 11, 10].map(answer), [5, 6, 99]);
    }

    #[test]
    fn only_a_large_hint_or_a_congested_target_gets_more_than_one_timeout() {
        let mut flow = Flow::default();
        assert_eq!(flow.patience(1 << 20, true, TIMEOUT), TIMEOUT);
        flow.note_timeout(Instant(0), Instant(900));
        let cases = [(1024, false), (1025, false), (1 << 20, false), (1, true)];
        let patience = cases.map(|(bytes, is_congested)| flow.patience(bytes, is_congested, TIMEOUT).0);
        assert_eq!(patience, [80, 160, 1280, 1280]);
    }
}
