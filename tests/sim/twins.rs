//! Determinism tests. A shortened version of each shipped scenario runs alongside a twin, and the two must be identical
//! after every event.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::sim::drive::run;
use kvsim::sim::scenario::expectation::Expect;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::scenario::{Scenario, swarm};
use toml::Table;

/// The factor by which scenario durations and fault start times are divided.
const HURRY: u64 = 5;
/// How long the cluster takes to form.
const FORMING: Duration = Duration::from_secs(2);

/// Makes a generated scenario have many clients and allow every kind of fault. Special kinds of world, such as trials,
/// choose their own.
fn busy(text: &str) -> String {
    let mut file: Table = text.parse().expect("valid TOML");
    if file["draw"].as_str().is_some_and(|kind| kind != "all") {
        return text.into();
    }
    for section in ["run", "clients", "swarm"] {
        file.entry(section).or_insert(Table::new().into());
    }
    file["run"].as_table_mut().expect("a section").insert("duration".into(), "60s".into());
    file.to_string()
}

fn files(folder: &str) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).expect("scenarios");
    entries.map(|entry| entry.expect("readable").path()).filter(|path| path.is_file())
}

fn read(path: &Path) -> Scenario {
    let text = fs::read_to_string(path).expect("the scenario is readable");
    let text =
        if swarm::is_drawn(&text) { swarm::draw(&busy(&text), 1).expect("a valid file") } else { text };
    Scenario::read(&text, "twins").expect("a shipped scenario is valid")
}

/// Returns a shortened version of a scenario. It must keep all guarantees, but none of the limits.
fn hurried(mut scenario: Scenario) -> Scenario {
    scenario.duration = Duration(scenario.duration.divided(HURRY).0 + FORMING.0);
    scenario.settle = Duration::from_secs(2);
    scenario.heal.every = Duration::ZERO;
    // The limits suit only the original schedule. Faults take up most of a shortened run, and may even end before a
    // commit is possible, in which case the operator admits the nodes in several steps.
    let Expect { holds, breaks, .. } = scenario.expect;
    scenario.expect = Expect { holds, breaks, ..Expect::default() };
    for group in &mut scenario.clients {
        group.start = group.start.min(Instant::ZERO + Duration::from_millis(1_500));
    }
    for fault in &mut scenario.faults {
        fault.at = Instant(fault.at.0 / HURRY) + FORMING;
    }
    scenario
}

/// Shortens each scenario in a directory and runs it alongside a twin. `KVSIM_TWIN_SEEDS` sets the number of seeds
/// (default: 50).
fn run_with_twins(folder: &str) {
    let seeds = std::env::var("KVSIM_TWIN_SEEDS").map_or(50, |text| text.parse().expect("a number"));
    let mut events = 0;
    for path in files(folder) {
        let [short, whole] = [hurried(read(&path)), read(&path)].map(Arc::new);
        for seed in 1..=seeds {
            let mut operations = |scenario: &Arc<Scenario>| {
                let ended = run::run(scenario.clone(), seed, true, &mut |_| {});
                let told = (path.display(), seed, &ended.reasons);
                assert!(!matches!(ended.verdict, Verdict::Nondeterminism | Verdict::Safety), "{told:?}");
                events += ended.world.events();
                ended.world.history().len()
            };
            // A shortened run with few operations proves little, so the whole scenario then runs too.
            assert!(operations(&short) > 100 || operations(&whole) > 0, "{}: no operations", path.display());
        }
    }
    assert!(events > 100_000, "{events}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes in a debug build")]
fn every_shipped_scenario_stays_equal_to_its_twin() {
    run_with_twins("scenarios");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes in a debug build")]
fn every_large_scenario_stays_equal_to_its_twin() {
    run_with_twins("scenarios/large");
}

/// Only the nightly run includes the tests above, so this one notices at once if they cannot use a new scenario.
#[test]
fn every_shipped_scenario_can_be_shortened() {
    for path in files("scenarios") {
        assert!(!hurried(read(&path)).clients.is_empty(), "{}", path.display());
    }
}
