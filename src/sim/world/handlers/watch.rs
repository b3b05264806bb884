//! Looks at nodes and their messages after a step, to record what the judge could not find out later.

use std::format;

use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::quorum::write::Ack;
use crate::ring::placement::Placement;
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::observation::Observation;
use crate::storage::Position;

impl World {
    pub(super) fn appended(&self, node: usize) -> Position {
        self.hosts[node].node.as_ref().map(Core::appended).unwrap_or_default()
    }

    /// Checks the node's invariants after a step. A node that violates an invariant is stopped, because its later steps
    /// would be meaningless.
    pub(super) fn inspect(&mut self, node: usize) {
        if let Some(violated) = self.hosts[node].node.as_ref().and_then(Core::violated) {
            let what = format!("invariant violated by n{} at {}: {violated}", node + 1, self.now);
            self.unexplained(node, "invariant", what);
            self.stop(node);
        }
    }

    pub(super) fn note_beliefs(&mut self, node: usize) {
        let Some(core) = &self.hosts[node].node else { return };
        let numbers = core.down().filter_map(|id| (id.0 as usize).checked_sub(1));
        let down = numbers.filter(|&number| number < self.hosts.len()).collect();
        self.observations.push(Observation::Believes { host: node, down });
    }

    /// Shares a new placement among all nodes, because placements are slow to compute and separate copies would waste
    /// memory.
    pub(super) fn share_placement(&mut self, node: usize) {
        let placement = self.hosts[node].node.as_ref().and_then(|node| node.placement().cloned());
        if let Some(placement) = placement.filter(|placement| stage(placement) > self.placed) {
            self.placed = stage(&placement);
            self.hosts.iter_mut().for_each(|host| host.placement = Some(placement.clone()));
        }
    }

    pub(super) fn note_acknowledgement(&mut self, client: u32, ordinal: u32, outcome: &Outcome) {
        let open = self.clients[client as usize].open.as_ref();
        let Some(open) = open.filter(|open| open.ordinal == ordinal) else { return };
        let (dot, hints, durable) = match *outcome {
            Outcome::Written { dot, hints, durable, .. } => (dot, hints, durable),
            Outcome::Swapped { dot, acks, .. } => (dot, 0, acks),
            Outcome::Found { .. } | Outcome::Typed { .. } => {
                return self.observations.push(Observation::Answered { operation: open.index });
            }
            _ => return,
        };
        let Some(core) = &self.hosts[open.node].node else { return };
        let replicas = core.replicas(&self.history[open.index].key).to_vec();
        let operation = open.index;
        self.observations.push(Observation::Acknowledged { operation, dot, durable, hints, replicas });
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

/// Returns how far a placement has advanced in the sequence of layout changes: the versions of the newest and oldest
/// layouts in effect.
fn stage(placement: &Placement) -> (u32, u32) {
    let layouts = placement.history().layouts();
    (placement.layout().version, layouts.first().map_or(0, |oldest| oldest.version))
}
