use std::fs;
use std::process::Stdio;

use crate::kit::{Node, Scratch, Value, free_ports, kvnode};

#[test]
fn options_override_the_environment_which_overrides_the_file() {
    let scratch = Scratch::new();
    let path = scratch.0.join("node.toml");
    fs::write(
        &path,
        "cluster = 'f'\nzone = 'f'\ndata = 'f'\nusers.a = { password = 'env:KVNODE_A', rights = 'read' }",
    )
    .expect("a new file");
    let variables = [("ZONE", "e"), ("DATA", "e"), ("PASSWORD", "hunter2"), ("A", "hunter2"), ("ZOME", "e")];
    let explain = |more: &[(&str, &str)]| {
        let variables = variables.iter().chain(more).map(|(name, value)| (format!("KVNODE_{name}"), value));
        let mut command = kvnode(&["config", "explain", "--json", "--data", "o"]);
        command.arg(&path).env_remove("KVNODE_LOG").envs(variables).stdout(Stdio::piped());
        let output = command.output().expect("kvnode starts");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"))
    };
    let [shown, log] = explain(&[]);
    let settings: Vec<serde_json::Value> = serde_json::from_str(&shown).expect("a list");
    for (name, value, source) in [
        ("cluster", "f", "file"),
        ("zone", "e", "environment variable KVNODE_ZONE"),
        ("data", "o", "command line"),
        ("password", "(hidden)", "environment variable KVNODE_PASSWORD"),
        ("users.a.password", "(hidden)", "environment variable KVNODE_A"),
        ("capacity", "1", "default"),
    ] {
        let setting = serde_json::json!({ "name": name, "value": value, "source": source });
        assert!(settings.contains(&setting), "{name}: {shown}");
    }
    assert!(log.contains("variable KVNODE_ZOME") && !log.contains("KVNODE_A"), "{log}");
    assert!(!shown.contains("hunter2") && !log.contains("hunter2"));
    let [report, _] = explain(&[("CAPACITY", "big")]);
    assert!(report.contains("# KVNODE_CAPACITY") && report.contains("from 1 to 1000"), "{report}");
}

#[test]
fn a_node_with_a_configuration_file_enforces_the_users_from_the_environment() {
    let scratch = Scratch::new();
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "password = 'old'");
    node.start_with(|command| {
        command.envs([
            ("KVNODE_PASSWORD", "new"),
            ("KVNODE_USERS_SHOP_PASSWORD", "123"),
            ("KVNODE_USERS_SHOP_RIGHTS", "write"),
            ("KVNODE_USERS_SHOP_PREFIXES", "shop:,cart:"),
        ]);
    });
    let mut client = node.connect();
    assert!(client.call(&["AUTH", "old"]).is_error());
    assert_eq!(client.call(&["AUTH", "new"]), Value::from("OK"));
    assert_eq!(client.call(&["AUTH", "shop", "123"]), Value::from("OK"));
    assert_eq!(client.insist(&["SET", "cart:a", "1"]), Value::from("OK"));
    assert!(node.log().contains("without a `secret`"), "{}", node.log());
    for forbidden in [&["GET", "bank:a"][..], &["KV.BACKUP"]] {
        assert!(client.call(forbidden).bytes().starts_with(b"-NOPERM"), "{forbidden:?}");
    }
}

#[test]
fn a_misspelled_restriction_is_an_error() {
    let user = [("KVNODE_USERS_SHOP_PASSWORD", "x"), ("KVNODE_USERS_SHOP_RIGHTS", "write")];
    let codes = ["KVNODE_USERS_SHOP_PREFIXES", "KVNODE_USERS_SHOP_PREFIX", "KVNODE_PREFIX"].map(|variable| {
        let output = kvnode(&["config", "check"]).envs(user).env(variable, "shop:").output();
        output.expect("kvnode starts").status.code()
    });
    assert_eq!(codes, [0, 2, 0].map(Some));
}
