//! Sorted tables: files whose entries are sorted by key. A table is immutable once written.
//!
//! ```text
//! data block ... data block | filter | index block | footer
//! ```
//!
//! Each part is identified by a [`Handle`], which is stored in another part or in the manifest. The manifest points to
//! the footer, the footer to the filter and the index, and the index to the data blocks. A handle also contains the
//! checksum of its target. Lost writes, misdirected writes and stale blocks from older files are therefore detected as
//! reliably as bit flips. (For the same reason, ZFS stores a block's checksum in the block pointer; see Bonwick and
//! Moore, "ZFS: The Last Word in File Systems".) The trade-off is that a table cannot be read without the manifest.

pub mod block;
pub mod filter;
mod lz4;
mod pack;
pub mod pages;
pub mod prefetch;
pub mod reader;
pub mod suspect;
pub mod writer;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::disk::{FileKind, FileName};
use crate::storage::key::compare;

/// The format version of table files, stored in the footer.
///
/// As of version 2, each part of a table records whether it is compressed.
pub const TABLE_VERSION: u16 = 2;
/// The maximum length of a block, filter or index, in bytes. A handle with a greater length is treated as damaged.
const BLOCK_MAX: u32 = 64 << 20;

/// The position and checksum of one part of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Handle {
    /// The offset from the start of the file, in bytes.
    pub offset: u64,
    /// The length, in bytes.
    pub len: u32,
    /// The XXH3 checksum of the part, seeded with its file and offset.
    pub checksum: u64,
}

/// The footer at the end of a table file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Footer {
    pub version: u16,
    pub filter: Handle,
    pub index: Handle,
}

/// The keys from `first` to `last` inclusive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    pub first: Bytes,
    pub last: Bytes,
}

impl KeyRange {
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.first <= *key && *key <= *self.last
    }

    /// Returns whether the range covers all of the table's keys.
    pub fn is_of(&self, table: &TableMeta) -> bool {
        self.first == table.first && self.last == table.last
    }
}

/// A table's manifest entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct TableMeta {
    pub number: u64,
    pub footer: Handle,
    /// The smallest key in the table; `last` is the largest.
    pub first: Bytes,
    pub last: Bytes,
    /// The position of the newest write that the table may contain. The tables in level 0 are sorted by this position.
    pub newest: u64,
    /// The number of keys, including deleted keys.
    pub entries: u64,
    /// The number of deleted keys.
    pub deletes: u64,
}

impl TableMeta {
    pub fn file(&self) -> FileName {
        FileName::new(FileKind::Table, self.number)
    }

    /// Returns the file size, in bytes.
    pub fn size(&self) -> u64 {
        self.footer.offset.saturating_add(u64::from(self.footer.len))
    }

    /// Returns whether the table may contain a key in `first..=last`.
    pub fn overlaps(&self, first: &[u8], last: &[u8]) -> bool {
        compare(&self.first, last).is_le() && compare(&self.last, first).is_ge()
    }
}
