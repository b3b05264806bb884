//! [`HintIndex`]: an index of the hints stored on this node. It also tracks the hand-offs in progress. The hints
//! themselves live in the storage engine, and the index is rebuilt from them at startup.

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::invariant::{Broken, holds};
use crate::base::limits::BATCH_BYTES;
use crate::base::time::WallTime;
use crate::repair::refetch::Place;
use crate::ring::token::slot_of;

/// The initial limit on the number of hints in flight across all targets. The limit avoids overloading a node that has
/// just come back online.
pub const WINDOW: usize = 16;
/// The maximum window size. The window limits the number of hints in flight.
pub const WINDOW_MAX: usize = 64;
/// The number of targets up to which a lookup in each of their queues is cheaper than one by place.
const FEW_TARGETS: usize = 2;

/// The `since` value for a hint that must never be dropped because it may be the only copy of an acknowledged write.
pub const LASTING: WallTime = WallTime(u64::MAX);

/// Returns how much a hint for `key` counts towards `hints_max`. The index holds every key in memory.
pub fn weight_of(key: &[u8]) -> usize {
    1 + key.len() / 128
}

/// An index of all hints by target and key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HintIndex {
    targets: BTreeMap<NodeId, Queue>,
    /// The keyspace positions of all hinted keys, used when listing keys.
    places: BTreeSet<Place>,
    /// All hints, oldest first.
    by_age: BTreeSet<(WallTime, NodeId, Bytes)>,
    bytes: usize,
    weight: usize,
    next_version: u64,
    /// The maximum number of hints in flight. This limit is split evenly among the targets, with a minimum of one per
    /// target.
    window: usize,
}

/// The hints for one target.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TargetHints {
    pub target: NodeId,
    pub hints: usize,
    /// The number of hints in flight to this target.
    pub in_flight: usize,
    /// The first hinted key, in sort order.
    pub first: Bytes,
}

impl Hash for HintIndex {
    /// Omits `places` and `weight` from the hash, because they can be derived from the other fields.
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.targets, &self.by_age, self.bytes, self.next_version, self.window).hash(state);
    }
}

impl Default for HintIndex {
    fn default() -> HintIndex {
        HintIndex {
            targets: BTreeMap::new(),
            places: BTreeSet::new(),
            by_age: BTreeSet::new(),
            bytes: 0,
            weight: 0,
            next_version: 0,
            window: WINDOW,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Queue {
    hints: BTreeMap<Bytes, Hint>,
    in_flight: usize,
    /// For each slot, the number of hints that [requests need](Hint::is_needed), if there are any.
    needed: BTreeMap<Slot, u32>,
    /// The key of the most recently sent hint. The search for the next hint starts after this key, so that a repeatedly
    /// failing hint does not block the others.
    cursor: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Hint {
    bytes: usize,
    /// When the hint's oldest write was stored, or [`LASTING`].
    since: WallTime,
    /// Whether requests must see the hint: a quorum may have counted it, or no replica may have its write.
    is_needed: bool,
    /// A version number that changes whenever a write is added to the hint.
    version: u64,
    /// A lower bound on the versions whose writes the target has not stored yet.
    undelivered: u64,
    /// The version currently being handed off, if any. A newer version waits until the hand-off completes, so that a
    /// hot key counts only once towards the window.
    sent: Option<u64>,
}

impl HintIndex {
    pub(crate) fn len(&self) -> usize {
        self.by_age.len()
    }

    /// Returns the total size of all hints, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the total [weight](weight_of) of all hints.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Adds or updates a hint whose size is now `bytes` and whose oldest write was stored at `since`.
    pub fn insert(&mut self, target: NodeId, key: Bytes, bytes: usize, since: WallTime) {
        let before = self.take(target, &key);
        self.next_version += 1;
        let sent = before.and_then(|before| before.sent);
        let undelivered = before.map_or(self.next_version, |before| before.undelivered);
        self.bytes += bytes;
        self.weight += weight_of(&key);
        self.by_age.insert((since, target, key.clone()));
        let slot = slot_of(&key);
        self.places.insert((slot, key.clone()));
        let is_needed = since == LASTING || before.is_some_and(|before| before.is_needed);
        let hint = Hint { bytes, since, is_needed, version: self.next_version, undelivered, sent };
        let queue = self.targets.entry(target).or_default();
        queue.hints.insert(key, hint);
        queue.in_flight += usize::from(sent.is_some());
        if is_needed {
            *queue.needed.entry(slot).or_default() += 1;
        }
    }

    /// Records that requests need a hint even if it is not [lasting](LASTING).
    pub fn mark_needed(&mut self, target: NodeId, key: &[u8]) {
        if let Some(queue) = self.targets.get_mut(&target)
            && let Some(hint) = queue.hints.get_mut(key)
            && !core::mem::replace(&mut hint.is_needed, true)
        {
            *queue.needed.entry(slot_of(key)).or_default() += 1;
        }
    }

    /// Returns whether there is a hint for `target` and `key`.
    pub fn has(&self, target: NodeId, key: &[u8]) -> bool {
        self.targets.get(&target).is_some_and(|queue| queue.hints.contains_key(key))
    }

    /// Returns whether there is a [lasting](LASTING) hint for `key`.
    pub fn lasts(&self, key: &[u8]) -> bool {
        self.of_key(key).any(|(_, hint)| hint.since == LASTING)
    }

    /// Returns the hints for `key` with their targets. While a zone is down, there are too many targets to try each one
    /// for every request.
    fn of_key(&self, key: &[u8]) -> impl Iterator<Item = (NodeId, &Hint)> {
        let may_have =
            self.targets.len() <= FEW_TARGETS || self.places.contains(&(slot_of(key), Bytes::new(key)));
        let queues = may_have.then_some(&self.targets).into_iter().flatten();
        queues.filter_map(|(&target, queue)| Some((target, queue.hints.get(key)?)))
    }

    /// Returns whether requests need the hint for `target` and `key`.
    pub fn is_needed(&self, target: NodeId, key: &[u8]) -> bool {
        self.targets.get(&target).and_then(|queue| queue.hints.get(key)).is_some_and(|hint| hint.is_needed)
    }

    /// Returns the slots in which requests need a hint for `target`.
    pub fn needed_slots(&self, target: NodeId) -> impl Iterator<Item = Slot> {
        self.targets.get(&target).into_iter().flat_map(|queue| queue.needed.keys().copied())
    }

    /// Removes a hint. Returns false if the hint did not exist.
    pub fn remove(&mut self, target: NodeId, key: &Bytes) -> bool {
        self.take(target, key).is_some()
    }

    fn take(&mut self, target: NodeId, key: &Bytes) -> Option<Hint> {
        let queue = self.targets.get_mut(&target)?;
        let hint = queue.hints.remove(key)?;
        self.bytes -= hint.bytes;
        self.weight -= weight_of(key);
        queue.in_flight -= usize::from(hint.sent.is_some());
        if hint.is_needed
            && let Entry::Occupied(mut count) = queue.needed.entry(slot_of(key))
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        if queue.hints.is_empty() {
            self.targets.remove(&target);
        }
        let was_there = self.by_age.remove(&(hint.since, target, key.clone()));
        assert!(was_there, "every hint should be in the age index");
        if !self.keeps(key) {
            self.places.remove(&(slot_of(key), key.clone()));
        }
        Some(hint)
    }

    /// Returns the oldest hint, provided that its oldest write was stored before `limit`.
    pub fn older_than(&self, limit: WallTime) -> Option<(NodeId, Bytes)> {
        let (since, target, key) = self.by_age.first()?;
        (*since < limit).then(|| (*target, key.clone()))
    }

    /// Adapts the window to the load. Call this method periodically. If client requests have slowed down since the last
    /// call, the window is halved; otherwise, it grows by one, up to `max`. This scheme resembles TCP congestion
    /// control (Chiu and Jain, 1989) and gives clients priority over hints.
    pub fn adapt(&mut self, clients_suffer: bool, max: usize) {
        self.window = if clients_suffer { self.window / 2 } else { self.window + 1 };
        self.window = self.window.clamp(1, max.clamp(1, WINDOW_MAX));
    }

    /// Returns whether the window cannot shrink any further.
    pub fn is_slowest(&self) -> bool {
        self.window <= 1
    }

    /// Returns the targets of all pending hints.
    pub fn targets(&self) -> Vec<NodeId> {
        self.targets.keys().copied().collect()
    }

    /// Checks the index's invariants.
    pub fn invariants(&self) -> Result<(), Broken> {
        let mut hints = 0;
        for queue in self.targets.values() {
            let bound = queue.hints.len().min(WINDOW_MAX);
            holds(!queue.hints.is_empty(), "every target has hints")?;
            holds(queue.in_flight <= bound, "the number of hints in flight is within the window")?;
            hints += queue.hints.len();
        }
        holds(self.len() == hints, "every hint is in the age index exactly once")?;
        holds(
            self.places.is_empty() == self.targets.is_empty() && self.places.len() <= hints,
            "every place belongs to a hint",
        )?;
        holds(
            self.targets.is_empty() == (self.bytes == 0),
            "the total size is zero if and only if there are no hints",
        )
    }

    /// Returns a per-target summary of the hints.
    pub fn kept(&self) -> impl Iterator<Item = TargetHints> {
        self.targets.iter().filter_map(|(&target, Queue { hints, in_flight, .. })| {
            let first = hints.keys().next()?.clone();
            Some(TargetHints { target, hints: hints.len(), in_flight: *in_flight, first })
        })
    }

    /// Returns whether a hint for `key` is pending for any target.
    pub fn keeps(&self, key: &[u8]) -> bool {
        self.targets.values().any(|queue| queue.hints.contains_key(key))
    }

    /// Returns the keyspace positions of the hinted keys between `from` (inclusive) and `to` (exclusive).
    pub fn places(&self, from: &Place, to: &Place) -> impl Iterator<Item = &Place> {
        self.places.range(from..to)
    }

    /// Returns the targets of all hints for `key`.
    pub fn targets_of(&self, key: &[u8]) -> Vec<NodeId> {
        self.of_key(key).map(|(target, _)| target).collect()
    }

    /// Returns the number of hints for `target`.
    pub fn kept_for(&self, target: NodeId) -> usize {
        self.targets.get(&target).map_or(0, |queue| queue.hints.len())
    }

    /// Returns whether any hint is in flight.
    pub fn is_moving(&self) -> bool {
        self.targets.values().any(|queue| queue.in_flight > 0)
    }

    pub fn in_flight_to(&self, target: NodeId) -> usize {
        self.targets.get(&target).map_or(0, |queue| queue.in_flight)
    }

    /// Returns how many targets share the window: those that have hints in flight or for which `is_ready` holds.
    pub fn sharers(&self, is_ready: impl Fn(NodeId) -> bool) -> usize {
        self.targets.iter().filter(|&(&target, queue)| queue.in_flight > 0 || is_ready(target)).count()
    }

    /// Returns the key and version of the next hint for `target`, and marks the hint as in flight. Returns `None` if
    /// all hints for `target` are in flight, or if the target's share of the window is exhausted. The window shrinks
    /// for large hints, which would otherwise fill the queues between nodes.
    pub fn next_for(&mut self, target: NodeId, sharers: usize) -> Option<(Bytes, u64)> {
        let average = (self.bytes / self.by_age.len().max(1)).max(1);
        let window = self.window.min(BATCH_BYTES / average);
        let share = (window / sharers.max(1)).max(1);
        let queue = self.targets.get_mut(&target).filter(|queue| queue.in_flight < share)?;
        let is_idle = |entry: &(&Bytes, &Hint)| entry.1.sent.is_none();
        let behind = match &queue.cursor {
            Some(cursor) => {
                let after = (core::ops::Bound::Excluded(cursor.clone()), core::ops::Bound::Unbounded);
                queue.hints.range(after).find(is_idle)
            }
            None => None,
        };
        let (key, hint) = behind.or_else(|| queue.hints.iter().find(is_idle))?;
        let (key, version) = (key.clone(), hint.version);
        queue.hints.get_mut(&key).expect("the hint exists").sent = Some(version);
        queue.in_flight += 1;
        queue.cursor = Some(key.clone());
        Some((key, version))
    }

    /// Records that the target has durably stored the given version of the hint. Returns true if the hint can now be
    /// deleted, and false if a write has been added to the hint in the meantime.
    pub fn delivered(&mut self, target: NodeId, key: &Bytes, version: u64) -> bool {
        self.failed(target, key, version);
        let Some(hint) = self.targets.get_mut(&target).and_then(|queue| queue.hints.get_mut(key)) else {
            return false;
        };
        if version < hint.version {
            hint.undelivered = hint.undelivered.max(version + 1);
        }
        hint.version == version
    }

    /// Returns the version of the latest change to any hint.
    pub fn version(&self) -> u64 {
        self.next_version
    }

    /// Returns whether any write that was added to a hint up to `version` has yet to be delivered.
    pub fn owes(&self, version: u64) -> bool {
        self.targets.values().flat_map(|queue| queue.hints.values()).any(|hint| hint.undelivered <= version)
    }

    /// Records that the hand-off of `version` has failed. The hint is resent when the cursor next reaches it.
    pub fn failed(&mut self, target: NodeId, key: &Bytes, version: u64) {
        let Some(queue) = self.targets.get_mut(&target) else { return };
        if let Some(hint) = queue.hints.get_mut(key).filter(|hint| hint.sent == Some(version)) {
            hint.sent = None;
            queue.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Slot;
    use crate::base::limits::SLOTS;
    use alloc::string::ToString;

    const TARGET: NodeId = NodeId(7);

    fn key(n: usize) -> Bytes {
        Bytes::from(n.to_string().as_str())
    }

    #[test]
    fn the_window_limits_the_hints_in_flight() {
        let mut hints = HintIndex::default();
        (0..WINDOW + 5).for_each(|n| hints.insert(TARGET, key(n), 10, WallTime(0)));
        let taken: Vec<_> = core::iter::from_fn(|| hints.next_for(TARGET, 1)).collect();
        assert_eq!(taken.len(), WINDOW);
        assert!(hints.delivered(TARGET, &taken[0].0, taken[0].1) && hints.remove(TARGET, &taken[0].0));
        hints.failed(TARGET, &taken[1].0, taken[1].1);
        assert!(hints.next_for(TARGET, 1).is_some() && hints.next_for(TARGET, 1).is_some());
        assert!(hints.next_for(TARGET, 1).is_none());
        assert_eq!(hints.len(), WINDOW + 4);
    }

    /// Removing the hint would lose the write that was added during the hand-off.
    #[test]
    fn a_hint_modified_during_hand_off_is_kept() {
        let mut hints = HintIndex::default();
        hints.insert(TARGET, key(1), 10, WallTime(0));
        let (sent, version) = hints.next_for(TARGET, 1).expect("a hint must be pending");
        hints.insert(TARGET, key(1), 20, WallTime(0));
        assert!(
            hints.is_moving() && hints.next_for(TARGET, 1).is_none(),
            "only one version may be in flight"
        );
        assert!(!hints.delivered(TARGET, &sent, version));
        assert!(!hints.is_moving());
        let (sent, version) = hints.next_for(TARGET, 1).expect("the hint must be resent");
        assert!(hints.delivered(TARGET, &sent, version) && hints.remove(TARGET, &sent));
        assert_eq!((hints.len(), hints.bytes), (0, 0));
    }

    #[test]
    fn a_hint_that_always_fails_does_not_block_others() {
        let mut hints = HintIndex::default();
        (0..3).for_each(|n| hints.insert(TARGET, key(n), 10, WallTime(0)));
        let mut seen = Vec::new();
        for _ in 0..3 {
            let (sent, version) = hints.next_for(TARGET, 1).expect("a hint must be pending");
            hints.failed(TARGET, &sent, version);
            seen.push(sent);
        }
        assert_eq!(seen, [key(0), key(1), key(2)]);
    }

    #[test]
    fn targets_share_the_window() {
        let mut hints = HintIndex::default();
        let targets = [1, 2, 3].map(NodeId);
        for target in targets {
            (0..WINDOW).for_each(|n| hints.insert(target, key(n), 1, WallTime(0)));
        }
        let mut taken = |target| core::iter::from_fn(|| hints.next_for(target, targets.len())).count();
        assert_eq!(targets.map(&mut taken), [WINDOW / 3; 3]);
        (0..9).for_each(|_| hints.adapt(true, WINDOW_MAX));
        let (sent, version) = (key(0), 1);
        assert!(
            hints.delivered(targets[0], &sent, version)
                && hints.next_for(targets[0], targets.len()).is_none()
        );
    }

    #[test]
    fn large_hints_shrink_the_window() {
        let mut hints = HintIndex::default();
        let size = BATCH_BYTES / 3;
        (0..WINDOW).for_each(|n| hints.insert(TARGET, key(n), size, WallTime(0)));
        assert_eq!(core::iter::from_fn(|| hints.next_for(TARGET, 1)).count(), 3);
        let mut hints = HintIndex::default();
        hints.insert(TARGET, key(0), 2 * BATCH_BYTES, WallTime(0));
        assert!(hints.next_for(TARGET, 1).is_some(), "even an oversized hint should be sent");
    }

    #[test]
    fn the_invariants_detect_a_corrupt_index() {
        let mut sound = HintIndex::default();
        (0..3).for_each(|n| sound.insert(TARGET, key(n), 10, WallTime(n as u64)));
        sound.next_for(TARGET, 1).expect("a hint must be pending");
        assert_eq!(sound.invariants(), Ok(()));
        let broken = |how: fn(&mut HintIndex)| {
            let mut index = sound.clone();
            how(&mut index);
            index.invariants().is_err()
        };
        assert!(broken(|index| drop(index.by_age.pop_first())));
        assert!(broken(|index| index.places.clear()));
        assert!(broken(|index| index.bytes = 0));
        assert!(broken(|index| index.targets.values_mut().for_each(|queue| queue.in_flight = 4)));
        assert!(broken(|index| drop(index.targets.insert(NodeId(1), Queue::default()))));
    }

    #[test]
    fn each_hint_counts_once_towards_the_total_size() {
        let mut hints = HintIndex::default();
        hints.insert(TARGET, key(1), 7, WallTime(0));
        hints.insert(TARGET, key(2), 5, WallTime(0));
        hints.insert(TARGET, key(1), 9, WallTime(0));
        assert_eq!(hints.bytes(), 14);
        assert!(hints.remove(TARGET, &key(1)) && !hints.remove(TARGET, &key(1)));
        assert_eq!(hints.bytes(), 5);
    }

    #[test]
    fn a_key_stays_indexed_until_its_last_hint_is_removed() {
        let mut hints = HintIndex::default();
        let (first, last) = ((Slot(0), Bytes::default()), (Slot(SLOTS), Bytes::default()));
        let place = (slot_of(&key(1)), key(1));
        hints.insert(TARGET, key(1), 7, WallTime(0));
        hints.insert(NodeId(8), key(1), 7, WallTime(0));
        assert!(hints.remove(TARGET, &key(1)));
        assert_eq!(hints.places(&first, &last).collect::<Vec<_>>(), [&place]);
        assert_eq!(hints.places(&first, &place).count(), 0);
        assert!(hints.remove(NodeId(8), &key(1)));
        assert_eq!(hints.places(&first, &last).count(), 0);
    }

    #[test]
    fn the_oldest_hint_is_returned_until_it_is_removed() {
        let mut hints = HintIndex::default();
        hints.insert(TARGET, key(1), 1, WallTime(20));
        hints.insert(TARGET, key(2), 1, WallTime(10));
        assert_eq!(hints.older_than(WallTime(10)), None);
        assert_eq!(hints.older_than(WallTime(11)), Some((TARGET, key(2))));
        hints.insert(TARGET, key(2), 1, WallTime(30));
        assert_eq!(hints.older_than(WallTime(21)), Some((TARGET, key(1))));
        hints.remove(TARGET, &key(1));
        assert_eq!(hints.older_than(WallTime(21)), None);
    }

    #[test]
    fn the_window_halves_under_load_and_grows_back_slowly() {
        let mut hints = HintIndex::default();
        (0..100).for_each(|n| hints.insert(TARGET, key(n), 1, WallTime(0)));
        let taken = |hints: &HintIndex| {
            let mut hints = hints.clone();
            core::iter::from_fn(|| hints.next_for(TARGET, 1)).count()
        };
        hints.adapt(true, WINDOW_MAX);
        assert_eq!(taken(&hints), WINDOW / 2);
        hints.adapt(false, WINDOW_MAX);
        assert_eq!(taken(&hints), WINDOW / 2 + 1);
        (0..9).for_each(|_| hints.adapt(true, WINDOW_MAX));
        assert_eq!(taken(&hints), 1, "one hint must stay in flight");
        (0..200).for_each(|_| hints.adapt(false, WINDOW_MAX));
        assert_eq!(taken(&hints), WINDOW_MAX);
    }
}
