//! [`Floor`]: the series below which every replica is known to have every write. A
//! [sweep](crate::node::repair::tombstones) determines the floor.
//!
//! If a replica stores nothing for a key, all of the key's writes below the floor have been deleted. The replica
//! therefore needs no tombstone to distinguish a deleted key from one it has never received. If a node comes back with
//! a stale value, for example from an old copy of its disk, the replica can tell from the write's series that the value
//! has been deleted.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::disk::Disk;
use crate::node::replica::keyspace;
use crate::ring::slots::SlotSet;
use crate::storage::{Engine, Position, WriteError};

/// A node's floor: for the slots in `slots`, the node has every write in all series below `series`.
#[derive(Clone, Debug, Default, Hash, Encode, Decode)]
pub struct Floor {
    series: u32,
    /// The slots that this node replicates and holds in full. The floor does not apply to other slots.
    slots: SlotSet,
}

impl Floor {
    /// Loads the floor recorded by a previous run.
    pub fn load(engine: &mut Engine, disk: &mut dyn Disk) -> Floor {
        let note = engine.get(keyspace::FLOOR, disk).unwrap_or(None);
        note.and_then(|bytes| keyspace::decode_value(&bytes).ok()).unwrap_or_default()
    }

    /// Appends the floor to the log and returns the record's position. A sweep must not proceed until the log is
    /// durable up to that position.
    pub fn record(&self, engine: &mut Engine, disk: &mut dyn Disk) -> Result<Position, WriteError> {
        let mut value = Vec::new();
        keyspace::encode_value(self, &mut value);
        engine.put(keyspace::FLOOR, Some(&value), disk)
    }

    pub fn series(&self) -> u32 {
        self.series
    }

    /// Returns a floor for the given slots.
    pub fn new(series: u32, slots: impl Iterator<Item = Slot>) -> Floor {
        let mut floor = Floor { series, slots: SlotSet::default() };
        floor.place(slots);
        floor
    }

    /// Restricts the floor to `slots`, whose data must be complete on this node.
    pub fn place(&mut self, slots: impl Iterator<Item = Slot>) {
        self.slots = SlotSet::default();
        self.extend(slots);
    }

    /// Extends the floor to `slots`, for which this node now has every write below the floor.
    pub fn extend(&mut self, slots: impl Iterator<Item = Slot>) {
        if self.series > 0 {
            slots.for_each(|slot| self.slots.insert(slot));
        }
    }

    pub fn withdraw(&mut self, slots: &SlotSet) {
        self.slots.retain(|slot| !slots.contains(slot));
    }

    /// Returns a slot's floor: the series below which this node has every write to that slot.
    pub fn of(&self, slot: Slot) -> u32 {
        if self.slots.contains(slot) { self.series } else { 0 }
    }
}
