//! Tests for writes to a key whose replicas are all unreachable. Another node coordinates these writes as a stand-in,
//! and the reachable nodes store hints for the replicas.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClusterId, RequestId};
use kvsim::base::time::Duration;
use kvsim::causal::clock::Clock;
use kvsim::causal::context;
use kvsim::causal::dot::Dot;
use kvsim::node::fact::Fact;
use kvsim::node::request::{Outcome, Rejection, Request};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::Level;

use crate::table::{CLUSTER, Table, at, put, put_with, strict};

/// Returns a five-node cluster, the replicas of "key", and the other two nodes, which are cut off from the replicas and
/// consider them down. Exchanges never run.
fn alone() -> (Table, Vec<u64>, Vec<u64>) {
    let mut table = Table::with(5, |config| config.exchange_every = Duration::from_secs(100_000));
    let (replicas, others) = table.replicas("key");
    cut_off(&mut table, &others);
    (table, replicas, others)
}

fn cut_off(table: &mut Table, others: &[u64]) {
    table.partition(others);
    table.advance(Duration::from_secs(8));
    // The two isolated nodes have usually exchanged accusations by now. If not, give them a few more seconds.
    let is_down = |table: &Table| others.iter().all(|node| table.nodes[node].look().down().count() == 3);
    for _ in 0..8 {
        if !is_down(table) {
            table.advance(Duration::from_secs(1));
        }
    }
    assert!(is_down(table), "two observers must be enough to declare a node down");
}

fn hints(table: &Table, nodes: &[u64]) -> Vec<u64> {
    nodes.iter().map(|node| table.nodes[node].look().status().hints).collect()
}

/// Heals the partition and waits until all hints have been handed off.
fn hand_over(table: &mut Table, others: &[u64]) {
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!(hints(table, others), [0, 0]);
}

/// Returns the dot and context of a write acknowledged only by stand-ins.
fn written(outcome: Option<Outcome>) -> (Dot, Bytes) {
    match outcome {
        Some(Outcome::Written { dot, context, durable: 0, acks, hints, .. }) if acks == hints => {
            (dot, context)
        }
        other => panic!("expected a write acknowledged only by stand-ins: {other:?}"),
    }
}

#[test]
fn a_stand_in_recognises_a_retry() {
    let (mut table, _, others) = alone();
    let request = Request { id: Some(RequestId { client: 9, number: 1 }), ..put("key", "value") };
    let [first, again] = [(); 2].map(|()| written(table.request(others[0], request.clone())).0);
    assert_eq!((again, table.count(Fact::RequestRepeated)), (first, 1));
}

#[test]
fn two_stand_ins_accept_a_write_when_no_replica_is_reachable() {
    let (mut table, replicas, others) = alone();
    let outcome = table.put(others[0], "key", "value");
    assert_matches!(outcome, Some(Outcome::Written { acks: 2, hints: 2, durable: 0, .. }));
    assert_eq!(
        hints(&table, &others),
        [2, 1],
        "each node should keep one hint, and the coordinator should also keep the third"
    );
    assert_eq!(table.count(Fact::StoodIn), 1);
    hand_over(&mut table, &others);
    for replica in replicas {
        assert_eq!(table.peek(replica, "key").versions().len(), 1, "n{replica}");
    }
    assert_eq!(table.get(others[1], "key").0, ["value"]);
}

/// The client decides whether its write must reach a replica's disk.
#[test]
fn a_write_that_requires_a_replica_is_rejected_when_none_is_reachable() {
    let (mut table, _, others) = alone();
    let unavailable =
        |knob, usable, needed| Some(Outcome::Rejected(Rejection::Unavailable { knob, usable, needed }));
    let one = table.request(others[0], strict(at(put("key", "value"), Level::One)));
    assert_eq!(one, unavailable(Knob::W, 0, 1));
    let mut floor = put("key", "value");
    floor.options.pw = Some(Level::Count(1));
    assert_eq!(table.request(others[0], floor), unavailable(Knob::Pw, 0, 1));
    let mut zoned = put("key", "value");
    zoned.options.zones = Some(1);
    assert_eq!(table.request(others[0], zoned), unavailable(Knob::Zones, 0, 1));
    let all = table.request(others[0], at(put("key", "value"), Level::All));
    assert_eq!(all, unavailable(Knob::W, 2, 3), "each stand-in should count as one replica");
    assert_eq!((hints(&table, &others), table.count(Fact::StoodIn)), (vec![0, 0], 0));
}

#[test]
fn a_reachable_replica_takes_precedence_over_a_stand_in() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    let outcome = table.put(others[0], "key", "value");
    assert_matches!(outcome, Some(Outcome::Written { durable: 1, .. }));
    assert_eq!(table.count(Fact::StoodIn), 0);
}

/// A coordinating stand-in derives dots from its own hints, so it acknowledges a write only after the write's hint is
/// on its disk.
#[test]
fn a_stand_in_acknowledges_a_write_only_once_its_own_hint_is_durable() {
    let (mut table, replicas, others) = alone();
    others.iter().for_each(|&node| assert!(table.slow_disks.insert(node)));
    let first = table.ask(others[0], at(put("key", "first"), Level::One));
    table.deliver();
    assert!(!table.replies.contains_key(&first), "the write was answered before it reached any disk");
    table.end_syncs(others[1]);
    assert!(!table.replies.contains_key(&first), "the coordinator should wait for its own hint to sync");
    table.end_syncs(others[0]);
    written(table.replies.get(&first).cloned());
    let second = table.ask(others[0], at(put("key", "second"), Level::One));
    table.deliver();
    table.end_syncs(others[0]);
    written(table.replies.get(&second).cloned());
    for &node in &others {
        table.slow_disks.remove(&node);
        let config = table.crash(node);
        table.boot(config).expect("it restarts");
    }
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["second"], "the write should survive the loss of one hint");
}

/// A new dot covers all earlier writes by its actor, including those that the stand-in has handed off.
#[test]
fn a_stand_in_keeps_its_actor_only_for_a_write_that_replaces_all_its_earlier_ones() {
    let (mut table, replicas, others) = alone();
    let (first, _) = written(table.put(others[0], "key", "first"));
    let (second, context) = written(table.put(others[0], "key", "second"));
    assert_eq!((first.actor, first.counter + 1), (second.actor, second.counter));
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["second"]);

    cut_off(&mut table, &others);
    let (third, _) = written(table.request(others[0], put_with("key", "third", Some(context))));
    assert_eq!((third.actor, third.counter), (second.actor, second.counter + 1));
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["third"]);

    cut_off(&mut table, &others);
    let (fourth, _) = written(table.put(others[0], "key", "fourth"));
    assert_eq!((fourth.actor, fourth.counter), (third.actor, third.counter + 1));
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["fourth"]);

    cut_off(&mut table, &others);
    let (fifth, _) = written(table.request(others[0], put_with("key", "fifth", Some(Default::default()))));
    assert_ne!(fifth.actor, fourth.actor, "an empty context replaces nothing");
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["fifth", "fourth"]);
    assert_eq!(table.count(Fact::ActorRenewed), 0, "an actor was renewed although no write was lost");
}

/// The two stand-ins take turns coordinating writes. Each learns of the previous write from the hints that one of them
/// holds.
#[test]
fn a_plain_write_at_one_stand_in_replaces_a_write_at_another() {
    let (mut table, replicas, others) = alone();
    written(table.put(others[0], "key", "first"));
    written(table.put(others[1], "key", "second"));
    written(table.put(others[0], "key", "third"));
    hand_over(&mut table, &others);
    for replica in replicas {
        assert_eq!(table.get(replica, "key").0, ["third"], "at n{replica}");
    }
}

/// A stand-in has forgotten the writes that it handed off, and a client's old context covers only the first of them. If
/// the stand-in resumed numbering from that context, two writes would share a dot and one would be lost.
#[test]
fn a_stand_in_never_reuses_a_dot_when_given_a_stale_context() {
    let (mut table, replicas, others) = alone();
    let (first, stale) = written(table.put(others[0], "key", "first"));
    let (second, _) = written(table.put(others[0], "key", "second"));
    hand_over(&mut table, &others);
    cut_off(&mut table, &others);
    let (third, _) = written(table.request(others[0], put_with("key", "third", Some(stale))));
    assert!(third != first && third != second, "{third} repeats {first} or {second}");
    hand_over(&mut table, &others);
    let values = table.get(replicas[0], "key").0;
    assert_eq!(values, ["third", "second"], "the unseen second write should survive");
}

/// After a restart, a stand-in has forgotten its most recent dots but still has its hints.
#[test]
fn a_restarted_stand_in_uses_a_new_actor_and_replaces_its_own_hints() {
    let (mut table, replicas, others) = alone();
    let (first, _) = written(table.put(others[0], "key", "first"));
    let config = table.crash(others[0]);
    table.boot(config).expect("it restarts");
    cut_off(&mut table, &others);
    let (second, _) = written(table.put(others[0], "key", "second"));
    assert_ne!(first.actor, second.actor);
    hand_over(&mut table, &others);
    assert_eq!(table.get(replicas[0], "key").0, ["second"]);
}

/// The forged counter arrives either in a context or in a hint from the other stand-in.
#[test]
fn a_stand_in_replaces_an_actor_that_a_forged_context_has_exhausted() {
    for (through, is_handed_off) in [(0, false), (1, false), (0, true)] {
        let (mut table, _, others) = alone();
        let (Dot { actor, .. }, _) = written(table.put(others[0], "key", "first"));
        if is_handed_off {
            hand_over(&mut table, &others);
            cut_off(&mut table, &others);
        }
        let mut forged = Clock::EMPTY;
        forged.claim(Dot { actor, counter: u64::MAX - (1 << 16) });
        let token = context::seal(ClusterId::of_name(CLUSTER), b"key", &forged);
        written(table.request(others[through], put_with("key", "forged", Some(token))));
        let [next, last] = ["next", "last"].map(|value| written(table.put(others[0], "key", value)).0.actor);
        assert!(next != actor && last == next, "the actor should be replaced once: {actor}, {next}, {last}");
    }
}
