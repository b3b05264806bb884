//! Per-key linearizability: the operations on a key can be ordered so that a single copy would produce the same results
//! and each operation precedes every operation that started after it completed (Herlihy, Wing: "Linearizability: A
//! Correctness Condition for Concurrent Objects", 1990). Linearizability is a local property, so keys are judged
//! independently.
//!
//! [`copy`] models a single copy of an ordinary key, [`register`] models a single copy of a strong key, and [`search`]
//! looks for a valid order. An operation of unknown outcome may have taken effect at any time after its start, or
//! never. All attempts at a request count as one operation ([`attempts`]).
//!
//! `tests/sim/second_opinion.rs` compares the verdicts on strong keys with those of an independent checker.

pub mod attempts;
pub mod copy;
pub mod register;
pub mod search;

#[cfg(test)]
mod tests;

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use self::search::Answer;
use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::OrderBy;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::judgement::{Held, Judgement};
use crate::sim::judge::check::keys::by_key;
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::operation::{End, Operation};

/// The maximum number of configurations that the search stores for one key. A search that reaches this limit uses about
/// 200 MB of memory.
const PLACES_MAX: usize = 4 << 20;
/// The configuration limit for the register check, which is part of every run.
const REGISTER_PLACES_MAX: usize = 1 << 18;

/// Checks that every register is linearizable. This property must hold regardless of what happens in the cluster.
pub fn of_registers(cluster: ClusterId, history: &[Operation]) -> Check {
    let judgement = judge_some(cluster, history, REGISTER_PLACES_MAX, |operation| operation.is_strong);
    let detail = judgement.check.detail.clone();
    match judgement.held {
        Held::Broken => {
            // Reports and the shrinker identify a failure by the check that its finding names.
            let mut check = Check { name: "registers", ..judgement.check };
            check.findings.iter_mut().for_each(|finding| finding.check = "registers");
            check
        }
        _ => Findings::default().conclude("registers", detail),
    }
}

pub fn judge(cluster: ClusterId, history: &[Operation]) -> Judgement {
    judge_some(cluster, history, PLACES_MAX, |_| true)
}

/// Judges the operations for which `counts` returns true.
fn judge_some(
    cluster: ClusterId,
    history: &[Operation],
    places_max: usize,
    counts: impl Fn(&Operation) -> bool,
) -> Judgement {
    let keys = by_key(history.iter().filter(|operation| counts(operation)));
    let (mut broken, mut undecided) = (Findings::default(), Findings::default());
    let mut count = 0;
    for (key, operations) in &keys {
        if let Some(read) = register::malformed(operations) {
            let text = || format!("{read} should have found at most one value, along with its revision");
            broken.add(|| Finding::new("malformed", text()).by(read));
            continue;
        }
        let is_typed = |operation: &&Operation| operation.kind.is_relative() && !operation.is_strong;
        let expires = operations.iter().any(|operation| operation.lifetime.is_some());
        if operations.iter().any(is_typed) || expires && !register::is_meant(operations) {
            let text = || {
                format!(
                    "{}: a key with a convergent type or expiring values is not a register",
                    key.escape_ascii()
                )
            };
            undecided.add(|| Finding::new("typed", text()).key(key));
            continue;
        }
        let (answer, spans) = answer(cluster, operations, places_max);
        count += spans;
        match answer {
            Answer::Linearizable => {}
            Answer::Violation => broken.add(|| unexplained(first_without_order(cluster, operations))),
            answer => undecided.add(|| Finding::new("too-hard", too_hard(key, answer)).key(key)),
        }
    }
    let looked_at =
        format!("{count} operations on {} keys, each of which behaved like a single copy", keys.len());
    Judgement::of(Guarantee::Linearizable, broken, undecided, looked_at)
}

/// Searches for a linearization of the operations on a key. Also returns the number of operations to be linearized.
fn answer(cluster: ClusterId, operations: &[&Operation], places_max: usize) -> (Answer, usize) {
    if register::is_meant(operations) {
        let (mut register, spans) = register::read(cluster, operations);
        return (search::search(&mut register, &spans, places_max), spans.len());
    }
    let (mut copy, spans) = copy::read(cluster, operations);
    (search::search(&mut copy, &spans, places_max), spans.len())
}

/// Returns the first operation whose completion leaves no valid order. Later operations cannot restore a valid order,
/// so a binary search suffices.
fn first_without_order<'a>(cluster: ClusterId, operations: &[&'a Operation]) -> &'a Operation {
    let mut ended: Vec<&Operation> = operations.iter().copied().filter(|one| one.end.is_some()).collect();
    ended.order_by_key(|operation| operation.end);
    let first = ended.partition_point(|last| {
        let begun = operations.iter().filter(|one| Some(one.start) <= last.end);
        let begun: Vec<Operation> = begun
            .map(|&one| match one.end <= last.end {
                true => one.clone(),
                false => Operation { end: None, result: End::Silence, ..one.clone() },
            })
            .collect();
        // An inconclusive search counts as finding an order, so the function may return a later operation.
        answer(cluster, &begun.iter().collect::<Vec<_>>(), PLACES_MAX).0 != Answer::Violation
    });
    ended[first.min(ended.len() - 1)]
}

fn unexplained(operation: &Operation) -> Finding {
    let why = "no order of earlier and concurrent operations explains this result";
    let text = match &operation.result {
        End::Found { values, .. } => {
            let values: Vec<String> = values.iter().map(|value| shown(value)).collect();
            format!("{operation} found [{}]: {why}", values.join(", "))
        }
        _ => format!("{operation}: {why}"),
    };
    Finding::new("no-order", text).by(operation)
}

/// Returns a value's prefix. In a simulation, the prefix identifies the client that wrote the value.
fn shown(value: &[u8]) -> String {
    let text = value[..value.len().min(16)].escape_ascii().to_string();
    if value.len() > 16 { format!("{text}…") } else { text }
}

fn too_hard(key: &Bytes, answer: Answer) -> String {
    let why = match answer {
        Answer::TooConcurrent { open } => {
            format!("{open} operations were in flight concurrently; the limit is {}", search::OPEN_MAX)
        }
        _ => "the search exceeded its memory limit".into(),
    };
    format!("{}: {why}", key.escape_ascii())
}
