//! Opens a store after a clean shutdown or a crash.
//!
//! 1. `current` identifies the manifest, and the manifest lists the live tables and the first live log.
//! 2. Recovery replays the live logs into a memtable, frame by frame, up to the first torn frame. After a clean stop,
//!    the logs must reach the position that `current` records. After a repair or an ingestion, they must reach the
//!    position that the manifest demands.
//! 3. Recovery writes the memtable to level 0 as a table and syncs it. It then creates a new log and a new manifest,
//!    and points `current` at that manifest. The store is now open, and recovery removes unreferenced files.
//!
//! Step 3 ensures that a restarted process never serves a write that could still be lost. If a sync failed before the
//! restart, the kernel may return the unsynced bytes from the page cache and consider those bytes clean even though
//! they are not on disk. Syncing the old log again would then succeed without writing them (Rebello et al. 2020).
//! Recovery therefore *copies* the surviving writes to a new file and syncs that file. The new file is a table, because
//! the writes would eventually have to be flushed to one anyway. The cost is one small table per restart, which
//! compaction later merges with other tables.
//!
//! If a crash interrupts recovery before `current` has been replaced, the old `current` and all the files it references
//! are unchanged, but there may be new, unreferenced files. Their numbers are never reused, because each new number is
//! higher than that of any existing file.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::codec;
use crate::base::sorted::SortedSet;
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::cache::BlockId;
use crate::storage::config::Config;
use crate::storage::error::OpenError;
use crate::storage::frame::{Frame, FrameKind, FrameRead, HEADER_LEN, Reader};
use crate::storage::job::Job;
use crate::storage::job::progress::JobError;
use crate::storage::levels::{Levels, ManifestEdit};
use crate::storage::limits::NUMBER_MAX;
use crate::storage::manifest::{self, CURRENT, Contents, Manifest};
use crate::storage::memtable::Memtable;
use crate::storage::record::{self, Record};
use crate::storage::reserve;
use crate::storage::table::{TableMeta, filter};
use crate::storage::wal::{self, LogStart, Position, Wal};

/// The only key that the engine itself writes. Its value is the `next_file` that the manifest must have reached. An
/// ingestion bypasses the log, so later writes in the log could otherwise vouch for data that an older manifest lacks.
pub const PIN: &[u8] = b"\x02pin";

/// The result of recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Recovery {
    /// The number of writes replayed from the log.
    pub replayed: u64,
    /// The number of bytes truncated from the end of the log. There is no evidence that any of these bytes were synced.
    pub torn_bytes: u64,
    /// Whether the store was closed cleanly. If so, no write can be missing. Otherwise, the loss of the last synced
    /// writes would look like a crash, so the node should promptly compare its data with the other replicas.
    pub clean: bool,
    /// The number of unreferenced files that recovery removed.
    pub removed_orphans: u64,
    /// The number of unreferenced tables that recovery removed. Such tables are the inputs or outputs of an interrupted
    /// flush or compaction.
    pub orphan_tables: u64,
    /// The number of logs replayed. There is more than one if a frozen memtable had not yet been flushed.
    pub logs: u64,
    /// Whether an edit at the end of the manifest was ignored because there was no evidence that it had been synced.
    pub is_manifest_torn: bool,
    /// Whether recovery had to use the reserved space because the disk was full.
    pub used_reserve: bool,
}

/// The parts of a newly opened store, from which the engine is built.
pub struct Opened {
    pub levels: Levels,
    pub wal: Wal,
    /// The position after which the new log begins.
    pub flushed: Position,
    /// The values of the kept keys, which are all that the new log contains.
    pub active: Memtable,
    pub manifest: Manifest,
    pub next_file: u64,
    /// Damaged blocks in live tables.
    pub damaged: SortedSet<BlockId>,
    pub recovery: Recovery,
}

/// Recovers the store. If the disk is full, deletes the reserve and the output of unfinished jobs, and retries.
pub fn open(config: &Config, kept: &[&[u8]], disk: &mut dyn Disk) -> Result<Opened, OpenError> {
    match attempt_or_undo(config, kept, disk) {
        Err(OpenError::Disk(DiskError::Full)) => {
            let used_reserve = reserve::release(disk);
            remove_unfinished_tables(disk)?;
            let opened = attempt_or_undo(config, kept, disk)?;
            Ok(Opened { recovery: Recovery { used_reserve, ..opened.recovery }, ..opened })
        }
        result => result,
    }
}

/// Frees space for a small file that must be written before the store is opened. Returns false if that has failed.
pub fn make_room(disk: &mut dyn Disk) -> bool {
    // A partly restored reserve may be too small, so the tables go in any case.
    let has_released = reserve::release(disk);
    remove_unfinished_tables(disk).is_ok() || has_released
}

/// Attempts a recovery. If the disk is full, removes the new files, unless `current` already refers to them.
fn attempt_or_undo(config: &Config, kept: &[&[u8]], disk: &mut dyn Disk) -> Result<Opened, OpenError> {
    let before = disk.list()?;
    let result = attempt(config, kept, disk);
    if matches!(result, Err(OpenError::Disk(DiskError::Full))) {
        let current = manifest::read_current(disk)?.map(|it| FileName::new(FileKind::Manifest, it.manifest));
        if current.is_none_or(|manifest| before.contains(&manifest)) {
            for file in disk.list()?.into_iter().filter(|file| before.binary_search(file).is_err()) {
                disk.remove(file)?;
            }
        }
    }
    result
}

/// Removes the tables that the manifest has never listed. Those that an edit has removed must stay, because that edit
/// may not be durable. Does nothing if the manifest or the list of tables is incomplete.
fn remove_unfinished_tables(disk: &mut dyn Disk) -> Result<(), OpenError> {
    // A failed attempt may have replaced `current`, in which case the previous manifest still matters until this sync.
    disk.sync(SyncTarget::Directory)?;
    let files = disk.list()?;
    let Survey { contents, live, has_all_tables, .. } = read(&files, disk)?;
    let is_unfinished = |file: &FileName| {
        file.kind == FileKind::Table && !live.contains(file) && !contents.removed.contains(&file.number)
    };
    if has_all_tables && !contents.is_torn {
        files.into_iter().filter(is_unfinished).try_for_each(|file| disk.remove(file))?;
    }
    Ok(())
}

fn attempt(config: &Config, kept: &[&[u8]], disk: &mut dyn Disk) -> Result<Opened, OpenError> {
    let files = disk.list()?;
    let mut numbers = Numbers::above(&files)?;
    let Survey { contents, replay, live, has_all_tables } = read(&files, disk)?;
    // Trim the trailing zeros from each log, because the flush may need the space if the disk is full.
    for (log, end) in replay.ends {
        if end < disk.len(log)? {
            disk.truncate(log, end)?;
        }
    }
    let mut levels = contents.levels;
    numbers.next = numbers.next.max(contents.rest.next_file);
    // The copies of the kept keys share their positions with writes in a table, so losing them sets nothing back.
    let recovered = replay.position.max(Position(levels.newest()));
    let replayed = Arc::new(replay.memtable);
    let copies = kept.iter().filter_map(|&key| Some((key, Some(replayed.get(key, filter::hash(key))??))));
    let copies: Vec<Record> = copies.collect();
    let has_only_copies = replay.found.replayed == copies.len() as u64 && recovered.0 == levels.newest();
    if !replayed.is_empty() && !has_only_copies {
        let table = flush(config, replayed.clone(), recovered, numbers.take(), disk)?;
        let added = table.into_iter().map(|table| (0, table)).collect();
        let edit = ManifestEdit { added, ..ManifestEdit::default() };
        levels = levels.apply(&edit).expect("a new table can always be added to level 0");
    }
    let (log, manifest, temp) = (numbers.take(), numbers.take(), numbers.take());
    // The copies reuse the last positions. New ones would leave a gap in the journal and disguise an old disk.
    let flushed = Position(recovered.0 - copies.len() as u64);
    let wal = Wal::create(log, manifest, flushed, &copies, disk)?;
    let mut active = Memtable::new(config.memtable_bytes);
    copies.into_iter().for_each(|(key, value)| active.insert(key, value));
    let damaged = contents.rest.damaged;
    let rest = ManifestEdit {
        log_floor: log,
        flushed: flushed.0,
        next_file: numbers.next,
        damaged,
        ..ManifestEdit::default()
    };
    let manifest = Manifest::create(manifest, &manifest::snapshot(&levels, &rest, config.edit_tables), disk)?;
    disk.sync(SyncTarget::Directory)?;
    manifest.publish(FileName::new(FileKind::Temp, temp), disk)?;

    let orphan = |file: &&FileName| !live.contains(file) && !is_kept(**file);
    // If a live table is missing, unreferenced tables are kept for inspection.
    let is_useless = |file: &FileName| has_all_tables || file.kind != FileKind::Table;
    let files: Vec<FileName> = files.into_iter().filter(is_useless).collect();
    let removed_orphans = files.iter().filter(orphan).count() as u64;
    let is_table = |file: &&FileName| file.kind == FileKind::Table;
    let orphan_tables = files.iter().filter(orphan).filter(is_table).count() as u64;
    remove_unused(&files, &levels, disk)?;
    let recovery = Recovery { removed_orphans, orphan_tables, ..replay.found };
    let damaged = rest.damaged.into_iter().collect();
    Ok(Opened { levels, wal, flushed, active, manifest, next_file: numbers.next, damaged, recovery })
}

/// The contents of the data directory before recovery changes anything.
struct Survey {
    contents: Contents,
    replay: Replay,
    /// The files that the store still references.
    live: SortedSet<FileName>,
    has_all_tables: bool,
}

fn read(files: &[FileName], disk: &mut dyn Disk) -> Result<Survey, OpenError> {
    let Some((current, log_end)) = manifest::read_current_and_log_end(disk)? else {
        check_is_new(files, disk)?;
        let contents = Contents::default();
        let (replay, live) = (Replay::after(Position(0)), SortedSet::new());
        return Ok(Survey { contents, replay, live, has_all_tables: true });
    };
    let mut contents = manifest::read(current, disk)?;
    let has_all_tables = check_tables(&mut contents, disk)?;
    let mut replay = Replay::after(Position(contents.rest.flushed));
    let mut live = replay.run(current.manifest, contents.rest.log_floor, files, disk)?;
    if replay.position < log_end {
        let (file, offset) = replay.reached;
        let what = "writes from before the last clean stop are missing: this log has lost its end, or the next is gone";
        return Err(OpenError::Corrupt { file, offset, what });
    }
    if replay.position < contents.log_demand {
        let (file, offset) = replay.reached;
        let what = "writes from before a repair or a transfer are missing: a log has lost its end or is gone";
        return Err(OpenError::Corrupt { file, offset, what });
    }
    let pin = replay.memtable.get(PIN, filter::hash(PIN)).flatten().and_then(<[u8]>::as_array);
    if pin.is_some_and(|&pin| contents.rest.next_file < u64::from_le_bytes(pin)) {
        let what = "this manifest is older than the log, so the files come from different moments";
        return Err(OpenError::Corrupt {
            file: FileName::new(FileKind::Manifest, current.manifest),
            offset: 0,
            what,
        });
    }
    replay.found.is_manifest_torn = contents.is_torn;
    live.insert(FileName::new(FileKind::Manifest, current.manifest));
    live.extend(contents.levels.tables().map(|table| table.file()));
    Ok(Survey { contents, replay, live, has_all_tables })
}

/// A store's levels, together with the result that recovery would return if the store were opened.
pub struct Examined {
    pub levels: Levels,
    pub recovery: Recovery,
    /// The position of the last write that the store would have.
    pub end: Position,
    /// The number of intact edits in the manifest.
    pub edits: u64,
}

/// Reads the files that recovery would read, without modifying anything. Returns `None` if there is no store.
pub fn examine(disk: &mut dyn Disk) -> Result<Option<Examined>, OpenError> {
    let files = disk.list()?;
    Numbers::above(&files)?;
    let Survey { contents, replay, live, .. } = read(&files, disk)?;
    let (recovery, end, edits) = (replay.found, replay.position, contents.edits);
    Ok((!live.is_empty()).then_some(Examined { levels: contents.levels, recovery, end, edits }))
}

/// Allocates file numbers above those of all existing files.
struct Numbers {
    next: u64,
}

impl Numbers {
    fn above(files: &[FileName]) -> Result<Numbers, OpenError> {
        let mut next = 1;
        for file in files.iter().filter(|&&file| file != FileName::REPLACEMENT) {
            if file.number >= NUMBER_MAX {
                return Err(OpenError::Corrupt {
                    file: *file,
                    offset: 0,
                    what: "the file number is out of range",
                });
            }
            next = next.max(file.number + 1);
        }
        Ok(Numbers { next })
    }

    fn take(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }
}

/// Checks that a directory without `current` contains no data: no table, and no log with a write. If there is no data,
/// either the directory is new or a crash interrupted the creation of the store. If there is data, `current` has been
/// lost, and starting with an empty store would discard that data.
fn check_is_new(files: &[FileName], disk: &mut dyn Disk) -> Result<(), OpenError> {
    let what = "the file is missing, but the directory contains data";
    let lost = OpenError::Corrupt { file: CURRENT, offset: 0, what };
    for file in files {
        let has_data = match file.kind {
            FileKind::Table => true,
            FileKind::Wal => has_writes(*file, disk)?,
            _ => false,
        };
        if has_data {
            return Err(lost);
        }
    }
    Ok(())
}

/// Returns whether all tables exist and have the expected length. A missing table is treated like a damaged block: its
/// keys are unknown, but the store can still be opened. (Blocks are verified when they are read.)
///
/// If the end of the manifest is also lost, the store must not be opened. The lost tail may have contained the edit
/// that removed the missing table. If so, the levels may also list other obsolete tables and omit new ones.
fn check_tables(contents: &mut Contents, disk: &mut dyn Disk) -> Result<bool, OpenError> {
    let mut has_all = true;
    for table in contents.levels.tables() {
        // If the file's length cannot be read, retry once, as the engine does for blocks.
        let len = disk.len(table.file()).or_else(|_first| disk.len(table.file()));
        if len == Ok(table.size()) {
            continue;
        }
        if contents.is_torn && len == Err(DiskError::Io) {
            return Err(DiskError::Io.into());
        }
        if contents.is_torn {
            let what = "the file is missing or has the wrong length, and the end of the manifest is damaged";
            return Err(OpenError::Corrupt { file: table.file(), offset: 0, what });
        }
        has_all = false;
        let place = (table.number, table.footer.offset);
        if !contents.rest.damaged.contains(&place) {
            contents.rest.damaged.push(place);
        }
    }
    Ok(has_all)
}

/// The state of log replay.
struct Replay {
    memtable: Memtable,
    /// The position of the last recovered write.
    position: Position,
    /// The complete logs, each with the offset at which its content ends. Only zeros follow the content.
    ends: Vec<(FileName, u64)>,
    /// The log and the offset that the replay has reached.
    reached: (FileName, u64),
    found: Recovery,
}

/// How a log ends.
enum LogEnd {
    /// The log has valid writes up to this offset and only zeros after it.
    Whole(u64),
    /// The log is torn at this offset and contains no valid writes beyond it.
    Torn(u64),
}

impl Replay {
    /// Prepares to replay the writes after `position`.
    fn after(position: Position) -> Replay {
        let reached = (wal::file(0), 0);
        Replay { memtable: Memtable::new(0), position, ends: Vec::new(), reached, found: Recovery::default() }
    }

    /// Replays the logs that belong to `manifest`, from file number `floor` onwards, and returns their names.
    fn run(
        &mut self,
        manifest: u64,
        floor: u64,
        files: &[FileName],
        disk: &mut dyn Disk,
    ) -> Result<SortedSet<FileName>, OpenError> {
        let mut logs = Vec::new();
        for file in files.iter().filter(|file| file.kind == FileKind::Wal && file.number >= floor) {
            if begun_under(*file, disk)?.is_none_or(|begun| begun == manifest) {
                logs.push(*file);
            }
        }
        self.found.logs = logs.len() as u64;
        if logs.first() != Some(&wal::file(floor)) {
            let what = "the file is missing or belongs to a different manifest";
            return Err(OpenError::Corrupt { file: wal::file(floor), offset: 0, what });
        }
        for (at, log) in logs.iter().enumerate() {
            match self.replay(*log, disk)? {
                LogEnd::Whole(offset) => self.ends.push((*log, offset)),
                LogEnd::Torn(offset) => {
                    self.cut(*log, offset, &logs[at + 1..], disk)?;
                    break;
                }
            }
        }
        Ok(logs.into_iter().collect())
    }

    fn replay(&mut self, log: FileName, disk: &mut dyn Disk) -> Result<LogEnd, OpenError> {
        let mut reader = Reader::open(log, disk)?;
        let corrupt = |offset, what| Err(OpenError::Corrupt { file: log, offset, what });
        let mut offset = 0;
        loop {
            self.reached = (log, offset);
            let Frame { head, payload, end } = match reader.look(offset)? {
                FrameRead::Frame(frame) => frame,
                FrameRead::Version(version) => return Err(OpenError::Version { file: log, version }),
                FrameRead::End | FrameRead::Bad if offset > 0 && reader.is_blank(offset)? => {
                    return Ok(LogEnd::Whole(offset));
                }
                FrameRead::End | FrameRead::Bad => return Ok(LogEnd::Torn(offset)),
            };
            if (head.kind == FrameKind::Start) != (offset == 0) {
                return corrupt(offset, "a start frame is misplaced");
            }
            if head.first != self.position.next().0 {
                // A gap before a start frame means that the previous log was truncated exactly at a frame boundary and
                // lost its last frames. The `synced` positions show whether the missing data was durable. A gap within
                // a log is always damage.
                let hole = head.kind == FrameKind::Start && head.first > self.position.next().0;
                return if hole {
                    Ok(LogEnd::Torn(0))
                } else {
                    corrupt(offset, "sequence numbers are out of order")
                };
            }
            self.found.clean = head.kind == FrameKind::End;
            if head.kind == FrameKind::Data {
                let mut count = 0;
                let mut payload = &payload[..];
                while !payload.is_empty() {
                    let Ok((key, value)) = record::take(&mut payload) else {
                        return corrupt(offset, "a write is malformed");
                    };
                    self.memtable.insert(key, value);
                    self.position = self.position.next();
                    count += 1;
                }
                if count != head.count {
                    return corrupt(offset, "a frame contains the wrong number of writes");
                }
                self.found.replayed += u64::from(count);
            }
            offset = end;
        }
    }

    /// Discards `log` from `offset` onwards, as well as all later logs. Fails if a frame in the discarded part shows
    /// that a missing write was synced. After a clean shutdown, no write can be missing, so nothing is counted as torn.
    fn cut(
        &mut self,
        log: FileName,
        offset: u64,
        later: &[FileName],
        disk: &mut dyn Disk,
    ) -> Result<(), OpenError> {
        for (file, from) in core::iter::once((log, offset)).chain(later.iter().map(|file| (*file, 0))) {
            let mut reader = Reader::open(file, disk)?;
            if reader.furthest_promise(from)? > self.position.0 {
                let what = "a synced write is damaged or missing";
                return Err(OpenError::Corrupt { file: log, offset, what });
            }
            if !self.found.clean && !reader.is_blank(from)? {
                self.found.torn_bytes += reader.len - from;
            }
        }
        Ok(())
    }
}

/// Returns whether a log contains anything other than its start frame, which consists of a header and one number.
fn has_writes(log: FileName, disk: &mut dyn Disk) -> Result<bool, DiskError> {
    Ok(!Reader::open(log, disk)?.is_blank(2 * HEADER_LEN as u64)?)
}

/// Returns the number of the newest manifest at the time the log was started, or `None` if the start frame is torn.
fn begun_under(log: FileName, disk: &mut dyn Disk) -> Result<Option<u64>, OpenError> {
    match Reader::open(log, disk)?.look(0)? {
        FrameRead::Frame(frame) if frame.head.kind == FrameKind::Start => {
            let start: Result<LogStart, _> = codec::decode(&frame.payload);
            let corrupt = OpenError::Corrupt { file: log, offset: 0, what: "the start frame is malformed" };
            Ok(Some(start.map_err(|_| corrupt)?.manifest))
        }
        _ => Ok(None),
    }
}

/// Flushes the recovered writes to a durable table.
fn flush(
    config: &Config,
    memtable: Arc<Memtable>,
    newest: Position,
    number: u64,
    disk: &mut dyn Disk,
) -> Result<Option<TableMeta>, OpenError> {
    match Job::flush(config, memtable, newest, number).run(disk, u32::MAX) {
        Ok(output) => Ok(output.added.into_iter().next()),
        Err(JobError::Write { why, .. }) => Err(OpenError::Disk(why)),
        Err(JobError::Read(_)) => unreachable!("a flush reads no tables"),
    }
}

/// Returns whether recovery must keep the file even if the manifest does not refer to it.
fn is_kept(file: FileName) -> bool {
    matches!(file.kind, FileKind::Identity | FileKind::Current | FileKind::Reserve | FileKind::Layout)
}

/// Removes all files in `files` that the new manifest does not reference. If a crash interrupts or undoes the removal,
/// the files are removed when the store is next opened.
fn remove_unused(files: &[FileName], levels: &Levels, disk: &mut dyn Disk) -> Result<(), OpenError> {
    let tables: SortedSet<FileName> = levels.tables().map(|table| table.file()).collect();
    for file in files {
        if !is_kept(*file) && !tables.contains(file) {
            disk.remove(*file)?;
        }
    }
    Ok(())
}
