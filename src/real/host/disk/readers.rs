//! [`Readers`]: the threads that load ranges of tables into the operating system's page cache.
//!
//! The threads discard what they read. The node reads and verifies the data itself, so they cannot affect any result.

use std::boxed::Box;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use crate::base::recent::Recent;
use crate::disk::FileRange;
use crate::real::host::disk::open::lock;

/// The maximum number of concurrent loads. Few devices get faster with a deeper queue.
const THREADS_MAX: usize = 32;
/// How long a thread waits for work before it exits.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// From this many unfinished loads, new ranges are queued without a look at the page cache. On recent kernels, that
/// look starts the read, and it blocks if the device's queue is full.
const CROWDED: usize = 2 * THREADS_MAX;
/// A range counts as cached after this many loads in quick succession. The loads may have failed, or the kernel may
/// have evicted the range at once, and further loads would keep the node from ever reading it.
const ATTEMPTS: u8 = 3;
/// The longest pause between loads that counts as quick succession.
const SUCCESSION: Duration = Duration::from_secs(1);
/// A load that has been queued for this long is skipped, so that an overload leaves no backlog behind. A caller that
/// still needs the range asks again.
const STALE: Duration = Duration::from_secs(2);
const REMEMBERED: usize = 8_192;

type Callback = Box<dyn Fn(FileRange) + Send + Sync>;

/// A handle to a pool whose threads start on demand.
#[derive(Clone)]
pub struct Readers(Arc<Pool>);

struct Pool {
    load: Callback,
    notify: Callback,
    state: Mutex<State>,
    has_work: Condvar,
    busy_nanos: AtomicU64,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(FileRange, Instant)>,
    /// The ranges that are queued or being loaded, each with the number of its attempt.
    unfinished: HashMap<FileRange, u8>,
    /// The latest attempt for each range, and when it ended.
    finished: Recent<FileRange, (u8, Instant)>,
    threads: usize,
}

impl Readers {
    /// Creates a pool that calls `load` and then `notify` for each range.
    pub fn new(
        load: impl Fn(FileRange) + Send + Sync + 'static,
        notify: impl Fn(FileRange) + Send + Sync + 'static,
    ) -> Readers {
        let (state, has_work, busy_nanos) = Default::default();
        Readers(Arc::new(Pool {
            load: Box::new(load),
            notify: Box::new(notify),
            state,
            has_work,
            busy_nanos,
        }))
    }

    /// Implements [`Disk::prefetch`](crate::disk::Disk::prefetch). If this method returns false, a notification for
    /// `range` follows.
    pub fn prefetch(&self, range: FileRange, is_cached: impl FnOnce() -> bool) -> bool {
        let state = lock(&self.0.state);
        if state.unfinished.contains_key(&range) {
            return false;
        }
        let latest = state.finished.get(&range).filter(|(_, at)| at.elapsed() < SUCCESSION);
        let attempts = latest.map_or(0, |&(attempt, _)| attempt);
        let may_look = attempts > 0 || state.unfinished.len() < CROWDED;
        drop(state);
        attempts >= ATTEMPTS || may_look && is_cached() || !self.start(range, attempts + 1)
    }

    /// Queues a load. Returns false if the system has no thread for it.
    fn start(&self, range: FileRange, attempt: u8) -> bool {
        let mut state = lock(&self.0.state);
        if state.threads <= state.unfinished.len() && state.threads < THREADS_MAX {
            let pool = self.0.clone();
            let spawned = thread::Builder::new().name("reader".into()).spawn(move || pool.work());
            state.threads += usize::from(spawned.is_ok());
        }
        if state.threads == 0 {
            return false;
        }
        state.unfinished.insert(range, attempt);
        state.queue.push_back((range, Instant::now()));
        drop(state);
        self.0.has_work.notify_one();
        true
    }

    /// Returns whether any load is unfinished.
    pub fn are_busy(&self) -> bool {
        !lock(&self.0.state).unfinished.is_empty()
    }

    /// Returns the total duration of all finished loads, divided by the number that can run at once.
    pub fn busy(&self) -> Duration {
        Duration::from_nanos(self.0.busy_nanos.load(Ordering::Relaxed))
    }
}

impl Pool {
    fn work(&self) {
        while let Some((range, queued)) = self.next() {
            let began = Instant::now();
            if began - queued < STALE {
                (self.load)(range);
            }
            let now = Instant::now();
            self.busy_nanos
                .fetch_add((now - began).as_nanos() as u64 / THREADS_MAX as u64, Ordering::Relaxed);
            let mut state = lock(&self.state);
            let attempt = state.unfinished.remove(&range).unwrap_or(ATTEMPTS);
            state.finished.insert(range, (attempt, now), REMEMBERED);
            drop(state);
            (self.notify)(range);
        }
    }

    /// Waits for the next range. Returns `None` if the calling thread has to exit.
    fn next(&self) -> Option<(FileRange, Instant)> {
        let waited =
            self.has_work.wait_timeout_while(lock(&self.state), IDLE_MAX, |state| state.queue.is_empty());
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let range = state.queue.pop_front();
        state.threads -= usize::from(range.is_none());
        range
    }
}

impl fmt::Debug for Readers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Readers")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::mpsc::{self, Receiver};

    use super::*;
    use crate::disk::{FileKind, FileName};

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn range(offset: usize) -> FileRange {
        FileRange { file: FileName::new(FileKind::Table, 1), offset: offset as u64, len: 1 }
    }

    fn readers(load: impl Fn(FileRange) + Send + Sync + 'static) -> (Readers, Receiver<FileRange>) {
        let (sender, loaded) = mpsc::channel();
        (Readers::new(load, move |range| sender.send(range).unwrap_or(())), loaded)
    }

    #[test]
    fn loads_run_in_parallel_and_are_not_duplicated() {
        let all = Barrier::new(THREADS_MAX);
        let (readers, loaded) = readers(move |_| {
            all.wait();
        });
        for offset in [0, 0].into_iter().chain(0..THREADS_MAX) {
            assert!(!readers.prefetch(range(offset), || false));
        }
        let offsets = (0..THREADS_MAX).map(|_| loaded.recv_timeout(TIMEOUT).expect("a load").offset);
        assert_eq!(offsets.sum::<u64>(), (0..THREADS_MAX as u64).sum::<u64>());
        assert!(readers.prefetch(range(0), || true));
        assert!(readers.busy() > Duration::ZERO);
    }

    #[test]
    fn a_range_that_never_stays_cached_is_given_up() {
        let (readers, loaded) = readers(drop);
        let loads = (0..100).take_while(|_| !readers.prefetch(range(0), || false));
        let loads = loads.inspect(|_| assert_eq!(loaded.recv_timeout(TIMEOUT), Ok(range(0))));
        assert!((ATTEMPTS.into()..100).contains(&loads.count()));
    }

    #[test]
    fn a_stale_load_is_skipped_but_reported() {
        let (readers, loaded) = readers(|range| assert_eq!(range.offset, 1));
        lock(&readers.0.state).queue.push_back((range(0), Instant::now() - STALE));
        assert!(!readers.prefetch(range(1), || false));
        assert_eq!(loaded.recv_timeout(TIMEOUT), Ok(range(0)));
    }

    #[test]
    fn the_caller_does_not_touch_a_crowded_device() {
        static DEVICE: Mutex<()> = Mutex::new(());
        let (_hung, (readers, _)) = (lock(&DEVICE), readers(|_| drop(lock(&DEVICE))));
        (0..CROWDED).for_each(|offset| assert!(!readers.prefetch(range(offset), || false)));
        assert!(!readers.prefetch(range(CROWDED), || panic!("this call could block")));
    }
}
