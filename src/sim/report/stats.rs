//! Statistics about a run.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::{Duration, Instant};
use crate::sim::judge::check::staleness;
use crate::sim::report::percentiles::Percentiles;
use crate::sim::world::World;
use crate::sim::world::fault::{Action, Fault, FaultKind};
use crate::sim::world::operation::{Class, End, Kind, Operation};

/// Operation counts by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Classes {
    pub ok: u64,
    pub rejected: u64,
    pub unknown: u64,
}

impl Classes {
    pub fn of<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Classes {
        let mut classes = Classes::default();
        operations.into_iter().for_each(|operation| classes.count(operation));
        classes
    }

    pub fn count(&mut self, operation: &Operation) {
        match operation.class() {
            Class::Ok => self.ok += 1,
            Class::Rejected => self.rejected += 1,
            Class::Unknown => self.unknown += 1,
        }
    }

    pub fn total(&self) -> u64 {
        self.ok + self.rejected + self.unknown
    }

    /// Returns the proportion of operations that succeeded, in hundredths of a percent, or `None` if there were no
    /// operations.
    pub fn availability(&self) -> Option<u64> {
        (self.ok * 10_000).checked_div(self.total())
    }
}

/// Returns the time at which the client received an operation's response or gave up waiting for it.
pub fn waited_until(world: &World, operation: &Operation) -> Instant {
    let group = world.clients[operation.client as usize].group;
    operation.end.unwrap_or(operation.start + world.scenario().clients[group].timeout)
}

/// The second in which the fewest successful operations started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowestSecond {
    pub from: Instant,
    pub succeeded: u64,
    /// The median number of successful operations per second.
    pub usual: u64,
}

impl SlowestSecond {
    /// Returns the throughput during the slowest second as a percentage of the median.
    pub fn percent(&self) -> u64 {
        (self.succeeded * 100).checked_div(self.usual).unwrap_or(0)
    }
}

/// Returns the full second in which the fewest successful operations started, or `None` if the history spans fewer than
/// two. The seconds that clients spend waiting count too, until they `stop`.
pub fn slowest_second(history: &[Operation], stop: Instant) -> Option<SlowestSecond> {
    const SECOND: u64 = 1_000_000_000;
    let first = history.iter().map(|operation| operation.start.0).min()?.div_ceil(SECOND);
    let end = history.iter().map(|operation| operation.end.unwrap_or(stop).min(stop).0).max()? / SECOND;
    let mut counts: SortedMap<u64, u64> = (first..end).map(|second| (second, 0)).collect();
    for operation in history.iter().filter(|operation| operation.class() == Class::Ok) {
        if let Some(count) = counts.get_mut(&(operation.start.0 / SECOND)) {
            *count += 1;
        }
    }
    let mut sorted: Vec<u64> = counts.values().copied().collect();
    sorted.sort_unstable();
    let (&second, &succeeded) =
        counts.iter().min_by_key(|(_, count)| **count).filter(|_| counts.len() > 1)?;
    Some(SlowestSecond { from: Instant(second * SECOND), succeeded, usual: sorted[sorted.len() / 2] })
}

/// Returns latency percentiles for successful operations, in nanoseconds, or `None` if none succeeded. Latency is
/// measured from each operation's scheduled start time.
pub fn latency<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Option<Percentiles> {
    let succeeded = operations.into_iter().filter(|operation| operation.class() == Class::Ok);
    Percentiles::of(succeeded.filter_map(|one| Some(one.end?.since(one.due).as_nanos())))
}

/// Statistics on reads that missed acknowledged writes.
#[derive(Clone, Copy, Debug)]
pub struct Staleness {
    /// The number of successful reads, including the `stale` reads, which missed a write.
    pub reads: u64,
    pub stale: u64,
    /// The number of acknowledged writes that each read missed.
    pub versions: Percentiles,
    /// The time from the acknowledgement of the first missed write to the start of the read, in nanoseconds.
    pub nanos: Percentiles,
}

/// Returns the staleness of all successful reads, or `None` if no read succeeded.
pub fn staleness(world: &World) -> Option<Staleness> {
    let missed = staleness::of(world.scenario().nodes[0].cluster, world.history());
    Some(Staleness {
        reads: missed.len() as u64,
        stale: missed.iter().filter(|missed| missed.versions > 0).count() as u64,
        versions: Percentiles::of(missed.iter().map(|missed| missed.versions))?,
        nanos: Percentiles::of(missed.iter().map(|missed| missed.since.0))?,
    })
}

/// The statistics for one kind of operation.
#[derive(Clone, Copy, Debug)]
pub struct OfKind {
    pub kind: Kind,
    pub classes: Classes,
    pub latency: Option<Percentiles>,
    /// The outcomes of the operations that started before, during and after the first partition.
    pub phases: Option<[Classes; 3]>,
}

pub fn by_kind(world: &World) -> Vec<OfKind> {
    let window = partition(world);
    let of_kind = |kind: Kind| {
        let all = || world.history().iter().filter(move |operation| operation.kind == kind);
        let phases = window.map(|(from, to)| {
            [
                Classes::of(all().filter(|operation| operation.start < from)),
                Classes::of(all().filter(|operation| operation.start >= from && operation.start < to)),
                Classes::of(all().filter(|operation| operation.start >= to)),
            ]
        });
        OfKind { kind, classes: Classes::of(all()), latency: latency(all()), phases }
    };
    // The rarer kinds of operation are listed only if they occur in the history.
    let is_common = |kind: &Kind| matches!(kind, Kind::Get | Kind::Put | Kind::Delete);
    let shown =
        |kind: &Kind| is_common(kind) || world.history().iter().any(|operation| operation.kind == *kind);
    Kind::ALL.into_iter().filter(shown).map(of_kind).collect()
}

/// Returns the reasons why operations failed, each with its count, most frequent first.
pub fn failures(history: &[Operation]) -> Vec<(String, u64)> {
    let mut counts: SortedMap<String, u64> = SortedMap::new();
    for operation in history {
        let why = match &operation.result {
            End::Found { .. } | End::Written { .. } | End::Done => continue,
            End::Rejected(Some(why)) => format!("rejected: {why}"),
            End::Rejected(None) => "rejected: connection refused".into(),
            End::Unknown => "unknown: the coordinator cannot tell whether the write was applied".into(),
            End::Silence => "unknown: no response".into(),
        };
        *counts.entry(why).or_default() += 1;
    }
    let mut failures: Vec<(String, u64)> = counts.into_iter().collect();
    failures.order_by_key(|failure| core::cmp::Reverse(failure.1));
    failures
}

/// Returns the start and end times of the first partition that the scenario specifies explicitly. A partition
/// that is still in force ends with the run.
pub fn partition(world: &World) -> Option<(Instant, Instant)> {
    let effects = world.faults().iter().zip(world.effects());
    let is_it = |fault: &Fault| !fault.drawn && matches!(fault.action, Action::Partition { .. });
    let mut partitions = effects.filter(|(fault, _)| is_it(fault));
    partitions.find_map(|(_, effect)| Some((effect.began?, effect.ended.unwrap_or(world.now()))))
}

/// Returns the share of the clients' time between `from` and `to` that went to successful operations, in hundredths of
/// a percent. An operation lasts until its client starts the next one. One that keeps a client waiting thus outweighs
/// all the operations that the client would have started in the meantime. A wait that is ten times as long as the
/// median, and at least 100 ms, is an outage from then on, even if the operation succeeds in the end.
pub fn availability_by_time(world: &World, from: Instant, to: Instant) -> Option<u64> {
    let succeeded = world.history().iter().filter(|operation| operation.class() == Class::Ok);
    let waits = Percentiles::of(succeeded.map(|one| waited_until(world, one).since(one.start).0));
    let usual = Duration(waits.map_or(0, |waits| waits.p50));
    let patience = usual.saturating_mul(10).max(Duration::from_millis(100));
    let within = |start: Instant, end: Instant| u128::from(end.min(to).since(start.max(from)).0);
    let (mut next, mut served, mut all) = (SortedMap::new(), 0, 0);
    for operation in world.history().iter().rev() {
        let next = next.insert(operation.client, operation.start);
        let until = next.unwrap_or_else(|| waited_until(world, operation));
        let time = within(operation.start, until);
        let stalled = within(operation.start + patience, waited_until(world, operation));
        served += if operation.class() == Class::Ok { time.saturating_sub(stalled) } else { 0 };
        all += time;
    }
    (served * 10_000).checked_div(all).map(|share| share as u64)
}

/// Formats a share that is given in hundredths of a percent.
pub fn percent(share: u64) -> String {
    format!("{}.{:02}%", share / 100, share % 100)
}

/// Outcome counts for one kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultCount {
    pub kind: FaultKind,
    pub attempted: u64,
    pub effective: u64,
    /// The number of faults that were refused, usually because they would have destroyed too much data.
    pub refused: u64,
}

/// Returns one entry for each kind of fault that was declared in the scenario or generated from the seed.
pub fn faults(world: &World) -> Vec<FaultCount> {
    let scenario = world.scenario();
    let mut counts: Vec<FaultCount> = Vec::new();
    for (fault, effect) in world.faults().iter().zip(world.effects()) {
        let kind = fault.action.kind();
        let at = counts.iter().position(|count| count.kind == kind).unwrap_or_else(|| {
            counts.push(FaultCount { kind, attempted: 0, effective: 0, refused: 0 });
            counts.len() - 1
        });
        counts[at].attempted += u64::from(effect.began.is_some());
        counts[at].effective += u64::from(effect.effective);
        counts[at].refused += u64::from(effect.refused);
    }
    let network = world.network().counts();
    for (kind, rate, effective) in [
        (FaultKind::Loss, scenario.network.loss, network.lost),
        (FaultKind::Duplication, scenario.network.duplication, network.duplicated),
    ] {
        if rate.0 > 0 {
            counts.push(FaultCount { kind, attempted: network.offered, effective, refused: 0 });
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;

    #[test]
    fn availability_is_the_share_of_successful_operations() {
        let classes = Classes { ok: 2, rejected: 1, unknown: 0 };
        assert_eq!(classes.availability(), Some(6666));
        assert_eq!(Classes::default().availability(), None);
    }

    #[test]
    fn only_successful_operations_have_a_latency() {
        let mut sample = Sample::default();
        assert_eq!(latency(&sample.history), None);
        for _ in 0..100 {
            sample.read();
        }
        sample.history[7].end = Some(sample.history[7].start + crate::base::time::Duration(1000));
        sample.history[8].end = None;
        let latency = latency(&sample.history).expect("some operations succeeded");
        assert_eq!((latency.p50, latency.p90, latency.max), (5, 5, 1000));
    }
}
