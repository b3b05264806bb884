//! Removes the data for slots that have moved to other nodes. Removal starts only after the layout change has
//! completed, when the new replicas have the data.
//!
//! If this node's cluster has yielded to another cluster with the same name, that cluster's nodes do not have this
//! node's data. The node therefore first converts each key's siblings into a hint for one of the key's replicas. These
//! hints are handed off as usual.

use crate::base::codec::{Decode, Encode};
use crate::base::id::{NodeId, Slot};
use crate::member::gossip::Join;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::hints::Hints;
use crate::node::replica::store::StoreError;
use crate::node::replica::{Replica, pages, promises};
use crate::repair::hint::LASTING;
use crate::ring::placement::Placement;

/// Whether the other replicas are known to have the data that this node stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Surplus {
    #[default]
    Known,
    Unknown,
    /// The cluster has removed this node without fetching its data.
    GivenUp,
}

/// The progress of surplus removal through the slots. After a restart, removal starts over from the first slot.
#[derive(Clone, Debug, Default, Hash)]
pub struct SurplusRemoval {
    next: Slot,
}

impl SurplusRemoval {
    /// Processes the next batch of entries from the affected slots. Returns true if none remain.
    pub fn round(
        &mut self,
        surplus: Surplus,
        hints: &mut Hints,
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
        if keeps_all || ctx.identity.loss().is_some() || replica.store.is_counting() {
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
            match handle(slot, (surplus, left), placement, hints, replica, ctx) {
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
}

/// Processes up to `max` entries of a slot, converting them to hints, removing them, or both. Returns the number of
/// entries processed. If this node is a replica of the slot, it processes all entries in one call.
fn handle(
    slot: Slot,
    (surplus, max): (Surplus, usize),
    placement: &Placement,
    hints: &mut Hints,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<usize, StoreError> {
    let is_own = placement.owns(ctx.me(), slot);
    let max = if is_own { usize::MAX } else { max };
    let keys = pages::keys(&mut replica.store, slot, max, ctx.disk).map_err(|_| StoreError::Damaged)?;
    let others = placement.replicas(slot).iter().copied();
    let target: Option<NodeId> = others.into_iter().find(|&node| node != ctx.me());
    for key in &keys {
        if let Some(target) = target.filter(|_| surplus == Surplus::Unknown) {
            let siblings = replica.store.load(key, ctx.disk)?;
            hints.keep(target, key, &siblings, LASTING, replica, ctx).ok_or(StoreError::Full)?;
        }
        if !is_own {
            if ctx.is_strong(key) {
                promises::forget(key, &mut replica.store, ctx.disk)?;
            }
            replica.store.remove(key, ctx.disk)?;
        }
    }
    if !is_own && !keys.is_empty() {
        replica.numbering.has_dropped();
        ctx.fact(Fact::SurplusRemoved);
    }
    Ok(keys.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::message::Message;
    use crate::node::testing::{Bench, written};
    use crate::ring::token::slot_of;

    fn hints(bench: &mut Bench) -> Hints {
        Hints::open(&mut bench.replica.store, &mut bench.disk).expect("the disk is healthy")
    }

    #[test]
    fn data_owned_by_other_nodes_is_removed_and_the_rest_is_kept() {
        let mut bench = Bench::new(9);
        let (own, foreign) = (bench.key(true), bench.key(false));
        let mut hints = hints(&mut bench);
        bench.act(|replica, ctx| {
            for key in [&own, &foreign] {
                assert!(replica.merge(key, &written("value"), ctx).is_ok());
            }
            assert!(SurplusRemoval::default().round(Surplus::Known, &mut hints, replica, ctx));
            assert!(!replica.store.load(&own, ctx.disk).expect("readable").is_empty());
            assert!(replica.store.load(&foreign, ctx.disk).expect("readable").is_empty());
            assert!(replica.store.forest.slots().eq([slot_of(&own)]));
        });
        assert!(hints.is_empty());
    }

    #[test]
    fn data_that_no_replica_has_becomes_a_hint() {
        let mut bench = Bench::new(9);
        let foreign = bench.key(false);
        let mut hints = hints(&mut bench);
        bench.act(|replica, ctx| {
            assert!(replica.merge(&foreign, &written("value"), ctx).is_ok());
            assert!(SurplusRemoval::default().round(Surplus::Unknown, &mut hints, replica, ctx));
            hints.round(replica, ctx);
        });
        let sent = bench.sent();
        assert!(matches!(&*sent, [(to, Message::Store { key, .. })]
            if *key == foreign && *to == bench.placement.replicas(slot_of(key))[0]));
    }
}
