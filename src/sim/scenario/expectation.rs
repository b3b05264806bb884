//! [`Expect`]: what a scenario expects of its runs, beyond the checks that every run must pass.

use core::hash::{Hash, Hasher};
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Ppm;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::operation::Kind;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Expect {
    /// Facts that must occur.
    pub facts: Vec<Fact>,
    /// Facts that must not occur.
    pub never: Vec<Fact>,
    /// Facts that may occur only a limited number of times, with their limits.
    pub at_most: Vec<(Fact, u64)>,
    /// Facts that must occur a minimum number of times, with their minimums.
    pub at_least: Vec<(Fact, u64)>,
    /// Facts that must occur in time, each with its deadline, measured from the start of the run.
    pub by: Vec<(Fact, Duration)>,
    /// The number of layouts that some node must have in force at the same time.
    pub layouts: usize,
    /// The kinds of faults that must strike only while a layout change is in progress.
    pub during_change: Vec<FaultKind>,
    /// How much more data the new replicas may be sent than they have to gain.
    pub overhead: Option<Ppm>,
    /// How much higher the p99 latency may be during layout changes than at other times.
    pub slowdown: Option<Ppm>,
    /// Latency limits for the successful operations that start during a layout change, in nanoseconds.
    pub latency_during_change: Unhashed<Option<Limits>>,
    /// How much disk space, memory and clocks may grow from the first third of the run to the last.
    pub growth: Option<Ppm>,
    /// The maximum number of entries in any clock at the end of the run.
    pub clock_entries: Option<usize>,
    /// The time after recovery within which the members must remove all tombstones, expired keys and moved data.
    pub cleanup: Option<Duration>,
    /// The number of gossip rounds within which all nodes must learn that a node has failed or recovered, or `None` to
    /// skip this check.
    pub news_rounds: Option<u32>,
    pub holds: Vec<Guarantee>,
    pub breaks: Vec<Guarantee>,
    pub availability: Option<Availability>,
    pub served: Option<Served>,
    /// The time within which the remaining nodes must adapt to faults that last.
    pub endurance: Option<Duration>,
    /// The values that the last read of each key must return, in any order.
    pub last_read: SortedMap<String, Vec<String>>,
    /// Whether the faults are mild enough for sloppy commands that do not overlap to behave much as in Redis.
    pub sloppy_sequence: Unhashed<bool>,
    /// The minimum number of operations that must succeed in each second, as a fraction of the median.
    pub throughput: Option<Ppm>,
    /// Latency limits for successful operations, in nanoseconds.
    pub latency: Vec<(Kind, Limits)>,
    /// Limits on the number of acknowledged writes that a read may miss.
    pub stale_versions: Limits,
    /// Limits on the time from the acknowledgement of the first missed write to the start of the read, in nanoseconds.
    pub stale_time: Limits,
    /// The maximum number of bytes of gossip per node in any gossip round, averaged over the nodes.
    pub gossip_bytes: Option<u64>,
    /// The maximum size of a node's state whenever the node adopts or retires a layout.
    pub state_bytes: Option<u64>,
    /// Whether every slot must end up with the replicas that it had under the first layout.
    pub same_placement: bool,
    /// Whether to allow a vacuous run, in which a fault has no effect or no operation succeeds.
    pub idle: bool,
}

impl Expect {
    /// Returns whether all expectations can still be checked after nodes have died for good.
    pub fn outlasts_casualties(&self) -> bool {
        let (facts, at_least) = (self.facts.clone(), self.at_least.clone());
        *self == Expect { facts, at_least, cleanup: self.cleanup, idle: self.idle, ..Expect::default() }
    }

    /// Returns how often `fact` may occur, or `None` if there is no limit.
    pub fn limit(&self, fact: Fact) -> Option<u64> {
        let limits = self.at_most.iter().filter(|limit| limit.0 == fact).map(|limit| limit.1);
        if self.never.contains(&fact) { Some(0) } else { limits.min() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Availability {
    /// The minimum fraction of operations that must succeed.
    Share(Ppm),
    /// The maximum number of operations that may fail.
    Failures(u64),
}

impl Availability {
    /// Returns how many of `all` operations may fail.
    pub fn failures_max(self, all: u64) -> u64 {
        match self {
            Availability::Share(least) => all.saturating_sub((all * u64::from(least.0)).div_ceil(1_000_000)),
            Availability::Failures(most) => most,
        }
    }
}

/// The operations that must all be served: those that start at `from` or later and go to one of `hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Served {
    pub from: Instant,
    pub hosts: Vec<usize>,
}

/// The upper limit for each percentile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Limits {
    pub p50: Option<u64>,
    pub p90: Option<u64>,
    pub p99: Option<u64>,
    pub p999: Option<u64>,
    pub max: Option<u64>,
    /// The number of highest figures that the limits ignore.
    pub except: Unhashed<u64>,
}

impl Limits {
    /// Returns the limits, lowest percentile first.
    pub fn each(&self) -> [Option<u64>; 5] {
        [self.p50, self.p90, self.p99, self.p999, self.max]
    }
}

/// A setting that only the final checks read. State hashes exclude it, because it has no effect on a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unhashed<T>(pub T);

impl<T> Hash for Unhashed<T> {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}
