//! [`PageCache`]: the memory of a machine whose tables do not fit in it.

use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::disk::{FileKind, FileRange};

/// Simulated tables are tiny, so their pages are small too.
const PAGE: u64 = 512;
/// The interval at which the cache loses all its pages.
const LIFETIME: Duration = Duration::from_secs(1);

/// The pages of tables that have been read recently. A write caches nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct PageCache {
    /// Each page's table and its position in that table.
    pages: SortedSet<(u64, u64)>,
    expires: Instant,
    /// The number of reads that have had to wait for the device.
    pub blocking_reads: u64,
}

impl PageCache {
    pub fn advance(&mut self, now: Instant) {
        if now >= self.expires {
            (self.pages, self.expires) = (SortedSet::new(), now + LIFETIME);
        }
    }

    /// Caches a range, and returns whether all of it was cached already.
    pub fn load(&mut self, FileRange { file, offset, len }: FileRange) -> bool {
        let pages = offset / PAGE..offset.saturating_add(len).div_ceil(PAGE);
        file.kind != FileKind::Table
            || pages.filter(|&page| self.pages.insert((file.number, page))).count() == 0
    }
}
