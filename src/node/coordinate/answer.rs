//! Sends replies to the clients and peers whose requests this node coordinates.

use alloc::boxed::Box;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, NodeId, OpId};
use crate::base::time::Instant;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::latency::Access;
use crate::node::message::Message;
use crate::node::outbox::Reply;
use crate::node::request::{Outcome, Rejection};

/// The client or node that receives the outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asker {
    Client(ClientTag),
    /// A node that forwarded a client's request to this node.
    Peer {
        node: NodeId,
        op: OpId,
    },
    /// A client whose request needs no context, as with a plain `GET` or `SET`.
    PlainClient(ClientTag),
}

impl Asker {
    pub fn is(self, peer: NodeId) -> bool {
        matches!(self, Asker::Peer { node, .. } if node == peer)
    }

    /// Returns the context for a successful outcome: the result of `seal`, or an empty context if the asker needs none.
    pub fn context(self, seal: impl FnOnce() -> Bytes) -> Bytes {
        if matches!(self, Asker::PlainClient(_)) { Bytes::default() } else { seal() }
    }
}

/// Records the latency of a successful request, unless this node has issued it to delete an expired key. Background
/// work yields only to clients.
pub fn note_success(asker: Asker, access: Access, started: Instant, ctx: &mut Context) {
    if !asker.is(ctx.me()) {
        ctx.clients.note(access, ctx.now.mono.since(started));
    }
}

/// Records that a request that began at `started` has timed out before its asker got a reply.
pub fn note_timeout(asker: Asker, started: Instant, ctx: &mut Context) {
    if !asker.is(ctx.me()) {
        ctx.clients.note_timeout();
    }
    ctx.note_delay(started);
}

/// Sends the outcome of a request. Must be called exactly once per request.
pub fn answer(asker: Asker, outcome: Outcome, ctx: &mut Context) {
    if matches!(outcome, Outcome::Rejected(Rejection::Overloaded)) {
        ctx.meter.note_refusal();
    }
    relay(asker, outcome, ctx);
}

/// Like [`answer`], but for another node's outcome, which says nothing about this node's load.
pub fn relay(asker: Asker, outcome: Outcome, ctx: &mut Context) {
    match asker {
        Asker::Peer { node, op } => {
            ctx.arrivals.answered(node, op, &outcome);
            ctx.send(node, Message::Forwarded { op, outcome: Some(Box::new(outcome)) });
        }
        Asker::Client(tag) | Asker::PlainClient(tag) => {
            ctx.out.facts.extend(cause(&outcome));
            ctx.fact(match &outcome {
                Outcome::Found { values, .. } if values.len() > 1 => Fact::SiblingsRead,
                Outcome::Found { .. } | Outcome::Typed { .. } | Outcome::Listed(_) => Fact::ReadAnswered,
                Outcome::Written { .. } | Outcome::Swapped { .. } => Fact::WriteAcknowledged,
                Outcome::Rejected(_) => Fact::RequestRejected,
                Outcome::Unknown { .. } => Fact::WriteUnknown,
            });
            ctx.out.replies.push(Reply { tag, outcome });
        }
    }
}

/// Returns the fact that explains why a request was rejected, unless that fact has already been reported elsewhere.
fn cause(outcome: &Outcome) -> Option<Fact> {
    match outcome {
        Outcome::Rejected(Rejection::Unavailable { .. }) => Some(Fact::ReplicasUnavailable),
        Outcome::Rejected(Rejection::Behind) => Some(Fact::ReadBehind),
        Outcome::Rejected(Rejection::Unseen) => Some(Fact::ContextUnseen),
        _ => None,
    }
}
