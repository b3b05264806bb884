//! [`Siblings`]: everything that a replica stores about one key.
//!
//! This is a dotted version vector set (Almeida, Baquero, Gonçalves, Preguiça, Fonte: "Scalable and Accurate Causality
//! Tracking for Eventually Consistent Stores", 2014), with one clock per key and one dot per value. Each value keeps
//! the dot of the write that created it. A write therefore discards exactly the values that its client had seen,
//! and only truly concurrent writes create siblings. (In designs with one clock per value and one actor per server,
//! siblings proliferate if clients keep writing with stale contexts.)

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Deref;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec::{self, Decode, Encode};
use crate::base::few::Few;
use crate::base::id::NodeId;
use crate::base::limits::{SIBLINGS_MERGED_BYTES_MAX, SIBLINGS_MERGED_MAX};
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::{Duration, WallTime};
use crate::causal::ballot::{Accepted, RegisterBallot};
use crate::causal::clock::Clock;
use crate::causal::done::{Done, Entry, Replaced};
use crate::causal::dot::{Actor, Dot, Write};
use crate::causal::register;
use crate::causal::types::part::{PartContent, TypedPart};

/// How far in the future the stamp of a request in a client's context may lie.
const STAMP_LEAD_MAX: Duration = Duration::from_secs(86_400);
/// How far such a stamp may exceed that of the key's newest request. After a stamp from a fast clock, each request adds
/// a nanosecond.
const STAMP_STEP_MAX: Duration = Duration::from_millis(1);

/// A value or tombstone created by one write.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Version<V = Bytes> {
    /// The dot of the write that created this version.
    pub dot: Dot,
    /// The write's timestamp, from the coordinator's hybrid clock. It determines which value is returned to clients
    /// that expect a single value, and whether a change to the key's lifetime applies to this version.
    pub stamp: WallTime,
    /// The version's expiry time, or `None` if it never expires. A tombstone holds the time at which the deleted parts
    /// had expired, if they had. See [`lifetime`](crate::causal::lifetime).
    pub until: Option<WallTime>,
    /// The value, or `None` for a tombstone. A delete is a write like any other, so concurrent writes survive it.
    pub value: Option<V>,
}

/// The versions of a key that no known write has superseded, and a clock that covers all known writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct SiblingsOf<V> {
    clock: Clock,
    /// The versions, sorted by dot. `clock` covers every dot. There is usually only one version.
    versions: Few<Version<V>, 1>,
    /// The parts of a value of a convergent type, sorted by dot. `clock` covers every dot.
    parts: Vec<TypedPart>,
    /// Recently coordinated requests, stored to detect retries.
    done: Done,
    /// If the key is a register, the ballots of its current state. A register always has a single version.
    accepted: Option<Box<Accepted>>,
}

impl<V> SiblingsOf<V> {
    const EMPTY: SiblingsOf<V> = SiblingsOf {
        clock: Clock::EMPTY,
        versions: Few::new(),
        parts: Vec::new(),
        done: Done::EMPTY,
        accepted: None,
    };
}

/// A sibling set that owns its values.
pub type Siblings = SiblingsOf<Bytes>;

/// Siblings whose values are borrowed from the read buffer. Most siblings are only inspected or are about to be
/// replaced, so there is no need to copy their values.
pub type SiblingsRef<'a> = SiblingsOf<&'a [u8]>;

/// An item tagged with the dot of the write that created it.
trait Dotted {
    fn dot(&self) -> Dot;
}

impl<V> Dotted for Version<V> {
    fn dot(&self) -> Dot {
        self.dot
    }
}

impl Dotted for TypedPart {
    fn dot(&self) -> Dot {
        self.dot
    }
}

/// The bytes of a value, owned or borrowed.
pub trait Value: Clone + Deref<Target = [u8]> + Into<Bytes> {}

impl<V: Clone + Deref<Target = [u8]> + Into<Bytes>> Value for V {}

impl<V: Value> Version<V> {
    fn to_owned(&self) -> Version {
        let value = self.value.clone().map(Into::into);
        Version { dot: self.dot, stamp: self.stamp, until: self.until, value }
    }
}

impl<V: Value> SiblingsOf<V> {
    /// Returns the clock that covers all known writes, including replaced ones. Clients receive this clock as their
    /// context.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the concurrent versions, including tombstones, sorted by dot.
    pub fn versions(&self) -> &[Version<V>] {
        &self.versions
    }

    /// Returns the parts of a value of a convergent type, sorted by dot.
    pub fn parts(&self) -> &[TypedPart] {
        &self.parts
    }

    /// Returns whether the key holds parts of a convergent type or the record of a deleted counter.
    pub fn is_typed(&self) -> bool {
        self.parts.iter().any(TypedPart::is_typed)
    }

    /// Returns the recent requests stored with the key.
    pub fn done(&self) -> &Done {
        &self.done
    }

    /// Returns the recent requests whose versions have not been replaced.
    pub fn standing_requests(&self) -> Done {
        let mut standing = self.done.clone();
        standing.retain(|dot| self.holds(dot));
        standing
    }

    /// Returns the siblings for a key that is absent from the replica. The replica has received every write in all
    /// series below `floor`, so any such write to this key must have been deleted.
    pub fn missing(floor: u32) -> SiblingsOf<V> {
        SiblingsOf { clock: Clock::of_floor(floor), ..SiblingsOf::EMPTY }
    }

    /// Returns siblings in which all the writes in `clock` have been replaced.
    pub fn replaced(clock: Clock) -> SiblingsOf<V> {
        SiblingsOf { clock, ..SiblingsOf::EMPTY }
    }

    /// Returns whether there is nothing to store for the key.
    pub fn is_empty(&self) -> bool {
        self.clock.is_empty()
            && self.versions.is_empty()
            && self.parts.is_empty()
            && self.done.entries().is_empty()
    }

    /// Returns whether the key has no value. Any remaining data merely records which writes have been replaced.
    pub fn is_deleted(&self) -> bool {
        self.versions.iter().all(|version| version.value.is_none())
            && self
                .parts
                .iter()
                .all(|part| matches!(part.content, PartContent::Cleared(_) | PartContent::Expires(_)))
    }

    /// Returns the time at which the latest known write to the key was coordinated.
    pub fn last_coordinated(&self) -> WallTime {
        let requests = self.done.entries().last().map(|entry| entry.stamp);
        self.last_stamp().max(requests.unwrap_or_default())
    }

    /// Records that the replica has every write in all series below `floor`. The clock then needs no entries for these
    /// writes.
    pub fn raise_floor(&mut self, floor: u32) {
        self.clock.raise_floor(floor);
    }

    /// Returns whether the siblings satisfy the type's invariants and the post-merge limits. A violation is possible
    /// only if some of the data was decoded from untrusted bytes.
    pub fn is_valid(&self) -> bool {
        self.clock.is_valid()
            && self.done.is_valid()
            && self.versions.len() <= SIBLINGS_MERGED_MAX
            && self.value_bytes() <= SIBLINGS_MERGED_BYTES_MAX
            && self.parts.iter().all(TypedPart::is_valid)
            && are_named(&self.versions, &self.clock)
            && are_named(&self.parts, &self.clock)
            && self.accepted.as_ref().is_none_or(|accepted| accepted.is_valid())
            && (self.accepted.is_none() || self.versions.len() == 1 && self.parts.is_empty())
            && (self.accepted.is_none() || register::revision(&self.clock) <= register::REVISION_MAX)
    }

    /// If the key is a register, returns the ballots of its current state.
    pub fn accepted(&self) -> Option<&Accepted> {
        self.accepted.as_deref()
    }

    /// If the key is a register, returns the ballot under which its state was last accepted.
    pub fn ballot(&self) -> Option<RegisterBallot> {
        self.accepted.as_ref().map(|accepted| accepted.ballot)
    }

    /// Returns the total size of all values and parts, in bytes. Part sizes include overhead.
    pub fn value_bytes(&self) -> usize {
        let values =
            self.versions.iter().map(|version| version.value.as_ref().map_or(0, |value| value.len()));
        values.chain(self.parts.iter().map(TypedPart::weight)).sum()
    }

    /// Returns the latest timestamp among all versions and parts.
    pub fn last_stamp(&self) -> WallTime {
        let versions = self.versions.iter().map(|version| version.stamp);
        versions.chain(self.parts.iter().map(|part| part.stamp)).max().unwrap_or_default()
    }

    /// Returns whether the key has a version with this dot.
    pub fn holds(&self, dot: Dot) -> bool {
        holds(&self.versions, dot)
    }

    /// Returns whether a later write has replaced the write `dot`.
    pub fn is_replaced(&self, dot: Dot) -> bool {
        self.clock.covers(dot) && !self.holds(dot) && !holds(&self.parts, dot)
    }

    /// Returns whether `actor` wrote a version or a part of the key.
    pub fn has_actor(&self, actor: Actor) -> bool {
        let mut dots = self.versions.iter().map(Version::dot).chain(self.parts.iter().map(TypedPart::dot));
        dots.any(|dot| dot.actor == actor)
    }

    /// Returns whether `node` may have numbered a version or a part of the key in a series below `series`. The dot of a
    /// register does not name its proposer.
    pub fn has_write_before(&self, node: NodeId, series: u32) -> bool {
        let mut dots = self.versions.iter().map(Version::dot).chain(self.parts.iter().map(TypedPart::dot));
        dots.any(|dot| (dot.actor.node == node || self.accepted.is_some()) && dot.series() < series)
    }

    /// Returns whether a node that is no replica of the key has coordinated any version or part.
    pub fn has_guest_write(&self) -> bool {
        let mut dots = self.versions.iter().map(Version::dot).chain(self.parts.iter().map(TypedPart::dot));
        dots.any(|dot| dot.actor.is_guest())
    }

    /// Returns whether a floor at `series` would cover a version, a part or the whole clock.
    pub fn has_data_before(&self, series: u32) -> bool {
        let mut dots = self.versions.iter().map(Version::dot).chain(self.parts.iter().map(TypedPart::dot));
        dots.any(|dot| dot.series() < series) || !self.is_empty() && self.clock.is_before(series)
    }

    /// Forgets the requests that `node` coordinated in series below `series`.
    pub fn forget_requests(&mut self, node: NodeId, series: u32) {
        self.done.retain(|dot| dot.actor.node != node || dot.series() >= series);
    }

    /// Returns whether merging `other` would be a no-op.
    pub fn knows<W: Value>(&self, other: &SiblingsOf<W>) -> bool {
        if self.accepted.is_some() || other.accepted.is_some() {
            return !self.yields_to(other) && other.clock.floor() <= self.clock.floor();
        }
        if self.overrules(other) {
            return true;
        }
        // If a version is present here but has already been replaced in `other`, a merge would drop it, which counts as
        // a change.
        let replaced = |dot: Dot, stands: bool| other.clock.covers(dot) && !stands;
        self.clock.descends(&other.clock)
            && !self.versions.iter().any(|version| replaced(version.dot, other.holds(version.dot)))
            && !self
                .parts
                .iter()
                .any(|part| replaced(part.dot, holds(&other.parts, part.dot) || other.has_missed(part)))
            && (self.knows_requests(other) || other.is_swept_by(self))
            && !self.is_swept_by(other)
    }

    /// Returns whether `other` shows that a sweep has removed this key along with its recent requests. Otherwise, two
    /// replicas that remove the key at different times could keep restoring each other's record of those requests.
    fn is_swept_by<W: Value>(&self, other: &SiblingsOf<W>) -> bool {
        let requests = self.done.entries().iter().map(|entry| entry.dot);
        let mut dots = requests
            .chain(self.versions.iter().map(Version::dot))
            .chain(self.parts.iter().map(TypedPart::dot));
        other.is_empty()
            && !self.done.entries().is_empty()
            && self.clock.is_before(other.clock.floor())
            && dots.all(|dot| other.clock.covers(dot))
    }

    /// Returns whether a merge would replace this register state with `other`. The state with the higher ballot wins.
    /// An empty set wins if its clock covers the other set's version: the version was deleted and its tombstone has
    /// since been removed.
    pub fn yields_to<W: Value>(&self, other: &SiblingsOf<W>) -> bool {
        match (self.ballot(), other.ballot()) {
            (Some(_), None) => {
                other.versions.is_empty() && self.versions.iter().all(|own| other.clock.covers(own.dot))
            }
            (None, Some(_)) => other.versions.iter().any(|theirs| !self.clock.covers(theirs.dot)),
            // A ballot has two revisions only if an earlier build has renumbered the state without lowering the ballot.
            (own, theirs) => {
                (own, self.versions.first().map(Version::dot))
                    < (theirs, other.versions.first().map(Version::dot))
            }
        }
    }

    /// Returns the stored data that the coordinator of `write` needs but has not seen: the clock and the parts of
    /// convergent types. Plain values are omitted because the coordinator can replace them without seeing them. Returns
    /// `None` if `write` covers everything stored here or has already been replaced here. An increment does not count
    /// as replaced merely because its actor has incremented again: the result must still include the other actors'
    /// parts.
    pub fn beside(&self, write: &Siblings) -> Option<Siblings> {
        if self.accepted.is_some() || write.accepted.is_some() || self.has_replaced_request_of(write) {
            return None;
        }
        // The record of a deleted counter outlives the write that replaces the rest.
        let parts = write.parts.iter().filter(|part| !part.is_record());
        let own = write.versions.iter().map(Version::dot).chain(parts.map(TypedPart::dot));
        let is_continued = |dot: Dot| {
            let mut counts = self.parts.iter().filter(|part| matches!(part.content, PartContent::Counted(_)));
            write.versions.is_empty() && counts.any(|part| part.dot.actor == dot.actor)
        };
        let stands = |dot: Dot| self.holds(dot) || holds(&self.parts, dot) || is_continued(dot);
        let mut unknown = self.versions.iter().map(Version::dot).chain(self.parts.iter().map(TypedPart::dot));
        if !unknown.any(|dot| !write.clock.covers(dot)) && !self.has_attempt_missed_by(write) {
            return None;
        }
        if own.clone().next().is_some() && own.clone().all(|dot| self.clock.covers(dot) && !stands(dot)) {
            return self.missed_by_delete(write);
        }
        let (clock, parts) = (self.clock.clone(), self.parts.clone());
        Some(Siblings { clock, parts, versions: self.tombstones_for(write), ..Siblings::EMPTY })
    }

    /// Returns the tombstones if `write` increments a plain value that has been deleted here, and nothing otherwise.
    fn tombstones_for(&self, write: &Siblings) -> Few<Version, 1> {
        let counts = |part: &TypedPart| matches!(part.content, PartContent::Counted(_));
        let is_wanted = write.versions.iter().any(|version| version.value.is_some())
            && write.parts.iter().any(counts)
            && self.versions.iter().all(|version| version.value.is_none());
        self.versions.iter().filter(|_| is_wanted).map(Version::to_owned).collect()
    }

    /// Returns whether a later write has replaced another attempt at the request behind the plain `write`, or has
    /// followed it. That attempt may have been acknowledged before the later write began, so a second round must
    /// not undo the later write.
    fn has_replaced_request_of(&self, write: &Siblings) -> bool {
        let [version] = &write.versions[..] else { return false };
        let Some(own) = write.done.entries().iter().find(|entry| entry.dot == version.dot) else {
            return false;
        };
        let attempts = self.done.entries().iter().filter(|entry| entry.id == own.id);
        let mut others = attempts.filter(|entry| !write.clock.covers(entry.dot)).peekable();
        let is_followed = |other: WallTime| other < self.last_stamp();
        // Without its second round, a retry would be acknowledged and yet leave a key with two types.
        let is_mixed =
            version.value.is_some() && self.parts.iter().any(|it| it.is_typed() && !it.is_record());
        let is_over = |other: &Entry| {
            is_followed(other.stamp) || self.is_replaced(other.dot) && (other.stamp > own.stamp || !is_mixed)
        };
        others.peek().is_some() && others.all(is_over)
    }

    /// Like [`SiblingsOf::beside`], but for a `write` that has been replaced here. If it is a delete, an edit may have
    /// dropped its tombstone without replacing the older data that the delete has missed. Returns only that data.
    fn missed_by_delete(&self, write: &Siblings) -> Option<Siblings> {
        let [Version { value: None, stamp, .. }] = write.versions[..] else { return None };
        let versions = self.versions.iter().map(|version| (version.dot, version.stamp));
        // A later total may include a count that the delete has missed, and the two cannot be separated.
        let is_later_total = |part: &TypedPart| part.is_of_counter() && part.stamp > stamp;
        if versions.clone().any(|(_, at)| at >= stamp) || self.parts.iter().any(is_later_total) {
            return None;
        }
        let parts = self.parts.iter().filter(|part| !part.is_record()).map(|part| (part.dot, part.stamp));
        let mut clock = Clock::EMPTY;
        for (dot, _) in versions.chain(parts).filter(|&(dot, at)| at < stamp && !write.clock.covers(dot)) {
            match self.clock.contiguous(dot.actor) >= dot.counter {
                true => clock.claim(dot),
                false => clock.record(dot),
            }
        }
        let parts = self.parts.iter().filter(|part| clock.covers(part.dot)).cloned().collect();
        (!clock.is_empty()).then_some(Siblings { clock, parts, ..Siblings::EMPTY })
    }

    /// Returns whether `write` has missed an attempt at a recent request. That attempt may have been dropped here as a
    /// duplicate, but the context of a plain write still has to cover it.
    fn has_attempt_missed_by(&self, write: &Siblings) -> bool {
        // The siblings of a retry may include later writes, which a second round would replace.
        write.versions.len() == 1
            && write.parts.iter().all(TypedPart::is_record)
            && !write.clock.descends(&self.clock)
            && self.done.entries().iter().any(|entry| !write.clock.covers(entry.dot))
    }

    /// Like [`SiblingsOf::beside`], but for the plain write `dot`, which has already been merged here. Returns `None`
    /// unless all other data is older, because a later write may have built on this one.
    pub fn missed_by(&self, dot: Dot) -> Option<Siblings> {
        let own = self.versions.iter().find(|version| version.dot == dot)?;
        let versions = self.versions.iter().filter(|other| other.dot != dot).map(|other| other.stamp);
        let latest = versions
            .chain(self.parts.iter().filter(|part| !part.is_record()).map(|part| part.stamp))
            .max()?;
        (latest < own.stamp).then(|| Siblings {
            clock: self.clock.clone(),
            parts: self.parts.clone(),
            ..Siblings::EMPTY
        })
    }

    /// Returns an owned copy of the siblings.
    pub fn to_owned(&self) -> Siblings {
        let versions = self.versions.iter().map(Version::to_owned).collect();
        let (clock, parts, done) = (self.clock.clone(), self.parts.clone(), self.done.clone());
        Siblings { clock, versions, parts, done, accepted: self.accepted.clone() }
    }

    /// Returns the siblings that result from a write, along with the write's dot. `context` is the clock that the
    /// client sent with the write; if it is `None`, the write replaces every value stored here.
    ///
    /// The new version replaces the versions covered by `context` and becomes a sibling of the rest. The key's clock
    /// absorbs the context, because the write supersedes everything that the client saw, including writes that this
    /// replica never received. A write that replaces a counter leaves a record of the counter's totals (see
    /// [`counter`](crate::causal::types::counter)). The coordinator must therefore have seen everything that the
    /// context covers if the key might hold a counter.
    pub fn after_put(&self, write: Write, context: Option<&Clock>, value: Option<Bytes>) -> (Siblings, Dot) {
        let replaced = match context {
            // Without a request ID, a retry cannot be detected, so there is nothing to record.
            Some(_) if write.id.is_none() => Replaced::Nothing,
            Some(context) => Replaced::Seen(checksum(0, &codec::encode(context))),
            None if self.versions.is_empty() && self.parts.is_empty() => Replaced::Nothing,
            None => Replaced::Held,
        };
        self.after_replacing(write, context, replaced, value)
    }

    /// Applies a write that replaces everything covered by `context`. Returns the resulting siblings and the write's
    /// dot.
    pub fn after_replacing(
        &self,
        write: Write,
        context: Option<&Clock>,
        replaced: Replaced,
        value: Option<Bytes>,
    ) -> (Siblings, Dot) {
        // Without a context, the write replaces every value stored here.
        let covers = |dot: Dot| context.is_none_or(|seen| seen.covers(dot));
        let goes = |part: &&TypedPart| covers(part.dot) && !part.is_record();
        let gone = by_field(self.parts.iter().filter(goes).cloned());
        let stay = self.versions.iter().filter(|version| !covers(version.dot));
        let mut next = Siblings {
            clock: self.clock.clone(),
            versions: stay.map(Version::to_owned).collect(),
            parts: self.parts.iter().filter(|part| !goes(part)).cloned().collect(),
            done: self.done.clone(),
            accepted: self.accepted.clone(),
        };
        if let Some(seen) = context {
            next.clock.join(seen);
        }
        for (field, parts) in &gone {
            next.leave_cleared(write, field, parts);
        }
        next.drop_superseded_records();
        let dot = next.number(write);
        let at = next.versions.partition_point(|version| version.dot < dot);
        next.versions.insert(at, Version { dot, stamp: write.stamp, until: None, value });
        next.remember(write, dot, 1, replaced);
        debug_assert!(next.versions.iter().all(|version| next.clock.covers(version.dot)));
        (next, dot)
    }
}

impl Siblings {
    /// Marks the siblings as a register state accepted under these ballots.
    pub fn accept(&mut self, accepted: Accepted) {
        self.accepted = Some(Box::new(accepted));
    }

    /// Returns a copy that uses `clock` and has every dot mapped through `change`. Writes that end up with the same dot
    /// are kept only once.
    pub(in crate::causal) fn with_dots(&self, clock: Clock, change: impl Fn(Dot) -> Dot) -> Siblings {
        let versions =
            self.versions.iter().map(|version| Version { dot: change(version.dot), ..version.clone() });
        let parts = self.parts.iter().map(|part| part.with_dots(&change));
        let (versions, parts) = (by_dot(versions).collect(), by_dot(parts).collect());
        Siblings {
            clock,
            versions,
            parts,
            done: self.done.with_dots(&change),
            accepted: self.accepted.clone(),
        }
    }

    /// Merges a report from [`SiblingsOf::beside`] but keeps the plain values, because such a report omits them.
    /// Only a report with tombstones proves that its replica has no such value.
    pub(in crate::causal) fn join_parts(&mut self, reported: &Siblings) {
        let versions = self.versions.clone();
        self.join(reported);
        if reported.versions.is_empty() {
            self.versions = versions;
        }
    }

    /// Replaces an actor's counter part with `earlier`, which must be an earlier part by the same actor.
    pub(in crate::causal) fn rewind(&mut self, earlier: &TypedPart) {
        let is_successor = |part: &&mut TypedPart| {
            matches!(part.content, PartContent::Counted(_))
                && (part.dot.actor, &part.field) == (earlier.dot.actor, &earlier.field)
        };
        if let Some(part) = self.parts.iter_mut().find(is_successor) {
            *part = earlier.clone();
        }
    }

    /// Returns the version with the latest stamp, which may be a tombstone. Ties go to the largest dot, so every
    /// replica chooses the same version.
    pub fn last_written(&self) -> Option<&Version> {
        self.versions.iter().max_by_key(|version| (version.stamp, version.dot))
    }

    /// Returns whether `version` duplicates another version, which happens when two coordinators process the same
    /// request.
    pub fn is_twin(&self, version: &Version) -> bool {
        self.done.is_twin(version.dot, |dot| self.holds(dot))
    }

    /// Applies a write by `actor` and returns its dot. `context` is the clock that the client sent with the write.
    pub fn write(&mut self, actor: Actor, context: &Clock, stamp: WallTime, value: Option<Bytes>) -> Dot {
        self.put(Write { actor, above: 0, stamp, id: None }, Some(context), value)
    }

    /// Applies a write in place and returns its dot; see [`SiblingsOf::after_put`].
    pub fn put(&mut self, write: Write, context: Option<&Clock>, value: Option<Bytes>) -> Dot {
        let (next, dot) = self.after_put(write, context, value);
        *self = next;
        dot
    }

    /// Allocates and returns the next dot for the write's actor, and adds the dot to the clock.
    pub(in crate::causal) fn number(&mut self, write: Write) -> Dot {
        let dot = self.clock.next_dot(write.actor, write.above);
        self.clock.claim(dot);
        dot
    }

    /// Records the request that produced a write, along with the request's last dot and dot count.
    pub(in crate::causal) fn remember(&mut self, write: Write, dot: Dot, dots: u64, replaced: Replaced) {
        if let Some(id) = write.id {
            let before = dots.saturating_sub(1);
            self.done.note(Entry { stamp: write.stamp, dot, id, before, replaced });
        }
        self.drop_replaced();
    }

    /// Drops the results of all attempts at a request once any of those results has been replaced. Otherwise, a first
    /// attempt that survived only on an isolated replica could reappear long after a later attempt was acknowledged and
    /// replaced.
    ///
    /// Counter parts are kept because each holds its actor's running total. An increment that was applied twice is
    /// detected by its request ID ([`counter`](crate::causal::types::counter)).
    fn drop_replaced(&mut self) {
        self.drop_attempts(self.done.doomed(|dot| self.is_replaced(dot)));
    }

    /// Records the `requests` whose versions a write has just replaced, although this replica may never have held them.
    /// Other attempts at these requests are dropped too.
    pub fn note_overwritten(&mut self, requests: &Done, now: WallTime) {
        // A forged stamp in the far future would get all later requests evicted at once.
        let known =
            self.done.entries().last().map_or(0, |last| last.stamp.0.saturating_add(STAMP_STEP_MAX.0));
        let latest = WallTime(now.0.saturating_add(STAMP_LEAD_MAX.0).max(known));
        requests
            .entries()
            .iter()
            .filter(|entry| entry.stamp <= latest)
            .for_each(|&entry| self.done.add(entry));
        self.drop_replaced();
    }

    /// Drops the results of the requests for which `other` has replaced another attempt.
    pub fn drop_retried(&mut self, other: &Siblings) {
        let mut done = self.done.clone();
        done.merge(&other.done, &[]);
        self.drop_attempts(done.doomed(|dot| other.is_replaced(dot) && !self.clock.covers(dot)));
    }

    fn drop_attempts(&mut self, mut doomed: Vec<Dot>) {
        if doomed.is_empty() {
            return;
        }
        doomed.sort_unstable();
        let is_doomed = |dot: Dot| doomed.binary_search(&dot).is_ok();
        self.versions.retain(|version| !is_doomed(version.dot));
        self.parts.retain(|part| part.is_of_counter() || !is_doomed(part.dot));
    }

    /// Removes and returns the parts for which `meant` returns true.
    pub(in crate::causal) fn extract(&mut self, meant: impl Fn(&TypedPart) -> bool) -> Vec<TypedPart> {
        self.parts.extract_if(.., |part| meant(part)).collect()
    }

    pub(in crate::causal) fn insert(&mut self, part: TypedPart) {
        let at = self.parts.partition_point(|held| held.dot < part.dot);
        self.parts.insert(at, part);
    }

    pub(in crate::causal) fn insert_all(&mut self, mut parts: Vec<TypedPart>) {
        if !parts.is_empty() {
            parts.append(&mut self.parts);
            parts.order_by_key(|part| part.dot);
            self.parts = parts;
        }
    }

    /// Adds a part under a new dot and returns the dot.
    pub(in crate::causal) fn leave(
        &mut self,
        write: Write,
        field: &Option<Bytes>,
        content: PartContent,
    ) -> Dot {
        let dot = self.number(write);
        self.insert(TypedPart { dot, stamp: write.stamp, field: field.clone(), content });
        dot
    }

    /// Drops the tombstones. If the key is still empty, those that record its expiry stay, for the sake of late edits.
    pub(in crate::causal) fn drop_tombstones(&mut self) {
        let is_empty = !self.has_live_parts() && self.assigned().is_none();
        self.versions.retain(|version| version.value.is_some() || is_empty && version.until.is_some());
    }

    pub(in crate::causal) fn drop_versions(&mut self, meant: impl Fn(Dot) -> bool) {
        self.versions.retain(|version| !meant(version.dot));
    }

    pub(in crate::causal) fn version_mut(&mut self, dot: Dot) -> Option<&mut Version> {
        self.versions.iter_mut().find(|version| version.dot == dot)
    }

    /// Merges in another replica's siblings and returns whether anything changed.
    pub fn merge(&mut self, other: &Siblings) -> bool {
        let is_news = !self.knows(other);
        if is_news {
            self.join(other);
        }
        is_news
    }

    /// Merges `other` without first checking whether the merge would change anything.
    pub fn join<W: Value>(&mut self, other: &SiblingsOf<W>) {
        if self.accepted.is_some() || other.accepted.is_some() {
            let floor = self.clock.floor().max(other.clock.floor());
            if self.yields_to(other) {
                *self = other.to_owned();
            }
            return self.raise_floor(floor);
        }
        if self.overrules(other) {
            return;
        }
        if other.overrules(self) {
            *self = other.to_owned();
            return;
        }
        if self.is_swept_by(other) {
            self.done = Done::EMPTY;
        } else if !other.is_swept_by(self) {
            let late: Vec<Dot> = self.missed_attempts(other).chain(other.missed_attempts(self)).collect();
            self.done.merge(&other.done, &late);
        }
        self.versions.retain(|version| stays(version.dot, &other.versions, &other.clock));
        self.versions.extend(news(&other.versions, &self.clock).map(Version::to_owned));
        self.versions.order_by_key(Version::dot);
        let late: Vec<TypedPart> = other.parts.iter().filter(|part| self.has_missed(part)).cloned().collect();
        let mut theirs = other.parts.as_slice();
        self.parts.retain(|part| {
            stays(part.dot, seek(&mut theirs, part.dot), &other.clock) || other.has_missed(part)
        });
        self.parts.extend(late);
        self.parts.extend(news(&other.parts, &self.clock).cloned());
        self.parts.order_by_key(TypedPart::dot);
        self.clock.join(&other.clock);
        self.drop_replaced();
    }
}

pub(super) fn by_field(parts: impl Iterator<Item = TypedPart>) -> SortedMap<Option<Bytes>, Vec<TypedPart>> {
    let mut fields: SortedMap<_, Vec<_>> = SortedMap::new();
    parts.for_each(|part| fields.entry(part.field.clone()).or_default().push(part));
    fields
}

fn by_dot<T: Dotted>(all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    all.map(|one| (one.dot(), one)).collect::<SortedMap<_, _>>().into_values()
}

fn holds<T: Dotted>(all: &[T], dot: Dot) -> bool {
    all.binary_search_by_key(&dot, T::dot).is_ok()
}

/// Skips the items before `dot` and returns the next one, if any. For ascending dots, this saves a search per dot.
fn seek<'a, T: Dotted>(rest: &mut &'a [T], dot: Dot) -> &'a [T] {
    *rest = &rest[rest.iter().take_while(|one| one.dot() < dot).count()..];
    rest.get(..1).unwrap_or_default()
}

/// Returns whether the dots are strictly ascending and covered by the clock.
fn are_named<T: Dotted>(all: &[T], clock: &Clock) -> bool {
    all.windows(2).all(|pair| pair[0].dot() < pair[1].dot())
        && all.iter().all(|one| one.dot().counter > 0 && clock.covers(one.dot()))
}

/// Returns whether a version survives a merge. A version survives if the other replica also has it or has not seen the
/// write that created it.
fn stays<T: Dotted>(dot: Dot, theirs: &[T], their_clock: &Clock) -> bool {
    holds(theirs, dot) || !their_clock.covers(dot)
}

/// Returns the other replica's versions that this replica has not seen.
fn news<'a, T: Dotted>(theirs: &'a [T], our_clock: &Clock) -> impl Iterator<Item = &'a T> {
    theirs.iter().filter(|one| !our_clock.covers(one.dot()))
}

mod late;
#[cfg(test)]
mod tests;
