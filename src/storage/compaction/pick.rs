//! Chooses the next compaction. The choice is a pure function of the levels.
//!
//! The engine uses leveled compaction. Target level sizes are computed from the last level upwards. (RocksDB calls this
//! "dynamic level bytes".) The last level holds almost all of the data. The target size of each level above it is a
//! tenth of the size of the level below, so obsolete entries take up at most about a ninth of the space, however much
//! data there is. A level whose target size would be smaller than a tenth of a full level 0 stays empty.
//!
//! If a level is too large, one of its tables is compacted into the next level. The engine chooses the table with the
//! least overlap, because overlapping data has to be rewritten. A table with no overlap is moved without being
//! rewritten. Deletes can also trigger a compaction: a table with many deletes slows down scans, and the data shadowed
//! by old deletes still occupies disk space. Tables with many deletes or with old ones therefore move down until the
//! deletes can be dropped (Sarkar et al., "Lethe", SIGMOD 2020). A [reclamation](crate::storage::reclaim) moves
//! all older tables down.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::mix;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::storage::config::Config;
use crate::storage::levels::{LAST_LEVEL, LEVELS, Levels};
use crate::storage::table::TableMeta;

/// A table counts as delete-heavy if neither it nor the data below it has more than this many entries per delete.
const DENSE: u64 = 10;
/// The most tables of a level that compete for a compaction. The node waits while they are compared.
const CANDIDATES_MAX: usize = 256;
/// A new table may overlap this many full tables of the next level. Otherwise, a small table of deletes could span all
/// keys, and its compaction would need as much free space as the whole level.
pub const OVERLAP_MAX: u64 = 16;
/// The maximum number of entries in a merge within level 0. The result is a single table, whose filter must stay small
/// enough for the cache.
const MERGED_ENTRIES_MAX: u64 = 4 << 20;

/// A compaction: the tables to merge and their target level.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Choice {
    /// The newer tables, sorted newest first if they come from level 0, and by key otherwise.
    pub upper: Vec<Arc<TableMeta>>,
    /// The target level's tables that overlap `upper`, sorted by key.
    pub lower: Vec<Arc<TableMeta>>,
    pub from: u8,
    pub into: u8,
    /// Whether deletes can be dropped because the levels below the target contain no entries for them to shadow.
    pub is_last: bool,
}

impl Choice {
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableMeta>> {
        self.upper.iter().chain(&self.lower)
    }

    /// Returns whether the tables can be moved unchanged, which is the case if there is nothing to merge or drop.
    pub fn is_move(&self) -> bool {
        let mut by_key: Vec<_> = self.upper.iter().collect();
        by_key.order_by(|a, b| a.first.cmp(&b.first));
        let disjoint = by_key.windows(2).all(|pair| pair[0].last < pair[1].first);
        let has_deletes = self.upper.iter().any(|table| table.deletes > 0);
        self.from < self.into && disjoint && self.lower.is_empty() && !(self.is_last && has_deletes)
    }
}

/// The base level (into which level 0 is compacted) and each level's target size in bytes.
struct Shape {
    targets: [u64; LEVELS],
    base: u8,
}

/// Returns the shape of the levels. The base level should be no larger than a full level 0, because each compaction of
/// level 0 may rewrite the whole base level.
fn shape(levels: &Levels, config: &Config) -> Shape {
    let smallest = config.memtable_bytes.saturating_mul(u64::from(config.level0_tables));
    let mut bytes = (1..=LAST_LEVEL).map(|level| levels.bytes(level)).max().unwrap_or(0);
    // Levels above the base have a target of zero, so that they are emptied. The last level needs no target.
    let mut targets = [0; LEVELS];
    let mut base = LAST_LEVEL;
    while bytes > smallest && base > 1 {
        base -= 1;
        bytes /= config.level_fanout;
        targets[usize::from(base)] = bytes;
    }
    let highest = (1..base).find(|level| !levels.level(*level).is_empty());
    Shape { targets, base: highest.unwrap_or(base) }
}

/// Returns the levels that are due for compaction, most urgent first. Each level has a score: its size relative to its
/// target size, in thousandths.
fn scores(levels: &Levels, config: &Config, shape: &Shape) -> Vec<(u64, u8)> {
    let level0 = levels.level(0).len() as u64 * 1000 / u64::from(config.level0_tables);
    let deeper = (1..LAST_LEVEL).map(|level| {
        let (bytes, target) = (levels.bytes(level), shape.targets[usize::from(level)]);
        let score = if bytes == 0 { 0 } else { bytes.saturating_mul(1000) / target.max(1) };
        // A level that is exactly at its target size is not due for compaction.
        (score.saturating_sub(1), level)
    });
    let mut scores: Vec<(u64, u8)> = core::iter::once((level0, 0)).chain(deeper).collect();
    scores.retain(|score| score.0 >= 1000);
    scores.order_by_key(|(score, level)| (core::cmp::Reverse(*score), *level));
    scores
}

/// Returns the most urgent compaction, if any is due.
///
/// A table in `damaged` cannot be merged. Newer tables must not move below a damaged table, because its old values
/// would then shadow newer ones. A table can therefore leave level 0 only if it is older than all damaged tables in
/// that level. In addition, no table moves to a level where it would overlap a damaged table. All other compactions
/// continue, and tables that cannot leave level 0 are merged with each other. As a result, writes do not stall, and
/// reads do not have to search a growing number of tables.
pub fn pick(levels: &Levels, config: &Config, damaged: &SortedSet<u64>) -> Option<Choice> {
    let shape = shape(levels, config);
    let due = scores(levels, config, &shape);
    let of_size = due.into_iter().find_map(|(_, level)| match level {
        0 => from_level0(levels, config.level0_tables, shape.base, damaged)
            .or_else(|| within_level0(levels.level(0), config, damaged)),
        level => least_overlap(levels, level, damaged, |_| true),
    });
    of_size.or_else(|| of_deletes(levels, config, damaged))
}

/// Returns a compaction that moves many or old deletes down. Scattered deletes overlap the whole store, so both
/// thresholds grow with the data that would be rewritten.
fn of_deletes(levels: &Levels, config: &Config, damaged: &SortedSet<u64>) -> Option<Choice> {
    let (newest, age) = (levels.newest(), config.delete_age.max(entries(levels.tables())));
    (1..LAST_LEVEL).find_map(|level| {
        let is_dense = |table: &TableMeta| {
            let below =
                (level + 1..=LAST_LEVEL).flat_map(|it| levels.overlapping(it, &table.first, &table.last));
            let worth = table.deletes.saturating_mul(DENSE);
            worth >= table.entries && worth >= entries(below)
        };
        let is_old = |table: &TableMeta| newest.saturating_sub(table.newest) >= age;
        least_overlap(levels, level, damaged, |table| table.deletes > 0 && (is_old(table) || is_dense(table)))
    })
}

fn entries<'a>(tables: impl Iterator<Item = &'a Arc<TableMeta>>) -> u64 {
    tables.fold(0, |sum, table| sum.saturating_add(table.entries))
}

/// Returns the next compaction that moves a table towards the last level, among the tables with no write after `until`.
pub fn sink(levels: &Levels, config: &Config, until: u64, damaged: &SortedSet<u64>) -> Option<Choice> {
    let is_old = |table: &TableMeta| table.newest <= until;
    let level0 = from_level0(levels, 1, shape(levels, config).base, damaged);
    level0
        .filter(|choice| choice.upper.iter().any(|table| is_old(table)))
        .or_else(|| (1..LAST_LEVEL).find_map(|level| least_overlap(levels, level, damaged, is_old)))
}

/// Returns a substitute for a compaction of level 0 that fits in the [headroom](crate::storage::headroom). After a
/// burst of writes, level 0 and the base level may both be several times too large to be merged at once. The deeper
/// levels therefore go first, and level 0 follows a few tables at a time.
pub fn frugal(levels: &Levels, config: &Config, choice: &Choice, damaged: &SortedSet<u64>) -> Option<Choice> {
    if choice.from > 0 || choice.into == 0 {
        return None;
    }
    let mut deeper =
        scores(levels, config, &shape(levels, config)).into_iter().filter(|&(_, level)| level > 0);
    deeper.find_map(|(_, level)| least_overlap(levels, level, damaged, |_| true)).or_else(|| {
        let oldest = choice.upper.rchunks(config.level0_tables as usize).next()?;
        choose(levels, oldest.to_vec(), 0, choice.into, damaged)
    })
}

/// Returns the keys before which a compaction must start a new table (see [`OVERLAP_MAX`]).
pub fn cuts(levels: &Levels, config: &Config, choice: &Choice) -> Vec<Bytes> {
    let first = choice.tables().map(|table| &table.first).min();
    let last = choice.tables().map(|table| &table.last).max();
    let Some((first, last)) = first.zip(last).filter(|_| choice.from < choice.into) else {
        return Vec::new();
    };
    let (mut cuts, mut bytes) = (Vec::new(), 0);
    for table in levels.overlapping(choice.into + 1, first, last) {
        if bytes >= config.table_bytes.saturating_mul(OVERLAP_MAX) {
            cuts.push(table.first.clone());
            bytes = 0;
        }
        bytes += table.size();
    }
    cuts
}

/// Returns the compaction that rewrites one table within its level, or `None` if the table is gone or damaged.
pub fn in_place(levels: &Levels, number: u64, damaged: &SortedSet<u64>) -> Option<Choice> {
    let (level, table) = levels.find(number).filter(|_| !damaged.contains(&number))?;
    Some(Choice { upper: alloc::vec![table], lower: Vec::new(), from: level, into: level, is_last: false })
}

fn from_level0(levels: &Levels, least: u32, base: u8, damaged: &SortedSet<u64>) -> Option<Choice> {
    let level0 = levels.level(0);
    let sound = level0.iter().rposition(|table| damaged.contains(&table.number)).map_or(0, |at| at + 1);
    let upper = level0.get(sound..).filter(|tables| tables.len() >= least as usize)?;
    choose(levels, upper.to_vec(), 0, base, damaged)
}

/// Returns the compaction that merges the newest tables of level 0 into one table in the same level. An older table is
/// included only if it is not much larger than the newer tables combined, which limits how often an entry is rewritten.
fn within_level0(
    newest_first: &[Arc<TableMeta>],
    config: &Config,
    damaged: &SortedSet<u64>,
) -> Option<Choice> {
    let (mut upper, mut bytes, mut entries) = (Vec::new(), 0u64, 0u64);
    for table in newest_first.iter().take_while(|table| !damaged.contains(&table.number)) {
        entries = entries.saturating_add(table.entries);
        if bytes > 0 && table.size() > bytes.saturating_mul(2) || entries > MERGED_ENTRIES_MAX {
            break;
        }
        bytes = bytes.saturating_add(table.size());
        upper.push(table.clone());
    }
    // At least two tables are needed, because merging a single table would change nothing.
    let is_due = upper.len() >= (config.level0_tables as usize).max(2);
    is_due.then(|| Choice { upper, lower: Vec::new(), from: 0, into: 0, is_last: false })
}

/// Returns a compaction of whichever table in `level` requires the least rewriting relative to its size.
fn least_overlap(
    levels: &Levels,
    level: u8,
    damaged: &SortedSet<u64>,
    wanted: impl Fn(&TableMeta) -> bool,
) -> Option<Choice> {
    let all = levels.level(level);
    // The candidates of a large level start at a different place whenever the level has changed.
    let start = if all.len() > CANDIDATES_MAX { mix(levels.bytes(level), 0) % all.len() as u64 } else { 0 };
    let (front, back) = all.split_at(start as usize);
    let tables = back.iter().chain(front).filter(|table| !damaged.contains(&table.number) && wanted(table));
    let choices =
        tables.filter_map(|table| choose(levels, alloc::vec![table.clone()], level, level + 1, damaged));
    choices.take(CANDIDATES_MAX).min_by_key(|choice| {
        let bytes = |tables: &[Arc<TableMeta>]| tables.iter().map(|table| table.size()).sum::<u64>();
        bytes(&choice.lower).saturating_mul(1000) / bytes(&choice.upper).max(1)
    })
}

/// Returns a compaction of the tables in `upper` into level `into`, or `None` if they overlap a damaged table in that
/// level.
fn choose(
    levels: &Levels,
    upper: Vec<Arc<TableMeta>>,
    from: u8,
    into: u8,
    damaged: &SortedSet<u64>,
) -> Option<Choice> {
    assert!(from < into && into <= LAST_LEVEL, "tables must move to a deeper level");
    let first: &Bytes = upper.iter().map(|table| &table.first).min()?;
    let last: &Bytes = upper.iter().map(|table| &table.last).max()?;
    let lower = levels.overlapping(into, first, last).to_vec();
    if lower.iter().any(|table| damaged.contains(&table.number)) {
        return None;
    }
    // The merge drops the deletes of `lower` as well, whose keys may lie beyond those of `upper`.
    let first = lower.first().map_or(first, |table| first.min(&table.first));
    let last = lower.last().map_or(last, |table| last.max(&table.last));
    let is_last = (into + 1..=LAST_LEVEL).all(|level| levels.overlapping(level, first, last).is_empty());
    Some(Choice { upper, lower, from, into, is_last })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::levels::tests::{levels, table};

    fn config(level0_tables: u32) -> Config {
        Config { level0_tables, memtable_bytes: 1050, ..Config::default() }
    }

    fn numbers(choice: Option<Choice>) -> Option<(u8, Vec<u64>, u8, Vec<u64>)> {
        let numbers = |tables: &[Arc<TableMeta>]| tables.iter().map(|table| table.number).collect();
        choice.map(|choice| (choice.from, numbers(&choice.upper), choice.into, numbers(&choice.lower)))
    }

    fn example() -> Levels {
        levels(&[
            (0, table(5, "d", "f")),
            (0, table(6, "g", "k")),
            (0, table(7, "e", "h")),
            (6, table(1, "a", "c")),
            (6, table(2, "d", "e")),
            (6, table(3, "k", "m")),
            (6, table(4, "n", "z")),
        ])
    }

    #[test]
    fn no_compaction_is_picked_below_the_threshold() {
        assert_eq!(pick(&example(), &config(4), &SortedSet::new()), None);
    }

    #[test]
    fn all_level_0_tables_are_picked_along_with_overlapping_tables() {
        // The last level contains 4200 bytes, more than a full level 0 (3 * 1050), so level 0 is compacted into the
        // second-to-last level.
        let choice = pick(&example(), &config(3), &SortedSet::new());
        assert_eq!(numbers(choice), Some((0, alloc::vec![7, 6, 5], 5, alloc::vec![])));
        let large = Config { memtable_bytes: 4200, ..config(3) };
        let choice = pick(&example(), &large, &SortedSet::new()).expect("level 0 is full");
        assert!(choice.is_last && !choice.is_move());
        assert_eq!(numbers(Some(choice)), Some((0, alloc::vec![7, 6, 5], 6, alloc::vec![2, 3])));
    }

    #[test]
    fn a_frugal_compaction_drains_the_deeper_levels_and_then_takes_the_oldest_tables() {
        let frugal = |levels: &Levels| {
            let (config, none) = (Config { memtable_bytes: 4200, ..config(2) }, SortedSet::new());
            numbers(frugal(levels, &config, &sink(levels, &config, u64::MAX, &none)?, &none))
        };
        assert_eq!(frugal(&example()), Some((0, alloc::vec![6, 5], 6, alloc::vec![2, 3])));
        let swollen = levels(&[(0, table(3, "a", "z")), (5, table(2, "a", "z")), (6, table(1, "a", "z"))]);
        assert_eq!(frugal(&swollen), Some((5, alloc::vec![2], 6, alloc::vec![1])));
    }

    #[test]
    fn no_table_moves_below_a_damaged_one() {
        let pick = |trigger, damaged: &[u64]| {
            let config = Config { memtable_bytes: 4200, ..config(trigger) };
            numbers(pick(&example(), &config, &damaged.iter().copied().collect()))
        };
        assert_eq!(pick(1, &[6]), Some((0, alloc::vec![5], 6, alloc::vec![2])));
        assert_eq!(pick(2, &[6]), None);
        assert!(pick(3, &[4]).is_some());
    }

    #[test]
    fn a_merge_within_level_0_never_produces_a_huge_table() {
        let large = |number| (0, TableMeta { entries: MERGED_ENTRIES_MAX / 2, ..table(number, "a", "z") });
        let levels = levels(&[large(7), large(6), large(5), (6, table(3, "a", "z"))]);
        let merged = pick(&levels, &Config { memtable_bytes: 4200, ..config(2) }, &SortedSet::from([3]));
        assert_eq!(numbers(merged), Some((0, alloc::vec![7, 6], 0, alloc::vec![])));
    }

    #[test]
    fn tables_that_cannot_leave_level_0_are_merged_with_each_other() {
        let pick = |trigger, damaged: &[u64]| {
            let config = Config { memtable_bytes: 4200, ..config(trigger) };
            numbers(pick(&example(), &config, &damaged.iter().copied().collect()))
        };
        assert_eq!(pick(3, &[3]), Some((0, alloc::vec![7, 6, 5], 0, alloc::vec![])));
        assert_eq!(pick(1, &[5]), Some((0, alloc::vec![7, 6], 0, alloc::vec![])));
        assert_eq!(pick(1, &[2, 6]), None, "table 7 should not be merged on its own");
        let mut large = table(4, "a", "z");
        large.footer.offset = 9_000;
        let tiered = levels(&[
            (0, table(7, "d", "f")),
            (0, table(6, "g", "k")),
            (0, table(5, "e", "h")),
            (0, large),
            (6, table(3, "a", "z")),
        ]);
        let merged = super::pick(&tiered, &config(3), &SortedSet::from([3]));
        assert_eq!(
            numbers(merged),
            Some((0, alloc::vec![7, 6, 5], 0, alloc::vec![])),
            "table 4 should be too large to merge"
        );
    }

    #[test]
    fn the_table_with_the_least_overlap_is_picked_from_an_oversized_level() {
        let mut tables =
            alloc::vec![(5, table(11, "a", "f")), (5, table(12, "g", "h")), (5, table(13, "k", "q")),];
        // The last level contains 21 tables of 1050 bytes, so the target size of the second-to-last level is 2205
        // bytes.
        let names = "abcdefghijklmnopqrstuvw".chars().filter(|name| *name != 'g' && *name != 'w');
        for (number, name) in (20..).zip(names) {
            let key = alloc::string::String::from(name);
            tables.push((6, table(number, &key, &key)));
        }
        let choice = pick(&levels(&tables), &config(4), &SortedSet::new());
        assert_eq!(numbers(choice), Some((5, alloc::vec![12], 6, alloc::vec![26])));
        tables.remove(0);
        assert_eq!(
            pick(&levels(&tables), &config(4), &SortedSet::new()),
            None,
            "a level of 2100 bytes should be below its target size"
        );
    }

    #[test]
    fn non_overlapping_tables_are_moved_without_a_merge() {
        let sequential = levels(&[(0, table(3, "e", "f")), (0, table(2, "c", "d")), (6, table(1, "a", "b"))]);
        let choice = pick(&sequential, &config(2), &SortedSet::new()).expect("level 0 is full");
        assert!(choice.is_move());
        let overlapping = levels(&[(0, table(3, "e", "f")), (0, table(2, "c", "e"))]);
        assert!(!pick(&overlapping, &config(2), &SortedSet::new()).expect("level 0 is full").is_move());
        let deletes = TableMeta { deletes: 1, ..table(3, "e", "f") };
        let deleting = levels(&[(0, deletes), (0, table(2, "c", "d"))]);
        assert!(!pick(&deleting, &config(2), &SortedSet::new()).expect("level 0 is full").is_move());
    }

    #[test]
    fn a_table_with_many_or_old_deletes_moves_down_even_from_a_small_level() {
        let old = Config::default().delete_age;
        let deleting = |deletes, newest| TableMeta { deletes, newest, ..table(1, "a", "c") };
        let picked = |upper: TableMeta, newest| {
            let below = TableMeta { newest, ..table(2, "b", "d") };
            let many = (10..60).map(|n| (6, table(n, &alloc::format!("x{n}"), &alloc::format!("x{n}"))));
            let tables: Vec<_> = [(5, upper), (6, below)].into_iter().chain(many).collect();
            numbers(pick(&levels(&tables), &config(4), &SortedSet::new()))
        };
        let sinks = Some((5, alloc::vec![1], 6, alloc::vec![2]));
        assert_eq!(picked(TableMeta { entries: 11, ..deleting(1, 100) }, 100), None);
        assert_eq!(picked(TableMeta { entries: 10, ..deleting(1, 100) }, 100), sinks);
        assert_eq!(picked(TableMeta { entries: 11, ..deleting(1, 100) }, 99 + old), None);
        assert_eq!(picked(TableMeta { entries: 11, ..deleting(1, 100) }, 100 + old), sinks);
        assert_eq!(picked(TableMeta { entries: 11, ..deleting(0, 100) }, 100 + old), None);
    }

    #[test]
    fn deletes_are_kept_while_any_merged_table_may_shadow_an_older_value() {
        let is_last = |first, last| {
            let levels =
                levels(&[(4, table(3, "m", "n")), (5, table(2, "c", "w")), (6, table(1, first, last))]);
            choose(&levels, levels.level(4).to_vec(), 4, 5, &SortedSet::new())
                .expect("nothing is damaged")
                .is_last
        };
        assert_eq!([is_last("a", "b"), is_last("a", "c"), is_last("w", "z")], [true, false, false]);
    }

    #[test]
    fn a_reclamation_moves_only_old_tables() {
        let sunk = |levels: &Levels, until| numbers(sink(levels, &config(9), until, &SortedSet::new()));
        assert_eq!(sunk(&example(), 4), None);
        assert_eq!(sunk(&example(), 5), Some((0, alloc::vec![7, 6, 5], 6, alloc::vec![2, 3])));
        let deeper = levels(&[(5, table(3, "a", "c")), (6, table(1, "b", "d"))]);
        assert_eq!(
            (sunk(&deeper, 2), sunk(&deeper, 3)),
            (None, Some((5, alloc::vec![3], 6, alloc::vec![1])))
        );
    }

    #[test]
    fn a_new_table_overlaps_only_a_part_of_the_next_level() {
        let last = (10..50).map(|n| (6, table(n, &alloc::format!("x{n}"), &alloc::format!("x{n}"))));
        let levels = levels(&last.chain([(0, table(99, "a", "z"))]).collect::<Vec<_>>());
        let config = Config { table_bytes: 1050, memtable_bytes: 9_000, ..config(1) };
        let choice = pick(&levels, &config, &SortedSet::new()).expect("level 0 is full");
        assert_eq!(
            (choice.into, cuts(&levels, &config, &choice)),
            (5, ["x26", "x42"].map(Bytes::from).into())
        );
    }

    #[test]
    fn levels_above_the_base_are_emptied() {
        let shrunk = levels(&[(2, table(1, "a", "c")), (6, table(2, "x", "z"))]);
        let choice = pick(&shrunk, &config(4), &SortedSet::new()).expect("level 2 is above the base");
        assert!(choice.is_move());
        assert_eq!(numbers(Some(choice)), Some((2, alloc::vec![1], 3, alloc::vec![])));
    }

    #[test]
    fn the_only_suitable_table_of_a_large_level_is_found() {
        let all = (1_000..2_000).map(|n| (5, table(n, &alloc::format!("{n}"), &alloc::format!("{n}"))));
        let levels = levels(&all.collect::<Vec<_>>());
        for number in [1_000, 1_500, 1_999] {
            assert!(least_overlap(&levels, 5, &SortedSet::new(), |table| table.number == number).is_some());
        }
    }
}
