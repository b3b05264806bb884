//! Tests for damaged files. Reads and scrubs find the damage, the engine reports the affected key ranges, and a repair
//! restores the data in those ranges.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind, FileName};
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::inspect::inspect;
use kvsim::storage::{OnDamage, RepairError};

use crate::driver::{Store, small};
use crate::history::{History, Model};

/// Returns a store and its history. The store has several levels of tables and some writes in memory, and most tables
/// contain overwritten and deleted keys.
fn filled() -> (Store<SimDisk>, History) {
    let mut store = Store::must_open(small(), SimDisk::new());
    let mut history = History::default();
    for n in 0..1230u32 {
        let key = format!("key-{:03}", n.wrapping_mul(7919) % 300);
        let value = (n % 4 != 3).then(|| format!("value-{n}"));
        assert!(history.put(&mut store, &key, value));
        store.pump().expect("the disk works");
    }
    history.observe(&store);
    (store, history)
}

fn tables(store: &mut Store<SimDisk>) -> Vec<FileName> {
    let files = store.disk.list().expect("the disk works");
    files.into_iter().filter(|file| file.kind == FileKind::Table).collect()
}

fn scrub_all(store: &mut Store<SimDisk>) {
    for _ in tables(store) {
        store.engine.scrub();
        store.pump().expect("a scrub never poisons the engine");
    }
}

/// Returns the entries that the other replicas would send for the suspect ranges.
fn entries(model: &Model, suspect: &kvsim::storage::Suspect) -> Vec<(Bytes, Bytes)> {
    let inside = |key: &str| suspect.ranges.iter().any(|range| range.contains(key.as_bytes()));
    let found = model.iter().filter(|(key, _)| inside(key));
    found.map(|(key, value)| (Bytes::from(key.as_str()), Bytes::from(value.as_str()))).collect()
}

/// Repairs the store as a node would, until no suspect tables remain.
fn repair_all(store: &mut Store<SimDisk>, history: &History) {
    let model = history.after(history.writes.len());
    for _ in 0..100 {
        let suspects = store.engine.suspects(&mut store.disk);
        let Some(suspect) = suspects.first() else { return };
        store.engine.repair(suspect, &entries(&model, suspect), &mut store.disk).expect("it is the deepest");
        store.pump().expect("the disk works");
    }
    panic!("suspect tables remain after repair: {:?}", store.engine.suspects(&mut store.disk));
}

/// A loose cable or a controller reset can cause a transient read error. If the engine gave up on a block after a
/// single error, the node would fetch data from other replicas even though its own copy was intact.
#[test]
fn a_failed_read_is_retried_once() {
    let (mut store, history) = filled();
    for table in tables(&mut store) {
        for (times, is_lost) in [(1, false), (2, true)] {
            let mut store = Store::must_open(small(), store.disk.clone());
            store.disk.fail_reads(table, 3, Some(times));
            assert_eq!(history.check_damaged(&mut store) > 0, is_lost, "{table} fails {times} times");
            assert_eq!(store.engine.take_events().retried, !is_lost, "{table} fails {times} times");
        }
    }
}

/// During a controller reset, all reads fail, so intact blocks are reported as damaged. Replacing these blocks with
/// data from other replicas could lose writes that only this node has.
#[test]
fn transient_read_errors_are_not_treated_as_permanent_damage() {
    let (store, history) = filled();
    let mut passed = 0;
    for table in tables(&mut Store::must_open(small(), store.disk.clone())) {
        let mut store = Store::must_open(small(), store.disk.clone());
        let Ok(len) = store.disk.len(table) else { continue };
        for offset in [len / 3, len - 3] {
            store.disk.fail_reads(table, offset, None);
            let lost = history.check_damaged(&mut store);
            assert_eq!(store.engine.look_again(&mut store.disk), 0, "the block should still be unreadable");
            assert_eq!(lost > 0, store.engine.is_damaged());
            store.disk.fail_reads(table, offset, Some(0));
            passed += store.engine.look_again(&mut store.disk);
            assert!(!store.engine.is_damaged(), "{table} at {offset}");
            assert_eq!(history.check_damaged(&mut store), 0);
        }
    }
    assert!(passed > 2, "{passed}");
}

/// An unreadable block may contain data that no other replica has. If the block becomes readable again before the
/// repair completes, the repair must not replace the table.
#[test]
fn a_repair_is_abandoned_if_the_block_becomes_readable_again() {
    let (mut store, history) = filled();
    let table = tables(&mut store)[0];
    store.disk.fail_reads(table, 3, None);
    assert!(history.check_damaged(&mut store) > 0);
    let suspect = store.engine.suspects(&mut store.disk).remove(0);
    store.engine.repair(&suspect, &[], &mut store.disk).expect("the repair starts");
    let (repair, work) = store.engine.poll_job().expect("the repair");
    store.disk.fail_reads(table, 3, Some(0));
    assert_eq!(store.engine.look_again(&mut store.disk), 1);
    store.run(repair, work).expect("the disk works");
    store.pump().expect("the disk works");
    assert!(!store.engine.is_rewriting());
    assert_eq!(history.check_damaged(&mut store), 0);
}

/// While its footer is unreadable, a table with one bad block appears to be lost altogether.
#[test]
fn a_repair_of_a_whole_table_is_abandoned_if_the_footer_becomes_readable_again() {
    let (mut store, history) = filled();
    let table = tables(&mut store)[0];
    assert!(store.disk.flip_bit(table, 100));
    let unknown = history.check_damaged(&mut store);
    store.pump().expect("the disk works");
    let mut store = Store::must_open(small(), store.disk.clone());
    let last_byte = store.disk.len(table).expect("the table exists") - 1;
    store.disk.fail_reads(table, last_byte, None);
    let whole = store.engine.suspects(&mut store.disk).remove(0);
    store.engine.repair(&whole, &[], &mut store.disk).expect("the repair starts");
    let (repair, work) = store.engine.poll_job().expect("the repair");
    store.disk.fail_reads(table, last_byte, Some(0));
    assert_eq!(store.engine.look_again(&mut store.disk), 0);
    store.run(repair, work).expect("the disk works");
    store.pump().expect("the disk works");
    assert_matches!(&store.engine.suspects(&mut store.disk)[..], [part] if part.ranges != whole.ranges);
    assert_eq!(history.check_damaged(&mut store), unknown);
}

/// One sector of a table is unreadable. Reading a key in the affected block fails instead of returning "not found". All
/// other keys are readable, and the engine reports the damaged range.
#[test]
fn pitfall_13_an_unreadable_block_makes_only_its_own_keys_unknown() {
    let (store, history) = filled();
    let model = history.after(history.writes.len());
    let mut lost = 0;
    let files = tables(&mut Store::must_open(small(), store.disk.clone()));
    for table in files {
        let mut store = Store::must_open(small(), store.disk.clone());
        let Ok(len) = store.disk.len(table) else { continue };
        store.disk.fail_reads(table, len / 3, None);
        history.check_damaged(&mut store);
        let suspects = store.engine.suspects(&mut store.disk);
        for (key, _) in &history.writes {
            let is_suspect = suspects.iter().any(|s| s.ranges.iter().any(|r| r.contains(key.as_bytes())));
            match store.engine.get(key.as_bytes(), &mut store.disk) {
                Ok(value) => assert_eq!(value.as_deref(), model.get(key).map(String::as_bytes)),
                Err(error) => {
                    assert!(is_suspect && error.file == table, "{error}");
                    lost += 1;
                }
            }
        }
        // A scan that skips the damage returns every key that is not suspect, and suspect keys that have been written
        // since. It never returns stale values from older tables.
        let mut model = model.clone();
        let rewritten = model.keys().find(|key| suspects.iter().any(|s| s.contains(key.as_bytes()))).cloned();
        if let Some(key) = &rewritten {
            store.engine.put(key.as_bytes(), Some(b"newer"), &mut store.disk).expect("the disk works");
            model.insert(key.clone(), "newer".into());
        }
        let mut around = Vec::new();
        let visited =
            store.engine.visit(b"", b"\xff", OnDamage::SkipKeys, &mut store.disk, &mut |key, value| {
                around.push((Bytes::new(key), Bytes::new(value)));
                true
            });
        visited.expect("the disk works");
        let known = model.iter().filter(|(key, _)| {
            !suspects.iter().any(|s| s.contains(key.as_bytes()))
                || rewritten.as_ref() == Some(key)
                || around.iter().any(|(found, _)| **found == *key.as_bytes())
        });
        let known: Vec<_> = known.map(|(key, value)| (Bytes::from(&**key), Bytes::from(&**value))).collect();
        assert_eq!(around, known);
        let unknown = suspects.iter().map(|s| s.ranges.len()).sum::<usize>();
        assert!(unknown <= 1, "one damaged block must not affect more than one range: {suspects:?}");
    }
    assert!(lost > 20, "{lost}");
}

/// Without scrubs, damage to a rarely read key could go unnoticed until all other copies of the key had been lost as
/// well.
#[test]
fn a_scrub_finds_damage_in_data_that_is_never_read() {
    let (mut store, _) = filled();
    scrub_all(&mut store);
    assert_eq!(store.engine.suspects(&mut store.disk), []);
    let files = tables(&mut store);
    for table in &files {
        assert!(store.disk.flip_bit(*table, 100));
    }
    assert_eq!(store.engine.suspects(&mut store.disk), []);
    scrub_all(&mut store);
    let mut found: Vec<u64> = store.engine.suspects(&mut store.disk).iter().map(|s| s.table).collect();
    found.sort_unstable();
    assert_eq!(found, files.iter().map(|file| file.number).collect::<Vec<_>>());
}

#[test]
fn tables_with_damaged_filters_are_rewritten_from_local_data_even_if_the_scrubs_outrun_the_rewrites() {
    let (mut store, history) = filled();
    let flaws = |disk: &SimDisk| {
        let findings = inspect(true, &mut disk.clone()).expect("the disk works").findings;
        findings.iter().filter(|found| found.what.contains("filter")).count()
    };
    for (before, table) in tables(&mut store).into_iter().enumerate() {
        let is_in_filter = |&bit: &u64| {
            let mut disk = store.disk.clone();
            disk.flip_bit(table, bit) && flaws(&disk) > before
        };
        let bits = store.disk.clone().len(table).expect("the table exists") * 8;
        let bit = (0..bits).rev().step_by(64).find(is_in_filter).expect("every table has a filter");
        assert!(store.disk.flip_bit(table, bit));
    }
    assert!(flaws(&store.disk) > 2);
    store.engine.scrub_all();
    let mut rewrites = Vec::new();
    while let Some((id, job)) = store.engine.poll_job() {
        match store.engine.is_compaction(id) {
            true => rewrites.push((id, job)),
            false => store.run(id, job).expect("a scrub never poisons the engine"),
        }
    }
    assert!(!store.engine.is_scrubbing());
    rewrites.into_iter().for_each(|(id, job)| store.run(id, job).expect("the disk works"));
    store.pump().expect("the disk works");
    assert!(flaws(&store.disk) == 0 && !store.engine.is_damaged());
    history.check(&mut store);
}

/// Returns a store with two tables. The newer table has known damage and deletes all the keys in the older one.
fn with_damaged_deletes() -> (Store<SimDisk>, History) {
    let mut history = History::default();
    let mut disk = SimDisk::new();
    let config = kvsim::storage::Config { level0_tables: 50, ..small() };
    for value in [Some("old".to_string()), None] {
        let mut store = Store::must_open(config.clone(), disk);
        for n in 0..20 {
            assert!(history.put(&mut store, &format!("key-{n:02}"), value.clone()));
        }
        store.pump().expect("the disk works");
        disk = store.disk;
    }
    // Opening a store flushes its log to a table.
    let mut store = Store::must_open(config, disk);
    let deletes = *tables(&mut store).last().expect("there are tables");
    assert!(store.disk.flip_bit(deletes, 100));
    assert!(history.check_damaged(&mut store) > 0);
    (store, history)
}

/// An older table still contains values for some deleted keys, and the block that records the deletions is damaged. The
/// other replicas have no entries to send for these keys. If a repair wrote only the entries received from the
/// replicas, the deleted keys would reappear.
#[test]
fn pitfall_14_a_repair_does_not_resurrect_deleted_keys() {
    let (mut store, history) = with_damaged_deletes();
    repair_all(&mut store, &history);
    history.check(&mut store);
}

/// If the older table were not repaired first, the node would retry the same repair forever.
#[test]
fn damage_that_a_repair_finds_in_an_older_table_is_repaired_first() {
    let (mut store, history) = with_damaged_deletes();
    let older = tables(&mut store)[0];
    assert!(store.disk.flip_bit(older, 100));
    let suspects = store.engine.suspects(&mut store.disk);
    let [newer] = &suspects[..] else { panic!("{suspects:?}") };
    store.engine.repair(newer, &[], &mut store.disk).expect("the other damage is still unknown");
    store.pump().expect("the disk works");
    assert_matches!(store.engine.repair(newer, &[], &mut store.disk), Err(RepairError::Deeper));
    assert_eq!(store.engine.suspects(&mut store.disk)[0].table, older.number);
    repair_all(&mut store, &history);
    history.check(&mut store);
}

/// No matter which block is damaged, the repair fully restores the store.
#[test]
fn a_repaired_store_matches_the_other_replicas() {
    let (mut store, history) = filled();
    let files = tables(&mut store);
    let mut rng = Stream::new(2, "test.flip", 0);
    let mut repaired = 0;
    let places = files.iter().flat_map(|file| (0..12).map(move |block| (*file, 400 + block * 150 * 8)));
    for (round, (file, bit)) in places.enumerate() {
        let mut disk = store.disk.clone();
        // In every third round, flip an additional random bit.
        let other = *rng.pick(&files).expect("there are tables");
        let other_bit = rng.below(disk.len(other).expect("it exists") * 8);
        if !disk.flip_bit(file, bit) || (round % 3 == 0 && !disk.flip_bit(other, other_bit)) {
            continue;
        }
        let mut store = Store::must_open(small(), disk);
        scrub_all(&mut store);
        repaired += usize::from(!store.engine.suspects(&mut store.disk).is_empty());
        repair_all(&mut store, &history);
        history.check(&mut store);
        let mut store = Store::must_open(small(), store.disk);
        history.check(&mut store);
        scrub_all(&mut store);
        assert_eq!(store.engine.suspects(&mut store.disk), []);
    }
    assert!(repaired > 20, "{repaired}");
}

/// In each round, the power fails at a different point during a repair. Afterwards, the store has either the damaged
/// table or the repaired one.
#[test]
fn a_crash_during_a_repair_leaves_either_the_damaged_or_the_repaired_table() {
    let (mut store, history) = filled();
    let table = *tables(&mut store).last().expect("there are tables");
    assert!(store.disk.flip_bit(table, 100));
    let (mut still, mut healed) = (0, 0);
    for n in 0.. {
        let mut store = Store::must_open(small(), store.disk.clone());
        scrub_all(&mut store);
        let suspects = store.engine.suspects(&mut store.disk);
        let Some(suspect) = suspects.first() else { panic!("the scrub did not find the damage") };
        let model = history.after(history.writes.len());
        let replicas = entries(&model, suspect);
        store.disk.fail_after(Some(n));
        store.engine.repair(suspect, &replicas, &mut store.disk).expect("the repair starts");
        let done = store.pump().is_ok();
        let mut disk = store.disk;
        disk.crash(Unsynced::Torn, &mut Stream::new(n, "test.crash", 0));
        let mut store = Store::must_open(small(), disk);
        match history.check_damaged(&mut store) {
            0 => healed += 1,
            _ => still += 1,
        }
        if done {
            break;
        }
    }
    assert!(still > 3 && healed > 0, "{still} {healed}");
}

/// The repair of a table in level 0 completes while a frozen memtable is waiting to be flushed. Both the repair and the
/// flush end with a manifest edit for level 0. If the engine mistook one edit for the other, it would lose the frozen
/// memtable and never run a compaction again.
#[test]
fn a_repair_in_level_0_is_not_mistaken_for_a_flush() {
    let config = kvsim::storage::Config { level0_tables: 50, ..small() };
    let mut store = Store::must_open(config.clone(), SimDisk::new());
    let mut history = History::default();
    for n in 0..20 {
        assert!(history.put(&mut store, &format!("key-{n:02}"), Some("old".to_string())));
    }
    store.pump().expect("the disk works");
    // Opening a store flushes its log to a table.
    let mut store = Store::must_open(config, store.disk);
    let table = tables(&mut store)[0];
    assert!(store.disk.flip_bit(table, 100));
    assert!(history.check_damaged(&mut store) > 0);
    let (flush, job) = (0..)
        .find_map(|n| {
            assert!(history.put(&mut store, &format!("new-{n}"), Some("new".to_string())));
            store.sync().expect("the disk works");
            store.engine.poll_job()
        })
        .expect("a full memtable is flushed");
    let suspect = store.engine.suspects(&mut store.disk).remove(0);
    let replicas = entries(&history.after(history.writes.len()), &suspect);
    store.engine.repair(&suspect, &replicas, &mut store.disk).expect("the repair starts");
    let (repair, work) = store.engine.poll_job().expect("the repair");
    store.run(repair, work).expect("the disk works");
    store.sync().expect("the disk works");
    assert!(!store.engine.is_damaged() && !store.engine.is_rewriting());
    history.check(&mut store);
    store.run(flush, job).expect("the disk works");
    store.pump().expect("the disk works");
    history.check(&mut store);
    history.recovered(&mut Store::must_open(small(), store.disk));
}

/// A read finds damage, and the node restarts before the damage is repaired. If the engine forgot the damage, the node
/// would not request the data from the other replicas until a read or a compaction hit the damaged block again.
#[test]
fn known_damage_is_remembered_across_restarts() {
    let (store, history) = filled();
    for table in tables(&mut Store::must_open(small(), store.disk.clone())) {
        let mut store = Store::must_open(small(), store.disk.clone());
        assert!(store.disk.flip_bit(table, 400));
        assert!(history.check_damaged(&mut store) > 0);
        let suspects = store.engine.suspects(&mut store.disk);
        assert!(!suspects.is_empty());
        store.sync().expect("the disk works");
        // On the first restart, the store reads the manifest edit that records the damage and writes a manifest
        // snapshot. On the second, it reads that snapshot.
        for seed in 0..2 {
            store.disk.crash(Unsynced::Torn, &mut Stream::new(seed, "test.crash", 0));
            store = Store::must_open(small(), store.disk);
            assert_eq!(store.engine.suspects(&mut store.disk), suspects);
        }
        repair_all(&mut store, &history);
        let mut store = Store::must_open(small(), store.disk);
        assert!(!store.engine.is_damaged());
        history.check(&mut store);
    }
}

/// An operator or fsck has removed or truncated a table. Only that table's keys are lost. The store still serves all
/// other keys, and the lost ones survive on the other replicas.
#[test]
fn a_missing_or_truncated_table_affects_only_its_own_keys() {
    let (store, history) = filled();
    let mut store = Store::must_open(small(), store.disk);
    let all = tables(&mut store);
    for (round, table) in all.iter().enumerate() {
        let mut disk = store.disk.clone();
        if round % 2 == 0 {
            disk.remove(*table).expect("the file exists");
        } else {
            disk.truncate(*table, 200).expect("the file exists");
        }
        let mut store = Store::must_open(small(), disk);
        let suspects = store.engine.suspects(&mut store.disk);
        assert_eq!(suspects.iter().map(|suspect| suspect.table).collect::<Vec<_>>(), [table.number]);
        let known = history.writes.iter().filter(|(key, _)| !suspects[0].contains(key.as_bytes()));
        let known: Vec<_> = known.map(|(key, _)| key.clone()).collect();
        assert!(history.check_damaged(&mut store) > 0);
        let model = history.after(history.writes.len());
        for key in &known {
            assert_eq!(store.get(key).as_ref(), model.get(key), "{key} must survive the loss of the table");
        }
        repair_all(&mut store, &history);
        history.check(&mut store);
        let mut store = Store::must_open(small(), store.disk);
        assert!(!store.engine.is_damaged());
        history.check(&mut store);
    }
}

#[test]
fn an_invalid_repair_is_rejected() {
    let (mut store, history) = filled();
    let files = tables(&mut store);
    let damaged = *files.last().expect("there are tables");
    assert!(store.disk.flip_bit(damaged, 100));
    scrub_all(&mut store);
    let suspect = store.engine.suspects(&mut store.disk).remove(0);
    let stranger = [(Bytes::from("zzz"), Bytes::from("value"))];
    assert_eq!(store.engine.repair(&suspect, &stranger, &mut store.disk), Err(RepairError::Outside));
    let bits = store.disk.len(damaged).expect("it exists") * 8;
    let more = (0..bits / 2).step_by(800).skip(3);
    more.for_each(|bit| assert!(store.disk.flip_bit(damaged, bit)));
    scrub_all(&mut store);
    assert_eq!(store.engine.repair(&suspect, &[], &mut store.disk), Err(RepairError::Outdated));
    let suspect = store.engine.suspects(&mut store.disk).remove(0);
    let replicas = entries(&history.after(history.writes.len()), &suspect);
    assert_eq!(store.engine.repair(&suspect, &replicas, &mut store.disk), Ok(()));
    assert_eq!(store.engine.repair(&suspect, &replicas, &mut store.disk), Err(RepairError::Busy));
    store.pump().expect("the disk works");
    assert_eq!(store.engine.suspects(&mut store.disk), []);
    history.check(&mut store);
}

#[test]
fn the_scrubs_of_a_busy_store_return_to_its_old_tables() {
    let config = kvsim::storage::Config { level0_tables: 100, memtable_bytes: 100, ..small() };
    let mut store = Store::must_open(config, SimDisk::new());
    let round = |store: &mut Store<SimDisk>, number: u32| {
        store.put(&format!("key-{number}"), Some(&"x".repeat(200)));
        store.pump().expect("the disk works");
        store.engine.scrub();
        store.pump().expect("a scrub never poisons the engine");
    };
    (0..3).for_each(|number| round(&mut store, number));
    let files = store.disk.list().expect("the disk works");
    let oldest = files.into_iter().find(|file| file.kind == FileKind::Table).expect("a table");
    assert!(store.disk.flip_bit(oldest, 80));
    (3..12).for_each(|number| round(&mut store, number));
    assert!(store.engine.is_damaged());
}

#[test]
fn a_store_that_restarts_often_does_not_always_scrub_the_same_table() {
    let (mut store, _) = filled();
    let all = tables(&mut store);
    let newest = *all.iter().max_by_key(|file| file.number).expect("a table");
    assert!(all.len() > 2 && store.disk.flip_bit(newest, 80));
    for _ in 0..20 * all.len() {
        store = Store::must_open(kvsim::storage::Config { level0_tables: 100, ..small() }, store.disk);
        store.engine.scrub();
        store.pump().expect("a scrub never poisons the engine");
    }
    assert!(store.engine.is_damaged());
}

#[test]
fn a_running_store_replaces_a_damaged_manifest_before_it_needs_it() {
    for kind in [FileKind::Manifest, FileKind::Current] {
        let (mut store, history) = filled();
        let files = store.disk.list().expect("the disk works");
        let file = files.into_iter().find(|file| file.kind == kind).expect("such a file");
        assert!(store.disk.flip_bit(file, 80));
        assert!(Store::open(small(), store.disk.clone()).is_err());
        for _ in 0..64 {
            store.engine.scrub();
            store.pump().expect("the disk works");
        }
        history.check(&mut Store::must_open(small(), store.disk));
    }
}

#[test]
fn a_quiet_store_does_not_keep_its_log_for_ever() {
    let mut store = Store::must_open(small(), SimDisk::new());
    store.put("key", Some("value"));
    store.pump().expect("the disk works");
    let files = store.disk.list().expect("the disk works");
    let log = files.into_iter().find(|file| file.kind == FileKind::Wal).expect("a log");
    for _ in 0..16 {
        assert!(store.disk.list().expect("the disk works").contains(&log));
        store.engine.scrub();
        store.pump().expect("the disk works");
    }
    assert!(!store.disk.list().expect("the disk works").contains(&log));
}

#[test]
fn a_store_with_more_tables_than_a_week_has_minutes_scrubs_several_at_a_time() {
    let config = kvsim::storage::Config { table_bytes: 1, block_bytes: 1, ..small() };
    let (mut store, mut batch) =
        (Store::must_open(config, SimDisk::new()), kvsim::storage::IngestBatch::default());
    (0..10_100u16).for_each(|key| batch.put(&key.to_be_bytes(), Some(b"value")));
    assert!(store.engine.ingest(&batch, std::iter::empty()));
    store.pump().expect("the disk works");
    store.engine.scrub();
    let scrubs = std::iter::from_fn(|| store.engine.poll_job().map(|(id, job)| store.run(id, job))).count();
    assert_eq!((store.files(FileKind::Table), scrubs), (10_100, 2));
}
