//! [`Durable`]: the part of a disk that would survive a power failure.

use std::vec::Vec;

use super::SimDisk;
use super::inode::Inode;
use crate::disk::{Disk, DiskError, FileName, SyncTarget};

/// A read-only view of a disk. It shows only the synced bytes of files whose directory entries have also been synced.
#[derive(Clone, Copy, Debug)]
pub struct Durable<'a>(&'a SimDisk);

impl Durable<'_> {
    pub fn of(disk: &SimDisk) -> Durable<'_> {
        Durable(disk)
    }

    fn inode(&self, file: FileName) -> Result<&Inode, DiskError> {
        let inode = self.0.durable_names.get(&file).ok_or(DiskError::NotFound)?;
        Ok(&self.0.inodes[inode])
    }
}

impl SimDisk {
    /// Returns the number of bytes by which a power failure would shorten the files, or zero if the disk is failing.
    pub fn unsynced(&self) -> u64 {
        let lost = |(file, inode): (&FileName, &u64)| {
            let kept = Durable(self).inode(*file).map_or(0, Inode::durable_len);
            self.inodes[inode].content().len().saturating_sub(kept)
        };
        if self.failing { 0 } else { self.names.iter().map(lost).sum() }
    }
}

impl Disk for Durable<'_> {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        Ok(self.inode(file)?.read_durable(offset, buffer))
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        Ok(self.inode(file)?.durable_len())
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        Ok(self.0.durable_names.keys().copied().collect())
    }

    fn append(&mut self, _: FileName, _: &[u8]) -> Result<u64, DiskError> {
        Err(DiskError::Io)
    }

    fn truncate(&mut self, _: FileName, _: u64) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn publish(&mut self, _: FileName, _: FileName) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn remove(&mut self, _: FileName) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }

    fn sync(&mut self, _: SyncTarget) -> Result<(), DiskError> {
        Err(DiskError::Io)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{Config, Engine, LogTail};

    /// Reads all new writes from `tail` and returns their positions and keys.
    fn read(tail: &mut LogTail, disk: &SimDisk) -> Vec<(u64, Vec<u8>)> {
        let mut seen = Vec::new();
        let read =
            tail.read(&mut Durable::of(disk), |position, key, _| seen.push((position.0, key.to_vec())));
        read.expect("an intact disk");
        seen
    }

    #[test]
    fn a_write_appears_in_the_durable_log_once_its_sync_completes() {
        let mut disk = SimDisk::new();
        let (mut engine, _) = Engine::open(Config::default(), &mut disk).expect("a new store");
        let mut tail = LogTail::begin(&mut disk).expect("a log");
        engine.put(b"one", Some(b"1"), &mut disk).expect("the disk has space");
        let sync = engine.poll_sync(&mut disk).expect("the disk works").expect("a sync is pending");
        let mark = disk.begin_sync(sync.target).expect("the disk works");
        engine.put(b"two", None, &mut disk).expect("the disk has space");
        assert_eq!(read(&mut tail, &disk), []);
        disk.finish_sync(mark);
        assert_eq!(read(&mut tail, &disk), [(1, b"one".to_vec())]);
        engine.synced(sync.ticket, Ok(()), &mut disk).expect("the disk works");
        engine.close(&mut disk).expect("the disk works");
        assert_eq!(read(&mut tail, &disk), [(2, b"two".to_vec())]);
        assert_eq!(read(&mut tail, &disk), []);
    }

    #[test]
    fn a_tail_continues_into_the_next_log() {
        let mut disk = SimDisk::new();
        let config = Config { memtable_bytes: 1000, ..Config::default() };
        let (mut engine, _) = Engine::open(config, &mut disk).expect("a new store");
        let mut tail = LogTail::begin(&mut disk).expect("a log");
        let first = tail.clone();
        let mut seen = Vec::new();
        for number in 0..12u8 {
            engine.put(&[number], Some(&[0; 100]), &mut disk).expect("the disk has space");
            while let Some(sync) = engine.poll_sync(&mut disk).expect("the disk works") {
                disk.sync(sync.target).expect("the disk works");
                engine.synced(sync.ticket, Ok(()), &mut disk).expect("the disk works");
            }
            seen.extend(read(&mut tail, &disk));
        }
        assert_eq!(
            seen,
            (0..12u8).map(|number| (u64::from(number) + 1, std::vec![number])).collect::<Vec<_>>()
        );
        assert_eq!(read(&mut first.clone(), &disk), seen, "a lagging tail must read the same writes");
        assert!(LogTail::begin(&mut disk) > Some(first), "the store must have started a new log");
    }
}
