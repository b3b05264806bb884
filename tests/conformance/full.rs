//! Disk-full tests. The disk can fill up at any byte of a log, table or manifest write, or during recovery. The engine
//! then rejects writes but keeps serving reads. It is not poisoned, and it accepts writes again once space is
//! available.

use std::assert_matches;

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind, FileName};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::{Config, WriteError};

use crate::driver::{Store, small};
use crate::history::History;

fn write(store: &mut Store<SimDisk>, history: &mut History, range: std::ops::Range<u32>) {
    try_write(store, history, range);
    assert_eq!(history.durable, history.writes.len(), "every accepted write should become durable");
}

fn try_write(store: &mut Store<SimDisk>, history: &mut History, range: std::ops::Range<u32>) {
    for n in range {
        let key = format!("key-{:02}", n.wrapping_mul(7919) % 30);
        let value = (n % 5 != 4).then(|| format!("value-{n}"));
        assert!(history.put(store, &key, value), "a full disk must not poison the engine");
        store.pump().expect("a background job must not poison the engine");
    }
    history.observe(store);
}

/// Attempts 20 writes and checks that some of them are accepted. Each rejected write restores part of the reserve.
fn resume(store: &mut Store<SimDisk>, history: &mut History) {
    let before = history.writes.len();
    for _ in 0..20 {
        assert!(history.put(store, "resumed", Some("yes".to_string())));
        store.pump().expect("the disk works");
    }
    assert!(history.writes.len() > before, "writes did not resume after space was freed");
}

fn is_full(store: &mut Store<SimDisk>) -> bool {
    // Use a large value, since a small one might still fit on a nearly full disk.
    let put = store.engine.put(b"probe", Some(&[7; 3000]), &mut store.disk);
    assert_matches!(put, Ok(_) | Err(WriteError::Full));
    put.is_err()
}

/// In each round, the disk fills up at a different byte, so the failing append leaves a partial write in the file. In
/// this situation, fjall and RocksDB reject all writes until restarted, even after space has been freed.
#[test]
fn pitfall_6_a_store_on_a_full_disk_rejects_writes_and_resumes_automatically() {
    let mut hit = 0;
    for step in 0..220 {
        let mut store = Store::must_open(small(), SimDisk::new());
        let mut history = History::default();
        let capacity = store.disk.used() + step * 37;
        store.disk.set_capacity(Some(capacity));
        write(&mut store, &mut history, 0..150);
        assert!(store.disk.used() <= capacity);
        history.check(&mut store);
        let refused = history.writes.len() < 150;
        hit += usize::from(refused);

        // Power is lost while the disk is full. The store must reopen with all its data.
        let mut disk = store.disk.clone();
        disk.crash(Unsynced::Torn, &mut Stream::new(step, "test.crash", 0));
        let mut restarted = Store::must_open(small(), disk);
        history.clone().recovered(&mut restarted);

        for mut store in [store, restarted] {
            let mut history = history.clone();
            store.disk.set_capacity(Some(capacity + 100_000));
            resume(&mut store, &mut history);
            write(&mut store, &mut history, 150..200);
            history.check(&mut store);
            let history = history;
            let mut store = Store::must_open(small(), store.disk);
            history.clone().recovered(&mut store);
        }
    }
    assert!(hit > 80, "only {hit} disks filled up");
}

/// A node that crashed while its disk was full must be able to restart and serve its data.
#[test]
fn recovery_on_a_full_disk_uses_the_reserve() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    for n in 0..12u32 {
        assert!(history.put(&mut store, &format!("key-{n}"), Some(format!("value-{n}"))));
    }
    while let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
        let result = store.disk.sync(request.target);
        store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
    }
    history.observe(&store);
    let mut disk = store.disk;
    disk.set_capacity(Some(disk.used()));
    let mut store = Store::must_open(small(), disk);
    history.recovered(&mut store);
    assert!(is_full(&mut store));
    assert!(store.disk.len(FileName::new(FileKind::Reserve, 0)).is_err(), "the reserve should be gone");
    store.disk.set_capacity(None);
    resume(&mut store, &mut history);
    assert_eq!(store.disk.len(FileName::new(FileKind::Reserve, 0)), Ok(small().reserve_bytes));
}

/// The disk fills up during a sync, so the engine accepts more writes before it detects the lack of space. Those writes
/// use the reserved space and become durable. Later writes are rejected.
#[test]
fn a_write_group_uses_the_reserve_when_the_disk_is_full() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    assert!(history.put(&mut store, "first", Some("1".to_string())));
    let sync = store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("a write is waiting");
    store.disk.set_capacity(Some(store.disk.used()));
    for n in 0..8 {
        assert!(history.put(&mut store, &format!("key-{n}"), Some(format!("value-{n}"))));
    }
    assert_eq!(history.writes.len(), 9, "all writes must be accepted");
    assert_eq!(store.engine.written().0, 1);
    let result = store.disk.sync(sync.target);
    store.engine.synced(sync.ticket, result, &mut store.disk).expect("the disk works");
    store.pump().expect("the disk works");
    history.observe(&store);
    assert_eq!(history.durable, 9);
    assert!(is_full(&mut store));
    let mut disk = store.disk.clone();
    disk.crash(Unsynced::Lost, &mut Stream::new(0, "test.crash", 0));
    history.recovered(&mut Store::must_open(small(), disk));
}

#[test]
fn a_store_closes_cleanly_if_its_disk_has_filled_up_since_the_last_write() {
    let mut store = Store::must_open(small(), SimDisk::new());
    store.put("key", Some("value"));
    store.pump().expect("the disk works");
    store.disk.set_capacity(Some(store.disk.used()));
    assert_eq!(store.engine.close(&mut store.disk), Ok(()));
}

/// The node pauses its jobs after a failure. If rejected writes restored the reserve meanwhile, every retry would fail.
#[test]
fn a_flush_that_has_found_the_disk_full_may_retry_with_the_reserve() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let flush = (0..1000).find_map(|n| {
        store.put(&format!("key-{n}"), Some("value"));
        store.sync().expect("the disk works");
        store.engine.poll_job()
    });
    let (id, job) = flush.expect("the memtable fills up");
    store.disk.set_capacity(Some(store.disk.used()));
    store.run(id, job).expect("a full disk must not poison the engine");
    assert!((0..1000).all(|_| is_full(&mut store) && !store.engine.restore_reserve(&mut store.disk)));
    store.pump().expect("the disk works");
    assert_eq!(store.files(FileKind::Table), 1);
}

/// A write group that does not fit on the disk is not yet in any file, so no log sync may cover the group. Otherwise,
/// the writes would be acknowledged without being on disk.
#[test]
fn a_sync_does_not_cover_a_write_group_that_is_waiting_for_space() {
    let config = kvsim::storage::Config { reserve_bytes: 0, ..small() };
    let mut store = Store::must_open(config, SimDisk::new());
    for _ in 0..120 {
        store.put("key", Some("value"));
    }
    let begin = |store: &mut Store<SimDisk>| {
        let request =
            store.engine.poll_sync(&mut store.disk).expect("the disk works").expect("a sync is needed");
        let result = store.disk.sync(request.target);
        (request, result)
    };
    let end = |store: &mut Store<SimDisk>, (request, result): (kvsim::storage::SyncRequest, _)| {
        store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
    };
    // The memtable is full, so the engine starts a new log. It syncs the closed log and then the directory. While the
    // directory is being synced, another write arrives and the disk fills up.
    let closed = begin(&mut store);
    assert_eq!(store.files(FileKind::Wal), 2);
    store.put("next", Some("value"));
    end(&mut store, closed);
    let folder = begin(&mut store);
    assert_eq!(folder.0.target, kvsim::disk::SyncTarget::Directory);
    store.put("late", Some("value"));
    store.disk.set_capacity(Some(store.disk.used()));
    end(&mut store, folder);
    let active = begin(&mut store);
    end(&mut store, active);
    let late = store.engine.appended();
    assert_eq!((store.engine.written().next(), store.engine.durable().next()), (late, late));
    store.disk.set_capacity(None);
    store.pump().expect("the disk works");
    assert_eq!(store.engine.durable(), late);
}

/// Without a reserve, the store stays consistent, but anything that needs space has to wait, including the group of
/// accepted writes that did not fit on the disk. The store rejects new writes until that group has been written.
#[test]
fn a_store_without_a_reserve_also_rejects_writes_and_resumes() {
    let config = kvsim::storage::Config { reserve_bytes: 0, ..small() };
    let mut store = Store::must_open(config, SimDisk::new());
    let mut history = History::default();
    let capacity = store.disk.used() + 2500;
    store.disk.set_capacity(Some(capacity));
    try_write(&mut store, &mut history, 0..60);
    assert!(history.writes.len() < 60, "the disk never filled up");
    assert_eq!(history.durable, history.writes.len() - 1, "exactly one write should be waiting for space");
    assert_eq!(store.files(FileKind::Reserve), 0);
    history.check(&mut store);
    let mut crashed = store.disk.clone();
    crashed.crash(Unsynced::Torn, &mut Stream::new(0, "test.crash", 0));
    crashed.set_capacity(None);
    history.clone().recovered(&mut Store::must_open(small(), crashed));

    store.disk.set_capacity(None);
    store.pump().expect("the disk works");
    history.observe(&store);
    assert_eq!(history.durable, history.writes.len(), "the waiting write must become durable automatically");
    resume(&mut store, &mut history);
    write(&mut store, &mut history, 60..120);
    history.check(&mut store);
}

/// Startup always restores the reserve to its configured size, even if the configuration has changed or part of the
/// reserve was lost in a crash.
#[test]
fn the_reserve_has_its_configured_size() {
    let reserve = FileName::new(FileKind::Reserve, 0);
    let mut disk = SimDisk::new();
    for bytes in [4000, 100_000, 300, 0] {
        let config = kvsim::storage::Config { reserve_bytes: bytes, ..small() };
        let mut store = Store::must_open(config, disk);
        assert_eq!(store.disk.len(reserve).unwrap_or(0), bytes);
        disk = store.disk;
    }
    disk.append(reserve, b"torn").expect("the disk works");
    let mut store = Store::must_open(small(), disk);
    assert_eq!(store.disk.len(reserve), Ok(small().reserve_bytes));
}

#[test]
fn a_store_opens_although_an_unfinished_job_has_used_up_the_reserved_space() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    write(&mut store, &mut history, 0..100);
    let mut disk = store.disk;
    disk.set_capacity(Some(disk.used()));
    disk.remove(FileName::new(FileKind::Reserve, 0)).expect("the reserve exists");
    assert!(disk.append(FileName::new(FileKind::Table, 900), &[7; 5_000]).is_err());
    history.recovered(&mut Store::must_open(small(), disk));
}

#[test]
fn an_overgrown_level_0_is_compacted_although_the_disk_cannot_hold_a_second_copy() {
    let mut store = Store::must_open(Config { level0_tables: 16, ..small() }, SimDisk::new());
    let mut draws = Stream::new(1, "test.values", 0);
    while store.files(FileKind::Table) < 14 {
        let key = format!("key-{}", draws.below(1_000_000));
        store.put(&key, Some(&format!("{:x}{:x}", draws.next(), draws.next())));
        store.pump().expect("the disk works");
    }
    let mut store = Store::must_open(Config { reserve_bytes: 0, ..small() }, store.disk);
    store.disk.set_capacity(Some(store.disk.used() * 17 / 10));
    for _ in 0..20 {
        store.pump().expect("a full disk must not poison the engine");
        store.engine.restore_reserve(&mut store.disk);
    }
    assert!(store.engine.statistics().levels[0].tables < 2);
}

#[test]
fn a_reserve_that_cannot_fit_leaves_the_free_space_alone() {
    let mut disk = SimDisk::new();
    disk.set_capacity(Some(500_000));
    let mut store = Store::must_open(Config { reserve_bytes: 1 << 20, ..small() }, disk);
    let attempts = |store: &mut Store<SimDisk>| {
        let has_grown = |_: &u32| {
            store.engine.note_free(store.disk.free(), 0);
            store.engine.restore_reserve(&mut store.disk)
        };
        (0..100).filter(has_grown).count()
    };
    assert!(attempts(&mut store) < 10 && attempts(&mut store) == 0 && store.engine.is_full());
    store.disk.set_capacity(Some(store.disk.used() + (1 << 20)));
    assert!(attempts(&mut store) > 0 && !store.engine.is_full());
}

/// Returns a store that has given up its reserve of 1 MiB, on a disk that has room again.
fn without_reserve() -> Store<SimDisk> {
    let mut disk = SimDisk::new();
    disk.set_capacity(Some(500_000));
    let mut store = Store::must_open(Config { reserve_bytes: 1 << 20, ..small() }, disk);
    (0..100).for_each(|_| _ = store.engine.restore_reserve(&mut store.disk));
    while store.files(FileKind::Reserve) > 0 {
        store.engine.restore_reserve(&mut store.disk);
    }
    store.disk.set_capacity(None);
    store
}

/// A file system reports no free space to a privileged process that can still write.
#[test]
fn a_report_of_no_free_space_does_not_keep_the_reserve_from_returning() {
    let mut store = without_reserve();
    store.engine.note_free(Some(0), 0);
    (0..100).for_each(|_| _ = store.engine.restore_reserve(&mut store.disk));
    assert!(!store.engine.is_full());
}

#[test]
fn stores_on_one_disk_share_the_headroom_but_each_may_restore_its_whole_reserve() {
    let mut store = without_reserve();
    store.engine.note_free(Some(2 << 20), 7);
    (0..100).for_each(|_| _ = store.engine.restore_reserve(&mut store.disk));
    assert!(!store.engine.is_full());
    store.engine.put(b"key", Some(&[0; 1_000]), &mut store.disk).expect("the disk has room");
    store.engine.close(&mut store.disk).expect("the disk works");
    let mut store = Store::must_open(small(), store.disk);
    for (others, is_short) in [(0, false), (u16::MAX, true)] {
        store.engine.note_free(Some(1 << 20), others);
        assert_eq!(store.engine.is_short_of_space(), is_short);
    }
}
