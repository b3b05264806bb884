//! [`Haste`]: ends a candidate's run once it is clear whether the run shows the failure.
//!
//! A small plan spends most of its events after its last operation. A broken cluster uses up the whole `settle` time,
//! damage waits for a scrub, and a recovered cluster must serve new clients. Few failures depend on any of this.

use std::vec::Vec;

use super::failure::Failure;
use crate::base::time::{Duration, Instant};
use crate::sim::drive::conclude::{Conclusion, Stop, conclude};
use crate::sim::drive::heal::ASK_EVERY;
use crate::sim::drive::run::Stage;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::check::finding::failed;
use crate::sim::judge::expect;
use crate::sim::scenario::verdict::Verdict;

/// The failures that can occur in a copy of the recovered cluster.
pub const AFTER_RECOVERY: [&str; 5] = ["service", "cleanup", "rest", "epilogue", "panic"];
/// Checks that examine only what the clients have seen.
const OF_CLIENTS: [&str; 11] = [
    "provenance",
    "context",
    "visibility",
    "siblings",
    "types",
    "levels",
    "recency",
    "results",
    "sequence",
    "registers",
    "linearizable",
];
/// Checks on the nodes whose findings do not stem from an unfinished recovery.
const LASTING: [&str; 7] = ["nodes", "audit", "protocol", "rehearsals", "votes", "chain", "held"];
/// Judging a long run is slow, so each look at the calm phase comes this many times later than the previous one.
const BACKOFF: u64 = 4;

/// Which runs end early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Haste {
    None,
    /// Those that will not show the failure.
    Misses,
    /// Also those that already show it. Another check might still fail first, so a complete run must confirm the plan.
    All,
}

/// Watches a single run for a failure.
pub struct Lookout<'a> {
    failure: &'a Failure,
    haste: Haste,
    /// The time from the start of the calm phase to the next look.
    wait: Duration,
}

impl<'a> Lookout<'a> {
    pub fn new(failure: &'a Failure, haste: Haste) -> Lookout<'a> {
        Lookout { failure, haste, wait: ASK_EVERY }
    }

    /// Returns a conclusion if the run need not continue.
    pub fn look(&mut self, simulation: &Simulation, stage: Stage) -> Option<Conclusion> {
        if self.haste == Haste::None || AFTER_RECOVERY.contains(&self.failure.check.as_str()) {
            return None;
        }
        let conclusion = match stage {
            Stage::Recovered => conclude(simulation, &Stop::Recovered(Vec::new())),
            Stage::Reached(now) if self.failure.is_missed_deadline() => deadlines(simulation, now)?,
            Stage::Reached(now) => self.before_recovery(simulation, now)?,
        };
        (self.haste == Haste::All || conclusion.0 != self.failure.verdict).then_some(conclusion)
    }

    fn before_recovery(&mut self, simulation: &Simulation, now: Instant) -> Option<Conclusion> {
        let (world, name) = (&simulation.world, self.failure.check.as_str());
        let is_final = OF_CLIENTS.contains(&name);
        let is_useful = is_final || (self.haste == Haste::All && LASTING.contains(&name));
        let calm = Instant::ZERO + world.scenario().duration;
        if !(is_useful && self.failure.survives_any_timing()) || now < calm + self.wait || world.waiting() > 0
        {
            return None;
        }
        self.wait = Duration(now.since(calm).0.saturating_mul(BACKOFF));
        let (verdict, reasons, checks) = conclude(simulation, &Stop::Stuck);
        if is_final && checks.iter().all(|check| check.ok || check.name != name) {
            return Some(abandoned());
        }
        let first = checks.iter().find(|check| !check.ok).filter(|check| check.name == name)?;
        let is_shown = first.findings.iter().any(|finding| finding.kind == self.failure.kind);
        is_shown.then_some((verdict, reasons, checks))
    }
}

fn deadlines(Simulation { world, .. }: &Simulation, now: Instant) -> Option<Conclusion> {
    let scenario = world.scenario();
    let check = expect::deadlines(&scenario.expect, |fact| world.first(fact))?;
    if check.ok {
        return Some(abandoned());
    }
    let last = scenario.expect.by.iter().map(|(_, span)| *span).fold(scenario.duration, Ord::max);
    let checks = Vec::from([check]);
    (now > Instant::ZERO + last).then(|| (Verdict::Safety, failed(&checks), checks))
}

/// The conclusion for a run that has neither passed nor failed.
fn abandoned() -> Conclusion {
    (Verdict::Budget, Vec::new(), Vec::new())
}

#[cfg(test)]
mod tests {
    use std::format;
    use std::sync::Arc;

    use super::*;
    use crate::sim::drive::run::run_briefly;
    use crate::sim::scenario::Scenario;

    /// Returns, for each degree of haste, whether a run went all the way to the `service` check.
    fn completes(check: &str, expect: &str) -> [bool; 3] {
        let text = format!(
            "cluster.nodes = 1\nrun.duration = '1s'\nclients.operations = []\n[expect]\nidle = true\n{expect}"
        );
        let scenario = Arc::new(Scenario::read(&text, "idle").expect("a scenario"));
        let failure = Failure::new(Verdict::Safety, check, "missed");
        [Haste::None, Haste::Misses, Haste::All].map(|haste| {
            let mut lookout = Lookout::new(&failure, haste);
            let ended =
                run_briefly(scenario.clone(), 1, &mut |simulation, stage| lookout.look(simulation, stage));
            assert_eq!(ended.verdict == Verdict::Safety, !expect.is_empty());
            ended.checks.iter().any(|check| check.name == "service")
        })
    }

    #[test]
    fn a_run_skips_only_what_cannot_show_the_failure() {
        assert_eq!(completes("durable", ""), [true, false, false]);
        assert_eq!(completes("panic", ""), [true; 3]);
        assert_eq!(completes("deadline", "by.tombstone_removed = '1s'"), [true, true, false]);
    }
}
