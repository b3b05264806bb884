//! `kvnode backup`: copies the data directory of a running node.
//!
//! The node provides a point-in-time description of its directory ([`Moment`]) and keeps running. This tool then copies
//! the files as of that moment. If the node deletes a file before it has been copied, the tool requests a newer
//! description and copies what has changed. Tables make up most of the data and are immutable, so they are hard-linked
//! if the copy is on the same file system.
//!
//! By the time the copy is used, the node will have acknowledged more writes, so the copy's identity file records that
//! writes are missing. A node started from the copy first fetches those writes from the other replicas.

pub mod files;
pub mod inventory;
pub mod source;
mod target;

use std::collections::BTreeSet;
use std::format;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::string::{String, ToString};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rand::rand_core::TryRng;
use rand::rngs::SysRng;
use serde_json::json;

use crate::base::id::NodeId;
use crate::disk::{FileKind, FileName};
use crate::node::cluster::notes::Notes;
use crate::node::identity;
use crate::node::open::OpenError;
use crate::real::host::backup::{Moment, NO_MEMBER};
use crate::real::host::disk::{LOCK, RealDisk};
use crate::real::host::folder;
use crate::real::tools::backup::files::{error, files, path_of, sync_folder, write};
use crate::real::tools::backup::inventory::Inventory;
use crate::real::tools::backup::source::Source;
use crate::real::tools::backup::target::Target;
use crate::real::tools::data::ReadOnly;
use crate::real::tools::findings;
use crate::real::tools::inquiry::ask;
use crate::real::tools::remote::Remote;
use crate::ring::history::History;
use crate::ring::layout::Layout;
use crate::storage::inspect::{self, Inspection};

/// The maximum number of tables to copy before requesting a new description. The tables are all opened up front, so
/// that they can still be copied if the node deletes them.
const OPEN_MAX: usize = 256;
/// The maximum number of attempts to copy a member's directory.
const ROUNDS_MAX: usize = 4096;
/// The number of descriptions in a row that must differ from the local directory before that counts as another node's.
/// A node replaces its identity file now and then.
const MISMATCHES_MAX: usize = 3;
/// How long to keep asking a node that is too busy to answer, and the pause between attempts.
const BUSY_MAX: Duration = Duration::from_secs(30);
const BUSY_PAUSE: Duration = Duration::from_millis(100);
const RENEW_LOG: &str = "check that the disk has free space, and stop the node with SIGTERM, which rewrites a damaged \
                         log or manifest from memory; then start it and retry the backup";
const KEEP_RUNNING: &str = "do not stop the node, because it could not start again: retry the backup in two hours, \
                            when its scrubs have replaced the log and the manifest";
const EMPTIED: &str = "a member of this process has lost its directory, so a backup lacks that member's keys";
const SOLE_COPY: &str = "no other host has them, so put the directory back or restore an earlier backup; \
                         `--salvage` copies the remaining keys";
pub const SALVAGED: &str = "this copy may contain damaged tables: `kvnode data verify` lists them";

/// Copies the data directory of `node` to `target`, a new or empty directory, and verifies the copy. Returns the text
/// to print. If `salvages` is true, damaged tables are copied as they are.
pub fn run(node: &Remote, target: &Path, salvages: bool, as_json: bool) -> io::Result<String> {
    let place = Target::choose(target)?;
    let before = describe(node)?;
    // The check precedes the creation of any directory, because even an empty one would prevent the restart.
    check_outside(&before, target)?;
    let is_emptied = has_emptied_member(&before);
    if is_emptied && !salvages && before.iter().any(|moment| moment.is_only_host) {
        return Err(io::Error::other(format!("{EMPTIED}: {SOLE_COPY}")));
    }
    place.fill(|partial| copy_members(node, &before, partial, salvages))?;
    let omitted =
        before.first().map(|first| omitted_members(&first.folder, before.len())).transpose()?.flatten();
    let omitted = omitted.or(is_emptied.then(|| format!("{EMPTIED}: back the node up again later")));
    let warnings = || before.iter().map(|moment| moment.warning.as_deref());
    let has_member = warnings().any(|warning| warning != Some(NO_MEMBER));
    let warning = omitted.as_deref().or(warnings().flatten().find(|&it| !has_member || it != NO_MEMBER));
    report(target, Made::Backup { warning }, salvages.then_some(SALVAGED), as_json)
}

/// Returns a warning if the directory `data` has more members than are `running`.
fn omitted_members(data: &Path, running: usize) -> io::Result<Option<String>> {
    let stored = folder::count_members(data)?;
    Ok((stored > running).then(|| {
        format!(
            "the data directory has {stored} members, but only the {running} that run were copied: unless the others \
             have left the cluster, set `members = {stored}`, restart the node and repeat the backup"
        )
    }))
}

/// Returns whether a node of the process is not a member, although another knows of a member at its address.
fn has_emptied_member(moments: &[Moment]) -> bool {
    let outsiders = moments.iter().filter(|moment| moment.warning.as_deref() == Some(NO_MEMBER));
    let mut addresses = outsiders.filter_map(|moment| moment.address.as_ref());
    addresses.any(|address| moments.iter().any(|moment| moment.neighbours.contains(address)))
}

/// Returns the nodes whose directories are in a copy, and the newest layout that any of them knows.
pub fn roster(copy: &Path) -> io::Result<(Vec<NodeId>, Option<Layout>)> {
    let (mut nodes, mut layouts) = (Vec::new(), Vec::new());
    for (_, member) in folder::present(copy)? {
        let identity = identity::read(&mut ReadOnly::new(&member));
        let identity = identity.map_err(|cause| error(ErrorKind::Other, &member, OpenError::from(cause)))?;
        nodes.extend(identity.map(|identity| identity.node));
        layouts.extend(history_of(&member)?.map(|history| history.newest().clone()));
    }
    Ok((nodes, layouts.into_iter().max_by_key(|layout| layout.version)))
}

fn history_of(member: &Path) -> io::Result<Option<History>> {
    let notes =
        Notes::open(&mut ReadOnly::new(member)).map_err(|cause| error(ErrorKind::Other, member, cause))?;
    Ok(notes.and_then(|notes| notes.history))
}

/// The kind of copy that a command has made.
#[derive(Debug)]
pub enum Made<'a> {
    Backup { warning: Option<&'a str> },
    Restore(Source),
}

/// Returns the summary to print for a copy. `doubt` is the reason why the copy cannot be called verified, if any.
pub fn report(target: &Path, made: Made, doubt: Option<&str>, as_json: bool) -> io::Result<String> {
    let mut found = Vec::new();
    for (_, member) in folder::present(target)? {
        found.extend(look(&member, false)?.files);
    }
    let (files, bytes) = (found.len(), found.iter().map(|(_, bytes)| bytes).sum::<u64>());
    let (layout, is_changing) = layout_of(target)?;
    let (warning, source) = match made {
        Made::Backup { warning } => (warning, None),
        Made::Restore(source) => (None, Some(source)),
    };
    let warning = doubt.into_iter().chain(warning).map(String::from).reduce(|one, other| one + "; " + &other);
    if as_json {
        let report = json!({
            "folder": target, "files": files, "bytes": bytes, "verified": doubt.is_none(), "warning": warning,
            "layout": layout, "changing": is_changing, "source": source,
        });
        return Ok(report.to_string());
    }
    let advice = match is_changing {
        true => {
            "WARNING: data was moving between nodes, so do not use this backup to restore a whole cluster"
                .into()
        }
        false if source.is_some() => {
            "Start the node to complete the restore. If other nodes have lost their data too, stop and restore them \
             all before you start any. If every member from the time of the backup is restored, the cluster may remove \
             the nodes that have joined since and lose their data: read \"Backups\" in the operations manual first"
                .into()
        }
        false => {
            format!("To restore a whole cluster, pass `--layout {layout}` to `kvnode restore` on every node")
        }
    };
    let size = format!("{}: {files} files, {bytes} bytes", target.display());
    let verified = if doubt.is_none() { ", verified" } else { "" };
    let source = source.map_or_default(|source| format!("{source}.\n"));
    let warning = warning.map_or_default(|warning| format!("WARNING: {warning}.\n"));
    Ok(format!("{size}{verified}, layout {layout}\n{source}{warning}{advice}."))
}

/// Returns the version of the newest layout in a copy (zero if there is none), and whether any member of the copy still
/// used an older one.
pub fn layout_of(copy: &Path) -> io::Result<(u32, bool)> {
    let (mut newest, mut oldest) = (0, u32::MAX);
    for (_, member) in folder::present(copy)? {
        let versions = history_of(&member)?.map_or((0, 0), |history| history.versions());
        (newest, oldest) = (newest.max(versions.0), oldest.min(versions.1));
    }
    Ok((newest, oldest < newest))
}

/// Inspects a directory. If `verify` is true, reads and checks every byte.
fn look(folder: &Path, verify: bool) -> io::Result<Inspection> {
    let found = inspect::inspect(verify, &mut ReadOnly::new(folder));
    found.map_err(|cause| error(ErrorKind::Other, folder, cause))
}

/// Asks the node to describe the current files of each member running in its process. A failure discards the copy, so
/// a busy node is asked again.
fn describe(node: &Remote) -> io::Result<Vec<Moment>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let began = Instant::now();
    let reply = loop {
        match runtime.block_on(ask(node, "KV.BACKUP")) {
            Err(cause) if is_busy(&cause) && began.elapsed() < BUSY_MAX => thread::sleep(BUSY_PAUSE),
            reply => break reply?,
        }
    };
    reply.lines().map(|line| serde_json::from_str(line).map_err(io::Error::other)).collect()
}

/// A node that is waiting for its disk answers late, so a timeout counts too.
fn is_busy(cause: &io::Error) -> bool {
    matches!(cause.kind(), ErrorKind::ResourceBusy | ErrorKind::TimedOut)
}

fn check_outside(members: &[Moment], target: &Path) -> io::Result<()> {
    let resolve = |path: &Path| match fs::canonicalize(path) {
        Err(cause) if folder::is_absent(&cause) || cause.kind() == ErrorKind::PermissionDenied => None,
        resolved => Some(resolved.map_err(|cause| error(cause.kind(), path, cause))),
    };
    let absolute = std::path::absolute(target)?;
    if absolute.ancestors().any(|path| path.ends_with("..") && resolve(path).is_none()) {
        let what = "this path has `..` after a directory that does not exist: write it without `..`";
        return Err(error(ErrorKind::InvalidInput, target, what));
    }
    let above = absolute.ancestors().find_map(resolve).transpose()?;
    let folders: Vec<_> =
        members.iter().filter_map(|moment| resolve(moment.folder.as_ref())).collect::<io::Result<_>>()?;
    if above.is_some_and(|above| folders.iter().any(|folder| above.starts_with(folder))) {
        let what = "this path is inside the node's data directory, where a backup would prevent the node from \
                    restarting: choose a different directory";
        return Err(error(ErrorKind::InvalidInput, target, what));
    }
    Ok(())
}

fn copy_members(node: &Remote, before: &[Moment], partial: &Path, salvages: bool) -> io::Result<()> {
    for index in 0..before.len() {
        let target = folder::of_member(partial, index);
        // An existing entry could be another user's link to a node's data.
        if index > 0 {
            DirBuilder::new().mode(0o700).create(&target).map_err(|cause| {
                error(
                    ErrorKind::Other,
                    &target,
                    format!("{cause}; choose a directory that only this user writes to"),
                )
            })?;
        }
        copy(node, index, &target, salvages)?;
    }
    // If a slot moved between two members while their directories were being copied, it might be missing from both
    // copies.
    if before.len() > 1 && !before.iter().map(Moment::layouts).eq(describe(node)?.iter().map(Moment::layouts))
    {
        let what =
            "the layout changed during the backup: retry once `kvnode cluster status` shows a settled layout";
        return Err(error(ErrorKind::Interrupted, partial, what));
    }
    folder::of_members(partial)?.iter().try_for_each(|member| finish(member, salvages))?;
    Inventory::take(partial, before.first().and_then(|moment| moment.address.clone()))?.save(partial)
}

/// Copies the data directory of the member at `index`.
fn copy(node: &Remote, index: usize, partial: &Path, salvages: bool) -> io::Result<()> {
    let (mut missed, mut mismatches) = (BTreeSet::new(), 0);
    for _ in 0..ROUNDS_MAX {
        let gone = || error(ErrorKind::NotFound, partial, "the member has stopped: retry the backup");
        let moment = describe(node)?.into_iter().nth(index).ok_or_else(gone)?;
        mismatches = if is_local(&moment) { 0 } else { mismatches + 1 };
        if mismatches == MISMATCHES_MAX {
            let what = "cannot find the node's data here: run this command on the node's machine";
            return Err(error(ErrorKind::NotFound, &moment.folder, what));
        }
        if mismatches == 0
            && copy_changing(&moment, partial, &mut missed)?
            && copy_tables(&moment.folder, partial, salvages, &mut missed)?
        {
            return check_log(&moment, partial, salvages);
        }
    }
    let what = "the node replaces its tables faster than they can be copied: choose a directory on the same \
                file system as the node's data, so that no copying is needed";
    Err(error(ErrorKind::TimedOut, partial, what))
}

/// Fails unless a recovery from the copy would find every write that was durable at `moment`.
fn check_log(moment: &Moment, partial: &Path, salvages: bool) -> io::Result<()> {
    let found = look(partial, false)?;
    let what = match (found.end, found.findings.first()) {
        (Some(end), _) if Some(end.0) < moment.durable => "the end of the node's log is damaged".into(),
        (None, Some(it)) => format!("{} is damaged at byte {}: {}", it.file, it.offset, it.what),
        (None, None) => "the node's log and manifest are missing".into(),
        _ if moment.layouts().is_none() && moment.is_member() && !salvages => {
            let what = "the node's layout files are missing: pass --salvage to copy its data without them, and \
                 restart the node, which writes them again";
            return Err(error(ErrorKind::InvalidData, &moment.folder, what));
        }
        _ => return Ok(()),
    };
    // A build that does not send its position does not verify its log when it stops, either.
    let advice = if moment.durable.is_some() { RENEW_LOG } else { KEEP_RUNNING };
    Err(error(ErrorKind::InvalidData, &moment.folder, format!("{what}; {advice}")))
}

/// Returns whether the node's path leads to that node's data on this machine. Nodes often have the same path.
fn is_local(moment: &Moment) -> bool {
    let name = FileName::new(FileKind::Identity, 0).to_string();
    match fs::read(moment.folder.join(&name)) {
        Ok(bytes) => moment.small.contains(&(name, BASE64_STANDARD.encode(bytes))),
        // The copy reports any other error.
        Err(cause) => !folder::is_absent(&cause),
    }
}

/// Copies all mutable files. Returns false if the node has deleted any of them in the meantime.
fn copy_changing(moment: &Moment, partial: &Path, missed: &mut BTreeSet<FileName>) -> io::Result<bool> {
    // The names come from whatever listens on the port, so they must not lead out of the directories.
    let mut names = moment
        .growing
        .iter()
        .map(|file| file.0.as_str())
        .chain(moment.small.iter().map(|file| file.0.as_str()));
    if let Some(name) = names.find(|name| FileName::parse(name).is_none()) {
        return Err(error(
            ErrorKind::InvalidData,
            partial,
            format!("the node named an unknown file: {name:?}"),
        ));
    }
    let mut opened = Vec::new();
    for (name, bytes) in &moment.growing {
        match File::open(moment.folder.join(name)) {
            Ok(file) => opened.push((name, file.take(*bytes), *bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            Err(cause) => return Err(error(cause.kind(), &moment.folder.join(name), cause)),
        }
    }
    for file in files(partial)? {
        if file.kind != FileKind::Table {
            fs::remove_file(path_of(partial, file))?;
        }
    }
    for (name, mut from, bytes) in opened {
        let is_short = write(&mut from, &partial.join(name))? < bytes;
        // A log that the node was deleting is not listed again, so one that is short twice has been truncated.
        let log = FileName::parse(name).filter(|file| file.kind == FileKind::Wal);
        if is_short && log.is_none_or(|log| missed.insert(log)) {
            return Ok(false);
        }
    }
    for (name, content) in &moment.small {
        let content = BASE64_STANDARD.decode(content).map_err(|cause| io::Error::other(cause.to_string()))?;
        write(&mut &content[..], &partial.join(name))?;
    }
    Ok(true)
}

/// Copies the tables listed in `partial`'s manifest and deletes any copied tables that are no longer listed. Returns
/// false if any tables are still missing.
fn copy_tables(
    folder: &Path,
    partial: &Path,
    salvages: bool,
    missed: &mut BTreeSet<FileName>,
) -> io::Result<bool> {
    let live: BTreeSet<FileName> = look(partial, false)?.tables.iter().map(|table| table.file).collect();
    let copied: BTreeSet<FileName> = files(partial)?.into_iter().collect();
    for file in copied.difference(&live).filter(|file| file.kind == FileKind::Table) {
        fs::remove_file(path_of(partial, *file))?;
    }
    let (mut is_complete, mut opened) = (true, Vec::new());
    for file in live.difference(&copied) {
        let (from, to) = (path_of(folder, *file), path_of(partial, *file));
        if fs::hard_link(&from, &to).is_ok() {
            continue;
        }
        match File::open(&from) {
            Ok(file) if opened.len() < OPEN_MAX => opened.push((file, to)),
            Ok(_) => {
                is_complete = false;
                break;
            }
            // A table that the node has replaced is no longer listed in the next round.
            Err(cause) if cause.kind() == ErrorKind::NotFound && missed.insert(*file) => is_complete = false,
            Err(cause) if cause.kind() == ErrorKind::NotFound && salvages => {}
            Err(cause) if cause.kind() == ErrorKind::NotFound => {
                let what = "the node needs this table, but it is missing: put it back, or wait until the node has \
                            fetched its keys from other replicas, or pass --salvage to leave it out";
                return Err(error(cause.kind(), &from, what));
            }
            Err(cause) => return Err(error(cause.kind(), &from, cause)),
        }
    }
    for (mut from, to) in opened {
        write(&mut from, &to)?;
    }
    Ok(is_complete)
}

/// Marks the copy as stale and verifies it in full.
fn finish(partial: &Path, salvages: bool) -> io::Result<()> {
    let failed = |what: &dyn std::fmt::Display| error(ErrorKind::InvalidData, partial, what);
    let mut disk = RealDisk::open(partial)?;
    let identity = identity::read(&mut disk).map_err(|cause| failed(&OpenError::from(cause)))?;
    let mut identity = identity.ok_or_else(|| failed(&"the node has no identity"))?;
    let (known, series, life) =
        (identity.generation, identity.series, SysRng.try_next_u64().map_err(io::Error::other)?);
    identity::raise(&mut identity, known, life, series, &mut disk).map_err(|cause| failed(&cause))?;
    drop(disk);
    fs::remove_file(partial.join(LOCK))?;
    let advice = "retry the backup, and if it fails again, stop the node and run `kvnode data verify`, or pass \
                  --salvage to copy damaged tables as they are";
    verify(partial, salvages, advice)?;
    sync_folder(partial)
}

/// Reads every byte of the data in `folder`. Fails with `advice` if any of it is damaged. If `salvages` is true,
/// damaged tables are tolerated, because a node can start with them and serve all other keys.
pub fn verify(folder: &Path, salvages: bool, advice: &str) -> io::Result<()> {
    // A node that has not joined a cluster yet has no layout file, and any other node needs only one of the copies.
    let disk = &mut ReadOnly::new(folder);
    let layout = findings::of_layout(disk, false).filter(|_| Notes::read(disk).is_err());
    let found = look(folder, true)?;
    let is_tolerated = |file: FileName| salvages && found.recovery.is_some() && file.kind == FileKind::Table;
    match found.findings.iter().find(|finding| !is_tolerated(finding.file)).or(layout.as_ref()) {
        None => Ok(()),
        Some(finding) => {
            let what =
                format!("{} is damaged at byte {}: {}; {advice}", finding.file, finding.offset, finding.what);
            Err(error(ErrorKind::InvalidData, folder, what))
        }
    }
}
