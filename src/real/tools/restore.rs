//! `kvnode restore`: restores a backup into a node's data directory.

use std::format;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::disk::{FileKind, FileName};
use crate::node::identity::{self, IdentityError, IdentityFlaw};
use crate::node::open::OpenError;
use crate::real::config::NodeConfig;
use crate::real::host::advice::OTHER_VERSION;
use crate::real::host::disk::RealDisk;
use crate::real::host::folder;
use crate::real::tools::backup::files::{error, files, link, path_of, sync_folder, write};
use crate::real::tools::backup::inventory::{Inventory, SALVAGE};
use crate::real::tools::backup::{layout_of, report, verify};
use crate::real::tools::data::ReadOnly;

const UNUSABLE: &str = "the backup cannot be used: empty the data directory and restore another backup";

/// Copies `backup` to the data directory specified in `config` and verifies the copy. The directory must be empty.
/// If `layout` is set, the backup must have been taken under that layout alone. Returns the text to print.
pub fn run(backup: &Path, config: &NodeConfig, layout: Option<u32>, as_json: bool) -> io::Result<String> {
    let inventory = Inventory::read(backup)?;
    if let Some(flaw) = inventory.as_ref().and_then(|inventory| inventory.check_members(backup)) {
        return Err(error(ErrorKind::InvalidData, backup, format!("{flaw}; use another backup. {SALVAGE}")));
    }
    let members = folder::of_members(backup);
    if members.len() > config.members.into() {
        let what =
            format!("the backup has {0} members: set `members = {0}` in the configuration", members.len());
        return Err(error(ErrorKind::InvalidInput, backup, what));
    }
    let configs: Vec<NodeConfig> = config.of_members().collect();
    // The directory locks are held until the restore has finished.
    let locks = members.iter().zip(&configs).map(|(backup, config)| prepare(backup, config));
    let _locks = locks.collect::<io::Result<Vec<RealDisk>>>()?;
    layout.map_or(Ok(()), |layout| check_layout(backup, layout))?;
    let targets = || members.iter().zip(configs.iter().map(|config| &config.data));
    for (index, (backup, target)) in targets().enumerate() {
        copy(backup, target, |file| file.kind != FileKind::Identity)?;
        inventory.as_ref().map_or(Ok(()), |inventory| check_copy(inventory, index, backup, target))?;
        verify(target, UNUSABLE)?;
    }
    // The identities are copied last, ending with the first member's. A process cannot start without the first member's
    // identity, so it can never start from an incomplete copy.
    for (backup, target) in targets().rev() {
        copy(backup, target, |file| file.kind == FileKind::Identity)?;
    }
    let doubt = inventory.is_none().then(|| doubt(members.len(), configs.len()));
    report(&config.data, false, doubt.as_deref(), as_json)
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
        "the backup has no inventory (an older release made it, or the inventory was lost), so a missing file or a \
         shortened log can go unnoticed",
    );
    if restored < configured {
        doubt += &format!(
            ". Only {restored} of the {configured} configured members were restored, and the others will start empty"
        );
    }
    doubt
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
    let target = &config.data;
    let disk = folder::open(target).map_err(|error| io::Error::other(error.to_string()))?;
    if !files(target)?.is_empty() {
        let what = "contains data that a restore would overwrite: move the data elsewhere first";
        return Err(error(ErrorKind::AlreadyExists, target, what));
    }
    Ok(disk)
}

fn copy(backup: &Path, target: &Path, is_wanted: impl Fn(&FileName) -> bool) -> io::Result<()> {
    for file in files(backup)?.into_iter().filter(is_wanted) {
        match file.kind {
            FileKind::Table => link(&path_of(backup, file), &path_of(target, file))?,
            _ => drop(write(&mut File::open(path_of(backup, file))?, &path_of(target, file))?),
        }
    }
    sync_folder(target)
}
