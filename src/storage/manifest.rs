//! The manifest: a log of [`ManifestEdit`]s stored in frames. The edits define the set of live tables and logs. The
//! file `current` identifies the newest manifest.
//!
//! Each time the store is opened, the engine writes a new manifest and publishes it atomically by replacing the file
//! `current`. The new manifest starts with a snapshot of the live tables. The snapshot also reflects the last edits in
//! the old manifest. After a restart, the process may have read these edits from the page cache even though they never
//! reached the disk, so nothing may rely on them until they have been rewritten and synced (see [`super::recovery`]).
//!
//! `current` also records the number of edits in the snapshot, so that a truncated snapshot is treated as damage rather
//! than as a torn tail. If a later edit looks torn, either it was never synced, or it is the last edit and was damaged
//! after being synced. In the latter case, the files that the edit made obsolete may already have been removed.
//! Recovery then detects that these files are missing.

use alloc::vec::Vec;

use crate::base::codec::{self, Decode, Encode};
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::storage::error::OpenError;
use crate::storage::frame::{self, Appender, Frame, FrameKind, FrameRead, Head, Reader};
use crate::storage::levels::{Levels, ManifestEdit};
use crate::storage::limits::NUMBER_MAX;

pub const CURRENT: FileName = FileName::new(FileKind::Current, 0);

/// The contents of the `current` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Current {
    pub manifest: u64,
    /// The number of edits that the manifest contained when it was published. Always at least one.
    pub edits: u64,
}

/// A manifest that is open for writing.
#[derive(Clone, Debug, Hash)]
pub struct Manifest {
    frames: Appender,
    appended: u64,
    durable: u64,
}

impl Manifest {
    pub fn file(&self) -> FileName {
        self.frames.file
    }

    /// Writes and syncs a new manifest that contains `levels` and the edit `rest`, which must list no tables. Each edit
    /// in the manifest adds at most `edit_tables` tables. `current` does not refer to the new manifest yet.
    pub fn create(
        number: u64,
        levels: &Levels,
        rest: &ManifestEdit,
        edit_tables: usize,
        disk: &mut dyn Disk,
    ) -> Result<Manifest, DiskError> {
        assert!(rest.added.is_empty() && rest.removed.is_empty(), "`rest` must not contain tables");
        let file = FileName::new(FileKind::Manifest, number);
        let mut manifest = Manifest { frames: Appender::new(file), appended: 0, durable: 0 };
        let tables: Vec<_> = levels
            .iter()
            .flat_map(|(level, tables)| tables.iter().map(move |table| (level, (**table).clone())))
            .collect();
        manifest.append(rest, disk)?;
        let rest = ManifestEdit { damaged: Vec::new(), ..rest.clone() };
        for tables in tables.chunks(edit_tables) {
            manifest.append(&ManifestEdit { added: tables.to_vec(), ..rest.clone() }, disk)?;
        }
        disk.sync(SyncTarget::File(file))?;
        manifest.durable = manifest.appended;
        Ok(manifest)
    }

    /// Appends an edit and returns its number. The edit takes effect once [`Manifest::durable`] reaches that number.
    pub fn append(&mut self, edit: &ManifestEdit, disk: &mut dyn Disk) -> Result<u64, DiskError> {
        let number = self.appended + 1;
        let head = Head { kind: FrameKind::Data, count: 1, first: number, synced: self.durable };
        self.frames.append(head, edit, disk)?;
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
        let current = Current { manifest: self.frames.file.number, edits: self.appended };
        let head = Head { kind: FrameKind::Start, count: 1, first: 1, synced: 0 };
        disk.append(temp, &frame::encode(CURRENT, 0, head, &current))?;
        disk.sync(SyncTarget::File(temp))?;
        disk.publish(temp, CURRENT)?;
        disk.sync(SyncTarget::Directory)
    }
}

/// Reads `current`. Returns `None` if the file does not exist.
pub fn read_current(disk: &mut dyn Disk) -> Result<Option<Current>, OpenError> {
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
    if current.edits == 0 { Err(corrupt("it refers to a manifest with no edits")) } else { Ok(Some(current)) }
}

/// The decoded contents of a manifest.
#[derive(Clone, Debug)]
pub struct Contents {
    pub levels: Levels,
    /// The last edit, without its tables. Its `damaged` field lists all known damage in live tables, including damage
    /// recorded by earlier edits.
    pub rest: ManifestEdit,
    /// Whether the file ends with an invalid frame.
    pub is_torn: bool,
}

/// Reads the manifest that `current` refers to.
pub fn read(current: Current, disk: &mut dyn Disk) -> Result<Contents, OpenError> {
    let file = FileName::new(FileKind::Manifest, current.manifest);
    let corrupt = |offset, what| OpenError::Corrupt { file, offset, what };
    let mut reader = match Reader::open(file, disk) {
        Err(DiskError::NotFound) => return Err(corrupt(0, "the file is missing")),
        reader => reader?,
    };
    let mut contents = Contents { levels: Levels::default(), rest: ManifestEdit::default(), is_torn: false };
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
                    || edit.log_floor >= edit.next_file
                {
                    return Err(corrupt(offset, "an edit contains out-of-range numbers"));
                }
                contents.levels = contents.levels.apply(&edit).map_err(|what| corrupt(offset, what))?;
                damaged.extend_from_slice(&edit.damaged);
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
        return Err(corrupt(offset, "an edit in the snapshot is damaged or missing"));
    }
    if contents.levels.tables().any(|table| table.number >= contents.rest.next_file) {
        return Err(corrupt(offset, "a table has a file number that was never allocated"));
    }
    damaged.retain(|(number, _)| contents.levels.tables().any(|table| table.number == *number));
    contents.rest.damaged = damaged;
    Ok(contents)
}
