//! [`Aim`]: the kind of target that the adversary chooses for a fault.

use core::fmt;

use super::kind::FaultKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Aim {
    /// A disk that holds one of the few copies of a newly acknowledged write while another replica is down or paused.
    LastCopy,
    /// The only node that holds a hint for a newly acknowledged write, provided that the write has no more durable
    /// copies than the client requested.
    OnlyHint,
    /// All replicas of a key that a client has just read or written, if none of them has the key's latest write on
    /// disk.
    Sync,
    /// A node that is syncing its manifest to make a flush or a compaction durable.
    Manifest,
    /// A running node that other nodes consider down.
    BelievedDead,
    /// The node that is coordinating the most outstanding requests.
    Coordinator,
    /// A node that has just reported a fact. The less often the fact has occurred, the likelier the node is to be hit.
    RarePath,
}

impl Aim {
    pub const ALL: [Aim; 7] = [
        Aim::LastCopy,
        Aim::OnlyHint,
        Aim::Sync,
        Aim::Manifest,
        Aim::BelievedDead,
        Aim::Coordinator,
        Aim::RarePath,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Aim::LastCopy => "last-copy",
            Aim::OnlyHint => "only-hint",
            Aim::Sync => "sync",
            Aim::Manifest => "manifest",
            Aim::BelievedDead => "believed-dead",
            Aim::Coordinator => "coordinator",
            Aim::RarePath => "rare-path",
        }
    }

    /// Returns the fault kinds that are most harmful to this kind of target. A repeated kind is drawn more often.
    pub fn kinds(self) -> &'static [FaultKind] {
        use FaultKind::{Crash, Error, Full, Partition, Pause, Rot, Slow, Stall, Stop, Wipe};
        match self {
            Aim::LastCopy => &[Crash, Wipe, Partition, Pause, Full, Rot],
            Aim::OnlyHint => &[Crash, Stop, Partition, Pause, Full],
            Aim::Sync => &[Crash],
            Aim::Manifest => &[Crash, Stop],
            Aim::BelievedDead => &[Crash, Stop, Wipe],
            Aim::Coordinator => &[Crash, Stop, Partition, Pause, Slow],
            Aim::RarePath => {
                &[Crash, Crash, Crash, Stop, Partition, Partition, Pause, Stall, Full, Error, Wipe]
            }
        }
    }
}

impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
