//! [`Clock`]: a version vector (Parker et al. 1983). Section 4.4 of the Dynamo paper calls it a vector clock.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use crate::base::codec::encode_as_integers;
use crate::base::few::Few;
use crate::base::integers::{IntegerReader, IntegerWriter};
use crate::base::limits::{ACTORS_MAX, ACTORS_MERGED_MAX};
use crate::base::sorted::SortedSet;
use crate::causal::dot::{Actor, Dot, last_before};

/// The highest valid counter. A client can forge a context, so even this counter leaves room for the dots of a request.
const COUNTER_MAX: u64 = u64::MAX - (1 << 16);

/// The maximum number of entries in a short clock: a regular and a spare actor for each of three replicas.
pub const SHORT_MAX: usize = 6;
/// The number of entries up to which a linear search is faster than a binary one.
const SCANNED_MAX: usize = 16;

/// A set of writes to one key. For each actor, it contains all writes up to some counter, plus a *cloud* of individual
/// writes beyond that counter. (This is the causal context that Almeida, Shoker and Baquero describe in "Delta State
/// Replicated Data Types", 2018, section 7.2.)
///
/// The cloud makes the set exact. Suppose that a client made the write (a,3), the third write by actor a, without
/// having read (a,2). The client has seen only (a,3), not everything up to (a,3). With a plain version vector, its next
/// write would discard (a,2), which the client never saw. Clouds are almost always empty, because a write leaves the
/// cloud as soon as the gap below it is filled.
///
/// A clock would grow without bound if it kept an entry for every actor that has ever written to the key. A clock
/// therefore also has a *floor*, which is a series number (see [`Dot`]). The set contains every write in all series
/// below the floor, by any actor, so the clock needs no entries for those writes. A replica raises the floor once all
/// replicas have received those writes (see `node::repair::tombstones`).
///
/// Entries are sorted by actor, and the dots in the cloud by actor and counter. Entries and dots below the floor are
/// removed so that each set has a unique representation. [`Clock::is_valid`] checks these invariants for clocks decoded
/// from untrusted bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clock {
    /// One dot per actor: the set contains all of that actor's writes up to this dot. Up to three entries are stored
    /// inline.
    entries: Few<Dot, 3>,
    cloud: Vec<Dot>,
    floor: u32,
}

impl Clock {
    pub const EMPTY: Clock = Clock { entries: Few::new(), cloud: Vec::new(), floor: 0 };

    /// Returns a clock that covers all writes in series below `floor`.
    pub const fn of_floor(floor: u32) -> Clock {
        Clock { entries: Few::new(), cloud: Vec::new(), floor }
    }

    /// Returns a clock that covers only `count` consecutive writes by one actor, the last of which is `last`.
    pub fn of_run(last: Dot, count: usize) -> Clock {
        let first = last.counter.saturating_sub(count as u64) + 1;
        let cloud = (first..=last.counter).map(|counter| Dot { counter, ..last }).collect();
        let mut clock = Clock { cloud, ..Clock::EMPTY };
        clock.dissolve(last.actor);
        clock
    }

    /// Returns whether the clock satisfies the type's invariants. Only clocks decoded from untrusted bytes can violate
    /// them.
    pub fn is_valid(&self) -> bool {
        self.entries.len() <= ACTORS_MERGED_MAX
            && self.cloud.len() <= ACTORS_MAX
            && self.entries.iter().all(|entry| entry.counter > last_before(self.floor))
            && self.entries.windows(2).all(|pair| pair[0].actor < pair[1].actor)
            && self.cloud.windows(2).all(|pair| pair[0] < pair[1])
            && self.cloud.iter().all(|dot| dot.counter.saturating_sub(1) > self.contiguous(dot.actor))
            && !self.highest_counters().any(|counter| counter > COUNTER_MAX)
    }

    /// Returns whether the clock has neither entries nor a cloud. An empty clock still covers all writes below the
    /// floor, whether or not this key had any.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.cloud.is_empty()
    }

    /// Returns the number of entries and dots in the cloud.
    pub fn len(&self) -> usize {
        self.entries.len() + self.cloud.len()
    }

    /// Returns the floor: the set contains every write in all series below it.
    pub fn floor(&self) -> u32 {
        self.floor
    }

    /// Adds all writes in series below `floor`.
    pub fn raise_floor(&mut self, floor: u32) {
        if floor > self.floor {
            self.floor = floor;
            let last = last_before(floor);
            self.entries.retain(|entry| entry.counter > last);
            self.cloud.retain(|dot| dot.counter > last);
            let clouded: Few<Actor, 2> = self.cloud.iter().map(|dot| dot.actor).collect();
            clouded.into_iter().for_each(|actor| self.dissolve(actor));
        }
    }

    /// Returns whether a floor could replace more than [`SHORT_MAX`] entries and dots in the cloud.
    pub fn is_long(&self) -> bool {
        self.len() > SHORT_MAX
            && self.entries.iter().chain(&self.cloud).filter(|dot| dot.is_sweepable()).count() > SHORT_MAX
    }

    /// Returns whether all entries and all dots in the cloud belong to series below `series`.
    pub fn is_before(&self, series: u32) -> bool {
        self.highest_counters().all(|counter| counter <= last_before(series))
    }

    /// Returns one dot per actor, sorted by actor. The set contains all of an actor's writes up to its dot.
    pub fn entries(&self) -> &[Dot] {
        &self.entries
    }

    /// Returns the dots in the cloud, sorted.
    pub fn cloud(&self) -> &[Dot] {
        &self.cloud
    }

    /// Returns whether the set contains the given write.
    pub fn covers(&self, dot: Dot) -> bool {
        dot.counter <= self.contiguous(dot.actor) || self.cloud.binary_search(&dot).is_ok()
    }

    /// Returns the dot for the next write by `actor`. Its counter exceeds both `above` and the counter of every write
    /// by `actor` in the set.
    pub fn next_dot(&self, actor: Actor, above: u64) -> Dot {
        let highest = self.highest(actor).max(above);
        assert!(highest < u64::MAX, "the actor's counter is exhausted");
        Dot { actor, counter: highest + 1 }
    }

    /// Returns an upper bound on the counters of `actor`'s writes in the set, or zero if the set cannot contain any
    /// such writes.
    pub fn highest(&self, actor: Actor) -> u64 {
        self.highest_named(actor).max(last_before(self.floor))
    }

    /// Returns whether `actor` appears in the entries or the cloud. Actors whose writes are all below the floor appear
    /// in neither.
    pub fn names(&self, actor: Actor) -> bool {
        self.highest_named(actor) > 0
    }

    /// Returns the highest counter for `actor` in the entries and the cloud, or zero if it appears in neither.
    fn highest_named(&self, actor: Actor) -> u64 {
        let clouded = self.cloud.iter().filter(|dot| dot.actor == actor).map(|dot| dot.counter).max();
        self.entry(actor).max(clouded.unwrap_or(0))
    }

    /// Returns a write by an actor of `life` that is newer than all of that actor's writes in `other`, if one exists.
    /// If there are several, returns the one with the highest counter.
    pub fn ahead_of(&self, other: &Clock, life: Actor) -> Option<Dot> {
        let last = self.of_life(life).map(|actor| Dot { actor, counter: self.highest(actor) });
        last.filter(|dot| dot.counter > other.highest(dot.actor)).max_by_key(|dot| dot.counter)
    }

    /// Returns the actors of `life` that appear in the entries or the cloud. The result may contain duplicates.
    pub fn of_life(&self, life: Actor) -> impl Iterator<Item = Actor> {
        let actors =
            self.entries.iter().map(|entry| entry.actor).chain(self.cloud.iter().map(|dot| dot.actor));
        actors.filter(move |actor| actor.shares_life(life))
    }

    /// Adds a write whose coordinator has seen all earlier writes by the same actor.
    pub fn claim(&mut self, dot: Dot) {
        self.raise(dot.actor, dot.counter);
        self.dissolve(dot.actor);
        debug_assert!(self.covers(dot));
    }

    /// Adds a write whose coordinator had seen the writes in `before`. The new write leaves no gap if the set already
    /// contains every write in `before` by the same actor. (If a coordinator has no record of its own writes above the
    /// floor, it uses a new actor, so writes below the floor leave no gap either.)
    pub fn record_after(&mut self, before: &Clock, dot: Dot) {
        if self.contiguous(dot.actor) >= before.highest_named(dot.actor) {
            self.claim(dot);
        } else {
            self.record(dot);
        }
    }

    /// Adds an individual write. Earlier writes by the same actor may be missing from the set.
    pub fn record(&mut self, dot: Dot) {
        assert!(dot.counter > 0, "dot counters start at one");
        if self.covers(dot) {
            return;
        }
        if dot.counter == self.contiguous(dot.actor) + 1 {
            self.raise(dot.actor, dot.counter);
        } else if let Err(at) = self.cloud.binary_search(&dot) {
            self.cloud.insert(at, dot);
        }
        self.dissolve(dot.actor);
        debug_assert!(self.covers(dot));
    }

    /// Removes dots that satisfy `may_drop` until the cloud has a valid length. Counters do not order the writes of
    /// different actors, so this takes the first dot of the actor that has the most, which is certain to be old.
    pub fn shorten_cloud(&mut self, may_drop: impl Fn(Dot) -> bool) {
        while self.cloud.len() > ACTORS_MAX {
            let actors = self.cloud.chunk_by(|one, next| one.actor == next.actor);
            let firsts =
                actors.filter_map(|dots| Some((dots.len(), *dots.iter().find(|&&dot| may_drop(dot))?)));
            let Some((_, oldest)) = firsts.max() else { return };
            self.cloud.retain(|&dot| dot != oldest);
        }
    }

    /// Adds all writes in `other`.
    pub fn join(&mut self, other: &Clock) {
        self.raise_floor(other.floor);
        for &Dot { actor, counter } in other.entries() {
            self.raise(actor, counter);
            self.dissolve(actor);
        }
        for &dot in &other.cloud {
            self.record(dot);
        }
        debug_assert!(self.descends(other));
    }

    /// Returns the union of the two sets.
    pub fn joined(&self, other: &Clock) -> Clock {
        let mut joined = self.clone();
        joined.join(other);
        joined
    }

    /// Returns all actors that appear in the entries or the cloud, sorted.
    pub fn actors(&self) -> SortedSet<Actor> {
        self.entries.iter().map(|entry| entry.actor).chain(self.cloud.iter().map(|dot| dot.actor)).collect()
    }

    /// Returns whether this set is a superset of `other`.
    pub fn descends(&self, other: &Clock) -> bool {
        other.floor <= self.floor
            && other.entries.iter().all(|entry| entry.counter <= self.contiguous(entry.actor))
            && other.cloud.iter().all(|&dot| self.covers(dot))
    }

    /// Returns the highest counter up to which the set contains every write by `actor`.
    pub fn contiguous(&self, actor: Actor) -> u64 {
        self.entry(actor).max(last_before(self.floor))
    }

    fn entry(&self, actor: Actor) -> u64 {
        self.position(actor).map_or(0, |at| self.entries[at].counter)
    }

    #[inline]
    fn position(&self, actor: Actor) -> Option<usize> {
        match self.entries.len() {
            ..=SCANNED_MAX => self.entries.iter().position(|entry| entry.actor == actor),
            _ => self.entries.binary_search_by_key(&actor, |entry| entry.actor).ok(),
        }
    }

    fn highest_counters(&self) -> impl Iterator<Item = u64> {
        let entries = self.entries.iter().map(|entry| entry.counter);
        entries.chain(self.cloud.iter().map(|dot| dot.counter))
    }

    fn raise(&mut self, actor: Actor, counter: u64) {
        if counter <= last_before(self.floor) {
            return;
        }
        match self.position(actor) {
            Some(at) => self.entries[at].counter = self.entries[at].counter.max(counter),
            None => {
                let at = self.entries.partition_point(|entry| entry.actor < actor);
                self.entries.insert(at, Dot { actor, counter });
            }
        }
    }

    /// Moves `actor`'s dots from the cloud into the entries once the gap below them has closed.
    fn dissolve(&mut self, actor: Actor) {
        if self.cloud.is_empty() {
            return;
        }
        let before = self.contiguous(actor);
        let mut top = before;
        self.cloud.retain(|dot| {
            if dot.actor != actor || dot.counter > top + 1 {
                return true;
            }
            top = top.max(dot.counter);
            false
        });
        if top > before {
            self.raise(actor, top);
        }
    }
}

/// The encoding is that of the fields in order: two lists of dots, and the floor.
impl Clock {
    pub fn write_integers(&self, writer: &mut IntegerWriter) {
        for dots in [self.entries(), self.cloud()] {
            writer.put([dots.len() as u64]);
            dots.iter().for_each(|dot| dot.write_integers(writer));
        }
        writer.put([self.floor.into()]);
    }

    #[inline(always)]
    fn read_integers(reader: &mut IntegerReader) -> Option<Clock> {
        let len = reader.length::<Dot>()?;
        let mut entries = Few::with_capacity(len);
        for _ in 0..len {
            entries.push(Dot::read_integers(reader)?);
        }
        let len = reader.length::<Dot>()?;
        let mut cloud = Vec::with_capacity(len);
        for _ in 0..len {
            cloud.push(Dot::read_integers(reader)?);
        }
        Some(Clock { entries, cloud, floor: reader.integer()?.try_into().ok()? })
    }
}

encode_as_integers!(Clock);

/// Compares clocks by causal order. Returns `None` if each clock contains a write that the other lacks.
impl PartialOrd for Clock {
    fn partial_cmp(&self, other: &Clock) -> Option<Ordering> {
        match (self.descends(other), other.descends(self)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (false, false) => None,
        }
    }
}

impl fmt::Display for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        if self.floor > 0 {
            write!(f, "<{}", self.floor)?;
        }
        let entries = self.entries.iter().map(|&dot| ("", dot));
        let cloud = self.cloud.iter().map(|&dot| ("+", dot));
        for (index, (mark, dot)) in entries.chain(cloud).enumerate() {
            let space = if index == 0 && self.floor == 0 { "" } else { " " };
            write!(f, "{space}{mark}{dot}")?;
        }
        f.write_str("}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::{decode, encode};
    use crate::base::id::NodeId;
    use crate::causal::dot::base_of_series;
    use proptest::prelude::*;

    /// Generates clocks with writes in series 0 to 2 and a floor in the same range.
    fn clocks() -> impl Strategy<Value = Clock> {
        let entries = proptest::collection::vec((0u64..3, 0u32..2, 0u32..3, 1u64..5), 0..9);
        (entries, 0u32..3).prop_map(|(entries, floor)| {
            let mut clock = Clock::of_floor(floor);
            for (node, epoch, series, count) in entries {
                let counter = base_of_series(series, 0) + count;
                clock.record(Dot { actor: Actor { node: NodeId(node), epoch }, counter });
            }
            clock
        })
    }

    proptest! {
        /// Frames, files and contexts depend on this format.
        #[test]
        fn a_clock_is_encoded_as_its_fields_in_order(clock in clocks()) {
            let bytes = encode(&clock);
            prop_assert_eq!(&bytes, &encode(&(clock.entries(), clock.cloud(), clock.floor)));
            prop_assert!((0..bytes.len()).all(|len| decode::<Clock>(&bytes[..len]).is_err()));
            prop_assert_eq!(decode(&bytes), Ok(clock));
        }

        #[test]
        fn join_is_the_least_upper_bound(a in clocks(), b in clocks(), c in clocks()) {
            let join = a.joined(&b);
            prop_assert!(join.is_valid() && join.descends(&a) && join.descends(&b));
            prop_assert!(!(c.descends(&a) && c.descends(&b)) || c.descends(&join));
        }

        #[test]
        fn join_is_commutative_associative_and_idempotent(a in clocks(), b in clocks(), c in clocks()) {
            prop_assert_eq!(a.joined(&b), b.joined(&a));
            prop_assert_eq!(a.joined(&b).joined(&c), a.joined(&b.joined(&c)));
            prop_assert_eq!(a.joined(&a), a);
        }

        #[test]
        fn causal_order_is_a_partial_order(a in clocks(), b in clocks(), c in clocks()) {
            prop_assert_eq!(a.partial_cmp(&b), b.partial_cmp(&a).map(Ordering::reverse));
            prop_assert!(!(a <= b && b <= c) || a <= c);
            prop_assert_eq!(a.partial_cmp(&b) == Some(Ordering::Equal), a == b);
        }
    }

    #[test]
    fn long_clocks_behave_like_short_ones() {
        let dot = |node, counter| Dot { actor: Actor { node: NodeId(node), epoch: 0 }, counter };
        let (mut clock, actors) = (Clock::EMPTY, 3 * SCANNED_MAX as u64);
        for node in (0..actors).map(|step| step * 7 % actors) {
            assert!(!clock.covers(dot(node, 1)));
            [1, 2].into_iter().for_each(|counter| clock.claim(dot(node, counter)));
            assert!(clock.is_valid() && clock.covers(dot(node, 2)) && !clock.covers(dot(node, 3)));
            assert_eq!(decode(&encode(&clock)).as_ref(), Ok(&clock));
        }
    }

    #[test]
    fn an_invalid_clock_is_recognised() {
        let dot = |node, counter| Dot { actor: Actor { node: NodeId(node), epoch: 0 }, counter };
        assert!(!Clock { entries: [dot(1, 0)].into(), cloud: Vec::new(), floor: 0 }.is_valid());
        assert!(!Clock { entries: [dot(2, 1), dot(1, 1)].into(), cloud: Vec::new(), floor: 0 }.is_valid());
        assert!(!Clock { entries: [dot(1, 1), dot(1, 1)].into(), cloud: Vec::new(), floor: 0 }.is_valid());
        assert!(!Clock { entries: [dot(1, 1)].into(), cloud: alloc::vec![dot(1, 2)], floor: 0 }.is_valid());
    }

    /// A clock does not grow with the number of actors that have ever written to the key.
    #[test]
    fn a_floor_replaces_the_entries_of_older_series() {
        let dot = |node, series| Dot {
            actor: Actor { node: NodeId(node), epoch: 0 },
            counter: base_of_series(series, 0) + 1,
        };
        let mut clock = Clock::EMPTY;
        [dot(1, 1), dot(2, 2), dot(3, 3)].into_iter().for_each(|dot| clock.claim(dot));
        let before = clock.clone();
        assert!(clock.is_before(4) && !clock.is_before(3));
        clock.raise_floor(3);
        assert_eq!((clock.entries(), clock.floor()), (&[dot(3, 3)][..], 3));
        assert!(clock > before && clock.covers(dot(9, 2)) && !clock.covers(dot(9, 3)));
        assert_eq!(before.joined(&clock), clock);
        assert!(clock.next_dot(dot(9, 0).actor, 0).counter > dot(9, 2).counter);
        let mut client = Clock::EMPTY;
        client.record_after(&clock, dot(9, 3));
        assert_eq!(client.cloud(), [], "an actor's first write leaves no gap");
    }

    #[test]
    fn the_cloud_holds_writes_beyond_a_gap_until_the_gap_is_filled() {
        let dot = |counter| Dot { actor: Actor { node: NodeId(1), epoch: 0 }, counter };
        let mut clock = Clock::EMPTY;
        clock.record(dot(3));
        assert!(clock.covers(dot(3)) && !clock.covers(dot(2)) && !clock.covers(dot(1)));
        assert_eq!(clock.next_dot(dot(1).actor, 0), dot(4));
        assert_eq!(clock.next_dot(dot(1).actor, 9), dot(10));
        clock.record(dot(1));
        clock.record(dot(2));
        assert_eq!(clock, Clock { entries: [dot(3)].into(), cloud: Vec::new(), floor: 0 });
    }

    /// After a restart, a node resumes numbering its writes from a higher counter. Its own clock covers the skipped
    /// counters, but a client's clock covers them only if the client has seen all writes before the gap.
    #[test]
    fn a_gap_after_a_restart_counts_as_seen_if_all_earlier_writes_are_known() {
        let dot = |counter| Dot { actor: Actor { node: NodeId(1), epoch: 0 }, counter };
        let (mut before, mut client) = (Clock::EMPTY, Clock::EMPTY);
        [1, 2].into_iter().for_each(|counter| before.record(dot(counter)));
        client.record_after(&before, dot(100));
        assert!(client.covers(dot(100)) && !client.covers(dot(2)));
        let mut client = before.clone();
        client.record_after(&before, dot(100));
        before.claim(dot(100));
        assert_eq!((&client, client.cloud().len()), (&before, 0));
        assert_eq!(client.ahead_of(&Clock::EMPTY, dot(1).actor), Some(dot(100)));
        assert_eq!(client.ahead_of(&before, dot(1).actor), None);
    }

    /// A sweep would rewrite such a key again and again without shortening its clock.
    #[test]
    fn entries_that_no_floor_can_replace_do_not_make_a_clock_long() {
        let of = |count: usize, change: fn(Dot) -> Dot| {
            let mut clock = Clock::EMPTY;
            let dots =
                (0..count as u32).map(|epoch| Dot { actor: Actor { node: NodeId(1), epoch }, counter: 1 });
            dots.for_each(|dot| clock.record(change(dot)));
            clock.is_long()
        };
        assert!(of(SHORT_MAX + 1, |dot| dot) && !of(SHORT_MAX, |dot| dot));
        assert!(!of(SHORT_MAX + 1, Dot::renumbered));
    }

    #[test]
    fn a_cloud_may_reach_its_limit_but_not_exceed_it() {
        let dot = |node| Dot {
            actor: Actor { node: NodeId(node as u64), epoch: 0 },
            counter: base_of_series(1, 0) + 9,
        };
        let is_valid = |dots| Clock { cloud: (0..dots).map(dot).collect(), ..Clock::EMPTY }.is_valid();
        assert_eq!([ACTORS_MAX, ACTORS_MAX + 1].map(is_valid), [true, false]);
    }
}
