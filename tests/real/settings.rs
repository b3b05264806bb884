//! Tests for settings that change across a restart, and for keys at their size limit.

use std::assert_matches;
use std::thread::sleep;
use std::time::Duration;

use crate::kit::{Client, Node, Scratch, Value, configure, eventually, free_ports};

fn started<const N: usize>(scratch: &Scratch, settings: &str) -> [Node; N] {
    let ports = free_ports(2 * N);
    let nodes: [Node; N] = std::array::from_fn(|at| {
        let mut node =
            Node::new(scratch.0.join(format!("n{at}")), ports[at], ports[N + at], &ports[N..], settings);
        node.start();
        node
    });
    nodes.iter().for_each(|node| drop(node.connect().insist(&["SET", "ready", "1"])));
    nodes
}

fn restart_with(node: &mut Node, old: &str, new: &str) -> Client {
    node.terminate();
    configure(node, old, new);
    node.start();
    node.connect()
}

fn status(client: &mut Client) -> serde_json::Value {
    serde_json::from_slice(client.insist(&["KV.CLUSTER", "STATUS"]).bytes()).expect("the status is JSON")
}

#[test]
fn a_size_limit_does_not_stop_a_long_edit_halfway() {
    let scratch = Scratch::new();
    let [node] = started(&scratch, "limits.value_max = 2048");
    let mut client = node.connect();
    // Each run consists of a prefix for the field names, the number of fields and the length of their values.
    let mut hset = |runs: &[(&str, usize, usize)]| {
        let fields = runs.iter().flat_map(|&(prefix, count, len)| {
            (0..count).flat_map(move |nth| [format!("{prefix}{nth}"), "x".repeat(len)])
        });
        let fields = Vec::from_iter(fields);
        let words = Vec::from_iter(["HSET", "hash"].into_iter().chain(fields.iter().map(String::as_str)));
        let reply = client.call(&words);
        (Some(reply).filter(|it| !it.is_error()), client.call(&["HLEN", "hash"]))
    };
    let outcome = |added: Option<i64>, len| (added.map(Value::Integer), Value::Integer(len));
    assert_eq!(hset(&[("a", 300, 1), ("b", 1, 2049)]), outcome(None, 0), "one value is too long");
    assert_eq!(hset(&[("a", 600, 500)]), outcome(None, 0), "the new fields are too large");
    assert_eq!(hset(&[("b", 300, 2000), ("b", 300, 700)]), outcome(Some(300), 300), "the last value counts");
    assert_eq!(hset(&[("a", 256, 1), ("c", 100, 700)]), outcome(None, 300), "the old fields count too");
    assert_eq!(hset(&[("a", 300, 600), ("b", 300, 1)]), outcome(Some(300), 600), "later fields make room");
}

#[test]
fn keys_above_a_lowered_limit_can_still_shrink_and_expire() {
    let (scratch, large) = (Scratch::new(), "x".repeat(400_000));
    let [mut node] = started(&scratch, "limits.value_max = 1048576");
    let mut client = node.connect();
    client.insist(&["SET", "text", &large, "EX", "1000"]);
    client.insist(&["SADD", "set", &large]);
    client.insist(&["HSET", "hash", "field", &large[..200_000]]);
    let mut client = restart_with(&mut node, "1048576", "1024");
    assert_eq!(client.insist(&["PERSIST", "text"]), Value::Integer(1));
    assert_eq!(client.call(&["SREM", "set", &large]), Value::Integer(1));
    assert!(client.call(&["RENAME", "hash", "ready"]).is_error());
    assert!(client.call(&["MSET", "ready", "2", "text", &large[..2_000]]).is_error());
    client.call(&["MULTI"]);
    client.call(&["MSET", "ready", "3", "", "4"]);
    client.call(&["EXEC"]);
    assert_eq!(client.call(&["GET", "ready"]), Value::from("1"));
}

#[test]
fn a_large_hash_can_be_replaced() {
    let scratch = Scratch::new();
    let [node] = started(&scratch, "sync = false");
    let mut client = node.connect();
    for field in 0..240 {
        client.insist(&["HINCRBY", "counters", &format!("{field:01000}"), "1"]);
        client.insist(&["HSET", "old", &format!("a{field:0600}"), "1"]);
        client.insist(&["HSET", "new", &format!("b{field:0600}"), "1"]);
    }
    for (from, to) in [("new", "old"), ("old", "counters")] {
        assert!(!client.call(&["RENAME", from, to]).is_error(), "{to}");
        assert_eq!(client.call(&["HLEN", to]), Value::Integer(240));
    }
}

#[test]
fn a_command_with_several_steps_survives_an_expiry_between_them() {
    let scratch = Scratch::new();
    let [node] = started(&scratch, "");
    let (mut client, members) = (node.connect(), (0..1000).map(|it| it.to_string()).collect::<Vec<_>>());
    let add: Vec<&str> = ["SADD", "set"].into_iter().chain(members.iter().map(String::as_str)).collect();
    assert!(client.call(&[&["KV.WITH", "ID", "7", "1", "DO"], &add[..]].concat()).is_error());
    for millis in ["2", "5", "10", "20", "40"] {
        for command in [&["DEL", "set"][..], &["SADD", "set", "0"], &["PEXPIRE", "set", millis], &add] {
            client.insist(command);
        }
        let size = client.call(&["SCARD", "set"]);
        assert_matches!(size, Value::Integer(0 | 1000));
    }
}

#[test]
fn a_cluster_does_not_lose_copies_by_accident() {
    let scratch = Scratch::new();
    let mut nodes: [Node; 2] = started(&scratch, "replication.pr = 2\n#host");
    let refusal = nodes[0].connect().call(&["KV.CLUSTER", "REPLICAS", "1"]);
    assert!(format!("{refusal:?}").contains("pr = 2"), "{refusal:?}");
    nodes.iter_mut().for_each(|node| drop(restart_with(node, "#host", "host = 'same'")));
    sleep(Duration::from_secs(2));
    let mut client = nodes[0].connect();
    eventually("the status names a member", || status(&mut client)["changed_members"].get(0).cloned());
    assert_eq!(client.insist(&["GET", "ready"]), Value::from("1"));
}

#[test]
fn a_member_keeps_its_host_while_its_process_has_another_members_data() {
    let scratch = Scratch::new();
    let [mut node] = started(&scratch, "members = 1");
    assert!(status(&mut node.connect())["members"][0]["host"].is_null());
    std::fs::create_dir(node.data().join("member-2")).expect("the directory should be created");
    let mut client = restart_with(&mut node, "members = 1", "");
    assert_eq!(status(&mut client)["members"][0]["host"], node.peer.to_string());
}

#[test]
fn a_node_survives_sighup_and_says_what_needs_a_restart() {
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    node.signal("-HUP");
    crate::kit::eventually("a message", || node.log().contains("need a restart").then_some(()));
    assert_eq!(node.terminate().code(), Some(0));
}

/// Otherwise, a first seed that has lost its disk could skip the wait, and grant locks that are held.
#[test]
fn a_founder_keeps_its_clients_waiting_at_each_start_until_it_has_keys() {
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    for (command, waits) in [(&["GET", "k"][..], 1), (&["SET", "k", "v"], 2), (&["GET", "k"], 2)] {
        node.start();
        node.connect().insist(command);
        node.kill();
        assert_eq!(node.log().matches("clients wait").count(), waits);
    }
}
