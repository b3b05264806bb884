//! [`SlotSet`]: a set of slots, stored as a bitmap.

use core::ops::Range;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;

const WORD: u16 = u64::BITS as u16;

/// A set of slots. Its 2 KiB bitmap is allocated on the first insert.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct SlotSet(Vec<u64>);

impl SlotSet {
    pub fn insert(&mut self, slot: Slot) {
        assert!(slot.0 < SLOTS, "no such slot");
        self.0.resize(usize::from(SLOTS / WORD), 0);
        self.0[usize::from(slot.0 / WORD)] |= 1 << (slot.0 % WORD);
    }

    /// Inserts a run of slots, a word at a time.
    pub fn insert_run(&mut self, mut run: Range<u16>) {
        assert!(run.end <= SLOTS, "no such slot");
        while !run.is_empty() {
            self.0.resize(usize::from(SLOTS / WORD), 0);
            let count = (run.end - run.start).min(WORD - run.start % WORD);
            self.0[usize::from(run.start / WORD)] |= u64::MAX >> (WORD - count) << (run.start % WORD);
            run.start += count;
        }
    }

    pub fn remove(&mut self, slot: Slot) {
        if let Some(word) = self.0.get_mut(usize::from(slot.0 / WORD)) {
            *word &= !(1 << (slot.0 % WORD));
        }
    }

    pub fn contains(&self, slot: Slot) -> bool {
        self.0.get(usize::from(slot.0 / WORD)).is_some_and(|word| word >> (slot.0 % WORD) & 1 == 1)
    }

    /// Returns the number of slots in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Removes all slots for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(Slot) -> bool) {
        let removed = (0..SLOTS).map(Slot).filter(|&slot| self.contains(slot) && !keep(slot));
        for slot in removed.collect::<Vec<_>>() {
            self.remove(slot);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|&word| word == 0)
    }

    /// Returns the runs of missing slots as half-open ranges (start, end).
    pub fn gaps(&self) -> Vec<(Slot, Slot)> {
        let mut gaps: Vec<(Slot, Slot)> = Vec::new();
        for slot in (0..SLOTS).map(Slot).filter(|&slot| !self.contains(slot)) {
            match gaps.last_mut().filter(|gap| gap.1 == slot) {
                Some(gap) => gap.1 = Slot(slot.0 + 1),
                None => gaps.push((slot, Slot(slot.0 + 1))),
            }
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_inserts_exactly_its_slots() {
        for run in [5..5, 0..1, 63..65, 64..128, 70..1000, 0..SLOTS] {
            let [mut at_once, mut singly] = <[SlotSet; 2]>::default();
            run.clone().for_each(|slot| singly.insert(Slot(slot)));
            at_once.insert_run(run);
            assert_eq!(at_once, singly);
        }
    }

    #[test]
    fn a_set_contains_exactly_the_inserted_slots() {
        let mut set = SlotSet::default();
        assert!(set.is_empty() && !set.contains(Slot(0)));
        let slots = [0, 1, 63, 64, 9_000, SLOTS - 1].map(Slot);
        slots.into_iter().for_each(|slot| set.insert(slot));
        assert!((0..SLOTS).map(Slot).all(|slot| set.contains(slot) == slots.contains(&slot)));
        assert!(!set.is_empty());
        set.retain(|slot| slot.0 < 64);
        assert!(set.contains(Slot(63)) && !set.contains(Slot(64)) && !set.contains(Slot(SLOTS - 1)));
    }

    #[test]
    fn gaps_are_the_runs_of_missing_slots() {
        let mut set = SlotSet::default();
        assert_eq!(set.gaps(), [(Slot(0), Slot(SLOTS))]);
        (0..100).chain(200..SLOTS - 1).map(Slot).for_each(|slot| set.insert(slot));
        assert_eq!(set.gaps(), [(Slot(100), Slot(200)), (Slot(SLOTS - 1), Slot(SLOTS))]);
    }
}
