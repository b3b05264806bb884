//! `kvnode dev`: a small local cluster to experiment with.
//!
//! As in production, each node is a separate process, so that it can be killed and restarted manually. A node exits
//! when its standard input is closed, which happens whenever `kvnode dev` exits or is killed, so no node is orphaned.

use std::format;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::string::{String, ToString};
use std::time::{Duration, Instant};
use std::vec::Vec;
use std::{fmt, thread};

use crate::real::config::environment;
use crate::real::config::{self, NodeConfig, Overrides};
use crate::real::host::socket::{ListenError, Listener};
use crate::real::host::{folder, signal};
use crate::real::tools::inquiry::ask;

/// The time limit for cluster formation.
const FORMING: Duration = Duration::from_secs(30);
/// How long a node may take to shut down gracefully before it is killed.
const STOPPING: Duration = Duration::from_secs(10);
/// The interval at which the nodes are polled.
const GLANCE: Duration = Duration::from_millis(100);
/// The offset from a node's client port to its peer port when a base port is given.
const PEER_OFFSET: u16 = 1000;
/// The offset from a node's client port to its HTTP port when a base port is given.
const HTTP_OFFSET: u16 = 2000;

/// The cluster to start.
#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: u16,
    /// The data directory, or `None` for a temporary directory that is removed on exit.
    pub data: Option<PathBuf>,
    /// The client port of the first node, or `None` to pick free ports automatically.
    pub base_port: Option<u16>,
}

/// Why the cluster failed to start.
#[derive(Debug)]
pub enum DevError {
    Listen(ListenError),
    Io {
        what: String,
        error: io::Error,
    },
    /// A node exited or did not become ready. `last` contains the last lines of the node's log.
    Node {
        name: String,
        log: PathBuf,
        last: String,
    },
}

impl fmt::Display for DevError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DevError::Listen(error) => error.fmt(f),
            DevError::Io { what, error } => write!(f, "{what}: {error}"),
            DevError::Node { name, log, last } => {
                write!(f, "{name} did not become ready; last lines of {}:\n{last}", log.display())
            }
        }
    }
}

/// Adds `what` to an error to show which file or operation failed.
fn doing<T>(what: impl fmt::Display, result: io::Result<T>) -> Result<T, DevError> {
    result.map_err(|error| DevError::Io { what: what.to_string(), error })
}

/// Prints to standard output. The cluster keeps running even if standard output is closed.
fn print(text: &str) {
    let _closed = io::stdout().write_all(text.as_bytes());
}

#[derive(Debug)]
struct NodeProcess {
    name: String,
    folder: PathBuf,
    client: SocketAddr,
    peer: SocketAddr,
    http: Option<SocketAddr>,
    process: Child,
    /// Whether the node's exit has been reported.
    ended: bool,
}

/// The running cluster. Its nodes stop when this value is dropped.
#[derive(Debug)]
struct Cluster {
    nodes: Vec<NodeProcess>,
    temporary: Option<PathBuf>,
}

/// Starts the cluster, prints its ports and directories, and stops the cluster on SIGINT or SIGTERM.
pub fn run(plan: &Plan) -> Result<(), DevError> {
    let (root, temporary) = match &plan.data {
        Some(root) => {
            let what = format!("--data must be a directory that this user may create: {}", root.display());
            doing(what, fs::create_dir_all(root))?;
            // The path is made absolute so that the nodes can be restarted from any directory.
            (doing(root.display(), root.canonicalize())?, None)
        }
        None => {
            let root = std::env::temp_dir().join(format!("kvnode-dev-{}", std::process::id()));
            let what =
                format!("specify a directory with --data, because {} cannot be created", root.display());
            doing(what, fs::create_dir(&root))?;
            (root.clone(), Some(root))
        }
    };
    let mut cluster = Cluster { nodes: Vec::new(), temporary };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    doing("cannot start", runtime)?.block_on(async {
        let stop = signal::stop(false);
        tokio::pin!(stop);
        write_configs(plan, &root).await?;
        for number in 1..=plan.nodes {
            cluster.nodes.push(start(number, &root)?);
        }
        print("Starting the cluster. This takes a few seconds.\n\n");
        let patience = Instant::now() + FORMING;
        while !cluster.is_ready().await? {
            cluster.check(Instant::now() > patience).await?;
            tokio::select! {
                () = &mut stop => return Ok(()),
                () = tokio::time::sleep(GLANCE) => {}
            }
        }
        print(&cluster.introduction());
        loop {
            tokio::select! {
                () = &mut stop => return Ok(()),
                () = tokio::time::sleep(GLANCE) => cluster.report_ends(),
            }
        }
    })
}

/// Writes any missing configuration files. Existing files are left untouched to preserve their port settings and any
/// manual edits.
async fn write_configs(plan: &Plan, root: &Path) -> Result<(), DevError> {
    // All ports stay bound until the last one has been chosen, so that none is chosen twice.
    let mut held = Vec::new();
    let mut ports = Vec::new();
    for number in 1..=plan.nodes {
        let wanted = plan.base_port.map(|base| base + number - 1);
        let folder = folder_of(root, number);
        if folder.join("node.toml").exists() {
            let NodeConfig { client, peer, .. } = read_config(&folder)?;
            if wanted.is_some_and(|wanted| wanted != client.port()) {
                let kept = io::Error::other(format!(
                    "its client port is {}: omit --base-port, or remove the file",
                    client.port()
                ));
                return doing(folder.join("node.toml").display(), Err(kept));
            }
            ports.push((None, peer.port()));
        } else {
            let client = free_port("clients", wanted, &mut held).await?;
            let peer = free_port("peers", wanted.map(|wanted| wanted + PEER_OFFSET), &mut held).await?;
            let http =
                free_port("HTTP requests", wanted.map(|wanted| wanted + HTTP_OFFSET), &mut held).await?;
            ports.push((Some((client, http)), peer));
        }
    }
    let seeds: Vec<String> = ports.iter().map(|(_, peer)| format!("\"127.0.0.1:{peer}\"")).collect();
    for (number, (new, peer)) in (1..).zip(&ports) {
        let Some((client, http)) = new else { continue };
        let folder = folder_of(root, number);
        doing(folder.display(), fs::create_dir_all(&folder))?;
        let text = format!(
            "cluster = \"dev\"\nnode = \"n{number}\"\ndata = {}\nsync = {}\nclient = \"127.0.0.1:{client}\"\n\
             peer = \"127.0.0.1:{peer}\"\nhttp = \"127.0.0.1:{http}\"\nseeds = [{}]\n\
             storage.memtable_bytes = {}\n",
            toml::Value::from(folder.join("data").to_string_lossy().into_owned()),
            // The data in a temporary directory does not have to survive a machine crash.
            plan.data.is_some(),
            seeds.join(", "),
            // The nodes share one machine, and a temporary directory may be backed by memory.
            config::buffers::MEMTABLE_SMALL,
        );
        doing(folder.display(), fs::write(folder.join("node.toml"), text))?;
    }
    Ok(())
}

/// Binds the `wanted` port, or any free port if `wanted` is `None`. Keeps the listener in `held` and returns the port
/// number.
async fn free_port(
    what: &'static str,
    wanted: Option<u16>,
    held: &mut Vec<Listener>,
) -> Result<u16, DevError> {
    let address = (Ipv4Addr::LOCALHOST, wanted.unwrap_or(0)).into();
    let listener = Listener::open(what, address).await.map_err(DevError::Listen)?;
    let port = doing("cannot find a free port", listener.address())?.port();
    held.push(listener);
    Ok(port)
}

fn folder_of(root: &Path, number: u16) -> PathBuf {
    root.join(format!("node-{number}"))
}

/// Reads the configuration of the node whose directory is `folder`.
fn read_config(folder: &Path) -> Result<NodeConfig, DevError> {
    let path = folder.join("node.toml");
    let text = doing(path.display(), fs::read_to_string(&path))?;
    let config = config::read(&text, &Overrides::default());
    let config = config
        .map_err(|problem| io::Error::other(format!("{}; correct or remove the file", problem.message)));
    doing(path.display(), config)
}

fn start(number: u16, root: &Path) -> Result<NodeProcess, DevError> {
    let folder = folder_of(root, number);
    let NodeConfig { client, peer, http, .. } = read_config(&folder)?;
    let log = OpenOptions::new().create(true).append(true).open(folder.join("log"));
    let log = doing(folder.display(), log)?;
    let program = doing("cannot locate this executable", std::env::current_exe())?;
    let mut command = Command::new(program);
    command.arg("serve").arg("--config").arg(folder.join("node.toml")).arg("--until-eof");
    // The nodes differ in their ports and directories, so they must not all inherit the same settings.
    let text = doing(folder.display(), fs::read_to_string(folder.join("node.toml")))?;
    for (variable, _) in environment::variables().filter(|(variable, _)| variable != environment::LOG) {
        if !environment::is_referenced(&variable, &text) {
            command.env_remove(variable);
        }
    }
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
    let process = doing("cannot start a node", command.spawn())?;
    Ok(NodeProcess { name: format!("n{number}"), folder, client, peer, http, process, ended: false })
}

impl NodeProcess {
    /// Returns whether the node reports a cluster of `nodes` members, all of which have their data. Fails if the node
    /// requires a password (the user may have added one to an existing configuration).
    async fn is_ready(&self, nodes: usize) -> Result<bool, DevError> {
        let status = match ask(&self.client.into(), "KV.CLUSTER STATUS").await {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => doing(&self.name, Err(error))?,
            status => status.unwrap_or_default(),
        };
        let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
        let members = status["members"].as_array().into_iter().flatten();
        let members = members.filter(|member| member["slots"].is_u64()).count();
        Ok(members == nodes && status["changing"] == false)
    }

    fn end(&mut self) -> Option<String> {
        self.process.try_wait().ok().flatten().map(|status| status.to_string())
    }
}

impl Cluster {
    async fn is_ready(&self) -> Result<bool, DevError> {
        for node in &self.nodes {
            if !node.is_ready(self.nodes.len()).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fails if a node has exited. If `late` is true, also fails if a node is not ready.
    async fn check(&mut self, late: bool) -> Result<(), DevError> {
        let (mut failed, nodes) = (None, self.nodes.len());
        for node in &mut self.nodes {
            if node.end().is_some() || (late && !node.is_ready(nodes).await?) {
                failed = Some(&*node);
                break;
            }
        }
        let Some(node) = failed else { return Ok(()) };
        let log = node.folder.join("log");
        let mut text = String::new();
        // If the log cannot be read, the error still identifies the node.
        let _unreadable = File::open(&log).and_then(|mut file| Read::read_to_string(&mut file, &mut text));
        let lines: Vec<&str> = text.lines().collect();
        let last = lines[lines.len().saturating_sub(5)..].join("\n");
        // The error includes the tail of the log, because logs in a temporary directory are deleted on exit.
        Err(DevError::Node { name: node.name.clone(), log, last })
    }

    /// Returns the welcome text, which lists the nodes and suggests some commands to try.
    fn introduction(&self) -> String {
        let mut text =
            format!("{:<8} {:>8} {:>11} {:>10}  directory\n", "node", "pid", "client port", "peer port");
        for node in &self.nodes {
            let (pid, client, peer) = (node.process.id(), node.client.port(), node.peer.port());
            let folder = node.folder.display();
            text += &format!("{:<8} {pid:>8} {client:>11} {peer:>10}  {folder}\n", node.name);
        }
        let first = &self.nodes[0];
        let last = self.nodes.last().expect("a cluster has at least one node");
        text += "\nTry it:\n";
        text += &format!("  redis-cli -p {} SET greeting hello\n", first.client.port());
        text += &format!("  redis-cli -p {} GET greeting\n", last.client.port());
        if let Some(http) = first.http {
            text += &format!("  http://{http}/     # open this page in a browser to watch the cluster\n");
        }
        text += &format!("  kill -9 {}     # the others keep working; to restart, run:\n", last.process.id());
        text += &format!("  kvnode serve --config {}\n", last.folder.join("node.toml").display());
        text += "\nCtrl-C stops all nodes.\n";
        text
    }

    fn report_ends(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.ended) {
            if let Some(status) = node.end() {
                node.ended = true;
                print(&format!("{} exited: {status}\n", node.name));
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            drop(node.process.stdin.take());
        }
        let patience = Instant::now() + STOPPING;
        for node in &mut self.nodes {
            while node.end().is_none() && Instant::now() < patience {
                thread::sleep(GLANCE);
            }
            // Killing a node that has already exited has no effect.
            let _ended = node.process.kill();
            let _reaped = node.process.wait();
        }
        let Some(root) = &self.temporary else { return };
        // A node that was restarted manually is not a child of this process and may still need its directory.
        match self.nodes.iter().find(|node| folder::is_in_use(&node.folder.join("data")).unwrap_or(false)) {
            Some(node) => print(&format!("{} is still running: keeping {}\n", node.name, root.display())),
            None => {
                let _left_behind = fs::remove_dir_all(root);
            }
        }
    }
}
