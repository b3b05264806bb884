//! Shared test helpers: node processes and a minimal client.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kvsim::real::config::environment;

/// How long a test waits before failing. The limit is generous, in case the machine is under load.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A directory that is removed on drop.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn new() -> Scratch {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("kvnode-test-{}-{number}", std::process::id()));
        fs::create_dir(&path).expect("the directory should be created");
        Scratch(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _left_behind = fs::remove_dir_all(&self.0);
    }
}

/// Sends a signal with the shell's built-in `kill`, because minimal systems have no `kill` program.
pub fn signal(name: &str, process: &str) {
    let sent = Command::new("sh").args(["-c", &format!("kill {name} {process}")]).status();
    assert!(sent.expect("the shell starts").success());
}

/// Returns `count` free ports. They are below the ephemeral range, so an outgoing connection cannot take a node's port
/// while the node is down.
pub fn free_ports(count: usize) -> Vec<u16> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // The process ID selects the first port, so concurrent test processes rarely compete for a port. A process never
    // hands out a port twice, because the port may belong to a node that another test has stopped.
    let first = std::process::id() % 200 * 100;
    let ports =
        std::iter::repeat_with(|| 10_000 + ((first + NEXT.fetch_add(1, Ordering::Relaxed)) % 20_000) as u16);
    ports.filter(|&port| is_free(port)).take(count).collect()
}

/// Returns the first of `count` consecutive free ports.
pub fn free_range(count: usize) -> u16 {
    let mut drawn = std::iter::repeat_with(|| free_ports(count));
    drawn.find(|ports| ports.is_sorted_by(|a, b| a + 1 == *b)).expect("the search is unbounded")[0]
}

/// The probe must not listen. A child that another test is spawning holds a copy of the socket for a moment, and would
/// accept and then reset a connection that is meant for the node.
fn is_free(port: u16) -> bool {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).is_ok()
        && socket.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into()).is_ok()
}

/// A node's directory, addresses and process (if running).
pub struct Node {
    pub folder: PathBuf,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    process: Option<Child>,
}

impl Node {
    /// Writes a node's configuration file, including the extra settings in `more`. Does not start the node.
    pub fn new(folder: PathBuf, client: u16, peer: u16, seeds: &[u16], more: &str) -> Node {
        fs::create_dir_all(&folder).expect("the directory should be created");
        let seeds: Vec<String> = seeds.iter().map(|port| format!("'127.0.0.1:{port}'")).collect();
        let text = format!(
            "cluster = 'test'\ndata = '{}'\nclient = '127.0.0.1:{client}'\npeer = '127.0.0.1:{peer}'\n\
             seeds = [{}]\nfounders = {}\n{more}\n\
             [timing]\ngossip_every = '100ms'\nsuspect_after = '1s'\nexchange_every = '100ms'\n",
            folder.join("data").display(),
            seeds.join(", "),
            seeds.len(),
        );
        fs::write(folder.join("node.toml"), text).expect("the file should be created");
        let local = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Node { folder, client: local(client), peer: local(peer), process: None }
    }

    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    pub fn start(&mut self) {
        self.start_with(|_| ());
    }

    /// Starts the node after applying `adjust` to its command.
    pub fn start_with(&mut self, adjust: impl FnOnce(&mut Command)) {
        assert!(self.process.is_none(), "the node is already running");
        let log = File::options().create(true).append(true).open(self.folder.join("log"));
        let mut command = kvnode(&["serve", "--config"]);
        adjust(command.arg(self.folder.join("node.toml")));
        self.process =
            Some(command.stderr(log.expect("the log file should open")).spawn().expect("kvnode starts"));
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    pub fn kill(&mut self) {
        let mut process = self.process.take().expect("the node should be running");
        process.kill().expect("the node should accept SIGKILL");
        process.wait().expect("the node should exit");
    }

    pub fn process(&self) -> &Child {
        self.process.as_ref().expect("the node should be running")
    }

    /// Sends a signal, such as `-STOP`, to the process.
    pub fn signal(&self, name: &str) {
        signal(name, &self.process().id().to_string());
    }

    /// Sends SIGTERM and returns the exit status.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal("-TERM");
        wait(&mut self.process.take().expect("the node should be running"))
    }

    pub fn is_running(&mut self) -> bool {
        self.process
            .as_mut()
            .is_some_and(|process| process.try_wait().expect("the exit status should be readable").is_none())
    }

    /// Connects to the node, retrying until the connection succeeds.
    pub fn connect(&self) -> Client {
        let stream = eventually("a connection", || TcpStream::connect(self.client).ok());
        stream.set_read_timeout(Some(PATIENCE)).expect("the socket should be usable");
        Client { stream: BufReader::new(stream) }
    }

    /// Returns the numeric value that `INFO` reports for `key`.
    pub fn info(&self, key: &str) -> u64 {
        let Value::Text(text) = self.connect().call(&["INFO"]) else { panic!("INFO must return a string") };
        let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
        let line = line.unwrap_or_else(|| panic!("no {key} in {text}"));
        line.parse().unwrap_or_else(|_| panic!("{key} is not a number: {line}"))
    }

    /// Waits until the node has a layout and reports `members` members as up.
    pub fn await_members(&self, members: u64) {
        eventually("members", || {
            (self.info("layout") > 0 && self.info("members_up") == members).then_some(())
        });
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ended = process.kill();
            let _reaped = process.wait();
        }
        if thread::panicking() {
            eprintln!("--- log of {}\n{}", self.folder.display(), self.log());
        }
    }
}

/// Replaces text in a node's configuration file.
pub fn configure(node: &Node, old: &str, new: &str) {
    let path = node.folder.join("node.toml");
    let text = fs::read_to_string(&path).expect("the file should be readable");
    fs::write(path, text.replace(old, new)).expect("the file should be writable");
}

/// Returns a `kvnode` command with `args`.
pub fn kvnode(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    // Settings in the developer's environment would override those of the test.
    for (variable, _) in environment::variables().filter(|(variable, _)| variable != environment::LOG) {
        command.env_remove(variable);
    }
    command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

/// Runs `kvnode` with `node`'s configuration, waits for it to exit, and returns its output.
pub fn refused(node: &Node) -> Output {
    let config = node.folder.join("node.toml");
    let mut process = kvnode(&["serve", "--config"]).arg(config).spawn().expect("kvnode starts");
    let deadline = Instant::now() + PATIENCE;
    while process.try_wait().expect("the exit status should be readable").is_none() {
        if Instant::now() > deadline {
            let _ends = process.kill();
        }
        thread::sleep(Duration::from_millis(10));
    }
    process.wait_with_output().expect("the output should be readable")
}

/// Waits for `process` to exit.
pub fn wait(process: &mut Child) -> ExitStatus {
    eventually("a process to exit", || process.try_wait().expect("the exit status should be readable"))
}

/// Retries `attempt` until it yields a value, and returns that value.
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(answer) = attempt() {
            return answer;
        }
        assert!(Instant::now() < deadline, "timed out after {PATIENCE:?} while waiting for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the values that the connected node stores locally for `key`.
pub fn held(client: &mut Client, key: &str) -> Vec<Value> {
    let Value::Array(versions) = client.call(&["KV.PEEK", key]) else { panic!("expected an array") };
    let value = |version: &Value| match version {
        Value::Array(parts) => parts[2].clone(),
        other => panic!("{other:?}"),
    };
    versions.iter().map(value).collect()
}

/// Returns the names and contents of all files in `folder`.
pub fn contents(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(folder)
        .expect("the directory should be readable")
        .map(|entry| entry.expect("the entry should be readable").path());
    let mut files: Vec<_> =
        entries.map(|path| (path.clone(), fs::read(&path).expect("the file should be accessible"))).collect();
    files.sort();
    files
}

/// A reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A status reply, an error (including its leading `-`), or a UTF-8 string.
    Text(String),
    Bytes(Vec<u8>),
    Integer(i64),
    Null,
    Array(Vec<Value>),
    /// A RESP3 map. (RESP2 uses an array of alternating keys and values instead.)
    Map(Vec<(Value, Value)>),
}

impl Value {
    pub fn is_error(&self) -> bool {
        matches!(self, Value::Text(text) if text.starts_with('-'))
    }

    /// Looks up `name` in a map, in either protocol version.
    pub fn at(&self, name: &str) -> &Value {
        let found = match self {
            Value::Map(pairs) => pairs.iter().find(|pair| pair.0 == name.into()).map(|pair| &pair.1),
            Value::Array(all) => all.chunks(2).find(|pair| pair[0] == name.into()).map(|pair| &pair[1]),
            _ => None,
        };
        found.unwrap_or_else(|| panic!("no {name} in {self:?}"))
    }

    /// Returns the bytes of a string reply.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Value::Text(text) => text.as_bytes(),
            Value::Bytes(bytes) => bytes,
            other => panic!("{other:?} is not a string"),
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(text.to_owned())
    }
}

/// A client connection.
pub struct Client<S = TcpStream> {
    pub stream: BufReader<S>,
}

impl Client {
    /// Connects to a node. Returns `None` if the node refuses the connection.
    pub fn open(address: SocketAddr) -> Option<Client> {
        let stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).expect("the socket should be usable");
        Some(Client { stream: BufReader::new(stream) })
    }
}

impl<S: Read + Write> Client<S> {
    /// Sends a command and reads its reply.
    pub fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Value {
        self.send(args);
        self.receive().expect("the node should reply")
    }

    /// Like `call`, but returns `None` if the node closes the connection instead of replying.
    pub fn call_or_closed(&mut self, args: &[&str]) -> Option<Value> {
        self.send(args);
        self.receive().ok()
    }

    pub fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        let mut request = format!("*{}\r\n", args.len()).into_bytes();
        for arg in args.iter().map(AsRef::as_ref) {
            request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            request.extend_from_slice(arg);
            request.extend_from_slice(b"\r\n");
        }
        // If the node has closed the connection, the next read fails.
        let _closed = self.stream.get_mut().write_all(&request);
    }

    /// Retries a command until it succeeds. A command may fail while the cluster is forming or before a node failure
    /// has been detected.
    pub fn insist(&mut self, args: &[&str]) -> Value {
        eventually(&format!("success of {args:?}"), || {
            let reply = self.call(args);
            (!reply.is_error()).then_some(reply)
        })
    }

    pub fn receive(&mut self) -> io::Result<Value> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let body = line.trim_end();
        let number = || body[1..].parse::<i64>().expect("the value should be a number");
        Ok(match body.as_bytes()[0] {
            b'+' => Value::from(&body[1..]),
            b'-' => Value::from(body),
            b':' => Value::Integer(number()),
            b'_' => Value::Null,
            b'$' if number() < 0 => Value::Null,
            b'$' => {
                let mut bytes = vec![0; number() as usize + 2];
                self.stream.read_exact(&mut bytes)?;
                bytes.truncate(bytes.len() - 2);
                String::from_utf8(bytes).map_or_else(|error| Value::Bytes(error.into_bytes()), Value::Text)
            }
            b'*' => Value::Array((0..number()).map(|_| self.receive()).collect::<io::Result<_>>()?),
            b'%' => {
                let pair = |_| Ok((self.receive()?, self.receive()?));
                Value::Map((0..number()).map(pair).collect::<io::Result<_>>()?)
            }
            other => panic!("unknown reply type: {other}"),
        })
    }
}
