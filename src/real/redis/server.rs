//! [`Server`]: the state shared by all client connections in a process.

use std::sync::Arc;
use std::time::Duration;
use std::vec::Vec;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;
use tokio::sync::Semaphore;

use crate::base::id::NodeId;
use crate::node::config::Config;
use crate::real::hex;
use crate::real::host::inbox::{Asked, Batch, Event, Inbox, Replies};
use crate::real::redis::budget::Budget;
use crate::real::redis::clients::Roll;
use crate::real::redis::script::scripts::Scripts;
use crate::real::redis::traffic::Traffic;
use crate::real::redis::turns::Turns;
use crate::real::redis::users::Users;
use crate::real::tls::entrance::Entrance;
use crate::ring::token::slot_of;

/// The number of connections that can buffer a long pipeline at the same time.
const LONG_PIPELINES: usize = 4;

#[derive(Clone, Debug)]
pub struct Server {
    /// The inbox of the member whose thread serves the connection.
    pub inbox: Inbox,
    /// The IDs and inboxes of all members in the process.
    pub members: Arc<[(NodeId, Inbox)]>,
    /// The node's configuration. Its defaults apply to options that neither the request nor the connection sets.
    pub node: Arc<Config>,
    pub settings: Settings,
    pub users: Users,
    pub entrance: Entrance,
    pub roll: Arc<Roll>,
    pub traffic: Arc<Traffic>,
    /// The client port, or zero if the node is not listening yet.
    pub port: u16,
    /// A random ID for this run of the node. A new ID signals to monitoring tools that the counters have been reset.
    pub run: Arc<str>,
    pub turns: Arc<Turns>,
    pub scripts: Arc<Scripts>,
    /// The permits for long pipelines, which limit the memory that such pipelines use.
    pub pipelines: Arc<Semaphore>,
    pub budget: Arc<Budget>,
}

/// The client interface settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The maximum number of concurrent connections.
    pub clients_max: usize,
    /// The limit of the [`Budget`], in bytes.
    pub clients_bytes_max: usize,
    pub transactions: Transactions,
    /// Whether writes are synced to disk before they are acknowledged.
    pub syncs: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            clients_max: 1024,
            clients_bytes_max: Budget::default_max(),
            transactions: Transactions::default(),
            syncs: true,
        }
    }
}

/// How the node runs transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transactions {
    /// `EXEC` runs the commands in order, without isolation from other clients.
    #[default]
    Ordered,
    /// `EXEC` keeps the order only per key, as a pipeline does.
    Pipelined,
    Refused,
}

impl Server {
    /// Creates the shared state for a node with no users or TLS configured.
    pub fn new(inbox: Inbox, node: Arc<Config>, settings: Settings) -> Server {
        let (users, entrance, roll, traffic, port, turns, scripts) = Default::default();
        let mut name = [0; 20];
        SysRng.try_fill_bytes(&mut name).expect("the system RNG must be available");
        let run = hex::print(&name).into();
        let members = [(NodeId::default(), inbox.clone())].into();
        let pipelines = Arc::new(Semaphore::new(LONG_PIPELINES));
        Server {
            inbox,
            members,
            node,
            settings,
            users,
            entrance,
            roll,
            traffic,
            port,
            run,
            turns,
            scripts,
            pipelines,
            budget: Budget::new(settings.clients_bytes_max),
        }
    }

    /// Queues requests for the members of the process, as one batch per member.
    pub fn ask(&self, mut requests: Vec<Asked>, replies: &Replies) {
        while let Some(first) = requests.first() {
            let inbox = self.inbox_for(&first.request.key);
            let is_elsewhere = |asked: &mut Asked| !core::ptr::eq(self.inbox_for(&asked.request.key), inbox);
            let rest = match self.members.len() {
                1 => Vec::new(),
                _ => requests.extract_if(1.., is_elsewhere).collect(),
            };
            inbox.offer_client(Event::Client(Batch { requests, replies: replies.clone() }));
            requests = rest;
        }
    }

    /// Queues a query for a member of the process. The first member answers all queries about the node, so that all
    /// connections get the same answers.
    pub fn offer(&self, event: Event) {
        let inbox = match &event {
            Event::Peek { key, .. } => self.inbox_for(key),
            Event::List { .. } if self.members.len() > 1 => &self.inbox,
            // The first member may have been removed or have lost its disk, and only a member can change the cluster.
            Event::Cluster { .. } => {
                self.inboxes().find(|inbox| inbox.has_slots()).unwrap_or(&self.members[0].1)
            }
            _ => &self.members[0].1,
        };
        inbox.offer_client(event);
    }

    /// Returns how many requests a connection may have in flight now, up to `max`.
    pub fn depth(&self, max: usize) -> usize {
        self.inbox.depth(self.inboxes().map(Inbox::queue), max)
    }

    /// Returns the inbox for a key. To save a network hop, prefers a member that is a replica of the key.
    fn inbox_for(&self, key: &[u8]) -> &Inbox {
        if let [(_, only)] = &*self.members {
            return only;
        }
        let slot = slot_of(key);
        self.inboxes().find(|inbox| inbox.keeps(slot)).unwrap_or(&self.inbox)
    }

    /// Returns how long a connection must wait after each write: the delay required by the slowest member.
    pub fn rest(&self) -> Duration {
        self.inboxes().map(Inbox::rest).max().unwrap_or_default()
    }

    fn inboxes(&self) -> impl Iterator<Item = &Inbox> {
        self.members.iter().map(|(_, inbox)| inbox)
    }
}
