//! [`DeferredKeys`]: the expired keys that another replica should have deleted by now.
//!
//! That replica may be waiting for a node that only it cannot reach. If every pass reread its keys, they would keep
//! this node busy and delay the keys that it can delete.

use crate::base::time::{Duration, Instant, WallTime};

/// How long every pass examines a key that is another replica's to delete.
const WATCHED_FOR: Duration = Duration::from_secs(10);
/// The shortest pause between two passes over the deferred keys.
const PAUSE: Duration = Duration::from_secs(30);
/// The ratio of a longer pause to the pass before it.
const PAUSE_PER_PASS: u64 = 4;

#[derive(Clone, Debug, Default, Hash)]
pub struct DeferredKeys {
    /// A lower bound on their index entries.
    from: Option<WallTime>,
    /// The start of the latest pass.
    passed: Instant,
    /// The end of the pause, once it has begun.
    resumes: Option<Instant>,
}

impl DeferredKeys {
    /// Defers the index entry for `until` if it has been `due` for long enough, and returns whether it did.
    pub fn add(&mut self, until: WallTime, due: WallTime) -> bool {
        let is_old = due.0.saturating_sub(until.0) > WATCHED_FOR.0;
        if is_old {
            self.from = Some(self.from.map_or(until, |from| from.min(until)));
        }
        is_old
    }

    /// Returns the lower bound of the entries if the pass that begins `now` should include them.
    pub fn release(&mut self, now: Instant) -> Option<WallTime> {
        let pass = now.since(core::mem::replace(&mut self.passed, now));
        self.from?;
        let resumes = *self.resumes.get_or_insert(now + PAUSE.max(pass.saturating_mul(PAUSE_PER_PASS)));
        self.resumes = Some(resumes).filter(|&resumes| now < resumes);
        self.from.take_if(|_| now >= resumes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_pass_that_deferred_the_keys() {
        let (mut keys, due) = (DeferredKeys::default(), WallTime(WATCHED_FOR.0 + 10));
        let at = |pauses| Instant::ZERO + PAUSE.saturating_mul(pauses);
        assert_eq!(keys.release(at(0)), None);
        assert_eq!([5, 3, 10].map(|until| keys.add(WallTime(until), due)), [true, true, false]);
        assert_eq!(
            [1, 4, 5, 99].map(|pauses| keys.release(at(pauses))),
            [None, None, Some(WallTime(3)), None]
        );
    }
}
