//! [`StableStorage`]: what each host's disk would still contain if the power failed now.
//!
//! Opening a store to inspect a disk is slow, so the judge tails the synced part of each node's log instead, reading
//! each byte only once. The result does not depend on what the node believes to be durable. When a node starts, it
//! moves the contents of the old log into tables, so the judge must read that data from the disk. The judge reads all
//! hints immediately, but it reads a key's data on demand, and only if the key has not been logged since the node
//! started.

use core::hash::{Hash, Hasher};
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::map::Map;
use crate::base::sorted::SortedMap;
use crate::causal::ballot::RegisterBallot;
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::{self, DurableLog, Logged, Remains};
use crate::sim::world::host::Host;
use crate::sim::world::host::host_of;
use crate::storage::Position;

/// For each host, the clocks of the keys and hints on its disk.
#[derive(Clone, Debug, Default)]
pub struct StableStorage {
    /// Clones share this list until one of them modifies it.
    disks: Arc<Vec<StableDisk>>,
    /// The durable position of each node after its last completed step.
    pub durable: Vec<Position>,
}

/// Contributes nothing to the hash, because this state is derived entirely from the world's disks.
impl Hash for StableStorage {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[derive(Clone, Debug, Default)]
struct StableDisk {
    log: Option<DurableLog>,
    /// The last log position on the disk when the node started.
    recovered: Position,
    /// The clocks of the keys that were logged since the node started.
    logged: Map<Bytes, Clock>,
    /// The clocks that [`StableStorage::read`] has read. A flush can put them ahead of the log.
    read: Map<Bytes, Clock>,
    /// The last clocks of the keys that the node has removed under its present layouts.
    removed: Map<Bytes, Clock>,
    /// The end of the log when the node adopted these layouts.
    adopted: Position,
    hints: SortedMap<(NodeId, Bytes), HintState>,
    /// The promises for registers that were logged since the node started.
    promises: Map<Bytes, RegisterBallot>,
}

/// One state of a hint on a disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StableHint {
    pub target: NodeId,
    pub key: Bytes,
    state: HintState,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct HintState {
    clock: Clock,
    /// Zero if the hint was read from the disk.
    position: Position,
    is_lasting: bool,
}

impl StableHint {
    pub fn clock(&self) -> &Clock {
        &self.state.clock
    }

    pub fn is_lasting(&self) -> bool {
        self.state.is_lasting
    }
}

/// A write that may have set a key's clock back: either the new clock does not cover the previous one, or the key had
/// been removed.
#[derive(Clone, Debug)]
pub struct Setback {
    pub key: Bytes,
    pub before: Clock,
    pub after: Clock,
    /// Whether the node had removed the key in between.
    pub was_removed: bool,
}

/// A hint that a node has durably deleted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DeletedHint {
    /// The position of the deletion in the node's log.
    pub position: Position,
    pub target: NodeId,
    pub key: Bytes,
    pub clock: Clock,
}

/// Returns the host that holds a node's disk. A fault may have swapped the disks of nodes that are down.
pub fn disk_of(number: usize, hosts: &[Host]) -> usize {
    let has = |other: &usize| {
        !hosts[*other].is_up() && remains::owner(&hosts[*other]).and_then(host_of) == Some(number)
    };
    let elsewhere = if hosts[number].is_up() { None } else { (0..hosts.len()).find(has) };
    elsewhere.unwrap_or(number)
}

impl StableStorage {
    pub fn new(hosts: usize) -> StableStorage {
        let disks = Arc::new(std::vec![StableDisk::default(); hosts]);
        StableStorage { disks, durable: std::vec![Position::default(); hosts] }
    }

    /// Discards all state and stops tracking the disks.
    pub fn stop(&mut self) {
        self.disks = Arc::default();
    }

    pub fn is_stopped(&self) -> bool {
        self.disks.is_empty()
    }

    /// Discards the cached state of a disk, reads its hints, and starts tailing its log.
    pub fn start(&mut self, number: usize, host: &Host) {
        let mut remains = remains::after_power_loss(host);
        let recovered = remains.as_ref().map_or_default(Remains::appended);
        let hints = remains.as_mut().map_or_default(Remains::hints);
        let hints = hints
            .into_iter()
            .map(|(target, key, clock)| {
                let is_lasting = remains.as_mut().is_some_and(|it| it.is_lasting(target, &key));
                ((target, key), HintState { clock, position: Position::default(), is_lasting })
            })
            .collect();
        let mut log = DurableLog::begin(&host.disk);
        log.iter_mut().for_each(|log| log.read(&host.disk, |_| ()));
        let disk = &mut Arc::make_mut(&mut self.disks)[number];
        *disk = StableDisk { log, recovered, hints, adopted: disk.adopted, ..StableDisk::default() };
    }

    /// Discards the cached state of a node's disk and rereads the disk, even if it has moved to another host.
    pub fn read_again(&mut self, number: usize, hosts: &[Host]) {
        self.start(number, &hosts[disk_of(number, hosts)]);
    }

    /// Rereads the disk if some durable writes did not appear in the log. Such writes exist because flushing a memtable
    /// also makes its writes durable, and the log may then be deleted without ever having been synced.
    pub fn catch_up(&mut self, number: usize, hosts: &[Host]) {
        let has_gap = self.disks[number].log.as_ref().is_some_and(DurableLog::has_gap);
        let node = hosts[number].node.as_ref();
        if has_gap || node.is_some_and(|node| node.durable() > self.appended(number)) {
            self.read_again(number, hosts);
        }
    }

    /// Reads the writes that have become durable since the last call. Returns the hints that those writes deleted, and
    /// the clocks that they may have set back.
    pub fn follow(&mut self, number: usize, host: &Host) -> (Vec<DeletedHint>, Vec<Setback>) {
        let (mut deleted, mut setbacks) = (Vec::new(), Vec::new());
        let StableDisk { log, logged, read, removed, adopted, hints, promises, .. } =
            &mut Arc::make_mut(&mut self.disks)[number];
        let Some(log) = log else { return (deleted, setbacks) };
        log.read(&host.disk, |entry| match entry {
            Logged::Data { key, clock: Some(after), .. } => {
                let known = logged.get_mut(key);
                let before = match &known {
                    Some(known) => (!after.descends(known)).then(|| ((**known).clone(), false)),
                    None => removed.remove(key).map(|last| (last, true)),
                };
                setbacks.extend(before.map(|(before, was_removed)| Setback {
                    key: Bytes::new(key),
                    before,
                    after: after.clone(),
                    was_removed,
                }));
                match known {
                    Some(known) => *known = after,
                    None => drop(logged.insert(Bytes::new(key), after)),
                }
            }
            // The node has removed a tombstone. The key's clock will be reread from the disk if needed.
            Logged::Data { position, key, clock: None } => {
                read.remove(key);
                if let Some(last) = logged.remove(key).filter(|_| position > *adopted) {
                    removed.insert(Bytes::new(key), last);
                }
            }
            Logged::Hint { position, target, key, clock: Some(clock), is_lasting } => {
                hints.insert((target, Bytes::new(key)), HintState { clock, position, is_lasting });
            }
            Logged::Hint { position, target, key, clock: None, .. } => {
                let hint = hints.remove_entry(&(target, Bytes::new(key)));
                deleted.extend(hint.map(|((target, key), HintState { clock, .. })| DeletedHint {
                    position,
                    target,
                    key,
                    clock,
                }));
            }
            Logged::Promise { key, least: Some(least) } => drop(promises.insert(Bytes::new(key), least)),
            Logged::Promise { key, least: None } => drop(promises.remove(key)),
        });
        (deleted, setbacks)
    }

    /// Forgets which keys a node has removed up to `appended`. A slot that moves away and back may bring them along.
    pub fn forget_removals(&mut self, number: usize, appended: Position) {
        if let Some(disk) = Arc::make_mut(&mut self.disks).get_mut(number) {
            (disk.removed, disk.adopted) = (Map::default(), appended);
        }
    }

    /// Returns the promise for a register on a disk, or `None` if none has been logged since the node started.
    pub fn promised(&self, number: usize, key: &Bytes) -> Option<RegisterBallot> {
        self.disks[number].promises.get(key).copied()
    }

    pub fn each_hint(&self, number: usize) -> impl Iterator<Item = StableHint> {
        let hints = self.disks[number].hints.iter();
        hints.map(|((target, key), state)| StableHint {
            target: *target,
            key: key.clone(),
            state: state.clone(),
        })
    }

    /// Returns the first hint on a disk that is not `skipped`, given its target and whether it is lasting.
    pub fn first_hint_unless(
        &self,
        number: usize,
        skipped: impl Fn(NodeId, bool) -> bool,
    ) -> Option<StableHint> {
        let ((target, key), state) =
            self.disks[number].hints.iter().find(|((target, _), hint)| !skipped(*target, hint.is_lasting))?;
        Some(StableHint { target: *target, key: key.clone(), state: state.clone() })
    }

    /// Returns whether a hint has been neither deleted nor written again.
    pub fn has_unchanged(&self, number: usize, hint: &StableHint) -> bool {
        self.disks[number].hints.get(&(hint.target, hint.key.clone())) == Some(&hint.state)
    }

    /// Returns a key's clock on a disk, or `None` if the key has been neither logged nor read since the node started.
    pub fn clock(&self, number: usize, key: &Bytes) -> Option<&Clock> {
        let StableDisk { logged, read, .. } = &self.disks[number];
        logged.get(key).or_else(|| read.get(key))
    }

    /// Returns the same clock as [`StableStorage::clock`], but reads the node's disk if necessary.
    pub fn read(&mut self, number: usize, hosts: &[Host], key: &Bytes) -> &Clock {
        self.catch_up(number, hosts);
        let StableDisk { logged, read, .. } = &mut Arc::make_mut(&mut self.disks)[number];
        if let Some(clock) = logged.get(key) {
            return clock;
        }
        read.get_or_insert_with(key.clone(), || {
            let remains = remains::after_power_loss(&hosts[disk_of(number, hosts)]);
            let held = remains.and_then(|mut remains| remains.load(key));
            held.map_or_default(|held| held.clock().clone())
        })
    }

    /// Discards the cached clock of a key. Table repair and ingestion change keys without using the log.
    pub fn forget(&mut self, number: usize, key: &Bytes) {
        let StableDisk { logged, read, .. } = &mut Arc::make_mut(&mut self.disks)[number];
        logged.remove(key);
        read.remove(key);
    }

    /// Returns whether disk `number` holds the write `dot` in a hint for one of `targets`.
    pub fn has_hint(&self, number: usize, targets: &[NodeId], key: &Bytes, dot: Dot) -> bool {
        let hints = &self.disks[number].hints;
        let mut kept = targets.iter().filter_map(|target| hints.get(&(*target, key.clone())));
        !hints.is_empty() && kept.any(|hint| hint.clock.covers(dot))
    }

    /// Returns whether any disk holds the write `dot` in a hint. The hint's target may be a former replica, in
    /// which case the keeper delivers it to the current ones.
    pub fn is_hinted(&self, key: &Bytes, dot: Dot) -> bool {
        let mut hints = self.disks.iter().flat_map(|disk| disk.hints.iter());
        hints.any(|((_, hinted), state)| hinted == key && state.clock.covers(dot))
    }

    /// Finds the first host with a hint on its disk. Returns the host's index and the hint's target, key and clock.
    #[cfg(test)]
    pub(crate) fn first_hint(&self) -> Option<(usize, NodeId, Bytes, Clock)> {
        self.disks.iter().enumerate().find_map(|(number, disk)| {
            let ((target, key), HintState { clock, .. }) = disk.hints.first_key_value()?;
            Some((number, *target, key.clone(), clock.clone()))
        })
    }

    /// Returns the last log position on a disk.
    pub fn appended(&self, number: usize) -> Position {
        let StableDisk { log, recovered, .. } = &self.disks[number];
        log.as_ref().map_or(*recovered, |log| log.last().max(*recovered))
    }

    /// Returns the number of hints on a disk.
    pub fn hints(&self, number: usize) -> usize {
        self.disks[number].hints.len()
    }
}
