//! [`Shadows`]: the first phase of a repair, which finds the keys that the new table has to delete.
//!
//! A damaged block may have held a delete marker or a newer value for any key in its range. If no replica has sent such
//! a key, an older table's entry must not reappear. One block of a small table can span most of the store, so the
//! search takes many slices.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::storage::compaction::merge::{Merge, MergeSource};
use crate::storage::error::ReadError;
use crate::storage::memtable::{Memtable, MemtableCursor};
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::Run;
use crate::storage::table::suspect::Suspect;
use crate::storage::table::{TableMeta, filter};

#[derive(Clone, Debug, Hash)]
pub struct Shadows {
    suspect: Suspect,
    older: Merge,
    /// The index of the damaged range that is being searched.
    range: usize,
    /// Whether `older` has been positioned in that range.
    has_entered: bool,
    /// The entries that replace the damaged blocks, and the delete markers so far.
    entries: Memtable,
}

impl Shadows {
    /// Starts a search of the `older` tables for the keys that `suspect` may have had and `entries` lacks.
    pub fn new(suspect: Suspect, older: Vec<Arc<TableMeta>>, entries: Memtable) -> Shadows {
        let sources = older.into_iter().map(|table| MergeSource::tables(Run::new([table].into())));
        Shadows { suspect, older: Merge::new(sources.collect()), range: 0, has_entered: false, entries }
    }

    /// Searches until `pages` has read `budget` bytes. Returns whether the search is complete.
    pub fn search(&mut self, pages: &mut Pages, budget: u64) -> Result<bool, ReadError> {
        while let Some(range) = self.suspect.ranges.get(self.range) {
            if pages.read >= budget {
                return Ok(false);
            }
            if !core::mem::replace(&mut self.has_entered, true) {
                self.older.seek(&range.first, pages)?;
            }
            match self.older.next(pages)?.filter(|(key, _)| range.contains(key)) {
                Some((key, _)) => {
                    if self.suspect.may_have_had(key) && self.entries.get(key, filter::hash(key)).is_none() {
                        self.entries.insert(key, None);
                    }
                }
                None => (self.range, self.has_entered) = (self.range + 1, false),
            }
        }
        Ok(true)
    }

    /// Returns the entries and the delete markers.
    pub fn into_source(self) -> MergeSource {
        MergeSource::Memory(MemtableCursor::new(Arc::new(self.entries)))
    }
}
