//! [`LargeSlots`]: limits the work that Merkle repair spends on slots with very many keys.
//!
//! A hash tag can put millions of keys into one slot. Listing one leaf of a slot requires a scan of the whole slot, and
//! while clients write to the slot, some of its leaves differ in every round. Without a limit, these scans would
//! saturate the replicas.

use crate::base::id::Slot;
use crate::base::rng::Stream;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::repair::merkle::LEAVES;

/// A slot is large if one page of a listing has to scan this many entries. A long value counts as several.
const LARGE: usize = 8_192;
/// The length of the pause after a scan, per scanned entry.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(8);

/// The large slots, each with the time before which no further listing may start.
#[derive(Clone, Debug, Default, Hash)]
pub struct LargeSlots(SortedMap<Slot, Instant>);

impl LargeSlots {
    /// Records that a page of a listing has scanned `entries` entries of `slot`.
    pub fn note_scan(&mut self, slot: Slot, entries: usize, is_whole_slot: bool, now: Instant) {
        if entries >= LARGE {
            let until = self.0.entry(slot).or_insert(now);
            *until = now.max(*until) + PAUSE_PER_ENTRY.saturating_mul(entries as u64);
        } else if is_whole_slot {
            self.0.remove(&slot);
        }
    }

    pub fn contains(&self, slot: Slot) -> bool {
        self.0.contains_key(&slot)
    }

    /// Returns whether a listing of one of the slot's leaves may start. The choice among the leaves of a large slot is
    /// random, so that a leaf that always differs cannot starve the others.
    pub fn admits(&self, slot: Slot, now: Instant, rng: &mut Stream) -> bool {
        self.0.get(&slot).is_none_or(|&until| until <= now && rng.below(LEAVES as u64) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_slot_pauses_in_proportion_to_its_scans_until_it_has_shrunk() {
        let (mut large, mut rng) = (LargeSlots::default(), Stream::new(0, "test", 0));
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        let mut admitted = |large: &LargeSlots, slot, millis| {
            (0..1_600).filter(|_| large.admits(Slot(slot), at(millis), &mut rng)).count()
        };
        (0..10).for_each(|_| large.note_scan(Slot(1), 12_500, false, at(0)));
        large.note_scan(Slot(1), 5, false, at(0));
        assert_eq!([admitted(&large, 1, 999), admitted(&large, 2, 999)], [0, 1_600]);
        assert!((50..200).contains(&admitted(&large, 1, 1_000)));
        large.note_scan(Slot(1), 5, true, at(1_000));
        assert_eq!(admitted(&large, 1, 1_000), 1_600);
    }
}
