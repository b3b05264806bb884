//! Describes the files behind a sync or a restart, so that a reader can tell a missing sync from a faulty recovery.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::disk::{Disk, FileKind, FileName, SyncTarget};
use crate::sim::world::disk::durable::Durable;
use crate::sim::world::host::Host;

/// Describes the completion of a sync.
pub fn sync(host: &Host, sync: u64) -> String {
    match host.sync_target(sync) {
        Some(SyncTarget::File(file)) => format!("a sync of {} completes", short(file)),
        Some(SyncTarget::Directory) => "a sync of the directory completes".into(),
        None => "a sync from before a restart is dropped".into(),
    }
}

/// Lists a host's logs and how much of each would survive a power failure.
pub fn logs(host: &Host) -> String {
    let (mut written, mut durable) = (host.disk.clone(), Durable::of(&host.disk));
    written.end_faults();
    written.fail_after(None);
    let logs = written.list().unwrap_or_default().into_iter().filter(|file| file.kind == FileKind::Wal);
    let described = logs.map(|log| match (written.len(log).unwrap_or(0), durable.len(log)) {
        (bytes, Ok(synced)) => format!("{} with {synced} of {bytes} bytes synced", short(log)),
        (_, Err(_)) => format!("{}, whose directory entry is not synced", short(log)),
    });
    let described: Vec<String> = described.collect();
    if described.is_empty() { "no logs".into() } else { described.join("; ") }
}

/// Returns a file's name without the leading zeros of its number.
fn short(file: FileName) -> String {
    format!("{}-{}", file.kind.stem(), file.number)
}
