//! [`Register`]: the behaviour of a single copy of a strong key. This is the model against which
//! [`search`](super::search) orders operations.
//!
//! Every response identifies the *revision* that the operation read or created, and each change gives the key a higher
//! revision. The order of all known revisions is therefore fixed, and the search only has to determine which unanswered
//! writes took effect. An unanswered write that took effect created either the next known revision or a *hidden* one,
//! which appears in no response.

#[cfg(test)]
mod tests;

use std::string::ToString;
use std::vec::Vec;

use super::attempts::windows;
use super::search::{Object, Span};
use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::map::Map;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::context;
use crate::causal::register::revision;
use crate::node::request::Rejection;
use crate::sim::world::operation::{Class, End, Kind, Lifetime, Operation};

/// The ID of a value, or of the absence of a value ([`NOTHING`]).
type Value = u32;
/// An index into the list of known revisions.
type Place = u32;
/// An index into the list of distinct lifetimes.
type Lease = u32;

const NOTHING: Value = 0;
/// Stands for the value after an `expire`, which its response does not show.
const UNREPORTED: Value = Value::MAX;
/// The lease of a value that never expires.
const FOREVER: Lease = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The last known revision.
    at: Place,
    value: Value,
    /// Whether the key is at a hidden revision newer than the last known one.
    is_hidden: bool,
    lease: Lease,
}

#[derive(Clone, Debug)]
pub enum Op {
    Read {
        at: Place,
        value: Value,
        lease: Option<Lease>,
        start: u64,
    },
    /// A read that found no value after the tombstone had been swept.
    Missing {
        after: Place,
    },
    /// A write that was rejected because its condition was not met.
    Refused {
        condition: Condition,
        start: u64,
    },
    Write {
        change: Change,
        /// The new lease, or `None` if the write keeps the current one.
        lease: Option<Lease>,
        condition: Option<Condition>,
        made: Option<(Place, Value)>,
        start: u64,
    },
    /// The expiry of a value, whose tombstone appears in no response.
    HiddenExpiry(Lease),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    NoValue,
    /// Requires a value whose lifetime had not ended at this time.
    LiveAt(u64),
    HasLease(Lease),
    /// Requires the key to be at this revision. The index is `None` if the revision does not appear in any response.
    Is(Option<Place>),
    /// Requires the key to have this value. A getset that returns a value has met this condition.
    Holds(Value),
}

#[derive(Clone, Debug)]
pub enum Change {
    Set(Value),
    Add(i64),
    Keep,
}

#[derive(Clone, Debug)]
struct Known {
    revision: u64,
    value: Value,
    lease: Option<Lease>,
    /// Whether the write that created the revision was acknowledged.
    is_acknowledged: bool,
    /// The start time of the last operation that needs this revision.
    needed_last: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Register {
    /// The known revisions in ascending order, starting with the initial revision of an unwritten key.
    known: Vec<Known>,
    /// The distinct values, indexed by ID.
    values: Vec<Option<Bytes>>,
    numbers: Map<Option<Bytes>, Value>,
    lifetimes: Vec<Option<Lifetime>>,
    leases: Map<Option<Lifetime>, Lease>,
    /// Whether reads report lifetimes. A history file need not include them.
    reports_leases: bool,
}

/// Returns whether the operations are on a strong key and their responses include revisions. Histories from other
/// stores contain no revisions.
pub fn is_meant(operations: &[&Operation]) -> bool {
    let has_revision = |operation: &&Operation| match &operation.result {
        End::Found { values, context, .. } => values.is_empty() || !context.is_empty(),
        result => *result != End::Done,
    };
    operations.first().is_some_and(|first| first.is_strong) && operations.iter().all(has_revision)
}

/// Returns a read that no register could have answered so: it has several values, or lacks the revision that the other
/// responses have.
pub fn malformed<'a>(operations: &[&'a Operation]) -> Option<&'a Operation> {
    let has_revision = |operation: &&Operation| match &operation.result {
        End::Found { context, .. } => !context.is_empty(),
        result => matches!(result, End::Written { .. }),
    };
    let is_malformed = |operation: &&Operation| match &operation.result {
        End::Found { values, context, .. } => values.len() > 1 || !values.is_empty() && context.is_empty(),
        _ => false,
    };
    operations
        .iter()
        .copied()
        .find(is_malformed)
        .filter(|read| read.is_strong && operations.iter().any(has_revision))
}

/// Returns a single-copy model of a strong key, along with the key's operations. Uninformative operations are omitted.
pub fn read(cluster: ClusterId, operations: &[&Operation]) -> (Register, Vec<Span<Op>>) {
    let reports_leases = operations.iter().any(|one| !one.is_write() && one.lifetime.is_some());
    let mut register = Register { reports_leases, ..Register::default() };
    assert!(register.lease(None) == FOREVER, "the absence of a lifetime must have ID 0");
    assert!(register.number(None) == NOTHING, "the absence of a value must have ID 0");
    let never = Known { revision: 0, value: NOTHING, lease: None, is_acknowledged: true, needed_last: 0 };
    let mut known = SortedMap::from([(0, never)]);
    for operation in operations {
        let Some((revision, value)) = register.seen(cluster, operation) else { continue };
        let is_acknowledged = operation.is_write();
        let new =
            Known { revision, value, lease: register.reported(operation), is_acknowledged, needed_last: 0 };
        known.entry(revision).or_insert(new).is_acknowledged |= is_acknowledged;
    }
    register.known = known.into_values().collect();
    let mut spans = Vec::new();
    for (operation, window) in operations.iter().zip(windows(operations)) {
        let Some((start, end)) = window else { continue };
        let Some(op) = register.meaning(cluster, operation, start) else { continue };
        let needed = match &op {
            Op::Read { at, .. } => Some(*at),
            Op::Write { condition: Some(Condition::Is(at)), made: Some(_), .. } => *at,
            _ => None,
        };
        if let Some(at) = needed {
            let last = &mut register.known[at as usize].needed_last;
            *last = start.max(*last);
        }
        spans.push(Span { op, start, end });
    }
    let expiries = register.expiries(operations, &spans);
    spans.extend(expiries);
    (register, spans)
}

impl Register {
    /// Returns a delete for each value that may have expired. Like an unanswered write, such a delete may take effect
    /// at any time after the value's lifetime ends, or never. Skips any value that a conditional write is known to have
    /// replaced.
    fn expiries(&mut self, operations: &[&Operation], spans: &[Span<Op>]) -> Vec<Span<Op>> {
        let replaced = spans.iter().filter_map(|span| match span.op {
            Op::Write { condition: Some(Condition::Is(Some(at))), made: Some(_), lease: Some(_), .. } => {
                Some(self.known[at as usize].value)
            }
            _ => None,
        });
        let replaced: SortedSet<Value> = replaced.collect();
        let writes = operations.iter().filter(|write| write.is_write() && write.class() != Class::Rejected);
        // An unanswered write takes the next known revision whenever it can. That choice is wrong for an expiry whose
        // tombstone was swept unseen, or was replaced by an unanswered value that has expired in turn. Such an expiry
        // is therefore offered as well. At most one of the two can take effect.
        let may_hide = spans.iter().any(|span| {
            matches!(span.op, Op::Missing { .. } | Op::Write { made: None, lease: Some(1..), .. })
        });
        let (mut expiries, mut requests) = (Vec::new(), SortedSet::new());
        for write in writes {
            let Some(lifetime) = write.lifetime else { continue };
            let is_replaced = write.value.is_some() && replaced.contains(&self.number(write.value.clone()));
            if !is_replaced && write.request.is_none_or(|request| requests.insert(request)) {
                let (start, lease) = (lifetime.sure_until_ns.max(write.start.0), self.lease(write.lifetime));
                let (change, condition) = (Change::Set(NOTHING), Some(Condition::HasLease(lease)));
                let op = Op::Write { change, lease: Some(FOREVER), condition, made: None, start };
                expiries.push(Span { op, start, end: None });
                expiries.extend(may_hide.then_some(Span { op: Op::HiddenExpiry(lease), start, end: None }));
            }
        }
        expiries
    }

    /// Returns the lease that a read has found, if the history shows it.
    fn reported(&mut self, operation: &Operation) -> Option<Lease> {
        (self.reports_leases && !operation.is_write()).then(|| self.lease(operation.lifetime))
    }

    fn lease(&mut self, lifetime: Option<Lifetime>) -> Lease {
        *self.leases.get_or_insert_with(lifetime, || {
            self.lifetimes.push(lifetime);
            self.lifetimes.len() as Lease - 1
        })
    }

    fn number(&mut self, value: Option<Bytes>) -> Value {
        let next = self.values.len() as Value;
        let number = *self.numbers.get_or_insert_with(value.clone(), || next);
        if number == next {
            self.values.push(value);
        }
        number
    }

    /// Returns the revision that a response reports, along with the key's value at that revision. Returns `None` if the
    /// response shows only that the key has no value and no tombstone.
    fn seen(&mut self, cluster: ClusterId, operation: &Operation) -> Option<(u64, Value)> {
        match &operation.result {
            End::Found { values, context, .. } => {
                let clock = context::open(cluster, &operation.key, context).unwrap_or_default();
                let value = self.number(values.first().cloned());
                (!clock.is_empty()).then_some((revision(&clock), value))
            }
            End::Written { dot, .. } if operation.kind == Kind::Expire => Some((dot.counter, UNREPORTED)),
            End::Written { dot, result, .. } => {
                let sum = || Bytes::from(result.to_string().as_str());
                let value = if operation.kind == Kind::Incr { Some(sum()) } else { operation.value.clone() };
                Some((dot.counter, self.number(value)))
            }
            _ => None,
        }
    }

    fn place(&self, revision: u64) -> Option<Place> {
        self.known.binary_search_by_key(&revision, |known| known.revision).ok().map(|place| place as Place)
    }

    fn meaning(&mut self, cluster: ClusterId, operation: &Operation, start: u64) -> Option<Op> {
        let condition = operation.context.as_ref().filter(|_| operation.is_write()).map(|token| {
            let clock = context::open(cluster, &operation.key, token).unwrap_or_default();
            if clock.is_empty() { Condition::NoValue } else { Condition::Is(self.place(revision(&clock))) }
        });
        let condition =
            condition.or_else(|| Some(Condition::Holds(self.number(operation.expected.clone()?))));
        let condition = condition.or((operation.kind == Kind::Expire).then_some(Condition::LiveAt(start)));
        let lease = Some(self.lease(operation.lifetime));
        let made =
            self.seen(cluster, operation).and_then(|(revision, value)| Some((self.place(revision)?, value)));
        match (operation.kind, &operation.result) {
            (_, End::Rejected(Some(Rejection::Changed))) => {
                condition.map(|condition| Op::Refused { condition, start })
            }
            _ if operation.class() == Class::Rejected => None,
            (Kind::Get, End::Found { context, .. }) => Some(match made {
                Some((at, value)) => Op::Read { at, value, lease: self.reported(operation), start },
                None => {
                    let clock = context::open(cluster, &operation.key, context).unwrap_or_default();
                    let later = self.known.partition_point(|known| known.revision <= revision(&clock));
                    Op::Missing { after: later as Place - 1 }
                }
            }),
            (Kind::Get, _) => None,
            (Kind::Incr, _) => {
                let step = str::from_utf8(operation.value.as_ref()?).ok()?.parse().ok()?;
                Some(Op::Write { change: Change::Add(step), lease: None, condition, made, start })
            }
            (Kind::Expire, _) => Some(Op::Write { change: Change::Keep, lease, condition, made, start }),
            (kind, _) => {
                let change = Change::Set(self.number(operation.value.clone()));
                Some(Op::Write {
                    change,
                    lease: lease.filter(|_| kind != Kind::KeepTtl),
                    condition,
                    made,
                    start,
                })
            }
        }
    }

    fn changed(&mut self, change: &Change, value: Value) -> Option<Value> {
        let step = match change {
            Change::Set(value) => return Some(*value),
            Change::Keep => return Some(value),
            Change::Add(step) => step,
        };
        let old = match &self.values[value as usize] {
            Some(old) => str::from_utf8(old).ok()?.parse::<i64>().ok()?,
            None => 0,
        };
        let sum = old.checked_add(*step)?;
        Some(self.number(Some(Bytes::from(sum.to_string().as_str()))))
    }

    /// Returns whether the key has a value that may still have been valid at `time`. Unless reads report their leases,
    /// the search cannot tell which unanswered write has set the current one.
    fn is_live(&self, state: State, time: u64) -> bool {
        let lifetime = self.lifetimes[state.lease as usize].filter(|_| self.reports_leases);
        state.value != NOTHING && lifetime.is_none_or(|lifetime| time < lifetime.over_from_ns)
    }

    fn is_met(&self, condition: Condition, state: State) -> bool {
        match condition {
            Condition::NoValue => state.value == NOTHING,
            Condition::LiveAt(time) => self.is_live(state, time),
            Condition::HasLease(lease) => state.lease == lease,
            Condition::Is(Some(at)) => state.at == at && !state.is_hidden,
            Condition::Is(None) => state.is_hidden,
            Condition::Holds(value) => state.value == value,
        }
    }
}

impl Object for Register {
    type Op = Op;
    type State = State;

    fn start(&self) -> State {
        State { at: 0, value: NOTHING, is_hidden: false, lease: FOREVER }
    }

    fn apply(&mut self, op: &Op, state: State) -> Option<State> {
        match op {
            Op::Read { at, value, lease, start } => {
                let is_valid = lease.is_none_or(|lease| lease == state.lease)
                    && (*value == NOTHING || self.is_live(state, *start));
                let is_same = (state.at, state.value) == (*at, *value) && !state.is_hidden;
                (is_same && is_valid).then_some(state)
            }
            Op::Missing { after } => (state.at == *after && state.value == NOTHING).then_some(state),
            Op::HiddenExpiry(lease) => {
                (state.lease == *lease).then_some(State { at: state.at, is_hidden: true, ..self.start() })
            }
            Op::Refused { condition: Condition::NoValue, start } => {
                self.is_live(state, *start).then_some(state)
            }
            Op::Refused { condition: Condition::LiveAt(_), .. } => (state.value == NOTHING).then_some(state),
            Op::Refused { condition, .. } => {
                // A sweep changes the revision of a key that has no value.
                let is_revision_known = !state.is_hidden && state.value != NOTHING;
                (!is_revision_known || !self.is_met(*condition, state)).then_some(state)
            }
            Op::Write { change, lease, condition, made, start } => {
                // A write that builds on the old value or its lease must wait for an overdue expiry.
                let builds =
                    lease.is_none() || matches!(condition, Some(Condition::Is(_) | Condition::Holds(_)));
                let is_overdue = builds && state.value != NOTHING && !self.is_live(state, *start);
                if is_overdue || condition.is_some_and(|condition| !self.is_met(condition, state)) {
                    return None;
                }
                let (next, value) = (state.at + 1, self.changed(change, state.value)?);
                let lease = lease.unwrap_or(state.lease);
                let is_next = match made {
                    // Every known revision appeared in a response, so none can be skipped.
                    Some(made) if *made != (next, value) && *made != (next, UNREPORTED) => return None,
                    Some(_) => true,
                    None => {
                        let known = self.known.get(next as usize);
                        known.is_some_and(|known| {
                            !known.is_acknowledged
                                && known.value == value
                                && known.lease.is_none_or(|it| it == lease)
                        })
                    }
                };
                let at = if is_next { next } else { state.at };
                Some(State { at, value, is_hidden: !is_next, lease })
            }
        }
    }

    fn is_read(op: &Op) -> bool {
        !matches!(op, Op::Write { .. } | Op::HiddenExpiry(_))
    }

    fn may_repeat(op: &Op) -> bool {
        !matches!(op, Op::Write { change: Change::Add(_), .. })
    }

    fn may_leave(&self, from: State, _: State, now: u64) -> bool {
        from.is_hidden || self.known[from.at as usize].needed_last <= now
    }

    fn is_unseen(&self, _: &Op) -> bool {
        false
    }

    fn erases(&self, _: &Op) -> bool {
        false
    }
}
