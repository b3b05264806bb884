//! The simulated operator, who reads each node's status and issues the scenario's orders.

use crate::base::id::NodeId;
use crate::node::cluster::plan::{Order, Orders};
use crate::sim::judge::ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::stable::host_of;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::fault::Action;

/// Issues the order specified by the fault at `index`.
pub fn act(world: &mut World, index: usize) {
    match world.faults()[index].action {
        Action::Abort { node, percent } if progress(world) >= percent => {
            intervene(world, index, node, Core::abort)
        }
        Action::Abort { .. } if !world.is_calm() => world.postpone_order(index),
        Action::Force { node } => intervene(world, index, node, Core::force),
        Action::Leave { node } => change(world, index, Some(node), Orders::of(id(node), Order::Leave)),
        Action::Replicas { n } if world.last_order_of_n() == Some(index) => {
            change(world, index, None, Orders { n: Some(n), ..Orders::default() });
        }
        _ => {}
    }
}

/// Delivers an order to the first running member other than `leaver`. If no such member exists, the operator retries
/// later. As in the real runtime, an order to remove a node has no effect if the recipient does not list the node as a
/// member.
fn change(world: &mut World, index: usize, leaver: Option<usize>, orders: Orders) {
    let lists = |by: usize, node: usize| {
        let placement = world.hosts()[by].node.as_ref().and_then(Core::placement);
        placement.is_some_and(|placement| placement.layout().member(id(node)).is_some())
    };
    let Some(by) = (0..world.hosts().len()).find(|&by| leaver != Some(by) && lists(by, by)) else {
        return world.repeat_order(index);
    };
    let is_needed = leaver.is_none_or(|node| lists(by, node));
    // An order is lost if its recipient leaves or the recipient's cluster yields to another cluster. A different node
    // may also apply an earlier order after this one. The operator therefore checks the result repeatedly once all
    // faults have ended.
    if world.is_calm() {
        world.repeat_order(index);
    }
    if is_needed {
        world.deliver_order(index, by, orders);
    }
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

fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
