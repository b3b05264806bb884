#![cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]

use std::fs::{self, File};
use std::io::IoSliceMut;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use kvsim::base::checksum::fill_with_noise;
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use crate::kit::{Client, Node, Scratch, Value, eventually, free_ports};

/// Starts a node with a faulty disk. Files in `scratch` control the disk: it hangs while `hang` exists, is full while
/// `full` exists, finishes no prefetch while `stuck` exists, and lacks room for new files while `no_files` exists.
fn node(scratch: &Scratch) -> Node {
    node_with(scratch, "limits.request_timeout = '500ms'")
}

fn node_with(scratch: &Scratch, more: &str) -> Node {
    let library = scratch.0.join("faulty_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real/faulty_disk.c");
    let compiled = Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).status();
    assert!(compiled.expect("the C compiler starts").success());
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], more);
    // The file ends with the `timing` section.
    let settings = scratch.0.join("n/node.toml");
    fs::write(&settings, fs::read_to_string(&settings).expect("it exists") + "sweep_every = '3s'\n")
        .expect("a disk");
    let environment = ["HANG", "FROZEN", "FULL", "STUCK", "NO_FILES"]
        .map(|name| (name, scratch.0.join(name.to_lowercase())));
    node.start_with(|command| {
        command.env("LD_PRELOAD", library).envs(environment);
    });
    node.connect().insist(&["SET", "old", "value"]);
    node
}

/// Checks for three seconds that the node returns the value of `key`.
fn keeps_reading(client: &mut Client, key: &str) {
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(3) {
        assert_eq!(client.call(&["GET", key]), Value::from("value"));
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn writes_time_out_but_reads_succeed_while_the_disk_hangs() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let mut client = node.connect();
    fs::write(scratch.0.join("hang"), "").expect("a new file");
    for key in ["first", "second"] {
        let began = Instant::now();
        let reply = client.call(&["SET", key, "value"]);
        assert!(reply.bytes().starts_with(b"-UNKNOWN"), "{reply:?}");
        assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
        assert_eq!(client.call(&["GET", "old"]), Value::from("value"));
    }
    fs::remove_file(scratch.0.join("hang")).expect("it exists");
    assert_eq!(client.insist(&["SET", "third", "value"]), Value::from("OK"));
}

/// These writes do not fit in the space that the log has set aside.
#[test]
fn large_writes_time_out_while_the_disk_hangs() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let (mut client, large) = (node.connect(), "x".repeat(100_000));
    fs::write(scratch.0.join("hang"), "").expect("a new file");
    let pairs = ["a", "b", "c", "d", "e", "f", "g", "large"].into_iter().flat_map(|key| [key, &large]);
    let reply = client.call(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>());
    assert!(reply.bytes().starts_with(b"-UNKNOWN"), "{reply:?}");
    assert_eq!(client.call(&["GET", "old"]), Value::from("value"));
    fs::remove_file(scratch.0.join("hang")).expect("it exists");
    assert_eq!(client.insist(&["GET", "large"]).bytes().len(), large.len());
}

#[test]
fn a_sweep_waits_while_the_disk_hangs() {
    a_sweep_waits_for("hang");
}

/// On a frozen file system, the sync of a file without new data still succeeds.
#[test]
fn a_sweep_waits_while_the_file_system_is_frozen() {
    a_sweep_waits_for("frozen");
}

/// A sweep begins with a blocking write to the identity file.
fn a_sweep_waits_for(fault: &str) {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let mut client = node.connect();
    let begun = || node.info("fact_series_begun");
    client.insist(&["DEL", "old"]);
    // A sweep cannot end on a hung disk, so let the first one end. The next one is due during the hang.
    eventually("a sweep", || (begun() > 0).then_some(()));
    std::thread::sleep(Duration::from_secs(2));
    client.insist(&["SET", "kept", "value"]);
    client.insist(&["SET", "other", "value"]);
    client.insist(&["DEL", "other"]);
    fs::write(scratch.0.join(fault), "").expect("a new file");
    let before = begun();
    keeps_reading(&mut client, "kept");
    fs::remove_file(scratch.0.join(fault)).expect("it exists");
    eventually("the postponed sweep", || (begun() > before).then_some(()));
}

/// A node must write a vote or a new layout to disk before it acts on it.
#[test]
fn a_join_waits_while_the_disk_hangs() {
    let scratch = Scratch::new();
    let first = node(&scratch);
    let (mut client, ports) = (first.connect(), free_ports(2));
    fs::write(scratch.0.join("hang"), "").expect("a new file");
    let mut second = Node::new(scratch.0.join("second"), ports[0], ports[1], &[first.peer.port()], "");
    second.start();
    second.await_members(1);
    keeps_reading(&mut client, "old");
    assert_eq!(first.info("fact_layout_decided"), 0);
    fs::remove_file(scratch.0.join("hang")).expect("it exists");
    eventually("the postponed join", || (first.info("fact_layout_decided") > 0).then_some(()));
}

#[test]
fn a_node_logs_a_full_disk_and_recovers_without_waiting_for_a_write() {
    let scratch = Scratch::new();
    let node = node(&scratch);
    let logs = |text: &str| eventually(text, || node.log().contains(text).then_some(()));
    let (mut client, large) = (node.connect(), "x".repeat(100_000));
    fs::write(scratch.0.join("full"), "").expect("a new file");
    eventually("a refusal", || {
        client.call(&["SET", "new", &large]).bytes().starts_with(b"-REJECTED").then_some(())
    });
    logs("the disk is full");
    assert_eq!(client.call(&["GET", "old"]), Value::from("value"));
    fs::remove_file(scratch.0.join("full")).expect("it exists");
    logs("the disk has space again");
    assert_eq!(client.insist(&["SET", "new", "value"]), Value::from("OK"));
}

/// The node removes its reserve and tries again at once, but another thread frees the space.
#[test]
fn a_stop_records_the_end_of_the_log_if_only_the_reserve_has_room_for_a_file() {
    let scratch = Scratch::new();
    let mut node = node(&scratch);
    let path = node.data().join("current-0000000000");
    let before = fs::read(&path).expect("the file exists");
    fs::write(scratch.0.join("no_files"), "").expect("a new file");
    assert!(node.terminate().success());
    assert_ne!(fs::read(&path).expect("the file exists"), before);
}

#[test]
fn a_stop_replaces_a_deleted_identity_file_even_if_the_disk_is_slow() {
    let scratch = Scratch::new();
    let mut node = node(&scratch);
    fs::write(scratch.0.join("hang"), "").expect("a new file");
    fs::remove_file(node.data().join("identity-0000000000")).expect("it exists");
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Duration::from_secs(1));
            fs::remove_file(scratch.0.join("hang")).expect("it exists");
        });
        assert!(node.terminate().success());
    });
    assert!(node.log().contains("another program has deleted"));
    node.start();
    assert_eq!(node.connect().insist(&["GET", "old"]), Value::from("value"));
}

/// Evicts the node's files from the page cache. Returns false if the file system does not report misses, as tmpfs.
fn evict(node: &Node) -> bool {
    let files = fs::read_dir(node.data()).expect("a directory").flatten();
    let is_missed = |file: &File| {
        // Only clean pages can be evicted.
        file.sync_data().expect("the disk works");
        fadvise(file, 0, None, Advice::DontNeed).expect("a regular file");
        preadv2(file, &mut [IoSliceMut::new(&mut [0])], 0, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
    };
    files.flat_map(|entry| File::open(entry.path())).filter(is_missed).count() > 0
}

#[test]
fn cached_keys_are_served_while_other_requests_wait_for_the_disk() {
    let scratch = Scratch::new();
    let node = node_with(&scratch, "limits.request_timeout = '60s'\nstorage.memtable_bytes = 4194304");
    let value = |number: u64| {
        let mut bytes = vec![0; 50_000];
        fill_with_noise(number, &mut bytes);
        bytes
    };
    let (mut cold, mut warm) = (node.connect(), node.connect());
    for number in 0..200 {
        assert_eq!(
            cold.call(&[b"SET".into(), number.to_string().into_bytes(), value(number)]),
            Value::from("OK")
        );
    }
    warm.insist(&["SET", "new", "value"]);
    // A flush or compaction that is still running would bring the keys back into the page cache.
    let mut files = Vec::new();
    eventually("the end of all jobs", || {
        thread::sleep(Duration::from_millis(500));
        let entries = fs::read_dir(node.data()).expect("a directory").flatten();
        let now: Vec<_> = entries.map(|it| (it.file_name(), it.metadata().map(|it| it.len()).ok())).collect();
        (core::mem::replace(&mut files, now) == files).then_some(())
    });
    if !evict(&node) {
        return eprintln!("skipped: set TMPDIR to a directory on a disk");
    }
    fs::write(scratch.0.join("stuck"), "").expect("a new file");
    let began = Instant::now();
    (0..40).for_each(|number| cold.send(&["GET", &number.to_string()]));
    eventually("a request waits for the disk", || (node.info("inputs_parked") > 0).then_some(()));
    assert_eq!(warm.call(&["GET", "new"]), Value::from("value"));
    fs::remove_file(scratch.0.join("stuck")).expect("it exists");
    (0..40).for_each(|number| assert!(cold.receive().expect("a reply").bytes() == value(number)));
    assert!(began.elapsed() < Duration::from_secs(15), "the loads, not the deadline, should end the wait");
}
