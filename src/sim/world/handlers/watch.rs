//! Records details of nodes' replies and messages that the judge could not reconstruct later.

use crate::base::id::ClientTag;
use crate::node::coordinate::answer::Asker;
use crate::node::input::Input;
use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::quorum::register::RegisterAsk;
use crate::sim::world::World;
use crate::sim::world::host::host_of;
use crate::sim::world::observation::Observation;

impl World {
    pub(super) fn note_reply(&mut self, tag: ClientTag, outcome: &Outcome) {
        if self.scenario.transcripts {
            self.observations
                .push(Observation::Replied { asker: Asker::Client(tag), outcome: outcome.clone().into() });
        }
    }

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

    pub(super) fn note_input(&mut self, to: usize, input: &Input) {
        if self.scenario.transcripts {
            self.observations.extend(transcribed(input));
        }
        if let Input::Client { tag, request, .. } = input
            && !request.command.is_write()
            && let Some(open) = &self.clients[(tag.0 >> 32) as usize].open
            && open.ordinal == tag.0 as u32
        {
            self.observations.push(Observation::ReadBegan { host: to, operation: open.index });
        }
        let Input::Peer { from, message } = input else { return };
        if let Message::Forwarded { op, .. } = *message {
            self.observations.push(Observation::Relays { host: to, op });
        } else if let Message::Register { key, ask, .. } = message
            && let (RegisterAsk::Accept(_), Some(ballot)) = (&**ask, ask.ballot())
        {
            self.observations.push(Observation::ProposalArrived { host: to, key: key.clone(), ballot });
        } else if let Some((forwarding, from)) = message.forwarding().zip(host_of(from.node)) {
            self.observations.push(Observation::ForwardArrived { op: forwarding.op, from, to });
        }
    }
}

/// Returns what the transcripts need to know about an input.
fn transcribed(input: &Input) -> Option<Observation> {
    let (asker, request) = match *input {
        Input::Client { tag, ref request, .. } => (Asker::Client(tag), request),
        Input::Peer { from, message: Message::Gossip(_) | Message::Attested(..) } => {
            return Some(Observation::Heard { from: from.node });
        }
        Input::Peer { from, ref message } if message.is_response() => {
            return Some(Observation::Received { from, message: message.clone() });
        }
        Input::Peer { from, ref message } => {
            message.forwarding().map(|it| (Asker::Peer { node: from.node, op: it.op }, &it.request))?
        }
        _ => return None,
    };
    Some(Observation::Requested { asker, request: request.clone().into() })
}
