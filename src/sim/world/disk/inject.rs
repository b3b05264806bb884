//! Injects disk faults: transient errors and permanent damage.

use std::vec::Vec;

use crate::base::rng::Stream;
use crate::disk::{FileKind, FileName};
use crate::sim::world::disk::SimDisk;
use crate::sim::world::disk::content::SECTOR;
use crate::sim::world::disk::faulty::{Active, Damage, DiskFault, Faulty, Files};

impl SimDisk {
    /// Injects a fault that draws its random numbers from `stream`. Returns the number of sectors that become
    /// unreadable.
    pub fn begin_fault(&mut self, fault: usize, what: DiskFault, mut stream: Stream) -> usize {
        let mut active = Active { fault, what, stream: stream.clone(), capacity: 0, unreadable: Vec::new() };
        match what {
            DiskFault::Error { .. } => {}
            DiskFault::Full { free, .. } => active.capacity = self.used() + free,
            DiskFault::Unreadable { sectors } => {
                let places = (0..sectors).filter_map(|_| self.place(Files::Tables, &mut stream));
                active.unreadable = places.map(|(file, offset)| (file, offset / SECTOR * SECTOR)).collect();
            }
        }
        active.stream = stream;
        let unreadable = active.unreadable.len();
        self.faulty.active.push(active);
        unreadable
    }

    /// Returns a copy of this disk with all unreadable sectors zeroed.
    pub fn without_unreadable(&self) -> SimDisk {
        let mut disk = self.clone();
        for (file, offset) in self.faulty.active.iter().flat_map(|active| &active.unreadable) {
            disk.overwrite(*file, *offset, None);
        }
        disk
    }

    /// Returns the indices of the active faults.
    pub fn faults(&self) -> impl Iterator<Item = usize> {
        self.faulty.active.iter().map(|active| active.fault)
    }

    pub fn end_fault(&mut self, fault: usize) {
        self.faulty.active.retain(|active| active.fault != fault);
    }

    pub fn end_faults(&mut self) {
        self.faulty = Faulty::default();
    }

    /// Corrupts data and returns the number of bits changed.
    pub fn damage(&mut self, what: Damage, files: Files, stream: &mut Stream) -> u64 {
        match what {
            Damage::Rot { bits } => (0..bits)
                .filter(|_| {
                    let (place, bit) = (self.place(files, stream), stream.below(8));
                    place.is_some_and(|(file, offset)| self.flip_bit(file, offset * 8 + bit))
                })
                .count() as u64,
            Damage::LostWrite { sectors } => (0..sectors)
                .map(|_| {
                    let place = self.place(files, stream);
                    place.map_or(0, |(file, offset)| self.overwrite(file, offset / SECTOR * SECTOR, None))
                })
                .sum(),
            Damage::Misdirect => {
                let sector = |(file, offset): (FileName, u64)| (file, offset / SECTOR * SECTOR);
                let from = self.place(files, stream).map(sector);
                let other = |_| self.place(files, stream).map(sector).filter(|to| Some(*to) != from);
                let (Some((file, offset)), Some((other, there))) = (from, (0..8).find_map(other)) else {
                    return 0;
                };
                let mut sector = std::vec![0; SECTOR as usize];
                let read = self.content(file).map_or(0, |content| content.read_at(offset, &mut sector));
                sector.truncate(read);
                self.overwrite(other, there, Some(&sector)) + self.overwrite(file, offset, None)
            }
        }
    }

    /// Overwrites the sector at `offset` with `bytes`, or with zeros if `bytes` is `None`. Returns the number of bits
    /// changed.
    fn overwrite(&mut self, file: FileName, offset: u64, bytes: Option<&[u8]>) -> u64 {
        let mut before = std::vec![0; SECTOR as usize];
        let read = self.content(file).map_or(0, |content| content.read_at(offset, &mut before));
        before.truncate(read);
        let zeros = std::vec![0; read];
        let after = bytes.unwrap_or(&zeros);
        let changed = before.iter().zip(after).map(|(one, other)| u64::from((one ^ other).count_ones()));
        let changed = changed.sum();
        self.misdirect(file, offset, &after[..after.len().min(read)]);
        changed
    }

    /// Picks a byte position uniformly at random from the files selected by `files`. Always draws exactly one number
    /// from `stream`.
    fn place(&self, files: Files, stream: &mut Stream) -> Option<(FileName, u64)> {
        let is_meant = |file: &FileName| match files {
            Files::Tables => file.kind == FileKind::Table,
            Files::Any => {
                !matches!(file.kind, FileKind::Temp | FileKind::Reserve) && *file != FileName::LAYOUT_MIRROR
            }
            Files::Layouts => file.kind == FileKind::Layout,
        };
        let sizes = self.names.iter().filter(|(file, _)| is_meant(file));
        let sizes: Vec<(FileName, u64)> =
            sizes.map(|(file, inode)| (*file, self.inodes[inode].durable_len())).collect();
        let total: u64 = sizes.iter().map(|(_, size)| size).sum();
        let mut at = stream.below(total.max(1));
        sizes.into_iter().find_map(|(file, size)| {
            let found = (at < size).then_some((file, at));
            at = at.saturating_sub(size);
            found
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Ppm;
    use crate::disk::{Disk, DiskError, SyncTarget};
    use crate::sim::world::disk::Unsynced;
    use crate::sim::world::disk::faulty::{Asked, stream};
    use crate::sim::world::fault::FaultKind;

    const LOG: FileName = FileName::new(FileKind::Wal, 1);
    const TABLE: FileName = FileName::new(FileKind::Table, 2);

    fn disk() -> SimDisk {
        let mut disk = SimDisk::new();
        for file in [LOG, TABLE] {
            disk.append(file, &[0xa5; 5000]).expect("there is space");
            disk.sync(SyncTarget::File(file)).expect("a healthy disk");
        }
        disk.sync(SyncTarget::Directory).expect("a healthy disk");
        disk
    }

    fn read(disk: &mut SimDisk, file: FileName) -> Result<Vec<u8>, DiskError> {
        let mut bytes = std::vec![0; 6000];
        let read = disk.read_at(file, 0, &mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    fn draws() -> Stream {
        stream(42, FaultKind::Rot, 0, 0)
    }

    #[test]
    fn errors_affect_one_kind_of_operation_until_the_fault_ends() {
        for on in [Asked::Read, Asked::Write, Asked::Sync] {
            let mut disk = disk();
            disk.begin_fault(3, DiskFault::Error { on, share: Ppm::ALWAYS }, draws());
            let outcomes = |disk: &mut SimDisk| {
                [
                    (Asked::Read, read(disk, TABLE).is_err()),
                    (Asked::Write, disk.append(LOG, b"more").is_err()),
                    (Asked::Sync, disk.sync(SyncTarget::File(TABLE)).is_err()),
                ]
            };
            assert!(outcomes(&mut disk).iter().all(|(asked, failed)| *failed == (*asked == on)), "{on:?}");
            assert_eq!(core::mem::take(&mut disk.faulty.met), [3]);
            disk.end_fault(3);
            assert!(outcomes(&mut disk).iter().all(|(_, failed)| !failed));
        }
    }

    #[test]
    fn space_is_available_again_when_the_fault_ends() {
        let mut disk = disk();
        disk.begin_fault(3, DiskFault::Full { free: 100, is_visible: false }, draws());
        assert!(disk.append(LOG, &[1; 60]).is_ok());
        assert_eq!(disk.append(LOG, &[2; 60]), Err(DiskError::Full));
        assert_eq!((disk.used(), disk.faulty.met.as_slice()), (10_100, &[3][..]));
        disk.end_fault(3);
        assert!(disk.append(LOG, &[3; 60]).is_ok());
    }

    #[test]
    fn only_table_sectors_become_unreadable() {
        let mut disk = disk();
        assert_eq!(disk.begin_fault(3, DiskFault::Error { on: Asked::Sync, share: Ppm::NEVER }, draws()), 0);
        assert_eq!(disk.begin_fault(3, DiskFault::Unreadable { sectors: 1 }, draws()), 1);
        let mut lost = disk.without_unreadable();
        lost.end_faults();
        let zeros = read(&mut lost, TABLE).expect("readable").iter().filter(|byte| **byte == 0).count();
        assert!((1..=SECTOR as usize).contains(&zeros), "{zeros}");
        assert!(read(&mut disk, TABLE).is_err() && read(&mut disk, LOG).is_ok());
        let mut byte = [0];
        let readable = (0..5000).filter(|at| disk.read_at(TABLE, *at, &mut byte).is_ok()).count();
        assert!(readable >= 5000 - SECTOR as usize && readable < 5000, "{readable}");
        disk.end_fault(3);
        assert!(read(&mut disk, TABLE).is_ok());
    }

    #[test]
    fn damage_changes_the_reported_number_of_bits_and_survives_a_crash() {
        for what in [Damage::Rot { bits: 3 }, Damage::LostWrite { sectors: 1 }, Damage::Misdirect] {
            let mut disk = disk();
            let wrong = disk.damage(what, Files::Tables, &mut draws());
            let found = read(&mut disk, TABLE).expect("readable");
            let bits: u64 = found.iter().map(|byte| u64::from((byte ^ 0xa5).count_ones())).sum();
            assert!(wrong > 0 && bits == wrong, "{what:?}: {bits} {wrong}");
            assert_eq!(read(&mut disk, LOG), Ok(std::vec![0xa5; 5000]));
            disk.crash(Unsynced::Lost, &mut draws());
            assert_eq!(read(&mut disk, TABLE), Ok(found), "{what:?}");
        }
    }
}
