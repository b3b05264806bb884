//! Fetches missing data from the other replicas. After losing its disk, a node fetches all its data. During a layout
//! change, it fetches the data for the slots that it gains.
//!
//! **A lost disk.** A new, empty disk can make an acknowledged write disappear. For example, suppose that n1 and n2
//! acknowledge a write and n1's disk is then replaced. The coordinator of a later read queries n1, which has no data,
//! and n3, which never received the write. Both replicas reply that the key does not exist, even though R + W > N. For
//! this reason, if a node may have lost acknowledged writes, it neither serves reads nor coordinates writes for a slot
//! until every other replica of the slot has sent all its data ([`super::transfer`]). The node still acknowledges
//! incoming writes, because it stores them on its new disk.
//!
//! The node detects the loss as follows. A disk gets a random *birth* number when it is first used, and the layout
//! records the birth number of each member's disk. If a member reports a different birth number, it no longer has the
//! disk on which it stored its earlier writes. If a node learns that it has had another life ([`View::other_life`]), it
//! is running on an old copy of its disk. The [witnesses](crate::node::cluster::witness) expose a copy that was taken
//! during the latest life. Once all the data has arrived and is durable, the node records in its identity file that the
//! rebuild is complete.
//!
//! Waiting for every other replica has a cost: while a replica is down, this node cannot complete the slots that it
//! shares with that replica. Two replicas are then unavailable for reads of those slots, rather than one. However, if
//! this node did not wait, reads could miss a write that only it and that replica had acknowledged.
//!
//! **A gained slot** needs data from fewer replicas. A majority of the replicas under each older layout is enough: any
//! two majorities overlap, so the fetched data includes every write that a majority acknowledged. A replica with damage
//! in the slot does not count. The node also queries every other reachable replica. It always waits for a departing
//! replica, unless that replica has been declared lost and has not returned: with W = 1, the departing replica may have
//! the only copy of a write. A replica sends data only after it has adopted the new layout. From then on, it rejects
//! requests from nodes that do not have this layout, so a write cannot miss the transfer by reaching only the old
//! replicas.
//!
//! Limitations: the node does not wait for data that other replicas cannot send because their own disks are corrupt or
//! lost, and it waits only an hour for their read errors to pass. Its floor leaves out such slots until the next sweep,
//! unless another source's floor covers them.
//!
//! [`View::other_life`]: crate::member::view::ClusterView::other_life

use core::ops::Range;

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::disk::Disk;
use crate::member::gossip::TransferProgress;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::repair::damage_age::READ_ERRORS_PASS;
use crate::node::repair::old_answers::OldAnswers;
use crate::node::repair::streak::Streak;
use crate::node::repair::swept::{self, SourceFloors};
use crate::node::repair::transfer::{Transfer, everything};
use crate::node::replica::floor::Floor;
use crate::node::replica::{Replica, note_error, promises};
use crate::repair::exchange::TransferPage;
use crate::repair::page_floor::PageFloor;
use crate::repair::refetch::Part;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;
use crate::ring::token::slot_of;
use crate::storage::{Position, WriteError};

/// The amount of other data that ingesting a batch may rewrite, as a multiple of a full batch. If new keys lie more
/// closely among the node's other keys, ordinary writes are cheaper.
const REWRITTEN_MAX: u64 = 2;
/// The number of gossip rounds between attempts while the disk lacks space. An attempt can still succeed, because
/// clients may have deleted the missing keys.
const SPACE_ROUNDS: u64 = 30;

/// The transfer of missing data to this node.
#[derive(Clone, Debug, Default, Hash)]
pub struct Rebuild {
    /// The rebuild in progress, or `None` if no data is missing.
    task: Option<RebuildTask>,
    /// Whether a transfer has begun since the node started or last completed a rebuild.
    has_begun: bool,
    /// The throughput of the latest large transfer, in bytes per second; zero if there was none.
    pub pace: u64,
    /// The read errors that each source has reported.
    errors: SortedMap<NodeId, Streak>,
    /// The age of the errors that last caused slots to be postponed.
    errors_age: Duration,
    /// The earliest time at which this node requests the postponed slots again.
    retry_at: Instant,
    /// The earliest time for a new transfer while this node has read errors of its own or lacks space.
    paused_until: Instant,
    pub old_answers: OldAnswers,
}

#[derive(Clone, Debug, Hash)]
struct RebuildTask {
    /// The ID of the newest layout in force and the version of the oldest. Together, they determine the replicas.
    layouts: (LayoutId, u32),
    why: Why,
    /// Whether an earlier transfer under the same layouts has left slots incomplete.
    is_retry: bool,
    /// Whether the transfer covers all of this node's slots, so that the node can adopt the floor of its sources.
    is_total: bool,
    transfer: Transfer,
    floors: SourceFloors,
    /// The slots of a lost disk that this node has to request again, because a source has met read errors in them.
    postponed: SlotSet,
    /// The sources whose read errors have lasted too long to wait for them any further.
    failing: SortedSet<NodeId>,
    /// The replicas that were absent when all slots were last checked. Together with the received data, this list
    /// determines which slots are complete.
    checked: Option<Vec<NodeId>>,
    /// The log position that must be durable before the rebuild can complete; `None` until all data has arrived.
    received: Option<Position>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Why {
    DiskLost,
    SlotsGained,
}

impl Rebuild {
    /// Requests the next page from each replica that has not sent all its data yet. Called in every gossip round,
    /// because requests and replies may be lost.
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        // Without its Merkle trees, the node would fetch data that it already has. A lone node has nothing to fetch.
        if replica.store.is_counting() && placement.partners(ctx.me()).next().is_some() {
            return;
        }
        let why = match ctx.identity.loss() {
            Some(_) => Why::DiskLost,
            None if replica.is_whole(ctx) => return self.task = None,
            // Until its series is confirmed, the node would coordinate writes in a series that no sweep reaches.
            None if replica.numbering.is_newcomer() => return,
            None => Why::SlotsGained,
        };
        let (me, layouts) = (ctx.me(), (placement.id(), placement.history().versions().1));
        self.task.take_if(|task| (task.layouts, task.why) != (layouts, why));
        let would_fail = replica.store.engine.is_damaged() || replica.is_out_of_space();
        if ctx.now.mono < self.paused_until && self.task.is_none() && would_fail {
            return;
        }
        let is_due = why == Why::SlotsGained || self.retry_at <= ctx.now.mono;
        let is_retry = self.task.take_if(|task| is_due && task.is_exhausted(placement, ctx)).is_some();
        if is_retry {
            // Each attempt puts load on a failing disk, so the pauses grow with the age of the errors.
            self.retry_at = ctx.now.mono + self.errors_age.divided(4);
        }
        self.has_begun = true;
        let job = self.task.get_or_insert_with(|| {
            let is_missing = |slot| !replica.completeness.received().contains(slot);
            let is_wanted = |slot| match why {
                Why::DiskLost => !is_retry || is_missing(slot),
                Why::SlotsGained => placement.fetches(me, slot) && is_missing(slot),
            };
            let (transfer, (floors, postponed, failing)) =
                (Transfer::new(is_wanted, placement, ctx), Default::default());
            let is_total = why == Why::DiskLost || placement.history().layouts()[0].member(me).is_none();
            RebuildTask {
                layouts,
                why,
                is_retry,
                is_total,
                transfer,
                floors,
                postponed,
                failing,
                checked: None,
                received: None,
            }
        });
        job.transfer.throttle.adapt();
        let absent: Vec<NodeId> =
            placement.partners(me).filter(|&node| job.transfer.is_absent(node, ctx)).collect();
        if job.checked.as_ref() != Some(&absent) {
            // More slots may now be complete, because this node may have been waiting for a replica that has since
            // failed.
            let lost =
                absent.iter().filter(|&&node| why == Why::DiskLost && placement.layout().is_lost(node));
            lost.for_each(|&node| job.transfer.give_up(node));
            job.checked = Some(absent);
            job.note_complete(&everything(), replica, ctx);
        }
        if why == Why::SlotsGained {
            // The disk may have been full when the last slot arrived.
            replica.completeness.record_whole(&mut replica.store, ctx);
        }
        job.note_received(replica);
        self.ask(replica, ctx);
    }

    /// Sends the requests that are due.
    pub fn ask(&mut self, replica: &Replica, ctx: &mut Context) {
        if let Some(job) = &mut self.task {
            job.transfer.may_compare = job.why == Why::SlotsGained || !self.old_answers.may_count(ctx);
            job.transfer.ask(replica.store.current_forest(), &replica.store.ingestion, ctx);
        }
    }

    /// Hands the keys that the transfer has collected to the engine, and resumes a transfer that was waiting for the
    /// engine. Called in every step.
    pub fn advance(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let store = &mut replica.store;
        let Some(transfer) = self.task.as_mut().map(|job| &mut job.transfer) else {
            if !store.engine.is_full() {
                // An aborted transfer has not pinned its batches, so the trees cannot be saved yet.
                store.engine.pin_ingestions(ctx.disk);
            }
            return store.ingestion.discard();
        };
        let collected = store.ingestion.collected();
        if collected > 0 && (store.engine.is_damaged() || store.engine.is_full()) {
            // Table repair might restore the same keys, and a full disk would keep the batch waiting.
            store.ingestion.discard();
        } else if collected > 0 {
            // After a crash, the saved trees would lack the ingested keys.
            store.keep_trees();
            let is_due = collected >= ctx.config.limits.ingested_bytes || !transfer.is_copying();
            if is_due && store.saved.abandoned() <= store.engine.durable() {
                store.ingestion.seal(transfer.gaps(), &mut store.engine);
            }
        }
        if transfer.is_held_back {
            self.ask(replica, ctx);
        }
    }

    /// Stores a page received from a replica and requests the next one.
    pub fn on_page(
        &mut self,
        from: NodeId,
        mut page: TransferPage,
        floor: &PageFloor,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(job) = &mut self.task else { return ctx.fact(Fact::ContentIgnored) };
        // Any difference that remains after the copy shows up in the comparison, so only that pass needs the floors.
        let is_compared = job.transfer.compares(from, &page);
        let is_purged = !is_compared || swept::purge(&mut page.content, floor, replica, ctx).is_ok();
        if is_compared && floor.has_read_errors {
            let age = self.errors.entry(from).or_default().note(ctx.now.mono, READ_ERRORS_PASS.divided(2));
            if age >= READ_ERRORS_PASS {
                job.failing.insert(from);
            } else if job.why == Why::DiskLost {
                self.errors_age = age;
                job.postpone(from, &page.content.unknown, replica, ctx);
            }
        }
        let (covered, swept) = (page.content.covered(), page.swept);
        let delay = replica.store.engine.delay();
        let Some(entries) = job.transfer.take(from, page, delay, ctx) else {
            return ctx.fact(Fact::ContentIgnored);
        };
        // The engine asks writers to wait when compactions are overdue, and an ingestion would postpone them further.
        let ingests = delay == Duration::ZERO && !replica.store.engine.is_full() && job.transfer.ingests(ctx);
        let is_stored = is_purged
            // A merge would store nothing for a key that is still in the cache, but that a repair is about to drop.
            && !replica.store.engine.is_repairing()
            && promises::inherit_swept(swept, &mut replica.store, ctx.disk).is_ok()
            && (!job.is_total || adopt_floor(swept, replica, ctx).is_ok())
            && entries.iter().all(|(key, siblings)| {
                let Ok(screened) = job.floors.screen(key, siblings, replica, ctx) else { return false };
                store(key, screened.as_ref().unwrap_or(siblings), ingests, replica, ctx)
            });
        if !is_stored {
            // The disk is full or damaged, or a key has too many siblings. A later round restarts the rebuild.
            self.task = None;
            if replica.store.engine.may_pass(ctx.disk) {
                // The table repair is outwaiting the errors, and until it ends, each attempt fails in the same place.
                self.paused_until =
                    ctx.now.mono + Duration::from_millis(ctx.config.limits.read_errors_millis / 4);
            } else if replica.is_out_of_space() {
                self.paused_until = ctx.now.mono + ctx.config.gossip_every.saturating_mul(SPACE_ROUNDS);
            }
            return ctx.fact(Fact::RebuildRestarted);
        }
        if is_compared {
            job.floors.note(from, &covered, floor);
            let own = &mut replica.store.floor;
            let is_vouched =
                own.series() > 0 && job.floors.proven(from, &covered, own.series()).next().is_some();
            own.extend(job.floors.proven(from, &covered, own.series()));
            // The slots may wait for another source for days, and this one may not outlast the wait.
            if is_vouched && job.why == Why::DiskLost && replica.store.engine.pin_ingestions(ctx.disk) {
                replica.completeness.record(&mut replica.store, ctx);
            }
        }
        job.note_complete(&covered, replica, ctx);
        job.note_received(replica);
        self.pace = job.transfer.pace().unwrap_or(self.pace);
        self.ask(replica, ctx);
    }

    /// Returns whether a copy is delivering data, or is about to. A transfer of gained slots may start over in every
    /// round while a source is down, so a retry counts only once it has found data.
    pub fn is_copying(&self, replica: &Replica, ctx: &Context) -> bool {
        match &self.task {
            Some(job) if job.is_retry && job.why == Why::SlotsGained => job.transfer.is_copying(),
            Some(job) => job.transfer.may_copy(),
            None => !self.has_begun && !replica.is_whole(ctx),
        }
    }

    /// Returns the transfer's progress, or `None` if no transfer is running or paused.
    pub fn progress(&self, now: Instant) -> Option<TransferProgress> {
        let paused = (now < self.paused_until).then(TransferProgress::default);
        self.task.as_ref().map(|job| job.transfer.progress(now)).or(paused)
    }

    /// Restarts the rebuild when the node begins a new life, because its disk may be missing acknowledged writes.
    pub fn restart(&mut self) {
        *self = Rebuild { pace: self.pace, ..Rebuild::default() };
    }

    /// Completes the rebuild of a lost disk if all the data has arrived and is durable, unless the disk hangs and could
    /// not record that. Returns true if this call completed the rebuild.
    pub fn has_ended(&mut self, durable: Position, disk: &mut dyn Disk) -> bool {
        let job = self.task.as_ref().filter(|job| job.why == Why::DiskLost);
        let has_ended =
            job.and_then(|job| job.received).is_some_and(|position| position <= durable) && disk.responds();
        if has_ended {
            self.restart();
        }
        has_ended
    }

    /// Returns the replicas that have not sent all their data yet.
    pub fn waits_for(&self) -> Vec<NodeId> {
        self.task.iter().flat_map(|job| job.transfer.compared().open()).collect()
    }
}

/// Stores a key from a page and returns whether that succeeded.
fn store(key: &Bytes, siblings: &Siblings, ingests: bool, replica: &mut Replica, ctx: &mut Context) -> bool {
    // In a complete slot, a key may be missing because it has been deleted. Only a merge can tell.
    let slot = ingests.then(|| slot_of(key)).filter(|&slot| !replica.completeness.is_complete(slot, ctx));
    let rewritten_max = REWRITTEN_MAX * ctx.config.limits.ingested_bytes;
    slot.is_some_and(|slot| replica.store.stage((slot, key, siblings), rewritten_max, ctx.disk))
        || replica.merge(key, siblings, ctx).inspect_err(|&error| note_error(error, ctx)).is_ok()
}

/// Adopts the sources' floor. Without it, the node's replies would not cover the writes to keys whose tombstones have
/// been removed. Once a slot is complete, only a sweep may raise the floor, because the slot may have been proven only
/// up to the present one.
fn adopt_floor(series: u32, replica: &mut Replica, ctx: &mut Context) -> Result<(), WriteError> {
    if series > replica.store.floor.series() && replica.completeness.received().is_empty() {
        let floor = Floor::new(series, replica.completeness.complete_slots(series, ctx));
        floor.record(&mut replica.store.engine, ctx.disk)?;
        replica.store.floor = floor;
    }
    Ok(())
}

impl RebuildTask {
    /// Returns whether the node needs a new transfer to complete any more slots. A source that previously could not
    /// send a slot may now be able to, so the node must query that source again even if another source remains down.
    fn is_exhausted(&self, placement: &Placement, ctx: &Context) -> bool {
        let compared = self.transfer.compared();
        let is_idle = || compared.open().all(|node| self.transfer.is_hopeless(node, ctx));
        match self.why {
            Why::DiskLost => {
                // A slot that also waits for an absent replica would gain nothing from another attempt.
                let can_complete =
                    |slot| self.postponed.contains(slot) && self.is_rebuilt(slot, ctx.me(), placement);
                !self.postponed.is_empty()
                    && compared.open().all(|node| self.transfer.is_absent(node, ctx))
                    && everything().slots().any(can_complete)
            }
            Why::SlotsGained => self.received.is_some() || compared.is_shared() && is_idle(),
        }
    }

    /// Keeps slots incomplete while their source may yet read the `unreadable` parts. That source may have the last
    /// copy of a write, and its own repair would take this node's word that there is none.
    fn postpone(&mut self, source: NodeId, unreadable: &[Part], replica: &Replica, ctx: &mut Context) {
        let Some(is_shared) = ctx.placement.map(|placement| placement.shared(source, ctx.me())) else {
            return;
        };
        let slots = unreadable.iter().flat_map(Part::slots).filter(|&slot| is_shared(slot));
        slots
            .filter(|&slot| !replica.completeness.received().contains(slot))
            .for_each(|slot| self.postponed.insert(slot));
        ctx.fact(Fact::RebuildPostponed);
    }

    /// Records which slots in `part` are now complete.
    fn note_complete(&mut self, part: &Part, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let is_complete = |slot| match self.why {
            Why::DiskLost => self.is_rebuilt(slot, ctx.me(), placement),
            Why::SlotsGained => self.is_fetched(slot, placement, ctx),
        };
        let complete = self.stretches(part, placement).into_iter().filter(|run| is_complete(Slot(run.start)));
        let mut slots: Vec<Slot> = complete.flatten().map(Slot).collect();
        slots.retain(|&slot| {
            !replica.completeness.received().contains(slot) && !self.postponed.contains(slot)
        });
        if slots.is_empty() {
            return;
        }
        // An undamaged source may have been rebuilt from the damaged one, so only its floor makes it a substitute.
        let compared = self.transfer.compared();
        let is_damaged =
            |&slot: &Slot| placement.replicas(slot).iter().any(|&node| compared.is_damaged(node, slot));
        let swept = promises::swept_series(&mut replica.store, ctx.disk).unwrap_or(u32::MAX).max(1);
        let damaged: Vec<Slot> = slots
            .iter()
            .copied()
            .filter(|&slot| replica.store.floor.of(slot) < swept)
            .filter(is_damaged)
            .collect();
        if !replica.store.engine.pin_ingestions(ctx.disk)
            || !damaged.is_empty() && replica.completeness.doubt(&damaged, &mut replica.store, ctx).is_err()
        {
            // The next round checks the slots again.
            return self.checked = None;
        }
        let series = replica.store.floor.series();
        replica
            .store
            .floor
            .extend(slots.iter().copied().filter(|&slot| replica.completeness.is_proven(slot, series)));
        if replica.completeness.add(slots.into_iter(), &mut replica.store, ctx) {
            ctx.fact(Fact::SlotsRebuilt);
        }
    }

    /// Splits the slots of `part` into runs that have the same sources, with the same progress and damage.
    fn stretches(&self, part: &Part, placement: &Placement) -> Vec<Range<u16>> {
        let slots = part.range();
        let borders = placement.runs().map(|run| run.start).chain(self.transfer.compared().borders());
        let mut borders: Vec<u16> =
            borders.filter(|at| slots.contains(at)).chain([slots.start, slots.end]).collect();
        borders.order();
        borders.dedup();
        borders.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Returns whether every other replica has sent all its data for `slot`.
    fn is_rebuilt(&self, slot: Slot, me: NodeId, placement: &Placement) -> bool {
        let replicas = placement.replicas(slot);
        replicas.contains(&me)
            && replicas.iter().all(|&node| node == me || self.transfer.compared().has_sent(node, slot))
    }

    /// Returns whether enough replicas have sent their data for a slot that this node is gaining.
    fn is_fetched(&self, slot: Slot, placement: &Placement, ctx: &Context) -> bool {
        let me = ctx.me();
        let has_sent = |node: NodeId| node == me || self.transfer.compared().has_sent_whole(node, slot);
        let is_lost = |node: NodeId| placement.layout().is_lost(node);
        // A node may have returned since it was given up, and a late abort can leave it with the only copy of a slot.
        let is_sending = |&node: &NodeId| {
            !self.transfer.compared().has_sent(node, slot) && !self.transfer.is_absent(node, ctx)
        };
        // A lost node that reports the newest layout has returned, and may have the only copy of a write. A node that
        // has just been replaced may not be suspected yet, but it never reports that layout.
        let is_back = |node: NodeId| ctx.view.standing(node).whole == placement.id() && is_sending(&node);
        let is_dispensable = |node: NodeId| {
            (is_lost(node) && !is_back(node))
                || (placement.keeps(node, slot) && self.transfer.is_absent(node, ctx))
                || (self.failing.contains(&node) && self.transfer.compared().has_sent(node, slot))
        };
        let is_enough = |set: &[NodeId]| {
            let left = || set.iter().copied().filter(|&node| !is_lost(node));
            let is_intact =
                |&node: &NodeId| has_sent(node) && !self.transfer.compared().is_damaged(node, slot);
            // If too many replicas in a set are lost or damaged, data from all the remaining replicas is enough.
            let has_rest = || left().all(has_sent) && !set.iter().any(is_sending);
            (left().filter(is_intact).count() > set.len() / 2 || has_rest())
                && set.iter().all(|&node| has_sent(node) || is_dispensable(node))
        };
        placement.fetches(me, slot) && placement.older_sets(slot).all(is_enough)
    }

    fn note_received(&mut self, replica: &Replica) {
        if self.received.is_none()
            && self.checked.is_some()
            && self.postponed.is_empty()
            && self.transfer.compared().open().next().is_none()
        {
            self.received = Some(replica.store.appended());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::{Generation, OpId};
    use crate::base::limits::SLOTS;
    use crate::node::identity::Memory;
    use crate::node::message::Message;
    use crate::node::testing::{Bench, ME, written};
    use crate::repair::exchange::Exchange;
    use crate::repair::refetch::Content;
    use alloc::sync::Arc;
    use alloc::vec;

    type Question = (NodeId, OpId, Part);

    fn questions(bench: &mut Bench) -> Vec<Question> {
        let question = |(node, message)| match message {
            Message::Exchange(exchange) => match *exchange {
                Exchange::Transfer { pass, part, .. } => (node, pass, part),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        bench.sent().into_iter().map(question).collect()
    }

    /// Simulates a disk loss and delivers each page of the copy pass twice. Returns the node, its rebuild and the first
    /// requests of the comparison pass.
    fn begin(nodes: u64) -> (Bench, Rebuild, Vec<Question>) {
        let (mut bench, mut rebuild) = (Bench::new(nodes), Rebuild::default());
        bench.act(|replica, ctx| rebuild.round(replica, ctx));
        assert_eq!(bench.sent(), [], "a complete disk must not trigger a rebuild");
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(2) };
        bench.act(|replica, ctx| rebuild.round(replica, ctx));
        for node in 2..=nodes {
            rebuild.old_answers.note_informed(NodeId(node));
        }
        let (copies, key) = (questions(&mut bench), bench.key(true));
        for question in copies.iter().chain(&copies) {
            answer(&mut bench, &mut rebuild, question.clone(), &key);
        }
        assert!(bench.replica.completeness.received().is_empty(), "copying must not complete a slot");
        let asked = questions(&mut bench);
        (bench, rebuild, asked)
    }

    fn answer(bench: &mut Bench, rebuild: &mut Rebuild, (node, pass, part): Question, key: &Bytes) {
        let entries = vec![(key.clone(), Arc::new(written("value")))];
        let content = Content { part, entries, unknown: Vec::new(), may_pass: false, next: None };
        let page = TransferPage { pass, content, swept: 0, is_strained: false };
        bench.act(|replica, ctx| rebuild.on_page(node, page, &PageFloor::default(), replica, ctx));
    }

    #[test]
    fn a_rebuild_completes_once_the_data_from_every_partner_is_on_disk() {
        let (mut bench, mut rebuild, asked) = begin(3);
        let key = bench.key(true);
        assert_eq!(asked.len(), 2);
        for question in asked {
            assert!(!rebuild.has_ended(Position(u64::MAX), &mut bench.disk));
            answer(&mut bench, &mut rebuild, question, &key);
        }
        let appended = bench.replica.store.appended();
        assert!(!rebuild.has_ended(Position(appended.0 - 1), &mut bench.disk));
        assert!(rebuild.has_ended(appended, &mut bench.disk));
        assert!(!rebuild.has_ended(appended, &mut bench.disk), "a rebuild must complete only once");
    }

    /// A partner that is down must not prevent this node from serving reads for slots that the partner does not own.
    #[test]
    fn a_slot_is_complete_once_its_other_replicas_have_sent_their_data() {
        let (mut bench, mut rebuild, asked) = begin(5);
        let key = bench.key(true);
        let (silent, is_complete) = (asked[0].0, |bench: &Bench, slot| {
            bench.replica.completeness.is_readable(slot, &bench.shared.identity)
        });
        for question in asked.into_iter().skip(1) {
            answer(&mut bench, &mut rebuild, question, &key);
        }
        let placement = bench.placement.clone();
        let mut own = (0..SLOTS).map(Slot).filter(|&slot| placement.owns(ME, slot));
        assert!(own.all(|slot| is_complete(&bench, slot) != placement.owns(silent, slot)));
    }

    #[test]
    fn a_rebuild_does_not_slow_down_while_the_engine_keeps_up() {
        let (mut bench, mut rebuild, _) = begin(3);
        bench.act(|replica, ctx| rebuild.round(replica, ctx));
        assert!(!bench.out.facts.contains(&Fact::TransferSlowed));
    }

    #[test]
    fn only_a_lone_node_starts_its_rebuild_without_its_trees() {
        let has_begun = [1, 2].map(|nodes| {
            let (mut bench, mut rebuild) = (Bench::new(nodes), Rebuild::default());
            bench.shared.identity.memory = Memory::Less { since: Generation::nth(2) };
            bench.act(|replica, ctx| {
                assert!(replica.merge(&"key".into(), &written("value"), ctx).is_ok());
                while replica.store.keep_trees() {}
                replica.store.discard_trees(0, ctx.disk).expect("the disk works");
                rebuild.round(replica, ctx);
            });
            rebuild.has_begun
        });
        assert_eq!(has_begun, [true, false]);
    }
}
