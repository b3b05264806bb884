//! Overload tests: a node rejects excess requests immediately instead of letting them time out.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::node::fact::Fact;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, get, put, strict};

const OVERLOADED: Outcome = Outcome::Rejected(Rejection::Overloaded);

#[test]
fn requests_over_the_open_operation_limit_are_rejected_immediately() {
    let mut table = Table::with(3, |config| config.limits.ops_max = 4);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[..1]);
    let open: Vec<u64> = (0..4).map(|_| table.ask(replicas[0], get("key"))).collect();
    assert_eq!(table.request(replicas[0], get("key")), Some(OVERLOADED));
    assert_eq!(table.put(replicas[0], "key", "value"), Some(OVERLOADED));
    assert_eq!(table.count(Fact::OperationsFull), 2);
    assert!(open.iter().all(|tag| !table.replies.contains_key(tag)), "open requests must stay pending");
    table.heal();
    table.advance(Duration::from_secs(3));
    assert_matches!(table.put(replicas[0], "key", "value"), Some(Outcome::Written { .. }));
}

/// If a node's disk hangs, the node's clients can still write because another replica takes over.
#[test]
fn writes_over_the_unsynced_write_limit_are_forwarded() {
    let mut table = Table::with(3, |config| config.limits.backlog_max = 4);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.insert(replicas[0]);
    let tags: Vec<u64> =
        (0..4).map(|n| table.ask(replicas[0], at(put(&format!("{{key}}{n}"), "v"), Level::All))).collect();
    table.deliver();
    assert_matches!(table.put(replicas[0], "{key}4", "value"), Some(Outcome::Written { .. }));
    assert_eq!((table.count(Fact::BacklogFull), table.count(Fact::WritePassedOn)), (1, 1));
    table.release_syncs(replicas[0], Ok(()));
    assert!(tags.iter().all(|tag| matches!(table.replies[tag], Outcome::Written { .. })));
}

#[test]
fn a_write_is_rejected_and_not_applied_if_every_replica_has_a_full_backlog() {
    let mut table = Table::with(3, |config| config.limits.backlog_max = 4);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.extend(&replicas);
    for &node in &replicas {
        for n in 0..4 {
            table.ask(node, at(put(&format!("{{key}}{n}"), "v"), Level::All));
        }
    }
    table.deliver();
    assert_eq!(table.put(replicas[0], "{key}4", "value"), Some(OVERLOADED));
    for &node in &replicas {
        assert!(table.peek(node, "{key}4").is_empty(), "n{node}");
        table.release_syncs(node, Ok(()));
    }
    assert_matches!(table.put(replicas[0], "{key}4", "value"), Some(Outcome::Written { .. }));
}

/// A replica with a slow disk rejects excess writes immediately, so the coordinator does not have to wait for a
/// timeout. The limit is per coordinator.
#[test]
fn a_replica_with_a_slow_disk_limits_pending_writes_per_coordinator() {
    let mut table = Table::with(3, |config| config.limits.backlog_max = 4);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.insert(replicas[2]);
    for n in 0..4 {
        assert_matches!(table.put(replicas[0], &format!("{{key}}{n}"), "v"), Some(Outcome::Written { .. }));
    }
    let refused = table.request(replicas[0], at(put("{key}4", "v"), Level::All));
    assert_matches!(refused, Some(Outcome::Unknown { acks: 2, needed: 3, .. }));
    assert_eq!(table.count(Fact::StoreRefused), 1);
    let tag = table.ask(replicas[1], at(put("{key}5", "v"), Level::All));
    table.deliver();
    assert!(!table.replies.contains_key(&tag), "an accepted write must wait for the disk");
    table.release_syncs(replicas[2], Ok(()));
    assert_matches!(table.replies[&tag], Outcome::Written { acks: 3, .. });
    // The replica that rejected the write later receives it through a hint.
    assert!(table.peek(replicas[2], "{key}4").is_empty());
    table.advance(Duration::from_secs(5));
    assert!(table.count(Fact::HintDelivered) > 0);
    assert_eq!(table.peek(replicas[2], "{key}4"), table.peek(replicas[0], "{key}4"));
}

#[test]
fn the_backlog_limit_also_applies_to_reads_waiting_for_a_sync() {
    let mut table = Table::with(3, |config| config.limits.backlog_max = 4);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.extend(&replicas);
    table.ask(replicas[0], put("key", "value"));
    table.deliver();
    let one = || at(get("key"), Level::One);
    let open: Vec<u64> = (0..3).map(|_| table.ask(replicas[0], one())).collect();
    table.deliver();
    assert!(open.iter().all(|tag| !table.replies.contains_key(tag)));
    // Three reads and one write are queued at each of the other replicas, using up this coordinator's share of the
    // limit.
    let refused = table.request(replicas[0], one());
    assert_matches!(refused, Some(Outcome::Rejected(Rejection::Timeout { .. })));
    table.release_syncs(replicas[1], Ok(()));
    assert!(open.iter().all(|tag| matches!(table.replies[tag], Outcome::Found { .. })));
}

/// With one node down, requests must not stay open until their deadlines. Otherwise, a few thousand requests per second
/// would hit the open-request limit even though no node is overloaded.
#[test]
fn a_request_completes_once_all_live_replicas_have_responded() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[2..]);
    let open = |table: &Table| table.nodes[&replicas[0]].look().status().open_ops;
    let requests = || [get("key"), put("key", "sloppy"), strict(put("key", "strict"))];
    for request in requests() {
        assert!(table.request(replicas[0], request).is_some());
    }
    assert_eq!(open(&table), 3, "the requests should still be waiting for the third replica");
    table.advance(Duration::from_secs(8));
    let hints = table.count(Fact::HintStored);
    for request in requests() {
        assert!(table.request(replicas[0], request).is_some());
    }
    assert_eq!(open(&table), 0, "no request should wait for a replica known to be down");
    let kept = table.count(Fact::HintStored) - hints;
    assert_eq!(
        (table.count(Fact::StandInMissing), kept),
        (2, 2),
        "the coordinator should keep the hints because there is no stand-in"
    );
}

#[test]
fn an_outlook_mentions_only_the_kinds_of_operation_that_are_open() {
    let mut outlook = Table::new(3).nodes[&1].look().outlook();
    outlook.open.reads = 2;
    let text = outlook.to_string();
    assert!(text.contains("; open reads: 2") && text.matches("; open ").count() == 1, "{text}");
}

#[test]
fn the_only_replica_takes_a_write_if_its_client_can_wait_for_a_slow_disk() {
    let mut table = Table::with(2, |config| config.n = 1);
    let (replicas, others) = table.replicas("key");
    table.slow_disks.insert(replicas[0]);
    table.ask(others[0], put("key", "first"));
    table.advance(Duration::from_secs(3));
    let refused = table.put(others[0], "key", "hurried");
    assert_eq!(refused, Some(Outcome::Rejected(Rejection::NO_COORDINATOR)));
    let mut patient = put("key", "patient");
    patient.options.timeout = Some(Duration::from_secs(20));
    let tag = table.ask(others[0], patient);
    table.advance(Duration::from_secs(1));
    table.release_syncs(replicas[0], Ok(()));
    table.advance(Duration::from_secs(1));
    assert_matches!(table.replies.get(&tag), Some(Outcome::Written { .. }), "{:?}", table.replies.get(&tag));
}
