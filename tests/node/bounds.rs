//! Boundary tests for the value and sibling limits: the last request within a limit succeeds, and the first one over it
//! is rejected.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::limits::{SIBLINGS_BYTES_MAX, SIBLINGS_MAX, VALUE_MAX};
use kvsim::base::time::{Duration, WallTime};
use kvsim::causal::types::edit::{Edit, Update};
use kvsim::causal::types::part::OVERHEAD;
use kvsim::node::fact::Fact;
use kvsim::node::limits::Limits;
use kvsim::node::request::{Command, Outcome, Rejection, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, edit, get, put_with};

/// Writes a value that replaces nothing and so becomes a sibling.
fn add(table: &mut Table, value: &str) -> Outcome {
    table.request(1, put_with("key", value, Some(Bytes::default()))).expect("an outcome")
}

#[test]
fn a_key_rejects_siblings_beyond_the_limit() {
    let mut table = Table::new(3);
    for number in 0..SIBLINGS_MAX {
        let outcome = add(&mut table, &number.to_string());
        assert_matches!(outcome, Outcome::Written { .. }, "{number}: {outcome:?}");
    }
    let refused = Outcome::Rejected(Rejection::Siblings { max: SIBLINGS_MAX as u32 });
    assert_eq!(add(&mut table, "one more"), refused);
    let (values, context) = table.get(2, "key");
    assert_eq!(values.len(), SIBLINGS_MAX);
    table.request(1, put_with("key", "reconciled", Some(context)));
    assert_matches!(add(&mut table, "one more"), Outcome::Written { .. });
}

#[test]
fn maximum_size_siblings_are_accepted_up_to_the_total_limit() {
    let mut table = Table::with(3, |config| config.value_max = VALUE_MAX as u32);
    let refused = Outcome::Rejected(Rejection::ValueLength { max: VALUE_MAX as u32 });
    assert_eq!(add(&mut table, &"v".repeat(VALUE_MAX + 1)), refused);
    for number in 0..SIBLINGS_BYTES_MAX / VALUE_MAX {
        let outcome = add(&mut table, &number.to_string().repeat(VALUE_MAX));
        assert_matches!(outcome, Outcome::Written { .. }, "{number}: {outcome:?}");
    }
    let refused = Outcome::Rejected(Rejection::Large { max: SIBLINGS_BYTES_MAX as u32 });
    assert_eq!(add(&mut table, "x"), refused);
    assert_eq!(table.get(2, "key").0.len(), SIBLINGS_BYTES_MAX / VALUE_MAX);
}

/// Each node enforces its own limit on the writes it coordinates but stores anything that other nodes have accepted.
#[test]
fn a_node_with_a_lower_limit_still_stores_larger_values_and_can_shrink_them() {
    let mut table = Table::with(3, |config| {
        let is_first = config.node.expect("test nodes have IDs").0 == 1;
        config.value_max = if is_first { VALUE_MAX as u32 } else { 128 << 10 };
    });
    let value = Bytes::from("v".repeat(120 << 10).as_str());
    for field in ["a", "b", "c", "d"] {
        let outcome = table.request(1, edit("map", Some(field), Update::Assign(value.clone())));
        assert_matches!(outcome, Some(Outcome::Written { .. }));
    }
    assert_eq!(table.peek(2, "map"), table.peek(1, "map"));
    let refused = Some(Outcome::Rejected(Rejection::Large { max: 256 << 10 }));
    let more = edit("map", Some("e"), Update::Assign(Bytes::from("v")));
    assert_eq!(table.request(2, more.clone()), refused);
    for field in ["a", "b"] {
        let outcome = table.request(2, edit("map", Some(field), Update::Clear));
        assert_matches!(outcome, Some(Outcome::Written { result: 1, .. }));
    }
    assert_matches!(table.request(2, more), Some(Outcome::Written { .. }));
}

#[test]
fn a_node_with_a_lower_limit_coordinates_what_the_clients_node_has_accepted() {
    let mut table = Table::with(3, |config| {
        config.value_max = if config.node.expect("test nodes have IDs").0 == 1 { 100 } else { 10 };
    });
    for number in 0..20 {
        let outcome = table.put(1, &format!("strong:{number}"), &"v".repeat(100));
        assert_matches!(outcome, Some(Outcome::Written { .. }), "{number}");
    }
    assert_eq!(
        table.put(2, "key", &"v".repeat(11)),
        Some(Outcome::Rejected(Rejection::ValueLength { max: 10 }))
    );
}

#[test]
fn a_key_that_a_merge_has_given_too_many_siblings_accepts_an_expiry_time() {
    let mut table = Table::new(3);
    table.partition(&[3]);
    for node in [1, 3] {
        for number in 0..SIBLINGS_MAX {
            table.request(node, at(put_with("key", &number.to_string(), Some(Bytes::default())), Level::One));
        }
    }
    table.heal();
    table.advance(Duration::from_secs(30));
    assert_eq!(table.get(1, "key").0.len(), 2 * SIBLINGS_MAX);
    let outcome = table.request(1, edit("key", None, Update::Expire(Some(WallTime(u64::MAX / 2)))));
    assert_matches!(outcome, Some(Outcome::Written { .. }));
    assert_matches!(add(&mut table, "one more"), Outcome::Rejected(Rejection::Siblings { .. }));
}

#[test]
fn the_records_of_a_full_hash_of_counters_leave_room_for_other_types() {
    let mut table = Table::with(1, |config| config.value_max = VALUE_MAX as u32);
    let counts = |batch: usize| {
        let field = |number| Some(format!("{batch}:{number:0>1000}").as_str().into());
        let edits = (0..50).map(|number| Edit { field: field(number), update: Update::Count(1) }).collect();
        Request { command: Command::Edit { edits }, ..get("key") }
    };
    let is_written = |outcome| matches!(outcome, Some(Outcome::Written { .. }));
    assert!((0..).take_while(|&batch| is_written(table.request(1, counts(batch)))).count() > 30);
    assert!(is_written(table.put(1, "key", "small")));
    assert!(table.peek(1, "key").value_bytes() > SIBLINGS_BYTES_MAX);
    assert!(is_written(table.put(1, "key", &"v".repeat(VALUE_MAX))));
    assert!(is_written(table.request(1, put_with("key", &"v".repeat(VALUE_MAX), Some(Bytes::default())))));
    assert_matches!(add(&mut table, "v"), Outcome::Rejected(Rejection::Large { .. }));
}

#[test]
fn an_expiry_time_takes_no_room_from_the_members_of_a_set() {
    let mut table = Table::with(1, |config| config.value_max = VALUE_MAX as u32);
    let member = |letter: &str| Update::Add(letter.repeat(VALUE_MAX - OVERHEAD).as_str().into());
    for update in [member("a"), Update::Expire(Some(WallTime(u64::MAX / 2))), member("b")] {
        assert_matches!(table.request(1, edit("key", None, update)), Some(Outcome::Written { .. }));
    }
    let outcome = table.request(1, edit("key", None, Update::Add(Bytes::default())));
    assert_matches!(outcome, Some(Outcome::Rejected(Rejection::Large { .. })));
}

#[test]
fn the_overdue_edits_of_a_burst_are_applied_in_several_steps() {
    let mut table = Table::new(3);
    let assign = |number: usize| edit("key", Some(&number.to_string()), Update::Assign("value".into()));
    table.slow_disks.extend([1, 2, 3]);
    let tags: Vec<u64> = (0..200).map(|number| table.ask(1, assign(number))).collect();
    let mut applied = table.peek(1, "key").parts().len();
    while applied < tags.len() && table.replies.is_empty() {
        table.advance(Duration::from_millis(1));
        let before = std::mem::replace(&mut applied, table.peek(1, "key").parts().len());
        assert!(applied - before <= 1 + Limits::default().edits_grouped, "{before} to {applied}");
    }
    (1..=3).for_each(|node| table.release_syncs(node, Ok(())));
    assert!(table.count(Fact::EditParked) > 2 * Limits::default().edits_grouped);
    assert!(tags.iter().all(|tag| matches!(table.replies.get(tag), Some(Outcome::Written { .. }))));
}

/// A replica that was unreachable receives maximum-size values, either as hints or through repair.
#[test]
fn maximum_size_values_reach_a_returning_replica() {
    let value = "v".repeat(VALUE_MAX);
    for has_hints in [true, false] {
        let mut table = Table::with(3, |config| {
            config.value_max = VALUE_MAX as u32;
            if has_hints {
                config.exchange_every = Duration::from_secs(1000);
            } else {
                config.limits.hints_bytes_max = 0;
            }
        });
        table.partition(&[3]);
        for number in 0..8 {
            let outcome = table.put(1, &format!("{{key}}{number}"), &value);
            assert_matches!(outcome, Some(Outcome::Written { .. }), "{number}: {outcome:?}");
        }
        table.advance(Duration::from_secs(3));
        assert!(table.peek(3, "{key}0").is_empty());
        table.heal();
        table.advance(Duration::from_secs(30));
        for number in 0..8 {
            let key = format!("{{key}}{number}");
            assert!(
                !table.peek(3, &key).is_empty() && table.peek(3, &key) == table.peek(1, &key),
                "{key}, {has_hints}"
            );
        }
        assert_eq!(table.count(Fact::HintDelivered) > 0, has_hints);
    }
}
