//! Actors: the number of actors in a clock does not grow over time. No matter how often a node is restarted, a key's
//! clock contains at most two actors for that node: a regular actor, and a spare actor for periods when the node cannot
//! determine what it lost in a crash. Each table repair raises the limit by two. Two groups of actors are not counted:
//! those that a node uses while serving as a stand-in, and those of nodes whose disks have been damaged by a fault.

use std::format;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::Probe;
use crate::sim::world::host::host_of;

/// The maximum number of actors in a clock for each life of a node.
const ACTORS_MAX: usize = 2;

pub fn check(probe: &Probe, ghost: &Ghost) -> Check {
    let mut findings = Findings::default();
    let mut most = 0;
    for (name, key) in &probe.keys {
        let held = key.merged();
        let mut actors: SortedMap<NodeId, usize> = SortedMap::new();
        for actor in held.clock().actors().into_iter().filter(|actor| !actor.is_guest()) {
            *actors.entry(actor.node).or_default() += 1;
        }
        let allowed = |node| Some(ACTORS_MAX * ghost.lives(host_of(node)?)?);
        actors.retain(|&node, _| allowed(node).is_some());
        most = actors.values().copied().max().unwrap_or(0).max(most);
        for (node, count) in actors.into_iter().filter(|&(node, count)| Some(count) > allowed(node)) {
            let text = || format!("the clock of {name:?} has {count} actors for {node}: {}", held.clock());
            findings.add(|| Finding::new("too-many", text()).key(name).on([node]));
        }
    }
    findings.conclude("actors", format!("at most {most} actors per node in any clock"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::WallTime;
    use crate::causal::dot::Actor;
    use crate::sim::judge::check::sample::Sample;

    /// Runs the check on a key that each of the given actors has written once.
    fn checked(actors: &[Actor], ghost: &Ghost) -> Check {
        let mut sample = Sample::default();
        for &actor in actors {
            let seen = sample.held.clock().clone();
            sample.held.write(actor, &seen, WallTime(0), None);
        }
        check(&sample.probe(), ghost)
    }

    #[test]
    fn a_clock_with_more_than_two_actors_per_node_is_detected() {
        let quiet = Ghost::default();
        let life = |node, chance| Actor::of_life(NodeId(node), chance);
        let usual = [life(1, 1), life(1, 1).spare(), life(2, 1), life(3, 1)];
        let check = checked(&usual, &quiet);
        assert!(check.ok && check.detail.starts_with("at most 2"), "{check:?}");
        let guests = [Actor::guest(NodeId(1), 1), Actor::guest(NodeId(1), 2)];
        assert!(checked(&[&usual[..], &guests].concat(), &quiet).ok, "stand-ins must not be counted");
        let renewed = [&usual[..], &[life(1, 2)]].concat();
        let check = checked(&renewed, &quiet);
        assert!(!check.ok && check.detail.contains("has 3 actors for n1"), "{check:?}");
        let mut harmed = Ghost::default();
        harmed.note_bad_disk(0);
        assert!(checked(&renewed, &harmed).ok, "a damaged disk should excuse a new life");
        let mut repaired = Ghost::default();
        repaired.note_renewal(0);
        assert!(checked(&renewed, &repaired).ok, "a repair should excuse one new life");
        let twice = [&renewed[..], &[life(1, 2).spare(), life(1, 3)]].concat();
        assert!(!checked(&twice, &repaired).ok, "one repair should not excuse two new lives");
    }
}
