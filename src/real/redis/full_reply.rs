//! Builds the reply to a command with the `FULL` option: a map of all available details. In RESP2, a map is an array of
//! alternating keys and values.
//!
//! ```text
//! any write              context, dot, acks, hints, durable, rounds
//! INCR, SADD, HSET, ...  the same, plus result: the usual reply
//! KV.GET                 context, replicas, unheard, values: a map of dot, stamp and value for each sibling
//! any other read         context, replicas, unheard, result: the usual reply
//! ```
//!
//! A value of a convergent type may combine many writes, so its dot and stamp are nil. `FULL` does not affect errors.
//! The text of an `UNKNOWN` error contains the number of acknowledgements, the dot and the context.

use std::string::ToString;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::node::request::{Found, Outcome, Rejection, Sources};
use crate::real::redis::reply::Outcomes;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::Shape;
use crate::real::redis::{reply, view};

/// Returns the full reply to a single-key command. `shape` is the format of the command's normal reply.
pub fn reply(shape: &Shape, outcomes: impl Outcomes) -> Value {
    assert!(outcomes.as_ref().len() == 1, "options::parse should reject FULL for multi-key commands");
    let has_result = matches!(shape, Shape::Result | Shape::Count(..) | Shape::Old);
    match (&outcomes.as_ref()[0].without_old_value(), shape) {
        (Outcome::Written { dot, acks, hints, durable, rounds, context, .. }, _) => {
            let mut pairs = Vec::from([
                ("context", Value::Bulk(context.clone())),
                ("dot", Value::bulk(&dot.to_string())),
                ("acks", Value::Integer((*acks).into())),
                ("hints", Value::Integer((*hints).into())),
                ("durable", Value::Integer((*durable).into())),
                ("rounds", Value::Integer((*rounds).into())),
            ]);
            match has_result.then(|| reply::reply(shape, outcomes)) {
                Some(error @ Value::Error(_)) => return error,
                result => pairs.extend(result.map(|result| ("result", result))),
            }
            map(pairs)
        }
        (Outcome::Found { values, context, sources, .. }, Shape::KvGet) => {
            found(context, *sources, ("values", Value::Array(values.iter().map(sibling).collect())))
        }
        (Outcome::Typed { view, context, sources, .. }, Shape::KvGet) => {
            let value = view::whole(view.clone());
            let value = map([("dot", Value::Null), ("stamp", Value::Null), ("value", value)]);
            found(context, *sources, ("values", Value::Array([value].into())))
        }
        (Outcome::Found { context, sources, .. } | Outcome::Typed { context, sources, .. }, _) => {
            let (context, sources) = (context.clone(), *sources);
            match reply::reply(shape, outcomes) {
                error @ Value::Error(_) => error,
                result => found(&context, sources, ("result", result)),
            }
        }
        (failure @ Outcome::Rejected(Rejection::KeyLength { .. }), _) => Value::Error(reply::error(failure)),
        _ => reply::reply(shape, outcomes),
    }
}

fn found(context: &Bytes, Sources { replicas, unheard }: Sources, result: (&'static str, Value)) -> Value {
    map([
        ("context", Value::Bulk(context.clone())),
        ("replicas", Value::Integer(replicas.into())),
        ("unheard", Value::Integer(unheard.into())),
        result,
    ])
}

fn sibling(found: &Found) -> Value {
    map([
        ("dot", Value::bulk(&found.dot.to_string())),
        ("stamp", Value::Integer(i64::try_from(found.stamp.0).unwrap_or(i64::MAX))),
        ("value", Value::Bulk(found.value.clone())),
    ])
}

fn map(pairs: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::Map(pairs.into_iter().map(|(name, value)| (Value::bulk(name), value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::few::Few;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Dot};
    use crate::causal::types::view::{Leaf, View};
    use crate::node::request::Rejection;
    use crate::real::redis::command::tests::single;
    use crate::real::redis::resp::{Dialect, write};
    use std::string::String;

    const DOT: Dot = Dot { actor: Actor { node: NodeId(3), epoch: 0 }, counter: 9 };

    const SOURCES: Sources = Sources { replicas: 2, unheard: 1 };

    fn shown(values: Few<Found, 1>) -> Outcome {
        Outcome::Found { values, is_deleted: false, context: "token".into(), sources: SOURCES }
    }

    fn resp3(shape: Shape, outcome: Outcome) -> String {
        let mut out = Vec::new();
        write(&reply(&shape, [outcome]), Dialect::Resp3, &mut out);
        String::from_utf8(out).expect("tests use text").replace("\r\n", " ")
    }

    fn written() -> Outcome {
        let context = "token".into();
        Outcome::Written { dot: DOT, acks: 2, hints: 1, durable: 1, rounds: 2, context, result: -7 }
    }

    #[test]
    fn the_reply_to_an_edit_includes_its_result() {
        let all = "$7 context $5 token $3 dot $6 n3/0:9 $4 acks :2 $5 hints :1 $7 durable :1 $6 rounds :2 ";
        for shape in [Shape::Set, Shape::Del, Shape::KvWrite] {
            assert_eq!(resp3(shape, written()), std::format!("%6 {all}"));
        }
        assert_eq!(resp3(Shape::Result, written()), std::format!("%7 {all}$6 result :-7 "));
    }

    #[test]
    fn a_read_reports_its_context_its_sources_and_the_dot_of_each_value() {
        let found = Found { value: "v".into(), stamp: WallTime(5), dot: DOT, until: None };
        let known = "%4 $7 context $5 token $8 replicas :2 $7 unheard :1 ";
        let check = |shape, outcome, rest| assert_eq!(resp3(shape, outcome), std::format!("{known}{rest}"));
        let one = || shown([found.clone()].into());
        check(Shape::KvGet, one(), "$6 values *1 %3 $3 dot $6 n3/0:9 $5 stamp :5 $5 value $1 v ");
        check(Shape::Get, one(), "$6 result $1 v ");
        check(Shape::KvGet, shown([].into()), "$6 values *0 ");
        check(single("SCARD k").1, shown([].into()), "$6 result :0 ");
        let map = || View::Map([("f".into(), Leaf::Counter(4))].into());
        let typed = || Outcome::Typed { view: map(), until: None, context: "token".into(), sources: SOURCES };
        check(Shape::KvGet, typed(), "$6 values *1 %3 $3 dot _ $5 stamp _ $5 value %1 $1 f $1 4 ");
        check(single("HGET k f").1, typed(), "$6 result $1 4 ");
    }

    #[test]
    fn the_full_option_does_not_change_errors() {
        let view = View::Leaf(Leaf::Counter(4));
        let typed = Outcome::Typed { view, until: None, context: "token".into(), sources: SOURCES };
        assert_eq!(
            resp3(single("SMEMBERS k").1, typed),
            "-WRONGTYPE Operation against a key holding the wrong kind of value "
        );
        let rejected = Outcome::Rejected(Rejection::Stopping);
        assert_eq!(resp3(Shape::Result, rejected), "-REJECTED the node is stopping ");
    }
}
