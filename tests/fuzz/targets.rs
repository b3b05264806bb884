//! The fuzz targets. Each target accepts arbitrary bytes and must neither panic nor use excessive time or memory.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use kvsim::base::checksum::{checksum, mix};
use kvsim::base::id::{ClientTag, ClusterId, NodeId};
use kvsim::base::time::{Duration, Instant, Now, WallTime};
use kvsim::causal::context;
use kvsim::node::Node;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::input::{Env, Input};
use kvsim::node::outbox::Outbox;
use kvsim::node::wire::{self, HEADER};
use kvsim::real::config::{self, Overrides};
use kvsim::real::peers::greeting::{answer, greet};
use kvsim::real::peers::record::Incoming;
use kvsim::real::peers::secret::{Secret, Secrets};
use kvsim::real::redis::action::Action;
use kvsim::real::redis::command::interpret;
use kvsim::real::redis::resp::{Parsed, parse};
use kvsim::real::redis::users::Users;
use kvsim::ring::strong::StrongPrefixes;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::draw::plan;
use kvsim::sim::world::disk::SimDisk;
use tokio::io::{duplex, join, sink};

use crate::forgery::{Forgery, exercise};
use crate::table::{CLUSTER, Table, put};

pub const NAMES: [&str; 7] =
    ["greetings", "frames", "commands", "tokens", "files", "scenarios", "configurations"];

/// Runs one of the targets. The fuzzer calls this function many times in one process.
pub fn run(name: &str, data: &[u8]) {
    match name {
        "greetings" => greetings(data),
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
        "greetings" => genuine_greetings(),
        "frames" => frames_of_a_cluster(),
        "commands" => COMMANDS.iter().map(|line| line.as_bytes().to_vec()).collect(),
        "files" => (0..16).chain([128]).map(|file| [file, 60, 0, 0, 7].repeat(8)).collect(),
        "scenarios" => {
            [include_str!("../../scenarios/partition.toml"), include_str!("../../scenarios/swarm.toml")]
                .map(|text| text.as_bytes().to_vec())
                .into()
        }
        "configurations" => {
            let lines = include_str!("../../deploy/node.toml").split_inclusive('\n');
            vec![lines.filter(|line| !may_open_files(line)).collect::<String>().into_bytes()]
        }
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
    static STORE: Forgery = Forgery::new();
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

/// Runs a future that uses only in-memory streams.
fn finish<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}

fn secret() -> Secret {
    Secret::parse(&"5e".repeat(32)).expect("a valid secret")
}

/// The first byte selects this node's role, and the rest is what a stranger sends to it: a greeting, the answer to a
/// greeting, or records injected after a genuine greeting. With a secret, the node must accept none of them.
fn greetings(data: &[u8]) {
    let Some((role, data)) = data.split_first() else { return };
    let (mut stream, secrets) = (join(data, sink()), Secrets::from(vec![secret()]));
    match role % 5 {
        0 => drop(finish(answer(&mut stream, &Secrets::default()))),
        1 => assert!(finish(answer(&mut stream, &secrets)).is_err()),
        2 => drop(finish(greet(&mut stream, None))),
        3 => assert!(finish(greet(&mut stream, Some(&secret()))).is_err()),
        _ => finish(async {
            let (mut one, mut other) = duplex(1 << 10);
            let (_, keys) =
                tokio::join!(greet(&mut one, secrets.all().first()), answer(&mut other, &secrets));
            let (mut incoming, mut text) =
                (Incoming::new(data, keys.expect("the secrets match")), Vec::new());
            while let Ok(1..) = incoming.read(&mut text).await {
                assert!(text.is_empty());
            }
        }),
    }
}

/// Returns an input for each role. The one for role 1 replays a genuine first message, which the node must answer.
fn genuine_greetings() -> Vec<Vec<u8>> {
    let mut replayed = vec![1];
    finish(greet(&mut join(&b""[..], &mut replayed), Some(&secret()))).expect_err("the peer sends no reply");
    let record = [&[16, 0][..], &[9; 16]].concat();
    vec![
        b"\0kvp\x01\0".to_vec(),
        [replayed, record.clone()].concat(),
        vec![2, 0, 1],
        [&[3, 0, 1][..], &[9; 49]].concat(),
        [vec![4], record].concat(),
    ]
}

/// The input is a sequence of frames, each preceded by a two-byte length and a control byte. If the control byte is
/// even, the frame's length and checksum are corrected, so that hostile headers and messages reach the node. If the
/// length is 0, time advances instead, by an amount derived from the control byte.
fn frames(mut data: &[u8]) {
    let mut member = MEMBER.with(Clone::clone);
    while let Some((&[low, high, control], rest)) = data.split_first_chunk() {
        let (frame, rest) = rest.split_at(usize::from(u16::from_le_bytes([low, high])).min(rest.len()));
        data = rest;
        if frame.is_empty() {
            member.wait(Duration::from_millis(u64::from(control) * 20));
            continue;
        }
        let frame = if control % 2 == 0 { sealed(frame) } else { frame.to_vec() };
        // A real connection splits and validates its input the same way.
        if let Ok(Some(length)) = wire::frame_length(&frame)
            && let Ok((from, message)) =
                wire::decode(ClusterId::of_name(CLUSTER), &frame[..length.min(frame.len())])
        {
            member.step(Input::Peer { from, message });
        }
    }
}

/// Returns `frame` with the correct length and checksum in its header.
fn sealed(frame: &[u8]) -> Vec<u8> {
    let mut frame = frame.to_vec();
    let length = frame.len() as u32;
    if let Some((header, message)) = frame.split_first_chunk_mut::<HEADER>() {
        header[..4].copy_from_slice(&length.to_le_bytes());
        let (fields, sum) = header.split_at_mut(HEADER - 8);
        sum.copy_from_slice(&mix(checksum(1, fields), checksum(2, message)).to_le_bytes());
    }
    frame
}

/// Returns the frames that the first node of a small cluster receives, grouped into batches.
fn frames_of_a_cluster() -> Vec<Vec<u8>> {
    let mut table = Table::new(3);
    for n in 0..20 {
        table.put(1 + n % 3, &format!("key-{n}"), "value");
        table.put(1 + n % 3, &format!("!!key-{}", n % 3), "value");
        table.get(1 + n % 3, "key-1");
    }
    let senders: BTreeMap<_, _> = table.nodes.iter().map(|(&number, node)| (number, node.sender())).collect();
    table.step(1, Input::Order(Orders::of(NodeId(3), Order::Leave)));
    table.advance(Duration::from_secs(30));
    let received = table.delivered.iter().filter(|(_, to, _)| *to == 1);
    let frames = received.map(|(from, _, message)| {
        let mut frame = Vec::new();
        wire::encode(ClusterId::of_name(CLUSTER), senders[from], message, &mut frame);
        assert_eq!(sealed(&frame), frame, "the frame format has changed");
        [&(frame.len() as u16).to_le_bytes()[..], &[0], &frame].concat()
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
/// offset, a length and up to 16 new bytes. The checksums are then recomputed, so that the decoders behind them see the
/// modified bytes. If the selector's highest bit is set, the modification is applied afterwards, as damage.
fn files(data: &[u8]) {
    let mut store = STORE.with(Clone::clone);
    modify(&mut store, data, false);
    store.seal();
    modify(&mut store, data, true);
    exercise(store.disk());
}

fn modify(store: &mut Forgery, mut data: &[u8], is_damage: bool) {
    let count = store.files.len();
    while let Some((&[file, low, high, length], rest)) = data.split_first_chunk() {
        let (bytes, rest) = rest.split_at(usize::from(length % 16 + 1).min(rest.len()));
        data = rest;
        if (file >= 128) == is_damage {
            let (_, content) = &mut store.files[usize::from(file) % count];
            let at = usize::from(u16::from_le_bytes([low, high])) % content.len();
            content[at..].iter_mut().zip(bytes).for_each(|(old, new)| *old = *new);
        }
    }
}

fn scenarios(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    if let Ok(scenario) = Scenario::read(text, "fuzzed") {
        plan(&scenario, 1);
    }
}

fn configurations(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    if !may_open_files(text) {
        let _ = config::read(text, &Overrides::default());
    }
}

/// Returns whether a configuration may reference files, which the fuzzer must not open.
fn may_open_files(text: &str) -> bool {
    text.contains("file:") || text.contains("tls")
}
