//! Storage engine limits.

use crate::base::limits;

/// The maximum key length, in bytes. A stored key consists of the client's key and a prefix added by the node.
pub const KEY_MAX: usize = limits::KEY_MAX + 256;

/// The maximum value length, in bytes. Any value that fits in a network frame can be stored, so a key's sibling set is
/// always sent and stored in one piece.
pub const VALUE_MAX: usize = limits::FRAME_MAX;

/// The upper bound on file numbers, positions and edit numbers. The bound ensures that they cannot overflow when
/// incremented. A store that contains a larger number is damaged.
pub const NUMBER_MAX: u64 = 1 << 62;

/// The maximum size of a table, in bytes. No configuration comes near it, and it keeps sums of sizes from overflowing.
/// A larger size in the manifest indicates damage.
pub const TABLE_MAX: u64 = 1 << 40;

const _: () = {
    // A log frame containing a single write must always fit within the decoding limit.
    assert!(KEY_MAX + VALUE_MAX + (64 << 10) < limits::DECODE_LIMIT);
    // Blocks store key lengths in 16 bits.
    assert!(KEY_MAX <= u16::MAX as usize);
};
