//! Actors: the number of actors in a clock does not grow over time. No matter how often a node is restarted, a key's
//! clock contains at most two actors of that node: its regular actor, and the spare actor that the node uses while it
//! cannot determine what it lost in a crash. Two groups of actors are not counted: the actors that nodes use when they
//! act as stand-ins, and the actors of nodes whose disks a fault has damaged.

use std::collections::BTreeMap;
use std::format;

use crate::base::id::NodeId;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::Probe;
use crate::sim::judge::stable::host_of;

/// The maximum number of actors that a node may have in one clock.
const ACTORS_MAX: usize = 2;

pub fn check(probe: &Probe, ghost: &Ghost) -> Check {
    let mut findings = Findings::default();
    let mut most = 0;
    for (name, key) in &probe.keys {
        let held = key.merged();
        let mut actors: BTreeMap<NodeId, usize> = BTreeMap::new();
        for actor in held.clock().actors().into_iter().filter(|actor| !actor.is_guest()) {
            *actors.entry(actor.node).or_default() += 1;
        }
        actors.retain(|&node, _| host_of(node).is_some_and(|host| !ghost.had_bad_disk(host)));
        most = actors.values().copied().max().unwrap_or(0).max(most);
        for (node, count) in actors.into_iter().filter(|(_, count)| *count > ACTORS_MAX) {
            let text = || format!("the clock of {name:?} has {count} actors of {node}: {}", held.clock());
            findings.add(|| Finding::new("too-many", text()).key(name).on([node]));
        }
    }
    findings.conclude("actors", format!("at most {most} actors of one node in a clock"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Instant, WallTime};
    use crate::causal::dot::Actor;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::judge::ghost::{Harm, Losses};

    /// Checks a key to which each of these actors has written once.
    fn checked(actors: &[Actor], ghost: &Ghost) -> Check {
        let mut sample = Sample::default();
        for &actor in actors {
            let seen = sample.held.clock().clone();
            sample.held.write(actor, &seen, WallTime(0), None);
        }
        check(&sample.probe(), ghost)
    }

    #[test]
    fn more_than_two_actors_of_one_node_in_a_clock_are_found() {
        let quiet = Ghost::default();
        let life = |node, chance| Actor::of_life(NodeId(node), chance);
        let usual = [life(1, 1), life(1, 1).spare(), life(2, 1), life(3, 1)];
        let check = checked(&usual, &quiet);
        assert!(check.ok && check.detail.starts_with("at most 2"), "{check:?}");
        let guests = [Actor::guest(NodeId(1), 1), Actor::guest(NodeId(1), 2)];
        assert!(checked(&[&usual[..], &guests].concat(), &quiet).ok, "stand-ins must not be counted");
        let renewed = [&usual[..], &[life(1, 2)]].concat();
        let check = checked(&renewed, &quiet);
        assert!(!check.ok && check.detail.contains("has 3 actors of n1"), "{check:?}");
        let mut harmed = Ghost::default();
        harmed.note(Harm { at: Instant(1), node: 0, forgets: false }, Losses::default());
        assert!(checked(&renewed, &harmed).ok, "a node with a damaged disk begins a new life");
    }
}
