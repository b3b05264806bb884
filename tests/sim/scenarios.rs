//! Tests for the scenario-authoring commands: `kvsim new`, `kvsim list` and `kvsim schema`.

use std::fs;
use std::path::{Path, PathBuf};

use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::swarm::is_drawn;
use kvsim::sim::scenario::swarm::variation::vary;
use serde_json::Value;

use crate::command::{Folder, SMALL, code, command, json, kvsim, out, run};
use crate::schema::Schema;

/// Returns the schema that `kvsim schema` prints.
fn schema() -> Schema {
    Schema(json(&kvsim(["schema"])))
}

/// Converts the text of a TOML file to the JSON value that an editor's validator would check.
fn value(text: &str) -> Value {
    let table: toml::Table = toml::from_str(text).expect("TOML");
    serde_json::to_value(table).expect("the file has no dates")
}

fn shipped() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders =
        ["scenarios", "scenarios/large", "sim-results/regressions", "sim-results/regressions/large"];
    let folders = folders.map(|folder| root.join(folder));
    let files = folders.iter().flat_map(|folder| fs::read_dir(folder).expect("a directory"));
    let paths = files.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "toml")).collect()
}

#[test]
fn every_shipped_scenario_matches_the_schema() {
    let schema = schema();
    let shipped = shipped();
    assert!(shipped.len() > 10, "the scenarios were not found");
    for path in shipped {
        let value = value(&fs::read_to_string(&path).expect("a scenario"));
        assert!(schema.accepts(&value), "{}", path.display());
    }
}

/// Otherwise, the next edition would silently change their runs.
#[test]
fn every_regression_names_its_edition_and_no_other_scenario_does() {
    for path in shipped() {
        let text = fs::read_to_string(&path).expect("a scenario");
        let has = |start| text.lines().any(|line| line.starts_with(start));
        assert_eq!(has("edition = "), has("[regression]"), "{}", path.display());
    }
}

/// One invalid variation would end the whole nightly sweep.
#[test]
fn every_shipped_scenario_can_be_varied() {
    for path in shipped() {
        let text = fs::read_to_string(&path).expect("a scenario");
        if is_drawn(&text) {
            continue;
        }
        let varied = vary(&text, "any", 1).and_then(|text| Scenario::read(&text, "varied"));
        assert!(varied.is_ok(), "{}: {:?}", path.display(), varied.err());
    }
}

/// Both the parser and the schema reject a structurally invalid file.
#[test]
fn a_file_rejected_by_the_parser_does_not_match_the_schema() {
    let schema = schema();
    let good = fs::read_to_string(SMALL).expect("the scenario exists");
    assert!(schema.accepts(&value(&good)));
    for (from, to) in [
        ("nodes = 5", "nodse = 5"),
        ("nodes = 5", "nodes = \"five\""),
        ("nodes = 5", "nodes = 5\nw = \"most\""),
        ("duration = \"10s\"", "duration = 10"),
        ("duration = \"10s\"", "duration = \"ten seconds\""),
        ("loss = \"0.5%\"", "loss = 0.5"),
        ("[storage]", "[store]"),
        ("restart = {", "reboot = {"),
        ("lose = \"torn\"", "loose = \"torn\""),
        ("lose = \"torn\"", "lose = \"everything\""),
        ("groups = [[\"n4\", \"n5\"]]", "groups = [\"n4\"]"),
    ] {
        let bad = good.replacen(from, to, 1);
        assert_ne!(bad, good, "{from}");
        assert!(!schema.accepts(&value(&bad)), "{to}");
        assert!(kvsim::sim::scenario::Scenario::read(&bad, "bad").is_err(), "{to}");
    }
}

#[test]
fn a_new_scenario_is_valid_and_is_never_overwritten() {
    let folder = Folder::new("new");
    let new = |name: &str| {
        let mut command = command(["new", name]);
        command.current_dir(&folder.0).output().expect("kvsim can be started")
    };
    let output = new("mine");
    assert_eq!(code(&output), 0, "{output:?}");
    let path = folder.0.join("scenarios/mine.toml");
    assert!(out(&output).contains("kvsim run scenarios/mine.toml --seed 42"), "{}", out(&output));
    let text = fs::read_to_string(&path).expect("the scenario");
    assert!(text.contains("kvsim run scenarios/mine.toml") && !text.contains("PATH"), "{text}");
    assert!(schema().accepts(&value(&text)));
    assert!(kvsim::sim::scenario::Scenario::read(&text, "mine").is_ok());

    fs::write(&path, text.clone() + "# mine\n").expect("a file");
    assert_eq!(code(&new("mine")), 2);
    assert_eq!(fs::read_to_string(&path).expect("the scenario"), text + "# mine\n");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_new_scenario_passes() {
    let folder = Folder::new("new-passes");
    command(["new", "mine"]).current_dir(&folder.0).output().expect("kvsim can be started");
    let ended = run(&folder.0.join("scenarios/mine.toml"), &["--json"]);
    assert_eq!((code(&ended), &json(&ended)["verdict"]), (0, &Value::from("pass")), "{}", out(&ended));
}

#[test]
fn the_list_fits_into_a_narrow_terminal() {
    let output = command(["list", "scenarios/partition.toml"]).env("COLUMNS", "50").output();
    let told = out(&output.expect("it starts"));
    assert!(told.contains(" partition ") && told.lines().all(|line| line.chars().count() <= 50), "{told}");
}

#[test]
fn the_list_shows_what_each_shipped_scenario_proves() {
    let listed = json(&kvsim(["list", "--json"]));
    let listed = listed.as_array().expect("an array");
    let is_listed = |path: &PathBuf| !path.components().any(|part| part.as_os_str() == "regressions");
    assert_eq!(listed.len(), shipped().iter().filter(|path| is_listed(path)).count());
    for scenario in listed {
        assert!(scenario["proves"].as_str().is_some_and(|text| text.len() > 40), "{scenario}");
        assert!(
            scenario["nodes"].as_u64() > Some(0) && scenario["duration_ns"].as_u64() > Some(0),
            "{scenario}"
        );
    }
    let told = out(&kvsim(["list"]));
    for scenario in listed {
        let (name, proves) = (scenario["scenario"].as_str(), scenario["proves"].as_str());
        let first = proves.and_then(|text| text.split(' ').next()).expect("a word");
        // The surrounding spaces prevent a match on prose lines that happen to start with the name.
        let start = format!(" {} ", name.expect("a name"));
        let row = told.lines().find(|line| line.starts_with(&start)).expect("a row");
        assert!(row.contains(first), "{row}");
    }
}
