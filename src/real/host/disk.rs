//! The real disk implementation, backed by the files in a single directory.
//!
//! All handles to a directory share one table of open files so that a sync uses the same descriptor as the preceding
//! writes. The kernel reports a failed write-back only to descriptors that were open when the failure occurred, and
//! only once per descriptor. A sync through a descriptor opened later could miss the failure and report success. For
//! the same reason, a file with unsynced writes stays open.

mod ahead;
pub mod behind;
mod checked;
pub mod directory;
pub mod impatient;
mod misses;
mod open;
pub mod readers;
pub mod traffic;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;
use std::string::ToString;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::vec::Vec;

use rustix::fs::OFlags;

use crate::base::checksum::fill_with_noise;
use crate::disk::{Disk, DiskError, FileKind, FileName, FileRange, SyncTarget};
use crate::real::host::close::Closer;
use crate::real::host::descriptors::{self, CAUSES};
use crate::real::host::disk::ahead::ReadAhead;
use crate::real::host::disk::checked::Checked;
use crate::real::host::disk::directory::Directory;
use crate::real::host::disk::misses::Misses;
use crate::real::host::disk::open::{OpenFile, disk_error, lock};
use crate::real::host::disk::readers::Readers;

/// The number of bytes of padding that [`Disk::pad`] writes before it tries to allocate the rest.
const PADDING_WRITTEN: usize = 4 << 10;

/// The most bytes that a prefetch reads with one system call.
const PREFETCH_CHUNK: u64 = 128 << 10;

/// The name of the file that is locked while a process has the directory open.
pub const LOCK: &str = "lock";

/// State shared by all handles to a directory. A thread that waits for the disk must not hold up the others, so no
/// thread holds the lock on the table of open files while it opens, renames or removes a file.
#[derive(Debug)]
struct Folder {
    directory: Arc<Directory>,
    open: Mutex<BTreeMap<FileName, Arc<OpenFile>>>,
    closer: Closer<Arc<OpenFile>>,
    /// The number of truncations, renames and removals. Each of these operations invalidates all read-ahead buffers.
    version: AtomicU64,
    /// The number of times that an append has found the disk full.
    shortages: AtomicU64,
    misses: Misses,
    /// The lock file, which stays locked for as long as any handle exists.
    lock: File,
}

impl Drop for Folder {
    fn drop(&mut self) {
        self.directory.unlock();
    }
}

/// A handle to a directory. Clones share state and can be used from multiple threads concurrently.
#[derive(Clone, Debug)]
pub struct RealDisk {
    folder: Arc<Folder>,
    syncs: bool,
    ahead: ReadAhead,
    readers: Option<Readers>,
    checked: Checked,
    /// The latest range for which [`Disk::prefetch`] has returned false on this handle.
    awaited: Option<FileRange>,
}

/// Creates a directory that only its owner can read, because the files in it need no password. An existing directory
/// keeps its mode.
pub fn create_private(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

impl RealDisk {
    /// Opens the directory at `path`, creating it if necessary. Fails with [`ErrorKind::ResourceBusy`] if another
    /// process has the directory open.
    pub fn open(path: &Path) -> io::Result<RealDisk> {
        create_private(path)?;
        let directory = Arc::new(Directory::open(path)?);
        let lock = directory.file(LOCK, OFlags::WRONLY | OFlags::CREATE)?;
        match lock.try_lock() {
            Err(fs::TryLockError::Error(error)) => return Err(error),
            Ok(()) if directory.try_lock() => {}
            _ => {
                let text = std::format!("another process has {} open", path.display());
                return Err(io::Error::new(ErrorKind::ResourceBusy, text));
            }
        }
        let (open, closer) = (Mutex::new(BTreeMap::new()), Closer::spawn()?);
        let (version, shortages, misses) = Default::default();
        let folder = Folder { directory, open, closer, version, shortages, misses, lock };
        Ok(RealDisk {
            folder: Arc::new(folder),
            syncs: true,
            ahead: ReadAhead::default(),
            readers: None,
            checked: Checked::default(),
            awaited: None,
        })
    }

    /// Returns a handle whose syncs merely hand the data to the operating system. The data then survives a process
    /// crash but not a machine crash.
    pub fn without_syncs(self) -> RealDisk {
        RealDisk { syncs: false, ..self }
    }

    /// Enables prefetching on this handle and its later clones. `notify` is called whenever a load has ended.
    pub fn start_readers(&mut self, notify: impl Fn(FileRange) + Send + Sync + 'static) -> Readers {
        // An idle thread must not keep the directory locked.
        let folder = Arc::downgrade(&self.folder);
        let load = move |range| {
            if let Some(folder) = folder.upgrade() {
                let began = Instant::now();
                folder.all_chunks(range, |open, offset, chunk| open.read_at(offset, chunk).is_ok());
                folder.misses.note(began.elapsed());
            }
        };
        self.readers.insert(Readers::new(load, notify)).clone()
    }

    /// Returns the directory's path.
    pub fn folder(&self) -> &Path {
        self.folder.directory.path()
    }

    pub fn directory(&self) -> Arc<Directory> {
        self.folder.directory.clone()
    }

    /// Waits until the disk has accepted or refused a write.
    fn touch(&self) {
        if self.folder.lock.write_all_at(&[0], 0).is_ok() && self.syncs {
            let _only_the_wait_matters = self.folder.lock.sync_data();
        }
    }

    /// Returns `file` if it is open. This method never waits for the disk.
    fn already_open(&self, file: FileName) -> Option<Arc<OpenFile>> {
        lock(&self.folder.open).get(&file).cloned()
    }
}

impl Folder {
    /// Converts the error of an operation that needs a permission for `file`.
    fn error_at(&self, file: FileName, error: io::Error) -> DiskError {
        error_at(&self.directory.path().join(file.to_string()), error)
    }

    /// Returns the file `name`, opening it if necessary. If `create` is true, creates the file if it does not exist.
    fn file(&self, name: FileName, create: bool) -> Result<Arc<OpenFile>, DiskError> {
        let (mut table, open) = loop {
            let version = self.version.load(Ordering::Acquire);
            if let Some(open) = lock(&self.open).get(&name) {
                return Ok(open.clone());
            }
            let (text, flags) = (name.to_string(), if create { OFlags::CREATE } else { OFlags::empty() });
            // A backup shares its tables with the node, so write-protecting the backup write-protects them too.
            let file = self.directory.file(&text, OFlags::RDWR | flags).or_else(|error| match error.kind() {
                std::io::ErrorKind::PermissionDenied if name.kind == FileKind::Table && !create => {
                    self.directory.file(&text, OFlags::RDONLY)
                }
                _ => Err(error),
            });
            let file = file.map_err(|error| self.error_at(name, error))?;
            let open = Arc::new(OpenFile::new(file, name.kind == FileKind::Wal).map_err(disk_error)?);
            // Another thread may have opened, renamed or removed the file in the meantime.
            let table = lock(&self.open);
            if !table.contains_key(&name) && self.version.load(Ordering::Acquire) == version {
                break (table, open);
            }
        };
        if table.len() >= descriptors::files_max() {
            // A file that is referenced elsewhere is not idle, because it may be about to change. No new reference can
            // be created while the table is locked.
            let is_idle = |open: &Arc<OpenFile>| Arc::strong_count(open) == 1 && open.is_idle();
            // Closing a neighbour of the new file is about as good as a random choice.
            if let Some(idle) =
                table.range(name..).chain(table.iter()).find(|(_, open)| is_idle(open)).map(|(name, _)| *name)
            {
                table.remove(&idle);
            }
        }
        table.insert(name, open.clone());
        Ok(open)
    }

    /// Reads at least the first `needed` bytes of `buffer`, unless the file ends before that.
    fn read(
        &self,
        file: FileName,
        offset: u64,
        buffer: &mut [u8],
        needed: usize,
    ) -> Result<usize, DiskError> {
        let open = self.file(file, false)?;
        if file.kind == FileKind::Table
            && let Some(read) = open.read_cached(offset, buffer)
        {
            if read >= needed {
                return Ok(read);
            }
            let began = Instant::now();
            return open.read_at(offset, buffer).inspect(|_| self.misses.note(began.elapsed()));
        }
        open.read_at(offset, buffer)
    }

    /// Returns false if part of `range` is known to be missing from the page cache.
    fn is_cached(&self, range: FileRange) -> bool {
        self.all_chunks(range, |open, offset, chunk| {
            open.read_cached(offset, chunk).is_none_or(|read| read == chunk.len())
        })
    }

    /// Returns whether `read` returns true for each chunk of `range` that exists.
    fn all_chunks(&self, range: FileRange, read: impl Fn(&OpenFile, u64, &mut [u8]) -> bool) -> bool {
        let Ok(open) = self.file(range.file, false) else { return true };
        let end = range.offset.saturating_add(range.len).min(open.len());
        let mut buffer = std::vec![0; range.len.min(PREFETCH_CHUNK) as usize];
        let mut offsets = (range.offset..end).step_by(PREFETCH_CHUNK as usize);
        offsets.all(|offset| read(&open, offset, &mut buffer[..(end - offset).min(PREFETCH_CHUNK) as usize]))
    }

    /// Frees the space that deleted files still hold, and trims unused space from the end of each log that is not being
    /// written to.
    fn make_space(&self) {
        self.shortages.fetch_add(1, Ordering::Relaxed);
        self.closer.wait();
        for open in lock(&self.open).values() {
            open.trim();
        }
    }
}

/// Converts the error of an operation that needs a permission for `path`.
fn error_at(path: &Path, error: io::Error) -> DiskError {
    if error.kind() != ErrorKind::PermissionDenied {
        return disk_error(error);
    }
    CAUSES.note_denial(path);
    DiskError::Io
}

impl Disk for RealDisk {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let folder = &self.folder;
        let version = folder.version.load(Ordering::Acquire);
        self.ahead
            .read((file, version), offset, buffer, |buffer, needed| folder.read(file, offset, buffer, needed))
    }

    fn is_cold(&mut self) -> bool {
        self.readers.as_ref().is_some_and(|readers| self.folder.misses.are_recent() || readers.are_busy())
    }

    fn prefetch(&mut self, range: FileRange) -> bool {
        self.checked.is_cached(range, |range| {
            let is_cached = || self.folder.is_cached(range);
            let is_ready = self.readers.as_ref().is_none_or(|readers| readers.prefetch(range, is_cached));
            if is_ready {
                self.folder.misses.note_hit();
            } else {
                self.folder.misses.note(Duration::ZERO);
                self.awaited = Some(range);
            }
            is_ready
        })
    }

    /// Fails if another program has deleted the file, so that a scrub notices. The file stays open and readable,
    /// because it may hold the only copy of its data.
    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        let open = self.folder.file(file, false)?;
        let is_scrubbed = matches!(file.kind, FileKind::Table | FileKind::Manifest | FileKind::Current);
        match is_scrubbed && self.has_lost(file) {
            true => Err(DiskError::NotFound),
            false => Ok(open.len()),
        }
    }

    /// A copy in place of a file that is still growing is no better than none, because it misses all later appends.
    fn has_lost(&mut self, file: FileName) -> bool {
        let (directory, name) = (&self.folder.directory, file.to_string());
        let growing =
            self.already_open(file).filter(|_| matches!(file.kind, FileKind::Wal | FileKind::Manifest));
        directory.lacks(&name) || growing.is_some_and(|open| directory.has_replaced(&name, open.handle()))
    }

    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        let open = match self.folder.file(file, true) {
            // A full XFS cannot even create a file, and the space of a removed reserve may not be free yet.
            Err(DiskError::Full) => {
                self.folder.make_space();
                self.folder.file(file, true)
            }
            open => open,
        };
        open?.append(data, || self.folder.make_space())
    }

    /// Writes the start of the padding to prove that the disk accepts writes. If possible, allocates the rest without
    /// writing it, because allocation takes almost no time.
    fn pad(&mut self, file: FileName, len: usize, seed: u64) -> Result<u64, DiskError> {
        let append_noise = |disk: &mut RealDisk, len: usize| {
            let mut bytes = std::vec![0; len];
            fill_with_noise(seed, &mut bytes);
            disk.append(file, &bytes)
        };
        let rest = len.saturating_sub(PADDING_WRITTEN);
        let offset = append_noise(self, len - rest)?;
        if rest > 0 && !self.folder.file(file, false)?.allocate(rest as u64)? {
            append_noise(self, rest)?;
        }
        Ok(offset)
    }

    fn evict(&mut self, file: FileName) {
        if file.kind == FileKind::Table {
            // A scrub must wait out a stall here. Otherwise, the node's thread would hang on the evicted blocks.
            self.touch();
        }
        if let Ok(open) = self.folder.file(file, false) {
            open.evict();
        }
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        let result = self.folder.file(file, false)?.truncate(len);
        self.folder.version.fetch_add(1, Ordering::Release);
        result
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        let renamed = self.folder.directory.rename(&from.to_string(), &to.to_string());
        renamed.map_err(|error| self.folder.error_at(to, error))?;
        let mut table = lock(&self.folder.open);
        self.folder.version.fetch_add(1, Ordering::Release);
        let replaced = table.remove(&to);
        if let Some(open) = table.remove(&from) {
            table.insert(to, open);
        }
        // Closing the replaced file frees its blocks, so the lock is released first.
        drop((table, replaced));
        Ok(())
    }

    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        // The file is opened first, because unlinking a closed file would free its blocks on this thread.
        let open = self.folder.file(file, false).ok();
        match self
            .folder
            .directory
            .remove(&file.to_string())
            .map_err(|error| self.folder.error_at(file, error))
        {
            // A file that another program has deleted takes up space until it is closed.
            Err(DiskError::NotFound) if open.is_some() => {}
            removed => removed?,
        }
        let mut table = lock(&self.folder.open);
        self.folder.version.fetch_add(1, Ordering::Release);
        table.remove(&file);
        drop(table);
        if let Some(open) = open {
            self.folder.closer.close(open);
        }
        Ok(())
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        let mut files = self.folder.directory.list().map_err(|error| error_at(self.folder(), error))?;
        files.sort_unstable();
        Ok(files)
    }

    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError> {
        match target {
            SyncTarget::File(file) => self.folder.file(file, false)?.sync(self.syncs),
            SyncTarget::Directory if !self.syncs => Ok(()),
            SyncTarget::Directory => {
                self.folder.directory.sync().map_err(|error| error_at(self.folder(), error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::real::host::disk::open::AHEAD;

    const LOG: FileName = FileName::new(FileKind::Wal, 1);

    /// Creates an empty directory. Returns the directory's handle and the path to its log.
    fn disk(name: &str) -> (RealDisk, PathBuf) {
        let path = std::env::temp_dir().join(std::format!("kvsim-disk-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        (RealDisk::open(&path).expect("the directory can be opened"), path.join("wal-0000000001"))
    }

    fn sync(disk: &mut RealDisk) {
        disk.sync(SyncTarget::File(LOG)).expect("the disk works");
    }

    #[test]
    fn a_disk_stays_in_its_directory_when_another_one_takes_the_path() {
        let (mut disk, _) = disk("displaced");
        let (path, aside) = (disk.folder().to_path_buf(), disk.folder().with_extension("old"));
        let [kept, renamed] = [2, 3].map(|number| FileName::new(FileKind::Table, number));
        assert!(!disk.directory().is_displaced());
        fs::rename(&path, &aside).expect("the directory can be moved");
        assert!(disk.directory().is_displaced());
        fs::create_dir(&path).expect("the path is free");
        fs::write(path.join(kept.to_string()), "another node's table").expect("a new file");
        assert!(disk.directory().is_displaced());

        assert_eq!((disk.append(kept, b"own"), disk.append(LOG, b"own")), (Ok(0), Ok(0)));
        assert_eq!((disk.publish(kept, renamed), disk.remove(LOG)), (Ok(()), Ok(())));
        assert_eq!((disk.sync(SyncTarget::Directory), disk.len(renamed)), (Ok(()), Ok(3)));
        assert_eq!(disk.list(), Ok([renamed].into()));
        assert_eq!(
            fs::read(path.join(kept.to_string())).expect("it is still there"),
            b"another node's table"
        );
        [path, aside].iter().for_each(|path| fs::remove_dir_all(path).expect("the directory exists"));
    }

    /// The zero padding remains in the log after a crash, so it must never precede any content.
    #[test]
    fn a_log_is_padded_with_zeros_until_it_is_closed() {
        let (mut disk, log) = disk("zeros");
        let on_disk = || fs::read(&log).expect("the log exists");
        let piece = std::vec![7; 100_000];
        for count in 1..=5 {
            assert_eq!(disk.append(LOG, &piece), Ok((count - 1) * 100_000));
            assert_eq!(disk.len(LOG), Ok(count * 100_000));
            sync(&mut disk);
            let bytes = on_disk();
            assert!(bytes.len().is_multiple_of(AHEAD), "{}", bytes.len());
            let content = bytes.iter().take_while(|&&byte| byte == 7).count();
            assert_eq!(content as u64, count * 100_000);
        }
        let mut buffer = [1; 10];
        assert_eq!(disk.read_at(LOG, 499_996, &mut buffer), Ok(4), "a read should not return the padding");
        assert_eq!(disk.truncate(LOG, 499_999), Ok(()));
        assert_eq!(disk.append(LOG, &[8]), Ok(499_999));
        drop(disk);
        assert_eq!(on_disk().len(), 500_000);
        fs::remove_dir_all(log.parent().expect("the log is in a directory")).expect("the directory exists");
    }

    #[test]
    fn btrfs_overwrites_the_padding_in_place() {
        use rustix::fs::{IFlags, fstatfs, ioctl_getflags};
        const BTRFS: u32 = 0x9123_683e;
        let (mut disk, log) = disk("in-place");
        assert_eq!(disk.append(LOG, b"one"), Ok(0));
        let file = File::open(log).expect("the log exists");
        // To check anything, this test needs a `TMPDIR` on Btrfs.
        if fstatfs(&file).is_ok_and(|system| system.f_type as u32 == BTRFS) {
            assert!(ioctl_getflags(&file).is_ok_and(|flags| flags.contains(IFlags::NOCOW)));
        }
        fs::remove_dir_all(disk.folder()).expect("the directory exists");
    }

    #[test]
    fn logs_with_the_same_content_are_extended_at_different_times() {
        let lengths = ["jitter-1", "jitter-2"].map(|name| {
            let (disk, log) = disk(name);
            let mut disk = disk.without_syncs();
            let lengths = [(); 256].map(|()| {
                disk.append(LOG, &[7; AHEAD / 32]).expect("the disk works");
                sync(&mut disk);
                let room = fs::metadata(&log).expect("the log exists").len() as usize;
                let left = room - disk.len(LOG).expect("the log exists") as usize;
                assert!((AHEAD / 2..3 * AHEAD).contains(&left), "{left}");
                room
            });
            fs::remove_dir_all(disk.folder()).expect("the directory exists");
            lengths
        });
        assert_ne!(lengths[0], lengths[1]);
    }

    #[test]
    fn changes_by_other_programs_are_noticed() {
        let (mut disk, table) = (disk("meddled").0, FileName::new(FileKind::Table, 1));
        let path = disk.folder().join(table.to_string());
        for content in ["half", "half and half"] {
            fs::write(&path, content).expect("the disk works");
            assert_eq!(disk.read_at(table, 0, &mut [0; 99]), Ok(content.len()));
        }
        fs::remove_file(path).expect("the file exists");
        assert_eq!((disk.len(table), disk.read_at(table, 0, &mut [0; 4])), (Err(DiskError::NotFound), Ok(4)));
        assert_eq!((disk.remove(table), disk.append(table, b"new")), (Ok(()), Ok(0)));
        fs::remove_file(disk.folder().join(LOCK)).expect("the file exists");
        let second = RealDisk::open(disk.folder()).expect_err("the directory is still in use");
        assert_eq!(second.kind(), ErrorKind::ResourceBusy);
        fs::remove_dir_all(disk.folder()).expect("the directory exists");
    }

    #[test]
    fn a_large_group_of_writes_leaves_room_for_the_next() {
        let (mut disk, log) = disk("groups");
        let group = std::vec![7; 4 * AHEAD];
        assert_eq!(disk.append(LOG, &group), Ok(0));
        sync(&mut disk);
        // Some file systems cannot allocate space without writing it.
        let allocates = disk.folder.file(FileName::REPLACEMENT, true).and_then(|file| file.allocate(1 << 20));
        assert_eq!(
            Ok(disk.already_open(LOG).and_then(|log| log.append_in_memory(&group)).is_some()),
            allocates
        );
        fs::remove_dir_all(log.parent().expect("the log is in a directory")).expect("the directory exists");
    }

    /// An append must not block on an unresponsive disk, so the write is deferred to the next sync.
    #[test]
    fn log_appends_are_buffered_until_the_next_sync() {
        writes_to_a_log_when_synced(disk("memory"));
        let (disk, log) = disk("memory-without-syncs");
        writes_to_a_log_when_synced((disk.without_syncs(), log));
    }

    fn writes_to_a_log_when_synced((mut disk, log): (RealDisk, PathBuf)) {
        let content = |len: usize| fs::read(&log).expect("the log exists")[..len].to_vec();
        assert_eq!(disk.append(LOG, b"one"), Ok(0));
        sync(&mut disk);
        assert_eq!(disk.append(LOG, b"two"), Ok(3));
        assert_eq!(disk.append(LOG, b"three"), Ok(6));
        assert_eq!(content(11), b"one\0\0\0\0\0\0\0\0", "the new content should still be buffered");
        let mut buffer = [0; 11];
        let mut other = disk.clone();
        assert_eq!(other.read_at(LOG, 0, &mut buffer), Ok(11), "a reader should see the buffered content");
        assert_eq!(&buffer, b"onetwothree");
        assert_eq!(disk.append(LOG, b"!"), Ok(11));
        sync(&mut disk);
        assert_eq!(content(12), b"onetwothree!");
        drop((disk, other));
        assert_eq!(fs::read(&log).expect("the log exists").len(), 12);
        fs::remove_dir_all(log.parent().expect("the log is in a directory")).expect("the directory exists");
    }
}
