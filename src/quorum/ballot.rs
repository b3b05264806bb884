//! Majority agreement on a single value: single-decree Paxos (Lamport, "Paxos Made Simple", 2001). The members of a
//! layout use this algorithm to decide on the next layout.
//!
//! A proposer first asks every voter to promise to ignore lower ballots. Each voter also reports the value it has
//! already accepted, if any. Once it has promises from a majority, the proposer asks the voters to accept the
//! highest-ballot value reported, or its own value if none was reported. A value is decided once a majority has
//! accepted it under the same ballot, because the proposer of every later ballot will learn of that value.
//!
//! A voter that has lost its disk no longer knows what it promised or accepted, so a majority must consist of voters
//! that remember all their votes. Any two such majorities share a voter that remembered its votes both times. Replies
//! from all voters also suffice: the decision is then safe even if a minority of them have lost their disks.

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;

/// A number that identifies an attempt to reach a decision. No two nodes ever use the same ballot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Ballot {
    pub round: u64,
    pub node: NodeId,
}

/// The state that a voter must persist before replying.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Vote<T> {
    /// The lowest ballot that the voter will still consider.
    promised: Ballot,
    accepted: Option<(Ballot, T)>,
}

impl<T> Default for Vote<T> {
    fn default() -> Vote<T> {
        Vote { promised: Ballot::default(), accepted: None }
    }
}

/// A request that a proposer sends to every voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Ask<T> {
    Promise,
    Accept(T),
}

/// A voter's reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Answer<T> {
    Promised {
        accepted: Option<(Ballot, T)>,
        /// Whether the voter remembers all its earlier votes.
        remembers: bool,
    },
    Accepted {
        remembers: bool,
    },
    /// The voter has promised to ignore all ballots below the given one.
    Refused(Ballot),
}

impl<T: Clone> Vote<T> {
    pub fn promised(&self) -> Ballot {
        self.promised
    }

    /// Returns the value that the voter has accepted, if any.
    pub fn accepted(&self) -> Option<&T> {
        self.accepted.as_ref().map(|(_, value)| value)
    }

    /// Returns the voter's reply to a proposer. The caller must persist the updated vote before sending the reply.
    /// `remembers` is false if the voter may have lost earlier votes.
    pub fn reply(&mut self, ballot: Ballot, ask: Ask<T>, remembers: bool) -> Answer<T> {
        if ballot < self.promised {
            return Answer::Refused(self.promised);
        }
        self.promised = ballot;
        match ask {
            Ask::Promise => Answer::Promised { accepted: self.accepted.clone(), remembers },
            Ask::Accept(value) => {
                self.accepted = Some((ballot, value));
                Answer::Accepted { remembers }
            }
        }
    }
}

/// One attempt to reach a decision.
#[derive(Clone, Debug, Hash)]
pub struct Proposal<T> {
    pub ballot: Ballot,
    voters: usize,
    value: T,
    /// The highest ballot among the accepted values reported by voters.
    highest: Option<Ballot>,
    is_promised: bool,
    /// The voters that have replied in the current phase.
    replied: SortedSet<NodeId>,
    /// How many of those voters remember all their earlier votes.
    remembering: usize,
}

/// A proposer's next step after receiving a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next<T> {
    Wait,
    /// Ask every voter to accept this value.
    Ask(T),
    Decided(T),
    /// The proposal has been pre-empted by a higher ballot.
    Outbid(Ballot),
}

impl<T: Clone> Proposal<T> {
    pub fn new(ballot: Ballot, voters: usize, value: T) -> Proposal<T> {
        let (highest, replied) = (None, SortedSet::new());
        Proposal { ballot, voters, value, highest, is_promised: false, replied, remembering: 0 }
    }

    /// Handles a voter's reply to this proposal.
    pub fn take(&mut self, voter: NodeId, reply: Answer<T>) -> Next<T> {
        let remembers = match reply {
            Answer::Refused(ballot) => return Next::Outbid(ballot),
            Answer::Promised { accepted, remembers } if !self.is_promised => {
                if let Some((ballot, value)) = accepted.filter(|(ballot, _)| Some(*ballot) > self.highest) {
                    (self.highest, self.value) = (Some(ballot), value);
                }
                remembers
            }
            Answer::Accepted { remembers } if self.is_promised => remembers,
            Answer::Promised { .. } | Answer::Accepted { .. } => return Next::Wait,
        };
        self.remembering += usize::from(self.replied.insert(voter) && remembers);
        let majority = self.voters / 2 + 1;
        if self.remembering < majority && self.replied.len() < self.voters {
            return Next::Wait;
        }
        self.remembering = 0;
        self.replied.clear();
        if core::mem::replace(&mut self.is_promised, true) {
            Next::Decided(self.value.clone())
        } else {
            Next::Ask(self.value.clone())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;
    use core::assert_matches;
    use proptest::prelude::*;

    const VOTERS: u64 = 5;

    #[test]
    fn a_majority_decides_and_a_later_proposer_learns_the_decision() {
        let mut votes: Vec<Vote<u8>> = vec![Vote::default(); 3];
        let mut propose = |round, value, voters: &[usize]| {
            let ballot = Ballot { round, node: NodeId(round) };
            let mut proposal = Proposal::new(ballot, 3, value);
            let mut ask = Ask::Promise;
            loop {
                let mut next = Next::Wait;
                for &voter in voters {
                    let reply = votes[voter].reply(ballot, ask.clone(), true);
                    match proposal.take(NodeId(voter as u64), reply) {
                        Next::Wait => {}
                        decided => next = decided,
                    }
                }
                match next {
                    Next::Ask(value) => ask = Ask::Accept(value),
                    next => return next,
                }
            }
        };
        assert_eq!(propose(2, 7, &[0]), Next::Wait, "one vote out of three should not be a majority");
        assert_eq!(propose(3, 8, &[0, 1]), Next::Decided(8));
        assert_eq!(propose(4, 9, &[1, 2]), Next::Decided(8));
        assert_matches!(propose(1, 9, &[1, 2]), Next::Outbid(ballot) if ballot.round == 4);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        /// Several proposers compete. Messages are delayed, lost and reordered.
        #[test]
        fn at_most_one_value_is_decided(schedule in proptest::collection::vec((any::<u8>(), any::<u8>()), 0..400)) {
            let mut votes: Vec<Vote<u64>> = vec![Vote::default(); VOTERS as usize];
            let mut proposals: Vec<Proposal<u64>> = Vec::new();
            let mut asks: Vec<(usize, u64, Ask<u64>)> = Vec::new();
            let mut replies: Vec<(usize, u64, Answer<u64>)> = Vec::new();
            let mut decided = SortedSet::new();
            let mut remembers = vec![true; VOTERS as usize];
            for (what, which) in schedule {
                let which = usize::from(which);
                match what % 8 {
                    0 => {
                        let round = proposals.len() as u64 / 2 + 1;
                        let ballot = Ballot { round, node: NodeId(proposals.len() as u64) };
                        asks.extend((0..VOTERS).map(|voter| (proposals.len(), voter, Ask::Promise)));
                        proposals.push(Proposal::new(ballot, VOTERS as usize, proposals.len() as u64));
                    }
                    // Two of five voters may lose their disks.
                    5 if which < 6 => {
                        (votes[which % 2], remembers[which % 2]) = (Vote::default(), false);
                    }
                    1..=4 if !asks.is_empty() => {
                        let (of, voter, ask) = asks.swap_remove(which % asks.len());
                        let reply = votes[voter as usize].reply(proposals[of].ballot, ask, remembers[voter as usize]);
                        replies.push((of, voter, reply));
                    }
                    _ if !replies.is_empty() => {
                        let (of, voter, reply) = replies.swap_remove(which % replies.len());
                        match proposals[of].take(NodeId(voter), reply) {
                            Next::Ask(value) => {
                                asks.extend((0..VOTERS).map(|voter| (of, voter, Ask::Accept(value))));
                            }
                            Next::Decided(value) => drop(decided.insert(value)),
                            Next::Wait | Next::Outbid(_) => {}
                        }
                    }
                    _ => {}
                }
            }
            prop_assert!(decided.len() <= 1, "{decided:?}");
        }
    }
}
