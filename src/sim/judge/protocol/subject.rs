//! [`Subject`]: the node that a rule examines.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time::Now;
use crate::causal::siblings::Siblings;
use crate::node::fact::Fact;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::judge::stable::StableStorage;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::host::Host;
use crate::sim::world::observation::Observation;

/// A running node with an undamaged disk, and what the judge knows about it.
pub struct Subject<'a> {
    pub world: &'a World,
    pub ghost: &'a Ghost,
    pub stable: &'a StableStorage,
    pub host: usize,
    pub node: &'a Core,
}

impl<'a> Subject<'a> {
    /// Returns `None` if the node on `host` is down or exempt.
    pub fn on(
        host: usize,
        world: &'a World,
        ghost: &'a Ghost,
        stable: &'a StableStorage,
    ) -> Option<Subject<'a>> {
        let machine = &world.hosts()[host];
        let node =
            machine.node.as_ref().filter(|_| !remains::is_damaged(machine) && !ghost.has_second_cluster())?;
        Some(Subject { world, ghost, stable, host, node })
    }

    /// Returns whether the node is a replica of `key`. A node that no longer is one may have removed the key.
    pub fn owns(&self, key: &[u8]) -> bool {
        self.node.replicas(key).contains(&self.node.id())
    }

    /// Returns whether no fault and no table repair has ever taken data from the node's disk.
    pub fn has_lost_nothing(&self) -> bool {
        self.ghost.lives(self.host) == Some(1)
    }

    /// Returns the replicas of `key`, apart from this node.
    pub fn other_replicas(&self, key: &[u8]) -> impl Iterator<Item = NodeId> {
        self.node.replicas(key).iter().copied().filter(|&other| other != self.node.id())
    }

    pub fn machine(&self) -> &'a Host {
        &self.world.hosts()[self.host]
    }

    /// Returns the time that the node uses.
    pub fn now(&self) -> Now {
        self.node.node().look().clocks().corrected(self.machine().clock.read(self.world.now()))
    }

    /// Returns the node's latest data for `key`. This is slow, so rules use it only to confirm a suspicion.
    pub fn load(&self, key: &[u8]) -> Option<Siblings> {
        self.node.reader(&self.machine().disk).read(key).ok()
    }

    /// Returns whether the node has reported `fact` in the current step.
    pub fn has_reported(&self, fact: Fact) -> bool {
        self.world
            .observations()
            .iter()
            .any(|seen| matches!(seen, Observation::Reached { fact: it, .. } if *it == fact))
    }

    /// Returns whether the run has a fault of this kind, on any node and at any time.
    pub fn may_suffer(&self, kind: FaultKind) -> bool {
        self.world.faults().iter().any(|fault| fault.action.kind() == kind)
    }

    pub fn is_synced(&self) -> bool {
        self.node.durable() == self.node.appended()
    }

    /// Returns whether a reply that the node sends now describes its disk. A reply that has waited for a sync describes
    /// the moment at which the request arrived, and the same sync may have made later writes durable.
    pub fn replies_from_disk(&self) -> bool {
        self.is_synced() && self.stable.durable[self.host] == self.node.durable()
    }

    pub fn after_power_loss(&self) -> Option<Remains> {
        remains::after_power_loss(self.machine())
    }

    /// Opens the node's store with everything that the node has written to its files, whether synced or not.
    pub fn after_kill(&self) -> Option<Remains> {
        let host = self.machine();
        remains::after_kill(host, host.disk.clone())
    }

    /// Returns a finding about this node. `deed` continues a sentence that begins with the node's name.
    pub fn finding(&self, kind: &'static str, key: Option<&Bytes>, deed: &str) -> Finding {
        let (name, now) = (self.host + 1, self.world.now());
        let text = format!("at {now}, n{name} {deed}");
        Finding { key: key.cloned(), ..Finding::new(kind, text) }.on_host(self.host).at(now)
    }
}
