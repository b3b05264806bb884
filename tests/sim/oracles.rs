//! Tests that compare the context and visibility checks with an exhaustive search.
//!
//! A tiny store with two replicas produces random histories of up to six operations on one key. In half of these
//! histories, one response is then randomly altered. The model below knows nothing about clocks or the checks: a copy
//! of the key is a set of writes, and a read returns the values that no other write in that set has replaced.

use std::collections::BTreeSet;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClusterId, NodeId};
use kvsim::base::rng::Stream;
use kvsim::base::time::Instant;
use kvsim::causal::clock::Clock;
use kvsim::causal::context::seal;
use kvsim::causal::dot::{Actor, Dot};
use kvsim::sim::judge::check::{context, visibility};
use kvsim::sim::world::operation::{End, Kind, Operation};

const CLUSTER: ClusterId = ClusterId(1);

/// A set of writes, each identified by the index of its operation.
type Set = BTreeSet<usize>;

#[derive(Clone, Debug)]
struct Op {
    start: u64,
    end: u64,
    what: What,
    /// The writes that the response's context covers, or `None` for a write with an unknown outcome.
    told: Option<Set>,
}

#[derive(Clone, Debug)]
enum What {
    /// A write and the set of writes that its context covers (`None` if it has no context).
    Write(Option<Set>),
    /// A read and the set of writes whose values it returned.
    Read(Set),
}

/// For each write, the set of writes that it replaced, assuming it was applied.
type Replaced = Vec<Set>;

fn standing(copy: &Set, replaced: &Replaced) -> Set {
    copy.iter()
        .copied()
        .filter(|one| !copy.iter().any(|by| by != one && replaced[*by].contains(one)))
        .collect()
}

/// Generates a valid history. Also returns the replica that handled each operation.
fn draw(draws: &mut Stream) -> (Vec<Op>, Vec<u64>) {
    let (mut ops, mut nodes): (Vec<Op>, Vec<u64>) = Default::default();
    let mut copies = [Set::new(), Set::new()];
    let mut replaced = Replaced::new();
    for number in 0..2 + draws.below(5) as usize {
        let (at, node) = (100 * (number as u64 + 2), draws.below(2) as usize);
        let (start, end) = (at - draws.below(180), at + draws.below(180));
        if draws.below(2) == 0 {
            let other = copies[1 - node].clone();
            copies[node].extend(other);
        }
        nodes.push(node as u64 + 1);
        let copy = &mut copies[node];
        if draws.below(3) == 0 {
            replaced.push(Set::new());
            let read = What::Read(standing(copy, &replaced));
            ops.push(Op { start, end, what: read, told: Some(copy.clone()) });
            continue;
        }
        let earlier: Vec<&Set> =
            ops.iter().filter(|op| op.end < start).filter_map(|op| op.told.as_ref()).collect();
        let given = match draws.below(4) {
            0 => None,
            1 => Some(Set::new()),
            _ => Some(earlier.last().map_or(Set::new(), |told| (*told).clone())),
        };
        let known = given.clone().unwrap_or_else(|| copy.clone());
        replaced.push(known.clone());
        let is_unknown = draws.below(5) == 0;
        if !is_unknown || draws.below(2) == 0 {
            copy.extend(&known);
            copy.insert(number);
        }
        let told = (!is_unknown).then(|| known.into_iter().chain([number]).collect());
        ops.push(Op { start, end, what: What::Write(given), told });
    }
    (ops, nodes)
}

/// Alters one response by adding or removing a write.
fn tamper(ops: &mut [Op], draws: &mut Stream) {
    let writes: Vec<usize> = (0..ops.len()).filter(|one| matches!(ops[*one].what, What::Write(_))).collect();
    let at = draws.below(ops.len() as u64) as usize;
    let Some(&write) = writes.get(draws.below(6) as usize) else { return };
    let op = &mut ops[at];
    let set = match &mut op.what {
        What::Read(values) if draws.below(2) == 0 => Some(values),
        _ => op.told.as_mut(),
    };
    if let Some(set) = set
        && !set.remove(&write)
    {
        set.insert(write);
    }
}

/// Returns whether the store could have produced these responses. A write with neither a response nor a context may
/// have replaced any set of other writes, so this function tries up to 2^18 combinations.
fn is_possible(ops: &[Op]) -> bool {
    let free: Vec<usize> = (0..ops.len())
        .filter(|one| matches!(ops[*one].what, What::Write(None)) && ops[*one].told.is_none())
        .collect();
    let mut replaced: Replaced = ops
        .iter()
        .enumerate()
        .map(|(number, op)| match &op.what {
            What::Write(Some(given)) => given.clone(),
            What::Write(None) => op.told.iter().flatten().copied().filter(|one| *one != number).collect(),
            What::Read(_) => Set::new(),
        })
        .collect();
    // Each bit of `choice` says whether one write in `free` replaced one other write.
    let bits = free.len() * ops.len();
    (0..1u64 << bits.min(18)).any(|choice| {
        for (place, &number) in free.iter().enumerate() {
            let chosen = |one: &usize| choice >> (place * ops.len() + one) & 1 == 1 && *one != number;
            replaced[number] = (0..ops.len()).filter(chosen).collect();
        }
        // A write that has seen another has also seen what that one replaced, so no two writes replace each other.
        let is_causal =
            |one: &usize| replaced.iter().all(|seen| !seen.contains(one) || replaced[*one].is_subset(seen));
        free.iter().all(is_causal)
            && ops.iter().enumerate().all(|(number, op)| explains(ops, number, op, &replaced))
    })
}

fn explains(ops: &[Op], number: usize, op: &Op, replaced: &Replaced) -> bool {
    let Some(told) = &op.told else { return true };
    told.iter().all(|one| ops[*one].start <= op.end)
        && match &op.what {
            What::Write(Some(given)) => *told == given.iter().copied().chain([number]).collect::<Set>(),
            What::Write(None) => told.contains(&number),
            // A separate check detects reads that return overwritten values.
            What::Read(values) => values.is_subset(told) && standing(told, replaced).is_subset(values),
        }
}

/// Returns the history as recorded by clients.
fn record(ops: &[Op], nodes: &[u64]) -> Vec<Operation> {
    let dot = |number: usize| {
        let counter = (0..=number).filter(|one| nodes[*one] == nodes[number]);
        let counter = counter.filter(|one| matches!(ops[*one].what, What::Write(_))).count() as u64;
        Dot { actor: Actor { node: NodeId(nodes[number]), epoch: 0 }, counter }
    };
    let token = |set: &Set| {
        let mut clock = Clock::EMPTY;
        set.iter().for_each(|one| clock.record(dot(*one)));
        seal(CLUSTER, b"k", &clock)
    };
    let value = |number: usize| Bytes::from(format!("v{number}").as_str());
    let operation = |(number, op): (usize, &Op)| {
        let (kind, context) = match &op.what {
            What::Write(given) => (Kind::Put, given.as_ref().map(token)),
            What::Read(_) => (Kind::Get, None),
        };
        let result = match (&op.what, &op.told) {
            (_, None) => End::Unknown,
            (What::Read(values), Some(told)) => End::Found {
                values: values.iter().map(|one| value(*one)).collect(),
                context: token(told),
                sources: Default::default(),
                is_deleted: false,
            },
            (What::Write(_), Some(told)) => End::Written {
                dot: dot(number),
                acks: 1,
                hints: 0,
                durable: 1,
                rounds: 1,
                context: token(told),
                result: 0,
            },
        };
        Operation {
            lifetime: None,
            client: number as u32,
            kind,
            key: Bytes::from("k"),
            is_strong: false,
            value: (kind == Kind::Put).then(|| value(number)),
            expected: None,
            context,
            request: None,
            node: nodes[number] as u32,
            due: Instant(op.start),
            start: Instant(op.start),
            end: Some(Instant(op.end)),
            result,
        }
    };
    ops.iter().enumerate().map(operation).collect()
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn the_context_and_visibility_checks_agree_with_an_exhaustive_search() {
    let (mut right, mut wrong, mut missed) = (0, [0, 0], [0, 0]);
    for seed in 0..20_000 {
        let mut draws = Stream::new(seed, "oracles", 0);
        let (mut ops, nodes) = draw(&mut draws);
        let is_tampered = draws.below(2) == 0;
        if is_tampered {
            tamper(&mut ops, &mut draws);
        }
        let is_known = ops.iter().all(|op| op.told.is_some());
        let history = record(&ops, &nodes);
        let checks = [context::check(CLUSTER, &history), visibility::check(CLUSTER, &history)];
        let (passes, possible) = (checks.iter().all(|check| check.ok), is_possible(&ops));
        assert!(possible || is_tampered, "seed {seed}: {ops:#?}");
        assert!(passes || !possible, "seed {seed}: false positive: {checks:#?} {ops:#?}");
        // The checks consider each write with an unknown outcome separately, so they may miss a contradiction between
        // two responses.
        assert!(!passes || possible || !is_known, "seed {seed}: false negative: {ops:#?}");
        // A plain write may get two dots. The checks can therefore attribute an unexplained dot to a plain write with
        // an unknown outcome, but the exhaustive search cannot.
        let takes_two = ops.iter().any(|op| matches!(op.what, What::Write(None)) && op.told.is_none());
        right += u32::from(possible);
        wrong[usize::from(takes_two)] += u32::from(!possible);
        missed[usize::from(takes_two)] += u32::from(passes && !possible);
    }
    assert!(
        right > 10_000 && wrong[0] + wrong[1] > 3_000 && missed[0] * 9 < wrong[0] && missed[1] * 3 < wrong[1],
        "{right} right, {wrong:?} wrong, {missed:?} missed"
    );
}
