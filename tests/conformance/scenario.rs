//! Longer storage-engine tests, some of which run on both the simulated disk and the real one.

use std::assert_matches;
use std::collections::BTreeMap;

use kvsim::disk::{Disk, DiskError, FileKind, SyncTarget};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::{Config, KEY_MAX, Position, VALUE_MAX, WriteError};

use crate::driver::{Maker, Real, Simulated, Store, small};

/// Performs 400 writes to 60 keys and runs all pending syncs and jobs after each write. A quarter of the writes are
/// deletes. Returns the expected contents.
fn fill<D: Disk>(store: &mut Store<D>) -> BTreeMap<String, String> {
    let mut model = BTreeMap::new();
    for n in 0..400u32 {
        let key = format!("key-{:02}", n.wrapping_mul(7919) % 60);
        if n % 4 == 3 {
            store.put(&key, None);
            model.remove(&key);
        } else {
            let value = format!("value-{n}");
            store.put(&key, Some(&value));
            model.insert(key, value);
        }
        store.pump().expect("the disk works");
    }
    model
}

fn check<D: Disk>(store: &mut Store<D>, model: &BTreeMap<String, String>) {
    for n in 0..60 {
        let key = format!("key-{n:02}");
        assert_eq!(store.get(&key), model.get(&key).cloned(), "{key}");
    }
    assert_eq!(store.all(), model.clone().into_iter().collect::<Vec<_>>());
}

fn writes_survive_flushes_compactions_and_restarts(mut maker: impl Maker) {
    let mut store = Store::must_open(small(), maker.make());
    let model = fill(&mut store);
    check(&mut store, &model);
    assert!(store.files(FileKind::Table) > 1, "fewer than two tables were written");
    assert!(store.files(FileKind::Table) < 15, "the tables were not compacted");
    assert_eq!(store.files(FileKind::Wal), 1, "flushed logs must be removed");
    assert_eq!(store.engine.durable(), Position(400));
    store.engine.close(&mut store.disk).expect("the disk works");
    assert_eq!(store.engine.put(b"key", None, &mut store.disk), Err(WriteError::Poisoned));

    let mut store = Store::must_open(small(), maker.reopen(store.disk));
    assert!(store.recovery.clean);
    assert_eq!((store.recovery.torn_bytes, store.recovery.removed_orphans), (0, 0));
    assert_eq!(store.engine.appended(), Position(400));
    check(&mut store, &model);

    let store = Store::must_open(Config::default(), maker.reopen(store.disk));
    let mut store = Store::must_open(small(), maker.reopen(store.disk));
    assert!(!store.recovery.clean, "a store that was not closed must not be reported as clean");
    assert_eq!(store.recovery.torn_bytes, 0);
    check(&mut store, &model);
}

fn scans_are_bounded_and_resumable(mut maker: impl Maker) {
    let mut store = Store::must_open(small(), maker.make());
    let model = fill(&mut store);
    let mut seen = Vec::new();
    let mut from = b"key-10".to_vec();
    loop {
        let part = store.engine.scan(&from, b"key-50", 7, &mut store.disk).expect("the disk works");
        assert!(part.len() <= 7);
        let Some((last, _)) = part.last() else { break };
        from = last.to_vec();
        from.push(0);
        seen.extend(part.into_iter().map(|(key, _)| String::from_utf8(key.to_vec()).expect("valid UTF-8")));
    }
    let range = "key-10".to_string().."key-50".to_string();
    assert_eq!(seen, model.range(range).map(|(key, _)| key.clone()).collect::<Vec<_>>());
    assert_eq!(store.engine.scan(b"b", b"a", 7, &mut store.disk), Ok(vec![]));
}

fn values_of_all_allowed_sizes_are_stored(mut maker: impl Maker) {
    let mut store = Store::must_open(small(), maker.make());
    let largest = vec![b'x'; VALUE_MAX];
    let longest_key = vec![b'k'; KEY_MAX];
    assert!(store.engine.put(b"large", Some(&largest), &mut store.disk).is_ok());
    store.sync().expect("the disk works");
    let disk = &mut store.disk;
    assert!(store.engine.put(&longest_key, Some(b""), disk).is_ok());
    assert!(store.engine.put(b"", Some(b"empty key"), disk).is_ok());
    let one_more = vec![0; VALUE_MAX + 1];
    assert_eq!(store.engine.put(b"larger", Some(&one_more), disk), Err(WriteError::TooLarge));
    assert_eq!(store.engine.put(&[0; KEY_MAX + 1], None, disk), Err(WriteError::TooLarge));
    store.pump().expect("the disk works");
    let mut store = Store::must_open(small(), maker.reopen(store.disk));
    assert_eq!(
        store.engine.get(b"large", &mut store.disk).expect("the disk works").as_deref(),
        Some(&largest[..])
    );
    assert_eq!(
        store.engine.get(&longest_key, &mut store.disk).expect("the disk works").as_deref(),
        Some(&b""[..])
    );
    assert_eq!(store.get("").as_deref(), Some("empty key"));
    assert_eq!(store.get("larger"), None);
}

mod simulated {
    use super::*;

    #[test]
    fn writes_survive_flushes_compactions_and_restarts() {
        super::writes_survive_flushes_compactions_and_restarts(Simulated);
    }

    #[test]
    fn scans_are_bounded_and_resumable() {
        super::scans_are_bounded_and_resumable(Simulated);
    }

    #[test]
    fn values_of_all_allowed_sizes_are_stored() {
        super::values_of_all_allowed_sizes_are_stored(Simulated);
    }
}

mod real {
    use super::*;

    #[test]
    fn writes_survive_flushes_compactions_and_restarts() {
        super::writes_survive_flushes_compactions_and_restarts(Real::new());
    }

    #[test]
    fn scans_are_bounded_and_resumable() {
        super::scans_are_bounded_and_resumable(Real::new());
    }

    #[test]
    fn values_of_all_allowed_sizes_are_stored() {
        super::values_of_all_allowed_sizes_are_stored(Real::new());
    }
}

fn new_store() -> Store<SimDisk> {
    Store::must_open(small(), SimDisk::new())
}

fn crash(mut disk: SimDisk) -> SimDisk {
    disk.crash(Unsynced::Lost, &mut kvsim::base::rng::Stream::new(0, "test.crash", 0));
    disk
}

#[test]
fn space_used_by_deleted_keys_is_reclaimed() {
    let mut store = new_store();
    for n in 0..600 {
        store.put(&format!("key-{:03}", n % 300), (n < 300).then_some("value"));
        store.pump().expect("the disk works");
    }
    for n in 0..100 {
        store.put("last", Some(&format!("{n}")));
        store.pump().expect("the disk works");
    }
    let bytes = table_bytes(&mut store);
    assert!(bytes < 1500, "the tables use {bytes} bytes for one key");
    assert_eq!(store.all(), [("last".to_string(), "99".to_string())]);
}

#[test]
fn each_sync_covers_all_writes_buffered_during_the_previous_one() {
    let mut store = new_store();
    assert_eq!(store.engine.poll_sync(&mut store.disk).expect("the disk works"), None, "nothing to sync");
    store.put("a", Some("1"));
    let first = store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("a write is waiting");
    assert_matches!(first.target, SyncTarget::File(file) if file.kind == FileKind::Wal);
    store.put("b", Some("2"));
    store.put("c", Some("3"));
    assert_eq!(
        store.engine.poll_sync(&mut store.disk).expect("the disk works"),
        None,
        "a second sync must not start while the first is in progress"
    );
    assert_eq!(store.engine.durable(), Position(0));
    store.engine.synced(first.ticket, Ok(()), &mut store.disk).expect("the disk works");
    assert_eq!(store.engine.durable(), Position(1), "a sync must cover only the writes that preceded it");
    store
        .engine
        .synced(first.ticket, Err(DiskError::Io), &mut store.disk)
        .expect("a stale ticket is ignored");
    let second =
        store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("two writes are waiting");
    store.engine.synced(second.ticket, Ok(()), &mut store.disk).expect("the disk works");
    assert_eq!(store.engine.durable(), Position(3));
    assert_eq!(store.engine.poll_sync(&mut store.disk).expect("the disk works"), None);
}

/// All writes in a group share one frame, and thus one header, one checksum and one append. Nothing is written to the
/// log while a sync is in progress.
#[test]
fn writes_accumulate_in_a_group_until_a_sync_can_start() {
    let mut store = new_store();
    let log = store.disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Wal);
    let log = log.expect("the file exists");
    let before = store.disk.len(log).expect("the file exists");
    store.disk.take_cost();
    for n in 0..10 {
        store.put(&format!("{n}"), Some("value"));
    }
    assert_eq!((store.engine.appended(), store.engine.written()), (Position(10), Position(0)));
    let sync = store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("writes are waiting");
    assert_eq!(store.engine.written(), Position(10));
    assert_eq!(store.disk.take_cost().appends, 1);
    let bytes = 56 + 10 * ("n".len() + "value".len() + 6) as u64;
    assert_eq!(store.disk.len(log), Ok(before + bytes.next_multiple_of(8)), "all writes must share a header");

    store.put("meanwhile", Some("value"));
    assert_eq!(store.engine.poll_sync(&mut store.disk), Ok(None));
    assert_eq!(store.engine.written(), Position(10), "nothing should be written during a sync");
    store.engine.synced(sync.ticket, Ok(()), &mut store.disk).expect("the disk works");
    store.put("and then", Some("value"));
    assert!(store.engine.poll_sync(&mut store.disk).expect("the disk works").is_some());
    assert_eq!(store.engine.written(), Position(12));
}

/// A single large frame would use a lot of memory during recovery.
#[test]
fn a_large_group_is_written_as_several_frames() {
    let mut store = Store::must_open(Config::default(), SimDisk::new());
    for n in 0..3000 {
        store.put(&format!("{n:04}"), Some(&"v".repeat(90)));
    }
    let size = 3 << 20;
    store.put("large", Some(&"v".repeat(size)));
    store.disk.take_cost();
    store.sync().expect("the disk works");
    // A 64 KiB frame holds 655 writes of 100 bytes each. The large write goes into the last frame.
    assert_eq!(store.disk.take_cost().appends, 5);
    let mut store = Store::must_open(Config::default(), store.disk);
    assert_eq!((store.all().len(), store.recovery.replayed), (3001, 3001));
}

/// If the new log became durable before the old one, a power failure could leave a gap in the sequence of writes
/// (LevelDB issue 193).
#[test]
fn pitfall_9_the_old_log_is_durable_before_the_new_one() {
    let mut store = new_store();
    let old = store.disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Wal);
    for n in 0..100 {
        store.put(&format!("key-{n}"), Some("value"));
    }
    let mut targets = Vec::new();
    let mut durable = vec![store.engine.durable()];
    while let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
        if targets.is_empty() {
            assert!(store.engine.poll_job().is_none(), "a flush must not start before its log is durable");
            store.put("meanwhile", Some("value"));
        }
        targets.push(request.target);
        let result = store.disk.sync(request.target);
        store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
        durable.push(store.engine.durable());
    }
    let new = store.disk.list().expect("the disk works").into_iter().rfind(|file| file.kind == FileKind::Wal);
    let file = |file: Option<_>| SyncTarget::File(file.expect("the file exists"));
    assert_eq!(targets, [file(old), SyncTarget::Directory, file(new)]);
    assert_eq!(durable, [0, 100, 100, 101].map(Position));
}

/// Returns the total size of all tables, in bytes.
fn table_bytes(store: &mut Store<SimDisk>) -> u64 {
    let files =
        store.disk.list().expect("the disk works").into_iter().filter(|file| file.kind == FileKind::Table);
    files.map(|file| store.disk.len(file).expect("the disk works")).sum()
}

#[test]
fn space_amplification_stays_low_with_several_levels() {
    let mut store = new_store();
    let mut model = BTreeMap::new();
    for n in 0..6000u32 {
        let key = format!("key-{:04}", n.wrapping_mul(7919) % 2000);
        store.put(&key, Some(&format!("value-{n}")));
        model.insert(key, format!("value-{n}"));
        if n % 10 == 0 {
            store.pump().expect("the disk works");
        }
    }
    store.pump().expect("the disk works");
    assert_eq!(store.all(), model.iter().map(|(k, v)| (k.clone(), v.clone())).collect::<Vec<_>>());
    for (key, value) in model.iter().step_by(7) {
        assert_eq!(store.get(key).as_ref(), Some(value));
    }
    let bytes = table_bytes(&mut store);
    let once: usize = model.iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(bytes < 2 * once as u64, "the tables use {bytes} bytes for {once} bytes of live data");
}

#[test]
fn the_write_delay_grows_with_the_backlog() {
    let mut store = new_store();
    let mut delays = vec![store.engine.delay()];
    while store.engine.put(b"key", Some(&[0; 50]), &mut store.disk) != Err(WriteError::Overloaded) {
        delays.push(store.engine.delay());
    }
    assert!(delays.is_sorted());
    assert_eq!(delays[delays.len() * 2 / 5].as_nanos(), 0, "a partly filled memtable must add no delay");
    assert!(delays.last().expect("a delay").as_nanos() > 900_000, "{delays:?}");
    store.pump().expect("the disk works");
    assert_eq!(store.engine.delay().as_nanos(), 0);
}

#[test]
fn the_write_delay_starts_gently_when_compaction_falls_behind() {
    let mut store = Store::must_open(Config { level0_tables: 4, ..small() }, SimDisk::new());
    let mut micros = Vec::new();
    while micros.len() < 20 {
        store.put("key", Some(&"v".repeat(1500)));
        store.sync().expect("the disk works");
        // Only flushes run. The compaction is never completed.
        while let Some((id, job)) = store.engine.poll_job() {
            if store.engine.is_flush(id) {
                store.run(id, job).expect("the disk works");
            }
        }
        store.sync().expect("the disk works");
        micros.push(store.engine.delay().as_nanos().div_ceil(1000));
    }
    assert!(micros.is_sorted(), "{micros:?}");
    assert_eq!([micros[7], micros[8], micros[19]], [0, 1, 1000], "with 8, 9 and 20 tables in level 0");
}

#[test]
fn writes_are_rejected_when_the_flush_is_too_far_behind() {
    let mut store = new_store();
    let mut taken = 0;
    let refused = loop {
        match store.engine.put(format!("{taken}").as_bytes(), Some(&[0; 50]), &mut store.disk) {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
        assert!(taken < 1000, "the engine never rejected a write");
    };
    assert_eq!(refused, WriteError::Overloaded);
    assert_eq!(store.engine.appended(), Position(taken));
    store.pump().expect("the disk works");
    store.put("now", Some("the write is accepted"));
}

/// After an fsync call fails, a second call succeeds but writes nothing, because the kernel has marked the pages clean
/// (Rebello et al. 2020). An engine that simply retried fsync would acknowledge writes that never reached the disk.
#[test]
fn pitfall_4_no_write_is_accepted_after_a_failed_sync() {
    let mut store = new_store();
    store.put("safe", Some("1"));
    store.pump().expect("the disk works");
    store.put("unsafe", Some("2"));
    let request =
        store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("a write is waiting");
    store.disk.fail_next_sync(request.target);
    let result = store.disk.sync(request.target);
    let poisoned = store.engine.synced(request.ticket, result, &mut store.disk).expect_err("it failed");
    assert_eq!(poisoned.why, DiskError::Io);
    assert!(store.engine.poisoned().is_some());
    assert_eq!(store.engine.put(b"key", None, &mut store.disk), Err(WriteError::Poisoned));
    assert_eq!(store.engine.poll_sync(&mut store.disk), Err(poisoned));
    assert!(store.engine.poll_job().is_none());
    assert_eq!(store.engine.close(&mut store.disk), Err(poisoned));
    assert_eq!(store.engine.durable(), Position(1));

    // Only the process restarts. The page cache still contains the write, but syncing the log again writes nothing. The
    // restarted store must make the write durable before serving it.
    let mut store = Store::must_open(small(), store.disk);
    assert_eq!(store.get("unsafe").as_deref(), Some("2"));
    let mut store = Store::must_open(small(), crash(store.disk));
    assert_eq!(store.get("safe").as_deref(), Some("1"));
    assert_eq!(
        store.get("unsafe").as_deref(),
        Some("2"),
        "the write was served after the restart and then lost"
    );
}

#[test]
fn a_store_does_not_open_if_the_current_file_is_missing() {
    let mut store = new_store();
    store.put("a", Some("1"));
    store.pump().expect("the disk works");
    let current =
        store.disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Current);
    store.disk.remove(current.expect("the file exists")).expect("the disk works");
    let (error, mut disk) = Store::open(small(), store.disk).err().expect("opening the store must fail");
    assert!(error.to_string().contains("current-0000000000 is damaged"), "{error}");
    assert!(disk.list().expect("the disk works").iter().any(|file| file.kind == FileKind::Wal));
}

#[test]
fn results_of_unknown_jobs_are_ignored() {
    let mut store = new_store();
    while store.engine.poll_job().is_none() {
        store.put("key", Some("value"));
        while let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
            let result = store.disk.sync(request.target);
            store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
        }
    }
    assert!(store.engine.poll_job().is_none(), "the job must be handed out only once");
    let failed = Err(kvsim::storage::JobError::Write {
        operation: kvsim::storage::Operation::Sync(SyncTarget::Directory),
        why: DiskError::Full,
    });
    let other = kvsim::storage::JobId(u64::MAX);
    assert_eq!(store.engine.job_done(other, failed.clone(), &mut store.disk), Ok(()));
    let poisoned = store.engine.job_done(kvsim::storage::JobId(1), failed, &mut store.disk);
    assert_eq!(poisoned.expect_err("a failed flush must return an error").why, DiskError::Full);
}

#[test]
fn a_long_scan_does_not_evict_the_blocks_that_reads_need() {
    let config = Config { memtable_bytes: 64 << 10, cache_bytes: 256 << 10, ..Config::default() };
    let mut store = Store::must_open(config, SimDisk::new());
    for n in 0..2000 {
        store.put(&format!("key-{n:04}"), Some(&format!("{n:01000}")));
        store.pump().expect("the disk works");
    }
    store.get("key-0500");
    let cached = store.engine.statistics().cache_bytes;
    assert_eq!(store.all().len(), 2000);
    let after = store.engine.statistics();
    assert!(after.cache_bytes < cached + (64 << 10), "the scan has filled the cache: {after:?}");
    store.get("key-0500");
    assert_eq!(store.engine.statistics().lookups.misses, after.lookups.misses);
}
