//! The limits that each node chooses for itself ([`chosen`](crate::base::chosen)): those of this layer, and a list of
//! the limits of all layers.

use crate::base::chosen::{Limit, chosen_limits};
use crate::member::gossip::GossipLimits;
use crate::repair::exchange::COMPARED_SLOTS_MAX;
use crate::repair::hint::WINDOW_MAX;
use crate::repair::page::KEYS_MAX;
use crate::repair::refetch::{PAGE_ENTRIES_MAX, UNKNOWN_MAX};
use crate::repair::wanted::ROOTS_MAX;
use crate::storage;

chosen_limits! {
    /// The limits of the mechanisms in `node`.
    Limits:
    /// Operations that a node coordinates at the same time. The node refuses further requests.
    ops_max: usize = 16_384, 1 to 1 << 20;
    /// Requests from each peer, and from the node itself, that may wait for the disk. The node refuses further
    /// requests.
    backlog_max: u32 = 4_096, 1 to 1 << 20;
    /// Bytes of hints that a node keeps for others. At this limit, it drops the oldest hints that no write relies on,
    /// and then refuses new ones.
    hints_bytes_max: usize = 256 << 20, 0 to u32::MAX;
    /// Forwarded writes that a node remembers from each peer, to recognise a frame that arrives twice.
    forwards_remembered: usize = 1_024, 1 to 1 << 16;
    /// Hints that may be in flight, across all targets.
    hints_in_flight: usize = WINDOW_MAX, 1 to WINDOW_MAX;
    /// Expired hints that a node drops in one round, so that no step takes long.
    hints_dropped: usize = 1_024, 1 to 1 << 20;
    /// Hints for one target that a round skips because no replica can accept them now.
    hints_skipped: usize = 64, 1 to 1 << 20;
    /// Nodes that a request contacts because they keep hints for replicas of its key.
    keepers_asked: usize = 8, 1 to 64;
    /// If the values of a key take up to this many bytes, a replica sends all siblings even if only a fingerprint was
    /// requested. This saves a round trip if the replicas differ, and costs little if they agree.
    whole_bytes: usize = 128, 0 to 1 << 20;
    /// Slots whose leaves are compared in one batch of Merkle repair.
    exchange_slots: usize = COMPARED_SLOTS_MAX, 8 to COMPARED_SLOTS_MAX;
    /// Keys in one page of a leaf that is compared.
    exchange_keys: usize = KEYS_MAX, 1 to KEYS_MAX;
    /// Additional comparisons that one round may start after recovery has cut off a torn end of the log.
    tail_comparisons: usize = 16, 1 to 4_096;
    /// Entries that one round removes from slots that have moved to other nodes.
    surplus_removed: usize = 2_048, 1 to 1 << 20;
    /// Expired keys that a node deletes in one round.
    expired_deleted: usize = 1_024, 1 to 1 << 16;
    /// Tombstones that a node examines in one round of a sweep.
    tombstones_swept: usize = 4_096, 1 to 1 << 20;
    /// Entries that one round adds back to the Merkle trees after the repair of a table. Each 4 KiB of a value counts
    /// as one more entry.
    recount_entries: usize = 4_096, 1_024 to 1 << 20;
    /// Entries whose Merkle trees a node computes after a crash, before it serves requests.
    counted_at_start: usize = 16_384, 0 to 1 << 20;
    /// Entries in each of the steps that compute the remaining trees.
    counted_at_once: usize = 256, 1 to 1 << 16;
    /// Slots whose Merkle roots are compared in one request of a transfer.
    transfer_roots: usize = ROOTS_MAX, 4 to ROOTS_MAX;
    /// Bytes after which a page of refetched data ends. A replica refetches data that it has lost.
    refetch_bytes: usize = 256 << 10, 1 to 256 << 10;
    /// Entries on a page of refetched data.
    refetch_entries: usize = PAGE_ENTRIES_MAX, 1 to PAGE_ENTRIES_MAX;
    /// Registers whose last state a node keeps in memory, so that the next change to each of them needs only one round
    /// trip.
    registers_in_hand: usize = 4_096, 0 to 1 << 20;
    /// Damaged ranges that a page of refetched data lists.
    refetch_unknown: usize = UNKNOWN_MAX, 1 to UNKNOWN_MAX;
    /// Bytes of memory that the data for a damaged table may occupy. More extensive damage requires intervention by an
    /// operator.
    refetch_memory: usize = 256 << 20, 67_108_864 to u32::MAX;
}

/// Returns all limits that each node chooses for itself.
pub fn all() -> impl Iterator<Item = &'static Limit> {
    [Limits::ALL, GossipLimits::ALL, storage::Config::ALL].into_iter().flatten()
}
