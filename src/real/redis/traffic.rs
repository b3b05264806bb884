//! [`Traffic`]: a node's client traffic counters, as reported by `INFO`.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The sampling interval for the command rate.
const PERIOD: Duration = Duration::from_secs(1);

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, number: usize) {
        self.0.fetch_add(number as u64, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Tells whether any task of some kind is running.
#[derive(Debug, Default)]
pub struct Running(Arc<()>);

impl Running {
    /// Counts a task as running until the result is dropped.
    pub fn begin(&self) -> impl Drop + Send + use<> {
        self.0.clone()
    }

    pub fn later(&self) -> Later {
        Later(Arc::downgrade(&self.0))
    }

    pub fn any(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// Lets a task count itself as [`Running`] at some later time.
#[derive(Clone, Debug)]
pub struct Later(Weak<()>);

impl Later {
    /// Works like [`Running::begin`].
    pub fn begin(&self) -> impl Send + use<> {
        self.0.upgrade()
    }
}

/// The totals for all client connections since the node started.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The number of commands received from clients, including those that failed.
    pub commands: Count,
    /// Grows whenever a transaction, a deferred command or a multi-step command advances.
    pub steps: Count,
    /// The multi-step commands, including the transactions. They can outlive their connections.
    pub tasks: Running,
    /// The transactions, and the other multi-step commands that write.
    pub writers: Running,
    /// The number of connections rejected because of the connection limit or the TLS requirements.
    pub refused: Count,
    /// The number of bytes received from clients.
    pub received: Count,
    /// The number of bytes sent to clients.
    pub sent: Count,
    /// Whether the node serves no new connections, because it has founded a cluster although another one may exist.
    pub is_shut_out: AtomicBool,
    rate: AtomicU64,
}

impl Traffic {
    /// Returns the most recently measured rate, in commands per second.
    pub fn rate(&self) -> u64 {
        self.rate.load(Ordering::Relaxed)
    }

    /// Samples the command rate once per second. Never returns.
    pub async fn measure(&self) {
        let (mut since, mut before) = (Instant::now(), self.commands.get());
        loop {
            sleep(PERIOD).await;
            let now = Instant::now();
            (since, before) = (now, self.set_rate(before, now - since));
        }
    }

    /// Updates the rate. `before` is the command count at the start of the period. Returns the current count.
    fn set_rate(&self, before: u64, period: Duration) -> u64 {
        let commands = self.commands.get();
        let rate = (commands - before) as f64 / period.as_secs_f64();
        self.rate.store(rate.round() as u64, Ordering::Relaxed);
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_covers_only_the_last_period() {
        let traffic = Traffic::default();
        traffic.commands.add(1000);
        traffic.commands.add(50);
        assert_eq!((traffic.set_rate(1000, PERIOD / 2), traffic.rate()), (1050, 100));
        assert_eq!((traffic.set_rate(1050, PERIOD), traffic.rate()), (1050, 0));
    }
}
