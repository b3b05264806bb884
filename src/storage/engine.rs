//! The engine: its in-memory state and the functions that keep this state consistent with the disk.

mod background;
mod damage;
pub(super) mod ingest;
mod journal;
mod prefetch;
mod reclaim;
pub(super) mod scan;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::mix;
use crate::base::invariant::{Broken, holds};
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::cache::{BlockId, Cache, ReadEvents};
use crate::storage::config::{Config, LEVEL0_STALL};
use crate::storage::error::{OpenError, Operation, Poisoned, ReadError, WriteError};
use crate::storage::headroom::Headroom;
use crate::storage::job::Job;
use crate::storage::journal::Journal;
use crate::storage::levels::{Levels, ManifestEdit};
use crate::storage::limits::{KEY_MAX, VALUE_MAX};
use crate::storage::manifest::Manifest;
use crate::storage::memtable::Memtable;
use crate::storage::reclaim::Reclaim;
use crate::storage::recovery::{self, Opened, Recovery};
use crate::storage::reserve::{self, Reserve};
use crate::storage::statistics::Statistics;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader;
use crate::storage::table::suspect::Suspect;
use crate::storage::table::{TableMeta, filter};
use crate::storage::wal::{Position, Wal};

/// The longest delay that [`Engine::delay`] returns.
pub const DELAY_MAX: Duration = Duration::from_millis(1);
/// Writes are delayed once this many bytes are waiting to be written to the log. The engine writes them all at once,
/// and blocks its caller while it does so.
const GROUP_BYTES: u64 = 8 << 20;

/// The ID of a sync requested by the engine. IDs are unique until the store is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SyncTicket(pub u64);

/// The ID of a job handed to the driver. IDs are unique until the store is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u64);

/// A request to the driver to sync `target` and report the result with [`Engine::synced`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SyncRequest {
    pub ticket: SyncTicket,
    pub target: SyncTarget,
}

/// The progress of a background job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Work {
    Waiting,
    Running(JobId),
    /// The new tables are durable, but the manifest edit that adds them is not.
    Written,
}

/// A frozen memtable that is being flushed. It serves reads until the manifest edit that adds its table is durable.
#[derive(Clone, Debug, Hash)]
struct Frozen {
    memtable: Arc<Memtable>,
    log: FileName,
    /// The size of the log, in bytes.
    log_len: u64,
    last: Position,
    work: Work,
    /// The file number reserved for the new table, as a range. The range is empty until the flush has started.
    numbers: core::ops::Range<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    Compaction,
    /// A repair of the damage that was known when it began.
    Repair(Suspect),
    /// A repair whose table has since turned out to have other damage, or less.
    Withdrawn,
    Ingestion,
}

/// A job in progress that replaces tables.
#[derive(Clone, Debug, Hash)]
struct Compaction {
    work: Work,
    /// The job; `None` once it has been handed to the driver.
    job: Option<Job>,
    inputs: Vec<Arc<TableMeta>>,
    purpose: Purpose,
    /// The output level.
    into: u8,
    /// The file numbers reserved for the new tables.
    numbers: core::ops::Range<u64>,
}

/// A table being verified.
#[derive(Clone, Debug, Hash)]
struct Scrubbing {
    table: Arc<TableMeta>,
    work: Work,
}

/// The stages in the cycle of verifying the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ManifestScrub {
    /// The manifest was last verified this many calls to [`Engine::scrub`] ago.
    Aged(u32),
    Running(JobId),
    Damaged,
}

/// A manifest edit that is not yet durable.
#[derive(Clone, Debug, Hash)]
struct PendingEdit {
    number: u64,
    edit: ManifestEdit,
    /// Files to remove once the edit is durable.
    obsolete: Vec<FileName>,
    is_flush: bool,
    /// Whether the edit is an ingestion that still needs [`Engine::confirm_ingestion`].
    is_unconfirmed: bool,
}

#[derive(Clone, Debug, Hash)]
enum EngineStatus {
    Open,
    Closed,
    Poisoned(Poisoned),
}

/// A node's storage engine. The [module documentation](super) describes the write path.
#[derive(Clone, Debug, Hash)]
pub struct Engine {
    config: Config,
    status: EngineStatus,
    /// The memtable that receives new writes. Scans and engine clones share it, so the first write after a clone has to
    /// copy it.
    active: Arc<Memtable>,
    frozen: Option<Frozen>,
    levels: Levels,
    cache: Cache,
    wal: Wal,
    /// The keys whose values are copied into each new log.
    kept: &'static [&'static [u8]],
    /// The position after which the active log contains more than those copies.
    carried: Position,
    journal: Option<Journal>,
    log_sync: Option<SyncRequest>,
    manifest: Manifest,
    /// The `next_file` in the edit of the latest ingestion, if it has yet to be [pinned](Engine::pin_ingestions).
    unpinned: Option<u64>,
    /// The manifest sync in progress, with the number of the last edit that it covers.
    manifest_sync: Option<(SyncRequest, u64)>,
    pending: VecDeque<PendingEdit>,
    compaction: Option<Compaction>,
    scrub: Option<Scrubbing>,
    manifest_scrub: ManifestScrub,
    /// The file numbers of the tables that [`Engine::scrub_all`] has yet to scrub.
    unscrubbed: Vec<u64>,
    /// The file number of the most recently scrubbed table.
    scrubbed: u64,
    /// The file number at which the rotation of scrubs starts over. Without this limit, a busy store would only ever
    /// scrub its new tables.
    scrubs_until: u64,
    /// The number of tables that the latest call to [`Engine::scrub`] has yet to scrub.
    scrubs_left: usize,
    /// The number of calls to [`Engine::scrub`] for which the active log has held writes.
    log_age: u32,
    /// The file numbers of the tables in which a scrub found a flaw that a compaction can fix by rewriting them.
    flawed: SortedSet<u64>,
    /// The blocks known to be damaged. Tables with damaged blocks are not compacted.
    damaged: SortedSet<BlockId>,
    /// The damaged tables, each with the keys whose state is unknown because of the damage. The field is `None` if the
    /// damage or the set of tables has changed since this list was last computed.
    suspects: Option<Vec<Suspect>>,
    /// Damaged blocks that have not yet been recorded in the manifest.
    unrecorded: Vec<BlockId>,
    /// Whether the last check found no compaction due. Reset when the set of tables or the set of damaged blocks
    /// changes.
    settled: bool,
    /// The `log_floor` of the last manifest edit.
    log_floor: u64,
    flushed: Position,
    jobs_paused: bool,
    reserve: Reserve,
    headroom: Headroom,
    reclaim: Reclaim,
    next_file: u64,
    next_ticket: u64,
    next_job: u64,
}

impl Engine {
    /// Opens the store on `disk`, or creates one if the disk is empty. Blocks on syncs. On success, all recovered data
    /// is durable; on failure, no data is lost. If the disk is full, the engine uses the reserved space to open the
    /// store and then rejects writes until more space is available.
    pub fn open(config: Config, disk: &mut dyn Disk) -> Result<(Engine, Recovery), OpenError> {
        Engine::open_keeping(config, &[], disk)
    }

    /// Like [`Engine::open`], but the values of the `kept` keys never depend on a table. Each new log gets a durable
    /// copy of them before the previous log is removed, so neither damage to a table nor a read error can hide them.
    pub fn open_keeping(
        config: Config,
        kept: &'static [&'static [u8]],
        disk: &mut dyn Disk,
    ) -> Result<(Engine, Recovery), OpenError> {
        assert!(config.level0_tables > 0 && config.table_bytes > 0, "the configuration must be valid");
        let Opened { levels, wal, flushed, active, manifest, next_file, damaged, recovery } =
            recovery::open(&config, kept, disk)?;
        let reserve = Reserve::open(config.reserve_bytes, disk)?;
        // Each run starts scrubbing at another table, because a node may restart before a rotation is complete.
        let skipped = mix(next_file, 0).checked_rem(levels.tables().count() as u64);
        let scrubbed =
            skipped.and_then(|at| levels.tables().nth(at as usize)).map_or(0, |table| table.number);
        let engine = Engine {
            status: EngineStatus::Open,
            active: Arc::new(active),
            frozen: None,
            reclaim: Reclaim::new(&levels),
            levels,
            cache: Cache::new(config.cache_bytes),
            log_floor: wal.active().number,
            flushed,
            kept,
            carried: wal.appended(),
            wal,
            journal: None,
            log_sync: None,
            manifest,
            manifest_sync: None,
            unpinned: None,
            pending: VecDeque::new(),
            compaction: None,
            scrub: None,
            manifest_scrub: ManifestScrub::Aged(0),
            unscrubbed: Vec::new(),
            scrubbed,
            scrubs_until: next_file,
            scrubs_left: 0,
            log_age: 0,
            flawed: SortedSet::new(),
            damaged,
            suspects: None,
            unrecorded: Vec::new(),
            settled: false,
            jobs_paused: false,
            reserve,
            headroom: Headroom::default(),
            next_file,
            next_ticket: 0,
            next_job: 0,
            config,
        };
        assert_eq!(engine.durable(), engine.appended(), "recovered writes must be durable");
        Ok((engine, recovery))
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the size of the tables and the active log, in bytes.
    pub fn size(&self) -> u64 {
        self.levels.iter().map(|(level, _)| self.levels.bytes(level)).sum::<u64>() + self.wal.len()
    }

    pub fn statistics(&self) -> Statistics {
        Statistics::new(&self.cache, &self.levels)
    }

    /// Returns the position of the last accepted write.
    pub fn appended(&self) -> Position {
        self.wal.appended()
    }

    /// Returns the position up to which all writes have been appended to the log file, which may not be synced yet.
    pub fn written(&self) -> Position {
        self.wal.written()
    }

    /// Returns the position up to which all writes would survive even a power failure.
    pub fn durable(&self) -> Position {
        self.wal.durable()
    }

    /// Checks the invariants, which must hold unless the engine is poisoned.
    pub fn invariants(&self) -> Result<(), Broken> {
        self.wal.invariants()?;
        self.cache.invariants()?;
        let appended = self.appended();
        holds(self.flushed <= appended, "flushed writes have been appended")?;
        holds(self.log_floor <= self.wal.active().number, "the active log is live")?;
        let frozen = self.frozen.as_ref();
        holds(frozen.is_none_or(|frozen| frozen.last <= appended), "frozen writes have been appended")?;
        let reserved = frozen.map(|frozen| frozen.numbers.end);
        let reserved = [reserved, self.compaction.as_ref().map(|compaction| compaction.numbers.end)];
        let given = reserved.into_iter().flatten().all(|end| end <= self.next_file);
        holds(given, "jobs use only file numbers that were reserved for them")
    }

    /// Returns whether the engine is rejecting writes because the disk filled up and the reserve has not yet been fully
    /// restored.
    pub fn is_full(&self) -> bool {
        !self.reserve.takes_writes()
    }

    /// Restores part of the reserve, unless a job may need the space. Returns whether the reserve has grown.
    pub fn restore_reserve(&mut self, disk: &mut dyn Disk) -> bool {
        let is_due = matches!(self.status, EngineStatus::Open) && self.is_full() && !self.is_working();
        is_due && (self.reserve.restore(disk) || !self.reserve.is_empty())
    }

    /// Runs `write`, which replaces a small file outside the engine. If the disk is full, deletes the reserve and tries
    /// once more.
    pub fn with_reserve(
        &mut self,
        disk: &mut dyn Disk,
        mut write: impl FnMut(&mut dyn Disk) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let written = write(disk);
        if written != Err(DiskError::Full) || self.reserve.is_empty() {
            return written;
        }
        self.reserve.ran_out(disk);
        write(disk)
    }

    /// Returns the rare events that occurred during reads since the last call.
    pub fn take_events(&mut self) -> ReadEvents {
        core::mem::take(&mut self.cache.events)
    }

    /// Returns why the engine stopped, or `None` if it is still running.
    pub fn poisoned(&self) -> Option<Poisoned> {
        match self.status {
            EngineStatus::Poisoned(poisoned) => Some(poisoned),
            EngineStatus::Open | EngineStatus::Closed => None,
        }
    }

    /// Returns the value of `key`, or `None` if the key does not exist. An error means that the result is unknown
    /// because of damage. [`Engine::suspects`] then lists the damaged table.
    pub fn get(&mut self, key: &[u8], disk: &mut dyn Disk) -> Result<Option<Bytes>, ReadError> {
        self.get_with(key, disk, Bytes::new)
    }

    /// Like [`Engine::get`], but passes the value to `take` without copying it first.
    pub fn get_with<T>(
        &mut self,
        key: &[u8],
        disk: &mut dyn Disk,
        take: impl FnMut(&[u8]) -> T,
    ) -> Result<Option<T>, ReadError> {
        let found = self.lookup(key, disk, take);
        found.map(Option::flatten).inspect_err(|error| self.note_damage([*error], disk))
    }

    /// Returns the memtables, newest first.
    fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        core::iter::once(&self.active).chain(self.frozen.as_ref().map(|frozen| &frozen.memtable))
    }

    /// Returns the newest entry for `key`, if any. The entry is `None` if it is a delete.
    fn lookup<T>(
        &mut self,
        key: &[u8],
        disk: &mut dyn Disk,
        mut take: impl FnMut(&[u8]) -> T,
    ) -> Result<Option<Option<T>>, ReadError> {
        let hash = filter::hash(key);
        if let Some(found) = self.memtables().find_map(|table| table.get(key, hash)) {
            return Ok(Some(found.map(take)));
        }
        let mut pages = Pages::new(disk, Some(&mut self.cache));
        for table in self.levels.candidates(key) {
            if let Some(found) = reader::find(table, key, hash, &mut take, &mut pages)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Sets `key` to a value, or deletes the key if `value` is `None`. The write is visible immediately and becomes
    /// durable once [`Engine::durable`] reaches the returned position. Never blocks: if background work has fallen too
    /// far behind, the write is rejected. If the disk fills up just after a write is accepted, the write becomes
    /// durable as soon as space is available.
    pub fn put(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        disk: &mut dyn Disk,
    ) -> Result<Position, WriteError> {
        if !matches!(self.status, EngineStatus::Open) {
            return Err(WriteError::Poisoned);
        }
        if key.len() > KEY_MAX || value.is_some_and(|value| value.len() > VALUE_MAX) {
            return Err(WriteError::TooLarge);
        }
        if !self.reserve.takes_writes() && (self.is_working() || !self.reserve.restore(disk)) {
            return Err(WriteError::Full);
        }
        // Earlier writes that are waiting for disk space must be written to the log first.
        if self.wal.is_group_stuck() && self.write_group(disk).is_err() {
            return Err(WriteError::Poisoned);
        }
        if self.wal.is_group_stuck() {
            return Err(WriteError::Full);
        }
        if self.is_behind() {
            return Err(WriteError::Overloaded);
        }
        if self.wal.is_frame_full(self.config.frame_bytes) {
            self.write_page();
        }
        let position = self.wal.append((key, value), self.config.frame_bytes);
        Arc::make_mut(&mut self.active).insert(key, value);
        if value.is_none() {
            // Both the old entry and its tombstone contain the key.
            self.note_obsolete(2 * key.len());
        }
        Ok(position)
    }

    /// Appends the current write group to the log, using the reserved space if necessary. If there is still no space,
    /// the group stays in memory until the next call.
    fn write_group(&mut self, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let mut written = self.wal.write_group(disk);
        if written == Err(DiskError::Full) && self.reserve.takes_writes() {
            self.reserve.ran_out(disk);
            written = self.wal.write_group(disk);
        }
        match written {
            Ok(()) | Err(DiskError::Full) => Ok(()),
            // The log may end in a partial frame. Everything after such a frame would be lost when the store is next
            // opened (fjall issue 308), so nothing more is appended.
            Err(why) => Err(self.poison(Operation::Append(self.wal.active()), why)),
        }
    }

    /// Returns how long the caller should wait before the next [`Engine::put`] to let background work keep up. The
    /// delay grows with the backlog, from zero to [`DELAY_MAX`]; if the backlog grows further, writes are rejected.
    /// Without this backpressure, clients would write at full speed until their writes were rejected.
    pub fn delay(&self) -> Duration {
        let share = |value: u64, from: u64, until: u64| {
            let over = value.saturating_sub(from).min(until.saturating_sub(from));
            DELAY_MAX.as_nanos().saturating_mul(over) / until.saturating_sub(from).max(1)
        };
        let trigger = u64::from(self.config.level0_tables);
        let stall = trigger.saturating_mul(u64::from(LEVEL0_STALL));
        let tables = share(self.levels.level(0).len() as u64, trigger.saturating_mul(2), stall);
        // Level 0 grows in a few coarse steps. If the delay grew linearly, the very first step would all but stop
        // writes, so the delay grows cubically instead.
        let tables = tables.pow(3).div_ceil(DELAY_MAX.as_nanos().pow(2));
        let full = self.config.memtable_bytes;
        let memory = share(self.wal.len(), full, full.saturating_mul(2));
        let group = share(self.wal.group_len(), GROUP_BYTES, 2 * GROUP_BYTES);
        Duration(tables.max(memory).max(group))
    }

    /// Returns true if compaction has fallen too far behind or if the active memtable's log has reached twice its
    /// normal size. The latter happens if the previous memtable is still being flushed or if a sync takes a very long
    /// time.
    pub fn is_behind(&mut self) -> bool {
        let stall = self.config.level0_tables.saturating_mul(LEVEL0_STALL);
        let behind = self.levels.level(0).len() >= stall as usize;
        (behind && (self.compaction.is_some() || self.pick().is_some()))
            || (self.wal.len() >= self.config.memtable_bytes.saturating_mul(2) && self.has_new_writes())
    }

    /// Freezes the memtable if its log has reached `bytes` and the previous memtable has been flushed. If the disk is
    /// full, the memtable stays active.
    fn freeze(&mut self, bytes: u64, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        let is_full = self.wal.len() >= bytes && (self.has_new_writes() || self.is_log_old());
        if !is_full || self.frozen.is_some() || !self.reserve.takes_writes() {
            return Ok(());
        }
        self.write_page();
        let (log, log_len, last) = (self.wal.active(), self.wal.len(), self.wal.appended());
        let number = self.take_files(1).start;
        match self.wal.rotate(number, disk) {
            Ok(()) => {}
            Err(DiskError::Full) => {
                self.reserve.ran_out(disk);
                return Ok(());
            }
            Err(why) => return Err(self.poison(Operation::Append(self.wal.active()), why)),
        }
        (self.log_age, self.reclaim.added) = (0, 0);
        let mut next = Memtable::new(self.config.memtable_bytes);
        if let Some(active) = Arc::get_mut(&mut self.active) {
            next.take_spare(active);
        }
        let memtable = core::mem::replace(&mut self.active, Arc::new(next));
        self.frozen = Some(Frozen { memtable, log, log_len, last, work: Work::Waiting, numbers: 0..0 });
        self.log_kept_keys(disk);
        self.write_page();
        self.carried = self.appended();
        Ok(())
    }

    /// Copies the kept keys that the active log lacks. After opening a store that an earlier build has written, call
    /// this once the journal has been resumed.
    pub fn log_kept_keys(&mut self, disk: &mut dyn Disk) {
        for key in self.kept {
            if self.active.get(key, filter::hash(key)).is_none()
                && let Ok(Some(value)) = self.get(key, disk)
            {
                self.add_to_frame(key, Some(&value));
            }
        }
    }

    fn has_new_writes(&self) -> bool {
        self.appended() > self.carried
    }

    /// Returns whether a flush or a compaction is running, or a flush has yet to try the space of the reserve. While
    /// the disk is full, the engine rejects new writes until the job finishes, because the job may need the remaining
    /// space before it can free any.
    fn is_working(&self) -> bool {
        let flush = self.frozen.as_ref().map(|frozen| frozen.work);
        let compaction = self.compaction.as_ref().map(|compaction| compaction.work);
        [flush, compaction].into_iter().flatten().any(|work| work != Work::Waiting)
            || flush.is_some() && self.reserve.takes_jobs()
    }

    /// Returns a manifest edit that changes nothing.
    fn empty_edit(&self) -> ManifestEdit {
        let (log_floor, flushed, next_file) = (self.log_floor, self.flushed.0, self.next_file);
        ManifestEdit { log_floor, flushed, next_file, ..ManifestEdit::default() }
    }

    fn take_files(&mut self, count: u64) -> core::ops::Range<u64> {
        let first = self.next_file;
        self.next_file += count;
        first..self.next_file
    }

    fn poison(&mut self, operation: Operation, why: DiskError) -> Poisoned {
        let poisoned = Poisoned { why, operation };
        self.status = EngineStatus::Poisoned(poisoned);
        poisoned
    }

    /// Blocks until all writes would survive a crash. [`Engine::durable`] does not advance until the driver's next
    /// sync.
    pub fn sync_now(&mut self, disk: &mut dyn Disk) -> Result<(), WriteError> {
        if !matches!(self.status, EngineStatus::Open) {
            return Err(WriteError::Poisoned);
        }
        self.write_page();
        self.wal.sync_now(disk).map_err(|failure| match failure {
            (Operation::Append(_), DiskError::Full) => WriteError::Full,
            (operation, why) => {
                self.poison(operation, why);
                WriteError::Poisoned
            }
        })
    }

    /// Like [`Engine::sync_now`], but if the disk is full, deletes the reserve and tries once more.
    pub fn sync_with_reserve(&mut self, disk: &mut dyn Disk) -> Result<(), WriteError> {
        let synced = self.sync_now(disk);
        if synced != Err(WriteError::Full) || self.reserve.is_empty() {
            return synced;
        }
        self.reserve.ran_out(disk);
        self.sync_now(disk)
    }

    /// Closes the store cleanly: makes all writes durable and marks the end of the log. Blocks on syncs. A closed
    /// engine accepts no writes. The files of unfinished jobs are removed when the store is next opened.
    pub fn close(&mut self, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        match self.status {
            EngineStatus::Open => {}
            EngineStatus::Closed => return Ok(()),
            EngineStatus::Poisoned(poisoned) => return Err(poisoned),
        }
        if !self.reserve.takes_writes() {
            // Release the partially restored reserve to make room for the end frame.
            reserve::release(disk);
        }
        self.write_page();
        let mut ended = self.wal.end(disk);
        // The disk may have filled up since the last write.
        if matches!(ended, Err((Operation::Append(_), DiskError::Full))) && reserve::release(disk) {
            ended = self.wal.end(disk);
        }
        ended.map_err(|(operation, why)| self.poison(operation, why))?;
        // Without room for the record, the stop is still clean, but a truncated log would look like a crash.
        if !self.record_log_end(disk)? && reserve::release(disk) {
            self.record_log_end(disk)?;
        }
        self.status = EngineStatus::Closed;
        Ok(())
    }

    /// Records the end of the log in another file, because a truncation would take the end frame with it. Returns false
    /// if the disk is full.
    fn record_log_end(&mut self, disk: &mut dyn Disk) -> Result<bool, Poisoned> {
        let temp = FileName::new(FileKind::Temp, self.take_files(1).start);
        let recorded = self.manifest.record_log_end(self.wal.durable(), temp, disk);
        recorded.map_err(|why| self.poison(Operation::Append(temp), why))
    }
}
