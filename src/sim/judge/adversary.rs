//! The adversary uses the judge's global view of the cluster to choose fault targets.
//!
//! Randomly timed faults rarely hit the few milliseconds during which a write is on only one disk. The run's seed
//! determines when the adversary starts looking for an opportunity, what kind of target it seeks, and what kind of
//! fault it injects. The node and the exact moment are chosen during the run: a targeted fault waits for the moment at
//! which it would do the most harm. (A related technique is lineage-driven fault injection, which derives faults from
//! the causes of a successful outcome; see Alvaro et al., 2015.)
//!
//! Targeted faults never do more harm than the store is required to survive: the [`budget`](crate::sim::judge::budget)
//! applies to them as well, and any node that they stop is restarted.
//!
//! To find a target quickly, the adversary also uses the nodes' own views of the cluster. An incorrect view can mislead
//! the adversary but cannot affect the verdict, because the adversary plays no part in judging.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::mix;
use crate::base::sorted::OrderBy;
use crate::base::time::{Duration, Instant};
use crate::causal::dot::Dot;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains;
use crate::sim::scenario::Asked;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::fault::{Aim, FaultKind};
use crate::sim::world::host::{Host, host_of};
use crate::sim::world::observation::Observation;
use crate::sim::world::operation::Operation;

/// How long the adversary waits for an ideal target before settling for a worse one. If no target appears within twice
/// this time, the fault is dropped.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most recent response that any coordinator sent to a client.
#[derive(Clone, Debug, Hash)]
struct Told {
    at: Instant,
    key: Bytes,
    /// The dot of the acknowledged write; `None` for a read.
    written: Option<Dot>,
    /// Whether the write is on only the minimum number of disks that the request required.
    is_scarce: bool,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Adversary {
    told: Option<Told>,
}

/// The adversary's decision about a targeted fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The fault hits this host.
    Strike(usize),
    Wait,
    /// The fault is dropped because no target appeared in time.
    Drop,
}

impl Adversary {
    /// Records that a coordinator has answered a read.
    pub fn note_read(&mut self, at: Instant, key: &Bytes) {
        self.told = Some(Told { at, key: key.clone(), written: None, is_scarce: false });
    }

    /// Records that a coordinator has acknowledged a write. `copies` is the number of nodes that have the write on
    /// disk, as data or as a hint.
    pub fn note_write(&mut self, world: &World, operation: &Operation, dot: Dot, copies: u8) {
        let scenario = world.scenario();
        let options = &scenario.clients[world.clients[operation.client as usize].group].options;
        let is_scarce = copies <= Asked::of(options, &scenario.nodes[0]).copies;
        self.told = Some(Told { at: world.now(), key: operation.key.clone(), written: Some(dot), is_scarce });
    }

    /// Decides what to do with a fault that has been waiting for a target since `since`. The hosts in `taken` are
    /// already targeted by other faults.
    pub fn decide(
        &self,
        world: &World,
        (aim, kind): (Aim, FaultKind),
        since: Instant,
        taken: &[usize],
    ) -> Decision {
        let is_late = world.now().since(since) > PATIENCE;
        let told = self.told.as_ref().filter(|told| told.at == world.now());
        let mut targets = match aim {
            Aim::LastCopy => told.map_or_default(|told| last_copies(world, told, is_late)),
            Aim::OnlyHint => told.map_or_default(|told| only_hint(world, told, is_late)),
            Aim::Sync => told.map_or_default(|told| unsynced(world, told, is_late)),
            Aim::Manifest => flushing(world),
            Aim::BelievedDead => believed_dead(world, kind),
            Aim::Coordinator => busiest(world),
            Aim::RarePath => on_rare_paths(world, since),
        };
        targets.retain(|target| !taken.contains(target));
        match targets.first() {
            Some(target) => Decision::Strike(*target),
            // Normally, some client receives a response every few milliseconds, and each response is a chance to find a
            // target. A fault that has waited this long is therefore unlikely to find a target at all.
            None if world.now().since(since) > PATIENCE.saturating_mul(2) => Decision::Drop,
            None => Decision::Wait,
        }
    }
}

/// Returns the running nodes with their host indices.
fn running(world: &World) -> impl Iterator<Item = (usize, &Core)> {
    world.hosts().iter().enumerate().filter_map(|(number, host)| Some((number, host.node.as_ref()?)))
}

/// Returns the hosts of a key's replicas in layout order, according to the first node that knows the layout.
fn replicas(world: &World, key: &[u8]) -> Vec<usize> {
    let found = running(world).map(|(_, node)| node.replicas(key)).find(|replicas| !replicas.is_empty());
    let numbers = found.unwrap_or_default().iter().filter_map(|&id| host_of(id));
    numbers.filter(|&number| number < world.hosts().len()).collect()
}

/// Returns the running replicas whose disks would still contain the acknowledged write after a power failure. Unless
/// `is_late` is true, the list is empty if the write is, or soon will be, on every replica's disk.
fn last_copies(world: &World, told: &Told, is_late: bool) -> Vec<usize> {
    let Some(dot) = told.written else { return Vec::new() };
    let replicas = replicas(world, &told.key);
    let is_ill = |host: &Host| !host.is_up() || host.impairments.is_paused();
    if !is_late && !replicas.iter().any(|&replica| is_ill(&world.hosts()[replica])) {
        return Vec::new(); // All replicas will soon have the write.
    }
    let has = |&replica: &usize| {
        let host = &world.hosts()[replica];
        let held = remains::after_power_loss(host).and_then(|mut remains| remains.load(&told.key));
        host.is_up() && held.is_some_and(|held| held.clock().covers(dot))
    };
    let copies: Vec<usize> = replicas.iter().copied().filter(has).collect();
    if copies.len() < replicas.len() || is_late { copies } else { Vec::new() }
}

/// Returns the node holding a hint for the acknowledged write's key, if there is exactly one such node. Unless
/// `is_late` is true, the list is empty if the write is on more disks than the request required.
fn only_hint(world: &World, told: &Told, is_late: bool) -> Vec<usize> {
    if told.written.is_none() || !(told.is_scarce || is_late) {
        return Vec::new();
    }
    let keepers: Vec<usize> =
        running(world).filter(|(_, node)| node.keeps_hint(&told.key)).map(|(number, _)| number).collect();
    if keepers.len() == 1 { keepers } else { Vec::new() }
}

/// Returns the key's running replicas. Unless `is_late` is true, the list is empty if any replica already has the
/// latest write to the key on disk.
fn unsynced(world: &World, told: &Told, is_late: bool) -> Vec<usize> {
    let mut replicas = replicas(world, &told.key);
    replicas.retain(|&replica| world.hosts()[replica].is_up());
    let is_synced = |&replica: &usize| {
        world.hosts()[replica].node.as_ref().is_some_and(|node| node.is_durable(&told.key))
    };
    if is_late || !replicas.iter().any(is_synced) { replicas } else { Vec::new() }
}

/// Returns nodes that reported a fact in the last event. The nth occurrence of a fact counts with a chance of one in
/// n + 3, so every path of the core attracts about as many faults as any other, however often it runs. `since`
/// distinguishes the faults that are waiting at the same time.
fn on_rare_paths(world: &World, since: Instant) -> Vec<usize> {
    let target = |observation: &Observation| {
        let &Observation::Reached { host, fact, before } = observation else { return None };
        let draw = [since.0, fact as u64, before].into_iter().fold(world.seed(), mix);
        draw.is_multiple_of(before + 4).then_some(host)
    };
    world.observations().iter().filter_map(target).collect()
}

fn flushing(world: &World) -> Vec<usize> {
    running(world).map(|(host, _)| host).filter(|&host| world.hosts()[host].syncs_manifest()).collect()
}

/// Returns the running nodes that other running nodes believe to be down. For a wipe, returns the nodes that hold this
/// false belief instead, because a wiped node needs data from the peers that it believes to be down.
fn believed_dead(world: &World, kind: FaultKind) -> Vec<usize> {
    let pairs = running(world).flat_map(|(by, node)| {
        node.down().filter(|&id| !world.is_replaced(id)).filter_map(host_of).map(move |dead| (by, dead))
    });
    let alive = pairs.filter(|&(_, dead)| world.hosts().get(dead).is_some_and(Host::is_up));
    alive.map(|(by, dead)| if kind == FaultKind::Wipe { by } else { dead }).collect()
}

/// Returns the nodes that are coordinating requests, busiest first.
fn busiest(world: &World) -> Vec<usize> {
    let open = |node: &Core| {
        let open = node.outlook().open;
        open.writes + open.reads + open.forwards
    };
    let mut busy: Vec<(u64, usize)> = running(world).map(|(number, node)| (open(node), number)).collect();
    busy.retain(|(open, _)| *open > 0);
    busy.order_by_key(|(open, _)| core::cmp::Reverse(*open));
    busy.into_iter().map(|(_, number)| number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use std::format;
    use std::sync::Arc;

    /// Runs a small cluster until the adversary finds a target. During the run, two nodes are partitioned off and a
    /// third crashes.
    fn struck(aim: Aim, kind: FaultKind) -> (Simulation, Told, usize) {
        struck_at("quorum", aim, kind)
    }

    /// Like [`struck`], but at consistency level `word`.
    fn struck_at(word: &str, aim: Aim, kind: FaultKind) -> (Simulation, Told, usize) {
        let text = include_str!("../../../tests/sim/small.toml");
        // Clients are fast and syncs are slow, so reads return writes that are not yet on any disk. The crash precedes
        // the partition, so writes are acknowledged without the crashed replica.
        let text = text
            .replace("nodes = 5", &format!("nodes = 5\nconsistency = \"{word}\""))
            .replace("{ min = \"10ms\", max = \"40ms\" }", "{ min = \"1ms\", max = \"4ms\" }")
            .replace("crash = { at = \"5s\"", "crash = { at = \"3s\"")
            + "[disk]\nsync = { min = \"5ms\", max = \"20ms\" }\n";
        let scenario = Scenario::read(&text, "small").expect("a valid scenario");
        let end = Instant::ZERO + scenario.duration;
        let mut simulation = Simulation::new(Arc::new(scenario), 7);
        loop {
            simulation.step().expect("events remain");
            let (world, adversary) = (&simulation.world, simulation.judge.adversary());
            assert!(world.now() < end, "no target appeared");
            if let Some(told) = adversary.told.clone()
                && let Decision::Strike(target) = adversary.decide(world, (aim, kind), world.now(), &[])
            {
                return (simulation, told, target);
            }
        }
    }

    fn core(simulation: &Simulation, host: usize) -> &Core {
        simulation.world.hosts()[host].node.as_ref().expect("the target is running")
    }

    #[test]
    fn the_last_copy_aim_targets_a_disk_with_an_under_replicated_write() {
        let (simulation, told, target) = struck(Aim::LastCopy, FaultKind::Wipe);
        let dot = told.written.expect("a write was acknowledged");
        let has = |host: &Host| {
            let mut remains = remains::after_power_loss(host).expect("the disk contains a store");
            remains.load(&told.key).expect("the store is intact").clock().covers(dot)
        };
        let hosts = simulation.world.hosts();
        assert!(has(&hosts[target]));
        assert!(hosts.iter().filter(|host| has(host)).count() < 3, "the write should be under-replicated");
    }

    #[test]
    fn the_only_hint_aim_targets_the_sole_keeper() {
        let (simulation, told, target) = struck(Aim::OnlyHint, FaultKind::Crash);
        let keepers = running(&simulation.world).filter(|(_, node)| node.keeps_hint(&told.key));
        assert_eq!(keepers.map(|(host, _)| host).collect::<Vec<_>>(), [target]);
        assert!(told.is_scarce, "the write should be on no more disks than requested");
    }

    #[test]
    fn a_sole_keeper_is_targeted_at_consistency_level_available() {
        let (_, told, _) = struck_at("available", Aim::OnlyHint, FaultKind::Crash);
        assert!(told.is_scarce, "the write should be on no more disks than requested");
    }

    #[test]
    fn a_replica_is_struck_before_the_write_is_on_its_disk() {
        let (simulation, told, target) = struck(Aim::Sync, FaultKind::Crash);
        assert!(replicas(&simulation.world, &told.key).contains(&target));
        assert!(!core(&simulation, target).is_durable(&told.key));
    }

    #[test]
    fn a_node_is_struck_while_syncing_its_manifest() {
        let (simulation, _, target) = struck(Aim::Manifest, FaultKind::Crash);
        assert!(simulation.world.hosts()[target].syncs_manifest());
    }

    #[test]
    fn the_believed_dead_aim_targets_a_live_node_reported_as_down() {
        let (simulation, _, target) = struck(Aim::BelievedDead, FaultKind::Crash);
        let id = core(&simulation, target).id();
        assert!(running(&simulation.world).any(|(_, node)| node.down().any(|down| down == id)));
        // A wipe hits a node that believes another node to be down.
        let (simulation, _, target) = struck(Aim::BelievedDead, FaultKind::Wipe);
        assert!(core(&simulation, target).down().next().is_some());
    }

    #[test]
    fn the_coordinator_aim_targets_a_node_with_outstanding_requests() {
        let (simulation, _, target) = struck(Aim::Coordinator, FaultKind::Crash);
        let open = core(&simulation, target).outlook().open;
        assert!(open.reads + open.writes + open.forwards > 0, "{open:?}");
    }

    #[test]
    fn a_fault_waits_for_a_free_target_and_is_dropped_if_none_appears() {
        let (mut simulation, _, target) = struck(Aim::OnlyHint, FaultKind::Crash);
        let decide = |simulation: &Simulation, since, taken: &[usize]| {
            let aimed = (Aim::OnlyHint, FaultKind::Crash);
            simulation.judge.adversary().decide(&simulation.world, aimed, since, taken)
        };
        let now = simulation.world.now();
        assert_eq!(decide(&simulation, now, &[]), Decision::Strike(target));
        assert_eq!(decide(&simulation, now, &[target]), Decision::Wait);
        // Run until the clients have stopped and no more responses arrive.
        simulation.run_until(Instant::ZERO + PATIENCE.saturating_mul(2) + Duration::from_secs(2));
        assert_eq!(decide(&simulation, Instant::ZERO, &[]), Decision::Drop);
    }
}
