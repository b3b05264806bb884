//! Tests for Redis commands on a three-node cluster. The replies must match Redis's.

use std::time::{Duration, Instant};

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports};

/// Sends `line` and returns the reply as a single line of text.
fn say(client: &mut Client, line: &str) -> String {
    text(&client.call(&line.split(' ').collect::<Vec<_>>()))
}

fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Integer(number) => format!(":{number}"),
        Value::Null => "nil".to_owned(),
        Value::Array(all) => format!("[{}]", all.iter().map(text).collect::<Vec<_>>().join(" ")),
        other => format!("{other:?}"),
    }
}

fn check(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, reply) in lines {
        assert_eq!(say(client, line), *reply, "{line}");
    }
}

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";
/// What Redis 7.0 dumps after `RPUSH k 1`.
const LIST_PAYLOAD: &[u8] =
    b"\x12\x01\x02\x09\x09\x00\x00\x00\x01\x00\x01\x01\xff\x0a\x00\x10\x82\x8f\x92\x09\xb3\xf4\x46";

/// Commands and their expected replies, verified against `redis-server` 7.0.
const AS_IN_REDIS: &[(&str, &str)] = &[
    ("DEL none", ":0"),
    ("MSET a 1 b 2", "OK"),
    ("MGET a none b", "[1 nil 2]"),
    ("DEL a b none a", ":2"),
    ("SET s hello EX 100", "OK"),
    ("TTL s", ":100"),
    ("APPEND s world", ":10"),
    ("TTL s", ":100"),
    ("GETRANGE s 0 4", "hello"),
    ("SETRANGE s 5 W", ":10"),
    ("STRLEN s", ":10"),
    ("GETSET s 5", "helloWorld"),
    ("TTL s", ":-1"),
    ("INCR s", ":6"),
    ("INCRBYFLOAT s 0.5", "6.5"),
    ("INCR s", "-ERR value is not an integer or out of range"),
    ("GETDEL s", "6.5"),
    ("TTL s", ":-2"),
    ("HSET h f 5 g x", ":2"),
    ("HINCRBY h f 3", ":8"),
    ("HMGET h f none g", "[8 nil x]"),
    ("HKEYS h", "[f g]"),
    ("HINCRBY h g 1", "-ERR hash value is not an integer"),
    ("GET h", WRONG_TYPE),
    ("TYPE h", "hash"),
    ("SADD t x y z", ":3"),
    ("SADD u y z w", ":3"),
    ("SINTER t u", "[y z]"),
    ("SDIFFSTORE v t u", ":1"),
    ("SMOVE t v y", ":1"),
    ("SMEMBERS v", "[x y]"),
    ("EXPIRE v 100 XX", ":0"),
    ("EXPIRE v 100", ":1"),
    ("RENAME v w", "OK"),
    ("TTL w", ":100"),
    ("PERSIST w", ":1"),
    ("EXPIREAT w 4000000000", ":1"),
    ("SET x v EXAT 4000000000", "OK"),
    ("COPY w x REPLACE", ":1"),
    ("EXPIRETIME x", ":4000000000"),
    ("GET", "-ERR wrong number of arguments for 'get' command"),
    ("SET k v EX 0", "-ERR invalid expire time in 'set' command"),
    ("SET k v NOPE", "-ERR syntax error"),
    ("EXEC", "-ERR EXEC without MULTI"),
    ("MULTI", "OK"),
    ("SET k 1", "QUEUED"),
    ("INCR k", "QUEUED"),
    ("SADD k x", "QUEUED"),
    ("EXEC", "[OK :2 -WRONGTYPE Operation against a key holding the wrong kind of value]"),
    ("MULTI", "OK"),
    ("COPY k k", "QUEUED"),
    ("EXEC", "[-ERR source and destination objects are the same]"),
    ("FLUSHALL", "OK"),
    ("DBSIZE", ":0"),
];

#[test]
fn replies_match_redis_and_cluster_clients_fail_over() {
    let scratch = Scratch::new();
    let ports = free_ports(6);
    let mut nodes = [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        // A slow sync would use up a part of the lifetimes that the test compares.
        Node::new(folder, ports[number], ports[3 + number], &ports[3..], "sync = false")
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    let [mut a, mut b] = [0, 1].map(|number| nodes[number].connect());
    a.insist(&["SET", "first", "v"]);
    check(&mut a, AS_IN_REDIS);

    rejected_commands_change_nothing(&mut a);
    refusals_are_logged_once(&nodes[0]);
    transactions_on_a_strong_key_are_isolated(&mut a, &mut b);
    a_cache_script_runs_on_an_ordinary_key(&mut a, &mut b);

    // Key expiry takes effect on every node.
    let early = eventually("a read within the lifetime", || {
        let began = Instant::now();
        check(&mut a, &[("SET brief v PX 300", "OK")]);
        let reply = say(&mut b, "GET brief");
        (began.elapsed() < Duration::from_millis(290)).then_some(reply)
    });
    assert_eq!(early, "v");
    std::thread::sleep(Duration::from_millis(310));
    check(&mut b, &[("GET brief", "nil"), ("EXISTS brief", ":0"), ("DEL brief", ":0")]);
    every_node_lists_all_keys(&mut a, &mut b);

    // For each slot, `CLUSTER SLOTS` must list a responsive replica first.
    let leads = |client: &mut Client, port: u16| say(client, "CLUSTER SLOTS").contains(&format!(":{port} "));
    eventually("addresses", || leads(&mut a, ports[2]).then_some(()));
    nodes[2].kill();
    eventually("a failover", || {
        let Value::Array(ranges) = a.call(&["CLUSTER", "SLOTS"]) else { panic!("expected ranges") };
        let first = |range: &Value| match range {
            Value::Array(range) => text(&range[2]),
            other => panic!("{other:?}"),
        };
        ranges.iter().all(|range| !first(range).contains(&format!(":{} ", ports[2]))).then_some(())
    });
    assert!(leads(&mut a, ports[0]) && say(&mut a, "CLUSTER INFO").contains("cluster_state:ok"));

    // The last node cannot tell whether its peers are down or its own network is at fault.
    nodes[1].kill();
    eventually("the node to give up", || {
        say(&mut a, "CLUSTER INFO").contains("cluster_state:fail").then_some(())
    });
    let map = say(&mut a, "CLUSTER SLOTS");
    assert!(map.starts_with(&format!("[[:0 :0 [127.0.0.1 :{} ", ports[0])), "{map}");
    assert_eq!(map.matches(&format!(":{} ", ports[0])).count(), 1, "it should keep only one slot");
}

fn rejected_commands_change_nothing(client: &mut Client) {
    let large = "x".repeat(100_000);
    for name in ["a", "b", "c"] {
        check(client, &[(&format!("SADD {name} {name}{large}"), ":1")]);
    }
    check(client, &[("MSET strong:kept 1 kept 2", "OK")]);
    for line in ["RENAME a strong:kept", "SUNIONSTORE kept a b c"] {
        assert!(say(client, line).starts_with("-REJECTED"), "{line}");
    }
    for name in ["HSET", "HINCRBY", "HINCRBYFLOAT"] {
        assert!(!say(client, &format!("{name} h {} 1", &large[..1024])).starts_with('-'), "{name}");
        let reply = say(client, &format!("{name} h {} 1", &large[..1025]));
        assert_eq!(reply, "-REJECTED a field name cannot exceed 1024 bytes");
    }
    // The `MIGRATE` of Redis takes the end of a longer error for the next reply. The payload holds a list.
    let reply = text(&client.call(&[&b"RESTORE"[..], &[0xff; 1024], b"0", LIST_PAYLOAD, b"REPLACE"]));
    assert!(reply.starts_with("-UNSUPPORTED cannot store a list") && reply.len() <= 1021, "{reply}");
    for line in ["SELECT 1", "DEL kept", "FLUSHDB"] {
        assert!(say(client, line).contains("only one database"), "{line}");
    }
    check(client, &[("SELECT 0", "OK"), ("MGET strong:kept kept", "[1 2]")]);
    // The members need several requests, and only the first ones fit.
    let members: Vec<String> = (0..600).map(|number| format!("{number:0500}")).collect();
    assert!(say(client, &format!("SADD d {}", members.join(" "))).starts_with("-REJECTED"));
    check(client, &[("EXISTS d", ":0"), ("FLUSHALL", "OK")]);
}

fn refusals_are_logged_once(node: &Node) {
    let mut client = node.connect();
    for _ in 0..2 {
        assert!(say(&mut client, "WATCH k").starts_with("-UNSUPPORTED"));
    }
    let logged = |text| eventually(text, || (node.log().matches(text).count() == 1).then_some(()));
    logged("unsupported use of WATCH");
    logged("refused a write: the total size");
    logged("refused a write: a strong key");
}

fn transactions_on_a_strong_key_are_isolated(a: &mut Client, b: &mut Client) {
    // A transaction with `WATCH` fails unless it runs as a single update.
    check(a, &[("WATCH strong:n", "OK"), ("MULTI", "OK"), ("INCR strong:n", "QUEUED")]);
    check(a, &[("EXPIRE strong:n 100 NX", "QUEUED"), ("EXEC", "[:1 :1]")]);
    check(a, &[("WATCH strong:n", "OK"), ("MULTI", "OK")]);
    check(a, &[("EVAL return(redis.call('incr',KEYS[1])) 1 strong:n", "QUEUED"), ("EXEC", "[:2]")]);
    check(a, &[("WATCH strong:n", "OK"), ("MULTI", "OK"), ("PING", "QUEUED")]);
    check(b, &[("DEL strong:n", ":1")]);
    assert!(!say(a, "EXEC").contains("PONG"), "the watched key has changed");
}

fn a_cache_script_runs_on_an_ordinary_key(a: &mut Client, b: &mut Client) {
    let script = "redis.call('HSET',KEYS[1],'data',ARGV[4])\nif\nARGV[3]~='-1'\nthen\n\
                  redis.call('EXPIRE',KEYS[1],ARGV[3])\nend\nreturn\n1";
    let hash = say(a, &format!("SCRIPT LOAD {script}"));
    check(a, &[(&format!("EVAL {script} 1 entry -1 0 -1 old"), ":1")]);
    check(b, &[("HGET entry data", "old"), ("TTL entry", ":-1")]);
    check(a, &[(&format!("EVALSHA {hash} 1 entry -1 0 900 new"), ":1")]);
    check(
        b,
        &[("HGET entry data", "new"), ("PERSIST entry", ":1"), ("DEL entry", ":1"), ("SET entry v", "OK")],
    );
    check(a, &[(&format!("EVALSHA {hash} 1 entry -1 0 900 new"), WRONG_TYPE), ("TTL entry", ":-1")]);
    let other = say(a, "SCRIPT LOAD return(1)");
    assert!(say(a, &format!("EVALSHA {other} 1 entry -1 0 900 new")).starts_with("-UNSUPPORTED"));
    check(a, &[("DEL entry", ":1")]);
}

fn every_node_lists_all_keys(a: &mut Client, b: &mut Client) {
    for number in 0..300 {
        say(a, &format!("SET key:{number} v"));
        say(b, &format!("SET {{tag}}:{number} v"));
    }
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    loop {
        // The requests alternate between the two nodes, because a cursor must be valid on any node.
        let Value::Array(reply) = a.call(&["SCAN", &cursor, "COUNT", "50"]) else {
            panic!("expected a page")
        };
        let Value::Array(page) = &reply[1] else { panic!("{reply:?}") };
        keys.extend(page.iter().map(text));
        cursor = text(&reply[0]);
        if cursor == "0" {
            break;
        }
        std::mem::swap(a, b);
    }
    keys.sort_unstable();
    assert_eq!(keys.len(), 600);
    keys.dedup();
    assert_eq!(keys.len(), 600, "each key must be listed only once");
    assert_eq!(say(a, "DBSIZE"), ":600");
}
