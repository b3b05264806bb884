use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::kit::{Node, PATIENCE, Scratch, Value, eventually, free_ports};

/// Sends `bytes` and returns everything the node sends before closing the connection.
fn thrown_at(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    // The node may close the connection before it has received all the bytes.
    let _cut_off = stream.write_all(bytes);
    let mut reply = Vec::new();
    match stream.read_to_end(&mut reply) {
        Ok(_) => {}
        Err(error) => {
            assert_eq!(
                error.kind(),
                std::io::ErrorKind::ConnectionReset,
                "the node should close the connection"
            );
        }
    }
    reply
}

#[test]
fn a_peer_with_an_incompatible_version_triggers_a_warning() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    thrown_at(node.peer, &[&b"kvp\x01\x00"[..], &[48, 0, 0, 0, b'k', b'v', 98, 99], &[0; 40]].concat());
    eventually("the warning", || {
        let log = std::fs::read_to_string(node.folder.join("log")).expect("a log");
        log.lines()
            .any(|line| line.contains("WARN") && line.contains("the peer has version 99"))
            .then_some(())
    });
}

#[test]
fn invalid_input_closes_only_the_offending_connection() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    let mut bystander = node.connect();

    let deep = b"*1\r\n".repeat(100_000);
    for bytes in [&deep[..], b"*1\r\n$99999999999\r\n", b"*-7x\r\n", b"POST / HTTP/1.1\r\n", &[b'x'; 100_000]]
    {
        let reply = thrown_at(node.client, bytes);
        assert!(reply.is_empty() || reply.starts_with(b"-ERR"), "{}", reply.escape_ascii());
    }
    // A node without a secret sends this greeting at the start of each connection, before any frames.
    let greeted = |frame: &[u8]| [b"kvp\x01\x00", frame].concat();
    let mut noise: Vec<u8> = (0..100_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    thrown_at(node.peer, &noise);
    thrown_at(node.peer, b"GET / HTTP/1.1\r\n\r\n");
    // This frame has a valid header but an invalid body.
    noise[..8].copy_from_slice(&[100, 0, 0, 0, b'k', b'v', 1, 0]);
    thrown_at(node.peer, &greeted(&noise));
    // The first frame's length exceeds the limit, and the second frame is too short to hold a header.
    thrown_at(node.peer, &greeted(&[255, 255, 255, 127, b'k', b'v', 1, 0]));
    thrown_at(node.peer, &greeted(&[7, 0, 0, 0, b'k', b'v', 1, 0]));

    assert!(node.is_running());
    assert_eq!(bystander.call(&["PING"]), Value::from("PONG"));
    assert_eq!(node.connect().call(&["ECHO", "still here"]), Value::from("still here"));
}

#[test]
fn a_client_over_the_connection_limit_gets_an_error() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let more = "limits.clients_max = 1";
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], more);
    node.start();
    let mut first = node.connect();
    assert_eq!(first.call(&["PING"]), Value::from("PONG"));
    assert_eq!(thrown_at(node.client, b""), b"-ERR max number of clients reached\r\n");
    assert_eq!(first.call(&["QUIT"]), Value::from("OK"));
    eventually("a free connection", || {
        (node.connect().call_or_closed(&["PING"])? == Value::from("PONG")).then_some(())
    });
}

/// In `printf 'SET k v\r\nGET k\r\n' | nc`, `nc` half-closes the connection immediately but still waits for both
/// replies.
#[test]
fn a_client_that_half_closes_still_gets_its_replies() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "replication.n = 1");
    node.start();
    node.await_members(1);
    let mut stream = TcpStream::connect(node.client).expect("it listens");
    stream.write_all(b"SET k v\r\nGET k\r\nPI").expect("the client is connected");
    stream.shutdown(std::net::Shutdown::Write).expect("the client is connected");
    let mut replies = String::new();
    stream.read_to_string(&mut replies).expect("valid UTF-8");
    assert_eq!(replies, "+OK\r\n$1\r\nv\r\n");
}
