//! [`World`]: an entire cluster, including its network, disks, clocks and clients, as a single value.
//!
//! A world is plain data. It can be cloned between any two events, even in the middle of a job or a partition, and the
//! clone behaves exactly like the original. Nothing in a world reads a real clock, and all random numbers derive from
//! the seed.
//!
//! This file defines the state, and the [`handlers`] mutate it. The world drives its nodes through [`face`] and never
//! reads their state. It does not depend on the judge. Any information that would be lost before the judge could read
//! it is recorded as an [`Observation`].

pub mod addresses;
pub mod clock;
pub mod coverage;
pub mod disk;
pub mod event;
pub mod face;
pub mod fault;
pub mod handlers;
pub mod host;
pub mod impair;
pub mod link_sets;
pub mod lister;
pub mod network;
pub mod observation;
pub mod operation;
pub mod queue;
pub mod timing;
pub mod trace;
pub mod workload;

use core::fmt;
use core::hash::{Hash, Hasher};
use std::boxed::Box;
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;
use std::{format, vec};

use crate::base::checksum::{mix, state_hash};
use crate::base::id::NodeId;
use crate::base::rng::Stream;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::member::gossip::Join;
use crate::node::fact::Fact;
use crate::node::outbox::Outbox;
use crate::sim::scenario::Scenario;
use crate::sim::scenario::draw::{self, Drawn};
use crate::sim::world::addresses::Addresses;
use crate::sim::world::coverage::Coverage;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::event::Event;
use crate::sim::world::fault::{Action, Effect, Fault, FaultKind};
use crate::sim::world::host::{Host, host_of};
use crate::sim::world::lister::Lister;
use crate::sim::world::network::Network;
use crate::sim::world::observation::Observation;
use crate::sim::world::operation::Operation;
use crate::sim::world::queue::Queue;
use crate::sim::world::timing::Timing;
use crate::sim::world::trace::Trace;
use crate::sim::world::workload::Client;

/// The window within which all founding nodes start.
const START_WITHIN: Duration = Duration::from_millis(10);

/// A processed event, as shown in reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub at: Instant,
    pub kind: &'static str,
    /// The index of the node, client or fault involved.
    pub whom: u64,
}

/// A change to a pending event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Omit,
    Delay(Duration),
}

#[derive(Clone, Debug, Hash)]
pub struct World {
    scenario: Arc<Scenario>,
    seed: u64,
    now: Instant,
    events: u64,
    queue: Queue<Event>,
    pub(super) hosts: Vec<Host>,
    pub(super) network: Network,
    /// `None` if frames find their recipients by ID.
    addresses: Option<Addresses>,
    timing: Timing,
    pub(super) clients: Vec<Client>,
    pub(super) lister: Lister,
    /// The operations of all clients. Copies of a world share this list until one of them adds an operation.
    pub(super) history: Arc<Vec<Operation>>,
    /// The scenario's faults, followed by those drawn from the seed.
    faults: Arc<[Fault]>,
    drawn: Arc<[Drawn]>,
    /// The effect of each fault, in the same order as `faults`.
    effects: Vec<Effect>,
    /// Saved disk copies, each keyed by the index of the fault that will restore it.
    copies: SortedMap<usize, SimDisk>,
    /// The active disk swaps, each as a fault index and two host indices.
    swapped: Vec<(usize, usize, usize)>,
    /// The adversary's faults that are still waiting for a target.
    waiting_aims: Vec<usize>,
    /// The hosts that faults have targeted. Only these hosts are checked for the effects of faults.
    troubled: SortedSet<usize>,
    /// The number of times each fact has occurred, indexed by [`Fact`].
    facts: Vec<u64>,
    /// The moments at which facts first exceeded the scenario's limits, in order.
    excesses: Vec<Excess>,
    /// The first occurrence of each fact.
    firsts: Vec<(Fact, Instant)>,
    coverage: Coverage,
    /// The observations from the last event. Cleared by the next event.
    observations: Vec<Observation>,
    trace: Trace,
    /// Whether the clients have stopped and all faults have ended.
    calm: bool,
    /// The time by which the frames that were in flight when the calm began have arrived.
    drained: Instant,
    casualties: Vec<usize>,
    /// Whether clients have been added after the calm began.
    has_new_clients: bool,
    scratch: Scratch,
}

/// The first occurrence of a fact beyond the count that the scenario allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Excess {
    pub fact: Fact,
    pub host: usize,
    pub at: Instant,
}

/// The data needed to rewind a history to an earlier point in the run: the history's length at that point and the
/// operations that were still open, each with its index.
#[derive(Clone, Debug)]
pub struct Bookmark {
    length: usize,
    open: Vec<(usize, Operation)>,
}

/// A component of a world that can be compared with its counterpart in another world.
pub(super) trait Part: fmt::Debug {
    fn state_hash(&self) -> u64;
}

impl<T: fmt::Debug + Hash> Part for T {
    fn state_hash(&self) -> u64 {
        state_hash(self)
    }
}

/// Buffers reused across events to avoid allocations.
#[derive(Clone, Debug, Default)]
struct Scratch {
    /// Boxed, because every step takes the outbox out and puts it back.
    outbox: Option<Box<Outbox>>,
    frame: Vec<u8>,
    effective: Vec<usize>,
}

impl Scratch {
    fn outbox(&mut self) -> &mut Outbox {
        self.outbox.get_or_insert_default()
    }
}

/// Adds nothing to the hash: the buffers are empty between events.
impl Hash for Scratch {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

fn all_clients(scenario: &Scenario, seed: u64) -> Vec<Client> {
    let mut clients = Vec::new();
    for (group, plan) in scenario.clients.iter().enumerate() {
        for place in 0..plan.count {
            clients.push(Client::new(clients.len() as u32, group, place, plan, seed));
        }
    }
    clients
}

impl World {
    /// Creates the world for a scenario at time zero. No node has started yet.
    pub fn new(scenario: Arc<Scenario>, seed: u64) -> World {
        let nodes = scenario.nodes.len();
        let host = |(number, config)| {
            let host = Host::new(config, scenario.disk, scenario.step, &scenario.clocks, seed, number);
            if scenario.random_ids { host.with_random_ids(seed) } else { host }
        };
        let hosts = (1..).zip(scenario.nodes.iter().cloned()).map(host).collect();
        let draw::Plan { faults, drawn } = draw::plan(&scenario, seed);
        let network = Network::new(scenario.network, nodes, seed);
        let names = scenario.nodes.iter().map(|node| node.address.clone());
        let mut clients = all_clients(&scenario, seed);
        let mut queue = Queue::default();
        // Nodes that are neither founders nor spares start later, at the times specified in the scenario.
        let starts = |node: usize| node < scenario.founders || scenario.nodes[node].join == Join::Spare;
        for node in (0..nodes as u32).filter(|&node| starts(node as usize)) {
            let after = Stream::new(seed, "host.start", node.into()).between(Duration::ZERO, START_WITHIN);
            queue.schedule(Instant::ZERO + after, Event::Start { node });
        }
        for (number, client) in clients.iter_mut().enumerate() {
            let at = client.next_at(&scenario.clients[client.group], Instant::ZERO);
            queue.schedule(at, Event::Issue { client: number as u32 });
        }
        for (index, fault) in faults.iter().enumerate() {
            if let Action::Restore { age, .. } = fault.action {
                queue.schedule(Instant(fault.at.0.saturating_sub(age.0)), Event::Copy { index });
            }
            let is_aimed = fault.aim.is_some();
            queue.schedule(fault.at, if is_aimed { Event::Aim { index } } else { Event::Fault { index } });
        }
        scenario.list_every.into_iter().for_each(|every| queue.schedule(Instant::ZERO + every, Event::List));
        queue.schedule(Instant::ZERO + scenario.duration, Event::Calm);
        World {
            now: Instant::ZERO,
            events: 0,
            queue,
            hosts,
            network,
            addresses: scenario.addressing.map(|_| Addresses::new(names)),
            timing: scenario.timing.clone(),
            clients,
            lister: Lister::default(),
            history: Arc::default(),
            effects: vec![Effect::default(); faults.len()],
            faults: faults.into(),
            drawn: drawn.into(),
            copies: SortedMap::new(),
            swapped: Vec::new(),
            waiting_aims: Vec::new(),
            troubled: SortedSet::new(),
            seed,
            facts: vec![0; Fact::ALL.len()],
            excesses: Vec::new(),
            firsts: Vec::new(),
            coverage: Coverage::default(),
            observations: Vec::new(),
            trace: Trace::default(),
            calm: false,
            drained: Instant::ZERO,
            casualties: Vec::new(),
            has_new_clients: false,
            scratch: Scratch::default(),
            scenario,
        }
    }

    /// Processes the next event. Returns `None` if there are no more events.
    ///
    /// This method applies a fault even if it destroys data. A
    /// [`Simulation`](crate::sim::drive::simulation::Simulation) first asks a judge whether the fault is allowed. The
    /// simulation also checks the nodes' invariants and issues the operator's orders.
    pub fn step(&mut self) -> Option<Step> {
        let (at, event) = self.queue.pop()?;
        assert!(at >= self.now, "time must not run backwards");
        self.now = at;
        self.events += 1;
        self.observations.clear();
        event.trace(at, &mut self.trace);
        let (kind, whom) = event.label();
        self.happen(event);
        self.credit_hosts();
        Some(Step { at, kind, whom })
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Instant> {
        self.queue.next_at()
    }

    /// Returns the next event and its time.
    pub fn next_event(&self) -> Option<(Instant, &Event)> {
        self.queue.peek()
    }

    /// Returns the number of events scheduled so far.
    pub fn scheduled(&self) -> u64 {
        self.queue.scheduled()
    }

    /// Returns the next event's 0-based position in scheduling order.
    pub fn next_place(&self) -> Option<u64> {
        self.queue.next_place()
    }

    /// Adds a fault, which starts at its scheduled time, or immediately if that time has passed.
    pub fn add_fault(&mut self, fault: Fault) {
        let (index, at) = (self.faults.len(), fault.at.max(self.now));
        if let Action::Restore { age, .. } = fault.action {
            self.queue.schedule(Instant(at.0.saturating_sub(age.0)).max(self.now), Event::Copy { index });
        }
        self.faults = self.faults.iter().cloned().chain([fault]).collect();
        self.effects.push(Effect::default());
        self.queue.schedule(at, Event::Fault { index });
    }

    /// Returns the scheduled events in the order in which they will occur.
    pub fn pending(&self) -> impl Iterator<Item = (Instant, &Event)> {
        self.queue.in_order()
    }

    /// Drops or delays the next event, to show whether a failure depends on it.
    pub fn change_next(&mut self, change: Change) {
        let Some((at, event)) = self.queue.pop() else { return };
        let later = match change {
            Change::Omit => None,
            Change::Delay(by) => Some(at + by),
        };
        // A host records when its `Wake` and `Ready` events are due. A stale record would prevent rescheduling.
        let awaited = match event {
            Event::Wake { node, .. } => Some(&mut self.hosts[node as usize].wake_at),
            Event::Ready { node, .. } => Some(&mut self.hosts[node as usize].turn),
            _ => None,
        };
        if let Some(awaited) = awaited.filter(|awaited| **awaited == Some(at)) {
            *awaited = later;
        }
        if let Some(later) = later {
            self.queue.schedule(later, event);
        }
    }

    /// Reseeds the world: from now on, the network, the disks and the clients draw from streams that also depend on
    /// `salt`. Faults and events that are already scheduled are unaffected.
    pub fn reseed(&mut self, salt: u64) {
        let seed = mix(mix(self.seed, self.events), salt);
        self.timing = Timing::default();
        self.network.reseed(seed);
        (1..).zip(&mut self.hosts).for_each(|(number, host)| host.reseed(seed, number));
        self.clients.iter_mut().for_each(|client| client.reseed(seed));
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    pub fn scenario(&self) -> &Scenario {
        &self.scenario
    }

    /// Returns the number of events processed so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns whether a node with a new identity has replaced `node` on its host.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        host_of(node).and_then(|host| self.hosts.get(host)).is_some_and(|host| node != host.id())
    }

    /// Returns whether any host has died for good.
    pub fn has_casualties(&self) -> bool {
        !self.casualties.is_empty()
    }

    /// Returns whether `node` will never run again.
    pub fn is_gone(&self, node: NodeId) -> bool {
        self.is_replaced(node) || host_of(node).is_some_and(|host| self.casualties.contains(&host))
    }

    /// Returns a mutable reference to a host, so that tests can tamper with it.
    pub fn host_mut(&mut self, node: usize) -> &mut Host {
        &mut self.hosts[node]
    }

    pub fn network(&self) -> &Network {
        &self.network
    }

    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    pub fn history(&self) -> &[Operation] {
        &self.history
    }

    /// Replaces the history with a bookmark. A long-lived clone would otherwise force the original to copy the whole
    /// history. The world cannot continue until [`World::restore_history`] has been called.
    pub fn drop_history(&mut self) -> Bookmark {
        let history = core::mem::take(&mut self.history);
        let open = self.clients.iter().filter_map(|client| client.open.as_ref());
        let open = open.map(|open| (open.index, history[open.index].clone())).collect();
        Bookmark { length: history.len(), open }
    }

    /// Restores the history by taking it from a `later` world in the same run and rewinding it to the bookmark.
    pub fn restore_history(&mut self, bookmark: &Bookmark, later: World) {
        assert!(later.history.len() >= bookmark.length, "`later` must not precede the bookmark");
        self.history = later.history;
        let history = Arc::make_mut(&mut self.history);
        history.truncate(bookmark.length);
        bookmark.open.iter().for_each(|(index, operation)| history[*index] = operation.clone());
    }

    /// Returns the scenario's faults, followed by those drawn from the seed.
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// Returns the choices drawn from the seed before the run.
    pub fn drawn(&self) -> &[Drawn] {
        &self.drawn
    }

    /// Returns the effect of each fault, in the same order as [`World::faults`].
    pub fn effects(&self) -> &[Effect] {
        &self.effects
    }

    /// Returns how many times each fact has occurred.
    pub fn facts(&self) -> impl Iterator<Item = (Fact, u64)> {
        Fact::ALL.iter().copied().zip(self.facts.iter().copied())
    }

    /// Returns the time at which `fact` first occurred.
    pub fn first(&self, fact: Fact) -> Option<Instant> {
        self.firsts.iter().find(|first| first.0 == fact).map(|first| first.1)
    }

    pub fn excesses(&self) -> &[Excess] {
        &self.excesses
    }

    /// Returns each fact that occurred during or shortly after a fault, paired with the kind of that fault.
    pub fn pairs(&self) -> impl Iterator<Item = (Fact, FaultKind)> {
        self.coverage.pairs()
    }

    /// Returns the observations made during the last event.
    pub fn observations(&self) -> &[Observation] {
        &self.observations
    }

    pub fn trace_hash(&self) -> u64 {
        self.trace.hash()
    }

    /// Returns a hash of the complete state: nodes, disks, frames in flight, clients and the history.
    pub fn state_hash(&self) -> u64 {
        state_hash(self)
    }

    /// Returns the world's named parts, most informative first. When two worlds differ, the simulator compares their
    /// parts in this order.
    pub(super) fn parts(&self) -> Vec<(String, &dyn Part)> {
        // The pattern is exhaustive, so forgetting to add a new field here is a compile error.
        #[rustfmt::skip]
        let World {
            scenario, seed, now, events, queue, hosts, network, clients, history, faults, drawn, effects, copies,
            swapped, waiting_aims, troubled, facts, excesses, firsts, coverage, observations, trace, calm, timing,
            casualties, lister, addresses, drained, scratch: _, has_new_clients: _,
        } = self;
        let mut parts: Vec<(String, &dyn Part)> = Vec::new();
        parts
            .extend(hosts.iter().enumerate().map(|(n, host)| (format!("node {}", n + 1), host as &dyn Part)));
        parts.extend(
            clients.iter().enumerate().map(|(n, client)| (format!("client {n}"), client as &dyn Part)),
        );
        let named: [(&str, &dyn Part); 26] = [
            ("network", network),
            ("addresses", addresses),
            ("timing", timing),
            ("history", history),
            ("lister", lister),
            ("facts", facts),
            ("excesses", excesses),
            ("firsts", firsts),
            ("coverage", coverage),
            ("effects", effects),
            ("copies", copies),
            ("swapped", swapped),
            ("waiting aims", waiting_aims),
            ("troubled", troubled),
            ("observations", observations),
            ("queue", queue),
            ("now", now),
            ("events", events),
            ("calm", calm),
            ("drained", drained),
            ("casualties", casualties),
            ("trace", trace),
            ("faults", faults),
            ("drawn", drawn),
            ("seed", seed),
            ("scenario", scenario),
        ];
        parts.extend(named.map(|(name, part)| (name.into(), part)));
        parts
    }

    /// Returns the number of jobs in progress across all hosts.
    pub fn jobs(&self) -> usize {
        self.hosts.iter().map(Host::jobs).sum()
    }

    /// Returns the number of clients waiting for a response.
    pub fn waiting(&self) -> usize {
        self.clients.iter().filter(|client| client.open.is_some()).count()
    }

    /// Returns the history entries of all outstanding operations.
    pub fn open_operations(&self) -> impl Iterator<Item = &Operation> {
        self.open_indices().map(|index| &self.history[index])
    }

    /// Returns the positions of the [open operations](World::open_operations) in the history.
    pub fn open_indices(&self) -> impl Iterator<Item = usize> {
        self.clients.iter().filter_map(|client| Some(client.open.as_ref()?.index))
    }
}
