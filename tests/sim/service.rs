//! Tests for the checks that a recovered cluster serves clients again and comes to rest.

use kvsim::base::time::{Duration, Instant};
use kvsim::node::message::Message;
use kvsim::sim::drive::service::{check, is_unsafe};
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::drive::{rest, run};
use kvsim::sim::judge::activity::Activity;
use kvsim::sim::judge::status;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::world::event::Event;
use std::sync::Arc;

fn started(clients: &str) -> Simulation {
    let text = format!(
        "[cluster]\nnodes = 3\n[run]\nduration = \"2s\"\n[clients]\ncount = 2\nstart = \"1s\"\n{clients}"
    );
    let scenario = Scenario::read(&text, "service").expect("a scenario");
    Simulation::new(Arc::new(scenario), 1)
}

fn recovered(clients: &str) -> Simulation {
    let mut simulation = started(clients);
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
fn a_register_that_has_gone_back_to_an_older_value_is_detected() {
    let mut simulation = started("mix = { strong = 1 }");
    simulation.run_until(Instant::ZERO + Duration::from_millis(1_200));
    let old: Vec<_> = simulation.world.hosts().iter().map(|host| host.disk.clone()).collect();
    simulation.run_until(Instant::ZERO + Duration::from_secs(10));
    for (node, disk) in old.into_iter().enumerate() {
        simulation.world.host_mut(node).disk = disk;
        simulation.world.reboot_next(node);
    }
    let check = check(&mut simulation);
    assert!(is_unsafe(&check), "{check:?}");
}

#[test]
fn a_node_that_rejects_every_request_is_detected() {
    let mut simulation = recovered("");
    simulation.world.host_mut(1).stop();
    let check = check(&mut simulation);
    assert!(!check.ok && check.detail.contains("no read through n2") && check.count == 2, "{check:?}");
}

#[test]
fn work_that_never_ends_is_detected() {
    let mut simulation = recovered("think = { min = '1s', max = '2s' }");
    assert!(rest::check(&mut simulation).is_some_and(|check| check.ok));
    let mut endless = simulation.world.scenario().clients[0].clone();
    endless.stop += Duration::from_secs(3600);
    simulation.world.employ(endless);
    let check = rest::check(&mut simulation).expect("the cluster is small");
    assert!(check.findings.iter().any(|finding| finding.kind == "endless-work"), "{check:?}");
}

#[test]
fn a_busy_loop_and_a_storm_are_detected() {
    let Simulation { world, judge } = recovered("think = { min = '1s', max = '2s' }");
    for event in [Event::Wake { node: 1, boot: 1 }, Event::Synced { node: 1, boot: 1, sync: 0 }] {
        let mut activity = Activity::new(&world, world.now() + Duration::from_secs(1));
        (0..100).for_each(|_| activity.count(&event));
        assert_eq!(activity.excess().map(|finding| finding.kind), Some("busy-loop"));
    }
    let mut spending = judge.spending().clone();
    assert!(spending.check(&world).ok);
    (0..5_000).for_each(|_| spending.note(&Message::LayoutWanted, 1));
    assert!(!spending.check(&world).ok);
}

#[test]
fn a_status_that_shows_a_dead_node_as_up_is_detected() {
    let mut simulation = recovered("");
    assert!(status::first_error(&simulation.world).is_none());
    simulation.world.host_mut(1).stop();
    let error = status::first_error(&simulation.world).expect("no node has noticed yet");
    assert_eq!(error.text, "the status of n1 wrongly says that n2 is up");
}

#[test]
fn a_healthy_cluster_serves_even_if_the_keys_of_the_check_are_strong() {
    for prefix in ["k", "k1"] {
        let text = format!(
            "[cluster]\nnodes = 3\nstrong = ['{prefix}']\n[run]\nduration = '3s'\n[clients]\ncount = 1"
        );
        let scenario = Arc::new(Scenario::read(&text, "service").expect("a valid file"));
        let ended = run::run(scenario, 1, false, &mut |_| {});
        assert!(ended.reasons.is_empty(), "{prefix}: {:?}", ended.reasons);
    }
}
