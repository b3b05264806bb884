//! [`Inventory`]: the list of everything that belongs to a backup.
//!
//! The checksums inside the files cannot prove that a backup is complete. A shortened log looks like the result of a
//! crash, and a process with a missing member looks like a smaller process.

use std::collections::BTreeMap;
use std::format;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::time::SystemTime;
use std::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::FileName;
use crate::real::host::folder::{self, INVENTORY};
use crate::real::tools::backup::files::{error, files, path_of, sync_folder, write};

/// The file that marks a directory while a backup is being written to it. It distinguishes an interrupted backup from
/// one that an older release made, since neither has an inventory.
pub const UNFINISHED: &str = "unfinished";

/// The inventory's name while it is being written. Under its final name, it marks the backup as finished.
pub const DRAFT: &str = "inventory.partial";

/// The last resort for a backup that differs from its inventory.
pub const SALVAGE: &str = "If there is no other, delete the backup's inventory.json to restore what remains";

#[derive(Debug, Serialize, Deserialize)]
pub struct Inventory {
    /// The time at which the backup was taken. Copying a backup changes the times of its files.
    pub taken: SystemTime,
    /// The peer address of the node that was backed up. Older releases did not record it.
    pub address: Option<String>,
    /// The files of each member of the process, by name.
    members: Vec<BTreeMap<String, Entry>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    bytes: u64,
    blake3: String,
}

impl Inventory {
    /// Lists what `backup` contains now.
    pub fn take(backup: &Path, address: Option<String>) -> io::Result<Inventory> {
        let list = |member: &PathBuf| {
            let entry = |file: FileName| {
                let path = path_of(member, file);
                Ok((file.to_string(), Entry { bytes: length(&path)?, blake3: hash(&path)? }))
            };
            files(member)?.into_iter().map(entry).collect()
        };
        Ok(Inventory {
            taken: SystemTime::now(),
            address,
            members: folder::of_members(backup)?.iter().map(list).collect::<io::Result<_>>()?,
        })
    }

    pub fn save(&self, backup: &Path) -> io::Result<()> {
        write(&mut &serde_json::to_vec_pretty(self)?[..], &backup.join(DRAFT))?;
        fs::rename(backup.join(DRAFT), backup.join(INVENTORY))?;
        sync_folder(backup)
    }

    /// Returns the inventory of `backup`, or `None` if it has none. Fails if the backup was never finished.
    pub fn read(backup: &Path) -> io::Result<Option<Inventory>> {
        let path = backup.join(INVENTORY);
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|cause| {
                let what = format!("the inventory is damaged ({cause}): use another backup. {SALVAGE}");
                error(ErrorKind::InvalidData, &path, what)
            }),
            Err(cause) if cause.kind() != ErrorKind::NotFound => Err(error(cause.kind(), &path, cause)),
            Err(_) if backup.join(UNFINISHED).try_exists()? => {
                let what = "this backup was interrupted or is still running: use a backup that has finished";
                Err(error(ErrorKind::InvalidData, backup, what))
            }
            Err(_) => Ok(None),
        }
    }

    /// Returns every difference between the member at `index` and the inventory. The first member's directory contains
    /// the others, so a missing member counts against it. Reads the files only if `verify` is true.
    pub fn check(&self, backup: &Path, index: usize, verify: bool) -> io::Result<Vec<String>> {
        let member = folder::of_member(backup, index);
        let mut flaws = self.check_files(index, &files(&member)?, |file| path_of(&member, file), verify)?;
        flaws.extend(self.check_members(backup)?.filter(|_| index == 0));
        Ok(flaws)
    }

    /// Describes the first member whose directory is missing from `backup` or does not belong there.
    pub fn check_members(&self, backup: &Path) -> io::Result<Option<String>> {
        let (found, listed) = (folder::of_members(backup)?.len(), self.members.len());
        let found = if found == listed { folder::count_members(backup)? } else { found };
        let what = if found < listed { "is missing" } else { "is not in the inventory" };
        let member = folder::of_member(backup, if found < listed { found } else { found - 1 });
        Ok((found != listed).then(|| format!("the directory {} {what}", member.display())))
    }

    /// Returns every difference between the files `found` and those listed for the member at `index`. `locate` gives
    /// the path at which to read a file.
    pub fn check_files(
        &self,
        index: usize,
        found: &[FileName],
        locate: impl Fn(FileName) -> PathBuf,
        verify: bool,
    ) -> io::Result<Vec<String>> {
        let mut listed: BTreeMap<_, _> = self.members.get(index).into_iter().flatten().collect();
        let mut flaws = Vec::new();
        for &file in found {
            let Some(entry) = listed.remove(&file.to_string()) else {
                flaws.push(format!("{file} is not in the inventory"));
                continue;
            };
            let path = locate(file);
            let bytes = length(&path)?;
            if bytes != entry.bytes {
                flaws.push(format!("{file} is damaged: it has {bytes} bytes instead of {}", entry.bytes));
            } else if verify && hash(&path)? != entry.blake3 {
                flaws.push(format!("{file} is damaged: its hash differs from the one in the inventory"));
            }
        }
        flaws.extend(listed.keys().map(|name| format!("{name} is missing")));
        Ok(flaws)
    }
}

fn length(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path).map_err(|cause| error(cause.kind(), path, cause))?.len())
}

fn hash(path: &Path) -> io::Result<String> {
    let failed = |cause: io::Error| error(cause.kind(), path, cause);
    let mut file = BufReader::with_capacity(256 << 10, File::open(path).map_err(failed)?);
    let mut hasher = blake3::Hasher::new();
    loop {
        let piece = file.fill_buf().map_err(failed)?;
        if piece.is_empty() {
            return Ok(hasher.finalize().to_string());
        }
        hasher.update(piece);
        let read = piece.len();
        file.consume(read);
    }
}
