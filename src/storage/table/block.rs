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

/// The maximum distance between two restart points, in entries.
const RESTART_INTERVAL: u32 = 16;
/// The number of bytes after which the next entry becomes a restart point. A search scans linearly from a restart
/// point, and each long entry costs a cache miss.
const RESTART_BYTES: usize = 384;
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
        assert!(self.is_empty() || *key > *self.last_key, "keys must be in ascending order");
        let is_far =
            self.restarts.last().is_none_or(|&last| self.bytes.len() - last as usize >= RESTART_BYTES);
        let shared = if is_far || self.since_restart == RESTART_INTERVAL {
            self.restarts.push(self.bytes.len() as u32);
            self.since_restart = 0;
            0
        } else {
            common_prefix(key, &self.last_key)
        };
        let rest = key.len() - shared;
        assert!(key.len() <= usize::from(u16::MAX), "the key is too long");
        let value_len = value.map_or(DELETED, |value| value.len() as u32);
        self.bytes.extend_from_slice(&(shared as u16).to_le_bytes());
        self.bytes.extend_from_slice(&(rest as u16).to_le_bytes());
        self.bytes.extend_from_slice(&value_len.to_le_bytes());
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

    /// Returns the finished block and resets the builder.
    pub fn finish(&mut self) -> Vec<u8> {
        let mut bytes = core::mem::take(&mut self.bytes);
        for restart in &self.restarts {
            bytes.extend_from_slice(&restart.to_le_bytes());
        }
        bytes.extend_from_slice(&(self.restarts.len() as u32).to_le_bytes());
        *self = BlockBuilder::default();
        bytes
    }
}

/// A position in a block: before the first entry, at an entry, or after the last entry.
#[derive(Clone, Debug, Hash)]
pub struct BlockCursor {
    block: Bytes,
    /// The offset of the restart point list, which is also where the entries end.
    restarts_at: usize,
    restarts: usize,
    /// The offset of the next entry.
    next: usize,
    key: Vec<u8>,
    /// The byte range of the current entry's value; `None` if the entry is a delete.
    value: Option<Range<usize>>,
    on_entry: bool,
}

/// The positions of an entry's fields within its block.
struct BlockEntry {
    /// The length of the prefix that the key shares with the previous key.
    shared: usize,
    rest: Range<usize>,
    value: Option<Range<usize>>,
    end: usize,
}

impl BlockCursor {
    /// Returns a cursor positioned before the first entry. Call [`BlockCursor::advance`] or [`BlockCursor::seek`] to
    /// move to an entry.
    pub fn new(block: Bytes) -> Result<BlockCursor, Malformed> {
        let end = block.len().checked_sub(4).ok_or(Malformed)?;
        let restarts = read_u32(&block, end)? as usize;
        let restarts_at = restarts.checked_mul(4).and_then(|len| end.checked_sub(len)).ok_or(Malformed)?;
        Ok(BlockCursor {
            block,
            restarts_at,
            restarts,
            next: 0,
            key: Vec::new(),
            value: None,
            on_entry: false,
        })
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

    /// Moves to the next entry, or past the end if there is none.
    pub fn advance(&mut self) -> Result<(), Malformed> {
        if self.next >= self.restarts_at {
            self.on_entry = false;
            return Ok(());
        }
        let BlockEntry { shared, rest, value, end } = self.next_entry(self.key.len())?;
        self.key.truncate(shared);
        self.key.extend_from_slice(self.block.get(rest).ok_or(Malformed)?);
        (self.value, self.next, self.on_entry) = (value, end, true);
        Ok(())
    }

    /// Parses the next entry. `previous` is the length of the preceding key.
    #[inline]
    fn next_entry(&self, previous: usize) -> Result<BlockEntry, Malformed> {
        let at = self.next;
        let (shared, rest, value_len) = entry_header(&self.block, at)?;
        let key_end = (at + ENTRY_HEADER).checked_add(rest).ok_or(Malformed)?;
        let value_size = if value_len == DELETED { 0 } else { value_len as usize };
        let end = key_end.checked_add(value_size).filter(|end| *end <= self.restarts_at).ok_or(Malformed)?;
        if shared > previous {
            return Err(Malformed);
        }
        let value = (value_len != DELETED).then_some(key_end..end);
        Ok(BlockEntry { shared, rest: at + ENTRY_HEADER..key_end, value, end })
    }

    /// Moves to the first entry whose key is at or after `target`, or past the end if there is none.
    pub fn seek(&mut self, target: &[u8]) -> Result<(), Malformed> {
        // Find the last restart point whose key is less than the target. The search then scans at most 16 entries after
        // that point.
        let (mut low, mut high) = (0, self.restarts);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.restart_key(middle)? < target { low = middle + 1 } else { high = middle }
        }
        self.next = if low == 0 { 0 } else { self.restart(low - 1)? };
        self.key.clear();
        // The search never reconstructs skipped keys. It tracks only the length of the prefix that the previous key
        // shares with the target. A key that shares a longer prefix than that with the previous key is also less than
        // the target.
        let (mut matched, mut previous) = (0, 0);
        while self.next < self.restarts_at {
            let BlockEntry { shared, rest, end, .. } = self.next_entry(previous)?;
            previous = shared + rest.len();
            if shared <= matched {
                let (rest, wanted) = (self.block.get(rest).ok_or(Malformed)?, &target[shared..]);
                let same = common_prefix(rest, wanted);
                if rest.get(same) >= wanted.get(same) {
                    self.key.reserve(previous);
                    self.key.extend_from_slice(&target[..shared]);
                    break;
                }
                matched = shared + same;
            }
            self.next = end;
        }
        self.advance()
    }

    fn restart(&self, n: usize) -> Result<usize, Malformed> {
        assert!(n < self.restarts, "the restart point must exist");
        Ok(read_u32(&self.block, self.restarts_at + 4 * n)? as usize)
    }

    fn restart_key(&self, n: usize) -> Result<&[u8], Malformed> {
        let at = self.restart(n)?;
        let (shared, rest, _) = entry_header(&self.block, at)?;
        let start = at + ENTRY_HEADER;
        if shared != 0 || start + rest > self.restarts_at {
            return Err(Malformed);
        }
        self.block.get(start..start + rest).ok_or(Malformed)
    }
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

fn read_u32(bytes: &[u8], at: usize) -> Result<u32, Malformed> {
    let field = at.checked_add(4).and_then(|end| bytes.get(at..end)).ok_or(Malformed)?;
    Ok(u32::from_le_bytes(field.try_into().map_err(|_| Malformed)?))
}

/// Reads the header of the entry at `at`. Returns the lengths of the shared prefix, the key suffix and the value.
fn entry_header(bytes: &[u8], at: usize) -> Result<(usize, usize, u32), Malformed> {
    let lengths = read_u32(bytes, at)?;
    let value_len = read_u32(bytes, at + 4)?;
    Ok(((lengths & 0xffff) as usize, (lengths >> 16) as usize, value_len))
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
        let bytes = builder.finish();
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
    fn shared_prefixes_are_stored_once() {
        let entries = |prefix: &str| -> Model {
            (0..64).map(|n| (format!("{prefix}{n:02}").into_bytes(), None)).collect()
        };
        let growth = build(&entries("a-long-common-prefix/")).len() - build(&entries("")).len();
        assert_eq!(growth, 4 * "a-long-common-prefix/".len(), "each restart point stores the prefix once");
    }
}
