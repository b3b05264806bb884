//! The checks that the [`Judge`] makes at the moment a node acknowledges a write.

use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::causal::dot::Dot;
use crate::ring::token::slot_of;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::promise::Promise;
use crate::sim::judge::{Judge, decisions, steady};
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::operation::Operation;

impl Judge {
    pub(super) fn acknowledged(&mut self, world: &World, index: usize, dot: Dot, copies: (u8, u8)) {
        let (now, operation, (durable, hints)) = (world.now(), &world.history()[index], copies);
        let replicas = replicas_for(world, operation);
        self.check_fence(world, index, Some(dot), durable);
        self.adversary.note_write(world, operation, dot, durable + hints);
        if let Some(value) = operation.put().filter(|_| self.has_seen_proposal(world, index)) {
            self.chains.acknowledged(&operation.key, dot, value, now);
            self.check_majorities(world, operation, dot);
        }
        self.check_copies(world, operation, dot, durable);
        self.ghost.note_acknowledged(index, dot, durable, world.history());
        if !operation.is_strong && world.scenario().changes_layout() {
            let version = (operation.key.clone(), dot);
            self.ghost.note_abandoned(self.abandoned.acknowledged(version, durable + hints, world));
        }
        // If a disk was damaged while the write was in flight, the acknowledgement may have counted that disk, so the
        // judge subtracts such disks from the number of promised copies. A write can stay in flight beyond the timeout,
        // because a paused node relays acknowledgements late.
        let in_flight = world.scenario().nodes[0].consistency.timeout.max(now.since(operation.start));
        let harmed = self.ghost.harmed_within(now, in_flight).collect::<SortedSet<usize>>().len();
        let promise = Promise::of(world, index, dot, copies, replicas);
        if !promise.hinted.is_empty() {
            self.hint_ledger.seat(&promise.key, promise.dot);
        }
        let harmed = u8::try_from(harmed).unwrap_or(u8::MAX);
        let lasting = promise.clone().across_changes(world, index);
        if lasting.disks == 1
            && hints == 0
            && !operation.is_strong
            && let Some(by) = self.coordinator(world, promise.asked, Some(dot))
            && let Some(placement) = self.adoptions.placement_since(by, operation.start)
        {
            self.ghost.note_single_copy(&operation.key, dot, placement);
        }
        if !self.audit.can_follow(operation.start) {
            return;
        }
        let lasting = lasting.less(harmed);
        let is_steady = steady::period_of(self.ghost.steady.all(), operation).is_some();
        let present = if is_steady { &promise.less(harmed) } else { &lasting };
        self.audit.acknowledged(present, replicas, world.hosts(), &mut self.stable, now);
        // Once a replica has forgotten its votes, an older state with a higher ballot can replace this write.
        if !(operation.is_strong && self.ghost.has_forgotten(&operation.key)) {
            self.audit.promise(lasting);
        }
    }

    /// Returns whether the judge is following the disks and no fault has destroyed any data.
    fn has_intact_disks(&self) -> bool {
        !self.stable.is_stopped() && self.ghost.is_quiet()
    }

    fn check_majorities(&mut self, world: &World, write: &Operation, dot: Dot) {
        let proposer =
            self.coordinator(world, write.node as usize - 1, Some(dot)).filter(|_| self.has_intact_disks());
        if let Some(placement) = proposer.and_then(|by| self.adoptions.placement_since(by, write.start)) {
            self.violations.extend(decisions::check_change(world, write, dot, placement, &mut self.stable));
        }
    }

    /// Checks an ordinary write whose coordinator has answered the client itself, and has kept its layouts throughout.
    fn check_copies(&mut self, world: &World, write: &Operation, dot: Dot, durable: u8) {
        if write.is_strong || self.stable.is_stopped() || self.ghost.has_second_cluster() {
            return;
        }
        let host = write.node as usize - 1;
        let current = world.hosts()[host].node.as_ref().and_then(Core::placement);
        let by = self.coordinator(world, host, Some(dot)).filter(|by| by.host == host);
        let used = by.and_then(|by| self.adoptions.placement_since(by, write.start));
        if let Some(placement) = current.filter(|_| used == current) {
            let (claim, stable) = ((dot, durable), &mut self.stable);
            self.violations.extend(decisions::check_copies(
                world,
                write,
                claim,
                placement,
                &self.ghost,
                stable,
            ));
        }
    }

    /// Returns whether the chain check can identify the proposal behind an acknowledged write. It cannot if the key has
    /// only one replica, whose proposals never cross the network, or if the write is a retry, which may report a change
    /// that another node proposed.
    fn has_seen_proposal(&self, world: &World, index: usize) -> bool {
        let (earlier, write) = (&world.history()[..index], &world.history()[index]);
        let previous = || earlier.iter().rfind(|other| other.client == write.client);
        let period = steady::period_of(self.ghost.steady.all(), write);
        write.is_strong
            && period.map_or_else(|| world.scenario().fewest_replicas(), |period| period.n) > 1
            && !self.ghost.has_forgotten(&write.key)
            && (write.request.is_none() || previous().is_none_or(|other| other.request != write.request))
    }
}

/// Returns the replicas of an operation's key according to the node that the client contacted. That node may have
/// stopped during the step in which it replied.
pub(super) fn replicas_for<'a>(world: &'a World, operation: &Operation) -> &'a [NodeId] {
    let asked = &world.hosts()[operation.node as usize - 1];
    let own = asked.node.as_ref().or(asked.closed.as_ref()).and_then(Core::placement);
    own.or(asked.placement.as_ref()).map_or(&[], |placement| placement.replicas(slot_of(&operation.key)))
}
