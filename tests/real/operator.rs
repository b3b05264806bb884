use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::kit::{Node, Scratch, Value, configure, eventually, free_ports};
use crate::members::{await_settled, cluster, turn, write_on};

/// Returns `count` nodes with the settings in `more`. The first three are the founders, and only they are running.
fn three_of(count: usize, scratch: &Scratch, more: &str) -> Vec<Node> {
    let ports = free_ports(2 * count);
    let node = |number: usize| {
        let folder = scratch.0.join(format!("n{number}"));
        let node = Node::new(folder, ports[number], ports[count + number], &ports[count..count + 3], more);
        configure(&node, "[timing]", "[timing]\nsweep_every = '100ms'");
        node
    };
    let mut nodes: Vec<Node> = (0..count).map(node).collect();
    nodes[..3].iter_mut().for_each(Node::start);
    nodes[..3].iter().for_each(|node| node.await_members(3));
    nodes
}

/// Runs `kvnode cluster --json` until the command succeeds and its output satisfies `is_wanted`.
fn await_json(through: &Node, line: &str, is_wanted: impl Fn(&Json) -> bool) -> Json {
    eventually(&format!("the expected output of `{line}`"), || {
        let output = serde_json::from_str(&cluster(through, &format!("{line} --json")));
        output.ok().filter(&is_wanted).or_else(|| {
            // Counting each member's slots is slow in a debug build.
            thread::sleep(Duration::from_millis(100));
            None
        })
    })
}

/// Returns the entry for `node` in the output of `status`, or null if there is none.
fn entry<'a>(status: &'a Json, node: &Node) -> &'a Json {
    let mut members = status["members"].as_array().into_iter().flatten();
    members.find(|member| member["address"] == node.peer.to_string()).unwrap_or(&Json::Null)
}

/// A single survivor cannot declare a member down, but it must still report what it observes.
#[test]
fn the_last_of_three_nodes_soon_reports_that_it_reaches_neither_of_the_others() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = three_of(3, &scratch, "");
    let healthy = await_json(&nodes[2], "status", |status| status["sweep_waits_for"] == json!([]));
    let mut dead = [0, 1].map(|number| entry(&healthy, &nodes[number])["node"].as_str().expect("an ID"));
    dead.sort_unstable();

    nodes[..2].iter_mut().for_each(Node::kill);
    let killed = Instant::now();
    await_json(&nodes[2], "status", |status| {
        nodes[..2].iter().all(|node| entry(status, node)["state"] != "up")
    });
    assert!(killed.elapsed() < Duration::from_secs(10), "{:?}", killed.elapsed());
    assert_eq!(nodes[2].info("members_up"), 1);

    let mut client = nodes[2].connect();
    let mut alone = |args: &[&str]| client.insist(&[&["KV.WITH", "W", "1", "DO"], args].concat());
    assert_eq!([alone(&["SET", "key", "1"]), alone(&["DEL", "key"])], [Value::from("OK"), Value::Integer(1)]);
    await_json(&nodes[2], "status", |status| status["sweep_waits_for"] == json!(dead));
    let text = cluster(&nodes[2], "status");
    for line in ["this node cannot reach", "the sweep of deleted keys is waiting for"] {
        assert!(text.contains(&format!("{line} {}\n", dead.join(" "))), "{text}");
    }
}

/// With two replicas on three members, a replacement with its own ring positions would move slots between the others.
#[test]
fn an_operator_replaces_a_dead_machine_and_changes_a_capacity_without_losing_a_write() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut nodes = three_of(4, &scratch, "join = 'manual'\nreplication.n = 2");
    nodes[3].start();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = write_on(&nodes, stop.clone());
    eventually("some writes", || (nodes[0].info("ops_ok") > 10).then_some(()));

    nodes[1].kill();
    let status = await_json(&nodes[0], "status", |status| entry(status, &nodes[1])["state"] == "down");
    let (old, new) = (entry(&status, &nodes[1]), entry(&status, &nodes[3]));
    assert!(new["state"] == "up" && new["slots"].is_null(), "{status}");
    assert!(old["accused_by"].as_array().is_some_and(|accusers| accusers.len() >= 2), "{status}");
    let text = cluster(&nodes[0], "status");
    assert!(
        text.contains(&format!("{} is unresponsive according to ", old["node"].as_str().expect("an ID"))),
        "{text}"
    );

    let edits = format!("--add {} --remove {}", nodes[3].peer, nodes[1].peer);
    let plan = await_json(&nodes[0], &format!("plan {edits}"), |_| true);
    assert_eq!(plan["moved"], old["slots"], "{plan}");
    assert_eq!(await_json(&nodes[0], &format!("commit {edits}"), |_| true)["moved"], old["slots"]);
    await_settled(&nodes[0], 3);
    assert!(cluster(&nodes[0], "commit").contains("nothing to change"));

    nodes[3].terminate();
    configure(&nodes[3], "join =", "capacity = 2\njoin =");
    nodes[3].start();
    let status = await_json(&nodes[0], "status", |status| status["changed_members"] == json!([new["node"]]));
    assert_eq!(entry(&status, &nodes[3])["slots"], old["slots"]);
    await_json(&nodes[0], "commit", |_| true);
    let status = await_json(&nodes[0], "status", |status| status["changing"] == false);
    assert!(entry(&status, &nodes[3])["slots"].as_u64() > old["slots"].as_u64(), "{status}");

    stop.store(true, Ordering::Relaxed);
    let mut reader = nodes[3].connect();
    for number in writer.join().expect("the writer finishes") {
        let text = number.to_string();
        assert_eq!(reader.insist(&["GET", &format!("load-{text}")]), Value::from(text.as_str()));
    }
}

#[test]
fn the_name_of_a_node_cannot_contain_a_further_command() {
    // Nothing listens on the node's port, so any other error would show that the tool tried to connect.
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    for line in ["plan --remove x\nFLUSHALL", "remove a\tb", "force 'a'"] {
        assert!(cluster(&node, line).contains("without spaces or quotes"), "{line}");
    }
}
