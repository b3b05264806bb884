//! What an operator should do about a data directory that a node cannot use.

use std::format;
use std::string::String;

use crate::base::id::NodeId;
use crate::disk::{Disk, DiskError};
use crate::node::cluster::notes::Notes;
use crate::node::identity::{self, IdentityFlaw};
use crate::node::open::OpenError;
use crate::ring::history::History;
use crate::ring::layout::Layout;
use crate::storage;

/// The advice for a file in a format that this program does not support.
pub const OTHER_VERSION: &str = "Run the release that wrote the file, and upgrade only one version at a time";

/// The advice for a disk that is almost full.
pub const MAKE_ROOM: &str =
    "delete keys, free up space or add nodes (which helps only once there are more than N)";

const RESTORE: &str =
    "move the whole data directory aside and run `kvnode restore` with the node's latest backup";

/// What the readable files of a data directory reveal about the ways to replace it.
#[derive(Clone, Copy, Debug)]
pub struct Prospects {
    /// Whether other nodes have replicas of the data; `None` if the layout file cannot be read.
    pub is_replicated: Option<bool>,
    /// The node that owns the data, if it is known and can be named in the configuration.
    pub node: Option<NodeId>,
    /// Whether the process has other members. Their directories lie inside the first member's.
    pub has_siblings: bool,
}

impl Prospects {
    /// Reads the identity and the layouts. `members` is the number of members in the node's process.
    pub fn of(disk: &mut dyn Disk, members: usize) -> Prospects {
        let Notes { history, has_left, .. } = Notes::read(disk).unwrap_or_default();
        // The other nodes have all the data of a node whose removal is complete, unless it was forced.
        let is_complete = |history: &History| !history.is_changing() && history.newest().lost().is_empty();
        let has_handed_over = has_left && history.as_ref().is_some_and(is_complete);
        // While replicas are being added, the new ones may not have the data yet, so every layout in force counts.
        let copies = history.and_then(|history| history.layouts().iter().map(Layout::copies).min());
        let identity = identity::read(disk).ok().flatten().filter(|_| members == 1);
        Prospects {
            is_replicated: copies.map(|copies| copies > 1 || has_handed_over),
            node: identity.map(|identity| identity.node),
            has_siblings: members > 1,
        }
    }

    /// Returns the advice for a node that has failed to open.
    pub fn after(self, error: &OpenError) -> String {
        match error {
            OpenError::Config(_) => {
                "Correct the setting; `kvnode config explain` shows where it is set".into()
            }
            OpenError::OtherCluster { .. } => {
                "Set `cluster` back to the name of that cluster, or use a different data directory. If the name was \
                 a typo and the node has never stored any data, empty this directory".into()
            }
            OpenError::OtherNode { found } => {
                format!("To run that node, set node = \"{found}\". Otherwise, use a different data directory")
            }
            OpenError::Identity(IdentityFlaw::Format)
            | OpenError::Storage(storage::OpenError::Version { .. }) => OTHER_VERSION.into(),
            OpenError::Identity(IdentityFlaw::Missing) => format!(
                "If `kvnode restore` did not finish, empty the directory and run the command again. Otherwise, the \
                 directory must be replaced. {}",
                self.replacement()
            ),
            OpenError::Identity(IdentityFlaw::Damaged)
            | OpenError::Storage(storage::OpenError::Corrupt { .. }) => self.replacement(),
            OpenError::Disk(DiskError::Full)
            | OpenError::Storage(storage::OpenError::Disk(DiskError::Full)) => {
                "Free up space or inodes without deleting the node's files, and start the node again".into()
            }
            OpenError::Disk(_) | OpenError::Storage(storage::OpenError::Disk(_)) | OpenError::Scan(_) => {
                format!(
                    "Check the health of the disk and that this user may read and write every file in the directory, \
                     and start the node again. If the error persists, the directory must be replaced. {}",
                    self.replacement()
                )
            }
        }
    }

    /// Returns the instructions for replacing a directory that is beyond repair.
    pub fn replacement(self) -> String {
        let mut rebuild = String::from(
            "move this directory aside and start the node at the same address with an empty one: the node then \
             fetches its data from the other replicas, which must be up",
        );
        if self.has_siblings {
            rebuild +=
                ". Put any `member-N` subdirectories back first, because they hold the other members' data";
        }
        let setting = match self.node {
            Some(node) => Some(format!("node = \"{node}\"")),
            None if self.has_siblings => None,
            None => Some("`node` to the ID that `kvnode cluster status` shows for this address".into()),
        };
        rebuild.extend(setting.map(|setting| {
            format!(
                ". Set {setting} first; otherwise, a majority of the members must approve the replacement"
            )
        }));
        match self.is_replicated {
            Some(true) => format!("Other nodes have replicas of the data, so {rebuild}"),
            Some(false) => format!(
                "No other node has a replica of the data, so an empty directory would lose all of it. Instead, \
                 {RESTORE}; the writes since that backup are lost"
            ),
            None => format!(
                "If this node is alone or the cluster keeps one replica per key, {RESTORE}. If other nodes have \
                 replicas, {rebuild}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::ClusterId;
    use crate::disk::{FileKind, FileName};

    const FILE: FileName = FileName::new(FileKind::Wal, 1);

    #[test]
    fn only_an_error_that_may_be_permanent_leads_to_a_replacement() {
        let prospects = Prospects { is_replicated: Some(true), node: None, has_siblings: false };
        let store = OpenError::Storage;
        for (error, said, replaces) in [
            (OpenError::OtherCluster { found: ClusterId::of_name("c") }, "Set `cluster`", false),
            (OpenError::OtherNode { found: NodeId(7) }, "node = \"n7\"", false),
            (OpenError::Identity(IdentityFlaw::Format), "the release that wrote", false),
            (store(storage::OpenError::Version { file: FILE, version: 9 }), "the release that wrote", false),
            (OpenError::Disk(DiskError::Full), "Free up space", false),
            (store(storage::OpenError::Disk(DiskError::Full)), "Free up space", false),
            (OpenError::Disk(DiskError::Io), "start the node again", true),
            (store(storage::OpenError::Disk(DiskError::Io)), "start the node again", true),
            (OpenError::Scan(storage::ReadError { file: FILE, offset: 0 }), "start the node again", true),
            (OpenError::Identity(IdentityFlaw::Missing), "`kvnode restore` did not finish", true),
            (OpenError::Identity(IdentityFlaw::Damaged), "an empty one", true),
            (store(storage::OpenError::Corrupt { file: FILE, offset: 0, what: "" }), "an empty one", true),
        ] {
            let advice = prospects.after(&error);
            assert!(advice.contains(said), "{error}: {advice}");
            assert_eq!(advice.contains(&prospects.replacement()), replaces, "{error}: {advice}");
        }
    }

    #[test]
    fn an_empty_directory_is_never_recommended_for_the_only_replica() {
        let ways = [Some(true), Some(false), None].map(|is_replicated| {
            let advice =
                Prospects { is_replicated, node: Some(NodeId(7)), has_siblings: false }.replacement();
            ["with an empty one", "node = \"n7\"", "`kvnode restore`"].map(|way| advice.contains(way))
        });
        assert_eq!(ways, [[true, true, false], [false, false, true], [true, true, true]]);
    }
}
