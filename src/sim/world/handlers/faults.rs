//! Handlers that start and end faults and begin the calm phase.

use std::sync::Arc;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::Join;
use crate::node::cluster::plan::Orders;
use crate::node::input::Input;
use crate::sim::scenario::edition::Edition;
use crate::sim::world::World;
use crate::sim::world::disk;
use crate::sim::world::disk::Unsynced;
use crate::sim::world::disk::{Asked, DiskFault};
use crate::sim::world::event::Event;
use crate::sim::world::fault::{Action, Effect, Fault, FaultKind};
use crate::sim::world::observation::Observation;
use crate::sim::world::workload::Client;

/// How long an operator waits before reissuing an order that no node has accepted.
const ORDER_AGAIN: Duration = Duration::from_secs(1);
/// The interval at which an operator checks the progress of a transfer.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

impl World {
    pub(super) fn fault(&mut self, index: usize) {
        let faults = self.faults.clone();
        let (fault, now) = (&faults[index], self.now);
        self.effects[index].began = Some(now);
        self.effects[index].boot = fault.action.hosts()[0].map_or(0, |host| self.hosts[host].boot);
        self.coverage.expire();
        match &fault.action {
            Action::Partition { links, flap, .. } => self.network.cut(index, links, now, *flap),
            Action::Link { links, only, what, .. } => {
                let left = (Instant::ZERO + self.scenario.duration).since(now);
                let until = now + fault.lasts.unwrap_or(left);
                self.network.disturb(index, self.ordinal(index), *what, (links, only), until);
            }
            Action::Crash { node, on, .. } => self.doom(index, *node, *on),
            Action::Stop { node } => {
                self.give(*node, Input::Stopping);
                self.close(index, *node);
            }
            Action::Abort { .. }
            | Action::Force { .. }
            | Action::Leave { .. }
            | Action::Replicas { .. }
            | Action::Commit { .. } => self.order(index),
            Action::Configure { .. } => {}
            Action::Restart { node } => {
                self.strike(*node);
                self.effects[index].effective = !self.hosts[*node].is_up() && self.start(*node);
            }
            Action::Host { node, what } => self.hosts[*node].impairments.begin(index, *what),
            Action::Clock { node, which, what } => {
                let host = &mut self.hosts[*node];
                host.clock.disturb(index, *which, *what, now);
                let lasting = host.clock.faults().any(|fault| fault == index);
                self.effects[index].effective = !lasting && host.is_up();
                self.rearm(*node);
            }
            Action::Disk { node, what } => {
                if !self.effects[index].refused {
                    let draws = self.draws(index, *node);
                    self.hosts[*node].disk.begin_fault(index, *what, draws);
                }
            }
            Action::Damage { node, .. } => self.damage(index, *node),
            Action::Swap { nodes } => self.swap(index, *nodes),
            Action::Wipe { node } | Action::Restore { node, .. } => self.replace_disk(index, *node),
            Action::Replace { node, .. } => self.replace_node(index, *node),
        }
        if let Some(lasts) = fault.lasts.filter(|_| fault.action.ends()) {
            self.queue.schedule(now + lasts, Event::Heal { index });
        }
    }

    /// Tells the operator that an order is due. The operator is not part of the world, because it reads the nodes'
    /// state.
    pub(super) fn order(&mut self, index: usize) {
        self.observations.push(Observation::OrderDue { fault: index });
    }

    /// Schedules a retry of the operator's order for the fault at `index`.
    pub fn repeat_order(&mut self, index: usize) {
        self.queue.schedule(self.now + ORDER_AGAIN, Event::Order { index });
    }

    /// Schedules the operator's next check of a transfer's progress.
    pub fn postpone_order(&mut self, index: usize) {
        self.queue.schedule(self.now + LOOK_AGAIN, Event::Order { index });
    }

    /// Carries out the fault at `index` by delivering `orders` to a node.
    pub fn deliver_order(&mut self, index: usize, node: usize, orders: Orders) {
        (self.effects[index].effective, self.effects[index].ordered) = (true, Some(self.now));
        self.give_order(node, orders);
    }

    /// Delivers `orders` to a node without crediting a fault.
    pub fn give_order(&mut self, node: usize, orders: Orders) {
        self.give(node, Input::Order(orders));
    }

    /// Applies the edits made to a node's configuration since the node last started, in the order in which they were
    /// made.
    pub fn apply_configuration(&mut self, node: usize) {
        let faults = self.faults.iter().zip(&self.effects).enumerate();
        let edits = faults.filter_map(|(index, (fault, effect))| match &fault.action {
            Action::Configure { node: edited, zone, capacity } if *edited == node && !effect.effective => {
                Some((effect.began?, index, zone, *capacity))
            }
            _ => None,
        });
        let mut edits: Vec<_> = edits.collect();
        edits.sort_unstable();
        for (_, index, zone, capacity) in edits {
            self.hosts[node].configure(zone.as_ref(), capacity);
            (self.effects[index].effective, self.effects[index].amount) = (true, 1);
        }
    }

    /// Returns whether the clients have stopped and all faults have ended.
    pub fn is_calm(&self) -> bool {
        self.calm
    }

    /// Returns whether a frame that a fault has delayed may still be in flight.
    pub fn has_late_frames(&self) -> bool {
        self.now < self.drained
    }

    /// Returns whether all faults have ended. Unlike the calm, this state lasts even if clients are added.
    pub fn have_faults_ended(&self) -> bool {
        self.calm || self.has_new_clients
    }

    /// Returns the index of the operator's latest order to change N. That order supersedes all earlier ones.
    pub fn last_order_of_n(&self) -> Option<usize> {
        self.last_order(|index| self.faults[index].action.replicas().is_some())
    }

    /// Returns the index of the operator's latest order for `node` to join or leave. A `leave` counts only if the node
    /// was a member at the time.
    pub fn last_order_for(&self, node: usize) -> Option<usize> {
        self.last_order(|index| match &self.faults[index].action {
            Action::Leave { node: leaver } => *leaver == node && self.effects[index].effective,
            action => action.joiners().contains(&node) || action.leavers().contains(&node),
        })
    }

    /// Returns whether the operator wants `node` to be a member, or `None` if the node is not a founder and no order
    /// names it.
    pub fn is_wanted(&self, node: usize) -> Option<bool> {
        let ordered =
            self.last_order_for(node).map(|index| self.faults[index].action.joiners().contains(&node));
        ordered.or((node < self.scenario.founders).then_some(true))
    }

    /// Returns whether a `leave` or a `commit` has ever ordered `node` to leave.
    pub fn has_obeyed_leave(&self, node: usize) -> bool {
        let mut faults = self.faults.iter().zip(&self.effects);
        faults.any(|(fault, effect)| fault.action.leavers().contains(&node) && effect.effective)
    }

    /// Returns whether reads on `host` have failed because of an `error` fault that began at least `ago`.
    pub fn has_failed_reads(&self, host: usize, ago: Duration) -> bool {
        self.faults.iter().zip(&self.effects).any(|(fault, effect)| match fault.action {
            Action::Disk { node, what: DiskFault::Error { on: Asked::Read, .. } } => {
                node == host
                    && effect.effective
                    && effect.began.is_some_and(|began| self.now.since(began) >= ago)
            }
            _ => false,
        })
    }

    fn last_order(&self, counts: impl Fn(usize) -> bool) -> Option<usize> {
        let orders = (0..self.faults.len()).filter(|&index| counts(index));
        orders.filter_map(|index| Some((self.effects[index].began?, index))).max().map(|(_, index)| index)
    }

    /// Returns the adversary's faults that are still waiting for a target.
    pub fn waiting_aims(&self) -> &[usize] {
        &self.waiting_aims
    }

    /// Returns whether the next event starts a targeted fault whose target has already been chosen.
    pub fn strikes_next(&self) -> bool {
        let next = self.queue.peek();
        next.is_some_and(
            |(_, event)| matches!(event, Event::Fault { index } if self.faults[*index].aim.is_some()),
        )
    }

    /// Assigns `target` to a waiting fault, which then starts immediately. If `target` is `None`, the fault is
    /// cancelled.
    pub fn aim(&mut self, index: usize, target: Option<usize>) {
        self.waiting_aims.retain(|waiting| *waiting != index);
        if let Some(target) = target {
            let fault = &mut Arc::make_mut(&mut self.faults)[index];
            fault.action.aim_at(target, self.hosts.len());
            fault.at = self.now;
            self.queue.schedule(self.now, Event::Fault { index });
        }
    }

    /// Ends a fault, either at its scheduled time or when the calm phase starts.
    pub(super) fn heal(&mut self, index: usize) {
        let effect = &mut self.effects[index];
        if effect.began.is_none() || effect.ended.is_some() {
            return;
        }
        effect.ended = Some(self.now);
        self.coverage.expire();
        let refused = effect.refused;
        let faults = self.faults.clone();
        match &faults[index].action {
            Action::Partition { .. } | Action::Link { .. } => self.network.heal(index),
            Action::Host { node, .. } => {
                self.hosts[*node].impairments.end(index);
                self.hosts[*node].change_speed(self.now);
                self.release(*node);
            }
            Action::Clock { node, .. } => {
                self.hosts[*node].clock.heal(index, self.now);
                self.rearm(*node);
            }
            // A swap may have moved the disk to another host, so clear the fault on all hosts.
            Action::Disk { .. } => self.hosts.iter_mut().for_each(|host| host.disk.end_fault(index)),
            Action::Swap { nodes: (one, other) } => {
                self.swapped.retain(|swap| swap.0 != index);
                self.exchange_disks(*one, *other);
            }
            Action::Crash { node, .. }
            | Action::Stop { node }
            | Action::Wipe { node }
            | Action::Replace { node, .. }
            | Action::Restore { node, .. } => {
                if !refused && !self.hosts[*node].is_up() && !self.is_held_down(*node) {
                    self.start(*node);
                }
            }
            Action::Restart { .. }
            | Action::Damage { .. }
            | Action::Leave { .. }
            | Action::Abort { .. }
            | Action::Force { .. }
            | Action::Configure { .. }
            | Action::Commit { .. }
            | Action::Replicas { .. } => {}
        }
    }

    /// Returns whether a fault has stopped `node` since it last started, and has not ended yet.
    pub(super) fn is_held_down(&self, node: usize) -> bool {
        use FaultKind::{Crash, Replace, Restore, Stop, Wipe};
        let holds = |(fault, effect): (&Fault, &Effect)| {
            matches!(fault.action.kind(), Crash | Stop | Wipe | Replace | Restore)
                && fault.action.hosts().contains(&Some(node))
                && effect.effective
                && effect.boot == self.hosts[node].boot
                && effect.ended.is_none()
        };
        self.scenario.edition >= Edition::Second
            && !self.calm
            && self.faults.iter().zip(&self.effects).any(holds)
    }

    /// Starts the calm phase now instead of at its scheduled time: clients stop, all faults end, and all nodes start.
    pub fn calm_down(&mut self) {
        self.observations.clear();
        self.begin_calm();
    }

    /// Like [`World::calm_down`], but schedules a separate event, which can be shown in the debugger or in an
    /// explanation.
    pub fn calm_next(&mut self) {
        self.queue.schedule(self.now, Event::Calm);
    }

    pub(super) fn begin_calm(&mut self) {
        self.calm = true;
        // A copy that is healed earlier keeps all its nodes.
        if self.now >= Instant::ZERO + self.scenario.duration {
            self.casualties.clone_from(&self.scenario.casualties);
        }
        self.waiting_aims.clear();
        self.network.calm();
        self.clients.iter_mut().for_each(Client::stop);
        for index in 0..self.faults.len() {
            if self.faults[index].action.ends() {
                self.heal(index);
            }
        }
        if self.scenario.edition >= Edition::Second {
            // The cluster needs time to recover from the last of these frames.
            let limit = self.now + self.scenario.settle.divided(2);
            let frames = self.pending().filter(|(_, event)| matches!(event, Event::Deliver { .. }));
            self.drained = frames.map(|(at, _)| at).filter(|&at| at <= limit).max().unwrap_or_default();
        }
        for node in 0..self.hosts.len() {
            self.strike(node);
            if !self.hosts[node].is_up() {
                self.start(node);
            } else if self.casualties.contains(&node) {
                self.crash(node, Unsynced::Lost);
            }
        }
        // An order is lost if its recipient stops. The operator notices and reissues the order.
        let last_n = self.last_order_of_n();
        let is_manual = self.scenario.nodes.iter().any(|node| node.join == Join::Manual);
        for index in 0..self.faults.len() {
            let is_order = matches!(self.faults[index].action, Action::Leave { .. } | Action::Commit { .. })
                || Some(index) == last_n;
            // In a manual cluster, new settings and new disks take effect only through a commit.
            let is_needed = is_manual && matches!(self.faults[index].action, Action::Commit { .. });
            if is_order && self.effects[index].effective || is_needed {
                self.order(index);
            }
        }
    }

    /// Returns a fault's index among faults of the same kind. Random draws are derived from this index, so they do not
    /// change when a fault of another kind is added.
    fn ordinal(&self, index: usize) -> u64 {
        let kind = self.faults[index].action.kind();
        self.faults[..index].iter().filter(|fault| fault.action.kind() == kind).count() as u64
    }

    pub(super) fn draws(&self, index: usize, node: usize) -> Stream {
        disk::stream(self.seed, self.faults[index].action.kind(), self.ordinal(index), node)
    }

    /// Records which faults affected hosts during the last event.
    pub(in crate::sim::world) fn credit_hosts(&mut self) {
        let met = &mut self.scratch.effective;
        self.troubled.iter().for_each(|&node| self.hosts[node].take_met(met));
        for fault in met.drain(..) {
            self.effects[fault].effective = true;
            self.effects[fault].amount += 1;
        }
    }
}
