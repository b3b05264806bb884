//! Tests for strong keys on a real cluster: commands that depend on the current value, retries, and weakened reads.

use std::assert_matches;
use std::collections::BTreeSet;
use std::thread;

use crate::backup::three;
use crate::kit::{Client, Node, Scratch, Value};

const CHANGES: usize = 40;

fn call(client: &mut Client, line: &str) -> Value {
    client.call(&line.split(' ').collect::<Vec<_>>())
}

fn is_error(reply: &Value, start: &str) -> bool {
    reply.is_error() && reply.bytes()[1..].starts_with(start.as_bytes())
}

#[test]
fn concurrent_changes_through_all_nodes_are_applied_one_at_a_time() {
    let scratch = Scratch::new();
    let nodes = three(&scratch);
    nodes[0].connect().insist(&["SET", "strong:swapped", "first"]);
    let change = |number: usize| {
        let mut client = nodes[number].connect();
        // Rivals on a slow disk can delay a change for longer than the default timeout.
        assert!(!call(&mut client, "KV.DEFAULTS TIMEOUT 30000").is_error());
        let replies = (0..CHANGES).map(|change| {
            let old = call(&mut client, &format!("GETSET strong:swapped {number}-{change}"));
            let length = call(&mut client, "APPEND strong:long x");
            let (false, &Value::Integer(length)) = (old.is_error(), &length) else {
                panic!("{old:?}, {length:?}")
            };
            (old.bytes().to_vec(), length)
        });
        replies.collect::<Vec<_>>()
    };
    let (olds, lengths): (BTreeSet<_>, BTreeSet<_>) = thread::scope(|scope| {
        let threads = [0, 1, 2].map(|number| scope.spawn(move || change(number)));
        threads.into_iter().flat_map(|thread| thread.join().expect("every change succeeds")).unzip()
    });
    assert_eq!(olds.len(), 3 * CHANGES, "each value must be replaced only once");
    assert!(lengths.into_iter().eq(1..=3 * CHANGES as i64));
    let last = call(&mut nodes[1].connect(), "GETDEL strong:swapped");
    assert!(!olds.contains(last.bytes()));
    assert_eq!(call(&mut nodes[2].connect(), "GETDEL strong:swapped"), Value::Null);
}

#[test]
fn a_retried_write_is_applied_once_and_only_a_per_request_option_weakens_a_read() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    let mut clients = nodes.each_ref().map(Node::connect);
    clients[0].insist(&["SET", "strong:key", "a"]);
    assert_eq!(call(&mut clients[0], "KV.WITH ID 1 1 DO GETSET strong:key b"), Value::from("a"));
    for client in &mut clients {
        assert!(is_error(&call(client, "KV.WITH ID 1 1 DO GETSET strong:key b"), "APPLIED "));
        assert_eq!(call(client, "KV.WITH ID 1 2 DO SET strong:key c XX"), Value::from("OK"));
        assert_eq!(call(client, "KV.WITH ID 1 3 DO APPEND strong:key d"), Value::Integer(2));
        assert_eq!(call(client, "GET strong:key"), Value::from("cd"));
    }
    let client = &mut clients[0];
    assert_eq!(call(client, "KV.WITH FULL ID 1 4 DO GETSET strong:key e").at("result"), &Value::from("cd"));
    assert!(is_error(&call(client, "KV.WITH FULL ID 1 4 DO GETSET strong:key e"), "APPLIED "));
    for line in ["SADD strong:set member", "HSET strong:map field value"] {
        assert!(is_error(&call(client, line), "REJECTED a strong key holds a single string"), "{line}");
    }
    let number = |reply| match reply {
        Value::Text(text) => text.parse::<u64>().expect("a revision"),
        other => panic!("no revision: {other:?}"),
    };
    let revision = number(call(client, "KV.CAS strong:gone 0 value"));
    for other in [revision - 1, revision + 1] {
        assert_eq!(call(client, &format!("KV.CAD strong:gone {other}")), Value::Null);
    }
    assert!(number(call(client, &format!("KV.CAD strong:gone {revision}"))) > revision);
    assert_eq!(call(client, "GET strong:gone"), Value::Null);

    nodes[1..].iter_mut().for_each(Node::kill);
    assert!(!call(client, "KV.DEFAULTS R one TIMEOUT 200").is_error());
    for line in ["GET strong:key", "KV.WITH R one DO SETRANGE strong:key 0 "] {
        assert!(is_error(&call(client, line), "REJECTED "), "{line}");
    }
    assert_matches!(call(client, "KV.WITH R one DO GET strong:key"), Value::Text(_));
}

#[test]
fn a_transaction_stays_isolated_or_is_refused() {
    let scratch = Scratch::new();
    let nodes = three(&scratch);
    let (mut client, mut rival) = (nodes[0].connect(), nodes[1].connect());
    let transact = |client: &mut Client, line: &str| {
        ["MULTI", line, "EXEC"].map(|line| call(client, line)).into_iter().next_back().expect("a reply")
    };
    client.insist(&["SET", "strong:k", "1"]);
    call(&mut client, "WATCH strong:k");
    assert!(!transact(&mut rival, "SET strong:k 1").is_error());
    assert_eq!(transact(&mut client, "SET strong:k 2"), Value::Array(Vec::new()));
    assert!(is_error(&transact(&mut client, "KV.WITH W all DO INCR strong:k"), "UNSUPPORTED "));
    assert_eq!(call(&mut client, "GET strong:k"), Value::from("1"));
}
