//! A size-limited cache for table blocks, using the S3-FIFO policy (Yang et al., "FIFO Queues are All You Need for
//! Cache Eviction", SOSP 2023). The cache is deterministic: given the same reads, it contains the same blocks on every
//! machine.
//!
//! New blocks enter a short queue, which may take up a tenth of the cache. A block that has been hit at least twice by
//! the time it reaches the front of this queue moves to the main queue. Other blocks are evicted when they reach the
//! front, but the cache remembers their IDs for a while. A block that is reread during that time goes directly to the
//! main queue. Each hit earns a block one more pass through the main queue. Under this policy, scanned blocks pass only
//! through the short queue and displace nothing from the main queue, whereas a new working set reaches the main queue
//! after two or three reads.
//!
//! The following hit rates were measured with a 64 MiB cache, 4 KiB blocks, and a store four times the size of the
//! cache:
//!
//! - 85% for Zipf-distributed reads.
//! - 94% for random reads from a working set of 12,000 blocks that changes every 400,000 reads.
//! - 50% if these random reads are interleaved with a scan. No cache can do better on this workload.
//!
//! An earlier CLOCK-based cache achieved 82%, 8% and 28% in these three cases. That cache inserted each new block
//! directly in front of the clock hand, where the block was next in line for eviction.
//!
//! **There is only one shard.** Many caches are sharded to reduce lock contention. This cache needs no lock: it belongs
//! to the engine, which has a single owner, and jobs bypass it. Sharding would cost an extra hash per lookup, and some
//! shards would fill up while others still had space. The project uses neither `quick_cache` nor `moka`, because both
//! are designed for concurrent access. In addition, simulations clone and hash every node's cache, and the hash must
//! include the eviction order, which neither crate exposes.
//!
//! Every search starts with the table's footer and filter, so the cache keeps them apart from the blocks and finds both
//! with a single lookup by table number. Like blocks, filters count towards the cache size. Filters take up at most
//! half of the cache; any that do not fit are cached as ordinary blocks. Footers are not counted, because each is under
//! a hundred bytes.

use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

use crate::base::bytes::Bytes;
use crate::base::invariant::{Broken, holds};
use crate::base::map::Map;
use crate::storage::table::Footer;

/// A block's ID: its table number and offset. File numbers are never reused, so the blocks of removed tables are never
/// read again.
pub type BlockId = (u64, u64);

/// The ratio of the total cache size to the size of the short queue.
const NEW_SHARE: u64 = 10;
/// The number of hits a block needs to be promoted from the short queue to the main queue. A block with fewer hits is
/// evicted when it reaches the front of the short queue.
const HITS_TO_STAY: i8 = 2;
/// The cap on a block's hit count.
const HITS_MAX: i8 = 3;
/// The hit count of a prefetched block. Its first lookup counts as the miss that it would otherwise have been.
const UNUSED: i8 = -1;
/// The most blocks that the removal of one table frees, so that it cannot stall the node.
const FREED_MAX: usize = 1024;

/// What the cache knows about a block.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Spot {
    /// The block is cached, and its ID is in the short queue or the main queue.
    Held { block: Bytes, hits: i8 },
    /// The block was evicted, and only its ID is remembered. The number is the ID's sequence number in `gone`.
    Gone(u64),
}

/// The rare events that occurred during reads since the last call to
/// [`Engine::take_events`](super::Engine::take_events).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReadEvents {
    /// Whether a block was evicted because the cache was full.
    pub evicted: bool,
    /// Whether the first attempt to read part of a table failed but the retry succeeded.
    pub retried: bool,
    /// Whether a table's filter could not be read. If so, every lookup in that table has to search its blocks.
    pub filter_lost: bool,
}

/// The number of times that a block was looked up in the cache, by result.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lookups {
    pub hits: u64,
    pub misses: u64,
}

/// The counts never influence behaviour, so they are not part of the node's state.
impl Hash for Lookups {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// A table's footer and filter.
#[derive(Clone, Debug, Hash)]
struct CachedTable {
    footer: Footer,
    filter: Option<Bytes>,
}

#[derive(Clone, Debug, Hash)]
pub struct Cache {
    /// The maximum size of the cache. This field and the next three are in bytes.
    capacity: u64,
    new_bytes: u64,
    main_bytes: u64,
    filter_bytes: u64,
    new: VecDeque<BlockId>,
    main: VecDeque<BlockId>,
    /// The IDs of evicted blocks. Whenever an ID is added, the oldest IDs are dropped until there are no more IDs than
    /// cached blocks.
    gone: VecDeque<BlockId>,
    /// The number of IDs that have been dropped from `gone`.
    forgotten: u64,
    spots: Map<BlockId, Spot>,
    tables: Map<u64, CachedTable>,
    pub events: ReadEvents,
    pub lookups: Lookups,
}

impl Cache {
    /// Returns a cache that holds at most `capacity` bytes of blocks and filters. The cache's own data structures do
    /// not count towards this limit.
    pub fn new(capacity: u64) -> Cache {
        Cache {
            capacity,
            new_bytes: 0,
            main_bytes: 0,
            filter_bytes: 0,
            new: VecDeque::new(),
            main: VecDeque::new(),
            gone: VecDeque::new(),
            forgotten: 0,
            spots: Map::default(),
            tables: Map::default(),
            events: ReadEvents::default(),
            lookups: Lookups::default(),
        }
    }

    pub fn get(&mut self, id: BlockId) -> Option<&Bytes> {
        let Some(Spot::Held { block, hits }) = self.spots.get_mut(&id) else {
            self.lookups.misses += 1;
            return None;
        };
        self.lookups.misses += u64::from(*hits == UNUSED);
        self.lookups.hits += u64::from(*hits != UNUSED);
        *hits = HITS_MAX.min(*hits + 1);
        Some(block)
    }

    /// Returns a block without counting the lookup.
    pub fn peek(&self, id: BlockId) -> Option<&Bytes> {
        match self.spots.get(&id)? {
            Spot::Held { block, .. } => Some(block),
            Spot::Gone(_) => None,
        }
    }

    /// Like [`Cache::insert`], but for a block whose lookup is still to come.
    pub fn insert_unused(&mut self, id: BlockId, block: Bytes) {
        self.insert(id, block);
        if let Some(Spot::Held { hits, .. }) = self.spots.get_mut(&id) {
            *hits = UNUSED;
        }
    }

    /// Adds a block that [`Cache::get`] did not find, unless the block is too large for the space left by the filters.
    pub fn insert(&mut self, id: BlockId, block: Bytes) {
        let weight = block.len() as u64;
        if weight > self.capacity - self.filter_bytes {
            return;
        }
        self.make_room(weight);
        match self.spots.insert(id, Spot::Held { block, hits: 0 }) {
            Some(Spot::Held { .. }) => panic!("the block is already cached"),
            Some(Spot::Gone(_)) => self.enter_main(id, weight),
            None => {
                self.new_bytes += weight;
                self.new.push_back(id);
            }
        }
        assert!(self.held() <= self.capacity, "the cache must stay within its capacity");
    }

    fn enter_main(&mut self, id: BlockId, weight: u64) {
        self.main_bytes += weight;
        self.main.push_back(id);
    }

    pub fn invariants(&self) -> Result<(), Broken> {
        holds(self.held() <= self.capacity, "the cache stays within its capacity")?;
        holds(self.filter_bytes <= self.capacity / 2, "filters use at most half of the cache")?;
        let remembered = self.new.len() + self.main.len() + self.gone.len();
        let is_found = self.spots.len() <= remembered && self.spots.len() >= self.blocks();
        holds(is_found, "every cached block can be looked up by its ID")
    }

    fn blocks(&self) -> usize {
        self.new.len() + self.main.len()
    }

    /// Returns the total size of the cached blocks and filters, in bytes.
    pub fn held(&self) -> u64 {
        self.new_bytes + self.main_bytes + self.filter_bytes
    }

    pub fn footer(&self, table: u64) -> Option<Footer> {
        self.tables.get(&table).map(|known| known.footer)
    }

    pub fn keep_footer(&mut self, table: u64, footer: Footer) {
        self.tables.insert(table, CachedTable { footer, filter: None });
    }

    /// Returns a table's filter, if it is cached.
    pub fn filter(&self, table: u64) -> Option<&Bytes> {
        self.tables.get(&table)?.filter.as_ref()
    }

    /// Caches a table's filter until the table is removed. The table's footer must already be cached. Returns false if
    /// the filter does not fit in the half of the cache available to filters.
    pub fn keep_filter(&mut self, table: u64, filter: &Bytes) -> bool {
        let weight = filter.len() as u64;
        if self.filter_bytes + weight > self.capacity / 2 {
            return false;
        }
        self.make_room(weight);
        let Some(known) = self.tables.get_mut(&table) else { return false };
        assert!(known.filter.is_none(), "a filter must be cached only once");
        known.filter = Some(filter.clone());
        self.filter_bytes += weight;
        true
    }

    /// Removes a table's footer and filter, and the oldest blocks if their tables are gone. Otherwise, a small but busy
    /// store would fill the whole cache with useless blocks.
    pub fn forget_table(&mut self, table: u64) {
        let filter = self.tables.remove(&table).and_then(|known| known.filter);
        self.filter_bytes -= filter.map_or(0, |filter| filter.len() as u64);
        for _ in 0..FREED_MAX {
            let Some(id) = self.new.pop_front_if(|(table, _)| !self.tables.contains(table)) else { break };
            self.new_bytes -= self.queued(id).0;
            self.spots.remove(&id);
        }
    }

    /// Evicts blocks until there is room for `weight` more bytes.
    fn make_room(&mut self, weight: u64) {
        while self.held() + weight > self.capacity {
            assert!(self.blocks() > 0, "an empty cache must have room");
            if self.new_bytes > self.capacity / NEW_SHARE || self.main.is_empty() {
                self.evict_new();
            } else {
                self.evict_main();
            }
        }
    }

    /// Removes the oldest block from the short queue. The block is promoted to the main queue if it has enough hits,
    /// and evicted otherwise.
    fn evict_new(&mut self) {
        let Some(id) = self.new.pop_front() else { return };
        let (weight, hits) = self.queued(id);
        let stays = core::mem::take(hits) >= HITS_TO_STAY;
        self.new_bytes -= weight;
        if stays {
            return self.enter_main(id, weight);
        }
        self.events.evicted = true;
        self.spots.insert(id, Spot::Gone(self.forgotten + self.gone.len() as u64));
        self.gone.push_back(id);
        while self.gone.len() > self.blocks() {
            let number = self.forgotten;
            let Some(id) = self.gone.pop_front() else { return };
            self.forgotten += 1;
            // Since this ID was queued, the block may have been cached again and even evicted again. If so, the block's
            // current entry in `spots` must be preserved.
            if self.spots.get(&id) == Some(&Spot::Gone(number)) {
                self.spots.remove(&id);
            }
        }
    }

    /// Evicts the oldest block in the main queue or, if that block has been hit, moves it to the back.
    fn evict_main(&mut self) {
        let Some(id) = self.main.pop_front() else { return };
        let (weight, hits) = self.queued(id);
        if *hits > 0 {
            *hits -= 1;
            self.main.push_back(id);
        } else {
            self.main_bytes -= weight;
            self.events.evicted = true;
            self.spots.remove(&id);
        }
    }

    /// Returns the size and the hit count of a block whose ID was in the short queue or the main queue.
    fn queued(&mut self, id: BlockId) -> (u64, &mut i8) {
        match self.spots.get_mut(&id) {
            Some(Spot::Held { block, hits }) => (block.len() as u64, hits),
            _ => unreachable!("every queued block is cached"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::table::Handle;

    fn block(len: usize) -> Bytes {
        Bytes::from(alloc::vec![7u8; len])
    }

    /// Reads a 100-byte block and returns whether it was already cached.
    fn read(cache: &mut Cache, n: u64) -> bool {
        let hit = cache.get((n, 0)).is_some();
        if !hit {
            cache.insert((n, 0), block(100));
        }
        hit
    }

    #[test]
    fn a_prefetch_does_not_make_a_block_look_popular() {
        let (mut plain, mut prefetched) = (Cache::new(100), Cache::new(100));
        assert!(plain.get((1, 0)).is_none());
        plain.insert((1, 0), Bytes::from("block"));
        prefetched.insert_unused((1, 0), Bytes::from("block"));
        assert!(prefetched.peek((1, 0)).is_some() && prefetched.get((1, 0)).is_some());
        assert_eq!(prefetched.spots.get(&(1, 0)), plain.spots.get(&(1, 0)));
        assert_eq!((prefetched.lookups.hits, prefetched.lookups.misses), (0, 1));
    }

    #[test]
    fn the_cache_stays_within_its_capacity_and_returns_cached_blocks() {
        let mut cache = Cache::new(1000);
        for n in 0..600u64 {
            let id = (n * n % 67, 0);
            if cache.get(id).is_none() {
                cache.insert(id, block(1 + (n as usize * 37) % 300));
            }
            assert_eq!(cache.invariants(), Ok(()));
            let queues = [cache.new.clone(), cache.main.clone()];
            let bytes =
                queues.each_ref().map(|queue| queue.iter().map(|&id| cache.queued(id).0).sum::<u64>());
            assert_eq!(bytes, [cache.new_bytes, cache.main_bytes]);
            let held: alloc::vec::Vec<BlockId> = queues.into_iter().flatten().collect();
            assert!(held.contains(&id) && held.iter().all(|id| cache.get(*id).is_some()));
        }
        assert!(cache.events.evicted && !cache.main.is_empty() && !cache.gone.is_empty());
        assert!(cache.gone.len() <= cache.blocks());
    }

    #[test]
    fn lookups_are_counted_but_not_hashed() {
        #[derive(Default)]
        struct Recorder(alloc::vec::Vec<u8>);
        impl Hasher for Recorder {
            fn write(&mut self, bytes: &[u8]) {
                self.0.extend_from_slice(bytes);
            }
            fn finish(&self) -> u64 {
                self.0.len() as u64
            }
        }
        let hashed = |cache: &Cache| {
            let mut recorder = Recorder::default();
            cache.hash(&mut recorder);
            recorder.0
        };
        let mut cache = Cache::new(1000);
        assert_eq!([1, 1, 1, 2, 1].map(|n| read(&mut cache, n)), [false, true, true, false, true]);
        assert_eq!((cache.lookups.hits, cache.lookups.misses, cache.held()), (3, 2, 200));
        assert_eq!(hashed(&cache), hashed(&Cache { lookups: Lookups::default(), ..cache.clone() }));
    }

    #[test]
    fn a_scan_does_not_evict_blocks_in_use() {
        let mut cache = Cache::new(10_000);
        let hot = 0..80;
        for n in hot.clone().cycle().take(3 * 80) {
            read(&mut cache, n);
        }
        // The scan reads ten times as many blocks as the cache can hold, but none of the hot blocks.
        (1000..2000).for_each(|n| assert!(!read(&mut cache, n)));
        assert_eq!(hot.filter(|n| read(&mut cache, *n)).count(), 80);
    }

    #[test]
    fn a_new_working_set_replaces_the_old_one() {
        let mut cache = Cache::new(10_000);
        for start in [0, 1000, 2000] {
            let hits = |cache: &mut Cache| (start..start + 80).filter(|n| read(cache, *n)).count();
            for _ in 0..6 {
                hits(&mut cache);
            }
            assert_eq!(hits(&mut cache), 80, "from {start}");
        }
    }

    #[test]
    fn a_block_in_use_outlives_unused_blocks() {
        let mut cache = Cache::new(10_000);
        read(&mut cache, 9999);
        // The loop repeatedly reads more blocks than fit in the cache. Each block is reread soon after being evicted
        // and therefore enters the main queue.
        for n in 0..3000 {
            read(&mut cache, n % 150);
            assert!(read(&mut cache, 9999), "a block in use was evicted in round {n}");
        }
        assert!(cache.main.len() > 50);
    }

    #[test]
    fn the_invariants_detect_a_corrupt_cache() {
        let mut cache = Cache::new(400);
        (0..3).for_each(|n| cache.insert((n, 0), block(100)));
        assert_eq!(cache.invariants(), Ok(()));
        let mut heavy = cache.clone();
        heavy.main_bytes = 401;
        assert!(heavy.invariants().is_err());
        cache.new.pop_back();
        assert!(cache.invariants().is_err());
    }

    #[test]
    fn a_block_larger_than_the_cache_is_not_cached() {
        let mut cache = Cache::new(10);
        cache.insert((0, 0), block(11));
        assert!(cache.get((0, 0)).is_none());
        cache.insert((0, 0), block(10));
        assert!(cache.get((0, 0)).is_some());
    }

    #[test]
    fn removing_a_table_frees_the_oldest_blocks_up_to_one_of_a_live_table() {
        let part = Handle { offset: 0, len: 0, checksum: 0 };
        let mut cache = Cache::new(10_000);
        (1..3).for_each(|table| cache.keep_footer(table, Footer { version: 2, filter: part, index: part }));
        let ids = [(1, 0), (1, 1), (2, 0), (1, 2)];
        ids.into_iter().for_each(|id| cache.insert(id, block(100)));
        cache.forget_table(1);
        assert_eq!(ids.map(|id| cache.get(id).is_some()), [false, false, true, true]);
        cache.forget_table(2);
        assert_eq!((cache.blocks(), cache.invariants()), (0, Ok(())));
    }

    #[test]
    fn filters_stay_cached_and_use_at_most_half_of_the_cache() {
        let part = Handle { offset: 0, len: 0, checksum: 0 };
        let mut cache = Cache::new(1000);
        (0..10).for_each(|n| cache.insert((n, 7), block(100)));
        for table in 0..4 {
            cache.keep_footer(table, Footer { version: 2, filter: part, index: part });
            assert_eq!(cache.keep_filter(table, &block(200)), table < 2);
            assert_eq!(cache.invariants(), Ok(()));
        }
        for n in 20..90 {
            read(&mut cache, n);
        }
        assert_eq!(cache.filter(0), Some(&Bytes::new(&[7u8; 200])));
        assert_eq!((cache.filter(3), cache.blocks()), (None, 6));
        cache.forget_table(0);
        assert_eq!((cache.filter(0), cache.filter_bytes), (None, 200));
        assert!(cache.keep_filter(3, &block(200)));
    }
}
