use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::kit::{Node, Scratch, Value, eventually, free_ports};
use crate::members::{cluster, turn};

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

/// Replaces text in a node's configuration file.
fn configure(node: &Node, old: &str, new: &str) {
    let path = node.folder.join("node.toml");
    let text = fs::read_to_string(&path).expect("the file should be readable");
    fs::write(path, text.replace(old, new)).expect("the file should be writable");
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
