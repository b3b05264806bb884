//! [`SavedTrees`]: Merkle trees saved during a clean shutdown to avoid a full data scan on restart.
//!
//! The file is only a cache. Recovery removes it, and a node that cannot use the file recomputes its trees.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::DECODE_LIMIT;
use crate::disk::{Disk, FileKind, FileName};
use crate::node::identity::Identity;
use crate::node::replica::store::Store;
use crate::node::whole_file::WholeFile;
use crate::repair::merkle::{Forest, LEAVES};
use crate::storage::Engine;

const FILE: WholeFile = WholeFile {
    name: FileName::new(FileKind::Trees, 0),
    format: 1,
    context: 0x7472_6565_735f_7631,
    bytes_max: DECODE_LIMIT as u64,
};

#[derive(Encode, Decode)]
pub struct SavedTrees {
    /// The disk's birth number, the count of the generation allowed to use the trees, and the log's end position. A
    /// crash can undo the file's removal, so the file's presence does not prove that the trees are current.
    valid_for: (u64, u32, u64),
    trees: Vec<(Slot, [u64; LEAVES])>,
}

impl SavedTrees {
    /// Tries to save a closed store's trees, provided that they match its data.
    pub fn save(store: &Store, identity: &Identity, disk: &mut dyn Disk) {
        if let Some(forest) = store.exact_forest().filter(|_| !store.engine.is_full()) {
            let valid_for = (identity.birth, identity.generation.count.wrapping_add(1), store.appended().0);
            let _optional = FILE.replace(&SavedTrees { valid_for, trees: forest.trees().collect() }, disk);
        }
    }

    /// Reads the file. Must be called before the engine is opened.
    pub fn read(disk: &mut dyn Disk) -> Option<SavedTrees> {
        FILE.read(disk).ok()
    }

    /// Returns the trees if they describe the data of the newly opened `engine`.
    pub fn of(self, engine: &Engine, identity: &Identity) -> Option<Forest> {
        let now = (identity.birth, identity.generation.count, engine.appended().0);
        (self.valid_for == now).then(|| self.trees.into_iter().collect())
    }
}
