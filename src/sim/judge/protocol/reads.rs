//! The rules for the coordinator of a read.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::siblings::Siblings;
use crate::node::coordinate::answer::Asker;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::{Command, Outcome};
use crate::quorum::tally::Level;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::replies::dots;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::{RoundTrip, Transcript};
use crate::sim::world::fault::FaultKind;
use crate::sim::world::observation::Observation;

/// How long the deletion of an expired key waits for all replicas, less a margin for the offsets of clocks.
const EXPIRY_WAITS: Duration = Duration::from_secs(1_800);

/// Checks that a sloppy request involves a node that is known to keep hints for the key's replicas, if there is one.
pub fn asks_keepers(it: &Transcript, round: &RoundTrip, node: &Subject) -> Option<Finding> {
    let (core, key) = (node.node, &it.key);
    // A node that notices its own pause drops its suspicions, but only after it has handled the request.
    let consistency = it.consistency(node)?;
    if !core.knows_keepers() || !consistency.sloppy || it.has_moved || node.has_reported(Fact::PauseNoticed) {
        return None;
    }
    // A local quorum may do without keepers outside the client's zone. A forwarded request may come from any zone.
    let level = if matches!(it.command()?, Command::Get { .. }) { consistency.r } else { consistency.w };
    let zone = |id| Some(&core.placement()?.member(id)?.site.zone);
    let is_own = !matches!(it.asker, Some(Asker::Peer { .. }));
    let is_near = |other| {
        level != Level::LocalQuorum || is_own && zone(other) == Some(&node.machine().config().site.zone)
    };
    let replicas = core.replicas(key);
    // The stand-in for an absent replica receives a write only after the first sync.
    let targets = || replicas.iter().filter(|&&it| round.written.is_none() || core.relies_on(it));
    let keeps = |&other: &NodeId| {
        is_near(other) && core.is_usable(other) && targets().any(|&it| core.expects_hints(other, it))
    };
    let keeper = core.placement()?.fallbacks(slot_of(key)).find(keeps)?;
    // A timer in the same step may have changed the hints that the node announces itself.
    let is_limited = !node.owns(key) && node.machine().config().limits.keepers_asked == 1;
    if keeper == core.id() || is_limited || !round.asked.iter().all(|asked| replicas.contains(asked)) {
        return None;
    }
    let deed =
        format!("coordinated a sloppy request for {key:?} without {keeper}, which keeps hints for a replica");
    Some(node.finding("keeper-not-asked", Some(key), &deed).on([keeper]))
}

/// Checks the result of a read.
pub fn answered(it: &Transcript, round: &RoundTrip, outcome: &Outcome, node: &Subject) -> Option<Finding> {
    let (Outcome::Found { context: token, sources, .. } | Outcome::Typed { context: token, sources, .. }) =
        outcome
    else {
        return None;
    };
    let (key, cluster) = (&it.key, node.machine().config().cluster);
    let open = |token: &Bytes| context::open(cluster, key, token).ok();
    if let Some(Command::Get { context: Some(seen) }) = it.command()
        && let Some((found, seen)) = open(token).zip(open(seen))
        && !found.descends(&seen)
    {
        let deed =
            format!("answered a read of {key:?} with {found}, although the client had already seen {seen}");
        return Some(node.finding("context-ignored", Some(key), &deed));
    }
    if let Some(finding) = counts_holders(it, round, sources.replicas, node) {
        return Some(finding);
    }
    let Outcome::Found { values, is_deleted, .. } = outcome else { return None };
    if sources.replicas == 0 && values.is_empty() && !is_deleted && open(token) == Some(Clock::EMPTY) {
        let deed =
            format!("reported that {key:?} does not exist, although no replica with its data had responded");
        return Some(node.finding("denied-without-a-replica", Some(key), &deed));
    }
    // A copy with an earlier state may record a request that the result has already forgotten.
    let mut recording = round.copies().map(|(_, copy)| copy).filter(|copy| copy.ballot().is_none());
    let copy =
        recording.find(|copy| copy.done().entries().last().is_some_and(|last| copy.holds(last.dot)))?;
    if copy.is_typed()
        || open(token)? != *copy.clock()
        || !context::requests(cluster, key, token).entries().is_empty()
    {
        return None;
    }
    values.iter().find(|value| copy.done().entries().last().is_some_and(|last| last.dot == value.dot))?;
    let deed = format!("answered a read of {key:?} with a context that omits the request ID of a value");
    (!node.world.scenario().changes_layout()).then(|| node.finding("request-forgotten", Some(key), &deed))
}

/// Checks that a replica that needed a repair is `counted` only if it has stored the result.
fn counts_holders(it: &Transcript, round: &RoundTrip, counted: u8, node: &Subject) -> Option<Finding> {
    // A forwarded read may run twice at the same time.
    round.supplied.first().filter(|_| !it.has_moved && matches!(it.asker, Some(Asker::Client(_))))?;
    let holds = |(from, response): &&(NodeId, Message)| match response {
        Message::Stored { ack, .. } => ack.is_some(),
        _ => !round.supplied.contains(from),
    };
    let others: SortedSet<NodeId> = round.responses.iter().filter(holds).map(|it| it.0).collect();
    let (key, holders) = (&it.key, others.len() + usize::from(node.owns(&it.key)));
    let deed =
        || format!("counted {counted} replicas for a read of {key:?}, but only {holders} had the result");
    (usize::from(counted) > holders).then(|| node.finding("replica-not-repaired", Some(key), &deed()))
}

/// Checks that a replica's copy drops a retried write once any attempt at that write has been replaced.
fn drops_attempts(key: &Bytes, round: &RoundTrip, node: &Subject) -> Option<Finding> {
    let (from, copy) = round.copies().last().filter(|(_, copy)| copy.versions().len() > 1)?;
    let is_replaced = |dot| copy.clock().covers(dot) && dots(copy).all(|held| held != dot);
    // A floor also covers attempts that were never replaced.
    let doomed = copy.done().doomed(|dot| dot.series() >= copy.clock().floor() && is_replaced(dot));
    let dot = doomed.into_iter().find(|&dot| copy.holds(dot))?;
    let deed =
        format!("found that {from} still has the write {dot} to {key:?}, whose twin has been replaced");
    Some(node.finding("attempt-revived", Some(key), &deed).on([from]))
}

/// Checks a read that has just received a response in this `step`.
pub fn heard(it: &Transcript, round: &RoundTrip, step: &[Observation], node: &Subject) -> Option<Finding> {
    if it.has_moved {
        return None;
    }
    confirms_expiry(it, round, node)
        .or_else(|| repairs(&it.key, round, step, node))
        .or_else(|| drops_attempts(&it.key, round, node))
}

/// Checks that a finished read has sent data to each replica that lacked a write of another. A new replica that has no
/// data for the key is left to its transfer.
fn repairs(key: &Bytes, round: &RoundTrip, step: &[Observation], node: &Subject) -> Option<Finding> {
    // A read uses only the first response of each replica.
    let counts =
        |&(from, _): &(NodeId, &Siblings)| round.responses.iter().filter(|it| it.0 == from).count() == 1;
    let copies = || round.copies().filter(counts);
    let is_new = |replica| node.node.placement().is_some_and(|it| it.gains(replica, slot_of(key)));
    let mut repairable = copies().filter(|&(replica, held)| !(held.is_empty() && is_new(replica)));
    let ((stale, held), (fresh, dot)) = repairable.find_map(|(stale, held)| {
        let mut others = copies().filter(|&(other, copy)| other != stale && copy.ballot().is_none());
        let lacked = others
            .find_map(|(other, copy)| Some((other, dots(copy).find(|&dot| !held.clock().covers(dot))?)));
        Some(((stale, held), lacked?))
    })?;
    let repairs = |seen: &Observation| match seen {
        Observation::Sent { meant, message: Message::Store { .. }, .. } => *meant == Some(stale),
        _ => false,
    };
    let is_due = node.node.errand(round.op).is_none()
        && [stale, fresh].iter().all(|it| node.node.replicas(key).contains(it))
        && dot.series() >= node.node.floor().max(held.clock().floor())
        && !node.has_reported(Fact::RepairTooLarge)
        && !node.has_reported(Fact::RepairWithheld);
    if !is_due || round.supplied.contains(&stale) || step.iter().any(repairs) {
        return None;
    }
    let deed = format!(
        "ended a read of {key:?} without repairing {stale}, which lacks the write {dot} that {fresh} has"
    );
    Some(node.finding("replica-not-repaired", Some(key), &deed).on([stale]))
}

/// Checks that a node deletes an expired key only after every replica has responded. Any of them may be the only one to
/// know of a longer lifetime.
fn confirms_expiry(it: &Transcript, round: &RoundTrip, node: &Subject) -> Option<Finding> {
    if it.request.is_some() || !node.has_reported(Fact::ExpiredDeleted) {
        return None;
    }
    let (key, world) = (&it.key, node.world);
    let absent = node.other_replicas(key).find(|&other| !round.has_response_from(other))?;
    let may_hurry = node.machine().disk.free().is_some()
        || world.now() > Instant::ZERO + EXPIRY_WAITS
        || node.may_suffer(FaultKind::Clock)
        || node.may_suffer(FaultKind::Full);
    let deed = format!("deleted {key:?} as expired, although {absent} had not confirmed its expiry time");
    // The fact does not name its key, and a timer may end the read of another key in the same step.
    let is_deleted = || node.load(key).is_some_and(|held| held.holds_all().is_empty());
    (!may_hurry && is_deleted()).then(|| node.finding("expiry-unconfirmed", Some(key), &deed).on([absent]))
}
