//! The file operations that `kvnode backup` and `kvnode restore` share.

use std::format;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::string::ToString;
use std::vec::Vec;

use crate::disk::FileName;
use crate::real::host::disk::directory::PRIVATE_FILE;

/// The number of bytes written to a file between syncs.
const PIECE: u64 = 512 << 10;

/// Returns an error about `path`. If the kind of error implies a remedy, the message includes it.
pub fn error(kind: ErrorKind, path: &Path, what: impl std::fmt::Display) -> io::Error {
    let advice = match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "; free up space, or use another file system",
        ErrorKind::PermissionDenied => "; run this command as a user with access to that path",
        _ => "",
    };
    io::Error::new(kind, format!("{}: {what}{advice}", path.display()))
}

/// Copies a table. Tables are immutable, so a hard link is used where possible.
pub fn link(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        // A backup that has just been copied to this machine may exist only in the page cache.
        Ok(()) => {
            File::open(to).and_then(|file| file.sync_all()).map_err(|cause| error(cause.kind(), to, cause))
        }
        Err(_other_file_system) => write(&mut File::open(from)?, to).map(drop),
    }
}

/// Copies all of `from` to a new file and syncs it. Returns the number of bytes copied.
///
/// The file is synced after each chunk. Otherwise, the node's next sync could stall until the file system flushes the
/// entire new file.
pub fn write(from: &mut impl Read, to: &Path) -> io::Result<u64> {
    let failed = |cause: io::Error| error(cause.kind(), to, cause);
    let mut file =
        File::options().write(true).create_new(true).mode(PRIVATE_FILE).open(to).map_err(failed)?;
    let mut bytes = 0;
    loop {
        let piece = io::copy(&mut from.take(PIECE), &mut file).map_err(failed)?;
        file.sync_all().map_err(failed)?;
        bytes += piece;
        if piece < PIECE {
            return Ok(bytes);
        }
    }
}

pub fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the names of the node's files in a directory, in order.
pub fn files(folder: &Path) -> io::Result<Vec<FileName>> {
    let failed = |cause: io::Error| error(cause.kind(), folder, cause);
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        files.extend(entry.map_err(failed)?.file_name().to_str().and_then(FileName::parse));
    }
    files.sort_unstable();
    Ok(files)
}

/// Returns the path of a file in a directory.
pub fn path_of(folder: &Path, file: FileName) -> PathBuf {
    folder.join(file.to_string())
}
