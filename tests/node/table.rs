//! The test cluster: nodes, their simulated disks, the frames in flight, and a shared clock.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{Address, ClientTag, ClusterId, NodeId, OpId, Zone};
use kvsim::base::rng::Stream;
use kvsim::base::time::{Duration, Instant, Now, WallTime};
use kvsim::causal::siblings::Siblings;
use kvsim::causal::types::edit::{Edit, Update};
use kvsim::disk::{Disk, DiskError, FileRange};
use kvsim::member::meter::Usage;
use kvsim::node::Node;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::{Env, Input};
use kvsim::node::message::Message;
use kvsim::node::open::OpenError;
use kvsim::node::outbox::{Halt, Outbox, Target};
use kvsim::node::request::{Command, Options, Outcome, Request};
use kvsim::node::wire::{OLDEST, Sender};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::Level;
use kvsim::sim::world::disk::{SimDisk, Unsynced};
use kvsim::storage::{Engine, SyncRequest};

pub const CLUSTER: &str = "table";

#[derive(Clone)]
pub struct Table {
    pub now: Instant,
    pub nodes: BTreeMap<u64, Node>,
    pub disks: BTreeMap<u64, SimDisk>,
    boots: u64,
    /// In-flight frames, each with the node numbers of its sender and receiver.
    pub wire: VecDeque<(u64, u64, Sender, Message)>,
    /// The address that each node most recently learned for each peer.
    addresses: BTreeMap<(u64, NodeId), u64>,
    /// Nodes whose frames advertise the previous format version.
    pub old_builds: BTreeSet<u64>,
    /// Links that drop all frames, as (sender, receiver) pairs.
    pub cut: BTreeSet<(u64, u64)>,
    /// Nodes whose syncs are held until `release_syncs` or `end_syncs` completes them.
    pub slow_disks: BTreeSet<u64>,
    /// Paused nodes. Their incoming frames queue up in `unread`.
    asleep: BTreeSet<u64>,
    unread: Vec<(u64, u64, Sender, Message)>,
    /// How far each node's wall clock is ahead of `now`.
    pub ahead: BTreeMap<u64, Duration>,
    /// Whether the nodes learn how much space is free on their disks.
    pub measures_space: bool,
    /// How full each node finds its disk, in percent.
    pub fills: BTreeMap<u64, u8>,
    held: Vec<(u64, SyncRequest)>,
    /// The number of completed syncs.
    pub syncs: usize,
    pub replies: BTreeMap<u64, Outcome>,
    pub facts: Vec<(u64, Fact)>,
    pub halts: BTreeMap<u64, Halt>,
    /// All delivered messages, each with its sender and receiver.
    pub delivered: Vec<(u64, u64, Message)>,
    next_tag: u64,
    /// The sender and operation number of every read request, including undelivered ones.
    sent: Vec<(u64, OpId)>,
}

pub fn config(node: u64, nodes: u64) -> Config {
    let address = |node| Address(format!("n{node}").as_str().into());
    let mut config = Config::new(ClusterId::of_name(CLUSTER), address(node));
    config.node = Some(NodeId(node));
    config.seeds = (1..=nodes).map(address).collect();
    config.founders = nodes as u16;
    config
}

/// Returns the test cluster's node number for the process at `address`.
fn number(address: &Address) -> u64 {
    address.0[1..].parse().expect("addresses are n1, n2, ...")
}

impl Table {
    /// Starts `nodes` nodes and waits for them to form a cluster.
    pub fn new(nodes: u64) -> Table {
        Table::with(nodes, |_| {})
    }

    /// Like `new`, but applies `tweak` to each node's configuration.
    pub fn with(nodes: u64, tweak: impl Fn(&mut Config)) -> Table {
        let mut table = Table::booted(nodes, tweak);
        table.advance(Duration::from_secs(4));
        assert!(
            table.nodes.values().all(|node| node.look().status().layout == 1),
            "the cluster did not form"
        );
        table
    }

    /// Starts `nodes` nodes without waiting for them to form a cluster.
    pub fn forming(nodes: u64) -> Table {
        Table::booted(nodes, |_| {})
    }

    fn booted(nodes: u64, tweak: impl Fn(&mut Config)) -> Table {
        let mut table = Table {
            now: Instant(1_000_000_000),
            nodes: BTreeMap::new(),
            disks: (1..=nodes).map(|node| (node, SimDisk::new())).collect(),
            boots: 0,
            wire: VecDeque::new(),
            addresses: BTreeMap::new(),
            old_builds: BTreeSet::new(),
            cut: BTreeSet::new(),
            slow_disks: BTreeSet::new(),
            asleep: BTreeSet::new(),
            unread: Vec::new(),
            ahead: BTreeMap::new(),
            measures_space: false,
            fills: BTreeMap::new(),
            held: Vec::new(),
            syncs: 0,
            replies: BTreeMap::new(),
            facts: Vec::new(),
            halts: BTreeMap::new(),
            delivered: Vec::new(),
            next_tag: 0,
            sent: Vec::new(),
        };
        for node in 1..=nodes {
            let mut config = config(node, nodes);
            tweak(&mut config);
            table.boot(config).expect("a new node starts");
        }
        table
    }

    /// Starts an additional node with an empty disk and the settings of the first running node.
    pub fn add(&mut self, node: u64) {
        let Config { node: id, address, .. } = config(node, 1);
        let first = self.nodes.values().next().expect("a node").look().config().clone();
        self.disks.insert(node, SimDisk::new());
        self.boot(Config { node: id, address, ..first }).expect("a new node starts");
        // Even a slow disk completes the startup sync.
        self.step(node, Input::Wake);
        self.end_syncs(node);
    }

    /// Returns the members as seen by `node`, or `None` while data is moving.
    pub fn members(&self, node: u64) -> Option<Vec<u64>> {
        let placement = self.nodes[&node].look().placement().filter(|it| !it.history().is_changing())?;
        Some(placement.layout().nodes().map(|node| node.0).collect())
    }

    /// Writes `value` to `count` keys and returns the keys.
    pub fn fill(&mut self, count: usize, value: &str) -> Vec<String> {
        let keys: Vec<String> = (0..count).map(|number| format!("k{number}")).collect();
        keys.iter().for_each(|key| assert_matches!(self.put(1, key, value), Some(Outcome::Written { .. })));
        keys
    }

    pub fn boot(&mut self, config: Config) -> Result<(), OpenError> {
        let id = number(&config.address);
        self.boots += 1;
        let mut out = Outbox::default();
        let now = Now { mono: self.now, wall: WallTime(self.now.0) };
        let disk = self.disks.get_mut(&id).expect("a disk");
        let node = Node::open(config, self.boots, &mut Env::new(now, disk, &mut out))?;
        self.nodes.insert(id, node);
        self.drain(id, out);
        Ok(())
    }

    /// Cuts power to `node`, discarding all unsynced data. Returns the node's configuration.
    pub fn crash(&mut self, node: u64) -> Config {
        let config = self.nodes.remove(&node).expect("it runs").look().config().clone();
        self.held.retain(|held| held.0 != node);
        self.disks.get_mut(&node).expect("a disk").crash(Unsynced::Lost, &mut Stream::new(0, "crash", node));
        config
    }

    /// Shuts the node down cleanly.
    pub fn close(&mut self, id: u64) {
        let mut out = Outbox::default();
        let now = Now { mono: self.now, wall: WallTime(self.now.0) };
        let disk = self.disks.get_mut(&id).expect("a disk");
        self.nodes.get_mut(&id).expect("it runs").close(&mut Env::new(now, disk, &mut out));
        self.drain(id, out);
    }

    /// Like `with`, but assigns the nodes round-robin to `zones` zones.
    pub fn zoned(nodes: u64, zones: u64, tweak: impl Fn(&mut Config)) -> Table {
        Table::with(nodes, |config| {
            config.site.zone = zone(config.node.expect("test nodes have IDs").0, zones);
            tweak(config);
        })
    }

    /// Returns the operation number of the last read that `node` sent to other nodes.
    pub fn open_read(&self, node: u64) -> OpId {
        let asked = self.sent.iter().rev().find(|(from, _)| *from == node);
        asked.map(|(_, op)| *op).expect("the node has sent a read")
    }

    /// Cuts `side` off from all other nodes.
    pub fn partition(&mut self, side: &[u64]) {
        let all: Vec<u64> = self.disks.keys().copied().collect();
        for &a in side {
            for &b in all.iter().filter(|b| !side.contains(b)) {
                self.cut.extend([(a, b), (b, a)]);
            }
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Advances the clock by `span`. Nodes wake when their timers fire, and frames arrive immediately.
    pub fn advance(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            self.deliver();
            let awake = self.nodes.iter().filter(|(id, _)| !self.asleep.contains(id));
            let next = awake.filter_map(|(&id, node)| Some((node.next_wake()?, id))).min();
            match next {
                Some((at, id)) if at <= end => {
                    self.now = self.now.max(at);
                    self.step(id, Input::Wake);
                }
                _ => break,
            }
        }
        self.now = end;
    }

    /// Delivers frames until none remain in flight.
    pub fn deliver(&mut self) {
        self.deliver_except(|_| false);
    }

    /// Like [`Table::deliver`], but holds back the messages that match `is_late` until their receiver is woken.
    pub fn deliver_except(&mut self, is_late: impl Fn(&Message) -> bool) {
        while let Some((source, to, from, message)) = self.wire.pop_front() {
            if self.cut.contains(&(source, to)) || !self.nodes.contains_key(&to) {
                continue;
            }
            if self.asleep.contains(&to) || is_late(&message) {
                self.unread.push((source, to, from, message));
                continue;
            }
            self.delivered.push((source, to, message.clone()));
            self.step(to, Input::Peer { from, message });
        }
    }

    /// Runs until a frame from `node` that matches `is_last` has been delivered, and crashes the node at that moment.
    pub fn crash_after(&mut self, node: u64, is_last: impl Fn(&Message) -> bool) -> Config {
        let deadline = self.now + Duration::from_secs(60);
        loop {
            assert!(self.now < deadline, "node {node} never sent the frame");
            let Some((source, to, from, message)) = self.wire.pop_front() else {
                let next = self.nodes.iter().filter_map(|(&id, node)| Some((node.next_wake()?, id))).min();
                let (at, id) = next.expect("a node has a timer");
                self.now = self.now.max(at);
                self.step(id, Input::Wake);
                continue;
            };
            let is_end = source == node && is_last(&message);
            self.step(to, Input::Peer { from, message });
            if is_end {
                return self.crash(node);
            }
        }
    }

    /// Removes the oldest frame from the network and returns it.
    pub fn intercept(&mut self) -> (Sender, Message) {
        let (.., from, message) = self.wire.pop_front().expect("a frame is in flight");
        (from, message)
    }

    /// Pauses `node`'s process, as a virtual machine migration would.
    pub fn put_to_sleep(&mut self, node: u64) {
        self.asleep.insert(node);
    }

    /// Resumes `node` and delivers its queued frames.
    pub fn wake(&mut self, node: u64) {
        self.asleep.remove(&node);
        let (now, later) = std::mem::take(&mut self.unread).into_iter().partition(|unread| unread.1 == node);
        self.unread = later;
        self.wire.extend::<Vec<_>>(now);
        self.deliver();
    }

    /// Completes `node`'s held syncs with `result`. Later syncs complete immediately.
    pub fn release_syncs(&mut self, node: u64, result: Result<(), DiskError>) {
        self.slow_disks.remove(&node);
        self.end_held(node, result);
    }

    /// Completes `node`'s held syncs. Later syncs are still held.
    pub fn end_syncs(&mut self, node: u64) {
        self.end_held(node, Ok(()));
    }

    fn end_held(&mut self, node: u64, result: Result<(), DiskError>) {
        let (now, later) = std::mem::take(&mut self.held).into_iter().partition(|held| held.0 == node);
        self.held = later;
        for (id, request) in now {
            self.finish_sync(id, request, result);
        }
        self.deliver();
    }

    pub fn step(&mut self, id: u64, input: Input) {
        let mut out = Outbox::default();
        let ahead = self.ahead.get(&id).copied().unwrap_or_default();
        let now = Now { mono: self.now, wall: WallTime((self.now + ahead).0) };
        let (Some(node), Some(disk)) = (self.nodes.get_mut(&id), self.disks.get_mut(&id)) else { return };
        let (free, fill) =
            (disk.free().filter(|_| self.measures_space), self.fills.get(&id).map_or(0, |it| *it));
        let usage = Usage { free, fill, ..Usage::default() };
        let mut env = Env { usage, ..Env::new(now, disk, &mut out) };
        while !node.prefetch(&input, &mut env) {}
        node.step(input, &mut env);
        self.drain(id, out);
    }

    fn drain(&mut self, id: u64, out: Outbox) {
        let Some(sender) = self.nodes.get(&id).map(Node::sender) else { return };
        let sender =
            if self.old_builds.contains(&id) { Sender { version: OLDEST, ..sender } } else { sender };
        for (node, address) in &out.addresses {
            match address {
                Some(address) => self.addresses.insert((id, *node), number(address)),
                None => self.addresses.remove(&(id, *node)),
            };
        }
        for send in out.sends {
            let to = match send.to {
                Target::Node(node) => self.addresses.get(&(id, node)).copied().unwrap_or(node.0),
                Target::Address(address) => number(&address),
            };
            if let Message::Fetch { op, .. } = send.message {
                self.sent.push((id, op));
            }
            self.wire.push_back((id, to, sender, send.message));
        }
        self.facts.extend(out.facts.into_iter().map(|fact| (id, fact)));
        self.replies.extend(out.replies.into_iter().map(|reply| (reply.tag.0, reply.outcome)));
        self.halts.extend(out.halt.map(|halt| (id, halt)));
        for request in out.syncs {
            if self.slow_disks.contains(&id) {
                self.held.push((id, request));
            } else {
                self.finish_sync(id, request, Ok(()));
            }
        }
        for (job, work) in out.jobs {
            let disk = self.disks.get_mut(&id).expect("a disk");
            // A job has its own thread, so its reads do not block the node. Its new tables stay in memory.
            let (cache, old) = (disk.cache.take(), disk.list().unwrap_or_default());
            let result = work.run(disk, 1 << 20);
            disk.cache = cache;
            for file in disk.list().unwrap_or_default().into_iter().filter(|file| !old.contains(file)) {
                let len = disk.len(file).unwrap_or(0);
                disk.prefetch(FileRange { file, offset: 0, len });
            }
            self.step(id, Input::JobDone { id: job, result });
        }
    }

    fn finish_sync(&mut self, id: u64, request: SyncRequest, result: Result<(), DiskError>) {
        let disk = self.disks.get_mut(&id).expect("a disk");
        self.syncs += 1;
        if result.is_ok() {
            let mark = disk.begin_sync(request.target).expect("the disk works");
            disk.finish_sync(mark);
        }
        self.step(id, Input::Synced { ticket: request.ticket, result });
    }

    /// Sends a request to `node` without delivering any frames, and returns the reply tag.
    pub fn ask(&mut self, node: u64, request: Request) -> u64 {
        self.next_tag += 1;
        self.step(node, Input::Client { tag: ClientTag(self.next_tag), request, wants_context: true });
        self.next_tag
    }

    /// Sends a request and delivers frames until none remain in flight. Returns the outcome if the request has
    /// completed by then.
    pub fn request(&mut self, node: u64, request: Request) -> Option<Outcome> {
        let tag = self.ask(node, request);
        self.deliver();
        self.replies.get(&tag).cloned()
    }

    pub fn put(&mut self, node: u64, key: &str, value: &str) -> Option<Outcome> {
        self.request(node, put(key, value))
    }

    /// Returns the values and context from a quorum read.
    pub fn get(&mut self, node: u64, key: &str) -> (Vec<String>, Bytes) {
        match self.request(node, get(key)) {
            Some(Outcome::Found { values, context, .. }) => {
                let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
                (values.iter().map(|found| text(&found.value)).collect(), context)
            }
            other => panic!("{other:?}"),
        }
    }

    /// Returns the siblings stored locally on `node` for `key`.
    pub fn peek(&mut self, node: u64, key: &str) -> Siblings {
        let disk = self.disks.get_mut(&node).expect("a disk");
        self.nodes.get_mut(&node).expect("it runs").store().load(key.as_bytes(), disk).expect("readable")
    }

    /// Counts the durable entries with the given prefix in a node's storage engine.
    pub fn engine_keys(&self, node: u64, prefix: u8) -> usize {
        let mut disk = self.disks[&node].clone();
        let (mut engine, _) = Engine::open(Default::default(), &mut disk).expect("the disk is intact");
        engine.scan(&[prefix], &[prefix + 1], usize::MAX, &mut disk).expect("the disk is intact").len()
    }

    /// Returns a key's replicas and the remaining nodes.
    pub fn replicas(&self, key: &str) -> (Vec<u64>, Vec<u64>) {
        let first = self.nodes.values().next().expect("a node");
        let replicas: Vec<u64> = first.look().replicas(key.as_bytes()).iter().map(|node| node.0).collect();
        let others = self.disks.keys().copied().filter(|node| !replicas.contains(node)).collect();
        (replicas, others)
    }

    pub fn count(&self, fact: Fact) -> usize {
        self.facts.iter().filter(|seen| seen.1 == fact).count()
    }
}

/// Returns the zone of `node` in a cluster with `zones` zones.
pub fn zone(node: u64, zones: u64) -> Zone {
    Zone(format!("z{}", node % zones).as_str().into())
}

/// Returns a value that does not compress.
pub fn noise(len: usize, seed: usize) -> String {
    let mut draws = Stream::new(seed as u64, "noise", 0);
    (0..len).map(|_| char::from(b'!' + draws.below(90) as u8)).collect()
}

pub fn get(key: &str) -> Request {
    Request {
        key: Bytes::from(key),
        command: Command::Get { context: None },
        options: Options::default(),
        id: None,
    }
}

pub fn put(key: &str, value: &str) -> Request {
    put_with(key, value, None)
}

pub fn put_with(key: &str, value: &str, context: Option<Bytes>) -> Request {
    let command = Command::put(Bytes::from(value), context);
    Request { key: Bytes::from(key), command, options: Options::default(), id: None }
}

pub fn edit(key: &str, field: Option<&str>, update: Update) -> Request {
    let edits = vec![Edit { field: field.map(Bytes::from), update }];
    let command = Command::Edit { edits };
    Request { key: Bytes::from(key), command, options: Options::default(), id: None }
}

pub fn at(mut request: Request, level: Level) -> Request {
    request.options.r = Some(level);
    request.options.w = Some(level);
    request
}

/// Modifies the request so that only replicas count towards R and W.
pub fn strict(mut request: Request) -> Request {
    request.options.sloppy = Some(false);
    request
}

/// Returns whether a write's outcome is unknown because W required `wanted` acknowledgements but only `acknowledged`
/// arrived.
pub fn is_unknown(outcome: &Outcome, acknowledged: u8, wanted: u8) -> bool {
    matches!(outcome, Outcome::Unknown { acks, needed, unmet: Knob::W, .. }
        if (*acks, *needed) == (acknowledged, wanted))
}
