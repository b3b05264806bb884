//! The memtable: the newest writes, kept in memory and sorted by key.
//!
//! The records themselves are unsorted (`arena.rs`). Only references to the records are sorted. A reference takes up 16
//! bytes and holds the first 8 bytes of the key and the position of the record. Most comparisons need only the key
//! prefix, not the record itself. The references are stored in leaves, up to [`LEAF`] per leaf. An array holds a lower
//! bound for each leaf. Together, the array and the leaves form a two-level B+ tree (Bayer and McCreight 1972). An
//! insert shifts references in at most one leaf. If the leaf has to be split, the insert also shifts bounds in the
//! array, which is about a hundredth the size of the leaves. A skip list would allow concurrent writers, but a memtable
//! has a single owner and would not benefit.
//!
//! A tree search touches many cache lines, so point lookups use a hash index instead (`index.rs`). An overwrite never
//! touches the tree. If the new record fits, it takes the place of the old one. Otherwise, the new record is appended
//! and only the index is updated to point to it. A cursor must therefore consult the index for each key in the tree.

mod arena;
mod index;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::base::preload::{CACHE_LINE, preload};
use crate::storage::key::prefix;
use crate::storage::memtable::arena::{Arena, RecordPlace};
use crate::storage::memtable::index::HashIndex;
use crate::storage::record::{self, Record};
use crate::storage::table::filter;

/// The maximum number of record references in a leaf.
const LEAF: usize = 128;
/// The number of records that a cursor preloads at a time.
const PRELOADED: usize = 8;

/// The position of a record and the [`prefix`] of its key.
#[derive(Clone, Copy, Debug, Hash)]
struct RecordRef {
    prefix: u64,
    place: RecordPlace,
}

#[derive(Clone, Debug, Hash)]
pub struct Memtable {
    records: Arena,
    /// The leaves, sorted by key. No leaf is empty.
    leaves: Vec<Vec<RecordRef>>,
    /// One bound for each leaf. Every bound but the first is a lower bound on the keys in its leaf and an upper bound
    /// on the keys in the previous leaf.
    bounds: Vec<RecordRef>,
    /// The newest record for each key, indexed by the key's [hash](filter::hash).
    newest: HashIndex,
    /// Whether the tree may refer to records that have been superseded.
    has_relocations: bool,
}

impl Memtable {
    /// Returns an empty memtable that is expected to grow to about `bytes` bytes.
    pub fn new(bytes: u64) -> Memtable {
        Memtable {
            records: Arena::default(),
            leaves: Vec::new(),
            bounds: Vec::new(),
            newest: HashIndex::new(bytes),
            has_relocations: false,
        }
    }

    /// Adds a record, replacing any record with the same key.
    pub fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        let (hash, record) = (filter::hash(key), (key, value));
        match self.lookup(key, hash) {
            Some((place, old)) if record::len(record) <= record::len((key, old)) => {
                self.records.overwrite(place, record);
            }
            Some((place, _)) => {
                self.newest.relocate(hash, place, self.records.push(record));
                self.has_relocations = true;
            }
            None => {
                let place = self.records.push(record);
                self.newest.insert(hash, place);
                self.sort_in(key, RecordRef { prefix: prefix(key), place });
            }
        }
    }

    /// Adds a new key to the tree.
    fn sort_in(&mut self, key: &[u8], slot: RecordRef) {
        let Some((leaf, at)) = self.find(key) else {
            self.leaves.push(alloc::vec![slot]);
            self.bounds.push(slot);
            return;
        };
        let slots = &mut self.leaves[leaf];
        if slots.len() < LEAF {
            slots.insert(at, slot);
            return;
        }
        // If keys are inserted in ascending order, this split leaves every leaf full.
        let mut upper = Vec::with_capacity(LEAF);
        upper.extend(slots.drain(if at == LEAF { LEAF } else { LEAF / 2 }..));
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
    #[inline]
    pub fn get(&self, key: &[u8], hash: u64) -> Option<Option<&[u8]>> {
        self.lookup(key, hash).map(|(_, value)| value)
    }

    /// Returns the position and the value of the newest record for `key`.
    #[inline]
    fn lookup(&self, key: &[u8], hash: u64) -> Option<(RecordPlace, Option<&[u8]>)> {
        self.newest.find(hash, |place| {
            let (found, value) = self.records.get(place);
            (found == key).then_some((place, value))
        })
    }

    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    /// Takes over the unused memory of a frozen memtable.
    pub fn take_spare(&mut self, frozen: &mut Memtable) {
        self.records.take_spare(&mut frozen.records);
    }

    /// Takes over the memory of a flushed memtable, but keeps at most `bytes_max` unused bytes.
    pub fn recycle(&mut self, flushed: Memtable, bytes_max: u64) {
        self.records.recycle(flushed.records, bytes_max);
    }

    fn record(&self, slot: RecordRef) -> Record<'_> {
        self.records.get(slot.place)
    }

    /// Returns the position of the newest record with the same key as `slot`.
    fn newest_of(&self, slot: RecordRef) -> RecordPlace {
        if !self.has_relocations {
            return slot.place;
        }
        let (key, _) = self.record(slot);
        self.lookup(key, filter::hash(key)).expect("every key in the tree is in the index").0
    }

    fn compare(&self, slot: RecordRef, prefix: u64, key: &[u8]) -> Ordering {
        slot.prefix.cmp(&prefix).then_with(|| self.record(slot).0.cmp(key))
    }

    /// Returns the index of the leaf for `key` and the number of smaller keys in that leaf. Returns `None` only if
    /// there are no leaves.
    fn find(&self, key: &[u8]) -> Option<(usize, usize)> {
        let prefix = prefix(key);
        let at_or_before =
            self.bounds.partition_point(|bound| self.compare(*bound, prefix, key) != Ordering::Greater);
        let leaf = at_or_before.saturating_sub(1);
        let slots = self.leaves.get(leaf)?;
        preload(slots.iter().step_by(CACHE_LINE / size_of::<RecordRef>()).map(|slot| slot.prefix));
        Some((leaf, slots.partition_point(|slot| self.compare(*slot, prefix, key) == Ordering::Less)))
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
        self.head.map(|place| self.table.records.get(place))
    }

    /// Moves to the first key at or after `from`.
    pub fn seek(&mut self, from: &[u8]) {
        (self.leaf, self.at) = self.table.find(from).unwrap_or((0, 0));
        self.settle();
    }

    pub fn advance(&mut self) {
        self.at += 1;
        self.settle();
        if self.at.is_multiple_of(PRELOADED) {
            let next = self.table.leaves.get(self.leaf).and_then(|slots| slots.get(self.at..)).unwrap_or(&[]);
            preload(next.iter().take(PRELOADED).map(|&slot| self.table.record(slot).0.len() as u64));
        }
    }

    /// Moves to the next leaf if the current one is exhausted, then looks up the record at the cursor.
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
    use crate::base::sorted::SortedMap;
    use proptest::prelude::*;

    type Model = SortedMap<Vec<u8>, Option<Vec<u8>>>;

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
            let (mut table, mut model) = (Memtable::new(0), Model::new());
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
        let mut table = Memtable::new(0);
        table.insert(b"first", Some(b"1"));
        table.insert(b"second", Some(b"2"));
        let hash = filter::hash(b"second");
        table.newest.insert(hash, table.records.push((b"twin", Some(b"3"))));
        let values = [&b"second"[..], b"twin", b"third"].map(|key| table.get(key, hash));
        assert_eq!(values, [Some(Some(&b"2"[..])), Some(Some(&b"3"[..])), None]);
    }

    #[test]
    fn an_overwrite_that_fits_takes_no_space_and_leaves_clones_unchanged() {
        let mut table = Memtable::new(0);
        table.insert(b"key", Some(b"old"));
        let (clone, hash) = (table.clone(), filter::hash(b"key"));
        for (value, moves) in [(Some("new"), false), (Some(""), false), (None, false), (Some("longer"), true)]
        {
            let value = value.map(str::as_bytes);
            table.insert(b"key", value);
            assert_eq!((table.get(b"key", hash), table.has_relocations), (Some(value), moves));
        }
        assert_eq!(clone.get(b"key", hash), Some(Some(&b"old"[..])));
    }

    #[test]
    fn a_memtable_handles_long_values_and_ascending_or_descending_inserts() {
        for falling in [false, true] {
            let (mut table, mut model) = (Memtable::new(0), Model::new());
            for n in 0..2000u32 {
                let key = if falling { 2000 - n } else { n }.to_be_bytes();
                let value = alloc::vec![n as u8; if n % 500 == 0 { 2 * arena::CHUNK } else { 100 }];
                table.insert(&key, Some(&value));
                model.insert(key.to_vec(), Some(value));
            }
            assert_eq!(table.leaves.len(), if falling { 31 } else { 2000usize.div_ceil(LEAF) });
            let targets: Vec<_> = (0..2000u32).step_by(97).map(|n| n.to_be_bytes().to_vec()).collect();
            check(table, &model, &targets);
        }
    }
}
