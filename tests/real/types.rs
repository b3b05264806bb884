//! Tests for counters, sets, registers and maps, accessed through a Redis client.

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports};

fn three(scratch: &Scratch) -> [Node; 3] {
    let ports = free_ports(6);
    let seeds = &ports[3..];
    [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[3 + number], seeds, "")
    })
}

fn list(words: &[&str]) -> Value {
    Value::Array(words.iter().map(|&word| Value::from(word)).collect())
}

fn error(client: &mut Client, words: &[&str]) -> String {
    match client.call(words) {
        Value::Text(text) if text.starts_with('-') => text,
        other => panic!("{words:?}: {other:?}"),
    }
}

fn only_one_client_can_claim_a_strong_key_by_renaming_it(a: &mut Client, b: &mut Client) {
    for round in 0..10 {
        let job = format!("strong:job{round}");
        a.insist(&["SET", &job, "work"]);
        a.send(&["RENAME", &job, "strong:a"]);
        let replies = [b.call(&["RENAME", &job, "strong:b"]), a.receive().expect("a reply")];
        assert!(replies.iter().any(Value::is_error), "{replies:?}");
    }
}

/// The second command makes many of the renames start over.
fn a_rename_delivers_its_value_once(a: &mut Client, b: &mut Client) {
    for _ in 0..20 {
        a.insist(&["SET", "strong:from", "token"]);
        a.send(&["RENAME", "strong:from", "strong:to"]);
        b.call(&["EXPIRE", "strong:from", "999"]);
        let mut take = || usize::from(b.call(&["GETDEL", "strong:to"]) == Value::from("token"));
        let taken = take() + take() + take();
        a.receive().expect("a reply");
        assert!(taken + take() <= 1);

        a.insist(&["HINCRBY", "sums", "field", "1"]);
        a.send(&["RENAME", "sums", "drained"]);
        b.call(&["HINCRBY", "sums", "field", "1"]);
        let reply = format!("{:?}", a.receive());
        assert!(!reply.contains("both keys"), "{reply}");
    }
}

fn a_value_that_is_renamed_back_at_once_survives(a: &mut Client, b: &mut Client) {
    for round in 0..30 {
        let (busy, free) = (format!("strong:busy{round}"), format!("strong:free{round}"));
        a.insist(&["SET", &busy, "token"]);
        a.send(&["RENAME", &busy, &free]);
        let _has_moved = (0..100).any(|_| !b.call(&["RENAME", &free, &busy]).is_error());
        a.receive().expect("a reply");
        assert_ne!(a.insist(&["EXISTS", &busy, &free]), Value::Integer(0));
    }
}

/// Checks that a client can read its own edits through any node, in both Redis protocol versions. The reply to an edit
/// with `FULL` contains a context, and a read with this context returns the edited value.
fn a_client_reads_its_own_edits_through_any_node(a: &mut Client, b: &mut Client) {
    for dialect in ["2", "3"] {
        a.call(&["HELLO", dialect]);
        let key = format!("visits{dialect}");
        let full = a.insist(&["KV.WITH", "W", "all", "FULL", "DO", "INCRBY", &key, "4"]);
        assert_eq!(matches!(full, Value::Map(_)), dialect == "3", "{full:?}");
        assert_eq!(full.at("result"), &Value::Integer(4));
        assert_eq!((full.at("acks"), full.at("durable")), (&Value::Integer(3), &Value::Integer(3)));
        let (Value::Text(dot), context) = (full.at("dot").clone(), full.at("context").bytes()) else {
            panic!("{full:?}")
        };
        // The stored write has the dot given in the reply.
        let peeked = format!("{:?}", b.call(&["KV.PEEK", &key]));
        assert!(peeked.contains(&dot), "{dot}: {peeked}");

        let read: [&[u8]; 9] =
            [b"KV.WITH", b"R", b"one", b"CONTEXT", context, b"FULL", b"DO", b"GET", key.as_bytes()];
        let seen = b.call(&read);
        assert_eq!(seen.at("result"), &Value::from("4"));
        assert!(!seen.at("context").bytes().is_empty());
        let shown = a.call(&["KV.GET", &key, "FULL"]);
        let Value::Array(values) = shown.at("values") else { panic!("{shown:?}") };
        assert_eq!((values[0].at("value"), values[0].at("dot")), (&Value::from("4"), &Value::Null));
        // A context is valid only for its own key.
        let forged: [&[u8]; 6] = [b"KV.WITH", b"CONTEXT", context, b"DO", b"SCARD", b"tags"];
        assert!(b.call(&forged).is_error());

        let set = a.insist(&["KV.WITH", "FULL", "DO", "SADD", &format!("seen{dialect}"), "x", "y"]);
        assert_eq!(set.at("result"), &Value::Integer(2));
        let put = a.insist(&["KV.PUT", &format!("plain{dialect}"), "v", "FULL", "W", "all"]);
        let got = b.insist(&["KV.GET", &format!("plain{dialect}"), "FULL"]);
        let Value::Array(values) = got.at("values") else { panic!("{got:?}") };
        assert_eq!((values[0].at("value"), values[0].at("dot")), (&Value::from("v"), put.at("dot")));
        assert_eq!(
            error(b, &["KV.WITH", "FULL", "DO", "SMEMBERS", &key]),
            "-WRONGTYPE Operation against a key holding the wrong kind of value"
        );
        assert_eq!(
            a.insist(&["KV.WITH", "W", "all", "DO", "INCR", &key]),
            Value::Integer(5),
            "the reply should be the same as in Redis"
        );
        let nothing = "-ERR option 'W' has no effect on SMEMBERS; allowed: \
                       CONSISTENCY, CONTEXT, FULL, R, PR, ZONES, SLOPPY, STRICT, TIMEOUT";
        assert_eq!(error(a, &["KV.WITH", "W", "all", "DO", "SMEMBERS", "tags"]), nothing);
        let never = "-ERR r = 5 is not valid with n = 3; \
                     allowed: 1 to 3, one, quorum, all, local-quorum or each-quorum";
        assert_eq!(error(a, &["KV.DEFAULTS", "R", "5"]), never);
        assert_eq!(b.call(&["KV.DEFAULTS", "ZONES", "2"]).at("zones"), &Value::from("2"));
        let refused = error(b, &["GET", &key]);
        assert!(refused.ends_with("(set by KV.DEFAULTS on this connection)"), "{refused}");
        b.call(&["KV.DEFAULTS", "RESET"]);
    }
    a.call(&["HELLO", "2"]);
}

#[test]
fn counters_sets_and_maps_work_through_any_node() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    let [mut a, mut b, mut c] = [0, 1, 2].map(|number| nodes[number].connect());

    a.insist(&["DEL", "hits"]);
    assert_eq!(a.call(&["INCR", "hits"]), Value::Integer(1));
    assert_eq!(a.call(&["DECRBY", "hits", "4"]), Value::Integer(-3));
    assert_eq!(b.call(&["GET", "hits"]), Value::from("-3"));
    // A request retried through every node is applied only once. A request with the next ID is treated as new.
    for client in [&mut a, &mut b, &mut c] {
        let named = ["KV.WITH", "W", "all", "ID", "77", "1", "DO", "INCRBY", "hits", "10"];
        assert_eq!(client.insist(&named), Value::Integer(7));
    }
    assert_eq!(b.insist(&["KV.WITH", "ID", "77", "2", "DO", "INCR", "hits"]), Value::Integer(8));
    assert_eq!(c.call(&["GET", "hits"]), Value::from("8"));

    assert_eq!(a.insist(&["KV.WITH", "W", "all", "DO", "SADD", "tags", "x", "y", "z"]), Value::Integer(3));
    assert_eq!(b.call(&["SREM", "tags", "y", "none"]), Value::Integer(1));
    assert_eq!(c.call(&["SMEMBERS", "tags"]), list(&["x", "z"]));
    assert_eq!(c.call(&["SCARD", "tags"]), Value::Integer(2));
    assert_eq!(c.call(&["SISMEMBER", "tags", "y"]), Value::Integer(0));
    assert_eq!(a.call(&["SCARD", "nothing"]), Value::Integer(0));

    assert_eq!(
        a.insist(&["KV.WITH", "W", "all", "DO", "HSET", "user", "name", "ann", "role", "admin"]),
        Value::Integer(2)
    );
    assert_eq!(b.insist(&["KV.WITH", "W", "all", "DO", "HINCRBY", "user", "visits", "3"]), Value::Integer(3));
    assert_eq!(
        c.insist(&["KV.WITH", "W", "all", "DO", "KV.HSADD", "user", "groups", "g"]),
        Value::Integer(1)
    );
    assert_eq!(a.call(&["HDEL", "user", "role", "none"]), Value::Integer(1));
    assert_eq!(b.call(&["HGET", "user", "name"]), Value::from("ann"));
    assert_eq!(b.call(&["HGET", "user", "role"]), Value::Null);
    let Value::Array(all) = c.call(&["HGETALL", "user"]) else { panic!("expected an array") };
    let name = ["groups", "name", "visits"].map(Value::from);
    assert_eq!(
        all,
        [name[0].clone(), list(&["g"]), name[1].clone(), "ann".into(), name[2].clone(), "3".into()]
    );

    assert_eq!(a.call(&["KV.ASSIGN", "title", "one"]), Value::from("OK"));
    assert_eq!(b.call(&["GET", "title"]), Value::from("one"));
    assert_eq!(a.call(&["EXISTS", "title", "hits", "tags", "gone"]), Value::Integer(3));

    assert_eq!(
        error(&mut a, &["GET", "tags"]),
        "-WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    assert_eq!(
        error(&mut a, &["INCR", "tags"]),
        "-WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    assert_eq!(
        error(&mut a, &["SMEMBERS", "hits"]),
        "-WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    a.insist(&["SET", "plain", "v"]);
    assert_eq!(
        error(&mut a, &["SADD", "plain", "m"]),
        "-WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    assert_eq!(
        error(&mut b, &["HGETALL", "plain"]),
        "-WRONGTYPE Operation against a key holding the wrong kind of value"
    );
    assert_eq!(a.call(&["SET", "tags", "plain now"]), Value::from("OK"));
    assert_eq!(c.call(&["GET", "tags"]), Value::from("plain now"));

    a_client_reads_its_own_edits_through_any_node(&mut a, &mut b);
    only_one_client_can_claim_a_strong_key_by_renaming_it(&mut a, &mut b);
    a_rename_delivers_its_value_once(&mut a, &mut b);
    a_value_that_is_renamed_back_at_once_survives(&mut a, &mut b);

    // A counter survives even if all nodes are killed. After a delete, it restarts from zero.
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    let mut client = nodes[1].connect();
    assert_eq!(client.insist(&["GET", "hits"]), Value::from("8"));
    eventually("a delete", || (client.call(&["DEL", "hits"]) == Value::Integer(1)).then_some(()));
    assert_eq!(client.call(&["GET", "hits"]), Value::Null);
    assert_eq!(client.insist(&["INCR", "hits"]), Value::Integer(1));
}

/// Clients such as `cashews` pop until a reply is short.
#[test]
fn a_short_reply_to_spop_means_that_the_set_is_empty() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    let members: Vec<String> = (0..90).map(|number| number.to_string()).collect();
    let drain = |mut client: Client, key: &str| {
        while matches!(client.insist(&["SPOP", key, "30"]), Value::Array(taken) if taken.len() == 30) {}
        client.insist(&["SCARD", key])
    };
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let add = ["SADD", key].into_iter().chain(members.iter().map(String::as_str));
        nodes[0].connect().insist(&Vec::from_iter(add));
        let clients = nodes.each_ref().map(Node::connect);
        let left = std::thread::scope(|scope| {
            clients.map(|client| scope.spawn(|| drain(client, key))).map(|it| it.join().expect("no panic"))
        });
        assert_eq!(left, [0; 3].map(Value::Integer), "{key}");
    }
}
