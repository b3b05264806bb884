//! Runs a simulation to completion and produces its verdict.
//!
//! For the scenario's `duration`, clients send requests and faults occur. The simulation is copied periodically to
//! check whether the cluster could still recover ([`heal`](crate::sim::drive::heal)). In the calm phase that follows,
//! clients stop, faults end, all nodes are started, and the cluster has a limited time to recover. Finally, all checks
//! run ([`conclude`](crate::sim::drive::conclude)).

use std::any::Any;
use std::format;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::checksum::state_hash;
use crate::base::time::{Duration, Instant};
use crate::sim::drive::conclude::{Conclusion, Stop, conclude, cut_short, is_undamaged};
use crate::sim::drive::heal::{ASK_EVERY, Heals, Recovery, Unhealed};
use crate::sim::drive::sequel::Sequel;
use crate::sim::drive::simulation::Simulation;
use crate::sim::drive::twin::Twins;
use crate::sim::drive::{casualty, cleanup, epilogue, rest, service};
use crate::sim::judge::Judge;
use crate::sim::judge::check::finding::Check;
use crate::sim::scenario::Scenario;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;

/// The interval between progress reports, in virtual time.
pub const TELL_EVERY: Duration = Duration::from_millis(250);

/// A finished run.
#[derive(Clone, Debug)]
pub struct Ended {
    pub seed: u64,
    pub world: World,
    pub judge: Judge,
    pub verdict: Verdict,
    /// The reasons for the verdict. Empty if the run passed.
    pub reasons: Vec<String>,
    pub checks: Vec<Check>,
    /// The results for the copies healed during the run.
    pub heals: Heals,
}

impl Ended {
    /// Returns the [hash of the final state](Simulation::state_hash).
    pub fn state_hash(&self) -> u64 {
        state_hash(&(&self.world, &self.judge))
    }

    /// Returns whether the run ended because a healed copy of its final state failed a check.
    pub fn failed_in_copy(&self) -> bool {
        self.checks.iter().any(|check| check.name == "heal" && !check.ok)
    }

    /// Returns the first check that failed, if it continues a copy of the final state with requests of its own.
    pub fn failed_sequel(&self) -> Option<Sequel> {
        Sequel::named(self.checks.iter().find(|check| !check.ok)?.name)
    }
}

/// A point at which a [`Shortcut`] may end a run.
#[derive(Clone, Copy)]
pub enum Stage {
    /// All events up to this time have been processed, and the run would continue.
    Reached(Instant),
    /// The cluster has recovered. The checks that continue it in a copy would follow.
    Recovered,
}

/// A function that ends a run early by returning a conclusion.
pub type Shortcut<'a> = &'a mut dyn FnMut(&Simulation, Stage) -> Option<Conclusion>;

/// Runs a simulation to completion, optionally alongside a twin that verifies determinism.
struct Driver<'a> {
    simulation: Simulation,
    twins: Option<Twins>,
    heals: Heals,
    /// A callback that runs before each event and may modify the event.
    tell: Option<&'a mut dyn FnMut(&mut World)>,
    shortcut: Option<Shortcut<'a>>,
}

/// Runs `scenario` with `seed` to completion. If `twin` is true, a second simulation runs in lockstep, and the run ends
/// with the verdict `nondeterminism` as soon as a divergence is detected. `progress` is called periodically.
///
/// A panic in the core ends the run with the verdict `safety`.
pub fn run(scenario: Arc<Scenario>, seed: u64, twin: bool, progress: &mut dyn FnMut(&World)) -> Ended {
    finish(Driver::begin(scenario, seed, twin), seed, progress)
}

/// Like [`run`], but also calls `tell` before each event. During the call, [`World::next_event`] returns the event that
/// is about to happen. `tell` may change this event ([`World::change_next`]).
pub fn run_told<'a>(
    scenario: Arc<Scenario>,
    seed: u64,
    twin: bool,
    progress: &mut dyn FnMut(&World),
    tell: &'a mut dyn FnMut(&mut World),
) -> Ended {
    finish(Driver { tell: Some(tell), ..Driver::begin(scenario, seed, twin) }, seed, progress)
}

/// Like [`run`], but lets `shortcut` end the run early.
pub fn run_briefly(scenario: Arc<Scenario>, seed: u64, shortcut: Shortcut<'_>) -> Ended {
    finish(Driver { shortcut: Some(shortcut), ..Driver::begin(scenario, seed, false) }, seed, &mut |_| {})
}

fn finish(mut driver: Driver<'_>, seed: u64, progress: &mut dyn FnMut(&World)) -> Ended {
    // After a panic, the simulation is only inspected and is never stepped again.
    let stop = catch_unwind(AssertUnwindSafe(|| driver.drive(progress)));
    let Driver { simulation, heals, .. } = driver;
    let (verdict, reasons, mut checks) = match stop {
        Err(panic) => {
            let place = match heals.underway() {
                Some(at) => format!("in a copy healed at {at}"),
                None => format!("at {}", simulation.world.now()),
            };
            let reason = format!("the core panicked {place}: {}", message(&*panic));
            (Verdict::Safety, std::vec![reason], Vec::new())
        }
        Ok(Stop::Parted(reason)) => (Verdict::Nondeterminism, std::vec![reason], Vec::new()),
        Ok(Stop::Unhealed(Unhealed { verdict, reasons, findings })) => {
            let check = Check::failed("heal", &reasons, findings);
            (verdict, reasons, std::vec![check])
        }
        Ok(Stop::Decided(conclusion)) => conclusion,
        Ok(stop) => conclude(&simulation, &stop),
    };
    if matches!(verdict, Verdict::Pass | Verdict::Vacuous) {
        checks.extend(heals.check());
    }
    let Simulation { world, judge } = simulation;
    Ended { seed, world, judge, verdict, reasons, checks, heals }
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| String::from(*text));
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no message".into())
}

impl<'a> Driver<'a> {
    fn begin(scenario: Arc<Scenario>, seed: u64, twin: bool) -> Driver<'a> {
        let twin = twin.then(|| Simulation::new(scenario.clone(), seed));
        Driver::new(Simulation::new(scenario, seed), twin)
    }

    fn new(simulation: Simulation, twin: Option<Simulation>) -> Driver<'a> {
        let heals = Heals::new(simulation.world.scenario().heal);
        let twins = twin.map(|twin| Twins::new(&simulation, twin));
        Driver { simulation, twins, heals, tell: None, shortcut: None }
    }

    /// Runs the simulation to its end and returns the reason it stopped. If there is a twin, the two simulations are
    /// then compared one last time.
    fn drive(&mut self, progress: &mut dyn FnMut(&World)) -> Stop {
        let stop = self.drive_on(progress);
        match (&stop, &mut self.twins) {
            (Stop::Parted(_), _) | (_, None) => stop,
            (_, Some(twins)) => twins.compare(&self.simulation).err().map_or(stop, Stop::Parted),
        }
    }

    fn drive_on(&mut self, progress: &mut dyn FnMut(&World)) -> Stop {
        let scenario = self.simulation.world.scenario();
        let calm = Instant::ZERO + scenario.duration;
        let end = calm + scenario.settle;
        let mut until = Instant::ZERO;
        let (mut ask, mut recovery) = (calm + ASK_EVERY, Recovery::default());
        loop {
            until = (until + TELL_EVERY).min(end);
            if let Some(stop) = self.check_before_casualties(until).or_else(|| self.advance(until)) {
                return stop;
            }
            progress(&self.simulation.world);
            if until < calm
                && self.heals.is_due(&self.simulation.world)
                && let Err(unhealed) = self.heals.heal(&mut self.simulation)
            {
                return Stop::Unhealed(unhealed);
            }
            if until >= ask || until == end {
                if recovery.is_complete(&self.simulation.world, until == end)
                    && is_undamaged(&self.simulation)
                {
                    return self
                        .decide(Stage::Recovered)
                        .unwrap_or_else(|| Stop::Recovered(self.check_copies()));
                }
                ask = until + ASK_EVERY;
            }
            if until == end {
                return Stop::Stuck;
            }
            if let Some(stop) = self.decide(Stage::Reached(until)) {
                return stop;
            }
        }
    }

    fn decide(&mut self, stage: Stage) -> Option<Stop> {
        self.shortcut.as_mut()?(&self.simulation, stage).map(Stop::Decided)
    }

    /// If the casualties are due by `until`, judges the run up to their death, which voids most promises.
    fn check_before_casualties(&mut self, until: Instant) -> Option<Stop> {
        let world = &self.simulation.world;
        let death = Instant::ZERO + world.scenario().duration;
        if world.scenario().casualties.is_empty() || world.has_casualties() || until < death {
            return None;
        }
        let stop = self.advance(Instant(death.0 - 1));
        stop.or_else(|| (cut_short(&self.simulation).0 == Verdict::Safety).then_some(Stop::Unsafe))
    }

    /// Runs the checks that continue a recovered cluster in a copy.
    fn check_copies(&mut self) -> Vec<Check> {
        let (simulation, mut checks) = (&mut self.simulation, Vec::new());
        if simulation.world.has_casualties() && !casualty::must_serve(&simulation.world) {
            return checks;
        }
        checks.push(service::check(simulation));
        checks.extend(
            simulation.world.scenario().expect.cleanup.map(|within| cleanup::check(simulation, within)),
        );
        checks.extend(rest::check(simulation));
        checks.extend(epilogue::check(simulation));
        checks
    }

    /// Processes all events that are due by `until`. If the run must end before then, returns the reason.
    fn advance(&mut self, until: Instant) -> Option<Stop> {
        let events_max = self.simulation.world.scenario().events_max;
        while self.simulation.world.next_at().is_some_and(|at| at <= until) {
            if self.simulation.world.events() >= events_max {
                return Some(Stop::Budget);
            }
            if let Some(tell) = &mut self.tell {
                tell(&mut self.simulation.world);
                if self.simulation.world.next_at().is_none_or(|at| at > until) {
                    break; // The event was omitted or delayed.
                }
            }
            let Some(twins) = &mut self.twins else {
                self.simulation.step();
                continue;
            };
            if let Err(parting) = twins.step(&mut self.simulation) {
                return Some(Stop::Parted(parting));
            }
        }
        let twins = self.twins.as_mut().filter(|twins| twins.is_due(&self.simulation.world))?;
        twins.compare(&self.simulation).err().map(Stop::Parted)
    }
}

/// Runs two different simulations as if they were twins.
#[cfg(test)]
fn run_apart(scenario: &Arc<Scenario>, seeds: (u64, u64)) -> Ended {
    let simulation = Simulation::new(scenario.clone(), seeds.0);
    let twin = Some(Simulation::new(scenario.clone(), seeds.1));
    finish(Driver::new(simulation, twin), seeds.0, &mut |_| {})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scenario() -> Arc<Scenario> {
        let text = "[cluster]\nnodes = 3\n[run]\nduration = \"2s\"\nsettle = \"5s\"\n[clients]\ncount = 2\n";
        Arc::new(Scenario::read(text, "small").expect("a scenario"))
    }

    #[test]
    fn a_difference_in_the_initial_state_is_detected() {
        let ended = run_apart(&scenario(), (1, 2));
        assert_eq!(ended.verdict, Verdict::Nondeterminism);
        assert!(ended.reasons[0].starts_with("before the first event: node 1 / "), "{:?}", ended.reasons);
    }

    #[test]
    fn identical_twins_never_diverge() {
        let ended = run(scenario(), 1, true, &mut |_| {});
        assert_ne!(ended.verdict, Verdict::Nondeterminism, "{:?}", ended.reasons);
    }

    #[test]
    fn a_run_ends_at_its_event_limit() {
        let mut scenario = Scenario::clone(&scenario());
        scenario.events_max = 10;
        let ended = run(Arc::new(scenario), 1, false, &mut |_| {});
        assert_eq!((ended.verdict, ended.world.events()), (Verdict::Budget, 10));
    }

    #[test]
    fn a_panic_becomes_a_verdict() {
        let ended = finish(Driver::new(Simulation::new(scenario(), 1), None), 1, &mut |world| {
            assert!(world.now() < Instant::ZERO + Duration::from_secs(1), "planted");
        });
        assert_eq!(ended.verdict, Verdict::Safety);
        assert!(ended.reasons[0].contains("planted"), "{:?}", ended.reasons);
    }

    #[test]
    fn the_last_read_must_return_the_expected_values() {
        let verdict = |wanted: &str| {
            let text = format!(
                "[cluster]\nnodes = 1\nn = 1\n[run]\nduration = '3s'\n[expect]\nlast_read = {{ {wanted} }}\n[clients]\n\
                 operations = [{{ at = '1s', client = 0, op = 'put', key = 'k0', value = '1', node = 'n1' }},\n\
                 {{ at = '2s', client = 0, op = 'get', key = 'k0', node = 'n1' }}]"
            );
            run(Arc::new(Scenario::read(&text, "read").expect("a scenario")), 1, false, &mut |_| {}).verdict
        };
        assert_eq!(
            ["k0 = ['1']", "k0 = []", "k1 = []"].map(verdict),
            [Verdict::Pass, Verdict::Safety, Verdict::Vacuous]
        );
    }
}
