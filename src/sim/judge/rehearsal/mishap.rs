//! [`Mishap`]: what is wrong with the disk during one act of a rehearsal.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::{Ppm, Stream};
use crate::disk::{Disk, FileKind, FileName, SyncTarget};
use crate::sim::scenario::swarm::draws::{log, percent, pick};
use crate::sim::world::disk::{Asked, DiskFault, SimDisk};

/// The space that a start needs in addition to twice the size of the logs and the manifest, in bytes.
const START_BYTES: u64 = 32 << 10;

#[derive(Clone, Copy, PartialEq)]
pub enum Mishap {
    None,
    Full,
    /// Another program keeps taking all the free space, including any that the node releases.
    Crowded,
    Errors,
    Unreadable,
}

impl Mishap {
    /// Draws a mishap and injects it. Also returns its description.
    pub fn begin(disk: &mut SimDisk, draws: &mut Stream) -> (Mishap, String) {
        let (free, share) = (log(draws, 0, 16_000), Ppm(log(draws, 10, 1_000) as u32 * 1_000));
        let full = DiskFault::Full { free, is_visible: percent(draws, 25) };
        let (mishap, fault, told) = match draws.below(5) {
            0 => (Mishap::Full, full, format!("{free} bytes are free")),
            1 => (Mishap::Crowded, full, "the disk keeps filling up".into()),
            2 => (
                Mishap::Unreadable,
                DiskFault::Unreadable { sectors: 32 },
                "parts of tables are unreadable".into(),
            ),
            3 => {
                let (on, name) =
                    pick(draws, &[(Asked::Read, "reads"), (Asked::Write, "writes"), (Asked::Sync, "syncs")]);
                (Mishap::Errors, DiskFault::Error { on, share }, format!("{share} of {name} fail"))
            }
            _ => {
                let left = draws.below(24);
                disk.fail_after(Some(left));
                return (Mishap::Errors, format!("the disk has {left} operations left"));
            }
        };
        disk.begin_fault(0, fault, Stream::new(draws.next(), "rehearsal.fault", 0));
        (mishap, told)
    }

    /// Gives the other program on a crowded disk a chance to take the free space, or to return it.
    pub fn persist(self, disk: &mut SimDisk, draws: &mut Stream) {
        if self == Mishap::Crowded && percent(draws, 30) {
            let free = pick(draws, &[0, u64::from(u32::MAX)]);
            disk.end_fault(0);
            disk.begin_fault(0, DiskFault::Full { free, is_visible: false }, draws.clone());
        }
    }

    /// A full disk may prevent a start only if the reserve could be too small.
    pub fn may_prevent_start(self, disk: &mut SimDisk) -> bool {
        let mut bytes = |kind| files(disk, kind).iter().map(|file| file.1).sum::<u64>();
        match self {
            Mishap::None | Mishap::Unreadable => false,
            Mishap::Full | Mishap::Crowded => {
                bytes(FileKind::Reserve)
                    < 2 * (bytes(FileKind::Wal) + bytes(FileKind::Manifest)) + START_BYTES
            }
            Mishap::Errors => true,
        }
    }
}

/// Flips a bit, and returns the file and a description. Each of the `kinds` is equally likely to be hit, however small
/// its files are. The last copy of the layouts is spared.
pub fn rot(kinds: &[FileKind], disk: &mut SimDisk, draws: &mut Stream) -> Option<(FileName, String)> {
    let files = files(disk, pick(draws, kinds));
    let &(file, bytes) = draws.pick(&files).filter(|it| it.0.kind != FileKind::Layout || files.len() > 1)?;
    let bit = draws.below(8 * bytes.max(1));
    disk.flip_bit(file, bit).then(|| (file, format!("byte {} of {bytes} in {file} rots", bit / 8)))
}

/// Truncates a log at a random point, and returns a description.
pub fn cut(log: FileName, disk: &mut SimDisk, draws: &mut Stream) -> Option<String> {
    let kept = draws.below(disk.len(log).ok()?.max(1));
    disk.truncate(log, kept).and_then(|()| disk.sync(SyncTarget::File(log))).ok()?;
    Some(format!("{log} is truncated to {kept} bytes"))
}

/// Returns the files of one kind, each with its size.
fn files(disk: &mut SimDisk, kind: FileKind) -> Vec<(FileName, u64)> {
    let files = disk.list().unwrap_or_default().into_iter().filter(|file| file.kind == kind);
    files.map(|file| (file, disk.len(file).unwrap_or(0))).collect()
}
