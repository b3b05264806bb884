//! [`Requests`]: keeps a [`Transcript`] of each node's latest requests, and applies the rules for [`reads`],
//! [`writes`], [`retries`](super::retries), [`counters`](super::counters) and [`handoffs`] to them.
//!
//! During a fault, a sloppy quorum may rightly miss a write, so the clients' history proves little. A transcript shows
//! what the coordinator knew, and therefore what it had to do.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::id::{NodeId, OpId};
use crate::node::coordinate::answer::Asker;
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::node::wire::Sender;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::counters::Counters;
use crate::sim::judge::protocol::retries::Retries;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::{RoundTrip, Transcript};
use crate::sim::judge::protocol::{handoffs, reads, writes};
use crate::sim::world::observation::Observation;

/// The number of requests that the judge follows on each node. Older ones go unchecked.
const FOLLOWED: usize = 32;

#[derive(Clone, Debug, Hash)]
pub struct Requests {
    nodes: Vec<Transcripts>,
    counters: Counters,
    retries: Retries,
}

#[derive(Clone, Debug, Default, Hash)]
struct Transcripts {
    open: Vec<Transcript>,
    /// The first operation that had not begun before the current step.
    next: Option<OpId>,
}

/// Something that has happened to a transcript. The rules apply after the step, once all its frames are on record.
#[derive(Clone, Copy)]
enum Entry<'a> {
    Request,
    Round,
    Response(Sender),
    Outcome(&'a Outcome),
}

impl Requests {
    pub fn new(hosts: usize) -> Requests {
        let (counters, retries) = Default::default();
        Requests { nodes: std::vec![Transcripts::default(); hosts], counters, retries }
    }

    pub fn forget(&mut self, host: usize) {
        self.nodes[host] = Transcripts::default();
    }

    /// Records and checks one step of `node`. `swept` is the highest floor of any node.
    pub fn step(&mut self, step: &[Observation], swept: u32, node: &Subject) -> Option<Finding> {
        let transcripts = &mut self.nodes[node.host];
        if step.iter().any(|seen| matches!(seen, Observation::Unroutable)) {
            *transcripts = Transcripts::default();
            return None;
        }
        let entries: Few<_, 4> = step.iter().filter_map(|seen| transcripts.record(seen, node)).collect();
        let has_response = |at| entries.iter().any(|it| it.0 == at && matches!(it.1, Entry::Response(_)));
        let mut finding = None;
        for &(at, entry) in &*entries {
            let it = &transcripts.open[at];
            let Some(round) = it.rounds.last() else { continue };
            let found = match (entry, round.errand) {
                (Entry::Round, Errand::Read(_)) => reads::asks_keepers(it, round, node),
                (Entry::Round, Errand::Write(_)) => writes::sent(it, node)
                    .or_else(|| self.counters.check(it, swept, node))
                    .or_else(|| self.retries.check(it, node)),
                (Entry::Round, Errand::Handoff { target }) => handoffs::sent(&it.key, round, target, node),
                (Entry::Response(_), Errand::Read(_)) => reads::heard(it, round, step, node),
                (Entry::Response(_), Errand::Write(_)) => writes::heard(it, step, node),
                (Entry::Response(from), Errand::Handoff { .. }) => {
                    handoffs::heard(&it.key, round, from, node)
                }
                (Entry::Outcome(outcome), Errand::Read(_)) => reads::answered(it, round, outcome, node),
                (Entry::Outcome(outcome), Errand::Write(_)) => {
                    self.retries.answered(it, outcome, node.world.now());
                    self.counters.answered(it, outcome, node).or_else(|| writes::answered(it, outcome, node))
                }
                // If the outcome comes later than the response, the node has tried to coordinate the write itself.
                (Entry::Outcome(outcome), Errand::Forward(_)) if has_response(at) => {
                    writes::relayed(it, round, outcome, node)
                }
                _ => None,
            };
            finding = finding.or(found);
        }
        transcripts.next = Some(node.node.next_op());
        transcripts.prune(|at| entries.iter().any(|entry| entry.0 == at), node);
        finding
    }
}

impl Transcripts {
    /// Returns the index of the transcript to which `seen` belongs, and the new entry.
    fn record<'a>(&mut self, seen: &'a Observation, node: &Subject) -> Option<(usize, Entry<'a>)> {
        match *seen {
            Observation::Requested { asker, ref request } if self.of(asker).is_none() => {
                self.open.push(Transcript::new(
                    Some(asker),
                    request.key.clone(),
                    Some(request.clone()),
                    self.next?,
                    node,
                ));
                Some((self.open.len() - 1, Entry::Request))
            }
            Observation::Received { from, ref message } => {
                let shared = self.open.iter_mut().flat_map(|it| &mut it.shared);
                for round in
                    shared.filter(|round| Some(round.op) == message.op() && !is_ignored(message, node))
                {
                    round.responses.push((from.node, message.clone()));
                }
                let (at, round) = self.round(message.op()?).filter(|_| !is_ignored(message, node))?;
                round.responses.push((from.node, message.clone()));
                Some((at, Entry::Response(from)))
            }
            Observation::Replied { asker, ref outcome } => self.answer(asker, outcome),
            Observation::Sent { meant, message: Message::Forwarded { op, ref outcome }, .. } => {
                self.answer(Asker::Peer { node: meant?, op }, outcome.as_ref()?)
            }
            Observation::Sent { meant, ref message, .. } => {
                Some((self.send(meant?, message, node)?, Entry::Round))
            }
            Observation::Reached { fact: Fact::RequestRepeated, .. } => {
                self.open.iter_mut().for_each(|it| it.is_retry = true);
                None
            }
            Observation::Adopted { .. } => {
                self.open.iter_mut().for_each(|it| it.has_moved = true);
                None
            }
            _ => None,
        }
    }

    fn of(&self, asker: Asker) -> Option<usize> {
        self.open.iter().rposition(|it| it.asker == Some(asker))
    }

    /// Returns the round `op` if it is the latest of a transcript, along with that transcript's index.
    fn round(&mut self, op: OpId) -> Option<(usize, &mut RoundTrip)> {
        let mut rounds =
            self.open.iter_mut().enumerate().filter_map(|(at, it)| Some((at, it.rounds.last_mut()?)));
        rounds.rfind(|(_, round)| round.op == op)
    }

    fn answer<'a>(&mut self, asker: Asker, outcome: &'a Outcome) -> Option<(usize, Entry<'a>)> {
        let at = self.of(asker)?;
        let is_repeated = core::mem::replace(&mut self.open[at].is_answered, true);
        (!is_repeated).then_some((at, Entry::Outcome(outcome)))
    }

    /// Records a frame. If the frame begins a round, returns the index of its transcript.
    fn send(&mut self, to: NodeId, message: &Message, node: &Subject) -> Option<usize> {
        let (&op, key) = match message {
            Message::Fetch { op, key, .. }
            | Message::Store { op, key, .. }
            | Message::Hint { op, key, .. } => (op, key),
            _ => message.forwarding().map(|it| (&it.op, &it.request.key))?,
        };
        if let Some((_, round)) = self.round(op) {
            round.note_request(to, message);
            return None;
        }
        let (errand, is_new) = (node.node.errand(op)?, self.next.is_some_and(|next| op >= next));
        if is_new && matches!(errand, Errand::Query(_)) {
            self.share(op, errand, key);
        }
        let is_own = errand
            .asker()
            .is_none_or(|it| matches!(it, Asker::Peer { node: peer, .. } if peer == node.node.id()));
        let at = match errand.asker().and_then(|asker| self.of(asker)) {
            // Only a write waits before it sends its first frame. Any other round would be incomplete, and so would a
            // write that is older than its transcript: a repeated forward reopens a transcript that has been dropped.
            Some(at) if is_new || matches!(errand, Errand::Write(_)) && op >= self.open[at].first_op => at,
            None if is_own && is_new => {
                self.open.push(Transcript::new(errand.asker(), key.clone(), None, op, node));
                self.open.len() - 1
            }
            _ => return None,
        };
        let mut round = RoundTrip::new(op, errand);
        round.note_request(to, message);
        self.open[at].rounds.push(round);
        Some(at)
    }

    /// Adds the new query `op` to the other edits of `key` that are still waiting.
    fn share(&mut self, op: OpId, errand: Errand, key: &Bytes) {
        for it in self.open.iter_mut().filter(|it| it.key == *key && it.asker != errand.asker()) {
            let is_waiting = it.edit().is_some() && it.writes().next().is_none();
            if is_waiting && it.shared.last().is_none_or(|round| round.op != op) {
                it.shared.push(RoundTrip::new(op, errand));
            }
        }
    }

    /// Drops the transcripts that have changed and are now complete, and the oldest ones if there are too many.
    fn prune(&mut self, has_changed: impl Fn(usize) -> bool, node: &Subject) {
        let is_complete = |it: &Transcript| {
            let is_awaited = it.request.is_some() && !it.is_answered;
            it.rounds.last().is_none_or(|round| match round.errand {
                Errand::Write(_) if it.is_answered => true,
                _ => !is_awaited && node.node.errand(round.op).is_none(),
            })
        };
        for at in (0..self.open.len()).rev().filter(|&at| has_changed(at)) {
            if is_complete(&self.open[at]) {
                self.open.remove(at);
            }
        }
        if self.open.len() > FOLLOWED {
            self.open.retain(|it| !is_complete(it));
            self.open.drain(..self.open.len().saturating_sub(FOLLOWED / 2));
        }
    }
}

/// Returns whether the node has declared the response in this step late or outdated.
fn is_ignored(response: &Message, node: &Subject) -> bool {
    use Fact::{FetchLate, OutcomeLate, OutdatedRefused, StaleFrame, StoreLate};
    node.world.observations().iter().any(|seen| match seen {
        // A step also delivers the node's messages to itself, so the fact may concern the node's own late vote.
        Observation::Reached { fact: StoreLate, .. } => !matches!(response, Message::Fetched { .. }),
        Observation::Reached { fact: FetchLate | OutcomeLate | StaleFrame | OutdatedRefused, .. } => true,
        _ => false,
    })
}

#[cfg(test)]
mod tests;
