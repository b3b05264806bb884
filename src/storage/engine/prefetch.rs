//! Prefetching: has the disk load the data for a read in the background, so that the read itself need not wait.
//!
//! Each part of a table points to the next one, so the caller may have to ask several times. A prefetch changes nothing
//! but the caches, and a read is correct whether or not its prefetch has finished.

use alloc::vec::Vec;

use super::Engine;
use crate::disk::Disk;
use crate::storage::table::filter;
use crate::storage::table::pages::Pages;
use crate::storage::table::prefetch::{self, Obstacle, RunPrefetch, ScanSize};

impl Engine {
    /// Prepares [`Engine::get`]. Returns `None` while the disk is loading, and then the size of the value in bytes. A
    /// missing or damaged value counts as empty.
    pub fn prefetch(&mut self, key: &[u8], disk: &mut dyn Disk) -> Option<usize> {
        let hash = filter::hash(key);
        if let Some(value) = self.memtables().find_map(|table| table.get(key, hash)) {
            return Some(value.map_or(0, <[u8]>::len));
        }
        let mut pages = Pages::new(disk, Some(&mut self.cache));
        let mut tables = self.levels.candidates(key);
        match tables.find_map(|table| prefetch::lookup(table, key, hash, &mut pages).transpose()) {
            Some(Ok(bytes)) => Some(bytes),
            Some(Err(Obstacle::Loading)) => None,
            Some(Err(Obstacle::Damage)) | None => Some(0),
        }
    }

    /// Prepares a scan that visits the `ranges` in turn until it has reached its `size`, and that reads `overrun`
    /// beyond the end of each range. Returns false while the disk is loading.
    pub fn prefetch_scan(
        &mut self,
        ranges: &mut dyn Iterator<Item = (Vec<u8>, Vec<u8>)>,
        (size, overrun): (ScanSize, ScanSize),
        disk: &mut dyn Disk,
    ) -> bool {
        let mut runs: Vec<_> = self.levels.runs().map(|run| (run, RunPrefetch::new(size, overrun))).collect();
        let (mut pages, mut is_ready) = (Pages::new(disk, Some(&mut self.cache)), true);
        for (from, to) in ranges {
            for (tables, run) in &mut runs {
                is_ready &= run.range(tables, (&from, &to), &mut pages) != Err(Obstacle::Loading);
            }
            if runs.iter().any(|(_, run)| run.is_full) {
                break;
            }
        }
        is_ready
    }
}
