//! Tests for `limits.clients_bytes_max`.

use std::io::Write;

use crate::admin::{get, served};
use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports};

const VALUE: usize = 100_000;

/// Starts a node that has room for about 20 copies of the value of `large`.
fn node(scratch: &Scratch) -> Node {
    let (ports, more) = (free_ports(2), "sync = false\nlimits.clients_bytes_max = 2097152");
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], more);
    node.start();
    node.connect().insist(&["SET", "large", &"x".repeat(VALUE)]);
    node
}

fn repeated<'a>(name: &'a str, word: &'a str, count: usize) -> Vec<&'a str> {
    [vec![name], vec![word; count]].concat()
}

#[track_caller]
fn assert_evicted(mut client: Client) {
    let last = std::iter::from_fn(|| client.receive().ok()).last();
    let Some(Value::Text(last)) = last else { panic!("the last reply should be an error") };
    assert!(last.starts_with("-UNKNOWN") && last.contains("limits.clients_bytes_max"), "{last:.200}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_does_not_use_huge_pages() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process().id()));
    assert!(status.expect("the node is running").contains("THP_enabled:\t0"));
}

#[test]
fn every_way_of_holding_memory_counts() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let (mut small, large) = (node.connect(), "x".repeat(VALUE));
    let pipelines = [
        vec![repeated("MGET", "large", 30)],
        // The reply is short, but the values are kept until the command ends.
        vec![repeated("EXISTS", "large", 200)],
        [vec![vec!["MULTI"]], vec![vec!["SET", "k", &large]; 30]].concat(),
        // Short keys take far more memory in the queue than on the wire.
        vec![vec!["MULTI"], repeated("MGET", "k", 30_000)],
    ];
    for pipeline in &pipelines {
        let mut client = node.connect();
        pipeline.iter().for_each(|command| client.send(command));
        assert_evicted(client);
        assert!(small.call(&["GET", "large"]) == Value::from(&*large));
    }
    let mut client = node.connect();
    let unfinished = format!("*99\r\n{}", format!("${VALUE}\r\n{large}\r\n").repeat(30));
    let _closed = client.stream.get_mut().write_all(unfinished.as_bytes());
    assert_evicted(client);
    assert_eq!(node.info("evicted_clients"), pipelines.len() as u64 + 1);
    eventually("the release of all memory", || (node.info("mem_clients_normal") == 0).then_some(()));
}

#[test]
fn an_idle_hoarder_makes_room_for_a_smaller_client() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let (mut hoarder, large) = (node.connect(), "x".repeat(VALUE));
    hoarder.call(&["MULTI"]);
    (0..8).for_each(|_| assert_eq!(hoarder.call(&["SET", "k", &large]), Value::from("QUEUED")));
    assert!(node.info("mem_clients_normal") > 16 * VALUE as u64);
    assert!(!node.connect().call(&repeated("MGET", "large", 8)).is_error());
    assert_evicted(hoarder);
}

#[test]
fn an_eviction_does_not_cut_a_transaction_short() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let mut client = node.connect();
    client.send(&["MULTI"]);
    (0..30).for_each(|_| client.send(&["GET", "large"]));
    client.send(&["RENAME", "large", "renamed"]);
    client.send(&["EXEC"]);
    assert_evicted(client);
    let mut other = node.connect();
    eventually("the last command", || {
        (other.call(&["EXISTS", "renamed"]) == Value::Integer(1)).then_some(())
    });
}

#[test]
fn each_command_of_a_transaction_has_its_own_read_limit() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let (mut client, count) = (node.connect(), 1_400);
    client.insist(&["MULTI"]);
    (0..count).for_each(|_| assert!(!client.call(&["STRLEN", "large"]).is_error()));
    assert_eq!(
        client.call(&["EXEC"]),
        Value::Array((0..count).map(|_| Value::Integer(VALUE as i64)).collect())
    );
}

#[test]
fn watched_keys_count() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let mut client = node.connect();
    let keys: Vec<String> = (0..300).map(|number| format!("strong:{number:01000}")).collect();
    client.insist(&[vec!["WATCH"], keys.iter().map(String::as_str).collect()].concat());
    assert!(node.info("mem_clients_normal") > 300_000);
}

#[test]
fn the_metrics_count_evictions() {
    let (scratch, ports) = (Scratch::new(), free_ports(3));
    let (mut node, http) = served(&scratch, "n", &ports, &ports[1..2], "limits.clients_bytes_max = 2097152");
    node.start();
    let mut client = node.connect();
    client.insist(&["SET", "large", &"x".repeat(VALUE)]);
    client.send(&repeated("MGET", "large", 30));
    assert_evicted(client);
    assert!(get(http, "/metrics", "").1.contains("\nkvnode_clients_evicted_total 1\n"));
}
