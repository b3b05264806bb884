//! The preference list: the order in which to contact the replicas of a slot, and the stand-ins for unavailable
//! replicas (Dynamo, sections 4.5 and 4.6). The caller decides which nodes are usable. The ring itself does not change
//! when a node fails.

use crate::base::id::{NodeId, Slot, Zone};
use crate::base::limits::PerReplica;
use crate::base::sorted::OrderBy;
use crate::ring::placement::Placement;

/// Returns the replicas of `slot` in preference order: this node if it is a replica, then usable replicas in `zone`,
/// then other usable replicas, then replicas that have just gained the slot, and finally the unusable replicas, which
/// may still respond.
pub fn order(
    placement: &Placement,
    slot: Slot,
    me: NodeId,
    zone: &Zone,
    usable: impl Fn(NodeId) -> bool,
) -> PerReplica<NodeId> {
    let is_near = |node| placement.member(node).is_some_and(|member| member.site.zone == *zone);
    let rank = |node| match () {
        () if node == me => 0,
        () if !usable(node) => 4,
        () if placement.gains(node, slot) => 3,
        () if is_near(node) => 1,
        () => 2,
    };
    let mut ranked: PerReplica<(u8, NodeId)> =
        placement.replicas(slot).iter().map(|&node| (rank(node), node)).collect();
    // The sort is stable, so replicas of the same rank stay in layout order.
    ranked.order_by_key(|&(rank, _)| rank);
    ranked.iter().map(|&(_, node)| node).collect()
}

/// The nodes that a request prefers to involve: those in one zone, or all nodes alike.
#[derive(Clone, Copy, Debug)]
pub struct Vicinity<'a>(pub Option<&'a Zone>);

impl Vicinity<'_> {
    pub const ANYWHERE: Vicinity<'static> = Vicinity(None);

    pub fn contains(self, placement: &Placement, node: NodeId) -> bool {
        self.0.is_none_or(|zone| placement.member(node).is_some_and(|member| member.site.zone == *zone))
    }

    /// Returns the vicinity for the stand-in of `replica`. Hints for a replica elsewhere stay where other requests look
    /// for them first.
    pub fn of_seat(self, placement: &Placement, replica: NodeId) -> Self {
        Vicinity(self.0.filter(|_| self.contains(placement, replica)))
    }

    /// Returns the [fallbacks](Placement::fallbacks) of `slot`: first those in the vicinity, then the others.
    fn fallbacks(self, placement: &Placement, slot: Slot) -> impl Iterator<Item = NodeId> {
        let is_near = move |&node: &NodeId| self.contains(placement, node);
        let others = self.0.into_iter().flat_map(move |_| placement.fallbacks(slot));
        placement.fallbacks(slot).filter(is_near).chain(others.filter(move |node| !is_near(node)))
    }
}

/// Returns the next usable node that can stand in for a replica of `slot`. The node must not share a host with a
/// replica of the slot or with any `taken` node, because that host would otherwise count twice.
pub fn next_stand_in(
    placement: &Placement,
    slot: Slot,
    vicinity: Vicinity,
    usable: impl Fn(NodeId) -> bool,
    taken: impl Iterator<Item = NodeId> + Clone,
) -> Option<NodeId> {
    let taken = taken.chain(placement.replicas(slot).iter().copied());
    let is_free = |node| !taken.clone().any(|other| placement.shares_host(node, other));
    vicinity.fallbacks(placement, slot).find(|&node| usable(node) && is_free(node))
}

/// Assigns a [stand-in](next_stand_in) to each of the `unusable` replicas of `slot`. Returns each stand-in paired with
/// the replica it stands in for. If there are too few usable nodes, some replicas get no stand-in.
pub fn stand_ins(
    placement: &Placement,
    slot: Slot,
    vicinity: Vicinity,
    usable: impl Fn(NodeId) -> bool,
    unusable: &[NodeId],
) -> PerReplica<(NodeId, NodeId)> {
    assert!(unusable.iter().all(|&node| placement.owns(node, slot)), "only replicas may have stand-ins");
    let mut pairs = PerReplica::new();
    for &replica in unusable {
        let taken = pairs.iter().map(|&(node, _)| node);
        let Some(node) = next_stand_in(placement, slot, vicinity.of_seat(placement, replica), &usable, taken)
        else {
            break;
        };
        pairs.push((node, replica));
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::layout::{Layout, Member};
    use alloc::vec::Vec;

    const SLOT: Slot = Slot(77);

    /// Returns the zone of a node. Each node is in its own zone.
    fn zone(node: u64) -> Zone {
        Zone(alloc::format!("z{node}").as_str().into())
    }

    fn placement() -> Placement {
        let member = |node| Member::new(NodeId(node), zone(node), 1, 0);
        Placement::of(&Layout::new(1, 3, (1..=6).map(member).collect()).expect("valid"))
    }

    #[test]
    fn the_local_replica_comes_first_and_unusable_replicas_last() {
        let placement = placement();
        let replicas = placement.replicas(SLOT);
        let (a, b, c) = (replicas[0], replicas[1], replicas[2]);
        assert_eq!(*order(&placement, SLOT, c, &zone(0), |_| true), [c, a, b]);
        assert_eq!(*order(&placement, SLOT, c, &zone(0), |node| node != a), [c, b, a]);
        let stranger = placement.fallbacks(SLOT).next().expect("six members");
        assert_eq!(*order(&placement, SLOT, stranger, &zone(0), |node| node == c), [c, a, b]);
        let near = order(&placement, SLOT, stranger, &zone(b.0), |_| true);
        assert_eq!(*near, [b, a, c], "a same-zone replica must precede a remote one");
        let away = order(&placement, SLOT, stranger, &zone(b.0), |node| node != b);
        assert_eq!(*away, [a, c, b], "a usable replica must precede a nearby unusable one");
    }

    #[test]
    fn the_local_replica_comes_first_even_if_it_is_suspected() {
        let placement = placement();
        let me = placement.replicas(SLOT)[1];
        assert_eq!(order(&placement, SLOT, me, &zone(0), |_| false)[0], me);
    }

    #[test]
    fn stand_ins_are_distinct_usable_nodes_that_are_not_replicas() {
        let placement = placement();
        let replicas = placement.replicas(SLOT);
        let fallbacks: Vec<NodeId> = placement.fallbacks(SLOT).collect();
        let down = [replicas[0], replicas[2], fallbacks[0]];
        let usable = |node| !down.contains(&node);
        let pairs = stand_ins(&placement, SLOT, Vicinity::ANYWHERE, usable, &[replicas[0], replicas[2]]);
        assert_eq!(*pairs, [(fallbacks[1], replicas[0]), (fallbacks[2], replicas[2])]);
    }

    #[test]
    fn a_replica_in_the_vicinity_gets_a_stand_in_from_there() {
        let member = |node| Member::new(NodeId(node), zone(node % 3), 1, 0);
        let placement = Placement::of(&Layout::new(1, 3, (1..=9).map(member).collect()).expect("valid"));
        let (replicas, first) =
            (placement.replicas(SLOT), placement.fallbacks(SLOT).next().expect("nine members"));
        let near = *replicas.iter().find(|node| node.0 % 3 != first.0 % 3).expect("three zones");
        let local = zone(near.0 % 3);
        for &replica in replicas {
            let (node, _) = stand_ins(&placement, SLOT, Vicinity(Some(&local)), |_| true, &[replica])[0];
            assert!(if replica == near { node.0 % 3 == near.0 % 3 } else { node == first });
        }
    }

    #[test]
    fn some_replicas_get_no_stand_in_if_too_few_nodes_are_usable() {
        let placement = placement();
        let replicas = placement.replicas(SLOT).to_vec();
        let last = placement.fallbacks(SLOT).last().expect("six members");
        let pairs = stand_ins(&placement, SLOT, Vicinity::ANYWHERE, |node| node == last, &replicas);
        assert_eq!(*pairs, [(last, replicas[0])]);
        assert!(stand_ins(&placement, SLOT, Vicinity::ANYWHERE, |_| false, &replicas).is_empty());
    }
}
