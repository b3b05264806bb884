//! [`Dealer`]: distributes client connections across the threads of the members in a process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::vec::Vec;

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tracing::warn;

use crate::real::host::listen::Serve;
use crate::real::host::socket::Stream;
use crate::real::host::strangers::{PATIENCE, Proof};
use crate::real::redis::client::{Clients, STALL};
use crate::real::redis::traffic::Traffic;

/// The number of evicted connections that may be waiting for their threads to close them.
const CLOSING_MAX: usize = 64;

/// The server for the client port. It distributes new connections across the members in round-robin order.
#[derive(Clone, Debug)]
pub struct Dealer {
    /// Each member's runtime and server.
    members: Arc<[(Handle, Clients)]>,
    dealt: Arc<AtomicUsize>,
    /// The number of connections that have exceeded the limit.
    excess: Arc<AtomicUsize>,
    /// One permit per open socket. Without this limit, a flood of connections to a busy member would use up the
    /// descriptors that the member needs for its files.
    sockets: Arc<Semaphore>,
}

impl Dealer {
    pub fn new(members: Vec<(Handle, Clients)>) -> Dealer {
        assert!(!members.is_empty(), "a process must have at least one member");
        let sockets = Arc::new(Semaphore::new(members[0].1.0.settings.clients_max + CLOSING_MAX));
        Dealer { members: members.into(), dealt: Arc::default(), excess: Arc::default(), sockets }
    }

    pub fn traffic(&self) -> &Arc<Traffic> {
        &self.members[0].1.0.traffic
    }

    fn is_shut_out(&self) -> bool {
        self.traffic().is_shut_out.load(Ordering::Relaxed)
    }
}

impl Serve for Dealer {
    fn max(&self) -> usize {
        if self.is_shut_out() { 0 } else { self.members[0].1.0.settings.clients_max }
    }

    /// Without users or TLS, there is no deadline, because a pool may open a connection long before using it.
    fn patience(&self) -> Option<Duration> {
        let server = &self.members[0].1.0;
        (!server.users.is_empty() || server.entrance.supports_tls()).then_some(PATIENCE)
    }

    fn serve(
        self,
        stream: Stream,
        proof: Proof,
        stop: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send {
        let turn = self.dealt.fetch_add(1, Ordering::Relaxed) % self.members.len();
        let (runtime, clients) = self.members[turn].clone();
        async move {
            // While this future waits, it still owns the socket, so an eviction closes the socket at once.
            let Ok(socket) = self.sockets.acquire_owned().await else { return };
            let Ok(stream) = stream.into_std() else { return };
            // Dropping this future causes the `JoinSet` to abort the task, which closes the connection.
            let mut task = JoinSet::new();
            let conversation = async move {
                if let Ok(stream) = Stream::from_std(stream) {
                    clients.converse(stream, proof, STALL, stop).await;
                }
                drop(socket);
            };
            task.spawn_on(conversation, &runtime);
            task.join_next().await;
        }
    }

    fn refusal(&self) -> &'static [u8] {
        self.traffic().refused.add(1);
        if self.is_shut_out() {
            return b"-LOADING a seed rejects this new node: check its log, or use another node\r\n";
        }
        let refused = self.excess.fetch_add(1, Ordering::Relaxed) + 1;
        if refused.is_power_of_two() {
            warn!(
                refused,
                "refusing clients beyond the limit of {}: use smaller pools, or raise `limits.clients_max`",
                self.max()
            );
        }
        b"-ERR max number of clients reached\r\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Address;
    use crate::node::config::Config;
    use crate::real::host::inbox;
    use crate::real::host::listen::accept;
    use crate::real::host::socket::{Listener, connect};
    use crate::real::redis::server::{Server, Settings};
    use std::string::ToString;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn a_busy_member_does_not_accumulate_evicted_sockets() {
        // Nothing drives this runtime, so it never closes a socket.
        let busy = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let (inbox, _outlet) = inbox::new();
        let node = Config::new(Default::default(), Address("a:1".into()));
        let server = Server::new(inbox, node.into(), Settings { clients_max: 2, ..Settings::default() });
        let dealer = Dealer::new([(busy.handle().clone(), Clients(server))].into());
        let listener = Listener::open("clients", ([127, 0, 0, 1], 0).into()).await.expect("a free port");
        let address = listener.address().expect("the port is open").to_string();
        let (_keep, stop) = watch::channel(false);
        tokio::spawn(accept(listener, dealer, stop));
        let mut clients = Vec::new();
        for _ in 0..CLOSING_MAX + 10 {
            clients.push(connect(&address, PATIENCE).await.expect("the port is open"));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let closed = tokio::time::timeout(PATIENCE, clients[CLOSING_MAX + 4].read(&mut [0])).await;
        busy.shutdown_background();
        assert!(closed.is_ok(), "the evicted socket is still open");
    }
}
