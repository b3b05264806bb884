//! [`OpenFile`]: an open file and any content that has yet to be written to it.
//!
//! If a disk stops responding, a write blocks the calling thread. An append to a commit log therefore only fills a
//! buffer, and the next sync writes the buffered bytes to the file. These bytes never need new space, because the log
//! has already been extended with zeros. An append that does not fit in the zero-filled space is written straight to
//! the file so that the caller finds out if the disk is full.
//!
//! The zeros also keep the file length unchanged across most syncs, which spares the file system a journal commit and
//! makes a sync up to twice as fast. If each sync covers a lot of data, writing the zeros would cost more than it
//! saves, so the space is allocated without being written.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, IoSliceMut};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::vec::Vec;

use rustix::fs::{Advice, FallocateFlags, IFlags, fadvise, fallocate, ioctl_getflags, ioctl_setflags};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use crate::disk::DiskError;
use crate::real::host::descriptors::CAUSES;

/// A commit log's length is rounded up to a multiple of this many bytes.
pub const AHEAD: usize = 256 << 10;
/// The limit on the space allocated after a log's content, before rounding. Recovery has to read through this space.
const ALLOCATED_MAX: u64 = 4 << 20;
/// One piece of a log's padding. Linux may cache a larger write as a single page, all of which each append would dirty.
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

#[derive(Debug)]
pub struct OpenFile {
    file: File,
    is_log: bool,
    /// The lock that prevents writes from interleaving. It guards the buffered bytes that are being written. A thread
    /// that also needs `state` takes this lock first.
    writing: Mutex<Vec<u8>>,
    /// The lock that serialises syncs. If two syncs overlapped, the kernel would report a failure to only one of them.
    syncing: Mutex<()>,
    state: Mutex<State>,
    is_cramped: AtomicBool,
    /// Decides when a log is extended. The replicas of a small cluster log the same bytes, so they would otherwise all
    /// make the same write wait. A quorum hides the delay of a single replica.
    jitter: RandomState,
}

#[derive(Debug)]
struct State {
    /// The length of the content, including bytes still in memory.
    len: u64,
    /// The length of the file on disk. Anything beyond `len` is zero padding.
    room: u64,
    /// The buffered tail of the log, which no thread has started writing to the file yet.
    pending: Vec<u8>,
    /// The error from a failed sync or a failed write of buffered bytes. Such a failure loses data, so every later
    /// sync must fail.
    failure: Option<DiskError>,
    /// The number of appends and truncations since the file was opened.
    changes: u64,
    /// The number of appends and truncations that a sync has made durable.
    synced: u64,
    /// The length of the content when the last sync started.
    synced_len: u64,
}

impl OpenFile {
    pub fn new(file: File, is_log: bool) -> io::Result<OpenFile> {
        let len = file.metadata()?.len();
        if is_log && len == 0 {
            // Btrfs would otherwise need new space to overwrite the zeros, so a full disk would fail the next sync. The
            // flag takes effect only on an empty file.
            let _unsupported =
                ioctl_getflags(&file).and_then(|flags| ioctl_setflags(&file, flags | IFlags::NOCOW));
        }
        let state = State {
            len,
            room: len,
            pending: Vec::new(),
            failure: None,
            changes: 0,
            synced: 0,
            synced_len: len,
        };
        Ok(OpenFile {
            file,
            is_log,
            writing: Mutex::default(),
            syncing: Mutex::default(),
            state: Mutex::new(state),
            is_cramped: AtomicBool::new(false),
            jitter: RandomState::new(),
        })
    }

    pub fn handle(&self) -> &File {
        &self.file
    }

    pub fn len(&self) -> u64 {
        lock(&self.state).len
    }

    /// Returns whether the last attempt to extend this log with zeros failed.
    pub fn is_cramped(&self) -> bool {
        self.is_cramped.load(Ordering::Relaxed)
    }

    /// Returns whether the file can be closed without losing a write error or a log's zero padding.
    pub fn is_idle(&self) -> bool {
        self.state.try_lock().is_ok_and(|state| state.changes == state.synced && state.len == state.room)
    }

    /// Appends `data` and returns its starting offset. If the disk is full, calls `make_space` and retries once.
    pub fn append(&self, data: &[u8], make_space: impl Fn()) -> Result<u64, DiskError> {
        if let Some(offset) = self.append_in_memory(data) {
            return Ok(offset);
        }
        let _writing = self.flush()?;
        let mut state = lock(&self.state);
        let offset = state.len;
        state.changes += 1;
        let (mut rest, mut has_made_space) = (data, false);
        while !rest.is_empty() {
            match self.file.write_at(rest, state.len) {
                Ok(0) => return Err(DiskError::Io),
                Ok(count) => {
                    rest = &rest[count..];
                    state.len += count as u64;
                    state.room = state.room.max(state.len);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error)
                    if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
                        && !has_made_space =>
                {
                    make_space();
                    has_made_space = true;
                }
                Err(error) => return Err(disk_error(error)),
            }
        }
        Ok(offset)
    }

    /// Appends `data` to a log's buffer if the log file already has space for it.
    pub fn append_in_memory(&self, data: &[u8]) -> Option<u64> {
        if !self.is_log {
            return None;
        }
        let mut state = lock(&self.state);
        let offset = state.len;
        let end = offset + data.len() as u64;
        (end <= state.room).then(|| {
            state.pending.extend_from_slice(data);
            state.changes += 1;
            state.len = end;
            offset
        })
    }

    /// Extends the file by `len` bytes without writing them. Returns false, leaving the file unchanged, if the file
    /// system does not set aside the space. (ZFS reports success without doing so.)
    pub fn allocate(&self, len: u64) -> Result<bool, DiskError> {
        let _writing = self.flush()?;
        let mut state = lock(&self.state);
        let end = state.len + len;
        let is_allocated = self.set_aside(state.len, end);
        state.changes += 1;
        if is_allocated {
            (state.len, state.room) = (end, state.room.max(end));
        } else {
            self.file.set_len(state.room).map_err(disk_error)?;
        }
        Ok(is_allocated)
    }

    fn set_aside(&self, start: u64, end: u64) -> bool {
        fallocate(&self.file, FallocateFlags::empty(), start, end - start).is_ok()
            && self.file.metadata().is_ok_and(|metadata| metadata.blocks() * 512 >= end)
    }

    /// Writes all buffered bytes to the file. While the returned lock is held, no other thread writes to the file.
    fn flush(&self) -> Result<MutexGuard<'_, Vec<u8>>, DiskError> {
        let mut writing = lock(&self.writing);
        let end = {
            let mut state = lock(&self.state);
            core::mem::swap(&mut state.pending, &mut writing);
            state.len
        };
        let written = self.file.write_all_at(&writing, end - writing.len() as u64);
        writing.clear();
        let mut state = lock(&self.state);
        state.failure = state.failure.or(written.map_err(disk_error).err());
        state.failure.map_or(Ok(writing), Err)
    }

    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        if self.is_log {
            drop(self.flush()?);
        }
        // Only a log has padding to hide. A table may have grown, because an operator was still copying it back.
        let left = if self.is_log { self.len() } else { i64::MAX as u64 }.saturating_sub(offset);
        let wanted = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..wanted];
        let mut read = 0;
        while read < buffer.len() {
            match self.file.read_at(&mut buffer[read..], offset.saturating_add(read as u64)) {
                Ok(0) => break,
                Ok(count) => read += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(disk_error(error)),
            }
        }
        Ok(read)
    }

    /// Reads until it would have to wait for the device, and returns the number of bytes read. Returns `None` if the
    /// file system cannot read in this way, or if the read fails.
    pub fn read_cached(&self, offset: u64, buffer: &mut [u8]) -> Option<usize> {
        // The system call gives negative offsets another meaning.
        i64::try_from(offset).ok()?;
        match preadv2(&self.file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
            Err(Errno::AGAIN) => Some(0),
            read => read.ok(),
        }
    }

    /// Asks the kernel to drop the file's clean pages from its cache.
    pub fn evict(&self) {
        let _unsupported = fadvise(&self.file, 0, None, Advice::DontNeed);
    }

    pub fn truncate(&self, len: u64) -> Result<(), DiskError> {
        let _writing = self.flush()?;
        let mut state = lock(&self.state);
        assert!(len <= state.len, "a truncation cannot extend a file");
        state.changes += 1;
        self.file.set_len(len).map_err(disk_error)?;
        (state.len, state.room) = (len, len);
        Ok(())
    }

    /// Writes any buffered content to the file and, if `is_durable` is true, waits until all changes so far are on
    /// disk.
    pub fn sync(&self, is_durable: bool) -> Result<(), DiskError> {
        let _syncing = lock(&self.syncing);
        let covered = lock(&self.state).changes;
        let writing = self.flush()?;
        if self.is_log {
            self.lay_out();
        }
        drop(writing);
        // `fdatasync` persists changes to the file's length but not to its timestamps.
        let synced = if is_durable { self.file.sync_data().map_err(disk_error) } else { Ok(()) };
        let mut state = lock(&self.state);
        state.failure = state.failure.or(synced.err());
        synced?;
        state.synced = state.synced.max(covered);
        Ok(())
    }

    /// Extends a log with zeros if little space is left after its content. The caller must hold `writing`.
    fn lay_out(&self) {
        let (len, room, group) = {
            let mut state = lock(&self.state);
            let (len, room) = (state.len, state.room);
            (len, room, len.saturating_sub(core::mem::replace(&mut state.synced_len, len)))
        };
        let after = |ahead: u64| (len + ahead).next_multiple_of(AHEAD as u64);
        let (is_large, ample) = (group >= AHEAD as u64 / 2, (4 * group).min(ALLOCATED_MAX));
        let margin = AHEAD as u64 / 2 + self.jitter.hash_one(room) % AHEAD as u64;
        if room - len >= (ample / 2).max(margin) {
            return;
        }
        let is_allocated = is_large && self.set_aside(room, after(ample));
        let end = if is_allocated { after(ample) } else { after((room - len + 1).max(AHEAD as u64)) };
        let pad =
            |at: u64| self.file.write_all_at(&ZEROS[..ZEROS.len().min((end - at) as usize)], at).is_ok();
        let is_extended = is_allocated || (room..end).step_by(ZEROS.len()).all(pad);
        self.is_cramped.store(!is_extended, Ordering::Relaxed);
        let room = if is_extended { end } else { room };
        lock(&self.state).room = room;
        if !is_extended || is_large && !is_allocated {
            // Free whatever the failed attempt has left behind. If the truncation fails too, recovery ignores the
            // zeros. An append that needs more space extends the file itself.
            let _ = self.file.set_len(room);
        }
    }

    /// Removes the trailing zeros, unless the file is being written to.
    pub fn trim(&self) {
        let Ok(_writing) = self.writing.try_lock() else { return };
        let Ok(mut state) = self.state.try_lock() else { return };
        if state.len < state.room && self.file.set_len(state.len).is_ok() {
            state.room = state.len;
            self.is_cramped.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for OpenFile {
    /// Removes the trailing zeros. A crash leaves them in place, and recovery ignores them.
    fn drop(&mut self) {
        drop(self.flush());
        self.trim();
    }
}

/// Locks `mutex`, even if another thread panicked while holding it. The data protected by these locks is consistent
/// after every statement.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn disk_error(error: io::Error) -> DiskError {
    match error.kind() {
        ErrorKind::NotFound => DiskError::NotFound,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskError::Full,
        _ => {
            CAUSES.note(&error);
            DiskError::Io
        }
    }
}
