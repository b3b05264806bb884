//! On-disk hints, which the storage engine keeps alongside this node's own data. A hint's engine key consists of the
//! target node and the hinted key.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::disk::Disk;
use crate::node::replica::keyspace;
use crate::node::replica::store::{Store, StoreError};
use crate::repair::hint::{HintIndex, LASTING};
use crate::storage::{OnDamage, Position, ReadError};

#[derive(Clone, Debug, Default, Encode, Decode)]
struct StoredHint {
    /// The wall-clock time at which this node stored the oldest write in the hint, or [`LASTING`].
    since: WallTime,
    siblings: Siblings,
}

/// The result of [`save`].
pub struct Saved {
    /// The combined size of the engine key and the stored value, in bytes.
    pub bytes: usize,
    /// When the oldest write in the hint was stored, or [`LASTING`].
    pub since: WallTime,
    pub position: Position,
}

/// Indexes the readable hints, skipping any that are already indexed.
pub fn index(hints: &mut HintIndex, store: &mut Store, disk: &mut dyn Disk) -> Result<(), ReadError> {
    let (from, to) = keyspace::hint_range();
    store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |engine_key, value| {
        if let Some((target, key)) = keyspace::parse_hint_key(engine_key)
            && !hints.has(target, key)
        {
            // A damaged hint is treated as very old, so the node soon drops it and reports the loss.
            let StoredHint { since, siblings } = keyspace::decode_value(value).unwrap_or_default();
            hints.insert(target, Bytes::new(key), engine_key.len() + value.len(), since);
            if siblings.has_guest_write() {
                hints.mark_needed(target, key);
            }
        }
        true
    })
}

/// Returns the clock of a stored hint, or `None` if the hint is damaged.
pub fn clock(value: &[u8]) -> Option<Clock> {
    keyspace::decode_value(value).ok().map(|hint: StoredHint| hint.siblings.clock().clone())
}

/// Returns whether an encoded hint is [lasting](LASTING).
pub fn lasts(value: &[u8]) -> bool {
    keyspace::decode_value(value).is_ok_and(|hint: StoredHint| hint.since == LASTING)
}

/// Calls `each` with every hint's target, key and clock. The clock is `None` if the hint is damaged.
pub fn each(
    store: &mut Store,
    disk: &mut dyn Disk,
    mut each: impl FnMut(NodeId, &[u8], Option<Clock>),
) -> Result<(), ReadError> {
    let (from, to) = keyspace::hint_range();
    store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |engine_key, value| {
        if let Some((target, key)) = keyspace::parse_hint_key(engine_key) {
            each(target, key, clock(value));
        }
        true
    })
}

/// Returns the target and key of each readable hint for which `is_meant` returns true.
pub fn select(
    store: &mut Store,
    disk: &mut dyn Disk,
    is_meant: impl Fn(&[u8], &Siblings) -> bool,
) -> Result<Vec<(NodeId, Bytes)>, ReadError> {
    let ((from, to), mut found) = (keyspace::hint_range(), Vec::new());
    store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |engine_key, value| {
        if let Some((target, key)) = keyspace::parse_hint_key(engine_key)
            && keyspace::decode_value(value).is_ok_and(|hint: StoredHint| is_meant(key, &hint.siblings))
        {
            found.push((target, Bytes::new(key)));
        }
        true
    })?;
    Ok(found)
}

/// Counts the hints by scanning the disk.
pub fn count(store: &mut Store, disk: &mut dyn Disk) -> usize {
    let mut hints = 0;
    // If the scan fails, only the hints found so far are counted.
    let _ = each(store, disk, |_, _, _| hints += 1);
    hints
}

/// Merges `siblings` into the hint for `target` and `key`. `since` is the current time or [`LASTING`].
pub fn save(
    store: &mut Store,
    target: NodeId,
    key: &[u8],
    siblings: &Siblings,
    since: WallTime,
    disk: &mut dyn Disk,
) -> Result<Saved, StoreError> {
    store.with_key(hint_key(target, key), |store, engine_key| {
        let hint = read(store, engine_key, disk)?;
        let mut hint = hint.unwrap_or(StoredHint { since, siblings: Siblings::default() });
        hint.since = if since == LASTING { LASTING } else { hint.since };
        hint.siblings.merge(siblings);
        if !hint.siblings.is_valid() {
            return Err(StoreError::TooLarge);
        }
        let (bytes, position) = store.write(engine_key, &hint, disk)?;
        store.unsynced_hints.insert(Bytes::new(key), position);
        Ok(Saved { bytes: engine_key.len() + bytes, since: hint.since, position })
    })
}

/// Replaces the hint for `target` and `key` with one that never expires.
pub fn replace(
    store: &mut Store,
    target: NodeId,
    key: &[u8],
    siblings: Siblings,
    disk: &mut dyn Disk,
) -> Result<Saved, StoreError> {
    store.with_key(hint_key(target, key), |store, engine_key| {
        let (bytes, position) = store.write(engine_key, &StoredHint { since: LASTING, siblings }, disk)?;
        store.unsynced_hints.insert(Bytes::new(key), position);
        Ok(Saved { bytes: engine_key.len() + bytes, since: LASTING, position })
    })
}

/// Returns the siblings in the hint for `target` and `key`, or an empty set if there is no such hint.
pub fn load(
    store: &mut Store,
    target: NodeId,
    key: &[u8],
    disk: &mut dyn Disk,
) -> Result<Arc<Siblings>, StoreError> {
    let hint = store.with_key(hint_key(target, key), |store, engine_key| read(store, engine_key, disk));
    Ok(Arc::new(hint?.unwrap_or_default().siblings))
}

/// Returns whether there is a hint for `target` and `key` that the node never drops.
pub fn is_lasting(store: &mut Store, target: NodeId, key: &[u8], disk: &mut dyn Disk) -> bool {
    let hint = store.with_key(hint_key(target, key), |store, engine_key| read(store, engine_key, disk));
    hint.is_ok_and(|hint| hint.is_some_and(|hint| hint.since == LASTING))
}

/// Returns the merged siblings of all hints that this node keeps for `key` on behalf of any of the `targets`.
pub fn load_all(
    store: &mut Store,
    key: &[u8],
    targets: &[NodeId],
    disk: &mut dyn Disk,
) -> Result<Siblings, StoreError> {
    let mut hints = Siblings::default();
    for &target in targets {
        hints.merge(&*load(store, target, key, disk)?);
    }
    Ok(hints)
}

/// Like [`load_all`], but skips unreadable hints.
pub fn load_readable(store: &mut Store, key: &[u8], targets: &[NodeId], disk: &mut dyn Disk) -> Siblings {
    let mut hints = Siblings::default();
    for &target in targets {
        if let Ok(hint) = load(store, target, key, disk) {
            hints.merge(&hint);
        }
    }
    hints
}

/// Deletes a hint.
pub fn remove(
    store: &mut Store,
    target: NodeId,
    key: &[u8],
    disk: &mut dyn Disk,
) -> Result<Position, StoreError> {
    Ok(store.with_key(hint_key(target, key), |store, engine_key| store.engine.put(engine_key, None, disk))?)
}

fn read(store: &mut Store, engine_key: &[u8], disk: &mut dyn Disk) -> Result<Option<StoredHint>, StoreError> {
    let found = store.engine.get_with(engine_key, disk, |bytes| keyspace::decode_value(bytes));
    found.map_err(|_| StoreError::Damaged)?.transpose().map_err(|_| StoreError::Damaged)
}

fn hint_key(target: NodeId, key: &[u8]) -> impl FnOnce(&mut Vec<u8>) {
    move |buffer| keyspace::hint_key(target, key, buffer)
}
