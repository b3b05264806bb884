//! Tests for the contract defined in `src/disk.rs`. Crash tests run only on the simulated disk; the rest also run on
//! the real disk.

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, DiskError, FileKind, FileName, SyncTarget, read_all};
use kvsim::real::host::disk::RealDisk;
use kvsim::sim::world::disk::{SimDisk, Unsynced};

use crate::driver::{Maker, Real, Simulated};

const LOG: FileName = FileName::new(FileKind::Wal, 7);
const TEMP: FileName = FileName::new(FileKind::Temp, 8);
const CURRENT: FileName = FileName::new(FileKind::Current, 0);

fn content(disk: &mut dyn Disk, file: FileName) -> Vec<u8> {
    read_all(disk, file, 1 << 20).expect("the file exists")
}

fn appends_are_read_back_at_once(mut maker: impl Maker) {
    let mut disk = maker.make();
    assert_eq!(disk.append(LOG, b"hello "), Ok(0));
    assert_eq!(disk.append(LOG, b"world"), Ok(6));
    assert_eq!(disk.len(LOG), Ok(11));
    assert_eq!(content(&mut disk, LOG), b"hello world");
    let mut buffer = [0; 4];
    assert_eq!(disk.read_at(LOG, 9, &mut buffer), Ok(2), "a read at the end of the file should be short");
    assert_eq!(&buffer[..2], b"ld");
    assert_eq!(disk.read_at(LOG, 11, &mut buffer), Ok(0));
    assert_eq!(disk.read_at(LOG, 99, &mut buffer), Ok(0));
    let large = vec![7; 100_000];
    assert_eq!(disk.append(LOG, &large), Ok(11));
    assert_eq!(content(&mut disk, LOG)[11..], large);
    let mut disk = maker.reopen(disk);
    assert_eq!(disk.len(LOG), Ok(100_011));
    assert_eq!(disk.append(LOG, b"!"), Ok(100_011));
}

fn a_missing_file_is_reported_as_not_found(mut maker: impl Maker) {
    let mut disk = maker.make();
    assert_eq!(disk.len(LOG), Err(DiskError::NotFound));
    assert_eq!(disk.read_at(LOG, 0, &mut [0]), Err(DiskError::NotFound));
    assert_eq!(disk.truncate(LOG, 0), Err(DiskError::NotFound));
    assert_eq!(disk.publish(LOG, TEMP), Err(DiskError::NotFound));
    assert_eq!(disk.remove(LOG), Err(DiskError::NotFound));
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Err(DiskError::NotFound));
    assert_eq!(disk.list(), Ok(vec![]), "the failed calls must not create a file");
}

fn appends_continue_at_the_end_of_a_truncated_file(mut maker: impl Maker) {
    let mut disk = maker.make();
    disk.append(LOG, b"hello world").expect("the disk works");
    assert_eq!(disk.truncate(LOG, 5), Ok(()));
    assert_eq!(disk.append(LOG, b"!"), Ok(5));
    assert_eq!(content(&mut disk, LOG), b"hello!");
}

fn files_can_be_published_and_removed(mut maker: impl Maker) {
    let mut disk = maker.make();
    disk.append(CURRENT, b"old").expect("the disk works");
    disk.append(TEMP, b"new").expect("the disk works");
    assert_eq!(disk.publish(TEMP, CURRENT), Ok(()));
    assert_eq!(disk.list(), Ok(vec![CURRENT]));
    assert_eq!(content(&mut disk, CURRENT), b"new");
    assert_eq!(disk.append(CURRENT, b"er"), Ok(3), "the file must keep its length under its new name");
    assert_eq!(disk.append(TEMP, b"x"), Ok(0), "the old name should be reusable");
    assert_eq!(disk.remove(TEMP), Ok(()));
    assert_eq!(disk.list(), Ok(vec![CURRENT]));
    assert_eq!(disk.append(TEMP, b"yz"), Ok(0), "a removed file must not keep its contents");
    assert_eq!(content(&mut disk, TEMP), b"yz");
}

fn files_are_listed_in_order(mut maker: impl Maker) {
    let mut disk = maker.make();
    let table = |number| FileName::new(FileKind::Table, number);
    for file in [table(10), LOG, table(9), CURRENT] {
        disk.append(file, b"x").expect("the disk works");
    }
    assert_eq!(disk.list(), Ok(vec![CURRENT, LOG, table(9), table(10)]));
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Ok(()));
    assert_eq!(disk.sync(SyncTarget::Directory), Ok(()));
}

macro_rules! on_both_disks {
    ($($name:ident),*) => {
        mod simulated {
            $(#[test] fn $name() { super::$name(super::Simulated) })*
        }
        mod real {
            $(#[test] fn $name() { super::$name(super::Real::new()) })*
        }
    };
}

on_both_disks!(
    appends_are_read_back_at_once,
    a_missing_file_is_reported_as_not_found,
    appends_continue_at_the_end_of_a_truncated_file,
    files_can_be_published_and_removed,
    files_are_listed_in_order
);

#[test]
fn an_open_directory_is_locked_and_foreign_files_are_ignored() {
    let real = Real::new();
    let mut disk = RealDisk::open(&real.path).expect("a temporary directory");
    std::fs::write(real.path.join("notes.txt"), "x").expect("the disk works");
    assert_eq!(disk.list(), Ok(vec![]));
    let error = RealDisk::open(&real.path).expect_err("locked");
    assert_eq!(error.kind(), std::io::ErrorKind::ResourceBusy);
}

#[test]
fn clones_of_a_real_disk_can_share_a_large_number_of_files() {
    let mut real = Real::new();
    let mut disk = real.make();
    let mut other = disk.clone();
    for number in 0..1500 {
        let file = FileName::new(FileKind::Table, number);
        assert_eq!(disk.append(file, b"a"), Ok(0));
        assert_eq!(other.append(file, b"b"), Ok(1));
        if number % 700 == 0 {
            other.sync(SyncTarget::File(file)).expect("the disk works");
        } else {
            other.remove(file).expect("the disk works");
        }
    }
    assert_eq!(disk.len(FileName::new(FileKind::Table, 700)), Ok(2));
}

/// Returns a copy of the disk as it would be after a crash. With `Unsynced::Torn`, `seed` determines which sectors and
/// directory entries are lost.
fn crash(disk: &SimDisk, unsynced: Unsynced, seed: u64) -> SimDisk {
    let mut disk = disk.clone();
    disk.crash(unsynced, &mut Stream::new(seed, "test.crash", 0));
    disk
}

#[test]
fn a_crash_loses_unsynced_data_and_directory_entries() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"synced").expect("the disk works");
    disk.sync(SyncTarget::File(LOG)).expect("the disk works");
    assert_eq!(crash(&disk, Unsynced::Lost, 0).list(), Ok(vec![]), "the unsynced entry should be lost");
    disk.sync(SyncTarget::Directory).expect("the disk works");
    disk.append(LOG, b" unsynced").expect("the disk works");
    disk.append(TEMP, b"x").expect("the disk works");
    let mut after = crash(&disk, Unsynced::Lost, 0);
    assert_eq!(after.list(), Ok(vec![LOG]));
    assert_eq!(content(&mut after, LOG), b"synced");
    assert_eq!(content(&mut disk, LOG), b"synced unsynced", "the original disk must be intact");
}

#[test]
fn a_torn_crash_loses_some_unsynced_data_but_nothing_synced() {
    let mut disk = SimDisk::new();
    disk.append(LOG, &[1; 600]).expect("the disk works");
    disk.append(CURRENT, b"old").expect("the disk works");
    disk.sync(SyncTarget::File(LOG)).expect("the disk works");
    disk.sync(SyncTarget::File(CURRENT)).expect("the disk works");
    disk.sync(SyncTarget::Directory).expect("the disk works");
    disk.append(LOG, &[2; 2000]).expect("the disk works");
    disk.append(TEMP, b"new").expect("the disk works");
    disk.sync(SyncTarget::File(TEMP)).expect("the disk works");
    disk.publish(TEMP, CURRENT).expect("the disk works");
    let (mut holes, mut published, mut both) = (0, 0, 0);
    for seed in 0..200 {
        let mut after = crash(&disk, Unsynced::Torn, seed);
        let log = content(&mut after, LOG);
        assert_eq!(log[..600], [1; 600]);
        assert!(log[600..].iter().all(|byte| [0, 2].contains(byte)));
        holes += usize::from(log[600..].contains(&0) && log.ends_with(&[2]));
        match &content(&mut after, CURRENT)[..] {
            b"new" => published += 1,
            other => assert_eq!(other, b"old"),
        }
        both += usize::from(after.list().expect("the disk works").contains(&TEMP));
    }
    assert!(holes > 20 && published > 20 && both > 20, "{holes} {published} {both}");
}

#[test]
fn a_sync_covers_the_bytes_that_existed_when_it_started() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"before").expect("the disk works");
    let names = disk.begin_sync(SyncTarget::Directory).expect("the disk works");
    let mark = disk.begin_sync(SyncTarget::File(LOG)).expect("the disk works");
    disk.append(LOG, b" after").expect("the disk works");
    disk.append(TEMP, b"x").expect("the disk works");
    let unfinished = disk.clone();
    disk.finish_sync(mark.clone());
    disk.finish_sync(names);
    let mut after = crash(&disk, Unsynced::Lost, 0);
    assert_eq!(content(&mut after, LOG), b"before");
    assert_eq!(after.list(), Ok(vec![LOG]));

    let mut crashed = crash(&unfinished, Unsynced::Lost, 0);
    crashed.append(LOG, b"new life").expect("the disk works");
    crashed.sync(SyncTarget::Directory).expect("the disk works");
    crashed.finish_sync(mark);
    assert_eq!(
        content(&mut crash(&crashed, Unsynced::Lost, 0), LOG),
        b"",
        "a sync started before a crash must be ignored"
    );
}

#[test]
fn a_sync_that_completes_late_does_not_undo_a_newer_sync() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"one").expect("the disk works");
    disk.sync(SyncTarget::Directory).expect("the disk works");
    let older = disk.begin_sync(SyncTarget::File(LOG)).expect("the disk works");
    disk.append(LOG, b" two").expect("the disk works");
    let younger = disk.begin_sync(SyncTarget::File(LOG)).expect("the disk works");
    disk.finish_sync(younger);
    disk.finish_sync(older);
    assert_eq!(content(&mut crash(&disk, Unsynced::Lost, 0), LOG), b"one two");
}

#[test]
fn after_a_failed_sync_later_syncs_report_success_but_write_nothing() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"one").expect("the disk works");
    disk.sync(SyncTarget::Directory).expect("the disk works");
    disk.fail_next_sync(SyncTarget::File(LOG));
    assert_eq!(disk.sync(SyncTarget::Directory), Ok(()), "other targets should be unaffected");
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Err(DiskError::Io));
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Ok(()));
    assert_eq!(content(&mut disk, LOG), b"one");
    assert_eq!(content(&mut crash(&disk, Unsynced::Lost, 0), LOG), b"");
}

#[test]
fn all_operations_fail_after_the_crash_point() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"one").expect("the disk works");
    disk.fail_after(Some(2));
    assert_eq!(disk.append(LOG, b"two"), Ok(3));
    assert_eq!(disk.sync(SyncTarget::Directory), Ok(()));
    assert_eq!(disk.append(LOG, b"four"), Err(DiskError::Io));
    assert!(disk.is_failing());
    assert_eq!(disk.len(LOG), Err(DiskError::Io));
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Err(DiskError::Io));
    let mut after = crash(&disk, Unsynced::Lost, 0);
    assert_eq!(after.append(LOG, b"new"), Ok(0));
}

#[test]
fn costs_are_counted_once_and_a_wiped_disk_is_empty() {
    let mut disk = SimDisk::new();
    disk.append(LOG, b"hello").expect("the disk works");
    content(&mut disk, LOG);
    disk.sync(SyncTarget::File(LOG)).expect("the disk works");
    let cost = disk.take_cost();
    assert_eq!((cost.reads, cost.read_bytes), (1, 5));
    assert_eq!((cost.appends, cost.append_bytes, cost.syncs), (1, 5, 1));
    assert_eq!(disk.take_cost(), Default::default());
    assert!(disk.flip_bit(LOG, 0));
    assert!(!disk.flip_bit(LOG, 40));
    assert_eq!(content(&mut disk, LOG), b"iello");
    disk.wipe();
    assert_eq!(disk.list(), Ok(vec![]));
}

#[test]
fn a_real_disk_discards_read_ahead_data_when_a_file_is_replaced() {
    let mut real = Real::new();
    let (mut reader, file) = (real.make(), FileName::new(FileKind::Table, 1));
    let mut writer = reader.clone();
    let mut read = |offset| {
        let mut byte = [0];
        reader.read_at(file, offset, &mut byte).map(|_| byte[0])
    };
    writer.append(file, &[1; 10]).expect("the disk works");
    assert_eq!([read(0), read(1)], [Ok(1), Ok(1)]);
    writer.truncate(file, 0).and_then(|()| writer.append(file, &[2; 10])).expect("the disk works");
    assert_eq!([read(2), read(3)], [Ok(2), Ok(2)]);
    writer.remove(file).and_then(|()| writer.append(file, &[3; 10])).expect("the disk works");
    assert_eq!([read(4), read(5)], [Ok(3), Ok(3)]);
    let other = FileName::new(FileKind::Temp, 2);
    writer.append(other, &[4; 10]).and_then(|_| writer.publish(other, file)).expect("the disk works");
    assert_eq!(read(6), Ok(4));
}
