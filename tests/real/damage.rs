use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::backup::{back_up, run, text, three};
use crate::kit::{Node, Scratch, Value, eventually, free_ports, held, kvnode, refused};

/// Runs `kvnode data verify` and returns its report, having checked that the exit code matches.
fn verify(data: &Path) -> serde_json::Value {
    let output = kvnode(&["data", "verify", "--json"]).arg(data).stdout(Stdio::piped()).output();
    let output = output.expect("kvnode starts");
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one JSON object");
    assert_eq!(output.status.code(), Some(i32::from(report["sound"] == false)), "{report}");
    report
}

/// Returns the path of the first file whose name starts with `kind`.
fn file(data: &Path, kind: &str) -> PathBuf {
    let entries = fs::read_dir(data).expect("a directory").map(|entry| entry.expect("an entry"));
    let found = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(kind));
    found.map(|entry| entry.path()).min().expect("the file exists")
}

fn flip(path: &Path) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[10] ^= 1;
    fs::write(path, bytes).expect("the file is writable");
}

fn refusal(node: &Node) -> String {
    let output = refused(node);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns a stopped process that has `members` members and has stored one key.
fn stopped(scratch: &Scratch, members: u64) -> Node {
    let ports =
        eventually("consecutive ports", || Some(free_ports(3)).filter(|ports| ports[2] == ports[1] + 1));
    let mut node =
        Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..2], &format!("members = {members}"));
    node.start();
    node.await_members(members);
    eventually("a settled layout", || {
        let status = node.connect().call(&["KV.CLUSTER", "STATUS"]);
        let status: serde_json::Value = serde_json::from_slice(status.bytes()).ok()?;
        let has_slots = status["members"].as_array()?.iter().all(|member| member["slots"].is_u64());
        (has_slots && status["changing"] == false).then_some(())
    });
    assert_eq!(node.connect().insist(&["SET", "key", "value"]), Value::from("OK"));
    assert!(node.terminate().success());
    node
}

#[test]
fn verify_reports_a_missing_or_damaged_identity_or_layout_for_each_member() {
    let scratch = Scratch::new();
    let data = stopped(&scratch, 2).data();
    let second = data.join("member-2");
    assert_eq!(verify(&data)["sound"], true);
    for folder in [&data, &second] {
        for (kind, advice) in [("identity", "`kvnode restore`"), ("layout", "from the other copy")] {
            let path = file(folder, kind);
            let whole = fs::read(&path).expect("a file");
            let check = |what: &str| {
                let report = verify(&data);
                let own = report["other_members"].get(folder.to_str().expect("UTF-8")).unwrap_or(&report);
                assert_eq!(report["sound"], false, "{kind}: {what}");
                assert_eq!(own["findings"].as_array().map(Vec::len), Some(1), "{report}");
                assert_eq!(own["findings"][0]["file"], format!("{kind}-0000000000"));
                assert!(own["findings"][0]["what"].to_string().contains(what), "{report}");
                assert!(own["advice"].to_string().contains(advice), "{report}");
            };
            flip(&path);
            check("not valid");
            fs::remove_file(&path).expect("the file exists");
            check("missing");
            fs::write(&path, whole).expect("the directory is writable");
        }
    }
}

#[test]
fn verify_does_not_vouch_for_the_end_of_a_truncated_log() {
    let scratch = Scratch::new();
    let node = stopped(&scratch, 1);
    let data = node.data();
    let text = || kvsim::real::tools::data::look(&data, true, false).expect("the files are readable").text;
    assert!(text().ends_with("verified\nsound\n"), "{}", text());
    let log = file(&data, "wal");
    let whole = fs::read(&log).expect("a file");
    // The log may be padded with zeros.
    let last = whole.iter().rposition(|&byte| byte != 0).expect("the log has content");
    fs::write(&log, &whole[..last]).expect("the file is writable");
    assert!(verify(&data)["advice"].to_string().contains("If the node did stop cleanly"), "{}", text());
    assert!(text().ends_with("the end of the log cannot be verified\n"), "{}", text());
    // This cut takes writes with it, not just the end frame.
    fs::write(&log, &whole[..last / 2]).expect("the file is writable");
    assert_eq!(verify(&data)["sound"], false);
    for text in [text(), refusal(&node)] {
        assert!(text.contains("this log has lost its end") && text.contains("`kvnode restore`"), "{text}");
    }
}

#[test]
fn a_node_warns_if_the_end_of_its_log_is_missing() {
    let scratch = Scratch::new();
    let mut node = stopped(&scratch, 1);
    for cut in [0, 1] {
        let log = file(&node.data(), "wal");
        let whole = fs::read(&log).expect("a file");
        let last = whole.iter().rposition(|&byte| byte != 0).expect("the log has content");
        fs::write(&log, &whole[..[whole.len(), last][cut]]).expect("the file is writable");
        node.start();
        node.await_members(1);
        assert!(node.terminate().success());
        for text in ["does not end with a clean shutdown", "discarded its unreadable tail"] {
            assert_eq!(node.log().matches(text).count(), cut, "{}", node.log());
        }
    }
}

#[test]
fn a_node_that_has_not_joined_a_cluster_is_sound_without_a_layout() {
    let scratch = Scratch::new();
    let ports = free_ports(3);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[2..], "");
    node.start();
    assert_eq!(node.info("layout"), 0);
    node.kill();
    assert_eq!(verify(&node.data())["sound"], true);
}

#[test]
fn a_node_that_is_alone_is_never_advised_to_start_with_an_empty_directory() {
    let scratch = Scratch::new();
    let mut node = stopped(&scratch, 1);
    for kind in ["identity", "manifest"] {
        let path = file(&node.data(), kind);
        flip(&path);
        for text in [refusal(&node), verify(&node.data())["advice"].to_string()] {
            assert!(text.contains("would lose all of it") && text.contains("`kvnode restore`"), "{text}");
        }
        flip(&path);
    }

    flip(&file(&node.data(), "layout"));
    flip(&file(&node.data(), "layout-0000000001"));
    assert!(verify(&node.data())["advice"].to_string().contains("keeps its data"));
    node.start();
    assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("value"));
    assert!(node.terminate().success());

    flip(&file(&node.data(), "table"));
    let advice = verify(&node.data())["advice"].to_string();
    assert!(
        advice.contains("cannot read the damaged keys") && advice.contains("`kvnode restore`"),
        "{advice}"
    );
}

/// The test follows the advice, but omits the optional `node` setting.
#[test]
fn a_replica_is_advised_to_start_with_an_empty_directory_and_recovers_its_data() {
    let scratch = Scratch::new();
    let mut nodes = three(&scratch);
    assert_eq!(nodes[0].connect().insist(&["KV.WITH", "W", "3", "DO", "SET", "key", "v"]), Value::from("OK"));
    let node = &mut nodes[2];
    assert!(node.terminate().success());
    flip(&file(&node.data(), "manifest"));
    let text = refusal(node);
    assert!(text.contains("Other nodes have replicas") && text.contains("with an empty one"), "{text}");

    fs::rename(node.data(), node.folder.join("aside")).expect("the directory exists");
    node.start();
    eventually("the lost data", || (held(&mut node.connect(), "key") == [Value::from("v")]).then_some(()));
}

#[test]
fn a_stop_saves_the_data_of_a_node_whose_files_have_been_deleted() {
    let scratch = Scratch::new();
    let mut node = running(&scratch);
    for entry in fs::read_dir(node.data()).expect("a directory") {
        fs::remove_file(entry.expect("an entry").path()).expect("the directory is writable");
    }
    assert!(node.terminate().success());
    assert!(node.log().contains("another program has deleted"), "{}", node.log());
    node.start();
    assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("value"));
}

/// Returns a running node that has one key, which is only in its log.
fn running(scratch: &Scratch) -> Node {
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    assert_eq!(node.connect().insist(&["SET", "key", "value"]), Value::from("OK"));
    node
}

#[test]
fn a_stop_saves_the_data_of_a_node_whose_log_or_manifest_has_been_replaced_by_a_copy() {
    for kind in ["wal", "manifest"] {
        let scratch = Scratch::new();
        let mut node = running(&scratch);
        let (path, copy) = (file(&node.data(), kind), scratch.0.join("copy"));
        fs::copy(&path, &copy).and_then(|_| fs::rename(&copy, &path)).expect("the directory is writable");
        assert_eq!(node.connect().insist(&["SET", "key", "later"]), Value::from("OK"));
        assert!(node.terminate().success());
        assert!(node.log().contains("another program has deleted"), "{}", node.log());
        node.start();
        assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("later"));
    }
}

#[test]
fn a_backup_of_a_damaged_log_fails_and_a_restart_mends_the_log() {
    let zero_the_tail = |path: &Path| {
        let mut bytes = fs::read(path).expect("a file");
        let at = bytes.windows(5).rposition(|it| it == b"value").expect("the log has the value");
        bytes[at..].fill(0);
        fs::write(path, bytes).expect("the file is writable");
    };
    let truncate = |path: &Path| fs::write(path, []).expect("the file is writable");
    for damage in [flip, zero_the_tail, truncate] {
        let scratch = Scratch::new();
        let (mut node, target) = (running(&scratch), scratch.0.join("backup"));
        damage(&file(&node.data(), "wal"));
        let output = run(&["backup", text(&target), "--node", &node.client.to_string()]);
        assert!(String::from_utf8_lossy(&output.stderr).contains("stop the node with SIGTERM"), "{output:?}");
        assert!(node.terminate().success());
        node.start();
        assert_eq!(node.connect().insist(&["GET", "key"]), Value::from("value"));
        assert_eq!(back_up(&node, &target)["verified"], true);
    }
}
