//! [`Edits`]: the requests that have written to an edited key, and whether a reader has observed them.

use core::cell::OnceCell;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::base::limits::DONE_MAX;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot};
use crate::causal::types::part::RECENT_MAX;
use crate::sim::judge::check::dots::Dots;
use crate::sim::world::operation::{Class, End, Kind, Operation, number};

/// An edit request and all of its attempts.
pub struct Edit<'a> {
    pub kind: Kind,
    pub value: Option<&'a Bytes>,
    /// The amount by which this edit increments a counter or a field.
    pub step: i64,
    pub start: Instant,
    pub tries: u32,
    /// The acknowledged attempt, with its dot and its result.
    pub acknowledged: Option<(Dot, &'a Operation, i64)>,
    pub first: &'a Operation,
    /// Whether several attempts may have been applied; see [`Edits::is_forgotten`].
    pub is_forgotten: bool,
    /// A cache for [`Edit::replaced`].
    pub replaced: OnceCell<Option<Clock>>,
}

/// Whether an edit is reflected in the value that a reader sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    Yes,
    Maybe,
    No,
}

/// The writes to one key, grouped by request, and the reads of the key.
#[derive(Default)]
pub struct Edits<'a> {
    pub edits: Vec<Edit<'a>>,
    pub reads: Vec<&'a Operation>,
    /// For each member of a set, the indices of the edits that add or remove it.
    pub members: SortedMap<&'a Bytes, Vec<usize>>,
    /// The dots of the writes, if some of them have an unknown outcome. A register's clock does not list its writes.
    dots: Option<Dots<'a>>,
}

/// A value as observed by a reader.
pub struct Shown<'a> {
    pub clock: &'a Clock,
    pub end: Instant,
    /// Whether the clock may cover writes of unknown outcome.
    pub anonymous: bool,
    pub sum: Option<i64>,
    pub members: Option<SortedSet<&'a Bytes>>,
}

impl<'a> Edit<'a> {
    fn try_out(&mut self, operation: &'a Operation) {
        self.tries += u32::from(operation.class() != Class::Rejected);
        if let End::Written { dot, result, rounds, .. } = operation.result {
            // A reader may have seen only the result of the first round, whose dot is not in any response. The second
            // round therefore counts as another attempt.
            self.tries += u32::from(rounds > 1);
            self.acknowledged = Some((dot, operation, result));
        }
    }

    /// Returns whether this edit is reflected in a value.
    pub fn known(&self, shown: &Shown) -> Known {
        match self.acknowledged {
            _ if self.tries == 0 || self.start > shown.end => Known::No,
            Some((dot, ..)) if shown.clock.covers(dot) => Known::Yes,
            Some(_) if self.tries == 1 => Known::No,
            None if !shown.anonymous => Known::No,
            _ => Known::Maybe,
        }
    }

    /// Returns whether this removal of a member or field may have undone `add`, which inserted it.
    pub fn may_remove(&self, add: &Edit, shown: &Shown) -> bool {
        let is_over = |remove: &Operation| remove.end.is_some_and(|ended| ended < add.start);
        self.known(shown) != Known::No
            && match self.acknowledged {
                // A removal that found nothing to remove, or that completed before `add` started, cannot have affected
                // the member.
                Some((_, remove, removed)) => {
                    !(self.tries == 1 && (is_over(remove) || (self.kind == Kind::Srem && removed == 0)))
                }
                None => true,
            }
    }
}

impl<'a> Edits<'a> {
    pub fn of(operations: Vec<&'a Operation>) -> Edits<'a> {
        let (mut key, mut requests) = (Edits::default(), SortedMap::<RequestId, usize>::new());
        let is_needed = operations.iter().any(|one| one.class() == Class::Unknown && !one.is_strong);
        key.dots = is_needed.then(|| Dots::of(&operations));
        for operation in operations {
            if !operation.is_write() {
                key.reads.push(operation);
                continue;
            }
            let known = operation.request.and_then(|request| requests.get(&request).copied());
            let at = known.unwrap_or_else(|| key.begin(operation));
            requests.extend(operation.request.map(|request| (request, at)));
            key.edits[at].try_out(operation);
        }
        for at in 0..key.edits.len() {
            key.edits[at].is_forgotten = key.edits[at].tries > 1 && key.is_forgotten(&key.edits[at]);
        }
        key
    }

    /// Describes a read that returned `clock` at time `end`. The caller fills in the sum or the members.
    pub fn reader<'v>(&self, clock: &'v Clock, end: Instant) -> Shown<'v> {
        let anonymous = self.dots.as_ref().is_none_or(|dots| dots.may_cover_unknown(clock, end));
        Shown { clock, end, anonymous, sum: None, members: None }
    }

    fn begin(&mut self, first: &'a Operation) -> usize {
        let Operation { kind, start, ref value, .. } = *first;
        let amount = value.as_ref().and_then(|value| value.rsplit(|&byte| byte == b'=').next());
        if let (Kind::Sadd | Kind::Srem, Some(member)) = (kind, value) {
            self.members.entry(member).or_default().push(self.edits.len());
        }
        self.edits.push(Edit {
            kind,
            value: value.as_ref(),
            step: amount.and_then(number).unwrap_or(0),
            start,
            tries: 0,
            acknowledged: None,
            first,
            is_forgotten: false,
            replaced: OnceCell::new(),
        });
        self.edits.len() - 1
    }

    /// Returns whether there were few enough attempts (at most [`DONE_MAX`]) for the store to remember every request
    /// for this key.
    pub fn remembers(&self) -> bool {
        self.edits.iter().map(|edit| edit.tries).sum::<u32>() <= DONE_MAX as u32
    }

    /// Returns whether the store may have forgotten one attempt at an increment before applying another.
    fn is_forgotten(&self, edit: &Edit) -> bool {
        let end =
            |edit: &Edit| edit.acknowledged.and_then(|(_, write, _)| write.end).unwrap_or(Instant(u64::MAX));
        if edit.first.is_strong {
            let between =
                self.edits.iter().filter(|other| other.start < end(edit) && end(other) > edit.start);
            return between.count() > DONE_MAX;
        }
        // A paused node may hold an attempt long after its client has retried through another node.
        let answered = self.reads.iter().copied().chain(self.edits.iter().map(|other| other.first));
        let later = answered.filter(|other| other.node == edit.first.node && other.start >= edit.start);
        let resumed = later.filter_map(|other| other.end).min().unwrap_or(Instant(u64::MAX));
        let resumed = resumed.max(edit.acknowledged.and_then(|(_, write, _)| write.end).unwrap_or_default());
        let mut steps: SortedMap<Actor, usize> = SortedMap::new();
        for other in self.edits.iter().filter(|other| other.start < resumed && end(other) > edit.start) {
            other.acknowledged.iter().for_each(|(dot, ..)| *steps.entry(dot.actor).or_default() += 1);
        }
        steps.into_values().any(|steps| steps > RECENT_MAX)
    }

    pub fn is_simple(&self) -> bool {
        self.edits.iter().all(|edit| matches!(edit.kind, Kind::Incr | Kind::Sadd | Kind::Srem | Kind::Delete))
    }

    /// Returns the edits of one kind among those at `indices`.
    pub fn among(&self, indices: &[usize], kind: Kind) -> impl Iterator<Item = &Edit<'a>> + Clone {
        indices.iter().map(|&at| &self.edits[at]).filter(move |edit| edit.kind == kind)
    }

    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Edit<'a>> {
        self.edits.iter().filter(move |edit| edit.kind == kind)
    }
}
