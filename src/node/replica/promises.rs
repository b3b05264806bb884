//! Stores this replica's promises for registers ([`Promise`]).

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;
use crate::disk::Disk;
use crate::node::replica::store::{Store, StoreError, is_swept_later};
use crate::node::replica::{fence, keyspace};
use crate::quorum::register::Promise;
use crate::storage::{OnDamage, ReadError};

/// The number of bytes of block cache per cached promise record. This ratio makes the two caches scale together.
const CACHE_BYTES_PER_RECORD: u64 = 2_048;

/// Loads the promise for a register whose stored state is `held`.
pub fn load(
    key: &[u8],
    held: &Siblings,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<Promise, StoreError> {
    let (promise, fence) = (recorded(key, held, store, disk)?, fence::load(store, disk)?);
    let copied = held.ballot().filter(|&own| own < fence).unwrap_or(promise.copied);
    Ok(Promise { least: promise.least.max(fence), copied })
}

fn recorded(
    key: &[u8],
    held: &Siblings,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<Promise, StoreError> {
    match record(key, store, disk)? {
        Some(promise) => Ok(promise),
        // The register may have been removed, along with its promise.
        None if held.is_empty() => Ok(Promise { least: swept(store, disk)?, ..Promise::default() }),
        None => Ok(Promise::default()),
    }
}

/// Returns a register's promise record. Records are cached because every vote needs one, they rarely change, and
/// reading one usually requires a table lookup.
fn record(key: &[u8], store: &mut Store, disk: &mut dyn Disk) -> Result<Option<Promise>, StoreError> {
    if let Some(&record) = store.promises.get(key) {
        return Ok(record);
    }
    let promise_key = |buffer: &mut _| keyspace::promise_key(key, buffer);
    let bytes = store.with_key(promise_key, |store, engine_key| store.engine.get(engine_key, disk));
    let record = bytes.map_err(|_| StoreError::Damaged)?.map(|bytes| keyspace::decode_value(&bytes));
    let record = record.transpose().map_err(|_| StoreError::Damaged)?;
    let count = store.engine.config().cache_bytes / CACHE_BYTES_PER_RECORD;
    store.promises.insert(Bytes::new(key), record, count as usize);
    Ok(record)
}

pub fn save(key: &[u8], promise: &Promise, store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
    store.fence.promised = store.fence.promised.max(promise.least);
    store.promises.remove(key);
    let promise_key = |buffer: &mut _| keyspace::promise_key(key, buffer);
    store.with_key(promise_key, |store, engine_key| store.write(engine_key, promise, disk)).map(drop)
}

/// Records that a merge is about to replace a register's state with `news`, for which this replica has not voted.
pub fn note_copy(
    key: &Bytes,
    news: &Siblings,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<(), StoreError> {
    let Some(copied) = news.ballot() else { return note_removal(key, news, store, disk) };
    let held = store.load(key, disk)?;
    // If the merge leaves the key empty, no sweep would ever remove the record.
    if held.ballot() >= Some(copied) || !held.yields_to(news) {
        return Ok(());
    }
    let promise = load(key, &held, store, disk)?;
    if held.is_empty() {
        // If the merge fails, only a sweep can remove the record.
        store.index_for_sweep(key, disk)?;
    }
    save(key, &Promise { copied, ..promise }, store, disk)
}

/// Prepares for a merge with `news` from a replica that may have swept the key. A replica that accepts a state also
/// promises the next ballot, and that promise must outlive the state.
fn note_removal(
    key: &Bytes,
    news: &Siblings,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<(), StoreError> {
    if !news.versions().is_empty() || !news.parts().is_empty() {
        return Ok(());
    }
    let Some(own) = store.look_at(key, disk, |held| held.ballot().filter(|_| held.yields_to(news)))? else {
        return Ok(());
    };
    let promise = load(key, &store.load(key, disk)?, store, disk)?;
    store.index_for_sweep(key, disk)?;
    save(key, &Promise { least: promise.least.max(own.next()), ..promise }, store, disk)
}

/// Removes a key and, if the key `is_strong`, its promise. A proposal made before the removal must not resurrect the
/// register, so the replica continues to ignore older ballots, even if only some of these writes succeed.
pub fn remove(
    key: &Bytes,
    is_strong: bool,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<(), StoreError> {
    if !is_strong {
        return store.remove(key, disk);
    }
    let held = store.load(key, disk)?;
    let promise = load(key, &held, store, disk)?;
    let least = promise.least.max(held.ballot().map_or_default(RegisterBallot::next));
    // If the promise outlasts the key, only a sweep can find it. A deleted key is in the sweep's index already.
    let is_live = !held.is_empty() && !is_swept_later(&held);
    if is_live {
        store.index_for_sweep(key, disk)?;
    }
    if least > swept(store, disk)? {
        store.write(keyspace::SWEPT_BALLOT, &least, disk)?;
    }
    if !held.is_empty() {
        if least > promise.least {
            save(key, &Promise { least, ..promise }, store, disk)?;
        }
        store.remove(key, disk)?;
    }
    store.promises.remove(key);
    let promise_key = |buffer: &mut _| keyspace::promise_key(key, buffer);
    store.with_key(promise_key, |store, engine_key| store.engine.put(engine_key, None, disk))?;
    if is_live { store.unindex_for_sweep(key, disk) } else { Ok(()) }
}

fn swept(store: &mut Store, disk: &mut dyn Disk) -> Result<RegisterBallot, StoreError> {
    store.note(keyspace::SWEPT_BALLOT, disk)
}

/// Returns a series higher than that of any register removed by this replica or by the sources of its slots. Revisions
/// of a missing register resume from the returned series.
pub fn swept_series(store: &mut Store, disk: &mut dyn Disk) -> Result<u32, StoreError> {
    Ok(store.floor.series().max(store.note(keyspace::SWEPT_SERIES, disk)?))
}

/// Returns the keys whose readable promises have yet to be [dissolved](RegisterBallot::dissolved).
pub fn undissolved(store: &mut Store, disk: &mut dyn Disk) -> Result<Vec<Bytes>, ReadError> {
    let ((from, to), mut keys) = (keyspace::promises_range(), Vec::new());
    store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |engine_key, value| {
        if keyspace::decode_value::<Promise>(value).is_ok_and(|promise| promise.dissolved() != promise) {
            keys.extend(keyspace::parse_promise_key(engine_key).map(Bytes::new));
        }
        true
    })?;
    Ok(keys)
}

/// [Dissolves](RegisterBallot::dissolved) the promises for `keys` and those that apply to all registers.
pub fn dissolve(keys: &[Bytes], store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
    for key in keys {
        if let Some(promise) = record(key, store, disk)? {
            save(key, &promise.dissolved(), store, disk)?;
        }
    }
    // The log carries these two notes if they exist, so a damaged table cannot hide them and must not delay the node.
    let least = swept(store, disk).unwrap_or_default();
    if least.dissolved() != least {
        store.write(keyspace::SWEPT_BALLOT, &least.dissolved(), disk)?;
    }
    fence::dissolve(store, disk)
}

/// Discards the series recorded by [`inherit_swept`], because it is meaningless in another cluster, or on the other
/// side of a forced layout.
pub fn forget_swept_series(store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
    store.engine.put(keyspace::SWEPT_SERIES, None, disk)?;
    Ok(())
}

/// Records the [`swept_series`] of a replica that sends slots to this node. The node cannot always adopt this series as
/// its floor, because a floor also asserts that the node has all older writes.
pub fn inherit_swept(series: u32, store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
    if series > store.floor.series() && series > swept_series(store, disk)? {
        store.write(keyspace::SWEPT_SERIES, &series, disk)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn a_replica_remembers_the_highest_series_that_its_sources_have_swept() {
        Bench::new(3).act(|replica, ctx| {
            for series in [7, 5] {
                inherit_swept(series, &mut replica.store, ctx.disk).expect("the disk works");
                assert_eq!(swept_series(&mut replica.store, ctx.disk).ok(), Some(7));
            }
        });
    }

    #[test]
    fn no_promise_of_a_dissolved_cluster_binds_the_survivor() {
        let ballot = RegisterBallot { newest: 7, oldest: 7, ..RegisterBallot::default() };
        let keys = ["strong:kept", "strong:removed", "strong:other"].map(Bytes::from);
        Bench::new(3).act(|replica, ctx| {
            let store = &mut replica.store;
            for key in &keys[..2] {
                save(key, &Promise { least: ballot, copied: ballot }, store, ctx.disk)
                    .expect("the disk works");
            }
            remove(&keys[1], true, store, ctx.disk).expect("the disk works");
            fence::raise(store, ctx);
            let due = undissolved(store, ctx.disk).expect("the disk works");
            dissolve(&due, store, ctx.disk).expect("the disk works");
            assert_eq!(store.fence.promised.newest, 0);
            store.fence = Default::default();
            for key in &keys {
                let promise = load(key, &Siblings::default(), store, ctx.disk).expect("the disk works");
                assert_eq!((promise.least.newest, promise.copied.newest), (0, 0), "{key:?}");
            }
        });
    }

    #[test]
    fn the_promise_for_a_removed_register_remains_in_force() {
        let mut bench = Bench::new(3);
        let ballot = |round| RegisterBallot { round, ..RegisterBallot::default() };
        let (removed, other) = (Bytes::from("strong:a"), Bytes::from("strong:b"));
        bench.act(|replica, ctx| {
            let least = |key: &Bytes, store: &mut Store, disk: &mut dyn Disk| {
                load(key, &Siblings::default(), store, disk).expect("the disk works").least
            };
            let store = &mut replica.store;
            for (key, round) in [(&removed, 9), (&other, 5)] {
                let promise = Promise { least: ballot(round), ..Promise::default() };
                save(key, &promise, store, ctx.disk).expect("the disk works");
                remove(key, true, store, ctx.disk).expect("the disk works");
            }
            assert_eq!(least(&removed, store, ctx.disk), ballot(9));
            assert!(least(&other, store, ctx.disk) >= ballot(5));
        });
    }
}
