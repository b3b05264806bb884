//! Tests for `kvsim shrink`.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kvsim::sim::drive::run;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::shrink::failure::Failure;
use kvsim::sim::shrink::listing;
use kvsim::sim::shrink::plan::Part;
use serde_json::Value;

use crate::command::{BROKEN, Folder, LIGHT, code, command, json, kvsim, out};

#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes in a debug build")]
fn a_failure_shrinks_to_the_same_few_operations_regardless_of_thread_count() {
    let shrink = |jobs: &str| {
        let folder = Folder::new(&format!("shrink-{jobs}"));
        fs::write(folder.0.join("broken.toml"), BROKEN).expect("a file");
        let inside = |arguments: &[&str]| {
            command(arguments.iter().copied()).current_dir(&folder.0).output().expect("kvsim can be started")
        };
        let shrunk = inside(&["shrink", "broken.toml", "--seed", "1", "--jobs", jobs, "--json"]);
        assert_eq!(code(&shrunk), 0, "{}", String::from_utf8_lossy(&shrunk.stderr));
        let object = json(&shrunk);
        let saved = object["saved"].as_str().expect("a path");
        let replayed = inside(&["replay", saved]);
        let told = out(&replayed);
        assert!(told.contains("still failing (safety), and the run is identical"), "{told}");
        let text = fs::read_to_string(folder.0.join(Path::new(saved))).expect("the saved file");
        (object, text)
    };
    let (object, text) = shrink("1");
    assert_eq!((&object["check"], &object["kind"]), (&"linearizable".into(), &"no-order".into()));
    let [operations, faults] =
        ["operations", "faults"].map(|name| object[name][1].as_u64().expect("a number"));
    assert!(operations <= 4 && faults == 0 && object["minimal"] == true, "{object}");
    assert_eq!(text.matches(", client = ").count() as u64, operations, "{text}");
    assert!(text.contains("# 1-minimal") && text.contains(" put k0 = 1 through n"), "{text}");
    assert_eq!(shrink("3"), (object, text));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn the_run_command_shrinks_a_failure_to_a_plan_with_explicit_timing() {
    let folder = Folder::new("run-shrink");
    fs::write(folder.0.join("small.toml"), include_str!("small-failure.toml")).expect("a file");
    let inside = |arguments: &[&str]| {
        command(arguments.iter().copied()).current_dir(&folder.0).output().expect("kvsim can be started")
    };
    let output = inside(&["run", "small.toml", "--seed", "1", "--shrink", "--json"]);
    let shrunk = &json(&output)["shrunk"];
    assert!(code(&output) == 1 && shrunk["minimal"] == true, "{shrunk}");
    let saved = shrunk["saved"].as_str().expect("a path");
    let replayed = json(&inside(&["replay", saved, "--json"]));
    assert!(replayed["as_expected"] == true && replayed["run"]["verdict"] == "safety", "{replayed}");
    let text = fs::read_to_string(folder.0.join(saved)).expect("the saved file");
    let entries = text.matches(", what = ").count();
    assert!(text.contains("\ntiming = [") && shrunk["choices"] == entries && entries <= 3, "{text}");
}

#[test]
fn a_run_that_passes_cannot_be_shrunk() {
    let output = command(["shrink", LIGHT, "--seed", "42"]).output().expect("it starts");
    let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(code(&output), 2, "{complaint}");
    assert!(complaint.contains("the verdict is pass") && complaint.contains("kvsim sweep"), "{complaint}");
    assert_eq!(output.stdout, b"", "{}", Value::from(out(&output)));
}

/// Shrinks a scenario with seed 1. Returns the result and the text of the saved file.
pub fn shrunk(folder: &Folder, scenario: &str, time: &str) -> (Value, String) {
    fs::write(folder.0.join("large.toml"), scenario).expect("a file");
    let arguments = [
        "shrink",
        "large.toml",
        "--seed",
        "1",
        "--jobs",
        "1",
        "--json",
        "--out",
        "small.toml",
        "--time",
        time,
    ];
    let output = command(arguments).current_dir(&folder.0).output().expect("it starts");
    assert_eq!(code(&output), 0, "{output:?}");
    (json(&output), fs::read_to_string(folder.0.join("small.toml")).expect("the saved file"))
}

/// The `service` check runs in a copy of the world, whose timing a plan cannot list.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_plan_for_a_failure_after_recovery_still_fails() {
    let scenario = "cluster = { nodes = 2, request_timeout = '200ms' }\n\
        run = { duration = '4s', heal_every = '0s' }\n\
        disk.sync = { min = '10ms', max = '400ms' }\n\
        clients.operations = [{ at = '3s', client = 0, op = 'put', key = 'strong:a', value = '1', node = 'n1' }]\n\
        expect.idle = true";
    let folder = Folder::new("shrink-service");
    let (object, text) = shrunk(&folder, scenario, "3s");
    assert_eq!(object["check"], "service");
    assert_eq!(run_bare(&folder, &text, "1")["verdict"], "liveness");
}

#[test]
fn a_plan_keeps_the_edition_of_its_scenario() {
    let scenario = "edition = 1\ncluster.nodes = 1\nrun.duration = '2s'\nexpect.latency.get.max = '1us'\n\
        clients.operations = [{ at = '1s', client = 0, op = 'get', key = 'k0', node = 'n1' }]\n\
        fault = [{ pause = { at = '500ms', for = '10ms', node = 'n1' } }]";
    let (_, text) = shrunk(&Folder::new("shrink-edition"), scenario, "60s");
    assert!(text.contains("\nedition = 1\n") && !text.contains("pause"), "{text}");
}

#[test]
fn a_regression_that_was_written_by_hand_is_not_overwritten() {
    let folder = Folder::new("shrink-over");
    let text = format!("{BROKEN}\n[regression]\nseed = 1\nverdict = 'safety'\nstory = 'Written by hand.'\n");
    fs::write(folder.0.join("told.toml"), &text).expect("a file");
    let shrink = command(["shrink", "told.toml", "--out", "told.toml"]).current_dir(&folder.0).output();
    let complaint = String::from_utf8(shrink.expect("it starts").stderr).expect("UTF-8");
    assert!(complaint.contains("refusing to overwrite"), "{complaint}");
    assert_eq!(fs::read_to_string(folder.0.join("told.toml")).expect("the file"), text);
}

/// Stands in for a good build that needs the pause, although the failure does not.
#[test]
fn a_plan_must_pass_on_the_good_build() {
    let folder = Folder::new("shrink-good");
    let scenario = "cluster.nodes = 1\nrun.duration = '2s'\nexpect.latency.get.max = '1us'\n\
        clients.operations = [{ at = '1s', client = 0, op = 'get', key = 'k0', node = 'n1' }]\n\
        fault = [{ pause = { at = '500ms', for = '10ms', node = 'n1' } }]";
    fs::write(folder.0.join("large.toml"), scenario).expect("a file");
    // The shell runs this file, because the command's first argument is `run`.
    fs::write(folder.0.join("run"), "grep pause \"$1\" > /dev/null").expect("a file");
    let shrink = |good: &[&str]| {
        let mut shrink = command(["shrink", "large.toml", "--seed", "1", "--json", "--out", "small.toml"]);
        shrink.args(good).current_dir(&folder.0).output().expect("it starts")
    };
    assert_eq!(json(&shrink(&[]))["faults"][1], 0);
    let vetted = json(&shrink(&["--good", "sh"]));
    assert!(vetted["faults"][1] == 1 && vetted["minimal"] == true, "{vetted}");
    for (good, complaint) in [(env!("CARGO_BIN_EXE_kvsim"), "either (SAFETY"), ("./missing", "cannot run")] {
        let output = shrink(&["--good", good]);
        assert!(
            code(&output) == 2 && String::from_utf8_lossy(&output.stderr).contains(complaint),
            "{output:?}"
        );
    }
}

/// Runs a scenario without its `[regression]` table.
fn run_bare(folder: &Folder, scenario: &str, seed: &str) -> Value {
    let path = folder.0.join("bare.toml");
    fs::write(&path, scenario.split("\n[regression]\n").next().expect("a first part")).expect("a file");
    json(&kvsim(["run", path.to_str().expect("valid UTF-8"), "--seed", seed, "--json"]))
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_plan_needs_no_seed_and_its_certificate_names_what_was_not_minimised() {
    let folder = Folder::new("plan");
    let (object, text) = shrunk(&folder, include_str!("small-failure.toml"), "5m");
    for seed in ["0", "1", "77"] {
        let run = run_bare(&folder, &text, seed);
        assert!(
            run["verdict"] == "safety" && text.contains(&format!("trace_hash = {}", run["trace_hash"])),
            "{text}"
        );
    }
    let certificate = object["certificate"].as_str().expect("a sentence");
    let (claimed, exempt) = certificate.split_once(". ").expect("a claim and its exceptions");
    let plan: toml::Table = text.parse().expect("TOML");
    for (name, settings) in plan.iter().filter_map(|(name, value)| Some((name, value.as_table()?))) {
        let table = format!("[{name}]");
        let is_exempt = |key: &str| exempt.contains(&table) || exempt.contains(&format!("`{key}`"));
        for key in settings.keys().filter(|key| name != "regression" && !is_exempt(key)) {
            let mut smaller = plan.clone();
            smaller[name].as_table_mut().expect("a table").remove(key);
            smaller.remove("regression");
            let verdict = &run_bare(&folder, &smaller.to_string(), "0")["verdict"];
            assert!(claimed.contains(&table) && verdict != "safety", "{name}.{key}: {text}");
        }
    }
}

#[test]
fn the_original_run_is_saved_if_time_runs_out_at_once() {
    let folder = Folder::new("late-shrink");
    let (object, text) = shrunk(&folder, BROKEN, "1us");
    assert!(object["minimal"] == false && object["original"] == true, "{object}");
    assert!(text.contains("# Not 1-minimal: the best so far"), "{text}");
    assert_eq!(run_bare(&folder, &text, "5")["trace_hash"], run_bare(&folder, BROKEN, "1")["trace_hash"]);
}

#[test]
fn a_plan_quotes_the_keys_of_its_expectations() {
    let scenario = "cluster.nodes = 1\nrun.duration = '1s'\nexpect.last_read.'user:1' = ['z']\n\
        clients.operations = [{ at = '500ms', client = 0, op = 'put', key = 'other', value = 'b', node = 'n1' },
        { at = '600ms', client = 0, op = 'get', key = 'user:1', node = 'n1' }]";
    let (_, text) = shrunk(&Folder::new("shrink-quotes"), scenario, "60s");
    assert!(text.contains("1-minimal") && !text.contains("\"other\""), "{text}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_latency_that_comes_from_waiting_in_an_open_loop_can_be_shrunk() {
    let scenario = "cluster.nodes = 1\nrun = { duration = '2s', heal_every = '0s' }\n\
        clients = { count = 1, keys = 2, rate = 100, start = '500ms', mix = { get = 1 } }\n\
        fault = [{ pause = { at = '1s', for = '300ms', node = 'n1' } }]\nexpect.latency.get.p90 = '50ms'";
    let (_, text) = shrunk(&Folder::new("shrink-open"), scenario, "60s");
    assert!(text.contains("1-minimal"), "{text}");
}

/// The run includes faults and every kind of operation and context.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn the_plan_for_a_run_reproduces_its_history() {
    let mix = "mix = { get = 5, update = 5, put = 5, add = 2, delete = 2, recreate = 2, stale = 2, incr = 2, \
               sadd = 4, srem = 3, clash = 2, expire = 3, strong = 4 }";
    for sessions in [false, true] {
        let text = include_str!("small.toml")
            .replace("[run]", "[run]\nheal_every = '0s'")
            .replace("[clients]", &format!("[clients]\nsessions = {sessions}\n{mix}"));
        let scenario = Scenario::read(&text, "small").expect("a scenario");
        let run = |scenario: &Scenario| run::run(Arc::new(scenario.clone()), 42, false, &mut |_| {});
        let ended = run(&scenario);
        let plan = listing::of(&scenario, &text, &ended, &Failure::new(Verdict::Safety, "none", "none"));
        // The listed timing replaces the `loss` and `duplication` settings.
        let plan = plan
            .keeping(&|part| !matches!(part, Part::Setting(_, key) if key == "loss" || key == "duplication"));
        let listed = run(&Scenario::read(&plan.text(), "listed").expect("a scenario"));
        let (original, listed) = (ended.world.history(), listed.world.history());
        assert!(original.len() > 500 && original.iter().any(|operation| operation.lifetime.is_some()));
        for (one, other) in original.iter().zip(listed) {
            assert_eq!(one, other);
        }
        assert_eq!(original.len(), listed.len());
    }
}
