//! [`Remains`]: lets the judge read a node's disk without querying the node.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time::Instant;
use crate::causal::ballot::RegisterBallot;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::node::cluster::notes::{self, Notes};
use crate::node::cluster::testimony::Mark;
use crate::node::cluster::witness;
use crate::node::identity;
use crate::node::repair::leavers::Leavers;
use crate::node::replica::store::Store;
use crate::node::replica::{hint_store, keyspace, promises};
use crate::quorum::register::Promise;
use crate::ring::layout::Layout;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::disk::durable::Durable;
use crate::sim::world::host::Host;
use crate::storage::{self, Engine, LogTail, Position};

/// Returns the store that would remain on the host's disk if the power failed now, or `None` if that store could not be
/// opened.
pub fn after_power_loss(host: &Host) -> Option<Remains> {
    of_disk(host, host.disk.clone())
}

/// Returns the store that would remain on `disk` if the host lost power.
pub fn of_disk(host: &Host, disk: SimDisk) -> Option<Remains> {
    Remains::open(config(host), host.without_power(disk))
}

/// Returns the store that would remain on `disk` if only the process died, leaving unsynced data intact.
pub fn after_kill(host: &Host, mut disk: SimDisk) -> Option<Remains> {
    disk.end_faults();
    disk.fail_after(None);
    Remains::open(config(host), disk)
}

/// Returns the node that owns the host's disk, according to the identity stored on the disk.
pub fn owner(host: &Host) -> Option<NodeId> {
    identity::read(&mut host.without_power(host.disk.clone())).ok().flatten().map(|identity| identity.node)
}

/// Returns the layouts and the vote that would remain on the host's disk if the power failed now.
pub fn notes(host: &Host) -> Option<Notes> {
    Notes::read(&mut host.without_power(host.disk.clone())).ok()
}

/// Returns whether a fault has changed data on the host's disk that its node has not repaired yet.
pub fn is_damaged(host: &Host) -> bool {
    let has_suspects = || host.node.as_ref().is_none_or(|node| node.damaged_tables() > 0);
    host.harmed && (host.disk.is_damaged() || host.disk.is_mixed || has_suspects())
}

/// Returns whether a power failure now would leave a cleanly closed store on the host's disk. If so, the node has
/// nothing to repair when it next starts.
pub fn is_closed(host: &Host) -> bool {
    let opened = Engine::open(config(host), &mut host.without_power(host.disk.clone()));
    opened.is_ok_and(|(_, recovery)| recovery.clean)
}

/// Returns a storage configuration that reserves no space, because the judge never writes to a store.
fn config(host: &Host) -> storage::Config {
    storage::Config { reserve_bytes: 0, ..host.config().storage.clone() }
}

/// The store on a disk, opened without its node.
#[derive(Clone, Debug)]
pub struct Remains {
    store: Store,
    disk: SimDisk,
}

impl Remains {
    /// Opens the store on `disk`. Returns `None` if the disk contains no store that can be opened.
    fn open(config: storage::Config, mut disk: SimDisk) -> Option<Remains> {
        // Recovery writes tables, and the judge must be able to read even a full disk.
        disk.set_capacity(None);
        let store = Store::look(config, &mut disk).ok()?;
        Some(Remains { store, disk })
    }

    /// Returns the number of damaged tables that the store kept when it was opened.
    pub fn damaged_tables(&self) -> usize {
        self.disk.damaged_tables()
    }

    /// Returns the last log position on the disk.
    pub fn appended(&self) -> Position {
        self.store.appended()
    }

    /// Returns the floor stored on disk.
    pub fn floor(&self) -> u32 {
        self.store.floor_series()
    }

    /// Returns the former members whose hints the node would await after a restart.
    pub fn leavers(&mut self) -> Vec<NodeId> {
        Leavers::open(&mut self.store, Instant::ZERO, &mut self.disk).with_hints().collect()
    }

    /// Returns the newest layout stored on disk, if any.
    pub fn layout(&mut self) -> Option<Layout> {
        notes::layout(&mut self.disk)
    }

    /// Returns the siblings stored for a key, or `None` if the stored data is damaged.
    pub fn load(&mut self, key: &[u8]) -> Option<Siblings> {
        self.store.load(key, &mut self.disk).ok()
    }

    /// Returns the lowest ballot that the node would accept for a register, or `None` if the stored data is damaged.
    pub fn promised(&mut self, key: &[u8]) -> Option<RegisterBallot> {
        let held = self.load(key)?;
        let promise = promises::load(key, &held, &mut self.store, &mut self.disk).ok()?;
        Some(promise.least.max(held.ballot().map_or_default(RegisterBallot::next)))
    }

    /// Returns how far the log of `node` was durable, as far as this disk remembers.
    pub fn mark(&mut self, node: NodeId) -> Option<Mark> {
        witness::stored_mark(node, &mut self.store, &mut self.disk)
    }

    /// Returns the result of merging all readable hints for `key` that are addressed to any of `targets`.
    pub fn load_hints(&mut self, key: &[u8], targets: &[NodeId]) -> Siblings {
        hint_store::load_readable(&mut self.store, key, targets, &mut self.disk)
    }

    /// Returns whether the node never drops its hint for `target` and `key`.
    pub fn is_lasting(&mut self, target: NodeId, key: &[u8]) -> bool {
        hint_store::is_lasting(&mut self.store, target, key, &mut self.disk)
    }

    /// Returns the target, key and clock of each hint.
    pub fn hints(&mut self) -> Vec<(NodeId, Bytes, Clock)> {
        let mut hints = Vec::new();
        let scanned = hint_store::each(&mut self.store, &mut self.disk, |target, key, clock| {
            hints.push((target, Bytes::new(key), clock.unwrap_or_default()));
        });
        scanned.map_or_default(|()| hints)
    }
}

/// A reader that tails the durable part of a node's log without querying the node.
#[derive(Clone, Debug, Hash)]
pub struct DurableLog(LogTail);

/// A write that a node has logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Logged<'a> {
    /// The clock of a key's new data, or `None` if the node has removed the key.
    Data { position: Position, key: &'a [u8], clock: Option<Clock> },
    /// The clock of a hint's new data, or `None` if the node has deleted the hint.
    Hint { position: Position, target: NodeId, key: &'a [u8], clock: Option<Clock>, is_lasting: bool },
    /// The lowest ballot that the node will consider for a register, or `None` if it has removed the record.
    Promise { key: &'a [u8], least: Option<RegisterBallot> },
}

impl DurableLog {
    /// Starts tailing the newest log of a node that has just started.
    pub fn begin(disk: &SimDisk) -> Option<DurableLog> {
        LogTail::begin(&mut disk.clone()).map(DurableLog)
    }

    /// Returns the last position read.
    pub fn last(&self) -> Position {
        self.0.last()
    }

    /// Returns whether a log was removed before it had been fully read.
    pub fn has_gap(&self) -> bool {
        self.0.has_gap()
    }

    /// Calls `each` for every write that has become durable since the last call.
    pub fn read(&mut self, disk: &SimDisk, mut each: impl FnMut(Logged)) {
        // An error means that the log is damaged, so nothing more can be read from it.
        let _ = self.0.read(&mut Durable::of(disk), |position, engine_key, value| {
            if let Some((_, key)) = keyspace::parse_data_key(engine_key) {
                let clock = value.map(|value| keyspace::decode_clock(value).unwrap_or_default());
                each(Logged::Data { position, key, clock });
            } else if let Some((target, key)) = keyspace::parse_hint_key(engine_key) {
                let clock = value.map(|value| hint_store::clock(value).unwrap_or_default());
                each(Logged::Hint {
                    position,
                    target,
                    key,
                    clock,
                    is_lasting: value.is_some_and(hint_store::lasts),
                });
            } else if let Some(key) = keyspace::parse_promise_key(engine_key) {
                let promise = value.and_then(|value| keyspace::decode_value::<Promise>(value).ok());
                each(Logged::Promise { key, least: promise.map(|promise| promise.least) });
            }
        });
    }
}
