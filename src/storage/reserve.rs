//! The reserve: a placeholder file that holds spare disk space and is deleted when the disk fills up.
//!
//! A disk can fill up in the middle of a flush or a compaction. Without a reserve, there would be no room for the flush
//! that frees a log, or for the manifest edit that adds the flushed table. After a restart, there would be no room for
//! recovery either, even though no data was damaged. When the engine finds that the disk is full, it deletes the
//! reserve and rejects new writes. Flushes and compactions in progress can use the freed space, and reads still work.
//! From then on, the engine tries to restore part of the reserve each time it rejects a write, and the node makes
//! another attempt every few seconds. Once the reserve is fully restored, writes resume. No restart is needed: a
//! restored reserve proves that space is available. (RocksDB issues 919, 8217, 9762 and 11643 report stores that
//! remained blocked even after space had become available.) After a failed attempt, the engine waits until the
//! measured free space could hold the reserve.
//!
//! A compaction that needs more space than is available fails again each time the reserve is restored. The node
//! therefore retries the compaction with exponential backoff ([`super::Engine::pause_jobs`]).

use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};

pub const FILE: FileName = FileName::new(FileKind::Reserve, 0);

/// The number of bytes by which the reserve normally grows when a write is rejected.
const PIECE: u64 = 64 << 10;
/// A large reserve grows in larger pieces, so that restoring it takes at most this many steps.
const PIECES_MAX: u64 = 384;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum State {
    /// The reserve is fully allocated, and writes are accepted.
    Whole,
    /// The reserve has been deleted so that work in progress can finish. Writes are rejected.
    Released,
    /// The disk filled up again despite the freed space. Jobs that write files cannot start until the reserve is fully
    /// restored.
    Exhausted,
}

#[derive(Clone, Debug, Hash)]
pub struct Reserve {
    target: u64,
    len: u64,
    state: State,
    /// Whether the disk has free space, but too little for the reserve.
    is_too_large: bool,
}

impl Reserve {
    /// Allocates `target` bytes unless they are already allocated. If the disk is full, returns a partially allocated
    /// reserve.
    pub fn open(target: u64, disk: &mut dyn Disk) -> Result<Reserve, DiskError> {
        let mut reserve = Reserve { target, len: 0, state: State::Whole, is_too_large: false };
        match disk.len(FILE) {
            Ok(len) if len == target => {
                reserve.len = len;
                return Ok(reserve);
            }
            Ok(_) => disk.remove(FILE)?,
            Err(DiskError::NotFound) => {}
            Err(error) => return Err(error),
        }
        while reserve.len < target {
            match reserve.lay_by(disk) {
                Ok(()) => {}
                Err(DiskError::Full) => {
                    reserve.ran_out(disk);
                    return Ok(reserve);
                }
                Err(error) => return Err(error),
            }
        }
        // Some file systems report a full disk only when a file is synced.
        match disk.sync(SyncTarget::File(FILE)) {
            Err(DiskError::Full) => reserve.ran_out(disk),
            Err(DiskError::NotFound) => assert_eq!(target, 0, "only an empty reserve may have no file"),
            // The directory entry must be durable too, because the space is needed most after a restart.
            result => result.and_then(|()| disk.sync(SyncTarget::Directory))?,
        }
        Ok(reserve)
    }

    pub fn takes_writes(&self) -> bool {
        self.state == State::Whole
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn takes_jobs(&self) -> bool {
        self.state != State::Exhausted
    }

    /// Records the free space on the disk. Zero is inconclusive, because a privileged process may use further blocks.
    pub fn note_free(&mut self, free: Option<u64>) {
        self.is_too_large = free.is_some_and(|free| (1..self.target).contains(&free));
    }

    /// Handles a full disk by deleting the reserve. If the reserve has already been deleted, there is nothing left to
    /// free, so jobs that write files cannot start until the reserve is fully restored.
    pub fn ran_out(&mut self, disk: &mut dyn Disk) {
        self.state = match self.state {
            State::Whole => State::Released,
            State::Released | State::Exhausted => State::Exhausted,
        };
        self.len = 0;
        // Errors can be ignored: if the removal fails, no space is freed, and the next write to the disk fails again.
        let _ = disk.remove(FILE);
    }

    /// Restores part of the reserve and returns whether the whole reserve is now allocated. If the disk is still full,
    /// deletes the reserve again.
    pub fn restore(&mut self, disk: &mut dyn Disk) -> bool {
        if self.state == State::Whole {
            return true;
        }
        // Each futile attempt would take the last free space away from the other programs on this disk.
        if self.state == State::Exhausted && self.is_empty() && self.is_too_large {
            return false;
        }
        if self.len < self.target && self.lay_by(disk).is_err() {
            self.ran_out(disk);
            return false;
        }
        if self.len == self.target {
            self.state = State::Whole;
        }
        self.state == State::Whole
    }

    /// Grows the reserve by one piece.
    fn lay_by(&mut self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        assert!(self.len < self.target, "the reserve is already fully allocated");
        let piece = (self.target - self.len).min(PIECE.max(self.target.div_ceil(PIECES_MAX))) as usize;
        disk.pad(FILE, piece, self.len)?;
        self.len += piece as u64;
        Ok(())
    }
}

/// Deletes the reserve so that a store has enough space to open or close. Returns whether the reserve was deleted.
pub fn release(disk: &mut dyn Disk) -> bool {
    disk.remove(FILE).is_ok()
}
