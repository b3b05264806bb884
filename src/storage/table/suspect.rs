//! [`Suspect`]: a damaged table and the keys whose state is unknown because of the damage.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::storage::cache::BlockId;
use crate::storage::table::pages::Pages;
use crate::storage::table::{KeyRange, TableMeta, filter, reader};

/// A damaged table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Suspect {
    /// The table's file number.
    pub table: u64,
    /// The keys whose state is unknown, as sorted, non-overlapping ranges. The bounds are storage keys, so they include
    /// the prefix that the node adds.
    pub ranges: Vec<KeyRange>,
    /// The offsets of the damaged blocks, in bytes. The table may also have undetected damage.
    places: Vec<u64>,
    /// The table's filter. A repair must use the same one to choose the keys that it fetches and those that it drops.
    filter: Bytes,
}

impl Suspect {
    /// Creates a suspect for a table with damaged blocks at the given offsets.
    pub(in crate::storage) fn new(table: &TableMeta, places: Vec<u64>, pages: &mut Pages) -> Suspect {
        Suspect {
            table: table.number,
            ranges: unknown(table, &places, pages),
            places,
            filter: pages.filter_of(table),
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.ranges.iter().any(|range| range.contains(key))
    }

    /// Returns whether the table may have had an entry for `key`. One block of a small table can span most of a large
    /// store, so the ranges alone may include far more keys than the damage affects.
    pub fn may_have_had(&self, key: &[u8]) -> bool {
        filter::may_contain(&self.filter, filter::hash(key))
    }

    /// Returns whether the damage may hide an entry for `key`.
    pub fn affects(&self, key: &[u8]) -> bool {
        self.contains(key) && self.may_have_had(key)
    }

    /// Returns the IDs of the damaged blocks.
    pub(in crate::storage) fn places(&self) -> impl Iterator<Item = BlockId> {
        self.places.iter().map(|offset| (self.table, *offset))
    }
}

/// Returns the key ranges of the damaged blocks, or the table's entire range if its footer or index is damaged.
fn unknown(table: &TableMeta, places: &[u64], pages: &mut Pages) -> Vec<KeyRange> {
    let all = || alloc::vec![KeyRange { first: table.first.clone(), last: table.last.clone() }];
    let Ok(blocks) = reader::blocks(table, pages) else { return all() };
    let hit: Vec<KeyRange> = blocks
        .into_iter()
        .filter(|block| places.contains(&block.handle.offset))
        .map(|block| block.keys)
        .collect();
    if hit.len() == places.len() { hit } else { all() }
}
