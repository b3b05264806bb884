//! [`ReadAhead`]: combines consecutive reads of a file into fewer system calls.
//!
//! Scans and compactions read tables one block at a time, and each system call costs more than decoding the block. To
//! save calls, a read that starts where the previous one ended also prefetches the bytes that follow. Each byte is
//! served from memory at most once, so a retry after a checksum failure always rereads the file.

use std::collections::VecDeque;
use std::vec::Vec;

use crate::disk::{DiskError, FileName};

/// The minimum and maximum size of the read-ahead window, in bytes. The window grows with the number of consecutive
/// reads, so a short scan wastes little I/O.
const WINDOW_MIN: usize = 16 << 10;
const WINDOW_MAX: usize = 128 << 10;
/// The maximum number of files to track. A merge reads all of level 0 and one table from each deeper level.
const FILES_MAX: usize = 32;

#[derive(Debug)]
struct Window {
    file: FileName,
    /// The offsets at which the consecutive reads started and ended.
    start: u64,
    next: u64,
    /// The fetched bytes. The last `left` of them start at `next`.
    bytes: Vec<u8>,
    left: usize,
}

#[derive(Debug, Default)]
pub struct ReadAhead {
    windows: VecDeque<Window>,
    version: u64,
}

/// A clone starts empty, because each disk handle tracks its own reads.
impl Clone for ReadAhead {
    fn clone(&self) -> ReadAhead {
        ReadAhead::default()
    }
}

impl ReadAhead {
    /// Fills `buffer` from `offset` in `file`, using `fetch` to read the file. `version` must change whenever any file
    /// is modified, unless the modification is an append. `fetch` also receives the number of bytes that are needed
    /// now, and should not wait for the rest.
    pub fn read(
        &mut self,
        (file, version): (FileName, u64),
        offset: u64,
        buffer: &mut [u8],
        mut fetch: impl FnMut(&mut [u8], usize) -> Result<usize, DiskError>,
    ) -> Result<usize, DiskError> {
        if core::mem::replace(&mut self.version, version) != version {
            self.windows.clear();
        }
        let needed = buffer.len();
        let end = offset.saturating_add(needed as u64);
        let Some(window) = self.windows.iter_mut().find(|window| window.file == file) else {
            self.windows.truncate(FILES_MAX - 1);
            self.windows.push_front(Window { file, start: offset, next: end, bytes: Vec::new(), left: 0 });
            return fetch(buffer, needed);
        };
        if core::mem::replace(&mut window.next, end) != offset {
            (window.start, window.left) = (offset, 0);
            return fetch(buffer, needed);
        }
        let size = ((offset - window.start) / 4).clamp(WINDOW_MIN as u64, WINDOW_MAX as u64) as usize;
        if window.left < buffer.len() && buffer.len() <= size / 2 {
            window.bytes.resize(size, 0);
            // An error may concern a later block, so it must not fail this read.
            window.left = fetch(&mut window.bytes, needed).unwrap_or(0);
            window.bytes.truncate(window.left);
        }
        let Some(bytes) = window.bytes[window.bytes.len() - window.left..].get(..buffer.len()) else {
            window.left = 0;
            return fetch(buffer, needed);
        };
        buffer.copy_from_slice(bytes);
        window.left -= buffer.len();
        Ok(buffer.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FileKind;

    /// A file that counts its reads and fails any read that covers the offset `bad`.
    struct Fake {
        ahead: ReadAhead,
        content: Vec<u8>,
        version: u64,
        bad: usize,
        fetches: usize,
    }

    impl Fake {
        fn new() -> Fake {
            let content = (0..500_500).map(|n| (n % 251) as u8).collect();
            Fake { ahead: ReadAhead::default(), content, version: 0, bad: usize::MAX, fetches: 0 }
        }

        /// Reads 1,000 bytes and returns whether they match the file.
        fn read(&mut self, at: usize) -> Result<bool, DiskError> {
            let (mut buffer, rest) = ([0; 1000], &self.content[at..]);
            let file = (FileName::new(FileKind::Table, 1), self.version);
            let len = self.ahead.read(file, at as u64, &mut buffer, |buffer, _| {
                self.fetches += 1;
                let len = buffer.len().min(rest.len());
                buffer[..len].copy_from_slice(&rest[..len]);
                if (at..at + len).contains(&self.bad) { Err(DiskError::Io) } else { Ok(len) }
            })?;
            Ok(buffer[..len] == rest[..rest.len().min(1000)])
        }
    }

    #[test]
    fn consecutive_reads_are_combined() {
        let mut file = Fake::new();
        (0..=500).for_each(|n| assert_eq!(file.read(n * 1000), Ok(true), "{n}"));
        assert!(file.fetches < 20, "{}", file.fetches);
    }

    #[test]
    fn an_unreadable_byte_fails_only_the_read_that_covers_it() {
        let mut file = Fake { bad: 5500, ..Fake::new() };
        (0..9).for_each(|n| assert_eq!(file.read(n * 1000).ok(), (n != 5).then_some(true), "{n}"));
    }

    #[test]
    fn the_file_is_reread_on_a_retry_or_a_version_change() {
        let mut file = Fake::new();
        (0..2).for_each(|n| assert_eq!(file.read(n * 1000), Ok(true)));
        file.content.fill(1);
        assert_eq!([file.read(2000), file.read(2000), file.read(3000)], [Ok(false), Ok(true), Ok(true)]);
        file.content.fill(2);
        file.version += 1;
        assert_eq!(file.read(4000), Ok(true));
    }
}
