//! [`SlotScan`]: a resumable scan that sorts the keys of a slot into its leaves.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::Slot;
use crate::base::sorted::SortedMap;
use crate::causal::siblings::SiblingsRef;
use crate::disk::Disk;
use crate::node::replica::fingerprint::fingerprint;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::repair::merkle::{LEAVES, leaf_of};
use crate::repair::page::{Listing, Span};
use crate::ring::token::slot_of;
use crate::storage::{OnDamage, ReadError, ScanSize};

/// A scan drops a leaf that has more than this many queued pages, because the peer is unlikely to request them.
const PAGES_MAX: usize = 4;
/// The approximate memory for a queued entry apart from its key, in bytes.
const QUEUED_BYTES: usize = 64;

#[derive(Clone, Debug, Hash)]
pub struct SlotScan {
    pub slot: Slot,
    /// The engine key at which the scan resumes; `None` at the end of the slot.
    next: Option<Vec<u8>>,
    leaves: SortedMap<u8, LeafQueue>,
    /// The amount of data that the scan has passed.
    passed: ScanSize,
    /// Whether the scan has served a page other than a first one in this round.
    pub is_in_use: bool,
}

/// All keys of a leaf that follow `after` and that the scan has passed, each with its fingerprint.
#[derive(Clone, Debug, Default, Hash)]
struct LeafQueue {
    after: Option<Bytes>,
    entries: VecDeque<(Bytes, u128)>,
    bytes: usize,
    has_served: bool,
}

impl LeafQueue {
    /// Returns the number of entries that precede `span`.
    fn count_before(&self, span: &Span) -> usize {
        self.entries.partition_point(|(key, _)| Some(key) <= span.after.as_ref())
    }

    fn skip_to(&mut self, span: &Span) {
        let skipped = self.entries.drain(..self.count_before(span));
        self.bytes -= skipped.map(|(key, _)| key.len() + QUEUED_BYTES).sum::<usize>();
        self.after.clone_from(&span.after);
        self.has_served = true;
    }
}

/// Returns the lowest engine key that can belong to `span`.
pub fn start_of(span: &Span) -> Vec<u8> {
    let mut start = keyspace::slot_range(span.slot).0;
    start.extend(span.after.iter().flat_map(|after| after.iter().chain(&[0])));
    start
}

impl SlotScan {
    /// Prepares to collect the keys of `leaves`, from the place at which `span` starts.
    pub fn new(span: &Span, leaves: impl Iterator<Item = u8>) -> SlotScan {
        let queue = || LeafQueue { after: span.after.clone(), ..LeafQueue::default() };
        let (next, leaves) = (Some(start_of(span)), leaves.map(|leaf| (leaf, queue())).collect());
        SlotScan { slot: span.slot, next, leaves, passed: ScanSize::default(), is_in_use: false }
    }

    /// Returns the approximate memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.leaves.values().map(|queue| queue.bytes).sum()
    }

    /// Returns whether this scan can list `span`. A repeated first page belongs to a later comparison.
    pub fn serves(&self, span: &Span) -> bool {
        let Some(queue) = self.leaves.get(&span.leaf) else { return false };
        let is_fresh = span.after.is_some() || !queue.has_served;
        is_fresh && queue.after <= span.after && self.next.as_ref().is_none_or(|next| start_of(span) <= *next)
    }

    /// Returns the engine key from which a page of `span` has to read, or `None` if the page is ready.
    pub fn next_read(&self, span: &Span, page: ScanSize) -> Option<Vec<u8>> {
        let queue = self.leaves.get(&span.leaf)?;
        self.next.clone().filter(|_| queue.entries.len() - queue.count_before(span) <= self.page_keys(page))
    }

    /// Returns the number of keys per page. If values are large, the pages of all leaves together cover `page.bytes`.
    fn page_keys(&self, page: ScanSize) -> usize {
        if self.next.is_none() || self.passed.bytes < page.bytes {
            return page.entries;
        }
        (page.bytes.saturating_mul(self.passed.entries) / self.passed.bytes / LEAVES).clamp(1, page.entries)
    }

    /// Returns a page for each of the `spans`, which this scan must serve, and the amount of data that it has read for
    /// them. After an error, the scan must be discarded.
    pub fn list(
        &mut self,
        spans: &[Span],
        page: ScanSize,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Result<(Vec<Listing>, ScanSize), ReadError> {
        for span in spans {
            self.leaves.entry(span.leaf).and_modify(|queue| queue.skip_to(span));
        }
        let scanned = self.advance(spans, page, store, disk)?;
        self.is_in_use |= spans.iter().any(|span| span.after.is_some());
        let listing = |span: &Span| {
            let entries = &self.leaves[&span.leaf].entries;
            let end = self.next.is_none() && entries.len() <= page.entries;
            Listing { entries: entries.iter().take(self.page_keys(page)).cloned().collect(), end }
        };
        let listings = spans.iter().map(listing).collect();
        self.leaves.retain(|_, queue| queue.entries.len() <= PAGES_MAX * page.entries);
        Ok((listings, scanned))
    }

    /// Reads until every span has more than a full page. After `page.bytes`, one key per span is enough: the peer needs
    /// that key to ask for the rest.
    fn advance(
        &mut self,
        spans: &[Span],
        page: ScanSize,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Result<ScanSize, ReadError> {
        let mut scanned = ScanSize::default();
        let Some(from) = spans.iter().find_map(|span| self.next_read(span, page)) else { return Ok(scanned) };
        let full = self.page_keys(page);
        self.next = None;
        let to = keyspace::slot_range(self.slot).1;
        let mut deletions = 0;
        store.engine.visit_all(&from, &to, OnDamage::Fail, disk, &mut |engine_key, value| {
            let Some(value) = value else {
                deletions += 1;
                return true;
            };
            let enough = if scanned.bytes < page.bytes { full + 1 } else { 1 };
            if spans.iter().all(|span| self.leaves[&span.leaf].entries.len() >= enough) {
                self.next = Some(engine_key.to_vec());
                return false;
            }
            scanned.entries += 1;
            scanned.bytes += engine_key.len() + value.len();
            self.collect(engine_key, value);
            true
        })?;
        self.passed.entries += scanned.entries;
        self.passed.bytes += scanned.bytes;
        // Removed keys cost time until a compaction drops them, although they do not fill a page.
        Ok(ScanSize { entries: scanned.entries + deletions, ..scanned })
    }

    fn collect(&mut self, engine_key: &[u8], value: &[u8]) {
        if let Some((_, key)) = keyspace::parse_data_key(engine_key)
            && let Some(queue) = self.leaves.get_mut(&leaf_of(key))
            && slot_of(key) == self.slot
            && let Ok(siblings) = keyspace::decode_value::<SiblingsRef>(value)
            && let Some(digest) = fingerprint(&siblings)
        {
            queue.entries.push_back((Bytes::new(key), digest));
            queue.bytes += key.len() + QUEUED_BYTES;
        }
    }
}
