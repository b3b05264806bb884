//! The engine's background work: the syncs and jobs it requests from its driver, and the manifest edits that commit job
//! results.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{
    Compaction, Engine, EngineStatus, JobId, ManifestScrub, PendingEdit, Purpose, SyncRequest, SyncTicket,
    Work,
};
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::compaction::pick::{self, Choice};
use crate::storage::error::{Operation, Poisoned};
use crate::storage::job::Job;
use crate::storage::job::progress::{JobError, JobResult};
use crate::storage::levels::ManifestEdit;
use crate::storage::manifest::{self, CURRENT, Current};
use crate::storage::recovery;
use crate::storage::table::TableMeta;

/// The number of log bytes that [`Engine::shorten_log`] may leave for recovery to replay.
const REPLAY_BYTES: u64 = 16 << 20;

/// The number of scrub intervals after which the memtable is flushed even if it is small. Nothing reads a log until the
/// next start, when the memtable is gone, so damage to the log of a quiet store would otherwise go unrepaired.
const LOG_AGE_MAX: u32 = 16;

/// The number of scrub intervals after which the manifest is verified again.
const MANIFEST_AGE_MAX: u32 = 64;

impl Engine {
    pub(super) fn is_log_old(&self) -> bool {
        self.log_age >= LOG_AGE_MAX
    }

    /// Returns whether another program has deleted the log or the manifest. If so, the engine replaces both as soon as
    /// it can, and scrubs all tables, because these may be gone too.
    pub fn check_log(&mut self, disk: &mut dyn Disk) -> bool {
        let is_deleted = disk.has_lost(self.wal.active()) || disk.has_lost(self.manifest.file());
        if is_deleted {
            self.distrust_log();
            self.scrub_all();
        }
        is_deleted
    }

    /// Makes the engine flush the memtable and rewrite the manifest, both from memory.
    fn distrust_log(&mut self) {
        self.log_age = LOG_AGE_MAX;
        self.manifest_scrub = ManifestScrub::Damaged;
    }

    /// Returns whether a recovery would find all durable writes and edits. After a clean stop, it demands both.
    fn is_recoverable(&self, disk: &mut dyn Disk) -> bool {
        // The cache would hide damage that the next start may find on the device.
        let is_read =
            |file: &FileName| matches!(file.kind, FileKind::Wal | FileKind::Manifest) || *file == CURRENT;
        disk.list().into_iter().flatten().filter(is_read).for_each(|file| disk.evict(file));
        let found = recovery::examine(disk).ok().flatten();
        found.is_some_and(|found| found.end >= self.durable() && found.edits >= self.manifest.durable())
    }

    /// Returns the next sync to start, if any. Call repeatedly until it returns `None`. At most one log sync and one
    /// manifest sync are in flight at a time. If a log sync can start, this function first freezes a full memtable and
    /// appends the current write group to the log. An error means that the disk has failed.
    pub fn poll_sync(&mut self, disk: &mut dyn Disk) -> Result<Option<SyncRequest>, Poisoned> {
        match self.status {
            EngineStatus::Open => {}
            EngineStatus::Closed => return Ok(None),
            EngineStatus::Poisoned(poisoned) => return Err(poisoned),
        }
        if self.manifest_scrub == ManifestScrub::Damaged {
            self.renew_manifest(disk)?;
        }
        if self.wal.is_idle() {
            self.write_page();
            self.freeze(if self.is_log_old() { 0 } else { self.config.memtable_bytes }, disk)?;
            self.start_reclaiming(disk)?;
        }
        if self.wal.is_group_due() {
            self.write_group(disk)?;
        }
        let ticket = SyncTicket(self.next_ticket);
        let request = if self.log_sync.is_none()
            && let Some(target) = self.wal.poll_sync()
        {
            *self.log_sync.insert(SyncRequest { ticket, target })
        } else if self.manifest_sync.is_none() && self.manifest.durable() < self.manifest.appended() {
            let request = SyncRequest { ticket, target: SyncTarget::File(self.manifest.file()) };
            self.manifest_sync = Some((request, self.manifest.appended()));
            request
        } else {
            return Ok(None);
        };
        self.next_ticket += 1;
        Ok(Some(request))
    }

    /// Reports the result of a sync. Unknown tickets are ignored. A failed sync is never retried: the engine stops, and
    /// writes that were not yet durable may be lost.
    pub fn synced(
        &mut self,
        ticket: SyncTicket,
        result: Result<(), DiskError>,
        disk: &mut dyn Disk,
    ) -> Result<(), Poisoned> {
        match self.status {
            EngineStatus::Open => {}
            EngineStatus::Closed => return Ok(()),
            EngineStatus::Poisoned(poisoned) => return Err(poisoned),
        }
        if let Some(request) = self.log_sync.take_if(|request| request.ticket == ticket) {
            result.map_err(|why| self.poison(Operation::Sync(request.target), why))?;
            self.wal.synced();
        } else if let Some((request, covered)) =
            self.manifest_sync.take_if(|(request, _)| request.ticket == ticket)
        {
            result.map_err(|why| self.poison(Operation::Sync(request.target), why))?;
            self.manifest.synced(covered);
            self.confirm_ingestion(disk)?;
            self.install(disk);
            self.renew_manifest(disk)?;
        }
        Ok(())
    }

    /// Replaces a long or damaged manifest with a snapshot. This blocks on a few syncs, but a manifest counts as long
    /// only once its edits have grown to the size of a memtable.
    fn renew_manifest(&mut self, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let is_idle = self.manifest.durable() == self.manifest.appended();
        let is_damaged = self.manifest_scrub == ManifestScrub::Damaged;
        let is_due = is_damaged || self.manifest.is_overgrown(self.config.memtable_bytes);
        if !is_idle || !is_due || !disk.responds() {
            return Ok(());
        }
        if is_damaged {
            // The disk may have no room for the new files, so the next scrub verifies the manifest again.
            self.manifest_scrub = ManifestScrub::Aged(MANIFEST_AGE_MAX - 1);
        }
        let first = self.take_files(2).start;
        let temps = [first, first + 1].map(|number| FileName::new(FileKind::Temp, number));
        let rest = ManifestEdit { damaged: self.damaged.iter().copied().collect(), ..self.empty_edit() };
        let snapshot = manifest::snapshot(&self.levels, &rest, self.config.edit_tables);
        let rewritten = self.manifest.rewrite(&snapshot, temps, is_damaged, disk);
        rewritten.map_err(|why| self.poison(Operation::Append(self.manifest.file()), why))
    }

    /// Applies all newly durable manifest edits and removes obsolete files. Reads then use the new tables.
    fn install(&mut self, disk: &mut dyn Disk) {
        while let Some(pending) = self.pending.pop_front() {
            if pending.number > self.manifest.durable() {
                self.pending.push_front(pending);
                return;
            }
            self.levels =
                self.levels.apply(&pending.edit).expect("edits made by the engine are always valid");
            (self.settled, self.suspects) = (false, None);
            let levels = &self.levels;
            self.damaged.retain(|(number, _)| levels.tables().any(|table| table.number == *number));
            if pending.is_flush {
                self.retire_frozen();
            } else {
                self.compaction = None;
            }
            for file in pending.obsolete {
                if file.kind == FileKind::Table {
                    self.cache.forget_table(file.number);
                }
                // If the removal fails, the file is removed when the store is next opened.
                let _ = disk.remove(file);
            }
        }
    }

    /// Discards the frozen memtable. Its memory is reused unless an engine clone shares it.
    fn retire_frozen(&mut self) {
        if let Some(flushed) = self.frozen.take().and_then(|frozen| Arc::into_inner(frozen.memtable))
            && let Some(active) = Arc::get_mut(&mut self.active)
        {
            active.recycle(flushed, self.config.memtable_bytes);
        }
    }

    /// Prepares for [`Engine::close`]: if the logs are long, due for replacement or damaged, flushes the memtables so
    /// that the store can be reopened quickly. Blocks until the flushes are durable, but gives up if the disk is full.
    /// Returns whether it attempted a flush.
    pub fn shorten_log(&mut self, disk: &mut dyn Disk) -> Result<bool, Poisoned> {
        let bytes = self.wal.len() + self.frozen.as_ref().map_or(0, |frozen| frozen.log_len);
        if !matches!(self.status, EngineStatus::Open) {
            return Ok(false);
        }
        if bytes <= REPLAY_BYTES && !self.is_log_old() && self.is_recoverable(disk) {
            return Ok(false);
        }
        // Rewriting the manifest costs less than verifying it together with a long log.
        self.distrust_log();
        // The engine cannot wait for the driver's results, so it redoes any unfinished work itself. A repeated flush
        // uses a new file number.
        for request in [self.log_sync, self.manifest_sync.map(|(request, _)| request)].into_iter().flatten() {
            self.synced(request.ticket, disk.sync(request.target), disk)?;
        }
        if let Some(frozen) = self.frozen.as_mut().filter(|frozen| frozen.work != Work::Written) {
            frozen.work = Work::Waiting;
        }
        while self.reserve.takes_writes() {
            self.freeze(0, disk)?;
            if let Some(request) = self.poll_sync(disk)? {
                self.synced(request.ticket, disk.sync(request.target), disk)?;
            } else if let Some((id, job)) = self.poll_flush() {
                self.job_done(id, job.run(disk, u32::MAX), disk)?;
            } else {
                break;
            }
        }
        Ok(true)
    }

    /// Pauses or resumes the jobs that write files. During a pause, the engine hands out no such jobs. The caller
    /// decides how long the pause lasts, because the engine has no clock.
    pub fn pause_jobs(&mut self, paused: bool) {
        self.jobs_paused = paused;
    }

    /// Returns the next job to start, if any. Call repeatedly until it returns `None`. At most one flush, one
    /// compaction or repair, one scrub of a table and one of the manifest are in progress at a time.
    pub fn poll_job(&mut self) -> Option<(JobId, Job)> {
        if !matches!(self.status, EngineStatus::Open) {
            return None;
        }
        let writes = self.reserve.takes_jobs() && !self.jobs_paused;
        let job = if writes { self.poll_flush().or_else(|| self.poll_compaction()) } else { None };
        job.or_else(|| self.poll_scrub()).or_else(|| self.poll_manifest_scrub())
    }

    fn poll_manifest_scrub(&mut self) -> Option<(JobId, Job)> {
        let ManifestScrub::Aged(MANIFEST_AGE_MAX..) = self.manifest_scrub else { return None };
        let id = self.take_job_id();
        self.manifest_scrub = ManifestScrub::Running(id);
        let expected = Current { manifest: self.manifest.file().number, edits: self.manifest.durable() };
        Some((id, Job::scrub_manifest(expected)))
    }

    fn poll_scrub(&mut self) -> Option<(JobId, Job)> {
        self.continue_scrubbing();
        let id = JobId(self.next_job + 1);
        let scrub = self.scrub.as_mut().filter(|scrub| scrub.work == Work::Waiting)?;
        scrub.work = Work::Running(id);
        let job = Job::scrub(scrub.table.clone());
        self.next_job = id.0;
        Some((id, job))
    }

    /// Returns the flush to start, if any. A memtable is flushed only after its log has become durable. Otherwise, the
    /// log might be removed while still being synced, and a write would have two ways to become durable: through the
    /// log or through the table. The copies of the kept keys must be durable too, because the flush removes the old
    /// log.
    fn poll_flush(&mut self) -> Option<(JobId, Job)> {
        let durable = self.wal.durable();
        let frozen = self.frozen.as_ref()?;
        if frozen.work != Work::Waiting || durable < self.carried {
            return None;
        }
        let (memtable, last) = (frozen.memtable.clone(), frozen.last);
        let id = self.take_job_id();
        let numbers = self.take_files(1);
        let job = Job::flush(&self.config, memtable, last, numbers.start);
        if let Some(frozen) = &mut self.frozen {
            frozen.work = Work::Running(id);
            frozen.numbers = numbers;
        }
        Some((id, job))
    }

    fn poll_compaction(&mut self) -> Option<(JobId, Job)> {
        if self.compaction.is_none() {
            let choice = self.pick()?;
            let bytes: u64 = choice.tables().fold(0, |sum, table| sum.saturating_add(table.size()));
            let cuts = pick::cuts(&self.levels, &self.config, &choice);
            let is_move = choice.is_move() && cuts.is_empty();
            let numbers = self.take_files(if is_move { 0 } else { self.outputs(bytes) + cuts.len() as u64 });
            let job = Some(Job::compact(&self.config, &choice, cuts, numbers.clone()));
            self.reclaim.note_compaction(&choice, &self.levels);
            let inputs = choice.tables().cloned().collect();
            self.compaction = Some(Compaction {
                work: Work::Waiting,
                job,
                inputs,
                purpose: Purpose::Compaction,
                into: choice.into,
                numbers,
            });
        }
        let id = JobId(self.next_job + 1);
        let compaction = self.compaction.as_mut()?;
        let job = compaction.job.take()?;
        compaction.work = Work::Running(id);
        self.next_job = id.0;
        Some((id, job))
    }

    /// Returns how many file numbers to reserve for a merge that reads `bytes` bytes. The result is about twice the
    /// number of tables that the input would fill, which is normally enough. If the numbers run out, the last table
    /// grows beyond `table_bytes`.
    pub(super) fn outputs(&self, bytes: u64) -> u64 {
        2 * (bytes / self.config.table_bytes) + 2
    }

    /// Returns the next compaction. If none is due, the engine caches that result to avoid repeating the search after
    /// every node step.
    pub(super) fn pick(&mut self) -> Option<Choice> {
        if self.settled {
            return None;
        }
        self.flawed.retain(|&table| self.levels.find(table).is_some());
        let damaged = self.damaged.iter().map(|(number, _)| *number).collect();
        let choice = pick::pick(&self.levels, &self.config, &damaged)
            .or_else(|| self.flawed.iter().find_map(|&table| pick::in_place(&self.levels, table, &damaged)))
            .or_else(|| pick::sink(&self.levels, &self.config, self.sinks_until()?, &damaged));
        self.settled = choice.is_none();
        self.headroom.has_failed_job &= !self.settled;
        let is_tight = self.headroom.is_short || self.headroom.has_failed_job;
        let usual = choice.as_ref().filter(|_| is_tight);
        usual.and_then(|usual| pick::frugal(&self.levels, &self.config, usual, &damaged)).or(choice)
    }

    fn take_job_id(&mut self) -> JobId {
        self.next_job += 1;
        JobId(self.next_job)
    }

    /// Returns whether a flush, a compaction or a repair has yet to be committed.
    pub fn is_writing_tables(&self) -> bool {
        self.frozen.is_some() || self.compaction.is_some()
    }

    /// Returns whether `id` belongs to the flush in progress.
    pub fn is_flush(&self, id: JobId) -> bool {
        self.frozen.as_ref().is_some_and(|frozen| frozen.work == Work::Running(id))
    }

    /// Returns whether `id` belongs to the compaction or repair in progress.
    pub fn is_compaction(&self, id: JobId) -> bool {
        self.compaction.as_ref().is_some_and(|compaction| compaction.work == Work::Running(id))
    }

    /// Reports the result of a job. Unknown IDs are ignored.
    pub fn job_done(&mut self, id: JobId, result: JobResult, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        match self.status {
            EngineStatus::Open => {}
            EngineStatus::Closed => return Ok(()),
            EngineStatus::Poisoned(poisoned) => return Err(poisoned),
        }
        if self.is_flush(id) {
            self.flushed(result, disk)
        } else if self.is_compaction(id) {
            self.compacted(result, disk)
        } else if let Some(scrub) = self.scrub.take_if(|scrub| scrub.work == Work::Running(id)) {
            self.scrubbed = scrub.table.number;
            if let Ok(output) = result {
                if output.needs_rewrite {
                    self.flawed.insert(scrub.table.number);
                    self.settled = false;
                }
                self.note_damage(output.damaged, disk);
            }
            Ok(())
        } else if self.manifest_scrub == ManifestScrub::Running(id) {
            let is_damaged = result.is_ok_and(|output| output.has_damage());
            self.manifest_scrub = if is_damaged { ManifestScrub::Damaged } else { ManifestScrub::Aged(0) };
            Ok(())
        } else {
            Ok(())
        }
    }

    fn flushed(&mut self, result: JobResult, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let frozen = self.frozen.as_mut().expect("the caller checked this");
        let (log, last, numbers) = (frozen.log, frozen.last, frozen.numbers.clone());
        assert!(last <= self.wal.durable(), "a flushed memtable's log must be durable");
        let done = match result {
            Ok(output) => {
                frozen.work = Work::Written;
                let before = (self.log_floor, self.flushed);
                (self.log_floor, self.flushed) = (self.wal.active().number, last);
                let done = self.append_edit(true, 0, output.added, Vec::new(), alloc::vec![log], disk)?;
                if done == JobFate::Full {
                    (self.log_floor, self.flushed) = before;
                }
                done
            }
            Err(JobError::Read(_)) => unreachable!("a flush reads no tables"),
            Err(JobError::Write { operation, why }) => self.job_failed(operation, why, disk)?,
        };
        if done == JobFate::Full {
            self.remove_tables(numbers, disk);
            self.frozen.as_mut().expect("the caller checked this").work = Work::Waiting;
        }
        Ok(())
    }

    fn compacted(&mut self, result: JobResult, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let compaction = self.compaction.as_mut().expect("the caller checked this");
        let inputs: Vec<u64> = compaction.inputs.iter().map(|table| table.number).collect();
        let (numbers, into) = (compaction.numbers.clone(), compaction.into);
        let done = match result {
            // The readable block may contain data that no other replica has, and the Merkle trees count it again.
            Ok(_) if compaction.purpose == Purpose::Withdrawn => JobFate::Needless,
            Ok(output) => {
                compaction.work = Work::Written;
                if compaction.purpose != Purpose::Compaction {
                    // The new data bypasses the log, and must not outlast the writes that have prepared for it.
                    self.manifest.demand_log(self.wal.durable());
                }
                // A table that was only moved is still needed.
                let kept = |number: &&u64| output.added.iter().any(|table| table.number == **number);
                let obsolete = inputs.iter().filter(|number| !kept(number));
                let obsolete = obsolete.map(|number| FileName::new(FileKind::Table, *number)).collect();
                self.append_edit(false, into, output.added, inputs, obsolete, disk)?
            }
            Err(JobError::Write { operation, why }) => self.job_failed(operation, why, disk)?,
            Err(JobError::Read(error)) => {
                // The damage affects only the keys in the unreadable block. Discard the compaction's output and keep
                // the old tables.
                if compaction.purpose != Purpose::Compaction {
                    // Each attempt at the repair would find only one more bad block, but a scrub finds them all.
                    self.unscrubbed.push(error.file.number);
                }
                self.note_damage([error], disk);
                JobFate::Damaged
            }
        };
        if done != JobFate::Appended {
            self.remove_tables(numbers, disk);
            self.compaction = None;
        }
        Ok(())
    }

    /// Handles a disk error in a job. If the disk is full, only the job fails: its output is discarded, and its inputs
    /// are unchanged. The same applies if a sync of one of the job's files reports a full disk. Any other error stops
    /// the engine.
    fn job_failed(
        &mut self,
        operation: Operation,
        why: DiskError,
        disk: &mut dyn Disk,
    ) -> Result<JobFate, Poisoned> {
        if why != DiskError::Full || operation == Operation::Sync(SyncTarget::Directory) {
            return Err(self.poison(operation, why));
        }
        self.reserve.ran_out(disk);
        self.reclaim.give_up();
        self.headroom.has_failed_job = true;
        Ok(JobFate::Full)
    }

    /// Removes the tables with the given file numbers. Most of the numbers were never assigned to a file. A file that
    /// cannot be removed now is removed when the store is next opened.
    fn remove_tables(&mut self, numbers: core::ops::Range<u64>, disk: &mut dyn Disk) {
        for number in numbers {
            let _ = disk.remove(FileName::new(FileKind::Table, number));
        }
    }

    /// Appends an edit to the manifest. The edit takes effect once it is durable; the tables that it adds are already
    /// durable. If the disk is full, the reserve is used. If the reserve is too small, the manifest is left unchanged.
    fn append_edit(
        &mut self,
        is_flush: bool,
        level: u8,
        added: Vec<TableMeta>,
        removed: Vec<u64>,
        obsolete: Vec<FileName>,
        disk: &mut dyn Disk,
    ) -> Result<JobFate, Poisoned> {
        let is_unconfirmed = !is_flush && self.is_ingesting();
        // Its `next_file` then distinguishes the edit of an ingestion from all earlier ones.
        self.take_files(is_unconfirmed.into());
        let added = added.into_iter().map(|table| (level, table)).collect();
        let edit = ManifestEdit { added, removed, ..self.empty_edit() };
        let file = self.manifest.file();
        let mut appended = self.manifest.append(&edit, disk);
        if appended == Err(DiskError::Full) && self.reserve.takes_jobs() {
            self.reserve.ran_out(disk);
            appended = self.manifest.append(&edit, disk);
        }
        match appended {
            Ok(number) => {
                self.pending.push_back(PendingEdit { number, edit, obsolete, is_flush, is_unconfirmed });
                Ok(JobFate::Appended)
            }
            Err(DiskError::Full) => {
                self.reserve.ran_out(disk);
                Ok(JobFate::Full)
            }
            Err(why) => Err(self.poison(Operation::Append(file), why)),
        }
    }
}

/// How the engine handled a job's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JobFate {
    /// The manifest edit was appended.
    Appended,
    /// The disk is full; the job can be retried.
    Full,
    /// One of the job's input tables is damaged.
    Damaged,
    /// The repair would drop a block that became readable again while it was running.
    Needless,
}
