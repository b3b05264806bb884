use std::fs;
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::kit::{Client, Node, Scratch, Value, configure, eventually, free_ports, held, kvnode};

/// Serialises these tests. In a debug build, each test needs a whole CPU core to compute its layouts.
static TURN: Mutex<()> = Mutex::new(());

pub fn turn() -> MutexGuard<'static, ()> {
    // A failed test poisons the lock, but the other tests can still use it.
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns `count` nodes. The first node is the only seed.
fn nodes(scratch: &Scratch, count: usize) -> Vec<Node> {
    let ports = free_ports(2 * count);
    let node = |number: usize| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[count + number], &ports[count..=count], "")
    };
    (0..count).map(node).collect()
}

/// A client that fails over to the next node when its current one is unreachable.
struct Roamer {
    nodes: Vec<SocketAddr>,
    at: usize,
    client: Option<Client>,
}

impl Roamer {
    fn new(nodes: &[Node]) -> Roamer {
        Roamer { nodes: nodes.iter().map(|node| node.client).collect(), at: 0, client: None }
    }

    fn next(&mut self) {
        (self.at, self.client) = ((self.at + 1) % self.nodes.len(), None);
    }

    /// Returns the reply from the first reachable node, or `None` if that node closes the connection without replying.
    fn ask(&mut self, args: &[&str]) -> Option<Value> {
        while self.client.is_none() {
            self.client = Client::open(self.nodes[self.at]);
            if self.client.is_none() {
                self.next();
                thread::sleep(Duration::from_millis(1));
            }
        }
        let reply = self.client.as_mut().and_then(|client| client.call_or_closed(args));
        if reply.is_none() {
            self.next();
        }
        reply
    }
}

/// Spawns a thread that writes keys sequentially until `stop` is set. The thread returns the numbers of the keys whose
/// writes were acknowledged.
pub fn write_on(nodes: &[Node], stop: Arc<AtomicBool>) -> JoinHandle<Vec<usize>> {
    let mut roamer = Roamer::new(nodes);
    thread::spawn(move || {
        let mut acknowledged = Vec::new();
        for number in 0.. {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let text = number.to_string();
            if roamer.ask(&["SET", &format!("load-{text}"), &text]) == Some(Value::from("OK")) {
                acknowledged.push(number);
            }
            if number % 8 == 0 {
                roamer.next();
            }
        }
        acknowledged
    })
}

/// Waits until `through` reports that the given number of members are up and have all their data.
pub fn await_settled(through: &Node, members: usize) {
    eventually("a settled layout", || {
        let Value::Text(status) = through.connect().call(&["KV.CLUSTER", "STATUS"]) else { return None };
        let status: serde_json::Value = serde_json::from_str(&status).ok()?;
        let all = status["members"].as_array()?;
        let count = all.iter().filter(|member| member["slots"].is_u64() && member["state"] == "up").count();
        let is_settled = count == members && status["changing"] == false && status["slots_short"] == 0;
        if !is_settled {
            // Counting each member's slots is slow in a debug build, so wait between requests.
            thread::sleep(Duration::from_millis(250));
        }
        is_settled.then_some(())
    });
}

/// Returns `Some` once `node` knows that a layout gives it slots.
fn has_slots(node: &Node) -> Option<()> {
    thread::sleep(Duration::from_millis(100));
    let Value::Text(status) = node.connect().call(&["KV.CLUSTER", "STATUS"]) else { return None };
    let status: serde_json::Value = serde_json::from_str(&status).ok()?;
    let own = status["members"].as_array()?.iter().find(|member| member["node"] == status["node"])?;
    own["slots"].is_u64().then_some(())
}

/// Four nodes form a cluster from a single seed address. One rejoins without its data, and another leaves. Every write
/// acknowledged along the way is readable at the end.
#[test]
fn acknowledged_writes_survive_membership_changes_and_disk_loss() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 4);
    nodes[0].start();
    assert_eq!(nodes[0].connect().insist(&["SET", "alone", "1"]), Value::from("OK"));
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write_on(&nodes, stop.clone());
    nodes[1..].iter_mut().for_each(Node::start);
    await_settled(&nodes[0], 4);

    nodes[2].kill();
    fs::remove_dir_all(nodes[2].data()).expect("it exists");
    nodes[2].start();
    // The old layout looks settled until the members miss the killed node, and a removal would race the takeover.
    eventually("the takeover", || has_slots(&nodes[2]));
    nodes[2..].iter().for_each(|node| await_settled(node, 4));

    let leaving = nodes[1].peer.to_string();
    let plan = nodes[3].connect().call(&["KV.CLUSTER", "REMOVE", &leaving]);
    assert!(!plan.is_error(), "{plan:?}");
    await_settled(&nodes[0], 3);
    nodes[1].terminate();

    stop.store(true, Ordering::Relaxed);
    let acknowledged = writer.join().expect("the writer finishes");
    // The number of writes depends on the speed of the machine.
    assert!(acknowledged.len() > 20, "{}", acknowledged.len());
    let mut reader = nodes[2].connect();
    assert_eq!(reader.insist(&["GET", "alone"]), Value::from("1"));
    for number in acknowledged {
        let text = number.to_string();
        assert_eq!(
            reader.insist(&["GET", &format!("load-{text}")]),
            Value::from(text.as_str()),
            "load-{text}"
        );
    }
}

/// A member is removed while another is down. The second member has slots to fetch, so the change keeps running until
/// the test aborts it, however fast the machine is.
#[test]
fn acknowledged_writes_survive_the_abort_of_a_running_change() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 4);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| await_settled(node, 4));
    let (layout, mut client) = (nodes[0].info("layout"), nodes[0].connect());
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write_on(&nodes, stop.clone());
    let mut written = Vec::new();
    let mut write = |phase: &str| {
        for key in (0..15).map(|number| format!("{phase}-{number}")) {
            assert_eq!(client.insist(&["SET", &key, &key]), Value::from("OK"));
            written.push((key.clone(), key));
        }
    };
    let order = |command: &[&str], version: u64| {
        nodes[0].connect().insist(command);
        eventually("the decision", || (nodes[0].info("layout") == version).then_some(()));
    };
    write("before");
    nodes[3].signal("-KILL");
    order(&["KV.CLUSTER", "REMOVE", &nodes[1].peer.to_string()], layout + 1);
    write("during");
    let status = cluster(&nodes[0], "status");
    assert!(status.contains("changing: data is moving") && status.contains("scaling is paused"), "{status}");
    // An order lapses if a member is declared down before the decision.
    eventually("the dead member's conviction", || (nodes[0].info("members_down") == 1).then_some(()));
    order(&["KV.CLUSTER", "ABORT"], layout + 2);
    write("after");
    nodes[3].kill();
    nodes[3].start();
    nodes.iter().for_each(|node| await_settled(node, 4));
    assert_eq!(nodes[3].info("layout"), layout + 2);
    eventually("news of the pause", || (nodes[3].info("scaling_paused_seconds") > 1500).then_some(()));

    stop.store(true, Ordering::Relaxed);
    let load = writer.join().expect("the writer finishes");
    assert!(!load.is_empty());
    written.extend(load.iter().map(|number| (format!("load-{number}"), number.to_string())));
    let mut reader = nodes[1].connect();
    for (key, value) in written {
        assert_eq!(reader.insist(&["GET", &key]), Value::from(value.as_str()), "{key}");
    }
}

/// Returns the number of rounds for a test: `KVNODE_ROUNDS` if set, otherwise `default`.
pub fn rounds(default: usize) -> usize {
    std::env::var("KVNODE_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(default)
}

#[test]
fn a_value_set_through_one_node_can_be_read_through_another() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 5);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| await_settled(node, 5));
    let mut clients: Vec<Client> = nodes.iter().map(Node::connect).collect();
    for round in 0..rounds(300) {
        let (key, value) = (format!("k{}", round % 100), round.to_string());
        assert_eq!(clients[round % 5].call(&["SET", &key, &value]), Value::from("OK"));
        assert_eq!(
            clients[(round + 2) % 5].call(&["GET", &key]),
            Value::from(value.as_str()),
            "round {round}"
        );
    }
}

/// The nodes are killed and restarted one at a time. With strict quorums, no read returns a stale value, and the client
/// sees at most one unknown outcome per kill. The test stops after two kills, unless `KVNODE_KILL_MINUTES` is set.
#[test]
fn no_quorum_read_is_stale_while_nodes_are_killed() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 5);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| await_settled(node, 5));
    let stop = Arc::new(AtomicBool::new(false));
    let (mut writer, stopped) = (Roamer::new(&nodes), stop.clone());
    let client = thread::spawn(move || {
        let mut reader = Roamer { nodes: writer.nodes.clone(), at: 2, client: None };
        let (mut round, mut checked, mut unknown) = (0, 0, 0);
        while !stopped.load(Ordering::Relaxed) {
            round += 1;
            let (key, value) = (format!("k{}", round % 50), round.to_string());
            let strict = ["KV.WITH", "CONSISTENCY", "quorum", "DO"];
            match writer.ask(&[&strict[..], &["SET", &key, &value]].concat()) {
                Some(reply) if reply == Value::from("OK") => {}
                Some(Value::Text(error)) if !error.starts_with("-UNKNOWN") => continue,
                _ => {
                    unknown += 1;
                    continue;
                }
            }
            let read = reader.ask(&[&strict[..], &["GET", &key]].concat());
            if let Some(read) = read.filter(|read| !read.is_error()) {
                assert_eq!(read, Value::from(value.as_str()), "round {round}");
                checked += 1;
            }
        }
        (round, checked, unknown)
    });
    let minutes = std::env::var("KVNODE_KILL_MINUTES").map_or(0, |text| text.parse().expect("a number"));
    let (end, mut kills) = (Instant::now() + Duration::from_mins(minutes), 0);
    while (kills < 2 || Instant::now() < end) && !client.is_finished() {
        let node = &mut nodes[kills % 5];
        node.kill();
        kills += 1;
        thread::sleep(Duration::from_millis(700));
        node.start();
        await_settled(node, 5);
    }
    stop.store(true, Ordering::Relaxed);
    let (rounds, checked, unknown) = client.join().expect("no stale value");
    println!("{kills} kills, {rounds} writes, {unknown} unknown outcomes, {checked} reads checked");
    assert!(rounds > 20 && checked > kills && unknown <= kills);
}

/// The founder's list of strong prefixes applies to all nodes, regardless of their own configuration.
#[test]
fn the_founder_decides_which_keys_are_strong() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let ports = free_ports(4);
    let node = |number: usize, strong: &str| {
        let folder = scratch.0.join(format!("n{number}"));
        let more = format!("strong = ['{strong}']\nreplication.n = 2");
        Node::new(folder, ports[number], ports[2 + number], &ports[2..=2], &more)
    };
    let mut nodes = [node(0, "lock:"), node(1, "cfg:")];
    nodes.iter_mut().for_each(|node| {
        node.start();
        eventually("a layout", || (node.info("layout") > 0).then_some(()));
    });
    await_settled(&nodes[0], 2);

    let [mut founder, mut other] = [nodes[0].connect(), nodes[1].connect()];
    let take = |client: &mut Client, token| client.call(&["SET", "lock:a", token, "NX"]);
    assert_eq!(take(&mut other, "1"), Value::from("OK"));
    assert_eq!(take(&mut founder, "2"), Value::Null);
    assert_eq!(founder.call(&["GET", "lock:a"]), Value::from("1"));
    let Value::Text(refused) = other.call(&["SET", "cfg:a", "1", "NX"]) else { panic!("expected an error") };
    assert!(refused.contains("use a key that begins with strong: or lock: ("), "{refused}");

    let Value::Text(status) = other.call(&["KV.CLUSTER", "STATUS"]) else { panic!("expected a string") };
    let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
    assert_eq!(status["strong"], serde_json::json!(["strong:", "lock:"]));
    assert_eq!(status["strong_ignored"], true);
    let log = fs::read_to_string(nodes[1].folder.join("log")).expect("a log");
    assert_eq!(log.matches("list of strong prefixes has no effect").count(), 1, "{log}");
}

/// Runs `kvnode cluster` and returns its output.
pub fn cluster(through: &Node, line: &str) -> String {
    let mut command = kvnode(&["cluster", "--node", &through.client.to_string()]);
    let output = command.args(line.split(' ')).stdout(Stdio::piped()).output().expect("kvnode starts");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn the_command_suggested_by_status_restores_a_cluster_that_lost_its_majority() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 2);
    nodes.iter_mut().for_each(Node::start);
    await_settled(&nodes[1], 2);
    assert_eq!(nodes[1].connect().insist(&["SET", "key", "1"]), Value::from("OK"));
    let plan = cluster(&nodes[1], &format!("plan --remove {} --replicas 1", nodes[0].peer));
    assert!(plan.contains("0 slot copies to move") && plan.contains("1 instead of 2"), "{plan}");
    assert!(cluster(&nodes[1], "abort").contains("no change"));

    nodes[0].kill();
    let force = eventually("advice", || {
        thread::sleep(Duration::from_millis(100));
        let status = cluster(&nodes[1], "status");
        let (force, node) = status.split_once("    kvnode cluster ")?.1.split_once(" --node ")?;
        assert_eq!(node.trim(), nodes[1].client.to_string());
        Some(force.to_owned())
    });
    for refused in ["force", "force n1", "replicas 1"] {
        assert!(cluster(&nodes[1], refused).contains(&force), "{refused}");
    }
    assert!(cluster(&nodes[1], &force).contains("may be lost"));
    await_settled(&nodes[1], 1);
    assert_eq!(nodes[1].connect().insist(&["GETSET", "key", "2"]), Value::from("1"));
}

/// The founder calls itself by another name here, as it does if `seeds` holds host names and `peer` an IP address.
#[test]
fn a_wiped_founder_answers_no_client_before_the_running_members_have_found_it() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 3);
    configure(&nodes[0], "seeds = ['127.0.0.1", "seeds = ['localhost");
    nodes.iter_mut().for_each(Node::start);
    await_settled(&nodes[0], 3);
    assert_eq!(nodes[1].connect().insist(&["SET", "strong:lock", "first", "NX"]), Value::from("OK"));

    nodes[0].kill();
    fs::remove_dir_all(nodes[0].data()).expect("it exists");
    configure(&nodes[0], "gossip_every = '100ms'\nsuspect_after = '1s'", "");
    // The other members are late, but within a gossip round of the founder.
    nodes[1..].iter().for_each(|node| node.signal("-STOP"));
    nodes[0].start();
    let mut client = nodes[0].connect();
    client.send(&["SET", "strong:lock", "second", "NX"]);
    thread::sleep(Duration::from_millis(300));
    nodes[1..].iter().for_each(|node| node.signal("-CONT"));
    assert_ne!(client.receive().expect("the node should reply"), Value::from("OK"));
    assert_eq!(client.insist(&["GET", "strong:lock"]), Value::from("first"));
}

/// The founder loses its disk while the other members are unreachable, so it founds a second cluster with the same
/// name.
#[test]
fn a_wiped_founder_hands_its_new_writes_over_to_the_older_cluster() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = nodes(&scratch, 3);
    let keys = |prefix: &'static str| (0..100).map(move |number| format!("{prefix}-{number}"));
    let write = |node: &Node, prefix| {
        let mut client = node.connect();
        keys(prefix).for_each(|key| assert_eq!(client.insist(&["SET", &key, &key]), Value::from("OK")));
    };
    nodes.iter_mut().for_each(Node::start);
    await_settled(&nodes[0], 3);
    write(&nodes[1], "first");

    nodes[1..].iter().for_each(|node| node.signal("-STOP"));
    nodes[0].kill();
    fs::remove_dir_all(nodes[0].data()).expect("it exists");
    nodes[0].start();
    write(&nodes[0], "second");
    nodes[1..].iter().for_each(|node| node.signal("-CONT"));

    eventually("the second cluster to yield", || (nodes[0].info("fact_cluster_yielded") == 1).then_some(()));
    for mut client in nodes.iter().map(Node::connect) {
        for key in keys("first").chain(keys("second")) {
            eventually(&format!("a copy of {key}"), || {
                (held(&mut client, &key) == [Value::from(&*key)]).then_some(())
            });
        }
    }
    await_settled(&nodes[0], 3);
}
