//! The k-way merge used by flushes, compactions and scans. There are only a few sources (the memtables, the tables of
//! level 0, and one run for each deeper level), so a linear search for the smallest key is fast enough.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::storage::error::ReadError;
use crate::storage::memtable::MemtableCursor;
use crate::storage::record::Record;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::Run;

#[derive(Clone, Debug, Hash)]
pub enum MergeSource {
    Memory(MemtableCursor),
    Tables(Box<Run>),
}

impl MergeSource {
    pub fn tables(run: Run) -> MergeSource {
        MergeSource::Tables(Box::new(run))
    }

    fn head(&self) -> Option<Record<'_>> {
        match self {
            MergeSource::Memory(cursor) => cursor.head(),
            MergeSource::Tables(run) => run.head(),
        }
    }

    fn seek(&mut self, from: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        match self {
            MergeSource::Memory(cursor) => {
                cursor.seek(from);
                Ok(())
            }
            MergeSource::Tables(run) => run.seek(from, pages),
        }
    }

    fn advance(&mut self, pages: &mut Pages) -> Result<(), ReadError> {
        match self {
            MergeSource::Memory(cursor) => {
                cursor.advance();
                Ok(())
            }
            MergeSource::Tables(run) => run.advance(pages),
        }
    }
}

/// An iterator over the entries of all sources, sorted by key. For each key, it returns only the entry from the newest
/// source that contains the key.
#[derive(Clone, Debug, Hash)]
pub struct Merge {
    /// The sources, newest first.
    sources: Vec<MergeSource>,
    /// The index of the source that produced the last entry.
    current: Option<usize>,
}

impl Merge {
    /// Returns an unpositioned merge. Call [`Merge::seek`] before [`Merge::next`].
    pub fn new(newest_first: Vec<MergeSource>) -> Merge {
        Merge { sources: newest_first, current: None }
    }

    pub fn seek(&mut self, from: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        self.current = None;
        self.sources.iter_mut().try_for_each(|source| source.seek(from, pages))
    }

    /// Returns the next entry, which may be a delete. The merge must not be used after an error.
    pub fn next(&mut self, pages: &mut Pages) -> Result<Option<Record<'_>>, ReadError> {
        self.leave(pages)?;
        // For equal keys, `min_by` returns the first source, which is the newest.
        let heads = self.sources.iter().enumerate().filter_map(|(at, source)| Some((at, source.head()?)));
        let Some((newest, head)) = heads.min_by(|a, b| a.1.0.cmp(b.1.0)) else { return Ok(None) };
        self.current = Some(newest);
        Ok(Some(head))
    }

    /// Advances every source positioned at the current key.
    fn leave(&mut self, pages: &mut Pages) -> Result<(), ReadError> {
        let Some(current) = self.current.take() else { return Ok(()) };
        let (newer, older) = self.sources.split_at_mut(current + 1);
        let Some(current) = newer.last_mut() else { return Ok(()) };
        if let Some((key, _)) = current.head() {
            for source in older {
                if source.head().is_some_and(|head| head.0 == key) {
                    source.advance(pages)?;
                    assert!(source.head().is_none_or(|head| head.0 > key), "keys must be in ascending order");
                }
            }
        }
        current.advance(pages)
    }
}
