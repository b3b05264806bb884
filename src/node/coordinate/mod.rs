//! Coordination: one node executes a client's request against the key's replicas (Dynamo, section 4.5).
//!
//! Any node can coordinate a read. A write is usually coordinated by a replica of its key; any other node that receives
//! the write forwards it to a replica.

pub mod answer;
mod answered;
pub mod choose;
pub mod forward;
pub mod list;
pub mod read;
pub mod register;
pub mod route;
pub mod seats;
pub mod write;

#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::id::{NodeId, OpId, Zone};
use crate::base::invariant::Broken;
use crate::base::limits::{EDITS_MAX, KEY_MAX, VALUE_MAX, siblings_bytes_max};
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, edits_are_valid};
use crate::node::arrivals::Arrival;
use crate::node::consistency::{Consistency, Options, TIMEOUT_MAX, Word};
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer};
use crate::node::coordinate::forward::{Forwards, HOPS_MAX, HandedBack, Way};
use crate::node::coordinate::list::Listings;
use crate::node::coordinate::read::Reads;
use crate::node::coordinate::register::Registers;
use crate::node::coordinate::route::Route;
use crate::node::coordinate::write::{Writes, rewrite};
use crate::node::fact::Fact;
use crate::node::forwarding::{ClockReading, Deadline, Forwarding};
use crate::node::message::{Held, Message, key_is_valid};
use crate::node::replica::Replica;
use crate::node::request::{Command, Outcome, Rejection, Request};
use crate::node::wire::Sender;
use crate::quorum::need::Knob;
use crate::quorum::tally::{Impossible, Level};
use crate::quorum::write::Ack;
use crate::ring::token::slot_of;

/// The maximum number of operations that one request evicts. The limit keeps steps short.
const EVICTIONS_MAX: usize = 64;

/// The requests that this node coordinates or has forwarded.
#[derive(Clone, Debug, Default, Hash)]
pub struct Coordinator {
    pub(in crate::node) reads: Reads,
    pub(in crate::node) writes: Writes,
    pub(in crate::node) forwards: Forwards,
    pub(in crate::node) listings: Listings,
    pub(in crate::node) registers: Registers,
    /// The time until which this node forwards all requests, because it has just failed to store a newer layout and
    /// the replicas may refuse its requests.
    pub(in crate::node) outdated_until: Instant,
    /// The time until which this node rejects all requests, because its cluster has to yield to another one but read
    /// errors or refused writes are delaying the hand-over.
    pub(in crate::node) suspended_until: Option<Instant>,
}

impl Coordinator {
    /// Starts coordinating a request. `zone` is the zone of the node that the client contacted. The request receives
    /// exactly one outcome, either immediately or later.
    pub fn begin(
        &mut self,
        asker: Asker,
        way: Way,
        zone: &Zone,
        request: Request,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if let Err(rejection) = self.route(asker, way, zone, request, replica, ctx) {
            answer(asker, Outcome::Rejected(rejection), ctx);
        }
    }

    /// Handles the outcome of a forwarded request, and routes the request again if its recipient has handed it back.
    pub fn on_forwarded(
        &mut self,
        op: OpId,
        from: NodeId,
        outcome: Option<Outcome>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let back = self.forwards.on_forwarded(op, from, outcome, ctx);
        self.begin_again(back, replica, ctx);
    }

    fn begin_again(&mut self, back: Option<HandedBack>, replica: &mut Replica, ctx: &mut Context) {
        if let Some(HandedBack { asker, way, zone, request }) = back {
            ctx.fact(Fact::ForwardedElsewhere);
            self.begin(asker, way, &zone, request, replica, ctx);
        }
    }

    fn route(
        &mut self,
        asker: Asker,
        way: Way,
        zone: &Zone,
        request: Request,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        let consistency = request.options.resolve(&ctx.config.consistency);
        self.make_room(replica, ctx);
        self.admit(&request, &way, &consistency, ctx)?;
        if way.hops == 0 {
            admit_from_client(&request, &consistency, ctx)?;
        }
        let placement = ctx.placement.ok_or(Rejection::Forming)?;
        let slot = slot_of(&request.key);
        let route = &Route { placement, slot, zone };
        let is_register = placement.is_strong(&request.key) && !asks_for_less(&request, placement.layout().n);
        let consistency = if is_register { of_registers(&consistency) } else { consistency };
        let (hops, is_write) = (way.hops, request.command.is_write());
        if (is_write || is_register) && hops > 0 && placement.owns(ctx.me(), slot) {
            choose::hand_back(route, &request.key, !way.may_hand_back(), &consistency, replica, ctx)?;
        }
        let is_for_home = match is_register {
            true => hops == 0 && self.registers.is_for_home(asker, &request, &way, ctx),
            false => hops == 0 && is_for_home(&request, &way, route, &consistency, ctx)?,
        };
        let home = || is_for_home.then(|| choose::home(route, &request.key, &way.tried, ctx)).flatten();
        if let to @ Some(_) = way.insists_on.or_else(home) {
            return self.forwards.begin(asker, &way, route, request, consistency, to, ctx);
        }
        let mut forward = |request: Request, ctx: &mut Context| {
            let way = way.passed_on(&request.key, ctx);
            let to = way.insists_on.or_else(|| choose::nearest(route, &request.key, &way.tried, ctx));
            self.forwards.begin(asker, &way, route, request, consistency, to, ctx)
        };
        if ctx.now.mono < self.outdated_until && hops < HOPS_MAX && forward(request.clone(), ctx).is_ok() {
            ctx.fact(Fact::OutdatedForwarded);
            return Ok(());
        }
        if is_register {
            return self.registers.begin(asker, request, way.age, &consistency, replica, ctx);
        }
        if matches!(request.command, Command::Alter(_)) {
            return Err(Rejection::NotRegister);
        }
        if !is_write {
            return self.reads.begin(asker, route, request, consistency, replica, ctx);
        }
        let is_replica = placement.owns(ctx.me(), slot);
        if !is_replica && !choose::must_stand_in(route, &request.command, &consistency, &way.tried, ctx) {
            return if hops < HOPS_MAX { forward(request, ctx) } else { Err(Rejection::NO_COORDINATOR) };
        }
        let begun = match (replica.is_backlogged(ctx.me(), ctx), is_replica) {
            (true, _) => Err(Rejection::Overloaded),
            (false, true) => self.writes.begin(asker, route, &request, &consistency, replica, ctx),
            (false, false) => {
                self.writes.begin_as_stand_in(asker, route, &request, &consistency, replica, ctx)
            }
        };
        match begun {
            Err(why) if is_replica && passes_on(why, &way, route, &consistency, ctx) => {
                let forwarded = forward(request, ctx);
                ctx.out.facts.extend(forwarded.is_ok().then_some(Fact::WritePassedOn));
                forwarded.map_err(|_| why)
            }
            begun => begun,
        }
    }

    /// Evicts operations whose clients already have their replies, while there are too many or they hold too much data.
    ///
    /// Such an operation is only waiting for its remaining replicas. If a replica is dead but has not yet been declared
    /// down, these operations pile up as fast as clients are served. Without eviction, they would crowd out requests
    /// that can succeed. Reads are evicted first, because evicting a write leaves hints behind.
    fn make_room(&mut self, replica: &mut Replica, ctx: &mut Context) {
        for _ in 0..EVICTIONS_MAX {
            let (reads, writes, limits) = (&self.reads.answered, &self.writes.answered, &ctx.config.limits);
            if self.len() < limits.ops_max && reads.bytes() + writes.bytes() <= limits.answered_bytes {
                return;
            }
            let Some((op, deadline)) = reads.oldest().or_else(|| writes.oldest()) else { return };
            ctx.end_op(op, deadline);
            self.reads.expire(op, replica, ctx);
            self.writes.expire(op, replica, ctx);
        }
    }

    /// Rejects a request that is invalid or that this node is too busy to coordinate.
    fn admit(
        &self,
        request: &Request,
        way: &Way,
        consistency: &Consistency,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        if Some(ctx.now.mono) < self.suspended_until {
            return Err(Rejection::Damaged);
        }
        // The client's node has applied its own limit, which may have been raised before this node's. This node's limit
        // still bounds the key's total size and the result of an append.
        check_sizes(request, if way.hops == 0 { ctx.config.value_max } else { VALUE_MAX as u32 })?;
        if consistency.timeout == Duration::ZERO || consistency.timeout > TIMEOUT_MAX {
            let why = Impossible::Timeout { max_ms: TIMEOUT_MAX.as_millis() };
            return Err(Rejection::Impossible { knob: Knob::Timeout, why });
        }
        // Rejecting early lets the client try another node immediately instead of waiting for a timeout.
        let is_full = self.len() >= ctx.config.limits.ops_max;
        ctx.out.facts.extend(is_full.then_some(Fact::OperationsFull));
        if is_full { Err(Rejection::Overloaded) } else { Ok(()) }
    }

    /// Handles a request that a peer has forwarded on behalf of a client. The same request may arrive more than once.
    pub fn on_forward(
        &mut self,
        sender: Sender,
        forwarding: Forwarding,
        deadline: Option<Deadline>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let age = forwarding.age(deadline, ctx.now);
        let may_be_late =
            forwarding.may_be_late(deadline, ctx.timers.suspension(ctx.now.mono, ctx.waited), ctx.now);
        let Forwarding { op, life, hops, zone, request } = forwarding;
        if life != ctx.identity.generation && Some(life) != ctx.arrivals.previous {
            // An earlier life may already have coordinated this write. If the current life coordinated it too, one
            // write would become two, and the second could undo later writes. The outcome is therefore reported as
            // unknown.
            ctx.fact(Fact::StaleForward);
            return ctx.send(sender.node, Message::Forwarded { op, outcome: None });
        }
        let (asker, way) = (Asker::Peer { node: sender.node, op }, Way { age, ..Way::forwarded(hops) });
        if !request.command.is_write() {
            // Repeating a read is harmless, and its result may be too large to remember.
            return self.begin(asker, way, &zone, request, replica, ctx);
        }
        if may_be_late {
            ctx.fact(Fact::ForwardQuestioned);
            return ctx
                .send(sender.node, Message::DeadlineWanted { op, asked: ClockReading::of(ctx.now.mono) });
        }
        match ctx.arrivals.insert(sender, op, ctx.config.limits.forwards_remembered) {
            Arrival::New => self.begin(asker, way, &zone, request, replica, ctx),
            Arrival::Known => ctx.fact(Fact::ForwardRepeated),
            Arrival::Answered(outcome) => {
                ctx.fact(Fact::ForwardRepeated);
                ctx.send(sender.node, Message::Forwarded { op, outcome: Some(Box::new(outcome)) });
            }
        }
    }

    /// Records that a replica has stored a write or read repair, or has rejected it (in which case `ack` is `None`).
    pub fn on_stored(
        &mut self,
        op: OpId,
        from: NodeId,
        ack: Option<Ack>,
        beside: Option<&Siblings>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if self.reads.began(op) {
            self.reads.on_repaired(op, from, ack, replica, ctx);
        } else {
            self.writes.on_stored(op, from, ack, beside, replica, ctx);
        }
    }

    /// Returns whether `node` is a new replica of the key that the read or write `op` is about.
    pub fn is_new_replica(&self, node: NodeId, op: OpId, ctx: &Context) -> bool {
        let slot = self.writes.slot_of(op).or_else(|| self.reads.slot_of(op));
        slot.is_some_and(|slot| ctx.gains(node, slot))
    }

    /// Handles the data or hints that a node returned for a read or write.
    pub fn on_fetched(
        &mut self,
        op: OpId,
        from: NodeId,
        held: Held,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if let Some(sent) = ctx.responses.queues.sent(from, op) {
            ctx.note_round_trip(from, sent);
        }
        ctx.responses.queues.note_reply(from, op, ctx.waited, ctx.now.mono);
        if self.reads.began(op) {
            self.reads.on_fetched(op, from, held, replica, ctx);
        } else if !ctx.responses.end_probe(from, op, ctx.now.mono) {
            let back = self.writes.on_fetched(op, from, &held, replica, ctx);
            self.begin_again(back, replica, ctx);
        }
    }

    /// Redirects in-flight requests for keys whose replica set has changed.
    pub fn relocate(&mut self, replica: &mut Replica, ctx: &mut Context) {
        self.writes.relocate(replica, ctx);
        self.reads.relocate(replica, ctx);
        self.registers.relocate(ctx);
        self.listings.relocate(ctx);
    }

    /// Discards the answers that requests have collected from `node`, which has lost its disk. An ordinary write is not
    /// affected, because the rebuild finds it on its coordinator.
    pub fn forget_answers(&mut self, node: NodeId, replica: &mut Replica, ctx: &mut Context) {
        self.reads.restart(|read| read.tally.asks(node), replica, ctx);
        self.registers.forget_answers(node, ctx);
    }

    /// Resends an operation's request to the nodes that are taking longer than usual to respond, or proceeds without
    /// them.
    pub fn hurry(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        self.reads.hurry(op, replica, ctx);
        let back = self.writes.hurry_query(op, replica, ctx);
        self.begin_again(back, replica, ctx);
        self.writes.hurry(op, replica, ctx);
        let back = self.forwards.hurry(op, ctx);
        self.begin_again(back, replica, ctx);
        self.registers.hurry(op, replica, ctx);
        self.listings.hurry(op, ctx);
    }

    /// Finishes an operation that has timed out: the client receives an outcome, and hints or repairs deliver the data
    /// to the replicas that lack it.
    pub fn expire(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        self.writes.on_deadline(op, replica, ctx);
        self.reads.expire(op, replica, ctx);
        if let Some(key) = self.forwards.expire(op, ctx) {
            self.registers.contention.forget(&key);
        }
        self.registers.expire(op, replica, ctx);
        self.listings.end(op, ctx);
    }

    /// On shutdown, completes every outstanding request with the outcome known so far.
    pub fn abandon(&mut self, ctx: &mut Context) {
        let mut open: Vec<_> = self.reads.abandon().collect();
        open.extend(self.writes.abandon(ctx.identity.cluster));
        open.extend(self.forwards.abandon());
        open.extend(self.listings.abandon());
        open.extend(self.registers.abandon());
        ctx.out.facts.extend((!open.is_empty()).then_some(Fact::RequestsAbandoned));
        open.sort_unstable_by_key(|&(op, ..)| op);
        open.into_iter().for_each(|(_, asker, outcome)| answer(asker, outcome, ctx));
    }

    /// Returns the number of in-flight requests.
    pub fn len(&self) -> usize {
        let registers = self.registers.len();
        self.reads.len() + self.writes.len() + self.forwards.len() + self.listings.len() + registers
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        self.reads.invariants()?;
        self.registers.invariants()?;
        self.writes.invariants()
    }
}

/// Rejects a request from this node's own client if the request may be very old, or if the node is congested.
fn admit_from_client(
    request: &Request,
    consistency: &Consistency,
    ctx: &mut Context,
) -> Result<(), Rejection> {
    if is_stale(request, consistency, ctx) {
        ctx.fact(Fact::StaleRequest);
        return Err(Rejection::Resumed);
    }
    if ctx.responses.congestion.sheds(ctx.now.mono, ctx.waited, ctx.config.consistency.timeout) {
        ctx.fact(Fact::RequestShed);
        return Err(Rejection::Overloaded);
    }
    Ok(())
}

/// Returns whether a client's write has an ID and may have waited through a suspension of this node. The client has
/// then probably retried elsewhere, so long ago that the key may no longer record the request.
fn is_stale(request: &Request, consistency: &Consistency, ctx: &Context) -> bool {
    request.id.is_some()
        && request.command.is_write()
        && ctx.timers.suspension(ctx.now.mono, ctx.waited) > Some(consistency.timeout)
}

/// Returns the consistency of a register request, which takes only its timeout from the client.
fn of_registers(asked: &Consistency) -> Consistency {
    Options { timeout: Some(asked.timeout), ..Options::of(Word::Quorum) }.resolve(&Consistency::default())
}

/// Returns whether the key's home should coordinate a write to an ordinary key. If two replicas coordinate concurrent
/// increments, both may return the same number, and neither may return the 1 that tells a rate limiter to set an expiry
/// time. Of two concurrent rewrites, one would be lost. A client that waits for less than a majority, or that names
/// zones, prefers to save the hop.
///
/// Fails if a rewrite has to [wait for its home](rewrite::awaits_home).
fn is_for_home(
    request: &Request,
    way: &Way,
    route: &Route,
    consistency: &Consistency,
    ctx: &Context,
) -> Result<bool, Rejection> {
    // A cluster with too few hosts has fewer than N replicas.
    let replicas = route.placement.replicas(route.slot);
    let is_majority = consistency.w.is_majority(route.placement.layout().n.min(replicas.len() as u8));
    if is_majority && request.command.is_rewrite() {
        let waits = way.tried.is_empty() && rewrite::awaits_home(replicas, ctx);
        return if waits { Err(Rejection::Changed) } else { Ok(true) };
    }
    Ok(is_majority && matches!(&request.command, Command::Edit { edits } if edits.iter().any(Edit::counts)))
}

/// Returns whether a replica that cannot coordinate a write should itself forward the write to another replica.
fn passes_on(why: Rejection, way: &Way, route: &Route, consistency: &Consistency, ctx: &Context) -> bool {
    match why {
        // A node that has just joined knows less about the other replicas than the sender does.
        Rejection::Rebuilding if way.may_hand_back() => false,
        // This node would have only one attempt, whereas the sender can try every replica or stand in.
        Rejection::Damaged | Rejection::DiskFull if way.may_hand_back() => {
            choose::others_suffice(route, consistency, ctx)
        }
        _ => why.is_of_one_disk() && way.hops < HOPS_MAX,
    }
}

/// Rejects a request if any of its parts is too long. `limit` is the configured size of the largest value.
pub fn check_sizes(request: &Request, limit: u32) -> Result<(), Rejection> {
    if !key_is_valid(&request.key) {
        return Err(Rejection::KeyLength { max: KEY_MAX as u32 });
    }
    let value_max = if request.command.adds_no_data() { VALUE_MAX } else { limit as usize };
    let bytes_max = siblings_bytes_max(value_max);
    if let Command::Edit { edits } = &request.command
        && !edits_are_valid(edits, bytes_max)
    {
        return Err(Rejection::Edits { max: EDITS_MAX as u32, bytes: bytes_max as u32 });
    }
    if request.command.value_bytes() > value_max {
        return Err(Rejection::ValueLength { max: limit });
    }
    request.command.context_fits().ok_or(Rejection::Context)
}

/// Returns whether a register read requires fewer than a majority of the `n` replicas. Such a read may return a stale
/// value.
fn asks_for_less(request: &Request, n: u8) -> bool {
    let is_less =
        |level: Level| level != Level::EachQuorum && level.needed(n).is_ok_and(|needed| needed <= n / 2);
    !request.command.is_write() && request.options.r.is_some_and(is_less)
}
