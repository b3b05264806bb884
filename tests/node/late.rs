//! Tests with forwarded writes that arrive late, or that seem late because the nodes' wall clocks differ.

use std::assert_matches;

use kvsim::base::id::{NodeId, RequestId};
use kvsim::base::time::Duration;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::{Outcome, Rejection, Request};

use crate::table::{Table, get, put};

const HOUR: Duration = Duration::from_secs(3600);

/// Returns a cluster whose nodes know each other's versions, a node that is not a replica of `key`, and the replica to
/// which that node forwards writes.
fn cluster() -> (Table, u64, u64) {
    let mut table = Table::new(5);
    table.advance(Duration::from_secs(10));
    let sender = table.replicas("key").1[0];
    table.put(sender, "key", "first");
    let recipient = last_forward(&table).0;
    (table, sender, recipient)
}

fn last_forward(table: &Table) -> (u64, Message) {
    let forward = table.delivered.iter().rfind(|(.., message)| message.forwarding().is_some());
    forward.map(|(_, to, message)| (*to, message.clone())).expect("a write was forwarded")
}

/// Removes the frame with a forwarded write from the network, and lets the write time out. Then writes `last`, and
/// delivers the frame.
fn deliver_late(table: &mut Table, sender: u64, recipient: u64) {
    // A recipient whose clock has jumped also asks for the time, and tells its own.
    let mut frames = std::iter::repeat_with(|| table.intercept());
    let (from, message) =
        frames.find(|(_, it)| !matches!(it, Message::TimeWanted(_) | Message::Time(..))).expect("a frame");
    table.cut.insert((sender, recipient));
    table.advance(Duration::from_secs(3));
    table.heal();
    assert_matches!(table.put(recipient, "key", "last"), Some(Outcome::Written { .. }));
    assert_matches!(message, Message::ForwardUntil(..));
    table.step(recipient, Input::Peer { from, message });
    table.advance(Duration::from_secs(1));
}

#[test]
fn a_write_that_arrives_after_its_sender_gave_up_is_not_coordinated() {
    let (mut table, sender, recipient) = cluster();
    table.ask(sender, put("key", "late"));
    deliver_late(&mut table, sender, recipient);
    assert_eq!(table.get(recipient, "key").0, ["last"]);
    assert_eq!((table.count(Fact::ForwardQuestioned), table.count(Fact::ForwardConfirmed)), (1, 0));
}

#[test]
fn a_write_costs_an_extra_round_trip_only_if_the_recipients_clock_is_far_ahead() {
    for (is_sender_ahead, questions) in [(true, 0), (false, 1)] {
        let (mut table, sender, recipient) = cluster();
        table.ahead.insert(if is_sender_ahead { sender } else { recipient }, HOUR);
        assert_matches!(table.put(sender, "key", "second"), Some(Outcome::Written { .. }));
        assert_eq!(table.count(Fact::ForwardConfirmed), questions);
    }
}

#[test]
fn a_confirmed_write_can_be_late_too() {
    let (mut table, sender, recipient) = cluster();
    table.ahead.insert(recipient, HOUR);
    table.ask(sender, put("key", "late"));
    for to in [recipient, sender] {
        let (from, message) = table.intercept();
        table.step(to, Input::Peer { from, message });
    }
    assert_eq!(table.count(Fact::ForwardConfirmed), 1);
    deliver_late(&mut table, sender, recipient);
    assert_eq!(table.get(recipient, "key").0, ["last"]);
}

#[test]
fn a_suspension_reveals_a_late_write_even_if_the_senders_clock_is_ahead() {
    let (mut table, sender, recipient) = cluster();
    table.ahead.insert(sender, HOUR);
    table.put_to_sleep(recipient);
    table.ask(sender, put("key", "late"));
    table.advance(Duration::from_secs(20));
    table.wake(recipient);
    table.advance(Duration::from_secs(10));
    assert_eq!(table.get(recipient, "key").0, ["first"]);
}

#[test]
fn a_suspended_sender_does_not_resend_a_write_that_has_expired() {
    let (mut table, sender, recipient) = cluster();
    table.ask(sender, put("key", "late"));
    table.intercept();
    table.put_to_sleep(sender);
    table.advance(Duration::from_secs(20));
    table.put(recipient, "key", "last");
    table.wake(sender);
    table.advance(Duration::from_secs(10));
    assert_eq!(table.get(recipient, "key").0, ["last"]);
}

#[test]
fn a_write_has_a_deadline_again_as_soon_as_a_closed_connection_has_been_replaced() {
    let (mut table, sender, recipient) = cluster();
    table.step(sender, Input::PeerClosed { node: NodeId(recipient), is_gone: true });
    table.deliver();
    table.get(sender, "key");
    table.put(sender, "key", "second");
    assert_matches!(last_forward(&table), (to, Message::ForwardUntil(..)) if to == recipient);
}

/// By the time the node resumes, a sweep may have removed the key along with the record of the client's retry.
#[test]
fn a_node_that_has_just_resumed_rejects_only_writes_that_have_an_id() {
    let (mut table, _, node) = cluster();
    let with_id = |request| Request { id: Some(RequestId { client: 1, number: 1 }), ..request };
    table.put_to_sleep(node);
    table.advance(Duration::from_secs(3));
    table.wake(node);
    let resumed = Some(Outcome::Rejected(Rejection::Resumed));
    assert_eq!(table.request(node, with_id(put("key", "value"))), resumed);
    assert_ne!(table.request(node, with_id(get("key"))), resumed);
    assert_ne!(table.request(node, put("key", "value")), resumed);
    table.advance(Duration::from_millis(300));
    assert_ne!(table.request(node, with_id(put("key", "value"))), resumed);
}
