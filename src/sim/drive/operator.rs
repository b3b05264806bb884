//! The simulated operator, who reads each node's status and issues the scenario's orders.

use std::vec::Vec;

use crate::base::id::NodeId;
use crate::member::gossip::Join;
use crate::node::cluster::plan::{Order, Orders, is_awaited};
use crate::ring::placement::Placement;
use crate::sim::judge::ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::fault::Action;
use crate::sim::world::host::host_of;

/// Issues the order specified by the fault at `index`.
pub fn act(world: &mut World, index: usize) {
    match world.faults()[index].action {
        Action::Abort { node, percent } if progress(world) >= percent => {
            intervene(world, index, node, Core::abort);
        }
        Action::Abort { .. } if !world.have_faults_ended() => world.postpone_order(index),
        Action::Force { node } => intervene(world, index, node, Core::force),
        // A later commit may have readmitted the node.
        Action::Leave { node }
            if world.have_faults_ended()
                && world.last_order_for(node) != Some(index)
                && world.effects()[index].effective => {}
        Action::Leave { node } => change(world, index, Some(node), None),
        Action::Commit { .. } if world.have_faults_ended() => complete_commits(world, index),
        Action::Commit { node, .. } => commit(world, index, node),
        Action::Replace { node, .. } => follow_replacement(world, index, node),
        Action::Replicas { n } if world.last_order_of_n() == Some(index) => {
            change(world, index, None, Some(n));
        }
        _ => {}
    }
}

/// Delivers an order to the first running member other than `leaver`. If no such member exists, the operator retries
/// later. As in the real runtime, an order to remove a node has no effect if the recipient does not list the node as a
/// member.
fn change(world: &mut World, index: usize, leaver: Option<usize>, n: Option<u8>) {
    let Some(by) = members(world).find(|&by| leaver != Some(by)) else { return world.repeat_order(index) };
    if awaits_force(world, by) {
        return world.repeat_order(index);
    }
    let orders = edits(world, by, &[], leaver.as_slice(), n);
    // An order is lost if its recipient leaves or the recipient's cluster yields to another cluster. A different node
    // may also apply an earlier order after this one. The operator therefore checks the result repeatedly once all
    // faults have ended.
    if world.have_faults_ended() {
        world.repeat_order(index);
    }
    if orders != Orders::default() {
        world.deliver_order(index, by, orders);
    }
}

/// Returns whether the operator is about to force a layout through `by`. A new order would replace that one.
fn awaits_force(world: &World, by: usize) -> bool {
    world.scenario().forces_takeovers() && world.hosts()[by].node.as_ref().and_then(Core::force).is_some()
}

/// Delivers an order that depends on the recipient's state. The operator does not retry.
fn intervene(world: &mut World, index: usize, node: usize, orders: fn(&Core) -> Option<Orders>) {
    if let Some(orders) = world.hosts()[node].node.as_ref().and_then(orders) {
        world.deliver_order(index, node, orders);
    }
}

/// Returns the percentage of its data that the slowest new replica has fetched, or zero if no change is in progress.
fn progress(world: &World) -> u8 {
    let Some(newest) = ghost::newest_placement(world) else { return 0 };
    let percent = |fetcher: NodeId| {
        let node = world.hosts().get(host_of(fetcher)?)?.node.as_ref()?;
        (node.placement()?.id() == newest.id()).then(|| node.fetched_percent())
    };
    newest.fetchers().map(|fetcher| percent(fetcher).unwrap_or(0)).min().unwrap_or(0)
}

/// Delivers the edits of a commit that no later order has superseded. Like the real runtime, the recipient `by` refuses
/// a commit unless it can make all the edits at once. The operator then retries later.
fn commit(world: &mut World, index: usize, by: usize) {
    let action = &world.faults()[index].action;
    let [join, leave] = [action.joiners(), action.leavers()].map(|nodes| {
        nodes.iter().copied().filter(|&node| world.last_order_for(node) == Some(index)).collect::<Vec<_>>()
    });
    let n = action.replicas().filter(|_| world.last_order_of_n() == Some(index));
    let basis = world.hosts()[by].node.as_ref().and_then(Core::placement).map(Placement::id);
    let orders = Orders { updates: true, basis, ..edits(world, by, &join, &leave, n) };
    match world.hosts()[by].node.as_ref().is_some_and(|node| node.accepts(&orders)) {
        true => world.deliver_order(index, by, orders),
        false => world.repeat_order(index),
    }
}

/// Orders whatever is still missing from the layout that the operator wants. Repeats until the run ends.
fn complete_commits(world: &mut World, index: usize) {
    world.repeat_order(index);
    let [join, leave] = [true, false].map(|is_wanted| {
        (0..world.hosts().len()).filter(|&node| world.is_wanted(node) == Some(is_wanted)).collect::<Vec<_>>()
    });
    let n = world.last_order_of_n().and_then(|last| world.faults()[last].action.replicas());
    let by = members(world).min_by_key(|by| leave.contains(by));
    if let Some(by) = by.filter(|&by| !awaits_force(world, by)) {
        let mut orders = Orders { updates: true, ..edits(world, by, &join, &leave, n) };
        // A replaced node cannot hand over its data. In a manual cluster, only the operator can say so.
        if let Some(placement) = world.hosts()[by].node.as_ref().and_then(Core::placement) {
            let leaves = |node: &NodeId| orders.nodes.contains_key(node) || is_awaited(*node, placement);
            let mut gone = placement.history().nodes();
            gone.retain(|node| world.is_replaced(*node) && leaves(node));
            orders.nodes.extend(gone.into_iter().map(|node| (node, Order::ForceLeave)));
        }
        world.give_order(by, orders);
    }
}

/// Helps the cluster with the replacements that it cannot complete by itself. Repeats until the run ends.
fn follow_replacement(world: &mut World, index: usize, host: usize) {
    let (is_spare, forces) =
        (world.hosts()[host].config().join == Join::Spare, world.scenario().forces_takeovers());
    if is_spare || forces {
        world.repeat_order(index);
    }
    if is_spare && world.have_faults_ended() {
        remove_predecessors(world, host);
    }
    if forces {
        force_takeover(world);
    }
    if forces && world.have_faults_ended() {
        admit_successor(world, host);
    }
}

/// Admits the node on `host` to a manual cluster if a forced layout has left it no predecessor to replace.
fn admit_successor(world: &mut World, host: usize) {
    let is_due = world.hosts()[host].config().join == Join::Manual && world.is_wanted(host) == Some(true);
    let Some(newest) = ghost::newest_placement(world).filter(|_| is_due) else { return };
    let has_place = newest.layout().nodes().any(|node| host_of(node) == Some(host));
    let can_decide = |node: &Core| node.placement() == Some(newest) && node.force().is_none();
    let by = members(world).find(|&by| world.hosts()[by].node.as_ref().is_some_and(can_decide));
    if let Some(by) = by.filter(|_| !has_place) {
        let orders = edits(world, by, &[host], &[], None);
        world.give_order(by, orders);
    }
}

/// Removes the former nodes of `host` if its spare has restarted, because such a spare never takes a member's place.
fn remove_predecessors(world: &mut World, host: usize) {
    let has_restarted = world.hosts()[host].sender.is_some_and(|sender| sender.generation.count > 1);
    let Some(newest) = ghost::newest_placement(world).filter(|_| has_restarted) else { return };
    let is_stuck = |&node: &NodeId| {
        host_of(node) == Some(host) && world.is_replaced(node) && !newest.layout().is_lost(node)
    };
    let can_decide = |node: &Core| node.placement() == Some(newest) && node.force().is_none();
    let by = members(world).find(|&by| world.hosts()[by].node.as_ref().is_some_and(can_decide));
    if let Some((by, node)) = by.zip(newest.history().nodes().into_iter().find(is_stuck)) {
        world.give_order(by, Orders::of(node, Order::ForceLeave));
    }
}

/// Forces a layout as soon as a member reports that the majority is lost and that only replaced nodes are missing.
/// These nodes cannot return, and the budget has verified that they took no acknowledged write with them.
fn force_takeover(world: &mut World) {
    let newest = ghost::newest_placement(world);
    let forced = members(world).find_map(|by| {
        let node = world.hosts()[by].node.as_ref().filter(|node| node.placement() == newest)?;
        Some((by, node.force().filter(|orders| orders.gone.iter().all(|&gone| world.is_replaced(gone)))?))
    });
    if let Some((by, orders)) = forced {
        world.give_order(by, orders);
    }
}

/// Returns the orders that the node on host `by` needs in order to make the given edits. An operator names nodes by
/// their addresses, so `leave` also covers the former nodes of a host.
fn edits(world: &World, by: usize, join: &[usize], leave: &[usize], n: Option<u8>) -> Orders {
    let placement = world.hosts()[by].node.as_ref().and_then(Core::placement);
    let listed: Vec<NodeId> =
        placement.into_iter().flat_map(|placement| placement.layout().nodes()).collect();
    // A cluster with too few members takes a spare back at once, so an operator who insisted would never finish.
    let is_short = placement.is_some_and(|it| listed.len() <= usize::from(it.layout().n));
    let returns = |host: usize| {
        is_short && world.have_faults_ended() && world.hosts()[host].config().join == Join::Spare
    };
    let joiners =
        join.iter().map(|&node| world.hosts()[node].id()).filter(|node| listed.binary_search(node).is_err());
    let leavers = listed
        .iter()
        .filter(|&&node| host_of(node).is_some_and(|host| leave.contains(&host) && !returns(host)));
    let nodes = joiners.map(|node| (node, Order::Join)).chain(leavers.map(|&node| (node, Order::Leave)));
    Orders { nodes: nodes.collect(), n, ..Orders::default() }
}

/// Returns the hosts of the running nodes that consider themselves members.
fn members(world: &World) -> impl Iterator<Item = usize> {
    (0..world.hosts().len()).filter(|&host| world.hosts()[host].node.as_ref().is_some_and(Core::is_member))
}
