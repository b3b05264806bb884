//! [`Notes`]: the layout state that a node must persist across restarts. The notes have their own file, because every
//! change to them must be durable before it takes effect. A node that forgot a layout would accept writes under an
//! older one, and a node that forgot a vote could vote for two different layouts.
//!
//! No peer can tell a node exactly what its notes said, so the node keeps two copies.

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::limits::DECODE_LIMIT;
use crate::disk::{Disk, DiskError, FileKind, FileName, SyncTarget};
use crate::node::replica::surplus::Surplus;
use crate::node::whole_file::{FileError, WholeFile};
use crate::quorum::ballot::Vote;
use crate::ring::history::History;
use crate::ring::layout::Layout;

const FILE: WholeFile = WholeFile {
    name: FileName::new(FileKind::Layout, 0),
    format: 1,
    context: 0x6c61_796f_7574_7321,
    bytes_max: DECODE_LIMIT as u64,
};
const MIRROR: WholeFile = WholeFile { name: FileName::LAYOUT_MIRROR, ..FILE };
const MISSING: FileError = FileError::Disk(DiskError::NotFound);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Notes {
    /// The layouts in force; `None` until the node has a layout.
    pub history: Option<History>,
    /// This node's vote on the successor to the newest layout.
    pub vote: Vote<Layout>,
    /// Whether an earlier vote may have been lost along with the rest of the file. If so, the node warns proposers that
    /// its voting record is incomplete.
    pub has_lost_vote: bool,
    /// Whether the node has been removed from the cluster. A removed node rejoins only at an operator's request.
    pub has_left: bool,
    /// Whether other nodes are known to hold this node's surplus data (data for slots it does not replicate).
    pub surplus: Surplus,
}

impl Notes {
    /// Loads the notes. Returns `None` if both copies are corrupt, in which case the node requests the layouts from
    /// other members. A read error may be transient, so it does not count as corruption: a first seed that discarded
    /// its layouts could found a second cluster.
    pub fn open(disk: &mut dyn Disk) -> Result<Option<Notes>, DiskError> {
        match Notes::read(disk) {
            Ok(notes) => Ok(Some(notes)),
            Err(MISSING) => Ok(Some(Notes::default())),
            Err(FileError::Disk(error)) => Err(error),
            Err(FileError::Damaged | FileError::Format) => Ok(None),
        }
    }

    /// Reads the notes, from the mirror if the file is corrupt or missing. An older build does not update the mirror,
    /// so a read error, which may pass, is no reason to use it.
    pub fn read(disk: &mut dyn Disk) -> Result<Notes, FileError> {
        match Notes::read_copy(&FILE, disk) {
            Err(lost @ (FileError::Damaged | MISSING)) => {
                Notes::read_copy(&MIRROR, disk).map_err(|error| if error == MISSING { lost } else { error })
            }
            read => read,
        }
    }

    fn read_copy(file: &WholeFile, disk: &mut dyn Disk) -> Result<Notes, FileError> {
        let notes: Notes = file.read(disk)?;
        notes.history.as_ref().is_none_or(History::is_valid).then_some(notes).ok_or(FileError::Damaged)
    }

    /// Returns the first copy that cannot be used, and the reason. Older builds write no mirror, so it may be missing.
    pub fn flaw(disk: &mut dyn Disk) -> Option<(FileName, FileError)> {
        let flaw =
            [FILE, MIRROR].iter().find_map(|file| Some((file.name, Notes::read_copy(file, disk).err()?)));
        flaw.filter(|&flaw| flaw != (MIRROR.name, MISSING))
    }

    /// Writes the notes to disk. A hung disk counts as full, so that the caller retries later instead of blocking.
    pub fn save(&self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        if !disk.responds() {
            return Err(DiskError::Full);
        }
        // The mirror goes first, so that falling back to it never revives notes that the node has moved on from.
        MIRROR.replace(self, disk)?;
        let saved = FILE.replace(self, disk);
        if saved == Err(DiskError::Full) && Notes::read_copy(&FILE, disk).is_ok() {
            // The node carries on under its old notes, so the new ones must not take effect later.
            remove_mirror(disk)?;
        }
        saved
    }

    /// Rewrites each copy that differs from these newly loaded notes. Returns whether a copy was unusable.
    pub fn repair(&self, disk: &mut dyn Disk) -> Result<bool, DiskError> {
        if self.history.is_none() {
            return Ok(false);
        }
        let is_flawed = Notes::flaw(disk).is_some();
        for file in [FILE, MIRROR] {
            let copy = Notes::read_copy(&file, disk);
            if copy.as_ref() != Ok(self) {
                match file.replace(self, disk) {
                    Err(DiskError::Full) if file.name == MIRROR.name && copy.is_ok() => remove_mirror(disk)?,
                    Ok(()) | Err(DiskError::Full) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(is_flawed)
    }

    /// Returns the notes that node `me` must persist when it adopts `history`.
    pub fn after(&self, history: History, me: NodeId) -> Notes {
        let is_member = |layout: &Layout| layout.member(me).is_some();
        let before = self.history.as_ref().map(History::newest);
        let is_next = before.is_none_or(|before| before.id() != history.id());
        let was_member = before.is_some_and(|before| {
            is_member(before) && before.founding == history.newest().founding && !is_member(history.newest())
        });
        // A node that is handing off its data learns of its removal while an older layout is still in force.
        let is_given_up =
            history.newest().is_lost(me) || was_member && !history.layouts().iter().any(is_member);
        let surplus = match self.surplus {
            Surplus::Known if is_given_up => Surplus::GivenUp,
            Surplus::GivenUp if is_member(history.newest()) => Surplus::Known,
            surplus => surplus,
        };
        Notes {
            vote: if is_next { Vote::default() } else { self.vote.clone() },
            has_lost_vote: self.has_lost_vote && (before.is_none() || !is_next),
            has_left: (self.has_left || was_member) && !is_member(history.newest()),
            surplus,
            history: Some(history),
        }
    }
}

fn remove_mirror(disk: &mut dyn Disk) -> Result<(), DiskError> {
    disk.remove(MIRROR.name)?;
    disk.sync(SyncTarget::Directory)
}

/// Returns the newest layout on disk, if any.
pub fn layout(disk: &mut dyn Disk) -> Option<Layout> {
    Some(Notes::open(disk).ok()??.history?.newest().clone())
}
