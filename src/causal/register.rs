//! Registers, also called *strong keys*, are keys whose replicas agree on a single value. A key's prefix determines
//! whether it is a register (see `ring::strong`).
//!
//! The state of a register is stored as a sibling set with a single version, so storage, repair, transfers and backups
//! treat registers like any other key. Only the merge rule differs: the state with the higher [ballot](super::ballot)
//! wins.

use crate::base::id::NodeId;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot, last_before};

/// The actor used for all register changes. Changes to one register are totally ordered, so a single counter sequence
/// suffices. The current version's counter is the register's *revision*.
pub const ACTOR: Actor = Actor { node: NodeId(0), epoch: 0 };

/// The bit that marks the revisions of a register that came from a dissolved cluster. It lifts them above every floor
/// for the first eight years of a cluster that sweeps every minute, and they still fit in an `i64`.
const TAKEN_OVER: u64 = 1 << 62;

/// The highest revision in a valid state. It leaves room for the changes that one round applies to the state.
pub const REVISION_MAX: u64 = u64::MAX - (1 << 24);

/// Returns the dot under which another cluster [takes over](crate::causal::renumber) a register's version.
pub fn renumbered(dot: Dot) -> Dot {
    Dot { counter: dot.counter | TAKEN_OVER, ..dot }
}

/// Returns whether a register's clock stems from a dissolved cluster.
pub fn is_taken_over(clock: &Clock) -> bool {
    revision(clock) >= TAKEN_OVER
}

/// Returns the highest revision that a clock covers.
pub fn revision(clock: &Clock) -> u64 {
    clock.highest(ACTOR)
}

/// Returns a clock that covers all versions of a register up to the given revision.
pub fn upto(revision: u64) -> Clock {
    let dot = Dot { actor: ACTOR, counter: revision };
    // No version uses the lowest counter in a series. That counter is the revision of a key that has no value and whose
    // clock consists only of a floor.
    if revision == last_before(dot.series()) || revision == u64::MAX {
        return Clock::of_floor(dot.series());
    }
    let mut clock = Clock::EMPTY;
    clock.claim(dot);
    clock
}
