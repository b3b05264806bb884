//! The ghost is an observer that sees all disks at once. It determines which acknowledged versions a fault would
//! destroy.
//!
//! Before a fault destroys data, the ghost clones all disks, applies the fault to the clones, simulates a power failure
//! of all hosts, and opens a store on what is left of each disk. If an acknowledged version is in none of these stores,
//! the fault would destroy that version. If the [`budget`](crate::sim::judge::budget) forbids this loss, the fault does
//! not happen. Without a budget, the ghost records the lost versions. If one of these versions is missing at the end of
//! the run, the loss is merely counted. If any other acknowledged version is missing, a promise was broken.
//!
//! A hint counts as a copy, like the data of a replica. But if only a hint still contains a version, no replica has the
//! version until the hint is delivered. Also, a read may have returned a version that no client knows to be
//! acknowledged, and the budget does not protect such a version. If a fault makes the replicas forget a version of
//! either kind, the ghost records the version's key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::stable::host_of;
use crate::sim::world::World;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::face::Remains;
use crate::sim::world::operation::{End, Operation};

pub type Version = (Bytes, Dot);

/// The destruction of data on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Harm {
    pub at: Instant,
    pub node: usize,
    /// Whether quorums behave after the loss as if the data had never existed. This is the case if the node might not
    /// notice the loss, or if no other node has the data.
    pub forgets: bool,
}

/// The data that a fault would destroy.
#[derive(Clone, Debug, Default)]
pub struct Losses {
    /// The acknowledged versions that would no longer be on any disk.
    pub versions: Vec<Version>,
    /// The keys for which the replicas would forget a version that a quorum could have returned. Such a version is
    /// either an acknowledged version that remains only in hints, or a version that a client has read but that no
    /// client knows to be acknowledged.
    pub forgotten: Vec<Bytes>,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Ghost {
    harms: Vec<Harm>,
    /// The nodes whose disks a fault has made unreadable or has damaged, even while a disk was in another host.
    bad_disks: BTreeSet<usize>,
    predicted: BTreeSet<Version>,
    /// The keys for which the replicas have forgotten a version that a quorum could have returned, each with the time
    /// at which this first happened.
    forgotten: BTreeMap<Bytes, Instant>,
    /// The acknowledgements that have not reached their clients yet. Each entry consists of the write's index in the
    /// history, the write's dot, and the number of replicas that have the write on disk.
    underway: Vec<(usize, Dot, u8)>,
    /// The number of disks that were too damaged for their nodes to start, and were therefore replaced by empty disks.
    pub replaced: u64,
}

impl Ghost {
    /// Records that a disk was damaged, and what was lost.
    pub fn note(&mut self, harm: Harm, lost: Losses) {
        self.harms.push(harm);
        self.predicted.extend(lost.versions);
        for key in lost.forgotten {
            self.forgotten.entry(key).or_insert(harm.at);
        }
    }

    /// Records that a coordinator has acknowledged a write. The client has not received the acknowledgement yet.
    pub fn note_acknowledged(&mut self, operation: usize, dot: Dot, durable: u8, history: &[Operation]) {
        self.underway.retain(|&(earlier, ..)| history[earlier].end.is_none());
        self.underway.push((operation, dot, durable));
    }

    /// Returns the nodes whose disks were damaged at most `span` before `now`.
    pub fn harmed_within(&self, now: Instant, span: Duration) -> impl Iterator<Item = usize> {
        self.harms.iter().filter(move |harm| now.since(harm.at) <= span).map(|harm| harm.node)
    }

    /// Returns whether a fault has damaged this node's disk.
    pub fn was_harmed(&self, node: usize) -> bool {
        self.harms.iter().any(|harm| harm.node == node)
    }

    /// Records that a fault may force `node` to repair a table.
    pub fn note_bad_disk(&mut self, node: usize) {
        self.bad_disks.insert(node);
    }

    /// Returns whether a fault may have forced this node to begin a new life.
    pub fn had_bad_disk(&self, node: usize) -> bool {
        self.was_harmed(node) || self.bad_disks.contains(&node)
    }

    /// Returns the time of the first loss after which quorums behave as if the lost data had never existed
    /// ([`Harm::forgets`]). From then on, overlapping quorums guarantee nothing, because the node that lost the data
    /// may be the only node that two quorums share.
    fn forgets_since(&self) -> Option<Instant> {
        self.harms.iter().filter(|harm| harm.forgets).map(|harm| harm.at).min()
    }

    /// Returns whether replicas lost data before this operation ended, so that overlapping quorums guarantee nothing
    /// for this operation.
    pub fn excuses(&self, operation: &Operation) -> bool {
        let end = operation.end.unwrap_or(operation.start);
        let forgotten = self.forgotten.get(&operation.key).copied();
        self.forgets_since().into_iter().chain(forgotten).any(|since| since <= end)
    }

    /// Returns the time at which a disk was first damaged; `None` if no disk was damaged.
    pub fn harmed_since(&self) -> Option<Instant> {
        self.harms.iter().map(|harm| harm.at).min()
    }

    pub fn is_quiet(&self) -> bool {
        self.harms.is_empty()
    }

    /// Returns whether the loss of this write was expected. This is the case if a fault removed the write from the last
    /// disk that had it. It is also the case if the number of disks damaged during the write was at least the number of
    /// nodes that acknowledged the write.
    pub fn predicted(&self, write: &Operation) -> bool {
        let End::Written { dot, acks, .. } = write.result else { return false };
        let on_its_way = |harm: &&Harm| harm.at >= write.start && write.end.is_none_or(|end| harm.at <= end);
        let disks: BTreeSet<usize> = self.harms.iter().filter(on_its_way).map(|harm| harm.node).collect();
        self.predicted.contains(&(write.key.clone(), dot)) || disks.len() >= usize::from(acks.max(1))
    }

    /// Returns the history, but with an unknown outcome for each write whose loss was expected. This is necessary
    /// because a clock that covers a later write by the same actor may also cover the lost write, although no node has
    /// the lost write.
    pub fn without_lost<'a>(&self, history: &'a [Operation]) -> Cow<'a, [Operation]> {
        if self.is_quiet() {
            return Cow::Borrowed(history);
        }
        let mut kept = history.to_vec();
        for write in kept.iter_mut().filter(|operation| self.predicted(operation)) {
            write.result = End::Unknown;
        }
        Cow::Owned(kept)
    }

    /// Returns the losses that a power failure of all hosts would cause. If `instead` is given, it contains the number
    /// of a host, and a disk that takes the place of that host's disk. Data that is currently unreadable counts as
    /// lost, because a node may overwrite such data at any time.
    pub fn lost(&self, world: &World, instead: Option<(usize, &SimDisk)>) -> Losses {
        let remains = world.hosts().iter().enumerate().filter_map(|(number, host)| {
            let disk = instead.filter(|(other, _)| *other == number).map_or(&host.disk, |(_, disk)| disk);
            Some((number, host.remains_of(disk.without_unreadable())?))
        });
        let mut remains: Vec<(usize, Remains)> = remains.collect();
        let mut hinted: BTreeMap<Bytes, Vec<Clock>> = BTreeMap::new();
        for (_, key, clock) in remains.iter_mut().flat_map(|(_, remains)| remains.hints()) {
            hinted.entry(key).or_default().push(clock);
        }
        let mut lost = Losses::default();
        let placement = newest_placement(world);
        for (key, Told { writes, seen }) in self.told(world) {
            // A node that is no longer a replica of the key may still have the key's data, but no request uses this
            // data.
            let is_used = |number: usize| {
                let node = NodeId(number as u64 + 1);
                placement.is_none_or(|placement| placement.owns(node, slot_of(key)))
            };
            let used = remains.iter_mut().filter(|(number, _)| is_used(*number));
            let copies: Vec<_> = used.filter_map(|(_, remains)| remains.load(key)).collect();
            let hints = hinted.get(key).map_or(&[][..], Vec::as_slice);
            for (dot, durable) in writes {
                if copies.iter().any(|copy| copy.clock().covers(dot)) {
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
            copies.iter().for_each(|copy| known.join(copy.clock()));
            lost.forgotten.extend((!known.descends(&seen)).then(|| key.clone()));
        }
        lost
    }

    /// Collects what clients have learned about each key from responses, or will learn from responses that are on their
    /// way.
    fn told<'a>(&self, world: &'a World) -> BTreeMap<&'a Bytes, Told> {
        let (history, cluster) = (world.history(), world.scenario().nodes[0].cluster);
        let mut told: BTreeMap<&Bytes, Told> = BTreeMap::new();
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

/// Returns the placement under the newest layouts that any running node knows of.
pub fn newest_placement(world: &World) -> Option<&Placement> {
    let placements = world.hosts().iter().filter_map(|host| host.node.as_ref()?.placement());
    placements.max_by_key(|placement| {
        let oldest = placement.history().layouts().first().map(|layout| layout.version);
        (placement.layout().version, oldest)
    })
}

/// What clients have learned about a key from responses.
#[derive(Default)]
struct Told {
    /// The acknowledged writes, each with the number of replicas that had the write on disk.
    writes: Vec<(Dot, u8)>,
    /// The merged clocks of the contexts in the responses to reads.
    seen: Clock,
}

/// Returns whether the cluster might not recover if `disk` replaced the disk of the host with index `harmed`. There are
/// two possible reasons. If no node knows the layout, no node can serve requests. If the disk contains a layout that is
/// no longer in force, and a majority of its members do not know of a newer layout, these members would accept writes
/// as a second cluster.
pub fn loses_layout(world: &World, harmed: usize, disk: &SimDisk) -> bool {
    let version = |number: usize| {
        let host = &world.hosts()[number];
        let in_force = host.node.as_ref().and_then(|node| Some(node.placement()?.layout().version));
        in_force.or_else(|| Some(host.after_power_loss()?.layout()?.version))
    };
    let known: Vec<Option<u32>> = (0..world.hosts().len()).map(version).collect();
    let newest = known.iter().copied().max().flatten();
    let left = world.hosts()[harmed].remains_of(disk.clone()).and_then(|mut remains| remains.layout());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;

    #[test]
    fn a_loss_excuses_later_operations_and_a_lost_hint_excuses_only_its_key() {
        let mut sample = Sample::default();
        let read = sample.read().clone();
        let harmed = |at: u64, forgets: bool, key: &str| {
            let mut ghost = Ghost::default();
            let losses = Losses { forgotten: Vec::from([Bytes::from(key)]), ..Losses::default() };
            ghost.note(Harm { at: Instant(at), node: 0, forgets }, losses);
            ghost
        };
        let end = read.end.expect("the read has ended").0;
        assert!(!Ghost::default().excuses(&read));
        assert!(harmed(end, false, "k").excuses(&read) && harmed(end, true, "other").excuses(&read));
        assert!(!harmed(end, false, "other").excuses(&read));
        assert!(!harmed(end + 1, true, "k").excuses(&read));
    }
}
