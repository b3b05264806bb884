//! Tests for convergent types: several coordinators concurrently edit counters, sets, registers and maps.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{NodeId, RequestId};
use kvsim::base::limits::EDITS_MAX;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::{Edit, Update};
use kvsim::causal::types::part::{Holds, Kind};
use kvsim::causal::types::view::{Leaf, View};
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::{Command, Options, Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, edit, get, put_with, strict};

fn count(key: &str, step: i64) -> Request {
    edit(key, None, Update::Count(step))
}

fn add(key: &str, member: &str) -> Request {
    edit(key, None, Update::Add(Bytes::from(member)))
}

fn delete(key: &str, context: Option<Bytes>) -> Request {
    let command = Command::Delete { context };
    Request { key: Bytes::from(key), command, options: Options::default(), id: None }
}

fn shown(table: &mut Table, node: u64, key: &str) -> Option<(View, Bytes)> {
    match table.request(node, get(key)) {
        Some(Outcome::Typed { view, context, .. }) => Some((view, context)),
        Some(Outcome::Found { values, .. }) if values.is_empty() => None,
        other => panic!("{other:?}"),
    }
}

fn leaf(table: &mut Table, node: u64, key: &str) -> Option<Leaf> {
    match shown(table, node, key) {
        Some((View::Leaf(leaf), _)) => Some(leaf),
        None => None,
        other => panic!("{other:?}"),
    }
}

fn set(members: &[&str]) -> Option<Leaf> {
    Some(Leaf::Set(members.iter().map(|&member| Bytes::from(member)).collect()))
}

fn result(outcome: Option<Outcome>) -> i64 {
    match outcome {
        Some(Outcome::Written { result, .. }) => result,
        other => panic!("{other:?}"),
    }
}

/// Returns a cluster and the replicas of `key`. The last replica is cut off from the other two.
fn split(key: &str) -> (Table, Vec<u64>) {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas(key);
    table.partition(&[replicas[2]]);
    (table, replicas)
}

fn heal(table: &mut Table) {
    table.heal();
    table.advance(Duration::from_secs(8));
}

#[test]
fn increments_on_both_sides_of_a_partition_add_up_without_siblings() {
    let (mut table, replicas) = split("hits");
    assert_eq!(result(table.request(replicas[0], count("hits", 5))), 5);
    assert_eq!(result(table.request(replicas[1], at(count("hits", -2), Level::One))), 3);
    assert_eq!(result(table.request(replicas[2], at(count("hits", 100), Level::One))), 100);
    heal(&mut table);
    for node in replicas {
        assert_eq!(leaf(&mut table, node, "hits"), Some(Leaf::Counter(103)), "at n{node}");
        assert_eq!(table.peek(node, "hits").parts().len(), 3, "expected one part per coordinator");
    }
}

#[test]
fn concurrent_increments_through_all_nodes_return_consecutive_numbers() {
    let mut table = Table::new(5);
    let tags: Vec<u64> = (1..=5).map(|node| table.ask(node, count("hits", 1))).collect();
    table.deliver();
    let mut numbers: Vec<i64> = tags.iter().map(|tag| result(table.replies.remove(tag))).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 3, 4, 5]);
}

#[test]
fn a_client_gets_one_if_all_replicas_restart_an_expired_counter_at_once() {
    let mut table = Table::new(3);
    table.request(1, count("hits", 5));
    table.request(1, edit("hits", None, Update::Expire(Some(WallTime(1)))));
    // A zoned level lets each replica coordinate, as happens when nodes disagree about which replica responds.
    let tags = [1, 2, 3].map(|node| table.ask(node, at(count("hits", 1), Level::LocalQuorum)));
    table.deliver();
    assert_eq!(tags.map(|tag| result(table.replies.remove(&tag))), [1; 3]);
    assert_eq!(result(table.request(1, count("hits", 1))), 4);
}

#[test]
fn a_replica_that_has_missed_a_counters_new_window_does_not_count_from_zero() {
    let mut table = Table::new(3);
    let stale = table.replicas("hits").0[2];
    let (other, expire) = (stale % 3 + 1, |at| edit("hits", None, Update::Expire(Some(WallTime(at)))));
    table.request(other, count("hits", 5));
    table.request(other, expire(1));
    table.partition(&[stale]);
    for request in [count("hits", 50), expire(u64::MAX)] {
        table.ask(other, request);
        table.advance(Duration::from_millis(150));
    }
    // The replica's query is lost, but its write gets through.
    let tag = table.ask(stale, at(count("hits", 1), Level::LocalQuorum));
    table.deliver();
    table.heal();
    table.advance(Duration::from_millis(300));
    assert_eq!(result(table.replies.remove(&tag)), 51);
}

#[test]
fn an_expiry_time_finds_a_counter_that_has_not_reached_its_replica_yet() {
    let (mut table, replicas) = split("hits");
    assert_eq!(result(table.request(replicas[0], count("hits", 1))), 1);
    table.heal();
    let until = Some(WallTime(u64::MAX));
    assert_eq!(result(table.request(replicas[2], edit("hits", None, Update::Expire(until)))), 1);
}

#[test]
fn adding_a_set_member_wins_over_a_concurrent_removal() {
    let (mut table, replicas) = split("tags");
    table.heal();
    table.request(replicas[0], add("tags", "a"));
    table.request(replicas[0], add("tags", "b"));
    table.partition(&[replicas[2]]);
    let take = |member: &str| edit("tags", None, Update::TakeOut(Bytes::from(member)));
    assert_eq!(result(table.request(replicas[0], take("a"))), 1);
    assert_eq!(result(table.request(replicas[0], take("b"))), 1);
    assert_eq!(result(table.request(replicas[2], at(add("tags", "b"), Level::One))), 0, "counted as new");
    heal(&mut table);
    for node in replicas {
        assert_eq!(leaf(&mut table, node, "tags"), set(&["b"]), "at n{node}");
        assert_eq!(table.peek(node, "tags").parts().len(), 1, "a tombstone remains at n{node}");
    }
}

#[test]
fn maps_merge_field_by_field_and_a_delete_keeps_concurrent_edits() {
    let (mut table, replicas) = split("user");
    table.heal();
    let assign = |value: &str| edit("user", Some("name"), Update::Assign(Bytes::from(value)));
    table.request(replicas[0], assign("ann"));
    // This replica will miss the delete, so its next increment will also carry its earlier increments.
    table.request(replicas[2], edit("user", Some("visits"), Update::Count(10)));
    table.partition(&[replicas[2]]);
    assert_matches!(table.request(replicas[0], delete("user", None)), Some(Outcome::Written { .. }));
    assert_eq!(leaf(&mut table, replicas[0], "user"), None);
    table.request(replicas[2], at(edit("user", Some("visits"), Update::Count(1)), Level::One));
    table.request(replicas[2], at(edit("user", Some("tags"), Update::Add(Bytes::from("x"))), Level::One));
    heal(&mut table);
    let fields = vec![
        (Bytes::from("tags"), Leaf::Set(vec![Bytes::from("x")])),
        (Bytes::from("visits"), Leaf::Counter(1)),
    ];
    for node in replicas {
        let (view, _) = shown(&mut table, node, "user").expect("concurrent edits survive the delete");
        assert_eq!(view, View::Map(fields.clone()), "at n{node}");
    }
}

#[test]
fn type_conflicts_cause_errors_until_the_key_is_overwritten() {
    let (mut table, replicas) = split("key");
    table.request(replicas[0], count("key", 1));
    let holds = Holds::Leaf(Kind::Counter);
    let refused = Some(Outcome::Rejected(Rejection::Type { holds }));
    let tag = table.ask(replicas[0], add("key", "m"));
    table.advance(Duration::from_millis(200));
    assert_eq!(table.replies.remove(&tag), refused);
    let beside = table.request(replicas[0], put_with("key", "plain", Some(Bytes::default())));
    assert_eq!(beside, refused, "a plain value must not become a sibling of the counter");
    table.request(replicas[2], at(add("key", "m"), Level::One));
    heal(&mut table);
    let mixed = Some(Outcome::Rejected(Rejection::Type { holds: Holds::Leaf(Kind::Set) }));
    for &node in &replicas {
        assert_eq!(table.request(node, get("key")), mixed, "at n{node}");
    }
    assert_eq!(table.count(Fact::TypesMixed), 3);
    assert_matches!(table.put(replicas[1], "key", "new"), Some(Outcome::Written { .. }));
    assert_eq!(table.get(replicas[0], "key").0, ["new"]);
    assert_matches!(table.request(replicas[0], delete("key", None)), Some(Outcome::Written { .. }));
    assert_eq!(result(table.request(replicas[1], count("key", 4))), 4, "a delete should clear the type");
}

/// A client reads a counter at quorum, then sends a delete to a replica that does not have the counter. That replica
/// cannot tell which increments to remove. If it accepted the delete, the next increment would bring the old ones back.
#[test]
fn a_delete_with_a_context_is_refused_until_its_coordinator_has_the_counter() {
    let (mut table, replicas) = split("hits");
    table.request(replicas[0], count("hits", 10));
    let (_, context) = shown(&mut table, replicas[0], "hits").expect("a counter");
    let ask = at(delete("hits", Some(context)), Level::One);
    let tag = table.ask(replicas[2], ask.clone());
    table.advance(Duration::from_secs(1));
    assert_eq!(table.replies[&tag], Outcome::Rejected(Rejection::Unseen));
    heal(&mut table);
    assert_matches!(table.request(replicas[2], ask), Some(Outcome::Written { .. }));
    table.request(replicas[0], count("hits", 1));
    assert_eq!(leaf(&mut table, replicas[1], "hits"), Some(Leaf::Counter(1)));
}

#[test]
fn the_context_of_an_edit_covers_only_that_edit() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("tags");
    table.request(replicas[0], add("tags", "theirs"));
    let Some(Outcome::Written { context, .. }) = table.request(replicas[1], add("tags", "mine")) else {
        panic!()
    };
    table.request(replicas[2], delete("tags", Some(context)));
    assert_eq!(leaf(&mut table, replicas[0], "tags"), set(&["theirs"]));
}

#[test]
fn the_context_of_a_request_covers_all_its_edits_also_after_a_retry() {
    for attempts in 1..=2 {
        let mut table = Table::new(3);
        table.request(1, add("tags", "earlier"));
        let edits = ["a", "b", "c"].map(|member| Edit { field: None, update: Update::Add(member.into()) });
        let command = Command::Edit { edits: edits.into() };
        let request = Request { command, id: Some(RequestId { client: 1, number: 1 }), ..get("tags") };
        let outcome = (0..attempts).map(|_| table.request(1, request.clone())).fold(None, |_, last| last);
        let Some(Outcome::Written { context, .. }) = outcome else { panic!("{outcome:?}") };
        table.request(1, delete("tags", Some(context)));
        assert_eq!(leaf(&mut table, 1, "tags"), set(&["earlier"]), "{attempts} attempts");
    }
}

#[test]
fn edits_that_have_waited_for_a_query_respect_the_backlog_limit() {
    let mut table = Table::with(3, |config| config.limits.backlog_max = 2);
    table.slow_disks.insert(1);
    [2, 3].into_iter().for_each(|node| table.put_to_sleep(node));
    let tags = ["a", "b", "c"].map(|key| table.ask(1, strict(add(key, "member"))));
    [2, 3].into_iter().for_each(|node| table.wake(node));
    // The third edit is passed on, so another replica numbers it.
    let reply = table.replies.get(&tags[2]);
    assert_matches!(reply, Some(Outcome::Written { dot, .. }) if dot.actor.node.0 != 1);
    assert!(!table.peek(1, "b").is_empty());
}

#[test]
fn the_whole_request_is_rejected_if_one_edit_exceeds_a_limit() {
    let mut table = Table::new(3);
    let edits = |count: usize, bytes: usize| {
        let edit =
            |n: usize| Edit { field: None, update: Update::Add(format!("{n:bytes$}").as_str().into()) };
        let command = Command::Edit { edits: (0..count).map(edit).collect() };
        Request { key: Bytes::from("tags"), command, options: Options::default(), id: None }
    };
    for (count, bytes) in [(EDITS_MAX + 1, 1), (200, 2000), (0, 0)] {
        let outcome = table.request(1, edits(count, bytes));
        assert_matches!(outcome, Some(Outcome::Rejected(Rejection::Edits { .. })));
    }
    let outcome = table.request(1, edits(1, 11 << 10));
    assert_matches!(outcome, Some(Outcome::Rejected(Rejection::ValueLength { .. })));
    let mut members = 0;
    let refused = (0..).find_map(|round: usize| {
        let edit = |n: usize| add("tags", &format!("{:9000}", round * 20 + n));
        match table.request(1, edit(0)) {
            Some(Outcome::Written { .. }) => members += 1,
            other => return other,
        }
        None
    });
    assert_matches!(refused, Some(Outcome::Rejected(Rejection::Large { .. })));
    assert_matches!(leaf(&mut table, 1, "tags"), Some(Leaf::Set(all)) if all.len() == members);
    table.request(1, count("most", i64::MAX));
    assert_eq!(table.request(1, count("most", 1)), Some(Outcome::Rejected(Rejection::Overflow)));
}

#[test]
fn typed_values_survive_a_crash_of_all_nodes() {
    let mut table = Table::new(3);
    table.request(1, count("hits", 7));
    table.request(2, add("tags", "a"));
    let configs: Vec<_> = (1..=3).map(|node| table.crash(node)).collect();
    configs.into_iter().for_each(|config| table.boot(config).expect("it restarts"));
    table.advance(Duration::from_secs(4));
    assert_eq!(leaf(&mut table, 3, "hits"), Some(Leaf::Counter(7)));
    assert_eq!(leaf(&mut table, 3, "tags"), set(&["a"]));
    assert_eq!(result(table.request(1, count("hits", 1))), 8);
}

/// The later increment carries its actor's whole total, so the delete could not remove the count that was read.
#[test]
fn a_delete_with_a_context_is_rejected_if_the_counter_has_advanced() {
    let mut table = Table::new(3);
    table.request(1, edit("hits", None, Update::Count(10))).expect("written");
    let Some(Outcome::Typed { context, .. }) = table.request(1, get("hits")) else { panic!("no counter") };
    table.request(1, edit("hits", None, Update::Count(1))).expect("written");
    let delete = Request { command: Command::Delete { context: Some(context) }, ..get("hits") };
    assert_eq!(table.request(2, delete), Some(Outcome::Rejected(Rejection::Changed)));
}

#[test]
fn the_retry_of_a_counter_delete_succeeds_even_if_the_counter_has_advanced() {
    let mut table = Table::new(3);
    table.request(1, count("hits", 10)).expect("written");
    let (_, context) = shown(&mut table, 1, "hits").expect("a counter");
    let request = Request { id: Some(RequestId { client: 1, number: 1 }), ..delete("hits", Some(context)) };
    result(table.request(1, request.clone()));
    assert_eq!(result(table.request(1, count("hits", 1))), 1);
    result(table.request(1, request));
    assert_eq!(leaf(&mut table, 2, "hits"), Some(Leaf::Counter(1)));
}

/// Sends `missed` while a replica is cut off, and then sends `request` to that replica before any repair has reached
/// it.
fn through_a_stale_replica(
    before: &[Request],
    missed: Request,
    request: Request,
) -> (Table, Option<Outcome>) {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("k");
    before.iter().for_each(|request| drop(table.request(replicas[0], request.clone())));
    table.partition(&[replicas[2]]);
    result(table.request(replicas[0], missed));
    table.heal();
    let outcome = table.request(replicas[2], request);
    (table, outcome)
}

#[test]
fn a_stale_coordinator_removes_members_and_fields_that_it_has_missed() {
    let assign = edit("k", Some("f"), Update::Assign("v".into()));
    let (take_out, clear) =
        (edit("k", None, Update::TakeOut("a".into())), edit("k", Some("f"), Update::Clear));
    for (missed, request) in [(add("k", "a"), take_out), (assign, clear)] {
        let (mut table, outcome) = through_a_stale_replica(&[], missed, request);
        assert_eq!((result(outcome), shown(&mut table, 1, "k")), (1, None));
    }
}

#[test]
fn a_stale_coordinator_does_not_report_the_type_of_a_deleted_value() {
    let (_, outcome) =
        through_a_stale_replica(&[put_with("k", "text", None)], delete("k", None), add("k", "a"));
    assert_eq!(result(outcome), 1);
}

#[test]
fn a_coordinator_that_awaits_hints_counts_a_deleted_key_correctly() {
    let mut table = Table::with(4, |config| config.exchange_every = Duration::from_secs(3600));
    let (replicas, others) = table.replicas("k");
    table.partition(&[replicas[2]]);
    table.advance(Duration::from_secs(10));
    result(table.put(replicas[0], "k", "v"));
    table.advance(Duration::from_secs(2));
    // The replica hears of the hint from the other replicas, but cannot receive it.
    table.heal();
    table.cut.extend([(others[0], replicas[2]), (replicas[2], others[0])]);
    table.advance(Duration::from_secs(1));
    assert!(table.peek(replicas[2], "k").is_empty());
    let tag = table.ask(replicas[2], delete("k", None));
    table.advance(Duration::from_secs(2));
    assert_eq!(result(table.replies.remove(&tag)), 1);
}

#[test]
fn with_a_strict_quorum_a_stale_coordinator_replies_like_any_other() {
    for (request, expected) in [(add("k", "a"), 0), (delete("k", None), 1)] {
        assert_eq!(result(through_a_stale_replica(&[], add("k", "a"), strict(request)).1), expected);
    }
}

#[test]
fn a_strict_edit_that_cannot_catch_up_is_rejected_and_has_no_effect() {
    let (mut table, replicas) = split("k");
    let tag = table.ask(replicas[2], strict(add("k", "a")));
    table.advance(Duration::from_secs(3));
    assert_matches!(table.replies[&tag], Outcome::Rejected(Rejection::Timeout { answers: 1, needed: 2, .. }));
    assert!(table.peek(replicas[2], "k").is_empty());
}

#[test]
fn a_write_whose_coordinator_was_suspended_during_the_query_is_not_applied() {
    let mut table = Table::new(3);
    table.put(1, "k", "old");
    [2, 3].into_iter().for_each(|node| table.put_to_sleep(node));
    let tag = table.ask(1, strict(delete("k", None)));
    table.put_to_sleep(1);
    [2, 3].into_iter().for_each(|node| table.wake(node));
    table.advance(Duration::from_secs(3));
    table.put(2, "k", "new");
    table.wake(1);
    assert_matches!(table.replies[&tag], Outcome::Rejected(_), "{:?}", table.replies[&tag]);
    assert_eq!(table.peek(2, "k").versions().len(), 1);
}

#[test]
fn a_sloppy_removal_that_gives_up_on_its_query_after_the_deadline_is_not_applied() {
    let mut table = Table::new(3);
    table.request(1, add("set", "a")).expect("written");
    [2, 3].into_iter().for_each(|node| table.put_to_sleep(node));
    let tag = table.ask(1, edit("set", None, Update::TakeOut("a".into())));
    table.put_to_sleep(1);
    [2, 3].into_iter().for_each(|node| table.wake(node));
    table.advance(Duration::from_secs(3));
    table.wake(1);
    assert_matches!(table.replies[&tag], Outcome::Rejected(_), "{:?}", table.replies[&tag]);
    assert_eq!(leaf(&mut table, 2, "set"), set(&["a"]));
}

#[test]
fn a_coordinator_that_is_known_to_be_alone_does_not_wait_before_a_removal() {
    let (mut table, replicas) = split("k");
    table.advance(Duration::from_secs(12));
    let tag = table.ask(replicas[2], edit("k", None, Update::TakeOut("a".into())));
    assert_eq!((table.count(Fact::CaughtUp), table.replies.contains_key(&tag)), (0, true));
}

#[test]
fn a_concurrent_edit_does_not_stop_a_delete_from_removing_older_members() {
    let mut table = Table::new(3);
    table.request(1, add("other", "member")).expect("written");
    table.partition(&[1]);
    table.request(2, add("set", "old")).expect("written");
    table.heal();
    table.ask(1, delete("set", None));
    table.ask(1, add("set", "new"));
    table.deliver();
    assert_eq!(leaf(&mut table, 2, "set"), set(&["new"]));
}

#[test]
fn a_delete_removes_a_count_that_it_had_missed_although_the_count_has_grown_since() {
    let mut table = Table::new(3);
    for node in [1, 2] {
        table.request(node, count("other", 1)).expect("written");
    }
    table.partition(&[1]);
    table.request(2, count("counter", 10)).expect("written");
    table.heal();
    table.ask(1, delete("counter", None));
    // The reports of the missed count are overtaken by the next increment.
    table.deliver_except(|message| matches!(message, Message::Stored { beside: Some(_), .. }));
    table.request(2, count("counter", 1)).expect("written");
    table.wake(1);
    table.deliver();
    assert_eq!(leaf(&mut table, 1, "counter"), Some(Leaf::Counter(1)));
}

#[test]
fn a_removal_queries_replicas_that_have_been_silent_for_a_moment() {
    for millis in [10, 30, 60, 110, 200] {
        let mut table = Table::new(3);
        table.request(1, add("set", "a")).expect("written");
        table.partition(&[1]);
        table.request(2, add("set", "b")).expect("written");
        table.advance(Duration::from_millis(1));
        table.ask(1, put_with("other", "value", None));
        table.advance(Duration::from_millis(millis));
        table.heal();
        table.request(1, edit("set", None, Update::TakeOut("b".into()))).expect("written");
        assert_eq!(leaf(&mut table, 2, "set"), set(&["a"]));
    }
}

#[test]
fn a_plain_write_waits_for_the_report_of_a_live_replica_although_a_stand_in_has_acknowledged() {
    for (write, left) in [(delete("set", None), 0), (put_with("set", "new", None), 1)] {
        let mut table = Table::new(5);
        let (replicas, _) = table.replicas("set");
        table.request(replicas[0], add("set", "a")).expect("written");
        table.partition(&replicas[..1]);
        table.request(replicas[1], add("set", "b")).expect("written");
        table.heal();
        table.close(replicas[2]);
        table.step(replicas[0], Input::PeerClosed { node: NodeId(replicas[2]), is_gone: true });
        let tag = table.ask(replicas[0], write);
        table.deliver_except(|message| matches!(message, Message::Stored { beside: Some(_), .. }));
        assert!(!table.replies.contains_key(&tag));
        table.wake(replicas[0]);
        table.deliver();
        assert_eq!(table.get(replicas[1], "set").0.len(), left);
    }
}

#[test]
fn a_delete_waits_for_late_replicas_although_the_only_stand_in_has_met_its_quorum() {
    let mut table = Table::new(4);
    let (replicas, others) = table.replicas("set");
    table.partition(&[replicas[0], others[0]]);
    let tag = table.ask(replicas[0], delete("set", None));
    table.deliver();
    while table.count(Fact::HintStored) == 0 {
        table.advance(Duration::from_millis(1));
    }
    assert!(!table.replies.contains_key(&tag));
    table.advance(Duration::from_secs(2));
    assert_matches!(table.replies[&tag], Outcome::Written { .. });
}

#[test]
fn a_full_hash_of_counters_keeps_counting_without_its_first_replica() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("hits");
    let counts = |table: &mut Table, field: usize| {
        let outcome =
            table.request(replicas[1], edit("hits", Some(&format!("{field:1000}")), Update::Count(1)));
        matches!(outcome, Some(Outcome::Written { .. }))
    };
    let fields = (0..).take_while(|&field| counts(&mut table, field)).count();
    table.crash(replicas[0]);
    table.advance(Duration::from_secs(20));
    assert!((0..3).all(|field| counts(&mut table, field)) && !counts(&mut table, fields));
}
