//! [`Dealer`]: distributes client connections across the threads of the members in a process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::vec::Vec;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::real::host::listen::Serve;
use crate::real::host::socket::Stream;
use crate::real::host::strangers::{PATIENCE, Proof};
use crate::real::redis::client::{Clients, STALL};

/// The server for the client port. It distributes new connections across the members in round-robin order.
#[derive(Clone, Debug)]
pub struct Dealer {
    /// Each member's runtime and server.
    members: Arc<[(Handle, Clients)]>,
    dealt: Arc<AtomicUsize>,
}

impl Dealer {
    pub fn new(members: Vec<(Handle, Clients)>) -> Dealer {
        assert!(!members.is_empty(), "a process must have at least one member");
        Dealer { members: members.into(), dealt: Arc::default() }
    }
}

impl Serve for Dealer {
    fn max(&self) -> usize {
        self.members[0].1.0.settings.clients_max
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
            let Ok(stream) = stream.into_std() else { return };
            // Dropping this future causes the `JoinSet` to abort the task, which closes the connection.
            let mut task = JoinSet::new();
            let conversation = async move {
                if let Ok(stream) = Stream::from_std(stream) {
                    clients.converse(stream, proof, STALL, stop).await;
                }
            };
            task.spawn_on(conversation, &runtime);
            task.join_next().await;
        }
    }

    fn refusal(&self) -> &'static [u8] {
        self.members[0].1.0.traffic.refused.add(1);
        b"-ERR max number of clients reached\r\n"
    }
}
