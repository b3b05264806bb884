//! Tests for writes, kills, restarts and clean shutdowns in a three-node cluster, and for `kvnode dev` clusters.

use std::fs;
use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use crate::kit::{
    Client, Node, Scratch, Value, configure, eventually, free_ports, held, kvnode, signal, wait,
};

fn three(scratch: &Scratch) -> [Node; 3] {
    let ports = free_ports(6);
    let seeds = &ports[3..];
    [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[3 + number], seeds, "")
    })
}

/// A small cluster forms, serves clients through any node, keeps working after one node is killed, and repairs that
/// node when it comes back.
#[test]
fn a_three_node_cluster_survives_a_kill_and_repairs_the_restarted_node() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));

    assert_eq!(nodes[0].connect().insist(&["SET", "before", "1"]), Value::from("OK"));
    assert_eq!(nodes[1].connect().call(&["GET", "before"]), Value::from("1"));
    eventually("all three copies", || {
        nodes.iter().all(|node| held(&mut node.connect(), "before") == [Value::from("1")]).then_some(())
    });

    let generation = nodes[2].info("generation");
    nodes[2].kill();
    assert_eq!(nodes[0].connect().insist(&["SET", "during", "2"]), Value::from("OK"));
    assert_eq!(nodes[1].connect().insist(&["GET", "before"]), Value::from("1"));
    assert_eq!(nodes[1].connect().call(&["DEL", "before"]), Value::Integer(1));

    nodes[2].start();
    assert!(nodes[2].info("generation") > generation, "each restart must bump the generation");
    eventually("the writes that the node missed", || {
        let mut client = nodes[2].connect();
        let healed =
            held(&mut client, "during") == [Value::from("2")] && held(&mut client, "before") == [Value::Null];
        healed.then_some(())
    });
    assert_eq!(nodes[2].connect().insist(&["GET", "before"]), Value::Null);

    for node in &mut nodes {
        assert_eq!(node.terminate().code(), Some(0));
    }
    // The other nodes stay down, so the data can come only from this node's own disk.
    nodes[2].start();
    let mut client = nodes[2].connect();
    assert_eq!(held(&mut client, "during"), [Value::from("2")]);
    assert!(nodes[2].info("fact_recovered") > 0);
}

/// Without news, the node would forward writes to members that are down.
#[test]
fn a_restarted_node_keeps_its_clients_waiting_until_it_hears_of_a_peer() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    nodes.iter_mut().for_each(Node::start);
    assert_eq!(nodes[0].connect().insist(&["SET", "key", "1"]), Value::from("OK"));
    let first_reply = |node: &mut Node| {
        let began = Instant::now();
        node.start();
        assert_eq!(node.connect().call(&["PING"]), Value::from("PONG"));
        began.elapsed()
    };

    nodes[0].kill();
    configure(&nodes[0], "'100ms'\nsuspect_after = '1s'", "'60s'\nsuspect_after = '600s'");
    assert!(first_reply(&mut nodes[0]) < Duration::from_secs(30), "a peer's reply should end the wait");

    nodes.iter_mut().for_each(Node::kill);
    configure(&nodes[0], "'60s'", "'2s'");
    assert!(first_reply(&mut nodes[0]) >= Duration::from_secs(1), "the node should wait for half a round");
}

/// All processes are killed simultaneously under load, and no acknowledged write is lost. (The kernel's page cache
/// survives a kill, so this test covers only recovery. The simulator tests syncs.)
#[test]
fn no_acknowledged_write_is_lost_when_all_nodes_are_killed() {
    const WRITES: usize = 300;
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));

    let mut client = nodes[0].connect();
    for number in 0..WRITES {
        client.send(&["SET", &format!("key{number}"), &number.to_string()]);
    }
    // The nodes are killed after half of the replies have arrived.
    let acknowledged: Vec<bool> =
        (0..WRITES / 2).map(|_| client.receive().expect("a reply") == Value::from("OK")).collect();
    nodes.iter_mut().for_each(Node::kill);
    assert!(acknowledged.iter().filter(|&&written| written).count() > WRITES / 4, "{acknowledged:?}");

    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    let mut client = nodes[1].connect();
    for number in (0..WRITES / 2).filter(|&number| acknowledged[number]) {
        let value = client.insist(&["GET", &format!("key{number}")]);
        assert_eq!(value, Value::from(number.to_string().as_str()), "key{number}");
    }
}

/// A key's only replica is down. Unless the client requires an acknowledgement from a replica, another node accepts a
/// write to the key and stores it as a hint. When the replica comes back, it receives the write.
#[test]
fn a_write_succeeds_while_its_only_replica_is_down() {
    let scratch = Scratch::new();
    let ports = free_ports(4);
    let mut nodes = [0, 1].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[2 + number], &ports[2..], "replication.n = 1")
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(2));
    nodes[1].kill();

    let mut client = nodes[0].connect();
    let put = |key: &str, word: &str, client: &mut Client| {
        client.call(&["KV.PUT", key, "kept", "CONSISTENCY", word])
    };
    let refusal = Value::from("-REJECTED w needs 1, but 0 can be reached");
    let key = eventually("a key whose replica is down", || {
        (0..20).map(|number| format!("key{number}")).find(|key| put(key, "quorum", &mut client) == refusal)
    });
    assert!(!put(&key, "available", &mut client).is_error());
    assert_eq!(nodes[0].info("fact_stood_in"), 1);
    assert_eq!(put(&key, "quorum", &mut client), refusal, "a stand-in must not count as a replica");
    assert_eq!(client.call(&["GET", &key]), Value::from("kept"), "the read should find the hint");

    nodes[1].start();
    eventually("hint delivery", || {
        (held(&mut nodes[1].connect(), &key) == [Value::from("kept")]).then_some(())
    });
    assert_eq!(nodes[0].connect().insist(&["GET", &key]), Value::from("kept"));
}

#[test]
fn contexts_resolve_siblings_and_pipelines_keep_their_order() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "replication.n = 1");
    node.start();
    node.await_members(1);
    let mut client = node.connect();

    // Both writes have an empty context, so neither replaces the other.
    client.insist(&["KV.PUT", "cart", "milk", "CONTEXT", ""]);
    client.insist(&["KV.PUT", "cart", "bread", "CONTEXT", ""]);
    let Value::Array(both) = client.call(&["KV.GET", "cart"]) else { panic!("expected an array") };
    assert_eq!(both.len(), 3, "{both:?}");
    let Value::Text(context) = &both[0] else { panic!("the context must be text: {both:?}") };
    assert_eq!(both[1..], ["bread", "milk"].map(Value::from), "the newest value should come first");
    assert_eq!(client.call(&["GET", "cart"]), Value::from("bread"), "GET should return the newest value");
    let resolve = ["KV.PUT", "cart", "milk, bread", "CONTEXT", context];
    let Value::Array(written) = client.call(&resolve) else { panic!("expected an array") };
    assert_eq!(written[2], Value::Integer(1));
    let Value::Array(one) = client.call(&["KV.GET", "cart", "R", "one"]) else { panic!("expected an array") };
    assert_eq!(one[1..], [Value::from("milk, bread")]);
    let forged = client.call(&["KV.PUT", "other", "v", "CONTEXT", context]);
    assert!(forged.is_error(), "a context must be valid only for its own key");

    for number in 0..200 {
        let number = number.to_string();
        client.send(&["SET", "counter", &number]);
        client.send(&["GET", "counter"]);
    }
    for number in 0..200 {
        assert_eq!(client.receive().expect("a reply"), Value::from("OK"));
        assert_eq!(client.receive().expect("a reply"), Value::from(number.to_string().as_str()));
    }
    assert_eq!(client.call(&["EXISTS", "counter", "cart", "nothing"]), Value::Integer(2));
    assert_eq!(node.terminate().code(), Some(0));
}

/// Starts `kvnode dev`. Returns the process, the output that follows the node table, and the table's rows.
fn dev(nodes: usize) -> (Child, Lines<BufReader<ChildStdout>>, Vec<Vec<String>>) {
    let mut command = kvnode(&["dev", "--nodes", &nodes.to_string()]);
    // The nodes would refuse to start if they inherited this setting.
    command.env("KVNODE_CLIENT", "nowhere");
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::inherit()).spawn().expect("kvnode starts");
    let mut lines = BufReader::new(process.stdout.take().expect("stdout is piped")).lines();
    let mut line = || lines.next().expect("a line").expect("valid UTF-8");
    while !line().starts_with("node") {}
    let rows = (0..nodes).map(|_| line().split_whitespace().map(str::to_owned).collect()).collect();
    (process, lines, rows)
}

/// A manually restarted node is not a child process of `kvnode dev`, so it keeps running after that command exits. The
/// command must not remove the node's data.
#[test]
fn a_dev_cluster_keeps_the_data_of_a_node_that_is_still_running() {
    let (mut process, mut lines, rows) = dev(1);
    let folder = PathBuf::from(&rows[0][4]);
    signal("-KILL", &rows[0][1]);
    // The killed process's port accepts connections until the process has exited.
    assert!(lines.by_ref().map_while(Result::ok).any(|line| line.starts_with("n1 exited")));
    let config = folder.join("node.toml");
    let mut by_hand = eventually("a manual start", || {
        let mut node = kvnode(&["serve", "--config"]).arg(&config).spawn().expect("kvnode starts");
        let port: u16 = rows[0][2].parse().expect("a port");
        // A node opens its port before locking its data directory but does not respond until it holds the lock.
        let answers = || {
            let mut stream = TcpStream::connect(("127.0.0.1", port))?;
            stream.set_read_timeout(Some(Duration::from_secs(1)))?;
            stream.write_all(b"*1\r\n$4\r\nPING\r\n")?;
            stream.read_exact(&mut [0])
        };
        let is_up = eventually("a reply or an exit", || {
            let ended = node.try_wait().expect("a child process").is_some();
            (ended || answers().is_ok()).then_some(!ended)
        });
        is_up.then_some(node)
    });
    signal("-TERM", &process.id().to_string());
    assert_eq!(wait(&mut process).code(), Some(0));
    assert!(lines.map_while(Result::ok).any(|line| line.starts_with("n1 is still running")));
    assert!(folder.join("data").exists());
    by_hand.kill().expect("it runs");
    by_hand.wait().expect("it ends");
    fs::remove_dir_all(folder.parent().expect("it has a parent")).expect("the node has exited");
}

#[test]
fn a_dev_cluster_starts_with_one_command_and_leaves_nothing_behind() {
    let (mut process, _lines, rows) = dev(3);
    let folder = PathBuf::from(&rows[0][4]);
    assert!(folder.join("node.toml").exists());

    signal("-TERM", &process.id().to_string());
    assert_eq!(wait(&mut process).code(), Some(0));
    assert!(!folder.exists());
    for row in rows {
        let port: u16 = row[2].parse().expect("a port");
        assert!(TcpStream::connect(("127.0.0.1", port)).is_err(), "{} is still running", row[0]);
    }
}
