//! Sends frames to peers. Two nodes use a separate connection for each direction; the
//! [`peer`](crate::real::peers::peer) module is the receiving side.
//!
//! The core tolerates lost frames, so a frame is dropped if the queue is full, the address is unknown or the connection
//! fails. However, frames should not arrive *late*: a write whose client has already received a timeout could undo that
//! client's later writes. A link therefore has a *patience*, which equals the node's request timeout. The link closes a
//! connection whose peer has acknowledged nothing for that long, so that TCP does not deliver the frames when a
//! partition heals. It also drops the frames that have waited too long for a connection.
//!
//! A proxy acknowledges bytes whether or not it forwards them, so a link also [reconnects](Links::renew_stalled) if its
//! peer does not reply.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;
use std::io;
use std::net::SocketAddr;
use std::string::ToString;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::vec::Vec;

use tokio::io::AsyncReadExt;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tracing::{debug, info, warn};

use crate::base::id::{Address, ClusterId, NodeId};
use crate::base::limits::{MEMBERS_MAX, frame_max};
use crate::node::message::Message;
use crate::node::outbox::Target;
use crate::node::wire::{self, Sender};
use crate::real::host::socket::{SILENCE, fail_after};
use crate::real::peers::names::{self, Name, Resolver};
use crate::real::peers::record::{Keys, spare_capacity};
use crate::real::peers::refusals::Refusals;
use crate::real::peers::trust::Trust;
use crate::real::tls::mutual::is_about_a_certificate;
use crate::real::tls::transport::Transport;

/// The size limit for one peer's queue, as a multiple of the maximum frame length. Once the limit is reached, further
/// frames are dropped.
const QUEUED_MAX: usize = 4;
/// The number of bytes that a connection must accept within [`SILENCE`]. A whole batch may take much longer.
const WRITE_MAX: usize = 256 << 10;
/// The timeout for a connection attempt and for the greeting that follows it.
const CONNECT: Duration = Duration::from_secs(2);
const NO_GREETING: &str = "the port is open but does not answer: check that it is a `peer` port, not a client port, \
                           and that the node is not hung";
/// The minimum and maximum backoff after a failed connection attempt. The backoff doubles with each consecutive
/// failure.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// How long a link may need to reach a machine that has come back, however short the gossip rounds are.
pub const RECONNECT: Duration = CONNECT.saturating_add(BACKOFF.1);
/// The least patience. TCP needs this long for two retransmissions.
const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// How long a peer must be unresponsive, and its connection open, before the link reconnects.
const STALL: Duration = Duration::from_secs(5);

/// The number of consecutive connection failures after which a warning is logged.
const FAILURES: usize = 4;
/// A peer that ends this many connections in a row, each within [`BRIEF`], is rejecting this node's frames.
const BRIEF_MAX: u64 = 3;
const BRIEF: Duration = Duration::from_millis(500);

/// The links to all peers.
#[derive(Debug)]
pub struct Links {
    cluster: ClusterId,
    trust: Trust,
    /// Once this many bytes are queued for one peer, further frames are dropped.
    queue_max: usize,
    timing: Timing,
    resolver: Resolver,
    runtime: Handle,
    nodes: BTreeMap<NodeId, Address>,
    links: BTreeMap<Address, Link>,
    /// The latest [probe](Links::probe) of each peer.
    probes: BTreeMap<NodeId, AbortHandle>,
    /// The queues that have just become non-empty. The next flush wakes their links.
    fresh: Vec<Arc<Queue>>,
    /// When the link to each peer was last checked for a stall, and the peers that did not reply then.
    unresponsive: (Instant, BTreeSet<NodeId>),
    pub refusals: Refusals,
}

#[derive(Clone, Copy, Debug)]
struct Timing {
    backoff_max: Duration,
    patience: Duration,
}

#[derive(Debug)]
struct Link {
    queue: Arc<Queue>,
    task: AbortHandle,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The encoded frames queued for one peer.
#[derive(Debug, Default)]
struct Queue {
    frames: Mutex<Vec<u8>>,
    filled: Notify,
    /// The signal that cuts short the backoff after a failed connection attempt.
    retry: Notify,
    /// The signal that ends a connection which has been open for at least [`STALL`].
    renew: Notify,
    /// Whether the address belongs to a known node, as opposed to being only a seed.
    has_node: AtomicBool,
}

impl Queue {
    fn frames(&self) -> MutexGuard<'_, Vec<u8>> {
        self.frames.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_empty(&self) -> bool {
        self.frames().is_empty()
    }

    fn is_for_seed(&self) -> bool {
        !self.has_node.load(Ordering::Relaxed)
    }

    async fn stalls(&self) {
        tokio::time::sleep(STALL).await;
        self.renew.notified().await;
    }

    /// Waits until the queue is non-empty, then takes all its frames. `spare` becomes the queue's new buffer, so a link
    /// normally needs only two buffers.
    async fn take(&self, mut spare: Vec<u8>) -> Vec<u8> {
        let capacity = spare_capacity(spare.len());
        spare.clear();
        spare.shrink_to(capacity);
        while self.is_empty() {
            self.filled.notified().await;
        }
        core::mem::replace(&mut self.frames(), spare)
    }
}

impl Links {
    /// Creates an empty set of links whose connections will run on `runtime`. Values can be up to `value_max` bytes
    /// long.
    pub fn new(cluster: ClusterId, trust: Trust, value_max: u32, runtime: Handle) -> Links {
        let (nodes, links) = (BTreeMap::new(), BTreeMap::new());
        let queue_max = QUEUED_MAX * frame_max(value_max as usize);
        let timing = Timing { backoff_max: BACKOFF.1, patience: SILENCE };
        Links {
            cluster,
            trust,
            queue_max,
            timing,
            resolver: names::system,
            runtime,
            nodes,
            links,
            probes: BTreeMap::new(),
            fresh: Vec::new(),
            unresponsive: (Instant::now(), BTreeSet::new()),
            refusals: Refusals::default(),
        }
    }

    /// Makes a link with queued frames try to connect at least once per `interval`, and give up on frames after about
    /// `patience`.
    pub fn timed(self, interval: Duration, patience: Duration) -> Links {
        let backoff_max = interval.clamp(BACKOFF.0, BACKOFF.1);
        Links { timing: Timing { backoff_max, patience: patience.clamp(PATIENCE_MIN, SILENCE) }, ..self }
    }

    /// Sets the address of `node`. Closes the link to its previous address unless another node uses that address.
    pub fn learn(&mut self, node: NodeId, address: &Address) {
        if self.nodes.len() >= MEMBERS_MAX && !self.nodes.contains_key(&node) {
            warn!("ignoring {node}: the cluster has more than {MEMBERS_MAX} members");
            return;
        }
        let before = self.nodes.insert(node, address.clone());
        self.close_unused(before);
    }

    /// Drops the address of `node`, and closes the link to it unless another node uses that address.
    pub fn forget(&mut self, node: NodeId) {
        self.cancel_probe(node);
        let before = self.nodes.remove(&node);
        self.close_unused(before);
    }

    fn close_unused(&mut self, address: Option<Address>) {
        if let Some(unused) = address.filter(|address| self.nodes.values().all(|used| used != address)) {
            self.links.remove(&unused);
            self.refusals.forget(&unused.0);
        }
    }

    /// Cuts short the backoff before the next attempt to connect to `node`. Call this method when a connection arrives
    /// from `node`, which proves that the peer is running.
    pub fn retry(&mut self, node: NodeId) {
        self.cancel_probe(node);
        if let Some(link) = self.nodes.get(&node).and_then(|address| self.links.get(address)) {
            link.queue.retry.notify_one();
        }
    }

    /// Calls `if_gone` unless `node` promptly answers the greeting of a new connection. A proxy or a firewall may have
    /// reset the previous one, and a proxy accepts connections even if nothing is behind it.
    pub fn probe(&mut self, node: NodeId, if_gone: impl FnOnce() + Send + 'static) {
        self.cancel_probe(node);
        let Some(address) = self.nodes.get(&node) else { return if_gone() };
        let (mut name, trust) = (Name::new(address.to_string(), self.resolver), self.trust.clone());
        let patience = self.timing.patience;
        // Only a running node can refuse the credentials. A local firewall gives an error of the same kind.
        let is_refusal = |error: io::Error| {
            error.kind() == io::ErrorKind::PermissionDenied && error.raw_os_error().is_none()
        };
        let probe = self.runtime.spawn(async move {
            let opened = tokio::time::timeout(patience, open(&mut name, &trust, &mut 0, patience)).await;
            if !opened.is_ok_and(|opened| opened.err().is_none_or(is_refusal)) {
                if_gone();
            }
        });
        self.probes.insert(node, probe.abort_handle());
    }

    fn cancel_probe(&mut self, node: NodeId) {
        self.probes.remove(&node).iter().for_each(AbortHandle::abort);
    }

    /// Replaces the connection to each peer that has not replied for a while. Call this method often. A node
    /// shares its link with its dead predecessors at the same address, so one reply is enough.
    ///
    /// A node that `seeks_cluster` also replaces the connections to its seeds. A load balancer may have sent them to
    /// this node itself, or to another one without a layout.
    pub fn renew_stalled(&mut self, now: Instant, seeks_cluster: bool, replies: impl Fn(NodeId) -> bool) {
        if now < self.unresponsive.0 + STALL {
            return;
        }
        let seeds = self.links.values().filter(|link| seeks_cluster && link.queue.is_for_seed());
        seeds.for_each(|link| link.queue.renew.notify_waiters());
        let replying = self.nodes.iter().filter(|(node, _)| replies(**node));
        let alive: BTreeSet<&Address> = replying.map(|(_, address)| address).collect();
        let stalled = self.nodes.iter().filter(|(_, address)| !alive.contains(address));
        let peers: BTreeSet<NodeId> = stalled.map(|(&node, _)| node).collect();
        let links =
            peers.intersection(&self.unresponsive.1).filter_map(|node| self.links.get(&self.nodes[node]));
        links.for_each(|link| link.queue.renew.notify_waiters());
        self.unresponsive = (now, peers);
    }

    /// Queues `message` and returns true, or drops it and returns false. Each call needs the current `sender`, because
    /// a running node's generation can change, and peers reject frames from an old generation.
    pub fn send(&mut self, sender: Sender, to: &Target, message: &Message) -> bool {
        let address = match to {
            Target::Address(address) => address,
            Target::Node(node) => match self.nodes.get(node) {
                Some(address) => address,
                None => return false,
            },
        };
        if !self.links.contains_key(address) {
            if self.links.len() >= 2 * MEMBERS_MAX {
                return false;
            }
            let name = Name::new(address.to_string(), self.resolver);
            let link = Link::new(&self.runtime, name, self.trust.clone(), self.timing, self.refusals.clone());
            self.links.insert(address.clone(), link);
        }
        let queue = &self.links[address].queue;
        if let Target::Node(_) = to {
            queue.has_node.store(true, Ordering::Relaxed);
        }
        let mut frames = queue.frames();
        let before = frames.len();
        if before >= self.queue_max {
            return false;
        }
        wire::encode(self.cluster, sender, message, &mut frames);
        drop(frames);
        if before == 0 {
            self.fresh.push(queue.clone());
        }
        true
    }

    /// Wakes the links that have new frames. Calling this method once per batch of inputs lets each link send all its
    /// new frames in a single write.
    pub fn flush(&mut self) {
        self.fresh.drain(..).for_each(|queue| queue.filled.notify_one());
    }
}

impl Link {
    fn new(runtime: &Handle, name: Name, trust: Trust, timing: Timing, results: Refusals) -> Link {
        let queue = Arc::new(Queue::default());
        let task = runtime.spawn(drive(name, trust, timing, queue.clone(), results)).abort_handle();
        Link { queue, task }
    }
}

/// Waits until frames are queued, then connects to `name` and sends them.
async fn drive(mut name: Name, trust: Trust, timing: Timing, queue: Arc<Queue>, results: Refusals) {
    let address = name.text.clone();
    // `refusals` determines which credential is tried next. Two counters, both reset on success, determine when a
    // warning is logged: `in_a_row` for refusals and `failures` for other failures.
    let (mut pause, mut refusals, mut in_a_row, mut failures) = (BACKOFF.0, 0, 0, 0);
    // `queued_since` is the start of the previous attempt, if frames were queued during that attempt.
    let (mut queued_since, mut check, mut brief) = (None, names::CHECKS.0, 0);
    loop {
        let mut frames = queue.take(Vec::new()).await;
        let began = Instant::now();
        match open(&mut name, &trust, &mut refusals, timing.patience).await {
            Ok((connected, (mut stream, keys))) => {
                results.note_connected(&address);
                if queued_since.take().unwrap_or(began).elapsed() >= timing.patience {
                    frames.clear();
                }
                if began.elapsed() >= timing.patience {
                    queue.frames().clear();
                }
                match failures >= FAILURES {
                    true => info!("connected to {address}"),
                    false => debug!("connected to {address}"),
                }
                (pause, in_a_row, failures) = (BACKOFF.0, 0, 0);
                let opened = Instant::now();
                let is_stuck = tokio::select! {
                    Err(error) = carry(&mut stream, keys, frames, &queue) => {
                        brief = if opened.elapsed() < BRIEF { brief + 1 } else { 0 };
                        report_loss(&address, &error, brief, &results);
                        check = names::CHECKS.0;
                        error.kind() == io::ErrorKind::TimedOut
                    }
                    () = queue.stalls() => {
                        report_renewal(&queue, format_args!("{address} does not reply"));
                        !queue.is_for_seed()
                    }
                    () = name.leaves(connected, &mut check, || queue.is_for_seed()) => {
                        report_renewal(&queue, format_args!("{address} no longer resolves to {connected}"));
                        false
                    }
                };
                if is_stuck {
                    // Both the kernel's frames and the queued ones would arrive late.
                    stream.abort();
                    queue.frames().clear();
                }
                name.left = (is_stuck || queue.is_for_seed()).then_some(connected);
            }
            Err(error) => {
                let is_refusal = error.kind() == io::ErrorKind::PermissionDenied;
                in_a_row += usize::from(is_refusal);
                (failures, brief) = (if is_refusal { 0 } else { failures + 1 }, 0);
                if is_refusal && in_a_row >= trust.proofs() {
                    results.note_refused(&address, error.to_string());
                } else if failures >= FAILURES {
                    results.note_failed(&address, error.to_string(), Instant::now());
                }
                // If the peer refuses every credential, only an operator can fix the problem, so a single warning is
                // logged. Other failures cause a warning only if they persist, because a node that has just started may
                // not be listening yet.
                let is_lasting =
                    if is_refusal { in_a_row == trust.proofs().max(1) } else { failures == FAILURES };
                report_failure(&address, &error, is_lasting, is_refusal && in_a_row == 1);
                let _early = tokio::time::timeout(pause, queue.retry.notified()).await;
                pause = (pause * 2).min(timing.backoff_max);
                queued_since = (!queue.is_empty()).then_some(began);
            }
        }
    }
}

/// Logs a failed connection attempt. A secret can make up for a faulty certificate, but only until it is removed.
fn report_failure(address: &str, error: &io::Error, is_lasting: bool, is_first_refusal: bool) {
    if is_lasting {
        warn!("cannot connect to {address}: {error}; will keep retrying");
    } else if is_first_refusal && is_about_a_certificate(error) {
        warn!("cannot connect to {address} with `[peer_tls]`: {error}; trying the secret instead");
    } else {
        debug!("cannot connect to {address}: {error}");
    }
}

/// Reports the end of a connection. `brief` is the number of connections in a row that have ended at once.
fn report_loss(address: &str, error: &io::Error, brief: u64, results: &Refusals) {
    if brief < BRIEF_MAX {
        return info!("lost the connection to {address}: {error}; check the network and that node's log");
    }
    let reason =
        "that node closes every connection: check its log, and that both nodes have the same `cluster`";
    if brief == BRIEF_MAX {
        warn!("cannot connect to {address}: {reason}; will keep retrying");
    }
    results.note_refused(address, reason.into());
}

/// Logs why a link replaces its connection, unless it is merely trying a seed's next machine.
fn report_renewal(queue: &Queue, reason: Arguments) {
    if !queue.is_for_seed() {
        info!("{reason}; reconnecting");
    }
}

/// Returns the IP address that `name` led to and the greeted connection. If the greeting fails, the next attempt uses
/// the next credential or, once all have been refused, the next address.
async fn open(
    name: &mut Name,
    trust: &Trust,
    refusals: &mut usize,
    patience: Duration,
) -> io::Result<(SocketAddr, (Transport, Keys))> {
    let stream = name.connect(CONNECT).await?;
    fail_after(&stream, patience)?;
    let connected = stream.peer_addr()?;
    let greeted = tokio::time::timeout(CONNECT, trust.open(stream, *refusals)).await;
    let greeted = greeted.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, NO_GREETING)));
    if let Err(error) = &greeted {
        // An earlier build without a certificate closes the connection instead of refusing the handshake.
        let is_refusal =
            matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ConnectionAborted);
        *refusals += usize::from(is_refusal);
        if !is_refusal || refusals.is_multiple_of(trust.proofs().max(1)) {
            name.left = Some(connected);
        }
    }
    Ok((connected, greeted?))
}

/// Writes `frames` and all subsequent frames until the connection closes. After the greeting, the peer never sends
/// anything on this connection, so a read completes only when the peer closes the connection.
async fn carry(stream: &mut Transport, mut keys: Keys, mut frames: Vec<u8>, queue: &Queue) -> io::Result<()> {
    let (mut read, mut write) = tokio::io::split(stream);
    let mut closed = [0u8; 1];
    loop {
        for part in frames.chunks(WRITE_MAX) {
            tokio::select! {
                written = tokio::time::timeout(SILENCE, keys.send(&mut write, part)) => written??,
                read = read.read(&mut closed) => return read.and(Err(io::ErrorKind::ConnectionReset.into())),
            }
        }
        frames = tokio::select! {
            frames = queue.take(frames) => frames,
            read = read.read(&mut closed) => return read.and(Err(io::ErrorKind::ConnectionReset.into())),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::base::sorted::OrderBy;
    use crate::real::host::socket::Stream;
    use crate::real::peers::greeting::answer;
    use crate::real::peers::record::Incoming;
    use crate::real::peers::secret::{Secret, Secrets};
    use tokio::net::TcpListener;

    const CLUSTER: ClusterId = ClusterId(7);
    const VALUE_MAX: u32 = 1 << 10;
    use crate::ring::layout::LayoutId;

    const SENDER: Sender = Sender {
        node: NodeId(1),
        generation: Generation::nth(2),
        layout: LayoutId { founding: 0, version: 0 },
        version: wire::VERSION,
    };

    fn frame() -> Vec<u8> {
        let mut frame = Vec::new();
        wire::encode(CLUSTER, SENDER, &Message::LayoutWanted, &mut frame);
        frame
    }

    #[tokio::test]
    async fn a_full_queue_drops_frames() {
        let secrets = Secrets::default();
        let mut links = Links::new(CLUSTER, secrets.clone().into(), VALUE_MAX, Handle::current());
        let to = Target::Address(Address("127.0.0.1:1".into()));
        assert!(
            !links.send(SENDER, &Target::Node(NodeId(9)), &Message::LayoutWanted),
            "sending to a node with no address should fail"
        );
        // The link never runs during this test, so nothing is written.
        let frames = (0..).take_while(|_| links.send(SENDER, &to, &Message::LayoutWanted)).count();
        let bytes = frames * frame().len();
        let max = 4 * frame_max(VALUE_MAX as usize);
        assert!((max..max + frame().len()).contains(&bytes), "{bytes}");
    }

    async fn accepted(listener: &TcpListener, links: &mut Links, to: &Target) -> Stream {
        for _ in 0..2000 {
            links.send(SENDER, to, &Message::LayoutWanted);
            links.flush();
            tokio::select! {
                accepted = listener.accept() => return accepted.expect("the connection is accepted").0,
                () = tokio::time::sleep(Duration::from_millis(5)) => {}
            }
        }
        panic!("the link did not connect within ten seconds");
    }

    #[tokio::test]
    async fn a_probe_succeeds_only_if_the_peer_answers_the_greeting() {
        let secrets = Secrets::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let address = listener.local_addr().expect("the listener has an address");
        let mut links = Links::new(CLUSTER, secrets.clone().into(), VALUE_MAX, Handle::current());
        links.learn(NodeId(2), &Address(address.to_string().into()));
        let mut probe = || {
            let (tell, told) = tokio::sync::oneshot::channel();
            links.probe(NodeId(2), move || tell.send(()).expect("the test waits"));
            told
        };
        for is_running in [true, false] {
            let told = probe();
            let mut stream = listener.accept().await.expect("the connection is accepted").0;
            if is_running {
                answer(&mut stream, &secrets).await.expect("the cluster has no secret");
            }
            drop(stream);
            assert_eq!(told.await.is_err(), is_running);
        }
        drop(listener);
        assert_eq!(probe().await, Ok(()));
    }

    #[tokio::test]
    async fn a_frame_that_has_waited_too_long_for_a_connection_is_dropped() {
        let secrets = Secrets::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let address = listener.local_addr().expect("the listener has an address");
        let to = Target::Address(Address(address.to_string().into()));
        let mut links = Links::new(CLUSTER, secrets.clone().into(), VALUE_MAX, Handle::current());
        links.timing.patience = Duration::from_millis(200);
        let mut stream = accepted(&listener, &mut links, &to).await;
        links.send(SENDER, &to, &Message::LayoutWanted);
        tokio::time::sleep(links.timing.patience).await;
        let keys = answer(&mut stream, &secrets).await.expect("the cluster has no secret");
        let (mut stream, mut bytes) = (Incoming::new(stream, keys), Vec::new());
        let late = tokio::time::timeout(Duration::from_millis(100), stream.read(&mut bytes)).await;
        assert!(late.is_err(), "{late:?}");
        links.send(SENDER, &to, &Message::LayoutWanted);
        links.flush();
        stream.read(&mut bytes).await.expect("the connection is open");
        assert_eq!(bytes, frame());
    }

    #[tokio::test]
    async fn a_link_reconnects_if_its_peer_acknowledges_bytes_but_does_not_reply() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let address = listener.local_addr().expect("the listener has an address");
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        links.learn(NodeId(3), &Address(address.to_string().into()));
        links.learn(NodeId(2), &Address(address.to_string().into()));
        let to = Target::Node(NodeId(3));
        let mut stalled = accepted(&listener, &mut links, &to).await;
        answer(&mut stalled, &Secrets::default()).await.expect("the cluster has no secret");
        tokio::time::sleep(STALL + BRIEF).await;
        for (round, replies) in (0..).zip([false, true, false, false]) {
            let early = tokio::time::timeout(BRIEF / 10, accepted(&listener, &mut links, &to)).await;
            assert!(early.is_err(), "the link reconnected before round {round}");
            // Node 2 is a dead predecessor.
            links.renew_stalled(Instant::now() + STALL * round, false, |node| replies && node == NodeId(3));
        }
        accepted(&listener, &mut links, &to).await;
    }

    /// Each lookup takes longer than a connection attempt may, and the name's first address refuses connections.
    #[tokio::test]
    async fn a_link_leaves_a_healthy_connection_when_its_name_moves() {
        static RECORD: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        links.resolver = |_| {
            std::thread::sleep(CONNECT + Duration::from_millis(100));
            Ok(RECORD.lock().expect("no test panics with the lock").clone())
        };
        links.learn(NodeId(3), &Address("peer:7000".into()));
        let (to, mut open) = (Target::Node(NodeId(3)), Vec::new());
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
            let addresses =
                [SocketAddr::from(([127, 0, 0, 1], 1)), listener.local_addr().expect("it is bound")];
            *RECORD.lock().expect("no test panics with the lock") = addresses.into();
            let mut stream = accepted(&listener, &mut links, &to).await;
            answer(&mut stream, &Secrets::default()).await.expect("the cluster has no secret");
            open.push(stream);
        }
    }

    #[tokio::test]
    async fn a_link_to_a_seed_visits_each_of_its_addresses() {
        static RECORD: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        links.resolver = |_| Ok(RECORD.lock().expect("no test panics with the lock").clone());
        let bind = async || TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let (listeners, mut open) = ([bind().await, bind().await], Vec::new());
        RECORD
            .lock()
            .expect("no test panics with the lock")
            .extend(listeners.iter().flat_map(TcpListener::local_addr));
        for listener in &listeners {
            let mut stream =
                accepted(listener, &mut links, &Target::Address(Address("all:7000".into()))).await;
            answer(&mut stream, &Secrets::default()).await.expect("the cluster has no secret");
            open.push(stream);
        }
    }

    /// The first machine hangs, and the second one belongs to another cluster, so it closes the connection.
    #[tokio::test]
    async fn a_link_to_a_seed_moves_on_from_an_address_that_fails() {
        static RECORD: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        links.resolver = |_| Ok(RECORD.lock().expect("no test panics with the lock").clone());
        let bind = async || TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let mut listeners = [bind().await, bind().await, bind().await];
        listeners.order_by_key(|listener| listener.local_addr().ok());
        let addresses = listeners.iter().flat_map(TcpListener::local_addr);
        RECORD.lock().expect("no test panics with the lock").extend(addresses);
        let to = Target::Address(Address("all:7000".into()));
        for listener in &listeners[1..] {
            let mut stream = accepted(listener, &mut links, &to).await;
            answer(&mut stream, &Secrets::default()).await.expect("the cluster has no secret");
        }
    }

    #[tokio::test]
    async fn a_node_without_a_layout_dials_its_seed_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let address = listener.local_addr().expect("the listener has an address");
        let to = Target::Address(Address(address.to_string().into()));
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        let mut useless = accepted(&listener, &mut links, &to).await;
        answer(&mut useless, &Secrets::default()).await.expect("the cluster has no secret");
        tokio::time::sleep(STALL + BRIEF).await;
        links.renew_stalled(Instant::now(), false, |_| false);
        assert!(tokio::time::timeout(BRIEF / 10, accepted(&listener, &mut links, &to)).await.is_err());
        links.renew_stalled(Instant::now() + STALL, true, |_| false);
        accepted(&listener, &mut links, &to).await;
    }

    /// The peer is initially down. It starts, closes the connection, and finally moves to a different address.
    #[tokio::test]
    async fn a_link_reconnects_and_follows_its_node_to_a_new_address() {
        let secrets = Secrets::from([Secret::random().expect("random numbers are available")].to_vec());
        let local = SocketAddr::from(([127, 0, 0, 1], 0));
        let first = TcpListener::bind(local).await.expect("a port is available");
        let address = first.local_addr().expect("the listener has an address");
        drop(first);
        let mut links = Links::new(CLUSTER, secrets.clone().into(), VALUE_MAX, Handle::current());
        let to = Target::Node(NodeId(3));
        links.learn(NodeId(3), &Address(address.to_string().into()));
        links.send(SENDER, &to, &Message::LayoutWanted);
        links.flush();
        tokio::time::sleep(Duration::from_millis(20)).await;

        let listener = TcpListener::bind(address).await.expect("the port is still free");
        let mut stream = accepted(&listener, &mut links, &to).await;
        let keys = answer(&mut stream, &secrets).await.expect("both nodes have the same secret");
        let (mut stream, mut bytes) = (Incoming::new(stream, keys), Vec::new());
        while bytes.len() < frame().len() {
            assert!(stream.read(&mut bytes).await.expect("the connection is open") > 0);
        }
        assert_eq!(bytes[..frame().len()], frame());
        drop(stream);
        accepted(&listener, &mut links, &to).await;

        let second = TcpListener::bind(local).await.expect("a port is available");
        let moved = second.local_addr().expect("the listener has an address");
        links.learn(NodeId(3), &Address(moved.to_string().into()));
        assert!(links.links.is_empty(), "the link to the old address should be closed");
        accepted(&second, &mut links, &to).await;
    }

    #[tokio::test]
    async fn a_link_reconnects_while_lookups_fail_and_closes_when_its_node_is_forgotten() {
        static RECORD: Mutex<Option<SocketAddr>> = Mutex::new(None);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        *RECORD.lock().expect("no test panics with the lock") = listener.local_addr().ok();
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        links.resolver = |_| {
            let once = RECORD.lock().expect("no test panics with the lock").take();
            Ok([once.ok_or(io::ErrorKind::TimedOut)?].into())
        };
        links.learn(NodeId(3), &Address("peer:7000".into()));
        for _ in 0..2 {
            let mut stream = accepted(&listener, &mut links, &Target::Node(NodeId(3))).await;
            answer(&mut stream, &Secrets::default()).await.expect("the cluster has no secret");
        }
        links.forget(NodeId(3));
        assert!(links.nodes.is_empty() && links.links.is_empty());
    }

    #[tokio::test]
    async fn a_port_that_does_not_answer_may_be_a_client_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let text = listener.local_addr().expect("the listener has an address").to_string();
        let error = open(&mut Name::new(text, names::system), &Trust::default(), &mut 0, SILENCE).await.err();
        assert_eq!(error.map(|error| error.to_string()).as_deref(), Some(NO_GREETING));
    }

    #[tokio::test]
    async fn a_peer_that_closes_every_connection_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
        let address = listener.local_addr().expect("the listener has an address").to_string();
        let to = Target::Address(Address(address.as_str().into()));
        let mut links = Links::new(CLUSTER, Trust::default(), VALUE_MAX, Handle::current());
        for closed in 0..20 {
            let mut stream = accepted(&listener, &mut links, &to).await;
            if let Some(reason) = links.refusals.reasons().get(&address) {
                return assert!(closed >= BRIEF_MAX && reason.contains("`cluster`"), "{closed}: {reason}");
            }
            answer(&mut stream, &Secrets::default()).await.expect("the cluster has no secret");
        }
        panic!("the link reported nothing");
    }
}
