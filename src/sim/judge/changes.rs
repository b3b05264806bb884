//! [`Changes`]: when the layout was changing, and how much data the changes moved.
//!
//! A change begins when the first node adopts a new layout, and ends when the first node retires the older ones. From
//! then on, a majority of the new replicas can answer a read on its own. At that moment, the judge therefore reads the
//! disks: **every such majority must include a disk that holds each write that a majority has acknowledged.** The
//! history rarely reveals a violation, because it takes a crash or an unlucky read before repair fills the gap.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{Names, NodeId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::node::consistency::Durability;
use crate::quorum::tally::Level;
use crate::ring::history::History;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::judge::stable::disk_of;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::{End, Operation};

#[derive(Clone, Debug, Default, Hash)]
pub struct Changes {
    /// The newest layout that any node has used on its own.
    settled: Option<Placement>,
    /// The highest version that any node has adopted.
    newest: u32,
    /// The beginning and end of each change. Overlapping changes share one entry.
    periods: Vec<(Instant, Option<Instant>)>,
    /// The highest number of layouts that one node has had in force at the same time.
    pub layouts_max: usize,
    /// The traffic of each change and each rebuild of a lost disk that has ended.
    pub traffic: Vec<Traffic>,
    /// The bytes sent for the change in progress.
    sent: u64,
    /// The bytes sent to each host that is rebuilding a lost disk.
    rebuilds: SortedMap<usize, u64>,
}

/// The data that a change or a rebuild has moved, in bytes of keys and values.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Traffic {
    /// What transfers and repairs sent to the nodes that were fetching slots.
    pub sent: u64,
    /// What those nodes held in the fetched slots at the end.
    pub held: u64,
    /// The part of `held` in slots that the nodes already had. They fetch such slots if the number of replicas falls.
    pub kept: u64,
}

impl Changes {
    /// Records that a node now uses `placement`. If that ends a change, returns the placement from before the change.
    pub fn note(&mut self, placement: &Placement, now: Instant) -> Option<Placement> {
        let (layouts, id) = (placement.history().layouts(), placement.id());
        let oldest = || match layouts {
            [_] => Some(placement.clone()),
            _ => Placement::during(&History::from(layouts[0].clone()), Some(placement)),
        };
        self.settled = self.settled.take().or_else(oldest);
        let settled = self.settled.as_ref()?.id();
        if !id.is_newer_than(settled) {
            return None;
        }
        self.layouts_max = self.layouts_max.max(layouts.len());
        self.newest = self.newest.max(id.version);
        let began = self.periods.pop_if(|(_, ended)| ended.is_none()).map_or(now, |(began, _)| began);
        let is_alone = layouts.len() == 1;
        self.periods.push((began, (is_alone && id.version == self.newest).then_some(now)));
        is_alone.then(|| self.settled.replace(placement.clone())).flatten()
    }

    /// Records that a transfer or a repair has sent data to the node on host `to`.
    pub fn note_sent(&mut self, world: &World, to: usize, bytes: u64) {
        let host = &world.hosts()[to];
        if host.placement.as_ref().is_some_and(|placement| placement.slots_to_fetch(host.id()) > 0) {
            self.sent += bytes;
        } else if world.scenario().expect.overhead.is_some()
            && host.node.as_ref().is_some_and(Core::is_rebuilding)
        {
            *self.rebuilds.entry(to).or_default() += bytes;
        }
    }

    /// Records the traffic of a rebuild if the latest step of the node on `host` has ended one.
    pub fn note_step(&mut self, world: &World, host: usize) {
        let Some(&sent) = self.rebuilds.get(&host) else { return };
        let Some(node) = world.hosts()[host].node.as_ref().filter(|node| !node.is_rebuilding()) else {
            return;
        };
        self.rebuilds.remove(&host);
        let keys: SortedSet<&Bytes> = world.history().iter().map(|operation| &operation.key).collect();
        let mut reader = node.reader(&world.hosts()[host].disk);
        let own = keys.into_iter().filter(|key| node.replicas(key).contains(&node.id()));
        let held = own.filter_map(|key| Some(size(key, &reader.read(key).ok()?))).sum();
        self.traffic.push(Traffic { sent, held, kept: 0 });
    }

    /// Returns whether a change was in progress at `time`.
    pub fn covers(&self, time: Instant) -> bool {
        self.periods.iter().any(|&(began, ended)| began <= time && ended.is_none_or(|ended| time < ended))
    }

    /// Examines the keys whose replicas differ `before` and `after` a change that has just ended. Returns a finding if
    /// a read quorum could miss an acknowledged write.
    pub fn audit(&mut self, before: &Placement, after: &Placement, world: &World) -> Option<Finding> {
        let mut moved: SortedMap<&Bytes, Vec<&Operation>> = SortedMap::new();
        for write in world.history().iter().filter(|operation| operation.is_write()) {
            if !after.has_same_replicas(before, slot_of(&write.key)) {
                moved.entry(&write.key).or_default().push(write);
            }
        }
        let (mut disks, mut finding) = (Disks::of(world), None);
        let mut traffic = Traffic { sent: core::mem::take(&mut self.sent), ..Traffic::default() };
        for (key, writes) in moved {
            let (slot, now) = (slot_of(key), world.now());
            let replicas = after.replicas(slot).iter();
            let copies: Vec<_> = replicas.filter_map(|&node| Some((node, disks.load(node, key)?))).collect();
            let has_fewer = after.replicas(slot).len() < before.replicas(slot).len();
            for (node, held) in copies.iter().filter(|(node, _)| has_fewer || !before.owns(*node, slot)) {
                traffic.held += size(key, held);
                traffic.kept += if before.owns(*node, slot) { size(key, held) } else { 0 };
            }
            // An operator has given up most of the slot's old replicas, so the transfer has not waited for them.
            let lost = before.replicas(slot).iter().filter(|&&node| after.layout().is_lost(node)).count();
            if 2 * lost > before.replicas(slot).len() {
                continue;
            }
            finding = finding.or_else(|| {
                writes.into_iter().find_map(|write| {
                    let lacking = lacking(quorum_dot(write, world)?, &copies, disks.floor);
                    (2 * lacking.len() > after.replicas(slot).len()).then(|| {
                        let (version, names) = (after.id().version, Names(&lacking));
                        let text = format!(
                            "{write}: layout {version} took over at {now}, but the write is not on the disks of \
                             {names}, which form a read quorum"
                        );
                        Finding::new("retired-early", text).on(lacking.iter().copied()).at(now).by(write)
                    })
                })
            });
        }
        self.traffic.push(traffic);
        finding
    }
}

fn size(key: &Bytes, held: &Siblings) -> u64 {
    if held.is_empty() { 0 } else { (key.len() + held.value_bytes()) as u64 }
}

/// Returns the dot of a write that a majority of the replicas acknowledged from their disks. Registers have their own
/// checks.
fn quorum_dot(write: &Operation, world: &World) -> Option<Dot> {
    let End::Written { dot, durable, .. } = write.result else { return None };
    let (scenario, group) = (world.scenario(), world.clients[write.client as usize].group);
    let asked = scenario.clients[group].options.resolve(&scenario.nodes[0].consistency);
    let is_strict = matches!(asked.w, Level::Quorum | Level::All)
        && !asked.sloppy
        && asked.dw == Durability::AsAcknowledged;
    // Most sloppy writes reach a majority too. During a change, `durable` is the lowest count under any layout.
    let has_majority = durable > 1 && scenario.orders_of_n().all(|n| durable > n / 2);
    ((is_strict || has_majority) && !write.is_strong).then_some(dot)
}

/// Returns the replicas whose `copies` lack a write. A deleted value may have left no trace if it is below the `floor`.
fn lacking(dot: Dot, copies: &[(NodeId, Siblings)], floor: u32) -> Vec<NodeId> {
    let mut versions = copies.iter().flat_map(|(_, held)| held.versions());
    let is_live = versions.any(|version| version.dot == dot && version.value.is_some());
    let is_swept = !is_live && Siblings::missing(floor).clock().covers(dot);
    copies.iter().filter(|(_, held)| !is_swept && !held.clock().covers(dot)).map(|(node, _)| *node).collect()
}

/// What the disks would hold after a power failure. Each store is opened on first use.
struct Disks<'a> {
    world: &'a World,
    opened: SortedMap<usize, Option<Remains>>,
    /// The highest floor of the running nodes and the opened stores.
    floor: u32,
}

impl Disks<'_> {
    fn of(world: &World) -> Disks<'_> {
        let floors = world.hosts().iter().filter_map(|host| Some(host.node.as_ref()?.floor()));
        Disks { world, opened: SortedMap::new(), floor: floors.max().unwrap_or(0) }
    }

    /// Returns a node's copy of a key, or `None` if its disk is unreadable.
    fn load(&mut self, node: NodeId, key: &Bytes) -> Option<Siblings> {
        let hosts = self.world.hosts();
        let host = host_of(node).filter(|&host| host < hosts.len())?;
        let open = || remains::after_power_loss(&hosts[disk_of(host, hosts)]);
        let store = self.opened.entry(host).or_insert_with(open).as_mut()?;
        self.floor = self.floor.max(store.floor());
        store.load(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Duration;
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn a_change_must_preserve_a_sloppy_write_that_has_reached_a_majority() {
        let text =
            "[cluster]\nnodes = 4\nconsistency = 'available'\n[run]\nduration = '9s'\n[clients]\ncount = 4";
        let mut simulation =
            Simulation::new(Arc::new(Scenario::read(text, "sloppy").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(4));
        let world = &simulation.world;
        for (disks, is_protected) in [(1, false), (2, true)] {
            let mut write = world.history().iter().find(|it| it.dot().is_some()).expect("a write").clone();
            let End::Written { durable, .. } = &mut write.result else { unreachable!("the write has a dot") };
            *durable = disks;
            assert_eq!(quorum_dot(&write, world).is_some(), is_protected);
        }
    }
}
