//! Tests that concurrent writes to an ordinary key through one node behave as if they had run one after another.

use std::io::Write;

use crate::kit::{Client, Node, Scratch, Value, free_ports};

/// The commands that create a key, and three commands that then race. Semicolons separate pipelined commands.
const RACES: &[(&str, [&str; 3])] = &[
    (STRING, ["APPEND k 1", "DEL k", "APPEND k 2"]),
    (STRING, ["GETSET k 1", "SET k 2", "SETRANGE k 1 3"]),
    (STRING, ["INCRBYFLOAT k 1", "INCRBY k 10", "MSET other 1 k 70"]),
    (STRING, ["GETEX k EXAT 5000000000", "SET k 2", "GETDEL k"]),
    (STRING, ["RENAME k other", "EXPIREAT k 5000000000", "DEL other k"]),
    (STRING, ["MULTI;GET k;INCR k;EXEC", "SET k 20", "PERSIST k"]),
    ("DEL k other;HSET k f 5", ["HINCRBYFLOAT k f 1", "HINCRBY k f 100", "HDEL k f"]),
];
const STRING: &str = "DEL other;SET k 5 EXAT 4000000000";
const INSPECT: &str = "MGET k other;HGET k f;EXPIRETIME k;EXPIRETIME other";
const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

fn send(client: &mut Client, lines: &str) {
    let text = format!("{lines};").replace(';', "\r\n");
    client.stream.get_mut().write_all(text.as_bytes()).expect("the node should read");
}

fn receive(client: &mut Client, lines: &str) -> Vec<Value> {
    lines.split(';').map(|_| client.receive().expect("the node should reply")).collect()
}

fn call(client: &mut Client, lines: &str) -> Vec<Value> {
    send(client, lines);
    receive(client, lines)
}

#[test]
fn concurrent_writes_through_one_node_match_a_serial_order() {
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut node =
        Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "sync = false\nreplication.n = 1");
    node.start();
    let mut clients = [(); 3].map(|()| node.connect());
    for client in &mut clients {
        client.stream.get_ref().set_nodelay(true).expect("the socket should be usable");
        client.insist(&["SET", "first", "v"]);
    }
    for (setup, commands) in RACES {
        let mut run = |order: [usize; 3], together: usize, late: usize| {
            // A preceding read delays one command, so that it starts between the steps of the others.
            let mut lines = commands.map(str::to_owned);
            lines[late].insert_str(0, "EXISTS k;");
            call(&mut clients[0], setup);
            let mut replies: [Vec<Value>; 3] = Default::default();
            for some in order.chunks(together) {
                for &at in some {
                    send(&mut clients[at], &lines[at]);
                }
                for &at in some {
                    replies[at] = receive(&mut clients[at], &lines[at]);
                }
            }
            replies[late].remove(0);
            (replies, call(&mut clients[0], INSPECT))
        };
        let serial = ORDERS.map(|order| run(order, 1, 0));
        for (order, late) in ORDERS.into_iter().flat_map(|order| [0, 1, 2].map(|late| (order, late))) {
            let result = run(order, 3, late);
            assert!(serial.contains(&result), "no order of {commands:?} explains {result:?}");
        }
    }
}
