//! Determines which members watch each other. In a small cluster, every member watches all the others. In a large
//! cluster, that approach would require too many messages, so each member is watched only by its nearest neighbours on
//! a ring of hashed IDs. Every node computes the same ring. The watchers' observations spread to the other members as
//! rumours.

use alloc::vec::Vec;

use crate::base::checksum::mix;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;

/// The number of members that watch each node. A node can be declared down only if at least two of these members are
/// up.
pub const WATCHED: usize = 8;
/// In each direction on the ring, a node watches members that are down, and looks past those that it suspects, only
/// within this distance. This bounds the cost of a round even if almost all members are down.
const DOWN_DISTANCE_MAX: usize = 64;
const PLACE_SEED: u64 = 0x7761_7463_6865_7231;

/// The set of all members, in ring order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ring(SortedSet<(u64, NodeId)>);

fn place(node: NodeId) -> (u64, NodeId) {
    (mix(PLACE_SEED, node.0), node)
}

impl Ring {
    pub fn insert(&mut self, node: NodeId) {
        self.0.insert(place(node));
    }

    pub fn remove(&mut self, node: NodeId) {
        self.0.remove(&place(node));
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the members that `me` watches, sorted by ID. They are its nearest neighbours in both directions on the
    /// ring. Neighbours that are `down` do not count towards [`WATCHED`], so a node watches another member in place of
    /// each failed neighbour. Nearby members that are `suspected` do not count either. Otherwise, the survivors of a
    /// large failure might not watch any member in common, and no member could be declared down.
    pub fn neighbours(
        &self,
        me: NodeId,
        down: impl Fn(NodeId) -> bool,
        suspected: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let here = place(me);
        let after = self.0.range(here..).chain(self.0.range(..here));
        let before = self.0.range(..here).rev().chain(self.0.range(here..).rev());
        let mut near = nearest(after.map(|entry| entry.1).filter(|&node| node != me), &down, &suspected);
        near.extend(nearest(before.map(|entry| entry.1).filter(|&node| node != me), &down, &suspected));
        near.sort_unstable();
        near.dedup();
        near
    }
}

fn nearest(
    walk: impl Iterator<Item = NodeId>,
    down: impl Fn(NodeId) -> bool,
    suspected: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    let mut near = Vec::with_capacity(WATCHED);
    let mut up = 0;
    for (distance, node) in walk.enumerate() {
        let is_up = !down(node);
        near.extend((is_up || distance < DOWN_DISTANCE_MAX).then_some(node));
        up += usize::from(is_up && !(distance < DOWN_DISTANCE_MAX && suspected(node)));
        if up == WATCHED / 2 {
            break;
        }
    }
    near
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(count: u64) -> Ring {
        let mut ring = Ring::default();
        (1..=count).for_each(|node| ring.insert(NodeId(node)));
        ring
    }

    /// An autoscaler leaves hundreds of former members behind, all of which stay down.
    #[test]
    fn the_few_members_that_are_up_always_watch_each_other() {
        let ring = ring(2_000);
        for me in 1..=3 {
            let watched = ring.neighbours(NodeId(me), |node| node.0 > 3, |_| false);
            assert!((1..=3).all(|node| node == me || watched.contains(&NodeId(node))), "{me}");
        }
    }

    #[test]
    fn in_a_small_cluster_all_members_watch_each_other() {
        for count in 1..=WATCHED as u64 + 1 {
            let near = ring(count).neighbours(NodeId(1), |_| false, |_| false);
            assert_eq!(near, (2..=count).map(NodeId).collect::<Vec<_>>());
        }
    }

    #[test]
    fn watching_is_mutual_and_bounded() {
        let ring = ring(1000);
        for node in (1..=1000).map(NodeId) {
            let near = ring.neighbours(node, |_| false, |_| false);
            assert_eq!(near.len(), WATCHED);
            assert!(near.iter().all(|&other| ring.neighbours(other, |_| false, |_| false).contains(&node)));
        }
    }

    #[test]
    fn a_node_whose_neighbours_are_down_finds_new_ones() {
        let ring = ring(100);
        let first = ring.neighbours(NodeId(1), |_| false, |_| false);
        let then = ring.neighbours(NodeId(1), |node| first.contains(&node), |_| false);
        assert_eq!(then.len(), 2 * WATCHED);
        assert!(first.iter().all(|node| then.contains(node)));
    }

    #[test]
    fn a_node_that_suspects_everyone_watches_more_members_but_not_all() {
        let watched = ring(1000).neighbours(NodeId(1), |_| false, |_| true);
        assert_eq!(watched.len(), 2 * DOWN_DISTANCE_MAX + WATCHED);
    }
}
