//! Checks that rehearsals leave the world alone, and that they notice a disk that has lost something.

use std::format;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::state_hash;
use crate::base::id::NodeId;
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::clock::Clock;
use crate::causal::dot::Actor;
use crate::causal::siblings::Siblings;
use crate::node::listing::KeyPage;
use crate::node::message::{Held, Message};
use crate::quorum::write::Ack;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::rehearsal::obligations::{Obligations, Owed, PREFIX};
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::judge::remains;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;

fn simulation(rehearse: &str, millis: u64) -> Simulation {
    let text = format!(
        "[cluster]\nnodes = 4\ngossip_every = '100ms'\n[run]\nduration = '5s'\nrehearse = '{rehearse}'\n\
         [clients]\ncount = 2\nkeys = 9\nstart = '1s'\nmix = {{ put = 1 }}"
    );
    let mut simulation = Simulation::new(Scenario::read(&text, "test").expect("a valid scenario").into(), 7);
    simulation.run_until(Instant::ZERO + Duration::from_millis(millis));
    simulation
}

fn failure(result: Result<(), Cut>) -> Option<&'static str> {
    if let Err(Cut::Failed(kind, _)) = result { Some(kind) } else { None }
}

#[test]
fn a_correct_node_passes_and_the_world_is_unaffected() {
    let (with, without) = (simulation("100%", 1_500), simulation("0%", 1_500));
    let rehearsals = &with.judge.rehearsals;
    assert!(rehearsals.finding.is_none() && rehearsals.completed >= 10, "{rehearsals:?}");
    assert!(!rehearsals.challenges.is_empty() && without.judge.rehearsals.challenges().is_none());
    assert_eq!(without.judge.rehearsals.check(), None);
    assert_eq!(state_hash(&with.world.hosts()), state_hash(&without.world.hosts()));
}

#[test]
fn an_earlier_state_of_a_node_does_not_meet_its_later_obligations() {
    let [earlier, later] = [1_200, 1_500].map(|millis| simulation("0%", millis).world);
    let keys: Vec<Bytes> = later.history().iter().map(|it| it.key.clone()).collect();
    let mut obligations = Obligations::of(&later.hosts()[0], &keys).expect("the node has a layout");
    let check = |world: &World| {
        failure(obligations.check_disk(&mut remains::after_power_loss(&world.hosts()[0]).expect("a store")))
    };
    assert_eq!((check(&earlier), check(&later)), (Some("lost"), None));
    let node = earlier.hosts()[0].node.as_ref().expect("the node is running");
    assert_eq!(failure(obligations.started(node)), Some("forgotten"));
}

#[test]
fn a_node_may_refuse_to_answer_but_must_not_deny_what_it_has_acknowledged() {
    let mut obligations = Obligations::of(&simulation("0%", 1_000).world.hosts()[0], &[]).expect("a layout");
    let mut siblings = Siblings::default();
    siblings.write(Actor::of_life(NodeId(2), 1), &Clock::EMPTY, WallTime(1), Some("v".into()));
    let op = obligations.impose(PREFIX.into(), Owed::Data(siblings.into())).op().expect("a request");
    for (ack, questions) in [(None, 0), (Some(Ack::OnDisk), 2)] {
        assert_eq!(obligations.hear(&Message::Stored { op, ack, beside: None }), Ok(()));
        assert_eq!(obligations.questions().len(), questions);
    }
    let page = Some(KeyPage { entries: Vec::new(), next: None }.into());
    for (answer, expected) in [
        (Message::Fetched { op, held: Held::Refused }, None),
        (Message::Fetched { op, held: Held::Siblings(Arc::default()) }, Some("lost")),
        (Message::Listed { op, page: None }, None),
        (Message::Listed { op, page }, Some("denied")),
    ] {
        assert_eq!(failure(obligations.hear(&answer)), expected);
    }
}
