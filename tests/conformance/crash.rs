//! Tests that inject a crash at every disk operation of a workload, and a second crash during the recovery that
//! follows.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::OpenError;

use crate::driver::{Store, small};
use crate::history::History;

/// Runs the workload until the disk fails. Returns false if the disk never fails.
fn run(store: &mut Store<SimDisk>, history: &mut History) -> bool {
    for n in 0..190u32 {
        let key = format!("key-{:02}", n.wrapping_mul(7919) % 30);
        let value = (n % 5 != 4).then(|| format!("value-{n}"));
        if !history.put(store, &key, value) {
            return true;
        }
        // Run syncs and jobs only after every third write, so that some writes share a group commit.
        if n % 3 == 0 {
            let pumped = store.pump();
            history.observe(store);
            if pumped.is_err() {
                return true;
            }
        }
    }
    // Some writes are still unsynced when the store is closed.
    store.engine.close(&mut store.disk).is_err()
}

/// Returns the disk and history after a crash at the `n`-th disk operation of the workload, or `None` if the workload
/// has fewer operations.
fn crashed_at(n: u64, unsynced: Unsynced) -> Option<(SimDisk, History)> {
    let mut disk = SimDisk::new();
    let mut history = History::default();
    disk.fail_after(Some(n));
    let mut disk = match Store::open(small(), disk) {
        Err((OpenError::Disk(_), disk)) => disk,
        Err((error, _)) => panic!("{error}"),
        Ok(mut store) => {
            if !run(&mut store, &mut history) && !store.disk.is_failing() {
                return None;
            }
            store.disk
        }
    };
    disk.crash(unsynced, &mut Stream::new(n, "test.crash", 0));
    Some((disk, history))
}

fn crash_everywhere(unsynced: Unsynced) {
    let mut operations = 0;
    while let Some((disk, mut history)) = crashed_at(operations, unsynced) {
        let mut store = Store::must_open(small(), disk);
        history.recovered(&mut store);
        // A second crash must not destroy any data that the store is now serving. Afterwards, the store must accept
        // writes again.
        let mut disk = store.disk;
        disk.crash(unsynced, &mut Stream::new(operations, "test.crash", 1));
        let mut store = Store::must_open(small(), disk);
        history.recovered(&mut store);
        run(&mut store, &mut history);
        history.check(&mut store);
        operations += 1;
    }
    assert!(operations > 200, "the workload is too small: only {operations} operations");
}

/// Files are created, published and removed, but the power fails before the directory is synced, so all these changes
/// are lost. LevelDB lost entire stores this way (issues 189 and 195), because old files were removed after a rename
/// that was not durable.
#[test]
fn pitfall_7_losing_unsynced_directory_entries_loses_no_synced_data() {
    crash_everywhere(Unsynced::Lost);
}

/// The power fails during a write, so any combination of the written sectors may be on disk. The torn write was never
/// acknowledged, and recovery discards it. Everything synced before that write remains intact.
#[test]
fn pitfall_1_a_torn_tail_is_truncated_and_synced_data_survives() {
    crash_everywhere(Unsynced::Torn);
}

/// After a crash, the power fails again while the store is recovering.
#[test]
fn pitfall_15_a_crash_at_any_point_in_recovery_loses_no_synced_data() {
    for unsynced in [Unsynced::Lost, Unsynced::Torn] {
        for n in (0..).step_by(13) {
            let Some((disk, history)) = crashed_at(n, unsynced) else { break };
            for m in 0.. {
                let mut history = history.clone();
                let mut disk = disk.clone();
                disk.fail_after(Some(m));
                let (mut disk, opened) = match Store::open(small(), disk) {
                    Err((OpenError::Disk(_), disk)) => (disk, false),
                    Err((error, _)) => panic!("{error}"),
                    Ok(store) => (store.disk, true),
                };
                disk.crash(unsynced, &mut Stream::new(m, "test.crash", n));
                history.recovered(&mut Store::must_open(small(), disk));
                if opened {
                    break;
                }
            }
        }
    }
}

/// A restarted process reads from the page cache. If the machine crashes during recovery, some of the data that the
/// process has read may be lost.
#[test]
fn a_crash_during_recovery_loses_only_unsynced_writes() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    for n in 0..12 {
        assert!(history.put(&mut store, &format!("key-{n}"), Some("value".to_string())));
        if n == 5 {
            store.pump().expect("the disk works");
            history.observe(&store);
        }
    }
    let mut lost = 0;
    for (m, seed) in (0..20).flat_map(|m| (0..20).map(move |seed| (m, seed))) {
        let mut disk = store.disk.clone();
        disk.fail_after(Some(m));
        let mut disk = match Store::open(small(), disk) {
            Ok(store) => store.disk,
            Err((_, disk)) => disk,
        };
        disk.crash(Unsynced::Torn, &mut Stream::new(seed, "test.crash", m));
        let mut store = Store::must_open(small(), disk);
        history.clone().recovered(&mut store);
        lost += usize::from(store.engine.appended().0 == 6);
    }
    assert!(lost > 0, "no crash lost an unsynced write");
}

/// A crash loses the last frames of one log, but the next log survives. Recovery must stop at the last write before
/// this gap.
#[test]
fn a_log_that_follows_a_gap_is_discarded() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    let value = || Some("v".repeat(300));
    assert!(history.put(&mut store, "synced", value()));
    store.pump().expect("the disk works");
    history.observe(&store);
    for n in 0..7 {
        assert!(history.put(&mut store, &format!("key-{n}"), value()));
    }
    assert_eq!(history.writes.len(), 8, "all writes should be accepted");
    // This call writes the group to the old log, starts a new log, and requests a sync of the old log. The test never
    // runs that sync.
    assert!(store.engine.poll_sync(&mut store.disk).expect("the disk works").is_some());
    assert_eq!(store.files(FileKind::Wal), 2);
    let mut cut = 0;
    for seed in 0..400 {
        let mut disk = store.disk.clone();
        disk.crash(Unsynced::Torn, &mut Stream::new(seed, "test.crash", 0));
        let logs = disk
            .list()
            .expect("the disk works")
            .into_iter()
            .filter(|file| file.kind == FileKind::Wal)
            .count();
        let mut store = Store::must_open(small(), disk);
        history.clone().recovered(&mut store);
        cut += usize::from(logs == 2 && store.engine.appended().0 == 1);
    }
    assert!(cut > 10, "only {cut} crashes left a gap");
}

#[test]
fn opening_a_store_removes_orphans_left_by_a_crash() {
    let (mut orphans, mut tables_left, mut several_logs, mut torn_edits) = (0, 0, 0, 0);
    for n in (100..200).step_by(3) {
        let Some((disk, _)) = crashed_at(n, Unsynced::Torn) else { break };
        let mut store = Store::must_open(small(), disk);
        orphans += store.recovery.removed_orphans;
        tables_left += store.recovery.orphan_tables;
        several_logs += usize::from(store.recovery.logs > 1);
        torn_edits += usize::from(store.recovery.is_manifest_torn);
        for kind in [FileKind::Wal, FileKind::Manifest, FileKind::Current] {
            assert_eq!(store.files(kind), 1, "{kind:?}");
        }
        assert_eq!(store.files(FileKind::Temp), 0);
        let tables = store.files(FileKind::Table);
        let files = store.disk.list().expect("the disk works").len();
        let again = Store::must_open(small(), store.disk);
        assert_eq!(again.recovery.removed_orphans, 0, "the first open left unreferenced files behind");
        assert!(
            files == tables + 4,
            "the disk should hold only the tables, `current`, a manifest, a log and the reserve"
        );
    }
    assert!(orphans > tables_left && tables_left > 0, "{tables_left} of {orphans} orphans are tables");
    assert!(several_logs > 0 && torn_edits > 0, "{several_logs} and {torn_edits}");
}

#[test]
fn the_manifest_of_an_open_store_does_not_keep_growing() {
    let (mut store, mut history) = (Store::must_open(small(), SimDisk::new()), History::default());
    let files = store.disk.list().expect("the disk works");
    let manifest = files.into_iter().find(|file| file.kind == FileKind::Manifest).expect("a manifest");
    let mut lengths = Vec::new();
    for n in 0..2_000 {
        assert!(history.put(&mut store, &format!("key-{:02}", n % 30), Some(format!("value-{n}"))));
        store.pump().expect("the disk works");
        history.observe(&store);
        lengths.push(store.disk.len(manifest).expect("the manifest keeps its name"));
    }
    let longest = |lengths: &[u64]| lengths.iter().copied().max().unwrap_or(0);
    assert!(longest(&lengths[1_500..]) < 2 * longest(&lengths[..500]), "{lengths:?}");
    store.disk.crash(Unsynced::Lost, &mut Stream::new(1, "test.crash", 0));
    history.recovered(&mut Store::must_open(small(), store.disk));
}
