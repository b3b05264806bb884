//! Layer 1: the core's disk interface. `sim::world::disk` and `real::host::disk` both implement it and pass the same
//! conformance tests.
//!
//! The interface has the following contract:
//!
//! - All files live in one flat directory. A file's name consists of its kind and number. Files can be read, appended
//!   to, truncated, renamed or removed, but their bytes are never overwritten.
//! - Appended bytes are readable immediately but are guaranteed to survive a crash only after the file has been synced.
//!   A change to a *directory entry* (creating, renaming or removing a file) is guaranteed to survive only after the
//!   directory has been synced.
//! - After a crash, each unsynced byte may be present or missing, and each unsynced change to a directory entry may or
//!   may not have taken effect. A commit log may also end in zeros that were never appended.
//! - After a failed sync, the contents of the disk are undefined. The caller must not retry the sync or use the file
//!   again.
//! - After any other error, the file still contains all of its old data, but a failed append may have written a prefix
//!   of the new data.

use core::fmt;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};

/// The purpose of a file. [`Disk::list`] sorts file names in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum FileKind {
    /// The node's identity: its cluster, ID and generation. The file number is always 0.
    Identity,
    /// The pointer to the newest manifest. The file number is always 0.
    Current,
    /// A manifest: a log of changes to the set of live tables and commit logs.
    Manifest,
    /// A commit log.
    Wal,
    /// A sorted table.
    Table,
    /// A temporary file that is renamed once it is complete. A temporary file left behind by a crash is removed the
    /// next time the store is opened.
    Temp,
    /// Space reserved in case the disk fills up. The file number is always 0.
    Reserve,
    /// The cluster's layouts and the node's vote on the next layout. File 1 is a mirror of file 0.
    Layout,
    /// The Merkle trees that version 17 saves at shutdown. Recovery removes the file.
    Trees,
}

impl FileKind {
    pub const ALL: [FileKind; 9] = [
        FileKind::Identity,
        FileKind::Current,
        FileKind::Manifest,
        FileKind::Wal,
        FileKind::Table,
        FileKind::Temp,
        FileKind::Reserve,
        FileKind::Layout,
        FileKind::Trees,
    ];

    /// Returns the part of the file name before the hyphen.
    pub const fn stem(self) -> &'static str {
        match self {
            FileKind::Identity => "identity",
            FileKind::Current => "current",
            FileKind::Manifest => "manifest",
            FileKind::Wal => "wal",
            FileKind::Table => "table",
            FileKind::Temp => "temp",
            FileKind::Reserve => "reserve",
            FileKind::Layout => "layout",
            FileKind::Trees => "trees",
        }
    }
}

/// The name of a file, such as `wal-0000000007`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct FileName {
    pub kind: FileKind,
    pub number: u64,
}

impl FileName {
    /// The temporary file used to replace a small file. A crash may leave the temporary file behind.
    pub const REPLACEMENT: FileName = FileName { kind: FileKind::Temp, number: u64::MAX };
    /// The second copy of the layout file.
    pub const LAYOUT_MIRROR: FileName = FileName { kind: FileKind::Layout, number: 1 };

    pub const fn new(kind: FileKind, number: u64) -> FileName {
        FileName { kind, number }
    }

    /// Parses a name in the format produced by `Display`. Returns `None` for any other string.
    pub fn parse(name: &str) -> Option<FileName> {
        let (stem, digits) = name.split_once('-')?;
        let kind = FileKind::ALL.into_iter().find(|kind| kind.stem() == stem)?;
        if digits.len() < 10 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let file = FileName { kind, number: digits.parse().ok()? };
        (alloc::format!("{file}") == name).then_some(file)
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:010}", self.kind.stem(), self.number)
    }
}

/// A range of bytes in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileRange {
    pub file: FileName,
    pub offset: u64,
    pub len: u64,
}

/// The target of a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SyncTarget {
    /// The contents of one file.
    File(FileName),
    /// The directory entries of all files. The sync covers all earlier file creations, renames and removals.
    Directory,
}

/// Why a disk operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DiskError {
    /// The file does not exist.
    NotFound,
    /// The disk is full. Space may become available later.
    Full,
    /// The device failed to read, write or sync (`EIO`, or any error that has no dedicated variant).
    Io,
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskError::NotFound => "no such file",
            DiskError::Full => "no space left on device",
            DiskError::Io => "input/output error",
        })
    }
}

/// A node's disk. See the module documentation for the contract.
pub trait Disk {
    /// Reads `buffer.len()` bytes starting at `offset`. Returns the number of bytes read, which is less than
    /// `buffer.len()` only at end of file.
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError>;

    /// Returns the length of the file, in bytes.
    fn len(&mut self, file: FileName) -> Result<u64, DiskError>;

    /// Appends `data`, creating the file if necessary, and returns the offset at which the data was written. The data
    /// is not durable until the file is synced.
    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError>;

    /// Like [`Disk::append`], but appends `len` bytes of padding that are never read. The bytes are generated
    /// pseudorandomly from `seed`, so that no file system can compress them.
    fn pad(&mut self, file: FileName, len: usize, seed: u64) -> Result<u64, DiskError> {
        let mut bytes = alloc::vec![0; len];
        crate::base::checksum::fill_with_noise(seed, &mut bytes);
        self.append(file, &bytes)
    }

    /// Truncates the file to `len` bytes, which must not exceed its current length.
    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError>;

    /// Renames `from` to `to`. If `to` exists, it is replaced atomically.
    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError>;

    fn remove(&mut self, file: FileName) -> Result<(), DiskError>;

    /// Returns the names of all files, sorted. Skips names that [`FileName::parse`] rejects.
    fn list(&mut self) -> Result<Vec<FileName>, DiskError>;

    /// Syncs `target`, blocking until the sync completes. The node calls this method only during startup and shutdown,
    /// when replacing one of its small files (such as its identity) or its manifest, and before joining another
    /// cluster. The driver runs all other syncs in the background.
    ///
    /// During a shutdown, the node repeats the background syncs whose results it has not received. If such a sync of a
    /// file has failed, its repetition must fail too.
    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError>;

    /// Discards any cached contents of a synced file, so that the next reads come from the device.
    fn evict(&mut self, _file: FileName) {}

    /// Returns whether reads have recently had to wait for the device. If not, prefetching would be wasted work.
    fn is_cold(&mut self) -> bool {
        false
    }

    /// Returns true if reading `range` would not wait for the device. Otherwise, starts to load the range in the
    /// background. A caller that keeps asking gets true eventually, even if every load fails.
    fn prefetch(&mut self, _range: FileRange) -> bool {
        true
    }

    /// Returns whether a sync is likely to complete. While the disk hangs, the node postpones blocking syncs that can
    /// wait.
    fn responds(&mut self) -> bool {
        true
    }

    /// Returns whether another program has deleted one of the node's files. Returns false while the disk hangs.
    fn has_lost(&mut self, file: FileName) -> bool {
        self.responds() && self.len(file) == Err(DiskError::NotFound)
    }
}

/// Reads an entire file. Returns [`DiskError::Io`] if the file is longer than `limit` bytes.
pub fn read_all(disk: &mut dyn Disk, file: FileName, limit: u64) -> Result<Vec<u8>, DiskError> {
    let len = disk.len(file)?;
    if len > limit {
        return Err(DiskError::Io);
    }
    let mut buffer = alloc::vec![0u8; len as usize];
    let read = disk.read_at(file, 0, &mut buffer)?;
    buffer.truncate(read);
    Ok(buffer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn only_valid_file_names_parse() {
        for kind in FileKind::ALL {
            for number in [0, 7, 9_999_999_999, u64::MAX] {
                let file = FileName::new(kind, number);
                assert_eq!(FileName::parse(&file.to_string()), Some(file));
            }
        }
        for name in ["", "wal", "wal-7", "wal-+000000007", "foo-0000000001", "wal-99999999999999999999999"] {
            assert_eq!(FileName::parse(name), None, "{name}");
        }
    }
}
