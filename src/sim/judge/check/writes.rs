//! [`Writes`]: the writes to one key, and what each of them replaced.
//!
//! A write with a context replaces what that context covers. A write without a context replaces what the context in its
//! response covers. A write with neither a context nor a response may have replaced anything. However, such a put
//! explains a missing version only while its own value stands: whatever replaced the put has also seen that version.

use core::cell::{Cell, OnceCell};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClusterId, RequestId};
use crate::base::limits::DONE_MAX;
use crate::base::map::Map;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::sim::judge::check::dots::Dots;
use crate::sim::judge::check::finding::Check;
use crate::sim::judge::check::keys::{by_key, preload_responses};
use crate::sim::judge::check::responses::{Response, responses};
use crate::sim::world::operation::{Class, End, Operation};

/// The maximum number of superseding writes recorded for each version. The earliest are kept, because later responses
/// are the most likely to reflect them.
const REPLACERS: usize = 4;

/// A write that was not rejected.
pub struct Write<'a> {
    pub operation: &'a Operation,
    /// The dot in the write's response, or `None` if there was no response or if other attempts at the request may
    /// count as separate writes.
    pub dot: Option<Dot>,
    /// Whether the request was attempted more than once. Each attempt may have its own dot.
    pub is_retried: bool,
    /// Whether the coordinator rewrote the value under a second dot. Readers may have seen only the first version,
    /// which replaced fewer versions than the second did. The first dot appears in no response.
    pub is_again: bool,
    /// The start time of the request's first attempt. A later attempt may be acknowledged with the first attempt's dot.
    pub began: Instant,
    /// A clock covering the versions that the write replaced, if known.
    known: OnceCell<Option<Clock>>,
    /// The indices of the writes that replaced this write's version.
    replacers: OnceCell<Vec<usize>>,
    /// The indices of the writes whose versions were in the response that supplied this write's context.
    found: OnceCell<Vec<usize>>,
    /// The index of a write that could have replaced this one, cached from the last search.
    gone_by: Cell<usize>,
}

/// The operations on one key.
pub struct Writes<'a> {
    pub cluster: ClusterId,
    pub name: &'a Bytes,
    pub operations: Vec<&'a Operation>,
    /// The writes, sorted by start time. All write indices refer to this list.
    pub writes: Vec<Write<'a>>,
    /// The longest time that an acknowledged write took.
    longest: Duration,
    dots: OnceCell<Dots<'a>>,
    responses: OnceCell<Vec<Response<'a>>>,
    /// Whether the store still remembers every request for this key. After [`DONE_MAX`] other requests, the store
    /// treats a retry as a new write, and the value may then appear twice.
    pub remembers: bool,
    by_value: OnceCell<Map<&'a Bytes, usize>>,
}

/// The clock that a read observed, and the time at which the read completed.
pub struct Known<'a> {
    pub clock: &'a Clock,
    pub end: Instant,
    /// Whether the clock may cover writes of unknown outcome.
    pub anonymous: bool,
    /// The values that the read returned.
    pub values: &'a [Bytes],
}

/// Returns the writes to each key, in key order. Checks that take turns on each key share its decoded contexts, and
/// find its operations in the CPU cache.
pub fn keys(cluster: ClusterId, history: &[Operation]) -> impl Iterator<Item = Writes<'_>> {
    // Records when each request's first attempt started and whether there were other attempts.
    let mut tries: Map<RequestId, (Instant, bool)> = Map::default();
    let counts = |operation: &&Operation| operation.is_write() && operation.class() != Class::Rejected;
    for write in history.iter().filter(counts) {
        let Some(request) = write.request else { continue };
        let mut is_first = false;
        let (began, is_retried) = tries.get_or_insert_with(request, || {
            is_first = true;
            (write.start, false)
        });
        (*began, *is_retried) = (write.start.min(*began), !is_first);
    }
    by_key(history).into_iter().map(move |(name, operations)| {
        let first = |write: &Operation| {
            let first = write.request.and_then(|request| tries.get(&request).copied());
            first.unwrap_or((write.start, false))
        };
        let named = operations.iter().copied().filter(counts).filter(|write| write.request.is_some()).count();
        let remembers = named <= DONE_MAX;
        let write = |operation| Write::new(operation, first(operation), remembers);
        let mut writes: Vec<Write> = operations.iter().copied().filter(counts).map(write).collect();
        writes.order_by_key(|write| write.operation.start);
        let (dots, responses, by_value) = Default::default();
        let acknowledged = operations.iter().filter(|write| write.dot().is_some());
        let longest = acknowledged.filter_map(|write| Some(write.end?.since(write.start))).max();
        let longest = longest.unwrap_or(Duration::ZERO);
        Writes { cluster, name, operations, writes, longest, dots, responses, remembers, by_value }
    })
}

/// A check that examines one key at a time.
pub trait KeyCheck: Sized {
    fn examine(&mut self, key: &Writes);

    fn conclude(self) -> Check;

    /// Runs this check on its own.
    fn run(mut self, cluster: ClusterId, history: &[Operation]) -> Check {
        keys(cluster, history).for_each(|key| self.examine(&key));
        self.conclude()
    }
}

/// Returns whether a key may still hold a write's version. `values` omits tombstones and expired values.
pub fn may_stand(write: &Operation, values: &[Bytes]) -> bool {
    write.lifetime.is_some() || write.put().is_none_or(|value| values.contains(value))
}

impl<'a> Writes<'a> {
    /// Returns whether the key has been written and holds only plain values. The [`types`](super::types) check covers
    /// the keys that have been edited.
    pub fn is_plain(&self) -> bool {
        let is_edited = self.writes.iter().any(|write| write.operation.kind.is_relative());
        !is_edited && self.operations.iter().any(|operation| operation.is_write())
    }

    /// Returns the earliest time at which a value of the key may expire.
    pub fn first_expiry(&self) -> Instant {
        let lifetimes = self.writes.iter().filter_map(|write| write.operation.lifetime);
        Instant(lifetimes.map(|lifetime| lifetime.sure_until_ns).min().unwrap_or(u64::MAX))
    }

    pub fn dots(&self) -> &Dots<'a> {
        self.dots.get_or_init(|| Dots::of(&self.operations))
    }

    /// Returns the key's [`responses`], in history order.
    pub fn responses(&self) -> impl Iterator<Item = (&'a Operation, Option<&Clock>)> {
        let all = self.responses.get_or_init(|| {
            preload_responses(&self.operations);
            responses(self.cluster, self.operations.iter().copied()).collect()
        });
        all.iter().map(|(operation, clock)| (*operation, clock.as_deref()))
    }

    pub fn by_dot(&self, dot: Dot) -> Option<usize> {
        self.writes.iter().rposition(|write| write.dot == Some(dot))
    }

    /// Returns the indices of the acknowledged puts.
    pub fn puts(&self) -> impl Iterator<Item = usize> {
        let puts = self.writes.iter().enumerate();
        puts.filter(|(_, write)| write.operation.put().and(write.operation.dot()).is_some()).map(|put| put.0)
    }

    /// Returns the index of the put that wrote a value.
    pub fn putter(&self, value: &Bytes) -> Option<usize> {
        let by_value = self.by_value.get_or_init(|| {
            let mut by_value = Map::default();
            for (number, write) in self.writes.iter().enumerate() {
                if let Some(value) = write.operation.put() {
                    by_value.insert(value, number);
                }
            }
            by_value
        });
        by_value.get(&value).copied()
    }

    /// Returns a clock covering the versions that a write replaced, if known.
    fn replaced<'w>(&self, write: &'w Write) -> Option<&'w Clock> {
        let known = write.known.get_or_init(|| {
            let open =
                |token: &Bytes| context::open(self.cluster, &write.operation.key, token).unwrap_or_default();
            match (&write.operation.context, &write.operation.result) {
                (Some(token), _) => Some(open(token)),
                (None, End::Written { context, .. }) => Some(open(context)),
                (None, _) => None,
            }
        });
        known.as_ref()
    }

    /// Returns a clock covering the versions that any attempt at a write's request replaced, if known.
    pub fn replaced_by_request<'w>(&self, write: &'w Write) -> Option<&'w Clock> {
        self.replaced(write).filter(|_| write.operation.context.is_some() || !write.is_retried)
    }

    /// Returns whether `write` is known to have replaced the version identified by `dot`.
    pub fn has_seen(&self, write: &Write, dot: Dot) -> bool {
        self.replaced(write).is_some_and(|known| known.covers(dot))
    }

    /// Returns the indices of the writes that replaced version `dot`, which write `number` created. The list contains
    /// at most `REPLACERS` writes, all with known dots. A context is issued after the writes that it covers, so a write
    /// that started earlier counts only if it has no context and was still in progress.
    pub fn replacers(&self, number: usize, dot: Dot) -> &[usize] {
        self.writes[number].replacers.get_or_init(|| {
            let began = self.writes[number].operation.start;
            let is_over = |by: &Write| by.operation.start + self.longest < began;
            let first = self.writes[..number].partition_point(is_over);
            let may_see = |&(at, by): &(usize, &Write)| {
                at > number
                    || by.operation.context.is_none() && by.operation.end >= Some(began) && at != number
            };
            let others = self.writes.iter().enumerate().skip(first).filter(may_see);
            let those = others.filter(|(_, by)| by.operation.dot().is_some() && self.has_seen(by, dot));
            those.map(|(by, _)| by).take(REPLACERS).collect()
        })
    }

    /// Returns a write that could have replaced version `dot`, which write `number` created. Considers only writes that
    /// the read may have observed.
    pub fn gone_by(&self, number: usize, dot: Dot, known: &Known) -> Option<&Write<'a>> {
        let write = &self.writes[number];
        let is_it = |by: usize| {
            let by = &self.writes[by];
            self.may_know(by, known) && self.could_replace(by, write, dot, known)
        };
        // The write found for the previous read usually qualifies for this one too.
        let last = write.gone_by.get();
        if last != number && is_it(last) {
            return Some(&self.writes[last]);
        }
        let (before, after) = (0..number, number + 1..self.writes.len());
        let by = after.chain(before).find(|by| is_it(*by));
        write.gone_by.set(by.unwrap_or(number));
        by.map(|by| &self.writes[by])
    }

    fn may_know(&self, write: &Write, known: &Known) -> bool {
        let dot = write.operation.dot();
        write.began <= known.end
            && (dot.is_some_and(|dot| known.clock.covers(dot))
                || (known.anonymous && write.may_be_anonymous()))
    }

    /// Returns whether `by` could have replaced version `dot`, which `write` created. This includes the case where `by`
    /// replaced the version from another attempt at the same request, even though that version's dot is unknown.
    fn could_replace(&self, by: &Write, write: &Write, dot: Dot, known: &Known) -> bool {
        let is_same = write.operation.request.is_some() && write.operation.request == by.operation.request;
        !is_same
            && match self.replaced_by_request(by) {
                Some(replaced) => {
                    replaced.covers(dot)
                        || (write.is_retried && self.dots().may_cover_unknown(replaced, known.end))
                }
                None => by.is_retried || write.is_retried || may_stand(by.operation, known.values),
            }
    }

    /// Returns whether the tombstone of a delete may be among the siblings that a read observed.
    pub fn may_have_tombstone(&self, known: &Known) -> bool {
        let deletes =
            self.writes.iter().enumerate().rev().filter(|(_, write)| write.operation.put().is_none());
        deletes.filter(|(_, delete)| self.may_know(delete, known)).any(|(number, delete)| {
            let Some(dot) = delete.dot.filter(|_| !delete.is_retried && !delete.is_again) else {
                return true;
            };
            !self
                .replacers(number, dot)
                .iter()
                .filter_map(|&by| self.writes[by].operation.dot())
                .any(|by| known.clock.covers(by))
        })
    }

    /// Returns an acknowledged write that `clock` covers and whose client had read the version of write `number`.
    pub fn overwritten_by(&self, number: usize, clock: &Clock) -> Option<&'a Operation> {
        let is_covered = |by: usize| self.writes[by].operation.dot().is_some_and(|dot| clock.covers(dot));
        let by =
            (number + 1..self.writes.len()).find(|&by| is_covered(by) && self.found(by).contains(&number))?;
        Some(self.writes[by].operation)
    }

    /// Returns the indices of the writes whose versions were in the response that supplied this write's context.
    /// If several responses carried that context before the write started, uses the most recent one. Responses to the
    /// writing client take precedence.
    fn found(&self, number: usize) -> &[usize] {
        let write = &self.writes[number];
        write.found.get_or_init(|| {
            let Some(token) = write.operation.context.as_ref().filter(|token| !token.is_empty()) else {
                return Vec::new();
            };
            let gave = |answer: &&&Operation| {
                let (End::Found { context, .. } | End::Written { context, .. }) = &answer.result else {
                    return false;
                };
                answer.end.is_some_and(|end| end <= write.operation.start) && context == token
            };
            let mut answers = self.operations.iter().rev().filter(gave).peekable();
            let last = answers.peek().copied();
            let own = answers.find(|answer| answer.client == write.operation.client);
            match own.or(last).map(|answer| &answer.result) {
                Some(End::Found { values, .. }) => {
                    values.iter().filter_map(|value| self.putter(value)).collect()
                }
                Some(End::Written { dot, .. }) => self.by_dot(*dot).into_iter().collect(),
                _ => Vec::new(),
            }
        })
    }

    /// Returns whether a chain of writes leads from write `of` to write `number`, with each write having seen its
    /// predecessor's version.
    pub fn descends(&self, number: usize, of: usize) -> bool {
        let begun = self.writes[of].operation.start;
        let (mut next, mut seen) = (self.found(number).to_vec(), SortedSet::new());
        while let Some(number) = next.pop() {
            if number == of {
                return true;
            }
            if self.writes[number].operation.start > begun && seen.insert(number) {
                next.extend(self.found(number));
            }
        }
        false
    }
}

impl<'a> Write<'a> {
    fn new(operation: &'a Operation, (began, is_retried): (Instant, bool), is_remembered: bool) -> Write<'a> {
        let is_accused = !is_retried || (operation.context.is_some() && is_remembered);
        let dot = operation.dot().filter(|_| is_accused);
        let (known, replacers, found, gone_by) = Default::default();
        let is_again = matches!(operation.result, End::Written { rounds: 2.., .. });
        Write { operation, dot, is_retried, is_again, began, known, replacers, found, gone_by }
    }

    /// Returns whether the write may have a dot that appears in no response.
    pub fn may_be_anonymous(&self) -> bool {
        self.operation.dot().is_none() || self.is_retried || self.is_again
    }
}
