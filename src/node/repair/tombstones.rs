//! The sweep: a cluster-wide procedure that removes the tombstones of deleted keys.
//!
//! A delete leaves a tombstone, because a replica that missed the delete would otherwise resurrect the value. The
//! tombstone can be removed once every replica has applied the delete and no older write to the key is still in flight
//! or held in a hint. Waiting alone cannot guarantee this, because a node may keep a hint for weeks. Instead, the nodes
//! go through four stages together. For each stage, a node gossips the newest *series* of writes for which it has
//! completed the stage ([`Dot::series`](crate::causal::dot::Dot::series)). A node completes a stage for a series only
//! after learning that every node has completed the previous stage.
//!
//! | stage | what is true of a node that has completed the stage |
//! |---|---|
//! | `numbered` | It assigns its new writes to this series, and all operations that it started earlier have finished. |
//! | `delivered` | It has delivered its hints and synced its log, so each older write is on a replica's disk or lost. |
//! | `compared` | Its disk has every older write that any other replica has ([`Comparison`]). |
//! | `known` | It has recorded that every replica has every older write: the [floor](crate::node::replica::floor). |
//!
//! Once all nodes have completed the last stage, each node removes the tombstones from the older series. No node leads
//! the sweep. A restarted node starts over from the first stage, and a lost message only delays the sweep.
//!
//! A deleted counter waits for a second sweep. An increment that was concurrent with the delete still includes the
//! deleted count, which only the tombstone cancels. Such an increment can belong to the new series, and if its
//! coordinator has lost it, it may survive only in a hint that the first sweep did not wait for.
//!
//! So does a deleted register. A proposal that lost to the delete can belong to the new series too. If a late frame or
//! a backup brings it back, only the floor of a later sweep can take the place of the tombstone's higher ballot.
//!
//! The floor also replaces the entries of old actors in a key's clock. A write applies the floor at no extra cost, but
//! a key may never be written again. Keys with [long](crate::causal::clock::Clock::is_long) clocks therefore share the
//! tombstones' index, and the sweep rewrites them. Short clocks are left alone: nearly every key that has been
//! overwritten has an entry to spare, and rewriting the value would cost far more than the few bytes that it saves.
//!
//! While a member is down, the sweep has to wait, because that member may still hold an old value or the only copy of a
//! write. The tombstones stay until the member returns or has been removed from the cluster.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::types::part::TypedPart;
use crate::disk::Disk;
use crate::member::gossip::SweepProgress;
use crate::member::view::ClusterView;
use crate::node::cleanup;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::identity::Identity;
use crate::node::repair::comparison::Comparison;
use crate::node::repair::leavers::Leavers;
use crate::node::replica::floor::Floor;
use crate::node::replica::store::{Previous, Store, StoreError, is_swept_later, weight};
use crate::node::replica::{Replica, keyspace, prefetch, promises};
use crate::node::timer::Timer;
use crate::ring::placement::Placement;
use crate::storage::Position;

/// How long a sweep may wait before the node warns about it.
const PATIENCE: Duration = Duration::from_secs(24 * 3600);
/// A stamp this far in the future comes from a wrong clock. It must not keep a tombstone until that time.
const BOGUS_STAMP: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, Hash)]
pub struct Sweep {
    progress: SweepProgress,
    /// The start time of the current series.
    began: Instant,
    /// The first operation of the current series; `None` once all earlier operations have finished.
    first_op: Option<OpId>,
    /// The series whose hints this node has delivered, and the end of the log at that time.
    logged: Option<(u32, Position)>,
    pub(super) comparison: Option<Comparison>,
    /// The highest series that this node has reported as compared. Peers may still act on a report that has been
    /// withdrawn, or that an earlier run has made.
    ever_compared: u32,
    /// The start of a comparison that has just ended.
    pub(super) compared_since: Option<Instant>,
    /// The pending floor and its log position. The floor has been written to the log but has not yet taken effect.
    recorded: Option<(Floor, Position)>,
    /// The series below which this node removes tombstones.
    removes: u32,
    /// If the removal dates from an earlier run, the time at which it became due.
    resumes_from: Option<WallTime>,
    /// The time at which `removes` last rose.
    removes_since: Instant,
    /// The series below which this node also removes the tombstones of counters and registers.
    swept_twice: u32,
    /// The next value of `swept_twice`, and the members' newest series when the sweep for that value ended. Every node
    /// delivers its hints again before it completes the sweep of a later series.
    first_sweep: Option<(u32, u32)>,
    /// The engine key at which tombstone removal resumes; `None` if no removal is in progress.
    next: Option<Vec<u8>>,
    /// Whether the latest removal has changed anything. A node may find only recent tombstones.
    has_removed: bool,
    /// The last time at which a sweep completed or none was in progress.
    waits_since: Instant,
    wait: SweepWait,
    pub(in crate::node) leavers: Leavers,
}

/// How long the sweep in progress has been waiting, as of the last round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SweepWait {
    pub span: Duration,
    /// The number of warnings so far. The sweep is overdue if there has been one.
    pub warnings: u64,
}

impl Sweep {
    /// Creates the state for a node that has just started. `floor` is the floor recorded by a previous run, or zero. A
    /// floor of zero is raised to 1, because there are no writes below series 1.
    pub fn new(floor: u32, now: Instant) -> Sweep {
        let floor = floor.max(1);
        Sweep {
            progress: SweepProgress { numbered: 0, delivered: floor, compared: floor, known: floor },
            began: now,
            first_op: None,
            logged: None,
            comparison: None,
            ever_compared: floor,
            compared_since: None,
            recorded: None,
            removes: 0,
            resumes_from: None,
            removes_since: now,
            swept_twice: 0,
            first_sweep: None,
            next: None,
            has_removed: false,
            waits_since: now,
            wait: SweepWait::default(),
            leavers: Leavers::default(),
        }
    }

    /// Starts over from the floor in `store`.
    pub fn open(store: &mut Store, now: Instant, disk: &mut dyn Disk) -> Sweep {
        let mut sweep = Sweep::new(store.floor.series(), now);
        sweep.leavers = Leavers::open(store, now, disk);
        sweep.ever_compared = sweep.ever_compared.max(store.note(keyspace::COMPARED, disk).unwrap_or(0));
        sweep
    }

    /// Starts over from `floor`, but keeps waiting for the same leavers.
    pub fn reset(&mut self, floor: u32, now: Instant) {
        *self = Sweep { leavers: core::mem::take(&mut self.leavers), ..Sweep::new(floor, now) };
    }

    pub fn wait(&self) -> SweepWait {
        self.wait
    }

    /// Returns this node's sweep progress.
    pub fn progress(&self) -> SweepProgress {
        self.progress
    }

    /// Returns the furthest progress that the other nodes may be relying on.
    pub fn promised(&self) -> SweepProgress {
        let delivered = self.progress.delivered.max(self.ever_compared);
        SweepProgress { delivered, compared: self.ever_compared, ..self.progress }
    }

    /// Returns the series that this node should start now, if any. `newest` is the newest series that any node has
    /// started. A node that is already on that series starts the next one only if the last sweep has completed and
    /// another one has work to do, or if the sweep cannot give this node a floor for all its slots.
    pub fn next_series(
        &self,
        newest: u32,
        is_repair_stalled: bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<u32> {
        let series = ctx.identity.series;
        replica.numbering.look_around(ctx);
        if newest > series && !replica.numbering.is_current() {
            // The cluster may have swept this node's series while the node was down.
            return Some(newest);
        }
        if ctx.config.sweep_every == Duration::ZERO {
            return None;
        }
        let placement = ctx.placement.filter(|_| ctx.now.mono.since(self.began) >= ctx.config.sweep_every)?;
        if newest > series {
            return Some(newest);
        }
        // A former member never removes its tombstones, so they would keep the cluster sweeping for ever.
        let is_member = placement.member(ctx.me()).is_some();
        let may_start = is_member && self.removes >= series && self.next.is_none();
        let is_in_doubt = self.progress.compared >= series && replica.completeness.is_in_doubt(series);
        if is_in_doubt || may_start && is_repair_stalled {
            // Only a sweep compares the busiest slots, and only a sweep extends the floor to the slots in doubt.
            return Some(series + 1);
        }
        if !may_start || replica.store.is_all_swept {
            return None;
        }
        let (keys, rest) = deleted(replica.store.unswept_from.clone(), 1, replica, ctx);
        if let Some(rest) = rest {
            replica.store.unswept_from = rest;
            return None;
        }
        let is_empty = keys.is_empty();
        replica.store.is_all_swept = is_empty && !replica.store.engine.is_damaged();
        (!is_empty).then_some(series + 1)
    }

    /// Withdraws the claim that this node is sure of its series.
    pub fn doubt_series(&mut self) {
        self.progress.numbered = 0;
    }

    /// Records that a new series has started. `first_op` is the ID of the next operation.
    pub fn begin_series(&mut self, first_op: OpId, now: Instant) {
        (self.first_op, self.began) = (Some(first_op), now);
    }

    /// Completes any stages that are ready and removes tombstones. `has_delivered` returns whether the node has
    /// delivered the hints that it held when all nodes had reached a series.
    pub fn round(
        &mut self,
        has_delivered: impl FnOnce(u32) -> bool,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        if replica.numbering.is_current()
            && self.first_op.is_none_or(|first| !ctx.timers.has_op_before(first))
        {
            (self.first_op, self.progress.numbered) = (None, ctx.identity.series);
        }
        if ctx.config.sweep_every == Duration::ZERO {
            return;
        }
        self.note_wait(ctx);
        self.leavers.round(&mut replica.store, ctx);
        let Some(placement) = ctx.settled_placement().filter(|_| !ctx.awaits_members) else {
            return;
        };
        let least = self.least(placement, ctx);
        if least.numbered > self.progress.delivered
            && !replica.store.engine.is_damaged()
            && has_delivered(least.numbered)
            && self.has_synced(least.numbered, replica)
        {
            self.progress.delivered = least.numbered;
        }
        if least.delivered > self.progress.compared && is_whole(placement, replica, ctx.identity) {
            self.compare(least.delivered, placement, replica, ctx);
        }
        if least.compared > self.progress.known && ctx.identity.loss().is_none() {
            self.raise_floor(least.compared.max(replica.store.floor.series()), replica, ctx);
        }
        if least.known > self.removes {
            self.begin_removal(least.known, placement, replica, ctx);
            (self.removes_since, self.waits_since) = (ctx.now.mono, ctx.now.mono);
            if let Some((swept, _)) = self.first_sweep.take_if(|(_, series)| *series < least.known) {
                self.swept_twice = swept;
            }
            let others = placement.layout().nodes().map(|node| ctx.view.standing(node).sweep.series());
            self.first_sweep.get_or_insert((least.known, others.fold(ctx.identity.series, u32::max)));
        }
        self.remove(replica, ctx);
    }

    /// Starts to remove the tombstones below `series`, in step with the other replicas. A node that has restarted or
    /// joined since their removal would also remove the tombstones that they have kept as too recent, and repair would
    /// send each of them back and forth. It therefore only finishes what an earlier run has left undone.
    fn begin_removal(
        &mut self,
        series: u32,
        placement: &Placement,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let is_late = self.removes <= 1 && placement.partners(ctx.me()).next().is_some();
        let (due, since) = due_removal(replica, ctx);
        self.resumes_from = (is_late && self.removes == 0).then_some(since);
        (self.removes, self.next, self.has_removed) =
            (series, (!is_late || due >= series).then(Vec::new), false);
    }

    /// Returns whether the log is durable as far as it reached at the first call for `series`. An unsynced write could
    /// move to a replica that a third has already compared, and a crash would then hide it from that third replica.
    fn has_synced(&mut self, series: u32, replica: &Replica) -> bool {
        self.logged.take_if(|(logged, _)| *logged != series);
        let &mut (_, position) = self.logged.get_or_insert((series, replica.store.appended()));
        position <= replica.store.engine.durable()
    }

    /// Measures how long the sweep has been waiting, and warns once a day.
    fn note_wait(&mut self, ctx: &mut Context) {
        if self.removes >= ctx.identity.series || ctx.placement.is_none() {
            self.waits_since = ctx.now.mono;
        }
        // Even a healthy node may take `sweep_every` to join a new series.
        let patience = PATIENCE.max(ctx.config.sweep_every.saturating_mul(2));
        let span = ctx.now.mono.since(self.waits_since);
        let wait = SweepWait { span, warnings: span.0 / patience.0 };
        ctx.out.facts.extend((wait.warnings > self.wait.warnings).then_some(Fact::SweepOverdue));
        self.wait = wait;
    }

    /// Voids this node's comparison, unless its floor has already taken effect. For example, a comparison says nothing
    /// about the slots and partners of a new layout.
    pub fn compare_again(&mut self, store: &mut Store) {
        self.comparison = None;
        if self.recorded.take().is_some() && store.floor.series() == 0 {
            // A node without a floor never updates the record, so a restart would apply it to slots that have moved.
            store.engine.add_to_frame(keyspace::FLOOR, None);
        }
        self.progress.compared = self.progress.known;
    }

    /// Returns the minimum progress across all [`participants`].
    fn least(&self, placement: &Placement, ctx: &Context) -> SweepProgress {
        let nodes = participants(placement, &self.leavers, ctx.view).filter(|&node| node != ctx.me());
        nodes.fold(self.progress, |least, node| least.least(ctx.view.standing(node).sweep))
    }

    /// Continues comparing this node's data with every other replica's. The comparison completes once no differences
    /// remain.
    fn compare(&mut self, series: u32, placement: &Placement, replica: &mut Replica, ctx: &mut Context) {
        let comparison = self.comparison(series, placement, replica, ctx);
        let series = comparison.series;
        if comparison.is_complete(replica) {
            self.compared_since = Some(comparison.began);
            (self.progress.compared, self.comparison) = (series, None);
            self.ever_compared = self.ever_compared.max(series);
        } else {
            comparison.round(placement, replica, ctx);
        }
    }

    /// Returns the comparison in progress, or starts one for `series`. Every restart in the cluster opens a new series,
    /// so a comparison that started over for each of them might never end.
    fn comparison(
        &mut self,
        series: u32,
        placement: &Placement,
        replica: &Replica,
        ctx: &mut Context,
    ) -> &mut Comparison {
        self.comparison.take_if(|comparison| comparison.series > series);
        self.comparison.get_or_insert_with(|| Comparison::new(series, placement, replica, ctx))
    }

    /// Counts the groups that matched in a peer's comparison towards this node's own. If the peer coordinates a steady
    /// stream of writes to a key, its hashes arrive in step with those writes, but this node's hashes always arrive
    /// late.
    pub fn on_matched(
        &mut self,
        from: NodeId,
        series: u32,
        groups: u128,
        replica: &Replica,
        ctx: &mut Context,
    ) {
        let Some(placement) = ctx.settled_placement() else {
            return;
        };
        let is_current = self.comparison.as_ref().is_some_and(|comparison| comparison.series == series);
        let is_due = is_current || series > self.progress.compared && series == self.progress.delivered;
        if is_due && is_whole(placement, replica, ctx.identity) {
            self.comparison(series, placement, replica, ctx).on_matched(from, groups, replica, ctx.now.mono);
        }
    }

    /// Records that every replica has every write in all series below `series`. The new floor takes effect once the
    /// record is durable.
    fn raise_floor(&mut self, series: u32, replica: &mut Replica, ctx: &mut Context) {
        if replica.completeness.is_in_doubt(series) {
            // This floor would leave out some slots, and nothing here could take the place of their tombstones. The
            // node therefore holds up the removal, and starts the next series instead.
            return;
        }
        match self.recorded.take() {
            Some((floor, position)) if floor.series() == series => {
                if position > replica.store.engine.durable() {
                    self.recorded = Some((floor, position));
                    return;
                }
                replica.store.adopt_floor(floor, position);
                self.progress.known = series;
                ctx.fact(Fact::SweepEnded);
            }
            // If the floor cannot be recorded now, the log keeps the earlier record, and the next round retries.
            earlier => {
                if series > replica.store.floor.series() {
                    // Without the note, a restart merely costs some repairs.
                    let _ = replica.store.write(keyspace::REMOVAL, &(series, ctx.now.wall), ctx.disk);
                }
                let floor = Floor::new(series, replica.completeness.complete_slots(series, ctx));
                let position = floor.record(&mut replica.store.engine, ctx.disk);
                self.recorded = position.ok().map(|position| (floor, position)).or(earlier);
            }
        }
    }

    /// Returns whether the node has removed some of its tombstones and is working on the rest.
    pub fn is_removing(&self, ctx: &Context) -> bool {
        self.has_removed && self.can_remove(ctx)
    }

    /// The removal pauses during a layout change.
    fn can_remove(&self, ctx: &Context) -> bool {
        self.next.is_some() && ctx.settled_placement().is_some()
    }

    /// Processes the next batch of tombstones and long clocks.
    pub fn remove(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let can_remove = self.can_remove(ctx);
        let Some(from) = self.next.take_if(|_| can_remove) else { return };
        let (max, mut done, before) = (ctx.config.limits.tombstones_swept, 0, replica.store.appended());
        let index = (from.clone().max(keyspace::deleted_range().0), keyspace::deleted_range().1);
        let batch = prefetch::range(index, prefetch::index_size(max), &mut replica.store, ctx.disk)
            .then(|| deleted(from.clone(), max, replica, ctx))
            .filter(|(keys, _)| prefetch::keys(keys, max, &mut replica.store, ctx));
        let Some((keys, mut rest)) = batch else {
            self.next = Some(from);
            return cleanup::wait_for_disk(Timer::Tombstones, ctx);
        };
        for key in &keys {
            // If the disk is full or damaged, the key stays as it is until the next sweep.
            done += weight(sweep_key(key, self, replica, ctx).unwrap_or(0));
            self.has_removed |= replica.store.appended() > before;
            if done >= max {
                let mut next = Vec::new();
                keyspace::deleted_key(key, &mut next);
                next.push(0);
                rest = Some(next);
                break;
            }
        }
        self.next = rest;
        if self.next.is_some() {
            let age = ctx.now.mono.since(self.removes_since);
            cleanup::resume_later(Timer::Tombstones, age, max, replica, ctx);
        } else if (1..=self.removes).contains(&due_removal(replica, ctx).0) {
            let _ = replica.store.engine.put(keyspace::REMOVAL, None, ctx.disk);
        }
    }
}

/// Returns the series whose tombstones this node has yet to remove, or zero, and when that became due.
fn due_removal(replica: &mut Replica, ctx: &mut Context) -> (u32, WallTime) {
    replica.store.note(keyspace::REMOVAL, ctx.disk).unwrap_or_default()
}

/// Returns the nodes that may hold or send older writes: the members, any other nodes that are up, and the leavers that
/// may have hints. A node can appear twice.
pub(super) fn participants(
    placement: &Placement,
    leavers: &Leavers,
    view: &ClusterView,
) -> impl Iterator<Item = NodeId> {
    let others = view.members().into_iter().filter(|(_, is_up)| *is_up).map(|(card, _)| card.node);
    let others = others.filter(move |&node| !view.is_long_silent(node));
    placement.layout().nodes().chain(others).chain(leavers.with_hints())
}

/// Returns the sorted IDs of the nodes that hold up the sweep of the newest series: those in the earliest stage, and
/// any node that has stages left and is unresponsive or short of space. Such a node also keeps the others from
/// delivering their hints.
pub fn laggards(
    placement: &Placement,
    leavers: &Leavers,
    view: &ClusterView,
    is_usable: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    let nodes: SortedMap<_, _> =
        participants(placement, leavers, view).map(|node| (node, view.standing(node).sweep)).collect();
    let newest = nodes.values().map(|progress| progress.numbered).max().unwrap_or(0);
    let stages_left = |progress: &SweepProgress| {
        progress.stages().into_iter().skip_while(|&series| series >= newest).count()
    };
    let most = nodes.values().map(stages_left).max().unwrap_or(0);
    let is_impaired = |node| !is_usable(node) || !view.standing(node).load.has_space();
    let lags = |node, left| left > 0 && (left == most || is_impaired(node));
    nodes
        .iter()
        .filter(|&(&node, progress)| lags(node, stages_left(progress)))
        .map(|(&node, _)| node)
        .collect()
}

/// Returns whether this node has all the data for its slots and none for other slots. Data for other slots may be stale
/// and would be reused if the node regained those slots. (A former member keeps its data but never reuses it.) The
/// Merkle trees must also cover all of the node's data: if they omitted a key, they would match the trees of a replica
/// that lacks the key, and that replica would then treat the key as deleted.
pub(super) fn is_whole(placement: &Placement, replica: &Replica, me: &Identity) -> bool {
    let is_former = placement.member(me.node).is_none();
    let Some(forest) = replica.store.exact_forest() else { return false };
    me.loss().is_none() && (is_former || forest.slots().all(|slot| placement.owns(me.node, slot)))
}

/// Returns up to `max` keys from the index of deleted keys, starting at the engine key in `from`.
/// If removed entries cut the scan short, also returns where to resume.
fn deleted(
    from: Vec<u8>,
    max: usize,
    replica: &mut Replica,
    ctx: &mut Context,
) -> (Vec<Bytes>, Option<Vec<u8>>) {
    let ((first, to), mut keys) = (keyspace::deleted_range(), Vec::new());
    let from = from.max(first);
    let skipped_max = ctx.config.limits.removed_skipped;
    let scanned = replica.store.scan_index(&from, &to, skipped_max, ctx.disk, |engine_key| {
        keys.extend(keyspace::parse_deleted_key(engine_key).map(Bytes::new));
        keys.len() < max
    });
    ctx.out.facts.extend(scanned.is_err().then_some(Fact::DamageRefused));
    (keys, scanned.ok().flatten())
}

/// Removes a key's tombstone if every replica has all writes to the key and none of those writes is recent, or else
/// shortens the key's clock and drops the records of its deleted counters. Also removes the promise for a strong key
/// that has no data. Removes the index entry unless a later sweep has more to do. Returns the size of the rewritten
/// values, in bytes.
fn sweep_key(
    key: &Bytes,
    sweep: &Sweep,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<usize, StoreError> {
    let series = sweep.removes.min(replica.store.floor_of(key));
    let now = sweep.resumes_from.map_or(ctx.now.wall, |since| since.min(ctx.now.wall));
    let recent = WallTime(now.0.saturating_sub(ctx.config.sweep_every.0));
    let is_recent = |at: WallTime| at > recent && at.0.saturating_sub(ctx.now.wall.0) < BOGUS_STAMP.0;
    let twice_swept = series.min(sweep.swept_twice);
    let (is_empty, is_old, is_deleted, can_shrink) = replica.store.look_at(key, ctx.disk, |held| {
        let needs_two = held.ballot().is_some() || held.parts().iter().any(TypedPart::is_of_counter);
        let is_old = held.clock().is_before(if needs_two { twice_swept } else { series })
            && !is_recent(held.last_coordinated())
            && !is_recent(held.last_stamp());
        // A tombstone that no floor can cover leaves the index, or it would keep the sweeps running for ever.
        let is_deleted = held.is_deleted() && !held.is_empty() && held.is_sweepable();
        (
            held.is_empty(),
            is_old,
            is_deleted,
            !is_deleted && held.clock().is_long() || held.has_deleted_counters(),
        )
    })?;
    let mut rewritten = 0;
    if is_deleted && is_old {
        promises::remove(key, ctx.is_strong(key), &mut replica.store, ctx.disk)?;
        ctx.fact(Fact::TombstoneRemoved);
    } else if is_empty && ctx.is_strong(key) {
        promises::remove(key, true, &mut replica.store, ctx.disk)?;
    } else if can_shrink {
        // Every replica makes the same change, so the trees match again without a repair.
        let mut held = replica.store.load(key, ctx.disk)?;
        let (before, entries) = (Previous::of(&held), held.clock().len());
        if held.clock().is_long() && !is_deleted {
            held.raise_floor(series);
        }
        let (is_shorter, has_dropped) =
            (held.clock().len() < entries, held.sweep_deleted_counters(twice_swept));
        if is_shorter || has_dropped {
            replica.store.save(key, before, &held, ctx.disk)?;
            rewritten = held.value_bytes();
            ctx.out.facts.extend(is_shorter.then_some(Fact::ClockShortened));
            ctx.out.facts.extend(has_dropped.then_some(Fact::CounterRecordsRemoved));
        }
        if is_swept_later(&held) {
            return Ok(rewritten);
        }
    } else if is_deleted {
        return Ok(0);
    }
    // A table repair indexes its keys before it installs them, so the entry may be for a tombstone that is yet to come.
    if !replica.store.engine.is_damaged() {
        replica.store.unindex_for_sweep(key, ctx.disk)?;
    }
    Ok(rewritten)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn a_node_compares_its_data_only_once_the_repaired_keys_are_back_in_its_trees() {
        Bench::new(3).act(|replica, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            assert!(is_whole(placement, replica, ctx.identity));
            replica.store.awaits_recount = true;
            assert!(!is_whole(placement, replica, ctx.identity));
        });
    }

    /// An operation that started earlier may still send a write that belongs to an older series.
    #[test]
    fn a_series_is_published_once_all_earlier_operations_have_finished() {
        let mut bench = Bench::new(3);
        let mut sweep = Sweep::new(1, bench.now.mono);
        bench.act(|replica, ctx| {
            let deadline = ctx.now.mono + Duration::from_secs(2);
            let op = ctx.begin_op(deadline);
            sweep.begin_series(ctx.begin_question(), ctx.now.mono);
            replica.numbering.look_around(ctx);
            sweep.round(|_| true, replica, ctx);
            assert_eq!(sweep.progress().numbered, 0);
            ctx.end_op(op, deadline);
            sweep.round(|_| true, replica, ctx);
            assert_eq!(sweep.progress().numbered, ctx.identity.series);
        });
    }

    /// After a restart, the record would cover slots that have moved in the meantime.
    #[test]
    fn a_first_floor_that_never_takes_effect_leaves_no_record() {
        let mut bench = Bench::new(3);
        let mut sweep = Sweep::new(0, bench.now.mono);
        bench.act(|replica, ctx| {
            sweep.raise_floor(2, replica, ctx);
            assert_eq!(Floor::load(&mut replica.store.engine, ctx.disk).series(), 2);
            sweep.compare_again(&mut replica.store);
            assert_eq!(Floor::load(&mut replica.store.engine, ctx.disk).series(), 0);
        });
    }

    #[test]
    fn a_restarted_node_shows_its_peers_how_far_the_cluster_has_swept() {
        let progress = Sweep::new(7, Instant::ZERO).progress();
        assert_eq!((progress.numbered, progress.series()), (0, 7));
    }
}
