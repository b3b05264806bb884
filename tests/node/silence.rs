//! Tests with unresponsive replicas. Stand-ins take over long before the cluster declares these replicas down.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::node::fact::Fact;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::need::Knob;

use crate::table::{Table, get, put};

fn values(outcome: Option<&Outcome>) -> Option<Vec<&[u8]>> {
    match outcome {
        Some(Outcome::Found { values, .. }) => Some(values.iter().map(|found| &found.value[..]).collect()),
        _ => None,
    }
}

#[test]
fn silent_replicas_are_skipped_long_before_gossip_declares_them_down() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[1..]);
    let write = table.ask(replicas[0], put("key", "value"));
    table.advance(Duration::from_millis(200));
    let reply = table.replies.get(&write);
    let Some(Outcome::Written { acks, hints, durable: 1, .. }) = reply else { panic!("{reply:?}") };
    assert!(*acks >= 2 && acks - hints == 1, "{reply:?}");
    assert!(table.count(Fact::PassedOver) > 0);
    let read = table.ask(replicas[0], get("key"));
    table.advance(Duration::from_millis(200));
    assert_eq!(values(table.replies.get(&read)), Some(vec![&b"value"[..]]));
    // The coordinator now treats both replicas as silent, so subsequent requests do not wait for them at all.
    assert_matches!(table.put(replicas[0], "key", "newer"), Some(Outcome::Written { durable: 1, .. }));
    assert_eq!(table.get(replicas[0], "key").0, ["newer"]);
    assert_eq!(table.count(Fact::MemberDown), 0);
}

/// Each write goes through a different replica and fails to reach one of the other two. In some cases, no replica
/// receives all three writes. No hints are handed off between the writes.
#[test]
fn a_plain_write_replaces_all_earlier_writes_even_if_some_replicas_missed_them() {
    for nodes in [3, 5] {
        let start = Table::new(nodes);
        let (replicas, _) = start.replicas("key");
        for choice in 0..8usize {
            let mut table = start.clone();
            for turn in 0..3 {
                let missing = replicas[(turn + 1 + (choice >> turn & 1)) % 3];
                table.partition(&[missing]);
                let value = format!("value {turn}");
                let outcome = table.put(replicas[turn], "key", &value);
                assert_matches!(
                    outcome,
                    Some(Outcome::Written { .. }),
                    "{nodes} {choice} {turn}: {outcome:?}"
                );
                table.heal();
                for &node in &replicas {
                    let found = table.clone().get(node, "key").0;
                    assert_eq!(found, [value.as_str()], "{nodes} {choice} {turn}, at n{node}");
                }
            }
            table.advance(Duration::from_secs(10));
            assert_eq!(table.get(replicas[0], "key").0, ["value 2"], "{nodes} {choice}, after the hand-off");
        }
    }
}

/// Only stand-ins have the write, and they cannot reach the key's replicas. The node that coordinates the read can
/// reach both the stand-ins and the replicas.
#[test]
fn a_read_finds_a_write_that_exists_only_as_hints() {
    let mut table = Table::with(7, |config| config.exchange_every = Duration::from_secs(100_000));
    let (replicas, others) = table.replicas("key");
    table.partition(&replicas);
    table.advance(Duration::from_secs(8));
    let outcome = table.put(others[0], "key", "value");
    assert_matches!(outcome, Some(Outcome::Written { hints: 2.., durable: 0, .. }));
    let keeps = |node: &u64| table.nodes[node].look().status().hints > 0;
    let (keepers, free): (Vec<u64>, Vec<u64>) = others.iter().partition(|node| keeps(node));
    assert_eq!((keepers.len(), free.len()), (3, 1));
    table.heal();
    for (&keeper, &replica) in keepers.iter().flat_map(|keeper| replicas.iter().map(move |one| (keeper, one)))
    {
        table.cut.extend([(keeper, replica), (replica, keeper)]);
    }
    table.advance(Duration::from_secs(3));
    assert!(replicas.iter().all(|&replica| table.peek(replica, "key").is_empty()), "a hint was handed off");
    assert_eq!(table.get(free[0], "key").0, ["value"]);
    assert!(table.count(Fact::HintRead) > 0);
    let held = replicas.iter().filter(|&&replica| !table.peek(replica, "key").is_empty()).count();
    assert!(held >= 2, "the read must write the value back to a quorum so that later reads find it");
}

/// Only one node can stand in for the unreachable replicas, and the first frames between that node and the coordinator
/// are lost.
#[test]
fn a_request_to_the_only_stand_in_is_retried() {
    for request in [put("key", "newer"), get("key")] {
        let mut table = Table::new(5);
        let (replicas, others) = table.replicas("key");
        table.put(replicas[0], "key", "value");
        table.advance(Duration::from_millis(10));
        table.partition(&[replicas[0], others[0]]);
        let link = [(replicas[0], others[0]), (others[0], replicas[0])];
        table.cut.extend(link);
        let op = table.ask(replicas[0], request.clone());
        table.advance(Duration::from_millis(250));
        assert_eq!(table.replies.get(&op), None, "the request should wait for a second response");
        table.cut.retain(|one| !link.contains(one));
        table.advance(Duration::from_millis(400));
        let reply = table.replies.get(&op);
        assert_matches!(reply, Some(Outcome::Written { .. } | Outcome::Found { .. }));
    }
}

/// A replica responds to a read but becomes unreachable before it can store the value that the read found on another
/// replica.
#[test]
fn a_read_skips_a_replica_that_responds_but_does_not_store_the_result() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[1..]);
    table.put(replicas[0], "key", "value");
    table.heal();
    table.partition(&replicas[2..]);
    // A read of a different key shows the coordinator that the replica is responding again.
    let both = |key: &String| replicas[..2].iter().all(|node| table.replicas(key).0.contains(node));
    let other = (0..).map(|number| format!("key {number}")).find(both).expect("two nodes share many keys");
    table.get(replicas[0], &other);
    table.slow_disks.insert(replicas[1]);
    let read = table.ask(replicas[0], get("key"));
    table.deliver();
    assert!(table.count(Fact::ReadRepaired) > 0 && !table.replies.contains_key(&read));
    table.partition(&replicas[1..]);
    table.advance(Duration::from_millis(900));
    assert_eq!(values(table.replies.get(&read)), Some(vec![&b"value"[..]]));
}

/// A key may exist even though the stand-ins have no hints for it.
#[test]
fn a_read_that_reaches_no_replica_fails_instead_of_reporting_a_missing_key() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.put(replicas[0], "key", "value");
    table.advance(Duration::from_millis(10));
    table.partition(&others);
    let refused = |table: &mut Table| {
        let read = table.ask(others[0], get("key"));
        table.advance(Duration::from_secs(3));
        let reply = &table.replies[&read];
        let unavailable = Rejection::Unavailable { knob: Knob::R, usable: 0, needed: 1 };
        assert_eq!(*reply, Outcome::Rejected(unavailable));
    };
    refused(&mut table);
    table.advance(Duration::from_secs(8));
    assert!(table.count(Fact::MemberDown) > 0);
    refused(&mut table);
    // Once the stand-ins hold hints for the key, a read returns a value.
    table.put(others[0], "key", "newer");
    assert_eq!(table.get(others[1], "key").0, ["newer"]);
}

/// In a three-node cluster, no node can stand in for a replica, so a read spends up to a quarter of its timeout waiting
/// for the replicas.
#[test]
fn a_read_waits_for_briefly_paused_replicas_if_no_node_can_stand_in() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.put(replicas[0], "key", "value");
    table.advance(Duration::from_millis(10));
    replicas[1..].iter().for_each(|&node| table.put_to_sleep(node));
    let read = table.ask(replicas[0], get("key"));
    table.advance(Duration::from_millis(300));
    assert_eq!(table.replies.get(&read), None, "the read should wait for up to half a second");
    replicas[1..].iter().for_each(|&node| table.wake(node));
    assert_eq!(values(table.replies.get(&read)), Some(vec![&b"value"[..]]));
}

#[test]
fn a_node_that_resumes_does_not_coordinate_the_writes_that_timed_out_meanwhile() {
    let mut table = Table::new(4);
    let mut keys = table.fill(20, "first");
    keys.retain(|key| !table.replicas(key).0.contains(&1));
    table.put_to_sleep(3);
    keys.iter().for_each(|key| _ = table.ask(1, put(key, "timed out")));
    table.advance(Duration::from_secs(20));
    keys.iter().for_each(|key| assert_matches!(table.put(2, key, "last"), Some(Outcome::Written { .. })));
    table.wake(3);
    table.advance(Duration::from_secs(10));
    assert!(table.count(Fact::ForwardQuestioned) > 0, "no write was forwarded to the suspended node");
    keys.iter().for_each(|key| assert_eq!(table.get(2, key).0, ["last"]));
}

#[test]
fn forwarded_writes_succeed_right_after_all_nodes_have_restarted() {
    let mut table = Table::new(8);
    let keys = table.fill(10, "first");
    table.advance(Duration::from_secs(3));
    (1..=8).for_each(|node| table.end_syncs(node));
    let configs: Vec<_> = (1..=8).map(|node| table.crash(node)).collect();
    configs.into_iter().for_each(|config| table.boot(config).expect("the node restarts"));
    table.advance(Duration::from_millis(100));
    for (node, key) in (1..=8).flat_map(|node| keys.iter().map(move |key| (node, key))) {
        let outcome = table.put(node, key, "second");
        assert_matches!(outcome, Some(Outcome::Written { .. }), "n{node}, {key}: {outcome:?}");
    }
}
