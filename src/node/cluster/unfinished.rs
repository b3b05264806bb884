//! Finishes a decision on the next layout that its proposer has abandoned.
//!
//! A proposer may stop, or an operator may withdraw an order, after voters have accepted a layout. That layout may
//! already be decided, so the next proposal would have to adopt it. If the next proposal came months later, it could
//! remove a member that had long since returned. A voter therefore completes the decision within a few rounds.

use crate::base::id::NodeId;
use crate::member::view::ClusterView;
use crate::quorum::ballot::{Ballot, Vote};
use crate::ring::layout::Layout;

/// The number of gossip rounds without a new ballot after which the first live member takes over.
const PATIENCE: usize = 8;
/// The number of further rounds that a voter leaves to each live member before it.
const STAGGER: usize = 2;

#[derive(Clone, Debug, Default, Hash)]
pub struct Unfinished {
    /// The latest ballot that this node has seen as a voter.
    ballot: Ballot,
    /// The number of gossip rounds for which this node has held an accepted layout without seeing a new ballot.
    waited: usize,
}

impl Unfinished {
    /// Returns the accepted successor of the `current` layout if member `me` should propose it in this gossip round.
    pub fn round(
        &mut self,
        me: NodeId,
        current: &Layout,
        vote: &Vote<Layout>,
        view: &ClusterView,
    ) -> Option<Layout> {
        let accepted = vote.accepted().filter(|next| next.id().is_next_of(current.id()));
        let is_idle = accepted.is_some() && vote.promised() == self.ballot;
        *self = Unfinished { ballot: vote.promised(), waited: if is_idle { self.waited + 1 } else { 0 } };
        let before = || current.nodes().take_while(|&node| node != me).filter(|&node| view.usable(node));
        accepted.filter(|_| self.waited > PATIENCE + STAGGER * before().count()).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;
    use crate::quorum::ballot::Ask;

    #[test]
    fn members_take_over_one_after_another() {
        let bench = Bench::new(3);
        let current = bench.placement.layout();
        let next = current.next(current.n, current.members().to_vec(), [].into()).expect("a valid layout");
        let mut vote = Vote::default();
        vote.reply(Ballot::default(), Ask::Accept(next), true);
        // The view lists n2 and n3 as live.
        let waits = [2, 3].map(|me| {
            let mut unfinished = Unfinished::default();
            (0..99).find(|_| unfinished.round(NodeId(me), current, &vote, &bench.view).is_some())
        });
        assert_eq!(waits, [Some(PATIENCE), Some(PATIENCE + STAGGER)]);
    }
}
