//! [`Inspect`]: the interface through which the judge, the operator and the reports read a running node. The world
//! cannot use it.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::invariant::Broken;
use crate::base::limits::SLOTS;
use crate::base::time::{Now, WallTime};
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;
use crate::member::gossip::{Join, SweepProgress};
use crate::node::Node;
use crate::node::cluster::plan::Orders;
use crate::node::errand::Errand;
use crate::node::outlook::Outlook;
use crate::node::replica::hint_store;
use crate::node::request::Rejection;
use crate::node::timer::Timer;
use crate::node::wire::Sender;
use crate::repair::merkle::LEAVES;
use crate::ring::placement::Placement;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::face::Core;
use crate::storage::{OnDamage, Position, ReadError};

impl Inspect for Core {
    fn node(&self) -> &Node {
        &self.0
    }
}

/// Read-only access to a node.
pub trait Inspect {
    fn node(&self) -> &Node;

    /// Returns the invariant that the node violates, if any.
    fn violated(&self) -> Option<Broken> {
        self.node().look().invariants().err()
    }

    fn id(&self) -> NodeId {
        self.node().sender().node
    }

    /// Returns the sender information that the node includes in its frames.
    fn sender(&self) -> Sender {
        self.node().sender()
    }

    /// Returns the current placement, or `None` while the cluster is forming.
    fn placement(&self) -> Option<&Placement> {
        self.node().look().placement()
    }

    /// Returns a key's replicas, in layout order. The slice is empty while the cluster is forming.
    fn replicas(&self, key: &[u8]) -> &[NodeId] {
        self.node().look().replicas(key)
    }

    /// Returns a slot's replicas, in layout order. The slice is empty while the cluster is forming.
    fn replicas_of(&self, slot: Slot) -> &[NodeId] {
        self.node().look().replicas_of(slot)
    }

    /// Returns the slots for which this node holds data.
    fn slots(&self) -> impl Iterator<Item = Slot> {
        self.node().look().slots()
    }

    /// Returns the leaves of a slot's Merkle tree.
    fn tree(&self, slot: Slot) -> [u64; LEAVES] {
        self.node().look().tree(slot)
    }

    /// Returns the number of hints that this node stores for other nodes.
    fn hints(&self) -> u64 {
        self.node().look().hints()
    }

    /// Returns whether this node may still have writes to hand over to the cluster it has joined.
    fn hands_over(&self) -> bool {
        self.node().look().hands_over()
    }

    /// Returns whether this node holds a hint for a key.
    fn keeps_hint(&self, key: &[u8]) -> bool {
        self.node().look().keeps_hint(key)
    }

    fn hint_targets(&self, key: &[u8]) -> Vec<NodeId> {
        self.node().look().hint_targets(key)
    }

    /// Returns whether this node believes that its latest data for a key is durable.
    fn is_durable(&self, key: &[u8]) -> bool {
        self.node().look().is_durable(key)
    }

    fn next_op(&self) -> OpId {
        self.node().look().next_op()
    }

    fn sweep(&self) -> SweepProgress {
        self.node().look().sweep()
    }

    /// Returns whether this node has moved, and is making sure that no other process has its identity.
    fn seeks_duplicates(&self) -> bool {
        self.node().look().duplicates().is_asking()
    }

    fn is_full(&self) -> bool {
        self.node().look().is_full()
    }

    fn repeats(&self) -> Vec<(Bytes, RegisterBallot)> {
        self.node().look().repeats()
    }

    fn errand(&self, op: OpId) -> Option<Errand> {
        self.node().look().errand(op)
    }

    /// Returns whether this node considers `other` neither suspect nor down.
    fn is_usable(&self, other: NodeId) -> bool {
        self.node().look().is_usable(other)
    }

    /// Returns whether this node expects an answer from `other`.
    fn relies_on(&self, other: NodeId) -> bool {
        other == self.id() || self.is_usable(other) && !self.node().look().is_in_doubt(other)
    }

    /// Returns whether this node has ever heard of `other`.
    fn knows(&self, other: NodeId) -> bool {
        self.node().look().knows(other)
    }

    /// Returns whether this node knows of any node that keeps hints.
    fn knows_keepers(&self) -> bool {
        !self.node().look().keepers().is_empty()
    }

    /// Returns whether this node believes that `keeper` responds in time and has needed hints for `target`.
    fn expects_hints(&self, keeper: NodeId, target: NodeId) -> bool {
        let look = self.node().look();
        look.keepers().keeps(keeper, target) && !look.is_in_doubt(keeper) && !look.was_congested(keeper)
    }

    /// Returns the random number that identifies this node's disk.
    fn birth(&self) -> u64 {
        self.node().look().birth()
    }

    /// Returns the members that this node considers down.
    fn down(&self) -> impl Iterator<Item = NodeId> {
        self.node().look().down()
    }

    /// Returns whether this node is still rebuilding a lost disk.
    fn is_rebuilding(&self) -> bool {
        !self.node().look().is_complete()
    }

    /// Returns whether a layout in force lists this node with a disk other than its current one.
    fn has_unlisted_disk(&self) -> bool {
        let mut layouts = self.placement().into_iter().flat_map(|placement| placement.history().layouts());
        let birth = self.birth();
        layouts.any(|layout| layout.member(self.id()).is_some_and(|member| member.birth != birth))
    }

    /// Returns whether this node is still computing its Merkle trees.
    fn is_counting(&self) -> bool {
        self.node().look().is_counting()
    }

    /// Returns how much of the data for the newest layout this node has fetched, as a percentage.
    fn fetched_percent(&self) -> u8 {
        self.node().look().fetched_percent()
    }

    /// Returns the orders that roll back the layout change in progress, if there is one.
    fn abort(&self) -> Option<Orders> {
        self.node().look().abort()
    }

    /// If too few members remain to agree on a layout, returns orders that exclude the missing members.
    fn force(&self) -> Option<Orders> {
        let gone = self.node().look().missing_majority();
        (!gone.is_empty()).then(|| Orders { gone, ..Orders::default() })
    }

    fn may_force(&self) -> bool {
        self.node().look().may_force()
    }

    /// Returns whether no further layout can take effect until the change in progress has ended.
    fn is_at_layout_limit(&self) -> bool {
        self.node().look().has_no_room() || self.node().look().has_too_many_replicas()
    }

    fn awaited_leavers(&self) -> Vec<NodeId> {
        self.node().look().awaited_leavers()
    }

    /// Returns whether this node's newest layout lists the node.
    fn is_member(&self) -> bool {
        self.placement().is_some_and(|placement| placement.layout().member(self.id()).is_some())
    }

    /// Returns whether the members should admit this node without an order.
    fn awaits_admission(&self) -> bool {
        let look = self.node().look();
        !self.is_member() && !look.has_left() && look.config().join == Join::Auto
    }

    /// Returns whether this node has left the cluster and still has its data.
    fn has_old_data(&self) -> bool {
        let members = self.node().look().status().members;
        members.iter().any(|member| member.node == self.id() && member.standing.has_old_data)
    }

    /// Returns whether this node could carry out all of `orders` in its next proposal.
    fn accepts(&self, orders: &Orders) -> bool {
        let Some(Ok(next)) = self.node().look().after_orders(orders) else { return false };
        self.is_member() && self.force().is_none() && orders.unmet(&next).is_none()
    }

    /// Returns the time by which this node judges expiry when its machine's clocks show `now`.
    fn wall(&self, now: Now) -> WallTime {
        self.node().look().clocks().corrected(now).wall
    }

    /// Returns this node's floor: every replica is known to have all writes from every series below the floor.
    fn floor(&self) -> u32 {
        self.node().look().floor()
    }

    /// Returns the floor that applies to a key.
    fn floor_of(&self, key: &[u8]) -> u32 {
        self.node().look().floor_of(key)
    }

    /// Returns the series to which this node assigns its writes.
    fn series(&self) -> u32 {
        self.node().look().series()
    }

    /// Returns the number of tables with unrepaired damage.
    fn damaged_tables(&self) -> u64 {
        self.node().look().damaged_tables()
    }

    /// Returns the total size of the tables, in bytes.
    fn table_bytes(&self) -> u64 {
        self.node().look().storage().levels.iter().map(|level| level.bytes).sum()
    }

    /// Returns the last log position that this node believes to be durable.
    fn durable(&self) -> Position {
        self.node().look().durable()
    }

    /// Returns the last log position that this node has written.
    fn appended(&self) -> Position {
        self.node().look().appended()
    }

    /// Returns the timer that expires next.
    fn next_timer(&self) -> Option<Timer> {
        self.node().look().next_timer()
    }

    /// Describes how this node sees the cluster and what the node is waiting for.
    fn outlook(&self) -> Outlook {
        self.node().look().outlook()
    }

    /// Returns a reader for this node's data. `disk` must be the node's own disk.
    fn reader(&self, disk: &SimDisk) -> Reader {
        Reader { node: self.node().clone(), disk: disk.clone() }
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

    /// Returns the node's hint for `target` and `key`, which is empty if there is none.
    pub fn hint(&mut self, target: NodeId, key: &[u8]) -> Result<Siblings, Rejection> {
        hint_store::load_all(self.node.store(), key, &[target], &mut self.disk)
            .map_err(|_| Rejection::Damaged)
    }

    /// Returns whether the node considers its Merkle trees exact even though they differ from its data.
    pub fn has_wrong_trees(&mut self) -> bool {
        let store = self.node.store();
        let Some(trees) = store.exact_forest().cloned() else { return false };
        store.recount((Slot(0), Slot(SLOTS - 1)), usize::MAX, &mut self.disk).is_ok()
            && store.exact_forest().is_some_and(|counted| *counted != trees)
    }

    /// Calls `each` with the engine key and the value of every entry, in key order.
    pub fn visit(&mut self, mut each: impl FnMut(&[u8], &[u8])) -> Result<(), ReadError> {
        self.node.store().scan_with(OnDamage::Fail, &[], &[u8::MAX], &mut self.disk, |key, value| {
            each(key, value);
            true
        })
    }

    /// Returns the number of hints in the store, including those unknown to the node.
    pub fn hints(&mut self) -> u64 {
        hint_store::count(self.node.store(), &mut self.disk) as u64
    }
}
