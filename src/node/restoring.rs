//! Tells from a node's gossip whether it is repairing its disk or merely fetching the slots that it has gained.

use crate::base::id::NodeId;
use crate::member::gossip::TransferProgress;
use crate::member::view::ClusterView;
use crate::ring::placement::Placement;

/// Returns whether a node is fetching data that it should already have: it reports damage, or a transfer although it
/// has gained no slot or has received all that it has gained.
pub fn is_restoring(node: NodeId, placement: &Placement, view: &ClusterView) -> bool {
    let standing = view.standing(node);
    let has_all = placement.slots_to_fetch(node) == 0 || standing.whole == placement.id();
    standing.transfer.is_some_and(|progress| has_all || progress == TransferProgress::DAMAGED)
}

/// Returns whether a node refuses reads because it is rebuilding its disk. One with a damaged table refuses only a few.
pub fn is_rebuilding(node: NodeId, placement: &Placement, view: &ClusterView) -> bool {
    view.standing(node).transfer != Some(TransferProgress::DAMAGED) && is_restoring(node, placement, view)
}
