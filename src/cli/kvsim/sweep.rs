//! `kvsim sweep`: runs scenarios with many seeds, using all cores. Runs are independent, so the thread count affects
//! only how long the sweep takes.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::string::String;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::vec::Vec;
use std::{eprintln, format, thread};

use indicatif::{ProgressBar, ProgressStyle};

use super::ledger::{Head, Ledger, Line};
use super::load::{self, Loaded};
use super::parallel::jobs;
use super::record::Record;
use super::summary::Summary;
use super::typed::Seeds;
use super::watchdog::watch;
use super::{ci, compare, coverage, save};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::drive::run;
use crate::sim::scenario::swarm::variation;
use crate::sim::scenario::verdict::Verdict;

pub(super) fn sweep(paths: &[PathBuf], varies: bool, typed: &Seeds) -> Result<u8, String> {
    let scenarios = load_all(paths, varies)?;
    let plan = Plan::new(typed, scenarios.len());
    if plan.runs() == 0 {
        return Err(format!("kvsim: shard {}/{} has no seeds", plan.shard, plan.shards));
    }
    let head = Head::new(&scenarios, typed.seeds.clone(), typed.shard)?;
    let path = typed.results.clone().unwrap_or_else(|| head.default_path());
    let (ledger, lines) = match typed.resume {
        true => Ledger::resume(&path, &head)?,
        false => (Ledger::create(&path, &head)?, Vec::new()),
    };
    if io::stderr().is_terminal() {
        eprintln!("results: {} (use --resume to continue an interrupted sweep)", path.display());
    }
    let mut lines = run_all(typed, &plan, &scenarios, (ledger, lines))?;
    if typed.fail_fast {
        plan.cut(&mut lines, &head);
    }
    let summary = Summary::new(&head, lines, plan.runs());
    if typed.json {
        say!("{}", summary.json());
    } else {
        say!("{}", summary.text());
        say!("\nresults {}", path.display());
        ci::annotate(&summary);
    }
    if typed.save {
        save_first_of_each_kind(&summary, &scenarios);
    }
    // A file that cannot be written must cost neither the table nor the regressions.
    if let Some(path) = &typed.junit {
        ci::write_junit(path, &summary)?;
    }
    let mut verdict = summary.worst();
    // A failed run ends early, so a sweep with failures is no basis for a comparison.
    if verdict == Verdict::Pass {
        if let Some(path) = &typed.compare {
            verdict = compare::compare(path, &summary.profile())?;
        }
        if let Some(path) = &typed.coverage
            && !coverage::compare(path, &summary.coverage())?
            && verdict == Verdict::Pass
        {
            verdict = Verdict::Vacuous;
        }
    }
    Ok(verdict.exit_code())
}

fn load_all(paths: &[PathBuf], varies: bool) -> Result<Vec<Loaded>, String> {
    let (mut scenarios, mut skipped) = (Vec::new(), SortedMap::<_, usize>::new());
    let mut seen = SortedSet::new();
    for path in paths {
        let loaded = load::scenario(path)?.varied_if(varies);
        // Shell patterns may overlap, and the results identify a scenario by its path.
        if !seen.insert(loaded.path.clone()) {
            continue;
        }
        match variation::objection(&loaded.scenario, loaded.regression.as_ref()).filter(|_| varies) {
            Some(reason) => *skipped.entry(reason).or_default() += 1,
            None => scenarios.push(loaded),
        }
    }
    skipped.iter().for_each(|(reason, count)| {
        eprintln!("kvsim: --vary skips {reason}: {count} of {} files", paths.len());
    });
    if scenarios.is_empty() { Err("kvsim: no scenario is left to run".into()) } else { Ok(scenarios) }
}

/// The runs of a sweep in order: all scenarios with the first seed, then all scenarios with the next, and so on. That
/// way, even a sweep that stops early usually covers every scenario.
struct Plan {
    scenarios: u64,
    first: u64,
    seeds: u64,
    /// This shard's 1-based index.
    shard: u64,
    shards: u64,
}

impl Plan {
    fn new(typed: &Seeds, scenarios: usize) -> Plan {
        let (shard, shards) = typed.shard;
        let all = typed.seeds.end - typed.seeds.start;
        let seeds = all.saturating_sub(shard - 1).div_ceil(shards);
        Plan { scenarios: scenarios as u64, first: typed.seeds.start, seeds, shard, shards }
    }

    fn runs(&self) -> u64 {
        self.seeds.saturating_mul(self.scenarios)
    }

    /// Returns the scenario index and seed for the run at position `place`.
    fn run(&self, place: u64) -> (usize, u64) {
        let seed = self.first + self.shard - 1 + place / self.scenarios * self.shards;
        ((place % self.scenarios) as usize, seed)
    }

    /// Returns the position of a finished run in the plan.
    fn place(&self, head: &Head, record: &Record) -> Option<u64> {
        let scenario = head.scenarios.iter().position(|source| source.path == record.scenario)? as u64;
        Some((record.seed - self.first) / self.shards * self.scenarios + scenario)
    }

    /// Drops all runs that follow the first failure in plan order. Thread scheduling determines how many of them have
    /// finished, so keeping them would make the result nondeterministic.
    fn cut(&self, lines: &mut Vec<Line>, head: &Head) {
        let place = |line: &Line| self.place(head, &line.record);
        if let Some(first) = lines.iter().filter(|line| !line.record.passed()).map(place).min() {
            lines.retain(|line| place(line) <= first);
        }
    }
}

/// The state shared by a sweep's threads.
struct Shared {
    ledger: Ledger,
    lines: Vec<Line>,
    failures: u64,
    /// The error that aborted the sweep: a failure to write the ledger or to generate a scenario for a seed.
    broken: Option<String>,
}

/// Executes all runs in the plan that are not yet in the ledger.
fn run_all(
    typed: &Seeds,
    plan: &Plan,
    scenarios: &[Loaded],
    (ledger, lines): (Ledger, Vec<Line>),
) -> Result<Vec<Line>, String> {
    let done: SortedSet<(String, u64)> =
        lines.iter().map(|line| (line.record.scenario.clone(), line.record.seed)).collect();
    let failures = lines.iter().filter(|line| !line.record.passed()).count() as u64;
    let bar = progress_bar(plan.runs(), lines.len() as u64);
    let stop = AtomicBool::new(typed.fail_fast && failures > 0);
    let shared = Mutex::new(Shared { ledger, lines, failures, broken: None });
    let next = AtomicU64::new(0);
    let began = Instant::now();
    let work = || {
        loop {
            let late = typed.time.is_some_and(|time| began.elapsed() >= Duration::from_nanos(time.0));
            if late || stop.load(Ordering::Relaxed) {
                return;
            }
            let place = next.fetch_add(1, Ordering::Relaxed);
            if place >= plan.runs() {
                return;
            }
            let (scenario, seed) = plan.run(place);
            let loaded = &scenarios[scenario];
            if done.contains(&(format!("{}", loaded.path.display()), seed)) {
                continue;
            }
            let line = run_one(loaded, seed, typed.check_determinism);
            let mut shared = shared.lock().expect("panics during a run are caught");
            let line = match line.and_then(|line| shared.ledger.append(&line).map(|()| line)) {
                Ok(line) => line,
                Err(complaint) => {
                    shared.broken = Some(complaint);
                    stop.store(true, Ordering::Relaxed);
                    return;
                }
            };
            shared.failures += u64::from(!line.record.passed());
            if typed.fail_fast && shared.failures > 0 {
                stop.store(true, Ordering::Relaxed);
            }
            shared.lines.push(line);
            bar.set_message(format!("{} failed", shared.failures));
            bar.inc(1);
        }
    };
    let jobs = jobs(typed.jobs);
    thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(work))));
    bar.finish_and_clear();
    let shared = shared.into_inner().expect("no thread panicked");
    shared.broken.map_or(Ok(shared.lines), Err)
}

fn run_one(loaded: &Loaded, seed: u64, twin: bool) -> Result<Line, String> {
    let loaded = loaded.for_seed(seed)?;
    let began = Instant::now();
    let ended = watch(&loaded, seed, || run::run(loaded.scenario.clone(), seed, twin, &mut |_| {}));
    let wall_ns = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
    Ok(Line { record: Record::new(&loaded, &ended), wall_ns })
}

/// Returns a progress bar that is drawn only if standard error is a terminal.
fn progress_bar(runs: u64, done: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_bar} {pos}/{len} runs, {per_sec}, {msg}, {eta} left");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(runs).with_style(style).with_message("0 failed").with_position(done)
}

/// Saves only the first failure for each combination of scenario and verdict, because a thousand runs may fail for the
/// same reason.
fn save_first_of_each_kind(summary: &Summary, scenarios: &[Loaded]) {
    let mut saved = SortedSet::new();
    for record in summary.failures() {
        let loaded = scenarios.iter().find(|loaded| format!("{}", loaded.path.display()) == record.scenario);
        if let Some(loaded) = loaded.filter(|_| saved.insert((&record.scenario, record.verdict))) {
            match loaded.for_seed(record.seed).and_then(|loaded| save::save(&loaded, record)) {
                Ok(path) => eprintln!("saved {}", path.display()),
                Err(complaint) => eprintln!("{complaint}"),
            }
        }
    }
}
