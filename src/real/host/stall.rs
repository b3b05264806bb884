//! [`Stall`]: how long the node has been waiting for its disk. A sync that never returns appears in no histogram.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::vec::Vec;

use tracing::{info, warn};

use crate::base::time::{Duration, Instant};

/// The wait after which the node logs a warning.
const NOTICEABLE: Duration = Duration::from_secs(5);
/// How often the node looks at its job threads.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The start of the work that a job thread is doing on the disk, if any.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<Mutex<Option<std::time::Instant>>>);

impl Activity {
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        *self.since() = Some(std::time::Instant::now());
        let result = work();
        *self.since() = None;
        result
    }

    fn since(&self) -> MutexGuard<'_, Option<std::time::Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Stall {
    /// The number of syncs in progress.
    syncs: usize,
    /// The time at which the disk last completed a sync or was given one while idle.
    since: Instant,
    is_logged: bool,
    jobs: Vec<Activity>,
    /// The time at which the node last looked at the jobs, and whether one was hanging then.
    looked: (Instant, bool),
}

impl Stall {
    pub fn follow_job_thread(&mut self) -> Activity {
        self.jobs.push_mut(Activity::default()).clone()
    }

    pub fn sync_began(&mut self, now: Instant) {
        if self.syncs == 0 {
            self.since = now;
        }
        self.syncs += 1;
    }

    pub fn sync_ended(&mut self, now: Instant) {
        if core::mem::take(&mut self.is_logged) {
            info!("the disk has completed a sync after {}", self.sync_wait(now));
        }
        (self.syncs, self.since) = (self.syncs.saturating_sub(1), now);
    }

    /// Returns how long the node or one of its jobs has been waiting for the disk.
    pub fn length(&self, now: Instant) -> Duration {
        self.sync_wait(now).max(self.job_wait())
    }

    /// Returns how long syncs have been in progress without any of them completing.
    fn sync_wait(&self, now: Instant) -> Duration {
        if self.syncs == 0 { Duration::ZERO } else { now.since(self.since) }
    }

    fn job_wait(&self) -> Duration {
        let first = self.jobs.iter().filter_map(|job| *job.since()).min();
        Duration::from_millis(first.map_or(0, |since| since.elapsed().as_millis() as u64))
    }

    /// Logs one warning per stall.
    pub fn watch(&mut self, now: Instant) {
        if now.since(self.looked.0) >= LOOK_EVERY {
            let hangs = self.job_wait() >= NOTICEABLE;
            if hangs && !self.looked.1 {
                warn!("a flush, compaction or scrub has made no progress for {NOTICEABLE}: check the disk");
            }
            self.looked = (now, hangs);
        }
        if !self.is_logged && self.sync_wait(now) >= NOTICEABLE {
            self.is_logged = true;
            warn!(
                "a sync has been hanging for {NOTICEABLE}, so this node cannot store writes: check the disk"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_lasts_from_the_last_sign_of_progress() {
        let (mut stall, at) = (Stall::default(), |seconds| Instant::ZERO + Duration::from_secs(seconds));
        let look = |stall: &mut Stall, seconds| {
            stall.watch(at(seconds));
            (stall.length(at(seconds)).as_millis() / 1000, stall.is_logged)
        };
        assert_eq!(look(&mut stall, 10), (0, false), "an idle disk is not stalled");
        stall.sync_began(at(10));
        stall.sync_began(at(12));
        assert_eq!([14, 15].map(|seconds| look(&mut stall, seconds)), [(4, false), (5, true)]);
        stall.sync_ended(at(16));
        assert_eq!(look(&mut stall, 17), (1, false));
        stall.sync_ended(at(17));
        assert_eq!(look(&mut stall, 30), (0, false));
    }

    #[test]
    fn a_job_that_hangs_is_a_stall_even_if_the_log_is_synced() {
        let (mut stall, now) = (Stall::default(), Instant::ZERO + LOOK_EVERY);
        let [_idle, job] = [(); 2].map(|()| stall.follow_job_thread());
        job.during(|| {
            job.since().iter_mut().for_each(|since| *since -= std::time::Duration::from_secs(6));
            stall.sync_began(now);
            stall.sync_ended(now);
            stall.watch(now);
            assert!(stall.looked.1 && stall.length(now) > NOTICEABLE);
        });
        assert_eq!(stall.length(now), Duration::ZERO);
    }
}
