use std::fs;
use std::io::{Read, Write};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};

use crate::kit::{Node, Scratch, Value, eventually, free_ports};
use crate::tls::{Authority, log, run};

/// Returns the parameters for a peer certificate.
fn peer() -> CertificateParams {
    CertificateParams::new(["kvnode-peer", "localhost", "127.0.0.1"].map(String::from)).expect("valid names")
}

/// Returns the settings for a node that trusts `trusted` and presents the certificate `name` issued by `signer`.
fn settings(signer: &Authority, name: &str, trusted: &Authority) -> String {
    let [certificate, key] = ["crt", "key"].map(|ending| signer.path(&format!("{name}.{ending}")));
    let ca = trusted.path("ca.crt");
    format!("peer_tls.certificate = '{certificate}'\npeer_tls.key = '{key}'\npeer_tls.ca = '{ca}'\n")
}

/// Starts a node that joins the cluster via `seed`, or founds a new cluster if there is no seed.
fn start(scratch: &Scratch, seed: Option<&Node>, more: &str) -> Node {
    let ports = free_ports(2);
    let seeds = [seed.map_or(ports[1], |seed| seed.peer.port())];
    let mut node = Node::new(scratch.0.join(ports[0].to_string()), ports[0], ports[1], &seeds, more);
    node.start();
    node.connect();
    node
}

fn await_warning(node: &Node, text: &str) {
    let is_logged = || log(node).lines().any(|line| line.contains("WARN") && line.contains(text));
    eventually(text, || is_logged().then_some(()));
}

#[test]
fn only_nodes_with_a_peer_certificate_can_join() {
    let scratch = Scratch::new();
    let [own, foreign] = ["own", "foreign"].map(|name| Authority::new(&scratch, name));
    [&own, &foreign].iter().for_each(|authority| authority.issue("node", &peer()));
    own.sign("client");
    own.issue("other", &CertificateParams::new(["other".to_owned()]).expect("a valid name"));
    let first = start(&scratch, None, &settings(&own, "node", &own));
    let second = start(&scratch, Some(&first), &settings(&own, "node", &own));
    second.await_members(2);
    let value = "v".repeat(100_000);
    assert_eq!(first.connect().insist(&["SET", "k", &value]), Value::from("OK"));
    assert!(second.connect().insist(&["GET", "k"]) == Value::from(&*value));

    for (more, why) in [
        (settings(&foreign, "node", &own), "this node's certificate was issued by an unknown CA"),
        (settings(&own, "node", &foreign), "the other node's certificate was issued by an unknown CA"),
        (
            settings(&own, "client", &own) + "peer_tls.name = 'localhost'",
            "the connecting node's certificate lacks",
        ),
        (settings(&own, "other", &own) + "peer_tls.name = 'other'", "the other node's certificate lacks"),
        (String::new(), "only one of the two nodes has a certificate"),
    ] {
        let stranger = start(&scratch, Some(&first), &more);
        await_warning(&stranger, why);
        assert_eq!(stranger.info("layout"), 0);
    }
    let mut anonymous = own.connect(first.peer, None).expect("a handshake");
    let answer = anonymous.write_all(b"kvp\x01\x00").and_then(|()| anonymous.read_exact(&mut [0; 2]));
    assert!(answer.is_err(), "a greeting without a certificate must get no reply");
    assert_eq!(first.info("members_up"), 2);
}

#[test]
fn a_certificate_from_the_wrong_authority_does_not_replace_a_working_one() {
    let scratch = Scratch::new();
    let [own, foreign] = ["own", "foreign"].map(|name| Authority::new(&scratch, name));
    ["first", "second"].iter().for_each(|name| own.issue(name, &peer()));
    foreign.issue("first", &peer());
    let first = start(&scratch, None, &settings(&own, "first", &own));
    for file in ["first.crt", "first.key"] {
        fs::copy(foreign.path(file), own.path(file)).expect("the files exist");
    }
    // A node rereads its files at most once per second.
    std::thread::sleep(std::time::Duration::from_secs(1));
    start(&scratch, Some(&first), &settings(&own, "second", &own)).await_members(2);
    await_warning(&first, "no authority in `peer_tls.ca`");
}

#[test]
fn a_certificate_for_only_one_direction_does_not_replace_a_working_one() {
    for usage in [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth] {
        let scratch = Scratch::new();
        let own = Authority::new(&scratch, "own");
        ["first", "second"].iter().for_each(|name| own.issue(name, &peer()));
        let first = start(&scratch, None, &settings(&own, "first", &own));
        let mut restricted = peer();
        restricted.extended_key_usages = vec![usage];
        own.issue("first", &restricted);
        // A node rereads its files at most once per second.
        std::thread::sleep(std::time::Duration::from_secs(1));
        start(&scratch, Some(&first), &settings(&own, "second", &own)).await_members(2);
        await_warning(&first, "expected a certificate for both serverAuth and clientAuth");
    }
}

/// The new certificate is issued by a new CA, so both nodes must reload their files.
#[test]
fn a_node_joins_as_soon_as_its_expired_certificate_is_renewed() {
    let scratch = Scratch::new();
    let [old, new] = ["old", "new"].map(|name| Authority::new(&scratch, name));
    let mut expired = peer();
    expired.not_after = date_time_ymd(2001, 1, 1);
    old.issue("first", &peer());
    old.issue("second", &expired);
    let first = start(&scratch, None, &settings(&old, "first", &old));
    let second = start(&scratch, Some(&first), &settings(&old, "second", &old));
    await_warning(&second, "this node's certificate has expired");
    assert_eq!(second.info("layout"), 0);

    let both = [&old, &new].map(|authority| fs::read(authority.path("ca.crt")).expect("a file"));
    fs::write(old.path("ca.crt"), both.concat()).expect("the file is writable");
    new.issue("second", &peer());
    for file in ["second.crt", "second.key"] {
        fs::copy(new.path(file), old.path(file)).expect("the file is writable");
    }
    second.await_members(2);
}

/// A node has both credentials while a live cluster migrates from a secret to certificates.
#[test]
fn a_node_with_a_secret_and_a_certificate_accepts_either() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.issue("node", &peer());
    let (certificate, secret) = (settings(&authority, "node", &authority), format!("secret = '{:064}'", 1));
    for one in [&secret, &certificate] {
        let both = start(&scratch, None, &format!("{certificate}{secret}"));
        start(&scratch, Some(&both), one).await_members(2);
        assert!(!log(&both).contains("trying the secret"), "{}", log(&both));
    }
    let both = start(&scratch, None, &format!("{certificate}{secret}"));
    let foreign = Authority::new(&scratch, "foreign");
    let faulty = start(&scratch, Some(&both), &(settings(&authority, "node", &foreign) + &secret));
    faulty.await_members(2);
    await_warning(&faulty, "trying the secret instead");
}

#[test]
fn a_node_without_a_certificate_says_so() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.issue("node", &peer());
    let seed = start(&scratch, None, "");
    let node = start(&scratch, Some(&seed), &settings(&authority, "node", &authority));
    await_warning(&node, "the other node has no certificate");
}

#[test]
fn config_check_rejects_a_client_certificate_on_the_peer_port() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.issue("node", &peer());
    authority.sign("client");
    let config = scratch.0.join("node.toml");
    for (name, code, said) in [("node", 0, ""), ("client", 2, "lacks the name DNS:kvnode-peer")] {
        let text = format!("peer = '10.0.0.5:1'\n{}", settings(&authority, name, &authority));
        fs::write(&config, text).expect("the file is writable");
        let output = run(&["config", "check", "--config", config.to_str().expect("valid UTF-8")]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(said), "{output:?}");
    }
}
