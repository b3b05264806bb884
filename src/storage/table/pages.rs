//! [`Pages`]: reads and verifies table parts.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec::{self, Malformed};
use crate::disk::{Disk, FileName};
use crate::storage::cache::{Cache, ReadEvents};
use crate::storage::error::ReadError;
use crate::storage::frame::context;
use crate::storage::table::{BLOCK_MAX, Footer, Handle, TABLE_VERSION, TableMeta, filter, pack};

/// The number of data blocks that one scan may add to the cache.
const SCAN_BLOCKS: u32 = 8;

/// Provides access to the parts of any table. Client reads go through the cache. Jobs bypass the cache, because they
/// read each block only once and would evict blocks that clients need.
pub struct Pages<'a> {
    pub disk: &'a mut dyn Disk,
    pub cache: Option<&'a mut Cache>,
    /// The number of bytes read from disk.
    pub read: u64,
    /// Whether the disk has failed a read, as opposed to returning the wrong bytes.
    pub has_failed: bool,
    /// The number of blocks that [`Pages::fetch_next`] may still add to the cache.
    pub cacheable: u32,
    /// Reusable buffers for a part before and after decompression.
    stored: Vec<u8>,
    unpacked: Vec<u8>,
}

impl<'a> Pages<'a> {
    pub fn new(disk: &'a mut dyn Disk, cache: Option<&'a mut Cache>) -> Pages<'a> {
        Pages {
            disk,
            cache,
            read: 0,
            has_failed: false,
            cacheable: SCAN_BLOCKS,
            stored: Vec::new(),
            unpacked: Vec::new(),
        }
    }

    /// Returns the verified bytes that a handle points to. Every read from disk is verified, so the cache contains only
    /// valid blocks. A failed read is retried once, because the cause may be transient. After a second failure, the
    /// block is treated as damaged, whatever the error.
    pub fn fetch(&mut self, file: FileName, handle: Handle) -> Result<Bytes, ReadError> {
        self.look(file, handle, Bytes::clone)
    }

    /// Like [`Pages::fetch`], but for the next data block of a scan. A long scan would otherwise evict the blocks that
    /// clients need.
    pub fn fetch_next(&mut self, file: FileName, handle: Handle) -> Result<Bytes, ReadError> {
        let id = (file.number, handle.offset);
        if let Some(block) = self.cache.as_deref_mut().and_then(|cache| cache.get(id)) {
            return Ok(block.clone());
        }
        let block = self.read_twice(file, handle)?;
        if let Some(cache) = self.cache.as_deref_mut().filter(|_| self.cacheable > 0) {
            cache.insert(id, block.clone());
            self.cacheable -= 1;
        }
        Ok(block)
    }

    /// Like [`Pages::fetch`], but lends the bytes to `look`. Cloning them would update the reference count, which costs
    /// a CPU cache miss.
    pub fn look<T>(
        &mut self,
        file: FileName,
        handle: Handle,
        look: impl FnOnce(&Bytes) -> T,
    ) -> Result<T, ReadError> {
        let id = (file.number, handle.offset);
        if let Some(block) = self.cache.as_deref_mut().and_then(|cache| cache.get(id)) {
            return Ok(look(block));
        }
        let block = self.read_twice(file, handle)?;
        let seen = look(&block);
        if let Some(cache) = self.cache.as_deref_mut() {
            cache.insert(id, block);
        }
        Ok(seen)
    }

    fn read_twice(&mut self, file: FileName, handle: Handle) -> Result<Bytes, ReadError> {
        self.read(file, handle).or_else(|_first| {
            let second = self.read(file, handle)?;
            self.note(|events| events.retried = true);
            Ok(second)
        })
    }

    fn note(&mut self, event: impl FnOnce(&mut ReadEvents)) {
        if let Some(cache) = self.cache.as_deref_mut() {
            event(&mut cache.events);
        }
    }

    pub(super) fn read(&mut self, file: FileName, handle: Handle) -> Result<Bytes, ReadError> {
        let damaged = ReadError { file, offset: handle.offset };
        if handle.len > BLOCK_MAX {
            return Err(damaged);
        }
        let buffer = pack::room(&mut self.stored, handle.len as usize);
        let read = self.disk.read_at(file, handle.offset, buffer);
        self.has_failed |= read.is_err();
        let read = read.map_err(|_| damaged)?;
        self.read += read as u64;
        let is_whole =
            read == buffer.len() && checksum(context(file, handle.offset), buffer) == handle.checksum;
        if !is_whole {
            return Err(damaged);
        }
        pack::unpack(buffer, &mut self.unpacked).map(Bytes::new).map_err(|Malformed| damaged)
    }

    /// Returns a table's footer. Cached footers do not count towards the cache size, because they are small and every
    /// lookup needs one.
    pub fn footer(&mut self, table: &TableMeta) -> Result<Footer, ReadError> {
        if let Some(footer) = self.cache.as_deref().and_then(|cache| cache.footer(table.number)) {
            return Ok(footer);
        }
        let damaged = ReadError { file: table.file(), offset: table.footer.offset };
        let bytes = self.read_twice(table.file(), table.footer)?;
        let footer: Footer = codec::decode(&bytes).map_err(|Malformed| damaged)?;
        if footer.version != TABLE_VERSION {
            return Err(damaged);
        }
        if let Some(cache) = self.cache.as_deref_mut() {
            cache.keep_footer(table.number, footer);
        }
        Ok(footer)
    }

    /// Returns whether the table may contain a key with the given [`filter::hash`]. There are no false negatives.
    pub fn may_contain(&mut self, table: &TableMeta, hash: u64) -> Result<bool, ReadError> {
        if let Some(kept) = self.cache.as_deref().and_then(|cache| cache.filter(table.number)) {
            return Ok(filter::may_contain(kept, hash));
        }
        let footer = self.footer(table)?;
        Ok(filter::may_contain(&self.filter(table.file(), footer.filter), hash))
    }

    /// Returns the table's filter, or one that matches every key if it is unreadable.
    pub fn filter_of(&mut self, table: &TableMeta) -> Bytes {
        if let Some(kept) = self.cache.as_deref().and_then(|cache| cache.filter(table.number)) {
            return kept.clone();
        }
        self.footer(table).map_or_default(|footer| self.filter(table.file(), footer.filter))
    }

    /// Returns the filter that a handle points to. If the filter is damaged, returns a replacement that matches every
    /// key. Reads from the table are then slower but still correct. The replacement is cached, so the damage is
    /// reported only once.
    fn filter(&mut self, file: FileName, handle: Handle) -> Bytes {
        let id = (file.number, handle.offset);
        if let Some(filter) = self.cache.as_deref_mut().and_then(|cache| cache.get(id)) {
            return filter.clone();
        }
        let filter = self.read_twice(file, handle).unwrap_or_else(|_damaged| {
            self.note(|events| events.filter_lost = true);
            Bytes::default()
        });
        if let Some(cache) = self.cache.as_deref_mut()
            && !cache.keep_filter(file.number, &filter)
        {
            cache.insert(id, filter.clone());
        }
        filter
    }
}
