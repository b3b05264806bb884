//! The protocol by which the replicas of a register agree on its state: CASPaxos (Rystsov, "CASPaxos: Replicated State
//! Machines without logs", 2018).
//!
//! There is no leader and no log. Any node can be the *proposer* of a change:
//!
//! 1. The proposer asks the replicas to ignore all ballots below its own ([`RegisterAsk::Promise`]). Each replica also
//!    reports the state that it has accepted.
//! 2. Once it has promises from a majority, the proposer takes the reported state with the highest ballot, applies the
//!    change, and asks the replicas to accept the new state ([`RegisterAsk::Accept`]). A state is *chosen* once a
//!    majority has accepted it.
//!
//! A replica that accepts a state implicitly makes a promise for the same proposer's next ballot. A proposer that makes
//! several changes in a row therefore performs the first step only once.
//!
//! A read asks for the accepted states ([`RegisterAsk::Look`]). If a majority has accepted a state under the same
//! ballot, the read returns that state. (If a newer state had been chosen before the read began, a replica in that
//! majority would have reported it.)
//!
//! **Copied states.** Through repair or a transfer, a replica may receive a state whose ballot is higher than that of
//! its current state. The received state may have been chosen, so the replica adopts it and reports it to proposers.
//! However, the replica did not vote for that state, so the copy does not count towards a read's majority.
//!
//! During a layout change, a majority of each replica set is required.

use alloc::sync::Arc;

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::limits::{Mask, PerReplica};
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;
use crate::quorum::need::{Need, Replicas};

/// A request to one of a register's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum RegisterAsk {
    Look,
    /// "Ignore all lower ballots, and report your state."
    Promise(RegisterBallot),
    /// "Accept this state under the ballot it contains."
    Accept(Arc<Siblings>),
}

impl RegisterAsk {
    /// Returns the ballot on which the replica is asked to vote.
    pub fn ballot(&self) -> Option<RegisterBallot> {
        match self {
            RegisterAsk::Look => None,
            RegisterAsk::Promise(ballot) => Some(*ballot),
            RegisterAsk::Accept(state) => state.ballot(),
        }
    }
}

/// A replica's reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum RegisterAnswer {
    Holds {
        state: Arc<Siblings>,
        /// Whether the replica voted for the state, as opposed to receiving a copy. If the state is empty: whether
        /// the replica knows that every version below the state's floor has been deleted.
        is_vote: bool,
    },
    Accepted,
    /// The replica has promised to ignore all ballots below the given one.
    Refused(RegisterBallot),
    /// The replica cannot currently vote.
    Unable,
}

/// A record that a replica keeps alongside a register's state. Most registers need no such record, because the state
/// itself implies a promise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Promise {
    /// The lowest ballot that the replica will still consider.
    pub least: RegisterBallot,
    /// The ballot of the last state copied to the replica.
    pub copied: RegisterBallot,
}

impl Promise {
    /// Returns the record after its cluster has [dissolved](RegisterBallot::dissolved).
    pub fn dissolved(self) -> Promise {
        Promise { least: self.least.dissolved(), copied: self.copied.dissolved() }
    }

    /// Returns the reply of a replica whose current state is `held`. If the reply is [`RegisterAnswer::Accepted`], the
    /// new state replaces `held`. All changes must be durable before the reply leaves the node.
    pub fn reply(&mut self, held: &Arc<Siblings>, ask: &RegisterAsk) -> RegisterAnswer {
        let own = held.ballot();
        // The record of a copy is written before the copy itself, so `held` may still be an older copy.
        let is_vote = own.is_none_or(|own| own > self.copied);
        let least = self.least.max(own.map_or_default(RegisterBallot::next));
        match ask {
            RegisterAsk::Look => RegisterAnswer::Holds { state: held.clone(), is_vote },
            RegisterAsk::Promise(ballot) if *ballot < least => RegisterAnswer::Refused(least),
            RegisterAsk::Promise(ballot) => {
                self.least = *ballot;
                RegisterAnswer::Holds { state: held.clone(), is_vote }
            }
            RegisterAsk::Accept(state) => {
                let Some(ballot) = state.ballot() else { return RegisterAnswer::Unable };
                let is_known = own == Some(ballot);
                // Whether the key has been deleted and its tombstone removed since the state was proposed.
                let is_swept = own.is_none() && held.knows(state);
                if is_known && is_vote {
                    return RegisterAnswer::Accepted;
                }
                if ballot < self.least || !is_known && ballot < least || is_swept {
                    return RegisterAnswer::Refused(least.max(ballot));
                }
                if is_known {
                    self.copied = RegisterBallot::default();
                }
                RegisterAnswer::Accepted
            }
        }
    }
}

/// The replies to a single request.
#[derive(Clone, Debug, Hash)]
pub struct Poll {
    replicas: Replicas,
    need: Need,
    held: PerReplica<(NodeId, Arc<Siblings>, bool)>,
    accepted: Mask,
    refused: Mask,
    /// The highest ballot reported in any rejection.
    outbid: RegisterBallot,
    /// The series below which a replica knows that every version has been deleted.
    swept: u32,
}

impl Poll {
    /// Creates an empty poll. `need` is the condition for a majority of the `replicas`.
    pub fn new(replicas: Replicas, need: Need) -> Poll {
        let (held, outbid) = (PerReplica::new(), RegisterBallot::default());
        Poll { replicas, need, held, accepted: 0, refused: 0, outbid, swept: 0 }
    }

    /// Records a replica's reply.
    pub fn take(&mut self, node: NodeId, answer: RegisterAnswer) {
        let bit = self.replicas.bit(node);
        if bit & !self.replied() == 0 {
            return;
        }
        match answer {
            RegisterAnswer::Holds { state, is_vote } => {
                if state.is_empty() && is_vote {
                    self.swept = self.swept.max(state.clock().floor());
                }
                let is_vote = is_vote || state.is_empty();
                self.held.push((node, state, is_vote));
                self.discard_swept();
            }
            RegisterAnswer::Accepted => self.accepted |= bit,
            RegisterAnswer::Refused(ballot) => {
                self.refused |= bit;
                self.outbid = self.outbid.max(ballot);
            }
            // The request will be resent to the replica.
            RegisterAnswer::Unable => {}
        }
    }

    /// Counts the votes for `state` that `look` has found. If the voters were asked again, they might have accepted a
    /// later state by then, and refuse.
    pub fn inherit_votes(&mut self, look: &Poll, state: &Siblings) {
        if self.replicas == look.replicas {
            self.accepted |= look.holders(|held, is_vote| is_vote && held.ballot() == state.ballot());
        }
    }

    /// Treats values that another replica knows to be deleted as missing. A restored or repaired disk can bring such a
    /// value back, and its ballot would beat the missing state, which has none.
    fn discard_swept(&mut self) {
        let missing = Siblings::missing(self.swept);
        for (_, state, is_vote) in &mut self.held {
            if state.ballot().is_some() && !state.is_deleted() && state.yields_to(&missing) {
                (*state, *is_vote) = (Arc::new(missing.clone()), true);
            }
        }
    }

    fn holders(&self, counts: impl Fn(&Siblings, bool) -> bool) -> Mask {
        let holders = self.held.iter().filter(|(_, state, is_vote)| counts(state, *is_vote));
        holders.fold(0, |mask, (node, ..)| mask | self.replicas.bit(*node))
    }

    fn replied(&self) -> Mask {
        self.holders(|_, _| true) | self.accepted | self.refused
    }

    /// Returns the replicas that have not replied yet.
    pub fn waits_for(&self) -> PerReplica<NodeId> {
        let replied = self.replied();
        self.replicas.nodes().iter().copied().filter(|&node| self.replicas.bit(node) & replied == 0).collect()
    }

    /// Returns the replicas that have replied.
    pub fn heard(&self) -> PerReplica<NodeId> {
        self.replicas.nodes().iter().copied().filter(|node| !self.waits_for().contains(node)).collect()
    }

    /// Returns the state that a majority has accepted under the same ballot.
    pub fn agreed(&self) -> Option<Arc<Siblings>> {
        self.majority().map(|(state, _)| self.with_highest_floor(state))
    }

    /// Returns the state accepted by a majority under the same ballot, together with the replicas that accepted it.
    fn majority(&self) -> Option<(&Arc<Siblings>, Mask)> {
        let voted = self.held.iter().filter(|(.., is_vote)| *is_vote).find_map(|(_, state, _)| {
            let ballot = state.ballot();
            let voters = self.holders(|other, is_vote| is_vote && other.ballot() == ballot);
            self.need.met(voters).then_some((state, voters))
        });
        voted.or_else(|| self.swept_deletion())
    }

    /// Returns the newest state of a majority if it is a deletion that a sweep has removed from some replicas. Those
    /// replicas refuse to accept it again, and need not: the sweep has shown that every replica had it.
    fn swept_deletion(&self) -> Option<(&Arc<Siblings>, Mask)> {
        let (_, newest, _) = self.held.iter().max_by_key(|(_, state, _)| state.ballot())?;
        let [deletion] = newest.versions() else { return None };
        let has_swept = |state: &Siblings| state.ballot().is_none() && state.clock().covers(deletion.dot);
        let witnesses = self.holders(|state, _| has_swept(state) || state.versions() == newest.versions());
        let is_swept = deletion.value.is_none() && self.held.iter().any(|(_, state, _)| has_swept(state));
        (is_swept && self.need.met(witnesses)).then_some((newest, witnesses))
    }

    /// Returns `state` with its floor raised to the highest floor reported by any replica. Once a deleted register has
    /// been removed, this floor is the only evidence that the register ever existed.
    fn with_highest_floor(&self, state: &Arc<Siblings>) -> Arc<Siblings> {
        let floor = self.held.iter().map(|(_, state, _)| state.clock().floor()).max().unwrap_or(0);
        let mut state = state.clone();
        if floor > state.clock().floor() {
            Arc::make_mut(&mut state).raise_floor(floor);
        }
        state
    }

    /// Returns the newest state reported by any replica, provided that a majority has replied.
    pub fn newest(&self) -> Option<Arc<Siblings>> {
        if !self.need.met(self.holders(|_, _| true)) {
            return None;
        }
        let (_, newest, _) = self.held.iter().max_by_key(|(_, state, _)| state.ballot())?;
        Some(self.with_highest_floor(newest))
    }

    /// Returns whether a majority has accepted the proposed state.
    pub fn is_chosen(&self) -> bool {
        self.need.met(self.accepted)
    }

    /// Returns whether `node` has accepted the proposed state.
    pub fn has_accepted(&self, node: NodeId) -> bool {
        self.accepted & self.replicas.bit(node) != 0
    }

    /// Returns the number of replicas that have accepted the proposed state. If the replicas were asked for their
    /// states, counts those that have accepted the majority's state.
    pub fn acks(&self) -> u8 {
        (self.accepted | self.majority().map_or(0, |(_, voters)| voters)).count_ones() as u8
    }

    /// Returns the number of replicas for which `is_usable` returns true, and the number needed for a majority.
    pub fn usable(&self, is_usable: impl Fn(NodeId) -> bool) -> (u8, u8) {
        (self.need.have(self.replicas.mask(is_usable)), self.need.count())
    }

    /// Returns the number of replicas that have replied without refusing, and the number needed for a majority.
    pub fn count(&self) -> (u8, u8) {
        (self.need.have(self.replied() & !self.refused), self.need.count())
    }

    /// Returns the highest ballot reported in any rejection, even if a majority has agreed.
    pub fn highest_refusal(&self) -> RegisterBallot {
        self.outbid
    }

    /// Returns the highest ballot reported in any rejection, or `None` if the remaining replicas can still form a
    /// majority. Among the replicas that have not replied, only those for which `may_reply` returns true count.
    pub fn outbid(&self, may_reply: impl Fn(NodeId) -> bool) -> Option<RegisterBallot> {
        let left = || (self.replied() | self.replicas.mask(may_reply)) & !self.refused;
        (self.refused != 0 && !self.need.met(left())).then_some(self.outbid)
    }
}

#[cfg(test)]
mod tests;
