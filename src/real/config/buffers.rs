//! The default sizes of a real node's memtable and other large buffers.
//!
//! A large memtable makes writes faster, because compaction rewrites each entry less often. However, the disk reserve
//! is five times the size of the memtable, and a small file system cannot spare that much space. (The core's own
//! default is smaller, so that short simulations still flush.) All sizes also shrink if memory is short.

use std::path::{self, Path};

use crate::node::config::Config;
use crate::real::host::inbox::{BYTES_MIN, Capacity};
use crate::real::redis::process;

/// The default memtable size on a file system with at least 4 GiB per member, in bytes.
pub const MEMTABLE_USUAL: u64 = 64 << 20;
/// The default memtable size on the smallest file systems and in `kvnode dev`, in bytes.
pub const MEMTABLE_SMALL: u64 = 8 << 20;
/// The minimum ratio of a member's share of the file system to its memtable size. This ratio limits the reserve to 8%
/// of the share.
const SHARE_RATIO: u64 = 64;
/// The part of a member's memory that is set aside for the program, its queues and its other buffers, in bytes.
const OTHER_BYTES: u64 = 128 << 20;
/// The minimum ratio of the remaining memory to the memtable size. While flushes are behind, two memtables and their
/// spare chunks take up to five times that size.
const MEMORY_RATIO: u64 = 12;
/// The largest default for the block cache, in bytes. The cache grows with the memory, because a read is much slower if
/// it has to decompress its table's index first.
const CACHE_MAX: u64 = 1 << 30;

/// Returns the default memtable size for `members` members that share the directory `data`, which need not exist yet.
pub fn memtable_bytes(data: &Path, members: u16) -> u64 {
    let data = path::absolute(data).unwrap_or_default();
    let system = data.ancestors().find_map(|folder| rustix::fs::statvfs(folder).ok());
    let bytes = system.map(|system| system.f_blocks.saturating_mul(system.f_frsize));
    // Some file systems report a size of zero.
    let bytes = bytes.filter(|&bytes| bytes > 0).unwrap_or(u64::MAX);
    for_share(bytes / u64::from(members)).min(for_memory(memory_share(members)))
}

/// Adapts the other defaults to what a member with `memory` bytes can afford.
pub fn fit(node: &mut Config, memory: u64) {
    let (storage, limits) = (&mut node.storage, &mut node.limits);
    storage.cache_bytes = fitted(storage.cache_bytes as usize, memory / 16, 8 << 20) as u64;
    storage.cache_bytes = storage.cache_bytes.max((memory / 32).min(CACHE_MAX));
    limits.answered_bytes = fitted(limits.answered_bytes, memory / 16, 16 << 20);
    limits.register_bytes = fitted(limits.register_bytes, memory / 16, 16 << 20);
    // Hints are on disk, but each takes about 270 bytes in their index, which gets a quarter of the remaining memory.
    limits.hints_max = fitted(limits.hints_max, memory.saturating_sub(OTHER_BYTES) / 1024, 1 << 16);
    // The core accepts no lower limit.
    limits.refetch_memory = fitted(limits.refetch_memory, memory / 4, 64 << 20);
}

/// Returns the size of the inbox for a member with `memory` bytes.
pub fn inbox(memory: u64) -> Capacity {
    let Capacity { peers, clients } = Capacity::default();
    Capacity {
        peers: fitted(peers, memory / 16, BYTES_MIN),
        clients: fitted(clients, memory / 16 * 3, BYTES_MIN),
    }
}

/// Lowers a `usual` limit to what is `affordable`, but not below `least`.
fn fitted(usual: usize, affordable: u64, least: usize) -> usize {
    affordable.max(least as u64).min(usual as u64) as usize
}

/// Returns the memory that each of `members` members may use, in bytes.
pub fn memory_share(members: u16) -> u64 {
    process::allowed_bytes().unwrap_or(u64::MAX) / u64::from(members)
}

fn for_memory(bytes: u64) -> u64 {
    1 << (bytes.saturating_sub(OTHER_BYTES) / MEMORY_RATIO).clamp(MEMTABLE_SMALL, MEMTABLE_USUAL).ilog2()
}

/// Returns a power of two, so that the result stays the same on file systems whose reported size fluctuates.
fn for_share(bytes: u64) -> u64 {
    1 << (bytes / SHARE_RATIO).clamp(MEMTABLE_SMALL, MEMTABLE_USUAL).ilog2()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Address, ClusterId};

    /// Returns the defaults for a range of memory sizes.
    fn defaults() -> [Config; 5] {
        [0, 256 << 20, 512 << 20, 1 << 30, u64::MAX].map(|memory| {
            let mut node = Config::new(ClusterId::of_name("c"), Address("127.0.0.1:2".into()));
            fit(&mut node, memory);
            assert!(node.validate().is_ok());
            node
        })
    }

    #[test]
    fn a_hung_replica_cannot_fill_a_small_container() {
        assert_eq!(defaults().map(|node| node.limits.answered_bytes >> 20), [16, 16, 32, 64, 256]);
    }

    #[test]
    fn a_small_container_gets_a_small_inbox() {
        let sizes = [0, 256 << 20, 1 << 30, u64::MAX].map(inbox).map(|it| (it.peers >> 20, it.clients >> 20));
        assert_eq!(sizes, [(32, 32), (32, 48), (64, 192), (64, 192)]);
    }

    #[test]
    fn a_refetch_fits_into_a_small_container() {
        assert_eq!(defaults().map(|node| node.limits.refetch_memory >> 20), [64, 64, 128, 256, 256]);
    }

    #[test]
    fn a_small_container_gets_a_small_cache_and_keeps_few_hints() {
        assert_eq!(defaults().map(|node| node.storage.cache_bytes >> 20), [8, 16, 32, 32, 1024]);
        assert_eq!(defaults().map(|node| node.limits.register_bytes >> 20), [16, 16, 32, 64, 256]);
        assert_eq!(defaults().map(|node| node.limits.hints_bytes_max >> 20), [256; 5]);
        assert_eq!(defaults().map(|node| node.limits.hints_max >> 10), [64, 128, 384, 896, 4096]);
    }

    #[test]
    fn a_small_container_gets_a_small_memtable() {
        let mebibytes = [0, 256, 384, 512, 895, 896, 1 << 20].map(|size| for_memory(size << 20) >> 20);
        assert_eq!(mebibytes, [8, 8, 16, 32, 32, 64, 64]);
    }

    #[test]
    fn a_small_file_system_gets_a_small_memtable() {
        let mebibytes = [0, 64, 1023, 1024, 4095, 4096, 1 << 20].map(|size| for_share(size << 20) >> 20);
        assert_eq!(mebibytes, [8, 8, 8, 16, 32, 64, 64]);
    }
}
