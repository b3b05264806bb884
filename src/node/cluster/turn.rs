//! Decides which member proposes automatic layout changes.
//!
//! The first live member does, so that proposals rarely compete. However, a member counts as live even if its disk
//! hangs or if it reaches only a minority. The next members therefore take over when a change has been due for a while.

use crate::base::id::NodeId;
use crate::member::gossip::{Card, Join};
use crate::member::view::ClusterView;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;

/// The number of members that can take over from the first one.
const DEPUTIES: usize = 2;
/// The number of gossip rounds that a deputy leaves to each live member before it.
const ROUNDS: usize = 8;
/// The number of gossip rounds in which the members of a new process are expected to get ready.
const GATHERING: usize = 3;
/// A process that keeps restarting on an empty disk must not hold up other changes for more rounds than this.
const GATHERING_MAX: usize = 10;

/// A member's part in automatic changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The member proposes only what an operator has ordered.
    Manual,
    /// The member adds automatic changes to a change that has been ordered.
    Follows,
    /// The member proposes automatic changes.
    Leads,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Turn {
    layout: LayoutId,
    /// The number of gossip rounds for which a change to `layout` has been due.
    waited: usize,
    /// The number of gossip rounds for which this node still waits for more newcomers.
    gathering: usize,
    /// The number of consecutive rounds for which it has done so.
    gathered: usize,
}

impl Turn {
    /// Notes a node that has appeared. If it is new and names a host, the other members of its process are about to
    /// follow. Admitting it alone could move that host's whole share to it, and most of that share again afterwards.
    pub fn meet(&mut self, card: &Card, placement: Option<&Placement>) {
        let is_new = card.generation.count == 1 && placement.is_some_and(|it| it.member(card.node).is_none());
        if is_new && card.site.host.is_some() {
            self.gathering = GATHERING;
        }
    }

    /// Returns the role of member `me` in this gossip round. `is_due` tells whether an automatic change is needed.
    pub fn round(
        &mut self,
        me: NodeId,
        placement: &Placement,
        view: &ClusterView,
        is_due: impl Fn() -> bool,
    ) -> Role {
        self.gathered = if self.gathering > 0 { self.gathered + 1 } else { 0 };
        self.gathering = self.gathering.saturating_sub(1);
        if (1..=GATHERING_MAX).contains(&self.gathered) {
            return Role::Follows;
        }
        let before = placement.layout().nodes().take_while(|&node| node != me);
        let mut before = before.filter(|&node| view.usable(node)).take(DEPUTIES + 1).peekable();
        let Some(&first) = before.peek() else { return Role::Leads };
        let rank = before.count();
        let is_deputy = rank <= DEPUTIES && view.standing(first).join != Join::Manual;
        let is_waiting = is_deputy && self.layout == placement.id() && is_due();
        (self.layout, self.waited) = (placement.id(), if is_waiting { self.waited + 1 } else { 0 });
        if self.waited > ROUNDS * rank { Role::Leads } else { Role::Follows }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::gossip::Standing;
    use crate::node::testing::Bench;

    #[test]
    fn two_deputies_take_over_one_after_the_other() {
        let mut bench = Bench::new(6);
        bench.hear(NodeId(2), Standing { join: Join::Auto, ..Standing::default() });
        let Bench { placement, view, .. } = bench;
        // The view belongs to node 1, and only its peers count as usable.
        let leads_in = [2, 3, 4, 5].map(|node| {
            let mut turn = Turn::default();
            (0..99).find(|_| turn.round(NodeId(node), &placement, &view, || true) == Role::Leads)
        });
        assert_eq!(leads_in, [Some(0), Some(ROUNDS + 1), Some(2 * ROUNDS + 1), None]);
    }
}
