//! Opens data directories. Only one process at a time can have a data directory open, and directories that belong to
//! other programs are rejected.

use std::ffi::OsString;
use std::fmt;
use std::format;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::vec::Vec;

use crate::disk::FileName;
use crate::real::host::disk::{LOCK, RealDisk, create_private};

/// The entries that a data directory may contain in addition to the node's own files: the lock file and `lost+found`.
/// (A data directory is often a mount point, and a new ext4 file system contains a `lost+found` directory.)
const ALSO_OURS: [&str; 2] = [LOCK, LOST_AND_FOUND];
pub const LOST_AND_FOUND: &str = "lost+found";

/// The file in which a backup lists its contents.
pub const INVENTORY: &str = "inventory.json";

/// The name prefix for the subdirectories of additional members.
const MEMBER: &str = "member-";

/// Returns the directory for a member of this process. Member 0 uses the data directory itself so that members can be
/// added later.
pub fn of_member(data: &Path, index: usize) -> PathBuf {
    if index == 0 { data.to_path_buf() } else { data.join(format!("{MEMBER}{}", index + 1)) }
}

/// Returns the data directory, followed by the subdirectories of any additional members.
pub fn of_members(data: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::from([data.to_path_buf()]);
    loop {
        let path = of_member(data, found.len());
        if !is_directory(&path)? {
            return Ok(found);
        }
        found.push(path);
    }
}

/// Returns the index and directory of each member that has one. Unlike [`of_members`], looks past a gap.
pub fn present(data: &Path) -> io::Result<Vec<(usize, PathBuf)>> {
    let count = if data.is_dir() { count_members(data)? } else { 1 };
    let all = (0..count).map(|index| (index, of_member(data, index)));
    Ok(all.filter(|(index, path)| *index == 0 || path.is_dir()).collect())
}

/// Unlike [`Path::is_dir`], does not take an unreadable entry for a missing one.
fn is_directory(path: &Path) -> io::Result<bool> {
    match path.metadata() {
        Ok(entry) => Ok(entry.is_dir()),
        Err(error) if is_absent(&error) => Ok(false),
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

/// Logs a warning if `data` has directories for more than the `running` members. Nothing else would connect their
/// absence from the cluster with the setting.
pub fn warn_of_idle_members(data: &Path, running: u16) {
    if let Some(stored) = count_members(data).ok().filter(|&stored| stored > usize::from(running)) {
        tracing::warn!(
            "the data directory has {stored} members, but `members` is {running}: unless the others have left the \
             cluster, set `members = {stored}` and restart the node"
        );
    }
}

/// Returns the number of members up to the last one that has a directory. Unlike [`of_members`], looks past a gap.
pub fn count_members(data: &Path) -> io::Result<usize> {
    let mut count = 1;
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(MEMBER)?.parse::<u8>().ok());
        let number = usize::from(number.unwrap_or(0));
        if number > 1 && is_directory(&of_member(data, number - 1))? {
            count = count.max(number);
        }
    }
    Ok(count)
}

/// The reason a directory cannot be used as a data directory. The directory is left unchanged.
#[derive(Debug)]
pub enum FolderError {
    /// The directory contains a file that a node would never create, so it may belong to another program.
    Foreign {
        path: PathBuf,
        name: OsString,
    },
    /// Another process has the directory open.
    Busy {
        path: PathBuf,
    },
    Io {
        path: PathBuf,
        error: io::Error,
    },
}

impl fmt::Display for FolderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FolderError::Foreign { path, name } if name == INVENTORY => write!(
                f,
                "{} is a backup: set `data` to a new or empty directory, and run `kvnode restore`",
                path.display()
            ),
            FolderError::Foreign { path, name } => {
                write!(
                    f,
                    "{} contains {}, which does not belong to a node: if the node keeps its data there, move that \
                     entry elsewhere; otherwise, set `data` to a new or empty directory",
                    path.display(),
                    name.display()
                )
            }
            FolderError::Busy { path } => write!(
                f,
                "{} is in use by another node process, or another program has locked it: stop that process first",
                path.display()
            ),
            FolderError::Io { path, error } if path.is_dir() => write!(
                f,
                "cannot use {} as the data directory: {error}; make it writable for this user (check its owner, its \
                 mode and its mount options), and restart with the same directory",
                path.display()
            ),
            FolderError::Io { path, error } => write!(
                f,
                "cannot use {} as the data directory: {error}; set `data` to a directory that this user may create or \
                 write to",
                path.display()
            ),
        }
    }
}

/// Opens `path` for exclusive use by this process, creating the directory if necessary. The node later checks that it
/// owns the data in the directory.
pub fn open(path: &Path) -> Result<RealDisk, FolderError> {
    let failed = |error| FolderError::Io { path: path.to_path_buf(), error };
    create(path).map_err(failed)?;
    for entry in fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let ours = |name: &str| {
            ALSO_OURS.contains(&name) || name.starts_with(MEMBER) || FileName::parse(name).is_some()
        };
        if !name.to_str().is_some_and(ours) {
            return Err(FolderError::Foreign { path: path.to_path_buf(), name });
        }
    }
    RealDisk::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => FolderError::Busy { path: path.to_path_buf() },
        _ => failed(error),
    })
}

/// Returns whether a running node has `path` open.
pub fn is_in_use(path: &Path) -> io::Result<bool> {
    if File::open(path).is_ok_and(|it| matches!(it.try_lock_shared(), Err(fs::TryLockError::WouldBlock))) {
        return Ok(true);
    }
    match File::open(path.join(LOCK)).map(|lock| lock.try_lock_shared()) {
        Ok(Ok(())) => Ok(false),
        Ok(Err(fs::TryLockError::WouldBlock)) => Ok(true),
        Err(error) if is_absent(&error) => Ok(false),
        Err(error) | Ok(Err(fs::TryLockError::Error(error))) => {
            let advice =
                "check the health of the disk, and run the command as a user who may read the directory";
            Err(io::Error::new(
                error.kind(),
                format!("cannot tell whether a node is running ({error}): {advice}"),
            ))
        }
    }
}

/// Returns whether an error shows that a path does not exist.
pub fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Creates the directory and any missing parents, and makes their directory entries durable. The node itself syncs only
/// the entries inside the directory. If a power failure wiped out the directory's own entry, every acknowledged write
/// would be lost.
pub fn create(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|at| !at.as_os_str().is_empty() && !at.exists()).collect();
    for at in missing.into_iter().rev() {
        if at == path {
            create_private(at)?;
        } else {
            // Another process may be creating the same parent.
            fs::create_dir_all(at)?;
        }
        let above = at.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(above)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::format;
    use std::string::ToString;

    fn scratch(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("kvnode-folder-{}-{name}", std::process::id()));
        let _absent = fs::remove_dir_all(&path);
        path
    }

    #[test]
    fn only_one_process_at_a_time_can_open_a_directory() {
        let path = scratch("one-owner").join("deep/down");
        let first = open(&path).expect("the directory is new");
        let mode = std::os::unix::fs::MetadataExt::mode(&path.metadata().expect("it exists"));
        assert_eq!(mode & 0o077, 0, "other users must not read the data");
        assert_matches!(open(&path), Err(FolderError::Busy { .. }));
        assert!(is_in_use(&path).expect("the lock is readable"));
        drop(first);
        assert!(!is_in_use(&path).expect("the lock is readable"));
        fs::write(path.join("wal-0000000001"), b"data").expect("the directory exists");
        open(&path).expect("the directory is unlocked and contains only a node's files");
        fs::remove_dir_all(scratch("one-owner")).ok();
    }

    #[test]
    fn members_are_counted_past_a_missing_directory() {
        let path = scratch("gap");
        for name in ["member-3", "member-4.old"] {
            fs::create_dir_all(path.join(name)).expect("the directory can be created");
        }
        assert_eq!(count_members(&path).expect("the directory is readable"), 3);
        fs::remove_dir_all(&path).expect("the directory can be removed");
    }

    #[test]
    fn another_programs_directory_is_rejected_and_left_unchanged() {
        let path = scratch("foreign");
        fs::create_dir(&path).expect("the directory can be created");
        fs::write(path.join("thesis.tex"), b"years of work").expect("the file can be created");
        let error = open(&path).expect_err("the directory belongs to another program").to_string();
        assert!(error.contains("contains thesis.tex"), "{error}");
        assert_eq!(fs::read_dir(&path).expect("the directory exists").count(), 1);
        fs::remove_dir_all(&path).expect("the directory can be removed");
    }
}
