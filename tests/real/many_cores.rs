use std::fs;
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

use kvsim::real::host::backup::Moment;
use kvsim::real::host::quarantine::MARKER;

use crate::backup::{back_up, replace};
use crate::kit::{Node, Scratch, Value, configure, eventually, free_ports, free_range, held, kvnode};
use crate::members::{cluster, turn};

const KEYS: usize = 100;

/// Returns `count` processes, each with two members.
fn processes(scratch: &Scratch, count: usize) -> Vec<Node> {
    let peers: Vec<u16> = (0..count).map(|_| free_range(2)).collect();
    let process = |(number, &peer): (usize, &u16)| {
        Node::new(scratch.0.join(format!("p{number}")), free_ports(1)[0], peer, &peers[..1], "members = 2")
    };
    peers.iter().enumerate().map(process).collect()
}

#[test]
fn a_member_that_joins_its_restored_sibling_shares_the_quarantine() {
    let scratch = Scratch::new();
    let (mut process, backup) = (processes(&scratch, 1).remove(0), scratch.0.join("backup"));
    configure(&process, "members = 2", "members = 1");
    process.start();
    process.connect().insist(&["SET", "key", "old"]);
    back_up(&process, &backup);
    replace(&mut process, &backup);
    configure(&process, "members = 1", "members = 2");
    process.start();
    settled(&process, 2);
    assert!(process.data().join("member-2").join(MARKER).exists());
}

fn json(args: &[&str]) -> serde_json::Value {
    let output = kvnode(args).arg("--json").stdout(Stdio::piped()).output().expect("kvnode starts");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

/// Waits until `members` members have been assigned slots, then returns the cluster status.
fn settled(process: &Node, members: usize) -> serde_json::Value {
    eventually("a settled layout", || {
        // The command times out if a member is busy writing its layouts to a slow disk.
        let status: serde_json::Value = serde_json::from_str(&cluster(process, "status --json")).ok()?;
        let listed = status["members"].as_array()?.iter();
        let owners = listed.filter(|member| member["slots"].as_u64() > Some(0) && member["state"] == "up");
        (owners.count() == members && status["changing"] == false).then_some(status)
    })
}

fn write_all(process: &Node) {
    let mut clients = [process.connect(), process.connect()];
    for number in 0..KEYS {
        clients[number % 2].insist(&["SET", &format!("k{number}"), &number.to_string()]);
    }
}

fn read_all(process: &Node) {
    let mut client = process.connect();
    for number in 0..KEYS {
        assert_eq!(client.insist(&["GET", &format!("k{number}")]), Value::Text(number.to_string()));
    }
}

#[test]
fn each_process_holds_one_replica_so_killing_a_process_loses_no_keys() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut processes = processes(&scratch, 3);
    processes.iter_mut().for_each(Node::start);
    processes.iter().for_each(|process| assert_eq!(settled(process, 6)["replicas_now"], 3));
    write_all(&processes[0]);
    for mut client in processes.iter().map(Node::connect) {
        for key in (0..KEYS).map(|number| format!("k{number}")) {
            eventually("a copy in each process", || held(&mut client, &key).pop());
        }
    }
    let nodes = processes[1].connect().call(&["CLUSTER", "NODES"]);
    let nodes = String::from_utf8_lossy(nodes.bytes());
    assert_eq!((nodes.lines().count(), nodes.matches("myself").count()), (3, 1), "{nodes}");
    processes[0].kill();
    read_all(&processes[1]);
    write_all(&processes[2]);
    assert!(processes[1].terminate().success());
}

#[test]
fn the_members_of_a_process_share_a_port_and_are_backed_up_together() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut process = processes(&scratch, 1).remove(0);
    process.start();
    let status = settled(&process, 2);
    assert_eq!(status["replicas_now"], 1);
    write_all(&process);
    // Both members received requests, and neither had to forward any.
    for member in status["members"].as_array().expect("a list") {
        let node = member["node"].as_str().expect("an identifier");
        let info = process.connect().call(&["INFO", "DEFAULT", node]);
        let info = String::from_utf8_lossy(info.bytes());
        assert!(info.contains("fact_request_forwarded:0\r") && !info.contains("ops_ok:0\r"), "{info}");
    }
    // Consecutive connections go to different members, but the members share their loaded scripts.
    let script = process.connect().call(&["SCRIPT", "LOAD", "return 1"]);
    let known = process.connect().call(&[b"SCRIPT", b"EXISTS", script.bytes()]);
    assert_eq!(known, Value::Array(vec![Value::Integer(1)]));

    let (backup, config) = (scratch.0.join("backup"), process.folder.join("node.toml"));
    let (backup, config) = (backup.to_str().expect("UTF-8"), config.to_str().expect("UTF-8"));
    json(&["backup", backup, "--node", &process.client.to_string()]);
    assert_eq!(
        json(&["data", "verify", backup])["other_members"].as_object().map(serde_json::Map::len),
        Some(1)
    );
    assert!(process.terminate().success());
    fs::remove_dir_all(process.data()).expect("it exists");
    check_that_a_missing_member_is_reported(backup, config);
    assert!(!process.data().exists(), "a refused restore must create nothing");
    json(&["restore", backup, "--whole-cluster", "--config", config]);
    process.start();
    read_all(&process);
}

fn check_that_a_missing_member_is_reported(backup: &str, config: &str) {
    let (member, aside) = (format!("{backup}/member-2"), format!("{backup}-aside"));
    fs::rename(&member, &aside).expect("it exists");
    for command in
        [&["restore", backup, "--whole-cluster", "--config", config][..], &["data", "verify", backup]]
    {
        let output = crate::backup::run(command);
        assert!(
            !output.status.success() && format!("{output:?}").contains("member-2 is missing"),
            "{output:?}"
        );
    }
    fs::rename(&aside, &member).expect("it exists");
}

/// The layout records no host for the first member, and no node changes the layout automatically.
#[test]
fn a_member_added_to_an_existing_process_does_not_count_as_a_second_replica() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut process = processes(&scratch, 1).remove(0);
    let path = process.folder.join("node.toml");
    let config = format!("join = 'manual'\n{}", fs::read_to_string(&path).expect("the file exists"));
    fs::write(&path, config.replace("members = 2", "")).expect("it is writable");
    process.start();
    write_all(&process);
    assert!(process.terminate().success());
    fs::write(&path, config).expect("it is writable");
    process.start();
    let second = format!("127.0.0.1:{}", process.peer.port() + 1);
    process.connect().insist(&["KV.CLUSTER", "ADD", &second]);
    assert_eq!(settled(&process, 2)["replicas_now"], 1);
    read_all(&process);
}

#[test]
fn a_port_conflict_on_the_second_member_prevents_startup() {
    let scratch = Scratch::new();
    let process = processes(&scratch, 1).remove(0);
    let taken = TcpListener::bind((process.peer.ip(), process.peer.port() + 1)).expect("the port is free");
    let error = String::from_utf8_lossy(&crate::kit::refused(&process).stderr).into_owned();
    let address = taken.local_addr().expect("the port is open");
    assert!(error.contains(&format!("cannot listen for peers on {address}")), "{error}");
    assert!(!process.data().exists());
}

#[test]
fn an_added_member_finds_the_cluster_without_the_configured_seeds() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut process = processes(&scratch, 1).remove(0);
    configure(&process, "members = 2", "members = 1");
    process.start();
    write_all(&process);
    assert!(process.terminate().success());
    configure(&process, "members = 1", "members = 2");
    configure(&process, &format!("seeds = ['{}']", process.peer), "seeds = ['127.0.0.1:1']");
    process.start();
    settled(&process, 2);
}

#[test]
fn clients_wait_if_a_later_member_is_the_first_seed() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut process = processes(&scratch, 1).remove(0);
    let second = format!("seeds = ['127.0.0.1:{}']", process.peer.port() + 1);
    configure(&process, &format!("seeds = ['{}']", process.peer), &second);
    configure(&process, "gossip_every = '100ms'\nsuspect_after = '1s'", "");
    let began = Instant::now();
    process.start();
    assert_eq!(process.connect().call(&["PING"]), Value::from("PONG"));
    assert!(began.elapsed() > Duration::from_millis(700), "{}", process.log());
}

/// A scheduled backup would otherwise displace the last one that has all the keys.
#[test]
fn a_backup_fails_if_a_member_has_lost_the_only_copy_of_its_keys() {
    let (_turn, scratch) = (turn(), Scratch::new());
    let mut process = processes(&scratch, 1).remove(0);
    process.start();
    settled(&process, 2);
    assert!(process.terminate().success());
    fs::remove_dir_all(process.data().join("member-2")).expect("it exists");
    process.start();
    eventually("the empty member's layout", || {
        let reply = process.connect().insist(&["KV.BACKUP"]);
        let members = serde_json::Deserializer::from_slice(reply.bytes()).into_iter::<Moment>();
        let members = members.map(|member| member.expect("a description"));
        (members.filter(|member| member.layouts().is_some()).count() == 2).then_some(())
    });
    let (backup, node) = (scratch.0.join("backup"), process.client.to_string());
    let command = ["backup", backup.to_str().expect("UTF-8"), "--node", &node];
    let output = crate::backup::run(&command);
    assert!(
        !output.status.success() && format!("{output:?}").contains("has lost its directory"),
        "{output:?}"
    );
    let salvaged = json(&[&command[..], &["--salvage"]].concat());
    assert!(
        salvaged["warning"].as_str().is_some_and(|it| it.contains("has lost its directory")),
        "{salvaged}"
    );
}
