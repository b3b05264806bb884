//! Tests for contexts that the coordinator cannot explain from its own copy of the key.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClusterId, NodeId};
use kvsim::base::time::Duration;
use kvsim::causal::clock::Clock;
use kvsim::causal::context;
use kvsim::causal::dot::{Actor, Dot};
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::input::Input;
use kvsim::node::request::{Command, Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;

use crate::table::{CLUSTER, Table, get, put_with};

/// More single dots than a coordinator accepts without having seen their writes.
const MANY: usize = 200;

fn open(token: &[u8]) -> Clock {
    context::open(ClusterId::of_name(CLUSTER), b"key", token).expect("a valid token")
}

fn put_forged(table: &mut Table, clock: &Clock) -> Option<Outcome> {
    let token = context::seal(ClusterId::of_name(CLUSTER), b"key", clock);
    table.request(1, put_with("key", "forged", Some(token)))
}

/// A client that never reads leaves a gap for the write that it has not seen, so each of its writes adds a single dot.
#[test]
fn a_stale_coordinator_fetches_the_writes_of_a_long_context() {
    let mut table = Table::new(3);
    table.partition(&[3]);
    table.put(1, "key", "theirs");
    let mut token = Bytes::default();
    for _ in 0..MANY {
        let outcome = table.request(1, put_with("key", "earlier", Some(token)));
        let Some(Outcome::Written { context, .. }) = outcome else { panic!("{outcome:?}") };
        token = context;
    }
    table.heal();
    assert!(open(&token).cloud().len() == MANY && table.peek(3, "key").is_empty());
    let outcome = table.request(3, put_with("key", "mine", Some(token)));
    assert_matches!(outcome, Some(Outcome::Written { .. }));
    let mut values = table.get(2, "key").0;
    values.sort();
    assert_eq!(values, ["mine", "theirs"]);
}

#[test]
fn a_long_context_is_rejected_if_no_replica_has_its_writes() {
    let mut table = Table::new(3);
    let last = Dot { actor: Actor::of_life(NodeId(9), 0), counter: 1_000 };
    let outcome = put_forged(&mut table, &Clock::of_run(last, MANY));
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Unseen)));
    assert!((1..=3).all(|node| table.peek(node, "key").is_empty()));
}

#[test]
fn a_context_with_a_floor_that_the_cluster_has_not_reached_is_rejected() {
    let mut table = Table::new(3);
    assert_eq!(put_forged(&mut table, &Clock::of_floor(8)), Some(Outcome::Rejected(Rejection::Context)));
    assert!((1..=3).all(|node| table.peek(node, "key").is_empty()));
}

/// The node must not take the write, because the members would treat it as deleted. The context is valid, though.
#[test]
fn a_node_that_the_sweeps_have_left_behind_does_not_blame_the_context() {
    for was_member in [false, true] {
        let mut table = Table::with(4, |config| {
            config.join = if config.node == Some(NodeId(4)) { Join::Spare } else { Join::Manual };
            (config.founders, config.sweep_every) = (3, Duration::from_secs(5));
            config.consistency.w = Level::One;
        });
        if was_member {
            table.step(1, Input::Order(Orders::of(NodeId(4), Order::Join)));
        }
        table.advance(Duration::from_secs(12));
        table.partition(&[4]);
        table.advance(Duration::from_secs(12));
        table.step(1, Input::Order(Orders::of(NodeId(4), Order::ForceLeave)));
        table.request(1, Request { command: Command::Delete { context: None }, ..get("other") });
        table.advance(Duration::from_secs(30));
        table.put(1, "key", "old");
        let (_, token) = table.get(1, "key");
        assert!(open(&token).floor() > 1, "a sweep should have ended");
        let write = put_with("key", "new", Some(token));
        let why = if was_member { Rejection::Unseen } else { Rejection::NO_COORDINATOR };
        assert_eq!(table.request(4, write.clone()), Some(Outcome::Rejected(why)));
        assert_matches!(table.request(2, write), Some(Outcome::Written { .. }));
    }
}
