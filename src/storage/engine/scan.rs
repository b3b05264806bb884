//! Scans: reads of all live entries in a key range, in key order.

use alloc::vec::Vec;

use super::Engine;
use crate::base::bytes::Bytes;
use crate::disk::Disk;
use crate::storage::cache::BlockId;
use crate::storage::compaction::merge::{Merge, MergeSource};
use crate::storage::error::ReadError;
use crate::storage::key::compare;
use crate::storage::memtable::MemtableCursor;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::Run;
use crate::storage::table::suspect::Suspect;

/// What a scan does when it reaches a damaged block. A scan that skips damage fails only if a block is malformed
/// despite having a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    Fail,
    /// Skips every key whose newest entry may be in the block. An entry that is newer than the damaged table is safe.
    SkipKeys,
    /// Skips only the block. If the block holds a key's newest entry, the scan may return an older entry instead.
    /// Such a scan reads data for a transfer or a repair, so it adds no data blocks to the cache.
    SkipBlocks,
}

/// A function that receives a key and its value, and returns whether the scan should continue.
type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;
/// Like [`Visitor`], but also receives deleted entries, which have no value.
type EntryVisitor<'a> = &'a mut dyn FnMut(&[u8], Option<&[u8]>) -> bool;

impl Engine {
    /// Returns up to `limit` live entries with `from <= key < to`, sorted by key. To resume a scan, append a zero byte
    /// to the last returned key and pass the result as `from`.
    pub fn scan(
        &mut self,
        from: &[u8],
        to: &[u8],
        limit: usize,
        disk: &mut dyn Disk,
    ) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        let mut found = Vec::new();
        if limit > 0 {
            self.visit(from, to, OnDamage::Fail, disk, &mut |key, value| {
                found.push((Bytes::new(key), Bytes::new(value)));
                found.len() < limit
            })?;
        }
        Ok(found)
    }

    /// Lends each live entry with `from <= key < to` to `each`, in key order, until `each` returns false.
    pub fn visit(
        &mut self,
        from: &[u8],
        to: &[u8],
        on_damage: OnDamage,
        disk: &mut dyn Disk,
        each: Visitor,
    ) -> Result<(), ReadError> {
        self.visit_all(from, to, on_damage, disk, &mut |key, value| {
            value.is_none_or(|value| each(key, value))
        })
    }

    /// Like [`Engine::visit`], but also shows the deletions that await compaction. There can be millions in a row, so a
    /// caller has to count them in order to limit its work.
    pub fn visit_all(
        &mut self,
        from: &[u8],
        to: &[u8],
        on_damage: OnDamage,
        disk: &mut dyn Disk,
        each: EntryVisitor,
    ) -> Result<(), ReadError> {
        if on_damage == OnDamage::Fail {
            let walked = self.walk(from, to, (&[], OnDamage::Fail), disk, each);
            return walked.inspect_err(|error| self.note_damage([*error], disk));
        }
        let mut next = from.to_vec();
        loop {
            let (from, suspects) = (next.clone(), self.suspects(disk));
            let walked = self.walk(&from, to, (&suspects, on_damage), disk, &mut |key, value| {
                // Appending a zero byte to a key yields its immediate successor.
                next.clear();
                next.extend_from_slice(key);
                next.push(0);
                each(key, value)
            });
            match walked {
                // The loop terminates because it continues only when new damage is discovered.
                Err(error) if !self.damaged.contains(&(error.file.number, error.offset)) => {
                    self.note_damage([error], disk);
                }
                ended => return ended,
            }
        }
    }

    /// Scans the store, skipping the damaged blocks of the tables in `around`.
    fn walk(
        &mut self,
        from: &[u8],
        to: &[u8],
        (around, on_damage): (&[Suspect], OnDamage),
        disk: &mut dyn Disk,
        each: EntryVisitor,
    ) -> Result<(), ReadError> {
        let mut sources: Vec<MergeSource> =
            self.memtables().map(|table| MergeSource::Memory(MemtableCursor::new(table.clone()))).collect();
        let places: Vec<BlockId> = around.iter().flat_map(Suspect::places).collect();
        // The suspects that hide older entries, each with the index of its source.
        let mut hiding = Vec::new();
        for tables in self.levels.runs() {
            let hides = |suspect: &&Suspect| {
                on_damage == OnDamage::SkipKeys && tables.iter().any(|table| table.number == suspect.table)
            };
            hiding.extend(around.iter().filter(hides).map(|suspect| (sources.len(), suspect)));
            sources.push(MergeSource::tables(Run::around(tables, places.clone())));
        }

        let mut pages = Pages::new(disk, Some(&mut self.cache));
        if on_damage == OnDamage::SkipBlocks {
            pages.cacheable = 0;
        }
        let mut merge = Merge::new(sources);
        merge.seek(from, &mut pages)?;
        while let Some(source) = merge.step(&mut pages)?
            && let Some((key, value)) = merge.head(source)
        {
            let is_hidden =
                hiding.iter().any(|(damaged, suspect)| *damaged <= source && suspect.affects(key));
            if compare(key, to).is_ge() || !is_hidden && !each(key, value) {
                break;
            }
        }
        Ok(())
    }
}
