use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::kit::{Node, PATIENCE, Scratch, Value, eventually, free_ports};

/// Sends a GET request and returns the response's status code and body.
pub fn get(address: SocketAddr, path: &str, more: &str) -> (u16, String) {
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    get_through(stream, path, more)
}

/// Like `get`, but uses an existing connection.
pub fn get_through(mut stream: impl Read + Write, path: &str, more: &str) -> (u16, String) {
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\n{more}\r\n");
    stream.write_all(request.as_bytes()).expect("the stream is connected");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("valid UTF-8");
    let (head, body) = response.split_once("\r\n\r\n").expect("the response has headers and a body");
    let length = format!("Content-Length: {}\r\n", body.len());
    assert!(head.contains(&length), "{head}");
    (head[9..12].parse().expect("the status code is numeric"), body.to_owned())
}

fn status(address: SocketAddr) -> serde_json::Value {
    let (code, body) = get(address, "/status", "");
    assert_eq!(code, 200, "{body}");
    serde_json::from_str(&body).expect("JSON")
}

/// Returns the value of a metric. `name` can include labels.
fn metric(text: &str, name: &str) -> f64 {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().expect("a number")
}

pub fn served(scratch: &Scratch, name: &str, ports: &[u16], seeds: &[u16], more: &str) -> (Node, SocketAddr) {
    let more = format!("http = '127.0.0.1:{}'\n{more}", ports[2]);
    let node = Node::new(scratch.0.join(name), ports[0], ports[1], seeds, &more);
    (node, SocketAddr::from(([127, 0, 0, 1], ports[2])))
}

/// A cluster with strict quorums loses two of its three nodes. The remaining node is still running but is not ready.
#[test]
fn operators_can_see_whether_a_node_is_ready_to_serve_requests() {
    let scratch = Scratch::new();
    let ports = free_ports(9);
    let seeds: Vec<u16> = ports.iter().copied().skip(1).step_by(3).collect();
    let strict = "replication.consistency = 'quorum'";
    let mut all: Vec<(Node, SocketAddr)> = ports
        .chunks(3)
        .enumerate()
        .map(|(number, ports)| served(&scratch, &format!("n{number}"), ports, &seeds, strict))
        .collect();
    all[0].0.start();
    let http = all[0].1;
    eventually("the port", || TcpStream::connect(http).ok());
    assert_eq!(get(http, "/health", ""), (200, "healthy\n".into()));
    assert_eq!(get(http, "/ready", ""), (503, "not ready\n".into()), "the node was ready too early");
    all[1..].iter_mut().for_each(|(node, _)| node.start());
    all.iter().for_each(|(node, _)| node.await_members(3));
    eventually("a ready node", || (get(http, "/ready", "").0 == 200).then_some(()));

    let mut client = all[0].0.connect();
    for number in 0..20 {
        assert_eq!(client.insist(&["SET", &format!("key{number}"), "v"]), Value::from("OK"));
        assert_eq!(client.insist(&["GET", &format!("key{number}")]), Value::from("v"));
    }
    let shown = eventually("a new snapshot", || {
        let shown = status(http);
        (shown["facts"]["write_acknowledged"].as_u64() >= Some(20)).then_some(shown)
    });
    assert_eq!((shown["ready"].as_bool(), shown["slots_served"].as_u64()), (Some(true), Some(16384)));
    assert_eq!(shown["cluster"]["members"].as_array().map(Vec::len), Some(3));
    assert_eq!(shown["ring"].as_array().map(Vec::len), Some(256));
    let (code, text) = get(http, "/metrics", "");
    assert_eq!(code, 200);
    assert_eq!(metric(&text, "kvnode_members{state=\"up\"}"), 3.0);
    assert!(metric(&text, "kvnode_request_seconds_count{kind=\"write\"}") >= 20.0);
    let all_reads = metric(&text, "kvnode_request_seconds_bucket{kind=\"read\",le=\"+Inf\"}");
    assert_eq!(all_reads, metric(&text, "kvnode_request_seconds_count{kind=\"read\"}"));
    assert!(all_reads >= 20.0 && metric(&text, "kvnode_sync_seconds_sum") > 0.0);
    assert!(metric(&text, "kvnode_disk_bytes") > 1000.0);
    assert!(get(http, "/", "").1.starts_with("<!DOCTYPE html>"));

    all[1..].iter_mut().for_each(|(node, _)| node.kill());
    eventually("quorum loss", || (get(http, "/ready", "").0 == 503).then_some(()));
    assert_eq!(get(http, "/health", "").0, 200);
}

#[test]
fn the_metrics_show_the_cache_the_levels_the_memory_and_the_hints_for_each_node() {
    let scratch = Scratch::new();
    let ports = free_ports(9);
    let seeds: Vec<u16> = ports.iter().copied().skip(1).step_by(3).collect();
    let mut all = [1, 2, 3].map(|number| {
        let name = format!("n{number}");
        served(&scratch, &name, &ports[3 * number - 3..], &seeds, &format!("node = '{name}'"))
    });
    all.iter_mut().for_each(|(node, _)| node.start());
    all.iter().for_each(|(node, _)| node.await_members(3));
    let [(node, http), _, (absent, _)] = &mut all;
    assert_eq!(node.connect().insist(&["KV.WITH", "W", "all", "DO", "SET", "key", "v"]), Value::from("OK"));
    // The restart flushes the log to a table.
    assert!(node.terminate().success());
    node.start();
    node.await_members(3);
    let scrape = |what: &str, is_shown: &dyn Fn(&str) -> bool| {
        eventually(what, || {
            Some(get(*http, "/metrics", "")).filter(|(code, text)| *code == 200 && is_shown(text))
        })
        .1
    };
    let hits = |text: &str| metric(text, "kvnode_cache_lookups_total{result=\"hit\"}");
    let before = hits(&scrape("the metrics", &|_| true));
    for _ in 0..50 {
        assert_eq!(node.connect().insist(&["KV.WITH", "R", "all", "DO", "GET", "key"]), Value::from("v"));
    }
    let text = scrape("cache hits", &|text| hits(text) >= before + 49.0);
    assert!(metric(&text, "kvnode_cache_lookups_total{result=\"miss\"}") >= 1.0);
    assert!(metric(&text, "kvnode_cache_bytes") > 0.0 && metric(&text, "kvnode_memory_bytes") > 1e6);
    let files = std::fs::read_dir(node.data()).expect("a directory").map(|entry| entry.expect("an entry"));
    let tables = files.filter(|file| file.file_name().to_string_lossy().starts_with("table-"));
    let sizes: Vec<u64> = tables.map(|file| file.metadata().expect("a file").len()).collect();
    let total = |name: &str| -> f64 {
        (0..7).map(|level| metric(&text, &format!("kvnode_level_{name}{{level=\"{level}\"}}"))).sum()
    };
    assert_eq!((total("tables"), total("bytes")), (1.0, sizes.iter().sum::<u64>() as f64));
    let shown = status(*http);
    assert_eq!(shown["levels"][0], serde_json::json!({ "tables": 1, "bytes": sizes[0] }));
    assert!(shown["cache"]["hits"].as_u64() >= Some(49) && shown["memory_bytes"].is_u64(), "{shown}");

    absent.kill();
    node.await_members(2);
    assert_eq!(node.connect().insist(&["SET", "missed", "v"]), Value::from("OK"));
    let text = scrape("a hint", &|text| metric(text, "kvnode_target_hints{target=\"n3\"}") >= 1.0);
    assert_eq!(metric(&text, "kvnode_target_hints{target=\"n1\"}"), 0.0);
}

#[test]
fn only_authenticated_users_see_details() {
    let scratch = Scratch::new();
    let ports = free_ports(3);
    let more = "password = 'open sesame'\nreplication.n = 1";
    let (mut node, http) = served(&scratch, "n", &ports, &ports[1..2], more);
    node.start();
    eventually("a ready node", || {
        TcpStream::connect(http).ok()?;
        (get(http, "/ready", "").0 == 200).then_some(())
    });
    let login = |text: &str| format!("Authorization: Basic {text}\r\n");
    for path in ["/", "/status", "/metrics", "/nothing"] {
        assert_eq!(get(http, path, "").0, 401, "{path}");
        assert_eq!(get(http, path, &login("ZGVmYXVsdDpzZXNhbWU=")).0, 401, "default:sesame");
        let expected = if path == "/nothing" { 404 } else { 200 };
        assert_eq!(
            get(http, path, &login("ZGVmYXVsdDpvcGVuIHNlc2FtZQ==")).0,
            expected,
            "default:open sesame"
        );
    }
    // Clients with half-sent requests tie up every connection. The node must still serve a complete request.
    let half: Vec<TcpStream> = (0..100)
        .map(|_| {
            let mut stream = TcpStream::connect(http).expect("it listens");
            stream.write_all(b"GET /status HTTP/1.1\r\nHost:").expect("the stream is connected");
            stream
        })
        .collect();
    assert_eq!(get(http, "/health", "").0, 200);
    drop(half);
}
