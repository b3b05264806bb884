//! [`Contents`]: what a client should find under a key, and the writes that change it predictably.

use core::fmt;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::causal::types::part::Holds;
use crate::causal::types::view::{Leaf, View};
use crate::node::request::Rejection;
use crate::sim::report::story;
use crate::sim::world::clock;
use crate::sim::world::operation::{End, Kind, Operation, shown};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The plain values, sorted. A missing key has none.
    Strings(Vec<Bytes>),
    Typed(View),
    /// Values of several types, which a read reports as a conflict.
    Mixed(Vec<Contents>),
}

/// A key's contents and the time at which they expire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub contents: Contents,
    pub until: Option<Instant>,
}

/// A write, and the contents that it must leave behind.
#[derive(Clone, Debug)]
pub struct PlannedWrite {
    pub kind: Kind,
    pub operand: Option<Bytes>,
    pub result: Contents,
}

const MISSING: Contents = Contents::Strings(Vec::new());

impl Contents {
    pub fn of(held: &Siblings) -> Contents {
        let strings = || {
            let versions = held.versions().iter().filter(|version| !held.is_twin(version));
            let mut values = Vec::from_iter(versions.filter_map(|version| version.value.clone()));
            values.order();
            Contents::Strings(values)
        };
        let of_type = |holds: Holds| held.view(holds).map_or_else(strings, Contents::Typed);
        let mut all = Vec::from_iter(held.holds_all().into_iter().map(of_type));
        if all.len() > 1 { Contents::Mixed(all) } else { all.pop().unwrap_or(MISSING) }
    }

    /// Returns whether `end` is the correct response to a read of these contents.
    fn are_read_as(&self, end: &End) -> bool {
        match (self, end) {
            (Contents::Strings(expected), End::Found { values, .. }) => {
                let mut values = values.clone();
                values.order();
                values == *expected
            }
            (Contents::Typed(view), End::Found { values, .. }) => *values == shown(view),
            (Contents::Mixed(_), End::Rejected(Some(Rejection::Type { .. }))) => true,
            _ => false,
        }
    }
}

impl Entry {
    /// A missing key has no expiry time.
    fn new(contents: Contents, until: Option<Instant>) -> Entry {
        Entry { until: until.filter(|_| contents != MISSING), contents }
    }

    pub fn of(held: &Siblings) -> Entry {
        Entry::new(Contents::of(held), held.until().map(clock::virtual_time))
    }

    /// Returns the entry that `write` leaves behind, given its `contents` and the entry `before` the write.
    pub fn after(write: &Operation, contents: Contents, before: Option<&Entry>) -> Entry {
        let until = match write.kind {
            Kind::Put | Kind::Expire => until_of(write),
            _ => before.and_then(|before| before.until),
        };
        Entry::new(contents, until)
    }

    /// Returns whether `read` has received the correct response for this entry.
    pub fn is_found_by(&self, read: &Operation) -> bool {
        self.contents.are_read_as(&read.result) && until_of(read) == self.until
    }
}

/// Returns the expiry time that an operation has set or found.
pub fn until_of(operation: &Operation) -> Option<Instant> {
    operation.lifetime.map(|lifetime| Instant(lifetime.sure_until_ns))
}

impl PlannedWrite {
    /// Draws a put or a delete, which must succeed whatever the key holds. No earlier write has used `fresh`.
    pub fn overwrite(fresh: &str, draws: &mut Stream) -> PlannedWrite {
        if draws.below(2) == 0 {
            return PlannedWrite { kind: Kind::Delete, operand: None, result: MISSING };
        }
        let result = Contents::Strings([fresh.into()].into());
        PlannedWrite { kind: Kind::Put, operand: Some(fresh.into()), result }
    }

    /// Draws a write that changes only the expiry time or only the value. Returns `None` if the key holds plain values
    /// from before the epilogue, which a later delete may be hiding.
    pub fn renewal(entry: &Entry, fresh: &str, draws: &mut Stream) -> Option<PlannedWrite> {
        match entry.contents {
            Contents::Mixed(_) => None,
            Contents::Strings(_) if entry.until.is_none() => None,
            Contents::Strings(_) if draws.below(2) == 0 => {
                let result = Contents::Strings([fresh.into()].into());
                Some(PlannedWrite { kind: Kind::KeepTtl, operand: Some(fresh.into()), result })
            }
            _ => Some(PlannedWrite { kind: Kind::Expire, operand: None, result: entry.contents.clone() }),
        }
    }

    /// Draws an edit of a counter, set or hash. Returns `None` if the key holds something else.
    pub fn edit(contents: &Contents, fresh: &str, draws: &mut Stream) -> Option<PlannedWrite> {
        let view = match contents {
            Contents::Typed(view) => view.clone(),
            _ if *contents != MISSING => return None,
            _ => {
                let empty =
                    [View::Leaf(Leaf::Counter(0)), View::Leaf(Leaf::Set(Vec::new())), View::Map(Vec::new())];
                draws.pick(&empty)?.clone()
            }
        };
        let (step, removes) = (1 + draws.below(1_000) as i64, draws.below(2) == 0);
        let (kind, operand, view) = match view {
            View::Leaf(Leaf::Counter(value)) => {
                (Kind::Incr, step.to_string().as_str().into(), View::Leaf(Leaf::Counter(value + step)))
            }
            View::Leaf(Leaf::Set(mut members)) if removes && !members.is_empty() => {
                let member = members.remove(draws.below(members.len() as u64) as usize);
                (Kind::Srem, member, View::Leaf(Leaf::Set(members)))
            }
            View::Leaf(Leaf::Set(mut members)) => {
                members.push(fresh.into());
                members.order();
                (Kind::Sadd, fresh.into(), View::Leaf(Leaf::Set(members)))
            }
            View::Leaf(Leaf::Register(_)) => return None,
            View::Map(fields) => edit_hash(fields, step, removes, fresh, draws),
        };
        let is_empty = view.elements() == 0 && kind != Kind::Incr;
        let result = if is_empty { MISSING } else { Contents::Typed(view) };
        Some(PlannedWrite { kind, operand: Some(operand), result })
    }
}

/// Removes, increments or assigns one of the fields that the clients use.
fn edit_hash(
    mut fields: Vec<(Bytes, Leaf)>,
    step: i64,
    removes: bool,
    fresh: &str,
    draws: &mut Stream,
) -> (Kind, Bytes, View) {
    let name = ["a", "b", "c"][draws.below(3) as usize];
    let old = Vec::from_iter(fields.extract_if(.., |(field, _)| **field == *name.as_bytes()));
    let (kind, operand, leaf) = match old[..] {
        [_, ..] if removes => (Kind::Hdel, name.into(), None),
        [] if removes => (Kind::Hincr, format!("{name}={step}"), Some(Leaf::Counter(step))),
        [(_, Leaf::Counter(value))] => {
            (Kind::Hincr, format!("{name}={step}"), Some(Leaf::Counter(value + step)))
        }
        _ => (Kind::Hset, format!("{name}={fresh}"), Some(Leaf::Register(fresh.into()))),
    };
    fields.extend(leaf.map(|leaf| (name.into(), leaf)));
    fields.order_by(|one, other| one.0.cmp(&other.0));
    (kind, operand.as_str().into(), View::Map(fields))
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.contents, lasting(self.until))
    }
}

/// Returns the words that add an expiry time to the description of a value.
pub fn lasting(until: Option<Instant>) -> String {
    until.map_or_else(String::new, |until| format!(" until {until}"))
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |values: &[Bytes]| Vec::from_iter(values.iter().map(|it| story::shown(it))).join(", ");
        match self {
            Contents::Strings(values) if values.is_empty() => f.write_str("nothing"),
            Contents::Strings(values) => f.write_str(&list(values)),
            Contents::Typed(view) => write!(f, "{{{}}}", list(&shown(view))),
            Contents::Mixed(all) => {
                f.write_str(&Vec::<String>::from_iter(all.iter().map(ToString::to_string)).join(" and "))
            }
        }
    }
}
