use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports, held, kvnode};

const QUORUM: [&str; 4] = ["KV.WITH", "CONSISTENCY", "quorum", "DO"];
const KEYS: [&str; 2] = ["key", "strong:key"];

pub fn three(scratch: &Scratch) -> [Node; 3] {
    let ports = free_ports(6);
    let mut nodes = [0, 1, 2].map(|number| {
        let folder = scratch.0.join(format!("n{number}"));
        Node::new(folder, ports[number], ports[3 + number], &ports[3..], "")
    });
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));
    nodes
}

pub fn run(args: &[&str]) -> Output {
    kvnode(args).stdout(Stdio::piped()).output().expect("kvnode starts")
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("valid UTF-8")
}

/// Backs up a running node and returns the command's JSON output.
pub fn back_up(node: &Node, target: &Path) -> serde_json::Value {
    let output = run(&["backup", text(target), "--node", &node.client.to_string(), "--json"]);
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

pub fn restore(node: &Node, backup: &Path) -> Output {
    run(&["restore", text(backup), "--whole-cluster", "--config", text(&node.folder.join("node.toml"))])
}

/// Kills a node and replaces its data with a backup.
pub fn replace(node: &mut Node, backup: &Path) {
    node.kill();
    let output = restore(node, backup);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("move the data elsewhere first"), "{output:?}");
    fs::remove_dir_all(node.data()).expect("it exists");
    let output = restore(node, backup);
    assert!(output.status.success(), "{output:?}");
    let source = format!("address {}, time 2", node.peer);
    assert!(String::from_utf8_lossy(&output.stdout).contains(&source), "{output:?}");
}

fn set(client: &mut Client, key: &str, value: &str) {
    assert_eq!(client.insist(&[&QUORUM[..], &["SET", key, value]].concat()), Value::from("OK"));
}

/// A node is backed up. That node and a second replica then acknowledge a write. The second replica goes down, and
/// the node is restored from the backup. The restored node and the third replica both lack the write, and together they
/// would form a quorum. No reads may be served until the replica with the write comes back.
#[test]
fn a_restored_node_first_fetches_the_writes_it_acknowledged_after_the_backup() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    KEYS.iter().for_each(|key| set(&mut nodes[0].connect(), key, "old"));
    // The restart flushes the log to a table.
    assert_eq!(nodes[0].terminate().code(), Some(0));
    nodes[0].start();
    eventually("the old value", || {
        nodes.iter().all(|node| held(&mut node.connect(), "key") == [Value::from("old")]).then_some(())
    });

    let backup = scratch.0.join("backup");
    let report = back_up(&nodes[0], &backup);
    assert_eq!(report["verified"], true);
    assert_eq!(
        report["files"],
        fs::read_dir(&backup).expect("it exists").count() - 1,
        "all but the inventory"
    );
    assert!(run(&["data", "verify", text(&backup)]).status.success());
    let again = run(&["backup", text(&backup), "--node", &nodes[0].client.to_string()]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("choose a new directory"), "{again:?}");

    let inside = run(&["backup", text(&nodes[0].data().join("b")), "--node", &nodes[0].client.to_string()]);
    assert!(
        String::from_utf8_lossy(&inside.stderr).contains("inside the node's data directory"),
        "{inside:?}"
    );
    assert!(!nodes[0].data().join("b.partial").exists());

    nodes[2].kill();
    KEYS.iter().for_each(|key| set(&mut nodes[0].connect(), key, "new"));
    nodes[1].kill();
    replace(&mut nodes[0], &backup);
    nodes[0].start();
    nodes[2].start();
    nodes[0].await_members(2);
    let reads = KEYS.map(|key| ["KV.WITH", "CONSISTENCY", "quorum", "TIMEOUT", "300", "DO", "GET", key]);
    for node in [&nodes[0], &nodes[2]] {
        let mut client = node.connect();
        for read in reads.iter().cycle().take(6) {
            let reply = client.call(read);
            assert!(reply.is_error(), "two stale replicas should not form a quorum: {reply:?}");
        }
    }
    nodes[1].start();
    reads.iter().for_each(|read| assert_eq!(nodes[0].connect().insist(read), Value::from("new")));
    eventually("the rebuild to finish", || (nodes[0].info("fact_disk_rebuilt") == 1).then_some(()));
    assert_eq!(held(&mut nodes[0].connect(), "key"), [Value::from("new")]);
}

/// The nodes are backed up one at a time, with client writes in between. After all nodes are restored, everything
/// acknowledged before the first backup is still present, and new writes succeed.
#[test]
fn a_cluster_can_be_restored_from_backups_taken_at_different_times() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    for number in 0..60 {
        set(&mut nodes[number % 3].connect(), &format!("key{number}"), "first");
    }
    let mut client = nodes[0].connect();
    assert_eq!(client.insist(&[&QUORUM[..], &["DEL", "key59"]].concat()), Value::Integer(1));
    // On a different file system, the tables are copied instead of hard-linked.
    let other = PathBuf::from("/dev/shm");
    let other = if other.is_dir() {
        Scratch(other.join(format!("kvnode-test-{}", std::process::id())))
    } else {
        Scratch::new()
    };
    let backups = [scratch.0.join("b0"), other.0.join("deep/b1"), scratch.0.join("b2")];
    for (round, backup) in backups.iter().enumerate() {
        assert_eq!(nodes[round].terminate().code(), Some(0));
        nodes[round].start();
        nodes[round].await_members(3);
        back_up(&nodes[round], backup);
        for number in 20 * round..20 * round + 10 {
            set(&mut nodes[round].connect(), &format!("key{number}"), &format!("after{round}"));
        }
    }
    for (node, backup) in nodes.iter_mut().zip(&backups) {
        replace(node, backup);
    }
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(|node| node.await_members(3));

    let mut client = nodes[1].connect();
    for number in 0..59 {
        let value = client.insist(&[&QUORUM[..], &["GET", &format!("key{number}")]].concat());
        // The second and third backups contain some of the writes made after the first backup.
        let newer = format!("after{}", number / 20);
        let is_newer = number % 20 < 10 && value == Value::from(newer.as_str());
        let may_be_first = number % 20 >= 10 || number >= 40;
        assert!(is_newer || may_be_first && value == Value::from("first"), "key{number}: {value:?}");
    }
    assert_eq!(client.insist(&[&QUORUM[..], &["GET", "key59"]].concat()), Value::Null);
    for (number, node) in nodes.iter().enumerate() {
        let key = format!("key{number}");
        set(&mut node.connect(), &key, "last");
        assert_eq!(client.insist(&[&QUORUM[..], &["GET", &key]].concat()), Value::from("last"));
        eventually("the rebuild to finish", || (node.info("rebuilding") == 0).then_some(()));
    }
}

/// Under load, the node deletes logs and tables while the backup is copying them. `kvnode backup` verifies each copy.
#[test]
fn backups_succeed_while_the_node_replaces_its_files() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node =
        Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "storage.memtable_bytes = 8388608");
    node.start();
    node.await_members(1);
    let address = node.client.to_string();
    let load = ["bench", "--mix", "set", "--value-bytes", "10000", "--duration", "60s", "--node", &address];
    let mut load = kvnode(&load).spawn().expect("kvnode starts");
    let mut count = 0;
    while count < 2 || node.info("fact_memtable_flushed") < 3 {
        assert!(load.try_wait().expect("a child process").is_none(), "the load ended after {count} backups");
        back_up(&node, &scratch.0.join(format!("b{count}")));
        count += 1;
    }
    load.kill().and_then(|()| load.wait()).expect("the load can be stopped");
}

#[test]
fn a_backup_from_another_layout_or_from_a_running_change_can_be_refused() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    let [settled, changing] = ["settled", "changing"].map(|name| scratch.0.join(name));
    let layout = |report: serde_json::Value| (report["layout"].as_u64(), report["changing"].as_bool());
    assert_eq!(layout(back_up(&nodes[0], &settled)), (Some(1), Some(false)));
    // The change cannot finish, because the node that is down has slots to fetch.
    nodes[2].kill();
    nodes[0].connect().insist(&["KV.CLUSTER", "REPLICAS", "2"]);
    eventually("the decision", || (nodes[0].info("layout") == 2).then_some(()));
    assert_eq!(layout(back_up(&nodes[0], &changing)), (Some(2), Some(true)));

    nodes[0].kill();
    fs::remove_dir_all(nodes[0].data()).expect("it exists");
    let config = nodes[0].folder.join("node.toml");
    let restore =
        |backup, layout| run(&["restore", text(backup), "--config", text(&config), "--layout", layout]);
    for (backup, why) in [(&settled, "under layout 1, not 2"), (&changing, "while data was moving")] {
        let output = restore(backup, "2");
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why),
            "{output:?}"
        );
    }
    assert!(restore(&settled, "1").status.success());
}

#[test]
fn a_node_can_be_restored_only_from_its_own_backup() {
    let scratch = Scratch::new();
    let ports = free_ports(4);
    let new = |name: &str, at: usize| {
        let more = format!("node = '{name}'");
        Node::new(scratch.0.join(name), ports[at], ports[at + 1], &ports[at + 1..at + 2], &more)
    };
    let (mut one, two) = (new("n1", 0), new("n2", 2));
    one.start();
    one.await_members(1);
    assert_eq!(one.connect().insist(&["SET", "key", "value"]), Value::from("OK"));
    let backup = scratch.0.join("backup");
    back_up(&one, &backup);

    let unconfirmed = run(&[
        "restore",
        text(&backup),
        "--data",
        text(&scratch.0.join("empty")),
        "--config",
        text(&one.folder.join("node.toml")),
    ]);
    assert!(
        !unconfirmed.status.success()
            && String::from_utf8_lossy(&unconfirmed.stderr).contains("`--whole-cluster`"),
        "{unconfirmed:?}"
    );

    let output = restore(&two, &backup);
    assert!(String::from_utf8_lossy(&output.stderr).contains("another node (n1)"), "{output:?}");
    assert!(!two.data().exists(), "a refused restore must create nothing");
    let output = restore(&two, &scratch.0);
    assert!(String::from_utf8_lossy(&output.stderr).contains("no backup found"), "{output:?}");

    // A corrupt backup is rejected, and the node does not start from it.
    let log =
        fs::read_dir(&backup).expect("the backup exists").map(|entry| entry.expect("it is readable").path());
    let log = log.into_iter().find(|path| text(path).contains("manifest-")).expect("a manifest");
    let whole = fs::read(&log).expect("a file");
    fs::write(&log, &whole[..40]).expect("the file is writable");
    one.kill();
    fs::remove_dir_all(one.data()).expect("it exists");
    let output = restore(&one, &backup);
    assert!(String::from_utf8_lossy(&output.stderr).contains("is damaged"), "{output:?}");
    assert!(!crate::kit::refused(&one).status.success());

    fs::write(&log, &whole).expect("the file is writable");
    let layout = backup.join("layout-0000000000");
    let whole = fs::read(&layout).expect("a file");
    let write_layouts = |bytes: &[u8]| {
        for copy in [&layout, &backup.join("layout-0000000001")] {
            fs::write(copy, bytes).expect("the file is writable");
        }
    };
    write_layouts(&whole[1..]);
    fs::remove_dir_all(one.data()).expect("it exists");
    let error = String::from_utf8_lossy(&restore(&one, &backup).stderr).into_owned();
    assert!(error.contains("layout-0000000000 is damaged") && error.contains("another backup"), "{error}");

    write_layouts(&whole);
    fs::remove_dir_all(one.data()).expect("it exists");
    assert!(restore(&one, &backup).status.success());
    one.start();
    assert_eq!(one.connect().insist(&["GET", "key"]), Value::from("value"));
}

/// Each restart begins a new series, so the revision from after the backup is in a later series than the backup.
#[test]
fn the_revisions_of_a_restored_node_exceed_those_issued_since_the_backup() {
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    let revision = |node: &mut Node| -> u64 {
        node.start();
        node.connect().insist(&["SET", "strong:lock", "me"]);
        let Value::Array(found) = node.connect().insist(&["KV.GET", "strong:lock"]) else {
            panic!("no array")
        };
        String::from_utf8_lossy(found[0].bytes()).parse().expect("a revision")
    };
    let (mut last, backup) = (revision(&mut node), scratch.0.join("backup"));
    back_up(&node, &backup);
    for _ in 0..3 {
        assert_eq!(node.terminate().code(), Some(0));
        last = revision(&mut node);
    }
    replace(&mut node, &backup);
    assert!(revision(&mut node) > last);
}

#[test]
fn only_the_owner_can_read_data_and_backups() {
    let assert_private = |folder: &Path| {
        let files = fs::read_dir(folder).expect("a directory").map(|file| file.expect("an entry").path());
        for path in files.chain([folder.to_path_buf()]) {
            let found = path.metadata().expect("it exists");
            let is_lock = found.is_file() && found.len() == 0;
            assert!(is_lock || found.mode() & 0o077 == 0, "{path:?} has mode {:o}", found.mode());
        }
    };
    let (scratch, ports) = (Scratch::new(), free_ports(2));
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.connect().insist(&["SET", "k", "v"]);
    let backup = scratch.0.join("backup");
    back_up(&node, &backup);
    node.kill();
    assert_private(&node.data());
    assert_private(&backup);
}

#[test]
fn a_backup_warns_if_the_node_is_no_member_or_members_are_down() {
    let (scratch, ports) = (Scratch::new(), free_ports(4));
    let [mut one, mut two] = [0, 1]
        .map(|at| Node::new(scratch.0.join(format!("n{at}")), ports[at], ports[2 + at], &ports[2..], ""));
    one.start();
    assert_eq!(one.info("layout"), 0);
    let warning = |name: &str| back_up(&one, &scratch.0.join(name))["warning"].to_string();
    assert!(warning("early").contains("not a member"));
    two.start();
    one.await_members(2);
    two.kill();
    eventually("the failure to be detected", || one.log().contains("members are down").then_some(()));
    assert!(warning("late").contains("members are down"));
}
