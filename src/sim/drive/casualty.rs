//! Checks that a cluster gets over the permanent loss of nodes, whatever it was doing at the time.
//!
//! An ordinary run ends by starting every node, which hides any work that waits for a dead one. A *casualty* is a node
//! that dies for good when the faults end. The survivors must first do everything that needs no operator. The simulated
//! operator then removes the casualties, by force if `kvnode cluster status` would advise it, and the cluster must
//! recover completely.
//!
//! The fault budget does not restrict casualties, which may take the last copy of a write or a vote with them. From
//! their death on, the run therefore checks only liveness and the nodes' own invariants.

use std::format;
use std::vec::Vec;

use crate::base::id::NodeId;
use crate::node::cluster::plan::{Order, Orders};
use crate::ring::placement::Placement;
use crate::sim::drive::stuck;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::storage;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::face::Core;

/// Returns the running members of the newest layout, each with its host.
pub fn survivors(world: &World) -> impl Iterator<Item = (usize, &Core)> {
    let newest = newest_placement(world);
    let running = world.hosts().iter().enumerate().filter_map(|(host, it)| Some((host, it.node.as_ref()?)));
    running.filter(move |(_, node)| newest.is_some_and(|it| it.layout().member(node.id()).is_some()))
}

/// Returns the nodes that will never return, but on which the layouts in force still rely.
fn missed(world: &World, placement: &Placement) -> Vec<NodeId> {
    let mut nodes = placement.history().nodes();
    nodes.retain(|&node| world.is_gone(node) && !placement.layout().is_lost(node));
    nodes
}

/// Returns the reason why no order can save the cluster, if there is one.
pub fn excuse(world: &World) -> Option<&'static str> {
    let Some(newest) = newest_placement(world) else { return Some("no survivor knows of a cluster") };
    if newest.history().nodes().into_iter().all(|node| world.is_gone(node) || newest.layout().is_lost(node)) {
        return Some("no member has survived");
    }
    let is_blocked =
        !missed(world, newest).is_empty() && survivors(world).any(|(_, it)| it.is_at_layout_limit());
    is_blocked.then_some("no further layout can take effect until a new node assumes the casualty's ID")
}

/// Returns whether the recovered cluster must serve every key. It need not if a key's only replica is damaged.
pub fn must_serve(world: &World) -> bool {
    let has_copies = newest_placement(world).is_some_and(|newest| newest.layout().copies() > 1);
    excuse(world).is_none()
        && (has_copies || storage::check(survivors(world).map(|(host, _)| &world.hosts()[host].disk)).ok)
}

/// Returns the first piece of work that the survivors have yet to do, although it needs no operator.
fn unaided_work(world: &World) -> Option<Finding> {
    let (newest, nodes) = (newest_placement(world)?, Vec::from_iter(survivors(world).map(|(_, node)| node)));
    let found = |kind, node: NodeId, what| Some(Finding::new(kind, format!("{node} {what}")).on([node]));
    for node in &nodes {
        if node.placement().map(Placement::history) != Some(newest.history()) {
            return found(
                "layouts-differ",
                node.id(),
                "disagrees with other nodes about the layouts in force".into(),
            );
        }
    }
    // Rebuilds and table repairs rightly wait for every replica, and so may a layout change.
    if newest.history().is_changing() || nodes.iter().any(|it| it.is_rebuilding() || it.damaged_tables() > 0)
    {
        return None;
    }
    for node in nodes.iter().filter(|node| node.hints() > 0) {
        // A hint whose key has moved may rightly wait for a majority of the new replicas.
        let direct =
            node.outlook().hints.into_iter().filter(|kept| node.replicas(&kept.first).contains(&kept.target));
        let mut targets = direct.map(|kept| kept.target);
        if let Some(target) = targets.find(|&target| nodes.iter().any(|it| it.id() == target)) {
            return found("hints-kept", node.id(), format!("still has hints for {target}, which is running"));
        }
    }
    let (slot, one, other) = stuck::differing(&nodes).next()?;
    found("slot-differs", one, format!("still differs from {other} in slot {}", slot.0))
}

/// Returns the order that the operator gives now, if any, and the host that receives it.
pub fn order(world: &World) -> Option<(usize, Orders)> {
    let newest = newest_placement(world).filter(|_| unaided_work(world).is_none())?;
    let missed = missed(world, newest);
    world.hosts().iter().enumerate().find_map(|(host, it)| {
        let node = it.node.as_ref().filter(|node| node.placement() == Some(newest))?;
        let nodes = missed.iter().map(|&node| (node, Order::ForceLeave)).collect();
        let orders = node.force().unwrap_or(Orders { nodes, updates: true, ..Orders::default() });
        let is_sound = match orders.gone.is_empty() {
            true => node.is_member() && !missed.iter().any(|&gone| node.is_usable(gone)),
            false => node.may_force() && orders.gone == missed,
        };
        is_sound.then_some((host, orders))
    })
}

/// Returns the first reason why the cluster has not got over its casualty yet.
pub fn obstacle(world: &World) -> Option<Finding> {
    let newest = newest_placement(world).filter(|_| excuse(world).is_none())?;
    let unremoved = || {
        let node = *missed(world, newest).first()?;
        Some(
            Finding::new("not-removed", format!("the operator has not been able to remove {node}"))
                .on([node]),
        )
    };
    let unsettled = || {
        (!stuck::is_at_rest(world))
            .then(|| Finding::new("not-at-rest", "the survivors have not come to rest".into()))
    };
    unaided_work(world).or_else(unremoved).or_else(unsettled)
}

/// Returns whether a violation counts. After a casualty, only those within a single node do.
pub fn counts(violation: &Finding, world: &World) -> bool {
    !world.has_casualties() || is_within_a_node(violation)
}

pub fn is_within_a_node(violation: &Finding) -> bool {
    let of_state = ["invariant", "halted", "not-started", "wrong-trees", "closed-badly", "frozen"];
    let of_output = ["unreadable-frame", "corrupt-frame", "unsorted"];
    of_state.contains(&violation.kind) || of_output.contains(&violation.kind)
}

pub fn check(world: &World) -> Check {
    let mut findings = Findings::default();
    obstacle(world).into_iter().for_each(|finding| findings.add(|| finding.at(world.now())));
    findings.conclude("casualty", excuse(world).unwrap_or("the survivors have recovered").into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    /// Runs five nodes until `seconds`. The `dead` ones die after 3 s, just as n5 returns from a partition.
    fn world(dead: &str, seconds: u64) -> World {
        let text = format!(
            "cluster.nodes = 5\nrun = {{ duration = '9s', casualties = {{ at = '3s', nodes = [{dead}] }} }}
             clients = {{ start = '1s', rate = 20, mix = {{ put = 1 }} }}
             fault = [{{ partition = {{ at = '2s', groups = [['n5']] }} }}]"
        );
        let mut simulation = Simulation::new(Arc::new(Scenario::read(&text, "dead").expect("valid")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(seconds));
        simulation.world
    }

    #[test]
    fn the_operator_removes_a_minority_and_forces_out_a_majority() {
        for (dead, left) in [("'n1'", 4), ("'n1', 'n2', 'n3'", 2)] {
            let early = world(dead, 3);
            assert!(unaided_work(&early).is_some() && order(&early).is_none() && !check(&early).ok);
            let late = world(dead, 40);
            assert!(check(&late).ok && must_serve(&late));
            assert_eq!(newest_placement(&late).map(|it| it.history().nodes().len()), Some(left));
        }
    }
}
