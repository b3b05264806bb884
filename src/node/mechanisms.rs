//! Groups the mechanisms that use a [`Context`] and routes messages to them.

use alloc::boxed::Box;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, NodeId, OpId};
use crate::base::invariant::{Broken, holds};
use crate::base::time::{Duration, WallTime};
use crate::causal::siblings::Siblings;
use crate::disk::DiskError;
use crate::node::clocks::TimeQuestion;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::coordinate::forward::{HOPS_MAX, Way};
use crate::node::coordinate::{Coordinator, choose, list};
use crate::node::dissolve;
use crate::node::duplicate::DuplicateCheck;
use crate::node::expiry::ExpiredKeys;
use crate::node::fact::Fact;
use crate::node::hints::Hints;
use crate::node::identity;
use crate::node::listing::ListRange;
use crate::node::message::{Held, Message, NO_REPLY};
use crate::node::origin::Origin;
use crate::node::pace::PATIENCE_MAX;
use crate::node::repair::Repair;
use crate::node::repair::recount::Recount;
use crate::node::repair::{late_frames, left_out};
use crate::node::replica::store::{Store, StoreError};
use crate::node::replica::surplus::Surplus;
use crate::node::replica::{Replica, names, votes};
use crate::node::request::Request;
use crate::node::responses::prompt;
use crate::node::timer::Timer;
use crate::node::wire::Sender;
use crate::quorum::write::Ack;
use crate::repair::hint::LASTING;
use crate::repair::refetch::Place;
use crate::ring::placement::Placement;
use crate::ring::strong::StrongPrefixes;
use crate::ring::token::slot_of;

/// How long a node whose renumbering was interrupted keeps its data from its old cluster.
const RENUMBERING_PAUSE: Duration = Duration::from_secs(60);

/// The state of the mechanisms that use a [`Context`].
#[derive(Clone, Debug, Hash)]
pub struct Mechanisms {
    pub replica: Replica,
    pub coordinator: Coordinator,
    pub hints: Hints,
    pub repair: Repair,
    pub expiry: ExpiredKeys,
    pub duplicates: DuplicateCheck,
    pub origin: Origin,
    /// What was left to [dissolve](Mechanisms::dissolve) when the engine fell behind. A large store needs many
    /// attempts, and cannot afford a survey for each.
    pub undissolved: Option<dissolve::Due>,
}

impl Mechanisms {
    /// Handles a message from a peer or from this node itself.
    pub fn on_message(&mut self, sender: Sender, message: Message, ctx: &mut Context) {
        let from = sender.node;
        if let Some(placement) = ctx.placement
            && is_outdated(sender, &message, ctx.me(), placement)
        {
            ctx.fact(Fact::OutdatedRefused);
            return ctx.send(from, Message::Layouts(Box::new(placement.history().clone())));
        }
        if self.is_suspended(ctx) && from != ctx.me() && exposes_data(&message) {
            return;
        }
        observe(sender, &message, ctx);
        if self.undoes_query(&message) || is_overtaken_write(sender, &message, ctx) {
            return;
        }
        let (sweep, store) = (&mut self.repair.sweep, &mut self.replica.store);
        if let Some(message) = left_out::screen(from, message, sweep.promised(), store, ctx)
            && late_frames::admits(from, &message, sweep, store, ctx)
        {
            self.dispatch(sender, message, ctx);
        }
    }

    /// Returns whether this node is partway through [yielding](Mechanisms::dissolve) to another cluster.
    fn is_suspended(&self, ctx: &Context) -> bool {
        Some(ctx.now.mono) < self.coordinator.suspended_until
    }

    /// Returns whether `message` is a repair that would remove a swept key while a write is querying its replicas. The
    /// answers are collected in the store, and unless this node's floor takes their place, the write would not cover
    /// them. A repair may be lost anyway, so it is safe to ignore.
    fn undoes_query(&self, message: &Message) -> bool {
        let Message::Store { op: NO_REPLY, key, siblings, .. } = message else { return false };
        siblings.is_empty()
            && self.replica.store.floor_of(key) < siblings.clock().floor()
            && self.coordinator.writes.is_querying(key)
    }

    fn dispatch(&mut self, sender: Sender, message: Message, ctx: &mut Context) {
        let Mechanisms { replica, coordinator, hints, repair, expiry, .. } = self;
        let from = sender.node;
        // Merging hints takes space, and a replica that has too little refuses the write anyway.
        let is_refused =
            matches!(&message, Message::Store { siblings, .. } if replica.store.admit(siblings).is_err());
        if let Some(key) = message.requested_key().filter(|_| !is_refused)
            && !hints.absorb(key, replica, ctx)
            && let Message::Fetch { op, .. } = message
        {
            ctx.fact(Fact::DamageRefused);
            return ctx.send(from, Message::Fetched { op, held: Held::Refused });
        }
        match message {
            Message::Forward(forwarding) => coordinator.on_forward(sender, *forwarding, None, replica, ctx),
            Message::ForwardUntil(forwarding, deadline) => {
                coordinator.on_forward(sender, *forwarding, Some(deadline), replica, ctx);
            }
            Message::DeadlineWanted { op, asked } => coordinator.forwards.confirm(op, from, asked, ctx),
            Message::Forwarded { op, outcome } if from == ctx.me() && expiry.began(op) => {
                let delete = expiry.on_outcome(op, outcome.map(|outcome| *outcome), replica, ctx);
                delete.into_iter().for_each(|(op, delete)| self.act_alone(op, delete, ctx));
            }
            Message::Forwarded { op, outcome } => {
                coordinator.on_forwarded(op, from, outcome.map(|outcome| *outcome), replica, ctx);
            }
            Message::Store { op, key, siblings, early } => {
                replica.on_store(from, op, &key, &siblings, early, ctx);
            }
            Message::Stored { op, ack, beside } => self.on_stored(sender, op, ack, beside.as_deref(), ctx),
            Message::Hint { op, target, key, siblings } => {
                hints.on_hint((from, op), target, &key, &siblings, replica, ctx);
            }
            Message::Hinted { op, durable, beside } => {
                coordinator.writes.on_hinted(op, from, durable, beside.as_deref(), replica, ctx);
            }
            Message::Fetch { op, key, .. } if !ctx.is_replica(&key) => {
                hints.on_fetch(from, op, &key, replica, ctx);
            }
            Message::Fetch { op, key, digest } => {
                replica.on_fetch(from, op, &key, digest, ctx);
            }
            Message::Fetched { op, held } => coordinator.on_fetched(op, from, held, replica, ctx),
            Message::Register { op, key, ask } => votes::on_ask(from, op, &key, &ask, replica, ctx),
            Message::Registered { op, answer } => {
                coordinator.registers.on_answer(op, from, *answer, replica, ctx);
            }
            Message::List { op, range } => self.on_list(from, op, &range, ctx),
            Message::Listed { op, page } => {
                coordinator.listings.on_listed(op, from, page.map(|page| *page), ctx);
            }
            Message::Ping(op) => ctx.send(from, Message::Pong(op)),
            Message::Pong(op) => repair.on_pong(from, op, replica, ctx),
            Message::Leavers(awaited) => repair.on_leavers(sender, &awaited, replica, ctx),
            Message::Stopping => ctx.note_stopping(from, sender.generation),
            Message::Exchange(exchange) => repair.on_exchange(sender, None, *exchange, replica, ctx),
            Message::Tagged(tag, exchange) => repair.on_exchange(sender, Some(tag), *exchange, replica, ctx),
            Message::Gossip(_)
            | Message::Attested(..)
            | Message::Notices(_)
            | Message::TimeWanted(_)
            | Message::Time(..)
            | Message::LayoutWanted
            | Message::Layouts(_)
            | Message::Decision(_) => {
                debug_assert!(false, "cluster messages must not reach the mechanisms");
            }
        }
    }

    /// Handles a node's response to a hand-off, a write or a read's result.
    fn on_stored(
        &mut self,
        sender: Sender,
        op: OpId,
        ack: Option<Ack>,
        beside: Option<&Siblings>,
        ctx: &mut Context,
    ) {
        let (Mechanisms { replica, coordinator, hints, .. }, from) = (self, sender.node);
        if hints.began(op) {
            // After a final rejection, the hint has to go, or it would hold up every later sweep.
            let is_final = ack.is_none() && beside.is_some();
            ctx.out.facts.extend(is_final.then_some(Fact::HintDropped));
            let ack = ack.filter(|_| !may_discard(sender, ctx)).or(is_final.then_some(Ack::OnDisk));
            return hints.on_stored(op, from, ack, replica, ctx);
        }
        let is_premature = may_discard(sender, ctx) && coordinator.is_new_replica(from, op, ctx)
            || sender.layout.version == 0 && coordinator.writes.needs_intact_replicas(op);
        if ack.is_some() && is_premature {
            return coordinator.writes.on_premature(op, from, beside, ctx);
        }
        coordinator.on_stored(op, from, ack, beside, replica, ctx);
    }

    /// Handles a peer's reply to a request for the time.
    pub fn on_time(&mut self, from: NodeId, question: TimeQuestion, wall: WallTime, ctx: &mut Context) {
        if question == TimeQuestion::unasked() {
            ctx.ask_for_time(&ctx.clocks.peers());
        } else if question.is_current(ctx.view) {
            ctx.note_round_trip(from, question.asked());
        }
        ctx.clocks.hear(from, question, wall, ctx.view, ctx.uncorrected);
        ctx.clocks.vote(ctx.voters(), ctx.config, ctx.uncorrected);
        ctx.now = ctx.clocks.corrected(ctx.uncorrected);
        self.coordinator.registers.on_time(&mut self.replica, ctx);
    }

    fn on_list(&mut self, from: NodeId, op: OpId, range: &ListRange, ctx: &mut Context) {
        let page = names::read(range, &mut self.replica, ctx);
        let page = page.and_then(|page| {
            Some(page.merge(self.hints.list(range, &mut self.replica, ctx)?, range.max.into()))
        });
        ctx.send(from, Message::Listed { op, page: page.map(Box::new) });
    }

    /// Handles a timer that affects only the mechanisms.
    pub fn on_timer(&mut self, timer: Timer, ctx: &mut Context) {
        match timer {
            Timer::Duplicate => self.duplicates.round(&mut self.replica.store, ctx),
            Timer::Rebuild => self.repair.rebuild.round(&mut self.replica, ctx),
            Timer::Exchange => {
                ctx.arrivals.trim(ctx.now.mono, ctx.config.consistency.timeout);
                self.repair.round(&mut self.replica, ctx);
                self.hints.find(&mut self.replica, ctx);
            }
            Timer::Handoff if self.is_suspended(ctx) => {}
            Timer::Handoff => self.hints.round(&mut self.replica, ctx),
            // On a nearly full disk, the repair may be waiting for the space that expiry frees.
            Timer::Expiry
                if self.repair.table.is_installing(&self.replica)
                    && !self.replica.store.engine.is_short_of_space() => {}
            Timer::Expiry => {
                for (op, read) in self.expiry.round(&mut self.replica, ctx) {
                    self.act_alone(op, read, ctx);
                }
            }
            Timer::Scrub => {
                self.replace_deleted_files(ctx);
                self.replica.store.engine.scrub();
                ctx.out.facts.extend(self.replica.store.engine.reclaim().then_some(Fact::ReclamationStarted));
            }
            Timer::Jobs => self.replica.store.engine.pause_jobs(false),
            Timer::Reclaim => self.replica.reclaim_urgently(ctx),
            Timer::Reserve => self.replica.restore_reserve(ctx),
            Timer::Count => {
                self.repair.recount.count(&mut self.replica, ctx);
                self.hints.find(&mut self.replica, ctx);
            }
            Timer::Recount => self.repair.recount.round(&mut self.replica, ctx),
            Timer::Salvage => self.repair.table.salvage(&self.hints.pending(), &mut self.replica, ctx),
            Timer::Probe => choose::probe_untested(ctx),
            Timer::SaveTrees => Recount::save(&mut self.replica, ctx),
            Timer::Transfer => self.repair.resume(&self.replica, ctx),
            Timer::Tombstones => self.repair.sweep.remove(&mut self.replica, ctx),
            Timer::Op(op) => {
                ctx.plan_probes();
                self.expire(op, ctx);
            }
            Timer::Late(op) => self.coordinator.hurry(op, &mut self.replica, ctx),
            Timer::Whole(op) => self.coordinator.reads.ask_another(op, ctx),
            Timer::Heartbeat
            | Timer::Sweep
            | Timer::Proposal
            | Timer::Gossip
            | Timer::Layout
            | Timer::Surplus => {
                debug_assert!(false, "the router must handle timers that need the cluster's state");
            }
        }
    }

    /// Coordinates a client's request.
    pub fn begin(&mut self, asker: Asker, request: Request, ctx: &mut Context) {
        ctx.meter.slots.note(&request.key);
        self.hints.absorb(&request.key, &mut self.replica, ctx);
        let zone = ctx.zone().clone();
        self.coordinator.begin(asker, Way::default(), &zone, request, &mut self.replica, ctx);
    }

    /// Coordinates a request that did not come from a client. The outcome arrives as if this node had forwarded the
    /// request to itself. The request is never passed on, because another node would treat it as a client's.
    fn act_alone(&mut self, op: OpId, request: Request, ctx: &mut Context) {
        self.hints.absorb(&request.key, &mut self.replica, ctx);
        let (asker, zone) = (Asker::Peer { node: ctx.me(), op }, ctx.zone().clone());
        self.coordinator.begin(asker, Way::forwarded(HOPS_MAX), &zone, request, &mut self.replica, ctx);
    }

    /// Performs this node's next step in the sweep of deleted keys.
    pub fn sweep(&mut self, ctx: &mut Context) {
        self.repair.sweep.round(|series| self.hints.has_delivered(series), &mut self.replica, ctx);
        self.repair.credit_sweep(&mut self.replica, ctx);
    }

    /// Removes the data for slots that have moved to other nodes. Returns whether all such data is gone.
    pub fn remove_surplus(&mut self, surplus: Surplus, ctx: &mut Context) -> bool {
        let Mechanisms { replica, coordinator, hints, repair, .. } = self;
        // The space limit applies only between batches, so that even a key larger than the limit is handed over.
        if surplus == Surplus::Unknown && !hints.has_room(ctx) {
            return false;
        }
        let mut hand_over =
            |target, key: &Bytes, siblings: &Siblings, replica: &mut Replica, ctx: &mut Context| {
                hints.save(target, key, siblings, LASTING, replica, ctx).is_some()
            };
        !coordinator.writes.needs_surplus(ctx) && repair.surplus.round(surplus, &mut hand_over, replica, ctx)
    }

    /// Prepares to join another cluster, which has the given strong prefixes. In-flight requests are aborted, because
    /// the data they hold has not been prepared for that cluster.
    pub fn dissolve(
        &mut self,
        strong: &StrongPrefixes,
        drops_data: bool,
        ctx: &mut Context,
    ) -> Result<(), StoreError> {
        self.replica.store.ingestion.discard();
        // A batch or a repaired table that is being written would arrive unprepared.
        let Store { ingestion, engine, .. } = &mut self.replica.store;
        if ingestion.is_pending() || engine.is_repairing() || engine.is_behind() {
            return Err(StoreError::Overloaded);
        }
        // An unreadable key would later reappear with its old dots, so the node outwaits brief read errors.
        let patience = Duration::from_millis(ctx.config.limits.read_errors_millis);
        let (errors, gap) = (&mut self.repair.survey_errors, patience.max(ctx.config.suspect_after));
        if self.replica.store.engine.may_pass(ctx.disk) && errors.note(ctx.now.mono, gap) >= patience {
            // The errors may have ended since the last repair round.
            self.repair.table.check_again(&mut self.replica, ctx);
        }
        let mut must_wait = |replica: &Replica, ctx: &mut Context| {
            replica.store.engine.may_pass(ctx.disk) && errors.note(ctx.now.mono, gap) < patience
        };
        let rest = self.undissolved.take();
        let is_resumed = rest.is_some();
        let due = (!must_wait(&self.replica, ctx))
            .then(|| rest.map_or_else(|| dissolve::survey(strong, drops_data, &mut self.replica, ctx), Ok));
        let Some(Ok(mut due)) = due.filter(|_| !must_wait(&self.replica, ctx)) else {
            self.coordinator.suspended_until =
                self.coordinator.suspended_until.max(Some(ctx.now.mono + patience));
            return Err(StoreError::Damaged);
        };
        self.coordinator.abandon(ctx);
        self.repair.leave_cluster(ctx.now.mono);
        self.hints.leave_cluster();
        ctx.out.facts.extend(is_resumed.then_some(Fact::RenumberingResumed));
        let before = self.replica.store.appended();
        let prepared = match is_resumed {
            true => dissolve::prepare_keys(&mut due, (strong, drops_data), &mut self.replica, ctx),
            false => {
                dissolve::prepare(&mut due, (strong, drops_data), &mut self.hints, &mut self.replica, ctx)
            }
        };
        if self.replica.store.appended() > before {
            // A renumbered counter that met its original would count twice.
            self.coordinator.suspended_until = Some(ctx.now.mono + RENUMBERING_PAUSE);
        }
        self.undissolved = matches!(prepared, Err(StoreError::Overloaded)).then_some(due);
        // Only a fresh survey can show that nothing is left.
        if is_resumed && prepared.is_ok() { self.dissolve(strong, drops_data, ctx) } else { prepared }
    }

    /// Adapts the mechanisms when the layouts in force change.
    pub fn relocate(&mut self, before: &Placement, ctx: &mut Context) {
        let Mechanisms { replica, coordinator, repair, .. } = self;
        replica.completeness.relocate(before, &mut replica.store, ctx);
        repair.sweep.compare_again(&mut replica.store);
        repair.agreement.relocate();
        if ctx.placement.is_some_and(|placement| placement.slots_to_fetch(ctx.me()) > 0) {
            replica.numbering.gain();
        }
        ctx.arrivals.evict(|node| before.member(node).is_none() && !ctx.view.usable(node));
        repair.sweep.leavers.relocate(before.history(), &mut replica.store, ctx);
        coordinator.relocate(replica, ctx);
        repair.rebuild.round(replica, ctx);
    }

    /// Handles an operation that has reached its deadline.
    fn expire(&mut self, op: OpId, ctx: &mut Context) {
        if self.hints.began(op) {
            self.hints.expire(op, ctx);
        } else {
            self.coordinator.expire(op, &mut self.replica, ctx);
        }
    }

    /// Tests the links to the other members after a gossip round with the members that this node has `asked`.
    pub fn watch_peers(asked: &[NodeId], ctx: &mut Context) {
        ctx.watch_links(asked);
        // No timer is set when a member returns, or when a pause in its probes ends.
        choose::probe_untested(ctx);
    }

    /// Asks the driver to run the syncs and jobs that are due.
    pub fn request_work(&mut self, ctx: &mut Context) -> Result<(), DiskError> {
        self.replica.record_fence(ctx.disk);
        self.repair.rebuild.advance(&mut self.replica, ctx);
        self.replica.request_syncs(ctx)?;
        self.repair.advance_table(&self.hints.pending(), &mut self.replica, ctx);
        self.replica.request_jobs(ctx);
        self.replica.note_events(ctx);
        ctx.meter.note_disk(self.replica.store.engine.is_writing_tables(), ctx.now.mono);
        if !self.duplicates.is_asking() {
            ctx.watch_clock();
        }
        Ok(())
    }

    /// Lists keys for a client.
    pub fn list(&mut self, tag: ClientTag, from: Place, max: u16, ctx: &mut Context) {
        self.coordinator.listings.begin(tag, from, max, ctx);
    }

    /// Replies to all waiting clients when the node shuts down.
    pub fn close(&mut self, ctx: &mut Context) {
        self.coordinator.writes.expire_all(&mut self.replica, ctx);
        self.coordinator.abandon(ctx);
        self.replace_deleted_files(ctx);
    }

    /// Replaces the log, the manifest and the identity file if another program has deleted them. The node could not
    /// start without them, but only a start would read them.
    fn replace_deleted_files(&mut self, ctx: &mut Context) {
        let lacks_log = self.replica.store.engine.check_log(ctx.disk);
        let lacks_identity = identity::replace_if_deleted(ctx.identity, ctx.disk).is_some();
        ctx.out.facts.extend((lacks_log || lacks_identity).then_some(Fact::FileDeleted));
    }

    /// Checks the invariants that hold between steps. To keep the check cheap, only the oldest operations are examined.
    pub fn invariants(&self, deadlines: usize) -> Result<(), Broken> {
        let Mechanisms { replica, coordinator, hints, .. } = self;
        replica.store.engine.invariants()?;
        if replica.check().is_err() {
            // The node is about to halt and will not send the replies that are waiting for the disk, so the remaining
            // invariants need not hold.
            return Ok(());
        }
        replica.invariants()?;
        replica.numbering.invariants(hints.len())?;
        hints.invariants()?;
        coordinator.invariants()?;
        holds(deadlines >= coordinator.len() + hints.open_ops(), "every operation has a deadline")
    }
}

/// Returns whether `sender` may have yet to learn that it has gained slots. After a restart, it would discard their
/// data as surplus, so it must not be left with the only copy of a write.
fn may_discard(sender: Sender, ctx: &Context) -> bool {
    ctx.placement.is_some_and(|it| it.id().is_newer_than(sender.layout))
}

/// Returns whether `message` comes from another cluster, or belongs to a quorum operation whose coordinator does not
/// know the current replicas.
fn is_outdated(sender: Sender, message: &Message, me: NodeId, placement: &Placement) -> bool {
    let is_moved = |slot| placement.is_outdated(sender.layout, slot);
    match message {
        // The sender has not heard that a change has ended, and this node may have removed the slot's data.
        Message::Store { op, key, .. }
            if *op != NO_REPLY
                && sender.node != me
                && !sender.layout.is_newer_than(placement.id())
                && !placement.owns(me, slot_of(key)) =>
        {
            true
        }
        _ if placement.id() == sender.layout => false,
        _ if placement.is_of_other_cluster(sender.layout) => true,
        Message::List { range, .. } => list::runs(placement, range.from.0, range.to).any(is_moved),
        _ => message.for_quorum().map(|key| slot_of(key)).is_some_and(is_moved),
    }
}

/// Returns whether `message` is a write from before its sender's restart, and the new run may already have
/// [asked](crate::node::coordinate::write::ask) for its own writes. Its next dot would cover this write unseen, so a
/// merge would only remove the data that the write replaces.
fn is_overtaken_write(sender: Sender, message: &Message, ctx: &Context) -> bool {
    matches!(message, Message::Store { .. })
        && ctx.responses.is_overtaken(sender.node, sender.generation, ctx.now.mono)
}

/// Returns whether handling `message` could mix this node's data with the sender's.
fn exposes_data(message: &Message) -> bool {
    matches!(
        message,
        Message::Store { .. }
            | Message::Fetch { .. }
            | Message::Stored { .. }
            | Message::Hint { .. }
            | Message::Register { .. }
            | Message::Exchange(_)
            | Message::Tagged(..)
    )
}

/// Records what a message reveals about its sender's health and about this node's load.
fn observe(sender: Sender, message: &Message, ctx: &mut Context) {
    // A pong says nothing about its sender's disk, so it does not end a silence.
    let answered = message.op().filter(|_| message.is_response() || matches!(message, Message::Pong(_)));
    // A higher number comes from an earlier run of this node.
    if let Some(op) = answered.map(OpId::original).filter(|&op| op < ctx.ops.peek()) {
        let (next, now) = (ctx.ops.peek(), ctx.now.mono);
        let limit = Duration(ctx.zone_distance(sender.node).0.saturating_add(PATIENCE_MAX.0));
        let resends = &mut ctx.responses.resends;
        if matches!(message, Message::Pong(_)) {
            resends.note_pong(sender.node, op, next, limit, now);
        } else if resends.time_answer(sender.node, op, next, limit, now) || !message.skips_sync() {
            resends.note_answer(sender.node, op, next, now);
        }
    }
    if let Message::Pong(op) = *message {
        ctx.responses.note_reached(sender.node, sender.generation);
        let limit = prompt(ctx.config.consistency.timeout);
        ctx.responses.idle.note_reply(sender.node, Some(op), limit, ctx.now.mono);
    }
    let is_announced = || ctx.view.generation(sender.node) == Some(sender.generation);
    if matches!(message, Message::Fetch { .. } | Message::Fetched { .. }) && !is_announced() {
        ctx.note_unannounced(sender.node, sender.generation);
    }
    if message.is_response() {
        ctx.responses.heard(sender.node, sender.generation, ctx.now.mono);
    } else if let Some(key) = message.for_quorum() {
        ctx.meter.slots.note(key);
        ctx.clients.note_served();
    } else if message.is_bulk() {
        ctx.responses.note_supply(sender.node, ctx.now.mono);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Generation, Slot};
    use crate::node::repair::tombstones::Sweep;
    use crate::node::testing::{Bench, written};
    use crate::node::wire::VERSION;
    use crate::ring::layout::{Layout, LayoutId};
    use core::assert_matches;

    fn mechanisms(bench: &mut Bench) -> Mechanisms {
        Mechanisms {
            hints: Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store"),
            replica: bench.replica.clone(),
            coordinator: Coordinator::default(),
            repair: Repair::new(false, alloc::vec![], Sweep::new(1, bench.now.mono)),
            expiry: ExpiredKeys::default(),
            duplicates: DuplicateCheck::default(),
            origin: Origin::default(),
            undissolved: None,
        }
    }

    #[test]
    fn a_replica_that_was_a_stand_in_includes_its_hints_in_a_read() {
        let mut bench = Bench::new(3);
        let (mut at, key, layout) = (mechanisms(&mut bench), Bytes::from("key"), bench.placement.id());
        let sender = Sender { node: NodeId(2), generation: Generation::nth(1), layout, version: VERSION };
        bench.act(|_, ctx| {
            at.hints.on_hint((NodeId(2), OpId(8)), NodeId(3), &key, &written("value"), &mut at.replica, ctx);
            at.on_message(sender, Message::Fetch { op: OpId(9), key: key.clone(), digest: false }, ctx);
            assert_eq!(at.replica.store.load(&key, ctx.disk).ok(), Some(written("value")));
        });
    }

    #[test]
    fn a_restarted_node_is_pinged_until_it_answers() {
        let mut bench = Bench::new(3);
        let (mut at, node, layout) = (mechanisms(&mut bench), NodeId(2), bench.placement.id());
        bench.shared.responses.closed(node, Some(Generation::nth(0)), bench.now.mono, bench.now.mono);
        bench.act(|_, ctx| ctx.ping_unreached());
        let [(NodeId(2), Message::Ping(op))] = bench.sent()[..] else { panic!("one ping should be sent") };
        let sender = Sender { node, generation: Generation::nth(1), layout, version: VERSION };
        bench.act(|_, ctx| {
            at.on_message(sender, Message::Pong(op), ctx);
            ctx.ping_unreached();
        });
        assert_eq!(bench.sent(), []);
    }

    #[test]
    fn a_pong_ends_a_silence_only_if_no_request_was_missed() {
        for has_missed in [false, true] {
            let mut bench = Bench::new(3);
            let (mut at, node, layout) = (mechanisms(&mut bench), NodeId(2), bench.placement.id());
            let sender = Sender { node, generation: Generation::nth(1), layout, version: VERSION };
            bench.act(|_, ctx| {
                if has_missed {
                    ctx.note_absent(node, ctx.now.mono);
                }
                ctx.note_closed(node);
                ctx.watch_links(&[]);
                at.on_message(sender, Message::Pong(OpId(0)), ctx);
                assert_eq!(ctx.is_in_doubt(node), has_missed);
            });
            assert_eq!(bench.sent().is_empty(), has_missed);
        }
    }

    /// If a reader with an outdated layout received a reply, it might count former replicas towards its quorum.
    #[test]
    fn a_node_with_an_older_layout_receives_the_new_layout_instead_of_a_reply() {
        let mut bench = Bench::new(4);
        let members = bench.placement.layout().members().to_vec();
        let older = Placement::of(&Layout::new(1, 3, members[..3].to_vec()).expect("valid"));
        let next = older.layout().next(3, members, alloc::vec![]).expect("valid");
        let history = older.history().followed_by(next).expect("two layouts");
        bench.placement = Placement::during(&history, None).expect("few replicas");
        let key_in = |is_moved: bool| {
            let keys = (0..1000).map(|number| Bytes::from(alloc::format!("key-{number}").as_str()));
            let has_moved = |slot: Slot| bench.placement.sets(slot).is_some();
            keys.into_iter().find(|key| has_moved(slot_of(key)) == is_moved).expect("one of 1000")
        };
        let (moved, kept) = (key_in(true), key_in(false));
        let mut at = mechanisms(&mut bench);
        let mut reply = |key: &Bytes, layout| {
            let fetch = Message::Fetch { op: OpId(9), key: key.clone(), digest: false };
            let sender = Sender { node: NodeId(2), generation: Generation::nth(1), layout, version: VERSION };
            bench.act(|_, ctx| at.on_message(sender, fetch, ctx));
            bench.sent().pop().expect("a reply").1
        };
        assert_eq!(reply(&moved, older.id()), Message::Layouts(Box::new(history.clone())));
        assert_matches!(reply(&kept, older.id()), Message::Fetched { .. });
        // A node from a different cluster of the same name may follow different rules for this key.
        let other = LayoutId { founding: 5, ..history.id() };
        assert_eq!(reply(&kept, other), Message::Layouts(Box::new(history.clone())));
        for (key, is_refused) in [(moved, true), (kept, false)] {
            let slot = slot_of(&key);
            let range = Box::new(ListRange { from: (slot, key), to: Slot(slot.0 + 1), max: 1 });
            let sender = Sender {
                node: NodeId(2),
                generation: Generation::nth(1),
                layout: older.id(),
                version: VERSION,
            };
            bench.act(|_, ctx| at.on_message(sender, Message::List { op: OpId(9), range }, ctx));
            assert_eq!(matches!(bench.sent()[..], [(_, Message::Layouts(_))]), is_refused);
        }
    }
}
