//! Headroom: the free disk space that a store needs in order to shrink.
//!
//! A delete frees no space until a compaction has rewritten the table that holds the value. Both the delete and the
//! compaction need space first, so a store that had filled its disk could never shrink again. The store therefore
//! counts as *short of space* well before that point. Its owner then accepts only deletes.

use crate::storage::compaction::pick::OVERLAP_MAX;
use crate::storage::config::Config;

#[derive(Clone, Debug, Default, Hash)]
pub struct Headroom {
    /// The latest measurement of the free space, in bytes.
    pub free: Option<u64>,
    /// Whether the next measurement may date from a time when the reserve was released.
    pub may_include_reserve: bool,
    pub is_short: bool,
    /// Whether a job has run out of space since compactions last caught up.
    pub has_failed_job: bool,
}

impl Headroom {
    /// Decides whether a store of `size` bytes is short of space. The jobs in progress may have taken up to `borrowed`
    /// bytes, which they return when they finish.
    pub fn judge(&mut self, size: u64, borrowed: u64, config: &Config) {
        let needed = size.min(largest_compaction(config));
        // The two thresholds differ so that the state does not change with every write.
        let least = match self.is_short {
            true => needed + needed / 8,
            false => needed.saturating_sub(borrowed).max(needed / 4),
        };
        let reserve = if core::mem::take(&mut self.may_include_reserve) { config.reserve_bytes } else { 0 };
        self.is_short = self.free.is_some_and(|free| free < least + reserve);
    }
}

/// Returns the size of the largest compaction in a store that keeps up with its writes. Such a compaction merges either
/// a full level 0 with a base level of the same size, or one table with the tables that it overlaps.
fn largest_compaction(config: &Config) -> u64 {
    let level0 = config.memtable_bytes * u64::from(config.level0_tables);
    (2 * level0).max(config.table_bytes * (OVERLAP_MAX + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a store is short of space after each measurement. All sizes are in MiB.
    fn judged<const N: usize>(size: u64, measurements: [(u64, u64); N]) -> [bool; N] {
        let mut headroom = Headroom::default();
        measurements.map(|(free, borrowed)| {
            headroom.free = Some(free << 20);
            headroom.judge(size << 20, borrowed << 20, &Config::default());
            headroom.is_short
        })
    }

    #[test]
    fn a_large_store_needs_room_for_one_compaction_and_a_little_more_to_resume() {
        assert_eq!(judged(9_000, [(144, 0), (143, 0), (161, 0), (162, 0)]), [false, true, true, false]);
    }

    #[test]
    fn a_small_store_needs_only_its_own_size() {
        assert_eq!(judged(10, [(10, 0), (9, 0)]), [false, true]);
    }

    #[test]
    fn a_running_job_may_borrow_most_of_the_headroom() {
        assert_eq!(judged(9_000, [(44, 100), (36, 500), (35, 500)]), [false, false, true]);
    }
}
