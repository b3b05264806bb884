//! [`Probe`]: a snapshot of every node's data.
//!
//! The probe reads copies of the nodes, so it affects nothing in the world, not even the caches.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::map::Map;
use crate::base::site::Site;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::member::gossip::Join;
use crate::node::config::DEFAULT_ZONE;
use crate::node::fact::Fact;
use crate::node::request::Rejection;
use crate::ring::layout::Layout;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains;
use crate::sim::world::World;

#[derive(Clone, Debug, Default)]
pub struct Probe {
    pub at: Instant,
    /// The number of hints stored by each running node.
    pub hints: SortedMap<NodeId, u64>,
    /// For each running node with hints on its disk, the key of one of those hints.
    pub hinted: SortedMap<NodeId, Bytes>,
    /// The one-based numbers of the nodes that are not running.
    pub down: Vec<u32>,
    /// The nodes that should be members, each with its configured site and capacity.
    pub members: SortedMap<NodeId, (Site, u16)>,
    /// The newest layout known to any running node.
    pub layout: Option<Layout>,
    /// The number of replicas per key, as last set by an operator.
    pub n: Option<u8>,
    /// Whether any node has been short of disk space.
    pub was_short: bool,
    /// Whether any node has deleted an expired key without asking all its replicas.
    pub has_unconfirmed_expiry: bool,
    /// Every key that appears in the history or in a hint.
    pub keys: SortedMap<Bytes, Key>,
}

#[derive(Clone, Debug, Default)]
pub struct Key {
    /// The key's replica set according to the running nodes. There are multiple entries if the nodes disagree.
    pub replicas: SortedSet<Vec<NodeId>>,
    /// Each running replica's data for the key.
    pub held: Vec<(NodeId, Result<Siblings, Rejection>)>,
    /// The clocks of the hints that running nodes hold for the key.
    pub hinted: Vec<Clock>,
    /// The highest floor of any running node. When this floor was set, every replica had every write below it. A
    /// replica added later has no record of writes deleted before it joined.
    pub floor: u32,
}

impl Key {
    /// Returns whether the replicas' merged data, or a single hint, contains everything that `clock` covers.
    pub fn knows(&self, clock: &Clock) -> bool {
        let mut held = self.held.iter().filter_map(|(_, held)| held.as_ref().ok());
        held.any(|held| held.clock().descends(clock))
            || self.hinted.iter().any(|hinted| hinted.descends(clock))
            || self.merged().clock().descends(clock)
    }

    /// Returns the merged data of all replicas.
    pub fn merged(&self) -> Siblings {
        let mut merged = Siblings::default();
        for siblings in self.held.iter().filter_map(|(_, held)| held.as_ref().ok()) {
            merged.join(siblings);
        }
        merged.raise_floor(self.floor);
        merged
    }
}

/// Returns whether any running node considers `node` a member.
fn is_member(world: &World, node: usize) -> bool {
    let mut placements = world.hosts().iter().filter_map(|host| host.node.as_ref()?.placement());
    placements.any(|placement| placement.layout().member(world.hosts()[node].id()).is_some())
}

/// Returns whether `node` should be a member, given the operator's orders so far.
fn is_expected(world: &World, node: usize) -> bool {
    let host = &world.hosts()[node];
    let effect = world.last_order_for(node).map(|index| world.effects()[index]);
    let ordered = effect.and_then(|effect| effect.ordered.or(effect.began));
    match world.is_wanted(node) {
        _ if world.scenario().has_open_membership() => is_member(world, node),
        // A node that has left cannot be admitted again until its disk is wiped. A latecomer may have left before the
        // commit that was meant to admit it, because it started in time to become a founder.
        Some(true) => {
            !(world.has_obeyed_leave(node) && host.node.as_ref().is_some_and(Inspect::has_old_data))
        }
        // If the disk was replaced after the node left, the node has no record of having left and may rejoin.
        Some(false) => host.replaced > ordered && is_member(world, node),
        None => host.config().join == Join::Auto || is_member(world, node),
    }
}

/// See [`Probe::was_short`].
pub fn was_short(world: &World) -> bool {
    world.facts().any(|(fact, count)| count > 0 && matches!(fact, Fact::SpaceShort | Fact::DiskFull))
}

impl Probe {
    /// Expects a cluster without zones to stay that way as long as some member is configured without one.
    fn defer_first_zones(&mut self) {
        let has_none = |site: &Site| &*site.zone.0 == DEFAULT_ZONE;
        if self.layout.iter().flat_map(Layout::members).all(|member| has_none(&member.site))
            && self.members.values().any(|(site, _)| has_none(site))
        {
            self.members.values_mut().for_each(|(site, _)| site.zone.0 = DEFAULT_ZONE.into());
        }
    }
}

/// Reads every running node's data.
pub fn probe(world: &World) -> Probe {
    let members = world.hosts().iter().enumerate().filter(|(node, _)| is_expected(world, *node));
    let mut probe = Probe {
        at: world.now(),
        members: members
            .map(|(_, host)| (host.id(), (host.site().clone(), host.config().capacity)))
            .collect(),
        layout: newest_placement(world).map(|placement| placement.layout().clone()),
        n: world.last_order_of_n().and_then(|index| world.faults()[index].action.replicas()),
        was_short: was_short(world),
        has_unconfirmed_expiry: world
            .facts()
            .any(|(fact, count)| count > 0 && fact == Fact::ExpiredUnconfirmed),
        ..Probe::default()
    };
    probe.defer_first_zones();
    let (mut named, mut floor) = (Map::default(), 0);
    for operation in world.history() {
        if named.insert(&operation.key, ()).is_none() {
            probe.keys.insert(operation.key.clone(), Key::default());
        }
    }
    for (number, host) in world.hosts().iter().enumerate() {
        let Some(node) = &host.node else {
            probe.down.push(number as u32 + 1);
            continue;
        };
        let id = node.id();
        // The node's own count might miss some hints, so also count the hints in its store and use the higher number.
        let hints = node.reader(&host.disk).hints().max(node.hints());
        probe.hints.insert(id, hints);
        let mut reader = None;
        for (name, key) in &mut probe.keys {
            let mut replicas = node.replicas(name).to_vec();
            if replicas.contains(&id) {
                // Create the reader lazily, because most nodes in a large cluster hold none of the keys.
                let reader = reader.get_or_insert_with(|| node.reader(&host.disk));
                key.held.push((id, reader.read(name)));
            }
            replicas.sort_unstable();
            key.replicas.insert(replicas);
        }
        floor = floor.max(node.floor());
        let remains = if hints > 0 { remains::after_power_loss(host) } else { None };
        for (_, name, clock) in remains.map_or_default(|mut remains| remains.hints()) {
            probe.hinted.entry(id).or_insert_with(|| name.clone());
            probe.keys.entry(name).or_default().hinted.push(clock);
        }
    }
    probe.keys.values_mut().for_each(|key| key.floor = floor);
    probe
}
