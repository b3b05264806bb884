//! Tests for strong keys: what a change costs, and what happens if its coordinator fails partway through.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::RequestId;
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::Update;
use kvsim::node::message::Message;
use kvsim::node::pace::PATIENCE_MAX;
use kvsim::node::request::{Alteration, Command, Expiry, Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, edit, get, noise, put, put_with};

const KEY: &str = "strong:key";

/// Returns a three-node cluster in which [`KEY`] has the value "old". Also returns the key's replicas, home first.
fn cluster() -> (Table, [u64; 3]) {
    let mut table = Table::new(3);
    let replicas: [u64; 3] = table.replicas(KEY).0.try_into().expect("three replicas");
    assert_matches!(table.put(replicas[0], KEY, "old"), Some(Outcome::Written { .. }));
    (table, replicas)
}

fn alter(alteration: Alteration) -> Request {
    Request { command: Command::Alter(alteration), ..get(KEY) }
}

fn swap(value: Option<&str>, if_exists: Option<bool>) -> Request {
    alter(Alteration::Swap { value: value.map(Bytes::from), expiry: Expiry::Never, if_exists })
}

fn old_value(outcome: Option<Outcome>) -> Bytes {
    let Some(Outcome::Swapped { old, .. }) = outcome else { panic!("{outcome:?}") };
    old
}

/// Returns the number of frames and syncs that a successful request causes.
fn cost(table: &mut Table, node: u64, request: Request) -> (usize, usize) {
    (table.delivered, table.syncs) = (Vec::new(), 0);
    let outcome = table.request(node, request);
    assert!(!matches!(outcome, None | Some(Outcome::Rejected(_) | Outcome::Unknown { .. })), "{outcome:?}");
    (table.delivered.len(), table.syncs)
}

/// A round trip to the two other replicas takes four frames, and each replica syncs once.
#[test]
fn a_change_takes_one_round_trip_and_one_sync_but_a_read_needs_no_sync() {
    let (mut table, [home, other, _]) = cluster();
    let (_, revision) = table.get(home, KEY);
    for request in [
        put_with(KEY, "1", Some(revision)),
        put(KEY, "2"),
        edit(KEY, None, Update::Count(1)),
        swap(Some("4"), Some(true)),
        alter(Alteration::Append("5".into())),
        swap(None, None),
        put_with(KEY, "6", Some("0".into())),
    ] {
        assert_eq!(cost(&mut table, home, request.clone()), (4, 3), "{request:?}");
    }
    assert_eq!(cost(&mut table, other, put(KEY, "7")), (6, 3), "forwarding should add two frames");
    assert_eq!(cost(&mut table, other, get(KEY)), (4, 0));
}

#[test]
fn a_swap_changes_the_value_only_if_its_condition_is_met() {
    let (mut table, [_, node, _]) = cluster();
    assert_matches!(table.request(node, swap(Some("no"), Some(false))), Some(Outcome::Found { .. }));
    assert_eq!(old_value(table.request(node, swap(None, Some(true)))), Bytes::from("old"));
    assert_eq!(
        table.request(node, swap(Some("no"), Some(true))),
        Some(Outcome::Rejected(Rejection::Changed))
    );
    let created = table.request(node, swap(Some("new"), Some(false)));
    assert_matches!(created, Some(Outcome::Written { result: 0, .. }));
    assert_eq!(table.get(node, KEY).0, ["new"]);
}

#[test]
fn a_retried_append_is_applied_once_and_an_oversized_append_is_rejected() {
    let (mut table, replicas) = cluster();
    let append =
        Request { id: Some(RequestId { client: 1, number: 1 }), ..alter(Alteration::Append("er".into())) };
    for node in replicas {
        assert_matches!(table.request(node, append.clone()), Some(Outcome::Written { result: 5, .. }));
    }
    let max = table.nodes[&1].look().config().value_max;
    let outcome = table.request(1, alter(Alteration::Append(vec![0; max as usize].into())));
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::ValueLength { max })));
    assert_eq!(table.get(1, KEY).0, ["older"]);
}

#[test]
fn a_home_does_not_keep_a_large_old_value_for_a_duplicate_request() {
    for (old, is_kept) in [("x".repeat(1_024), true), ("x".repeat(1_025), false)] {
        let (mut table, [home, other, _]) = cluster();
        table.put(home, KEY, &old);
        table.cut.insert((home, other));
        let tag = table.ask(other, swap(Some("new"), None));
        table.deliver();
        table.heal();
        table.advance(Duration::from_secs(1));
        match &table.replies[&tag] {
            Outcome::Swapped { .. } => assert!(is_kept),
            outcome => {
                assert!(!is_kept && matches!(outcome, Outcome::Written { result: 1, .. }), "{outcome:?}");
            }
        }
    }
}

#[test]
fn strong_and_ordinary_keys_reject_each_others_commands() {
    let (mut table, _) = cluster();
    let add = edit(KEY, None, Update::Add("member".into()));
    assert_eq!(table.request(1, add), Some(Outcome::Rejected(Rejection::Register)));
    let ordinary = Request { key: "key".into(), ..swap(None, None) };
    assert_eq!(table.request(1, ordinary), Some(Outcome::Rejected(Rejection::NotRegister)));
}

/// Returns a cluster in which the key's home proposed "new" to only one other replica and was then cut off.
fn half_proposed() -> (Table, [u64; 3]) {
    let (mut table, [home, reached, missed]) = cluster();
    table.cut.extend([(home, missed), (reached, home)]);
    assert_eq!(table.put(home, KEY, "new"), None);
    table.partition(&[home]);
    (table, [home, reached, missed])
}

/// Sends a request and waits for its outcome.
fn await_outcome(table: &mut Table, node: u64, request: Request) -> Outcome {
    let tag = table.ask(node, request);
    table.advance(Duration::from_secs(3));
    table.replies.remove(&tag).expect("every request has an outcome")
}

fn value(outcome: Outcome) -> Bytes {
    let Outcome::Found { values, .. } = outcome else { panic!("{outcome:?}") };
    values[0].value.clone()
}

#[test]
fn an_unfinished_change_is_visible_to_every_majority_once_it_has_been_read() {
    let (mut table, [home, reached, missed]) = half_proposed();
    assert_eq!(value(await_outcome(&mut table, missed, get(KEY))), Bytes::from("new"));
    for (absent, node) in [(reached, missed), (missed, home), (home, reached)] {
        table.heal();
        table.advance(Duration::from_secs(10));
        table.partition(&[absent]);
        assert_eq!(value(await_outcome(&mut table, node, get(KEY))), Bytes::from("new"));
    }
}

/// The home's proposal has reached no other replica, so the other two evaluate a condition without seeing the proposal.
/// They then change the key, and the old proposal must not surface when the home returns (cf. scylladb/scylladb#6299).
#[test]
fn an_abandoned_proposal_does_not_surface_after_a_failed_condition_and_a_later_change() {
    let (mut table, [home, one, other]) = cluster();
    table.partition(&[home]);
    assert_matches!(await_outcome(&mut table, home, put(KEY, "new")), Outcome::Unknown { .. });
    table.advance(Duration::from_secs(20));
    let create = put_with(KEY, "created", Some("0".into()));
    assert_eq!(await_outcome(&mut table, one, create), Outcome::Rejected(Rejection::Changed));
    assert_eq!(old_value(Some(await_outcome(&mut table, one, swap(Some("last"), None)))), Bytes::from("old"));
    table.heal();
    table.advance(Duration::from_secs(20));
    table.partition(&[one]);
    assert_eq!(value(await_outcome(&mut table, other, get(KEY))), Bytes::from("last"));
}

#[test]
fn only_single_replica_reads_succeed_without_a_majority() {
    let (mut table, [_, node, _]) = cluster();
    table.partition(&[node]);
    assert_matches!(await_outcome(&mut table, node, get(KEY)), Outcome::Rejected(_));
    assert_eq!(value(await_outcome(&mut table, node, at(get(KEY), Level::One))), Bytes::from("old"));
}

/// The first change made during the partition is lost, so the home is marked silent long before gossip declares it
/// down.
#[test]
fn a_change_takes_three_round_trips_once_the_home_is_known_to_be_silent() {
    let (mut table, [home, next, _]) = cluster();
    for _ in 0..200 {
        table.put(next, "ordinary", "value");
    }
    table.partition(&[home]);
    table.advance(Duration::from_millis(1));
    assert_eq!(table.put(next, KEY, "lost"), None);
    table.advance(PATIENCE_MAX);
    table.delivered.clear();
    assert_matches!(table.put(next, KEY, "new"), Some(Outcome::Written { .. }));
    let asked = table.delivered.iter().filter(|(.., message)| matches!(message, Message::Register { .. }));
    assert_eq!(asked.count(), 3, "expected a rejected prepare, a successful prepare and a vote");
}

#[test]
fn a_new_expiry_time_changes_the_revision() {
    let (mut table, [home, ..]) = cluster();
    let (_, revision) = table.get(home, KEY);
    table.request(home, edit(KEY, None, Update::Expire(Some(WallTime(u64::MAX))))).expect("written");
    let outcome = table.request(home, put_with(KEY, "new", Some(revision)));
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Changed)));
}

#[test]
fn a_sweep_removes_the_promises_for_keys_that_never_had_a_value() {
    const PROMISES: u8 = 5;
    let mut table = Table::with(3, |config| config.sweep_every = Duration::from_secs(5));
    table.request(1, edit(KEY, None, Update::Expire(None))).expect("answered");
    assert_eq!(table.engine_keys(2, PROMISES), 1);
    table.advance(Duration::from_secs(30));
    assert_eq!(table.engine_keys(2, PROMISES), 0);
    assert_matches!(table.put(1, KEY, "new"), Some(Outcome::Written { .. }));
}

#[test]
fn a_key_stays_readable_while_two_replicas_are_too_short_of_space_for_a_longer_value() {
    let (mut table, [home, second, third]) = cluster();
    table.measures_space = true;
    (0..4).for_each(|number| drop(table.put(home, &format!("ballast{number}"), &noise(8_000, number))));
    for node in [second, third] {
        let disk = table.disks.get_mut(&node).expect("a disk");
        disk.set_capacity(Some(disk.used() + 10_000));
    }
    table.advance(Duration::from_secs(1));
    table.ask(home, put(KEY, "a longer value"));
    table.advance(Duration::from_secs(10));
    assert_eq!(table.get(second, KEY).0, ["old"]);
}
