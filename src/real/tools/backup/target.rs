//! [`Target`]: the directory that receives a backup.
//!
//! A new directory has a temporary name until the backup is complete. An existing directory is filled in place: it may
//! be a mount point, which a rename cannot replace and whose neighbours are on another file system. In both cases, the
//! command holds a lock on the [`UNFINISHED`] file while it works, so only one backup at a time writes there.

use std::format;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::real::host::disk::LOCK;
use crate::real::host::folder::{self, INVENTORY, LOST_AND_FOUND};
use crate::real::tools::backup::files::{error, files, path_of, sync_folder};
use crate::real::tools::backup::inventory::{DRAFT, UNFINISHED};

const WRITABLE_BY_ALL: u32 = 0o002;

#[derive(Debug)]
pub struct Target {
    path: PathBuf,
    /// The directory in which the copy is made.
    partial: PathBuf,
}

impl Target {
    /// Checks that `path` can receive a backup. Creates nothing.
    pub fn choose(path: &Path) -> io::Result<Target> {
        if path.symlink_metadata().is_ok() {
            let target = Target { path: path.into(), partial: path.into() };
            return if is_free(path)? && !target.is_taken() { Ok(target) } else { Err(taken(path)) };
        }
        let name = path
            .file_name()
            .ok_or_else(|| error(ErrorKind::InvalidInput, path, "the path must end with a directory name"))?;
        let partial = path.with_file_name(format!("{}.partial", name.display()));
        // In a shared parent, another user could have prepared a directory whose links lead to a node's data.
        let is_own =
            |entry: fs::Metadata| entry.is_dir() && entry.uid() == rustix::process::geteuid().as_raw();
        if let Ok(entry) = partial.symlink_metadata()
            && !(is_own(entry) && is_free(&partial)?)
        {
            let what =
                "is not an interrupted backup by this user: move it aside, or choose another directory";
            return Err(error(ErrorKind::AlreadyExists, &partial, what));
        }
        Ok(Target { path: path.into(), partial })
    }

    /// Has `copy` write a backup to an empty directory, and publishes the result. If `copy` fails, removes its work.
    pub fn fill(&self, copy: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let lock = self.lock()?;
        // Another backup may have finished since `choose`.
        if self.is_taken() {
            self.leave(lock);
            return Err(taken(&self.path));
        }
        // The mark must be durable before any file is, or a power failure could leave what looks like an old backup.
        let copied =
            sync_folder(&self.partial).and_then(|()| self.clear()).and_then(|()| copy(&self.partial));
        if let Err(cause) = copied {
            // Files that cannot be removed must keep their mark.
            if self.remove_copy().is_ok() {
                self.leave(lock);
            }
            return Err(cause);
        }
        if !self.is_in_place() {
            self.rename()?;
        }
        fs::remove_file(self.path.join(UNFINISHED))?;
        sync_folder(&self.path)
    }

    fn is_in_place(&self) -> bool {
        self.path == self.partial
    }

    fn is_taken(&self) -> bool {
        // In case of doubt, a finished backup must not be cleared.
        if self.is_in_place() {
            self.path.join(INVENTORY).try_exists().unwrap_or(true)
        } else {
            self.path.exists()
        }
    }

    fn lock(&self) -> io::Result<File> {
        let path = self.partial.join(UNFINISHED);
        let open = |()| File::options().create(true).truncate(false).write(true).open(&path);
        let lock = folder::create(&self.partial)
            .and_then(|()| check_owner(&self.partial))
            .and_then(open)
            .map_err(|cause| {
                let what = format!("{cause}; choose a directory that this user may create or write to");
                error(ErrorKind::Other, &self.partial, what)
            })?;
        // The previous holder may have moved or removed the file since it was opened here.
        let opened = lock.metadata()?.ino();
        match lock.try_lock() {
            Ok(()) if fs::metadata(&path).is_ok_and(|named| named.ino() == opened) => Ok(lock),
            Ok(()) | Err(TryLockError::WouldBlock) => {
                let what = "another backup is writing to this directory: wait until it has finished, or choose a \
                            different directory";
                Err(error(ErrorKind::ResourceBusy, &self.path, what))
            }
            Err(TryLockError::Error(cause)) => {
                let what = format!("{cause}; choose a directory on a file system that supports locks");
                Err(error(ErrorKind::Other, &path, what))
            }
        }
    }

    /// Gives up the directory without a backup in it.
    fn leave(&self, lock: File) {
        let _left_behind = fs::remove_file(self.partial.join(UNFINISHED));
        drop(lock);
        if !self.is_in_place() {
            let _left_behind = fs::remove_dir(&self.partial);
        }
    }

    /// Removes what an interrupted backup left. Fails if the directory contains anything else.
    fn clear(&self) -> io::Result<()> {
        self.remove_copy()?;
        let what =
            "contains files that are not part of a backup: move them aside, or choose another directory";
        if is_vacant(&self.partial)? {
            Ok(())
        } else {
            Err(error(ErrorKind::AlreadyExists, &self.partial, what))
        }
    }

    fn remove_copy(&self) -> io::Result<()> {
        let remove = |path: PathBuf| match fs::remove_file(&path) {
            Err(cause) if cause.kind() != ErrorKind::NotFound => Err(error(cause.kind(), &path, cause)),
            _ => Ok(()),
        };
        remove(self.partial.join(INVENTORY))?;
        remove(self.partial.join(DRAFT))?;
        for member in folder::of_members(&self.partial)?.iter().rev() {
            if *member != self.partial && member.is_symlink() {
                return Err(error(
                    ErrorKind::AlreadyExists,
                    member,
                    "is a link: move it aside, or choose another directory",
                ));
            }
            files(member)?.into_iter().try_for_each(|file| remove(path_of(member, file)))?;
            remove(member.join(LOCK))?;
            if *member != self.partial {
                fs::remove_dir(member).map_err(|cause| {
                    error(
                        cause.kind(),
                        member,
                        format!("{cause}; move it aside, or choose another directory"),
                    )
                })?;
            }
        }
        Ok(())
    }

    fn rename(&self) -> io::Result<()> {
        fs::rename(&self.partial, &self.path).map_err(|cause| {
            let what = format!("{cause}; the backup is complete in {}: rename it", self.partial.display());
            error(ErrorKind::Other, &self.path, what)
        })?;
        sync_folder(
            self.path.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new(".")),
        )
    }
}

/// Refuses a directory that any user could have created, and that belongs to another user. That user could put links to
/// a node's data into it.
fn check_owner(path: &Path) -> io::Result<()> {
    let (owner, parent) = (path.metadata()?.uid(), path.join("..").metadata()?);
    let is_trusted = [0, parent.uid(), rustix::process::geteuid().as_raw()].contains(&owner);
    match parent.mode() & WRITABLE_BY_ALL != 0 && !is_trusted {
        true => {
            Err(io::Error::other("another user has created it in a directory that everyone can write to"))
        }
        false => Ok(()),
    }
}

fn taken(path: &Path) -> io::Error {
    error(ErrorKind::AlreadyExists, path, "already exists: choose a new directory")
}

/// Returns whether `path` is a directory that is empty or holds an interrupted backup.
fn is_free(path: &Path) -> io::Result<bool> {
    Ok(path.is_dir() && (path.join(UNFINISHED).exists() || is_vacant(path)?))
}

/// Returns whether a directory is empty, apart from the mark and from what a new file system contains.
fn is_vacant(path: &Path) -> io::Result<bool> {
    let mut entries = fs::read_dir(path).map_err(|cause| error(cause.kind(), path, cause))?;
    let is_harmless =
        |entry: fs::DirEntry| [UNFINISHED, LOST_AND_FOUND].iter().any(|&name| entry.file_name() == name);
    Ok(entries.all(|entry| entry.is_ok_and(is_harmless)))
}
