use std::assert_matches;
use std::io::{ErrorKind, Read, Write};
use std::process::Command;

use rustix::io::ioctl_fionbio;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports, kvnode, wait};

fn node(scratch: &Scratch, more: &str) -> Node {
    let ports = free_ports(2);
    Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], &format!("sync = false\n{more}"))
}

/// Returns a connection on which the node has answered one request.
fn greeted(node: &Node) -> Client {
    let mut client = node.connect();
    assert_eq!(client.call(&["PING"]), Value::from("PONG"));
    client
}

/// Wraps `command` in a shell that sets a resource limit first.
fn limit(command: &mut Command, limit: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit {limit} && exec \"$@\""), "sh"]);
    shell.arg(command.get_program()).args(command.get_args());
    *command = shell;
}

#[test]
fn a_node_serves_a_thousand_busy_and_five_thousand_idle_connections() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(8192), maximum });
    raised.expect("this test needs 8,192 open files: raise `ulimit -Hn`");
    let scratch = Scratch::new();
    let mut node = node(&scratch, "limits.clients_max = 6100");
    // The node must raise its own open-file limit from the default.
    node.start_with(|command| limit(command, "-Sn 1024"));
    node.connect().insist(&["SET", "k", "v"]);
    let open = |_| greeted(&node);
    let (mut idle, mut busy): (Vec<Client>, Vec<Client>) =
        ((0..5000).map(open).collect(), (0..1000).map(open).collect());
    for (number, client) in busy.iter_mut().enumerate() {
        let key = number.to_string();
        client.send(&["KV.WITH", "TIMEOUT", "30000", "DO", "SET", &key, &key]);
        client.send(&["GET", &key]);
    }
    for (number, client) in busy.iter_mut().enumerate() {
        let replies = [(); 2].map(|()| client.receive().expect("a reply"));
        assert_eq!(replies, [Value::from("OK"), Value::Text(number.to_string())]);
    }
    assert_eq!(idle[0].call(&["GET", "k"]), Value::from("v"));
}

#[test]
fn concurrent_commands_with_many_keys_slow_down_instead_of_failing() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "");
    node.start();
    node.connect().insist(&["SET", "k", "v"]);
    let mut clients: Vec<Client> = (0..150).map(|_| greeted(&node)).collect();
    // The session sends the smaller command itself, and leaves the larger one to a task.
    for keys in [100, 200] {
        let command = [vec!["EXISTS"], vec!["k"; keys]].concat();
        clients.iter_mut().for_each(|client| client.send(&command));
        for client in &mut clients {
            assert_eq!(client.receive().expect("a reply"), Value::Integer(keys as i64));
        }
    }
}

#[test]
fn a_start_without_enough_descriptors_does_not_blame_the_directory() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "");
    // The limit determines which step of the startup fails.
    for files in 12..32 {
        node.start_with(|command| limit(command, &format!("-n {files}")));
        eventually("an outcome", || (!node.is_running() || node.log().contains("serving")).then_some(()));
        node.kill();
        if node.log().contains("serving") {
            break;
        }
    }
    let log = node.log();
    assert!(log.contains("kvnode: too many open files"));
    assert!(!log.contains("must be replaced") && !log.contains("set `data`"));
    node.start();
    assert_eq!(node.connect().insist(&["SET", "k", "v"]), Value::from("OK"));
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_that_runs_out_of_descriptors_says_so_and_keeps_its_data() {
    use rustix::process::{Pid, prlimit};

    let scratch = Scratch::new();
    let mut node = node(&scratch, "storage.memtable_bytes = 8388608");
    node.start();
    let (mut client, large) = (node.connect(), "x".repeat(100_000));
    client.insist(&["SET", "k", "v"]);
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    prlimit(Some(Pid::from_child(node.process())), Resource::Nofile, none).expect("a limit can be lowered");
    // A full memtable requires a new log.
    let fails =
        |key: u32| client.call_or_closed(&["SET", &key.to_string(), &large]) != Some(Value::from("OK"));
    assert!((0..500).any(fails));
    eventually("an exit", || (!node.is_running()).then_some(()));
    assert!(node.log().contains("kvnode: too many open files") && !node.log().contains("the disk failed"));
    node.kill();
    node.start();
    assert_eq!(node.connect().insist(&["GET", "k"]), Value::from("v"));
}

#[test]
fn a_low_open_file_limit_reduces_the_maximum_number_of_clients() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "");
    node.start_with(|command| limit(command, "-n 200"));
    node.connect().insist(&["SET", "k", "v"]);
    assert!(node.log().contains("is 200, which allows only 50 clients"), "{}", node.log());
    let _clients: Vec<Client> = (0..50).map(|_| greeted(&node)).collect();
    assert_eq!(node.connect().receive().ok(), Some(Value::from("-ERR max number of clients reached")));
    eventually("a warning", || node.log().contains("refusing clients beyond the limit of 50").then_some(()));
}

/// The node has no password, so a complete request is all that a client can prove.
#[test]
fn connections_without_a_complete_request_make_room_for_new_clients() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "limits.clients_max = 4");
    node.start();
    let mut regular = greeted(&node);
    let [mut silent, mut unfinished, mut pooled] = [(); 3].map(|()| node.connect());
    unfinished.stream.get_mut().write_all(b"*1\r\n$4\r\nPI").expect("the connection is open");
    let _newcomers = [greeted(&node), greeted(&node)];
    for evicted in [&mut silent, &mut unfinished] {
        let error = evicted.receive().expect_err("the node closes the connection");
        assert_matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset, "{error}");
    }
    for kept in [&mut regular, &mut pooled] {
        assert_eq!(kept.call(&["PING"]), Value::from("PONG"));
    }
}

#[test]
fn a_client_that_does_not_read_its_replies_blocks_only_itself() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "");
    node.start();
    let (mut other, large) = (node.connect(), "x".repeat(100_000));
    other.insist(&["SET", "large", &large]);
    let mut slow = node.connect();
    (0..1000).for_each(|_| slow.send(&["GET", "large"]));
    // The node stops executing the commands long before the buffered replies reach 100 MB.
    let mut before = 0;
    let answered = eventually("a standstill", || {
        let now = node.info("ops_ok");
        (now > 1 && std::mem::replace(&mut before, now) == now).then_some(now)
    });
    assert!(answered < 500, "{answered}");
    assert_eq!(other.call(&["SET", "k", "v"]), Value::from("OK"));
    let all = 1000 * "$100000\r\n\r\n".len() as u64 + 100_000_000;
    assert_eq!(std::io::copy(&mut slow.stream.take(all), &mut std::io::sink()).ok(), Some(all));
}

#[test]
fn a_node_names_the_limit_on_the_size_of_files() {
    let scratch = Scratch::new();
    let mut node = node(&scratch, "");
    node.start_with(|command| limit(command, "-f 64"));
    eventually("the exit", || (!node.is_running()).then_some(()));
    assert!(node.log().contains("ulimit -f"), "{}", node.log());
}

#[test]
fn a_node_that_cannot_start_exits_although_standard_error_is_a_full_pipe() {
    let (_unread, mut pipe) = std::io::pipe().expect("a pipe");
    ioctl_fionbio(&pipe, true).expect("a pipe has this mode");
    while pipe.write(&[0]).is_ok() {}
    ioctl_fionbio(&pipe, false).expect("a pipe has this mode");
    let mut node = kvnode(&["serve", "/no/such/file.toml"]).stderr(pipe).spawn().expect("a process");
    assert_eq!(wait(&mut node).code(), Some(2));
}
