//! The memtable: the newest writes, kept in memory and sorted by key.
//!
//! Records are stored back to back in large chunks, so a write normally needs no allocation, and dropping a memtable
//! frees only a few chunks. Only references to the records are sorted. A reference takes up 16 bytes: the first 8 bytes
//! of the key and the position of the record. Most comparisons need only the key prefix, not the record itself. The
//! references are stored in leaves, up to [`LEAF`] per leaf. An array holds a lower bound for each leaf. Together, the
//! array and the leaves form a two-level B+ tree (Bayer and McCreight 1972). An insert shifts references in at most one
//! leaf. If the leaf has to be split, the insert also shifts bounds in the array. For memtables of a few megabytes, the
//! array fits in the CPU cache. A skip list would offer no advantage: it allows concurrent writers, but a memtable has
//! a single owner.
//!
//! A tree search touches many cache lines, so point lookups use a hash index instead. An overwrite updates only that
//! index, so a cursor must consult the index for each key in the tree.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::base::map::Map;
use crate::storage::preload::{CACHE_LINE, preload};
use crate::storage::record::{self, Record};
use crate::storage::table::filter;

/// The maximum number of record references in a leaf.
const LEAF: usize = 128;
/// The chunk size, in bytes. A longer record gets its own chunk.
const CHUNK: usize = 64 << 10;

/// The position of a record, with the first bytes of its key.
#[derive(Clone, Copy, Debug, Hash)]
struct RecordRef {
    /// The first 8 bytes of the key, big-endian, padded with zeros. If two prefixes differ, they determine the order of
    /// the keys.
    prefix: u64,
    place: RecordPlace,
}

#[derive(Clone, Copy, Debug, Hash)]
struct RecordPlace {
    chunk: u32,
    at: u32,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Memtable {
    chunks: Vec<Vec<u8>>,
    /// The leaves, sorted by key. No leaf is empty.
    leaves: Vec<Vec<RecordRef>>,
    /// One bound for each leaf. Every bound but the first is a lower bound on the keys in its leaf and an upper bound
    /// on the keys in the previous leaf.
    bounds: Vec<RecordRef>,
    /// The newest record for each key, indexed by the key's [hash](filter::hash).
    newest: Map<u64, RecordPlace>,
    /// Whether the tree may refer to records that have been overwritten.
    has_overwrites: bool,
}

fn prefix(key: &[u8]) -> u64 {
    let mut first = [0u8; 8];
    let len = key.len().min(8);
    first[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(first)
}

impl Memtable {
    /// Adds a record, replacing any record with the same key.
    pub fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        let slot = self.keep((key, value));
        if let Some(before) = self.newest.insert(filter::hash(key), slot.place) {
            let (other, _) = self.record_at(before);
            if other == key {
                self.has_overwrites = true;
                return;
            }
            // The hashes collide, so the other key's newest record can now be found only through the tree.
            if let Some((leaf, Ok(at))) = self.find(other) {
                self.leaves[leaf][at].place = before;
            }
        }
        let Some((leaf, found)) = self.find(key) else {
            self.leaves.push(alloc::vec![slot]);
            self.bounds.push(slot);
            return;
        };
        let slots = &mut self.leaves[leaf];
        let at = match found {
            Ok(at) => {
                slots[at] = slot;
                return;
            }
            Err(at) => at,
        };
        if slots.len() < LEAF {
            slots.insert(at, slot);
            return;
        }
        // If keys are inserted in ascending order, this split leaves every leaf full.
        let mut upper = slots.split_off(if at == LEAF { LEAF } else { LEAF / 2 });
        if at < LEAF / 2 {
            slots.insert(at, slot);
        } else {
            upper.insert(at - slots.len(), slot);
        }
        self.bounds.insert(leaf + 1, upper[0]);
        self.leaves.insert(leaf + 1, upper);
        assert_eq!(self.bounds.len(), self.leaves.len(), "each leaf must have a bound");
    }

    /// Returns the value of a key: `None` if the memtable does not contain the key, and `Some(None)` if the key was
    /// deleted. `hash` is the key's [hash](filter::hash).
    pub fn get(&self, key: &[u8], hash: u64) -> Option<Option<&[u8]>> {
        let (newest, value) = self.record_at(*self.newest.get(&hash)?);
        if newest == key {
            return Some(value);
        }
        // Another key has the same hash, so fall back to a tree search.
        let (leaf, found) = self.find(key)?;
        let (_, value) = self.record(self.leaves[leaf][found.ok()?]);
        Some(value)
    }

    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    /// Copies a record into the chunks and returns a reference to it.
    fn keep(&mut self, record: Record) -> RecordRef {
        let len = record::len(record);
        if self.chunks.last().is_none_or(|chunk| chunk.len() + len > CHUNK && !chunk.is_empty()) {
            // The first chunk starts empty and grows, because most memtables in a simulation stay small.
            let is_first = self.chunks.is_empty();
            self.chunks.push(if is_first { Vec::new() } else { Vec::with_capacity(CHUNK.max(len)) });
        }
        let chunk = self.chunks.len() - 1;
        let bytes = &mut self.chunks[chunk];
        let at = bytes.len() as u32;
        record::push(bytes, record);
        RecordRef { prefix: prefix(record.0), place: RecordPlace { chunk: chunk as u32, at } }
    }

    fn record(&self, slot: RecordRef) -> Record<'_> {
        self.record_at(slot.place)
    }

    fn record_at(&self, place: RecordPlace) -> Record<'_> {
        let mut bytes = &self.chunks[place.chunk as usize][place.at as usize..];
        record::take(&mut bytes).expect("each reference points to a record")
    }

    /// Returns the position of the newest record with the same key as `slot`.
    fn newest_of(&self, slot: RecordRef) -> RecordPlace {
        if !self.has_overwrites {
            return slot.place;
        }
        let (key, _) = self.record(slot);
        let newest = self.newest.get(&filter::hash(key)).copied();
        newest.filter(|&place| self.record_at(place).0 == key).unwrap_or(slot.place)
    }

    fn compare(&self, slot: RecordRef, prefix: u64, key: &[u8]) -> Ordering {
        slot.prefix.cmp(&prefix).then_with(|| self.record(slot).0.cmp(key))
    }

    /// Returns the index of the leaf for `key` and the result of a binary search within that leaf. Returns `None` only
    /// if there are no leaves.
    fn find(&self, key: &[u8]) -> Option<(usize, Result<usize, usize>)> {
        let prefix = prefix(key);
        let at_or_before =
            self.bounds.partition_point(|bound| self.compare(*bound, prefix, key) != Ordering::Greater);
        let leaf = at_or_before.saturating_sub(1);
        let slots = self.leaves.get(leaf)?;
        preload(slots.iter().step_by(CACHE_LINE / size_of::<RecordRef>()).map(|slot| slot.prefix));
        Some((leaf, slots.binary_search_by(|slot| self.compare(*slot, prefix, key))))
    }
}

/// A cursor over a memtable. The cursor shares ownership of the memtable so that a job can hold it across time slices.
#[derive(Clone, Debug, Hash)]
pub struct MemtableCursor {
    table: Arc<Memtable>,
    leaf: usize,
    at: usize,
    head: Option<RecordPlace>,
}

impl MemtableCursor {
    /// Returns a cursor positioned at the first key.
    pub fn new(table: Arc<Memtable>) -> MemtableCursor {
        let mut cursor = MemtableCursor { table, leaf: 0, at: 0, head: None };
        cursor.settle();
        cursor
    }

    pub fn head(&self) -> Option<Record<'_>> {
        self.head.map(|place| self.table.record_at(place))
    }

    /// Moves to the first key at or after `from`.
    pub fn seek(&mut self, from: &[u8]) {
        let (leaf, found) = self.table.find(from).unwrap_or((0, Err(0)));
        (self.leaf, self.at) = (leaf, found.unwrap_or_else(|at| at));
        self.settle();
    }

    pub fn advance(&mut self) {
        self.at += 1;
        self.settle();
    }

    /// Moves from the end of a leaf to the start of the next and looks up the record there.
    fn settle(&mut self) {
        if self.table.leaves.get(self.leaf).is_some_and(|slots| self.at >= slots.len()) {
            (self.leaf, self.at) = (self.leaf + 1, 0);
        }
        let slot = self.table.leaves.get(self.leaf).and_then(|slots| slots.get(self.at));
        self.head = slot.map(|&slot| self.table.newest_of(slot));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::prelude::*;

    type Model = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

    fn walk(mut cursor: MemtableCursor) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut found = Vec::new();
        while let Some((key, value)) = cursor.head() {
            found.push((key.to_vec(), value.map(<[u8]>::to_vec)));
            cursor.advance();
        }
        found
    }

    fn check(table: Memtable, model: &Model, targets: &[Vec<u8>]) {
        for (leaf, bound) in table.leaves.iter().zip(&table.bounds).skip(1) {
            assert!(table.record(*bound).0 <= table.record(leaf[0]).0 && leaf.len() <= LEAF);
        }
        let cursor = MemtableCursor::new(Arc::new(table));
        let owned = |(key, value): (&Vec<u8>, &Option<Vec<u8>>)| (key.clone(), value.clone());
        assert_eq!(walk(cursor.clone()), model.iter().map(owned).collect::<Vec<_>>());
        for target in targets {
            let found = cursor.table.get(target, filter::hash(target)).map(|value| value.map(<[u8]>::to_vec));
            assert_eq!(found.as_ref(), model.get(target));
            let mut cursor = cursor.clone();
            cursor.seek(target);
            assert_eq!(walk(cursor), model.range(target.clone()..).map(owned).collect::<Vec<_>>());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Some keys are prefixes of other keys, some contain zeros, and some are slightly shorter or longer than the
        /// 8-byte prefix stored in a reference.
        #[test]
        fn a_memtable_behaves_like_a_sorted_map(
            writes in proptest::collection::vec(
                (proptest::collection::vec(0u8..3, 0..11), proptest::option::of(any::<u8>())),
                0..900,
            ),
            targets in proptest::collection::vec(proptest::collection::vec(0u8..3, 0..11), 8),
        ) {
            let (mut table, mut model) = (Memtable::default(), Model::new());
            for (key, value) in writes {
                let value = value.map(|byte| alloc::vec![byte; usize::from(byte)]);
                table.insert(&key, value.as_deref());
                model.insert(key, value);
            }
            check(table, &model, &targets);
        }
    }

    #[test]
    fn keys_with_the_same_hash_are_distinguished() {
        let mut table = Memtable::default();
        table.insert(b"first", Some(b"1"));
        table.insert(b"second", Some(b"2"));
        let hash = filter::hash(b"second");
        assert_eq!((table.get(b"first", hash), table.get(b"third", hash)), (Some(Some(&b"1"[..])), None));
    }

    #[test]
    fn an_overwrite_survives_a_later_hash_collision() {
        let mut table = Memtable::default();
        table.insert(b"first", Some(b"old"));
        table.insert(b"first", Some(b"new"));
        let place = table.newest.remove(&filter::hash(b"first")).expect("the key is indexed");
        table.newest.insert(filter::hash(b"second"), place);
        table.insert(b"second", None);
        let records = walk(MemtableCursor::new(Arc::new(table)));
        assert_eq!(records, [(b"first".to_vec(), Some(b"new".to_vec())), (b"second".to_vec(), None)]);
    }

    #[test]
    fn a_memtable_handles_long_values_and_ascending_or_descending_inserts() {
        for falling in [false, true] {
            let (mut table, mut model) = (Memtable::default(), Model::new());
            for n in 0..2000u32 {
                let key = if falling { 2000 - n } else { n }.to_be_bytes();
                let value = alloc::vec![n as u8; if n % 500 == 0 { 2 * CHUNK } else { 100 }];
                table.insert(&key, Some(&value));
                model.insert(key.to_vec(), Some(value));
            }
            assert_eq!(table.leaves.len(), if falling { 31 } else { 2000usize.div_ceil(LEAF) });
            let targets: Vec<_> = (0..2000u32).step_by(97).map(|n| n.to_be_bytes().to_vec()).collect();
            check(table, &model, &targets);
        }
    }
}
