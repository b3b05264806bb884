//! Resolves the host names of peers.
//!
//! A frame does not name its recipient. If a stale DNS record points to an IP address that another member has taken
//! over, the link connects to the wrong member, and the connection never fails. A link therefore keeps checking that
//! the name still leads to the other end of its connection.
//!
//! A seed's name may stand for all nodes, and the resolver lists a machine's own address first. A link to such a name
//! therefore moves on to the next address at each check, and whenever a connection or a greeting fails.

use std::future;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::string::{String, ToString};
use std::time::Duration;
use std::vec::Vec;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::base::sorted::OrderBy;
use crate::real::host::socket::{self, Stream};

/// The timeout for a lookup. The system's resolver needs five seconds to skip each name server that is down.
const LOOKUP: Duration = Duration::from_secs(30);
/// The first and the longest pause between checks of a connection. A stale record soon expires, so the pause grows.
pub const CHECKS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// The pause grows by one part in this many, which bounds how long a wrong connection outlasts its record.
const GROWTH: u32 = 8;

/// A blocking function that resolves `host:port`.
pub type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

pub fn system(name: &str) -> io::Result<Vec<SocketAddr>> {
    name.to_socket_addrs().map(Iterator::collect)
}

/// A peer's address as `host:port`.
#[derive(Debug)]
pub struct Name {
    pub text: String,
    resolver: Resolver,
    /// The result of the latest successful lookup. With it, a cluster can reconnect while its name servers are down.
    addresses: Vec<SocketAddr>,
    /// The running lookup and its start. It outlasts the connection attempt or check that started it. Otherwise, a
    /// link that reconnects often would never see the result of a slow lookup.
    lookup: Option<(JoinHandle<io::Result<Vec<SocketAddr>>>, Instant)>,
    /// The address that the link left last. The next connection starts with the address after it.
    pub left: Option<SocketAddr>,
}

impl Name {
    pub fn new(text: String, resolver: Resolver) -> Name {
        Name { addresses: Vec::from_iter(text.parse()), text, resolver, lookup: None, left: None }
    }

    fn is_literal(&self) -> bool {
        self.text.parse::<SocketAddr>().is_ok()
    }

    /// Updates the addresses. Stops waiting once the lookup has run for `patience`.
    async fn resolve(&mut self, patience: Duration) -> io::Result<()> {
        let (lookup, began) = self.lookup.get_or_insert_with(|| {
            let (text, resolver) = (self.text.clone(), self.resolver);
            (tokio::task::spawn_blocking(move || resolver(&text)), Instant::now())
        });
        let Ok(found) = tokio::time::timeout_at(*began + patience, lookup).await else {
            self.lookup.take_if(|(_, began)| began.elapsed() >= LOOKUP);
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the name lookup timed out"));
        };
        self.lookup = None;
        self.addresses = found??;
        Ok(())
    }

    /// Connects to the first of the name's addresses that answers within `patience`. If the lookup fails or is slow,
    /// uses the result of an earlier one.
    pub async fn connect(&mut self, patience: Duration) -> io::Result<Stream> {
        if self.addresses.is_empty() {
            self.resolve(LOOKUP).await?;
        } else if !self.is_literal() {
            let _outdated = self.resolve(patience / 2).await;
        }
        let mut addresses = self.addresses.clone();
        if let Some(left) = self.left {
            addresses
                .order_by_key(|&address| (address.is_ipv4() != left.is_ipv4(), address <= left, address));
        }
        let mut failure = io::Error::other("the name has no address");
        for address in addresses {
            match socket::connect(&address.to_string(), patience).await {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Completes once the name no longer resolves to `connected`, or stands for other machines too and `may_roam`.
    /// A failed lookup proves nothing. `pause` is the time until the next check. It outlasts the connection, because
    /// some names resolve differently every time.
    pub async fn leaves(&mut self, connected: SocketAddr, pause: &mut Duration, may_roam: impl Fn() -> bool) {
        if self.is_literal() {
            return future::pending().await;
        }
        loop {
            tokio::time::sleep(*pause).await;
            *pause = (*pause + *pause / GROWTH).min(CHECKS.1);
            let Ok(()) = self.resolve(LOOKUP).await else { continue };
            let addresses = &self.addresses;
            let is_shared =
                addresses.iter().any(|&it| it != connected && it.is_ipv4() == connected.is_ipv4());
            if !addresses.contains(&connected) || is_shared && may_roam() {
                *pause = (*pause * 2).min(CHECKS.1);
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::mpsc::{Receiver, channel};

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_slow_lookup_delays_no_connection_and_its_result_is_used_once_it_arrives() {
        static ANSWERS: Mutex<Option<Receiver<SocketAddr>>> = Mutex::new(None);
        let (answer, answers) = channel();
        *ANSWERS.lock().expect("no test panics with the lock") = Some(answers);
        let mut name = Name::new("peer:7000".into(), |_| {
            let answers = ANSWERS.lock().expect("no test panics with the lock");
            Ok(Vec::from_iter(answers.as_ref().and_then(|answers| answers.recv().ok())))
        });
        let mut connect =
            async || name.connect(Duration::from_secs(1)).await.and_then(|it| it.peer_addr()).ok();
        for _ in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is available");
            let address = listener.local_addr().expect("the listener has an address");
            answer.send(address).expect("the resolver exists");
            tokio::time::sleep(Duration::from_millis(200)).await;
            for _ in 0..3 {
                assert_eq!(connect().await, Some(address));
            }
        }
    }
}
