//! Watches the [headroom](crate::storage::headroom), and schedules and starts [reclamations](crate::storage::reclaim).

use super::Engine;
use crate::disk::Disk;
use crate::storage::error::Poisoned;
use crate::storage::table::filter;

/// A reclamation is worthwhile if recent deletes have made at least one in this many bytes obsolete, and if the store
/// has at least this fraction of a memtable's size.
const ONE_IN: u64 = 8;

impl Engine {
    /// Records the free space on the disk, in bytes, or `None` if the driver cannot measure it. The `others` stores
    /// on the same disk get equal shares of the headroom, because they all compact at the same time.
    pub fn note_free(&mut self, free: Option<u64>, others: u16) {
        self.reserve.note_free(free);
        let free = free.map(|free| free / (u64::from(others) + 1));
        if self.is_full() {
            self.headroom.may_include_reserve = true;
            return;
        }
        if free == self.headroom.free && !self.headroom.may_include_reserve {
            return;
        }
        let frozen = self.frozen.as_ref().map_or(0, |frozen| frozen.log_len);
        let inputs = self.compaction.iter().flat_map(|compaction| &compaction.inputs);
        let merged: u64 = inputs.map(|table| table.size()).sum();
        let was_short = self.headroom.is_short;
        self.headroom.free = free;
        self.headroom.judge(self.size() + frozen, merged + frozen, &self.config);
        // The store may hold obsolete values that the engine has not counted, for example from before a restart.
        self.reclaim.is_owed = self.headroom.is_short && (self.reclaim.is_owed || !was_short);
    }

    /// Returns whether the disk has so little free space that the caller should write nothing but deletes.
    pub fn is_short_of_space(&self) -> bool {
        self.headroom.is_short
    }

    /// Records that a delete has made `bytes` obsolete. The engine reports the keys that it deletes, but it
    /// does not read their values. The caller reports the values.
    pub fn note_obsolete(&mut self, bytes: usize) {
        self.reclaim.obsolete = self.reclaim.obsolete.saturating_add(bytes as u64);
        self.reclaim.is_owed |= self.headroom.is_short;
    }

    /// Records that the value of `key` is about to change from `before` to `after` bytes. Only a value that all but
    /// vanishes counts, because larger writes drive ordinary compactions. Data that enters and leaves the same memtable
    /// never takes up space in a table.
    pub fn note_resize(&mut self, key: &[u8], before: usize, after: usize) {
        let added = &mut self.reclaim.added;
        *added = added.saturating_add(after.saturating_sub(before));
        if after < before.div_ceil(ONE_IN as usize) {
            let is_recent = self.active.get(key, filter::hash(key)).is_some();
            let transient = if is_recent { (before - after).min(*added) } else { 0 };
            *added -= transient;
            self.note_obsolete(before - after - transient);
        }
    }

    /// Schedules a reclamation if it is worthwhile, and returns true if so. The interval between calls limits how
    /// often the store is rewritten.
    pub fn reclaim(&mut self) -> bool {
        let size = self.size();
        let is_due = self.reclaim.obsolete > size / ONE_IN && size >= self.config.memtable_bytes / ONE_IN;
        if is_due {
            (self.reclaim.is_wanted, self.reclaim.obsolete) = (true, 0);
        }
        is_due
    }

    /// Schedules a reclamation if the store is short of space and may hold obsolete values, and returns true if so. The
    /// previous reclamation must finish first; otherwise, a stream of deletes would keep it from reaching the last
    /// level.
    pub fn reclaim_urgently(&mut self) -> bool {
        let is_due = self.reclaim.is_owed && !self.is_writing_tables() && self.pick().is_none();
        if is_due {
            (self.reclaim.is_wanted, self.reclaim.is_owed, self.reclaim.obsolete) = (true, false, 0);
        }
        is_due
    }

    /// Starts the scheduled reclamation, if the memtable can be frozen. The log must be idle.
    pub(super) fn start_reclaiming(&mut self, disk: &mut dyn Disk) -> Result<(), Poisoned> {
        if self.reclaim.is_wanted {
            self.freeze(0, disk)?;
            if !self.has_new_writes() {
                (self.reclaim.is_wanted, self.reclaim.until) = (false, Some(self.appended().0));
                self.settled = false;
            }
        }
        Ok(())
    }

    /// Returns the last write that must move to the last level, provided that it has been flushed.
    pub(super) fn sinks_until(&self) -> Option<u64> {
        self.reclaim.until.filter(|&until| self.frozen.as_ref().is_none_or(|frozen| frozen.last.0 > until))
    }
}
