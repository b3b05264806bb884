//! Sequences: with strict majorities, commands on a key that do not overlap in time behave as they do in Redis.
//!
//! The check applies each key's commands to a [`Model`] and compares every reply with the model's. It loses track of a
//! key if two writes overlap, if a write carries a context, or if a write happens so close to the expiry time that the
//! nodes may disagree about whether the key still exists. The next plain put or delete makes the key known again. The
//! check abandons a key after a write that has an unknown outcome or lacks a strict majority, because such a write can
//! take effect at any later time.
//!
//! [`check_sloppy`] compares the part of this behaviour that the default mode promises too.

mod model;

use std::format;
use std::string::String;
use std::vec::Vec;

use self::model::{Model, Reply};
use crate::base::time::{Duration, Instant};
use crate::node::request::Rejection;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::world::operation::{End, Kind, Operation};

/// A sloppy removal may give up on the other replicas after a quarter of the timeout, or slightly earlier if it was
/// forwarded. An operation is prompt if it takes less than the timeout divided by this number.
const PROMPT_SHARE: u64 = 5;

/// What the quorums promise.
#[derive(Clone, Copy)]
enum Promise {
    Strict { was_short: bool },
    Sloppy { majority: u8 },
}

impl Promise {
    /// Returns whether the reply to this kind of operation is the same as in Redis.
    fn covers_reply(self, kind: Kind) -> bool {
        match self {
            Promise::Strict { was_short } => !(was_short && kind == Kind::Delete),
            Promise::Sloppy { .. } => matches!(kind, Kind::Get | Kind::Srem | Kind::Hdel | Kind::Expire),
        }
    }

    /// Returns whether the operation has the same effect on `model` as in Redis.
    fn covers_effect(self, operation: &Operation, model: &Model) -> bool {
        matches!(self, Promise::Strict { .. }) || !model.needs_latest_copy(operation)
    }

    /// Returns whether later operations may miss a write, because it has relied on stand-ins. A prompt delete waits for
    /// the replicas even then.
    fn may_hide(self, write: &Operation) -> bool {
        let Promise::Sloppy { majority } = self else { return false };
        write.kind != Kind::Delete
            && matches!(write.result, End::Written { durable, .. } if durable < majority)
    }
}

/// Checks the keys that are not registers. `is_strict` returns whether an operation overlaps all majorities. If a node
/// `was_short` of space, the replies to deletes are not compared, because such a node deletes without catching up.
pub fn check(history: &[Operation], is_strict: impl Fn(&Operation) -> bool, was_short: bool) -> Check {
    let (mut findings, mut compared) = (Findings::default(), 0);
    let counts = |operation: &&Operation| match operation.result {
        _ if operation.is_strong => false,
        End::Found { .. } | End::Rejected(Some(Rejection::Type { .. })) => is_strict(operation),
        End::Rejected(_) => false,
        _ => operation.is_write(),
    };
    for operations in by_key(history.iter().filter(counts)).into_values() {
        compared += check_key(&operations, &is_strict, Promise::Strict { was_short }, &mut findings);
    }
    findings.conclude("sequence", format!("{compared} replies, each the same as in Redis"))
}

/// Checks a run with sloppy majorities of `n` replicas. Only a scenario can request this check, because a history does
/// not show whether the clocks agree, or whether a coordinator has long been cut off.
pub fn check_sloppy(history: &[Operation], n: u8, timeout: Duration) -> Check {
    let (mut findings, mut compared, majority) = (Findings::default(), 0, n / 2 + 1);
    let counts = |operation: &&Operation| match operation.result {
        _ if operation.is_strong => false,
        End::Found { sources, .. } => sources.replicas >= majority,
        End::Rejected(_) => false,
        _ => operation.is_write(),
    };
    let is_prompt = |operation: &Operation| {
        operation.end.is_some_and(|end| end.since(operation.start) < timeout.divided(PROMPT_SHARE))
    };
    for operations in by_key(history.iter().filter(counts)).into_values() {
        compared += check_key(&operations, is_prompt, Promise::Sloppy { majority }, &mut findings);
    }
    findings.conclude("sloppy-sequence", format!("{compared} replies, each the same as in Redis"))
}

/// Checks the operations on one key, which are sorted by start time, up to the first one for which `is_sound` returns
/// false. Returns the number of replies compared.
fn check_key(
    operations: &[&Operation],
    is_sound: impl Fn(&Operation) -> bool,
    promise: Promise,
    findings: &mut Findings,
) -> u64 {
    let writes =
        |operation: &Operation| operation.is_write() && !matches!(operation.result, End::Rejected(_));
    let mut next_writes = operations.iter().enumerate().filter(|(_, one)| writes(one)).peekable();
    let (mut model, mut compared) = (Some(Model::default()), 0);
    let (mut last, mut busy_until): (Option<&Operation>, Option<Instant>) = (None, None);
    for (place, &operation) in operations.iter().enumerate() {
        next_writes.next_if(|&(other, _)| other == place);
        let (Some(reply), Some(end), true) = (reply(operation), operation.end, is_sound(operation)) else {
            break;
        };
        let is_alone =
            busy_until < Some(operation.start) && next_writes.peek().is_none_or(|(_, next)| end < next.start);
        let mut known = model
            .clone()
            .filter(|model| is_alone && promise.covers_effect(operation, model))
            .and_then(|model| model.during(operation.start, end));
        if operation.is_write() && operation.context.is_some() {
            known = None;
        }
        if let Some(expected) = known.as_mut().and_then(|model| model.apply(operation))
            && promise.covers_reply(operation.kind)
        {
            compared += 1;
            if expected != reply {
                findings.add(|| mismatch(operation, &reply, &expected, last));
                break;
            }
        }
        if promise.may_hide(operation) {
            break;
        }
        if writes(operation) {
            let replaces = matches!(operation.kind, Kind::Put | Kind::Delete) && operation.context.is_none();
            model = known.or_else(|| (is_alone && replaces).then(|| Model::after(operation)));
            (last, busy_until) = (Some(operation), busy_until.max(Some(end)));
        }
    }
    compared
}

/// Returns the reply as a Redis client would see it, or `None` if the outcome is unknown.
fn reply(operation: &Operation) -> Option<Reply> {
    match &operation.result {
        End::Found { is_deleted: true, .. } => Some(Reply::Value(Vec::new(), None)),
        End::Found { values, .. } => Some(Reply::Value(values.clone(), operation.lifetime)),
        End::Written { result, .. } => Some(Reply::Number(*result)),
        End::Rejected(_) => Some(Reply::WrongType),
        End::Done | End::Unknown | End::Silence => None,
    }
}

fn mismatch(operation: &Operation, reply: &Reply, expected: &Reply, last: Option<&Operation>) -> Finding {
    let after = last.map_or_else(String::new, |last| format!(" after {last}"));
    let kind = if operation.is_write() { "wrong-reply" } else { "wrong-value" };
    let finding =
        Finding::new(kind, format!("{operation} returned {reply}, but Redis returns {expected}{after}"));
    last.into_iter().fold(finding.by(operation), Finding::by)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::Lifetime;

    /// Returns a history in which a client adds a member and removes it again, but a later read still finds it.
    fn not_removed() -> Vec<Operation> {
        let mut sample = Sample::default();
        sample.edit(Kind::Sadd, "a");
        let before = sample.held.clone();
        sample.edit(Kind::Srem, "a");
        sample.held = before;
        sample.read();
        sample.history
    }

    fn passes(history: &[Operation]) -> bool {
        check(history, |_| true, false).ok
    }

    #[test]
    fn a_reply_that_differs_from_the_model_is_reported() {
        let mut history = not_removed();
        let found = check(&history, |_| true, false);
        assert!(found.detail.contains("returned a, but Redis returns nothing after srem k"), "{found:?}");
        history.pop();
        assert!(passes(&history));
        let End::Written { result, .. } = &mut history[1].result else { panic!("not a write") };
        *result = 0;
        assert!(!passes(&history));
    }

    #[test]
    fn overlapping_unknown_and_weak_writes_excuse_a_later_read() {
        let mut history = not_removed();
        assert!(check(&history, |operation| operation.kind != Kind::Srem, false).ok);
        history[0].end = history[1].end;
        assert!(passes(&history));
        history = not_removed();
        history[1].result = End::Unknown;
        assert!(passes(&history));
    }

    /// Returns whether a sloppy run passes in which a removal has had no effect, once `change` has been applied.
    fn sloppy_passes(change: impl Fn(&mut [Operation])) -> bool {
        let mut history = not_removed();
        change(&mut history);
        check_sloppy(&history, 3, Duration(40)).ok
    }

    fn set_reply(write: &mut Operation, number: i64, replicas: u8) {
        let End::Written { result, durable, .. } = &mut write.result else { panic!("not a write") };
        (*result, *durable) = (number, replicas);
    }

    #[test]
    fn a_sloppy_removal_must_find_and_remove_the_member() {
        assert!(!sloppy_passes(|_| ()));
        assert!(!sloppy_passes(|history| set_reply(&mut history[1], 0, 1)), "stand-ins excuse no reply");
    }

    #[test]
    fn stand_ins_and_long_waits_excuse_a_sloppy_read() {
        assert!(sloppy_passes(|history| set_reply(&mut history[1], 1, 1)));
        assert!(sloppy_passes(|history| history[1].end = Some(history[1].start + Duration(8))));
        assert!(sloppy_passes(|history| {
            let End::Found { sources, .. } = &mut history[2].result else { panic!("not a read") };
            sources.replicas = 1;
        }));
    }

    #[test]
    fn a_sloppy_addition_may_miscount_or_mix_types() {
        let mut sample = Sample::default();
        sample.edit(Kind::Sadd, "a");
        set_reply(&mut sample.history[0], 0, 2);
        sample.held = Default::default();
        sample.edit(Kind::Incr, "1");
        sample.read();
        assert!(check_sloppy(&sample.history, 3, Duration(40)).ok && !passes(&sample.history));
    }

    #[test]
    fn a_value_may_be_present_or_absent_only_while_the_clocks_disagree() {
        let outcomes = |offset: i64, error| {
            [true, false].map(|is_present| {
                let mut sample = Sample::default();
                sample.write(Kind::Put, None);
                let read = sample.read();
                let lifetime = Lifetime::new(Instant(read.start.0.wrapping_add_signed(offset)), error);
                let End::Found { is_deleted, .. } = &mut read.result else { panic!("not a read") };
                (*is_deleted, read.lifetime) = (!is_present, Some(lifetime));
                sample.history[0].lifetime = Some(lifetime);
                passes(&sample.history)
            })
        };
        assert_eq!(outcomes(1_000, Duration::ZERO), [true, false]);
        assert_eq!(outcomes(0, Duration::ZERO), [false, true]);
        assert_eq!(outcomes(0, Duration(1)), [true, true]);
    }
}
