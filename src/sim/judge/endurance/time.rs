//! The time that a sound member must use while clocks are wrong.

use std::format;

use super::health::Health;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Now};
use crate::node::clocks::PEERS_MAX;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::clock::{ClockFault, true_time};
use crate::sim::world::face::Core;
use crate::sim::world::fault::{Action, Fault};
use crate::sim::world::host::host_of;

/// Checks that `node` follows the right clocks if it can reach a majority of machines that have one.
pub fn wrong_time(node: &Core, health: &Health) -> Option<Finding> {
    let (me, world) = (node.id(), health.world);
    let skew = world.scenario().nodes[0].clock_skew_max;
    let clock = |node| Some(world.hosts().get(host_of(node)?)?.clock.read(world.now()));
    let error = |now: Now| Duration(now.wall.0.abs_diff(true_time(world.now()).0));
    // A node that has left and stopped has no say. Paused nodes and spares may still count.
    let started = world.hosts().iter().filter_map(|host| host.node.as_ref()).map(Core::id);
    let machines: SortedSet<_> = started.chain(node.placement()?.history().nodes()).collect();
    let is_right = |other| clock(other).is_some_and(|now| error(now) <= skew.divided(4));
    let right =
        machines.iter().filter(|&&other| other != me && health.connects(me, other) && is_right(other));
    let (right, off) = (right.count(), error(node.node().look().clocks().corrected(clock(me)?)));
    let is_outvoted = right >= 2 && 2 * right > machines.len() && !world.scenario().has_shared_machine();
    // A larger cluster votes by samples, and a frozen clock keeps losing its correction.
    let freezes = |fault: &Fault| matches!(fault.action, Action::Clock { what: ClockFault::Freeze, .. });
    let is_promised = machines.len() <= PEERS_MAX + 1 && !world.faults().iter().any(freezes);
    (is_outvoted && is_promised && off > skew.saturating_mul(2)).then(|| {
        let text =
            format!("{me} uses a time that is off by {off}, although {right} machines could correct it");
        Finding::new("wrong-time", text).on([me])
    })
}
