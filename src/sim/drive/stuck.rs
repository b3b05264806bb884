//! Explains why a calm cluster does not recover. The explanation lists outstanding requests, undelivered hints, slots
//! whose replicas differ, and each affected node's view of the cluster.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::member::gossip::Join;
use crate::node::outlook::Outlook;
use crate::repair::merkle::LEAVES;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::probe::{Key, Probe, probe};
use crate::sim::world::World;
use crate::sim::world::face::Core;

/// The maximum number of reasons of each kind to show.
const SHOWN: usize = 3;

/// Returns whether the cluster is quiescent: all nodes are running, none is rebuilding a lost disk or waiting for its
/// vote, no layout change is in progress, no client is waiting for a response, no delayed frame is in flight, all hints
/// and all writes from dissolved clusters have been handed over, and all replicas of each slot have identical Merkle
/// trees.
pub fn is_at_rest(world: &World) -> bool {
    let nodes: Vec<&Core> = running(world).collect();
    world.waiting() == 0
        && !world.has_late_frames()
        && world.hosts().iter().all(|host| host.is_up() || world.is_gone(host.id()))
        && nodes.iter().all(|node| node.hints() == 0 && !node.hands_over() && !node.is_rebuilding())
        && !nodes.iter().any(|node| node.is_counting() || is_changing(node))
        && awaiting_votes(world, &nodes).next().is_none()
        && differing(&nodes).next().is_none()
}

/// Returns the reasons why the cluster has not recovered, excluding those already reported by the liveness checks.
pub fn explain(world: &World) -> Vec<Finding> {
    let probe = probe(world);
    let nodes: Vec<&Core> = running(world).collect();
    let outlooks: SortedMap<NodeId, Outlook> = nodes.iter().map(|node| (node.id(), node.outlook())).collect();
    let mut concerned = SortedSet::new();
    let mut reasons = Vec::new();
    let mut add = |finding: Finding| reasons.push(Finding { check: "stuck", ..finding }.at(world.now()));
    for outlook in outlooks.values() {
        for kept in outlook.hints.iter().take(SHOWN) {
            concerned.extend([outlook.node, kept.target]);
        }
    }
    for node in nodes.iter().filter(|node| node.is_rebuilding()) {
        let node = node.id();
        let text = format!("{node} lost its disk and is still rebuilding its data");
        add(Finding::new("rebuilding", text).on([node]));
        concerned.insert(node);
    }
    for (node, placement) in
        nodes.iter().filter(|node| node.hands_over()).map(|node| (node.id(), node.placement()))
    {
        let text = match placement {
            Some(_) => {
                format!("{node} has joined another cluster but has not finished handing over its data")
            }
            None => format!("{node} has not received the cluster's layout"),
        };
        add(Finding::new("handing-over", text).on([node]));
        concerned.insert(node);
    }
    for node in nodes.iter().filter(|node| node.is_counting()).map(|node| node.id()) {
        add(Finding::new("counting", format!("{node} is still computing its Merkle trees")).on([node]));
    }
    for node in nodes.iter().filter(|node| is_changing(node)).map(|node| node.id()).take(SHOWN) {
        add(Finding::new("changing", format!("{node} is still waiting for a layout change to finish"))
            .on([node]));
        concerned.insert(node);
    }
    for node in awaiting_votes(world, &nodes) {
        add(Finding::new("no-vote", format!("{node} has no vote, because no layout lists its new disk"))
            .on([node]));
        concerned.insert(node);
    }
    let pairs: Vec<(Slot, NodeId, NodeId)> = differing(&nodes).take(SHOWN).collect();
    for (slot, one, other) in pairs {
        concerned.extend([one, other]);
        let leaves = leaves_apart(&nodes, slot, one, other);
        let keys = keys_apart(&probe, slot, one, other);
        let doubt = [(one, other), (other, one)].into_iter().filter_map(|(by, of)| doubt(&outlooks, by, of));
        let why: Vec<String> = [leaves, keys].into_iter().chain(doubt).collect();
        let text = format!("slot {}: {one} and {other} differ: {}", slot.0, why.join(", "));
        add(Finding::new("slot-differs", text).on([one, other]));
    }
    for waiting in world.open_operations().take(SHOWN) {
        add(Finding::new("open", format!("still open: {waiting}")).by(waiting));
        concerned.insert(NodeId(waiting.node.into()));
    }
    for node in concerned {
        if let Some(outlook) = outlooks.get(&node) {
            add(Finding::new("beliefs", format!("{node} believes: {outlook}")).on([node]));
        }
    }
    reasons
}

/// Returns whether a node is a member and has several layouts in force.
fn is_changing(node: &Core) -> bool {
    node.placement().is_some_and(|placement| {
        placement.history().is_changing() && placement.layout().member(node.id()).is_some()
    })
}

/// Returns the members with a new disk that the other members are numerous enough to list in a new layout. With
/// `join = "manual"`, that is the operator's job.
fn awaiting_votes<'a>(world: &World, nodes: &'a [&'a Core]) -> impl Iterator<Item = NodeId> + use<'a> {
    let is_automatic = world.hosts().iter().all(|host| host.config().join != Join::Manual);
    let can_be_listed = |node: &Core| {
        node.placement().map(Placement::layout).is_some_and(|layout| {
            let votes = |voter: &&&Core| layout.member(voter.id()).is_some() && !voter.has_unlisted_disk();
            2 * nodes.iter().filter(votes).count() > layout.members().len()
        })
    };
    nodes
        .iter()
        .filter(move |node| is_automatic && node.has_unlisted_disk() && can_be_listed(node))
        .map(|node| node.id())
}

/// Returns the running nodes, except for any that cannot find the cluster because their seed has died.
fn running(world: &World) -> impl Iterator<Item = &Core> {
    let nodes = world.hosts().iter().filter_map(|host| host.node.as_ref());
    nodes.filter(|node| !world.has_casualties() || node.placement().is_some())
}

/// Returns each slot for which two replicas have different Merkle trees, together with those replicas.
pub fn differing<'a>(nodes: &'a [&'a Core]) -> impl Iterator<Item = (Slot, NodeId, NodeId)> + 'a {
    nodes.iter().flat_map(move |one| {
        let me = one.id();
        one.slots().filter_map(move |slot| {
            let replicas = one.replicas_of(slot);
            let tree = replicas.contains(&me).then(|| one.tree(slot))?;
            let others = nodes.iter().filter(|node| replicas.contains(&node.id()));
            let other = others.into_iter().find(|node| node.tree(slot) != tree)?.id();
            // A pair of replicas may be returned twice, once from each side.
            Some((slot, me, other))
        })
    })
}

fn leaves_apart(nodes: &[&Core], slot: Slot, one: NodeId, other: NodeId) -> String {
    let tree = |id| nodes.iter().find(|node| node.id() == id).map(|node| node.tree(slot));
    let (Some(ours), Some(theirs)) = (tree(one), tree(other)) else { return "one of them is down".into() };
    let apart: Vec<String> =
        (0..LEAVES).filter(|&leaf| ours[leaf] != theirs[leaf]).map(|leaf| leaf.to_string()).collect();
    let leaves = if apart.len() == 1 { "leaf" } else { "leaves" };
    format!("their trees disagree in {leaves} {}", apart.join(" "))
}

fn keys_apart(probe: &Probe, slot: Slot, one: NodeId, other: NodeId) -> String {
    let held = |key: &Key, node| {
        let found = key.held.iter().find(|held| held.0 == node);
        match found.map(|held| &held.1) {
            Some(Ok(siblings)) => siblings.clock().to_string(),
            Some(Err(why)) => why.to_string(),
            None => "unknown".into(),
        }
    };
    let in_slot = probe.keys.iter().filter(|(name, _)| slot_of(name) == slot);
    let apart = in_slot.filter_map(|(name, key)| {
        let (ours, theirs) = (held(key, one), held(key, other));
        (ours != theirs).then(|| format!("{name:?} is {ours} at {one} and {theirs} at {other}"))
    });
    let apart: Vec<String> = apart.take(SHOWN).collect();
    if apart.is_empty() { "although both hold the same versions".into() } else { apart.join(", ") }
}

/// Describes what node `by` believes about node `of`, if that belief prevents the two nodes from comparing data.
fn doubt(outlooks: &SortedMap<NodeId, Outlook>, by: NodeId, of: NodeId) -> Option<String> {
    match outlooks.get(&by)?.belief(of) {
        Some(belief) if belief.suspected || belief.down => Some(format!("{by} believes {belief}")),
        Some(_) => None,
        None => Some(format!("{by} has never heard of {of}")),
    }
}
