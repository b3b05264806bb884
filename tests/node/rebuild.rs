//! Tests for nodes that have lost some of their own writes. If such a node reused those writes' dots, replicas would
//! mistake its new writes for the lost ones and drop acknowledged data. The `kv679` tests reproduce the cases that
//! Riak's developers found one by one (Riak issue 679). The final tests cover rebuilding after disk loss.

use std::assert_matches;
use std::collections::BTreeSet;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::NodeId;
use kvsim::base::limits::ACTORS_MERGED_MAX;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::clock::Clock;
use kvsim::causal::dot::{Actor, Dot};
use kvsim::causal::siblings::Siblings;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::tally::Level;
use kvsim::sim::world::disk::SimDisk;

use crate::table::{Table, at, get, put_with};

/// A cluster, the dots of its writes, and the values that must be readable at the end.
struct Trial {
    table: Table,
    dots: BTreeSet<Dot>,
    acknowledged: Vec<String>,
}

impl Trial {
    fn new() -> Trial {
        // Exchanges are so infrequent that a node writes again before any peer can restore its lost writes.
        let table = Table::with(3, |config| config.exchange_every = Duration::from_secs(40));
        Trial { table, dots: BTreeSet::new(), acknowledged: Vec::new() }
    }

    /// Writes a value without replacing any others, so every acknowledged value must be readable at the end.
    fn write(&mut self, node: u64, value: &str, level: Level) {
        let request = at(put_with("key", value, Some(Bytes::default())), level);
        match self.table.request(node, request) {
            Some(Outcome::Written { dot, .. }) => {
                assert!(self.dots.insert(dot), "{dot} was used twice: {value}");
                self.acknowledged.push(value.to_owned());
            }
            other => panic!("{value}: {other:?}"),
        }
    }

    /// Restarts `node` with a different disk.
    fn restart_with(&mut self, node: u64, disk: SimDisk) {
        let config = self.table.crash(node);
        self.table.disks.insert(node, disk);
        self.table.boot(config).expect("it starts");
    }

    /// Resets node 1 and its disk to their state in `before`.
    fn forget(&mut self, before: &Table) {
        self.table.nodes.insert(1, before.nodes[&1].clone());
        self.table.disks.insert(1, before.disks[&1].clone());
    }

    fn settle(&mut self) {
        self.table.heal();
        self.table.advance(Duration::from_secs(170));
    }

    /// Checks that every node returns all acknowledged values.
    fn conclude(mut self) {
        self.settle();
        self.acknowledged.sort();
        for node in 1..=3 {
            let (mut values, _) = self.table.get(node, "key");
            values.sort();
            assert_eq!(values, self.acknowledged, "through n{node}");
            assert_eq!(self.table.peek(node, "key"), self.table.peek(1, "key"), "on n{node}");
        }
    }
}

/// `kv679_dataloss`: the coordinator loses its entire disk and coordinates another write to the same key before any
/// peer has sent it data.
#[test]
fn kv679_acknowledged_writes_survive_disk_loss() {
    let mut trial = Trial::new();
    trial.write(1, "before", Level::Quorum);
    trial.write(1, "more", Level::Quorum);
    trial.restart_with(1, SimDisk::new());
    trial.table.advance(Duration::from_secs(3));
    trial.write(1, "after", Level::Quorum);
    trial.conclude();
}

/// A node restarts from an old copy of its disk. It resumes from the generation stored in that copy, so it reuses some
/// generation numbers.
#[test]
fn kv679_acknowledged_writes_survive_a_restore_from_backup() {
    let mut trial = Trial::new();
    trial.write(1, "in the backup", Level::Quorum);
    let backup = trial.table.disks[&1].clone();
    let config = trial.table.crash(1);
    trial.table.boot(config).expect("it starts");
    trial.table.advance(Duration::from_secs(3));
    trial.write(1, "after the backup", Level::Quorum);
    trial.write(1, "and more", Level::Quorum);
    trial.restart_with(1, backup);
    trial.table.advance(Duration::from_secs(3));
    trial.write(1, "restored", Level::Quorum);
    trial.conclude();
}

/// `kv679_dataloss_fb`: a running node loses its copy of one key and then coordinates another write to that key. In
/// this test, the node is reset together with its disk, so its actor stays the same. The node detects the loss when it
/// finds the missing writes on its peers.
#[test]
fn kv679_a_running_node_that_lost_a_key_uses_a_new_actor() {
    let mut trial = Trial::new();
    let before = trial.table.clone();
    trial.write(1, "first", Level::Quorum);
    trial.write(1, "second", Level::Quorum);
    trial.forget(&before);
    assert_eq!(trial.table.count(Fact::ActorRenewed), 0);
    trial.settle();
    assert_eq!(trial.table.count(Fact::ActorRenewed), 1, "an exchange should reveal the loss");
    trial.write(1, "third", Level::Quorum);
    trial.write(1, "fourth", Level::Quorum);
    assert_eq!(trial.table.count(Fact::ActorRenewed), 1, "one new actor should be enough");
    trial.conclude();
}

/// A running node loses its copy of one key without noticing. It coordinates another write to the key before any
/// exchange has run, and the client sends an empty context, so the key looks new to the node.
#[test]
fn kv679_acknowledged_writes_survive_the_undetected_loss_of_a_key() {
    let mut trial = Trial::new();
    let before = trial.table.clone();
    trial.write(1, "first", Level::Quorum);
    trial.write(1, "second", Level::Quorum);
    trial.forget(&before);
    // After the reset, the node would draw the same random numbers again. A real node never would, so the test consumes
    // those numbers with an extra write.
    trial.table.request(1, at(put_with("another key", "value", None), Level::One));
    let renewed = trial.table.count(Fact::ActorRenewed);
    trial.write(1, "third", Level::Quorum);
    assert_eq!(trial.table.count(Fact::ActorRenewed), renewed, "the loss should go undetected");
    trial.conclude();
}

/// Neither restarts nor crashes add entries to a key's clock, because a node keeps its actor for as long as it keeps
/// its disk.
#[test]
fn a_node_keeps_its_actor_for_a_key_across_restarts() {
    let mut trial = Trial::new();
    (0..5).for_each(|n| trial.write(1, &n.to_string(), Level::Quorum));
    let config = trial.table.crash(1);
    trial.table.boot(config).expect("it starts");
    trial.settle();
    (5..9).for_each(|n| trial.write(1, &n.to_string(), Level::Quorum));
    let actors: BTreeSet<Actor> = trial.dots.iter().map(|dot| dot.actor).collect();
    let series: BTreeSet<u32> = trial.dots.iter().map(|dot| dot.series()).collect();
    assert!(actors.len() == 1 && series == BTreeSet::from([1, 2]), "{:?}", trial.dots);
    trial.conclude();
}

/// `kv679_dataloss_fb2`, found by a randomised test: a node recovers only some of its lost writes, because the replica
/// that sends them never received the rest. The node then coordinates another write.
#[test]
fn kv679_a_node_that_relearns_only_some_of_its_writes_never_reuses_a_dot() {
    let mut trial = Trial::new();
    let before = trial.table.clone();
    trial.write(1, "first", Level::All);
    trial.table.partition(&[3]);
    trial.write(1, "second", Level::Quorum);
    trial.forget(&before);
    // From here on, no node can reach any other. The test itself delivers a repair from n3 to n1. The repair contains
    // only the first write, because n3 missed the second.
    trial.table.partition(&[2]);
    let siblings = std::sync::Arc::new(trial.table.peek(3, "key"));
    let from = trial.table.nodes[&3].sender();
    let op = kvsim::base::id::OpId(0);
    let message = Message::Store { op, key: Bytes::from("key"), siblings, early: false };
    trial.table.step(1, Input::Peer { from, message });
    assert_eq!(trial.table.peek(1, "key").versions().len(), 1, "n1 should have the first write again");
    trial.write(1, "third", Level::One);
    trial.conclude();
}

/// A client sends a context covering a write that the coordinator has lost.
#[test]
fn kv679_a_node_never_reuses_a_dot_when_a_context_covers_its_lost_writes() {
    let mut trial = Trial::new();
    let before = trial.table.clone();
    trial.write(1, "first", Level::Quorum);
    let (_, context) = trial.table.get(2, "key");
    trial.write(1, "second", Level::Quorum);
    trial.table.partition(&[1]);
    trial.forget(&before);
    // The node asks the other replicas for its lost writes. None of those replicas is reachable, so the node proceeds
    // without those writes.
    let tag = trial.table.ask(1, at(put_with("key", "third", Some(context)), Level::One));
    trial.table.advance(Duration::from_secs(1));
    let outcome = &trial.table.replies[&tag];
    let Outcome::Written { dot, .. } = *outcome else { panic!("{outcome:?}") };
    assert!(trial.dots.insert(dot), "{dot} was used twice");
    trial.acknowledged = vec!["second".into(), "third".into()];
    trial.conclude();
}

/// Each stand-in and each lost disk can add an actor to a key's clock, and the number of actors is limited. When the
/// clock is full, writes to the key are rejected with an explanatory error, but the key can still be read.
#[test]
fn a_write_to_a_key_with_a_full_clock_is_rejected() {
    let mut table = Table::new(3);
    let actor = |epoch| Actor { node: NodeId(9), epoch };
    let mut clock = Clock::EMPTY;
    (0..ACTORS_MERGED_MAX as u32).for_each(|epoch| clock.record(Dot { actor: actor(epoch), counter: 1 }));
    let mut siblings = Siblings::default();
    siblings.write(actor(0), &clock, WallTime(0), Some(Bytes::from("value")));
    let siblings = std::sync::Arc::new(siblings);
    for node in 1..=3 {
        let from = table.nodes[&(node % 3 + 1)].sender();
        let (key, siblings) = (Bytes::from("key"), siblings.clone());
        let message = Message::Store { op: kvsim::base::id::OpId(0), key, siblings, early: false };
        table.step(node, Input::Peer { from, message });
    }
    let refused = Rejection::Actors { max: ACTORS_MERGED_MAX as u32 };
    assert_eq!(table.put(1, "key", "more"), Some(Outcome::Rejected(refused)));
    assert_eq!(table.get(2, "key").0, ["value"]);
}

/// One of the two replicas that acknowledged a write loses its disk, and the other is unreachable. The reachable
/// replicas do not have the write, but they must not report the key as missing.
#[test]
fn a_node_that_lost_its_disk_serves_no_reads_until_its_rebuild_completes() {
    let mut table = Table::with(3, |config| config.exchange_every = Duration::from_secs(100_000));
    table.partition(&[3]);
    assert_matches!(table.put(1, "key", "value"), Some(Outcome::Written { acks: 2, .. }));
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.heal();
    table.partition(&[2]);
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(4));
    assert!(table.nodes[&1].look().status().rebuilding && table.nodes[&1].look().status().layout == 1);
    for node in [1, 3] {
        let tag = table.ask(node, get("key"));
        table.advance(Duration::from_secs(3));
        let reply = &table.replies[&tag];
        assert_matches!(reply, Outcome::Rejected(_), "through n{node}: {reply:?}");
    }
    // The cluster still accepts writes. The node with the new disk must not coordinate them, but it does store them, so
    // its acknowledgements count.
    let outcome = table.request(1, put_with("other", "value", Some(Bytes::default())));
    let Some(Outcome::Written { dot, acks: 2, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(dot.actor.node, NodeId(3));
    // The rebuild continues after a restart.
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(4));
    assert!(table.nodes[&1].look().status().rebuilding);
    table.heal();
    table.advance(Duration::from_secs(4));
    assert!(!table.nodes[&1].look().status().rebuilding && table.count(Fact::DiskRebuilt) == 1);
    assert!(table.count(Fact::SlotRefused) > 0 && table.count(Fact::SlotsRebuilt) > 0);
    assert_eq!(table.peek(1, "key"), table.peek(2, "key"));
    table.partition(&[2]);
    assert_eq!(table.get(3, "key").0, ["value"]);
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    assert!(!table.nodes[&1].look().status().rebuilding, "the rebuild should stay complete after a restart");
}

/// While a peer is unreachable, a node can finish rebuilding only the slots that have no replica on that peer.
#[test]
fn slots_that_were_rebuilt_before_a_restart_stay_complete() {
    let mut table = Table::new(5);
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.partition(&[5]);
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(8));
    assert!(table.nodes[&1].look().status().rebuilding && table.count(Fact::SlotsRebuilt) > 0);
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    assert_eq!(table.count(Fact::RebuildResumed), 1);
}

/// Two nodes have lost their disks. Each reports which data it lacks, so neither waits for data that the other cannot
/// send.
#[test]
fn two_nodes_that_lost_their_disks_rebuild_from_the_third() {
    let mut table = Table::new(3);
    table.request(3, at(put_with("key", "value", None), Level::All));
    let configs = [1, 2].map(|node| table.crash(node));
    for config in configs {
        table.disks.insert(config.node.expect("a number").0, SimDisk::new());
        table.boot(config).expect("the node starts with an empty disk");
    }
    table.advance(Duration::from_secs(12));
    assert!(table.count(Fact::SourceIncomplete) > 0);
    for node in [1, 2] {
        assert!(!table.nodes[&node].look().status().rebuilding && !table.peek(node, "key").is_empty());
    }
}

/// All nodes lose power, and one of them also loses its disk. The affected node detects the loss because the layout
/// records the old disk's identity. That node also bumps its generation, because the other nodes remember an earlier
/// incarnation with the same generation.
#[test]
fn a_disk_lost_while_all_nodes_are_down_is_detected() {
    let mut table = Table::new(3);
    table.request(2, at(put_with("key", "value", None), Level::All));
    let configs = [1, 2, 3].map(|node| table.crash(node));
    table.disks.insert(1, SimDisk::new());
    for config in configs {
        table.boot(config).expect("it starts");
    }
    table.facts.clear();
    table.advance(Duration::from_secs(8));
    assert_eq!((table.count(Fact::GenerationRaised), table.count(Fact::DiskRebuilt)), (1, 1));
    assert!(!table.peek(1, "key").is_empty() && !table.nodes[&1].look().status().rebuilding);
}

/// A founder acknowledges no writes until the first layout exists, so it needs no data from other replicas if it
/// restarts before then.
#[test]
fn a_founder_that_restarts_before_the_first_layout_needs_no_rebuild() {
    let mut table = Table::forming(3);
    let config = table.crash(3);
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(4));
    assert!(table.nodes[&3].look().status().layout == 1 && !table.nodes[&3].look().status().rebuilding);
    assert_eq!(table.count(Fact::DiskRebuilt), 0);
}

/// Each replica has more data than fits in one message.
#[test]
fn a_rebuild_fetches_a_large_replica_page_by_page() {
    let mut table = Table::with(3, |config| config.exchange_every = Duration::from_secs(100_000));
    for number in 0..300 {
        table.put(2, &format!("key{number}"), &"v".repeat(5_000));
    }
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(8));
    // The data fills six pages, and each of the two other replicas then confirms that it has nothing more to send.
    let pages = table.delivered.iter().filter(|sent| sent.1 == 1 && is_content(&sent.2)).count();
    assert!(pages >= 6 + 2 && table.count(Fact::RefetchContinued) >= 4, "{pages}");
    for number in 0..300 {
        let key = format!("key{number}");
        assert_eq!(table.peek(1, &key), table.peek(2, &key));
    }
}

/// The network redelivers a page after the rebuild has completed.
#[test]
fn an_unsolicited_page_is_ignored() {
    let mut table = Table::new(3);
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.boot(config).expect("it starts");
    // The loop below must exit as soon as the rebuild completes. Otherwise, a new layout would soon record the new disk
    // and make the page stale.
    let last_page =
        |table: &Table| table.delivered.iter().rfind(|sent| sent.1 == 1 && is_content(&sent.2)).cloned();
    let begun = table.now;
    while last_page(&table).is_none() || table.nodes[&1].look().status().rebuilding {
        table.advance(Duration::from_millis(1));
        assert!(table.now < begun + Duration::from_secs(8), "the node did not fetch its data in time");
    }
    let (from, _, page) = last_page(&table).expect("the node's data was sent");
    let (from, before) = (table.nodes[&from].sender(), table.count(Fact::ContentIgnored));
    table.step(1, Input::Peer { from, message: page });
    assert_eq!(table.count(Fact::ContentIgnored), before + 1);
}

fn is_content(message: &Message) -> bool {
    matches!(message, Message::Exchange(exchange) if exchange.transferred().is_some())
}
