//! [`Budget`]: the limit on the memory that a process holds for all its clients together.
//!
//! Each connection has an [`Account`], and whatever holds memory for the connection keeps a [`Charge`] on it. When the
//! total exceeds the limit, the largest accounts are *evicted*: their connections close. Nothing ever waits for memory,
//! so clients cannot deadlock, and a client that hoards memory cannot make smaller ones fail.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tracing::warn;

use crate::real::redis::process;

/// An account with at most this many bytes is neither counted nor evicted, so ordinary requests take no shared lock.
pub const SMALL: usize = 256 << 10;
/// A limit that has room for the largest reply.
const AMPLE: usize = 256 << 20;
/// The number of [windows](Budget::window) in a small budget, which is the default limit on connections.
const WINDOWS: usize = 1024;
const WINDOW_MIN: usize = 64 << 10;
/// The last reply on an evicted connection. Its code is not `OVERLOADED`, which promises that nothing was applied.
pub const EVICTED: &str = "UNKNOWN clients use too much of this node's memory, so it is closing this connection; \
                           unanswered commands may have been applied. Use smaller commands, pipelines and \
                           transactions, or raise limits.clients_bytes_max";

#[derive(Debug)]
pub struct Budget {
    max: usize,
    ledger: Mutex<Ledger>,
    /// The size of the small accounts whose commands have outlived their connections.
    orphaned: AtomicUsize,
}

#[derive(Debug, Default)]
struct Ledger {
    /// The accounts that are not small and their sizes, by connection ID.
    large: BTreeMap<u64, (Arc<Account>, usize)>,
    /// The total size of these accounts, including evicted ones that have not released their memory yet.
    bytes: usize,
    evictions: u64,
}

impl Budget {
    /// Returns an eighth of the available memory, or up to a quarter if that is needed to reach [`AMPLE`]. A fixed
    /// default would close healthy connections on a large machine, and would not protect a small one.
    pub fn default_max() -> usize {
        process::allowed_bytes().map_or(AMPLE, Budget::max_for)
    }

    fn max_for(memory: u64) -> usize {
        (memory / 8).clamp(AMPLE as u64, u32::MAX.into()).min(memory / 4) as usize
    }

    pub fn new(max: usize) -> Arc<Budget> {
        Arc::new(Budget { max, ledger: Mutex::default(), orphaned: AtomicUsize::new(0) })
    }

    /// Returns the amount of input that a connection may have in flight, and may read ahead while it waits for the
    /// node. With a small budget, pipelines must wait in their sockets, or a few dozen of them would exhaust it.
    pub fn window(&self) -> usize {
        if self.max < AMPLE { (self.max / WINDOWS).max(WINDOW_MIN) } else { usize::MAX }
    }

    /// Opens the account of connection `number`.
    pub fn open(self: &Arc<Budget>, number: u64) -> Arc<Account> {
        let (bytes, orphaned, is_evicted, eviction) = Default::default();
        Arc::new(Account { budget: self.clone(), number, bytes, orphaned, is_evicted, eviction })
    }

    /// Returns whether closed connections have left so much work that no transaction may begin. A transaction cannot
    /// be cancelled, and the limit on connections bounds the small accounts only while they are open.
    pub fn has_many_orphans(&self) -> bool {
        self.orphaned.load(Ordering::Relaxed) > self.max / 4
    }

    /// Returns the number of bytes that count towards the limit.
    pub fn bytes(&self) -> usize {
        self.lock().bytes
    }

    pub fn evictions(&self) -> u64 {
        self.lock().evictions
    }

    /// Records the current size of an account and enforces the limit.
    fn record(&self, account: &Arc<Account>) {
        let mut ledger = self.lock();
        let before = ledger.large.remove(&account.number).map_or(0, |(_, bytes)| bytes);
        ledger.bytes -= before;
        let bytes = account.bytes.load(Ordering::Relaxed);
        if bytes <= SMALL {
            return;
        }
        ledger.large.insert(account.number, (account.clone(), bytes));
        ledger.bytes += bytes;
        if bytes <= before || ledger.bytes <= self.max {
            return;
        }
        while let Some(largest) = ledger.largest_if_over(self.max) {
            ledger.evict(&largest);
        }
        // An evicted client's transaction still runs to its end. Clients that reconnect must not pile up such work.
        if ledger.bytes / 2 > self.max && !account.is_evicted() {
            ledger.evict(account);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ledger {
    /// Returns the largest account if the total exceeds `max`. Ignores evicted accounts, which are about to shrink.
    fn largest_if_over(&self, max: usize) -> Option<Arc<Account>> {
        let open = || self.large.values().filter(|(account, _)| !account.is_evicted());
        let (largest, _) = open().max_by_key(|(_, bytes)| *bytes)?;
        (open().map(|(_, bytes)| bytes).sum::<usize>() > max).then(|| largest.clone())
    }

    fn evict(&mut self, account: &Account) {
        account.is_evicted.store(true, Ordering::Relaxed);
        account.eviction.notify_one();
        self.evictions += 1;
        // A client that keeps retrying must not flood the log.
        if self.evictions.is_power_of_two() {
            warn!(
                "closed a connection that held {} bytes ({} closed so far): clients must use smaller commands and \
                 pipelines, or limits.clients_bytes_max must be raised",
                account.bytes.load(Ordering::Relaxed),
                self.evictions
            );
        }
    }
}

/// The memory held for one connection, including that of commands that outlive it.
pub struct Account {
    budget: Arc<Budget>,
    number: u64,
    bytes: AtomicUsize,
    /// This account's share of [`Budget::orphaned`].
    orphaned: AtomicUsize,
    is_evicted: AtomicBool,
    eviction: Notify,
}

impl Account {
    /// Returns a new, empty charge.
    pub fn charge(self: &Arc<Account>) -> Charge {
        Charge { account: self.clone(), bytes: AtomicUsize::new(0) }
    }

    /// Records that the connection has closed.
    pub fn close(&self) {
        let bytes = self.bytes.load(Ordering::Relaxed).min(SMALL);
        self.orphaned.fetch_add(bytes, Ordering::Relaxed);
        self.budget.orphaned.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn is_evicted(&self) -> bool {
        self.is_evicted.load(Ordering::Relaxed)
    }

    /// Completes once the account is evicted. Only the connection may wait for this.
    pub async fn eviction(&self) {
        self.eviction.notified().await;
    }

    /// Returns whether all clients together use more than half of the budget.
    pub fn is_budget_tight(&self) -> bool {
        self.budget.bytes() > self.budget.max / 2
    }

    fn replace(self: &Arc<Account>, old: usize, new: usize) {
        let change = new.wrapping_sub(old);
        let before = self.bytes.fetch_add(change, Ordering::Relaxed);
        if before.max(before.wrapping_add(change)) > SMALL {
            self.budget.record(self);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.orphaned.fetch_sub(*self.orphaned.get_mut(), Ordering::Relaxed);
    }
}

/// Omits the budget, which refers back to the account.
impl core::fmt::Debug for Account {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Account({})", self.number)
    }
}

/// A number of bytes that count towards an account until the charge is dropped.
#[derive(Debug)]
pub struct Charge {
    pub account: Arc<Account>,
    bytes: AtomicUsize,
}

impl Charge {
    pub fn set(&self, bytes: usize) {
        if self.bytes.load(Ordering::Relaxed) != bytes {
            self.account.replace(self.bytes.swap(bytes, Ordering::Relaxed), bytes);
        }
    }

    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.account.replace(0, bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Charges new accounts in order, in units of [`SMALL`] and with a limit of 10. Returns which ones are evicted.
    fn evicted<const N: usize>(sizes: [usize; N]) -> [bool; N] {
        let budget = Budget::new(10 * SMALL);
        let charges: [Charge; N] = core::array::from_fn(|number| budget.open(number as u64).charge());
        charges.iter().zip(sizes).for_each(|(charge, size)| charge.add(size * SMALL));
        let evicted = charges.map(|charge| charge.account.is_evicted());
        assert_eq!((budget.bytes(), Arc::strong_count(&budget)), (0, 1), "everything must be released");
        evicted
    }

    #[test]
    fn the_default_leaves_most_of_a_small_container_to_the_store() {
        let mebibytes = [256, 512, 1024, 2048, 8192].map(|size| Budget::max_for(size << 20) >> 20);
        assert_eq!(mebibytes, [64, 128, 256, 256, 1024]);
    }

    #[test]
    fn only_the_largest_account_is_evicted() {
        assert_eq!(evicted([3, 7]), [false, false]);
        assert_eq!(evicted([3, 7, 2, 4]), [false, true, false, false]);
        assert_eq!(evicted([3, 99]), [false, true]);
    }

    #[test]
    fn small_accounts_are_never_evicted() {
        assert_eq!(evicted([1; 30]), [false; 30]);
        assert_eq!(evicted([99, 1]), [true, false]);
    }

    #[test]
    fn memory_that_outlives_evictions_does_not_pile_up() {
        assert_eq!(evicted([9, 8, 7]), [true, true, true]);
    }
}
