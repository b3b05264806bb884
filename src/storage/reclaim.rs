//! Reclamation: returns the space of deleted values to the file system.
//!
//! Flushes and compactions are triggered by the amount of new data, but a delete is much smaller than the value that it
//! shadows. A store that has been emptied would therefore keep its size until new writes arrive. A reclamation flushes
//! the memtable and then moves every older table to the last level.

use crate::storage::compaction::pick::Choice;
use crate::storage::levels::{LAST_LEVEL, Levels};

#[derive(Clone, Debug, Hash)]
pub struct Reclaim {
    /// The estimated bytes that deletes and far smaller values have made obsolete. A busy store rewrites its last level
    /// so often that it rarely needs a reclamation.
    pub obsolete: u64,
    /// The bytes by which values have grown in the active memtable, less those that have been removed from it again.
    pub added: usize,
    /// Whether the store is short of space, and a reclamation might free some.
    pub is_owed: bool,
    /// Whether a reclamation is waiting to freeze the memtable.
    pub is_wanted: bool,
    /// The last write that the latest reclamation covers.
    pub until: Option<u64>,
}

impl Reclaim {
    pub fn new(levels: &Levels) -> Reclaim {
        let deletes = levels.level(0).iter().fold(0, |sum: u64, table| sum.saturating_add(table.deletes));
        // The tables do not record the sizes of the deleted values, so this uses the average entry size.
        let (bytes, entries) = levels.tables().fold((0u64, 1u64), |(bytes, entries), table| {
            (bytes.saturating_add(table.size()), entries.saturating_add(table.entries))
        });
        Reclaim {
            obsolete: deletes.saturating_mul(bytes / entries),
            added: 0,
            is_owed: false,
            is_wanted: false,
            until: None,
        }
    }

    pub fn note_compaction(&mut self, choice: &Choice, levels: &Levels) {
        // The deletes that arrive during a reclamation count towards the next one.
        let is_own = choice.upper.iter().any(|table| Some(table.newest) <= self.until);
        if choice.into == LAST_LEVEL && !is_own {
            let all = levels.bytes(LAST_LEVEL);
            let kept = choice.lower.iter().fold(all, |kept, table| kept.saturating_sub(table.size()));
            self.obsolete = (u128::from(self.obsolete) * u128::from(kept) / u128::from(all.max(1))) as u64;
        }
    }

    /// Ends the reclamation because the disk is full. Each further attempt would make the engine reject writes.
    pub fn give_up(&mut self) {
        self.until = None;
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::storage::levels::tests::{levels, table};

    #[test]
    fn a_compaction_frees_only_the_share_of_the_last_level_that_it_rewrites() {
        let levels = levels(&[(5, table(3, "a", "b")), (6, table(1, "a", "b")), (6, table(2, "c", "d"))]);
        let left = [(5, 1), (6, 1), (6, 2)].map(|(into, tables)| {
            let mut reclaim = Reclaim { obsolete: 100, ..Reclaim::new(&levels) };
            let lower = levels.level(into)[..tables].to_vec();
            reclaim.note_compaction(
                &Choice { upper: Vec::new(), lower, from: 0, into, is_last: false },
                &levels,
            );
            reclaim.obsolete
        });
        assert_eq!(left, [100, 50, 0]);
    }
}
