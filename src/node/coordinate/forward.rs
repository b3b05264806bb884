//! Forwards writes to their keys' replicas. A node that is itself a replica forwards a write if a local disk
//! problem prevents it from coordinating the write. It also forwards some writes to the key's first responsive replica:
//! increments and changes to registers. A node that cannot store a new layout forwards all requests, even reads.
//!
//! Each write is forwarded to only one replica. If no reply arrives, the node resends the write to that same replica.
//! If the write were also sent to a second replica, the first might still coordinate its own copy later, resurrecting a
//! value that had since been overwritten. Because there is no failover, the write's outcome is unknown if the chosen
//! replica does not reply in time. A replica remembers the forwarded writes it has received so that it can resend its
//! replies ([`arrivals`](crate::node::arrivals)), but this record does not survive a restart. Each forwarded write
//! therefore also carries the target replica's generation, so that a restarted replica does not coordinate the write
//! again.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::base::bytes::Bytes;
use crate::base::id::{Generation, NodeId, OpId, Zone};
use crate::base::limits::PerReplica;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::{Consistency, Options};
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer};
use crate::node::coordinate::route::{Route, write_demands};
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::{Outcome, Rejection, Request};
use crate::quorum::need::Knob;
use crate::ring::preference;
use crate::ring::token::slot_of;

/// How long writes avoid a replica that is cut off, in multiples of `suspect_after`. Afterwards, some writes may fail
/// again. Until then, this node and the others may choose different homes for a key.
const CUT_OFF_FOR: u64 = 4;

/// A write that this node has forwarded to another node for coordination.
#[derive(Clone, Debug, Hash)]
struct Forward {
    asker: Asker,
    started: Instant,
    deadline: Instant,
    /// The time at which to resend the write if no reply has arrived.
    late: Instant,
    /// The replica to which the write was forwarded. Replies from other nodes are ignored.
    to: NodeId,
    life: Generation,
    /// This node's generation when it first forwarded the write. If a later generation resent the write, the recipient
    /// would treat it as a new write.
    own_life: Generation,
    hops: u8,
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

    /// Returns whether the recipient has waited in vain for a quorum that this node could have reached without it.
    fn shows_cut_off(&self, outcome: &Outcome, ctx: &Context) -> bool {
        let lacks_answers = match *outcome {
            Outcome::Unknown { unmet: Knob::W, acks, needed, .. } => acks < needed,
            Outcome::Rejected(Rejection::Timeout { answers, needed, .. }) => answers < needed,
            _ => false,
        };
        let replicas =
            ctx.placement.map_or(&[][..], |placement| placement.replicas(slot_of(&self.request.key)));
        let others = replicas.iter().filter(|&&node| node != self.to);
        let reached =
            others.filter(|&&node| node == ctx.me() || ctx.responses.has_responded(node, self.started));
        // A client may have chosen a timeout that no coordinator can meet.
        let was_patient = ctx.now.mono.since(self.started) > ctx.responses.write_patience(0);
        self.request.command.is_write()
            && lacks_answers
            && was_patient
            && reached.count() >= usize::from(self.needed.1)
    }

    fn send(&self, op: OpId, ctx: &mut Context) {
        let (zone, request) = (self.zone.clone(), Box::new(self.request.clone()));
        ctx.send(self.to, Message::Forward { op, life: self.life, hops: self.hops, zone, request });
    }
}

/// The writes that this node has forwarded.
#[derive(Clone, Debug, Default, Hash)]
pub struct Forwards {
    open: BTreeMap<OpId, Forward>,
}

impl Forwards {
    /// Forwards a write to `to` or, if `to` is `None`, to the nearest responsive replica.
    #[expect(clippy::too_many_arguments, reason = "takes a request and its destination")]
    pub fn begin(
        &mut self,
        asker: Asker,
        hops: u8,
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
        let to = to.map_or_else(|| choose(route, &request.key, ctx), Ok)?;
        let life = ctx.view.generation(to).expect("a usable member has a known generation");
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        // The replica gets a shorter timeout, so that its reply can still arrive before this node's own deadline. The
        // replica's reply is more informative than a local timeout.
        request.options = Options::from(consistency);
        request.options.timeout = Some(consistency.timeout.saturating_mul(7).divided(8).max(Duration(1)));
        let op = ctx.begin_op(deadline);
        let late = ctx.wait(op, ctx.responses.write_patience(request.command.value_bytes()));
        let (hops, zone) = (hops + 1, route.zone.clone());
        let forward = Forward {
            asker,
            started,
            deadline,
            late,
            to,
            life,
            own_life: ctx.identity.generation,
            hops,
            zone,
            request,
            needed,
        };
        ctx.fact(Fact::RequestForwarded);
        forward.send(op, ctx);
        self.open.insert(op, forward);
        Ok(())
    }

    /// Resends an unanswered forwarded write in case a frame was lost. If the replica is not responding to other
    /// requests either, later writes go to other replicas.
    pub fn hurry(&mut self, op: OpId, ctx: &mut Context) {
        let Some(forward) = self.open.get_mut(&op) else { return };
        ctx.note_absent(forward.to, forward.started);
        let is_queued = ctx.responses.writes.is_queued(forward.to, forward.started, ctx.now.mono);
        if forward.own_life == ctx.identity.generation && !is_queued {
            ctx.fact(Fact::ForwardedAgain);
            forward.send(op, ctx);
        }
        forward.late = ctx.wait(op, ctx.now.mono.since(forward.started));
    }

    /// Handles the outcome reported by the replica. The outcome is `None` if the write was addressed to an earlier
    /// incarnation of the replica, because the current incarnation cannot tell whether the earlier one coordinated the
    /// write.
    pub fn on_forwarded(&mut self, op: OpId, node: NodeId, outcome: Option<Outcome>, ctx: &mut Context) {
        if self.open.get(&op).is_none_or(|forward| forward.to != node) {
            return ctx.fact(Fact::OutcomeLate);
        }
        let Some(forward) = self.open.remove(&op) else { return };
        ctx.end_op(op, forward.deadline);
        ctx.end_wait(op, forward.late);
        if outcome.as_ref().is_some_and(|outcome| forward.shows_cut_off(outcome, ctx)) {
            let until = ctx.now.mono + ctx.config.suspect_after.saturating_mul(CUT_OFF_FOR);
            ctx.responses.note_cut_off(node, until);
            ctx.fact(Fact::CoordinatorCutOff);
        }
        answer(forward.asker, outcome.unwrap_or_else(|| forward.unknown()), ctx);
    }

    /// Times out a forwarded write that the replica has not answered.
    pub fn expire(&mut self, op: OpId, ctx: &mut Context) {
        let Some(forward) = self.open.remove(&op) else { return };
        ctx.fact(Fact::ForwardExpired);
        ctx.clients.note_timeout();
        ctx.end_wait(op, forward.late);
        answer(forward.asker, forward.unknown(), ctx);
    }

    /// Abandons all forwarded writes on shutdown and returns an outcome for each waiting client.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        let open = core::mem::take(&mut self.open).into_iter();
        open.map(|(op, forward)| (op, forward.asker, forward.unknown()))
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

/// Returns the first replica, in preference order, that has not gone silent. If all have gone silent, falls back to the
/// first replica that is due for a retry or, failing that, the first usable one. Replicas that lag or are cut off come
/// last.
fn choose(route: &Route, key: &Bytes, ctx: &mut Context) -> Result<NodeId, Rejection> {
    let order = preference::order(route.placement, route.slot, ctx.me(), route.zone, |node| ctx.usable(node));
    // Usable replicas that have only just been assigned the slot are ranked last, because they would only forward the
    // write again.
    let others = order.iter().copied().filter(|&node| node != ctx.me() && ctx.usable(node));
    let mut usable: PerReplica<NodeId> = others.collect();
    let first = usable.first().copied();
    usable.sort_by_key(|&node| {
        let is_cut_off = ctx.responses.is_cut_off(node, ctx.now.mono);
        (is_cut_off, route.placement.gains(node, route.slot), ctx.responses.lag(node, ctx.now.mono))
    });
    ctx.out.facts.extend((usable.first().copied() != first).then_some(Fact::LaggingAvoided));
    let none = Rejection::Unavailable { knob: Knob::W, usable: 0, needed: 1 };
    let &nearest = usable.first().ok_or(none)?;
    let responding = usable.iter().copied().find(|&node| ctx.responds(node)).unwrap_or(nearest);
    let chosen = first_without_doubt(&usable, key, ctx).unwrap_or(responding);
    ctx.out.facts.extend((chosen != nearest).then_some(Fact::SilentAvoided));
    Ok(chosen)
}

/// Returns the first usable node, skipping any that went silent and have not responded since. Most requests can safely
/// double as probes, because they also go to other nodes. A forwarded write has only one recipient, so a silent node is
/// instead probed with a `Fetch`, whose reply is ignored.
pub fn first_without_doubt(nodes: &[NodeId], key: &Bytes, ctx: &mut Context) -> Option<NodeId> {
    for &node in nodes {
        if ctx.usable(node) && !ctx.is_in_doubt(node) {
            return Some(node);
        }
        if ctx.responds(node) {
            ctx.note_absent(node, ctx.now.mono);
            let op = ctx.begin_question();
            ctx.send(node, Message::Fetch { op, key: key.clone(), digest: true });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::ClientTag;
    use crate::base::time::Duration;
    use crate::node::request::Command;
    use crate::node::testing::Bench;

    #[test]
    fn a_forwarded_write_is_resent_only_by_the_generation_that_first_sent_it() {
        let (mut bench, mut forwards) = (Bench::new(5), Forwards::default());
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
                .begin(asker, 0, &route, request, Consistency::default(), None, ctx)
                .expect("a replica is usable");
        });
        let sent = bench.sent();
        let [(_, Message::Forward { op, .. })] = sent.as_slice() else { panic!("{sent:?}") };
        bench.act(|_, ctx| forwards.hurry(*op, ctx));
        assert_eq!(bench.sent(), sent);
        bench.shared.identity.generation = Generation::nth(2);
        bench.act(|_, ctx| forwards.hurry(*op, ctx));
        assert_eq!(bench.sent(), []);
    }

    fn recipient(bench: &mut Bench, key: &Bytes) -> NodeId {
        bench.act(|_, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(key), zone: &Zone("z".into()) };
            choose(&route, key, ctx).expect("a replica is usable")
        })
    }

    #[test]
    fn a_write_is_not_forwarded_to_a_lagging_replica() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let (nearest, started) = (recipient(&mut bench, &key), bench.now.mono);
        (0..100).for_each(|_| bench.shared.responses.writes.note(nearest, started, started));
        assert_eq!(recipient(&mut bench, &key), nearest);
        bench.pass(Duration::from_secs(1));
        bench.shared.responses.writes.note(nearest, started, bench.now.mono);
        assert_ne!(recipient(&mut bench, &key), nearest);
        assert!(bench.out.facts.contains(&Fact::LaggingAvoided));
    }

    /// If forwarded writes served as probes, a write would be lost whenever the probed node had just died.
    #[test]
    fn a_forwarded_write_is_never_the_first_request_to_a_node_that_was_silent() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let choose = |bench: &mut Bench| recipient(bench, &key);
        let nearest = choose(&mut bench);
        bench.act(|_, ctx| ctx.note_closed(nearest));
        let second = choose(&mut bench);
        assert!(second != nearest && bench.sent().is_empty());

        bench.pass(bench.shared.config.suspect_after);
        assert_eq!(choose(&mut bench), second);
        let sent = bench.sent();
        assert!(matches!(sent[..], [(node, Message::Fetch { digest: true, .. })] if node == nearest));
        assert!(choose(&mut bench) == second && bench.sent().is_empty(), "only one probe should be sent");
        bench.shared.responses.heard(nearest, Generation::nth(1), bench.now.mono);
        assert_eq!(choose(&mut bench), nearest);
    }
}
