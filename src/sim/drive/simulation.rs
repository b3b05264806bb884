//! [`Simulation`]: a world and the judge that observes it.

use std::format;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::checksum::state_hash;
use crate::base::time::{Duration, Instant};
use crate::sim::drive::pulse::Beat;
use crate::sim::drive::{casualty, operator};
use crate::sim::judge::Judge;
use crate::sim::judge::adversary::Decision;
use crate::sim::judge::inspect::Inspect;
use crate::sim::scenario::Scenario;
use crate::sim::world::observation::Observation;
use crate::sim::world::{Part, Step, World};

/// The interval at which the operator looks after a cluster that has a [casualty].
const ATTEND_EVERY: Duration = Duration::from_secs(1);

/// A world together with its judge. A clone behaves exactly like the original.
#[derive(Clone, Debug, Hash)]
pub struct Simulation {
    pub world: World,
    pub judge: Judge,
}

impl Simulation {
    pub fn new(scenario: Arc<Scenario>, seed: u64) -> Simulation {
        let seed = scenario.entropy.0.unwrap_or(seed);
        let judge = Judge::new(&scenario, seed);
        Simulation { world: World::new(scenario, seed), judge }
    }

    /// Processes the next event. If the event would inject a fault that the judge forbids, the fault is refused.
    /// Returns `None` if no events remain.
    pub fn step(&mut self) -> Option<Step> {
        let _beat = Beat::begin(self.world.events() + 1);
        if !self.judge.allows_next(&self.world) {
            self.world.refuse_next();
        }
        let (before, step) = (self.world.now(), self.world.step());
        if self.world.has_casualties()
            && before.0 / ATTEND_EVERY.0 < self.world.now().0 / ATTEND_EVERY.0
            && let Some((host, orders)) = casualty::order(&self.world)
        {
            self.world.give_order(host, orders);
        }
        self.react();
        self.aim();
        step
    }

    /// Handles the observations that require inspecting a node, then passes all observations to the judge.
    fn react(&mut self) {
        // A reaction can cause further observations.
        let mut seen = 0;
        while let Some(observation) = self.world.observations().get(seen) {
            seen += 1;
            let node = |host: usize| self.world.hosts()[host].node.as_ref();
            match *observation {
                Observation::OrderDue { fault } if !self.world.has_casualties() => {
                    operator::act(&mut self.world, fault);
                }
                Observation::Adopted { host } => {
                    if let Some(placement) = node(host).and_then(|node| node.placement().cloned()) {
                        self.world.share_placement(&placement);
                    }
                }
                Observation::Stepped { host, .. } => {
                    if let Some(violated) = node(host).and_then(Inspect::violated) {
                        let (name, now) = (host + 1, self.world.now());
                        let what = format!("invariant violated by n{name} at {now}: {violated}");
                        self.world.condemn(host, "invariant", what);
                    }
                }
                _ => {}
            }
        }
        self.judge.observe(&self.world);
    }

    /// Lets the judge's adversary choose a target for each fault that lacks one.
    fn aim(&mut self) {
        if self.world.waiting_aims().is_empty() || self.world.strikes_next() {
            return;
        }
        let mut taken = Vec::new();
        for index in self.world.waiting_aims().to_vec() {
            let fault = &self.world.faults()[index];
            let Some(aim) = fault.aim else { continue };
            let what = (aim, fault.action.kind());
            match self.judge.adversary().decide(&self.world, what, fault.at, &taken) {
                Decision::Strike(target) => {
                    taken.push(target);
                    self.world.aim(index, Some(target));
                }
                Decision::Wait => {}
                Decision::Drop => self.world.aim(index, None),
            }
        }
    }

    /// Processes all events that are due by `end`.
    pub fn run_until(&mut self, end: Instant) {
        while self.world.next_at().is_some_and(|at| at <= end) {
            self.step();
        }
    }

    /// Runs `act` on a copy, and leaves this simulation unchanged even if `act` panics. The copy has no audits, because
    /// this simulation's judge already audits every promise. It borrows the history, which is slow to copy.
    pub fn with_copy<T>(&mut self, act: impl FnOnce(&mut Simulation) -> T) -> T {
        let mut copy = self.clone();
        copy.judge.stop_audits();
        let bookmark = self.world.drop_history();
        let result = catch_unwind(AssertUnwindSafe(|| act(&mut copy)));
        self.world.restore_history(&bookmark, copy.world);
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Immediately stops all clients, ends all faults and starts all nodes.
    pub fn calm_down(&mut self) {
        self.world.calm_down();
        self.react();
    }

    /// Returns the named parts of the simulation, most informative first. When two simulations differ, their parts are
    /// compared in this order.
    pub(super) fn parts(&self) -> Vec<(String, &dyn Part)> {
        let mut parts = self.world.parts();
        parts.push(("judge".into(), &self.judge));
        parts
    }

    /// Returns a hash of the complete state of the world and its judge.
    pub fn state_hash(&self) -> u64 {
        state_hash(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::judge::check::recency::Quorums;
    use crate::sim::judge::check::{self, durable};
    use crate::sim::judge::probe::probe;
    use crate::sim::world::operation::Operation;
    use std::vec::Vec;

    #[test]
    fn a_copy_leaves_the_original_unchanged_even_if_it_panics() {
        let scenario = Scenario::read(include_str!("../../../tests/sim/small.toml"), "small").expect("valid");
        let mut simulation = Simulation::new(Arc::new(scenario), 1);
        while simulation.world.waiting() < 2 {
            simulation.step().expect("an event should be pending");
        }
        let (hash, operations) = (simulation.state_hash(), simulation.world.history().len());
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            simulation.with_copy(|copy| {
                copy.run_until(copy.world.now() + Duration::from_millis(300));
                assert_eq!(copy.world.history().len(), operations, "planted");
            });
        }));
        assert!(panicked.is_err());
        assert_eq!(simulation.state_hash(), hash);
    }

    #[test]
    fn only_the_writes_that_never_left_a_removed_member_may_be_lost() {
        let text = include_str!("../../../scenarios/removed-while-away.toml");
        let scenario = Arc::new(Scenario::read(text, "away").expect("a valid scenario"));
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        let mut simulation = Simulation::new(scenario.clone(), 42);
        while simulation.world.now() < at(9_000) {
            simulation.step().expect("an event should be pending");
        }
        let (history, ghost) = (simulation.world.history(), simulation.judge.ghost());
        let is_alone = |write: &Operation| write.node == 4 && write.start > at(1_490);
        let given_up: Vec<&Operation> = history.iter().filter(|write| ghost.is_abandoned(write)).collect();
        assert!(given_up.iter().all(|write| is_alone(write)));
        assert!(given_up.iter().any(|write| write.start < at(2_500)), "a write before the removal");
        assert!(given_up.iter().any(|write| write.start > at(4_000)), "a write after the removal");

        let mut found = probe(&simulation.world);
        assert!(check::of_world(&scenario, history, &found, &[], ghost).iter().all(|check| check.ok));
        // The members lose everything, including what n4 acknowledged on its own before the partition.
        found.keys.clear();
        let early =
            history.iter().filter(|write| write.node == 4 && write.dot().is_some() && !is_alone(write));
        let early: Vec<Operation> = early.take(1).cloned().collect();
        assert!(!durable::check(scenario.nodes[0].cluster, &early, &found, Quorums::Overlap, ghost).ok);
    }
}
