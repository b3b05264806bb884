//! Merkle trees over this node's data. Each slot has one tree, which every write to the slot updates.
//!
//! A tree has two levels: 16 leaves and a root. A leaf is the wrapping sum of the hashes of its entries, so a write
//! costs one subtraction and one addition, and the order of writes does not matter. (This is an incremental multiset
//! hash, as in Clarke et al., ASIACRYPT 2003. A 64-bit hash protects against accidental collisions but not against
//! deliberate ones.) Callers of [`Forest::update`] must pass the correct `old` digest, because a wrong digest creates a
//! difference that repair can never resolve.
//!
//! Each write also recomputes its root. A comparison needs all roots in one step, and computing them then would hold up
//! clients for milliseconds. Group hashes depend on the peer, so they are computed on demand.
//!
//! The trees use about 140 bytes of memory per non-empty slot, or 2.3 MB if every slot is populated.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::base::checksum::{checksum, mix};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;

/// The number of leaves per slot.
pub const LEAVES: usize = 16;
/// The number of slots per group. To keep messages small, one hash covers all roots in a group.
pub const SLOTS_PER_GROUP: u16 = 128;
pub const GROUPS: u8 = (SLOTS / SLOTS_PER_GROUP) as u8;

/// A stride that visits every slot of a group once and spreads the visits evenly over the group (Fibonacci hashing).
const STRIDE: u16 = 79;

const _: () = assert!(GROUPS as u16 * SLOTS_PER_GROUP == SLOTS);
const _: () = assert!(SLOTS_PER_GROUP as u32 == u128::BITS && STRIDE % 2 == 1);

// These seeds must never change, because replicas running different releases must agree on them.
const ENTRY_SEED: u64 = 0x656e_7472_795f_7631;
const LEAF_SEED: u64 = 0x6c65_6166_5f5f_7631;

/// The trees of all non-empty slots.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Forest {
    /// The groups are copy-on-write, so cloning a node is cheap.
    groups: Arc<[TreeGroup; GROUPS as usize]>,
}

/// The trees of the non-empty slots in one group. Every write updates a tree, so lookups must take constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct TreeGroup {
    /// A bitmap of the slots that have trees.
    slots: u128,
    /// The leaves of each tree, in slot order.
    trees: Vec<[u64; LEAVES]>,
    /// The root of each tree. The roots are kept apart so that a comparison need not load the leaves into the cache.
    roots: Vec<u64>,
}

impl TreeGroup {
    /// Returns the index of a slot's tree or, if there is none, the index at which to insert one.
    fn find(&self, slot: Slot) -> Result<usize, usize> {
        let index = (self.slots & (bit(slot) - 1)).count_ones() as usize;
        if self.slots & bit(slot) != 0 { Ok(index) } else { Err(index) }
    }

    /// Returns the slots that have trees, in ascending order. `group` is this group's number.
    fn slots(&self, group: u8) -> impl Iterator<Item = Slot> {
        let mut left = self.slots;
        self.roots.iter().map(move |_| {
            let slot = Slot(u16::from(group) * SLOTS_PER_GROUP + left.trailing_zeros() as u16);
            left &= left - 1;
            slot
        })
    }
}

fn bit(slot: Slot) -> u128 {
    1 << (slot.0 % SLOTS_PER_GROUP)
}

impl Default for Forest {
    fn default() -> Forest {
        Forest { groups: Arc::new(core::array::from_fn(|_| TreeGroup::default())) }
    }
}

/// Returns the leaf index of `key` within its slot. Keys with the same hash tag share a slot but are still spread
/// across its leaves.
pub fn leaf_of(key: &[u8]) -> u8 {
    (checksum(LEAF_SEED, key) % LEAVES as u64) as u8
}

fn entry_hash(key: &[u8], digest: u128) -> u64 {
    mix(mix(checksum(ENTRY_SEED, key), digest as u64), (digest >> 64) as u64)
}

fn root_of(leaves: &[u64; LEAVES]) -> u64 {
    leaves.iter().fold(1, |state, &leaf| mix(state, leaf))
}

impl Forest {
    /// Updates the tree for `slot` when the digest for `key` changes from `old` to `new`. `None` means that nothing is
    /// stored under the key. Returns the index of the key's leaf and the amount that was added to the leaf.
    pub fn update(&mut self, slot: Slot, key: &[u8], old: Option<u128>, new: Option<u128>) -> (usize, u64) {
        assert!(slot.0 < SLOTS, "no such slot");
        let hash = |digest: Option<u128>| digest.map_or(0, |digest| entry_hash(key, digest));
        let (leaf, change) = (usize::from(leaf_of(key)), hash(new).wrapping_sub(hash(old)));
        self.add(slot, leaf, change);
        (leaf, change)
    }

    /// Adds `change` to a leaf. Does nothing if there is no such slot.
    pub fn add(&mut self, slot: Slot, leaf: usize, change: u64) {
        let mut leaves = self.leaves(slot);
        leaves[leaf] = leaves[leaf].wrapping_add(change);
        self.set(slot, leaves);
    }

    /// Applies all the updates that were made to `other`, as if they had been made to this forest.
    pub fn absorb(&mut self, other: &Forest) {
        for (slot, changes) in other.trees() {
            let leaves = self.leaves(slot);
            self.set(slot, core::array::from_fn(|leaf| leaves[leaf].wrapping_add(changes[leaf])));
        }
    }

    /// Replaces the tree for `slot`. Does nothing if there is no such slot.
    pub fn set(&mut self, slot: Slot, leaves: [u64; LEAVES]) {
        let groups = Arc::make_mut(&mut self.groups);
        let Some(group) = groups.get_mut(usize::from(slot.0 / SLOTS_PER_GROUP)) else { return };
        // The trees of empty slots are removed, so that the forest depends only on the stored data.
        match (group.find(slot), leaves == [0; LEAVES]) {
            (Ok(index), false) => (group.trees[index], group.roots[index]) = (leaves, root_of(&leaves)),
            (Ok(index), true) => {
                group.trees.remove(index);
                group.roots.remove(index);
                group.slots &= !bit(slot);
            }
            (Err(index), false) => {
                group.trees.insert(index, leaves);
                group.roots.insert(index, root_of(&leaves));
                group.slots |= bit(slot);
            }
            (Err(_), true) => {}
        }
    }

    /// Clears the trees for `slots` so that the caller can rebuild them.
    pub fn forget(&mut self, mut slots: Range<u16>) {
        loop {
            let Some(slot) = self.slots_from(Slot(slots.start)).next().filter(|slot| slot.0 < slots.end)
            else {
                return;
            };
            self.set(slot, [0; LEAVES]);
            slots.start = slot.0 + 1;
        }
    }

    /// Returns the non-empty slots in ascending order, with their leaves.
    pub fn trees(&self) -> impl Iterator<Item = (Slot, [u64; LEAVES])> {
        let groups = (0..).zip(self.groups.iter());
        groups.flat_map(|(number, group)| group.slots(number).zip(group.trees.iter().copied()))
    }

    pub fn has_keys(&self, slot: Slot) -> bool {
        let group = self.groups.get(usize::from(slot.0 / SLOTS_PER_GROUP));
        group.is_some_and(|group| group.slots & bit(slot) != 0)
    }

    /// Returns the number of non-empty slots.
    pub fn slot_count(&self) -> usize {
        self.groups.iter().map(|group| group.slots.count_ones() as usize).sum()
    }

    /// Returns the non-empty slots in ascending order.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.slots_from(Slot(0))
    }

    /// Returns the non-empty slots from `first` onwards, in ascending order.
    pub fn slots_from(&self, first: Slot) -> impl Iterator<Item = Slot> {
        let next = |from: Slot| {
            let mut mask = !(bit(from) - 1);
            (from.0 / SLOTS_PER_GROUP..GROUPS.into()).find_map(|group| {
                let left = self.groups[usize::from(group)].slots & core::mem::replace(&mut mask, u128::MAX);
                (left != 0).then(|| Slot(group * SLOTS_PER_GROUP + left.trailing_zeros() as u16))
            })
        };
        core::iter::successors(next(first), move |slot| next(Slot(slot.0 + 1)))
    }

    /// Returns a non-empty slot's group and the index of its tree in that group.
    fn find(&self, slot: Slot) -> Option<(&TreeGroup, usize)> {
        let group = self.groups.get(usize::from(slot.0 / SLOTS_PER_GROUP))?;
        Some((group, group.find(slot).ok()?))
    }

    /// Returns the leaves of a slot. The leaves of an empty slot are all zero.
    pub fn leaves(&self, slot: Slot) -> [u64; LEAVES] {
        self.find(slot).map_or([0; LEAVES], |(group, index)| group.trees[index])
    }

    /// Returns the root of a slot, or zero if the slot is empty.
    pub fn root(&self, slot: Slot) -> u64 {
        self.find(slot).map_or(0, |(group, index)| group.roots[index])
    }

    /// Returns the [hash](Forest::group_hash) of a group, or `None` if `shared` returns false for every slot in the
    /// group.
    pub fn group(&self, group: u8, shared: &dyn Fn(Slot) -> bool) -> Option<u64> {
        // Neighbouring slots usually have the same replicas, so a large stride finds a shared slot sooner.
        let first = u16::from(group) * SLOTS_PER_GROUP;
        let mut slots = (0..SLOTS_PER_GROUP).map(|step| Slot(first + step * STRIDE % SLOTS_PER_GROUP));
        slots.any(shared).then(|| self.group_hash(group, shared))
    }

    /// Returns the combined hash of the roots of all slots in `group` for which `shared` returns true.
    pub fn group_hash(&self, group: u8, shared: &dyn Fn(Slot) -> bool) -> u64 {
        let trees = self.groups.get(usize::from(group)).into_iter();
        // Skip empty slots, which do not affect the hash. In a small store, most slots are empty.
        let roots = trees.flat_map(|it| it.slots(group).zip(&it.roots)).filter(|&(slot, _)| shared(slot));
        // The hash includes the slot number, so that equal roots in different slots produce different hashes.
        roots.fold(1, |hash, (slot, &root)| mix(mix(hash, u64::from(slot.0)), root))
    }
}

/// Returns the slots in a group, in ascending order.
pub fn slots_of(group: u8) -> impl Iterator<Item = Slot> {
    assert!(group < GROUPS, "no such group");
    let first = u16::from(group) * SLOTS_PER_GROUP;
    (first..first + SLOTS_PER_GROUP).map(Slot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::sorted::SortedMap;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    const S: Slot = Slot(200);

    fn all(_: Slot) -> bool {
        true
    }

    /// If these hashes changed, replicas running different releases would see every slot as different and never stop
    /// repairing.
    #[test]
    fn hashes_never_change() {
        let mut forest = Forest::default();
        forest.update(S, b"key", None, Some(7));
        assert_eq!(
            (leaf_of(b"key"), forest.root(S), forest.group(1, &all)),
            (10, 13_533_553_738_432_842_176, Some(18_325_700_733_420_850_194))
        );
    }

    #[test]
    fn every_slot_with_data_is_listed_from_the_first_to_the_last() {
        let (mut forest, slots) = (Forest::default(), [Slot(0), S, Slot(SLOTS - 1)]);
        for slot in slots {
            forest.update(slot, b"key", None, Some(7));
        }
        assert_eq!(forest.slots().collect::<Vec<_>>(), slots);
    }

    #[test]
    fn a_removed_entry_leaves_no_trace() {
        let mut forest = Forest::default();
        forest.update(S, b"a", None, Some(1));
        forest.update(S, b"a", Some(1), Some(2));
        forest.update(S, b"a", Some(2), None);
        assert_eq!(forest, Forest::default());
        assert_eq!((forest.root(S), forest.leaves(S)), (0, [0; LEAVES]));
    }

    #[test]
    fn changing_one_entry_affects_only_one_leaf_one_root_and_one_group() {
        let mut one = Forest::default();
        for key in 0..100u8 {
            one.update(S, &[key], None, Some(u128::from(key)));
        }
        let mut two = one.clone();
        two.update(S, &[5], Some(5), Some(6));
        let (ours, theirs) = (one.leaves(S), two.leaves(S));
        let differing: Vec<usize> = (0..LEAVES).filter(|&leaf| ours[leaf] != theirs[leaf]).collect();
        assert_eq!(differing, [usize::from(leaf_of(&[5]))]);
        assert_ne!(one.root(S), two.root(S));
        let groups: Vec<u8> = (0..GROUPS).filter(|&g| one.group(g, &all) != two.group(g, &all)).collect();
        assert_eq!(groups, [1]);
    }

    #[test]
    fn only_shared_slots_are_compared() {
        let mut one = Forest::default();
        one.update(Slot(1), b"a", None, Some(1));
        assert_eq!(
            one.group(0, &|slot| slot == Slot(2)),
            Forest::default().group(0, &|slot| slot == Slot(2))
        );
        assert_eq!(one.group(0, &|_| false), None);
        let mut moved = Forest::default();
        moved.update(Slot(3), b"a", None, Some(1));
        assert_ne!(one.group(0, &all), moved.group(0, &all));
    }

    proptest! {
        /// The trees depend only on the stored entries, not on the writes that produced those entries.
        #[test]
        fn the_trees_do_not_depend_on_the_order_of_writes(
            writes in proptest::collection::vec((0u8..8, 0u16..3, 0u128..4), 0..60),
        ) {
            let (mut lived, mut stored) = (Forest::default(), SortedMap::new());
            for (key, slot, digest) in writes {
                let new = (digest > 0).then_some(digest);
                let old = stored.insert((key, slot), new).flatten();
                lived.update(Slot(slot), &[key], old, new);
            }
            let mut built = Forest::default();
            for ((key, slot), digest) in stored.into_iter().rev() {
                built.update(Slot(slot), &[key], None, digest);
            }
            prop_assert_eq!(lived, built);
        }
    }
}
