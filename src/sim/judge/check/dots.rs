//! [`Dots`] determines from the history alone which writes a clock covers.
//!
//! The response to an acknowledged write contains the write's dot. Dots that belong to no acknowledged write are
//! *anonymous*: they come from writes of unknown outcome.

use std::vec::Vec;

use crate::base::id::RequestId;
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot};
use crate::sim::world::operation::{Class, End, Operation};

/// The writes to one key.
pub struct Dots<'a> {
    /// The acknowledged writes of each actor, sorted by counter. A dot acknowledged for several attempts of the same
    /// request appears only once.
    acknowledged: SortedMap<Actor, Vec<Named<'a>>>,
    /// The sorted start times of writes that may have an unreported dot: attempts with an unknown outcome, and
    /// two-round writes.
    unknown: Vec<Instant>,
}

/// Returns the number of dots that an actor has assigned up to `counter`, according to the history. `before` contains
/// the actor's acknowledged writes with lower counters.
fn assigned(before: &[Named], counter: u64) -> u64 {
    let in_series = |counter| Dot { counter, ..Dot::default() }.in_series();
    let (count, start) = in_series(counter);
    match before.last() {
        Some(last) if in_series(last.counter).1 == start => last.assigned + count - in_series(last.counter).0,
        last => last.map_or(0, |last| last.assigned) + count,
    }
}

#[derive(Clone, Copy)]
struct Named<'a> {
    counter: u64,
    /// The start time of the request's first attempt.
    began: Instant,
    write: &'a Operation,
    /// The index of the write that started last, among the actor's writes up to this counter.
    latest: usize,
    /// The number of dots that the actor has assigned up to this dot, according to the history.
    assigned: u64,
}

impl<'a> Dots<'a> {
    pub fn of(operations: &[&'a Operation]) -> Dots<'a> {
        let mut first: SortedMap<RequestId, Instant> = SortedMap::new();
        let mut dots = Dots { acknowledged: SortedMap::new(), unknown: Vec::new() };
        for &write in operations.iter().filter(|operation| operation.is_write()) {
            let mut began = write.start;
            if let Some(request) = write.request {
                let first = first.entry(request).or_insert(began);
                *first = began.min(*first);
                began = *first;
            }
            match write.dot() {
                Some(Dot { actor, counter }) => {
                    let named = Named { counter, began, write, latest: 0, assigned: 0 };
                    dots.acknowledged.entry(actor).or_default().push(named);
                    // The first round's dot does not appear in any response.
                    let is_second = matches!(write.result, End::Written { rounds: 2.., .. });
                    dots.unknown.extend(is_second.then_some(write.start));
                }
                None if write.class() == Class::Unknown => {
                    // A plain write may have taken two rounds, and therefore two dots.
                    let rounds = if write.context.is_none() && !write.kind.is_edit() { 2 } else { 1 };
                    dots.unknown.extend(std::iter::repeat_n(write.start, rounds));
                }
                None => {}
            }
        }
        dots.unknown.sort_unstable();
        for of_actor in dots.acknowledged.values_mut() {
            of_actor.order_by_key(|named| (named.counter, named.began));
            of_actor.dedup_by_key(|named| named.counter);
            let mut latest = 0;
            for at in 0..of_actor.len() {
                latest = if of_actor[at].began > of_actor[latest].began { at } else { latest };
                of_actor[at].latest = latest;
                of_actor[at].assigned = assigned(&of_actor[..at], of_actor[at].counter);
            }
        }
        dots
    }

    /// Returns, for each actor, the dot up to which `clock` covers all writes.
    fn covered<'s>(&'s self, clock: &'s Clock) -> impl Iterator<Item = Dot> + 's {
        // A clock with a floor also covers writes by actors that it does not list.
        let below = self.acknowledged.keys().filter(|_| clock.floor() > 0);
        let below = below.map(|&actor| Dot { actor, counter: clock.contiguous(actor) });
        clock.entries().iter().filter(|_| clock.floor() == 0).copied().chain(below)
    }

    /// Among the acknowledged writes that `clock` covers, returns the one that started last, with its start time.
    pub fn latest(&self, clock: &Clock) -> Option<(Instant, &'a Operation)> {
        let entries = self.covered(clock).filter_map(|Dot { actor, counter }| {
            let of_actor = self.acknowledged.get(&actor)?;
            let covered = of_actor.partition_point(|named| named.counter <= counter);
            Some(of_actor[of_actor[covered.checked_sub(1)?].latest])
        });
        let single = clock.cloud().iter().filter_map(|dot| self.find(*dot));
        entries.chain(single).map(|named| (named.began, named.write)).max_by_key(|(began, _)| *began)
    }

    /// Returns how many of the dots covered by `clock` definitely do not belong to an acknowledged write. The last dots
    /// that a node assigned before a restart are not counted, because the history does not show how many there were.
    pub fn anonymous(&self, clock: &Clock) -> u64 {
        let entries = clock.entries().iter().map(|&Dot { actor, counter }| {
            let of_actor = self.acknowledged.get(&actor).map_or(&[][..], Vec::as_slice);
            let covered = &of_actor[..of_actor.partition_point(|named| named.counter <= counter)];
            assigned(covered, counter).saturating_sub(covered.len() as u64)
        });
        let single = clock.cloud().iter().filter(|dot| self.find(**dot).is_none());
        entries.sum::<u64>() + single.count() as u64
    }

    /// Returns an upper bound on the number of anonymous dots from writes that started at or before `end`.
    pub fn unknown(&self, end: Instant) -> u64 {
        self.unknown.partition_point(|began| *began <= end) as u64
    }

    /// Returns whether the clock may cover a write of unknown outcome that started at or before `end`.
    pub fn may_cover_unknown(&self, clock: &Clock, end: Instant) -> bool {
        // If a node has restarted, the history does not show how many dots, if any, its actor assigned in each
        // incarnation. The clock may therefore cover a write of unknown outcome by that actor.
        let may_hide = |last: &Dot| {
            let first = self.acknowledged.get(&last.actor).and_then(|named| named.first());
            first.is_none_or(|first| {
                let start = Dot { counter: first.counter, ..*last }.in_series().1;
                start != last.in_series().1 || self.unknown(first.write.end.unwrap_or(end)) > 0
            })
        };
        let has_entry = || clock.floor() > 0 || clock.entries().iter().any(may_hide);
        self.anonymous(clock) > 0 || (self.unknown(end) > 0 && has_entry())
    }

    /// Returns whether `clock` may cover an anonymous dot that `other` does not cover.
    pub fn may_be_anonymous(&self, clock: &Clock, other: &Clock) -> bool {
        let has_anonymous = |&Dot { actor, counter }: &Dot| {
            let known = other.contiguous(actor);
            let of_actor = self.acknowledged.get(&actor).map_or(&[][..], Vec::as_slice);
            let upto = |counter| of_actor.partition_point(|named| named.counter <= counter) as u64;
            // A new series leaves a gap in the counters, which may hide any number of dots.
            counter > known && counter - known > upto(counter) - upto(known)
        };
        clock.floor() > other.floor()
            || clock.entries().iter().any(has_anonymous)
            || clock.cloud().iter().any(|&dot| !other.covers(dot) && self.find(dot).is_none())
    }

    /// Returns the dots of the acknowledged writes that `clock` covers but `other` does not.
    pub fn beyond<'s>(&'s self, clock: &'s Clock, other: &'s Clock) -> impl Iterator<Item = Dot> + 's {
        let entries = self.covered(clock).flat_map(|Dot { actor, counter }| {
            let of_actor = self.acknowledged.get(&actor).map_or(&[][..], Vec::as_slice);
            let upto = |counter| of_actor.partition_point(|named| named.counter <= counter);
            let range = upto(other.contiguous(actor).min(counter))..upto(counter);
            of_actor[range].iter().map(move |named| Dot { actor, counter: named.counter })
        });
        let single = clock.cloud().iter().copied().filter(|dot| self.find(*dot).is_some());
        entries.chain(single).filter(|dot| !other.covers(*dot))
    }

    fn find(&self, dot: Dot) -> Option<Named<'a>> {
        let of_actor = self.acknowledged.get(&dot.actor)?;
        let at = of_actor.binary_search_by_key(&dot.counter, |named| named.counter).ok()?;
        Some(of_actor[at])
    }
}
