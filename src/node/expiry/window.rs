//! [`Window`]: the number of expired keys that a node reads or deletes at a time.
//!
//! Clients wait in the same queues, so the window stays small enough to add little delay. Jitter or a slow replica
//! looks like such a delay too. A node that keeps losing ground therefore accepts more and more, or its disk would fill
//! up. A single wave of expired keys, as after a bulk load, is no reason to hurry.

use crate::base::time::{Duration, Instant};
use crate::node::pace::PATIENCE_MIN;

/// The number of keys that a node deletes concurrently even if its steps are slow.
const LEAST: usize = 16;
/// How often the node checks whether it is losing ground.
pub const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The arrears up to which the node counts as keeping up.
const GRACE: Duration = Duration::from_secs(4);
/// The arrears beyond which the node hurries even if few keys are expiring at present. The waves may be periodic.
const WAVE_MAX: Duration = Duration::from_secs(300);
/// The delay that the node accepts in addition after each check in which it has lost ground.
const RISE: Duration = Duration::from_millis(4);
/// The delay that it gives up for each check in which it has kept up.
const FALL: Duration = Duration::from_millis(1);

#[derive(Clone, Debug, Default, Hash)]
pub struct Window {
    /// The number of keys beyond the least.
    extra: usize,
    /// The delay that the node accepts in order to keep up.
    allowance: Duration,
    /// The time of the latest check, and the arrears at that time.
    checked: (Instant, Duration),
    /// The number of index entries that the node has examined since that check.
    pub examined: usize,
}

/// A read or a delete that has succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Success {
    pub took: Duration,
    /// The duration that the replicas' distance and syncs explain.
    pub unloaded: Duration,
    /// The duration beyond which the nodes' queues are too long, however far behind this node is.
    pub limit: Duration,
    pub needed_all: bool,
}

impl Window {
    pub fn size(&self, max: usize) -> usize {
        (LEAST + self.extra).min(max)
    }

    /// Records that the window is holding up a pass, which should have deleted its next key `arrears` ago. The
    /// allowance stops rising at `most`. `has_inflow` tells whether a given number of entries have just fallen due.
    pub fn note_full(
        &mut self,
        arrears: Duration,
        most: Duration,
        now: Instant,
        has_inflow: impl FnOnce(usize) -> bool,
    ) {
        let (at, before) = self.checked;
        let Some(skipped) = (now.since(at).0 / CHECK_EVERY.0).checked_sub(1) else { return };
        let kept_up = skipped + u64::from(arrears <= GRACE);
        let examined = core::mem::take(&mut self.examined) / (skipped as usize + 1);
        let loses_ground = arrears > GRACE && arrears >= before;
        let rise = if loses_ground && (arrears > WAVE_MAX || has_inflow(examined / 2)) { RISE.0 } else { 0 };
        self.allowance =
            Duration(self.allowance.0.saturating_sub(FALL.saturating_mul(kept_up).0) + rise).min(most);
        self.checked = (now, arrears);
    }

    /// Shrinks the window, because steps that time out in the queues of slow nodes would keep them saturated for ever.
    pub fn note_failure(&mut self) {
        self.extra = self.extra.saturating_sub(1);
    }

    /// Adapts the window after one of `open` steps has succeeded.
    pub fn note_success(&mut self, step: Success, open: usize, max: usize) {
        let tolerated = Duration(step.unloaded.0.saturating_add(PATIENCE_MIN.0 + self.allowance.0));
        if step.took <= tolerated.min(step.limit) {
            self.extra += usize::from(2 * open >= self.size(max) && self.size(max) < max);
        } else if tolerated < step.limit {
            // A slow read has to outweigh the quick delete that follows it.
            self.extra = self.extra.saturating_sub(2);
        } else if !step.needed_all {
            // Only a quorum counts now, or one slow replica would keep the node from catching up.
            self.note_failure();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(250);

    /// Returns the size of a window of 26 after a step that would take 10 ms without any load.
    fn after(took: u64, needed_all: bool, allowance: u64, open: usize) -> usize {
        let [took, unloaded, allowance] = [took, 10, allowance].map(Duration::from_millis);
        let mut window = Window { extra: 10, allowance, ..Window::default() };
        window.note_success(Success { took, unloaded, limit: LIMIT, needed_all }, open, 99);
        window.size(99)
    }

    /// Returns the allowance, in milliseconds, after the given checks. Each has a time and the arrears, in seconds.
    fn allowance(checks: impl IntoIterator<Item = (u64, u64)>) -> u64 {
        let mut window = Window::default();
        for (at, arrears) in checks {
            window.note_full(
                Duration::from_secs(arrears),
                LIMIT,
                Instant::ZERO + Duration::from_secs(at),
                |_| true,
            );
        }
        window.allowance.as_millis()
    }

    #[test]
    fn a_window_grows_only_if_it_is_in_use_and_adds_little_delay() {
        assert_eq!([12, 13].map(|open| after(10, false, 0, open)), [26, 27]);
        assert_eq!([15, 16].map(|took| after(took, true, 0, 26)), [27, 24]);
        assert_eq!([115, 116].map(|took| after(took, true, 100, 26)), [27, 24]);
    }

    #[test]
    fn at_the_limit_only_a_slow_quorum_shrinks_the_window() {
        assert_eq!([false, true].map(|needed_all| after(251, needed_all, 235, 26)), [25, 26]);
    }

    #[test]
    fn the_allowance_rises_only_while_the_node_loses_ground() {
        assert_eq!(allowance([(1, 5), (1, 6), (2, 6), (3, 6)]), 12);
        assert_eq!(allowance([(1, 90), (2, 80), (3, 70)]), 4, "the node is working off a backlog");
        assert_eq!(allowance([(1, 5), (2, 4), (4, 4)]), 1);
        assert_eq!(allowance((1..99).map(|at| (at, at))), 250);
    }

    #[test]
    fn a_wave_that_has_ended_raises_the_allowance_only_after_minutes() {
        let after = |(arrears, inflow): (u64, usize)| {
            let mut window = Window { examined: 100, ..Window::default() };
            let now = Instant::ZERO + CHECK_EVERY;
            window.note_full(Duration::from_secs(arrears), LIMIT, now, |wanted| inflow >= wanted);
            window.allowance.as_millis()
        };
        assert_eq!([(300, 49), (300, 50), (301, 0)].map(after), [0, 4, 4]);
    }

    #[test]
    fn a_failed_step_shrinks_the_window() {
        let mut window = Window { extra: 10, ..Window::default() };
        window.note_failure();
        assert_eq!(window.size(99), 25);
    }
}
