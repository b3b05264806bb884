//! Blocks: sorted entries with prefix compression, as in LevelDB (`doc/table_format.md`).
//!
//! ```text
//! entry ... entry | restart point offset u32 ... | number of restart points u32
//! entry: shared u16 | rest u16 | value length u32 (u32::MAX: deleted) | rest of the key | value
//! ```
//!
//! An entry omits the prefix that its key shares with the previous key. Some entries are restart points: they contain
//! the full key, so that a search can start there. All integers are little-endian.
//!
//! A block is parsed only after its checksum has been verified. If a block is malformed despite a valid checksum,
//! parsing returns [`Malformed`] instead of panicking.

use alloc::vec::Vec;
use core::ops::Range;

use crate::base::bytes::Bytes;
use crate::base::codec::Malformed;
use crate::base::preload::{CACHE_LINE, preload};
use crate::storage::key;
use crate::storage::limits::VALUE_MAX;

/// The maximum distance between two restart points, in entries.
const RESTART_INTERVAL: u32 = 16;
/// The number of bytes after which the next entry becomes a restart point. A search scans linearly from a restart
/// point, and each long entry costs a cache miss.
const RESTART_BYTES: usize = 384;
/// A search preloads the remaining restart points once there are at most this many. A data block rarely has more.
const PRELOADED_MAX: usize = 16;
const ENTRY_HEADER: usize = 8;
const DELETED: u32 = u32::MAX;

#[derive(Clone, Debug, Default, Hash)]
pub struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    since_restart: u32,
    last_key: Vec<u8>,
}

impl BlockBuilder {
    /// Appends an entry. Keys must be in ascending order.
    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        let common = key::shared(key, &self.last_key);
        let is_ascending = key.get(common) > self.last_key.get(common);
        assert!(self.is_empty() || is_ascending, "keys must be in ascending order");
        let is_far =
            self.restarts.last().is_none_or(|&last| self.bytes.len() - last as usize >= RESTART_BYTES);
        let shared = if is_far || self.since_restart == RESTART_INTERVAL {
            self.restarts.push(self.bytes.len() as u32);
            self.since_restart = 0;
            0
        } else {
            common
        };
        let rest = key.len() - shared;
        assert!(key.len() <= usize::from(u16::MAX), "the key is too long");
        let value_len = value.map_or(DELETED, |value| value.len() as u32);
        let header = shared as u64 | ((rest as u64) << 16) | (u64::from(value_len) << 32);
        self.bytes.extend_from_slice(&header.to_le_bytes());
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value.unwrap_or(&[]));
        self.since_restart += 1;
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the size, in bytes, that the block would have if it were finished now.
    pub fn len(&self) -> usize {
        self.bytes.len() + 4 * self.restarts.len() + 4
    }

    pub fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Replaces the contents of `block` with the finished block. The builder starts over in the old allocation of
    /// `block`.
    pub fn finish(&mut self, block: &mut Vec<u8>) {
        let count = self.restarts.len() as u32;
        self.bytes.extend(self.restarts.drain(..).chain([count]).flat_map(u32::to_le_bytes));
        core::mem::swap(&mut self.bytes, block);
        self.bytes.clear();
    }
}

/// A borrowed block.
#[derive(Clone, Copy)]
pub struct Block<'a> {
    entries: &'a [u8],
    /// The offset of each restart point.
    restarts: &'a [[u8; 4]],
}

/// One entry of a block.
struct BlockEntry<'a> {
    /// The length of the prefix that the key shares with the previous key.
    shared: usize,
    rest: &'a [u8],
    /// The value, or `None` if the entry is a delete.
    value: Option<&'a [u8]>,
    /// The offset of the next entry.
    end: usize,
}

/// The first entry whose key is at or after the target of a search.
pub struct BlockMatch<'a> {
    /// Whether the entry's key is the target.
    pub is_exact: bool,
    /// The value, or `None` if the entry is a delete.
    pub value: Option<&'a [u8]>,
    at: usize,
    /// The length of the prefix that the key shares with the previous key. The target has the same prefix.
    shared: usize,
}

impl<'a> Block<'a> {
    pub fn new(bytes: &'a [u8]) -> Result<Block<'a>, Malformed> {
        let (rest, count) = bytes.split_last_chunk().ok_or(Malformed)?;
        let len = (u32::from_le_bytes(*count) as usize).checked_mul(4).ok_or(Malformed)?;
        let (entries, restarts) = rest.split_at(rest.len().checked_sub(len).ok_or(Malformed)?);
        Ok(Block { entries, restarts: restarts.as_chunks().0 })
    }

    /// Returns the first entry whose key is at or after `target`, if any.
    pub fn find(self, target: &[u8]) -> Result<Option<BlockMatch<'a>>, Malformed> {
        let mut at = self.last_restart_before(target)?;
        self.preload((at..).step_by(CACHE_LINE).take(RESTART_BYTES / CACHE_LINE + 2));
        // Skipped keys are never reconstructed. It is enough to know how many bytes the previous key has in common with
        // the target: any key that shares a longer prefix with the previous key is also less than the target.
        let (mut matched, mut previous) = (0, 0);
        while at < self.entries.len() {
            let BlockEntry { shared, rest, value, end } = entry(self.entries, at, previous)?;
            previous = shared + rest.len();
            if shared <= matched {
                let wanted = &target[shared..];
                let same = key::shared(rest, wanted);
                let order = rest.get(same).cmp(&wanted.get(same));
                if order.is_ge() {
                    return Ok(Some(BlockMatch { is_exact: order.is_eq(), value, at, shared }));
                }
                matched = shared + same;
            }
            at = end;
        }
        Ok(None)
    }

    /// Returns the offset of the last restart point whose key is less than `target`, or 0 if there is none.
    fn last_restart_before(self, target: &[u8]) -> Result<usize, Malformed> {
        let offset = |restart: &[u8; 4]| u32::from_le_bytes(*restart) as usize;
        let (mut left, mut before, mut is_preloaded) = (self.restarts, 0, false);
        while let (lower, [middle, upper @ ..]) = left.split_at(left.len() / 2) {
            if !is_preloaded && left.len() <= PRELOADED_MAX {
                self.preload(left.iter().map(offset));
                is_preloaded = true;
            }
            let key = entry(self.entries, offset(middle), 0)?.rest;
            (left, before) =
                if key::compare(key, target).is_lt() { (upper, offset(middle)) } else { (lower, before) };
        }
        Ok(before)
    }

    fn preload(self, offsets: impl Iterator<Item = usize>) {
        preload(offsets.filter_map(|at| self.entries.get(at)).map(|&byte| byte.into()));
    }
}

/// Parses the entry at offset `at`, which follows a key of `previous` bytes.
#[inline]
fn entry(entries: &[u8], at: usize, previous: usize) -> Result<BlockEntry<'_>, Malformed> {
    let (header, tail) =
        entries.get(at..).and_then(<[u8]>::split_first_chunk::<ENTRY_HEADER>).ok_or(Malformed)?;
    let header = u64::from_le_bytes(*header);
    let (shared, rest, value_len) =
        (usize::from(header as u16), usize::from((header >> 16) as u16), (header >> 32) as u32);
    let (rest, tail) = tail.split_at_checked(rest).filter(|_| shared <= previous).ok_or(Malformed)?;
    let (value, tail) = match value_len {
        DELETED => (None, tail),
        len => {
            tail.split_at_checked(len as usize).map(|(value, tail)| (Some(value), tail)).ok_or(Malformed)?
        }
    };
    Ok(BlockEntry { shared, rest, value, end: entries.len() - tail.len() })
}

/// A position in a block: before the first entry, at an entry, or after the last entry.
#[derive(Clone, Debug, Hash)]
pub struct BlockCursor {
    block: Bytes,
    /// The offset of the restart point list, which is also where the entries end.
    restarts_at: usize,
    /// The offset of the next entry.
    next: usize,
    key: Vec<u8>,
    /// Whether `key` is a whole key, which the next key must exceed.
    has_key: bool,
    /// The byte range of the current entry's value; `None` if the entry is a delete.
    value: Option<Range<usize>>,
    on_entry: bool,
}

impl BlockCursor {
    /// Returns a cursor positioned before the first entry. Call [`BlockCursor::advance`] or [`BlockCursor::seek`] to
    /// move to an entry.
    pub fn new(block: Bytes) -> Result<BlockCursor, Malformed> {
        let restarts_at = Block::new(&block)?.entries.len();
        let key = Vec::new();
        Ok(BlockCursor { block, restarts_at, next: 0, key, has_key: false, value: None, on_entry: false })
    }

    /// Returns a cursor positioned before the first entry of `block`, whose keys must follow the current key.
    pub fn continued_in(self, block: Bytes) -> Result<BlockCursor, Malformed> {
        Ok(BlockCursor { key: self.key, has_key: self.has_key, ..BlockCursor::new(block)? })
    }

    pub fn is_on_entry(&self) -> bool {
        self.on_entry
    }

    pub fn key(&self) -> &[u8] {
        &self.key
    }

    pub fn value(&self) -> Option<&[u8]> {
        self.value.clone().and_then(|range| self.block.get(range))
    }

    /// Moves to the next entry, or past the end if there is none. A compaction copies the entries to new blocks, so an
    /// entry that is out of order or too large counts as malformed.
    pub fn advance(&mut self) -> Result<(), Malformed> {
        if self.next >= self.restarts_at {
            self.on_entry = false;
            return Ok(());
        }
        let previous = if self.next == 0 { 0 } else { self.key.len() };
        let BlockEntry { shared, rest, value, end } =
            entry(&self.block[..self.restarts_at], self.next, previous)?;
        // The first byte decides, except at a restart point.
        let replaced = &self.key[shared..];
        let is_ascending = rest.first() > replaced.first() || rest > replaced || !self.has_key;
        let fits = shared + rest.len() <= usize::from(u16::MAX) && value.map_or(0, <[u8]>::len) <= VALUE_MAX;
        if !is_ascending || !fits {
            return Err(Malformed);
        }
        self.has_key = true;
        self.key.truncate(shared);
        self.key.extend_from_slice(rest);
        (self.value, self.next, self.on_entry) = (value.map(|value| end - value.len()..end), end, true);
        Ok(())
    }

    /// Moves to the first entry whose key is at or after `target`, or past the end if there is none.
    pub fn seek(&mut self, target: &[u8]) -> Result<(), Malformed> {
        let found = Block::new(&self.block)?.find(target)?;
        let (at, shared) = found.map_or((self.restarts_at, 0), |found| (found.at, found.shared));
        (self.next, self.has_key) = (at, false);
        self.key.clear();
        self.key.extend_from_slice(&target[..shared]);
        self.advance()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use alloc::format;
    use proptest::prelude::*;

    type Model = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

    fn build(model: &Model) -> Bytes {
        let mut builder = BlockBuilder::default();
        for (key, value) in model {
            builder.push(key, value.as_deref());
        }
        let expected = builder.len();
        let mut bytes = Vec::new();
        builder.finish(&mut bytes);
        assert_eq!(bytes.len(), expected);
        Bytes::from(bytes)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_cursor_returns_all_entries_and_seeks_to_any_key(
            model in proptest::collection::btree_map(
                proptest::collection::vec(0u8..4, 0..6),
                proptest::option::of(proptest::collection::vec(any::<u8>(), 0..9)),
                0..80,
            ),
            target in proptest::collection::vec(0u8..4, 0..6),
        ) {
            let mut cursor = BlockCursor::new(build(&model)).expect("well formed");
            for (key, value) in &model {
                cursor.advance().expect("well formed");
                prop_assert_eq!(cursor.key(), &key[..]);
                prop_assert_eq!(cursor.value(), value.as_deref());
            }
            cursor.advance().expect("well formed");
            prop_assert!(!cursor.is_on_entry());
            cursor.seek(&target).expect("well formed");
            let found = cursor.is_on_entry().then(|| cursor.key().to_vec());
            prop_assert_eq!(found, model.range(target..).next().map(|(key, _)| key.clone()));
        }

        #[test]
        fn a_cursor_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            if let Ok(mut cursor) = BlockCursor::new(Bytes::from(bytes)) {
                let _ = cursor.seek(b"key");
                while cursor.advance().is_ok() && cursor.is_on_entry() {}
            }
        }
    }

    #[test]
    fn an_entry_that_is_out_of_order_or_too_large_is_malformed() {
        let long = alloc::vec![b'b'; u16::MAX.into()];
        for (shared, rest, value_len, is_valid) in [
            (1, &b"c"[..], VALUE_MAX, true),
            (1, b"c", VALUE_MAX + 1, false),
            (0, b"bbb", 0, true),
            (0, b"bb", 0, false),
            (1, b"a", 0, false),
            (2, b"", 0, false),
            (0, &long, 0, true),
            (1, &long, 0, false),
        ] {
            let header = (shared | ((rest.len() as u64) << 16) | ((value_len as u64) << 32)).to_le_bytes();
            let (first, value) = (b"\0\0\x02\0\0\0\0\0bb", alloc::vec![0; value_len]);
            let block = [&first[..], &header, rest, &value, &[0; 4]].concat();
            let mut cursor = BlockCursor::new(block.into()).expect("well formed");
            cursor.advance().expect("the first entry is valid");
            assert_eq!(cursor.advance().is_ok(), is_valid, "{shared} + {} bytes", rest.len());
        }
    }

    #[test]
    fn shared_prefixes_are_stored_once() {
        let entries = |prefix: &str| -> Model {
            (0..64).map(|n| (format!("{prefix}{n:02}").into_bytes(), None)).collect()
        };
        let growth = build(&entries("a-long-common-prefix/")).len() - build(&entries("")).len();
        assert_eq!(growth, 4 * "a-long-common-prefix/".len(), "each restart point stores the prefix once");
    }
}
