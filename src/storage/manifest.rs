//! The manifest: a log of [`ManifestEdit`]s stored in frames. The edits define the set of live tables and logs. The
//! file `current` identifies the newest manifest.
//!
//! Each time the store is opened, the engine writes a new manifest and publishes it atomically by replacing the file
//! `current`. The new manifest starts with a snapshot of the live tables. The snapshot also reflects the last edits in
//! the old manifest. After a restart, the process may have read these edits from the page cache even though they never
//! reached the disk, so nothing may rely on them until they have been rewritten and synced (see [`super::recovery`]).
//!
//! If a store stays open for long, the engine replaces the manifest with a new snapshot from time to time
//! ([`Manifest::rewrite`]). The file keeps its number, because the logs refer to it.
//!
//! `current` also records the number of edits in the snapshot, so that a truncated snapshot is treated as damage rather
//! than as a torn tail. If a later edit looks torn, either it was never synced, or it is the last edit and was damaged
//! after being synced. In the latter case, the files that the edit made obsolete may already have been removed.
//! Recovery then detects that these files are missing. An ingestion need not make any file obsolete, so its edit is
//! [pinned](Manifest::pin) instead.
//!
//! After a clean stop, `current` also [records the end of the log](Manifest::record_log_end). The record cannot go
//! stale, because every build replaces `current` before it accepts a write.
//!
//! A repair or an ingestion changes data without the log, after the caller has logged whatever must accompany the
//! change. A damaged log tail looks like a torn one, so those writes could vanish while the change stays. The edit
//! therefore [demands](Manifest::demand_log) the log up to its durable position.

use alloc::vec::Vec;

use crate::base::codec::{self, Decode, Encode};
use crate::base::sorted::SortedMap;
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::error::OpenError;
use crate::storage::frame::{self, Appender, Frame, FrameKind, FrameRead, Head, Reader};
use crate::storage::levels::{Levels, ManifestEdit};
use crate::storage::limits::NUMBER_MAX;
use crate::storage::table::TableMeta;
use crate::storage::wal::Position;

pub const CURRENT: FileName = FileName::new(FileKind::Current, 0);

/// The contents of the `current` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Current {
    pub manifest: u64,
    /// The number of edits that the manifest is known to contain. Always at least one.
    pub edits: u64,
}

/// A manifest that is open for writing.
#[derive(Clone, Debug, Hash)]
pub struct Manifest {
    frames: Appender,
    appended: u64,
    durable: u64,
    /// The number of edits that `current` demands.
    pinned: u64,
    /// The size of the snapshot at the beginning of the file.
    snapshot_bytes: u64,
    /// The position that every new edit requires the log to reach.
    log_demand: Position,
}

/// Returns the header of an edit. Its `count` is one more than the number of unflushed writes that the log must hold.
/// Earlier builds always write one and ignore the field.
fn head(number: u64, synced: u64, edit: &ManifestEdit, log_demand: Position) -> Head {
    let count = u32::try_from(log_demand.0.saturating_sub(edit.flushed) + 1).unwrap_or(u32::MAX);
    Head { kind: FrameKind::Data, count, first: number, synced }
}

/// Returns the edits that describe `levels` and the edit `rest`, which must list no tables. Each edit adds at most
/// `edit_tables` tables.
pub fn snapshot(levels: &Levels, rest: &ManifestEdit, edit_tables: usize) -> Vec<ManifestEdit> {
    assert!(rest.added.is_empty() && rest.removed.is_empty(), "`rest` must not contain tables");
    let tables: Vec<_> = levels
        .iter()
        .flat_map(|(level, tables)| tables.iter().map(move |table| (level, (**table).clone())))
        .collect();
    let adding = |tables: &[_]| ManifestEdit { added: tables.to_vec(), damaged: Vec::new(), ..rest.clone() };
    [rest.clone()].into_iter().chain(tables.chunks(edit_tables).map(adding)).collect()
}

impl Manifest {
    pub fn file(&self) -> FileName {
        self.frames.file
    }

    /// Writes and syncs a new manifest that contains a [`snapshot`]. `current` does not refer to the new manifest yet.
    pub fn create(
        number: u64,
        snapshot: &[ManifestEdit],
        disk: &mut dyn Disk,
    ) -> Result<Manifest, DiskError> {
        let file = FileName::new(FileKind::Manifest, number);
        let (manifest, bytes) = Manifest::encode(file, snapshot, Position(0));
        Appender::new(file).write(&bytes, disk)?;
        disk.sync(SyncTarget::File(file))?;
        Ok(manifest)
    }

    /// Returns the contents of a manifest that holds only `snapshot`, and the manifest's state once they are durable.
    fn encode(file: FileName, snapshot: &[ManifestEdit], log_demand: Position) -> (Manifest, Vec<u8>) {
        let mut bytes = Vec::new();
        for (first, edit) in (1..).zip(snapshot) {
            let head = head(first, 0, edit, log_demand);
            bytes.extend(frame::encode(file, bytes.len() as u64, head, edit));
        }
        let (edits, len) = (snapshot.len() as u64, bytes.len() as u64);
        let frames = Appender { file, len };
        let (appended, durable, pinned) = (edits, edits, edits);
        (Manifest { frames, appended, durable, pinned, snapshot_bytes: len, log_demand }, bytes)
    }

    /// Returns whether the edits since the snapshot take up more space than the snapshot plus `slack` bytes.
    pub fn is_overgrown(&self, slack: u64) -> bool {
        self.frames.len > 2 * self.snapshot_bytes + slack
    }

    /// Replaces the manifest, all of whose edits must be durable, with an equivalent [`snapshot`]. A crash leaves one
    /// or the other. If the disk has no room for the temporary files, the manifest stays as it is.
    pub fn rewrite(
        &mut self,
        snapshot: &[ManifestEdit],
        temps: [FileName; 2],
        renews_current: bool,
        disk: &mut dyn Disk,
    ) -> Result<(), DiskError> {
        assert_eq!(self.durable, self.appended, "only a durable manifest can be rewritten");
        let (next, bytes) = Manifest::encode(self.file(), snapshot, self.log_demand);
        let mut files = alloc::vec![(temps[0], self.file(), bytes)];
        // At no point may `current` demand more edits than the manifest has.
        if renews_current || next.pinned != self.pinned {
            files.insert(usize::from(next.pinned > self.pinned), (temps[1], CURRENT, next.current()));
        }
        self.switch_to(next, &files, disk).map(drop)
    }

    /// Makes `current` demand all durable edits, so that recovery notices if any of them is lost. Returns false if the
    /// disk is full.
    pub fn pin(&mut self, temp: FileName, disk: &mut dyn Disk) -> Result<bool, DiskError> {
        let next = Manifest { pinned: self.durable, ..self.clone() };
        let files = [(temp, CURRENT, next.current())];
        self.switch_to(next, &files, disk)
    }

    /// Makes `current` demand all durable edits and all writes up to `end`, which must be durable too. Returns false if
    /// the disk is full.
    pub fn record_log_end(
        &mut self,
        end: Position,
        temp: FileName,
        disk: &mut dyn Disk,
    ) -> Result<bool, DiskError> {
        let next = Manifest { pinned: self.durable, ..self.clone() };
        let files = [(temp, CURRENT, next.current_with(end))];
        self.switch_to(next, &files, disk)
    }

    /// Replaces `files` in order. Each has a temporary name, a final name and its contents. Returns false, and changes
    /// nothing, if the disk has no room for them.
    fn switch_to(
        &mut self,
        next: Manifest,
        files: &[(FileName, FileName, Vec<u8>)],
        disk: &mut dyn Disk,
    ) -> Result<bool, DiskError> {
        let written = files.iter().try_for_each(|(temp, _, bytes)| {
            disk.append(*temp, bytes)?;
            disk.sync(SyncTarget::File(*temp))
        });
        // A rename can need space too, and nothing has changed until the first one succeeds.
        let mut renames = files.iter().map(|&(temp, file, _)| (temp, file));
        let begun =
            written.and_then(|()| renames.next().map_or(Ok(()), |(temp, file)| disk.publish(temp, file)));
        if begun == Err(DiskError::Full) {
            // A file that cannot be removed now is removed when the store is next opened.
            files.iter().for_each(|&(temp, ..)| disk.remove(temp).unwrap_or(()));
            return Ok(false);
        }
        begun?;
        *self = next;
        disk.sync(SyncTarget::Directory)?;
        for (temp, file) in renames {
            disk.publish(temp, file)?;
            disk.sync(SyncTarget::Directory)?;
        }
        Ok(true)
    }

    /// Makes the next edit and all later ones demand the writes up to `durable`. If recovery finds such an edit but not
    /// those writes, it reports damage.
    pub fn demand_log(&mut self, durable: Position) {
        self.log_demand = durable;
    }

    /// Appends an edit and returns its number. The edit takes effect once [`Manifest::durable`] reaches that number.
    pub fn append(&mut self, edit: &ManifestEdit, disk: &mut dyn Disk) -> Result<u64, DiskError> {
        let number = self.appended + 1;
        self.frames.append(head(number, self.durable, edit, self.log_demand), edit, disk)?;
        self.appended = number;
        Ok(number)
    }

    pub fn appended(&self) -> u64 {
        self.appended
    }

    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// Records that all edits up to and including `number` have been synced.
    pub fn synced(&mut self, number: u64) {
        assert!(self.durable <= number && number <= self.appended, "the synced edit number is out of range");
        self.durable = number;
    }

    /// Points `current` at this manifest and syncs the change. The directory entries of the manifest and of all the
    /// files it lists must already be durable.
    pub fn publish(&self, temp: FileName, disk: &mut dyn Disk) -> Result<(), DiskError> {
        assert_eq!(self.durable, self.appended, "only a durable manifest can be published");
        disk.append(temp, &self.current())?;
        disk.sync(SyncTarget::File(temp))?;
        disk.publish(temp, CURRENT)?;
        disk.sync(SyncTarget::Directory)
    }

    /// Returns the contents of a `current` file that refers to this manifest.
    fn current(&self) -> Vec<u8> {
        self.current_with(Position(0))
    }

    /// The end of the log goes into the frame's header, where earlier builds write zero and ignore any other value.
    fn current_with(&self, log_end: Position) -> Vec<u8> {
        let current = Current { manifest: self.frames.file.number, edits: self.pinned };
        let head = Head { kind: FrameKind::Start, count: 1, first: 1, synced: log_end.0 };
        frame::encode(CURRENT, 0, head, &current)
    }
}

/// Reads `current`. Returns `None` if the file does not exist.
pub fn read_current(disk: &mut dyn Disk) -> Result<Option<Current>, OpenError> {
    Ok(read_current_and_log_end(disk)?.map(|(current, _)| current))
}

/// Like [`read_current`], but also returns the position that the log must reach, which is zero if none was recorded.
pub fn read_current_and_log_end(disk: &mut dyn Disk) -> Result<Option<(Current, Position)>, OpenError> {
    let corrupt = |what| OpenError::Corrupt { file: CURRENT, offset: 0, what };
    let mut reader = match Reader::open(CURRENT, disk) {
        Err(DiskError::NotFound) => return Ok(None),
        reader => reader?,
    };
    let frame = match reader.look(0)? {
        FrameRead::Frame(frame) if frame.end == reader.len => frame,
        FrameRead::Version(version) => return Err(OpenError::Version { file: CURRENT, version }),
        _ => return Err(corrupt("the checksum does not match")),
    };
    let current: Current = codec::decode(&frame.payload).map_err(|_| corrupt("the content is malformed"))?;
    if current.edits == 0 {
        return Err(corrupt("it refers to a manifest with no edits"));
    }
    Ok(Some((current, Position(frame.head.synced))))
}

/// The decoded contents of a manifest.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub levels: Levels,
    /// The last edit, without its tables. Its `damaged` field lists all known damage in live tables, including damage
    /// recorded by earlier edits.
    pub rest: ManifestEdit,
    /// The number of intact edits.
    pub edits: u64,
    /// Whether the file ends with an invalid frame.
    pub is_torn: bool,
    /// The file numbers of the tables that the edits have removed.
    pub removed: Vec<u64>,
    /// The position that the last edit requires the log to reach.
    pub log_demand: Position,
}

/// Reads the manifest that `current` refers to.
pub fn read(current: Current, disk: &mut dyn Disk) -> Result<Contents, OpenError> {
    let file = FileName::new(FileKind::Manifest, current.manifest);
    let corrupt = |offset, what| OpenError::Corrupt { file, offset, what };
    let mut reader = match Reader::open(file, disk) {
        Err(DiskError::NotFound) => return Err(corrupt(0, "the file is missing")),
        reader => reader?,
    };
    let (mut contents, mut live) = (Contents::default(), SortedMap::new());
    let (mut offset, mut edits, mut damaged) = (0, 0, Vec::new());
    loop {
        match reader.look(offset)? {
            FrameRead::Frame(Frame { head, payload, end }) => {
                edits += 1;
                if head.first != edits {
                    return Err(corrupt(offset, "the preceding edit is missing"));
                }
                let edit: ManifestEdit =
                    codec::decode(&payload).map_err(|_| corrupt(offset, "an edit is malformed"))?;
                if edit.flushed >= NUMBER_MAX
                    || edit.next_file >= NUMBER_MAX
                    || edit.added.iter().any(|(_, table)| table.newest >= NUMBER_MAX)
                    || edit.log_floor >= edit.next_file
                {
                    return Err(corrupt(offset, "an edit contains out-of-range numbers"));
                }
                fold(&mut live, &edit).map_err(|what| corrupt(offset, what))?;
                damaged.extend_from_slice(&edit.damaged);
                contents.removed.extend_from_slice(&edit.removed);
                contents.log_demand = Position(edit.flushed + u64::from(head.count.saturating_sub(1)));
                contents.rest = ManifestEdit { added: Vec::new(), removed: Vec::new(), ..edit };
                offset = end;
            }
            FrameRead::Version(version) => return Err(OpenError::Version { file, version }),
            FrameRead::End => break,
            FrameRead::Bad => {
                if reader.furthest_promise(offset)? > edits {
                    return Err(corrupt(offset, "a synced edit is damaged"));
                }
                // There is no evidence that this edit was ever synced, so ignore it.
                contents.is_torn = true;
                break;
            }
        }
    }
    if edits < current.edits {
        return Err(corrupt(offset, "a synced edit is damaged or missing"));
    }
    damaged.retain(|(number, _)| live.contains_key(number));
    let all = ManifestEdit { added: live.into_values().collect(), ..ManifestEdit::default() };
    contents.levels = Levels::default().apply(&all).map_err(|what| corrupt(offset, what))?;
    if contents.levels.tables().any(|table| table.number >= contents.rest.next_file) {
        return Err(corrupt(offset, "a table has a file number that was never allocated"));
    }
    (contents.rest.damaged, contents.edits) = (damaged, edits);
    Ok(contents)
}

/// Applies `edit` to the `live` tables, which are keyed by file number. Unlike [`Levels::apply`], this function does
/// not visit every table, which would take minutes for the edits of a large store.
fn fold(live: &mut SortedMap<u64, (u8, TableMeta)>, edit: &ManifestEdit) -> Result<(), &'static str> {
    for number in &edit.removed {
        live.remove(number).ok_or("an edit removes a table that does not exist")?;
    }
    match edit.added.iter().all(|added| live.insert(added.1.number, added.clone()).is_none()) {
        true => Ok(()),
        false => Err("a table is added twice"),
    }
}
