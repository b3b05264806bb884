//! Tests for worlds as values: the same seed gives the same world, and a clone behaves exactly like the original.

use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::quorum::tally::Level;
use kvsim::sim::drive::run;
use kvsim::sim::judge::check::guarantee::judge;
use kvsim::sim::judge::check::judgement::Held;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::guarantee::Guarantee;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::world::World;
use kvsim::sim::world::operation::Kind;

fn text(name: &str) -> String {
    std::fs::read_to_string(crate::file(name)).expect("the scenario exists")
}

fn small() -> Arc<Scenario> {
    Arc::new(Scenario::read(&text("small.toml"), "small").expect("a scenario"))
}

fn light() -> Arc<Scenario> {
    Arc::new(Scenario::read(&text("light.toml"), "light").expect("a scenario"))
}

fn run_until(world: &mut World, end: Instant) {
    while world.next_at().is_some_and(|at| at <= end) {
        world.step();
    }
}

fn hashes(seed: u64) -> (u64, u64) {
    let mut world = World::new(light(), seed);
    run_until(&mut world, Instant::ZERO + Duration::from_secs(8));
    (world.trace_hash(), world.state_hash())
}

#[test]
fn worlds_are_identical_for_the_same_seed_and_differ_across_seeds() {
    let (trace, state) = hashes(42);
    assert_eq!(hashes(42), (trace, state));
    let (other_trace, other_state) = hashes(43);
    assert_ne!(other_trace, trace);
    assert_ne!(other_state, state);
}

/// Clones the world at an awkward moment: a storage job is in progress, frames and syncs are in flight, and the network
/// is partitioned.
#[test]
fn a_clone_taken_during_a_job_and_a_partition_behaves_like_the_original() {
    let mut world = World::new(small(), 42);
    while world.jobs() == 0 || world.network().is_whole() {
        world.step().expect("a job runs during the partition");
    }
    let mut clone = world.clone();
    assert_eq!(clone.state_hash(), world.state_hash());
    // Running the original first must not affect the clone.
    let before = clone.state_hash();
    let end = Instant::ZERO + Duration::from_secs(12);
    run_until(&mut world, end);
    assert_eq!(clone.state_hash(), before);
    run_until(&mut clone, end);
    assert_eq!(clone.trace_hash(), world.trace_hash());
    assert_eq!(clone.state_hash(), world.state_hash());
}

#[test]
fn healed_copies_do_not_change_a_run() {
    let text = text("light.toml");
    let ended = |every: &str| {
        let text = text.replace("[storage]", &format!("heal_every = \"{every}\"\n[storage]"));
        run::run(Arc::new(Scenario::read(&text, "light").expect("a scenario")), 42, false, &mut |_| {})
    };
    let (often, never) = (ended("1s"), ended("0s"));
    assert_eq!((often.verdict, never.verdict), (Verdict::Pass, Verdict::Pass), "{:?}", often.reasons);
    assert!(often.heals.effort().0 >= 9 && often.heals.effort().1 > 0, "{:?}", often.heals);
    assert_eq!(never.heals.effort(), (0, 0));
    assert_eq!(often.world.trace_hash(), never.world.trace_hash());
    assert_eq!(often.state_hash(), never.state_hash());
}

#[test]
fn a_full_run_passes_and_is_deterministic() {
    let ended = run::run(light(), 42, true, &mut |_| {});
    assert_eq!(ended.verdict, Verdict::Pass, "{:?}", ended.reasons);
    for name in ["nodes", "durable", "held", "provenance", "recency", "converge", "hints"] {
        assert!(
            ended.checks.iter().any(|check| check.name == name && check.ok),
            "{name}: {:?}",
            ended.checks
        );
    }
}

#[test]
fn adding_clients_does_not_affect_the_existing_ones() {
    let first_of_client_0 = |count: u32| {
        let mut scenario = Scenario::clone(&small());
        scenario.clients[0].count = count;
        let mut world = World::new(Arc::new(scenario), 42);
        run_until(&mut world, Instant::ZERO + Duration::from_secs(3));
        let of_0 = world.history().iter().find(|operation| operation.client == 0).cloned().expect("one");
        (of_0.kind, of_0.key, of_0.value, of_0.node, of_0.start)
    };
    assert_eq!(first_of_client_0(1), first_of_client_0(4));
}

/// With R = W = 1, a client that switches nodes needs a session to guarantee read-your-writes.
#[test]
fn clients_with_sessions_see_their_own_writes() {
    let judged = |sessions| {
        let mut scenario = Scenario::clone(&small());
        scenario.nodes.iter_mut().for_each(|node| {
            (node.consistency.r, node.consistency.w) = (Level::One, Level::One);
        });
        scenario.clients[0].sessions = sessions;
        scenario.clients[0].keys = 4;
        let mut world = World::new(Arc::new(scenario), 42);
        run_until(&mut world, Instant::ZERO + Duration::from_secs(7));
        let cluster = world.scenario().nodes[0].cluster;
        let guarantees = [Guarantee::ReadYourWrites, Guarantee::MonotonicReads];
        guarantees.map(|guarantee| judge(guarantee, cluster, world.history()).held)
    };
    assert_eq!(judged(false), [Held::Broken, Held::Broken]);
    assert_eq!(judged(true), [Held::Holds, Held::Holds]);
}

/// Each client group runs at its own rate, and clients are numbered consecutively across all groups.
#[test]
fn client_groups_run_independently() {
    let text = text("small.toml");
    let groups = "[[clients]]\ncount = 2\nrate = 50\nmix = { get = 1 }\n\n[[clients]]\nmix = { put = 1 }";
    let scenario = Scenario::read(&text.replacen("[clients]", groups, 1), "groups").expect("two groups");
    assert_eq!(scenario.clients.len(), 2);
    let mut world = World::new(Arc::new(scenario), 42);
    run_until(&mut world, Instant::ZERO + Duration::from_secs(10));
    let of = |kind| world.history().iter().filter(move |operation| operation.kind == kind);
    assert!(of(Kind::Get).all(|one| one.client < 2) && of(Kind::Put).all(|one| (2..6).contains(&one.client)));
    // Seven seconds at 50 reads per second gives a mean of 350 reads and a standard deviation of 19.
    let gets = of(Kind::Get).count();
    assert!((290..410).contains(&gets), "{gets}");
    assert!(of(Kind::Put).count() > 500 && of(Kind::Get).any(|one| one.due < one.start));
}
