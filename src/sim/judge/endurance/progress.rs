//! The background work that connected nodes must finish without the others.

use std::format;
use std::vec::Vec;

use super::health::Health;
use super::requests::replica_sets;
use crate::base::id::{NodeId, Slot};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::face::Core;

/// Returns the first piece of work that the sound member `node` has left undone.
pub fn undone(node: &Core, health: &Health) -> Option<Finding> {
    let mut peers = health.members().filter(|it| health.connects(node.id(), it.id()));
    peers
        .find_map(|peer| undone_with(node, peer))
        .or_else(|| unfetched(node, health))
        .or_else(|| unadmitted(node, health))
}

fn undone_with(node: &Core, peer: &Core) -> Option<Finding> {
    let (ids @ [one, other], placement) = ([node.id(), peer.id()], node.placement()?);
    let found = |kind, what: &str| {
        Some(Finding::new(kind, format!("{one} and {other} can reach each other, but {what}")).on(ids))
    };
    if peer.placement().map(Placement::history) != Some(placement.history()) {
        return found("layouts-differ", "disagree about the layouts in force");
    }
    // A hint whose key is moving may rightly wait for other replicas.
    let is_settled = |slot| placement.sets(slot).is_none() && placement.owns(other, slot);
    if node.outlook().hints.iter().any(|kept| kept.target == other && is_settled(slot_of(&kept.first))) {
        return found("hints-kept", &format!("{one} still has hints for {other}"));
    }
    let is_shared =
        |&slot: &Slot| ids.iter().all(|&it| placement.keeps(it, slot) && !placement.fetches(it, slot));
    let slot = node.slots().filter(is_shared).find(|&slot| node.tree(slot) != peer.tree(slot))?;
    found("slot-differs", &format!("still differ in slot {}", slot.0))
}

/// Reports a transfer that has not ended, although it needs none of the faulty nodes.
fn unfetched(node: &Core, health: &Health) -> Option<Finding> {
    let (me, placement) = (node.id(), node.placement().filter(|_| node.fetched_percent() < 100)?);
    let reaches = |other: &&NodeId| health.connects(me, **other);
    let has_sources = |slot: Slot| {
        let is_dispensable =
            |&other: &NodeId| placement.keeps(other, slot) && health.running(other).is_none();
        replica_sets(placement, slot).iter().all(|set| {
            set.iter().filter(reaches).count() > set.len() / 2
                && set.iter().all(|it| reaches(&it) || is_dispensable(it))
        })
    };
    let mut wanted = placement.runs().map(|run| Slot(run.start)).filter(|&slot| placement.fetches(me, slot));
    let text = format!("{me} has not fetched its new slots, although it can reach enough of their replicas");
    wanted.all(has_sources).then(|| Finding::new("transfer-stuck", text).on([me]))
}

/// Reports a new node that is still waiting to join, although it is connected to a majority and to every running node.
fn unadmitted(node: &Core, health: &Health) -> Option<Finding> {
    let layout = node.placement().filter(|it| !it.history().is_changing())?.layout();
    let group = health.groups(node.id()).pop()?;
    let running = Vec::from_iter(layout.nodes().filter_map(|it| health.running(it)));
    let can_vote = |it: &&Core| group.contains(&it.id()) && !it.has_unlisted_disk();
    let waiting = group.iter().filter_map(|&it| health.running(it)).find(|it| it.awaits_admission())?.id();
    (running.len() > layout.members().len() / 2 && running.iter().all(can_vote)).then(|| {
        Finding::new("not-admitted", format!("a majority can reach {waiting}, but has not admitted it"))
            .on([waiting])
    })
}
