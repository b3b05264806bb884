//! [`Ingestion`]: collects the keys of a large transfer and writes them straight to tables, bypassing the log.
//!
//! A collected key is invisible, and absent from the Merkle trees, until its batch is durable. If the key is written in
//! the meantime, the write hides the collected copy. A batch may also be dropped at any time. Both are harmless,
//! because only the copy pass of a [transfer](crate::node::repair::transfer) ingests keys, and the comparison that
//! follows fetches whatever is still missing. That comparison waits for all batches, so a slot can be complete before
//! its batch only if every source has been declared lost, which forfeits their writes anyway.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::Slot;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::siblings::{Siblings, SiblingsRef};
use crate::disk::Disk;
use crate::node::replica::fingerprint::fingerprint;
use crate::node::replica::keyspace;
use crate::repair::merkle::Forest;
use crate::repair::refetch::Place;
use crate::storage::{Engine, IngestBatch};

#[derive(Clone, Debug, Default, Hash)]
pub struct Ingestion {
    /// The batch that is being collected.
    open: Option<Staged>,
    /// The batch that the engine is writing.
    sealed: Option<Staged>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Staged {
    batch: IngestBatch,
    /// The Merkle trees of the keys that will become visible.
    forest: Forest,
    /// The engine keys that have been written since they were collected.
    overtaken: SortedSet<Bytes>,
    /// The sizes of the tables that the batch would make the engine rewrite, by file number.
    rewritten: SortedMap<u64, u64>,
}

impl Ingestion {
    /// Returns whether any collected keys are not visible yet.
    pub fn is_pending(&self) -> bool {
        self.open.is_some() || self.sealed.is_some()
    }

    /// Returns the size of the batch that is being collected, in bytes.
    pub fn collected(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.batch.bytes())
    }

    /// Collects a key and returns true, unless the engine or a batch already has an entry for it. Also refuses a key if
    /// the batch would then make the engine rewrite more than `rewritten_max` bytes of other data.
    pub fn add(
        &mut self,
        (slot, key, news): (Slot, &[u8], &Siblings),
        rewritten_max: u64,
        engine: &mut Engine,
        disk: &mut dyn Disk,
    ) -> bool {
        let mut bytes = Vec::with_capacity(key.len() + news.value_bytes() + 128);
        keyspace::data_key(slot, key, &mut bytes);
        let rewritten = self.open.as_ref().map(|open| &open.rewritten);
        let is_new = |(number, _): &(u64, u64)| rewritten.is_none_or(|all| !all.contains_key(number));
        let table = engine.table_around(&bytes).filter(is_new);
        let others = || rewritten.map_or(0, |all| all.values().sum());
        if table.is_some_and(|(_, size)| size + others() > rewritten_max) {
            return false;
        }
        let mut batches = self.open.iter().chain(&self.sealed);
        if batches.any(|staged| staged.batch.get(&bytes).is_some()) || !engine.is_unwritten(&bytes, disk) {
            return false;
        }
        let key_len = bytes.len();
        keyspace::encode_value(news, &mut bytes);
        let open = self.open.get_or_insert_default();
        open.rewritten.extend(table);
        open.batch.put(&bytes[..key_len], Some(&bytes[key_len..]));
        open.forest.update(slot, key, None, fingerprint(news));
        true
    }

    /// Records a write or a delete, which hides any collected copy of the key.
    pub fn note_write(&mut self, slot: Slot, key: &[u8]) {
        for staged in self.open.iter_mut().chain(&mut self.sealed) {
            let mut engine_key = Vec::new();
            keyspace::data_key(slot, key, &mut engine_key);
            if let Some(Ok(hidden)) = staged.batch.get(&engine_key).map(keyspace::decode_value::<SiblingsRef>)
                && staged.overtaken.insert(Bytes::new(&engine_key))
            {
                staged.forest.update(slot, key, fingerprint(&hidden), None);
            }
        }
    }

    /// Hands the collected keys to the engine, unless it is busy. `gaps` lists the places at which more keys will
    /// arrive.
    pub fn seal(&mut self, gaps: impl Iterator<Item = Place>, engine: &mut Engine) {
        let Some(open) = self.open.as_mut().filter(|_| !engine.is_rewriting()) else { return };
        // A compaction may since have dropped the delete that was hiding such a key.
        open.overtaken.iter().for_each(|key| open.batch.put(key, None));
        if engine.ingest(&open.batch, gaps.map(|gap| keyspace::place(&gap).into())) {
            self.sealed = self.open.take();
        }
    }

    /// Drops the batch that is being collected.
    pub fn discard(&mut self) {
        self.open = None;
    }

    /// Adds a batch to `forest` if the engine's latest sync has made the batch visible. Returns the number of the
    /// batch's keys that were overtaken.
    pub fn note_sync(&mut self, engine: &Engine, forest: &mut Forest) -> Option<usize> {
        let sealed = self.sealed.take_if(|_| !engine.is_ingesting())?;
        forest.absorb(&sealed.forest);
        Some(sealed.overtaken.len())
    }

    /// Drops a batch whose job has just failed.
    pub fn note_job(&mut self, engine: &Engine) {
        self.sealed.take_if(|_| !engine.is_ingesting());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::limits::SLOTS;
    use crate::base::time::WallTime;
    use crate::causal::dot::Actor;
    use crate::disk::{DiskError, FileKind, FileName};
    use crate::node::replica::store::Store;
    use crate::node::testing::{Bench, written};
    use crate::ring::token::slot_of;
    use crate::storage::{JobError, Operation};

    fn stage_within(bench: &mut Bench, key: &str, rewritten_max: u64) -> bool {
        let key = key.as_bytes();
        bench.replica.store.stage((slot_of(key), key, &written("copied")), rewritten_max, &mut bench.disk)
    }

    fn stage(bench: &mut Bench, key: &str) -> bool {
        stage_within(bench, key, u64::MAX)
    }

    fn seal(bench: &mut Bench) {
        let Store { ingestion, engine, .. } = &mut bench.replica.store;
        ingestion.seal(core::iter::empty(), engine);
    }

    fn run_job(bench: &mut Bench) {
        let (id, job) = bench.replica.store.engine.poll_job().expect("a batch has been sealed");
        let result = job.run(&mut bench.disk, u32::MAX);
        bench.act(|replica, ctx| replica.job_done(id, result, ctx)).expect("the disk works");
    }

    fn remove(bench: &mut Bench, key: &str) {
        bench.replica.store.remove(&key.into(), &mut bench.disk).expect("the disk has space");
    }

    /// Returns the keys from "a" to "h" that can be read, after checking that the trees describe exactly those keys.
    fn visible(bench: &mut Bench) -> alloc::string::String {
        let (store, disk) = (&mut bench.replica.store, &mut bench.disk);
        let trees = store.forest.clone();
        store.recount((Slot(0), Slot(SLOTS - 1)), usize::MAX, disk).expect("the data is readable");
        assert_eq!(store.forest, trees);
        ('a'..='h').filter(|&key| store.load(&[key as u8], disk).is_ok_and(|held| !held.is_empty())).collect()
    }

    #[test]
    fn keys_become_visible_once_they_are_durable_unless_they_were_overtaken() {
        let mut bench = Bench::new(1);
        assert!(["a", "b", "c", "d"].iter().all(|key| stage(&mut bench, key)));
        remove(&mut bench, "a");
        seal(&mut bench);
        remove(&mut bench, "b");
        remove(&mut bench, "b");
        run_job(&mut bench);
        bench
            .act(|replica, ctx| replica.merge(&"c".into(), &written("newer"), ctx).map(drop))
            .expect("stored");
        assert_eq!(visible(&mut bench), "c");
        bench.sync();
        assert_eq!(visible(&mut bench), "cd");
        assert_eq!(bench.replica.store.load(b"c", &mut bench.disk), Ok(written("newer")));
    }

    #[test]
    fn a_key_that_the_node_has_written_deleted_or_collected_is_left_to_a_merge() {
        let mut bench = Bench::new(1);
        bench.act(|replica, ctx| replica.merge(&"a".into(), &written("own"), ctx).map(drop)).expect("stored");
        remove(&mut bench, "b");
        assert_eq!(["a", "b", "c", "c"].map(|key| stage(&mut bench, key)), [false, false, true, false]);
    }

    #[test]
    fn a_batch_rewrites_only_the_tables_that_its_keys_fall_into() {
        let mut bench = Bench::new(1);
        let mut keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
        keys.sort_by_key(|key| slot_of(key.as_bytes()));
        // The second batch surrounds the first one, and the third batch falls into the first one.
        for (batch, is_rewriting) in [(&[2, 5][..], false), (&[0, 1, 6, 7], false), (&[3], true)] {
            for &index in batch {
                assert_eq!(stage_within(&mut bench, keys[index], 0), !is_rewriting);
                assert_eq!(stage(&mut bench, keys[index]), is_rewriting);
            }
            seal(&mut bench);
            run_job(&mut bench);
            bench.sync();
        }
        assert_eq!(visible(&mut bench), "abcdefgh".replace(keys[4], ""));
    }

    #[test]
    fn damage_to_the_manifest_cannot_make_a_batch_disappear_unnoticed() {
        let mut bench = Bench::new(1);
        assert!(stage(&mut bench, "a"));
        seal(&mut bench);
        run_job(&mut bench);
        bench.sync();
        let files = bench.disk.list().expect("the disk works");
        let manifest = *files.iter().find(|file| file.kind == FileKind::Manifest).expect("a manifest");
        let mut bytes = alloc::vec![0; bench.disk.len(manifest).expect("the file exists") as usize];
        bench.disk.read_at(manifest, 0, &mut bytes).expect("the disk works");
        for at in 0..bytes.len() {
            let (mut disk, mut damaged) = (bench.disk.clone(), bytes.clone());
            damaged[at] ^= 1;
            disk.truncate(manifest, 0)
                .and_then(|()| disk.append(manifest, &damaged))
                .expect("the disk works");
            if let Ok(mut store) = Store::look(bench.shared.config.storage.clone(), &mut disk) {
                assert_eq!(store.load(b"a", &mut disk), Ok(written("copied")), "byte {at}");
            }
        }
    }

    #[test]
    fn a_failed_batch_leaves_no_trace_in_the_trees() {
        let mut bench = Bench::new(1);
        assert!(stage(&mut bench, "a"));
        seal(&mut bench);
        let (id, _) = bench.replica.store.engine.poll_job().expect("a batch has been sealed");
        let operation = Operation::Append(FileName::new(FileKind::Table, 9));
        let failure = Err(JobError::Write { operation, why: DiskError::Full });
        bench.act(|replica, ctx| replica.job_done(id, failure, ctx)).expect("a full disk is not fatal");
        assert!(!bench.replica.store.ingestion.is_pending());
        assert_eq!(visible(&mut bench), "");
    }

    /// An ingestion writes no index entries, so such keys would never expire or be swept.
    #[test]
    fn a_key_that_needs_an_index_entry_is_left_to_a_merge() {
        let mut bench = Bench::new(1);
        let (actor, seen) = (Actor { node: NodeId(99), epoch: 1 }, written("copied").clock().clone());
        let (mut deleted, mut expiring) = (written("copied"), written("copied"));
        deleted.write(actor, &seen, WallTime(2), None);
        expiring.expire_at(expiring.versions()[0].dot, Some(WallTime(9)));
        for siblings in [deleted, expiring, Siblings::default()] {
            let entry = (slot_of(b"a"), &b"a"[..], &siblings);
            assert!(!bench.replica.store.stage(entry, u64::MAX, &mut bench.disk), "{siblings:?}");
        }
        assert!(stage(&mut bench, "a"));
    }

    #[test]
    fn a_table_between_the_keys_of_a_batch_is_not_rewritten() {
        let mut bench = Bench::new(1);
        let mut keys = ["a", "b", "c"];
        keys.sort_by_key(|key| slot_of(key.as_bytes()));
        let tables = [&[keys[1]][..], &[keys[0], keys[2]]].map(|batch| {
            assert!(batch.iter().all(|key| stage(&mut bench, key)));
            seal(&mut bench);
            run_job(&mut bench);
            bench.sync();
            let files = bench.disk.list().expect("the disk works");
            files.into_iter().filter(|file| file.kind == FileKind::Table).collect::<Vec<_>>()
        });
        assert_eq!((tables[1].len(), tables[1][0]), (3, tables[0][0]));
    }

    #[test]
    fn the_trees_are_not_saved_until_their_batches_are_pinned() {
        let mut bench = Bench::new(1);
        assert!(stage(&mut bench, "a"));
        bench.replica.store.keep_trees();
        seal(&mut bench);
        run_job(&mut bench);
        bench.sync();
        let saves = |bench: &mut Bench| {
            while bench.replica.store.keep_trees() {}
            bench.replica.store.saved.is_complete()
        };
        assert!(!saves(&mut bench));
        assert!(bench.replica.store.engine.pin_ingestions(&mut bench.disk));
        assert!(saves(&mut bench));
    }

    /// A program that copies a running node's files in the order of their names produces this mixture.
    #[test]
    fn a_log_from_after_a_pinned_batch_is_refused_beside_an_earlier_manifest() {
        let mut bench = Bench::new(1);
        assert!(stage(&mut bench, "a"));
        seal(&mut bench);
        let mut mixed = bench.disk.clone();
        run_job(&mut bench);
        bench.sync();
        assert!(bench.replica.store.engine.pin_ingestions(&mut bench.disk));
        bench.sync();
        let files = bench.disk.list().expect("the disk works");
        for log in files.into_iter().filter(|file| file.kind == FileKind::Wal) {
            let bytes = crate::disk::read_all(&mut bench.disk, log, u64::MAX).expect("the file exists");
            mixed.remove(log).and_then(|()| mixed.append(log, &bytes)).expect("the disk works");
        }
        let error = Store::look(bench.shared.config.storage.clone(), &mut mixed).err();
        assert!(alloc::format!("{error:?}").contains("older than the log"), "{error:?}");
    }

    #[test]
    fn no_truncation_of_the_manifest_can_make_a_pinned_batch_disappear_unnoticed() {
        let mut bench = Bench::new(1);
        assert!(stage(&mut bench, "a"));
        seal(&mut bench);
        run_job(&mut bench);
        bench.sync();
        assert!(bench.replica.store.engine.pin_ingestions(&mut bench.disk));
        let files = bench.disk.list().expect("the disk works");
        let manifest = *files.iter().find(|file| file.kind == FileKind::Manifest).expect("a manifest");
        let whole = bench.disk.len(manifest).expect("the file exists");
        for len in 0..=whole {
            let mut disk = bench.disk.clone();
            disk.truncate(manifest, len).expect("the disk works");
            assert_eq!(
                Store::look(bench.shared.config.storage.clone(), &mut disk).is_ok(),
                len == whole,
                "{len} bytes"
            );
        }
    }
}
