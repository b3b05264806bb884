//! Coordinates writes: assigns a dot to each write, stores the write on this node, sends it to the other replicas,
//! replies to the client once W is met, and keeps hints for the replicas that missed the write.
//!
//! **What a plain write replaces.** Like `SET` in Redis, a write without a context replaces every version that was
//! acknowledged before the write began. The coordinator may be missing some of these versions, but each of them is
//! stored on at least one node that also stores the new write. When such a node acknowledges the new write, it reports
//! the versions that the new write does not cover ([`Siblings::beside`]). Before replying to the client, the
//! coordinator writes the value a second time, with a new dot, to replace the reported versions too. This second round
//! replaces only versions reported in the first round. Any version that is first reported later had not been
//! acknowledged when the write began, so it remains a sibling.

pub mod ask;
mod bounds;
pub mod group;
mod hint_budget;
pub mod number;
mod recipients;
pub mod rewrite;
pub mod state;
mod twins;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::id::{ClusterId, NodeId, OpId, Slot};
use crate::base::invariant::{Broken, holds};
use crate::base::limits::PerReplica;
use crate::base::sorted_queue::SortedQueue;
use crate::causal::siblings::Siblings;
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer, note_success, note_timeout};
use crate::node::coordinate::answered::Answered;
use crate::node::coordinate::forward::{HandedBack, Way};
use crate::node::coordinate::route::{Route, all_write_demands, counting, write_demands};
use crate::node::coordinate::write::ask::{Learned, Question, Questions};
use crate::node::coordinate::write::group::Groups;
use crate::node::coordinate::write::hint_budget::HintBudget;
use crate::node::coordinate::write::number::{
    Numbered, bytes_held_up, can_catch_up, number_again, number_and_store, number_hints, obstacle,
};
use crate::node::coordinate::write::recipients::{
    ask_all_keepers, ask_keepers_again, keep_hint, pass_over, spread, stand_in_for,
};
use crate::node::coordinate::write::state::{Rider, Source, WriteKind, WriteOp};
use crate::node::coordinate::write::twins::Twins;
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::latency::Access;
use crate::node::message::{Held, Message};
use crate::node::replica::Replica;
use crate::node::request::{Command, Outcome, Rejection, Request};
use crate::node::timer::Timer;
use crate::quorum::write::{Ack, Proof, WriteTally};
use crate::ring::token::slot_of;

/// The writes that this node coordinates.
#[derive(Clone, Debug, Default, Hash)]
pub struct Writes {
    hint_budget: HintBudget,
    open: SortedQueue<OpId, Box<WriteOp>>,
    pub(super) answered: Answered,
    questions: Questions,
    groups: Groups,
    twins: Twins,
}

impl Writes {
    /// Coordinates a write to a key that this node replicates.
    pub fn begin(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        // `resume` hands back an edit that this node cannot coordinate. If it were parked again, two such edits would
        // wake each other for ever within one step.
        if let Some(queue) = self.groups.queue_for(request, consistency, ctx)
            && obstacle(replica).is_none()
            && replica.completeness.is_complete(route.slot, ctx)
        {
            ctx.fact(Fact::EditParked);
            queue.push_back(self.questions.park(asker, route, request, consistency, ctx));
            return Ok(());
        }
        self.begin_if_sure(asker, route, request, consistency, None, replica, ctx)
    }

    /// Coordinates a write. If this node might be missing earlier writes that matter, it first queries the other
    /// replicas. `learned` is the result of the previous query, if there was one.
    #[expect(
        clippy::too_many_arguments,
        reason = "takes the arguments of `begin` plus the result of a query"
    )]
    fn begin_if_sure(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        learned: Option<Learned>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        assert!(route.placement.owns(ctx.me(), route.slot), "the coordinator must be a replica of the key");
        let replicas = route.replicas();
        let demands = write_demands(route, &replicas, consistency, ctx)?;
        if !replica.completeness.is_complete(route.slot, ctx) {
            ctx.fact(Fact::RebuildingRefused);
            return Err(Rejection::Rebuilding);
        }
        let (certainty, swept) = match learned {
            Some(Learned::TooLittle(rejection)) => return Err(rejection),
            Some(Learned::Own(certainty, swept)) => (certainty, swept),
            Some(Learned::Latest(_) | Learned::Moved) | None => (ask::certainty(route, ctx), 0),
        };
        if learned.is_none()
            && let quorum @ Some(_) = match self.twins.take(request, consistency, replica, ctx) {
                Some(reporter) => ask::majority_with(reporter, route, consistency, ctx),
                None => ask::first_quorum(request, route, consistency, replica, ctx),
            }
            && let Some(bytes) = can_catch_up(request, replica, ctx)?
        {
            let op = self.questions.ask(asker, route, request, consistency, quorum, ctx);
            self.groups.note(op, (request, consistency), bytes, ctx);
            return Ok(());
        }
        if let Some(Learned::Latest(query)) = learned {
            self.groups.inform(query, (request, consistency), route, &mut self.questions, ctx);
        }
        let followers = self.groups.followers((request, consistency), route, &self.questions, ctx);
        let (ops, followers): (Vec<OpId>, Vec<&Request>) =
            followers.iter().map(|it| (it.op, &it.request)).unzip();
        let Some((mut numbered, position)) =
            number_and_store(request, &followers, route, certainty, swept, replica, ctx)?
        else {
            return self.ask_for_own_writes(asker, route, request, consistency, replica, ctx);
        };
        let actor = numbered.dot.actor;
        let is_foreign = numbered.again && actor.node != ctx.me();
        let record = if is_foreign { Proof::Foreign(actor.node) } else { Proof::Either };
        ctx.out.facts.extend((actor.is_spare() && !numbered.again).then_some(Fact::SpareActorUsed));
        let tally = WriteTally::new(replicas, demands, counting(consistency), ctx.me(), record);
        let (bytes, earlier) = (numbered.siblings.value_bytes(), core::mem::take(&mut numbered.earlier));
        let op = self.open(asker, route, request, consistency, numbered, Source::Data, tally, replica, ctx);
        self.take_along(op, earlier, ops, ctx);
        self.groups.note(op, (request, consistency), bytes, ctx);
        replica.acknowledge_own(op, position, ctx);
        if counting(consistency).least == Ack::InMemory {
            self.on_stored(op, ctx.me(), Some(Ack::InMemory), None, replica, ctx);
        }
        Ok(())
    }

    /// Queries the other replicas before a write, because this node may be missing its own earlier writes to the key.
    fn ask_for_own_writes(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        if replica.store.engine.is_full() {
            // This node would be unable to store the other replicas' answers, so there is no point in querying them.
            return Err(Rejection::DiskFull);
        }
        if replica.store.engine.is_behind() {
            // The write is rejected before the query, while it can still be passed on.
            return Err(Rejection::Overloaded);
        }
        let op = self.questions.ask(asker, route, request, consistency, None, ctx);
        self.groups.note(op, (request, consistency), bytes_held_up(request, replica, ctx), ctx);
        Ok(())
    }

    /// Hands a new write on to each of the `followers` whose edit it contains. The write ends up with the last edit of
    /// its group, and the `earlier` ones become its riders.
    fn take_along(&mut self, op: OpId, earlier: Vec<Numbered>, followers: Vec<OpId>, ctx: &mut Context) {
        for (Numbered { siblings, dot, seen, result, .. }, next) in earlier.into_iter().zip(followers) {
            let write = self.open.get_mut(&op).expect("the write has just been opened");
            let (next, _) = self.questions.end(next, ctx).expect("a follower is parked");
            let count = match core::mem::replace(&mut write.kind, kind(&next.request.command)) {
                WriteKind::Count(edit) => Some((edit, siblings)),
                _ => None,
            };
            write.riders.push(Rider { asker: write.asker, dot, seen, result, count });
            (write.asker, write.id) = (next.asker, next.request.id);
            ctx.fact(Fact::EditGrouped);
        }
    }

    /// Coordinates a write as a stand-in when none of the key's replicas is responding.
    pub fn begin_as_stand_in(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        assert!(!route.placement.owns(ctx.me(), route.slot), "a replica must not act as a stand-in");
        let replicas = route.replicas();
        let demands = write_demands(route, &replicas, consistency, ctx)?;
        if ctx.identity.loss().is_some() {
            ctx.fact(Fact::RebuildingRefused);
            return Err(Rejection::Rebuilding);
        }
        let numbered = number_hints(request, route.placement.replicas(route.slot), replica, ctx)?;
        ctx.fact(Fact::StoodIn);
        let counting = counting(consistency);
        let tally = WriteTally::new(replicas, demands, counting, ctx.me(), Proof::Either);
        let is_new = !numbered.again;
        ctx.out.facts.extend(numbered.again.then_some(Fact::RequestRepeated));
        let op = self.open(asker, route, request, consistency, numbered, Source::Hints, tally, replica, ctx);
        if is_new {
            self.remember_as_stand_in(op, replica, ctx);
        }
        Ok(())
    }

    /// Remembers the dot of a write if this node is about to keep a hint with that dot. If the node keeps no such hint,
    /// the dot will be missing from its hints for the key, so only the clock in memory lets it keep its actor.
    fn remember_as_stand_in(&self, op: OpId, replica: &mut Replica, ctx: &Context) {
        let Some(write) = self.open.get(&op) else { return };
        if write.source == Source::Hints {
            let bytes_max = ctx.config.limits.stand_in_bytes;
            replica.numbering.guest_writes.note(&write.key, write.dot, &write.siblings, bytes_max);
        }
        if write.tally.stands_in(ctx.me()) {
            replica.numbering.numbered_as_stand_in(&write.key, write.dot);
        } else {
            replica.numbering.hint_gone(&write.key);
        }
    }

    /// Resumes a write that was waiting for answers from the other replicas. Returns a client's write if its slot has
    /// moved away or become incomplete in the meantime, or if the disk can no longer take it. A peer that forwarded a
    /// write tries again by itself.
    fn resume(
        &mut self,
        (question, learned): (Question, Learned),
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<HandedBack> {
        let Question { op, asker, mut request, mut consistency, zone, started, deadline, .. } = question;
        // After a long query, the write's own timeout is too short to count as a sign of congestion.
        ctx.note_delay(started);
        consistency.timeout = deadline.since(ctx.now.mono);
        let slot = slot_of(&request.key);
        let placement = ctx.placement;
        // A delete may succeed on a disk that takes nothing else, so it would only repeat its query.
        let is_blocked = replica.is_backlogged(ctx.me(), ctx)
            || !matches!(request.command, Command::Delete { .. }) && obstacle(replica).is_some();
        let can_coordinate = replica.is_complete_for(&request.key, ctx) && !is_blocked;
        let begun = match placement {
            None => Err(Rejection::Forming),
            // The client may have given up and moved on. With a new stamp, this write would undo its later ones.
            Some(_) if ctx.now.mono >= deadline => {
                Err(if let Learned::TooLittle(why) = learned { why } else { Rejection::Overloaded })
            }
            Some(_) if !matches!(asker, Asker::Peer { .. }) && !can_coordinate => {
                request.options.timeout = Some(consistency.timeout);
                self.groups.end(op, &request.key, &mut self.questions, ctx);
                return Some(HandedBack { asker, way: Way::default(), zone, request });
            }
            Some(placement) if !placement.owns(ctx.me(), slot) => Err(Rejection::NO_COORDINATOR),
            // A query does not count towards the backlog. The replicas would refuse the write after it had been stored
            // here, and its outcome would be unknown.
            Some(_) if replica.is_backlogged(ctx.me(), ctx) => Err(Rejection::Overloaded),
            Some(placement) => {
                let route = Route { placement, slot, zone: &zone };
                let learned = Some(learned).filter(|&learned| learned != Learned::Moved);
                self.begin_if_sure(asker, &route, &request, &consistency, learned, replica, ctx)
            }
        };
        self.groups.end(op, &request.key, &mut self.questions, ctx);
        if let Err(rejection) = begun {
            answer(asker, Outcome::Rejected(rejection), ctx);
        }
        None
    }

    /// Starts tracking a write that already has a dot, and sends it to the other nodes.
    #[expect(clippy::too_many_arguments, reason = "takes a write request, its dot and its quorum")]
    fn open(
        &mut self,
        asker: Asker,
        route: &Route,
        request: &Request,
        consistency: &Consistency,
        numbered: Numbered,
        source: Source,
        tally: WriteTally,
        replica: &Replica,
        ctx: &mut Context,
    ) -> OpId {
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        let op = ctx.begin_op(deadline);
        ctx.responses.earn();
        // An earlier attempt may have ended before its second round, and no replica reports data that this node has.
        let kind = kind(&request.command);
        let is_plain_retry = numbered.again && kind == WriteKind::Plain && source == Source::Data;
        let missed = is_plain_retry.then(|| numbered.siblings.missed_by(numbered.dot)).flatten();
        let write = Box::new(WriteOp {
            asker,
            consistency: *consistency,
            zone: route.zone.clone(),
            started,
            deadline,
            sent: started,
            late: started,
            key: request.key.clone(),
            slot: route.slot,
            siblings: Arc::new(numbered.siblings),
            dot: numbered.dot,
            seen: numbered.seen,
            result: numbered.result,
            restart: numbered.restart,
            id: request.id,
            source,
            kind,
            tally,
            keepers: Vec::new(),
            doubted: None,
            forgetful: Vec::new(),
            premature: Vec::new(),
            is_plain_retry,
            has_moved: false,
            is_hasty: false,
            is_held_back: false,
            unsent_hints: source.unsent_hints(),
            beside: missed.map(Box::new),
            replied: false,
            riders: Vec::new(),
        });
        self.send_out(op, write, replica, ctx);
        op
    }

    /// Sends a write to the other nodes, unless its siblings may include a version that the replica
    /// [withholds](Replica::withholds). In that case, the write must reach this node's own disk first.
    fn send_out(&mut self, op: OpId, mut write: Box<WriteOp>, replica: &Replica, ctx: &mut Context) {
        if write.source == Source::Hints || !replica.withholds(&write.key, &write.siblings) {
            spread(op, &mut write, &mut self.hint_budget, ctx);
        } else {
            write.is_held_back = true;
            write.late = ctx.wait(op, write.patience(ctx));
        }
        self.open.insert(op, write);
    }

    /// Sends a write that was being held back.
    fn release(&mut self, op: OpId, ctx: &mut Context) {
        if let Some(write) = self.open.get_mut(&op).filter(|write| write.is_held_back) {
            ctx.end_wait(op, write.late);
            write.is_held_back = false;
            spread(op, write, &mut self.hint_budget, ctx);
        }
    }

    /// Redirects each open write to the current replicas if its key's replica set has changed. Acknowledgements
    /// received before the change no longer count. A replica that already has the write simply acknowledges it again.
    pub fn relocate(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        self.questions.relocate(ctx);
        let open = self.open.iter().filter(|(_, write)| !write.replied);
        for op in open.map(|(&op, _)| op).collect::<Vec<_>>() {
            let Some(write) = self.open.get(&op) else { continue };
            let zone = write.zone.clone();
            let route = Route { placement, slot: write.slot, zone: &zone };
            if route.replicas() == *write.tally.replicas() {
                continue;
            }
            let demands = all_write_demands(&route, &write.consistency);
            let Some(mut write) = self.open.remove(&op) else { continue };
            ctx.fact(Fact::RequestMoved);
            let Ok(demands) = demands else {
                // The new layout has too few zones to satisfy the request.
                ctx.end_op(op, write.deadline);
                let outcome = write.unknown(ctx.identity.cluster);
                reply(op, &mut write, outcome, ctx);
                self.groups.end(op, &write.key, &mut self.questions, ctx);
                continue;
            };
            ctx.end_wait(op, write.late);
            write.tally = write.tally.moved(route.replicas(), demands);
            (write.is_held_back, write.has_moved) = (false, true);
            write.unsent_hints.iter_mut().for_each(Vec::clear);
            let source = write.source;
            self.send_out(op, write, replica, ctx);
            if source == Source::Data {
                // If this node is no longer a replica, the reply only releases a write that is being held back.
                replica.acknowledge_own(op, replica.store.appended(), ctx);
            }
        }
    }

    /// Records a replica's response to a write. `ack` is `None` if the replica rejected the write. If the replica had
    /// already stored data that the write does not cover, `beside` describes that data.
    pub fn on_stored(
        &mut self,
        op: OpId,
        node: NodeId,
        ack: Option<Ack>,
        beside: Option<&Siblings>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if node == ctx.me() && ack == Some(Ack::OnDisk) {
            self.release(op, ctx);
        }
        let Some(write) = self.open.get_mut(&op) else { return ctx.fact(Fact::StoreLate) };
        match ack {
            // This may predate the node's transfer, and so omit the data that the write has to replace.
            Some(Ack::OnNewDisk)
                if write.has_moved && write.kind == WriteKind::Plain && !ctx.gains(node, write.slot) =>
            {
                return;
            }
            Some(ack) => {
                if node != ctx.me() {
                    ctx.responses.writes.note(node, write.sent, ctx.now.mono);
                    ctx.note_round_trip(node, write.sent);
                }
                if (ack == Ack::OnNewDisk || write.doubted == Some(node)) && !write.forgetful.contains(&node)
                {
                    write.forgetful.push(node);
                }
                beside
                    .into_iter()
                    .for_each(|beside| self.twins.note(node, &write.key, &write.siblings, beside));
                write.note_beside(beside);
                write.count(node, ack, ctx);
                write.release_hints(op, ack, ctx);
            }
            None => {
                ctx.fact(Fact::StoreRefused);
                write.tally.failed(node);
                if write.tally.counting().sloppy && !write.replied {
                    stand_in_for(node, op, write, ctx);
                }
            }
        }
        if matches!(ack, None | Some(Ack::OnNewDisk)) && write.doubted != Some(node) {
            ask_all_keepers(op, write, ctx);
        }
        self.advance(op, replica, ctx);
    }

    /// Returns whether `op` is a write that must not count a node without layouts.
    pub fn needs_intact_replicas(&self, op: OpId) -> bool {
        self.open.get(&op).is_some_and(|write| write.tally.needs_intact_replicas())
    }

    /// Handles an acknowledgement that does not count, because a replica has sent it without the layout. The data
    /// that it reports is real, however.
    pub fn on_premature(&mut self, op: OpId, node: NodeId, beside: Option<&Siblings>, ctx: &mut Context) {
        if let Some(write) = self.open.get_mut(&op) {
            write.note_beside(beside);
            write.resend_once(op, node, ctx);
        }
    }

    /// Records that a stand-in has stored or refused its hint.
    pub fn on_hinted(
        &mut self,
        hint_op: OpId,
        node: NodeId,
        durable: bool,
        beside: Option<&Siblings>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let op = hint_op.original();
        let write = self.open.get_mut(&op).filter(|write| write.hint_op(op, node) == hint_op);
        let Some(write) = write else { return ctx.fact(Fact::StoreLate) };
        if durable {
            beside.into_iter().for_each(|beside| self.twins.note(node, &write.key, &write.siblings, beside));
            write.note_beside(beside);
            write.tally.hinted(node);
        } else {
            ctx.fact(Fact::StandInRefused);
            write.tally.failed(node);
            if let Some(target) = write.tally.target_of(node).filter(|_| !write.replied) {
                stand_in_for(target, op, write, ctx);
            }
        }
        self.advance(op, replica, ctx);
    }

    /// Handles the data or hints that a node returned for a write's key. Returns the write if it must be routed again.
    pub fn on_fetched(
        &mut self,
        op: OpId,
        node: NodeId,
        held: &Held,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<HandedBack> {
        if self.questions.has(op) {
            let ended = self.questions.on_fetched(op, node, held, replica, ctx)?;
            return self.resume(ended, replica, ctx);
        }
        let Some(write) = self.open.get_mut(&op) else {
            ctx.fact(Fact::FetchLate);
            return None;
        };
        write.keepers.retain(|&keeper| keeper != node);
        if let Held::Siblings(hints) | Held::Hints(hints) = held {
            let beside = hints.beside(&write.siblings);
            beside.iter().for_each(|beside| self.twins.note(node, &write.key, &write.siblings, beside));
            write.note_beside(beside.as_ref());
        }
        self.advance(op, replica, ctx);
        None
    }

    /// Handles a query that is taking longer than usual. Returns the write if it must be routed again.
    pub fn hurry_query(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) -> Option<HandedBack> {
        if let Some(edit) = self.questions.get(op)
            && let Some(delay) = self.groups.postpone(edit, &self.questions, ctx)
        {
            self.questions.wake(op, delay, ctx);
            return None;
        }
        let ended = self.questions.hurry(op, replica, ctx)?;
        self.resume(ended, replica, ctx)
    }

    /// Stops waiting for nodes that have not responded in time. If this leaves too few nodes to meet W, asks other
    /// nodes to keep hints. Also resends the write to the replicas that have not responded, in case a frame was lost. A
    /// replica that already has the write simply acknowledges it again.
    pub fn hurry(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(write) = self.open.get_mut(&op).filter(|write| !write.replied) else { return };
        if write.is_held_back {
            write.late = ctx.wait(op, ctx.now.mono.since(write.started).max(write.patience(ctx)));
            return;
        }
        let keepers = core::mem::take(&mut write.keepers);
        for &node in &keepers {
            ctx.note_absent(node, write.started);
        }
        write.is_hasty = true;
        let early = write.tally.counting().least == Ack::InMemory;
        for node in write.tally.waits_for().filter(|&node| node != ctx.me()).collect::<PerReplica<_>>() {
            if !ctx.responses.writes.is_in_line(node, write.started, ctx.now.mono) {
                let (key, siblings) = (write.key.clone(), write.siblings.clone());
                ctx.resend(node, Message::Store { op, key, siblings, early });
            }
        }
        if write.tally.counting().sloppy {
            pass_over(op, write, ctx);
        }
        write.late = ctx.wait_again(op, ctx.now.mono.since(write.started).max(write.patience(ctx)));
        ask_keepers_again(op, keepers, write, ctx);
        self.advance(op, replica, ctx);
    }

    /// Advances a write after a response.
    fn advance(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(write) = self.open.get_mut(&op) else { return };
        if !write.replied && write.is_met() && !write.awaits_reports(ctx) {
            if write.kind == WriteKind::Plain && write.beside.is_some() {
                return self.write_again(op, replica, ctx);
            }
            note_success(write.asker, Access::Write, write.started, ctx);
            reply(op, write, write.written(ctx.identity.cluster), ctx);
        } else if !write.replied && write.tally.is_hopeless() {
            // The write is stored locally and may still reach other replicas, so its outcome is unknown, regardless of
            // how those replicas respond.
            reply(op, write, write.unknown(ctx.identity.cluster), ctx);
        }
        if write.replied {
            self.groups.end(op, &write.key, &mut self.questions, ctx);
        }
        if write.replied && write.is_open() {
            let bytes = write.key.len() + write.siblings.value_bytes();
            self.answered.insert(op, write.deadline, bytes);
        }
        if !write.is_open()
            && let Some(write) = self.open.remove(&op)
        {
            self.answered.remove(op);
            ctx.end_op(op, write.deadline);
        }
    }

    /// Repeats a plain write with a new dot so that it also replaces the versions reported in the first round. If the
    /// write kept its original dot, two concurrent writes could replace each other, leaving the key with no value.
    fn write_again(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(mut first) = self.open.remove(&op) else { return };
        let numbered = number_again(&first, replica, ctx);
        let Ok(Some((numbered, position))) = numbered else {
            // If a later write has overwritten the value, this write counts as successful. If this node cannot store
            // the value a second time, the outcome is unknown.
            let outcome = if numbered.is_ok() {
                first.written(ctx.identity.cluster)
            } else {
                first.unknown(ctx.identity.cluster)
            };
            reply(op, &mut first, outcome, ctx);
            self.open.insert(op, first);
            return self.advance(op, replica, ctx);
        };
        ctx.fact(Fact::WrittenAgain);
        ctx.end_op(op, first.deadline);
        ctx.end_wait(op, first.late);
        let again = ctx.begin_op(first.deadline);
        let write = Box::new(WriteOp {
            siblings: Arc::new(numbered.siblings),
            dot: numbered.dot,
            seen: numbered.seen,
            kind: WriteKind::Again,
            sent: ctx.now.mono,
            tally: first.tally.afresh(),
            beside: None,
            unsent_hints: first.source.unsent_hints(),
            ..*first
        });
        let (source, least) = (write.source, write.tally.counting().least);
        self.send_out(again, write, replica, ctx);
        self.remember_as_stand_in(again, replica, ctx);
        if source == Source::Data {
            replica.acknowledge_own(again, position, ctx);
            if least == Ack::InMemory {
                self.on_stored(again, ctx.me(), Some(Ack::InMemory), None, replica, ctx);
            }
        }
    }

    /// Returns whether an open write may still need this node's copy of a key that has moved to other nodes: for its
    /// second round, or because no other disk has the write until it becomes a hint.
    pub fn needs_surplus(&self, ctx: &Context) -> bool {
        self.open.values().any(|write| write.source == Source::Data && !ctx.is_replica(&write.key))
    }

    /// Handles a write's deadline. If a query or a forwarding node has used up part of the timeout, the client gets its
    /// reply now, but the replicas get a whole timeout. Hints for replicas that are merely busy would add to the load.
    pub fn on_deadline(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let end = |write: &WriteOp| write.started + ctx.config.consistency.timeout;
        let Some(write) = self.open.get_mut(&op).filter(|it| ctx.now.mono < end(it) && !it.is_held_back)
        else {
            return self.expire(op, replica, ctx);
        };
        write.deadline = end(write);
        ctx.timers.set(write.deadline, Timer::Op(op));
        time_out(op, write, ctx);
        self.advance(op, replica, ctx);
    }

    /// Times out a write and keeps a hint for each replica that has not acknowledged it.
    pub fn expire(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        if let Some(ended) = self.questions.give_up(op, ctx) {
            let late = self.resume(ended, replica, ctx);
            return debug_assert!(late.is_none(), "a write is not routed again after its deadline");
        }
        let Some(mut write) = self.open.remove(&op) else { return };
        self.answered.remove(op);
        ctx.fact(Fact::WriteExpired);
        self.groups.end(op, &write.key, &mut self.questions, ctx);
        time_out(op, &mut write, ctx);
        if write.is_held_back {
            return; // No replica has been asked, so none has missed the write.
        }
        let missing = write.tally.missing().filter(|&node| node != ctx.me()).collect::<PerReplica<_>>();
        missing.iter().for_each(|&node| ctx.responses.writes.note_timeout(node, write.started, ctx.now.mono));
        missing.into_iter().for_each(|target| keep_hint(target, &write.key, &write.siblings, ctx));
    }

    /// Abandons all writes on shutdown and returns an outcome for each waiting client.
    pub fn abandon(&mut self, cluster: ClusterId) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        self.answered = Answered::default();
        let open = core::mem::take(&mut self.open).into_iter().filter(|(_, write)| !write.replied);
        let open = open.flat_map(move |(op, write)| {
            let outcome = |rider: &Rider| write.outcome_for(rider, write.unknown(cluster), cluster);
            let riders = write.riders.iter().map(|rider| (op, rider.asker, outcome(rider)));
            riders.chain([(op, write.asker, write.unknown(cluster))]).collect::<Vec<_>>()
        });
        self.groups = Groups::default();
        let asked = self.questions.abandon();
        open.chain(asked.map(|(op, asker)| (op, asker, Outcome::Rejected(Rejection::Stopping))))
    }

    /// Forces all in-flight writes to time out, so that a node that is shutting down stores hints for the replicas that
    /// missed them.
    pub fn expire_all(&mut self, replica: &mut Replica, ctx: &mut Context) {
        while let Some((&op, _)) = self.open.first_key_value() {
            self.expire(op, replica, ctx);
        }
    }

    pub fn errand(&self, op: OpId) -> Option<Errand> {
        self.open.get(&op).map(|write| Errand::Write(write.leader())).or_else(|| self.questions.errand(op))
    }

    pub fn slot_of(&self, op: OpId) -> Option<Slot> {
        self.open.get(&op).map(|write| write.slot)
    }

    /// Returns whether a write is querying the other replicas of `key`.
    pub fn is_querying(&self, key: &[u8]) -> bool {
        self.questions.is_about(key)
    }

    pub fn len(&self) -> usize {
        self.open.len() + self.questions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Checks the invariants that hold between steps. Only the oldest write is checked: a leaked write soon becomes the
    /// oldest, so the check still catches it.
    pub fn invariants(&self) -> Result<(), Broken> {
        holds(self.groups.is_empty() || !self.is_empty(), "finished groups are removed")?;
        holds(
            self.answered.oldest().is_none_or(|(op, _)| self.open.contains_key(&op)),
            "only open writes can be evicted",
        )?;
        let oldest = self.open.first_key_value();
        holds(oldest.is_none_or(|(_, write)| write.is_open()), "finished writes are removed")
    }
}

fn kind(command: &Command) -> WriteKind {
    match command {
        Command::Put { context: None, .. } | Command::Delete { context: None } => WriteKind::Plain,
        Command::Edit { edits } => match edits.last() {
            Some(edit) if edit.counts() => WriteKind::Count(edit.clone()),
            _ => WriteKind::Edit,
        },
        Command::Put { .. } | Command::Delete { .. } | Command::Get { .. } | Command::Alter(_) => {
            WriteKind::WithContext
        }
    }
}

/// Reports an unknown outcome, unless the client has had its reply.
fn time_out(op: OpId, write: &mut WriteOp, ctx: &mut Context) {
    if !write.replied {
        note_timeout(write.asker, write.started, ctx);
        reply(op, write, write.unknown(ctx.identity.cluster), ctx);
    }
}

/// Sends the outcome to the client or to the node that forwarded the write.
fn reply(op: OpId, write: &mut WriteOp, outcome: Outcome, ctx: &mut Context) {
    assert!(!write.replied, "a write must be answered only once");
    write.replied = true;
    ctx.end_wait(op, write.late);
    for rider in core::mem::take(&mut write.riders) {
        answer(rider.asker, write.outcome_for(&rider, outcome.clone(), ctx.identity.cluster), ctx);
    }
    answer(write.asker, outcome, ctx);
}

#[cfg(test)]
mod tests;
