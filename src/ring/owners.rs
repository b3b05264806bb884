//! [`Owners`]: the replicas of every slot under one layout, computed once. Every node computes the same owners from the
//! same layout.
//!
//! The replicas of a slot are the first N distinct nodes clockwise from the slot's position, except that nodes in zones
//! without a replica take precedence (as in Cassandra's NetworkTopologyStrategy). With at least N zones, this rule
//! ensures that the loss of a zone costs each slot at most one replica. A joining node takes over at most one replica
//! per slot, and no other node gains any.
//!
//! Nodes on the same host are never replicas of the same slot. If there are fewer than N hosts, a slot has fewer than N
//! replicas.
//!
//! A layout's [pins](super::pins) override the ring for the slots that they name.
//!
//! For M members of capacity 1, an [`Owners`] value uses 16 bytes of memory for each of the 128 × M tokens, and at most
//! 8 × N + 4 bytes per slot. For 1000 members, this comes to 2.5 MB.
//!
//! With three replicas, a node's load relative to its fair share ranges from 0.93 to 1.06 for 10 members, from 0.90 to
//! 1.12 for 100 members, and from 0.61 to 1.42 for 1000 members. With 1000 members, each node has only about 49 slots,
//! which is too few to balance the load.

use core::cell::LazyCell;

use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot, Zone};
use crate::base::limits::{PerReplica, SLOTS};
use crate::ring::layout::Layout;
use crate::ring::spread::Spread;
use crate::ring::token::{Token, node_tokens, slot_token, slots_up_to};

/// A virtual node: a token and the index of its member in the layout.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct VirtualNode {
    token: Token,
    member: u32,
}

/// The replicas of every slot under one layout.
pub struct Owners {
    layout: Layout,
    /// The virtual nodes, sorted by token, with ties broken by member.
    ring: Vec<VirtualNode>,
    /// The first slot of each arc. An arc ends at the next token, or where a pin begins or ends; all slots in an arc
    /// have the same replicas.
    firsts: Vec<u16>,
    /// The arc index of each slot.
    arcs: Vec<u16>,
    /// The replicas of arc 0, then those of arc 1, and so on. There are `width` replicas per arc.
    replicas: Vec<NodeId>,
    width: usize,
}

impl Owners {
    /// Computes the owners under a valid layout. A decoded layout must pass [`Layout::validate`] first.
    pub fn of(layout: &Layout) -> Owners {
        assert_eq!(layout.validate(), Ok(()), "a layout must be validated before use");
        let mut ring = Vec::new();
        for (index, member) in layout.members().iter().enumerate() {
            let index = u32::try_from(index).expect("a valid layout has at most MEMBERS_MAX members");
            let tokens = node_tokens(member.seat, member.capacity);
            ring.extend(tokens.map(|token| VirtualNode { token, member: index }));
        }
        ring.sort_unstable();
        let (spread, width) = (layout.spread(), layout.copies());
        let (mut firsts, mut arcs, mut replicas) = (Vec::new(), Vec::with_capacity(SLOTS.into()), Vec::new());
        let mut first = 0;
        for (end, nearest) in choices(&ring, &spread).into_iter().rev() {
            while first < end {
                let (pinned, until) = layout.pins.at(first);
                let chosen = pinned.unwrap_or(&nearest);
                assert_eq!(chosen.len(), width, "the walk should find enough members");
                replicas.extend(chosen.iter().map(|&member| layout.members()[member as usize].node));
                arcs.resize(end.min(until).into(), firsts.len() as u16);
                firsts.push(first);
                first = end.min(until);
            }
        }
        Owners { layout: layout.clone(), ring, firsts, arcs, replicas, width }
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the replicas of `slot`: N nodes, or one per host if there are fewer hosts.
    pub fn replicas(&self, slot: Slot) -> &[NodeId] {
        assert!(slot.0 < SLOTS, "no such slot");
        let start = usize::from(self.arcs[usize::from(slot.0)]) * self.width;
        &self.replicas[start..start + self.width]
    }

    /// Returns the replicas of `slot` with their zones.
    pub fn zoned(&self, slot: Slot) -> impl Iterator<Item = (NodeId, &Zone)> {
        let zone = |node| &self.layout().member(node).expect("every replica is a member").site.zone;
        self.replicas(slot).iter().map(move |&node| (node, zone(node)))
    }

    /// Returns, in ascending order, the slots whose replicas may differ from those of the preceding slot. Slot 0 is
    /// always included.
    pub fn boundaries(&self) -> &[u16] {
        &self.firsts
    }

    /// Returns a function that gives the members that the ring would choose for a slot under `spread`, without pins.
    pub fn under(&self, spread: &Spread) -> impl Fn(Slot) -> PerReplica<u32> {
        let choices = LazyCell::new(move || choices(&self.ring, spread));
        move |slot| choices[choices.partition_point(|&(end, _)| end > slot.0) - 1].1.clone()
    }

    /// Returns the member indexes in token order, for one clockwise pass around the ring from the position of `slot`. A
    /// member appears once per token.
    pub fn clockwise(&self, slot: Slot) -> impl Iterator<Item = usize> {
        walk(&self.ring, first_after(&self.ring, slot)).map(|member| member as usize)
    }
}

/// Returns the end of each range of slots between two tokens, and the members that the ring chooses for it, in
/// descending order.
///
/// A walk from each range would pass thousands of tokens if a required zone or host has little capacity. A member that
/// one walk passes over is also passed over by a walk that begins earlier. Each walk therefore needs only the tokens
/// before the next range, followed by the members chosen for that range.
fn choices(ring: &[VirtualNode], spread: &Spread) -> Vec<(u16, PerReplica<u32>)> {
    let groups = ring.chunk_by(|one, next| slots_up_to(one.token) == slots_up_to(next.token));
    // The slots after the last token wrap around to the first token.
    let ranges = groups.map(|tokens| (slots_up_to(tokens[0].token), tokens)).chain([(SLOTS, ring)]);
    let (mut choices, mut ahead) = (Vec::new(), PerReplica::new());
    for (end, tokens) in ranges.rev() {
        let later = core::mem::take(&mut ahead);
        let members = tokens.iter().map(|virtual_node| virtual_node.member).chain(later.iter().copied());
        let chosen = spread.choose(members.clone());
        for member in members {
            if chosen.contains(&member) && !ahead.contains(&member) {
                ahead.push(member);
            }
        }
        choices.push((end, chosen));
    }
    choices
}

/// Returns the index of the first token at or after the position of `slot`.
fn first_after(ring: &[VirtualNode], slot: Slot) -> usize {
    ring.partition_point(|virtual_node| virtual_node.token < slot_token(slot))
}

/// Returns the members in token order, for one pass around the ring starting at token index `from`.
fn walk(ring: &[VirtualNode], from: usize) -> impl Iterator<Item = u32> {
    ring[from..].iter().chain(&ring[..from]).map(|virtual_node| virtual_node.member)
}

#[cfg(test)]
mod tests {
    use std::format;

    use proptest::prelude::*;

    use super::*;
    use crate::base::id::Zone;
    use crate::base::site::Site;
    use crate::ring::layout::Member;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn the_replicas_are_those_that_a_full_walk_finds(
            sites in proptest::collection::vec((0..4, 0..3, 1u16..=4), 1..12),
            n in 1u8..=7,
        ) {
            let member = |(node, (zone, host, capacity)): (u64, (i32, i32, u16))| {
                let site = Site { zone: Zone(format!("z{zone}").into()), host: Some(format!("h{host}").into()) };
                Member::new(NodeId(node), site, capacity, 0)
            };
            let layout = Layout::new(1, n, (1..).zip(sites).map(member).collect()).expect("valid");
            let (owners, spread) = (Owners::of(&layout), layout.spread());
            let choose = owners.under(&spread);
            for slot in (0..SLOTS).step_by(43).map(Slot) {
                let chosen = spread.choose(owners.clockwise(slot).map(|member| member as u32));
                prop_assert_eq!(&choose(slot), &chosen);
                let nodes: Vec<NodeId> = chosen.iter().map(|&at| layout.members()[at as usize].node).collect();
                prop_assert_eq!(owners.replicas(slot), &nodes[..]);
            }
        }
    }
}
