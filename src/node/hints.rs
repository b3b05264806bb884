//! Hinted hand-off: this node keeps writes for replicas that are down and delivers them once those replicas are usable
//! again (Dynamo, section 4.6). A delivered hint is deleted only after the recipient has stored it on disk, and only if
//! nothing has been added to the hint in the meantime.

mod delivered;
mod flow;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::invariant::Broken;
use crate::base::limits::PerReplica;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::siblings::Siblings;
use crate::disk::Disk;
use crate::member::keepers::{MANY, published};
use crate::node::context::Context;
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::hints::delivered::Delivered;
use crate::node::hints::flow::Flow;
use crate::node::listing::{KeyEntry, KeyPage, ListRange};
use crate::node::message::{Held, Message, NO_REPLY};
use crate::node::replica::hint_store::{self, Saved};
use crate::node::replica::names::READ_MAX;
use crate::node::replica::store::{Store, StoreError};
use crate::node::replica::{Replica, keyspace, note_error};
use crate::quorum::write::Ack;
use crate::repair::hint::{HintIndex, LASTING, TargetHints};
use crate::repair::refetch::Place;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::storage::{Position, ReadError, Suspect};

/// A busy node may send one hint for this many requests that it serves.
const NEGLIGIBLE: usize = 16;
/// A required hint may evict one optional hint per this many bytes of its own size, which bounds the work.
const SMALL_HINT: usize = 32;

/// The hints stored on this node's disk, along with the hand-offs in progress.
#[derive(Clone, Debug, Hash)]
pub struct Hints {
    index: HintIndex,
    /// Whether damage may have kept some hints out of the index.
    is_partial: bool,
    handoffs: SortedMap<OpId, Handoff>,
    delivered: Delivered,
    flows: SortedMap<NodeId, Flow>,
    /// The summed [effort](effort_of) of the hints that have been in flight in this round.
    effort: usize,
    /// The series that a sweep is waiting for, and the index's version once all nodes had begun that series.
    swept: Option<(u32, u64)>,
}

/// A hint that has been sent but not yet acknowledged.
#[derive(Clone, Debug, Hash)]
struct Handoff {
    sent: Instant,
    deadline: Instant,
    /// The replica for which the hint is kept.
    target: NodeId,
    /// The recipients that have not acknowledged the hint yet: the target, unless the key has moved to other replicas.
    to: PerReplica<NodeId>,
    key: Bytes,
    /// The version of the hint that was sent.
    version: u64,
    siblings: Arc<Siblings>,
    bytes: usize,
}

impl Hints {
    /// Indexes the hints left on disk by a previous run.
    pub fn open(store: &mut Store, disk: &mut dyn Disk) -> Result<Hints, ReadError> {
        let mut index = HintIndex::default();
        hint_store::index(&mut index, store, disk)?;
        Ok(Hints {
            index,
            is_partial: affects_hints(&store.engine.suspects(disk)),
            handoffs: SortedMap::new(),
            delivered: Delivered::default(),
            flows: SortedMap::new(),
            effort: 0,
            swept: None,
        })
    }

    /// Indexes the hints that damage may have hidden since startup, once no known damage affects any hints.
    pub fn find(&mut self, replica: &mut Replica, ctx: &mut Context) {
        if !self.is_partial {
            return;
        }
        let (store, known) = (&mut replica.store, self.index.len());
        let damage = store.engine.suspects(ctx.disk);
        if affects_hints(&damage) {
            return;
        }
        self.is_partial = hint_store::index(&mut self.index, store, ctx.disk).is_err()
            || store.engine.suspects(ctx.disk) != damage;
        if self.index.len() > known {
            self.swept = None;
            ctx.fact(Fact::HintFound);
        }
    }

    /// Returns whether this node has delivered the hints that it held at the first call for `series`. A sweep cannot
    /// wait for later hints too, because a busy node may never be without hints.
    pub fn has_delivered(&mut self, series: u32) -> bool {
        self.swept.take_if(|(swept, _)| *swept != series);
        let &mut (_, version) = self.swept.get_or_insert((series, self.index.version()));
        !self.is_partial && !self.index.owes(version)
    }

    /// Forgets the delivered hints and those that a sweep is waiting for, because another cluster numbers its series
    /// independently.
    pub fn leave_cluster(&mut self) {
        (self.swept, self.delivered) = Default::default();
    }

    /// Keeps a hint for `target` and replies once the hint is on disk. If this node's earlier hints for the key contain
    /// data that the new hint does not cover, the reply describes that data. The request may come from this node
    /// itself.
    pub fn on_hint(
        &mut self,
        (from, op): (NodeId, OpId),
        target: NodeId,
        key: &Bytes,
        siblings: &Siblings,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        // The backlog consists of replies, so an optional hint does not add to it. The engine limits its own work.
        let refused = op != NO_REPLY && replica.is_backlogged(from, ctx);
        if refused && replica.will_acknowledge(from, op) {
            // The coordinator has resent a hint that is waiting for the disk. A refusal would overtake its reply.
            return;
        }
        let known = if op == NO_REPLY { None } else { self.kept_of(key, replica, ctx) };
        // Requested hints are never dropped, because the coordinator may be relying on them.
        let since = if op == NO_REPLY { ctx.uncorrected.wall } else { LASTING };
        let position = if refused { None } else { self.keep(target, key, siblings, since, replica, ctx) };
        if position.is_none() && from == ctx.me() && op != NO_REPLY {
            replica.numbering.hint_gone(key);
        }
        match position {
            _ if op == NO_REPLY => {}
            Some(position) => {
                let beside = known.and_then(|known| known.beside(siblings)).map(Box::new);
                replica.reply_when_durable(position, from, Message::Hinted { op, durable: true, beside });
            }
            None => ctx.send(from, Message::Hinted { op, durable: false, beside: None }),
        }
    }

    /// Replies with this node's merged hints for a key, including those that it has just [delivered]. Like a replica,
    /// this node returns only data that is on some disk.
    pub fn on_fetch(
        &mut self,
        from: NodeId,
        op: OpId,
        key: &Bytes,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let mut targets = self.index.targets_of(key);
        if let Some(placement) = ctx.placement.filter(|_| self.is_partial) {
            targets.extend(placement.replicas(slot_of(key)));
        }
        let kept = hint_store::load_all(&mut replica.store, key, &targets, ctx.disk);
        // A node that asks for its own writes would take an unreadable hint for proof that there are none.
        // Hints for several targets may also be too large to send together.
        let Some(mut kept) = kept.ok().filter(Siblings::is_valid) else {
            ctx.fact(Fact::DamageRefused);
            return ctx.send(from, Message::Fetched { op, held: Held::Refused });
        };
        let waits = !kept.is_empty() && replica.store.unsynced_hints.contains(key);
        if waits && replica.is_backlogged(from, ctx) {
            return ctx.send(from, Message::Fetched { op, held: Held::Refused });
        }
        if let Some(mut all) = self.delivered.get(key, ctx).cloned() {
            ctx.fact(Fact::HintRecalled);
            all.merge(&kept);
            kept = if all.is_valid() { all } else { kept };
        }
        let reply = Message::Fetched { op, held: Held::Hints(Arc::new(kept)) };
        if waits {
            replica.reply_when_durable(replica.store.appended(), from, reply);
        } else {
            ctx.send(from, reply);
        }
    }

    /// Merges this node's hints for a key into its own data before a request. A stand-in can become a replica of the
    /// key before it has delivered its hints, and no coordinator asks a replica for its hints.
    /// Returns false if one of those hints is unreadable.
    pub fn absorb(&self, key: &Bytes, replica: &mut Replica, ctx: &mut Context) -> bool {
        if !self.index.lasts(key) || !ctx.is_replica(key) {
            return true;
        }
        if let Some(kept) = self.kept_of(key, replica, ctx)
            && let Err(error) = replica.merge_hints(key, &kept, ctx)
        {
            note_error(error, ctx);
        }
        let store = &mut replica.store;
        !store.engine.is_damaged()
            || hint_store::load_all(store, key, &self.index.targets_of(key), ctx.disk).is_ok()
    }

    /// Returns a page of keys for which this node keeps hints or has just [delivered](Delivered) them. The entries also
    /// reflect this node's own data, so there is no page if that data is unreadable.
    pub fn list(&self, range: &ListRange, replica: &mut Replica, ctx: &mut Context) -> Option<KeyPage> {
        let (from, to, max) = (&range.from, &(range.to, Bytes::default()), range.max.into());
        let kept = self.page(&mut self.index.places(from, to), max, replica, ctx)?;
        Some(kept.merge(self.page(&mut self.delivered.places(from, to), max, replica, ctx)?, max))
    }

    fn page(
        &self,
        places: &mut dyn Iterator<Item = &Place>,
        max: usize,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<KeyPage> {
        let mut page = KeyPage { entries: Vec::new(), next: None };
        let mut bytes = 0;
        for place in places {
            if page.entries.len() >= max || bytes >= READ_MAX {
                page.next = Some(place.clone());
                break;
            }
            let mut siblings = self.kept_of(&place.1, replica, ctx).unwrap_or_default();
            if let Some(delivered) = self.delivered.get(&place.1, ctx) {
                siblings.merge(delivered);
            }
            // An entry for an unreadable hint would look like a delete.
            if siblings.is_empty() {
                continue;
            }
            if ctx.is_replica(&place.1) {
                siblings.join(&replica.store.load(&place.1, ctx.disk).ok()?);
            }
            bytes += place.1.len() + siblings.value_bytes();
            page.entries.push(KeyEntry::new(&place.1, &siblings, ctx.now.wall));
        }
        Some(page)
    }

    pub fn targets_of(&self, key: &[u8]) -> Vec<NodeId> {
        self.index.targets_of(key)
    }

    /// Returns the merged data from all readable hints for a key, or `None` if there are none.
    fn kept_of(&self, key: &Bytes, replica: &mut Replica, ctx: &mut Context) -> Option<Siblings> {
        let targets = self.index.targets_of(key);
        if targets.is_empty() {
            return None;
        }
        Some(hint_store::load_readable(&mut replica.store, key, &targets, ctx.disk))
    }

    /// Stores a hint and returns its log position. Returns `None` if the hint cannot be stored; in that case, only
    /// repair can deliver the write to `target`, unless another node holds a hint for it.
    fn keep(
        &mut self,
        target: NodeId,
        key: &Bytes,
        siblings: &Siblings,
        since: WallTime,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Position> {
        let size = key.len() + siblings.value_bytes();
        let is_full = |index: &HintIndex, ctx: &Context| {
            ctx.config.limits.hints_bytes_max.saturating_sub(index.bytes()) < size
                || (index.weight() >= ctx.config.limits.hints_max && !index.has(target, key))
        };
        let may_evict = since == LASTING && size <= ctx.config.limits.hints_bytes_max;
        for _ in 0..ctx.config.limits.hints_dropped.max(size / SMALL_HINT) {
            if !may_evict
                || !is_full(&self.index, ctx)
                || !self.drop_oldest(LASTING, Fact::HintsFull, replica, ctx)
            {
                break;
            }
        }
        let is_full = is_full(&self.index, ctx);
        if is_full && self.index.older_than(LASTING).is_none() {
            replica.refused_hint = Some(replica.refused_hint.map_or(size, |least| least.min(size)));
        }
        if target == ctx.me() || is_full || replica.store.admit(siblings).is_err() {
            ctx.out.facts.extend(is_full.then_some(Fact::HintsFull));
            ctx.fact(Fact::HintDropped);
            return None;
        }
        self.save(target, key, siblings, since, replica, ctx)
    }

    /// Returns whether the hints are below both limits, or there are none.
    pub fn has_room(&self, ctx: &Context) -> bool {
        self.index.bytes() < ctx.config.limits.hints_bytes_max.max(1)
            && self.index.weight() < ctx.config.limits.hints_max.max(1)
    }

    /// Stores a hint regardless of the space limit and returns its log position. Returns `None` if the write fails.
    pub fn save(
        &mut self,
        target: NodeId,
        key: &Bytes,
        siblings: &Siblings,
        since: WallTime,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Position> {
        match hint_store::save(&mut replica.store, target, key, siblings, since, ctx.disk) {
            Ok(Saved { bytes, since, position }) => {
                let before = self.index.bytes();
                self.index.insert(target, key.clone(), bytes, since);
                if siblings.has_guest_write() {
                    self.index.mark_needed(target, key);
                }
                // A hint that shrinks makes no room if there are too many hints.
                let are_few = self.index.weight() < ctx.config.limits.hints_max;
                replica.refused_hint.take_if(|_| are_few && self.index.bytes() < before);
                ctx.fact(Fact::HintStored);
                Some(position)
            }
            Err(error) => {
                note_error(error, ctx);
                ctx.fact(Fact::HintDropped);
                None
            }
        }
    }

    /// Replaces the contents of a hint.
    pub fn replace(
        &mut self,
        target: NodeId,
        key: &Bytes,
        siblings: Siblings,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), StoreError> {
        let saved = hint_store::replace(&mut replica.store, target, key, siblings, ctx.disk)?;
        self.index.insert(target, key.clone(), saved.bytes, saved.since);
        Ok(())
    }

    /// Drops expired hints and hands off any others that a replica can currently accept. The number of hints in flight
    /// is limited by a window, which shrinks while background work is slowing down client requests.
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let limit = WallTime(ctx.uncorrected.wall.0.saturating_sub(ctx.config.hint_age_max.0));
        for _ in 0..ctx.config.limits.hints_dropped {
            if !self.drop_oldest(limit, Fact::HintExpired, replica, ctx) {
                break;
            }
        }
        self.delivered.round(ctx);
        self.flows.retain(|&target, _| self.index.kept_for(target) > 0);
        let open = self.handoffs.values().map(|handoff| effort_of(handoff.bytes)).sum();
        let (effort, negligible) = (core::mem::replace(&mut self.effort, open), negligible(ctx));
        let clients_suffer = ctx.clients.suffer() && effort >= negligible;
        ctx.out.facts.extend((clients_suffer && self.index.is_moving()).then_some(Fact::HandoffSlowed));
        ctx.clients.is_handoff_slowest =
            self.index.is_moving() && (self.index.is_slowest() || effort / 2 < negligible);
        self.index.adapt(clients_suffer, ctx.config.limits.hints_in_flight);
        let Some(placement) = ctx.placement else { return };
        for target in self.index.targets() {
            self.hand_off_to(target, placement, replica, ctx);
        }
        let tolerated = Duration::from_micros(ctx.config.limits.tolerated_micros);
        ctx.clients.begin_round(self.index.is_moving(), tolerated);
    }

    /// Drops the oldest hint if it was stored before `limit`, reporting `why` as the reason. Returns false if no hint
    /// is that old or if the deletion fails. A hint that a coordinator may rely on is never dropped.
    fn drop_oldest(&mut self, limit: WallTime, why: Fact, replica: &mut Replica, ctx: &mut Context) -> bool {
        let oldest = self.index.older_than(limit);
        let is_dropped = oldest.is_some_and(|(target, key)| self.forget(target, &key, replica, ctx));
        if is_dropped {
            ctx.fact(why);
            ctx.fact(Fact::HintDropped);
        }
        is_dropped
    }

    fn hand_off_to(
        &mut self,
        target: NodeId,
        placement: &Placement,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        // Even while a target is down, its hints can be delivered if their keys have moved to other replicas.
        let (kept, skips_max) = (self.index.kept_for(target), ctx.config.limits.hints_skipped);
        let mut skips = kept.min(skips_max);
        let flow = self.flows.get(&target).copied().unwrap_or_default();
        let mut in_flight: usize =
            self.handoffs.values().filter(|it| it.target == target).map(|it| it.bytes).sum();
        let sharers = self.index.sharers(|node| node == target || ctx.usable(node));
        while skips > 0
            && flow.admits(self.index.in_flight_to(target), in_flight, ctx.config.limits.in_flight_bytes)
            && let Some((key, version)) = self.index.next_for(target, sharers)
        {
            let Some(to) = self.recipients(target, &key, placement, ctx) else {
                self.index.failed(target, &key, version);
                skips -= 1;
                ctx.out.facts.extend((skips == 0 && kept > skips_max).then_some(Fact::HintsSkipped));
                continue;
            };
            let Some(siblings) = load(target, &key, replica, ctx) else {
                return self.index.failed(target, &key, version);
            };
            if siblings.is_empty() {
                // The hint was in a damaged table that has since been rewritten without the hint.
                self.remove(target, &key, replica);
                ctx.fact(Fact::HintLost);
                ctx.fact(Fact::HintDropped);
                continue;
            }
            if !to.contains(&target) {
                ctx.fact(Fact::HintRerouted);
            }
            let (sent, bytes) = (ctx.now.mono, key.len() + siblings.value_bytes());
            let is_congested = ctx.responses.queues.congestion(target, sent).is_some();
            let deadline = sent + flow.patience(bytes, is_congested, ctx.config.consistency.timeout);
            let op = ctx.begin_op(deadline);
            let is_withheld = replica.withholds(&key, &siblings);
            for &node in &to {
                let store = Message::Store { op, key: key.clone(), siblings: siblings.clone(), early: false };
                match is_withheld {
                    true => replica.reply_when_durable(replica.store.appended(), node, store),
                    false => ctx.send(node, store),
                }
            }
            in_flight += bytes;
            self.effort = self.effort.saturating_add(effort_of(bytes));
            self.handoffs.insert(op, Handoff { sent, deadline, target, to, key, version, siblings, bytes });
        }
    }

    /// Returns the nodes that must store a hint before this node deletes it, or `None` if the hint has to wait.
    fn recipients(
        &self,
        target: NodeId,
        key: &Bytes,
        placement: &Placement,
        ctx: &mut Context,
    ) -> Option<PerReplica<NodeId>> {
        let (mut to, slot) = (heirs(target, key, placement, ctx)?, slot_of(key));
        if to[..] == [target] && placement.history().is_joining(target) && self.index.is_needed(target, key) {
            // An abort may abandon a joining node's data. If it was a member before, the hint may be the only copy.
            let lasts = |&node: &NodeId| placement.keeps(node, slot) && !placement.gains(node, slot);
            let lasting: PerReplica<NodeId> =
                placement.replicas(slot).iter().copied().filter(lasts).collect();
            if !lasting.is_empty() {
                to.push(ready_replica(lasting, ctx)?);
            }
        }
        Some(to)
    }

    pub fn errand(&self, op: OpId) -> Option<Errand> {
        self.handoffs.get(&op).map(|handoff| Errand::Handoff { target: handoff.target })
    }

    /// Returns whether `op` is an in-flight hand-off.
    pub fn began(&self, op: OpId) -> bool {
        self.handoffs.contains_key(&op)
    }

    /// Handles a reply to a hand-off. `ack` is `None` if the replica rejected the hint. The hint is not deleted until
    /// the write is on every recipient's disk.
    pub fn on_stored(
        &mut self,
        op: OpId,
        from: NodeId,
        ack: Option<Ack>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(handoff) = self.handoffs.get_mut(&op).filter(|handoff| handoff.to.contains(&from)) else {
            return;
        };
        if ack == Some(Ack::InMemory) {
            return;
        }
        handoff.to.retain(|node| *node != from);
        if ack.is_some() && !handoff.to.is_empty() {
            return;
        }
        let Some(Handoff { sent, deadline, target, key, version, siblings, bytes, .. }) =
            self.handoffs.remove(&op)
        else {
            return;
        };
        ctx.end_op(op, deadline);
        let flow = self.flows.entry(target).or_default();
        if ack.is_none() {
            ctx.fact(Fact::HandoffRefused);
            flow.note_refusal();
            return self.index.failed(target, &key, version);
        }
        flow.note_answer(bytes, sent, ctx.config.consistency.timeout, ctx.now.mono);
        // If the deletion fails or is lost in a crash, the hint is delivered twice, which is harmless.
        let is_complete = self.index.delivered(target, &key, version);
        if is_complete && self.index.is_needed(target, &key) {
            self.delivered.insert(&key, siblings, ctx);
        }
        if !is_complete {
            ctx.fact(Fact::HintChanged);
        } else if self.forget(target, &key, replica, ctx) {
            ctx.fact(Fact::HintDelivered);
        } else {
            // The store is not accepting deletions, so another hand-off would just redeliver the same hint.
            return;
        }
        if let Some(placement) = ctx.placement {
            self.hand_off_to(target, placement, replica, ctx);
        }
    }

    /// Times out a hand-off. The hint is resent in a later round.
    pub fn expire(&mut self, op: OpId, ctx: &mut Context) {
        if let Some(Handoff { sent, target, key, version, .. }) = self.handoffs.remove(&op) {
            ctx.fact(Fact::HandoffExpired);
            self.flows.entry(target).or_default().note_timeout(sent, ctx.now.mono);
            self.index.failed(target, &key, version);
        }
    }

    /// Deletes a hint. Returns false if the deletion cannot currently be written, in which case the hint stays in the
    /// index so that a later round can delete it and free its disk space.
    pub fn forget(&mut self, target: NodeId, key: &Bytes, replica: &mut Replica, ctx: &mut Context) -> bool {
        let is_deleted = hint_store::remove(&mut replica.store, target, key, ctx.disk).is_ok();
        if is_deleted {
            self.remove(target, key, replica);
        }
        is_deleted
    }

    /// Removes the index entry for a hint that is no longer on disk.
    fn remove(&mut self, target: NodeId, key: &Bytes, replica: &mut Replica) {
        let before = self.index.bytes();
        self.index.remove(target, key);
        replica.store.engine.note_obsolete(before - self.index.bytes());
        replica.numbering.hint_gone(key);
        replica.refused_hint = None;
    }

    pub fn len(&self) -> usize {
        self.index.len()
    }

    /// Returns the [list](published) of the nodes for which this node, `me`, keeps hints. A hint that damage hides
    /// could be for any node. Requests look only for the hints of a key's present replicas, so the list includes those
    /// replicas if a target has lost the slot.
    pub fn targets(&self, me: NodeId, placement: Option<&Placement>) -> Vec<NodeId> {
        let (mut needed, mut others) = (SortedSet::new(), self.index.targets());
        for &target in &others {
            needed.extend(self.index.needed_slots(target).next().map(|_| target));
            let Some(placement) = placement else { continue };
            for slot in self.index.needed_slots(target).filter(|&slot| !placement.owns(target, slot)) {
                let replicas = placement.replicas(slot).iter().copied();
                needed.extend(replicas.filter(|&node| node != me && placement.keeps(node, slot)));
            }
        }
        others.retain(|target| !needed.contains(target));
        if self.is_partial { [MANY].into() } else { published(needed.into_iter().collect(), &others) }
    }

    /// Returns a function that tells whether a hint for a target and a key awaits delivery, unless damage may hide it.
    pub fn pending(&self) -> impl Fn(NodeId, &[u8]) -> Option<bool> {
        |target, key| Some(self.index.has(target, key)).filter(|&is_indexed| is_indexed || !self.is_partial)
    }

    /// Returns whether this node keeps a hint for a key.
    pub fn keeps(&self, key: &[u8]) -> bool {
        self.index.keeps(key)
    }

    pub fn is_empty(&self) -> bool {
        self.index.len() == 0
    }

    /// Returns the number of in-flight hand-offs.
    pub fn open_ops(&self) -> usize {
        self.handoffs.len()
    }

    /// Returns a per-target summary of the stored hints.
    pub fn kept(&self) -> impl Iterator<Item = TargetHints> {
        self.index.kept()
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        self.index.invariants()
    }
}

/// Returns the recipients of the hint for `target` and `key`, or `None` if the hint has to wait. If `target` is a
/// replica of the key under the newest layout, it is the only recipient. Otherwise, this node applies the hint itself
/// if it is the target's successor, or if it is a replica and there is no successor. Any other replica may have the
/// write already, if only as a hint, so handing the hint to just one of them could leave one copy fewer. The hint
/// therefore goes to all usable replicas, which must form a majority and include the successor.
///
/// A replica that is about to lose the slot is not eligible. It would accept the hint, but it may already have sent the
/// slot's data to the new replicas. The hinted write would then be lost when the replica removed the slot's data at the
/// end of the layout change.
fn heirs(target: NodeId, key: &Bytes, placement: &Placement, ctx: &Context) -> Option<PerReplica<NodeId>> {
    let slot = slot_of(key);
    if placement.keeps(target, slot) {
        return ctx.usable(target).then(|| [target].into_iter().collect());
    }
    // Each node that loses the slot has its own successor, so the hints for two such nodes go to different successors.
    let replicas = placement.replicas(slot).iter().copied();
    let rank = replicas.clone().filter(|&node| !placement.keeps(node, slot)).position(|node| node == target);
    let kept = replicas.filter(|&node| placement.keeps(node, slot));
    // If several changes overlap, a node may gain the slot in one and lose it in the next.
    let successor = rank.and_then(|rank| kept.clone().filter(|&node| placement.gains(node, slot)).nth(rank));
    let successor = successor.or(Some(ctx.me()).filter(|&me| placement.keeps(me, slot)));
    // An abort may abandon a joining node's data, whereas it waits for that node's hints.
    if successor == Some(ctx.me()) && !placement.history().is_joining(ctx.me()) {
        return Some([ctx.me()].into_iter().collect());
    }
    let usable: PerReplica<NodeId> = kept.clone().filter(|&node| ctx.usable(node)).collect();
    (2 * usable.len() > kept.count() && successor.is_none_or(|node| ctx.usable(node))).then_some(usable)
}

/// Returns one of the `replicas` that responds and has space left. The choice is random, so that a replica whose disk
/// hangs does not hold up the hint for ever.
fn ready_replica(mut replicas: PerReplica<NodeId>, ctx: &mut Context) -> Option<NodeId> {
    replicas.retain(|&mut node| ctx.responds(node) && ctx.view.standing(node).load.has_space());
    ctx.rng.pick(&replicas).copied()
}

/// Returns the effort per round below which a hand-off does not give way to clients. On a busy node, a slower hand-off
/// would not help them, and their requests cost more for as long as hints remain. On any other node, the bottleneck may
/// be the target or its link, where even a few hints delay requests.
fn negligible(ctx: &Context) -> usize {
    if ctx.view.own_standing().load.is_high() { ctx.clients.requests() / NEGLIGIBLE } else { 0 }
}

/// Returns the number of requests that cost about as much as a hint of `bytes`.
fn effort_of(bytes: usize) -> usize {
    bytes.div_ceil(1 << 10)
}

fn affects_hints(damage: &[Suspect]) -> bool {
    let (from, to) = keyspace::hint_range();
    damage.iter().flat_map(|table| &table.ranges).any(|range| *range.first < *to && *from <= *range.last)
}

/// Reads a hint, or returns `None` if it is damaged. A damaged hint stays on disk; other nodes usually hold the same
/// write.
fn load(target: NodeId, key: &Bytes, replica: &mut Replica, ctx: &mut Context) -> Option<Arc<Siblings>> {
    let loaded: Result<_, StoreError> = hint_store::load(&mut replica.store, target, key, ctx.disk);
    if loaded.is_err() {
        ctx.fact(Fact::DamageRefused);
    }
    loaded.ok()
}

#[cfg(test)]
mod tests;
