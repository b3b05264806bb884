//! The events that change the state of a world.

use std::boxed::Box;
use std::sync::Arc;

use crate::base::time::Instant;
use crate::node::request::Outcome;
use crate::sim::world::trace::Trace;
use crate::storage::JobId;

/// An event in a world. Nodes, clients and faults are numbered from 0. An event with a `boot` number has no effect if
/// the node has restarted since the event was scheduled.
#[derive(Clone, Debug, Hash)]
pub enum Event {
    /// A host is powered on for the first time.
    Start { node: u32 },
    /// A frame arrives. `sum` is the frame's checksum.
    Deliver { from: u32, to: u32, sum: u64, frame: Arc<[u8]> },
    /// A node learns that a peer's process has exited, because the peer's operating system closed the connection.
    Closed { from: u32, to: u32 },
    /// A corrupt frame arrives.
    Garbled { from: u32, to: u32, sum: u64, frame: Arc<[u8]> },
    /// A host's processor is ready for the next input in its queue.
    Ready { node: u32, boot: u32 },
    /// A node's deadline may have been reached.
    Wake { node: u32, boot: u32 },
    /// A sync completes.
    Synced { node: u32, boot: u32, sync: u64 },
    /// The next slice of a job runs.
    Slice { node: u32, boot: u32, job: JobId },
    /// A client starts its next operation.
    Issue { client: u32 },
    /// A client's request arrives at a node.
    Request { client: u32, ordinal: u32 },
    /// A response arrives at a client. The outcome is `None` if the connection was refused because the node was not
    /// running or its queue was full.
    Answer { client: u32, ordinal: u32, outcome: Option<Box<Outcome>> },
    /// A client checks whether its operation has timed out.
    Impatience { client: u32 },
    /// The lister requests the next page of keys.
    List,
    /// A fault starts.
    Fault { index: usize },
    /// One of the adversary's faults starts waiting for a target.
    Aim { index: usize },
    /// The world forces a pending crash or retries a node's clean shutdown.
    Strike { index: usize },
    /// A fault ends.
    Heal { index: usize },
    /// An operator reissues an order that no node has accepted.
    Order { index: usize },
    /// The world saves a copy of a disk so that a later fault can restore it.
    Copy { index: usize },
    /// The supervisor restarts a node that stopped because of a disk problem.
    Supervise { node: u32, boot: u32 },
    /// Clients stop, all faults end, and all nodes start.
    Calm,
    /// A running node loses power and restarts at once. This event is scheduled only to debug a run or explain a
    /// failure.
    Reboot { node: u32 },
    /// An operator stops a node of a recovered cluster, works on its machine, and starts it again.
    Maintain { node: u32, work: Maintenance },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Maintenance {
    Restart,
    PowerCut,
    /// The disk reverts to its last snapshot.
    Restore,
    Wipe,
    /// The node is replaced with one that has an empty disk and a new identity.
    Replace,
}

impl Maintenance {
    /// Returns the rest of a sentence that begins with the node's name.
    pub fn told(self) -> &'static str {
        match self {
            Maintenance::Restart => "restarts",
            Maintenance::PowerCut => "loses power",
            Maintenance::Restore => "reverts to a snapshot",
            Maintenance::Wipe => "loses its disk",
            Maintenance::Replace => "is replaced",
        }
    }
}

impl Event {
    /// Returns the event kind and the index of the node, client or fault involved.
    pub fn label(&self) -> (&'static str, u64) {
        match *self {
            Event::Start { node } => ("start", node.into()),
            Event::Deliver { to, .. } => ("deliver", to.into()),
            Event::Closed { to, .. } => ("closed", to.into()),
            Event::Garbled { to, .. } => ("garbled", to.into()),
            Event::Ready { node, .. } => ("ready", node.into()),
            Event::Wake { node, .. } => ("wake", node.into()),
            Event::Synced { node, .. } => ("synced", node.into()),
            Event::Slice { node, .. } => ("slice", node.into()),
            Event::Issue { client } => ("issue", client.into()),
            Event::Request { client, .. } => ("request", client.into()),
            Event::Answer { client, .. } => ("answer", client.into()),
            Event::Impatience { client } => ("impatience", client.into()),
            Event::Fault { index } => ("fault", index as u64),
            Event::Aim { index } => ("aim", index as u64),
            Event::Strike { index } => ("strike", index as u64),
            Event::Heal { index } => ("heal", index as u64),
            Event::Order { index } => ("order", index as u64),
            Event::Copy { index } => ("copy", index as u64),
            Event::Supervise { node, .. } => ("supervise", node.into()),
            Event::List => ("list", 0),
            Event::Calm => ("calm", 0),
            Event::Reboot { node } => ("reboot", node.into()),
            Event::Maintain { node, .. } => ("maintain", node.into()),
        }
    }

    /// Adds the event to the trace. Each kind of event has a fixed number, so that adding a new kind does not change
    /// the traces of existing seeds.
    pub fn trace(&self, at: Instant, trace: &mut Trace) {
        let (kind, detail) = match self {
            Event::Start { .. } => (1, 0),
            Event::Deliver { from, sum, .. } => (2, *sum ^ u64::from(*from)),
            Event::Ready { boot, .. } => (3, u64::from(*boot)),
            Event::Wake { boot, .. } => (4, u64::from(*boot)),
            Event::Synced { sync, .. } => (5, *sync),
            Event::Slice { job, .. } => (6, job.0),
            Event::Issue { .. } => (7, 0),
            Event::Request { ordinal, .. } => (8, u64::from(*ordinal)),
            Event::Answer { outcome, .. } => {
                trace.value(outcome);
                (9, 0)
            }
            Event::Impatience { .. } => (10, 0),
            Event::Fault { .. } => (11, 0),
            Event::Heal { .. } => (12, 0),
            Event::List => (22, 0),
            Event::Calm => (13, 0),
            Event::Reboot { .. } => (21, 0),
            Event::Maintain { work, .. } => (23, *work as u64),
            Event::Strike { .. } => (14, 0),
            Event::Order { .. } => (20, 0),
            Event::Garbled { from, sum, .. } => (15, *sum ^ u64::from(*from)),
            Event::Copy { .. } => (16, 0),
            Event::Supervise { boot, .. } => (17, u64::from(*boot)),
            Event::Aim { .. } => (18, 0),
            Event::Closed { from, .. } => (19, u64::from(*from)),
        };
        let (_, whom) = self.label();
        trace.word(at.0);
        trace.word((kind << 32) | whom);
        trace.word(detail);
    }
}
