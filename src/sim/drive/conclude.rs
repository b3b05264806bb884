//! The verdict on a finished run.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::sim::drive::heal::Unhealed;
use crate::sim::drive::simulation::Simulation;
use crate::sim::drive::{casualty, epilogue, service, stuck};
use crate::sim::judge::changes::Changes;
use crate::sim::judge::check;
use crate::sim::judge::check::finding::{Check, failed, texts};
use crate::sim::judge::expect;
use crate::sim::judge::footprint;
use crate::sim::judge::probe::{probe, was_short};
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::operation::Class;

/// A verdict, the reasons for it, and the result of each check.
pub type Conclusion = (Verdict, Vec<String>, Vec<Check>);

/// Why a run ended.
pub enum Stop {
    /// The cluster has recovered. These checks have run on copies of it.
    Recovered(Vec<Check>),
    /// The cluster did not recover in time.
    Stuck,
    /// The event limit was reached.
    Budget,
    /// A check failed just before the casualties would have died.
    Unsafe,
    /// The simulation diverged from its twin. The string describes the difference.
    Parted(String),
    Unhealed(Unhealed),
    /// The caller has seen enough, and has drawn its own conclusion.
    Decided(Conclusion),
}

/// Runs all applicable checks on a run that ended for the reason given by `stop`. Returns the verdict, the reasons for
/// it, and the result of each check.
pub fn conclude(simulation: &Simulation, stop: &Stop) -> (Verdict, Vec<String>, Vec<Check>) {
    let Simulation { world, judge } = simulation;
    let scenario = world.scenario();
    if world.has_casualties() {
        return after_casualty(simulation, stop);
    }
    if let Stop::Budget | Stop::Unsafe = stop {
        return cut_short(simulation);
    }
    let (probe, history, cluster) = (probe(world), judge.history(world), scenario.nodes[0].cluster);
    let mut checks = check::safety(scenario, &history, &probe, judge.violations(), judge.ghost());
    checks.extend(judge.node_checks());
    checks.push(judge.hint_ledger().check(&probe, judge.ghost()));
    checks.extend(judge.consensus_checks());
    checks.push(check::handoff::check(world, &history, judge.ghost()));
    checks.extend(check::listing::check(world, judge.ghost()));
    checks.extend(expect::promises(&scenario.expect, cluster, &history, scenario.clients_stop()));
    checks.extend(judge.cost().check(world));
    checks.extend(expect::absent(&scenario.expect, world.facts(), world.excesses()));
    checks.extend(expect::deadlines(&scenario.expect, |fact| world.first(fact)));
    checks.extend(expect::costs(&scenario.expect, judge.changes(), world.history()));
    checks.extend(scenario.expect.growth.map(|most| judge.footprint().check(most)));
    checks.extend(scenario.expect.clock_entries.map(|most| footprint::clocks(most, &probe)));
    checks.push(check::membership::convictions(judge.membership(), scenario.news_within()));
    let mut recovery = check::liveness(scenario, &probe);
    recovery.push(judge.spending().check(world));
    if let Some(check) = judge.endurance() {
        if is_unmeasured(&check) { &mut checks } else { &mut recovery }.push(check);
    }
    // Damage caused by a fault must be repaired in time. If no fault caused damage, the disks must be intact.
    let storage = check::storage::check(world.hosts().iter().map(|host| &host.disk));
    if judge.ghost().is_quiet() { &mut checks } else { &mut recovery }.push(storage);
    if let Some(rounds) = scenario.expect.news_rounds {
        let check = check::membership::check(judge.membership(), rounds, scenario.nodes[0].gossip_every);
        if is_unmeasured(&check) { &mut checks } else { &mut recovery }.push(check);
    }
    if let Stop::Recovered(of_copies) = stop {
        checks.push(check::indexes::check(world.hosts()));
        for check in of_copies {
            let is_unsafe = epilogue::is_unsafe(check) || service::is_unsafe(check);
            if is_unsafe { &mut checks } else { &mut recovery }.push(check.clone());
        }
    }
    let (unmeasured, checked): (Vec<Check>, Vec<Check>) = checks.iter().cloned().partition(is_unmeasured);
    let broken = failed(&checked);
    let mut unrecovered = failed(&recovery);
    let is_stuck = matches!(stop, Stop::Stuck) || !unrecovered.is_empty();
    checks.extend(recovery);
    let shown = expect::demonstrations(&scenario.expect, cluster, &history);
    let mut vacuous = vacuous(world);
    vacuous.extend(missed_changes(world, judge.changes()));
    vacuous.extend(failed(&shown));
    vacuous.extend(failed(&unmeasured));
    checks.extend(shown);
    if !broken.is_empty() {
        (Verdict::Safety, broken, checks)
    } else if is_stuck {
        let findings = stuck::explain(world);
        let why = texts(&findings);
        if !why.is_empty() {
            checks.push(Check::failed("stuck", &why, findings));
            unrecovered.extend(why);
        }
        (Verdict::Liveness, unrecovered, checks)
    } else if !vacuous.is_empty() {
        (Verdict::Vacuous, vacuous, checks)
    } else {
        (Verdict::Pass, Vec::new(), checks)
    }
}

/// Runs the checks that need no recovered cluster. The verdict is `budget` if they all pass.
pub fn cut_short(Simulation { world, judge }: &Simulation) -> (Verdict, Vec<String>, Vec<Check>) {
    let (scenario, history) = (world.scenario(), judge.history(world));
    let mut checks = check::of_clients(scenario, &history, was_short(world), judge.ghost());
    checks.push(check::nodes(scenario, judge.violations()));
    checks.extend(judge.node_checks());
    checks.extend(judge.consensus_checks());
    checks.push(judge.hint_ledger().check_so_far());
    checks.push(check::handoff::check(world, &history, judge.ghost()));
    checks.extend(check::listing::check(world, judge.ghost()));
    checks.push(check::membership::convictions(judge.membership(), scenario.news_within()));
    let broken = failed(&checks);
    let verdict = if broken.is_empty() { Verdict::Budget } else { Verdict::Safety };
    (verdict, if broken.is_empty() { std::vec![event_limit(world)] } else { broken }, checks)
}

fn after_casualty(
    Simulation { world, judge }: &Simulation,
    stop: &Stop,
) -> (Verdict, Vec<String>, Vec<Check>) {
    let violations = judge.violations().iter().filter(|it| casualty::counts(it, world));
    let nodes = check::nodes(world.scenario(), &Vec::from_iter(violations.cloned()));
    let failure = match stop {
        _ if !nodes.ok => Verdict::Safety,
        Stop::Budget => Verdict::Budget,
        Stop::Recovered(of_copies) if of_copies.iter().any(epilogue::is_unsafe) => Verdict::Safety,
        _ => Verdict::Liveness,
    };
    let mut checks = std::vec![nodes, casualty::check(world), judge.spending().check(world)];
    match stop {
        Stop::Recovered(of_copies) => {
            checks.push(check::indexes::check(world.hosts()));
            checks.extend(of_copies.iter().cloned());
        }
        _ => {
            let findings = stuck::explain(world);
            checks
                .extend((!findings.is_empty()).then(|| Check::failed("stuck", &texts(&findings), findings)));
        }
    }
    let mut reasons = failed(&checks);
    reasons.extend(matches!(stop, Stop::Budget).then(|| event_limit(world)));
    if !reasons.is_empty() {
        return (failure, reasons, checks);
    }
    let mut reasons = vacuous(world);
    reasons.extend(casualty::excuse(world).filter(|_| !world.scenario().expect.idle).map(String::from));
    (if reasons.is_empty() { Verdict::Pass } else { Verdict::Vacuous }, reasons, checks)
}

fn event_limit(world: &World) -> String {
    format!("the limit of {} events was reached at {}", world.events(), world.now())
}

/// Returns whether a check failed only because there was nothing to measure.
fn is_unmeasured(check: &Check) -> bool {
    !check.ok && check.findings.iter().all(|finding| finding.kind == check::finding::NOT_MEASURED)
}

/// Returns whether the disks are free of injected damage. If no client reads the damaged data, only scrubbing can find
/// the damage, so the repair can take longer than the rest of the recovery.
pub fn is_undamaged(Simulation { world, judge }: &Simulation) -> bool {
    // A casualty may have had the only intact copy.
    world.has_casualties()
        || judge.ghost().is_quiet()
        || check::storage::check(world.hosts().iter().map(|host| &host.disk)).ok
}

/// Returns the reasons the run is vacuous: a fault had no effect, a required fact did not occur, or no operation
/// succeeded.
fn vacuous(world: &World) -> Vec<String> {
    let scenario = world.scenario();
    let mut reasons = if scenario.expect.idle { Vec::new() } else { idle_faults(world) };
    for (fact, count) in world.facts() {
        if count == 0 && scenario.expect.facts.contains(&fact) {
            reasons.push(format!("the fact {} did not occur", fact.name()));
        }
        for (_, least) in scenario.expect.at_least.iter().filter(|it| it.0 == fact && count < it.1) {
            reasons.push(format!("the count of {} is {count}, below the minimum of {least}", fact.name()));
        }
    }
    let is_idle = !world.history().iter().any(|operation| operation.class() == Class::Ok);
    if is_idle && !scenario.expect.idle {
        reasons.push("no operation succeeded".into());
    }
    let unstarted = world.first_unstarted().filter(|_| !scenario.expect.idle);
    reasons.extend(unstarted.map(|at| format!("the operation listed for {at} never started")));
    reasons
}

/// Returns the ways in which the layout changes did not overlap with faults or with each other as the scenario intends.
fn missed_changes(world: &World, changes: &Changes) -> Vec<String> {
    let (expect, mut reasons) = (&world.scenario().expect, Vec::new());
    if changes.layouts_max < expect.layouts {
        reasons.push(format!("no node had {} layouts in force", expect.layouts));
    }
    let is_absent = |&&kind: &&FaultKind| world.faults().iter().all(|fault| fault.action.kind() != kind);
    reasons.extend(expect.during_change.iter().filter(is_absent).map(|kind| format!("there was no {kind}")));
    for (fault, effect) in world.faults().iter().zip(world.effects()) {
        let kind = fault.action.kind();
        if let Some(began) = effect.began.filter(|&began| !changes.covers(began))
            && expect.during_change.contains(&kind)
        {
            reasons.push(format!("the {kind} at {began} did not strike during a layout change"));
        }
    }
    reasons
}

const REFUSED: &str = "was refused by the budget, which protects the last copy of each write and a majority of the \
                       members: leave more time after other faults, or add nodes";

/// Returns one reason for each declared fault or fault rate that had no effect.
fn idle_faults(world: &World) -> Vec<String> {
    let scenario = world.scenario();
    let mut reasons = Vec::new();
    for (fault, effect) in world.faults().iter().zip(world.effects()).filter(|(fault, _)| !fault.drawn) {
        if !effect.effective {
            let why = if effect.refused { REFUSED } else { "had no effect" };
            reasons.push(format!("the {} at {} {why}", fault.action.kind(), fault.at));
        }
    }
    for rate in &scenario.rates {
        let mut drawn = world
            .faults()
            .iter()
            .zip(world.effects())
            .filter(|(fault, _)| fault.drawn && fault.aim.is_none());
        if !drawn.any(|(fault, effect)| fault.action.kind() == rate.kind && effect.effective) {
            reasons.push(format!("no {} generated from [rates] had any effect", rate.kind));
        }
    }
    let mut faults = world.faults().iter().zip(world.effects());
    if scenario.adversary.is_some() && !faults.any(|(fault, effect)| fault.aim.is_some() && effect.effective)
    {
        reasons.push("none of the adversary's faults had any effect".into());
    }
    let counts = world.network().counts();
    for (name, rate, effective) in [
        ("loss", scenario.network.loss, counts.lost),
        ("duplication", scenario.network.duplication, counts.duplicated),
    ] {
        if rate.0 > 0 && effective == 0 {
            reasons.push(format!("frame {name} had no effect"));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn a_run_that_is_cut_short_still_answers_for_its_hints_listings_and_convictions() {
        let text = "[cluster]\nnodes = 4\n[run]\nduration = '9s'\nlist_every = '500ms'\n[clients]\ncount = 2";
        let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "short").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(5));
        let (verdict, reasons, checks) = cut_short(&simulation);
        assert_eq!(verdict, Verdict::Budget, "{reasons:?}");
        for name in ["hint-ledger", "handoff", "listing", "convictions"] {
            assert!(checks.iter().any(|check| check.name == name), "{name} should run");
        }
    }
}
