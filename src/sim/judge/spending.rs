//! [`Spending`]: the frames and bytes that the nodes have sent, by kind of frame.

use std::format;
use std::vec::Vec;

use crate::node::message::Message;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::world::World;
use crate::sim::world::timing::kind_of;

/// The most frames of one kind that the nodes may send per operation and per node and round of gossip or repair.
/// Random worlds rarely need a tenth of this, but frames that cause each other soon exceed it.
const FRAMES_MAX: u64 = 100;

#[derive(Clone, Debug, Default, Hash)]
pub struct Spending(Vec<Sent>);

#[derive(Clone, Copy, Debug, Hash)]
pub struct Sent {
    pub kind: &'static str,
    pub frames: u64,
    pub bytes: u64,
}

impl Spending {
    pub fn note(&mut self, message: &Message, bytes: usize) {
        let (kind, bytes) = (kind_of(message), bytes as u64);
        match self.0.iter_mut().find(|sent| sent.kind == kind) {
            Some(sent) => (sent.frames, sent.bytes) = (sent.frames + 1, sent.bytes + bytes),
            None => self.0.push(Sent { kind, frames: 1, bytes }),
        }
    }

    /// Checks that the number of frames is in proportion to the work.
    pub fn check(&self, world: &World) -> Check {
        let config = &world.scenario().nodes[0];
        let rounds = world.now().0.div_ceil(config.gossip_every.min(config.exchange_every).0);
        let operations = world.history().len() as u64;
        let most = FRAMES_MAX * (operations + rounds * world.hosts().len() as u64);
        let mut findings = Findings::default();
        for Sent { kind, frames, .. } in self.0.iter().filter(|sent| sent.frames > most) {
            let text = format!("{frames} {kind} frames for only {operations} operations and {rounds} rounds");
            findings.add(|| Finding::new("storm", text));
        }
        let highest = self.0.iter().map(|sent| sent.frames).max().unwrap_or(0);
        findings.conclude("traffic", format!("at most {highest} frames of one kind, with {most} allowed"))
    }

    /// Returns the totals for the kinds of frame that have occurred.
    pub fn sent(&self) -> &[Sent] {
        &self.0
    }
}
