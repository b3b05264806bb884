//! Forces a new layout after at least half of the members have been lost.
//!
//! Without a majority, the remaining members cannot decide on a layout. An operator can instead declare that the
//! missing nodes are gone for good. One member then creates the next layout unilaterally, and data is rebalanced just
//! as it is after the loss of any member. Writes held only by the missing nodes are lost.
//!
//! The missing nodes may have decided on later layouts and may even come back. The version of a forced layout therefore
//! skips far ahead ([`History::forced`]), so that returning nodes adopt the forced layout and learn that they have been
//! removed.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::member::gossip::Card;
use crate::member::view::ClusterView;
use crate::node::cluster::plan;
use crate::ring::history::History;
use crate::ring::layout::{Layout, Member};
use crate::ring::placement::Placement;

/// Returns the sorted list of nodes that `me` may exclude by forcing a layout. The list is empty if the live members
/// can decide on a layout in the usual way.
pub fn missing(me: NodeId, history: &History, view: &ClusterView) -> Vec<NodeId> {
    let (layout, is_up) = (history.newest(), |node| node == me || view.usable(node));
    let voters =
        view.members().into_iter().filter(|(card, _)| is_up(card.node) && has_vote(card, layout, view));
    if 2 * voters.count() > layout.members().len() || layout.nodes().all(is_up) {
        return Vec::new();
    }
    history.nodes().into_iter().filter(|&node| !is_up(node) && !layout.is_lost(node)).collect()
}

/// Returns whether a node counts towards a majority. A member that may have forgotten its votes does not.
pub fn has_vote(card: &Card, layout: &Layout, view: &ClusterView) -> bool {
    !view.standing(card.node).has_lost_vote
        && layout.member(card.node).is_some_and(|member| member.birth == card.birth)
}

/// Returns the layout whose survivors `me` would keep, or `None` if `me` may not force a layout. If a change replaces
/// all members and all the new ones are gone, only a departing member can bring the cluster back.
pub fn basis<'a>(gone: &[NodeId], me: NodeId, history: &'a History) -> Option<&'a Layout> {
    let is_gone = |node| gone.contains(&node) || history.newest().is_lost(node);
    let layout = history.layouts().iter().rfind(|layout| !layout.nodes().all(is_gone))?;
    layout.member(me).filter(|_| !is_gone(me)).map(|_| layout)
}

/// Returns the layouts with the `gone` nodes removed, or `None` if `gone` differs from the [`missing`] nodes.
pub fn without(gone: &[NodeId], me: NodeId, placement: &Placement, view: &ClusterView) -> Option<History> {
    let history = placement.history();
    if gone.is_empty() || gone != missing(me, history, view) {
        return None;
    }
    let layout = history.newest();
    let stays = |member: &&Member| !gone.contains(&member.node) && !layout.is_lost(member.node);
    let members = basis(gone, me, history)?.members().iter().filter(stays).cloned().collect();
    let next = layout.next(layout.n, members, [layout.lost(), gone].concat()).ok()?;
    history
        .forced(plan::pinned(next, me, placement, view), me)
        .filter(|forced| Placement::during(forced, Some(placement)).is_some())
}
