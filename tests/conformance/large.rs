//! Tests for behaviour that appears only with memtables of many megabytes, as on a real node.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind, FileName};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::{Config, KEY_MAX};

use crate::driver::{Maker, Real, Store};
use crate::history::History;

const MIB: usize = 1 << 20;

fn config(memtable_mib: u64) -> Config {
    Config { memtable_bytes: memtable_mib << 20, ..Config::default() }
}

/// Writes `count` new keys with values of 1 MiB.
fn write(store: &mut Store<SimDisk>, history: &mut History, count: usize) {
    for _ in 0..count {
        let n = history.writes.len();
        assert!(history.put(store, &format!("key-{n}"), Some((n % 10).to_string().repeat(MIB))));
    }
}

/// Returns a store with 17 MiB of logs. The driver has not yet reported the results of one flush and one sync.
fn busy_store() -> (Store<SimDisk>, History) {
    let (mut store, mut history) = (Store::must_open(config(10), SimDisk::new()), History::default());
    write(&mut store, &mut history, 10);
    store.sync().expect("the disk works");
    let (_, flush) = store.engine.poll_job().expect("the memtable is full");
    flush.run(&mut store.disk, u32::MAX).expect("the disk works");
    write(&mut store, &mut history, 7);
    assert!(store.engine.poll_sync(&mut store.disk).expect("the disk works").is_some());
    history.observe(&store);
    (store, history)
}

#[test]
fn a_clean_stop_leaves_no_long_log_to_replay() {
    let (mut store, mut history) = busy_store();
    assert_eq!(store.engine.shorten_log(&mut store.disk), Ok(true));
    assert!(history.put(&mut store, "last", Some("short".into())));
    assert_eq!(store.engine.shorten_log(&mut store.disk), Ok(false), "a short log should not be flushed");
    store.engine.close(&mut store.disk).expect("the disk works");
    history.observe(&store);
    store.disk.crash(Unsynced::Lost, &mut Stream::new(0, "test.crash", 0));
    let mut store = Store::must_open(config(10), store.disk);
    assert_eq!((store.recovery.replayed, store.recovery.clean), (1, true));
    history.recovered(&mut store);
}

#[test]
fn a_crash_while_the_log_is_being_shortened_loses_no_synced_data() {
    let (busy, history) = busy_store();
    for operations in 0.. {
        let (mut history, mut disk) = (history.clone(), busy.disk.clone());
        disk.fail_after(Some(operations));
        let mut store = Store { engine: busy.engine.clone(), disk, recovery: busy.recovery };
        let is_done = store.engine.shorten_log(&mut store.disk).is_ok() && !store.disk.is_failing();
        history.observe(&store);
        store.disk.crash(Unsynced::Lost, &mut Stream::new(operations, "test.crash", 0));
        history.recovered(&mut Store::must_open(config(10), store.disk));
        if is_done {
            return assert!(operations > 17, "only {operations} operations ran");
        }
    }
}

#[test]
fn a_store_on_a_full_disk_keeps_its_long_log_and_still_closes() {
    let (mut store, mut history) = busy_store();
    store.disk.set_capacity(Some(store.disk.used()));
    assert_eq!(store.engine.shorten_log(&mut store.disk), Ok(true));
    store.engine.close(&mut store.disk).expect("the reserve has room for the end of the log");
    history.observe(&store);
    store.disk.set_capacity(None);
    let mut store = Store::must_open(config(10), store.disk);
    assert_eq!((store.recovery.replayed, store.recovery.clean), (17, true));
    history.recovered(&mut store);
}

#[test]
fn writes_are_delayed_while_the_log_has_a_large_backlog() {
    let (mut store, mut history) = (Store::must_open(config(64), SimDisk::new()), History::default());
    write(&mut store, &mut history, 7);
    assert_eq!(store.engine.delay().as_nanos(), 0);
    write(&mut store, &mut history, 2);
    assert!(store.engine.delay().as_nanos() > 0);
    store.sync().expect("the disk works");
    assert_eq!(store.engine.delay().as_nanos(), 0);
}

/// With a fixed block size, the index would be a quarter of the table and would not fit in the cache.
#[test]
fn the_index_of_a_large_table_with_long_keys_fits_in_the_cache() {
    for (block_bytes, cache_bytes) in [(4 << 10, 2 << 20), (256, 4 << 20)] {
        let mut store = Store::must_open(Config { block_bytes, cache_bytes, ..config(25) }, SimDisk::new());
        let key = |n: u32| format!("{n:05}{}", "k".repeat(KEY_MAX - 5));
        (0..21_000).for_each(|n| store.put(&key(n), Some("value")));
        store.pump().expect("the disk works");
        assert_eq!(store.files(FileKind::Table), 1);
        assert_eq!(store.get(&key(0)).as_deref(), Some("value"));
        store.disk.take_cost();
        assert_eq!(store.get(&key(20_000)).as_deref(), Some("value"));
        assert_eq!(store.disk.take_cost().reads, 1, "only the data block should be read");
    }
}

#[test]
fn the_reserve_occupies_real_space() {
    use std::os::unix::fs::MetadataExt;
    let mut real = Real::new();
    let mut store = Store::must_open(Config { reserve_bytes: 48 << 20, ..config(16) }, real.make());
    let reserve = FileName::new(FileKind::Reserve, 0);
    assert_eq!(store.disk.len(reserve), Ok(48 << 20));
    let metadata = std::fs::metadata(real.path.join(reserve.to_string())).expect("the reserve exists");
    assert!(metadata.len() == 48 << 20 && metadata.blocks() * 512 >= metadata.len(), "{metadata:?}");
}
