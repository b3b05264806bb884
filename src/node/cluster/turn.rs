//! Decides which member proposes automatic layout changes.
//!
//! The first live member does, so that proposals rarely compete. However, a member counts as live even if its disk
//! hangs or if it reaches only a minority. The next members therefore take over when a change has been due for a while.

use crate::base::id::NodeId;
use crate::member::gossip::Join;
use crate::member::view::ClusterView;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;

/// The number of members that can take over from the first one.
const DEPUTIES: usize = 2;
/// The number of gossip rounds that a deputy leaves to each live member before it.
const ROUNDS: usize = 8;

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
}

impl Turn {
    /// Returns the role of member `me` in this gossip round. `is_due` tells whether an automatic change is needed.
    pub fn round(
        &mut self,
        me: NodeId,
        placement: &Placement,
        view: &ClusterView,
        is_due: impl Fn() -> bool,
    ) -> Role {
        let before = placement.layout().nodes().take_while(|&node| node != me);
        let mut before = before.filter(|&node| view.usable(node)).take(DEPUTIES + 1).peekable();
        let Some(&first) = before.peek() else { return Role::Leads };
        let rank = before.count();
        let is_deputy = rank <= DEPUTIES && view.standing(first).join != Join::Manual;
        let is_waiting = is_deputy && self.layout == placement.id() && is_due();
        *self = Turn { layout: placement.id(), waited: if is_waiting { self.waited + 1 } else { 0 } };
        if self.waited > ROUNDS * rank { Role::Leads } else { Role::Follows }
    }
}
