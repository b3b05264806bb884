//! [`Transcript`]: the frames that a node has sent and received on behalf of one request.

use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::id::{NodeId, OpId};
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::Edit;
use crate::node::consistency::Consistency;
use crate::node::coordinate::answer::Asker;
use crate::node::errand::Errand;
use crate::node::message::{Held, Message};
use crate::node::request::{Command, Request};
use crate::sim::judge::protocol::subject::Subject;

#[derive(Clone, Debug, Hash)]
pub struct Transcript {
    /// The recipient of the outcome; `None` for a hand-off.
    pub asker: Option<Asker>,
    pub key: Bytes,
    /// The request; `None` if the node is acting on its own behalf.
    pub request: Option<Arc<Request>>,
    /// The start of the transcript by the node's monotonic clock, and in true time.
    pub began: Instant,
    pub arrived: Instant,
    /// The node's next operation when the transcript began.
    pub first_op: OpId,
    pub rounds: Vec<RoundTrip>,
    /// The queries for other requests that began while this edit was waiting. A parked edit may rely on one of them.
    pub shared: Vec<RoundTrip>,
    /// Whether the node may have recognised the request as a retry.
    pub is_retry: bool,
    pub is_answered: bool,
    /// Whether the node's layouts have changed since the request began.
    pub has_moved: bool,
}

/// The frames of one operation. A node's messages to itself are missing.
#[derive(Clone, Debug, Hash)]
pub struct RoundTrip {
    pub op: OpId,
    pub errand: Errand,
    pub asked: Few<NodeId, 4>,
    /// The data that the node has asked others to store.
    pub written: Option<Arc<Siblings>>,
    /// The nodes that have been sent data for the key.
    pub supplied: Few<NodeId, 4>,
    pub responses: Vec<(NodeId, Message)>,
}

impl Transcript {
    pub fn new(
        asker: Option<Asker>,
        key: Bytes,
        request: Option<Arc<Request>>,
        first_op: OpId,
        node: &Subject,
    ) -> Transcript {
        let (rounds, shared, is_retry, is_answered, has_moved) = Default::default();
        let (began, arrived) = (node.now().mono, node.world.now());
        Transcript {
            asker,
            key,
            request,
            began,
            arrived,
            first_op,
            rounds,
            shared,
            is_retry,
            is_answered,
            has_moved,
        }
    }

    pub fn command(&self) -> Option<&Command> {
        self.request.as_ref().map(|request| &request.command)
    }

    pub fn consistency(&self, node: &Subject) -> Option<Consistency> {
        Some(self.request.as_ref()?.options.resolve(&node.machine().config().consistency))
    }

    /// Returns whether the request is a write without a context, which replaces all earlier writes.
    pub fn is_plain(&self) -> bool {
        matches!(self.command(), Some(Command::Put { context: None, .. } | Command::Delete { context: None }))
    }

    /// Returns the request's edit if it has exactly one.
    pub fn edit(&self) -> Option<&Edit> {
        let Command::Edit { edits } = self.command()? else { return None };
        edits.first().filter(|_| edits.len() == 1)
    }

    pub fn queries(&self) -> impl Iterator<Item = &RoundTrip> {
        self.rounds.iter().filter(|round| matches!(round.errand, Errand::Query(_)))
    }

    /// Returns the rounds of a write, each with its data.
    pub fn writes(&self) -> impl Iterator<Item = (&RoundTrip, &Siblings)> {
        let writes = self.rounds.iter().filter(|round| matches!(round.errand, Errand::Write(_)));
        writes.filter_map(|round| Some((round, round.written.as_deref()?)))
    }
}

impl RoundTrip {
    pub fn new(op: OpId, errand: Errand) -> RoundTrip {
        let (asked, written, supplied, responses) = Default::default();
        RoundTrip { op, errand, asked, written, supplied, responses }
    }

    pub fn note_request(&mut self, to: NodeId, message: &Message) {
        if !self.asked.contains(&to) {
            self.asked.push(to);
        }
        if let Message::Store { siblings, .. } | Message::Hint { siblings, .. } = message {
            self.written.get_or_insert_with(|| siblings.clone());
            self.supplied.push(to);
        }
    }

    pub fn has_response_from(&self, node: NodeId) -> bool {
        self.responses.iter().any(|(from, _)| *from == node)
    }

    /// Returns the full copies that replicas have sent.
    pub fn copies(&self) -> impl Iterator<Item = (NodeId, &Siblings)> {
        self.responses.iter().filter_map(|(from, message)| match message {
            Message::Fetched { held: Held::Siblings(copy), .. } => Some((*from, &**copy)),
            _ => None,
        })
    }

    /// Returns the data that other nodes have reported in response to a write, because the write does not cover it.
    pub fn reports(&self) -> impl Iterator<Item = (NodeId, Siblings)> {
        self.responses.iter().filter_map(|(from, message)| match message {
            Message::Stored { ack: Some(_), beside, .. } | Message::Hinted { durable: true, beside, .. } => {
                Some((*from, beside.as_deref()?.clone()))
            }
            Message::Fetched { held: Held::Hints(hints) | Held::Siblings(hints), .. } => {
                Some((*from, hints.beside(self.written.as_ref()?)?))
            }
            _ => None,
        })
    }
}
