//! [`WriteBehind`]: a disk wrapper that buffers a job's writes.
//!
//! A job writes its tables one block at a time. A system call per block would cost about as much as compressing the
//! block, so this wrapper combines appends. It also syncs new tables in the background while they are being written.
//! Otherwise, the job's final syncs would hand hundreds of megabytes to the device at once, and the commit log's syncs
//! would have to wait behind them.
//!
//! Even a few megabytes delay a log sync by several times its usual duration. While the log's [traffic](LogTraffic) is
//! light, a job therefore syncs in small steps and waits for each, which costs it about half of the disk's speed.
//!
//! Because writes are deferred, a write error may not be reported until a later operation (the next sync at the
//! latest). This delay is safe, because a job syncs all its tables and discards all of them after any error.

use std::collections::BTreeSet;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::vec::Vec;

use crate::disk::{Disk, DiskError, FileName, SyncTarget};
use crate::real::host::disk::traffic::LogTraffic;

/// The number of bytes to write with one system call.
const TRANSFER: usize = 128 << 10;
/// The number of unsynced bytes at which a background sync starts, unless the previous one is still running.
const SYNC_FROM: usize = 2 << 20;
/// The number of unsynced bytes at which the job waits for the previous background sync.
const UNSYNCED_MAX: usize = 8 << 20;
/// The size of a small step, per microsecond that a sync takes at best. A disk with slow syncs needs larger steps to
/// reach a useful speed.
const STEP_BYTES_PER_MICRO: usize = 192;

/// The file that is being written.
#[derive(Debug)]
struct OutputFile {
    file: FileName,
    /// The file's length, not counting `bytes`.
    len: u64,
    bytes: Vec<u8>,
}

#[derive(Debug)]
pub struct WriteBehind<D> {
    disk: D,
    output: Option<OutputFile>,
    /// The files that have been written since the last background sync started, and the number of bytes written.
    unsynced: (BTreeSet<FileName>, usize),
    background: Option<JoinHandle<Result<(), DiskError>>>,
    traffic: LogTraffic,
    /// The duration of the fastest small step so far.
    fastest: Option<Duration>,
}

impl<D: Disk + Clone + Send + 'static> WriteBehind<D> {
    pub fn new(disk: D, traffic: LogTraffic) -> WriteBehind<D> {
        WriteBehind {
            disk,
            output: None,
            unsynced: Default::default(),
            background: None,
            traffic,
            fastest: None,
        }
    }

    /// Passes the buffered appends to the disk.
    fn write(&mut self) -> Result<(), DiskError> {
        let Some(output) = &mut self.output else { return Ok(()) };
        if self.disk.append(output.file, &output.bytes)? != output.len {
            return Err(DiskError::Io);
        }
        output.len += output.bytes.len() as u64;
        self.unsynced.0.insert(output.file);
        self.unsynced.1 += output.bytes.len();
        output.bytes.clear();
        if self.traffic.is_light(Instant::now()) {
            return self.sync_step();
        }
        let is_idle = self.background.as_ref().is_none_or(JoinHandle::is_finished);
        if self.unsynced.1 >= if is_idle { SYNC_FROM } else { UNSYNCED_MAX } {
            self.await_background()?;
            let (mut disk, (files, _)) = (self.disk.clone(), core::mem::take(&mut self.unsynced));
            let sync = move || files.into_iter().try_for_each(|file| disk.sync(SyncTarget::File(file)));
            // If the thread cannot start, the job's own sync does the work.
            self.background = thread::Builder::new().name("job".into()).spawn(sync).ok();
        }
        Ok(())
    }

    /// Syncs the written bytes if they amount to a small step.
    fn sync_step(&mut self) -> Result<(), DiskError> {
        let micros = self.fastest.unwrap_or_default().as_micros() as usize;
        if self.unsynced.1 >= micros.saturating_mul(STEP_BYTES_PER_MICRO).clamp(TRANSFER, SYNC_FROM) {
            let (began, (files, _)) = (Instant::now(), core::mem::take(&mut self.unsynced));
            files.into_iter().try_for_each(|file| self.disk.sync(SyncTarget::File(file)))?;
            self.fastest = Some(began.elapsed().min(self.fastest.unwrap_or(Duration::MAX)));
        }
        Ok(())
    }

    fn await_background(&mut self) -> Result<(), DiskError> {
        self.background.take().map_or(Ok(()), |sync| sync.join().unwrap_or(Err(DiskError::Io)))
    }

    /// Completes all deferred work and returns the underlying disk.
    fn settled(&mut self) -> Result<&mut D, DiskError> {
        self.write()?;
        (self.output, self.unsynced) = Default::default();
        self.await_background()?;
        Ok(&mut self.disk)
    }
}

impl<D: Disk + Clone + Send + 'static> Disk for WriteBehind<D> {
    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        if self.output.as_ref().is_some_and(|output| output.file == file) {
            self.settled()?;
        }
        self.disk.read_at(file, offset, buffer)
    }

    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        let Some(output) = self.output.as_mut().filter(|output| output.file == file) else {
            self.write()?;
            let offset = self.disk.append(file, data)?;
            let len = offset + data.len() as u64;
            self.output = Some(OutputFile { file, len, bytes: Vec::new() });
            return Ok(offset);
        };
        let offset = output.len + output.bytes.len() as u64;
        output.bytes.extend_from_slice(data);
        if output.bytes.len() >= TRANSFER {
            self.write()?;
        }
        Ok(offset)
    }

    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError> {
        self.settled()?.sync(target)
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        self.settled()?.len(file)
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        self.settled()?.truncate(file, len)
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        self.settled()?.publish(from, to)
    }

    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        self.settled()?.remove(file)
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        self.settled()?.list()
    }

    fn evict(&mut self, file: FileName) {
        self.disk.evict(file);
    }
}

impl<D> Drop for WriteBehind<D> {
    /// Waits for any sync that a failed job has left running. Otherwise, the sync would keep the job's table open, so
    /// removing the table would not free its space.
    fn drop(&mut self) {
        let _discarded = self.background.take().map(JoinHandle::join);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FileKind;
    use crate::real::host::disk::open::lock;
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    #[derive(Default)]
    struct Seen {
        files: BTreeMap<FileName, Vec<u8>>,
        appends: usize,
        syncs: usize,
        /// The error that the next sync returns. As on Linux, later syncs succeed.
        next_sync: Option<DiskError>,
    }

    #[derive(Clone, Default)]
    struct Recorder(Arc<Mutex<Seen>>);

    impl Disk for Recorder {
        fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
            let mut seen = lock(&self.0);
            seen.appends += 1;
            let content = seen.files.entry(file).or_default();
            content.extend_from_slice(data);
            Ok((content.len() - data.len()) as u64)
        }

        fn sync(&mut self, _: SyncTarget) -> Result<(), DiskError> {
            let mut seen = lock(&self.0);
            seen.syncs += 1;
            seen.next_sync.take().map_or(Ok(()), Err)
        }

        fn read_at(&mut self, _: FileName, _: u64, _: &mut [u8]) -> Result<usize, DiskError> {
            Err(DiskError::Io)
        }

        fn len(&mut self, _: FileName) -> Result<u64, DiskError> {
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

        fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
            Err(DiskError::Io)
        }
    }

    const TABLES: [FileName; 2] = [FileName::new(FileKind::Table, 1), FileName::new(FileKind::Table, 2)];

    /// Writes each table in blocks and then syncs the first one, as a job does.
    fn write(recorder: &Recorder, content: &[u8]) -> Result<(), DiskError> {
        let mut disk = WriteBehind::new(recorder.clone(), LogTraffic::default());
        for table in TABLES {
            for (n, block) in (0..).zip(content.chunks(5000)) {
                assert_eq!(disk.append(table, block)?, n * 5000);
            }
        }
        disk.sync(SyncTarget::File(TABLES[0]))
    }

    #[test]
    fn appends_are_combined_and_synced_in_the_background() {
        let (recorder, content) = (Recorder::default(), b"1234567".repeat(UNSYNCED_MAX / 6));
        assert_eq!(write(&recorder, &content), Ok(()));
        let seen = lock(&recorder.0);
        assert!(TABLES.iter().all(|table| seen.files[table] == content));
        assert!(seen.appends < 2 * (content.len() / TRANSFER + 3), "{}", seen.appends);
        let most = 2 * content.len() / SYNC_FROM + 2;
        assert!((3..=most).contains(&seen.syncs), "{}", seen.syncs);
    }

    #[test]
    fn a_job_syncs_in_small_steps_while_clients_write() {
        let (recorder, traffic) = (Recorder::default(), LogTraffic::default());
        // A time in the future keeps the traffic recent, however slowly the test runs.
        let later = Instant::now() + Duration::from_secs(600);
        (0..999).for_each(|millis| traffic.note_append(1, later + Duration::from_millis(millis)));
        let mut disk = WriteBehind::new(recorder.clone(), traffic);
        let mut append = || disk.append(TABLES[0], &std::vec![7; TRANSFER]).map(drop);
        assert_eq!((0..64).try_for_each(|_| append()), Ok(()));
        assert!(lock(&recorder.0).syncs > 32);
        lock(&recorder.0).next_sync = Some(DiskError::Io);
        assert_eq!(append(), Err(DiskError::Io));
    }

    #[test]
    fn a_failed_background_sync_fails_the_job() {
        let recorder = Recorder::default();
        lock(&recorder.0).next_sync = Some(DiskError::Io);
        assert_eq!(write(&recorder, &std::vec![7; 2 * SYNC_FROM]), Err(DiskError::Io));
    }
}
