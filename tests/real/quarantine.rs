use std::time::Duration;
use std::{fs, thread};

use kvsim::real::host::quarantine::MARKER;

use crate::backup::{back_up, replace, run, text, three};
use crate::kit::{Node, Scratch, Value, configure, eventually, free_ports, held, refused};

fn pair(scratch: &Scratch) -> [Node; 2] {
    let ports = free_ports(4);
    [0, 1].map(|at| {
        let name = format!("node = 'n{at}'");
        Node::new(scratch.0.join(format!("n{at}")), ports[at], ports[2 + at], &ports[2..], &name)
    })
}

fn found(nodes: &mut [Node], value: &str) {
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(nodes.len() as u64));
    nodes[0].connect().insist(&["SET", "key", value]);
    nodes.iter().for_each(|node| await_value(node, value));
}

fn await_value(node: &Node, value: &str) {
    eventually("the value", || held(&mut node.connect(), "key").contains(&value.into()).then_some(()));
}

fn wipe(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.data()).expect("it exists");
}

fn assert_kept_apart(restored: &Node, running: &Node) {
    for _ in 0..2 {
        let output = refused(restored);
        assert!(output.status.code() == Some(2) && format!("{output:?}").contains(MARKER), "{output:?}");
    }
    assert_eq!(running.info("layout"), 1);
    assert!(!running.log().contains("dissolved"));
    assert!(held(&mut running.connect(), "key").iter().all(|value| *value == Value::from("new")));
}

#[test]
fn a_restored_node_stops_in_another_cluster_but_absorbs_an_empty_first_seed() {
    let scratch = Scratch::new();
    let (mut nodes, backup) = (pair(&scratch), scratch.0.join("backup"));
    found(&mut nodes, "old");
    back_up(&nodes[1], &backup);
    nodes.iter_mut().for_each(wipe);
    found(&mut nodes, "new");
    replace(&mut nodes[1], &backup);
    assert_kept_apart(&nodes[1], &nodes[0]);

    wipe(&mut nodes[0]);
    configure(&nodes[0], "founders = 2", "founders = 1");
    nodes[0].start();
    nodes[0].await_members(1);
    nodes[1].start();
    await_value(&nodes[0], "old");
    eventually("the end of the quarantine", || (!nodes[1].data().join(MARKER).exists()).then_some(()));
}

#[test]
fn the_restored_survivor_of_a_forced_layout_absorbs_an_empty_first_seed() {
    let scratch = Scratch::new();
    let (mut nodes, backup) = (pair(&scratch), scratch.0.join("backup"));
    found(&mut nodes, "old");
    back_up(&nodes[1], &backup);
    wipe(&mut nodes[0]);
    replace(&mut nodes[1], &backup);
    nodes[1].start();
    nodes[1].connect().insist(&["KV.CLUSTER", "FORCE", "n0"]);
    eventually("the forced layout", || (nodes[1].info("layout") > 1).then_some(()));
    configure(&nodes[0], "founders = 2", "founders = 1");
    configure(&nodes[0], "node = 'n0'", "node = 'n2'");
    nodes[0].start();
    await_value(&nodes[0], "old");
}

#[test]
fn the_backup_of_a_lone_node_does_not_merge_with_another_lone_node() {
    let (scratch, ports) = (Scratch::new(), free_ports(4));
    let mut nodes = [0, 2].map(|at| {
        Node::new(scratch.0.join(format!("n{at}")), ports[at], ports[at + 1], &[ports[at + 1]], "")
    });
    found(&mut nodes[..1], "old");
    found(&mut nodes[1..], "new");
    let backup = scratch.0.join("backup");
    back_up(&nodes[0], &backup);
    replace(&mut nodes[0], &backup);
    configure(&nodes[0], "seeds = [", &format!("seeds = ['{}', ", nodes[1].peer));
    assert_kept_apart(&nodes[0], &nodes[1]);
}

/// Restores three nodes without `--whole-cluster`, and starts them.
fn restore_all(nodes: &mut [Node; 3], scratch: &Scratch) {
    nodes.iter_mut().for_each(wipe);
    for (at, node) in nodes.iter().enumerate() {
        let (backup, config) = (scratch.0.join(format!("b{at}")), node.folder.join("node.toml"));
        let output = run(&["restore", text(&backup), "--config", text(&config)]);
        assert!(output.status.success(), "{output:?}");
    }
    nodes.iter_mut().for_each(Node::start);
}

fn three_with_backups(scratch: &Scratch) -> [Node; 3] {
    let nodes = three(scratch);
    nodes[0].connect().insist(&["SET", "strong:key", "old"]);
    for (at, node) in nodes.iter().enumerate() {
        back_up(node, &scratch.0.join(format!("b{at}")));
    }
    nodes
}

#[test]
fn restored_nodes_wait_for_a_member_that_has_joined_since_their_backups() {
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut nodes = three_with_backups(&scratch);
    let mut newer = Node::new(scratch.0.join("newer"), ports[0], ports[1], &[nodes[0].peer.port()], "");
    newer.start();
    eventually("the join", || (newer.info("fact_layouts_ended") > 0).then_some(()));
    let mut client = newer.connect();
    let mut keys: Vec<String> = (0..20).map(|number| format!("key{number}")).collect();
    for key in &keys {
        client.insist(&["KV.WITH", "W", "all", "DO", "SET", key, "new"]);
    }
    keys.retain(|key| !held(&mut client, key).is_empty());
    assert!(!keys.is_empty());

    newer.signal("-STOP");
    // Slower rounds keep the wait from running out on a busy machine.
    nodes.iter().for_each(|node| configure(node, "gossip_every = '100ms'", "gossip_every = '300ms'"));
    restore_all(&mut nodes, &scratch);
    nodes.iter().for_each(|node| node.await_members(3));
    thread::sleep(Duration::from_secs(3));
    let changes = nodes.each_ref().map(|node| (node.info("layout"), node.info("fact_sweep_ended")));
    newer.signal("-CONT");
    assert_eq!(changes, [(1, 0); 3]);

    eventually("a layout that lists the restored disks", || (nodes[0].info("layout") > 2).then_some(()));
    for key in &keys {
        let read = ["KV.WITH", "R", "all", "DO", "GET", key];
        assert_eq!(nodes[0].connect().insist(&read), Value::from("new"), "{key}");
    }
}

#[test]
fn a_restored_cluster_stops_waiting_for_newer_members() {
    let scratch = Scratch::new();
    let mut nodes = three_with_backups(&scratch);
    restore_all(&mut nodes, &scratch);
    assert_eq!(nodes[0].connect().insist(&["GET", "strong:key"]), Value::from("old"));
    assert_eq!(nodes[0].connect().insist(&["SET", "strong:key", "new"]), Value::from("OK"));
}
