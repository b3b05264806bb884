//! Operator-configurable storage settings.

use crate::base::chosen::chosen_limits;
use crate::storage::wal::FRAME_BYTES;

chosen_limits! {
    /// Storage settings. They can change between runs, because the files on disk do not depend on them.
    Config:
    /// The log size, in bytes, at which the memtable is frozen and flushed. At twice this size, writes are
    /// rejected if the previous memtable has not been flushed yet.
    memtable_bytes: u64 = 8 << 20, 4_096 to 1 << 30;
    /// The size at which compaction starts a new table, in bytes.
    table_bytes: u64 = 8 << 20, 4_096 to 1 << 30;
    /// The target size of a data block, in bytes.
    block_bytes: u32 = 4 << 10, 256 to 1 << 20;
    /// The memory for cached table blocks (data, indexes and filters), in bytes.
    cache_bytes: u64 = 32 << 20, 0 to 1u64 << 40;
    /// Level 0 is compacted when it reaches this many tables, and writes are rejected at [`LEVEL0_STALL`] times as
    /// many.
    level0_tables: u32 = 4, 1 to 100;
    /// The number of bytes reserved in case the disk fills up. The reserve must be large enough to flush the memtables
    /// and restart. Zero disables the reserve.
    reserve_bytes: u64 = 1 << 20, 0 to 1 << 30;
    /// The target size of a log frame, in bytes. A group of writes can span several frames.
    frame_bytes: usize = FRAME_BYTES, 1 to 1 << 20;
    /// The size ratio between a level and the level above it.
    level_fanout: u64 = 10, 2 to 100;
    /// A table that contains deletes is compacted once this many writes have followed its newest entry, or as many
    /// as the store has entries if that is more.
    delete_age: u64 = 1 << 20, 1 to 1u64 << 40;
    /// The maximum number of tables per edit in a manifest snapshot. This limit keeps every frame small enough to
    /// decode.
    edit_tables: usize = 256, 1 to 256;
}

/// See [`Config::level0_tables`]. By default, RocksDB compacts at 4 tables and slows down writes at 20.
pub const LEVEL0_STALL: u32 = 5;
