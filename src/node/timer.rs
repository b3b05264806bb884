//! The node's deadlines. The driver needs only the earliest one.

use crate::base::id::OpId;
use crate::base::invariant::{Broken, holds};
use crate::base::rng::Stream;
use crate::base::sorted_queue::SortedQueue;
use crate::base::time::{Duration, Instant};
use crate::node::config::Config;

/// How long a node needs to work through the inputs that have queued up while its process was suspended.
const CATCH_UP: Duration = Duration::from_millis(250);
/// The delay of a heartbeat from which the process counts as having been suspended, rather than busy.
const SUSPENDED: Duration = Duration::from_secs(1);
/// A step may fire this many timers, plus [`BURST_PER_TIMER`] for each pending one. A timer may set another for the
/// same instant, as when one parked edit wakes the next, but only a loop should get this far.
const BURST_BASE: usize = 1024;
const BURST_PER_TIMER: usize = 16;

/// The work that is due at a deadline. Each timer belongs to one mechanism. Timers with the same deadline fire in
/// declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Probe the address of a possible duplicate of this node.
    Duplicate,
    /// Advance the heartbeat and check which members have gone silent.
    Heartbeat,
    /// Take the next step in the sweep of deleted keys.
    Sweep,
    /// Propose the next layout if one is needed.
    Proposal,
    /// Start or continue fetching the slots that this node lacks.
    Rebuild,
    /// Send gossip.
    Gossip,
    /// Check whether a layout change can proceed.
    Layout,
    /// Compare this node's Merkle trees with those of another node.
    Exchange,
    /// Remove the data of slots that have moved to other nodes.
    Surplus,
    /// Hand off the hints whose targets are up.
    Handoff,
    /// Delete expired keys.
    Expiry,
    /// Check a table for damage, even in data that no client reads.
    Scrub,
    /// Retry flushes and compactions.
    Jobs,
    /// Restore a chunk of the reserved space after a disk-full condition.
    Reserve,
    /// Free the space of deleted values while the disk is short of space.
    Reclaim,
    /// Compute the next batch of missing Merkle trees.
    Count,
    /// Save the next batch of recomputed Merkle trees.
    SaveTrees,
    /// Request the next page of a transfer.
    Transfer,
    /// Remove the next batch of tombstones.
    Tombstones,
    /// Read the next page of this node's own data for a table repair.
    Salvage,
    /// Recompute the next batch of Merkle trees after damage.
    Recount,
    /// Check whether the peers that are silent or overdue have recovered.
    Probe,
    /// An operation has timed out.
    Op(OpId),
    /// An operation has waited longer than usual for other nodes.
    Late(OpId),
    /// A read has waited long enough for a full copy and now requests one from another replica.
    Whole(OpId),
}

impl Timer {
    /// The timers that fire together in each gossip round. `Gossip` fires last so that it reports the others' results.
    pub const WITH_GOSSIP: [Timer; 6] =
        [Timer::Duplicate, Timer::Heartbeat, Timer::Sweep, Timer::Proposal, Timer::Rebuild, Timer::Gossip];

    /// Returns whether the timer starts periodic work that involves other nodes.
    pub fn involves_peers(self) -> bool {
        use Timer::{Exchange, Expiry, Gossip, Handoff, Heartbeat, Proposal, Rebuild, Surplus, Sweep};
        matches!(
            self,
            Heartbeat | Sweep | Proposal | Rebuild | Gossip | Exchange | Surplus | Handoff | Expiry
        )
    }

    /// Returns whether the timer starts a step of a [cleanup](crate::node::cleanup) or of computing the Merkle trees.
    fn is_cleanup(self) -> bool {
        use Timer::{Count, Expiry, Recount, Salvage, Surplus, Tombstones};
        matches!(self, Surplus | Expiry | Tombstones | Count | Salvage | Recount)
    }

    /// Returns the interval of a periodic timer.
    fn period(self, config: &Config) -> Option<Duration> {
        match self {
            Timer::Exchange => Some(config.exchange_every),
            Timer::Surplus => Some(config.retry_every()),
            Timer::Handoff | Timer::Expiry => Some(config.gossip_every),
            Timer::Scrub => Some(config.scrub_every),
            _ => Timer::WITH_GOSSIP.contains(&self).then_some(config.gossip_every),
        }
    }
}

/// The series of timers that one step fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Burst {
    #[default]
    Complete,
    /// This many more timers may fire.
    Left(usize),
    /// The step has left due timers to the next one.
    CutShort,
}

/// The deadlines, in several queues. Each kind of operation timer has its own queue. Timers of the same kind have
/// similar durations, so they are usually inserted and removed at the ends of their queue.
#[derive(Clone, Debug, Default, Hash)]
pub struct Timers {
    queues: [SortedQueue<(Instant, Timer), ()>; 4],
    /// Whether the first heartbeat has fired. That heartbeat is late by as long as the node took to open.
    is_beating: bool,
    /// When the process last resumed, and for how long it had been suspended.
    resumed: Option<(Instant, Duration)>,
    burst: Burst,
}

impl Timers {
    /// Returns the periodic timers. Each group first fires at a random time so that nodes started together do not stay
    /// in lockstep.
    pub fn first(config: &Config, now: Instant, rng: &mut Stream) -> Timers {
        let groups: [(&[Timer], Duration); 4] = [
            (&Timer::WITH_GOSSIP, config.gossip_every.divided(16)),
            (&[Timer::Exchange, Timer::Surplus], config.exchange_every),
            (&[Timer::Handoff, Timer::Expiry], config.gossip_every),
            (&[Timer::Scrub], config.scrub_every),
        ];
        let mut timers = Timers::default();
        for (group, within) in groups {
            let at = now + rng.between(Duration::ZERO, within);
            for &timer in group {
                timers.set(timer.period(config).map_or(at, |period| at.min(now + period)), timer);
            }
        }
        timers
    }

    /// Re-arms a periodic timer after it has fired, unless its mechanism has already set a deadline.
    pub fn repeat(&mut self, timer: Timer, config: &Config, now: Instant) {
        if let Some(period) = timer.period(config) {
            self.set_once(now + period, timer);
        }
    }

    /// Sets a timer unless it already has a deadline.
    pub fn set_once(&mut self, at: Instant, timer: Timer) {
        if !self.queue(timer).keys().any(|entry| entry.1 == timer) {
            self.set(at, timer);
        }
    }

    fn queue(&mut self, timer: Timer) -> &mut SortedQueue<(Instant, Timer), ()> {
        let [ops, late, whole, others] = &mut self.queues;
        match timer {
            Timer::Op(_) => ops,
            Timer::Late(_) => late,
            Timer::Whole(_) => whole,
            _ => others,
        }
    }

    pub fn set(&mut self, at: Instant, timer: Timer) {
        self.queue(timer).insert((at, timer), ());
    }

    /// Sets a single-deadline timer, replacing any previous deadline.
    pub fn replace(&mut self, at: Instant, timer: Timer) {
        self.queue(timer).retain(|entry| entry.1 != timer);
        self.set(at, timer);
    }

    pub fn cancel(&mut self, at: Instant, timer: Timer) {
        self.queue(timer).remove(&(at, timer));
    }

    /// Returns whether any operation numbered below `op` is still in progress.
    pub fn has_op_before(&self, op: OpId) -> bool {
        let mut all = self.queues.iter().flat_map(SortedQueue::keys);
        all.any(|(_, timer)| matches!(timer, Timer::Op(open) if *open < op))
    }

    /// Returns the number of operations that have a deadline.
    pub fn ops(&self) -> usize {
        let [ops, ..] = &self.queues;
        ops.len()
    }

    /// Returns the earliest deadline in each queue.
    fn fronts(&self) -> impl Iterator<Item = &(Instant, Timer)> {
        self.queues.iter().filter_map(|queue| Some(queue.first_key_value()?.0))
    }

    pub fn next(&self) -> Option<Instant> {
        self.fronts().map(|entry| entry.0).min()
    }

    /// Returns the timer with the earliest deadline.
    pub fn earliest(&self) -> Option<Timer> {
        self.fronts().min().map(|entry| entry.1)
    }

    /// Removes and returns the earliest timer that is due at `now`. Cleanups wait if another input follows: on a slow
    /// disk, a step of a cleanup outlasts its pause, so every input would otherwise have to wait for another step.
    ///
    /// A step calls this until it returns `None`, which it does even if timers keep setting each other. The clock
    /// stands still during a step, so no timeout would end such a loop.
    pub fn pop_due(&mut self, now: Instant, is_followed: bool) -> Option<Timer> {
        let burst = core::mem::take(&mut self.burst);
        if self.fronts().all(|entry| entry.0 > now) {
            return None;
        }
        let is_ready = |entry: &&(Instant, Timer)| !(is_followed && entry.1.is_cleanup());
        let fronts = self.queues.iter().filter_map(|queue| queue.keys().find(is_ready));
        let &(at, timer) = fronts.filter(|entry| entry.0 <= now).min()?;
        let left = match burst {
            Burst::Left(left) => left,
            _ => BURST_BASE + BURST_PER_TIMER * self.queues.iter().map(SortedQueue::len).sum::<usize>(),
        };
        self.burst = left.checked_sub(1).map_or(Burst::CutShort, Burst::Left);
        if self.burst == Burst::CutShort {
            return None;
        }
        self.cancel(at, timer);
        if timer == Timer::Heartbeat
            && core::mem::replace(&mut self.is_beating, true)
            && now.since(at) > SUSPENDED
        {
            self.resumed = Some((now, now.since(at)));
        }
        Some(timer)
    }

    /// Removes and returns the earliest deadline of an operation if it has passed. These timers precede the input,
    /// because a reply that has waited through a pause must not advance such an operation. A write's second round would
    /// erase later writes, and a rebuild [relies on the deadlines](crate::node::repair::old_answers).
    pub fn pop_overdue(&mut self, now: Instant) -> Option<Timer> {
        let [ops, ..] = &self.queues;
        let &(at, timer) = ops.keys().next().filter(|entry| entry.0 <= now)?;
        self.cancel(at, timer);
        Some(timer)
    }

    pub fn invariants(&self) -> Result<(), Broken> {
        holds(self.burst != Burst::CutShort, "timers do not keep setting each other within one step")
    }

    /// If an input that has `waited` this long arrived before the process had caught up with a suspension, returns for
    /// at least how long the process was suspended.
    pub fn suspension(&self, now: Instant, waited: Duration) -> Option<Duration> {
        let [.., others] = &self.queues;
        let beat = others.keys().find(|entry| entry.1 == Timer::Heartbeat).filter(|_| self.is_beating);
        let ongoing = beat.map(|entry| now.since(entry.0)).filter(|&late| late > SUSPENDED);
        ongoing.or(self.resumed.filter(|&(at, _)| now.since(at + waited) < CATCH_UP).map(|(_, span)| span))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_in_order_and_never_early() {
        let mut timers = Timers::default();
        timers.set(Instant(20), Timer::Gossip);
        timers.set(Instant(10), Timer::Op(OpId(1)));
        timers.set(Instant(10), Timer::Op(OpId(2)));
        timers.cancel(Instant(10), Timer::Op(OpId(2)));
        assert_eq!(timers.next(), Some(Instant(10)));
        assert_eq!(timers.pop_due(Instant(9), false), None);
        assert_eq!(timers.pop_due(Instant(15), false), Some(Timer::Op(OpId(1))));
        assert_eq!(timers.pop_due(Instant(15), false), None);
        assert_eq!(timers.pop_due(Instant(20), false), Some(Timer::Gossip));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn only_a_long_delay_after_the_start_counts_as_a_suspension() {
        let (mut timers, at) = (Timers::default(), |millis| Instant::ZERO + Duration::from_millis(millis));
        let mut beat = |due, fired| {
            timers.set(at(due), Timer::Heartbeat);
            let before = timers.suspension(at(fired), Duration::ZERO);
            timers.pop_due(at(fired), false);
            [
                before,
                timers.suspension(at(fired + 100), Duration::ZERO),
                timers.suspension(at(fired + 300), Duration::ZERO),
            ]
        };
        assert_eq!(beat(0, 5_000), [None; 3], "a slow start");
        assert_eq!(beat(6_000, 6_500), [None; 3], "a busy node");
        let span = Some(Duration::from_secs(3));
        assert_eq!(beat(7_000, 10_000), [span, span, None]);
        let held_back = [700, 900].map(|waited| timers.suspension(at(11_000), Duration::from_millis(waited)));
        assert_eq!(held_back, [None, span], "the time of an input's arrival decides");
    }

    /// Fires timers as a step does. The first `chain` of them each set another for the same instant.
    fn step(timers: &mut Timers, chain: usize) -> usize {
        let mut fired = 0;
        while let Some(timer) = timers.pop_due(Instant(1), false) {
            fired += 1;
            if fired <= chain {
                timers.set(Instant(1), timer);
            }
        }
        fired
    }

    #[test]
    fn a_loop_of_timers_ends_the_step_and_violates_an_invariant() {
        let mut timers = Timers::default();
        timers.set(Instant(1), Timer::Late(OpId(1)));
        assert!(step(&mut timers, 10_000) < 10_000 && timers.invariants().is_err());
        assert_eq!((step(&mut timers, 0), timers.invariants()), (1, Ok(())), "no timer is lost");
    }

    #[test]
    fn a_backlog_of_timers_is_not_a_loop() {
        let mut timers = Timers::default();
        (0..2_000).for_each(|op| timers.set(Instant(1), Timer::Late(OpId(op))));
        assert_eq!((step(&mut timers, 4_000), timers.invariants()), (6_000, Ok(())));
    }

    #[test]
    fn a_cleanup_waits_for_the_end_of_a_batch() {
        let mut timers = Timers::default();
        timers.set(Instant(1), Timer::Expiry);
        timers.set(Instant(2), Timer::Gossip);
        let fired = [true, true, false].map(|is_followed| timers.pop_due(Instant(2), is_followed));
        assert_eq!(fired, [Some(Timer::Gossip), None, Some(Timer::Expiry)]);
    }
}
