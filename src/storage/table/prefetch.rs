//! Follows the path of a lookup or a scan through tables, but stops wherever it would have to wait for the device.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::codec::{self, Malformed};
use crate::disk::FileRange;
use crate::storage::error::ReadError;
use crate::storage::table::block::{Block, BlockCursor};
use crate::storage::table::pages::Pages;
use crate::storage::table::{BLOCK_MAX, Footer, Handle, TableMeta};

/// The reason why a prefetch has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Loading,
    /// Waiting would not help. The actual read reports the damage.
    Damage,
}

impl From<Malformed> for Obstacle {
    fn from(_: Malformed) -> Obstacle {
        Obstacle::Damage
    }
}

impl From<ReadError> for Obstacle {
    fn from(_: ReadError) -> Obstacle {
        Obstacle::Damage
    }
}

/// The limits of a scan, which ends as soon as it reaches either of them.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct ScanSize {
    pub entries: usize,
    pub bytes: usize,
}

impl ScanSize {
    /// Estimates how many bytes the scan reads from `table`. Entries differ in size, so the estimate is generous.
    fn bytes_in(self, table: &TableMeta) -> u64 {
        let entry = (table.size() / table.entries.max(1)).saturating_add(1).saturating_mul(2);
        entry.saturating_mul(self.entries as u64).min(self.bytes as u64)
    }
}

/// Prepares [`find`](super::reader::find). Returns the size of the key's value if the table has an entry for the key.
pub fn lookup(
    table: &TableMeta,
    key: &[u8],
    hash: u64,
    pages: &mut Pages,
) -> Result<Option<usize>, Obstacle> {
    let footer = footer(table, pages)?;
    let has_filter = pages.cache.as_deref().is_some_and(|cache| {
        cache.filter(table.number).is_some() || cache.peek((table.number, footer.filter.offset)).is_some()
    });
    if !has_filter {
        load(table, footer.filter, pages)?;
    }
    if !pages.may_contain(table, hash)? {
        return Ok(None);
    }
    let index = block(table, footer.index, pages)?;
    let Some(found) = Block::new(&index)?.find(key)? else { return Ok(None) };
    let data = block(table, codec::decode(found.value.ok_or(Malformed)?)?, pages)?;
    let found = Block::new(&data)?.find(key)?.filter(|found| found.is_exact);
    Ok(found.map(|found| found.value.map_or(0, <[u8]>::len)))
}

/// The progress of a scan through one run of tables.
#[derive(Clone, Copy, Debug)]
pub struct RunPrefetch {
    size: ScanSize,
    overrun: ScanSize,
    /// The size of the blocks that have been wholly inside the scanned ranges, in bytes.
    covered: u64,
    /// Whether this run alone has enough data to end the scan.
    pub is_full: bool,
}

impl RunPrefetch {
    /// Starts a scan that reads `overrun` beyond the end of each of its ranges.
    pub fn new(size: ScanSize, overrun: ScanSize) -> RunPrefetch {
        RunPrefetch { size, overrun, covered: 0, is_full: false }
    }

    /// Prepares a scan of `from..to`. Only the indexes enter the block cache, and no data is decompressed.
    pub fn range(
        &mut self,
        tables: &[Arc<TableMeta>],
        (from, to): (&[u8], &[u8]),
        pages: &mut Pages,
    ) -> Result<(), Obstacle> {
        let (mut is_first, mut beyond, mut has_ended, mut is_ready) = (true, None::<u64>, false, true);
        for table in tables.iter().skip(tables.partition_point(|table| *table.last < *from)) {
            let mut index = BlockCursor::new(block(table, footer(table, pages)?.index, pages)?)?;
            index.seek(from)?;
            let mut blocks = None;
            while index.is_on_entry() && !has_ended {
                let handle: Handle = codec::decode(index.value().ok_or(Malformed)?)?;
                let next = range_of(table, handle)?;
                blocks.get_or_insert(FileRange { len: 0, ..next }).len += next.len;
                // A scan looks at one more entry before it ends, and that entry may be in the next block.
                self.is_full = self.covered >= self.size.bytes_in(table);
                beyond = beyond.map(|bytes| bytes + next.len).or((index.key() >= to).then_some(0));
                has_ended = self.is_full || beyond >= Some(self.overrun.bytes_in(table));
                if !core::mem::take(&mut is_first) && beyond.is_none() {
                    self.covered += next.len;
                }
                index.advance()?;
            }
            is_ready &= blocks.is_none_or(|blocks| pages.disk.prefetch(blocks));
            if has_ended {
                break;
            }
        }
        is_ready.then_some(()).ok_or(Obstacle::Loading)
    }
}

fn footer(table: &TableMeta, pages: &mut Pages) -> Result<Footer, Obstacle> {
    if let Some(footer) = pages.cache.as_deref().and_then(|cache| cache.footer(table.number)) {
        return Ok(footer);
    }
    load(table, table.footer, pages)?;
    Ok(pages.footer(table)?)
}

/// Returns a block, and leaves it in the cache so that the actual read does not have to decompress it again.
fn block(table: &TableMeta, handle: Handle, pages: &mut Pages) -> Result<Bytes, Obstacle> {
    let id = (table.number, handle.offset);
    if let Some(block) = pages.cache.as_deref().and_then(|cache| cache.peek(id)) {
        return Ok(block.clone());
    }
    load(table, handle, pages)?;
    let block = pages.read(table.file(), handle)?;
    if let Some(cache) = pages.cache.as_deref_mut() {
        cache.insert_unused(id, block.clone());
    }
    Ok(block)
}

fn load(table: &TableMeta, handle: Handle, pages: &mut Pages) -> Result<(), Obstacle> {
    pages.disk.prefetch(range_of(table, handle)?).then_some(()).ok_or(Obstacle::Loading)
}

fn range_of(table: &TableMeta, handle: Handle) -> Result<FileRange, Malformed> {
    let range = FileRange { file: table.file(), offset: handle.offset, len: handle.len.into() };
    (handle.len <= BLOCK_MAX && handle.offset <= table.size()).then_some(range).ok_or(Malformed)
}
