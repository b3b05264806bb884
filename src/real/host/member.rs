//! [`Member`]: a node running in a process, with its ports and threads.

use std::io;
use std::time::Duration;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;
use tracing::{info, warn};

use crate::base::id::NodeId;
use crate::node::Node;
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::node::outbox::Outbox;
use crate::real::config::NodeConfig;
use crate::real::host::advice::Prospects;
use crate::real::host::callers::Callers;
use crate::real::host::clock::Clock;
use crate::real::host::disk::RealDisk;
use crate::real::host::disk::impatient::Impatient;
use crate::real::host::error::ServeError;
use crate::real::host::inbox::{self, Event, Inbox};
use crate::real::host::info::Counters;
use crate::real::host::jobs;
use crate::real::host::owner::Owner;
use crate::real::host::parked::Parked;
use crate::real::host::quarantine::Quarantine;
use crate::real::host::seat::Seat;
use crate::real::host::socket::{ListenError, Listener};
use crate::real::host::sync::Syncs;
use crate::real::host::usage::Gauges;
use crate::real::peers::link::Links;

/// A member's ports. The client port is shared by the whole process.
#[derive(Debug)]
pub struct Ports {
    pub peers: Listener,
    pub http: Option<Listener>,
}

impl Ports {
    pub async fn open(config: NodeConfig) -> Result<Ports, ListenError> {
        let peers = Listener::open("peers", config.peer).await?;
        let http = match config.http {
            Some(address) => Some(Listener::open("HTTP requests", address).await?),
            None => None,
        };
        Ok(Ports { peers, http })
    }
}

/// A node that has been opened. It starts processing its inbox once its owner is running.
#[derive(Debug)]
pub struct Member {
    pub node: NodeId,
    pub inbox: Inbox,
    pub owner: Owner,
}

impl Member {
    /// Opens the node and starts its threads.
    pub fn open(config: &NodeConfig, mut disk: RealDisk, seat: &Seat) -> Result<Member, ServeError> {
        let clock = Clock::start();
        let mut out = Outbox::default();
        let seed = SysRng.try_next_u64().map_err(io::Error::other)?;
        let mut env = Env::new(clock.now(), &mut disk, &mut out);
        let node = Node::open(config.node.clone(), seed, &mut env).map_err(|error| {
            let prospects = Prospects::of(&mut disk, config.members.into());
            ServeError::Open { error, folder: config.data.clone(), prospects }
        })?;
        let sender = node.sender();
        info!(node = %sender.node, generation = sender.generation.count, version = sender.version, "opened");
        if node.look().is_tail_uncertain() {
            let tail =
                if out.facts.contains(&Fact::TornTailCut) { "; discarded its unreadable tail" } else { "" };
            warn!(
                "the log does not end with a clean shutdown{tail}. This is normal after a crash or a restore. \
                 Otherwise, acknowledged writes may be missing: check the disk, and bring all other replicas up"
            );
        }
        if node.look().is_recomputing_trees() {
            info!(
                "reading all data to recompute the Merkle trees; any transfer to this node starts after that"
            );
        }
        if let Some(address) = node.look().duplicates().asking() {
            info!("this node last ran at {address}: checking that it is no longer running there");
        }

        let (inbox, outlet) = inbox::with_capacity(config.inbox);
        let loads = inbox.clone();
        let readers = disk.start_readers(move |range| loads.deliver(Event::Loaded(range)));
        let gauges = Gauges::spawn(disk.directory(), config.members, seat.idle.clone(), readers)?;
        let quarantine = Quarantine::open(disk.directory(), config.members > 1, node.look())?;
        let disk = Impatient::spawn(disk)?;
        let mut counters = Counters::default();
        let owner = Owner {
            links: Links::new(
                config.node.cluster,
                config.trust.clone(),
                config.node.value_max,
                seat.runtime.clone(),
            )
            .timed(
                Duration::from_nanos(config.node.gossip_every.as_nanos()),
                Duration::from_nanos(config.node.consistency.timeout.as_nanos()),
            ),
            syncs: Syncs::new(disk.clone(), inbox.clone(), seat.clone())?,
            jobs: jobs::spawn(&disk, &disk.traffic, &inbox, &mut counters.stall)?,
            inbox: inbox.clone(),
            node,
            disk,
            out,
            clock,
            outlet,
            counters,
            callers: Callers::default(),
            founding: None,
            is_leftover: false,
            quarantine,
            gauges,
            parked: Parked::new(&config.node),
            awaited: None,
        };
        Ok(Member { node: sender.node, inbox, owner })
    }
}
