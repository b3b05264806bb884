//! Reclamation: returns the space of deleted values to the file system.
//!
//! Flushes and compactions are triggered by the amount of new data, but a delete is much smaller than the value that it
//! shadows. A store that has been emptied would therefore keep its size until new writes arrive. A reclamation flushes
//! the memtable and then moves every older table to the last level.

use crate::storage::compaction::pick::Choice;
use crate::storage::levels::Levels;

#[derive(Clone, Debug, Hash)]
pub struct Reclaim {
    /// The bytes that deletes have made obsolete since level 0 was last compacted. A busy store compacts level 0 so
    /// often that it rarely needs a reclamation.
    pub obsolete: u64,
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
            is_owed: false,
            is_wanted: false,
            until: None,
        }
    }

    pub fn note_compaction(&mut self, choice: &Choice) {
        // The deletes that arrive during a reclamation count towards the next one.
        let is_own = choice.upper.iter().any(|table| Some(table.newest) <= self.until);
        if choice.from == 0 && !is_own {
            self.obsolete = 0;
        }
    }

    /// Ends the reclamation because the disk is full. Each further attempt would make the engine reject writes.
    pub fn give_up(&mut self) {
        self.until = None;
    }
}
