//! Checks that a recovered cluster frees the space that it no longer needs.
//!
//! A sweep that never ends loses no data and fails no request, so no other check would notice it. This check lets a
//! copy of the recovered world run on without clients until its members have removed all leftovers.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::causal::register;
use crate::causal::siblings::Siblings;
use crate::sim::drive::casualty;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::check;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::probe::probe;
use crate::sim::world::operation::Operation;
use crate::sim::world::{World, clock};

/// Clocks that differ by less than this never excuse a leftover, however short the limit is.
const USUAL_CLOCK_ERROR: Duration = Duration::from_secs(1);
/// A tombstone may just miss one sweep, and that of a counter or a register then needs two more.
const SWEEPS: u64 = 3;

/// Checks that no member has any leftovers once the cluster has been idle for at most `within`, and that the cleanup
/// has harmed no data. If keys are due to expire in that time, it counts from the last of these expiries.
pub fn check(recovered: &mut Simulation, within: Duration) -> Check {
    recovered.with_copy(|simulation| wait(simulation, within))
}

fn wait(simulation: &mut Simulation, within: Duration) -> Check {
    let (recovered, known) = (simulation.world.now(), simulation.judge.violations().len());
    let keys = simulation.world.history().iter().map(|operation| &operation.key);
    let keys: Vec<Bytes> = keys.collect::<SortedSet<_>>().into_iter().cloned().collect();
    let began = last_expiry(simulation.world.history(), recovered + within).max(recovered);
    simulation.run_until(began);
    let (mut waited, mut findings) = (Duration::ZERO, Findings::default());
    loop {
        let first = first_leftover(&simulation.world, &keys, within);
        if first.is_none() || waited >= within {
            first.into_iter().for_each(|finding| findings.add(|| finding.at(simulation.world.now())));
            if simulation.world.now() > recovered {
                harm(simulation, known).into_iter().for_each(|finding| findings.add(|| finding));
            }
            let looked_at = match exemption(&simulation.world, within) {
                None => format!("no tombstones, long clocks, expired keys or moved data after {waited}"),
                Some(why) => format!("no moved data after {waited}; tombstones may stay, because {why}"),
            };
            return findings.conclude("cleanup", looked_at);
        }
        waited = Duration(waited.0 + waited.0 / 4 + Duration::from_secs(1).0).min(within);
        simulation.run_until(began + waited);
    }
}

/// Returns the last time before `limit` by which a lifetime in `history` has clearly ended.
fn last_expiry(history: &[Operation], limit: Instant) -> Instant {
    let ends = history
        .iter()
        .filter_map(|operation| Some(Instant(operation.lifetime?.over_from_ns) + USUAL_CLOCK_ERROR));
    ends.filter(|&end| end < limit).max().unwrap_or(Instant::ZERO)
}

/// Returns the violations beyond the `known` ones, and any loss or return of data.
fn harm(Simulation { world, judge }: &Simulation, known: usize) -> Vec<Finding> {
    let violations = judge.violations()[known..].iter().filter(|it| casualty::counts(it, world)).cloned();
    if world.has_casualties() {
        return violations.collect();
    }
    let checks = check::of_world(world.scenario(), &judge.history(world), &probe(world), &[], judge.ghost());
    violations.chain(checks.into_iter().flat_map(|check| check.findings)).collect()
}

/// Returns the first thing that a member should remove from `keys` if it has `within` to do so.
pub fn first_leftover(world: &World, keys: &[Bytes], within: Duration) -> Option<Finding> {
    let (has_good_clocks, sweeps) = (has_good_clocks(world, within), exemption(world, within).is_none());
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
            let mut text = format!("{} still has {what} for {}", node.id(), key.escape_ascii());
            let every = world.scenario().nodes[0].sweep_every;
            if matches!(kind, "tombstone" | "long-clock") && within < every.saturating_mul(SWEEPS) {
                text += &format!(", whose removal can take {SWEEPS} times sweep_every ({every})");
            }
            Some(Finding::new(kind, text).key(key).on([node.id()]))
        })
    })
}

/// Returns whether the clocks are close enough to demand a cleanup `within` the given time. A node keeps a tombstone
/// until its stamp is in the past, which takes as long as the clocks differ.
fn has_good_clocks(world: &World, within: Duration) -> bool {
    world.scenario().clock_error().is_some_and(|error| error < within.divided(8).max(USUAL_CLOCK_ERROR))
}

/// Returns the reason why no sweep can be expected to end `within` the given time, if any.
fn exemption(world: &World, within: Duration) -> Option<&'static str> {
    let mut nodes = world.hosts().iter().filter_map(|host| host.node.as_ref());
    if world.scenario().nodes[0].sweep_every == Duration::ZERO {
        Some("sweep_every is zero")
    } else if !has_good_clocks(world, within) {
        Some("the clocks may differ too much")
    } else if nodes.any(|node| node.awaited_leavers().into_iter().any(|it| world.is_gone(it))) {
        Some("the members wait an hour for the hints of a leaver that has lost its disk")
    } else {
        None
    }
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
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn a_key_that_expires_after_the_recovery_must_go_too() {
        let text = "[cluster]\nnodes = 3\n[run]\nduration = '4s'\n[clients]\noperations = [\
                    { at = '3s', client = 0, op = 'put', key = 'k0', value = '1', node = 'n1', expires = '5s' }]";
        let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "late").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(5));
        assert!(!check(&mut simulation, Duration::from_secs(60)).ok, "a sweep takes ten minutes");
    }

    #[test]
    fn a_sweep_that_does_not_end_is_detected() {
        let text = "[cluster]\nnodes = 3\nsweep_every = '2s'\n[run]\nduration = '4s'\n\
                    [clients]\ncount = 1\nkeys = 3\nstart = '3s'\nmix = { delete = 1 }";
        let mut simulation =
            Simulation::new(Arc::new(Scenario::read(text, "cleanup").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(5));
        let within = Duration::from_secs(120);
        assert!(check(&mut simulation, within).ok);
        let hasty = check(&mut simulation, Duration::ZERO);
        assert!(!hasty.ok && hasty.detail.contains("sweep_every (2s)"), "{hasty:?}");
        simulation.world.host_mut(1).stop();
        let stalled = check(&mut simulation, within);
        assert!(!stalled.ok && stalled.detail.contains("still has a tombstone"), "{stalled:?}");
    }
}
