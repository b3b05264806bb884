//! Renumbers the writes of a cluster that is being dissolved, so that another cluster can take them over.
//!
//! A clock's floor covers all writes in the series below it, and each cluster numbers its series independently. The
//! surviving cluster would therefore regard the dissolved cluster's writes as deleted long ago, and vice versa. To
//! prevent this, each write receives a new dot that no floor covers ([`Dot::renumbered`]), and the clock's floor is
//! removed. All replicas compute the same dots. Until every replica has renumbered its data, a merge may yield both
//! copies of a write, but renumbering the result collapses them into one.
//!
//! A register's revision rises above the floors too ([`register::renumbered`]), so it remains a valid fencing token.
//! Its ballot falls below those of the surviving cluster, whose layout changes must outrank all earlier proposals.
//!
//! Without the floor, the clock needs an entry for the actor of every part. A set or map that has had too many actors
//! therefore first moves its parts to a single one.

use alloc::vec::Vec;

use crate::base::checksum::checksum;
use crate::base::codec;
use crate::base::id::NodeId;
use crate::base::limits::ACTORS_MAX;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot, Write};
use crate::causal::register::{self, is_taken_over};
use crate::causal::siblings::{Siblings, SiblingsOf, Value};

impl<V: Value> SiblingsOf<V> {
    /// Returns whether these siblings are meaningful only in the cluster that wrote them.
    pub fn depends_on_series(&self) -> bool {
        // The removal of a member or field is recorded only in the clock, which must cover the new dot of a stale copy.
        let clock = self.clock();
        let mut dots = self.dots().chain(clock.entries().iter().chain(clock.cloud()).copied());
        clock.floor() > 0
            || dots.any(|dot| self.renumber(dot) != dot)
            || self.ballot().is_some_and(|ballot| ballot.dissolved() != ballot)
    }

    /// Returns whether a floor can ever cover all the writes. If not, the key's tombstone is permanent.
    pub fn is_sweepable(&self) -> bool {
        let clock = self.clock();
        clock.entries().iter().chain(clock.cloud()).all(|dot| dot.is_sweepable())
            && !(self.accepted().is_some() && is_taken_over(clock))
    }

    /// Returns whether these are states of one register from two clusters, and merging them discards a value.
    pub fn clashes_with(&self, other: &Siblings) -> bool {
        let (Some(own), Some(theirs)) = (self.ballot(), other.ballot()) else { return false };
        let has_value = if own < theirs { !self.is_deleted() } else { !other.is_deleted() };
        own.dissolved() != theirs.dissolved()
            && has_value
            && is_taken_over(self.clock()) != is_taken_over(other.clock())
    }

    fn renumber(&self, dot: Dot) -> Dot {
        if self.accepted().is_some() { register::renumbered(dot) } else { dot.renumbered() }
    }

    /// Returns the dots of all versions and parts.
    fn dots(&self) -> impl Iterator<Item = Dot> {
        let versions = self.versions().iter().map(|version| version.dot);
        versions.chain(self.parts().iter().map(|part| part.dot))
    }
}

impl Siblings {
    /// Returns the same values in a form that can be merged with the data of any cluster.
    pub fn renumbered(&self) -> Siblings {
        let mut next = self.with_new_dots();
        if let Some(accepted) = self.accepted() {
            next.accept(accepted.dissolved(is_taken_over(self.clock())));
        }
        // No sweep removes the new entries, so the clock must leave room for later writes.
        if next.clock().len() <= ACTORS_MAX / 2 { next } else { self.under_one_actor().with_new_dots() }
    }

    /// Returns a copy in which one new actor has written all parts except those of counters, which need their own
    /// actors. Replicas with the same parts choose the same actor. If they differ, a merge keeps the parts of both.
    fn under_one_actor(&self) -> Siblings {
        let mut next = self.clone();
        let parts = next.extract(|part| part.dot.is_sweepable() && !part.is_of_counter());
        let dots: Vec<Dot> = parts.iter().map(|part| part.dot).collect();
        let actor = Actor { node: NodeId(checksum(0, &codec::encode(&dots))), epoch: 0 };
        for part in parts {
            next.leave(Write { actor, above: 0, stamp: part.stamp, id: None }, &part.field, part.content);
        }
        next
    }

    fn with_new_dots(&self) -> Siblings {
        let renumber = |dot: Dot| self.renumber(dot);
        let (old, mut clock) = (self.clock(), Clock::EMPTY);
        let requests = self.done().entries().iter().map(|entry| entry.dot);
        // The old clock may cover these dots only through its floor, or through an entry that keeps its dot.
        let implied = self.dots().chain(requests).filter(|dot| dot.counter <= old.contiguous(dot.actor));
        old.entries().iter().copied().chain(implied).for_each(|dot| clock.claim(renumber(dot)));
        old.cloud().iter().for_each(|&dot| clock.record(renumber(dot)));
        self.with_dots(clock, renumber)
    }
}

#[cfg(test)]
mod tests {
    use crate::base::bytes::Bytes;
    use crate::base::id::RequestId;
    use crate::base::time::WallTime;
    use crate::causal::ballot::{Accepted, RegisterBallot};
    use crate::causal::dot::{base_beyond_sweeps, base_of_series};
    use crate::causal::types::edit::{Edit, Update};
    use crate::causal::types::part::{Holds, Kind, PartContent};
    use crate::causal::types::view::{Leaf, View};

    use super::*;

    fn write(node: u64, series: u32) -> Write {
        let actor = Actor::of_life(NodeId(node), 1);
        Write { actor, above: base_of_series(series, 7), stamp: WallTime(1), id: None }
    }

    fn holding(value: &str, write: Write) -> Siblings {
        let mut siblings = Siblings::default();
        siblings.put(write, None, Some(value.into()));
        siblings
    }

    fn values(siblings: &Siblings) -> Vec<Bytes> {
        siblings.versions().iter().filter_map(|version| version.value.clone()).collect()
    }

    #[test]
    fn a_floor_never_covers_writes_from_the_other_cluster() {
        let (mut kept, mut dissolved) = (holding("kept", write(1, 2)), holding("dissolved", write(2, 3)));
        kept.raise_floor(50);
        dissolved.raise_floor(9);
        let mut unprepared = kept.clone();
        unprepared.merge(&dissolved);
        assert_eq!(values(&unprepared), [Bytes::from("kept")]);

        kept.merge(&dissolved.renumbered());
        assert_eq!(values(&kept), [Bytes::from("kept"), Bytes::from("dissolved")]);
        assert!(kept.is_valid());
    }

    #[test]
    fn replicas_still_agree_on_which_write_is_newer() {
        let old = holding("old", write(1, 2));
        let mut new = old.clone();
        new.put(write(2, 3), None, Some("new".into()));
        let mut merged = old.renumbered();
        merged.merge(&new.renumbered());
        assert_eq!(merged, new.renumbered());
    }

    /// A node that could not finish renumbering stays in its old cluster for a while.
    #[test]
    fn a_counter_survives_merges_with_copies_not_yet_renumbered() {
        let count = |siblings: &mut Siblings, number, by| {
            let write = Write { id: Some(RequestId { client: 1, number }), ..write(1, 2) };
            siblings.edit(write, &[Edit { field: None, update: Update::Count(by) }]).expect("a counter");
        };
        let mut counter = Siblings::default();
        count(&mut counter, 1, 100);
        let early = counter.renumbered();
        counter.merge(&early);
        assert_eq!(counter.renumbered(), early);
        count(&mut counter, 2, 1);
        let late = counter.renumbered();
        assert!(late.is_valid());
        assert_eq!(late.view(Holds::Leaf(Kind::Counter)), Some(View::Leaf(Leaf::Counter(101))));
    }

    #[test]
    fn a_record_that_keeps_its_dot_cancels_a_count_under_either_dot() {
        let add = |siblings: &mut Siblings, by| {
            siblings
                .edit(write(1, 2), &[Edit { field: None, update: Update::Count(by) }])
                .expect("a counter");
        };
        let mut counter = Siblings::default();
        add(&mut counter, 100);
        let mut deleted = counter.clone();
        deleted.put(Write { above: base_beyond_sweeps(1, 7), ..write(2, 1) }, None, None);
        assert_eq!(deleted.renumbered().parts(), deleted.parts());
        add(&mut counter, 1);
        for mut merged in [counter.renumbered(), counter] {
            merged.merge(&deleted.renumbered());
            assert_eq!(merged.view(Holds::Leaf(Kind::Counter)), Some(View::Leaf(Leaf::Counter(1))));
        }
    }

    #[test]
    fn a_retry_is_still_recognised_and_renumbering_twice_changes_nothing() {
        let id = RequestId::default();
        let mut siblings = holding("value", Write { id: Some(id), ..write(1, 2) });
        siblings.raise_floor(3);
        let renumbered = siblings.renumbered();
        assert!(renumbered.holds(renumbered.coordinated(id).expect("a remembered request")));
        assert!(siblings.depends_on_series() && !renumbered.depends_on_series());
        assert_eq!(renumbered.renumbered(), renumbered);
    }

    #[test]
    fn a_set_with_very_many_actors_keeps_its_members() {
        let mut set = Siblings::default();
        for number in 1..=ACTORS_MAX as u32 + 1 {
            let content = PartContent::Member(Bytes::new(&number.to_be_bytes()));
            set.leave(write(number.into(), number), &None, content);
            set.raise_floor(number);
        }
        let mut merged = Siblings::missing(5_000);
        merged.merge(&set.renumbered());
        assert!(merged.is_valid() && merged.clock().len() == 2);
        assert_eq!(merged.view(Holds::Leaf(Kind::Set)), set.view(Holds::Leaf(Kind::Set)));
        set.raise_floor(2_000);
        merged.merge(&set.renumbered());
        assert_eq!(merged.parts().len(), set.parts().len(), "a second replica should add no duplicates");
    }

    #[test]
    fn a_register_rises_above_the_floor_and_clashes_only_with_a_state_of_the_other_cluster() {
        let state = |round| {
            let mut state = holding("value", Write { actor: register::ACTOR, ..write(1, 2) });
            state.accept(Accepted::new(RegisterBallot { round, ..RegisterBallot::default() }, None));
            state
        };
        let (taken, mut merged) = (state(1).renumbered(), Siblings::missing(50));
        assert!(state(1).depends_on_series() && !taken.depends_on_series());
        assert!(!merged.clashes_with(&taken) && merged.merge(&taken) && merged.is_valid());
        assert!(state(2).clashes_with(&taken) && taken.clashes_with(&state(2)));
        assert!(!state(2).renumbered().clashes_with(&taken) && !state(2).clashes_with(&state(1)));
        let mut skipped = state(1);
        assert!(!skipped.clashes_with(&taken) && skipped.merge(&taken) && !taken.clone().merge(&state(1)));
    }

    #[test]
    fn a_register_of_the_surviving_cluster_beats_one_from_a_later_layout() {
        let state = |value, version| {
            let mut state = holding(value, Write { actor: register::ACTOR, ..write(1, 2) });
            let ballot = RegisterBallot { newest: version, oldest: version, ..RegisterBallot::default() };
            state.accept(Accepted::new(ballot, None));
            state
        };
        assert!(state("dissolved", 7).renumbered().yields_to(&state("kept", 3)));
    }

    #[test]
    fn unsweepable_writes_keep_their_dots() {
        let interim = Write { above: base_beyond_sweeps(1, 7), ..write(1, 1) };
        assert!(!holding("value", interim).depends_on_series());
    }
}
