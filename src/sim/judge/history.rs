//! The history file format: one line of JSON per [`Operation`], in order of start time.
//!
//! ```text
//! {"client":3,"op":"put","key":"k17","value":"c3-9","context":"01…","node":2,"start_ns":…,"end_ns":…,
//!  "outcome":"ok","values":[],"context_out":"01…","dot":{"node":2,"epoch":0,"counter":5},"acks":2}
//! ```
//!
//! - `op`: `get`, `put`, `del`, `incr`, `sadd`, `srem`, `getset`, `keepttl`, `expire`, `hset`, `hdel`, `hincr`, or
//!   `cas` (see below).
//! - `strong`: true if the key is a strong key. May be omitted for other keys.
//! - `value`: the value that a `put` or a `cas` writes, the amount of an `incr`, or the member that an `sadd` adds or
//!   an `srem` removes. For a hash, the value lists fields (`a b`) or fields with their values (`a=1 b=2`).
//! - `values`: the values that a `get` returned. For a counter, the list contains the counter's value; for a set, it
//!   contains the members.
//! - `deleted`: true if the newest sibling that a `get` found is deleted or expired. May be omitted otherwise.
//! - `result`: the result of an edit (`incr`, `sadd` or `srem`). This is the counter's new value, or the number of
//!   members added or removed.
//! - `request`: a write's identifier, consisting of the client's number and a client-chosen request number. All
//!   attempts at a request share an identifier, but each attempt has its own line.
//! - `acks`: the number of nodes that acknowledged the write.
//! - `durable`: the number of replicas that acknowledged the write and have it on disk. Defaults to `acks`.
//! - `hints`: the number of stand-ins that acknowledged the write.
//! - `rounds`: 2 if the coordinator had to rewrite the value under a new dot. The first dot does not appear in any
//!   response.
//! - `replicas`: for a read, the number of replicas that have the result on disk.
//! - `unheard`: for a read, the number of nodes that held hints for the key's replicas but did not respond in time.
//! - `context`, `context_out`: the context tokens sent with the request and returned with the response, in hexadecimal.
//!   `context` is null if the request had none. In a handwritten history, a context can instead list the writes that it
//!   covers: `{n1/0:3 +n2/0:7}` covers the first three writes by actor `n1/0` (node 1, epoch 0) and the seventh write
//!   by `n2/0`.
//! - `end_ns`: the time of the response, or null if the client received no response.
//! - `outcome`: `ok`, `rejected` or `unknown`.
//!
//! Lines starting with `#` are comments.
//!
//! A history from another store may omit `node`, contexts and dots. The judge then skips the checks that need those
//! fields. Such a history may also contain `cas`: a put that succeeds only if `expected` (null for no value) is the
//! current value. A `cas` that found a different value has the outcome `rejected`.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::id::{ClusterId, NodeId, RequestId};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context::seal;
use crate::causal::dot::{Actor, Dot};
use crate::node::request::Sources;
use crate::sim::world::operation::{Class, End, Kind, Lifetime, Operation};

/// The highest counter allowed in a handwritten context.
const COUNTER_MAX: u64 = 1000;

#[derive(Serialize, Deserialize)]
struct Line {
    client: u32,
    op: Kind,
    key: String,
    #[serde(default, skip_serializing_if = "is_false")]
    strong: bool,
    #[serde(default)]
    value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expected: Option<String>,
    #[serde(default)]
    context: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lifetime: Option<Lifetime>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<(u64, u64)>,
    #[serde(default)]
    node: u32,
    /// The time at which the operation was due. Present only if it differs from `start_ns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    due_ns: Option<u64>,
    start_ns: u64,
    end_ns: Option<u64>,
    outcome: Class,
    #[serde(default)]
    values: Vec<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    deleted: bool,
    #[serde(default)]
    context_out: Option<String>,
    #[serde(default)]
    dot: Option<LineDot>,
    #[serde(default)]
    acks: u8,
    /// The number of stand-ins that acknowledged the write. Omitted if zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    hints: u8,
    /// The number of write rounds. Present only if there was more than one.
    #[serde(default, skip_serializing_if = "is_zero")]
    rounds: u8,
    /// The number of replicas that have the result on disk. Present only for reads.
    #[serde(default, skip_serializing_if = "is_zero")]
    replicas: u8,
    #[serde(default, skip_serializing_if = "is_zero")]
    unheard: u8,
    /// The number of acknowledging replicas that have the write on disk. Present only if it differs from `acks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    durable: Option<u8>,
    /// The result of an edit. For a getset, 1 if the key had a value. Omitted for other operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    result: Option<i64>,
    /// The reason for a rejection. Informational only; never parsed.
    #[serde(default, skip_deserializing)]
    why: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct LineDot {
    node: u64,
    epoch: u64,
    counter: u64,
}

fn is_zero(count: &u8) -> bool {
    *count == 0
}

fn is_false(flag: &bool) -> bool {
    !flag
}

/// Formats an operation as a line of JSON, without a trailing newline.
pub fn to_line(operation: &Operation) -> String {
    let mut line = Line {
        client: operation.client,
        op: operation.kind,
        key: text(&operation.key),
        strong: operation.is_strong,
        value: operation.value.as_deref().map(text),
        expected: operation.expected.as_ref().and_then(Option::as_deref).map(text),
        context: operation.context.as_deref().map(hex),
        lifetime: operation.lifetime,
        request: operation.request.map(|request| (request.client, request.number)),
        node: operation.node,
        due_ns: (operation.due != operation.start).then_some(operation.due.0),
        start_ns: operation.start.0,
        end_ns: operation.end.map(|end| end.0),
        outcome: operation.class(),
        values: Vec::new(),
        deleted: false,
        context_out: None,
        dot: None,
        acks: 0,
        hints: 0,
        rounds: 0,
        replicas: 0,
        unheard: 0,
        durable: None,
        result: None,
        why: None,
    };
    match &operation.result {
        End::Found { values, context, sources, is_deleted } => {
            line.deleted = *is_deleted;
            (line.replicas, line.unheard) = (sources.replicas, sources.unheard);
            line.values = values.iter().map(|value| text(value)).collect();
            line.context_out = Some(hex(context));
        }
        End::Written { dot, acks, hints, durable, rounds, context, result } => {
            line.rounds = if *rounds > 1 { *rounds } else { 0 };
            line.hints = *hints;
            line.durable = (durable != acks).then_some(*durable);
            line.result = (operation.kind.is_edit() || operation.kind == Kind::GetSet).then_some(*result);
            line.context_out = Some(hex(context));
            line.dot =
                Some(LineDot { node: dot.actor.node.0, epoch: dot.actor.epoch.into(), counter: dot.counter });
            line.acks = *acks;
        }
        End::Rejected(why) => {
            line.why = Some(why.map_or_else(|| "connection refused".into(), |why| why.to_string()));
        }
        End::Done | End::Unknown | End::Silence => {}
    }
    serde_json::to_string(&line).expect("all keys are strings")
}

/// Parses a cluster's history. Errors include the one-based number of the offending line.
pub fn read(cluster: ClusterId, text: &str) -> Result<Vec<Operation>, (usize, String)> {
    let lines = text.lines().enumerate().filter(|(_, line)| !line.starts_with('#'));
    lines.map(|(index, line)| from_line(cluster, line).map_err(|wrong| (index + 1, wrong))).collect()
}

/// Parses an operation from a line of JSON, ignoring any rejection reason.
fn from_line(cluster: ClusterId, line: &str) -> Result<Operation, String> {
    let line: Line = serde_json::from_str(line).map_err(|error| error.to_string())?;
    let token = |text: &str| match text.strip_prefix('{').and_then(|text| text.strip_suffix('}')) {
        Some(covered) => clock(covered).map(|clock| seal(cluster, line.key.as_bytes(), &clock)),
        None => unhex(text),
    };
    let context_out = line.context_out.as_deref().map(token).transpose()?;
    let result = match (line.outcome, line.op, context_out, line.dot) {
        (Class::Ok, Kind::Get, context, _) => End::Found {
            values: line.values.iter().map(|value| Bytes::from(value.as_str())).collect(),
            context: context.unwrap_or_default(),
            sources: Sources { replicas: line.replicas, unheard: line.unheard },
            is_deleted: line.deleted,
        },
        (Class::Ok, _, None, None) => End::Done,
        (Class::Ok, _, Some(context), Some(dot)) => {
            let actor = Actor { node: NodeId(dot.node), epoch: dot.epoch as u32 };
            let (dot, acks) = (Dot { actor, counter: dot.counter }, line.acks);
            let (durable, result) = (line.durable.unwrap_or(acks), line.result.unwrap_or(0));
            let (hints, rounds) = (line.hints, line.rounds.max(1));
            End::Written { dot, acks, hints, durable, rounds, context, result }
        }
        (Class::Ok, ..) => {
            return Err("an acknowledged write must have both context_out and dot, or neither".into());
        }
        (Class::Rejected, ..) => End::Rejected(None),
        (Class::Unknown, ..) if line.end_ns.is_some() => End::Unknown,
        (Class::Unknown, ..) => End::Silence,
    };
    if line.end_ns.is_some_and(|end| end < line.start_ns) {
        return Err("the operation ends before it starts".into());
    }
    if line.outcome == Class::Ok && line.end_ns.is_none() {
        return Err("end_ns is required when the outcome is ok".into());
    }
    if line.op.has_operand() != line.value.is_some() {
        return Err("get, del and expire take no value; every other operation requires one".into());
    }
    if line.value.as_ref().is_some_and(|value| !line.op.accepts(value.as_bytes())) {
        return Err("the value of an incr must be an integer".into());
    }
    let has_expected = line.op == Kind::Cas
        || line.op == Kind::GetSet && (line.expected.is_some() || line.result == Some(0));
    if !has_expected && line.expected.is_some() {
        return Err("only a cas or a getset may have an expected value".into());
    }
    Ok(Operation {
        client: line.client,
        kind: line.op,
        key: Bytes::from(line.key.as_str()),
        is_strong: line.strong,
        value: line.value.as_deref().map(Bytes::from),
        expected: has_expected.then(|| line.expected.as_deref().map(Bytes::from)),
        context: line.context.as_deref().map(token).transpose()?,
        lifetime: line.lifetime,
        request: line.request.map(|(client, number)| RequestId { client, number }),
        node: line.node,
        due: Instant(line.due_ns.unwrap_or(line.start_ns)),
        start: Instant(line.start_ns),
        end: line.end_ns.map(Instant),
        result,
    })
}

/// Converts a key or a value to text. In a simulation, keys and values are ASCII. Invalid UTF-8 is escaped so that
/// different keys remain distinct.
pub fn text(bytes: &[u8]) -> String {
    match core::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

/// Parses the clock in a handwritten context. The syntax is the display format of [`Clock`].
fn clock(text: &str) -> Result<Clock, String> {
    let mut clock = Clock::EMPTY;
    for part in text.split_whitespace() {
        let parse = |text: &str| {
            let (actor, counter) = text.strip_prefix('n')?.split_once(':')?;
            let (node, epoch) = actor.split_once('/')?;
            let actor =
                Actor { node: NodeId(node.parse().ok()?), epoch: u32::from_str_radix(epoch, 16).ok()? };
            Some((actor, counter.parse().ok().filter(|counter| (1..=COUNTER_MAX).contains(counter))?))
        };
        let single = part.strip_prefix('+');
        let (actor, counter) = parse(single.unwrap_or(part)).ok_or_else(|| {
            format!("\"{part}\" is invalid in a context; use n1/0:3 or +n1/0:3, with a counter up to {COUNTER_MAX}")
        })?;
        let first = if single.is_some() { counter } else { 1 };
        (first..=counter).for_each(|counter| clock.record(Dot { actor, counter }));
    }
    Ok(clock)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Result<Bytes, String> {
    let malformed = || format!("\"{text}\" is not hexadecimal");
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) || !text.len().is_multiple_of(2) {
        return Err(malformed());
    }
    let bytes: Result<Vec<u8>, _> =
        (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16)).collect();
    bytes.map(Bytes::from).map_err(|_| malformed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::context::open;
    use crate::sim::judge::check::sample::CLUSTER;
    use std::vec;

    #[test]
    fn a_context_can_be_written_by_hand() {
        let line = to_line(&operation(Kind::Delete, End::Unknown));
        for (text, expected) in
            [("{n1/0:2 +n2/a:4}", true), ("{}", true), ("{n1:2}", false), ("{n1/0:0}", false)]
        {
            let text = format!("# A comment\n{}", line.replace("01ff", text));
            let read = read(CLUSTER, &text);
            assert_eq!(read.is_ok(), expected, "{read:?}");
            let Ok([Operation { key, context: Some(token), .. }]) = read.as_deref() else { continue };
            let clock = open(CLUSTER, key, token).expect("a valid token");
            assert!(text.contains(&format!("{clock}")), "{clock}");
        }
    }

    fn operation(kind: Kind, result: End) -> Operation {
        let end = (result != End::Silence).then_some(Instant(9));
        let value = match kind {
            Kind::Get | Kind::Delete => None,
            Kind::Incr => Some(Bytes::from("-7")),
            _ => Some(Bytes::from("v")),
        };
        let request = kind.is_edit().then_some(RequestId { client: 3, number: 17 });
        let expected = (kind == Kind::Cas).then(|| Some(Bytes::from("u")));
        let (key, context) = (Bytes::from("k"), Some(Bytes::new(&[1, 255])));
        let (due, start) = (Instant(4), Instant(5));
        let (client, node) = (3, 2);
        Operation {
            client,
            kind,
            key,
            is_strong: false,
            value,
            expected,
            context,
            request,
            lifetime: None,
            node,
            due,
            start,
            end,
            result,
        }
    }

    #[test]
    fn every_kind_of_operation_survives_a_round_trip() {
        let dot = Dot { actor: Actor { node: NodeId(2), epoch: u32::MAX }, counter: 5 };
        let context = Bytes::new(&[0, 16]);
        for (kind, result) in [
            (
                Kind::Get,
                End::Found {
                    values: vec![Bytes::from("a"), Bytes::from("b")],
                    context: context.clone(),
                    sources: Default::default(),
                    is_deleted: false,
                },
            ),
            (
                Kind::Incr,
                End::Written {
                    dot,
                    acks: 2,
                    hints: 0,
                    durable: 2,
                    rounds: 1,
                    context: context.clone(),
                    result: -7,
                },
            ),
            (Kind::Srem, End::Silence),
            (Kind::Put, End::Written { dot, acks: 2, hints: 0, durable: 1, rounds: 1, context, result: 0 }),
            (Kind::Put, End::Rejected(None)),
            (Kind::Delete, End::Unknown),
            (Kind::Delete, End::Silence),
            (Kind::Cas, End::Done),
        ] {
            let operation = operation(kind, result);
            assert_eq!(from_line(CLUSTER, &to_line(&operation)), Ok(operation));
        }
    }

    #[test]
    fn an_invalid_line_is_rejected() {
        let good = to_line(&operation(Kind::Put, End::Unknown));
        assert!(from_line(CLUSTER, &good).is_ok());
        for (from, to) in [
            ("\"start_ns\":5", "\"start_ns\":10"),
            ("\"op\":\"put\"", "\"op\":\"put\",\"expected\":\"u\""),
            ("\"value\":\"v\"", "\"value\":null"),
            ("01ff", "01f"),
            ("01ff", "+1ff"),
            ("\"put\"", "\"incr\""),
            ("\"put\"", "\"append\""),
        ] {
            let bad = good.replace(from, to);
            assert_ne!(bad, good);
            assert!(from_line(CLUSTER, &bad).is_err(), "{bad}");
        }
        let dot = Dot { actor: Actor { node: NodeId(2), epoch: 0 }, counter: 5 };
        let end = End::Written {
            dot,
            acks: 2,
            hints: 0,
            durable: 2,
            rounds: 1,
            context: Bytes::new(&[1]),
            result: 0,
        };
        let half = to_line(&operation(Kind::Put, end)).replace("\"context_out\":\"01\",", "");
        assert!(half.contains("counter") && from_line(CLUSTER, &half).is_err(), "{half}");
    }
}
