//! Clients take turns holding a lock while nodes are killed, paused and replaced. Two clients must never hold the lock
//! simultaneously, and the numbers protected by the lock must be strictly increasing.

mod history;

use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use self::history::{Act, Record, is_linearizable};
use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports};
use crate::members::{rounds, turn};

const NODES: usize = 5;
const HOLDERS: u64 = 3;
/// How long a client waits before each attempt to acquire the lock. Without this delay, the clients would slow down
/// other tests running in parallel.
const PAUSE: Duration = Duration::from_millis(10);
/// How long the lock lasts if its holder does not release it.
const LEASE: Duration = Duration::from_secs(30);
/// Deletes the lock if it still contains the releasing client's token, as redis-py's `Lock` class does.
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])";

/// A client that fails over to the next node after each error.
struct Roamer {
    addresses: Vec<SocketAddr>,
    at: usize,
    client: Option<Client>,
    /// The client's operations on the lock.
    records: Vec<Record>,
}

impl Roamer {
    /// Sends a command. Returns `None` if the node does not reply or returns an error, in which case the command may
    /// still have been executed.
    fn ask(&mut self, args: &[&str]) -> Option<Value> {
        if self.client.is_none() {
            self.client = Client::open(self.addresses[self.at]);
        }
        let reply = self.client.as_mut().and_then(|client| {
            client.stream.get_ref().set_read_timeout(Some(Duration::from_secs(3))).expect("a socket");
            client.call_or_closed(args)
        });
        if let Some(reply) = reply.filter(|reply| !reply.is_error()) {
            return Some(reply);
        }
        (self.client, self.at) = (None, (self.at + 1) % self.addresses.len());
        None
    }

    fn insist(&mut self, args: &[&str]) -> Value {
        eventually(&format!("success of {args:?}"), || self.ask(args))
    }

    /// Sends a lock command and records the operation in the history. `act` derives the operation from the reply.
    fn record(&mut self, args: &[&str], act: impl FnOnce(Option<&Value>) -> Option<Act>) -> Option<Value> {
        let start = Instant::now();
        let reply = self.ask(args);
        let end = reply.is_some().then(Instant::now);
        self.records.extend(act(reply.as_ref()).map(|act| Record { act, start, end }));
        reply
    }

    /// Makes one attempt to acquire the lock.
    fn takes(&mut self, token: &str) -> bool {
        let (lease, start) = (LEASE.as_millis().to_string(), Instant::now());
        let is_okay = |reply: &Value| *reply == Value::from("OK");
        let act = |reply: Option<&Value>| Some(Act::Acquire(token.into(), reply.map(is_okay)));
        if let Some(reply) = self.record(&["SET", "strong:lock", token, "NX", "PX", &lease], act) {
            return is_okay(&reply);
        }
        // The request may still take effect, in which case the lock is not released until the lease expires.
        self.records.push(Record { act: Act::Release(token.into(), None), start: start + LEASE, end: None });
        let holder = |reply: &Value| if let Value::Text(text) = reply { Some(text.clone()) } else { None };
        let mut read = || self.record(&["GET", "strong:lock"], |reply| Some(Act::Read(holder(reply?))));
        eventually("a read of the lock", &mut read) == Value::from(token)
    }

    fn release(&mut self, token: &str) {
        let act = |reply: Option<&Value>| {
            Some(Act::Release(token.into(), reply.map(|it| *it == Value::Integer(1))))
        };
        eventually("a release", || self.record(&["EVAL", RELEASE, "1", "strong:lock", token], act));
    }

    /// Increments a number that only the lock holder modifies, and returns its new value and revision.
    fn count(&mut self) -> (u64, u64) {
        let read = |roamer: &mut Roamer| {
            let Value::Array(parts) = roamer.insist(&["KV.GET", "strong:count"]) else {
                panic!("no revision")
            };
            let number = |part: &Value| match part {
                Value::Text(text) => text.parse().expect("a number"),
                other => panic!("{other:?}"),
            };
            // The revision comes first. A key without a value has revision 0.
            (parts.get(1).map_or(0, number), number(&parts[0]))
        };
        let (before, revision) = read(self);
        loop {
            self.ask(&["KV.CAS", "strong:count", &revision.to_string(), &(before + 1).to_string()]);
            let (after, newer) = read(self);
            if newer > revision {
                assert_eq!(after, before + 1, "another client modified the number");
                return (after, newer);
            }
        }
    }
}

struct Lock {
    holder: AtomicU64,
    passes: AtomicU64,
    last: [AtomicU64; 2],
}

fn pass_on(lock: &Lock, me: u64, mut roamer: Roamer, goal: u64) -> Vec<Record> {
    for attempt in 0u64.. {
        if lock.passes.load(SeqCst) >= goal {
            break;
        }
        thread::sleep(PAUSE);
        let (token, begun) = (format!("{me}-{attempt}"), Instant::now());
        if !roamer.takes(&token) {
            continue;
        }
        let before = lock.holder.swap(me, SeqCst);
        assert!(before == 0 || begun.elapsed() > LEASE, "clients {before} and {me} both hold the lock");
        let (count, revision) = roamer.count();
        for (last, new) in lock.last.iter().zip([count, revision]) {
            assert!(last.swap(new, SeqCst) < new, "a lock-protected number did not increase");
        }
        assert!(begun.elapsed() < LEASE, "the test is too slow for its lease");
        lock.holder.store(0, SeqCst);
        lock.passes.fetch_add(1, SeqCst);
        roamer.release(&token);
    }
    roamer.records
}

/// Kills, pauses or replaces nodes, one at a time.
fn disturb(nodes: &mut [Node], is_over: &AtomicBool) -> [u32; 3] {
    let mut faults = [0; 3];
    for round in 0.. {
        let node = &mut nodes[round % NODES];
        faults[round % 3] += 1;
        match round % 3 {
            0 => {
                node.kill();
                thread::sleep(Duration::from_millis(500));
                node.start();
            }
            1 => {
                node.signal("-STOP");
                thread::sleep(Duration::from_millis(700));
                node.signal("-CONT");
            }
            _ => {
                node.kill();
                fs::remove_dir_all(node.data()).expect("it exists");
                node.start();
            }
        }
        // A second concurrent fault could take out a majority of the replicas.
        for node in &*nodes {
            node.await_members(NODES as u64);
            eventually("complete data", || (node.info("rebuilding") == 0).then_some(()));
        }
        if is_over.load(SeqCst) {
            return faults;
        }
    }
    unreachable!("the loop never exits")
}

#[test]
fn a_lock_has_at_most_one_holder_while_nodes_are_killed_paused_and_replaced() {
    let (_turn, scratch, ports) = (turn(), Scratch::new(), free_ports(2 * NODES));
    let mut nodes: Vec<Node> = (0..NODES)
        .map(|number| {
            // After losing its disk, an unnamed node rejoins as a new member, which replaces the old one.
            let name = if number % 2 == 1 { format!("node = 'n{number}'") } else { String::new() };
            let folder = scratch.0.join(format!("n{number}"));
            Node::new(folder, ports[number], ports[NODES + number], &ports[NODES..], &name)
        })
        .collect();
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(NODES as u64));
    let goal = rounds(50) as u64;
    let lock =
        Lock { holder: AtomicU64::new(0), passes: AtomicU64::new(0), last: [const { AtomicU64::new(0) }; 2] };
    let (is_over, addresses) =
        (AtomicBool::new(false), nodes.iter().map(|node| node.client).collect::<Vec<_>>());
    thread::scope(|scope| {
        let faults = scope.spawn(|| disturb(&mut nodes, &is_over));
        let holders = (1..=HOLDERS).map(|me| {
            let (addresses, at) = (addresses.clone(), me as usize % NODES);
            let roamer = Roamer { addresses, at, client: None, records: Vec::new() };
            let lock = &lock;
            scope.spawn(move || pass_on(lock, me, roamer, goal))
        });
        let ended: Vec<_> =
            holders.collect::<Vec<_>>().into_iter().map(thread::ScopedJoinHandle::join).collect();
        is_over.store(true, SeqCst);
        let faults = faults.join().expect("the cluster recovers after each fault");
        println!(
            "{} lock acquisitions; {faults:?} nodes killed, paused and replaced",
            lock.passes.load(SeqCst)
        );
        let records: Vec<Record> =
            ended.into_iter().flat_map(|ended| ended.expect("no holder failed")).collect();
        println!("{} operations on the lock", records.len());
        assert!(is_linearizable(records, |start| start + LEASE), "the lock's history is not linearizable");
    });
}
