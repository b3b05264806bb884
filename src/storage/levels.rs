//! The set of live tables, by level. Only durable manifest edits change this set.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::sorted::{OrderBy, SortedSet};
use crate::storage::key::compare;
use crate::storage::limits::TABLE_MAX;
use crate::storage::table::TableMeta;

/// The number of levels. Level 0 receives flushed memtables. With a fanout of 10, the other six levels have room for a
/// million memtables.
pub const LEVELS: usize = 7;
/// The last level. A delete in this level has no older values to shadow.
pub const LAST_LEVEL: u8 = LEVELS as u8 - 1;
const ADDED_TWICE: &str = "a table is added twice";

/// An atomic change to the set of live tables and logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ManifestEdit {
    /// The added tables, each with its level.
    pub added: Vec<(u8, TableMeta)>,
    /// The file numbers of the removed tables.
    pub removed: Vec<u64>,
    /// The file number of the oldest log that is still needed.
    pub log_floor: u64,
    /// The position up to which all writes have been flushed to tables.
    pub flushed: u64,
    /// A number greater than any file number in use.
    pub next_file: u64,
    /// The damaged blocks found since the last edit, each as a table number and a block offset.
    pub damaged: Vec<(u64, u64)>,
}

/// The tables in each level. In level 0, key ranges may overlap, and the newest table comes first. In the other levels,
/// tables are sorted by key and do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Levels {
    /// The table list of each level, shared with scans and engine clones.
    levels: [Arc<[Arc<TableMeta>]>; LEVELS],
    /// The size of each level. A large store has too many tables to add them up on demand.
    bytes: [u64; LEVELS],
}

impl Levels {
    pub fn level(&self, level: u8) -> &[Arc<TableMeta>] {
        self.levels.get(usize::from(level)).map_or(&[], |tables| tables)
    }

    /// Returns the table with this file number, along with its level.
    pub fn find(&self, number: u64) -> Option<(u8, Arc<TableMeta>)> {
        self.iter().find_map(|(level, tables)| {
            Some((level, tables.iter().find(|table| table.number == number)?.clone()))
        })
    }

    /// Returns each level with its tables.
    pub fn iter(&self) -> impl Iterator<Item = (u8, &[Arc<TableMeta>])> {
        (0..).zip(self.levels.iter().map(|tables| &**tables))
    }

    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableMeta>> {
        self.levels.iter().flat_map(|tables| tables.iter())
    }

    /// Returns the sorted runs, newest first: one for each table in level 0 and one for each non-empty deeper level.
    pub fn runs(&self) -> impl Iterator<Item = Arc<[Arc<TableMeta>]>> {
        let level0 = self.level(0).iter().map(|table| Arc::from([table.clone()]));
        level0.chain(self.levels.iter().skip(1).filter(|tables| !tables.is_empty()).cloned())
    }

    /// Returns the tables of `level` whose key ranges overlap `first..=last`, sorted by key. Panics if `level` is 0.
    pub fn overlapping(&self, level: u8, first: &[u8], last: &[u8]) -> &[Arc<TableMeta>] {
        assert!(level > 0, "level 0 is not sorted by key");
        let tables = self.level(level);
        let from = tables.partition_point(|table| *table.last < *first);
        let count = tables.iter().skip(from).take_while(|table| *table.first <= *last).count();
        tables.get(from..from + count).unwrap_or(&[])
    }

    /// Returns the tables to search for `key`, newest first.
    pub fn candidates<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Arc<TableMeta>> {
        let level0 = self.level(0).iter().filter(move |table| table.overlaps(key, key));
        level0.chain(self.levels.iter().skip(1).filter_map(move |tables| {
            let at = tables.partition_point(|table| compare(&table.last, key).is_lt());
            tables.get(at).filter(|table| compare(&table.first, key).is_le())
        }))
    }

    /// Returns the size of a level, in bytes.
    pub fn bytes(&self, level: u8) -> u64 {
        self.bytes.get(usize::from(level)).copied().unwrap_or(0)
    }

    /// Returns the position of the newest write that any table may contain.
    pub fn newest(&self) -> u64 {
        self.tables().map(|table| table.newest).max().unwrap_or(0)
    }

    /// Returns the levels that result from applying `edit`, or the reason why `edit` is invalid. Edits made by the
    /// engine are always valid; edits read from disk may not be.
    pub fn apply(&self, edit: &ManifestEdit) -> Result<Levels, &'static str> {
        let removed: SortedSet<u64> = edit.removed.iter().copied().collect();
        let (mut added, mut numbers) = ([const { Vec::new() }; LEVELS], SortedSet::new());
        for (level, table) in &edit.added {
            check(table)?;
            added
                .get_mut(usize::from(*level))
                .ok_or("a table has an invalid level")?
                .push(Arc::new(table.clone()));
            if !numbers.insert(table.number) {
                return Err(ADDED_TWICE);
            }
        }
        let (mut next, mut found) = (self.clone(), 0);
        for ((level, tables), added) in self.iter().zip(added) {
            let (mut kept, mut bytes) = (Vec::with_capacity(tables.len()), 0u64);
            for table in tables.iter().filter(|table| !removed.contains(&table.number)) {
                if numbers.contains(&table.number) {
                    return Err(ADDED_TWICE);
                }
                kept.push(table);
                bytes = bytes.saturating_add(table.size());
            }
            found += tables.len() - kept.len();
            if kept.len() < tables.len() || !added.is_empty() {
                next.bytes[usize::from(level)] =
                    added.iter().fold(bytes, |sum, table| sum.saturating_add(table.size()));
                let tables =
                    if level == 0 { merge_by_age(&kept, added) } else { merge_by_key(&kept, added)? };
                next.levels[usize::from(level)] = tables.into();
            }
        }
        if found == edit.removed.len() {
            Ok(next)
        } else {
            Err("an edit removes a table that does not exist")
        }
    }
}

fn check(table: &TableMeta) -> Result<(), &'static str> {
    if table.first > table.last {
        Err("a table's first key is greater than its last key")
    } else if table.deletes > table.entries {
        Err("a table has more deletes than entries")
    } else if table.size() > TABLE_MAX {
        Err("a table is impossibly large")
    } else {
        Ok(())
    }
}

fn merge_by_age(kept: &[&Arc<TableMeta>], mut newest_first: Vec<Arc<TableMeta>>) -> Vec<Arc<TableMeta>> {
    newest_first.extend(kept.iter().copied().cloned());
    newest_first.order_by_key(|table| core::cmp::Reverse((table.newest, table.number)));
    newest_first
}

/// Inserts tables into a sorted level. The node waits for this, so it compares only the keys near the new tables.
fn merge_by_key(
    mut kept: &[&Arc<TableMeta>],
    mut added: Vec<Arc<TableMeta>>,
) -> Result<Vec<Arc<TableMeta>>, &'static str> {
    added.order_by(|a, b| a.first.cmp(&b.first));
    let mut merged = Vec::with_capacity(kept.len() + added.len());
    for table in added {
        let (before, after) = kept.split_at(kept.partition_point(|other| other.first < table.first));
        merged.extend(before.iter().copied().cloned());
        if merged.last().is_some_and(|before| before.last >= table.first)
            || after.first().is_some_and(|after| table.last >= after.first)
        {
            return Err("tables in the same level overlap");
        }
        merged.push(table);
        kept = after;
    }
    merged.extend(kept.iter().copied().cloned());
    Ok(merged)
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::storage::table::Handle;

    pub fn table(number: u64, first: &str, last: &str) -> TableMeta {
        TableMeta {
            number,
            footer: Handle { offset: 1000, len: 50, checksum: 0 },
            first: Bytes::from(first),
            last: Bytes::from(last),
            newest: number,
            entries: 10,
            deletes: 0,
        }
    }

    pub fn levels(tables: &[(u8, TableMeta)]) -> Levels {
        let edit = ManifestEdit { added: tables.to_vec(), ..ManifestEdit::default() };
        Levels::default().apply(&edit).expect("the test levels are valid")
    }

    #[test]
    fn level_0_is_sorted_by_age_and_the_other_levels_by_key() {
        let levels = levels(&[
            (0, table(1, "a", "z")),
            (0, table(3, "a", "z")),
            (1, table(9, "m", "p")),
            (1, table(8, "q", "r")),
            (1, table(7, "a", "c")),
        ]);
        let numbers = |level| levels.level(level).iter().map(|table| table.number).collect::<Vec<_>>();
        assert_eq!(numbers(0), [3, 1]);
        assert_eq!(numbers(1), [7, 9, 8]);
        assert!(levels.level(2).is_empty() && levels.level(LEVELS as u8).is_empty());
        let found = |first: &str, last: &str| {
            let found = levels.overlapping(1, first.as_bytes(), last.as_bytes());
            found.iter().map(|table| table.number).collect::<Vec<_>>()
        };
        assert_eq!(found("c", "m"), [7, 9]);
        assert_eq!(found("d", "l"), [0u64; 0]);
        assert_eq!(found("p", "z"), [9, 8]);
        let candidates = levels.candidates(b"b").map(|table| table.number).collect::<Vec<_>>();
        assert_eq!(candidates, [3, 1, 7]);
    }

    #[test]
    fn an_invalid_edit_is_rejected() {
        let levels = levels(&[(0, table(1, "a", "z")), (1, table(2, "c", "f"))]);
        let add =
            |level, table| ManifestEdit { added: alloc::vec![(level, table)], ..ManifestEdit::default() };
        assert!(levels.apply(&ManifestEdit { removed: alloc::vec![3], ..ManifestEdit::default() }).is_err());
        assert!(
            levels.apply(&ManifestEdit { removed: alloc::vec![1, 1], ..ManifestEdit::default() }).is_err()
        );
        assert!(levels.apply(&add(0, table(2, "a", "b"))).is_err());
        assert!(levels.apply(&add(LEVELS as u8, table(3, "a", "b"))).is_err());
        assert!(levels.apply(&add(0, table(3, "b", "a"))).is_err());
        assert!(levels.apply(&add(1, table(3, "f", "g"))).is_err());
        let footer = Handle { offset: u64::MAX, len: 50, checksum: 0 };
        assert!(levels.apply(&add(0, TableMeta { footer, ..table(3, "a", "b") })).is_err());
        assert!(levels.apply(&add(1, table(3, "g", "h"))).is_ok());
        let swap = ManifestEdit { removed: alloc::vec![2], ..add(1, table(3, "a", "z")) };
        assert_eq!(levels.apply(&swap).map(|next| next.bytes), Ok([1050, 1050, 0, 0, 0, 0, 0]));
        assert!(levels.apply(&add(1, table(3, "a", "c"))).is_err());
    }
}
