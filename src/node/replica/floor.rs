//! [`Floor`]: a series of writes below which every replica is known to have every write. A
//! [sweep](crate::node::repair::tombstones) determines the floor.
//!
//! If a replica stores nothing for a key, every write to this key below the floor has been deleted. The replica
//! therefore needs no tombstone to distinguish a deleted key from a key that it has never received. If a node returns
//! with an old value, for example on an old copy of its disk, the series of the write shows the replica that this value
//! has been deleted.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::disk::Disk;
use crate::node::replica::keyspace;
use crate::ring::slots::SlotSet;
use crate::storage::{Engine, Position, WriteError};

/// In these `slots`, this node has every write in all series below `series`.
#[derive(Clone, Debug, Default, Hash, Encode, Decode)]
pub struct Floor {
    series: u32,
    /// The slots that this node replicates and whose data is complete. The floor does not apply to other slots.
    slots: SlotSet,
}

impl Floor {
    /// Loads the floor that an earlier run of this node recorded.
    pub fn load(engine: &mut Engine, disk: &mut dyn Disk) -> Floor {
        let note = engine.get(keyspace::FLOOR, disk).unwrap_or(None);
        note.and_then(|bytes| keyspace::decode_value(&bytes).ok()).unwrap_or_default()
    }

    /// Writes the floor to the log, and returns the position of this record. A sweep must not continue before the log
    /// is durable up to this position.
    pub fn record(&self, engine: &mut Engine, disk: &mut dyn Disk) -> Result<Position, WriteError> {
        let mut value = Vec::new();
        keyspace::encode_value(self, &mut value);
        engine.put(keyspace::FLOOR, Some(&value), disk)
    }

    pub fn series(&self) -> u32 {
        self.series
    }

    /// Suspends the floor for all slots until [`Floor::place`] is called, because the layout may have changed.
    pub fn suspend(&mut self) {
        self.slots = SlotSet::default();
    }

    /// Returns a floor for these slots.
    pub fn new(series: u32, slots: impl Iterator<Item = Slot>) -> Floor {
        let mut floor = Floor { series, slots: SlotSet::default() };
        floor.place(slots);
        floor
    }

    /// Applies the floor to these `slots` only. Their data must be complete on this node.
    pub fn place(&mut self, slots: impl Iterator<Item = Slot>) {
        self.suspend();
        self.extend(slots);
    }

    /// Applies the floor to further `slots`, whose data has become complete.
    pub fn extend(&mut self, slots: impl Iterator<Item = Slot>) {
        if self.series > 0 {
            slots.for_each(|slot| self.slots.insert(slot));
        }
    }

    /// Returns the series below which this node has every write to a slot.
    pub fn of(&self, slot: Slot) -> u32 {
        if self.slots.contains(slot) { self.series } else { 0 }
    }
}
