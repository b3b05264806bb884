//! The values of kept keys must never depend on a table, whenever the power fails.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::Engine;

use crate::driver::{Store, small};

const KEPT: &[&[u8]] = &[b"floor", b"absent"];

fn open(mut disk: SimDisk) -> Store<SimDisk> {
    disk.crash(Unsynced::Lost, &mut Stream::new(0, "test.crash", 0));
    let (engine, recovery) = Engine::open_keeping(small(), KEPT, &mut disk).expect("the store opens");
    Store { engine, disk, recovery }
}

fn with_floor() -> Store<SimDisk> {
    let mut store = open(SimDisk::new());
    store.put("floor", Some("7"));
    store.put("other", Some("value"));
    store.sync().expect("the disk works");
    store
}

fn erase(kind: FileKind, disk: &mut SimDisk) {
    for file in disk.list().expect("the disk works").into_iter().filter(|file| file.kind == kind) {
        let zeros = vec![0; disk.len(file).expect("the file exists") as usize];
        disk.misdirect(file, 0, &zeros);
    }
}

fn assert_survives_without_tables(disk: &SimDisk) {
    let mut store = open(disk.clone());
    erase(FileKind::Table, &mut store.disk);
    assert_eq!(store.get("floor").as_deref(), Some("7"));
}

#[test]
fn a_kept_key_stays_in_the_log_through_a_crash_at_any_point_of_a_recovery() {
    for operations in 0.. {
        let mut disk = with_floor().disk;
        disk.fail_after(Some(operations));
        let is_done = Engine::open_keeping(small(), KEPT, &mut disk).is_ok();
        assert_survives_without_tables(&disk);
        if is_done {
            break;
        }
    }
}

#[test]
fn a_kept_key_that_an_earlier_build_left_in_a_table_returns_to_the_log() {
    let mut disk = with_floor().disk;
    Engine::open_keeping(small(), &[], &mut disk).expect("the store opens");
    let mut store = open(disk);
    store.engine.log_kept_keys(&mut store.disk);
    store.sync().expect("the disk works");
    assert_survives_without_tables(&store.disk);
}

#[test]
fn a_flush_waits_until_the_next_log_has_the_kept_keys() {
    let mut store = with_floor();
    store.put("large", Some(&"x".repeat(small().memtable_bytes as usize)));
    let mut syncs = Vec::new();
    // The newest sync always overtakes the others.
    loop {
        while let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
            syncs.push(request);
        }
        if let Some((id, job)) = store.engine.poll_job() {
            store.run(id, job).expect("the disk works");
        } else if let Some(request) = syncs.pop() {
            let result = store.disk.sync(request.target);
            store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
        } else {
            break;
        }
        assert_survives_without_tables(&store.disk);
    }
    assert_eq!((store.files(FileKind::Table), store.files(FileKind::Wal)), (1, 1));
}

#[test]
fn the_copies_take_no_positions_and_no_tables_even_if_they_are_lost() {
    let mut store = open(open(with_floor().disk).disk);
    assert_eq!((store.engine.appended().0, store.files(FileKind::Table)), (2, 1));
    erase(FileKind::Wal, &mut store.disk);
    let mut store = open(store.disk);
    assert_eq!((store.engine.appended().0, store.get("floor").as_deref()), (2, Some("7")));
}
