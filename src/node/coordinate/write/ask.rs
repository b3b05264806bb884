//! After a crash, this node queries a key's other replicas before it first writes to that key. The crash may have
//! destroyed some of the node's own writes. A new write's clock would cover those lost writes, causing the other
//! replicas to discard their copies ([`numbering`](crate::node::replica::numbering)).
//!
//! All other replicas must answer. After an ordinary crash, answers from a majority would cover every acknowledged
//! write. However, the disk may instead have been restored from a copy taken while the node was running. Such a copy is
//! indistinguishable from a disk after a crash, and the missing writes may exist on only one other replica, or
//! only in a hint. The query therefore also goes to the nodes that are known to keep hints for the key's replicas.
//!
//! The same query precedes a write whose effect depends on an expiry time that this node may have missed, and a
//! write whose context is too long to be taken on trust.
//!
//! An edit builds on the coordinator's copy, which may lack an acknowledged write. Where that matters, the coordinator
//! first [catches up](must_catch_up). Such a query ends as soon as the answers form a write quorum.

use alloc::vec::Vec;

use crate::base::id::{NodeId, OpId, Zone};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::coordinate::route::Route;
use crate::node::coordinate::seats::{Inquiry, Reach, is_worth_waiting_for, vicinity};
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::message::{Held, Message};
use crate::node::replica::Replica;
use crate::node::replica::numbering::Certainty;
use crate::node::request::{Command, Expiry, Rejection, Request};
use crate::quorum::need::{Demand, Knob, Mask, Replicas, Shortfall, shortfall};
use crate::quorum::tally::Level;
use crate::ring::layout::LayoutId;
use crate::ring::preference::Vicinity;
use crate::ring::token::slot_of;

/// A parked edit is overdue after its timeout divided by this number, because the writes ahead of it may be stuck.
const PARKED_SHARE: u64 = 4;
/// A write that a stale copy would spoil waits for a majority for its timeout divided by this number.
pub const DOUBT_SHARE: u64 = 4;

/// A write that is waiting for answers from the other replicas, or is parked.
#[derive(Clone, Debug, Hash)]
pub struct Question {
    pub op: OpId,
    pub asker: Asker,
    pub request: Request,
    pub consistency: Consistency,
    /// The zone of the node that the client contacted.
    pub zone: Zone,
    /// The newest layout when the query was sent.
    layout: LayoutId,
    pub started: Instant,
    pub deadline: Instant,
    late: Instant,
    /// The nodes that have not answered yet.
    waits_for: Vec<NodeId>,
    /// Whether the query went to every other replica and every answer so far has been merged.
    is_complete: bool,
    /// The other replicas whose copies have been merged.
    copies: Vec<NodeId>,
    /// The highest floor of a replica that has nothing for the key. A merge does not store such an answer.
    floor: u32,
    /// The progress of a query that only needs to catch up.
    quorum: Option<Quorum>,
    pub is_parked: bool,
    /// For a parked edit, another edit's query that has made this node catch up as far as this edit requires.
    pub informed_by: Option<OpId>,
}

/// The replicas whose copies this node has merged, including itself, and the condition that they must meet.
#[derive(Clone, Debug, Hash)]
pub struct Quorum {
    replicas: Replicas,
    demand: Demand,
    merged: Mask,
    /// A node that has reported a [twin](super::twins). The query waits for its answer too.
    reporter: Option<NodeId>,
}

impl Quorum {
    fn shortfall(&self) -> Option<Shortfall> {
        shortfall(core::slice::from_ref(&self.demand), |_| self.merged)
    }
}

/// How a query has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learned {
    /// How certain this node now is of its own earlier writes to the key, and the series below which all writes to
    /// the key are known to have been deleted.
    Own(Certainty, u32),
    /// The layout has changed or the write was parked, so it has to start over.
    Moved,
    /// This node has caught up as far as the request requires, by means of this query.
    Latest(OpId),
    /// Too few replicas have answered for a strict request.
    TooLittle(Rejection),
}

/// Returns the quorum whose copies this node must merge before it coordinates a client's write, if there is one.
pub fn must_catch_up(
    command: &Command,
    route: &Route,
    consistency: &Consistency,
    ctx: &Context,
) -> Option<Quorum> {
    if !wants_other_copies(command, route, consistency, ctx) {
        return None;
    }
    let quorum = write_quorum(route, consistency, ctx)?;
    let needs_replicas = quorum.shortfall().is_some();
    // Even if this node's copy is a quorum, a stand-in may have acknowledged a write in its place.
    let needs_hints = || consistency.sloppy && command.needs_latest() && is_behind(command, route, ctx);
    (needs_replicas || needs_hints()).then_some(quorum)
}

/// Returns whether the other copies of the key are worth a round trip before `command`.
///
/// A strict write that builds on the stored data always wants them, so that its effect and its reply are the same as on
/// a single copy. A sloppy write saves the round trip, unless a stale copy would leave a removal or a new expiry time
/// without effect, or this node knows that it has missed writes.
fn wants_other_copies(command: &Command, route: &Route, consistency: &Consistency, ctx: &Context) -> bool {
    let is_strict = !consistency.sloppy;
    // A usable replica counts even if it has been silent for a moment, because it may well acknowledge the removal.
    let may_miss_its_effect = || command.needs_latest() && has_usable_peer(route, ctx);
    match command {
        Command::Edit { .. } => is_strict || may_miss_its_effect() || is_behind(command, route, ctx),
        Command::Delete { context: None } => is_strict || is_behind(command, route, ctx),
        // A sloppy put asks for the expiry time in a separate query (`depends_on_lifetime`).
        Command::Put { expiry: Expiry::Keep, .. } => is_strict,
        _ => false,
    }
}

/// Returns whether this node knows that it has missed writes, and can ask another node for them.
fn is_behind(command: &Command, route: &Route, ctx: &Context) -> bool {
    ctx.awaits_hints(ctx.me()) && can_ask(command, route, ctx)
}

/// Returns whether another replica of the key is usable, although it may be silent.
fn has_usable_peer(route: &Route, ctx: &Context) -> bool {
    route.placement.replicas(route.slot).iter().any(|&node| node != ctx.me() && ctx.usable(node))
}

/// Returns whether another replica responds or, if no other replica is usable, a node that keeps hints does. Replicas
/// that are usable but silent would delay the query, so only a [fragile](is_fragile) write waits for them.
fn can_ask(command: &Command, route: &Route, ctx: &Context) -> bool {
    let reach = if command.needs_latest() { Reach::Patient } else { Reach::Responsive };
    let inquiry = Inquiry { reach, vicinity: Vicinity::ANYWHERE, doubted: None };
    route.placement.replicas(route.slot).iter().any(|&node| node != ctx.me() && ctx.responds(node))
        || !has_usable_peer(route, ctx) && !inquiry.keepers(route.placement, route.slot, ctx).is_empty()
}

/// Like [`must_catch_up`], but a [fragile](is_fragile) write also catches up if a replica has been silent for a
/// moment. That replica may well acknowledge the write, and the others may be unable to answer.
pub fn first_quorum(
    request: &Request,
    route: &Route,
    consistency: &Consistency,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Option<Quorum> {
    if let quorum @ Some(_) = must_catch_up(&request.command, route, consistency, ctx) {
        return quorum;
    }
    let is_silent = |&node: &NodeId| !ctx.responds(node) && ctx.usable(node);
    // If this node's copy meets W, the client has chosen speed, so the write waits only if no other replica responds.
    let needs_others = || write_quorum(route, consistency, ctx).is_some_and(|it| it.shortfall().is_some());
    let must = consistency.sloppy
        && route.placement.replicas(route.slot).iter().any(is_silent)
        && (certainty(route, ctx) == Certainty::Alone || needs_others())
        && is_fragile(request, replica, ctx);
    // The write that this node has missed may have had a higher W.
    must.then(|| majority(route, consistency, ctx))?
}

/// Returns the quorum for a query that needs a majority of the copies, whatever the write's own W.
fn majority(route: &Route, consistency: &Consistency, ctx: &Context) -> Option<Quorum> {
    write_quorum(route, &Consistency { w: Level::Quorum, ..*consistency }, ctx)
}

/// Returns the quorum for a query that also needs the copy of `reporter`.
pub fn majority_with(
    reporter: NodeId,
    route: &Route,
    consistency: &Consistency,
    ctx: &Context,
) -> Option<Quorum> {
    let reporter = Some(reporter).filter(|&node| node != ctx.me());
    Some(Quorum { reporter, ..majority(route, consistency, ctx)? })
}

/// Returns whether a stale copy would spoil the write for good. That includes an edit that would discard expired data,
/// because the other replicas may know that the key's lifetime has been extended.
fn is_fragile(request: &Request, replica: &mut Replica, ctx: &mut Context) -> bool {
    let now = ctx.now.wall;
    request.command.needs_latest()
        || matches!(request.command, Command::Edit { .. })
            && replica.store.look_at(&request.key, ctx.disk, |held| held.has_expired_data(now)) == Ok(true)
}

/// Returns the copies that a write quorum needs. This node's own copy may be enough.
fn write_quorum(route: &Route, consistency: &Consistency, ctx: &Context) -> Option<Quorum> {
    let replicas = route.replicas();
    // A majority overlaps any larger quorum, and a replica that is rebuilding its disk stores writes but answers no
    // queries.
    let is_majority = consistency.w.is_majority(route.placement.layout().n);
    let need = replicas.need(if is_majority { Level::Quorum } else { consistency.w }).ok()?;
    let merged = replicas.mask(|node| node == ctx.me());
    Some(Quorum { replicas, demand: Demand { knob: Knob::W, need }, merged, reporter: None })
}

impl Question {
    /// Starts the timers of a write that waits for no node yet.
    fn begin(
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        patience: Duration,
        ctx: &mut Context,
    ) -> Question {
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        let op = ctx.begin_op(deadline);
        Question {
            op,
            asker,
            request: request.clone(),
            consistency: *consistency,
            zone: route.zone.clone(),
            layout: route.placement.id(),
            started,
            deadline,
            late: ctx.wait(op, patience),
            waits_for: Vec::new(),
            is_complete: false,
            copies: Vec::new(),
            floor: 0,
            quorum: None,
            is_parked: false,
            informed_by: None,
        }
    }

    fn learned(&self) -> Learned {
        if self.is_parked {
            return self.informed_by.map_or(Learned::Moved, Learned::Latest);
        }
        let Some(quorum) = &self.quorum else {
            let is_certain = self.is_complete && self.waits_for.is_empty();
            return Learned::Own(if is_certain { Certainty::Asked } else { Certainty::Alone }, self.floor);
        };
        match quorum.shortfall().filter(|_| !self.consistency.sloppy) {
            None => Learned::Latest(self.op),
            Some(short) if self.waits_for.is_empty() => Learned::TooLittle(Rejection::unavailable(short)),
            Some(short) => Learned::TooLittle(Rejection::timeout(short)),
        }
    }

    /// Returns whether the query has to start over. Replicas do not answer a query from an outdated layout, so giving
    /// up on them would leave the write with a stale copy. The end of a change can also outdate the quorum.
    fn has_moved(&self, ctx: &Context) -> bool {
        let Some(placement) = ctx.placement.filter(|_| !self.is_parked) else { return false };
        let route = Route { placement, slot: slot_of(&self.request.key), zone: &self.zone };
        placement.id() != self.layout
            || self.quorum.as_ref().is_some_and(|it| it.replicas != route.replicas())
    }

    /// Returns whether it is too early to give up, because a [fragile](is_fragile) write has seen only a minority of
    /// the copies, or lacks a node's hints. The late replicas would go on to acknowledge it. Nodes that have stopped or
    /// have long been silent get no extra time, or every such write would stall. The reporter of a twin gets the same
    /// time.
    fn doubts_copy(&self, replica: &mut Replica, ctx: &mut Context) -> bool {
        let slot = slot_of(&self.request.key);
        // During a layout change, each set of replicas needs its own majority: a new replica may have nothing yet.
        let lacks_copies = ctx.placement.is_some_and(|placement| {
            let replicas = Route { placement, slot, zone: &self.zone }.replicas();
            !replicas.is_majority(replicas.mask(|node| node == ctx.me() || self.copies.contains(&node)), 0)
        });
        let is_needed = |node| lacks_copies && ctx.may_respond(node) || is_worth_waiting_for(node, slot, ctx);
        ctx.now.mono.since(self.started) < self.consistency.timeout.divided(DOUBT_SHARE)
            && (self.missing_reporter().is_some_and(|node| ctx.may_respond(node))
                || self.waits_for.iter().copied().any(is_needed) && is_fragile(&self.request, replica, ctx))
    }

    /// Returns the node that has reported a twin, if it has not answered yet.
    fn missing_reporter(&self) -> Option<NodeId> {
        self.quorum.as_ref()?.reporter.filter(|node| self.waits_for.contains(node))
    }

    /// Returns whether further answers are unnecessary. A query always waits for the nodes that keep hints.
    fn is_answered(&self) -> bool {
        let is_met = |quorum: &Quorum| {
            quorum.shortfall().is_none()
                && self.missing_reporter().is_none()
                && self.waits_for.iter().all(|node| quorum.replicas.nodes().contains(node))
        };
        self.waits_for.is_empty() || self.quorum.as_ref().is_some_and(is_met)
    }
}

/// Returns how certain this node is of its own earlier writes to a key, without querying any replica.
pub fn certainty(route: &Route, ctx: &Context) -> Certainty {
    let others = route.placement.replicas(route.slot).iter().filter(|&&node| node != ctx.me());
    match (others.clone().count(), others.filter(|&&node| ctx.responds(node)).count()) {
        // This node is the only replica, so no other node can have more information about the key.
        (0, _) => Certainty::Asked,
        (_, 0) => Certainty::Alone,
        (others, responding) if responding < others => Certainty::Partial,
        _ => Certainty::Stored,
    }
}

/// Returns how far the choice of an actor can rely on `certainty`. A replica that has just restarted may have passed on
/// a lost write of this node, and then lost it too. No answer shows that write, and yet the other `replicas` accept the
/// frame until they hear of the restart. If this run `has_spare` writes in the key, another query would change nothing.
pub fn about_own_writes(
    certainty: Certainty,
    has_spare: bool,
    replicas: &[NodeId],
    ctx: &Context,
) -> Certainty {
    let may_relay = |&node: &NodeId| node != ctx.me() && ctx.responses.is_unannounced(node, ctx.now.mono);
    let has_asked = certainty == Certainty::Asked || has_spare;
    if has_asked && replicas.iter().any(may_relay) { Certainty::Alone } else { certainty }
}

/// The writes that are waiting for answers, indexed by the query's operation ID.
#[derive(Clone, Debug, Default, Hash)]
pub struct Questions(SortedMap<OpId, Question>);

impl Questions {
    /// Queries a key's responsive replicas and the nodes that keep hints for any of the key's replicas. A query for a
    /// `quorum` also goes to the replicas that have been silent, because the others may be unable to answer.
    pub fn ask(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        quorum: Option<Quorum>,
        ctx: &mut Context,
    ) -> OpId {
        let replicas = route.placement.replicas(route.slot).iter().copied();
        let is_complete = replicas.clone().all(|node| ctx.responds(node));
        let is_strict = quorum.is_some() && !consistency.sloppy;
        let reach = match quorum {
            None => Reach::Responsive,
            Some(_) if request.command.needs_latest() => Reach::Patient,
            Some(_) => Reach::Prompt,
        };
        let inquiry = Inquiry { reach, vicinity: vicinity(consistency.w, route.zone), doubted: None };
        let mut waits_for =
            if is_strict { Vec::new() } else { inquiry.keepers(route.placement, route.slot, ctx) };
        waits_for.splice(..0, replicas);
        let reporter = quorum.as_ref().and_then(|quorum| quorum.reporter);
        waits_for.extend(reporter.filter(|node| !waits_for.contains(node)));
        waits_for.retain(|&node| {
            node != ctx.me() && (is_strict || ctx.responds(node) || quorum.is_some() && ctx.usable(node))
        });
        let patience = ctx.patience(route.slot, ctx.responses.read_patience());
        let question = Question::begin(asker, route, request, consistency, patience, ctx);
        let op = question.op;
        ctx.fact(if quorum.is_some() { Fact::CaughtUp } else { Fact::OwnWritesAsked });
        for &node in &waits_for {
            ctx.send(node, Message::Fetch { op, key: request.key.clone(), digest: false });
        }
        self.0.insert(op, Question { waits_for, is_complete, quorum, ..question });
        op
    }

    /// Makes an edit wait for its [group](super::group), as a query that asks no node.
    pub fn park(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        ctx: &mut Context,
    ) -> OpId {
        let patience = consistency.timeout.divided(PARKED_SHARE);
        let question = Question::begin(asker, route, request, consistency, patience, ctx);
        let op = question.op;
        self.0.insert(op, Question { is_parked: true, ..question });
        op
    }

    /// Records that a parked edit needs no query of its own, because `query` has been answered.
    pub fn inform(&mut self, op: OpId, query: OpId) {
        self.0.get_mut(&op).into_iter().for_each(|question| question.informed_by = Some(query));
    }

    /// Lets a parked edit proceed after `delay`.
    pub fn wake(&mut self, op: OpId, delay: Duration, ctx: &mut Context) {
        if let Some(question) = self.0.get_mut(&op) {
            ctx.end_wait(op, question.late);
            question.late = ctx.wait(op, delay);
        }
    }

    pub fn get(&self, op: OpId) -> Option<&Question> {
        self.0.get(&op)
    }

    pub fn errand(&self, op: OpId) -> Option<Errand> {
        self.0.get(&op).map(|question| Errand::Query(question.asker))
    }

    /// Returns whether `op` is a query that is still outstanding.
    pub fn has(&self, op: OpId) -> bool {
        self.0.contains_key(&op)
    }

    /// Returns whether a write to `key` is waiting for answers.
    pub fn is_about(&self, key: &[u8]) -> bool {
        self.0.values().any(|question| !question.is_parked && question.request.key[..] == *key)
    }

    /// Merges the data or hints from a node. Once enough answers have arrived, returns the write.
    pub fn on_fetched(
        &mut self,
        op: OpId,
        node: NodeId,
        held: &Held,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<(Question, Learned)> {
        let question = self.0.get_mut(&op)?;
        let at = question.waits_for.iter().position(|&asked| asked == node)?;
        ctx.responses.reads.note(node, question.started, ctx.now.mono);
        // The answer confirms that the replica knows of no later incarnation of this node; otherwise, the replica would
        // have ignored the request.
        replica.numbering.confirm(node);
        // A replica that replies with hints has a different layout and has not read its own copy of the key.
        let is_replica =
            ctx.placement.is_some_and(|placement| placement.owns(node, slot_of(&question.request.key)));
        let is_unaware = is_replica && matches!(held, Held::Hints(_));
        if is_unaware {
            ctx.ask_whether_change_ended(node);
        }
        // The quorum may need that replica, so it is asked again once it has had time to learn the layout.
        if !is_unaware || question.quorum.is_none() {
            question.waits_for.remove(at);
        }
        let is_merged = match held {
            _ if is_unaware => false,
            Held::Siblings(held) | Held::Hints(held) => {
                replica.merge(&question.request.key, held, ctx).is_ok()
            }
            Held::Digest(_) | Held::Refused => false,
        };
        question.is_complete &= is_merged;
        let is_copy = is_merged && matches!(held, Held::Siblings(_));
        question.copies.extend(is_copy.then_some(node));
        if let Held::Siblings(held) = held
            && held.is_empty()
        {
            question.floor = question.floor.max(held.clock().floor());
        }
        if let Some(quorum) = question.quorum.as_mut().filter(|_| is_copy) {
            quorum.merged |= quorum.replicas.mask(|replica| replica == node);
        }
        if question.is_answered() { self.end(op, ctx) } else { None }
    }

    /// Handles a query that some nodes have not answered within the usual time. If the write cannot proceed without
    /// their answers, asks them again. Otherwise, gives up on them.
    pub fn hurry(
        &mut self,
        op: OpId,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<(Question, Learned)> {
        let question = self.0.get_mut(&op)?;
        if question.has_moved(ctx) {
            ctx.fact(Fact::RequestMoved);
            return self.end(op, ctx).map(|(question, _)| (question, Learned::Moved));
        }
        if !matches!(question.learned(), Learned::TooLittle(_)) && !question.doubts_copy(replica, ctx) {
            return self.give_up(op, ctx);
        }
        for &node in &question.waits_for {
            ctx.resend(node, Message::Fetch { op, key: question.request.key.clone(), digest: false });
        }
        question.late = ctx.wait_again(op, ctx.now.mono.since(question.started));
        None
    }

    /// Makes each query that has to start over [hurry](Questions::hurry) at once.
    pub fn relocate(&mut self, ctx: &mut Context) {
        for (&op, question) in &mut self.0 {
            if question.has_moved(ctx) {
                ctx.end_wait(op, question.late);
                question.late = ctx.wait(op, Duration::ZERO);
            }
        }
    }

    /// Gives up on a query that some replicas have not answered in time.
    pub fn give_up(&mut self, op: OpId, ctx: &mut Context) -> Option<(Question, Learned)> {
        let question = self.0.get(&op)?;
        let started = question.started;
        for &node in &question.waits_for {
            ctx.note_absent(node, started);
        }
        self.end(op, ctx)
    }

    pub fn end(&mut self, op: OpId, ctx: &mut Context) -> Option<(Question, Learned)> {
        let question = self.0.remove(&op)?;
        ctx.end_op(op, question.deadline);
        ctx.end_wait(op, question.late);
        let learned = question.learned();
        Some((question, learned))
    }

    /// Discards all outstanding queries on shutdown. None of the waiting writes has been applied.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker)> {
        core::mem::take(&mut self.0).into_iter().map(|(op, question)| (op, question.asker))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::ClientTag;
    use crate::node::request::Options;
    use crate::node::testing::{Bench, written};
    use crate::ring::token::slot_of;
    use alloc::sync::Arc;

    /// Asks the other replicas about a key before a write. Returns the bench, the outstanding queries, the operation,
    /// the key, and the other replicas.
    fn asked() -> (Bench, Questions, OpId, Bytes, [NodeId; 2]) {
        let (mut bench, mut questions) = (Bench::new(5), Questions::default());
        let key = bench.key(true);
        let others: [NodeId; 2] = bench.others(&key).try_into().expect("three replicas");
        let command = Command::put(Bytes::from("new"), None);
        let request = Request { key: key.clone(), command, options: Options::default(), id: None };
        bench.act(|_, ctx| {
            let (zone, placement) = (Zone("z".into()), ctx.placement.expect("the cluster has formed"));
            let route = Route { placement, slot: slot_of(&key), zone: &zone };
            questions.ask(Asker::Client(ClientTag(1)), &route, &request, &Consistency::default(), None, ctx);
        });
        let sent = bench.sent();
        assert_eq!(sent.iter().map(|sent| sent.0).collect::<alloc::vec::Vec<_>>(), others);
        let Message::Fetch { op, digest: false, .. } = sent[0].1 else { panic!("{sent:?}") };
        (bench, questions, op, key, others)
    }

    #[test]
    fn the_answers_from_all_other_replicas_are_merged() {
        let (mut bench, mut questions, op, key, [first, second]) = asked();
        let held = Held::Siblings(Arc::new(written("own write that was lost")));
        bench.act(|replica, ctx| {
            for (node, why) in [
                (NodeId(77), "only replicas should count"),
                (first, "one answer should still be missing"),
                (first, "each replica should count only once"),
            ] {
                assert!(questions.on_fetched(op, node, &held, replica, ctx).is_none(), "{why}");
            }
            assert!(questions.has(op));
            let (question, certainty) =
                questions.on_fetched(op, second, &held, replica, ctx).expect("all have answered");
            assert_eq!((question.request.key, certainty), (key.clone(), Learned::Own(Certainty::Asked, 0)));
            assert!(!questions.has(op));
            let stored = replica.store.load(&key, ctx.disk).expect("readable");
            assert_eq!(stored, written("own write that was lost"));
        });
        assert_eq!(bench.out.facts, [Fact::OwnWritesAsked]);
    }

    #[test]
    fn the_coordinator_proceeds_alone_if_a_replica_does_not_answer() {
        let (mut bench, mut questions, op, _, [first, second]) = asked();
        let mut answer = |node, held: Held| {
            bench.act(|replica, ctx| questions.on_fetched(op, node, &held, replica, ctx)).map(|ended| ended.1)
        };
        assert_eq!(answer(first, Held::Refused), None, "the query should wait for the other replica");
        assert_eq!(answer(second, Held::Siblings(Arc::default())), Some(Learned::Own(Certainty::Alone, 0)));
        let (mut bench, mut questions, op, ..) = asked();
        let late = bench.act(|_, ctx| questions.give_up(op, ctx)).expect("the query was open");
        assert_eq!((late.1, questions.len()), (Learned::Own(Certainty::Alone, 0), 0));
    }
}
