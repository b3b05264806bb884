//! The search for a linearization: an order in which a single copy could have executed all the operations with the same
//! results, and in which operations that do not overlap keep their real-time order.
//!
//! The algorithm of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993) searches by backtracking. Lowe's
//! version ("Testing for Linearizability", 2017) also memoises visited configurations and applies operations *just in
//! time*: the search processes the events in chronological order and has to make a choice only when it reaches the end
//! of an operation that has not taken effect yet. At that point, it tries each open operation as the next one to take
//! effect. Whether the remaining operations can be ordered depends only on the *configuration* (a "place" in the code):
//! the next event, the open operations that have taken effect, and the state of the copy. Each configuration is
//! therefore explored only once, even if several paths lead to it.
//!
//! Four optimisations speed up the search:
//!
//! - Each open operation has a *slot*, so a configuration needs only one bit per slot instead of one per operation in
//!   the history.
//! - An operation with no side effects (a read) takes effect as soon as the state is consistent with its result. If any
//!   linearization exists, so does one in which reads take effect this early.
//! - The search never leaves a state if a later read must observe it and the state cannot recur
//!   ([`Object::may_leave`]).
//! - An unobserved write takes effect, if at all, just before another write erases it ([`Object::is_unseen`]).
//!
//! An operation that never completes may take effect at any time after its start, or not at all. It keeps its slot
//! until the end of the history. The running time is linear in the length of the history if few writes are open
//! simultaneously. In the worst case, the time is exponential in the number of open writes (the problem is
//! NP-complete), so the number of stored configurations is capped.
//!
//! Refuting a history is much harder than confirming one, so a violation could itself make the search give up. The
//! search then tries an easier problem, in which any violation is also a violation of the original history.

use core::hash::Hash;
use std::vec;
use std::vec::Vec;

use crate::base::map::Map;

/// The object on which the operations act. It must behave like a single copy.
pub trait Object {
    type Op;
    type State: Copy + Eq + Hash;

    /// Returns the initial state.
    fn start(&self) -> Self::State;

    /// Returns the state after `op`, or `None` if a copy in `state` could not have returned the recorded result.
    fn apply(&mut self, op: &Self::Op, state: Self::State) -> Option<Self::State>;

    /// Returns whether `op` never changes the state.
    fn is_read(op: &Self::Op) -> bool;

    /// Returns whether `op` leads to only a few states, however often it is applied.
    fn may_repeat(op: &Self::Op) -> bool;

    /// Returns whether a copy may move from state `from` to state `to` at time `now`. Returns false if the transition
    /// would prevent a later operation from returning its recorded result.
    fn may_leave(&self, from: Self::State, to: Self::State, now: u64) -> bool;

    /// Returns whether no recorded result depends on `op`, provided that another operation erases it
    /// ([`Object::erases`]) before the next read.
    fn is_unseen(&self, op: &Self::Op) -> bool;

    /// Returns whether the state after `op` is independent of the state before `op`.
    fn erases(&self, op: &Self::Op) -> bool;
}

/// An operation and the interval during which it was open. One span precedes another if it ends before the other
/// starts.
#[derive(Clone, Debug)]
pub struct Span<Op> {
    pub op: Op,
    pub start: u64,
    /// The end time, or `None` if the operation may take effect at any time after its start, or never.
    pub end: Option<u64>,
}

/// The result of the linearizability search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Linearizable,
    /// No valid linearization exists.
    Violation,
    /// Too many operations were open simultaneously.
    TooConcurrent {
        open: usize,
    },
    /// The search exceeded the configuration limit.
    TooManyPlaces {
        places: usize,
    },
}

/// The maximum number of simultaneously open operations, including those that never complete.
pub const OPEN_MAX: usize = 64 * 16;

/// Searches for a linearization, storing at most `places_max` configurations. Each configuration takes about 40 bytes
/// if at most 64 operations are open simultaneously.
pub fn search<O: Object>(object: &mut O, spans: &[Span<O::Op>], places_max: usize) -> Answer {
    let (mut events, slots) = events(spans);
    // A violation in a prefix is final.
    events.truncate(events.iter().take_while(|event| (event.slot as usize) < OPEN_MAX).count());
    let mut run = |repeats| match slots {
        0..=64 => Search::<O, 1>::new(object, spans, &events, places_max, repeats).run(),
        65..=256 => Search::<O, 4>::new(object, spans, &events, places_max, repeats).run(),
        _ => Search::<O, 16>::new(object, spans, &events, places_max, repeats).run(),
    };
    let can_relax = || spans.iter().any(|span| span.end.is_none() && O::may_repeat(&span.op));
    match run(false) {
        Answer::TooManyPlaces { .. } if can_relax() && run(true) == Answer::Violation => Answer::Violation,
        Answer::Linearizable if slots > OPEN_MAX => Answer::TooConcurrent { open: slots },
        answer => answer,
    }
}

/// The start or end of an operation.
#[derive(Clone, Copy, Debug)]
struct Event {
    span: u32,
    slot: u32,
    ends: bool,
}

/// Returns all events in chronological order, and the number of slots needed. On a tie, starts precede ends, because
/// two operations overlap if one starts at the moment the other ends.
fn events<Op>(spans: &[Span<Op>]) -> (Vec<Event>, usize) {
    let mut times: Vec<(u64, bool, u32)> = Vec::with_capacity(spans.len() * 2);
    for (number, span) in spans.iter().enumerate() {
        times.push((span.start, false, number as u32));
        times.extend(span.end.map(|end| (end.max(span.start), true, number as u32)));
    }
    times.sort_unstable();
    let (mut free, mut slots) = (Vec::new(), 0);
    let mut held = vec![0; spans.len()];
    let mut events = Vec::with_capacity(times.len());
    for (_, ends, span) in times {
        let slot = if ends {
            free.push(held[span as usize]);
            held[span as usize]
        } else {
            free.pop().unwrap_or_else(|| {
                slots += 1;
                slots - 1
            })
        };
        held[span as usize] = slot;
        events.push(Event { span, slot, ends });
    }
    (events, slots as usize)
}

/// A set of slots.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Set<const W: usize>([u64; W]);

impl<const W: usize> Set<W> {
    const EMPTY: Set<W> = Set([0; W]);

    fn insert(&mut self, slot: u32) {
        self.0[slot as usize / 64] |= 1 << (slot % 64);
    }

    fn remove(&mut self, slot: u32) {
        self.0[slot as usize / 64] &= !(1 << (slot % 64));
    }

    fn contains(&self, slot: u32) -> bool {
        self.0[slot as usize / 64] & (1 << (slot % 64)) != 0
    }

    fn without(mut self, other: &Set<W>) -> Set<W> {
        self.0.iter_mut().zip(other.0).for_each(|(ours, theirs)| *ours &= !theirs);
        self
    }

    fn pop(&mut self) -> Option<u32> {
        let word = self.0.iter().position(|word| *word != 0)?;
        let bit = self.0[word].trailing_zeros();
        self.0[word] &= self.0[word] - 1;
        Some(word as u32 * 64 + bit)
    }
}

/// A configuration with untried branches, namely the entries of `ways` from index `first` onwards.
struct Fork<S, const W: usize> {
    at: usize,
    done: Set<W>,
    state: S,
    first: usize,
}

struct Search<'a, O: Object, const W: usize> {
    object: &'a mut O,
    spans: &'a [Span<O::Op>],
    events: &'a [Event],
    /// Whether an unanswered write [may take effect repeatedly](Object::may_repeat). That allows more orders, but the
    /// search no longer has to try every subset of these writes.
    repeats: bool,
    /// The index of the next event.
    at: usize,
    state: O::State,
    /// The index of the operation that occupies each slot.
    holder: Vec<u32>,
    /// The slots of open operations that may change the state (`writes`), and of open operations that never change it
    /// (`reads`).
    writes: Set<W>,
    reads: Set<W>,
    /// The slots of open writes that are never observed.
    unseen: Set<W>,
    /// The slots of open operations that have taken effect.
    done: Set<W>,
    forks: Vec<Fork<O::State, W>>,
    /// The slots of the operations that can take effect next, each with the resulting state. The most promising
    /// operation comes last.
    ways: Vec<(u32, O::State)>,
    visited: Map<(u32, Set<W>, O::State), ()>,
    places_max: usize,
}

impl<'a, O: Object, const W: usize> Search<'a, O, W> {
    fn new(
        object: &'a mut O,
        spans: &'a [Span<O::Op>],
        events: &'a [Event],
        places_max: usize,
        repeats: bool,
    ) -> Self {
        let state = object.start();
        Search {
            object,
            spans,
            events,
            repeats,
            at: 0,
            state,
            holder: vec![0; W * 64],
            writes: Set::EMPTY,
            reads: Set::EMPTY,
            unseen: Set::EMPTY,
            done: Set::EMPTY,
            forks: Vec::new(),
            ways: Vec::new(),
            visited: Map::default(),
            places_max,
        }
    }

    fn run(mut self) -> Answer {
        loop {
            let Some(needed) = self.follow() else { return Answer::Linearizable };
            let place = (self.at as u32, self.done, self.state);
            if !self.visited.contains(&place) {
                if self.visited.len() == self.places_max {
                    return Answer::TooManyPlaces { places: self.places_max };
                }
                self.visited.get_or_insert_with(place, || ());
                self.fork(needed);
            }
            if !self.take_next_way() {
                return Answer::Violation;
            }
        }
    }

    /// Processes events until an operation ends without having taken effect, and returns that operation's slot. Returns
    /// `None` if no events remain.
    fn follow(&mut self) -> Option<u32> {
        while let Some(&Event { span, slot, ends }) = self.events.get(self.at) {
            if ends && !self.done.contains(slot) {
                return Some(slot);
            }
            self.at += 1;
            if ends {
                self.done.remove(slot);
                self.close(slot);
                continue;
            }
            self.open(span, slot);
            if self.reads.contains(slot) && self.fits(span) {
                self.done.insert(slot);
            }
        }
        None
    }

    fn open(&mut self, span: u32, slot: u32) {
        self.holder[slot as usize] = span;
        let op = &self.spans[span as usize].op;
        if O::is_read(op) {
            self.reads.insert(slot);
        } else {
            self.writes.insert(slot);
            if self.object.is_unseen(op) {
                self.unseen.insert(slot);
            }
        }
    }

    fn close(&mut self, slot: u32) {
        self.reads.remove(slot);
        self.writes.remove(slot);
        self.unseen.remove(slot);
    }

    fn fits(&mut self, read: u32) -> bool {
        self.object.apply(&self.spans[read as usize].op, self.state).is_some()
    }

    /// Lists the operations that can take effect next. If the `needed` operation is a write, it is the most promising
    /// candidate. If `needed` is a read, the best candidates are the writes that make its result possible, in order of
    /// completion.
    fn fork(&mut self, needed: u32) {
        let spans = self.spans;
        let first = self.ways.len();
        self.forks.push(Fork { at: self.at, done: self.done, state: self.state, first });
        let wanted = &spans[self.holder[needed as usize] as usize];
        let now = wanted.end.expect("a completed operation has an end time");
        let mut open = self.writes.without(&self.done).without(&self.unseen);
        if self.unseen.contains(needed) {
            open.insert(needed);
        }
        let has_unseen = self.unseen.without(&self.done) != Set::EMPTY;
        while let Some(slot) = open.pop() {
            let span = &spans[self.holder[slot as usize] as usize];
            let Some(after) = self.object.apply(&span.op, self.state) else { continue };
            // An unobserved write can take effect just before another write that erases it, so an erasing write is
            // useful even if it does not change the state.
            let erases = has_unseen && self.object.erases(&span.op);
            let is_idle = after == self.state && span.end.is_none() && !erases;
            if !is_idle && (after == self.state || self.object.may_leave(self.state, after, now)) {
                self.ways.push((slot, after));
            }
        }
        let (object, holder) = (&mut *self.object, &self.holder);
        let is_needed_read = self.reads.contains(needed);
        self.ways[first..].sort_by_cached_key(|&(slot, after)| {
            let helps = slot == needed || (is_needed_read && object.apply(&wanted.op, after).is_some());
            let end = spans[holder[slot as usize] as usize].end.unwrap_or(u64::MAX);
            (helps, core::cmp::Reverse(end))
        });
    }

    /// Backtracks to the last fork with untried branches and takes the most promising one. Returns false if there is no
    /// such fork.
    fn take_next_way(&mut self) -> bool {
        while let Some(&Fork { at, done, state, first }) = self.forks.last() {
            if self.ways.len() == first {
                self.forks.pop();
                continue;
            }
            let Some((slot, after)) = self.ways.pop() else { break };
            self.go_back(at);
            self.done = done;
            let span = &self.spans[self.holder[slot as usize] as usize];
            if !(self.repeats && span.end.is_none() && O::may_repeat(&span.op)) {
                self.done.insert(slot);
            }
            self.state = after;
            if self.object.erases(&span.op) {
                self.done.0.iter_mut().zip(self.unseen.0).for_each(|(done, unseen)| *done |= unseen);
            }
            if after != state {
                self.take_reads();
            }
            return true;
        }
        false
    }

    fn take_reads(&mut self) {
        let mut open = self.reads.without(&self.done);
        while let Some(slot) = open.pop() {
            if self.fits(self.holder[slot as usize]) {
                self.done.insert(slot);
            }
        }
    }

    fn go_back(&mut self, at: usize) {
        while self.at > at {
            self.at -= 1;
            let Event { span, slot, ends } = self.events[self.at];
            if ends {
                self.open(span, slot);
            } else {
                self.close(slot);
            }
        }
    }
}
