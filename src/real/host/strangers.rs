//! [`Strangers`]: the open connections that have not proved anything yet.
//!
//! Such a connection (a *stranger*) is closed unless it authenticates within [`PATIENCE`]. If the client port requires
//! no authentication, a complete request counts as proof, and there is no deadline. When a port is at its connection
//! limit, a new connection evicts a stranger: the oldest one from the network with the most strangers. A flood from one
//! network therefore displaces only that network's connections.
//!
//! A client that has closed its side of a connection becomes a stranger again while its commands stand still, because
//! it has probably timed out and gone.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

/// The time limit for the remote end to authenticate.
pub const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub struct Strangers(Arc<Mutex<List>>);

#[derive(Debug, Default)]
struct List {
    last: u64,
    count: usize,
    /// The eviction signals for each network's strangers, oldest first.
    networks: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
}

/// A handle that the server uses to report that a connection has been authenticated.
#[derive(Debug)]
pub struct Proof {
    strangers: Strangers,
    network: IpAddr,
    number: u64,
    proved: oneshot::Sender<()>,
}

impl Proof {
    /// Removes the connection from the list of strangers.
    pub fn accept(self) -> Known {
        self.strangers.lock().remove(self.network, self.number);
        let _closing = self.proved.send(());
        Known { strangers: self.strangers, network: self.network }
    }
}

/// A connection that is no longer a stranger.
#[derive(Debug)]
pub struct Known {
    strangers: Strangers,
    network: IpAddr,
}

impl Known {
    /// Returns the connection to the list of strangers, and waits until it is evicted.
    pub async fn lapse(&self) {
        let (_unused, stranger) = self.strangers.enter(self.network);
        stranger.must_leave(None).await;
    }
}

/// An entry in the list of strangers. Dropping this value removes the entry.
#[derive(Debug)]
pub struct Stranger {
    strangers: Strangers,
    network: IpAddr,
    number: u64,
    proved: oneshot::Receiver<()>,
    expelled: oneshot::Receiver<()>,
}

/// Returns the network that counts as the origin of a connection. A host can usually choose any address in its /64
/// network, so the whole network counts as one address.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

impl Strangers {
    /// Adds a new connection from `address` to the list of strangers.
    pub fn enter(&self, address: IpAddr) -> (Proof, Stranger) {
        let network = network_of(address);
        let (proof, proved) = oneshot::channel();
        let (expel, expelled) = oneshot::channel();
        let mut list = self.lock();
        (list.last, list.count) = (list.last + 1, list.count + 1);
        let number = list.last;
        list.networks.entry(network).or_default().insert(number, expel);
        let proof = Proof { strangers: self.clone(), network, number, proved: proof };
        (proof, Stranger { strangers: self.clone(), network, number, proved, expelled })
    }

    pub fn count(&self) -> usize {
        self.lock().count
    }

    /// Evicts a stranger. Returns false if there are none.
    pub fn make_room(&self) -> bool {
        let mut list = self.lock();
        // If a flood has as many networks as connections, a client that is logging in must not be the first to go.
        let crowd = list.networks.iter().max_by_key(|(_, crowd)| (crowd.len(), Reverse(crowd.keys().next())));
        let oldest = crowd.and_then(|(&network, strangers)| Some((network, *strangers.keys().next()?)));
        let expel = oldest.and_then(|(network, number)| list.remove(network, number));
        expel.is_some_and(|expel| expel.send(()).is_ok())
    }

    /// Locks the list, even if another thread panicked while holding the lock. This is safe because the list is
    /// consistent after every statement.
    fn lock(&self) -> MutexGuard<'_, List> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl List {
    fn remove(&mut self, network: IpAddr, number: u64) -> Option<oneshot::Sender<()>> {
        let strangers = self.networks.get_mut(&network)?;
        let expel = strangers.remove(&number);
        self.count -= usize::from(expel.is_some());
        if strangers.is_empty() {
            self.networks.remove(&network);
        }
        expel
    }
}

impl Stranger {
    /// Waits until the connection is evicted or has run out of `patience`. Never completes if the proof arrives first.
    pub async fn must_leave(mut self, patience: Option<Duration>) {
        tokio::select! {
            biased;
            Ok(()) = &mut self.proved => {}
            Ok(()) = &mut self.expelled => return,
            () = tokio::time::sleep(patience.unwrap_or_default()), if patience.is_some() => return,
            else => {}
        }
        drop(self);
        core::future::pending::<()>().await;
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        self.strangers.lock().remove(self.network, self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::task::Poll;

    fn ip(text: &str) -> IpAddr {
        text.parse().expect("the address is valid")
    }

    /// Returns whether the stranger is due to be evicted.
    async fn leaves(stranger: &mut core::pin::Pin<std::boxed::Box<impl Future<Output = ()>>>) -> bool {
        core::future::poll_fn(|ctx| Poll::Ready(stranger.as_mut().poll(ctx).is_ready())).await
    }

    #[tokio::test]
    async fn the_oldest_stranger_from_the_largest_crowd_must_leave() {
        let strangers = Strangers::default();
        let all = ["10.0.0.1", "fd00::1:2:3:4", "fd00::5:6:7:8", "fd00::9:9:9:9"].map(|address| {
            let (proof, stranger) = strangers.enter(ip(address));
            (proof, std::boxed::Box::pin(stranger.must_leave(None)))
        });
        let [(_single, mut single), (first_proof, mut first), (_second, mut second), (_third, mut third)] =
            all;
        first_proof.accept();
        assert!(!leaves(&mut first).await);
        assert!(strangers.make_room());
        assert!(leaves(&mut second).await && !leaves(&mut first).await);
        assert!(!leaves(&mut single).await && !leaves(&mut third).await);
        drop((single, third));
        assert!(!strangers.make_room(), "only authenticated connections should remain");
        assert!(strangers.lock().networks.is_empty());
    }

    #[tokio::test]
    async fn among_equal_crowds_the_oldest_stranger_must_leave() {
        let strangers = Strangers::default();
        let [(_proof, oldest), _lower, _higher] =
            ["10.0.0.2", "10.0.0.1", "10.0.0.3"].map(|address| strangers.enter(ip(address)));
        assert!(strangers.make_room());
        assert!(leaves(&mut std::boxed::Box::pin(oldest.must_leave(None))).await);
    }

    #[tokio::test]
    async fn a_stranger_must_leave_at_its_deadline_unless_it_has_authenticated() {
        let (strangers, patience) = (Strangers::default(), Duration::from_millis(50));
        let [(_silent, silent), (proof, proved), (_pooled, pooled)] = [Some(patience), Some(patience), None]
            .map(|patience| {
                let (proof, stranger) = strangers.enter(ip("10.0.0.1"));
                (proof, stranger.must_leave(patience))
            });
        let begun = tokio::time::Instant::now();
        let waiting = async {
            tokio::task::yield_now().await;
            proof.accept();
            tokio::time::timeout(patience * 100, silent).await.expect("the deadline has passed");
            assert!(begun.elapsed() >= patience);
            tokio::time::sleep(patience).await;
        };
        tokio::select! {
            () = proved => panic!("an authenticated connection must stay"),
            () = pooled => panic!("a connection without a deadline must stay"),
            () = waiting => {}
        }
    }
}
