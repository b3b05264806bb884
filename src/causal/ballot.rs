//! [`RegisterBallot`]: the number that identifies an attempt to change a register.
//!
//! A *register* is a key whose replicas agree on a single value. Each change to a register is an attempt to get a
//! majority of the replicas to accept a new state (Rystsov, "CASPaxos", 2018). A replica accepts a state only if it has
//! not promised to reject that state's ballot. [`quorum::register`](crate::quorum::register) explains the protocol.
//! (Decisions on the next layout use simpler [ballots](crate::quorum::ballot) of their own.)

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::limits::PROPOSERS_MAX;

/// The number of values of `oldest` that a dissolved ballot distinguishes for each value of `newest`. The versions
/// in force are closer together than this, except after a forced layout.
const RANKS_PER_VERSION: u32 = 8;
/// The bit of `oldest` that marks the dissolved ballot of a register that had come from yet another cluster.
const DISSOLVED_AGAIN: u32 = 1 << 31;

/// The number that identifies an attempt to change a register. No two proposers ever use the same ballot, and each
/// ballot corresponds to exactly one state.
///
/// Ballots are compared field by field, in declaration order, so every ballot issued after a layout change is higher
/// than any issued before it. Suppose instead that the ordering ignored layouts and that an attempt with a high round
/// number reached only one replica before the layout changed. If the new replicas then agreed on a state in a lower
/// round, a later proposer could mistake the earlier state for the newest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct RegisterBallot {
    /// The version of the newest layout in effect when the attempt started.
    pub newest: u32,
    /// The version of the oldest layout in effect when the attempt started.
    pub oldest: u32,
    pub round: u64,
    pub node: NodeId,
    /// A random number that distinguishes the node's incarnations. A restarted node may have forgotten which rounds it
    /// used.
    pub start: u32,
}

impl RegisterBallot {
    /// Returns the same proposer's next ballot. By accepting a state, a replica implicitly promises this ballot to the
    /// state's proposer.
    pub fn next(self) -> RegisterBallot {
        RegisterBallot { round: self.round.saturating_add(1), ..self }
    }

    /// Returns whether the layouts in effect have changed since the attempt started. `versions` holds the versions of
    /// the newest and oldest layouts currently in effect.
    pub fn is_outdated(self, versions: (u32, u32)) -> bool {
        (self.newest, self.oldest) < versions
    }

    /// Returns the ballot that replaces this one when its cluster [yields](crate::causal::renumber) to another. The
    /// layout versions of the two clusters are unrelated, so the result ranks below every ballot of the survivor: no
    /// layout has version 0. The dissolved cluster's ballots keep their order.
    pub fn dissolved(self) -> RegisterBallot {
        if self.newest == 0 {
            return self;
        }
        let older_layouts = self.newest.saturating_sub(self.oldest).min(RANKS_PER_VERSION - 1);
        let rank = self.newest.saturating_mul(RANKS_PER_VERSION).min(DISSOLVED_AGAIN - 1) - older_layouts;
        RegisterBallot { newest: 0, oldest: rank, ..self }
    }

    /// Returns whether the ballot stems from a [dissolved](RegisterBallot::dissolved) cluster.
    pub fn is_dissolved(self) -> bool {
        self.newest == 0 && self.oldest > 0
    }
}

/// The ballots of a register's state.
///
/// The state also lists the earlier changes that it builds on: the last change by each of the other proposers. A
/// preempted proposer can therefore determine whether its own change took effect before other proposers modified the
/// register. As long as a single node proposes all changes, the list is empty.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Accepted {
    /// The ballot under which the state was last accepted. Another proposer may have re-proposed the state under a
    /// ballot of its own.
    pub ballot: RegisterBallot,
    /// The ballot under which the state was first proposed.
    pub origin: RegisterBallot,
    /// The sorted ballots of other nodes' last changes, at most one per node.
    earlier: Vec<RegisterBallot>,
}

impl Accepted {
    /// Returns the ballots for a new state proposed under `ballot`. `base` holds the ballots of the previous state, or
    /// `None` if the register did not exist.
    pub fn new(ballot: RegisterBallot, base: Option<&Accepted>) -> Accepted {
        let mut earlier = Vec::new();
        if let Some(base) = base {
            let others = base.earlier.iter().filter(|other| other.node != base.origin.node);
            earlier.extend(others.chain([&base.origin]).filter(|other| other.node != ballot.node));
            earlier.drain(..earlier.len().saturating_sub(PROPOSERS_MAX));
        }
        Accepted { ballot, origin: ballot, earlier }
    }

    /// Returns the ballots of the same state after it is re-proposed under `ballot`.
    pub fn repeated(&self, ballot: RegisterBallot) -> Accepted {
        Accepted { ballot, ..self.clone() }
    }

    /// Returns the ballots of the same state after its cluster has [dissolved](RegisterBallot::dissolved). If that
    /// cluster had `taken_over` the register, its own changes still have to outrank the state that it was given.
    pub fn dissolved(&self, taken_over: bool) -> Accepted {
        let mut ballot = self.ballot.dissolved();
        if taken_over && ballot != self.ballot {
            ballot.oldest |= DISSOLVED_AGAIN;
        }
        // The proposers have abandoned their requests, so none of them will look for its change.
        Accepted { ballot, origin: ballot, earlier: Vec::new() }
    }

    /// Returns whether the state includes the change proposed under `ballot`, which must be its proposer's latest
    /// change. Returns `None` if the answer is no longer known because too many other nodes have since changed the
    /// register.
    pub fn includes(&self, ballot: RegisterBallot) -> Option<bool> {
        let is_included = self.origin == ballot || self.earlier.contains(&ballot);
        // Only the lowest ballots are ever dropped from the list.
        let is_complete =
            self.earlier.len() < PROPOSERS_MAX || self.earlier.first().is_some_and(|first| *first < ballot);
        (is_included || is_complete).then_some(is_included)
    }

    /// Returns false if this state definitely does not build on the state `earlier`.
    pub fn may_follow(&self, earlier: &Accepted) -> bool {
        let is_later =
            |ballot: &RegisterBallot| ballot.node == earlier.origin.node && *ballot >= earlier.origin;
        self.earlier.iter().chain([&self.origin]).any(is_later) || self.includes(earlier.origin).is_none()
    }

    /// Returns whether the list of earlier changes is sorted and within the length limit. Only ballots decoded from
    /// untrusted bytes can fail this check.
    pub fn is_valid(&self) -> bool {
        self.earlier.len() <= PROPOSERS_MAX && self.earlier.is_sorted()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ballot(round: u64, node: u64) -> RegisterBallot {
        RegisterBallot { round, node: NodeId(node), ..RegisterBallot::default() }
    }

    #[test]
    fn a_state_includes_the_last_change_of_each_proposer() {
        let changes = [(1, 1), (2, 1), (3, 2), (5, 1), (8, 3)];
        let state = changes
            .iter()
            .fold(None, |base, &(round, node)| Some(Accepted::new(ballot(round, node), base.as_ref())));
        let state = state.expect("at least one change").repeated(ballot(9, 2));
        assert_eq!(state.earlier, [ballot(3, 2), ballot(5, 1)]);
        for (round, node) in [(3, 2), (5, 1), (8, 3)] {
            assert_eq!(state.includes(ballot(round, node)), Some(true));
        }
        for (round, node) in [(4, 2), (7, 1), (9, 2), (6, 4)] {
            assert_eq!(state.includes(ballot(round, node)), Some(false));
        }
    }

    #[test]
    fn dissolved_ballots_keep_their_order_below_all_others() {
        let of = |(newest, oldest, round)| RegisterBallot { newest, oldest, ..ballot(round, 1) };
        let ballots =
            [(1, 1, 9), (7, 2, 8), (7, 6, 7), (7, 7, 1), (7, 7, 2), (200_007, 7, 1), (200_007, 200_007, 0)];
        let dissolved = ballots.map(|it| of(it).dissolved());
        assert!(dissolved.is_sorted_by(|one, next| one < next));
        assert!(dissolved.iter().all(|&it| it < of((1, 1, 0)) && it.dissolved() == it));
    }

    #[test]
    fn the_outcome_of_a_change_dropped_from_the_list_is_unknown() {
        let last = PROPOSERS_MAX as u64 + 2;
        let state = (2..=last).fold(Accepted::new(ballot(1, 1), None), |base, round| {
            Accepted::new(ballot(round, round), Some(&base))
        });
        assert!(state.is_valid());
        assert_eq!(state.includes(ballot(1, 1)), None);
        assert_eq!(state.includes(ballot(2, 2)), Some(true));
        assert_eq!(state.includes(ballot(3, 9999)), Some(false));
    }
}
