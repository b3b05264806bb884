//! Tests for transfers: a new replica receives all of its data exactly once.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::{Command, Request};
use kvsim::repair::exchange::Exchange;

use crate::table::{Table, get};

const NEVER: Duration = Duration::from_secs(1_000_000);

/// Returns the number of entries delivered by transfers.
fn transferred(table: &Table) -> usize {
    let entries = table.delivered.iter().map(|(_, _, message)| match message {
        Message::Exchange(exchange) => match &**exchange {
            Exchange::TransferredWithFloor { page, .. } => page.content.entries.len(),
            _ => 0,
        },
        _ => 0,
    });
    entries.sum()
}

#[test]
fn a_new_member_receives_each_of_its_keys_once() {
    let mut table = Table::with(4, |config| {
        config.exchange_every = NEVER;
        (config.limits.refetch_entries, config.limits.transfer_roots) = (7, 4);
    });
    let mut keys = table.fill(300, "v");
    table.add(5);
    table.advance(Duration::from_secs(10));
    assert_eq!(table.members(1), Some(vec![1, 2, 3, 4, 5]));
    keys.retain(|key| table.replicas(key).0.contains(&5));
    assert!(keys.iter().all(|key| !table.peek(5, key).is_empty()));
    assert_eq!(transferred(&table), keys.len());
}

#[test]
fn a_new_member_receives_the_writes_that_its_first_source_lacks() {
    let mut table =
        Table::with(3, |config| (config.exchange_every, config.limits.hints_bytes_max) = (NEVER, 0));
    table.fill(60, "old");
    table.partition(&[3]);
    let mut keys = table.fill(60, "new");
    table.advance(Duration::from_secs(3));
    table.heal();
    table.add(4);
    table.advance(Duration::from_secs(10));
    keys.retain(|key| table.replicas(key).0.contains(&4));
    assert!(keys.iter().any(|key| table.peek(3, key) != table.peek(1, key)));
    assert!(keys.iter().all(|key| table.peek(4, key) == table.peek(1, key)));
}

/// Returns a cluster that has swept the keys `k` and `strong:k`. The cluster runs no more sweeps, so a transfer is the
/// only way for a node to learn that these keys ever existed.
fn swept(nodes: u64) -> Table {
    let mut table = Table::with(nodes, |config| config.sweep_every = Duration::from_secs(2));
    table.advance(Duration::from_secs(70));
    for key in ["k", "strong:k"] {
        table.put(1, key, "v");
        table.request(1, Request { command: Command::Delete { context: None }, ..get(key) });
    }
    table.advance(Duration::from_secs(25));
    for node in 1..=nodes {
        assert!(table.peek(node, "k").is_empty() && table.peek(node, "strong:k").is_empty());
        let config = table.crash(node);
        table.boot(Config { sweep_every: Duration::ZERO, ..config }).expect("it starts");
    }
    table
}

#[test]
fn a_transfer_carries_the_floor_along_with_the_slots() {
    let mut table = swept(1);
    let contexts = |table: &mut Table, node| ["k", "strong:k"].map(|key| table.get(node, key).1);
    let before = contexts(&mut table, 1);
    for node in [2, 3] {
        table.add(node);
        table.advance(Duration::from_secs(6));
        table.step(node, Input::Order(Orders::of(NodeId(node - 1), Order::Leave)));
        table.advance(Duration::from_secs(6));
        assert_eq!(table.members(node), Some(vec![node]));
        let config = table.crash(node);
        table.boot(config).expect("it starts");
        assert_eq!(contexts(&mut table, node), before);
    }
}

#[test]
fn the_revision_of_a_swept_key_survives_the_replacement_of_every_disk() {
    let mut table = swept(2);
    let revision = table.get(1, "strong:k").1;
    for node in [2, 1] {
        table.crash(node);
        table.add(node);
        table.advance(Duration::from_secs(15));
    }
    assert_eq!(table.get(1, "strong:k").1, revision);
}

#[test]
fn a_node_with_a_new_disk_does_not_wait_for_a_member_declared_lost() {
    let mut table = Table::new(5);
    table.fill(20, "v");
    table.crash(4);
    table.crash(5);
    table.add(5);
    table.advance(Duration::from_secs(12));
    assert!(!table.nodes[&5].look().is_complete());
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::ForceLeave)));
    table.advance(Duration::from_secs(20));
    assert_eq!(table.members(5), Some(vec![1, 2, 3, 5]));
    assert!(table.nodes[&5].look().is_complete());
}

#[test]
fn a_remaining_replica_is_not_sent_the_data_that_it_already_has() {
    let mut table = Table::new(3);
    table.fill(30, "v");
    table.step(1, Input::Order(Orders { n: Some(1), ..Orders::default() }));
    table.advance(Duration::from_secs(6));
    assert_eq!(table.replicas("key").0.len(), 1, "the change must have ended");
    assert_eq!(transferred(&table), 0);
}
