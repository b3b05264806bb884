//! The summary of a sweep, or of its merged shards.

use std::string::{String, ToString};
use std::vec::Vec;
use std::{format, vec};

use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;

use super::compare::Profile;
use super::coverage::Coverage;
use super::ledger::{Head, Line, Source};
use super::record::{Fault, Record};
use crate::base::checksum::mix;
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::Duration;
use crate::sim::report::json;
use crate::sim::scenario::verdict::Verdict;

/// The number of slowest runs listed in the text summary.
const SLOWEST: usize = 3;
/// The maximum number of failures listed in the text summary. The JSON output includes them all.
const TOLD: usize = 20;

/// The finished runs of a sweep, sorted by scenario and seed.
pub(super) struct Summary {
    pub scenarios: Vec<Source>,
    pub lines: Vec<Line>,
    /// The total number of runs planned for the sweep.
    planned: u64,
}

#[derive(Serialize)]
struct Object<'a> {
    scenario: String,
    /// The number of finished runs.
    seeds: u64,
    planned: u64,
    verdicts: SortedMap<&'static str, u64>,
    /// A hash of all trace hashes, in run order.
    trace_hash: String,
    events: u64,
    scenarios: Vec<Part<'a>>,
    facts_never_reached: Vec<&'static str>,
    /// The challenges that never reached a verdict. Empty if no run has rehearsals.
    challenges_never_reached: Vec<&'static str>,
    /// For each kind of fault, the facts that never occurred during or shortly after a fault of that kind.
    pairs_never_reached: SortedMap<&'static str, Vec<&'static str>>,
    runs: Vec<&'a Record>,
}

/// The results for one scenario.
#[derive(Serialize)]
struct Part<'a> {
    scenario: &'a str,
    path: &'a str,
    seeds: u64,
    verdicts: SortedMap<&'static str, u64>,
    events: u64,
    faults: SortedMap<&'a str, Fault>,
    /// The kinds of fault that had no effect in any run.
    faults_never_effective: Vec<&'a str>,
}

impl Summary {
    pub fn new(head: &Head, mut lines: Vec<Line>, planned: u64) -> Summary {
        let place =
            |line: &Line| head.scenarios.iter().position(|source| source.path == line.record.scenario);
        lines.order_by_key(|line| (place(line), line.record.seed));
        Summary { scenarios: head.scenarios.clone(), lines, planned }
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        self.lines.iter().map(|line| &line.record)
    }

    pub fn of<'a>(&'a self, source: &'a Source) -> impl Iterator<Item = &'a Line> {
        self.lines.iter().filter(|line| line.record.scenario == source.path)
    }

    pub fn failures(&self) -> impl Iterator<Item = &Record> {
        self.records().filter(|record| !record.passed())
    }

    /// Returns the worst verdict. A sweep with no runs counts as vacuous.
    pub fn worst(&self) -> Verdict {
        let worst = self.records().map(|record| record.verdict).max_by_key(|verdict| verdict.severity());
        worst.unwrap_or(Verdict::Vacuous)
    }

    /// Returns the combined coverage of all runs.
    pub fn coverage(&self) -> Coverage {
        Coverage::of(self.records())
    }

    pub fn profile(&self) -> Profile {
        Profile::of(self.records())
    }

    fn object(&self) -> Object<'_> {
        let names: Vec<&str> = self.scenarios.iter().map(|source| source.name.as_str()).collect();
        let coverage = self.coverage();
        let hash =
            |hash, record: &Record| mix(hash, u64::from_str_radix(&record.trace_hash, 16).unwrap_or(0));
        Object {
            scenario: names.join(", "),
            seeds: self.lines.len() as u64,
            planned: self.planned,
            verdicts: verdicts(self.records()),
            trace_hash: json::hash(self.records().fold(0, hash)),
            events: self.records().map(|record| record.events).sum(),
            scenarios: self.scenarios.iter().map(|source| self.part(source)).collect(),
            facts_never_reached: coverage.facts_missed(),
            challenges_never_reached: coverage.challenges_missed(),
            pairs_never_reached: coverage.pairs_missed(),
            runs: self.records().collect(),
        }
    }

    fn part<'a>(&'a self, source: &'a Source) -> Part<'a> {
        let records = || self.of(source).map(|line| &line.record);
        let mut faults: SortedMap<&str, Fault> = SortedMap::new();
        for (kind, count) in records().flat_map(|record| &record.faults) {
            let sum = faults.entry(kind).or_default();
            sum.attempted += count.attempted;
            sum.effective += count.effective;
        }
        let idle = faults.iter().filter(|(_, count)| count.effective == 0).map(|(kind, _)| *kind).collect();
        Part {
            scenario: &source.name,
            path: &source.path,
            seeds: records().count() as u64,
            verdicts: verdicts(records()),
            events: records().map(|record| record.events).sum(),
            faults_never_effective: idle,
            faults,
        }
    }

    /// Returns the summary as a single JSON object. The output does not depend on the machine or the thread count.
    pub fn json(&self) -> String {
        serde_json::to_string_pretty(&self.object()).expect("all keys are strings")
    }

    /// Returns the table of runs, followed by any findings that need attention. The text has no trailing newline.
    pub fn text(&self) -> String {
        let object = self.object();
        let mut text = table(&object);
        let mut section = |title: &str, lines: Vec<String>| {
            if !lines.is_empty() {
                text.push_str(&format!("\n\n{title}\n  {}", lines.join("\n  ")));
            }
        };
        let facts = if object.seeds == 0 { Vec::new() } else { wrapped(&object.facts_never_reached) };
        section("FACTS NEVER REACHED", facts);
        section("CHALLENGES NEVER REACHED", wrapped(&object.challenges_never_reached));
        section("PAIRS OF FAULT AND FACT", self.coverage().told());
        let idle = object.scenarios.iter().flat_map(|part| {
            part.faults_never_effective.iter().map(|kind| format!("{}: {kind}", part.scenario))
        });
        section("FAULTS THAT NEVER TOOK EFFECT", idle.collect());
        section("SLOWEST", self.slowest());
        let mut failures: Vec<String> = self.failures().take(TOLD).map(told).collect();
        let more = self.failures().count() - failures.len();
        if more > 0 {
            failures.push(format!("and {more} more"));
        }
        section("FAILURES", failures);
        if object.seeds < self.planned {
            text.push_str(&format!("\n\n{} of {} runs finished", object.seeds, self.planned));
        }
        text
    }

    fn slowest(&self) -> Vec<String> {
        let mut lines: Vec<&Line> = self.lines.iter().collect();
        lines.order_by_key(|line| core::cmp::Reverse(line.wall_ns));
        let told = |line: &&Line| {
            let Record { events, replay, .. } = &line.record;
            format!("{}, {events} events: {replay}", Duration(line.wall_ns))
        };
        lines.iter().take(SLOWEST).map(told).collect()
    }
}

/// Describes a failure, with its seed and the command line that reproduces it.
fn told(record: &Record) -> String {
    format!("seed {}: {}\n    {}", record.seed, record.reason, record.replay)
}

fn verdicts<'a>(records: impl Iterator<Item = &'a Record>) -> SortedMap<&'static str, u64> {
    let mut verdicts = SortedMap::new();
    for record in records {
        *verdicts.entry(record.verdict.name()).or_insert(0) += 1;
    }
    verdicts
}

/// Returns a table with one row per scenario and one column per verdict that occurred.
fn table(object: &Object) -> String {
    let occurred: Vec<&str> = Verdict::ALL
        .map(Verdict::name)
        .into_iter()
        .filter(|name| object.verdicts.contains_key(name))
        .collect();
    let mut table = Table::new();
    let header = ["scenario", "runs", "events"].into_iter().chain(occurred.iter().copied());
    table.load_style(presets::NOTHING).set_header(header);
    let row = |name: &str, seeds: u64, events: u64, verdicts: &SortedMap<&'static str, u64>| {
        let counts = occurred.iter().map(|verdict| verdicts.get(verdict).map_or("-".into(), u64::to_string));
        vec![name.to_string(), seeds.to_string(), events.to_string()]
            .into_iter()
            .chain(counts)
            .collect::<Vec<_>>()
    };
    for part in &object.scenarios {
        table.add_row(row(part.scenario, part.seeds, part.events, &part.verdicts));
    }
    if object.scenarios.len() > 1 {
        table.add_row(row("all", object.seeds, object.events, &object.verdicts));
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    format!("{}\n\ntraces {}", table.trim_fmt(), object.trace_hash)
}

/// Joins the names and word-wraps the result.
fn wrapped(names: &[&str]) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for name in names {
        match lines.last_mut().filter(|line| line.len() + name.len() < 96) {
            Some(line) => line.push_str(&format!(", {name}")),
            None => lines.push((*name).into()),
        }
    }
    lines
}
