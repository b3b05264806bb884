//! Writes a table block by block.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec;
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::frame::context;
use crate::storage::table::block::BlockBuilder;
use crate::storage::table::{BLOCK_MAX, Footer, Handle, TABLE_VERSION, TableMeta, filter, pack};

/// The block size doubles each time the index grows by this many bytes. An index is read and cached in one piece, so it
/// must stay small even for a large table with long keys.
const INDEX_STEP: usize = 1 << 20;
/// The index holds one whole key per block, so blocks grow in proportion to keys that are longer than this.
const KEY_STEP: usize = 64;
/// The maximum target size of a grown block, in bytes.
const GROWN_BLOCK_MAX: usize = 4 << 20;
/// A table with at least this many bytes of data gets a stricter filter. Only level 0 has tables of this size. Nearly
/// every lookup has to check all their filters, and there are so few of these tables that the extra bits take little
/// memory.
const STRICT_FROM: u64 = 24 << 20;
/// After a run of incompressible blocks, the writer tries to compress only one block in this many. An attempt costs
/// more than the rest of writing the block.
const TRIED_EVERY: u64 = 8;

#[derive(Clone, Debug, Hash)]
pub struct Writer {
    file: FileName,
    /// The number of bytes written so far.
    len: u64,
    block_bytes: u32,
    compress: bool,
    /// The number of blocks since the last one that was compressed.
    plain_blocks: u64,
    block: BlockBuilder,
    index: BlockBuilder,
    hashes: Vec<u64>,
    deletes: u64,
    first: Option<Bytes>,
    /// The next part to write. This buffer and `scratch` are reused for every block.
    part: Vec<u8>,
    scratch: Vec<u8>,
}

impl Writer {
    /// Starts writing a table to a new file. Each block is about `block_bytes` long. If `compress` is set, blocks are
    /// compressed if that saves enough space.
    pub fn new(number: u64, block_bytes: u32, compress: bool) -> Writer {
        Writer {
            file: FileName::new(FileKind::Table, number),
            len: 0,
            block_bytes,
            compress,
            plain_blocks: 0,
            block: BlockBuilder::default(),
            index: BlockBuilder::default(),
            hashes: Vec::new(),
            deletes: 0,
            first: None,
            part: Vec::new(),
            scratch: Vec::new(),
        }
    }

    pub fn file(&self) -> FileName {
        self.file
    }

    /// Returns the number of bytes written so far.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Adds an entry. Keys must be in ascending order.
    pub fn push(&mut self, key: &[u8], value: Option<&[u8]>, disk: &mut dyn Disk) -> Result<(), DiskError> {
        if self.first.is_none() {
            self.first = Some(Bytes::new(key));
        }
        self.block.push(key, value);
        self.hashes.push(filter::hash(key));
        self.deletes += u64::from(value.is_none());
        let doubled = 2usize.saturating_pow((self.index.len() / INDEX_STEP) as u32);
        let factor = doubled.saturating_mul((key.len() / KEY_STEP).max(1));
        let target = (self.block_bytes as usize).saturating_mul(factor).min(GROWN_BLOCK_MAX);
        if self.block.len() >= target { self.finish_block(disk) } else { Ok(()) }
    }

    fn finish_block(&mut self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        assert!(!self.block.is_empty(), "a finished block must not be empty");
        self.block.finish(&mut self.part);
        let (len, is_tried) = (
            self.part.len(),
            self.plain_blocks < TRIED_EVERY || self.plain_blocks.is_multiple_of(TRIED_EVERY),
        );
        let handle = self.write(self.compress && is_tried, disk)?;
        self.plain_blocks = if (handle.len as usize) < len { 0 } else { self.plain_blocks + 1 };
        self.part.clear();
        codec::encode_into(&handle, &mut self.part);
        self.index.push(self.block.last_key(), Some(&self.part));
        Ok(())
    }

    /// Appends `part` to the file.
    fn write(&mut self, compress: bool, disk: &mut dyn Disk) -> Result<Handle, DiskError> {
        let bytes = pack::pack(&mut self.part, compress, &mut self.scratch);
        assert!(
            bytes.len() <= BLOCK_MAX as usize,
            "a table must be split well before any part reaches the size limit"
        );
        let offset = disk.append(self.file, bytes)?;
        if offset != self.len {
            return Err(DiskError::Io);
        }
        self.len += bytes.len() as u64;
        let checksum = checksum(context(self.file, offset), bytes);
        Ok(Handle { offset, len: bytes.len() as u32, checksum })
    }

    /// Writes the filter, the index and the footer. Does not sync the table.
    pub fn finish(mut self, newest: u64, disk: &mut dyn Disk) -> Result<TableMeta, DiskError> {
        let first = self.first.clone().expect("a table has at least one entry");
        if !self.block.is_empty() {
            self.finish_block(disk)?;
        }
        let last = Bytes::new(self.index.last_key());
        assert!(first <= last, "keys must be in ascending order");
        let bits = if self.len >= STRICT_FROM { filter::BITS_PER_KEY_STRICT } else { filter::BITS_PER_KEY };
        self.part = filter::build(&self.hashes, bits);
        let filter = self.write(false, disk)?;
        self.index.finish(&mut self.part);
        let index = self.write(false, disk)?;
        self.part = codec::encode(&Footer { version: TABLE_VERSION, filter, index });
        let footer = self.write(false, disk)?;
        let entries = self.hashes.len() as u64;
        let deletes = self.deletes;
        Ok(TableMeta { number: self.file.number, footer, first, last, newest, entries, deletes })
    }
}
