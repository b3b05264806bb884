//! [`Snapshot`]: the information that the HTTP port serves about a node and its process.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, timeout};

use crate::real::host::inbox::{Answer, Event, Ticket};
use crate::real::host::report::Report;
use crate::real::redis::process;
use crate::real::redis::server::Server;

/// The timeout for each of two steps: obtaining the node's report and measuring the total size of its files.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long a snapshot is cached. Caching ensures that even a flood of requests creates little work for the node.
const FRESH: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Snapshot {
    pub report: Report,
    /// The total size of the files in the data directory, in bytes.
    pub disk: u64,
    /// The resident memory of the whole process, in bytes, if the operating system reports it.
    pub memory: Option<u64>,
    /// The number of client connections.
    pub clients: usize,
    /// The number of connections that the process has closed for holding too much memory.
    pub evictions: u64,
    /// The number of connections that the process has rejected.
    pub rejections: u64,
}

/// The latest snapshot and its timestamp.
type Latest = Option<(Instant, Arc<Snapshot>)>;

/// The source of a node's snapshots.
#[derive(Clone, Debug)]
pub struct Camera {
    server: Server,
    data: PathBuf,
    latest: Arc<Mutex<Latest>>,
    /// Locked while a thread measures the files, so that a hung disk blocks only one.
    measuring: Arc<Mutex<()>>,
}

impl Camera {
    pub fn new(server: Server, data: PathBuf) -> Camera {
        Camera { server, data, latest: Arc::default(), measuring: Arc::default() }
    }

    /// Returns a recent snapshot, or `None` if the node does not respond.
    pub async fn snapshot(&self) -> Option<Arc<Snapshot>> {
        // A request that arrives while the node is preparing a response waits for that response and shares it.
        let mut latest = self.latest.lock().await;
        if let Some((since, snapshot)) = &*latest
            && since.elapsed() < FRESH
        {
            return Some(snapshot.clone());
        }
        let (replies, mut answers) = unbounded_channel();
        self.server.inbox.deliver(Event::Report { ticket: Ticket { origin: Default::default(), replies } });
        let (_, Answer::Report(mut report)) = timeout(PATIENCE, answers.recv()).await.ok()??.pop()? else {
            return None;
        };
        if self.server.traffic.is_shut_out.load(Ordering::Relaxed) {
            report.slots_served = 0;
        }
        let earlier = latest.as_ref().map_or((0, None), |(_, snapshot)| (snapshot.disk, snapshot.memory));
        let (disk, memory) = self.measure().await.unwrap_or(earlier);
        let (clients, evictions) = (self.server.roll.count(), self.server.budget.evictions());
        let rejections = self.server.traffic.refused.get();
        let snapshot = Arc::new(Snapshot { report: *report, disk, memory, clients, evictions, rejections });
        *latest = Some((Instant::now(), snapshot.clone()));
        Some(snapshot)
    }

    /// Returns the size of the files and of the process, or `None` if the disk hangs. The other figures are then more
    /// important than ever.
    async fn measure(&self) -> Option<(u64, Option<u64>)> {
        let (data, turn) = (self.data.clone(), self.measuring.clone().try_lock_owned().ok()?);
        // A hung disk must not block the threads that handle sockets.
        let measuring = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            (size(&data), process::resident_bytes())
        });
        timeout(PATIENCE, measuring).await.ok()?.ok()
    }
}

fn size(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}
