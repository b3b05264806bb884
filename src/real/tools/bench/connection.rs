//! [`Connection`]: sends requests to a node and measures their latency.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use tokio::sync::Notify;
use tokio::time::sleep;

use crate::real::tls::transport::Exchanged;
use crate::real::tools::bench::mix::{Kind, Requests};
use crate::real::tools::bench::reply::{self, Reply};
use crate::real::tools::bench::tally::Tally;
use crate::real::tools::inquiry::{command, log_in};
use crate::real::tools::remote::Remote;

/// The connection timeout.
const PATIENCE: Duration = Duration::from_secs(2);
/// The maximum time to wait for the last replies after the run ends.
const GRACE: Duration = Duration::from_secs(5);
/// The delay before reconnecting after a connection is lost.
const PAUSE: Duration = Duration::from_millis(50);
/// The minimum free space in the reply buffer before each read, in bytes.
const READ_BYTES: usize = 16 << 10;
/// The number of possible starting offsets for a value in [`Run::filler`].
const STARTS: usize = 4096;

/// The state shared by all connections in a run.
#[derive(Debug)]
pub struct Run {
    pub nodes: Vec<Remote>,
    /// The maximum number of outstanding requests per connection.
    pub depth: usize,
    /// The target rate in requests per second, or `None` if each reply triggers the next request.
    pub rate: Option<u64>,
    pub begin: Instant,
    planned_end: Instant,
    /// When the user interrupted the run.
    pub interrupted: OnceLock<Instant>,
    pub value_bytes: usize,
    /// Random bytes from which values are sliced.
    filler: Vec<u8>,
    /// Wakes each connection when one of its requests is due.
    ticks: Vec<Notify>,
    /// The number of requests that have succeeded so far.
    pub done: AtomicU64,
}

impl Run {
    pub fn new(
        nodes: &[Remote],
        (connections, depth): (u64, usize),
        rate: Option<u64>,
        duration: Duration,
        (value_bytes, requests): (usize, &mut Requests),
    ) -> Run {
        let begin = Instant::now();
        Run {
            nodes: nodes.to_vec(),
            depth,
            rate,
            begin,
            planned_end: begin + duration,
            interrupted: OnceLock::new(),
            value_bytes,
            filler: (0..value_bytes + STARTS).map(|_| requests.below(256) as u8).collect(),
            ticks: (0..connections).map(|_| Notify::new()).collect(),
            done: AtomicU64::new(0),
        }
    }

    pub fn end(&self) -> Instant {
        self.interrupted.get().map_or(self.planned_end, |&at| at.min(self.planned_end))
    }

    /// Waits until the last replies are overdue. An interruption can bring the end forward at any time.
    async fn overdue(&self) {
        while let Some(left) = (self.end() + GRACE).checked_duration_since(Instant::now()) {
            sleep(left.min(GRACE)).await;
        }
    }

    /// Returns the time at which request `number` is due.
    fn due(&self, number: u64, rate: u64) -> Instant {
        let nanos = u128::from(number) * 1_000_000_000 / u128::from(rate);
        self.begin + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Wakes each connection when one of its requests is due, until the run ends. This function needs its own thread,
    /// because the runtime's timers fire up to a millisecond late.
    pub fn keep_time(&self) {
        let Some(rate) = self.rate else { return };
        for (number, tick) in (0..).zip(self.ticks.iter().cycle()) {
            let due = self.due(number, rate).min(self.end());
            thread::sleep(due.saturating_duration_since(Instant::now()));
            tick.notify_one();
            if due >= self.end() {
                break;
            }
        }
        self.ticks.iter().for_each(Notify::notify_one);
    }
}

/// An outstanding request.
#[derive(Clone, Copy, Debug)]
struct Open {
    what: What,
    key: u64,
    /// When the request was due or, if no rate is set, when it was sent.
    since: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    LogIn,
    /// The read phase of a [`Kind::Modify`].
    ReadToModify,
    Last(Kind),
}

#[derive(Debug)]
pub struct Connection {
    run: Arc<Run>,
    /// The sequence number of the next request. Requests are numbered across all connections in the order in which they
    /// are due.
    next: u64,
    /// The index of the node to connect to.
    node: usize,
    requests: Requests,
    has_ended: bool,
    /// The outstanding requests, oldest first. Replies arrive in the same order.
    open: VecDeque<Open>,
    output: Vec<u8>,
    input: Vec<u8>,
    tally: Rc<RefCell<Tally>>,
}

impl Connection {
    pub fn new(run: Arc<Run>, number: u64, requests: Requests, tally: Rc<RefCell<Tally>>) -> Connection {
        Connection {
            run,
            next: number,
            node: number as usize,
            requests,
            has_ended: false,
            open: VecDeque::new(),
            output: Vec::new(),
            input: Vec::new(),
            tally,
        }
    }

    /// Sends requests until the end of the run. On error, fails over to the next node.
    pub async fn run(mut self) {
        let run = self.run.clone();
        while !self.has_ended {
            let result = tokio::select! {
                biased;
                result = self.converse() => Some(result),
                () = run.overdue() => None,
            };
            let open = self.open.drain(..).filter(|open| open.what != What::LogIn).count() as u64;
            match result {
                Some(Ok(())) => {}
                Some(Err(_)) => {
                    self.tally.borrow_mut().failed("DISCONNECTED", open);
                    self.tally.borrow_mut().broken += 1;
                    self.output.clear();
                    self.input.clear();
                    self.node += 1;
                    sleep(PAUSE).await;
                }
                None => self.tally.borrow_mut().failed("UNANSWERED", open),
            }
            // If the server hangs or is gone, `send_due` never notices that the run has ended.
            if !self.has_ended && Instant::now() >= run.end() {
                self.end();
            }
        }
    }

    async fn converse(&mut self) -> io::Result<()> {
        let mut stream = self.run.nodes[self.node % self.run.nodes.len()].connect(PATIENCE).await?;
        if log_in(&mut self.output)? {
            self.open.push_back(Open { what: What::LogIn, key: 0, since: Instant::now() });
        }
        let (run, number) = (self.run.clone(), self.next % self.run.ticks.len() as u64);
        let mut written = 0;
        loop {
            self.send_due();
            if self.has_ended && self.open.is_empty() {
                return Ok(());
            }
            self.input.reserve(READ_BYTES);
            tokio::select! {
                biased;
                exchanged = stream.exchange(&self.output[written..], Some(&mut self.input)) => match exchanged? {
                    Exchanged::Sent(count) => {
                        written += count;
                        if written == self.output.len() {
                            self.output.clear();
                            written = 0;
                        }
                    }
                    Exchanged::Received(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Exchanged::Received(_) => self.take_replies()?,
                },
                () = run.ticks[number as usize].notified() => {}
            }
        }
    }

    /// Sends the requests that are due, unless too many are already outstanding.
    fn send_due(&mut self) {
        let connections = self.run.ticks.len() as u64;
        while !self.has_ended && self.open.len() < self.run.depth {
            let now = Instant::now();
            if now >= self.run.end() {
                self.end();
                return;
            }
            let since = self.run.rate.map_or(now, |rate| self.run.due(self.next, rate));
            if since > now {
                return;
            }
            self.next += connections;
            match self.requests.next() {
                Some((Kind::Modify, key)) => self.send(Open { what: What::ReadToModify, key, since }),
                Some((kind, key)) => self.send(Open { what: What::Last(kind), key, since }),
                None => self.has_ended = true,
            }
        }
    }

    /// Stops sending, and counts the requests that were due before the end of the run but were never sent.
    fn end(&mut self) {
        self.has_ended = true;
        let Some(rate) = self.run.rate else { return };
        let rest = (self.next..).step_by(self.run.ticks.len());
        let unsent = rest.take_while(|&number| self.run.due(number, rate) < self.run.end()).count();
        self.tally.borrow_mut().unsent += unsent as u64;
    }

    fn send(&mut self, open: Open) {
        let mut key = *b"bench:000000000000";
        let mut rest = open.key;
        for digit in key[6..].iter_mut().rev() {
            *digit += (rest % 10) as u8;
            rest /= 10;
        }
        match open.what {
            What::Last(Kind::Write | Kind::Modify) => {
                let start = self.requests.below(STARTS);
                let value = &self.run.filler[start..start + self.run.value_bytes];
                command(&mut self.output, &[b"SET", &key, value]);
            }
            What::LogIn | What::ReadToModify | What::Last(Kind::Read) => {
                command(&mut self.output, &[b"GET", &key]);
            }
        }
        self.open.push_back(open);
    }

    fn take_replies(&mut self) -> io::Result<()> {
        let (now, mut input, mut taken) = (Instant::now(), mem::take(&mut self.input), 0);
        while let Some((reply, length)) = reply::first(&input[taken..])? {
            let open = self.open.pop_front().ok_or_else(|| io::Error::other("unsolicited reply"))?;
            self.take(open, reply, now);
            taken += length;
        }
        input.drain(..taken);
        self.input = input;
        Ok(())
    }

    fn take(&mut self, open: Open, reply: Reply, now: Instant) {
        let kind = match (open.what, reply) {
            (What::LogIn, _) => return,
            (_, Reply::Error(word)) => return self.tally.borrow_mut().failed(word, 1),
            (What::ReadToModify, _) => {
                self.tally.borrow_mut().missing += u64::from(reply == Reply::Missing);
                return self.send(Open { what: What::Last(Kind::Modify), ..open });
            }
            (What::Last(kind), _) => kind,
        };
        let mut tally = self.tally.borrow_mut();
        tally.missing += u64::from(reply == Reply::Missing);
        tally.succeeded(kind, now.saturating_duration_since(open.since));
        self.run.done.fetch_add(1, Ordering::Relaxed);
    }
}
