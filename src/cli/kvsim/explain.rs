//! `kvsim explain`: shows which events led to a failure and which of them were necessary to cause it.

use std::path::Path;
use std::string::String;
use std::time::{Duration as RealDuration, Instant as RealInstant};
use std::{eprintln, format, fs};

use super::load::Loaded;
use super::parallel::{self, jobs, quietly};
use super::progress::Progress;
use super::typed::{Effort, Explain};
use super::watchdog::watch;
use super::{debug, load, shrink, terminal};
use crate::sim::drive::run::{self, Ended};
use crate::sim::explain::explanation::Explanation;
use crate::sim::report::Setting;
use crate::sim::shrink::failure::Failure;
use crate::sim::shrink::listing;

/// A run with more operations than this is shrunk before it is explained.
const OPERATIONS_MAX: usize = 20;

pub(super) fn explain(typed: &Explain) -> Result<u8, String> {
    if !typed.question.is_empty() {
        return answer(typed).map(|()| 0);
    }
    let (ended, setting, from) = smallest(typed)?;
    let jobs = jobs(typed.effort.jobs);
    let state = format!("explaining: rerunning {} events with small changes", ended.world.events());
    let progress = Progress::begin(&state, RealDuration::from_nanos(typed.effort.time.0));
    let found = quietly(|| {
        Explanation::find(&ended, &setting, from, &|count, fails| {
            parallel::map(count, jobs, &|place| progress.proceed().then(|| fails(place)))
        })
    });
    progress.end();
    let Some(explanation) = found else {
        return Err(format!(
            "kvsim: nothing to explain, because the verdict is {}: only safety and liveness failures can \
             be explained. To inspect any run, add a question such as `why op 17`, or use `kvsim debug`",
            ended.verdict
        ));
    };
    // The text comes first, so that a file that cannot be written does not waste minutes of reruns.
    if typed.json {
        say!("{:#}", explanation.json());
    } else {
        terminal::show(&explanation.text());
    }
    if let Some(path) = &typed.svg {
        fs::write(path, explanation.svg()).map_err(|error| load::complain(path, &error))?;
    }
    if let Some(path) = &typed.html {
        fs::write(path, explanation.html()).map_err(|error| load::complain(path, &error))?;
    }
    Ok(0)
}

/// Lets the debugger answer a question about a run, whatever the run's verdict.
fn answer(typed: &Explain) -> Result<(), String> {
    let question = typed.question.join(" ");
    if question.split(' ').next() != Some("why") {
        return Err(format!("kvsim: expected a question such as `why op 17`, found `{question}`"));
    }
    let loaded = load::subject(&typed.subject)?;
    let seed =
        loaded.seed(typed.seed).ok_or("kvsim: which run is the question about? Add its seed: --seed 42")?;
    let mut debugger = debug::open(&loaded, seed, typed.at.as_deref())?;
    // `why op` goes to the end of its operation by itself, which is much faster than recording the whole run.
    let needs_end = typed.at.is_none() && !question.starts_with("why op ");
    // If the core panics, the debugger stops just before the panic and can still answer.
    if needs_end && let Err(notice) = debugger.obey("goto end") {
        eprintln!("kvsim: {notice}");
    }
    debug::execute(&mut debugger, &question, typed.json)
        .map_err(|error| format!("kvsim: {question}: {error}"))
}

/// Returns the run to explain. If the given run fails and generates many operations, returns the smallest run that
/// fails in the same way, along with the command that reproduces the original.
fn smallest(typed: &Explain) -> Result<(Ended, Setting, Option<String>), String> {
    let loaded = load::subject(&typed.subject)?;
    let seed = loaded.seed(typed.seed).ok_or_else(|| {
        format!(
            "kvsim: which run do you want to explain? Add the seed of a failing run, such as --seed 42\n\n    \
             kvsim sweep {} --seeds 0..100    # finds failing seeds",
            loaded.argument()
        )
    })?;
    let loaded = loaded.for_seed(seed)?.into_owned();
    let (ended, setting) = timed(&loaded, seed);
    let is_plan = listing::is_plan(&loaded.scenario);
    if Failure::all(&ended).is_empty() || is_plan || ended.world.history().len() <= OPERATIONS_MAX {
        if let Some(out) = &typed.effort.out {
            eprintln!("kvsim: {} is not written, because this run is not shrunk", out.display());
        }
        return Ok((ended, setting, None));
    }
    let from = setting.replay.clone();
    let name = format!("{}-seed{seed}-smallest.toml", loaded.scenario.name).replace(['/', '\\'], "-");
    let out = typed.effort.out.clone().unwrap_or_else(|| Path::new("sim-results/runs").join(name));
    let effort = Effort { out: Some(out), ..typed.effort.clone() };
    let (_, shrunk) = shrink::search(&loaded, &ended, &effort)?;
    if !shrunk.minimal {
        eprintln!("kvsim: {}", shrunk.certificate);
    }
    if shrunk.original {
        return Ok((ended, setting, None));
    }
    let loaded = load::scenario(&shrunk.saved)?;
    let seed = loaded.seed(None).expect("a plan needs no seed");
    let (ended, setting) = timed(&loaded, seed);
    Ok((ended, setting, Some(from)))
}

fn timed(loaded: &Loaded, seed: u64) -> (Ended, Setting) {
    let began = RealInstant::now();
    let ended =
        watch(loaded, seed, || run::run(listing::recording(&loaded.scenario), seed, false, &mut |_| {}));
    let setting = loaded.setting(&ended, began);
    (ended, setting)
}
