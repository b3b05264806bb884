use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::Value as Json;

use crate::kit::{Node, Scratch, eventually, free_ports, kvnode};

fn top(node: &Node, how: &str) -> String {
    let address = node.client.to_string();
    let output = kvnode(&["top", how, "--node", &address]).stdout(Stdio::piped()).output();
    let output = output.expect("kvnode starts");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("valid UTF-8")
}

#[test]
fn top_shows_the_load_on_each_node_and_which_node_is_down() {
    let scratch = Scratch::new();
    let ports = free_ports(4);
    let mut nodes = [0, 1].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        // With syncs, the rate of requests would depend on the speed of the disk.
        let more = format!("node = 'n{}'\nsync = false", number + 1);
        Node::new(folder, ports[number], ports[2 + number], &ports[2..], &more)
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(2));
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = nodes[1].connect();
            while !stop.load(Ordering::Relaxed) {
                client.insist(&["SET", "key", "value"]);
            }
        });
        let report: Json = serde_json::from_str(&top(&nodes[0], "--json")).expect("one JSON object");
        stop.store(true, Ordering::Relaxed);
        let [idle, busy] = [0, 1].map(|member| &report["members"][member]);
        assert_eq!((&idle["node"], &busy["node"]), (&Json::from("n1"), &Json::from("n2")));
        assert_eq!((&idle["requests_per_second"], &idle["p50_ms"]), (&Json::from(0.0), &Json::Null));
        assert!(busy["requests_per_second"].as_f64() > Some(5.0), "{report}");
        assert!(busy["p99_ms"].as_f64() > Some(0.0) && busy["failures_per_second"] == 0.0, "{report}");
    });

    nodes[1].kill();
    eventually("a screen that shows the dead node", || {
        let screen = top(&nodes[0], "--once");
        let line = screen.lines().find(|line| line.starts_with("n2 ")).expect("the node is listed");
        assert!(screen.contains("n1 "), "{screen}");
        (line.contains("down") || line.contains("unreachable")).then_some(())
    });
}
