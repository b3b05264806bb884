//! Ingestion: writes a batch of entries straight to the last level. An ordinary write reaches the disk at least three
//! times (in the log, in level 0 and in a deeper level); an ingested entry reaches it once.
//!
//! The batch counts as older than everything else in the store, so any write or delete of the same key hides the
//! batch's entry, whenever that write is made. The entries become visible, all at once, when they are durable.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Compaction, Engine, EngineStatus, PendingEdit, Purpose, Work};
use crate::base::bytes::Bytes;
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::error::{Operation, Poisoned};
use crate::storage::job::Job;
use crate::storage::job::write::{Cut, IngestInput};
use crate::storage::levels::LAST_LEVEL;
use crate::storage::memtable::{Memtable, MemtableCursor};
use crate::storage::recovery::PIN;
use crate::storage::table::filter;

/// A table ends at a gap only if it has reached this fraction of the usual size. A smaller table is cheaper to rewrite
/// than to keep.
const SMALLEST_SHARE: u64 = 64;

/// Entries for [`Engine::ingest`]. Clones share the entries.
#[derive(Clone, Debug, Hash)]
pub struct IngestBatch {
    entries: Arc<Memtable>,
    bytes: u64,
}

impl Default for IngestBatch {
    fn default() -> IngestBatch {
        IngestBatch { entries: Arc::new(Memtable::new(0)), bytes: 0 }
    }
}

impl IngestBatch {
    /// Adds an entry, or withdraws it if `value` is `None`.
    pub fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.bytes += (key.len() + value.map_or(0, <[u8]>::len)) as u64;
        Arc::make_mut(&mut self.entries).insert(key, value);
    }

    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.entries.get(key, filter::hash(key)).flatten()
    }

    /// Returns the total size of the keys and values that have been added.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Engine {
    /// Returns whether the store is known to hold neither a value nor a delete for `key`, in which case nothing hides
    /// an ingested entry.
    pub fn is_unwritten(&mut self, key: &[u8], disk: &mut dyn Disk) -> bool {
        let found = self.lookup(key, disk, |_| ());
        found.inspect_err(|error| self.note_damage([*error], disk)).is_ok_and(|found| found.is_none())
    }

    /// Returns the file number and size of the table that would have to be rewritten to ingest `key`, if any.
    pub fn table_around(&self, key: &[u8]) -> Option<(u64, u64)> {
        self.levels.overlapping(LAST_LEVEL, key, key).first().map(|table| (table.number, table.size()))
    }

    /// Starts a job that merges `batch` into the last level. `gaps` lists the keys at which later batches will begin;
    /// the new tables end there, so that those batches need not rewrite them. Returns false if the job cannot start
    /// now.
    pub fn ingest(&mut self, batch: &IngestBatch, gaps: impl Iterator<Item = Bytes>) -> bool {
        if !matches!(self.status, EngineStatus::Open) || self.is_rewriting() || self.is_damaged() {
            return false;
        }
        let least = self.config.table_bytes / SMALLEST_SHARE;
        let mut cuts: Vec<Cut> = gaps.map(|before| Cut { before, least }).collect();
        let (mut cursor, mut tables) = (MemtableCursor::new(batch.entries.clone()), Vec::new());
        let next_key = |cursor: &MemtableCursor| cursor.head().map(|(key, _)| Bytes::new(key));
        let mut uncut = next_key(&cursor);
        let mut rest = self.levels.level(LAST_LEVEL);
        while let Some(table) = rest.split_off_first() {
            cursor.seek(&table.first);
            if cursor.head().is_some_and(|(key, _)| *key <= *table.last) {
                tables.push(table.clone());
            } else if uncut.as_ref().is_some_and(|key| *key < table.first) {
                // The tables of a level must not overlap.
                cuts.push(Cut { before: table.first.clone(), least: 0 });
                uncut = next_key(&cursor);
            } else {
                // A batch touches only a few of the tables in a large store.
                rest =
                    &rest[rest.partition_point(|table| uncut.as_ref().is_none_or(|key| table.last < *key))..];
            }
        }
        let rewritten: u64 = tables.iter().map(|table| table.size()).sum();
        let numbers = self.take_files(self.outputs(batch.bytes + rewritten) + cuts.len() as u64);
        let inputs = tables.clone();
        let input = IngestInput { entries: batch.entries.clone(), tables, cuts };
        let job = Some(Job::ingest(&self.config, input, numbers.clone()));
        let (work, purpose) = (Work::Waiting, Purpose::Ingestion);
        self.compaction = Some(Compaction { work, job, inputs, purpose, into: LAST_LEVEL, numbers });
        true
    }

    /// Appends an empty edit once an ingestion's edit is durable, and postpones the ingestion until that edit is
    /// durable too. Recovery discards a damaged last edit. It notices the loss of any other kind of edit, because a
    /// file that the edit removed is missing, but an ingestion need not remove a file.
    pub(super) fn confirm_ingestion(&mut self, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let durable = self.manifest.durable();
        let is_due = |pending: &PendingEdit| pending.is_unconfirmed && pending.number <= durable;
        let Some(index) = self.pending.iter().position(is_due) else { return Ok(()) };
        self.pending[index].is_unconfirmed = false;
        self.unpinned = Some(self.pending[index].edit.next_file);
        match self.manifest.append(&self.empty_edit(), disk) {
            Ok(number) => self.pending[index].number = number,
            // The next edit will serve the same purpose.
            Err(DiskError::Full) => {}
            Err(why) => return Err(self.poison(Operation::Append(self.manifest.file()), why)),
        }
        Ok(())
    }

    /// Ensures that recovery would notice the loss of any completed ingestion, even if the whole end of the manifest
    /// were lost, or if it were replaced by an older copy. This blocks on two syncs, so call it once after many
    /// batches. Returns whether it has succeeded.
    pub fn pin_ingestions(&mut self, disk: &mut dyn Disk) -> bool {
        if let Some(next_file) = self.unpinned
            && matches!(self.status, EngineStatus::Open)
            && disk.responds()
        {
            let temp = FileName::new(FileKind::Temp, self.take_files(1).start);
            match self.manifest.pin(temp, disk) {
                Ok(true) => {
                    self.add_to_frame(PIN, Some(&next_file.to_le_bytes()));
                    self.unpinned = None;
                }
                Ok(false) => {}
                Err(why) => drop(self.poison(Operation::Append(temp), why)),
            }
        }
        self.unpinned.is_none()
    }

    /// Returns whether damage to the end of the manifest could undo a completed ingestion unnoticed.
    pub fn has_unpinned(&self) -> bool {
        self.unpinned.is_some()
    }

    /// Returns whether an ingestion is in progress. One that ends during [`Engine::synced`] has succeeded; one that
    /// ends during [`Engine::job_done`] has failed and left the store unchanged.
    pub fn is_ingesting(&self) -> bool {
        self.compaction.as_ref().is_some_and(|compaction| compaction.purpose == Purpose::Ingestion)
    }
}
