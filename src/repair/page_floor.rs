//! [`PageFloor`]: what the absence of a key from a page of a transfer or a refetch means.
//!
//! After a sweep, only a replica's floor still shows that a key has been deleted. An old copy of a disk may hold the
//! deleted value, and so may the older tables beneath a damaged block. If a transfer moved only values, such a value
//! would outlive the last replica that knows better. A source therefore sends its floor with each page.

use core::ops::Range;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::causal::dot::SERIES_MAX;

/// A source's claim that, for some of a page's slots, it has every write below `series` and can read all its keys. The
/// default claims nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct PageFloor {
    pub series: u32,
    /// The slots to which the claim applies, as ascending runs.
    runs: Vec<Range<u16>>,
    /// The sorted slots whose keys the page omits because the recipient has the same data.
    matched: Vec<Slot>,
    /// Whether keys may be missing from the page's damaged ranges merely because of read errors, which can pass.
    pub has_read_errors: bool,
}

impl PageFloor {
    /// Returns the claim for `slots`, which must be ascending. The page has the keys of a slot if it `is_listed`.
    pub fn new(
        series: u32,
        slots: impl Iterator<Item = Slot>,
        is_listed: impl Fn(Slot) -> bool,
    ) -> PageFloor {
        let mut floor = PageFloor { series, ..PageFloor::default() };
        for slot in slots {
            match floor.runs.last_mut().filter(|run| run.end == slot.0) {
                Some(run) => run.end += 1,
                None => floor.runs.push(slot.0..slot.0 + 1),
            }
            floor.matched.extend((!is_listed(slot)).then_some(slot));
        }
        floor
    }

    pub fn runs(&self) -> &[Range<u16>] {
        &self.runs
    }

    pub fn covers(&self, slot: Slot) -> bool {
        let next = self.runs.partition_point(|run| run.end <= slot.0);
        self.runs.get(next).is_some_and(|run| run.start <= slot.0)
    }

    /// Returns whether a key in `slot` that is missing from the page has no surviving write below the floor.
    pub fn proves_absence(&self, slot: Slot) -> bool {
        self.covers(slot) && self.matched.binary_search(&slot).is_err()
    }

    /// Returns whether a correct peer could have made this claim.
    pub fn is_well_formed(&self) -> bool {
        self.series <= SERIES_MAX
            && self.runs.iter().all(|run| run.start < run.end && run.end <= SLOTS)
            && self.runs.is_sorted_by(|run, next| run.end < next.start)
            && self.matched.is_sorted_by(|slot, next| slot < next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absence_counts_only_in_the_claimed_slots_whose_keys_are_listed() {
        let floor = PageFloor::new(3, [1, 2, 3, 5].map(Slot).into_iter(), |slot| slot != Slot(2));
        assert_eq!(floor.runs(), [1..4, 5..6]);
        assert!((0..8).filter(|&slot| floor.proves_absence(Slot(slot))).eq([1, 3, 5]));
        assert!(floor.is_well_formed());
        for runs in [[5..6, 1..4], [1..4, 5..5], [1..4, 5..SLOTS + 1]] {
            assert!(!PageFloor { runs: runs.into(), ..floor.clone() }.is_well_formed());
        }
    }
}
