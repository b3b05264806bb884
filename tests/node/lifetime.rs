//! Tests for key expiry.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::view::{Leaf, View};
use kvsim::node::fact::Fact;
use kvsim::node::request::{Command, Expiry, Options, Outcome, Rejection, Request};

use crate::table::{Table, edit, get, noise};

/// The prefix of the expiry index in the storage engine.
const EXPIRY_INDEX: u8 = 3;

fn put(key: &str, value: &str, expiry: Expiry) -> Request {
    let command = Command::Put { value: Bytes::from(value), context: None, expiry };
    Request { key: Bytes::from(key), command, options: Options::default(), id: None }
}

fn after(table: &Table, seconds: u64) -> WallTime {
    WallTime(table.now.0 + Duration::from_secs(seconds).0)
}

fn values(table: &mut Table, node: u64, key: &str) -> Vec<(Bytes, Option<WallTime>)> {
    match table.request(node, get(key)) {
        Some(Outcome::Found { values, .. }) => {
            values.into_iter().map(|found| (found.value, found.until)).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_value_expires_on_every_node_and_can_be_written_again() {
    let mut table = Table::new(3);
    let until = after(&table, 10);
    table.request(1, put("k", "v", Expiry::At(until))).expect("written");
    table.request(2, put("k", "w", Expiry::Keep)).expect("written");
    for node in 1..=3 {
        assert_eq!(values(&mut table, node, "k"), [("w".into(), Some(until))]);
    }
    table.advance(Duration::from_secs(11));
    for node in 1..=3 {
        assert_eq!(values(&mut table, node, "k"), []);
    }
    table.request(3, put("k", "x", Expiry::Keep)).expect("written");
    assert_eq!(values(&mut table, 1, "k"), [("x".into(), None)], "the new value should have no expiry");
}

#[test]
fn changing_the_lifetime_of_a_key_keeps_its_value() {
    let mut table = Table::new(3);
    let (early, late) = (after(&table, 10), after(&table, 30));
    table.request(1, put("k", "5", Expiry::At(early))).expect("written");
    let expire = |until: Option<WallTime>| edit("k", None, Update::Expire(until));
    assert_matches!(table.request(2, expire(Some(late))), Some(Outcome::Written { result: 1, .. }));
    assert_matches!(
        table.request(3, edit("k", None, Update::Count(2))),
        Some(Outcome::Written { result: 7, .. })
    );
    table.advance(Duration::from_secs(20));
    let view = View::Leaf(Leaf::Counter(7));
    match table.request(1, get("k")) {
        Some(Outcome::Typed { view: found, until, .. }) => assert_eq!((found, until), (view, Some(late))),
        other => panic!("{other:?}"),
    }
    table.advance(Duration::from_secs(20));
    assert_eq!(values(&mut table, 2, "k"), []);
    let count = table.request(3, edit("k", None, Update::Count(2)));
    assert_matches!(count, Some(Outcome::Written { result: 2, .. }));
}

/// A client extends a key's lifetime while one replica is cut off. No replica may delete the key when its original
/// lifetime ends.
#[test]
fn expired_values_are_deleted_from_every_disk_unless_their_lifetime_was_extended() {
    let mut table = Table::new(3);
    let (early, late) = (after(&table, 10), after(&table, 60));
    table.request(1, put("gone", "v", Expiry::At(early))).expect("written");
    table.request(1, edit("set", None, Update::Add("a".into()))).expect("written");
    table.request(1, edit("set", None, Update::Expire(Some(early)))).expect("written");
    table.request(1, put("stays", "v", Expiry::At(early))).expect("written");
    let first = table.replicas("stays").0[0];
    table.partition(&[first]);
    let other = 1 + first % 3;
    table.request(other, edit("stays", None, Update::Expire(Some(late)))).expect("written");
    table.advance(Duration::from_secs(15));
    table.heal();
    table.advance(Duration::from_secs(15));
    for node in 1..=3 {
        let gone = table.peek(node, "gone");
        assert!(gone.versions().iter().all(|version| version.value.is_none()), "{gone:?}");
        assert!(table.peek(node, "set").holds_all().is_empty());
        assert_eq!(values(&mut table, node, "stays"), [("v".into(), Some(late))]);
    }
    assert_eq!(table.count(Fact::ExpiredDeleted), 2);
}

#[test]
fn an_edit_on_a_replica_that_missed_an_extension_keeps_the_data() {
    let mut table = Table::new(3);
    let (early, late) = (after(&table, 10), after(&table, 60));
    table.request(1, edit("set", None, Update::Add("a".into()))).expect("written");
    table.request(1, edit("set", None, Update::Expire(Some(early)))).expect("written");
    table.advance(Duration::from_millis(9_990));
    table.partition(&[2]);
    table.request(1, edit("set", None, Update::Expire(Some(late)))).expect("written");
    table.heal();
    table.now += Duration::from_millis(20);
    assert_eq!(table.peek(2, "set").until(), Some(early));
    table.request(2, edit("set", None, Update::Add("b".into()))).expect("written");
    let Some(Outcome::Typed { view, until, .. }) = table.request(3, get("set")) else { panic!("no set") };
    assert_eq!((view, until), (View::Leaf(Leaf::Set(vec!["a".into(), "b".into()])), Some(late)));
}

/// A cache is usually refilled just after its entry has expired.
#[test]
fn a_write_during_the_deletion_of_an_expired_value_stays_visible() {
    let mut table = Table::new(3);
    table.request(1, put("k", "old", Expiry::At(after(&table, 1)))).expect("written");
    let [first, second, third] = table.replicas("k").0[..] else { panic!("three replicas") };
    table.advance(Duration::from_millis(1_900));
    [second, third].into_iter().for_each(|node| table.put_to_sleep(node));
    while table.nodes[&first].look().status().open_ops == 0 {
        table.advance(Duration::from_millis(1));
    }
    let until = after(&table, 5);
    table.ask(first, put("k", "new", Expiry::At(until)));
    table.advance(Duration::from_millis(1));
    [second, third].into_iter().for_each(|node| table.wake(node));
    assert_eq!(table.count(Fact::ExpiredDeleted), 1);
    let read = table.request(second, get("k"));
    assert_matches!(&read, Some(Outcome::Found { values, is_deleted: false, .. }) if values.len() == 1);
    table.advance(Duration::from_secs(10));
    assert!(table.peek(third, "k").is_deleted());
}

#[test]
fn a_session_that_is_extended_again_and_again_has_one_index_entry() {
    let mut table = Table::new(3);
    for _ in 0..30 {
        table.request(1, put("k", "v", Expiry::At(after(&table, 10)))).expect("written");
        table.advance(Duration::from_secs(1));
        assert_eq!(table.engine_keys(2, EXPIRY_INDEX), 1);
    }
    table.advance(Duration::from_secs(15));
    assert!(table.peek(2, "k").is_deleted() && table.engine_keys(2, EXPIRY_INDEX) == 0);
}

/// Node 2 cannot store the extension, so it would take the set for expired.
#[test]
fn a_replica_that_is_short_of_space_does_not_coordinate_an_edit() {
    let mut table = Table::new(3);
    table.measures_space = true;
    (0..4).for_each(|number| drop(table.put(1, &format!("ballast{number}"), &noise(8_000, number))));
    table.request(1, edit("set", None, Update::Add("a".into()))).expect("written");
    table.request(1, edit("set", None, Update::Expire(Some(after(&table, 10))))).expect("written");
    let disk = table.disks.get_mut(&2).expect("a disk");
    disk.set_capacity(Some(disk.used() + 10_000));
    table.advance(Duration::from_secs(1));
    table.request(1, edit("set", None, Update::Expire(None))).expect("written");
    table.advance(Duration::from_millis(9_500));
    assert!(table.peek(2, "set").until().is_some());
    table.request(2, edit("set", None, Update::TakeOut("x".into()))).expect("written");
    assert!(!table.peek(1, "set").is_deleted());
    let outcome = table.request(2, put("k", "v", Expiry::Keep));
    assert_matches!(outcome, Some(Outcome::Written { .. }));
}

#[test]
fn a_replica_that_has_missed_a_write_can_set_or_keep_its_expiry_time() {
    let mut table = Table::new(3);
    let (until, home) = (after(&table, 60), table.replicas("set").0[0]);
    table.partition(&[home]);
    table.request(1 + home % 3, edit("set", None, Update::Add("a".into()))).expect("written");
    table.request(1 + home % 3, put("k", "v", Expiry::At(until))).expect("written");
    table.heal();
    let expired = table.request(home, edit("set", None, Update::Expire(Some(until))));
    assert_matches!(expired, Some(Outcome::Written { result: 1, .. }));
    table.request(home, put("k", "w", Expiry::Keep)).expect("written");
    assert_eq!(values(&mut table, home, "k"), [("w".into(), Some(until))]);
}

/// `APPEND` reads the key through one node and may then write it through another.
#[test]
fn a_write_with_a_context_keeps_the_expiry_time_that_its_read_has_seen() {
    let mut table = Table::new(3);
    table.request(1, put("k", "a", Expiry::At(after(&table, 60)))).expect("written");
    table.partition(&[3]);
    table.request(1, edit("k", None, Update::Expire(None))).expect("written");
    let context = Some(table.get(1, "k").1);
    table.heal();
    let command = Command::Put { value: "ab".into(), context, expiry: Expiry::Keep };
    table.request(3, Request { command, ..get("k") }).expect("written");
    assert_eq!(values(&mut table, 1, "k"), [("ab".into(), None)]);
}

#[test]
fn a_write_cannot_keep_the_expiry_time_of_a_value_deleted_since_its_read() {
    let mut table = Table::new(3);
    let append = |context| {
        let command = Command::Put { value: "b".into(), context: Some(context), expiry: Expiry::Keep };
        Request { command, ..get("k") }
    };
    table.request(1, put("k", "a", Expiry::At(after(&table, 60)))).expect("written");
    let stale = table.get(1, "k").1;
    table.request(2, Request { command: Command::Delete { context: None }, ..get("k") }).expect("written");
    assert_eq!(table.request(1, append(stale)), Some(Outcome::Rejected(Rejection::Changed)));
    let fresh = table.get(1, "k").1;
    table.request(1, append(fresh)).expect("written");
    assert_eq!(values(&mut table, 1, "k"), [("b".into(), None)]);
}

/// Returns a cluster in which two replicas of `k` have missed a `PERSIST` and are still cut off, and one of the two.
fn persisted_behind_a_partition() -> (Table, u64) {
    let mut table = Table::new(5);
    table.request(1, put("k", "v", Expiry::At(after(&table, 20)))).expect("written");
    let [first, second, third] = table.replicas("k").0[..] else { panic!("three replicas") };
    table.partition(&[first, second]);
    table.advance(Duration::from_secs(10));
    let persisted = table.request(third, edit("k", None, Update::Expire(None)));
    assert_matches!(persisted, Some(Outcome::Written { result: 1, .. }));
    table.advance(Duration::from_secs(20));
    (table, first)
}

#[test]
fn a_quorum_that_has_missed_an_extension_waits_for_the_last_replica() {
    let (mut table, first) = persisted_behind_a_partition();
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!(values(&mut table, first, "k"), [("v".into(), None)]);
}

#[test]
fn an_expired_key_waits_no_longer_than_an_hour_for_an_absent_replica() {
    let (mut table, first) = persisted_behind_a_partition();
    table.now += Duration::from_secs(3500);
    table.advance(Duration::from_secs(10));
    assert_eq!(table.count(Fact::ExpiredDeleted), 0);
    table.now += Duration::from_secs(100);
    table.advance(Duration::from_secs(10));
    assert!(table.peek(first, "k").is_deleted());
    assert_eq!(table.count(Fact::ExpiredUnconfirmed), table.count(Fact::ExpiredDeleted));
}

/// These index entries cause no reads, so no reply makes the pass go on.
#[test]
fn a_pass_over_outdated_index_entries_does_not_wait_for_the_next_round() {
    let mut table = Table::with(3, |config| config.limits.expiries_examined = 2);
    for key in (0..100).map(|number| format!("k{number}")) {
        table.request(1, put(&key, "v", Expiry::At(after(&table, 1)))).expect("written");
        table.request(1, put(&key, "v", Expiry::Never)).expect("written");
    }
    assert_eq!(table.engine_keys(2, EXPIRY_INDEX), 100);
    table.advance(Duration::from_secs(8));
    assert_eq!(table.engine_keys(2, EXPIRY_INDEX), 0);
}
