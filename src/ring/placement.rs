//! [`Placement`]: the replicas of every slot under the layouts in force ([`History`]).
//!
//! Normally, only one layout is in force. During a layout change, a moving slot's replicas are the union of its
//! replicas under all layouts in force, and an operation needs a quorum under each layout ([`Placement::sets`]). Most
//! slots have the same replicas under every layout and are unaffected.
//!
//! Before the older layouts can be retired, **some nodes must fetch the data for each moving slot**
//! ([`Placement::fetches`]). These are the nodes that gain the slot and, if the slot ends up with fewer replicas, those
//! that keep it. In the latter case, each copy matters more: a write may have been acknowledged by too few of the
//! remaining replicas, or their copies may have undetected damage. A replica that changes its zone also fetches,
//! because it may become a local quorum that no earlier write had to reach.
//!
//! Clones of a placement share the same data. Equality and hashing consider only the layouts.

use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Range;

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use arrayvec::ArrayVec;

use crate::base::id::{NodeId, Slot, Zone};
use crate::base::limits::{Mask, PerReplica, SLOTS};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::ring::history::{History, LIVE_MAX};
use crate::ring::layout::{Layout, LayoutId, Member};
use crate::ring::owners::Owners;
use crate::ring::slots::SlotSet;

struct Table {
    history: History,
    /// The owners under each layout in force, oldest first.
    owners: Vec<Arc<Owners>>,
    /// All slots in ascending order, grouped into runs. Neighbouring slots often have the same replicas, so most work
    /// is done per run rather than per slot.
    runs: Vec<SlotRun>,
    /// The index of each slot's run. Empty unless the layout is changing.
    run_of: Vec<u16>,
    /// The slots that each node replicates.
    owned: SortedMap<NodeId, SlotSet>,
    /// All ordered pairs of members that are replicas of the same slot.
    partners: SortedSet<(NodeId, NodeId)>,
    /// The nodes that must fetch slots before the older layouts can be retired, and how many slots each must fetch.
    fetchers: SortedMap<NodeId, usize>,
}

/// Consecutive slots that have the same replicas, in the same order, under every layout in force.
struct SlotRun {
    slots: Range<u16>,
    /// The replicas under all layouts in force, or `None` if the layouts agree on the replicas and their zones.
    moved: Option<Moved>,
}

/// The replicas of a run of slots, for use when the layouts in force disagree on them.
#[derive(Default)]
struct Moved {
    /// The replicas under the newest layout, followed by all other replicas.
    nodes: PerReplica<NodeId>,
    /// The distinct replica sets, newest first.
    sets: ArrayVec<Mask, LIVE_MAX>,
    /// The replicas that have gained the slots and therefore start without the data.
    empty: Mask,
    /// The replicas that must fetch the slots' data. All of them are replicas under the newest layout.
    fetching: Mask,
}

/// The replicas of every slot under the layouts in force. A placement is cheap to clone.
#[derive(Clone)]
pub struct Placement(Arc<Table>);

impl Placement {
    /// Computes the placement for a single layout, which must be valid.
    pub fn of(layout: &Layout) -> Placement {
        Placement::during(&History::from(layout.clone()), None)
            .expect("a single layout never exceeds the replica limit")
    }

    /// Computes the placement for a valid history, reusing the owners already computed for `known`. Returns `None` if a
    /// slot has too many replicas across all layouts combined. The members never adopt a layout that would exceed this
    /// limit.
    pub fn during(history: &History, known: Option<&Placement>) -> Option<Placement> {
        let find = |layout: &Layout| known?.0.owners.iter().find(|owners| owners.layout() == layout).cloned();
        let owners = history.layouts().iter();
        let owners: Vec<_> =
            owners.map(|layout| find(layout).unwrap_or_else(|| Arc::new(Owners::of(layout)))).collect();
        let (runs, mut partners, mut fetchers) = (SlotRun::all(&owners)?, SortedSet::new(), SortedMap::new());
        let mut owned = SortedMap::<NodeId, SlotSet>::new();
        for run in &runs {
            let all = run.replicas(&owners);
            all.iter().for_each(|&node| owned.entry(node).or_default().insert_run(run.slots.clone()));
            let pairs = all.iter().flat_map(|&one| all.iter().map(move |&other| (one, other)));
            partners.extend(pairs.filter(|(one, other)| one != other));
            for node in run.moved.iter().flat_map(|moved| moved.nodes_in(moved.fetching)) {
                *fetchers.entry(node).or_default() += run.slots.len();
            }
        }
        let mut run_of = Vec::new();
        for (index, run) in (0..).zip(&runs).filter(|_| history.is_changing()) {
            run_of.resize(run.slots.end.into(), index);
        }
        let table = Table { history: history.clone(), owners, runs, run_of, owned, partners, fetchers };
        Some(Placement(Arc::new(table)))
    }

    pub fn history(&self) -> &History {
        &self.0.history
    }

    /// Returns the newest layout.
    pub fn layout(&self) -> &Layout {
        self.0.history.newest()
    }

    pub fn id(&self) -> LayoutId {
        self.layout().id()
    }

    /// Returns whether the key is a register.
    pub fn is_strong(&self, key: &[u8]) -> bool {
        self.layout().strong.cover(key)
    }

    /// Returns the member entry for `node` from the newest layout in force that includes the node.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.0.history.layouts().iter().rev().find_map(|layout| layout.member(node))
    }

    /// Returns whether two nodes are the same node or run on the same host.
    pub fn shares_host(&self, one: NodeId, other: NodeId) -> bool {
        let sites = self.member(one).zip(self.member(other));
        one == other || sites.is_some_and(|(one, other)| one.site.shares_host(&other.site))
    }

    /// Returns the replicas of `slot`: N nodes, or one per host if there are fewer hosts. During a layout change, the
    /// replicas under older layouts come last.
    pub fn replicas(&self, slot: Slot) -> &[NodeId] {
        self.moved(slot).map_or_else(|| self.newest().replicas(slot), |moved| &moved.nodes)
    }

    /// Returns the runs of consecutive slots that share the same replicas, in ascending order.
    pub fn runs(&self) -> impl Iterator<Item = Range<u16>> {
        self.0.runs.iter().map(|run| run.slots.clone())
    }

    /// Returns the replica sets of `slot`, newest first. An operation needs a quorum in each set. Returns `None` if
    /// the slot has the same replicas in the same zones under all layouts in force.
    pub fn sets(&self, slot: Slot) -> Option<&[Mask]> {
        self.moved(slot).map(|moved| &*moved.sets)
    }

    /// Returns the replicas of `slot` and their zones under the newest layout, and then under each older layout if the
    /// layouts disagree.
    pub fn zoned_sets(&self, slot: Slot) -> impl Iterator<Item = impl Iterator<Item = (NodeId, &Zone)>> {
        let count = if self.moved(slot).is_some() { LIVE_MAX } else { 1 };
        self.0.owners.iter().rev().take(count).map(move |owners| owners.zoned(slot))
    }

    /// Returns whether `node` is a replica of `slot` under any layout in force.
    pub fn owns(&self, node: NodeId, slot: Slot) -> bool {
        self.replicas(slot).contains(&node)
    }

    /// Returns a predicate for the slots that both nodes [own](Placement::owns). A comparison tests thousands of slots.
    pub fn shared(&self, one: NodeId, other: NodeId) -> impl Fn(Slot) -> bool {
        let sets = self.0.owned.get(&one).zip(self.0.owned.get(&other));
        move |slot| sets.is_some_and(|(one, other)| one.contains(slot) && other.contains(slot))
    }

    /// Returns whether `node` is a replica of `slot` under the newest layout.
    pub fn keeps(&self, node: NodeId, slot: Slot) -> bool {
        self.newest().replicas(slot).contains(&node)
    }

    /// Returns whether the newest layouts of `self` and `other` assign the same replicas to `slot`.
    pub fn has_same_replicas(&self, other: &Placement, slot: Slot) -> bool {
        is_same(self.newest().replicas(slot), other.newest().replicas(slot))
    }

    /// Returns whether `node` has gained the slot in a layout change and therefore starts without its data.
    pub fn gains(&self, node: NodeId, slot: Slot) -> bool {
        self.moved(slot).is_some_and(|moved| moved.bit(node) & moved.empty != 0)
    }

    /// Returns whether `node` must fetch the slot's data from the replicas under the older layouts.
    pub fn fetches(&self, node: NodeId, slot: Slot) -> bool {
        self.moved(slot).is_some_and(|moved| moved.bit(node) & moved.fetching != 0)
    }

    /// Returns the slots whose data `node` must fetch.
    pub fn fetched_by(&self, node: NodeId) -> impl Iterator<Item = Slot> {
        let fetches = move |moved: &Moved| moved.bit(node) & moved.fetching != 0;
        let runs = self.0.runs.iter().filter(move |run| run.moved.as_ref().is_some_and(fetches));
        runs.flat_map(|run| run.slots.clone().map(Slot))
    }

    /// Returns the sorted IDs of the nodes that must fetch slots before the older layouts can be retired.
    pub fn fetchers(&self) -> impl Iterator<Item = NodeId> {
        self.0.fetchers.keys().copied()
    }

    /// Returns the number of slots whose data `node` must fetch.
    pub fn slots_to_fetch(&self, node: NodeId) -> usize {
        self.0.fetchers.get(&node).copied().unwrap_or(0)
    }

    /// Returns the replica sets of a slot under the older layouts.
    pub fn older_sets(&self, slot: Slot) -> impl Iterator<Item = &[NodeId]> {
        let (_, older) = self.0.owners.split_last().expect("a history is never empty");
        older.iter().map(move |owners| owners.replicas(slot))
    }

    /// Returns whether `lost` contains a majority of some slot's replicas under any layout in force. The other replicas
    /// of such a slot may be missing acknowledged writes.
    pub fn loses_majority(&self, lost: &[NodeId]) -> bool {
        let is_short = |set: &[NodeId]| 2 * set.iter().filter(|node| lost.contains(node)).count() > set.len();
        let mut slots = self.runs().map(|run| Slot(run.start));
        slots.any(|slot| self.0.owners.iter().any(|owners| is_short(owners.replicas(slot))))
    }

    /// Returns whether `node` holds a slot under the oldest layout in force for which no replica `is_at_hand`.
    pub fn lacks_standby(&self, node: NodeId, is_at_hand: impl Fn(NodeId) -> bool) -> bool {
        let mut sets = self.runs().map(|run| self.0.owners[0].replicas(Slot(run.start)));
        sets.any(|set| set.contains(&node) && !set.iter().any(|&replica| is_at_hand(replica)))
    }

    /// Returns whether the layout `theirs` belongs to a different cluster with the same name.
    pub fn is_of_other_cluster(&self, theirs: LayoutId) -> bool {
        theirs.version > 0 && theirs.founding != self.id().founding
    }

    /// Returns whether a node whose newest layout is `theirs` would await the wrong quorum for `slot`.
    pub fn is_outdated(&self, theirs: LayoutId, slot: Slot) -> bool {
        if theirs == self.id() || !self.id().is_newer_than(theirs) {
            return false;
        }
        // The replica sets of a retired layout are no longer known, so a node on such a layout is treated as outdated.
        let mut newer = self.0.owners.iter().skip_while(|owners| owners.layout().id() != theirs);
        let Some(first) = newer.next() else { return true };
        newer.any(|it| {
            !is_same(it.replicas(slot), first.replicas(slot)) || rezoned(it, first, slot).next().is_some()
        })
    }

    /// Returns the sorted IDs of the members that share at least one slot with `node`.
    pub fn partners(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let (first, last) = ((node, NodeId(0)), (node, NodeId(u64::MAX)));
        self.0.partners.range(first..=last).map(|pair| pair.1)
    }

    /// Returns the members that are not replicas of `slot`, in clockwise order. The iterator is lazy, so finding the
    /// first few members takes only a few steps.
    pub fn fallbacks(&self, slot: Slot) -> impl Iterator<Item = NodeId> {
        let members = self.layout().members();
        let mut met = vec![false; members.len()];
        let mut left = members.len();
        for replica in self.replicas(slot) {
            // A replica under an older layout may no longer be a member.
            if let Ok(index) = members.binary_search_by_key(replica, |member| member.node) {
                met[index] = true;
                left -= 1;
            }
        }
        let mut walk = self.newest().clockwise(slot);
        core::iter::from_fn(move || {
            // Without this counter, the iterator would scan the entire ring after yielding the last fallback.
            left = left.checked_sub(1)?;
            let next = walk.find(|&member| !core::mem::replace(&mut met[member], true));
            Some(members[next.expect("every member has a token")].node)
        })
    }

    /// Returns the owners under the oldest layout in force.
    pub fn oldest(&self) -> &Owners {
        self.0.owners.first().expect("a history is never empty")
    }

    fn newest(&self) -> &Owners {
        self.0.owners.last().expect("a history is never empty")
    }

    fn moved(&self, slot: Slot) -> Option<&Moved> {
        let run = *self.0.run_of.get(usize::from(slot.0))?;
        self.0.runs[usize::from(run)].moved.as_ref()
    }
}

impl SlotRun {
    /// Partitions all slots into runs. Returns `None` if a slot has too many replicas.
    fn all(owners: &[Arc<Owners>]) -> Option<Vec<SlotRun>> {
        let sets = |slot| owners.iter().rev().map(move |owners| owners.replicas(Slot(slot)));
        let mut runs: Vec<SlotRun> = Vec::new();
        let mut boundaries: Vec<u16> =
            owners.iter().flat_map(|owners| owners.boundaries()).copied().collect();
        boundaries.sort_unstable();
        boundaries.dedup();
        for (&slot, &end) in boundaries.iter().zip(boundaries.iter().skip(1).chain(&[SLOTS])) {
            if let Some(run) = runs.last_mut().filter(|run| sets(run.slots.start).eq(sets(slot))) {
                run.slots.end = end;
                continue;
            }
            let sets: ArrayVec<&[NodeId], LIVE_MAX> = sets(slot).collect();
            let newest = owners.last().expect("a history is never empty");
            let older = &owners[..owners.len() - 1];
            let rezoned: Vec<NodeId> = older.iter().flat_map(|it| rezoned(newest, it, Slot(slot))).collect();
            let is_moved = !rezoned.is_empty() || sets.iter().any(|set| !is_same(set, sets[0]));
            let moved = if is_moved { Some(Moved::between(&sets, &rezoned)?) } else { None };
            runs.push(SlotRun { slots: slot..end, moved });
        }
        Some(runs)
    }

    fn replicas<'a>(&'a self, owners: &'a [Arc<Owners>]) -> &'a [NodeId] {
        let newest = owners.last().expect("a history is never empty");
        self.moved.as_ref().map_or_else(|| newest.replicas(Slot(self.slots.start)), |moved| &moved.nodes)
    }
}

impl Moved {
    /// Combines the replica sets of a slot, given newest first. Returns `None` if the slot has too many replicas.
    fn between(sets: &[&[NodeId]], rezoned: &[NodeId]) -> Option<Moved> {
        let mut moved = Moved::default();
        for &node in sets.iter().copied().flatten() {
            if !moved.nodes.contains(&node) {
                moved.nodes.try_push(node).ok()?;
            }
        }
        let seats: ArrayVec<Mask, LIVE_MAX> =
            sets.iter().map(|set| set.iter().fold(0, |seats, &node| seats | moved.bit(node))).collect();
        for (at, &set) in seats.iter().enumerate() {
            if !moved.sets.contains(&set) {
                moved.sets.push(set);
            }
            // Only nodes that are replicas under every older layout start with the data.
            let older = seats[at + 1..].iter().fold(Mask::MAX, |all, older| all & older);
            moved.empty |= set & !older;
        }
        let newest = seats[0];
        moved.fetching = rezoned.iter().fold(0, |seats, &node| seats | moved.bit(node));
        for &older in &seats[1..] {
            moved.fetching |= newest & !older;
            if newest.count_ones() < older.count_ones() {
                moved.fetching |= newest;
            }
        }
        Some(moved)
    }

    fn bit(&self, node: NodeId) -> Mask {
        self.nodes.iter().position(|&known| known == node).map_or(0, |at| 1 << at)
    }

    fn nodes_in(&self, seats: Mask) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().enumerate().filter(move |(at, _)| seats & (1 << at) != 0).map(|(_, &node)| node)
    }
}

/// Returns the replicas of `slot` under `newer` that were in another zone under `older`. A zone that merely gets an
/// unused name does not count, because it has the same local quorums and the same clients as before.
fn rezoned(newer: &Owners, older: &Owners, slot: Slot) -> impl Iterator<Item = NodeId> {
    let group = move |owners: &Owners, zone: &Zone| -> PerReplica<NodeId> {
        owners.zoned(slot).filter(|it| it.1 == zone).map(|it| it.0).collect()
    };
    let has_moved = move |&(node, zone): &(NodeId, &Zone)| {
        let former = older.zoned(slot).find(|it| it.0 == node && it.1 != zone);
        let was_in_use = || older.layout().members().iter().any(|member| member.site.zone == *zone);
        former.is_some_and(|(_, former)| was_in_use() || !is_same(&group(newer, zone), &group(older, former)))
    };
    newer.zoned(slot).filter(has_moved).map(|(node, _)| node)
}

/// Returns whether two lists contain the same replicas.
fn is_same(one: &[NodeId], other: &[NodeId]) -> bool {
    one.len() == other.len() && one.iter().all(|node| other.contains(node))
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Placement").field(&self.0.history).finish()
    }
}

impl PartialEq for Placement {
    fn eq(&self, other: &Placement) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.history == other.0.history
    }
}

impl Eq for Placement {}

impl Hash for Placement {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.history.hash(hasher);
    }
}

#[cfg(test)]
mod tests {
    use crate::base::sorted::{SortedMap, SortedSet};
    use std::format;
    use std::vec::Vec;

    use proptest::prelude::*;

    use super::*;
    use crate::base::checksum::state_hash;

    fn member(node: u64, zone: u64, capacity: u16) -> Member {
        Member::new(NodeId(node), Zone(format!("z{zone}").into()), capacity, 0)
    }

    fn flat(count: u64) -> Vec<Member> {
        (1..=count).map(|node| member(node, 0, 1)).collect()
    }

    #[test]
    fn members_on_one_host_share_its_slots_and_count_as_one_replica() {
        for (hosts, copies) in [(1, 1), (2, 2), (4, 3)] {
            let mut members = flat(2 * hosts);
            members.iter_mut().for_each(|it| it.site.host = Some(format!("h{}", it.node.0 % hosts).into()));
            let placement = Placement::of(&layout(3, members));
            let mut used = SortedSet::new();
            for run in placement.runs() {
                let replicas = placement.replicas(Slot(run.start));
                let distinct: SortedSet<u64> = replicas.iter().map(|node| node.0 % hosts).collect();
                assert_eq!((replicas.len(), distinct.len()), (copies, copies));
                used.extend(replicas.iter().copied());
            }
            assert_eq!(used.len() as u64, 2 * hosts);
        }
    }

    fn layout(n: u8, members: Vec<Member>) -> Layout {
        Layout::new(1, n, members).expect("valid")
    }

    fn set(placement: &Placement, slot: Slot) -> SortedSet<NodeId> {
        placement.replicas(slot).iter().copied().collect()
    }

    #[test]
    fn partners_are_the_nodes_that_share_a_slot() {
        let placement = Placement::of(&layout(3, flat(200)));
        let mut expected = SortedSet::new();
        for slot in slots().filter(|&slot| placement.owns(NodeId(7), slot)) {
            expected.extend(placement.replicas(slot).iter().copied().filter(|&node| node != NodeId(7)));
        }
        assert!(placement.partners(NodeId(7)).eq(expected.iter().copied()));
        assert!((2..199).contains(&expected.len()), "{}", expected.len());
    }

    fn slots() -> impl Iterator<Item = Slot> {
        (0..SLOTS).map(Slot)
    }

    /// Returns the number of slots that each node replicates.
    fn load(placement: &Placement) -> SortedMap<NodeId, u64> {
        let mut load = SortedMap::new();
        slots()
            .flat_map(|slot| placement.replicas(slot))
            .for_each(|&node| *load.entry(node).or_default() += 1);
        load
    }

    #[test]
    fn with_fewer_members_than_replicas_every_member_owns_every_slot() {
        let placement = Placement::of(&layout(3, flat(2)));
        for slot in slots() {
            assert_eq!(set(&placement, slot), SortedSet::from([NodeId(1), NodeId(2)]));
            assert_eq!(placement.fallbacks(slot).next(), None);
        }
    }

    #[test]
    fn replicas_and_fallbacks_together_list_each_member_once() {
        let placement = Placement::of(&layout(3, (1..=9).map(|node| member(node, node % 2, 1)).collect()));
        for slot in slots().step_by(97) {
            let met: Vec<NodeId> =
                placement.replicas(slot).iter().copied().chain(placement.fallbacks(slot)).collect();
            assert_eq!(met.len(), 9);
            assert_eq!(met.iter().collect::<SortedSet<_>>().len(), 9);
            assert!(placement.owns(met[2], slot) && !placement.owns(met[3], slot));
        }
    }

    /// If the computed placement ever changed, an upgrade would move data in every cluster.
    #[test]
    fn placement_never_changes() {
        let placement = Placement::of(&layout(3, (1..=7).map(|node| member(node, node % 3, 1)).collect()));
        let all: Vec<&[NodeId]> = slots().map(|slot| placement.replicas(slot)).collect();
        assert_eq!(state_hash(&all), 12_901_537_910_668_807_508);
    }

    #[test]
    fn placements_are_hashed_and_compared_by_layout() {
        let (one, two) = (layout(3, flat(4)), layout(2, flat(4)));
        assert_eq!(state_hash(&Placement::of(&one)), state_hash(&History::from(one.clone())));
        assert_eq!(Placement::of(&one), Placement::of(&one));
        assert_ne!(Placement::of(&one), Placement::of(&two));
    }

    /// The load on each of ten nodes of equal capacity is within 20% of its fair share. The measured range is -7% to
    /// +6%.
    #[test]
    fn nodes_of_equal_capacity_get_similar_loads() {
        let share = u64::from(SLOTS) * 3 / 10;
        let load = load(&Placement::of(&layout(3, flat(10))));
        assert_eq!(load.len(), 10);
        for (node, held) in load {
            assert!(held * 10 > share * 8 && held * 10 < share * 12, "{node} holds {held} of {share}");
        }
    }

    /// Returns a placement under several layouts. Each element of `layouts` lists the members of one layout. Every
    /// layout has three replicas per slot.
    fn during(layouts: &[&[u64]]) -> Placement {
        let members = |nodes: &[u64]| nodes.iter().map(|&node| member(node, 0, 1)).collect::<Vec<_>>();
        let mut history = History::from(layout(3, members(layouts[0])));
        for nodes in &layouts[1..] {
            let next = history.newest().next(3, members(nodes), Vec::new()).expect("valid");
            history = history.followed_by(next).expect("too many layouts");
        }
        Placement::during(&history, None).expect("too many replicas per slot")
    }

    #[test]
    fn during_a_join_a_moved_slot_needs_a_quorum_in_both_replica_sets() {
        let placement = during(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        let fetched = slots().filter(|&slot| placement.fetches(NodeId(4), slot));
        assert!(placement.fetched_by(NodeId(4)).eq(fetched));
        assert_eq!(placement.fetched_by(NodeId(4)).count(), placement.slots_to_fetch(NodeId(4)));
        let moved =
            slots().find(|&slot| placement.gains(NodeId(4), slot)).expect("the new node must gain slots");
        assert_eq!(placement.replicas(moved).len(), 4);
        let sets = placement.sets(moved).expect("two sets");
        assert_eq!(
            (sets[0], sets[1].count_ones(), sets.len()),
            (0b0111, 3, 2),
            "the newest set should come first"
        );
        assert!(placement.fetches(NodeId(4), moved) && !placement.fetches(NodeId(1), moved));
        assert!(placement.fetchers().eq([NodeId(4)]));
        let same = slots().find(|&slot| placement.sets(slot).is_none()).expect("some slots must not move");
        assert!(!placement.owns(NodeId(4), same) && placement.fallbacks(same).eq([NodeId(4)]));
        let old = LayoutId { founding: 0, version: 1 };
        assert!(placement.is_outdated(old, moved) && !placement.is_outdated(old, same));
        assert!(
            !placement.is_outdated(placement.id(), moved)
                && !placement.is_outdated(placement.id().next(), moved)
        );
        let settled = Placement::during(&placement.history().settled(), Some(&placement))
            .expect("too many replicas per slot");
        assert!(settled.is_outdated(old, same), "a node on a retired layout should be outdated");
        assert!(settled.sets(moved).is_none() && settled.fetchers().next().is_none());
    }

    /// A write may have been acknowledged by only two of three replicas. If one of the two leaves, only the other has
    /// the write. If that replica leaves too, the write is lost unless the third replica has fetched it.
    #[test]
    fn the_remaining_replicas_fetch_a_slot_that_loses_a_replica() {
        let placement = during(&[&[1, 2, 3], &[1, 2]]);
        assert!(slots().all(|slot| placement.fetches(NodeId(1), slot) && !placement.gains(NodeId(1), slot)));
        assert!(
            during(&[&[1, 2, 3, 4], &[1, 2, 3]]).slots_to_fetch(NodeId(1)) > 0,
            "node 1 should fetch the slots that lose node 4 as a replica"
        );
    }

    #[test]
    fn a_replica_that_changes_its_zone_fetches_its_slots() {
        let history = History::from(layout(3, flat(3)));
        let next = history.newest().next(3, [flat(2), vec![member(3, 1, 1)]].concat(), Vec::new());
        let old = history.id();
        let history = history.followed_by(next.expect("valid")).expect("too many layouts");
        let placement = Placement::during(&history, None).expect("too many replicas per slot");
        assert!(placement.fetchers().eq([NodeId(3)]));
        assert!(slots().all(|slot| placement.fetches(NodeId(3), slot) && !placement.gains(NodeId(3), slot)));
        assert!(slots().all(|slot| placement.is_outdated(old, slot)));
    }

    #[test]
    fn a_zone_that_only_changes_its_name_fetches_nothing() {
        let history = History::from(layout(3, vec![member(1, 0, 1), member(2, 1, 1)]));
        let next = history.newest().next(3, vec![member(1, 0, 1), member(2, 2, 1)], Vec::new());
        let history = history.followed_by(next.expect("valid")).expect("too many layouts");
        assert!(
            Placement::during(&history, None)
                .expect("too many replicas per slot")
                .fetchers()
                .next()
                .is_none()
        );
    }

    fn some_members(count: core::ops::Range<usize>) -> impl Strategy<Value = Vec<Member>> {
        proptest::collection::btree_map(0u64..1000, (0u64..4, 1u16..=2), count).prop_map(|members| {
            members.into_iter().map(|(node, (zone, capacity))| member(node, zone, capacity)).collect()
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        #[test]
        fn replicas_are_distinct_nodes_in_as_many_zones_as_possible(members in some_members(1..12), n in 1u8..=5) {
            let zone: SortedMap<NodeId, Zone> = members.iter().map(|m| (m.node, m.site.zone.clone())).collect();
            let zone_count = zone.values().collect::<SortedSet<_>>().len();
            let width = zone.len().min(usize::from(n));
            let placement = Placement::of(&layout(n, members));
            for slot in slots().step_by(13) {
                let replicas = set(&placement, slot);
                prop_assert_eq!(replicas.len(), width);
                let zones: SortedSet<&Zone> = replicas.iter().map(|node| &zone[node]).collect();
                prop_assert_eq!(zones.len(), width.min(zone_count));
            }
        }

        #[test]
        fn the_order_of_members_does_not_matter(members in some_members(2..8).prop_shuffle(), n in 1u8..=3) {
            let mut sorted = members.clone();
            sorted.sort_by_key(|member| member.node);
            let (shuffled, sorted) = (Placement::of(&layout(n, members)), Placement::of(&layout(n, sorted)));
            for slot in slots().step_by(13) {
                prop_assert_eq!(shuffled.replicas(slot), sorted.replicas(slot));
            }
        }

        /// When a node joins, no other node gains replicas. Conversely, when a node leaves, each of its slots gets
        /// exactly one new replica, and other slots are unaffected.
        #[test]
        fn a_join_moves_replicas_only_to_the_new_node(members in some_members(2..10), n in 1u8..=4) {
            let joiner = *members.iter().map(|member| &member.node).nth(members.len() / 2).expect("not empty");
            let before = members.iter().filter(|member| member.node != joiner).cloned().collect();
            let (before, after) = (Placement::of(&layout(n, before)), Placement::of(&layout(n, members)));
            for slot in slots().step_by(7) {
                let (old, new) = (set(&before, slot), set(&after, slot));
                let gained: Vec<&NodeId> = new.difference(&old).collect();
                prop_assert!(gained.is_empty() || gained == [&joiner]);
                prop_assert!(old.difference(&new).count() <= 1);
            }
        }
    }

    /// The new node takes over its fair share of the slots (3/11), to within 20%.
    #[test]
    fn a_new_node_takes_over_roughly_its_fair_share() {
        let after = Placement::of(&layout(3, flat(11)));
        let before = Placement::of(&layout(3, flat(10)));
        let moved = slots().filter(|&slot| set(&before, slot) != set(&after, slot)).count() as u64;
        let share = u64::from(SLOTS) * 3 / 11;
        assert!(moved * 10 > share * 8 && moved * 10 < share * 12, "{moved} of {share}");
    }

    /// With one replica per key, a node of capacity 3 holds three times as much data as a node of capacity 1 (±25%).
    #[test]
    fn node_load_is_proportional_to_capacity() {
        let members = (1..=8).map(|node| member(node, 0, if node <= 2 { 3 } else { 1 })).collect();
        for (node, held) in load(&Placement::of(&layout(1, members))) {
            let share = u64::from(SLOTS) / 12 * if node.0 <= 2 { 3 } else { 1 };
            assert!(held * 4 > share * 3 && held * 4 < share * 5, "{node} holds {held} of {share}");
        }
    }
}
