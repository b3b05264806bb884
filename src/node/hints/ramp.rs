//! [`Ramp`]: restarts a hand-off slowly after its target has left a whole window of hints unanswered.
//!
//! The hints are then probably waiting in the target's queue. Every member may keep hints for that target, and if each
//! resent its whole window after every timeout, the queue would never shrink.

use crate::base::time::{Duration, Instant};

/// The number of hints with which a hand-off restarts. The loss of a single one would cost a whole timeout.
const RESTART: usize = 4;
/// An acknowledgement is prompt if it takes at most the request timeout divided by this number.
const PROMPT: u64 = 8;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Ramp {
    /// When the target last acknowledged a hint.
    answered: Option<Instant>,
    /// The number of hints that may be in flight, or `None` if only the usual window applies.
    limit: Option<usize>,
}

impl Ramp {
    /// Records an acknowledgement. The limit doubles in each round trip, and a prompt answer lifts it, because the
    /// target has no queue.
    pub fn note_answer(&mut self, took: Duration, timeout: Duration, now: Instant) {
        self.answered = Some(now);
        self.limit =
            self.limit.filter(|_| took > timeout.divided(PROMPT)).map(|limit| limit.saturating_add(1));
    }

    /// Records that a hint that was `sent` at this time has timed out. If the target has acknowledged another hint in
    /// the meantime, this one was probably lost, which is no reason to slow down.
    pub fn note_timeout(&mut self, sent: Instant) {
        if self.answered.is_none_or(|answered| answered <= sent) {
            self.limit = Some(RESTART);
        }
    }

    /// Returns whether another hint may follow those that are `in_flight`.
    pub fn admits(self, in_flight: usize) -> bool {
        self.limit.is_none_or(|limit| in_flight < limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(ramp: Ramp) -> usize {
        (0..99).take_while(|&in_flight| ramp.admits(in_flight)).count()
    }

    #[test]
    fn only_a_timeout_without_any_answer_shrinks_the_window() {
        let mut ramp = Ramp::default();
        ramp.note_answer(Duration(11), Duration(80), Instant(10));
        ramp.note_timeout(Instant(9));
        assert_eq!(window(ramp), 99);
        ramp.note_timeout(Instant(10));
        assert_eq!(window(ramp), 4);
    }

    #[test]
    fn slow_answers_widen_the_window_gradually_and_a_prompt_one_restores_it() {
        let mut ramp = Ramp::default();
        ramp.note_timeout(Instant(0));
        let answer = |took| {
            ramp.note_answer(Duration(took), Duration(80), Instant(20));
            window(ramp)
        };
        assert_eq!([11, 11, 10].map(answer), [5, 6, 99]);
    }
}
