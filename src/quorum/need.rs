//! The requirements of a request. Each request option, or *knob*, becomes a condition on the set of nodes that have
//! responded.
//!
//! Every knob's condition has the same form: *a certain number of replica groups must each have enough responses*. For
//! a plain number, all replicas form one group. For `local-quorum`, the group consists of the replicas in the local
//! zone. For `each-quorum` and zone counts, each zone is a group. Once met, a condition stays met as more responses
//! arrive. An unmet condition is therefore still satisfiable if and only if the received and pending responses together
//! would meet it.
//!
//! During a layout change, a key has several replica sets, each of which must meet the condition.

use core::fmt;

use crate::base::codec::{Decode, Encode};
use crate::base::few::Few;
use crate::base::id::{NodeId, Zone};
use crate::base::limits::PerReplica;
use crate::quorum::tally::{Impossible, Level};

pub use crate::base::limits::Mask;

/// A request option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Knob {
    R,
    Pr,
    W,
    Pw,
    Dw,
    Zones,
    Timeout,
}

impl fmt::Display for Knob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Knob::R => "r",
            Knob::Pr => "pr",
            Knob::W => "w",
            Knob::Pw => "pw",
            Knob::Dw => "dw",
            Knob::Zones => "zones",
            Knob::Timeout => "timeout",
        })
    }
}

/// A key's replicas in layout order, with their zones.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replicas {
    nodes: PerReplica<NodeId>,
    /// The replica sets, newest first. Each set needs a quorum. There is only one set unless the layout is changing.
    sets: Few<Set, 1>,
    /// N, the configured number of replicas. A cluster with fewer than N members has fewer replicas.
    n: u8,
}

/// A key's replicas under one layout, in the zones that this layout gives them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Set {
    members: Mask,
    /// The members, grouped by zone. Zones without a replica are omitted.
    zones: PerReplica<Mask>,
    local: Mask,
}

impl Replicas {
    /// Builds a key's replica list. `replicas` gives the replicas in layout order, each with its zone. `local` is the
    /// zone of the node that received the request.
    pub fn new<'a>(n: u8, local: &Zone, replicas: impl Iterator<Item = (NodeId, &'a Zone)>) -> Replicas {
        Replicas { nodes: PerReplica::new(), sets: Few::default(), n }.with_set(local, replicas)
    }

    /// Adds the replicas under an older layout, which also need a quorum.
    pub fn with_set<'a>(
        mut self,
        local: &Zone,
        replicas: impl Iterator<Item = (NodeId, &'a Zone)>,
    ) -> Replicas {
        let (mut members, mut zones) = (0, PerReplica::<(&Zone, Mask)>::new());
        for (node, zone) in replicas {
            if !self.nodes.contains(&node) {
                self.nodes.push(node);
            }
            let bit = self.bit(node);
            assert!(members & bit == 0, "two replicas of a key cannot be on the same node");
            members |= bit;
            match zones.iter_mut().find(|known| known.0 == zone) {
                Some(known) => known.1 |= bit,
                None => zones.push((zone, bit)),
            }
        }
        let local = zones.iter().find(|known| known.0 == local).map_or(0, |known| known.1);
        let set = Set { members, zones: zones.iter().map(|zone| zone.1).collect(), local };
        let is_same = |known: &Set| known.zones.iter().all(|zone| set.zones.contains(zone));
        if !self.sets.iter().any(|known| (known.members, known.local) == (members, local) && is_same(known)) {
            self.sets.push(set);
        }
        self
    }

    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// Returns the bit for `node`, or zero if the node is not a replica.
    pub(super) fn bit(&self, node: NodeId) -> Mask {
        self.nodes.iter().position(|&known| known == node).map_or(0, |at| 1 << at)
    }

    pub(super) fn all(&self) -> Mask {
        ((1u32 << self.nodes.len()) - 1) as Mask
    }

    /// Returns the replicas for which `holds` returns true.
    pub fn mask(&self, holds: impl Fn(NodeId) -> bool) -> Mask {
        (0..).zip(&self.nodes).fold(0, |mask, (at, &node)| mask | Mask::from(holds(node)) << at)
    }

    /// Counts the replicas for which `holds` returns true in each replica set, and returns the smallest count.
    pub fn count(&self, holds: impl Fn(NodeId) -> bool) -> u8 {
        self.fewest(self.mask(holds))
    }

    /// Counts how many of the `nodes` are in each replica set and returns the smallest count.
    pub(super) fn fewest(&self, nodes: Mask) -> u8 {
        self.sets.iter().map(|set| (nodes & set.members).count_ones() as u8).min().unwrap_or(0)
    }

    /// Returns whether `nodes` plus `more` additional nodes form a majority of each replica set.
    pub fn is_majority(&self, nodes: Mask, more: u8) -> bool {
        self.sets.iter().all(|set| (nodes & set.members).count_ones() as u8 + more >= majority(set.members))
    }

    /// Returns whether a stand-in for `node` would count towards one of the `demands`. With `local-quorum`, a stand-in
    /// for a remote replica does not.
    pub fn seat_counts(&self, node: NodeId, demands: &[Demand]) -> bool {
        let counts = |demand: &Demand| demand.need.0.iter().any(|one| one.have(self.bit(node)) > 0);
        demands.iter().any(|demand| matches!(demand.knob, Knob::R | Knob::W) && counts(demand))
    }

    /// Returns the condition for R or W at `level`.
    pub fn need(&self, level: Level) -> Result<Need, Impossible> {
        level.needed(self.n)?;
        if level == Level::LocalQuorum && self.sets.iter().all(|set| set.local == 0) {
            return Err(Impossible::NoLocalReplica);
        }
        Ok(Need(self.sets.iter().map(|set| set.threshold(level)).collect()))
    }

    /// Returns the condition for PR, PW or DW at `level`, or `None` if the level is 0.
    pub fn floor(&self, level: Level) -> Result<Option<Need>, Impossible> {
        match level {
            Level::Count(0) => Ok(None),
            level => self.need(level).map(Some),
        }
    }

    /// Returns a condition that requires responses from `count` distinct zones, or `None` if `count` is 0.
    pub fn distinct_zones(&self, count: u8) -> Result<Option<Need>, Impossible> {
        if count == 0 {
            return Ok(None);
        }
        // Only the newest replica set counts. During a layout change, the older sets may span fewer zones.
        let in_newest = self.sets[0].zones.iter().copied();
        let groups: PerReplica<Group> = in_newest.map(|zone| Group { members: zone, enough: 1 }).collect();
        let zones = groups.len() as u8;
        if count > zones {
            return Err(Impossible::MoreThanZones { asked: count, zones });
        }
        Ok(Some(Need([Threshold { groups, needed: count }].into())))
    }
}

impl Set {
    /// Returns the condition for this set. A named level such as `all` is based on the actual number of replicas,
    /// which may be less than N.
    fn threshold(&self, level: Level) -> Threshold {
        let set = self.members;
        match level {
            Level::One => Threshold::nodes(set, 1),
            Level::Quorum => Threshold::nodes(set, majority(set)),
            Level::All => Threshold::nodes(set, set.count_ones() as u8),
            Level::Count(count) => Threshold::nodes(set, count),
            Level::LocalQuorum => {
                // During a layout change, one set may have no local replica. It still needs a quorum, because it either
                // has the old data or is about to have the only copies.
                let asked = if self.local == 0 { set } else { self.local };
                Threshold::nodes(asked, majority(asked))
            }
            Level::EachQuorum => {
                let groups: PerReplica<Group> =
                    self.zones.iter().map(|&zone| Group { members: zone, enough: majority(zone) }).collect();
                Threshold { needed: groups.len() as u8, groups }
            }
        }
    }
}

fn majority(zone: Mask) -> u8 {
    zone.count_ones() as u8 / 2 + 1
}

/// A group of replicas, of which `enough` must respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Group {
    members: Mask,
    enough: u8,
}

/// A condition on the responses of one replica set: at least `needed` of the `groups` must have enough responses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Threshold {
    groups: PerReplica<Group>,
    needed: u8,
}

/// A condition on the responses: each replica set must meet its own threshold.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Need(Few<Threshold, 1>);

impl Need {
    /// Returns the smallest number of responses that can meet the condition.
    pub fn count(&self) -> u8 {
        self.0.iter().map(Threshold::count).max().unwrap_or(0)
    }

    /// Returns how many responses in `have` count towards the condition. The result equals [`Need::count`] if and only
    /// if the condition is met.
    pub(super) fn have(&self, have: Mask) -> u8 {
        let lacking = self.0.iter().map(|one| one.count() - one.have(have)).max().unwrap_or(0);
        self.count() - lacking
    }

    /// Returns the replicas whose responses can count.
    pub(super) fn members(&self) -> Mask {
        self.0.iter().flat_map(|one| &one.groups).fold(0, |members, group| members | group.members)
    }

    pub(super) fn met(&self, have: Mask) -> bool {
        self.0.iter().all(|one| one.met(have))
    }
}

impl Threshold {
    /// Returns a condition that requires responses from any `count` of the nodes in `mask`. If `count` exceeds the
    /// number of these nodes, the condition can never be met.
    fn nodes(mask: Mask, count: u8) -> Threshold {
        Threshold { groups: [Group { members: mask, enough: count }].into_iter().collect(), needed: 1 }
    }

    fn count(&self) -> u8 {
        self.best(|group| group.enough)
    }

    fn have(&self, have: Mask) -> u8 {
        self.best(|group| group.enough.min((group.members & have).count_ones() as u8))
    }

    fn met(&self, have: Mask) -> bool {
        let enough = |group: &&Group| (group.members & have).count_ones() >= u32::from(group.enough);
        self.groups.iter().filter(enough).count() >= usize::from(self.needed)
    }

    /// Returns the sum of `worth` over the `needed` groups with the highest `worth`. Either every group is needed, or
    /// each group needs one response and is therefore worth at most 1.
    fn best(&self, worth: impl Fn(&Group) -> u8) -> u8 {
        let sum: u8 = self.groups.iter().map(worth).sum();
        if usize::from(self.needed) < self.groups.len() { sum.min(self.needed) } else { sum }
    }
}

/// A knob and its condition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Demand {
    pub knob: Knob,
    pub need: Need,
}

/// A request's demands, at most one per knob. Most requests have only one.
pub type Demands = Few<Demand, 1>;

/// An unmet demand: `have` of the `needed` responses have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Shortfall {
    pub knob: Knob,
    pub have: u8,
    pub needed: u8,
}

/// Returns the first unmet demand. The `have` callback returns the replicas that count towards a knob.
pub fn shortfall(demands: &[Demand], have: impl Fn(Knob) -> Mask) -> Option<Shortfall> {
    let unmet = demands.iter().find(|demand| !demand.need.met(have(demand.knob)))?;
    let have = unmet.need.have(have(unmet.knob));
    Some(Shortfall { knob: unmet.knob, have, needed: unmet.need.count() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    /// Returns seven replicas in zones a, a, a, b, b, c and c. The coordinator is in zone b.
    fn replicas() -> Replicas {
        let zones: Vec<Zone> = ["a", "a", "a", "b", "b", "c", "c"].map(|name| Zone(name.into())).to_vec();
        let nodes = zones.iter().enumerate().map(|(at, zone)| (NodeId(at as u64), zone));
        Replicas::new(7, &Zone("b".into()), nodes)
    }

    fn check(need: &Need, met: &[Mask], unmet: &[Mask]) {
        for &mask in met {
            assert!(need.met(mask) && need.have(mask) == need.count(), "{mask:07b}");
        }
        for &mask in unmet {
            assert!(!need.met(mask) && need.have(mask) < need.count(), "{mask:07b}");
        }
    }

    #[test]
    fn each_level_is_met_by_the_responses_it_requires() {
        let replicas = replicas();
        let need = |level| replicas.need(level).expect("the level is satisfiable");
        check(&need(Level::Quorum), &[0b1111, 0b1010101], &[0b0111, 0]);
        check(&need(Level::LocalQuorum), &[0b0011000], &[0b1110111, 0b1101111]);
        check(&need(Level::EachQuorum), &[0b1111011, 0b1111110], &[0b1011111, 0b1111001]);
        assert_eq!(need(Level::EachQuorum).count(), 6);
        let zones = |count| {
            replicas.distinct_zones(count).expect("there are enough zones").expect("the count is non-zero")
        };
        check(&zones(2), &[0b1000001, 0b0100100], &[0b0000111, 0]);
        check(&zones(3), &[0b1001001], &[0b0011111]);
        let floor = replicas
            .floor(Level::Count(3))
            .expect("the level is satisfiable")
            .expect("the count is non-zero");
        check(&floor, &[0b111], &[0b11]);
    }

    #[test]
    fn an_impossible_demand_is_an_error() {
        let replicas = replicas();
        let asked = Impossible::MoreThanZones { asked: 4, zones: 3 };
        assert_eq!(replicas.distinct_zones(4), Err(asked));
        assert_eq!(replicas.distinct_zones(0), Ok(None));
        assert_eq!(replicas.floor(Level::Count(0)), Ok(None));
        assert_eq!(replicas.need(Level::Count(0)), Err(Impossible::Zero));
        let elsewhere = Replicas::new(3, &Zone("x".into()), [(NodeId(1), &Zone("a".into()))].into_iter());
        assert_eq!(elsewhere.need(Level::LocalQuorum), Err(Impossible::NoLocalReplica));
    }

    #[test]
    fn named_levels_are_based_on_the_actual_replica_count() {
        let zone = Zone("a".into());
        let two = Replicas::new(3, &zone, [(NodeId(1), &zone), (NodeId(2), &zone)].into_iter());
        let need = |level| two.need(level).expect("the level is satisfiable with n = 3");
        check(&need(Level::All), &[0b11], &[0b01]);
        check(&need(Level::Quorum), &[0b11], &[0b10]);
        let three = need(Level::Count(3));
        assert!(!three.met(0b11) && three.count() == 3 && three.have(0b11) == 2);
    }

    #[test]
    fn during_a_layout_change_every_replica_set_needs_a_quorum() {
        let zone = Zone("a".into());
        let set = |nodes: [u64; 3]| nodes.into_iter().map(|node| (NodeId(node), &zone));
        let replicas = Replicas::new(3, &zone, set([1, 2, 3])).with_set(&zone, set([2, 3, 4]));
        let quorum = replicas.need(Level::Quorum).expect("the level is satisfiable");
        check(&quorum, &[0b0110, 0b1101, 0b1011], &[0b1001, 0b0011, 0b1100, 0]);

        check(&replicas.need(Level::One).expect("the level is satisfiable"), &[0b0010, 0b1001], &[0b1000]);
    }

    #[test]
    fn a_replica_that_changes_its_zone_counts_in_the_zone_that_each_layout_gives_it() {
        let (a, b) = (Zone("a".into()), Zone("b".into()));
        let set = |third| [(NodeId(1), &a), (NodeId(2), &a), (NodeId(3), third)].into_iter();
        let replicas = Replicas::new(3, &b, set(&b)).with_set(&b, set(&a));
        let local = replicas.need(Level::LocalQuorum).expect("the level is satisfiable");
        check(&local, &[0b101, 0b110], &[0b100, 0b011]);
    }

    proptest! {
        /// Once met, a condition stays met as more responses arrive. The tallies rely on this property.
        #[test]
        fn a_met_demand_stays_met_as_responses_arrive(have in 0u16..128, more in 0u16..128, which in 0usize..6) {
            let replicas = replicas();
            let need = match which {
                5 => replicas.distinct_zones(2).expect("there are enough zones").expect("the count is non-zero"),
                at => {
                    let all = [Level::One, Level::Quorum, Level::All, Level::LocalQuorum, Level::EachQuorum];
                    replicas.need(all[at]).expect("the level is satisfiable")
                }
            };
            prop_assert!(need.met(have | more) || !need.met(have));
            prop_assert_eq!(need.met(have), need.have(have) == need.count());
        }
    }
}
