//! Tests for failure detection. A single faulty or lying node cannot cause a member to be declared down. After a
//! partition, the nodes reconnect automatically.

use std::assert_matches;

use kvsim::base::id::{Generation, NodeId};
use kvsim::base::time::Duration;
use kvsim::member::gossip::{Accusation, Gossip};
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::Outcome;
use kvsim::node::status::Reachability;
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, get, put};

/// Returns the members that node `by` considers down.
fn down(table: &Table, by: u64) -> Vec<u64> {
    table.nodes[&by].look().down().map(|node| node.0).collect()
}

/// Returns how many times node `by` has declared a member down.
fn convictions(table: &Table, by: u64) -> usize {
    table.facts.iter().filter(|seen| **seen == (by, Fact::MemberDown)).count()
}

/// A node can be paused for 15 seconds, for example while its virtual machine is being migrated. The other nodes are
/// right to declare it down during the pause, but the paused node must not declare them down afterwards.
#[test]
fn a_node_declares_no_member_down_after_being_paused() {
    let mut table = Table::new(5);
    table.put_to_sleep(1);
    table.advance(Duration::from_secs(15));
    assert!((2..=5).all(|by| down(&table, by) == [1]));
    table.wake(1);
    table.advance(Duration::from_secs(15));
    assert!([Fact::PauseNoticed, Fact::Accused].iter().all(|&fact| table.facts.contains(&(1, fact))));
    assert_eq!(convictions(&table, 1), 0);
    assert!((1..=5).all(|by| down(&table, by).is_empty()));
}

/// Two observers are enough to declare a member down, so two nodes that were paused together could wrongly declare all
/// other members down.
#[test]
fn two_nodes_paused_together_declare_no_other_member_down() {
    let mut table = Table::new(5);
    (1..=2).for_each(|node| table.put_to_sleep(node));
    table.advance(Duration::from_secs(15));
    (1..=2).for_each(|node| table.wake(node));
    for _ in 0..60 {
        // The two nodes may briefly consider each other down, because their queued frames contain accusations against
        // both of them.
        assert!((1..=2).all(|by| down(&table, by).iter().all(|&node| node <= 2)));
        table.advance(Duration::from_millis(250));
    }
    assert!((1..=5).all(|by| down(&table, by).is_empty()));
}

/// An unhealthy node withholds its accusations and notifies operators that it is doing so.
#[test]
fn an_isolated_node_withholds_its_accusations() {
    let mut table = Table::new(5);
    table.partition(&[1]);
    table.advance(Duration::from_secs(12));
    assert!((2..=5).all(|by| down(&table, by) == [1]));
    assert!(table.facts.contains(&(1, Fact::AccusationWithheld)));
    assert!((2..=5).all(|by| !table.facts.contains(&(by, Fact::AccusationWithheld))));
    let said = table.nodes[&1]
        .look()
        .status()
        .members
        .iter()
        .filter(|member| member.state != Reachability::Down)
        .count();
    assert_eq!(said, 5, "an isolated node should declare no member down");
}

/// In every frame, one peer accuses healthy members and cites arbitrary heartbeats. The peer still counts as only one
/// observer, and no node relays its accusations.
#[test]
fn one_lying_peer_cannot_get_a_member_declared_down() {
    let mut table = Table::new(5);
    for _ in 0..30 {
        table.advance(Duration::from_millis(500));
        let own = table.delivered.iter().rev().find_map(|(from, _, message)| match message {
            Message::Gossip(gossip) | Message::Attested(gossip, _) if *from == 2 => Some(gossip.clone()),
            _ => None,
        });
        let own = own.expect("node 2 gossips");
        let accuse =
            |node, heartbeat| Accusation { accused: NodeId(node), generation: Generation::nth(1), heartbeat };
        let accusations = vec![accuse(3, u64::MAX), accuse(4, 1_000_000), accuse(5, u64::MAX)];
        let lie = Gossip { accusations, wants_reply: true, wanted: Vec::new(), ..*own };
        for to in [1, 3, 4, 5] {
            let from = table.nodes[&2].sender();
            table.step(to, Input::Peer { from, message: Message::Gossip(Box::new(lie.clone())) });
        }
        assert!((1..=5).all(|by| down(&table, by).is_empty()));
    }
    let passed_on = table.delivered.iter().any(|(_, _, message)| match message {
        Message::Gossip(gossip) | Message::Attested(gossip, _) => !gossip.accusations.is_empty(),
        _ => false,
    });
    assert!(!passed_on, "a node relayed a single observer's accusations");
}

/// After a node has lost its disk, an accusation may be all that the cluster still knows of its previous run.
#[test]
fn a_node_outranks_a_later_run_of_itself_that_only_an_accusation_names() {
    let mut table = Table::new(3);
    table.advance(Duration::from_secs(1));
    let gossip = table.delivered.iter().rev().find_map(|(from, _, message)| match message {
        Message::Gossip(gossip) | Message::Attested(gossip, _) if *from == 2 => Some(gossip.clone()),
        _ => None,
    });
    let (mut gossip, generation) = (gossip.expect("node 2 gossips"), Generation::nth(7));
    gossip.accusations = vec![Accusation { accused: NodeId(1), generation, heartbeat: 1 }];
    table.step(1, Input::Peer { from: table.nodes[&2].sender(), message: Message::Gossip(gossip) });
    table.advance(Duration::from_secs(1));
    assert!(table.nodes[&1].sender().generation.outdates(generation));
}

/// A partition lasts long enough for each side to declare the other down. Both sides accept writes. No node is notified
/// when the partition heals.
#[test]
fn a_long_partition_heals_automatically() {
    let mut table = Table::new(5);
    table.partition(&[4, 5]);
    table.advance(Duration::from_secs(300));
    assert!((1..=3).all(|by| down(&table, by) == [4, 5]));
    assert!((4..=5).all(|by| down(&table, by) == [1, 2, 3]));
    for node in [1, 4] {
        table.request(node, put("key", &format!("by {node}")));
    }
    table.heal();
    table.advance(Duration::from_secs(30));
    assert!((1..=5).all(|by| down(&table, by).is_empty()));
    let (replicas, _) = table.replicas("key");
    let first = table.peek(replicas[0], "key");
    assert!(replicas.iter().all(|&node| table.peek(node, "key") == first));
}

/// Returns the members whose descriptions node 1 requested explicitly: one list per request, starting at
/// `delivered[first]`.
fn wanted(table: &Table, first: usize) -> Vec<Vec<u64>> {
    let questions = table.delivered[first..].iter().filter_map(|(from, _, message)| match message {
        Message::Gossip(gossip) | Message::Attested(gossip, _) if *from == 1 && gossip.wants_reply => {
            Some(&gossip.wanted)
        }
        _ => None,
    });
    questions.map(|wanted| wanted.iter().map(|node| node.0).collect()).collect()
}

/// A restarted node has the members' descriptions on disk, so it does not request them again and needs no seed.
#[test]
fn a_restarted_node_remembers_the_members() {
    let mut table = Table::new(5);
    assert_eq!(wanted(&table, 0).pop(), Some(Vec::new()));
    table.advance(Duration::from_secs(1));
    let config = table.crash(1);
    let before = table.delivered.len();
    table.boot(config).expect("it starts");
    assert_eq!(table.nodes[&1].look().status().members.len(), 5);
    table.advance(Duration::from_secs(2));
    assert!(wanted(&table, before).iter().all(Vec::is_empty));
}

/// Two nodes die, and an operator forces their removal while the other nodes still consider them up. The new replicas
/// must not wait for data from the dead nodes. In an earlier version they did wait, and a third of all keys became
/// permanently unavailable.
#[test]
fn nodes_that_have_just_died_can_be_declared_lost() {
    let mut table = Table::new(5);
    let keys: Vec<String> = (0..100).map(|number| format!("k{number}")).collect();
    keys.iter().for_each(|key| assert_matches!(table.put(1, key, "v"), Some(Outcome::Written { .. })));
    table.advance(Duration::from_secs(2));
    for dead in [3, 4] {
        table.crash(dead);
        table.step(1, Input::PeerClosed { node: NodeId(dead), is_gone: true });
    }
    for dead in [3, 4] {
        table.step(1, Input::Order(Orders::of(NodeId(dead), Order::ForceLeave)));
        table.advance(Duration::from_secs(1));
    }
    table.advance(Duration::from_secs(60));
    for node in [1, 2, 5] {
        let placement = table.nodes[&node].look().placement().expect("the cluster has formed");
        assert!(placement.layout().nodes().eq([1, 2, 5].map(NodeId)) && !placement.history().is_changing());
        for key in &keys {
            let read = table.request(node, at(get(key), Level::Quorum));
            assert_matches!(read, Some(Outcome::Found { values, .. }) if values.len() == 1, "{key}");
        }
    }
}

/// A departing member shuts down before the others have fetched its data. The operator can still declare the member
/// lost.
#[test]
fn a_node_can_be_declared_lost_after_it_has_left() {
    let mut table = Table::new(4);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    while table.nodes[&1].look().placement().is_none_or(|placement| placement.layout().members().len() == 4) {
        table.advance(Duration::from_millis(10));
    }
    table.crash(4);
    table.advance(Duration::from_secs(60));
    let is_changing =
        |table: &Table| table.nodes[&1].look().placement().expect("formed").history().is_changing();
    assert!(is_changing(&table), "the change should wait for the departed node's data");
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::ForceLeave)));
    table.advance(Duration::from_secs(30));
    assert!(!is_changing(&table));
}
