//! Records details of nodes' replies and messages that the judge could not reconstruct later.

use crate::node::cluster::decision::DecisionStep;
use crate::node::input::Input;
use crate::node::message::{Message, NO_REPLY};
use crate::node::request::Outcome;
use crate::quorum::ballot::Answer;
use crate::quorum::write::Ack;
use crate::sim::world::World;
use crate::sim::world::host::host_of;
use crate::sim::world::observation::{ForwardStage, Observation};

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

    pub(super) fn note_input(&mut self, to: usize, input: &Input) {
        let Input::Peer { from, message } = input else { return };
        if let Message::Forwarded { op, .. } = *message {
            self.observations.push(Observation::Relays { host: to, op });
        } else if let Some((forwarding, from)) = message.forwarding().zip(host_of(from.node)) {
            self.observations.push(Observation::Forwarding {
                op: forwarding.op,
                from,
                to,
                stage: ForwardStage::Arrived,
            });
        }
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
            Message::Forwarded { op, outcome: Some(outcome) } => match **outcome {
                Outcome::Written { dot, .. } | Outcome::Swapped { dot, .. } => {
                    Observation::Reported { host: from, to, op: *op, dot }
                }
                _ => return,
            },
            Message::Stored { ack: Some(Ack::OnNewDisk), .. } => Observation::BlindAck,
            Message::Decision(decision) => match decision.step {
                DecisionStep::Ask(_) | DecisionStep::Answer(Answer::Refused(_)) => return,
                DecisionStep::Answer(ref answer) => Observation::VotedOnLayout {
                    host: from,
                    next: decision.next,
                    ballot: decision.ballot,
                    has_accepted: matches!(answer, Answer::Accepted { .. }),
                },
            },
            Message::ForwardUntil(forwarding, _) => {
                let Some(timeout) = forwarding.request.options.timeout else { return };
                Observation::Forwarding { op: forwarding.op, from, to, stage: ForwardStage::Sent { timeout } }
            }
            &Message::DeadlineWanted { op, .. } => {
                Observation::Forwarding { op, from: to, to: from, stage: ForwardStage::Questioned }
            }
            Message::Store { op: NO_REPLY, key, siblings, .. } => {
                Observation::Copied { to, bytes: (key.len() + siblings.value_bytes()) as u64 }
            }
            Message::Exchange(page) | Message::Tagged(_, page) if !page.entries().is_empty() => {
                let sizes = page.entries().iter().map(|(key, siblings)| key.len() + siblings.value_bytes());
                Observation::Copied { to, bytes: sizes.sum::<usize>() as u64 }
            }
            _ => return,
        };
        self.observations.push(observation);
    }
}
