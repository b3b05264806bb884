//! Removes the data for slots that have moved to other nodes. Removal starts only after the layout change has
//! completed, by which time the new replicas have the data.
//!
//! However, if this node's cluster has yielded to another cluster with the same name, the new replicas do not have this
//! node's data. In that case, the node first converts each key's siblings into a hint for one of the key's replicas.
//! These hints are handed off as usual.

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::member::gossip::Join;
use crate::node::cleanup;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::store::StoreError;
use crate::node::replica::surplus::Surplus;
use crate::node::replica::{Replica, keyspace, pages, prefetch, promises};
use crate::node::timer::Timer;
use crate::repair::refetch::{Part, Place};
use crate::ring::placement::Placement;
use crate::storage::OnDamage;

/// The removal takes this many times longer than other cleanups to reach full speed, because clients do not add to the
/// surplus. It must not stay slow, because all sweeps wait for it.
const PATIENCE: u64 = 16;

/// A function that stores a key's siblings as a hint for the given node, and returns whether it succeeded.
pub type HandOver<'a> = dyn FnMut(NodeId, &Bytes, &Siblings, &mut Replica, &mut Context) -> bool + 'a;

/// Tracks the progress of surplus removal. After a restart, removal starts over from the first slot.
#[derive(Clone, Debug, Default, Hash)]
pub struct SurplusRemoval {
    /// The place at which removal resumes.
    next: Place,
    /// The key that has become a hint but could not be removed. A large hint can itself fill the memtable, so storing
    /// it again before each attempt could block the removal for ever.
    hinted: Option<Bytes>,
    /// The time of the first step since the latest layout change.
    began: Option<Instant>,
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
        let Some(placement) = ctx.settled_placement() else {
            self.began = None;
            return false;
        };
        if must_wait(surplus, placement, replica, ctx) {
            return false;
        }
        let (mut budget, start) = (ctx.config.limits.surplus_removed, replica.store.appended());
        let mut is_loading = false;
        while budget > 0 {
            let is_concerned = |slot: &Slot| surplus == Surplus::Unknown || !placement.owns(ctx.me(), *slot);
            let Some(slot) = replica.store.forest.slots_from(self.next.0).find(is_concerned) else {
                // Once the hand-over has ended, a restart would treat the keys of any lost hints as ordinary surplus.
                if surplus == Surplus::Unknown
                    && !(ctx.disk.responds() && replica.store.engine.sync_now(ctx.disk).is_ok())
                {
                    return false;
                }
                (self.next, self.began) = (Place::default(), None);
                return true;
            };
            if slot > self.next.0 {
                self.next = (slot, Bytes::default());
            }
            let rest = Part::rest_of_slot(self.next.clone());
            let range = (keyspace::place(&rest.from), keyspace::place(&rest.to));
            if !prefetch::range(range, prefetch::data_size(budget), &mut replica.store, ctx.disk) {
                is_loading = true;
                break;
            }
            // If the disk is full or damaged, a later round retries.
            let Ok(keys) = pages::keys(&mut replica.store, &rest, OnDamage::Fail, &mut budget, ctx.disk)
            else {
                return false;
            };
            if !prefetch::keys(&keys, usize::MAX, &mut replica.store, ctx) {
                is_loading = true;
                break;
            }
            if self.handle(&keys, surplus, placement, hand_over, replica, ctx).is_err() {
                return false;
            }
            if budget > 0 {
                self.next = (Slot(slot.0 + 1), Bytes::default());
            }
        }
        let age = ctx.now.mono.since(*self.began.get_or_insert(ctx.now.mono));
        resume(is_loading && replica.store.appended() == start, age, replica, ctx);
        false
    }

    /// Processes the next keys of the current slot: converts them to hints, removes them, or both.
    fn handle(
        &mut self,
        keys: &[Bytes],
        surplus: Surplus,
        placement: &Placement,
        hand_over: &mut HandOver,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), StoreError> {
        let is_own = placement.owns(ctx.me(), self.next.0);
        let others = placement.replicas(self.next.0).iter().copied().filter(|&node| node != ctx.me());
        let target = others.min_by_key(|&node| !ctx.usable(node));
        if !is_own && !keys.is_empty() {
            replica.numbering.has_dropped();
            ctx.fact(Fact::SurplusRemoved);
        }
        for key in keys {
            let is_hinted = self.hinted.as_ref() == Some(key);
            if let Some(target) = target.filter(|_| surplus == Surplus::Unknown && !is_hinted) {
                let siblings = replica.store.load(key, ctx.disk)?;
                hand_over(target, key, &siblings, replica, ctx).then_some(()).ok_or(StoreError::Full)?;
            }
            if !is_own {
                self.hinted = Some(key.clone());
                promises::remove(key, ctx.is_strong(key), &mut replica.store, ctx.disk)?;
                self.hinted = None;
            }
            self.next.1 = [&key[..], &[0]].concat().into();
        }
        Ok(())
    }
}

/// Returns whether this node must leave its data alone for now.
fn must_wait(surplus: Surplus, placement: &Placement, replica: &Replica, ctx: &mut Context) -> bool {
    // A former member keeps its data, which an operator may want to inspect. A spare has to be empty before it can
    // rejoin.
    let is_former = placement.layout().member(ctx.me()).is_none() && surplus == Surplus::Known;
    let keeps_all = is_former && ctx.config.join != Join::Spare || surplus == Surplus::GivenUp;
    let store = &replica.store;
    let is_unsettled = store.is_counting() || store.ingestion.is_pending();
    // A hand-over must not wait for a rebuild. That cannot end while a replica is down, and everything that it fetches
    // would become a hint too.
    let awaits_rebuild = ctx.identity.loss().is_some() && surplus != Surplus::Unknown;
    if keeps_all || awaits_rebuild || is_unsettled {
        return true;
    }
    // The trees omit unreadable keys, so a hand-over would skip their slots. Only corrupt keys are beyond help.
    surplus == Surplus::Unknown
        && store.awaits_recount
        && (!store.engine.is_damaged() || store.engine.may_pass(ctx.disk))
}

/// Schedules the next step. A step that has removed anything takes its full pause, even if the disk has cut it short.
fn resume(has_only_waited: bool, age: Duration, replica: &Replica, ctx: &mut Context) {
    if has_only_waited {
        return cleanup::wait_for_disk(Timer::Surplus, ctx);
    }
    cleanup::resume_later(
        Timer::Surplus,
        age.divided(PATIENCE),
        ctx.config.limits.surplus_removed,
        replica,
        ctx,
    );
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
    fn large_values_are_removed_in_short_steps_that_follow_each_other_closely() {
        let (mut bench, mut removal) = (Bench::new(9), SurplusRemoval::default());
        let foreign = bench.key(false);
        let (value, step) = (written(&"v".repeat(32 << 10)), Duration::from_millis(1));
        for number in 0..20 {
            let key: Bytes = [b"{", &foreign[..], b"}", &[number]].concat().into();
            assert!(bench.act(|replica, ctx| replica.merge(&key, &value, ctx)).is_ok());
        }
        bench.sync();
        let mut steps = 1;
        while !bench
            .act(|replica, ctx| removal.round(Surplus::Known, &mut |_, _, _, _, _| false, replica, ctx))
        {
            bench.pass(step);
            let mut due = core::iter::from_fn(|| bench.shared.timers.pop_due(bench.now.mono, false));
            assert!(due.any(|timer| timer == Timer::Surplus));
            steps += 1;
        }
        assert_eq!(steps, 3);
        assert_eq!(bench.act(|replica, _| replica.store.forest.slots().count()), 0);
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

    #[test]
    fn a_key_that_cannot_be_removed_becomes_a_hint_only_once() {
        let (mut bench, mut removal, mut handed) = (Bench::new(9), SurplusRemoval::default(), 0);
        let foreign = bench.key(false);
        bench.act(|replica, ctx| {
            assert!(replica.merge(&foreign, &written("value"), ctx).is_ok());
            let mut hand_over = |_, _: &Bytes, _: &Siblings, _: &mut Replica, _: &mut Context| {
                handed += 1;
                true
            };
            // Nothing flushes the memtables, so the engine ends up rejecting writes.
            let filler = alloc::vec![0; 1 << 20];
            assert!(
                (0..=u8::MAX).any(|key| replica
                    .store
                    .engine
                    .put(&[2, key], Some(&filler), ctx.disk)
                    .is_err())
            );
            assert!((0..3).all(|_| !removal.round(Surplus::Unknown, &mut hand_over, replica, ctx)));
        });
        assert_eq!(handed, 1);
    }

    #[test]
    fn a_long_removal_stops_yielding_to_clients() {
        let (mut bench, mut removal) = (Bench::new(9), SurplusRemoval::default());
        let foreign = bench.key(false);
        for number in 0..=u8::MAX {
            let key: Bytes = [b"{", &foreign[..], b"}", &[number]].concat().into();
            assert!(bench.act(|replica, ctx| replica.merge(&key, &written("value"), ctx)).is_ok());
            bench.act(|_, ctx| ctx.clients.note_served());
        }
        let is_prompt = [0, 60, 1_000].map(|seconds| {
            bench.pass(Duration::from_secs(seconds));
            bench.act(|replica, ctx| removal.round(Surplus::Known, &mut |_, _, _, _, _| false, replica, ctx));
            bench.pass(Duration::from_millis(1));
            core::iter::from_fn(|| bench.shared.timers.pop_due(bench.now.mono, false))
                .any(|it| it == Timer::Surplus)
        });
        assert_eq!(is_prompt, [false, false, true]);
    }
}
