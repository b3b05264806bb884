//! [`Decisions`]: checks that a majority stands behind each layout and each change to a register, and that every
//! layout in force has as many copies of an ordinary write as its acknowledgement reports.
//!
//! A quorum that is too small does harm only if the other nodes decide differently at the same time. The judge does not
//! wait for that coincidence: it counts the votes itself.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::quorum::ballot::Ballot;
use crate::ring::layout::{Layout, LayoutId};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::stable::StableStorage;
use crate::sim::world::World;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::Operation;

#[derive(Clone, Debug, Default, Hash)]
pub struct Decisions {
    /// The hosts that have sent a vote for each proposed layout, by ballot.
    votes: SortedMap<LayoutId, SortedMap<Ballot, SortedSet<usize>>>,
}

impl Decisions {
    pub fn note_vote(&mut self, host: usize, next: LayoutId, ballot: Ballot) {
        self.votes.entry(next).or_default().entry(ballot).or_default().insert(host);
    }

    /// Checks that a majority of the members of `current` have voted for its successor under one ballot.
    pub fn check_layout(&self, current: &Layout, now: Instant) -> Option<Finding> {
        let (next, members) = (current.id().next(), current.members().len());
        let sent = self.votes.get(&next).and_then(|ballots| ballots.values().map(SortedSet::len).max());
        // The proposer's own vote does not cross the network.
        let (votes, version) = (1 + sent.unwrap_or(0), next.version);
        (2 * votes <= members).then(|| {
            let text = format!("layout {version} was adopted at {now} with {votes} of {members} votes");
            Finding::new("layout-without-majority", text).at(now)
        })
    }
}

/// Checks that an acknowledged change to a register is on the disks of a majority under each of the proposer's layouts.
pub fn check_change(
    world: &World,
    write: &Operation,
    dot: Dot,
    placement: &Placement,
    stable: &mut StableStorage,
) -> Option<Finding> {
    let (votes, size) =
        short_set(world, (&write.key, dot), placement, |size| size / 2 + 1, |_| false, stable)?;
    let text = format!("{write} was acknowledged, but only {votes} of one layout's {size} replicas have it");
    Some(Finding::new("change-without-majority", text).by(write).at(world.now()))
}

/// Checks that each of the coordinator's layouts has an ordinary write on the `durable` disks that it has reported. The
/// audit cannot see a layout that was left out, because it counts the disks of all layouts together.
pub fn check_copies(
    world: &World,
    write: &Operation,
    (dot, durable): (Dot, u8),
    placement: &Placement,
    ghost: &Ghost,
    stable: &mut StableStorage,
) -> Option<Finding> {
    let may_have_lost = |host| ghost.lives(host) != Some(1) || ghost.was_harmed(host);
    let (copies, size) =
        short_set(world, (&write.key, dot), placement, |_| durable.into(), may_have_lost, stable)?;
    let text = format!(
        "{write} was reported on {durable} disks, but only {copies} of one layout's {size} replicas have it"
    );
    Some(Finding::new("layout-left-out", text).by(write).at(world.now()))
}

/// Finds a replica set of a moving key in which fewer disks than `needed` have the write `dot`. Returns the number of
/// those disks and the size of the set. The hosts that are `excused` count as having the write.
fn short_set(
    world: &World,
    (key, dot): (&Bytes, Dot),
    placement: &Placement,
    needed: impl Fn(usize) -> usize,
    excused: impl Fn(usize) -> bool,
    stable: &mut StableStorage,
) -> Option<(usize, usize)> {
    let (slot, hosts) = (slot_of(key), world.hosts());
    placement.sets(slot)?.iter().find_map(|&set| {
        let replicas = placement.replicas(slot).iter().enumerate().filter(|(seat, _)| set >> seat & 1 == 1);
        let mut doubtful: Vec<usize> = replicas.filter_map(|(_, &replica)| host_of(replica)).collect();
        // A node that has moved on to other layouts may have removed the key.
        doubtful.retain(|&host| {
            !excused(host)
                && hosts[host].node.as_ref().and_then(Inspect::placement) == Some(placement)
                && stable.clock(host, key).is_none_or(|clock| !clock.covers(dot))
        });
        let size = set.count_ones() as usize;
        let mut found = size - doubtful.len();
        // Rereading a disk is slow, so it is left to the cases that would otherwise be findings.
        for host in doubtful {
            if found < needed(size) {
                stable.forget(host, key);
                found += usize::from(stable.read(host, hosts, key).covers(dot));
            }
        }
        (found < needed(size)).then_some((found, size))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{NodeId, Zone};
    use crate::base::time::Duration;
    use crate::ring::layout::Member;
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use crate::sim::world::observation::Observation;
    use std::sync::Arc;

    #[test]
    fn each_layout_in_force_must_have_the_reported_copies_of_a_write() {
        // The join of n4 cannot end while n3 is down.
        let text = "[cluster]\nnodes = 4\nfounders = 3\n[run]\nduration = '9s'\n[clients]\ncount = 4\n\
            [[fault]]\ncrash = { at = '2s', for = '6s', node = 'n3', on = 'now' }\n\
            [[fault]]\nrestart = { at = '2s', node = 'n4' }";
        let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "join").expect("a scenario")), 1);
        let mut is_found = false;
        while simulation.world.now() < Instant::ZERO + Duration::from_secs(7) {
            simulation.step().expect("an event is pending");
            let Simulation { world, judge } = &simulation;
            for seen in world.observations() {
                if let &Observation::Acknowledged { operation, dot, durable, hints } = seen
                    && !is_found
                {
                    let (mut judge, unknown) = (judge.clone(), Dot { counter: dot.counter + 1_000, ..dot });
                    judge.acknowledged(world, operation, unknown, (durable, hints));
                    is_found = judge.violations().iter().any(|finding| finding.kind == "layout-left-out");
                }
            }
        }
        assert!(is_found, "a write that no disk has should be reported");
        assert!(simulation.judge.violations().is_empty(), "{:?}", simulation.judge.violations());
    }

    #[test]
    fn only_distinct_votes_under_one_ballot_make_a_majority() {
        let members = (1..=4).map(|node| Member::new(NodeId(node), Zone("z".into()), 1, node));
        let layout = Layout::new(1, 3, members.collect()).expect("a valid layout");
        let mut decisions = Decisions::default();
        for (host, round, is_enough) in [(1, 1, false), (1, 1, false), (2, 2, false), (3, 2, true)] {
            decisions.note_vote(host, layout.id().next(), Ballot { round, node: NodeId(1) });
            assert_eq!(decisions.check_layout(&layout, Instant::ZERO).is_none(), is_enough);
        }
    }
}
