//! Effects: the actions that a node requests from its driver. The driver owns the buffers for these effects and drains
//! them after every step. The buffers retain their capacity, so most steps allocate no memory for effects.

use alloc::vec::Vec;

use crate::base::id::{Address, ClientTag, NodeId};
use crate::disk::DiskError;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::storage::SyncRequest;
use crate::storage::{Job, JobId};

/// The effects of one step, grouped by kind. Effects of the same kind appear in the order in which they were requested.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    /// Messages to send. The network may drop them.
    pub sends: Vec<Send>,
    /// Replies to clients.
    pub replies: Vec<Reply>,
    /// Syncs to perform; `Input::Synced` reports each completion.
    pub syncs: Vec<SyncRequest>,
    /// Jobs to run in the background; `Input::JobDone` reports each completion.
    pub jobs: Vec<(JobId, Job)>,
    /// Peer addresses learned through gossip; `None` for a node that has been forgotten.
    pub addresses: Vec<(NodeId, Option<Address>)>,
    /// Events to count and report.
    pub facts: Vec<Fact>,
    /// The reason the node cannot continue, if any. If this field is set, the driver must stop the node. The node
    /// recovers its state from disk on restart.
    pub halt: Option<Halt>,
}

impl Outbox {
    /// Clears every buffer while retaining its capacity.
    pub fn clear(&mut self) {
        self.sends.clear();
        self.replies.clear();
        self.syncs.clear();
        self.jobs.clear();
        self.addresses.clear();
        self.facts.clear();
        self.halt = None;
    }
}

/// A message to send.
#[derive(Clone, Debug, Hash)]
pub struct Send {
    pub to: Target,
    pub message: Message,
}

/// The recipient of a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    Node(NodeId),
    /// A seed address that does not belong to any known member.
    Address(Address),
}

/// A reply to a client.
#[derive(Clone, Debug, Hash)]
pub struct Reply {
    pub tag: ClientTag,
    pub outcome: Outcome,
}

/// The reason a node halted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Halt {
    /// Writing or syncing the log, manifest or directory failed, so the node cannot tell which data is durable.
    Storage(DiskError),
    /// Another process with a newer generation is running under this node's identity.
    Superseded,
    /// Another process has replied under this node's identity from [another address](crate::node::duplicate).
    Duplicate,
    /// The disk is new, and the one that it replaces has the only copy of this node's keys.
    DataMissing,
}

impl From<DiskError> for Halt {
    fn from(error: DiskError) -> Halt {
        Halt::Storage(error)
    }
}
