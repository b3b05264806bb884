//! [`LogTail`]: a reader that tails a store's commit log while the engine is writing to it.
//!
//! The simulator tails the synced part of each node's log to determine, without querying the node, which writes are
//! durable.

use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::frame::{Frame, FrameKind, FrameRead, Reader};
use crate::storage::record;
use crate::storage::wal::Position;

/// A reader that tails a commit log and tracks its read position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogTail {
    file: FileName,
    offset: u64,
    last: Position,
    has_gap: bool,
}

impl LogTail {
    /// Returns a reader at the start of the newest log on `disk`, or `None` if there is no log.
    pub fn begin(disk: &mut dyn Disk) -> Option<LogTail> {
        let logs = disk.list().ok()?.into_iter().filter(|file| file.kind == FileKind::Wal);
        logs.max().map(|file| LogTail { file, offset: 0, last: Position(0), has_gap: false })
    }

    /// Returns the position of the last write read.
    pub fn last(&self) -> Position {
        self.last
    }

    /// Returns whether the reader has missed writes because a log was removed before being fully read.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Calls `each` with the position, key and value of every write appended since the last call, in log order. The
    /// value is `None` for a delete. Stops at the first incomplete frame.
    pub fn read(
        &mut self,
        disk: &mut dyn Disk,
        mut each: impl FnMut(Position, &[u8], Option<&[u8]>),
    ) -> Result<(), DiskError> {
        loop {
            self.read_file(disk, &mut each)?;
            // The engine syncs each log before the next one, so if a later log has data, the current log is complete.
            let later = disk.list()?.into_iter().find(|file| file.kind == FileKind::Wal && *file > self.file);
            match later {
                Some(next) if disk.len(next)? > 0 => (self.file, self.offset) = (next, 0),
                _ => return Ok(()),
            }
        }
    }

    fn read_file(
        &mut self,
        disk: &mut dyn Disk,
        each: &mut impl FnMut(Position, &[u8], Option<&[u8]>),
    ) -> Result<(), DiskError> {
        match disk.len(self.file) {
            Ok(len) if len > self.offset => {}
            Ok(_) | Err(DiskError::NotFound) => return Ok(()),
            Err(error) => return Err(error),
        }
        let mut reader = Reader::open(self.file, disk)?;
        while let FrameRead::Frame(Frame { head, payload, end }) = reader.look(self.offset)? {
            self.has_gap |= self.last != Position(0) && Position(head.first) > self.last.next();
            let (mut rest, mut position) = (payload.as_slice(), Position(head.first));
            self.last = Position(head.first.saturating_sub(1));
            while head.kind == FrameKind::Data
                && let Ok((key, value)) = record::take(&mut rest)
            {
                self.last = position;
                each(position, key, value);
                position = position.next();
            }
            self.offset = end;
        }
        Ok(())
    }
}
