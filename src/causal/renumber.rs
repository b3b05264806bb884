//! Renumbers the writes of a cluster that is being dissolved, so that another cluster can take them over.
//!
//! A clock's floor covers all writes in the series below it, and each cluster numbers its series independently. The
//! surviving cluster would therefore regard the dissolved cluster's writes as deleted long ago, and vice versa. To
//! prevent this, each write receives a new dot that no floor covers ([`Dot::renumbered`]), and the clock's floor is
//! removed. All replicas compute the same dots. Until every replica has renumbered its data, a merge may yield both
//! copies of a write, but renumbering the result collapses them into one.
//!
//! A register loses its floor but keeps its counters (revisions), because clients use them as fencing tokens.

use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::causal::siblings::{Siblings, SiblingsOf, Value};

impl<V: Value> SiblingsOf<V> {
    /// Returns whether these siblings are meaningful only in the cluster that wrote them.
    pub fn depends_on_series(&self) -> bool {
        self.clock().floor() > 0 || self.accepted().is_none() && self.dots().any(Dot::is_sweepable)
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
        let is_register = self.accepted().is_some();
        let renumber = |dot: Dot| if is_register { dot } else { dot.renumbered() };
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
    use crate::base::id::{NodeId, RequestId};
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Write, base_beyond_sweeps, base_of_series};
    use crate::causal::types::edit::{Edit, Update};
    use crate::causal::types::part::{Holds, Kind};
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

    fn values(siblings: &Siblings) -> alloc::vec::Vec<Bytes> {
        siblings.versions().iter().filter_map(|version| version.value.clone()).collect()
    }

    #[test]
    fn a_floor_never_covers_writes_from_the_other_cluster() {
        let (mut kept, mut dissolved) = (holding("kept", write(1, 2)), holding("dissolved", write(2, 3)));
        kept.raise_floor(50);
        dissolved.raise_floor(9);
        let mut unprepared = kept.clone();
        unprepared.merge(&dissolved);
        assert!(values(&unprepared).is_empty());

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
    fn unsweepable_writes_keep_their_dots() {
        let interim = Write { above: base_beyond_sweeps(1, 7), ..write(1, 1) };
        assert!(!holding("value", interim).depends_on_series());
    }
}
