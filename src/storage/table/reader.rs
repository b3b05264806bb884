//! Table reads: point lookups and iteration.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{self, Malformed};
use crate::storage::cache::BlockId;
use crate::storage::error::ReadError;
use crate::storage::record::Record;
use crate::storage::table::block::{Block, BlockCursor};
use crate::storage::table::pages::Pages;
use crate::storage::table::{Footer, Handle, KeyRange, TableMeta};

/// Looks up `key` and passes its value to `take`. Returns `None` if the table has no entry for the key, and
/// `Some(None)` if the entry is a delete. `hash` is the key's [hash](super::filter::hash).
pub fn find<T>(
    table: &TableMeta,
    key: &[u8],
    hash: u64,
    take: impl FnOnce(&[u8]) -> T,
    pages: &mut Pages,
) -> Result<Option<Option<T>>, ReadError> {
    if !pages.may_contain(table, hash)? {
        return Ok(None);
    }
    let index = pages.footer(table)?.index;
    let bad_index = damaged(table, index);
    let handle = pages.look(table.file(), index, |bytes| {
        let found = Block::new(bytes)?.find(key)?;
        found.map(|found| codec::decode::<Handle>(found.value.ok_or(Malformed)?)).transpose()
    })?;
    let Some(handle) = handle.map_err(|Malformed| bad_index)? else { return Ok(None) };
    pages.look(table.file(), handle, |bytes| {
        let found = Block::new(bytes).and_then(|block| block.find(key));
        // The index contains the last key of each block, so the block has an entry at or after the key.
        let found = found.map_err(|Malformed| damaged(table, handle))?.ok_or(bad_index)?;
        Ok(found.is_exact.then(|| found.value.map(take)))
    })?
}

fn damaged(table: &TableMeta, part: Handle) -> ReadError {
    ReadError { file: table.file(), offset: part.offset }
}

/// Verifies a table's filter.
pub fn check_filter(table: &TableMeta, pages: &mut Pages) -> Result<(), ReadError> {
    let footer = pages.footer(table)?;
    pages.fetch(table.file(), footer.filter).map(drop)
}

/// A data block and the key range it covers.
#[derive(Clone, Debug, Hash)]
pub struct BlockSpan {
    pub handle: Handle,
    pub keys: KeyRange,
}

/// Returns a table's data blocks, sorted by key.
pub fn blocks(table: &TableMeta, pages: &mut Pages) -> Result<Vec<BlockSpan>, ReadError> {
    let footer = pages.footer(table)?;
    let bad_index = damaged(table, footer.index);
    let bytes = pages.fetch(table.file(), footer.index)?;
    let mut index = BlockCursor::new(bytes).map_err(|Malformed| bad_index)?;
    let mut first = table.first.clone();
    let mut spans = Vec::new();
    loop {
        index.advance().map_err(|Malformed| bad_index)?;
        if !index.is_on_entry() {
            return Ok(spans);
        }
        let handle = codec::decode(index.value().ok_or(bad_index)?).map_err(|Malformed| bad_index)?;
        if !table.overlaps(index.key(), index.key()) {
            return Err(bad_index);
        }
        let last = Bytes::new(index.key());
        // The next block's range starts immediately after this block's last key.
        let next = Bytes::from([index.key(), &[0]].concat());
        spans
            .push(BlockSpan { handle, keys: KeyRange { first: core::mem::replace(&mut first, next), last } });
    }
}

/// Returns those of a table's damaged `places` that can be read after all.
pub fn intact(table: &Arc<TableMeta>, places: Vec<BlockId>, pages: &mut Pages) -> Vec<BlockId> {
    // If this succeeds, the footer and the index are readable.
    let Ok(blocks) = blocks(table, pages) else { return Vec::new() };
    let (mut intact, mut bad): (Vec<_>, Vec<_>) = places.into_iter().partition(|&(_, offset)| {
        let block = blocks.iter().find(|block| block.handle.offset == offset);
        block.is_none_or(|block| pages.fetch(table.file(), block.handle).is_ok())
    });
    // A block that was corrupted before it was written has a valid checksum. Only its entries reveal the damage.
    while !intact.is_empty()
        && let Err(error) = walk(Run::around(Arc::from([table.clone()]), bad.clone()), pages)
        && let Some(at) = intact.iter().position(|&(_, offset)| offset == error.offset)
    {
        bad.push(intact.remove(at));
    }
    intact
}

fn walk(mut run: Run, pages: &mut Pages) -> Result<(), ReadError> {
    run.seek(&[], pages)?;
    while run.head().is_some() {
        run.advance(pages)?;
    }
    Ok(())
}

/// A cursor over a single table. It fails if the keys do not ascend or leave the range that the manifest records for
/// the table, because a compaction would otherwise write unsorted or overlapping tables.
#[derive(Clone, Debug, Hash)]
struct TableCursor {
    index_handle: Handle,
    index: BlockCursor,
    /// The data block that `index` points to; `None` after the last block.
    block: Option<BlockCursor>,
    /// Offsets of blocks to skip.
    skipped: Vec<u64>,
}

impl TableCursor {
    fn open(table: &TableMeta, footer: &Footer, pages: &mut Pages) -> Result<TableCursor, ReadError> {
        let bytes = pages.fetch(table.file(), footer.index)?;
        let index = BlockCursor::new(bytes).map_err(|Malformed| damaged(table, footer.index))?;
        Ok(TableCursor { index_handle: footer.index, index, block: None, skipped: Vec::new() })
    }

    /// Moves to the first entry at or after `target`.
    fn seek(&mut self, table: &TableMeta, target: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        self.index.seek(target).map_err(|Malformed| damaged(table, self.index_handle))?;
        self.enter(table, target, pages)
    }

    fn advance(&mut self, table: &TableMeta, pages: &mut Pages) -> Result<(), ReadError> {
        let Some(block) = &mut self.block else { return Ok(()) };
        block.advance().map_err(|Malformed| damaged(table, self.index_handle))?;
        if block.is_on_entry() {
            return Ok(());
        }
        if block.key() > &*table.last {
            return Err(damaged(table, self.index_handle));
        }
        self.index.advance().map_err(|Malformed| damaged(table, self.index_handle))?;
        self.enter(table, &[], pages)
    }

    /// Loads the data block that `index` points to and seeks to its first entry at or after `target`. Such an entry
    /// exists, because the index contains the last key of each block.
    fn enter(&mut self, table: &TableMeta, target: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        let previous = self.block.take();
        let bad_index = damaged(table, self.index_handle);
        let handle: Handle = loop {
            if !self.index.is_on_entry() {
                return Ok(());
            }
            let handle: Handle =
                codec::decode(self.index.value().ok_or(bad_index)?).map_err(|Malformed| bad_index)?;
            if !self.skipped.contains(&handle.offset) {
                break handle;
            }
            self.index.advance().map_err(|Malformed| bad_index)?;
        };
        let bytes = pages.fetch_next(table.file(), handle)?;
        let block = match previous {
            Some(previous) => previous.continued_in(bytes),
            None => BlockCursor::new(bytes),
        };
        let mut block = block.map_err(|Malformed| damaged(table, handle))?;
        let entered = if target.is_empty() { block.advance() } else { block.seek(target) };
        entered.map_err(|Malformed| damaged(table, handle))?;
        if !block.is_on_entry() || block.key() < &*table.first {
            return Err(bad_index);
        }
        self.block = Some(block);
        Ok(())
    }
}

/// An iterator over the entries of several sorted, non-overlapping tables, such as an entire level. Each table is
/// opened only when the iterator reaches it.
#[derive(Clone, Debug, Hash)]
pub struct Run {
    tables: Arc<[Arc<TableMeta>]>,
    at: usize,
    cursor: Option<TableCursor>,
    /// Damaged blocks to skip. If a table's index or footer is among them, the whole table is skipped.
    skipped: Vec<BlockId>,
}

impl Run {
    pub fn new(tables: Vec<Arc<TableMeta>>) -> Run {
        assert!(
            tables.windows(2).all(|pair| pair[0].last < pair[1].first),
            "the tables of a run must be sorted and must not overlap"
        );
        Run::around(tables.into(), Vec::new())
    }

    /// Returns an iterator that skips the damaged blocks listed in `skipped`. If a table's index or footer is listed,
    /// the whole table is skipped. `tables` must contain either a single table or a whole level.
    pub fn around(tables: Arc<[Arc<TableMeta>]>, skipped: Vec<BlockId>) -> Run {
        Run { tables, at: 0, cursor: None, skipped }
    }

    pub fn head(&self) -> Option<Record<'_>> {
        let block = self.cursor.as_ref()?.block.as_ref()?;
        Some((block.key(), block.value()))
    }

    /// Moves to the first entry at or after `from`.
    pub fn seek(&mut self, from: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        self.at = self.tables.partition_point(|table| *table.last < *from);
        self.cursor = None;
        self.settle(from, pages)
    }

    pub fn advance(&mut self, pages: &mut Pages) -> Result<(), ReadError> {
        if let Some(table) = self.tables.get(self.at)
            && let Some(cursor) = &mut self.cursor
        {
            cursor.advance(table, pages)?;
        }
        self.settle(&[], pages)
    }

    /// Moves to the next table if the current one is exhausted.
    fn settle(&mut self, from: &[u8], pages: &mut Pages) -> Result<(), ReadError> {
        while let Some(table) = self.tables.get(self.at) {
            match &self.cursor {
                Some(cursor) if cursor.block.is_some() => return Ok(()),
                Some(_) => {
                    self.cursor = None;
                    self.at += 1;
                }
                None => match self.open(table, from, pages) {
                    Ok(cursor) => self.cursor = Some(cursor),
                    Err(error) if self.skipped.contains(&(table.number, error.offset)) => self.at += 1,
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(())
    }

    fn open(&self, table: &TableMeta, from: &[u8], pages: &mut Pages) -> Result<TableCursor, ReadError> {
        let footer = pages.footer(table)?;
        let mut cursor = TableCursor::open(table, &footer, pages)?;
        let of_table = self.skipped.iter().filter(|(number, _)| *number == table.number);
        cursor.skipped.extend(of_table.map(|(_, offset)| *offset));
        cursor.seek(table, from, pages)?;
        Ok(cursor)
    }
}
