//! [`Moment`]: a point-in-time description of a node's data directory. `kvnode backup` uses this description to copy
//! the directory.
//!
//! The task that runs the node builds the description between steps. At that point, the files are just as a crash would
//! leave them, so a node can recover from a copy. Tables are immutable and are listed in the manifest, so the
//! description omits them. Logs and manifests are append-only, so recording their lengths is enough. (If the engine
//! rewrites a long manifest in the meantime, the file becomes shorter, and the copy starts over. The rewrite of a
//! damaged one may make the backup fail.) The remaining files can be replaced at any time but are small enough to
//! include in full.

use std::path::{self, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::limits::DECODE_LIMIT;
use crate::disk::{Disk, DiskError, FileKind, FileName, read_all};
use crate::node::look::Look;
use crate::real::host::disk::RealDisk;
use crate::real::host::disk::impatient::Impatient;
use crate::real::host::inbox::Answer;
use crate::ring::placement::Placement;

pub const NO_MEMBER: &str = "this node is not a member of a cluster, so its backup may hold no keys";
const DISPLACED: &str = "the `data` path no longer leads to the node's directory: put it back, and retry";

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Moment {
    /// The path to the data directory.
    pub folder: PathBuf,
    /// The names of the commit logs and the manifest, with their lengths in bytes.
    pub growing: Vec<(String, u64)>,
    /// The names of the small files, with their Base64-encoded contents.
    pub small: Vec<(String, String)>,
    /// The member's peer address. Older builds send neither this field nor the following ones.
    pub address: Option<String>,
    /// Why a backup taken now may lack acknowledged writes.
    pub warning: Option<String>,
    /// The position of the last durable write. A copy whose log ends earlier is damaged, although it may look torn.
    pub durable: Option<u64>,
    /// The peer addresses of the other members on this host, and whether no other host has received the data yet.
    #[serde(default)]
    pub neighbours: Vec<String>,
    #[serde(default)]
    pub is_only_host: bool,
}

impl Moment {
    /// Returns whether the node is known to be a member.
    pub fn is_member(&self) -> bool {
        self.address.is_some() && self.warning.as_deref() != Some(NO_MEMBER)
    }

    /// Returns the contents of the file that holds the active layouts.
    pub fn layouts(&self) -> Option<&str> {
        let is_layout = |name: &str| FileName::parse(name).is_some_and(|file| file.kind == FileKind::Layout);
        self.small.iter().find(|(name, _)| is_layout(name)).map(|(_, content)| content.as_str())
    }
}

/// Returns this member's line in the reply to `KV.BACKUP`.
pub fn describe(disk: &mut Impatient, look: Look) -> Answer {
    let found = disk.settled().map_err(|error| error.to_string()).and_then(|disk| {
        match disk.directory().is_displaced() {
            true => Err(DISPLACED.into()),
            false => moment(disk).map_err(|error| error.to_string()),
        }
    });
    let text = found.and_then(|moment| {
        let (address, durable) = (Some(look.config().address.to_string()), Some(look.durable().0));
        let (warning, neighbours) = (warning(look), neighbours(look));
        let is_only_host = look.placement().is_some_and(has_data_on_one_host);
        let moment = Moment { address, warning, durable, neighbours, is_only_host, ..moment };
        // Serialisation fails if the path is not valid UTF-8.
        serde_json::to_string(&moment).map_err(|error| error.to_string())
    });
    text.map_or_else(|error| Answer::Refused(std::format!("ERR {error}")), Answer::Info)
}

fn neighbours(look: Look) -> Vec<String> {
    let me = look.view().own_news().card.node;
    let Some(placement) = look.placement() else { return Vec::new() };
    let cards = look.view().members().into_iter().filter(|(card, _)| is_neighbour(placement, me, card.node));
    cards.map(|(card, _)| card.address.to_string()).collect()
}

/// A host that is still joining may not have received any keys.
fn has_data_on_one_host(placement: &Placement) -> bool {
    placement.oldest().layout().hosts() == 1
}

/// A member that is leaving counts too, because it may not have handed over its keys.
fn is_neighbour(placement: &Placement, me: NodeId, node: NodeId) -> bool {
    node != me && placement.member(node).is_some() && placement.shares_host(me, node)
}

fn warning(look: Look) -> Option<String> {
    let me = look.view().own_news().card.node;
    let Some(placement) = look.placement().filter(|placement| placement.member(me).is_some()) else {
        return Some(NO_MEMBER.into());
    };
    if look.status().rebuilding {
        return Some(
            "this node is still fetching its data, so its backup lacks keys: back it up again later".into(),
        );
    }
    let down = look.down().filter(|&node| placement.member(node).is_some());
    let down: Vec<String> = down.map(|node| node.to_string()).collect();
    let cause = match down.is_empty() {
        false => std::format!("members are down ({})", down.join(" ")),
        true if look.hints() > 0 => "hints are pending".into(),
        true => return None,
    };
    Some(cause + ", so a set of backups can miss writes that only hints hold: back up all nodes again later")
}

fn moment(disk: &mut RealDisk) -> Result<Moment, DiskError> {
    let mut now = Moment { folder: disk.folder().to_path_buf(), ..Moment::default() };
    now.folder = path::absolute(&now.folder).unwrap_or(now.folder);
    for file in disk.list()? {
        match file.kind {
            FileKind::Manifest | FileKind::Wal => now.growing.push((file.to_string(), disk.len(file)?)),
            FileKind::Identity | FileKind::Current | FileKind::Layout => {
                let content = read_all(disk, file, DECODE_LIMIT as u64)?;
                now.small.push((file.to_string(), BASE64_STANDARD.encode(content)));
            }
            FileKind::Table | FileKind::Temp | FileKind::Reserve | FileKind::Trees => {}
        }
    }
    Ok(now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Zone;
    use crate::base::site::Site;
    use crate::ring::history::History;
    use crate::ring::layout::{Layout, Member};

    /// Returns the placements during and after a change from nodes 1 and 2 on host `a` to the given nodes and hosts.
    fn change_to(next: &[(u64, &str)]) -> [Placement; 2] {
        let layout = |version, nodes: &[(u64, &str)]| {
            let site = |host: &str| Site { zone: Zone("z".into()), host: Some(host.into()) };
            let members = nodes.iter().map(|&(node, host)| Member::new(NodeId(node), site(host), 1, node));
            Layout::new(version, 3, members.collect()).expect("the layout is valid")
        };
        let history = History::from(layout(1, &[(1, "a"), (2, "a")])).followed_by(layout(2, next));
        let history = history.expect("the history has room");
        [history.clone(), history.settled()].map(|it| Placement::during(&it, None).expect("a placement"))
    }

    #[test]
    fn a_second_host_counts_only_once_it_has_received_the_data() {
        let placements = change_to(&[(1, "a"), (2, "a"), (3, "b")]);
        assert_eq!(placements.each_ref().map(has_data_on_one_host), [true, false]);
    }

    #[test]
    fn a_leaving_member_is_a_neighbour_until_it_has_handed_over_its_data() {
        let neighbours = change_to(&[(1, "a"), (3, "b"), (4, "a")]).map(|placement| {
            Vec::from_iter((1..=5).filter(|&node| is_neighbour(&placement, NodeId(1), NodeId(node))))
        });
        assert_eq!(neighbours, [&[2, 4][..], &[4]]);
    }
}
