//! Cliques: sets of operations whose levels make any two of them overlap, whatever the replica counts in their replies.
//!
//! [`recency`](super::recency) infers overlap from those counts, which say nothing about zones and little during a
//! layout change. The operations with strict majorities form one clique. For each zone, so do the strict operations
//! that need a majority in that zone, but only while the layout stays the same and no disk has lost data.

use std::boxed::Box;
use std::vec::Vec;

use crate::base::sorted::SortedSet;
use crate::node::consistency::{Consistency, Durability};
use crate::quorum::tally::Level;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::steady::Period;
use crate::sim::scenario::Scenario;
use crate::sim::world::fault::Action;
use crate::sim::world::operation::Operation;

/// Returns whether an operation belongs to the clique.
pub type Clique<'a> = Box<dyn Fn(&Operation) -> bool + 'a>;

/// Returns the cliques that the replica counts do not reveal.
pub fn of<'a>(scenario: &'a Scenario, ghost: &'a Ghost) -> Vec<Clique<'a>> {
    let level = move |operation: &Operation| strict_level(scenario, operation);
    let mut cliques: Vec<Clique> = Vec::new();
    if scenario.changes_layout() && !scenario.is_strict() {
        cliques.push(Box::new(move |it| matches!(level(it), Some(Level::Quorum | Level::All))));
    }
    let is_zoned = |(it, _): (Consistency, u32)| {
        !it.sloppy && [it.r, it.w].iter().any(|level| matches!(level, Level::LocalQuorum | Level::EachQuorum))
    };
    let keeps_zones = scenario.faults.iter().all(|fault| !matches!(fault.action, Action::Configure { .. }));
    if !keeps_zones || !groups(scenario).any(is_zoned) {
        return cliques;
    }
    let periods: Vec<Option<&Period>> = match scenario.changes_layout() {
        true => ghost.steady.all().iter().map(Some).collect(),
        false => [None].into(),
    };
    for zone in scenario.nodes.iter().map(|node| &node.site.zone).collect::<SortedSet<_>>() {
        let has_majority = move |it: &Operation| match level(it) {
            Some(Level::LocalQuorum) => scenario.nodes[it.node as usize - 1].site.zone == *zone,
            level => matches!(level, Some(Level::EachQuorum | Level::All)),
        };
        for &period in &periods {
            cliques.push(Box::new(move |it| {
                period.is_none_or(|period| period.contains(it))
                    && it.end.is_some_and(|end| !ghost.has_harmed_by(end))
                    && has_majority(it)
            }));
        }
    }
    cliques
}

/// Returns the settings and the size of each group of clients.
fn groups(scenario: &Scenario) -> impl Iterator<Item = (Consistency, u32)> {
    scenario.clients.iter().map(|plan| (plan.options.resolve(&scenario.nodes[0].consistency), plan.count))
}

/// Returns the level that an operation needs on the disks of replicas, or `None` if stand-ins or memory may count.
fn strict_level(scenario: &Scenario, operation: &Operation) -> Option<Level> {
    let mut clients = 0;
    let (asked, _) = groups(scenario).find(|(_, count)| {
        clients += count;
        operation.client < clients
    })?;
    let is_durable = !operation.is_write() || asked.dw == Durability::AsAcknowledged;
    (is_durable && !asked.sloppy && !operation.is_strong).then_some(if operation.is_write() {
        asked.w
    } else {
        asked.r
    })
}

#[cfg(test)]
mod tests {
    use std::format;

    use super::*;
    use crate::sim::judge::check::recency::{self, Quorums};
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    /// Returns whether a read through `reader` may miss a write through n1. The replica counts show no overlap.
    fn may_miss(settings: &str, reader: u32) -> bool {
        let text = format!(
            "[cluster]\nnodes = 3\nzones = ['a', 'a', 'b']\nconsistency = 'quorum'\n{settings}\n\
             [run]\nduration = '9s'\n[clients]\ncount = 9\n"
        );
        let (scenario, ghost) = (Scenario::read(&text, "cliques").expect("a scenario"), Ghost::default());
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.history[0].node = 1;
        sample.held = Default::default();
        sample.read().node = reader;
        let (quorums, cliques) = (Quorums::Of { n: 7 }, of(&scenario, &ghost));
        recency::check_some("recency", CLUSTER, &sample.history, quorums, &[], &cliques, |_| true).ok
    }

    #[test]
    fn a_local_read_must_observe_the_strict_writes_that_needed_its_zone() {
        let local = "r = 'local-quorum'\nw = 'local-quorum'";
        assert!(!may_miss(local, 2) && may_miss(local, 3));
        assert!(may_miss(&format!("{local}\nsloppy = true"), 2));
        assert!(!may_miss("r = 'local-quorum'\nw = 'each-quorum'", 3));
    }

    #[test]
    fn strict_majorities_overlap_during_a_layout_change() {
        assert!(!may_miss("founders = 2\nr = 'all'", 3));
        assert!(may_miss("founders = 2\nr = 'one'", 3));
    }
}
