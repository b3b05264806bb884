use std::fs;

use crate::kit::{Node, Scratch, Value, configure, eventually, free_ports, held, refused};

/// A node that has lost its disk restarts at generation 1. Its peers have already seen generation 3, so they reject its
/// frames. The node must bump its generation above 3 and use the new generation in every frame, or its peers will
/// ignore it until its next restart.
#[test]
fn a_node_that_lost_its_disk_rejoins_and_rebuilds_its_data() {
    let scratch = Scratch::new();
    let ports = free_ports(6);
    let mut nodes = [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        // Without its identity in the configuration, the node would join as a new member.
        let name = format!("node = 'n{}'", number + 1);
        Node::new(folder, ports[number], ports[3 + number], &ports[3..], &name)
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    for life in [2, 3] {
        nodes[2].kill();
        nodes[2].start();
        assert_eq!(nodes[2].info("generation"), life);
    }
    nodes.iter().for_each(|node| node.await_members(3));
    assert_eq!(nodes[2].connect().insist(&["SET", "before", "1"]), Value::from("OK"));
    eventually("all three copies", || {
        nodes.iter().all(|node| held(&mut node.connect(), "before") == [Value::from("1")]).then_some(())
    });

    nodes[2].kill();
    fs::remove_dir_all(nodes[2].data()).expect("it exists");
    nodes[2].start();
    eventually("a generation above 3", || (nodes[2].info("generation") > 3).then_some(()));
    assert_eq!(nodes[2].info("fact_generation_raised"), 1);

    // The write succeeds only if the node uses its new generation: it needs a response from a peer, and peers ignore
    // frames with a stale generation.
    assert_eq!(nodes[2].connect().insist(&["SET", "after", "2"]), Value::from("OK"));
    eventually("the lost data", || {
        (held(&mut nodes[2].connect(), "before") == [Value::from("1")]).then_some(())
    });
    nodes.iter().for_each(|node| node.await_members(3));
    assert_eq!(nodes[0].connect().insist(&["GET", "after"]), Value::from("2"));
}

#[test]
fn a_node_does_not_serve_without_the_only_copy_of_its_keys_unless_it_is_told_to() {
    lose_the_only_copy(1);
}

#[test]
fn a_first_seed_without_the_only_copy_of_its_keys_stops_although_it_has_founded_a_second_cluster() {
    lose_the_only_copy(0);
}

fn lose_the_only_copy(lost: usize) {
    let scratch = Scratch::new();
    let ports = free_ports(4);
    let mut nodes = [0, 1].map(|number| {
        let (folder, name) = (scratch.0.join(format!("n{number}")), format!("node = 'n{}'", number + 1));
        Node::new(
            folder,
            ports[number],
            ports[2 + number],
            &ports[2..3],
            &format!("{name}\nreplication.n = 1"),
        )
    });
    nodes.iter_mut().for_each(Node::start);
    // A node that is still joining already counts as up, but has no only copy yet.
    let has_settled = |node: &Node| {
        ["layout 1 is in force members=2", "change is complete"].iter().any(|line| node.log().contains(line))
    };
    eventually("a settled cluster", || nodes.iter().all(has_settled).then_some(()));
    let keys: Vec<String> = (0..40).map(|key| format!("k{key}")).collect();
    let count = |node: &Node| {
        let mut client = node.connect();
        keys.iter().filter(|key| client.insist(&["GET", key]) == Value::from("1")).count()
    };
    let mut client = nodes[0].connect();
    keys.iter().for_each(|key| assert_eq!(client.insist(&["SET", key, "1"]), Value::from("OK")));

    let volume = scratch.0.join("volume");
    nodes[lost].kill();
    fs::rename(nodes[lost].data(), &volume).expect("it exists");
    // The second attempt finds the directory that the first one has left.
    for _ in 0..2 {
        let output = refused(&nodes[lost]);
        let log = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{log}");
        assert!(log.contains("If a volume is not mounted"), "{log}");
    }
    fs::remove_dir_all(nodes[lost].data()).expect("it exists");
    fs::rename(&volume, nodes[lost].data()).expect("it exists");
    nodes[lost].start();
    assert_eq!(count(&nodes[1 - lost]), keys.len());

    nodes[lost].kill();
    fs::remove_dir_all(nodes[lost].data()).expect("it exists");
    configure(&nodes[lost], "[timing]", "[storage]\nabandon_damage = true\n[timing]");
    nodes[lost].start();
    eventually("only the other node's keys", || (1..keys.len()).contains(&count(&nodes[lost])).then_some(()));
}
