//! [`Health`]: which nodes and links really work while faults last.

use std::vec::Vec;

use crate::base::id::NodeId;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::clock::Which;
use crate::sim::world::disk::DiskFault;
use crate::sim::world::face::Core;
use crate::sim::world::fault::Action;
use crate::sim::world::host::host_of;

pub struct Health<'a> {
    pub world: &'a World,
    /// The faults that have begun but not ended.
    faults: Vec<&'a Action>,
    /// The running nodes with an intact disk and no fault of their own. A wrong wall clock does not count as one.
    sound: Vec<&'a Core>,
}

impl<'a> Health<'a> {
    pub fn of(world: &'a World) -> Health<'a> {
        let active = world
            .faults()
            .iter()
            .zip(world.effects())
            .filter(|(_, it)| it.began.is_some() && it.ended.is_none());
        let faults = Vec::from_iter(active.map(|(fault, _)| &fault.action).filter(|action| action.ends()));
        let is_impaired = |host| {
            let serious = faults.iter().filter(|it| !matches!(it, Action::Clock { which: Which::Wall, .. }));
            serious.flat_map(|it| it.hosts()).any(|it| it == Some(host))
        };
        let hosts =
            world.hosts().iter().enumerate().filter(|(at, it)| !is_impaired(*at) && !it.disk.is_damaged());
        let nodes = hosts.filter_map(|(_, host)| host.node.as_ref());
        let sound = nodes
            .filter(|it| {
                !it.is_rebuilding() && it.damaged_tables() == 0 && !it.node().look().is_short_of_space()
            })
            .collect();
        Health { world, faults, sound }
    }

    /// Returns the sound nodes that are members.
    pub fn members(&self) -> impl Iterator<Item = &'a Core> {
        self.sound.iter().copied().filter(|it| it.is_member())
    }

    /// Returns `node` unless it is dead or paused.
    pub fn running(&self, node: NodeId) -> Option<&'a Core> {
        let host = self.world.hosts().get(host_of(node)?)?;
        host.node.as_ref().filter(|it| it.id() == node && !host.impairments.is_paused())
    }

    /// Returns whether both nodes are sound and no fault affects the links between them.
    pub fn connects(&self, one: NodeId, other: NodeId) -> bool {
        [one, other].iter().all(|&node| self.sound.iter().any(|it| it.id() == node))
            && self.between(one, other).next().is_none()
    }

    /// Returns whether no frame gets through in at least one direction.
    pub fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.between(one, other).any(|it| matches!(it, Action::Partition { flap: None, .. }))
    }

    fn between(&self, one: NodeId, other: NodeId) -> impl Iterator<Item = &'a Action> {
        let ends = [host_of(one).zip(host_of(other)), host_of(other).zip(host_of(one))];
        self.faults.iter().copied().filter(move |action| match action {
            Action::Partition { links, .. } | Action::Link { links, .. } => {
                ends.iter().flatten().any(|link| links.contains(link))
            }
            _ => false,
        })
    }

    /// Returns whether a full disk on `node` is the only fault in the cluster, apart from dead nodes.
    pub fn is_merely_full(&self, node: NodeId) -> bool {
        let [Action::Disk { node: host, what: DiskFault::Full { .. } }] = self.faults[..] else {
            return false;
        };
        host_of(node) == Some(*host)
    }

    /// Returns whether full disks are the only faults, so that every node is running.
    pub fn has_only_full_disks(&self) -> bool {
        self.faults.iter().all(|it| matches!(it, Action::Disk { what: DiskFault::Full { .. }, .. }))
    }

    /// Returns the groups of mutually connected nodes that include `node`.
    pub fn groups(&self, node: NodeId) -> Vec<Vec<NodeId>> {
        let mut groups = Vec::from_iter(self.connects(node, node).then(|| std::vec![node]));
        for other in self.sound.iter().map(|it| it.id()).filter(|&other| other != node) {
            for at in 0..groups.len() {
                let (mut near, far): (Vec<_>, Vec<_>) =
                    groups[at].iter().partition(|&&it| self.connects(it, other));
                near.push(other);
                if far.is_empty() {
                    groups[at] = near;
                } else if !far.contains(&node) && !groups.contains(&near) {
                    groups.push(near);
                }
            }
        }
        groups
    }
}
