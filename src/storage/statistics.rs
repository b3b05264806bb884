//! [`Statistics`]: the figures that an operator sees about the cache and the levels.

use crate::storage::cache::{Cache, Lookups};
use crate::storage::levels::{LEVELS, Levels};

#[derive(Clone, Copy, Debug)]
pub struct Statistics {
    /// The total size of the cached blocks and filters, in bytes.
    pub cache_bytes: u64,
    /// The cache lookups since the store was opened.
    pub lookups: Lookups,
    pub levels: [LevelSize; LEVELS],
}

#[derive(Clone, Copy, Debug)]
pub struct LevelSize {
    pub tables: u64,
    pub bytes: u64,
}

impl Statistics {
    pub(super) fn new(cache: &Cache, levels: &Levels) -> Statistics {
        let size = |level| LevelSize { tables: levels.level(level).len() as u64, bytes: levels.bytes(level) };
        Statistics {
            cache_bytes: cache.held(),
            lookups: cache.lookups,
            levels: core::array::from_fn(|level| size(level as u8)),
        }
    }
}
