//! Tests for concurrent writes, contexts and deletes.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::time::Duration;
use kvsim::node::fact::Fact;
use kvsim::node::request::{Command, Options, Outcome, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, get, put, put_with};

/// Returns a cluster in which a key was written on both sides of a partition that has since healed.
fn with_siblings() -> (Table, Vec<u64>) {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("cart");
    table.partition(&[replicas[2]]);
    assert_matches!(table.put(replicas[0], "cart", "milk"), Some(Outcome::Written { .. }));
    table.request(replicas[2], at(put("cart", "eggs"), Level::One));
    table.heal();
    table.advance(Duration::from_secs(5));
    (table, replicas)
}

#[test]
fn concurrent_writes_are_both_kept_until_a_write_with_a_context_replaces_them() {
    let (mut table, replicas) = with_siblings();
    let (mut values, context) = table.get(replicas[1], "cart");
    values.sort();
    assert_eq!(values, ["eggs", "milk"]);
    assert!(table.count(Fact::SiblingsRead) > 0);
    table.request(replicas[1], put_with("cart", "milk and eggs", Some(context)));
    assert_eq!(table.get(replicas[2], "cart").0, ["milk and eggs"]);
}

#[test]
fn a_write_without_a_context_replaces_every_sibling() {
    let (mut table, replicas) = with_siblings();
    table.put(replicas[0], "cart", "bread");
    assert_eq!(table.get(replicas[1], "cart").0, ["bread"]);
}

#[test]
fn a_write_takes_a_second_round_only_if_its_coordinator_missed_an_earlier_write() {
    let mut table = Table::new(3);
    table.partition(&[3]);
    let first = table.put(1, "cart", "milk");
    assert_matches!(first, Some(Outcome::Written { rounds: 1, .. }));
    table.heal();
    let second = table.put(3, "cart", "bread");
    assert_matches!(second, Some(Outcome::Written { rounds: 2, .. }));
}

/// A write that leaves no siblings must not emit `SiblingCreated`, because simulation reports count this fact and
/// scenarios can require it.
#[test]
fn a_write_emits_sibling_created_only_if_it_leaves_siblings() {
    let mut table = Table::new(3);
    table.put(1, "cart", "milk");
    table.put(1, "cart", "bread");
    assert_eq!(table.count(Fact::SiblingCreated), 0);
    table.request(1, put_with("cart", "eggs", Some(Bytes::default())));
    assert_eq!(table.count(Fact::SiblingCreated), 1);
}

#[test]
fn a_write_with_an_empty_context_replaces_nothing() {
    let (mut table, replicas) = with_siblings();
    table.request(replicas[0], put_with("cart", "bread", Some(Bytes::default())));
    assert_eq!(table.get(replicas[1], "cart").0.len(), 3);
}

/// A write's context covers the write itself and whatever its client had already seen, but no other siblings.
/// Otherwise, the client's next write would discard values that the client never saw.
#[test]
fn a_write_context_does_not_cover_unseen_siblings() {
    let mut table = Table::new(3);
    table.request(1, put_with("key", "theirs", Some(Bytes::default())));
    let mut context = Bytes::default();
    for round in 0..5 {
        let outcome = table.request(1, put_with("key", &format!("mine {round}"), Some(context)));
        let Some(Outcome::Written { context: next, .. }) = outcome else { panic!("{outcome:?}") };
        context = next;
        let (mut values, _) = table.get(2, "key");
        values.sort();
        assert_eq!(values, [format!("mine {round}"), "theirs".into()]);
    }
}

#[test]
fn a_deleted_key_stays_deleted_when_a_stale_replica_returns() {
    let mut table = Table::new(3);
    table.put(1, "key", "value");
    table.partition(&[3]);
    let (_, context) = table.get(1, "key");
    let command = Command::Delete { context: Some(context) };
    table.request(1, Request { key: Bytes::from("key"), command, options: Options::default(), id: None });
    table.heal();
    table.advance(Duration::from_secs(8));
    for node in 1..=3 {
        assert!(table.get(node, "key").0.is_empty());
        let one = table.request(node, at(get("key"), Level::One));
        assert_matches!(one, Some(Outcome::Found { values, .. }) if values.is_empty(), "at n{node}");
    }
}

/// A client that can handle only one value uses the first sibling, so every node must return the same value first.
#[test]
fn every_node_returns_the_last_written_sibling_first() {
    let (mut table, replicas) = with_siblings();
    for &node in &replicas {
        assert_eq!(table.get(node, "cart").0, ["eggs", "milk"], "at n{node}");
    }
    table.request(replicas[0], put_with("cart", "bread", Some(Bytes::default())));
    for &node in &replicas {
        assert_eq!(table.get(node, "cart").0, ["bread", "eggs", "milk"], "at n{node}");
    }
}

/// The delete replaces only the newest sibling, and takes its place.
#[test]
fn a_read_reports_whether_the_last_write_was_a_delete() {
    let (mut table, replicas) = with_siblings();
    let found = |table: &mut Table| match table.request(replicas[1], get("cart")) {
        Some(Outcome::Found { values, is_deleted, .. }) => (values.len(), is_deleted),
        other => panic!("{other:?}"),
    };
    assert_eq!(found(&mut table), (2, false));
    let written = table.request(replicas[0], put_with("cart", "butter", Some(Bytes::default())));
    let Some(Outcome::Written { context, .. }) = written else { panic!("{written:?}") };
    table
        .request(replicas[0], Request { command: Command::Delete { context: Some(context) }, ..get("cart") });
    assert_eq!(found(&mut table), (2, true));
    table.request(replicas[0], put_with("cart", "bread", Some(Bytes::default())));
    assert_eq!(found(&mut table), (3, false));
}

fn stamps(table: &mut Table, node: u64) -> Vec<u64> {
    table.peek(node, "key").versions().iter().map(|version| version.stamp.0).collect()
}

/// Nodes adopt timestamps that are slightly ahead of their own clocks, so that timestamps follow causality. If nodes
/// adopted every future timestamp, a single broken clock would permanently skew every node's timestamps.
#[test]
fn a_timestamp_far_in_the_future_does_not_advance_other_clocks() {
    let mut table = Table::new(3);
    table.ahead.insert(1, Duration::from_millis(900));
    table.put(1, "key", "ahead");
    table.put(2, "key", "after");
    assert_eq!(
        stamps(&mut table, 2),
        [table.now.0 + 900_000_001],
        "the timestamp should be later than that of the replaced value"
    );
    assert_eq!(table.count(Fact::StampRefused), 0);
    table.advance(Duration::from_secs(5));
    table.ahead.insert(1, Duration::from_secs(3600));
    table.put(1, "key", "far ahead");
    table.put(2, "key", "after that");
    assert_eq!(stamps(&mut table, 2), [table.now.0]);
    assert_eq!(table.get(3, "key").0, ["after that"], "causality should override timestamps");
    assert_eq!(table.count(Fact::StampRefused), 1);
    table.ahead.clear();
    table.put(1, "key", "put right");
    assert_eq!(stamps(&mut table, 1), [table.now.0 + 1], "the node should ignore its own future timestamp");
}
