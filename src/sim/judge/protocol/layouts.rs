//! [`LayoutRules`]: checks that a node stands by its vote on the next layout, and refuses listings under an old one.

use std::format;

use crate::base::id::{OpId, Slot};
use crate::base::sorted::SortedMap;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::message::Message;
use crate::quorum::ballot::{Answer, Ballot};
use crate::ring::layout::LayoutId;
use crate::sim::judge::adoptions::check_vote;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;

#[derive(Clone, Debug, Default, Hash)]
pub struct LayoutRules {
    /// The latest vote of the node on each host.
    votes: SortedMap<usize, (LayoutId, Ballot)>,
    /// The latest listing that the node on each host has requested, with its first slot.
    listings: SortedMap<usize, (OpId, Slot)>,
}

impl LayoutRules {
    /// Checks a message that `node` has just sent to host `to`.
    pub fn sent(&mut self, to: usize, message: &Message, node: &Subject) -> Option<Finding> {
        match message {
            Message::Decision(decision) => self.voted(decision, node),
            Message::List { op, range } => {
                self.listings.insert(node.host, (*op, range.from.0));
                None
            }
            Message::Listed { op, page: Some(_) } => self.listed(to, *op, node),
            _ => None,
        }
    }

    fn voted(&mut self, &Decision { next, ballot, ref step }: &Decision, node: &Subject) -> Option<Finding> {
        let DecisionStep::Answer(Answer::Promised { remembers, .. } | Answer::Accepted { remembers }) = *step
        else {
            return None;
        };
        self.votes.insert(node.host, (next, ballot));
        let current = node.node.placement().filter(|it| it.id().next() == next)?.layout();
        let is_new = current.member(node.node.id())?.birth != node.node.birth();
        let deed = || format!("claimed to remember its votes on layout {}, but has a new disk", next.version);
        (remembers && is_new).then(|| node.finding("vote-forgotten", None, &deed()))
    }

    /// Checks that a node still has its open vote after it has rewritten its layout file.
    pub fn adopted(&self, node: &Subject) -> Option<Finding> {
        let &(next, ballot) = self.votes.get(&node.host).filter(|_| node.has_lost_nothing())?;
        check_vote(node.world, node.host, next, ballot)?;
        let deed =
            format!("dropped its vote on layout {}, although it has not adopted that layout", next.version);
        Some(node.finding("vote-forgotten", None, &deed))
    }

    fn listed(&self, to: usize, op: OpId, node: &Subject) -> Option<Finding> {
        let &(_, slot) = self.listings.get(&to).filter(|listing| listing.0 == op)?;
        // The request cannot have carried a newer layout than the one that its sender has now.
        let asker = Subject::on(to, node.world, node.ghost, node.stable).filter(Subject::has_lost_nothing)?;
        let (theirs, own) = (asker.node.placement()?, node.node.placement()?);
        let is_outdated = own.id().is_newer_than(theirs.id()) && !own.has_same_replicas(theirs, slot);
        let deed =
            || format!("listed slot {} for n{}, which does not know the slot's replicas", slot.0, to + 1);
        is_outdated.then(|| node.finding("outdated-listing", None, &deed()).on_host(to))
    }
}
