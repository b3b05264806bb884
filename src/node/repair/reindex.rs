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
        Reindex { next: (store.note(keyspace::REINDEX, disk) != Ok(false)).then(Vec::new) }
    }

    /// Schedules a scan if the repair of `ranges` may drop index entries. The note must be durable before the repair.
    pub fn prepare(&mut self, ranges: &[KeyRange], store: &mut Store, disk: &mut dyn Disk) {
        if ranges.iter().any(|range| keyspace::touches_indexes(&range.first, &range.last)) {
            self.next = Some(Vec::new());
            // The repair must proceed even if the log rejects writes, because the damage may be blocking compaction.
            store.write(keyspace::REINDEX, &true, disk).ok();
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
fn scan(
    from: &[u8],
    max: usize,
    store: &mut Store,
    disk: &mut dyn Disk,
) -> Result<(Vec<Indexed>, Option<Vec<u8>>), ReadError> {
    let (mut keys, mut done, mut next) = (Vec::new(), 0, None);
    store.scan_with(OnDamage::Fail, from, keyspace::END, disk, |_, engine_key, value| {
        if done >= max {
            next = Some(engine_key.to_vec());
            return false;
        }
        done += weight(value.len());
        keys.extend(Indexed::of(engine_key, value));
        true
    })?;
    Ok((keys, next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};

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
            Reindex::default().prepare(&[lost], store, ctx.disk);
            let mut restarted = Reindex::open(store, ctx.disk);
            (0..10).for_each(|_| restarted.round(store, ctx));
            for entry in [&expiry, &swept] {
                assert!(matches!(store.engine.get(entry, ctx.disk), Ok(Some(_))), "{entry:?}");
            }
            assert_eq!((restarted.next, Reindex::open(store, ctx.disk).next), (None, None));
        });
    }
}
