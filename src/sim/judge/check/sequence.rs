//! Sequences: with strict majorities, commands on a key that do not overlap in time behave as they do in Redis.
//!
//! The check applies each key's commands to a [`Model`] and compares every reply with the model's. It loses track of a
//! key if two writes overlap, if a write carries a context, or if a write happens so close to the expiry time that the
//! nodes may disagree about whether the key still exists. The next plain put or delete makes the key known again. The
//! check abandons a key after a write that has an unknown outcome or lacks a strict majority, because such a write can
//! take effect at any later time.

mod model;

use std::format;
use std::string::String;
use std::vec::Vec;

use self::model::{Model, Reply};
use crate::base::time::Instant;
use crate::node::request::Rejection;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::world::operation::{End, Kind, Operation};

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
        compared += check_key(&operations, &is_strict, was_short, &mut findings);
    }
    findings.conclude("sequence", format!("{compared} replies, each the same as in Redis"))
}

/// Checks the operations on one key, which are sorted by start time. Returns the number of replies compared.
fn check_key(
    operations: &[&Operation],
    is_strict: impl Fn(&Operation) -> bool,
    was_short: bool,
    findings: &mut Findings,
) -> u64 {
    let writes =
        |operation: &Operation| operation.is_write() && !matches!(operation.result, End::Rejected(_));
    let mut next_writes = operations.iter().enumerate().filter(|(_, one)| writes(one)).peekable();
    let (mut model, mut compared) = (Some(Model::default()), 0);
    let (mut last, mut busy_until): (Option<&Operation>, Option<Instant>) = (None, None);
    for (place, &operation) in operations.iter().enumerate() {
        next_writes.next_if(|&(other, _)| other == place);
        let (Some(reply), Some(end), true) = (reply(operation), operation.end, is_strict(operation)) else {
            break;
        };
        let is_alone =
            busy_until < Some(operation.start) && next_writes.peek().is_none_or(|(_, next)| end < next.start);
        let mut known =
            model.clone().filter(|_| is_alone).and_then(|model| model.during(operation.start, end));
        if operation.is_write() && operation.context.is_some() {
            known = None;
        }
        if let Some(expected) = known.as_mut().and_then(|model| model.apply(operation))
            && !(was_short && operation.kind == Kind::Delete)
        {
            compared += 1;
            if expected != reply {
                findings.add(|| mismatch(operation, &reply, &expected, last));
                break;
            }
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
    use crate::base::time::Duration;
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
