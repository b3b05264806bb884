//! [`Look`]: read-only access to a node's state, for reports, checkers and operators.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::invariant::{Broken, holds};
use crate::base::time::{Duration, Instant, Now};
use crate::causal::ballot::RegisterBallot;
use crate::disk::FileName;
use crate::member::gossip::SweepProgress;
use crate::member::keepers::Keepers;
use crate::member::view::ClusterView;
use crate::node::clocks::{PeerClocks, can_tell_time};
use crate::node::cluster::Cluster;
use crate::node::config::Config;
use crate::node::context::Shared;
use crate::node::coordinate::Coordinator;
use crate::node::duplicate::DuplicateCheck;
use crate::node::errand::Errand;
use crate::node::mechanisms::Mechanisms;
use crate::node::replica::surplus::Surplus;
use crate::node::timer::Timer;
use crate::repair::merkle::LEAVES;
use crate::ring::layout::Member;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::storage::{Position, Statistics};

#[derive(Clone, Copy)]
pub struct Look<'a> {
    pub(in crate::node) shared: &'a Shared,
    pub(in crate::node) cluster: &'a Cluster,
    pub(in crate::node) at: &'a Mechanisms,
}

impl<'a> Look<'a> {
    pub fn config(self) -> &'a Config {
        &self.shared.config
    }

    pub fn duplicates(self) -> &'a DuplicateCheck {
        &self.at.duplicates
    }

    /// Returns the replicas of every slot, or `None` while the cluster is forming.
    pub fn placement(self) -> Option<&'a Placement> {
        self.cluster.placement()
    }

    /// Returns the replicas of a slot in layout order, or an empty list while the cluster is forming.
    pub fn replicas_of(self, slot: Slot) -> &'a [NodeId] {
        self.cluster.placement().map_or(&[], |placement| placement.replicas(slot))
    }

    /// Returns the replicas of a key in layout order, or an empty list while the cluster is forming.
    pub fn replicas(self, key: &[u8]) -> &'a [NodeId] {
        self.replicas_of(slot_of(key))
    }

    /// Returns the proposals for strong keys that this node is repeating on behalf of reads.
    pub fn repeats(self) -> Vec<(Bytes, RegisterBallot)> {
        self.at.coordinator.registers.repeats()
    }

    /// Returns the purpose of `op`, if it is an open operation on an ordinary key or a forwarded request.
    pub fn errand(self, op: OpId) -> Option<Errand> {
        let Coordinator { reads, writes, forwards, .. } = &self.at.coordinator;
        reads
            .errand(op)
            .or_else(|| writes.errand(op))
            .or_else(|| forwards.errand(op))
            .or_else(|| self.at.hints.errand(op))
    }

    pub fn clocks(self) -> &'a PeerClocks {
        &self.shared.clocks
    }

    pub fn next_op(self) -> OpId {
        self.shared.ops.peek()
    }

    pub fn sweep(self) -> SweepProgress {
        self.at.repair.sweep.progress()
    }

    /// Returns the timer that expires next.
    pub fn next_timer(self) -> Option<Timer> {
        self.shared.timers.earliest()
    }

    /// Returns the members that this node believes to keep hints.
    pub fn keepers(self) -> &'a Keepers {
        self.cluster.view().keepers()
    }

    /// Returns the [list](crate::node::hints::Hints::targets) of hint targets that this node gossips.
    pub(super) fn announced_targets(self) -> Vec<NodeId> {
        self.at.hints.targets(self.shared.identity.node, self.placement())
    }

    /// Returns whether `node` has fallen silent and has not responded since.
    pub fn is_in_doubt(self, node: NodeId) -> bool {
        self.shared.responses.is_in_doubt(node, self.cluster.view().generation(node))
    }

    /// Returns whether `node` has announced that it is about to stop.
    pub fn is_stopping(self, node: NodeId) -> bool {
        self.shared.responses.is_stopping(node, self.cluster.view().generation(node))
    }

    /// Returns whether the latest replies of `node` have shown [congestion](crate::node::queues), however long ago.
    pub fn was_congested(self, node: NodeId) -> bool {
        self.shared.responses.queues.congestion(node, Instant::ZERO).is_some()
    }

    /// Returns whether `node` is unlikely to respond in time for a request.
    pub fn is_overdue(self, node: NodeId, now: Instant) -> bool {
        let (life, timeout) = (self.view().generation(node), self.config().consistency.timeout);
        self.shared.responses.is_overdue(node, life, timeout, now)
    }

    pub fn view(self) -> &'a ClusterView {
        self.cluster.view()
    }

    /// Returns whether this node knows that no sweep has passed its series.
    pub fn is_sure_of_series(self) -> bool {
        self.at.replica.numbering.is_current()
    }

    /// Returns whether this node knows of `node`.
    pub fn knows(self, node: NodeId) -> bool {
        self.cluster.view().generation(node).is_some()
    }

    /// Returns the members that this node believes to be down.
    pub fn down(self) -> impl Iterator<Item = NodeId> + 'a {
        self.cluster.view().down()
    }

    /// Returns whether this node currently expects `node` to respond to requests.
    pub fn responds(self, node: NodeId, now: Instant) -> bool {
        let life = self.cluster.view().generation(node);
        self.is_usable(node)
            && !self.cluster.links.is_broken(node)
            && !self.shared.responses.is_silent(node, life, now)
    }

    /// Returns whether `node` is usable on evidence. After a restart, a node merely assumes that its peers are up.
    pub fn reaches(self, node: NodeId) -> bool {
        let view = self.cluster.view();
        node == self.shared.identity.node
            || view.usable(node) && view.has_heard(node) && !self.cluster.links.is_broken(node)
    }

    /// Returns whether this node has just started and has yet to hear of another member, or to learn whether its clock
    /// is right. Members on the same machine start together, so they count only if there are no others.
    pub fn awaits_peers(self, now: Now) -> bool {
        let (me, view, config) = (self.shared.identity.node, self.cluster.view(), &self.shared.config);
        let members = self.placement().map_or_default(|placement| placement.layout().members());
        let others = || members.iter().filter(|member| member.node != me);
        let is_remote = |member: &&Member| !member.site.shares_host(&config.site);
        let has_remote = others().any(|member| is_remote(&member));
        let mut peers = others().filter(|member| !has_remote || is_remote(member)).peekable();
        peers.peek().is_some() && !peers.any(|member| view.has_heard(member.node))
            || others().any(|member| can_tell_time(member.node, view, config))
                && !self.shared.clocks.has_support(config, now)
    }

    /// Returns whether a peer is waiting for the outcome of a write forwarded to this node.
    pub fn owes_outcomes(self) -> bool {
        self.shared.arrivals.has_open()
    }

    /// Returns whether the node is still computing its Merkle trees after starting without saved ones.
    pub fn is_counting(self) -> bool {
        self.at.replica.store.is_counting()
    }

    /// Returns whether the node is reading all its data, because it has no usable saved trees.
    pub fn is_recomputing_trees(self) -> bool {
        self.at.replica.store.next_counted().is_some()
    }

    /// Returns how much of the data for the newest layout this node has fetched, as a percentage.
    pub fn fetched_percent(self) -> u8 {
        let standing = self.cluster.view().own_standing();
        match standing.whole == self.cluster.layout() {
            true => 100,
            false => standing.transfer.map_or(0, |transfer| transfer.percent),
        }
    }

    /// Returns the number of hints that this node keeps for other nodes.
    pub fn hints(self) -> u64 {
        self.at.hints.len() as u64
    }

    /// Returns whether this node is rejecting hints because those that it must keep have used up the space.
    pub fn is_full_of_hints(self) -> bool {
        self.at.replica.refused_hint.is_some() && !self.at.hints.is_empty()
    }

    /// Returns whether this node may still have writes to hand over after its cluster has yielded to another cluster.
    pub fn hands_over(self) -> bool {
        self.cluster.surplus().is_none_or(|surplus| surplus == Surplus::Unknown)
    }

    /// Returns whether this node keeps a hint for a key.
    pub fn keeps_hint(self, key: &[u8]) -> bool {
        self.at.hints.keeps(key)
    }

    /// Returns the nodes for which this node keeps a hint for `key`.
    pub fn hint_targets(self, key: &[u8]) -> Vec<NodeId> {
        self.at.hints.targets_of(key)
    }

    /// Returns whether, as far as this node knows, the latest state of a key would survive a crash of the node.
    pub fn is_durable(self, key: &[u8]) -> bool {
        self.at.replica.store.is_durable(key)
    }

    /// Returns whether this node's disk holds all writes that the node has acknowledged. If any are missing, the node
    /// does not serve reads for the incomplete slots.
    pub fn is_complete(self) -> bool {
        self.shared.identity.loss().is_none()
    }

    /// Returns whether the log lacked the mark of a clean shutdown, and some replica has not been consulted since.
    pub fn is_tail_uncertain(self) -> bool {
        self.at.repair.merkle.is_tail_uncertain()
    }

    /// Returns the random number that identifies this node's disk.
    pub fn birth(&self) -> u64 {
        self.shared.identity.birth
    }

    /// Returns this node's floor: every replica is known to have every write from earlier series.
    pub fn floor(self) -> u32 {
        self.at.replica.store.floor.series()
    }

    /// Returns the floor that applies to a key, which is zero if this node may lack old writes in the key's slot.
    pub fn floor_of(self, key: &[u8]) -> u32 {
        self.at.replica.store.floor_of(key)
    }

    /// Returns the series to which this node assigns its writes.
    pub fn series(self) -> u32 {
        self.shared.identity.series
    }

    /// Returns whether the node rejects writes because its disk has filled up.
    pub fn is_full(self) -> bool {
        self.at.replica.store.engine.is_full()
    }

    /// Returns whether the disk is so full that the node stores only deletes.
    pub fn is_short_of_space(self) -> bool {
        self.at.replica.store.engine.is_short_of_space()
    }

    /// Returns the damaged table whose keys the node is fetching.
    pub fn table_under_repair(self) -> Option<FileName> {
        self.at.repair.table.file()
    }

    /// Returns the number of damaged tables.
    pub fn damaged_tables(self) -> u64 {
        self.at.replica.store.engine.damaged_tables()
    }

    /// Returns whether the node is rebuilding its indexes after a table repair.
    pub fn is_reindexing(self) -> bool {
        self.at.repair.table.reindex.is_running()
    }

    /// Returns the figures for the storage engine's cache and levels.
    pub fn storage(self) -> Statistics {
        self.at.replica.store.engine.statistics()
    }

    /// Returns how long the driver should wait after each write so that the disk can keep up.
    pub fn write_delay(self) -> Duration {
        self.at.replica.store.engine.delay()
    }

    /// Returns the highest log position that would survive a power failure, as far as the node knows.
    pub fn durable(self) -> Position {
        self.at.replica.store.engine.durable()
    }

    /// Returns the last position in the log.
    pub fn appended(self) -> Position {
        self.at.replica.store.engine.appended()
    }

    /// Returns, in ascending order, the slots with entries in this node's Merkle forest.
    pub fn slots(self) -> impl Iterator<Item = Slot> + 'a {
        self.at.replica.store.forest.slots()
    }

    /// Returns the leaves of a slot's Merkle tree, which this node compares with those of other replicas.
    pub fn tree(self, slot: Slot) -> [u64; LEAVES] {
        self.at.replica.store.forest.leaves(slot)
    }

    /// Checks the inexpensive invariants that hold between steps. The simulator calls this after every step.
    pub fn invariants(self) -> Result<(), Broken> {
        holds(self.shared.own.is_empty(), "a node's messages to itself are delivered within the same step")?;
        self.shared.timers.invariants()?;
        self.at.invariants(self.shared.timers.ops())?;
        self.cluster.invariants()
    }
}
