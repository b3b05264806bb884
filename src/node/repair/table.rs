//! Repair of a damaged table: the node refetches the damaged ranges from the other replicas, and the engine rewrites
//! the table with the refetched data.
//!
//! For example, suppose a bit flips in one block of a table. The node can no longer tell which versions the block
//! holds, so it refuses to read or merge the block's keys, unless the block is cached. It requests the damaged range
//! from every other replica of the affected slots ([`crate::repair::refetch`]). Once each replica has sent all its data
//! in the range, the engine rewrites the table. The node resumes serving the keys only after the new table is durable.
//!
//! - **No damaged key is reported as "not found" during the repair.** A single manifest edit adds the new table and
//!   removes the damage mark.
//! - **Only the contents of the damaged block are lost.** Another table may contain older versions of the same keys,
//!   and these may be the only copies. Replicas therefore also send the older versions that they can read, and the new
//!   table includes them. The older versions are harmless because they are merged with the newer ones, or with
//!   another replica's floor if the key has been swept ([`Absences`]).
//! - **No later write covers a lost one.** The damaged block may have contained writes that this node coordinated and
//!   that no other replica has received. Such a write may have been acknowledged if its other copy is in a hint.
//!   Querying the replicas would not reveal the write, so the node switches to new actors.
//! - **Hints and notes** have no replicas. The node [salvages](HintSalvage) the hints that it can read and drops the
//!   others. Merkle repair then delivers the hinted write to its target. The node can recreate its notes: it writes the
//!   members' descriptions again, including its own, and refetches any slots whose record it has lost.
//! - **A transient read error does not destroy data.** The node waits a minute for read errors to pass
//!   ([`DamageAge`]), and it rereads the damaged ranges before rewriting the table.
//! - **Two replicas with damage in the same range** do not wait for each other if a third has an intact copy, except
//!   that each allows the other's read errors that minute. Writes held only by the two damaged replicas are then lost,
//!   and the `damage_shared` fact reports the loss.
//! - **If all replicas are damaged in the same range**, they keep waiting as long as any replica reports read errors
//!   there, because such errors may be transient. If every replica can read the range but finds a checksum mismatch,
//!   the data is lost, and the keys can be written again. (The part of a range that is damaged on every replica almost
//!   never contains a key. However, if a disk driver temporarily returned garbage on every node, the nodes would
//!   discard intact data.)
//! - **A node that is rebuilding a lost disk** does not wait for a slot that it has yet to rebuild, because the rebuild
//!   will fetch that slot again. The rebuild cannot store a damaged key, so two such nodes would wait for each other.
//!
//! Limitations: the node repairs one table at a time. While another replica of the affected slots is down, this node
//! cannot serve the damaged keys. If one source gains some affected slots and gives up others in a change that ends
//! during the repair, the repair can miss a write that has just moved, until Merkle repair delivers it.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::disk::{FileKind, FileName};
use crate::node::cleanup;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::repair::damage_age::{DamageAge, READ_ERRORS_PASS};
use crate::node::repair::hint_salvage::{HintSalvage, IsPending};
use crate::node::repair::rebuild::Rebuild;
use crate::node::repair::reindex::Reindex;
use crate::node::repair::swept::Absences;
use crate::node::replica::store::{Store, StoreError};
use crate::node::replica::{Replica, fence, keyspace, pages};
use crate::node::restoring::is_rebuilding;
use crate::node::timer::Timer;
use crate::repair::exchange::Exchange;
use crate::repair::page_floor::PageFloor;
use crate::repair::refetch::{Content, Part, Refetch};
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;
use crate::ring::token::slot_of;
use crate::storage::{Position, RepairError, ScanSize, Suspect};

/// The table repair in progress, if any.
#[derive(Clone, Debug, Default, Hash)]
pub struct TableRepair {
    task: Option<TableRepairTask>,
    age: DamageAge,
    /// The last table that this node has reported as beyond repair.
    reported: Option<u64>,
    /// The last table for which this node has switched to new actors.
    renewed_for: Option<u64>,
    /// Whether the damage includes read errors, which may be transient.
    may_pass: bool,
    /// The table whose sources have reported read errors of their own, for how long they have done so, and when last.
    source_errors: Option<(u64, Duration, Instant)>,
    pub(in crate::node) reindex: Reindex,
}

#[derive(Clone, Debug, Hash)]
struct TableRepairTask {
    /// Distinguishes the pages from those for an earlier repair of the same range, which lack the writes since then.
    tag: OpId,
    suspect: Suspect,
    /// The number of the layout that determines the replicas.
    layout: u64,
    /// The version of the oldest layout in force. Its replicas stop being sources when it is retired.
    oldest: u32,
    /// The damaged ranges that have yet to be scanned for readable local versions.
    unread: Vec<Part>,
    hints: HintSalvage,
    /// Whether the scans for local versions and hints have begun. They then have their own timer.
    is_salvaging: bool,
    /// The most tables that have been damaged at once during those scans, which skip all damaged blocks.
    damaged_tables: u64,
    refetch: Refetch,
    /// The sources that fetch an affected slot. They come after the others. Otherwise, such a source could answer
    /// before it has the slot's data, and the old replica could answer after it has given up the slot.
    fetchers: SortedSet<NodeId>,
    absences: Absences,
    /// Whether a source has reported read errors.
    has_met_errors: bool,
    /// The log position of the [`fence`] once it has been raised for this repair.
    fenced: Option<Position>,
}

impl TableRepair {
    pub fn file(&self) -> Option<FileName> {
        self.task.as_ref().map(|task| FileName { kind: FileKind::Table, number: task.suspect.table })
    }

    /// Requests the data that is still missing for the table under repair. If no table is under repair, starts
    /// repairing the damaged table on the deepest level.
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        if replica.store.engine.is_damaged() && self.check_again(replica, ctx) {
            return;
        }
        let suspects = replica.store.engine.suspects(ctx.disk);
        self.age.note(&suspects, ctx.now.mono);
        let current = self.task.as_ref().map(|job| job.suspect.table);
        let under_way = suspects.iter().find(|suspect| Some(suspect.table) == current);
        let Some(suspect) = under_way.or(suspects.first()).cloned() else { return };
        self.may_pass = replica.store.engine.may_pass(ctx.disk);
        let age = self.age.of(suspect.table, ctx.now.mono);
        let is_recent = age.as_millis() < ctx.config.limits.read_errors_millis;
        // A deleted file does not return by itself.
        if self.may_pass && is_recent && !replica.store.engine.are_suspects_deleted(ctx.disk) {
            self.task = None;
            return ctx.out.facts.extend((age == Duration::ZERO).then_some(Fact::RepairDeferred));
        }
        let is_patient = age < READ_ERRORS_PASS;
        if is_patient && self.may_pass && relies_on_newcomers(&suspect, ctx.me(), placement) {
            self.task = None;
            return self.note_remaining(suspect.table, ctx);
        }
        match &self.task {
            Some(job) if job.suspect == suspect && job.is_under(placement) => {
                // All replicas have replied, but some of the requested data is damaged on all of them. The damage may
                // be transient, so the node retries.
                let is_awaited = || self.outwaits_errors(job, replica, ctx);
                // It also retries if a key has too many versions, because a client may since have reconciled them.
                if let Some(found) = job.refetch.found()
                    && (!job.is_answered(is_patient, replica, ctx)
                        || is_awaited()
                        || !found.values().all(Siblings::is_valid))
                {
                    self.task = TableRepairTask::begin(suspect, placement, ctx);
                    ctx.fact(Fact::RefetchRepeated);
                }
            }
            _ => {
                let table = suspect.table;
                self.task = TableRepairTask::begin(suspect, placement, ctx);
                match self.task {
                    Some(_) => ctx.fact(Fact::DamageFound),
                    None => self.note_remaining(table, ctx),
                }
            }
        }
        self.task.iter().for_each(|job| job.ask_all(ctx));
    }

    /// Returns whether `job` still waits for read errors to pass, because they may hide the last copy of a write.
    fn outwaits_errors(&self, job: &TableRepairTask, replica: &Replica, ctx: &Context) -> bool {
        let (now, patience) = (ctx.now.mono, Duration::from_millis(ctx.config.limits.read_errors_millis));
        let is_recent = self.source_errors.is_some_and(|(_, lasted, _)| lasted < patience);
        let is_patient = self.age.of(job.suspect.table, now) < READ_ERRORS_PASS;
        job.has_met_errors && is_recent && job.unknown_slots(replica, ctx).next().is_some()
            || is_patient && self.may_pass && job.may_hold_last_copy(ctx)
    }

    fn note_remaining(&mut self, table: u64, ctx: &mut Context) {
        ctx.out.facts.extend((self.reported.replace(table) != Some(table)).then_some(Fact::DamageRemains));
    }

    /// Rereads the damaged ranges. Returns true if any have become readable, in which case the next round starts over
    /// with those that are still damaged.
    pub fn check_again(&mut self, replica: &mut Replica, ctx: &mut Context) -> bool {
        let has_passed = replica.store.engine.look_again(ctx.disk) > 0;
        if has_passed {
            (self.task, self.source_errors) = (None, None);
            self.age.note(&replica.store.engine.suspects(ctx.disk), ctx.now.mono);
            ctx.fact(Fact::DamagePassed);
        }
        has_passed
    }

    /// Abandons the repair in progress, because its sources belong to a cluster that this node has left.
    pub fn abandon(&mut self) {
        self.task = None;
    }

    /// Returns whether the repair may have indexed keys that are not readable yet, so that their entries look stale.
    pub fn is_installing(&self, replica: &Replica) -> bool {
        let engine = &replica.store.engine;
        engine.is_damaged()
            && (engine.is_rewriting() || self.task.as_ref().is_some_and(|job| job.fenced.is_some()))
    }

    /// Returns the tag of the repair in progress.
    pub fn tag(&self) -> Option<OpId> {
        self.task.as_ref().map(|job| job.tag)
    }

    /// Returns whether this repair has requested `part` from `node`.
    pub fn has_asked(&self, node: NodeId, part: &Part) -> bool {
        self.task.as_ref().is_some_and(|job| job.refetch.question(node).as_ref() == Some(part))
    }

    /// Handles a page that this repair [has asked](TableRepair::has_asked) for, and requests the next one.
    pub fn on_content(&mut self, from: NodeId, mut content: Content, floor: PageFloor, ctx: &mut Context) {
        let Some(job) = &mut self.task else { return };
        content.entries.retain(|(key, _)| may_have_had(&job.suspect, key));
        // A rebuilding source reports its missing slots like read errors, but they hide no copy.
        let is_incomplete =
            !floor.has_read_errors && ctx.placement.is_some_and(|it| is_rebuilding(from, it, ctx.view));
        job.absences.note(&content, floor);
        if content.may_pass && !content.unknown.is_empty() && !is_incomplete {
            job.has_met_errors = true;
            let (table, now) = (job.suspect.table, ctx.now.mono);
            let (_, lasted, last) =
                self.source_errors.filter(|it| it.0 == table).unwrap_or((table, Duration::ZERO, now));
            // The repair may have waited long for another source, and the errors may have passed in the meantime.
            let gap_max = Duration::from_millis(ctx.config.limits.read_errors_millis / 2)
                .max(ctx.config.exchange_every.saturating_mul(2));
            // A repair whose every attempt takes that long must not wait for ever, though.
            let is_new = now.since(last) > gap_max && self.age.of(table, now) < READ_ERRORS_PASS;
            let lasted = if is_new { 0 } else { lasted.0.saturating_add(now.since(last).min(gap_max).0) };
            self.source_errors = Some((table, Duration(lasted), now));
        }
        if job.refetch.take(from, content) {
            if job.refetch.found().is_some() {
                ctx.fact(Fact::DamageRefetched);
            }
            ctx.out.facts.extend(job.refetch.is_too_large().then_some(Fact::DamageTooLarge));
            if job.is_turn_of_fetchers() && !job.fetchers.contains(&from) {
                job.ask_all(ctx);
            } else {
                job.ask(from, ctx);
            }
        }
    }

    /// Tells the engine to rewrite the damaged table once every page has arrived and no compaction is running.
    /// Completes the repair once the new table is durable. Called in every step, before new jobs are passed to the
    /// driver.
    pub fn advance(
        &mut self,
        rebuild: &mut Rebuild,
        is_pending: IsPending,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(job) = &mut self.task else { return };
        let is_patient = self.age.of(job.suspect.table, ctx.now.mono) < READ_ERRORS_PASS;
        if !replica.store.engine.is_suspect(job.suspect.table) {
            self.task = None;
            ctx.fact(Fact::DamageRepaired);
            return;
        }
        if replica.store.engine.damaged_tables() < job.damaged_tables {
            // A compaction has read a block that the salvage could not, and the new table would delete its keys.
            self.task = None;
            return ctx.fact(Fact::RepairRestarted);
        }
        if job.refetch.found().is_some() && !core::mem::replace(&mut job.is_salvaging, true) {
            job.salvage(is_pending, replica, ctx);
        }
        if replica.store.engine.is_rewriting() || job.refetch.found().is_none() || !job.has_salvaged() {
            return;
        }
        let is_waiting = self.task.as_ref().is_some_and(|job| self.outwaits_errors(job, replica, ctx));
        let Some(job) = self.task.as_mut().filter(|_| !is_waiting) else { return };
        let durable = replica.store.engine.durable();
        if job.fenced.is_some_and(|fenced| fenced > durable)
            || self.renewed_for == Some(job.suspect.table) && replica.numbering.loss().is_some()
        {
            return; // Encoding the entries is slow, so it is skipped until the fence and the new life are durable.
        }
        let Some(entries) = job.entries(is_patient, replica, ctx) else { return };
        let prepare = || {
            self.reindex.prepare(&job.suspect.ranges, &entries, &mut replica.store, ctx.disk);
            let indexed = replica.store.appended();
            fence::raise(&mut replica.store, ctx).max(indexed)
        };
        if *job.fenced.get_or_insert_with(prepare) > durable {
            return;
        }
        if replica.store.saved.abandoned() > durable {
            return; // After a crash, the saved trees would still describe the data that the repair replaces.
        }
        let (suspect, is_shared) = (job.suspect.clone(), job.refetch.is_shared());
        if self.rewrite(&suspect, &entries, replica, ctx) && is_shared {
            ctx.fact(Fact::DamageShared);
            if ctx.identity.loss().is_some() {
                // The rebuild may already have copied keys that the new table lacks.
                rebuild.restart();
            }
        }
    }

    /// Starts to replace the damaged blocks with `entries`. Returns false if that has to wait or is no longer needed.
    fn rewrite(
        &mut self,
        suspect: &Suspect,
        entries: &[(Bytes, Bytes)],
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> bool {
        // Read the damaged ranges once more. The replicas that replied may have lost their copies, and this is the last
        // chance to salvage the original data.
        if self.check_again(replica, ctx) {
            return false;
        }
        if self.renewed_for.replace(suspect.table) != Some(suspect.table) {
            // A crash must not leave the new table together with the old actors.
            replica.numbering.end_life();
            return false;
        }
        if self.task.as_ref().is_some_and(|task| !task.withdraw_floor(replica, ctx)) {
            return false;
        }
        let started = replica.store.engine.repair(suspect, entries, ctx.disk);
        match started {
            Ok(()) => ctx.fact(Fact::RewriteStarted),
            Err(RepairError::Busy) => {}
            // The next round starts over with the remaining damage.
            Err(_) => {
                self.task = None;
                ctx.fact(Fact::RepairRestarted);
            }
        }
        started.is_ok()
    }

    /// Continues the scan of this node's own data.
    pub fn salvage(&mut self, is_pending: IsPending, replica: &mut Replica, ctx: &mut Context) {
        self.task
            .iter_mut()
            .filter(|job| job.is_salvaging)
            .for_each(|job| job.salvage(is_pending, replica, ctx));
    }

    /// Returns whether the rewrite depends on a new life, which must then be recorded even if the disk is full.
    pub fn needs_new_life(&self) -> bool {
        self.task.as_ref().is_some_and(|job| self.renewed_for == Some(job.suspect.table))
    }

    /// Returns the replicas that have not sent all their data yet, or `None` if no table is under repair.
    pub fn waits_for(&self) -> Option<Vec<NodeId>> {
        self.task.as_ref().map(|job| job.refetch.open().collect())
    }
}

/// Returns the other replicas of `slot`, except those that have been declared lost and will never respond.
fn sources(slot: Slot, me: NodeId, placement: &Placement) -> impl Iterator<Item = NodeId> {
    placement
        .replicas(slot)
        .iter()
        .copied()
        .filter(move |&node| node != me && !placement.layout().is_lost(node))
}

fn parts(suspect: &Suspect) -> Vec<Part> {
    suspect.ranges.iter().filter_map(|range| keyspace::part(&range.first, &range.last)).collect()
}

fn may_have_had(suspect: &Suspect, key: &Bytes) -> bool {
    suspect.may_have_had(&keyspace::place(&(slot_of(key), key.clone())))
}

/// Returns the slots in `parts` that `me` replicates.
fn affected(parts: &[Part], me: NodeId, placement: &Placement) -> impl Iterator<Item = Slot> {
    parts.iter().flat_map(Part::slots).filter(move |&slot| placement.owns(me, slot))
}

/// Returns whether each slot that the damage affects has another replica.
pub fn has_sources(suspect: &Suspect, me: NodeId, placement: &Placement) -> bool {
    affected(&parts(suspect), me, placement).all(|slot| sources(slot, me, placement).next().is_some())
}

/// Returns the sources whose answers about `slot` count. A replica that has just gained the slot reports no damage,
/// although it may have no data yet, so a repair that `is_patient` prefers the others.
fn trusted_sources(slot: Slot, is_patient: bool, me: NodeId, placement: &Placement) -> Vec<NodeId> {
    let (new, old): (Vec<_>, Vec<_>) =
        sources(slot, me, placement).partition(|&node| is_patient && placement.gains(node, slot));
    if old.is_empty() { new } else { old }
}

/// Returns whether the only other replicas of an affected slot have just gained that slot. Such replicas get their data
/// from this node, so their replies must not replace a block that may become readable again.
fn relies_on_newcomers(suspect: &Suspect, me: NodeId, placement: &Placement) -> bool {
    placement.history().is_changing()
        && affected(&parts(suspect), me, placement)
            .any(|slot| sources(slot, me, placement).all(|node| placement.gains(node, slot)))
}

impl TableRepairTask {
    /// Starts repairing a table. Returns `None` if this node is the only replica of an affected slot, because no other
    /// node has the lost data, unless the operator has given that data up.
    fn begin(suspect: Suspect, placement: &Placement, ctx: &mut Context) -> Option<TableRepairTask> {
        let me = ctx.me();
        let parts =
            (ctx.config.abandon_damage || has_sources(&suspect, me, placement)).then(|| parts(&suspect))?;
        let slots = affected(&parts, me, placement);
        let replicas: SortedSet<NodeId> = slots.flat_map(|slot| sources(slot, me, placement)).collect();
        let refetch = Refetch::new(parts.clone(), replicas, ctx.config.limits.refetch_memory);
        let fetches =
            |&node: &NodeId| affected(&parts, me, placement).any(|slot| placement.fetches(node, slot));
        let fetchers = refetch.open().filter(fetches).collect();
        Some(TableRepairTask {
            tag: ctx.begin_question(),
            hints: HintSalvage::new(&suspect),
            suspect,
            layout: placement.id().number(),
            oldest: placement.history().versions().1,
            unread: parts,
            is_salvaging: false,
            damaged_tables: 0,
            refetch,
            fetchers,
            absences: Absences::default(),
            has_met_errors: false,
            fenced: None,
        })
    }

    /// Returns whether the layouts in force are those under which the repair began.
    fn is_under(&self, placement: &Placement) -> bool {
        (self.layout, self.oldest) == (placement.id().number(), placement.history().versions().1)
    }

    /// Returns whether every source that is not a fetcher has sent all its data.
    fn is_turn_of_fetchers(&self) -> bool {
        self.refetch.open().all(|node| self.fetchers.contains(&node))
    }

    /// Requests the next page from each usable source whose turn has come.
    fn ask_all(&self, ctx: &mut Context) {
        for node in self.refetch.open() {
            if ctx.usable(node) {
                self.ask(node, ctx);
            }
        }
    }

    /// Requests the next page from `node`, if its turn has come.
    fn ask(&self, node: NodeId, ctx: &mut Context) {
        let has_turn = !self.fetchers.contains(&node) || self.is_turn_of_fetchers();
        if let Some(part) = self.refetch.question(node).filter(|_| has_turn) {
            ctx.send_tagged(node, self.tag, Exchange::Refetch { layout: self.layout, part });
        }
    }

    /// Returns whether every position in the damaged ranges is settled. A position is settled if at least one other
    /// replica has sent its data for that position or reported the data as permanently lost. A repair that
    /// `is_patient` does not accept such a report while another replica's read errors may hide the last copy.
    fn is_answered(&self, is_patient: bool, replica: &Replica, ctx: &Context) -> bool {
        // A later layout may have replicas that this repair never asked, and their silence would pass for an answer.
        let Some(placement) = ctx.placement.filter(|placement| self.is_under(placement)) else {
            return false;
        };
        self.unknown_slots(replica, ctx).all(|slot| {
            let sources = trusted_sources(slot, is_patient, ctx.me(), placement);
            self.refetch.is_known(slot, &sources)
                && !(is_patient && self.refetch.may_reappear(slot, &sources))
        })
    }

    /// Withdraws the floor from the slots that no source could supply in full, because it would declare their lost keys
    /// deleted. A source may since have recovered those keys. Returns false if the change cannot be made durable.
    fn withdraw_floor(&self, replica: &mut Replica, ctx: &mut Context) -> bool {
        let (Some(placement), Replica { store, completeness, .. }) = (ctx.placement, replica) else {
            return false;
        };
        let is_lost = |&slot: &Slot| {
            store.floor.of(slot) > 0
                && self.refetch.is_lost(slot, &trusted_sources(slot, true, ctx.me(), placement))
        };
        let (mut lost, mut complete) = (SlotSet::default(), Vec::new());
        for slot in self.refetch.damaged_slots().filter(is_lost) {
            lost.insert(slot);
            complete.extend(completeness.is_readable(slot, ctx.identity).then_some(slot));
        }
        let is_withdrawn = lost.is_empty() || store.withdraw_floor(&lost, ctx.disk).is_ok();
        if is_withdrawn {
            completeness.doubt_omitted(&complete, store, ctx);
        }
        is_withdrawn
    }

    /// Returns the slots that this node needs from a source with read errors. The rebuild of a lost disk will fetch the
    /// other slots again.
    fn unknown_slots<'a>(
        &'a self,
        replica: &'a Replica,
        ctx: &'a Context,
    ) -> impl Iterator<Item = Slot> + 'a {
        let (me, placement, identity) = (ctx.me(), ctx.placement, ctx.identity);
        self.refetch.unknown_slots().filter(move |&slot| {
            placement.is_some_and(|it| it.owns(me, slot)) && replica.completeness.is_readable(slot, identity)
        })
    }

    /// Returns whether every other replica of some affected slot has reported damage in that slot, or has only just
    /// gained it.
    fn may_hold_last_copy(&self, ctx: &Context) -> bool {
        let Some(placement) = ctx.placement.filter(|_| self.refetch.is_shared()) else { return false };
        let me = ctx.me();
        let may_lack = |node, slot| placement.gains(node, slot) || self.refetch.is_damaged(node, slot);
        affected(&parts(&self.suspect), me, placement)
            .any(|slot| sources(slot, me, placement).all(|node| may_lack(node, slot)))
    }

    fn has_salvaged(&self) -> bool {
        self.unread.is_empty() && self.hints.is_complete()
    }

    /// Reads one page of what this node's other tables hold in the damaged ranges, because the new table will shadow
    /// those entries. The ranges can span most of the store, so the scan proceeds like a [cleanup].
    fn salvage(&mut self, is_pending: IsPending, replica: &mut Replica, ctx: &mut Context) {
        if self.refetch.is_too_large() {
            return;
        }
        let has_read = match self.unread.last().cloned() {
            Some(part) => self.salvage_versions(part, &mut replica.store, ctx).ok(),
            None => self.hints.scan(&self.suspect, is_pending, &mut replica.store, ctx).ok(),
        };
        self.damaged_tables = self.damaged_tables.max(replica.store.engine.damaged_tables());
        match has_read {
            None => cleanup::resume_slowly(Timer::Salvage, ctx),
            Some(false) => cleanup::wait_for_disk(Timer::Salvage, ctx),
            Some(true) if self.has_salvaged() => {}
            Some(true) => cleanup::resume_later(Timer::Salvage, Duration::ZERO, 0, replica, ctx),
        }
    }

    /// Adds one page of older versions to the refetched data. They may never have reached the other replicas. Returns
    /// false while the disk is loading the page.
    fn salvage_versions(
        &mut self,
        part: Part,
        store: &mut Store,
        ctx: &mut Context,
    ) -> Result<bool, StoreError> {
        let (to, limits) = (part.to.clone(), &ctx.config.limits);
        let size = ScanSize { entries: limits.refetch_entries, bytes: limits.refetch_bytes };
        if !pages::prefetch_page(store, &part, &|_| true, size, ctx.disk) {
            return Ok(false);
        }
        let content = pages::gather(store, part, &|_| true, limits, ctx.disk)?;
        for (key, siblings) in content.entries.into_iter().filter(|(key, _)| may_have_had(&self.suspect, key))
        {
            self.refetch.add(key, &siblings);
        }
        ctx.out.facts.extend(self.refetch.is_too_large().then_some(Fact::DamageTooLarge));
        self.unread.pop();
        self.unread.extend(content.next.map(|from| Part { from, to }));
        Ok(true)
    }

    /// Returns the replacements for the damaged entries, or `None` if the repair cannot be completed yet.
    fn entries(&self, is_patient: bool, replica: &Replica, ctx: &Context) -> Option<Vec<(Bytes, Bytes)>> {
        let found = self.refetch.found()?;
        // Taken together, the replicas may hold more versions of a key than the limit allows. No replica accepts such a
        // set of versions until a client has reconciled them, so the repair cannot be completed yet.
        if !self.is_answered(is_patient, replica, ctx) || !found.values().all(Siblings::is_valid) {
            return None;
        }
        let entries = found.iter().filter_map(|(key, siblings)| {
            let screened = self.absences.screen(key, siblings);
            let left = screened.as_ref().unwrap_or(siblings);
            (!left.is_empty()).then(|| keyspace::entry(key, left))
        });
        Some(entries.filter(|(key, _)| self.suspect.contains(key)).chain(self.hints.entries()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::node::identity::Memory;
    use crate::node::replica::floor::Floor;
    use crate::node::testing::{Bench, written};
    use crate::repair::refetch::Content;

    #[test]
    fn a_rebuilding_node_withdraws_its_floor_from_the_slots_that_no_source_can_supply() {
        check_withdrawal(Memory::Less { since: Generation::nth(1) });
    }

    #[test]
    fn a_complete_node_withdraws_its_floor_from_the_slots_that_no_source_can_supply() {
        check_withdrawal(Memory::Whole);
    }

    fn check_withdrawal(memory: Memory) {
        let mut bench = Bench::new(3);
        let key = bench.key(true);
        bench.act(|replica, ctx| replica.merge(&key, &written("value"), ctx)).expect("the disk works");
        bench.restart_without_table();
        bench.shared.identity.memory = memory;
        bench.replica.store.floor = Floor::new(2, [Slot(7), Slot(8)].into_iter());
        let part = |to| Part { from: (Slot(7), Bytes::default()), to: (Slot(to), Bytes::default()) };
        let mut refetch = Refetch::new([part(9)].into(), [NodeId(2), NodeId(3)].into(), 1);
        for (node, end) in [(2, 8), (3, 9)] {
            let unknown = [part(end)].into();
            let content = Content { part: part(9), entries: Vec::new(), unknown, may_pass: true, next: None };
            assert!(refetch.take(NodeId(node), content));
        }
        let logged = bench.act(|replica, ctx| {
            let suspect = replica.store.engine.suspects(ctx.disk).remove(0);
            let task =
                TableRepairTask::begin(suspect, ctx.placement.expect("a layout"), ctx).expect("sources");
            assert!(TableRepairTask { refetch, ..task }.withdraw_floor(replica, ctx));
            Floor::load(&mut replica.store.engine, ctx.disk)
        });
        for floor in [&logged, &bench.replica.store.floor] {
            assert_eq!([7, 8].map(|slot| floor.of(Slot(slot))), [0, 2]);
        }
    }
}
