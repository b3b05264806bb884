//! The rules for a node that hands off a hint. A hint may count as one of a write's W copies, so it must end up on a
//! replica that will keep the key and that is not already counted.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::wire::Sender;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::RoundTrip;
use crate::sim::judge::protocol::writes;

/// Checks the recipients of the hint for `target`.
pub fn sent(key: &Bytes, round: &RoundTrip, target: NodeId, node: &Subject) -> Option<Finding> {
    let (placement, slot) = (node.node.placement()?, slot_of(key));
    let recipients = round.asked.len() + usize::from(placement.keeps(node.node.id(), slot));
    let deed = match round.asked.iter().find(|&&to| !placement.keeps(to, slot)) {
        Some(to) => format!("handed a hint for {key:?} to {to}, which will not keep the key"),
        None if round.asked.contains(&target) || 2 * recipients > placement.layout().copies() => return None,
        None => format!("handed a hint for {key:?} neither to {target} nor to a majority of the replicas"),
    };
    // The layouts may have changed later in this step, or while a write by a spare actor was waiting for the disk.
    let may_have_waited = writes::may_have_waited(round.written.as_ref()?, node);
    (!may_have_waited && !has_adopted(node)).then(|| node.finding("hint-misdirected", Some(key), &deed))
}

/// Checks that a hand-off succeeds only once all recipients have the hint. `from` has just responded.
pub fn heard(key: &Bytes, round: &RoundTrip, from: Sender, node: &Subject) -> Option<Finding> {
    let has_succeeded = matches!(round.responses.last()?.1, Message::Stored { ack: Some(_), .. })
        && node.node.errand(round.op).is_none()
        && !node.has_reported(Fact::HandoffRefused)
        && !node.has_reported(Fact::HandoffExpired)
        && node.has_reported(Fact::HintDelivered);
    let why = match round.asked.iter().find(|&&to| !round.has_response_from(to)) {
        _ if !has_succeeded => return None,
        Some(to) => format!("{to} had not acknowledged it"),
        None if !node.node.sender().layout.is_newer_than(from.layout) || has_adopted(node) => return None,
        None => format!("{} has an older layout and may discard it", from.node),
    };
    Some(node.finding(
        "hint-deleted-early",
        Some(key),
        &format!("deleted a hint for {key:?}, although {why}"),
    ))
}

fn has_adopted(node: &Subject) -> bool {
    node.has_reported(Fact::LayoutAdopted)
}
