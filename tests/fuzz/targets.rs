//! The fuzz targets. Each target accepts arbitrary bytes and must neither panic nor use excessive time or memory.

use kvsim::base::id::{ClientTag, ClusterId, Generation, NodeId};
use kvsim::base::time::{Duration, Instant, Now, WallTime};
use kvsim::causal::context;
use kvsim::disk::{Disk, FileName};
use kvsim::node::Node;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::input::{Env, Input};
use kvsim::node::message::Message;
use kvsim::node::outbox::Outbox;
use kvsim::node::wire::{self, Sender};
use kvsim::real::config::{self, Overrides};
use kvsim::real::redis::action::Action;
use kvsim::real::redis::command::interpret;
use kvsim::real::redis::resp::{Parsed, parse};
use kvsim::real::redis::users::Users;
use kvsim::ring::layout::LayoutId;
use kvsim::ring::strong::StrongPrefixes;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::draw::plan;
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::{Config, Engine};

use crate::driver::{Store, small};
use crate::table::{CLUSTER, Table, put};

pub const NAMES: [&str; 6] = ["frames", "commands", "tokens", "files", "scenarios", "configurations"];

/// Runs one of the targets. The fuzzer calls this function many times in one process.
pub fn run(name: &str, data: &[u8]) {
    match name {
        "frames" => frames(data),
        "commands" => commands(data),
        "tokens" => tokens(data),
        "files" => files(data),
        "scenarios" => scenarios(data),
        "configurations" => configurations(data),
        _ => panic!("unknown target {name}; valid targets are {}", NAMES.join(", ")),
    }
}

/// Returns the fuzzer's seed corpus.
pub fn seeds(name: &str) -> Vec<Vec<u8>> {
    match name {
        "frames" => frames_of_a_cluster(),
        "commands" => COMMANDS.iter().map(|line| line.as_bytes().to_vec()).collect(),
        "files" => vec![vec![0, 10, 0, 1, 7], vec![1, 60, 0, 2, 7, 7, 2, 30, 0, 1, 9]],
        "scenarios" => {
            [include_str!("../../scenarios/partition.toml"), include_str!("../../scenarios/swarm.toml")]
                .map(|text| text.as_bytes().to_vec())
                .into()
        }
        "configurations" => vec![include_bytes!("../../deploy/node.toml").to_vec()],
        _ => vec![b"k".to_vec()],
    }
}

/// A node whose peers do not exist: everything it sends is lost.
#[derive(Clone)]
struct Lone {
    node: Node,
    disk: SimDisk,
    now: Instant,
}

thread_local! {
    /// A member of a three-node cluster, with some data. Each input gets its own copy.
    static MEMBER: Lone = {
        let mut table = Table::new(3);
        for key in ["a", "b", "!!c"] {
            table.put(1, key, "value").expect("the cluster works");
        }
        let (node, disk) = (table.nodes.remove(&1).expect("n1 is up"), table.disks.remove(&1).expect("n1 is up"));
        Lone { node, disk, now: table.now }
    };
    /// A store with two tables, a manifest and a log.
    static STORE: SimDisk = {
        let mut store = Store::must_open(small(), SimDisk::new());
        for n in 0..150 {
            store.put(&format!("key-{:02}", n % 40), (n % 7 > 0).then_some("value"));
            if n % 30 == 0 {
                store.pump().expect("the disk works");
            }
        }
        store.sync().expect("the disk works");
        store.disk
    };
}

impl Lone {
    fn step(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut out = Outbox::default();
            let now = Now { mono: self.now, wall: WallTime(self.now.0) };
            self.node.step(input, &mut Env::new(now, &mut self.disk, &mut out));
            for request in out.syncs {
                let mark = self.disk.begin_sync(request.target).expect("the disk works");
                self.disk.finish_sync(mark);
                inputs.push(Input::Synced { ticket: request.ticket, result: Ok(()) });
            }
            for (id, job) in out.jobs {
                inputs.push(Input::JobDone { id, result: job.run(&mut self.disk, 1 << 20) });
            }
        }
        self.node.look().invariants().expect("the invariants hold after each step");
    }

    fn wait(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(at) = self.node.next_wake().filter(|&at| at <= end) {
            self.now = self.now.max(at);
            self.step(Input::Wake);
        }
        self.now = end;
    }
}

/// The input is a sequence of headerless frames, each preceded by a two-byte length and a byte that selects the sender.
/// If the length is 0, time advances instead, by an amount derived from the sender byte.
fn frames(mut data: &[u8]) {
    let mut member = MEMBER.with(Clone::clone);
    while let Some((&[low, high, from], rest)) = data.split_first_chunk() {
        let length = usize::from(u16::from_le_bytes([low, high])).min(rest.len());
        let (frame, rest) = rest.split_at(length);
        data = rest;
        if length == 0 {
            member.wait(Duration::from_millis(u64::from(from) * 20));
        } else if let Ok(message) = kvsim::base::codec::decode::<Message>(frame) {
            let layout = LayoutId { founding: 0, version: 1 };
            let sender = Sender {
                node: NodeId(u64::from(from % 8)),
                generation: Generation::nth(1),
                layout,
                version: wire::VERSION,
            };
            // A real connection validates each message the same way.
            let (cluster, mut buffer) = (ClusterId::of_name(CLUSTER), Vec::new());
            wire::encode(cluster, sender, &message, &mut buffer);
            if let Ok((from, message)) = wire::decode(cluster, &buffer) {
                member.step(Input::Peer { from, message });
            }
        }
    }
}

/// Returns the frames that the first node of a small cluster receives, grouped into batches.
fn frames_of_a_cluster() -> Vec<Vec<u8>> {
    let mut table = Table::new(3);
    for n in 0..20 {
        table.put(1 + n % 3, &format!("key-{n}"), "value");
        table.put(1 + n % 3, &format!("!!key-{}", n % 3), "value");
        table.get(1 + n % 3, "key-1");
    }
    table.step(1, Input::Order(Orders::of(NodeId(3), Order::Leave)));
    table.advance(Duration::from_secs(30));
    let received = table.delivered.iter().filter(|(_, to, _)| *to == 1);
    let frames = received.map(|(from, _, message)| {
        let bytes = kvsim::base::codec::encode(message);
        let length = (bytes.len() as u16).to_le_bytes();
        [&length[..], &[*from as u8], &bytes].concat()
    });
    let frames: Vec<Vec<u8>> = frames.filter(|frame| frame.len() < 2000).collect();
    frames.chunks(3).map(<[_]>::concat).collect()
}

const COMMANDS: [&str; 6] = [
    "SET a b EX 5 NX\r\nGET a\r\nMGET a b\r\nDEL a b\r\n",
    "INCRBY n 5\r\nSADD s x y\r\nSMEMBERS s\r\nHSET h f v\r\nHGETALL h\r\n",
    "*3\r\n$3\r\nSET\r\n$3\r\n!!a\r\n$1\r\nb\r\n",
    "KV.WITH R 1 W ALL GET a\r\nKV.HELP SET\r\nCOMMAND DOCS GET\r\n",
    "SCAN 0 MATCH a* COUNT 10\r\nEXPIRE a 5\r\nTTL a\r\nEVAL 'return 1' 0\r\n",
    "MULTI\r\nEXEC\r\nWATCH a\r\nCLIENT LIST\r\nCONFIG GET *\r\nHELLO 3 AUTH a b\r\n",
];

/// Treats the input as the byte stream sent by a client.
fn commands(mut data: &[u8]) {
    let mut member = MEMBER.with(Clone::clone);
    let user = Users::default().newcomer();
    let mut tag = 0;
    loop {
        let mut text = Vec::new();
        let Ok(Parsed::Request { args, used }) = parse(data, &mut text) else { break };
        data = &data[used..];
        if args.is_empty() {
            continue;
        }
        if let Action::Ask { requests, .. } = interpret(&args, &user, &StrongPrefixes::default()) {
            for request in requests.into_iter().take(20) {
                tag += 1;
                member.step(Input::Client { tag: ClientTag(tag), request, wants_context: true });
            }
        }
    }
    member.wait(Duration::from_secs(3));
}

/// Treats the input as a context token or as a token's payload.
fn tokens(data: &[u8]) {
    let (cluster, key) = (ClusterId::of_name(CLUSTER), &b"a"[..]);
    let _ = context::open(cluster, key, data);
    let Ok(clock) = kvsim::base::codec::decode(data) else { return };
    let token = context::seal(cluster, key, &clock);
    if let Ok(opened) = context::open(cluster, key, &token) {
        assert_eq!(opened, clock);
    }
    let mut member = MEMBER.with(Clone::clone);
    let mut request = put("a", "value");
    if let kvsim::node::request::Command::Put { context, .. } = &mut request.command {
        *context = Some(token);
    }
    member.step(Input::Client { tag: ClientTag(1), request, wants_context: true });
    member.wait(Duration::from_secs(3));
}

/// The input describes modifications to a store's files. Each modification consists of a file selector, a two-byte
/// offset, a length and the new bytes. Nearly every modification invalidates a checksum, so this target mainly
/// exercises recovery from corruption.
fn files(mut data: &[u8]) {
    let mut disk = STORE.with(Clone::clone);
    let names = disk.list().expect("the disk works");
    while let Some((&[file, low, high, length], rest)) = data.split_first_chunk() {
        let (bytes, rest) = rest.split_at(usize::from(length).min(rest.len()));
        data = rest;
        overwrite(
            &mut disk,
            names[usize::from(file) % names.len()],
            u16::from_le_bytes([low, high]).into(),
            bytes,
        );
    }
    let Ok((mut engine, _)) = Engine::open(Config { memtable_bytes: 500, ..small() }, &mut disk) else {
        return;
    };
    let _ = engine.scan(b"", b"\xff", 1000, &mut disk);
    let _ = engine.get(b"key-01", &mut disk);
    let mut store = Store { engine, disk, recovery: Default::default() };
    for n in 0..60 {
        let _ = store.engine.put(format!("key-{n}").as_bytes(), Some(b"new"), &mut store.disk);
        if store.pump().is_err() {
            return;
        }
    }
}

fn overwrite(disk: &mut SimDisk, file: FileName, at: usize, bytes: &[u8]) {
    let mut content = vec![0; disk.len(file).expect("the file exists") as usize];
    disk.read_at(file, 0, &mut content).expect("the disk works");
    for (old, new) in content.iter_mut().skip(at).zip(bytes) {
        *old = *new;
    }
    disk.truncate(file, 0).expect("the disk works");
    disk.append(file, &content).expect("the disk works");
}

fn scenarios(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    if let Ok(scenario) = Scenario::read(text, "fuzzed") {
        plan(&scenario, 1);
    }
}

fn configurations(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    // A configuration may reference files, which the fuzzer must not open.
    if !text.contains("file:") && !text.contains("tls") {
        let _ = config::read(text, &Overrides::default());
    }
}
