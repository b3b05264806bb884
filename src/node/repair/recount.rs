//! Keeps the Merkle trees complete. Keys that cannot be read because of damage are missing from the trees, and
//! repairing a table does not add them back. The node therefore recomputes the trees of the affected slots once the
//! damage is gone: when a repair or a compaction has replaced the damaged table, or when the disk has become readable
//! again.
//!
//! After a restart, a node loads its [saved trees](crate::node::replica::saved_trees) in small steps or, if they are
//! unusable, computes all its trees in small steps. Reads and writes do not need the trees, but comparisons, sweeps and
//! incoming transfers must wait for them.

use alloc::vec::Vec;

use crate::base::id::Slot;
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;
use crate::node::cleanup;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::Replica;
use crate::node::replica::store::COUNT_OVERRUN;
use crate::node::replica::{keyspace, prefetch};
use crate::node::timer::Timer;
use crate::storage::Suspect;

/// The pause that lets the node serve requests between computation steps.
const PAUSE: Duration = Duration::from_millis(1);
/// The pause between the steps that save recomputed trees.
const SAVE_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Debug, Default, Hash)]
pub struct Recount {
    /// The damaged tables whose unreadable keys are missing from the trees.
    left_out: Vec<Suspect>,
    /// The slots whose trees have to be recomputed.
    slots: SortedSet<Slot>,
}

impl Recount {
    /// Creates a recount for `left_out`, the damage found while the trees were being built.
    pub fn new(left_out: Vec<Suspect>) -> Recount {
        Recount { left_out, slots: SortedSet::new() }
    }

    /// Recomputes the trees for the next run of consecutive slots that are no longer damaged. Until a tree is
    /// recomputed, an exchange may list keys that do not differ, which is harmless.
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) {
        self.compare(replica, ctx);
        let Some(&first) = self.slots.first() else { return };
        let mut last = first;
        while self.slots.contains(&Slot(last.0 + 1)) {
            last.0 += 1;
        }
        let entries = ctx.config.limits.recount_entries;
        let range = (keyspace::slot_range(first).0, keyspace::slot_range(last).1);
        if !prefetch::range(range, prefetch::data_size(entries), &mut replica.store, ctx.disk) {
            return cleanup::wait_for_disk(Timer::Recount, ctx);
        }
        // On error, the trees are left incomplete. A later round recomputes them once the disk is readable.
        if let Ok(left) = replica.store.recount((first, last), entries, ctx.disk) {
            ctx.out.facts.extend(left.is_some().then_some(Fact::RecountContinued));
            let end = left.unwrap_or(Slot(last.0 + 1));
            self.slots.retain(|slot| *slot >= end);
            if !self.slots.is_empty() {
                cleanup::resume_later(Timer::Recount, Duration::ZERO, 0, replica, ctx);
            }
        }
        // The scan may have found more damage, so the list of damaged tables is checked again.
        self.compare(replica, ctx);
    }

    /// Loads or computes the next batch of trees after a restart.
    pub fn count(&mut self, replica: &mut Replica, ctx: &mut Context) {
        if let Some(place) = replica.store.next_counted() {
            let rest = (keyspace::place(place), keyspace::data_range().1);
            let size = prefetch::data_size(COUNT_OVERRUN * ctx.config.limits.counted_at_once);
            if !prefetch::range(rest, size, &mut replica.store, ctx.disk) {
                return cleanup::wait_for_disk(Timer::Count, ctx);
            }
        }
        let counted = replica.store.count(ctx.config.limits.counted_at_once, ctx.disk);
        if replica.store.is_counting() {
            let pause = if counted.is_ok() { PAUSE } else { ctx.config.retry_every() };
            ctx.timers.set(ctx.now.mono + pause, Timer::Count);
        } else {
            ctx.fact(if replica.store.saved.is_complete() { Fact::TreesLoaded } else { Fact::TreesCounted });
        }
        self.compare(replica, ctx);
    }

    /// Saves the next batch of trees if the trees are exact but not yet on disk.
    pub fn save(replica: &mut Replica, ctx: &mut Context) {
        if replica.store.keep_trees() {
            ctx.timers.replace(ctx.now.mono + SAVE_PAUSE, Timer::SaveTrees);
        }
    }

    /// Schedules a recount of the slots whose damage has cleared since the last call.
    fn compare(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let damage = replica.store.engine.suspects(ctx.disk);
        let ended = self.left_out.iter().filter(|old| !damage.contains(old));
        for range in ended.flat_map(|old| &old.ranges) {
            if let Some(part) = keyspace::part(&range.first, &range.last) {
                self.slots.extend(part.slots());
            }
        }
        self.left_out = damage;
        replica.store.awaits_recount = !self.left_out.is_empty() || !self.slots.is_empty();
        Recount::save(replica, ctx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};
    use crate::ring::token::slot_of;

    #[test]
    fn a_tree_is_complete_again_once_the_damage_has_cleared() {
        let mut bench = Bench::new(3);
        let key = bench.key(true);
        bench
            .act(|replica, ctx| {
                replica.store.save(&key, Default::default(), &written("value"), ctx.disk).map(drop)
            })
            .expect("the disk has space");
        bench.sync();
        let tree = bench.replica.store.forest.leaves(slot_of(&key));
        let table = bench.restart_without_table();
        let mut recount = Recount::new(bench.replica.store.engine.suspects(&mut bench.disk));
        assert_ne!(bench.replica.store.forest.leaves(slot_of(&key)), tree);
        bench.return_table(table);
        bench.act(|replica, ctx| recount.round(replica, ctx));
        assert_eq!(bench.replica.store.forest.leaves(slot_of(&key)), tree);
        assert!(recount.slots.is_empty() && recount.left_out.is_empty());
    }

    #[test]
    fn a_large_slot_is_counted_in_steps_while_its_keys_change() {
        let (mut bench, slot) = (Bench::new(3), slot_of(b"tag"));
        let key = |number: u8| [b"{tag}", &[number][..]].concat().into();
        bench.act(|replica, ctx| {
            (0..100).for_each(|number| assert!(replica.merge(&key(number), &written("value"), ctx).is_ok()));
            let (store, mut steps) = (&mut replica.store, 0);
            while store.keep_trees() {}
            store.discard_trees(1, ctx.disk).expect("the disk works");
            while let Some((_, next)) = store.next_counted().cloned() {
                for key in [key(steps), next, key(99 - steps)] {
                    store.remove(&key, ctx.disk).expect("the disk works");
                }
                if steps == 3 {
                    store.recount((slot, slot), 1, ctx.disk).expect("the disk works");
                }
                store.count(1, ctx.disk).expect("the disk works");
                steps += 1;
            }
            let counted = store.forest.leaves(slot);
            store.recount((slot, slot), 1, ctx.disk).expect("the disk works");
            assert!(steps > 9 && counted == store.forest.leaves(slot), "{steps}");
        });
    }
}
