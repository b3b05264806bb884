//! Each check verifies one promise and identifies any operation, node or key that violates it.
//!
//! Every run must pass the following checks:
//!
//! - [`context`], [`visibility`], [`lifetime`], [`recency`], [`results`], [`handoff`], [`sequence`], [`siblings`],
//!   [`types`] and [`provenance`] examine the history. Like [`durable`], the last three also compare the history with
//!   the nodes' final data.
//! - [`converge`], [`placement`], [`layout`], [`hints`] and [`actors`] examine only the nodes' final state, and
//!   [`storage`] examines the nodes' disks.
//! - [`listing`] compares pages of keys with the history.
//! - [`levels`] compares acknowledgements with requests, and [`membership`] checks how news of failures spreads.
//!
//! Whether a [`guarantee`] holds depends on the quorums and on client behaviour; [`linear`] and [`session`] judge the
//! guarantees.

pub mod actors;
pub mod cliques;
pub mod context;
pub mod converge;
pub mod dense;
pub mod dots;
pub mod durable;
pub mod finding;
pub mod guarantee;
pub mod handoff;
pub mod handover;
pub mod hints;
pub mod indexes;
pub mod judgement;
pub mod keys;
pub mod layout;
pub mod levels;
pub mod lifetime;
pub mod linear;
pub mod listing;
pub mod membership;
pub mod placement;
pub mod provenance;
pub mod recency;
pub mod responses;
pub mod results;
pub mod sequence;
pub mod session;
pub mod siblings;
pub mod sightings;
pub mod staleness;
pub mod storage;
pub mod types;
pub mod visibility;
pub mod writes;

#[cfg(test)]
pub(crate) mod sample;

use std::borrow::Cow;
use std::format;
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::site::Site;
use crate::base::sorted::SortedMap;
use crate::sim::judge::check::context::ContextCheck;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::siblings::SiblingsCheck;
use crate::sim::judge::check::visibility::VisibilityCheck;
use crate::sim::judge::check::writes::KeyCheck;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::Probe;
use crate::sim::scenario::Scenario;
use crate::sim::world::operation::{End, Operation};

/// Runs the checks that require only the operation history.
pub fn of_history(
    cluster: ClusterId,
    history: &[Operation],
    quorums: Option<Quorums>,
    ghost: &Ghost,
) -> Vec<Check> {
    let mut checks = of_replies(cluster, history, quorums.unwrap_or(Quorums::Overlap), ghost);
    if let Some(quorums) = quorums {
        checks.push(recency::check(cluster, history, quorums));
        checks
            .extend(results::check(&without_registers(&ghost.without_lost(history)), quorums, &[], |_| true));
    }
    checks
}

/// Runs the checks on the contents of replies. These checks apply at every consistency level.
fn of_replies(cluster: ClusterId, history: &[Operation], quorums: Quorums, ghost: &Ghost) -> Vec<Check> {
    let all = ghost.without_lost(comparable(history, ghost));
    let kept = without_registers(&all);
    let (mut contexts, mut visible) = (ContextCheck::default(), VisibilityCheck::default());
    let mut siblings = SiblingsCheck::new(quorums);
    for key in writes::keys(cluster, &kept) {
        contexts.examine(&key);
        visible.examine(&key);
        visible.follow(&key, quorums, ghost);
        siblings.examine(&key);
    }
    let mut checks =
        std::vec![provenance::check(history), contexts.conclude(), visible.conclude(), siblings.conclude()];
    checks.extend(types::check(cluster, &without_forked_registers(&all, ghost)));
    checks.extend(lifetime::check(history));
    checks
}

/// Runs the checks for all invariants.
pub fn safety(
    scenario: &Scenario,
    history: &[Operation],
    probe: &Probe,
    violations: &[Finding],
    ghost: &Ghost,
) -> Vec<Check> {
    let mut checks = of_world(scenario, history, probe, violations, ghost);
    checks.extend(of_clients(scenario, history, probe.was_short, ghost));
    checks
}

/// Runs the [`safety`] checks that examine what the clients have seen. See [`Probe::was_short`].
pub fn of_clients(scenario: &Scenario, history: &[Operation], was_short: bool, ghost: &Ghost) -> Vec<Check> {
    let cluster = scenario.nodes[0].cluster;
    let quorums = Quorums::of_clients(scenario);
    let mut checks = of_replies(cluster, history, quorums, ghost);
    let periods = ghost.steady.all();
    checks.push(levels::check(scenario, history, periods, was_short));
    // A replica with a new disk cannot report what a write replaces. If the other replicas are slow, a sloppy write
    // that relies on such a replica may leave an older version in place, so the next two checks ignore the write.
    let strict = scenario.strict_clients();
    let has_strict_client = |operation: &Operation| strict.get(operation.client as usize) == Some(&true);
    let is_blind =
        |write: &Operation| !ghost.is_quiet() && !has_strict_client(write) && ghost.overlaps_blind_ack(write);
    let counts =
        |operation: &Operation| !(operation.is_write() && (is_blind(operation) || ghost.excuses(operation)));
    let registers = registers(cluster, history, ghost);
    let is_strict = |operation: &Operation| {
        has_strict_client(operation) && !ghost.excuses(operation) && counts(operation)
    };
    let sequence =
        strict.contains(&true).then(|| sequence::check(&ghost.without_lost(history), is_strict, was_short));
    let (n, timeout) = (scenario.nodes[0].n, scenario.nodes[0].consistency.timeout);
    let sloppy = scenario.expect.sloppy_sequence.0.then(|| sequence::check_sloppy(history, n, timeout));
    let history = ghost.without_abandoned(history);
    let history = before_forgetting(&history, ghost);
    let cliques = cliques::of(scenario, ghost);
    checks.push(recency::check_some("recency", cluster, &history, quorums, periods, &cliques, counts));
    checks.extend(results::check(&ghost.without_lost(&history), quorums, periods, counts));
    checks.extend(sequence);
    checks.extend(sloppy);
    checks.push(registers);
    checks
}

/// Checks that the strong keys are linearizable, as far as their replicas have kept their votes.
pub fn registers(cluster: ClusterId, history: &[Operation], ghost: &Ghost) -> Check {
    linear::of_registers(cluster, &before_lost_votes(history, ghost))
}

/// Runs the [`safety`] checks that examine the nodes.
pub fn of_world(
    scenario: &Scenario,
    history: &[Operation],
    probe: &Probe,
    violations: &[Finding],
    ghost: &Ghost,
) -> Vec<Check> {
    let (cluster, quorums) = (scenario.nodes[0].cluster, Quorums::of_clients(scenario));
    let mut checks = std::vec![
        nodes(scenario, violations),
        match ghost.are_dots_comparable() {
            true => durable::check(cluster, &without_forked_registers(history, ghost), probe, quorums, ghost),
            false => handover::check(history, probe, ghost),
        },
        provenance::held(history, probe),
    ];
    let kept = ghost.without_lost(comparable(history, ghost));
    let kept = without_registers(&kept);
    checks.extend(types::held(cluster, &kept, probe));
    checks.push(siblings::held(cluster, &kept, probe));
    checks.extend(lifetime::held(&kept, probe).filter(|_| ghost.is_quiet() && !probe.has_unconfirmed_expiry));
    checks.push(actors::check(probe, ghost));
    checks
}

/// Reports the node failures that no fault explains.
pub fn nodes(scenario: &Scenario, violations: &[Finding]) -> Check {
    let mut findings = Findings::default();
    violations.iter().for_each(|violation| findings.add(|| violation.clone()));
    findings.conclude("nodes", format!("{} nodes, no unexplained failure", scenario.nodes.len()))
}

/// Returns the history for the checks that compare dots with clocks. The result is empty if [`handover`] replaces those
/// checks.
fn comparable<'a>(history: &'a [Operation], ghost: &Ghost) -> &'a [Operation] {
    if ghost.are_dots_comparable() { history } else { &[] }
}

/// Returns the history without the reads that quorum overlap does not protect. A node may silently lose data when its
/// disk is replaced with an old copy, or it may lose the last copy of a version. In either case, that node may be the
/// only overlap between a read quorum and a write quorum, so only reads that completed before the first such loss are
/// kept. A node with an empty disk detects the loss and does not serve reads until it has rebuilt its data. However,
/// the rebuild does not wait for hints, so reads may miss a version that survives only in hints.
fn before_forgetting<'a>(history: &'a [Operation], ghost: &Ghost) -> Cow<'a, [Operation]> {
    without(history, |operation| !ghost.is_quiet() && !operation.is_write() && ghost.excuses(operation))
}

/// Returns the history, marking an outcome as unknown if a replica's silent loss of votes may have affected it. After
/// such a loss, replicas may agree on a second state for a register.
fn before_lost_votes<'a>(history: &'a [Operation], ghost: &Ghost) -> Cow<'a, [Operation]> {
    if ghost.is_quiet() {
        return Cow::Borrowed(history);
    }
    let mut kept = history.to_vec();
    for operation in kept.iter_mut().filter(|operation| ghost.excuses(operation)) {
        (operation.end, operation.result) = (None, End::Silence);
    }
    Cow::Owned(kept)
}

/// Returns the history without the registers whose replicas may have silently lost votes. Such a register may have
/// forked, and the branch that prevails may even lack changes acknowledged before the loss.
fn without_forked_registers<'a>(history: &'a [Operation], ghost: &Ghost) -> Cow<'a, [Operation]> {
    without(history, |operation| {
        !ghost.is_quiet() && operation.is_strong && ghost.has_forgotten(&operation.key)
    })
}

/// Returns the history without register operations. A register's context identifies its current version rather than
/// what the client has seen, so the context checks do not apply.
fn without_registers(history: &[Operation]) -> Cow<'_, [Operation]> {
    without(history, |operation| operation.is_strong)
}

/// Returns the history without the matching operations. The history is copied only if at least one operation matches.
fn without(history: &[Operation], is_dropped: impl Fn(&Operation) -> bool) -> Cow<'_, [Operation]> {
    match history.iter().any(&is_dropped) {
        true => Cow::Owned(history.iter().filter(|operation| !is_dropped(operation)).cloned().collect()),
        false => Cow::Borrowed(history),
    }
}

/// Runs the checks for all properties that a cluster must eventually satisfy once faults stop.
pub fn liveness(scenario: &Scenario, probe: &Probe) -> Vec<Check> {
    let sites: SortedMap<_, _> =
        probe.members.iter().map(|(&node, (site, _))| (node, site.clone())).collect();
    let replicas = usize::from(probe.n.unwrap_or(scenario.nodes[0].n)).min(Site::count_hosts(sites.values()));
    let mut checks = std::vec![
        converge::check(replicas, probe),
        placement::check(replicas, &sites, probe),
        hints::check(probe)
    ];
    checks.extend(scenario.changes_layout().then(|| layout::check(probe)));
    checks
}
