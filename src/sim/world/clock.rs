//! A node's two clocks, which deviate from virtual time and from each other.
//!
//! Both clocks have an offset and a drift drawn from the seed. The monotonic clock runs slightly fast or slow; the
//! wall clock is off by at most the scenario's limit. These differences expose code that compares readings from two
//! nodes, or from a node's two clocks. As in a real node, the monotonic clock starts at zero in each process, except
//! that half of the nodes begin the run as if they had been up for days.
//!
//! A clock fault is an offset, a jump, a drift or a freeze, and affects one of the two clocks. A monotonic clock never
//! goes backwards.

use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant, Now, WallTime};

const MILLION: u128 = 1_000_000;
/// The start of virtual time: 2026-01-01 00:00 UTC.
const EPOCH: u64 = 1_767_225_600_000_000_000;
/// The maximum offset of a monotonic clock, which counts from a notional machine boot.
const MONO_OFFSET_MAX: Duration = Duration::from_secs(1_000_000);

/// Bounds on the random clock errors of a scenario's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClockPlan {
    /// The maximum offset of a wall clock, in either direction.
    pub offset: Duration,
    /// The maximum drift of either clock in either direction, in parts per million. Must not exceed [`DRIFT_MAX`].
    pub drift: u32,
}

impl ClockPlan {
    /// Returns the worst-case wall clock error in a run of length `span` with the given `faults`, or `None` if there is
    /// no useful bound.
    pub fn error(
        &self,
        span: Duration,
        faults: impl Iterator<Item = (Which, ClockFault)>,
    ) -> Option<Duration> {
        let mut drift = u64::from(self.drift);
        let mut error = self.offset.0;
        for (_, what) in faults.filter(|(which, _)| *which == Which::Wall) {
            match what {
                ClockFault::Offset(by) | ClockFault::Jump(by) => {
                    error = error.saturating_add(by.unsigned_abs());
                }
                ClockFault::Drift(by) => drift += u64::from(by.unsigned_abs()),
                ClockFault::Freeze => return None,
            }
        }
        Some(Duration(error.saturating_add(scaled(span.0, drift))))
    }
}

/// The maximum drift that a scenario may set: ten percent. (A bad quartz oscillator is off by 100 ppm.)
pub const DRIFT_MAX: u32 = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Which {
    Wall,
    Mono,
}

/// The ways in which a clock can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClockFault {
    /// The clock is off by this many nanoseconds until the fault ends.
    Offset(i64),
    /// The clock jumps forward or back by this many nanoseconds. The jump is permanent.
    Jump(i64),
    /// The clock runs fast by this many parts per million. When the fault ends, the clock keeps the time it has gained.
    Drift(i32),
    /// The clock stops. When the fault ends, it resumes from the same reading.
    Freeze,
}

/// A linear function that maps virtual time to the reading of a clock running at a constant rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Line {
    since: Instant,
    /// The reading at `since`.
    shown: u64,
    /// The number of nanoseconds this clock advances per million nanoseconds of virtual time.
    rate: u64,
}

impl Line {
    fn read(&self, at: Instant) -> u64 {
        self.shown + scaled(at.since(self.since).0, self.rate)
    }

    fn change(&mut self, now: Instant, by: i64, rate: u64) {
        *self = Line { since: now, shown: self.read(now).saturating_add_signed(by), rate };
    }
}

/// Returns the reading of a perfectly accurate wall clock at virtual time `at`.
pub fn true_time(at: Instant) -> WallTime {
    WallTime(EPOCH + at.0)
}

/// The inverse of [`true_time`].
pub fn virtual_time(at: WallTime) -> Instant {
    Instant(at.0.saturating_sub(EPOCH))
}

/// A period in which no fault changes a node's clocks, so that their errors change linearly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stretch {
    pub from: Instant,
    /// `None` if the period has not ended.
    pub to: Option<Instant>,
    /// The wall clock's lead over virtual time at the beginning and at the end, in nanoseconds.
    pub wall: [i64; 2],
    /// The time that the monotonic clock has gained since the start of the run, at the beginning and at the end.
    pub mono: [i64; 2],
}

/// The clocks of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Clock {
    mono: Line,
    wall: Line,
    mono_rate: u64,
    wall_rate: u64,
    wall_offset: i64,
    mono_offset: u64,
    /// The reading of `mono` that the current process takes for zero.
    origin: u64,
    faults: Vec<(usize, Which, ClockFault)>,
    past: Vec<Stretch>,
}

impl Clock {
    /// Generates the clocks for `node` from the seed.
    pub fn draw(plan: &ClockPlan, seed: u64, node: u64) -> Clock {
        assert!(plan.drift <= DRIFT_MAX);
        let mut rates = Stream::new(seed, "clock.drift", node);
        let mut rate = || 1_000_000 - u64::from(plan.drift) + rates.below(2 * u64::from(plan.drift) + 1);
        let (mono_rate, wall_rate) = (rate(), rate());
        let mut offsets = Stream::new(seed, "clock.offset", node);
        let span = plan.offset.as_nanos();
        let wall_offset = offsets.below(2 * span + 1) as i64 - span as i64;
        let mono_offset = offsets.below(MONO_OFFSET_MAX.as_nanos());
        let line = |shown, rate| Line { since: Instant::ZERO, shown, rate };
        let wall = line(EPOCH.saturating_add_signed(wall_offset), wall_rate);
        Clock {
            mono: line(mono_offset, mono_rate),
            wall,
            mono_rate,
            wall_rate,
            wall_offset,
            mono_offset,
            origin: 0,
            faults: Vec::new(),
            past: Vec::new(),
        }
    }

    /// Starts the monotonic clock of a new process.
    pub fn restart(&mut self, now: Instant, is_first: bool) {
        if !is_first || self.mono_offset.is_multiple_of(2) {
            self.origin = self.mono.read(now);
        }
    }

    /// Returns the readings of both clocks at virtual time `at`, which must not precede the last change to either
    /// clock.
    pub fn read(&self, at: Instant) -> Now {
        Now {
            mono: Instant(self.mono.read(at).saturating_sub(self.origin)),
            wall: WallTime(self.wall.read(at)),
        }
    }

    /// Returns the earliest virtual time at which the monotonic clock reads `mono` or later, or `None` if the clock is
    /// frozen at an earlier reading.
    pub fn when(&self, mono: Instant) -> Option<Instant> {
        let Line { since, shown, rate } = self.mono;
        let span = u128::from(mono.0.saturating_add(self.origin).saturating_sub(shown));
        if span > 0 && rate == 0 {
            return None;
        }
        let after = if span == 0 { 0 } else { (span * MILLION).div_ceil(u128::from(rate)) };
        let at = Instant(since.0.saturating_add(u64::try_from(after).unwrap_or(u64::MAX)));
        debug_assert!(at.0 > u64::MAX / 2 || self.read(at).mono >= mono);
        Some(at)
    }

    /// Injects a fault into one of the two clocks.
    pub fn disturb(&mut self, fault: usize, which: Which, what: ClockFault, now: Instant) {
        assert!(
            which == Which::Wall || !matches!(what, ClockFault::Offset(_) | ClockFault::Jump(i64::MIN..0))
        );
        if !matches!(what, ClockFault::Jump(_)) {
            self.faults.push((fault, which, what));
        }
        let by = match what {
            ClockFault::Offset(by) | ClockFault::Jump(by) => by,
            ClockFault::Drift(_) | ClockFault::Freeze => 0,
        };
        self.change(which, by, now);
    }

    /// Ends a fault. An offset is undone, but any error accumulated through a drift or a freeze remains.
    pub fn heal(&mut self, fault: usize, now: Instant) {
        let Some(at) = self.faults.iter().position(|(by, _, _)| *by == fault) else { return };
        let (_, which, what) = self.faults.remove(at);
        self.change(which, if let ClockFault::Offset(by) = what { -by } else { 0 }, now);
    }

    /// Returns the indices of the active faults.
    pub fn faults(&self) -> impl Iterator<Item = usize> {
        self.faults.iter().map(|(fault, _, _)| *fault)
    }

    /// Returns the errors of both clocks from the start of the run until `now`.
    pub fn stretches(&self, now: Instant) -> Vec<Stretch> {
        self.past.iter().copied().chain([self.last_stretch(now)]).collect()
    }

    fn last_stretch(&self, now: Instant) -> Stretch {
        let from = self.wall.since.max(self.mono.since);
        let errors =
            |line: Line, zero: u64| [from, now].map(|at| line.read(at).wrapping_sub(zero + at.0) as i64);
        Stretch { from, to: None, wall: errors(self.wall, EPOCH), mono: errors(self.mono, self.mono_offset) }
    }

    /// Adds `by` nanoseconds to a clock's reading and recomputes its rate from the active faults.
    fn change(&mut self, which: Which, by: i64, now: Instant) {
        self.past.push(Stretch { to: Some(now), ..self.last_stretch(now) });
        let own = self.faults.iter().filter(|(_, clock, _)| *clock == which).map(|(_, _, what)| *what);
        let (mut ppm, mut frozen) = (0, false);
        for what in own {
            match what {
                ClockFault::Drift(fast) => ppm += i64::from(fast),
                ClockFault::Freeze => frozen = true,
                ClockFault::Offset(_) | ClockFault::Jump(_) => {}
            }
        }
        let (line, rate) = match which {
            Which::Mono => (&mut self.mono, self.mono_rate),
            Which::Wall => (&mut self.wall, self.wall_rate),
        };
        let rate = if frozen { 0 } else { rate.saturating_add_signed(ppm) };
        line.change(now, by, rate);
    }

    /// Returns the wall clock's initial offset from virtual time, in nanoseconds.
    pub fn wall_offset(&self) -> i64 {
        self.wall_offset
    }

    /// Returns the monotonic clock's inherent drift, in parts per million. A positive value means that it runs fast.
    pub fn mono_drift(&self) -> i64 {
        self.mono_rate as i64 - 1_000_000
    }
}

fn scaled(nanos: u64, rate: u64) -> u64 {
    // Every step reads the clocks, and a division of 128 bits is slow.
    let million = MILLION as u64;
    (nanos / million).wrapping_mul(rate).wrapping_add(nanos % million * rate / million)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_fires_exactly_when_the_clock_reaches_it() {
        let plan = ClockPlan { offset: Duration::from_millis(50), drift: 200 };
        for node in 0..20 {
            let clock = Clock::draw(&plan, 42, node);
            for span in [1, 999, 1_000_001, 123_456_789, 90_000_000_000] {
                let mono = Instant(clock.mono.shown + span);
                let at = clock.when(mono).expect("the clock is running");
                assert!(clock.read(at).mono >= mono);
                assert!(clock.read(Instant(at.0 - 1)).mono < mono, "{node}: {span}");
            }
        }
    }

    #[test]
    fn generated_clocks_stay_within_the_plan_and_differ_between_nodes() {
        let plan = ClockPlan { offset: Duration::from_millis(50), drift: 200 };
        let clocks: std::vec::Vec<Clock> = (0..100).map(|node| Clock::draw(&plan, 42, node)).collect();
        assert!(clocks.iter().all(|clock| clock.wall_offset().abs() <= 50_000_000));
        assert!(clocks.iter().all(|clock| clock.mono_drift().abs() <= 200));
        assert!(clocks.windows(2).all(|pair| pair[0] != pair[1]));
    }

    const DRAWN: ClockPlan = ClockPlan { offset: Duration::from_millis(50), drift: 200 };

    /// Returns the fault-induced errors of the wall clock and the monotonic clock, in nanoseconds.
    fn error(clock: &Clock, at: u64) -> (i64, i64) {
        let (at, clean) = (Instant(at * 1_000_000_000), Clock::draw(&DRAWN, 42, 1));
        let (now, clean) = (clock.read(at), clean.read(at));
        let less = |one: u64, other: u64| one.wrapping_sub(other) as i64;
        (less(now.wall.0, clean.wall.0), less(now.mono.0, clean.mono.0))
    }

    #[test]
    fn each_fault_affects_only_one_clock() {
        let second = 1_000_000_000;
        let second_at = |at: u64| Instant(at * 1_000_000_000);
        for (what, while_it_lasts, afterwards) in [
            (ClockFault::Offset(-3 * second), -3 * second, 0),
            (ClockFault::Jump(7 * second), 7 * second, 7 * second),
            (ClockFault::Drift(50_000), second / 2, second / 2),
            (ClockFault::Freeze, -10 * second, -10 * second),
        ] {
            for which in [Which::Wall, Which::Mono] {
                if matches!((which, what), (Which::Mono, ClockFault::Offset(_))) {
                    continue;
                }
                let mut clock = Clock::draw(&DRAWN, 42, 1);
                clock.disturb(3, which, what, second_at(10));
                let during = error(&clock, 20);
                clock.heal(3, second_at(20));
                let after = error(&clock, 30);
                let of = |(wall, mono)| if which == Which::Wall { (wall, mono) } else { (mono, wall) };
                // The margin allows for the clock's own drift during a freeze, and for rounding errors.
                let near = |found: i64, expected: i64| (found - expected).abs() <= 10 * 200_000 + 2;
                assert!(near(of(during).0, while_it_lasts), "{which:?} {what:?}: {during:?}");
                assert!(near(of(after).0, afterwards), "{which:?} {what:?}: {after:?}");
                assert!(of(during).1.abs() <= 1 && of(after).1.abs() <= 1, "{which:?} {what:?}: {after:?}");
            }
        }
    }

    #[test]
    fn no_deadline_fires_while_the_monotonic_clock_is_frozen() {
        let mut clock = Clock::draw(&DRAWN, 42, 1);
        let (noon, later) = (Instant(12_000_000_000), Instant(13_000_000_000));
        let deadline = Instant(clock.read(noon).mono.0 + 5);
        clock.disturb(3, Which::Mono, ClockFault::Freeze, noon);
        assert_eq!(clock.when(deadline), None);
        assert!(clock.when(clock.read(noon).mono).is_some_and(|at| at <= noon));
        clock.heal(3, later);
        assert!(clock.when(deadline).is_some_and(|at| at > later && at.0 < later.0 + 10));
    }
}
