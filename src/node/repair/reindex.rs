//! Rebuilds the indexes of expiring keys and of keys that await a sweep. No replica can supply these entries, so a
//! table repair drops the ones in a damaged block. Without them, the keys would occupy disk space for ever.
//!
//! The repair first writes a note, so that the work resumes after a crash. Once the damage is gone, the node scans its
//! store in small steps and indexes every key again. A second entry for the same key is harmless.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::causal::siblings::SiblingsRef;
use crate::disk::Disk;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::keyspace;
use crate::node::replica::store::{Store, StoreError, is_swept_later, weight};
use crate::storage::{KeyRange, OnDamage, ReadError};

#[derive(Clone, Debug, Default, Hash)]
pub struct Reindex {
    /// The engine key at which the scan resumes; `None` if the indexes are complete.
    next: Option<Vec<u8>>,
}

impl Reindex {
    /// Starts the scan again if an earlier run did not finish it. The repair of a damaged note starts it too.
    pub fn open(store: &mut Store, disk: &mut dyn Disk) -> Reindex {
        let is_unfinished = store.note(keyspace::REINDEX, disk) != Ok(false);
        Reindex { next: is_unfinished.then(Vec::new) }
    }

    pub fn is_running(&self) -> bool {
        self.next.is_some()
    }

    /// Prepares for a repair that replaces `ranges` with `entries`. The repair bypasses the store, so the entries are
    /// indexed here. Schedules a scan if that fails, or if the repair may drop index entries. These writes must be
    /// durable before the repair.
    pub fn prepare(
        &mut self,
        ranges: &[KeyRange],
        entries: &[(Bytes, Bytes)],
        store: &mut Store,
        disk: &mut dyn Disk,
    ) {
        let mut keys = entries.iter().filter_map(|(engine_key, value)| Indexed::of(engine_key, value));
        if ranges.iter().any(|range| keyspace::touches_indexes(&range.first, &range.last))
            || keys.any(|key| key.index(store, disk).is_err())
        {
            self.next = Some(Vec::new());
            record(store);
        } else if may_have_promises(store, disk) {
            // The repair may drop a register, and then only a sweep can remove its promise.
            self.next = self.next.take().into_iter().chain([keyspace::promises_range().0]).min();
            record(store);
        }
    }

    /// Indexes the next batch of keys. After an error, the next round resumes at the same key.
    pub fn round(&mut self, store: &mut Store, ctx: &mut Context) {
        let Some(from) = self.next.as_ref().filter(|_| !store.engine.is_damaged()) else { return };
        let Ok((keys, next)) = scan(from, ctx.config.limits.recount_entries, store, ctx.disk) else { return };
        let failed = keys.into_iter().find(|key| key.index(store, ctx.disk).is_err());
        self.next = failed.map(|key| key.engine_key).or(next);
        if self.next.is_none() {
            // A note that stays behind only causes another scan after the next restart.
            store.engine.put(keyspace::REINDEX, None, ctx.disk).ok();
            ctx.fact(Fact::IndexesRebuilt);
        }
    }
}

/// Writes the note even if the log rejects other writes. The repair cannot wait for that to end, because the damage may
/// be blocking compaction, and a note that is only in memory would not survive a restart.
fn record(store: &mut Store) {
    let mut note = Vec::new();
    keyspace::encode_value(&true, &mut note);
    store.engine.add_to_frame(keyspace::REINDEX, Some(&note));
}

fn may_have_promises(store: &mut Store, disk: &mut dyn Disk) -> bool {
    let ((from, to), mut found) = (keyspace::promises_range(), false);
    let scanned = store.scan_with(OnDamage::Fail, &from, &to, disk, |_, _| {
        found = true;
        false
    });
    found || scanned.is_err()
}

/// A key that belongs in at least one index.
struct Indexed {
    engine_key: Vec<u8>,
    key: Bytes,
    ends: Option<WallTime>,
    awaits_sweep: bool,
}

impl Indexed {
    fn of(engine_key: &[u8], value: &[u8]) -> Option<Indexed> {
        let (key, ends, awaits_sweep) = match keyspace::parse_data_key(engine_key) {
            Some((_, key)) => {
                let held = keyspace::decode_value::<SiblingsRef>(value).ok()?;
                (key, held.ends(), is_swept_later(&held))
            }
            None => (keyspace::parse_promise_key(engine_key)?, None, true),
        };
        (ends.is_some() || awaits_sweep).then(|| Indexed {
            engine_key: engine_key.to_vec(),
            key: Bytes::new(key),
            ends,
            awaits_sweep,
        })
    }

    fn index(&self, store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
        if let Some(ends) = self.ends {
            store.index_expiry(&self.key, ends, disk)?;
        }
        if self.awaits_sweep { store.index_for_sweep(&self.key, disk) } else { Ok(()) }
    }
}

/// Reads about `max` entries, starting at `from`. Returns the keys to index and the start of the next batch, if any.
/// Skips the indexes themselves, which may grow faster than the scan advances.
fn scan(
    from: &[u8],
    max: usize,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<(Vec<Indexed>, Option<Vec<u8>>), ReadError> {
    let (mut keys, mut done, mut next) = (Vec::new(), 0, None);
    for (start, end) in [keyspace::data_range(), keyspace::promises_range()] {
        if next.is_some() || from >= &end[..] {
            continue;
        }
        store.scan_with(OnDamage::Fail, from.max(&start), &end, disk, |engine_key, value| {
            if done >= max {
                next = Some(engine_key.to_vec());
                return false;
            }
            done += weight(value.len());
            keys.extend(Indexed::of(engine_key, value));
            true
        })?;
    }
    Ok((keys, next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};
    use core::assert_matches;

    #[test]
    fn lost_index_entries_return_even_if_the_node_restarts_before_the_scan() {
        let mut bench = Bench::new(1);
        bench.shared.config.limits.recount_entries = 1;
        let (mut expiring, at) = (written("value"), WallTime(7));
        expiring.expire_at(expiring.versions()[0].dot, Some(at));
        let (mut swept, mut promise) = (Vec::new(), Vec::new());
        keyspace::deleted_key(b"strong:k", &mut swept);
        keyspace::promise_key(b"strong:k", &mut promise);
        let expiry = keyspace::expiry_key(at, b"k");
        bench.act(|replica, ctx| {
            let store = &mut replica.store;
            store.save(&"k".into(), Default::default(), &expiring, ctx.disk).expect("the disk works");
            store.engine.put(&promise, Some(&[]), ctx.disk).expect("the disk works");
            store.engine.put(&expiry, None, ctx.disk).expect("the disk works");
            let lost = KeyRange { first: expiry.clone().into(), last: swept.clone().into() };
            Reindex::default().prepare(&[lost], &[], store, ctx.disk);
            let mut restarted = Reindex::open(store, ctx.disk);
            (0..10).for_each(|_| restarted.round(store, ctx));
            for entry in [&expiry, &swept] {
                assert_matches!(store.engine.get(entry, ctx.disk), Ok(Some(_)), "{entry:?}");
            }
            assert_eq!((restarted.next, Reindex::open(store, ctx.disk).next), (None, None));
        });
    }

    #[test]
    fn a_refetched_key_is_indexed_without_a_scan() {
        let (mut expiring, at) = (written("value"), WallTime(7));
        expiring.expire_at(expiring.versions()[0].dot, Some(at));
        let entry = keyspace::entry(&Bytes::from("k"), &expiring);
        let lost = KeyRange { first: entry.0.clone(), last: entry.0.clone() };
        Bench::new(1).act(|replica, ctx| {
            let mut reindex = Reindex::default();
            reindex.prepare(&[lost], &[entry], &mut replica.store, ctx.disk);
            let indexed = replica.store.engine.get(&keyspace::expiry_key(at, b"k"), ctx.disk);
            assert!(matches!(indexed, Ok(Some(_))) && reindex.next.is_none());
        });
    }
}
