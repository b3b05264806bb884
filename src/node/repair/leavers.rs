//! [`Leavers`]: the former members that have left in good order, or whose join has been aborted.
//!
//! A layout change moves a leaver's slots but not its hints, which may hold the only copies of acknowledged writes. A
//! [sweep](crate::node::repair::tombstones) would declare those writes deleted, so it waits for a leaver that falls
//! silent with hints. The list is kept on disk, because a restart begins a sweep.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::time::{Duration, Instant};
use crate::disk::Disk;
use crate::node::context::Context;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::ring::history::History;
use crate::ring::placement::Placement;

/// How long a leaver may be silent, while most members are not, before its hints are given up.
const AWAITED: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Default, Hash)]
pub struct Leavers {
    nodes: BTreeMap<NodeId, Leaver>,
    /// The list on disk: each leaver, and whether it has hints.
    saved: Vec<(NodeId, bool)>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Leaver {
    /// Whether the leaver may have hints. Only a responsive leaver can report that it has none left.
    has_hints: bool,
    seen: Instant,
}

impl Leavers {
    /// Loads the list. If it is unreadable, the other members' lists still hold up the sweep.
    pub fn open(store: &mut Store, now: Instant, disk: &mut dyn Disk) -> Leavers {
        let saved: Vec<(NodeId, bool)> = store.note(keyspace::LEAVERS, disk).unwrap_or_default();
        let nodes = saved.iter().map(|&(node, has_hints)| (node, Leaver { has_hints, seen: now })).collect();
        Leavers { nodes, saved }
    }

    /// Records the nodes that have left since the layouts `before`.
    pub fn relocate(&mut self, before: &History, store: &mut Store, ctx: &mut Context) {
        let Some(after) = ctx.placement.map(Placement::history) else { return };
        let is_lost = |history: &History, node| history.layouts().iter().any(|layout| layout.is_lost(node));
        let is_abort = after.newest().nodes().eq(before.layouts()[0].nodes());
        for node in before.nodes().into_iter().filter(|&node| node != ctx.me() && !is_lost(before, node)) {
            let seen = ctx.now.mono;
            if !is_lost(after, node) {
                self.nodes.entry(node).or_insert(Leaver { has_hints: false, seen });
            } else if is_abort && before.is_joining(node) {
                // The node is unresponsive, and may be standing in for the replicas on its side of a partition.
                self.nodes.insert(node, Leaver { has_hints: true, seen });
            } else {
                self.nodes.remove(&node);
            }
        }
        self.nodes.retain(|&node, _| {
            before.id().founding == after.id().founding && after.newest().member(node).is_none()
        });
        self.round(store, ctx);
    }

    /// Takes note of the leavers' latest heartbeats, and saves the list if it has changed.
    pub fn round(&mut self, store: &mut Store, ctx: &mut Context) {
        let members = || ctx.placement.into_iter().flat_map(|placement| placement.layout().nodes());
        let is_cut_off = || 2 * members().filter(|&node| !ctx.usable(node)).count() >= members().count();
        self.nodes.retain(|&node, leaver| {
            // A description that this node has only read from its disk carries no progress, and no hints either.
            if ctx.view.standing(node).sweep.known > 0 {
                leaver.has_hints =
                    ctx.view.keepers().includes(node) || leaver.has_hints && !ctx.view.usable(node);
            }
            if ctx.view.usable(node) || is_cut_off() {
                leaver.seen = ctx.now.mono;
            }
            ctx.now.mono.since(leaver.seen) < AWAITED
        });
        let list: Vec<_> = self.nodes.iter().map(|(&node, leaver)| (node, leaver.has_hints)).collect();
        if list != self.saved && store.write(keyspace::LEAVERS, &list, ctx.disk).is_ok() {
            self.saved = list;
        }
    }

    pub fn with_hints(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, leaver)| leaver.has_hints).map(|(&node, _)| node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn a_restarted_node_waits_for_an_hour_and_then_gives_up_for_good() {
        Bench::new(3).act(|replica, ctx| {
            let (store, list) = (&mut replica.store, alloc::vec![(NodeId(8), false), (NodeId(9), true)]);
            store.write(keyspace::LEAVERS, &list, ctx.disk).expect("the disk has room");
            let mut leavers = Leavers::open(store, ctx.now.mono, ctx.disk);
            for awaited in [Some(NodeId(9)), None] {
                ctx.now.mono += AWAITED.divided(2);
                leavers.round(store, ctx);
                assert!(leavers.with_hints().eq(awaited));
                assert!(Leavers::open(store, ctx.now.mono, ctx.disk).with_hints().eq(awaited));
            }
        });
    }
}
