//! Inspects a store without opening it. Inspection is read-only and continues past any damage.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::Position;
use crate::storage::error::OpenError;
use crate::storage::frame::{FrameRead, Reader};
use crate::storage::levels::Levels;
use crate::storage::manifest;
use crate::storage::recovery::{self, Recovery};
use crate::storage::table::pages::Pages;
use crate::storage::table::reader;
use crate::storage::table::{KeyRange, TableMeta};

/// The finding for a read error, which may be transient.
pub const UNREADABLE: &str = "the file cannot be read";

/// The start of the finding for a file that is intact but was written by a different version of the program.
pub const UNSUPPORTED: &str = "this program does not support the file's format";

/// A table's metadata from the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableInfo {
    pub level: u8,
    pub file: FileName,
    /// The size in bytes, according to the manifest.
    pub bytes: u64,
    pub entries: u64,
    pub deletes: u64,
    pub first: Bytes,
    pub last: Bytes,
}

/// Damage found in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub file: FileName,
    /// The offset of the damage, in bytes.
    pub offset: u64,
    pub what: String,
    /// The keys whose state is unknown because of the damage, if any.
    pub unknown: Option<KeyRange>,
}

/// The contents of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// All files, each with its size in bytes.
    pub files: Vec<(FileName, u64)>,
    /// The live tables, sorted by level.
    pub tables: Vec<TableInfo>,
    /// The result that recovery would return if the store were opened; `None` if the logs cannot be replayed.
    pub recovery: Option<Recovery>,
    /// The position of the last write that recovery would find, under the same condition.
    pub end: Option<Position>,
    /// The total size of the files that passed checksum verification, in bytes.
    pub verified_bytes: u64,
    pub findings: Vec<Finding>,
}

/// Inspects the store on `disk`. If `verify` is set, reads every block of every table. Otherwise, checks only that each
/// table has the expected length. Always reads the logs and the manifest. A verification bypasses the cache, which
/// would hide damage on the device.
pub fn inspect(verify: bool, disk: &mut dyn Disk) -> Result<Inspection, DiskError> {
    let mut found = Inspection::default();
    for file in disk.list()? {
        found.files.push((file, disk.len(file)?));
        if verify && file.kind != FileKind::Table {
            disk.evict(file);
        }
    }
    match recovery::examine(disk) {
        Ok(None) => {}
        Ok(Some(examined)) => {
            found.tables = list(&examined.levels);
            (found.recovery, found.end) = (Some(examined.recovery), Some(examined.end));
            check_tables(&examined.levels, verify, &mut found, disk);
        }
        Err(error) => {
            found.findings.push(finding(error)?);
            // If the damage is in a log, the tables can still be listed.
            if let Ok(Some(current)) = manifest::read_current(disk)
                && let Ok(contents) = manifest::read(current, disk)
            {
                found.tables = list(&contents.levels);
                check_tables(&contents.levels, verify, &mut found, disk);
            }
        }
    }
    let framed = |file: FileName| matches!(file.kind, FileKind::Wal | FileKind::Manifest | FileKind::Current);
    for &(file, bytes) in &found.files {
        let is_reported = found.findings.iter().any(|finding| finding.file == file);
        if framed(file) && !is_reported && is_intact(file, disk) == Ok(true) {
            found.verified_bytes += bytes;
        }
    }
    Ok(found)
}

/// Returns whether a file consists of valid frames, optionally followed by zeros. Recovery stops as soon as it finds
/// damage, so it may not have read this file.
fn is_intact(file: FileName, disk: &mut dyn Disk) -> Result<bool, DiskError> {
    let (mut reader, mut offset) = (Reader::open(file, disk)?, 0);
    while let FrameRead::Frame(frame) = reader.look(offset)? {
        offset = frame.end;
    }
    reader.is_blank(offset)
}

fn finding(error: OpenError) -> Result<Finding, DiskError> {
    match error {
        OpenError::Disk(error) => Err(error),
        OpenError::Corrupt { file, offset, what } => {
            Ok(Finding { file, offset, what: what.to_string(), unknown: None })
        }
        OpenError::Version { file, version } => {
            let what = alloc::format!("{UNSUPPORTED} (version {version})");
            Ok(Finding { file, offset: 0, what, unknown: None })
        }
    }
}

fn list(levels: &Levels) -> Vec<TableInfo> {
    let info = |level, table: &Arc<TableMeta>| TableInfo {
        level,
        file: table.file(),
        bytes: table.size(),
        entries: table.entries,
        deletes: table.deletes,
        first: table.first.clone(),
        last: table.last.clone(),
    };
    levels.iter().flat_map(|(level, tables)| tables.iter().map(move |table| info(level, table))).collect()
}

fn check_tables(levels: &Levels, verify: bool, found: &mut Inspection, disk: &mut dyn Disk) {
    for table in levels.tables() {
        let report = |offset, what: &str, unknown| Finding {
            file: table.file(),
            offset,
            what: what.to_string(),
            unknown,
        };
        let all = || Some(KeyRange { first: table.first.clone(), last: table.last.clone() });
        let len = disk.len(table.file());
        if len != Ok(table.size()) {
            // If the end of the manifest is also lost, `examine` has already reported the first missing table. The new
            // finding supersedes that report.
            found.findings.retain(|finding| finding.file != table.file());
            let what = if len == Err(DiskError::Io) {
                UNREADABLE
            } else {
                "the file is missing or has the wrong length"
            };
            found.findings.push(report(0, what, all()));
            continue;
        }
        if !verify {
            continue;
        }
        // A backup shares its tables with a running node, so each is evicted only just before it is read back.
        disk.evict(table.file());
        let mut pages = Pages::new(disk, None);
        match reader::blocks(table, &mut pages) {
            Err(error) => {
                found.findings.push(report(error.offset, "the footer or the index is damaged", all()));
            }
            Ok(blocks) => {
                for block in blocks {
                    if let Err(error) = pages.fetch(table.file(), block.handle) {
                        let unknown = Some(block.keys);
                        found.findings.push(report(error.offset, "a block is damaged", unknown));
                    }
                }
                if let Err(error) = reader::check_filter(table, &mut pages) {
                    let what = "the filter is damaged: lookups are slower, but no keys are lost";
                    found.findings.push(report(error.offset, what, None));
                }
            }
        }
        if found.findings.iter().all(|finding| finding.file != table.file()) {
            found.verified_bytes += table.size();
        }
    }
}
