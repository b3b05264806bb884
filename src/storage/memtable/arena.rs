//! [`Arena`]: the memory that holds a memtable's records.
//!
//! Records are stored back to back in large chunks, so a write normally needs no allocation. A flushed memtable passes
//! its chunks on to its successors. Returning tens of megabytes to the operating system instead would stall the node
//! for milliseconds, and the next memtable would take a page fault for every page.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::storage::record::{self, Record};

const OFFSET_BITS: u32 = 16;
/// The chunk size, in bytes. A longer record gets its own chunk.
pub const CHUNK: usize = 1 << OFFSET_BITS;

/// The position of a record: the number of its chunk, followed by its offset in the chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RecordPlace(pub u64);

impl RecordPlace {
    /// The number of bits in use, which is enough for a terabyte of chunks.
    pub const BITS: u32 = 40;

    fn split(self) -> (usize, usize) {
        ((self.0 >> OFFSET_BITS) as usize, self.0 as usize % CHUNK)
    }
}

/// Empty chunks. Like the unused capacity of a `Vec`, they are neither cloned nor hashed.
#[derive(Debug, Default)]
struct SpareChunks(Vec<Vec<u8>>);

impl Clone for SpareChunks {
    fn clone(&self) -> SpareChunks {
        SpareChunks::default()
    }
}

impl Hash for SpareChunks {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Arena {
    chunks: Vec<Vec<u8>>,
    spare: SpareChunks,
}

impl Arena {
    /// Stores a record and returns its position.
    pub fn push(&mut self, record: Record) -> RecordPlace {
        let len = record::len(record);
        if self.chunks.last().is_none_or(|chunk| chunk.len() + len > CHUNK) {
            // The first chunk starts small and grows, because most memtables in a simulation stay small.
            let capacity = if self.chunks.is_empty() { len } else { CHUNK.max(len) };
            let spare = self.spare.0.pop_if(|_| len <= CHUNK);
            self.chunks.push(spare.unwrap_or_else(|| Vec::with_capacity(capacity)));
        }
        let number = self.chunks.len() - 1;
        let chunk = &mut self.chunks[number];
        let place = RecordPlace(((number as u64) << OFFSET_BITS) + chunk.len() as u64);
        record::push(chunk, record);
        place
    }

    #[inline]
    pub fn get(&self, place: RecordPlace) -> Record<'_> {
        let (chunk, at) = place.split();
        record::take(&mut &self.chunks[chunk][at..]).expect("each position points to a record")
    }

    /// Replaces the record at `place` with one that has the same key and an equal or smaller size.
    pub fn overwrite(&mut self, place: RecordPlace, record: Record) {
        let (chunk, at) = place.split();
        record::overwrite(&mut self.chunks[chunk][at..], record);
    }

    /// Takes over the unused chunks of a frozen memtable.
    pub fn take_spare(&mut self, frozen: &mut Arena) {
        self.spare.0.append(&mut frozen.spare.0);
    }

    /// Takes over the chunks of a flushed memtable, but keeps at most `bytes_max` bytes of unused chunks.
    pub fn recycle(&mut self, flushed: Arena, bytes_max: u64) {
        let room = (bytes_max / CHUNK as u64).saturating_sub(self.spare.0.len() as u64);
        for mut chunk in
            flushed.chunks.into_iter().filter(|chunk| chunk.capacity() == CHUNK).take(room as usize)
        {
            chunk.clear();
            self.spare.0.push(chunk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::checksum::state_hash;

    fn fill(arena: &mut Arena, byte: u8) {
        let value = [byte; CHUNK / 3];
        let places: Vec<_> = (0..20u8).map(|n| arena.push((&[n], Some(&value)))).collect();
        for (n, place) in (0..).zip(places) {
            assert_eq!(arena.get(place), (&[n][..], Some(&value[..])));
        }
    }

    #[test]
    fn recycled_chunks_are_reused_and_do_not_affect_the_state() {
        let [mut flushed, mut active, mut next, mut fresh] = [(); 4].map(|()| Arena::default());
        fill(&mut flushed, 1);
        active.recycle(flushed, 4 * CHUNK as u64);
        next.take_spare(&mut active);
        assert_eq!((active.spare.0.len(), next.spare.0.len()), (0, 4));
        assert_eq!(state_hash(&next), state_hash(&fresh));
        fill(&mut next, 2);
        fill(&mut fresh, 2);
        assert_eq!((next.spare.0.len(), state_hash(&next)), (0, state_hash(&fresh)));
    }
}
