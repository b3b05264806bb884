//! Node crashes, stops and restarts.

use std::format;
use std::string::String;

use crate::base::time::Duration;
use crate::node::open::OpenError;
use crate::node::outbox::Halt;
use crate::sim::scenario::edition::Edition;
use crate::sim::world::World;
use crate::sim::world::disk::{Asked, DiskFault, Files, Unsynced};
use crate::sim::world::event::Event;
use crate::sim::world::fault::{Action, Effect, Moment};
use crate::sim::world::host::Doom;
use crate::sim::world::observation::Observation;
use crate::storage;

/// The maximum time that a crash waits for its `Moment`, or that a stop waits for the node to have unsynced data.
/// Terminating a process that has no unsynced data would prove little.
pub const CRASH_WITHIN: Duration = Duration::from_secs(1);
/// The delay before the supervisor restarts a node that stopped because of a disk problem.
const SUPERVISED: Duration = Duration::from_secs(2);
/// The exclusive upper bound on the random number of steps or disk operations before a crash strikes.
const STEPS: u64 = 64;
/// The corresponding bound for job slices.
const SLICES: u64 = 16;
/// The interval between attempts to shut down a node.
pub(super) const CLOSE_AGAIN: Duration = Duration::from_millis(1);

impl World {
    /// Decides when a crash will strike.
    pub(super) fn doom(&mut self, index: usize, node: usize, on: Moment) {
        if self.scenario.edition >= Edition::Second {
            self.strike(node);
        }
        if !self.hosts[node].is_up() {
            return;
        }
        let mut draws = self.draws(index, node);
        let left = match on {
            Moment::Sync | Moment::Now => 0,
            Moment::Event | Moment::Disk => draws.below(STEPS),
            Moment::Job => draws.below(SLICES),
        };
        let host = &mut self.hosts[node];
        host.disk.fail_after((on == Moment::Disk).then_some(left));
        host.doomed = Some(Doom { fault: index, moment: on, left });
        if on == Moment::Now {
            return self.strike(node);
        }
        self.queue.schedule(self.now + CRASH_WITHIN, Event::Strike { index });
    }

    /// Returns whether a node with a pending crash should crash now instead of performing its next action.
    pub(super) fn dies(&mut self, node: usize, at: Moment) -> bool {
        match &mut self.hosts[node].doomed {
            Some(doom) if doom.moment == at => {
                let now = doom.left == 0;
                doom.left = doom.left.saturating_sub(1);
                now
            }
            _ => false,
        }
    }

    /// Triggers a node's pending crash, if it has one.
    pub(super) fn strike(&mut self, node: usize) {
        let Some(Doom { fault: index, .. }) = self.hosts[node].doomed.take() else { return };
        let faults = self.faults.clone();
        let Action::Crash { lose, .. } = faults[index].action else { return };
        self.begin_outage(index, node);
        self.coverage.expire();
        self.crash(node, lose);
        if lose == Unsynced::Kept && self.scenario.edition >= Edition::Second {
            self.hang_up(node);
        }
        if let Some(lasts) = faults[index].lasts {
            self.queue.schedule(self.now + lasts, Event::Heal { index });
        }
    }

    /// Records that a crash or a stop takes effect now.
    fn begin_outage(&mut self, index: usize, node: usize) {
        let (amount, boot) = (self.hosts[node].unsynced(), self.hosts[node].boot);
        self.effects[index] =
            Effect { began: Some(self.now), effective: true, amount, boot, ..Effect::default() };
    }

    /// Triggers a node's pending crash in the middle of a step, before any of that step's messages are sent.
    pub(super) fn strike_within(&mut self, node: usize) {
        self.scratch.outbox().clear();
        self.strike(node);
    }

    /// Crashes a node and cuts power to its disk.
    pub(super) fn crash(&mut self, node: usize, lose: Unsynced) {
        self.hosts[node].crash(lose);
        self.observations.push(Observation::Stopped { host: node });
    }

    /// Shuts down a node and terminates its process. As in the real runtime, the node first drains its input queue. The
    /// node cannot shut down while it is paused or while a fault blocks its disk syncs. If the node also has a pending
    /// crash, the crash occurs first.
    pub(super) fn close(&mut self, index: usize, node: usize) {
        let host = &mut self.hosts[node];
        if !host.is_up() {
            return;
        }
        if host.doomed.is_some() || !host.is_idle(self.now) {
            return self.queue.schedule(self.now + CLOSE_AGAIN, Event::Strike { index });
        }
        let amount = host.unsynced();
        let waited = self.effects[index].began.map(|began| self.now.since(began));
        if amount == 0 && waited.is_none_or(|waited| waited < CRASH_WITHIN) {
            return self.queue.schedule(self.now + CLOSE_AGAIN, Event::Strike { index });
        }
        self.begin_outage(index, node);
        self.shut_down(node);
        if let Some(lasts) = self.faults[index].lasts {
            self.queue.schedule(self.now + lasts, Event::Heal { index });
        }
    }

    /// Shuts down an idle node and terminates its process.
    pub(super) fn shut_down(&mut self, node: usize) {
        self.hosts[node].close(self.now, self.scratch.outbox());
        self.absorb(node);
        // If the disk failed while the node was shutting down, the node has halted instead.
        if let Some(core) = self.hosts[node].node.take() {
            self.hosts[node].closed = Some(core);
            self.observations.push(Observation::Closed { host: node });
            self.stop(node);
        }
    }

    /// Stops a node that has failed a check, because its later steps would be meaningless.
    pub fn condemn(&mut self, node: usize, kind: &'static str, what: String) {
        self.unexplained(node, kind, what);
        self.stop(node);
    }

    /// Stops a node's process. The host keeps running and closes the node's connections to its peers.
    pub(super) fn stop(&mut self, node: usize) {
        self.hosts[node].stop();
        self.hang_up(node);
        self.observations.push(Observation::Stopped { host: node });
    }

    /// Resumes everything suspended by a pause or stall, unless another pause or stall is still active.
    pub(super) fn release(&mut self, node: usize) {
        let (host, now) = (&mut self.hosts[node], self.now);
        let (number, boot) = (node as u32, host.boot);
        if !host.impairments.stalls_now() {
            for sync in core::mem::take(&mut host.impairments.syncs) {
                self.queue.schedule(now, Event::Synced { node: number, boot, sync });
            }
        }
        if host.impairments.is_paused() {
            return;
        }
        for job in core::mem::take(&mut host.impairments.slices) {
            self.queue.schedule(now, Event::Slice { node: number, boot, job });
        }
        // The current step may now end earlier, or later if another slowdown has begun meanwhile.
        let at = host.busy_until.max(now);
        if !host.inbox.is_empty() && host.turn != Some(at) {
            host.turn = Some(at);
            self.queue.schedule(at, Event::Ready { node: number, boot });
        }
        self.arm(node);
    }

    /// Reschedules a node's next wake-up after its clock has changed.
    pub(super) fn rearm(&mut self, node: usize) {
        self.hosts[node].wake_at = None;
        self.arm(node);
    }

    /// Makes a node lose power and restart before any later event. Unlike a fault, a reboot is allowed in the calm
    /// phase.
    pub fn reboot_next(&mut self, node: usize) {
        self.queue.schedule(self.now, Event::Reboot { node: node as u32 });
    }

    pub(super) fn reboot(&mut self, node: usize) {
        if self.hosts[node].is_up() {
            self.crash(node, Unsynced::Lost);
            self.start(node);
        }
    }

    pub(super) fn supervise(&mut self, node: usize) {
        if !self.hosts[node].is_up() && !self.is_held_down(node) {
            self.start(node);
        }
    }

    fn call_supervisor(&mut self, node: usize) {
        let boot = self.hosts[node].boot;
        self.queue.schedule(self.now + SUPERVISED, Event::Supervise { node: node as u32, boot });
    }

    /// Handles a node that has halted. If a disk fault or a lost disk explains the halt, the node is restarted.
    pub(super) fn halted(&mut self, node: usize, halt: Halt) {
        let host = &mut self.hosts[node];
        let explained = if halt == Halt::DataMissing { host.accept_loss() } else { host.explains(halt) };
        self.stop(node);
        if explained {
            self.call_supervisor(node);
        } else {
            let what = format!("n{} halted at {}: {halt:?}", node + 1, self.now);
            self.unexplained(node, "halted", what);
        }
    }

    /// Handles a node that refused to start. The refusal is justified if the disk belongs to another node, is failing,
    /// or is damaged. In the first case, the node starts when it gets its own disk back; in the second, the supervisor
    /// retries; in the third, the node gets an empty disk.
    pub(super) fn refused_to_start(&mut self, node: usize, error: &OpenError) {
        if let Some(fault) = self.swap_of(node) {
            // Whatever the reason for the failure, the node gets its own disk back when the swap ends.
            let right = matches!(error, OpenError::OtherNode { .. });
            self.effects[fault].effective |= right;
            self.effects[fault].amount += u64::from(right);
        } else if self.hosts[node].is_hurt() && is_of_disk(error) {
            self.call_supervisor(node);
        } else if self.hosts[node].harmed && is_damage(error) && self.has_harmed_more_than_tables(node) {
            self.hosts[node].disk.wipe();
            self.hosts[node].harmed = false;
            self.hosts[node].has_new_disk = true;
            self.observations.push(Observation::Replaced { host: node });
            self.call_supervisor(node);
        } else {
            let what = format!("n{} failed to start at {}: {error}", node + 1, self.now);
            self.unexplained(node, "not-started", what);
        }
    }

    /// A node must be able to start with damaged tables, so only other damage justifies a refusal.
    fn has_harmed_more_than_tables(&self, node: usize) -> bool {
        if self.hosts[node].disk.is_mixed {
            return true;
        }
        let mut effective = self.faults.iter().zip(&self.effects).filter(|(_, effect)| effect.effective);
        effective.any(|(fault, _)| match fault.action {
            Action::Damage { files, .. } => files == Files::Any,
            Action::Disk { what, .. } => {
                matches!(what, DiskFault::Error { on: Asked::Write | Asked::Sync, .. })
            }
            _ => false,
        })
    }
}

fn is_of_disk(error: &OpenError) -> bool {
    matches!(error, OpenError::Disk(_) | OpenError::Storage(storage::OpenError::Disk(_)) | OpenError::Scan(_))
}

fn is_damage(error: &OpenError) -> bool {
    use storage::OpenError::{Corrupt, Version};
    matches!(
        error,
        OpenError::Identity(_) | OpenError::Scan(_) | OpenError::Storage(Corrupt { .. } | Version { .. })
    )
}
