//! Runs the members of a process (usually just one): opens their ports and directories, starts their threads, and
//! finally shuts everything down in the right order. Each member has its own [`Seat`], which runs its node and handles
//! its sockets ([`owner`](crate::real::host::owner)). The calling thread only accepts client connections.

use std::io;
use std::path::absolute;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::vec::Vec;

use tokio::runtime::Builder;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tracing::{Instrument, Span, error, error_span, info, warn};

use crate::node::identity;
use crate::real::admin::http::Admin;
use crate::real::config::NodeConfig;
use crate::real::host::descriptors::Allowed;
use crate::real::host::disk::RealDisk;
use crate::real::host::error::ServeError;
use crate::real::host::first_seed::ClientHold;
use crate::real::host::inbox::{Event, Inbox, Milestone};
use crate::real::host::listen::accept;
use crate::real::host::member::{Member, Ports};
use crate::real::host::owner::Ended;
use crate::real::host::seat::Seat;
use crate::real::host::socket::Listener;
use crate::real::host::{clock, descriptors, first_seed, folder, huge_pages, quarantine, signal};
use crate::real::peers::peer::Peers;
use crate::real::redis::client::Clients;
use crate::real::redis::dealer::Dealer;
use crate::real::redis::server::{Server, Settings};
use crate::real::redis::traffic::Traffic;

/// The time allowed, beyond the request timeout, for a stopping node to send its final replies.
const GRACE: Duration = Duration::from_millis(500);
/// The interval at which a stop that cannot finish logs a warning.
const SLOW_STOP: Duration = Duration::from_secs(10);
/// How long a stopping node keeps running transactions. The files in `deploy` allow twice as long for a stop.
const TRANSACTIONS_MAX: Duration = Duration::from_secs(30);
/// How often a stopping node checks on commands whose connections have closed.
const RECHECK: Duration = Duration::from_millis(10);
/// How long peers are given to learn that this node is shutting down.
const NOTICE: Duration = Duration::from_millis(200);
/// The time allowed for sending the final frames.
const LAST_FRAMES: Duration = Duration::from_millis(20);

/// Runs the process's members until `stop` completes, then shuts them down cleanly. If one member exits on its own, the
/// others stop too.
///
/// A failed startup leaves the data untouched. The process opens its ports before accessing any directory, locks all
/// directories before opening any data file, and checks which node owns the data before writing.
pub fn run<S: Future<Output = ()>>(config: &NodeConfig, stop: impl Fn() -> S) -> Result<(), ServeError> {
    if !clock::is_set() {
        return Err(ServeError::Clock);
    }
    huge_pages::disable();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        signal::survive_hangups()?;
        signal::survive_large_files()?;
        // The first process in a container would ignore a signal for which it has no handler yet. Any other
        // process dies of it, which also ends a start that hangs.
        let early = (std::process::id() == 1).then(&stop);
        let process = Process::start(config).await?;
        let (stop, data) = (early.unwrap_or_else(stop), absolute(&config.data)?);
        info!(client = %config.client, peer = %config.peer, data = %data.display(), "serving");
        if !config.users.is_empty() && config.trust.proofs() == 0 {
            warn!(
                "without a `secret`, any process that can reach {} can join the cluster and read all data without a \
                 password; `kvnode secret` prints a new secret",
                config.peer
            );
        }
        process.serve(config, stop).await
    })
}

/// The running members.
struct Process {
    _seats: Vec<Seat>,
    inboxes: Vec<Inbox>,
    owners: JoinSet<Ended>,
    /// The task that serves clients. It finishes once the last client connection has closed.
    serving: JoinHandle<()>,
    traffic: Arc<Traffic>,
    stop_clients: watch::Sender<bool>,
    stop_peers: watch::Sender<bool>,
}

impl Process {
    async fn start(config: &NodeConfig) -> Result<Process, ServeError> {
        let Allowed { clients: clients_max, peers: peers_max, .. } =
            descriptors::reserve(config.redis.clients_max, config.members);
        folder::warn_of_idle_members(&config.data, config.members);
        if config.node.abandon_damage {
            warn!(
                "`storage.abandon_damage` lets this node give up data: remove it once the damage or loss is past"
            );
        }
        let (node, redis) = (first_seed::recognised(config).await, Settings { clients_max, ..config.redis });
        let config = &NodeConfig { node, redis, ..config.clone() };
        let listener = Listener::open("clients", config.client).await.map_err(ServeError::Listen)?;
        let (seats, ports) = open_ports(config).await?;
        let members = open_members(config, &seats)?;
        let port = listener.address().map_or(config.client.port(), |address| address.port());
        let server = server(config, &members, port);
        let looks = members.iter().map(|Member { owner, .. }| (owner.node.look(), &owner.links.refusals));
        let hold = ClientHold::new(config, &Vec::from_iter(looks));
        let traffic = server.traffic.clone();
        tokio::spawn(async move { traffic.measure().await });

        let (stop_peers, stop_clients) = (watch::Sender::new(false), watch::Sender::new(false));
        let (mut owners, mut inboxes, mut dealt) = (JoinSet::new(), Vec::new(), Vec::new());
        let parts = config.of_members().zip(&seats).zip(ports);
        for (Member { inbox, owner, .. }, ((config, Seat { runtime, .. }), ports)) in
            members.into_iter().zip(parts)
        {
            owners.spawn_on(owner.run().instrument(label(&config)), runtime);
            let certificates = config.trust.certificates.clone();
            let peers = Peers::new(config.node.cluster, config.trust, inbox.clone());
            runtime.spawn(accept(ports.peers, peers.at_most(peers_max), stop_peers.subscribe()));
            let server = Server { inbox: inbox.clone(), ..server.clone() };
            if let Some(http) = ports.http {
                runtime.spawn(accept(
                    http,
                    Admin::new(server.clone(), certificates, config.data),
                    stop_clients.subscribe(),
                ));
            }
            dealt.push((runtime.clone(), Clients(server)));
            inboxes.push(inbox);
        }
        let news = hear_of_peers(inboxes.clone(), Duration::from_nanos(config.node.gossip_every.as_nanos()));
        let serving =
            tokio::spawn(serve_clients(listener, Dealer::new(dealt), hold, news, stop_clients.subscribe()));
        Ok(Process {
            _seats: seats,
            inboxes,
            owners,
            serving,
            traffic: server.traffic,
            stop_clients,
            stop_peers,
        })
    }

    async fn serve(mut self, config: &NodeConfig, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
        let mut failure = tokio::select! {
            Some(ended) = self.owners.join_next() => Some(reason(ended)),
            () = stop => None,
        };
        match failure {
            Some(ended) if config.members > 1 => error!("stopping, because a member has halted: {ended}"),
            _ => info!("stopping"),
        }
        // Peer connections stay open until the last requests have finished, because those requests need responses from
        // peers. If no member is left, only the final replies remain to be sent.
        self.stop_clients.send_replace(true);
        let timeout = Duration::from_millis(config.node.consistency.timeout.as_millis());
        let patience = if self.owners.is_empty() { GRACE } else { timeout + GRACE };
        let forwards: JoinSet<()> = self.inboxes.iter().cloned().map(finish_forwards).collect();
        drain(async { tokio::join!(self.serving, forwards.join_all()) }, patience, &self.traffic).await;
        self.stop_peers.send_replace(true);
        self.inboxes.iter().for_each(|inbox| inbox.deliver(Event::Stop));
        while !self.owners.is_empty() {
            match tokio::time::timeout(SLOW_STOP, self.owners.join_next()).await {
                Ok(ended) => failure = failure.or(ended.map(reason).filter(|&it| it != Ended::Stopped)),
                // A supervisor times out only the stops that it has requested, so this process must exit by itself.
                Err(_) if failure.is_some() => {
                    warn!("exiting without the members that are still waiting for the disk");
                    break;
                }
                Err(_) => warn!("the stop is still waiting for the disk: check the disk, or send SIGKILL"),
            }
        }
        failure.map_or(Ok(()), |ended| Err(ServeError::Ended(ended)))?;
        info!("stopped");
        Ok(())
    }
}

/// Waits up to `patience` for the last `requests`, and longer while a transaction or a multi-step write runs, or a
/// pipeline advances. Their steps run one after another, and would otherwise be left half applied.
async fn drain(requests: impl Future, patience: Duration, traffic: &Traffic) {
    let requests = async {
        requests.await;
        while traffic.tasks.any() {
            tokio::time::sleep(RECHECK).await;
        }
    };
    let (mut requests, began, mut done) = (pin!(requests), Instant::now(), traffic.steps.get());
    while tokio::time::timeout(patience, &mut requests).await.is_err()
        && (traffic.writers.any() || done < traffic.steps.get())
    {
        if began.elapsed() > TRANSACTIONS_MAX {
            return warn!(
                "stopping in the middle of a transaction, pipeline or command, which remains partly applied"
            );
        }
        done = traffic.steps.get();
    }
}

/// Accepts clients. A founder first waits for the delay in `hold`, and any other node for `news` of its peers.
/// Meanwhile, the operating system queues the connections.
async fn serve_clients(
    listener: Listener,
    dealer: Dealer,
    hold: Option<ClientHold>,
    news: impl Future,
    mut stop: watch::Receiver<bool>,
) {
    if let Some(hold) = hold {
        let delay = hold.delay;
        info!(
            "this node is the first seed and has no keys; clients wait for {delay:?} in case its cluster exists"
        );
        dealer.traffic().is_shut_out.store(true, Ordering::Relaxed);
        let _not_stopped = tokio::time::timeout(delay, stop.wait_for(|&stop| stop)).await;
        hold.extend_while_shut_out(dealer.traffic().clone());
    } else {
        tokio::select! {
            _ = news => {}
            _ = stop.wait_for(|&stop| stop) => {}
        }
    }
    accept(listener, dealer, stop).await;
}

/// Returns the span that names a member's directory in its log lines, if it shares the log with other members.
fn label(config: &NodeConfig) -> Span {
    if config.members > 1 { error_span!("member", data = %config.data.display()) } else { Span::none() }
}

/// Returns the reason why an owner task exited. A task that returned no reason must have panicked.
fn reason(ended: Result<Ended, JoinError>) -> Ended {
    ended.unwrap_or(Ended::Died("node"))
}

/// Creates each member's runtime and opens the member's ports within it.
async fn open_ports(config: &NodeConfig) -> Result<(Vec<Seat>, Vec<Ports>), ServeError> {
    let (mut seats, mut ports) = (Vec::new(), Vec::new());
    for config in config.of_members() {
        let seat = Seat::spawn()?;
        let opened = seat.runtime.spawn(Ports::open(config)).await.map_err(io::Error::other)?;
        ports.push(opened.map_err(ServeError::Listen)?);
        seats.push(seat);
    }
    Ok((seats, ports))
}

fn open_members(config: &NodeConfig, seats: &[Seat]) -> Result<Vec<Member>, ServeError> {
    let is_restored = config.of_members().any(|member| member.data.join(quarantine::MARKER).exists());
    let disks = config.of_members().map(|config| folder::open(&config.data).map_err(ServeError::Folder));
    let disks = disks.collect::<Result<Vec<_>, _>>()?;
    let open = |((config, seat), mut disk): ((NodeConfig, &Seat), RealDisk)| {
        // A new member joins its restored siblings, and would then spread their layouts. A first seed founds a cluster
        // instead, and could not yield to them from within a quarantine.
        let is_founder = config.node.seeds.first().is_none_or(|seed| *seed == config.node.address);
        if is_restored && !is_founder && matches!(identity::read(&mut disk), Ok(None)) {
            quarantine::mark(&config.data, true)?;
        }
        Member::open(&config, if config.syncs { disk } else { disk.without_syncs() }, seat)
    };
    let members = config.of_members().zip(seats).zip(disks).map(open).collect::<Result<Vec<_>, _>>()?;
    for unused in folder::of_members(&config.data).iter().flatten().skip(members.len()) {
        warn!(
            "{} belongs to a member that is not running: increase `members` again or, if `kvnode cluster remove` has \
             removed that member, delete the directory",
            unused.display()
        );
    }
    Ok(members)
}

/// Returns the state shared by all of the process's client connections.
fn server(config: &NodeConfig, members: &[Member], port: u16) -> Server {
    Server {
        members: members.iter().map(|member| (member.node, member.inbox.clone())).collect(),
        users: config.users.clone(),
        entrance: config.entrance.clone(),
        port,
        ..Server::new(members[0].inbox.clone(), config.node.clone().into(), config.redis)
    }
}

/// Asks peers to stop forwarding writes, then completes the writes already received. A peer cannot retry a forwarded
/// write elsewhere, so the client would get an `UNKNOWN` error if this node abandoned the write.
async fn finish_forwards(inbox: Inbox) {
    inbox.deliver(Event::Stopping);
    tokio::time::sleep(NOTICE).await;
    reach(&inbox, Milestone::ForwardsEnded).await;
    tokio::time::sleep(LAST_FRAMES).await;
}

/// Waits until a node has reached `milestone`, or has halted.
async fn reach(inbox: &Inbox, milestone: Milestone) {
    let (signal, reached) = oneshot::channel();
    inbox.deliver(Event::Await(milestone, signal));
    let _halted = reached.await;
}

/// Waits up to half a gossip round until each member has news of its peers. A node that has just started takes all of
/// them to be up. If it forwarded a write to one that is down, the write's outcome would be unknown. With a
/// wrong clock, it would give the writes of all reconnecting clients wrong expiry times.
async fn hear_of_peers(inboxes: Vec<Inbox>, gossip_every: Duration) {
    let all = async {
        for inbox in &inboxes {
            reach(inbox, Milestone::PeerHeard).await;
        }
    };
    let _unheard = tokio::time::timeout(gossip_every / 2, all).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stop_waits_for_a_slow_step_of_a_transaction() {
        let traffic = Traffic::default();
        let transaction = async {
            let running = traffic.writers.begin();
            tokio::time::sleep(Duration::from_millis(100)).await;
            drop(running);
            core::future::pending::<()>().await;
        };
        let began = Instant::now();
        drain(transaction, Duration::from_millis(10), &traffic).await;
        assert!((Duration::from_millis(100)..TRANSACTIONS_MAX).contains(&began.elapsed()));
    }

    #[tokio::test]
    async fn a_stop_waits_for_a_command_whose_connection_has_closed() {
        let traffic = Traffic::default();
        let running = traffic.tasks.begin();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(50)).await;
            drop(running);
        });
        drain(async {}, TRANSACTIONS_MAX, &traffic).await;
        assert!(!traffic.tasks.any());
    }

    #[tokio::test]
    async fn a_stop_waits_for_a_pipeline_but_not_for_a_stalled_client() {
        let traffic = Traffic::default();
        let pipeline = async {
            for _ in 0..20 {
                traffic.steps.add(1);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            core::future::pending::<()>().await;
        };
        drain(pipeline, Duration::from_millis(30), &traffic).await;
        assert_eq!(traffic.steps.get(), 20);
    }
}
