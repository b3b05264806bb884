//! Tests for read repair and the Merkle exchange.

use kvsim::base::time::Duration;
use kvsim::node::fact::Fact;
use kvsim::node::message::Message;

use crate::table::{Table, put, strict};

/// Returns a cluster with hints disabled, so that a replica receives missed writes only through repair.
fn without_hints(nodes: u64) -> Table {
    Table::with(nodes, |config| config.limits.hints_bytes_max = 0)
}

/// Returns a cluster in which one replica has missed a write and no node holds a hint. Also returns an up-to-date
/// replica and the stale one.
fn with_a_stale_replica() -> (Table, u64, u64) {
    let mut table = without_hints(5);
    let (replicas, _) = table.replicas("key");
    let (here, away) = (replicas[0], replicas[2]);
    table.put(here, "key", "old");
    table.partition(&[away]);
    assert!(table.request(here, strict(put("key", "new"))).is_some());
    table.heal();
    assert_ne!(table.peek(away, "key"), table.peek(here, "key"));
    (table, here, away)
}

#[test]
fn a_read_repairs_a_stale_replica() {
    let (mut table, here, away) = with_a_stale_replica();
    let reader = table.replicas("key").1[0];
    assert_eq!(table.get(reader, "key").0, ["new"]);
    table.deliver();
    assert_eq!(table.peek(away, "key"), table.peek(here, "key"));
    assert!(table.count(Fact::ReadRepaired) >= 1);
}

/// Two replicas that agree on an old value do not outvote a replica that has a newer value.
#[test]
fn repair_follows_causality_rather_than_the_majority() {
    let mut table = without_hints(3);
    let (replicas, _) = table.replicas("key");
    table.put(replicas[0], "key", "old");
    table.partition(&[replicas[0]]);
    table.ask(replicas[0], strict(put("key", "new")));
    table.heal();
    assert_eq!(table.get(replicas[1], "key").0, ["new"]);
    table.deliver();
    for node in replicas {
        assert_eq!(table.peek(node, "key").versions()[0].value.as_deref(), Some(&b"new"[..]), "n{node}");
    }
}

#[test]
fn a_merkle_exchange_repairs_keys_that_no_client_reads() {
    let (mut table, here, away) = with_a_stale_replica();
    table.advance(Duration::from_secs(20));
    assert_eq!(table.peek(away, "key"), table.peek(here, "key"));
    assert_eq!(table.count(Fact::ReadRepaired), 0);
    assert!(table.count(Fact::Repaired) >= 1);
}

/// A Merkle leaf whose keys do not fit in one page is compared page by page. Likewise, each message lists the
/// leaves of only some of the slots.
#[test]
fn an_exchange_that_hits_its_limits_continues_until_all_keys_are_repaired() {
    let mut table = Table::with(3, |config| {
        config.limits.exchange_keys = 1;
        config.limits.exchange_slots = 8;
        config.limits.hints_bytes_max = 0;
    });
    table.partition(&[3]);
    let keys = (0..60).map(|number| match number {
        0..40 => format!("{{key}}{number}"),
        _ => format!("key{number}"),
    });
    let keys: Vec<String> = keys.collect();
    for key in &keys {
        assert!(table.request(1, strict(put(key, "value"))).is_some());
    }
    table.heal();
    table.advance(Duration::from_secs(30));
    assert!(table.count(Fact::LeafContinued) > 0 && table.count(Fact::ExchangeFull) > 0);
    assert!(keys.iter().all(|key| !table.peek(3, key).is_empty()));
}

/// Returns a cluster and the keys for which node 3 has missed writes. The keys span about 25 batches of slots.
fn far_behind() -> (Table, Vec<String>) {
    let mut table =
        Table::with(3, |config| (config.limits.exchange_slots, config.limits.hints_bytes_max) = (8, 0));
    table.partition(&[3]);
    let keys = table.fill(200, "value");
    table.heal();
    (table, keys)
}

fn missing(table: &mut Table, keys: &[String]) -> usize {
    keys.iter().filter(|key| table.peek(3, key).is_empty()).count()
}

#[test]
fn a_large_repair_does_not_wait_for_later_rounds() {
    let (mut table, keys) = far_behind();
    table.advance(Duration::from_secs(1));
    assert_eq!(missing(&mut table, &keys), 0);
    assert!((20..30).contains(&table.count(Fact::ExchangeContinued)));
}

#[test]
fn a_node_with_a_full_disk_receives_only_one_batch_per_comparison() {
    let (mut table, _) = far_behind();
    let disk = table.disks.get_mut(&3).expect("a disk");
    disk.set_capacity(Some(0));
    table.advance(Duration::from_secs(3));
    assert!(table.count(Fact::DiskFull) > 0);
    table.facts.clear();
    table.advance(Duration::from_secs(5));
    assert!(table.count(Fact::ExchangeFull) > 0 && table.count(Fact::ExchangeContinued) == 0);
}

/// The cost of an exchange depends on how much the replicas differ. When they are in sync, each replica sends one
/// message per round.
#[test]
fn replicas_that_agree_send_one_message_per_round() {
    let mut table = Table::new(3);
    for key in 0..200 {
        table.put(1, &format!("key{key}"), "value");
    }
    table.advance(Duration::from_secs(10));
    table.delivered.clear();
    table.facts.clear();
    table.advance(Duration::from_secs(10));
    let exchanges = table.delivered.iter().filter(|sent| matches!(sent.2, Message::Exchange(_))).count();
    assert!((25..=35).contains(&exchanges), "three nodes sent {exchanges} messages in ten rounds");
    assert_eq!(table.count(Fact::ExchangeDiffered), 0);
}

#[test]
fn a_merkle_exchange_sends_only_the_key_that_differs() {
    let mut table = without_hints(3);
    for key in 0..200 {
        table.put(1, &format!("key{key}"), "value");
    }
    table.partition(&[3]);
    table.request(1, strict(put("key7", "new")));
    table.heal();
    table.delivered.clear();
    table.advance(Duration::from_secs(10));
    let stores = table.delivered.iter().filter(|sent| matches!(sent.2, Message::Store { .. })).count();
    assert!((1..=4).contains(&stores), "repairing one key took {stores} `Store` messages");
    let reader = table.get(3, "key7").0;
    assert_eq!(reader, ["new"]);
}
