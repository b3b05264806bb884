//! A real node's clocks.

use std::sync::{PoisonError, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};
use std::vec::Vec;

use rustix::time::{ClockId, clock_gettime};

use crate::base::time::{Instant, Now, WallTime};
use crate::node::clocks::ClockCorrection;

/// The start of 2025. A clock that shows an earlier time has not been set.
const EARLIEST: WallTime = WallTime(1_735_689_600_000_000_000);
pub const UNSET: &str = "the system clock shows a date before 2025, which would corrupt expiry times: \
    set the clock, or wait for NTP";

/// A monotonic clock that keeps running while the machine is suspended, unlike [`std::time::Instant`]. Otherwise, a
/// node that resumes would carry on with writes whose deadlines have long passed, and could erase later writes.
#[cfg(target_os = "linux")]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC: ClockId = ClockId::Monotonic;

/// The clocks of the members that have a correction. Like the system clock, a correction applies to the whole process.
static CORRECTED: RwLock<Vec<Clock>> = RwLock::new(Vec::new());

/// Returns whether the system clock appears to have been set.
pub fn is_set() -> bool {
    system_time() >= EARLIEST
}

/// The node's wall clock and monotonic clock. The monotonic clock starts at zero.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    anchor: Instant,
    published: Option<ClockCorrection>,
}

impl Clock {
    /// Starts the monotonic clock.
    pub fn start() -> Clock {
        Clock { anchor: since_boot(), published: None }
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
        Instant::ZERO + since_boot().since(self.anchor)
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

fn since_boot() -> Instant {
    let since = std::time::Duration::try_from(clock_gettime(MONOTONIC)).unwrap_or_default();
    Instant(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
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

    #[test]
    fn the_monotonic_clock_follows_the_passing_time() {
        let clock = Clock::start();
        std::thread::sleep(std::time::Duration::from_millis(20));
        let passed = clock.mono().since(Instant::ZERO);
        assert!(passed >= Duration::from_millis(20) && passed < Duration::from_secs(60), "{passed}");
    }
}
