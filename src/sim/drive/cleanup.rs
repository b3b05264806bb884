//! Checks that a recovered cluster frees the space that it no longer needs.
//!
//! A sweep that never ends loses no data and fails no request, so no other check would notice it. This check lets a
//! copy of the recovered world run on without clients until its members have removed all leftovers.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;
use crate::causal::register;
use crate::causal::siblings::Siblings;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::{World, clock};

/// Checks that no member has any leftovers once the cluster has been idle for at most `within`.
pub fn check(recovered: &mut Simulation, within: Duration) -> Check {
    recovered.with_copy(|simulation| wait(simulation, within))
}

fn wait(simulation: &mut Simulation, within: Duration) -> Check {
    let began = simulation.world.now();
    let keys = simulation.world.history().iter().map(|operation| &operation.key);
    let keys: Vec<Bytes> = keys.collect::<SortedSet<_>>().into_iter().cloned().collect();
    let (mut waited, mut findings) = (Duration::ZERO, Findings::default());
    loop {
        let first = first_leftover(&simulation.world, &keys, within);
        if first.is_none() || waited >= within {
            first.into_iter().for_each(|finding| findings.add(|| finding.at(simulation.world.now())));
            return findings.conclude(
                "cleanup",
                format!("no tombstones, long clocks, expired keys or moved data after {waited}"),
            );
        }
        waited = Duration(waited.0 + waited.0 / 4 + Duration::from_secs(1).0).min(within);
        simulation.run_until(began + waited);
    }
}

/// Returns the first thing that a member should remove from `keys` if it has `within` to do so.
pub fn first_leftover(world: &World, keys: &[Bytes], within: Duration) -> Option<Finding> {
    let scenario = world.scenario();
    // A node keeps a tombstone until its stamp is in the past, which takes as long as the clocks differ.
    let has_good_clocks = scenario.clock_error().is_some_and(|error| error < within.divided(8));
    // A leaver that has lost its disk never delivers its hints, and the members wait an hour for it.
    let mut nodes = world.hosts().iter().filter_map(|host| host.node.as_ref());
    let is_postponed = nodes.any(|node| node.awaited_leavers().into_iter().any(|it| world.is_gone(it)));
    let sweeps = has_good_clocks && !is_postponed && scenario.nodes[0].sweep_every > Duration::ZERO;
    let has_expired = |held: &Siblings| held.ends().is_some_and(|ends| ends < clock::true_time(world.now()));
    let members =
        world.hosts().iter().filter_map(|host| Some((host, host.node.as_ref().filter(|it| it.is_member())?)));
    members.into_iter().find_map(|(host, node)| {
        let mut reader = node.reader(&host.disk);
        keys.iter().find_map(|key| {
            let held = reader.read(key).ok().filter(|held| !held.is_empty())?;
            let (kind, what) = match () {
                () if !node.replicas(key).contains(&node.id()) => ("surplus", "data that has moved"),
                () if sweeps && held.is_deleted() && is_sweepable(&held) => ("tombstone", "a tombstone"),
                () if sweeps && !held.is_deleted() && held.clock().is_long() => {
                    ("long-clock", "a long clock")
                }
                () if has_good_clocks && has_expired(&held) && !are_far_ahead(node.replicas(key), world) => {
                    ("expired", "expired data")
                }
                () => return None,
            };
            let text = format!("{} still has {what} for {}", node.id(), key.escape_ascii());
            Some(Finding::new(kind, text).key(key).on([node.id()]))
        })
    })
}

/// Returns whether the clocks of all `replicas` are more than a minute ahead of the median. Such a replica may
/// distrust its clock, and then deletes no expired keys.
fn are_far_ahead(replicas: &[NodeId], world: &World) -> bool {
    let hosts = world.hosts().iter();
    let times =
        hosts.filter_map(|host| Some((host.node.as_ref()?.id(), host.clock.read(world.now()).wall.0)));
    let mut all: Vec<u64> = times.clone().map(|(_, time)| time).collect();
    all.sort_unstable();
    let median = all[(all.len() - 1) / 2];
    times.filter(|(id, _)| replicas.contains(id)).all(|(_, time)| time > median + Duration::from_secs(60).0)
}

/// Repeats [`Siblings::is_sweepable`], so that a mistake there cannot excuse a leftover.
fn is_sweepable(held: &Siblings) -> bool {
    let clock = held.clock();
    clock.entries().iter().chain(clock.cloud()).all(|dot| dot.is_sweepable())
        && !(held.accepted().is_some() && register::is_taken_over(clock))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn a_sweep_that_does_not_end_is_detected() {
        let text = "[cluster]\nnodes = 3\nsweep_every = '2s'\n[run]\nduration = '4s'\n\
                    [clients]\ncount = 1\nkeys = 3\nstart = '3s'\nmix = { delete = 1 }";
        let mut simulation =
            Simulation::new(Arc::new(Scenario::read(text, "cleanup").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(5));
        let within = Duration::from_secs(120);
        assert!(check(&mut simulation, within).ok);
        simulation.world.host_mut(1).stop();
        let stalled = check(&mut simulation, within);
        assert!(!stalled.ok && stalled.detail.contains("still has a tombstone"), "{stalled:?}");
    }
}
