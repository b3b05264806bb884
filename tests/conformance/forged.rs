//! Files whose checksums are valid but whose contents are not. The engine must treat them as damaged.

use kvsim::disk::FileKind;
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::inspect::inspect;

use crate::driver::{Store, small};
use crate::forgery::{Forgery, exercise, frames};

/// The offset of the first key in a block, and of the first handle in an index.
const KEY_AT: usize = 8;
const HANDLE_AT: usize = KEY_AT + "key-00".len();

/// Returns a store in which `bytes` have been written at offset `at` in one part of the table in level 0. A negative
/// `part` counts from the end: -1 is the footer, -2 the index, -3 the filter and -4 the last data block.
fn forged(part: isize, at: usize, bytes: &[u8]) -> SimDisk {
    let mut store = Forgery::new();
    let table = inspect(false, &mut store.disk()).expect("the disk works").tables.remove(0);
    assert_eq!(table.level, 0);
    let parts: Vec<_> = store.parts.iter().filter(|part| store.files[part.file].0 == table.file).collect();
    let part = parts[part.rem_euclid(parts.len() as isize) as usize].clone();
    store.files[part.file].1[part.bytes.start + at..][..bytes.len()].copy_from_slice(bytes);
    store.seal();
    store.disk()
}

#[test]
fn a_compaction_treats_misplaced_keys_as_damage() {
    // The keys of a block precede the table's first key, follow its last key, or precede those of the previous block.
    for (part, key, is_valid) in [(0, "k", true), (0, "a", false), (-4, "z", false), (-4, "key-1", false)] {
        let disk = forged(part, KEY_AT, key.as_bytes());
        exercise(disk.clone());
        let mut store = Store::must_open(small(), disk);
        store.pump().expect("the disk works");
        assert_eq!(store.engine.is_damaged(), !is_valid, "{key} in part {part}");
        assert_eq!(store.engine.look_again(&mut store.disk), 0, "a valid checksum does not undo the damage");
    }
}

#[test]
fn an_index_with_a_foreign_key_or_an_impossible_offset_is_damaged() {
    let far = [253, 255, 255, 255, 255, 255, 255, 255, 255, 9, 9];
    for (at, bytes) in [(KEY_AT, &b"a"[..]), (HANDLE_AT, &far)] {
        let mut disk = forged(-2, at, bytes);
        assert_eq!(inspect(true, &mut disk).expect("the disk works").findings.len(), 1);
        exercise(disk);
    }
}

/// If such a table were missing, the engine would give its number to a new table.
#[test]
fn a_manifest_that_lists_a_table_with_an_unallocated_number_is_refused() {
    let mut store = Forgery::new();
    let find = |kind| store.files.iter().position(|(name, _)| name.kind == kind).expect("the file exists");
    let (log, manifest) = (store.files[find(FileKind::Wal)].0, find(FileKind::Manifest));
    let content = &mut store.files[manifest].1;
    // An edit ends with the next file number and an empty list of damaged blocks.
    let end = frames(content).pop().expect("the manifest has an edit").end;
    content[end - 2] = log.number as u8 + 1;
    store.seal();
    let (error, _) = Store::open(small(), store.disk()).err().expect("the store does not open");
    assert!(error.to_string().contains("never allocated"), "{error}");
}
