//! [`FaultKind`]: the kinds of fault and their names in scenario files and reports.

use core::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultKind {
    Partition,
    Delay,
    Loss,
    Duplication,
    Corruption,
    Reordering,
    Bandwidth,
    Clog,
    Crash,
    Pause,
    Slow,
    Queue,
    Stall,
    Lag,
    Error,
    Full,
    Unreadable,
    Rot,
    LostWrite,
    Misdirect,
    Swap,
    Wipe,
    Restore,
    Clock,
    Restart,
    Stop,
    Leave,
    Replicas,
    Abort,
    Force,
    Replace,
    Configure,
    Commit,
    Misrouting,
}

impl FaultKind {
    /// The fault kinds that can be generated from the seed: all except restarts, replacements, misrouting and the
    /// actions of an operator, which a scenario must declare explicitly.
    pub const DRAWN: [FaultKind; 25] = [
        FaultKind::Partition,
        FaultKind::Delay,
        FaultKind::Loss,
        FaultKind::Duplication,
        FaultKind::Corruption,
        FaultKind::Reordering,
        FaultKind::Bandwidth,
        FaultKind::Clog,
        FaultKind::Crash,
        FaultKind::Pause,
        FaultKind::Slow,
        FaultKind::Queue,
        FaultKind::Stall,
        FaultKind::Lag,
        FaultKind::Error,
        FaultKind::Full,
        FaultKind::Unreadable,
        FaultKind::Rot,
        FaultKind::LostWrite,
        FaultKind::Misdirect,
        FaultKind::Swap,
        FaultKind::Wipe,
        FaultKind::Restore,
        FaultKind::Clock,
        FaultKind::Stop,
    ];

    /// The kinds that are not [drawn](FaultKind::DRAWN).
    pub const DECLARED: [FaultKind; 9] = {
        use FaultKind::{Abort, Commit, Configure, Force, Leave, Misrouting, Replace, Replicas, Restart};
        [Restart, Leave, Replicas, Abort, Force, Replace, Configure, Commit, Misrouting]
    };

    pub fn name(self) -> &'static str {
        match self {
            FaultKind::Partition => "partition",
            FaultKind::Delay => "delay",
            FaultKind::Loss => "loss",
            FaultKind::Duplication => "duplication",
            FaultKind::Corruption => "corruption",
            FaultKind::Reordering => "reordering",
            FaultKind::Bandwidth => "bandwidth",
            FaultKind::Clog => "clog",
            FaultKind::Misrouting => "misrouting",
            FaultKind::Crash => "crash",
            FaultKind::Pause => "pause",
            FaultKind::Slow => "slow",
            FaultKind::Queue => "queue",
            FaultKind::Stall => "stall",
            FaultKind::Lag => "lag",
            FaultKind::Error => "error",
            FaultKind::Full => "full",
            FaultKind::Unreadable => "unreadable",
            FaultKind::Rot => "rot",
            FaultKind::LostWrite => "lost_write",
            FaultKind::Misdirect => "misdirect",
            FaultKind::Swap => "swap",
            FaultKind::Wipe => "wipe",
            FaultKind::Restore => "restore",
            FaultKind::Clock => "clock",
            FaultKind::Restart => "restart",
            FaultKind::Stop => "stop",
            FaultKind::Leave => "leave",
            FaultKind::Replicas => "replicas",
            FaultKind::Abort => "abort",
            FaultKind::Force => "force",
            FaultKind::Replace => "replace",
            FaultKind::Configure => "configure",
            FaultKind::Commit => "commit",
        }
    }

    /// Returns whether a fault of this kind affects links or pairs of nodes rather than a single node.
    pub fn is_of_cluster(self) -> bool {
        matches!(
            self,
            FaultKind::Partition
                | FaultKind::Delay
                | FaultKind::Loss
                | FaultKind::Duplication
                | FaultKind::Corruption
                | FaultKind::Reordering
                | FaultKind::Bandwidth
                | FaultKind::Clog
                | FaultKind::Misrouting
                | FaultKind::Swap
        )
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
