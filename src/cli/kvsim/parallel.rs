//! Runs independent tasks on several threads.

use std::boxed::Box;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::vec::Vec;
use std::{panic, thread};

use crate::base::sorted::SortedMap;

/// Returns the number of threads to use. The default is one per core.
pub(super) fn jobs(given: Option<u16>) -> usize {
    given.map_or_else(|| thread::available_parallelism().map_or(1, NonZeroUsize::get), usize::from)
}

/// Calls `work` once for each number below `count`, and returns the results in order.
pub(super) fn map<T: Send>(count: usize, jobs: usize, work: &(dyn Fn(usize) -> T + Sync)) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(SortedMap::new());
    let run = || {
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            if place >= count {
                return;
            }
            let result = work(place);
            results.lock().expect("no task should panic").insert(place, result);
        }
    };
    thread::scope(|scope| (0..jobs.min(count)).for_each(|_| drop(scope.spawn(run))));
    results.into_inner().expect("no task should panic").into_values().collect()
}

/// Runs `work` with panic output suppressed. `work` catches its own panics, but the default hook would still print
/// them.
pub(super) fn quietly<T>(work: impl FnOnce() -> T) -> T {
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let result = work();
    panic::set_hook(hook);
    result
}
