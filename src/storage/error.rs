//! Errors, grouped by who can resolve them: the operator ([`OpenError`]), the other replicas ([`ReadError`]) or the
//! client ([`WriteError`]). [`Poisoned`] means that the engine has stopped.

use core::fmt;

use crate::disk::{DiskError, FileName, SyncTarget};

/// Why a store could not be opened. The failed attempt did not remove any file that the store needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OpenError {
    /// The disk failed. A retry may succeed.
    Disk(DiskError),
    /// Durable data is missing or corrupt. A retry will also fail.
    Corrupt { file: FileName, offset: u64, what: &'static str },
    /// The file is intact, but its format version is not supported.
    Version { file: FileName, version: u16 },
}

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> OpenError {
        OpenError::Disk(error)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Disk(error) => write!(f, "cannot open the store: {error}"),
            OpenError::Corrupt { file, offset, what } => {
                write!(f, "cannot open the store: {file} is damaged at byte {offset}: {what}")
            }
            OpenError::Version { file, version } => write!(
                f,
                "cannot open the store: {file} has format version {version}, but this program supports version {}",
                super::frame::FORMAT_VERSION
            ),
        }
    }
}

impl core::error::Error for OpenError {}

/// The error returned when a read needs a damaged or unreadable block. The block starts at byte `offset` of `file`.
/// This node cannot determine whether the key exists, but other replicas can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadError {
    pub file: FileName,
    pub offset: u64,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "read failed: the block at byte {1} of {0} is damaged", self.file, self.offset)
    }
}

impl core::error::Error for ReadError {}

/// Why a write was rejected. A rejected write has no effect, unless the reason is `Poisoned`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WriteError {
    /// The engine is poisoned or closed. If this write poisoned the engine, the write may or may not survive a restart.
    Poisoned,
    /// Flushes and compactions have fallen too far behind. Retry later.
    Overloaded,
    /// The disk is full. Reads still work, and writes resume as soon as space is available.
    Full,
    /// The key is longer than [`super::KEY_MAX`], or the value is longer than [`super::VALUE_MAX`].
    TooLarge,
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WriteError::Poisoned => "the store stopped accepting writes because its disk failed",
            WriteError::Overloaded => "flushes or compactions have fallen too far behind",
            WriteError::Full => "the disk is full",
            WriteError::TooLarge => "the key or value is too large",
        })
    }
}

impl core::error::Error for WriteError {}

/// Why a repair did not start. The store is left unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RepairError {
    /// A compaction or another repair is running. Retry once it has finished.
    Busy,
    /// The set of damaged blocks has changed, or the table no longer exists. Call [`super::Engine::suspects`] again.
    Outdated,
    /// An entry is outside the suspect ranges.
    Outside,
    /// An older table that overlaps this one is also damaged. Repair that table first.
    Deeper,
    /// The engine is poisoned or closed.
    Poisoned,
}

impl fmt::Display for RepairError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RepairError::Busy => "a compaction or another repair is running",
            RepairError::Outdated => "the set of damaged blocks has changed",
            RepairError::Outside => "an entry is outside the damaged ranges",
            RepairError::Deeper => "an older table is also damaged",
            RepairError::Poisoned => "the store stopped because its disk failed",
        })
    }
}

impl core::error::Error for RepairError {}

/// The operation during which the disk failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    Append(FileName),
    Sync(SyncTarget),
}

/// The disk failure that stopped the engine. Such a failure leaves the disk in an unknown state. To recover, restart
/// the node or replace the disk.
///
/// The engine never retries a failed sync. A retry can succeed without writing anything, because the kernel may have
/// dropped the unwritten pages or marked them clean (Rebello et al., "Can Applications Recover from fsync Failures?",
/// USENIX ATC 2020).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Poisoned {
    pub why: DiskError,
    pub operation: Operation,
}

impl fmt::Display for Poisoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the store stopped: ")?;
        match self.operation {
            Operation::Append(file) => write!(f, "appending to {file} failed")?,
            Operation::Sync(SyncTarget::File(file)) => write!(f, "syncing {file} failed")?,
            Operation::Sync(SyncTarget::Directory) => write!(f, "syncing the directory failed")?,
        }
        write!(f, ": {}", self.why)
    }
}

impl core::error::Error for Poisoned {}
