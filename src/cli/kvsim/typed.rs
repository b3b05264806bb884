//! The command line of `kvsim`.

use core::ops::Range;
use std::format;
use std::path::PathBuf;
use std::string::String;
use std::vec::Vec;

use clap::{Args, Parser, Subcommand};

use crate::base::time::{Duration, SPANS};
use crate::sim::scenario::guarantee::Guarantee;

/// Simulates a whole cluster in virtual time, injects faults, and checks every promise that the store makes.
///
/// Exit codes: 0 pass, 1 a promise was broken or the cluster did not recover, 2 bad usage or a bad file, 3 two runs
/// with the same seed differed, 4 the run proved nothing, 5 too many events.
#[derive(Debug, Parser)]
#[command(name = "kvsim", version, arg_required_else_help = true)]
pub struct Typed {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one scenario with one seed and print a report.
    Run(Run),
    /// Run scenarios with many seeds.
    Sweep(Sweep),
    /// Run a new world for each seed: its cluster, limits, clients and faults are all drawn from the seed.
    Swarm(Seeds),
    /// Combine the results of the shards of a sweep.
    Merge(Merge),
    /// Find the smallest run that fails like a given run, and save it as a regression.
    Shrink(Shrink),
    /// Show which events led to a failure, and which of them were necessary for it.
    Explain(Explain),
    /// Move through a run in both directions, inspect it, and change its future.
    Debug(Debug),
    /// Run regressions (scenario files with a `regression` table) and compare each verdict with the recorded one.
    Replay(Replay),
    /// Check a history (JSON lines) and print which guarantees it satisfies.
    Check(Check),
    /// Write a commented scenario as a starting point.
    New(New),
    /// List scenarios and what each one proves.
    List(List),
    /// Print the JSON Schema for scenario files, for use in editors.
    Schema,
}

#[derive(Debug, Args)]
pub struct Run {
    /// The scenario: a file (TOML), or the name of a file in the `scenarios` directory.
    pub scenario: PathBuf,
    /// The seed for all random decisions [default: the seed of a regression file, otherwise a new seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Print the full report, with all options, figures, facts and checks.
    #[arg(long)]
    pub verbose: bool,
    /// Print one JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
    /// Write the report as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write scenario.toml, run.json, report.txt and history.jsonl to this directory.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write one line for each event to this file: time, kind, target and message. (Expect millions of lines.)
    #[arg(long, value_name = "FILE")]
    pub events: Option<PathBuf>,
    /// If the run fails, write a regression file to sim-results/regressions.
    #[arg(long)]
    pub save: bool,
    /// If the run fails, find the smallest run that fails in the same way (see `kvsim shrink`).
    #[arg(long)]
    pub shrink: bool,
    /// Run the scenario twice in lockstep and report the first event that differs.
    #[arg(long)]
    pub check_determinism: bool,
}

#[derive(Debug, Args)]
pub struct Shrink {
    /// The scenario: a file (TOML), or the name of a file in the `scenarios` directory.
    pub scenario: PathBuf,
    /// The seed of the run that fails [default: the seed of a regression file].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub effort: Effort,
    /// Print one JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Explain {
    /// The scenario: a file (TOML), or the name of a file in the `scenarios` directory. A run with many operations is
    /// shrunk first (see `kvsim shrink`).
    pub scenario: PathBuf,
    /// The seed of the run that fails [default: the seed of a regression file].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub effort: Effort,
    /// Write the diagram as an SVG file.
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
    /// Write the explanation and the report as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Debug {
    /// The scenario: a file (TOML), or the name of a file in the `scenarios` directory.
    pub scenario: PathBuf,
    /// The seed of the run [default: the seed of a regression file].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Start at this moment: the number of an event, a time, `end`, or an address from the `address` command.
    #[arg(long, value_name = "ADDRESS")]
    pub at: Option<String>,
    /// Commands to run, separated by semicolons [default: read them from standard input]. Can be given several times.
    #[arg(short = 'x', long, value_name = "COMMANDS")]
    pub execute: Vec<String>,
    /// Print one JSON object for each command.
    #[arg(long)]
    pub json: bool,
}

/// How long to search for a smaller run, and where to save it.
#[derive(Clone, Debug, Args)]
pub struct Effort {
    /// Stop after this time, and keep the smallest run found so far.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "5m")]
    pub time: Duration,
    /// The number of threads [default: one for each processor]. It does not affect the result.
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// The file for the smallest run [default: a new file in sim-results/regressions].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

impl Default for Effort {
    fn default() -> Effort {
        Effort { time: Duration::from_secs(300), jobs: None, out: None }
    }
}

#[derive(Debug, Args)]
pub struct Sweep {
    /// The scenarios (TOML).
    #[arg(required = true, value_name = "SCENARIO")]
    pub scenarios: Vec<PathBuf>,
    #[command(flatten)]
    pub seeds: Seeds,
}

/// The seeds to run, and what to do with the results.
#[derive(Debug, Args)]
pub struct Seeds {
    /// The range of seeds, from A to B - 1.
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Range<u64>,
    /// The number of threads [default: one for each processor].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Start no new runs after this time, such as 90s or 10m.
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub time: Option<Duration>,
    /// Stop at the first failure.
    #[arg(long)]
    pub fail_fast: bool,
    /// Run each scenario twice in lockstep and report the first event that differs.
    #[arg(long)]
    pub check_determinism: bool,
    /// Run only shard I of N, which contains every Nth seed.
    #[arg(long, value_name = "I/N", value_parser = shard, default_value = "1/1")]
    pub shard: (u64, u64),
    /// The file for the results of all runs [default: a file for this sweep in sim-results/runs].
    #[arg(long, value_name = "FILE")]
    pub results: Option<PathBuf>,
    /// Continue an interrupted sweep from its results file.
    #[arg(long)]
    pub resume: bool,
    /// Write a regression file to sim-results/regressions for the first failure of each scenario and verdict.
    #[arg(long)]
    pub save: bool,
    /// Fail if events that were common in the earlier sweep recorded in this file no longer occur. Create the file if
    /// it is missing.
    #[arg(long, value_name = "FILE")]
    pub coverage: Option<PathBuf>,
    /// Write the results as JUnit XML.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Print one JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Merge {
    /// The files that `kvsim sweep --shard I/N --results FILE` wrote.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Write the results as JUnit XML.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Print one JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Replay {
    /// Regression files, or directories that contain them.
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Print one JSON object for each regression.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Check {
    /// The history file, with one operation on each line. If its directory also contains the `scenario.toml` that
    /// `kvsim run --out` wrote, the same promises are checked as during the run.
    pub history: PathBuf,
    /// The name of the cluster that produced the history. Context tokens are valid only in a cluster with this name.
    #[arg(long, value_name = "NAME", default_value = crate::sim::scenario::CLUSTER)]
    pub cluster: String,
    /// Accept reads that miss earlier writes, as a cluster with R + W <= N allows.
    #[arg(long)]
    pub eventual: bool,
    /// A guarantee that must hold; otherwise the exit code is 1. Can be given several times.
    #[arg(long, value_name = "GUARANTEE", value_parser = guarantee)]
    pub holds: Vec<Guarantee>,
    /// Print one JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct New {
    /// The name of a file in the `scenarios` directory, or a path.
    pub name: PathBuf,
}

#[derive(Debug, Args)]
pub struct List {
    /// Scenario files, or directories that contain them [default: scenarios].
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Print a JSON array instead of a table.
    #[arg(long)]
    pub json: bool,
}

fn seeds(text: &str) -> Result<Range<u64>, &'static str> {
    let seeds = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    seeds
        .filter(|seeds| !seeds.is_empty())
        .ok_or("expected two numbers such as 0..100, the second greater than the first")
}

fn shard(text: &str) -> Result<(u64, u64), &'static str> {
    let shard = text.split_once('/').and_then(|(this, all)| Some((this.parse().ok()?, all.parse().ok()?)));
    shard
        .filter(|(this, all)| (1..=*all).contains(this))
        .ok_or("expected a shard from 1/N to N/N, such as 1/4")
}

fn span(text: &str) -> Result<Duration, &'static str> {
    Duration::parse(text).ok_or(SPANS)
}

fn guarantee(name: &str) -> Result<Guarantee, String> {
    let names = || Guarantee::ALL.map(Guarantee::name).join(", ");
    Guarantee::parse(name).ok_or_else(|| format!("expected one of {}", names()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_accepts_the_command_line() {
        <Typed as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn an_empty_seed_range_is_refused() {
        assert_eq!(seeds("3..7"), Ok(3..7));
        for bad in ["", "3", "7..3", "3..3", "a..b", "-1..3", "3...7"] {
            assert!(seeds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_shard_number_is_at_most_the_number_of_shards() {
        assert_eq!((shard("1/1"), shard("3/4")), (Ok((1, 1)), Ok((3, 4))));
        for bad in ["", "1", "0/4", "5/4", "1/0", "a/4", "1/4/2"] {
            assert!(shard(bad).is_err(), "{bad}");
        }
    }
}
