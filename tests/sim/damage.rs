//! These tests flip bits in nodes' tables while clients send requests. The cluster must repair the tables.

use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::disk::{Disk, FileKind};
use kvsim::node::fact::Fact;
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::judge::check;
use kvsim::sim::judge::inspect::Inspect;
use kvsim::sim::judge::probe::probe;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::world::World;

fn count(world: &World, fact: Fact) -> u64 {
    world.facts().find(|(name, _)| *name == fact).expect("every fact is counted").1
}

/// Flips one bit in the data section of each of a node's tables. Returns the number of tables.
fn rot(world: &mut World, node: usize) -> usize {
    let disk = &mut world.host_mut(node).disk;
    let files = disk.list().expect("the disk works").into_iter().filter(|file| file.kind == FileKind::Table);
    files.filter(|&file| disk.flip_bit(file, 1600)).collect::<Vec<_>>().len()
}

/// Runs a simulation and flips bits in the tables of `nodes` while clients write and the network drops frames.
fn run_with_rot(nodes: &[usize], seed: u64) -> Simulation {
    let text = std::fs::read_to_string(crate::file("small.toml")).expect("the scenario exists");
    let mut scenario = Scenario::read(&text, "small").expect("a scenario");
    // Remove the partition, which would otherwise cut off two of the nodes.
    scenario.faults.remove(0);
    for node in &mut scenario.nodes {
        (node.storage.cache_bytes, node.scrub_every) = (0, Duration::from_millis(100));
    }
    let second = |seconds| Instant::ZERO + Duration::from_secs(seconds);
    let mut simulation = Simulation::new(Arc::new(scenario), seed);
    simulation.run_until(second(5));
    while simulation.world.hosts()[1].is_up() {
        simulation.step();
    }
    for &node in nodes {
        assert!(rot(&mut simulation.world, node) > 0);
    }
    simulation.run_until(second(9));
    assert!(count(&simulation.world, Fact::DamageFound) > 0, "seed {seed}");
    simulation.run_until(second(30));
    assert!(count(&simulation.world, Fact::DamageRefetched) > 0, "seed {seed}");
    assert!(count(&simulation.world, Fact::DamageRepaired) > 0, "seed {seed}");
    for host in simulation.world.hosts() {
        let node = host.node.as_ref().expect("every node runs");
        assert_eq!(node.damaged_tables(), 0, "seed {seed}");
    }
    simulation
}

#[test]
fn replicas_repair_the_tables_of_a_node_under_load() {
    for seed in 42..=if cfg!(debug_assertions) { 42 } else { 43 } {
        let Simulation { world, judge } = run_with_rot(&[1], seed);
        let (probe, mut ghost) = (probe(&world), judge.ghost().clone());
        // The bits were flipped directly rather than by a fault, so the judge is unaware of the damage.
        ghost.note_bad_disk(1);
        let mut checks =
            check::safety(world.scenario(), &judge.history(&world), &probe, judge.violations(), &ghost);
        checks.extend(check::liveness(world.scenario(), &probe));
        let broken: Vec<_> = checks.iter().filter(|check| !check.ok).collect();
        assert!(broken.is_empty(), "seed {seed}: {broken:?}");
        assert_eq!(count(&world, Fact::DamageShared), 0);
    }
}

/// Each of the two nodes asks the other for a copy of the damaged data. Data may be lost in this test, because no fault
/// budget limits the damage.
#[test]
fn two_nodes_with_damage_in_the_same_range_do_not_wait_for_each_other() {
    let world = run_with_rot(&[1, 2], 42).world;
    assert!(count(&world, Fact::DamageShared) > 0);
    let recovery = check::liveness(world.scenario(), &probe(&world));
    assert!(recovery.iter().all(|check| check.ok), "{recovery:?}");
}
