//! Receives frames from peers on incoming connections ([`link`](crate::real::peers::link) is the sending side).
//!
//! At the start of a connection, the peer proves that it belongs to the cluster ([`Trust`]). However, if the cluster
//! does not require authentication, anyone who can reach the port can send frames. A frame can be validated only once
//! it is complete, so its declared length cannot be trusted until then. A connection therefore allocates memory only
//! for bytes that have arrived. Each frame must be complete within [`FRAME_TIMEOUT`]. Receiving more bytes of the same
//! frame does not extend the deadline.
//!
//! Each connection is bound to the sender of its first frame. Per-node limits, such as a node's share of the backlog,
//! therefore also apply to each connection.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::string::{String, ToString};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::vec::Vec;

use tokio::io::AsyncRead;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use crate::base::id::{ClusterId, NodeId};
use crate::base::limits::MEMBERS_MAX;
use crate::node::message::Message;
use crate::node::wire::{self, WireError};
use crate::real::host::inbox::{Event, Inbox};
use crate::real::host::listen::Serve;
use crate::real::host::socket::Stream;
use crate::real::host::strangers::Proof;
use crate::real::peers::record::{Incoming, spare_capacity};
use crate::real::peers::trust::Trust;

/// The maximum time from a frame's first byte to its last, and from the start of a connection to its first complete
/// frame. The sender abandons a write after the same timeout.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// The server for peer connections, which delivers received frames to the inbox.
#[derive(Clone, Debug)]
pub struct Peers {
    cluster: ClusterId,
    trust: Trust,
    /// The maximum number of connections.
    max: usize,
    inbox: Inbox,
    open: Arc<Mutex<Connections>>,
}

/// A connection's sender, whether it has carried more than plain gossip, and its serial number.
type Connection = (NodeId, bool, u64);

/// The open connections that have delivered a frame.
#[derive(Debug, Default)]
struct Connections {
    open: BTreeSet<Connection>,
    count: u64,
    /// When a failed connection was last logged, and its error.
    logged: Option<(Instant, String)>,
}

impl Connections {
    /// Returns whether to log a failed connection. Anyone can cause one, and must not be able to flood the log.
    fn may_log(&mut self, error: String, now: Instant) -> bool {
        let pause = |last: &String| Duration::from_secs(if *last == error { 60 } else { 1 });
        let is_due = self.logged.as_ref().is_none_or(|(at, last)| now >= *at + pause(last));
        if is_due {
            self.logged = Some((now, error));
        }
        is_due
    }

    fn add(&mut self, node: NodeId) -> Connection {
        self.count += 1;
        self.open.insert((node, false, self.count));
        (node, false, self.count)
    }

    /// Ranks a connection above those that carry only plain gossip. A link to a seed's name is such a connection, and
    /// its sender closes it regularly to try the name's next address.
    fn promote(&mut self, connection: &mut Connection) {
        self.open.remove(connection);
        connection.1 = true;
        self.open.insert(*connection);
    }

    /// Removes a connection and returns whether it was the sender's newest of the highest rank. After a partition, an
    /// older connection may stay half open for a minute, so its end says nothing about the sender.
    fn remove(&mut self, connection: Connection) -> bool {
        self.open.remove(&connection);
        self.open.range(connection..=(connection.0, true, u64::MAX)).next().is_none()
    }
}

impl Serve for Peers {
    fn max(&self) -> usize {
        self.max
    }

    /// An unfinished TLS handshake can hold 64 KiB.
    fn strangers_max(&self) -> usize {
        512
    }

    async fn serve(self, stream: Stream, proof: Proof, mut stop: watch::Receiver<bool>) {
        if self.inbox.is_closed() {
            return; // A greeting would tell the peer's probe that this node is still running.
        }
        let (from, mut pinned) = (stream.peer_addr().ok(), None);
        let serving = async {
            let (stream, keys) = self.trust.accept(stream).await?;
            proof.accept();
            self.receive(Incoming::new(stream, keys), FRAME_TIMEOUT, &mut pinned).await
        };
        tokio::select! {
            received = serving => {
                match received {
                    Ok(()) => {}
                    // A peer gives no notice when it stops, so TLS reports an unexpected EOF.
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                    Err(error) if !self.connections().may_log(error.to_string(), Instant::now()) => {}
                    Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                        warn!(?from, "closed a peer connection: {error}");
                    }
                    Err(error) => info!(?from, "closed a peer connection: {error}"),
                }
            }
            _ = stop.wait_for(|&stop| stop) => {}
        }
        self.close(pinned);
    }

    fn refusal(&self) -> &'static [u8] {
        warn!(
            "refused a peer connection: {} are already open; check the open-file limit (`ulimit -n`)",
            self.max
        );
        b""
    }
}

/// The reason a peer connection was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refused {
    Wire(WireError),
    /// The connection is bound to one node, but a frame came from another. (Only node IDs are compared: a node may
    /// change its generation mid-connection if it learns that an earlier run used a higher one.)
    Sender {
        first: NodeId,
        then: NodeId,
    },
}

impl From<WireError> for Refused {
    fn from(error: WireError) -> Refused {
        Refused::Wire(error)
    }
}

impl From<Refused> for io::Error {
    fn from(why: Refused) -> io::Error {
        match why {
            Refused::Wire(WireError::Version(_) | WireError::Cluster) => {
                io::Error::new(io::ErrorKind::Unsupported, why.to_string())
            }
            _ => io::Error::other(why.to_string()),
        }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refused::Wire(error @ WireError::Cluster) => {
                write!(f, "{error}: check that both nodes have the same `cluster` setting")
            }
            Refused::Wire(error) => error.fmt(f),
            Refused::Sender { first, then } => write!(f, "{then} sent a frame on {first}'s connection"),
        }
    }
}

impl Peers {
    /// Creates the server. The frame limit does not depend on `value_max`, because merges can take any key far beyond
    /// its size limit, and a frame that is refused once would be refused for ever.
    pub fn new(cluster: ClusterId, trust: Trust, inbox: Inbox) -> Peers {
        Peers { cluster, trust, max: MEMBERS_MAX, inbox, open: Arc::default() }
    }

    /// Limits the number of connections.
    pub fn at_most(self, max: usize) -> Peers {
        Peers { max, ..self }
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self, pinned: Option<Connection>) {
        if let Some((node, ..)) = pinned.filter(|&connection| self.connections().remove(connection)) {
            self.inbox.deliver(Event::PeerClosed(node));
        }
    }

    /// Receives frames until the peer closes the connection, sends an invalid frame, or takes longer than `patience` to
    /// send a complete frame. After an invalid frame, the rest of the stream cannot be trusted.
    async fn receive(
        &self,
        mut stream: Incoming<impl AsyncRead + Unpin>,
        patience: Duration,
        pinned: &mut Option<Connection>,
    ) -> io::Result<()> {
        let mut input = Vec::new();
        // The first frame's timeout starts immediately, so a connection that sends nothing is eventually closed.
        let mut deadline = Some(Instant::now() + patience);
        loop {
            let read = stream.read(&mut input);
            let bytes = match deadline {
                Some(deadline) => timeout_at(deadline, read).await??,
                None => read.await?,
            };
            if bytes == 0 {
                return Ok(());
            }
            let took = self.take(&mut input, pinned)?;
            deadline = match deadline {
                _ if input.is_empty() && stream.is_empty() => None,
                // Receiving more bytes of the same frame does not extend its deadline.
                Some(deadline) if !took => Some(deadline),
                _ => Some(Instant::now() + patience),
            };
        }
    }

    /// Moves all complete frames from the front of `input` into the inbox and returns whether there were any. All
    /// frames must come from the `pinned` node, which is the sender of the first frame.
    fn take(&self, input: &mut Vec<u8>, pinned: &mut Option<Connection>) -> Result<bool, Refused> {
        let mut used = 0;
        while let Some(length) = wire::frame_length(&input[used..])? {
            let Some(frame) = input.get(used..used + length) else { break };
            let (sender, message) = wire::decode(self.cluster, frame)?;
            let connection = pinned.get_or_insert_with(|| {
                self.inbox.deliver(Event::PeerConnected(sender.node));
                self.connections().add(sender.node)
            });
            let (first, is_promoted, _) = *connection;
            if sender.node != first {
                return Err(Refused::Sender { first, then: sender.node });
            }
            if !is_promoted && !matches!(message, Message::Gossip(_)) {
                self.connections().promote(connection);
            }
            // If the inbox is full, the frame is dropped, as it might be on an unreliable network.
            let _lost = self.inbox.offer_peer(sender, message, length);
            used += length;
        }
        assert!(used <= input.len());
        if used > 0 {
            input.drain(..used);
            input.shrink_to(spare_capacity(used));
        }
        Ok(used > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::base::limits::FRAME_MAX;
    use crate::node::wire::Sender;
    use crate::real::host::inbox::{self, Event, Outlet};
    use crate::ring::layout::LayoutId;
    use tokio::io::{AsyncWriteExt, DuplexStream};

    const CLUSTER: ClusterId = ClusterId(7);
    const SENDER: Sender = Sender {
        node: NodeId(1),
        generation: Generation::nth(2),
        layout: LayoutId { founding: 0, version: 0 },
        version: wire::VERSION,
    };

    fn frame(cluster: ClusterId) -> Vec<u8> {
        let mut frame = Vec::new();
        wire::encode(cluster, SENDER, &Message::LayoutWanted, &mut frame);
        frame
    }

    fn peers() -> (Peers, Outlet) {
        let (inbox, outlet) = inbox::new();
        (Peers::new(CLUSTER, Trust::default(), inbox), outlet)
    }

    /// Returns a connection that has completed its greeting, in a cluster without a secret.
    fn connection() -> (DuplexStream, Incoming<DuplexStream>) {
        let (peer, stream) = tokio::io::duplex(1 << 10);
        (peer, Incoming::new(stream, Default::default()))
    }

    fn received(outlet: &mut Outlet) -> usize {
        let events = std::iter::from_fn(|| outlet.take());
        events.filter(|event| matches!(event, Event::Peer { from: SENDER, .. })).count()
    }

    #[test]
    fn a_frame_can_be_split_at_any_byte() {
        let one = frame(CLUSTER);
        let three = one.repeat(3);
        for cut in 0..three.len() {
            let (peers, mut outlet) = peers();
            let mut input = three[..cut].to_vec();
            assert_eq!(peers.take(&mut input, &mut None), Ok(cut >= one.len()));
            assert_eq!(input, one[..cut % one.len()]);
            assert_eq!(received(&mut outlet), cut / one.len());
        }
    }

    #[test]
    fn a_frame_from_another_cluster_closes_the_connection() {
        let (peers, mut outlet) = peers();
        let mut both = [frame(CLUSTER), frame(ClusterId(8))].concat();
        assert_eq!(peers.take(&mut both, &mut None), Err(Refused::Wire(WireError::Cluster)));
        assert_eq!(received(&mut outlet), 1, "the preceding frame should be accepted");
    }

    #[test]
    fn the_end_of_a_connection_is_reported_only_if_its_sender_has_no_newer_one() {
        let (peers, mut outlet) = peers();
        let mut connections = [None; 2];
        for pinned in &mut connections {
            assert_eq!(peers.take(&mut frame(CLUSTER), pinned), Ok(true));
        }
        let reported = connections.map(|pinned| {
            peers.close(pinned);
            std::iter::from_fn(|| outlet.take()).any(|event| matches!(event, Event::PeerClosed(_)))
        });
        assert_eq!(reported, [false, true]);
    }

    #[test]
    fn the_end_of_a_link_to_a_seed_is_not_reported_while_the_main_link_is_open() {
        let mut connections = Connections::default();
        let [mut main, seed] = [(); 2].map(|()| connections.add(SENDER.node));
        connections.promote(&mut main);
        assert_eq!([seed, main].map(|connection| connections.remove(connection)), [false, true]);
    }

    fn frame_of(node: u64, generation: u32) -> Vec<u8> {
        let sender = Sender { node: NodeId(node), generation: Generation::nth(generation), ..SENDER };
        let mut frame = Vec::new();
        wire::encode(CLUSTER, sender, &Message::LayoutWanted, &mut frame);
        frame
    }

    /// A node may change its generation mid-connection but must not send frames on behalf of another node.
    #[tokio::test]
    async fn all_frames_on_a_connection_come_from_one_node() {
        let (peers, mut outlet) = peers();
        let (mut peer, stream) = connection();
        let receiving = tokio::spawn(async move { peers.receive(stream, FRAME_TIMEOUT, &mut None).await });
        for frame in [frame_of(1, 2), frame_of(1, 3), frame_of(1, 2), frame_of(2, 2), frame_of(1, 3)] {
            // The delay ensures that each frame arrives in a separate read.
            let _closed = peer.write_all(&frame).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        drop(peer);
        let ended =
            receiving.await.expect("the task does not panic").expect_err("the second sender is refused");
        assert_eq!(ended.to_string(), "n2 sent a frame on n1's connection");
        let taken = std::iter::from_fn(|| outlet.take()).filter_map(|event| match event {
            Event::Peer { from, .. } => Some((from.node.0, from.generation.count)),
            Event::PeerConnected(NodeId(1)) => None,
            other => panic!("{other:?}"),
        });
        assert_eq!(taken.collect::<Vec<_>>(), [(1, 2), (1, 3), (1, 2)]);
    }

    #[test]
    fn the_longest_valid_frame_is_accepted_without_a_secret() {
        for (length, taken) in [(FRAME_MAX, Ok(false)), (FRAME_MAX + 1, Err(WireError::Length.into()))] {
            let mut input = (length as u32).to_le_bytes().to_vec();
            assert_eq!(peers().0.take(&mut input, &mut None), taken, "{length}");
        }
    }

    #[test]
    fn memory_is_freed_after_a_large_frame() {
        let (peers, _outlet) = peers();
        let mut input = Vec::with_capacity(FRAME_MAX);
        input.extend(frame(CLUSTER));
        input.push(frame(CLUSTER)[0]);
        assert_eq!(peers.take(&mut input, &mut None), Ok(true));
        assert!(input.len() == 1 && input.capacity() <= 128 << 10, "{}", input.capacity());
    }

    /// A frame trickles in, with each byte arriving within the frame timeout. If every byte reset the timeout, a few
    /// thousand such connections could tie up gigabytes of memory indefinitely.
    #[tokio::test]
    async fn a_connection_is_closed_for_a_slow_frame_but_not_for_being_idle() {
        let patience = Duration::from_millis(300);
        let (peers, mut outlet) = peers();
        let (mut peer, stream) = connection();
        let drip = async {
            peer.write_all(&frame(CLUSTER)).await.expect("the connection is open");
            tokio::time::sleep(patience * 2).await;
            let whole = frame(CLUSTER);
            for byte in &whole {
                peer.write_all(&[*byte]).await.expect("the connection is open");
                tokio::time::sleep(patience / 10).await;
            }
        };
        assert!(frame(CLUSTER).len() > 20, "the frame should take at least twice the timeout to send");
        let begun = Instant::now();
        let mut pinned = None;
        tokio::select! {
            ended = peers.receive(stream, patience, &mut pinned) => {
                assert_eq!(ended.expect_err("the frame is incomplete").kind(), io::ErrorKind::TimedOut);
            }
            () = drip => panic!("the whole frame was accepted"),
        }
        assert!(begun.elapsed() >= patience * 3, "idle time between frames should be allowed");
        assert_eq!(received(&mut outlet), 1);
    }

    /// Each frame has its own timeout, even if a busy connection's buffer always ends with an incomplete frame.
    #[tokio::test]
    async fn each_frame_restarts_the_timeout() {
        let patience = Duration::from_secs(1);
        let (peers, mut outlet) = peers();
        let (mut peer, stream) = connection();
        let busy = async {
            let one = frame(CLUSTER);
            peer.write_all(&one[..9]).await.expect("the connection is open");
            for _ in 0..4 {
                tokio::time::sleep(patience * 2 / 5).await;
                peer.write_all(&[&one[9..], &one[..9]].concat()).await.expect("the connection is open");
            }
        };
        let mut pinned = None;
        tokio::select! {
            ended = peers.receive(stream, patience, &mut pinned) => panic!("{ended:?}"),
            () = busy => {}
        }
        assert!(received(&mut outlet) >= 3, "at least three frames should have been received");
    }

    #[tokio::test]
    async fn a_silent_connection_is_closed() {
        let (peers, _outlet) = peers();
        let (_silent, stream) = connection();
        let ended = peers.receive(stream, Duration::from_millis(20), &mut None).await;
        assert_eq!(ended.expect_err("nothing arrived").kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn a_repeated_error_is_logged_once_a_minute() {
        let (mut connections, start) = (Connections::default(), Instant::now());
        let errors = [("a", 0), ("b", 0), ("a", 59), ("a", 60), ("b", 61)];
        let logged =
            errors.map(|(error, at)| connections.may_log(error.into(), start + Duration::from_secs(at)));
        assert_eq!(logged, [true, false, false, true, true]);
    }
}
