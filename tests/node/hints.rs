//! Tests for sloppy quorums and hinted hand-off.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::Outcome;
use kvsim::ring::history::History;
use kvsim::ring::layout::Member;

use crate::table::{Table, is_unknown, put, strict};

fn hints(table: &Table) -> u64 {
    table.nodes.values().map(|node| node.look().status().hints).sum()
}

#[test]
fn a_returning_replica_receives_its_missed_writes_through_hints() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&[replicas[2]]);
    table.advance(Duration::from_secs(8));
    table.put(replicas[0], "key", "value");
    table.advance(Duration::from_secs(3));
    assert!(hints(&table) > 0);
    assert!(table.peek(replicas[2], "key").is_empty());
    table.heal();
    // The `HintDelivered` fact shows that the write arrived through a hint rather than an exchange.
    table.advance(Duration::from_secs(5));
    assert_eq!(table.peek(replicas[2], "key"), table.peek(replicas[0], "key"));
    assert_eq!(hints(&table), 0);
    assert!(table.count(Fact::HintDelivered) > 0);
}

/// One replica is down, and its stand-in has the write on disk. Another replica has the write only in memory, so the
/// coordinator is the only replica that acknowledges the write.
#[test]
fn a_hint_counts_towards_w_only_if_the_client_accepts_stand_ins() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&[replicas[2]]);
    table.advance(Duration::from_secs(8));
    table.slow_disks.insert(replicas[1]);
    let tag = table.ask(replicas[0], put("key", "value"));
    // The write first waits a moment for the slow replica, which may know of a value that it must replace.
    table.advance(Duration::from_millis(200));
    let outcome = table.replies.get(&tag);
    assert_matches!(outcome, Some(Outcome::Written { acks: 2, hints: 1, durable: 1, .. }));
    let tag = table.ask(replicas[0], strict(put("{key}strict", "value")));
    table.deliver();
    assert_eq!(hints(&table), 2, "the stand-in should still store a hint");
    assert!(!table.replies.contains_key(&tag));
    table.release_syncs(replicas[1], Ok(()));
    assert_matches!(table.replies[&tag], Outcome::Written { acks: 2, hints: 0, durable: 2, .. });
}

/// Two replicas have only just become unreachable and are not yet suspected. At first, no hints are stored for them. At
/// the deadline, one hint is stored for each missing acknowledgement.
#[test]
fn a_hint_is_stored_for_each_replica_that_misses_the_deadline() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[1..]);
    let tag = table.ask(replicas[0], strict(put("key", "value")));
    table.deliver();
    assert_eq!(hints(&table), 0);
    table.advance(Duration::from_secs(3));
    assert!(is_unknown(&table.replies[&tag], 1, 2));
    assert_eq!(hints(&table), 2);
}

/// If the coordinator crashed before its sync, its next dot would cover a write that survives only in the hints.
#[test]
fn hints_wait_until_a_replica_has_synced_the_write() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    table.slow_disks.insert(replicas[0]);
    let tag = table.ask(replicas[0], put("key", "value"));
    table.deliver();
    assert_eq!(hints(&table), 0);
    assert!(!table.replies.contains_key(&tag));
    table.release_syncs(replicas[0], Ok(()));
    let reply = &table.replies[&tag];
    assert_matches!(reply, Outcome::Written { acks: 2, hints: 1, durable: 1, .. });
    assert_eq!(hints(&table), 2);
}

#[test]
fn hints_survive_a_crash_of_the_node_that_stores_them() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    let (keeper, away) = (replicas[0], replicas[2]);
    table.partition(&[away]);
    table.put(keeper, "key", "value");
    table.advance(Duration::from_secs(3));
    assert_eq!(table.nodes[&keeper].look().status().hints, 1);
    let config = table.crash(keeper);
    table.boot(config).expect("it restarts");
    assert_eq!(table.nodes[&keeper].look().status().hints, 1);
    table.heal();
    table.advance(Duration::from_secs(8));
    assert_eq!(hints(&table), 0);
    assert_eq!(table.peek(away, "key"), table.peek(keeper, "key"));
}

/// If a hint were deleted as soon as it was sent, or while its target had the write only in memory, a crash of the
/// target could lose the write.
#[test]
fn a_hint_is_kept_until_its_target_has_the_write_on_disk() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    let (keeper, away) = (replicas[0], replicas[2]);
    table.partition(&[away]);
    table.put(keeper, "key", "value");
    table.advance(Duration::from_secs(3));
    table.heal();
    table.slow_disks.insert(away);
    table.advance(Duration::from_secs(6));
    assert_eq!(table.nodes[&keeper].look().status().hints, 1);
    assert!(table.count(Fact::HandoffExpired) > 0);
    table.release_syncs(away, Ok(()));
    table.advance(Duration::from_secs(3));
    assert_eq!(table.nodes[&keeper].look().status().hints, 0);
}

/// A replica is down for longer than the hint retention period. Neither a restart nor a later write extends a hint's
/// lifetime.
#[test]
fn an_expired_hint_is_dropped_and_reported() {
    let mut table = Table::with(3, |config| config.hint_age_max = Duration::from_secs(60));
    let (replicas, _) = table.replicas("key");
    let (keeper, away) = (replicas[0], replicas[2]);
    table.partition(&[away]);
    table.put(keeper, "key", "value");
    table.advance(Duration::from_secs(35));
    table.put(keeper, "key", "again");
    table.advance(Duration::from_secs(5));
    let config = table.crash(keeper);
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(15));
    assert_eq!((hints(&table), table.count(Fact::HintDropped)), (1, 0));
    table.advance(Duration::from_secs(10));
    assert_eq!((hints(&table), table.count(Fact::HintDropped)), (0, 1));
    assert_eq!(table.count(Fact::HintExpired), 1);
    let config = table.crash(keeper);
    table.boot(config).expect("it restarts");
    assert_eq!(hints(&table), 0, "the hint must be deleted from disk too");
    table.heal();
    table.advance(Duration::from_secs(30));
    assert_eq!(table.peek(away, "key"), table.peek(keeper, "key"), "repair should deliver the write");
}

/// A hint that counted towards W does not expire, because the coordinator may have the only other copy of the write.
#[test]
fn a_hint_that_counted_towards_w_is_exempt_from_the_age_limit() {
    let mut table = Table::with(5, |config| config.hint_age_max = Duration::from_secs(60));
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    let outcome = table.put(replicas[0], "key", "value");
    assert_matches!(outcome, Some(Outcome::Written { hints: 1.., durable: 1, .. }));
    table.advance(Duration::from_secs(200));
    assert_eq!((hints(&table), table.count(Fact::HintDropped)), (2, 0));
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!(hints(&table), 0);
    assert_eq!(table.peek(replicas[2], "key"), table.peek(replicas[0], "key"));
}

#[test]
fn stored_hints_never_exceed_their_size_limit() {
    let mut table = Table::with(3, |config| config.limits.hints_bytes_max = 2500);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[2..]);
    for number in 0..4 {
        // The hash tag maps all keys to the same slot, so they have the same replicas.
        let outcome = table.put(replicas[0], &format!("{{key}}{number}"), &"v".repeat(1000));
        assert_matches!(
            outcome,
            Some(Outcome::Written { .. }),
            "writes must continue when hints reach their limit"
        );
    }
    table.advance(Duration::from_secs(3));
    assert_eq!((hints(&table), table.count(Fact::HintDropped), table.count(Fact::HintsFull)), (2, 2, 2));
}

/// A hint's target leaves the layout. The target's replacement now needs the write, and the hint may be the only
/// available copy.
#[test]
fn a_hint_for_a_node_that_left_the_layout_goes_to_a_current_replica() {
    let mut table = Table::with(5, |config| config.exchange_every = Duration::from_secs(100_000));
    let (replicas, others) = table.replicas("key");
    // Only the coordinator and the stand-ins get the write, and the coordinator is then cut off.
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    table.put(replicas[0], "key", "value");
    assert_eq!(hints(&table), 2);
    table.heal();
    table.partition(&replicas);
    let message = layout_of(&table, |node| u16::from(node != replicas[1]));
    let from = table.nodes[&others[0]].sender();
    for node in 1..=5 {
        if node != others[0] {
            table.step(node, Input::Peer { from, message: message.clone() });
        }
    }
    let from = table.nodes[&others[1]].sender();
    table.step(others[0], Input::Peer { from, message });
    table.heal();
    table
        .cut
        .extend(replicas[..2].iter().flat_map(|&gone| (1..=5).flat_map(move |n| [(gone, n), (n, gone)])));
    table.advance(Duration::from_secs(20));
    assert!(table.count(Fact::HintRerouted) > 0);
    assert_eq!(hints(&table), 0);
    let (now, _) = table.replicas("key");
    let holders = now.iter().filter(|&&node| !table.clone().peek(node, "key").is_empty());
    assert!(holders.count() >= 2);
}

/// Lets the slow disk of `target` catch up repeatedly, and returns the most hints that followed at once. A hand-off
/// that has timed out starts slowly, so it takes a few rounds to fill its window.
fn largest_burst(table: &mut Table, target: u64) -> usize {
    let is_hint =
        |message: &Message| matches!(message, Message::Store { key, .. } if !key.starts_with(b"other"));
    let burst = |_| {
        table.delivered.clear();
        // Two syncs are enough to persist all pending hints on the target: the sync in progress and the next one.
        (0..2).for_each(|_| table.end_syncs(target));
        table.delivered.iter().filter(|(_, to, message)| *to == target && is_hint(message)).count()
    };
    (0..20).map(burst).max().expect("there are rounds")
}

/// Returns how many hints a replica receives at once after it comes back. If `clients_suffer` is set, some client
/// requests time out beforehand.
fn burst(clients_suffer: bool) -> usize {
    let mut table = Table::with(3, |config| config.exchange_every = Duration::from_secs(100_000));
    let (replicas, _) = table.replicas("key");
    let (keeper, away) = (replicas[0], replicas[2]);
    table.partition(&[away]);
    for number in 0..300 {
        table.put(keeper, &format!("{{key}}{number}"), "value");
    }
    table.advance(Duration::from_secs(3));
    assert_eq!(hints(&table), 300);
    table.slow_disks.insert(replicas[1]);
    for number in 0..30 {
        if clients_suffer {
            let mut request = put(&format!("other{{key}}{number}"), "value");
            request.options.timeout = Some(Duration::from_millis(100));
            table.ask(keeper, request);
        }
        table.advance(Duration::from_secs(1));
    }
    table.slow_disks.insert(away);
    table.heal();
    table.advance(Duration::from_millis(2500));
    largest_burst(&mut table, away)
}

#[test]
fn hint_replay_is_throttled_while_client_requests_time_out() {
    let (calm, strained) = (burst(false), burst(true));
    assert!(calm >= 40, "only {calm} hints were sent at once");
    assert!((1..8).contains(&strained), "{strained}");
}

/// Returns a message that announces the next layout. `capacity` gives each member's capacity; a member with capacity 0
/// leaves the layout. The message also states that older layouts are no longer in force.
fn layout_of(table: &Table, capacity: impl Fn(u64) -> u16) -> Message {
    let current = table.nodes[&1].look().placement().expect("the cluster has formed").layout();
    let members = current.members().iter().cloned();
    let members = members.map(|member| Member { capacity: capacity(member.node.0), ..member });
    let members = members.filter(|member| member.capacity > 0);
    Message::Layouts(Box::new(History::from(current.next(3, members.collect(), Vec::new()).expect("valid"))))
}

fn adopt(table: &mut Table, capacity: impl Fn(u64) -> u16) {
    let message = layout_of(table, capacity);
    for node in table.nodes.keys().copied().collect::<Vec<_>>() {
        let other = if node == 1 { 2 } else { 1 };
        let from = table.nodes[&other].sender();
        table.step(node, Input::Peer { from, message: message.clone() });
    }
}

/// A replica that is down leaves the layout and is replaced by the stand-in that holds a hint for it.
#[test]
fn a_stand_in_that_becomes_a_replica_applies_its_own_hint() {
    let mut table = Table::with(5, |config| config.exchange_every = Duration::from_secs(100_000));
    let (replicas, others) = table.replicas("key");
    table.partition(&[replicas[2]]);
    table.advance(Duration::from_secs(8));
    assert_matches!(table.put(replicas[0], "key", "value"), Some(Outcome::Written { .. }));
    let keeper =
        others.into_iter().find(|node| table.nodes[node].look().status().hints > 0).expect("a stand-in");
    table.partition(&[keeper]);
    adopt(&mut table, |node| u16::from(node != replicas[2]));
    assert!(table.replicas("key").0.contains(&keeper));
    table.advance(Duration::from_secs(3));
    assert_eq!((table.nodes[&keeper].look().status().hints, table.count(Fact::HintRerouted)), (0, 1));
    assert_eq!(table.peek(keeper, "key"), table.peek(replicas[0], "key"));
}

/// A hint's target is down. The target is still a member but no longer a replica of the key. The hint goes to the new
/// replica immediately instead of waiting for the target to return.
#[test]
fn a_hint_does_not_wait_for_a_member_that_is_no_longer_a_replica() {
    let now = Table::with(6, |config| {
        (config.exchange_every, config.join) = (Duration::from_secs(100_000), Join::Manual);
    });
    let more = |node| if node == 6 { 3 } else { 1 };
    let mut later = now.clone();
    adopt(&mut later, more);
    // These keys lose a replica when the sixth node's capacity increases. Each entry contains a key, its replicas
    // before the change, and the replica that it loses.
    let moved = (0..40).filter_map(|number| {
        let key = format!("key{number}");
        let (before, after) = (now.replicas(&key).0, later.replicas(&key).0);
        let gone = before.iter().copied().find(|node| !after.contains(node))?;
        Some((key, before, gone))
    });
    let moved: Vec<_> = moved.take(5).collect();
    assert_eq!(moved.len(), 5);
    for (key, before, gone) in moved {
        let mut table = now.clone();
        table.partition(&[gone]);
        table.advance(Duration::from_secs(8));
        let by = before.iter().copied().find(|&node| node != gone).expect("another replica");
        assert_matches!(table.put(by, &key, "value"), Some(Outcome::Written { .. }));
        assert_eq!(hints(&table), 1);
        table.advance(Duration::from_secs(8));
        assert_eq!(
            (hints(&table), table.count(Fact::HintRerouted)),
            (1, 0),
            "the hint should stay queued while its target is a replica of the key"
        );
        adopt(&mut table, more);
        table.advance(Duration::from_secs(8));
        assert_eq!((hints(&table), table.count(Fact::HintRerouted)), (0, 1));
    }
}

/// If a node shuts down mid-write, it stores hints for the replicas that have not yet acknowledged the write, just as
/// it would at the write's deadline.
#[test]
fn a_clean_shutdown_stores_hints_for_unfinished_writes() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    let (keeper, slow) = (replicas[0], replicas[2]);
    table.slow_disks.insert(slow);
    assert_matches!(table.put(keeper, "key", "value"), Some(Outcome::Written { acks: 2, .. }));
    table.close(keeper);
    let config = table.crash(keeper);
    table.boot(config).expect("it restarts");
    assert_eq!(table.nodes[&keeper].look().status().hints, 1);
}

/// No request times out, but each takes about a hundred times as long as before.
#[test]
fn hint_replay_is_throttled_while_client_requests_are_slow() {
    let sent = |strained: bool| {
        let mut table = Table::with(3, |config| config.exchange_every = Duration::from_secs(100_000));
        let (replicas, _) = table.replicas("key");
        let (keeper, away) = (replicas[0], replicas[2]);
        for number in 0..2_000 {
            table.put(keeper, &format!("quiet{{key}}{number}"), "value");
        }
        table.partition(&[away]);
        for number in 0..80 {
            table.put(keeper, &format!("{{key}}{number}"), "value");
        }
        table.advance(Duration::from_secs(8));
        assert_eq!(hints(&table), 80);
        table.slow_disks.insert(away);
        table.heal();
        table.advance(Duration::from_millis(1500));
        // At least one hint is always in flight, and clients send requests in every round.
        for _ in 0..12 {
            for number in 0..70 {
                if strained {
                    table.slow_disks.insert(replicas[1]);
                    table.ask(keeper, put(&format!("other{{key}}{number}"), "value"));
                    table.advance(Duration::from_millis(8));
                    table.release_syncs(replicas[1], Ok(()));
                } else {
                    table.put(keeper, &format!("other{{key}}{number}"), "value");
                    table.advance(Duration::from_millis(8));
                }
            }
            table.advance(Duration::from_millis(440));
        }
        largest_burst(&mut table, away)
    };
    let (calm, strained) = (sent(false), sent(true));
    assert!(calm >= 20 && strained <= 4, "hints sent: {strained} with slow requests, {calm} without");
}
