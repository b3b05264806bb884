//! The checks. Each of them tests one promise and identifies the operation, node or key that breaks it.
//!
//! Every run must pass the following checks:
//!
//! - [`context`], [`visibility`], [`lifetime`], [`recency`], [`results`], [`handoff`], [`siblings`], [`types`] and
//!   [`provenance`] examine the history. The last three also compare the history with the nodes' final data, as
//!   [`durable`] does.
//! - [`converge`], [`placement`], [`hints`] and [`actors`] examine only the nodes' final data, and [`storage`] examines
//!   their disks.
//! - [`levels`] compares acknowledgements with requests, and [`membership`] checks how news of failures spreads.
//!
//! Whether a [`guarantee`] holds depends on the quorums and on what clients do; [`linear`] and [`session`] judge the
//! guarantees.

pub mod actors;
pub mod context;
pub mod converge;
pub mod dense;
pub mod dots;
pub mod durable;
pub mod finding;
pub mod guarantee;
pub mod handoff;
pub mod hints;
pub mod judgement;
pub mod keys;
pub mod levels;
pub mod lifetime;
pub mod linear;
pub mod membership;
pub mod placement;
pub mod provenance;
pub mod recency;
pub mod results;
pub mod session;
pub mod siblings;
pub mod staleness;
pub mod storage;
pub mod types;
pub mod visibility;
pub mod writes;

#[cfg(test)]
pub(crate) mod sample;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::format;
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::site::Site;
use crate::base::time::Instant;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::Probe;
use crate::sim::scenario::Scenario;
use crate::sim::world::operation::{End, Operation};

/// Runs the checks that need only a history.
pub fn of_history(
    cluster: ClusterId,
    history: &[Operation],
    quorums: Option<Quorums>,
    ghost: &Ghost,
) -> Vec<Check> {
    let all = ghost.without_lost(history);
    let kept = without_registers(&all);
    let mut checks = std::vec![
        provenance::check(history),
        context::check(cluster, &kept),
        visibility::check(cluster, &kept),
        siblings::check(cluster, &kept)
    ];
    checks.extend(types::check(cluster, &all));
    checks.extend(lifetime::check(history));
    if let Some(quorums) = quorums {
        checks.push(recency::check(cluster, history, quorums));
        checks.extend(results::check(&kept, quorums, |_| true));
    }
    checks
}

/// Runs the checks of all properties that must always hold.
pub fn safety(
    scenario: &Scenario,
    history: &[Operation],
    probe: &Probe,
    violations: &[Finding],
    ghost: &Ghost,
) -> Vec<Check> {
    let mut checks = of_world(scenario, history, probe, violations, ghost);
    let cluster = scenario.nodes[0].cluster;
    checks.extend(of_history(cluster, history, None, ghost));
    checks.push(levels::check(scenario, history));
    let quorums = Quorums::of_clients(scenario);
    let harmed_since = ghost.harmed_since().unwrap_or(Instant(u64::MAX));
    // A replica with a new disk cannot tell what a write replaces. If the other replicas do not respond, the write may
    // fail to replace a version that it should have replaced. So the next two checks ignore writes that ended after the
    // first damage to a disk.
    let counts = |operation: &Operation| {
        !operation.is_write() || operation.end.unwrap_or(operation.start) < harmed_since
    };
    let registers = linear::of_registers(cluster, &before_lost_votes(history, ghost));
    let history = before_forgetting(history, ghost);
    checks.push(recency::check_some("recency", cluster, &history, quorums, counts));
    checks.extend(results::check(&ghost.without_lost(&history), quorums, counts));
    checks.push(registers);
    checks
}

/// Runs those checks of [`safety`] that examine the nodes.
pub fn of_world(
    scenario: &Scenario,
    history: &[Operation],
    probe: &Probe,
    violations: &[Finding],
    ghost: &Ghost,
) -> Vec<Check> {
    let cluster = scenario.nodes[0].cluster;
    let mut nodes = Findings::default();
    violations.iter().for_each(|violation| nodes.add(|| violation.clone()));
    let mut checks = std::vec![
        nodes.conclude("nodes", format!("{} nodes, no unexplained failure", scenario.nodes.len())),
        durable::check(cluster, history, probe, ghost),
        provenance::held(history, probe),
    ];
    let kept = ghost.without_lost(history);
    let kept = without_registers(&kept);
    checks.extend(types::held(&kept, probe));
    checks.push(siblings::held(cluster, &kept, probe));
    checks.push(actors::check(probe, ghost));
    checks
}

/// Returns the history without the reads for which overlapping quorums guarantee nothing. If a node's disk was replaced
/// by an old copy, the node lost data without noticing. A node may also have lost the last copy of a version. Such a
/// node may be the only node that a read quorum and a write quorum share. So only reads that ended before the first
/// such loss are kept. A node with an empty disk notices the loss, and does not respond to reads until it has rebuilt
/// its data. But such a node does not wait for hints, so reads may miss a version that remains only in hints.
fn before_forgetting<'a>(history: &'a [Operation], ghost: &Ghost) -> Cow<'a, [Operation]> {
    if ghost.is_quiet() {
        return Cow::Borrowed(history);
    }
    let counts = |operation: &&Operation| operation.is_write() || !ghost.excuses(operation);
    Cow::Owned(history.iter().filter(counts).cloned().collect())
}

/// Returns the history, but with an unknown outcome for each operation during or after which a replica may have lost
/// its votes without noticing. From then on, replicas may agree on a second state of a register.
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

/// Returns the history without the operations on registers. The context of a register identifies its current version.
/// It does not show what the client has seen, so the context checks do not apply.
fn without_registers(history: &[Operation]) -> Cow<'_, [Operation]> {
    let is_other = |operation: &&Operation| !operation.is_strong;
    match history.iter().all(|operation| is_other(&operation)) {
        true => Cow::Borrowed(history),
        false => Cow::Owned(history.iter().filter(is_other).cloned().collect()),
    }
}

/// Runs the checks of all properties that a cluster must eventually have if no further faults disturb it.
pub fn liveness(scenario: &Scenario, probe: &Probe) -> Vec<Check> {
    let members = scenario.nodes.iter().enumerate().filter(|(node, _)| !probe.gone.contains(node));
    let sites: BTreeMap<_, _> =
        members.filter_map(|(_, config)| Some((config.node?, config.site.clone()))).collect();
    let replicas = usize::from(probe.n.unwrap_or(scenario.nodes[0].n)).min(Site::count_hosts(sites.values()));
    std::vec![
        converge::check(replicas, probe),
        placement::check(replicas, &sites, probe),
        hints::check(probe)
    ]
}
