//! The node's deadlines. The driver needs only the earliest one.

use crate::base::id::OpId;
use crate::base::rng::Stream;
use crate::base::sorted_queue::SortedQueue;
use crate::base::time::{Duration, Instant};
use crate::node::config::Config;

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
    /// Compute the next batch of missing Merkle trees.
    Count,
    /// Save the next batch of recomputed Merkle trees.
    SaveTrees,
    /// Request the next page of a transfer.
    Transfer,
    /// Remove the next batch of tombstones.
    Tombstones,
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

    /// Returns whether the timer starts a step of a [cleanup](crate::node::cleanup).
    fn is_cleanup(self) -> bool {
        matches!(self, Timer::Surplus | Timer::Expiry | Timer::Tombstones)
    }

    /// Returns the interval of a periodic timer.
    fn period(self, config: &Config) -> Option<Duration> {
        match self {
            Timer::Exchange | Timer::Surplus => Some(config.exchange_every),
            Timer::Handoff | Timer::Expiry => Some(config.gossip_every),
            Timer::Scrub => Some(config.scrub_every),
            _ => Timer::WITH_GOSSIP.contains(&self).then_some(config.gossip_every),
        }
    }
}

/// The deadlines, in several queues. Each kind of operation timer has its own queue. Timers of the same kind have
/// similar durations, so they are usually inserted and removed at the ends of their queue.
#[derive(Clone, Debug, Default, Hash)]
pub struct Timers {
    queues: [SortedQueue<(Instant, Timer), ()>; 4],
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
            group.iter().for_each(|&timer| timers.set(at, timer));
        }
        timers
    }

    /// Re-arms a periodic timer after it has fired, unless its mechanism has already set a deadline.
    pub fn repeat(&mut self, timer: Timer, config: &Config, now: Instant) {
        if let Some(period) = timer.period(config)
            && !self.queue(timer).keys().any(|entry| entry.1 == timer)
        {
            self.set(now + period, timer);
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
    pub fn pop_due(&mut self, now: Instant, is_followed: bool) -> Option<Timer> {
        let is_ready = |entry: &&(Instant, Timer)| !(is_followed && entry.1.is_cleanup());
        let fronts = self.queues.iter().filter_map(|queue| queue.keys().find(is_ready));
        let &(at, timer) = fronts.filter(|entry| entry.0 <= now).min()?;
        self.cancel(at, timer);
        Some(timer)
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
    fn a_cleanup_waits_for_the_end_of_a_batch() {
        let mut timers = Timers::default();
        timers.set(Instant(1), Timer::Expiry);
        timers.set(Instant(2), Timer::Gossip);
        let fired = [true, true, false].map(|is_followed| timers.pop_due(Instant(2), is_followed));
        assert_eq!(fired, [Some(Timer::Gossip), None, Some(Timer::Expiry)]);
    }
}
