//! Tests that use real files on a failing disk. In each round, a different operation fails with EIO or ENOSPC. A
//! wrapper around the real disk injects the failures, and a failed append writes only half of its data. Two additional
//! tests mount their own small file systems and are skipped if the process lacks permission to do so.

use std::path::{Path, PathBuf};
use std::process::Command;

use kvsim::base::rng::Stream;
use kvsim::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use kvsim::real::host::disk::RealDisk;
use kvsim::storage::{Config, Operation, WriteError};

use crate::driver::{Maker, Real, Store, small};
use crate::history::History;

/// The kind of operation that fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    Append,
    Publish,
    Read,
    Sync,
}

/// Describes which operations fail: once `after` operations of one kind have succeeded, the next `times` operations of
/// that kind fail.
#[derive(Clone, Copy, Debug)]
struct Failure {
    what: What,
    after: u32,
    times: u32,
    error: DiskError,
}

/// A disk on which selected operations fail. A failed append leaves half of its bytes in the file.
struct Failing {
    disk: RealDisk,
    failure: Option<Failure>,
    /// The number of failed operations.
    failed: u32,
    /// The targets of all successful syncs, in order.
    synced: Vec<SyncTarget>,
    /// A file that is damaged on the device but intact in the cache, and whether it has been evicted.
    rotten: Option<(FileName, bool)>,
}

impl Failing {
    fn new(disk: RealDisk) -> Failing {
        Failing { disk, failure: None, failed: 0, synced: Vec::new(), rotten: None }
    }

    fn check(&mut self, what: What) -> Result<(), DiskError> {
        let Some(failure) = self.failure.as_mut().filter(|failure| failure.what == what) else {
            return Ok(());
        };
        if failure.after > 0 {
            failure.after -= 1;
            return Ok(());
        }
        if failure.times == 0 {
            return Ok(());
        }
        failure.times -= 1;
        self.failed += 1;
        Err(failure.error)
    }
}

impl Disk for Failing {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        self.check(What::Read)?;
        let read = self.disk.read_at(file, offset, buffer)?;
        if self.rotten == Some((file, true)) {
            buffer.iter_mut().for_each(|byte| *byte ^= 1);
        }
        Ok(read)
    }

    fn evict(&mut self, file: FileName) {
        self.rotten.iter_mut().for_each(|(rotten, is_evicted)| *is_evicted |= *rotten == file);
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        self.disk.len(file)
    }

    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        if let Err(error) = self.check(What::Append) {
            self.disk.append(file, &data[..data.len() / 2])?;
            return Err(error);
        }
        self.disk.append(file, data)
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        self.disk.truncate(file, len)
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        self.check(What::Publish)?;
        self.rotten.take_if(|(rotten, _)| *rotten == to);
        self.disk.publish(from, to)
    }

    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        self.disk.remove(file)
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        self.disk.list()
    }

    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError> {
        self.check(What::Sync)?;
        self.synced.push(target);
        self.disk.sync(target)
    }
}

/// Returns a configuration that produces many operations on only a few files. More files would slow the tests down,
/// because syncs are slow on a real disk.
fn config() -> Config {
    Config { memtable_bytes: 400, ..small() }
}

/// Performs 60 writes, running all pending syncs and jobs after every fourth write. Returns false if the engine was
/// poisoned.
fn write(store: &mut Store<Failing>, history: &mut History) -> bool {
    for n in 0..60u32 {
        let key = format!("key-{:02}", n.wrapping_mul(7919) % 20);
        let value = (n % 5 != 4).then(|| format!("value-{n}"));
        if !history.put(store, &key, value) || (n % 4 == 3 && store.pump().is_err()) {
            history.observe(store);
            return false;
        }
    }
    let works = store.pump().is_ok();
    history.observe(store);
    works
}

/// Writes to a new store while injecting `failure`. Returns the store, its history, and whether the engine still
/// accepts writes. Returns `None` if no operation failed.
fn fail_at(real: &mut Real, failure: Failure) -> Option<(Store<Failing>, History, bool)> {
    let mut store = Store::must_open(config(), Failing::new(real.make()));
    let mut history = History::default();
    store.disk.failure = Some(failure);
    let works = write(&mut store, &mut history);
    (store.disk.failed > 0).then_some((store, history, works))
}

/// Reopens the store, as a new process would.
fn restart(real: &mut Real, store: Store<Failing>) -> Store<Failing> {
    let disk = real.reopen(store.disk.disk);
    drop(store.engine);
    Store::must_open(config(), Failing::new(disk))
}

/// In each round, a different append or sync fails with EIO. After such an error, the engine stops accepting writes.
/// The reopened store recovers a prefix of the write history that includes every durable write.
#[test]
fn a_failed_append_or_sync_poisons_the_engine_and_a_restart_recovers_a_prefix() {
    for what in [What::Append, What::Sync] {
        let mut hit = 0;
        for after in (0..).step_by(3) {
            let mut real = Real::new();
            let failure = Failure { what, after, times: 1, error: DiskError::Io };
            let Some((mut store, mut history, works)) = fail_at(&mut real, failure) else { break };
            hit += 1;
            assert!(!works, "{what:?} {after}");
            let put = store.engine.put(b"later", Some(b"value"), &mut store.disk);
            assert_eq!(put, Err(WriteError::Poisoned));
            assert!(store.engine.poll_sync(&mut store.disk).is_err());
            assert!(store.engine.poll_job().is_none());
            let mut store = restart(&mut real, store);
            history.recovered(&mut store);
        }
        assert!(hit > 5, "{what:?}: {hit}");
    }
}

/// One of these syncs follows the replacement of `current`, so the files of the failed attempt are already in use.
#[test]
fn a_recovery_survives_a_sync_that_reports_a_full_disk() {
    for after in 0.. {
        let (mut real, mut history) = (Real::new(), History::default());
        let mut store = Store::must_open(config(), Failing::new(real.make().without_syncs()));
        assert!(history.put(&mut store, "key", Some("value".into())) && store.pump().is_ok());
        history.observe(&store);
        let mut disk = Failing::new(real.reopen(store.disk.disk).without_syncs());
        disk.failure = Some(Failure { what: What::Sync, after, times: 1, error: DiskError::Full });
        let mut store = Store::must_open(config(), disk);
        history.recovered(&mut store);
        if store.disk.failed == 0 {
            return assert!(after > 4);
        }
    }
}

/// Returns a store that has one durable key in its log.
fn with_one_key(real: &mut Real) -> Store<Failing> {
    let mut store = Store::must_open(config(), Failing::new(real.make().without_syncs()));
    store.put("key", Some("value"));
    store.pump().expect("the disk works");
    store
}

#[test]
fn a_clean_stop_replaces_a_file_whose_damage_the_cache_hides() {
    for kind in [FileKind::Wal, FileKind::Manifest] {
        let mut real = Real::new();
        let mut store = with_one_key(&mut real);
        let file = store.disk.list().into_iter().flatten().find(|file| file.kind == kind).expect("it exists");
        store.disk.rotten = Some((file, false));
        store.engine.shorten_log(&mut store.disk).expect("the disk works");
        store.engine.close(&mut store.disk).expect("the disk works");
        let mut disk = Failing::new(real.reopen(store.disk.disk).without_syncs());
        disk.rotten = store.disk.rotten.map(|(file, _)| (file, true));
        assert_eq!(Store::must_open(config(), disk).get("key").as_deref(), Some("value"), "{file}");
    }
}

#[test]
fn a_stop_is_clean_even_if_the_disk_has_no_room_for_a_rename() {
    let mut real = Real::new();
    let mut store = with_one_key(&mut real);
    store.disk.failure = Some(Failure { what: What::Publish, after: 0, times: 9, error: DiskError::Full });
    store.engine.close(&mut store.disk).expect("all writes are durable");
    assert!(store.disk.failed > 0);
    assert_eq!(restart(&mut real, store).get("key").as_deref(), Some("value"));
}

/// An fsync call fails, and the process exits. The next process reads the unsynced writes from cached pages that the
/// kernel has marked clean. Before the new process serves these writes, it copies them to a new file and syncs that
/// file. It never syncs the old log again.
#[test]
fn pitfall_4_after_a_failed_sync_recovery_copies_the_tail_before_serving_it() {
    let mut real = Real::new();
    let mut store = Store::must_open(config(), Failing::new(real.make()));
    store.put("safe", Some("1"));
    store.pump().expect("the disk works");
    store.put("unsafe", Some("2"));
    store.disk.failure = Some(Failure { what: What::Sync, after: 0, times: 1, error: DiskError::Io });
    let poisoned = store.pump().expect_err("the sync failed");
    let Operation::Sync(SyncTarget::File(log)) = poisoned.operation else { panic!("{poisoned}") };
    assert_eq!((log.kind, poisoned.why), (FileKind::Wal, DiskError::Io));

    let mut store = restart(&mut real, store);
    let synced = store.disk.synced.clone();
    assert!(!synced.contains(&SyncTarget::File(log)), "the old log was synced again");
    let copy = synced
        .iter()
        .position(|target| matches!(target, SyncTarget::File(file) if file.kind == FileKind::Table));
    let copy = copy.expect("the tail is in a new table");
    assert!(synced[copy..].contains(&SyncTarget::Directory), "{synced:?}");
    assert_eq!(store.get("unsafe").as_deref(), Some("2"));
    assert_eq!(store.disk.len(log), Err(DiskError::NotFound));
}

/// In each round, the disk fills up at a different append. Between one and five appends then fail with ENOSPC, each
/// leaving half a frame in the file. The engine continues to serve reads, rejects writes until space is available
/// again, and loses no data.
#[test]
fn pitfall_6_a_store_on_a_full_real_disk_rejects_writes_and_resumes_automatically() {
    let mut refused = 0;
    for after in 0.. {
        let mut real = Real::new();
        let failure = Failure { what: What::Append, after, times: 1 + after % 5, error: DiskError::Full };
        let Some((mut store, mut history, works)) = fail_at(&mut real, failure) else { break };
        assert!(works, "a full disk must not poison the engine ({after})");
        refused += usize::from(history.writes.len() < 60);
        history.check(&mut store);
        // Space is available again. The engine may reject a few more writes before it detects the free space.
        let before = history.writes.len();
        for n in 0..10 {
            assert!(history.put(&mut store, &format!("resumed-{n}"), Some("value".to_string())));
            store.pump().expect("the disk works");
        }
        history.observe(&store);
        assert!(history.writes.len() > before, "writes did not resume ({after})");
        let mut store = restart(&mut real, store);
        history.recovered(&mut store);
    }
    assert!(refused > 5, "{refused}");
}

/// In each round, a different sync fails with ENOSPC, as can happen on file systems with delayed allocation. If a
/// table's sync fails, the table is rewritten. After a failed sync of the log, the manifest or the directory, the
/// disk's contents are unknown, so the engine is poisoned.
#[test]
fn pitfall_6_a_sync_on_a_full_disk_poisons_the_engine_only_if_data_may_be_lost() {
    let (mut went_on, mut stopped) = (0, 0);
    for after in 0.. {
        let mut real = Real::new();
        let failure = Failure { what: What::Sync, after, times: 1, error: DiskError::Full };
        let Some((mut store, mut history, works)) = fail_at(&mut real, failure) else { break };
        if works {
            went_on += 1;
            history.check(&mut store);
        } else {
            stopped += 1;
            let operation = store.engine.poisoned().expect("the engine is poisoned").operation;
            let is_table = |file: FileName| file.kind == FileKind::Table;
            assert!(
                !matches!(operation, Operation::Sync(SyncTarget::File(file)) if is_table(file)),
                "{operation:?}"
            );
        }
        let mut store = restart(&mut real, store);
        history.recovered(&mut store);
    }
    assert!(went_on > 2 && stopped > 5, "{went_on} {stopped}");
}

/// The engine retries a failed block read once. If the retry also fails, the values of the block's keys are unknown,
/// and the engine remembers the damage across restarts. All other keys remain readable.
#[test]
fn pitfall_13_an_unreadable_block_of_a_real_file_affects_only_its_own_keys() {
    let (mut reread, mut unknown) = (0, 0);
    for after in 0..40 {
        for times in [1, 2] {
            let mut real = Real::new();
            let mut store =
                Store::must_open(Config { cache_bytes: 0, ..config() }, Failing::new(real.make()));
            let mut history = History::default();
            assert!(write(&mut store, &mut history));
            store.disk.failure = Some(Failure { what: What::Read, after, times, error: DiskError::Io });
            let model = history.after(history.writes.len());
            let mut failed = 0;
            for (key, _) in &history.writes {
                match store.engine.get(key.as_bytes(), &mut store.disk) {
                    Ok(value) => assert_eq!(value.as_deref(), model.get(key).map(String::as_bytes), "{key}"),
                    Err(_) => failed += 1,
                }
            }
            if store.disk.failed < times {
                continue;
            }
            if failed == 0 {
                reread += 1;
                continue;
            }
            assert_eq!(times, 2, "a failed read must be retried once");
            unknown += 1;
            let suspects = store.engine.suspects(&mut store.disk);
            assert_eq!(suspects.len(), 1, "{suspects:?}");
            assert!(failed < history.writes.len(), "all reads failed");
            store.pump().expect("the disk works");
            let mut store = restart(&mut real, store);
            assert_eq!(store.engine.suspects(&mut store.disk), suspects);
        }
        if unknown > 5 {
            break;
        }
    }
    assert!(reread > 3 && unknown > 3, "{reread} {unknown}");
}

/// A backup reads every block once. That scan must not slow down subsequent client reads.
#[test]
fn a_full_scan_does_not_evict_blocks_in_use() {
    let mut real = Real::new();
    let config = Config { cache_bytes: 16_000, memtable_bytes: 3000, ..small() };
    let mut store = Store::must_open(config, Failing::new(real.make()));
    for n in 0..800 {
        store.put(&format!("key-{n:03}"), Some(&format!("{n:040}")));
        store.pump().expect("the disk works");
    }
    // Returns the number of reads that `work` performs. `failure` serves only as a counter; no read actually fails.
    let reads = |store: &mut Store<Failing>, work: &dyn Fn(&mut Store<Failing>)| {
        let (after, error) = (1_000_000, DiskError::Io);
        store.disk.failure = Some(Failure { what: What::Read, after, times: 0, error });
        work(store);
        after - store.disk.failure.map_or(after, |failure| failure.after)
    };
    let hot = |store: &mut Store<Failing>| {
        (0..700)
            .step_by(70)
            .for_each(|n| assert_eq!(store.get(&format!("key-{n:03}")), Some(format!("{n:040}"))));
    };
    (0..3).for_each(|_| hot(&mut store));
    assert_eq!(reads(&mut store, &hot), 0);
    let scanned = reads(&mut store, &|store| assert_eq!(store.all().len(), 800));
    assert!(scanned > 100, "the scan read only {scanned} blocks: the store must be larger than the cache");
    assert_eq!(reads(&mut store, &hot), 0, "the scan evicted the hot blocks");
}

/// An in-memory file system that is unmounted on drop.
struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(path: &Path, kilobytes: u32) -> Result<Tmpfs, String> {
        std::fs::create_dir_all(path).map_err(|error| error.to_string())?;
        let size = format!("size={kilobytes}k");
        run(&["mount", "-t", "tmpfs", "-o", &size, "none", &path.to_string_lossy()])?;
        Ok(Tmpfs(path.to_path_buf()))
    }

    fn resize(&self, kilobytes: u32) -> Result<(), String> {
        run(&["mount", "-o", &format!("remount,size={kilobytes}k"), &self.0.to_string_lossy()])
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = run(&["umount", &self.0.to_string_lossy()]);
    }
}

fn run(command: &[&str]) -> Result<(), String> {
    let output = Command::new(command[0]).args(&command[1..]).output().map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&output.stderr).trim().to_string();
    if output.status.success() { Ok(()) } else { Err(text) }
}

/// `RealDisk` closes removed files on a separate thread, and a file's space is not freed until the file is closed. If a
/// write fails because the disk is full, `RealDisk` waits for that thread and retries.
#[test]
fn space_from_a_removed_file_is_available_immediately() {
    let mut real = Real::new();
    let Ok(tmpfs) = Tmpfs::mount(&real.path, 64 << 10) else {
        return println!("skipped: cannot mount a tmpfs");
    };
    let mut disk = real.make();
    let large = vec![1u8; 40 << 20];
    for number in 0..20 {
        let file = FileName::new(FileKind::Table, number);
        assert_eq!(disk.append(file, &large), Ok(0), "{number}");
        assert_eq!(disk.remove(file), Ok(()));
    }
    let file = FileName::new(FileKind::Table, 20);
    disk.append(file, &large).expect("there is space");
    assert_eq!(disk.append(file, &large), Err(DiskError::Full), "there should be no space left to reclaim");
    drop(disk);
    drop(tmpfs);
}

/// This test fills a real file system, so it does not need the fault-injection wrapper.
#[test]
fn pitfall_6_a_store_on_a_full_file_system_rejects_writes_and_resumes_after_a_resize() {
    let mut real = Real::new();
    let tmpfs = match Tmpfs::mount(&real.path, 1024) {
        Ok(tmpfs) => tmpfs,
        Err(why) => {
            return println!("skipped: cannot mount a tmpfs ({why}); other tests cover this case");
        }
    };
    let config = Config { memtable_bytes: 60_000, table_bytes: 60_000, reserve_bytes: 200_000, ..small() };
    let mut store = Store::must_open(config.clone(), real.make());
    let mut history = History::default();
    let fill = |store: &mut Store<RealDisk>, history: &mut History, writes: usize| {
        let before = history.writes.len();
        for n in 0..writes {
            // The value consists of random digits, which compress poorly.
            let mut rng = Stream::new(n as u64, "test.value", before as u64);
            let value = (0..40).map(|_| format!("{:016x}", rng.next())).collect();
            assert!(history.put(store, &format!("key-{n}"), Some(value)));
            store.pump().expect("a full disk must not poison the engine");
        }
        history.observe(store);
        history.writes.len() - before
    };
    let taken = fill(&mut store, &mut history, 2500);
    assert!(taken < 2500, "the disk never filled up");
    history.check(&mut store);
    // The process restarts while the disk is full.
    let mut store = Store::must_open(config, real.reopen(store.disk));
    history.recovered(&mut store);
    tmpfs.resize(8192).expect("the file system can be resized");
    let resumed = fill(&mut store, &mut history, 200);
    assert!(resumed > 150, "only {resumed} of 200 writes were accepted after space was freed");
    history.check(&mut store);
    drop(store);
    drop(tmpfs);
}
