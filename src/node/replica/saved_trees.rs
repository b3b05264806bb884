//! [`SavedTrees`]: keeps the Merkle trees on disk, so that a node need not read its data after a restart or a crash.
//!
//! Each write records the change to its leaf in the engine's [journal](crate::storage::Journal), which always describes
//! exactly the writes on disk. To keep the journal short, the node alternates between two journals. When one has grown
//! to a few times the size of the forest, the node starts the other and copies the forest into it, one tree per write.
//! Until the copy is complete, a restart needs both journals; afterwards, it needs only the newer one.
//!
//! ```text
//! slot u16 | bitmap of leaves u16 | an amount to add to each of these leaves u64        (little-endian)
//! ```
//!
//! An entry of the copy has the top bit of its slot set. Such an entry first clears its own tree and those that the
//! copy has skipped since its previous entry.
//!
//! Changes can be recorded without knowing the trees. After a restart, the node therefore serves requests at once and
//! reads the journals in small steps.
//!
//! Table repair and [ingestion](crate::node::replica::ingest) change data without using the log. The node therefore
//! abandons the journal beforehand and starts a new one once its trees are exact again. If the node restarts in the
//! meantime, it has to [recompute](crate::node::repair::recount) the trees. Damage to the log cannot revive the
//! abandoned journal, because the engine does not open a store whose log ends before such a change.

use alloc::vec::Vec;

use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::disk::Disk;
use crate::node::replica::keyspace::TREES;
use crate::repair::merkle::{Forest, LEAVES};
use crate::storage::{Engine, Journal, Position};

/// The flag that marks an entry of the copy. The copy ends with an entry for the slot after the last one.
const COPY: u16 = 1 << 15;
/// The size of a full journal, as a multiple of the size of the copy. A larger value makes writes cheaper and loading
/// slower.
const GROWTH: u64 = 4;
/// The minimum size of a full journal, in bytes.
const FULL_MIN: u64 = 16 << 10;
/// The number of trees per call to [`SavedTrees::keep`].
const COPIED_AT_ONCE: usize = 256;

const _: () = assert!(LEAVES == u16::BITS as usize && SLOTS < COPY);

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
    loading: Option<Loading>,
}

/// The progress of reading the journals after a restart.
#[derive(Clone, Debug, Default, Hash)]
struct Loading {
    /// The journals that remain to be read, newest first: the part read so far and the extent at startup.
    journals: Vec<(Journal, Journal)>,
    forest: Forest,
    /// The first slot that the copy in the journal being read has not reached.
    reached: u16,
    /// Whether any journal has contained a complete copy.
    is_complete: bool,
}

impl SavedTrees {
    /// Resumes the journal of a newly opened engine, provided that the journal describes the latest write.
    pub fn open(engine: &mut Engine, disk: &mut dyn Disk) -> SavedTrees {
        let mut found = TREES.map(|prefix| engine.find_journal(prefix, disk));
        let end = |index: usize| found[index].as_ref().map(|journal| journal.last);
        let current = usize::from(end(1) > end(0));
        let Some(newer) = found[current].take().filter(|newer| newer.last == engine.appended()) else {
            return SavedTrees::default();
        };
        let older = found[1 - current].take().filter(|older| older.last == newer.after);
        engine.resume_journal(newer.clone());
        let journals = [newer].into_iter().chain(older).map(|stored| (stored.rewound(), stored)).collect();
        SavedTrees {
            current,
            loading: Some(Loading { journals, ..Loading::default() }),
            ..SavedTrees::default()
        }
    }

    /// Returns whether further calls to [`SavedTrees::load`] are needed.
    pub fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    /// Reads about `weight` more bytes of the journals. The call that finishes adds the saved trees to `forest`, which
    /// must hold the changes since startup, and returns true. If the journals prove unusable, they are abandoned.
    pub fn load(
        &mut self,
        weight: u64,
        forest: &mut Forest,
        engine: &mut Engine,
        disk: &mut dyn Disk,
    ) -> bool {
        let Some(mut loading) = self.loading.take() else { return false };
        while let Some((mut read, stored)) = loading.journals.pop() {
            if !engine
                .read_journal((&mut read, &stored), weight, disk, &mut |page| loading.apply(page).is_some())
            {
                break;
            }
            if read.last < stored.last {
                loading.journals.push((read, stored));
                self.loading = Some(loading);
                return false;
            }
            if loading.journals.is_empty() && loading.is_complete {
                loading.forest.absorb(forest);
                *forest = loading.forest;
                self.next = (loading.reached <= SLOTS).then_some(Slot(0));
                (self.is_complete, self.full) = (true, full(forest).saturating_sub(read.weight));
                return true;
            }
            loading.reached = 0;
        }
        self.keep(None, engine);
        false
    }

    /// Records a change to a leaf. Must directly follow the write that changed the leaf.
    pub fn note(&mut self, slot: Slot, (leaf, change): (usize, u64), forest: &Forest, engine: &mut Engine) {
        if engine.journal().is_some() {
            add(slot.0, 1 << leaf, [change], engine);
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

    /// Returns whether the journals describe the whole forest.
    pub fn is_complete(&self) -> bool {
        self.is_complete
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
        if self.is_loading() {
            return;
        }
        if self.next.is_none() && engine.journal().is_some_and(|journal| journal.weight >= self.full) {
            (self.current, self.next) = (1 - self.current, Some(Slot(0)));
            engine.begin_journal(TREES[self.current]);
        }
        let Some(first) = self.next else { return };
        let mut slots = forest.slots_from(first);
        for slot in slots.by_ref().take(trees) {
            let leaves = forest.leaves(slot);
            let bitmap = (0..LEAVES).fold(0, |bitmap, leaf| bitmap | u16::from(leaves[leaf] != 0) << leaf);
            add(COPY | slot.0, bitmap, leaves.into_iter().filter(|&value| value != 0), engine);
            // The slots that follow may be empty now, but a write can fill them before the copy continues.
            self.next = Some(Slot(slot.0 + 1));
        }
        if slots.next().is_none() {
            add(COPY | SLOTS, 0, [], engine);
            engine.forget_journal(TREES[1 - self.current]);
            (self.next, self.is_complete, self.full) = (None, true, full(forest));
        }
    }
}

fn add(slot: u16, bitmap: u16, values: impl IntoIterator<Item = u64>, engine: &mut Engine) {
    engine.add_to_journal(&(u32::from(bitmap) << 16 | u32::from(slot)).to_le_bytes());
    values.into_iter().for_each(|value| engine.add_to_journal(&value.to_le_bytes()));
}

impl Loading {
    /// Applies the entries of a page. Returns `None` if the page is malformed.
    fn apply(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            let head: &[u8; 4];
            (head, bytes) = bytes.split_first_chunk()?;
            let (flagged, mut bitmap) =
                (u16::from_le_bytes([head[0], head[1]]), u16::from_le_bytes([head[2], head[3]]));
            let slot = Some(flagged & !COPY).filter(|&slot| slot <= SLOTS)?;
            if flagged & COPY != 0 {
                // A restart makes the copy start over, so its slots do not always ascend.
                self.forest.forget(self.reached.min(slot)..slot + 1);
                self.reached = slot + 1;
                self.is_complete |= slot == SLOTS;
            }
            while bitmap != 0 {
                let value;
                (value, bytes) = bytes.split_first_chunk()?;
                self.forest.add(Slot(slot), bitmap.trailing_zeros() as usize, u64::from_le_bytes(*value));
                bitmap &= bitmap - 1;
            }
        }
        Some(())
    }
}

/// Returns the size at which a journal that begins with a copy of `forest` is full.
fn full(forest: &Forest) -> u64 {
    let size = |leaves: [u64; LEAVES]| 4 + 8 * leaves.iter().filter(|&&value| value != 0).count() as u64;
    FULL_MIN.max(GROWTH * forest.trees().map(|(_, leaves)| size(leaves)).sum::<u64>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::node::replica::store::Store;
    use crate::node::testing::{Bench, written};

    /// Few slots are in use, so writes often fill or empty the slots ahead of a copy in progress.
    #[test]
    fn the_saved_trees_match_the_data_after_any_write() {
        let mut bench = Bench::new(1);
        bench.replica.store.keep_trees();
        for turn in 0..1_500u32 {
            let mixed = turn.wrapping_mul(0x9e37_79b9) >> 20;
            let key = Bytes::from(alloc::format!("{}", mixed % 24).as_str());
            bench.act(|replica, ctx| match mixed / 24 % 2 {
                0 => replica.store.remove(&key, ctx.disk).expect("the disk has space"),
                _ => drop(replica.merge(&key, &written("value"), ctx).expect("the disk has space")),
            });
            bench.sync();
            let store = &bench.replica.store;
            if store.saved.next.is_some() || turn % 50 == 0 {
                let reopened = Store::new(store.engine.clone(), 1 << 20, &mut bench.disk).expect("readable");
                assert!(reopened.saved.is_complete(), "turn {turn}");
                assert_eq!(reopened.forest, store.forest, "turn {turn}");
            }
        }
    }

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

    #[test]
    fn a_journal_is_unusable_if_a_page_is_missing_or_rejected() {
        let Bench { mut replica, mut disk, .. } = Bench::new(1);
        let engine = &mut replica.store.engine;
        engine.begin_journal(b"\x02j");
        for page in 0..3 {
            engine.add_to_journal(&[page]);
            engine.put(b"\x02note", Some(b"value"), &mut disk).expect("the disk has space");
            engine.sync_now(&mut disk).expect("the disk works");
        }
        let stored = engine.find_journal(b"\x02j", &mut disk).expect("the journal is stored");
        let mut is_usable = |missing: Option<u8>, rejected: Option<u8>| {
            let (mut engine, mut read) = (engine.clone(), stored.rewound());
            if let Some(page) = missing {
                engine.put(&[2, b'j', 0, 0, 0, page], None, &mut disk).expect("the disk has space");
            }
            let mut accepts = |page: &[u8]| page.first().copied() != rejected;
            engine.read_journal((&mut read, &stored), u64::MAX, &mut disk, &mut accepts)
        };
        assert!(is_usable(None, None));
        assert!((0..3).all(|page| !is_usable(Some(page), None) && !is_usable(None, Some(page))));
    }

    #[test]
    fn an_abandoned_journal_is_no_longer_found() {
        let Bench { mut replica, mut disk, .. } = Bench::new(1);
        let engine = &mut replica.store.engine;
        engine.begin_journal(b"\x02j");
        engine.put(b"\x02note", Some(b"value"), &mut disk).expect("the disk has space");
        engine.sync_now(&mut disk).expect("the disk works");
        assert!(engine.find_journal(b"\x02j", &mut disk).is_some());
        engine.abandon_journal(b"\x02j");
        assert!(engine.find_journal(b"\x02j", &mut disk).is_none());
    }
}
