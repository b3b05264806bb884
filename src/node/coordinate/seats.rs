//! The non-replica nodes that take part in a request: stand-ins for unresponsive replicas, and nodes that keep hints
//! for replicas.

use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot, Zone};
use crate::base::limits::PerReplica;
use crate::base::sorted::OrderBy;
use crate::node::context::Context;
use crate::quorum::tally::Level;
use crate::ring::placement::Placement;
use crate::ring::preference::{self, Vicinity};

/// The number of nodes that a request asks for the hints of a replica that it does not rely on.
const KEEPERS_OF_ONE: usize = 2;

/// The nodes standing in for unresponsive replicas.
pub struct StandIns {
    /// The stand-ins, each paired with the replica it stands in for.
    pub pairs: PerReplica<(NodeId, NodeId)>,
    /// The replicas for which no stand-in is available. The coordinator keeps their hints itself.
    pub alone: PerReplica<NodeId>,
}

impl StandIns {
    /// Adds this node (`me`), the write's coordinator, to the stand-ins. If every absent replica is already covered,
    /// this node replaces the last stand-in. Each host counts only once towards the quorum, so this node replaces any
    /// stand-in on its own host. If a replica runs on this node's host, this node can stand in only for that replica.
    pub fn include(&mut self, me: NodeId, placement: &Placement, slot: Slot) {
        let is_near = |&node: &NodeId| placement.shares_host(me, node);
        if let Some(pair) = self.pairs.iter_mut().find(|(node, target)| is_near(node) || is_near(target)) {
            pair.0 = me;
            return;
        }
        let target = match placement.replicas(slot).iter().any(is_near) {
            true => self.alone.iter().position(is_near).map(|at| self.alone.remove(at)),
            false => self.alone.pop().or_else(|| self.pairs.pop().map(|pair| pair.1)),
        };
        self.pairs.extend(target.map(|target| (me, target)));
    }
}

/// Returns the vicinity of a request from `zone`. Clients choose `local-quorum` in order not to wait for other zones.
/// Other requests have no preference, so that coordinators in different zones choose the same stand-ins.
pub fn vicinity(level: Level, zone: &Zone) -> Vicinity<'_> {
    Vicinity((level == Level::LocalQuorum).then_some(zone))
}

/// Chooses stand-ins for the `absent` replicas.
pub fn stand_ins(
    placement: &Placement,
    slot: Slot,
    vicinity: Vicinity,
    absent: PerReplica<NodeId>,
    ctx: &Context,
) -> StandIns {
    if absent.is_empty() {
        return StandIns { pairs: PerReplica::new(), alone: absent };
    }
    let pairs = preference::stand_ins(placement, slot, vicinity, |node| ctx.responds(node), &absent);
    let mut alone = absent;
    alone.retain(|node| pairs.iter().all(|(_, target)| target != node));
    StandIns { pairs, alone }
}

/// Returns the `absent` replicas in the order in which they get stand-ins. A replica and its stand-in count only once,
/// so the last stand-in must not go to a replica that may yet respond. Nor must it take a seat that the quorum ignores.
pub fn dead_first(
    absent: impl Iterator<Item = NodeId>,
    seat_counts: impl Fn(NodeId) -> bool,
    ctx: &Context,
) -> PerReplica<NodeId> {
    let mut absent: PerReplica<NodeId> = absent.collect();
    absent.order_by_key(|&node| (!seat_counts(node), ctx.may_respond(node), ctx.usable(node)));
    absent
}

/// Chooses a stand-in for a request that lacks a quorum. A node that has just fallen silent is better than none.
pub fn further_stand_in(
    placement: &Placement,
    slot: Slot,
    vicinity: Vicinity,
    seated: impl Iterator<Item = NodeId> + Clone,
    ctx: &Context,
) -> Option<NodeId> {
    preference::next_stand_in(placement, slot, vicinity, |node| ctx.responds(node), seated.clone()).or_else(
        || preference::next_stand_in(placement, slot, vicinity, |node| ctx.may_respond(node), seated),
    )
}

/// The keepers that a request is prepared to ask.
#[derive(Clone, Copy, Debug)]
pub enum Reach {
    /// Those that [keep up](Context::keeps_up). Queries whose replies come too late to count would keep the queues
    /// long, and so hold up the very hand-off that ends them.
    Prompt,
    /// All that respond.
    Responsive,
    /// Also the silent ones that are [worth waiting for](is_worth_waiting_for), but none whose queue outlasts the
    /// longest wait.
    Patient,
}

impl Reach {
    fn includes(self, keeper: NodeId, slot: Slot, ctx: &Context) -> bool {
        match self {
            Reach::Prompt => ctx.keeps_up(keeper),
            Reach::Responsive => ctx.responds(keeper),
            Reach::Patient => {
                let blockage = ctx.responses.queues.blockage(keeper, ctx.now.mono);
                (ctx.responds(keeper) || is_worth_waiting_for(keeper, slot, ctx))
                    && blockage.is_none_or(|took| took <= ctx.config.consistency.timeout.divided(2))
            }
        }
    }
}

/// How a request chooses among the nodes that keep hints.
#[derive(Clone, Copy, Debug)]
pub struct Inquiry<'a> {
    pub reach: Reach,
    pub vicinity: Vicinity<'a>,
    /// The replica that the request [does not rely on](most_hinted).
    pub doubted: Option<NodeId>,
}

impl Inquiry<'_> {
    /// The deletion of an expired key reads from all replicas, and must see a hinted extension of the key's lifetime.
    pub fn of_read(level: Level, zone: &Zone) -> Inquiry<'_> {
        let reach = if level == Level::All { Reach::Responsive } else { Reach::Prompt };
        Inquiry { reach, vicinity: vicinity(level, zone), doubted: None }
    }

    /// Returns the nodes to ask for their hints for replicas of `slot`. Stand-ins are chosen in the same order, so the
    /// nodes listed first are the most likely to keep hints for keys in this slot.
    pub fn keepers(self, placement: &Placement, slot: Slot, ctx: &Context) -> Vec<NodeId> {
        self.keepers_where(|_| true, placement, slot, ctx)
    }

    /// Like [`Inquiry::keepers`], but only the nodes that a request `must_ask` count towards its limit.
    pub fn keepers_where(
        self,
        must_ask: impl Fn(NodeId) -> bool,
        placement: &Placement,
        slot: Slot,
        ctx: &Context,
    ) -> Vec<NodeId> {
        let (known, replicas) = (ctx.view.keepers(), placement.replicas(slot));
        // A search without a match would visit every member.
        if known.is_empty() || replicas.iter().all(|&replica| known.of_one(replica).next().is_none()) {
            return Vec::new();
        }
        let is_near = |node| self.vicinity.contains(placement, node);
        let awaited = awaited_from_afar(placement, slot, self.vicinity, ctx);
        let keeps = |node| {
            let targets = if is_near(node) { replicas } else { &awaited };
            targets.iter().any(|&replica| known.keeps(node, replica))
        };
        // A node keeps its hints when it leaves.
        let is_leaver =
            |node: &NodeId| placement.layout().member(*node).is_none() && !replicas.contains(node);
        let leavers =
            || core::iter::once_with(|| known.of(replicas.iter().copied())).flatten().filter(is_leaver);
        let all = || {
            let candidates = placement.fallbacks(slot).chain(leavers());
            candidates.filter(|&node| keeps(node) && self.reach.includes(node, slot, ctx))
        };
        // Requests from this vicinity have left their hints on its first node, and all others on the first of the ring.
        let nearest = self.vicinity.0.and_then(|_| all().find(|&node| is_near(node)));
        let keepers = nearest.into_iter().chain(all().filter(|&node| Some(node) != nearest));
        // During a long outage, most nodes keep some hint for a dead replica. Asking them all would overload a large
        // cluster, and a write that the other replicas have missed has left hints for those replicas too.
        let dead = only_dead_replica(placement, slot, ctx).filter(|_| placement.sets(slot).is_none());
        let (ignored, mut asked) = (dead.or(self.doubted), 0);
        let keepers = keepers.filter(|&node| {
            asked += 1;
            asked <= KEEPERS_OF_ONE || replicas.iter().any(|&it| Some(it) != ignored && known.keeps(node, it))
        });
        keepers.filter(|&node| must_ask(node)).take(ctx.config.limits.keepers_asked).collect()
    }
}

/// Returns the replicas whose hints are worth a round trip beyond the `vicinity`. If a majority of the local replicas
/// responds, the request relies on no others. Nor does it need the hints for a single dead one, because the rest have
/// every local write or its hints.
fn awaited_from_afar(
    placement: &Placement,
    slot: Slot,
    vicinity: Vicinity,
    ctx: &Context,
) -> PerReplica<NodeId> {
    let all = placement.replicas(slot).iter().copied();
    // During a layout change, a local quorum may include remote replicas.
    if vicinity.0.is_none() || placement.sets(slot).is_some() {
        return all.collect();
    }
    let local: PerReplica<NodeId> = all.clone().filter(|&node| vicinity.contains(placement, node)).collect();
    if local.iter().filter(|&&node| ctx.responds(node)).count() <= local.len() / 2 {
        return all.collect();
    }
    let dead = only_dead(&local, ctx);
    local.into_iter().filter(|&node| Some(node) != dead).collect()
}

/// Returns the replica of `slot` for which many nodes keep hints, if the other replicas respond and a request at
/// this `level` hears from a majority. The request asks all these nodes only if another replica fails it. The return of
/// a node or a zone would otherwise multiply the load, and so hold up the very hand-off that ends it.
pub fn most_hinted(placement: &Placement, slot: Slot, level: Level, ctx: &Context) -> Option<NodeId> {
    let (known, replicas) = (ctx.view.keepers(), placement.replicas(slot));
    let has_majority = level.is_majority(placement.layout().n) && replicas.len() > 2;
    if known.is_empty() || !has_majority || placement.sets(slot).is_some() {
        return None;
    }
    let is_dispensable = |&node: &NodeId| replicas.iter().all(|&it| it == node || ctx.responds(it));
    let count = |node| known.of_one(node).filter(|keeper| !replicas.contains(keeper)).count();
    let counts = replicas.iter().map(|&node| (count(node), node));
    Some(counts.filter(|(count, node)| *count > KEEPERS_OF_ONE && is_dispensable(node)).max()?.1)
}

/// Returns whether a request may ask all keepers after all, because it still lacks the `late` replicas. If these are
/// merely busy, the extra load is rationed like that of stand-ins.
pub fn may_ask_all(late: impl Iterator<Item = NodeId>, ctx: &mut Context) -> bool {
    let is_silent = late.map(|node| !ctx.responds(node)).max();
    is_silent.is_some_and(|is_silent| is_silent || ctx.responses.spend())
}

/// Returns whether `keeper` has hints for a replica of `slot` that responds, and so may answer without knowing them.
pub fn has_news(keeper: NodeId, placement: &Placement, slot: Slot, ctx: &Context) -> bool {
    placement.replicas(slot).iter().any(|&node| ctx.responds(node) && ctx.view.keepers().keeps(keeper, node))
}

/// Returns whether a write that removes data should wait for the hints of `node`, even if it is late.
/// Hinted data would survive the write, and a node is likely to be slow just while it delivers its hints.
pub fn is_worth_waiting_for(node: NodeId, slot: Slot, ctx: &Context) -> bool {
    let Some(replicas) = ctx.placement.map(|placement| placement.replicas(slot)) else { return false };
    !replicas.contains(&node)
        && replicas.iter().any(|&target| ctx.view.keepers().keeps(node, target) && ctx.may_respond(target))
        && ctx.may_respond_in_time(node)
}

/// Returns the unusable replica of `slot` if all the others respond and form a majority of each replica set.
pub fn only_dead_replica(placement: &Placement, slot: Slot, ctx: &Context) -> Option<NodeId> {
    let replicas = placement.replicas(slot);
    let are_many =
        placement.sets(slot).map_or(replicas.len() > 2, |sets| sets.iter().all(|set| set.count_ones() > 2));
    only_dead(replicas, ctx).filter(|_| are_many)
}

/// Returns the unusable node among `nodes` if all the others respond.
fn only_dead(nodes: &[NodeId], ctx: &Context) -> Option<NodeId> {
    let mut absent = nodes.iter().copied().filter(|&node| !ctx.responds(node));
    absent.next().filter(|&node| !ctx.usable(node) && absent.next().is_none())
}
