//! [`Misses`]: whether reads of tables miss the page cache often enough for prefetching to pay off.
//!
//! A needless prefetch costs a few microseconds, whereas a miss without one blocks the node for as long as the device
//! takes. Each miss therefore pays for a number of needless prefetches that grows with its duration.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The longest time for which a disk counts as cold after a miss.
const MEMORY: Duration = Duration::from_secs(10);
/// The number of needless prefetches that any miss pays for. Each microsecond of waiting adds one more.
const CREDIT_MIN: u64 = 256;

#[derive(Debug)]
pub struct Misses {
    start: Instant,
    /// The number of milliseconds from `start` until the latest miss is forgotten.
    until: AtomicU64,
    /// The number of needless prefetches that remain.
    credit: AtomicU64,
}

impl Default for Misses {
    fn default() -> Misses {
        Misses { start: Instant::now(), until: AtomicU64::new(0), credit: AtomicU64::new(0) }
    }
}

impl Misses {
    /// Records a miss for which a thread has `waited` so far.
    pub fn note(&self, waited: Duration) {
        self.until.store((self.start.elapsed() + MEMORY).as_millis() as u64, Relaxed);
        self.credit.fetch_max(CREDIT_MIN + waited.as_micros() as u64, Relaxed);
    }

    /// Records that a prefetch has found its data in the page cache.
    pub fn note_hit(&self) {
        self.credit.update(Relaxed, Relaxed, |credit| credit.saturating_sub(1));
    }

    pub fn are_recent(&self) -> bool {
        // A node whose data fits in memory does not even read the clock.
        if self.credit.load(Relaxed) > 0
            && self.start.elapsed().as_millis() >= self.until.load(Relaxed).into()
        {
            self.credit.store(0, Relaxed);
        }
        self.credit.load(Relaxed) > 0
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
            misses.note(Duration::ZERO);
            assert!(misses.are_recent());
            misses.start -= MEMORY;
        }
    }

    #[test]
    fn a_slower_miss_outweighs_more_hits() {
        let misses = Misses::default();
        let hits = [0, 5].map(|millis| {
            misses.note(Duration::from_millis(millis));
            (0..9_999).take_while(|_| misses.are_recent()).inspect(|_| misses.note_hit()).count()
        });
        assert_eq!(hits, [256, 5_256]);
    }
}
