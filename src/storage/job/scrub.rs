//! The scrub: a job that reads a table to detect damage. Some tables may go unread for years, and bits can rot
//! silently. If damage to one copy goes unnoticed until the other copies have been lost, the data is gone
//! (Bairavasundaram et al., "An Analysis of Data Corruption in the Storage Stack", FAST 2008).
//!
//! A damaged filter only slows down reads, so the engine rewrites the affected table without help from other replicas.
//! The same goes for a table that someone has deleted while it is open, and for the manifest, whose damage would
//! otherwise keep the store from opening.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::storage::error::ReadError;
use crate::storage::job::progress::{JobOutput, Progress};
use crate::storage::manifest::{self, CURRENT, Current};
use crate::storage::table::TableMeta;
use crate::storage::table::pages::Pages;
use crate::storage::table::reader::{self, BlockSpan};

#[derive(Clone, Debug, Hash)]
pub struct Scrub {
    table: Arc<TableMeta>,
    /// The blocks still to be verified, in reverse order; `None` until the index has been read.
    blocks: Option<Vec<BlockSpan>>,
    damaged: Vec<ReadError>,
}

impl Scrub {
    pub fn new(table: Arc<TableMeta>) -> Scrub {
        Scrub { table, blocks: None, damaged: Vec::new() }
    }

    pub fn step(&mut self, disk: &mut dyn Disk, budget: u32) -> Progress {
        if self.blocks.is_none() {
            disk.evict(self.table.file());
        }
        let mut pages = Pages::new(disk, None);
        if self.blocks.is_none() {
            let mut blocks = reader::blocks(&self.table, &mut pages).unwrap_or_else(|error| {
                self.damaged.push(error);
                Vec::new()
            });
            blocks.reverse();
            self.blocks = Some(blocks);
        }
        let blocks = self.blocks.as_mut().expect("the index has been read");
        while pages.read < u64::from(budget) {
            let Some(block) = blocks.pop() else {
                let needs_rewrite = reader::check_filter(&self.table, &mut pages).is_err()
                    || disk.len(self.table.file()) == Err(DiskError::NotFound);
                let damaged = self.damaged.clone();
                return Progress::Done(Ok(JobOutput { added: Vec::new(), damaged, needs_rewrite }));
            };
            if let Err(error) = pages.fetch(self.table.file(), block.handle) {
                self.damaged.push(error);
            }
        }
        Progress::More
    }
}

/// Verifies `current` and the manifest. If the engine replaces them meanwhile, they may seem damaged, which costs only
/// another rewrite.
pub fn manifest(expected: Current, disk: &mut dyn Disk) -> JobOutput {
    let file = FileName::new(FileKind::Manifest, expected.manifest);
    [CURRENT, file].into_iter().for_each(|file| disk.evict(file));
    let is_intact =
        matches!(manifest::read_current(disk), Ok(Some(_))) && manifest::read(expected, disk).is_ok();
    let damaged = (!is_intact).then_some(ReadError { file, offset: 0 }).into_iter().collect();
    JobOutput { damaged, ..JobOutput::default() }
}
