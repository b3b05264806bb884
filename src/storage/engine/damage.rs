//! On-disk damage: which keys it affects and how it is repaired.
//!
//! If a block cannot be read or fails its checksum, the engine retries once. If the retry also fails, the state of the
//! block's keys becomes unknown: reads that need the block fail instead of returning "not found". Everything else
//! continues to work. The engine reports the affected key ranges, and the node fetches the entries in these ranges from
//! other replicas. A repair then rewrites the table without the damaged blocks.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Compaction, Engine, EngineStatus, ManifestScrub, Purpose, Scrubbing, Work};
use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::disk::{Disk, DiskError};
use crate::storage::error::{Operation, ReadError, RepairError};
use crate::storage::job::Job;
use crate::storage::job::shadows::Shadows;
use crate::storage::job::write::RepairInput;
use crate::storage::levels::ManifestEdit;
use crate::storage::manifest::CURRENT;
use crate::storage::memtable::Memtable;
use crate::storage::table::pages::Pages;
use crate::storage::table::suspect::Suspect;
use crate::storage::table::{TableMeta, filter, reader};

/// The most calls to [`Engine::scrub`] that a rotation takes. With one call per minute, this is a week.
const ROTATION_MAX: usize = 7 * 24 * 60;

impl Engine {
    /// Returns all tables with known damage, including damage found before a restart. The deepest level comes first,
    /// because that is the order in which tables must be repaired.
    pub fn suspects(&mut self, disk: &mut dyn Disk) -> Vec<Suspect> {
        if self.damaged.is_empty() {
            return Vec::new();
        }
        if let Some(known) = &self.suspects {
            return known.clone();
        }
        let mut pages = Pages::new(disk, Some(&mut self.cache));
        let mut suspects = Vec::new();
        let newest_first: Vec<_> = self.levels.tables().collect();
        for table in newest_first.into_iter().rev() {
            let of_table = (table.number, 0)..=(table.number, u64::MAX);
            let places: Vec<u64> = self.damaged.range(of_table).map(|(_, offset)| *offset).collect();
            if !places.is_empty() {
                suspects.push(Suspect::new(table, places, &mut pages));
            }
        }
        self.suspects = Some(suspects.clone());
        suspects
    }

    /// Returns whether there is any known damage.
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Returns the number of tables with known damage.
    pub fn damaged_tables(&self) -> u64 {
        let tables: SortedSet<u64> = self.damaged.iter().map(|(table, _)| *table).collect();
        tables.len() as u64
    }

    /// Returns whether [`Engine::suspects`] lists the table with this file number.
    pub fn is_suspect(&self, table: u64) -> bool {
        self.damaged.range((table, 0)..=(table, u64::MAX)).next().is_some()
    }

    /// Returns whether a compaction, a repair or an ingestion is in progress. If so, no other can start.
    pub fn is_rewriting(&self) -> bool {
        self.compaction.is_some()
    }

    /// Records damage in memory and in the manifest. Without the manifest record, the engine would forget the damage on
    /// restart, and newer tables could then move below the damaged table.
    pub(super) fn note_damage(&mut self, found: impl IntoIterator<Item = ReadError>, disk: &mut dyn Disk) {
        for ReadError { file, offset } in found {
            // Ignore the damage if the table was removed while a job was reading it.
            if self.levels.tables().any(|table| table.number == file.number)
                && self.damaged.insert((file.number, offset))
            {
                (self.settled, self.suspects) = (false, None);
                self.unrecorded.push((file.number, offset));
            }
        }
        if self.unrecorded.is_empty() || !matches!(self.status, EngineStatus::Open) {
            return;
        }
        let edit = ManifestEdit { damaged: self.unrecorded.clone(), ..self.empty_edit() };
        match self.manifest.append(&edit, disk) {
            Ok(_) => self.unrecorded.clear(),
            // The engine retries the next time it finds damage. If the node restarts first, the record is lost.
            Err(DiskError::Full) => {}
            Err(why) => drop(self.poison(Operation::Append(self.manifest.file()), why)),
        }
    }

    /// Rereads the damaged blocks and returns how many have become readable. (A transient fault, such as a loose cable
    /// or a controller reset, may have caused the read errors.) Call this function before repairing the blocks from
    /// other replicas, which may lack some of the blocks' data. The function skips tables that a repair is about to
    /// replace. The manifest continues to list the blocks as damaged, so they have to be rechecked after a restart.
    pub fn look_again(&mut self, disk: &mut dyn Disk) -> usize {
        let mut pages = Pages::new(disk, None);
        let is_written = self.compaction.as_ref().is_some_and(|job| job.work == Work::Written);
        let replaced = self.under_repair().filter(|_| is_written).map(|suspect| suspect.table);
        let is_due =
            |table: &&Arc<TableMeta>| self.is_suspect(table.number) && replaced != Some(table.number);
        let whole: Vec<_> =
            self.levels.tables().filter(is_due).flat_map(|table| self.reread(table, &mut pages)).collect();
        for place in &whole {
            self.damaged.remove(place);
            self.unrecorded.retain(|other| other != place);
            self.settled = false;
        }
        // If an index has become readable, the range of unknown keys shrinks, so the list of suspects must be
        // recomputed.
        self.suspects = None;
        if let Some(suspect) = self.under_repair().filter(|_| !is_written).cloned()
            && !self.suspects(disk).contains(&suspect)
            && let Some(job) = &mut self.compaction
        {
            job.purpose = Purpose::Withdrawn;
        }
        whole.len()
    }

    /// Returns whether a repair may drop the newest entry for `key`. The cache may still hold its damaged block.
    pub fn is_at_risk(&mut self, key: &[u8], disk: &mut dyn Disk) -> bool {
        let (suspects, hash) = (self.suspects(disk), filter::hash(key));
        let affected = suspects.iter().chain(self.under_repair()).filter(|suspect| suspect.affects(key));
        let damaged: Vec<u64> = affected.map(|suspect| suspect.table).collect();
        if damaged.is_empty() || self.memtables().any(|table| table.get(key, hash).is_some()) {
            return false;
        }
        let mut pages = Pages::new(disk, Some(&mut self.cache));
        let mut newer = self.levels.candidates(key).take_while(|table| !damaged.contains(&table.number));
        !newer.any(|table| matches!(reader::find(table, key, hash, <[u8]>::len, &mut pages), Ok(Some(_))))
    }

    /// Returns whether a repair is about to replace a table. Until then, reads may still find the data that it drops.
    pub fn is_repairing(&self) -> bool {
        self.under_repair().is_some()
    }

    fn under_repair(&self) -> Option<&Suspect> {
        match &self.compaction.as_ref()?.purpose {
            Purpose::Repair(suspect) => Some(suspect),
            _ => None,
        }
    }

    /// Returns whether any of the damage may be transient. Damage is permanent only if the disk returns the block and
    /// its contents are wrong. A successful read alone proves nothing, because errors can be intermittent.
    pub fn may_pass(&self, disk: &mut dyn Disk) -> bool {
        let mut pages = Pages::new(disk, None);
        let mut suspects = self.levels.tables().filter(|table| self.is_suspect(table.number));
        suspects.any(|table| !self.reread(table, &mut pages).is_empty() || pages.has_failed)
    }

    /// Returns the damaged blocks of `table` that are intact now.
    fn reread(&self, table: &Arc<TableMeta>, pages: &mut Pages) -> Vec<(u64, u64)> {
        let places = self.damaged.range((table.number, 0)..=(table.number, u64::MAX));
        reader::intact(table, places.copied().collect(), pages)
    }

    /// Returns whether all the damaged tables have been deleted. A table that is still open does not count, because its
    /// data may become readable again. If `current` is missing too, the whole volume may be away for a moment.
    pub fn are_suspects_deleted(&self, disk: &mut dyn Disk) -> bool {
        let mut suspects = self.levels.tables().filter(|table| self.is_suspect(table.number));
        let are_gone = suspects.all(|table| {
            disk.len(table.file()) == Err(DiskError::NotFound)
                && disk.read_at(table.file(), 0, &mut [0]) == Err(DiskError::NotFound)
        });
        are_gone && disk.responds() && disk.len(CURRENT).is_ok()
    }

    /// Rewrites the table that `suspect` describes, replacing its damaged blocks with `entries`. The entries must
    /// include all data that the other replicas store for keys in the suspect ranges. After the repair, keys in these
    /// ranges that are missing from `entries` read as absent, even if an older table contains them; otherwise, deleted
    /// keys could reappear. Keys that [`Suspect::may_have_had`] rules out are exempt. Newer writes take precedence over
    /// `entries`.
    ///
    /// The repair runs as a job. Once it completes, [`Engine::suspects`] no longer lists the table. The damaged blocks
    /// may have held the only copies of writes coordinated by this node, so the caller must ensure that the node does
    /// not reuse their dots.
    pub fn repair(
        &mut self,
        suspect: &Suspect,
        entries: &[(Bytes, Bytes)],
        disk: &mut dyn Disk,
    ) -> Result<(), RepairError> {
        if !matches!(self.status, EngineStatus::Open) {
            return Err(RepairError::Poisoned);
        }
        if self.compaction.is_some() {
            return Err(RepairError::Busy);
        }
        let current = self.suspects(disk);
        if !current.contains(suspect) {
            return Err(RepairError::Outdated);
        }
        if !entries.iter().all(|(key, _)| suspect.contains(key)) {
            return Err(RepairError::Outside);
        }
        let (level, table) = self.levels.find(suspect.table).expect("a suspect is a live table");
        let older = self.older_tables(level, &table);
        if older.iter().any(|table| self.is_suspect(table.number)) {
            return Err(RepairError::Deeper);
        }
        let mut memtable = Memtable::new(0);
        entries.iter().for_each(|(key, value)| memtable.insert(key, Some(&**value)));

        let is_lost = suspect.ranges.first().is_some_and(|range| range.is_of(&table));
        let bytes =
            table.size() + entries.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() as u64;
        let numbers = self.take_files(self.outputs(bytes));
        let repair = RepairInput {
            shadows: Shadows::new(suspect.clone(), older, memtable),
            survivor: (!is_lost).then(|| (table.clone(), suspect.places().collect())),
            newest: table.newest,
            is_level0: level == 0,
        };
        let job = Job::repair(&self.config, repair, numbers.clone());
        let inputs = alloc::vec![table];
        self.compaction = Some(Compaction {
            work: Work::Waiting,
            job: Some(job),
            inputs,
            purpose: Purpose::Repair(suspect.clone()),
            into: level,
            numbers,
        });
        Ok(())
    }

    /// Returns the tables that may hold older entries for the keys of `table`.
    fn older_tables(&self, level: u8, table: &TableMeta) -> Vec<Arc<TableMeta>> {
        let older = self.levels.iter().filter(|(other, _)| *other >= level).flat_map(|(other, tables)| {
            tables.iter().filter(move |it| other > level || (level == 0 && it.newest < table.newest))
        });
        older.filter(|other| other.overlaps(&table.first, &table.last)).cloned().collect()
    }

    /// Schedules a scrub of the next table in the rotation, or of several in a large store. [`Engine::poll_job`] then
    /// hands out the jobs. Does nothing if a scrub is in progress. The interval between calls determines how long
    /// damage can go undetected.
    pub fn scrub(&mut self) {
        self.log_age = self.log_age.saturating_add(u32::from(!self.active.is_empty()));
        if let ManifestScrub::Aged(age) = &mut self.manifest_scrub {
            *age = age.saturating_add(1);
        }
        if self.scrub.is_none() {
            self.scrubs_left = self.levels.tables().count().div_ceil(ROTATION_MAX);
            self.continue_scrubbing();
        }
    }

    fn next_in_rotation(&mut self) -> Option<Arc<TableMeta>> {
        let by_number = |table: &&Arc<TableMeta>| table.number;
        let is_left =
            |table: &&Arc<TableMeta>| self.scrubbed < table.number && table.number < self.scrubs_until;
        let after = self.levels.tables().filter(is_left).min_by_key(by_number);
        if after.is_none() {
            self.scrubs_until = self.next_file;
        }
        after.or_else(|| self.levels.tables().min_by_key(by_number)).cloned()
    }

    /// Schedules scrubs of all current tables, one after the other.
    pub fn scrub_all(&mut self) {
        self.unscrubbed = self.levels.tables().map(|table| table.number).collect();
    }

    /// Returns whether a scrub is scheduled or in progress.
    pub fn is_scrubbing(&self) -> bool {
        self.scrub.is_some() || self.scrubs_left > 0 || !self.unscrubbed.is_empty()
    }

    /// Takes the next table to scrub. If a table is gone, a compaction has read all its blocks.
    pub(super) fn continue_scrubbing(&mut self) {
        if self.scrub.is_none() && self.scrubs_left > 0 {
            self.scrubs_left -= 1;
            self.scrub = self.next_in_rotation().map(|table| Scrubbing { table, work: Work::Waiting });
        }
        while self.scrub.is_none()
            && let Some(number) = self.unscrubbed.pop()
        {
            self.scrub = self.levels.find(number).map(|(_, table)| Scrubbing { table, work: Work::Waiting });
        }
    }
}
