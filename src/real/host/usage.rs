//! [`Gauges`]: measures how busy the node's thread is and how full its file system is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::{thread, time};

use crate::base::time::{Duration, Instant};
use crate::member::meter::Usage;
use crate::real::host::seat::Idle;

const FILL_EVERY: time::Duration = time::Duration::from_secs(5);

#[derive(Debug)]
pub struct Gauges {
    idle: Arc<Idle>,
    /// The idle time from before the measurement began.
    idle_before: time::Duration,
    fill: Arc<AtomicU8>,
}

impl Gauges {
    /// Starts measuring. The file system is polled on a separate thread, because the system call may hang.
    pub fn spawn(folder: PathBuf, idle: Arc<Idle>) -> io::Result<Gauges> {
        let gauges = Gauges { idle_before: idle.total(), idle, fill: Arc::default() };
        let shared = Arc::downgrade(&gauges.fill);
        thread::Builder::new().name("fill".into()).spawn(move || {
            while let Some(percent) = shared.upgrade() {
                percent.store(fill(&folder).unwrap_or(0), Ordering::Relaxed);
                thread::sleep(FILL_EVERY);
            }
        })?;
        Ok(gauges)
    }

    /// Returns the usage up to `now`, given the total numbers of refused requests and frames.
    pub fn read(&self, now: Instant, (requests, frames): (u64, u64)) -> Usage {
        let idle = self.idle.total().saturating_sub(self.idle_before);
        let worked = Duration(now.0.saturating_sub(idle.as_nanos() as u64));
        Usage { worked, refused: requests + frames, fill: self.fill.load(Ordering::Relaxed) }
    }
}

/// Returns a file system's usage as a percentage. Like `df`, this function ignores blocks reserved for root.
fn fill(folder: &Path) -> Option<u8> {
    let system = rustix::fs::statvfs(folder).ok()?;
    let used = u128::from(system.f_blocks.saturating_sub(system.f_bfree));
    (100 * used).checked_div(used + u128::from(system.f_bavail)).map(|percent| percent as u8)
}
