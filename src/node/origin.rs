//! [`Origin`]: keeps a node that has lost its layouts out of a second cluster of the same name.
//!
//! Such a node would adopt the first layout that it hears of. If that layout came from a wiped founder's new cluster,
//! the node's data would later be [handed over](crate::node::dissolve) as new writes, which doubles counters and
//! resurrects deleted keys. The record of the node's last transfer still names the cluster that the data came from.

use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::node::fact::Fact;
use crate::ring::layout::LayoutId;

/// The cluster that this node's data came from. The default value excludes no other cluster.
#[derive(Clone, Debug, Default, Hash)]
pub struct Origin {
    founding: u32,
    /// The peers from the previous run that may still have that cluster's layouts.
    awaited: SortedSet<NodeId>,
    /// The end of the wait, because those peers may be gone for good.
    until: Instant,
    is_reported: bool,
}

impl Origin {
    /// Waits for one of `peers` to bring back the cluster of `received`, the layout of this node's last transfer.
    pub fn new(received: LayoutId, peers: impl Iterator<Item = NodeId>, until: Instant) -> Origin {
        Origin { founding: received.founding, awaited: peers.collect(), until, is_reported: false }
    }

    /// Records that `from` has `layout`, and returns whether a node without layouts must ignore its frame. Ignoring
    /// only the layouts would not be enough, because the node would still store the other cluster's writes.
    pub fn excludes(&mut self, from: NodeId, layout: LayoutId, now: Instant) -> bool {
        let is_foreign = layout.version > 0 && layout.founding != self.founding;
        if is_foreign || layout.version == 0 {
            self.awaited.remove(&from);
        }
        is_foreign && !self.awaited.is_empty() && now < self.until
    }

    /// Returns the fact for the first ignored frame only, so that an hour of gossip does not flood the log.
    pub fn report(&mut self) -> Option<Fact> {
        (!core::mem::replace(&mut self.is_reported, true)).then_some(Fact::OriginAwaited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_cluster_is_excluded_only_while_a_peer_may_bring_back_the_first() {
        let [own, other] = [1, 2].map(|founding| LayoutId { founding, version: 2 });
        let mut origin = Origin::new(own, (2..=4).map(NodeId), Instant(9));
        let mut excludes = |node, layout, now| origin.excludes(NodeId(node), layout, Instant(now));
        assert!(!excludes(3, own, 0) && !excludes(4, LayoutId::default(), 0));
        assert!(excludes(2, other, 8));
        assert!(!excludes(2, other, 9), "the wait should have ended");
        assert!(!excludes(3, other, 8), "no peer is left to wait for");
    }
}
