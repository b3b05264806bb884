//! `kvsim check`: runs the checks that require nothing but an operation history.

use std::format;
use std::path::Path;
use std::string::String;
use std::vec::Vec;

use serde::Serialize;

use super::load::{self, Loaded};
use super::typed::Check;
use crate::base::id::ClusterId;
use crate::sim::judge::check::guarantee::judge_all;
use crate::sim::judge::check::judgement::{Held, Judgement};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::{finding, linear, of_history};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::history::read;
use crate::sim::report::json::Found;
use crate::sim::scenario::verdict::Verdict;

#[derive(Serialize)]
struct Object<'a> {
    operations: usize,
    verdict: &'static str,
    checks: Vec<Line<'a>>,
    guarantees: Vec<Line<'a>>,
}

#[derive(Serialize)]
struct Line<'a> {
    name: &'static str,
    /// The outcome: `ok` or `FAIL` for a check; `holds`, `broken` or `undecided` for a guarantee.
    result: String,
    detail: &'a str,
    #[serde(flatten)]
    found: Found<'a>,
}

pub(super) fn check(typed: &Check) -> Result<u8, String> {
    let cluster = ClusterId::of_name(&typed.cluster);
    let path =
        if typed.history.is_dir() { typed.history.join("history.jsonl") } else { typed.history.clone() };
    let history = read(cluster, &load::text(&path)?)
        .map_err(|(line, wrong)| format!("kvsim: {}:{line}: {wrong}", path.display()))?;
    if has_merged_clusters(&path) {
        return Err(
            "kvsim: two clusters merged in this run, so the contexts in its history cannot be compared; \
                    run.json has the results of the checks that apply"
                .into(),
        );
    }
    let loaded = beside(&path)?;
    let promised = loaded.iter().flat_map(|loaded| &loaded.scenario.expect.holds).chain(&typed.holds);
    let quorums = match &loaded {
        _ if typed.eventual => None,
        Some(loaded) => Some(Quorums::of_clients(&loaded.scenario)),
        None => Some(Quorums::Overlap),
    };
    let mut checks = of_history(cluster, &history, quorums, &Ghost::default());
    if history.iter().any(|operation| operation.is_strong) {
        checks.push(linear::of_registers(cluster, &history));
    }
    let guarantees = judge_all(cluster, &history);
    let any_is = |held| {
        let is_promised = |judged: &Judgement| promised.clone().any(|one| *one == judged.guarantee);
        guarantees.iter().any(|judged| judged.held == held && is_promised(judged))
    };
    let verdict = match checks.iter().all(|check| check.ok) && !any_is(Held::Broken) {
        true if history.is_empty() || any_is(Held::Undecided) => Verdict::Vacuous,
        true => Verdict::Pass,
        false => Verdict::Safety,
    };
    let object = Object {
        operations: history.len(),
        verdict: verdict.name(),
        checks: checks.iter().map(of_check).collect(),
        guarantees: guarantees.iter().map(of_guarantee).collect(),
    };
    if typed.json {
        say!("{}", serde_json::to_string_pretty(&object).expect("all keys are strings"));
    } else {
        tell(&object);
    }
    Ok(verdict.exit_code())
}

/// Reads the scenario that `kvsim run --out` wrote next to the history. The scenario determines whether stand-ins may
/// substitute for replicas, in which case a read may miss a write, and which guarantees must hold.
fn beside(history: &Path) -> Result<Option<Loaded>, String> {
    let path = history.with_file_name("scenario.toml");
    path.exists().then(|| load::scenario(&path)).transpose()
}

/// Returns whether the report next to the history shows that a cluster handed its writes over to another.
fn has_merged_clusters(history: &Path) -> bool {
    let text = load::text(&history.with_file_name("run.json")).unwrap_or_default();
    let run: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    run["checks"].as_array().into_iter().flatten().any(|check| check["name"] == "handover")
}

fn of_check(check: &finding::Check) -> Line<'_> {
    let result = if check.ok { "ok" } else { "FAIL" };
    Line { name: check.name, result: result.into(), detail: &check.detail, found: check.into() }
}

fn of_guarantee(judged: &Judgement) -> Line<'_> {
    let (name, check) = (judged.guarantee.name(), &judged.check);
    Line { name, result: format!("{}", judged.held), detail: &check.detail, found: check.into() }
}

fn tell(object: &Object) {
    say!("{} operations", object.operations);
    for Line { name, result, detail, .. } in &object.checks {
        say!("{result:<9} {name:<20}{detail}");
    }
    say!("\nguarantees");
    for Line { name, result, detail, .. } in &object.guarantees {
        say!("{result:<9} {name:<20}{detail}");
    }
    say!("\n{}", object.verdict.to_uppercase());
}
