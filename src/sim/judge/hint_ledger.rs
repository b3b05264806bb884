//! The hint ledger accounts for every hint on a node's disk until the hint has served its purpose.
//!
//! Even if a hint is lost, the Merkle exchange delivers the write to the hint's target. A lost hint is therefore
//! invisible in the final data and can be detected only by tracking the hints themselves. The rules are:
//!
//! - A hint may be deleted only after all of its data is on the target's own disk.
//! - If the target gains or loses the key in a layout change, it is enough for the target or any replica to have the
//!   hint's data. A target that gains the key fetches the data from the replicas, and a target that loses the key
//!   removes its own copy. At the end of the run, the data must therefore be on the replicas or in another hint.
//! - As an exception to the two rules above, a node may drop a hint, provided that it reports the `hint_dropped` fact.
//! - A dissolved cluster's state of a register may lose to the surviving cluster's, even if its revision is higher.
//! - A deletion is judged once it is durable. If the target has joined another cluster by then and may have renumbered
//!   its writes, its disk no longer tells whether it had the hint's data.
//! - A dropped hint must not be the last copy of a write whose acknowledgement relied on hints.
//! - At startup, and whenever it has nothing left to sync, a node must have an accurate count of the hints on its disk.
//!
//! Disks damaged by a fault are exempt from these rules.

use std::collections::VecDeque;
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::causal::register;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::probe::Probe;
use crate::sim::judge::stable::{DeletedHint, StableStorage};
use crate::sim::world::face::Core;
use crate::sim::world::host::{Host, host_of};
use crate::storage::Position;

/// The ledger of all hints.
#[derive(Clone, Debug, Default, Hash)]
pub struct HintLedger {
    keepers: Vec<Keeper>,
    /// For each key, the writes whose acknowledgements relied on hints.
    seats: SortedMap<Bytes, Vec<Dot>>,
    /// The deleted hints whose targets gained or lost the key in a layout change, each with its keeper.
    moved: Vec<(NodeId, DeletedHint)>,
    delivered: u64,
    dropped: u64,
    findings: Findings,
}

/// A node that stores hints.
#[derive(Clone, Debug, Default, Hash)]
struct Keeper {
    drops: VecDeque<Drops>,
    /// Whether the ledger has already reported an incorrect hint count since the node started.
    miscounts: bool,
}

/// The hints that a node reported as dropped in one step. The log positions of their deletions are greater than `after`
/// and at most `upto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Drops {
    pub after: Position,
    pub upto: Position,
    pub hints: u64,
}

impl HintLedger {
    pub fn new(hosts: usize) -> HintLedger {
        HintLedger { keepers: std::vec![Keeper::default(); hosts], ..HintLedger::default() }
    }

    /// Records that a write's acknowledgement relied on hints.
    pub fn seat(&mut self, key: &Bytes, dot: Dot) {
        self.seats.entry(key.clone()).or_default().push(dot);
    }

    /// Records a node's report that it dropped hints.
    pub fn dropped(&mut self, keeper: usize, drops: Drops) {
        self.keepers[keeper].drops.push_back(drops);
    }

    /// Creates a new ledger entry for a node that has just started.
    pub fn start(&mut self, keeper: usize, host: &Host, stable: &mut StableStorage) {
        self.keepers[keeper] = Keeper::default();
        self.count(keeper, host, stable);
    }

    /// Compares a node's own hint count with the number of hints on its disk.
    pub fn count(&mut self, keeper: usize, host: &Host, stable: &mut StableStorage) {
        let Some(node) = &host.node else { return };
        let is_exempt = host.hurt || host.harmed || self.keepers[keeper].miscounts;
        let known = node.hints();
        if known == stable.hints(keeper) as u64 || node.appended() != node.durable() || is_exempt {
            return;
        }
        // Damage may have hidden some hints when the disk was last read, so reread the disk.
        stable.start(keeper, host);
        let held = stable.hints(keeper) as u64;
        if known != held {
            self.keepers[keeper].miscounts = true;
            let text = || format!("{} counts {known} hints, but its disk contains {held}", node.id());
            self.findings.add(|| Finding::new("miscounted", text()).on([node.id()]));
        }
    }

    /// Checks that a node had a valid reason to delete a hint.
    pub fn close(
        &mut self,
        keeper: usize,
        deleted: &DeletedHint,
        hosts: &[Host],
        stable: &mut StableStorage,
        ghost: &Ghost,
    ) {
        let Some(node) = &hosts[keeper].node else { return };
        let DeletedHint { position, target, key, clock } = deleted;
        let replicas = node.replicas(key);
        let (is_moved, heirs) = heirs(node, *target, key, hosts);
        let drops = self.keepers[keeper].drops_at(*position);
        let is_dropped = drops.as_ref().is_some_and(|drops| drops.hints > 0);
        let mut is_known = |nodes: &[NodeId], wanted: &dyn Fn(&Clock) -> bool| {
            let mut numbers =
                nodes.iter().filter_map(|&id| host_of(id).filter(|&number| number < hosts.len()));
            numbers.any(|number| {
                let is_held = ghost.was_harmed(number) || wanted(stable.read(number, hosts, key));
                // Rereading is slow, so it is left to the cases that would otherwise be findings.
                if !is_held && !is_dropped {
                    stable.forget(number, key);
                }
                is_held || wanted(stable.read(number, hosts, key))
            })
        };
        let may_lose = register::is_taken_over(clock);
        if hosts[keeper].harmed
            || !ghost.are_dots_comparable() && is_in_another_cluster(node, *target, hosts)
            || is_known(&heirs, &|held| held.descends(clock) || may_lose && !held.is_empty())
        {
            self.delivered += 1;
            // A departing replica may drop its hint for a write that only it has, and then remove the write too.
            self.moved.extend((is_moved && !may_lose && !is_dropped).then(|| (node.id(), deleted.clone())));
            return;
        }
        if !is_dropped {
            let text = || format!("{} {}", node.id(), told("lost", deleted));
            self.findings.add(|| Finding::new("lost", text()).key(key).on([node.id(), *target]));
            return;
        }
        // A step may also delete hints that it has delivered, and those must not use up its reports.
        drops.into_iter().for_each(|drops| drops.hints -= 1);
        self.dropped += 1;
        let mut seats = self.seats.get(key).into_iter().flatten().filter(|dot| clock.covers(**dot));
        let lost = seats.find(|dot| !is_known(replicas, &|held| held.covers(**dot)));
        if let Some(dot) = lost.filter(|dot| !stable.is_hinted(key, **dot)) {
            let why = format!("which was the last copy of the acknowledged write {dot}");
            let text = || format!("{} {}, {why}", node.id(), told("dropped", deleted));
            self.findings.add(|| Finding::new("last-copy-dropped", text()).key(key).on([node.id(), *target]));
        }
    }

    /// Returns the result of the ledger's checks. `probe` contains every node's data at the end of the run.
    pub fn check(&self, probe: &Probe, ghost: &Ghost) -> Check {
        let mut findings = self.findings.clone();
        let is_comparable = ghost.is_quiet() && probe.down.is_empty();
        for (keeper, deleted) in self.moved.iter().filter(|_| is_comparable) {
            let DeletedHint { target, key, clock, .. } = deleted;
            if probe.keys.get(key).is_some_and(|held| !held.knows(clock)) {
                let text = || {
                    format!(
                        "{keeper} {}, and no replica has it at the end of the run",
                        told("gave up", deleted)
                    )
                };
                findings.add(|| Finding::new("lost-in-a-change", text()).key(key).on([*keeper, *target]));
            }
        }
        self.conclude(findings)
    }

    /// Returns the result of the rules that do not need the data at the end of the run.
    pub fn check_so_far(&self) -> Check {
        self.conclude(self.findings.clone())
    }

    fn conclude(&self, findings: Findings) -> Check {
        let (delivered, dropped) = (self.delivered, self.dropped);
        findings
            .conclude("hint-ledger", format!("{delivered} hints delivered, {dropped} dropped and reported"))
    }
}

fn is_in_another_cluster(keeper: &Core, target: NodeId, hosts: &[Host]) -> bool {
    let founding = |node: &Core| Some(node.placement()?.id().founding);
    let theirs = host_of(target).and_then(|host| founding(hosts.get(host)?.node.as_ref()?));
    founding(keeper).zip(theirs).is_some_and(|(own, theirs)| own != theirs)
}

/// Returns a flag and a list of nodes. The flag is set if `target` gains or loses the key in a layout change. When
/// `keeper` deletes a hint for `target`, at least one of the listed nodes must have the hint's data. The keeper might
/// not have seen the newest layout yet, so every node's layouts are examined.
fn heirs(keeper: &Core, target: NodeId, key: &Bytes, hosts: &[Host]) -> (bool, Vec<NodeId>) {
    let Some(own) = keeper.placement() else { return (false, [target].into()) };
    let all = hosts.iter().filter_map(|host| host.node.as_ref()?.placement());
    let newest =
        all.fold(own, |newest, other| if other.id().is_newer_than(newest.id()) { other } else { newest });
    let slot = slot_of(key);
    let is_moved =
        [own, newest].iter().any(|layouts| !layouts.keeps(target, slot) || layouts.gains(target, slot));
    let replicas =
        [own, newest].into_iter().filter(|_| is_moved).flat_map(|placement| placement.replicas(slot));
    (is_moved, [target].iter().chain(replicas).copied().collect())
}

impl Keeper {
    /// Returns the drops that the node reported in the step that wrote log position `position`.
    fn drops_at(&mut self, position: Position) -> Option<&mut Drops> {
        while self.drops.pop_front_if(|drops| drops.upto < position).is_some() {}
        self.drops.front_mut().filter(|drops| drops.after < position)
    }
}

fn told(what: &str, DeletedHint { target, key, clock, .. }: &DeletedHint) -> String {
    format!("{what} its hint for {target} (key {key:?}, clock {clock})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use crate::sim::world::disk::SimDisk;
    use std::sync::Arc;

    /// A test fixture: a cluster with two isolated nodes and a deleted hint for one of them. The hint contains a write
    /// that no replica has.
    struct Bench {
        simulation: Simulation,
        keeper: usize,
        deleted: DeletedHint,
        dot: Dot,
    }

    fn bench() -> Bench {
        static PARTITIONED: std::sync::LazyLock<Simulation> = std::sync::LazyLock::new(|| {
            let text = include_str!("../../../tests/sim/small.toml");
            let mut simulation =
                Simulation::new(Arc::new(Scenario::read(text, "small").expect("a valid scenario")), 42);
            simulation.run_until(Instant::ZERO + Duration::from_millis(6_500));
            simulation
        });
        let simulation = PARTITIONED.clone();
        let kept = simulation.judge.stable.first_hint().expect("stand-ins keep hints");
        let (keeper, target, key, mut clock) = kept;
        let Dot { actor, counter } = clock.entries()[0];
        let dot = clock.next_dot(actor, counter + 1_000);
        clock.record(dot);
        let deleted = DeletedHint { position: Position(1_000_000), target, key, clock };
        Bench { simulation, keeper, deleted, dot }
    }

    impl Bench {
        /// Deletes the hint `deleted` and returns the check result.
        fn close(&self, ledger: &mut HintLedger, deleted: &DeletedHint) -> Check {
            let Simulation { world, judge } = &self.simulation;
            ledger.close(self.keeper, deleted, world.hosts(), &mut judge.stable.clone(), &judge.ghost);
            ledger.check(&Probe::default(), &Ghost::default())
        }
    }

    #[test]
    fn a_hint_may_be_deleted_only_after_its_target_has_the_data() {
        let bench = bench();
        let mut ledger = HintLedger::new(5);
        let delivered = DeletedHint { clock: Clock::EMPTY, ..bench.deleted.clone() };
        let check = bench.close(&mut ledger, &delivered);
        assert!(check.ok && check.detail.starts_with("1 hints delivered"), "{check:?}");
        let check = bench.close(&mut ledger, &bench.deleted);
        assert!(!check.ok && check.detail.contains("lost its hint for n"), "{check:?}");
    }

    #[test]
    fn a_dropped_hint_must_be_reported_in_the_same_step() {
        let bench = bench();
        let position = bench.deleted.position;
        let before = Position(position.0 - 1);
        for (after, upto, hints, ok) in [
            (before, position, 1, true),
            (position, Position(position.0 + 9), 1, false),
            (before, position, 0, false),
        ] {
            let mut ledger = HintLedger::new(5);
            ledger.dropped(bench.keeper, Drops { after: Position(3), upto: Position(4), hints: 7 });
            ledger.dropped(bench.keeper, Drops { after, upto, hints });
            assert_eq!(bench.close(&mut ledger, &bench.deleted).ok, ok, "{after:?} {upto:?} {hints}");
            assert!(!bench.close(&mut ledger, &bench.deleted).ok, "one fact should excuse only one hint");
        }
    }

    #[test]
    fn the_last_copy_of_an_acknowledged_write_must_not_be_dropped() {
        let bench = bench();
        let mut ledger = HintLedger::new(5);
        let drops = Drops { after: Position(0), upto: bench.deleted.position, hints: 2 };
        ledger.dropped(bench.keeper, drops);
        assert!(bench.close(&mut ledger, &bench.deleted).ok);
        ledger.seat(&bench.deleted.key, bench.dot);
        let check = bench.close(&mut ledger, &bench.deleted);
        assert!(!check.ok && check.detail.contains("last copy of the acknowledged write"), "{check:?}");
    }

    /// The target stored the hint's data but then lost the key in a layout change. No replica has the write.
    #[test]
    fn a_hint_for_a_former_replica_must_reach_a_current_replica() {
        let Bench { deleted, .. } = bench();
        let mut ledger = HintLedger::new(5);
        ledger.moved.push((NodeId(1), deleted.clone()));
        let mut probe = Probe::default();
        let key = probe.keys.entry(deleted.key).or_default();
        key.hinted.push(deleted.clock);
        let quiet = Ghost::default();
        assert!(ledger.check(&probe, &quiet).ok, "a hint on another node should count as a copy");
        probe.keys.values_mut().for_each(|key| key.hinted.clear());
        let check = ledger.check(&probe, &quiet);
        assert!(!check.ok && check.detail.contains("no replica has it at the end"), "{check:?}");
    }

    #[test]
    fn a_node_that_miscounts_the_hints_on_its_disk_is_reported_once() {
        let Bench { simulation, keeper, .. } = bench();
        let (mut host, mut stable) =
            (simulation.world.hosts()[keeper].clone(), simulation.judge.stable.clone());
        let mut ledger = HintLedger::new(5);
        ledger.count(keeper, &host, &mut stable);
        let check = ledger.check(&Probe::default(), &Ghost::default());
        assert!(check.ok, "{check:?}");
        host.disk = SimDisk::new();
        for _ in 0..2 {
            ledger.count(keeper, &host, &mut StableStorage::new(5));
        }
        let check = ledger.check(&Probe::default(), &Ghost::default());
        assert!(!check.ok && check.detail.ends_with("but its disk contains 0"), "{check:?}");
    }
}
