//! `kvnode restore`: restores a backup into a node's data directory.

use std::format;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::string::{String, ToString};
use std::time::SystemTime;
use std::vec::Vec;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;

use crate::disk::{FileKind, FileName};
use crate::node::identity::{self, IdentityError, IdentityFlaw};
use crate::node::open::OpenError;
use crate::real::config::NodeConfig;
use crate::real::host::advice::OTHER_VERSION;
use crate::real::host::clock;
use crate::real::host::disk::RealDisk;
use crate::real::host::{folder, quarantine};
use crate::real::tools::backup::files::{error, files, link, path_of, sync_folder, write};
use crate::real::tools::backup::inventory::{Inventory, SALVAGE};
use crate::real::tools::backup::source::Source;
use crate::real::tools::backup::{Made, SALVAGED, layout_of, report, roster, verify};
use crate::real::tools::data::ReadOnly;
use crate::ring::layout::Layout;

const UNUSABLE: &str = "the backup cannot be used: empty the data directory and restore another backup, or pass \
                        --salvage to accept damaged tables";
/// The number of series that a restore skips for restarts, and the most that it skips for sweeps. A cluster has about
/// eight million series in all.
const RESTARTS: u32 = 1_000;
const SWEEPS_MAX: u128 = 200_000;

/// Copies `backup` to the data directory specified in `config` and verifies the copy. The directory must be empty.
/// If `layout` is set, the backup must have been taken under that layout alone. Returns the text to print.
pub fn run(
    backup: &Path,
    config: &NodeConfig,
    layout: Option<u32>,
    is_whole_cluster: bool,
    salvages: bool,
    as_json: bool,
) -> io::Result<String> {
    if !clock::is_set() {
        return Err(io::Error::other(clock::UNSET));
    }
    let inventory = Inventory::read(backup)?;
    if let Some(inventory) = &inventory
        && let Some(flaw) = inventory.check_members(backup)?
    {
        return Err(error(ErrorKind::InvalidData, backup, format!("{flaw}; use another backup. {SALVAGE}")));
    }
    let members = folder::present(backup)?;
    let needed = members.last().map_or(0, |(index, _)| index + 1);
    if needed > config.members.into() {
        let what = format!("the backup has {needed} members: set `members = {needed}` in the configuration");
        return Err(error(ErrorKind::InvalidInput, backup, what));
    }
    let configs: Vec<NodeConfig> = config.of_members().collect();
    // The directory locks are held until the restore has finished.
    let locks = members.iter().map(|(index, backup)| prepare(backup, &configs[*index]));
    let mut disks = locks.collect::<io::Result<Vec<RealDisk>>>()?;
    // A member that was added after the backup has a newer layout, under which the restored members would drop keys.
    folder::present(&config.data)?.iter().try_for_each(|(_, member)| check_empty(member))?;
    layout.map_or(Ok(()), |layout| check_layout(backup, layout))?;
    if !is_whole_cluster {
        check_has_peers(backup)?;
    }
    for &(index, ref backup) in &members {
        let target = &configs[index].data;
        copy(backup, target)?;
        inventory.as_ref().map_or(Ok(()), |inventory| check_copy(inventory, index, backup, target))?;
        verify(target, salvages, UNUSABLE)?;
        quarantine::mark(target, is_whole_cluster).map_err(|cause| error(cause.kind(), target, cause))?;
    }
    // The identities are written last, ending with the first member's. A process cannot start without the first
    // member's identity, so it can never start from an incomplete copy.
    for ((_, member), disk) in members.iter().zip(&mut disks).rev() {
        let taken = match inventory.as_ref() {
            Some(inventory) => inventory.taken,
            None => path_of(member, FileName::new(FileKind::Identity, 0)).metadata()?.modified()?,
        };
        restore_identity(member, disk, series_since(taken, config), inventory.is_some())?;
    }
    let doubt = inventory.is_none().then(|| doubt(members.len(), configs.len()));
    let made = Made::Restore(Source::of(backup, inventory.as_ref()));
    report(&config.data, made, doubt.as_deref().or(salvages.then_some(SALVAGED)), as_json)
}

/// Returns a generous estimate of the number of write series that the cluster may have begun since `taken`. Each sweep
/// and each restart begins one.
fn series_since(taken: SystemTime, config: &NodeConfig) -> u32 {
    let age = taken.elapsed().unwrap_or_default().as_millis();
    let sweeps = age.checked_div(config.node.sweep_every.as_millis().into()).unwrap_or(0);
    RESTARTS + (2 * sweeps).min(SWEEPS_MAX) as u32
}

/// Writes the identity from `backup` with a series that is `skipped` higher. Clients may still hold contexts and
/// revisions from after the backup, which must not cover or outrank the writes of a restored cluster.
/// `kvnode backup` marks its copy as stale, but a plain copy of a data directory has yet to be `marked`.
fn restore_identity(backup: &Path, disk: &mut RealDisk, skipped: u32, marked: bool) -> io::Result<()> {
    let found = match identity::read(&mut ReadOnly::new(backup)) {
        Err(identity::IdentityError::Disk(cause)) => return Err(error(ErrorKind::Other, backup, cause)),
        found => found.ok().flatten(),
    };
    let mut identity = found.ok_or_else(|| error(ErrorKind::InvalidData, backup, UNUSABLE))?;
    let series = identity.series.saturating_add(skipped);
    let (known, life) = (identity.generation, SysRng.try_next_u64().map_err(io::Error::other)?);
    let written = match marked {
        true => identity::begin_series(&mut identity, series, disk),
        false => identity::raise(&mut identity, known, life, series, disk),
    };
    written.map_err(|cause| error(ErrorKind::Other, disk.folder(), cause))
}

/// Compares the copy of a member's files with the inventory. Reading the copy, not the backup, checks the copying too.
fn check_copy(inventory: &Inventory, index: usize, backup: &Path, target: &Path) -> io::Result<()> {
    let locate =
        |file: FileName| path_of(if file.kind == FileKind::Identity { backup } else { target }, file);
    match inventory.check_files(index, &files(backup)?, locate, true)?.first() {
        None => Ok(()),
        Some(flaw) => Err(error(ErrorKind::InvalidData, backup, format!("{flaw}; {UNUSABLE}. {SALVAGE}"))),
    }
}

/// Returns the warning for a backup without an inventory.
fn doubt(restored: usize, configured: usize) -> String {
    let mut doubt = String::from(
        "the backup has no inventory (it is a plain copy, an older release made it, or the inventory was lost), so a \
         missing file or a shortened log can go unnoticed",
    );
    if restored < configured {
        doubt += &format!(
            ". Only {restored} of the {configured} configured members were restored, and the others will start empty"
        );
    }
    doubt
}

/// Refuses a backup whose members were the whole cluster. They would decide on layouts and sweep deleted keys without
/// asking any node that has joined since, and that node's newer keys would then count as deleted.
fn check_has_peers(backup: &Path) -> io::Result<()> {
    let (copied, layout) = roster(backup)?;
    // On a single host, a member that has not been copied may merely have lost its directory.
    let has_peers = |layout: &Layout| match layout.hosts() {
        1 => layout.members().len() > copied.len(),
        _ => layout.nodes().any(|node| !copied.contains(&node)),
    };
    let Some(layout) = layout.filter(|layout| !has_peers(layout)) else { return Ok(()) };
    let if_grown = match layout.n {
        1 => {
            "With N = 1, they lack this node's keys: keep them running, FIRST set `join = \"manual\"` on this node, \
             and pass `--whole-cluster`. Keep that setting, and keep clients away from this node, until its \
             `kvnode cluster status` lists all members"
        }
        _ => "Start this node with an empty directory instead, unless N has been lowered to 1 since",
    };
    let what = format!(
        "the backup was taken while this node was the whole cluster.\n\
         - If there are no other nodes, or you have emptied their directories, pass `--whole-cluster`.\n\
         - If other nodes have joined since, a restore can erase their newer data. {if_grown}"
    );
    Err(error(ErrorKind::InvalidInput, backup, what))
}

/// If a slot moved between two nodes' backups, each backup may lack the slot's data.
fn check_layout(backup: &Path, expected: u32) -> io::Result<()> {
    let taken = match layout_of(backup)? {
        (layout, false) if layout == expected => return Ok(()),
        (layout, false) => format!("under layout {layout}, not {expected}"),
        (layout, true) => format!("while data was moving to layout {layout}"),
    };
    let what = format!(
        "the backup was taken {taken}, so a cluster restored with it may lack keys: use backups that were all \
         taken under one settled layout, or omit `--layout` to accept the risk"
    );
    Err(error(ErrorKind::InvalidInput, backup, what))
}

/// Checks that `backup` matches the member's configuration, then locks the member's empty directory.
fn prepare(backup: &Path, config: &NodeConfig) -> io::Result<RealDisk> {
    let invalid = |cause: IdentityError| {
        let advice = match cause {
            IdentityError::Disk(_) => "Check that the path exists and that this user may read the backup",
            IdentityError::OtherCluster { .. } => {
                "Set `cluster` to the name of that cluster, or use another backup"
            }
            IdentityError::OtherNode { .. } => {
                "Use this node's own backup, or change `node` to match the backup"
            }
            IdentityError::Flawed(IdentityFlaw::Format) => OTHER_VERSION,
            IdentityError::Flawed(IdentityFlaw::Damaged | IdentityFlaw::Missing) => "Use another backup",
        };
        error(ErrorKind::InvalidData, backup, format!("{}. {advice}", OpenError::from(cause)))
    };
    let absent = "no backup found: specify a directory that `kvnode backup` created";
    let identity = identity::read(&mut ReadOnly::new(backup)).map_err(invalid)?;
    let identity = identity.ok_or_else(|| error(ErrorKind::NotFound, backup, absent))?;
    if identity.cluster != config.node.cluster {
        return Err(invalid(IdentityError::OtherCluster { found: identity.cluster }));
    }
    if config.node.node.is_some_and(|node| node != identity.node) {
        return Err(invalid(IdentityError::OtherNode { found: identity.node }));
    }
    if folder::is_in_use(backup)? {
        let what = "a running node uses this directory: run `kvnode backup`, and restore the result";
        return Err(error(ErrorKind::ResourceBusy, backup, what));
    }
    let target = &config.data;
    let disk = folder::open(target).map_err(|error| io::Error::other(error.to_string()))?;
    check_empty(target)?;
    Ok(disk)
}

fn check_empty(target: &Path) -> io::Result<()> {
    if !files(target)?.is_empty() {
        let what = "contains data that a restore would overwrite: move the data elsewhere first";
        return Err(error(ErrorKind::AlreadyExists, target, what));
    }
    Ok(())
}

/// Copies all files except the identity.
fn copy(backup: &Path, target: &Path) -> io::Result<()> {
    for file in files(backup)?.into_iter().filter(|file| file.kind != FileKind::Identity) {
        match file.kind {
            FileKind::Table => link(&path_of(backup, file), &path_of(target, file))?,
            _ => drop(write(&mut File::open(path_of(backup, file))?, &path_of(target, file))?),
        }
    }
    sync_folder(target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{ClusterId, Generation, NodeId};
    use crate::node::identity::{Identity, Memory};

    #[test]
    fn a_plain_copy_is_restored_as_a_disk_that_may_lack_writes_and_votes() {
        let path = std::env::temp_dir().join(format!("kvnode-restore-{}", std::process::id()));
        let [mut copy, mut target] =
            ["copy", "target"].map(|name| RealDisk::open(&path.join(name)).expect("it is new"));
        let mut original = Identity {
            cluster: ClusterId(7),
            node: NodeId(1),
            generation: Generation::nth(1),
            birth: 1,
            life: 1,
            series: 1,
            sure_since: 1,
            memory: Memory::Whole,
        };
        identity::begin_series(&mut original, 5, &mut copy).expect("the disk works");
        restore_identity(copy.folder(), &mut target, 100, false).expect("the disk works");
        let restored = identity::read(&mut target).expect("it is readable").expect("it exists");
        assert!(restored.memory != Memory::Whole && restored.birth != original.birth, "{restored:?}");
        assert!(restored.series >= 105);
        std::fs::remove_dir_all(path).expect("the directory exists");
    }
}
