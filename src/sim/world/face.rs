//! The only file in the simulator that refers to the concrete types of a node and its store.
//!
//! The world drives a node through [`Core::open`], [`Core::step`], [`Core::next_wake`] and [`Core::close`]. The other
//! methods are read-only. Judges and reports call them to compare each node's view with the actual state. The world
//! calls a few to label frames, to record observations for the judge, and to act as an operator.

use std::vec::Vec;

use super::disk::SimDisk;
use super::disk::durable::Durable;
use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::invariant::Broken;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::siblings::{Siblings, SiblingsRef};
use crate::node::Node;
use crate::node::cluster::notes;
use crate::node::cluster::plan::Orders;
use crate::node::config::Config;
use crate::node::identity;
use crate::node::input::{Env, Input};
use crate::node::open::OpenError;
use crate::node::outlook::Outlook;
use crate::node::replica::store::Store;
use crate::node::replica::{hint_store, keyspace};
use crate::node::request::Rejection;
use crate::node::timer::Timer;
use crate::node::wire::Sender;
use crate::repair::merkle::LEAVES;
use crate::ring::layout::Layout;
use crate::ring::placement::Placement;
use crate::storage::{self, Engine, LogTail, Position};

/// A node that runs on a simulated host.
#[derive(Clone, Debug, Hash)]
pub struct Core(Node);

impl Core {
    pub fn open(config: Config, seed: u64, env: &mut Env) -> Result<Core, OpenError> {
        Node::open(config, seed, env).map(Core)
    }

    pub fn step(&mut self, input: Input, env: &mut Env) {
        self.0.step(input, env);
    }

    /// Returns the node's next deadline, as a reading of its own monotonic clock.
    pub fn next_wake(&self) -> Option<Instant> {
        self.0.next_wake()
    }

    /// Shuts down the node, as the real runtime does before the process exits.
    pub fn close(&mut self, env: &mut Env) {
        self.0.close(env);
    }
}

/// Read-only methods.
impl Core {
    /// Returns the invariant that the node violates, if any.
    pub fn violated(&self) -> Option<Broken> {
        self.0.look().invariants().err()
    }

    pub fn id(&self) -> NodeId {
        self.0.sender().node
    }

    /// Returns the sender information that the node includes in its frames.
    pub fn sender(&self) -> Sender {
        self.0.sender()
    }

    /// Returns the current placement, or `None` while the cluster is forming.
    pub fn placement(&self) -> Option<&Placement> {
        self.0.look().placement()
    }

    /// Returns a key's replicas, in ring order. The slice is empty while the cluster is forming.
    pub fn replicas(&self, key: &[u8]) -> &[NodeId] {
        self.0.look().replicas(key)
    }

    /// Returns a slot's replicas, in ring order. The slice is empty while the cluster is forming.
    pub fn replicas_of(&self, slot: Slot) -> &[NodeId] {
        self.0.look().replicas_of(slot)
    }

    /// Returns the slots for which this node holds data.
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.0.look().slots()
    }

    /// Returns the leaves of a slot's Merkle tree.
    pub fn tree(&self, slot: Slot) -> [u64; LEAVES] {
        self.0.look().tree(slot)
    }

    /// Returns the number of hints that this node stores for other nodes.
    pub fn hints(&self) -> u64 {
        self.0.look().hints()
    }

    /// Returns whether this node may still have writes to hand over to the cluster it has joined.
    pub fn hands_over(&self) -> bool {
        self.0.look().hands_over()
    }

    /// Returns whether this node holds a hint for a key.
    pub fn keeps_hint(&self, key: &[u8]) -> bool {
        self.0.look().keeps_hint(key)
    }

    /// Returns whether this node believes that its latest data for a key is durable.
    pub fn is_durable(&self, key: &[u8]) -> bool {
        self.0.look().is_durable(key)
    }

    /// Returns whether this node has ever heard of `other`.
    pub fn knows(&self, other: NodeId) -> bool {
        self.0.look().knows(other)
    }

    /// Returns the members that this node considers down.
    pub fn down(&self) -> impl Iterator<Item = NodeId> {
        self.0.look().down()
    }

    /// Returns whether this node is still rebuilding a lost disk.
    pub fn is_rebuilding(&self) -> bool {
        !self.0.look().is_complete()
    }

    /// Returns whether a layout in force lists this node with a disk other than its current one.
    pub fn has_unlisted_disk(&self) -> bool {
        let mut layouts = self.placement().into_iter().flat_map(|placement| placement.history().layouts());
        let birth = self.0.look().birth();
        layouts.any(|layout| layout.member(self.id()).is_some_and(|member| member.birth != birth))
    }

    /// Returns whether this node is still computing its Merkle trees after a crash.
    pub fn is_counting(&self) -> bool {
        self.0.look().is_counting()
    }

    /// Returns the orders that roll back the layout change in progress, if there is one.
    pub fn abort(&self) -> Option<Orders> {
        self.0.look().abort()
    }

    /// Returns the orders to continue without the missing members, if too few members remain to agree on a layout.
    pub fn force(&self) -> Option<Orders> {
        let gone = self.0.look().missing_majority();
        (!gone.is_empty()).then(|| Orders { gone, ..Orders::default() })
    }

    /// Returns this node's floor: every replica is known to have all writes in the series below the floor.
    pub fn floor(&self) -> u32 {
        self.0.look().floor()
    }

    /// Returns the number of tables with unrepaired damage.
    pub fn damaged_tables(&self) -> u64 {
        self.0.look().damaged_tables()
    }

    /// Returns the last log position that this node believes to be durable.
    pub fn durable(&self) -> Position {
        self.0.look().durable()
    }

    /// Returns the last log position that this node has written.
    pub fn appended(&self) -> Position {
        self.0.look().appended()
    }

    /// Returns the timer that expires next.
    pub fn next_timer(&self) -> Option<Timer> {
        self.0.look().next_timer()
    }

    /// Returns this node's view of the cluster and what the node is waiting for.
    pub fn outlook(&self) -> Outlook {
        self.0.look().outlook()
    }

    /// Returns a reader for this node's data. `disk` must be the node's own disk.
    pub fn reader(&self, disk: &SimDisk) -> Reader {
        Reader { node: self.0.clone(), disk: disk.clone() }
    }
}

/// A reader for one node's data. Reading would modify the node's caches, so the reader uses copies of the node and its
/// disk.
#[derive(Clone, Debug)]
pub struct Reader {
    node: Node,
    disk: SimDisk,
}

impl Reader {
    pub fn read(&mut self, key: &[u8]) -> Result<Siblings, Rejection> {
        self.node.store().load(key, &mut self.disk).map_err(|_| Rejection::Damaged)
    }

    /// Returns the number of hints in the store, including those unknown to the node.
    pub fn hints(&mut self) -> u64 {
        hint_store::count(self.node.store(), &mut self.disk) as u64
    }
}

/// Returns the node that owns a disk, according to the identity stored on the disk.
pub fn owner(mut disk: SimDisk) -> Option<NodeId> {
    identity::read(&mut disk).ok().flatten().map(|identity| identity.node)
}

/// The store on a disk, opened without its node.
#[derive(Clone, Debug)]
pub struct Remains {
    store: Store,
    disk: SimDisk,
}

impl Remains {
    /// Opens the store on `disk`. Returns `None` if the disk contains no store that can be opened.
    pub fn open(config: storage::Config, mut disk: SimDisk) -> Option<Remains> {
        let store = Store::look(config, &mut disk).ok()?;
        Some(Remains { store, disk })
    }

    /// Returns whether the store on this disk was closed cleanly. If so, the node has nothing to repair when it next
    /// starts.
    pub fn is_closed(config: storage::Config, mut disk: SimDisk) -> bool {
        Engine::open(config, &mut disk).is_ok_and(|(_, recovery)| recovery.clean)
    }

    /// Returns the last log position on the disk.
    pub fn appended(&self) -> Position {
        self.store.appended()
    }

    /// Returns the floor stored on disk. When it next starts, the node applies this floor to all its complete slots.
    pub fn floor(&self) -> u32 {
        self.store.floor_series()
    }

    /// Returns the newest layout stored on disk, if any.
    pub fn layout(&mut self) -> Option<Layout> {
        notes::layout(&mut self.disk)
    }

    /// Returns the siblings stored for a key, or `None` if the stored data is damaged.
    pub fn load(&mut self, key: &[u8]) -> Option<Siblings> {
        self.store.load(key, &mut self.disk).ok()
    }

    /// Returns the result of merging all readable hints for `key` that are addressed to any of `targets`.
    pub fn load_hints(&mut self, key: &[u8], targets: &[NodeId]) -> Siblings {
        hint_store::load_readable(&mut self.store, key, targets, &mut self.disk)
    }

    /// Returns the target, key and clock of each hint.
    pub fn hints(&mut self) -> Vec<(NodeId, Bytes, Clock)> {
        let mut hints = Vec::new();
        let scanned = hint_store::each(&mut self.store, &mut self.disk, |target, key, clock| {
            hints.push((target, Bytes::new(key), clock.unwrap_or_default()));
        });
        scanned.map(|()| hints).unwrap_or_default()
    }
}

/// A reader that tails the durable part of a node's log without querying the node.
#[derive(Clone, Debug, Hash)]
pub struct DurableLog(LogTail);

/// A write that a node has logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logged<'a> {
    pub position: Position,
    pub key: &'a [u8],
    /// The target of the hint that was written or deleted, or `None` for a write to the node's own data.
    pub hint_for: Option<NodeId>,
    /// The clock of the stored siblings, or `None` if the key or the hint was deleted.
    pub clock: Option<Clock>,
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
                let clock =
                    |value| keyspace::decode_value(value).map(|held: SiblingsRef| held.clock().clone());
                let clock = value.map(|value| clock(value).unwrap_or_default());
                each(Logged { position, key, hint_for: None, clock });
            } else if let Some((target, key)) = keyspace::parse_hint_key(engine_key) {
                let clock = value.map(|value| hint_store::clock(value).unwrap_or_default());
                each(Logged { position, key, hint_for: Some(target), clock });
            }
        });
    }
}
