#![cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::kit::{Node, Scratch, Value, eventually, free_ports};

/// Starts a node with a faulty disk. Two files in `scratch` control the disk: it hangs while `hang` exists and is full
/// while `full` exists.
fn node(scratch: &Scratch) -> Node {
    let library = scratch.0.join("faulty_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real/faulty_disk.c");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status();
    assert!(compiled.expect("the C compiler starts").success());
    let ports = free_ports(2);
    let mut node =
        Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "limits.request_timeout = '500ms'");
    let environment =
        [("LD_PRELOAD", library), ("HANG", scratch.0.join("hang")), ("FULL", scratch.0.join("full"))];
    node.start_with(|command| {
        command.envs(environment);
    });
    node.connect().insist(&["SET", "old", "value"]);
    node
}

#[test]
fn writes_time_out_but_reads_succeed_while_the_disk_hangs() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let mut client = node.connect();
    fs::write(scratch.0.join("hang"), "").expect("a new file");
    for key in ["first", "second"] {
        let began = Instant::now();
        let reply = client.call(&["SET", key, "value"]);
        assert!(reply.bytes().starts_with(b"-UNKNOWN"), "{reply:?}");
        assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
        assert_eq!(client.call(&["GET", "old"]), Value::from("value"));
    }
    fs::remove_file(scratch.0.join("hang")).expect("it exists");
    assert_eq!(client.insist(&["SET", "third", "value"]), Value::from("OK"));
}

#[test]
fn a_node_logs_a_full_disk_and_recovers_without_waiting_for_a_write() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let logs = |text: &str| eventually(text, || node.log().contains(text).then_some(()));
    let (mut client, large) = (node.connect(), "x".repeat(100_000));
    fs::write(scratch.0.join("full"), "").expect("a new file");
    eventually("a refusal", || {
        client.call(&["SET", "new", &large]).bytes().starts_with(b"-REJECTED").then_some(())
    });
    logs("the disk is full");
    assert_eq!(client.call(&["GET", "old"]), Value::from("value"));
    fs::remove_file(scratch.0.join("full")).expect("it exists");
    logs("the disk has space again");
    assert_eq!(client.insist(&["SET", "new", "value"]), Value::from("OK"));
}
