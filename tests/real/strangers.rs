use std::assert_matches;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use kvsim::base::id::{ClusterId, Generation, NodeId, Zone};
use kvsim::node::message::Message;
use kvsim::node::wire::{self, Sender};
use kvsim::ring::layout::{Layout, Member};

use crate::admin::{get, served};
use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports, kvnode};

/// Returns a new secret.
fn secret() -> String {
    let output = kvnode(&["secret"]).stdout(Stdio::piped()).output().expect("kvnode starts");
    String::from_utf8(output.stdout).expect("valid UTF-8").trim_end().to_owned()
}

/// Returns two nodes, not yet started, that will form a cluster with the settings in `more`.
fn two(scratch: &Scratch, more: &str) -> [Node; 2] {
    let ports = free_ports(4);
    [0, 1].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[2 + number], &ports[2..], more)
    })
}

/// Starts a one-node cluster with the settings in `more`.
fn lone(scratch: &Scratch, name: &str, more: &str) -> Node {
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join(name), ports[0], ports[1], &ports[1..], more);
    node.start();
    node
}

/// Sends `bytes` to a peer port and returns everything received before the node closes the connection.
fn closed_after(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a socket");
    let (mut reply, _cut_off) = (Vec::new(), stream.write_all(bytes));
    if let Err(error) = stream.read_to_end(&mut reply) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "the node must disconnect");
    }
    reply
}

#[test]
fn a_node_with_the_wrong_secret_is_rejected_and_logs_the_reason() {
    let scratch = Scratch::new();
    let mut nodes = two(&scratch, &format!("secret = '{}'", secret()));
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(2));
    assert_eq!(nodes[0].connect().insist(&["SET", "k", "v"]), Value::from("OK"));
    assert_eq!(nodes[1].connect().insist(&["GET", "k"]), Value::from("v"));

    let ports = free_ports(4);
    let seed = [nodes[0].peer.port()];
    for (number, more, why) in [
        (0, format!("secret = '{}'", secret()), "the secrets differ"),
        (1, String::new(), "only one of the two"),
    ] {
        let folder = scratch.0.join(format!("stranger{number}"));
        let mut stranger = Node::new(folder, ports[number], ports[2 + number], &seed, &more);
        stranger.start();
        eventually("the reason in the log", || {
            let log = fs::read_to_string(stranger.folder.join("log")).expect("a log");
            log.lines().any(|line| line.contains("WARN") && line.contains(why)).then_some(())
        });
        assert_eq!(stranger.info("layout"), 0);
        let status = kvnode(&["cluster", "status", "--node", &stranger.client.to_string()])
            .stdout(Stdio::piped())
            .output();
        assert!(String::from_utf8_lossy(&status.expect("kvnode starts").stdout).contains(why));
    }
    assert_eq!(nodes[0].info("members_up"), 2);
    assert_eq!(closed_after(nodes[0].peer, b"kvp\x01\x00"), [2, 1], "a node with no secret must be rejected");
}

/// A first seed that has lost both its disk and its secret must not grant the locks of its old cluster.
#[test]
fn a_founder_serves_no_clients_while_a_seed_refuses_it() {
    let scratch = Scratch::new();
    let mut old = lone(&scratch, "old", &format!("secret = '{}'", secret()));
    old.connect().insist(&["SET", "k", "v"]);
    let (ports, more) = (free_ports(3), format!("secret = '{}'", secret()));
    let (mut founder, http) = served(&scratch, "new", &ports, &[ports[1], old.peer.port()], &more);
    founder.start_with(|command| {
        command.env("KVNODE_FOUNDERS", "1").env("KVNODE_TIMING_GOSSIP_EVERY", "300ms");
    });
    let reply = founder.connect().receive().expect("a refusal");
    assert!(reply.bytes().starts_with(b"-LOADING"), "{reply:?}");
    assert_eq!(get(http, "/ready", "").0, 503);
    assert!(!get(http, "/metrics", "").1.contains("\nkvnode_clients_rejected_total 0\n"));
    old.kill();
    eventually("readiness", || (get(http, "/ready", "").0 == 200).then_some(()));
    assert_eq!(founder.connect().insist(&["SET", "k", "v"]), Value::from("OK"));
}

/// Returns a well-formed frame with layout 7, which assigns all keys to a node that does not exist.
fn forged_layout() -> Vec<u8> {
    let node = NodeId(666);
    let mut layout =
        Layout::new(7, 1, vec![Member::new(node, Zone("z".into()), 1, 1)]).expect("a valid layout");
    layout.founding.id = 1;
    let sender = Sender { node, generation: Generation::nth(1), layout: layout.id(), version: wire::VERSION };
    let mut frame = Vec::new();
    wire::encode(ClusterId::of_name("test"), sender, &Message::Layouts(Box::new(layout.into())), &mut frame);
    frame
}

#[test]
fn a_forged_layout_takes_over_a_node_only_if_it_has_no_secret() {
    let scratch = Scratch::new();
    let (open, closed) =
        (lone(&scratch, "open", ""), lone(&scratch, "closed", &format!("secret = '{}'", secret())));
    for node in [&open, &closed] {
        assert_eq!(node.connect().insist(&["SET", "k", "v"]), Value::from("OK"));
        assert_eq!(node.info("layout"), 1);
    }
    let frame = forged_layout();
    // The frame follows no greeting, a greeting without a secret, a bare claim to have one, and a made-up handshake.
    let handshake = [&b"kvp\x01\x01"[..], &[9; 48], &[16, 0], &[9; 16]].concat();
    for greeting in [&b""[..], b"kvp\x01\x00", b"kvp\x01\x01", &handshake] {
        closed_after(closed.peer, &[greeting, &frame].concat());
    }

    let mut stream = TcpStream::connect(open.peer).expect("it listens");
    stream.write_all(b"kvp\x01\x00").expect("the connection is open");
    // A node ignores a layout while its disk is slow, and relies on its peers to send it again.
    eventually("the forged layout", || {
        stream.write_all(&frame).expect("the connection is open");
        (open.info("layout") == 7).then_some(())
    });
    assert_ne!(open.connect().call(&["GET", "k"]), Value::from("v"));

    assert_eq!((closed.info("layout"), closed.info("members_up")), (1, 1));
    assert_eq!(closed.connect().call(&["GET", "k"]), Value::from("v"));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "waits for 30 seconds; unit tests cover the same timers")]
fn strangers_and_unfinished_requests_are_closed_after_thirty_seconds() {
    let scratch = Scratch::new();
    let more = format!("password = 'p'\nsecret = '{}'", secret());
    let (open, closed) = (lone(&scratch, "open", ""), lone(&scratch, "closed", &more));
    let [mut pooled, mut idle, mut user] = [&open, &open, &closed].map(Node::connect);
    assert_eq!(idle.call(&["PING"]), Value::from("PONG"));
    assert_eq!(user.call(&["AUTH", "p"]), Value::from("OK"));
    thread::scope(|scope| {
        for (address, text) in [
            (closed.client, ""),
            (closed.client, "AUTH wrong\r\n"),
            (closed.peer, "kvp"),
            (open.client, "*1\r\n$4\r\nPI"),
            (open.client, "PING\r\nPI"),
        ] {
            scope.spawn(move || {
                let begun = Instant::now();
                let mut stream = Client::open(address).expect("it listens").stream;
                stream.get_mut().write_all(text.as_bytes()).expect("the connection is open");
                stream.read_to_end(&mut Vec::new()).expect("the node closes the connection");
                assert!((30..45).contains(&begun.elapsed().as_secs()), "{text:?}: {:?}", begun.elapsed());
            });
        }
    });
    for client in [&mut pooled, &mut idle, &mut user] {
        assert_eq!(client.call(&["PING"]), Value::from("PONG"));
    }
}

/// Proxies all connections on `port` to `target`, recording only the traffic sent to `target`.
fn tap(target: SocketAddr, port: u16) -> Arc<Mutex<Vec<Vec<u8>>>> {
    let recorded = Arc::new(Mutex::new(Vec::new()));
    let (listener, all) = (TcpListener::bind(("127.0.0.1", port)).expect("a free port"), recorded.clone());
    thread::spawn(move || {
        for (number, near) in listener.incoming().map_while(Result::ok).enumerate() {
            let Ok(far) = TcpStream::connect(target) else { continue };
            all.lock().expect("no thread panicked").push(Vec::new());
            let (mut answers, mut back) =
                (far.try_clone().expect("a socket"), near.try_clone().expect("a socket"));
            thread::spawn(move || std::io::copy(&mut answers, &mut back));
            let (all, mut from, mut to, mut bytes) = (all.clone(), near, far, [0; 4096]);
            thread::spawn(move || {
                while let Ok(count @ 1..) = from.read(&mut bytes) {
                    all.lock().expect("no thread panicked")[number].extend_from_slice(&bytes[..count]);
                    if to.write_all(&bytes[..count]).is_err() {
                        break;
                    }
                }
            });
        }
    });
    recorded
}

#[test]
fn captured_traffic_contains_no_plaintext_and_is_rejected_when_replayed() {
    let scratch = Scratch::new();
    let ports = free_ports(5);
    let more = format!("secret = '{}'", secret());
    let recorded = {
        let address = format!("{more}\nadvertise = '127.0.0.1:{}'", ports[4]);
        let seeds = [ports[4], ports[3]];
        let mut first = Node::new(scratch.0.join("n0"), ports[0], ports[2], &seeds, &address);
        let mut second = Node::new(scratch.0.join("n1"), ports[1], ports[3], &seeds, &more);
        let recorded = tap(first.peer, ports[4]);
        first.start();
        second.start();
        first.await_members(2);
        second.connect().insist(&["SET", "a-key-in-the-clear", "a-value-in-the-clear"]);
        eventually("a frame to the first node", || {
            let longest = recorded.lock().expect("no thread panicked").iter().map(Vec::len).max();
            (longest > Some(1000)).then_some(())
        });
        let recorded: Vec<Vec<u8>> = recorded.lock().expect("no thread panicked").clone();
        let all = recorded.concat();
        assert!(!all.windows(12).any(|some| some == b"in-the-clear" || some == b"127.0.0.1:10"));
        for connection in &recorded {
            let reply = closed_after(first.peer, connection);
            assert_eq!(reply.len(), 2 + 49, "the node must answer only the first message, then disconnect");
        }
        assert!(first.is_running());
        recorded
    };
    assert!(recorded.iter().all(|connection| connection.starts_with(b"kvp\x01\x01")));
}

/// The nodes restart one at a time, first with both secrets and then with only the new one.
#[test]
fn the_secret_can_be_rotated_without_downtime() {
    let scratch = Scratch::new();
    let (old, new) = (secret(), secret());
    let settings = [
        format!("secret = '{old}'"),
        format!("secret = '{new}'\nsecond_secret = '{old}'"),
        format!("secret = '{new}'"),
    ];
    let mut nodes = two(&scratch, &settings[0]);
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(2));
    for (number, change) in settings.windows(2).enumerate() {
        for at in 0..2 {
            nodes[at].terminate();
            let path = nodes[at].folder.join("node.toml");
            let text = fs::read_to_string(&path).expect("it was written");
            assert!(text.contains(&change[0]));
            fs::write(&path, text.replace(&change[0], &change[1])).expect("the file is writable");
            nodes[at].start();
            nodes.iter().for_each(|node| node.await_members(2));
            let key = format!("key{number}{at}");
            assert_eq!(nodes[at].connect().insist(&["SET", &key, "v"]), Value::from("OK"));
            let read = ["KV.WITH", "R", "all", "DO", "GET", &key];
            assert_eq!(nodes[1 - at].connect().insist(&read), Value::from("v"));
        }
    }
}

#[test]
fn clients_and_tools_need_the_password_if_one_is_set() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let more = "password = 'open sesame'\nreplication.n = 1\nlimits.clients_max = 4\n\
                [users.reader]\npassword = 'r'\nrights = 'read'";
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], more);
    node.start();

    // Unauthenticated clients occupy every connection slot. The node must still accept a new client.
    let idle: Vec<Client> = (0..8).map(|_| node.connect()).collect();
    let mut client = node.connect();
    assert_eq!(client.call(&["SET", "k", "v"]), Value::from("-NOAUTH Authentication required."));
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.";
    assert_eq!(client.call(&["AUTH", "sesame"]), Value::from(wrong));
    assert_eq!(client.call(&["AUTH", "open sesame"]), Value::from("OK"));
    assert_eq!(client.insist(&["SET", "k", "v"]), Value::from("OK"));
    drop(idle);
    let mut reader = node.connect();
    assert_matches!(reader.call(&["HELLO", "3", "AUTH", "reader", "r"]), Value::Map(_));
    assert_eq!(reader.call(&["GET", "k"]), Value::from("v"));
    let denied = "-NOPERM User reader has no permissions to run the 'del' command";
    assert_eq!(reader.call(&["DEL", "k"]), Value::from(denied));

    let status = |password: Option<&str>| {
        let mut command = kvnode(&["cluster", "status", "--node", &node.client.to_string()]);
        command.stdout(Stdio::piped()).env_remove("KVNODE_PASSWORD");
        password.map(|password| command.env("KVNODE_PASSWORD", password));
        let output = command.output().expect("kvnode starts");
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).expect("valid UTF-8"),
        )
    };
    for wrong in [None, Some("wrong")] {
        let (succeeded, text) = status(wrong);
        assert!(!succeeded && text.contains("set KVNODE_PASSWORD"), "{text}");
    }
    let (succeeded, text) = status(Some("open sesame"));
    assert!(succeeded && text.contains("16384"), "{text}");
}

#[test]
fn a_user_restricted_to_prefixes_can_neither_access_nor_list_other_keys() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let more = "password = 'p'\nusers.shop = { password = 's', rights = 'write', prefixes = ['shop:', 'strong:shop:'] }";
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], more);
    node.start();
    let (mut admin, mut shop) = (node.connect(), node.connect());
    admin.call(&["AUTH", "p"]);
    admin.insist(&["MSET", "bank:a", "1", "strong:bank:a", "2", "shop:a", "3"]);
    shop.call(&["AUTH", "shop", "s"]);
    for line in [
        "GET bank:a",
        "MSET shop:b 1 bank:a 9",
        "KV.WITH W all DO DEL bank:a",
        "KV.PEEK bank:a",
        "GETDEL bank:a",
        "SUNIONSTORE shop:c bank:a",
        "WATCH strong:bank:a",
        "EVAL return 1 strong:bank:a",
    ] {
        let reply = shop.call(&line.split(' ').collect::<Vec<_>>());
        assert!(
            reply.bytes().starts_with(b"-NOPERM User shop has no permissions to access"),
            "{line}: {reply:?}"
        );
    }
    for words in [["SCRIPT", "FLUSH"], ["CLIENT", "LIST"]] {
        assert!(shop.call(&words).bytes().starts_with(b"-NOPERM"), "{words:?}");
    }
    assert_eq!(shop.call(&["SET", "strong:shop:lock", "me", "NX", "GET"]), Value::Null);
    assert_eq!(shop.call(&["KEYS", "*a"]), Value::Array(vec![Value::from("shop:a")]));
    assert_eq!((shop.call(&["DBSIZE"]), shop.call(&["FLUSHDB"])), (Value::Integer(2), Value::from("OK")));
    assert_eq!(admin.call(&["EXISTS", "bank:a", "strong:bank:a", "shop:a", "shop:b"]), Value::Integer(2));
    let Value::Array(users) = admin.call(&["ACL", "LIST"]) else { panic!("expected an array") };
    assert_eq!(users[1], Value::from("user shop on ~shop:* ~strong:shop:* &* +@read +@write"));
}

#[test]
fn a_client_that_keeps_sending_without_authenticating_is_disconnected() {
    let scratch = Scratch::new();
    let node = lone(&scratch, "node", "password = 'secret'");
    node.connect();
    assert!(closed_after(node.client, &vec![b'\n'; 100_000]).is_empty());
}
