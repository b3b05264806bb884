//! Resolves the host names of peers.
//!
//! A frame does not name its recipient. If a stale DNS record points to an IP address that another member has taken
//! over, the link connects to the wrong member, and the connection never fails. A link therefore keeps checking that
//! the name still leads to the other end of its connection.
//!
//! A seed's name may stand for all nodes, and the resolver lists a machine's own address first. A link to such a name
//! therefore moves on to the next address at each check.

use std::future;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::string::{String, ToString};
use std::time::Duration;
use std::vec::Vec;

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
#[derive(Clone, Debug)]
pub struct Name {
    pub text: String,
    pub resolver: Resolver,
    /// The address that the link left last. The next connection starts with the address after it.
    pub left: Option<SocketAddr>,
    /// The address that worked last, even if a greeting has failed there since. It replaces a lookup that has failed.
    pub known: Option<SocketAddr>,
}

impl Name {
    async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = self.text.parse() {
            return Ok([literal].into());
        }
        let Name { text, resolver, .. } = self.clone();
        let lookup = tokio::time::timeout(LOOKUP, tokio::task::spawn_blocking(move || resolver(&text)));
        lookup.await.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the name lookup timed out"))??
    }

    /// Connects to the first of the name's addresses that answers within `patience`. If the lookup fails or is slow,
    /// tries the `last` address that worked, so that a cluster can reconnect while its name servers are down.
    pub async fn connect(&self, last: Option<SocketAddr>, patience: Duration) -> io::Result<Stream> {
        let mut lookup = pin!(self.resolve());
        let prompt = tokio::time::timeout(patience / 2, &mut lookup).await;
        if let Some(last) = last.filter(|_| !matches!(prompt, Ok(Ok(_))))
            && let Ok(stream) = socket::connect(&last.to_string(), patience).await
        {
            return Ok(stream);
        }
        let found = if let Ok(found) = prompt { found } else { lookup.await };
        let untried = self.known.filter(|_| last.is_none());
        let mut addresses = found.or_else(|error| untried.map(|known| Vec::from([known])).ok_or(error))?;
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
    pub async fn leaves(&self, connected: SocketAddr, pause: &mut Duration, may_roam: impl Fn() -> bool) {
        if self.text.parse::<SocketAddr>().is_ok() {
            return future::pending().await;
        }
        loop {
            tokio::time::sleep(*pause).await;
            *pause = (*pause + *pause / GROWTH).min(CHECKS.1);
            let Ok(addresses) = self.resolve().await else { continue };
            let is_shared =
                addresses.iter().any(|&it| it != connected && it.is_ipv4() == connected.is_ipv4());
            if !addresses.contains(&connected) || is_shared && may_roam() {
                *pause = (*pause * 2).min(CHECKS.1);
                return;
            }
        }
    }
}
