//! The commit log: a sequence of frames that records every write, in order. A write stays in the log until it has been
//! flushed to a table.
//!
//! Each memtable has its own log. When the memtable is frozen, its log is closed, and the next log begins with a start
//! frame. The positions `appended >= written >= syncing >= durable` count writes across all logs, as does the `synced`
//! position in every frame. A frame in a later log can therefore prove that invalid data at the end of an earlier log
//! is damage rather than a torn tail.
//!
//! **Group commit.** Writes are buffered in memory as a group, which is written to the log just before a sync starts. A
//! group usually becomes one frame, with one header, one checksum and one disk operation. A large group becomes several
//! frames. During a sync, the group stays in memory and grows, because writing to a disk that is stalled on a sync
//! could block the whole node. The trade-off is that the group is lost if the process is killed, not just if the power
//! fails. However, none of the writes in the group have been acknowledged as durable. The payload of a data frame is a
//! sequence of [`super::record`]s.
//!
//! **One sync at a time, in log order.** Each sync covers everything appended during the previous sync. A new log's
//! records must never become durable before the old log's, or a crash could leave a gap in the sequence of writes
//! (LevelDB issue 193). After a new log has been started, syncs therefore run in this order: the old log, the directory
//! (for the new log's entry), and the new log. `durable` advances past a record only after the record's own log has
//! been synced.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::invariant::{Broken, holds};
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::error::Operation;
use crate::storage::frame::{Appender, FrameKind, HEADER_LEN, Head};
use crate::storage::record::{self, Record};

/// The default target size of a data frame, in bytes.
pub const FRAME_BYTES: usize = 64 << 10;

/// The sequence number of a write. A store's writes are numbered from 1; 0 means no write. If a write is durable, so
/// are all earlier writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Position(pub u64);

impl Position {
    pub fn next(self) -> Position {
        Position(self.0.checked_add(1).expect("a store never receives 2^64 writes"))
    }
}

pub fn file(number: u64) -> FileName {
    FileName::new(FileKind::Wal, number)
}

/// The payload of a start frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct LogStart {
    /// The number of the newest manifest at the time the log was started. If `current` refers to a different manifest,
    /// a crash occurred while the store was being opened: this log had been started, but the new manifest had not been
    /// published yet.
    pub manifest: u64,
}

/// The writes that will form the next data frame.
#[derive(Clone, Debug, Default, Hash)]
struct NextFrame {
    /// Space for the header, followed by the writes.
    bytes: Vec<u8>,
    count: u32,
}

/// Writes still buffered in memory.
#[derive(Clone, Debug, Default, Hash)]
struct WriteGroup {
    /// The group's frames. Only the last one can still grow.
    frames: VecDeque<NextFrame>,
    /// The total size of the frames, in bytes.
    len: u64,
    /// Whether the last attempt to write the group failed because the disk was full.
    is_stuck: bool,
    /// The size of the last frame written, in bytes. The next frame starts with this capacity, so it rarely has to be
    /// reallocated as it grows.
    last_len: usize,
}

impl WriteGroup {
    fn push(&mut self, record: Record, frame_bytes: usize) {
        if self.frames.back().is_none_or(|frame| frame.bytes.len() >= frame_bytes) {
            let expected = if self.frames.is_empty() { self.last_len.min(frame_bytes) } else { frame_bytes };
            let mut bytes = Vec::with_capacity(HEADER_LEN + expected + record::len(record));
            bytes.resize(HEADER_LEN, 0);
            self.frames.push_back(NextFrame { bytes, count: 0 });
            self.len += HEADER_LEN as u64;
        }
        let frame = self.frames.back_mut().expect("the group has an open frame");
        let before = frame.bytes.len();
        record::push(&mut frame.bytes, record);
        frame.count += 1;
        self.len += (frame.bytes.len() - before) as u64;
    }
}

/// A closed log that is not yet durable.
#[derive(Clone, Debug, Hash)]
struct Closed {
    file: FileName,
    last: Position,
}

/// The data that the current sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Covers {
    /// The directory entries of all logs up to this file number.
    Names(u64),
    Writes(Position),
}

#[derive(Clone, Debug, Hash)]
pub struct Wal {
    active: Appender,
    manifest: u64,
    /// The number of the newest log whose directory entry is durable. Without a durable entry, a log can be lost in a
    /// crash even if its contents have been synced.
    named: u64,
    closed: Option<Closed>,
    in_flight: Option<Covers>,
    group: WriteGroup,
    appended: Position,
    written: Position,
    syncing: Position,
    durable: Position,
}

impl Wal {
    /// Starts the first log of a store that is being opened. All writes up to `recovered` are durable in other files.
    /// The caller must sync the directory to persist the entries for the log and any other new files. The start frame
    /// becomes durable together with the first write. If there are `copies` of kept keys, this function writes and
    /// syncs them.
    pub fn create(
        number: u64,
        manifest: u64,
        recovered: Position,
        copies: &[Record],
        disk: &mut dyn Disk,
    ) -> Result<Wal, DiskError> {
        let mut wal = Wal {
            active: Appender::new(file(number)),
            manifest,
            named: number,
            closed: None,
            in_flight: None,
            group: WriteGroup::default(),
            appended: recovered,
            written: recovered,
            syncing: recovered,
            durable: recovered,
        };
        wal.active = wal.start(number, disk)?;
        if !copies.is_empty() {
            for &copy in copies {
                wal.append(copy, usize::MAX);
            }
            wal.write_group(disk)?;
            disk.sync(SyncTarget::File(wal.active()))?;
            (wal.syncing, wal.durable) = (wal.appended, wal.appended);
        }
        Ok(wal)
    }

    /// Starts a new log with the given file number.
    fn start(&self, number: u64, disk: &mut dyn Disk) -> Result<Appender, DiskError> {
        let mut log = Appender::new(file(number));
        let head =
            Head { kind: FrameKind::Start, count: 0, first: self.appended.next().0, synced: self.durable.0 };
        log.append(head, &LogStart { manifest: self.manifest }, disk)?;
        Ok(log)
    }

    pub fn active(&self) -> FileName {
        self.active.file
    }

    /// Returns the size of the active log, including buffered writes, in bytes.
    pub fn len(&self) -> u64 {
        self.active.len + self.group.len
    }

    /// Returns the size of the buffered writes, in bytes.
    pub fn group_len(&self) -> u64 {
        self.group.len
    }

    pub fn appended(&self) -> Position {
        self.appended
    }

    pub fn durable(&self) -> Position {
        self.durable
    }

    /// Returns the position of the last write that has been written to a log file.
    pub fn written(&self) -> Position {
        self.written
    }

    /// Adds a write to the group and returns its position. A data frame is closed once it reaches `frame_bytes`.
    pub fn append(&mut self, record: Record, frame_bytes: usize) -> Position {
        self.group.push(record, frame_bytes);
        self.appended = self.appended.next();
        self.appended
    }

    /// Returns whether the next write would close the current frame.
    pub fn is_frame_full(&self, frame_bytes: usize) -> bool {
        self.group.frames.back().is_some_and(|frame| frame.bytes.len() >= frame_bytes)
    }

    /// Returns whether the log is writable (no sync is in progress).
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_none()
    }

    /// Returns whether the group should be written (it is non-empty and a sync can start).
    pub fn is_group_due(&self) -> bool {
        self.is_idle() && self.written < self.appended
    }

    /// Returns whether the group is waiting for disk space.
    pub fn is_group_stuck(&self) -> bool {
        self.group.is_stuck
    }

    /// Writes the group to the active log. If the disk is full, the rest of the group stays in memory. After any other
    /// error, the log must not be used again.
    pub fn write_group(&mut self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        while let Some(frame) = self.group.frames.front_mut() {
            let head = Head {
                kind: FrameKind::Data,
                count: frame.count,
                first: self.written.next().0,
                synced: self.durable.0,
            };
            let size = frame.bytes.len() as u64;
            let appended = self.active.append_built(head, &mut frame.bytes, disk);
            self.group.is_stuck = appended == Err(DiskError::Full);
            appended?;
            self.written.0 += u64::from(frame.count);
            self.group.len -= size;
            self.group.last_len = size as usize;
            self.group.frames.pop_front();
        }
        Ok(())
    }

    /// Closes the active log and starts the next one. If the disk is full, the active log remains open. After any other
    /// error, the log must not be used again.
    pub fn rotate(&mut self, number: u64, disk: &mut dyn Disk) -> Result<(), DiskError> {
        assert!(
            self.closed.is_none(),
            "the previous memtable's log must be durable before the next rotation"
        );
        self.write_group(disk)?;
        let next = self.start(number, disk)?;
        if self.durable < self.appended {
            self.closed = Some(Closed { file: self.active.file, last: self.appended });
        }
        self.active = next;
        Ok(())
    }

    pub fn invariants(&self) -> Result<(), Broken> {
        let Wal { appended, written, syncing, durable, in_flight, closed, group, .. } = self;
        let in_order = durable <= syncing && syncing <= written && written <= appended;
        holds(in_order, "durable <= syncing <= written <= appended")?;
        let gathered = appended.0.checked_sub(written.0)
            == Some(group.frames.iter().map(|frame| u64::from(frame.count)).sum());
        holds(gathered, "the group holds all writes that are not yet in a file")?;
        match in_flight {
            Some(Covers::Writes(position)) => {
                holds(durable < position && position == syncing, "a sync in progress covers new writes")?;
            }
            Some(Covers::Names(_)) | None => {
                holds(durable == syncing, "writes are marked as syncing only during a sync")?;
            }
        }
        let bounded = closed.as_ref().is_none_or(|closed| *durable < closed.last && closed.last <= *written);
        holds(bounded, "a closed log is tracked only until it is durable")
    }

    /// Returns the target of the next sync, or `None` if no sync is needed or one is already in progress.
    pub fn poll_sync(&mut self) -> Option<SyncTarget> {
        assert!(
            self.appended >= self.written && self.written >= self.syncing,
            "a write must be appended, then written, then synced"
        );
        assert!(self.syncing >= self.durable, "only synced writes can be durable");
        if self.in_flight.is_some() || self.durable == self.written {
            return None;
        }
        let active = self.active.file;
        let (file, last) = self.closed.as_ref().map_or((active, self.written), |log| (log.file, log.last));
        let (target, covers) = match file.number > self.named {
            true => (SyncTarget::Directory, Covers::Names(active.number)),
            false => (SyncTarget::File(file), Covers::Writes(last)),
        };
        if let Covers::Writes(position) = covers {
            self.syncing = position;
        }
        self.in_flight = Some(covers);
        Some(target)
    }

    /// Marks the current sync as successful.
    pub fn synced(&mut self) {
        match self.in_flight.take().expect("a sync is in progress") {
            Covers::Names(newest) => self.named = newest,
            Covers::Writes(position) => {
                assert!(
                    self.durable < position && position <= self.written,
                    "the durable position must advance"
                );
                self.durable = position;
                if self.closed.as_ref().is_some_and(|closed| closed.last <= position) {
                    self.closed = None;
                }
            }
        }
    }

    /// Syncs all writes, blocking until they are on disk. The [durable](Wal::durable) position does not advance.
    pub fn sync_now(&mut self, disk: &mut dyn Disk) -> Result<(), (Operation, DiskError)> {
        let file = self.active.file;
        self.write_group(disk).map_err(|why| (Operation::Append(file), why))?;
        if let Some(closed) = &self.closed {
            sync(SyncTarget::File(closed.file), disk)?;
        }
        sync(SyncTarget::Directory, disk)?;
        sync(SyncTarget::File(file), disk)
    }

    /// Makes all writes durable and then appends an end frame to the log, blocking until each sync completes. The end
    /// frame records that everything before it is durable, so it must be written last.
    pub fn end(&mut self, disk: &mut dyn Disk) -> Result<(), (Operation, DiskError)> {
        let file = self.active.file;
        self.sync_now(disk)?;
        (self.closed, self.in_flight) = (None, None);
        self.named = file.number;
        self.syncing = self.appended;
        self.durable = self.appended;
        let head =
            Head { kind: FrameKind::End, count: 0, first: self.appended.next().0, synced: self.appended.0 };
        self.active.append(head, &(), disk).map_err(|why| (Operation::Append(file), why))?;
        sync(SyncTarget::File(file), disk)
    }
}

fn sync(target: SyncTarget, disk: &mut dyn Disk) -> Result<(), (Operation, DiskError)> {
    disk.sync(target).map_err(|why| (Operation::Sync(target), why))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sound() -> Wal {
        Wal {
            active: Appender::new(file(2)),
            manifest: 1,
            named: 2,
            closed: Some(Closed { file: file(1), last: Position(5) }),
            in_flight: Some(Covers::Writes(Position(5))),
            appended: Position(9),
            written: Position(9),
            group: WriteGroup::default(),
            syncing: Position(5),
            durable: Position(3),
        }
    }

    #[test]
    fn the_invariants_detect_inconsistent_positions() {
        assert_eq!(sound().invariants(), Ok(()));
        let broken = |how: fn(&mut Wal)| {
            let mut wal = sound();
            how(&mut wal);
            wal.invariants().is_err()
        };
        assert!(broken(|wal| wal.durable = Position(6)));
        assert!(broken(|wal| wal.appended = Position(4)));
        assert!(broken(|wal| wal.appended = Position(10)));
        assert!(broken(|wal| wal.written = Position(8)));
        assert!(broken(|wal| wal.in_flight = None));
        assert!(broken(|wal| wal.in_flight = Some(Covers::Writes(Position(9)))));
        assert!(broken(|wal| wal.closed = Some(Closed { file: file(1), last: Position(3) })));
    }

    /// Several memtables may fill up before a directory sync completes. A directory sync covers only the entries that
    /// existed when it started.
    #[test]
    fn a_write_is_not_durable_until_its_logs_directory_entry_is_synced() {
        let closed = |number| Some(Closed { file: file(number), last: Position(5) });
        let mut wal = Wal { named: 1, in_flight: None, syncing: Position(3), closed: closed(2), ..sound() };
        assert_eq!(wal.poll_sync(), Some(SyncTarget::Directory));
        // Log 3 is started before the directory sync completes.
        wal.active = Appender::new(file(3));
        wal.synced();
        assert_eq!(wal.poll_sync(), Some(SyncTarget::File(file(2))));
        wal.synced();
        assert_eq!(wal.durable(), Position(5));
        (wal.active, wal.closed) =
            (Appender::new(file(4)), Some(Closed { file: file(3), last: Position(7) }));
        assert_eq!(
            wal.poll_sync(),
            Some(SyncTarget::Directory),
            "log 3's directory entry should still need a sync"
        );
        wal.synced();
        assert_eq!(wal.poll_sync(), Some(SyncTarget::File(file(3))));
    }
}
