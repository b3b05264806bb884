//! [`Wanted`]: the slots that a node requests in a transfer, and the data it already holds in those slots.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::repair::merkle::Forest;
use crate::ring::slots::SlotSet;

/// The maximum number of Merkle roots in a request. At this limit, the roots take up 1% of a full page.
pub const ROOTS_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Wanted {
    slots: SlotSet,
    /// The requesting node's Merkle roots for the next wanted slots, sorted by slot. Empty slots are omitted.
    roots: Vec<(Slot, u64)>,
    /// The first slot whose root did not fit in the request. The page must end before this slot.
    pub end: Slot,
}

impl Wanted {
    /// Builds a request for `slots`. The request starts at slot `from` and contains up to `max` roots. `held` is `None`
    /// if the requesting node's trees may be out of sync with its data.
    pub fn new(slots: SlotSet, from: Slot, held: Option<&Forest>, max: usize) -> Wanted {
        let roots = held.into_iter().flat_map(|held| {
            held.slots_from(from).filter(|&slot| slots.contains(slot)).map(|slot| (slot, held.root(slot)))
        });
        let mut roots: Vec<(Slot, u64)> = roots.take(max + 1).collect();
        let end = roots.get(max).map_or(Slot(SLOTS), |&(slot, _)| slot);
        roots.truncate(max);
        Wanted { slots, roots, end }
    }

    pub fn slots(&self) -> &SlotSet {
        &self.slots
    }

    /// Returns the wanted slots, except those whose data is already identical on the requesting node and the source.
    /// `source` is `None` if the source's trees may be out of sync with its data.
    pub fn lacking(self, source: Option<&Forest>) -> SlotSet {
        let Wanted { mut slots, roots, .. } = self;
        for (slot, root) in roots {
            if source.is_some_and(|source| source.root(slot) == root) {
                slots.remove(slot);
            }
        }
        slots
    }

    /// Returns whether a correct peer could have sent this request. The requested page starts in slot `from`.
    pub fn is_well_formed(&self, from: Slot) -> bool {
        self.roots.len() <= ROOTS_MAX && from < self.end && self.end.0 <= SLOTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forest(digests: [u128; 4]) -> Forest {
        let mut forest = Forest::default();
        for (slot, digest) in (0..).zip(digests) {
            forest.update(Slot(slot), b"key", None, Some(digest));
        }
        forest
    }

    #[test]
    fn only_slots_with_equal_and_reliable_roots_are_skipped() {
        let (held, source) = (forest([1, 2, 3, 4]), forest([1, 9, 3, 4]));
        let mut slots = SlotSet::default();
        [0, 1, 3, 4].into_iter().for_each(|slot| slots.insert(Slot(slot)));
        let lacking = |held, source| {
            let lacking = Wanted::new(slots.clone(), Slot(0), held, 8).lacking(source);
            (0..8).filter(|&slot| lacking.contains(Slot(slot))).collect::<Vec<_>>()
        };
        assert_eq!(lacking(Some(&held), Some(&source)), [1, 4]);
        assert_eq!(lacking(None, Some(&source)), [0, 1, 3, 4]);
        assert_eq!(lacking(Some(&held), None), [0, 1, 3, 4]);
        assert_eq!(Wanted::new(slots, Slot(1), Some(&held), 1).end, Slot(3));
    }
}
