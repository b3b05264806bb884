//! Tests for writes that depend on a plain value, such as `APPEND`, while other nodes change that value.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::Update;
use kvsim::node::request::{Command, Expiry, Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, edit, get, put};

const KEY: &str = "k";

fn rewrite(value: &str, context: &Bytes) -> Request {
    let command = Command::Put { value: value.into(), context: Some(context.clone()), expiry: Expiry::Keep };
    Request { command, ..get(KEY) }
}

fn delete() -> Request {
    Request { command: Command::Delete { context: None }, ..get(KEY) }
}

/// Returns a cluster in which the key is 5, along with the key's replicas and its context.
fn cluster() -> (Table, Vec<u64>, Bytes) {
    let mut table = Table::new(3);
    table.put(1, KEY, "5").expect("written");
    table.advance(Duration::from_millis(10));
    let (replicas, context) = (table.replicas(KEY).0, table.get(1, KEY).1);
    (table, replicas, context)
}

/// Returns the value that a Redis client sees, and its expiry time.
fn shown(table: &mut Table) -> Option<(Bytes, Option<WallTime>)> {
    let Some(Outcome::Found { values, is_deleted, .. }) = table.request(1, get(KEY)) else {
        panic!("no read")
    };
    values.first().filter(|_| !is_deleted).map(|found| (found.value.clone(), found.until))
}

#[test]
fn only_one_of_several_concurrent_rewrites_succeeds() {
    let (mut table, replicas, context) = cluster();
    let tags: Vec<u64> = replicas.iter().map(|&node| table.ask(node, rewrite("6", &context))).collect();
    table.deliver();
    assert_matches!(table.replies[&tags[0]], Outcome::Written { .. });
    for tag in &tags[1..] {
        assert_eq!(table.replies[tag], Outcome::Rejected(Rejection::Changed));
    }
}

#[test]
fn a_majority_of_the_existing_replicas_protects_rewrites_even_if_n_is_higher() {
    let mut table = Table::with(3, |config| (config.n, config.consistency.w) = (5, Level::Count(2)));
    table.put(1, KEY, "5").expect("written");
    table.advance(Duration::from_millis(10));
    let context = table.get(1, KEY).1;
    let tags = [1, 2, 3].map(|node| table.ask(node, rewrite("6", &context)));
    table.deliver();
    let is_written = |tag: &&u64| matches!(table.replies[*tag], Outcome::Written { .. });
    assert_eq!(tags.iter().filter(is_written).count(), 1);
}

#[test]
fn a_rewrite_does_not_undo_an_earlier_write_that_is_still_in_flight() {
    let until = Some(WallTime(u64::MAX / 2));
    for (write, expected) in [
        (put(KEY, "other"), Some(("other".into(), None))),
        (delete(), None),
        (edit(KEY, None, Update::Expire(until)), Some(("6".into(), until))),
    ] {
        let (mut table, replicas, context) = cluster();
        table.put_to_sleep(replicas[0]);
        assert_matches!(table.request(replicas[1], write), Some(Outcome::Written { .. }));
        table.advance(Duration::from_millis(1));
        let tag = table.ask(replicas[0], rewrite("6", &context));
        table.wake(replicas[0]);
        table.deliver();
        assert_matches!(table.replies[&tag], Outcome::Written { .. });
        assert_eq!(shown(&mut table), expected);
    }
}

#[test]
fn a_rewrite_wins_against_an_earlier_write_across_a_partition() {
    // The home has either noticed the partition, or the other write is too old to be in flight.
    for (before, between) in [(10_000, 1), (0, 60)] {
        let (mut table, replicas, context) = cluster();
        table.partition(&[replicas[2]]);
        table.advance(Duration::from_millis(before));
        table.ask(replicas[2], at(put(KEY, "other"), Level::Count(1)));
        table.advance(Duration::from_millis(between));
        assert_matches!(table.request(replicas[0], rewrite("6", &context)), Some(Outcome::Written { .. }));
        table.heal();
        table.advance(Duration::from_secs(60));
        assert_eq!(table.get(1, KEY).0, ["6", "other"]);
    }
}

#[test]
fn a_new_expiry_time_does_not_make_a_rewrite_start_over() {
    let ((mut table, _, context), until) = (cluster(), Some(WallTime(u64::MAX / 2)));
    table.request(2, edit(KEY, None, Update::Expire(until))).expect("written");
    assert_matches!(table.request(3, rewrite("6", &context)), Some(Outcome::Written { .. }));
    assert_eq!(shown(&mut table), Some(("6".into(), until)));
}

/// A rate limiter sets an expiry time only if the result is 1, and the delete has removed the old expiry time.
#[test]
fn an_increment_that_survives_a_delete_does_not_count_the_deleted_value() {
    let (mut table, replicas, _) = cluster();
    table.put_to_sleep(replicas[0]);
    assert_matches!(table.request(replicas[1], delete()), Some(Outcome::Written { .. }));
    let tag = table.ask(replicas[0], edit(KEY, None, Update::Count(1)));
    table.wake(replicas[0]);
    table.deliver();
    assert_matches!(table.replies[&tag], Outcome::Written { result: 1, .. });
}
