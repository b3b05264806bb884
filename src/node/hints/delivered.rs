//! [`Delivered`]: the hints that this node has just handed off.
//!
//! A request asks a key's replicas and the keepers of their hints at the same time. If a hand-off ends after a replica
//! has replied but before the keeper does, neither has the hinted write when it is asked. A read or a listing would
//! then miss the write, and a delete would leave it in place for good. A keeper therefore still reports a delivered
//! hint for a while.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::repair::refetch::Place;
use crate::ring::token::slot_of;

/// The approximate memory that an entry needs in addition to its key and values, in bytes.
const ENTRY_BYTES: usize = 512;

#[derive(Clone, Debug, Default, Hash)]
pub struct Delivered {
    hints: SortedMap<Place, DeliveredHints>,
    /// The size of the young generation, and when it began.
    bytes: usize,
    since: Instant,
}

/// The merged hints for one key.
#[derive(Clone, Debug, Hash)]
struct DeliveredHints {
    siblings: Arc<Siblings>,
    /// When the last one was delivered.
    at: Instant,
    is_young: bool,
}

impl Delivered {
    pub fn insert(&mut self, key: &Bytes, mut hint: Arc<Siblings>, ctx: &Context) {
        if let Some(earlier) = self.get(key, ctx) {
            Arc::make_mut(&mut hint).merge(earlier);
        }
        let (bytes, max) =
            (ENTRY_BYTES + key.len() + hint.value_bytes(), ctx.config.limits.delivered_bytes / 2);
        if bytes > max {
            return;
        }
        if self.bytes + bytes > max {
            self.age(ctx);
        }
        self.bytes += bytes;
        let entry = DeliveredHints { siblings: hint, at: ctx.now.mono, is_young: true };
        self.hints.insert((slot_of(key), key.clone()), entry);
    }

    /// Returns the hints for `key` whose delivery an open request may have missed.
    pub fn get(&self, key: &Bytes, ctx: &Context) -> Option<&Siblings> {
        let entry = self.hints.get(&(slot_of(key), key.clone()))?;
        (ctx.now.mono.since(entry.at) < ctx.config.consistency.timeout).then_some(&entry.siblings)
    }

    /// Returns the keys in `from..to` for which [`Delivered::get`] may have hints.
    pub fn places<'a>(&'a self, from: &'a Place, to: &'a Place) -> impl Iterator<Item = &'a Place> {
        self.hints.range(from..to).map(|(place, _)| place)
    }

    /// Frees the memory of the hints that are no longer reported.
    pub fn round(&mut self, ctx: &Context) {
        if ctx.now.mono.since(self.since) >= ctx.config.consistency.timeout {
            self.age(ctx);
        }
    }

    fn age(&mut self, ctx: &Context) {
        self.hints.retain(|_, entry| core::mem::take(&mut entry.is_young));
        (self.bytes, self.since) = (0, ctx.now.mono);
    }
}
