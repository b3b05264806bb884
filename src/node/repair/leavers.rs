//! [`Leavers`]: the former members whose hints are still wanted.
//!
//! A layout change moves a leaver's slots but not its hints, which may hold the only copies of acknowledged writes. A
//! [sweep](crate::node::repair::tombstones) would declare those writes deleted, so it waits for each leaver until
//! the leaver has reported that it knows of its removal and has no hints. An earlier report proves nothing, because a
//! node stands in for other nodes for as long as it takes itself for a member.
//!
//! A member that is declared lost is not a leaver: its hints are given up along with its data. A node that is declared
//! lost while it is still joining is a leaver, because calling off a join must not cost any acknowledged writes.
//!
//! The list is kept on disk, because a restart begins a sweep. The source of a transfer also passes the list on,
//! because the members that saw a node leave may all be replaced while it is away.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::limits::MEMBERS_MAX;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::disk::Disk;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::ring::history::History;
use crate::ring::placement::Placement;

/// How long a leaver may be silent, while most members are not, before its hints are given up. A longer
/// `former_millis` extends the wait. A shorter one does not cut it short: a forgotten node can introduce itself again,
/// but a swept write is gone.
const AWAITED_MIN: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Default, Hash)]
pub struct Leavers {
    nodes: SortedMap<NodeId, Leaver>,
    /// The list on disk: each leaver, and whether it has hints.
    saved: Vec<(NodeId, bool)>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Leaver {
    /// Whether the leaver may have hints. Only a responsive leaver with the newest layout can report that it has none.
    has_hints: bool,
    seen: Instant,
    /// How long the leaver had already been silent at `seen`, according to the member that reported it.
    earlier: Duration,
}

impl Leaver {
    fn new(has_hints: bool, now: Instant) -> Leaver {
        Leaver { has_hints, seen: now, earlier: Duration::ZERO }
    }

    fn silence(&self, now: Instant) -> Duration {
        Duration(now.since(self.seen).0.saturating_add(self.earlier.0))
    }
}

impl Leavers {
    /// Loads the list. If it is unreadable, the other members' lists still hold up the sweep.
    pub fn open(store: &mut Store, now: Instant, disk: &mut dyn Disk) -> Leavers {
        let saved: Vec<(NodeId, bool)> = store.note(keyspace::LEAVERS, disk).unwrap_or_default();
        let nodes = saved.iter().map(|&(node, has_hints)| (node, Leaver::new(has_hints, now))).collect();
        Leavers { nodes, saved }
    }

    /// Records the nodes that have left since the layouts `before`.
    pub fn relocate(&mut self, before: &History, store: &mut Store, ctx: &mut Context) {
        let Some(after) = ctx.placement.map(Placement::history) else { return };
        // A loss from before the node's latest admission no longer counts.
        let is_lost = |history: &History, node| {
            let newest_first = history.layouts().iter().rev();
            newest_first.take_while(|layout| layout.member(node).is_none()).any(|layout| layout.is_lost(node))
        };
        let has_joined = |node| before.layouts()[0].member(node).is_some();
        let is_given_up = |history: &History, node| is_lost(history, node) && has_joined(node);
        // While this node was away, a node may have been given up, or may have reported and stopped. An outsider can do
        // without guessing, because it inherits the list when it joins.
        let known = Some(before.nodes()).filter(|nodes| nodes.contains(&ctx.me()));
        for node in known.into_iter().flatten().filter(|&it| it != ctx.me() && !is_given_up(before, it)) {
            if is_given_up(after, node) {
                self.nodes.remove(&node);
            } else if before.newest().member(node).is_some() {
                // A crash can bring back the entry from an earlier departure.
                self.nodes.insert(node, Leaver::new(true, ctx.now.mono));
            } else {
                self.nodes.entry(node).or_insert(Leaver::new(true, ctx.now.mono));
            }
        }
        self.nodes.retain(|&node, _| {
            before.id().founding == after.id().founding && after.newest().member(node).is_none()
        });
        self.round(store, ctx);
    }

    /// Tells a node that is fetching data which leavers to wait for. A responsive leaver without any known hints is
    /// omitted: it may be stopped before the recipient has ever heard from it.
    pub fn tell(&self, to: NodeId, ctx: &mut Context) {
        let is_pending = |node| !ctx.view.usable(node) || ctx.view.keepers().includes(node);
        let awaited = self.nodes.iter().filter(|&(&node, leaver)| leaver.has_hints && is_pending(node));
        let awaited: Vec<_> =
            awaited.map(|(&node, leaver)| (node, leaver.silence(ctx.now.mono))).take(MEMBERS_MAX).collect();
        if !awaited.is_empty() {
            ctx.send(to, Message::Leavers(awaited));
        }
    }

    /// Adds the leavers that the source of a transfer is waiting for. Their waits do not start over.
    pub fn inherit(&mut self, awaited: &[(NodeId, Duration)], store: &mut Store, ctx: &mut Context) {
        let Some(layout) = ctx.placement.map(Placement::layout) else { return };
        for &(node, earlier) in awaited {
            let is_new = node != ctx.me() && layout.member(node).is_none() && !self.nodes.contains_key(&node);
            if is_new && self.nodes.len() < MEMBERS_MAX {
                self.nodes.insert(node, Leaver { earlier, ..Leaver::new(true, ctx.now.mono) });
                ctx.fact(Fact::LeaverInherited);
            }
        }
        self.round(store, ctx);
    }

    /// Takes note of the leavers' latest heartbeats, and saves the list if it has changed.
    pub fn round(&mut self, store: &mut Store, ctx: &mut Context) {
        let layout = ctx.placement.map(Placement::layout);
        let patience = AWAITED_MIN.max(Duration::from_millis(ctx.config.limits.former_millis));
        self.nodes.retain(|&node, leaver| {
            let (standing, is_usable) = (ctx.view.standing(node), ctx.view.usable(node));
            // A description that this node has only read from its disk carries no progress, and no hints either.
            if standing.sweep.known > 0 {
                let is_informed = is_usable && layout.is_some_and(|layout| layout.id() == standing.whole);
                leaver.has_hints = ctx.view.keepers().includes(node) || leaver.has_hints && !is_informed;
            }
            if is_usable || !layout.is_some_and(|layout| ctx.view.is_in_touch(layout)) {
                *leaver = Leaver::new(leaver.has_hints, ctx.now.mono);
            }
            leaver.silence(ctx.now.mono) < patience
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
    use crate::node::testing::{Bench, ME};

    #[test]
    fn a_restarted_node_waits_for_at_least_an_hour_and_then_gives_up_for_good() {
        for (former_millis, seconds) in [(1_000, 3_600), (3_600_000, 3_600), (7_200_000, 7_200)] {
            let mut bench = Bench::new(3);
            bench.shared.config.limits.former_millis = former_millis;
            bench.act(|replica, ctx| {
                let (store, list) = (&mut replica.store, alloc::vec![(NodeId(8), false), (NodeId(9), true)]);
                store.write(keyspace::LEAVERS, &list, ctx.disk).expect("the disk has room");
                let mut leavers = Leavers::open(store, ctx.now.mono, ctx.disk);
                for awaited in [Some(NodeId(9)), None] {
                    ctx.now.mono += Duration::from_secs(seconds / 2);
                    leavers.round(store, ctx);
                    assert!(leavers.with_hints().eq(awaited));
                    assert!(Leavers::open(store, ctx.now.mono, ctx.disk).with_hints().eq(awaited));
                }
            });
        }
    }

    #[test]
    fn a_report_from_an_earlier_departure_does_not_count() {
        let before = Bench::new(4).placement;
        Bench::new(3).act(|replica, ctx| {
            let mut leavers = Leavers::default();
            leavers.nodes.insert(NodeId(4), Leaver::new(false, ctx.now.mono));
            leavers.relocate(before.history(), &mut replica.store, ctx);
            assert!(leavers.with_hints().eq([NodeId(4)]));
        });
    }

    const LEAVER: NodeId = NodeId(9);

    fn inherited(bench: &mut Bench) -> Leavers {
        let mut leavers = Leavers::default();
        let awaited = [ME, NodeId(2), LEAVER].map(|node| (node, Duration::from_secs(3_590)));
        bench.act(|replica, ctx| leavers.inherit(&awaited, &mut replica.store, ctx));
        leavers
    }

    #[test]
    fn an_inherited_wait_does_not_start_over() {
        let mut bench = Bench::new(3);
        let mut leavers = inherited(&mut bench);
        for (seconds, awaited) in [(9, &[LEAVER][..]), (1, &[])] {
            bench.pass(Duration::from_secs(seconds));
            bench.act(|replica, ctx| leavers.round(&mut replica.store, ctx));
            assert_eq!(leavers.with_hints().collect::<Vec<_>>(), awaited);
        }
    }

    #[test]
    fn the_list_says_how_long_each_leaver_has_been_silent() {
        let mut bench = Bench::new(3);
        let leavers = inherited(&mut bench);
        bench.pass(Duration::from_secs(5));
        bench.act(|_, ctx| leavers.tell(NodeId(3), ctx));
        assert_eq!(
            bench.sent(),
            [(NodeId(3), Message::Leavers([(LEAVER, Duration::from_secs(3_595))].into()))]
        );
    }
}
