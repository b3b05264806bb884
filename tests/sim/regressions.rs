//! Tests for regressions: failures that are saved to files and replayed later.

use std::fs;
use std::path::Path;

use crate::command::{Folder, LIGHT, code, command, json, kvsim, out, run};

fn text(path: &Path) -> &str {
    path.to_str().expect("valid UTF-8")
}

/// Writes the light scenario to a regression file.
fn regression(folder: &Folder, name: &str, seed: u64, verdict: &str, more: &str) {
    let table = format!(
        "[regression]\nseed = {seed}\nverdict = \"{verdict}\"\n{more}\nstory = \"An example.\"\n\n[storage]"
    );
    folder.scenario(name, &[("[storage]", &table)]);
}

#[test]
fn a_regression_must_end_with_its_recorded_verdict() {
    let folder = Folder::new("regressions");
    let replay = || kvsim(["replay", text(&folder.0)]);
    let object = json(&run(Path::new(LIGHT), &["--json"]));
    let trace = object["trace_hash"].as_str().expect("a hash");

    regression(&folder, "good.toml", 42, "pass", &format!("trace_hash = \"{trace}\""));
    let output = replay();
    assert_eq!(code(&output), 0, "{}", out(&output));
    let told = out(&output);
    assert!(told.contains("An example.") && told.contains("still fixed, and the run is identical"), "{told}");

    // A different hash means only that the run has changed, not that it has failed.
    regression(&folder, "other.toml", 42, "pass", "state_hash = \"0123456789abcdef\"");
    let output = replay();
    assert_eq!(code(&output), 0, "{}", out(&output));
    let told = out(&output);
    assert!(told.contains("still fixed, but the run differs"), "{told}");
    assert!(told.contains("state hash: 0123456789abcdef then, "), "{told}");

    let recorded = "recorded = { events = 1, ok = 2, rejected = 3, unknown = 4, failed = [\"converge\"] }";
    regression(&folder, "wrong.toml", 42, "safety", recorded);
    let output = replay();
    assert_eq!(code(&output), 1, "{}", out(&output));
    let told = out(&output);
    assert!(told.contains("regressions: 3; unexpected verdicts: 1"), "{told}");
    assert!(told.contains("expected safety, got pass: if the cause is fixed"), "{told}");
    assert!(told.contains("check converge: previously failed, now passes"), "{told}");
    assert!(told.contains(&format!("events: 1 then, {} now", object["events"])), "{told}");
}

/// Replaying a saved run reproduces it exactly, even if the file has been renamed.
#[test]
fn replaying_a_saved_failure_reproduces_the_same_run() {
    let folder = Folder::new("saved");
    let hasty = [("settle = \"30s\"", "settle = \"1ms\""), ("for = \"3s\", ", "")];
    let hasty = folder.scenario("hasty.toml", &hasty);
    let inside = |arguments: &[&str]| {
        command(arguments.iter().copied()).current_dir(&folder.0).output().expect("kvsim can be started")
    };
    assert_eq!(code(&inside(&["run", text(&hasty), "--seed", "7", "--save", "--json"])), 1);
    let saved = folder.0.join("sim-results/regressions/hasty-seed7-liveness.toml");
    let replayed = inside(&["replay", "sim-results/regressions"]);
    assert_eq!(code(&replayed), 0, "{}", out(&replayed));
    let told = out(&replayed);
    assert!(told.contains("still failing (liveness), and the run is identical\nregressions: 1;"), "{told}");

    let original = fs::read_to_string(&saved).expect("the file");
    assert!(original.contains("\nedition = 2\n"), "{original}");
    fs::write(&saved, original.replace("failed = [\"heal\"]", "failed = [\"hints\"]")).expect("a file");
    let replayed = inside(&["replay", "sim-results/regressions"]);
    assert_eq!(code(&replayed), 1, "the same verdict for another reason is a new failure");
    assert!(out(&replayed).contains("a check fails that did not fail before"), "{}", out(&replayed));

    // If the failure no longer occurs, the replay says so.
    let mended = original.replace("settle = \"1ms\"", "settle = \"30s\"");
    fs::write(&saved, mended).expect("a file");
    let replayed = inside(&["replay", "sim-results/regressions"]);
    assert_eq!(code(&replayed), 1);
    let told = out(&replayed);
    assert!(told.contains("expected liveness, got pass"), "{told}");
    assert!(told.contains("check heal: previously failed, now passes"), "{told}");

    // A sweep saves one failure of each kind and never overwrites an existing file.
    let sweep = inside(&["sweep", text(&hasty), "--seeds", "7..9", "--save"]);
    let complaint = String::from_utf8_lossy(&sweep.stderr).into_owned();
    assert!(complaint.contains("hasty-seed7-liveness.toml already exists"), "{complaint}");
    assert_eq!(fs::read_dir(folder.0.join("sim-results/regressions")).expect("a directory").count(), 1);
    let sweep = inside(&["sweep", text(&hasty), "--seeds", "8..10", "--save"]);
    let complaint = String::from_utf8_lossy(&sweep.stderr).into_owned();
    assert_eq!(complaint.matches("saved ").count(), 1, "{complaint}");
    assert!(folder.0.join("sim-results/regressions/hasty-seed8-liveness.toml").exists());
}

#[test]
fn a_regression_that_draws_its_world_replays_the_world_of_its_own_seed() {
    let folder = Folder::new("drawn-regression");
    let path = folder.0.join("drawn.toml");
    fs::write(&path, "draw = 'all'\n[regression]\nseed = 3\nverdict = 'pass'\nstory = 'An example.'\n")
        .expect("a file");
    let [run, replayed] = ["run", "replay"].map(|verb| json(&kvsim([verb, text(&path), "--json"])));
    assert_eq!(replayed["run"]["trace_hash"], run["trace_hash"]);
}
