//! The rules for the coordinator of a write to an ordinary key, and for a node that forwards a write.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::causal::dot::Dot;
use crate::causal::siblings::{Siblings, Version};
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::coordinate::answer::Asker;
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::request::{Command, Expiry, Outcome, Rejection};
use crate::quorum::tally::Level;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::replies::dots;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::{RoundTrip, Transcript};
use crate::sim::judge::protocol::{counters, reads};
use crate::sim::world::fault::FaultKind;
use crate::sim::world::observation::Observation;

/// Checks a round of a write whose first frames have just been sent.
pub fn sent(it: &Transcript, node: &Subject) -> Option<Finding> {
    let mut rounds = it.writes();
    let (first, written) = rounds.next()?;
    if let Some((_, again)) = rounds.next() {
        // A retry rightly ignores the reports that may show later writes.
        return replaces_reports(&it.key, first, again, node).filter(|_| !it.is_retry);
    }
    let needs_hints = it.is_plain() || it.edit().is_some_and(Edit::counts);
    let finding =
        if needs_hints { reads::asks_keepers(it, first, node) } else { keeps_stamp(it, written, node) };
    finding.or_else(|| replaces_all(it, written, node)).or_else(|| {
        let late = it.queries().next().and_then(|_| is_timely(it, node));
        late.or_else(|| has_caught_up(it, written, node)).filter(|_| !may_have_waited(written, node))
    })
}

/// Checks that a response does not start a second round after the deadline. Such a round times out in the same `step`,
/// so it never becomes part of the transcript.
pub fn heard(it: &Transcript, step: &[Observation], node: &Subject) -> Option<Finding> {
    let has_timed_out = |seen: &Observation| {
        matches!(seen, Observation::Sent { message: Message::Store { op, key, .. }, .. }
            if *key == it.key && *op != NO_REPLY && node.node.errand(*op).is_none())
    };
    (node.has_reported(Fact::WrittenAgain) && step.iter().any(has_timed_out)).then(|| is_timely(it, node))?
}

/// A write by the node's spare actor may have waited for the disk, and the node's view may have changed since.
pub fn may_have_waited(written: &Siblings, node: &Subject) -> bool {
    written.clock().entries().iter().any(|dot| dot.actor.is_spare() && dot.actor.node == node.node.id())
}

/// Checks that a delete with a context has no fresh stamp, which would hide a concurrent write from Redis clients.
fn keeps_stamp(it: &Transcript, written: &Siblings, node: &Subject) -> Option<Finding> {
    let has_context = matches!(it.command(), None | Some(Command::Delete { context: Some(_) }));
    let is_fresh = |version: &Version| {
        version.dot.actor.node == node.node.id()
            && version.value.is_none()
            && version.stamp == node.now().wall
    };
    let deed = || format!("gave a delete of {:?} a new stamp, although the delete has a context", it.key);
    // A faulty clock may give several writes the same stamp.
    (has_context && written.versions().iter().any(is_fresh) && !node.may_suffer(FaultKind::Clock))
        .then(|| node.finding("write-altered", Some(&it.key), &deed()))
}

/// Checks that a rewrite has missed no value that its coordinator holds.
fn replaces_all(it: &Transcript, written: &Siblings, node: &Subject) -> Option<Finding> {
    let is_rewrite = matches!(it.command()?, Command::Put { context: Some(_), expiry: Expiry::Keep, .. });
    let deed = || format!("applied a rewrite to {:?}, although the key had changed since the read", it.key);
    (is_rewrite && !it.is_retry && written.versions().len() > 1)
        .then(|| node.finding("rewrite-outdated", Some(&it.key), &deed()))
}

/// Checks that no round of a write begins after its deadline, when it could undo the client's later writes.
fn is_timely(it: &Transcript, node: &Subject) -> Option<Finding> {
    let (waited, timeout) = (node.now().mono.since(it.began), it.consistency(node)?.timeout);
    let deed =
        || format!("applied a write to {:?} after {waited}, although its timeout is {timeout}", it.key);
    (waited > timeout).then(|| node.finding("applied-too-late", Some(&it.key), &deed()))
}

/// Checks that an edit builds on the copies of a majority if it is strict, and that a sloppy removal at least asks for
/// them.
fn has_caught_up(it: &Transcript, written: &Siblings, node: &Subject) -> Option<Finding> {
    let (key, edit, consistency) = (&it.key, it.edit()?, it.consistency(node)?);
    if !matches!(consistency.w, Level::Quorum | Level::All) || it.has_moved || !node.owns(key) {
        return None;
    }
    let deed = if consistency.sloppy {
        let needs_latest = edit.removes() || matches!(edit.update, Update::Expire(_));
        let other = node.other_replicas(key).find(|&other| node.node.is_usable(other));
        // A write that began without any usable replica first appears in a resend, under a later view.
        let is_new = it.began == node.now().mono && !node.has_reported(Fact::ForwardRepeated);
        let other = other.filter(|_| needs_latest && is_new && it.queries().next().is_none())?;
        format!("removed data or changed the lifetime of {key:?} without asking {other} for its copy")
    } else {
        let copies = it.queries().chain(&it.shared).flat_map(RoundTrip::copies);
        let merged = copies.filter(|(_, copy)| dots(copy).all(|dot| written.clock().covers(dot)));
        let merged = 1 + merged.map(|(from, _)| from).collect::<SortedSet<_>>().len();
        let replicas = Some(node.node.placement()?.layout().copies()).filter(|&all| 2 * merged <= all)?;
        format!("applied a strict edit to {key:?} after merging only {merged} of its {replicas} copies")
    };
    Some(node.finding("edited-a-stale-copy", Some(key), &deed))
}

/// Checks that the second round of a plain write replaces everything that was reported in the `first`.
fn replaces_reports(key: &Bytes, first: &RoundTrip, again: &Siblings, node: &Subject) -> Option<Finding> {
    let survives = |part: &TypedPart| match part.content {
        PartContent::Counted(_) => {
            !counters::is_cleared(part, again) && part.dot.series() >= node.node.floor()
        }
        PartContent::Cleared(_) => false,
        _ => again.parts().contains(part),
    };
    let mut reports = first.reports();
    let (from, _) =
        reports.find(|(_, it)| !again.clock().descends(it.clock()) || it.parts().iter().any(survives))?;
    let deed = format!("repeated a plain write to {key:?}, but did not replace all that {from} had reported");
    Some(node.finding("report-ignored", Some(key), &deed).on([from]))
}

/// Checks an acknowledged write.
pub fn answered(it: &Transcript, outcome: &Outcome, node: &Subject) -> Option<Finding> {
    let (&Outcome::Written { dot, rounds, .. }, key) = (outcome, &it.key) else { return None };
    let (first, written) = it.writes().next().filter(|_| !it.is_retry)?;
    if rounds == 1 {
        return takes_effect(it, written, dot, node).or_else(|| needs_one_round(it, first, dot, node));
    }
    let repeated = it.writes().nth(1)?.1.versions().iter().find(|version| version.dot == dot)?;
    if written.versions().iter().any(|original| Version { dot, ..original.clone() } == *repeated) {
        return None;
    }
    let deed = format!("repeated a plain write to {key:?} with another value, stamp or lifetime");
    Some(node.finding("write-altered", Some(key), &deed))
}

/// Checks that the data sent to the replicas reflects the request, whose write is `dot`.
fn takes_effect(it: &Transcript, written: &Siblings, dot: Dot, node: &Subject) -> Option<Finding> {
    let (key, request) = (&it.key, it.request.as_ref()?);
    let version = written.versions().iter().find(|version| version.dot == dot);
    let is_applied = match &request.command {
        Command::Put { value, .. } => version.is_some_and(|it| it.value.as_ref() == Some(value)),
        Command::Delete { .. } => version.is_some_and(|it| it.value.is_none()),
        // A later edit in the same group may have replaced this one.
        _ if written.clock().highest(dot.actor) > dot.counter => true,
        _ => it.edit().is_none_or(|edit| is_edited(edit, written, dot)),
    };
    if !is_applied {
        let deed = format!("acknowledged the write {dot} to {key:?}, but sent the replicas something else");
        return Some(node.finding("write-altered", Some(key), &deed));
    }
    request.id.filter(|&id| written.coordinated(id).is_none())?;
    let deed = format!("acknowledged the write {dot} to {key:?} without recording its request ID");
    Some(node.finding("request-forgotten", Some(key), &deed))
}

fn is_edited(edit: &Edit, written: &Siblings, dot: Dot) -> bool {
    let mut field = written.parts().iter().filter(|part| part.field == edit.field);
    let new = field.clone().find(|part| part.dot == dot).map(|part| &part.content);
    match &edit.update {
        Update::Add(member) => new == Some(&PartContent::Member(member.clone())),
        Update::Assign(value) => new == Some(&PartContent::Assigned(value.clone())),
        Update::Count(_) => matches!(new, Some(PartContent::Counted(_))),
        Update::TakeOut(member) => field.all(|part| part.content != PartContent::Member(member.clone())),
        Update::Clear => field.all(TypedPart::is_record),
        Update::Expire(until) => new.is_none_or(|new| *new == PartContent::Expires(*until)),
    }
}

/// Checks that a plain write skips its second round only if nothing was reported, or if it has been overwritten.
fn needs_one_round(it: &Transcript, round: &RoundTrip, dot: Dot, node: &Subject) -> Option<Finding> {
    let (key, (from, _)) = (&it.key, it.is_plain().then(|| round.reports().next())??);
    let held = node.load(key).filter(|_| node.owns(key) && !it.has_moved)?;
    // An edit removes a tombstone without replacing what the delete has missed.
    let stands =
        held.holds(dot) || matches!(it.command()?, Command::Delete { .. }) && held.versions().is_empty();
    let deed =
        format!("acknowledged a plain write to {key:?} without replacing the data that {from} had reported");
    stands.then(|| node.finding("report-ignored", Some(key), &deed).on([from]))
}

/// Checks that a node does not give up on a client's write merely because its first choice of coordinator has declined.
pub fn relayed(it: &Transcript, round: &RoundTrip, outcome: &Outcome, node: &Subject) -> Option<Finding> {
    use Rejection::{Damaged, DiskFull, Rebuilding, Stopping, Unavailable};
    let Outcome::Rejected(Damaged | DiskFull | Rebuilding | Stopping | Unavailable { .. }) = outcome else {
        return None;
    };
    let &(from, _) = round.responses.last().filter(|_| it.rounds.len() == 1)?;
    let has_time = node.now().mono.since(it.began) < it.consistency(node)?.timeout;
    let gives_up = matches!(it.asker?, Asker::Client(_)) && !node.has_reported(Fact::ForwardedElsewhere);
    let deed = format!("rejected a request for {:?} after trying only {from}", it.key);
    (has_time && gives_up).then(|| node.finding("gave-up-early", Some(&it.key), &deed).on([from]))
}
