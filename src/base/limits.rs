//! Size limits for all inputs. The relationships between the limits are checked at compile time.

/// The number of slots in the key space. Redis Cluster uses the same number, so its clients can compute a key's slot.
pub const SLOTS: u16 = 16_384;
/// The maximum key length, in bytes.
pub const KEY_MAX: usize = 1024;
/// The upper bound on the configurable value size limit, in bytes.
pub const VALUE_MAX: usize = 1 << 20;
/// The value size limit in simulations, in bytes. The store is designed for values up to this size.
pub const VALUE_DEFAULT_MAX: usize = 10 << 10;
/// The maximum number of replicas per key.
pub const N_MAX: u8 = 7;

/// The maximum number of replicas per key during a layout change. This is twice [`N_MAX`], because the old and new
/// layouts may assign entirely different replicas to the key.
pub const SEATS_MAX: usize = 2 * N_MAX as usize;

/// A list with at most one entry per replica of a key. It is stored inline and never allocates.
pub type PerReplica<T> = arrayvec::ArrayVec<T, SEATS_MAX>;
/// A bitmask of a key's replicas, with one bit per replica in placement order.
pub type Mask = u16;
/// The maximum number of members in a cluster.
pub const MEMBERS_MAX: usize = 4096;
/// The maximum number of siblings per key. Coordinators reject writes that would exceed this limit.
pub const SIBLINGS_MAX: usize = 64;
/// The largest possible result of [`siblings_bytes_max`].
pub const SIBLINGS_BYTES_MAX: usize = siblings_bytes_max(VALUE_MAX);
/// The maximum number of siblings after a merge. Before the merge, each replica may already have [`SIBLINGS_MAX`]
/// siblings.
pub const SIBLINGS_MERGED_MAX: usize = SIBLINGS_MAX * N_MAX as usize;
/// The maximum total size of the values after a merge, in bytes.
pub const SIBLINGS_MERGED_BYTES_MAX: usize = SIBLINGS_BYTES_MAX * N_MAX as usize;
/// The clock size at which a replica starts refusing new stand-in actors, and the maximum number of individual
/// writes in a clock's cloud.
pub const ACTORS_MAX: usize = 1024;
/// The maximum number of actors in a clock. Only a sweep shortens a clock, and it first has to merge all hints.
pub const ACTORS_MERGED_MAX: usize = ACTORS_MAX * N_MAX as usize;
/// The maximum number of recent requests stored with a key to detect retries.
pub const DONE_MAX: usize = 64;
/// The maximum number of other proposers whose last change to a register is recorded in the register's state.
pub const PROPOSERS_MAX: usize = 8;
/// The maximum number of edits that one request can make to a value of a convergent type.
pub const EDITS_MAX: usize = 256;
/// The maximum length of an encoded sibling set, including its clock and dots, in bytes. The storage engine must accept
/// values of this size.
pub const STORED_MAX: usize = SIBLINGS_MERGED_BYTES_MAX + (256 << 10);
/// The maximum length of a network frame, including its header, in bytes.
pub const FRAME_MAX: usize = frame_max(VALUE_MAX);
/// The maximum number of bytes that the decoder may allocate for one value, regardless of the lengths declared in the
/// input.
pub const DECODE_LIMIT: usize = 2 * FRAME_MAX;
/// The batch size, in bytes, at which a node pauses sending. The limit applies to in-flight hints and to the values
/// sent to repair one leaf.
pub const BATCH_BYTES: usize = 8 << 20;
/// The maximum length of a zone name or node address, in bytes.
pub const NAME_MAX: usize = 256;
/// The maximum number of strong-key prefixes that a cluster can define in addition to the built-in one.
pub const PREFIXES_MAX: usize = 16;
/// The maximum capacity of a member. Capacities are unitless: only their ratios matter.
pub const CAPACITY_MAX: u16 = 1000;

/// Returns the maximum total size, in bytes, that a coordinator allows for one key's sibling values, given a per-value
/// limit of `value_max` bytes. Two maximum-size values always fit.
pub const fn siblings_bytes_max(value_max: usize) -> usize {
    if value_max > 128 << 10 { 2 * value_max } else { 256 << 10 }
}

/// Returns the frame length, in bytes, that a cluster with values of up to `value_max` bytes rarely exceeds. A key that
/// has grown through many merges may need up to [`FRAME_MAX`].
pub const fn frame_max(value_max: usize) -> usize {
    if value_max > 256 << 10 { 16 * value_max } else { 4 << 20 }
}

const _: () = {
    assert!(SLOTS.is_power_of_two());
    assert!(SEATS_MAX <= Mask::BITS as usize);
    assert!(VALUE_DEFAULT_MAX <= VALUE_MAX);
    // In addition to the values, a stored sibling set contains the siblings' dots and stamps (at most 40 bytes per
    // sibling), the clock (at most 27 bytes per actor or dot), the recent requests (at most 80 bytes per request) and
    // the ballots (at most 40 bytes each). The parts of a typed value count as values, and so does their overhead.
    assert!(
        SIBLINGS_MERGED_MAX * 40
            + (ACTORS_MERGED_MAX + ACTORS_MAX) * 27
            + DONE_MAX * 80
            + (PROPOSERS_MAX + 2) * 40
            <= STORED_MAX - SIBLINGS_MERGED_BYTES_MAX
    );
    // Check that a frame can hold any stored sibling set and its key, and that every frame can be decoded.
    assert!(STORED_MAX + KEY_MAX + 1024 < FRAME_MAX);
    assert!(2 * FRAME_MAX <= DECODE_LIMIT);
};
