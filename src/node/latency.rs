//! Latency measurement: a small histogram in which old samples decay, and a check that detects when background work
//! slows down clients.

use crate::base::time::Duration;

/// The number of histogram buckets per doubling of latency. A bucket's upper bound is at most 25% above its lower
/// bound.
const FINE: u32 = 4;
/// The exponent of the first bucket's lower bound (2^10 ns). The first bucket also counts all shorter latencies. The
/// last bucket ends at 2^36 ns (69 s) and also counts all longer latencies.
const FIRST: u32 = 10;
const CLASSES: usize = ((36 - FIRST) * FINE) as usize;
/// The sample count at which all bucket counts are halved so that older samples carry less weight.
const HALVED_AT: u32 = 2048;
/// The minimum number of samples needed to compute a percentile.
const ENOUGH: u32 = 64;

/// A fixed-size histogram of durations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Latencies {
    counts: [u16; CLASSES],
    seen: u32,
}

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies { counts: [0; CLASSES], seen: 0 }
    }
}

fn class(span: Duration) -> usize {
    let nanos = span.0.max(1 << FIRST);
    let doubling = nanos.ilog2();
    let quarter = (nanos >> (doubling - FINE.ilog2())) as u32 % FINE;
    (((doubling - FIRST) * FINE + quarter) as usize).min(CLASSES - 1)
}

/// Returns the upper bound of bucket `class`, where the next bucket begins.
fn end(class: usize) -> Duration {
    let next = class as u32 + 1;
    let doubling = FIRST + next / FINE;
    Duration((1 << doubling) + u64::from(next % FINE) * (1 << (doubling - FINE.ilog2())))
}

impl Latencies {
    pub fn note(&mut self, span: Duration) {
        self.counts[class(span)] += 1;
        self.seen += 1;
        self.halve_at(HALVED_AT);
    }

    fn halve_at(&mut self, samples: u32) {
        if self.seen >= samples {
            self.counts.iter_mut().for_each(|count| *count /= 2);
            self.seen = self.counts.iter().map(|&count| u32::from(count)).sum();
        }
    }

    fn plus(&self, other: &Latencies) -> Latencies {
        let counts = core::array::from_fn(|class| self.counts[class] + other.counts[class]);
        Latencies { counts, seen: self.seen + other.seen }
    }

    /// Returns the median, rounded up to the upper bound of its bucket; `None` if there are too few samples.
    pub fn median(&self) -> Option<Duration> {
        self.within_all_but(2)
    }

    /// Returns the 99th percentile, rounded up to the upper bound of its bucket; `None` if there are too few samples.
    pub fn p99(&self) -> Option<Duration> {
        self.within_all_but(100)
    }

    /// Returns a duration exceeded by at most one in every `one_of` samples.
    fn within_all_but(&self, one_of: u32) -> Option<Duration> {
        if self.seen < ENOUGH {
            return None;
        }
        let wanted = self.seen - self.seen / one_of;
        let mut below = 0;
        let found = self.counts.iter().position(|&count| {
            below += u32::from(count);
            below >= wanted
        });
        found.map(end)
    }
}

/// The two kinds of request. A write waits for disks, so it usually takes several times as long as a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// The latencies of the requests that this node coordinates in quiet periods (when no background work is in progress),
/// and how those of the current round compare with them.
///
/// One request in ten may be slow even without background work (for example, because a disk stalls briefly or a replica
/// is down). If more of them take twice as long as is usual for their kind, the node attributes the slowdown to
/// background work. A common baseline for reads and writes would mistake a few extra writes for a slowdown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Foreground {
    /// The baseline for each kind of [`Access`].
    quiet: [Latencies; 2],
    /// For each kind, the latency from which a request in this round counts as slow.
    slow_from: [Option<Duration>; 2],
    /// The number of requests in this round.
    recent: u32,
    /// The number of those requests that were slow.
    slow: u32,
    /// Whether background work is in progress in this round. If so, the round's latencies are not added to `quiet`.
    is_busy: bool,
    /// The number of requests that have timed out since the last call to [`Foreground::suffer`].
    timeouts: u32,
    /// The summed weight of the consecutive rounds with a few timeouts since the hand-off reached its slowest pace.
    futile_for_timeouts: u32,
    /// The number of transfer pages that this node has sent or received in this round.
    pages: u32,
    /// Whether a page has taken so long in this round that even a throttled transfer may fill the link.
    pub has_slow_pages: bool,
    /// Whether hints have been handed off in this round, and as slowly as possible.
    pub is_handoff_slowest: bool,
    /// The summed [weight](Foreground::futility) of the consecutive rounds in which slowing down has not helped.
    futile: u32,
    /// Whether this node sent or received a transfer page in the previous round.
    had_transferred: bool,
    /// The number of requests in the previous round.
    previous: u32,
    /// The number of requests that this node has received as a replica, in the previous and the current round.
    served: [u32; 2],
}

/// The factor by which latencies must exceed the quiet-period baseline before clients are considered to be affected.
const STRAIN: u64 = 2;
/// One in this many requests is ignored as an outlier.
const OUTLIERS: u32 = 10;
/// A node counts as having clients if it has served this many requests in the current and the previous round.
const ACTIVE: u32 = 8;
/// The baseline forgets half of its samples in each quiet round in which it has this many. Otherwise, the latencies of
/// a past burst would count as usual for a long time, and a transfer would not notice the strain that it causes.
const FORGETS_AT: u32 = 512;
/// The weight of a round in which background work clearly cannot explain the slow requests.
const CLEARLY_FUTILE: u32 = 4;
/// The weight of futile rounds after which the baseline follows the latencies even during a transfer. A transfer
/// reaches its slowest pace within two rounds.
const RELEARNS_AFTER: u32 = 5 * CLEARLY_FUTILE;
/// The minimum number of pages in a clearly futile round. Pauses are capped, so very slow pages could explain any
/// slowdown. But a round trip of a few milliseconds also keeps a throttled transfer below this number.
const PAGES_MIN: u32 = 32;

impl Foreground {
    /// Records a successful request with latency `span`.
    pub fn note(&mut self, access: Access, span: Duration) {
        let is_slow = self.slow_from[access as usize].is_some_and(|limit| span >= limit);
        (self.recent, self.slow) = (self.recent + 1, self.slow + u32::from(is_slow));
        // In a busy round, the latest requests must outweigh those from before a slowdown.
        if self.recent >= HALVED_AT {
            (self.recent, self.slow) = (self.recent / 2, self.slow / 2);
        }
        // A lone node does not time its reads, so they get their own baseline while its first transfer is still slow.
        let is_borrowed =
            self.quiet[access as usize].seen < ENOUGH && self.slow_from[access as usize].is_some();
        if !self.is_busy || is_borrowed && self.pages > 0 || self.futile >= RELEARNS_AFTER {
            self.quiet[access as usize].note(span);
        }
    }

    /// Records that a request has timed out.
    pub fn note_timeout(&mut self) {
        self.timeouts = self.timeouts.saturating_add(1);
    }

    /// Returns whether client requests have timed out since the last call or are now much slower than in quiet periods.
    /// A trickle of timeouts that outlasts the slowest hand-off has another cause, and no longer counts.
    pub fn suffer(&mut self) -> bool {
        let (timeouts, before) = (core::mem::take(&mut self.timeouts), self.futile_for_timeouts);
        let is_futile = (1..=self.recent / OUTLIERS).contains(&timeouts)
            && (self.is_handoff_slowest || before >= RELEARNS_AFTER);
        self.futile_for_timeouts = if is_futile { before.saturating_add(CLEARLY_FUTILE) } else { 0 };
        timeouts > 0 && self.futile_for_timeouts < RELEARNS_AFTER || self.is_strained()
    }

    /// Records that this node has sent or received a transfer page. Returns whether the transfer should slow down:
    /// either client requests are now much slower than in quiet periods, or this is the first page and the node has
    /// clients. The effect on clients takes a while to measure, so a transfer starts slowly if clients are active.
    pub fn note_transfer(&mut self) -> bool {
        let is_first = self.pages == 0 && !self.had_transferred;
        (self.is_busy, self.pages) = (true, self.pages.saturating_add(1));
        is_first && self.previous >= ENOUGH || self.is_strained()
    }

    /// Returns the p99 latency of quiet periods, or `None` if this node has hardly any clients at present.
    pub fn usual(&self) -> Option<Duration> {
        self.all_quiet().p99().filter(|_| self.previous + self.recent >= ACTIVE)
    }

    fn all_quiet(&self) -> Latencies {
        self.quiet[0].plus(&self.quiet[1])
    }

    /// Records a coordinator's request to this node's replica.
    pub fn note_served(&mut self) {
        self.served[1] = self.served[1].saturating_add(1);
    }

    /// Returns the number of requests that this node has coordinated or received as a replica in this round.
    pub fn requests(&self) -> usize {
        self.served[1].saturating_add(self.recent) as usize
    }

    /// Returns whether this node is working on requests, either as a coordinator or as a replica.
    pub fn is_active(&self) -> bool {
        self.served.iter().fold(self.previous + self.recent, |sum, &count| sum.saturating_add(count))
            >= ACTIVE
    }

    /// Returns whether client requests are now much slower than in quiet periods.
    pub fn is_strained(&self) -> bool {
        self.recent >= ENOUGH && self.slow > self.recent / OUTLIERS
    }

    /// Returns this round's weight if more requests are slow than a fully throttled transfer or hand-off should cause.
    /// The baseline is then outdated: the load has risen, or the requests now wait for a new or more distant peer.
    fn futility(&self) -> Option<u32> {
        let is_throttled = self.pages >= PAGES_MIN || self.pages == 0 && self.is_handoff_slowest;
        let weight = if is_throttled {
            Some(CLEARLY_FUTILE)
        } else {
            (self.pages > 0 && !self.has_slow_pages).then_some(1)
        };
        weight.filter(|_| self.is_strained() && self.slow > self.recent / 4)
    }

    /// Starts a round. `is_busy` must be true if background work is in progress during the round. A request that
    /// takes less than `tolerated` never counts as slow.
    pub fn begin_round(&mut self, is_busy: bool, tolerated: Duration) {
        self.futile = self.futility().map_or(0, |weight| self.futile.saturating_add(weight));
        (self.previous, self.recent, self.slow, self.has_slow_pages) = (self.recent, 0, 0, false);
        self.had_transferred = core::mem::take(&mut self.pages) > 0;
        self.is_busy = is_busy || self.had_transferred;
        self.served = [self.served[1], 0];
        if !self.is_busy && self.previous > 0 {
            self.quiet.iter_mut().for_each(|quiet| quiet.halve_at(FORGETS_AT));
        }
        // A kind of request that has been too rare to have its own baseline is compared with all requests.
        self.slow_from = self.quiet.each_ref().map(|quiet| {
            let usual =
                quiet.within_all_but(OUTLIERS).or_else(|| self.all_quiet().within_all_but(OUTLIERS))?;
            Some(usual.saturating_mul(STRAIN).max(tolerated))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_affected_when_nearly_all_requests_take_twice_as_long_as_in_quiet_periods() {
        let mut foreground = Foreground::default();
        let note = |foreground: &mut Foreground, millis, times| {
            (0..times).for_each(|_| foreground.note(Access::Read, Duration::from_millis(millis)));
        };
        note(&mut foreground, 2, 100);
        foreground.begin_round(true, Duration::ZERO);
        assert!(!foreground.is_strained(), "a round without samples must not count as strained");
        note(&mut foreground, 2, 95);
        note(&mut foreground, 500, 5);
        assert!(!foreground.is_strained(), "a few slow requests must not make a round count as strained");
        note(&mut foreground, 9, 100);
        assert!(foreground.is_strained());
        foreground.begin_round(true, Duration::ZERO);
        note(&mut foreground, 9, 100);
        assert!(foreground.is_strained(), "busy rounds must not count as quiet");
        foreground.begin_round(false, Duration::ZERO);
        (0..40).for_each(|_| note(&mut foreground, 9, 100));
        foreground.begin_round(true, Duration::ZERO);
        note(&mut foreground, 9, 100);
        assert!(!foreground.is_strained(), "sustained quiet-period latencies must become the baseline");
    }

    #[test]
    fn a_request_is_slow_only_by_the_standard_of_its_kind() {
        let round = |foreground: &mut Foreground, reads, writes, write_millis| {
            (0..reads).for_each(|_| foreground.note(Access::Read, Duration::from_millis(1)));
            (0..writes).for_each(|_| foreground.note(Access::Write, Duration::from_millis(write_millis)));
            let is_strained = foreground.is_strained();
            foreground.begin_round(true, Duration::ZERO);
            is_strained
        };
        let mut foreground = Foreground::default();
        round(&mut foreground, 1900, 100, 5);
        assert!(!round(&mut foreground, 50, 50, 5), "a larger share of writes is no slowdown");
        assert!(round(&mut foreground, 50, 50, 20));
    }

    #[test]
    fn a_tolerated_latency_is_never_slow() {
        let is_strained = [4, 6].map(|tolerated| {
            let mut foreground = Foreground::default();
            for millis in [1, 5] {
                foreground.begin_round(false, Duration::from_millis(tolerated));
                (0..100).for_each(|_| foreground.note(Access::Read, Duration::from_millis(millis)));
            }
            foreground.is_strained()
        });
        assert_eq!(is_strained, [true, false]);
    }

    #[test]
    fn the_baseline_forgets_a_burst_within_ten_rounds() {
        let mut foreground = Foreground::default();
        (0..2000).for_each(|_| foreground.note(Access::Read, Duration::from_millis(50)));
        for _ in 0..10 {
            (0..300).for_each(|_| foreground.note(Access::Read, Duration::from_millis(1)));
            foreground.begin_round(false, Duration::ZERO);
        }
        assert!(foreground.usual().expect("the node has clients") < Duration::from_millis(2));
    }

    #[test]
    fn a_replica_without_clients_stays_active_for_a_round_after_its_last_requests() {
        let mut foreground = Foreground::default();
        (0..ACTIVE).for_each(|_| foreground.note_served());
        let is_active = [(); 2].map(|()| {
            foreground.begin_round(false, Duration::ZERO);
            foreground.is_active()
        });
        assert_eq!(is_active, [true, false]);
    }

    #[test]
    fn a_transfer_starts_slowly_only_on_a_node_that_has_clients() {
        let mut foreground = Foreground::default();
        (0..100).for_each(|_| foreground.note(Access::Read, Duration::from_millis(2)));
        foreground.begin_round(false, Duration::ZERO);
        let mut idle = foreground.clone();
        assert!(foreground.note_transfer());
        assert!(!foreground.note_transfer(), "only a measured rise in latency should slow down later pages");
        idle.begin_round(false, Duration::ZERO);
        assert!(!idle.note_transfer());
    }

    #[test]
    fn a_latency_is_rounded_up_by_at_most_a_quarter() {
        for nanos in (10..36).flat_map(|power| [1u64 << power, (1 << power) + 1, (1 << power) * 3 / 2]) {
            let end = end(class(Duration(nanos))).0;
            assert!(end > nanos && end <= nanos + nanos / 4, "{nanos}: {end}");
        }
        assert_eq!(class(Duration(0)), 0);
        assert_eq!(class(Duration::MAX), CLASSES - 1);
    }

    #[test]
    fn the_99th_percentile_ignores_rare_outliers_and_old_samples() {
        let mut latencies = Latencies::default();
        (0..63).for_each(|_| latencies.note(Duration::from_micros(500)));
        assert_eq!(latencies.p99(), None);
        (0..36).for_each(|_| latencies.note(Duration::from_micros(500)));
        latencies.note(Duration::from_secs(1));
        let p99 = latencies.p99().expect("enough samples");
        assert!(p99 > Duration::from_micros(500) && p99 <= Duration::from_micros(625), "{p99}");
        (0..10).for_each(|_| latencies.note(Duration::from_secs(1)));
        assert!(latencies.p99().expect("enough samples") > Duration::from_secs(1));
        (0..20_000).for_each(|_| latencies.note(Duration::from_micros(100)));
        assert!(latencies.p99().expect("enough samples") < Duration::from_micros(200));
    }

    #[test]
    fn a_slowdown_that_throttling_does_not_cure_becomes_the_baseline() {
        let strained_rounds = [(90, 100), (20, 100), (90, 4)].map(|(slow, pages)| {
            let mut foreground = Foreground::default();
            (0..400).for_each(|_| foreground.note(Access::Read, Duration::from_millis(1)));
            let rounds = [(); 20].map(|()| {
                foreground.begin_round(false, Duration::ZERO);
                (0..pages).for_each(|_| _ = foreground.note_transfer());
                let millis = (0..100).map(|request| if request < slow { 9 } else { 1 });
                millis.for_each(|millis| foreground.note(Access::Read, Duration::from_millis(millis)));
                foreground.is_strained()
            });
            rounds.into_iter().filter(|&is_strained| is_strained).count()
        });
        assert_eq!(strained_rounds, [6, 20, 20]);
    }

    #[test]
    fn a_kind_of_request_without_a_baseline_gets_one_during_a_transfer() {
        let mut foreground = Foreground::default();
        (0..100).for_each(|_| foreground.note(Access::Write, Duration::from_millis(1)));
        let is_strained = [3, 3, 9].map(|millis| {
            foreground.begin_round(false, Duration::ZERO);
            foreground.note_transfer();
            (0..100).for_each(|_| foreground.note(Access::Read, Duration::from_millis(millis)));
            foreground.is_strained()
        });
        assert_eq!(is_strained, [true, false, true]);
    }
}
