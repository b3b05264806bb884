//! A real node's clocks.

use std::sync::{PoisonError, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};
use std::vec::Vec;

use crate::base::time::{Instant, Now, WallTime};
use crate::node::clocks::ClockCorrection;

/// The start of 2025. A clock that shows an earlier time has not been set.
const EARLIEST: WallTime = WallTime(1_735_689_600_000_000_000);
pub const UNSET: &str = "the system clock shows a date before 2025, which would corrupt expiry times: \
    set the clock, or wait for NTP";

/// The clocks of the members that have a correction. Like the system clock, a correction applies to the whole process.
static CORRECTED: RwLock<Vec<Clock>> = RwLock::new(Vec::new());

/// Returns whether the system clock appears to have been set.
pub fn is_set() -> bool {
    system_time() >= EARLIEST
}

/// The node's wall clock and monotonic clock. The monotonic clock starts at zero.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    anchor: std::time::Instant,
    published: Option<ClockCorrection>,
}

impl Clock {
    /// Starts the monotonic clock.
    pub fn start() -> Clock {
        Clock { anchor: std::time::Instant::now(), published: None }
    }

    pub fn now(&self) -> Now {
        Now { mono: self.mono(), wall: system_time() }
    }

    /// Makes [`wall`] follow the node's correction.
    pub fn publish(&mut self, correction: Option<ClockCorrection>) {
        if core::mem::replace(&mut self.published, correction) != correction {
            let mut all = CORRECTED.write().unwrap_or_else(PoisonError::into_inner);
            all.retain(|other| other.anchor != self.anchor);
            all.extend(correction.map(|_| *self));
        }
    }

    pub fn mono(&self) -> Instant {
        Instant(u64::try_from(self.anchor.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Returns the time until `deadline`, or zero if the deadline has passed.
    pub fn until(&self, deadline: Instant) -> std::time::Duration {
        std::time::Duration::from_nanos(deadline.since(self.mono()).as_nanos())
    }
}

/// Returns the time by which the node judges expiry.
pub fn wall() -> WallTime {
    let all = CORRECTED.read().unwrap_or_else(PoisonError::into_inner);
    all.iter().find_map(|clock| clock.published?.apply(clock.now())).unwrap_or_else(system_time)
}

/// Returns the wall-clock time, or the Unix epoch if the clock is set to an earlier date.
fn system_time() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Duration;

    #[test]
    fn the_time_remaining_is_zero_only_for_a_past_deadline() {
        let clock = Clock::start();
        assert_eq!(clock.until(Instant::ZERO), std::time::Duration::ZERO);
        let left = clock.until(clock.mono() + Duration::from_secs(60));
        assert!(left > std::time::Duration::from_secs(50) && left <= std::time::Duration::from_secs(60));
    }
}
