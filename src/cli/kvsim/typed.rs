//! The `kvsim` command-line arguments.

use core::ops::Range;
use std::format;
use std::path::PathBuf;
use std::string::String;
use std::vec::Vec;

use clap::{Args, Parser, Subcommand};

use crate::base::time::{Duration, SPANS};
use crate::sim::scenario::guarantee::Guarantee;

/// Simulates a whole cluster in virtual time, injects faults, and checks all of the store's guarantees.
///
/// Exit codes: 0 = pass; 1 = a guarantee was violated or the cluster did not recover; 2 = usage error or invalid file;
/// 3 = two runs with the same seed diverged; 4 = the run proved nothing; 5 = too many events.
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
    /// Simulate a new world for each seed. The seed determines the cluster, limits, clients and faults.
    Swarm(Seeds),
    /// Combine the results of a sweep's shards.
    Merge(Merge),
    /// Find the smallest run that fails in the same way as a given run, and save it as a regression.
    Shrink(Shrink),
    /// Show which events led to a failure and which of them were necessary to cause it.
    ///
    /// A run with many operations is shrunk first (see `kvsim shrink`). Given a question, such as `why n3 k7`, the
    /// command answers that question instead, even if the run passes.
    Explain(Explain),
    /// Step forwards and backwards through a run, inspect it, and change what happens next.
    Debug(Debug),
    /// Run regressions (scenario files with a `regression` table) and compare each verdict with the recorded one.
    Replay(Replay),
    /// Check a history (JSON Lines) and print which guarantees it satisfies.
    Check(Check),
    /// Create an annotated scenario as a starting point.
    New(New),
    /// List scenarios and what each one proves.
    List(List),
    /// Print the JSON Schema for scenario files, for use in editors.
    Schema,
}

/// The arguments that select a scenario.
#[derive(Debug, Args)]
pub struct Subject {
    /// The scenario: a TOML file, or the name of a file in the `scenarios` directory.
    pub scenario: PathBuf,
    /// Use the variation of the scenario that the seed selects (see `kvsim sweep --vary`). A regression's own seed does
    /// not apply. A variation that has been saved is an ordinary scenario, so omit this option for it.
    #[arg(long)]
    pub vary: bool,
}

#[derive(Debug, Args)]
pub struct Run {
    #[command(flatten)]
    pub subject: Subject,
    /// The seed for all random decisions [default: the regression file's seed, or else a random one].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Print the full report, with all options, figures, facts and checks.
    #[arg(long)]
    pub verbose: bool,
    /// Print a single JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
    /// Write the report as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Write scenario.toml, run.json, report.txt and history.jsonl to this directory.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Write one line per event to this file: time, kind, target and message. The file can run to millions of lines.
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
    #[command(flatten)]
    pub subject: Subject,
    /// The seed of the failing run [default: the regression file's seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub effort: Effort,
    /// Print a single JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Explain {
    #[command(flatten)]
    pub subject: Subject,
    /// A question about any run: `why n3 KEY`, `why n2 down n5`, `why op 17` or `why c4`.
    #[arg(conflicts_with_all = ["svg", "html", "out", "time"])]
    pub question: Vec<String>,
    /// The seed of the run [default: the regression file's seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Ask the question at this point: an event number, a time or a debugger address [default: the end of the run].
    #[arg(long, value_name = "ADDRESS", requires = "question")]
    pub at: Option<String>,
    #[command(flatten)]
    pub effort: Effort,
    /// Write the diagram as an SVG file.
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
    /// Write the explanation and the report as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Print a single JSON object instead of text.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Debug {
    #[command(flatten)]
    pub subject: Subject,
    /// The seed of the run [default: the regression file's seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Start at this point: an event number, a time, `end`, or an address from the `address` command.
    #[arg(long, value_name = "ADDRESS")]
    pub at: Option<String>,
    /// Commands to run, separated by semicolons [default: read them from standard input]. Can be repeated.
    #[arg(short = 'x', long, value_name = "COMMANDS")]
    pub execute: Vec<String>,
    /// Print one JSON object per command.
    #[arg(long)]
    pub json: bool,
}

/// Options that control how long shrinking lasts and where the result is saved.
#[derive(Clone, Debug, Args)]
pub struct Effort {
    /// Stop shrinking after this long and keep the smallest run found so far. `explain` allows the same time again for
    /// its reruns.
    #[arg(long, value_name = "TIME", value_parser = span, default_value = "5m")]
    pub time: Duration,
    /// The number of threads [default: one per core]. Does not affect the result.
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Where to save the smallest run [default: a new file in sim-results/regressions, or in sim-results/runs for
    /// `explain`].
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// A build of kvsim without the bug. Only runs that pass on it count as smaller runs.
    #[arg(long, value_name = "PROGRAM")]
    pub good: Option<PathBuf>,
}

impl Default for Effort {
    fn default() -> Effort {
        Effort { time: Duration::from_secs(300), jobs: None, out: None, good: None }
    }
}

#[derive(Debug, Args)]
pub struct Sweep {
    /// The scenario files (TOML).
    #[arg(required = true, value_name = "SCENARIO")]
    pub scenarios: Vec<PathBuf>,
    /// Let each seed edit the scenarios: move, add or replace a few faults and operations. Expectations are ignored.
    /// Known failures and scenarios with a `force` fault are skipped.
    #[arg(long)]
    pub vary: bool,
    #[command(flatten)]
    pub seeds: Seeds,
}

/// Options that select the seeds to run and control what happens to the results.
#[derive(Debug, Args)]
pub struct Seeds {
    /// The range of seeds to run, from A up to but not including B.
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    pub seeds: Range<u64>,
    /// The number of threads [default: one per core].
    #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub jobs: Option<u16>,
    /// Start no new runs after this much time (for example, 90s or 10m).
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub time: Option<Duration>,
    /// Stop at the first failure.
    #[arg(long)]
    pub fail_fast: bool,
    /// Run each scenario twice in lockstep and report the first event that differs.
    #[arg(long)]
    pub check_determinism: bool,
    /// Run only shard I of N. Each shard contains every Nth seed.
    #[arg(long, value_name = "I/N", value_parser = shard, default_value = "1/1")]
    pub shard: (u64, u64),
    /// Where to write the results of all runs [default: a sweep-specific file in sim-results/runs].
    #[arg(long, value_name = "FILE")]
    pub results: Option<PathBuf>,
    /// Resume an interrupted sweep from its results file.
    #[arg(long)]
    pub resume: bool,
    /// For each scenario and verdict, save the first failure as a regression file in sim-results/regressions.
    #[arg(long)]
    pub save: bool,
    /// Compare coverage with the baseline in this file, and fail if previously common facts no longer occur. The file
    /// is created if it does not exist.
    #[arg(long, value_name = "FILE")]
    pub coverage: Option<PathBuf>,
    /// Compare the runs with the baseline in this file, and fail if latencies, failed requests, frames or disk work
    /// have clearly risen, or if facts have become clearly more or less frequent. The file is created if it does not
    /// exist.
    #[arg(long, value_name = "FILE")]
    pub compare: Option<PathBuf>,
    /// Write the results as JUnit XML.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Print a single JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Merge {
    /// The files written by `kvsim sweep --shard I/N --results FILE`.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Write the results as JUnit XML.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Print a single JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Replay {
    /// Regression files, or directories containing them.
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Print one JSON object per regression.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Check {
    /// The history file, with one operation per line, or a directory with a `history.jsonl`. If the directory also
    /// contains the `scenario.toml` written by `kvsim run --out`, the command checks the same guarantees as that run.
    pub history: PathBuf,
    /// The name of the cluster that produced the history. Context tokens are valid only in a cluster with this name.
    #[arg(long, value_name = "NAME", default_value = crate::sim::scenario::CLUSTER)]
    pub cluster: String,
    /// Allow reads that miss earlier writes, which can happen when R + W <= N.
    #[arg(long)]
    pub eventual: bool,
    /// Require this guarantee and exit with code 1 if it does not hold. Can be repeated.
    #[arg(long, value_name = "GUARANTEE", value_parser = guarantee)]
    pub holds: Vec<Guarantee>,
    /// Print a single JSON object instead of a report.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct New {
    /// The file to create: a path, or a name for a new file in the `scenarios` directory.
    pub name: PathBuf,
}

#[derive(Debug, Args)]
pub struct List {
    /// Scenario files, or directories containing them [default: scenarios].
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
        .ok_or("expected two numbers such as 0..100, with the second greater than the first")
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
    fn the_command_line_definition_is_valid() {
        <Typed as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn an_empty_seed_range_is_rejected() {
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
