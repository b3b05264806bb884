//! The records of deleted counters, from their creation to their removal.
//!
//! A delete records the totals that it cancels (see [`counter`](crate::causal::types::counter)). Two sweeps later,
//! every replica has all increments that were concurrent with the delete. If the field has no increments by then, the
//! replicas drop its records, so a hash whose fields come and go does not grow.
//!
//! An actor whose record is gone counts from zero again. Two rules keep that safe while only some replicas have dropped
//! the record:
//!
//! - An actor that continues from a recorded total first copies that total into a record with a new dot.
//! - No write gives another actor's recorded total a new dot, because that actor may already count from zero.
//!
//! The rules assume that no node still holds the deleted increments. A node that runs on an older copy of its disk does
//! hold them until it has been repaired. If it deletes the field again, its record cancels them a second time.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::dot::{Dot, Write};
use crate::causal::siblings::{Siblings, SiblingsOf, Value};
use crate::causal::types::counter::Counter;
use crate::causal::types::part::{Cleared, PartContent, TypedPart};

impl TypedPart {
    /// Returns whether the part is the record of a deleted counter. A write never replaces such a part directly.
    pub fn is_record(&self) -> bool {
        matches!(self.content, PartContent::Cleared(_))
    }

    /// Returns the totals in the record of a deleted counter, or nothing for any other part.
    fn totals(&self) -> &[Cleared] {
        if let PartContent::Cleared(all) = &self.content { all } else { &[] }
    }
}

impl<V: Value> SiblingsOf<V> {
    /// Returns whether a counter has been deleted and not incremented since, so a sweep can drop its records.
    pub fn has_deleted_counters(&self) -> bool {
        !self.deleted_counters(Dot::is_sweepable).is_empty()
    }

    /// Returns the fields whose counters consist only of records, all of which are old.
    fn deleted_counters(&self, is_old: impl Fn(Dot) -> bool) -> SortedSet<&Option<Bytes>> {
        let can_go = |part: &TypedPart| part.is_record() && is_old(part.dot);
        let mut fields: SortedSet<_> =
            self.parts().iter().filter(|it| can_go(it)).map(|it| &it.field).collect();
        for part in self.parts().iter().filter(|part| part.is_of_counter() && !can_go(part)) {
            fields.remove(&part.field);
        }
        fields
    }
}

impl Siblings {
    /// Records the totals of the counter parts in `gone`, which a write has deleted from `field`. Returns the record's
    /// dot, or `None` if there are no such parts.
    pub(in crate::causal) fn leave_cleared(
        &mut self,
        write: Write,
        field: &Option<Bytes>,
        gone: &[TypedPart],
    ) -> Option<Dot> {
        let cleared = Counter::of(gone.iter()).cleared();
        (!cleared.is_empty()).then(|| self.leave(write, field, PartContent::Cleared(cleared)))
    }

    /// Deletes the counter parts in `reported` that later increments have already replaced here. Those increments
    /// include the reported totals, so only a record can delete them.
    pub fn clear_continued(&mut self, write: Write, reported: &Siblings) {
        let is_counted = |part: &&TypedPart| matches!(part.content, PartContent::Counted(_));
        // The parts are ordered by dot, so each actor's latest one is inserted last.
        let mut latest = SortedMap::new();
        for part in self.parts().iter().filter(is_counted) {
            latest.insert((part.field.clone(), part.dot.actor), part.dot.counter);
        }
        let is_continued = |old: &&TypedPart| {
            old.dot.series() >= self.clock().floor()
                && latest.get(&(old.field.clone(), old.dot.actor)) > Some(&old.dot.counter)
        };
        let continued: Vec<TypedPart> =
            reported.parts().iter().filter(is_counted).filter(is_continued).cloned().collect();
        for part in continued {
            self.leave_cleared(write, &part.field, core::slice::from_ref(&part));
        }
    }

    /// Prepares an increment of `field`. If the actor's recorded total belongs to an earlier series, gives it a new
    /// dot, because another replica may drop the old record before the increment arrives there.
    pub(in crate::causal) fn renew_cleared(&mut self, write: Write, field: &Option<Bytes>) {
        let series = self.clock().next_dot(write.actor, write.above).series();
        let own = self.field(field.as_ref()).filter_map(|part| {
            let total = part.totals().iter().find(|total| total.actor == write.actor)?;
            Some((*total, part.dot.series()))
        });
        let latest = own.max_by_key(|&(total, series)| (total.upto, series));
        if let Some((total, _)) = latest.filter(|&(_, recorded)| recorded < series) {
            self.take_parts(field, |part| part.totals() == [total]);
            self.leave(write, field, PartContent::Cleared(Vec::from([total])));
        }
    }

    /// Drops each record whose totals have all been superseded by later deletes, or are also in a later record.
    /// Concurrent deletes record the same totals, and all the copies together could fill the key.
    pub(in crate::causal) fn drop_superseded_records(&mut self) {
        // The copy from the latest series must remain, because no replica sweeps that one before the others.
        let rank = |part: &TypedPart, total: &Cleared| (total.upto, part.dot.series(), part.dot);
        let mut latest = SortedMap::new();
        for part in self.parts() {
            for total in part.totals() {
                let best = latest.entry((part.field.clone(), total.actor)).or_insert(rank(part, total));
                *best = rank(part, total).max(*best);
            }
        }
        self.extract(|part| {
            let is_superseded =
                |total: &Cleared| latest.get(&(part.field.clone(), total.actor)) > Some(&rank(part, total));
            part.is_record() && part.totals().iter().all(is_superseded)
        });
    }

    /// Drops the records of the counters that were deleted before `series` and have not been incremented since. Returns
    /// whether there were any.
    pub fn sweep_deleted_counters(&mut self, series: u32) -> bool {
        let fields: SortedSet<Option<Bytes>> = self
            .deleted_counters(|dot| dot.is_sweepable() && dot.series() < series)
            .into_iter()
            .cloned()
            .collect();
        !self.extract(|part| part.is_record() && fields.contains(&part.field)).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, last_before};
    use crate::causal::types::edit::{Edit, Update};
    use proptest::prelude::*;

    /// A replica of a hash, and a model of it: the increments that it has seen, and those that have been deleted.
    #[derive(Clone, Default)]
    struct Replica {
        held: Siblings,
        seen: SortedSet<(usize, i64)>,
        deleted: SortedSet<(usize, i64)>,
    }

    impl Replica {
        fn merge(&mut self, other: &Replica) {
            self.held.merge(&other.held);
            self.seen.extend(&other.seen);
            self.deleted.extend(&other.deleted);
        }
    }

    fn edit(field: usize, update: Update) -> Edit {
        Edit { field: Some(Bytes::new(&[field as u8])), update }
    }

    fn merge_all(replicas: &mut [Replica; 3]) {
        let mut all = Replica::default();
        replicas.iter().for_each(|replica| all.merge(replica));
        replicas.iter_mut().for_each(|replica| replica.merge(&all));
    }

    #[test]
    fn the_next_write_keeps_only_the_latest_record_of_concurrent_deletes() {
        let write = |node, series| {
            let actor = Actor { node: NodeId(node), epoch: 0 };
            Write { actor, above: last_before(series), stamp: WallTime(1), id: None }
        };
        let (mut counted, mut merged) = <(Siblings, Siblings)>::default();
        counted.edit(write(1, 1), &[edit(0, Update::Count(5))]).expect("a counter");
        for (node, series) in [(1, 1), (2, 2), (3, 1)] {
            let mut copy = counted.clone();
            copy.put(write(node, series), None, None);
            merged.merge(&copy);
        }
        merged.edit(write(1, 1), &[edit(1, Update::Count(1))]).expect("a counter");
        let records = merged.parts().iter().filter(|part| part.is_record());
        assert_eq!(records.map(|part| part.dot.actor.node).collect::<Vec<_>>(), [NodeId(2)]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases * 4))]
        #[test]
        fn counts_stay_exact_while_replicas_drop_records_at_different_times(
            steps in proptest::collection::vec((0..9, 0usize..3, 0usize..3), 0..60),
        ) {
            let (mut replicas, mut series) = (<[Replica; 3]>::default(), 1);
            for (number, (step, at, other)) in steps.into_iter().enumerate() {
                let actor = Actor { node: NodeId(at as u64), epoch: 0 };
                let write = Write { actor, above: last_before(series), stamp: WallTime(1), id: None };
                let (peer, field, by) = (replicas[other].clone(), other / 2, 1 << number);
                let replica = &mut replicas[at];
                match step {
                    0 | 1 => {
                        replica.held.edit(write, &[edit(field, Update::Count(by))]).expect("a counter");
                        replica.seen.insert((field, by));
                    }
                    2 => {
                        replica.held.edit(write, &[edit(field, Update::Clear)]).expect("a field");
                        replica.deleted.extend(replica.seen.iter().filter(|seen| seen.0 == field));
                    }
                    3 => {
                        replica.held.put(write, None, None);
                        replica.deleted.extend(&replica.seen);
                    }
                    4 => replica.merge(&peer),
                    5 | 6 => drop(replica.held.sweep_deleted_counters(series)),
                    _ => {
                        series += 1;
                        merge_all(&mut replicas);
                    }
                }
                for (Replica { held, seen, deleted }, field) in replicas.iter().flat_map(|it| [(it, 0), (it, 1)]) {
                    let live = seen.difference(deleted).filter(|count| count.0 == field);
                    let sum: i64 = live.map(|count| count.1).sum();
                    prop_assert_eq!(held.counted(&edit(field, Update::Count(0))), sum);
                }
            }
        }
    }

    #[test]
    fn repeated_deletes_leave_one_record_per_actor() {
        let mut held = Siblings::default();
        for turn in 0..30 {
            let actor = Actor { node: NodeId(u64::from(turn % 3)), epoch: 0 };
            let write = Write { actor, above: last_before(turn + 1), stamp: WallTime(1), id: None };
            held.edit(write, &[edit(0, Update::Count(1))]).expect("a counter");
            held.edit(write, &[edit(0, Update::Clear)]).expect("a field");
        }
        assert_eq!(held.parts().len(), 3);
    }
}
