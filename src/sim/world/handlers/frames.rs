//! Frames between nodes: sending, network faults and delivery.

use std::format;
use std::sync::Arc;

use crate::base::id::ClusterId;
use crate::base::time::Instant;
use crate::node::input::Input;
use crate::node::outbox::{Outbox, Target};
use crate::node::wire;
use crate::sim::scenario::edition::Edition;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::host::host_of;
use crate::sim::world::network::Fate;
use crate::sim::world::observation::Observation;
use crate::sim::world::timing::{Course, Subject, kind_of};

impl World {
    pub(super) fn send(&mut self, from: usize, at: Instant, out: &mut Outbox) {
        let Some(sender) = self.hosts[from].sender else { return };
        for send in out.sends.drain(..) {
            let Some(to) = self.recipient(from, &send.to) else {
                self.observations.push(Observation::Unroutable);
                continue;
            };
            self.scratch.frame.clear();
            let sum = wire::encode(self.cluster(), sender, &send.message, &mut self.scratch.frame);
            let (kind, bytes) = (kind_of(&send.message), self.scratch.frame.len());
            let meant = if let Target::Node(node) = send.to { Some(node) } else { None };
            self.observations.push(Observation::Sent { from, to, meant, message: send.message, bytes });
            let fate = self.fate(Subject { from, to, kind }, bytes);
            let frame: Arc<[u8]> = self.scratch.frame.as_slice().into();
            let Fate::Arrives { after, again, garbled, astray } = fate else {
                self.observations.push(Observation::Lost { from, to, frame });
                continue;
            };
            let (from, to) = (from as u32, astray.unwrap_or(to) as u32);
            if let Some(again) = again {
                self.queue.schedule(at + again, Event::Deliver { from, to, sum, frame: frame.clone() });
            }
            let event = match garbled {
                None => Event::Deliver { from, to, sum, frame },
                Some(draw) => Event::Garbled { from, to, sum: sum ^ draw, frame: garble(&frame, draw) },
            };
            self.queue.schedule(at + after, event);
        }
        self.credit();
    }

    fn recipient(&mut self, from: usize, target: &Target) -> Option<usize> {
        if let Some(addresses) = &self.addresses {
            return addresses.resolve(from, target);
        }
        let to = match target {
            // As with TCP, a frame for a node that has been replaced reaches the successor at its address.
            Target::Node(id) => host_of(*id).filter(|&to| to < self.hosts.len()),
            Target::Address(address) => self.scenario.number(address),
        };
        if to.is_none() {
            let what = format!("n{} sent a message to {target:?}, which does not exist", from + 1);
            self.unexplained(from, "no-receiver", what);
        }
        to
    }

    /// Decides the fate of a frame of `len` bytes.
    fn fate(&mut self, subject: Subject, len: usize) -> Fate {
        let has_healed = self.have_faults_ended();
        self.network.send_as(subject, self.now, len, |drawn| {
            let is_idle = || !has_healed && self.clients.iter().all(|client| client.open.is_none());
            if let Some(lost) = self.timing.starve(subject, self.now, is_idle) {
                return lost;
            }
            let course = self.timing.choose(subject, self.now, drawn, self.scenario.network.latency_min);
            // In the calm phase, frames are never lost or duplicated, even if a listed timing choice says otherwise.
            if has_healed { Course::taking(course.takes) } else { course }
        })
    }

    pub(super) fn deliver(&mut self, from: usize, to: usize, frame: &[u8]) {
        if self.network.is_cut(from, to, self.now) {
            return self.credit();
        }
        if !self.hosts[to].is_up() {
            return;
        }
        match wire::decode(self.cluster(), frame) {
            Ok((from, message)) => self.give(to, Input::Peer { from, message }),
            Err(error) => {
                let what = format!("n{} could not decode a frame from n{}: {error}", to + 1, from + 1);
                self.unexplained(to, "unreadable-frame", what);
            }
        }
    }

    /// Closes the connections of a node whose process has exited.
    pub(super) fn hang_up(&mut self, from: usize) {
        for to in (0..self.hosts.len()).filter(|&to| to != from) {
            if let Fate::Arrives { after, .. } = self.fate(Subject { from, to, kind: "closed" }, 0) {
                let (from, to) = (from as u32, to as u32);
                self.queue.schedule(self.now + after, Event::Closed { from, to });
            }
        }
        self.credit();
    }

    pub(super) fn closed(&mut self, from: usize, to: usize) {
        // If the node has restarted in the meantime, its peers are not notified.
        if !self.network.is_cut(from, to, self.now) && !self.hosts[from].is_up() {
            self.give(to, Input::PeerClosed { node: self.hosts[from].id(), is_gone: true });
        }
    }

    /// Delivers a corrupt frame. The receiver must detect the corruption, and then closes the connection.
    pub(super) fn refuse(&mut self, from: usize, to: usize, frame: &[u8]) {
        if self.network.is_cut(from, to, self.now) {
            return self.credit();
        }
        if wire::decode(self.cluster(), frame).is_ok() {
            let what = format!("n{} accepted a corrupt frame from n{}", to + 1, from + 1);
            self.unexplained(to, "corrupt-frame", what);
        }
        if self.scenario.edition >= Edition::Second {
            // The reply to the receiver's probe crosses the same faulty link.
            let reply = self.fate(Subject { from, to, kind: "closed" }, 0);
            let is_gone = !self.hosts[from].is_up() || !matches!(reply, Fate::Arrives { garbled: None, .. });
            self.give(to, Input::PeerClosed { node: self.hosts[from].id(), is_gone });
            self.credit();
        }
    }

    /// Counts the frames that each fault has affected since the last call.
    fn credit(&mut self) {
        if self.network.is_whole() {
            return;
        }
        self.network.take_effective(&mut self.scratch.effective);
        for fault in self.scratch.effective.drain(..) {
            self.effects[fault].effective = true;
            self.effects[fault].amount += 1;
        }
    }

    fn cluster(&self) -> ClusterId {
        self.scenario.nodes[0].cluster
    }
}

/// Returns a copy of the frame with one to three bits flipped.
fn garble(frame: &[u8], draw: u64) -> Arc<[u8]> {
    let mut frame = frame.to_vec();
    let bits = frame.len() as u64 * 8;
    for nth in 0..=draw % 3 {
        // The bit positions are distinct, so no bit is flipped twice.
        let bit = (draw / 3 + nth * (bits / 3)) % bits;
        frame[(bit / 8) as usize] ^= 1 << (bit % 8);
    }
    frame.into()
}
