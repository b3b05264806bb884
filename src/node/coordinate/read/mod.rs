//! Coordinates reads: sends each read to every replica and replies to the client once enough replicas have the result
//! *on disk*.
//!
//! Replicas reply only with data that is already on disk ([`Replica::on_fetch`]), so R replies are enough if they
//! agree. If they differ, the coordinator merges the first replies that satisfy the quorum. It then writes the result
//! back to any replicas that lack part of it and answers the client only once enough replicas have the full result on
//! disk. Anything a quorum read returns is therefore durable on a quorum. Every later quorum read intersects that
//! quorum, so reads never go back in time, even if the write that produced a returned value failed or its coordinator
//! is gone. (CASSANDRA-2494 reports quorum reads that went back in time.)
//!
//! Writing the result back to stale replicas is called **read repair**. Read repair is based on causality, not on a
//! majority vote: one replica with newer versions overrules two replicas that agree. If a later reply reveals a stale
//! replica, the coordinator repairs that replica after answering the client. Nodes that merely keep hints are never
//! repaired; otherwise, their disks would fill up with copies of every key that clients read. A new replica that is
//! still waiting for a key's transfer is repaired only if the quorum depends on it.
//!
//! A read with a **sloppy** quorum also involves the nodes that keep hints for the key's replicas, because the hints
//! may contain acknowledged writes that the replicas lack. If too few replicas respond in time, other nodes stand in
//! for the absent replicas ([`ReadTally`]). In that case, the read may miss a write that only the absent replicas hold.
//!
//! Every replica receives the request, but if the replicas agree, at most one full copy has to cross the network
//! ([`copies`]). A replica whose data differs sends its full copy one round trip later, unless the coordinator already
//! has that data ([`disputes`]).

pub mod copies;
pub mod disputes;
pub mod found;
pub mod state;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::invariant::{Broken, holds};
use crate::base::limits::PerReplica;
use crate::base::sorted::OrderBy;
use crate::base::sorted_queue::SortedQueue;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer, note_success, note_timeout};
use crate::node::coordinate::answered::Answered;
use crate::node::coordinate::read::copies::{Compared, Copies};
use crate::node::coordinate::read::disputes::Disputes;
use crate::node::coordinate::read::found::found;
use crate::node::coordinate::read::state::{Read, knows};
use crate::node::coordinate::route::{Route, read_tally};
use crate::node::coordinate::seats::{
    Inquiry, dead_first, further_stand_in, may_ask_all, most_hinted, vicinity,
};
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::latency::Access;
use crate::node::message::{Held, Message, NO_REPLY};
use crate::node::replica::Replica;
use crate::node::request::{Command, Outcome, Rejection, Request, Sources};
use crate::node::responses::{Absence, prompt};
use crate::node::timer::Timer;
use crate::quorum::read::ReadTally;
use crate::quorum::tally::Level;
use crate::quorum::write::Ack;
use crate::ring::placement::Placement;
use crate::ring::preference::{self, Vicinity};
use crate::ring::token::slot_of;

/// The reads that this node coordinates.
#[derive(Clone, Debug, Default, Hash)]
pub struct Reads {
    open: SortedQueue<OpId, Box<Read>>,
    pub(super) answered: Answered,
    disputes: Disputes,
}

impl Reads {
    pub fn begin(
        &mut self,
        asker: Asker,
        route: &Route,
        request: Request,
        consistency: Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        if matches!(request.command, Command::Get { context: None })
            && let Some(outcome) = read_alone(asker, route, &request.key, &consistency, replica, ctx)
        {
            answer(asker, outcome, ctx);
            return Ok(());
        }
        let floor = floor(&request, ctx)?;
        let deadline = ctx.now.mono + consistency.timeout;
        self.open(asker, route, (request.key, floor), consistency, deadline, replica, ctx)
    }

    /// Restarts each unanswered read whose replica set has changed.
    pub fn relocate(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let has_moved = |read: &Read| {
            let route = Route { placement, slot: slot_of(&read.key), zone: &read.zone };
            route.replicas() != *read.tally.replicas()
        };
        self.restart(has_moved, replica, ctx);
    }

    /// Restarts each unanswered read that `is_stale` selects. Replies to the first attempt no longer count.
    pub fn restart(&mut self, is_stale: impl Fn(&Read) -> bool, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let stale = self.open.iter().filter(|(_, read)| !read.replied && is_stale(read));
        for op in stale.map(|(&op, _)| op).collect::<Vec<_>>() {
            let Some(read) = self.open.remove(&op) else { continue };
            ctx.fact(Fact::RequestMoved);
            ctx.end_op(op, read.deadline);
            ctx.end_wait(op, read.late);
            let Read { asker, consistency, zone, key, floor, deadline, .. } = *read;
            let route = Route { placement, slot: slot_of(&key), zone: &zone };
            if let Err(why) = self.open(asker, &route, (key, floor), consistency, deadline, replica, ctx) {
                answer(asker, Outcome::Rejected(why), ctx);
            }
        }
    }

    /// Starts a read of `key`. The result must cover the clock `floor`.
    #[expect(clippy::too_many_arguments, reason = "takes a read request and its destination")]
    fn open(
        &mut self,
        asker: Asker,
        route: &Route,
        (key, floor): (Bytes, Clock),
        consistency: Consistency,
        deadline: Instant,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        let &Route { placement, slot, zone } = route;
        let mut tally = read_tally(route, &consistency, ctx)?;
        let is_replica = placement.owns(ctx.me(), slot);
        let own = match is_replica {
            true => replica.read(slot, ctx, |store, disk| store.load(&key, disk).map(Arc::new)),
            false => None,
        };
        let started = ctx.now.mono;
        let op = ctx.begin_op(deadline);
        start_tally(&mut tally, op, &key, route, &consistency, ctx);
        let order = others_by_preference(route, own.is_none(), ctx);
        let mut copies = Copies::default();
        match &own {
            Some(own) => drop(copies.found(own)),
            None => order.iter().take(1).for_each(|&node| copies.ask(node)),
        }
        let read = Read {
            asker,
            consistency,
            zone: zone.clone(),
            started,
            asked: started,
            timed: 0,
            deadline,
            late: ctx.wait(op, ctx.patience(slot, ctx.responses.read_patience())),
            key: key.clone(),
            floor,
            tally,
            order: order.clone(),
            copies,
            answers: PerReplica::new(),
            merged: None,
            goal: None,
            replied: false,
        };
        self.open.insert(op, Box::new(read));
        for (rank, &node) in order.iter().enumerate() {
            ctx.send(node, Message::Fetch { op, key: key.clone(), digest: own.is_some() || rank > 0 });
        }
        if own.is_none() {
            ctx.timers.set(started + ctx.responses.copy_patience(), Timer::Whole(op));
        }
        if is_replica {
            let held = own.map_or(Held::Refused, Held::Siblings);
            if let Some(held) = replica.tell_when_durable(&key, ctx.me(), op, held, ctx) {
                self.on_fetched(op, ctx.me(), held, replica, ctx);
            }
        }
        Ok(())
    }

    /// Handles a reply containing a node's on-disk data or hints. This node's own data arrives the same way.
    pub fn on_fetched(
        &mut self,
        op: OpId,
        node: NodeId,
        held: Held,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(read) = self.open.get_mut(&op) else {
            return ctx.fact(Fact::FetchLate);
        };
        if read.tally.asks_keeper(node) {
            clear_overdue(node, read.started, ctx);
            match held {
                Held::Siblings(hints) | Held::Hints(hints) => {
                    ctx.out.facts.extend((!hints.is_empty()).then_some(Fact::HintRead));
                    read.take(node, hints);
                }
                Held::Digest(_) | Held::Refused => {
                    read.tally.keeper_refused(node);
                    ask_stand_ins(read, op, ctx);
                }
            }
            return self.advance(op, replica, ctx);
        }
        // A reply from a node that was not queried does not count, and the fixed-size lists have no room for it.
        if !read.tally.asks(node) {
            return ctx.fact(Fact::FetchLate);
        }
        read.time(node, ctx);
        match held {
            Held::Refused => {
                ctx.fact(Fact::FetchRefused);
                if let Some(placement) = ctx.placement.filter(|_| read.tally.trusts(node) && !read.replied) {
                    let inquiry = Inquiry::of_read(read.consistency.r, &read.zone);
                    ask_keepers(&mut read.tally, op, &read.key, inquiry, placement, ctx);
                }
                read.tally.late(node);
                ask_stand_ins(read, op, ctx);
                read.tally.failed(node);
                // This request replaces the refused one, so it adds no load.
                if let Some((node, fetch)) = self.next_copy(op, ctx) {
                    ctx.send(node, fetch);
                }
            }
            Held::Siblings(siblings) => {
                if read.copies.is_disputed() {
                    self.disputes.note(&read.key, &siblings, ctx);
                }
                let early = read.copies.found(&siblings);
                read.take(node, siblings);
                early.into_iter().for_each(|it| compare(read, op, it, &mut self.disputes, replica, ctx));
            }
            Held::Digest(digest) => compare(read, op, (node, digest), &mut self.disputes, replica, ctx),
            // The sender no longer replicates the slot. The read restarts once this node has the sender's layouts.
            Held::Hints(hints) => {
                ctx.ask_whether_change_ended(node);
                ctx.fact(Fact::FetchLate);
                // Or it is a new replica that cannot adopt the layout, and would keep a read of a missing key waiting.
                let is_new = ctx.gains(node, slot_of(&read.key));
                if read.consistency.sloppy && is_new && hints.is_empty() && !read.tally.expects(node) {
                    read.tally.silent(node);
                }
            }
        }
        self.advance(op, replica, ctx);
    }

    /// Requests a full copy from the next replica, because none has arrived in time.
    pub fn ask_another(&mut self, op: OpId, ctx: &mut Context) {
        if let Some((node, fetch)) = self.next_copy(op, ctx) {
            ctx.resend(node, fetch);
        }
    }

    /// Returns the next replica to ask for a full copy, if the read still needs one, and the request to send.
    fn next_copy(&mut self, op: OpId, ctx: &mut Context) -> Option<(NodeId, Message)> {
        let read = self.open.get_mut(&op).filter(|read| !read.copies.is_found())?;
        let node = read.copies.next(&read.order)?;
        read.copies.ask(node);
        ctx.fact(Fact::ReadSpeculated);
        ctx.timers.set(ctx.now.mono + ctx.responses.copy_patience(), Timer::Whole(op));
        Some((node, Message::Fetch { op, key: read.key.clone(), digest: false }))
    }

    /// Stops waiting for nodes that have not responded in time, but still resends the request to them in case a frame
    /// was lost.
    pub fn hurry(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(read) = self.open.get_mut(&op).filter(|read| !read.replied) else { return };
        for node in read.tally.missing_keepers().collect::<Vec<_>>() {
            ctx.note_absent(node, read.asked);
            read.tally.failed(node);
            ctx.resend(node, Message::Fetch { op, key: read.key.clone(), digest: false });
        }
        let absent: PerReplica<NodeId> = read.tally.waits_for().collect();
        for &node in &absent {
            read.tally.late(node);
            if node != ctx.me() {
                if !ctx.responses.reads.is_in_line(node, read.started, ctx.now.mono) {
                    let digest = read.copies.is_found();
                    ctx.resend(node, Message::Fetch { op, key: read.key.clone(), digest });
                }
                match ctx.note_absent(node, read.asked) {
                    Absence::Silent { since } if read.gives_up(node, since, ctx) => {
                        read.tally.failed(node);
                    }
                    Absence::Silent { .. } => read.tally.silent(node),
                    Absence::Late => {}
                }
            }
        }
        store_again(read, op, ctx);
        if let Some(placement) = ctx.placement
            && read.tally.needs_skipped_hints()
            && may_ask_all(absent.iter().copied().filter(|&node| read.tally.trusts(node)), ctx)
        {
            let inquiry = Inquiry::of_read(read.consistency.r, &read.zone);
            ask_keepers(&mut read.tally, op, &read.key, inquiry, placement, ctx);
        }
        // The replies may be in this node's own queue. Those of stand-ins would only line up behind them.
        if read.consistency.sloppy && ctx.now.mono.since(read.started) >= ctx.waited.saturating_mul(2) {
            ctx.out.facts.extend((!absent.is_empty()).then_some(Fact::PassedOver));
            ask_stand_ins(read, op, ctx);
        }
        read.asked = ctx.now.mono;
        read.late = ctx.wait_again(op, ctx.now.mono.since(read.started).max(ctx.responses.read_patience()));
        self.advance(op, replica, ctx);
    }

    /// Advances a read when a reply or acknowledgement arrives.
    fn advance(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(read) = self.open.get_mut(&op) else { return };
        let behind = read.set_goal(&self.disputes, ctx);
        if let Some(outcome) = read.outcome(ctx) {
            assert!(!read.replied, "a read must be answered only once");
            let mixed = matches!(outcome, Outcome::Rejected(Rejection::Type { .. }));
            ctx.out.facts.extend(mixed.then_some(Fact::TypesMixed));
            read.replied = true;
            ctx.end_wait(op, read.late);
            if !matches!(outcome, Outcome::Rejected(_)) {
                note_success(read.asker, Access::Read, read.started, ctx);
            }
            answer(read.asker, outcome, ctx);
        }
        for node in behind {
            bring_to_goal(read, op, node, &mut self.disputes, replica, ctx);
        }
        if read.replied && read.is_open() {
            let bytes = read.key.len() + read.merged.as_ref().map_or(0, |merged| merged.value_bytes());
            self.answered.insert(op, read.deadline, bytes);
        }
        if !read.is_open()
            && let Some(read) = self.open.remove(&op)
        {
            self.answered.remove(op);
            ctx.end_op(op, read.deadline);
            self.repair(&read, replica, ctx);
        }
    }

    /// Repairs the stale replicas of a read that has ended.
    fn repair(&mut self, read: &Read, replica: &mut Replica, ctx: &mut Context) {
        repair_replicas(read, &mut self.disputes, replica, ctx);
        if self.open.is_empty() {
            // Without concurrent reads, the states would only take up memory.
            self.disputes = Disputes::default();
        }
    }

    pub fn errand(&self, op: OpId) -> Option<Errand> {
        self.open.get(&op).map(|read| Errand::Read(read.asker))
    }

    pub fn slot_of(&self, op: OpId) -> Option<Slot> {
        self.open.get(&op).map(|read| slot_of(&read.key))
    }

    /// Returns whether `op` is an in-flight read.
    pub fn began(&self, op: OpId) -> bool {
        self.open.contains_key(&op)
    }

    /// Records that a replica has stored the read's result on disk. If `ack` is `None`, the replica has rejected the
    /// result and does not count, so a sloppy read may need a stand-in for it.
    pub fn on_repaired(
        &mut self,
        op: OpId,
        node: NodeId,
        ack: Option<Ack>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(read) = self.open.get_mut(&op) else { return };
        let Some(goal) = &mut read.goal else { return };
        if ack.is_none() && read.consistency.sloppy && !read.replied && goal.unstored().any(|it| it == node) {
            // This node's own standing is up to a gossip round old.
            if !ctx.view.standing(node).load.has_space() || node == ctx.me() && replica.is_out_of_space() {
                read.tally.full(node);
            }
            read.tally.stalled(node);
            read.tally.failed(node);
            ask_stand_ins(read, op, ctx);
            return self.advance(op, replica, ctx);
        }
        // Only replicas that were sent the result can have stored it.
        if ack >= Some(Ack::OnDisk) && goal.sent.contains(&node) && !goal.holders.contains(&node) {
            goal.holders.push(node);
            self.advance(op, replica, ctx);
        }
    }

    /// Times out a read and repairs any stale replicas that have replied.
    pub fn expire(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(read) = self.open.remove(&op) else { return };
        self.answered.remove(op);
        ctx.fact(Fact::ReadExpired);
        for node in read.tally.waits_for() {
            ctx.responses.reads.note_timeout(node, read.started, ctx.now.mono);
        }
        if !read.replied {
            ctx.end_wait(op, read.late);
            note_timeout(read.asker, read.started, ctx);
            answer(read.asker, read.failed(), ctx);
        }
        self.repair(&read, replica, ctx);
    }

    /// Abandons all reads on shutdown and returns an outcome for each waiting client.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        self.answered = Answered::default();
        let open = core::mem::take(&mut self.open).into_iter().filter(|(_, read)| !read.replied);
        open.map(|(op, read)| (op, read.asker, Outcome::Rejected(Rejection::Stopping)))
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Checks the invariants that hold between steps. Only the oldest read is checked: a leaked read soon becomes the
    /// oldest, so the check still catches it.
    pub fn invariants(&self) -> Result<(), Broken> {
        holds(
            self.answered.oldest().is_none_or(|(op, _)| self.open.contains_key(&op)),
            "only open reads can be evicted",
        )?;
        let oldest = self.open.first_key_value();
        holds(oldest.is_none_or(|(_, read)| read.is_open()), "finished reads are removed")
    }
}

/// Records a prompt reply from an overdue `keeper`, which may never answer this node as a replica. The keeper may have
/// been asked long after the read `started`, so a slow reply proves nothing.
fn clear_overdue(keeper: NodeId, started: Instant, ctx: &mut Context) {
    if ctx.is_overdue(keeper) && ctx.now.mono.since(started) <= prompt(ctx.config.consistency.timeout) {
        ctx.responses.reads.note(keeper, started, ctx.now.mono);
    }
}

/// Returns the clock in the request's context. The read's result must cover this clock.
fn floor(request: &Request, ctx: &Context) -> Result<Clock, Rejection> {
    match &request.command {
        Command::Get { context: Some(token) } => ctx.open_token(&request.key, token),
        _ => Ok(Clock::EMPTY),
    }
}

/// Returns the outcome of a read in a single-node cluster, where reads need neither a tally nor timers. Returns `None`
/// for any other cluster, or if the read has to wait or may fail.
fn read_alone(
    asker: Asker,
    route: &Route,
    key: &Bytes,
    consistency: &Consistency,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Option<Outcome> {
    let is_alone =
        !route.placement.history().is_changing() && route.placement.layout().nodes().eq([ctx.me()]);
    let is_met = matches!(consistency.r, Level::One | Level::Quorum | Level::All)
        && (consistency.pr, consistency.zones) == (Level::Count(0), 0);
    if !is_alone || !is_met || !replica.store.is_durable(key) {
        return None;
    }
    let siblings = replica.read(route.slot, ctx, |store, disk| store.load(key, disk))?;
    let outcome = found(key, &siblings, Sources { replicas: 1, unheard: 0 }, asker, ctx.now.mono, ctx);
    (!matches!(outcome, Outcome::Rejected(_))).then_some(outcome)
}

/// Returns the replicas other than this node, in preference order. If `needs_copy` is true, lagging replicas are ranked
/// last.
fn others_by_preference(route: &Route, needs_copy: bool, ctx: &Context) -> PerReplica<NodeId> {
    let &Route { placement, slot, zone } = route;
    let mut order = preference::order(placement, slot, ctx.me(), zone, |node| ctx.responds(node));
    order.retain(|node| *node != ctx.me());
    if needs_copy {
        let lag = |node| ctx.responses.reads.lag(node, ctx.now.mono);
        order.order_by_key(|&node| (!ctx.responds(node), placement.gains(node, slot), lag(node)));
    }
    order
}

/// Starts a read's tally. Every replica receives the request, but a read that has its result does not wait for
/// replicas that are silent or believed to be down. Otherwise, open reads would pile up whenever a node was down, soon
/// leaving no room for new ones.
fn start_tally(
    tally: &mut ReadTally,
    op: OpId,
    key: &Bytes,
    route: &Route,
    consistency: &Consistency,
    ctx: &mut Context,
) {
    let (&Route { placement, slot, .. }, sloppy) = (route, consistency.sloppy);
    let replicas = placement.replicas(slot).iter().copied();
    let absent = replicas.filter(|&node| !if sloppy { ctx.responds(node) } else { ctx.usable(node) });
    let absent: PerReplica<NodeId> = absent.collect();
    if sloppy {
        let doubted = most_hinted(placement, slot, consistency.r, ctx);
        let inquiry = Inquiry { doubted, ..Inquiry::of_read(consistency.r, route.zone) };
        ask_keepers(tally, op, key, inquiry, placement, ctx);
        note_doubts(tally, route, ctx);
        let keeps = |node| absent.iter().any(|&target| ctx.view.keepers().keeps(node, target));
        let promoted =
            placement.replicas(slot).iter().filter(|&&node| keeps(node) && placement.gains(node, slot));
        promoted.for_each(|&node| tally.promote(node));
        absent.iter().for_each(|&node| tally.silent(node));
        stand_in_for_vacant(tally, op, key, inquiry.vicinity, placement, ctx);
    }
    absent.iter().filter(|&&node| !ctx.usable(node)).for_each(|&node| tally.failed(node));
}

/// Asks the nodes that keep hints for the key's replicas and have not been asked yet. If a replica is doubted, asks
/// only a few for that one.
fn ask_keepers(
    tally: &mut ReadTally,
    op: OpId,
    key: &Bytes,
    inquiry: Inquiry,
    placement: &Placement,
    ctx: &mut Context,
) {
    tally.skip_hints_for(inquiry.doubted);
    for node in inquiry.keepers(placement, slot_of(key), ctx) {
        if !tally.asks(node) && !tally.asks_keeper(node) {
            tally.ask_keeper(node, None, |replica| ctx.view.keepers().keeps(node, replica));
            ctx.send(node, Message::Fetch { op, key: key.clone(), digest: false });
        }
    }
}

/// Tells the tally which replicas may have missed writes whose hints are out of reach.
fn note_doubts(tally: &mut ReadTally, &Route { placement, slot, .. }: &Route, ctx: &Context) {
    let replicas = placement.replicas(slot);
    let full = replicas.iter().copied().filter(|&node| !ctx.view.standing(node).load.has_space());
    full.for_each(|node| tally.doubt(node));
    let known = ctx.view.keepers();
    for node in known.of(replicas.iter().copied()) {
        let is_skipped = !ctx.keeps_up(node) && !tally.asks_keeper(node);
        if is_skipped && !replicas.contains(&node) && placement.layout().member(node).is_some() {
            tally.skip_keeper(|replica| known.keeps(node, replica));
        }
    }
}

/// Asks other nodes to stand in for replicas that will not respond in time, unless the remaining replicas can form a
/// quorum.
fn ask_stand_ins(read: &mut Read, op: OpId, ctx: &mut Context) {
    if let Some(placement) = ctx.placement.filter(|_| read.consistency.sloppy) {
        let vicinity = vicinity(read.consistency.r, &read.zone);
        stand_in_for_vacant(&mut read.tally, op, &read.key, vicinity, placement, ctx);
    }
}

fn stand_in_for_vacant(
    tally: &mut ReadTally,
    op: OpId,
    key: &Bytes,
    vicinity: Vicinity,
    placement: &Placement,
    ctx: &mut Context,
) {
    for replica in dead_first(tally.vacant(), |node| tally.seat_counts(node), ctx) {
        let vicinity = vicinity.of_seat(placement, replica);
        // If the layout has changed, the next node clockwise may already have received this read as a replica. Such a
        // node cannot also be a stand-in.
        let Some(node) = further_stand_in(placement, slot_of(key), vicinity, tally.seated(), ctx) else {
            return;
        };
        let is_asked = tally.asks_keeper(node);
        tally.ask_keeper(node, Some(replica), |_| false);
        if !is_asked {
            ctx.send(node, Message::Fetch { op, key: key.clone(), digest: false });
        }
    }
}

/// Compares a replica's fingerprint with that of the full copy. If they match, the fingerprint counts as the replica's
/// reply. Otherwise, the replica must send its full copy, unless this node recognises the fingerprint.
fn compare(
    read: &mut Read,
    op: OpId,
    (node, digest): (NodeId, Option<u128>),
    disputes: &mut Disputes,
    replica: &mut Replica,
    ctx: &mut Context,
) {
    match read.copies.compare(node, digest) {
        Compared::Equal(siblings) => read.take(node, siblings),
        Compared::Different(first) => {
            disputes.note(&read.key, &first, ctx);
            if let Some(known) = disputes.find(&read.key, digest, replica, ctx) {
                ctx.fact(Fact::FingerprintRecognised);
                return read.take(node, known);
            }
            ctx.fact(Fact::FingerprintDiffered);
            ctx.send(node, Message::Fetch { op, key: read.key.clone(), digest: false });
            read.allow_another_trip(op, node, ctx);
        }
        Compared::Early => {}
    }
}

/// Sends the read's result to `node`, or stores it locally if `node` is this node.
fn bring_to_goal(
    read: &Read,
    op: OpId,
    node: NodeId,
    disputes: &mut Disputes,
    replica: &mut Replica,
    ctx: &mut Context,
) {
    let Some(goal) = &read.goal else { return };
    ctx.fact(Fact::ReadRepaired);
    if node != ctx.me() {
        disputes.note_repair(&read.key, &goal.siblings, node, ctx);
        let (key, siblings) = (read.key.clone(), goal.siblings.clone());
        return ctx.send(node, Message::Store { op, key, siblings, early: false });
    }
    ctx.fact(Fact::OwnCopyRepaired);
    // If this node cannot store the result, other nodes have to satisfy the quorum.
    if let Ok(merged) = replica.merge(&read.key, &goal.siblings, ctx) {
        replica.acknowledge_own(op, merged.position, ctx);
    } else {
        ctx.send(ctx.me(), Message::Stored { op, ack: None, beside: None });
    }
}

/// Resends the result to each replica that has not stored it in time. Marks the silent replicas as stalled so that
/// other nodes can stand in for them.
fn store_again(read: &mut Read, op: OpId, ctx: &mut Context) {
    let Some(goal) = &read.goal else { return };
    for node in goal.unstored().filter(|&node| node != ctx.me()).collect::<PerReplica<NodeId>>() {
        let (key, siblings) = (read.key.clone(), goal.siblings.clone());
        ctx.resend(node, Message::Store { op, key, siblings, early: false });
        if ctx.note_absent(node, read.asked) != Absence::Late {
            read.tally.stalled(node);
        }
    }
}

/// Sends the merged data to each replica that lacks part of it, unless that replica has already been sent the same
/// data.
fn repair_replicas(read: &Read, disputes: &mut Disputes, replica: &mut Replica, ctx: &mut Context) {
    let Some(merged) = &read.merged else { return };
    if read.answers.iter().all(|(_, held)| knows(held, merged)) {
        return;
    }
    if !merged.is_valid() {
        return ctx.fact(Fact::RepairTooLarge);
    }
    let was_sent = |node| match &read.goal {
        Some(goal) => goal.sent.contains(node) && goal.siblings.knows(merged),
        None => false,
    };
    for (node, _) in read.answers.iter().filter(|(node, held)| !held.knows(merged) && !was_sent(node)) {
        if read.awaits_transfer(*node, ctx) || disputes.withholds(&read.key, merged, *node, ctx) {
            continue;
        }
        ctx.fact(Fact::ReadRepaired);
        if *node == ctx.me() {
            ctx.fact(Fact::OwnCopyRepaired);
            // If this node cannot store the data, the Merkle exchange repairs the key later.
            let _ = replica.merge(&read.key, merged, ctx);
        } else {
            disputes.note_repair(&read.key, merged, *node, ctx);
            let (key, siblings) = (read.key.clone(), merged.clone());
            ctx.send(*node, Message::Store { op: NO_REPLY, key, siblings, early: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{ClientTag, Zone};
    use crate::node::request::Options;
    use crate::node::testing::{Bench, ME};

    #[test]
    fn a_stand_in_that_ignores_a_read_is_bypassed_by_later_requests() {
        let (mut bench, mut reads) = (Bench::new(5), Reads::default());
        let key = bench.key(true);
        let (command, replicas) = (Command::Get { context: None }, bench.others(&key));
        let request = Request { key: key.clone(), command, options: Options::default(), id: None };
        let begun = bench.act(|replica, ctx| {
            replicas.iter().for_each(|&node| ctx.note_closed(node));
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
            reads.begin(Asker::Client(ClientTag(1)), &route, request, Consistency::default(), replica, ctx)
        });
        begun.expect("stand-ins are available");
        let asked = bench.sent().into_iter().find(|(node, _)| *node != ME && !replicas.contains(node));
        let Some((stand_in, Message::Fetch { op, .. })) = asked else { panic!("{asked:?}") };
        assert!(bench.act(|_, ctx| ctx.responds(stand_in)));
        bench.pass(bench.shared.responses.read_patience());
        bench.act(|replica, ctx| reads.hurry(op, replica, ctx));
        assert!(!bench.act(|_, ctx| ctx.responds(stand_in)));
    }
}
