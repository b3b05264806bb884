//! Frames: the format of the commit log, the manifest and `current`.
//!
//! ```text
//! 0   checksum   u64   of the rest of the frame, including padding; bound to file and offset
//! 8   magic      u32
//! 12  version    u16   format version
//! 14  kind       u8    1 start, 2 data, 3 end
//! 15  zero       u8
//! 16  file       u64   number of the file
//! 24  offset     u64   of the frame in its file
//! 32  length     u32   of the payload, in bytes
//! 36  count      u32   records in the payload; the manifest gives it another meaning
//! 40  first      u64   sequence number of the first record
//! 48  synced     u64   all records up to this number were synced when the frame was written
//! 56  payload          padded with zeros to a multiple of 8 bytes
//! ```
//!
//! All integers are little-endian. Frames are aligned to 8 bytes, so the frames after a damaged one can be found by
//! probing every aligned offset.
//!
//! The `synced` field distinguishes a torn tail from damage. After a crash, the unsynced end of a file can contain
//! anything, so recovery truncates the file at an invalid frame unless a later frame shows that the invalid one had
//! been synced. Truncating the file at a synced frame would silently lose durable data. (The idea comes from Pebble's
//! `walSync` chunk. RocksDB and fjall cannot tell a torn tail from damage.) One case remains ambiguous. If a log was
//! not closed, no later frame records its last sync, so a flipped bit in the data covered by that sync looks like a
//! torn write. The affected frame and everything after it are discarded and counted in [`super::Recovery::torn_bytes`].

use alloc::vec::Vec;

use crate::base::checksum::{checksum, mix};
use crate::base::codec::{self, Encode};
use crate::base::limits::DECODE_LIMIT;
use crate::disk::{Disk, DiskError, FileName};

/// The frame format version. Version history:
///
/// - 2: the manifest counts the deletes in each table, and there can be more than two levels.
/// - 3: a commit log frame contains a group of writes, encoded as in `record.rs`. The manifest records damage.
pub const FORMAT_VERSION: u16 = 3;
pub const HEADER_LEN: usize = 56;
/// The maximum payload length, in bytes. A greater length in a header indicates damage.
pub const PAYLOAD_MAX: usize = DECODE_LIMIT;
const ALIGNMENT: usize = 8;
const MAGIC: u32 = u32::from_le_bytes(*b"KVFR");
/// The number of bytes that a [`Reader`] normally reads at a time.
const WINDOW: usize = 256 << 10;

/// Returns the checksum seed for an offset in a file. The seed ensures that otherwise valid bytes in the wrong file or
/// at the wrong offset fail the check.
pub fn context(file: FileName, offset: u64) -> u64 {
    mix(checksum(file.number, file.kind.stem().as_bytes()), offset)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FrameKind {
    /// The first frame of a log, or the only frame of `current`.
    Start = 1,
    Data = 2,
    /// The last frame of a log that was closed cleanly.
    End = 3,
}

impl FrameKind {
    fn from_byte(byte: u8) -> Option<FrameKind> {
        [FrameKind::Start, FrameKind::Data, FrameKind::End].into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// The header fields supplied by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Head {
    pub kind: FrameKind,
    pub count: u32,
    pub first: u64,
    pub synced: u64,
}

/// Encodes a frame to be stored at `offset` in `file`.
pub fn encode<T: Encode>(file: FileName, offset: u64, head: Head, payload: &T) -> Vec<u8> {
    let mut bytes = alloc::vec![0u8; HEADER_LEN];
    codec::encode_into(payload, &mut bytes);
    seal(file, offset, head, &mut bytes);
    bytes
}

/// Turns `bytes` into a frame. On entry, `bytes` must contain [`HEADER_LEN`] bytes of space for the header, followed by
/// the payload.
pub fn seal(file: FileName, offset: u64, head: Head, bytes: &mut Vec<u8>) {
    assert!(offset.is_multiple_of(ALIGNMENT as u64), "frames must be aligned to 8 bytes");
    let length = bytes.len() - HEADER_LEN;
    assert!(length <= PAYLOAD_MAX, "the payload is too long");
    bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
    bytes[8..12].copy_from_slice(&MAGIC.to_le_bytes());
    bytes[12..14].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
    bytes[14] = head.kind as u8;
    bytes[15] = 0;
    bytes[16..24].copy_from_slice(&file.number.to_le_bytes());
    bytes[24..32].copy_from_slice(&offset.to_le_bytes());
    bytes[32..36].copy_from_slice(&(length as u32).to_le_bytes());
    bytes[36..40].copy_from_slice(&head.count.to_le_bytes());
    bytes[40..48].copy_from_slice(&head.first.to_le_bytes());
    bytes[48..56].copy_from_slice(&head.synced.to_le_bytes());
    let sum = checksum(context(file, offset), &bytes[8..]);
    bytes[..8].copy_from_slice(&sum.to_le_bytes());
}

/// A writer that appends frames to a file.
#[derive(Clone, Debug, Hash)]
pub struct Appender {
    pub file: FileName,
    pub len: u64,
}

impl Appender {
    /// Returns an appender for a file that does not exist yet.
    pub fn new(file: FileName) -> Appender {
        Appender { file, len: 0 }
    }

    /// Appends a frame. If the disk is full, rolls back the partial frame, leaving the file unchanged. After any other
    /// error, the end of the file is in an unknown state, and nothing more may be appended.
    pub fn append<T: Encode>(
        &mut self,
        head: Head,
        payload: &T,
        disk: &mut dyn Disk,
    ) -> Result<(), DiskError> {
        self.write(&encode(self.file, self.len, head, payload), disk)
    }

    /// Like [`Appender::append`], but builds the frame in place. `bytes` must have the layout that [`seal`] expects.
    pub fn append_built(
        &mut self,
        head: Head,
        bytes: &mut Vec<u8>,
        disk: &mut dyn Disk,
    ) -> Result<(), DiskError> {
        let unpadded = bytes.len();
        seal(self.file, self.len, head, bytes);
        let result = self.write(bytes, disk);
        bytes.truncate(unpadded);
        result
    }

    /// Like [`Appender::append`], but for frames that are already encoded.
    pub fn write(&mut self, bytes: &[u8], disk: &mut dyn Disk) -> Result<(), DiskError> {
        let offset = match disk.append(self.file, bytes) {
            Err(DiskError::Full) => return Err(self.undo(disk)),
            result => result?,
        };
        if offset != self.len {
            // Another process is writing to this file. The new frame is bound to the expected offset, so it is invalid
            // at its actual offset.
            return Err(DiskError::Io);
        }
        self.len += bytes.len() as u64;
        Ok(())
    }

    /// Removes a partial frame. If the frame remained, recovery would mistake it for the end of the file and ignore
    /// everything after it.
    fn undo(&self, disk: &mut dyn Disk) -> DiskError {
        let undone = match self.len {
            0 => disk.remove(self.file).or_else(|error| match error {
                DiskError::NotFound => Ok(()),
                error => Err(error),
            }),
            len => disk.truncate(self.file, len),
        };
        if undone.is_ok() { DiskError::Full } else { DiskError::Io }
    }
}

/// A frame with a valid checksum.
#[derive(Clone, Debug)]
pub struct Frame {
    pub head: Head,
    pub payload: Vec<u8>,
    /// The offset of the first byte after the frame.
    pub end: u64,
}

/// The result of reading a frame at an offset.
#[derive(Clone, Debug)]
pub enum FrameRead {
    Frame(Frame),
    /// The end of the file was reached.
    End,
    Bad,
    /// An intact frame with an unsupported format version.
    Version(u16),
}

/// A reader for the frames in a file.
pub struct Reader<'a> {
    disk: &'a mut dyn Disk,
    pub file: FileName,
    pub len: u64,
    window: Vec<u8>,
    window_at: u64,
}

impl<'a> Reader<'a> {
    pub fn open(file: FileName, disk: &'a mut dyn Disk) -> Result<Reader<'a>, DiskError> {
        let len = disk.len(file)?;
        Ok(Reader { disk, file, len, window: Vec::new(), window_at: 0 })
    }

    /// Returns `count` bytes starting at `offset`, or `None` if the file is too short.
    fn bytes(&mut self, offset: u64, count: usize) -> Result<Option<&[u8]>, DiskError> {
        let Some(end) = offset.checked_add(count as u64).filter(|end| *end <= self.len) else {
            return Ok(None);
        };
        if offset < self.window_at || end > self.window_at + self.window.len() as u64 {
            let want = (self.len - offset).min(count.max(WINDOW) as u64) as usize;
            self.window.resize(want, 0);
            let read = self.disk.read_at(self.file, offset, &mut self.window)?;
            self.window.truncate(read);
            self.window_at = offset;
        }
        let start = (offset - self.window_at) as usize;
        Ok(self.window.get(start..start + count))
    }

    pub fn look(&mut self, offset: u64) -> Result<FrameRead, DiskError> {
        if offset == self.len {
            return Ok(FrameRead::End);
        }
        let file = self.file;
        let Some(header) = self.bytes(offset, HEADER_LEN)? else { return Ok(FrameRead::Bad) };
        let plausible = u32_at(header, 8) == MAGIC
            && u64_at(header, 16) == file.number
            && u64_at(header, 24) == offset
            && u32_at(header, 32) as usize <= PAYLOAD_MAX;
        if !plausible {
            return Ok(FrameRead::Bad);
        }
        let length = u32_at(header, 32) as usize;
        let total = (HEADER_LEN + length).next_multiple_of(ALIGNMENT);
        let Some(bytes) = self.bytes(offset, total)? else { return Ok(FrameRead::Bad) };
        if checksum(context(file, offset), &bytes[8..]) != u64_at(bytes, 0) {
            return Ok(FrameRead::Bad);
        }
        let version = u16::from_le_bytes([bytes[12], bytes[13]]);
        if version != FORMAT_VERSION {
            return Ok(FrameRead::Version(version));
        }
        let Some(kind) = FrameKind::from_byte(bytes[14]) else { return Ok(FrameRead::Bad) };
        let head =
            Head { kind, count: u32_at(bytes, 36), first: u64_at(bytes, 40), synced: u64_at(bytes, 48) };
        let payload = bytes[HEADER_LEN..HEADER_LEN + length].to_vec();
        Ok(FrameRead::Frame(Frame { head, payload, end: offset + total as u64 }))
    }

    /// Returns whether the file contains only zeros from `offset` on. A commit log may end in zeros, because a driver
    /// may preallocate space for it.
    pub fn is_blank(&mut self, mut offset: u64) -> Result<bool, DiskError> {
        while offset < self.len {
            let count = (self.len - offset).min(WINDOW as u64) as usize;
            let is_blank = |bytes: &[u8]| bytes.iter().all(|&byte| byte == 0);
            if !self.bytes(offset, count)?.is_some_and(is_blank) {
                return Ok(false);
            }
            offset += count as u64;
        }
        Ok(true)
    }

    /// Returns the highest `synced` position in any intact frame at or after `from`, or zero if there is no such frame.
    ///
    /// Checks every offset that is a multiple of 8. Part of a value could be mistaken for a frame only if it contained
    /// both the file number and its own offset. The function checks both numbers before it computes the checksum.
    pub fn furthest_promise(&mut self, from: u64) -> Result<u64, DiskError> {
        let mut offset = from.next_multiple_of(ALIGNMENT as u64);
        let mut promise = 0;
        while offset < self.len {
            match self.look(offset)? {
                FrameRead::Frame(frame) => {
                    promise = promise.max(frame.head.synced);
                    offset = frame.end;
                }
                _ => offset += ALIGNMENT as u64,
            }
        }
        Ok(promise)
    }
}

/// Reads a header field. The caller has already checked that `bytes` is long enough.
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0u8; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(field)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0u8; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(field)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::disk::FileKind;

    const LOG: FileName = FileName::new(FileKind::Wal, 7);
    const HEAD: Head = Head { kind: FrameKind::Data, count: 1, first: 3, synced: 2 };

    /// Golden values: existing disks contain frames in this format.
    #[test]
    fn frame_encoding_matches_the_golden_values() {
        let frame = encode(LOG, 64, HEAD, &Bytes::from("payload"));
        assert_eq!(frame.len(), 64);
        assert_eq!(u64_at(&frame, 0), 0x14a5_61fd_8d7f_e0ce, "checksum");
        assert_eq!(frame[8..16], *b"KVFR\x03\0\x02\0");
        let words: Vec<u64> = (16..56).step_by(8).map(|at| u64_at(&frame, at)).collect();
        assert_eq!(words, [7, 64, 8 | 1 << 32, 3, 2]);
        assert_eq!(frame[56..], *b"\x07payload");
    }

    #[test]
    fn a_checksum_is_bound_to_its_file_and_offset() {
        let contexts = [
            context(LOG, 64),
            context(LOG, 72),
            context(FileName::new(FileKind::Wal, 8), 64),
            context(FileName::new(FileKind::Manifest, 7), 64),
        ];
        for (at, one) in contexts.iter().enumerate() {
            assert!(contexts[at + 1..].iter().all(|other| other != one));
        }
    }
}
