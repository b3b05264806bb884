//! Jobs that write tables: flush, compaction and repair. Each merges its inputs into new files.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::disk::{Disk, DiskError, SyncTarget};
use crate::storage::cache::BlockId;
use crate::storage::compaction::merge::{Merge, MergeSource};
use crate::storage::compaction::pick::Choice;
use crate::storage::config::Config;
use crate::storage::error::Operation;
use crate::storage::job::progress::{JobError, JobOutput, JobResult, Progress};
use crate::storage::memtable::{Memtable, MemtableCursor};
use crate::storage::table::TableMeta;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::Run;
use crate::storage::table::writer::Writer;
use crate::storage::wal::Position;

/// The inputs of a repair.
#[derive(Clone, Debug, Hash)]
pub struct RepairInput {
    /// The entries that replace the damaged blocks.
    pub entries: Arc<Memtable>,
    /// The damaged table and the IDs of its damaged blocks; `None` if no part of the table is readable.
    pub survivor: Option<(Arc<TableMeta>, Vec<BlockId>)>,
    pub newest: u64,
    /// Whether the table is in level 0. That level is sorted by age, so the repair must produce a single table.
    pub is_level0: bool,
}

#[derive(Clone, Debug, Hash)]
enum Phase {
    Begin,
    Merge,
    /// The new table at this index in `made` is being synced.
    SyncTable(usize),
    SyncDirectory,
    Done(JobResult),
}

#[derive(Clone, Debug, Hash)]
pub struct WriteJob {
    phase: Phase,
    merge: Merge,
    /// Whether to keep deletes. Deletes are dropped only if the lower levels contain no older values for them to
    /// shadow.
    keep_deletes: bool,
    table_bytes: u64,
    block_bytes: u32,
    /// Whether to compress blocks. Tables in level 0 are not compressed, because they will soon be compacted and
    /// because writes may be waiting for the flush.
    compress: bool,
    /// The unused file numbers reserved for this job: `number..number_end`.
    number: u64,
    number_end: u64,
    newest: Position,
    writer: Option<Writer>,
    made: Vec<TableMeta>,
}

impl WriteJob {
    /// Returns a job that writes a frozen memtable to a single level 0 table with file number `number`.
    pub fn flush(config: &Config, memtable: Arc<Memtable>, newest: Position, number: u64) -> WriteJob {
        WriteJob {
            phase: Phase::Begin,
            merge: Merge::new(alloc::vec![MergeSource::Memory(MemtableCursor::new(memtable))]),
            keep_deletes: true,
            table_bytes: u64::MAX,
            block_bytes: config.block_bytes,
            compress: false,
            number,
            number_end: number + 1,
            newest,
            writer: None,
            made: Vec::new(),
        }
    }

    /// Returns a job that merges the chosen tables into new tables with the given file numbers. If there is nothing to
    /// merge, the job moves the tables unchanged, which requires only a manifest edit.
    pub fn compact(config: &Config, choice: &Choice, numbers: core::ops::Range<u64>) -> WriteJob {
        let newest = choice.tables().map(|table| table.newest).max().unwrap_or(0);
        let upper = choice.upper.iter().map(|table| Run::new(alloc::vec![table.clone()]));
        let runs = upper.chain([Run::new(choice.lower.clone())]);
        let moved = choice.is_move().then(|| choice.upper.iter().map(|table| (**table).clone()).collect());
        let done = moved.map(|added| Phase::Done(Ok(JobOutput { added, ..JobOutput::default() })));
        WriteJob {
            phase: done.unwrap_or(Phase::Begin),
            merge: Merge::new(runs.map(MergeSource::tables).collect()),
            keep_deletes: !choice.is_last,
            table_bytes: if choice.into == 0 { u64::MAX } else { config.table_bytes },
            block_bytes: config.block_bytes,
            compress: choice.into > 0,
            number: numbers.start,
            number_end: numbers.end,
            newest: Position(newest),
            writer: None,
            made: Vec::new(),
        }
    }

    /// Returns a job that copies the readable part of a damaged table and replaces the rest with the entries in
    /// `repair`.
    pub fn repair(config: &Config, repair: RepairInput, numbers: core::ops::Range<u64>) -> WriteJob {
        let entries = MergeSource::Memory(MemtableCursor::new(repair.entries));
        let survivor =
            repair.survivor.map(|(table, damaged)| MergeSource::tables(Run::around([table].into(), damaged)));
        WriteJob {
            phase: Phase::Begin,
            merge: Merge::new([entries].into_iter().chain(survivor).collect()),
            keep_deletes: true,
            table_bytes: if repair.is_level0 { u64::MAX } else { config.table_bytes },
            block_bytes: config.block_bytes,
            compress: !repair.is_level0,
            number: numbers.start,
            number_end: numbers.end,
            newest: Position(repair.newest),
            writer: None,
            made: Vec::new(),
        }
    }

    pub fn step(&mut self, disk: &mut dyn Disk, budget: u32) -> Progress {
        self.run(disk, budget).unwrap_or_else(|error| {
            self.phase = Phase::Done(Err(error));
            Progress::Done(Err(error))
        })
    }

    fn run(&mut self, disk: &mut dyn Disk, budget: u32) -> Result<Progress, JobError> {
        match &self.phase {
            Phase::Begin | Phase::Merge => {
                if self.merge_slice(disk, u64::from(budget))? {
                    self.phase = if self.made.is_empty() {
                        Phase::Done(Ok(self.output()))
                    } else {
                        Phase::SyncTable(0)
                    };
                }
                Ok(Progress::More)
            }
            Phase::SyncTable(at) => {
                let table = self.made.get(*at).expect("the table being synced is in `made`");
                Ok(Progress::Sync(SyncTarget::File(table.file())))
            }
            Phase::SyncDirectory => Ok(Progress::Sync(SyncTarget::Directory)),
            Phase::Done(result) => Ok(Progress::Done(result.clone())),
        }
    }

    /// Reports the result of the sync requested by [`Progress::Sync`].
    pub fn synced(&mut self, result: Result<(), DiskError>) {
        let (target, next) = match &self.phase {
            Phase::SyncTable(at) => {
                let table = self.made.get(*at).expect("the table being synced is in `made`");
                let next =
                    if at + 1 < self.made.len() { Phase::SyncTable(at + 1) } else { Phase::SyncDirectory };
                (SyncTarget::File(table.file()), next)
            }
            Phase::SyncDirectory => (SyncTarget::Directory, Phase::Done(Ok(self.output()))),
            // No sync was requested.
            Phase::Begin | Phase::Merge | Phase::Done(_) => return,
        };
        self.phase = match result {
            Ok(()) => next,
            Err(why) => Phase::Done(Err(JobError::Write { operation: Operation::Sync(target), why })),
        };
    }

    fn output(&self) -> JobOutput {
        JobOutput { added: self.made.clone(), ..JobOutput::default() }
    }

    /// Merges until the budget is exhausted. Returns whether the merge is complete.
    fn merge_slice(&mut self, disk: &mut dyn Disk, budget: u64) -> Result<bool, JobError> {
        let mut pages = Pages::new(disk, None);
        let mut written = 0;
        if let Phase::Begin = self.phase {
            self.merge.seek(&[], &mut pages)?;
            self.phase = Phase::Merge;
        }
        while pages.read + written < budget {
            let Some((key, value)) = self.merge.next(&mut pages)? else {
                self.finish_table(pages.disk)?;
                return Ok(true);
            };
            if value.is_none() && !self.keep_deletes {
                continue;
            }
            if self.writer.is_none() {
                assert!(self.number < self.number_end, "the job has run out of file numbers");
                self.writer = Some(Writer::new(self.number, self.block_bytes, self.compress));
                self.number += 1;
            }
            let writer = self.writer.as_mut().expect("the writer exists");
            let before = writer.len();
            let append = Operation::Append(writer.file());
            let pushed = writer.push(key, value, pages.disk);
            pushed.map_err(|why| JobError::Write { operation: append, why })?;
            written += writer.len() - before;
            if writer.len() >= self.table_bytes && self.number < self.number_end {
                self.finish_table(pages.disk)?;
            }
        }
        Ok(false)
    }

    fn finish_table(&mut self, disk: &mut dyn Disk) -> Result<(), JobError> {
        if let Some(writer) = self.writer.take() {
            let operation = Operation::Append(writer.file());
            let table =
                writer.finish(self.newest.0, disk).map_err(|why| JobError::Write { operation, why })?;
            self.made.push(table);
        }
        Ok(())
    }
}
