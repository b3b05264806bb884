//! Records details of nodes' replies and messages that the judge could not reconstruct later.

use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::quorum::write::Ack;
use crate::sim::world::World;
use crate::sim::world::observation::Observation;

impl World {
    pub(super) fn note_acknowledgement(&mut self, client: u32, ordinal: u32, outcome: &Outcome) {
        let open = self.clients[client as usize].open.as_ref();
        let Some(open) = open.filter(|open| open.ordinal == ordinal) else { return };
        let (dot, hints, durable) = match *outcome {
            Outcome::Written { dot, hints, durable, .. } => (dot, hints, durable),
            Outcome::Swapped { dot, acks, .. } => (dot, 0, acks),
            Outcome::Found { sources, .. } | Outcome::Typed { sources, .. } => {
                let (operation, replicas) = (open.index, sources.replicas);
                return self.observations.push(Observation::Answered { operation, replicas });
            }
            _ => return,
        };
        self.observations.push(Observation::Acknowledged { operation: open.index, dot, durable, hints });
    }

    pub(super) fn note_message(&mut self, from: usize, to: usize, message: &Message) {
        let observation = match message {
            Message::Register { op, key, ask } => {
                Observation::RegisterAsked { proposer: from, op: *op, key: key.clone(), ask: (**ask).clone() }
            }
            Message::Registered { op, answer } => {
                let answer = (**answer).clone();
                Observation::RegisterAnswered { replica: from, proposer: to, op: *op, answer }
            }
            Message::Stored { ack: Some(Ack::OnNewDisk), .. } => Observation::BlindAck,
            _ => return,
        };
        self.observations.push(observation);
    }
}
