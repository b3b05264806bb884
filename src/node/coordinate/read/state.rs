//! The state of one read: the nodes' replies, the result for the client, and the replicas that have the result on disk.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Zone};
use crate::base::limits::{Mask, PerReplica, SIBLINGS_MERGED_BYTES_MAX};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::coordinate::read::copies::Copies;
use crate::node::coordinate::read::disputes::Disputes;
use crate::node::coordinate::read::found::{found, judged_at};
use crate::node::pace::PATIENCE_MIN;
use crate::node::request::{Outcome, Rejection, Sources};
use crate::quorum::need::Knob;
use crate::quorum::read::ReadTally;
use crate::ring::token::slot_of;

/// A sloppy read gives up on a replica that has been silent for `timeout / PARTS_OF_TIMEOUT`. The delay allows for
/// replicas that are only briefly paused. The rest of the timeout leaves the client time to try another node, which may
/// be able to reach the replica.
const PARTS_OF_TIMEOUT: u64 = 4;

/// An in-flight read.
#[derive(Clone, Debug, Hash)]
pub struct Read {
    pub asker: Asker,
    pub consistency: Consistency,
    /// The zone of the node that the client contacted.
    pub zone: Zone,
    pub started: Instant,
    /// The time at which the nodes were last queried.
    pub asked: Instant,
    /// The replicas whose response times have been recorded.
    pub timed: Mask,
    pub deadline: Instant,
    /// The time at which the read stops waiting for nodes that have not responded.
    pub late: Instant,
    pub key: Bytes,
    /// Everything that the client has already seen. The result must cover this clock.
    pub floor: Clock,
    pub tally: ReadTally,
    /// All replicas except this node, in preference order.
    pub order: PerReplica<NodeId>,
    pub copies: Copies,
    /// Each replica's reply, used to determine which replicas need repair.
    pub answers: PerReplica<(NodeId, Arc<Siblings>)>,
    /// The merged data from all replies, or `None` before the first reply.
    pub merged: Option<Arc<Siblings>>,
    pub goal: Option<Goal>,
    pub replied: bool,
}

/// A read's result, which is sent to the client once enough replicas have it on disk.
#[derive(Clone, Debug, Hash)]
pub struct Goal {
    pub siblings: Arc<Siblings>,
    /// The number of replicas whose replies were merged into the result. During a layout change, this is the count in
    /// the replica set that contributed the fewest.
    pub merged: u8,
    /// The replicas known to have the full result on disk.
    pub holders: PerReplica<NodeId>,
    /// The replicas that were sent the result because their replies were missing part of it.
    pub sent: PerReplica<NodeId>,
}

/// Returns whether `one` contains everything in `other`. Matching replies usually share the same allocation.
pub fn knows(one: &Arc<Siblings>, other: &Arc<Siblings>) -> bool {
    Arc::ptr_eq(one, other) || one.knows(other)
}

impl Goal {
    /// Returns the replicas that were sent the result but have not stored it yet.
    pub fn unstored(&self) -> impl Iterator<Item = NodeId> {
        self.sent.iter().copied().filter(|node| !self.holders.contains(node))
    }
}

impl Read {
    /// Returns whether the client is still waiting for its reply or the coordinator is still waiting for replies from
    /// other nodes.
    pub fn is_open(&self) -> bool {
        !self.replied || !self.tally.settled()
    }

    /// Returns whether the read should give up on `replica`, which went silent at `since`.
    pub fn gives_up(&self, replica: NodeId, since: Instant, ctx: &Context) -> bool {
        let (timeout, now) = (self.consistency.timeout, ctx.now.mono);
        let is_long = now.since(since).saturating_mul(PARTS_OF_TIMEOUT) >= timeout
            && !ctx.responses.is_supplying(replica, timeout, now);
        self.consistency.sloppy && is_long && self.tally.is_silent(replica)
    }

    /// Records a replica's data or another node's hints.
    pub fn take(&mut self, node: NodeId, siblings: Arc<Siblings>) {
        self.tally.answered(node);
        if self.answers.iter().any(|known| known.0 == node) {
            return;
        }
        // Replicas usually agree, in which case the first reply represents them all and no data is copied.
        let merged = self.merged.get_or_insert_with(|| siblings.clone());
        if !knows(merged, &siblings) {
            Arc::make_mut(merged).merge(&siblings);
        }
        if self.tally.asks(node) {
            self.answers.push((node, siblings));
        }
    }

    /// Sets the goal once enough nodes have replied, and returns the replicas that still need the result. The goal
    /// stays fixed even if later replies contain more data; otherwise, a read might never complete while clients kept
    /// writing to the key.
    pub fn set_goal(&mut self, disputes: &Disputes, ctx: &mut Context) -> PerReplica<NodeId> {
        if self.goal.is_none()
            && self.tally.shortfall().is_none()
            && !self.awaits_undoubted()
            && let Some(merged) = self.merged.as_ref().filter(|merged| self.is_covered_by(merged, ctx))
            && (!merged.is_empty() || self.tally.can_deny())
        {
            let siblings = merged.clone();
            let merged = self.tally.replicas().count(|node| self.answers.iter().any(|known| known.0 == node));
            self.goal = Some(Goal { siblings, merged, holders: PerReplica::new(), sent: PerReplica::new() });
        }
        let Some(mut goal) = self.goal.take() else { return PerReplica::new() };
        let mut behind = PerReplica::new();
        for (node, answer) in &self.answers {
            if goal.holders.contains(node) || goal.sent.contains(node) {
                continue;
            }
            let is_nothing = answer.is_empty() && goal.siblings.is_empty();
            if is_nothing || knows(answer, &goal.siblings) {
                goal.holders.push(*node);
            } else if goal.siblings.is_valid() {
                behind.push(*node);
            }
        }
        if !behind.is_empty() && !self.needs_repairs(&goal, ctx) {
            behind.retain(|&mut node| {
                !self.awaits_transfer(node, ctx) && !disputes.withholds(&self.key, &goal.siblings, node, ctx)
            });
        }
        goal.sent.extend(behind.iter().copied());
        self.goal = Some(goal);
        behind
    }

    /// Records the time of the first response from `node`. A second one has taken two round trips.
    pub fn time(&mut self, node: NodeId, ctx: &mut Context) {
        let bit = self.tally.replicas().mask(|it| it == node);
        if node != ctx.me() && self.timed & bit == 0 {
            ctx.responses.reads.note(node, self.started, ctx.now.mono);
        }
        self.timed |= bit;
    }

    /// Extends the wait if a full copy from a distant `node` cannot arrive within it. A stand-in would otherwise take
    /// the place of a replica that is known to have other data.
    pub fn allow_another_trip(&mut self, op: OpId, node: NodeId, ctx: &mut Context) {
        let latest = self.started + self.consistency.timeout.divided(3).saturating_mul(2);
        let needed = (ctx.now.mono + ctx.zone_distance(node).saturating_mul(3).divided(2)).min(latest);
        if !self.replied && needed > self.late.max(ctx.now.mono) {
            ctx.end_wait(op, self.late);
            self.late = ctx.wait(op, needed.since(ctx.now.mono));
        }
    }

    /// Returns whether `merged` contains everything that the client has seen.
    ///
    /// A client that has read a missing key may have a floor from a replica that has left in the middle of a sweep, so
    /// that no replica has that floor yet. The replicas do have all writes below it, so their combined replies are
    /// enough. If they hold data below that floor, or this node knows of no such sweep, they may run on old disks.
    fn is_covered_by(&self, merged: &Siblings, ctx: &Context) -> bool {
        if merged.clock().descends(&self.floor) {
            return true;
        }
        let swept = Clock::of_floor(self.floor.floor());
        let values = merged.versions().iter().filter(|version| version.value.is_some());
        let mut dots = values.map(|version| version.dot).chain(merged.parts().iter().map(|part| part.dot));
        self.answers.len() == self.tally.replicas().nodes().len()
            && swept.floor() <= ctx.identity.series
            && !dots.any(|dot| swept.covers(dot))
            && merged.clock().joined(&swept).descends(&self.floor)
    }

    /// Returns whether the read waits for a replica beyond its quorum. It does so only if the wait ends in good time.
    fn awaits_undoubted(&self) -> bool {
        self.tally.awaits_undoubted() && self.late.since(self.started) <= self.consistency.timeout.divided(2)
    }

    /// Returns whether `node` lacks the key only because it is a new replica whose transfer has yet to deliver it.
    /// Repairing such a replica would cost it a logged write for nearly every read, and no throttle would apply. A
    /// coordinator still repairs its own copy, because each of its reads would otherwise take a second round trip.
    pub fn awaits_transfer(&self, node: NodeId, ctx: &Context) -> bool {
        node != ctx.me()
            && ctx.gains(node, slot_of(&self.key))
            && self.answers.iter().any(|(from, answer)| *from == node && answer.is_empty())
    }

    /// Returns whether the quorum is out of reach for the replicas that hold the result or are about to respond.
    fn needs_repairs(&self, goal: &Goal, ctx: &Context) -> bool {
        let pace = &ctx.responses.reads;
        let is_near = |node| pace.distance(node).max(pace.lag(node, ctx.now.mono)) < PATIENCE_MIN;
        let is_due = |node| self.tally.expects(node) && ctx.responds(node) && is_near(node);
        !self.replied && self.tally.lacking(|node| goal.holders.contains(&node) || is_due(node)).is_some()
    }

    /// Returns the outcome if it is ready to be sent to the client.
    pub fn outcome(&self, ctx: &Context) -> Option<Outcome> {
        match &self.goal {
            _ if self.replied => None,
            Some(goal) if self.tally.lacking(|node| goal.holders.contains(&node)).is_none() => {
                Some(self.found(goal, ctx))
            }
            // The merged result exceeds the per-key limits (although no single reply does), so no replica can store it.
            // The client receives the result anyway, because it cannot reconcile the siblings without reading them.
            Some(goal) if !goal.siblings.is_valid() => Some(self.found_unstorable(goal, ctx)),
            Some(goal) if self.is_enough_for_expiry(goal, ctx) => Some(self.found(goal, ctx)),
            // A read of an expired key does not need all of its replicas to store the result.
            Some(_) => (self.tally.depends_on_full() && !self.asker.is(ctx.me())).then(|| self.failed()),
            None if self.tally.missing_keepers().any(|node| ctx.may_respond(node)) => None,
            None => (self.tally.is_hopeless() || self.tally.complete()).then(|| self.failed()),
        }
    }

    /// Returns whether this node is reading an expired key for itself, and half of the replicas that have replied hold
    /// the result. Such a read needs every reply, but must not wait for a full disk to store the expired value.
    ///
    /// A live result needs no holders, because nothing is deleted. If that read failed, its retry would settle for a
    /// quorum, which may consist of the very replicas that have no room for the key's new lifetime.
    fn is_enough_for_expiry(&self, goal: &Goal, ctx: &Context) -> bool {
        let holders = || self.tally.replicas().count(|node| goal.holders.contains(&node));
        self.asker.is(ctx.me())
            && (holders() >= goal.merged.div_ceil(2).max(1)
                || goal.siblings.is_live(judged_at(self.asker, self.started, ctx)))
    }

    /// Such a result may not fit into a frame, so it cannot always go to another node.
    fn found_unstorable(&self, goal: &Goal, ctx: &Context) -> Outcome {
        if matches!(self.asker, Asker::Peer { .. }) && goal.siblings.value_bytes() > SIBLINGS_MERGED_BYTES_MAX
        {
            return Outcome::Rejected(Rejection::Large { max: SIBLINGS_MERGED_BYTES_MAX as u32 });
        }
        self.found(goal, ctx)
    }

    fn found(&self, goal: &Goal, ctx: &Context) -> Outcome {
        let replicas = goal.merged.min(self.tally.replicas().count(|node| goal.holders.contains(&node)));
        let sources = Sources { replicas, unheard: self.tally.unheard() };
        let mut siblings = goal.siblings.clone();
        if siblings.clock().floor() < self.floor.floor() {
            // The new context must cover the old one.
            Arc::make_mut(&mut siblings).raise_floor(self.floor.floor());
        }
        found(&self.key, &siblings, sources, self.asker, self.started, ctx)
    }

    /// Returns the outcome of a read that failed to produce a result.
    pub fn failed(&self) -> Outcome {
        let holds = |node: NodeId| self.goal.as_ref().is_some_and(|goal| goal.holders.contains(&node));
        let short = if self.goal.is_some() { self.tally.lacking(holds) } else { self.tally.shortfall() };
        let is_unknown = self.merged.as_ref().is_none_or(|merged| merged.is_empty());
        Outcome::Rejected(match short {
            Some(short) => Rejection::timeout(short),
            // The stand-ins have no hints for the key, but this does not prove that the key does not exist.
            None if is_unknown && !self.tally.can_deny() => {
                Rejection::Unavailable { knob: Knob::R, usable: 0, needed: 1 }
            }
            None => Rejection::Behind,
        })
    }
}
