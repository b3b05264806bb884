//! [`Misses`]: whether reads of tables have recently missed the page cache.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How long a disk counts as cold after a miss.
const MEMORY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Misses {
    start: Instant,
    /// The number of milliseconds from `start` until the latest miss is forgotten, or zero once that has happened. A
    /// node whose data fits in memory therefore does not even read the clock.
    until: AtomicU64,
}

impl Default for Misses {
    fn default() -> Misses {
        Misses { start: Instant::now(), until: AtomicU64::new(0) }
    }
}

impl Misses {
    pub fn note(&self) {
        self.until.store((self.start.elapsed() + MEMORY).as_millis() as u64, Ordering::Relaxed);
    }

    pub fn are_recent(&self) -> bool {
        let until = self.until.load(Ordering::Relaxed);
        let forget = || self.until.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        until > 0 && (self.start.elapsed().as_millis() < until.into() || !forget())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miss_is_forgotten_after_a_while() {
        let mut misses = Misses::default();
        for _ in 0..2 {
            assert!(!misses.are_recent());
            misses.note();
            assert!(misses.are_recent());
            misses.start -= MEMORY;
        }
    }
}
