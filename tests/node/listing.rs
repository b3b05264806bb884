//! Tests for key listings: any node can list all keys in the cluster, page by page.

use std::assert_matches;
use std::collections::BTreeSet;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClientTag, NodeId, OpId, Slot};
use kvsim::base::time::Duration;
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::part::{Holds, Kind};
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::listing::{ListRange, Listed};
use kvsim::node::message::Message;
use kvsim::node::request::{Command, Options, Outcome, Rejection, Request};
use kvsim::ring::token::slot_of;

use crate::table::{Table, edit};

fn page(table: &mut Table, node: u64, from: (Slot, Bytes), max: u16) -> Outcome {
    let tag = 1 << 40;
    table.replies.remove(&tag);
    table.step(node, Input::List { tag: ClientTag(tag), from, max });
    table.deliver();
    while !table.replies.contains_key(&tag) {
        table.advance(Duration::from_millis(50));
    }
    table.replies[&tag].clone()
}

/// Returns the keys that `node` lists, along with the page count.
fn list(table: &mut Table, node: u64, max: u16) -> (Vec<(String, Holds)>, usize) {
    let (mut keys, mut pages, mut from) = (Vec::new(), 0, (Slot(0), Bytes::default()));
    loop {
        let Outcome::Listed(listed) = page(table, node, from, max) else { panic!("expected a page") };
        let Listed { keys: found, next, .. } = *listed;
        pages += 1;
        let text = |key: Bytes| String::from_utf8(key.to_vec()).expect("valid UTF-8");
        keys.extend(found.into_iter().map(|(key, holds)| (text(key), holds)));
        match next {
            Some(next) => from = next,
            None => return (keys, pages),
        }
    }
}

#[test]
fn every_node_lists_every_key_with_its_type_exactly_once() {
    let mut table = Table::new(5);
    let mut written = BTreeSet::new();
    for number in 0..40 {
        let key = format!("key-{number}");
        table.put(1 + number % 5, &key, "v").expect("written");
        written.insert((key, Holds::Plain));
    }
    table.request(1, edit("tags", None, Update::Add("a".into()))).expect("written");
    written.insert(("tags".into(), Holds::Leaf(Kind::Set)));
    table.put(1, "gone", "v").expect("written");
    let command = Command::Delete { context: None };
    let delete = Request { key: "gone".into(), command, options: Options::default(), id: None };
    assert_matches!(table.request(2, delete), Some(Outcome::Written { result: 1, .. }));
    for (node, max) in [(1, 1000), (2, 7), (5, 1)] {
        let (keys, pages) = list(&mut table, node, max);
        assert_eq!(keys.len(), written.len(), "each key should be listed exactly once");
        assert_eq!(keys.into_iter().collect::<BTreeSet<_>>(), written);
        assert!(pages > 41 / 3 / usize::from(max) && pages <= 45, "{pages}");
    }
}

/// One replica is cut off, so it does not yet know that a key was deleted.
#[test]
fn a_listing_is_complete_and_up_to_date_with_one_replica_unreachable() {
    let mut table = Table::new(3);
    table.put(1, "stays", "v").expect("written");
    table.put(1, "goes", "v").expect("written");
    table.partition(&[3]);
    table.put(1, "new", "v").expect("written");
    let command = Command::Delete { context: None };
    let delete = Request { key: "goes".into(), command, options: Options::default(), id: None };
    table.request(1, delete).expect("written");
    let names = |keys: Vec<(String, Holds)>| keys.into_iter().map(|(key, _)| key).collect::<BTreeSet<_>>();
    let wanted = BTreeSet::from(["stays".to_string(), "new".to_string()]);
    assert_eq!(names(list(&mut table, 2, 10).0), wanted);
    let alone = page(&mut table, 3, (Slot(0), Bytes::default()), 10);
    assert_matches!(alone, Outcome::Rejected(Rejection::Timeout { .. }));
    table.heal();
    assert_eq!(names(list(&mut table, 3, 10).0), wanted);
}

/// The replicas of two keys are reachable again but have not yet received the hints for the writes they missed. For
/// now, only the nodes holding the hints know that one key was created and the other deleted.
#[test]
fn a_listing_includes_hinted_writes() {
    let mut table = Table::new(7);
    let (replicas, others) = table.replicas("{key}old");
    table.put(replicas[0], "{key}old", "v").expect("written");
    table.partition(&others[1..]);
    table.advance(Duration::from_secs(8));
    let keeper = others[1];
    table.put(keeper, "{key}new", "v").expect("written by stand-ins");
    let command = Command::Delete { context: None };
    let delete = Request { key: "{key}old".into(), command, options: Options::default(), id: None };
    assert_matches!(table.request(keeper, delete), Some(Outcome::Written { .. }));
    table.heal();
    // The hints cannot be delivered yet.
    table.cut = others[1..].iter().flat_map(|&one| replicas.iter().map(move |&other| (one, other))).collect();
    table.advance(Duration::from_secs(3));
    assert!(replicas.iter().all(|&replica| table.peek(replica, "{key}new").is_empty()));
    for max in [1, 10] {
        assert_eq!(list(&mut table, others[0], max).0, [("{key}new".to_string(), Holds::Plain)]);
    }
}

/// The replicas may have replied to the same listing just before they received the hint.
#[test]
fn a_keeper_lists_a_hint_that_it_has_just_delivered() {
    let mut table = Table::new(7);
    let (replicas, others) = table.replicas("k");
    table.partition(&others[1..]);
    table.advance(Duration::from_secs(8));
    table.put(others[1], "k", "v").expect("written by stand-ins");
    table.heal();
    while replicas.iter().any(|&replica| table.peek(replica, "k").is_empty()) {
        table.advance(Duration::from_millis(10));
    }
    table.advance(Duration::from_millis(100));
    let keeper = table.nodes[&others[1]].look().status();
    assert_eq!(keeper.hints, 0);
    let (from, slot) = (table.nodes[&others[0]].sender(), slot_of(b"k"));
    let range = ListRange { from: (slot, Bytes::default()), to: Slot(slot.0 + 1), max: 9 }.into();
    table.step(others[1], Input::Peer { from, message: Message::List { op: OpId(1), range } });
    let Message::Listed { page: Some(page), .. } = table.intercept().1 else { panic!("no page") };
    assert_eq!(Vec::from_iter(page.entries.iter().map(|entry| entry.holds)), [Some(Holds::Plain)]);
}

/// One replica is dead. Another is healthy, but the coordinator considers it silent.
#[test]
fn a_listing_queries_silent_replicas_but_waits_only_for_a_majority() {
    let mut table = Table::new(3);
    table.put(1, "key", "v").expect("written");
    table.crash(3);
    [2, 3]
        .into_iter()
        .for_each(|node| table.step(1, Input::PeerClosed { node: NodeId(node), is_gone: true }));
    let before = table.now;
    assert_eq!(list(&mut table, 1, 10).0.len(), 1);
    assert_eq!(table.now, before);
}

/// Node 4 misses the whole change in which node 5 joins, so it asks nodes that no longer have some of the keys.
#[test]
fn a_node_that_has_missed_a_layout_change_lists_all_keys() {
    let mut table = Table::new(3);
    table.add(4);
    table.advance(Duration::from_secs(20));
    table.fill(50, "value");
    let outdated = (table.nodes[&4].clone(), table.disks[&4].clone());
    table.add(5);
    let deadline = table.now + Duration::from_secs(60);
    while table.members(1) != Some(vec![1, 2, 3, 4, 5]) {
        assert!(table.now < deadline, "node 5 has not joined");
        table.advance(Duration::from_millis(100));
    }
    table.nodes.insert(4, outdated.0);
    table.disks.insert(4, outdated.1);
    let (before, refused) = (table.now, table.count(Fact::OutdatedRefused));
    assert_eq!(list(&mut table, 4, 100).0.len(), 50);
    assert!(table.count(Fact::OutdatedRefused) > refused && table.now == before);
}

#[test]
fn a_listing_resends_lost_requests() {
    let mut table = Table::new(3);
    table.partition(&[1]);
    table.step(1, Input::List { tag: ClientTag(7), from: (Slot(0), Bytes::default()), max: 10 });
    table.deliver();
    table.heal();
    table.advance(Duration::from_millis(300));
    assert_matches!(table.replies.get(&7), Some(Outcome::Listed(_)));
}

/// A delete with a context takes over the stamp of the value, so the stamps do not show which of the two came last.
#[test]
fn a_stale_hint_does_not_list_a_deleted_key_and_a_stale_replica_makes_it_disputed() {
    let mut table = Table::new(3);
    let delete = |table: &mut Table| {
        let command = Command::Delete { context: Some(table.get(2, "key").1) };
        let delete = Request { key: "key".into(), command, options: Options::default(), id: None };
        table.request(2, delete).expect("deleted");
    };
    table.put(1, "key", "v").expect("written");
    table.partition(&[3]);
    delete(&mut table);
    table.heal();
    let Outcome::Listed(listed) = page(&mut table, 3, (Slot(0), Bytes::default()), 10) else {
        panic!("no page")
    };
    assert_eq!(listed.disputed, [Bytes::from("key")]);

    table.partition(&[3]);
    table.advance(Duration::from_secs(8));
    table.put(1, "key", "hinted").expect("written");
    delete(&mut table);
    assert_eq!(list(&mut table, 2, 10).0, []);
}
