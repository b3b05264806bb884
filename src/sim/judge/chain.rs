//! The chain check verifies that each ballot of a register belongs to a single state and that each chosen state builds
//! on the previously chosen one.
//!
//! The check sees every proposal on the network, so it detects a fork even if no client happens to read both branches.
//! A proposal counts as chosen once a client receives an acknowledgement for the proposed value, so deletes, increments
//! and retries are not examined. If one node proposes two states in a row, a fork shows up only as a repeated revision.

use std::format;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::recent::keep_last;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::sim::judge::check::finding::{Check, Finding, Findings};

/// The number of proposals that the check remembers per register. The same limit applies to chosen states.
const KEPT: usize = 64;

#[derive(Clone, Debug, Default, Hash)]
pub struct Chains {
    /// The registers. Copies of a world share a register's record until one copy modifies it.
    registers: SortedMap<Bytes, Arc<Chain>>,
    chosen: u64,
    findings: Findings,
}

#[derive(Clone, Debug, Default, Hash)]
struct Chain {
    proposed: SortedMap<RegisterBallot, Arc<Siblings>>,
    /// The chosen states, by revision.
    chosen: SortedMap<u64, Arc<Siblings>>,
}

impl Chains {
    /// Records that a proposer has asked a replica to accept `state`.
    pub fn proposed(&mut self, key: &Bytes, state: &Arc<Siblings>, now: Instant) {
        let Some(ballot) = state.ballot() else { return };
        let chain = Arc::make_mut(self.registers.entry(key.clone()).or_default());
        let first = chain.proposed.entry(ballot).or_insert_with(|| state.clone());
        // A state keeps its ballot when a dissolved cluster renumbers it.
        if first.versions() != state.versions() && first.renumbered().versions() != state.versions() {
            let text = || format!("at {now}, two states of {key:?} were proposed under the same ballot");
            self.findings.add(|| Finding::new("ballot-reused", text()).key(key).at(now));
        }
        keep_last(&mut chain.proposed, KEPT);
    }

    /// Records that the write of `value` with `dot` has been acknowledged.
    pub fn acknowledged(&mut self, key: &Bytes, dot: Dot, value: &Bytes, now: Instant) {
        let Some(chain) = self.registers.get_mut(key).map(Arc::make_mut) else { return };
        let Some(state) = chain.proposal_of(dot, value) else { return };
        self.chosen += 1;
        if !chain.choose(dot.counter, state) {
            let text = || format!("at {now}, revision {} of {key:?} is on a fork", dot.counter);
            self.findings.add(|| Finding::new("forked", text()).key(key).at(now));
        }
    }

    /// Returns the result of the check, or `None` if nothing was proposed.
    pub fn check(&self) -> Option<Check> {
        let looked_at = format!("{} chosen states, each built on the previous one", self.chosen);
        (!self.registers.is_empty()).then(|| self.findings.clone().conclude("chain", looked_at))
    }
}

fn origin(state: &Siblings) -> Option<RegisterBallot> {
    state.accepted().map(|accepted| accepted.origin)
}

/// Returns whether the state `later` may have been built on the state `earlier`.
fn follows(earlier: &Siblings, later: &Siblings) -> bool {
    let (Some(one), Some(next)) = (earlier.accepted(), later.accepted()) else { return false };
    // A sweep may have removed the register, and with it the record of its earlier changes.
    let is_swept = earlier.clock().is_before(later.clock().floor());
    one.origin < next.origin && (is_swept || next.may_follow(one))
}

impl Chain {
    /// Returns the proposed state that holds `value` at `dot`, or `None` if there is no such state or its origin is
    /// ambiguous.
    fn proposal_of(&self, dot: Dot, value: &Bytes) -> Option<Arc<Siblings>> {
        let holds = |state: &&Arc<Siblings>| {
            state.versions().iter().any(|version| version.dot == dot && version.value.as_ref() == Some(value))
        };
        let mut states = self.proposed.values().filter(holds);
        let first = states.next()?;
        let is_clear =
            states.all(|other| origin(other) == origin(first)) && !self.may_be_reapplied(first, dot);
        is_clear.then(|| first.clone())
    }

    /// Returns whether the proposer of `state` may have applied its requests again after a rival's proposal. The write
    /// with `dot` may then lie in the middle of the new batch, where no proposal shows it.
    fn may_be_reapplied(&self, state: &Siblings, dot: Dot) -> bool {
        let Some(own) = origin(state) else { return false };
        let later = self.proposed.range((Excluded(own), Unbounded));
        later.skip_while(|(ballot, _)| ballot.node == own.node).any(|(ballot, next)| {
            ballot.node == own.node
                && origin(next) == Some(*ballot)
                && next.versions().iter().any(|version| version.dot.counter > dot.counter)
        })
    }

    /// Adds a chosen state. Returns whether it fits between its neighbours.
    fn choose(&mut self, revision: u64, state: Arc<Siblings>) -> bool {
        let before = self.chosen.range(..revision).next_back();
        let after = self.chosen.range((Excluded(revision), Unbounded)).next();
        let fits = self.chosen.get(&revision).is_none_or(|same| origin(same) == origin(&state))
            && before.is_none_or(|(_, before)| follows(before, &state))
            && after.is_none_or(|(_, after)| follows(&state, after));
        self.chosen.insert(revision, state);
        keep_last(&mut self.chosen, KEPT);
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::ballot::Accepted;
    use crate::causal::dot::Write;
    use crate::causal::register::ACTOR;

    /// Makes `node` propose `value` on top of `base`, with a revision above `round`, and acknowledges the write.
    fn change(chains: &mut Chains, base: &Siblings, (node, round): (u64, u64), value: &str) -> Arc<Siblings> {
        let (key, value, mut state) = (Bytes::from("key"), Bytes::from(value), base.clone());
        let write = Write { actor: ACTOR, above: round, stamp: WallTime(0), id: None };
        let dot = state.put(write, None, Some(value.clone()));
        let ballot = RegisterBallot { node: NodeId(node), round, ..RegisterBallot::default() };
        state.accept(Accepted::new(ballot, base.accepted()));
        let state = Arc::new(state);
        chains.proposed(&key, &state, Instant::ZERO);
        chains.acknowledged(&key, dot, &value, Instant::ZERO);
        state
    }

    fn kinds(chains: &Chains) -> std::vec::Vec<&'static str> {
        chains.check().expect("there are proposals").findings.iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_state_must_build_on_the_previous_one_and_have_its_own_ballot() {
        let mut chains = Chains::default();
        let first = change(&mut chains, &Siblings::default(), (1, 1), "a");
        let second = change(&mut chains, &first, (2, 2), "b");
        let (mut forked, mut reused) = (chains.clone(), chains.clone());
        change(&mut chains, &second, (3, 3), "c");
        change(&mut forked, &first, (3, 3), "c");
        change(&mut reused, &first, (2, 2), "c");
        assert!(kinds(&chains).is_empty());
        assert_eq!((kinds(&forked), kinds(&reused)), (["forked"].into(), ["ballot-reused"].into()));
    }
}
