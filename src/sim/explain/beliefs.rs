//! Compares what a node believes about a key's other nodes with the truth.
//!
//! A node learns of hints, layouts and failures through gossip. News that has *not* arrived is no event, so the diagram
//! could not otherwise show why a coordinator asks the wrong nodes.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::NodeId;
use crate::ring::placement::Placement;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::face::Core;

/// The maximum number of mistakes listed for one request.
const MISTAKES_MAX: usize = 3;

/// Describes the mistaken beliefs of the node on `host` that could affect a request for `key`.
pub fn mistakes(world: &World, host: usize, key: &[u8]) -> Vec<String> {
    let Some(node) = world.hosts().get(host).and_then(|host| host.node.as_ref()) else { return Vec::new() };
    let others = world.hosts().iter().filter_map(|host| host.node.as_ref()).filter(|it| it.id() != node.id());
    let (replicas, outsiders): (Vec<&Core>, Vec<&Core>) =
        others.partition(|other| node.replicas(key).contains(&other.id()));
    let hints = outsiders.iter().filter_map(|keeper| about_hints(node, keeper, key));
    let generations = replicas.iter().filter_map(|replica| about_generation(node, replica));
    let suspects = names(replicas.iter().map(|replica| replica.id()).filter(|&it| !node.is_usable(it)));
    let suspicion = suspects.map(|names| format!("wrongly believes {names} to be down"));
    let all = about_layout(world, node).into_iter().chain(hints).chain(generations).chain(suspicion);
    all.take(MISTAKES_MAX).map(|mistake| format!("{} {mistake}", node.id())).collect()
}

fn about_layout(world: &World, node: &Core) -> Option<String> {
    let newest = newest_placement(world)?.id();
    match node.placement().map(Placement::id) {
        None => Some("has no layout".into()),
        Some(own) if own.founding != newest.founding => Some("belongs to another cluster".into()),
        Some(own) => (own != newest).then(|| format!("has layout {}, not {}", own.version, newest.version)),
    }
}

fn about_hints(node: &Core, keeper: &Core, key: &[u8]) -> Option<String> {
    let (known, name) = (node.node().look().keepers(), keeper.id());
    let mut targets = keeper.hint_targets(key);
    targets.retain(|&target| !known.keeps(name, target));
    let is_announced = targets.iter().all(|&target| known.senders_to(target).any(|sender| sender == name));
    let targets = names(targets.into_iter())?;
    Some(match is_announced {
        true => format!("has been told by {name} that no request needs its hints for {targets}"),
        false => format!("has not heard that {name} keeps a hint for {targets}"),
    })
}

fn about_generation(node: &Core, replica: &Core) -> Option<String> {
    let (name, actual) = (replica.id(), replica.sender().generation.count);
    let known = node.node().look().view().generation(name)?.count;
    (known > actual)
        .then(|| format!("knows {name} as generation {known}, but it runs as generation {actual}"))
}

fn names(nodes: impl Iterator<Item = NodeId>) -> Option<String> {
    nodes.map(|node| node.to_string()).reduce(|list, name| format!("{list} and {name}"))
}
