//! [`Streak`]: how long an error has kept recurring.

use crate::base::time::{Duration, Instant};

/// The first and the latest of a series of errors. A node outwaits errors only for a limited time, and a new outage
/// must not inherit the age of one that has passed.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Streak(Option<(Instant, Instant)>);

impl Streak {
    /// Records an error and returns the age of the streak. After more than `gap` without errors, a new streak begins.
    pub fn note(&mut self, now: Instant, gap: Duration) -> Duration {
        let first = self.0.filter(|&(_, latest)| now.since(latest) <= gap).map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        now.since(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streak_ages_until_its_errors_pause() {
        let mut streak = Streak::default();
        let ages = [100, 110, 115, 126, 127].map(|now| streak.note(Instant(now), Duration(10)).0);
        assert_eq!(ages, [0, 10, 15, 0, 1]);
    }
}
