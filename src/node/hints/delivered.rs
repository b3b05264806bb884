//! [`Delivered`]: the hints that this node has just handed off.
//!
//! A request asks a key's replicas and the keepers of their hints at the same time. If a hand-off ends after a replica
//! has replied but before the keeper does, neither has the hinted write when it is asked. A read would then miss the
//! write, and a delete would leave it in place for good. A keeper therefore still reports a delivered hint for a while.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;

/// The approximate memory that an entry needs in addition to its key and values, in bytes.
const ENTRY_BYTES: usize = 512;

#[derive(Clone, Debug, Default, Hash)]
pub struct Delivered {
    /// Each key's delivered hints, and when the last one was delivered.
    hints: Recent<Bytes, (Instant, Arc<Siblings>)>,
    /// The size of the young generation, and when it began.
    bytes: usize,
    since: Instant,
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
        self.hints.insert(key.clone(), (ctx.now.mono, hint), usize::MAX);
    }

    /// Returns the hints for `key` whose delivery an open request may have missed.
    pub fn get(&self, key: &[u8], ctx: &Context) -> Option<&Siblings> {
        let (delivered, hint) = self.hints.get(key)?;
        (ctx.now.mono.since(*delivered) < ctx.config.consistency.timeout).then_some(hint)
    }

    /// Frees the memory of the hints that are no longer reported.
    pub fn round(&mut self, ctx: &Context) {
        if ctx.now.mono.since(self.since) >= ctx.config.consistency.timeout {
            self.age(ctx);
        }
    }

    fn age(&mut self, ctx: &Context) {
        self.hints.age();
        (self.bytes, self.since) = (0, ctx.now.mono);
    }
}
