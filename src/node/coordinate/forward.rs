//! Forwards writes to replicas of their keys. A node that is itself a replica of the key forwards a write only if the
//! state of its own disk prevents it from coordinating the write.
//!
//! Each write is forwarded to only one replica. If no reply arrives, the node sends the message (the *forward*) again,
//! but only to the same replica. If the node also sent the write to a second replica, the first replica might still
//! coordinate its own copy later. This copy could bring back a value that had been replaced in the meantime. For this
//! reason, if the chosen replica does not reply in time, the outcome of the write is unknown. A replica remembers the
//! forwards that it has received, so that it can repeat its replies ([`arrivals`](crate::node::arrivals)). But it
//! forgets these forwards when it stops. Each forward therefore also contains the generation of the replica that it is
//! meant for, so that a restarted replica does not coordinate the write again.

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

/// A write that this node has forwarded, and that another node coordinates.
#[derive(Clone, Debug, Hash)]
struct Forward {
    asker: Asker,
    started: Instant,
    deadline: Instant,
    /// The time at which the write is forwarded again if no reply has arrived by then.
    late: Instant,
    /// The replica to which the write was forwarded. Replies from other nodes are ignored.
    to: NodeId,
    life: Generation,
    /// The generation of this node when it first forwarded the write. If a later generation forwarded the write again,
    /// the recipient would treat it as a different write.
    own_life: Generation,
    hops: u8,
    zone: Zone,
    request: Request,
    needed: (Knob, u8),
}

impl Forward {
    fn unknown(&self) -> Outcome {
        let (unmet, needed) = self.needed;
        Outcome::Unknown { acks: 0, needed, unmet, write: None }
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
    /// Forwards a write to `to` or, if `to` is `None`, to the nearest replica that responds.
    #[expect(clippy::too_many_arguments, reason = "a request and its destination")]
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
        let demands = write_demands(route, &consistency, ctx)?;
        let needed = demands.first().map(|demand| (demand.knob, demand.need.count()));
        let needed = needed.expect("W is always at least 1");
        let to = to.map_or_else(|| choose(route, &request.key, ctx), Ok)?;
        let life = ctx.view.generation(to).expect("a usable member is known");
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        // The replica gets a shorter timeout, so that its reply can still arrive before this node's own deadline. That
        // reply contains more information than an error from this node.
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

    /// Forwards a write again if the replica has not replied, because frames may get lost. If the replica does not
    /// respond to any other request either, later writes go to other replicas.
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

    /// Handles the outcome that the replica reports. The outcome is `None` if the forward was meant for an earlier life
    /// of the replica. In that case, the replica does not know whether the earlier life coordinated the write.
    pub fn on_forwarded(&mut self, op: OpId, node: NodeId, outcome: Option<Outcome>, ctx: &mut Context) {
        if self.open.get(&op).is_none_or(|forward| forward.to != node) {
            return ctx.fact(Fact::OutcomeLate);
        }
        let Some(forward) = self.open.remove(&op) else { return };
        ctx.end_op(op, forward.deadline);
        ctx.end_wait(op, forward.late);
        answer(forward.asker, outcome.unwrap_or_else(|| forward.unknown()), ctx);
    }

    /// Ends a forwarded write to which the replica has not replied in time.
    pub fn expire(&mut self, op: OpId, ctx: &mut Context) {
        let Some(forward) = self.open.remove(&op) else { return };
        ctx.fact(Fact::ForwardExpired);
        ctx.clients.note_timeout();
        ctx.end_wait(op, forward.late);
        answer(forward.asker, forward.unknown(), ctx);
    }

    /// Ends every forwarded write because the node is stopping, and returns an outcome for each client that is still
    /// waiting.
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

/// Returns the first replica, in order of preference, that is not in doubt. If all replicas are in doubt, returns the
/// first replica that responds or, if no replica responds, the first usable replica. Replicas that lag come after those
/// that keep up.
fn choose(route: &Route, key: &Bytes, ctx: &mut Context) -> Result<NodeId, Rejection> {
    let order = preference::order(route.placement, route.slot, ctx.me(), route.zone, |node| ctx.usable(node));
    // In this order, the replicas that have just gained the slot come last among the usable replicas, because they
    // would only forward the write again.
    let others = order.iter().copied().filter(|&node| node != ctx.me() && ctx.usable(node));
    let mut usable: PerReplica<NodeId> = others.collect();
    let first = usable.first().copied();
    usable.sort_by_key(|&node| {
        (route.placement.gains(node, route.slot), ctx.responses.lag(node, ctx.now.mono))
    });
    ctx.out.facts.extend((usable.first().copied() != first).then_some(Fact::LaggingAvoided));
    let none = Rejection::Unavailable { knob: Knob::W, usable: 0, needed: 1 };
    let &nearest = usable.first().ok_or(none)?;
    let responding = usable.iter().copied().find(|&node| ctx.responds(node)).unwrap_or(nearest);
    let chosen = first_without_doubt(&usable, key, ctx).unwrap_or(responding);
    ctx.out.facts.extend((chosen != nearest).then_some(Fact::SilentAvoided));
    Ok(chosen)
}

/// Returns the first usable node that is not in doubt. A node that was silent is in doubt until it responds again. Most
/// requests can test such a node, because they also go to other nodes. A forward goes to only one node, so a `Fetch`,
/// whose reply is ignored, tests the node instead.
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
    use crate::node::request::Command;
    use crate::node::testing::Bench;
    use crate::ring::token::slot_of;

    #[test]
    fn a_forward_is_sent_again_only_by_the_generation_that_sent_it_first() {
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

    /// Without this rule, a write would be lost if it were the first request to a node that had just died.
    #[test]
    fn a_forward_is_never_the_first_request_to_a_node_that_was_silent() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let choose = |bench: &mut Bench| {
            bench.act(|_, ctx| {
                let placement = ctx.placement.expect("the cluster has formed");
                let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
                choose(&route, &key, ctx).expect("a replica is usable")
            })
        };
        let nearest = choose(&mut bench);
        bench.act(|_, ctx| ctx.note_closed(nearest));
        let second = choose(&mut bench);
        assert!(second != nearest && bench.sent().is_empty());

        bench.pass(bench.shared.config.suspect_after);
        assert_eq!(choose(&mut bench), second);
        let sent = bench.sent();
        assert!(matches!(sent[..], [(node, Message::Fetch { digest: true, .. })] if node == nearest));
        assert!(choose(&mut bench) == second && bench.sent().is_empty(), "one test at a time is enough");
        bench.shared.responses.heard(nearest, Generation::nth(1), bench.now.mono);
        assert_eq!(choose(&mut bench), nearest);
    }
}
