use std::fs;
use std::path::PathBuf;

use super::*;

const LOG: FileName = FileName::new(FileKind::Wal, 1);
const NEXT_LOG: FileName = FileName::new(FileKind::Wal, 2);
const TABLE: FileName = FileName::new(FileKind::Table, 3);

/// Returns a disk that already holds a log and a table, and the path to its directory.
fn disk(name: &str) -> (Impatient, PathBuf) {
    let path = std::env::temp_dir().join(std::format!("kvsim-impatient-{name}-{}", std::process::id()));
    let _ = fs::remove_dir_all(&path);
    let mut disk = RealDisk::open(&path).expect("the directory can be opened");
    assert_eq!((disk.append(LOG, b"one"), disk.append(TABLE, b"table")), (Ok(0), Ok(0)));
    (Impatient::spawn(disk).expect("a thread"), path)
}

/// Blocks the writer thread until the result is dropped.
fn hang(disk: &Impatient) -> Sender<()> {
    let (hang, ended) = mpsc::channel();
    disk.queue(move |_| ended.recv().unwrap_or(()));
    hang
}

#[test]
fn calls_return_while_the_disk_hangs_and_a_sync_waits_for_them() {
    let (mut disk, path) = disk("order");
    let hang = hang(&disk);
    assert_eq!(disk.append(LOG, b"two"), Ok(3));
    assert_eq!((disk.append(NEXT_LOG, b"three"), disk.append(NEXT_LOG, b"four")), (Ok(0), Ok(5)));
    assert_eq!(disk.read_at(TABLE, 0, &mut [0; 9]), Ok(5));
    assert_eq!(disk.remove(TABLE), Ok(()));
    assert!(!disk.responds() && !disk.responds());
    let mut other = disk.clone();
    let sync = thread::spawn(move || other.sync(SyncTarget::File(LOG)));
    thread::sleep(PATIENCE);
    assert!(!sync.is_finished());
    drop(hang);
    assert_eq!(sync.join().expect("no panic"), Ok(()));
    assert!(fs::read(path.join(std::format!("{LOG}"))).expect("the log exists").starts_with(b"onetwo"));
    assert_eq!((disk.list(), disk.len(NEXT_LOG)), (Ok([LOG, NEXT_LOG].into()), Ok(9)));
    assert!(disk.responds());
    let _slow_again = self::hang(&disk);
    assert!(disk.responds(), "a slow disk is not probed before every sync");
    fs::remove_dir_all(path).expect("the directory exists");
}

#[test]
fn an_append_that_fails_unobserved_fails_every_later_sync() {
    let (mut disk, path) = disk("failure");
    fs::create_dir(path.join(std::format!("{NEXT_LOG}"))).expect("a directory in the way of the log");
    assert_eq!(disk.append_within(NEXT_LOG, b"seen".into(), Duration::MAX), Some(Err(DiskError::Io)));
    assert_eq!(disk.sync(SyncTarget::File(LOG)), Ok(()), "the caller has handled that error");
    let hang = hang(&disk);
    assert_eq!(disk.append(NEXT_LOG, b"unseen"), Ok(0));
    drop(hang);
    for target in [SyncTarget::File(LOG), SyncTarget::Directory] {
        assert_eq!(disk.sync(target), Err(DiskError::Io));
    }
    fs::remove_dir_all(path).expect("the directory exists");
}

#[test]
fn the_caller_learns_that_a_log_whose_first_append_failed_cannot_be_removed() {
    let (mut disk, path) = disk("undo");
    fs::create_dir(path.join(std::format!("{NEXT_LOG}"))).expect("a directory in the way of the log");
    assert_eq!(disk.append_within(NEXT_LOG, b"start".into(), Duration::MAX), Some(Err(DiskError::Io)));
    assert_eq!(disk.remove(NEXT_LOG), Err(DiskError::Io));
    fs::remove_dir_all(path).expect("the directory exists");
}

#[test]
fn a_probe_that_finished_long_ago_does_not_vouch_for_a_disk_that_hangs_now() {
    let (mut disk, path) = disk("stale");
    let (done, probe) = mpsc::channel();
    done.send(Instant::now() - TRUST).expect("the receiver exists");
    lock(&disk.backlog.expected).probe = Some(probe);
    let _hang = hang(&disk);
    assert!(!disk.responds());
    fs::remove_dir_all(path).expect("the directory exists");
}

#[test]
fn a_disk_that_is_always_slow_responds_even_if_it_is_asked_rarely() {
    let (mut disk, path) = disk("slow");
    let ((done, probe), finished) = (mpsc::channel(), Instant::now() - TRUST);
    done.send(finished).expect("the receiver exists");
    let mut expected = lock(&disk.backlog.expected);
    (expected.probe, expected.probe_began) = (Some(probe), Some(finished - SLOW_MAX));
    drop(expected);
    disk.queue(|_| thread::sleep(PATIENCE * 3));
    assert!(disk.responds());
    assert!(lock(&disk.backlog.expected).trusted_since.is_some(), "the next call should need no probe");
    fs::remove_dir_all(path).expect("the directory exists");
}
