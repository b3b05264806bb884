//! Faults that change, replace or swap disk contents.
//!
//! The simulation consults a judge before it destroys data. [`World::next_destruction`] reports what the next event
//! would destroy, and [`World::refuse_next`] vetoes it.

use std::format;
use std::vec::Vec;

use crate::sim::world::World;
use crate::sim::world::disk::mixture::Mixture;
use crate::sim::world::disk::{Files, SimDisk, Unsynced};
use crate::sim::world::event::Event;
use crate::sim::world::fault::Action;

/// The effect of a fault on a disk's contents.
#[derive(Clone, Debug)]
pub struct Destruction {
    /// The index of the host.
    pub host: usize,
    /// The host's disk after the fault.
    pub disk: SimDisk,
    /// Whether the node may fail to notice the data loss. A node always detects an empty disk.
    pub forgets: bool,
    /// The amount of data changed, in a fault-specific unit.
    amount: u64,
}

impl World {
    /// Returns what the next event would destroy on a disk, or `None` if it would destroy nothing.
    pub fn next_destruction(&self) -> Option<Destruction> {
        match self.queue.peek() {
            Some((_, &Event::Fault { index })) if !self.calm => self.destruction(index),
            _ => None,
        }
    }

    /// Vetoes the fault that the next event would inject and marks the fault as refused.
    pub fn refuse_next(&mut self) {
        if let Some((_, &Event::Fault { index })) = self.queue.peek() {
            self.effects[index].refused = true;
        }
    }

    fn destruction(&self, index: usize) -> Option<Destruction> {
        let (host, amount, forgets, disk) = match self.faults[index].action {
            Action::Disk { node, what } => {
                let mut disk = self.hosts[node].disk.clone();
                // Unreadable data counts as destroyed, because the node soon replaces it with copies from other
                // replicas.
                let amount = disk.begin_fault(index, what, self.draws(index, node)) as u64;
                (node, amount, false, disk)
            }
            Action::Damage { node, what, files } => {
                let mut disk = self.hosts[node].disk.clone();
                let amount = disk.damage(what, files, &mut self.draws(index, node));
                // A node detects damage to a table when it reads the table, but damage to the end of a log may look
                // like a torn write, so the node might not notice the loss.
                (node, amount, files == Files::Any && disk.has_damaged_log(), disk)
            }
            // The host currently has another node's disk, which this fault must not affect.
            Action::Wipe { node } | Action::Replace { node, .. } | Action::Restore { node, .. }
                if self.swap_of(node).is_some() =>
            {
                return None;
            }
            Action::Wipe { node } | Action::Replace { node, .. } => {
                let mut disk = self.hosts[node].disk.clone();
                disk.wipe();
                return Some(Destruction {
                    host: node,
                    disk,
                    forgets: false,
                    amount: self.hosts[node].disk.used(),
                });
            }
            Action::Restore { node, ref mixture, .. } => {
                let (host, mut copy) = (&self.hosts[node], self.copies.get(&index)?.clone());
                if let Some(mixture) = mixture {
                    copy =
                        host.without_power(host.disk.clone()).mixed_with(&host.without_power(copy), mixture);
                }
                let (amount, disk) = (host.disk.used(), host.disk.replaced_by(copy));
                // The node cannot tell that its data is stale until it hears from a member that knows better.
                let forgets = mixture.as_ref().is_none_or(Mixture::may_pass_unnoticed);
                return Some(Destruction { host: node, disk, forgets, amount });
            }
            _ => return None,
        };
        (amount > 0).then_some(Destruction { host, disk, forgets, amount })
    }

    pub(super) fn damage(&mut self, index: usize, node: usize) {
        if self.effects[index].refused {
            return;
        }
        if let Some(Destruction { disk, amount, .. }) = self.destruction(index) {
            self.hosts[node].disk = disk;
            self.hosts[node].harmed = true;
            self.effects[index].effective = true;
            self.effects[index].amount = amount;
        }
    }

    /// Crashes a node and replaces its disk with an empty disk or with an old copy.
    pub(super) fn replace_disk(&mut self, index: usize, node: usize) {
        let destruction = self.destruction(index);
        self.copies.remove(&index);
        let Some(Destruction { disk, amount, .. }) = destruction.filter(|_| !self.effects[index].refused)
        else {
            self.effects[index].refused = true;
            return;
        };
        // The faults of the old disk go with it.
        for fault in self.hosts[node].disk.faults().collect::<Vec<_>>() {
            self.heal(fault);
        }
        self.hosts[node].disk = disk;
        self.hosts[node].has_new_disk = true;
        self.strike(node);
        self.crash(node, Unsynced::Lost);
        self.hosts[node].harmed = self.hosts[node].disk.is_damaged() || self.hosts[node].disk.is_mixed;
        // Restoring an old copy has an effect even if the copy replaces an empty disk.
        self.effects[index].effective = amount > 0 || self.hosts[node].disk.used() > 0;
        self.effects[index].amount = amount;
    }

    /// Crashes a node for good. Its successor on the host has an empty disk and a new identity.
    pub(super) fn replace_node(&mut self, index: usize, node: usize) {
        self.replace_disk(index, node);
        if self.effects[index].refused {
            return;
        }
        self.hosts[node].renew_identity();
        // The successor would refuse to start from a copy of its predecessor's disk.
        self.copies.retain(|&fault, _| self.faults[fault].action.hosts()[0] != Some(node));
        self.order(index);
    }

    /// Saves a copy of a disk so that a fault can restore it later.
    pub(super) fn copy(&mut self, index: usize) {
        // While a node's disk is swapped out, there is nothing to copy, and the fault that needs the copy will be
        // marked as refused.
        if let Action::Restore { node, ref mixture, .. } = self.faults[index].action
            && let node = mixture.as_ref().and_then(|it| it.from).unwrap_or(node)
            && self.swap_of(node).is_none()
        {
            let disk = self.hosts[node].disk.clone();
            self.copies.insert(index, disk);
        }
    }

    pub(super) fn swap(&mut self, index: usize, (one, other): (usize, usize)) {
        // Both nodes must be running: a node that is down may have no disk or may already have another node's disk.
        if ![one, other].into_iter().all(|node| self.hosts[node].is_up()) {
            self.effects[index].ended = Some(self.now);
            self.coverage.expire();
            return;
        }
        self.swapped.push((index, one, other));
        self.exchange_disks(one, other);
        for node in [one, other] {
            if self.hosts[node].is_up() {
                let what = format!("n{} started at {} from another node's disk", node + 1, self.now);
                self.unexplained(node, "foreign-disk", what);
            }
        }
    }

    /// Returns the index of the fault that swapped this node's disk with another node's, or `None` if the node has its
    /// own disk.
    pub(super) fn swap_of(&self, node: usize) -> Option<usize> {
        let swap = self.swapped.iter().find(|(_, one, other)| node == *one || node == *other);
        swap.map(|(fault, _, _)| *fault)
    }

    /// Cuts power to two nodes and restarts them with each other's disks.
    pub(super) fn exchange_disks(&mut self, one: usize, other: usize) {
        for node in [one, other] {
            self.strike(node);
            self.crash(node, Unsynced::Lost);
        }
        let disk = core::mem::take(&mut self.hosts[one].disk);
        let disk = core::mem::replace(&mut self.hosts[other].disk, disk);
        self.hosts[one].disk = disk;
        let harmed = self.hosts[one].harmed;
        self.hosts[one].harmed = core::mem::replace(&mut self.hosts[other].harmed, harmed);
        self.start(one);
        self.start(other);
    }
}
