//! Compares what a node believes about a key's other nodes with the truth.
//!
//! A node learns of hints, layouts and failures through gossip. News that has *not* arrived is no event, so the diagram
//! could not otherwise show why a coordinator asks the wrong nodes.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::id::NodeId;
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
    let hints = outsiders.iter().flat_map(|keeper| {
        keeper.hint_targets(key).into_iter().filter_map(|target| about_hint(node, keeper.id(), target))
    });
    let replicas = replicas.iter().filter_map(|replica| about_replica(node, replica));
    let all = about_layout(world, node).into_iter().chain(hints).chain(replicas);
    all.take(MISTAKES_MAX).map(|mistake| format!("{} {mistake}", node.id())).collect()
}

fn about_layout(world: &World, node: &Core) -> Option<String> {
    let newest = newest_placement(world)?.id();
    match node.placement().map(|placement| placement.id()) {
        None => Some("has no layout".into()),
        Some(own) if own.founding != newest.founding => Some("belongs to another cluster".into()),
        Some(own) => (own != newest).then(|| format!("has layout {}, not {}", own.version, newest.version)),
    }
}

fn about_hint(node: &Core, keeper: NodeId, target: NodeId) -> Option<String> {
    let known = node.node().look().keepers();
    if known.keeps(keeper, target) {
        None
    } else if known.senders_to(target).any(|sender| sender == keeper) {
        Some(format!("has heard that the hint on {keeper} for {target} is optional"))
    } else {
        Some(format!("has not heard that {keeper} keeps a hint for {target}"))
    }
}

fn about_replica(node: &Core, replica: &Core) -> Option<String> {
    let (name, actual) = (replica.id(), replica.sender().generation.count);
    match node.node().look().view().generation(name) {
        Some(known) if known.count > actual => {
            Some(format!("knows {name} as generation {}, but it runs as generation {actual}", known.count))
        }
        _ => (!node.is_usable(name)).then(|| format!("does not rely on {name}, which is running")),
    }
}
