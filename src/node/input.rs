//! Inputs: the events that a driver passes to a node.

use crate::base::id::{ClientTag, NodeId};
use crate::base::time::Now;
use crate::disk::{Disk, DiskError};
use crate::member::load::Usage;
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

/// One event for a node to process.
#[derive(Clone, Debug, Hash)]
pub enum Input {
    /// The time returned by `next_wake` has come. This input is harmless at any other time.
    Wake,
    /// A peer's frame, checked and decoded by `wire::decode`.
    Peer { from: Sender, message: Message },
    /// A peer has closed its connection to this node, so the peer's process has probably ended.
    PeerClosed { node: NodeId },
    /// A client's request. The reply carries the same `tag`. The tags of open requests must be distinct.
    Client { tag: ClientTag, request: Request },
    /// A client's request for a page of up to `max` keys, starting at `from`. Keys are listed slot by slot, in byte
    /// order within each slot.
    List { tag: ClientTag, from: Place, max: u16 },
    /// An operator's orders to change the cluster.
    Order(Orders),
    /// The driver is about to close the node. The node continues to work, but asks its peers to use other nodes.
    Stopping,
    /// A sync that the node requested through the outbox has ended.
    Synced { ticket: SyncTicket, result: Result<(), DiskError> },
    /// A job that the node requested through the outbox has ended.
    JobDone { id: JobId, result: JobResult },
}

/// Everything that a step may use besides the node itself.
pub struct Env<'a> {
    pub now: Now,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
    /// A placement that another node in the same process has computed. If this node has the same layouts, it reuses
    /// that placement to save time and memory. This does not affect the results.
    pub placement: Option<&'a Placement>,
    pub usage: Usage,
    /// Whether another step follows at once. If so, the node postpones its next sync, which then covers the writes of
    /// both steps. The driver must limit the number of such steps in a row.
    pub is_followed: bool,
}

impl<'a> Env<'a> {
    pub fn new(now: Now, disk: &'a mut dyn Disk, out: &'a mut Outbox) -> Env<'a> {
        Env { now, disk, out, placement: None, usage: Usage::default(), is_followed: false }
    }

    /// Returns the placement under the layouts of a valid history; `None` if those layouts cannot be in force at the
    /// same time. Reuses results from the node's `own` placement.
    pub fn placement_during(&self, history: &History, own: Option<&Placement>) -> Option<Placement> {
        let shared = self.placement.filter(|placement| placement.history() == history);
        shared.cloned().or_else(|| Placement::during(history, own))
    }
}
