//! Bit-flip tests for stored files. Every flip is either detected or provably harmless, and no synced write is ever
//! silently lost.

use std::assert_matches;

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind, FileName, SyncTarget};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::OpenError;

use crate::driver::{Store, small};
use crate::history::History;

/// The state of the store before the flip.
#[derive(Clone, Copy, PartialEq)]
enum Left {
    Crashed,
    Closed,
    /// The store was reopened, so its manifest is a snapshot with no subsequent edits.
    Reopened,
}

/// Returns the disk and the history of a fully synced store that has two levels of tables, two live logs and a manifest
/// with edits.
fn filled(left: Left) -> (SimDisk, History) {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    for n in 0..150u32 {
        assert!(history.put(&mut store, &format!("key-{:02}", n * 7 % 40), Some(format!("value-{n}"))));
        store.pump().expect("the disk works");
    }
    // From here on, no jobs run, so no memtables are flushed and several logs stay live.
    for n in 0..25u32 {
        let value = (n % 3 != 0).then(|| format!("late-{n}"));
        assert!(history.put(&mut store, &format!("key-{:02}", n * 11 % 40), value));
        while let Some(request) = store.engine.poll_sync(&mut store.disk).expect("the disk works") {
            let result = store.disk.sync(request.target);
            store.engine.synced(request.ticket, result, &mut store.disk).expect("the disk works");
        }
    }
    history.observe(&store);
    assert_eq!(history.durable, 175);
    if left == Left::Closed {
        store.engine.close(&mut store.disk).expect("the disk works");
    }
    if left == Left::Reopened {
        store = Store::must_open(small(), store.disk);
    }
    let mut disk = store.disk;
    disk.sync(SyncTarget::Directory).expect("the disk works");
    disk.crash(Unsynced::Lost, &mut Stream::new(0, "test.crash", 0));
    (disk, history)
}

#[derive(Debug, Default)]
struct Tally {
    flips: usize,
    refused: usize,
    unread: usize,
    cut: usize,
    harmless: usize,
}

/// Flips one bit and checks that the store never returns incorrect data.
fn flip(disk: &SimDisk, history: &History, file: FileName, bit: u64, tally: &mut Tally) {
    tally.flips += 1;
    let mut disk = disk.clone();
    assert!(disk.flip_bit(file, bit));
    let before = disk.list();
    let mut store = match Store::open(small(), disk) {
        Ok(store) => store,
        Err((OpenError::Disk(error), _)) => panic!("{file} bit {bit}: {error}"),
        Err((_, mut disk)) => {
            assert_eq!(disk.list(), before, "{file} bit {bit}: a failed open modified the store");
            tally.refused += 1;
            return;
        }
    };
    let mut history = history.clone();
    if store.engine.appended().0 as usize != history.writes.len() {
        // A flip in the last synced frame looks like a torn write. Recovery discards the frame but must report the
        // loss.
        assert!(
            store.recovery.torn_bytes > 0 && !store.recovery.clean,
            "{file} bit {bit}: data was silently lost"
        );
        history.durable = 0;
        history.writes.truncate(store.engine.appended().0 as usize);
        tally.cut += 1;
    }
    let failed = history.check_damaged(&mut store);
    if failed > 0 {
        tally.unread += 1;
    } else {
        tally.harmless += 1;
    }
    // Compactions that hit the corruption must neither mask it nor halt the store.
    for n in 0..40u32 {
        assert!(history.put(&mut store, &format!("key-{:02}", n * 3 % 40), Some(format!("new-{n}"))));
        store.pump().expect("damage on disk must not poison the engine");
    }
    history.check_damaged(&mut store);
}

/// Flips `count` random bits in files of the given kind and checks the store after each flip. If `KVSIM_ALL_BITS` is
/// set (as in the nightly sweep), flips every bit of these files instead.
fn flip_sample(left: Left, kind: FileKind, count: u64) -> Tally {
    let (mut disk, history) = filled(left);
    let mut rng = Stream::new(1, "test.flip", kind as u64);
    let files: Vec<FileName> =
        disk.list().expect("the disk works").into_iter().filter(|file| file.kind == kind).collect();
    let mut tally = Tally::default();
    if std::env::var_os("KVSIM_ALL_BITS").is_some() {
        for file in files {
            let bits = disk.len(file).expect("the disk works") * 8;
            (0..bits).for_each(|bit| flip(&disk, &history, file, bit, &mut tally));
        }
        println!("every bit of {kind:?}: {tally:?}");
        return tally;
    }
    for _ in 0..count {
        let file = *rng.pick(&files).expect("files of this kind exist");
        let bits = disk.len(file).expect("the disk works") * 8;
        flip(&disk, &history, file, rng.below(bits), &mut tally);
    }
    tally
}

/// Flips bits in a log's length, sequence number and type fields. In fjall, the checksum covers the items but not the
/// start marker, so a flip in a sequence number goes undetected and a flip in a type byte truncates half the log. This
/// engine's checksum covers every bit.
#[test]
fn pitfall_3_a_flip_in_the_log_of_a_closed_store_is_detected_or_harmless() {
    let tally = flip_sample(Left::Closed, FileKind::Wal, 150);
    assert_eq!((tally.cut, tally.unread), (0, 0), "{tally:?}");
    assert!(tally.refused * 3 > tally.flips * 2 && tally.harmless > 0, "{tally:?}");
}

#[test]
fn a_flip_in_the_log_of_a_crashed_store_is_detected_unless_it_resembles_a_torn_write() {
    let tally = flip_sample(Left::Crashed, FileKind::Wal, 150);
    assert_eq!(tally.unread, 0, "{tally:?}");
    assert!(
        tally.refused * 3 > tally.flips * 2 && tally.cut * 10 < tally.flips && tally.cut > 0,
        "{tally:?}"
    );
}

#[test]
fn a_flip_in_the_manifest_is_detected() {
    let tally = flip_sample(Left::Crashed, FileKind::Manifest, 150);
    assert_eq!((tally.cut, tally.unread), (0, 0), "{tally:?}");
    assert!(tally.refused == tally.flips, "{tally:?}");
}

#[test]
fn a_flip_in_a_manifest_snapshot_is_detected() {
    let tally = flip_sample(Left::Reopened, FileKind::Manifest, 100);
    assert_eq!(tally.refused, tally.flips, "{tally:?}");
}

#[test]
fn a_flip_in_an_earlier_manifest_edit_is_reported() {
    let (mut disk, _) = filled(Left::Crashed);
    let manifest =
        disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Manifest);
    let manifest = manifest.expect("the manifest exists");
    let bits = disk.len(manifest).expect("the disk works") * 8;
    for bit in (0..bits / 2).step_by(101) {
        let mut disk = disk.clone();
        disk.flip_bit(manifest, bit);
        let error = Store::open(small(), disk).err().expect("damage to a durable write is detected").0;
        assert_matches!(error, OpenError::Corrupt { file, .. } if file == manifest, "{error}");
    }
}

/// Flips bits in `current`, the file that points to the latest manifest. fjall stores a checksum in its own `current`
/// file but never verifies it.
#[test]
fn pitfall_10_a_flip_in_the_current_file_is_detected() {
    let tally = flip_sample(Left::Crashed, FileKind::Current, 60);
    assert_eq!(tally.refused, tally.flips, "{tally:?}");
}

#[test]
fn a_flip_in_a_table_affects_only_the_keys_in_the_damaged_part() {
    let tally = flip_sample(Left::Crashed, FileKind::Table, 250);
    assert_eq!((tally.cut, tally.refused), (0, 0), "{tally:?}");
    assert!(tally.unread * 4 > tally.flips * 3, "{tally:?}");
}

/// Flips one bit in the middle of a log of synced writes. RocksDB opened such a log without error and dropped
/// everything after the flip, losing 3,200 of 6,400 acknowledged records. In this engine, a later frame shows that the
/// corrupt data was synced, which rules out a torn tail. The store refuses to open, reports where the corruption is,
/// and discards nothing.
#[test]
fn pitfall_2_damage_to_synced_writes_is_reported_and_a_torn_tail_is_truncated_and_counted() {
    let mut store = Store::must_open(small(), SimDisk::new());
    let log = store.disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Wal);
    let log = log.expect("the log exists");
    let mut starts = Vec::new();
    for key in ["a", "b", "c"] {
        starts.push(store.disk.len(log).expect("the disk works"));
        store.put(key, Some("1"));
        store.pump().expect("the disk works");
    }
    for (n, start) in starts.iter().enumerate() {
        let mut disk = store.disk.clone();
        disk.flip_bit(log, start * 8 + 500);
        let opened = Store::open(small(), disk);
        if n < 2 {
            let (error, _) = opened.err().expect("damage to a durable write is detected");
            assert_matches!(
                error,
                OpenError::Corrupt { file, offset, .. } if (file, offset) == (log, *start)
            );
        } else {
            let recovery = opened.unwrap_or_else(|(error, _)| panic!("{error}")).recovery;
            assert_eq!((recovery.replayed, recovery.torn_bytes > 0), (2, true));
        }
    }
}

#[test]
fn a_missing_file_is_detected() {
    let (mut disk, history) = filled(Left::Crashed);
    for file in disk.list().expect("the disk works") {
        let mut disk = disk.clone();
        disk.remove(file).expect("the disk works");
        match Store::open(small(), disk) {
            Err((OpenError::Corrupt { file: named, .. }, _)) => assert_eq!(named, file),
            Err((error, _)) => panic!("{error}"),
            Ok(mut store) => {
                if file.kind == FileKind::Reserve {
                    history.check(&mut store);
                    continue;
                }
                if file.kind == FileKind::Table {
                    // Only the keys in the missing table are lost, and the engine reports the loss.
                    assert!(store.engine.is_suspect(file.number));
                    assert!(history.check_damaged(&mut store) > 0);
                    continue;
                }
                // After a crash, the loss of the newest log is undetectable because no other file references it.
                assert_eq!(file.kind, FileKind::Wal);
                assert!(store.engine.appended().0 > 150);
                let mut history = history.clone();
                history.durable = 0;
                history.recovered(&mut store);
            }
        }
    }
}
