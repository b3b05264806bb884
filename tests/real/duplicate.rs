use std::fs;

use crate::kit::{Node, Scratch, Value, contents, eventually, free_ports, refused};

#[test]
fn a_copy_of_a_running_node_exits_and_identifies_the_original() {
    let scratch = Scratch::new();
    let ports = free_ports(4);
    let [mut original, copy] = [0, 1].map(|number| {
        Node::new(scratch.0.join(format!("n{number}")), ports[number], ports[2 + number], &ports[2..3], "")
    });
    original.start();
    assert_eq!(original.connect().insist(&["SET", "key", "value"]), Value::from("OK"));
    original.signal("-STOP");
    fs::create_dir(copy.data()).expect("a new directory");
    for (path, bytes) in contents(&original.data()) {
        fs::write(copy.data().join(path.file_name().expect("it has a name")), bytes).expect("it is writable");
    }
    original.signal("-CONT");

    let output = refused(&copy);
    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{log}");
    assert!(log.contains(&format!("the process at {} also runs as", original.peer)), "{log}");
    assert!(log.contains("start the copy with an empty data directory"), "{log}");
    eventually("a warning from the original", || {
        let log = fs::read_to_string(original.folder.join("log")).expect("a log");
        log.contains(&format!("the process at {} also runs as", copy.peer)).then_some(())
    });
    assert_eq!(original.connect().call(&["GET", "key"]), Value::from("value"));
}
