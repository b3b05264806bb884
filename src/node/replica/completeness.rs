//! Tracks which slots have complete data on this node.
//!
//! Normally, every slot is complete. After the node loses its disk, all slots are incomplete. During a layout change,
//! the slots that this node gains are incomplete. A slot becomes complete once the other replicas have sent its data
//! ([`crate::node::repair::rebuild`]).
//!
//! The node does not coordinate writes to an incomplete slot. After losing its disk, it does not serve reads of an
//! incomplete slot either, because a "not found" reply could be wrong. It does serve reads of a newly gained slot,
//! because each such read also needs a quorum of the slot's previous replicas.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::disk::{Disk, DiskError};
use crate::node::context::Context;
use crate::node::identity::{Identity, Loss};
use crate::node::replica::floor::Floor;
use crate::node::replica::keyspace;
use crate::node::replica::store::{Store, StoreError};
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;
use crate::storage::Position;

/// The slots whose data this node has received since the last data loss or layout change. The node logs this set after
/// the data, so the set cannot survive a crash unless the data does.
#[derive(Clone, Debug, Default, Hash)]
pub struct Completeness {
    received: SlotSet,
    /// The layout of the [`Note`] that the node found at startup, unless that note predates the present loss.
    noted: Option<LayoutId>,
    /// The end of the log at the latest change to `received`.
    recorded: Position,
    /// The newest layout for which this node has received all its slots. A later layout may void parts of `received`.
    /// `None` if the record was unreadable at startup.
    whole: Option<LayoutId>,
    unproven: Unproven,
    /// The latest note, if the disk has not taken it yet and a floor depends on it.
    owed: Option<Note>,
}

/// The slots that this node has received while a source was damaged. The node may lack some of their keys. If the
/// damage is transient, a floor would declare those keys deleted.
#[derive(Clone, Debug, Default, Hash, Encode, Decode)]
struct Unproven {
    slots: SlotSet,
    /// This node's series at the latest addition. The sweep of any later series has compared the slots since.
    series: u32,
}

impl Unproven {
    /// Returns the safe substitute for a record that could not be written.
    fn all(series: u32) -> Unproven {
        let mut slots = SlotSet::default();
        slots.insert_run(0..SLOTS);
        Unproven { slots, series }
    }
}

/// The record of a transfer's progress. In the log, it always follows a record of the floor.
#[derive(Clone, Debug, Hash, Encode, Decode)]
struct Note {
    /// The data loss, if any, that caused this node to fetch the slots. The slots in a stored note about a
    /// different loss are ignored.
    loss: Option<Loss>,
    /// The ID of the newest layout at the time the data was sent. The slots in a stored note about a different layout
    /// are ignored.
    layout: LayoutId,
    received: SlotSet,
}

/// Returns whether a store has received slots under a later layout than `layout`.
pub fn has_outlived(layout: LayoutId, store: &mut Store, disk: &mut dyn Disk) -> bool {
    let sent = load_note(store, disk).map(|note| note.layout);
    is_any_later([sent, store.note(keyspace::WHOLE, disk).ok()], layout)
}

fn is_any_later(noted: [Option<LayoutId>; 2], layout: LayoutId) -> bool {
    noted.into_iter().flatten().any(|it| it.founding == layout.founding && it.version > layout.version)
}

fn load_note(store: &mut Store, disk: &mut dyn Disk) -> Option<Note> {
    keyspace::decode_value(&store.engine.get(keyspace::SENT, disk).ok()??).ok()
}

impl Completeness {
    /// Loads the record of the slots that the node received during a previous run. If this record is damaged, the node
    /// has to fetch those slots again.
    pub fn open(
        identity: &Identity,
        layout: LayoutId,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Completeness {
        // A note precedes its loss, so a crash can leave the note about a loss that the identity file never recorded.
        let is_recent = |note: &Note| note.loss.map(Loss::rank) >= identity.loss().map(Loss::rank);
        let note = load_note(store, disk).filter(is_recent);
        let is_current = |note: &Note| note.loss == identity.loss() && note.layout == layout;
        Completeness {
            noted: note.as_ref().map(|note| note.layout),
            owed: None,
            received: note.filter(is_current).map_or_default(|note| note.received),
            recorded: Position::default(),
            whole: store.note(keyspace::WHOLE, disk).ok(),
            // Every log carries the record if there is one, so an unreadable table cannot hide it.
            unproven: store.note(keyspace::UNPROVEN, disk).unwrap_or_default(),
        }
    }

    /// Returns the newest layout for which this node has received all its slots, unless the record is unreadable.
    pub fn whole(&self) -> Option<LayoutId> {
        self.whole
    }

    /// Like [`has_outlived`], for a node that has had no layout since it started.
    pub fn has_outlived(&self, layout: LayoutId) -> bool {
        is_any_later([self.noted, self.whole], layout)
    }

    /// Erases the record of the last transfer, because its cluster is being dissolved. If this node later lost its
    /// layouts, it would otherwise [wait for that cluster](crate::node::origin) and ignore the surviving one.
    pub fn leave_cluster(&mut self, store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
        if self.whole != Some(LayoutId::default()) {
            store.write(keyspace::WHOLE, &LayoutId::default(), disk)?;
            self.whole = Some(LayoutId::default());
        }
        Ok(())
    }

    /// Durably records that this node has retired all layouts before `layout`, and so had all its slots under that one.
    pub fn note_retired(
        &mut self,
        layout: LayoutId,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Result<(), StoreError> {
        store.write(keyspace::WHOLE, &layout, disk)?;
        self.whole = Some(layout);
        Ok(store.engine.sync_now(disk)?)
    }

    /// Withholds the floor from `slots` until the next sweep, because this node may lack some of their keys.
    pub fn doubt(&mut self, slots: &[Slot], store: &mut Store, ctx: &mut Context) -> Result<(), StoreError> {
        let mut next = Unproven { series: ctx.identity.series, ..self.unproven.clone() };
        if !self.is_in_doubt(store.floor.series()) {
            next.slots = SlotSet::default();
        }
        slots.iter().for_each(|&slot| next.slots.insert(slot));
        store.write(keyspace::UNPROVEN, &next, ctx.disk)?;
        self.unproven = next;
        Ok(())
    }

    /// Restricts a newly loaded floor to the slots for which it still holds. If its record omits a complete slot, the
    /// log may have lost that slot's data along with a later record. A floor would then delete it on every replica.
    pub fn restore_floor(&mut self, store: &mut Store, ctx: &mut Context) {
        let series = store.floor.series();
        if series == 0 {
            return;
        }
        let (recorded, omitted): (Vec<_>, Vec<_>) =
            self.complete_slots(series, ctx).partition(|&slot| store.floor.of(slot) > 0);
        let vouched = self.vouched_slots(&store.floor, |slot| self.is_kept_since_note(slot, ctx), ctx);
        store.floor.place(recorded.into_iter().chain(vouched));
        self.doubt_omitted(&omitted, store, ctx);
    }

    /// Like [`Completeness::doubt`], for slots that the floor's record omits. It does not matter if the log rejects the
    /// doubt, because [`Completeness::restore_floor`] derives it from that record again.
    pub fn doubt_omitted(&mut self, slots: &[Slot], store: &mut Store, ctx: &mut Context) {
        if !slots.is_empty() && self.doubt(slots, store, ctx).is_err() {
            self.unproven = Unproven::all(ctx.identity.series);
        }
    }

    /// Returns whether this node has owned `slot` ever since its note, so that the floor's record is still true of the
    /// slot. A layout is durable before the note about it is, so a crash can leave the note about an older layout.
    fn is_kept_since_note(&self, slot: Slot, ctx: &Context) -> bool {
        let (Some(placement), Some(noted)) = (ctx.placement, self.noted) else { return false };
        let mut layouts = placement.history().layouts().iter();
        let Some(index) = layouts.position(|layout| layout.id() == noted) else { return false };
        noted == placement.id()
            || placement.older_sets(slot).take(index + 1).any(|set| set.contains(&ctx.me()))
    }

    /// Returns whether a floor at `series` has to leave out any slots.
    pub fn is_in_doubt(&self, series: u32) -> bool {
        series <= self.unproven.series && !self.unproven.slots.is_empty()
    }

    /// Returns whether a floor at `series` may cover `slot`, once the slot is complete.
    pub fn is_proven(&self, slot: Slot, series: u32) -> bool {
        series > self.unproven.series || !self.unproven.slots.contains(slot)
    }

    /// Returns whether the node may serve reads for a slot.
    pub fn is_readable(&self, slot: Slot, identity: &Identity) -> bool {
        identity.loss().is_none() || self.received.contains(slot)
    }

    /// Returns whether a slot's data is complete on this node.
    pub fn is_complete(&self, slot: Slot, ctx: &Context) -> bool {
        let is_gained = ctx.gains(ctx.me(), slot);
        self.is_readable(slot, ctx.identity) && (!is_gained || self.received.contains(slot))
    }

    /// Returns the slots that a floor at `series` may cover: those that this node replicates and holds in full.
    pub fn complete_slots(&self, series: u32, ctx: &Context) -> impl Iterator<Item = Slot> {
        self.held_slots(ctx).filter(move |&slot| self.is_proven(slot, series))
    }

    /// Returns the complete slots that this node replicates, including those in doubt.
    fn held_slots(&self, ctx: &Context) -> impl Iterator<Item = Slot> {
        owned_slots(ctx).filter(move |&slot| self.is_complete(slot, ctx))
    }

    /// Returns the slots that `floor` covers although they are incomplete, for example because one source has vouched
    /// for them while another is down, or because an abort has given them back. That floor may be the last evidence of
    /// a delete.
    fn vouched_slots(&self, floor: &Floor, is_current: impl Fn(Slot) -> bool, ctx: &Context) -> Vec<Slot> {
        let is_vouched =
            |&slot: &Slot| floor.of(slot) > 0 && !self.is_complete(slot, ctx) && is_current(slot);
        owned_slots(ctx).filter(is_vouched).collect()
    }

    /// Returns the slots that the present `floor` may cover under a new layout. A doubt does not count against a slot
    /// that the floor covers already: either a source has since proven the slot, or the doubt is about newer writes.
    fn slots_under(&self, floor: &Floor, ctx: &Context) -> Vec<Slot> {
        let is_proven = |&slot: &Slot| floor.of(slot) > 0 || self.is_proven(slot, floor.series());
        self.held_slots(ctx).filter(is_proven).collect()
    }

    /// Returns the slots whose data this node has received from other replicas.
    pub fn received(&self) -> &SlotSet {
        &self.received
    }

    /// Returns whether the data of the received slots is durable, given that the log is durable up to `durable`.
    pub fn is_durable(&self, durable: Position) -> bool {
        self.recorded <= durable
    }

    /// Records that the other replicas have sent the data for `slots`. Returns whether any of these slots are new to
    /// the record.
    pub fn add(&mut self, slots: impl Iterator<Item = Slot>, store: &mut Store, ctx: &mut Context) -> bool {
        let before = self.received.clone();
        slots.for_each(|slot| self.received.insert(slot));
        let has_grown = self.received != before;
        if has_grown {
            self.record(store, ctx);
        }
        has_grown
    }

    /// Logs the floor and the received slots. Their data must be in the log or in pinned tables.
    pub fn record(&mut self, store: &mut Store, ctx: &mut Context) {
        let layout = ctx.placement.map_or_default(Placement::id);
        let note = Note { loss: ctx.identity.loss(), layout, received: self.received.clone() };
        let is_noted = store.record_floor(ctx.disk) && store.write(keyspace::SENT, &note, ctx.disk).is_ok();
        // Without the note, the node requests these slots again after its next restart, and loses their floor. It must
        // still wait for their data to become durable.
        self.owed = (!is_noted && store.floor.series() > 0).then_some(note);
        self.record_whole(store, ctx);
        self.recorded = store.appended();
    }

    /// Records that this node has received all its slots, if it has. The node must not report this before the record is
    /// durable, or it would take its disk for an old copy after a crash. A node that a forced layout has disowned keeps
    /// its [earlier record](Completeness::note_retired).
    pub fn record_whole(&mut self, store: &mut Store, ctx: &mut Context) {
        if let Some(placement) =
            ctx.placement.filter(|it| it.history().is_changing() && self.whole != Some(it.id()))
            && !placement.history().disowns(ctx.me())
            && placement.fetched_by(ctx.me()).all(|slot| self.received.contains(slot))
            && let Ok((_, position)) = store.write(keyspace::WHOLE, &placement.id(), ctx.disk)
        {
            (self.whole, self.recorded) = (Some(placement.id()), position);
        }
    }

    /// Forgets the slots that this node does not own under the new layout, and those whose replicas have changed since
    /// the previous placement, `before`. Also moves the floor to the new layout.
    pub fn relocate(&mut self, before: &Placement, store: &mut Store, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let had_slots = !self.received.is_empty();
        // Under a layout that this node has skipped, the slots may have belonged to other nodes.
        let (me, is_continuous) = (ctx.me(), placement.history().versions().1 <= before.id().version);
        self.received.retain(|slot| {
            is_continuous
                && placement.keeps(me, slot)
                && placement.has_same_replicas(before, slot)
                && !placement.is_outdated(before.id(), slot)
        });
        // A change that moves little or no data can end before this node hears of it, but then it skips no layout.
        let is_next = placement.oldest().layout().id().is_next_of(before.id());
        // The node removes a slot's data only once no layout in force gives it the slot.
        let is_kept = |slot| (is_continuous || is_next) && before.owns(me, slot);
        let (complete, mut vouched) =
            (self.slots_under(&store.floor, ctx), self.vouched_slots(&store.floor, is_kept, ctx));
        // The floor's record must not outlive the data.
        if !vouched.is_empty() && !store.engine.pin_ingestions(ctx.disk) {
            vouched.clear();
        }
        store.floor.place(complete.iter().chain(&vouched).copied());
        if had_slots || !vouched.is_empty() {
            self.record(store, ctx);
        } else {
            store.record_floor(ctx.disk);
        }
        // The new layout has voided the previous note, and the node may stop before it has space again.
        self.owed.take_if(|note| !vouched.is_empty() && vouch(note, store, ctx.disk));
    }

    /// Runs `raise`, which records `loss` in the identity file, and forgets the received slots. The floor is still true
    /// of this disk, but a restart keeps it only if a note about the loss says so. That note is therefore synced first.
    pub fn lose(
        &mut self,
        (loss, layout): (Loss, LayoutId),
        store: &mut Store,
        disk: &mut dyn Disk,
        raise: impl FnMut(&mut dyn Disk) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let note = (store.floor.series() > 0).then(|| Note {
            loss: Some(loss),
            layout,
            received: SlotSet::default(),
        });
        let is_noted = note
            .as_ref()
            .is_some_and(|note| vouch(note, store, disk) && store.engine.sync_with_reserve(disk).is_ok());
        if let Some(poisoned) = store.engine.poisoned() {
            // The node is about to halt, and notices the loss again after its restart.
            return Err(poisoned.why);
        }
        store.engine.with_reserve(disk, raise)?;
        if is_noted {
            self.received = SlotSet::default();
        }
        self.clear(store, disk);
        self.owed = note.filter(|_| !is_noted);
        Ok(())
    }

    /// Logs the note that could not be written earlier, for example because the disk was full.
    pub fn settle(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        self.owed.take_if(|note| !store.engine.is_full() && vouch(note, store, disk));
    }

    /// Deletes the record of the received slots. Called once every slot is complete and whenever the node learns of
    /// another data loss.
    pub fn clear(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        self.owed = None;
        if !self.received.is_empty() {
            self.received = SlotSet::default();
            let _ = store.engine.put(keyspace::SENT, None, disk);
        }
    }
}

/// Logs the floor and then the `note`, even if the engine is rejecting writes. On a full disk, each call takes a few
/// kilobytes of the reserve. Returns false if the floor's data may not be safe yet.
fn vouch(note: &Note, store: &mut Store, disk: &mut dyn Disk) -> bool {
    if !store.engine.pin_ingestions(disk) {
        return false;
    }
    let [mut floor, mut sent] = [Vec::new(), Vec::new()];
    keyspace::encode_value(&store.floor, &mut floor);
    keyspace::encode_value(note, &mut sent);
    store.engine.add_to_frame(keyspace::FLOOR, Some(&floor));
    store.engine.add_to_frame(keyspace::SENT, Some(&sent));
    true
}

fn owned_slots(ctx: &Context) -> impl Iterator<Item = Slot> {
    let runs = ctx
        .placement
        // A forced layout can reassign slots to a lost node after the node has deleted their data.
        .filter(|placement| !placement.layout().is_lost(ctx.me()))
        .into_iter()
        .flat_map(|placement| placement.runs().filter(|run| placement.owns(ctx.me(), Slot(run.start))));
    runs.flatten().map(Slot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::node::identity::Memory;
    use crate::node::testing::Bench;
    use crate::ring::history::History;
    use crate::ring::layout::Layout;

    #[test]
    fn the_record_of_received_slots_applies_to_only_one_data_loss() {
        let mut bench = Bench::new(3);
        let lose = |bench: &mut Bench, since| {
            bench.shared.identity.memory = Memory::Less { since: Generation::nth(since) };
        };
        let open = |bench: &mut Bench| {
            let layout = bench.placement.id();
            Completeness::open(&bench.shared.identity, layout, &mut bench.replica.store, &mut bench.disk)
        };
        let is_complete = |complete: &Completeness, bench: &mut Bench, slot| {
            bench.act(|_, ctx| complete.is_complete(Slot(slot), ctx))
        };
        let mut complete = open(&mut bench);
        assert!(is_complete(&complete, &mut bench, 7));
        lose(&mut bench, 4);
        assert!(!is_complete(&complete, &mut bench, 7));
        bench.act(|replica, ctx| complete.add([Slot(7)].into_iter(), &mut replica.store, ctx));
        let reopened = open(&mut bench);
        assert!(is_complete(&reopened, &mut bench, 7) && !is_complete(&reopened, &mut bench, 8));
        lose(&mut bench, 9);
        assert!(open(&mut bench).received().is_empty());
        complete.clear(&mut bench.replica.store, &mut bench.disk);
        lose(&mut bench, 4);
        assert!(open(&mut bench).received().is_empty());
    }

    /// The other replicas of the slot have acknowledged writes that the new replica does not have yet.
    #[test]
    fn received_slots_wait_for_their_data_even_if_the_engine_rejects_the_record() {
        let (mut bench, mut complete) = (Bench::new(3), Completeness::default());
        let value = alloc::vec![0; 1 << 20];
        while bench.replica.store.engine.put(b"\x02data", Some(&value), &mut bench.disk).is_ok() {}
        bench.act(|replica, ctx| complete.add([Slot(7)].into_iter(), &mut replica.store, ctx));
        assert!(!complete.is_durable(bench.replica.store.engine.durable()));
    }

    #[test]
    fn a_newly_gained_slot_is_incomplete_until_its_data_arrives() {
        let mut bench = Bench::new(4);
        let (all, ours) = (bench.placement.layout().clone(), bench.shared.identity.node);
        let others = all.members().iter().filter(|member| member.node != ours).cloned().collect();
        let history = History::from(Layout::new(1, 3, others).expect("the layout is valid"));
        let next =
            history.newest().next(3, all.members().to_vec(), alloc::vec![]).expect("the layout is valid");
        let history = history.followed_by(next).expect("two layouts can be in force");
        bench.placement = Placement::during(&history, None).expect("no slot has too many replicas");
        let slot = bench.placement.fetched_by(ours).next().expect("the new member gets its share");
        let mut complete = Completeness::default();
        assert!(!bench.act(|_, ctx| complete.is_complete(slot, ctx)));
        bench.act(|replica, ctx| complete.add([slot].into_iter(), &mut replica.store, ctx));
        assert!(bench.act(|_, ctx| complete.is_complete(slot, ctx)));
    }

    #[test]
    fn a_doubt_keeps_the_floor_off_a_slot_but_does_not_withdraw_it() {
        let complete = Completeness { unproven: Unproven::all(2), ..Completeness::default() };
        let floor = Floor::new(2, [Slot(7)].into_iter());
        assert_eq!(Bench::new(3).act(|_, ctx| complete.slots_under(&floor, ctx)), [Slot(7)]);
    }

    #[test]
    fn an_incomplete_slot_keeps_its_floor_through_a_restart_only_if_the_record_is_current() {
        for (loss, has_new_layout, expected) in [(4, false, 2), (3, false, 2), (9, false, 0), (4, true, 0)] {
            let mut bench = Bench::new(3);
            bench.shared.identity.memory = Memory::Less { since: Generation::nth(4) };
            bench.replica.store.floor = Floor::new(2, [Slot(7)].into_iter());
            let before = bench.placement.clone();
            bench.act(|replica, ctx| Completeness::default().relocate(&before, &mut replica.store, ctx));
            bench.shared.identity.memory = Memory::Less { since: Generation::nth(loss) };
            if has_new_layout {
                let next = before.layout().next(3, before.layout().members().to_vec(), Vec::new());
                bench.placement = Placement::of(&next.expect("the layout is valid"));
            }
            let layout = bench.placement.id();
            bench.act(|replica, ctx| {
                let store = &mut replica.store;
                store.floor = Floor::load(&mut store.engine, ctx.disk);
                Completeness::open(ctx.identity, layout, store, ctx.disk).restore_floor(store, ctx);
                assert_eq!(store.floor.of(Slot(7)), expected);
            });
        }
    }

    /// The node may have removed the data of the other slots without recording that its floor has shrunk.
    #[test]
    fn a_note_about_an_older_layout_keeps_the_floor_only_for_the_slots_of_that_layout() {
        let mut bench = Bench::new(4);
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(4) };
        let (before, me) = (bench.placement.clone(), bench.shared.identity.node);
        let next = before.layout().next(4, before.layout().members().to_vec(), Vec::new());
        let history = before.history().followed_by(next.expect("the layout is valid"));
        let history = history.expect("two layouts can be in force");
        bench.placement = Placement::during(&history, None).expect("no slot has too many replicas");
        let slots = || (0..SLOTS).map(Slot);
        bench.replica.store.floor = Floor::new(2, slots());
        let mut complete = Completeness { noted: Some(before.id()), ..Completeness::default() };
        bench.act(|replica, ctx| complete.restore_floor(&mut replica.store, ctx));
        assert!(slots().all(|slot| (bench.replica.store.floor.of(slot) > 0) == before.owns(me, slot)));
    }

    #[test]
    fn a_note_that_the_engine_has_rejected_is_logged_later() {
        let (mut bench, mut complete) = (Bench::new(3), Completeness::default());
        bench.replica.store.floor = Floor::new(2, [Slot(7)].into_iter());
        let value = alloc::vec![0; 1 << 20];
        while bench.replica.store.engine.put(b"\x02data", Some(&value), &mut bench.disk).is_ok() {}
        let layout = bench.placement.id();
        bench.act(|replica, ctx| {
            let store = &mut replica.store;
            complete.record(store, ctx);
            assert_eq!(Completeness::open(ctx.identity, layout, store, ctx.disk).noted, None);
            complete.settle(store, ctx.disk);
            assert_eq!(Completeness::open(ctx.identity, layout, store, ctx.disk).noted, Some(layout));
        });
    }

    #[test]
    fn a_new_layout_notes_a_vouched_floor_even_while_the_engine_rejects_writes() {
        let mut bench = Bench::new(3);
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(4) };
        bench.replica.store.floor = Floor::new(2, [Slot(7)].into_iter());
        let value = alloc::vec![0; 1 << 20];
        while bench.replica.store.engine.put(b"\x02data", Some(&value), &mut bench.disk).is_ok() {}
        let before = bench.placement.clone();
        bench.act(|replica, ctx| {
            let store = &mut replica.store;
            Completeness::default().relocate(&before, store, ctx);
            assert_eq!(
                Completeness::open(ctx.identity, before.id(), store, ctx.disk).noted,
                Some(before.id())
            );
        });
    }

    #[test]
    fn a_restart_never_extends_the_floor_beyond_its_record() {
        let (mut bench, mut complete) = (Bench::new(3), Completeness::default());
        bench.shared.identity.series = 3;
        bench.replica.store.floor = Floor::new(2, [Slot(7)].into_iter());
        bench.act(|replica, ctx| complete.restore_floor(&mut replica.store, ctx));
        assert_eq!([7, 8].map(|slot| bench.replica.store.floor.of(Slot(slot))), [2, 0]);
        assert!(!complete.is_proven(Slot(8), 2) && complete.is_proven(Slot(8), 4));
    }
}
