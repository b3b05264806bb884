//! Effects: the actions that a node requests from its driver. The driver owns the buffers for these effects, and drains
//! the buffers after every step. The buffers keep their capacity, so most steps allocate no memory for effects.

use alloc::vec::Vec;

use crate::base::id::{Address, ClientTag, NodeId};
use crate::disk::DiskError;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::storage::SyncRequest;
use crate::storage::{Job, JobId};

/// The effects of one step, grouped by kind. Within each kind, they are in the order in which the node requested them.
#[derive(Clone, Debug, Default)]
pub struct Outbox {
    /// Messages to send. The network may lose them.
    pub sends: Vec<Send>,
    /// Replies to clients.
    pub replies: Vec<Reply>,
    /// Syncs to perform; `Input::Synced` reports the completion of each sync.
    pub syncs: Vec<SyncRequest>,
    /// Jobs to run in the background; `Input::JobDone` reports the completion of each job.
    pub jobs: Vec<(JobId, Job)>,
    /// Addresses of peers, learned from gossip.
    pub addresses: Vec<(NodeId, Address)>,
    /// Events to count and report.
    pub facts: Vec<Fact>,
    /// The reason why the node cannot continue; `None` if it can. If it cannot, the driver has to stop the node. At its
    /// next start, the node recovers its state from the disk.
    pub halt: Option<Halt>,
}

impl Outbox {
    /// Empties every buffer, but keeps its capacity.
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
    /// The address of a seed, if this address does not belong to any known member.
    Address(Address),
}

/// A reply to a client.
#[derive(Clone, Debug, Hash)]
pub struct Reply {
    pub tag: ClientTag,
    pub outcome: Outcome,
}

/// The reason why a node stops itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Halt {
    /// An attempt to write or sync the log, the manifest or the directory has failed, so the node cannot tell which
    /// data is durable.
    Storage(DiskError),
    /// Another process with a newer generation is running under this node's identity.
    Superseded,
    /// Another process has replied under this node's identity, from [another address](crate::node::duplicate).
    Duplicate,
}
