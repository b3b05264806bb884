//! [`OneCopy`]: the behaviour of a single copy of one key. This is the model against which [`search`](super::search)
//! orders operations.
//!
//! The state is a set of sibling values. A put without a context replaces all of these values, as in a plain register.
//! A put with a context replaces the values that the context covers, and the new value becomes a sibling of the rest. A
//! delete replaces values in the same way but adds none. A compare-and-set succeeds only if the set contains exactly
//! the expected value, or is empty when no value is expected. A get returns exactly the values in the set. A history
//! without contexts is judged as a register history.
//!
//! Versions are identified by their values. If a value is written twice, the judgement is reliable only for histories
//! in which contexts do not matter.

use std::vec;
use std::vec::Vec;

use super::attempts::windows;
use super::search::{Object, Span};
use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::map::Map;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::sim::world::operation::{Class, End, Kind, Operation};

/// The ID of a distinct value.
type Version = u32;
/// The ID of a set of versions.
type State = u32;

const EMPTY: State = 0;

/// An operation's effect on the copy.
#[derive(Clone, Debug)]
pub enum Op {
    /// A read that returned this set of versions.
    Get(State),
    Write {
        /// The version that the write adds; `None` for a delete.
        version: Option<Version>,
        replaces: Replaces,
    },
    Swap {
        from: State,
        to: Version,
    },
}

#[derive(Clone, Debug)]
pub enum Replaces {
    All,
    /// The versions that a context covers: those covered by its clock, and those in the response that supplied the
    /// context.
    Seen(Clock, SortedSet<Version>),
}

/// What the history's reads and writes reveal about a version.
#[derive(Clone, Debug, Default)]
struct Known {
    dots: Vec<Dot>,
    writers: u32,
    /// Whether any operation read this version or had a context that covered it.
    seen: bool,
    /// The start time of the last operation that read this version.
    found_last: u64,
}

#[derive(Clone, Debug)]
pub struct OneCopy {
    known: Vec<Known>,
    /// The sets of versions, indexed by ID. Each set is sorted.
    states: Vec<Vec<Version>>,
    numbers: Map<Vec<Version>, State>,
    /// The singleton set for each version.
    alone: Vec<State>,
}

/// Returns a single-copy model of a key, along with the key's operations. Uninformative operations, such as failed
/// reads and rejected operations, are omitted.
pub fn read(cluster: ClusterId, operations: &[&Operation]) -> (OneCopy, Vec<Span<Op>>) {
    let mut copy =
        OneCopy { known: Vec::new(), states: Vec::new(), numbers: Map::default(), alone: Vec::new() };
    let empty = copy.number(Vec::new());
    assert!(empty == EMPTY, "the empty state must have ID 0");
    let mut versions: SortedMap<&Bytes, Version> = SortedMap::new();
    let values = operations.iter().flat_map(|operation| {
        let found: &[Bytes] = if let End::Found { values, .. } = &operation.result { values } else { &[] };
        found.iter().chain(&operation.value).chain(operation.expected.iter().flatten())
    });
    for value in values {
        let next = versions.len() as Version;
        versions.entry(value).or_insert(next);
    }
    copy.known = vec![Known::default(); versions.len()];
    copy.alone = (0..versions.len() as Version).map(|version| copy.number(vec![version])).collect();
    let shown = shown(operations, &versions);
    let mut spans = Vec::new();
    for (operation, window) in operations.iter().zip(windows(operations)) {
        let Some((start, end)) = window else { continue };
        let Some(op) = copy.meaning(cluster, operation, &versions, &shown) else { continue };
        spans.push(Span { op, start, end });
    }
    copy.learn(&spans);
    (copy, spans)
}

/// Maps each context to the versions in the response that supplied it and in the earlier responses that it builds on. A
/// write that timed out has no dot in the history, so the only evidence that a context covers the write is a read that
/// returns its value.
fn shown<'a>(
    operations: &[&'a Operation],
    versions: &SortedMap<&Bytes, Version>,
) -> SortedMap<&'a Bytes, SortedSet<Version>> {
    let mut by_end: Vec<&&Operation> = operations.iter().collect();
    by_end.order_by_key(|operation| operation.end);
    let mut shown: SortedMap<&Bytes, SortedSet<Version>> = SortedMap::new();
    for operation in by_end {
        let (context, values): (_, &[Bytes]) = match &operation.result {
            End::Found { context, values, .. } => (context, values),
            End::Written { context, .. } => (context, &[]),
            _ => continue,
        };
        if context.is_empty() {
            continue; // A response without a context reveals nothing.
        }
        let before = operation.context.as_ref().and_then(|token| shown.get(token)).cloned();
        let all = values.iter().map(|value| versions[value]).chain(before.into_iter().flatten());
        let all: SortedSet<Version> = all.collect();
        shown.entry(context).or_default().extend(all);
    }
    shown
}

/// Returns the versions that a write replaces, based on its context.
fn replaces(
    cluster: ClusterId,
    operation: &Operation,
    shown: &SortedMap<&Bytes, SortedSet<Version>>,
) -> Replaces {
    operation.context.as_ref().map_or(Replaces::All, |token| {
        let clock = context::open(cluster, &operation.key, token).unwrap_or_default();
        Replaces::Seen(clock, shown.get(token).cloned().unwrap_or_default())
    })
}

impl OneCopy {
    fn meaning(
        &mut self,
        cluster: ClusterId,
        operation: &Operation,
        versions: &SortedMap<&Bytes, Version>,
        shown: &SortedMap<&Bytes, SortedSet<Version>>,
    ) -> Option<Op> {
        if operation.class() == Class::Rejected {
            return None;
        }
        if let (Kind::Get, End::Found { values, .. }) = (operation.kind, &operation.result) {
            let mut found: Vec<Version> = values.iter().map(|value| versions[value]).collect();
            found.sort_unstable();
            return Some(Op::Get(self.number(found)));
        }
        let version = operation.value.as_ref().map(|value| versions[value]);
        if let Some(version) = version {
            let known = &mut self.known[version as usize];
            known.writers += 1;
            known.dots.extend(operation.dot());
        }
        match operation.kind {
            Kind::Cas | Kind::GetSet if operation.expected.is_some() => {
                let from = operation.expected.iter().flatten().map(|value| versions[value]);
                Some(Op::Swap { from: self.number(from.collect()), to: version? })
            }
            Kind::Put | Kind::Delete | Kind::Cas | Kind::GetSet => {
                Some(Op::Write { version, replaces: replaces(cluster, operation, shown) })
            }
            // Convergent types and lifetimes are handled by other checks.
            _ => None,
        }
    }

    /// Records which versions were read or were covered by a context, and when the last read of each version started.
    fn learn(&mut self, spans: &[Span<Op>]) {
        let (mut covered, mut shown) = (Clock::EMPTY, SortedSet::new());
        for span in spans {
            let found = match &span.op {
                Op::Get(state) => *state,
                Op::Swap { from, .. } => *from,
                Op::Write { replaces: Replaces::Seen(clock, versions), .. } => {
                    covered.join(clock);
                    shown.extend(versions.iter().copied());
                    continue;
                }
                Op::Write { .. } => continue,
            };
            for version in &self.states[found as usize] {
                let known = &mut self.known[*version as usize];
                known.seen = true;
                // A compare-and-set without a response might not have taken effect, so it does not prove that the
                // version existed.
                if span.end.is_some() {
                    known.found_last = known.found_last.max(span.start);
                }
            }
        }
        for (version, known) in self.known.iter_mut().enumerate() {
            let by_clock = known.dots.iter().any(|dot| covered.covers(*dot));
            known.seen |= by_clock || shown.contains(&(version as Version));
        }
    }

    fn number(&mut self, state: Vec<Version>) -> State {
        if let Some(number) = self.numbers.get(&state) {
            return *number;
        }
        let number = self.states.len() as State;
        self.states.push(state.clone());
        self.numbers.insert(state, number);
        number
    }

    fn is_replaced(&self, version: Version, by: &Replaces) -> bool {
        let Replaces::Seen(clock, shown) = by else { return true };
        let dots = &self.known[version as usize].dots;
        shown.contains(&version) || (!dots.is_empty() && dots.iter().all(|dot| clock.covers(*dot)))
    }
}

impl Object for OneCopy {
    type Op = Op;
    type State = State;

    fn start(&self) -> State {
        EMPTY
    }

    fn apply(&mut self, op: &Op, state: State) -> Option<State> {
        match op {
            Op::Get(found) => (*found == state).then_some(state),
            Op::Swap { from, to } => (*from == state).then(|| self.alone[*to as usize]),
            Op::Write { version, replaces: Replaces::All } => {
                Some(version.map_or(EMPTY, |version| self.alone[version as usize]))
            }
            Op::Write { version, replaces } => {
                let stay = self.states[state as usize].iter().copied();
                let mut after: Vec<Version> = stay.filter(|old| !self.is_replaced(*old, replaces)).collect();
                if let Some(version) = version
                    && let Err(at) = after.binary_search(version)
                {
                    after.insert(at, *version);
                }
                Some(self.number(after))
            }
        }
    }

    fn is_read(op: &Op) -> bool {
        matches!(op, Op::Get(_))
    }

    fn may_repeat(_: &Op) -> bool {
        false
    }

    /// Returns false if the transition would remove a version that a later operation reads. This rule applies only to
    /// versions written by a single operation, because such versions cannot reappear.
    fn may_leave(&self, from: State, to: State, now: u64) -> bool {
        let to = &self.states[to as usize];
        self.states[from as usize].iter().all(|version| {
            let known = &self.known[*version as usize];
            known.found_last <= now || known.writers > 1 || to.contains(version)
        })
    }

    /// Returns false for a delete, because any operation that finds no value may have observed the delete.
    fn is_unseen(&self, op: &Op) -> bool {
        match op {
            Op::Write { version: Some(version), .. } => !self.known[*version as usize].seen,
            _ => false,
        }
    }

    fn erases(&self, op: &Op) -> bool {
        matches!(op, Op::Write { replaces: Replaces::All, .. })
    }
}
