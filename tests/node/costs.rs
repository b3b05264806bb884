//! Compares each operation's cost in frames, bytes and syncs with the minimum that the protocol requires. These tests
//! also verify the table in the manual (`src/manual/operation_figures.md`).

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::ClusterId;
use kvsim::causal::clock::Clock;
use kvsim::causal::context;
use kvsim::causal::dot::Dot;
use kvsim::causal::siblings::Siblings;
use kvsim::node::forwarding::Forwarding;
use kvsim::node::message::{Held, Message};
use kvsim::node::request::{Command, Options, Outcome, Request};
use kvsim::node::wire;

use crate::table::{CLUSTER, Table, get, put};

const MANUAL: &str = include_str!("../../src/manual/operation_figures.md");

/// The measured cost of an operation.
struct Cost {
    frames: usize,
    /// The number of frames that carry the value.
    values: usize,
    syncs: usize,
    bytes: usize,
    /// The model's minimum for the total size of all frames, in bytes.
    least: usize,
    /// The part of the excess over `least` that is due to frame headers, in bytes. Frame bodies account for the rest.
    in_headers: usize,
}

impl Cost {
    /// Checks that the counts of frames, value-carrying frames and syncs equal the minimums in `least`, and that the
    /// manual lists these counts and the byte totals.
    fn check(&self, operation: &str, by: &str, least: [usize; 3]) {
        assert_eq!([self.frames, self.values, self.syncs], least, "{operation} by {by}");
        let counts = least.map(|count| format!("{count} | {count}")).join(" | ");
        let (ratio, excess) = (self.bytes as f64 / self.least as f64, self.bytes - self.least);
        let (bytes, least, header) = (grouped(self.bytes), grouped(self.least), self.in_headers);
        let body = excess - header;
        let row =
            format!("| {operation} | {by} | {counts} | {bytes} | {least} | {ratio:.2} | {header} | {body} |");
        println!("{row}");
        assert!(MANUAL.contains(&row), "the manual's table lacks this row:\n{row}");
    }
}

/// Formats a number with commas as thousands separators, as the manual does.
fn grouped(number: usize) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

// --- The model: the minimum size of each frame ---

/// Returns the minimum size of a frame's header. The header must contain a checksum and, because a stream has no frame
/// boundaries, the frame's length. The cluster, sender and generation are not counted: they are the same for every
/// frame on a connection and could be sent just once, when the connection opens.
fn least_framing(body: usize) -> usize {
    number((body + CHECKSUM) as u64) + CHECKSUM
}

const CHECKSUM: usize = 8;
/// The combined size of the message kind and of all fields that have only a few possible values.
const KIND: usize = 1;
/// The size of an operation number. Each process starts numbering at a random point in a 48-bit range, so a reply meant
/// for an earlier process does not match any current operation.
const OPERATION: usize = 6;
/// The size of a fingerprint: 128 bits, which makes a collision between two different states vanishingly unlikely.
const DIGEST: usize = 16;
/// The size of a timestamp in nanoseconds since 1970.
const STAMP: usize = 8;
/// The size of the random bits that make dots unique: 14 bits per node lifetime, 16 bits per key, and 16 bits per
/// restart.
const RANDOM: usize = 6;
/// The size of a write's options: one byte each for W, PW and DW, one byte for `zones` and `sloppy` together, and two
/// bytes for the timeout in milliseconds.
const WISHES: usize = 6;
const DEADLINE: usize = 5;
/// The size of the counts in a write's reply: acknowledgements, durable acknowledgements and hints (at most seven
/// each), plus the number of rounds.
const TALLY: usize = 2;

/// Returns the encoded size of a variable-length integer. Each byte holds seven bits of the number and a continuation
/// bit.
fn number(number: u64) -> usize {
    (64 - number.max(1).leading_zeros()).div_ceil(7) as usize
}

/// Returns the size of a byte string including its length prefix. (The last field of a frame needs no length prefix.)
fn text(bytes: &[u8]) -> usize {
    number(bytes.len() as u64) + bytes.len()
}

/// Returns the encoded size of a clock: the number of entries, followed by each entry's node, random bits, series and
/// count.
fn clock(clock: &Clock) -> usize {
    assert!(clock.cloud().is_empty(), "sequential writes must leave no gaps in the clock");
    let entry = |dot: &Dot| {
        number(dot.actor.node.0) + RANDOM + number(dot.series().into()) + number(dot.in_series().0)
    };
    number(clock.entries().len() as u64) + clock.entries().iter().map(entry).sum::<usize>()
}

/// Returns the size of a dot encoded relative to a known clock: the index of the actor's entry in that clock, plus the
/// difference between the entry's counter and the dot's.
fn dot(clock: &Clock, dot: Dot) -> usize {
    let at =
        clock.entries().iter().position(|entry| entry.actor == dot.actor).expect("a clock covers its dots");
    number(at as u64) + number(clock.entries()[at].counter - dot.counter)
}

fn siblings(siblings: &Siblings) -> usize {
    let [version] = siblings.versions() else { panic!("sequential writes must leave one version") };
    let value = version.value.as_ref().map_or(0, |value| value.len());
    clock(siblings.clock()) + dot(siblings.clock(), version.dot) + STAMP + value
}

/// Returns the clock in a context token. A node that knows the key and the cluster needs nothing else from the token.
fn token(token: &[u8]) -> Clock {
    context::open(ClusterId::of_name(CLUSTER), b"key", token).expect("the token is for this key")
}

fn least_forward(request: &Request) -> usize {
    let (value, context) = match &request.command {
        Command::Put { value, context, .. } => (value.len(), context),
        Command::Delete { context } => (0, context),
        other => panic!("{other:?} is never forwarded in these tests"),
    };
    let context = context.as_ref().map_or(0, |context| clock(&token(context)));
    text(&request.key) + context + WISHES + value
}

/// Returns the minimum size of a frame's body.
fn least_body(message: &Message) -> usize {
    let rest = match message {
        Message::Fetch { key, .. } => key.len(),
        Message::Fetched { held: Held::Digest(_), .. } => DIGEST,
        Message::Fetched { held: Held::Siblings(held), .. } => siblings(held),
        Message::Store { key, siblings: news, .. } => text(key) + siblings(news),
        Message::Stored { .. } => 0,
        Message::ForwardUntil(forwarding, _) => {
            let Forwarding { life, request, .. } = &**forwarding;
            number(life.count.into()) + number(life.chance.into()) + least_forward(request) + DEADLINE
        }
        Message::Forwarded { outcome: Some(outcome), .. } => match &**outcome {
            Outcome::Written { dot: name, context, .. } => {
                let seen = token(context);
                clock(&seen) + dot(&seen, *name) + TALLY
            }
            other => panic!("{other:?} is not the outcome of a write"),
        },
        other => panic!("unexpected message: {other:?}"),
    };
    KIND + OPERATION + rest
}

// --- Measurement ---

fn is_of_an_operation(message: &Message) -> bool {
    !matches!(
        message,
        Message::Gossip(_)
            | Message::Attested(..)
            | Message::Exchange(_)
            | Message::Tagged(..)
            | Message::LayoutWanted
            | Message::Layouts(_)
    )
}

fn carries_the_value(message: &Message) -> bool {
    match message {
        Message::Store { siblings, .. } | Message::Hint { siblings, .. } => siblings.value_bytes() > 0,
        Message::ForwardUntil(forwarding, _) => matches!(forwarding.request.command, Command::Put { .. }),
        Message::Forwarded { outcome, .. } => matches!(outcome.as_deref(), Some(Outcome::Found { .. })),
        Message::Fetched { held, .. } => matches!(held, Held::Siblings(_)),
        _ => false,
    }
}

/// Measures the cost of a request to `node` in an otherwise idle cluster.
fn cost(table: &mut Table, node: u64, request: Request) -> Cost {
    table.delivered.clear();
    let syncs = table.syncs;
    let outcome = table.request(node, request);
    assert_matches!(outcome, Some(Outcome::Written { .. } | Outcome::Found { .. }));
    let syncs = table.syncs - syncs;
    let mut cost = Cost { frames: 0, values: 0, syncs, bytes: 0, least: 0, in_headers: 0 };
    for (from, _, message) in table.delivered.iter().filter(|sent| is_of_an_operation(&sent.2)) {
        let mut frame = Vec::new();
        wire::encode(ClusterId::of_name(CLUSTER), table.nodes[from].sender(), message, &mut frame);
        let body = least_body(message);
        let framing = least_framing(body);
        assert!(frame.len() >= wire::HEADER + body, "the minimum exceeds the actual frame size: {message:?}");
        cost.frames += 1;
        cost.values += usize::from(carries_the_value(message));
        cost.bytes += frame.len();
        cost.least += framing + body;
        cost.in_headers += wire::HEADER - framing;
        let said: String = format!("{message:?}").chars().take(100).collect();
        println!("{} bytes, at least {framing} + {body}: {said}", frame.len());
    }
    cost
}

/// Measures an operation on a key with a 1,000-byte value. Returns the cost of sending the request to a replica and the
/// cost of sending it to a non-replica.
fn costs(of: impl Fn(Bytes) -> Request) -> [Cost; 2] {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    let value = "v".repeat(1000);
    table.put(replicas[0], "key", &value);
    let (_, context) = table.get(replicas[0], "key");
    [replicas[0], others[0]].map(|node| cost(&mut table.clone(), node, of(context.clone())))
}

/// The coordinator exchanges a request and a reply with every replica except itself. If the coordinator is a replica,
/// it already has the value. Otherwise, it must receive the value once.
#[test]
fn the_cost_of_a_read_matches_the_manual() {
    let [local, elsewhere] = costs(|_| get("key"));
    local.check("get", "a replica", [4, 0, 0]);
    elsewhere.check("get", "another node", [6, 1, 0]);
}

/// The replica that coordinates the write sends the value to all other replicas, and every replica syncs it. A
/// non-replica forwards the write to a replica and receives a reply.
#[test]
fn the_cost_of_a_write_matches_the_manual() {
    let [local, elsewhere] = costs(|_| put("key", &"w".repeat(1000)));
    local.check("put", "a replica", [4, 2, 3]);
    elsewhere.check("put", "another node", [6, 3, 3]);
}

#[test]
fn the_cost_of_a_delete_matches_the_manual() {
    let [local, elsewhere] = costs(|context| Request {
        key: Bytes::from("key"),
        command: Command::Delete { context: Some(context) },
        options: Options::default(),
        id: None,
    });
    local.check("delete", "a replica", [4, 0, 3]);
    elsewhere.check("delete", "another node", [6, 0, 3]);
}
