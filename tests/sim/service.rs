//! Tests for the check that a recovered cluster serves clients again.

use kvsim::base::time::{Duration, Instant};
use kvsim::sim::drive::service::check;
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::scenario::Scenario;
use std::sync::Arc;

fn recovered(clients: &str) -> Simulation {
    let text = format!(
        "[cluster]\nnodes = 3\n[run]\nduration = \"2s\"\n[clients]\ncount = 2\nstart = \"1s\"\n{clients}"
    );
    let scenario = Scenario::read(&text, "service").expect("a scenario");
    let mut simulation = Simulation::new(Arc::new(scenario), 1);
    simulation.run_until(Instant::ZERO + Duration::from_secs(10));
    simulation
}

#[test]
fn a_healthy_cluster_passes_and_the_original_world_is_unchanged() {
    let mut simulation = recovered("");
    let before = simulation.state_hash();
    let check = check(&mut simulation);
    assert!(check.ok, "{check:?}");
    assert_eq!(simulation.state_hash(), before);
}

#[test]
fn a_register_that_cannot_be_changed_is_detected() {
    let mut simulation = recovered("mix = { strong = 1 }");
    assert!(check(&mut simulation).ok);
    (1..3).for_each(|node| simulation.world.host_mut(node).stop());
    let check = check(&mut simulation);
    assert!(check.findings.iter().any(|finding| finding.kind == "register-stuck"), "{check:?}");
}

#[test]
fn a_node_that_rejects_every_request_is_detected() {
    let mut simulation = recovered("");
    simulation.world.host_mut(1).stop();
    let check = check(&mut simulation);
    assert!(!check.ok && check.detail.contains("no read through n2") && check.count == 2, "{check:?}");
}
