//! [`Endurance`]: checks that the working part of a cluster carries on while faults last.
//!
//! Most checks wait for the faults to end, and `served` needs a scenario in which every request can succeed. This check
//! instead derives its demands from the true health of the nodes and links, so it applies to any combination of faults.

mod effort;
mod health;
mod progress;
mod reports;
mod requests;
#[cfg(test)]
mod tests;
mod time;

use std::format;
use std::string::String;
use std::vec::Vec;

use self::effort::Effort;
use self::health::Health;
use self::reports::NoticedCuts;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::sim::judge::check::finding::{Check, Finding, Findings, NOT_MEASURED};
use crate::sim::judge::expect::is_served;
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::story;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::observation::Observation;
use crate::sim::world::operation::Operation;

#[derive(Clone, Debug, Default, Hash)]
pub struct Endurance {
    /// The time that the nodes get to adapt to each change.
    grace: Duration,
    /// When a fault last began or ended, or a node last started, adopted a layout or recovered its data.
    changed: Instant,
    /// When a client last sent a request.
    asked: Instant,
    /// The number of operations examined, and how many of them had to succeed.
    examined: usize,
    demanded: usize,
    effort: Effort,
    cuts: NoticedCuts,
    /// The members that have finished their background work since the cluster fell idle.
    finished: SortedSet<NodeId>,
    /// Whether the state of the nodes was examined just before the faults ended.
    is_inspected: bool,
    is_over: bool,
    /// Whether the scenario tolerates a run in which there was nothing to check.
    may_idle: bool,
    findings: Findings,
}

impl Endurance {
    pub fn new(grace: Duration, may_idle: bool) -> Endurance {
        Endurance { grace, may_idle, ..Endurance::default() }
    }

    /// Examines the effects of the last event. The `next` one is due `at` the given time.
    pub fn follow(&mut self, world: &World, at: Instant, next: &Event) {
        if self.is_over {
            return;
        }
        if world.observations().iter().any(is_change) {
            self.changed = world.now();
        }
        self.examine_requests(world);
        match next {
            Event::Fault { .. } | Event::Heal { .. } => self.changed = at,
            Event::Request { .. } => self.asked = at,
            Event::Calm => self.is_over = true,
            _ => {}
        }
        let idle = at.since(self.changed.max(self.asked) + self.grace);
        let round = world.scenario().nodes[0].gossip_every.0;
        if at.0 / round > world.now().0 / round {
            let health = Health::of(world);
            self.cuts.update(&health);
            if idle > Duration::ZERO {
                self.note_progress(&health);
            }
        }
        if idle == Duration::ZERO {
            (self.effort, self.finished) = Default::default();
        } else if self.is_over {
            self.inspect(world, idle);
        } else {
            self.effort.count(world, next);
        }
    }

    /// Returns the work of the members that have never been without any. Expiry and sweeps may create new work later.
    fn note_progress(&mut self, health: &Health) -> Vec<Finding> {
        let mut undone = Vec::new();
        for node in health.members() {
            if !self.finished.contains(&node.id()) {
                let work = progress::undone(node, health);
                self.finished.extend(work.is_none().then(|| node.id()));
                undone.extend(work);
            }
        }
        undone
    }

    fn examine_requests(&mut self, world: &World) {
        // An operation that its client has given up never gets an end.
        let is_over =
            |it: &&Operation| it.end.is_some() || world.now() > it.start + world.plan_of(it).timeout;
        while let Some(operation) = world.history().get(self.examined).filter(is_over) {
            self.examined += 1;
            if operation.start < self.changed + self.grace {
                continue;
            }
            let Some(servers) = requests::servers(operation, &Health::of(world)) else { continue };
            self.demanded += 1;
            if !is_served(&operation.result) {
                let (names, result) = (
                    String::from_iter(servers.iter().map(|it| format!(" {it}"))),
                    story::result(&operation.result),
                );
                let text =
                    format!("{operation} was not served, although{names} could have served it: {result}");
                self.findings.add(|| Finding::new("unserved", text).by(operation));
            }
        }
    }

    fn inspect(&mut self, world: &World, idle: Duration) {
        self.is_inspected = true;
        let health = Health::of(world);
        let mut failures = self.note_progress(&health);
        failures.extend(health.members().filter_map(|node| reports::false_report(node, &health)));
        failures.extend(health.members().filter_map(|node| time::wrong_time(node, &health)));
        failures.extend(self.cuts.update(&health).into_iter().chain(self.effort.excess(idle, world)));
        let timeout = world.scenario().nodes[0].consistency.timeout;
        let is_due = |start| start >= self.changed + self.grace && start + timeout < world.now();
        let mut unanswered =
            world.lister.listings().iter().filter(|it| it.reply.is_none() && is_due(it.start));
        failures.extend(unanswered.find(|it| requests::can_list(it.host, &health)).map(|it| {
            let text = format!(
                "n{} listed no keys at {}, although it can reach enough replicas",
                it.host + 1,
                it.start
            );
            Finding::new("unlisted", text).on_host(it.host)
        }));
        for finding in failures {
            self.findings.add(|| finding.at(world.now()));
        }
    }

    pub fn check(&self) -> Check {
        let mut findings = self.findings.clone();
        if self.demanded == 0 && !self.is_inspected && !self.may_idle {
            let text = format!("the cluster never stayed unchanged for {}; extend run.duration", self.grace);
            findings.add(|| Finding::new(NOT_MEASURED, text));
        }
        let rest = if self.is_inspected { "and then finished their work" } else { "but were never idle" };
        findings
            .conclude("endurance", format!("the remaining nodes served {} operations, {rest}", self.demanded))
    }
}

fn is_change(observation: &Observation) -> bool {
    matches!(
        observation,
        Observation::Started { .. }
            | Observation::Stopped { .. }
            | Observation::Adopted { .. }
            | Observation::Reached { fact: Fact::DiskRebuilt | Fact::DamageRepaired, .. }
    )
}
