//! Tests for R and W: which responses count, and when.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::limits::{KEY_MAX, VALUE_DEFAULT_MAX};
use kvsim::base::time::Duration;
use kvsim::disk::DiskError;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::outbox::Halt;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::{Impossible, Level};
use kvsim::sim::world::disk::SimDisk;

use crate::table::{Table, at, get, is_unknown, put, put_with, strict};

#[test]
fn a_write_is_acknowledged_only_once_it_is_on_w_disks() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.extend(&replicas);
    let tag = table.ask(replicas[0], put("key", "value"));
    table.deliver();
    assert!(!table.replies.contains_key(&tag), "the write was answered before it reached any disk");
    table.release_syncs(replicas[1], Ok(()));
    assert!(!table.replies.contains_key(&tag), "one disk should not be a quorum");
    table.release_syncs(replicas[2], Ok(()));
    assert_matches!(table.replies[&tag], Outcome::Written { acks: 2, .. }, "{:?}", table.replies[&tag]);
}

#[test]
fn a_strict_write_counts_a_wiped_replica_only_together_with_all_the_others() {
    let mut table = Table::new(3);
    let config = table.crash(2);
    table.disks.insert(2, SimDisk::new());
    table.partition(&[3]);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(1));
    let outcome = |table: &mut Table, request| {
        let tag = table.ask(1, request);
        table.advance(Duration::from_secs(3));
        table.replies[&tag].clone()
    };
    let doubtful = outcome(&mut table, strict(put("key", "1")));
    assert!(is_unknown(&doubtful, 1, 2), "{doubtful:?}");
    let mut primary = put("key", "1");
    primary.options.pw = Some(Level::Quorum);
    table.advance(Duration::from_secs(5));
    let early = table.request(1, primary);
    assert_matches!(early, Some(Outcome::Unknown { acks: 1, needed: 2, unmet: Knob::Pw, .. }));
    assert_matches!(outcome(&mut table, put("key", "2")), Outcome::Written { acks: 2, .. });
    table.heal();
    table.advance(Duration::from_secs(3));
    let config = table.crash(2);
    table.disks.insert(2, SimDisk::new());
    table.boot(config).expect("it starts");
    let all = outcome(&mut table, strict(at(put("key", "3"), Level::All)));
    assert_matches!(all, Outcome::Written { acks: 3, .. });
}

/// The network delivers a write twice. The second copy is a no-op, but its acknowledgement must wait, because the first
/// copy might not be synced yet.
#[test]
fn a_duplicate_write_is_not_acknowledged_before_the_first_copy_is_durable() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    let slow = replicas[1];
    table.slow_disks.insert(slow);
    table.ask(replicas[0], put("key", "value"));
    table.deliver();
    let (store, from) = table
        .delivered
        .iter()
        .find_map(|(from, to, message)| match message {
            Message::Store { .. } if *to == slow => Some((message.clone(), *from)),
            _ => None,
        })
        .expect("the write was sent to the slow replica");
    let from = table.nodes[&from].sender();
    table.step(slow, Input::Peer { from, message: store });
    table.deliver();
    let stored = |table: &Table| {
        table
            .delivered
            .iter()
            .filter(|(from, _, m)| *from == slow && matches!(m, Message::Stored { .. }))
            .count()
    };
    assert_eq!(stored(&table), 0);
    table.release_syncs(slow, Ok(()));
    assert_eq!(stored(&table), 2);
}

#[test]
fn a_read_needs_r_responses_even_for_a_missing_key() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.partition(&[replicas[0]]);
    assert_eq!(table.request(replicas[0], get("key")), None, "one reply should not be a quorum");
    table.advance(Duration::from_secs(3));
    let one = table.request(replicas[0], at(get("key"), Level::One));
    assert_matches!(one, Some(Outcome::Found { values, .. }) if values.is_empty());
}

#[test]
fn the_consistency_level_sets_the_number_of_required_responses() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.partition(&[replicas[2]]);
    let acks = |outcome| match outcome {
        Some(Outcome::Written { acks, .. }) => acks,
        other => panic!("{other:?}"),
    };
    assert!(acks(table.request(replicas[0], at(put("key", "a"), Level::One))) >= 1);
    assert!(acks(table.request(replicas[0], at(put("key", "b"), Level::Count(2)))) >= 2);
    let tag = table.ask(replicas[0], at(put("key", "c"), Level::All));
    table.advance(Duration::from_secs(3));
    assert!(is_unknown(&table.replies[&tag], 2, 3));
    let impossible = table.request(replicas[0], at(put("key", "d"), Level::Count(4)));
    let why = Impossible::MoreThanReplicas { asked: 4, n: 3 };
    let rejection = Rejection::Impossible { knob: Knob::W, why };
    assert_eq!(impossible, Some(Outcome::Rejected(rejection)));
}

#[test]
fn any_node_accepts_a_write_and_one_replica_coordinates_it() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    let outcome = table.put(others[0], "key", "value");
    let Some(Outcome::Written { dot, .. }) = outcome else { panic!("{outcome:?}") };
    assert!(replicas.contains(&dot.actor.node.0), "the write must be numbered by a replica");
    assert_eq!(table.count(Fact::RequestForwarded), 1);
    assert_eq!(table.get(others[1], "key").0, ["value"]);
    assert_eq!(table.peek(replicas[0], "key").versions().len(), 1);
}

/// Returns the sender, receiver and message of the first forwarded write that was delivered.
fn forwarded(table: &Table) -> (u64, u64, Message) {
    let is_forward = |sent: &&(u64, u64, Message)| sent.2.forwarding().is_some();
    table.delivered.iter().find(is_forward).cloned().expect("a write was forwarded")
}

/// The network may duplicate frames. If a replica coordinated both copies of a forwarded write, the second would have
/// the same context as the first, and the two would become siblings.
#[test]
fn a_write_forwarded_twice_is_coordinated_only_once() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    let (_, context) = table.get(others[0], "key");
    table.request(others[0], put_with("key", "value", Some(context)));
    let (from, to, forward) = forwarded(&table);
    let from = table.nodes[&from].sender();
    table.step(to, Input::Peer { from, message: forward });
    table.deliver();
    assert_eq!(table.count(Fact::ForwardRepeated), 1);
    assert_eq!(table.get(replicas[0], "key").0, ["value"]);
}

/// Either the forwarded write or its reply is lost. If the reply is lost, the replica has already coordinated the write
/// and simply resends its reply.
#[test]
fn a_forwarded_write_is_resent_to_the_same_replica_if_no_reply_arrives() {
    for reply_is_lost in [false, true] {
        let mut table = Table::new(5);
        let (replicas, others) = table.replicas("key");
        table.put(others[0], "key", "first");
        let (_, near, _) = forwarded(&table);
        table.advance(Duration::from_millis(1));
        table.cut.insert(if reply_is_lost { (near, others[0]) } else { (others[0], near) });
        let tag = table.ask(others[0], put_with("key", "second", Some(Bytes::default())));
        table.deliver();
        assert!(!table.replies.contains_key(&tag));
        table.heal();
        table.advance(Duration::from_millis(200));
        let reply = &table.replies[&tag];
        assert_matches!(reply, Outcome::Written { .. });
        let repeated = usize::from(reply_is_lost);
        assert_eq!((table.count(Fact::ForwardedAgain), table.count(Fact::ForwardRepeated)), (1, repeated));
        assert_eq!(table.get(replicas[1], "key").0, ["second", "first"], "the write must be applied once");
    }
}

/// The network delivers a second copy of a forwarded write after the replica has restarted. The replica has forgotten
/// the first copy but must not coordinate the write again, as that would undo a newer write.
#[test]
fn a_forwarded_write_redelivered_after_a_restart_is_not_coordinated_again() {
    let mut table = Table::new(5);
    let (_, others) = table.replicas("key");
    table.put(others[0], "key", "old");
    let (from, to, forward) = forwarded(&table);
    table.put(others[1], "key", "new");
    let config = table.crash(to);
    table.boot(config).expect("it restarts");
    let from = table.nodes[&from].sender();
    table.step(to, Input::Peer { from, message: forward });
    table.advance(Duration::from_secs(5));
    assert_eq!(table.count(Fact::StaleForward), 1);
    assert_eq!(table.get(others[0], "key").0, ["new"]);
}

/// A forwarded write carries its target replica's generation. If the replica has restarted in the meantime, it rejects
/// the write immediately and reports its new generation so that the next forwarded write succeeds.
#[test]
fn a_write_forwarded_to_a_restarted_replica_fails_fast_and_the_next_one_succeeds() {
    let mut table = Table::new(5);
    let (_, others) = table.replicas("key");
    table.put(others[0], "key", "first");
    let (_, near, _) = forwarded(&table);
    let config = table.crash(near);
    table.boot(config).expect("it restarts");
    let outcome = table.put(others[0], "key", "second");
    assert!(outcome.as_ref().is_some_and(|outcome| is_unknown(outcome, 0, 2)), "{outcome:?}");
    table.put(others[0], "key", "third");
    assert_eq!(table.count(Fact::StaleForward), 1, "the third write should carry the current generation");
    table.advance(Duration::from_secs(3));
    assert_matches!(table.put(others[0], "key", "fourth"), Some(Outcome::Written { .. }));
}

/// The coordinator knows more about a forwarded write's outcome than the forwarding node does, so the coordinator must
/// reply before that node times out.
#[test]
fn a_forwarded_write_that_times_out_reports_what_its_coordinator_knows() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.put(others[0], "key", "value");
    let (_, near, _) = forwarded(&table);
    table.slow_disks.extend(replicas.iter().filter(|node| **node != near));
    let tag = table.ask(others[0], strict(put("key", "slow")));
    table.advance(Duration::from_secs(3));
    let reply = &table.replies[&tag];
    assert_matches!(reply, Outcome::Unknown { acks: 1, needed: 2, write: Some(_), .. });
}

/// One node cannot reach a replica, but all other nodes can, so the replica is not declared down. The first write that
/// the node forwards to this replica times out. After that, the node forwards all writes to the next replica until the
/// unreachable one responds to another request.
#[test]
fn a_replica_that_timed_out_receives_no_forwarded_writes_until_it_responds() {
    let mut table = Table::new(5);
    let (_, others) = table.replicas("key");
    let asked = |table: &Table| {
        let forwards = table.delivered.iter().filter(|sent| sent.2.forwarding().is_some());
        forwards.map(|sent| sent.1).collect::<Vec<u64>>()
    };
    table.put(others[0], "key", "first");
    let near = asked(&table)[0];
    table.cut.extend([(others[0], near), (near, others[0])]);
    table.advance(Duration::from_millis(1));
    let outcome = |table: &mut Table| {
        let tag = table.ask(others[0], put("key", "value"));
        table.advance(Duration::from_secs(3));
        let reply = &table.replies[&tag];
        assert!(matches!(reply, Outcome::Written { .. }) || is_unknown(reply, 0, 2), "{reply:?}");
        matches!(reply, Outcome::Written { .. })
    };
    let found: Vec<bool> = (0..9).map(|_| outcome(&mut table)).collect();
    assert_eq!(found, [false, true, true, true, true, true, true, true, true]);
    assert_eq!(table.count(Fact::MemberDown), 0);
    table.heal();
    table.advance(Duration::from_secs(5));
    table.delivered.clear();
    assert!((0..3).all(|_| outcome(&mut table)));
    assert_eq!(asked(&table), [near; 3], "a probe should have shown that `near` has recovered");
}

#[test]
fn a_replica_that_is_cut_off_hands_writes_back() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.put(others[0], "key", "first");
    let (_, near, _) = forwarded(&table);
    table.cut.extend(replicas.iter().flat_map(|&node| [(node, near), (near, node)]));
    let is_written = [(); 2].map(|()| {
        let tag = table.ask(others[0], strict(put("key", "value")));
        table.advance(Duration::from_secs(3));
        matches!(table.replies[&tag], Outcome::Written { .. })
    });
    assert_eq!((is_written, table.count(Fact::CoordinatorCutOff)), ([false, true], 1));
}

/// A node crashes and restarts while a replica is syncing a write that the node coordinated. The late acknowledgement
/// must not count towards a new write.
#[test]
fn an_acknowledgement_for_an_earlier_incarnation_does_not_count() {
    let mut table = Table::new(3);
    table.partition(&[3]);
    table.slow_disks.insert(2);
    table.ask(1, put("before", "value"));
    table.deliver();
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(2));
    table.cut.insert((1, 2));
    let tag = table.ask(1, put("after", "value"));
    table.deliver();
    table.release_syncs(2, Ok(()));
    assert!(
        table
            .delivered
            .iter()
            .any(|(from, to, m)| (*from, *to) == (2, 1) && matches!(m, Message::Stored { .. }))
    );
    assert!(!table.replies.contains_key(&tag), "one disk should not be a quorum");
}

#[test]
fn a_write_is_rejected_and_not_applied_if_no_replica_quorum_is_reachable() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    for node in [replicas[0], others[0]] {
        let outcome = table.request(node, strict(put("key", "value")));
        let rejection = Rejection::Unavailable { knob: Knob::W, usable: 1, needed: 2 };
        assert_eq!(outcome, Some(Outcome::Rejected(rejection)), "at n{node}");
    }
    assert!(table.peek(replicas[0], "key").is_empty());
}

#[test]
fn keys_and_values_of_invalid_length_are_rejected() {
    let mut table = Table::new(3);
    let long = "k".repeat(KEY_MAX + 1);
    let outcome = table.put(1, &long, "value");
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::KeyLength { max: KEY_MAX as u32 })));
    assert_matches!(table.put(1, "", "v"), Some(Outcome::Rejected(Rejection::KeyLength { .. })));
    let max = VALUE_DEFAULT_MAX as u32;
    let outcome = table.put(1, "key", &"v".repeat(VALUE_DEFAULT_MAX + 1));
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::ValueLength { max })));
    assert_matches!(table.put(1, "key", &"v".repeat(VALUE_DEFAULT_MAX)), Some(Outcome::Written { .. }));
}

#[test]
fn a_context_that_is_forged_or_belongs_to_another_key_is_rejected() {
    let mut table = Table::new(3);
    table.put(1, "mine", "value");
    let (_, context) = table.get(1, "mine");
    for token in [context, Bytes::from("forged")] {
        let outcome = table.request(1, put_with("yours", "value", Some(token)));
        assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Context)));
    }
}

/// After a failed sync, the state of the disk is unknown. The node must not guess, retry or continue.
#[test]
fn a_failed_sync_halts_the_node_and_leaves_write_outcomes_unknown() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.insert(replicas[0]);
    let tag = table.ask(replicas[0], at(put("key", "value"), Level::All));
    table.deliver();
    table.release_syncs(replicas[0], Err(DiskError::Io));
    assert_eq!(table.halts[&replicas[0]], Halt::Storage(DiskError::Io));
    assert!(is_unknown(&table.replies[&tag], 2, 3));
    assert_eq!(table.request(replicas[0], get("key")), None, "a halted node should not reply");
}
