//! [`Status`]: the state of a node as shown to an operator (`INFO`, status pages, reports).

use alloc::vec::Vec;

use crate::base::id::{Address, Generation, NodeId, Slot};
use crate::base::site::Site;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::member::gossip::Standing;
use crate::member::load::Load;
use crate::member::meter::Signals;
use crate::node::cluster::force;
use crate::node::cluster::plan::{self, Orders};
use crate::node::cluster::turn::Role;
use crate::node::look::Look;
use crate::node::repair::tombstones::{self, SweepWait};
use crate::node::restoring::{is_rebuilding, is_restoring};
use crate::node::wire;
use crate::ring::layout::{Layout, LayoutError};
use crate::ring::placement::Placement;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Status {
    pub node: NodeId,
    pub generation: Generation,
    /// The version of the newest layout; zero while the cluster is forming.
    pub layout: u32,
    /// Every member, every former member whose data is still needed, and every other node that is up.
    pub members: Vec<MemberStatus>,
    /// The number of slots with a replica that is not up or has no space for writes, or with fewer
    /// [complete copies](Look::copies) than replicas.
    pub slots_short: u32,
    /// The number of hints that this node keeps for other nodes.
    pub hints: u64,
    /// The number of operations in progress on this node.
    pub open_ops: u64,
    /// The number of damaged tables. The affected keys are unreadable until the tables are repaired.
    pub damaged_tables: u64,
    /// Whether the node is known or suspected to have lost its disk. Such a node serves no reads for a slot until it
    /// has received the slot's data from the other replicas.
    pub rebuilding: bool,
    /// The recommended cluster size for the current load; zero while the cluster is forming.
    pub nodes_wanted: usize,
    /// The mean load across members.
    pub load: Load,
    /// The signals behind this node's own load.
    pub signals: Signals,
    /// The slots that account for most of a busy replica's requests.
    pub hot_slots: Vec<Slot>,
    /// How long `nodes_wanted` will continue to ignore the load because an operator has changed the layout.
    pub scaling_pause: Duration,
    pub sweep_wait: SweepWait,
    /// How far this node's wall clock is ahead of its peers' clocks; zero if it is within `clock_skew_max`.
    pub clock_error_millis: i64,
}

impl Status {
    /// Returns the number of members in `state`. While the cluster is forming, every known node counts.
    pub fn count(&self, state: Reachability) -> usize {
        let members = self.members.iter().filter(|member| member.slots.is_some() || self.layout == 0);
        members.filter(|member| member.state == state).count()
    }
}

/// The state of one node, as seen by the reporting node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberStatus {
    pub node: NodeId,
    pub address: Address,
    /// The node's client address, if it has one.
    pub clients: Option<Address>,
    pub site: Site,
    pub state: Reachability,
    /// Whether the node is up but does not reply to the reporting node, which hears of it only through other nodes or
    /// in one direction.
    pub has_broken_link: bool,
    /// Whether the node is up but has recently been late with the reporting node's latest write.
    pub stores_late: bool,
    /// Whether the node is up and takes part in a layout change, but has not reported that it knows the new layout. A
    /// node whose disk is full or hangs cannot store a layout.
    pub lacks_layout: bool,
    /// Whether the node has reported that it keeps hints.
    pub keeps_hints: bool,
    /// The nodes that are known to consider this node unresponsive. The list may include the reporting node.
    pub accusers: Vec<NodeId>,
    /// The number of slots that the node replicates; `None` if the node is not a member.
    pub slots: Option<u32>,
    /// Whether the node still has to fetch data for slots it has gained.
    pub is_fetching: bool,
    /// Whether the node has left the cluster but still has data that other nodes need.
    pub is_awaited: bool,
    /// The node's self-reported state.
    pub standing: Standing,
    /// The number of hints that the reporting node keeps for this member.
    pub hints: u64,
    /// The [version](wire::VERSION) of the node's build; `None` if the node has not gossiped with the reporting node
    /// since it last connected.
    pub version: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reachability {
    Up,
    /// This member's heartbeats are not reaching the reporting node, although they may be reaching other nodes.
    Unreachable,
    /// Enough observers agree that the node is unresponsive.
    Down,
}

impl Reachability {
    pub const fn name(self) -> &'static str {
        match self {
            Reachability::Up => "up",
            Reachability::Unreachable => "unreachable",
            Reachability::Down => "down",
        }
    }
}

impl Look<'_> {
    pub fn status(self) -> Status {
        let Look { shared, cluster, at, .. } = self;
        let (owned, slots_short) = self.count_slots();
        let hints: SortedMap<NodeId, u64> =
            at.hints.kept().map(|kept| (kept.target, kept.hints as u64)).collect();
        let keepers: SortedSet<NodeId> = cluster.view().keepers().all().collect();
        let members = cluster.view().members().into_iter().map(|(card, up)| MemberStatus {
            node: card.node,
            address: card.address.clone(),
            clients: card.clients.clone(),
            site: card.site.clone(),
            state: match () {
                () if !up => Reachability::Down,
                () if !self.is_usable(card.node) => Reachability::Unreachable,
                () => Reachability::Up,
            },
            has_broken_link: self.is_usable(card.node) && cluster.links.is_broken(card.node),
            stores_late: self.is_usable(card.node)
                && shared.responses.stores_late(card.node, &shared.config, cluster.view().last_beat()),
            lacks_layout: self.lacks_layout(card.node),
            keeps_hints: keepers.contains(&card.node),
            accusers: cluster.view().accusers(card.node),
            slots: self.placement().and_then(|placement| {
                placement.layout().member(card.node).map(|_| owned.get(&card.node).copied().unwrap_or(0))
            }),
            is_fetching: self.placement().is_some_and(|placement| {
                let is_done = cluster.view().standing(card.node).whole == placement.id();
                placement.slots_to_fetch(card.node) > 0 && !is_done
            }),
            is_awaited: self.placement().is_some_and(|placement| plan::is_awaited(card.node, placement)),
            standing: cluster.view().standing(card.node),
            hints: hints.get(&card.node).copied().unwrap_or(0),
            version: match card.node == shared.identity.node {
                true => Some(wire::VERSION),
                false => cluster.view().version(card.node),
            },
        });
        Status {
            node: shared.identity.node,
            generation: shared.identity.generation,
            layout: cluster.layout().version,
            members: members
                .filter(|member| {
                    member.slots.is_some()
                        || member.is_awaited
                        || member.state == Reachability::Up && !self.is_replaced(member)
                })
                .collect(),
            slots_short,
            hints: at.hints.len() as u64,
            open_ops: (at.coordinator.len() + at.hints.open_ops()) as u64,
            damaged_tables: at.replica.store.engine.damaged_tables(),
            rebuilding: !self.is_complete(),
            nodes_wanted: cluster.nodes_wanted(),
            load: self.mean_load(),
            signals: shared.meter.signals(),
            hot_slots: cluster.scaling.hot_slots().collect(),
            scaling_pause: cluster.scaling.pause_left(),
            sweep_wait: at.repair.sweep.wait(),
            clock_error_millis: shared.clocks.error_millis(),
        }
    }

    /// Returns whether a live member has taken the place and the address of `old`, which may not be suspected yet.
    fn is_replaced(self, old: &MemberStatus) -> bool {
        let layout = self.placement().map(Placement::layout).filter(|layout| layout.is_lost(old.node));
        layout.is_some_and(|it| {
            self.cluster.view().members().iter().any(|(new, _)| {
                new.address == old.address && it.member(new.node).is_some() && self.is_usable(new.node)
            })
        })
    }

    /// Returns the number of slots each member holds under the newest layout, and [`Status::slots_short`].
    fn count_slots(self) -> (SortedMap<NodeId, u32>, u32) {
        let (mut owned, mut short) = (SortedMap::new(), 0);
        let Some(placement) = self.placement() else { return (owned, short) };
        for run in placement.runs() {
            let (slot, length) = (Slot(run.start), run.len() as u32);
            let kept = placement.replicas(slot).iter().filter(|&&node| placement.keeps(node, slot));
            let mut is_short = self.copies(slot) < kept.clone().count();
            for &node in kept {
                *owned.entry(node).or_default() += length;
                is_short |= !self.is_usable(node) || !self.cluster.view().standing(node).load.has_space();
            }
            short += if is_short { length } else { 0 };
        }
        (owned, short)
    }

    /// Returns how many responsive nodes have all the data of `slot`, as far as gossip shows.
    pub fn copies(self, slot: Slot) -> usize {
        let Some(placement) = self.placement() else { return 0 };
        let has_data = |node| {
            let standing = self.cluster.view().standing(node);
            match placement.gains(node, slot) {
                true => placement.fetches(node, slot) && standing.whole == placement.id(),
                false => {
                    !is_restoring(node, placement, self.cluster.view()) && !self.may_be_empty(node, placement)
                }
            }
        };
        let counts =
            |&&node: &&NodeId| self.is_usable(node) && !placement.layout().is_lost(node) && has_data(node);
        placement.replicas(slot).iter().filter(counts).count()
    }

    /// Returns whether `node` may have lost its disk, although it reports no rebuild of its slots. Without a layout,
    /// for example on a full disk, it cannot start one. During a change, a rebuild looks like an ordinary transfer.
    fn may_be_empty(self, node: NodeId, placement: &Placement) -> bool {
        let view = self.cluster.view();
        let mut listed = placement.history().layouts().iter().filter_map(|layout| layout.member(node));
        let own = Some(&view.own_news().card).filter(|card| card.node == node);
        view.standing(node).whole.version == 0
            && own.or(view.card(node)).is_some_and(|card| listed.any(|member| member.birth != card.birth))
    }

    fn mean_load(self) -> Load {
        let Some(placement) = self.placement() else { return Load::default() };
        let total = self.cluster.scaling.load(self.shared.identity.node, placement, self.cluster.view());
        Load { busy: (total.busy / total.members) as u8, fill: (total.fill / total.members) as u8 }
    }

    /// Returns the time since the last full comparison with all other replicas; `None` if there has been none since the
    /// node started or the layout changed.
    pub fn repair_age(self, now: Instant) -> Option<Duration> {
        let since = self.at.repair.agreement.since(self.shared.identity.node, self.placement()?, now)?;
        Some(now.since(since))
    }

    /// Returns the nodes that must recover or be written off before the members can agree on a layout.
    pub fn missing_majority(self) -> Vec<NodeId> {
        let (me, view) = (self.shared.identity.node, self.cluster.view());
        self.placement().map_or_default(|placement| force::missing(me, placement.history(), view))
    }

    /// Returns whether this node could force a layout without the [missing](Self::missing_majority) nodes.
    pub fn may_force(self) -> bool {
        let (me, gone) = (self.shared.identity.node, self.missing_majority());
        self.placement().is_some_and(|placement| force::basis(&gone, me, placement.history()).is_some())
    }

    /// Returns whether `node` is unresponsive and may have the only copy of a write that a majority acknowledged.
    pub fn needs_force(self, node: NodeId) -> bool {
        let Some(placement) = self.placement().filter(|_| !self.is_usable(node)) else { return false };
        let lost = [plan::incomplete(placement, self.cluster.view()), [node].into()].concat();
        plan::needs_force(node, &lost, placement, |other| self.is_usable(other))
    }

    /// Returns whether the removal of a dead member may be waiting for another member's first heartbeats.
    pub fn has_starting_members(self) -> bool {
        let (me, view) = (self.shared.identity.node, self.cluster.view());
        self.placement().is_some_and(|placement| plan::starting(me, placement, view).next().is_some())
    }

    /// Returns the members that are up but have no vote on the next layout.
    pub fn without_vote(self) -> Vec<NodeId> {
        let (Some(placement), view) = (self.placement(), self.cluster.view()) else { return Vec::new() };
        let cards = view.members().into_iter().map(|(card, _)| card);
        let members =
            cards.filter(|card| self.is_usable(card.node) && placement.layout().member(card.node).is_some());
        members
            .filter(|card| !force::has_vote(card, placement.layout(), view))
            .map(|card| card.node)
            .collect()
    }

    /// Returns the nodes that are up but [may not vote](crate::node::replica::votes::may_vote) on strong keys, because
    /// a layout in force lists an earlier disk of theirs.
    pub fn without_strong_vote(self) -> Vec<NodeId> {
        let Some(placement) = self.placement() else { return Vec::new() };
        let cards = self.cluster.view().members().into_iter().map(|(card, _)| card);
        let reborn = cards.filter(|card| {
            let mut listed = placement.history().layouts().iter().filter_map(|it| it.member(card.node));
            listed.any(|member| member.birth != card.birth)
        });
        reborn.map(|card| card.node).filter(|&node| self.is_usable(node)).collect()
    }

    fn lacks_layout(self, node: NodeId) -> bool {
        let standing = self.cluster.view().standing(node);
        let is_behind = |placement: &Placement| {
            placement.history().is_changing()
                && node != self.shared.identity.node
                && placement.member(node).is_some()
                && placement.id().is_newer_than(standing.whole)
        };
        // A node that is fetching data reports an older layout until it has finished.
        self.is_usable(node) && standing.transfer.is_none() && self.placement().is_some_and(is_behind)
    }

    /// Returns whether the cluster has reached its limit of layouts in force, which blocks every further change.
    pub fn has_no_room(self) -> bool {
        self.placement().is_some_and(|placement| placement.history().room() == 0)
    }

    /// Returns whether this node has voted for a layout that cannot take effect until the older layouts are retired,
    /// because a slot would have too many replicas. That layout blocks every further change.
    pub fn has_too_many_replicas(self) -> bool {
        let (Some(placement), Some(next)) = (self.placement(), self.cluster.accepted()) else { return false };
        let history = placement.history().followed_by(next.clone());
        history.is_some_and(|history| Placement::during(&history, Some(placement)).is_none())
    }

    /// Returns the responsive members whose descriptions in the layout are out of date.
    pub fn changed_members(self) -> Vec<NodeId> {
        let (me, view) = (self.shared.identity.node, self.cluster.view());
        self.placement().map_or_default(|placement| plan::changed(me, placement.layout(), view))
    }

    /// Returns the nodes that are holding up the sweep of deleted keys. The list is empty if no sweep is in progress.
    pub fn sweep_waits_for(self) -> Vec<NodeId> {
        let placement = self.placement().filter(|_| self.config().sweep_every > Duration::ZERO);
        let (view, is_usable) = (self.cluster.view(), |node| self.is_usable(node));
        let leavers = &self.at.repair.sweep.leavers;
        placement.map_or_default(|placement| tombstones::laggards(placement, leavers, view, is_usable))
    }

    /// Returns the former members whose hints a sweep has to wait for.
    pub fn awaited_leavers(self) -> Vec<NodeId> {
        self.at.repair.sweep.leavers.with_hints().collect()
    }

    /// Returns whether this node expects `node` to respond.
    pub fn is_usable(self, node: NodeId) -> bool {
        node == self.shared.identity.node || self.cluster.view().usable(node)
    }

    /// Returns whether this node can count on `node` for reads.
    pub fn answers_reads(self, node: NodeId) -> bool {
        let view = self.cluster.view();
        let refuses = self.placement().is_some_and(|placement| is_rebuilding(node, placement, view));
        self.is_usable(node) && !self.cluster.links.is_broken(node) && !refuses
    }

    /// Returns whether this node has been removed from the cluster.
    pub fn has_left(self) -> bool {
        self.cluster.has_left()
    }

    /// Returns whether this node has orders that are still awaiting the members' decision.
    pub fn has_orders(self) -> bool {
        self.cluster.has_orders()
    }

    /// See [`Cluster::has_plan`](crate::node::cluster::Cluster::has_plan).
    pub fn has_plan(self) -> bool {
        self.cluster.has_plan()
    }

    /// Returns whether an operator's abort is waiting for the members' decision.
    pub fn is_aborting(self) -> bool {
        self.has_plan() && self.cluster.orders.aborts
    }

    /// Returns the orders that roll back the change in progress, or `None` if there is nothing to roll back.
    pub fn abort(self) -> Option<Orders> {
        let orders = Orders::abort(self.placement()?.history(), |node| self.is_usable(node));
        (!orders.is_empty()).then_some(orders)
    }

    /// See [`plan::pinned`].
    pub fn pinned(self, next: Layout, placement: &Placement) -> Layout {
        plan::pinned(next, self.shared.identity.node, placement, self.cluster.view())
    }

    /// Returns the layout that an operator's orders would produce, or `None` if they would currently have no effect.
    /// Its [pins](crate::ring::trades) may be missing, because they are slow to compute.
    pub fn after_orders(self, orders: &Orders) -> Option<Result<Layout, LayoutError>> {
        let (me, view) = (self.shared.identity.node, self.cluster.view());
        if !orders.gone.is_empty() {
            let forced = force::without(&orders.gone, me, self.placement()?, view)?;
            return Some(Ok(forced.newest().clone()));
        }
        plan::next(me, self.placement()?, orders, Role::Manual, view, &|_, _| true)
    }
}
