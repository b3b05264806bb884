//! The simulated disk: what a node wrote, and how much of it survives a power failure.
//!
//! Each file has two versions: the one that readers see, and the one that the last successful sync made durable. A
//! power failure reverts the file to its durable version. The directory consists of its durable entries plus a list of
//! unsynced changes. Clones of a disk share file chunks, so cloning copies no data.

mod content;
pub mod durable;
mod faulty;
mod inject;
mod inode;
pub mod mixture;
mod page_cache;

use std::vec::Vec;

use self::content::Content;
use self::inode::Inode;
use crate::base::rng::{Ppm, Stream};
use crate::base::sorted::SortedMap;
use crate::disk::{Disk, DiskError, FileKind, FileName, FileRange, SyncTarget};

use self::faulty::Faulty;
pub use self::faulty::{Asked, Damage, DiskFault, Files, stream};
pub use self::page_cache::PageCache;

/// What happens to unsynced bytes and directory changes in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unsynced {
    /// All unsynced data is lost.
    Lost,
    /// Each unsynced sector and each unsynced directory change survives with 50% probability. A lost sector that
    /// precedes a surviving sector reads as zeros.
    Torn,
    /// All data survives, because only the process was killed and the operating system is still running. Unsynced data
    /// may still be lost in a later power failure.
    Kept,
}

/// The work that a disk has performed. The simulator charges virtual time for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Cost {
    pub reads: u64,
    pub read_bytes: u64,
    pub appends: u64,
    pub append_bytes: u64,
    pub syncs: u64,
}

impl core::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Cost) {
        self.reads += other.reads;
        self.read_bytes += other.read_bytes;
        self.appends += other.appends;
        self.append_bytes += other.append_bytes;
        self.syncs += other.syncs;
    }
}

/// A sync in progress. It covers only what was written to its target before the sync started.
#[derive(Clone, Debug, Hash)]
pub struct SyncMark {
    /// The disk's epoch at the start of the sync. Each power failure and each disk replacement starts a new epoch.
    epoch: u64,
    ordinal: u64,
    covers: Covers,
}

#[derive(Clone, Debug, Hash)]
enum Covers {
    File {
        inode: u64,
    },
    /// A directory sync, with the total number of directory changes that will be durable once the sync completes.
    Names(u64),
}

/// An atomic change to the directory.
type NameChange = Vec<(FileName, Option<u64>)>;

#[derive(Clone, Debug, Default, Hash)]
pub struct SimDisk {
    inodes: SortedMap<u64, Inode>,
    names: SortedMap<FileName, u64>,
    durable_names: SortedMap<FileName, u64>,
    /// Directory changes that are not yet durable.
    name_changes: Vec<NameChange>,
    /// The number of directory changes that are already durable.
    durable_changes: u64,
    next_inode: u64,
    next_ordinal: u64,
    epoch: u64,
    cost: Cost,
    /// How many more mutating operations will succeed, or `None` if there is no limit.
    operations_left: Option<u64>,
    /// Whether the limit on mutating operations has been exceeded. If so, every operation fails.
    failing: bool,
    /// The target whose next sync will fail.
    failing_sync: Option<SyncTarget>,
    /// Whether a file whose sync has failed also fails its later syncs, as it does in the real runtime.
    pub repeats_failures: bool,
    /// The limit on the total size of all files, in bytes.
    capacity: Option<u64>,
    failing_read: Option<FailingRead>,
    faulty: Faulty,
    /// Whether syncs are stalled. A node that asks does not start a blocking sync.
    pub hangs: bool,
    /// The first call that would have blocked a real node because the disk hung.
    pub blocking: Option<Blocking>,
    /// Whether a restore has ever [mixed](mixture) this disk's files.
    pub is_mixed: bool,
    /// The page cache if the disk is cold, or `None` if all data is in memory.
    pub cache: Option<PageCache>,
}

/// A call for which the real runtime waits until the disk has caught up.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Blocking(&'static str, Option<FileName>);

impl core::fmt::Display for Blocking {
    fn fmt(&self, f: &mut core::fmt::Formatter) -> core::fmt::Result {
        match self {
            Blocking(verb, Some(file)) => write!(f, "{verb} the file {file}"),
            Blocking(verb, None) => write!(f, "{verb} the directory"),
        }
    }
}

/// An unreadable position in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FailingRead {
    file: FileName,
    /// A byte offset. Any read that covers it fails.
    offset: u64,
    /// How many more reads will fail, or `None` if all subsequent reads will fail.
    times: Option<u32>,
}

impl SimDisk {
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    /// Returns the work done since the last call.
    pub fn take_cost(&mut self) -> Cost {
        std::mem::take(&mut self.cost)
    }

    /// Allows the given number of further mutating operations (appends, truncations, publications, removals, syncs).
    /// After that, every operation fails until the next crash or the next call to this method. If the first operation
    /// to fail is an append, it still writes half of its data. `None` removes the limit.
    pub fn fail_after(&mut self, operations: Option<u64>) {
        self.operations_left = operations;
        self.failing = false;
    }

    /// Returns whether the limit set by [`SimDisk::fail_after`] has been exceeded.
    pub fn is_failing(&self) -> bool {
        self.failing
    }

    /// Makes the next sync of `target` fail. The data covered by that sync never becomes durable, even if later syncs
    /// report success.
    pub fn fail_next_sync(&mut self, target: SyncTarget) {
        self.failing_sync = Some(target);
    }

    /// Limits the total size of all files to `bytes`, or removes the limit if `bytes` is `None`. Existing data is kept,
    /// even if it exceeds the limit.
    pub fn set_capacity(&mut self, bytes: Option<u64>) {
        self.capacity = bytes;
    }

    /// Returns the total size of all files, in bytes.
    pub fn used(&self) -> u64 {
        self.names.values().map(|inode| self.inodes[inode].content().len()).sum()
    }

    /// Returns the percentage of the capacity that is in use, or zero if there is no limit.
    pub fn fill(&self) -> u8 {
        self.capacity.map_or(0, |capacity| (100 * self.used() / capacity.max(1)).min(100) as u8)
    }

    /// Returns the free space that the node can measure, in bytes, or `None` if there is no limit.
    pub fn free(&self) -> Option<u64> {
        let capacity = self.faulty.visible_capacities().chain(self.capacity).min()?;
        Some(capacity.saturating_sub(self.used()))
    }

    /// Injects an error into the next `times` reads that cover byte `offset` of `file`, or into all such reads if
    /// `times` is `None`. Each call overrides the previous one.
    pub fn fail_reads(&mut self, file: FileName, offset: u64, times: Option<u32>) {
        self.failing_read = Some(FailingRead { file, offset, times });
    }

    /// Returns the faults that have taken effect since the list was last cleared. The list may contain duplicates.
    pub fn met(&mut self) -> &mut Vec<usize> {
        &mut self.faulty.met
    }

    fn check_read(&mut self, file: FileName, offset: u64, len: u64) -> Result<(), DiskError> {
        if !self.faulty.is_empty() {
            self.faulty.read(file, offset, len)?;
        }
        let Some(failing) = &mut self.failing_read else { return Ok(()) };
        let touched = offset <= failing.offset && failing.offset - offset < len;
        if failing.file != file || !touched || failing.times == Some(0) {
            return Ok(());
        }
        failing.times = failing.times.map(|times| times - 1);
        Err(DiskError::Io)
    }

    /// Returns how many of the `wanted` bytes fit on the disk.
    fn room(&mut self, mut wanted: usize) -> usize {
        if !self.faulty.is_empty() {
            let mut faulty = std::mem::take(&mut self.faulty);
            wanted = faulty.room(|| self.used(), wanted);
            self.faulty = faulty;
        }
        let Some(capacity) = self.capacity else { return wanted };
        let free = capacity.saturating_sub(self.used());
        usize::try_from(free).unwrap_or(usize::MAX).min(wanted)
    }

    /// Writes `bytes` at `offset` to both the visible and durable versions of `file`, as a misdirected write would.
    /// Bytes beyond the end of the file are dropped.
    pub fn misdirect(&mut self, file: FileName, offset: u64, bytes: &[u8]) {
        for (at, byte) in (offset..).zip(bytes) {
            let mut there = [0u8];
            if self.content(file).is_ok_and(|content| content.read_at(at, &mut there) == 1) {
                let wrong = there[0] ^ byte;
                let bits = (0..8u64).filter(|bit| wrong & (1 << bit) != 0);
                bits.for_each(|bit| assert!(self.flip_bit(file, at * 8 + bit), "the byte must exist"));
            }
        }
    }

    /// Flips one bit in both the visible and durable versions of the file. Returns false if the bit does not exist.
    pub fn flip_bit(&mut self, file: FileName, bit: u64) -> bool {
        self.inode_mut(file).is_ok_and(|inode| inode.flip_bit(bit))
    }

    /// Returns whether a fault has changed the contents of any file.
    pub fn is_damaged(&self) -> bool {
        self.inodes.values().any(|inode| inode.is_damaged)
    }

    /// Returns whether a fault has changed the contents of a log or a manifest.
    pub fn has_damaged_log(&self) -> bool {
        self.names.iter().any(|(file, inode)| {
            matches!(file.kind, FileKind::Wal | FileKind::Manifest) && self.inodes[inode].is_damaged
        })
    }

    /// Returns the number of table files that faults have damaged.
    pub fn damaged_tables(&self) -> usize {
        let tables = self.names.iter().filter(|(file, _)| file.kind == FileKind::Table);
        tables.filter(|(_, inode)| self.inodes[*inode].is_damaged).count()
    }

    /// Replaces this disk with an empty one. Syncs in progress become no-ops.
    pub fn wipe(&mut self) {
        *self = SimDisk { epoch: self.epoch + 1, ..SimDisk::default() };
    }

    /// Returns a replacement disk with the contents of `copy`. Syncs in progress do not affect the replacement.
    pub fn replaced_by(&self, copy: SimDisk) -> SimDisk {
        SimDisk { epoch: self.epoch.max(copy.epoch) + 1, faulty: Faulty::default(), ..copy }
    }

    /// Starts a sync of everything written to `target` so far.
    pub fn begin_sync(&mut self, target: SyncTarget) -> Result<SyncMark, DiskError> {
        let inode = match target {
            SyncTarget::File(file) => Some(self.inode(file)?),
            SyncTarget::Directory => None,
        };
        self.mutate()?;
        self.cost.syncs += 1;
        let failing = self.failing_sync.take_if(|failing| *failing == target).is_some()
            || self.repeats_failures && inode.is_some_and(|inode| self.inodes[&inode].sync_failed);
        if self.faulty.ask(Asked::Sync).is_err() || failing {
            if let Some(inode) = inode.and_then(|inode| self.inodes.get_mut(&inode)) {
                inode.sync_failed = true;
            }
            return Err(DiskError::Io);
        }
        self.next_ordinal += 1;
        let covers = match inode {
            Some(inode) => {
                self.inodes.get_mut(&inode).expect("the file exists").begin_sync(self.next_ordinal);
                Covers::File { inode }
            }
            None => Covers::Names(self.durable_changes + self.name_changes.len() as u64),
        };
        Ok(SyncMark { epoch: self.epoch, ordinal: self.next_ordinal, covers })
    }

    /// Completes a sync, making the covered data durable. A sync started before a power failure has no effect.
    pub fn finish_sync(&mut self, mark: SyncMark) {
        if mark.epoch != self.epoch {
            return;
        }
        match mark.covers {
            Covers::File { inode } => {
                // The file may have been removed.
                if let Some(inode) = self.inodes.get_mut(&inode) {
                    inode.finish_sync(mark.ordinal);
                }
            }
            Covers::Names(changes) => {
                let count = changes.saturating_sub(self.durable_changes);
                for change in self.name_changes.drain(..count as usize) {
                    apply(&mut self.durable_names, change);
                }
                self.durable_changes += count;
                self.forget_unnamed();
            }
        }
    }

    /// Simulates a host crash or, with [`Unsynced::Kept`], only a process crash.
    pub fn crash(&mut self, unsynced: Unsynced, rng: &mut Stream) {
        self.operations_left = None;
        self.failing = false;
        if unsynced == Unsynced::Kept {
            return;
        }
        let half = Ppm(500_000);
        for change in std::mem::take(&mut self.name_changes) {
            self.durable_changes += 1;
            if unsynced == Unsynced::Torn && rng.chance(half) {
                apply(&mut self.durable_names, change);
            }
        }
        self.names = self.durable_names.clone();
        self.forget_unnamed();
        for inode in self.inodes.values_mut() {
            inode.lose_power((unsynced == Unsynced::Torn).then_some(|| rng.chance(half)));
        }
        if unsynced == Unsynced::Torn && self.capacity.is_none() {
            self.lay_out_logs(rng);
        }
        self.epoch += 1;
        self.failing_sync = None;
    }

    /// Pads the commit logs with zeros, as if the driver had preallocated space for later writes.
    fn lay_out_logs(&mut self, rng: &mut Stream) {
        for (_, number) in self.names.iter().filter(|(file, _)| file.kind == FileKind::Wal) {
            let inode = self.inodes.get_mut(number).expect("every directory entry refers to a file");
            inode.preallocate(rng.below(4) as usize * 1_000);
        }
    }

    fn inode(&self, file: FileName) -> Result<u64, DiskError> {
        self.names.get(&file).copied().ok_or(DiskError::NotFound)
    }

    fn content(&self, file: FileName) -> Result<&Content, DiskError> {
        Ok(self.inodes[&self.inode(file)?].content())
    }

    fn inode_mut(&mut self, file: FileName) -> Result<&mut Inode, DiskError> {
        let inode = self.inode(file)?;
        Ok(self.inodes.get_mut(&inode).expect("every directory entry refers to a file"))
    }

    /// Notes a call that blocks if the disk hangs, unless it concerns a file of one of the `exempt` kinds. The reserve
    /// is always exempt: a probe before each attempt to restore it would slow down every rejected write.
    fn wait(&mut self, verb: &'static str, file: Option<FileName>, exempt: &[FileKind]) {
        if self.hangs
            && file.is_none_or(|file| file.kind != FileKind::Reserve && !exempt.contains(&file.kind))
        {
            self.blocking.get_or_insert(Blocking(verb, file));
        }
    }

    fn alive(&self) -> Result<(), DiskError> {
        if self.failing { Err(DiskError::Io) } else { Ok(()) }
    }

    /// Counts a mutating operation against the limit set by [`SimDisk::fail_after`].
    fn mutate(&mut self) -> Result<(), DiskError> {
        match &mut self.operations_left {
            Some(0) => self.failing = true,
            Some(left) => *left -= 1,
            None => {}
        }
        self.alive()
    }

    /// Appends `len` bytes, or fewer if a fault occurs. `write` receives the number of bytes to append.
    fn extend(
        &mut self,
        file: FileName,
        len: usize,
        write: impl FnOnce(&mut Inode, usize),
    ) -> Result<u64, DiskError> {
        self.alive()?;
        let fate = self.mutate().and_then(|()| self.faulty.ask(Asked::Write));
        if fate.is_ok() && self.inode(file).is_err() {
            self.next_inode += 1;
            self.inodes.insert(self.next_inode, Inode::default());
            self.change_names(std::vec![(file, Some(self.next_inode))]);
        }
        let room = self.room(len);
        let fate = if fate.is_ok() && room < len { Err(DiskError::Full) } else { fate };
        let len = match fate {
            Ok(()) => len,
            Err(DiskError::Full) => room,
            Err(_) => len / 2,
        };
        self.cost.appends += 1;
        self.cost.append_bytes += len as u64;
        let inode = self.inode_mut(file).map_err(|_| DiskError::Io)?;
        let offset = inode.content().len();
        write(inode, len);
        fate.map(|()| offset)
    }

    fn change_names(&mut self, change: NameChange) {
        apply(&mut self.names, change.clone());
        self.name_changes.push(change);
    }

    /// Drops each file that has no directory entry, unless a crash could restore its entry.
    fn forget_unnamed(&mut self) {
        let changes = self.name_changes.iter().flatten().filter_map(|(_, inode)| inode.as_ref());
        let named: crate::base::sorted::SortedSet<u64> =
            self.names.values().chain(self.durable_names.values()).chain(changes).copied().collect();
        self.inodes.retain(|inode, _| named.contains(inode));
    }
}

fn apply(names: &mut SortedMap<FileName, u64>, change: NameChange) {
    for (name, inode) in change {
        match inode {
            Some(inode) => drop(names.insert(name, inode)),
            None => drop(names.remove(&name)),
        }
    }
}

impl Disk for SimDisk {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        self.wait("read", Some(file), &[FileKind::Table]);
        self.alive()?;
        self.check_read(file, offset, buffer.len() as u64)?;
        let read = self.content(file)?.read_at(offset, buffer);
        if let Some(cache) = &mut self.cache {
            cache.blocking_reads += u64::from(!cache.load(FileRange { file, offset, len: read as u64 }));
        }
        self.cost.reads += 1;
        self.cost.read_bytes += read as u64;
        Ok(read)
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        self.wait("measured", Some(file), &[FileKind::Table]);
        self.alive()?;
        Ok(self.content(file)?.len())
    }

    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        self.wait("wrote", Some(file), &[FileKind::Wal, FileKind::Manifest]);
        self.extend(file, data.len(), |inode, len| inode.append(&data[..len]))
    }

    /// Appends zeros, which use almost no memory. A simulated disk does not compress anything.
    fn pad(&mut self, file: FileName, len: usize, _seed: u64) -> Result<u64, DiskError> {
        self.extend(file, len, Inode::append_zeros)
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        // A running node truncates a log only after an append has failed, so the disk has just responded.
        self.wait("truncated", Some(file), &[FileKind::Wal, FileKind::Manifest]);
        self.mutate()?;
        let inode = self.inode_mut(file)?;
        assert!(len <= inode.content().len(), "truncation must not extend a file");
        inode.truncate(len);
        Ok(())
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        self.wait("renamed", Some(from), &[]);
        self.mutate()?;
        let inode = self.inode(from)?;
        self.change_names(std::vec![(from, None), (to, Some(inode))]);
        Ok(())
    }

    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        self.wait("removed", Some(file), &[FileKind::Wal, FileKind::Table]);
        self.mutate()?;
        self.inode(file)?;
        self.change_names(std::vec![(file, None)]);
        Ok(())
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        self.wait("listed", None, &[]);
        self.alive()?;
        Ok(self.names.keys().copied().collect())
    }

    fn is_cold(&mut self) -> bool {
        self.cache.is_some()
    }

    fn prefetch(&mut self, range: FileRange) -> bool {
        self.cache.as_mut().is_none_or(|cache| cache.load(range))
    }

    fn responds(&mut self) -> bool {
        !self.hangs
    }

    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError> {
        self.wait("synced", if let SyncTarget::File(file) = target { Some(file) } else { None }, &[]);
        let mark = self.begin_sync(target)?;
        self.finish_sync(mark);
        Ok(())
    }
}
