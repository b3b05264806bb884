//! Removes the data for slots that have moved to other nodes. Removal starts only after the layout change has
//! completed, by which time the new replicas have the data.
//!
//! However, if this node's cluster has yielded to another cluster with the same name, the new replicas do not have this
//! node's data. In that case, the node first converts each key's siblings into a hint for one of the key's replicas.
//! These hints are handed off as usual.

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::causal::siblings::Siblings;
use crate::member::gossip::Join;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::store::StoreError;
use crate::node::replica::surplus::Surplus;
use crate::node::replica::{Replica, pages, promises};
use crate::ring::placement::Placement;

/// A function that stores a key's siblings as a hint for the given node, and returns whether it succeeded.
pub type HandOver<'a> = dyn FnMut(NodeId, &Bytes, &Siblings, &mut Replica, &mut Context) -> bool + 'a;

/// Tracks the progress of surplus removal. After a restart, removal starts over from the first slot.
#[derive(Clone, Debug, Default, Hash)]
pub struct SurplusRemoval {
    next: Slot,
    /// The key that has become a hint but could not be removed. A large hint can itself fill the memtable, so storing
    /// it again before each attempt could block the removal for ever.
    hinted: Option<Bytes>,
}

impl SurplusRemoval {
    /// Processes the next batch of entries from the affected slots. Returns true if none remain.
    pub fn round(
        &mut self,
        surplus: Surplus,
        hand_over: &mut HandOver,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> bool {
        let Some(placement) = ctx.placement.filter(|placement| !placement.history().is_changing()) else {
            return false;
        };
        // A former member keeps its data, which an operator may want to inspect. A spare has to be empty before it can
        // rejoin.
        let is_former = placement.layout().member(ctx.me()).is_none() && surplus == Surplus::Known;
        let keeps_all = is_former && ctx.config.join != Join::Spare || surplus == Surplus::GivenUp;
        let is_unsettled = replica.store.is_counting() || replica.store.ingestion.is_pending();
        if keeps_all || ctx.identity.loss().is_some() || is_unsettled {
            return false;
        }
        let mut left = ctx.config.limits.surplus_removed;
        while left > 0 {
            let is_concerned = |slot: &Slot| {
                *slot >= self.next && (surplus == Surplus::Unknown || !placement.owns(ctx.me(), *slot))
            };
            let Some(slot) = replica.store.forest.slots().find(is_concerned) else {
                self.next = Slot(0);
                return true;
            };
            match self.handle(slot, (surplus, left), placement, hand_over, replica, ctx) {
                Ok(handled) if handled < left => (self.next, left) = (Slot(slot.0 + 1), left - handled),
                // The slot may have more entries, so the next round resumes here.
                Ok(_) if !placement.owns(ctx.me(), slot) => (self.next, left) = (slot, 0),
                Ok(_) => (self.next, left) = (Slot(slot.0 + 1), 0),
                // The disk is full or damaged. A later round retries.
                Err(_) => return false,
            }
        }
        false
    }

    /// Processes up to `max` entries of a slot: converts them to hints, removes them, or both. Returns the number of
    /// entries processed. If this node is a replica of the slot, a single call processes all entries.
    fn handle(
        &mut self,
        slot: Slot,
        (surplus, max): (Surplus, usize),
        placement: &Placement,
        hand_over: &mut HandOver,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<usize, StoreError> {
        let is_own = placement.owns(ctx.me(), slot);
        let max = if is_own { usize::MAX } else { max };
        let keys = pages::keys(&mut replica.store, slot, max, ctx.disk).map_err(|_| StoreError::Damaged)?;
        let others = placement.replicas(slot).iter().copied();
        let target: Option<NodeId> = others.into_iter().find(|&node| node != ctx.me());
        for key in &keys {
            let is_hinted = self.hinted.as_ref() == Some(key);
            if let Some(target) = target.filter(|_| surplus == Surplus::Unknown && !is_hinted) {
                let siblings = replica.store.load(key, ctx.disk)?;
                hand_over(target, key, &siblings, replica, ctx).then_some(()).ok_or(StoreError::Full)?;
            }
            if !is_own {
                self.hinted = Some(key.clone());
                if ctx.is_strong(key) {
                    promises::forget(key, &mut replica.store, ctx.disk)?;
                }
                replica.store.remove(key, ctx.disk)?;
                self.hinted = None;
            }
        }
        if !is_own && !keys.is_empty() {
            replica.numbering.has_dropped();
            ctx.fact(Fact::SurplusRemoved);
        }
        Ok(keys.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};
    use crate::ring::token::slot_of;
    use alloc::vec::Vec;

    #[test]
    fn data_owned_by_other_nodes_is_removed_and_the_rest_is_kept() {
        let mut bench = Bench::new(9);
        let (own, foreign) = (bench.key(true), bench.key(false));
        bench.act(|replica, ctx| {
            for key in [&own, &foreign] {
                assert!(replica.merge(key, &written("value"), ctx).is_ok());
            }
            assert!(SurplusRemoval::default().round(
                Surplus::Known,
                &mut |_, _, _, _, _| false,
                replica,
                ctx
            ));
            assert!(!replica.store.load(&own, ctx.disk).expect("readable").is_empty());
            assert!(replica.store.load(&foreign, ctx.disk).expect("readable").is_empty());
            assert!(replica.store.forest.slots().eq([slot_of(&own)]));
        });
    }

    #[test]
    fn data_unknown_to_the_replicas_is_converted_to_a_hint() {
        let mut bench = Bench::new(9);
        let (foreign, mut handed) = (bench.key(false), Vec::new());
        bench.act(|replica, ctx| {
            assert!(replica.merge(&foreign, &written("value"), ctx).is_ok());
            for has_room in [false, true] {
                let mut hand_over =
                    |to, key: &Bytes, siblings: &Siblings, _: &mut Replica, _: &mut Context| {
                        handed.extend(has_room.then(|| (to, key.clone(), siblings.clone())));
                        has_room
                    };
                assert_eq!(
                    SurplusRemoval::default().round(Surplus::Unknown, &mut hand_over, replica, ctx),
                    has_room
                );
                assert_eq!(replica.store.load(&foreign, ctx.disk).expect("readable").is_empty(), has_room);
            }
        });
        assert_eq!(handed, [(bench.placement.replicas(slot_of(&foreign))[0], foreign, written("value"))]);
    }
}
