//! Tests for the faults that a scenario can declare. Each fault must have its intended effect and no side effects.

use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::node::fact::Fact;
use kvsim::sim::drive::run::{self, Ended};
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::draw::plan;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::world::World;
use kvsim::sim::world::event::Event;
use kvsim::sim::world::fault::{Aim, Fault, FaultKind};
use kvsim::sim::world::operation::End;

/// A scenario in which five nodes run for ten seconds with no faults.
const CALM: &str = r#"
[cluster]
nodes = 5
zones = ["a", "a", "b", "b", "c"]
gossip_every = "300ms"
suspect_after = "1500ms"
scrub_every = "100ms"

[run]
duration = "10s"
settle = "30s"

[storage]
memtable_bytes = 16384
table_bytes = 8192
block_bytes = 1024
cache_bytes = 0

[clients]
count = 4
keys = 40
start = "2s"
"#;

/// The clients' load, which completes the `[clients]` table of [`CALM`].
const FULL: &str = "think = { min = \"10ms\", max = \"40ms\" }\nvalue_bytes = { min = 16, max = 256 }\n";
/// A load with a quarter as many requests as [`FULL`]. The values are four times as large, so the nodes write just as
/// many tables.
const QUARTER: &str = "think = { min = \"40ms\", max = \"160ms\" }\nvalue_bytes = { min = 64, max = 1024 }\n";
const LOAD: &str = if cfg!(debug_assertions) { QUARTER } else { FULL };

fn scenario(more: &str) -> Arc<Scenario> {
    scenario_under(LOAD, more)
}

fn scenario_under(load: &str, more: &str) -> Arc<Scenario> {
    let text = format!("{CALM}{load}\n{more}\n");
    Arc::new(Scenario::read(&text, "faults").unwrap_or_else(|problem| panic!("{more}: {problem:?}")))
}

fn ended(more: &str) -> Ended {
    run::run(scenario(more), 42, false, &mut |_| {})
}

/// Runs five nodes with the given faults. The run must pass, and each fault must have an effect.
fn effective(load: &str, more: &str) -> Ended {
    let ended = run::run(scenario_under(load, more), 42, false, &mut |_| {});
    assert_eq!(ended.verdict, Verdict::Pass, "{more}: {:?}", ended.reasons);
    let effects = ended.world.faults().iter().zip(ended.world.effects());
    for (fault, effect) in effects {
        // If everything is already synced, a crash or shutdown causes no measurable data loss.
        let counted = effect.amount > 0
            || matches!(fault.action.kind(), FaultKind::Crash | FaultKind::Stop | FaultKind::Restart);
        assert!(effect.effective && counted, "{fault:?}: {effect:?}");
    }
    ended
}

/// Simulates several faults in a single run to save time. The faults occur at different times or on different nodes,
/// and their effects are measured separately.
fn family(faults: &[&str]) -> Ended {
    family_under(LOAD, faults)
}

fn family_under(load: &str, faults: &[&str]) -> Ended {
    let faults: Vec<String> = faults.iter().map(|fault| format!("[[fault]]\n{fault}")).collect();
    effective(load, &faults.join("\n"))
}

#[test]
fn partitions_take_effect_and_are_tolerated() {
    family(&[
        r#"partition = { at = "2s", for = "1s", zones = [["b"]] }"#,
        r#"partition = { at = "3s", for = "1s", groups = [["n1"]], one_way = true }"#,
        r#"partition = { at = "4s", for = "1s", groups = [["n1"], ["n2"], ["n3", "n4"]] }"#,
        r#"partition = { at = "5s", for = "1s", groups = [["n1"], ["n2"]], partial = true }"#,
        r#"partition = { at = "6s", for = "2s", groups = [["n1"]], flap = { cut = "200ms", whole = "300ms" } }"#,
    ]);
}

#[test]
fn link_faults_take_effect_and_are_tolerated() {
    let ended = family(&[
        r#"delay = { at = "2s", for = "1s", from = ["n1"], by = { min = "50ms", max = "200ms" } }"#,
        r#"loss = { at = "3s", for = "1s", to = ["n1"], share = "50%" }"#,
        r#"duplication = { at = "4s", for = "1s", share = "50%" }"#,
        r#"corruption = { at = "5s", for = "1s", share = "20%" }"#,
        r#"reordering = { at = "6s", for = "1s", share = "50%", by = "100ms" }"#,
        r#"bandwidth = { at = "7s", for = "1s", from = ["n1"], bytes_per_second = 20000 }"#,
        r#"clog = { at = "8s", for = "1s", from = ["n1"], to = ["n2", "n3"] }"#,
        r#"misrouting = { at = "1s", for = "1s", share = "20%" }"#,
    ]);
    let nodes = ended.checks.iter().find(|check| check.name == "nodes").expect("it was checked");
    assert!(nodes.ok, "no node may accept a corrupted frame: {nodes:?}");
}

#[test]
fn crashes_take_effect_and_are_tolerated() {
    family(&[
        r#"crash = { at = "3s", for = "1s", node = "n1", on = "event", lose = "torn" }"#,
        r#"crash = { at = "3s", for = "1s", node = "n2", on = "disk", lose = "nothing" }"#,
        r#"crash = { at = "5s", for = "1s", node = "n3", on = "job" }"#,
        r#"rolling = { at = "6s", every = "1s", for = "500ms", nodes = ["n4", "n5"] }"#,
        r#"swap = { at = "8s", for = "1s", nodes = ["n1", "n2"] }"#,
    ]);
}

/// On a clean shutdown, a node first answers its pending requests, so no client is left waiting for a reply.
#[test]
fn clean_shutdowns_leave_no_request_unanswered() {
    let ended = family(&[
        r#"stop = { at = "3s", for = "1s", node = "n1" }"#,
        r#"stop = { at = "3s", node = "n2" }"#,
        r#"restart = { at = "4s", node = "n2" }"#,
        r#"rolling = { at = "5s", every = "1s", for = "500ms", nodes = ["n3", "n4", "n5"], clean = true }"#,
    ]);
    let count = |fact| ended.world.facts().find(|(reached, _)| *reached == fact).map(|(_, count)| count);
    assert_eq!((count(Fact::Recovered), count(Fact::TornTailCut)), (Some(5), Some(0)));
    let silent = ended.world.history().iter().filter(|one| one.result == End::Silence).count();
    assert_eq!(silent, 0, "every request must be answered");
}

/// A paused node cannot shut down until it resumes.
#[test]
fn a_paused_node_stops_only_after_it_resumes() {
    let ended = family(&[
        r#"pause = { at = "3s", for = "2s", node = "n1" }"#,
        r#"stop = { at = "4s", for = "1s", node = "n1" }"#,
    ]);
    let stopped = ended.world.effects()[1].began.expect("it stopped");
    assert!(stopped >= Instant::ZERO + Duration::from_secs(5), "{stopped}");
}

#[test]
fn node_slowdowns_take_effect_and_are_tolerated() {
    family(&[
        r#"pause = { at = "3s", for = "3s", node = "n1" }"#,
        r#"slow = { at = "4s", for = "4s", node = "n2", factor = 2000 }"#,
        r#"queue = { at = "4s", for = "4s", node = "n2", limit = 1 }"#,
        r#"stall = { at = "6s", for = "1s", node = "n3" }"#,
        r#"lag = { at = "7s", for = "2s", node = "n4", factor = 100 }"#,
    ]);
}

/// The injected errors affect only a few percent of the disk operations, so this test needs the full load.
#[test]
fn disk_failures_take_effect_and_are_tolerated() {
    let ended = family_under(
        FULL,
        &[
            r#"error = { at = "3s", for = "2s", node = "n1", on = "write", share = "5%" }"#,
            r#"error = { at = "5s", for = "2s", node = "n2", on = "sync", share = "30%" }"#,
            r#"error = { at = "3s", for = "6s", node = "n3", on = "read", share = "3%" }"#,
            r#"full = { at = "7s", for = "2s", node = "n4" }"#,
        ],
    );
    let recovered = ended.world.facts().find(|(fact, _)| *fact == Fact::Recovered);
    assert!(recovered.is_some_and(|(_, count)| count >= 2), "both nodes must be restarted: {recovered:?}");
}

#[test]
fn disk_losses_take_effect_and_are_tolerated() {
    family(&[
        r#"wipe = { at = "4s", for = "1s", node = "n2" }"#,
        r#"restore = { at = "8s", for = "1s", node = "n3", age = "3s" }"#,
    ]);
}

#[test]
fn clock_faults_take_effect_and_are_tolerated() {
    family(&[
        r#"clock = { at = "3s", for = "3s", node = "n1", offset = "-90s" }"#,
        r#"clock = { at = "3s", for = "3s", node = "n2", drift_ppm = 100000 }"#,
        r#"clock = { at = "4s", for = "2s", node = "n3", clock = "mono", freeze = true }"#,
        r#"clock = { at = "4s", for = "4s", node = "n4", clock = "mono", drift_ppm = -400000 }"#,
    ]);
}

/// Reads never return corrupt data, and the damage is repaired from other replicas.
#[test]
fn damaged_data_is_repaired_and_never_served() {
    for damage in [
        r#"rot = { at = "7s", node = "n2", bits = 200 }"#,
        r#"lost_write = { at = "7s", node = "n2", sectors = 20 }"#,
        r#"misdirect = { at = "7s", node = "n2" }"#,
    ] {
        let ended = ended(&format!("[[fault]]\n{damage}"));
        let effect = ended.world.effects()[0];
        assert!(effect.effective && effect.amount > 0, "{damage}: {effect:?}");
        assert_eq!(
            ended.verdict,
            Verdict::Pass,
            "{damage} must be repaired from the replicas: {:?}",
            ended.reasons
        );
        let safe = |name: &str| ended.checks.iter().any(|check| check.name == name && check.ok);
        for name in ["nodes", "audit", "durable", "held", "provenance", "recency"] {
            assert!(safe(name), "{damage}: {name}: {:?}", ended.checks);
        }
    }
}

/// A clock jump has no measurable effect, so `effective` cannot check it.
#[test]
fn clock_jumps_are_tolerated() {
    for jump in ["jump = \"+2m\"", "jump = \"-2m\"", "clock = \"mono\", jump = \"+5s\""] {
        let ended = ended(&format!("[[fault]]\nclock = {{ at = \"4s\", node = \"n2\", {jump} }}"));
        assert_eq!(ended.verdict, Verdict::Pass, "{jump}: {:?}", ended.reasons);
    }
}

/// Until a fault starts, the world is identical to one without that fault.
#[test]
fn a_fault_changes_nothing_before_it_begins() {
    let until = |more: &str| {
        let mut world = World::new(scenario(more), 42);
        let end = Instant::ZERO + Duration::from_millis(3_999);
        while world.next_at().is_some_and(|at| at <= end) {
            world.step();
        }
        world.trace_hash()
    };
    let clean = until("");
    for fault in [
        "pause = { at = \"4s\", for = \"3s\", node = \"n2\" }",
        "loss = { at = \"4s\", for = \"3s\", share = \"50%\" }",
        "rot = { at = \"4s\", node = \"n2\" }",
        "error = { at = \"4s\", node = \"n2\", on = \"read\", share = \"5%\" }",
        "clock = { at = \"4s\", node = \"n2\", freeze = true }",
        "crash = { at = \"4s\", node = \"n2\", on = \"disk\" }",
    ] {
        assert_eq!(until(&format!("[[fault]]\n{fault}")), clean, "{fault}");
    }
    assert_ne!(until("[[fault]]\npause = { at = \"3s\", node = \"n2\" }"), clean);
}

#[test]
fn adding_a_fault_rate_does_not_affect_other_faults() {
    let of_kind = |faults: &[Fault], kind: FaultKind| -> Vec<Fault> {
        faults.iter().filter(|fault| fault.action.kind() == kind).cloned().collect()
    };
    let rates = |without: Option<FaultKind>| {
        let kinds = FaultKind::DRAWN.into_iter().filter(|kind| Some(*kind) != without);
        let lines: Vec<String> = kinds.map(|kind| format!("{kind} = {{ every = \"1s\" }}")).collect();
        plan(&scenario(&format!("[rates]\n{}", lines.join("\n"))), 42).faults
    };
    let all = rates(None);
    for removed in FaultKind::DRAWN {
        let others = rates(Some(removed));
        assert!(!of_kind(&all, removed).is_empty() && of_kind(&others, removed).is_empty(), "{removed}");
        for kind in FaultKind::DRAWN.into_iter().filter(|kind| *kind != removed) {
            assert_eq!(of_kind(&others, kind), of_kind(&all, kind), "{kind} without {removed}");
        }
    }
}

#[test]
fn a_swarm_picks_different_fault_kinds_for_different_seeds_and_reports_them() {
    let scenario = scenario("[swarm]\nwithout = [\"wipe\"]");
    let drawn = |seed| plan(&scenario, seed).drawn;
    assert_eq!(drawn(1), drawn(1));
    assert_ne!(drawn(1), drawn(2));
    assert_eq!(drawn(1).len(), FaultKind::DRAWN.len() - 1);
    let on = |seed| drawn(seed).iter().filter(|drawn| drawn.value != "off").count();
    assert!((1..50).map(on).all(|on| (3..21).contains(&on)));
}

/// The adversary finds a target for each aim in at least one run, and every run stays identical to its twin.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn the_adversary_finds_a_target_for_every_aim() {
    let text = CALM.replace("duration = \"10s\"", "duration = \"20s\"") + LOAD;
    let text = text + "[adversary]\nevery = \"200ms\"\nfor = { min = \"200ms\", max = \"2s\" }\n";
    let scenario = Arc::new(Scenario::read(&text, "faults").expect("a scenario"));
    // The adversary's own faults are so brief that they rarely get a node declared down.
    let cut =
        text.clone() + "aims = ['believed-dead']\n[[fault]]\npartition = { at = '4s', groups = [['n3']] }";
    let cut = Arc::new(Scenario::read(&cut, "faults").expect("a scenario"));
    // This aim is not among the defaults.
    let rare = Arc::new(Scenario::read(&(text + "aims = ['rare-path']"), "faults").expect("a scenario"));
    let mut missed = Vec::from(Aim::ALL);
    for (scenario, seed) in (1..4).map(|seed| (&scenario, seed)).chain([(&cut, 1), (&rare, 1)]) {
        let ended = run::run(scenario.clone(), seed, true, &mut |_| {});
        assert_eq!(ended.verdict, Verdict::Pass, "{seed}: {:?}", ended.reasons);
        let faults = ended.world.faults().iter().zip(ended.world.effects());
        let struck: Vec<Aim> =
            faults.filter(|(_, effect)| effect.effective).filter_map(|(fault, _)| fault.aim).collect();
        missed.retain(|aim| !struck.contains(aim));
    }
    assert!(missed.is_empty(), "{missed:?}");
    assert_eq!(plan(&scenario, 7).faults, plan(&scenario, 7).faults);
    assert_ne!(plan(&scenario, 7).faults, plan(&scenario, 8).faults);
}

/// Settings for a single replica per key. Each disk then holds the only copy of some data, so the fault budget protects
/// every disk.
const ALONE: &str = "w = 1\nr = 1\nn = 1\nsloppy = false";

fn alone(more: &str) -> Ended {
    let text = format!("{CALM}{LOAD}\n[[fault]]\nwipe = {{ at = \"6s\", for = \"1s\", node = \"n2\" }}\n");
    let text = text.replace("nodes = 5", &format!("nodes = 5\n{ALONE}"));
    let text = text.replace("settle = \"30s\"", &format!("settle = \"30s\"\n{more}"));
    let scenario = Scenario::read(&text, "alone").unwrap_or_else(|problem| panic!("{problem:?}"));
    run::run(Arc::new(scenario), 42, false, &mut |_| {})
}

#[test]
fn the_fault_budget_protects_the_last_copy() {
    let ended = alone("");
    assert_eq!(ended.verdict, Verdict::Vacuous, "{:?}", ended.reasons);
    assert!(ended.reasons[0].contains("refused by the budget"), "{:?}", ended.reasons);
    assert!(ended.checks.iter().all(|check| check.ok), "{:?}", ended.checks);
}

#[test]
fn without_a_budget_a_predicted_loss_is_counted_but_is_not_a_finding() {
    let ended = alone("unrestricted = true");
    assert_eq!(ended.verdict, Verdict::Pass, "{:?}", ended.reasons);
    let durable = ended.checks.iter().find(|check| check.name == "durable").expect("it was checked");
    assert!(durable.ok && durable.detail.contains("as predicted"), "{durable:?}");
}

#[test]
fn the_conviction_of_a_node_that_must_serve_is_a_failure() {
    let ended = ended(
        r#"
        [expect]
        served = { from = "2s", nodes = ["n2", "n3", "n4", "n5"] }
        [[fault]]
        partition = { at = "3s", for = "6s", groups = [["n3"]] }
        "#,
    );
    assert!(format!("{:?}", ended.reasons).contains("although both are healthy"), "{:?}", ended.reasons);
}

#[test]
fn the_end_of_one_outage_does_not_end_another() {
    let crash = |rest| format!("[[fault]]\ncrash = {{ node = 'n2', on = 'now', {rest} }}\n");
    let (long, short) = (crash("at = '3s', for = '4s'"), crash("at = '4s', for = '1s'"));
    let restart = "[[fault]]\nrestart = { at = '3s', node = 'n2' }\n";
    let wipe = "[[fault]]\nwipe = { at = '4s', for = '1s', node = 'n2' }\n";
    let pending = "[[fault]]\ncrash = { at = '3999999us', for = '4s', node = 'n2', on = 'job' }\n";
    let (brief, later) = (crash("at = '2s', for = '3s'"), crash("at = '4s', for = '4s'"));
    for (faults, is_up) in [
        (format!("{long}{short}"), false),
        (format!("{long}{restart}{short}"), true),
        (format!("{long}{wipe}"), false),
        (format!("{brief}{restart}{later}"), false),
        (format!("{pending}{short}"), false),
    ] {
        assert_eq!(after(6_000, &faults).hosts()[1].is_up(), is_up, "{faults}");
    }
}

/// Returns the world after it has run for `millis` with the given faults.
fn after(millis: u64, faults: &str) -> World {
    let mut simulation = Simulation::new(scenario(faults), 42);
    simulation.run_until(Instant::ZERO + Duration::from_millis(millis));
    simulation.world
}

#[test]
fn a_killed_process_closes_its_connections_and_its_successor_has_a_new_clock() {
    for (lose, closes) in [("nothing", true), ("unsynced", false)] {
        let crash = format!(
            "[[fault]]\ncrash = {{ at = '1s', for = '1s', node = 'n2', on = 'now', lose = '{lose}' }}"
        );
        let is_closing =
            after(1_000, &crash).pending().any(|(_, event)| matches!(event, Event::Closed { .. }));
        assert_eq!(is_closing, closes);
        let world = after(2_000, &crash);
        assert_eq!(world.hosts()[1].clock.read(world.now()).mono, Instant::ZERO);
    }
}

#[test]
fn a_new_disk_ends_the_faults_of_the_old_one() {
    let faults = "[[fault]]\nfull = { at = '1s', node = 'n2' }\n[[fault]]\nwipe = { at = '2s', node = 'n2' }";
    assert_eq!(after(2_500, faults).effects()[0].ended, Some(Instant::ZERO + Duration::from_secs(2)));
}

#[test]
fn a_run_lasts_until_its_delayed_frames_have_arrived() {
    let delay =
        "[[fault]]\ndelay = { at = '9s', for = '1s', from = ['n1'], by = { min = '5s', max = '5s' } }";
    assert!(effective(LOAD, delay).world.now() > Instant::ZERO + Duration::from_secs(14));
}

#[test]
fn a_run_that_tests_less_than_its_file_says_is_vacuous() {
    let gets = "[{ at = '3s', client = 0, op = 'get', key = 'k', node = 'n1' }, \
                { at = '4s', client = 0, op = 'get', key = 'k', node = 'n2' }, \
                { at = '5s', client = 0, op = 'get', key = 'k', node = 'n1' }]";
    let stuck =
        format!("timeout = '9s'\noperations = {gets}\n[[fault]]\npause = {{ at = '3s', node = 'n2' }}");
    for (more, reason) in [
        (&*stuck, "the operation listed for 5s never started"),
        ("count = 1\n[expect]\nduring_change = ['crash']", "there was no crash"),
        ("count = 1\n[expect]\nduring_change = ['abort']", "there was no abort"),
        ("mix = { put = 1 }\n[expect]\nholds = ['read-your-writes']", "no read succeeded"),
        ("count = 1\n[expect]\nnews_rounds = 5", "no node failed"),
    ] {
        let text = format!("[cluster]\nnodes = 3\n[run]\nduration = '6s'\n[clients]\n{more}");
        let scenario = Arc::new(Scenario::read(&text, "faults").expect("a valid file"));
        let ended = run::run(scenario, 42, false, &mut |_| {});
        assert!(
            ended.verdict == Verdict::Vacuous && ended.reasons[0].contains(reason),
            "{:?}",
            ended.reasons
        );
    }
}
