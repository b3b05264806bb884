//! [`Done`]: a key's recent requests, stored so that any coordinator can recognise a retry.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::RequestId;
use crate::base::limits::{DONE_MAX, EDITS_MAX};
use crate::base::time::WallTime;
use crate::causal::dot::Dot;

/// A request that a node has coordinated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Entry {
    /// The write's timestamp, or a later time; see [`Done::note`].
    pub stamp: WallTime,
    /// The request's last dot. A request has one dot per edit, in edit order.
    pub dot: Dot,
    pub id: RequestId,
    /// The number of dots that the request used before its last dot.
    pub before: u64,
    pub replaced: Replaced,
}

/// The versions that a write replaced when it was coordinated. If two nodes coordinate the same request, their writes
/// may replace different versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Replaced {
    Nothing,
    /// The versions that the client's context covers. They are the same on every coordinator. The payload is a checksum
    /// of the context, or zero for an `EXPIRE` that found no key.
    Seen(u64),
    /// All versions that the coordinator had stored at the time.
    Held,
    /// The only version of a register. A client that retries the request receives the same result.
    Only {
        result: i64,
    },
}

impl Entry {
    /// Returns whether this attempt must be dropped because `other`, another attempt at the same request, has been
    /// replaced.
    ///
    /// This attempt must be kept if it replaced a version that `other` did not: the write that replaced `other` did not
    /// cover that version, so this attempt is the version's only remaining successor. The attempt must also be kept if
    /// the client retried with a *new* context, because the client may have seen the result of its first attempt, in
    /// which case the second attempt replaced the first.
    fn goes_with(&self, other: &Entry) -> bool {
        match (self.replaced, other.replaced) {
            (Replaced::Nothing, Replaced::Nothing | Replaced::Held) => true,
            (Replaced::Seen(own), Replaced::Seen(others)) => own == others,
            _ => false,
        }
    }

    /// Returns the request's dots in reverse order.
    fn dots(&self) -> impl Iterator<Item = Dot> {
        let Dot { actor, counter } = self.dot;
        // In an entry decoded from untrusted bytes, `before` can have any value, so it is clamped here.
        let count = self.before.min(EDITS_MAX as u64);
        (0..=count).map_while(move |back| Some(Dot { actor, counter: counter.checked_sub(back)? }))
    }
}

/// The most recent requests for a key, sorted by stamp. Only requests that carry an ID are stored. A merge keeps the
/// newest entries from both lists, up to a fixed limit. Merging is commutative, associative and idempotent, so all
/// replicas evict the same entries.
///
/// If a client retries a request whose entry has been evicted, the request is coordinated again as a new write that is
/// concurrent with any write that replaced the first attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Done(Vec<Entry>);

impl Done {
    pub const EMPTY: Done = Done(Vec::new());

    pub fn entries(&self) -> &[Entry] {
        &self.0
    }

    /// Returns the dot and result of the register change made by request `id`.
    pub fn find_change(&self, id: RequestId) -> Option<(Dot, i64)> {
        self.0.iter().filter(|entry| entry.id == id).find_map(|entry| match entry.replaced {
            Replaced::Only { result } => Some((entry.dot, result)),
            _ => None,
        })
    }

    /// Returns the dot of the write made by request `id`. If several coordinators processed the request, returns the
    /// smallest dot.
    pub fn find(&self, id: RequestId) -> Option<Dot> {
        self.0.iter().filter(|entry| entry.id == id).map(|entry| entry.dot).min()
    }

    /// Returns whether the write with this `dot` is a duplicate: that is, whether `shown` returns true for a smaller
    /// dot from another attempt at the same request.
    pub fn is_twin(&self, dot: Dot, shown: impl Fn(Dot) -> bool) -> bool {
        let Some(own) = self.0.iter().find(|entry| entry.dot == dot) else { return false };
        self.0.iter().any(|entry| entry.id == own.id && entry.dot < dot && shown(entry.dot))
    }

    /// Returns the dots of the writes that must be dropped because another attempt at the same request was replaced. A
    /// write that replaces one attempt is meant to replace all of them.
    ///
    /// The set of writes to drop grows monotonically as more writes are seen and replaced, and dropping one write never
    /// causes another to be dropped. Dropping writes after every merge therefore keeps merges commutative, associative
    /// and idempotent, as long as no entry is evicted. After an eviction, whether an attempt's result is dropped may
    /// depend on merge order. Replicas still converge, because a version dropped by one replica disappears from all the
    /// others.
    pub fn doomed(&self, is_replaced: impl Fn(Dot) -> bool) -> Vec<Dot> {
        let mut doomed = Vec::new();
        for (at, one) in self.0.iter().enumerate() {
            for two in self.0[at + 1..].iter().filter(|two| two.id == one.id) {
                for (entry, other) in [(one, two), (two, one)] {
                    if entry.goes_with(other) {
                        let pairs = entry.dots().zip(other.dots());
                        doomed.extend(pairs.filter(|(_, twin)| is_replaced(*twin)).map(|(own, _)| own));
                    }
                }
            }
        }
        doomed
    }

    /// Adds an entry for a request that this node has just coordinated. The new entry becomes the newest in the list.
    ///
    /// The entry takes the write's stamp, bumped above every stamp in the list if necessary. Without this bump, a node
    /// with a fast clock could leave entries stamped hours in the future, and every new entry would sort before those
    /// entries and be evicted immediately. (A peer that forges a stamp near 2^64 can still cause this problem. From
    /// then on, all new stamps for the affected key are equal, and entries are ordered by dot.)
    pub fn note(&mut self, entry: Entry) {
        let above = self.0.last().map_or(0, |last| last.stamp.0.saturating_add(1));
        self.add(Entry { stamp: entry.stamp.max(WallTime(above)), ..entry });
    }

    pub(super) fn add(&mut self, entry: Entry) {
        if let Err(at) = self.0.binary_search(&entry) {
            self.0.insert(at, entry);
        }
        self.0.drain(..self.0.len().saturating_sub(DONE_MAX));
    }

    /// Returns a copy with every dot mapped through `change`.
    pub(super) fn with_dots(&self, change: impl Fn(Dot) -> Dot) -> Done {
        let mut next = Done::EMPTY;
        self.0.iter().for_each(|entry| next.add(Entry { dot: change(entry.dot), ..*entry }));
        next
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(Dot) -> bool) {
        self.0.retain(|entry| keeps(entry.dot));
    }

    /// Merges `other`, and leaves out the entries with the `omitted` dots.
    pub(super) fn merge(&mut self, other: &Done, omitted: &[Dot]) {
        self.retain(|dot| !omitted.contains(&dot));
        other.0.iter().filter(|entry| !omitted.contains(&entry.dot)).for_each(|&entry| self.add(entry));
    }

    /// Returns whether merging `other` would be a no-op, apart from the entries that are left out.
    pub(super) fn knows(&self, other: &Done, is_omitted: impl Fn(Dot) -> bool) -> bool {
        let oldest = self.0.first().filter(|_| self.0.len() == DONE_MAX);
        other.0.iter().all(|entry| {
            self.0.binary_search(entry).is_ok()
                || oldest.is_some_and(|oldest| entry < oldest)
                || is_omitted(entry.dot)
        })
    }

    pub fn is_valid(&self) -> bool {
        self.0.len() <= DONE_MAX
            && self.0.windows(2).all(|pair| pair[0] < pair[1])
            && self.0.iter().all(|entry| entry.before < entry.dot.counter.min(EDITS_MAX as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::causal::dot::Actor;

    fn entry(stamp: u64, node: u64, number: u64) -> Entry {
        let dot = Dot { actor: Actor { node: NodeId(node), epoch: 0 }, counter: number + 1 };
        let id = RequestId { client: 1, number };
        Entry { stamp: WallTime(stamp), dot, id, before: 0, replaced: Replaced::Nothing }
    }

    /// Regression: after a node filled the request list while its clock was 100 minutes fast, every later request was
    /// evicted as soon as it completed.
    #[test]
    fn requests_are_remembered_after_a_clock_runs_ahead() {
        let mut done = Done::default();
        let ahead = 1 << 50;
        (0..DONE_MAX as u64).for_each(|number| done.note(entry(ahead + number, 1, number)));
        for number in 1000..1000 + 2 * DONE_MAX as u64 {
            done.note(entry(number, 2, number));
            assert!(done.find(RequestId { client: 1, number }).is_some() && done.is_valid());
        }
        assert_eq!(
            done.find(RequestId { client: 1, number: 1000 }),
            None,
            "the oldest entry should be evicted first"
        );
    }

    #[test]
    fn an_entry_keeps_its_stamp_unless_the_list_has_a_later_one() {
        let mut done = Done::default();
        (0..).zip([100, 7, 200]).for_each(|(number, stamp)| done.note(entry(stamp, 1, number)));
        assert!(done.0.iter().map(|entry| entry.stamp.0).eq([100, 101, 200]));
    }

    #[test]
    fn requests_are_remembered_even_after_stamps_reach_the_maximum() {
        let mut done = Done::default();
        (0..DONE_MAX as u64).for_each(|number| done.note(entry(u64::MAX, 1, number)));
        done.note(entry(7, 2, 1000));
        assert!(done.is_valid() && done.find(RequestId { client: 1, number: 1000 }).is_some());
    }

    #[test]
    fn an_entry_that_claims_too_many_dots_is_invalid_but_harmless() {
        let mut done = Done::default();
        for node in [1, 2] {
            done.note(Entry { before: u64::MAX, ..entry(0, node, 3) });
        }
        assert!(!done.is_valid());
        assert!(done.doomed(|_| true).len() <= 2 * (EDITS_MAX + 1));
    }

    #[test]
    fn a_valid_list_is_both_short_and_sorted() {
        let list = |count| Done((0..count as u64).map(|number| entry(number, 1, number)).collect());
        assert!(list(DONE_MAX).is_valid() && !list(DONE_MAX + 1).is_valid());
        assert!(!Done([entry(2, 1, 2), entry(1, 1, 1)].into()).is_valid());
    }
}
