//! Writes a table block by block.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::codec;
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::frame::context;
use crate::storage::table::block::BlockBuilder;
use crate::storage::table::{BLOCK_MAX, Footer, Handle, TABLE_VERSION, TableMeta, filter, pack};

#[derive(Clone, Debug, Hash)]
pub struct Writer {
    file: FileName,
    /// The number of bytes written so far.
    len: u64,
    block_bytes: u32,
    compress: bool,
    block: BlockBuilder,
    index: BlockBuilder,
    hashes: Vec<u64>,
    deletes: u64,
    first: Option<Bytes>,
}

impl Writer {
    /// Starts writing a table to a new file. Each block is about `block_bytes` long. If `compress` is set, blocks are
    /// compressed whenever that saves enough space.
    pub fn new(number: u64, block_bytes: u32, compress: bool) -> Writer {
        Writer {
            file: FileName::new(FileKind::Table, number),
            len: 0,
            block_bytes,
            compress,
            block: BlockBuilder::default(),
            index: BlockBuilder::default(),
            hashes: Vec::new(),
            deletes: 0,
            first: None,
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
        if self.block.len() >= self.block_bytes as usize { self.finish_block(disk) } else { Ok(()) }
    }

    fn finish_block(&mut self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        assert!(!self.block.is_empty(), "a finished block must not be empty");
        let last_key = self.block.last_key().to_vec();
        let bytes = self.block.finish();
        let handle = self.write(bytes, self.compress, disk)?;
        self.index.push(&last_key, Some(&codec::encode(&handle)));
        Ok(())
    }

    fn write(&mut self, bytes: Vec<u8>, compress: bool, disk: &mut dyn Disk) -> Result<Handle, DiskError> {
        let bytes = pack::pack(bytes, compress);
        assert!(
            bytes.len() <= BLOCK_MAX as usize,
            "a table must be split well before any part reaches the size limit"
        );
        let offset = disk.append(self.file, &bytes)?;
        if offset != self.len {
            return Err(DiskError::Io);
        }
        self.len += bytes.len() as u64;
        let checksum = checksum(context(self.file, offset), &bytes);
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
        let filter = self.write(filter::build(&self.hashes), false, disk)?;
        let index = self.index.finish();
        let index = self.write(index, false, disk)?;
        let footer = codec::encode(&Footer { version: TABLE_VERSION, filter, index });
        let footer = self.write(footer, false, disk)?;
        let entries = self.hashes.len() as u64;
        let deletes = self.deletes;
        Ok(TableMeta { number: self.file.number, footer, first, last, newest, entries, deletes })
    }
}
