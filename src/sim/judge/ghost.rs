//! The ghost is an observer that can see every disk. It determines which acknowledged versions a fault would destroy.
//!
//! Before a fault destroys data, the ghost clones all disks, applies the fault to the clones, simulates a cluster-wide
//! power failure, and opens a store on what is left of each disk. An acknowledged version counts as lost if none of
//! these stores contains it. The fault is not injected if the [`budget`](crate::sim::judge::budget) forbids the loss.
//! Without a budget, the ghost records the lost versions, and the judge merely counts them as missing at the end of the
//! run. If any other acknowledged version is missing, a promise has been broken.
//!
//! A hint counts as a copy, just as a replica's data does, unless its node may drop it to make room. Even within the
//! budget, a fault can therefore make the replicas forget a version: if the version survives only in a hint, no replica
//! has it until the hint is delivered. The replicas can also forget a version that has been read but never
//! acknowledged, because the budget does not protect such versions. In both cases, the ghost records the version's key.
//!
//! The ghost also records the other events that weaken a promise: table repairs, acknowledgements from replicas with
//! incomplete data, and the founding of a second cluster.

use std::borrow::Cow;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::node::config::{Config, HINT_AGE_MAX};
use crate::node::limits::Limits;
use crate::repair::hint::weight_of;
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;
use crate::ring::token::slot_of;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::judge::renumberings::Renumberings;
use crate::sim::judge::steady::SteadyPeriods;
use crate::sim::world::World;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::host::Host;
use crate::sim::world::host::{host_of, supersedes};
use crate::sim::world::operation::{Class, End, Operation};
use crate::sim::world::workload::plan::ClientPlan;

pub type Version = (Bytes, Dot);

/// An event that destroys data on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Harm {
    pub at: Instant,
    pub node: usize,
    /// Whether quorums subsequently behave as if the lost data had never existed, either because the node might not
    /// detect the loss or because no other node has the data.
    pub forgets: bool,
}

/// The data that a fault would destroy.
#[derive(Clone, Debug, Default)]
pub struct Losses {
    /// The acknowledged versions that would no longer be on any disk.
    pub versions: Vec<Version>,
    /// The keys for which the replicas would forget a version that a quorum could have returned. Either the version was
    /// acknowledged but survives only in hints, or it has been read but not acknowledged to any client.
    pub forgotten: Vec<Bytes>,
}

impl Losses {
    pub fn and(mut self, other: Losses) -> Losses {
        self.versions.extend(other.versions);
        self.forgotten.extend(other.forgotten);
        self
    }
}

/// The moment at which a node stopped using an old copy of its disk.
#[derive(Clone, Debug, Hash)]
struct Noticed {
    at: Instant,
    /// The registers on which the node may have voted in the meantime.
    registers: SortedSet<Bytes>,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Ghost {
    harms: Vec<Harm>,
    /// For each host whose node has been replaced, the number of harms up to and including its latest replacement.
    successions: SortedMap<usize, usize>,
    /// The indices of the harms that a rebuild undoes, and how the node noticed each of them.
    old_copies: SortedMap<usize, Option<Noticed>>,
    /// The indices of the harms that can affect the registers of only some slots, and those slots.
    confined: SortedMap<usize, SlotSet>,
    /// The nodes whose disks have been damaged by a fault, including disks attached to another host at the time.
    bad_disks: SortedSet<usize>,
    /// The number of times each node has switched to new actors to repair a table. Read errors can also trigger a
    /// repair.
    renewals: SortedMap<usize, Renewals>,
    /// The times, in ascending order, at which replicas with incomplete data acknowledged writes.
    blind_acks: Vec<Instant>,
    /// The times at which clusters were founded. A founder that has lost its disk may found a second cluster.
    foundings: Vec<Instant>,
    /// Whether any node has raised its floor or renumbered a key.
    has_used_series: bool,
    /// The periods during which a node was not running: its host, the time it stopped, and the time it restarted.
    outages: Vec<(usize, Instant, Option<Instant>)>,
    predicted: SortedSet<Version>,
    /// The versions that the cluster has [given up](super::abandoned) along with a member.
    abandoned: SortedSet<Version>,
    /// Whether any layout has declared a member lost or may have been forced.
    has_lost_member: bool,
    /// The keys for which the replicas have forgotten a version that a quorum could have returned, each with the time
    /// of the first such loss.
    forgotten: SortedMap<Bytes, Instant>,
    /// The acknowledgements still in flight to their clients. Each entry holds the write's index in the history, its
    /// dot, and the number of replicas that have the write on disk.
    underway: Vec<(usize, Dot, u8)>,
    /// The replicas that were departing when a version was promised on a single disk under the newer layout. The
    /// transfer may have ended before the write, so nothing has to pass their copies on.
    extra_copies: SortedMap<Version, Vec<NodeId>>,
    /// The number of disks that were too badly damaged for a node to start and were replaced with empty ones.
    pub replaced: u64,
    pub steady: SteadyPeriods,
    pub renumberings: Renumberings,
}

/// A node's table repairs. A repair may be abandoned between its preparation and its rewrite.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Renewals {
    preparations: usize,
    rewrites: usize,
}

impl Ghost {
    /// Records the damage to a disk and the resulting losses.
    pub fn note(&mut self, harm: Harm, lost: Losses) {
        self.harms.push(harm);
        self.predicted.extend(lost.versions);
        for key in lost.forgotten {
            self.forgotten.entry(key).or_insert(harm.at);
        }
    }

    pub fn note_abandoned(&mut self, versions: Vec<Version>) {
        self.abandoned.extend(versions);
    }

    pub fn note_lost_member(&mut self) {
        self.has_lost_member = true;
    }

    /// Returns whether the replicas of a key may have rightly lost something that a read had returned.
    pub fn may_have_lost_reads(&self, key: &Bytes) -> bool {
        self.has_lost_member || self.has_forgotten(key)
    }

    /// Returns the history, with the outcome changed to unknown for each write that the cluster has given up. Such a
    /// write may still arrive as a hint.
    pub fn without_abandoned<'a>(&self, history: &'a [Operation]) -> Cow<'a, [Operation]> {
        if self.abandoned.is_empty() {
            return Cow::Borrowed(history);
        }
        with_unknown(history, |write| self.is_abandoned(write))
    }

    pub fn is_abandoned(&self, write: &Operation) -> bool {
        write.dot().is_some_and(|dot| self.abandoned.contains(&(write.key.clone(), dot)))
    }

    /// Records that the latest harm replaced a disk with an old copy, and that other replicas have the lost data.
    pub fn note_old_copy(&mut self) {
        self.old_copies.extend(self.harms.len().checked_sub(1).map(|latest| (latest, None)));
    }

    /// Records that the node of the latest harm only ever votes on the registers in `slots`.
    pub fn confine(&mut self, slots: impl Iterator<Item = Slot>) {
        if let Some(latest) = self.harms.len().checked_sub(1) {
            let confined = self.confined.entry(latest).or_default();
            slots.for_each(|slot| confined.insert(slot));
        }
    }

    /// Records that `node` has stopped serving reads until it has rebuilt its data.
    pub fn note_reborn(&mut self, node: usize, at: Instant, history: &[Operation]) {
        for (&harm, noticed) in self.old_copies.iter_mut().filter(|(harm, _)| self.harms[**harm].node == node)
        {
            let was_open = |one: &&Operation| {
                one.is_strong && (one.class() == Class::Unknown || one.end >= Some(self.harms[harm].at))
            };
            noticed.get_or_insert_with(|| Noticed {
                at,
                registers: history.iter().filter(was_open).map(|one| one.key.clone()).collect(),
            });
        }
    }

    /// Records that slots are moving. Their new replicas may never receive the writes that an unnoticed old copy lacks.
    pub fn note_moving(&mut self) {
        self.old_copies.retain(|_, noticed| noticed.is_some());
    }

    /// Records that a coordinator has sent a write acknowledgement that the client has not yet received.
    pub fn note_acknowledged(&mut self, operation: usize, dot: Dot, durable: u8, history: &[Operation]) {
        self.underway.retain(|&(earlier, ..)| history[earlier].end.is_none());
        self.underway.push((operation, dot, durable));
    }

    /// Records that a coordinator has promised a single copy of a write, and has used `placement` throughout.
    pub fn note_single_copy(&mut self, key: &Bytes, dot: Dot, placement: &Placement) {
        let slot = slot_of(key);
        let departing: Vec<NodeId> =
            placement.replicas(slot).iter().copied().filter(|&node| !placement.keeps(node, slot)).collect();
        if !departing.is_empty() {
            self.extra_copies.insert((key.clone(), dot), departing);
        }
    }

    /// Returns whether `node` may remove its copy of a write without passing it on. An aborted change makes the copy
    /// count again.
    fn is_extra_copy(&self, key: &Bytes, dot: Dot, node: NodeId, placement: Option<&Placement>) -> bool {
        self.extra_copies.get(&(key.clone(), dot)).is_some_and(|departing| departing.contains(&node))
            && placement.is_some_and(|placement| !placement.keeps(node, slot_of(key)))
    }

    /// Returns the nodes whose disks were damaged in the `span` leading up to `now`.
    pub fn harmed_within(&self, now: Instant, span: Duration) -> impl Iterator<Item = usize> {
        self.harms.iter().filter(move |harm| now.since(harm.at) <= span).map(|harm| harm.node)
    }

    /// Returns whether a fault damaged any disk at or after `since`.
    pub fn has_harmed_since(&self, since: Instant) -> bool {
        self.harms.iter().any(|harm| harm.at >= since)
    }

    /// Returns whether a fault damaged any disk at or before `until`.
    pub fn has_harmed_by(&self, until: Instant) -> bool {
        self.harms.first().is_some_and(|harm| harm.at <= until)
    }

    /// Returns whether a fault has damaged the disk of `node`.
    pub fn was_harmed(&self, node: usize) -> bool {
        self.harms.iter().any(|harm| harm.node == node)
    }

    /// Returns whether a fault has damaged the disk of the node that runs on `host` now, rather than a predecessor's.
    pub fn was_tenant_harmed(&self, host: usize) -> bool {
        self.harms[self.successions.get(&host).copied().unwrap_or(0)..].iter().any(|harm| harm.node == host)
    }

    /// Records that the latest harm has replaced the node on `host`.
    pub fn note_replacement(&mut self, host: usize) {
        self.successions.insert(host, self.harms.len());
    }

    /// Records that a fault has damaged `node`'s disk.
    pub fn note_bad_disk(&mut self, node: usize) {
        self.bad_disks.insert(node);
    }

    pub fn note_renewal(&mut self, node: usize) {
        self.renewals.entry(node).or_default().rewrites += 1;
    }

    /// Records that a node with a damaged table has begun a new life, as it must before it rewrites the table.
    pub fn note_preparation(&mut self, node: usize) {
        self.renewals.entry(node).or_default().preparations += 1;
    }

    /// Returns the number of lives that a node may have had, or `None` if damage to its disk makes this unpredictable.
    pub fn lives(&self, node: usize) -> Option<usize> {
        let renewals = self.renewals.get(&node).map_or(0, |it| it.rewrites.max(it.preparations));
        (!self.bad_disks.contains(&node)).then_some(1 + renewals)
    }

    pub fn note_stopped(&mut self, host: usize, now: Instant) {
        self.outages.push((host, now, None));
        self.renumberings.note_stopped(host);
    }

    pub fn note_started(&mut self, host: usize, now: Instant) {
        let open = self.outages.iter_mut().filter(|(down, _, until)| *down == host && until.is_none());
        open.for_each(|(_, _, until)| *until = Some(now));
    }

    /// Returns the start and end of each period during which a node was not running. An open period ends at `now`.
    pub fn outages(&self, now: Instant) -> impl Iterator<Item = (Instant, Instant)> {
        self.outages.iter().map(move |&(_, from, until)| (from, until.unwrap_or(now)))
    }

    pub fn note_founding(&mut self, now: Instant) {
        self.foundings.push(now);
    }

    pub fn has_second_cluster(&self) -> bool {
        self.foundings.len() > 1
    }

    pub fn note_series_used(&mut self) {
        self.has_used_series = true;
    }

    /// Returns whether clocks in this run reliably identify the writes they cover. See
    /// [`handover`](super::check::handover).
    pub fn are_dots_comparable(&self) -> bool {
        !(self.has_second_cluster() && self.has_used_series)
    }

    pub fn note_blind_ack(&mut self, now: Instant) {
        self.blind_acks.push(now);
    }

    /// Returns whether a replica with incomplete data acknowledged any write while `operation` was in progress.
    pub fn overlaps_blind_ack(&self, operation: &Operation) -> bool {
        let first = self.blind_acks.partition_point(|&at| at < operation.start);
        self.blind_acks.get(first).is_some_and(|&at| operation.end.is_none_or(|end| at <= end))
    }

    /// Returns the time of the first loss that makes quorums behave as if the lost data had never existed
    /// ([`Harm::forgets`]). From then on, overlapping quorums guarantee nothing, because the node that lost the data
    /// may be the only node that two quorums share. A second cluster has the same effect, because its quorums share no
    /// node with those of the first.
    fn forgets_since(&self) -> Option<Instant> {
        let losses = self.harms.iter().filter(|harm| harm.forgets).map(|harm| harm.at);
        losses.chain(self.foundings.get(1).copied()).min()
    }

    /// Returns whether any node may have lost data without noticing.
    pub fn forgets(&self) -> bool {
        self.forgets_since().is_some()
    }

    /// Returns whether the replicas of a key may ever have lost data without noticing.
    pub fn has_forgotten(&self, key: &Bytes) -> bool {
        self.forgets() || self.forgotten.contains_key(key)
    }

    /// Returns whether replicas lost data before `operation` completed, in which case overlapping quorums guarantee
    /// nothing for the operation. An old copy of a disk excuses nothing that starts after the node has noticed it,
    /// except for operations on the registers that may have forked in the meantime.
    pub fn excuses(&self, operation: &Operation) -> bool {
        let end = operation.end.unwrap_or(operation.start);
        let forgotten = self.forgotten.get(&operation.key).copied();
        let is_undone = |harm: usize| {
            let noticed = self.old_copies.get(&harm).and_then(Option::as_ref);
            noticed.is_some_and(|it| it.at < operation.start && !it.registers.contains(&operation.key))
        };
        let is_spared = |harm: usize| {
            operation.is_strong
                && self.confined.get(&harm).is_some_and(|it| !it.contains(slot_of(&operation.key)))
        };
        let losses = self.harms.iter().enumerate();
        let losses = losses.filter(|&(index, harm)| harm.forgets && !is_undone(index) && !is_spared(index));
        let losses = losses.map(|(_, harm)| harm.at).chain(self.foundings.get(1).copied());
        losses.chain(forgotten).any(|since| since <= end)
    }

    pub fn is_quiet(&self) -> bool {
        self.harms.is_empty()
    }

    /// Returns whether the loss of `write` was expected: a fault destroyed its last copy, the cluster gave it up, or
    /// faults during the write damaged at least as many disks as there were acknowledging nodes.
    pub fn predicted(&self, write: &Operation) -> bool {
        let End::Written { dot, acks, .. } = write.result else { return false };
        let on_its_way = |harm: &&Harm| harm.at >= write.start && write.end.is_none_or(|end| harm.at <= end);
        let disks: SortedSet<usize> = self.harms.iter().filter(on_its_way).map(|harm| harm.node).collect();
        self.predicted.contains(&(write.key.clone(), dot))
            || self.is_abandoned(write)
            || disks.len() >= usize::from(acks.max(1))
    }

    /// Returns the history, with the outcome changed to unknown for each write whose loss was expected. This is
    /// necessary because a clock that covers a later write by the same actor may also cover the lost write, even though
    /// no node holds the lost version.
    pub fn without_lost<'a>(&self, history: &'a [Operation]) -> Cow<'a, [Operation]> {
        if self.is_quiet() {
            return self.without_abandoned(history);
        }
        with_unknown(history, |write| self.predicted(write))
    }

    /// Returns the losses that a cluster-wide power failure would cause. If `instead` is given, it holds a host index
    /// and a disk to substitute for that host's disk. Data that is currently unreadable counts as lost, because a node
    /// may overwrite such data at any time.
    pub fn lost(&self, world: &World, instead: Option<(usize, &SimDisk)>) -> Losses {
        let remains = world.hosts().iter().enumerate().filter_map(|(number, host)| {
            let disk = instead.filter(|(other, _)| *other == number).map_or(&host.disk, |(_, disk)| disk);
            Some((number, remains::of_disk(host, disk.without_unreadable())?))
        });
        let mut remains: Vec<(usize, Remains)> = remains.collect();
        let (leavers, mut live) = (leavers(world), damaged_stores(world, instead));
        let most =
            instead.map(|_| most_hints(&world.scenario().clients, world.hosts().len() + replacements(world)));
        let may_drop =
            |host: usize| most.is_some_and(|most| may_drop_hints(world.hosts()[host].config(), most));
        let hinted = hints(&mut remains, &mut live, may_drop, instead.map(|(host, _)| &world.hosts()[host]));
        let mut lost = Losses::default();
        // While all nodes are down, only their disks know the layout.
        let running = newest_placement(world);
        let layouts =
            remains.iter_mut().filter(|_| running.is_none()).filter_map(|(_, remains)| remains.layout());
        let stored = layouts.max_by_key(|layout| layout.version).map(|layout| Placement::of(&layout));
        let placement = running.or(stored.as_ref());
        for (key, Told { writes, seen }) in self.told(world) {
            let is_doomed = |placement: &&Placement| {
                instead.is_some() && has_damaged_heir(world, placement, key, &mut live)
            };
            let departing = placement.filter(is_doomed);
            // A former replica may still hold the key's data, but no request reads that copy.
            let is_used = |number: usize| {
                let node = world.hosts()[number].id();
                placement.is_none_or(|placement| placement.owns(node, slot_of(key)))
                    && !leavers.contains(&number)
                    && (instead.is_none() || !has_given_up(&world.hosts()[number], key, placement))
                    && departing.is_none_or(|placement| placement.keeps(node, slot_of(key)))
            };
            let mut is_readable = |number| {
                live.get_mut(&number)
                    .is_none_or(|live| live.as_mut().is_some_and(|live| live.load(key).is_some()))
            };
            let used = remains.iter_mut().filter(|(number, _)| is_used(*number) && is_readable(*number));
            let copies: Vec<_> = used.filter_map(|(host, it)| Some((*host, it.load(key)?))).collect();
            let hints = hinted.get(key).map_or(&[][..], Vec::as_slice);
            let rewound =
                remains.iter_mut().find(|(number, _)| instead.is_some_and(|(host, _)| host == *number));
            let rewound = rewound.and_then(|(host, remains)| Some((*host, remains.load(key)?)));
            for (dot, durable) in writes {
                if rewound.as_ref().is_some_and(|(host, held)| is_exposed(dot, *host, held.clock())) {
                    lost.versions.push((key.clone(), dot));
                    continue;
                }
                let is_extra =
                    |host: usize| self.is_extra_copy(key, dot, world.hosts()[host].id(), placement);
                if copies.iter().any(|(host, copy)| copy.clock().covers(dot) && !is_extra(*host)) {
                    continue;
                }
                match hints.iter().any(|clock| clock.covers(dot)) {
                    // If only stand-ins acknowledged the write, no read quorum could be expected to return it, so
                    // nothing is forgotten.
                    true => lost.forgotten.extend((durable > 0).then(|| key.clone())),
                    false => lost.versions.push((key.clone(), dot)),
                }
            }
            let mut known = Clock::EMPTY;
            copies.iter().for_each(|(_, copy)| known.join(copy.clock()));
            lost.forgotten.extend((!known.descends(&seen)).then(|| key.clone()));
        }
        lost
    }

    /// Collects what clients learn about each key from responses, including responses that are still in flight.
    fn told<'a>(&self, world: &'a World) -> SortedMap<&'a Bytes, Told> {
        let (history, cluster) = (world.history(), world.scenario().nodes[0].cluster);
        let mut told: SortedMap<&Bytes, Told> = SortedMap::new();
        for operation in history {
            match &operation.result {
                End::Written { dot, durable, .. } => {
                    told.entry(&operation.key).or_default().writes.push((*dot, *durable));
                }
                End::Found { context, .. } => {
                    let seen = context::open(cluster, &operation.key, context).unwrap_or_default();
                    told.entry(&operation.key).or_default().seen.join(&seen);
                }
                _ => {}
            }
        }
        for &(operation, dot, durable) in self.underway.iter().filter(|one| history[one.0].end.is_none()) {
            told.entry(&history[operation].key).or_default().writes.push((dot, durable));
        }
        told
    }
}

/// Returns the history, with the outcome changed to unknown for each lost write.
fn with_unknown(history: &[Operation], is_lost: impl Fn(&Operation) -> bool) -> Cow<'_, [Operation]> {
    let mut kept = history.to_vec();
    kept.iter_mut().filter(|write| is_lost(write)).for_each(|write| write.result = End::Unknown);
    Cow::Owned(kept)
}

/// Returns whether `host` has ceased to be a replica of `key` under layouts that are newer than the `known` ones. Such
/// layouts exist if all running nodes have been restored from old copies.
fn has_given_up(host: &Host, key: &[u8], known: Option<&Placement>) -> bool {
    let layouts = host.placement.as_ref().zip(known);
    layouts.is_some_and(|(newest, known)| !newest.owns(host.id(), slot_of(key)) && supersedes(newest, known))
}

/// Returns whether a new replica has received a key and may then have lost it. The replica does not fetch the key again
/// before it notices the loss, and by then the departing replica may have removed its copy. An empty or old disk shows
/// no damage, but the change can end on the strength of the replica's earlier report.
fn has_damaged_heir(
    world: &World,
    placement: &Placement,
    key: &[u8],
    damaged: &mut SortedMap<usize, Option<Remains>>,
) -> bool {
    let has_reported = |heir| {
        let mut running = world.hosts().iter().filter_map(|host| host.node.as_ref());
        running.any(|node| node.node().look().view().standing(heir).whole == placement.id())
    };
    damaged.iter_mut().any(|(&host, store)| {
        let heir = world.hosts()[host].id();
        placement.gains(heir, slot_of(key))
            && (has_reported(heir) || store.as_mut().is_some_and(|store| store.load(key).is_none()))
    })
}

/// Returns whether a node whose disk has reverted to the clock `held` could cause all replicas to discard the write
/// `dot`. If the other replicas do not respond, the node must keep using its spare actor, and its next write then
/// covers `dot`.
fn is_exposed(dot: Dot, host: usize, held: &Clock) -> bool {
    let is_own_spare = dot.actor.is_spare() && !dot.actor.is_guest() && host_of(dot.actor.node) == Some(host);
    is_own_spare && held.names(dot.actor) && !held.covers(dot)
}

/// Returns the nodes that have been ordered to leave, or that are down and will be. The cluster abandons the data of
/// any node that leaves while it is down.
fn leavers(world: &World) -> Vec<usize> {
    let faults = world.faults().iter().zip(world.effects());
    let leavers = faults.flat_map(|(fault, effect)| {
        fault.action.leavers().iter().filter(|&&host| effect.began.is_some() || !world.hosts()[host].is_up())
    });
    leavers.copied().collect()
}

/// Opens each damaged disk in its current state. A pending sync may still replace the files that would survive a power
/// failure, so a copy on a damaged disk counts only if it is readable both now and after a power failure.
fn damaged_stores(world: &World, instead: Option<(usize, &SimDisk)>) -> SortedMap<usize, Option<Remains>> {
    let stores = world.hosts().iter().enumerate().filter_map(|(number, host)| {
        let disk = instead.filter(|(other, _)| *other == number).map(|(_, disk)| disk);
        let disk = disk.or(host.harmed.then_some(&host.disk))?;
        let disk = disk.without_unreadable();
        let damaged = disk.damaged_tables();
        // Recovery discards a table that a job is still writing, but the running node will rely on that table and
        // delete the intact files that the table replaces.
        let is_lasting = |store: &Remains| !host.is_up() || store.damaged_tables() == damaged;
        Some((number, remains::after_kill(host, disk).filter(is_lasting)))
    });
    stores.collect()
}

fn replacements(world: &World) -> usize {
    world.faults().iter().filter(|fault| fault.action.kind() == FaultKind::Replace).count()
}

/// Returns an upper bound on the number of a node's hints. A node keeps at most one per key and target.
fn most_hints(clients: &[ClientPlan], targets: usize) -> usize {
    // This exceeds the number of keys that share one number, such as `k7`, `c7` and `s7`.
    const KINDS: usize = 16;
    // The `own` action keeps switching to new keys.
    let keys = |plan: &ClientPlan| match plan.script.is_listed() {
        true => {
            let of_client = |place| (0..).map_while(move |turn| plan.script.get(place, turn));
            let keys: SortedSet<Bytes> =
                (0..plan.count).flat_map(of_client).map(|it| it.key.clone()).collect();
            keys.iter().map(|key| weight_of(key)).sum()
        }
        false if plan.mix.own > 0 => usize::MAX,
        false => KINDS * plan.keys as usize,
    };
    clients.iter().map(keys).fold(0, usize::saturating_add).saturating_mul(targets)
}

/// Returns whether a node's hints may fill their space or expire within a run. No run comes near the default limits.
fn may_drop_hints(config: &Config, most_hints: usize) -> bool {
    config.limits.hints_bytes_max < Limits::default().hints_bytes_max
        || config.limits.hints_max < Limits::default().hints_max.min(most_hints)
        || config.hint_age_max < HINT_AGE_MAX
}

/// Returns the clocks of the hints for each key. A hint on a damaged disk counts only if that disk's `live` store also
/// has it. On a host that `may_drop` hints, only those count that the node must keep. A hint that has reached the
/// `victim` of a fault does not count, because the acknowledgement that deletes it may be on its way.
fn hints(
    remains: &mut [(usize, Remains)],
    live: &mut SortedMap<usize, Option<Remains>>,
    may_drop: impl Fn(usize) -> bool,
    victim: Option<&Host>,
) -> SortedMap<Bytes, Vec<Clock>> {
    let mut before_fault = None;
    let mut hinted: SortedMap<Bytes, Vec<Clock>> = SortedMap::new();
    for (number, remains) in remains {
        let readable = live.get_mut(number).map(|live| live.as_mut().map_or_default(Remains::hints));
        for (target, key, clock) in remains.hints() {
            let is_same = |(to, of, held): &(NodeId, Bytes, Clock)| {
                (*to, of) == (target, &key) && held.descends(&clock)
            };
            let is_delivered = victim.filter(|victim| victim.id() == target).is_some_and(|victim| {
                let store = before_fault.get_or_insert_with(|| remains::after_power_loss(victim)).as_mut();
                store.and_then(|store| store.load(&key)).is_some_and(|held| held.clock().descends(&clock))
            });
            let is_kept = !is_delivered && (!may_drop(*number) || remains.is_lasting(target, &key));
            if is_kept && readable.as_ref().is_none_or(|readable| readable.iter().any(is_same)) {
                hinted.entry(key).or_default().push(clock);
            }
        }
    }
    hinted
}

/// Returns the placement under the newest layouts known to any running node.
pub fn newest_placement(world: &World) -> Option<&Placement> {
    let placements = world.hosts().iter().filter_map(|host| host.node.as_ref()?.placement());
    placements.reduce(|newest, other| if supersedes(newest, other) { newest } else { other })
}

/// Returns the replicas of a key under the newest layouts that any running node knows.
pub fn newest_replicas<'a>(world: &'a World, key: &[u8]) -> &'a [NodeId] {
    newest_placement(world).map_or_default(|placement| placement.replicas(slot_of(key)))
}

/// What clients have learned about a key from responses.
#[derive(Default)]
struct Told {
    /// The acknowledged writes, each with the number of replicas that had the write on disk.
    writes: Vec<(Dot, u8)>,
    /// The union of the clocks in the contexts that reads returned.
    seen: Clock,
}

/// Returns whether the cluster might not recover if `disk` replaced the disk in host `harmed`. Recovery can fail in two
/// ways. First, if no node knows the layout, no node can serve requests. Second, if the disk contains a superseded
/// layout and a majority of that layout's members know of no newer one, those members would accept writes as a second
/// cluster.
pub fn loses_layout(world: &World, harmed: usize, disk: &SimDisk) -> bool {
    let version = |number: usize| {
        let host = &world.hosts()[number];
        let in_force = host.node.as_ref().and_then(|node| Some(node.placement()?.layout().version));
        in_force.or_else(|| Some(remains::after_power_loss(host)?.layout()?.version))
    };
    let known: Vec<Option<u32>> = (0..world.hosts().len()).map(version).collect();
    let newest = known.iter().copied().max().flatten();
    let left =
        remains::of_disk(&world.hosts()[harmed], disk.clone()).and_then(|mut remains| remains.layout());
    let Some(left) = left else {
        let mut others = known.iter().enumerate().filter(|(number, _)| *number != harmed);
        return newest.is_some() && others.all(|(_, version)| version.is_none());
    };
    if Some(left.version) == newest {
        return false;
    }
    let is_outdated =
        |number: usize| number == harmed || known.get(number).is_some_and(|&known| known < newest);
    let members = left.members();
    let outdated = members.iter().filter(|member| host_of(member.node).is_some_and(is_outdated)).count();
    2 * outdated > members.len()
}

/// Returns whether host `harmed` has the last trace of the latest decision on a layout: the layout itself or a vote for
/// it. Without that trace, the members would decide on the same version again.
pub fn has_last_vote(world: &World, harmed: usize) -> bool {
    let Some(decided) = world.hosts()[harmed].placement.as_ref().map(Placement::layout) else { return false };
    let knows = |host: usize| {
        remains::notes(&world.hosts()[host]).is_some_and(|notes| {
            notes.vote.accepted() == Some(decided) || notes.history.is_some_and(|it| it.newest() == decided)
        })
    };
    !(0..world.hosts().len()).any(|host| host != harmed && knows(host)) && knows(harmed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::scenario::Scenario;

    #[test]
    fn a_limit_that_the_clients_cannot_reach_drops_no_hints() {
        let may_drop = |limit: u32, action: &str| {
            let text = std::format!(
                "[cluster]\nnodes = 3\n[run]\nduration = '9s'\n[limits]\nhints_max = {limit}
                 [clients]\nkeys = 10\nmix = {{ {action} = 1 }}"
            );
            let scenario = Scenario::read(&text, "hints").expect("a valid scenario");
            may_drop_hints(&scenario.nodes[0], most_hints(&scenario.clients, 3))
        };
        assert!(may_drop(10, "put") && may_drop(1_000, "own") && !may_drop(1_000, "put"));
    }

    #[test]
    fn a_loss_excuses_later_operations_but_a_lost_hint_excuses_only_those_on_its_key() {
        let mut sample = Sample::default();
        let read = sample.read().clone();
        let harmed = |at: u64, forgets: bool, key: &str| {
            let mut ghost = Ghost::default();
            let losses = Losses { forgotten: Vec::from([Bytes::from(key)]), ..Losses::default() };
            ghost.note(Harm { at: Instant(at), node: 0, forgets }, losses);
            ghost
        };
        let end = read.end.expect("the read has completed").0;
        assert!(!Ghost::default().excuses(&read));
        assert!(harmed(end, false, "k").excuses(&read) && harmed(end, true, "other").excuses(&read));
        assert!(!harmed(end, false, "other").excuses(&read));
        assert!(!harmed(end + 1, true, "k").excuses(&read));
    }

    #[test]
    fn a_confined_loss_excuses_only_the_registers_in_its_slots() {
        let read = Operation { is_strong: true, ..Sample::default().read().clone() };
        let excuses = |slot| {
            let mut ghost = Ghost::default();
            ghost.note(Harm { at: Instant::ZERO, node: 0, forgets: true }, Losses::default());
            ghost.confine([slot].into_iter());
            ghost.excuses(&read)
        };
        let own = slot_of(&read.key);
        assert_eq!([own, Slot(own.0 ^ 1)].map(excuses), [true, false]);
    }

    #[test]
    fn a_blind_acknowledgement_affects_only_the_operations_in_progress() {
        let mut sample = Sample::default();
        sample.read();
        let read = sample.read().clone();
        let overlaps = |at: u64| {
            let mut ghost = Ghost::default();
            ghost.note_blind_ack(Instant(at));
            ghost.overlaps_blind_ack(&read)
        };
        let (start, end) = (read.start.0, read.end.expect("the read has completed").0);
        assert_eq!([start - 1, start, end, end + 1].map(overlaps), [false, true, true, false]);
    }
}
