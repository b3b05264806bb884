use std::fs;
use std::io::{self, BufReader};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use clap::{Args, FromArgMatches};
use kvsim::real::tls::pem::{Pem, Purpose, client_settings};
use kvsim::real::tools::remote::Tls;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::admin::{get, get_through, served};
use crate::kit::{Client, Node, PATIENCE, Scratch, Value, eventually, free_ports, kvnode};

type Secure = StreamOwned<ClientConnection, TcpStream>;

/// A certificate authority, with all its files in one directory.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: PathBuf,
}

impl Authority {
    pub fn new(scratch: &Scratch, name: &str) -> Authority {
        let folder = scratch.0.join(name);
        fs::create_dir(&folder).expect("a new directory");
        let mut params = CertificateParams::new([]).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"));
        let issuer = issuer.expect("a certificate");
        fs::write(folder.join("ca.crt"), issuer.pem()).expect("a new file");
        Authority { issuer, folder }
    }

    /// Creates the certificate `{name}.crt` and key `{name}.key` for the local machine.
    pub fn sign(&self, name: &str) {
        self.issue(name, &this_machine());
    }

    /// Like `sign`, but the certificate expires `seconds` after the start of 1970.
    fn sign_until(&self, name: &str, seconds: u64) {
        let mut params = this_machine();
        params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
        self.issue(name, &params);
    }

    /// Creates the certificate `{name}.crt` and key `{name}.key` from `params`.
    pub fn issue(&self, name: &str, params: &CertificateParams) {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        fs::write(self.folder.join(format!("{name}.crt")), certificate.pem()).expect("a new file");
        fs::write(self.folder.join(format!("{name}.key")), key.serialize_pem()).expect("a new file");
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).to_str().expect("valid UTF-8").to_owned()
    }

    /// Connects to a port, trusting only certificates signed by this CA. Presents the certificate `identity`, if any.
    pub fn connect(&self, address: SocketAddr, identity: Option<&str>) -> io::Result<Secure> {
        handshake(self.settings(identity), address)
    }

    fn settings(&self, identity: Option<&str>) -> Arc<ClientConfig> {
        let read = |purpose, name: &str| Pem::read(purpose, Path::new(&self.path(name))).expect("a file");
        let identity = identity.map(|name| {
            (read(Purpose::Certificate, &format!("{name}.crt")), read(Purpose::Key, &format!("{name}.key")))
        });
        client_settings(&read(Purpose::Authorities, "ca.crt"), identity).expect("certificates")
    }

    fn client(&self, address: SocketAddr, identity: Option<&str>) -> io::Result<Client<Secure>> {
        self.connect(address, identity).map(|stream| Client { stream: BufReader::new(stream) })
    }
}

fn handshake(settings: Arc<ClientConfig>, address: SocketAddr) -> io::Result<Secure> {
    let mut session = ClientConnection::new(settings, address.ip().into()).expect("valid settings");
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    while session.is_handshaking() {
        session.complete_io(&mut stream)?;
    }
    Ok(StreamOwned::new(session, stream))
}

/// Sends `PING` on a new connection. The connection resumes an earlier session of `settings` if the node allows that.
fn ping(settings: &Arc<ClientConfig>, address: SocketAddr) -> io::Result<Value> {
    let mut client = Client { stream: BufReader::new(handshake(settings.clone(), address)?) };
    client.send(&["PING"]);
    client.receive()
}

fn this_machine() -> CertificateParams {
    let names = ["localhost".to_owned(), "127.0.0.1".to_owned(), outside().to_string()];
    CertificateParams::new(names).expect("valid names")
}

/// Returns this machine's network address. A node treats connections to this address as remote.
fn outside() -> IpAddr {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    // This call sends nothing; it only makes the OS pick a source address.
    socket.connect("192.0.2.1:9").expect("this test needs a network");
    socket.local_addr().expect("the socket is connected").ip()
}

/// Configures, but does not start, a node that listens for clients on all interfaces and uses `node.crt`.
fn node(scratch: &Scratch, authority: &Authority, more: &str) -> (Node, SocketAddr) {
    let ports = free_ports(2);
    let more = format!(
        "tls.certificate = '{}'\ntls.key = '{}'\nadvertise_client = '{}:{}'\n{more}",
        authority.path("node.crt"),
        authority.path("node.key"),
        outside(),
        ports[0],
    );
    let node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], &more);
    let path = node.folder.join("node.toml");
    let text = fs::read_to_string(&path).expect("it was written");
    let open =
        text.replace(&format!("client = '{}'", node.client), &format!("client = '0.0.0.0:{}'", ports[0]));
    fs::write(&path, open).expect("the file is writable");
    (node, SocketAddr::new(outside(), ports[0]))
}

pub fn log(node: &Node) -> String {
    fs::read_to_string(node.folder.join("log")).expect("a log")
}

pub fn run(args: &[&str]) -> Output {
    kvnode(args).stdout(Stdio::piped()).output().expect("kvnode starts")
}

#[test]
fn remote_clients_need_a_certificate_if_clients_ca_is_set() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    ["node", "client"].iter().for_each(|name| authority.sign(name));
    let http = SocketAddr::new(outside(), free_ports(1)[0]);
    let more = format!("tls.clients_ca = '{}'\nhttp = '0.0.0.0:{}'", authority.path("ca.crt"), http.port());
    let (mut node, address) = node(&scratch, &authority, &more);
    node.start();
    // This call connects over loopback, where a node accepts plaintext connections.
    node.await_members(1);

    let ping = &["PING"][..];
    let mut plain = Client::open(address).expect("it listens");
    let refusal = "-DENIED this node requires TLS for remote connections";
    assert_eq!(plain.call(ping), Value::from(refusal));
    assert!(plain.receive().is_err(), "the connection must close");
    let mut anonymous = authority.client(address, None).expect("a handshake");
    let refusal = "-DENIED this node requires a client certificate";
    assert_eq!(anonymous.call(ping), Value::from(refusal));
    let mut local = authority.client(node.client, None).expect("a handshake");
    assert_eq!(local.call(ping), Value::from("PONG"), "local clients should not need a certificate");
    let stranger = Authority::new(&scratch, "stranger");
    stranger.sign("client");
    fs::copy(authority.path("ca.crt"), stranger.path("ca.crt")).expect("the file is writable");
    // In TLS 1.3, the client completes its handshake before learning that its certificate was rejected.
    let reply = stranger.client(address, Some("client")).and_then(|mut client| {
        client.send(ping);
        client.receive()
    });
    let error = reply.expect_err("a refusal").to_string();
    assert!(error.contains("UnknownCA"), "{error}");

    // The replies are far larger than all the buffers combined, and the client does not read them until it has sent all
    // requests.
    let mut client = authority.client(address, Some("client")).expect("a handshake");
    let value = "v".repeat(100_000);
    assert_eq!(client.insist(&["SET", "key", &value]), Value::from("OK"));
    (0..200).for_each(|_| client.send(&["GET", "key"]));
    for _ in 0..200 {
        assert!(client.receive().expect("a reply") == Value::from(&*value));
    }

    assert_eq!(get(http, "/health", "").0, 200, "probes should not need TLS");
    assert_eq!(get(http, "/metrics", "").0, 403);
    let [with, without] =
        [Some("client"), None].map(|name| authority.connect(http, name).expect("a handshake"));
    assert_eq!(get_through(without, "/metrics", "").0, 403);
    let (code, metrics) = get_through(with, "/metrics", "");
    assert!(code == 200 && metrics.contains("kvnode_"), "{metrics}");
}

#[test]
fn a_client_is_refused_once_its_certificate_has_expired() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.sign("node");
    let more = format!("tls.clients_ca = '{}'", authority.path("ca.crt"));
    let (mut node, address) = node(&scratch, &authority, &more);
    node.start();
    node.await_members(1);
    authority.sign_until("client", UNIX_EPOCH.elapsed().expect("the clock is set").as_secs() + 3);
    let settings = authority.settings(Some("client"));
    assert_eq!(ping(&settings, address).expect("the certificate is still valid"), Value::from("PONG"));
    let error = eventually("a refusal", || {
        std::thread::sleep(Duration::from_millis(250));
        ping(&settings, address).err()
    });
    assert!(error.to_string().contains("CertificateExpired"), "{error}");
}

#[test]
fn an_authority_can_be_removed_while_the_new_certificate_is_unusable() {
    let scratch = Scratch::new();
    let [authority, successor] = ["authority", "successor"].map(|name| Authority::new(&scratch, name));
    ["node", "client"].iter().for_each(|name| authority.sign(name));
    let trusted = authority.path("clients.crt");
    fs::copy(authority.path("ca.crt"), &trusted).expect("the file is writable");
    let (mut node, address) = node(&scratch, &authority, &format!("tls.clients_ca = '{trusted}'"));
    node.start();
    node.await_members(1);
    let settings = authority.settings(Some("client"));
    assert_eq!(ping(&settings, address).expect("the authority is trusted"), Value::from("PONG"));
    authority.sign_until("node", 1);
    fs::copy(successor.path("ca.crt"), &trusted).expect("the file is writable");
    let error = eventually("a refusal", || {
        std::thread::sleep(Duration::from_millis(250));
        ping(&settings, address).err()
    });
    assert!(error.to_string().contains("received fatal alert"), "{error}");
}

#[test]
fn a_node_warns_of_its_expired_certificate_and_clients_refuse_it_until_it_is_renewed() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.sign_until("node", 1_000_000_000);
    let (mut node, address) = node(&scratch, &authority, "password = 'p'");
    node.start();
    assert_eq!(node.connect().call(&["AUTH", "p"]), Value::from("OK"));
    let settings = authority.settings(None);
    let error = ping(&settings, address).expect_err("the client refuses the certificate");
    assert!(error.to_string().contains("certificate expired"), "{error}");
    eventually("a warning", || log(&node).contains("has expired: clients will refuse it").then_some(()));
    authority.sign("node");
    eventually("the new certificate", || ping(&settings, address).ok());
}

#[test]
fn a_valid_certificate_is_replaced_only_by_a_valid_one() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.sign("node");
    let (mut node, address) = node(&scratch, &authority, "password = 'p'");
    node.start();
    node.connect();
    let await_log = |text: &str| {
        eventually(text, || {
            authority.connect(address, None).expect("a valid certificate");
            log(&node).contains(text).then_some(())
        });
    };
    // This certificate ends before it begins, like one from `openssl x509 -days -1`.
    authority.sign_until("node", 1);
    await_log("node.crt has expired");
    let check = run(&["config", "check", node.folder.join("node.toml").to_str().expect("valid UTF-8")]);
    assert!(String::from_utf8_lossy(&check.stderr).contains("node.crt has expired"), "{check:?}");

    let (mut early, now) = (this_machine(), UNIX_EPOCH.elapsed().expect("the clock is set"));
    early.not_before = date_time_ymd(1970, 1, 1) + Duration::from_secs(now.as_secs() + 2);
    authority.issue("node", &early);
    await_log("will receive the updated certificate");
}

#[test]
fn the_metrics_show_when_the_certificates_in_use_expire() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.sign_until("node", 4_000_000_000);
    let [certificate, key, ca] = ["node.crt", "node.key", "ca.crt"].map(|name| authority.path(name));
    let files = format!("certificate = '{certificate}', key = '{key}'");
    let more = format!("tls = {{ {files} }}\npeer_tls = {{ {files}, ca = '{ca}', name = 'localhost' }}");
    let ports = free_ports(3);
    let (mut node, http) = served(&scratch, "n", &ports, &ports[1..2], &more);
    node.start();
    node.await_members(1);
    let shows = |seconds: u64| {
        let text = get(http, "/metrics", "").1;
        let line =
            |port| format!("kvnode_certificate_expiry_timestamp_seconds{{port=\"{port}\"}} {seconds}\n");
        ["client", "peer"].into_iter().all(|port| text.contains(&line(port)))
    };
    eventually("the first expiry", || shows(4_000_000_000).then_some(()));
    authority.sign_until("node", 4_100_000_000);
    eventually("the renewal", || shows(4_100_000_000).then_some(()));
    authority.sign_until("node", 1_000_000_000);
    eventually("a refused renewal", || {
        assert!(shows(4_100_000_000), "the metric must describe the certificate in use");
        log(&node).contains("node.crt has expired").then_some(())
    });
}

#[test]
fn all_tools_can_use_tls() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    ["node", "client"].iter().for_each(|name| authority.sign(name));
    let more = format!("tls.clients_ca = '{}'", authority.path("ca.crt"));
    let (mut node, address) = node(&scratch, &authority, &more);
    node.start();
    node.await_members(1);
    let [ca, certificate, key] = ["ca.crt", "client.crt", "client.key"].map(|name| authority.path(name));
    let (address, backup) = (address.to_string(), scratch.0.join("backup"));
    for (tool, said) in [
        (&["cluster", "status"][..], "16384"),
        (&["top", "--json"], "requests_per_second"),
        (&["bench", "--json", "--keys", "10", "--duration", "200ms", "--pipeline", "4"], "\"errors\":{}"),
        (&["backup", backup.to_str().expect("valid UTF-8"), "--json"], "{"),
    ] {
        let plain = [tool, &["--node", &address]].concat();
        let output = run(&plain);
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("remote connections: see the --tls"),
            "{output:?}"
        );
        let tls = ["--tls-ca", &ca, "--tls-certificate", &certificate, "--tls-key", &key];
        let output = run(&[&plain[..], &tls].concat());
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(said), "{output:?}");
    }
    let matches = Tls::augment_args(clap::Command::new("tool")).get_matches_from(["tool", "--tls-ca", &ca]);
    let remote =
        Tls::from_arg_matches(&matches).expect("valid options").remote(&address).expect("a valid CA");
    assert_eq!(
        remote.options(),
        format!("--node {address} --tls-ca {ca}"),
        "suggested commands must use TLS too"
    );
}

#[test]
fn a_node_without_a_certificate_logs_tls_connection_attempts() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    let ports = free_ports(2);
    let mut node = Node::new(scratch.0.join("n"), ports[0], ports[1], &ports[1..], "");
    node.start();
    node.await_members(1);
    assert!(authority.connect(node.client, None).is_err(), "the node must close the connection");
    let log = log(&node);
    assert!(log.contains("which attempted TLS: set `tls.certificate` and `tls.key`"), "{log}");
}

#[test]
fn renewed_certificates_are_used_without_a_restart() {
    let scratch = Scratch::new();
    let [old, new] = ["old", "new"].map(|name| Authority::new(&scratch, name));
    [&old, &new].iter().for_each(|authority| authority.sign("node"));
    let (mut node, address) = node(&scratch, &old, "password = 'p'");
    node.start();
    let log_in = |authority: &Authority| {
        let mut client = authority.client(address, None)?;
        assert_eq!(client.call(&["AUTH", "p"]), Value::from("OK"));
        Ok::<_, io::Error>(client)
    };
    let mut first = eventually("a connection", || log_in(&old).ok());
    let error = log_in(&new).map(|_| ()).expect_err("the certificate is from a different CA").to_string();
    assert!(error.contains("UnknownIssuer"), "{error}");

    // The new certificate is already in place, but its key is not.
    fs::copy(new.path("node.crt"), old.path("node.crt")).expect("the file is writable");
    eventually("a warning", || {
        log_in(&old).expect("the previous certificate");
        log(&node).contains("will keep receiving the previous certificate").then_some(())
    });
    fs::copy(new.path("node.key"), old.path("node.key")).expect("the file is writable");
    eventually("the new certificate", || log_in(&new).ok());
    assert!(log_in(&old).is_err());
    assert_eq!(first.call(&["PING"]), Value::from("PONG"), "open connections must remain open");
}

#[test]
fn a_key_in_place_of_its_path_is_not_printed() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    authority.sign("node");
    let key = fs::read_to_string(authority.path("node.key")).expect("a file");
    let variables = [("KVNODE_TLS_CERTIFICATE", &authority.path("node.crt")), ("KVNODE_TLS_KEY", &key)];
    let output = kvnode(&["config", "check"]).envs(variables).output().expect("kvnode starts");
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(report.contains("the contents of a file"), "{report}");
    assert!(key.lines().all(|line| !report.contains(line)), "{report}");
}

#[test]
fn a_node_rejects_invalid_certificate_and_key_files() {
    let scratch = Scratch::new();
    let authority = Authority::new(&scratch, "authority");
    ["node", "other"].iter().for_each(|name| authority.sign(name));
    let [certificate, key, other] = ["node.crt", "node.key", "other.key"].map(|name| authority.path(name));
    let config = scratch.0.join("node.toml");
    let check = |tls: &str| {
        let address = "client = '127.0.0.1:1'\npeer = '127.0.0.1:2'";
        fs::write(&config, format!("cluster = 'c'\ndata = 'd'\n{address}\n[tls]\n{tls}"))
            .expect("the file is writable");
        let output = run(&["config", "check", "--config", config.to_str().expect("valid UTF-8")]);
        (output.status.code(), String::from_utf8(output.stderr).expect("valid UTF-8"))
    };
    let files = format!("certificate = '{certificate}'\nkey = '{key}'");
    assert_eq!(check(&files), (Some(0), String::new()));
    for (tls, place, said) in [
        (format!("certificate = '{certificate}'"), "5:1", "missing field `key`"),
        (files.replace("node.crt", "none.crt"), "6:15", "none.crt: No such file"),
        (files.replace("node.crt", "node.key"), "6:15", "no certificate found in this file"),
        (files.replace("node.key", "node.crt"), "7:7", "no private key found in this file"),
        (files.replace(&key, &other), "7:7", "this private key does not match the certificate in"),
        (format!("{files}\nclients_ca = '{key}'"), "8:14", "no certificate found in this file"),
    ] {
        let (code, report) = check(&tls);
        assert_eq!(code, Some(2), "{report}");
        assert!(report.contains(&format!("node.toml:{place}")) && report.contains(said), "{report}");
    }
}
