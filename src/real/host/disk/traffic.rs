//! [`LogTraffic`]: how busy the commit log is, which determines how jobs [share the disk](super::behind) with it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::real::host::disk::open::lock;

const WINDOW: Duration = Duration::from_secs(1);
/// The number of sixteenths of a window that must have an append to indicate clients. An idle node also writes to its
/// log now and then, and a transfer begins with a burst.
const SIXTEENTHS_MIN: u32 = 6;
/// The number of bytes per window from which jobs need the disk's full speed to keep up.
const HEAVY: usize = 4 << 20;

/// Clones share their counts.
#[derive(Clone, Debug, Default)]
pub struct LogTraffic(Arc<Mutex<[Option<TrafficWindow>; 2]>>);

#[derive(Clone, Copy, Debug)]
struct TrafficWindow {
    start: Instant,
    /// One bit for each sixteenth of the window that has had an append.
    appends: u16,
    bytes: usize,
}

impl LogTraffic {
    pub fn note_append(&self, bytes: usize, now: Instant) {
        let [previous, current] = &mut *lock(&self.0);
        *previous = current.take_if(|window| now - window.start >= WINDOW).or(*previous);
        let window = current.get_or_insert(TrafficWindow { start: now, appends: 0, bytes: 0 });
        window.appends |= 1 << (16 * (now - window.start).as_nanos() / WINDOW.as_nanos());
        window.bytes += bytes;
    }

    /// Returns whether clients are waiting for syncs, but writing so little that jobs can afford to slow down.
    pub fn is_light(&self, now: Instant) -> bool {
        let windows = *lock(&self.0);
        let recent = || windows.iter().flatten().filter(|window| now - window.start < 2 * WINDOW);
        recent().any(|window| window.appends.count_ones() >= SIXTEENTHS_MIN)
            && recent().all(|window| window.bytes < HEAVY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_light_while_small_appends_keep_coming() {
        let (traffic, start) = (LogTraffic::default(), Instant::now());
        let windows = [(10, 1), (11, 1), (1, 1), (1, 1), (16, HEAVY / 16), (16, 1), (16, 1), (0, 0), (0, 0)];
        let light = (0..).zip(windows).filter(|&(number, (appends, bytes))| {
            (0..appends)
                .for_each(|at| traffic.note_append(bytes, start + number * WINDOW + at * WINDOW / 32));
            traffic.is_light(start + number * WINDOW)
        });
        assert!(light.map(|(number, _)| number).eq([1, 2, 6, 7]));
    }
}
