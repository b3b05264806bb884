//! [`Forecast`]: estimates the remaining time of a transfer from its recent pace. The pace depends on the clients, and
//! a transfer that resumes after a restart skips quickly over the data that has already arrived.

use crate::base::time::{Duration, Instant};

/// The progress of a complete transfer.
pub const WHOLE: u64 = 1_000_000;
/// The pace is measured over one to two periods of this length.
const PERIOD: Duration = Duration::from_secs(10);

/// The time and the progress at the start of the previous period and of the current one.
#[derive(Clone, Debug, Hash)]
pub struct Forecast([(Instant, u64); 2]);

impl Forecast {
    pub fn new(now: Instant) -> Forecast {
        Forecast([(now, 0); 2])
    }

    pub fn note(&mut self, done: u64, now: Instant) {
        let current @ (since, before) = self.0[1];
        if now.since(since) >= PERIOD && done > before {
            self.0 = [current, (now, done)];
        }
    }

    /// Returns `None` if there has been no progress yet.
    pub fn seconds_left(&self, done: u64, now: Instant) -> Option<u32> {
        let (since, before) = self.0[0];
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
}
