//! [`LeafListings`]: lists the keys of Merkle leaves without letting large slots overwhelm the node.
//!
//! A leaf's keys are scattered over its slot, and a slot can be large: 12 MB in a store of 200 GB, or any size if its
//! keys share a hash tag. Each page of each leaf has its own message, so the node keeps its recent scans and serves all
//! leaves of a slot from one of them.
//!
//! While clients write to a large slot, some of its leaves differ in every round. Each scan of such a slot is therefore
//! followed by a pause.

mod scan;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::repair::listings::scan::SlotScan;
use crate::node::replica::store::Store;
use crate::node::replica::{keyspace, prefetch};
use crate::repair::merkle::LEAVES;
use crate::repair::page::{Listing, Span};
use crate::storage::{ReadError, ScanSize};

const SCANS_MAX: usize = 16;
/// The memory for the keys of all scans, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// A slot is large if one step scans this many units. Each entry counts as one unit.
const LARGE: usize = 8_192;
/// This many bytes count as a further unit.
const BYTES_PER_UNIT: usize = 512;
/// A listed key lengthens the pause by this many units, because it has to cross the network.
const UNITS_PER_KEY: usize = 16;
/// Long keys count by their size instead: one unit for this many bytes.
const LISTED_BYTES_PER_UNIT: usize = 4;
const PAUSE_PER_UNIT: Duration = Duration::from_micros(8);

#[derive(Clone, Debug, Default, Hash)]
pub struct LeafListings {
    /// The recent scans, each with its peer. The most recently used one comes first.
    scans: VecDeque<(NodeId, SlotScan)>,
    /// The large slots, each with the time before which no further listing may start.
    paused: SortedMap<Slot, Instant>,
}

impl LeafListings {
    /// Discards the expired pauses, and the scans that no listing continues.
    pub fn round(&mut self, now: Instant) {
        self.scans.retain_mut(|(_, scan)| core::mem::take(&mut scan.is_in_use));
        self.paused.retain(|_, until| now < *until);
    }

    /// Returns whether a peer's request for `span` may be answered. A listing that has begun always continues.
    pub fn admits(&self, span: &Span, now: Instant) -> bool {
        span.after.is_some() || self.paused.get(&span.slot).is_none_or(|&until| until <= now)
    }

    /// Returns the next page for each of the `spans`, which must differ only in their leaves. A page may lack the
    /// latest writes, just as if the network had delayed it.
    pub fn read(
        &mut self,
        peer: NodeId,
        spans: &[Span],
        store: &mut Store,
        ctx: &mut Context,
    ) -> Result<Vec<Listing>, ReadError> {
        let Some(first) = spans.first() else { return Ok(Vec::new()) };
        let mut scan = match self.position(peer, first.slot).and_then(|at| self.scans.remove(at)) {
            Some((_, scan)) if spans.iter().all(|span| scan.serves(span)) => {
                ctx.fact(Fact::SlotScanReused);
                scan
            }
            // Once a second leaf has come up, more are likely to follow.
            Some(_) => SlotScan::new(first, 0..LEAVES as u8),
            None => SlotScan::new(first, spans.iter().map(|span| span.leaf)),
        };
        let (listings, scanned) = scan.list(spans, page_size(ctx), store, ctx.disk)?;
        let units = |it: &Listing| (it.entries.len() * UNITS_PER_KEY).max(it.bytes() / LISTED_BYTES_PER_UNIT);
        let listed: usize = listings.iter().map(units).sum();
        let cost = scanned.entries + scanned.bytes / BYTES_PER_UNIT;
        if cost >= LARGE || self.paused.contains_key(&first.slot) {
            let until = self.paused.entry(first.slot).or_insert(ctx.now.mono);
            *until = ctx.now.mono.max(*until) + PAUSE_PER_UNIT.saturating_mul((cost + listed) as u64);
        }
        self.scans.truncate(SCANS_MAX - 1);
        self.scans.push_front((peer, scan));
        while self.scans.iter().map(|(_, scan)| scan.bytes()).sum::<usize>() > BYTES_MAX {
            self.scans.pop_back();
        }
        Ok(listings)
    }

    /// Prepares [`LeafListings::read`]. Returns false while the disk is loading.
    pub fn prefetch(&self, peer: NodeId, span: &Span, store: &mut Store, ctx: &mut Context) -> bool {
        let scan = self.position(peer, span.slot).map(|at| &self.scans[at].1);
        let from = match scan.filter(|scan| scan.serves(span)) {
            Some(scan) => scan.next_read(span, page_size(ctx)),
            None => Some(scan::start_of(span)),
        };
        let to = keyspace::slot_range(span.slot).1;
        from.is_none_or(|from| prefetch::range((from, to), step_size(ctx), store, ctx.disk))
    }

    fn position(&self, peer: NodeId, slot: Slot) -> Option<usize> {
        self.scans.iter().position(|(other, scan)| (*other, scan.slot) == (peer, slot))
    }
}

/// Returns the number of keys in a full page, and the number of scanned bytes after which a page ends early.
fn page_size(ctx: &Context) -> ScanSize {
    prefetch::data_size(ctx.config.limits.exchange_keys)
}

/// Returns roughly the most that one call to [`LeafListings::read`] scans.
fn step_size(ctx: &Context) -> ScanSize {
    let page = page_size(ctx);
    ScanSize { entries: (page.entries + 1) * LEAVES, ..page }
}

#[cfg(test)]
mod tests;
