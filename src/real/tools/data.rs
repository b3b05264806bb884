//! `kvnode data`: lists and verifies the files in a data directory without modifying them. The command works even on
//! directories that a node refuses to open.

use std::fmt::Write;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;

use rustix::fs::{Advice, fadvise};
use serde_json::{Value, json};

use crate::disk::{Disk, DiskError, FileName, SyncTarget};
use crate::real::host::advice::Prospects;
use crate::real::host::disk::LOCK;
use crate::real::host::folder;
use crate::real::tools::backup::inventory::Inventory;
use crate::real::tools::findings;
use crate::storage::inspect::{self, Finding, Inspection};

const ANOTHER_BACKUP: &str = "This backup is damaged: use another copy of it, or take a new backup.";
const MISSING: &str = "This member's directory is missing: put it back if you can. Otherwise, only other hosts or a \
    complete backup can supply its keys.";

/// Only a clean stop records where the log ends, so a truncation after a crash usually leaves no trace.
const OPEN_END: &str = "The newest log does not end with a clean stop, so the files cannot show whether writes are \
    missing from its end. This is normal after a crash, a kill or a restore. If the node did stop cleanly, the log has \
    lost its end: use a complete copy of the directory if there is one. Otherwise, start the node: it fetches the \
    missing writes from the other replicas. Writes that no other replica has are lost.";

/// Read-only access to a data directory. Each read reopens the file; this is fast enough for a command-line tool.
#[derive(Debug)]
pub struct ReadOnly(PathBuf);

impl ReadOnly {
    pub fn new(folder: &Path) -> ReadOnly {
        ReadOnly(folder.to_path_buf())
    }

    fn open(&self, file: FileName) -> Result<File, DiskError> {
        File::open(self.0.join(file.to_string())).map_err(disk_error)
    }
}

fn disk_error(error: io::Error) -> DiskError {
    if error.kind() == io::ErrorKind::NotFound { DiskError::NotFound } else { DiskError::Io }
}

impl Disk for ReadOnly {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let file = self.open(file)?;
        let mut read = 0;
        while read < buffer.len() {
            match file.read_at(&mut buffer[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(count) => read += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(disk_error(error)),
            }
        }
        Ok(read)
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        Ok(self.open(file)?.metadata().map_err(disk_error)?.len())
    }

    fn evict(&mut self, file: FileName) {
        if let Ok(file) = self.open(file) {
            // The kernel evicts only clean pages, and those of a fresh copy are still dirty.
            let _reading_shows_any_damage = file.sync_data();
            let _unsupported = fadvise(&file, 0, None, Advice::DontNeed);
        }
    }

    fn append(&mut self, _: FileName, _: &[u8]) -> Result<u64, DiskError> {
        Err(DiskError::Io)
    }

    fn truncate(&mut self, _: FileName, _: u64) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn publish(&mut self, _: FileName, _: FileName) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn remove(&mut self, _: FileName) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        let entries: Vec<_> = fs::read_dir(&self.0).and_then(Iterator::collect).map_err(disk_error)?;
        let names = entries.iter().filter_map(|entry| FileName::parse(entry.file_name().to_str()?));
        let mut files: Vec<FileName> = names.collect();
        files.sort_unstable();
        Ok(files)
    }

    fn sync(&mut self, _: SyncTarget) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }
}

/// The result of an inspection.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    /// True if the inspection found no damage.
    pub is_sound: bool,
}

/// Inspects the directory at `path`, including the directories of any additional members. If `verify` is true, reads
/// and checks every byte. A backup is also compared with its inventory. Fails if a running node is using the directory,
/// because the files could change during the inspection.
pub fn look(path: &Path, verify: bool, as_json: bool) -> Result<Report, io::Error> {
    check_permissions(path)?;
    if folder::is_in_use(path)? {
        let text = "the directory is in use by a running node: stop the node first";
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
    }
    let elsewhere = "specify the directory that the node's `data` setting names";
    fs::read_dir(path).map_err(|error| io::Error::new(error.kind(), std::format!("{error}: {elsewhere}")))?;
    if ReadOnly::new(path).list().is_ok_and(|files| files.is_empty()) {
        // The user may have mistyped the path, and reporting "sound" would hide the mistake.
        let text = std::format!("the directory contains no node data: {elsewhere}");
        return Err(io::Error::new(io::ErrorKind::NotFound, text));
    }
    let inventory = Inventory::read(path)?;
    let members =
        Vec::from_iter((0..folder::count_members(path)?).map(|index| folder::of_member(path, index)));
    members.iter().skip(1).try_for_each(|member| check_permissions(member))?;
    let inspect = |index: usize| {
        let path = &members[index];
        let disk = &mut ReadOnly::new(path);
        let mut found = inspect::inspect(verify, disk)
            .map_err(|error| io::Error::other(std::format!("{error}: check the health of the disk")))?;
        findings::add_own(&mut found, disk);
        let flaws =
            inventory.as_ref().map(|inventory| inventory.check(&members[0], index, verify)).transpose()?;
        let is_sound = found.findings.is_empty() && flaws.as_ref().is_none_or(Vec::is_empty);
        // A backup's inventory records the length of each log.
        let is_end_known = flaws.is_some() || found.recovery.is_some_and(|recovery| recovery.clean);
        let advice = match flaws {
            None if is_sound && !is_end_known => [OPEN_END.into()].into(),
            Some(_)
                if !is_sound && found.findings.iter().all(|finding| finding.what != inspect::UNREADABLE) =>
            {
                [ANOTHER_BACKUP.into()].into()
            }
            _ => findings::advice(&found, Prospects::of(disk, members.len())),
        };
        let mut json = json_of(&found, &advice);
        (json["sound"], json["inventory_findings"]) = (verdict(is_sound, verify), json!(flaws));
        let summary = match (is_sound, is_end_known) {
            (true, _) if !verify => "the tables' contents were not checked: run `kvnode data verify`",
            (true, true) => "sound",
            (true, false) => "no damage found, but the end of the log cannot be verified",
            (false, _) => "damaged",
        };
        let text = std::format!("{}{summary}\n", text_of(&found, flaws.as_deref(), &advice, verify));
        io::Result::Ok((text, json, is_sound))
    };
    let (mut text, mut json, mut is_sound) = inspect(0)?;
    for (index, member) in members.iter().enumerate().skip(1) {
        let (own_text, own_json, is_member_sound) = if member.is_dir() { inspect(index)? } else { missing() };
        is_sound &= is_member_sound;
        text += &std::format!("\n{}\n{own_text}", member.display());
        json["other_members"][member.display().to_string()] = own_json;
    }
    json["sound"] = verdict(is_sound, verify);
    Ok(Report { text: if as_json { json.to_string() } else { text }, is_sound })
}

/// Returns the text, the JSON and the verdict for a member whose directory is missing although a later member has one.
fn missing() -> (String, Value, bool) {
    (
        std::format!("{MISSING}\ndamaged\n"),
        json!({ "sound": false, "missing": true, "advice": [MISSING] }),
        false,
    )
}

/// Returns the `sound` field. A listing does not read the tables' blocks, so it can find damage but not rule it out.
fn verdict(is_sound: bool, verify: bool) -> Value {
    if is_sound && !verify { Value::Null } else { is_sound.into() }
}

/// Fails if this user may not read `folder` or one of the node's files. [`Disk`] would report that as an I/O error.
fn check_permissions(folder: &Path) -> io::Result<()> {
    let files = ReadOnly::new(folder).list().unwrap_or_default();
    let names = files.iter().map(FileName::to_string).chain([LOCK, folder::INVENTORY].map(String::from));
    for path in std::iter::once(folder.to_path_buf()).chain(names.map(|name| folder.join(name))) {
        if File::open(&path).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied) {
            let text = std::format!(
                "permission denied for {}. This is not a disk failure: run the command as the user who runs the node \
                 (`sudo -u`), or let this user read the directory and every file in it (`chown`, `chmod`)",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
    }
    Ok(())
}

fn key(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

/// `flaws` lists the differences from the inventory, if there is one.
fn text_of(found: &Inspection, flaws: Option<&[String]>, advice: &[String], verify: bool) -> String {
    let mut text = String::new();
    let mut line = |args: std::fmt::Arguments<'_>| {
        let _cannot_fail = text.write_fmt(args);
        text.push('\n');
    };
    let bytes: u64 = found.files.iter().map(|(_, bytes)| bytes).sum();
    line(std::format_args!("{} files, {bytes} bytes", found.files.len()));
    if !verify {
        for (file, bytes) in &found.files {
            line(std::format_args!("  {file}  {bytes} bytes"));
        }
        for table in &found.tables {
            line(std::format_args!(
                "  level {}  {}  {} entries, {} of them deletes  {} to {}",
                table.level,
                table.file,
                table.entries,
                table.deletes,
                key(&table.first),
                key(&table.last)
            ));
        }
    }
    if let Some(recovery) = &found.recovery {
        let (replayed, torn) = (recovery.replayed, recovery.torn_bytes);
        let end = if recovery.clean { "closed cleanly" } else { "not closed" };
        line(std::format_args!("log: {end}, writes to replay: {replayed}, torn tail: {torn} bytes"));
    }
    if verify {
        line(std::format_args!("{} bytes verified", found.verified_bytes));
    }
    for Finding { file, offset, what, unknown } in &found.findings {
        line(std::format_args!("DAMAGED {file} at byte {offset}: {what}"));
        if let Some(range) = unknown {
            line(std::format_args!("        keys {} to {}", key(&range.first), key(&range.last)));
        }
    }
    match flaws {
        Some([]) if !verify => line(std::format_args!("the files' lengths match the backup's inventory")),
        Some([]) => line(std::format_args!("the files match the backup's inventory")),
        flaws => flaws.into_iter().flatten().for_each(|flaw| line(std::format_args!("INVENTORY: {flaw}"))),
    }
    for advice in advice {
        line(std::format_args!("{advice}"));
    }
    text
}

fn json_of(found: &Inspection, advice: &[String]) -> Value {
    let files = found.files.iter().map(|(file, bytes)| json!({ "file": file.to_string(), "bytes": bytes }));
    let tables = found.tables.iter().map(|table| {
        json!({
            "file": table.file.to_string(), "level": table.level, "bytes": table.bytes,
            "entries": table.entries, "deletes": table.deletes,
            "first": key(&table.first), "last": key(&table.last),
        })
    });
    let findings = found.findings.iter().map(|finding| {
        let range = |range: &crate::storage::KeyRange| json!([key(&range.first), key(&range.last)]);
        json!({
            "file": finding.file.to_string(), "offset": finding.offset, "what": finding.what,
            "unknown_keys": finding.unknown.as_ref().map(range),
        })
    });
    let log = found.recovery.as_ref().map(|recovery| {
        json!({
            "clean": recovery.clean, "writes_to_replay": recovery.replayed, "torn_bytes": recovery.torn_bytes,
        })
    });
    json!({
        "files": files.collect::<Vec<_>>(),
        "tables": tables.collect::<Vec<_>>(), "log": log, "verified_bytes": found.verified_bytes,
        "findings": findings.collect::<Vec<_>>(), "advice": advice,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_missing_permission_is_reported_with_the_file_and_the_remedy() {
        let path = std::env::temp_dir().join(std::format!("kvnode-denied-{}", std::process::id()));
        fs::create_dir_all(&path).expect("a temporary directory");
        // Root ignores the mode of an ordinary file, but the kernel denies every user read access to this one.
        let table = path.join("table-0000000004");
        std::os::unix::fs::symlink("/proc/sys/vm/drop_caches", &table).expect("the directory is writable");
        let error = look(&path, true, false).expect_err("the table is unreadable").to_string();
        fs::remove_dir_all(&path).expect("the directory exists");
        let start = std::format!("permission denied for {}.", table.display());
        assert!(error.starts_with(&start) && error.contains("`chmod`"), "{error}");
    }

    #[test]
    fn a_directory_without_data_is_rejected() {
        let path = std::env::temp_dir().join(std::format!("kvnode-no-data-{}", std::process::id()));
        fs::create_dir_all(&path).expect("a temporary directory");
        let error = look(&path, true, false).expect_err("an empty directory must be rejected");
        fs::remove_dir(&path).expect("the directory must be empty");
        assert!(error.to_string().starts_with("the directory contains no node data"), "{error}");
    }
}
