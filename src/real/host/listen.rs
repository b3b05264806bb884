//! Accepts and serves connections on a port until the node stops. The number of concurrent connections is limited. At
//! the limit, a new connection displaces one that has not proved anything yet ([`Strangers`]).

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

use crate::real::host::socket::{Listener, Stream};
use crate::real::host::strangers::{PATIENCE, Proof, Strangers};

/// The delay after a failure to accept a connection. Such a failure usually means that the process has run out of file
/// descriptors. Without a delay, the accept loop would spin until a connection closed.
const PAUSE: Duration = Duration::from_millis(100);

/// A server for one kind of connection.
pub trait Serve: Clone + Send + 'static {
    /// Returns the maximum number of concurrent connections.
    fn max(&self) -> usize;
    /// Returns how many connections may be waiting to authenticate.
    fn strangers_max(&self) -> usize {
        usize::MAX
    }
    /// Returns how long the other end may take to authenticate, or `None` if there is no deadline.
    fn patience(&self) -> Option<Duration> {
        Some(PATIENCE)
    }
    /// Serves one connection until it closes. Calls [`Proof::accept`] once the other end has been authenticated.
    fn serve(
        self,
        stream: Stream,
        proof: Proof,
        stop: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send;
    /// Records a refused connection and returns the message to send before the connection is closed.
    fn refusal(&self) -> &'static [u8];
}

/// Serves connections until `stop` is true, then returns once the last connection has closed.
pub async fn accept<S: Serve>(listener: Listener, server: S, mut stop: watch::Receiver<bool>) {
    let mut connections = JoinSet::new();
    let strangers = Strangers::default();
    loop {
        let accepted = tokio::select! {
            // Closed connections are removed first so that they do not count towards the limit.
            biased;
            Some(_ended) = connections.join_next() => continue,
            _ = stop.wait_for(|&stop| stop) => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) if connections.len() >= server.max() && !strangers.make_room() => {
                let _best_effort = stream.try_write(server.refusal());
            }
            Ok((stream, address)) => {
                if strangers.count() >= server.strangers_max() {
                    strangers.make_room();
                }
                let (proof, stranger) = strangers.enter(address.ip());
                let leaving = stranger.must_leave(server.patience());
                let serving = server.clone().serve(stream, proof, stop.clone());
                connections.spawn(async move {
                    tokio::select! {
                        biased;
                        () = serving => {}
                        () = leaving => {}
                    }
                });
                if connections.len() > server.max() {
                    // Let the displaced connection close first, or a burst could use up the descriptors.
                    let _in_time = tokio::time::timeout(PAUSE, connections.join_next()).await;
                }
            }
            Err(error) => {
                warn!("cannot accept a connection: {error}; check the open-file limit (`ulimit -n`)");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}
