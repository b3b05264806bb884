//! Pages of keys. Keys with the same hash tag share a slot, so a leaf can contain any number of keys, and its listing
//! must be paginated. Each page includes the span it covers, so neither side has to keep a cursor.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::{FRAME_MAX, KEY_MAX};
use crate::repair::merkle::{LEAVES, leaf_of};
use crate::ring::token::slot_of;

/// The maximum number of keys in a page or key request.
pub const KEYS_MAX: usize = 1024;

const _: () = assert!(KEYS_MAX * (KEY_MAX + 32) + KEY_MAX < FRAME_MAX);

/// A range of keys in one leaf: either the whole leaf or the keys that sort after `after`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Span {
    pub slot: Slot,
    pub leaf: u8,
    pub after: Option<Bytes>,
}

/// Up to [`KEYS_MAX`] stored keys from a span, in ascending order, each with the digest of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Listing {
    pub entries: Vec<(Bytes, u128)>,
    /// Whether the listing is complete. An incomplete listing contains one or more keys from the beginning of the span.
    pub end: bool,
}

/// A span and one node's listing of it, as sent over the network.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Page {
    pub span: Span,
    pub listing: Listing,
}

impl Span {
    /// Returns whether `key` belongs to the span.
    pub fn contains(&self, key: &[u8]) -> bool {
        leaf_of(key) == self.leaf
            && slot_of(key) == self.slot
            && self.after.as_ref().is_none_or(|after| **after < *key)
    }

    /// Returns whether a correct peer could have sent this span.
    pub(super) fn is_well_formed(&self) -> bool {
        usize::from(self.leaf) < LEAVES && self.after.as_ref().is_none_or(|after| after.len() <= KEY_MAX)
    }
}

impl Page {
    /// Returns whether a correct peer could have sent this page. The node's own listings satisfy the same rules.
    pub(super) fn is_well_formed(&self) -> bool {
        let Listing { entries, end } = &self.listing;
        self.span.is_well_formed()
            && entries.len() <= KEYS_MAX
            // An empty non-final page would be requested over and over.
            && (*end || !entries.is_empty())
            && entries.iter().all(|(key, _)| key.len() <= KEY_MAX && self.span.contains(key))
            && entries.is_sorted_by(|(left, _), (right, _)| left < right)
    }
}

impl Listing {
    /// Returns the approximate size on the wire.
    pub fn bytes(&self) -> usize {
        self.entries.iter().map(|(key, digest)| key.len() + size_of_val(digest)).sum()
    }

    /// Returns the last listed key, or `None` if the listing is complete.
    pub(super) fn through(&self) -> Option<&Bytes> {
        if self.end { None } else { self.entries.last().map(|(key, _)| key) }
    }
}

/// Sample pages for the tests in this file and in [`compare`](crate::repair::compare).
#[cfg(test)]
pub(super) mod kit {
    use super::*;

    /// Returns `count` keys in the same slot and leaf, in ascending order.
    pub fn keys(count: usize) -> Vec<Bytes> {
        let names = (0..10_000).map(|number| Bytes::from(alloc::format!("{{tag}}{number:05}").as_str()));
        names.filter(|key| leaf_of(key) == 3).take(count).collect()
    }

    pub fn span(after: Option<&Bytes>) -> Span {
        Span { slot: slot_of(b"tag"), leaf: 3, after: after.cloned() }
    }

    pub fn listing(entries: &[(&Bytes, u128)], end: bool) -> Listing {
        Listing { entries: entries.iter().map(|&(key, digest)| (key.clone(), digest)).collect(), end }
    }

    pub fn page(theirs: Listing) -> Page {
        Page { span: span(None), listing: theirs }
    }
}

#[cfg(test)]
mod tests {
    use super::kit::{keys, listing, page, span};
    use super::*;

    #[test]
    fn a_malformed_page_is_detected() {
        let k = keys(3);
        let well_formed = |after: Option<&Bytes>, entries: &[&Bytes], end| {
            let entries: Vec<(&Bytes, u128)> = entries.iter().map(|&key| (key, 1)).collect();
            Page { span: span(after), listing: listing(&entries, end) }.is_well_formed()
        };
        assert!(well_formed(None, &[&k[0], &k[1]], true) && well_formed(Some(&k[0]), &[&k[1]], false));
        assert!(well_formed(Some(&k[2]), &[], true));
        assert!(!well_formed(None, &[], false), "an empty non-final page should be rejected");
        assert!(!well_formed(None, &[&k[1], &k[0]], true), "unsorted keys should be rejected");
        assert!(!well_formed(None, &[&k[0], &k[0]], true), "a duplicate key should be rejected");
        assert!(!well_formed(Some(&k[1]), &[&k[1]], true), "a key before the span should be rejected");
        assert!(!well_formed(None, &[&Bytes::from("elsewhere")], true), "the key's slot should be checked");
        assert!(!well_formed(Some(&Bytes::new(&[0; KEY_MAX + 1])), &[], true), "a long bound should fail");
        let long = [b"{tag}".as_slice(), &[b'x'; KEY_MAX]].concat();
        let leaf = leaf_of(&long);
        let listing = listing(&[(&Bytes::from(long), 1)], true);
        let span = Span { leaf, ..span(None) };
        assert!(!Page { span, listing }.is_well_formed(), "an oversized key should be rejected");
    }

    #[test]
    fn the_number_of_keys_per_page_is_limited() {
        let keys: Vec<Bytes> = (0..)
            .map(|n| Bytes::from(alloc::format!("{{tag}}{n:06}").as_str()))
            .filter(|key| leaf_of(key) == 3)
            .take(KEYS_MAX + 1)
            .collect();
        let entries: Vec<(&Bytes, u128)> = keys.iter().map(|key| (key, 1)).collect();
        assert!(page(listing(&entries[..KEYS_MAX], true)).is_well_formed());
        assert!(!page(listing(&entries, true)).is_well_formed());
    }
}
