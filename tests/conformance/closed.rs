//! Tests for the record of the log's end that a clean stop leaves in `current`.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind, FileName};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::{Config, OpenError};

use crate::driver::{Store, small};

/// The size of the frame that ends a log, in bytes.
const END_FRAME: u64 = 56;

/// Returns a store with `logs` live logs, and the name of the newest, which holds the key `last`.
fn filled(config: Config, logs: usize) -> (Store<SimDisk>, FileName) {
    let mut store = Store::must_open(config, SimDisk::new());
    while store.files(FileKind::Wal) < logs {
        store.put("key", Some("value"));
        store.sync().expect("the disk works");
    }
    for key in ["key", "last"] {
        store.put(key, Some("value"));
        store.sync().expect("the disk works");
    }
    let log = store.disk.list().expect("the disk works").into_iter().rfind(|file| file.kind == FileKind::Wal);
    (store, log.expect("the log exists"))
}

fn close(mut store: Store<SimDisk>) -> SimDisk {
    store.engine.close(&mut store.disk).expect("the store closes");
    store.disk.set_capacity(None);
    store.disk.crash(Unsynced::Lost, &mut Stream::new(0, "test.crash", 0));
    store.disk
}

fn is_refused(disk: SimDisk) -> bool {
    matches!(Store::open(small(), disk), Err((OpenError::Corrupt { file, .. }, _)) if file.kind == FileKind::Wal)
}

#[test]
fn a_log_that_loses_a_write_after_a_clean_stop_is_damaged() {
    for logs in [1, 2] {
        let (store, log) = filled(small(), logs);
        let mut disk = close(store);
        let whole = disk.len(log).expect("the log exists");
        for len in (0..=whole).rev().step_by(4) {
            disk.truncate(log, len).expect("the log exists");
            assert_eq!(is_refused(disk.clone()), len < whole - END_FRAME, "{len} of {whole} bytes");
        }
        disk.remove(log).expect("the log exists");
        assert!(is_refused(disk));
    }
}

#[test]
fn a_full_disk_prevents_the_record_only_without_a_reserve_and_never_the_stop() {
    for reserve_bytes in [4000, 0] {
        let (mut store, log) = filled(Config { reserve_bytes, ..small() }, 1);
        store.disk.set_capacity(Some(store.disk.used() + END_FRAME));
        let mut disk = close(store);
        assert!(Store::must_open(small(), disk.clone()).recovery.clean);
        disk.truncate(log, 0).expect("the log exists");
        assert_eq!(is_refused(disk), reserve_bytes > 0);
    }
}

#[test]
fn a_crash_during_a_stop_or_the_next_start_raises_no_false_alarm() {
    for unsynced in [Unsynced::Kept, Unsynced::Lost, Unsynced::Torn] {
        for operations in 0.. {
            let (mut store, _) = filled(small(), 2);
            store.put("unsynced", Some("value"));
            store.disk.fail_after(Some(operations));
            let _may_fail = store.engine.close(&mut store.disk);
            let mut disk = Store::open(small(), store.disk).map_or_else(|(_, disk)| disk, |store| store.disk);
            let is_done = !disk.is_failing();
            disk.crash(unsynced, &mut Stream::new(operations, "test.crash", 0));
            assert!(Store::must_open(small(), disk).get("last").is_some());
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_manifest_that_loses_an_edit_after_a_clean_stop_is_damaged() {
    let (mut store, _) = filled(small(), 1);
    let files = store.disk.list().expect("the disk works");
    let manifest = files.into_iter().find(|file| file.kind == FileKind::Manifest).expect("it exists");
    let before = store.disk.len(manifest).expect("it exists");
    while store.files(FileKind::Table) == 0 {
        store.put("key", Some("value"));
        store.pump().expect("the disk works");
    }
    let mut disk = close(store);
    disk.truncate(manifest, before).expect("it exists");
    assert!(
        matches!(Store::open(small(), disk), Err((OpenError::Corrupt { file, .. }, _)) if file == manifest)
    );
}

#[test]
fn a_stop_rewrites_a_log_that_has_lost_a_durable_write() {
    let (mut store, log) = filled(small(), 1);
    let (len, mut byte) = (store.disk.len(log).expect("the log exists"), [0]);
    store.disk.read_at(log, len - 1, &mut byte).expect("the disk works");
    store
        .disk
        .truncate(log, len - 1)
        .and_then(|()| store.disk.append(log, &[!byte[0]]))
        .expect("the log exists");
    assert_eq!(store.engine.shorten_log(&mut store.disk), Ok(true));
    assert_eq!(Store::must_open(small(), close(store)).get("last").as_deref(), Some("value"));
}

/// Such an edit looks torn, and recovery would drop it without complaint, but a clean stop makes it demand the edit.
#[test]
fn a_stop_rewrites_a_manifest_that_has_lost_an_edit_without_new_files() {
    let (mut store, _) = filled(small(), 1);
    while store.files(FileKind::Table) == 0 {
        store.put("key", Some("value"));
        store.pump().expect("the disk works");
    }
    let files = store.disk.list().expect("the disk works");
    let find = |kind| *files.iter().find(|file| file.kind == kind).expect("it exists");
    let (table, manifest) = (find(FileKind::Table), find(FileKind::Manifest));
    let before = store.disk.len(manifest).expect("it exists");
    assert!(store.disk.flip_bit(table, 100));
    store.engine.scrub_all();
    store.pump().expect("the disk works");
    assert!(store.disk.len(manifest).expect("it exists") > before, "an edit should record the damage");
    store.disk.truncate(manifest, before).expect("it exists");
    assert_eq!(store.engine.shorten_log(&mut store.disk), Ok(true));
    Store::must_open(small(), close(store));
}
