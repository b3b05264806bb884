//! Jobs: long-running work, represented as plain values. A driver runs a job in short time slices, either on a thread
//! pool or, in the simulator, one slice per event. The simulator can therefore crash a node or clone the whole world
//! between any two slices. A job does not touch the engine's state: it reads tables or a frozen memtable and writes
//! only to files whose numbers are reserved for it.

pub mod progress;
mod scrub;
pub mod shadows;
pub mod write;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::disk::{Disk, DiskError};
use crate::storage::compaction::pick::Choice;
use crate::storage::config::Config;
use crate::storage::job::progress::{JobResult, Progress};
use crate::storage::job::scrub::Scrub;
use crate::storage::job::write::{IngestInput, RepairInput, WriteJob};
use crate::storage::manifest::Current;
use crate::storage::memtable::Memtable;
use crate::storage::table::TableMeta;
use crate::storage::wal::Position;

/// A flush, a compaction, a repair, an ingestion or a scrub in progress.
#[derive(Clone, Debug, Hash)]
pub struct Job(Task);

#[derive(Clone, Debug, Hash)]
enum Task {
    Write(Box<WriteJob>),
    Scrub(Scrub),
    ScrubManifest(Current),
}

impl Job {
    /// Returns a job that writes a frozen memtable to a single level 0 table with file number `number`.
    pub(super) fn flush(config: &Config, memtable: Arc<Memtable>, newest: Position, number: u64) -> Job {
        Job(Task::Write(Box::new(WriteJob::flush(config, memtable, newest, number))))
    }

    /// Returns a job that merges the chosen tables into new tables with the given file numbers. If there is nothing to
    /// merge, the job simply moves the tables to another level.
    pub(super) fn compact(
        config: &Config,
        choice: &Choice,
        cuts: Vec<Bytes>,
        numbers: core::ops::Range<u64>,
    ) -> Job {
        Job(Task::Write(Box::new(WriteJob::compact(config, choice, cuts, numbers))))
    }

    /// Returns a job that rewrites a damaged table into new tables with the given file numbers.
    pub(super) fn repair(config: &Config, repair: RepairInput, numbers: core::ops::Range<u64>) -> Job {
        Job(Task::Write(Box::new(WriteJob::repair(config, repair, numbers))))
    }

    /// Returns a job that writes a batch to new tables in the last level, with the given file numbers.
    pub(super) fn ingest(config: &Config, input: IngestInput, numbers: core::ops::Range<u64>) -> Job {
        Job(Task::Write(Box::new(WriteJob::ingest(config, input, numbers))))
    }

    /// Returns a job that reads a table and verifies its data blocks and its filter.
    pub(super) fn scrub(table: Arc<TableMeta>) -> Job {
        Job(Task::Scrub(Scrub::new(table)))
    }

    /// Returns a job that verifies `current`, and the edits that are `expected` in the manifest.
    pub(super) fn scrub_manifest(expected: Current) -> Job {
        Job(Task::ScrubManifest(expected))
    }

    /// Runs one slice of the job, reading and writing about `budget` bytes (at least 1). A slice never ends in the
    /// middle of a block. The slice that completes a table also writes the table's filter and index.
    pub fn step(&mut self, disk: &mut dyn Disk, budget: u32) -> Progress {
        assert!(budget > 0, "a job needs a budget to make progress");
        match &mut self.0 {
            Task::Write(write) => write.step(disk, budget),
            Task::Scrub(scrub) => scrub.step(disk, budget),
            Task::ScrubManifest(expected) => Progress::Done(Ok(scrub::manifest(*expected, disk))),
        }
    }

    /// Runs the job to completion in slices of about `budget` bytes. Blocks on syncs.
    pub fn run(mut self, disk: &mut dyn Disk, budget: u32) -> JobResult {
        loop {
            match self.step(disk, budget) {
                Progress::More => {}
                Progress::Sync(target) => self.synced(disk.sync(target)),
                Progress::Done(result) => return result,
            }
        }
    }

    /// Reports the result of the sync requested by [`Progress::Sync`].
    pub fn synced(&mut self, result: Result<(), DiskError>) {
        match &mut self.0 {
            Task::Write(write) => write.synced(result),
            Task::Scrub(_) | Task::ScrubManifest(_) => {}
        }
    }
}
