//! [`Forecast`]: estimates the remaining time of a transfer from its recent pace. The pace depends on the clients, and
//! a transfer that resumes after a restart skips quickly over the data that has already arrived.

use crate::base::time::{Duration, Instant};

/// The progress of a complete transfer.
pub const WHOLE: u64 = 1_000_000;
/// The pace is measured over one to two periods of this length.
const PERIOD: Duration = Duration::from_secs(10);
/// How long an estimate stays valid without progress. Progress counts slots, so it also stops within a very large slot.
const ESTIMATE_LASTS: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Hash)]
pub struct Forecast {
    /// The time and the progress at the start of the previous period and of the current one.
    periods: [(Instant, u64); 2],
    /// The latest progress, and when it was reached.
    latest: (Instant, u64),
}

impl Forecast {
    pub fn new(now: Instant) -> Forecast {
        Forecast { periods: [(now, 0); 2], latest: (now, 0) }
    }

    pub fn note(&mut self, done: u64, now: Instant) {
        if done != self.latest.1 {
            self.latest = (now, done);
        }
        let current @ (since, before) = self.periods[1];
        if now.since(since) >= PERIOD && done > before {
            self.periods = [current, (now, done)];
        }
    }

    /// Returns `None` if there has been no recent progress.
    pub fn seconds_left(&self, done: u64, now: Instant) -> Option<u32> {
        let (since, before) = (now.since(self.latest.0) < ESTIMATE_LASTS).then_some(self.periods[0])?;
        let millis = now.since(since).as_millis().saturating_mul(WHOLE.saturating_sub(done));
        millis.checked_div(done.saturating_sub(before))?.div_ceil(1000).try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_initial_leap_is_soon_forgotten() {
        let mut forecast = Forecast::new(Instant::ZERO);
        let estimates = [1, 10, 20, 25].map(|second| {
            let (done, now) = (WHOLE / 2 + 100 * second, Instant::ZERO + Duration::from_secs(second));
            forecast.note(done, now);
            forecast.seconds_left(done, now)
        });
        assert_eq!(estimates[2..], [Some(4_980), Some(4_975)]);
    }

    #[test]
    fn there_is_no_estimate_while_pages_arrive_for_a_single_slot() {
        let mut forecast = Forecast::new(Instant::ZERO);
        let estimates = [1, 3, 4].map(|second| {
            let now = Instant::ZERO + Duration::from_secs(second);
            forecast.note(WHOLE / 100, now);
            forecast.seconds_left(WHOLE / 100, now)
        });
        assert_eq!(estimates, [Some(99), Some(297), None]);
    }
}
