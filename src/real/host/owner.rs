//! The owner: the task that runs the node. It passes each input to the node and executes the resulting effects.
//!
//! The owner shares its thread with the tasks that handle sockets. If a request had to hop to another thread and back,
//! the system calls to wake those threads would take longer than the request itself.

use std::fmt;
use std::sync::mpsc::Sender;
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::warn;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time;
use crate::disk::Disk;
use crate::node::Node;
use crate::node::fact::Fact;
use crate::node::input::{Env, Input};
use crate::node::message::Message;
use crate::node::outbox::{Halt, Outbox, Target};
use crate::node::request::Rejection;
use crate::node::wire;
use crate::quorum::register::RegisterAsk;
use crate::real::host::backup;
use crate::real::host::callers::Callers;
use crate::real::host::clock::Clock;
use crate::real::host::cluster;
use crate::real::host::disk::impatient::Impatient;
use crate::real::host::inbox::{Answer, Asked, Batch, Event, Inbox, Milestone, Outlet, Ticket};
use crate::real::host::info::{self, Counters};
use crate::real::host::journal;
use crate::real::host::parked::{Parked, Prefetch};
use crate::real::host::quarantine::{self, Quarantine, Verdict};
use crate::real::host::report::Report;
use crate::real::host::sync::Syncs;
use crate::real::host::topology::Topology;
use crate::real::host::usage::Gauges;
use crate::real::peers::link::Links;
use crate::repair::exchange::Exchange;
use crate::repair::refetch::Place;
use crate::ring::placement::Placement;
use crate::storage::{Job, JobId};

/// The number of inputs after which the owner sends the resulting frames and yields to other tasks.
const BATCH: usize = 256;
/// The time after which a batch ends early. No frame is sent during a batch, so a batch of costly inputs would make
/// this node and its peers look silent to each other.
const BATCH_TIME: Duration = Duration::from_millis(4);
/// The batch size at which the node counts as busy. The owner then polls the sockets again to enlarge the batch,
/// because a sync or a write to a peer costs about the same regardless of how many inputs it serves.
const BUSY: usize = 4;
/// The multiplier that converts the storage engine's inter-write delay into a per-client delay. Clients write in
/// parallel, so each must wait longer than the engine's delay (up to 32 ms).
const REST: u32 = 32;

/// A node, together with the resources needed to run it.
#[derive(Debug)]
pub struct Owner {
    pub node: Node,
    pub disk: Impatient,
    pub out: Outbox,
    pub clock: Clock,
    pub inbox: Inbox,
    pub outlet: Outlet,
    pub links: Links,
    pub syncs: Syncs,
    pub jobs: Sender<(JobId, Job)>,
    pub counters: Counters,
    pub callers: Callers,
    pub parked: Parked,
    /// The founding ID of the cluster whose settings were last compared with this node's.
    pub founding: Option<u32>,
    /// Whether the node has warned that it may have outlived its cluster.
    pub is_leftover: bool,
    pub quarantine: Quarantine,
    pub gauges: Gauges,
    /// The notification requested by [`Event::Await`].
    pub awaited: Option<(Milestone, oneshot::Sender<()>)>,
}

/// The reason the owner exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The node stopped as requested, and all its data is on disk.
    Stopped,
    /// The node halted for the given reason.
    Halted(Halt),
    /// The node was restored from a backup and has met another cluster.
    Misplaced,
    /// The named thread panicked.
    Died(&'static str),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ended::Stopped => f.write_str("stopped"),
            Ended::Halted(Halt::Storage(error)) => write!(
                f,
                "the disk failed: {error}. The node stopped because it can no longer tell which writes are durable; \
                 restart it to recover"
            ),
            Ended::Halted(Halt::Superseded | Halt::Duplicate) => f.write_str(
                "another process is running as this node, so this process has stopped. If this one is the original \
                 or is meant to replace it, keep its data directory and stop the other process first. To run both, \
                 start the copy with an empty data directory and its own `node` setting. With N = 1, only the \
                 original has all its keys, so a copy must not replace it",
            ),
            Ended::Halted(Halt::DataMissing) => f.write_str(
                "the data directory is new, but this node is a member whose keys exist nowhere else, so it has \
                 stopped. If a volume is not mounted, mount it and start the node again. If the disk is lost, move \
                 this directory aside and run `kvnode restore`. To accept the loss of any missing keys instead, start \
                 the node with `storage.abandon_damage = true`; if only the layout files are missing, no key is lost",
            ),
            Ended::Misplaced => f.write_str(quarantine::ADVICE),
            Ended::Died(thread) => write!(f, "the {thread} thread panicked; this is a bug"),
        }
    }
}

/// Returns how many inputs an event counts as in a batch.
fn weight(event: &Event) -> usize {
    match event {
        // A page of a transfer ends its batch so that the peer can start on the result while this node handles the
        // remaining pages. Ending the batch also ensures that clients never wait for more than one page.
        Event::Peer { message: Message::Exchange(exchange), .. }
            if matches!(**exchange, Exchange::Transfer { .. }) || exchange.transferred().is_some() =>
        {
            BATCH
        }
        // The clients that a sync releases usually write again at once, so the owner polls the sockets before it starts
        // the next sync.
        Event::Synced { .. } => BUSY,
        _ => event.count(),
    }
}

/// Returns whether an event may start a read.
fn is_read(event: &Event) -> bool {
    match event {
        Event::Client(batch) => batch.requests.iter().any(|asked| !asked.request.command.is_write()),
        Event::Peer {
            message: Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _), ..
        } => !forwarding.request.command.is_write(),
        Event::Peer { message: Message::Register { ask, .. }, .. } => matches!(**ask, RegisterAsk::Look),
        Event::Peer { message: Message::Fetch { .. } | Message::List { .. }, .. }
        | Event::List { .. }
        | Event::Loaded(_) => true,
        _ => false,
    }
}

impl Owner {
    /// Runs the node until it stops, then returns the reason.
    pub async fn run(mut self) -> Ended {
        self.outlet.set_strong(self.node.look().config().strong.clone());
        self.follow_layout();
        // Opening the node has already produced effects, which must be executed first.
        let mut ended = self.drain();
        while ended.is_none() {
            self.publish();
            self.links.flush();
            let look = self.node.look();
            let seeks_cluster = look.placement().is_none();
            self.links.renew_stalled(std::time::Instant::now(), seeks_cluster, |node| look.reaches(node));
            let is_reached = |milestone| match milestone {
                Milestone::PeerHeard => !look.awaits_peers(self.clock.now()),
                Milestone::ForwardsEnded => !look.owes_outcomes() && !self.parked.has_forwards(),
            };
            if let Some((_, signal)) = self.awaited.take_if(|awaited| is_reached(awaited.0)) {
                let _late = signal.send(());
            }
            ended = self.turn().await;
        }
        self.links.flush();
        ended.expect("the exit reason is set")
    }

    /// Waits for the next event or deadline, then processes a batch of events.
    async fn turn(&mut self) -> Option<Ended> {
        let deadline = self.node.next_wake().into_iter().chain(self.parked.deadline()).min();
        let wait = deadline.map(|deadline| self.clock.until(deadline));
        let mut next = if wait == Some(Duration::ZERO) {
            // If each step of a cleanup outlasts its pause, a timer is always due, but the connections must still run.
            tokio::task::yield_now().await;
            self.outlet.take()
        } else {
            self.outlet.next(wait).await
        };
        let (mut left, mut has_polled, began) = (BATCH, false, std::time::Instant::now());
        while let Some(event) = next {
            left = if began.elapsed() < BATCH_TIME { left.saturating_sub(weight(&event)) } else { 0 };
            if left == 0 || is_read(&event) {
                self.syncs.note_demand();
            }
            let ended = self.handle(event).or_else(|| self.release(began));
            if ended.is_some() {
                return ended;
            }
            next = if left > 0 { self.outlet.take() } else { None };
            // A batch of writes keeps growing for as long as more arrive. Reads must not wait that long.
            let may_poll = !has_polled || !self.syncs.is_in_demand();
            if next.is_none() && (1..=BATCH - BUSY).contains(&left) && may_poll {
                tokio::task::yield_now().await;
                (next, has_polled) = (self.outlet.take(), true);
            }
        }
        // The last step fires any due timers and starts a single sync for all writes in the batch.
        let ended = self.release(began).or_else(|| self.step_as(Input::Wake, self.waited(), false));
        if left == 0 && ended.is_none() {
            self.links.flush();
            tokio::task::yield_now().await;
        }
        ended
    }

    /// Passes a connection's requests to the node, one request per step. The outcomes that are ready after the last
    /// step are sent back together.
    fn begin(&mut self, Batch { requests, replies }: Batch) -> Option<Ended> {
        let now = self.clock.now();
        let usage = self.gauges.read(now.mono, self.outlet.refused());
        let waited = self.waited();
        let arrived = time::Instant(now.mono.0.saturating_sub(waited.0));
        let tags = self.callers.enter(requests.iter().map(|asked| asked.origin).collect(), replies, arrived);
        for (tag, Asked { request, wants_context, .. }) in tags.zip(requests) {
            let Some(input) = self.admit(Input::Client { tag, request, wants_context }) else { continue };
            let mut env =
                Env { is_followed: true, usage, waited, ..Env::new(now, &mut self.disk, &mut self.out) };
            env.awaits_members = self.quarantine.awaits_members(self.node.look(), now.mono);
            self.node.step(input, &mut env);
            // The next step may change the sender details, so frames must be sent before that step.
            if !self.out.sends.is_empty() && self.execute().is_some() {
                break;
            }
        }
        self.drain()
    }

    fn list(&mut self, from: Place, max: u16, Ticket { origin, replies }: Ticket) -> Option<Ended> {
        let tag = self.callers.enter([origin].into(), replies, self.clock.mono()).next();
        self.step(Input::List { tag: tag.expect("one request has one tag"), from, max })
    }

    fn handle(&mut self, event: Event) -> Option<Ended> {
        if let Event::Peer { message: Message::Layouts(theirs), .. } = &event
            && !self.is_leftover
        {
            self.is_leftover = journal::log_leftover(theirs, self.node.sender().node, self.node.look());
        }
        match event {
            Event::Peer { from, message } if self.quarantine.is_active() => self.screen(from, message),
            Event::Peer { from, message } => self.step(Input::Peer { from, message }),
            Event::PeerConnected(node) => {
                self.links.retry(node);
                None
            }
            Event::PeerClosed(node) => self.probe(node),
            Event::PeerGone(node) => self.step(Input::PeerClosed { node, is_gone: true }),
            Event::Client(batch) => self.begin(batch),
            Event::List { from, max, ticket } => self.list(from, max, ticket),
            Event::Synced { ticket, result, took } => {
                self.counters.sync_times.add(took);
                self.counters.stall.sync_ended(self.clock.mono());
                self.syncs.note_duration(took);
                self.step(Input::Synced { ticket, result })
            }
            Event::JobDone { id, result } => self.step(Input::JobDone { id, result }),
            Event::Loaded(range) => {
                self.parked.note_loaded(range, self.clock.mono());
                None
            }
            Event::Peek { key, ticket } => {
                self.peek(&key, ticket);
                None
            }
            Event::Info { ticket } => {
                (self.counters.ops_refused, self.counters.frames_refused) = self.outlet.refused();
                let uptime = self.clock.mono().since(Default::default());
                let status = self.node.look().status();
                let text = info::text(&status, &self.counters, uptime, self.outlet.queue());
                ticket.answer(Answer::Info(text));
                None
            }
            Event::Report { ticket } => {
                (self.counters.ops_refused, self.counters.frames_refused) = self.outlet.refused();
                let (uptime, queue) = (self.clock.mono().since(Default::default()), self.outlet.queue());
                ticket.answer(Answer::Report(Report::new(self.node.look(), &self.counters, uptime, queue)));
                None
            }
            Event::Topology { ticket } => {
                let topology = Topology::of(self.node.look(), self.clock.mono());
                ticket.answer(Answer::Topology(topology.into()));
                None
            }
            Event::Cluster { ask, ticket } => {
                let (answer, input) = self.answer_operator(&ask);
                ticket.answer(answer);
                input.and_then(|input| self.step(input))
            }
            Event::Backup { ticket } => {
                ticket.answer(backup::describe(&mut self.disk, self.node.look()));
                None
            }
            Event::Stopping => self.step(Input::Stopping),
            Event::Await(milestone, signal) => {
                self.awaited = Some((milestone, signal));
                None
            }
            Event::Died(thread) => Some(Ended::Died(thread)),
            Event::Stop => Some(self.stop()),
        }
    }

    /// Finds out whether a peer whose connection has closed is still running.
    fn probe(&mut self, node: NodeId) -> Option<Ended> {
        let inbox = self.inbox.clone();
        self.links.probe(node, move || inbox.deliver(Event::PeerGone(node)));
        self.step(Input::PeerClosed { node, is_gone: false })
    }

    /// Answers `KV.CLUSTER`. The status includes the problems that only the runtime can see.
    fn answer_operator(&self, ask: &cluster::Ask) -> (Answer, Option<Input>) {
        let now = self.clock.mono();
        let (mut reply, input) = match cluster::answer(self.node.look(), ask, now) {
            Ok(answer) => answer,
            Err(error) => return (Answer::Refused(error), None),
        };
        if matches!(ask, cluster::Ask::Status) {
            let refusals = self.links.refusals.reasons().into_iter();
            reply["refused_by"] =
                refusals.filter(|(address, _)| !cluster::is_abandoned(self.node.look(), address)).collect();
            reply["cannot_connect"] =
                self.links.refusals.failures(std::time::Instant::now()).into_iter().collect();
            reply["sync_wait_seconds"] = (self.counters.stall.length(now).as_millis() / 1000).into();
            let wait = self.quarantine.wait_left(self.node.look(), now);
            reply["restore_wait_seconds"] = wait.map(|left| left.as_millis().div_ceil(1000)).into();
        }
        (Answer::Info(std::format!("{reply}")), input)
    }

    /// Handles a frame for a node that is in [`quarantine`].
    fn screen(&mut self, from: wire::Sender, message: Message) -> Option<Ended> {
        match self.quarantine.judge(from, &message, self.node.look(), self.clock.mono()) {
            Verdict::Pass => self.step(Input::Peer { from, message }),
            Verdict::Ignore => None,
            Verdict::Ask(address) => {
                self.links.send(self.node.sender(), &Target::Address(address), &Message::LayoutWanted);
                None
            }
            Verdict::Stop => Some(self.close(Ended::Misplaced)),
        }
    }

    fn peek(&mut self, key: &Bytes, ticket: Ticket) {
        let held = self.node.store().load(key, &mut self.disk).map_err(|_| Rejection::Damaged);
        ticket.answer(Answer::Peek(held.into()));
    }

    fn step(&mut self, input: Input) -> Option<Ended> {
        let input = self.admit(input)?;
        self.step_as(input, self.waited(), true)
    }

    /// Returns `input`, unless it has to wait for the disk.
    fn admit(&mut self, input: Input) -> Option<Input> {
        if self.parked.is_empty() && !self.disk.is_cold() {
            return Some(input);
        }
        let waited = self.waited();
        let admitted = self.prefetching(|parked, now, prefetch| parked.admit(input, waited, now, prefetch));
        self.counters.inputs_parked += u64::from(admitted.is_none());
        admitted
    }

    /// Passes the inputs that have finished waiting to the node, for the rest of the batch that `began` at that time.
    /// At least one input goes ahead, so that a busy node cannot starve them.
    fn release(&mut self, began: std::time::Instant) -> Option<Ended> {
        while !self.parked.is_empty() {
            let (input, waited) = self.prefetching(Parked::release)?;
            let ended = self.step_as(input, waited, true);
            if ended.is_some() || began.elapsed() >= BATCH_TIME && !self.parked.is_full() {
                return ended;
            }
        }
        None
    }

    fn prefetching<T>(&mut self, act: impl FnOnce(&mut Parked, time::Instant, Prefetch) -> T) -> T {
        let now = self.clock.now();
        act(&mut self.parked, now.mono, &mut |input| {
            let is_ready = self.node.prefetch(input, &mut Env::new(now, &mut self.disk, &mut self.out));
            self.disk.awaited().filter(|_| !is_ready)
        })
    }

    fn step_as(&mut self, input: Input, waited: time::Duration, is_followed: bool) -> Option<Ended> {
        let mut env =
            Env { is_followed, waited, ..Env::new(self.clock.now(), &mut self.disk, &mut self.out) };
        env.usage = self.gauges.read(env.now.mono, self.outlet.refused());
        env.awaits_members = self.quarantine.awaits_members(self.node.look(), env.now.mono);
        self.counters.stall.watch(env.now.mono);
        self.node.step(input, &mut env);
        self.drain()
    }

    fn waited(&self) -> time::Duration {
        time::Duration(self.outlet.waited().as_nanos() as u64)
    }

    /// Publishes the parts of the node's state that client connections need.
    fn publish(&mut self) {
        self.clock.publish(self.node.look().clocks().correction());
        let delay = Duration::from_nanos(self.node.look().write_delay().as_nanos());
        self.outlet.set_rest(delay.saturating_mul(REST));
        let layout = self.node.look().placement().map(Placement::layout);
        self.outlet.set_replicas(layout.map_or(0, |layout| layout.n));
    }

    /// Executes a step's effects. If the step halted the node, sends only the client replies, so that clients need not
    /// wait for their requests to time out.
    fn drain(&mut self) -> Option<Ended> {
        if !self.out.replies.is_empty() {
            self.callers.answer(&mut self.out.replies, self.clock.mono(), &mut self.counters);
        }
        self.execute()
    }

    /// Executes all effects except client replies.
    fn execute(&mut self) -> Option<Ended> {
        if self.out.facts.contains(&Fact::DuplicateMet)
            && let Some(address) = self.node.look().duplicates().met()
        {
            let node = self.node.sender().node;
            warn!(
                "the process at {address} also runs as {node}: check for a copied data directory or `node` setting"
            );
        }
        if let Some(halt) = self.out.halt {
            return Some(Ended::Halted(halt));
        }
        for (node, address) in self.out.addresses.drain(..) {
            match address {
                Some(address) => self.links.learn(node, &address),
                None => self.links.forget(node),
            }
        }
        if self.quarantine.is_active() {
            self.out.sends.retain_mut(|send| self.quarantine.censor(send, self.node.look()));
        }
        // Read the sender details after the step, because the step may have incremented the node's generation.
        let sender = self.node.sender();
        for send in self.out.sends.drain(..) {
            match self.links.send(sender, &send.to, &send.message) {
                true => self.counters.frames_sent += 1,
                false => self.counters.frames_dropped += 1,
            }
        }
        journal::log(&self.out.facts, sender.generation.count, self.node.look());
        let adopted = self.out.facts.contains(&Fact::LayoutAdopted);
        self.out.facts.drain(..).for_each(|fact| self.counters.fact(fact));
        if adopted {
            self.follow_layout();
        }
        for request in self.out.syncs.drain(..) {
            self.counters.syncs += 1;
            self.counters.stall.sync_began(self.clock.mono());
            self.syncs.start(request);
        }
        for job in self.out.jobs.drain(..) {
            // The send fails only if all job threads have panicked. Their alarms are then already in the inbox.
            let _died = self.jobs.send(job);
        }
        None
    }

    /// Publishes what client connections need to know about a new layout.
    fn follow_layout(&mut self) {
        let (me, placement) = (self.node.sender().node, self.node.look().placement());
        self.outlet.set_kept(|slot| placement.is_some_and(|placement| placement.keeps(me, slot)));
        let layouts = placement.into_iter().flat_map(|placement| placement.history().layouts());
        self.outlet.set_copies(layouts.map(|layout| layout.copies() as u8).min().unwrap_or(0));
        journal::log_layout(self.node.look());
        self.compare_settings();
    }

    /// Publishes the strong prefixes to client connections and warns about local settings that have no effect. Runs
    /// once for each cluster that the node joins.
    fn compare_settings(&mut self) {
        let Some(placement) = self.node.look().placement() else { return };
        let (config, layout) = (self.node.look().config(), placement.layout());
        if self.founding.replace(layout.founding.id) == Some(layout.founding.id) {
            return;
        }
        self.outlet.set_strong(layout.strong.clone());
        if config.n != layout.n {
            warn!(
                configured = config.n,
                in_force = layout.n,
                "this node's replication.n has no effect: use `kvnode cluster replicas` to change it cluster-wide"
            );
        }
        if config.strong != layout.strong {
            warn!(
                configured = %config.strong,
                in_force = %layout.strong,
                "this node's list of strong prefixes has no effect: correct `strong` in its configuration"
            );
        }
    }

    /// Processes any remaining queued events, then closes the node.
    fn stop(&mut self) -> Ended {
        while let Some(event) = self.outlet.take() {
            if !matches!(event, Event::Stop)
                && let Some(ended) = self.handle(event)
            {
                return ended;
            }
        }
        while let Some((input, waited)) = self.parked.take_oldest(self.clock.mono()) {
            if let Some(ended) = self.step_as(input, waited, true) {
                return ended;
            }
        }
        self.close(Ended::Stopped)
    }

    fn close(&mut self, why: Ended) -> Ended {
        self.disk.become_patient();
        let mut env = Env::new(self.clock.now(), &mut self.disk, &mut self.out);
        self.node.close(&mut env);
        self.drain().unwrap_or(why)
    }
}
