//! Disk faults and the errors that they cause.

use std::format;
use std::vec::Vec;

use super::content::SECTOR;
use crate::base::rng::{Ppm, Stream};
use crate::disk::{DiskError, FileName};
use crate::sim::world::fault::FaultKind;

/// The kinds of operation that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asked {
    Read,
    Write,
    Sync,
}

/// A fault that makes operations fail temporarily. The data is unaffected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DiskFault {
    /// Operations fail with EIO at the given rate.
    Error { on: Asked, share: Ppm },
    /// The disk fills up after this many more bytes have been written. The node can measure the remaining space only if
    /// the fault `is_visible`.
    Full { free: u64, is_visible: bool },
    /// This many sectors become unreadable.
    Unreadable { sectors: u32 },
}

impl DiskFault {
    pub fn kind(&self) -> FaultKind {
        match self {
            DiskFault::Error { .. } => FaultKind::Error,
            DiskFault::Full { .. } => FaultKind::Full,
            DiskFault::Unreadable { .. } => FaultKind::Unreadable,
        }
    }
}

/// Silent data corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Damage {
    /// Bit rot, which flips the given number of bits.
    Rot { bits: u32 },
    /// Writes to this many sectors were lost, so the sectors read as zeros.
    LostWrite { sectors: u32 },
    /// A write went to the wrong sector, so the intended sector reads as zeros.
    Misdirect,
}

impl Damage {
    pub fn kind(&self) -> FaultKind {
        match self {
            Damage::Rot { .. } => FaultKind::Rot,
            Damage::LostWrite { .. } => FaultKind::LostWrite,
            Damage::Misdirect => FaultKind::Misdirect,
        }
    }
}

/// The files that a fault may damage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Files {
    /// Only tables. A node might not read the damaged part for a long time.
    #[default]
    Tables,
    /// All files except temporary files, reserved space and the mirror of the layout file.
    Any,
    /// Both copies of the layout file.
    Layouts,
}

impl Files {
    pub fn name(self) -> &'static str {
        match self {
            Files::Tables => "tables",
            Files::Any => "any",
            Files::Layouts => "layouts",
        }
    }
}

#[derive(Clone, Debug, Hash)]
pub struct Active {
    pub fault: usize,
    pub what: DiskFault,
    pub stream: Stream,
    /// The limit on the total size of all files, in bytes.
    pub capacity: u64,
    pub unreadable: Vec<(FileName, u64)>,
}

/// The active faults on one disk.
#[derive(Clone, Debug, Default, Hash)]
pub struct Faulty {
    pub active: Vec<Active>,
    /// The faults that have taken effect since this list was last cleared. May contain duplicates.
    pub met: Vec<usize>,
}

impl Faulty {
    /// Returns an error if a fault makes this operation fail.
    pub fn ask(&mut self, asked: Asked) -> Result<(), DiskError> {
        let mut failed = Ok(());
        for Active { fault, what, stream, .. } in &mut self.active {
            if let DiskFault::Error { on, share } = *what
                && on == asked
                && stream.chance(share)
            {
                self.met.push(*fault);
                failed = Err(DiskError::Io);
            }
        }
        failed
    }

    /// Returns an error if any of the `len` bytes starting at `offset` cannot be read.
    pub fn read(&mut self, file: FileName, offset: u64, len: u64) -> Result<(), DiskError> {
        self.ask(Asked::Read)?;
        let touches = |place: &(FileName, u64)| {
            place.0 == file && place.1 < offset.saturating_add(len) && offset < place.1 + SECTOR
        };
        let of = self.active.iter().find(|active| active.unreadable.iter().any(touches));
        match of.map(|active| active.fault) {
            Some(fault) => {
                self.met.push(fault);
                Err(DiskError::Io)
            }
            None => Ok(()),
        }
    }

    /// Returns the number of bytes, up to `wanted`, that fit on a disk that already holds `used` bytes.
    pub fn room(&mut self, used: impl Fn() -> u64, wanted: usize) -> usize {
        let mut room = wanted;
        for active in &self.active {
            if let DiskFault::Full { .. } = active.what {
                let free = active.capacity.saturating_sub(used());
                let left = usize::try_from(free).unwrap_or(usize::MAX).min(wanted);
                if left < wanted {
                    self.met.push(active.fault);
                }
                room = room.min(left);
            }
        }
        room
    }

    /// Returns the capacity of each active fault that the node can measure.
    pub fn visible_capacities(&self) -> impl Iterator<Item = u64> {
        let is_visible = |active: &&Active| matches!(active.what, DiskFault::Full { is_visible: true, .. });
        self.active.iter().filter(is_visible).map(|active| active.capacity)
    }

    pub fn is_empty(&self) -> bool {
        self.active.is_empty()
    }
}

/// Returns the random stream for one fault. `ordinal` is the fault's index among the faults of its kind.
pub fn stream(seed: u64, kind: FaultKind, ordinal: u64, node: usize) -> Stream {
    Stream::new(seed, &format!("fault.{kind}.{ordinal}"), node as u64)
}
