//! Lists keys for clients.
//!
//! A listing is a sequence of pages. Keys are listed slot by slot, in byte order within each slot. Each page is
//! complete up to the point where the next page starts: it contains every key that existed on a majority of the key's
//! replicas throughout the listing. A page may also contain keys that were written or deleted during the listing. A
//! node that keeps hints for a replica also lists the hinted keys.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::{KEY_MAX, SLOTS};
use crate::base::sorted::SortedMap;
use crate::base::time::WallTime;
use crate::causal::siblings::{SiblingsOf, Value};
use crate::causal::types::part::Holds;
use crate::repair::refetch::Place;
use crate::ring::token::slot_of;

/// The maximum number of keys on a page.
pub const PAGE_MAX: u16 = 1000;

/// The part of a listing requested from one node: up to `max` keys, starting at `from`, in slots below `to`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ListRange {
    pub from: Place,
    pub to: Slot,
    pub max: u16,
}

/// The keys that one node stores in a range, either as data or as hints. Deleted keys are included.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct KeyPage {
    pub entries: Vec<KeyEntry>,
    /// The position of the first key that did not fit on the page, or `None` if all keys fit.
    pub next: Option<Place>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct KeyEntry {
    pub key: Bytes,
    /// The stamp of the latest write known to the node. If nodes disagree about the key, the entry with the latest
    /// stamp is the best guess.
    pub stamp: WallTime,
    /// What the key holds, or `None` if it has been deleted or has expired.
    pub holds: Option<Holds>,
}

/// One page of a key listing, as returned to the client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Listed {
    pub keys: Vec<(Bytes, Holds)>,
    /// The keys about which the nodes disagree. Stamps do not always show which write replaced which, so `keys` is only
    /// a guess for these keys, and the caller should read them.
    pub disputed: Vec<Bytes>,
    /// The position where the next page starts; `None` if this is the last page.
    pub next: Option<Place>,
}

impl ListRange {
    /// Returns whether a correct node could have requested this range.
    pub fn is_valid(&self) -> bool {
        self.from.0 < self.to
            && self.to.0 <= SLOTS
            && self.from.1.len() <= KEY_MAX + 1
            && (1..=PAGE_MAX).contains(&self.max)
    }
}

impl KeyEntry {
    pub fn new<V: Value>(key: &[u8], siblings: &SiblingsOf<V>, now: WallTime) -> KeyEntry {
        let holds = siblings.holds_all().last().copied().filter(|_| siblings.exists(now));
        KeyEntry { key: Bytes::new(key), stamp: siblings.last_stamp(), holds }
    }
}

impl KeyPage {
    /// Combines two pages for the same range. The result ends where the shorter page does and has at most `max`
    /// entries. If both pages list a key, the entry in `other` wins.
    pub fn merge(self, other: KeyPage, max: usize) -> KeyPage {
        if other.entries.is_empty() {
            return self;
        }
        let all = self.entries.into_iter().chain(other.entries);
        let last: SortedMap<Place, KeyEntry> =
            all.map(|entry| ((slot_of(&entry.key), entry.key.clone()), entry)).collect();
        let cut = last.keys().nth(max).cloned();
        let next = self.next.into_iter().chain(other.next).chain(cut).min();
        let is_listed = |place: &Place| next.as_ref().is_none_or(|next| place < next);
        let entries =
            last.into_iter().filter(|(place, _)| is_listed(place)).map(|(_, entry)| entry).collect();
        KeyPage { entries, next }
    }

    /// Returns whether a correct node could have sent this page.
    pub fn is_valid(&self) -> bool {
        let place = |entry: &KeyEntry| (slot_of(&entry.key), entry.key.clone());
        self.entries.len() <= PAGE_MAX.into()
            && self.entries.iter().all(|entry| (1..=KEY_MAX).contains(&entry.key.len()))
            && self.entries.is_sorted_by(|one, next| place(one) < place(next))
            && self.next.as_ref().is_none_or(|(slot, key)| slot.0 < SLOTS && key.len() <= KEY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn a_page_must_end_at_a_possible_key() {
        let is_valid = |slot, len| {
            KeyPage { entries: vec![], next: Some((Slot(slot), Bytes::new(&vec![0; len]))) }.is_valid()
        };
        assert!(is_valid(SLOTS - 1, KEY_MAX) && !is_valid(SLOTS, 1) && !is_valid(0, KEY_MAX + 1));
    }

    /// A listing resumes after a key by appending a zero byte to it.
    #[test]
    fn a_range_can_begin_just_after_the_longest_key() {
        let is_valid = |len: usize, to: u16, max: u16| {
            ListRange { from: (Slot(0), Bytes::new(&vec![0; len])), to: Slot(to), max }.is_valid()
        };
        assert!(is_valid(KEY_MAX + 1, SLOTS, PAGE_MAX) && is_valid(0, 1, 1));
        for (len, to, max) in
            [(KEY_MAX + 2, 1, 1), (0, 0, 1), (0, SLOTS + 1, 1), (0, 1, 0), (0, 1, PAGE_MAX + 1)]
        {
            assert!(!is_valid(len, to, max), "{len} bytes, slots below {to}, {max} keys");
        }
    }
}
