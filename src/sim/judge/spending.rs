//! [`Spending`]: the frames and bytes that the nodes have sent, by kind of frame.

use std::vec::Vec;

use crate::node::message::Message;
use crate::sim::world::timing::kind_of;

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

    /// Returns the totals for the kinds of frame that have occurred.
    pub fn sent(&self) -> &[Sent] {
        &self.0
    }
}
