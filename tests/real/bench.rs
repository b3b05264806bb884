use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use serde_json::Value as Json;

use crate::kit::{Node, Scratch, Value, eventually, free_ports, kvnode, signal};

/// Runs `kvnode bench` against the server on `port` and returns its JSON output.
fn bench(port: u16, more: &[&str]) -> Json {
    let address = format!("127.0.0.1:{port}");
    let mut command = kvnode(&["bench", "--json", "--node", &address]);
    let output = command.args(more).stdout(Stdio::piped()).output().expect("kvnode starts");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

fn count(result: &Json, kind: &str) -> u64 {
    result["latency_ns"][kind]["count"].as_u64().unwrap_or(0)
}

#[test]
fn a_benchmark_counts_the_requests_that_the_node_served() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    let short = ["--keys", "50", "--duration", "500ms", "--connections", "3", "--pipeline", "4"];
    for (mix, kinds) in [("a", ["read", "write"]), ("f", ["read", "modify"])] {
        let before = node.info("ops_ok");
        let result = bench(ports[0], &[&["--mix", mix], &short[..]].concat());
        let answered = node.info("ops_ok") - before;
        let [first, second] = kinds.map(|kind| count(&result, kind));
        assert!(first > 0 && second > 0, "{result}");
        assert_eq!(result["operations"], first + second);
        // The benchmark first writes the 50 keys. Each read-modify-write takes two requests.
        let twice = if mix == "f" { second } else { 0 };
        assert_eq!(answered, 50 + first + second + twice, "{result}");
        assert_eq!((&result["missing"], &result["errors"]), (&Json::from(0), &serde_json::json!({})));
    }
    assert_eq!(node.connect().call(&["STRLEN", "bench:000000000049"]), Value::Integer(100));

    // A read-only benchmark gets no hits if its keys are missing.
    assert_eq!(node.connect().call(&["DEL", "bench:000000000000"]), Value::Integer(1));
    // On a busy machine, such a short run may end before the first reply.
    let result = eventually("a reply", || {
        let result = bench(ports[0], &["--mix", "get", "--keys", "1", "--loaded", "--duration", "100ms"]);
        (result["operations"] != 0).then_some(result)
    });
    assert!(result["missing"].as_u64() > Some(0) && result["missing"] == result["operations"], "{result}");
}

#[test]
fn an_interrupted_benchmark_reports_its_results_so_far() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    let interrupt = |load: &[&str]| {
        let (before, address) = (node.info("ops_ok"), format!("127.0.0.1:{}", ports[0]));
        let mut command = kvnode(&["bench", "--json", "--node", &address, "--duration", "1h"]);
        let bench = command.args(load).stdout(Stdio::piped()).spawn().expect("kvnode starts");
        eventually("some requests", || (node.info("ops_ok") > before + 20).then_some(()));
        signal("-INT", &bench.id().to_string());
        (bench.wait_with_output().expect("kvnode ends"), node.info("ops_ok") - before)
    };
    let (output, answered) = interrupt(&["--mix", "set", "--rate", "100"]);
    let result: Json = serde_json::from_slice(&output.stdout).expect("one JSON object");
    assert!(output.status.success() && result["operations"] == answered, "{result}");
    assert!(result["unsent"].as_u64() < Some(10_000), "the rest of the hour was not due: {result}");

    let (output, _) = interrupt(&["--keys", "100000000"]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("interrupted while writing the keys"), "{error}");
}

/// The server pauses for one second during a two-second run. At a fixed rate, every request due during that second is
/// late. If latency were measured from the actual send time, only one request would appear late.
#[test]
fn a_fixed_rate_run_measures_latency_from_the_scheduled_send_time() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("the listener is open").port();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let mut lines = BufReader::new(stream.try_clone().expect("a second handle")).lines();
            let mut sets = 0;
            while let Some(Ok(line)) = lines.next() {
                let reply = match line.as_str() {
                    "ECHO ready" => "$5\r\nready\r\n",
                    "QUIT" => break,
                    "SET" => "+OK\r\n",
                    _ => continue,
                };
                sets += u32::from(line == "SET");
                if sets == 50 && line == "SET" {
                    thread::sleep(Duration::from_secs(1));
                }
                if stream.write_all(reply.as_bytes()).is_err() {
                    break;
                }
            }
        }
    });
    let rate = ["--rate", "100", "--duration", "2s", "--connections", "1", "--value-bytes", "0"];
    let result = bench(port, &[&["--mix", "set"], &rate[..]].concat());
    assert_eq!(count(&result, "write") + result["unsent"].as_u64().expect("a number"), 200, "{result}");
    let at = |name: &str| result["latency_ns"]["write"][name].as_u64().expect("a number") / 1_000_000;
    assert!(at("max") >= 950 && at("p90") >= 600, "half of the requests must wait up to a second: {result}");
}

#[test]
fn a_benchmark_that_cannot_connect_reports_the_server_address() {
    let port = free_ports(1)[0];
    let output = kvnode(&["bench", "--node", &format!("127.0.0.1:{port}")]).output().expect("kvnode starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(&format!("127.0.0.1:{port}: ")), "{error}");
    assert!(error.contains("check that --node is the client address"), "{error}");
}
