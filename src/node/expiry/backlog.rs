//! [`ExpiryBacklog`]: the expired keys that are waiting for an absent replica.
//!
//! During an outage, such keys can number in the millions. Ordinary passes leave them out, so that they do not delay
//! the keys whose replicas are all up.

use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant, WallTime};
use crate::node::context::Context;
use crate::node::restoring::is_rebuilding;

/// How long the backlog waits for the hints of a replica that has returned. A keeper may be unable to reach it.
const HANDOFF_MAX: Duration = Duration::from_secs(60);

/// Returns whether `node` responds and is not rebuilding its disk.
pub fn answers_reads(node: NodeId, ctx: &Context) -> bool {
    ctx.responds(node) && !ctx.placement.is_some_and(|placement| is_rebuilding(node, placement, ctx.view))
}

fn gets_hints(node: NodeId, ctx: &Context) -> bool {
    ctx.view.keepers().senders_to(node).any(|keeper| ctx.responds(keeper))
}

#[derive(Clone, Debug, Default, Hash)]
pub struct ExpiryBacklog {
    /// A lower bound on the index entries of the waiting keys.
    from: Option<WallTime>,
    /// The replicas for which they are waiting.
    absent: SortedSet<NodeId>,
    /// The time at which one of them first answered again.
    returned: Option<Instant>,
    /// Whether the latest pass was over the backlog.
    had_turn: bool,
    /// The time of the first call to [`ExpiryBacklog::awaits_own_hints`].
    started: Option<Instant>,
}

impl ExpiryBacklog {
    /// Returns whether this node has just started and is still receiving its hints. The keys that have expired during
    /// its absence are a backlog too.
    pub fn awaits_own_hints(&mut self, ctx: &Context) -> bool {
        ctx.now.mono.since(*self.started.get_or_insert(ctx.now.mono)) < HANDOFF_MAX
            && gets_hints(ctx.me(), ctx)
    }

    /// Adds the index entry for `until`.
    pub fn add(&mut self, until: WallTime, absent: Option<NodeId>) {
        self.from = Some(self.from.map_or(until, |from| from.min(until)));
        self.absent.extend(absent);
    }

    /// Empties the backlog and returns its lower bound if the disk `is_crowded`, or if an absent replica has left
    /// the cluster, or has returned and received its hints. The backlog would slow the hand-off down, and until that
    /// ends, each of its reads would also have to ask the keepers.
    pub fn release(&mut self, is_crowded: bool, ctx: &Context) -> Option<WallTime> {
        let has_left = |node| ctx.placement.is_none_or(|placement| placement.member(node).is_none());
        let back = || self.absent.iter().copied().filter(|&node| answers_reads(node, ctx));
        self.returned = back().next().map(|_| self.returned.unwrap_or(ctx.now.mono));
        let is_over = is_crowded
            || self.returned.is_some_and(|since| ctx.now.mono.since(since) >= HANDOFF_MAX)
            || back().any(|node| !gets_hints(node, ctx))
            || self.absent.iter().copied().any(has_left);
        is_over.then(|| {
            core::mem::replace(self, ExpiryBacklog { started: self.started, ..Self::default() }).from
        })?
    }

    /// Removes the entries before `end` and returns their lower bound. At most every other call succeeds, so that
    /// ordinary passes continue.
    pub fn take_before(&mut self, end: WallTime) -> Option<WallTime> {
        self.had_turn = !self.had_turn && self.from.is_some_and(|from| from < end);
        let rest = (!self.absent.is_empty()).then_some(end);
        self.had_turn.then(|| core::mem::replace(&mut self.from, rest))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn only_the_overdue_part_is_revisited_until_the_replica_returns() {
        let (mut bench, mut backlog) = (Bench::new(3), ExpiryBacklog::default());
        bench.act(|_, ctx| ctx.note_closed(NodeId(2)));
        [20, 10, 90].into_iter().for_each(|until| backlog.add(WallTime(until), Some(NodeId(2))));
        assert_eq!(bench.act(|_, ctx| backlog.release(false, ctx)), None);
        let starts = [5, 30, 40, 50].map(|end| backlog.take_before(WallTime(end)).map(|from| from.0));
        assert_eq!(starts, [None, Some(10), None, Some(30)]);
        backlog.add(WallTime(60), Some(NodeId(3)));
        assert_eq!(bench.act(|_, ctx| backlog.release(false, ctx)), Some(WallTime(50)));
    }

    #[test]
    fn hints_that_are_never_delivered_hold_up_the_backlog_only_for_a_while() {
        let (mut bench, mut backlog) = (Bench::new(3), ExpiryBacklog::default());
        bench.view.keep_for([NodeId(2)].into());
        backlog.add(WallTime(10), Some(NodeId(2)));
        let released = [Duration::ZERO, HANDOFF_MAX.divided(2), HANDOFF_MAX.divided(2)].map(|span| {
            bench.pass(span);
            bench.act(|_, ctx| backlog.release(false, ctx))
        });
        assert_eq!(released, [None, None, Some(WallTime(10))]);
    }
}
