//! [`SteadyClock`]: the wall clock without its recent jumps.
//!
//! A wall clock that is a year ahead for one second would otherwise delete every key that has an expiry time. Waiting
//! costs only disk space, so the node follows a forward jump only if it lasts.

use crate::base::time::{Duration, Now, WallTime};

/// A jump counts once it has lasted for its own size, or for this long.
const DOUBT_MAX: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Default, Hash)]
pub struct SteadyClock {
    /// The last reading that was accepted.
    accepted: Option<Now>,
    is_in_doubt: bool,
}

impl SteadyClock {
    /// Returns the wall-clock time, less any recent forward jump of more than `tolerance`.
    pub fn read(&mut self, now: Now, tolerance: Duration) -> WallTime {
        let accepted = self.accepted.unwrap_or(now);
        let elapsed = now.mono.since(accepted.mono);
        let expected = accepted.wall.0.saturating_add(elapsed.0);
        // If a backward jump were accepted at once, its correction would look like a forward jump.
        let jump = Duration(now.wall.0.abs_diff(expected));
        self.is_in_doubt = jump > tolerance && elapsed < jump.min(DOUBT_MAX);
        if self.is_in_doubt {
            return WallTime(expected).min(now.wall);
        }
        self.accepted = Some(now);
        now.wall
    }

    /// Returns whether the clock has jumped too recently for the jump to count.
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;

    const SECOND: Duration = Duration::from_secs(1);

    /// Reads a new clock at each pair of monotonic and wall-clock times, in seconds.
    fn readings<const N: usize>(times: [(u64, u64); N]) -> [u64; N] {
        let mut clock = SteadyClock::default();
        times.map(|(mono, wall)| {
            clock.read(Now { mono: Instant(mono * SECOND.0), wall: WallTime(wall * SECOND.0) }, SECOND).0
                / SECOND.0
        })
    }

    #[test]
    fn a_forward_jump_counts_only_if_it_lasts() {
        assert_eq!(readings([(0, 100), (1, 90_000), (2, 102), (3, 50), (4, 105)]), [100, 101, 102, 50, 105]);
        assert_eq!(readings([(0, 100), (9, 119), (10, 120)]), [100, 109, 120]);
        assert_eq!(readings([(0, 100), (3599, 90_000), (3600, 90_001)]), [100, 3699, 90_001]);
    }
}
