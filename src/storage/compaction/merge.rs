//! The k-way merge used by flushes, compactions and scans. There are only a few sources (the memtables, the tables of
//! level 0, and one run for each deeper level), so a sorted list of them is faster than a heap.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;

use crate::storage::error::ReadError;
use crate::storage::key::prefix;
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

/// A source that has entries left.
#[derive(Clone, Copy, Debug, Hash)]
struct Contender {
    /// The [`prefix`] of the source's next key.
    prefix: u64,
    /// The index of the source.
    source: usize,
}

/// An iterator over the entries of all sources, sorted by key. For each key, it returns only the entry from the newest
/// source that contains the key.
#[derive(Clone, Debug, Hash)]
pub struct Merge {
    /// The sources, newest first.
    sources: Vec<MergeSource>,
    /// The source that produced the last entry.
    current: Option<Contender>,
    /// The other sources that have entries left, in descending key order. On a tie, the newest source comes last.
    waiting: Vec<Contender>,
}

impl Merge {
    /// Returns an unpositioned merge. Call [`Merge::seek`] before [`Merge::next`].
    pub fn new(newest_first: Vec<MergeSource>) -> Merge {
        Merge { waiting: Vec::with_capacity(newest_first.len()), sources: newest_first, current: None }
    }

    pub fn seek(&mut self, from: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        self.current = None;
        self.waiting.clear();
        for source in 0..self.sources.len() {
            self.sources[source].seek(from, pages)?;
            self.enqueue(source);
        }
        Ok(())
    }

    /// Returns the next entry, which may be a delete. The merge must not be used after an error.
    pub fn next(&mut self, pages: &mut Pages) -> Result<Option<Record<'_>>, ReadError> {
        Ok(self.step(pages)?.and_then(|source| self.head(source)))
    }

    /// Moves to the next entry and returns the index of the source that holds it.
    pub fn step(&mut self, pages: &mut Pages) -> Result<Option<usize>, ReadError> {
        if let Some(current) = self.current.take() {
            while let Some(&older) = self.waiting.last()
                && self.compare(older, current).is_eq()
            {
                self.waiting.pop();
                self.advance(older.source, pages)?;
            }
            self.advance(current.source, pages)?;
        }
        self.current = self.waiting.pop();
        Ok(self.current.map(|current| current.source))
    }

    /// Returns the current entry of a source.
    pub fn head(&self, source: usize) -> Option<Record<'_>> {
        self.sources[source].head()
    }

    fn advance(&mut self, source: usize, pages: &mut Pages) -> Result<(), ReadError> {
        self.sources[source].advance(pages)?;
        self.enqueue(source);
        Ok(())
    }

    /// Adds a source to `waiting` unless the source is exhausted.
    fn enqueue(&mut self, source: usize) {
        let Some((key, _)) = self.sources[source].head() else { return };
        let new = Contender { prefix: prefix(key), source };
        let is_later = |other: &Contender| self.compare(*other, new).then(other.source.cmp(&source)).is_gt();
        let at = self.waiting.iter().rposition(is_later).map_or(0, |later| later + 1);
        self.waiting.insert(at, new);
    }

    /// Compares the next keys of two sources.
    fn compare(&self, one: Contender, other: Contender) -> Ordering {
        let key = |of: Contender| self.sources[of.source].head().map(|(key, _)| key);
        one.prefix.cmp(&other.prefix).then_with(|| key(one).cmp(&key(other)))
    }
}
