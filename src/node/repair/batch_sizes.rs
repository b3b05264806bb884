//! [`BatchSizes`]: how many slots to compare with a peer at once.
//!
//! The repairs of a batch queue up ahead of client requests. After a long outage, each slot may need hundreds of
//! repairs, so the size of a batch depends on how many the previous batch needed.

use crate::base::id::{NodeId, Slot};
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::node::context::Context;
use crate::node::replica::Replica;

/// The approximate amount of data in a full batch, in bytes. The peer may scan all of it in one step.
const BATCH_SCANNED: u64 = 4 << 20;
/// The intended number of repairs per batch while this node serves requests, and while it is idle.
const REPAIRS_BUSY: u64 = 192;
const REPAIRS_IDLE: u64 = 4_096;
/// The amount of data that takes about as much work as the repair of a small value.
const REPAIR_BYTES: u64 = 2 << 10;
/// Each batch costs a round trip, so a peer that is further away than this gets proportionally larger batches.
const NEAR: Duration = Duration::from_millis(4);
/// A smaller batch might have too few leaves to earn an [invitation](crate::node::repair::catch_up::invite).
const SLOTS_MIN: usize = 2;
const REPAIRS_MIN: usize = 32;
/// The size of the first batch if at least `NEARLY_ALL` slots differ for each non-empty slot that matches.
const SLOTS_FIRST: usize = 8;
const NEARLY_ALL: usize = 16;

/// The latest batch of each comparison that has further slots.
#[derive(Clone, Debug, Default, Hash)]
pub struct BatchSizes(SortedMap<NodeId, LastBatch>);

#[derive(Clone, Copy, Debug, Hash)]
struct LastBatch {
    slots: usize,
    repairs: usize,
}

impl LastBatch {
    /// Returns how many slots like those of this batch take about as much work as `repairs` small values.
    fn slots_for(self, repairs: usize, slot_bytes: u64) -> usize {
        let by_count = |repairs| repairs * self.slots / self.repairs;
        let by_size = (repairs as u64 * REPAIR_BYTES / slot_bytes.max(1)) as usize;
        by_count(repairs).min(by_size).max(by_count(REPAIRS_MIN)).max(SLOTS_MIN)
    }
}

impl BatchSizes {
    /// Returns the number of slots in the next batch from a peer's `roots`, and starts to count its repairs.
    pub fn next(&mut self, peer: NodeId, roots: &[(Slot, u64)], replica: &Replica, ctx: &Context) -> usize {
        let (full, forest) = (full_batch(replica, ctx), &replica.store.forest);
        // Batches are taken from the end. Slots at the front that match by now would be hashed again for every batch.
        let differing = roots.iter().rev().filter(|&&(slot, root)| forest.root(slot) != root);
        let nearly_all_differ = || {
            let matching = roots.iter().filter(|&&(slot, root)| root != 0 && forest.root(slot) == root);
            let differing = differing.clone().count();
            differing > full && differing >= NEARLY_ALL * matching.count()
        };
        let slots = match self.0.remove(&peer) {
            // Another comparison has repaired these slots first, or the peer has not replied yet.
            Some(last) if last.repairs < last.slots => 2 * last.slots,
            Some(last) => {
                let slot_bytes = replica.store.engine.size() / forest.slot_count().max(1) as u64;
                last.slots_for(repairs_wanted(peer, ctx), slot_bytes)
            }
            None if nearly_all_differ() => SLOTS_FIRST,
            None => full,
        };
        let slots = slots.min(full);
        if differing.take(slots + 1).count() > slots {
            self.0.insert(peer, LastBatch { slots, repairs: 0 });
        }
        slots
    }

    pub fn note_repairs(&mut self, peer: NodeId, keys: usize) {
        self.0.entry(peer).and_modify(|batch| batch.repairs = batch.repairs.saturating_add(keys));
    }

    /// Forgets the peers that are down, because they may return with far more differences.
    pub fn round(&mut self, ctx: &Context) {
        self.0.retain(|&peer, _| ctx.usable(peer));
    }
}

fn repairs_wanted(peer: NodeId, ctx: &Context) -> usize {
    let near = if ctx.clients.is_active() { REPAIRS_BUSY } else { REPAIRS_IDLE };
    let distance = ctx.responses.writes.distance(peer).max(ctx.zone_distance(peer));
    let factor = (distance.as_nanos() / NEAR.as_nanos()).max(1);
    near.saturating_mul(factor).min(REPAIRS_IDLE) as usize
}

/// Returns the number of slots in a full batch. The more data a slot holds on average, the smaller the batch.
pub fn full_batch(replica: &Replica, ctx: &Context) -> usize {
    slots_within(
        replica.store.engine.size(),
        || replica.store.forest.slot_count(),
        ctx.config.limits.exchange_slots,
    )
}

fn slots_within(stored: u64, slots: impl Fn() -> usize, max: usize) -> usize {
    match stored > BATCH_SCANNED {
        true => (BATCH_SCANNED * slots() as u64 / stored).clamp(1, max as u64) as usize,
        false => max,
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn a_batch_shrinks_as_the_slots_grow() {
        let sizes = [0, 1 << 30, 8 << 30, 1 << 40].map(|stored| slots_within(stored, || 16_384, 64));
        assert_eq!(sizes, [64, 64, 8, 1]);
    }

    #[test]
    fn a_batch_of_large_values_has_fewer_repairs() {
        let last = LastBatch { slots: 8, repairs: 32 };
        assert_eq!([400, 16 << 10, 1 << 20].map(|bytes| last.slots_for(192, bytes)), [48, 24, 8]);
    }

    #[test]
    fn a_batch_follows_the_repairs_of_the_previous_one() {
        let (mut bench, mut sizes, peer) = (Bench::new(3), BatchSizes::default(), NodeId(2));
        let roots: Vec<_> = (0..200).map(|slot| (Slot(slot), 1)).collect();
        bench.act(|_, ctx| (0..100).for_each(|_| ctx.clients.note_served()));
        let slots = [0, 8 * 48, 4 * 1_000, 0, 4].map(|repairs| {
            sizes.note_repairs(peer, repairs);
            bench.act(|replica, ctx| sizes.next(peer, &roots, replica, ctx))
        });
        assert_eq!(slots, [8, 4, 2, 4, 64]);
    }
}
