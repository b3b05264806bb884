//! [`Gauges`]: measures how busy the node's threads are and how full its file system is.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::{thread, time};

use tracing::error;

use crate::base::time::{Duration, Instant};
use crate::member::meter::Usage;
use crate::real::host::disk::directory::Directory;
use crate::real::host::disk::readers::Readers;
use crate::real::host::seat::Idle;

/// A fast writer can use up the free space on a small disk within a second.
const FILL_EVERY: time::Duration = time::Duration::from_millis(100);
/// The value of [`Space::free`] while the free space is unknown.
const UNKNOWN: u64 = u64::MAX;

#[derive(Debug)]
pub struct Gauges {
    idle: Arc<Idle>,
    /// The idle time from before the measurement began.
    idle_before: time::Duration,
    space: Arc<Space>,
    readers: Readers,
    /// The number of members in the process.
    members: u16,
}

/// The latest measurement of the file system.
#[derive(Debug)]
struct Space {
    fill: AtomicU8,
    free: AtomicU64,
}

impl Gauges {
    /// Starts measuring. The file system is polled on a separate thread, because the system call may hang.
    pub fn spawn(
        directory: Arc<Directory>,
        members: u16,
        idle: Arc<Idle>,
        readers: Readers,
    ) -> io::Result<Gauges> {
        let space = Arc::new(Space { fill: AtomicU8::new(0), free: AtomicU64::new(UNKNOWN) });
        let gauges = Gauges { idle_before: idle.total(), idle, space, readers, members };
        let shared = Arc::downgrade(&gauges.space);
        thread::Builder::new().name("fill".into()).spawn(move || {
            let mut was_displaced = false;
            while let Some(space) = shared.upgrade() {
                was_displaced = report_displacement(&directory, was_displaced);
                let (fill, free) = measure(&directory).unwrap_or((0, UNKNOWN));
                space.fill.store(fill, Ordering::Relaxed);
                space.free.store(free, Ordering::Relaxed);
                thread::sleep(FILL_EVERY);
            }
        })?;
        Ok(gauges)
    }

    /// Returns the usage up to `now`, given the total numbers of refused requests and frames.
    pub fn read(&self, now: Instant, (requests, frames): (u64, u64)) -> Usage {
        let idle = self.idle.total().saturating_sub(self.idle_before);
        let worked = Duration(now.0.saturating_sub(idle.as_nanos() as u64));
        let free = Some(self.space.free.load(Ordering::Relaxed)).filter(|&free| free != UNKNOWN);
        let prefetched = Duration(self.readers.busy().as_nanos() as u64);
        Usage {
            worked,
            prefetched,
            refused: requests + frames,
            fill: self.space.fill.load(Ordering::Relaxed),
            free,
            other_members: self.members - 1,
        }
    }
}

/// Returns whether the directory is displaced, and logs an error if that is news.
fn report_displacement(directory: &Directory, was_displaced: bool) -> bool {
    let is_displaced = directory.is_displaced();
    if is_displaced && !was_displaced {
        error!(
            "{} no longer leads to the directory that this node uses: it was moved, deleted, unmounted or mounted \
             over. Put the right directory there before the next start, because the node will use whatever it finds",
            directory.path().display()
        );
    }
    is_displaced
}

/// Returns a file system's usage as a percentage and its free space in bytes, or `None` if it reports no size. Like
/// `df`, this function ignores blocks reserved for root.
fn measure(directory: &Directory) -> Option<(u8, u64)> {
    let system = directory.file_system().ok()?;
    let used = u128::from(system.f_blocks.saturating_sub(system.f_bfree));
    let percent = (100 * used).checked_div(used + u128::from(system.f_bavail))?;
    Some((percent as u8, system.f_bavail.saturating_mul(system.f_frsize)))
}
