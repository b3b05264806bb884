//! `kvsim replay`: runs regressions. A regression is a scenario file that also records a failing seed and the expected
//! verdict.
//!
//! Almost every change to the core affects a run's hashes and counts, so such differences are reported but tolerated.
//! A replay does fail if a check fails that passed in the recorded run.

use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::vec::Vec;
use std::{format, fs, thread, vec};

use super::load::{self, Loaded};
use super::parallel::jobs;
use super::record::{Ops, Record};
use super::typed::Replay;
use super::watchdog::watch;
use crate::base::sorted::{OrderBy, SortedMap};
use crate::sim::drive::run;
use crate::sim::report::json;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::scenario::{Recorded, Regression};

pub(super) fn replay(typed: &Replay) -> Result<u8, String> {
    let mut paths = Vec::new();
    for path in &typed.paths {
        collect(path, &mut paths)?;
    }
    if paths.is_empty() {
        return Err("kvsim: no regressions found in these directories".into());
    }
    // Read all files before the first run, so that an invalid file is reported immediately.
    let mut regressions = Vec::new();
    for path in paths {
        let mut loaded = load::scenario(&path)?;
        let Some(regression) = loaded.regression.take() else {
            return Err(format!(
                "kvsim: {}: not a regression file: it has no [regression] table",
                path.display()
            ));
        };
        regressions.push((loaded.for_seed(regression.seed)?.into_owned(), regression));
    }
    let failed = replay_all(&regressions, typed.json);
    if !typed.json {
        say!("regressions: {}; unexpected verdicts: {failed}", regressions.len());
    }
    Ok(u8::from(failed > 0))
}

/// Runs the regressions on all cores, prints the results in order, and returns the number of unexpected results.
fn replay_all(regressions: &[(Loaded, Regression)], json: bool) -> usize {
    let next = AtomicUsize::new(0);
    let (sender, results) = mpsc::channel();
    let work = |sender: mpsc::Sender<(usize, Replayed)>| {
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            let Some((loaded, regression)) = regressions.get(place) else { return };
            if sender.send((place, replay_one(loaded, regression))).is_err() {
                return;
            }
        }
    };
    let mut failed = 0;
    thread::scope(|scope| {
        for _ in 0..jobs(None) {
            let sender = sender.clone();
            scope.spawn(|| work(sender));
        }
        drop(sender);
        let mut finished = SortedMap::new();
        let mut printed = 0;
        for (place, replayed) in results {
            failed += usize::from(!replayed.as_expected);
            finished.insert(place, if json { replayed.object.to_string() } else { replayed.text });
            while let Some(text) = finished.remove(&printed) {
                say!("{text}");
                printed += 1;
            }
        }
    });
    failed
}

struct Replayed {
    as_expected: bool,
    text: String,
    object: serde_json::Value,
}

fn replay_one(loaded: &Loaded, regression: &Regression) -> Replayed {
    let ended = watch(loaded, regression.seed, || {
        run::run(loaded.scenario.clone(), regression.seed, false, &mut |_| {})
    });
    let now = Record::new(loaded, &ended);
    let as_expected = now.verdict == regression.verdict && !fails_another_check(&now, regression);
    let word = if as_expected { "ok  " } else { "FAIL" };
    let mut lines =
        vec![format!("{word} {} (seed {}): {}", loaded.path.display(), regression.seed, regression.story)];
    lines.push(format!("     {}", outcome(&now, regression)));
    lines.extend(changes(&now, regression).iter().map(|change| format!("     {change}")));
    if !as_expected {
        if !now.passed() {
            lines.push(format!("     {}", now.reason));
        }
        lines.push(format!("     {}", now.replay));
    }
    let object =
        serde_json::json!({ "expected": regression.verdict.name(), "as_expected": as_expected, "run": now });
    Replayed { as_expected, text: lines.join("\n"), object }
}

/// Returns whether the run fails a check that the recorded run passed. An open failure must not hide a new one.
fn fails_another_check(now: &Record, regression: &Regression) -> bool {
    regression
        .recorded
        .as_ref()
        .is_some_and(|then| now.failed.iter().any(|check| !then.failed.contains(check)))
}

/// Describes how the new verdict compares with the recorded verdict.
fn outcome(now: &Record, regression: &Regression) -> String {
    let (is, was) = (now.verdict, regression.verdict);
    let hashes = [(regression.trace_hash, &now.trace_hash), (regression.state_hash, &now.state_hash)];
    let recorded = hashes.iter().any(|(was, _)| was.is_some());
    let differs = hashes.iter().any(|(was, is)| was.is_some_and(|was| json::hash(was) != **is));
    let run = match (recorded, differs) {
        (false, _) => "",
        (true, true) => ", but the run differs",
        (true, false) => ", and the run is identical",
    };
    match (is, was) {
        _ if is == was && is == Verdict::Pass => format!("still fixed{run}"),
        _ if is == was && fails_another_check(now, regression) => {
            "a check fails that did not fail before: if the cause is the same, add it to `recorded.failed`"
                .into()
        }
        _ if is == was => format!("still failing ({is}){run}"),
        (Verdict::Pass, _) => {
            format!("expected {was}, got pass: if the cause is fixed, set verdict = \"pass\" in the file")
        }
        (_, Verdict::Pass) => format!("expected pass, got {is}: the failure has recurred"),
        _ => format!("expected {was}, got {is}: the run now fails differently"),
    }
}

/// Describes each difference between the new run and the recorded one.
fn changes(now: &Record, regression: &Regression) -> Vec<String> {
    let mut changes = Vec::new();
    for (name, was, is) in
        [("trace", regression.trace_hash, &now.trace_hash), ("state", regression.state_hash, &now.state_hash)]
    {
        if let Some(was) = was.map(json::hash).filter(|was| was != is) {
            changes.push(format!("{name} hash: {was} then, {is} now"));
        }
    }
    let Some(Recorded { events, ok, rejected, unknown, failed }) = &regression.recorded else {
        return changes;
    };
    let Ops { ok: ok_now, rejected: rejected_now, unknown: unknown_now } = now.ops;
    for (name, was, is) in [
        ("events", *events, now.events),
        ("operations ok", *ok, ok_now),
        ("operations rejected", *rejected, rejected_now),
        ("operations unknown", *unknown, unknown_now),
    ] {
        if was != is {
            changes.push(format!("{name}: {was} then, {is} now"));
        }
    }
    for check in failed.iter().filter(|check| !now.failed.contains(check)) {
        changes.push(format!("check {check}: previously failed, now passes"));
    }
    for check in now.failed.iter().filter(|check| !failed.contains(check)) {
        changes.push(format!("check {check}: previously passed, now fails"));
    }
    changes
}

/// Adds the file at `path` to `into`. If `path` is a directory, recursively adds all scenario files under it, sorted by
/// name.
pub(super) fn collect(path: &Path, into: &mut Vec<PathBuf>) -> Result<(), String> {
    if !path.is_dir() {
        into.push(path.into());
        return Ok(());
    }
    let complain = |error: std::io::Error| load::complain(path, &error);
    let entries: Result<Vec<_>, _> = fs::read_dir(path).map_err(complain)?.collect();
    let mut inside: Vec<PathBuf> = entries.map_err(complain)?.into_iter().map(|entry| entry.path()).collect();
    inside.order();
    for path in inside {
        if path.is_dir() || path.extension().is_some_and(|extension| extension == "toml") {
            collect(&path, into)?;
        }
    }
    Ok(())
}
