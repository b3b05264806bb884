//! Runs one node: opens its ports and its directory, starts its threads, and finally stops everything in the right
//! order. The main thread runs the node and handles all sockets ([`owner`](crate::real::host::owner)). Other threads
//! only sync files and do background work.

use std::boxed::Box;
use std::fmt;
use std::io;
use std::path::absolute;
use std::time::Duration;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tracing::info;

use crate::base::id::NodeId;
use crate::base::map::Map;
use crate::node::input::Env;
use crate::node::open::OpenError;
use crate::node::outbox::Outbox;
use crate::node::{Node, identity};
use crate::real::admin::http::Admin;
use crate::real::config::NodeConfig;
use crate::real::host::clock::Clock;
use crate::real::host::disk::RealDisk;
use crate::real::host::folder::{self, FolderError};
use crate::real::host::inbox::{self, Event, Inbox};
use crate::real::host::info::Counters;
use crate::real::host::listen::accept;
use crate::real::host::owner::{Ended, Owner};
use crate::real::host::socket::{ListenError, Listener};
use crate::real::host::usage::Gauges;
use crate::real::host::{jobs, sync};
use crate::real::peers::link::Links;
use crate::real::peers::peer::Peers;
use crate::real::redis::client::Clients;
use crate::real::redis::server::Server;
use crate::storage;

/// The time that a stopping node is given, in addition to the request timeout, to send its last replies.
const GRACE: Duration = Duration::from_millis(500);
/// The time that peers are given to learn that this node stops.
const NOTICE: Duration = Duration::from_millis(200);
/// The time that the last frames are given to leave the process.
const LAST_FRAMES: Duration = Duration::from_millis(20);

/// The reason why a node did not start, or why it ended.
#[derive(Debug)]
pub enum ServeError {
    Listen(ListenError),
    Folder(FolderError),
    Open {
        error: OpenError,
        /// The node whose data the directory contains, if known.
        node: Option<NodeId>,
    },
    Ended(Ended),
    /// The operating system did not provide a resource, such as a thread or random numbers.
    System(io::Error),
}

impl fmt::Display for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServeError::Listen(error) => error.fmt(f),
            ServeError::Folder(error) => error.fmt(f),
            ServeError::Open { error, node } => {
                write!(f, "cannot open the node: {error}")?;
                match (error, node) {
                    (OpenError::Storage(storage::OpenError::Corrupt { .. }), Some(node)) => write!(
                        f,
                        ".\nBefore you start with an empty directory, set node = \"{node}\" in the configuration: \
                         otherwise the node joins as a new member, and its data is not rebuilt"
                    ),
                    (OpenError::OtherCluster { .. }, _) => f.write_str(
                        ".\nSet `cluster` back to the name of that cluster, or choose another data directory",
                    ),
                    _ => Ok(()),
                }
            }
            ServeError::Ended(ended) => ended.fmt(f),
            ServeError::System(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> ServeError {
        ServeError::System(error)
    }
}

/// Runs a node until `stop` completes, and then stops the node cleanly.
///
/// A failed start changes no data. The node opens its ports before it accesses the directory, and locks the directory
/// before it opens any data file. Before it writes, it checks which node's data the directory contains.
pub fn run<S: Future<Output = ()>>(config: &NodeConfig, stop: impl FnOnce() -> S) -> Result<(), ServeError> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let ports = Ports::open(config).await.map_err(ServeError::Listen)?;
        let disk = folder::open(&config.data).map_err(ServeError::Folder)?;
        let disk = if config.syncs { disk } else { disk.without_syncs() };
        let started = start(config, disk)?;
        let data = absolute(&config.data)?;
        info!(client = %config.client, peer = %config.peer, data = %data.display(), "serving");
        serve(config, started, ports, stop()).await
    });
    // Connection attempts to unresponsive peers must not delay the shutdown.
    runtime.shutdown_background();
    result
}

struct Ports {
    clients: Listener,
    peers: Listener,
    http: Option<Listener>,
}

impl Ports {
    async fn open(config: &NodeConfig) -> Result<Ports, ListenError> {
        let clients = Listener::open("clients", config.client).await?;
        let peers = Listener::open("peers", config.peer).await?;
        let http = match config.http {
            Some(address) => Some(Listener::open("HTTP requests", address).await?),
            None => None,
        };
        Ok(Ports { clients, peers, http })
    }
}

struct Started {
    inbox: Inbox,
    ended: oneshot::Receiver<Ended>,
}

/// Opens the node and starts its threads.
fn start(config: &NodeConfig, mut disk: RealDisk) -> Result<Started, ServeError> {
    let clock = Clock::start();
    let mut out = Outbox::default();
    let seed = SysRng.try_next_u64().map_err(io::Error::other)?;
    let mut env = Env::new(clock.now(), &mut disk, &mut out);
    let node = Node::open(config.node.clone(), seed, &mut env).map_err(|error| {
        let identity = identity::read(&mut disk).ok().flatten();
        ServeError::Open { error, node: identity.map(|identity| identity.node) }
    })?;
    let sender = node.sender();
    info!(node = %sender.node, generation = sender.generation.count, version = sender.version, "opened");
    if let Some(address) = node.look().duplicates.asking() {
        info!("this node last ran at {address}: making sure that it no longer runs there");
    }

    let (inbox, outlet) = inbox::new();
    let owner = Owner {
        links: Links::new(
            config.node.cluster,
            config.trust.clone(),
            config.node.value_max,
            Handle::current(),
        ),
        syncs: sync::spawn(disk.clone(), inbox.clone())?,
        jobs: jobs::spawn(&disk, &inbox)?,
        node,
        disk,
        out,
        clock,
        outlet,
        counters: Counters::default(),
        waiting: Map::default(),
        next_tag: 0,
        founding: None,
        gauges: Gauges::spawn(config.data.clone())?,
        forwards_ended: None,
    };
    let (end, ended) = oneshot::channel();
    tokio::spawn(async move {
        let _gone = end.send(owner.run().await);
    });
    Ok(Started { inbox, ended })
}

async fn serve(
    config: &NodeConfig,
    mut started: Started,
    ports: Ports,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let (stop_peers, peers_stopped) = watch::channel(false);
    let (stop_clients, clients_stopped) = watch::channel(false);
    let inbox = started.inbox.clone();
    let (cluster, trust) = (config.node.cluster, config.trust.clone());
    let server = Peers::new(cluster, trust, config.node.value_max, inbox.clone());
    tokio::spawn(accept(ports.peers, server, peers_stopped));
    let server = Server::new(inbox.clone(), config.node.clone().into(), config.redis);
    let port = ports.clients.address().map_or(config.client.port(), |address| address.port());
    let server = Server { users: config.users.clone(), entrance: config.entrance.clone(), port, ..server };
    let traffic = server.traffic.clone();
    tokio::spawn(async move { traffic.measure().await });
    if let Some(http) = ports.http {
        let admin = Admin::new(server.clone(), config.data.clone());
        tokio::spawn(accept(http, admin, clients_stopped.clone()));
    }
    let mut serving = tokio::spawn(accept(ports.clients, Clients(server), clients_stopped));

    // If the owner ends without giving a reason, it has panicked.
    let mut stop = Box::pin(stop);
    tokio::select! {
        ended = &mut started.ended => {
            // The node has ended. Wait until its last replies have been sent.
            stop_clients.send_replace(true);
            let _late = tokio::time::timeout(GRACE, &mut serving).await;
            return Err(ServeError::Ended(ended.unwrap_or(Ended::Died("node"))));
        }
        () = &mut stop => info!("stopping"),
    }
    // Peer connections stay open until the last requests have ended, because these requests need responses from peers.
    stop_clients.send_replace(true);
    let patience = Duration::from_millis(config.node.consistency.timeout.as_millis()) + GRACE;
    let _late =
        tokio::time::timeout(patience, async { tokio::join!(&mut serving, finish_forwards(&inbox)) }).await;
    stop_peers.send_replace(true);
    inbox.deliver(Event::Stop);
    match started.ended.await.unwrap_or(Ended::Died("node")) {
        Ended::Stopped => {
            info!("stopped");
            Ok(())
        }
        ended => Err(ServeError::Ended(ended)),
    }
}

/// Asks the peers to forward no more writes, and finishes the writes that they have already forwarded. A peer cannot
/// repeat such a write elsewhere, so its client would otherwise receive `UNKNOWN`.
async fn finish_forwards(inbox: &Inbox) {
    inbox.deliver(Event::Stopping);
    tokio::time::sleep(NOTICE).await;
    let (signal, ended) = oneshot::channel();
    inbox.deliver(Event::AwaitForwards(signal));
    let _halted = ended.await;
    tokio::time::sleep(LAST_FRAMES).await;
}
