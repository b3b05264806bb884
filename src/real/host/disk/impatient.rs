//! [`Impatient`]: a disk wrapper that keeps the node running while writes to its disk hang.
//!
//! Most appends to a commit log only fill a buffer ([`open`](super::open)). All other appends to logs and manifests,
//! and all removals of logs and tables, run in order on the *writer* thread. The node waits briefly for an append so
//! that it learns of a full disk while it can still reject writes. If the append takes longer, the node carries on as
//! if it had succeeded. This is safe because nothing relies on an append until it has been synced: every sync first
//! waits for the writer thread, and fails if an append has failed unobserved.

use std::boxed::Box;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SendError, Sender, TryRecvError};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use crate::disk::{Disk, DiskError, FileKind, FileName, FileRange, SyncTarget};
use crate::real::host::disk::RealDisk;
use crate::real::host::disk::open::lock;
use crate::real::host::disk::traffic::LogTraffic;

/// How long the node waits for an append, or for a probe of a disk that is usually fast.
const PATIENCE: Duration = Duration::from_millis(100);
/// How long a slow disk counts as responsive after a probe has finished. A vote on a layout needs several syncs in a
/// row, so it could never succeed if each of them had to be retried after its own probe.
const TRUST: Duration = Duration::from_secs(5);
/// The longest probe that counts as the usual pace of a slow disk, rather than as a hang.
const SLOW_MAX: Duration = Duration::from_millis(500);

type Call = Box<dyn FnOnce(&mut RealDisk) + Send>;

/// A handle to a directory. Clones share the writer thread, which exits when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Impatient {
    disk: RealDisk,
    calls: Sender<Call>,
    backlog: Arc<Backlog>,
    is_patient: bool,
    pub traffic: LogTraffic,
}

#[derive(Debug, Default)]
struct Backlog {
    /// The number of calls that the writer thread has not finished.
    calls: AtomicUsize,
    /// The error from the first append that failed after the node had stopped waiting for it.
    failure: OnceLock<DiskError>,
    expected: Mutex<Expected>,
}

/// The state that the node expects once all its calls have finished.
#[derive(Debug, Default)]
struct Expected {
    /// The length of each log and manifest once all calls have finished.
    lens: BTreeMap<FileName, u64>,
    /// Whether the node has stopped waiting for a call. It then waits for no others until the disk has caught up.
    is_late: bool,
    /// Delivers the time at which the sync started by [`Disk::responds`] has finished.
    probe: Option<Receiver<Instant>>,
    /// The time at which a slow probe finished.
    trusted_since: Option<Instant>,
    probe_began: Option<Instant>,
    /// How long the previous probe took, unless the disk hung. A caller that asks rarely would never find a slow disk
    /// responsive if each probe had the same patience.
    usual: Duration,
}

fn is_appended_to(file: FileName) -> bool {
    matches!(file.kind, FileKind::Wal | FileKind::Manifest)
}

impl Impatient {
    pub fn spawn(mut disk: RealDisk) -> io::Result<Impatient> {
        let backlog = Arc::new(Backlog::default());
        let as_io = |error: DiskError| io::Error::other(std::format!("{error}"));
        for file in disk.list().map_err(as_io)?.into_iter().filter(|&file| is_appended_to(file)) {
            lock(&backlog.expected).lens.insert(file, disk.len(file).map_err(as_io)?);
        }
        let (calls, queued) = mpsc::channel::<Call>();
        let (mut own, shared) = (disk.clone(), backlog.clone());
        thread::Builder::new().name("writer".into()).spawn(move || {
            for call in queued {
                call(&mut own);
                shared.calls.fetch_sub(1, Ordering::Release);
            }
        })?;
        Ok(Impatient { disk, calls, backlog, is_patient: false, traffic: LogTraffic::default() })
    }

    /// Makes the disk count as responsive from now on. A stopping node cannot postpone any work: if it did not replace
    /// a deleted identity file because the disk is slow, it could not start again.
    pub fn become_patient(&mut self) {
        self.is_patient = true;
    }

    /// Returns the latest range for which [`Disk::prefetch`] has returned false on this handle.
    pub fn awaited(&self) -> Option<FileRange> {
        self.disk.awaited
    }

    fn is_idle(&self) -> bool {
        self.backlog.calls.load(Ordering::Acquire) == 0
    }

    fn queue(&self, call: impl FnOnce(&mut RealDisk) + Send + 'static) {
        self.backlog.calls.fetch_add(1, Ordering::Relaxed);
        // If the writer thread has panicked, the call is dropped. The backlog then never empties, and syncs fail.
        let _died = self.calls.send(Box::new(call));
    }

    /// Waits until all calls made so far have finished, then returns the underlying disk.
    pub fn settled(&mut self) -> Result<&mut RealDisk, DiskError> {
        if !self.is_idle() {
            let (done, is_done) = mpsc::channel();
            self.queue(move |_| done.send(()).unwrap_or(()));
            is_done.recv().map_err(|_| DiskError::Io)?;
        }
        self.backlog.failure.get().map_or(Ok(&mut self.disk), |&error| Err(error))
    }

    /// Appends on the writer thread. Returns `None` if the append has not finished within `patience`.
    fn append_within(
        &self,
        file: FileName,
        data: Vec<u8>,
        patience: Duration,
    ) -> Option<Result<u64, DiskError>> {
        // This channel has no buffer, so the writer thread always knows whether the node has seen the result.
        let (report, reported) = mpsc::sync_channel(0);
        let shortages = || self.disk.folder.shortages.load(Ordering::Relaxed);
        let (backlog, before) = (self.backlog.clone(), shortages());
        self.queue(move |disk| {
            // Data that follows a gap would be worthless.
            let result =
                if backlog.failure.get().is_some() { Err(DiskError::Io) } else { disk.append(file, &data) };
            if let Err(SendError(Err(error))) = report.send(result) {
                backlog.failure.get_or_init(|| error);
            }
        });
        match reported.recv_timeout(patience) {
            Ok(result) => Some(result),
            Err(RecvTimeoutError::Timeout) if shortages() == before => None,
            // The disk is full, and freeing space can take seconds. The node must see the result, because a failed sync
            // would stop it.
            Err(RecvTimeoutError::Timeout) => Some(reported.recv().unwrap_or(Err(DiskError::Io))),
            Err(RecvTimeoutError::Disconnected) => Some(Err(DiskError::Io)),
        }
    }
}

// A method left to its default would never reach the real disk.
#[deny(clippy::missing_trait_methods)]
impl Disk for Impatient {
    fn append(&mut self, file: FileName, data: &[u8]) -> Result<u64, DiskError> {
        if !is_appended_to(file) {
            // The queued removals may free the space that a new table needs.
            return self.settled()?.append(file, data);
        }
        if file.kind == FileKind::Wal {
            self.traffic.note_append(data.len(), Instant::now());
        }
        let (mut expected, is_idle) = (lock(&self.backlog.expected), self.is_idle());
        expected.is_late &= !is_idle;
        let open = self.disk.already_open(file);
        let patience = match &open {
            // The disk is probably full, and a file system can take long to say so.
            Some(log) if log.is_cramped() => Duration::MAX,
            _ if expected.is_late => Duration::ZERO,
            _ => PATIENCE,
        };
        let buffered = open.filter(|_| is_idle).and_then(|open| open.append_in_memory(data));
        let result = buffered.map(Ok).or_else(|| self.append_within(file, data.to_vec(), patience));
        expected.is_late |= result.is_none();
        let offset = result.unwrap_or_else(|| Ok(expected.lens.get(&file).copied().unwrap_or(0)))?;
        expected.lens.insert(file, offset + data.len() as u64);
        Ok(offset)
    }

    /// Reports no error for an obsolete log or a table. If such a file cannot be removed now, recovery removes it. A
    /// log whose first append has failed is not obsolete: recovery would take it for the end, and drop all later logs.
    fn remove(&mut self, file: FileName) -> Result<(), DiskError> {
        let has_content = lock(&self.backlog.expected).lens.remove(&file).is_some();
        if !(file.kind == FileKind::Wal && has_content || file.kind == FileKind::Table) {
            return self.settled()?.remove(file);
        }
        self.queue(move |disk| disk.remove(file).unwrap_or(()));
        Ok(())
    }

    fn truncate(&mut self, file: FileName, len: u64) -> Result<(), DiskError> {
        self.settled()?.truncate(file, len)?;
        lock(&self.backlog.expected).lens.entry(file).and_modify(|expected| *expected = len);
        Ok(())
    }

    /// Returns whether a sync of the newest log and a small write finish promptly on the writer thread. If they do not,
    /// later calls return false until they have finished.
    fn responds(&mut self) -> bool {
        let mut expected = lock(&self.backlog.expected);
        let is_trusted = expected.trusted_since.is_some_and(|since| since.elapsed() < TRUST);
        if self.is_patient || is_trusted && !expected.is_late {
            return true;
        }
        if let Some(slow) = &expected.probe {
            let finished = match slow.try_recv() {
                Err(TryRecvError::Empty) => return false,
                finished => finished.ok(),
            };
            let took = finished.zip(expected.probe_began).map(|(finished, began)| finished - began);
            expected.usual = took.filter(|&took| took <= SLOW_MAX).unwrap_or_default();
            // The node may ask again only much later, when the disk hangs anew.
            (expected.probe, expected.trusted_since) = (None, finished.filter(|at| at.elapsed() < TRUST));
            if expected.trusted_since.is_some() {
                expected.is_late = false;
                return true;
            }
        }
        let log = expected.lens.keys().rfind(|file| file.kind == FileKind::Wal);
        let Some(target) = log.map(|&log| SyncTarget::File(log)) else { return true };
        let ((done, probe), began) = (mpsc::channel(), Instant::now());
        // If this sync fails, so does every later sync of the log.
        self.queue(move |disk| {
            let _remembered = disk.sync(target);
            // If the log has no new data, its sync succeeds even on a disk that hangs.
            disk.touch();
            done.send(Instant::now()).unwrap_or(());
        });
        let has_finished =
            probe.recv_timeout(PATIENCE.max(2 * expected.usual)) != Err(RecvTimeoutError::Timeout);
        (expected.probe_began, expected.usual) = (Some(began), began.elapsed().min(SLOW_MAX));
        let is_slow = has_finished && expected.usual > PATIENCE;
        (expected.probe, expected.trusted_since) =
            ((!has_finished).then_some(probe), is_slow.then(Instant::now));
        expected.is_late &= !has_finished;
        has_finished
    }

    fn read_at(&mut self, file: FileName, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        let disk = if file.kind == FileKind::Table { &mut self.disk } else { self.settled()? };
        disk.read_at(file, offset, buffer)
    }

    fn len(&mut self, file: FileName) -> Result<u64, DiskError> {
        let disk = if file.kind == FileKind::Table { &mut self.disk } else { self.settled()? };
        disk.len(file)
    }

    /// Waits for the writer only if the file seems to be missing, because its creation may still be queued.
    fn has_lost(&mut self, file: FileName) -> bool {
        self.disk.has_lost(file) && self.responds() && self.settled().is_ok_and(|disk| disk.has_lost(file))
    }

    fn is_cold(&mut self) -> bool {
        self.disk.is_cold()
    }

    fn prefetch(&mut self, range: FileRange) -> bool {
        self.disk.prefetch(range)
    }

    fn evict(&mut self, file: FileName) {
        self.disk.evict(file);
    }

    fn pad(&mut self, file: FileName, len: usize, seed: u64) -> Result<u64, DiskError> {
        self.settled()?.pad(file, len, seed)
    }

    fn publish(&mut self, from: FileName, to: FileName) -> Result<(), DiskError> {
        self.settled()?.publish(from, to)?;
        if is_appended_to(to) {
            let len = self.disk.len(to)?;
            lock(&self.backlog.expected).lens.insert(to, len);
        }
        Ok(())
    }

    fn list(&mut self) -> Result<Vec<FileName>, DiskError> {
        self.settled()?.list()
    }

    fn sync(&mut self, target: SyncTarget) -> Result<(), DiskError> {
        self.settled()?.sync(target)
    }
}

#[cfg(test)]
mod tests;
