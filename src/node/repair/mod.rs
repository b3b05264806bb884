//! Repair: the mechanisms that restore missing data on this node. Data can be absent because the node has missed writes
//! or because its disk has been damaged or lost.
//!
//! | what happened | detected by | mechanism |
//! |---|---|---|
//! | a replica missed a write | a periodic Merkle tree comparison | [`merkle`], and [`catch_up`] if it missed many |
//! | a table is damaged | a checksum | [`table`]: refetches the damaged ranges and rewrites the table |
//! | the damage has cleared | the engine's list of damaged tables | [`recount`]: completes the Merkle trees |
//! | a repair has dropped index entries | the damaged ranges | [`reindex`]: indexes every key again |
//! | the disk was lost or is an old copy | the identity file and the peers | [`rebuild`]: refetches everything |
//! | the node has gained slots | the layout | [`rebuild`]: fetches their data |
//! | the number of replicas is about to fall | the layout | [`verification`]: verifies all tables |
//! | the node has lost slots | the layout | [`surplus`]: removes their data |
//!
//! The [`tombstones`] module removes the tombstones of deleted keys, and [`swept`] keeps a transfer from resurrecting
//! those keys.
//!
//! Both table repair and a rebuild's [`transfer`] use the pages defined in [`crate::repair::refetch`]. Read repair is
//! not part of this module; the coordinator of each read performs it.

pub mod agreement;
pub mod batch_sizes;
pub mod catch_up;
pub mod comparison;
pub mod damage_age;
pub mod deliveries;
pub mod forecast;
mod hint_salvage;
pub mod holdup;
pub mod late_frames;
pub mod leavers;
pub mod left_out;
pub mod listings;
pub mod merkle;
pub mod old_answers;
pub mod rebuild;
pub mod recount;
pub mod reindex;
pub mod sent_pages;
pub mod streak;
pub mod surplus;
pub mod swept;
pub mod table;
pub mod tag;
pub mod throttle;
pub mod tombstones;
pub mod transfer;
pub mod verification;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::limits::Limits;
use crate::node::message::Message;
use crate::node::repair::agreement::Agreement;
use crate::node::repair::catch_up::CatchUp;
use crate::node::repair::deliveries::Deliveries;
use crate::node::repair::hint_salvage::IsPending;
use crate::node::repair::merkle::MerkleRepair;
use crate::node::repair::rebuild::Rebuild;
use crate::node::repair::recount::Recount;
use crate::node::repair::sent_pages::SentPages;
use crate::node::repair::streak::Streak;
use crate::node::repair::surplus::SurplusRemoval;
use crate::node::repair::table::TableRepair;
use crate::node::repair::tombstones::Sweep;
use crate::node::repair::verification::Verification;
use crate::node::replica::{Replica, pages, promises};
use crate::node::wire::Sender;
use crate::repair::exchange::{self, Action, Exchange, Response, TransferPage};
use crate::repair::refetch::{Content, Part};
use crate::repair::wanted::Wanted;
use crate::ring::slots::SlotSet;
use crate::storage::{Position, Suspect};

/// A node's repair mechanisms.
#[derive(Clone, Debug, Hash)]
pub struct Repair {
    pub(in crate::node) merkle: MerkleRepair,
    catch_up: CatchUp,
    sent_pages: SentPages,
    /// The end of the log as of an earlier round, and the time of that round.
    logged: (Position, Instant),
    /// Whether a sync has taken a whole round and far longer than usual, a sign that the disk has slowed down or that
    /// inputs are piling up. While this flag is set, the node starts no Merkle comparisons, because they would find the
    /// same differences again and could keep the node overloaded indefinitely.
    is_lagging: bool,
    pub(in crate::node) agreement: Agreement,
    pub(in crate::node) recount: Recount,
    pub(in crate::node) table: TableRepair,
    pub(in crate::node) verification: Verification,
    pub(in crate::node) rebuild: Rebuild,
    pub(in crate::node) surplus: SurplusRemoval,
    pub(in crate::node) sweep: Sweep,
    /// The read errors that keep this node from yielding to another cluster.
    pub(in crate::node) survey_errors: Streak,
}

impl Repair {
    /// Creates the repair mechanisms. `is_tail_uncertain` is true if the log does not end with a clean shutdown.
    /// `damage` lists the damaged tables, whose unreadable keys are missing from the Merkle trees.
    pub fn new(is_tail_uncertain: bool, damage: Vec<Suspect>, sweep: Sweep) -> Repair {
        Repair {
            merkle: MerkleRepair::new(is_tail_uncertain),
            catch_up: CatchUp::default(),
            sent_pages: SentPages::default(),
            logged: Default::default(),
            is_lagging: false,
            agreement: Agreement::default(),
            recount: Recount::new(damage),
            table: TableRepair::default(),
            verification: Verification::default(),
            rebuild: Rebuild::default(),
            surplus: SurplusRemoval::default(),
            sweep,
            survey_errors: Streak::default(),
        }
    }

    /// Discards any progress that applies only to this node's current cluster.
    pub fn leave_cluster(&mut self, now: Instant) {
        self.table.abandon();
        // The keys that await delivery are about to get dots that this cluster must not see.
        self.merkle.deliveries = Deliveries::default();
        self.surplus = SurplusRemoval::default();
        self.sweep.reset(0, now);
    }

    /// Runs one repair round. Damaged tables are repaired before Merkle trees are compared, because unreadable data is
    /// worse than stale data.
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) {
        self.catch_up.round(ctx);
        self.note_lag(replica, ctx);
        self.merkle.deliveries.round(ctx);
        self.merkle.listings.round(ctx.now.mono);
        self.sent_pages.round(ctx);
        self.repair_tables(replica, ctx);
        if self.compares_trees(replica, ctx) && !self.is_lagging {
            self.merkle.round(replica, ctx);
        }
    }

    fn note_lag(&mut self, replica: &Replica, ctx: &Context) {
        let ((position, since), engine) = (self.logged, &replica.store.engine);
        // A node with a full disk cannot sync but may still have data that other replicas lack.
        let is_behind = engine.durable() < position && !engine.is_full();
        let patience = ctx.responses.disk_patience().min(ctx.config.consistency.timeout);
        if !is_behind || ctx.now.mono.since(since) >= patience {
            (self.is_lagging, self.logged) = (is_behind, (replica.store.appended(), ctx.now.mono));
        }
    }

    fn repair_tables(&mut self, replica: &mut Replica, ctx: &mut Context) {
        // This scan may find damage. The trees and the sweep must learn of it before a repair can remove it again.
        self.table.reindex.round(&mut replica.store, ctx);
        self.recount.round(replica, ctx);
        if replica.store.engine.is_damaged() {
            // A repair may lose keys that the sweep has compared, and a floor would then declare them deleted.
            self.sweep.compare_again(&mut replica.store);
        }
        self.table.round(replica, ctx);
    }

    /// Advances the repair of a table. Once it has ended, the next table does not have to wait for a round.
    pub fn advance_table(&mut self, is_pending: IsPending, replica: &mut Replica, ctx: &mut Context) {
        let has_ended = self.table.file().is_some_and(|file| !replica.store.engine.is_suspect(file.number));
        self.table.advance(&mut self.rebuild, is_pending, replica, ctx);
        if has_ended {
            self.repair_tables(replica, ctx);
        }
    }

    /// Counts a sweep's comparison as a pass with every replica. A hot key can keep ordinary passes open for ever.
    pub fn credit_sweep(&mut self, replica: &mut Replica, ctx: &Context) {
        let (Some(began), Some(placement)) = (self.sweep.compared_since.take(), ctx.placement) else {
            return;
        };
        for node in placement.partners(ctx.me()) {
            self.agreement.note(node, None, placement, began);
            replica.numbering.has_keys_of(node, placement.partners(ctx.me()));
        }
    }

    /// Handles a peer's confirmation that the frames before the ping `op` have left the link.
    pub fn on_pong(&mut self, from: NodeId, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        self.sent_pages.on_pong(from, op, ctx);
        self.merkle.deliveries.on_pong(from, op, replica, ctx);
    }

    /// Handles a source's list of leavers. A list from another layout may name a node that has since been given up.
    pub fn on_leavers(
        &mut self,
        from: Sender,
        awaited: &[(NodeId, Duration)],
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if ctx.placement.is_some_and(|placement| placement.id() == from.layout) {
            self.sweep.leavers.inherit(awaited, &mut replica.store, ctx);
        }
    }

    /// Sends any delayed requests that are now due.
    pub fn resume(&mut self, replica: &Replica, ctx: &mut Context) {
        self.rebuild.ask(replica, ctx);
        self.catch_up.ask(replica, ctx);
        self.sweep.comparison.iter_mut().for_each(|comparison| comparison.ask(replica, ctx));
    }

    /// Returns whether this node is currently taking part in Merkle comparisons. During a copy, nearly all leaves
    /// differ, and a comparison would only send the same data a second time. During the removal of tombstones, it would
    /// exchange the tombstones that some replicas have not removed yet.
    fn compares_trees(&self, replica: &Replica, ctx: &Context) -> bool {
        let is_copying = self.rebuild.is_copying(replica, ctx) || replica.store.ingestion.is_pending();
        !replica.store.is_counting() && !is_copying && !self.sweep.is_removing(ctx)
    }

    /// Handles a Merkle comparison or refetch message from a peer.
    pub fn on_exchange(
        &mut self,
        sender: Sender,
        tag: Option<OpId>,
        exchange: Exchange,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(placement) = ctx.placement else { return };
        let (from, me, layout) = (sender.node, ctx.me(), placement.id().number());
        let shared = placement.shared(from, me);
        let (is_opening, received) = (matches!(exchange, Exchange::Groups { .. }), exchange.batch());
        let compares = self.compares_trees(replica, ctx) && !self.merkle.deliveries.is_behind(from);
        if exchange.needs_trees() && !compares || is_opening && self.is_lagging {
            return;
        }
        // Trees that omit unreadable or lost keys would match those of a replica that lacks the keys.
        let is_partial = replica.store.exact_forest().is_none() || ctx.identity.loss().is_some();
        if matches!(exchange, Exchange::Census { .. }) && is_partial {
            return;
        }
        // Only a list of slots is answered with a batch.
        let slots_max = match &exchange {
            Exchange::Slots(roots) if exchange.is_valid() => {
                self.catch_up.sizes.next(from, roots, replica, ctx)
            }
            _ => 0,
        };
        let response =
            exchange::respond(&replica.store.forest, layout, &shared, slots_max, ctx.rng, exchange);
        // A peer with a different layout gets no reply: gossip must first bring both nodes to the newer layout.
        let Ok(Response { messages, actions }) = response else { return ctx.fact(Fact::LayoutDiffered) };
        if is_opening && self.agreement.note(from, messages.first(), placement, ctx.now.mono) {
            replica.numbering.has_keys_of(from, placement.partners(me));
        }
        if let Some(&Exchange::Agreed { series, groups, .. }) = messages.first()
            && tag.is_some_and(|tag| tag::is_for(tag, me))
        {
            self.sweep.on_matched(from, series, groups, replica, ctx);
        }
        let is_full = |message: &Exchange| matches!(message, Exchange::Leaves(all) if all.len() == slots_max);
        ctx.out.facts.extend(messages.iter().any(is_full).then_some(Fact::ExchangeFull));
        let (sent, work) =
            (messages.first().and_then(Exchange::last_slot), actions.iter().map(Action::leaves).sum());
        messages.into_iter().for_each(|message| ctx.send(from, Message::tagged(tag, message)));
        actions.into_iter().for_each(|action| self.act((sender, tag), action, sent, &shared, replica, ctx));
        if let Some(batch) = received {
            catch_up::invite(sender, batch, work, replica, ctx);
        }
    }

    /// Does the work that a message calls for. `sent` is the last slot whose leaves the reply has listed.
    fn act(
        &mut self,
        (sender, tag): (Sender, Option<OpId>),
        action: Action,
        sent: Option<Slot>,
        shared: &dyn Fn(Slot) -> bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let from = sender.node;
        match action {
            Action::List(spans) => self.merkle.list(from, spans, replica, ctx),
            Action::Compare(page) => {
                let is_first = page.span.after.is_none();
                let (repairs, is_last) = self.merkle.compare(from, page, replica, ctx);
                self.catch_up.sizes.note_repairs(from, repairs);
                self.catch_up.note_page(from, (is_first, is_last), replica, ctx);
            }
            Action::Send { keys, .. } => self.merkle.deliveries.add(from, keys, replica, ctx),
            Action::Gather(part) => {
                if let Some(page) = self.refetched(from, part, shared, replica, ctx) {
                    self.sent_pages.send(from, tag, page, replica, ctx);
                }
            }
            Action::Supply { pass, part, wanted } => {
                if let Some(page) = self.supply((from, pass), part, wanted, shared, replica, ctx) {
                    self.sweep.leavers.tell(sender.node, ctx);
                    self.sent_pages.send(from, tag, page, replica, ctx);
                }
            }
            Action::Receive(page, floor) => match &mut self.sweep.comparison {
                Some(comparison) if comparison.fetches() => comparison.on_page(from, page, replica, ctx),
                _ => self.rebuild.on_page(from, page, &floor, replica, ctx),
            },
            Action::Take(content, floor)
                if tag == self.table.tag() && self.table.has_asked(from, &content.part) =>
            {
                self.table.on_content(from, content, floor, ctx);
            }
            Action::Take(..) => ctx.fact(Fact::ContentIgnored),
            Action::Agree { series, groups } => {
                if let Some(comparison) = &mut self.sweep.comparison
                    && comparison.series == series
                    && tag == Some(tag::addressed(comparison.tag, from))
                {
                    comparison.on_agreed(from, groups, ctx.now.mono);
                }
            }
            Action::Postpone(roots) => {
                if let Some(last) = sent {
                    self.catch_up.postpone(from, last, roots, ctx.now.mono);
                }
            }
            Action::Proceed { last, is_strained } => {
                self.catch_up.proceed(from, last, is_strained, replica, ctx);
            }
        }
    }

    /// Returns the next page for another replica's table repair.
    fn refetched(
        &mut self,
        to: NodeId,
        part: Part,
        shared: &dyn Fn(Slot) -> bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Exchange> {
        let bytes = self.sent_pages.room(to, &part, ctx)?.min(ctx.config.limits.refetch_bytes);
        let mut content = self.gather(part, bytes, shared, replica, ctx)?;
        let has_read_errors = content.may_pass && !content.unknown.is_empty();
        list_missing(&mut content, replica, ctx);
        let layout = ctx.placement?.id().number();
        if replica.store.floor.series() == 0 && !has_read_errors {
            return Some(Exchange::Content { layout, content });
        }
        let mut slots = SlotSet::default();
        content.covered().slots().filter(|&slot| shared(slot)).for_each(|slot| slots.insert(slot));
        let mut floor = swept::claim(&content, slots.clone(), &slots, &replica.store.floor);
        floor.has_read_errors = has_read_errors;
        Some(Exchange::ContentWithFloor { layout, content, floor })
    }

    /// Returns the next page of a transfer.
    fn supply(
        &mut self,
        (to, pass): (NodeId, OpId),
        part: Part,
        wanted: Wanted,
        shared: &dyn Fn(Slot) -> bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Exchange> {
        let bytes = self.sent_pages.room(to, &part, ctx)?.min(throttle::page_bytes(to, ctx));
        let end = Some((wanted.end, Bytes::default())).filter(|end| *end < part.to);
        let described = Part { from: part.from.clone(), to: end.as_ref().unwrap_or(&part.to).clone() };
        let asked = wanted.slots().clone();
        let (lacking, supplied) = pages::supplied(&replica.store, wanted);
        let is_sent = |slot| supplied(slot) && shared(slot);
        let mut content = self.gather(described, bytes, &is_sent, replica, ctx)?;
        // An incomplete slot under the floor lacks only newer writes, and this node may have the slot's last floor.
        let mut floor = swept::claim(&content, asked.clone(), &lacking, &replica.store.floor);
        list_missing(&mut content, replica, ctx);
        let content = Content { part, next: content.next.or(end), ..content };
        // This node has retired a layout that the recipient still has, and an empty slot would pass for a complete one.
        // Once the recipient has retired the layout too, it asks the remaining replicas again.
        if content.covered().slots().any(|slot| asked.contains(slot) && !shared(slot)) {
            ctx.fact(Fact::LayoutDiffered);
            ctx.send(to, Message::Layouts(Box::new(ctx.placement?.history().clone())));
            return None;
        }
        // A damaged sweep note must not stop the transfer, because repairing the note may depend on the recipient.
        let swept =
            promises::swept_series(&mut replica.store, ctx.disk).unwrap_or(replica.store.floor.series());
        floor.has_read_errors = content.may_pass && replica.store.engine.may_pass(ctx.disk);
        let page = TransferPage { pass, content, swept, is_strained: ctx.clients.note_transfer() };
        let layout = ctx.placement?.id().number();
        Some(Exchange::TransferredWithFloor { layout, page, floor })
    }

    /// Returns a page of about `bytes` bytes from a range. The page contains the local data for the `shared` slots and
    /// lists the ranges that are damaged locally.
    fn gather(
        &mut self,
        part: Part,
        bytes: usize,
        shared: &dyn Fn(Slot) -> bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Content> {
        // The requester treats damaged ranges as lost data, but the damage may have been transient. This node therefore
        // rereads those ranges before replying.
        if replica.store.engine.is_damaged() {
            self.table.check_again(replica, ctx);
        }
        let limits = Limits { refetch_bytes: bytes, ..ctx.config.limits.clone() };
        match pages::gather(&mut replica.store, part, shared, &limits, ctx.disk) {
            Ok(content) => {
                ctx.out.facts.extend((!content.unknown.is_empty()).then_some(Fact::SourceDamaged));
                Some(content)
            }
            // Send no reply, because an unreadable range must not look like an empty range.
            Err(_) => {
                ctx.fact(Fact::DamageRefused);
                None
            }
        }
    }
}

/// Finishes a page by listing the slots that this node has yet to rebuild. A long list shortens the page.
fn list_missing(content: &mut Content, replica: &Replica, ctx: &mut Context) {
    let missing = missing(&content.covered(), replica, ctx);
    if !missing.is_empty() {
        ctx.fact(Fact::SourceIncomplete);
        content.may_pass = true;
        content.unknown.extend(missing);
        content.limit_unknown(ctx.config.limits.refetch_unknown);
    }
    ctx.out.facts.extend(content.next.is_some().then_some(Fact::RefetchContinued));
}

/// Returns the ranges within `covered` in which this node may have lost acknowledged writes.
fn missing(covered: &Part, replica: &Replica, ctx: &Context) -> Vec<Part> {
    if ctx.identity.loss().is_none() {
        return Vec::new();
    }
    let place = |slot| (slot, Bytes::default());
    let gaps = replica.completeness.received().gaps().into_iter();
    let missing = gaps.filter_map(|(from, to)| Part { from: place(from), to: place(to) }.within(covered));
    missing.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::base::time::WallTime;
    use crate::causal::siblings::Siblings;
    use crate::disk::{Disk, FileKind, FileName};
    use crate::node::identity::Memory;
    use crate::node::replica::store::Store;
    use crate::node::testing::{Bench, written};
    use crate::node::wire::VERSION;
    use crate::ring::token::slot_of;
    use crate::storage::Engine;
    use core::assert_matches;

    #[test]
    fn a_node_that_yields_delivers_no_more_keys_to_its_old_cluster() {
        let (mut bench, peer) = (Bench::new(3), NodeId(2));
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let keys = ["a", "b", "c", "d", "e", "f"].map(Bytes::from);
        bench.view.note_version(peer, Some(VERSION));
        bench.act(|replica, ctx| {
            assert!(keys.iter().all(|key| replica.merge(key, &written(&"v".repeat(16 << 10)), ctx).is_ok()));
            repair.merkle.deliveries.add(peer, keys.into(), replica, ctx);
            repair.merkle.deliveries.round(ctx);
        });
        assert!(repair.merkle.deliveries.is_behind(peer));
        repair.leave_cluster(bench.now.mono);
        assert!(!repair.merkle.deliveries.is_behind(peer));
    }

    /// While rebuilding its disk, a node receives a slot and then loses the only table that holds the slot's data.
    #[test]
    fn a_rebuilding_node_reports_damage_as_well_as_missing_slots() {
        let mut bench = Bench::new(3);
        let key = bench.key(true);
        let slot = slot_of(&key);
        bench
            .act(|replica, ctx| {
                replica.store.save(&key, Default::default(), &written("value"), ctx.disk).map(drop)
            })
            .expect("the disk has space");
        bench.sync();
        // Reopening the engine flushes the data from the log to a table.
        let config = bench.shared.config.storage.clone();
        let (engine, _) = Engine::open(config, &mut bench.disk).expect("an intact store");
        let files = bench.disk.list().expect("readable");
        let table = files.into_iter().find(|file| file.kind == FileKind::Table).expect("a table");
        bench.disk.publish(table, FileName::new(FileKind::Temp, 99)).expect("the file exists");
        bench.replica.store =
            Store::new(engine, usize::MAX, &mut bench.disk).expect("undamaged data is readable");
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(2) };
        bench.act(|replica, ctx| {
            replica.completeness.add([slot].into_iter(), &mut replica.store, ctx);
        });

        let place = |slot| (Slot(slot), Bytes::default());
        let part = Part { from: place(slot.0), to: place(slot.0 + 2) };
        let question = Exchange::Refetch { layout: bench.placement.id().number(), part };
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let (generation, layout) = (Generation::nth(1), bench.placement.id());
        let sender = Sender { node: NodeId(2), generation, layout, version: VERSION };
        bench.act(|replica, ctx| repair.on_exchange(sender, None, question, replica, ctx));
        let [(_, Message::Exchange(reply))] = &bench.sent()[..] else { panic!("expected one reply") };
        let Exchange::ContentWithFloor { content, floor, .. } = &**reply else { panic!("{reply:?}") };
        assert!(floor.has_read_errors);
        let is_unknown = |slot| content.unknown.iter().any(|part| part.touches(Slot(slot)));
        assert!(is_unknown(slot.0 + 1), "the reply must list the slot that is still missing: {content:?}");
        assert!(is_unknown(slot.0), "the reply must list the damaged slot: {content:?}");
    }

    #[test]
    fn a_request_for_a_slot_that_has_moved_away_is_answered_with_the_layouts() {
        let mut bench = Bench::new(9);
        let mut slots = SlotSet::default();
        slots.insert(slot_of(&bench.key(false)));
        let (wanted, layout) = (Wanted::new(slots, Slot(0), None, 8), bench.placement.id());
        let request = Exchange::Transfer {
            layout: layout.number(),
            pass: OpId(1),
            part: transfer::everything(),
            wanted,
        };
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let sender = Sender { node: NodeId(2), generation: Generation::nth(1), layout, version: VERSION };
        bench.act(|replica, ctx| repair.on_exchange(sender, None, request, replica, ctx));
        assert_matches!(bench.sent()[..], [(NodeId(2), Message::Layouts(_))]);
    }

    #[test]
    fn stored_data_leaves_the_node_only_after_its_spare_writes_are_on_disk() {
        let mut bench = Bench::new(3);
        let (key, layout) = (bench.key(true), bench.placement.id());
        let sender = Sender { node: NodeId(2), generation: Generation::nth(1), layout, version: VERSION };
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let mut slots = SlotSet::default();
        slots.insert(slot_of(&key));
        let wanted = Wanted::new(slots, Slot(0), None, 4);
        let (layout, part) = (layout.number(), transfer::everything());
        let spare = bench.replica.numbering.life().spare();
        let mut siblings = Siblings::default();
        // A comparison skips the key until its next round, whereas a page waits for the disk.
        let requests = [
            (Exchange::Want { slot: slot_of(&key), keys: alloc::vec![key.clone()] }, 0),
            (Exchange::Refetch { layout, part: part.clone() }, 1),
            (Exchange::Transfer { layout, pass: OpId(1), part, wanted }, 1),
        ];
        for (request, waiting) in requests {
            let dot = siblings.write(spare, &siblings.clock().clone(), WallTime(0), Some("value".into()));
            bench.act(|replica, ctx| {
                let position = replica.store.save(&key, Default::default(), &siblings, ctx.disk);
                replica.note_numbered(dot, position.expect("the disk has space"));
                (0..2).for_each(|_| repair.on_exchange(sender, None, request.clone(), replica, ctx));
            });
            assert_eq!(bench.sent(), [], "the reply to {request:?} must not precede the sync");
            assert_eq!(bench.sync().len(), waiting, "{request:?}");
            bench.act(|replica, ctx| repair.on_exchange(sender, None, request.clone(), replica, ctx));
            assert_eq!(bench.sent().len(), 1, "after the sync, {request:?} must be answered immediately");
        }
    }

    #[test]
    fn an_exchange_sends_a_key_only_to_its_other_replicas() {
        let mut bench = Bench::new(5);
        let key = bench.key(true);
        bench
            .act(|replica, ctx| {
                replica.store.save(&key, Default::default(), &written("value"), ctx.disk).map(drop)
            })
            .expect("the disk has space");
        bench.sync();
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let (generation, layout) = (Generation::nth(1), bench.placement.id());
        for node in (2..=5).map(NodeId) {
            let sender = Sender { node, generation, layout, version: VERSION };
            let want = Exchange::Want { slot: slot_of(&key), keys: alloc::vec![key.clone()] };
            bench.act(|replica, ctx| repair.on_exchange(sender, None, want, replica, ctx));
            let is_sent = !bench.sent().is_empty();
            assert_eq!(is_sent, bench.others(&key).contains(&node), "{node:?}");
        }
    }

    #[test]
    fn a_delivery_whose_ping_was_lost_is_revived_in_the_next_round() {
        let (mut bench, key, peer) = (Bench::new(3), Bytes::from("key"), NodeId(2));
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        bench.view.note_version(peer, Some(VERSION));
        bench.act(|replica, ctx| {
            assert!(replica.merge(&key, &written(&"v".repeat(32 << 10)), ctx).is_ok());
            repair.merkle.deliveries.add(peer, [key].into(), replica, ctx);
        });
        bench.sent();
        bench.act(|replica, ctx| repair.round(replica, ctx));
        assert!(bench.sent().iter().any(|sent| matches!(sent, (NodeId(2), Message::Ping(_)))));
    }

    #[test]
    fn no_comparison_starts_while_a_sync_has_been_pending_for_a_whole_round() {
        let mut bench = Bench::new(3);
        let mut repair = Repair::new(false, Vec::new(), Sweep::new(0, bench.now.mono));
        let mut compares = |bench: &mut Bench| {
            bench.act(|replica, ctx| repair.round(replica, ctx));
            !bench.sent().is_empty()
        };
        bench.act(|replica, ctx| assert!(replica.merge(&"key".into(), &written("value"), ctx).is_ok()));
        assert!(compares(&mut bench) && !compares(&mut bench));
        bench.sync();
        assert!(compares(&mut bench));
    }
}
