//! The audit: if the power failed everywhere right now, would every acknowledged write still be on as many disks as its
//! acknowledgement reported, and spread across zones as its client requested?
//!
//! The answer must always be yes. A check at the end of the run would miss most violations, because a write is visibly
//! lost only if every copy is gone, which rarely happens after a single crash: if a node acknowledges a write before
//! syncing it, the copies on other replicas hide the mistake. Moreover, a violation usually lasts only a few
//! milliseconds, so the timing of audits matters:
//!
//! - When a coordinator sends an acknowledgement, the judge checks the acknowledgement against the synced part of the
//!   replicas' logs ([`stable`](crate::sim::judge::stable)).
//! - Every few seconds, all promises made since the last full audit are checked against the disks themselves: every
//!   disk is cloned, unsynced data is discarded, and a store is opened on each clone to see which writes survive. The
//!   seed determines when a full audit falls due. The audit then runs just before the next sync completes, when the
//!   amount of unsynced data is largest. An audit also precedes every targeted fault and every fault that may modify
//!   disks, and callers can request one at any time with [`Judge::audit_now`](crate::sim::judge::Judge::audit_now).
//!
//! Audits do not affect the simulated world.
//!
//! After every sync of a node's disk, the judge also checks that the disk contains every write that the node believes
//! to be durable.
//!
//! A disk damaged by a fault is assumed to have held every write up to the moment of the damage.
//!
//! A hint counts as a copy of a write if the write was acknowledged using hints, or if the node that received the
//! client's request has since joined a different cluster and converted its data into hints. The
//! [`hint_ledger`](crate::sim::judge::hint_ledger) tracks all hints.

use std::format;
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::rng::Stream;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::promise::Promise;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::judge::stable::{StableStorage, disk_of};
use crate::sim::world::face::Core;
use crate::sim::world::host::{Host, host_of};
use crate::storage::Position;

/// The minimum and maximum delay before the next full disk audit falls due. Once due, the audit runs just before the
/// next sync completes.
const EVERY: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(16));
/// After this many broken promises, the judge stops auditing individual acknowledgements. By then, the run has failed,
/// and confirming each additional broken promise is slow.
const BROKEN_MAX: u32 = 8;

/// The promises made since the last audit, and the findings of all audits.
#[derive(Clone, Debug, Hash)]
pub struct Audit {
    changes_layout: bool,
    /// The promises made since the last audit. Clones share this list until one of them adds a promise.
    promises: Arc<Vec<Promise>>,
    moments: Stream,
    next: Instant,
    /// The number of promises that were already broken when they were made.
    broken: u32,
    is_stopped: bool,
    /// When a node last renumbered its writes.
    renumbered: Option<Instant>,
    audits: u64,
    audited: u64,
    findings: Findings,
}

impl Audit {
    pub fn new(seed: u64, changes_layout: bool) -> Audit {
        Audit {
            changes_layout,
            promises: Arc::default(),
            moments: Stream::new(seed, "judge.audit", 0),
            next: Instant::ZERO,
            broken: 0,
            is_stopped: false,
            renumbered: None,
            audits: 0,
            audited: 0,
            findings: Findings::default(),
        }
    }

    /// Checks that a node's disk contains every write that the node considers durable. `left` is the last log position
    /// on that disk.
    pub fn synced(&mut self, host: &Host, left: Position, now: Instant) {
        let Some(node) = host.node.as_ref().filter(|node| left < node.durable()) else { return };
        if !self.is_stopped && !host.harmed {
            self.findings.add(|| mistaken(node, left, now));
        }
    }

    /// Audits a promise at the moment it is made. `replicas` lists the key's replicas.
    pub fn acknowledged(
        &mut self,
        promise: &Promise,
        replicas: &[NodeId],
        hosts: &[Host],
        stable: &mut StableStorage,
        now: Instant,
    ) {
        if self.is_stopped || self.broken >= BROKEN_MAX {
            return;
        }
        let Promise { key, dot, hinted, .. } = promise;
        let site = |host: usize| hosts[host].site();
        let numbers = replicas.iter().filter_map(|&id| host_of(id)).filter(|&number| number < hosts.len());
        let logged = |&number: &usize| {
            hosts[number].harmed || stable.clock(number, key).is_some_and(|clock| clock.covers(*dot))
        };
        let mut left = SortedSet::new();
        left.extend(numbers.filter(logged));
        if !hinted.is_empty() {
            left.extend((0..hosts.len()).filter(|&number| stable.has_hint(number, hinted, key, *dot)));
        }
        if promise.broken(now, &left, site).is_none() {
            return;
        }
        // Every host's disk is read, for two reasons. First, only the disk itself shows whether a replica logged an
        // earlier attempt at the write before its last restart. Second, during a layout change, the coordinator and the
        // node that received the client's request may disagree about the replicas.
        left.extend((0..hosts.len()).filter(|&number| stable.read(number, hosts, key).covers(*dot)));
        if promise.broken(now, &left, site).is_some() {
            // Table repair bypasses the log, so a disk can contain data that never appeared in its log.
            let has = |number: &usize| {
                let remains = remains::after_power_loss(&hosts[disk_of(*number, hosts)]);
                remains
                    .and_then(|mut remains| remains.load(key))
                    .is_some_and(|held| held.clock().covers(*dot))
            };
            left.extend((0..hosts.len()).filter(has));
        }
        if let Some(broken) = promise.broken(now, &left, site) {
            self.broken += 1;
            self.findings.add(|| broken_promise(broken, promise, &left, now));
        }
    }

    pub fn promise(&mut self, promise: Promise) {
        if !self.is_stopped {
            Arc::make_mut(&mut self.promises).push(promise);
        }
    }

    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.next && !self.is_stopped
    }

    /// Disables all further audits.
    pub fn stop(&mut self) {
        self.is_stopped = true;
        self.promises = Arc::default();
    }

    /// Discards the promises made since the last audit, because their writes may now have other dots.
    pub fn note_renumbering(&mut self, now: Instant) {
        (self.promises, self.renumbered) = (Arc::default(), Some(now));
    }

    /// Returns whether all copies of a write that began at `start` still have its dot.
    pub fn can_follow(&self, start: Instant) -> bool {
        self.renumbered < Some(start)
    }

    /// Audits the promises made since the last audit.
    pub fn audit(&mut self, hosts: &[Host], now: Instant) {
        if self.is_stopped {
            return;
        }
        self.next = now + self.moments.between(EVERY.0, EVERY.1);
        self.audits += 1;
        let promises = std::mem::take(&mut self.promises);
        self.audited += promises.len() as u64;
        if promises.is_empty() {
            return;
        }
        let disks: Vec<&Host> = (0..hosts.len()).map(|number| &hosts[disk_of(number, hosts)]).collect();
        let mut remains: Vec<_> =
            disks.iter().map(|host| (host.harmed, remains::after_power_loss(host))).collect();
        for (host, (harmed, remains)) in disks.iter().zip(&remains) {
            if let (Some(remains), false) = (remains, harmed) {
                self.synced(host, remains.appended(), now);
            }
        }
        // After a layout change, promises about the same key may rely on hints for different replicas, so each replica
        // list has its own entry.
        let mut known: SortedMap<(&Bytes, Vec<NodeId>), Vec<DiskCopy>> = SortedMap::new();
        for promise in &*promises {
            let (key, hinted) = (&promise.key, hinted(promise, hosts));
            let copies = known.entry((key, hinted.clone())).or_insert_with(|| {
                let copies = remains.iter_mut().enumerate().map(|(host, (harmed, remains))| {
                    let copy = remains.as_mut().and_then(|remains| DiskCopy::on(remains, key, &hinted));
                    let is_replica = is_replica(host, key, hosts);
                    // Damage excuses only a disk that could have held the write.
                    let is_harmed = *harmed
                        && (self.changes_layout || !hinted.is_empty() || was_replica(host, key, hosts));
                    DiskCopy { is_harmed, is_replica, ..copy.unwrap_or_default() }
                });
                copies.collect()
            });
            let left = holders(copies, promise.dot);
            if let Some(broken) = promise.broken(now, &left, |host| hosts[host].site()) {
                self.findings.add(|| broken_promise(broken, promise, &left, now));
            }
        }
    }

    /// Returns the combined result of all audits.
    pub fn check(&self) -> Check {
        let (audits, audited) = (self.audits, self.audited);
        let looked_at =
            format!("{audits} audits: {audited} writes would survive a power failure as promised");
        self.findings.clone().conclude("audit", looked_at)
    }
}

/// Describes any problem with a host's disk just after its node has shut down. `appended` is the node's last log
/// position. After a clean shutdown, the entire log must survive a power failure, and the next startup must have
/// nothing to repair.
pub fn broken_close(host: &Host, appended: Position) -> Option<String> {
    if host.harmed {
        return None; // A fault has changed the data. Only the next start will detect the change.
    }
    let left = remains::after_power_loss(host).map_or(Position::default(), |remains| remains.appended());
    if left < appended {
        return Some(format!("it had {} writes in its log, but only {} on its disk", appended.0, left.0));
    }
    (!remains::is_closed(host)).then(|| "its log has no end frame, as if it had crashed".into())
}

/// Returns a finding for a broken promise: after a power failure, only the hosts in `left` would still have the write.
fn broken_promise(why: String, promise: &Promise, left: &SortedSet<usize>, now: Instant) -> Finding {
    let finding = Finding::new("promise-broken", why).key(&promise.key).at(now);
    left.iter().fold(finding, |finding, &host| finding.on_host(host))
}

/// Returns a finding for a node that considers writes durable even though they would not survive a power failure.
fn mistaken(node: &Core, left: Position, now: Instant) -> Finding {
    let (name, believed, left) = (node.id(), node.durable().0, left.0);
    let text = format!(
        "{name} believes its first {believed} writes are durable; a power failure at {now} would leave only {left}"
    );
    Finding::new("not-on-disk", text).on([name]).at(now)
}

/// Returns the replicas for which hints count as copies. If the node that received the client's request has since
/// joined a different cluster, the node has converted its data into hints for that cluster's replicas. Those hints
/// count as well.
fn hinted(promise: &Promise, hosts: &[Host]) -> Vec<NodeId> {
    let is_other = |node: &&Core| ![0, promise.founding].contains(&node.sender().layout.founding);
    let joined = hosts[promise.asked].node.as_ref().filter(is_other);
    let replicas = joined.map_or(&[][..], |node| node.replicas(&promise.key));
    promise.hinted.iter().chain(replicas).copied().collect()
}

/// Returns whether any running node regards `host` as a replica of the key.
fn is_replica(host: usize, key: &Bytes, hosts: &[Host]) -> bool {
    let nodes = hosts.iter().filter_map(|host| host.node.as_ref());
    nodes.flat_map(|node| node.replicas(key)).any(|&replica| host_of(replica) == Some(host))
}

/// Like [`is_replica`], but also asks the nodes that are down.
fn was_replica(host: usize, key: &Bytes, hosts: &[Host]) -> bool {
    let placements = hosts.iter().filter_map(|host| host.placement.as_ref());
    placements.flat_map(|it| it.replicas(slot_of(key))).any(|&replica| host_of(replica) == Some(host))
}

/// What one disk holds for a key.
#[derive(Clone, Default)]
struct DiskCopy {
    /// The stored versions, including those in hints.
    held: Siblings,
    /// The floor recorded on the disk, or zero if the disk stores data for the key.
    floor: u32,
    is_replica: bool,
    is_harmed: bool,
}

impl DiskCopy {
    fn on(remains: &mut Remains, key: &Bytes, targets: &[NodeId]) -> Option<DiskCopy> {
        let mut held = remains.load(key)?;
        let floor = if held.is_empty() { remains.floor() } else { 0 };
        held.merge(&remains.load_hints(key, targets));
        Some(DiskCopy { held, floor, ..DiskCopy::default() })
    }
}

/// Returns the hosts whose disks count as holding the write. A recorded floor does not list the slots that the replica
/// has gained since the last sweep, so any replica's floor counts. However, floors count only for a value that no
/// replica still holds: a floor represents deleted data and must not hide a missing copy of a live value.
fn holders(copies: &[DiskCopy], dot: Dot) -> SortedSet<usize> {
    let has_value = |copy: &DiskCopy| {
        copy.held.versions().iter().any(|version| version.dot == dot && version.value.is_some())
    };
    let is_live = || copies.iter().any(|copy| copy.is_replica && !copy.is_harmed && has_value(copy));
    let is_swept = |copy: &DiskCopy| copy.is_replica && Clock::of_floor(copy.floor).covers(dot) && !is_live();
    let counts = |copy: &DiskCopy| copy.is_harmed || copy.held.clock().covers(dot) || is_swept(copy);
    let mut holders = SortedSet::new();
    holders.extend((0..copies.len()).filter(|&host| counts(&copies[host])));
    holders
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Write};
    use crate::disk::{Disk, SyncTarget};
    use crate::node::outbox::Outbox;
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::judge::acknowledgement::replicas_for;
    use crate::sim::scenario::Scenario;
    use crate::sim::world::observation::Observation;

    fn simulation() -> Simulation {
        let text = include_str!("../../../tests/sim/small.toml");
        Simulation::new(Arc::new(Scenario::read(text, "small").expect("a valid scenario")), 7)
    }

    #[test]
    fn a_write_missing_from_every_disk_is_a_broken_promise() {
        let mut simulation = simulation();
        simulation.run_until(Instant::ZERO + Duration::from_millis(3_500));
        let (hosts, now) = (simulation.world.hosts(), simulation.world.now());
        let mut audit = simulation.judge.audit().clone();
        let kept = audit.promises.first().expect("clients have written").clone();
        audit.audit(hosts, now);
        assert!(audit.check().ok && audit.audited > 0, "{:?}", audit.check());

        // The same promise, but for a write that never happened.
        let dot = Dot { counter: kept.dot.counter + 1000, ..kept.dot };
        audit.promise(Promise { dot, ..kept });
        audit.audit(hosts, now);
        let check = audit.check();
        assert!(!check.ok && check.detail.contains("would leave it on 0"), "{check:?}");
    }

    #[test]
    fn a_damaged_disk_stands_in_only_for_the_keys_of_its_node() {
        let text = "[cluster]\nnodes = 5\nconsistency = 'quorum'\n[run]\nduration = '4s'\n\
                    [clients]\ncount = 1\nstart = '2s'\nmix = { put = 1 }";
        let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "five").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(3));
        let kept = simulation.judge.audit().promises.first().expect("the client has written").clone();
        let dot = Dot { counter: kept.dot.counter + 1000, ..kept.dot };
        let is_excused = |host: &usize| {
            let (mut audit, mut hosts) = (Audit::new(1, false), simulation.world.hosts().to_vec());
            hosts[*host].harmed = true;
            audit.promise(Promise { dot, disks: 1, places: Default::default(), ..kept.clone() });
            audit.audit(&hosts, simulation.world.now());
            audit.check().ok
        };
        assert_eq!((0..5).filter(is_excused).count(), 3);
    }

    /// A shutdown is not clean if the node was killed, or if its log was synced but has no end frame.
    #[test]
    fn a_clean_shutdown_leaves_the_whole_log_on_disk() {
        let mut simulation = simulation();
        simulation.run_until(Instant::ZERO + Duration::from_millis(2_500));
        let is_ready = |host: &Host, now| host.is_idle(now) && host.unsynced() > 0;
        while !is_ready(&simulation.world.hosts()[0], simulation.world.now()) {
            simulation.step().expect("clients write");
        }
        let (host, now) = (&simulation.world.hosts()[0], simulation.world.now());
        let appended = host.node.as_ref().expect("the node is running").appended();
        let broken = |end: &dyn Fn(&mut Host)| {
            let mut host = host.clone();
            end(&mut host);
            let appended = host.node.as_ref().map_or(appended, Core::appended);
            host.stop();
            broken_close(&host, appended).unwrap_or_default()
        };
        assert!(broken(&|_| {}).contains("on its disk"), "{}", broken(&|_| {}));
        let synced = broken(&|host| {
            for file in host.disk.list().expect("the disk works") {
                host.disk.sync(SyncTarget::File(file)).expect("the disk works");
            }
            host.disk.sync(SyncTarget::Directory).expect("the disk works");
        });
        assert!(synced.contains("has no end frame"), "{synced}");
        assert_eq!(broken(&|host| host.close(now, &mut Outbox::default())), "");
    }

    /// The third replica stores the write shortly after the acknowledgement, so an audit one second later would not
    /// notice that the promise of three copies was premature.
    #[test]
    fn a_premature_promise_is_detected_immediately() {
        let mut simulation = simulation();
        simulation.run_until(Instant::ZERO + Duration::from_millis(2_500));
        let (made, broken) = (0..10_000)
            .find_map(|_| {
                simulation.step().expect("events remain");
                let Simulation { world, judge } = &simulation;
                let replicas =
                    world.observations().iter().rev().find_map(|observation| match observation {
                        Observation::Acknowledged { operation, .. } => {
                            Some(replicas_for(world, &world.history()[*operation]))
                        }
                        _ => None,
                    })?;
                let made = judge.audit.promises.last()?;
                let ask = |disks| {
                    let (mut audit, mut stable) = (Audit::new(1, false), judge.stable.clone());
                    let promise = Promise { disks, ..made.clone() };
                    audit.acknowledged(&promise, replicas, world.hosts(), &mut stable, world.now());
                    audit.check()
                };
                assert!(ask(made.disks).ok, "{:?}", ask(made.disks));
                let check = ask(3);
                (!check.ok).then(|| (made.clone(), check))
            })
            .expect("some write is acknowledged before it reaches all replicas");
        assert!(broken.detail.contains("was promised on 3 disks"), "{broken:?}");

        simulation.run_until(simulation.world.now() + Duration::from_secs(1));
        let mut later = Audit::new(1, false);
        later.promise(Promise { disks: 3, ..made });
        later.audit(simulation.world.hosts(), simulation.world.now());
        assert!(later.check().ok, "{:?}", later.check());
    }

    #[test]
    fn missing_durable_writes_are_detected_even_if_all_promises_are_kept() {
        let mut simulation = simulation();
        simulation.run_until(Instant::ZERO + Duration::from_millis(2_500));
        let old = simulation.world.hosts()[0].disk.clone();
        simulation.run_until(Instant::ZERO + Duration::from_millis(3_500));
        let (mut hosts, mut audit) = (simulation.world.hosts().to_vec(), simulation.judge.audit().clone());
        hosts[0].disk = old;
        audit.audit(&hosts, simulation.world.now());
        let check = audit.check();
        assert!(!check.ok && check.detail.contains("n1 believes its first"), "{check:?}");
        assert!(!check.detail.contains("was promised"), "no promise should be broken: {check:?}");
    }

    #[test]
    fn a_floor_counts_as_a_copy_of_a_deleted_write_but_not_of_a_live_value() {
        let left = |value: Option<Bytes>| {
            let mut held = Siblings::default();
            let write = Write { actor: Actor::of_life(NodeId(1), 1), above: 0, stamp: WallTime(0), id: None };
            held.put(write, None, value);
            let dot = held.versions()[0].dot;
            let empty = DiskCopy { floor: 3, is_replica: true, ..DiskCopy::default() };
            holders(&[DiskCopy { held, floor: 0, ..empty.clone() }, empty], dot).len()
        };
        assert_eq!((left(None), left(Some(Bytes::from("v")))), (2, 1));
    }
}
