//! [`Evictions`]: keeps a late attempt at a request from being applied after a register has forgotten the request.
//!
//! A register records only its last [`DONE_MAX`] requests. If more than that pass while an attempt is on its way, one
//! of them may have been a retry of the same request. Refusing every such attempt would cripple a hot key, whose
//! requests routinely queue behind that many others. A proposer therefore remembers the records that its own changes
//! have evicted, and is in doubt only about those that other nodes have evicted since the attempt began.
//!
//! That comparison involves two wall clocks. A wrong clock can make a proposer refuse a new request or overlook a
//! repeated one, but never apply a request that the register still records.

use crate::base::checksum::state_hash;
use crate::base::id::RequestId;
use crate::base::limits::DONE_MAX;
use crate::base::recent::Recent;
use crate::base::sorted::SortedMap;
use crate::base::time::WallTime;
use crate::causal::done::Entry;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;

/// The number of records in a generation: twice the number of requests that can queue at a node by default.
const GENERATION: usize = 1 << 15;

/// The requests that have been the oldest on a full register, in a state that this node has changed.
#[derive(Clone, Debug, Default, Hash)]
pub struct Evictions {
    /// Indexed by the hash of the register's key and by the request.
    records: Recent<(u64, RequestId), EvictedRecord>,
    /// When the young generation began.
    aged: WallTime,
    /// When the old generation began. Earlier records are gone.
    forgotten: WallTime,
}

#[derive(Clone, Copy, Debug, Hash)]
struct EvictedRecord {
    stamp: WallTime,
    /// The register's [horizon](EvictionBatch::horizon) at the time.
    horizon: WallTime,
}

/// The records that a round would evict. They count only once its proposal is chosen.
#[derive(Clone, Debug, Default, Hash)]
pub struct EvictionBatch {
    /// The time after which this node knows of every request that has changed the register.
    horizon: WallTime,
    stamps: SortedMap<RequestId, WallTime>,
}

impl EvictionBatch {
    /// Notes the record that the next change to `state` will evict.
    pub fn note(&mut self, state: &Siblings) {
        if let Some(oldest) = next_evicted(state) {
            self.stamps.insert(oldest.id, oldest.stamp);
        }
    }
}

impl Evictions {
    /// Starts a batch of changes to `base`.
    pub fn batch(&self, key: &[u8], base: &Siblings, ctx: &Context) -> EvictionBatch {
        let mut batch = EvictionBatch::default();
        batch.note(base);
        if let Some(oldest) = next_evicted(base) {
            // No other node has evicted anything if the oldest record is the one that this node has left.
            let own = self.records.get(&(state_hash(&key), oldest.id)).filter(|it| it.stamp == oldest.stamp);
            let horizon = own.map_or(oldest.stamp, |own| own.horizon.max(self.forgotten).min(oldest.stamp));
            // A stamp from the far future tells nothing, and would block the register until its time had come.
            if horizon.0 <= ctx.now.wall.0.saturating_add(ctx.config.clock_skew_max.0) {
                batch.horizon = horizon;
            }
        }
        batch
    }

    /// Returns whether a request may have been applied although `state` has no record of it. `began` is when this
    /// attempt reached its first node.
    pub fn may_hide(
        &self,
        key: &[u8],
        state: &Siblings,
        batch: &EvictionBatch,
        id: RequestId,
        began: WallTime,
    ) -> bool {
        next_evicted(state).is_some()
            && state.done().find(id).is_none()
            && (began < batch.horizon
                || batch.stamps.contains_key(&id)
                || self.records.get(&(state_hash(&key), id)).is_some())
    }

    /// Remembers the records of a batch whose proposal has been chosen.
    pub fn keep(&mut self, key: &[u8], batch: &EvictionBatch, now: WallTime) {
        for (&id, &stamp) in batch.stamps.iter() {
            if self.records.young_len() >= GENERATION {
                self.records.age();
                (self.forgotten, self.aged) = (self.aged, now);
            }
            self.records.insert(
                (state_hash(&key), id),
                EvictedRecord { stamp, horizon: batch.horizon },
                usize::MAX,
            );
        }
    }
}

fn next_evicted(state: &Siblings) -> Option<&Entry> {
    let entries = state.done().entries();
    entries.first().filter(|_| entries.len() >= DONE_MAX)
}
