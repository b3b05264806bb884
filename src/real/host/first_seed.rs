//! The start of a *first seed*: a node that comes first in its own `seeds`, and therefore founds a cluster if its data
//! directory is empty.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::vec::Vec;

use tokio::net::lookup_host;
use tracing::{info, warn};

use crate::base::id::Address;
use crate::node::config::Config;
use crate::node::look::Look;
use crate::real::config::members::port_of;
use crate::real::config::{NodeConfig, PEER};
use crate::real::peers::link::RECONNECT;
use crate::real::peers::refusals::Refusals;
use crate::real::redis::traffic::Traffic;

const LOOKUP: Duration = Duration::from_secs(2);
/// How often a founder that is shut out checks whether that has changed.
const RECHECK: Duration = Duration::from_millis(100);

/// Returns the node's settings. If the first seed is another name for the node's address, it is replaced by that
/// address, because the core compares addresses as text.
pub async fn recognised(config: &NodeConfig) -> Config {
    let mut node = config.node.clone();
    if let Some(first) = node.seeds.first_mut()
        && *first != node.address
        && port_of(first) == port_of(&node.address)
    {
        let (named, own) = tokio::join!(resolve(first, config.peer), resolve(&node.address, config.peer));
        if named.is_empty() {
            warn!(
                "cannot resolve the first seed {first}; if it names this node and no cluster exists yet, restart the \
                 node once the name resolves, or use the name in `advertise`"
            );
        }
        // A name that also stands for other machines would make each of them found a cluster.
        if !named.is_empty() && named.iter().all(|address| own.contains(address)) {
            *first = node.address.clone();
        }
    }
    node
}

/// Returns the sockets that `address` stands for in the address family of `like`.
async fn resolve(address: &Address, like: SocketAddr) -> Vec<SocketAddr> {
    let found = tokio::time::timeout(LOOKUP, lookup_host(&*address.0)).await;
    found.into_iter().flatten().flatten().filter(|found| found.is_ipv4() == like.is_ipv4()).collect()
}

/// Returns how long a node that has just been opened keeps its clients waiting. An empty directory does not tell a
/// first seed whether it is new or has lost its disk. In the second case, it would report existing keys as missing and
/// grant locks that are held, until a member of its cluster contacts it. The members try once per gossip round, but
/// an attempt to reach a machine that was down may take [`RECONNECT`] to time out and be repeated.
///
/// `process` has all members of the process. A node with the default `peer` waits only if one of them has a layout that
/// it lacks, because no other machine can reach it.
fn client_delay(config: &NodeConfig, look: Look, process: &[Look]) -> Option<Duration> {
    let node = &config.node;
    let waits = match look.placement() {
        None => config.peer != PEER || process.iter().any(|look| look.placement().is_some()),
        // The previous start may have ended during the wait.
        Some(_) => config.peer != PEER && process.iter().copied().all(is_unused),
    };
    let round = Duration::from_nanos(node.gossip_every.as_nanos());
    let delay = if config.peer.ip().is_loopback() { round * 3 / 2 } else { round + RECONNECT.max(round * 3) };
    (waits && node.seeds.first() == Some(&node.address) && node.founders == 1).then_some(delay)
}

/// Returns whether a node has no keys, and no member on another host.
fn is_unused(look: Look) -> bool {
    look.placement().is_none_or(|placement| placement.layout().hosts() == 1)
        && look.slots().next().is_none()
        && !look.is_recomputing_trees()
}

/// Keeps clients away from a first seed that is founding a cluster.
#[derive(Debug)]
pub struct ClientHold {
    pub delay: Duration,
    /// Whether the node had no layout at its start.
    is_new: bool,
    refusals: Refusals,
    /// The addresses of the process's members.
    own: Vec<Address>,
}

impl ClientHold {
    /// Returns `None` if the process can accept clients at once. Any of its `members` can be the first seed.
    pub fn new(config: &NodeConfig, members: &[(Look, &Refusals)]) -> Option<ClientHold> {
        let process = Vec::from_iter(members.iter().map(|&(look, _)| look));
        let (delay, is_new, refusals) =
            config.of_members().zip(members).find_map(|(config, &(look, refusals))| {
                Some((client_delay(&config, look, &process)?, look.placement().is_none(), refusals.clone()))
            })?;
        let own = config.of_members().map(|member| member.node.address).collect();
        Some(ClientHold { delay, is_new, refusals, own })
    }

    /// Turns clients away for as long as the founder is [shut out](Refusals::is_shut_out). The seed that refuses it is
    /// running, so the cluster probably exists, but its members cannot say so.
    pub fn extend_while_shut_out(self, traffic: Arc<Traffic>) {
        if !self.is_new || !self.refusals.is_shut_out(&self.own) {
            return traffic.is_shut_out.store(false, Ordering::Relaxed);
        }
        warn!(
            refusals = ?self.refusals.reasons(),
            "refusing clients, because a seed rejects this new node and may belong to an existing cluster: correct or \
             stop that seed, or correct this node and start it again with an empty data directory"
        );
        tokio::spawn(async move {
            while self.refusals.is_shut_out(&self.own) {
                tokio::time::sleep(RECHECK).await;
            }
            info!("accepting clients");
            traffic.is_shut_out.store(false, Ordering::Relaxed);
        });
    }
}
