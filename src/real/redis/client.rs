//! Client connections. Each connection consists of a socket and a [`Session`].

use std::format;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::vec::Vec;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tracing::debug;

use crate::real::host::inbox::Answers;
use crate::real::host::socket::Stream;
use crate::real::host::strangers::{Known, Proof};
use crate::real::redis::budget::EVICTED;
use crate::real::redis::clients::Ends;
use crate::real::redis::server::Server;
use crate::real::redis::session::{STRANGER_MAX, Session};
use crate::real::redis::traffic::Traffic;
use crate::real::tls::transport::{Exchanged, Transport};

/// The buffer space reserved for each read, in bytes. The buffer grows only as bytes arrive, regardless of any declared
/// length.
const READ: usize = 16 << 10;
/// The connection stops reading once this many bytes of input are queued behind earlier commands.
const AHEAD_MAX: usize = 1 << 20;
/// The number of batches of commands after which a connection lets the node and the other connections run.
const BATCHES_MAX: u32 = 4;
/// The limit for a *long pipeline*. Many clients send a whole pipeline before they read any reply. Once the unread
/// replies have filled the buffers, such a client can finish only if the node keeps reading.
const PIPELINE_MAX: usize = 128 << 20;
/// How long a long pipeline stops growing after its client has read replies, if memory is short. Such a client makes
/// progress without more buffering, which could only get it evicted.
const PIPELINE_REST: Duration = Duration::from_secs(1);
/// How long a client may leave its replies unread or pause in the middle of a request. Without this limit, the replies
/// or the partial request would stay in memory indefinitely.
pub const STALL: Duration = Duration::from_secs(30);
/// How often a half-closed connection checks within [`STALL`] whether its commands advance.
const STANDSTILL_CHECKS: u32 = 30;
/// The input that a client with unread replies must send within [`STALL`] to keep its connection.
const PROGRESS_MIN: usize = 256 << 10;
/// The maximum time spent reading and discarding input before a connection is closed.
const DISCARDING: Duration = Duration::from_secs(1);

/// The server for one member's client connections.
#[derive(Clone, Debug)]
pub struct Clients(pub Server);

impl Clients {
    /// Serves one connection until it closes or makes no progress for `patience` (see [`STALL`]).
    pub async fn converse(
        self,
        stream: Stream,
        proof: Proof,
        patience: Duration,
        mut stop: watch::Receiver<bool>,
    ) {
        let ends = Ends::of(&stream);
        let entered = tokio::select! {
            entered = self.0.entrance.enter(stream) => entered,
            _ = stop.wait_for(|&stop| stop) => return,
        };
        let mut transport = match entered {
            Ok(transport) => transport,
            Err(error) => return debug!("{} did not complete its TLS handshake: {error}", ends.client),
        };
        if let Some(objection) = self.0.entrance.objection(&transport) {
            self.0.traffic.refused.add(1);
            // Redis uses the same error code in protected mode.
            let _left = refuse(&mut transport, &format!("DENIED {objection}")).await;
            return;
        }
        let (replies, answers) = unbounded_channel();
        let mut connection = Connection {
            traffic: self.0.traffic.clone(),
            pipelines: self.0.pipelines.clone(),
            long_pipeline: None,
            session: Session::new(self.0, ends, replies),
            proof: Some(proof),
            known: None,
            answers,
            transport,
            input: Vec::new(),
            used: 0,
            output: Vec::new(),
            written: 0,
            unread: None,
            ended: None,
            gone_since: None,
            rests_until: None,
        };
        let account = connection.session.account().clone();
        tokio::select! {
            biased;
            // An error means that the client disconnected, stalled or was evicted. None of these is logged here.
            _left = connection.run(patience, stop) => {}
            () = account.eviction() => {}
        }
        // In the middle of a reply, the client would take the error for part of a value.
        if account.is_evicted() && connection.written == 0 {
            let _left = refuse(&mut connection.into_transport(), EVICTED).await;
        }
    }
}

/// Sends an error and closes the connection.
async fn refuse(transport: &mut Transport, error: &str) -> io::Result<()> {
    tokio::time::timeout(STALL, transport.write_all(format!("-{error}\r\n").as_bytes())).await??;
    end(transport).await?;
    discard(transport).await
}

/// Signals to the client that no more replies will follow.
async fn end(transport: &mut Transport) -> io::Result<()> {
    // With TLS, the shutdown has to wait until the client has received its replies.
    tokio::time::timeout(STALL, transport.shutdown()).await?
}

/// Reads and discards input for a short time. If the connection were closed immediately, a client still sending a long
/// request would fail with a broken pipe and never see the reply explaining what was wrong. Further input would also
/// reset the connection, which destroys any replies that are still in the kernel's buffer.
async fn discard(transport: &mut Transport) -> io::Result<()> {
    let mut input = Vec::with_capacity(READ);
    let rest = async {
        while transport.read_buf(&mut input).await? > 0 {
            input.clear();
        }
        Ok(())
    };
    tokio::time::timeout(DISCARDING, rest).await.unwrap_or(Ok(()))
}

/// Completes after `patience`. (The timer is set up lazily on the first poll, because this future is created for every
/// read but rarely polled.)
async fn stall(patience: Duration) {
    tokio::time::sleep(patience).await;
}

/// Like [`Transport::exchange`], but only reads if `output` is `None`: TLS would keep failing to flush its buffer.
async fn exchange(
    transport: &mut Transport,
    output: Option<&[u8]>,
    input: Option<&mut Vec<u8>>,
) -> io::Result<Exchanged> {
    match (output, input) {
        (Some(output), input) => transport.exchange(output, input).await,
        (None, Some(input)) => transport.read_buf(input).await.map(Exchanged::Received),
        (None, None) => std::future::pending().await,
    }
}

async fn acquire(permits: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    permits.clone().acquire_owned().await.ok()
}

async fn sleep_until(deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        tokio::time::sleep_until(deadline).await;
    }
}

/// Completes once a half-closed connection counts as abandoned. Until the node sends a reply, a client that has timed
/// out and gone looks like one that is still reading. A connection therefore ends if its commands stand still for
/// `patience`, and can be evicted much earlier. Otherwise, the retries of a few clients could fill every place.
async fn abandoned(
    ended: Option<Instant>,
    is_working: impl Fn() -> bool,
    known: Option<&Known>,
    patience: Duration,
) {
    let (mut since, pause) = (ended.unwrap_or_else(Instant::now), patience / STANDSTILL_CHECKS);
    while since.elapsed() < patience || is_working() {
        if is_working() {
            since = Instant::now();
        }
        let eviction = async {
            match known.filter(|_| since.elapsed() >= pause) {
                Some(known) => known.lapse().await,
                None => std::future::pending().await,
            }
        };
        if tokio::time::timeout(pause, eviction).await.is_ok() {
            return;
        }
    }
}

struct Connection {
    traffic: Arc<Traffic>,
    /// The permits for long pipelines, and the one that this connection holds.
    pipelines: Arc<Semaphore>,
    long_pipeline: Option<OwnedSemaphorePermit>,
    session: Session,
    /// The handle for reporting that the client is no longer a stranger, or `None` once that has been reported.
    proof: Option<Proof>,
    known: Option<Known>,
    answers: UnboundedReceiver<Answers>,
    transport: Transport,
    /// The bytes read from the client. The session has consumed the first `used` bytes.
    input: Vec<u8>,
    used: usize,
    /// The encoded replies. The first `written` bytes have already been sent.
    output: Vec<u8>,
    written: usize,
    /// While replies are waiting: when the client last made progress, and the bytes received or consumed since.
    unread: Option<(Instant, usize)>,
    /// When the client half-closed the connection, or when the last reply after that was sent or discarded.
    ended: Option<Instant>,
    /// Since when replies can no longer be delivered. As in Redis, the commands that have arrived still run, but only
    /// for [`STALL`]: during an outage, each may take a whole timeout, and abandoned connections would pile up.
    gone_since: Option<Instant>,
    /// The time at which reading resumes. Reading is suspended when the disk cannot keep up with the client's writes,
    /// and for [`PIPELINE_REST`].
    rests_until: Option<Instant>,
}

impl Connection {
    /// Frees everything but the socket.
    fn into_transport(self) -> Transport {
        self.transport
    }

    /// Updates the connection's account. Fails if the connection has been evicted.
    fn charge(&self) -> io::Result<()> {
        // A buffer grows by doubling, so it has used about half of its capacity, even if it is nearly empty now.
        self.session.charge(self.input.len().max(self.input.capacity() / 2) + self.output.len());
        if self.session.account().is_evicted() { Err(io::ErrorKind::OutOfMemory.into()) } else { Ok(()) }
    }

    async fn run(&mut self, patience: Duration, mut stop: watch::Receiver<bool>) -> io::Result<()> {
        let mut stopping = pin!(stop.wait_for(|&stop| stop));
        loop {
            while self.turn()? {
                tokio::task::yield_now().await;
            }
            let rest = self.session.rest();
            if !rest.is_zero() {
                self.rests_until = Some(Instant::now() + rest);
            }
            // A client may half-close the connection, as `nc` does, and still wait for its replies.
            let over = self.session.is_closing() || self.ended.is_some();
            if over && self.session.is_idle() && self.output.is_empty() {
                end(&mut self.transport).await?;
                return if self.ended.is_some() { Ok(()) } else { discard(&mut self.transport).await };
            }
            // Reading the rest of a partial request is always safe, because the parser rejects oversized requests.
            let is_full = self.input.len() - self.used >= self.ahead_max().max(self.session.needed());
            let room = !is_full && !over && self.rests_until.is_none();
            let wants_more =
                is_full && !self.output.is_empty() && self.session.is_known() && self.long_pipeline.is_none();
            self.input.reserve(if room { READ } else { 0 });
            let awaits_client = !self.output.is_empty() || (!self.input.is_empty() && self.session.is_idle());
            let gives_up = self.gone_since.map(|since| since + patience);
            let stalls_in = patience.saturating_sub(self.unread_for());
            let abandoned = abandoned(self.ended, self.session.is_working(), self.known.as_ref(), patience);
            tokio::select! {
                // The branches are tried in order so that replies are sent before more requests are read.
                biased;
                () = sleep_until(gives_up), if gives_up.is_some() => return Err(io::ErrorKind::TimedOut.into()),
                () = abandoned, if self.ended.is_some() => return Ok(()),
                Some(answers) = self.answers.recv() => {
                    self.session.answer(answers);
                    while let Ok(answers) = self.answers.try_recv() {
                        self.session.answer(answers);
                    }
                }
                () = sleep_until(self.rests_until), if self.rests_until.is_some() => self.rests_until = None,
                exchanged = exchange(
                    &mut self.transport,
                    self.gone_since.is_none().then_some(&self.output[self.written..]),
                    room.then_some(&mut self.input),
                ) => match exchanged {
                    Err(error) => self.note_failure(&error),
                    Ok(Exchanged::Sent(bytes)) => self.wrote(bytes),
                    Ok(Exchanged::Received(bytes)) => {
                        self.traffic.received.add(bytes);
                        self.note_progress(bytes);
                        self.ended = (bytes == 0).then(Instant::now);
                    }
                },
                permit = acquire(&self.pipelines), if wants_more => self.long_pipeline = permit,
                _ = &mut stopping, if !self.session.is_closing() => self.session.close(),
                () = stall(stalls_in), if awaits_client => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
    }

    /// Returns how long the client has left its replies unread. A long pipeline that keeps arriving counts as progress,
    /// but a trickle of commands does not.
    fn unread_for(&mut self) -> Duration {
        if self.output.is_empty() {
            return Duration::ZERO;
        }
        self.unread.take_if(|(_, progress)| *progress >= PROGRESS_MIN);
        self.unread.get_or_insert_with(|| (Instant::now(), 0)).0.elapsed()
    }

    /// Gives up on sending. After a reset, reading continues until it fails too, because the kernel may hold commands.
    fn note_failure(&mut self, error: &io::Error) {
        let is_reset = matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset);
        if self.gone_since.is_some() || !is_reset {
            self.ended.get_or_insert_with(Instant::now);
        }
        self.gone_since.get_or_insert_with(Instant::now);
    }

    fn note_progress(&mut self, bytes: usize) {
        if let Some((_, progress)) = &mut self.unread {
            *progress += bytes;
        }
    }

    /// Returns the amount of queued input at which the connection stops reading.
    fn ahead_max(&self) -> usize {
        match self.long_pipeline {
            _ if !self.session.is_known() => STRANGER_MAX,
            _ if self.output.is_empty() => AHEAD_MAX.min(self.session.window()),
            Some(_) => PIPELINE_MAX,
            None => AHEAD_MAX,
        }
    }

    /// Passes input to the session and sends the replies until neither step can proceed without blocking. (The session
    /// stops accepting input while too many replies are unsent, so sending a reply may unblock the session.) Returns
    /// true if the caller should yield and call again, so that a fast client does not hold up the thread.
    fn turn(&mut self) -> io::Result<bool> {
        let start = self.used;
        for batches in 1.. {
            let taken = self.session.feed(&self.input[self.used..], self.output.len());
            self.used += taken;
            self.charge()?;
            self.note_progress(taken);
            if self.used - start > 2 * AHEAD_MAX && self.long_pipeline.is_some() {
                return Ok(true);
            }
            // The proof precedes the reply, so a client that has received a reply is never evicted.
            let has_spoken = taken > 0 || matches!(self.transport, Transport::Tls(_));
            if let Some(proof) = self.proof.take_if(|_| has_spoken && self.session.has_been_known()) {
                self.known = Some(proof.accept());
            }
            let before = self.output.len();
            self.session.write(&mut self.output);
            let is_longer = self.output.len() > before;
            let has_sent = self.send();
            if taken == 0 && !is_longer && !has_sent {
                break;
            }
            if batches == BATCHES_MAX {
                return Ok(true);
            }
        }
        // Input that needs nothing from the node never makes this task wait.
        let is_greedy = self.used - start >= READ / 2 && self.session.is_idle();
        // Moving a long pipeline's input after every batch would take quadratic time.
        if self.used >= self.input.len() / 4 {
            self.input.drain(..core::mem::take(&mut self.used));
        }
        if self.long_pipeline.take_if(|_| self.input.len() < AHEAD_MAX).is_some() {
            self.rests_until = None;
            self.input.shrink_to_fit();
        }
        if self.input.is_empty() && self.input.capacity() > 4 * READ {
            // Free the memory used by a large value.
            self.input = Vec::new();
        }
        self.charge()?;
        Ok(is_greedy)
    }

    /// Sends as many replies as the socket accepts without blocking (nearly always all of them). Returns whether
    /// anything was sent, or discarded because the client is gone.
    fn send(&mut self) -> bool {
        let mut has_sent = false;
        while !self.output.is_empty() {
            if self.gone_since.is_some() {
                (self.output, self.written, self.unread) = (Vec::new(), 0, None);
                self.ended = self.ended.map(|_| Instant::now());
                return true;
            }
            match self.transport.try_write(&self.output[self.written..]) {
                Ok(bytes) => self.wrote(bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => self.note_failure(&error),
            }
            has_sent = true;
        }
        has_sent
    }

    fn wrote(&mut self, bytes: usize) {
        self.traffic.sent.add(bytes);
        self.written += bytes;
        (self.unread, self.ended) = (None, self.ended.map(|_| Instant::now()));
        if self.long_pipeline.is_some() && self.session.account().is_budget_tight() {
            self.rests_until = Some(Instant::now() + PIPELINE_REST);
        }
        assert!(self.written <= self.output.len());
        if self.written == self.output.len() {
            self.output.clear();
            self.written = 0;
            if self.output.capacity() > 4 * READ {
                self.output = Vec::new();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::node::config::Config;
    use crate::node::request::{Outcome, Rejection};
    use crate::real::host::inbox::{self, Answer, Event, Inbox, Outlet};
    use crate::real::host::socket::{Listener, connect};
    use crate::real::host::strangers::Strangers;
    use std::string::{String, ToString};

    const PATIENCE: Duration = Duration::from_millis(200);

    /// Returns a new client whose requests are queued in `inbox`.
    async fn client(inbox: &Inbox, stop: &watch::Receiver<bool>) -> Stream {
        client_with(PATIENCE, inbox, stop).await
    }

    async fn client_with(patience: Duration, inbox: &Inbox, stop: &watch::Receiver<bool>) -> Stream {
        client_among(&Strangers::default(), patience, inbox, stop).await
    }

    async fn client_among(
        strangers: &Strangers,
        patience: Duration,
        inbox: &Inbox,
        stop: &watch::Receiver<bool>,
    ) -> Stream {
        let any = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = Listener::open("clients", any).await.expect("a port is available");
        let address = listener.address().expect("the port is open").to_string();
        let client = connect(&address, Duration::from_secs(1)).await.expect("the port is open");
        let (served, from) = listener.accept().await.expect("the client has connected");
        let node = Config::new(Default::default(), crate::base::id::Address("a:1".into()));
        let clients = Clients(Server::new(inbox.clone(), node.into(), Default::default()));
        let (proof, _) = strangers.enter(from.ip());
        tokio::spawn(clients.converse(served, proof, patience, stop.clone()));
        client
    }

    /// Responds to the next batch of requests and returns their concatenated keys.
    async fn next(outlet: &mut Outlet) -> Bytes {
        loop {
            match outlet.take() {
                Some(Event::Client(batch)) => {
                    let keys = batch.into_tickets().flat_map(|(request, ticket)| {
                        ticket.answer(Answer::Outcome(Outcome::Rejected(Rejection::Stopping)));
                        request.key.to_vec()
                    });
                    return keys.collect::<Vec<u8>>().into();
                }
                Some(other) => panic!("{other:?}"),
                None => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        }
    }

    #[tokio::test]
    async fn a_pipeline_runs_to_its_end_after_the_client_has_closed() {
        let (inbox, mut outlet) = inbox::new();
        let (keep, stop) = watch::channel(false);
        let mut client = client_with(STALL, &inbox, &stop).await;
        client.write_all(&b"INCR k\r\n".repeat(10)).await.expect("the connection is open");
        drop((client, stop));
        let all = async {
            for _ in 0..10 {
                assert_eq!(&*next(&mut outlet).await, b"k");
            }
            keep.closed().await;
        };
        tokio::time::timeout(PATIENCE * 50, all).await.expect("all commands run, and the connection ends");
    }

    #[tokio::test]
    async fn a_slow_pipeline_does_not_outlive_its_client_for_long() {
        let (inbox, _outlet) = inbox::new();
        let (keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        client.write_all(b"PING\r\nINCR k\r\n").await.expect("the connection is open");
        // Closing with an unread reply resets the connection.
        client.peek(&mut [0]).await.expect("the node replies");
        drop((client, stop));
        tokio::time::timeout(PATIENCE * 50, keep.closed()).await.expect("the connection ends");
    }

    #[tokio::test]
    async fn a_half_closed_connection_lasts_only_while_its_commands_advance() {
        let (inbox, mut outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client_with(PATIENCE * 5, &inbox, &stop).await;
        client.write_all(&b"INCR k\r\n".repeat(9)).await.expect("the connection is open");
        client.shutdown().await.expect("the connection is open");
        let mut replies = String::new();
        let all = async {
            for _ in 0..8 {
                tokio::time::sleep(PATIENCE).await;
                next(&mut outlet).await;
            }
            client.read_to_string(&mut replies).await.expect("the replies are text");
        };
        tokio::time::timeout(PATIENCE * 100, all).await.expect("the connection ends");
        assert_eq!(replies.lines().count(), 8, "{replies}");
    }

    #[tokio::test]
    async fn a_half_closed_connection_outlasts_a_long_command() {
        let (inbox, mut outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        client.write_all(b"RENAME a b\r\n").await.expect("the connection is open");
        client.shutdown().await.expect("the connection is open");
        tokio::time::sleep(PATIENCE * 3).await;
        let mut reply = String::new();
        tokio::select! {
            read = client.read_to_string(&mut reply) => drop(read.expect("the reply is text")),
            () = async { loop { next(&mut outlet).await; } } => {}
        }
        assert!(reply.starts_with('-'), "{reply}");
    }

    #[tokio::test]
    async fn a_client_that_has_given_up_on_its_command_makes_room_for_a_new_one() {
        let (inbox, _outlet) = inbox::new();
        let (strangers, (keep, stop)) = (Strangers::default(), watch::channel(false));
        let mut client = client_among(&strangers, STALL, &inbox, &stop).await;
        client.write_all(b"INCR k\r\n").await.expect("the connection is open");
        tokio::time::sleep(PATIENCE / 4).await;
        assert!(!strangers.make_room(), "the client is still waiting");
        drop((client, stop));
        tokio::time::sleep(PATIENCE / 4).await;
        assert!(!strangers.make_room(), "a pipeline that advances looks the same so far");
        let evicted = async {
            while !strangers.make_room() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            keep.closed().await;
        };
        tokio::time::timeout(STALL / 3, evicted).await.expect("the connection ends");
    }

    #[tokio::test]
    async fn a_client_that_sends_too_much_receives_an_error() {
        let (inbox, _outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        let mut request = String::from("*9999\r\n").into_bytes();
        request.resize(8 << 20, b'x');
        client.write_all(&request).await.expect("the node reads everything");
        let mut reply = String::new();
        client.read_to_string(&mut reply).await.expect("the node replies and closes the connection");
        assert!(reply.starts_with("-ERR Protocol error"), "{reply}");
    }

    #[tokio::test]
    async fn a_stopping_node_delivers_its_replies_even_if_the_client_sends_more() {
        let (inbox, _outlet) = inbox::new();
        let (stopping, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        let echo = format!("$65536\r\n{}\r\n", "x".repeat(1 << 16));
        let pipeline = format!("*2\r\n$4\r\nECHO\r\n{echo}").repeat(8);
        client.write_all(pipeline.as_bytes()).await.expect("the node keeps reading");
        tokio::time::sleep(PATIENCE / 4).await;
        stopping.send_replace(true);
        tokio::time::sleep(PATIENCE / 4).await;
        client.write_all(b"PING\r\n").await.expect("the connection is open");
        let mut replies = String::new();
        client.read_to_string(&mut replies).await.expect("the connection must not be reset");
        assert!(replies.ends_with(&echo));
    }

    #[tokio::test]
    async fn a_connection_is_closed_for_an_unfinished_request_but_not_for_being_idle() {
        let (inbox, mut outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        // The client is idle before its first request and after it. It then waits for the node.
        for request in ["", "PING\r\n", "GET a\r\n*2\r\n$3\r\nGET"] {
            client.write_all(request.as_bytes()).await.expect("the connection is open");
            tokio::time::sleep(PATIENCE * 2).await;
        }
        let (begun, mut replies) = (Instant::now(), String::new());
        let closing = async {
            assert_eq!(&*next(&mut outlet).await, b"a");
            client.read_to_string(&mut replies).await.expect("the replies are text");
        };
        tokio::time::timeout(PATIENCE * 100, closing).await.expect("the node closes the connection");
        assert!(replies.starts_with("+PONG\r\n-") && begun.elapsed() >= PATIENCE, "{replies}");
    }

    #[tokio::test]
    async fn a_trickle_of_commands_does_not_keep_unread_replies_in_memory() {
        let (inbox, _outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        let pipeline = format!("*2\r\n$4\r\nECHO\r\n$65536\r\n{}\r\n", "x".repeat(1 << 16)).repeat(1_000);
        client.write_all(pipeline.as_bytes()).await.expect("the node keeps reading");
        let trickle = async {
            while client.write_all(b"PING\r\n").await.is_ok() {
                tokio::time::sleep(PATIENCE / 10).await;
            }
        };
        tokio::time::timeout(PATIENCE * 50, trickle).await.expect("the node closes the connection");
    }

    #[tokio::test]
    async fn a_client_can_send_a_long_pipeline_before_it_reads_a_reply() {
        let (inbox, _outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut client = client(&inbox, &stop).await;
        // The pipeline is longer than the buffers of both sockets together.
        let echo = format!("$65536\r\n{}\r\n", "x".repeat(1 << 16));
        let pipeline = format!("*2\r\n$4\r\nECHO\r\n{echo}").repeat(1_000);
        client.write_all(pipeline.as_bytes()).await.expect("the node keeps reading");
        let mut replies = std::vec![0; 1_000 * echo.len()];
        client.read_exact(&mut replies).await.expect("the node answers every command");
        assert!(replies.ends_with(echo.as_bytes()));
    }

    /// While the disk cannot keep up, each client is throttled in proportion to the number of writes it sends.
    /// Read-only clients are not delayed.
    #[tokio::test]
    async fn a_slow_disk_delays_only_writers() {
        let (inbox, mut outlet) = inbox::new();
        let (_keep, stop) = watch::channel(false);
        let mut writer = client(&inbox, &stop).await;
        let mut reader = client(&inbox, &stop).await;
        let rest = Duration::from_millis(60);
        outlet.set_rest(rest);
        let begun = std::time::Instant::now();
        writer.write_all(b"SET a v\r\nSET b v\r\n").await.expect("the connection is open");
        assert_eq!(&*next(&mut outlet).await, b"ab");
        writer.write_all(b"SET c v\r\n").await.expect("the connection is open");
        for _ in 0..5 {
            reader.write_all(b"GET r\r\n").await.expect("the connection is open");
            assert_eq!(&*next(&mut outlet).await, b"r", "the reader should not wait for the writer");
        }
        assert_eq!(&*next(&mut outlet).await, b"c");
        assert!(begun.elapsed() >= rest * 2, "two writes must cause two delays: {:?}", begun.elapsed());
        // The disk has now caught up.
        outlet.set_rest(Duration::ZERO);
        tokio::time::sleep(rest * 2).await;
        writer.write_all(b"SET d v\r\n").await.expect("the connection is open");
        assert_eq!(&*next(&mut outlet).await, b"d");
        writer.write_all(b"SET e v\r\n").await.expect("the connection is open");
        reader.write_all(b"GET r\r\n").await.expect("the connection is open");
        let both = [next(&mut outlet).await, next(&mut outlet).await];
        assert!(both.contains(&Bytes::from("e")) && begun.elapsed() < rest * 20, "{both:?}");
    }
}
