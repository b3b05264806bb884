use std::fs;
use std::net::TcpListener;
use std::process::{Output, Stdio};

use crate::kit::{Node, Scratch, contents, free_ports, kvnode, refused};

fn failed(output: &Output, code: i32) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

fn alone(scratch: &Scratch, name: &str, more: &str) -> Node {
    let ports = free_ports(2);
    Node::new(scratch.0.join(name), ports[0], ports[1], &ports[1..], more)
}

#[test]
fn a_configuration_error_is_reported_with_its_position() {
    let scratch = Scratch::new();
    let path = scratch.0.join("node.toml");
    let path = path.to_str().expect("valid UTF-8");
    fs::write(
        path,
        "cluster = 'c'\ncapacity = 'big'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\ndata = 'd'\n",
    )
    .expect("a new file");
    let output = kvnode(&["serve", "--config", path]).output().expect("kvnode starts");
    let text = failed(&output, 2);
    assert!(text.contains("node.toml:2:12"), "{text}");
    assert!(text.contains("a whole number from 1 to 1000"), "{text}");

    fs::write(path, "cluster = 'c'\ncolour = 'red'\n").expect("a new file");
    let text = failed(&kvnode(&["serve", "--config", path]).output().expect("kvnode starts"), 2);
    assert!(text.contains("node.toml:2:1") && text.contains("allowed: `cluster`, `data`"), "{text}");

    failed(&kvnode(&["serve", "--config", "/nowhere/node.toml"]).output().expect("kvnode starts"), 2);
    let check = |more: &[&str]| {
        let arguments = [&["config", "check", "--config", path][..], more].concat();
        kvnode(&arguments).stdout(Stdio::piped()).output().expect("kvnode starts")
    };
    assert!(failed(&check(&[]), 2).contains("node.toml:2:1"));
    assert!(String::from_utf8_lossy(&check(&["--json"]).stdout).starts_with("{\"report\":"));
    fs::write(path, "cluster = 'c'\ndata = 'd'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\n")
        .expect("a new file");
    assert_eq!(String::from_utf8_lossy(&check(&[]).stdout), "The configuration is valid.\n");
    failed(&kvnode(&["serve", "--colour"]).output().expect("kvnode starts"), 2);
}

#[test]
fn a_node_reachable_from_other_machines_requires_a_password() {
    let scratch = Scratch::new();
    let node = alone(&scratch, "n", "");
    let path = node.folder.join("node.toml");
    let config = fs::read_to_string(&path).expect("it was written");
    let open = format!("client = '0.0.0.0:{}'", node.client.port());
    fs::write(&path, config.replace(&format!("client = '{}'", node.client), &open))
        .expect("the file is writable");
    let text = failed(&refused(&node), 2);
    assert!(
        text.contains("node.toml:3:10") && text.contains("set `password`, listen on 127.0.0.1:"),
        "{text}"
    );
    assert!(!node.data().exists());
}

#[test]
fn a_node_whose_port_is_in_use_creates_no_data_directory() {
    let scratch = Scratch::new();
    let node = alone(&scratch, "n", "");
    let taken = TcpListener::bind(node.peer).expect("the port is free");
    let text = failed(&refused(&node), 1);
    assert!(text.contains("cannot listen for peers") && text.contains("choose another port"), "{text}");
    assert!(!node.data().exists());
    drop(taken);
}

/// If a data directory is in use or belongs to another cluster or node, `kvnode` rejects it and leaves it untouched.
#[test]
fn the_data_directory_of_another_node_is_refused_and_left_unchanged() {
    let scratch = Scratch::new();
    let mut owner = alone(&scratch, "owner", "");
    owner.start();
    owner.await_members(1);

    let data = owner.data();
    let on_its_data = |name: &str, text: (&str, &str)| {
        let node = alone(&scratch, name, "");
        let path = node.folder.join("node.toml");
        let config = fs::read_to_string(&path).expect("it was written");
        let config =
            config.replace(node.data().to_str().expect("valid UTF-8"), data.to_str().expect("valid UTF-8"));
        fs::write(&path, config.replace(text.0, text.1)).expect("the file is writable");
        node
    };
    let text = failed(&refused(&on_its_data("second", ("", ""))), 1);
    assert!(text.contains("in use by another node process"), "{text}");

    assert_eq!(owner.terminate().code(), Some(0));
    let before = contents(&data);
    let text = failed(&refused(&on_its_data("stranger", ("'test'", "'other'"))), 1);
    assert!(text.contains("another cluster"), "{text}");
    assert_eq!(contents(&data), before);
    let text = failed(&refused(&on_its_data("imposter", ("cluster", "node = 'n7'\ncluster"))), 1);
    assert!(text.contains("another node") && text.contains("To run that node, set node = "), "{text}");
    assert_eq!(contents(&data), before);
}

#[test]
fn a_data_directory_with_foreign_files_is_refused() {
    let scratch = Scratch::new();
    let node = alone(&scratch, "n", "");
    fs::create_dir(node.data()).expect("a new directory");
    fs::write(node.data().join("thesis.tex"), "years of work").expect("the directory is writable");
    let before = contents(&node.data());
    let text = failed(&refused(&node), 1);
    assert!(text.contains("contains thesis.tex"), "{text}");
    assert_eq!(contents(&node.data()), before);
}
