//! [`Clocks`]: when a value may expire, given the errors that the nodes' clocks really had.
//!
//! A world's history holds exact expiry times. Before the checks see it, the judge widens each of them to a
//! [`Lifetime`]. The store promises the following:
//!
//! - An ordinary value expires according to the time that one node uses. This is the node's own wall clock, or a time
//!   on which two other machines have agreed. A single wrong clock therefore matters only while it is wrong.
//! - A strong key also needs a second machine to have reached its expiry time, give or take `clock_skew_max` and the
//!   delay of a question. A single fast clock therefore hardly matters at all.
//!
//! Nodes carry the times of their peers forward with their monotonic clocks, whose errors are added to the tolerance.

use std::borrow::Cow;
use std::vec::Vec;

use crate::base::map::Map;
use crate::base::sorted::OrderBy;
use crate::base::time::Duration;
use crate::node::clocks::{JUMP, TimeQuestion};
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::clock::Stretch;
use crate::sim::world::operation::{Lifetime, Operation};

#[derive(Clone, Debug, Default, Hash)]
pub struct Clocks {
    /// The longest time that a node took to receive and answer a question for the time, by the asker's clock.
    slowest_question: Duration,
}

impl Clocks {
    /// Records that a node has told `asker` the time.
    pub fn answered(&mut self, world: &World, asker: usize, question: TimeQuestion) {
        if question == TimeQuestion::unasked() {
            return;
        }
        let now = world.hosts()[asker].clock.read(world.now());
        self.slowest_question = self.slowest_question.max(now.mono.since(question.asked()));
    }

    /// Returns the world's history, with each expiry time widened by the clocks' errors.
    pub fn history<'a>(&self, world: &'a World) -> Cow<'a, [Operation]> {
        if world.history().iter().all(|operation| operation.lifetime.is_none()) {
            return Cow::Borrowed(world.history());
        }
        let clocks: Vec<_> = world.hosts().iter().map(|host| host.clock.stretches(world.now())).collect();
        let skew = world.scenario().nodes[0].clock_skew_max;
        let errors = Errors::new(&clocks, skew, self.slowest_question);
        let has_witness = has_second_machine(world.scenario());
        // A retry, or a read that reports an expiry time, gets the same window as the write that first named the time.
        let mut windows = Map::default();
        let mut history = world.history().to_vec();
        for Operation { lifetime, start, is_strong, .. } in &mut history {
            let Some(lifetime) = lifetime else { continue };
            let (until, is_confirmed) = (lifetime.sure_until_ns, *is_strong && has_witness);
            let window = || errors.window(start.0, until, is_confirmed);
            *lifetime = *windows.get_or_insert_with((until, is_confirmed), window);
        }
        Cow::Owned(history)
    }
}

/// Returns whether every strong key has replicas on two machines throughout the run.
fn has_second_machine(scenario: &Scenario) -> bool {
    scenario.fewest_replicas() > 1 && !scenario.has_shared_machine()
}

/// A period in which a node may use a time that is off by up to `by`. All times are in nanoseconds.
#[derive(Clone, Copy, Debug)]
struct Period {
    from: u64,
    to: u64,
    by: u64,
}

/// The errors in one direction.
struct Side {
    /// The errors of the nodes' own wall clocks.
    own: Vec<Period>,
    /// The errors of the times that a node may have from two machines. Such a time outlasts the faults behind it.
    shared: Vec<Period>,
    /// The most that a monotonic clock has gained or lost.
    mono: u64,
}

impl Side {
    /// `sign` is 1 for the errors of fast clocks and -1 for those of slow ones. Two clocks agree if they differ by at
    /// most `slack`.
    fn new(clocks: &[Vec<Stretch>], sign: i64, slack: u64) -> Side {
        let mut own = Vec::new();
        for (node, stretches) in clocks.iter().enumerate() {
            let (mut lowest, mut gained) = (0, 0);
            for Stretch { from, to, wall, mono } in stretches {
                for error in mono.map(|error| error * sign) {
                    lowest = error.min(lowest);
                    gained = error.abs_diff(lowest).max(gained);
                }
                let by = (wall[0] * sign).max(wall[1] * sign).max(0) as u64;
                own.push((Period { from: from.0, to: to.map_or(u64::MAX, |to| to.0), by }, node, gained));
            }
        }
        own.order_by_key(|(period, ..)| period.from);
        let (mut shared, mut mono) = (Vec::new(), 0);
        let (mut worst, mut worst_node, mut second) = (0, 0, 0);
        for &(Period { from, by, .. }, node, gained) in &own {
            if node != worst_node {
                second = by.min(worst).max(second);
            }
            if by > worst {
                (worst, worst_node) = (by, node);
            }
            mono = gained.max(mono);
            shared.push(Period { from, to: u64::MAX, by: worst.min(second + slack) + mono });
        }
        Side { own: own.into_iter().map(|(period, ..)| period).collect(), shared, mono }
    }

    /// Returns the errors of all the times that a node may use. It follows its peers only if they have outvoted it.
    fn used(&self, has_votes: bool) -> Vec<Period> {
        // A correction advances with the wall clock, until that has strayed from the monotonic clock.
        let adopted = self.shared.iter().map(|period| Period { by: period.by + JUMP.0, ..*period });
        self.own.iter().copied().chain(adopted.filter(|_| has_votes)).collect()
    }
}

/// How far the times that the nodes use may be ahead of or behind the true time.
struct Errors {
    ahead: Vec<Period>,
    behind: Vec<Period>,
    /// How far a time that a second machine has confirmed may be ahead.
    confirmed: Vec<Period>,
    spread: u64,
}

impl Errors {
    fn new(clocks: &[Vec<Stretch>], skew: Duration, question: Duration) -> Errors {
        let [fast, slow] = [1, -1].map(|sign| Side::new(clocks, sign, skew.0 + question.0));
        let has_votes = largest(&fast.own) + largest(&slow.own) + fast.mono + slow.mono > skew.0;
        let (ahead, behind) = (fast.used(has_votes), slow.used(has_votes));
        let confirmed = fast.shared.iter().map(|period| Period { by: period.by + JUMP.0, ..*period });
        Errors { spread: largest(&ahead) + largest(&behind), confirmed: confirmed.collect(), ahead, behind }
    }

    /// Returns the lifetime of a value that exists from `start` and expires at `until`.
    fn window(&self, start: u64, until: u64, is_confirmed: bool) -> Lifetime {
        let first_reached = |periods: &[Period]| {
            let reached = |it: &Period| {
                Some(until.saturating_sub(it.by).max(it.from).max(start)).filter(|&at| at <= it.to)
            };
            periods.iter().filter_map(reached).fold(until, u64::min)
        };
        let confirmed = if is_confirmed { first_reached(&self.confirmed) } else { 0 };
        // A clock that is set back revives a value that no node has deleted yet.
        let missed = |it: &Period| Some(until.saturating_add(it.by).min(it.to)).filter(|&at| at >= it.from);
        Lifetime {
            sure_until_ns: first_reached(&self.ahead).max(confirmed),
            over_from_ns: self.behind.iter().filter_map(missed).fold(until, u64::max),
            spread_ns: self.spread,
        }
    }
}

fn largest(periods: &[Period]) -> u64 {
    periods.iter().map(|period| period.by).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::world::clock::{Clock, ClockFault, ClockPlan, Which};

    const MILLI: u64 = 1_000_000;
    const MINUTE: i64 = 60_000_000_000;

    /// Returns the window, in milliseconds, of a value that lives from second `start` to second `until`. Each fault
    /// lasts from second 10 to second 20. Clocks may differ by 1s, and a question takes 50ms.
    fn window(faults: &[(usize, Which, ClockFault)], (start, until): (u64, u64), is_lock: bool) -> [u64; 2] {
        let second = |second| Instant(second * 1_000 * MILLI);
        let mut clocks =
            [1, 2, 3].map(|node| Clock::draw(&ClockPlan { offset: Duration::ZERO, drift: 0 }, 1, node));
        for (fault, &(node, which, what)) in faults.iter().enumerate() {
            clocks[node].disturb(fault, which, what, second(10));
        }
        for (fault, &(node, ..)) in faults.iter().enumerate() {
            clocks[node].heal(fault, second(20));
        }
        let clocks = clocks.map(|clock| clock.stretches(second(100)));
        let errors = Errors::new(&clocks, Duration::from_secs(1), Duration::from_millis(50));
        let lifetime = errors.window(second(start).0, second(until).0, is_lock);
        [lifetime.sure_until_ns / MILLI, lifetime.over_from_ns / MILLI]
    }

    #[test]
    fn one_wrong_clock_matters_only_while_it_is_wrong() {
        assert_eq!(window(&[], (1, 15), false), [15_000, 15_000]);
        let fast = [(0, Which::Wall, ClockFault::Offset(MINUTE))];
        let sure = [(1, 5), (1, 15), (12, 30), (21, 30)].map(|life| window(&fast, life, false)[0]);
        assert_eq!(sure, [4_900, 10_000, 12_000, 28_850]);
        let slow = [(0, Which::Wall, ClockFault::Offset(-MINUTE))];
        assert_eq!([(1, 5), (21, 30)].map(|life| window(&slow, life, false)[1]), [20_000, 31_150]);
        assert_eq!(window(&[(0, Which::Wall, ClockFault::Freeze)], (21, 30), false)[1], 40_000);
    }

    #[test]
    fn only_a_second_wrong_clock_shortens_a_lock_by_much() {
        let fast = |node| (node, Which::Wall, ClockFault::Jump(MINUTE));
        assert_eq!(window(&[fast(0)], (1, 30), true)[0], 28_850);
        assert_eq!(window(&[fast(0), fast(0)], (1, 30), true)[0], 28_850);
        assert_eq!(window(&[fast(0), fast(1)], (1, 30), true)[0], 10_000);
        let leap = (0, Which::Mono, ClockFault::Jump(MINUTE / 20));
        assert_eq!(window(&[fast(0), leap], (1, 30), true)[0], 25_850);
    }
}
