//! The limits that each node chooses for itself ([`chosen`](crate::base::chosen)): this layer's own limits, and a
//! combined list for all layers.

use crate::base::chosen::{Limit, chosen_limits};
use crate::member::gossip::GossipLimits;
use crate::repair::exchange::COMPARED_SLOTS_MAX;
use crate::repair::hint::WINDOW_MAX;
use crate::repair::page::KEYS_MAX;
use crate::repair::refetch::{PAGE_ENTRIES_MAX, UNKNOWN_MAX};
use crate::repair::wanted::ROOTS_MAX;
use crate::storage;

chosen_limits! {
    /// Limits for the mechanisms in `node`.
    Limits:
    /// Operations that a node coordinates concurrently. Additional requests are rejected.
    ops_max: usize = 16_384, 1 to 1 << 20;
    /// Requests that may wait for the disk, per sender (including the node itself). Additional requests are rejected.
    backlog_max: u32 = 4_096, 1 to 1 << 20;
    /// Bytes of hints that a node keeps for others. At this limit, the node stores only hints that a write may rely on,
    /// and drops the oldest optional hints to make room. If none remain, it rejects all new hints.
    hints_bytes_max: usize = 256 << 20, 0 to u32::MAX;
    /// Hints that a node keeps for others, with the same effect as `hints_bytes_max`. This limit bounds the memory of
    /// their index, so each 128 bytes of a key count as an additional hint.
    hints_max: usize = 1 << 22, 0 to u32::MAX;
    /// Bytes of keys and values in the operations that have replied to their clients and only wait for the remaining
    /// replicas. Beyond this limit, the oldest ones time out early.
    answered_bytes: usize = 256 << 20, 0 to u32::MAX;
    /// Bytes of keys and values in the cache of registers (see `registers_in_hand`).
    register_bytes: usize = 256 << 20, 0 to u32::MAX;
    /// Forwarded writes that a node remembers per peer in order to detect duplicate frames.
    forwards_remembered: usize = 16_384, 1 to 1 << 16;
    /// Hints that may be in flight, across all targets.
    hints_in_flight: usize = WINDOW_MAX, 1 to WINDOW_MAX;
    /// Optional hints that a node drops per round, or to make room for a small hint. The limit keeps steps short.
    hints_dropped: usize = 1_024, 1 to 1 << 20;
    /// Hints per target that a round may skip because no replica can currently accept them.
    hints_skipped: usize = 64, 1 to 1 << 20;
    /// Bytes of memory for the hints that a node has delivered within the last request timeout. The node still reports
    /// them, because a request may have asked the replica just before the delivery.
    delivered_bytes: usize = 4 << 20, 0 to 1 << 30;
    /// Bytes of memory for the clocks of the writes that a node has coordinated as a stand-in. While the node remembers
    /// a key's clock, an overwrite during the next outage does not lengthen it.
    stand_in_bytes: usize = 16 << 20, 0 to 1 << 30;
    /// Additional nodes contacted per request because they keep hints for the key's replicas.
    keepers_asked: usize = 8, 1 to 64;
    /// If a key's values total at most this many bytes, a replica sends all siblings even if only a fingerprint was
    /// requested. Sending them saves a round trip if the replicas differ and costs little if they agree.
    whole_bytes: usize = 128, 0 to 1 << 20;
    /// Most slots whose leaves are compared per batch of Merkle repair (fewer if they hold over 4 MiB).
    exchange_slots: usize = COMPARED_SLOTS_MAX, 8 to COMPARED_SLOTS_MAX;
    /// Keys per page when a leaf is compared.
    exchange_keys: usize = KEYS_MAX, 1 to KEYS_MAX;
    /// Additional comparisons that one round may start after recovery has truncated a torn log tail.
    tail_comparisons: usize = 16, 1 to 4_096;
    /// Entries removed per step from slots that have moved to other nodes. Each 4 KiB of a value counts as an
    /// additional entry.
    surplus_removed: usize = 64, 1 to 1 << 20;
    /// Entries of the expiry index that a node examines per step.
    expiries_examined: usize = 64, 1 to 1 << 16;
    /// Expired keys that a node deletes concurrently, provided that the deletes are quick.
    expired_deleted: usize = 1_024, 1 to 1 << 16;
    /// Tombstones that a sweep examines per step.
    tombstones_swept: usize = 64, 1 to 1 << 20;
    /// Microseconds between the steps that remove moved data, expired keys or tombstones. A busy node pauses
    /// up to 16 times as long. A pause lasts at most one gossip round.
    cleanup_pause_micros: u64 = 1_000, 100 to 1_000_000;
    /// Entries restored to the Merkle trees per step, or to the indexes per round, after a table has been repaired.
    /// Each 4 KiB of a value counts as an additional entry.
    recount_entries: usize = 4_096, 1_024 to 1 << 20;
    /// Entries that a node adds to its Merkle trees before it starts serving requests. If the node loads saved trees
    /// instead, every 32 bytes count as one entry.
    counted_at_start: usize = 16_384, 0 to 1 << 20;
    /// Entries processed per step while the remaining trees are loaded or computed.
    counted_at_once: usize = 256, 1 to 1 << 16;
    /// Slots whose Merkle roots are compared per transfer request.
    transfer_roots: usize = ROOTS_MAX, 4 to ROOTS_MAX;
    /// Bytes that a transfer collects before it writes them straight to tables. The first sixteenth of this amount goes
    /// through the log, so that small transfers create no tables.
    ingested_bytes: u64 = 16 << 20, 1 to 256 << 20;
    /// Microseconds that a request may take before transfers, repairs and hand-offs slow down for it. They also ignore
    /// any request that takes less than twice the usual time.
    tolerated_micros: u64 = 0, 0 to 60_000_000;
    /// Bytes per page when a replica refetches data that it has lost. A page is cut off once it reaches this size.
    refetch_bytes: usize = 256 << 10, 1 to 256 << 10;
    /// Entries per page of refetched data.
    refetch_entries: usize = PAGE_ENTRIES_MAX, 1 to PAGE_ENTRIES_MAX;
    /// Registers whose latest state a node caches so that the next change takes only one round trip.
    registers_in_hand: usize = 8_192, 0 to 1 << 20;
    /// Damaged ranges listed per page of refetched data.
    refetch_unknown: usize = UNKNOWN_MAX, 1 to UNKNOWN_MAX;
    /// Bytes of memory for the data refetched for a damaged table. More extensive damage requires operator
    /// intervention.
    refetch_memory: usize = 256 << 20, 67_108_864 to u32::MAX;
    /// Milliseconds for which a block must stay unreadable before a repair may replace it.
    read_errors_millis: u64 = 60_000, 0 to 3_600_000;
    /// Late requests that a node may resend to one peer in a burst, without evidence that their frames were lost.
    resends_burst: u64 = 16, 0 to 1_024;
    /// Bytes of hints, repairs or pages that may be in flight to a peer even if its link is slow.
    in_flight_bytes: usize = 32 << 10, 512 to 1 << 20;
    /// Keys that may wait to be sent to a peer that lacks them. A later comparison finds the rest.
    repairs_waiting: usize = 16_384, 128 to 1 << 20;
    /// Removed entries that a page of data, or a scan of the index of expiry times or deleted keys, skips per step.
    removed_skipped: usize = 16_384, 64 to 1 << 20;
    /// Bytes of data from which concurrent edits of a key share writes, once 64 times as much is in flight. Concurrent
    /// reads of such a key share copies and repairs.
    grouped_bytes: usize = 4_096, 0 to u32::MAX;
    /// Writes and queries for one such key that may be in flight regardless of its size.
    edits_in_flight: usize = 4, 1 to 1 << 20;
    /// Waiting edits that may join another edit's write. The limit keeps steps short.
    edits_grouped: usize = 32, 1 to 256;
    /// Milliseconds for which a node remembers a silent node that is not a member.
    former_millis: u64 = 3_600_000, 1_000 to u32::MAX;
}

/// Returns all the limits that are set independently on each node.
pub fn all() -> impl Iterator<Item = &'static Limit> {
    [Limits::ALL, GossipLimits::ALL, storage::Config::ALL].into_iter().flatten()
}
