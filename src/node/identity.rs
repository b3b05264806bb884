//! The identity that a node keeps across restarts. It is stored in a single small file, which the node rewrites and
//! syncs at every startup before serving any requests.
//!
//! The identity answers four questions:
//!
//! - *Does this directory belong to this node?* A directory that belongs to a different cluster or node is rejected
//!   before anything in it is modified.
//! - *Is this the newest process with this identity?* The generation increases with every restart, and peers reject
//!   messages from lower generations. Each generation also contains a random number, because a node that starts from an
//!   old copy of its disk may reach the same count a second time.
//! - *May the node keep using the same actor for its writes?* Yes. If it used a new actor each time, clocks would grow
//!   with every restart. After each restart, the node assigns counters higher than any it has used before, and a key's
//!   clock also covers the skipped counters. The node thereby claims that its data reflects all its own earlier writes
//!   to the key. After a clean shutdown, this claim is true. After a crash, the tail of the log may be missing, so the
//!   node queries the other replicas before its first write to each key ([`Identity::sure_since`]).
//! - *Has the disk lost data without a crash?* Yes, if peers know of a later generation of the node, or of a different
//!   generation with the same count. In that case, the disk is either an old copy or a replacement for a lost disk. The
//!   node then begins a new *life*, and no longer claims that its data reflects the writes of its earlier life.
//!
//! After losing its disk, a node starts over with a low generation, so its peers reject its messages. However, they
//! report the highest generation that they know of, and the node then raises its own above that value ([`raise`]).

use crate::base::codec::{Decode, Encode};
use crate::base::id::{ClusterId, Generation, NodeId};
use crate::base::rng::Stream;
use crate::causal::dot::{Actor, SERIES_MAX};
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::node::whole_file::{FileError, WholeFile};
use crate::ring::layout::Layout;

const FILE: WholeFile = WholeFile {
    name: FileName::new(FileKind::Identity, 0),
    format: 10,
    context: 0x6964_656e_7469_7479,
    bytes_max: 256,
};

/// The contents of the identity file.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub generation: Generation,
    /// A random number that identifies this disk; see [`rebuild`](super::repair::rebuild). It is generated when the
    /// disk is first used, and again by [`raise`].
    pub birth: u64,
    /// A random number that identifies the node's current life.
    pub life: u64,
    /// The series to which the node assigns its new writes ([`Dot::series`](crate::causal::dot::Dot::series)). A node
    /// starts a new series on every restart, and whenever the cluster starts a sweep.
    pub series: u32,
    /// The node is certain that it still has all its own writes from this series onwards. This is usually the
    /// first series after the last crash.
    pub sure_since: u32,
    pub memory: Memory,
}

/// Whether this disk holds every write that the node has acknowledged, as far as the node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Memory {
    /// The disk is new. It may be a replacement for a lost disk.
    New,
    Whole,
    /// Peers know of a generation of this node that is not recorded on its disk. `since` is the generation that the
    /// node adopted when it learned of the missing generation.
    Less {
        since: Generation,
    },
}

/// Uniquely identifies a data loss event on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Loss(Generation);

/// The reason why the identity cannot be used. Unless the disk failed, nothing was modified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityError {
    Disk(DiskError),
    OtherCluster {
        found: ClusterId,
    },
    OtherNode {
        found: NodeId,
    },
    /// The identity file's contents do not match its checksum.
    Damaged,
    /// The identity file has an unsupported format version.
    Format,
    /// The directory contains data but no identity file.
    Missing,
}

impl Identity {
    /// Returns the loss that this disk has not yet recovered from; `None` if, as far as the node can tell, the disk
    /// contains every write that the node has acknowledged.
    pub fn loss(&self) -> Option<Loss> {
        match self.memory {
            Memory::New => Some(Loss(Generation::default())),
            Memory::Whole => None,
            Memory::Less { since } => Some(Loss(since)),
        }
    }

    /// Returns whether `layout` makes the node a member with its new disk. Such a disk is not missing any data, even if
    /// the node was restarted before it learned of the layout.
    pub fn joins(&self, layout: &Layout) -> bool {
        self.memory == Memory::New && self.is_known_to(layout)
    }

    /// Returns whether the node is a member of `layout` and still has the disk it joined with.
    pub fn is_known_to(&self, layout: &Layout) -> bool {
        layout.member(self.node).is_some_and(|member| member.birth == self.birth)
    }

    /// Returns the actor of the node's current life.
    pub fn actor(&self) -> Actor {
        Actor::of_life(self.node, self.life)
    }
}

/// Reads the identity without modifying anything. Returns `None` for an empty disk.
pub fn read(disk: &mut dyn Disk) -> Result<Option<Identity>, IdentityError> {
    let files = disk.list().map_err(IdentityError::Disk)?;
    if !files.contains(&FILE.name) {
        // A crash during the very first startup leaves behind at most a temporary file that was never renamed.
        let empty = files.iter().all(|file| file.kind == FileKind::Temp);
        return if empty { Ok(None) } else { Err(IdentityError::Missing) };
    }
    FILE.read(disk).map(Some).map_err(|error| match error {
        FileError::Disk(error) => IdentityError::Disk(error),
        FileError::Damaged => IdentityError::Damaged,
        FileError::Format => IdentityError::Format,
    })
}

/// Advances the on-disk identity to its next generation, or creates an identity if the disk is empty. The result is
/// durable.
pub fn take(
    cluster: ClusterId,
    node: Option<NodeId>,
    rng: &mut Stream,
    disk: &mut dyn Disk,
) -> Result<Identity, IdentityError> {
    let minted = NodeId(rng.next());
    let identity = match read(disk)? {
        Some(found) if found.cluster != cluster => {
            return Err(IdentityError::OtherCluster { found: found.cluster });
        }
        Some(found) if node.is_some_and(|node| node != found.node) => {
            return Err(IdentityError::OtherNode { found: found.node });
        }
        Some(found) => {
            Identity { generation: found.generation.next(rng.next()), series: after(found.series), ..found }
        }
        None => {
            let (node, generation) = (node.unwrap_or(minted), Generation::default().next(rng.next()));
            let (birth, life) = (rng.next(), rng.next());
            let memory = Memory::New;
            Identity { cluster, node, generation, birth, life, series: 1, sure_since: 1, memory }
        }
    };
    FILE.replace(&identity, disk).map_err(IdentityError::Disk)?;
    Ok(identity)
}

/// Returns the series that follows `series`.
fn after(series: u32) -> u32 {
    SERIES_MAX.min(series.saturating_add(1))
}

/// Raises the generation above `known`, begins a new `life` with a series above `series`, and persists the result. The
/// disk may be missing writes that the node acknowledged in generation `known`. `life` is a random number, which also
/// distinguishes the new generation from other generations with the same count.
pub fn raise(
    identity: &mut Identity,
    known: Generation,
    life: u64,
    series: u32,
    disk: &mut dyn Disk,
) -> Result<(), DiskError> {
    let generation = known.next(life);
    let memory = Memory::Less { since: generation };
    let series = after(series.max(identity.series));
    // The node's votes on layouts may also have been lost, so the other members must not mistake this disk for the
    // original.
    let birth = life;
    let next = Identity { generation, memory, life, birth, series, sure_since: series, ..identity.clone() };
    replace(identity, next, disk)
}

/// Starts a new write series and records it on disk.
pub fn begin_series(identity: &mut Identity, series: u32, disk: &mut dyn Disk) -> Result<(), DiskError> {
    replace(identity, Identity { series: series.min(SERIES_MAX), ..identity.clone() }, disk)
}

/// Begins a new `life` and records it on disk. This is necessary if the node is missing some of its own writes even
/// though it has not crashed.
pub fn renew(identity: &mut Identity, life: u64, disk: &mut dyn Disk) -> Result<(), DiskError> {
    replace(identity, Identity { life, sure_since: identity.series, ..identity.clone() }, disk)
}

/// Records on disk that the node may be missing some of its own writes from series before `sure_since`.
pub fn doubt(identity: &mut Identity, sure_since: u32, disk: &mut dyn Disk) -> Result<(), DiskError> {
    replace(identity, Identity { sure_since, ..identity.clone() }, disk)
}

/// Records on disk that the node's data is complete.
pub fn settle(identity: &mut Identity, disk: &mut dyn Disk) -> Result<(), DiskError> {
    replace(identity, Identity { memory: Memory::Whole, ..identity.clone() }, disk)
}

fn replace(identity: &mut Identity, by: Identity, disk: &mut dyn Disk) -> Result<(), DiskError> {
    FILE.replace(&by, disk)?;
    *identity = by;
    Ok(())
}
