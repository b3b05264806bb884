//! Decides whether the working part of a cluster is large enough to serve a request.

use std::vec::Vec;

use super::health::Health;
use crate::base::id::{NodeId, Slot};
use crate::node::consistency::{Consistency, Options};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::face::Core;
use crate::sim::world::operation::{Kind, Operation};

/// Returns a group of connected nodes that could have served `operation` by themselves.
pub fn servers(operation: &Operation, health: &Health) -> Option<Vec<NodeId>> {
    let world = health.world;
    let host = &world.hosts()[operation.node as usize - 1];
    let entry = host.node.as_ref().filter(|it| it.is_member())?;
    let plan = world.plan_of(operation);
    let asked = plan.options.or(&host.config().consistency.into());
    // An impatient client may have given up on a reply that was still on time.
    let timeout = plan.options.resolve(&host.config().consistency).timeout;
    if operation.end.is_none() && plan.timeout < timeout.divided(4).saturating_mul(5) {
        return None;
    }
    let usual = Options { sloppy: asked.sloppy, timeout: asked.timeout, ..Consistency::default().into() };
    // A context may cover writes that have never left a faulty node.
    if asked != usual || operation.context.is_some() && !operation.is_write() {
        return None;
    }
    let is_available = asked.sloppy == Some(true) && !operation.is_strong;
    if is_available
        && !operation.is_write()
        && let Some(replicas) = readable_replicas(entry, slot_of(&operation.key), health)
    {
        return Some(replicas);
    }
    // A node with a full disk must still get a majority of the replicas to serve its clients.
    let is_full = health.is_merely_full(host.id());
    let anchor = if is_full { health.members().next()? } else { entry };
    let placement = anchor.placement()?;
    let can_help = |&node: &NodeId| {
        let is_ready =
            |it: &Core| it.placement() == Some(placement) && !(operation.is_strong && it.has_unlisted_disk());
        health.running(node).is_some_and(is_ready) && !placement.layout().is_lost(node)
    };
    let is_sloppy = is_available && !is_full;
    let demand =
        Demand { operation, is_sloppy, entry: host.id(), slot: slot_of(&operation.key), placement, health };
    let groups = health.groups(anchor.id()).into_iter();
    groups
        .map(|group| Vec::from_iter(group.into_iter().filter(can_help)))
        .find(|group| demand.is_met_by(group))
}

/// Returns the replicas of `slot` if all of them have its data, and lack nothing except perhaps disk space.
fn readable_replicas(entry: &Core, slot: Slot, health: &Health) -> Option<Vec<NodeId>> {
    let placement =
        entry.placement().filter(|it| health.has_only_full_disks() && !it.history().is_changing())?;
    let has_data =
        |it: &Core| it.placement() == Some(placement) && !it.is_rebuilding() && it.damaged_tables() == 0;
    let replicas = placement.replicas(slot);
    replicas.iter().all(|&node| health.running(node).is_some_and(has_data)).then(|| replicas.to_vec())
}

/// Returns whether the member on `host` can reach a majority of the replicas of every slot, and can thus list all keys.
pub fn can_list(host: usize, health: &Health) -> bool {
    let me = health.world.hosts()[host].id();
    let placement = health.members().find(|it| it.id() == me).and_then(Core::placement);
    placement.filter(|it| !it.history().is_changing()).is_some_and(|placement| {
        let mut sets = placement.runs().map(|run| placement.replicas(Slot(run.start)));
        sets.all(|set| set.iter().filter(|&&it| health.connects(me, it)).count() > set.len() / 2)
    })
}

struct Demand<'a> {
    operation: &'a Operation,
    is_sloppy: bool,
    /// The node that the client contacted.
    entry: NodeId,
    slot: Slot,
    placement: &'a Placement,
    health: &'a Health<'a>,
}

impl Demand<'_> {
    fn is_met_by(&self, group: &[NodeId]) -> bool {
        let Demand { operation, entry, slot, placement, health, .. } = *self;
        let (inside, outside): (Vec<NodeId>, Vec<NodeId>) =
            placement.replicas(slot).iter().partition(|it| group.contains(it));
        let is_gone = |&node: &NodeId| health.running(node).is_none() || health.is_cut(entry, node);
        // A write may end up on a replica with broken links, which cannot tell whether its remaining peers will refuse.
        let is_poor_coordinator = |&node: &NodeId| {
            health.running(node).is_some()
                && outside.iter().any(|relay| !is_gone(relay) && !health.is_cut(*relay, node))
                && placement.layout().nodes().any(|it| health.is_cut(node, it))
        };
        if operation.is_write() && outside.len() > 1 && outside.iter().any(is_poor_coordinator) {
            return false;
        }
        // Stand-ins cannot know what a key holds, and do not take over if every replica responds.
        let needs_no_replica = operation.kind == Kind::Put
            && operation.context.is_none()
            && !placement.owns(entry, slot)
            && outside.iter().any(is_gone);
        let has_data = inside.iter().any(|&it| !placement.gains(it, slot));
        let has_room = |node| health.running(node).is_some_and(|it| !it.node().look().is_full_of_hints());
        let stand_ins = placement
            .fallbacks(slot)
            .filter(|it| self.is_sloppy && group.contains(it) && has_room(*it))
            .count();
        replica_sets(placement, slot).iter().all(|set| {
            let present = set.iter().filter(|it| inside.contains(it)).count();
            // During a change, the absent replicas of other layouts may use up the stand-ins.
            let used = outside.len() - (set.len() - present);
            (present > 0 && has_data || needs_no_replica)
                && present + stand_ins.saturating_sub(used) > set.len() / 2
        })
    }
}

/// Returns the replicas of `slot` under each layout in force.
pub fn replica_sets(placement: &Placement, slot: Slot) -> Vec<Vec<NodeId>> {
    let newest = placement.replicas(slot).iter().copied().filter(|&node| placement.keeps(node, slot));
    placement.older_sets(slot).map(Vec::from).chain([newest.collect()]).collect()
}
