//! [`HashIndex`]: finds a key's newest record in a memtable, usually with a single cache miss.
//!
//! The index uses linear probing. Each entry is one word: part of the key's hash (the *tag*) and the position of the
//! record. The tag also determines where probing starts, so the index can grow without reading any records. A large
//! index is divided into shards that grow separately, which limits the work that a single write can trigger.

use alloc::vec::Vec;

use crate::storage::memtable::arena::RecordPlace;

/// The expected number of memtable bytes per shard.
const BYTES_PER_SHARD: u64 = 4 << 20;
const SHARDS_MAX: u64 = 256;
const SHARD_ENTRIES_MIN: usize = 16;
const PLACE_MASK: u64 = (1 << RecordPlace::BITS) - 1;
const VACANT: u64 = 0;

#[derive(Clone, Debug, Default, Hash)]
struct IndexShard {
    /// At most three quarters of the entries are in use, so every probe sequence ends at a vacant entry.
    entries: Vec<u64>,
    used: usize,
}

#[derive(Clone, Debug, Hash)]
pub struct HashIndex {
    shards: Vec<IndexShard>,
}

/// Returns the entry for a record. One bit of the tag is always set, so the entry is never [`VACANT`].
fn entry(hash: u64, place: RecordPlace) -> u64 {
    (hash & !PLACE_MASK) | (1 << RecordPlace::BITS) | place.0
}

impl IndexShard {
    /// Follows the probe sequence for `like` and returns the position of the first entry that is vacant or satisfies
    /// `is_match`. The position is out of range if the shard has no entries.
    #[inline]
    fn probe(&self, like: u64, mut is_match: impl FnMut(u64) -> bool) -> usize {
        let len = self.entries.len();
        let mut at = ((u128::from(like & !PLACE_MASK) * len as u128) >> 64) as usize;
        while self.entries.get(at).is_some_and(|&entry| entry != VACANT && !is_match(entry)) {
            at = (at + 1) & (len - 1);
        }
        at
    }

    fn add(&mut self, entry: u64) {
        let at = self.probe(entry, |_| false);
        self.entries[at] = entry;
    }

    fn grow(&mut self) {
        let larger = alloc::vec![VACANT; SHARD_ENTRIES_MIN.max(2 * self.entries.len())];
        let entries = core::mem::replace(&mut self.entries, larger);
        entries.into_iter().filter(|&entry| entry != VACANT).for_each(|entry| self.add(entry));
    }
}

impl HashIndex {
    /// Returns an empty index for a memtable of about `bytes` bytes.
    pub fn new(bytes: u64) -> HashIndex {
        let shards = (bytes / BYTES_PER_SHARD).clamp(1, SHARDS_MAX);
        HashIndex { shards: alloc::vec![IndexShard::default(); shards as usize] }
    }

    fn shard(&self, hash: u64) -> usize {
        ((u64::from(hash as u32) * self.shards.len() as u64) >> 32) as usize
    }

    /// Calls `check` with the position of each record whose key may have the given hash. Returns the first `Some`.
    #[inline]
    pub fn find<T>(&self, hash: u64, mut check: impl FnMut(RecordPlace) -> Option<T>) -> Option<T> {
        let (tag, mut found) = (entry(hash, RecordPlace(0)), None);
        self.shards[self.shard(hash)].probe(tag, |entry| {
            if entry & !PLACE_MASK == tag {
                found = check(RecordPlace(entry & PLACE_MASK));
            }
            found.is_some()
        });
        found
    }

    /// Adds the first record for a key.
    pub fn insert(&mut self, hash: u64, place: RecordPlace) {
        let shard = self.shard(hash);
        let shard = &mut self.shards[shard];
        shard.used += 1;
        if 4 * shard.used > 3 * shard.entries.len() {
            shard.grow();
        }
        shard.add(entry(hash, place));
    }

    /// Records that a key's newest record is now at `to` instead of `from`.
    pub fn relocate(&mut self, hash: u64, from: RecordPlace, to: RecordPlace) {
        let (shard, old) = (self.shard(hash), entry(hash, from));
        let shard = &mut self.shards[shard];
        let at = shard.probe(old, |entry| entry == old);
        assert_eq!(shard.entries[at], old, "the old record must be in the index");
        shard.entries[at] = entry(hash, to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::checksum::mix;

    #[test]
    fn every_record_is_found_even_if_hashes_collide() {
        let spread: fn(u64) -> u64 = |n| mix(0, n);
        for hash in [spread, |n| mix(0, n % 7), |_| 0, |_| u64::MAX] {
            let mut index = HashIndex::new(3 * BYTES_PER_SHARD);
            let has = |index: &HashIndex, n, place| {
                index.find(hash(n), |found| (found == RecordPlace(place)).then_some(())).is_some()
            };
            assert!(!has(&index, 0, 0));
            (0..300).for_each(|n| index.insert(hash(n), RecordPlace(n)));
            for n in (0..300).step_by(2) {
                index.relocate(hash(n), RecordPlace(n), RecordPlace(PLACE_MASK - n));
            }
            for n in 0..300 {
                assert_eq!((has(&index, n, n), has(&index, n, PLACE_MASK - n)), (n % 2 == 1, n % 2 == 0));
            }
        }
    }
}
