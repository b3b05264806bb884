//! [`LoadMeter`]: measures how close a node is to its limits, and whether a single slot is the cause.
//!
//! The disk counts as busy while a flush or a compaction is in progress. Log syncs do not count. One sequential writer
//! is enough to keep the log syncing all the time, yet a thousand writers would share the same syncs (group commit). A
//! disk that runs out of bandwidth falls behind on tables first, because they take several times as many bytes.
//! Prefetches count instead if they keep the disk busier than that.

use crate::base::checksum::mix;
use crate::base::id::Slot;
use crate::base::time::{Duration, Instant};
use crate::member::load::Load;
use crate::ring::token::slot_of;

/// The mean number of requests per sample.
const SAMPLE_EVERY: u64 = 8;
/// The number of samples needed to call a slot dominant.
const SAMPLES_MIN: u64 = 32;

/// Resource usage, as measured by the driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Usage {
    /// The cumulative busy time of the node's thread since an arbitrary fixed point, excluding waits for log syncs.
    pub worked: Duration,
    /// The cumulative duration of the driver's prefetches, divided by the number that it can run at once.
    pub prefetched: Duration,
    /// The cumulative number of inputs that the driver has refused because too many were waiting.
    pub refused: u64,
    /// File system usage, in percent.
    pub fill: u8,
    /// The free space on the file system, in bytes, if it is known.
    pub free: Option<u64>,
    /// The number of other members whose data is on the same file system.
    pub other_members: u16,
}

/// The signals behind a node's load. Each is a moving average, in percent of the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Signals {
    pub thread: u8,
    pub disk: u8,
    /// The share of gossip rounds in which the node refused a request because of overload.
    pub refusing: u8,
}

/// Converts successive measurements into a smoothed load.
#[derive(Clone, Debug, Default, Hash)]
pub struct LoadMeter {
    last: Option<(Instant, Usage)>,
    /// The disk's busy time since the last measurement, up to `disk_since`.
    disk_worked: Duration,
    /// The time at which the disk was last seen busy, or `None` if it is idle.
    disk_since: Option<Instant>,
    has_refused: bool,
    /// Whether the node rejects writes for lack of disk space.
    pub is_out_of_space: bool,
    /// The moving averages of the [`Signals`], in thousandths.
    averages: [u64; 3],
    pub slots: SlotVote,
}

impl LoadMeter {
    /// Records whether a flush or a compaction is in progress from `now` on.
    pub fn note_disk(&mut self, is_busy: bool, now: Instant) {
        self.disk_worked.0 += self.disk_since.map_or(0, |since| now.since(since).0);
        self.disk_since = is_busy.then_some(now);
    }

    /// Records that a request was refused because of overload.
    pub fn note_refusal(&mut self) {
        self.has_refused = true;
    }

    /// Ends a gossip round. Returns the node's load, which the highest signal determines.
    pub fn measure(&mut self, usage: Usage, now: Instant) -> Load {
        self.note_disk(self.disk_since.is_some(), now);
        let (disk, has_refused) =
            (core::mem::take(&mut self.disk_worked), core::mem::take(&mut self.has_refused));
        if let Some((then, before)) = self.last.replace((now, usage)) {
            let share = |nanos: u64| (nanos.saturating_mul(1000) / now.since(then).0.max(1)).min(1000);
            let thread = share(usage.worked.0.saturating_sub(before.worked.0));
            let disk = disk.max(Duration(usage.prefetched.0.saturating_sub(before.prefetched.0)));
            let refusing = 1000 * u64::from(has_refused || usage.refused > before.refused);
            for (average, share) in self.averages.iter_mut().zip([thread, share(disk.0), refusing]) {
                *average = (3 * *average + share) / 4;
            }
        }
        let Signals { thread, disk, refusing } = self.signals();
        let fill = if self.is_out_of_space { 100 } else { usage.fill };
        Load { busy: thread.max(disk).max(refusing), fill }
    }

    pub fn signals(&self) -> Signals {
        let [thread, disk, refusing] = self.averages.map(|average| ((average + 5) / 10) as u8);
        Signals { thread, disk, refusing }
    }
}

/// Finds the slot that receives most of a node's requests, if there is one. A sample of the requests takes part in a
/// majority vote (Boyer and Moore, "MJRTY", 1981), so the other requests cost only a countdown.
#[derive(Clone, Debug, Default, Hash)]
pub struct SlotVote {
    /// The number of requests to skip before the next sample.
    skip: u64,
    samples: u64,
    leader: Slot,
    /// The number of samples for `leader` that samples for other slots have not cancelled.
    lead: u64,
}

impl SlotVote {
    /// Records a request for `key`.
    #[inline]
    pub fn note(&mut self, key: &[u8]) {
        match self.skip.checked_sub(1) {
            Some(skip) => self.skip = skip,
            None => self.sample(slot_of(key)),
        }
    }

    fn sample(&mut self, slot: Slot) {
        if self.lead == 0 {
            self.leader = slot;
        }
        self.lead = if slot == self.leader { self.lead + 1 } else { self.lead - 1 };
        self.samples += 1;
        // With a fixed interval, a client that cycles through a few keys would always be sampled at the same key.
        self.skip = mix(self.samples, slot.0.into()) % (2 * SAMPLE_EVERY - 1);
    }

    /// Ends the vote if it has enough samples, and returns the dominant slot. A slot with three quarters of the samples
    /// is always dominant, and a slot with less than half never is.
    pub fn conclude(&mut self) -> Option<Slot> {
        let vote = (self.samples >= SAMPLES_MIN).then(|| core::mem::take(self))?;
        (2 * vote.lead >= vote.samples).then_some(vote.leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefetches_count_as_load_on_the_disk() {
        let mut meter = LoadMeter::default();
        for second in 0..40 {
            let usage = Usage { prefetched: Duration::from_millis(800 * second), ..Usage::default() };
            meter.measure(usage, Instant::ZERO + Duration::from_secs(second));
        }
        assert_eq!(meter.signals(), Signals { thread: 0, disk: 80, refusing: 0 });
    }

    #[test]
    fn the_highest_signal_determines_the_load() {
        // Each round lasts 100 ns. The arguments are the amounts per round.
        let load = |thread: u64, disk: u64, by_driver: u64, by_node: bool| {
            let mut meter = LoadMeter::default();
            let loads = (0..30).map(|round| {
                let usage = Usage {
                    worked: Duration(round * thread),
                    refused: round * by_driver,
                    ..Usage::default()
                };
                let load = meter.measure(usage, Instant(100 * round));
                // The job continues into the next round.
                meter.note_disk(false, Instant(100 * round + disk / 2));
                meter.note_disk(true, Instant(100 * (round + 1) - disk / 2));
                if by_node {
                    meter.note_refusal();
                }
                load.busy
            });
            loads.max()
        };
        let loads =
            [load(30, 20, 0, false), load(30, 80, 0, false), load(30, 0, 1, false), load(0, 0, 0, true)];
        assert_eq!(loads, [30, 80, 100, 100].map(Some));
    }

    #[test]
    fn only_a_slot_with_most_of_the_requests_is_dominant() {
        let dominant = |requests: u64, is_hot: fn(u64) -> bool| {
            let mut vote = SlotVote::default();
            for number in 0..requests {
                let key = if is_hot(number) { "hot".into() } else { alloc::format!("key{number}") };
                vote.note(key.as_bytes());
            }
            vote.conclude()
        };
        assert_eq!(dominant(4000, |number| number % 8 > 0), Some(slot_of(b"hot")));
        assert_eq!(dominant(4000, |number| number % 8 < 3), None);
        assert_eq!(
            dominant(4000, |number| number >= 3000),
            None,
            "the last requests must not decide the vote"
        );
        assert_eq!(dominant(100, |_| true), None, "a few requests prove nothing");
    }
}
