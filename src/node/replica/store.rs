//! This node's stored sibling sets and the Merkle forest that summarises them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec::{BorrowDecode, Encode};
use crate::base::id::Slot;
use crate::base::invariant::Broken;
use crate::base::limits::SLOTS;
use crate::base::recent::Recent;
use crate::base::time::{Duration, WallTime};
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::{Actor, Dot};
use crate::causal::siblings::{Siblings, SiblingsOf, SiblingsRef, Value};
use crate::disk::Disk;
use crate::node::replica::fingerprint::fingerprint;
use crate::node::replica::floor::Floor;
use crate::node::replica::ingest::Ingestion;
use crate::node::replica::keyspace;
use crate::node::replica::saved_trees::SavedTrees;
use crate::node::replica::unsynced::Unsynced;
use crate::quorum::register::Promise;
use crate::repair::merkle::Forest;
use crate::repair::refetch::Place;
use crate::ring::slots::SlotSet;
use crate::ring::token::slot_of;
use crate::storage::{self, Engine, OnDamage, Position, ReadError, WriteError};

/// The typical size of a stored key's clock and version headers.
const METADATA_BYTES: usize = 64;

/// The number of bytes that take about as long to read as one more entry.
pub const ENTRY_BYTES: usize = 4 << 10;

/// The number of bytes of saved trees that take about as long to load as one entry takes to count.
const LOADED_AS_ONE: u64 = 32;
/// [`Store::count`] exceeds its limit by up to this factor in order to finish a slot.
pub const COUNT_OVERRUN: usize = 8;
/// The shortest lifetime whose index entry is [rounded](rounded_expiry). Shorter ones cannot pile up for long.
const ROUNDED_FROM: Duration = Duration::from_secs(600);

/// The sibling sets on this node's disk, by key.
#[derive(Clone, Debug, Hash)]
pub struct Store {
    pub(in crate::node) engine: Engine,
    pub(in crate::node) forest: Forest,
    pub(in crate::node) saved: SavedTrees,
    pub(in crate::node) ingestion: Ingestion,
    /// The place from which the trees have not been computed since startup, if any.
    uncounted: Option<Place>,
    /// Whether some trees have to be recomputed because of damage.
    pub(in crate::node) awaits_recount: bool,
    /// A lower bound on the times in the expiry index. Without it, every scan of the index would have to skip all the
    /// deleted entries that compaction has not dropped yet.
    pub(in crate::node) expires_from: WallTime,
    /// Whether the index of deleted keys is known to be empty, which saves a scan for the same reason.
    pub(in crate::node) is_all_swept: bool,
    /// The index of deleted keys has no entries before this engine key.
    pub(in crate::node) unswept_from: Vec<u8>,
    pub(in crate::node) floor: Floor,
    pub(in crate::node) fence: FenceState,
    /// The most recently read [promise records](crate::node::replica::promises).
    pub(in crate::node) promises: Recent<Bytes, Option<Promise>>,
    unsynced: Unsynced,
    pub(in crate::node) unsynced_hints: Unsynced,
    /// The position of the latest durable write of a key or of a sweep's floor since startup.
    last_durable: Option<Position>,
    scratch: Scratch,
}

/// The store's in-memory state for the [fence](crate::node::replica::fence).
#[derive(Clone, Debug, Default, Hash)]
pub struct FenceState {
    /// The fence, or `None` if it has not been read since startup.
    pub ballot: Option<RegisterBallot>,
    /// Whether the fence has been raised but could not be written to the log.
    pub is_unrecorded: bool,
    /// The highest ballot that this replica has promised since startup.
    pub promised: RegisterBallot,
}

/// Buffers for encoding keys and values, and for reading a value before it is modified. The contents are meaningless
/// between calls, so hashes and clones ignore them.
#[derive(Debug, Default)]
struct Scratch {
    value: Vec<u8>,
    key: Vec<u8>,
    stored: Vec<u8>,
}

/// A key's stored value, in a buffer that [`Store::put_back`] returns to the store.
pub struct Stored {
    bytes: Vec<u8>,
    is_there: bool,
    /// The key's floor: the series below which this node has every write to the key.
    pub floor: u32,
}

impl Stored {
    /// Returns the stored siblings, or an empty set if nothing is stored.
    pub fn siblings(&self) -> Result<SiblingsRef<'_>, StoreError> {
        let siblings = self.is_there.then(|| keyspace::decode_value(&self.bytes)).transpose();
        Ok(siblings.map_err(|_| StoreError::Damaged)?.unwrap_or_else(|| SiblingsRef::missing(self.floor)))
    }
}

impl Clone for Scratch {
    fn clone(&self) -> Scratch {
        Scratch::default()
    }
}

impl Hash for Scratch {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// An error that prevented a sibling set from being stored. In every case, the stored data is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreError {
    /// The stored copy is damaged, so new data cannot be merged into it.
    Damaged,
    /// The engine has too much background work pending.
    Overloaded,
    /// The disk is full.
    Full,
    /// The merged set would exceed the per-key limits.
    TooLarge,
    /// The engine has failed, and the node is about to halt.
    Poisoned,
}

impl From<WriteError> for StoreError {
    fn from(error: WriteError) -> StoreError {
        match error {
            WriteError::Poisoned => StoreError::Poisoned,
            WriteError::Overloaded => StoreError::Overloaded,
            WriteError::Full => StoreError::Full,
            WriteError::TooLarge => StoreError::TooLarge,
        }
    }
}

/// What [`Store::save`] needs to know about the siblings that it replaces.
#[derive(Clone, Copy, Debug, Default)]
pub struct Previous {
    fingerprint: Option<u128>,
    ends: Option<WallTime>,
    bytes: usize,
}

impl Previous {
    pub fn of<V: Value>(siblings: &SiblingsOf<V>) -> Previous {
        Previous { fingerprint: fingerprint(siblings), ends: siblings.ends(), bytes: siblings.value_bytes() }
    }
}

/// The result of a merge.
pub struct Merged {
    pub changed: bool,
    /// A log position covering the key's data: once the log is durable up to this position, so is the data.
    pub position: Position,
    /// The siblings that were stored before the merge, without their values, or `None` if the received data covers
    /// them.
    pub beside: Option<Box<Siblings>>,
    /// An empty sibling set with this node's floor, present if the received data belongs to a deleted key whose
    /// tombstone has been removed. Merging this set removes the sender's copy of the data.
    pub swept: Option<Siblings>,
}

impl Store {
    /// Creates a store for a newly opened engine. Spends about as much time on the Merkle trees as it takes to read
    /// `max` entries; [`Store::count`] has to do the rest.
    pub fn new(engine: Engine, max: usize, disk: &mut dyn Disk) -> Result<Store, ReadError> {
        let mut store = Store::over(engine, disk);

        store.saved = SavedTrees::open(&mut store.engine, disk);
        store.count(max, disk)?;
        Ok(store)
    }

    /// Discards any saved trees of a newly opened store, and starts to compute the trees as [`Store::new`] would.
    pub fn discard_trees(&mut self, max: usize, disk: &mut dyn Disk) -> Result<(), ReadError> {
        if !self.saved.is_loading() && !self.saved.is_complete() {
            return Ok(());
        }
        self.saved.keep(None, &mut self.engine);
        (self.forest, self.uncounted) = (Forest::default(), Some(Place::default()));
        self.count(max, disk)
    }

    /// Loads the next part of the saved trees or, without those, computes the trees for about `max` more entries.
    /// Computed trees omit damaged keys, so the other replicas treat those keys as missing and send their own copies.
    pub fn count(&mut self, max: usize, disk: &mut dyn Disk) -> Result<(), ReadError> {
        if self.saved.load(
            (max as u64).saturating_mul(LOADED_AS_ONE),
            &mut self.forest,
            &mut self.engine,
            disk,
        ) {
            self.uncounted = None;
        }
        if let Some(first) = self.next_counted().cloned() {
            // After an error, the slot starts over, because its tree may already include some of the keys.
            self.uncounted = Some((first.0, Bytes::default()));
            let limits = (max, max.max(1).saturating_mul(COUNT_OVERRUN));
            self.uncounted = self.compute_trees((&first, Slot(SLOTS - 1)), limits, disk)?;
            self.awaits_recount |= self.engine.is_damaged();
        }
        Ok(())
    }

    /// Returns the place that the next call to [`Store::count`] scans first, unless that call loads saved trees.
    pub fn next_counted(&self) -> Option<&Place> {
        self.uncounted.as_ref().filter(|_| !self.saved.is_loading())
    }

    /// Returns whether any trees have yet to be loaded or computed. Until all trees are ready, the forest does not
    /// reflect the data.
    pub fn is_counting(&self) -> bool {
        self.uncounted.is_some()
    }

    /// Returns the Merkle forest if it is known to match the data that can be read now.
    pub fn current_forest(&self) -> Option<&Forest> {
        (!self.is_counting() && !self.awaits_recount && !self.engine.is_damaged()).then_some(&self.forest)
    }

    /// Returns the Merkle forest if it is known to match the data, and no more data is waiting to be ingested.
    pub fn exact_forest(&self) -> Option<&Forest> {
        self.current_forest().filter(|_| !self.ingestion.is_pending())
    }

    /// Starts or continues saving the trees if they are exact, and abandons the saved trees otherwise. Returns whether
    /// another call is needed to finish saving them.
    pub fn keep_trees(&mut self) -> bool {
        if !self.saved.is_loading() || self.engine.is_damaged() {
            // Saved trees that outlived an ingestion would list missing keys, and transfers would skip those keys.
            let is_exact = self.exact_forest().is_some() && !self.engine.has_unpinned();
            self.saved.keep(is_exact.then_some(&self.forest), &mut self.engine);
        }
        self.saved.is_saving()
    }

    /// Opens a disk solely to read its data. The Merkle forest is not built, so only [`Store::load`],
    /// [`Store::appended`] and the functions that load hints work.
    pub fn look(config: storage::Config, disk: &mut dyn Disk) -> Result<Store, storage::OpenError> {
        let (engine, _) = Engine::open_keeping(config, &keyspace::IRREPLACEABLE, disk)?;
        Ok(Store::over(engine, disk))
    }

    /// Rereads any blocks known to be damaged, in case they have become readable, and creates a store with an empty
    /// forest.
    fn over(mut engine: Engine, disk: &mut dyn Disk) -> Store {
        engine.look_again(disk);
        let floor = Floor::load(&mut engine, disk);
        Store {
            engine,
            forest: Forest::default(),
            saved: SavedTrees::default(),
            ingestion: Ingestion::default(),
            uncounted: Some(Place::default()),
            awaits_recount: false,
            expires_from: WallTime(0),
            is_all_swept: false,
            unswept_from: Vec::new(),
            floor,
            fence: FenceState::default(),
            promises: Recent::default(),
            unsynced: Unsynced::default(),
            unsynced_hints: Unsynced::default(),
            last_durable: None,
            scratch: Scratch::default(),
        }
    }

    /// Returns the log's end position.
    pub fn appended(&self) -> Position {
        self.engine.appended()
    }

    /// Returns a key's floor: the series below which this node has every write to that key.
    pub fn floor_of(&self, key: &[u8]) -> u32 {
        self.floor.of(slot_of(key))
    }

    /// Logs the floor's present slots, after their data. Returns false if the write fails, in which case a restart
    /// withholds the floor from any new slots until the next sweep.
    pub fn record_floor(&mut self, disk: &mut dyn Disk) -> bool {
        self.floor.series() == 0 || self.floor.record(&mut self.engine, disk).is_ok()
    }

    /// Adopts the floor of a sweep, whose record at `position` must be durable. The record counts as a write of keys,
    /// because the other replicas rely on it when they remove their tombstones.
    pub fn adopt_floor(&mut self, floor: Floor, position: Position) {
        (self.floor, self.last_durable) = (floor, self.last_durable.max(Some(position)));
    }

    /// Withdraws the floor from `slots` and syncs the log.
    pub fn withdraw_floor(&mut self, slots: &SlotSet, disk: &mut dyn Disk) -> Result<(), StoreError> {
        if !disk.responds() || !self.engine.pin_ingestions(disk) {
            return Err(StoreError::Overloaded);
        }
        let mut floor = self.floor.clone();
        floor.withdraw(slots);
        floor.record(&mut self.engine, disk)?;
        self.engine.sync_now(disk)?;
        self.floor = floor;
        Ok(())
    }

    /// Discards the floor and any comparison that would have raised it, and syncs the log.
    pub fn discard_floor(&mut self, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.engine.put(keyspace::COMPARED, None, disk)?;
        Floor::default().record(&mut self.engine, disk)?;
        self.floor = Floor::default();
        Ok(self.engine.sync_now(disk)?)
    }

    /// Returns the floor's series, regardless of which slots the floor applies to.
    pub fn floor_series(&self) -> u32 {
        self.floor.series()
    }

    /// Returns a key's stored siblings, or an empty set if nothing is stored.
    pub fn load(&mut self, key: &[u8], disk: &mut dyn Disk) -> Result<Siblings, StoreError> {
        let found = self.with_key(data_key(key), |store, engine_key| {
            store.engine.get_with(engine_key, disk, |bytes| keyspace::decode_value(bytes))
        });
        let found = found.map_err(|_| StoreError::Damaged)?;
        let found = found.transpose().map_err(|_| StoreError::Damaged)?;
        Ok(found.unwrap_or_else(|| Siblings::missing(self.floor_of(key))))
    }

    /// Applies `look` to a key's stored siblings in place, without copying them.
    pub fn look_at<T>(
        &mut self,
        key: &[u8],
        disk: &mut dyn Disk,
        look: impl Fn(&SiblingsRef) -> T,
    ) -> Result<T, StoreError> {
        let found = self.with_key(data_key(key), |store, engine_key| {
            store
                .engine
                .get_with(engine_key, disk, |bytes| keyspace::decode_value(bytes).map(|held| look(&held)))
        });
        match found {
            Ok(None) => Ok(look(&SiblingsRef::missing(self.floor_of(key)))),
            Ok(Some(Ok(seen))) => Ok(seen),
            Ok(Some(Err(_))) | Err(_) => Err(StoreError::Damaged),
        }
    }

    /// Reads the current value of a key in `slot` before a write changes it.
    pub fn read_out(&mut self, slot: Slot, key: &[u8], disk: &mut dyn Disk) -> Result<Stored, StoreError> {
        let mut bytes = core::mem::take(&mut self.scratch.stored);
        bytes.clear();
        let data_key = |buffer: &mut Vec<u8>| keyspace::data_key(slot, key, buffer);
        let found = self.with_key(data_key, |store, engine_key| {
            store.engine.get_with(engine_key, disk, |value| bytes.extend_from_slice(value))
        });
        let is_there = found.map_err(|_| StoreError::Damaged)?.is_some();
        Ok(Stored { bytes, is_there, floor: self.floor.of(slot) })
    }

    /// Takes back the buffer that [`Store::read_out`] lent to the caller.
    pub fn put_back(&mut self, stored: Stored) {
        self.scratch.stored = stored.bytes;
    }

    /// Encodes an engine key into the key buffer and passes the key to `act`.
    pub(in crate::node) fn with_key<T>(
        &mut self,
        encode: impl FnOnce(&mut Vec<u8>),
        act: impl FnOnce(&mut Store, &[u8]) -> T,
    ) -> T {
        let mut key = core::mem::take(&mut self.scratch.key);
        key.clear();
        encode(&mut key);
        let result = act(self, &key);
        self.scratch.key = key;
        result
    }

    /// Returns whether a key's latest state would survive a crash.
    pub fn is_durable(&self, key: &[u8]) -> bool {
        !self.unsynced.contains(key)
    }

    /// Returns the position of the latest durable write of a key or of a sweep's floor since startup.
    pub fn last_durable(&self) -> Option<Position> {
        self.last_durable
    }

    /// Records that the log is durable up to `durable`.
    pub fn note_durable(&mut self, durable: Position) {
        self.last_durable = self.unsynced.note_durable(durable).or(self.last_durable);
        self.unsynced_hints.note_durable(durable);
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        let (durable, appended) = (self.engine.durable(), self.engine.appended());
        self.unsynced.invariants(durable, appended)?;
        self.unsynced_hints.invariants(durable, appended)
    }

    /// Rejects a write other than a delete while the disk is [short of space](Engine::is_short_of_space). `news` is the
    /// data that the write brings.
    pub fn admit(&self, news: &Siblings) -> Result<(), StoreError> {
        if self.engine.is_short_of_space() && !news.is_deleted() { Err(StoreError::Full) } else { Ok(()) }
    }

    /// Replaces a key's stored siblings. If `after` is empty, nothing is stored for the key.
    pub fn save(
        &mut self,
        key: &Bytes,
        before: Previous,
        after: &Siblings,
        disk: &mut dyn Disk,
    ) -> Result<Position, StoreError> {
        let slot = slot_of(key);
        // The index entry is written first so that a crash cannot leave an expiring key unindexed. An extension of the
        // lifetime needs no entry, because the node moves the existing entry when it is due.
        let is_indexed =
            |ends| before.ends.is_some_and(|before| (self.expires_from..=ends).contains(&before));
        if let Some(ends) = after.ends().filter(|&ends| !is_indexed(ends)) {
            // Most keys are written only once, and an exact entry never has to move.
            let at = before.fingerprint.map_or(ends, |_| rounded_expiry(key, after.last_stamp(), ends));
            self.index_expiry(key, at, disk)?;
        }
        if is_swept_later(after) {
            self.index_for_sweep(key, disk)?;
        }
        let data_key = |buffer: &mut Vec<u8>| keyspace::data_key(slot, key, buffer);
        let position = self.with_key(data_key, |store, key| {
            store.engine.note_resize(key, before.bytes, after.value_bytes());
            match after.is_empty() {
                true => Ok(store.engine.put(key, None, disk)?),
                false => store.write(key, after, disk).map(|(_, position)| position),
            }
        })?;
        self.update_tree(slot, key, before.fingerprint, fingerprint(after));
        self.unsynced.insert(key.clone(), position);
        Ok(position)
    }

    /// Makes the node check at time `at` whether `key` has expired.
    pub fn index_expiry(&mut self, key: &[u8], at: WallTime, disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.expires_from = self.expires_from.min(at);
        self.engine.put(&keyspace::expiry_key(at, key), Some(&[]), disk)?;
        Ok(())
    }

    /// Makes the next sweep examine `key`.
    pub fn index_for_sweep(&mut self, key: &[u8], disk: &mut dyn Disk) -> Result<(), StoreError> {
        self.is_all_swept = false;
        let index_key = |buffer: &mut Vec<u8>| keyspace::deleted_key(key, buffer);
        self.with_key(index_key, |store, index_key| {
            if index_key < store.unswept_from.as_slice() {
                store.unswept_from = index_key.to_vec();
            }
            store.engine.put(index_key, Some(&[]), disk)
        })?;
        Ok(())
    }

    pub fn unindex_for_sweep(&mut self, key: &[u8], disk: &mut dyn Disk) -> Result<(), StoreError> {
        let index_key = |buffer: &mut Vec<u8>| keyspace::deleted_key(key, buffer);
        self.with_key(index_key, |store, index_key| store.engine.put(index_key, None, disk))?;
        Ok(())
    }

    /// Deletes a key and its clock, as if the key had never been written.
    pub fn remove(&mut self, key: &Bytes, disk: &mut dyn Disk) -> Result<(), StoreError> {
        let before = Previous::of(&self.load(key, disk)?);
        self.with_key(data_key(key), |store, engine_key| store.engine.put(engine_key, None, disk))?;
        self.engine.note_obsolete(before.bytes + METADATA_BYTES);
        self.update_tree(slot_of(key), key, before.fingerprint, None);
        Ok(())
    }

    /// Updates the trees, in memory and on disk, directly after a write to `key`.
    fn update_tree(&mut self, slot: Slot, key: &[u8], before: Option<u128>, after: Option<u128>) {
        // A count that has stopped inside a slot keeps that slot's tree, and adds the remaining keys later.
        let awaits_count = |(at, next): &Place| *at == slot && !next.is_empty() && **next <= *key;
        if !self.uncounted.as_ref().is_some_and(awaits_count) {
            let leaf = self.forest.update(slot, key, before, after);
            self.saved.note(slot, leaf, &self.forest, &mut self.engine);
        }
        self.ingestion.note_write(slot, key);
    }

    /// Merges `news` into a key's stored siblings. `life` is this node's current life. If `news` covers a write from
    /// that life but the stored siblings do not, `missing` is set to that write's dot. The merge fails with
    /// the error in `admitted` only if it would change the key.
    pub fn merge(
        &mut self,
        key: &Bytes,
        news: &Siblings,
        admitted: Result<(), StoreError>,
        life: Actor,
        missing: &mut Option<Dot>,
        disk: &mut dyn Disk,
    ) -> Result<Merged, StoreError> {
        // Known data is stored again if a table repair may drop it, because the sender relies on this copy.
        let data_key = |buffer: &mut Vec<u8>| keyspace::data_key(slot_of(key), key, buffer);
        let is_at_risk =
            self.engine.is_damaged() && self.with_key(data_key, |it, key| it.engine.is_at_risk(key, disk));
        let (ahead, before, merged, beside, swept) = self.look_at(key, disk, |held| {
            let is_nothing = held.is_empty() && news.is_empty();
            let merged = (!is_nothing && !held.knows(news) || is_at_risk && !held.is_empty()).then(|| {
                let mut merged = news.clone();
                merged.join(held);
                merged
            });
            let ahead = news.clock().ahead_of(held.clock(), life);
            let is_swept = merged.is_none() && held.is_empty() && !news.is_empty();
            let swept = is_swept.then(|| held.to_owned());
            (ahead, Previous::of(held), merged, held.beside(news).map(Box::new), swept)
        })?;
        *missing = ahead;
        let Some(merged) = merged else {
            return Ok(Merged { changed: false, position: self.engine.appended(), beside, swept });
        };
        if !merged.is_valid() {
            return Err(StoreError::TooLarge);
        }
        admitted?;
        let position = self.save(key, before, &merged, disk)?;
        Ok(Merged { changed: true, position, beside, swept })
    }

    /// Hands a key from a transfer to the [ingestion](Ingestion), unless the key needs an ordinary merge. Returns
    /// whether the ingestion has taken the key.
    pub fn stage(
        &mut self,
        entry: (Slot, &[u8], &Siblings),
        rewritten_max: u64,
        disk: &mut dyn Disk,
    ) -> bool {
        let (slot, _, news) = entry;
        let is_plain = news.ballot().is_none() && news.ends().is_none() && !news.is_empty();
        is_plain
            && !is_swept_later(news)
            && !self.engine.is_short_of_space()
            && self.current_forest().is_some()
            && self.floor.of(slot) == 0
            && self.ingestion.add(entry, rewritten_max, &mut self.engine, disk)
    }

    /// Recomputes the Merkle trees for slots `first` to `last`, skipping damaged entries. A single scan covers all the
    /// slots, because most slots in a damaged range are empty and scanning each one separately would reread every
    /// table. Stops after about `max` entries and returns the first slot, if any, whose tree has not been recomputed.
    pub fn recount(
        &mut self,
        (first, last): (Slot, Slot),
        max: usize,
        disk: &mut dyn Disk,
    ) -> Result<Option<Slot>, ReadError> {
        if let Some((_, key)) = self.uncounted.as_mut().filter(|(slot, _)| (first..=last).contains(slot)) {
            *key = Bytes::default();
        }
        let left = self.compute_trees((&(first, Bytes::default()), last), (max, usize::MAX), disk)?;
        Ok(left.map(|(slot, _)| slot))
    }

    /// Like [`Store::recount`], but can start inside a slot, and stops inside one after `hard_max` entries.
    fn compute_trees(
        &mut self,
        (first, last): (&Place, Slot),
        (max, hard_max): (usize, usize),
        disk: &mut dyn Disk,
    ) -> Result<Option<Place>, ReadError> {
        let (from, to) = (keyspace::place(first), keyspace::slot_range(last).1);
        let (mut next, mut entries, mut left) = (first.0.0 + u16::from(!first.1.is_empty()), 0, None);
        let forest = &mut self.forest;
        self.engine.visit(&from, &to, OnDamage::SkipKeys, disk, &mut |engine_key, value| {
            let Some((slot, key)) = keyspace::parse_data_key(engine_key) else { return true };
            if slot.0 < next && entries >= hard_max {
                left = Some((slot, Bytes::new(key)));
                return false;
            }
            if slot.0 >= next {
                if entries >= max {
                    left = Some((slot, Bytes::default()));
                    return false;
                }
                forest.forget(next..slot.0 + 1);
                next = slot.0 + 1;
            }
            add_to_forest(forest, engine_key, value);
            entries += weight(value.len());
            true
        })?;
        let end = left.as_ref().map_or(last.0 + 1, |(slot, _)| slot.0);
        self.forest.forget(next..end.max(next));
        Ok(left)
    }

    /// Reads one of the node's own notes. Returns the default value if the note is missing.
    pub(in crate::node) fn note<T: Default + for<'a> BorrowDecode<'a, ()>>(
        &mut self,
        engine_key: &[u8],
        disk: &mut dyn Disk,
    ) -> Result<T, StoreError> {
        let bytes = self.engine.get(engine_key, disk).map_err(|_| StoreError::Damaged)?;
        let note = bytes.map(|bytes| keyspace::decode_value(&bytes)).transpose();
        Ok(note.map_err(|_| StoreError::Damaged)?.unwrap_or_default())
    }

    /// Writes a value and returns its encoded length and log position.
    pub(in crate::node) fn write<T: Encode>(
        &mut self,
        engine_key: &[u8],
        value: &T,
        disk: &mut dyn Disk,
    ) -> Result<(usize, Position), StoreError> {
        let bytes = &mut self.scratch.value;
        bytes.clear();
        keyspace::encode_value(value, bytes);
        Ok((bytes.len(), self.engine.put(engine_key, Some(bytes), disk)?))
    }

    /// Calls `each` on the keys in a range until it returns false. Millions of removed entries may await compaction, so
    /// the scan also stops once it has skipped many of them. In that case, returns the engine key at which to resume.
    pub fn scan_index(
        &mut self,
        from: &[u8],
        to: &[u8],
        skipped_max: usize,
        disk: &mut dyn Disk,
        mut each: impl FnMut(&[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let (mut skipped, mut rest) = (0, None);
        self.engine.visit_all(from, to, OnDamage::Fail, disk, &mut |key, value| {
            if value.is_some() {
                return each(key);
            }
            skipped += 1;
            rest = (skipped > skipped_max).then(|| key.to_vec());
            rest.is_none()
        })?;
        Ok(rest)
    }

    /// Calls `each` on every entry in a range, in key order, until `each` returns false.
    pub fn scan_with(
        &mut self,
        on_damage: OnDamage,
        from: &[u8],
        to: &[u8],
        disk: &mut dyn Disk,
        mut each: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ReadError> {
        self.engine.visit(from, to, on_damage, disk, &mut each)
    }
}

/// Returns the number of entries that a value of `bytes` bytes counts as when the work in a step is limited.
pub fn weight(bytes: usize) -> usize {
    1 + bytes / ENTRY_BYTES
}

/// Returns the time for the index entry of a key that was `written` at that time and expires at `ends`. The result is
/// early by up to a quarter of the lifetime, so that successive writes share an entry. With exact times, every `SET`
/// that is followed by `EXPIRE` would leave an entry behind for a whole lifetime.
pub fn rounded_expiry(key: &[u8], written: WallTime, ends: WallTime) -> WallTime {
    let lifetime = ends.0.saturating_sub(written.0);
    if lifetime < ROUNDED_FROM.0 {
        return ends;
    }
    // Each key has its own offset, or the entries of all keys would fall due together.
    WallTime(ends.0 - ends.0.wrapping_add(checksum(0, key)) % (1 << (lifetime / 4).ilog2()))
}

/// Returns whether a key belongs in the index of keys that await a sweep.
pub fn is_swept_later<V: Value>(siblings: &SiblingsOf<V>) -> bool {
    siblings.is_deleted() && !siblings.is_empty()
        || siblings.clock().is_long()
        || siblings.has_deleted_counters()
}

fn add_to_forest(forest: &mut Forest, engine_key: &[u8], value: &[u8]) {
    let parsed = keyspace::parse_data_key(engine_key);
    if let (Some((slot, key)), Ok(siblings)) = (parsed, keyspace::decode_value::<SiblingsRef>(value)) {
        forest.update(slot, key, None, fingerprint(&siblings));
    }
}

fn data_key(key: &[u8]) -> impl FnOnce(&mut Vec<u8>) {
    move |buffer| keyspace::data_key(slot_of(key), key, buffer)
}

#[cfg(test)]
mod tests {
    use crate::base::bytes::Bytes;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::Actor;
    use crate::node::testing::Bench;

    #[test]
    fn an_index_scan_pauses_among_removed_entries_and_misses_no_key() {
        let Bench { mut replica, mut disk, .. } = Bench::new(1);
        for number in 0..10 {
            let value = [3, 9].contains(&number).then_some(&[][..]);
            replica.store.engine.put(&[200, number], value, &mut disk).expect("writable");
        }
        let (mut next, mut steps) = (Some(alloc::vec![200]), alloc::vec![]);
        while let Some(from) = next {
            let mut found = None;
            let each = |key: &[u8]| found.replace(key[1]).is_none();
            next = replica.store.scan_index(&from, &[201], 3, &mut disk, each).expect("readable");
            steps.push(found);
        }
        assert_eq!(steps, [Some(3), None, Some(9)]);
    }

    fn large_value() -> Option<Bytes> {
        Some(Bytes::new(&alloc::vec![7; Bench::new(1).shared.config.storage.memtable_bytes as usize / 128]))
    }

    /// Replaces the value of each key.
    fn write_all(bench: &mut Bench, writes: impl Iterator<Item = (usize, Option<Bytes>)>) {
        for (key, value) in writes {
            let (key, actor) =
                (Bytes::new(&(key as u64).to_be_bytes()), Actor { node: NodeId(99), epoch: 1 });
            bench.act(|replica, ctx| {
                let mut siblings = replica.store.load(&key, ctx.disk).expect("the disk works");
                siblings.write(actor, &siblings.clock().clone(), WallTime(1), value);
                replica.merge(&key, &siblings, ctx).expect("stored");
            });
            bench.sync();
        }
    }

    /// Returns whether a reclamation is due after `writes` to a table of 32 large and 468 small values.
    fn reclaims_after(writes: impl Iterator<Item = (usize, Option<Bytes>)>) -> bool {
        let (mut bench, large) = (Bench::new(1), large_value());
        write_all(
            &mut bench,
            (0..500).map(|key| (key, if key < 32 { large.clone() } else { Some("1".into()) })),
        );
        bench.reopen();
        write_all(&mut bench, writes);
        bench.replica.store.engine.reclaim()
    }

    #[test]
    fn a_reclamation_depends_on_the_size_of_the_deleted_values_and_not_on_their_number() {
        assert_eq!([0..32, 32..500].map(|keys| reclaims_after(keys.map(|key| (key, None)))), [true, false]);
    }

    /// A reclamation rewrites the whole store. Overwrites do not need one, because they trigger ordinary compactions.
    #[test]
    fn only_the_space_of_values_that_have_reached_a_table_is_reclaimed() {
        let (large, small, new) = (large_value(), Some(Bytes::from("small")), 1000usize);
        let half = large.as_ref().map(|large| Bytes::new(&large[..large.len() / 2]));
        for (steps, is_due) in [
            (&[(0, &large)][..], false),
            (&[(0, &half)], false),
            (&[(0, &small)], true),
            (&[(0, &large), (0, &None)], true),
            (&[(0, &None), (new, &large)], true),
            (&[(new, &large), (new, &None)], false),
        ] {
            let of_key = |key: usize| steps.iter().map(move |&(first, value)| (first + key, value.clone()));
            assert_eq!(reclaims_after((0..32).flat_map(of_key)), is_due);
        }
    }
}
