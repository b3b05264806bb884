//! The machine-readable report: a single JSON object. Fields may be added but never renamed or removed.

use std::format;
use std::string::String;
use std::vec::Vec;

use serde::Serialize;

use super::Setting;
use super::failure::{self, Summary};
use super::partition::Partition;
use super::stats::{self, Classes};
use crate::base::sorted::SortedMap;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::{self, Finding};
use crate::sim::judge::history;
use crate::sim::report::percentiles;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::operation::Kind;

#[derive(Serialize)]
struct Next {
    command: String,
    purpose: &'static str,
}

#[derive(Serialize)]
struct Object<'a, S> {
    scenario: &'a str,
    seed: u64,
    verdict: &'static str,
    reasons: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
    /// The commands that help to investigate a failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    next: Vec<Next>,
    trace_hash: String,
    state_hash: String,
    events: u64,
    messages: u64,
    sim_ns: u64,
    wall_ns: u64,
    nodes: u64,
    ops: Ops,
    latency_ns: SortedMap<&'static str, Percentiles>,
    /// The results for each kind of operation.
    kinds: SortedMap<&'static str, OfKind>,
    /// The reasons why operations failed, with their counts, most frequent first.
    failures: Vec<Failure>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<Partition>,
    staleness: Option<Staleness>,
    faults: Vec<Fault>,
    /// The adversary's faults, in the order in which they were generated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aimed: Vec<Aimed>,
    drawn: Vec<Drawn<'a>>,
    facts: SortedMap<&'static str, u64>,
    checks: Vec<Check<'a>>,
    replay: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    shrunk: Option<S>,
}

#[derive(Serialize)]
struct Ops {
    ok: u64,
    rejected: u64,
    unknown: u64,
}

impl From<Classes> for Ops {
    fn from(Classes { ok, rejected, unknown }: Classes) -> Ops {
        Ops { ok, rejected, unknown }
    }
}

#[derive(Serialize)]
struct OfKind {
    #[serde(flatten)]
    all: Ops,
    /// Operation outcomes before, during and after the first partition specified in the scenario.
    #[serde(skip_serializing_if = "Option::is_none")]
    phases: Option<[Ops; 3]>,
}

impl From<&stats::OfKind> for OfKind {
    fn from(of: &stats::OfKind) -> OfKind {
        OfKind { all: of.classes.into(), phases: of.phases.map(|phases| phases.map(Ops::from)) }
    }
}

#[derive(Serialize)]
struct Failure {
    reason: String,
    count: u64,
}

#[derive(Serialize)]
struct Staleness {
    reads: u64,
    stale: u64,
    versions: Percentiles,
    ns: Percentiles,
}

/// Percentile values, keyed by name.
type Percentiles = SortedMap<&'static str, u64>;

#[derive(Serialize)]
struct Fault {
    kind: &'static str,
    attempted: u64,
    effective: u64,
    refused: u64,
}

#[derive(Serialize)]
struct Aimed {
    aim: &'static str,
    kind: &'static str,
    target: String,
    at_ns: u64,
    effective: bool,
    refused: bool,
}

/// A random value derived from the seed.
#[derive(Serialize)]
struct Drawn<'a> {
    name: &'a str,
    value: &'a str,
}

#[derive(Serialize)]
struct Check<'a> {
    name: &'static str,
    ok: bool,
    detail: &'a str,
    #[serde(flatten)]
    found: Found<'a>,
}

/// The findings of a failed check. Empty fields are omitted.
#[derive(Serialize)]
pub struct Found<'a> {
    /// The total number of findings. Only the first few are listed.
    #[serde(skip_serializing_if = "is_zero")]
    count: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<Line<'a>>,
}

/// One finding.
#[derive(Serialize)]
struct Line<'a> {
    check: &'static str,
    kind: &'static str,
    key: Option<String>,
    operations: Vec<Involved>,
    nodes: Vec<u64>,
    at_ns: Option<u64>,
    text: &'a str,
}

#[derive(Serialize)]
struct Involved {
    client: u32,
    op: Kind,
    node: u32,
    start_ns: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl<'a> From<&'a finding::Check> for Found<'a> {
    fn from(check: &'a finding::Check) -> Found<'a> {
        Found { count: check.count, findings: check.findings.iter().map(Line::from).collect() }
    }
}

impl<'a> From<&'a Finding> for Line<'a> {
    fn from(finding: &'a Finding) -> Line<'a> {
        let &Finding { check, kind, ref key, ref operations, ref nodes, at, ref text } = finding;
        let involved = |one: &finding::Involved| Involved {
            client: one.client,
            op: one.kind,
            node: one.node,
            start_ns: one.start.0,
        };
        Line {
            check,
            kind,
            key: key.as_deref().map(history::text),
            operations: operations.iter().map(involved).collect(),
            nodes: nodes.iter().map(|node| node.0).collect(),
            at_ns: at.map(|at| at.0),
            text,
        }
    }
}

/// Formats a hash as it appears in all reports.
pub fn hash(hash: u64) -> String {
    format!("{hash:016x}")
}

fn next(ended: &Ended, setting: &Setting) -> Vec<Next> {
    let commands =
        failure::suggestions(ended, setting).into_iter().filter(|_| ended.verdict != Verdict::Pass);
    commands.map(|(command, purpose)| Next { command, purpose }).collect()
}

fn aimed(world: &World) -> Vec<Aimed> {
    let faults = world.faults().iter().zip(world.effects());
    let aimed = faults.filter_map(|(fault, effect)| {
        Some(Aimed {
            aim: fault.aim?.name(),
            kind: fault.action.kind().name(),
            target: fault.action.whom(),
            at_ns: effect.began?.0,
            effective: effect.effective,
            refused: effect.refused,
        })
    });
    aimed.collect()
}

/// Renders the report as pretty-printed JSON.
pub fn render(ended: &Ended, setting: &Setting) -> String {
    render_with(ended, setting, None::<()>)
}

/// Like [`render`], but the object also describes the smallest run that fails in the same way.
pub fn render_with(ended: &Ended, setting: &Setting, shrunk: Option<impl Serialize>) -> String {
    let world = &ended.world;
    let named = |of: percentiles::Percentiles| of.named().into();
    let kinds = stats::by_kind(world);
    let object = Object {
        scenario: &world.scenario().name,
        seed: ended.seed,
        verdict: ended.verdict.name(),
        reasons: &ended.reasons,
        summary: Summary::of(ended),
        next: next(ended, setting),
        trace_hash: hash(world.trace_hash()),
        state_hash: hash(ended.state_hash()),
        events: world.events(),
        messages: world.network().counts().offered,
        sim_ns: world.now().0,
        wall_ns: setting.wall_ns,
        nodes: world.scenario().nodes.len() as u64,
        ops: Classes::of(world.history()).into(),
        latency_ns: kinds.iter().filter_map(|of| Some((of.kind.name(), named(of.latency?)))).collect(),
        kinds: kinds.iter().map(|of| (of.kind.name(), of.into())).collect(),
        failures: stats::failures(world.history())
            .into_iter()
            .map(|(reason, count)| Failure { reason, count })
            .collect(),
        partition: Partition::of(world),
        staleness: stats::staleness(world).map(|of| Staleness {
            reads: of.reads,
            stale: of.stale,
            versions: named(of.versions),
            ns: named(of.nanos),
        }),
        faults: stats::faults(world)
            .into_iter()
            .map(|stats::FaultCount { kind, attempted, effective, refused }| Fault {
                kind: kind.name(),
                attempted,
                effective,
                refused,
            })
            .collect(),
        aimed: aimed(world),
        drawn: world.drawn().iter().map(|drawn| Drawn { name: &drawn.name, value: &drawn.value }).collect(),
        facts: world.facts().filter(|fact| fact.1 > 0).map(|(fact, count)| (fact.name(), count)).collect(),
        checks: ended
            .checks
            .iter()
            .map(|check| Check { name: check.name, ok: check.ok, detail: &check.detail, found: check.into() })
            .collect(),
        replay: &setting.replay,
        shrunk,
    };
    serde_json::to_string_pretty(&object).expect("all keys are strings")
}
