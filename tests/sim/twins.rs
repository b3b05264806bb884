//! Determinism tests. A shortened version of each shipped scenario runs alongside a twin, and the two must be identical
//! after every event.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::sim::drive::run;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::scenario::{Scenario, swarm};

/// The factor by which scenario durations and fault start times are divided.
const HURRY: u64 = 5;
/// How long the cluster takes to form.
const FORMING: Duration = Duration::from_secs(2);

/// Returns a shortened version of a scenario. The shortened run might not meet the original expectations, but these
/// tests do not check them.
fn hurried(path: &Path) -> Arc<Scenario> {
    let text = fs::read_to_string(path).expect("the scenario is readable");
    // For a generated scenario, draw a single instance that has many clients and allows every kind of fault.
    let busy = || format!("{text}\n[run]\nduration = \"60s\"\n[clients]\n[swarm]\n");
    let text = if swarm::is_drawn(&text) { swarm::draw(&busy(), 1).expect("a valid file") } else { text };
    let mut scenario = Scenario::read(&text, "hurried").expect("a shipped scenario is valid");
    scenario.duration = Duration(scenario.duration.divided(HURRY).0 + FORMING.0);
    scenario.settle = Duration::from_secs(2);
    scenario.heal.every = Duration::ZERO;
    // Faults take up most of a shortened run, so the limits on availability and costs do not apply.
    let expect = &mut scenario.expect;
    (expect.availability, expect.overhead, expect.slowdown, expect.growth) = (None, None, None, None);
    (expect.clock_entries, expect.served) = (None, None);
    for group in &mut scenario.clients {
        group.start = group.start.min(Instant::ZERO + Duration::from_millis(1_500));
    }
    for fault in &mut scenario.faults {
        fault.at = Instant(fault.at.0 / HURRY) + FORMING;
    }
    Arc::new(scenario)
}

/// Shortens each scenario in a directory and runs it alongside a twin. `KVSIM_TWIN_SEEDS` sets the number of seeds
/// (default: 50).
fn run_with_twins(folder: &str) {
    let seeds = std::env::var("KVSIM_TWIN_SEEDS").map_or(50, |text| text.parse().expect("a number"));
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut events = 0;
    for entry in fs::read_dir(folder).expect("scenarios") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            continue;
        }
        let scenario = hurried(&path);
        for seed in 1..=seeds {
            let ended = run::run(scenario.clone(), seed, true, &mut |_| {});
            let told = (path.display(), seed, &ended.reasons);
            assert!(!matches!(ended.verdict, Verdict::Nondeterminism | Verdict::Safety), "{told:?}");
            assert!(ended.world.history().len() > 100, "{told:?}: too few operations");
            events += ended.world.events();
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
