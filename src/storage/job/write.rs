//! Jobs that write tables: flush, compaction, repair and ingestion. Each merges its inputs into new files.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::base::bytes::Bytes;
use crate::base::sorted::OrderBy;
use crate::disk::{Disk, DiskError, SyncTarget};
use crate::storage::cache::BlockId;
use crate::storage::compaction::merge::{Merge, MergeSource};
use crate::storage::compaction::pick::Choice;
use crate::storage::config::Config;
use crate::storage::error::Operation;
use crate::storage::job::progress::{JobError, JobOutput, JobResult, Progress};
use crate::storage::job::shadows::Shadows;
use crate::storage::memtable::{Memtable, MemtableCursor};
use crate::storage::table::TableMeta;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::Run;
use crate::storage::table::writer::Writer;
use crate::storage::wal::Position;

/// The inputs of a repair.
#[derive(Clone, Debug, Hash)]
pub struct RepairInput {
    pub shadows: Shadows,
    /// The damaged table and the IDs of its damaged blocks; `None` if no part of the table is readable.
    pub survivor: Option<(Arc<TableMeta>, Vec<BlockId>)>,
    pub newest: u64,
    /// Whether the table is in level 0. That level is sorted by age, so the repair must produce a single table.
    pub is_level0: bool,
}

/// The inputs of an ingestion.
#[derive(Clone, Debug, Hash)]
pub struct IngestInput {
    pub entries: Arc<Memtable>,
    /// The tables of the last level into whose key ranges any of the entries fall, sorted by key.
    pub tables: Vec<Arc<TableMeta>>,
    pub cuts: Vec<Cut>,
}

/// A key before which the table being written ends, provided that the table has at least `least` bytes.
#[derive(Clone, Debug, Hash)]
pub struct Cut {
    pub before: Bytes,
    pub least: u64,
}

#[derive(Clone, Debug, Hash)]
enum Phase {
    /// A repair is collecting its delete markers.
    Search(Box<RepairInput>),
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
    /// The cuts that lie ahead, in descending key order. A file number is set aside for each.
    cuts: Vec<Cut>,
    writer: Option<Writer>,
    made: Vec<TableMeta>,
}

impl WriteJob {
    /// Returns a job that merges `sources` into compressed tables of the usual size, keeping deletes.
    fn new(config: &Config, sources: Vec<MergeSource>, newest: u64, numbers: Range<u64>) -> WriteJob {
        WriteJob {
            phase: Phase::Begin,
            merge: Merge::new(sources),
            keep_deletes: true,
            table_bytes: config.table_bytes,
            block_bytes: config.block_bytes,
            compress: true,
            number: numbers.start,
            number_end: numbers.end,
            newest: Position(newest),
            cuts: Vec::new(),
            writer: None,
            made: Vec::new(),
        }
    }

    /// Makes the job write a single uncompressed table if its output is meant for level 0.
    fn for_level0(self, is_level0: bool) -> WriteJob {
        if is_level0 { WriteJob { table_bytes: u64::MAX, compress: false, ..self } } else { self }
    }

    /// Returns a job that writes a frozen memtable to a single level 0 table with file number `number`.
    pub fn flush(config: &Config, memtable: Arc<Memtable>, newest: Position, number: u64) -> WriteJob {
        let sources = alloc::vec![MergeSource::Memory(MemtableCursor::new(memtable))];
        WriteJob::new(config, sources, newest.0, number..number + 1).for_level0(true)
    }

    /// Returns a job that merges the chosen tables into new tables with the given file numbers. If there is nothing to
    /// merge, the job moves the tables unchanged, which requires only a manifest edit.
    /// A new table starts before each key in `cuts`, which must be sorted.
    pub fn compact(config: &Config, choice: &Choice, cuts: Vec<Bytes>, numbers: Range<u64>) -> WriteJob {
        let newest = choice.tables().map(|table| table.newest).max().unwrap_or(0);
        let upper = choice.upper.iter().map(|table| Run::new(alloc::vec![table.clone()]));
        let runs = upper.chain([Run::new(choice.lower.clone())]);
        let moved = (choice.is_move() && cuts.is_empty())
            .then(|| choice.upper.iter().map(|table| (**table).clone()).collect());
        let done = moved.map(|added| Phase::Done(Ok(JobOutput { added, ..JobOutput::default() })));
        let job = WriteJob::new(config, runs.map(MergeSource::tables).collect(), newest, numbers);
        let cuts = cuts.into_iter().rev().map(|before| Cut { before, least: 0 }).collect();
        WriteJob { phase: done.unwrap_or(Phase::Begin), keep_deletes: !choice.is_last, cuts, ..job }
            .for_level0(choice.into == 0)
    }

    /// Returns a job that copies the readable part of a damaged table and replaces the rest with the entries in
    /// `repair`.
    pub fn repair(config: &Config, repair: RepairInput, numbers: Range<u64>) -> WriteJob {
        let job = WriteJob::new(config, Vec::new(), repair.newest, numbers).for_level0(repair.is_level0);
        WriteJob { phase: Phase::Search(Box::new(repair)), ..job }
    }

    /// Returns a job that merges a batch with tables of the last level. The tables take precedence.
    pub fn ingest(config: &Config, input: IngestInput, numbers: Range<u64>) -> WriteJob {
        let IngestInput { entries, tables, mut cuts } = input;
        cuts.order_by(|one, other| other.before.cmp(&one.before));
        let newest = tables.iter().map(|table| table.newest).max().unwrap_or(0);
        let sources =
            [MergeSource::tables(Run::new(tables)), MergeSource::Memory(MemtableCursor::new(entries))];
        WriteJob { keep_deletes: false, cuts, ..WriteJob::new(config, sources.into(), newest, numbers) }
    }

    pub fn step(&mut self, disk: &mut dyn Disk, budget: u32) -> Progress {
        self.run(disk, budget).unwrap_or_else(|error| {
            self.phase = Phase::Done(Err(error));
            Progress::Done(Err(error))
        })
    }

    fn run(&mut self, disk: &mut dyn Disk, budget: u32) -> Result<Progress, JobError> {
        if let Phase::Search(repair) = &mut self.phase
            && repair.shadows.search(&mut Pages::new(disk, None), u64::from(budget))?
            && let Phase::Search(repair) = core::mem::replace(&mut self.phase, Phase::Begin)
        {
            let survivor = repair
                .survivor
                .map(|(table, damaged)| MergeSource::tables(Run::around([table].into(), damaged)));
            self.merge = Merge::new([repair.shadows.into_source()].into_iter().chain(survivor).collect());
        }
        match &self.phase {
            Phase::Search(_) => Ok(Progress::More),
            Phase::Begin | Phase::Merge => {
                if self.merge_slice(disk, u64::from(budget))? {
                    // Even without a table, the edit of a flush names a new log, which must be in the directory.
                    self.phase =
                        if self.made.is_empty() { Phase::SyncDirectory } else { Phase::SyncTable(0) };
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
            Phase::Search(_) | Phase::Begin | Phase::Merge | Phase::Done(_) => return,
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
                self.made.extend(finish(self.writer.take(), self.newest, pages.disk)?);
                return Ok(true);
            };
            if value.is_none() && !self.keep_deletes {
                continue;
            }
            while let Some(cut) = self.cuts.pop_if(|cut| *cut.before <= *key) {
                let ended = self.writer.take_if(|writer| writer.len() >= cut.least);
                self.made.extend(finish(ended, self.newest, pages.disk)?);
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
            if writer.len() >= self.table_bytes && self.number + (self.cuts.len() as u64) < self.number_end {
                self.made.extend(finish(self.writer.take(), self.newest, pages.disk)?);
            }
        }
        Ok(false)
    }
}

/// Completes the table that `writer` has begun, if any.
fn finish(
    writer: Option<Writer>,
    newest: Position,
    disk: &mut dyn Disk,
) -> Result<Option<TableMeta>, JobError> {
    let Some(writer) = writer else { return Ok(None) };
    let operation = Operation::Append(writer.file());
    writer.finish(newest.0, disk).map(Some).map_err(|why| JobError::Write { operation, why })
}
