//! Tests for large values, with `limits.value_max` at its maximum.

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports, held};

const VALUE_MAX: usize = 1 << 20;
/// The number of large values that a node misses while it is down. Together, they are too large for either a
/// connection's queue or a single repair round.
const MISSED: usize = 40;

fn value(number: usize) -> String {
    let digits = number.to_string().repeat(VALUE_MAX);
    digits[..VALUE_MAX].to_owned()
}

fn key(number: usize) -> String {
    format!("{{large}}{number}")
}

/// Two nodes accept large values while the third is down. After a restart, the third node receives all the values.
#[test]
fn large_values_reach_a_replica_that_was_down() {
    let scratch = Scratch::new();
    let ports = free_ports(6);
    let settings = format!("limits.value_max = {VALUE_MAX}");
    let mut nodes = [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[3 + number], &ports[3..], &settings)
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    nodes[0].connect().insist(&["SET", &key(0), &value(0)]);
    assert_eq!(nodes[1].connect().insist(&["GET", &key(0)]), value(0).as_str().into());
    eventually("all three copies", || {
        nodes
            .iter()
            .all(|node| held(&mut node.connect(), &key(0)) == [value(0).as_str().into()])
            .then_some(())
    });

    nodes[2].kill();
    let mut client = nodes[0].connect();
    for number in 1..=MISSED {
        client.insist(&["SET", &key(number), &value(number)]);
    }
    nodes[2].start();
    let mut client = nodes[2].connect();
    for number in 1..=MISSED {
        eventually("the value that the node missed", || {
            (held(&mut client, &key(number)) == [value(number).as_str().into()]).then_some(())
        });
    }
}

fn refusal(reply: &Value) -> &str {
    let Value::Text(text) = reply else { panic!("expected an error, got {reply:?}") };
    assert!(text.starts_with('-') && text.contains("limits.value_max"), "{text:.200}");
    text
}

/// If a command would push a value over the limit, the value stays unchanged and the error names the setting.
#[test]
fn commands_that_exceed_the_limit_are_refused() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let settings = format!("limits.value_max = {VALUE_MAX}\nreplication.n = 1");
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], &settings);
    node.start();
    let mut client: Client = node.connect();
    let (longest, last) = (value(0), (VALUE_MAX - 1).to_string());
    for key in ["plain", "strong:key"] {
        assert_eq!(client.insist(&["SET", key, &longest]), Value::from("OK"));
        refusal(&client.call(&["SET", key, &format!("{longest}x")]));
        refusal(&client.call(&["APPEND", key, "x"]));
        refusal(&client.call(&["SETRANGE", key, &last, "xy"]));
        assert_eq!(client.call(&["GET", key]), longest.as_str().into());
        assert_eq!(client.call(&["SETRANGE", key, &last, "x"]), Value::Integer(VALUE_MAX as i64));
    }

    // The limit for a hash is twice the limit for a plain value, but each field adds some overhead.
    let field = &longest[..VALUE_MAX - 100];
    refusal(&client.call(&["HSET", "hash", "one", &format!("{longest}x")]));
    assert_eq!(client.call(&["HSET", "hash", "one", field, "two", field]), Value::Integer(2));
    refusal(&client.call(&["HSET", "hash", "three", &field[..200]]));
    assert_eq!(client.call(&["HLEN", "hash"]), Value::Integer(2));
    assert_eq!(client.call(&["HDEL", "hash", "two"]), Value::Integer(1));
    assert_eq!(client.call(&["HSET", "hash", "three", field]), Value::Integer(1));
}

#[test]
fn a_node_that_stops_cleanly_leaves_a_short_log() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let settings = format!("limits.value_max = {VALUE_MAX}");
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], &settings);
    let logged = |node: &Node| -> u64 {
        let files = std::fs::read_dir(node.data()).expect("a directory").map(|file| file.expect("an entry"));
        let logs = files.filter(|file| file.file_name().to_string_lossy().starts_with("wal-"));
        logs.map(|log| log.metadata().expect("the log exists").len()).sum()
    };
    node.start();
    let mut client = node.connect();
    (0..20).for_each(|n| assert_eq!(client.insist(&["SET", &key(n), &value(n)]), Value::from("OK")));
    assert!(logged(&node) > 16 << 20, "{}", logged(&node));
    assert!(node.terminate().success());
    assert!(logged(&node) < 1 << 20, "{}", logged(&node));
    node.start();
    let mut client = node.connect();
    (0..20).for_each(|n| assert!(client.insist(&["GET", &key(n)]) == Value::from(&*value(n)), "{n}"));
}
