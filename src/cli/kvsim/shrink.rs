//! `kvsim shrink`: finds the smallest run that fails in the same way as a given run, and saves it as a regression.

use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration as RealDuration;
use std::vec::Vec;
use std::{format, thread};

use serde::Serialize;

use super::certificate::certificate;
use super::good::GoodBuild;
use super::load::{self, Loaded};
use super::parallel::{jobs, quietly};
use super::progress::Progress;
use super::record::Record;
use super::save;
use super::terminal;
use super::typed::{Effort, Shrink};
use super::watchdog::watch;
use crate::base::sorted::SortedMap;
use crate::sim::drive::run::{self, Ended};
use crate::sim::report::failure::{self, Summary};
use crate::sim::report::{story, wrap};
use crate::sim::shrink::attempt::{Runner, Seen, Tried};
use crate::sim::shrink::failure::Failure;
use crate::sim::shrink::listing;
use crate::sim::shrink::plan::Plan;
use crate::sim::shrink::shrinker::Shrinker;

/// The maximum number of operations and faults listed in a saved file's header comment.
const TOLD: usize = 60;
/// How each saved file begins.
const TITLE: &str = "The smallest run found that fails like";
/// The width of the prose in that comment.
const COMMENT_WIDTH: usize = 118;

pub(super) fn shrink(typed: &Shrink) -> Result<u8, String> {
    let loaded = load::subject(&typed.subject)?;
    let seed = loaded.seed(typed.seed).ok_or_else(|| {
        let path = loaded.argument();
        format!(
            "kvsim: which run do you want to shrink? Add the seed of a failing run, such as --seed 42\n\n    \
             kvsim sweep {path} --seeds 0..100    # finds failing seeds"
        )
    })?;
    let loaded = loaded.for_seed(seed)?;
    let ended =
        watch(&loaded, seed, || run::run(listing::recording(&loaded.scenario), seed, false, &mut |_| {}));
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
    /// The number of runs performed during the search.
    runs: u64,
    /// Whether the search has shown that removing any single part of the smallest run makes the failure disappear.
    pub minimal: bool,
    /// Whether the smallest run generates operations instead of listing them all. If so, the parts that the search has
    /// tried to remove are client groups and shares of their load.
    generated: bool,
    /// Whether the search found no smaller run, so that the saved file is the original scenario.
    pub original: bool,
    /// Other failures encountered during the search, with their counts.
    met: SortedMap<String, u64>,
    pub saved: PathBuf,
    /// What is known about the size of the saved run, in words.
    pub certificate: String,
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
    search_with(run::run_briefly, loaded, ended, effort)
}

/// Returns the failure to reproduce, or the reason why the run cannot be shrunk.
fn target(loaded: &Loaded, ended: &Ended) -> Result<Failure, String> {
    let Some((failure, _)) = Failure::all(ended).into_iter().next() else {
        return Err(format!(
            "kvsim: nothing to shrink, because the verdict is {}: only safety and liveness failures can \
             be shrunk\n\n    kvsim sweep {} --seeds 0..100    # finds failing seeds",
            ended.verdict,
            loaded.argument()
        ));
    };
    Ok(failure)
}

fn search_with(
    runner: Runner,
    loaded: &Loaded,
    ended: &Ended,
    effort: &Effort,
) -> Result<(Ended, Shrunk), String> {
    let (failure, from) = (target(loaded, ended)?, loaded.replay_line(ended));
    let name = format!("{}-seed{}-shrunk", loaded.scenario.name, ended.seed);
    let path = effort.out.clone().unwrap_or_else(|| save::free_path(&name));
    save::check_place(&path, TITLE)?;
    let seen = Seen::of(ended, &failure).expect("the failure came from this run");
    let unlisted = listing::unlisted(&loaded.text, &ended.world);
    let good = effort.good.as_deref().map(|program| GoodBuild::open(program, &unlisted)).transpose()?;
    let progress =
        Progress::begin("shrinking: looking for a first plan", RealDuration::from_nanos(effort.time.0));
    let search = |count: usize, attempt: &(dyn Fn(usize) -> Tried + Sync)| {
        let vetted = |number| good.iter().fold(attempt(number), |tried, good| good.vet(tried));
        first_success(count, &vetted, jobs(effort.jobs), &|| !progress.proceed())
    };
    let tell = |plan: &Plan, runs: u64| {
        let operations = if plan.is_generated() { "generated".into() } else { plan.operations().to_string() };
        let faults = plan.faults().len();
        progress.set(format!("shrinking: operations: {operations}, faults: {faults}, after {runs} runs"));
    };
    let mut shrinker = Shrinker::new((failure, seen), runner, &search, &tell);
    let (listed, begun, minimal) = quietly(|| {
        let listed = listing::of(&loaded.scenario, &loaded.text, ended, &shrinker.failure);
        let may_need_load = !shrinker.failure.survives_any_timing();
        let generated =
            may_need_load.then(|| listing::generated(&loaded.scenario, &loaded.text, &listed)).flatten();
        let begun = shrinker.begin(&listed, generated.as_ref());
        let minimal = matches!(begun, Ok(true)) && shrinker.shrink(generated.as_ref()).is_ok();
        (listed, begun, minimal)
    });
    progress.end();
    let original = !matches!(begun, Ok(true));
    let (best, text) = match original {
        true => (&listed, unlisted),
        false => (&shrinker.best, shrinker.best.text()),
    };
    let certificate = certificate(&shrinker, begun, minimal, good.is_some());
    let title = format!("{TITLE} `{from}` ({}).", shrinker.failure);
    let small = save(runner, &path, text, [&title, &certificate])?;
    let Failure { verdict, check, kind, .. } = shrinker.failure.clone();
    let generated = best.is_generated();
    // A history counts each retry, but a plan does not, so both numbers must come from the same kind of source.
    let operations = match original || generated {
        true => [ended, &small].map(|run| run.world.history().len()),
        false => [&listed, best].map(Plan::operations),
    };
    let shrunk = Shrunk {
        from,
        verdict: verdict.name(),
        check,
        kind,
        operations,
        faults: [listed.faults().len(), best.faults().len()],
        events: [ended.world.events(), small.world.events()],
        choices: small.world.scenario().timing.choices().map(|choices| choices.len()),
        runs: shrinker.runs,
        minimal,
        generated,
        original,
        met: shrinker.met.iter().map(|(failure, count)| (failure.to_string(), *count)).collect(),
        saved: path,
        certificate,
    };
    Ok((small, shrunk))
}

/// Runs the scenario in `text` and saves it, with a comment that describes what happens during the run.
fn save(runner: Runner, path: &Path, text: String, [title, certificate]: [&str; 2]) -> Result<Ended, String> {
    let loaded = load::read(path, text)?;
    // The scenario has its own entropy, so the seed does not matter.
    let ended = runner(loaded.scenario.clone(), 0, &mut |_, _| None);
    let mut lines = format!("{title}\n\n");
    let told = story::all(&ended.world);
    lines.extend(told.iter().take(TOLD).map(|(at, told)| format!("  {:>12}  {told}\n", story::exact(*at))));
    if told.len() > TOLD {
        lines.push_str(&format!("  and {} more\n", told.len() - TOLD));
    }
    let seen = Summary::of(&ended).unwrap_or_default().seen;
    let paragraphs = [wrap::beside("", &seen, COMMENT_WIDTH), wrap::beside("", certificate, COMMENT_WIDTH)];
    lines.push_str(if told.is_empty() { "" } else { "\n" });
    lines.push_str(&paragraphs.join("\n"));
    let comment: String = lines.lines().map(|line| format!("{}\n", format!("# {line}").trim_end())).collect();
    let loaded = Loaded { text: format!("{comment}\n{}", loaded.text), ..loaded };
    save::write(path, &loaded, &Record::new(&loaded, &ended))?;
    Ok(ended)
}

fn text(shrunk: &Shrunk) -> String {
    let Shrunk { operations, faults, events, runs, certificate, met, saved, .. } = shrunk;
    let mut text = if shrunk.original { "not shrunk\n".into() } else { format!("shrunk in {runs} runs\n") };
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
    let width = terminal::width();
    wrap::lines(&format!("{text}  saved as {saved}\n"), width) + &failure::next(&commands, width)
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
    let results = Mutex::new(SortedMap::new());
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::{env, fs, process};

    use super::*;
    use crate::sim::drive::run::Shortcut;
    use crate::sim::scenario::Scenario;
    use crate::sim::world::World;
    use crate::sim::world::operation::{Class, Kind};

    /// Runs a scenario as if the core panicked once a delete has succeeded.
    fn panicking(scenario: Arc<Scenario>, seed: u64) -> Ended {
        run::run_told(scenario, seed, false, &mut |_| {}, &mut |world: &mut World| {
            let mut history = world.history().iter();
            let delete = history.position(|one| one.kind == Kind::Delete && one.class() == Class::Ok);
            assert!(delete.is_none(), "planted in operation {delete:?}");
        })
    }

    #[test]
    fn a_run_that_panics_shrinks_to_a_minimal_plan() {
        let text = "[cluster]\nnodes = 2\n[run]\nduration = '1s'\n[network]\nloss = '1%'\n\
                    [clients]\ncount = 2\nkeys = 3\nmix = { get = 5, put = 5, delete = 1 }\n\
                    [[fault]]\npause = { at = '100ms', for = '10ms', node = 'n2' }\n";
        let loaded = load::read(Path::new("panics.toml"), text.into()).expect("a scenario");
        let ended = panicking(listing::recording(&loaded.scenario), 1);
        let path = env::temp_dir().join(format!("kvsim-{}-panics.toml", process::id()));
        let effort = Effort { jobs: Some(1), out: Some(path.clone()), ..Effort::default() };
        let (_, shrunk) =
            search_with(|scenario, seed, _| panicking(scenario, seed), &loaded, &ended, &effort)
                .expect("a plan");
        let saved = load::scenario(&path).expect("the saved plan");
        fs::remove_file(path).expect("the file can be removed");
        assert_eq!((shrunk.check.as_str(), shrunk.operations[1], shrunk.faults), ("panic", 1, [1, 0]));
        assert!(shrunk.operations[0] > 1 && saved.text.contains("\n# 1-minimal"), "{}", saved.text);
        let again = panicking(saved.scenario.clone(), 7);
        assert!(again.reasons[0].contains("planted"), "{:?}", again.reasons);
        assert!(failure::page(&again, 100).contains(" del k0"), "the page lists the last operations");
        let plain = run::run(saved.scenario, 7, false, &mut |_| {});
        assert!(plain.reasons.is_empty(), "the plan passes without the panic");
    }

    /// Runs a scenario as if a plan without faults failed only as long as its run ends early.
    fn misleading(scenario: Arc<Scenario>, seed: u64, shortcut: Shortcut<'_>) -> Ended {
        let mut ended = run::run_briefly(scenario, seed, shortcut);
        if ended.world.faults().is_empty() && ended.checks.iter().any(|check| check.name == "service") {
            ended.checks.retain(|check| check.ok);
        }
        ended
    }

    #[test]
    fn a_plan_that_a_complete_run_does_not_confirm_is_discarded() {
        let text = "cluster.nodes = 1\nrun.duration = '1s'\nexpect.latency.get.max = '1us'\n\
                    clients.operations = [{ at = '900ms', client = 0, op = 'get', key = 'k0', node = 'n1' }]\n\
                    [[fault]]\npause = { at = '100ms', for = '10ms', node = 'n1' }\n";
        let loaded = load::read(Path::new("misleads.toml"), text.into()).expect("a scenario");
        let ended = run::run(listing::recording(&loaded.scenario), 1, false, &mut |_| {});
        let path = env::temp_dir().join(format!("kvsim-{}-misleads.toml", process::id()));
        let effort = Effort { jobs: Some(1), out: Some(path.clone()), ..Effort::default() };
        let (_, shrunk) = search_with(misleading, &loaded, &ended, &effort).expect("a plan");
        fs::remove_file(path).expect("the file can be removed");
        assert_eq!((shrunk.minimal, shrunk.faults), (true, [1, 1]));
    }
}
