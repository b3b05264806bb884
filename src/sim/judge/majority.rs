//! Whether the members can still agree on a layout after a fault.
//!
//! A replaced node never votes again, and a node whose disk was damaged may have lost its vote. If half of the members
//! are in one of these states while a replaced node is still listed, only an operator's `force` can admit the
//! successor.

use crate::base::id::NodeId;
use crate::member::gossip::Join;
use crate::ring::history::{LIVE_MAX, ORDINARY_MAX};
use crate::ring::layout::Layout;
use crate::sim::judge::ghost::{self, Ghost};
use crate::sim::world::World;
use crate::sim::world::host::host_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Majority {
    Kept,
    /// The majority may be lost, but a member remains that could force a layout.
    Forcible,
    Lost,
}

/// Returns the worst that can happen to the majority if a fault damages the disk in host `harmed`. `is_replaced` is
/// true if the host's node also loses its identity. The result allows for any departure or abort that may follow.
pub fn after(world: &World, ghost: &Ghost, harmed: usize, is_replaced: bool) -> Majority {
    let newest = || ghost::newest_placement(world).filter(|_| !is_replaced);
    let Some(placement) = world.hosts()[harmed].placement.as_ref().or_else(newest) else {
        return if is_replaced { Majority::Lost } else { Majority::Kept };
    };
    let layouts = placement.history().layouts();
    let listed = || layouts.iter().flat_map(Layout::nodes);
    if !is_replaced && !listed().any(|node| world.is_replaced(node)) {
        return Majority::Kept;
    }
    // The members may be about to admit a node that is not yet listed, whatever that does to their majority.
    let is_newcomer = !listed().any(|node| host_of(node) == Some(harmed));
    if is_replaced && is_newcomer {
        return Majority::Lost;
    }
    // Each takeover needs room for one more layout, and so does a change that the members may be deciding on right now.
    // Ordinary changes may use up their share first. Without room, an operator would have to restore an identity.
    let is_pending = |node: &NodeId| world.is_replaced(*node) && !placement.layout().is_lost(*node);
    let room = placement.history().room().min(LIVE_MAX - ORDINARY_MAX);
    if is_replaced && placement.history().nodes().into_iter().filter(is_pending).count() + 2 > room {
        return Majority::Lost;
    }
    let votes = |node: &NodeId| {
        let stays =
            |host: usize| !world.scenario().removes(host) && world.hosts()[host].config().join != Join::Spare;
        layouts.iter().all(|layout| layout.member(*node).is_some())
            && !world.is_replaced(*node)
            && host_of(*node)
                .is_some_and(|host| host != harmed && !ghost.was_tenant_harmed(host) && stays(host))
    };
    match layouts.iter().take(1).flat_map(Layout::nodes).filter(votes).count() {
        0 => Majority::Lost,
        voters
            if layouts
                .iter()
                .all(|layout| 2 * voters > layout.members().len() + usize::from(is_newcomer)) =>
        {
            Majority::Kept
        }
        _ => Majority::Forcible,
    }
}
