//! [`Decisions`]: checks that a majority stands behind each layout and each change to a register.
//!
//! A quorum that is too small does harm only if the other nodes decide differently at the same time. The judge does not
//! wait for that coincidence: it counts the votes itself.

use std::format;

use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::quorum::ballot::Ballot;
use crate::ring::layout::{Layout, LayoutId};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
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
    let (slot, hosts) = (slot_of(&write.key), world.hosts());
    let mut has_voted = |replica: NodeId| {
        let Some(host) = host_of(replica) else { return true };
        // A node that has moved on to other layouts may have removed the key.
        if hosts[host].node.as_ref().and_then(Inspect::placement) != Some(placement)
            || stable.clock(host, &write.key).is_some_and(|clock| clock.covers(dot))
        {
            return true;
        }
        stable.forget(host, &write.key);
        stable.read(host, hosts, &write.key).covers(dot)
    };
    placement.sets(slot)?.iter().find_map(|&set| {
        let replicas = placement.replicas(slot).iter().enumerate().filter(|(seat, _)| set >> seat & 1 == 1);
        let size = set.count_ones() as usize;
        let votes = replicas.filter(|&(_, &replica)| has_voted(replica)).take(size / 2 + 1).count();
        (2 * votes <= size).then(|| {
            let text =
                format!("{write} was acknowledged, but only {votes} of one layout's {size} replicas have it");
            Finding::new("change-without-majority", text).by(write).at(world.now())
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Zone;
    use crate::ring::layout::Member;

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
