//! [`SavedTrees`]: keeps the Merkle trees on disk, so that a node need not read its data after a restart or a crash.
//!
//! Each write adds the new value of its leaf to the engine's [journal](crate::storage::Journal), which always describes
//! exactly the writes on disk. To keep the journal short, the node alternates between two journals. When one has grown
//! to a few times the size of the forest, the node starts the other and copies the forest into it, one tree per write.
//! Until the copy is complete, a restart needs both journals; afterwards, it needs only the newer one.
//!
//! ```text
//! slot u16 | bitmap of leaves u16 | the value of each of these leaves u64        (little-endian)
//! ```
//!
//! While a table is damaged, the trees may not match the data, and a repair changes data without using the log. The
//! node therefore abandons the journal and starts a new one once its trees are exact again. If the node restarts in the
//! meantime, it has to [recompute](crate::node::repair::recount) the trees.

use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::disk::Disk;
use crate::node::replica::keyspace::TREES;
use crate::repair::merkle::{Forest, LEAVES};
use crate::storage::{Engine, Position};

/// The entry that marks the end of the copy.
const COPIED: [u8; 4] = [0xff, 0xff, 0, 0];
/// The size of a full journal, as a multiple of the size of the copy. A larger value makes writes cheaper and restarts
/// slower.
const GROWTH: u64 = 4;
/// The minimum size of a full journal, in bytes.
const FULL_MIN: u64 = 16 << 10;
/// The number of trees per call to [`SavedTrees::keep`].
const COPIED_AT_ONCE: usize = 256;

const _: () = assert!(LEAVES == u16::BITS as usize && SLOTS < u16::MAX);

#[derive(Clone, Debug, Default, Hash)]
pub struct SavedTrees {
    /// The index in [`TREES`] of the current journal.
    current: usize,
    /// The next slot to copy; `None` if no copy is in progress.
    next: Option<Slot>,
    /// The size at which the current journal is full, in bytes.
    full: u64,
    /// Whether the journals describe the whole forest.
    is_complete: bool,
    /// The log position at which the journal was abandoned; `None` once a new one has been started.
    abandoned: Option<Position>,
}

impl SavedTrees {
    /// Returns the forest of a newly opened engine and resumes its journal, provided that the journals are intact and
    /// describe all of the engine's data.
    pub fn load(engine: &mut Engine, disk: &mut dyn Disk) -> Option<(SavedTrees, Forest)> {
        let [first, second] = TREES.map(|prefix| engine.read_journal(prefix, disk).unwrap_or_default());
        let current = usize::from(second.0.last > first.0.last);
        let ((newer, bytes), (older, older_bytes)) =
            if current == 0 { (first, second) } else { (second, first) };
        if newer.last != engine.appended() {
            return None;
        }
        let mut forest = Forest::default();
        let is_copied = apply(&bytes, &mut forest)?;
        if !is_copied {
            forest = Forest::default();
            if older.last != newer.after || !apply(&older_bytes, &mut forest)? {
                return None;
            }
            apply(&bytes, &mut forest)?;
        }
        engine.resume_journal(newer);
        let next = (!is_copied).then_some(Slot(0));
        Some((SavedTrees { current, next, full: full(&forest), is_complete: true, abandoned: None }, forest))
    }

    /// Records the new value of a leaf. Must directly follow the write that changed the leaf.
    pub fn note(&mut self, slot: Slot, (leaf, value): (usize, u64), forest: &Forest, engine: &mut Engine) {
        if engine.journal().is_some() {
            add(slot, 1 << leaf, [value], engine);
            self.copy(1, forest, engine);
        }
    }

    /// Saves the next part of the forest if a copy is due. `forest` is `None` if the trees may not match the data.
    pub fn keep(&mut self, forest: Option<&Forest>, engine: &mut Engine) {
        let Some(forest) = forest else {
            let abandoned = self.abandoned.unwrap_or_else(|| engine.abandon_journal(TREES[0]));
            return *self = SavedTrees { abandoned: Some(abandoned), ..SavedTrees::default() };
        };
        if engine.journal().is_none() {
            *self = SavedTrees { next: Some(Slot(0)), ..SavedTrees::default() };
            engine.begin_journal(TREES[self.current]);
        }
        // Every log frame adds a page, so the journal also fills up while no keys are written.
        if !engine.is_full() && !engine.is_page_pending() {
            self.copy(COPIED_AT_ONCE, forest, engine);
        }
    }

    /// Returns whether further calls to [`SavedTrees::keep`] are needed to save the forest.
    pub fn is_saving(&self) -> bool {
        !self.is_complete && self.next.is_some()
    }

    /// Returns the log position that must be durable before any data changes without passing through the log.
    pub fn abandoned(&self) -> Position {
        self.abandoned.unwrap_or_default()
    }

    /// Switches journals if the current one is full. Continues the copy in progress, if any, with up to `trees` trees.
    fn copy(&mut self, trees: usize, forest: &Forest, engine: &mut Engine) {
        if self.next.is_none() && engine.journal().is_some_and(|journal| journal.weight >= self.full) {
            (self.current, self.next) = (1 - self.current, Some(Slot(0)));
            engine.begin_journal(TREES[self.current]);
        }
        let Some(first) = self.next else { return };
        let mut slots = forest.slots_from(first);
        for slot in slots.by_ref().take(trees) {
            let leaves = forest.leaves(slot);
            let bitmap = (0..LEAVES).fold(0, |bitmap, leaf| bitmap | u16::from(leaves[leaf] != 0) << leaf);
            add(slot, bitmap, leaves.into_iter().filter(|&value| value != 0), engine);
        }
        self.next = slots.next();
        if self.next.is_none() {
            engine.add_to_journal(&COPIED);
            (self.is_complete, self.full) = (true, full(forest));
        }
    }
}

fn add(slot: Slot, bitmap: u16, values: impl IntoIterator<Item = u64>, engine: &mut Engine) {
    engine.add_to_journal(&(u32::from(bitmap) << 16 | u32::from(slot.0)).to_le_bytes());
    values.into_iter().for_each(|value| engine.add_to_journal(&value.to_le_bytes()));
}

/// Applies a journal's entries to `forest`. Returns whether the journal contains a complete copy, or `None` if it is
/// malformed.
fn apply(mut bytes: &[u8], forest: &mut Forest) -> Option<bool> {
    let mut is_copied = false;
    while !bytes.is_empty() {
        let head: &[u8; 4];
        (head, bytes) = bytes.split_first_chunk()?;
        is_copied |= *head == COPIED;
        let (slot, bitmap) =
            (Slot(u16::from_le_bytes([head[0], head[1]])), u16::from_le_bytes([head[2], head[3]]));
        let mut leaves = forest.leaves(slot);
        for leaf in (0..LEAVES).filter(|leaf| bitmap & 1 << leaf != 0) {
            let value;
            (value, bytes) = bytes.split_first_chunk()?;
            leaves[leaf] = u64::from_le_bytes(*value);
        }
        forest.set(slot, leaves);
    }
    Some(is_copied)
}

/// Returns the size at which a journal that begins with a copy of `forest` is full.
fn full(forest: &Forest) -> u64 {
    let size = |leaves: [u64; LEAVES]| 4 + 8 * leaves.iter().filter(|&&value| value != 0).count() as u64;
    FULL_MIN.max(GROWTH * forest.trees().map(|(_, leaves)| size(leaves)).sum::<u64>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn the_journal_stays_short_while_no_keys_are_written() {
        let Bench { mut replica, mut disk, .. } = Bench::new(1);
        for _ in 0..1_000 {
            replica.store.keep_trees();
            let engine = &mut replica.store.engine;
            engine.put(b"\x02note", Some(b"value"), &mut disk).expect("the disk has space");
            engine.sync_now(&mut disk).expect("the disk works");
            assert!(engine.journal().is_some_and(|journal| journal.weight < 2 * FULL_MIN));
        }
    }
}
