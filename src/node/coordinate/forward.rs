//! Forwards writes to their keys' replicas. A node that is itself a replica forwards a write if a local disk
//! problem prevents it from coordinating the write. It also forwards some requests to the key's first responsive
//! replica: increments, rewrites, changes to registers, and reads of contended registers. A node that cannot store a
//! new layout forwards all requests.
//!
//! Each write is forwarded to only one replica. If no reply arrives, the node resends the write to that same replica.
//! If the write were also sent to a second replica, the first might still coordinate its own copy later, resurrecting a
//! value that had since been overwritten. Without such a failover, the write's outcome is unknown if the chosen
//! replica does not reply in time. A replica remembers the forwarded writes it has received so that it can resend its
//! replies ([`arrivals`](crate::node::arrivals)), but this record does not survive a restart. Each forwarded write
//! therefore also carries the target replica's generation, so that a restarted replica does not coordinate the write
//! again, and a [deadline](crate::node::forwarding).
//!
//! A replica that expects to miss the quorum *hands the write back* without applying it, and the sender tries another
//! replica ([`choose`]). If the sender has no better choice, it *insists*: it sends
//! the write with the highest hop count, which obliges the recipient to coordinate it if its disk permits.

use alloc::boxed::Box;

use crate::base::bytes::Bytes;
use crate::base::id::{Generation, NodeId, OpId, Zone};
use crate::base::limits::PerReplica;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::{Consistency, Options};
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer, note_timeout, relay};
use crate::node::coordinate::choose;
use crate::node::coordinate::route::{Route, write_demands};
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::forwarding::{ClockReading, Deadline, Forwarding, recipients_timeout};
use crate::node::message::Message;
use crate::node::request::{Outcome, Rejection, Request};
use crate::node::responses::prompt;
use crate::quorum::need::Knob;
use crate::ring::token::slot_of;

/// The maximum number of times a request may be forwarded. Without this limit, nodes with different layouts could
/// forward a request in a loop forever.
pub const HOPS_MAX: u8 = 2;

/// Where a request has been so far. The default describes a client's new request.
#[derive(Clone, Debug, Default, Hash)]
pub struct Way {
    /// The number of times that the request was forwarded on its way to this node.
    pub hops: u8,
    /// The replicas that have handed the request back to this node.
    pub tried: PerReplica<NodeId>,
    /// Those of them that only doubted their links and have not been asked again. The most promising one is last.
    pub hesitant: PerReplica<NodeId>,
    /// The replica that must take the request after all, because no other is more likely to succeed.
    pub insists_on: Option<NodeId>,
    /// How long the request has been on its way, as far as this node can tell.
    pub age: Duration,
}

impl Way {
    pub fn forwarded(hops: u8) -> Way {
        Way { hops, ..Way::default() }
    }

    /// Returns whether the sender will try another replica if this node hands the request back.
    pub fn may_hand_back(&self) -> bool {
        (1..HOPS_MAX).contains(&self.hops)
    }

    /// Returns the way of a request that this node cannot coordinate, even if it is a replica.
    pub fn passed_on(&self, key: &[u8], ctx: &Context) -> Way {
        let mut way = self.clone();
        if ctx.is_replica(key) && !way.tried.contains(&ctx.me()) && way.tried.try_push(ctx.me()).is_ok() {
            way.insist_if_needed(key, ctx);
        }
        way
    }

    /// Returns the hop count for `to`. A recipient that is overdue was chosen for lack of a better one.
    fn hops_to(&self, to: NodeId, ctx: &Context) -> u8 {
        if self.tried.contains(&to) || ctx.is_overdue(to) { HOPS_MAX } else { self.hops + 1 }
    }

    /// Returns the way of another attempt after `node` has rejected the request, or `None` if the rejection is final.
    /// Only the node that the client contacted tries again, and it insists on each replica at most once.
    fn after_rejection(mut self, node: NodeId, why: Rejection, key: &[u8], ctx: &Context) -> Option<Way> {
        let has_insisted = self.insists_on.take().is_some();
        if self.hops > 0 || !why.is_of_one_coordinator() {
            return None;
        }
        if self.tried.contains(&node) && !has_insisted {
            // This node had no better choice, but another replica may have answered its probe since.
            let has_choice = self.untried(key, ctx).any(|node| !ctx.is_in_doubt(node));
            return has_choice.then_some(self);
        }
        if !has_insisted {
            self.tried.try_push(node).ok()?;
            match why {
                Rejection::Unavailable { knob: Knob::Pw, .. } => self.hesitant.push(node),
                Rejection::Unavailable { .. } if why != Rejection::NO_COORDINATOR => {
                    self.hesitant.insert(0, node);
                }
                _ => {}
            }
        } else if !why.is_of_one_disk() && self.hesitant.is_empty() {
            return None;
        }
        if matches!(why, Rejection::Timeout { .. }) && self.untried(key, ctx).next().is_none() {
            return None;
        }
        self.insist_if_needed(key, ctx);
        Some(self)
    }

    /// Returns the prompt replicas that have not handed the request back.
    fn untried(&self, key: &[u8], ctx: &Context) -> impl Iterator<Item = NodeId> {
        let replicas = ctx.placement.map_or_default(|it| it.replicas(slot_of(key))).iter().copied();
        replicas.filter(|&node| !self.tried.contains(&node) && ctx.is_prompt(node))
    }

    fn insist_if_needed(&mut self, key: &[u8], ctx: &Context) {
        if self.untried(key, ctx).all(|node| ctx.is_in_doubt(node)) {
            self.hesitant.retain(|&mut node| ctx.usable(node));
            self.insists_on = self.hesitant.pop();
        }
    }
}

/// A write that a replica has rejected without applying it, and that another replica may be able to coordinate.
pub struct HandedBack {
    pub asker: Asker,
    pub way: Way,
    pub zone: Zone,
    /// The request, with the time that remains as its timeout.
    pub request: Request,
}

/// A write that this node has forwarded to another node for coordination.
#[derive(Clone, Debug, Hash)]
struct Forward {
    asker: Asker,
    started: Instant,
    deadline: Instant,
    /// The time at which to resend the write if no reply has arrived.
    late: Instant,
    /// Whether the first overdue reply calls only for a probe. A change to a register waits behind earlier ones, and
    /// choosing another home would start a duel.
    may_be_queued: bool,
    /// The replica to which the write was forwarded. Replies from other nodes are ignored.
    to: NodeId,
    life: Generation,
    /// This node's generation when it first forwarded the write. If a later generation resent the write, the recipient
    /// would treat it as a new write.
    own_life: Generation,
    hops: u8,
    way: Way,
    zone: Zone,
    request: Request,
    needed: (Knob, u8),
}

impl Forward {
    fn unknown(&self) -> Outcome {
        let (unmet, needed) = self.needed;
        match self.request.command.is_write() {
            true => Outcome::Unknown { acks: 0, needed, unmet, write: None },
            false => Outcome::Rejected(Rejection::Timeout { knob: unmet, answers: 0, needed }),
        }
    }

    /// Returns whether this is the first attempt at a client's read of a register, which this node can also serve.
    fn is_optional(&self, ctx: &Context) -> bool {
        let is_first = self.way.hops == 0 && self.way.tried.is_empty();
        is_first && !self.request.command.is_write() && ctx.is_strong(&self.request.key)
    }

    /// Returns the request for another attempt, which takes `way`.
    fn hand_back(self, way: Way, now: Instant) -> HandedBack {
        let Forward { asker, zone, mut request, started, deadline, .. } = self;
        let way = Way { age: Duration(way.age.0.saturating_add(now.since(started).0)), ..way };
        request.options.timeout = Some(deadline.since(now));
        HandedBack { asker, way, zone, request }
    }

    /// Returns an [optional](Forward::is_optional) read that its recipient has failed to serve.
    fn take_back(self, now: Instant) -> HandedBack {
        let way = Way { tried: [self.to].into_iter().collect(), age: self.way.age, ..Way::default() };
        self.hand_back(way, now)
    }

    /// Returns whether this node's load explains the delay, and the write is not much slower than the recipient's
    /// previous one, which has `taken` this long.
    fn is_held_up_by_load(&self, taken: Duration, ctx: &Context) -> bool {
        let elapsed = ctx.now.mono.since(self.started);
        ctx.load_explains(elapsed) && elapsed < taken.saturating_mul(3).divided(2)
    }

    /// Returns whether the recipient or its link is to blame for the wait. A client may have chosen a timeout that no
    /// node can meet, and a change to a strong key may be waiting for others.
    fn is_overdue(&self, ctx: &Context) -> bool {
        let elapsed = ctx.now.mono.since(self.started);
        elapsed > prompt(ctx.config.consistency.timeout)
            && !ctx.load_explains(elapsed)
            && !ctx.is_strong(&self.request.key)
    }

    /// Returns whether the write may be sent again.
    fn may_resend(&self, ctx: &Context) -> bool {
        self.own_life == ctx.identity.generation
    }

    /// Returns the message with the write. `asked` is the recipient's clock reading if it has asked for a deadline.
    fn message(&self, op: OpId, asked: Option<ClockReading>, ctx: &Context) -> Message {
        let (zone, request) = (self.zone.clone(), self.request.clone());
        let forwarding = Box::new(Forwarding { op, life: self.life, hops: self.hops, zone, request });
        let remaining = self.deadline.since(ctx.now.mono);
        let deadline = asked.map_or_else(
            || Deadline::after(remaining, ctx.now),
            |asked| Deadline::confirmed(asked, remaining),
        );
        Message::ForwardUntil(forwarding, deadline)
    }
}

/// The writes that this node has forwarded.
#[derive(Clone, Debug, Default, Hash)]
pub struct Forwards {
    open: SortedMap<OpId, Forward>,
    /// How long each recipient took for the latest write that it has answered, including its own round trips.
    durations: SortedMap<NodeId, Duration>,
}

impl Forwards {
    /// Forwards a write to the replica `to`. If there is none, the error names the missing quorum, if possible.
    #[expect(clippy::too_many_arguments, reason = "takes a request and its destination")]
    pub fn begin(
        &mut self,
        asker: Asker,
        way: &Way,
        route: &Route,
        mut request: Request,
        consistency: Consistency,
        to: Option<NodeId>,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        let needed = if request.command.is_write() {
            let demands = write_demands(route, &route.replicas(), &consistency, ctx)?;
            demands.first().map(|demand| (demand.knob, demand.need.count())).expect("W is always at least 1")
        } else {
            (Knob::R, 1)
        };
        let to = to.ok_or(Rejection::NO_COORDINATOR)?;
        let life = ctx.view.generation(to).expect("a usable member has a known generation");
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        request.options = Options::from(consistency);
        request.options.timeout = Some(recipients_timeout(consistency.timeout));
        let op = ctx.begin_op(deadline);
        let usual = ctx.responses.write_patience(request.command.value_bytes());
        let late = ctx.wait(op, ctx.patience(route.slot, usual));
        let (hops, zone) = (way.hops_to(to, ctx), route.zone.clone());
        let forward = Forward {
            asker,
            started,
            deadline,
            late,
            may_be_queued: ctx.is_strong(&request.key),
            to,
            life,
            own_life: ctx.identity.generation,
            hops,
            way: way.clone(),
            zone,
            request,
            needed,
        };
        ctx.fact(Fact::RequestForwarded);
        ctx.send(forward.to, forward.message(op, None, ctx));
        self.open.insert(op, forward);
        Ok(())
    }

    /// Resends an unanswered forwarded write in case a frame was lost. If the replica is not responding to other
    /// requests either, later writes go to other replicas. Returns a read that should not wait any longer.
    pub fn hurry(&mut self, op: OpId, ctx: &mut Context) -> Option<HandedBack> {
        let forward = self.open.get_mut(&op)?;
        let may_be_queued = core::mem::take(&mut forward.may_be_queued);
        if !may_be_queued {
            ctx.note_absent(forward.to, forward.started);
            if forward.is_optional(ctx) && ctx.now.mono < forward.deadline {
                ctx.end_op(op, forward.deadline);
                return Some(self.open.remove(&op)?.take_back(ctx.now.mono));
            }
        }
        if forward.is_overdue(ctx) {
            ctx.responses.lost_forwards.note_delay(forward.to, forward.started, ctx.now.mono);
        }
        // The recipient may be waiting for a replica that is down or overdue, and later requests may depend on it.
        let is_out = |&node: &NodeId| node != forward.to && !ctx.is_prompt(node);
        let is_needed = ctx.is_in_doubt(forward.to)
            && ctx.placement.is_some_and(|it| it.replicas(slot_of(&forward.request.key)).iter().any(is_out));
        if (may_be_queued || is_needed) && ctx.responses.probed(forward.to) < Some(forward.started) {
            choose::probe(forward.to, &forward.request.key, ctx);
        }
        let taken = self.durations.get(&forward.to).copied().unwrap_or_default();
        let is_queued = ctx.responses.writes.is_queued(forward.to, forward.started, ctx.now.mono)
            || forward.is_held_up_by_load(taken, ctx);
        if forward.may_resend(ctx) && !is_queued {
            ctx.fact(Fact::ForwardedAgain);
            ctx.resend(forward.to, forward.message(op, None, ctx));
        }
        forward.late = ctx.wait_again(op, ctx.now.mono.since(forward.started));
        None
    }

    /// Answers a replica that has asked whether this node is still waiting for a write.
    pub fn confirm(&self, op: OpId, node: NodeId, asked: ClockReading, ctx: &mut Context) {
        if let Some(forward) =
            self.open.get(&op).filter(|forward| forward.to == node && forward.may_resend(ctx))
        {
            ctx.fact(Fact::ForwardConfirmed);
            ctx.send(forward.to, forward.message(op, Some(asked), ctx));
        }
    }

    /// Handles the outcome reported by the replica. The outcome is `None` if the write was addressed to an earlier
    /// incarnation of the replica, because the current incarnation cannot tell whether the earlier one coordinated the
    /// write. Returns the write if the recipient has handed it back.
    pub fn on_forwarded(
        &mut self,
        op: OpId,
        node: NodeId,
        outcome: Option<Outcome>,
        ctx: &mut Context,
    ) -> Option<HandedBack> {
        if self.open.get(&op).is_none_or(|forward| forward.to != node) {
            ctx.fact(Fact::OutcomeLate);
            return None;
        }
        let forward = self.open.remove(&op)?;
        ctx.end_op(op, forward.deadline);
        ctx.end_wait(op, forward.late);
        if self.durations.insert(node, ctx.now.mono.since(forward.started)).is_none() {
            self.durations.retain(|&node, _| ctx.view.generation(node).is_some());
        }
        let has_failed = matches!(outcome, None | Some(Outcome::Rejected(_)));
        if has_failed && forward.is_optional(ctx) && ctx.now.mono < forward.deadline {
            return Some(forward.take_back(ctx.now.mono));
        }
        if let Some(Outcome::Rejected(why)) = outcome
            && let Some(way) = forward.way.clone().after_rejection(node, why, &forward.request.key, ctx)
        {
            return Some(forward.hand_back(way, ctx.now.mono));
        }
        // A replica may have passed the write on because it is overloaded itself. If other nodes counted the refusal
        // too, one hot key would make the whole cluster seem busy.
        let is_replica = ctx.placement.is_some_and(|it| it.owns(ctx.me(), slot_of(&forward.request.key)));
        let reply = if is_replica { answer } else { relay };
        reply(forward.asker, outcome.unwrap_or_else(|| forward.unknown()), ctx);
        None
    }

    /// Times out a forwarded write that the replica has not answered, and returns its key.
    pub fn expire(&mut self, op: OpId, ctx: &mut Context) -> Option<Bytes> {
        let forward = self.open.remove(&op)?;
        ctx.fact(Fact::ForwardExpired);
        note_timeout(forward.asker, forward.started, ctx);
        ctx.responses.writes.note_timeout(forward.to, forward.started, ctx.now.mono);
        if forward.is_overdue(ctx) {
            ctx.responses.lost_forwards.note_timeout(forward.to, forward.started, ctx.now.mono);
        }
        ctx.end_wait(op, forward.late);
        answer(forward.asker, forward.unknown(), ctx);
        Some(forward.request.key)
    }

    /// Abandons all forwarded writes on shutdown and returns an outcome for each waiting client.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        let open = core::mem::take(&mut self.open).into_iter();
        open.map(|(op, forward)| (op, forward.asker, forward.unknown()))
    }

    pub fn errand(&self, op: OpId) -> Option<Errand> {
        self.open.get(&op).map(|forward| Errand::Forward(forward.asker))
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::ClientTag;
    use crate::node::request::Command;
    use crate::node::testing::Bench;

    /// Forwards a write, and returns its operation and the message with its recipient.
    fn begin(bench: &mut Bench, forwards: &mut Forwards) -> (OpId, (NodeId, Message)) {
        let key = bench.key(false);
        bench.act(|_, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
            let request = Request {
                key: key.clone(),
                command: Command::Delete { context: None },
                options: Options::default(),
                id: None,
            };
            let asker = Asker::Client(ClientTag(1));
            forwards
                .begin(
                    asker,
                    &Way::default(),
                    &route,
                    request,
                    Consistency::default(),
                    Some(placement.replicas(route.slot)[0]),
                    ctx,
                )
                .expect("a replica is usable");
        });
        let sent = bench.sent();
        let [(_, Message::ForwardUntil(forwarding, _))] = sent.as_slice() else { panic!("{sent:?}") };
        (forwarding.op, sent[0].clone())
    }

    #[test]
    fn a_forwarded_write_is_resent_only_by_the_generation_that_first_sent_it() {
        let (mut bench, mut forwards) = (Bench::new(5), Forwards::default());
        let (op, sent) = begin(&mut bench, &mut forwards);
        bench.act(|_, ctx| forwards.hurry(op, ctx));
        assert_eq!(bench.sent(), core::slice::from_ref(&sent));
        bench.shared.identity.generation = Generation::nth(2);
        bench.act(|_, ctx| forwards.hurry(op, ctx));
        bench.act(|_, ctx| forwards.confirm(op, sent.0, ClockReading::of(Instant::ZERO), ctx));
        assert_eq!(bench.sent(), []);
    }

    #[test]
    fn a_busy_node_resends_a_write_only_once_it_is_much_slower_than_the_previous_one() {
        let is_resent = |(elapsed, waited)| {
            let (mut bench, mut forwards) = (Bench::new(5), Forwards::default());
            let (op, (to, _)) = begin(&mut bench, &mut forwards);
            bench.pass(Duration::from_millis(400));
            bench.act(|_, ctx| forwards.on_forwarded(op, to, None, ctx));
            let (op, _) = begin(&mut bench, &mut forwards);
            bench.pass(Duration::from_millis(elapsed));
            bench.act(|_, ctx| {
                ctx.waited = Duration::from_millis(waited);
                forwards.hurry(op, ctx)
            });
            bench.sent().iter().any(|(_, message)| matches!(message, Message::ForwardUntil(..)))
        };
        assert_eq!([(599, 75), (599, 74), (600, 500)].map(is_resent), [false, true, true]);
    }
}
