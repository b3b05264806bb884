//! The situations that drills practise.

use super::handicaps::Handicap::{self, *};
use super::strikes::Strike::{self, *};
use super::workloads::Workload::{self, *};

/// The parts that put one mechanism under pressure. A drill takes most handicaps and one item of each other list.
pub struct Theme {
    pub nodes: &'static [u64],
    /// The shortest and the longest time between two rounds of strikes.
    pub beat: (u64, u64),
    pub workloads: &'static [Workload],
    pub first: &'static [Strike],
    pub second: &'static [Strike],
    pub handicaps: &'static [Handicap],
}

pub const THEMES: [&Theme; 24] = [
    &POWER_CUTS,
    &AMNESIA,
    &DUELS,
    &STALE_COPIES,
    &RACES,
    &HANDOFF,
    &KEEPERS,
    &GHOSTS,
    &LOST_DISKS,
    &SICK_DISKS,
    &MOVES,
    &SCHISMS,
    &LONG_CLOCKS,
    &FULL_DISKS,
    &MAINTENANCE,
    &OUTAGES,
    &SUSPENSIONS,
    &CONFLICTS,
    &PINS,
    &OVERLAPS,
    &INGESTIONS,
    &STRAGGLERS,
    &NEIGHBOURS,
    &STALE_ADDRESSES,
];

/// Themes for code that no other world runs. They have their own draw, so adding one leaves the other drills unchanged.
pub const CORNERS: [&Theme; 6] = [&RENEWALS, &LAPSES, &FULL_KEYS, &MERGERS, &LOST_LAYOUTS, &RETRIES];

/// Nodes lose what they have not synced, after others may have seen it.
const POWER_CUTS: Theme = Theme {
    nodes: &[3, 3, 5],
    beat: (256, 700),
    workloads: &[Registers, Registers, Registers, Contexts],
    first: &[Blackout, Blackout, Crash],
    second: &[Rest, Rest, Rivalry, Crash],
    handicaps: &[SlowDisks],
};

/// A coordinator forgets writes that the other replicas have acknowledged.
const AMNESIA: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (256, 1_000),
    workloads: &[Contexts, Contexts, Types, Cold],
    first: &[Crash],
    second: &[Rest, Rest, Stall, Split, Stop],
    handicaps: &[OneSlowDisk, NoExchange],
};

/// Several nodes coordinate the same key, and often the same request.
const DUELS: Theme = Theme {
    nodes: &[3, 4, 5],
    beat: (512, 2_000),
    workloads: &[Registers, Registers, Contexts, Types],
    first: &[Rivalry, Rivalry, Split, LostReplies],
    second: &[Rest, Crash, LostReplies, Pause, LateFrames],
    handicaps: &[Jitter, Loss, SlowDisks, EagerRepair],
};

/// Commands run on replicas that have missed earlier commands.
const STALE_COPIES: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (512, 1_500),
    workloads: &[Scripts, Scripts, Scripts, Commands, Types],
    first: &[MissedWrites, MissedWrites, Split, Full],
    second: &[Rest, Rest, LostReplies, LateFrames],
    handicaps: &[Strict, NoExchange, NoHints],
};

/// Requests overtake each other and the work in the background.
const RACES: Theme = Theme {
    nodes: &[3, 4, 5],
    beat: (512, 2_000),
    workloads: &[Types, Types, Expiry, Sessions, Commands],
    first: &[Rest, LateFrames, MissedWrites, Pause],
    second: &[Rest, Rest, Split, WrongClock],
    handicaps: &[Jitter, Distance],
};

/// Writes exist only as hints, and stay there long after the network has healed.
const HANDOFF: Theme = Theme {
    nodes: &[4, 5, 5, 6],
    beat: (4_096, 5_000),
    workloads: &[Plain, Plain, Cold, Scripts],
    first: &[Split],
    second: &[Rest],
    handicaps: &[Sloppy, SlowHandoff, RareExchange, FewReplicas],
};

/// Something happens to the cluster while stand-ins hold its writes.
const KEEPERS: Theme = Theme {
    nodes: &[4, 5, 6],
    beat: (2_048, 5_000),
    workloads: &[Plain, Cold, Scripts, Types],
    first: &[Split, Split, Shatter],
    second: &[Rest, Rest, Move, Exile, ReadErrors, Crash],
    handicaps: &[Sloppy, SlowHandoff, Sweeps, FewReplicas, WeakQuorums],
};

/// Old data returns after its tombstones have been swept.
const GHOSTS: Theme = Theme {
    nodes: &[3, 4, 4],
    beat: (4_096, 8_000),
    workloads: &[Deletes, Deletes, Deletes, Scripts, Registers],
    first: &[Split, MissedWrites, LateFrames],
    second: &[Exile, Exile, Restore, Wipe, Rest],
    handicaps: &[Sweeps, EagerRepair],
};

/// A replica loses its data while another one is behind.
const LOST_DISKS: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (1_024, 3_000),
    workloads: &[Registers, Plain, Cold, Types],
    first: &[Split, MissedWrites],
    second: &[Wipe, Wipe, Restore, Rot],
    handicaps: &[Strict, SlowTransfers, NoHints],
};

/// A disk misbehaves while it holds the only copy of a write.
const SICK_DISKS: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (1_024, 3_000),
    workloads: &[Cold, Cold, Plain, Deletes],
    first: &[Split, Full, Crash],
    second: &[ReadErrors, ReadErrors, Full, Rot, Stop],
    handicaps: &[SmallTables, WeakQuorums, EagerRepair],
};

/// Two clusters accept writes to the same keys and then merge.
const SCHISMS: Theme = Theme {
    nodes: &[3, 4],
    beat: (4_096, 8_000),
    workloads: &[Cold, Plain],
    first: &[Secession],
    second: &[Rest, Rest, Crash],
    handicaps: &[Sweeps],
};

/// Slots move while some nodes cannot reach others.
const MOVES: Theme = Theme {
    nodes: &[4, 5, 6],
    beat: (1_024, 3_000),
    workloads: &[Plain, Cold, Registers, Sessions],
    first: &[Move],
    second: &[Split, Split, Rivalry, Shatter, MissedWrites, Stall],
    handicaps: &[SlowTransfers, FewReplicas, RareExchange],
};

/// Stand-ins add one actor after another to the clocks of a few keys, and sweeps have to remove them again.
const LONG_CLOCKS: Theme = Theme {
    nodes: &[5, 6],
    beat: (512, 1_000),
    workloads: &[Contexts, Types, Commands],
    first: &[Shatter, Shatter, Split],
    second: &[Rest, Rest, Crash],
    handicaps: &[Sloppy, FewReplicas, WeakQuorums, Sweeps, Cleanup],
};

/// A node stops or starts while its disk has no room for what that takes.
const FULL_DISKS: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (512, 1_500),
    workloads: &[Cold, Plain, Registers, Scripts],
    first: &[Full],
    second: &[Stop, Stop, Crash, Restore, Rivalry],
    handicaps: &[SmallTables, SlowDisks],
};

/// Nodes restart, join and leave while some of them keep hints and a sweep is waiting for those.
const MAINTENANCE: Theme = Theme {
    nodes: &[4, 5, 6],
    beat: (2_048, 4_000),
    workloads: &[Cold, Deletes, Plain],
    first: &[Split, MissedWrites, Move],
    second: &[Rollout, Rollout, Leave],
    handicaps: &[Sloppy, Sweeps, FewReplicas],
};

/// Stand-ins coordinate the same keys in one outage after another, and hand their hints off in between.
const OUTAGES: Theme = Theme {
    nodes: &[4, 5, 6],
    beat: (512, 1_000),
    workloads: &[Overwrites],
    first: &[Shatter],
    second: &[Rest, Rest, Rest, Full, Crash],
    handicaps: &[Sloppy, FewReplicas, WeakQuorums],
};

/// Nodes sleep through the deadlines of requests that they have begun or that are on their way.
const SUSPENSIONS: Theme = Theme {
    nodes: &[3, 4, 5],
    beat: (1_024, 2_000),
    workloads: &[Commands, Types, Types, Overwrites],
    first: &[Pause, Pause, Stall],
    second: &[Pause, WrongClock, LateFrames],
    handicaps: &[Strict, Distance],
};

/// Deletes and overwrites race with edits of the same keys, on replicas that have missed some of them.
const CONFLICTS: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (256, 1_000),
    workloads: &[Contended],
    first: &[MissedWrites, Rivalry, Split],
    second: &[Rest, LostReplies, LateFrames],
    handicaps: &[Sloppy, Distance, RareExchange],
};

/// Nodes change their zones, so later changes and faults meet pinned slots.
const PINS: Theme = Theme {
    nodes: &[5, 6, 7],
    beat: (1_024, 2_000),
    workloads: &[Cold, Plain, Registers, Deletes],
    first: &[Rezone],
    second: &[Rest, Split, Crash, Replace, Move, Leave, Resize],
    handicaps: &[Zones, Sweeps, SlowTransfers],
};

/// One layout change begins before the previous one has ended.
const OVERLAPS: Theme = Theme {
    nodes: &[4, 5, 6],
    beat: (512, 1_500),
    workloads: &[Cold, Cold, Registers, Plain],
    first: &[Move, Move, Resize],
    second: &[Abort, Resize, Leave, Split],
    handicaps: &[SlowTransfers, SmallBatches, RareExchange],
};

/// Writes and faults overtake the keys that a transfer has collected.
const INGESTIONS: Theme = Theme {
    nodes: &[4, 5],
    beat: (1_024, 2_000),
    workloads: &[Plain, Plain, Cold, Expiry],
    first: &[Move, Wipe, Replace],
    second: &[Rest, Rest, Crash, Rot, Full],
    handicaps: &[SmallBatches, SlowDisks, Cleanup],
};

/// A write arrives after its coordinator has lost it, and after a sweep has covered it.
const STRAGGLERS: Theme = Theme {
    nodes: &[3, 4, 4],
    beat: (4_096, 8_000),
    workloads: &[Scripts, Scripts, Plain, Registers],
    first: &[Stragglers],
    second: &[Wipe, Wipe, Exile, Full],
    handicaps: &[Sweeps, Strict],
};

/// Nodes that share a machine with a replica are asked to stand in.
const NEIGHBOURS: Theme = Theme {
    nodes: &[6, 8],
    beat: (1_024, 2_000),
    workloads: &[Plain, Overwrites],
    first: &[Split, Rivalry],
    second: &[Rest, Rest, Crash, Move],
    handicaps: &[SharedHosts, Sloppy, FewReplicas],
};

/// A node that is rebuilding its data hears from the wrong replicas.
const STALE_ADDRESSES: Theme = Theme {
    nodes: &[4, 5],
    beat: (2_048, 4_000),
    workloads: &[Cold],
    first: &[MissedWrites],
    second: &[Wipe, Wipe, Rot, Move],
    handicaps: &[Misrouting, Strict, NoHints, RareExchange],
};

/// Rival proposers renew a lease just as it expires.
const RENEWALS: Theme = Theme {
    workloads: &[Leases],
    first: &[Rivalry, Split, LostReplies, WrongClock],
    handicaps: &[Jitter, Sweeps, SlowDisks],
    ..DUELS
};

/// Leases expire and are swept while their replicas change.
const LAPSES: Theme = Theme {
    nodes: &[3, 4, 5],
    beat: (1_024, 4_000),
    workloads: &[Leases],
    first: &[Move, Stragglers, Pause, MissedWrites],
    second: &[Rest, Wipe, Full, Blackout, Resize],
    handicaps: &[Sweeps, Cleanup],
};

/// Replicas and stand-ins fill a key independently, so its merged copy exceeds the limit for a write.
const FULL_KEYS: Theme = Theme {
    nodes: &[3, 5, 7],
    beat: (2_048, 4_000),
    workloads: &[Siblings],
    first: &[Shatter, Shatter, Split],
    second: &[Rest, Rest, Move, Wipe, Crash],
    handicaps: &[Sloppy, WeakQuorums, Sweeps],
};

/// Two clusters merge keys that are more than plain values.
const MERGERS: Theme = Theme {
    workloads: &[Registers, Leases, Types, Contended, Scripts],
    second: &[Rest, Crash, Full, LostLayouts],
    ..SCHISMS
};

/// A node keeps its data, but forgets which cluster and layout the data belongs to.
const LOST_LAYOUTS: Theme = Theme {
    nodes: &[3, 4, 5],
    beat: (2_048, 4_000),
    workloads: &[Cold, Deletes, Registers],
    first: &[Split, Move, Leave, Resize],
    second: &[LostLayouts],
    handicaps: &[SlowTransfers, Sweeps],
};

/// A client retries while its first attempt is still running, and other clients write in between.
const RETRIES: Theme = Theme {
    nodes: &[3, 3, 4],
    beat: (256, 700),
    workloads: &[Impatient],
    first: &[Split, Split, Pause, LostReplies],
    second: &[Rest, Rest, MissedWrites, LateFrames],
    handicaps: &[Jitter, RareExchange],
};
