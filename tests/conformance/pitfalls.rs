//! Tests for the storage-engine pitfalls not covered elsewhere in this directory. Each pitfall is a defect that has
//! caused data loss in production engines, and its number appears in the test name. The table shows where each pitfall
//! is tested:
//!
//! | Pitfall | Tests in |
//! |---|---|
//! | 1: a torn log tail | `crash.rs` |
//! | 2: damage to synced writes | `flips.rs` |
//! | 3: flipped bits in the log | `flips.rs` |
//! | 4: a failed sync | `scenario.rs`, `failing.rs` |
//! | 5: a failed append | this file |
//! | 6: a full disk | `full.rs`, `failing.rs` |
//! | 7: unsynced directory entries | `crash.rs` |
//! | 8: files removed too early | this file |
//! | 9: logs that become durable out of order | `scenario.rs` |
//! | 10: flipped bits in the manifest or in `current` | `flips.rs` |
//! | 11: misdirected and lost writes | this file |
//! | 12: stale bytes from a removed log | this file |
//! | 13: a damaged table | `damage.rs`, `failing.rs` |
//! | 14: a repair that resurrects deleted keys | `damage.rs`, `tests/node/damage.rs` |
//! | 15: a crash during recovery | `crash.rs` |

use std::assert_matches;

use kvsim::disk::{Disk, DiskError, FileKind, FileName, SyncTarget, read_all};
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::{OpenError, Operation, WriteError};

use crate::driver::{Store, small};
use crate::history::History;

fn files(disk: &mut SimDisk, kind: FileKind) -> Vec<FileName> {
    disk.list().expect("the disk works").into_iter().filter(|file| file.kind == kind).collect()
}

/// A failed append leaves half a frame in the log. If the engine kept appending, the next recovery would mistake the
/// partial frame for a torn tail and truncate the acknowledged writes after it (fjall issue 308). The engine must
/// therefore stop writing after a failed append.
#[test]
fn pitfall_5_no_write_is_accepted_after_a_failed_append() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    assert!(history.put(&mut store, "before", Some("1".to_string())));
    store.pump().expect("the disk works");
    history.observe(&store);
    store.disk.fail_after(Some(0));
    assert!(history.put(&mut store, "failed", Some("2".to_string())), "the buffered write failed");
    let engine = &mut store.engine;
    let poisoned = engine.poll_sync(&mut store.disk).expect_err("the group is written before its sync");
    assert_matches!(poisoned.operation, Operation::Append(file) if file.kind == FileKind::Wal);
    // The device has recovered, but the engine stays poisoned.
    let mut disk = store.disk;
    disk.fail_after(None);
    assert_eq!(engine.put(b"after", Some(b"3"), &mut disk), Err(WriteError::Poisoned));
    assert!(engine.poisoned().is_some() && engine.poll_job().is_none());
    assert_eq!(engine.poll_sync(&mut disk), Err(poisoned));
    disk.crash(
        kvsim::sim::world::disk::Unsynced::Torn,
        &mut kvsim::base::rng::Stream::new(0, "test.crash", 0),
    );
    history.recovered(&mut Store::must_open(small(), disk));
}

/// The engine must keep a compaction's input files until the manifest edit that replaces them is synced. If it removed
/// them earlier, a power failure could leave an old manifest that refers to missing tables (LevelDB issue 195).
#[test]
fn pitfall_8_obsolete_files_are_kept_until_the_manifest_edit_is_durable() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut removals = 0;
    for n in 0..300 {
        store.put(&format!("key-{:02}", n % 40), Some(&format!("value-{n}")));
        loop {
            if let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
                let before = store.disk.list().expect("the disk works");
                store.disk.sync(request.target).expect("the disk works");
                store.engine.synced(request.ticket, Ok(()), &mut store.disk).expect("the disk works");
                let after = store.disk.list().expect("the disk works");
                let removed = before.iter().filter(|file| !after.contains(file)).count();
                let is_manifest =
                    matches!(request.target, SyncTarget::File(f) if f.kind == FileKind::Manifest);
                assert!(removed == 0 || is_manifest, "a file was removed after syncing {:?}", request.target);
                removals += removed;
            } else if let Some((id, job)) = store.engine.poll_job() {
                let before = store.disk.list().expect("the disk works");
                let result = job.run(&mut store.disk, 500);
                store.engine.job_done(id, result, &mut store.disk).expect("the disk works");
                let after = store.disk.list().expect("the disk works");
                assert!(
                    before.iter().all(|file| after.contains(file)),
                    "a file was removed before the edit was synced"
                );
            } else {
                break;
            }
        }
    }
    assert!(removals > 20, "{removals}");
}

/// The device writes a block to the wrong location or drops the write, so a later read finds an intact but incorrect
/// block. A checksum stored inside that block would still match. This engine keeps each checksum in the parent block
/// and seeds the checksum with the file number and offset.
#[test]
fn pitfall_11_a_misdirected_or_lost_write_is_detected_as_damage() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    for n in 0..900u32 {
        assert!(history.put(&mut store, &format!("key-{:03}", n * 7 % 400), Some(format!("value-{n}"))));
        store.pump().expect("the disk works");
    }
    history.observe(&store);
    let tables = files(&mut store.disk, FileKind::Table);
    assert!(tables.len() > 2);
    let mut lost = 0;
    for pair in tables.windows(2) {
        for offset in [0u64, 512] {
            let mut disk = store.disk.clone();
            // Simulate a misdirected write by copying a block from the same offset in another file.
            let other = read_all(&mut disk, pair[1], 1 << 20).expect("the file exists");
            let Some(block) = other.get(offset as usize..).map(|rest| &rest[..rest.len().min(512)]) else {
                continue;
            };
            disk.misdirect(pair[0], offset, block);
            let mut store = Store::must_open(small(), disk);
            lost += usize::from(history.check_damaged(&mut store) > 0);
            // Simulate a lost write, which leaves the old contents (zeros) in place.
            let mut disk = store.disk;
            disk.misdirect(pair[1], offset, &[0; 512]);
            history.check_damaged(&mut Store::must_open(small(), disk));
        }
    }
    assert!(lost > 2, "{lost}");
}

/// A new log reuses the disk space of a deleted one. After a crash, intact frames from the old log may appear past the
/// end of the new log. If the checksum did not cover the file number, recovery would replay these stale frames.
#[test]
fn pitfall_12_stale_bytes_from_another_log_are_not_replayed() {
    let mut store = Store::must_open(small(), SimDisk::new());
    for n in 0..5 {
        store.put(&format!("old-{n}"), Some("old"));
    }
    store.pump().expect("the disk works");
    let log = files(&mut store.disk, FileKind::Wal)[0];
    let stale = read_all(&mut store.disk, log, 1 << 20).expect("the file exists");
    let mut store = Store::must_open(small(), store.disk);
    for n in 0..5 {
        store.put(&format!("old-{n}"), None);
    }
    store.pump().expect("the disk works");
    let log = files(&mut store.disk, FileKind::Wal)[0];
    let len = store.disk.len(log).expect("the file exists") as usize;
    assert!(len < stale.len(), "the stale frames should extend beyond the new log");
    store.disk.append(log, &stale[len..]).expect("the disk works");
    let mut store = Store::must_open(small(), store.disk);
    assert!(store.recovery.torn_bytes > 0);
    assert_eq!(store.all(), []);
}

/// A missing log goes unnoticed unless another file references it. The manifest records the oldest live log, so the
/// loss of that log is detected.
#[test]
fn the_loss_of_a_log_referenced_by_the_manifest_is_detected() {
    let mut store = Store::must_open(small(), SimDisk::new());
    store.put("key", Some("value"));
    store.pump().expect("the disk works");
    let log = files(&mut store.disk, FileKind::Wal)[0];
    store.disk.remove(log).expect("the disk works");
    let (error, _) = Store::open(small(), store.disk).err().expect("the missing log is detected");
    assert_matches!(error, OpenError::Corrupt { file, .. } if file == log, "{error}");
    assert_ne!(error, OpenError::Disk(DiskError::NotFound));
}
