//! Tests for key expiry.

use kvsim::base::bytes::Bytes;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::view::{Leaf, View};
use kvsim::node::fact::Fact;
use kvsim::node::request::{Command, Expiry, Options, Outcome, Request};

use crate::table::{Table, edit, get};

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
    assert!(matches!(table.request(2, expire(Some(late))), Some(Outcome::Written { result: 1, .. })));
    assert!(matches!(
        table.request(3, edit("k", None, Update::Count(2))),
        Some(Outcome::Written { result: 7, .. })
    ));
    table.advance(Duration::from_secs(20));
    let view = View::Leaf(Leaf::Counter(7));
    match table.request(1, get("k")) {
        Some(Outcome::Typed { view: found, until, .. }) => assert_eq!((found, until), (view, Some(late))),
        other => panic!("{other:?}"),
    }
    table.advance(Duration::from_secs(20));
    assert_eq!(values(&mut table, 2, "k"), []);
    let count = table.request(3, edit("k", None, Update::Count(2)));
    assert!(matches!(count, Some(Outcome::Written { result: 2, .. })), "{count:?}");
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
