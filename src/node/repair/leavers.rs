//! [`Leavers`]: the former members that have left in good order.
//!
//! A layout change moves a leaver's slots but not its hints, which may hold the only copies of acknowledged writes. A
//! [sweep](crate::node::repair::tombstones) would declare those writes deleted, so it waits for a leaver that falls
//! silent with hints, until the leaver is [forgotten](crate::member::departed).

use alloc::collections::BTreeSet;

use crate::base::id::NodeId;
use crate::member::view::ClusterView;
use crate::ring::history::History;

#[derive(Clone, Debug, Default, Hash)]
pub struct Leavers(BTreeSet<NodeId>);

impl Leavers {
    /// Records the nodes that have left between the layouts `before` and `after`.
    pub fn note(&mut self, before: &History, after: &History, view: &ClusterView) {
        let has_left = |&node: &NodeId| {
            before.id().founding == after.id().founding
                && after.newest().member(node).is_none()
                && !after.layouts().iter().any(|layout| layout.is_lost(node))
                && view.generation(node).is_some()
        };
        self.0 = before.newest().nodes().chain(self.0.iter().copied()).filter(has_left).collect();
    }

    /// Returns the leavers whose last heartbeat reported hints, except those whose disks have since been replaced.
    pub fn with_hints(&self, view: &ClusterView) -> impl Iterator<Item = NodeId> {
        self.0.iter().copied().filter(|&node| view.keepers().includes(node) && !is_replaced(node, view))
    }
}

/// Returns whether `node` is silent and another node responds at its address.
fn is_replaced(node: NodeId, view: &ClusterView) -> bool {
    let members = view.members();
    let silent = members.iter().find(|(card, _)| card.node == node && !view.usable(node));
    silent.is_some_and(|(old, _)| {
        members.iter().any(|(card, _)| card.address == old.address && view.usable(card.node))
    })
}
