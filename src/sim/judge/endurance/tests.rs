//! Each test harms a correct cluster behind the judge's back, so that the nodes seem to fail without a reason.

use std::sync::Arc;

use super::*;
use crate::base::sorted::OrderBy;
use crate::sim::drive::simulation::Simulation;
use crate::sim::scenario::Scenario;
use crate::sim::world::link_sets::links_between;

const SCENARIO: &str = "
    cluster = { nodes = 4, gossip_every = '200ms', exchange_every = '200ms', suspect_after = '1s' }
    run.duration = '13s'
    expect.endurance = '4s'
    clients = { count = 8, keys = 20, rate = 15, start = '1s', stop = '8s', mix = { put = 1 } }
    fault = [{ partition = { at = '1s', groups = [['n1'], ['n2']], partial = true } }]";

fn simulation(text: &str) -> Simulation {
    let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "endurance").expect("valid")), 1);
    simulation.run_until(Instant::ZERO + Duration::from_secs(2));
    simulation
}

fn kinds(mut simulation: Simulation) -> Vec<&'static str> {
    simulation.run_until(Instant::ZERO + simulation.world.scenario().duration);
    simulation.judge.endurance().expect("the check applies").findings.iter().map(|it| it.kind).collect()
}

fn with_hidden_cut(text: &str) -> Simulation {
    let mut simulation = simulation(text);
    let now = simulation.world.now();
    simulation.world.network.cut(0, &links_between(&[[3].into()], 4, false, false), now, None);
    simulation
}

#[test]
fn only_a_known_fault_excuses_a_failed_request() {
    assert_eq!(kinds(simulation(SCENARIO)), [""; 0]);
    assert!(kinds(with_hidden_cut(SCENARIO)).contains(&"unserved"));
}

#[test]
fn connected_members_must_deliver_their_hints() {
    assert!(kinds(with_hidden_cut(&SCENARIO.replace("'8s'", "'4s'"))).contains(&"hints-kept"));
}

#[test]
fn a_status_must_not_invent_a_fault() {
    assert!(kinds(with_hidden_cut(&SCENARIO.replace("'8s'", "'1001ms'"))).contains(&"wrong-status"));
}

#[test]
fn a_member_must_follow_the_right_clocks_of_a_majority() {
    let slow = "{ clock = { at = '1s', node = 'n4', offset = '-10m' } }";
    let text = SCENARIO.replace("'8s'", "'4s'").replace("fault = [", &format!("fault = [{slow}, "));
    assert_eq!(kinds(simulation(&text)), [""; 0]);
    let cut_first = text.replace("at = '1s', node", "at = '3s', node");
    assert!(kinds(with_hidden_cut(&cut_first)).contains(&"wrong-time"));
}

#[test]
fn a_run_that_ends_before_the_nodes_have_adapted_proves_nothing() {
    assert_eq!(kinds(simulation(&SCENARIO.replace("'4s'", "'20s'"))), [NOT_MEASURED]);
}

#[test]
fn a_node_between_two_sides_belongs_to_both() {
    let simulation = simulation(SCENARIO);
    let mut groups = Health::of(&simulation.world).groups(NodeId(3));
    groups.iter_mut().for_each(|group| group.order());
    assert_eq!(groups, [[1, 3, 4].map(NodeId), [2, 3, 4].map(NodeId)]);
}
