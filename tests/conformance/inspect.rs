//! Tests for `kvnode data`, which inspects a stopped node's data directory without modifying it. The directory's files
//! may be corrupt.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, FileKind};
use kvsim::node::identity;
use kvsim::real::tools::data;
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::inspect::inspect;

use crate::driver::{Maker, Real, Store, small};

fn fill<D: Disk>(store: &mut Store<D>) {
    for n in 0..400u32 {
        store.put(&format!("key-{:03}", n.wrapping_mul(7919) % 150), Some(&format!("value-{n}")));
        store.pump().expect("the disk works");
    }
    store.put("last", Some("in the log"));
    store.pump().expect("the disk works");
}

#[test]
fn an_inspection_detects_every_bit_flip_and_modifies_nothing() {
    let mut store = Store::must_open(small(), SimDisk::new());
    fill(&mut store);
    let mut disk = store.disk;
    let found = inspect(true, &mut disk).expect("the files are readable");
    assert_eq!(found.findings, []);
    assert!(found.tables.len() > 2 && found.recovery.expect("a log").replayed > 0);
    let tables: u64 = found.tables.iter().map(|table| table.bytes).sum();
    let framed = |kind| matches!(kind, FileKind::Wal | FileKind::Manifest | FileKind::Current);
    let frames: u64 = found.files.iter().filter(|(file, _)| framed(file.kind)).map(|(_, len)| len).sum();
    assert_eq!(found.verified_bytes, tables + frames, "everything except the reserve must be verified");

    let mut rng = Stream::new(3, "test.flip", 0);
    let mut torn = 0;
    for (file, bytes) in found.files.iter().filter(|(file, _)| file.kind != FileKind::Reserve) {
        for _ in 0..12 {
            let mut disk = disk.clone();
            assert!(disk.flip_bit(*file, rng.below(bytes * 8)));
            let before = disk.list();
            let found = inspect(true, &mut disk).expect("damage does not stop the inspection");
            assert_eq!(disk.list(), before);
            // The tables can be verified only through the manifest.
            if matches!(file.kind, FileKind::Table | FileKind::Wal) {
                assert_eq!(
                    found.verified_bytes,
                    tables + frames - bytes,
                    "every file except {file} should be verified"
                );
            }
            // Only damage at the end of the log can look like a torn write.
            let is_torn = found.recovery.is_some_and(|recovery| recovery.torn_bytes > 0);
            torn += usize::from(is_torn);
            assert!(is_torn || !found.findings.is_empty(), "{file}");
            // If the last manifest edit is unreadable, the remaining edits refer to files that no longer exist. The
            // findings then point to the missing files rather than the manifest.
            let is_named = found.findings.iter().any(|finding| finding.file == *file);
            assert!(is_torn || is_named || file.kind == FileKind::Manifest, "{:?}", found.findings);
        }
    }
    assert!(torn < 8, "{torn}");
}

#[test]
fn a_data_directory_is_verified_and_dumped_as_text_and_json() {
    let mut real = Real::new();
    let mut disk = real.make();
    identity::take(Default::default(), None, &mut Stream::new(1, "test.identity", 0), &mut disk)
        .expect("the disk works");
    let mut store = Store::must_open(small(), disk);
    fill(&mut store);
    let busy = data::look(&real.path, true, false).expect_err("the node is running");
    assert_eq!(busy.kind(), std::io::ErrorKind::ResourceBusy);
    drop(store);
    // After a crash, the log may have trailing zeros.
    let files = std::fs::read_dir(&real.path).expect("readable").map(|entry| entry.expect("readable").path());
    let is_log = |path: &std::path::PathBuf| path.display().to_string().contains("wal-");
    let log = files.filter(is_log).max().expect("a log");
    let content = std::fs::read(&log).expect("the log exists");
    std::fs::write(&log, [&content[..], &[0; 5000]].concat()).expect("the disk works");
    let report = data::look(&real.path, true, false).expect("the files are readable");
    assert_eq!(std::fs::read(&log).expect("it exists").len(), content.len() + 5000, "the log was resized");
    assert!(report.is_sound && report.text.contains("torn tail: 0 bytes\n"), "{}", report.text);
    let dump = data::look(&real.path, false, true).expect("the files are readable");
    let json: serde_json::Value = serde_json::from_str(&dump.text).expect("one object");
    assert!(json["sound"].is_null(), "a listing does not check the tables: {json}");
    let table = json["tables"][0]["file"].as_str().expect("a table").to_string();

    let path = real.path.join(&table);
    let mut bytes = std::fs::read(&path).expect("the file exists");
    bytes[20] ^= 1;
    std::fs::write(&path, bytes).expect("the disk works");
    let report = data::look(&real.path, true, false).expect("damage does not stop the inspection");
    assert!(
        !report.is_sound && report.text.contains(&format!("DAMAGED {table} at byte 0")),
        "{}",
        report.text
    );
    assert!(report.text.contains("keys key-"), "{}", report.text);
    // Without verification, the blocks are not read, so the damage goes unnoticed.
    assert!(data::look(&real.path, false, false).expect("the files are readable").is_sound);
    assert!(data::look(&real.path.join("nowhere"), true, false).is_err());
}
