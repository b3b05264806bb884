//! [`Directory`]: an open data directory.
//!
//! An operator may move the directory, unmount it, or mount another one over it while the node runs. Files are
//! therefore opened relative to a descriptor. With a path, the node would write into a directory that it has not
//! locked.

use std::ffi::CStr;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::vec::Vec;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, StatVfs, fstat, fstatvfs, openat, renameat, statat, unlinkat};
use rustix::io::{Errno, retry_on_intr};

use crate::disk::FileName;

/// The mode of new files that contain data. It protects them even in a directory that others can read, such as a mount
/// point.
pub const PRIVATE_FILE: u32 = 0o600;

#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    handle: File,
    /// Whether a sync has failed. The lock is held during each sync, so that none succeeds in ignorance of a failure.
    has_failed: Mutex<bool>,
}

impl Directory {
    pub fn open(path: &Path) -> io::Result<Directory> {
        Ok(Directory { path: path.to_path_buf(), handle: File::open(path)?, has_failed: Mutex::new(false) })
    }

    /// Returns the path under which the directory was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether that path now leads nowhere, or to another directory.
    pub fn is_displaced(&self) -> bool {
        match (self.path.metadata(), self.handle.metadata()) {
            (Ok(there), Ok(own)) => (there.dev(), there.ino()) != (own.dev(), own.ino()),
            (Err(error), _) => error.kind() == io::ErrorKind::NotFound,
            _ => false,
        }
    }

    /// Locks the directory itself, because an operator may delete a lock file that seems stale. Returns false if
    /// another handle has the lock. Some file systems cannot lock a directory, which is no error.
    pub fn try_lock(&self) -> bool {
        !matches!(self.handle.try_lock(), Err(TryLockError::WouldBlock))
    }

    /// Releases the lock, which must not last for as long as some thread is still using this handle.
    pub fn unlock(&self) {
        let _closing_releases_it_anyway = self.handle.unlock();
    }

    pub fn file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let mode = Mode::from_bits_truncate(PRIVATE_FILE as _);
        Ok(retry_on_intr(|| openat(&self.handle, name, flags | OFlags::CLOEXEC, mode))?.into())
    }

    /// Returns whether a file is known not to exist.
    pub fn lacks(&self, name: &str) -> bool {
        matches!(statat(&self.handle, name, AtFlags::empty()), Err(Errno::NOENT))
    }

    /// Returns whether `name` is known to lead to a file other than `open`.
    pub fn has_replaced(&self, name: &str, open: &File) -> bool {
        let both = statat(&self.handle, name, AtFlags::empty()).and_then(|named| Ok((named, fstat(open)?)));
        both.is_ok_and(|(named, open)| named.st_ino != open.st_ino)
    }

    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(retry_on_intr(|| renameat(&self.handle, from, &self.handle, to))?)
    }

    pub fn remove(&self, name: &str) -> io::Result<()> {
        Ok(retry_on_intr(|| unlinkat(&self.handle, name, AtFlags::empty()))?)
    }

    /// Returns the node's files, in no particular order.
    pub fn list(&self) -> io::Result<Vec<FileName>> {
        let parse = |name: &CStr| name.to_str().ok().and_then(FileName::parse);
        let mut files = Vec::new();
        for entry in Dir::read_from(&self.handle)? {
            files.extend(parse(entry?.file_name()));
        }
        Ok(files)
    }

    /// Fails for good after an I/O error, because the kernel reports such an error only once.
    pub fn sync(&self) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock().unwrap_or_else(PoisonError::into_inner);
        if *has_failed {
            return Err(Errno::IO.into());
        }
        self.handle
            .sync_all()
            .inspect_err(|error| *has_failed = Errno::from_io_error(error) == Some(Errno::IO))
    }

    pub fn file_system(&self) -> io::Result<StatVfs> {
        Ok(fstatvfs(&self.handle)?)
    }
}
