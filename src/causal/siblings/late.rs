//! Recognises a write that was in flight when a sweep ended.
//!
//! A floor claims every older write, but a sweep compares only what the replicas have stored. If the last copy of a
//! write is in a delayed frame, an ordinary merge loses data: the write's clock removes whatever it has replaced, and
//! the floor removes the write itself. These rules keep one of the two.

use crate::causal::done::Entry;
use crate::causal::dot::Dot;
use crate::causal::siblings::{SiblingsOf, Value, holds};
use crate::causal::types::part::{PartContent, TypedPart};

impl<V: Value> SiblingsOf<V> {
    /// Returns whether `other` adds nothing but late writes that would take older data with them. The result of a merge
    /// is then `self`.
    ///
    /// This clock covers every write in `other`. If one of them has replaced data that is still here, that write has
    /// never arrived.
    pub(super) fn overrules<W: Value>(&self, other: &SiblingsOf<W>) -> bool {
        let floor = self.clock.floor();
        other.clock.floor() < floor
            && self.clock.descends(&other.clock)
            && self.data_before(floor).any(|dot| other.is_replaced(dot))
            && other.data_before(floor).any(|dot| self.is_replaced(dot))
            && !other.parts.iter().any(|part| self.has_missed(part))
    }

    /// Returns whether `total` comes from a late increment: the floor covers it, and yet these siblings hold the total
    /// that it replaced. One actor's totals are ordered, so a merge can always keep the later one.
    pub(super) fn has_missed(&self, total: &TypedPart) -> bool {
        let is_total = |part: &TypedPart| matches!(part.content, PartContent::Counted(_));
        let is_same_count = |part: &TypedPart| is_total(part) && part.field == total.field;
        is_total(total)
            && total.dot.series() < self.clock.floor()
            && !holds(&self.parts, total.dot)
            && self.earlier_parts(total.dot).any(is_same_count)
    }

    /// Returns the parts that the actor of `dot` wrote before it. A merge may ask this for each field of a large hash.
    fn earlier_parts(&self, dot: Dot) -> impl Iterator<Item = &TypedPart> {
        let end = self.parts.partition_point(|part| part.dot < dot);
        self.parts[..end].iter().rev().take_while(move |part| part.dot.actor == dot.actor)
    }

    /// Returns the dots of late attempts in `other` at requests that these siblings know only from a retry. A merge
    /// must not record such an attempt: it would look replaced, and the retry would be dropped with it.
    pub(super) fn missed_attempts<W: Value>(&self, other: &SiblingsOf<W>) -> impl Iterator<Item = Dot> {
        let is_missed = |attempt: &&Entry| {
            attempt.dot.series() < self.clock.floor()
                && !other.is_replaced(attempt.dot)
                && self.is_replaced(attempt.dot)
                && self.done.find(attempt.id).is_some()
                && !self.done.entries().contains(attempt)
                // A stand-in may have its floor from a client's context. A context names either no requests
                // or all those whose versions stood.
                && self.done.entries().iter().any(|entry| !entry.dot.actor.is_guest())
        };
        other.done.entries().iter().filter(is_missed).map(|attempt| attempt.dot)
    }

    /// Returns whether merging `other` would leave the recent requests unchanged.
    pub(super) fn knows_requests<W: Value>(&self, other: &SiblingsOf<W>) -> bool {
        self.done.knows(&other.done, |dot| self.missed_attempts(other).any(|late| late == dot))
    }

    /// Returns the dots below `series`, except those of tombstones and records, which can vanish without a write.
    fn data_before(&self, series: u32) -> impl Iterator<Item = Dot> {
        let values =
            self.versions.iter().filter(|version| version.value.is_some()).map(|version| version.dot);
        let parts = self.parts.iter().filter(|part| !part.is_record()).map(|part| part.dot);
        values.chain(parts).filter(move |dot| dot.series() < series)
    }
}

#[cfg(test)]
mod tests {
    use crate::base::id::{NodeId, RequestId};
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Write, base_of_series};
    use crate::causal::siblings::Siblings;
    use crate::causal::types::edit::{Edit, Update};
    use proptest::prelude::*;

    /// Applies an edit as a coordinator would, whose floor is at the start of its series.
    fn edited(before: &Siblings, node: u64, series: u32, field: &str, update: Update) -> Siblings {
        let actor = Actor { node: NodeId(node), epoch: 0 };
        let write = Write { actor, above: base_of_series(series, 0), stamp: WallTime(0), id: None };
        let mut after = before.clone();
        after.raise_floor(series);
        after.edit(write, &[Edit { field: Some(field.into()), update }]).expect("the types match");
        after
    }

    fn assigned(before: &Siblings, node: u64, series: u32, field: &str) -> Siblings {
        edited(before, node, series, field, Update::Assign("value".into()))
    }

    fn merged(a: &Siblings, b: &Siblings) -> Siblings {
        let (mut one, mut other) = (a.clone(), b.clone());
        one.join(b);
        other.join(a);
        assert_eq!(one, other);
        assert_eq!((a.knows(b), b.knows(a)), (one == *a, one == *b));
        one
    }

    #[test]
    fn a_late_assignment_leaves_the_earlier_value_in_place() {
        let old = assigned(&Siblings::default(), 1, 1, "a");
        let (late, swept) = (assigned(&old, 1, 1, "a"), assigned(&old, 2, 2, "b"));
        assert_eq!(merged(&late, &swept), swept);
    }

    #[test]
    fn a_late_increment_survives_concurrent_writes_on_both_sides() {
        let old = edited(&Siblings::default(), 1, 1, "a", Update::Count(100));
        let late = edited(&old, 1, 1, "a", Update::Count(1));
        let both = merged(&assigned(&late, 1, 2, "b"), &assigned(&old, 2, 2, "c"));
        assert!(both.parts().contains(&late.parts()[0]) && both.parts().len() == 3, "{both:?}");
    }

    #[test]
    fn a_late_attempt_does_not_remove_its_retry() {
        let attempt = |actor, series| {
            let id = Some(RequestId { client: 1, number: 1 });
            let write = Write { actor, above: base_of_series(series, 0), stamp: WallTime(0), id };
            Siblings::missing(series).after_put(write, None, Some("value".into())).0
        };
        let (first, retry) =
            (attempt(Actor::of_life(NodeId(1), 0), 1), attempt(Actor::of_life(NodeId(2), 0), 2));
        assert_eq!(merged(&first, &retry), retry);
        let hint = attempt(Actor::guest(NodeId(4), 0), 2);
        assert!(
            merged(&first, &hint).is_deleted(),
            "a stand-in's floor means that a client replaced the value"
        );
    }

    proptest! {
        /// Any earlier state may arrive at any time, but each sweep first brings all replicas up to date.
        #[test]
        fn no_state_is_overruled_unless_a_sweep_has_missed_a_write(
            steps in proptest::collection::vec((0..7, 0..3usize, 0..100usize), 0..40),
        ) {
            let (mut replicas, mut series) = (<[Siblings; 3]>::default(), 1);
            let mut states = replicas.to_vec();
            for (action, at, choice) in steps {
                let (own, field) = (&replicas[at], ["a", "b", "c"][choice % 3]);
                replicas[at] = match action {
                    0..3 => assigned(own, at as u64, series, field),
                    3 => edited(own, at as u64, series, field, Update::Clear),
                    4 | 5 => merged(own, &states[choice % states.len()]),
                    _ => {
                        let all = merged(&merged(&replicas[0], &replicas[1]), &replicas[2]);
                        replicas.fill(all.clone());
                        series += 1;
                        all
                    }
                };
                prop_assert!(!states.iter().any(|state| replicas[at].overrules(state)));
                states.push(replicas[at].clone());
            }
        }
    }
}
