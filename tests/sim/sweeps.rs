//! Tests for sweeps, their ledgers and their reports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::command::{Folder, SMALL, code, command, json, kvsim, out};

fn text(path: &Path) -> &str {
    path.to_str().expect("valid UTF-8")
}

/// Runs a sweep that writes its ledger to the file `results` in `folder`. Returns the exit code and the output.
fn sweep(folder: &Folder, results: &str, arguments: &[&str]) -> (i32, String) {
    let results = folder.0.join(results);
    let output = kvsim(["sweep", "--results", text(&results)].into_iter().chain(arguments.iter().copied()));
    (code(&output), out(&output))
}

/// Writes two three-second scenarios with recovery checks disabled. The second scenario is vacuous,
/// because it restarts a node that is already running.
fn scenarios(folder: &Folder) -> [PathBuf; 2] {
    let short = [
        ("duration = \"10s\"", "duration = \"3s\"\nheal_every = \"0s\""),
        // The run is so short that rarer faults would have no effect for some seeds.
        ("loss = \"0.5%\"\nduplication = \"0.5%\"", "loss = \"5%\"\nduplication = \"5%\""),
        ("start = \"2s\"", "start = \"1s\""),
        ("at = \"4s\", for = \"3s\"", "at = \"1500ms\", for = \"1s\""),
        ("at = \"5s\"", "at = \"1600ms\""),
        ("at = \"6s\"", "at = \"2700ms\""),
    ];
    let good = folder.scenario("good.toml", &short);
    let mut vacuous = fs::read_to_string(&good).expect("just written");
    vacuous.push_str("\n[[fault]]\nrestart = { at = \"100ms\", node = \"n3\" }\n");
    let path = folder.0.join("idle.toml");
    fs::write(&path, vacuous).expect("a file");
    [good, path]
}

#[test]
fn a_sweep_gives_the_same_result_with_any_number_of_threads() {
    let folder = Folder::new("threads");
    let [good, idle] = scenarios(&folder);
    let sweep =
        |jobs| sweep(&folder, jobs, &[text(&good), text(&idle), "--seeds", "1..3", "--jobs", jobs, "--json"]);
    let (code, alone) = sweep("1");
    assert_eq!(sweep("3"), (code, alone.clone()));
    let object: Value = serde_json::from_str(&alone).expect("one object");
    assert_eq!((code, &object["verdicts"]), (4, &serde_json::json!({ "pass": 2, "vacuous": 2 })), "{alone}");
    assert_eq!((&object["seeds"], &object["planned"]), (&Value::from(4), &Value::from(4)));
    assert_eq!(object["scenarios"][0]["faults_never_effective"], serde_json::json!([]));
    assert_eq!(object["scenarios"][0]["faults"]["crash"]["effective"], 2);
    let missed = object["facts_never_reached"].as_array().expect("a list");
    assert!(missed.contains(&"disk_full".into()) && !missed.contains(&"read_answered".into()), "{missed:?}");
}

#[test]
fn a_sweep_lists_the_challenges_that_never_applied() {
    let folder = Folder::new("challenges");
    let path = folder.0.join("alone.toml");
    // Every challenge needs a peer.
    let scenario = "cluster.nodes = 1\nrun = { duration = '1s', rehearse = '100%' }\nclients.count = 1";
    fs::write(&path, scenario).expect("a file");
    let (_, told) = sweep(&folder, "r.jsonl", &[text(&path), "--seeds", "1..2"]);
    let (_, missed) = told.split_once("CHALLENGES NEVER REACHED").expect("a section");
    assert!(kvsim::sim::judge::challenge::all().iter().all(|(name, _)| missed.contains(name)), "{told}");
}

#[test]
fn a_variation_from_a_sweep_can_be_run_again_and_written_out() {
    let folder = Folder::new("vary");
    let [_, idle] = scenarios(&folder);
    let known = "sim-results/regressions/old-copy-covers-a-hinted-delete.toml";
    assert_eq!(sweep(&folder, "none", &["--vary", known, "--seeds", "1..3"]).0, 2);
    let (code, table) =
        sweep(&folder, "ledger", &["--vary", known, text(&idle), "--seeds", "1..3", "--jobs", "1"]);
    assert_eq!(code, 0, "a variation need not demonstrate anything: {table}");
    let ledger = fs::read_to_string(folder.0.join("ledger")).expect("a ledger");
    let runs: Vec<Value> =
        ledger.lines().skip(1).map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let [_, run] = &runs[..] else { panic!("two runs: {ledger}") };
    let replay = run["replay"].as_str().expect("a command").split(' ').skip(1);
    let again = json(&kvsim(replay.chain(["--json", "--out", text(&folder.0)])));
    let written = json(&kvsim(["run", text(&folder.0.join("scenario.toml")), "--seed", "2", "--json"]));
    let original = json(&kvsim(["run", text(&idle), "--seed", "2", "--json"]));
    assert_eq!(
        [&again, &written, &original].map(|it| it["trace_hash"] == run["trace_hash"]),
        [true, true, false]
    );
}

#[test]
fn a_sweep_ends_with_a_table_and_a_replay_command_for_each_failure() {
    let folder = Folder::new("table");
    let [good, idle] = scenarios(&folder);
    let (code, told) = sweep(&folder, "r.jsonl", &[text(&good), text(&idle), "--seeds", "5..7"]);
    assert_eq!(code, 4);
    for seed in [5, 6] {
        let line = format!(
            "seed {seed}: VACUOUS: the restart at 100ms had no effect\n    kvsim run {} --seed {seed}",
            text(&idle)
        );
        assert!(told.contains(&line), "{told}");
    }
    let rows: Vec<Vec<&str>> = told.lines().take(4).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["scenario", "runs", "events", "pass", "vacuous"], "{told}");
    assert_eq!((rows[1][0], rows[1][3], rows[1][4]), ("good", "2", "-"), "{told}");
    assert_eq!((rows[3][0], rows[3][3], rows[3][4]), ("all", "2", "2"), "{told}");
    for title in ["FACTS NEVER REACHED", "SLOWEST", "FAILURES"] {
        assert!(told.contains(&format!("\n{title}\n")), "{told}");
    }
}

#[test]
fn a_fail_fast_sweep_stops_at_the_same_failure_with_any_number_of_threads() {
    let folder = Folder::new("fast");
    let [good, idle] = scenarios(&folder);
    for jobs in ["1", "3"] {
        let paths = [text(&good), text(&idle)];
        let more = ["--seeds", "1..100", "--fail-fast", "--json", "--jobs", jobs];
        let (code, told) = sweep(&folder, "r.jsonl", &[&paths[..], &more].concat());
        let object: Value = serde_json::from_str(&told).expect("one object");
        assert_eq!((code, &object["seeds"], &object["planned"]), (4, &Value::from(2), &Value::from(198)));
    }
}

#[test]
fn a_comparison_reports_the_costs_that_have_risen_or_fallen() {
    let folder = Folder::new("compare");
    let compare = |sync: &str, baseline: &str, seeds: &str| {
        let [scenario, results, baseline] =
            ["tiny.toml", "results", baseline].map(|name| folder.0.join(name));
        let settings = format!(
            "cluster.nodes = 3\nrun.duration = '4s'\ndisk.sync = {{ min = '{sync}', max = '{sync}' }}\n\
             clients = {{ count = 1, mix = {{ put = 1 }}, think = {{ min = '50ms', max = '60ms' }} }}"
        );
        fs::write(&scenario, settings).expect("a file");
        let files = ["--results", text(&results), "--compare", text(&baseline)];
        let output = kvsim(["sweep", text(&scenario), "--seeds", seeds].into_iter().chain(files));
        (code(&output), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    for (sync, baseline, seeds, expected, told) in [
        ("1ms", "fast", "0..20", 0, "wrote"),
        ("1ms", "fast", "0..20", 0, "No cost has risen"),
        ("1ms", "fast", "0..19", 2, "use the same seeds"),
        ("3ms", "fast", "0..20", 1, "write latency p50: higher in 20 runs, lower in 0"),
        ("3ms", "slow", "0..20", 0, "wrote"),
        ("1ms", "slow", "0..20", 0, "Costs that have fallen"),
    ] {
        let (code, errors) = compare(sync, baseline, seeds);
        assert!(code == expected && errors.contains(told), "{sync} against {baseline}: {code}: {errors}");
    }
}

#[test]
fn a_sweep_with_a_zero_time_limit_runs_nothing_and_is_vacuous() {
    let folder = Folder::new("time");
    let (code, told) = sweep(&folder, "r.jsonl", &[SMALL, "--seeds", "1..3", "--time", "0s"]);
    assert_eq!(code, 4, "{told}");
    assert!(told.contains("0 of 2 runs"), "{told}");
}

/// With a million seeds, the sweep is still running when the test kills it.
#[test]
fn a_killed_sweep_keeps_its_finished_runs() {
    let folder = Folder::new("killed");
    let [good, _] = scenarios(&folder);
    let path = folder.0.join("killed.jsonl");
    let plain = [text(&good), "--seeds", "1..1000000", "--json"];
    let arguments = [&["sweep", "--results", text(&path)], &plain[..]].concat();
    let mut child = command(arguments).stdout(Stdio::null()).spawn().expect("kvsim can be started");
    let began = Instant::now();
    let runs = || fs::read_to_string(&path).unwrap_or_default().matches('\n').count().saturating_sub(1);
    while runs() < 2 && began.elapsed() < Duration::from_secs(300) {
        std::thread::sleep(Duration::from_millis(5));
    }
    child.kill().expect("it runs");
    child.wait().expect("it ends");
    let finished = runs();
    assert!(finished >= 2, "no runs were written");
    let (_, told) = sweep(&folder, "killed.jsonl", &[&plain[..], &["--resume", "--time", "0s"]].concat());
    let object: Value = serde_json::from_str(&told).expect("one object");
    assert_eq!(object["seeds"], finished, "{told}");
}

/// The ledger ends with a torn line, as if the process had been killed while recording the third run.
#[test]
fn a_resumed_sweep_gives_the_same_result_as_an_uninterrupted_one() {
    let folder = Folder::new("resume");
    let [good, idle] = scenarios(&folder);
    let plain = [text(&good), text(&idle), "--seeds", "1..4", "--json"];
    let whole = sweep(&folder, "killed.jsonl", &plain);
    let path = folder.0.join("killed.jsonl");
    let written: String =
        fs::read_to_string(&path).expect("the ledger").split_inclusive('\n').take(4).collect();
    fs::write(&path, &written[..written.len() - 7]).expect("a torn line");

    let resumed = [&plain[..], &["--resume"]].concat();
    assert_eq!(sweep(&folder, "killed.jsonl", &resumed), whole);
    // The ledger is complete, so no run is repeated.
    let before = fs::read_to_string(&path).expect("the ledger");
    assert!(before.starts_with(written.lines().next().expect("the head")));
    assert_eq!(sweep(&folder, "killed.jsonl", &resumed), whole);
    assert_eq!(fs::read_to_string(&path).expect("the ledger"), before);
    // Simulate a process that was killed before it finished writing the header.
    for bytes in [0, 20] {
        fs::write(&path, &before[..bytes]).expect("a torn header");
        assert_eq!(sweep(&folder, "killed.jsonl", &resumed), whole);
    }
    // Once a scenario has changed, the sweep cannot resume from the old ledger.
    let changed = fs::read_to_string(&good).expect("the scenario") + "\n# changed\n";
    fs::write(&good, changed).expect("a file");
    assert_eq!(sweep(&folder, "killed.jsonl", &resumed).0, 2);
}

#[test]
fn merging_shards_reproduces_the_whole_sweep_and_reports_missing_shards() {
    let folder = Folder::new("shards");
    let [good, idle] = scenarios(&folder);
    let plain = [text(&good), text(&idle), "--seeds", "1..4", "--json"];
    let whole = sweep(&folder, "whole", &plain);
    for shard in ["1/3", "2/3", "3/3"] {
        sweep(&folder, &shard.replace('/', "-"), &[&plain[..], &["--shard", shard]].concat());
    }
    let paths = ["1-3", "2-3", "3-3"].map(|name| folder.0.join(name));
    let junit = folder.0.join("junit.xml");
    let merge = |paths: &[PathBuf]| {
        let files = paths.iter().map(|path| text(path));
        kvsim(["merge", "--json", "--junit", text(&junit)].into_iter().chain(files))
    };
    let merged = merge(&paths);
    assert_eq!((code(&merged), out(&merged)), whole);
    assert!(merged.stderr.is_empty());
    // Merging a shard twice has no effect.
    assert_eq!(out(&merge(&[&paths[..], &paths[..1]].concat())), whole.1);

    let xml = fs::read_to_string(&junit).expect("the file");
    let xml = roxmltree::Document::parse(&xml).expect("well-formed");
    let count = |name: &str| xml.descendants().filter(|node| node.has_tag_name(name)).count();
    assert_eq!((count("testsuite"), count("testcase"), count("failure")), (2, 6, 3));
    assert_eq!(xml.root_element().attribute("failures"), Some("3"));

    let missing = merge(&paths[1..]);
    assert_eq!(json(&missing)["seeds"], 4);
    assert!(String::from_utf8_lossy(&missing.stderr).contains("no results for 2 of 6 runs"));

    // If two shards disagree about a run, the merge reports the conflict as a finding.
    let doctored = folder.0.join("doctored");
    let shard = fs::read_to_string(&paths[0]).expect("a shard");
    let (hash, other) = (json(&merged)["runs"][0]["trace_hash"].clone(), "0123456789abcdef");
    fs::write(&doctored, shard.replace(hash.as_str().expect("a string"), other)).expect("it is writable");
    let parted = merge(&[&paths[..], &[doctored]].concat());
    assert_eq!((code(&parted), &json(&parted)["verdicts"]["nondeterminism"]), (3, &Value::from(1)));
}

#[test]
fn failures_become_workflow_annotations_and_junit_test_cases() {
    let folder = Folder::new("annotations");
    let [_, idle] = scenarios(&folder);
    let junit = folder.0.join("junit.xml");
    let results = folder.0.join("r.jsonl");
    let arguments =
        ["sweep", text(&idle), "--seeds", "3..4", "--results", text(&results), "--junit", text(&junit)];
    let sweep = |github: bool| {
        let mut command = command(arguments);
        if github {
            command.env("GITHUB_ACTIONS", "true");
        }
        out(&command.output().expect("kvsim can be started"))
    };
    assert!(!sweep(false).contains("::error"));
    let told = sweep(true);
    let expected = format!(
        "\n::error file={0},title=vacuous%2C seed 3::VACUOUS: the restart at 100ms had no effect%0Akvsim run {0} --seed 3",
        text(&idle)
    );
    assert!(told.contains(&expected), "{told}");

    let xml = fs::read_to_string(&junit).expect("the file");
    let xml = roxmltree::Document::parse(&xml).expect("well-formed");
    let failure = xml.descendants().find(|node| node.has_tag_name("failure")).expect("a failure");
    assert_eq!(failure.attribute("type"), Some("vacuous"));
    assert_eq!(failure.text().map(str::trim), Some(format!("kvsim run {} --seed 3", text(&idle)).as_str()));
}

#[test]
fn the_table_is_printed_even_if_the_junit_file_cannot_be_written() {
    let (folder, junit) = (Folder::new("no-junit"), "missing/junit.xml");
    let swept =
        sweep(&folder, "results", &["tests/sim/small-failure.toml", "--seeds", "1..2", "--junit", junit]);
    let merged = kvsim(["merge", text(&folder.0.join("results")), "--junit", junit]);
    for (code, told) in [swept, (code(&merged), out(&merged))] {
        assert!(code == 2 && told.contains("small-failure"), "{told}");
    }
}

#[test]
fn a_scenario_that_is_named_twice_runs_once() {
    let (folder, path) = (Folder::new("twice"), "tests/sim/small-failure.toml");
    let (_, told) = sweep(&folder, "results", &[path, path, "--seeds", "0..2", "--json"]);
    let object: Value = serde_json::from_str(&told).expect("one object");
    assert!(object["seeds"] == 2 && object["planned"] == 2, "{told}");
}
