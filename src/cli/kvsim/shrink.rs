//! `kvsim shrink`: finds the smallest run that fails in the same way as a given run, and saves it as a regression.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration as RealDuration, Instant as RealInstant};
use std::vec::Vec;
use std::{format, thread};

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use super::load::{self, Loaded};
use super::parallel::{jobs, quietly};
use super::record::Record;
use super::save;
use super::terminal;
use super::typed::{Effort, Shrink};
use crate::sim::drive::run::{self, Ended};
use crate::sim::report::{failure, story};
use crate::sim::shrink::attempt::{Seen, Tried};
use crate::sim::shrink::failure::Failure;
use crate::sim::shrink::listing;
use crate::sim::shrink::plan::Plan;
use crate::sim::shrink::shrinker::{Shrinker, TimeUp};

/// The maximum number of operations and faults listed in a saved file's header comment.
const TOLD: usize = 60;

pub(super) fn shrink(typed: &Shrink) -> Result<u8, String> {
    let loaded = load::scenario(&typed.scenario)?;
    let seed = loaded.seed(typed.seed).ok_or_else(|| {
        let path = load::quoted(&loaded.path);
        format!(
            "kvsim: which run do you want to shrink? Add the seed of a failing run, such as --seed 42\n\n    \
             kvsim sweep {path} --seeds 0..100    # finds failing seeds"
        )
    })?;
    let loaded = loaded.for_seed(seed)?;
    let ended = run::run(listing::recording(&loaded.scenario), seed, false, &mut |_| {});
    shrink_run(&loaded, &ended, &typed.effort, typed.json)?;
    Ok(0)
}

/// The result of shrinking a run.
#[derive(Serialize)]
pub(super) struct Shrunk {
    /// The command that reproduces the original run.
    from: String,
    verdict: &'static str,
    check: String,
    kind: String,
    /// The number of operations in the original run and in the smallest run. The next two fields hold the corresponding
    /// counts of faults and events.
    operations: [usize; 2],
    faults: [usize; 2],
    events: [u64; 2],
    /// The number of frames, syncs, requests and responses with explicit timing in the smallest run, or `None` if
    /// the run's timing is drawn from the seed.
    choices: Option<usize>,
    /// The seed that the smallest run needs, or `None` if the run fails with the default seed.
    seed: Option<u64>,
    /// The number of runs performed during the search.
    runs: u64,
    /// Whether the search has shown that removing any single part of the smallest run makes the failure disappear.
    minimal: bool,
    /// Other failures encountered during the search, with their counts.
    met: BTreeMap<String, u64>,
    pub saved: PathBuf,
    #[serde(skip)]
    certificate: &'static str,
}

/// Shrinks a failed run, saves the smallest run, and prints the result.
pub(super) fn shrink_run(loaded: &Loaded, ended: &Ended, effort: &Effort, json: bool) -> Result<(), String> {
    let (small, shrunk) = search(loaded, ended, effort)?;
    if json {
        say!("{}", serde_json::to_string_pretty(&shrunk).expect("all keys are strings"));
    } else {
        terminal::show(&format!("{}\n{}", failure::page(&small, terminal::width()), text(&shrunk)));
    }
    Ok(())
}

/// Finds and saves the smallest run that fails in the same way as `ended`.
pub(super) fn search(loaded: &Loaded, ended: &Ended, effort: &Effort) -> Result<(Ended, Shrunk), String> {
    let from = load::replay_line(&loaded.path, ended);
    let Some((failure, _)) = Failure::all(ended).into_iter().next() else {
        return Err(format!(
            "kvsim: nothing to shrink, because the verdict is {}: only safety and liveness failures can \
             be shrunk\n\n    kvsim sweep {} --seeds 0..100    # finds failing seeds",
            ended.verdict,
            load::quoted(&loaded.path)
        ));
    };
    if !failure.can_be_listed() {
        return Err(format!(
            "kvsim: a `{}` failure cannot be shrunk: with fewer requests, even a correct store would miss this \
             expectation. Explain the whole run instead:\n\n    {}",
            failure.check,
            from.replacen("kvsim run", "kvsim explain", 1)
        ));
    }
    let path = effort
        .out
        .clone()
        .unwrap_or_else(|| save::free_path(&format!("{}-seed{}-shrunk", loaded.scenario.name, ended.seed)));
    save::check_place(&path)?;
    let seen = Seen::of(ended, &failure).expect("the failure came from this run");
    let began = RealInstant::now();
    let limit = RealDuration::from_nanos(effort.time.0);
    let jobs = jobs(effort.jobs);
    let search = |count: usize, attempt: &(dyn Fn(usize) -> Tried + Sync)| {
        first_success(count, attempt, jobs, &|| began.elapsed() >= limit)
    };
    let bar = progress_bar();
    let tell = |plan: &Plan, runs: u64| {
        let (operations, faults) = (plan.operations(), plan.faults().len());
        bar.set_message(format!("operations: {operations}, faults: {faults}, after {runs} runs"));
    };
    let mut shrinker = Shrinker::new((failure, seen), &search, &tell);
    let (listed, begun, minimal) = quietly(|| {
        let listed = listing::of(&loaded.scenario, &loaded.text, ended, &shrinker.failure);
        let begun = shrinker.begin(&listed);
        let minimal = matches!(begun, Ok(true)) && shrinker.shrink().is_ok();
        (listed, begun, minimal)
    });
    bar.finish_and_clear();
    explain(begun, &shrinker.failure, &from, effort)?;
    let (small, record) = finish(&shrinker, &path, &from, minimal)?;
    let Failure { verdict, check, kind, .. } = shrinker.failure.clone();
    let shrunk = Shrunk {
        from,
        verdict: verdict.name(),
        check,
        kind,
        operations: [ended.world.history().len(), shrinker.best.operations()],
        faults: [listed.faults().len(), shrinker.best.faults().len()],
        events: [ended.world.events(), record.events],
        choices: shrinker.best.timing.as_ref().map(|choices| choices.len()),
        seed: save::needed_seed(small.world.scenario(), small.seed),
        runs: shrinker.runs,
        minimal,
        met: shrinker.met.iter().map(|(failure, count)| (failure.to_string(), *count)).collect(),
        saved: path,
        certificate: certificate(&shrinker.failure, minimal),
    };
    Ok((small, shrunk))
}

/// Returns an error message if the search found no run to save.
fn explain(
    begun: Result<bool, TimeUp>,
    failure: &Failure,
    from: &str,
    effort: &Effort,
) -> Result<(), String> {
    match begun {
        Ok(true) => Ok(()),
        Ok(false) => Err(format!(
            "kvsim: the run could not be shrunk: with its operations and faults listed explicitly, it no longer fails \
             with {failure}. Save the whole run instead:\n\n    {from} --save"
        )),
        Err(TimeUp) => Err(format!(
            "kvsim: no smaller run was found within {}. Allow more time, for example with --time 30m",
            effort.time
        )),
    }
}

/// Reruns the smallest plan and saves it, with a comment describing what happens during the run.
fn finish(shrinker: &Shrinker, path: &Path, from: &str, minimal: bool) -> Result<(Ended, Record), String> {
    let Plan { seed, .. } = shrinker.best;
    let loaded = load::read(path, shrinker.best.text())?;
    let ended = run::run(loaded.scenario.clone(), seed, false, &mut |_| {});
    let record = Record::new(&loaded, &ended);
    let mut lines = std::vec![format!("The smallest run found that fails like `{from}`"), String::new()];
    lines[0].push_str(&format!(" ({}).", shrinker.failure));
    let told = story::all(&ended.world);
    lines.extend(told.iter().take(TOLD).map(|(at, told)| format!("  {:>12}  {told}", story::exact(*at))));
    if told.len() > TOLD {
        lines.push(format!("  and {} more", told.len() - TOLD));
    }
    lines.extend([String::new(), certificate(&shrinker.failure, minimal).into()]);
    let comment: String = lines.iter().map(|line| format!("{}\n", format!("# {line}").trim_end())).collect();
    let loaded = Loaded { text: format!("{comment}\n{}", loaded.text), ..loaded };
    save::write(path, &loaded, &record)?;
    Ok((ended, record))
}

fn certificate(failure: &Failure, minimal: bool) -> &'static str {
    if minimal && failure.is_over_limit() {
        "1-minimal: if any single operation, fault or timing entry is removed, the failure disappears."
    } else if minimal {
        "1-minimal: if any single operation, fault, timing entry, or setting outside [cluster] and [clients] is \
         removed, the failure disappears."
    } else {
        "Not 1-minimal: this is the smallest run found within the time limit."
    }
}

fn text(shrunk: &Shrunk) -> String {
    let Shrunk { operations, faults, events, runs, certificate, met, saved, .. } = shrunk;
    let mut text = format!("shrunk in {runs} runs\n");
    for (what, [before, after]) in [
        ("operations", operations.map(|count| count as u64)),
        ("faults", faults.map(|count| count as u64)),
        ("events", *events),
    ] {
        text.push_str(&format!("  {what:<12}{before:>10} -> {after}\n"));
    }
    text.push_str(&format!("  {certificate}\n"));
    for (other, count) in met {
        let times = if *count == 1 { String::from("once") } else { format!("{count} times") };
        text.push_str(&format!("  a different failure occurred {times} during the search: {other}\n"));
    }
    let saved = load::quoted(saved);
    let commands = [
        (format!("kvsim explain {saved}"), "shows what led to the failure"),
        (format!("kvsim run {saved}"), "runs it again"),
        (format!("kvsim replay {saved}"), "shows whether it still fails"),
    ];
    format!("{text}  saved as {saved}\n{}", failure::next(&commands, terminal::width()))
}

/// Runs up to `count` attempts on `jobs` threads. Returns the results in order, up to and including the first
/// success. Later attempts are ignored, so the results do not depend on the number of threads. Returns `None` if
/// `is_late` stopped the search before the results were complete.
fn first_success(
    count: usize,
    attempt: &(dyn Fn(usize) -> Tried + Sync),
    jobs: usize,
    is_late: &(dyn Fn() -> bool + Sync),
) -> Option<Vec<Tried>> {
    let (next, end) = (AtomicUsize::new(0), AtomicUsize::new(count));
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        while !is_late() {
            let place = next.fetch_add(1, Ordering::Relaxed);
            if place >= end.load(Ordering::Relaxed) {
                return;
            }
            let tried = attempt(place);
            if tried.found.is_some() {
                end.fetch_min(place + 1, Ordering::Relaxed);
            }
            results.lock().expect("no attempt should panic").insert(place, tried);
        }
    };
    thread::scope(|scope| (0..jobs.min(count)).for_each(|_| drop(scope.spawn(work))));
    let end = end.into_inner();
    let results = results.into_inner().expect("no attempt should panic");
    let results: Vec<Tried> =
        results.into_iter().take_while(|(place, _)| *place < end).map(|(_, it)| it).collect();
    (results.len() == end).then_some(results)
}

/// Returns a spinner that is drawn only if standard error is a terminal.
fn progress_bar() -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{spinner} shrinking: {msg}, {elapsed}");
    let bar =
        ProgressBar::new_spinner().with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    bar.enable_steady_tick(RealDuration::from_millis(100));
    bar
}
