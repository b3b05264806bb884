//! Redis-style replies and errors. [`full_reply`](crate::real::redis::full_reply) produces more detailed replies.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::sync::Once;
use std::vec::Vec;

use tracing::warn;

use crate::causal::types::part::OVERHEAD;
use crate::node::request::{Options, Outcome, Rejection};
use crate::real::redis::held::{Held, WRONG_TYPE};
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Met, Shape, Show};
use crate::real::redis::{options, view};

/// The outcomes of a command's requests. Most commands have only one request and pass its outcome in an array to avoid
/// an allocation.
pub trait Outcomes: AsRef<[Outcome]> + IntoIterator<Item = Outcome> {}

impl<T: AsRef<[Outcome]> + IntoIterator<Item = Outcome>> Outcomes for T {}

/// Builds a command's reply from the `outcomes` of its requests. `shape` is the format of the reply.
pub fn reply(shape: &Shape, outcomes: impl Outcomes) -> Value {
    assert!(!outcomes.as_ref().is_empty(), "each command must have at least one request");
    match shape {
        Shape::KvGet => one(outcomes, siblings),
        Shape::Get => one(outcomes, |outcome| text_of(held(outcome).map_err(|failure| error(&failure))?)),
        Shape::Look(how) => one(outcomes, |outcome| show(outcome, how)),
        Shape::Each(how) => {
            let shown = outcomes.into_iter().map(|outcome| match outcome {
                // One key with several types must not hide the other keys.
                Outcome::Rejected(Rejection::Type { .. }) => Ok(Value::Null),
                _ => show(outcome, how).map_err(Value::Error),
            });
            shown.collect::<Result<Vec<_>, _>>().map_or_else(|error| error, Value::Array)
        }
        Shape::Exists => {
            let exists = |outcome| match outcome {
                Outcome::Rejected(Rejection::Type { .. }) => Ok(1),
                _ => held(outcome).map(|held| i64::from(held.exists())),
            };
            let count: Result<i64, Outcome> = outcomes.into_iter().map(exists).sum();
            count.map_or_else(|failure| Value::Error(error(&failure)), Value::Integer)
        }
        &Shape::If(met) => one(outcomes, |outcome| conditional(met, outcome)),
        Shape::Old => one(outcomes, old_value),
        Shape::Set | Shape::Del | Shape::KvWrite | Shape::Result | Shape::Count(..) => {
            written(shape, outcomes)
        }
    }
}

/// Returns the reply to a single-request command.
fn one(outcomes: impl Outcomes, reply: impl FnOnce(Outcome) -> Result<Value, String>) -> Value {
    let outcome = outcomes.into_iter().next().expect("each command has at least one request");
    reply(outcome).unwrap_or_else(Value::Error)
}

/// Returns the result of a read. An empty or overlong key cannot be written, so it does not exist.
fn held(outcome: Outcome) -> Result<Held, Outcome> {
    match outcome {
        Outcome::Rejected(Rejection::KeyLength { .. }) => Ok(Held::default()),
        _ => Held::of(outcome),
    }
}

fn show(outcome: Outcome, how: &Show) -> Result<Value, String> {
    held(outcome).map(|held| how.reply(held)).map_err(|failure| error(&failure))
}

/// Returns a function that replies with a key's string value, or nil if the key does not exist.
pub fn text() -> Show {
    Show::new(text_of)
}

fn text_of(held: Held) -> Result<Value, String> {
    Ok(held.text()?.map_or(Value::Null, Value::Bulk))
}

/// Returns the reply to `KV.GET`: the context and all siblings.
fn siblings(outcome: Outcome) -> Result<Value, String> {
    let (context, values) = match outcome {
        Outcome::Found { values, context, .. } => {
            (context, values.into_iter().map(|found| Value::Bulk(found.value)).collect())
        }
        Outcome::Typed { view: found, context, .. } => (context, view::flat(found)),
        failure => return Err(error(&failure)),
    };
    Ok(Value::Array([Value::Bulk(context)].into_iter().chain(values).collect()))
}

/// Returns the reply to a conditional write.
fn conditional(met: Met, outcome: Outcome) -> Result<Value, String> {
    match (outcome, met) {
        (Outcome::Written { .. } | Outcome::Swapped { .. }, Met::Okay) => Ok(Value::Simple("OK")),
        (Outcome::Written { .. }, Met::One) => Ok(Value::Integer(1)),
        // Revisions outgrow the 53 bits in which JavaScript clients keep an integer reply.
        (Outcome::Written { dot, .. }, Met::Revision) => {
            Ok(Value::Bulk(dot.counter.to_string().as_str().into()))
        }
        (Outcome::Rejected(Rejection::Changed), Met::One) => Ok(Value::Integer(0)),
        (Outcome::Rejected(Rejection::Changed), _) => Ok(Value::Null),
        (failure, _) => Err(error(&failure)),
    }
}

/// Builds the reply to a command that swaps a register's value. The reply is the previous value.
fn old_value(outcome: Outcome) -> Result<Value, String> {
    match outcome {
        Outcome::Swapped { old, .. } => Ok(Value::Bulk(old)),
        Outcome::Found { mut values, .. } => {
            Ok(values.pop().map_or(Value::Null, |found| Value::Bulk(found.value)))
        }
        Outcome::Written { result: 0, .. } | Outcome::Rejected(Rejection::Changed) => Ok(Value::Null),
        Outcome::Written { .. } => {
            Err("APPLIED an earlier attempt at this request succeeded, but the old value is no longer known"
                .to_owned())
        }
        failure => Err(error(&failure)),
    }
}

/// Returns the reply to a write command.
fn written(shape: &Shape, outcomes: impl Outcomes) -> Value {
    let parts = outcomes.as_ref().len();
    let (mut written, mut sum) = (0, 0);
    let mut failure = None;
    for outcome in outcomes {
        match outcome {
            Outcome::Written { dot, acks, durable, context, .. } if *shape == Shape::KvWrite => {
                let counts = [acks, durable].map(|count| Value::Integer(count.into()));
                let name = [Value::Bulk(context), Value::bulk(&dot.to_string())];
                return Value::Array(name.into_iter().chain(counts).collect());
            }
            Outcome::Written { result, .. } => (written, sum) = (written + 1, sum + result),
            Outcome::Rejected(Rejection::KeyLength { .. }) if *shape == Shape::Del => {}
            // If several requests failed, an unknown outcome takes precedence, because that write may have been
            // applied.
            other => match failure {
                Some(Outcome::Unknown { .. }) => {}
                _ => failure = Some(other),
            },
        }
    }
    match (failure, shape) {
        (Some(Outcome::Rejected(Rejection::Type { holds })), Shape::Count(texts, error))
            if texts.contains(&holds) =>
        {
            Value::error(error)
        }
        (Some(outcome), _) => Value::Error(failed(&outcome, written, parts)),
        (None, Shape::Set) => Value::Simple("OK"),
        (None, _) => Value::Integer(sum),
    }
}

/// Returns whether one of the `inherited` options caused a request to fail.
pub fn is_caused_by(outcome: &Outcome, inherited: &Options) -> bool {
    matches!(outcome, Outcome::Rejected(rejection) if options::cause(inherited, rejection))
}

/// Adds a note to the error if one of the `inherited` options caused the failure.
pub fn blame(error: String, outcome: &Outcome, inherited: &Options) -> String {
    match is_caused_by(outcome, inherited) {
        true => format!("{error} (set by KV.DEFAULTS on this connection)"),
        false => error,
    }
}

/// Returns the error for a failed write command. `parts` is the number of requests sent, and `written` is the number
/// applied. The error is `REJECTED` only if `written` is zero.
fn failed(outcome: &Outcome, written: usize, parts: usize) -> String {
    let error = error(outcome);
    if written == 0 {
        error
    } else {
        format!("UNKNOWN {written} of {parts} keys were written; for the rest: {error}")
    }
}

/// Warns the first time that a write is refused for each reason that a retry does not remove. Some cache libraries hide
/// the error and go on serving old values.
fn log_refusal(why: &Rejection) {
    static LONG: Once = Once::new();
    static FULL: Once = Once::new();
    static STRONG: Once = Once::new();
    let (once, advice) = match why {
        Rejection::ValueLength { .. } => (&LONG, "; raise limits.value_max if clients need larger values"),
        Rejection::Large { .. } => (&FULL, "; split large sets and hashes, or raise limits.value_max"),
        Rejection::Register => (&STRONG, ""),
        _ => return,
    };
    once.call_once(|| warn!("refused a write: {why}{advice}"));
}

/// Returns the error message for `outcome`. `REJECTED`, `WRONGTYPE` and `OVERLOADED` mean that nothing was applied.
/// After `UNKNOWN`, the write may already have been applied, or may still be applied later.
pub fn error(outcome: &Outcome) -> String {
    if let Outcome::Rejected(why) = outcome {
        log_refusal(why);
    }
    match outcome {
        Outcome::Rejected(Rejection::Type { .. }) => WRONG_TYPE.to_owned(),
        Outcome::Rejected(Rejection::Overflow) => "ERR increment or decrement would overflow".to_owned(),
        Outcome::Rejected(rejection @ Rejection::Large { .. }) => format!(
            "REJECTED {rejection}; limits.value_max in the node's configuration sets the limit. Each member or \
             field takes {OVERHEAD} extra bytes, so split a large set or hash into several keys. If a counter is full, \
             copy its value to a new key and delete the old one. Deleted counter fields take room until they are \
             swept, so use a new hash for each period"
        ),
        Outcome::Rejected(rejection @ (Rejection::ValueLength { .. } | Rejection::Edits { .. })) => {
            format!("REJECTED {rejection}; limits.value_max in the node's configuration sets the limit")
        }
        Outcome::Rejected(Rejection::Overloaded) => format!("OVERLOADED {}", Rejection::Overloaded),
        Outcome::Rejected(rejection @ Rejection::Timeout { answers, needed, .. }) if answers < needed => {
            format!(
                "REJECTED {rejection}; the other replicas may be slow, down or rebuilding, or have damaged data or \
                 full disks: see `kvnode cluster status`"
            )
        }
        Outcome::Rejected(rejection) => format!("REJECTED {rejection}"),
        Outcome::Unknown { acks, needed, unmet, write } => {
            let name = write.as_ref().map_or_else(String::new, |(dot, _)| format!(" {dot}"));
            let context = write.as_ref().map_or_else(String::new, |(_, token)| {
                format!("; context {}", String::from_utf8_lossy(token))
            });
            format!(
                "UNKNOWN {acks} of {needed} acknowledgements for {unmet}: \
                 the write{name} may have been applied, or may still be applied{context}"
            )
        }
        Outcome::Found { .. }
        | Outcome::Typed { .. }
        | Outcome::Listed(_)
        | Outcome::Written { .. }
        | Outcome::Swapped { .. } => {
            unreachable!("only failures have an error message")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Dot};
    use crate::node::request::Found;
    use std::vec;

    fn dot(node: u64) -> Dot {
        Dot { actor: Actor { node: NodeId(node), epoch: 0 }, counter: 1 }
    }

    fn found(values: &[(&str, u64, u64)]) -> Outcome {
        shown(values, false)
    }

    /// Returns the outcome of reading a key that was deleted after all the `values` had been written.
    fn deleted(values: &[(&str, u64, u64)]) -> Outcome {
        shown(values, true)
    }

    fn shown(values: &[(&str, u64, u64)], is_deleted: bool) -> Outcome {
        let values = values.iter().map(|&(value, stamp, node)| Found {
            value: Bytes::from(value),
            stamp: WallTime(stamp),
            dot: dot(node),
            until: None,
        });
        let (values, context, sources) = (values.collect(), Bytes::from("token"), Default::default());
        Outcome::Found { values, is_deleted, context, sources }
    }

    fn written() -> Outcome {
        Outcome::Written {
            dot: dot(1),
            acks: 2,
            hints: 0,
            durable: 1,
            rounds: 1,
            context: Bytes::from("token"),
            result: 1,
        }
    }

    fn unknown(acks: u8, dot: Option<Dot>) -> Outcome {
        let unmet = crate::quorum::need::Knob::W;
        let write = dot.map(|dot| (dot, Bytes::from("cAf4")));
        Outcome::Unknown { acks, needed: 2, unmet, write }
    }

    fn rejected(rejection: Rejection) -> Outcome {
        Outcome::Rejected(rejection)
    }

    #[test]
    fn get_returns_the_newest_sibling_and_kv_get_returns_all_siblings() {
        let siblings = [("tied", 2, 3), ("new", 2, 1), ("old", 1, 9)];
        assert_eq!(reply(&Shape::Get, vec![found(&siblings)]), Value::bulk("tied"));
        assert_eq!(reply(&Shape::Get, vec![found(&siblings[2..])]), Value::bulk("old"));
        assert_eq!(reply(&Shape::Get, vec![found(&[])]), Value::Null);
        let all = ["token", "tied", "new", "old"].map(Value::bulk);
        assert_eq!(reply(&Shape::KvGet, vec![found(&siblings)]), Value::Array(all.to_vec()));
    }

    #[test]
    fn a_key_whose_last_write_was_a_delete_does_not_exist() {
        let earlier = [("new", 2, 1), ("old", 1, 9)];
        assert_eq!(reply(&Shape::Get, vec![deleted(&earlier)]), Value::Null);
        assert_eq!(reply(&Shape::Exists, vec![deleted(&earlier), found(&earlier)]), Value::Integer(1));
        let all = ["token", "new", "old"].map(Value::bulk);
        assert_eq!(
            reply(&Shape::KvGet, vec![deleted(&earlier)]),
            Value::Array(all.to_vec()),
            "the siblings must be kept"
        );
    }

    #[test]
    fn a_write_reports_success_rejection_or_an_unknown_outcome() {
        assert_eq!(reply(&Shape::Set, vec![written()]), Value::Simple("OK"));
        let kv = [Value::bulk("token"), Value::bulk("n1/0:1"), Value::Integer(2), Value::Integer(1)];
        assert_eq!(reply(&Shape::KvWrite, vec![written()]), Value::Array(kv.to_vec()));
        let text = "UNKNOWN 1 of 2 acknowledgements for w: the write n7/0:1 may have been applied, or may still be \
                    applied; context cAf4";
        assert_eq!(reply(&Shape::Set, vec![unknown(1, Some(dot(7)))]), Value::error(text));
        let text =
            "UNKNOWN 0 of 2 acknowledgements for w: the write may have been applied, or may still be applied";
        assert_eq!(reply(&Shape::Set, vec![unknown(0, None)]), Value::error(text));
        let text = "OVERLOADED too much work is queued; try again later, or try another node";
        assert_eq!(reply(&Shape::KvWrite, vec![rejected(Rejection::Overloaded)]), Value::error(text));
        let text = "REJECTED the cluster is still forming";
        assert_eq!(reply(&Shape::Get, vec![rejected(Rejection::Forming)]), Value::error(text));
    }

    #[test]
    fn exists_and_del_return_the_number_of_keys() {
        assert_eq!(reply(&Shape::Exists, vec![found(&[("v", 1, 1)]), found(&[])]), Value::Integer(1));
        assert_eq!(reply(&Shape::Del, vec![written(), written()]), Value::Integer(2));
    }

    #[test]
    fn a_key_with_several_types_exists_and_does_not_spoil_a_batch() {
        let holds = crate::causal::types::part::Holds::Map;
        let outcomes = || vec![rejected(Rejection::Type { holds }), found(&[("v", 1, 1)])];
        assert_eq!(
            reply(&Shape::Each(text()), outcomes()),
            Value::Array(vec![Value::Null, Value::bulk("v")])
        );
        assert_eq!(reply(&Shape::Exists, outcomes()), Value::Integer(2));
    }

    #[test]
    fn a_partial_delete_is_not_reported_as_rejected() {
        let nothing = reply(&Shape::Del, vec![rejected(Rejection::Stopping), rejected(Rejection::Stopping)]);
        assert_eq!(nothing, Value::error("REJECTED the node is stopping"));
        let half = reply(&Shape::Del, vec![written(), rejected(Rejection::Stopping)]);
        let text = "UNKNOWN 1 of 2 keys were written; for the rest: REJECTED the node is stopping";
        assert_eq!(half, Value::error(text));
        let grave = reply(&Shape::Del, vec![unknown(0, None), rejected(Rejection::Stopping)]);
        let Value::Error(grave) = grave else { panic!("expected an error") };
        assert!(grave.starts_with("UNKNOWN"), "{grave}");
    }

    #[test]
    fn too_few_replies_are_not_blamed_on_time_alone() {
        let text = |answers| {
            error(&Outcome::Rejected(Rejection::Timeout {
                knob: crate::quorum::need::Knob::R,
                answers,
                needed: 2,
            }))
        };
        assert!(text(1).contains("damaged data") && !text(2).contains("damaged data"));
    }
}
