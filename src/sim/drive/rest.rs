//! Checks that a recovered cluster comes to rest, and that its status tells the truth.
//!
//! Work that never ends and a warning that never clears break no promise to a client, so no other check notices them.
//! This check lets a copy of the recovered world run without clients or an operator. For a while, the nodes must do
//! nothing but routine work, and their status must be correct. Some nodes then die, and the others must report it.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::checksum::mix;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::Join;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::activity::Activity;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::status;
use crate::sim::scenario::Scenario;
use crate::sim::world::event::Event;
use crate::sim::world::{Change, World};

/// The time within which the cluster must come to rest. Expiry times and delayed frames may keep it busy at first.
const WITHIN: Duration = Duration::from_secs(300);
/// The shortest and the longest period of rest, in gossip rounds.
const ROUNDS: (u64, u64) = (8, 32);
/// The most events to wait for. A storm can all but stop virtual time.
const EVENTS_MAX: u64 = 2_000_000;
/// No node is stopped if it would take more gossip rounds than this to suspect it.
const SUSPICION_ROUNDS_MAX: u64 = 1_000;
/// Larger clusters are exempt, because their gossip is too slow to simulate.
const NODES_MAX: usize = 32;

/// Returns `None` if the check does not apply.
pub fn check(recovered: &mut Simulation) -> Option<Check> {
    let applies = recovered.world.hosts().len() <= NODES_MAX && !recovered.world.has_casualties();
    (applies && !awaits_commit(&recovered.world)).then(|| recovered.with_copy(examine))
}

/// Returns whether a member has no vote until the operator has committed its new disk. Expired strong keys may then
/// keep the nodes busy.
fn awaits_commit(world: &World) -> bool {
    let manual = world.hosts().iter().filter(|host| host.config().join == Join::Manual);
    manual.filter_map(|host| host.node.as_ref()).any(Inspect::has_unlisted_disk)
}

fn examine(simulation: &mut Simulation) -> Check {
    let (began, period) = (simulation.world.now(), period(simulation.world.scenario()));
    let known = simulation.judge.violations().len();
    let unrest = wait(simulation, period, WITHIN.max(period.saturating_mul(8)), |world, activity| {
        activity.excess().or_else(|| status::first_error(world)).or_else(|| status::first_stale_doubt(world))
    });
    let took = simulation.world.now().since(began);
    let unrest = unrest.or_else(|| kill(simulation));
    let mut findings = Findings::default();
    // The judge has not been told of the deaths.
    let violations =
        simulation.judge.violations()[known..].iter().filter(|it| it.kind != "healthy-convicted");
    violations.chain(&unrest).for_each(|it| findings.add(|| it.clone()));
    findings.conclude("rest", format!("the nodes were idle within {took}, and their status was correct"))
}

/// Returns how long the nodes must rest. If possible, every timer fires during that time.
fn period(scenario: &Scenario) -> Duration {
    let config = &scenario.nodes[0];
    let rounds = |count| config.gossip_every.saturating_mul(count);
    let timers = [config.exchange_every, config.sweep_every].into_iter().filter(|&it| it <= rounds(ROUNDS.1));
    timers.fold(rounds(ROUNDS.0), Duration::max)
}

/// Stops one node, or all but one, without closing any connections. Returns an error that outlasts the news of this.
fn kill(simulation: &mut Simulation) -> Option<Finding> {
    let world = &mut simulation.world;
    let config = &world.scenario().nodes[0];
    if config.suspect_after > config.gossip_every.saturating_mul(SUSPICION_ROUNDS_MAX) {
        return None;
    }
    let (hosts, chance) = (world.hosts().len(), mix(world.seed(), 0) as usize);
    let (chosen, survives) = (chance / 2 % hosts, chance.is_multiple_of(2));
    let victims: Vec<usize> = (0..hosts).filter(|&host| (host == chosen) != survives).collect();
    victims.iter().for_each(|&host| world.host_mut(host).stop());
    // The failure detector extends its timeout on a node that receives no gossip.
    let (step, within) = (world.scenario().nodes[0].suspect_after, world.scenario().news_within());
    let finding =
        wait(simulation, step, within.max(step).saturating_mul(4), |world, _| status::first_error(world))?;
    let names: String = victims.iter().map(|host| format!(" n{}", host + 1)).collect();
    Some(Finding { text: format!("after the death of{names}, {}", finding.text), ..finding })
}

/// Runs `period` by `period` until `judge` finds nothing. Returns its last finding if this exceeds `within`.
fn wait(
    simulation: &mut Simulation,
    period: Duration,
    within: Duration,
    judge: impl Fn(&World, Activity) -> Option<Finding>,
) -> Option<Finding> {
    let (mut until, end) = (simulation.world.now(), simulation.world.now() + within);
    let last_event = simulation.world.events() + EVENTS_MAX;
    loop {
        until += period;
        let Some(activity) = watch(simulation, until, last_event) else {
            let text = format!("the cluster is still busy after {EVENTS_MAX} events without clients");
            return Some(Finding::new("busy-loop", text).at(simulation.world.now()));
        };
        let finding = judge(&simulation.world, activity)?;
        if until >= end {
            return Some(finding);
        }
    }
}

/// Runs until `end` without the operator. Returns what the nodes have done, or `None` if `last_event` comes first.
fn watch(simulation: &mut Simulation, end: Instant, last_event: u64) -> Option<Activity> {
    let mut activity = Activity::new(&simulation.world, end);
    while let Some((_, event)) = simulation.world.next_event().filter(|(at, _)| *at <= end) {
        if simulation.world.events() >= last_event {
            return None;
        }
        if let Event::Order { .. } = event {
            simulation.world.change_next(Change::Omit);
            continue;
        }
        activity.count(event);
        simulation.step();
        activity.observe(&simulation.world);
    }
    Some(activity)
}
