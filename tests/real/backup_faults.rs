use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Output};

use kvsim::real::host::folder;
use serde_json::json;

use crate::backup::{back_up, restore, run, text};
use crate::kit::{
    Node, Scratch, Value, configure, contents, eventually, free_ports, free_range, kvnode, refused,
};
use crate::members::turn;

/// Returns a running node whose log holds one write.
fn alone(scratch: &Scratch) -> Node {
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    assert_eq!(node.connect().insist(&["SET", "key", "value"]), Value::from("OK"));
    node
}

#[track_caller]
fn assert_fails(output: &Output, why: &str) {
    assert!(!output.status.success() && format!("{output:?}").contains(why), "expected {why:?}: {output:?}");
}

fn verify(backup: &Path) -> Output {
    run(&["data", "verify", text(backup)])
}

/// A `kvnode backup` process whose requests the test answers, one at a time.
struct Puppet {
    port: TcpListener,
    process: Child,
}

impl Puppet {
    fn start(target: &Path) -> Puppet {
        let port = TcpListener::bind("127.0.0.1:0").expect("a free port");
        port.set_nonblocking(true).expect("a socket");
        let address = port.local_addr().expect("a socket").to_string();
        let process = kvnode(&["backup", text(target), "--node", &address]).spawn().expect("kvnode starts");
        Puppet { port, process }
    }

    /// Waits for the next request. Returns `None` if the process exits instead.
    fn request(&mut self) -> Option<TcpStream> {
        let stream = eventually("a request or an exit", || match self.port.accept() {
            Ok((stream, _)) => Some(Some(stream)),
            Err(_) => self.process.try_wait().expect("a child process").map(|_| None),
        })?;
        stream.set_nonblocking(false).expect("a socket");
        BufReader::new(&stream).lines().map_while(Result::ok).find(|line| line == "QUIT");
        Some(stream)
    }

    fn answer(&mut self, reply: &[u8]) {
        self.request().expect("another request").write_all(reply).expect("the process is listening");
    }

    /// Gives `reply` to all remaining requests.
    fn finish(mut self, reply: &[u8]) -> Output {
        while let Some(mut stream) = self.request() {
            let _timed_out = stream.write_all(reply);
        }
        self.process.wait_with_output().expect("a child process")
    }
}

fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

fn description(node: &Node) -> Vec<u8> {
    bulk(node.connect().insist(&["KV.BACKUP"]).bytes())
}

/// A symbolic link to itself causes an error that, unlike a missing permission, also affects root.
#[test]
fn the_tools_do_not_take_an_unreadable_entry_for_a_missing_one() {
    let scratch = Scratch::new();
    let mut node = alone(&scratch);
    let backup = scratch.0.join("backup");
    back_up(&node, &backup);
    node.kill();
    for entry in [folder::of_member(&node.data(), 1), node.data().join("lock"), folder::of_member(&backup, 1)]
    {
        let _absent = fs::remove_file(&entry);
        symlink(&entry, &entry).expect("the directory is writable");
        assert_fails(&verify(entry.parent().expect("a directory")), "symbolic links");
        if entry.starts_with(node.data()) {
            fs::remove_file(&entry).expect("the link exists");
        }
    }
    fs::remove_dir_all(node.data()).expect("the directory exists");
    assert_fails(&restore(&node, &backup), "symbolic links");
}

#[test]
fn a_backup_is_called_verified_only_if_it_matches_its_inventory() {
    let scratch = Scratch::new();
    let mut node = alone(&scratch);
    let backup = scratch.0.join("backup");
    back_up(&node, &backup);
    assert_fails(&restore(&node, &node.data()), "a running node uses this directory");
    node.kill();
    let restore_afresh = || {
        let _absent = fs::remove_dir_all(node.data());
        restore(&node, &backup)
    };
    let check = |why: &str| [restore_afresh(), verify(&backup)].iter().for_each(|it| assert_fails(it, why));
    let files = contents(&backup);
    let find = |name| files.iter().rfind(|(path, _)| text(path).contains(name)).expect("the file exists");
    let (log, layout, inventory) = (find("/wal-"), find("/layout-0000000000"), find("/inventory.json"));
    let mut flipped = log.1.clone();
    *flipped.last_mut().expect("the log is not empty") ^= 1;
    for ((path, whole), damaged, why) in [
        (log, Some(&log.1[..log.1.len() - 1]), "bytes instead of"),
        (log, Some(&flipped[..]), "its hash differs"),
        (layout, None, "layout-0000000000 is missing"),
        (inventory, Some(&inventory.1[..20]), "the inventory is damaged"),
    ] {
        damaged
            .map_or_else(|| fs::remove_file(path), |bytes| fs::write(path, bytes))
            .expect("it is writable");
        check(why);
        fs::write(path, whole).expect("it is writable");
    }
    let stray = backup.join("wal-0000009999");
    fs::write(&stray, b"").expect("it is writable");
    check("wal-0000009999 is not in the inventory");
    fs::remove_file(stray).expect("it exists");
    assert!(String::from_utf8_lossy(&restore_afresh().stdout).contains(", verified,"));

    // A node that ran in the backup would change it.
    fs::copy(&inventory.0, node.data().join("inventory.json")).expect("it exists");
    assert_fails(&refused(&node), "is a backup");

    // Older releases wrote no inventory.
    fs::remove_file(&inventory.0).expect("it exists");
    let output = restore_afresh();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.contains("no inventory") && !said.contains("verified"),
        "{output:?}"
    );
    node.start();
    assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("value"));
}

/// The backup would otherwise combine the node's description of its files with the files of another directory.
#[test]
fn a_node_whose_directory_has_been_moved_goes_on_but_refuses_a_backup() {
    let scratch = Scratch::new();
    let mut node = alone(&scratch);
    let (aside, target) = (scratch.0.join("aside"), scratch.0.join("backup"));
    fs::rename(node.data(), &aside).expect("it is writable");
    assert_eq!(node.connect().call(&["SET", "key", "later"]), Value::from("OK"));
    assert_fails(&run(&["backup", text(&target), "--node", &node.client.to_string()]), "no longer leads to");
    node.kill();
    fs::rename(aside, node.data()).expect("it is writable");
    node.start();
    assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("later"));
}

#[test]
fn a_directory_receives_one_backup_at_a_time_and_an_interrupted_backup_is_replaced() {
    let scratch = Scratch::new();
    let node = alone(&scratch);
    // Tests cannot mount a file system. Like a mount point, a link cannot be replaced by renaming a directory.
    let (volume, mounted) = (scratch.0.join("volume"), scratch.0.join("mounted"));
    fs::create_dir_all(volume.join("lost+found")).expect("it is writable");
    symlink(&volume, &mounted).expect("it is writable");
    for (target, partial) in [(scratch.0.join("new"), scratch.0.join("new.partial")), (mounted, volume)] {
        let mut first = Puppet::start(&target);
        first.answer(&description(&node));
        let _unanswered = first.request().expect("the copy begins");
        let leftover = partial.join("wal-0000009999");
        fs::write(&leftover, b"half").expect("it is writable");
        fs::write(partial.join("inventory.partial"), b"{").expect("it is writable");
        let second = || run(&["backup", text(&target), "--node", &node.client.to_string()]);
        assert_fails(&second(), "another backup is writing to this directory: wait");
        assert!(leftover.exists(), "the second backup must not touch the work of the first");

        first.process.kill().and_then(|()| first.process.wait()).expect("a child process");
        assert_fails(&restore(&node, &partial), "was interrupted");
        back_up(&node, &target);
        assert!(!leftover.exists() && !target.join("unfinished").exists());
        assert_fails(&second(), "already exists");
        assert!(verify(&target).status.success());
    }
}

#[test]
fn a_finished_backup_is_not_mistaken_for_an_interrupted_one_because_of_its_name() {
    let scratch = Scratch::new();
    let (node, finished) = (alone(&scratch), scratch.0.join("backup.partial"));
    back_up(&node, &finished);
    let second = run(&["backup", text(&scratch.0.join("backup")), "--node", &node.client.to_string()]);
    assert_fails(&second, "is not an interrupted backup");
    assert!(verify(&finished).status.success());
}

#[test]
fn a_backup_does_not_follow_links_in_what_looks_like_an_interrupted_backup() {
    let scratch = Scratch::new();
    let (node, victim, bait) = (alone(&scratch), scratch.0.join("victim"), scratch.0.join("bait.partial"));
    for (folder, file) in [(&victim, "wal-0000000001"), (&bait, "unfinished")] {
        fs::create_dir(folder).and_then(|()| fs::write(folder.join(file), b"")).expect("it is writable");
    }
    symlink(&victim, bait.join("member-2")).expect("it is writable");
    symlink(&bait, scratch.0.join("link.partial")).expect("it is writable");
    let attempt = |name| run(&["backup", text(&scratch.0.join(name)), "--node", &node.client.to_string()]);
    assert_fails(&attempt("bait"), "is a link");
    assert_fails(&attempt("link"), "is not an interrupted backup");
    assert!(victim.join("wal-0000000001").exists());
}

#[test]
fn a_backup_outlasts_an_overloaded_node() {
    let scratch = Scratch::new();
    let (node, target) = (alone(&scratch), scratch.0.join("backup"));
    let mut backup = Puppet::start(&target);
    backup.answer(&description(&node));
    backup.answer(b"-OVERLOADED too much work is queued; try again later, or try another node\r\n");
    let output = backup.finish(&description(&node));
    assert!(output.status.success() && verify(&target).status.success(), "{output:?}");
}

/// The description comes from another machine, whose node keeps its data at the same path.
#[test]
fn a_backup_does_not_take_the_data_of_another_node() {
    let (here, there) = (Scratch::new(), Scratch::new());
    let (local, remote) = (alone(&here), alone(&there));
    let reply = remote.connect().insist(&["KV.BACKUP"]);
    let reply = String::from_utf8_lossy(reply.bytes()).replace(text(&remote.data()), text(&local.data()));
    let output = Puppet::start(&here.0.join("backup")).finish(&bulk(reply.as_bytes()));
    assert_fails(&output, "run this command on the node's machine");
}

#[test]
fn a_node_cannot_make_a_backup_write_outside_its_directory() {
    let scratch = Scratch::new();
    let (data, escaped) = (scratch.0.join("node/data"), scratch.0.join("escaped"));
    fs::create_dir_all(&data).expect("it is writable");
    fs::write(data.join("../escaped"), b"text").expect("it is writable");
    fs::write(data.join("identity-0000000000"), b"text").expect("it is writable");
    let identity = json!(["identity-0000000000", "dGV4dA=="]);
    for (growing, small) in [
        (json!([["../escaped", 4]]), json!([identity])),
        (json!([]), json!([identity, ["../escaped", "dGV4dA=="]])),
        (json!([]), json!([identity, [escaped, "dGV4dA=="]])),
        (json!([]), json!([identity, ["wal-0000000001/../../escaped", "dGV4dA=="]])),
    ] {
        let reply = json!({ "folder": data, "growing": growing, "small": small }).to_string();
        let output = Puppet::start(&scratch.0.join("backup")).finish(&bulk(reply.as_bytes()));
        assert_fails(&output, "the node named an unknown file");
        assert_eq!(
            fs::read_dir(&scratch.0).expect("it exists").count(),
            1,
            "only the node's directory exists"
        );
    }
}

#[test]
fn a_damaged_table_is_backed_up_and_restored_only_on_request() {
    let scratch = Scratch::new();
    let (mut node, backup) = (alone(&scratch), scratch.0.join("backup"));
    // Recovery writes the replayed log to a table.
    node.kill();
    node.start();
    let find_table = || {
        let mut files = fs::read_dir(node.data()).expect("it exists").flatten();
        files.find(|file| file.file_name().to_string_lossy().starts_with("table"))
    };
    assert_eq!(node.connect().insist(&["SET", "other", "value"]), Value::from("OK"));
    fs::write(find_table().expect("a table").path(), "junk").expect("the disk works");
    let (address, config) = (node.client.to_string(), node.folder.join("node.toml"));
    let commands = [
        ["backup", text(&backup), "--json", "--node", &address, "--salvage"],
        ["restore", text(&backup), "--whole-cluster", "--config", text(&config), "--salvage"],
    ];
    assert_fails(&run(&commands[0][..5]), "--salvage");
    assert!(run(&commands[0]).status.success());
    node.kill();
    fs::remove_dir_all(node.data()).expect("it exists");
    assert_fails(&run(&commands[1][..5]), "--salvage");
    fs::remove_dir_all(node.data()).expect("it exists");
    assert!(run(&commands[1]).status.success());
    node.start();
    assert_eq!(node.connect().insist(&["GET", "other"]), Value::from("value"));
}

#[test]
fn a_directory_without_its_log_or_layouts_is_neither_backed_up_nor_called_sound() {
    for (kinds, why) in
        [(&["current", "manifest", "wal"][..], "log and manifest"), (&["layout"], "layout files")]
    {
        let scratch = Scratch::new();
        let ports = free_ports(2);
        let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
        // A scrub would write the files again.
        configure(&node, "[timing]", "[timing]\nscrub_every = '1d'");
        node.start();
        node.connect().insist(&["SET", "key", "value"]);
        for (path, _) in contents(&node.data()) {
            if kinds.iter().any(|kind| text(&path).contains(&format!("/{kind}-"))) {
                fs::remove_file(path).expect("it exists");
            }
        }
        let target = scratch.0.join("backup");
        assert_fails(&run(&["backup", text(&target), "--node", &node.client.to_string()]), why);
        node.kill();
        assert_fails(&verify(&node.data()), "the file is missing");
    }
}

#[test]
fn a_restore_finds_the_members_beyond_a_gap() {
    let (_turn, scratch, peer) = (turn(), Scratch::new(), free_range(3));
    let mut node = Node::new(scratch.0.join("n"), free_ports(1)[0], peer, &[peer], "members = 3");
    node.start();
    node.await_members(3);
    let backup = scratch.0.join("backup");
    eventually("a backup", || {
        run(&["backup", text(&backup), "--node", &node.client.to_string()]).status.success().then_some(())
    });
    node.kill();
    fs::remove_dir_all(backup.join("member-2"))
        .and_then(|()| fs::remove_file(backup.join("inventory.json")))
        .expect("it exists");
    fs::remove_dir_all(node.data()).expect("it exists");

    // This member's data would be newer than the backup.
    let later = node.data().join("member-5");
    fs::create_dir_all(&later)
        .and_then(|()| fs::write(later.join("wal-0000000001"), b""))
        .expect("it is writable");
    assert_fails(&restore(&node, &backup), "member-5: contains data");
    fs::remove_dir_all(later).expect("it exists");
    let output = restore(&node, &backup);
    assert!(String::from_utf8_lossy(&output.stdout).contains("Only 2 of the 3"), "{output:?}");
    assert!(node.data().join("member-3/identity-0000000000").exists());
}
