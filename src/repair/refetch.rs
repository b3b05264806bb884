//! The refetch protocol: a replica recovers lost data by requesting it from all other replicas.
//!
//! ```text
//! damaged                                    every other replica
//!   Refetch: a part of the keyspace   ----->
//!                                     <-----   Content: its data in that part, and the start of the next page
//! ```
//!
//! The damaged replica may have been one of the W replicas that acknowledged a write, and any of the others may hold
//! the only remaining copy. The damaged keys therefore stay unknown until *all* other replicas have sent all their data
//! in the requested part; until then, no read reports "not found" for them. A replica that also has damage in the
//! requested part sends what it can read and lists the ranges it cannot read. In that case, a complete response from a
//! third replica is sufficient, so that the two damaged replicas do not deadlock. Data stored only on the two damaged
//! replicas is lost anyway. If all other replicas are damaged at the same position, the requester keeps waiting as long
//! as one of them reports a read error there, because such errors can be transient. If every replica reads the position
//! successfully but finds a checksum mismatch, the data is lost.
//!
//! Unlike the Merkle exchange, a refetch transfers full sibling sets rather than digests, because the requester has no
//! data of its own to compare against. A response is accepted only if it matches the current request, so a lost or
//! duplicated message costs at most one round.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::{NodeId, Slot};
use crate::base::limits::{KEY_MAX, SLOTS};
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::causal::siblings::Siblings;
use crate::ring::token::slot_of;

/// The maximum number of entries per page.
pub const PAGE_ENTRIES_MAX: usize = 4096;
/// The maximum number of damaged parts that a page can list.
pub const UNKNOWN_MAX: usize = 1024;

/// A position in the keyspace, which is ordered by slot and then by key.
pub type Place = (Slot, Bytes);

/// The key range from `from` (inclusive) to `to` (exclusive).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Part {
    pub from: Place,
    pub to: Place,
}

/// One page of a replica's data for a key range.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Content {
    /// The requested key range.
    pub part: Part,
    /// The entries, sorted by slot and key.
    pub entries: Vec<(Bytes, Arc<Siblings>)>,
    /// The key ranges in this page that are damaged on the sending replica.
    pub unknown: Vec<Part>,
    /// Whether the damage may be transient (for example, a read error that does not recur).
    pub may_pass: bool,
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<Place>,
}

impl Part {
    /// Returns the part from `from` to the end of its slot.
    pub fn rest_of_slot(from: Place) -> Part {
        Part { to: (Slot(from.0.0 + 1), Bytes::default()), from }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let place = (slot_of(key), key);
        (self.from.0, &*self.from.1) <= place && place < (self.to.0, &*self.to.1)
    }

    /// Returns the slots that the part overlaps.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.range().map(Slot)
    }

    /// Returns whether the part overlaps `slot`.
    pub fn touches(&self, slot: Slot) -> bool {
        self.range().contains(&slot.0)
    }

    /// Returns the numbers of the slots that the part overlaps.
    pub fn range(&self) -> core::ops::Range<u16> {
        self.from.0.0..self.to.0.0 + u16::from(!self.to.1.is_empty())
    }

    /// Returns the intersection of the two parts, or `None` if they do not overlap.
    pub fn within(&self, other: &Part) -> Option<Part> {
        let (from, to) = (self.from.clone().max(other.from.clone()), self.to.clone().min(other.to.clone()));
        (from < to).then_some(Part { from, to })
    }

    /// Returns whether a correct peer could have sent this part. (A bound may be one byte longer than the longest key.)
    pub fn is_well_formed(&self) -> bool {
        let is_place = |place: &Place| place.1.len() <= KEY_MAX + 1;
        is_place(&self.from)
            && is_place(&self.to)
            && self.from < self.to
            && self.to <= (Slot(SLOTS), Bytes::default())
    }
}

impl Content {
    /// Returns the key range that this page covers. Subsequent pages cover the rest of the requested range.
    pub fn covered(&self) -> Part {
        let Content { part, next, .. } = self;
        Part { from: part.from.clone(), to: next.as_ref().unwrap_or(&part.to).clone() }
    }

    /// Caps the number of damaged parts at `max`, which must be at least 1. Adjacent parts are merged. If there are
    /// still too many, the page is truncated, and the next page starts with the first excess part.
    pub fn limit_unknown(&mut self, max: usize) {
        if self.unknown.len() <= max {
            return;
        }
        self.unknown.order_by(|one, two| one.from.cmp(&two.from));
        self.unknown.dedup_by(|next, last| {
            let is_adjacent = next.from <= last.to;
            if is_adjacent && last.to < next.to {
                last.to = next.to.clone();
            }
            is_adjacent
        });
        let Some(end) = self.unknown.get(max).map(|part| part.from.clone()) else { return };
        self.unknown.truncate(max);
        self.end_at(end);
    }

    /// Leaves the keys from `end` onwards to the next page.
    pub fn end_at(&mut self, end: Place) {
        if end < self.covered().to {
            self.entries.retain(|(key, _)| (slot_of(key), key) < (end.0, &end.1));
            self.next = Some(end);
        }
    }

    /// Returns whether a correct peer could have sent this page.
    pub fn is_well_formed(&self) -> bool {
        let Content { part, entries, unknown, .. } = self;
        let covered = self.covered();
        part.is_well_formed()
            && covered.is_well_formed()
            && covered.to <= part.to
            && entries.len() <= PAGE_ENTRIES_MAX
            && entries.iter().all(|(key, siblings)| (1..=KEY_MAX).contains(&key.len()) && siblings.is_valid())
            && entries.iter().map(|(key, _)| (slot_of(key), key)).is_sorted_by(|left, right| left < right)
            && entries.first().into_iter().chain(entries.last()).all(|(key, _)| covered.contains(key))
            && unknown.len() <= UNKNOWN_MAX
            && unknown
                .iter()
                .all(|part| part.is_well_formed() && part.within(&covered).as_ref() == Some(part))
    }
}

/// Tracks how much of the requested data one replica has sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Told {
    /// The index of the part currently being fetched.
    part: usize,
    /// The start of the next page within the part.
    from: Place,
}

/// A refetch in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Refetch {
    parts: Vec<Part>,
    /// The replicas that have not finished sending.
    open: SortedMap<NodeId, Told>,
    found: SortedMap<Bytes, Siblings>,
    /// The parts that other replicas could not read because of possibly transient damage. Each part is paired with the
    /// replica that reported it.
    unknown: Vec<(NodeId, Part)>,
    /// The parts that other replicas could not read for any reason.
    damaged: Vec<(NodeId, Part)>,
    held: usize,
    held_max: usize,
}

impl Refetch {
    /// Starts a refetch of all data in `parts` from `replicas`. The refetch stops if its memory use exceeds `held_max`
    /// bytes.
    pub fn new(parts: Vec<Part>, replicas: SortedSet<NodeId>, held_max: usize) -> Refetch {
        let start = parts.first().map(|part| Told { part: 0, from: part.from.clone() });
        let open = replicas.into_iter().filter_map(|node| Some((node, start.clone()?))).collect();
        Refetch {
            parts,
            open,
            found: SortedMap::new(),
            unknown: Vec::new(),
            damaged: Vec::new(),
            held: 0,
            held_max,
        }
    }

    /// Returns the replicas that have not finished sending.
    pub fn open(&self) -> impl Iterator<Item = NodeId> {
        self.open.keys().copied()
    }

    /// Stops waiting for `node`, as if it had sent everything.
    pub fn give_up(&mut self, node: NodeId) {
        self.open.remove(&node);
    }

    /// Returns whether `node` has sent all its data for `slot`.
    pub fn has_sent(&self, node: NodeId, slot: Slot) -> bool {
        let Some(told) = self.open.get(&node) else { return true };
        let left = &self.parts[told.part..];
        // The parts are sorted, so the slot's data is complete once the last part that overlaps it has been sent.
        let last = left.partition_point(|part| part.from.0 <= slot);
        match last.checked_sub(1) {
            Some(0) => !left[0].touches(slot) || slot < told.from.0,
            Some(last) => !left[last].touches(slot),
            None => true,
        }
    }

    /// Returns whether `node` has sent all its data for `slot`, except data that is permanently lost.
    pub fn has_sent_whole(&self, node: NodeId, slot: Slot) -> bool {
        let mut unknown = self.unknown.iter();
        self.has_sent(node, slot) && !unknown.any(|(of, part)| *of == node && part.touches(slot))
    }

    /// Returns whether `node` has reported damage in `slot`.
    pub fn is_damaged(&self, node: NodeId, slot: Slot) -> bool {
        self.damaged.iter().any(|(of, part)| *of == node && part.touches(slot))
    }

    /// Returns the slots whose progress or damage may differ from that of the preceding slot, in no particular order.
    pub fn borders(&self) -> impl Iterator<Item = u16> {
        let parts = self.parts.iter().chain(self.damaged.iter().map(|(_, part)| part)).map(Part::range);
        parts.flat_map(|slots| [slots.start, slots.end]).chain(self.open.values().map(|told| told.from.0.0))
    }

    /// Returns the next part to request from `node`, or `None` if the node has finished sending or the refetch has
    /// exceeded its memory limit.
    pub fn question(&self, node: NodeId) -> Option<Part> {
        let told = self.open.get(&node).filter(|_| !self.is_too_large())?;
        let part = self.parts.get(told.part)?;
        Some(Part { from: told.from.clone(), to: part.to.clone() })
    }

    /// Processes a response. Returns false if the response does not match the outstanding request to `node`.
    pub fn take(&mut self, node: NodeId, content: Content) -> bool {
        if self.question(node).as_ref() != Some(&content.part) {
            return false;
        }
        for (key, siblings) in content.entries {
            self.add(key, &siblings);
        }
        self.damaged.extend(content.unknown.iter().map(|part| (node, part.clone())));
        if content.may_pass {
            self.unknown.extend(content.unknown.into_iter().map(|part| (node, part)));
        }
        let told = self.open.get_mut(&node).expect("the response matches a request");
        match content.next {
            Some(from) => told.from = from,
            None => {
                told.part += 1;
                match self.parts.get(told.part) {
                    Some(part) => told.from = part.from.clone(),
                    None => drop(self.open.remove(&node)),
                }
            }
        }
        true
    }

    /// Merges the siblings of a key into the data collected so far.
    pub fn add(&mut self, key: Bytes, siblings: &Siblings) {
        let new = if self.found.contains_key(&key) { 0 } else { key.len() };
        let found = self.found.entry(key).or_default();
        let before = found.value_bytes();
        found.merge(siblings);
        self.held = (self.held + new + found.value_bytes()).saturating_sub(before);
    }

    /// Returns whether the refetch has stopped because it exceeds its memory limit.
    pub fn is_too_large(&self) -> bool {
        self.held > self.held_max
    }

    /// Returns whether any replica has reported damage of its own.
    pub fn is_shared(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Returns whether the requested parts of `slot` are accounted for: for every position, at least one of the
    /// `replicas` has either sent the data or reported it as permanently lost. Two replicas may be damaged in the same
    /// slot, as long as the damage is at different positions.
    pub fn is_known(&self, slot: Slot, replicas: &[NodeId]) -> bool {
        self.reported_by_all(slot, replicas, &self.unknown).is_empty()
    }

    /// Returns whether some position in `slot` is damaged on all `replicas`.
    pub fn is_lost(&self, slot: Slot, replicas: &[NodeId]) -> bool {
        !self.reported_by_all(slot, replicas, &self.damaged).is_empty()
    }

    /// Returns whether some position in `slot` is damaged on all `replicas`, but may become readable on one of them.
    pub fn may_reappear(&self, slot: Slot, replicas: &[NodeId]) -> bool {
        let lost = self.reported_by_all(slot, replicas, &self.damaged);
        let mut transient = self.unknown.iter().filter(|(of, _)| replicas.contains(of));
        transient.any(|(_, part)| lost.iter().any(|lost| lost.within(part).is_some()))
    }

    /// Returns the requested parts of `slot` for which `reports` has an entry from each of the `replicas`.
    fn reported_by_all(&self, slot: Slot, replicas: &[NodeId], reports: &[(NodeId, Part)]) -> Vec<Part> {
        let whole = Part::rest_of_slot((slot, Bytes::default()));
        let mut common: Vec<Part> = self.parts.iter().filter_map(|part| part.within(&whole)).collect();
        for node in replicas {
            let own = reports.iter().filter(|(of, _)| of == node).map(|(_, part)| part);
            common = own.flat_map(|part| common.iter().filter_map(|left| left.within(part))).collect();
        }
        common
    }

    /// Returns the slots for which a replica may still supply more data. The iterator is lazy, because a waiting repair
    /// calls this method on every step and usually needs only the first of thousands of slots.
    pub fn unknown_slots(&self) -> impl Iterator<Item = Slot> {
        slots_of(&self.unknown)
    }

    /// Returns the slots in which any replica has reported damage.
    pub fn damaged_slots(&self) -> impl Iterator<Item = Slot> {
        slots_of(&self.damaged)
    }

    /// Returns the merged data from all replicas, or `None` if a replica has not finished sending or the memory limit
    /// has been exceeded.
    pub fn found(&self) -> Option<&SortedMap<Bytes, Siblings>> {
        (self.open.is_empty() && !self.is_too_large()).then_some(&self.found)
    }
}

fn slots_of(reports: &[(NodeId, Part)]) -> impl Iterator<Item = Slot> {
    let mut seen = SortedSet::new();
    reports.iter().flat_map(|(_, part)| part.slots()).filter(move |&slot| seen.insert(slot))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::WallTime;
    use crate::causal::clock::Clock;
    use crate::causal::dot::Actor;
    use alloc::vec;

    fn place(slot: u16) -> Place {
        (Slot(slot), Bytes::default())
    }

    fn part(from: u16, to: u16) -> Part {
        Part { from: place(from), to: place(to) }
    }

    fn written(node: u64) -> Arc<Siblings> {
        let mut siblings = Siblings::default();
        let actor = Actor { node: NodeId(node), epoch: 1 };
        siblings.write(actor, &Clock::default(), WallTime(1), Some(Bytes::from("value")));
        Arc::new(siblings)
    }

    fn refetch(held_max: usize) -> Refetch {
        let replicas = [NodeId(1), NodeId(2)].into();
        Refetch::new(vec![part(0, 8_000), part(9_000, SLOTS)], replicas, held_max)
    }

    /// A page may end with the longest possible key. The next page then begins at that key with a zero byte appended.
    #[test]
    fn a_part_may_begin_just_after_the_longest_key() {
        let from = |length: usize| Part { from: (Slot(1), Bytes::new(&vec![0; length])), to: place(2) };
        assert!(from(KEY_MAX + 1).is_well_formed());
        assert!(!from(KEY_MAX + 2).is_well_formed());
    }

    /// A node re-adds its own copies each time it tries to complete the repair.
    #[test]
    fn a_duplicate_copy_uses_no_extra_memory() {
        let (key, siblings) = (Bytes::from("foo"), written(1));
        let mut refetch = refetch(key.len() + siblings.value_bytes());
        refetch.open.clear();
        (0..9).for_each(|_| refetch.add(key.clone(), &siblings));
        assert!(refetch.found().is_some());
        refetch.add(key, &written(2));
        assert!(refetch.found().is_none(), "the second version must exceed the limit");
    }

    #[test]
    fn a_refetch_completes_once_every_replica_has_sent_everything() {
        let mut refetch = refetch(usize::MAX);
        let key = Bytes::from("foo");
        assert_eq!(slot_of(&key), Slot(12_182));
        for node in [NodeId(1), NodeId(2)] {
            let first = Content {
                part: part(0, 8_000),
                entries: vec![],
                unknown: vec![],
                may_pass: false,
                next: Some(place(5)),
            };
            assert!(refetch.take(node, first.clone()));
            assert!(!refetch.take(node, first), "a duplicate message should be rejected");
            assert!(refetch.take(
                node,
                Content {
                    part: part(5, 8_000),
                    entries: vec![],
                    unknown: vec![],
                    may_pass: false,
                    next: None
                }
            ));
            assert_eq!(refetch.found(), None);
            let entries = vec![(key.clone(), written(node.0))];
            assert!(refetch.take(
                node,
                Content { part: part(9_000, SLOTS), entries, unknown: vec![], may_pass: false, next: None }
            ));
            assert_eq!(refetch.question(node), None);
        }
        let found = refetch.found().expect("the refetch must be complete");
        assert_eq!(found[&key].versions().len(), 2, "both concurrent versions must be kept");
        let late =
            Content { part: part(0, 8_000), entries: vec![], unknown: vec![], may_pass: false, next: None };
        assert!(!refetch.take(NodeId(3), late));
    }

    #[test]
    fn a_damaged_replica_reports_the_parts_it_cannot_read() {
        let mut refetch = Refetch::new(vec![part(0, 8_000)], [NodeId(1), NodeId(2)].into(), usize::MAX);
        let unknown = vec![part(7, 9).within(&part(0, 8)).expect("slot 7"), part(20, 21)];
        let content = Content { part: part(0, 8_000), entries: vec![], unknown, may_pass: true, next: None };
        assert!(content.is_well_formed() && refetch.take(NodeId(1), content));
        assert_eq!(refetch.found(), None);
        let content = Content {
            part: part(0, 8_000),
            entries: vec![],
            unknown: vec![part(20, 21)],
            may_pass: true,
            next: None,
        };
        assert!(refetch.take(NodeId(2), content));
        assert!(refetch.found().is_some() && refetch.is_shared());
        assert_eq!(refetch.unknown_slots().collect::<SortedSet<_>>(), [Slot(7), Slot(20)].into());
        let known = |slot| refetch.is_known(Slot(slot), &[NodeId(1), NodeId(2)]);
        assert!(known(7) && known(9) && !known(20) && !refetch.is_known(Slot(7), &[NodeId(1)]));
    }

    #[test]
    fn permanent_damage_does_not_delay_a_refetch() {
        let mut refetch = Refetch::new(vec![part(0, 8_000)], [NodeId(1)].into(), usize::MAX);
        let (part, unknown) = (part(0, 8_000), vec![part(20, 21)]);
        assert!(
            refetch.take(NodeId(1), Content { part, entries: vec![], unknown, may_pass: false, next: None })
        );
        assert!(refetch.is_shared() && refetch.is_known(Slot(20), &[NodeId(1)]));
    }

    #[test]
    fn a_refetch_stops_at_its_memory_limit() {
        let mut refetch = refetch(7);
        let entries = vec![(Bytes::from("foo"), written(1))];
        let page =
            |part: Part, entries| Content { part, entries, unknown: vec![], may_pass: false, next: None };
        assert!(refetch.take(NodeId(1), page(part(0, 8_000), vec![])));
        assert!(refetch.take(NodeId(1), page(part(9_000, SLOTS), entries)));
        assert_eq!(refetch.question(NodeId(2)), None);
        assert_eq!(refetch.found(), None);
    }

    #[test]
    fn malformed_pages_are_rejected() {
        let good = Content {
            part: part(9_000, SLOTS),
            entries: vec![(Bytes::from("foo"), written(1))],
            unknown: vec![],
            may_pass: false,
            next: None,
        };
        assert!(good.is_well_formed());
        let bad = [
            Content { part: part(13_000, SLOTS), ..good.clone() },
            Content { part: part(9_000, SLOTS + 1), ..good.clone() },
            Content {
                part: part(9_000, 9_000),
                entries: vec![],
                unknown: vec![],
                may_pass: false,
                next: None,
            },
            Content { unknown: vec![part(8_999, 9_001)], ..good.clone() },
            Content { unknown: vec![part(13_000, 13_001)], next: Some(place(13_000)), ..good.clone() },
            Content { unknown: vec![part(9_000, 9_001); UNKNOWN_MAX + 1], ..good.clone() },
            Content { next: Some(place(9_000)), ..good.clone() },
            Content { next: Some(place(12_000)), ..good.clone() },
            Content { entries: vec![good.entries[0].clone(), good.entries[0].clone()], ..good.clone() },
        ];
        for content in bad {
            assert!(!content.is_well_formed(), "{content:?}");
        }
    }

    /// Regression: a replica sent nothing if its damaged parts did not all fit on one page, so the repair never
    /// completed.
    #[test]
    fn a_page_with_too_many_damaged_parts_is_truncated() {
        let (foo, bar) = (Bytes::from("foo"), Bytes::from("bar"));
        let (first, second) = (slot_of(&bar).0, slot_of(&foo).0);
        assert!(first < second);
        let damage = [part(second - 9, second - 1), part(1, 5), part(4, 9), part(first + 1, first + 2)];
        let page = Content {
            part: part(0, SLOTS),
            entries: vec![(bar, written(1)), (foo, written(1))],
            unknown: damage.into(),
            may_pass: false,
            next: None,
        };
        let limited = |max| {
            let mut page = page.clone();
            page.limit_unknown(max);
            assert!(page.is_well_formed(), "{page:?}");
            (page.unknown, page.entries.len(), page.next)
        };
        assert_eq!(limited(4), (page.unknown.clone(), 2, None));
        let joined = [part(1, 9), part(first + 1, first + 2), part(second - 9, second - 1)];
        assert_eq!(limited(3), (joined.to_vec(), 2, None));
        assert_eq!(limited(2), (joined[..2].to_vec(), 1, Some(place(second - 9))));
        assert_eq!(limited(1), (joined[..1].to_vec(), 1, Some(place(first + 1))));
    }
}
