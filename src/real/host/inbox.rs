//! [`Inbox`]: the bounded queue of all inputs to the node.
//!
//! Peers and clients have separate limits on the number and size of their queued events, so neither can lock out the
//! other. If clients could fill the queue, responses from peers would be dropped, in-flight requests would time out,
//! and an overload would turn into an outage.

use std::boxed::Box;
use std::string::String;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};
use std::vec;
use std::vec::Vec;

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::Edit;
use crate::disk::{DiskError, FileRange};
use crate::node::message::{Message, NO_REPLY};
use crate::node::request::{Command, Outcome, Rejection, Request};
use crate::node::wire::Sender;
use crate::real::host::cluster::Ask;
use crate::real::host::info::Queue;
use crate::real::host::report::Report;
use crate::real::host::topology::Topology;
use crate::real::redis::resp::Value;
use crate::repair::refetch::Place;
use crate::ring::strong::StrongPrefixes;
use crate::storage::{JobId, JobResult, SyncTicket};

/// The maximum number of queued frames, and of queued client requests.
const EVENTS_MAX: usize = 8192;
/// The usual limit on the total size of the queued frames, in bytes.
const BYTES_MAX: usize = 64 << 20;
/// The same limit for clients. By default, it has room for a value of the maximum size from each connection.
const CLIENT_BYTES_MAX: usize = 192 << 20;
/// The lowest value for either limit.
pub const BYTES_MIN: usize = 32 << 20;
/// Dividing [`EVENTS_MAX`] and [`Capacity::peers`] by this gives the load at which connections stop pipelining.
const CLIENT_SHARE: usize = 2;
/// Once the queue holds [`Capacity::peers`] divided by this number, it stops accepting repair data from peers. Repair
/// can wait and must not crowd out clients.
const REPAIR_SHARE: usize = 4;
/// The queue also stops accepting repair data at this many events. Small values reach this limit first.
const REPAIR_EVENTS_MAX: usize = EVENTS_MAX / CLIENT_SHARE * 3 / 4;
/// Once this many client requests are in flight across all connections, each connection may have only one in flight.
/// Every request triggers responses from two or three peers, which also need room in the inbox.
const OPEN_MANY: usize = EVENTS_MAX / CLIENT_SHARE / 4;
/// The fixed-point representation of 100%.
const WHOLE: usize = 1024;

const _: () = {
    // The largest frame must fit in an empty inbox, and the largest request must fit in the clients' share.
    assert!(crate::base::limits::FRAME_MAX < BYTES_MIN);
    assert!(crate::real::redis::resp::REQUEST_MAX < BYTES_MIN);
    // A smaller inbox would drop part of a single batch of repairs.
    assert!(crate::base::limits::BATCH_BYTES <= BYTES_MIN / REPAIR_SHARE);
    assert!(2 * crate::node::repair::deliveries::REPAIRS_IN_FLIGHT < REPAIR_EVENTS_MAX);
};

/// The maximum total sizes of the queued frames and of the queued client requests, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub peers: usize,
    pub clients: usize,
}

impl Default for Capacity {
    fn default() -> Capacity {
        Capacity { peers: BYTES_MAX, clients: CLIENT_BYTES_MAX }
    }
}

/// An event for the node's owner.
#[derive(Debug)]
pub enum Event {
    Peer {
        from: Sender,
        message: Message,
    },
    /// A peer has connected to this node.
    PeerConnected(NodeId),
    /// A peer's connection to this node has closed.
    PeerClosed(NodeId),
    /// After [`Event::PeerClosed`], the peer has not accepted a new connection.
    PeerGone(NodeId),
    Client(Batch),
    Synced {
        ticket: SyncTicket,
        result: Result<(), DiskError>,
        took: Duration,
    },
    JobDone {
        id: JobId,
        result: JobResult,
    },
    /// A prefetch has finished loading this range.
    Loaded(FileRange),
    /// A request to list up to `max` keys starting at `from`.
    List {
        from: Place,
        max: u16,
        ticket: Ticket,
    },
    /// A request for the locally stored versions of a key.
    Peek {
        key: Bytes,
        ticket: Ticket,
    },
    /// A request for the `INFO` output.
    Info {
        ticket: Ticket,
    },
    /// A request for the [`Report`] served on the HTTP port.
    Report {
        ticket: Ticket,
    },
    /// A cluster client's request for the slot-to-node mapping.
    Topology {
        ticket: Ticket,
    },
    /// An operator's request to query or change the cluster.
    Cluster {
        ask: Ask,
        ticket: Ticket,
    },
    /// A request to describe the node's files so that they can be copied.
    Backup {
        ticket: Ticket,
    },
    /// The named thread has panicked, and the node must stop.
    Died(&'static str),
    /// A request to notify peers that the node is about to shut down.
    Stopping,
    /// A request to be notified of a milestone. It replaces any earlier one.
    Await(Milestone, tokio::sync::oneshot::Sender<()>),
    /// A request to process the queued events, close the node, and stop.
    Stop,
}

/// A state that the start or the stop of a node waits for.
#[derive(Clone, Copy, Debug)]
pub enum Milestone {
    /// The node has heard of another member and has checked its clock, or there is no other member.
    PeerHeard,
    /// No peer is waiting for the outcome of a forwarded write.
    ForwardsEnded,
}

/// Requests read from one connection at the same time. They reach the node as one event, so a pipeline pays only once
/// for queueing, updating the load counters and reading the clock.
#[derive(Debug)]
pub struct Batch {
    pub requests: Vec<Asked>,
    pub replies: Replies,
}

/// One request in a [`Batch`].
#[derive(Debug)]
pub struct Asked {
    pub origin: Origin,
    pub request: Request,
    /// See [`Input::Client`](crate::node::input::Input::Client).
    pub wants_context: bool,
}

/// The position of a request on its connection: the sequence number of a command, and the index of the request within
/// that command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    pub seq: u64,
    pub part: u16,
}

/// A batch of responses for one connection.
pub type Answers = Vec<(Origin, Answer)>;
/// The channel that carries responses to a connection.
pub type Replies = UnboundedSender<Answers>;

impl Batch {
    /// Splits the batch into requests that can be answered one by one.
    pub fn into_tickets(self) -> impl Iterator<Item = (Request, Ticket)> {
        let ticket = move |origin| Ticket { origin, replies: self.replies.clone() };
        self.requests.into_iter().map(move |asked| (asked.request, ticket(asked.origin)))
    }
}

/// The destination of a single response.
#[derive(Clone, Debug)]
pub struct Ticket {
    pub origin: Origin,
    pub replies: Replies,
}

impl Ticket {
    /// Delivers the response, unless the connection is closed.
    pub fn answer(self, answer: Answer) {
        let _gone = self.replies.send(vec![(self.origin, answer)]);
    }
}

/// The node's response to one of a command's requests.
#[derive(Clone, Debug)]
pub enum Answer {
    Outcome(Outcome),
    Peek(Box<Result<Siblings, Rejection>>),
    Info(String),
    Topology(Box<Topology>),
    Report(Box<Report>),
    /// The error message for a rejected operator request.
    Refused(String),
    /// The reply to a multi-step command ([`Task`](crate::real::redis::task::Task)).
    Reply(Value),
}

impl Answer {
    /// Returns the outcome, if the response contains one.
    pub fn outcome(self) -> Option<Outcome> {
        match self {
            Answer::Outcome(outcome) => Some(outcome),
            _ => None,
        }
    }
}

impl Event {
    /// Returns the number of requests in a batch, or 1 for any other event.
    pub fn count(&self) -> usize {
        match self {
            Event::Client(batch) => batch.requests.len(),
            _ => 1,
        }
    }

    /// Responds to each client request in the event with `Overloaded`.
    fn refuse(self) {
        let refuse =
            |ticket: Ticket| ticket.answer(Answer::Outcome(Outcome::Rejected(Rejection::Overloaded)));
        match self {
            Event::Client(batch) => batch.into_tickets().for_each(|(_, ticket)| refuse(ticket)),
            Event::List { ticket, .. }
            | Event::Peek { ticket, .. }
            | Event::Info { ticket }
            | Event::Report { ticket }
            | Event::Topology { ticket }
            | Event::Cluster { ticket, .. }
            | Event::Backup { ticket } => refuse(ticket),
            Event::Peer { .. }
            | Event::PeerConnected(_)
            | Event::PeerClosed(_)
            | Event::PeerGone(_)
            | Event::Synced { .. }
            | Event::JobDone { .. }
            | Event::Loaded(_)
            | Event::Died(_)
            | Event::Stopping
            | Event::Await(..)
            | Event::Stop => {}
        }
    }
}

/// The error returned when an event is dropped because the inbox is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

struct Queued {
    event: Event,
    /// The number of bytes that count towards the limit, or `None` if the event is exempt from the limits.
    bytes: Option<usize>,
    arrived: Instant,
}

/// The queued events of all peers or of all clients. A batch counts as one event per request.
#[derive(Debug, Default)]
struct Occupancy {
    events: AtomicUsize,
    bytes: AtomicUsize,
}

#[derive(Debug, Default)]
struct Load {
    capacity: Capacity,
    peers: Occupancy,
    clients: Occupancy,
    /// The number of client requests in progress.
    open: AtomicUsize,
    /// The number of client requests dropped because the inbox was full.
    refused_requests: AtomicU64,
    /// The number of peer frames dropped because the inbox was full.
    refused_frames: AtomicU64,
    /// The delay imposed on a client after each write, in nanoseconds.
    rest: AtomicU64,
    /// The replication factor (N) in the newest layout.
    replicas: AtomicU8,
    /// The number of replicas that each key actually has in that layout.
    copies: AtomicU8,
    /// The strong key prefixes.
    strong: RwLock<Arc<StrongPrefixes>>,
    kept: Kept,
}

/// One flag per slot, indicating whether the node replicates that slot in the newest layout.
#[derive(Debug)]
struct Kept(Box<[AtomicBool]>);

impl Default for Kept {
    fn default() -> Kept {
        Kept((0..SLOTS).map(|_| AtomicBool::default()).collect())
    }
}

/// The sending side of the queue. Sending never blocks.
#[derive(Clone, Debug)]
pub struct Inbox {
    queue: UnboundedSender<Queued>,
    load: Arc<Load>,
}

/// The receiving side of the queue, used only by the node's owner.
#[derive(Debug)]
pub struct Outlet {
    queue: UnboundedReceiver<Queued>,
    waited: Duration,
    load: Arc<Load>,
}

/// Creates an empty queue with the usual capacity and returns both ends.
pub fn new() -> (Inbox, Outlet) {
    with_capacity(Capacity::default())
}

/// Creates an empty queue and returns both ends.
pub fn with_capacity(capacity: Capacity) -> (Inbox, Outlet) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let load = Arc::new(Load { capacity, ..Load::default() });
    (Inbox { queue: sender, load: load.clone() }, Outlet { queue: receiver, waited: Duration::ZERO, load })
}

impl Inbox {
    /// Queues a frame from a peer. `bytes` is the frame's length.
    pub fn offer_peer(&self, from: Sender, message: Message, bytes: usize) -> Result<(), Full> {
        let is_repair = matches!(message, Message::Store { op: NO_REPLY, .. });
        let (queue, bytes_max) = (self.queue(), self.load.capacity.peers);
        if is_repair && (queue.bytes > bytes_max / REPAIR_SHARE || queue.events > REPAIR_EVENTS_MAX) {
            // The next repair round resends the data.
            return Err(Full);
        }
        self.offer(Event::Peer { from, message }, bytes, bytes_max).inspect_err(|Full| {
            self.load.refused_frames.fetch_add(1, Ordering::Relaxed);
        })
    }

    /// Queues an event from a client. If the inbox is full, responds to the event's requests with `Overloaded`.
    pub fn offer_client(&self, event: Event) {
        let size = |Asked { request, .. }: &Asked| request.key.len() + payload(&request.command);
        let bytes = match &event {
            Event::Client(batch) => batch.requests.iter().map(size).sum(),
            Event::Peek { key, .. } | Event::List { from: (_, key), .. } => key.len(),
            _ => 0,
        };
        let count = event.count();
        if self.offer(event, bytes, self.load.capacity.clients).is_err() {
            self.load.refused_requests.fetch_add(count as u64, Ordering::Relaxed);
        }
    }

    /// Adds `requests` to the number of client requests in progress.
    pub fn begun(&self, requests: usize) {
        self.load.open.fetch_add(requests, Ordering::Relaxed);
    }

    /// Subtracts `requests` from the number of client requests in progress. A request finishes when the node responds
    /// or the client's connection closes.
    pub fn ended(&self, requests: usize) {
        let before = self.load.open.fetch_sub(requests, Ordering::Relaxed);
        assert!(before >= requests, "more requests finished than were in progress");
    }

    pub fn queue(&self) -> Queue {
        self.load.queue()
    }

    /// Returns the maximum number of in-flight requests per connection, given the `queues` of a process's members,
    /// which all have this capacity. The limit stays at `max` until the load reaches 50%, then falls to one as the load
    /// grows. Concurrent pipelines therefore slow down instead of being rejected, and an idle connection can always
    /// start a request.
    pub fn depth(&self, queues: impl Iterator<Item = Queue>, max: usize) -> usize {
        let share = |count: usize, most: usize| count.min(most) * WHOLE / most;
        let (mut load, mut open) = (0, 0);
        for Queue { events, bytes, requests } in queues {
            open += requests;
            let queued = share(events, EVENTS_MAX / CLIENT_SHARE)
                .max(share(bytes, self.load.capacity.peers / CLIENT_SHARE));
            // The requests of all members' connections can end up in one inbox.
            load =
                load.max(queued).max(share(requests, OPEN_MANY)).max(share(open, EVENTS_MAX / CLIENT_SHARE));
        }
        (2 * max * (WHOLE - load) / WHOLE).clamp(1, max)
    }

    /// Returns how long a connection must wait after each write before reading more input. The delay is zero unless the
    /// disk cannot keep up.
    pub fn rest(&self) -> Duration {
        Duration::from_nanos(self.load.rest.load(Ordering::Relaxed))
    }

    /// Returns the replication factor (N) in the newest layout, or 0 if the node has no layout yet.
    pub fn replicas(&self) -> u8 {
        self.load.replicas.load(Ordering::Relaxed)
    }

    /// Returns the fewest replicas per key of any layout in force. With too few hosts, that is less than N.
    pub fn copies(&self) -> u8 {
        self.load.copies.load(Ordering::Relaxed)
    }

    /// Returns whether the node is a replica of `slot` in the newest layout.
    pub fn keeps(&self, slot: Slot) -> bool {
        self.load.kept.0[usize::from(slot.0)].load(Ordering::Relaxed)
    }

    /// Returns whether the node is a replica of any slot in the newest layout.
    pub fn has_slots(&self) -> bool {
        (0..SLOTS).any(|slot| self.keeps(Slot(slot)))
    }

    /// Returns the strong key prefixes.
    pub fn strong(&self) -> Arc<StrongPrefixes> {
        self.load.strong.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Queues an event regardless of load. Used for events that must not be lost, such as sync and job completions,
    /// alarms and the stop event.
    pub fn deliver(&self, event: Event) {
        // If the owner has exited, the event is no longer relevant.
        let _ended = self.queue.send(Queued { event, bytes: None, arrived: Instant::now() });
    }

    /// Returns whether the owner has exited.
    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    fn offer(&self, event: Event, bytes: usize, bytes_max: usize) -> Result<(), Full> {
        // The event is counted before the check so that two senders cannot both claim the last free position in the
        // queue.
        let (count, used) = (event.count(), self.load.of(&event));
        let events = used.events.fetch_add(count, Ordering::Relaxed) + count;
        let total = used.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let refused = match events <= EVENTS_MAX && total <= bytes_max {
            true => match self.queue.send(Queued { event, bytes: Some(bytes), arrived: Instant::now() }) {
                Ok(()) => return Ok(()),
                Err(unsent) => unsent.0.event,
            },
            false => event,
        };
        used.remove(count, bytes);
        refused.refuse();
        Err(Full)
    }
}

impl Load {
    fn of(&self, event: &Event) -> &Occupancy {
        if let Event::Peer { .. } = event { &self.peers } else { &self.clients }
    }

    fn queue(&self) -> Queue {
        let read = |count: &AtomicUsize| count.load(Ordering::Relaxed);
        Queue {
            events: read(&self.peers.events) + read(&self.clients.events),
            bytes: read(&self.peers.bytes) + read(&self.clients.bytes),
            requests: read(&self.open),
        }
    }
}

impl Occupancy {
    fn remove(&self, events: usize, bytes: usize) {
        self.events.fetch_sub(events, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Outlet {
    /// Sets how long each connection must wait after each write.
    pub fn set_rest(&self, rest: Duration) {
        let nanos = u64::try_from(rest.as_nanos()).unwrap_or(u64::MAX);
        self.load.rest.store(nanos, Ordering::Relaxed);
    }

    /// Sets the replication factor that [`Inbox::replicas`] returns.
    pub fn set_replicas(&self, replicas: u8) {
        self.load.replicas.store(replicas, Ordering::Relaxed);
    }

    /// Sets the number that [`Inbox::copies`] returns.
    pub fn set_copies(&self, copies: u8) {
        self.load.copies.store(copies, Ordering::Relaxed);
    }

    /// Sets the slots for which [`Inbox::keeps`] returns true.
    pub fn set_kept(&self, keeps: impl Fn(Slot) -> bool) {
        (0..)
            .zip(&self.load.kept.0)
            .for_each(|(slot, kept)| kept.store(keeps(Slot(slot)), Ordering::Relaxed));
    }

    /// Sets the prefixes that [`Inbox::strong`] returns.
    pub fn set_strong(&self, strong: StrongPrefixes) {
        *self.load.strong.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(strong);
    }

    /// Returns how many client requests and peer frames have been dropped so far because the inbox was full.
    pub fn refused(&self) -> (u64, u64) {
        let count = |refused: &AtomicU64| refused.load(Ordering::Relaxed);
        (count(&self.load.refused_requests), count(&self.load.refused_frames))
    }

    /// Returns the node's current backlog.
    pub fn queue(&self) -> Queue {
        self.load.queue()
    }

    /// Returns how long the latest event has waited, or zero if the queue has since been found empty.
    pub fn waited(&self) -> Duration {
        self.waited
    }

    /// Waits up to `wait` for the next event. If `wait` is `None`, waits indefinitely.
    pub async fn next(&mut self, wait: Option<Duration>) -> Option<Event> {
        let queued = match wait {
            None => self.queue.recv().await,
            Some(wait) => tokio::time::timeout(wait, self.queue.recv()).await.ok().flatten(),
        };
        self.taken(queued)
    }

    /// Returns the next event, if any.
    pub fn take(&mut self) -> Option<Event> {
        let queued = self.queue.try_recv().ok();
        self.taken(queued)
    }

    fn taken(&mut self, queued: Option<Queued>) -> Option<Event> {
        self.waited = queued.as_ref().map_or(Duration::ZERO, |queued| queued.arrived.elapsed());
        let Queued { event, bytes, .. } = queued?;
        if let Some(bytes) = bytes {
            self.load.of(&event).remove(event.count(), bytes);
        }
        Some(event)
    }
}

/// Returns the size of the values and the context in a command, in bytes.
pub fn payload(command: &Command) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len());
    match command {
        Command::Put { value, context, .. } => value.len() + len(context),
        Command::Get { context } | Command::Delete { context } => len(context),
        Command::Alter(_) => command.value_bytes(),
        Command::Edit { edits } => {
            let field = |edit: &Edit| edit.field.as_ref().map_or(0, |field| field.len());
            edits.iter().map(|edit| edit.update.bytes() + field(edit)).sum()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Generation, OpId};
    use crate::node::request::Options;
    use crate::ring::layout::LayoutId;

    fn gets(count: u64, replies: &Replies) -> Event {
        let request = Request {
            key: Bytes::from("key"),
            command: Command::Get { context: None },
            options: Options::default(),
            id: None,
        };
        let asked =
            |seq| Asked { origin: Origin { seq, part: 0 }, request: request.clone(), wants_context: true };
        Event::Client(Batch { requests: (0..count).map(asked).collect(), replies: replies.clone() })
    }

    fn get(replies: &Replies) -> Event {
        gets(1, replies)
    }

    #[test]
    fn a_batch_counts_as_one_event_per_request_and_is_refused_as_a_whole() {
        let (inbox, mut outlet) = new();
        let (replies, mut answers) = tokio::sync::mpsc::unbounded_channel();
        inbox.offer_client(gets(EVENTS_MAX as u64 - 2, &replies));
        inbox.offer_client(gets(3, &replies));
        let refused = std::iter::from_fn(|| answers.try_recv().ok()).flatten().map(|(origin, answer)| {
            assert_eq!(answer.outcome(), Some(Outcome::Rejected(Rejection::Overloaded)));
            origin.seq
        });
        assert_eq!(refused.collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!((outlet.refused(), outlet.queue().events), ((3, 0), EVENTS_MAX - 2));
        outlet.take().expect("the first batch is queued");
        assert_eq!((outlet.queue().events, outlet.queue().bytes), (0, 0));
    }

    const PEER: Sender = Sender {
        node: NodeId(2),
        generation: Generation::nth(1),
        layout: LayoutId { founding: 0, version: 1 },
        version: crate::node::wire::VERSION,
    };

    #[test]
    fn peers_and_clients_cannot_lock_each_other_out() {
        let (inbox, mut outlet) = new();
        let (replies, _answers) = tokio::sync::mpsc::unbounded_channel();
        for _ in 0..=EVENTS_MAX {
            inbox.offer_client(get(&replies));
            let _full = inbox.offer_peer(PEER, Message::LayoutWanted, 100);
        }
        assert_eq!(outlet.refused(), (1, 1));
        inbox.deliver(Event::Stop);
        let drained = std::iter::from_fn(|| outlet.take()).count();
        assert_eq!(drained, 2 * EVENTS_MAX + 1, "a full inbox should still accept the stop event");
        assert_eq!((outlet.queue().events, outlet.queue().bytes), (0, 0));
    }

    #[test]
    fn the_outlet_reports_how_long_an_event_has_waited() {
        let ((inbox, mut outlet), pause) = (new(), Duration::from_millis(2));
        inbox.deliver(Event::Stop);
        std::thread::sleep(pause);
        assert!(outlet.take().is_some() && outlet.waited() >= pause);
        assert!(outlet.take().is_none() && outlet.waited().is_zero());
    }

    #[test]
    fn the_inbox_limits_the_total_size_of_its_events() {
        let (inbox, mut outlet) = new();
        let (replies, _answers) = tokio::sync::mpsc::unbounded_channel();
        let offer = || inbox.offer(get(&replies), CLIENT_BYTES_MAX / 4, CLIENT_BYTES_MAX);
        assert_eq!((0..8).filter(|_| offer().is_ok()).count(), 4);
        outlet.take().expect("four events are queued");
        assert_eq!(offer(), Ok(()));
        assert_eq!(offer(), Err(Full));
        assert_eq!(outlet.refused(), (0, 0), "`offer` itself should not count refusals");
        inbox.offer_client(get(&replies));
        assert_eq!(outlet.refused(), (1, 0));
    }

    #[test]
    fn a_small_inbox_slows_pipelines_down_before_it_refuses_anything() {
        let (inbox, outlet) = with_capacity(Capacity { peers: 200, clients: "key".len() });
        let (replies, _answers) = tokio::sync::mpsc::unbounded_channel();
        for expected in [Ok(()), Ok(()), Err(Full)] {
            assert_eq!(inbox.offer_peer(PEER, Message::LayoutWanted, 100), expected);
            assert_eq!(inbox.depth([inbox.queue()].into_iter(), 100), 1);
            inbox.offer_client(get(&replies));
        }
        assert_eq!(outlet.refused(), (2, 1));
    }

    #[test]
    fn repair_traffic_leaves_room_for_clients() {
        let (inbox, mut outlet) = new();
        let (replies, _answers) = tokio::sync::mpsc::unbounded_channel();
        for bytes in [200, 1 << 20] {
            let store = |op| {
                let (key, siblings) = (Bytes::from("key"), Arc::new(Siblings::default()));
                inbox.offer_peer(PEER, Message::Store { op, key, siblings, early: false }, bytes)
            };
            assert!((0..).take_while(|_| store(NO_REPLY).is_ok()).count() > 0);
            assert_eq!(store(OpId(1)), Ok(()));
            inbox.offer_client(get(&replies));
            assert_eq!(outlet.refused(), (0, 0));
            while outlet.take().is_some() {}
        }
    }

    #[test]
    fn the_per_connection_limit_shrinks_as_the_inbox_fills() {
        let (inbox, mut outlet) = new();
        let (replies, _answers) = tokio::sync::mpsc::unbounded_channel();
        let limit = || inbox.depth([inbox.queue()].into_iter(), 100);
        assert_eq!(limit(), 100);
        for (open, depth) in [(OPEN_MANY / 2, 100), (OPEN_MANY / 4, 50), (OPEN_MANY / 4, 1), (OPEN_MANY, 1)] {
            inbox.begun(open);
            assert_eq!(limit(), depth);
        }
        inbox.ended(2 * OPEN_MANY);
        assert_eq!(limit(), 100);
        while inbox.offer(get(&replies), 0, BYTES_MAX).is_ok() {}
        assert_eq!(limit(), 1, "the clients' share should be full");
        while outlet.take().is_some() {}
        inbox.offer(get(&replies), BYTES_MAX * 3 / 8, BYTES_MAX).expect("the inbox is empty");
        assert_eq!(limit(), 50, "the limit should halve when the clients' share is 75% full");
    }

    #[test]
    fn the_limit_depends_on_all_members_of_a_process() {
        let (inbox, _outlet) = new();
        let queue = |events, requests| Queue { events, bytes: 0, requests };
        assert_eq!(inbox.depth([queue(0, 0), queue(EVENTS_MAX, 0)].into_iter(), 100), 1);
        assert_eq!(
            [2, 8].map(|members| inbox.depth((0..members).map(|_| queue(0, OPEN_MANY / 2)), 100)),
            [100, 1]
        );
    }
}
