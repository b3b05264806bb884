//! Inputs: the events that a driver passes to a node.

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, NodeId};
use crate::base::time::{Duration, Now};
use crate::disk::{Disk, DiskError};
use crate::member::meter::Usage;
use crate::node::cluster::plan::Orders;
use crate::node::message::Message;
use crate::node::outbox::Outbox;
use crate::node::request::Request;
use crate::node::wire::Sender;
use crate::repair::refetch::Place;
use crate::ring::history::History;
use crate::ring::placement::Placement;
use crate::storage::SyncTicket;
use crate::storage::{JobId, JobResult};

/// An event for a node to process.
#[derive(Clone, Debug, Hash)]
pub enum Input {
    /// The deadline returned by `next_wake` has been reached. This input is harmless at any other time.
    Wake,
    /// A frame from a peer, validated and decoded by `wire::decode`.
    Peer { from: Sender, message: Message },
    /// A peer has closed its connection to this node. It `is_gone` if it accepts no new connection either, probably
    /// because its process has exited.
    PeerClosed { node: NodeId, is_gone: bool },
    /// A client's request. The reply carries the same `tag`. Tags must be unique among outstanding requests. If
    /// `wants_context` is false, the node may skip computing the context of a successful outcome and leave it empty.
    Client { tag: ClientTag, request: Request, wants_context: bool },
    /// A client's request for a page of up to `max` keys, starting at `from`. Keys are listed slot by slot, in byte
    /// order within each slot.
    List { tag: ClientTag, from: Place, max: u16 },
    /// An operator's orders to change the cluster.
    Order(Orders),
    /// The driver is about to shut the node down. The node keeps running but asks its peers to use other nodes.
    Stopping,
    /// A sync requested through the outbox has completed.
    Synced { ticket: SyncTicket, result: Result<(), DiskError> },
    /// A job requested through the outbox has completed.
    JobDone { id: JobId, result: JobResult },
}

impl Input {
    /// Returns the key if the input is a request to read or write a single key.
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Input::Client { request, .. } => Some(&request.key),
            Input::Peer { message, .. } => match message {
                Message::Store { key, .. }
                | Message::Hint { key, .. }
                | Message::Fetch { key, .. }
                | Message::Register { key, .. } => Some(key),
                _ => message.forwarding().map(|forwarding| &forwarding.request.key),
            },
            _ => None,
        }
    }
}

/// The environment for a step: everything that the step may use apart from the node itself.
pub struct Env<'a> {
    pub now: Now,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
    /// A placement computed by another node in the same process. If this node has the same layouts, it reuses the
    /// placement to save time and memory. Reuse does not affect the results.
    pub placement: Option<&'a Placement>,
    pub usage: Usage,
    /// Whether another step follows immediately. If so, the node defers syncing so that a single sync covers the writes
    /// from both steps. The driver must limit how many consecutive steps set this flag.
    pub is_followed: bool,
    /// How long the input has waited in the driver's queue.
    pub waited: Duration,
    /// Whether the node has just been restored from a backup, and members that it does not know may yet contact it. If
    /// so, it holds up sweeps and proposes no automatic layout changes, because both would discard those members' data.
    pub awaits_members: bool,
}

impl<'a> Env<'a> {
    pub fn new(now: Now, disk: &'a mut dyn Disk, out: &'a mut Outbox) -> Env<'a> {
        Env {
            now,
            disk,
            out,
            placement: None,
            usage: Usage::default(),
            is_followed: false,
            waited: Duration::ZERO,
            awaits_members: false,
        }
    }

    /// Returns the placement under the layouts of a valid history, or `None` if those layouts cannot be in force at the
    /// same time. Reuses results from the node's `own` placement.
    pub fn placement_during(&self, history: &History, own: Option<&Placement>) -> Option<Placement> {
        let shared = self.placement.filter(|placement| placement.history() == history);
        shared.cloned().or_else(|| Placement::during(history, own))
    }
}
