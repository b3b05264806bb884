use std::fs;

use crate::kit::{Node, Scratch, Value, eventually, free_ports, held};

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
