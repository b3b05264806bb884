//! [`Observation`]: an event detail that cannot be recovered from the world's state afterwards.

use std::boxed::Box;
use std::string::String;
use std::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::Dot;
use crate::node::coordinate::answer::Asker;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::{Outcome, Request};
use crate::node::wire::Sender;

/// A detail of an event. Hosts are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Observation {
    /// A node started.
    Started { host: usize },
    /// A node crashed or was stopped. It may already have been down.
    Stopped { host: usize },
    /// A node shut down cleanly.
    Closed { host: usize },
    /// A node processed an input. `dropped_hints` is the number of hints that it reported dropping in that step.
    Stepped { host: usize, dropped_hints: u64 },
    /// A node reported a fact, which had occurred `before` times in the run.
    Reached { host: usize, fact: Fact, before: u64 },
    /// A node changed its view of which members are down.
    Believes { host: usize },
    /// An operator's order is due. `fault` is the index of the fault that specifies the order.
    OrderDue { fault: usize },
    /// A coordinator acknowledged a write while the client was still waiting for the response.
    Acknowledged {
        /// The operation's index in the history.
        operation: usize,
        dot: Dot,
        /// The number of replicas that have the write on disk, according to the coordinator.
        durable: u8,
        /// The number of stand-ins whose on-disk hints for the write count towards the quorum.
        hints: u8,
    },
    /// A node is about to process a client's read. `operation` is the read's index in the history.
    ReadBegan { host: usize, operation: usize },
    /// A coordinator answered a read while the client was still waiting for the response.
    Answered {
        /// The operation's index in the history.
        operation: usize,
        /// The number of replicas that contributed to the result, according to the coordinator.
        replicas: u8,
    },
    /// A node sent a frame of `bytes` bytes, which may never arrive. The node that the sender `meant` need not be the
    /// one on host `to`.
    Sent { from: usize, to: usize, meant: Option<NodeId>, message: Message, bytes: usize },
    /// The node in this step is about to process a request from a client, or one that a peer has forwarded.
    /// This observation and the next three occur only if the scenario asks for transcripts.
    Requested { asker: Asker, request: Arc<Request> },
    /// The node in this step is about to process a peer's response.
    Received { from: Sender, message: Message },
    /// The node in this step is about to process gossip.
    Heard { from: NodeId },
    /// The node in this step replied to a client, which may have given up.
    Replied { asker: Asker, outcome: Box<Outcome> },
    /// A node is about to process the outcome of the write `op`, which another node coordinated.
    Relays { host: usize, op: OpId },
    /// A proposed state for the register `key` reached a node.
    ProposalArrived { host: usize, key: Bytes, ballot: RegisterBallot },
    /// The node in this step sent a frame to an address that no host has.
    Unroutable,
    /// The network dropped a frame.
    Lost { from: usize, to: usize, frame: Arc<[u8]> },
    /// A disk was replaced with an empty one because corruption prevented its node from starting.
    Replaced { host: usize },
    /// A node started to rewrite a damaged table and is therefore entitled to new actors.
    RewriteStarted { host: usize },
    /// A node concluded from a member's testimony that its disk is an old copy.
    OldCopyNoticed { host: usize },
    /// A node learned that its disk may lack writes, and began a rebuild.
    Reborn { host: usize },
    /// A node is repairing a table even though another replica is damaged in the same range. Any data held only by
    /// those two replicas is lost.
    DamageShared { host: usize },
    /// A node adopted or retired a layout.
    Adopted { host: usize },
    /// The write `op`, which host `from` has forwarded, reached the node on host `to`.
    ForwardArrived { op: OpId, from: usize, to: usize },
    /// A node founded a cluster.
    Founded,
    /// A node raised its floor.
    Swept,
    /// A node renumbered a key in order to join another cluster with the same name.
    Renumbered { host: usize },
    /// A node joined another cluster with the same name.
    Yielded { host: usize },
    /// A node behaved in a way that no injected fault explains.
    Unexplained { host: usize, kind: &'static str, what: String },
}
