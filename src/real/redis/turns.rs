//! [`Turns`]: the locks that keep a node's other writes from coming between the steps of a command.
//!
//! A multi-step write such as `APPEND` has its keys to itself. Single-step writes such as `SET` share a key, and reads
//! never wait. Commands sent to other nodes are not affected.
//!
//! Each key has its own lock. The two modes alternate, so a `SET` waits for one `APPEND`, however many are queued.
//! There are no deadlocks, because a command takes all its turns together, in ascending order.

use std::boxed::Box;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::vec::Vec;

use foldhash::fast::RandomState;
use tokio::sync::oneshot::{Receiver, Sender, channel};

use crate::base::checksum::checksum;
use crate::base::few::Few;
use crate::node::request::Request;
use crate::real::redis::keys::Touch;

/// The number of tables over which the locks are spread, so that threads rarely contend.
const SHARDS: u64 = 64;
/// How long a single-step write waits before it proceeds without a turn. In an outage, the holder may take many
/// timeouts, and the write would be applied long after its client has given up.
const SHARED_WAIT: Duration = Duration::from_millis(500);

/// Identifies the lock of a key. It is the key's hash; a collision merely makes a command wait unnecessarily.
pub type Lane = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Shared,
    Exclusive,
}

/// A lock exists only while it has holders.
#[derive(Debug)]
struct Lock {
    holders: usize,
    mode: Mode,
    /// The commands that wait for a turn of each mode.
    shared: Vec<Sender<()>>,
    exclusive: VecDeque<Sender<()>>,
}

impl Lock {
    fn admits(&self, mode: Mode) -> bool {
        self.holders == 0 || (self.mode, mode) == (Mode::Shared, Mode::Shared) && self.exclusive.is_empty()
    }

    fn release(&mut self) {
        self.holders -= 1;
        while self.holders == 0 && !(self.shared.is_empty() && self.exclusive.is_empty()) {
            (self.mode, self.holders) = match self.mode {
                Mode::Exclusive => {
                    (Mode::Shared, self.shared.drain(..).filter_map(|it| it.send(()).ok()).count())
                }
                Mode::Shared => {
                    let is_granted = self.exclusive.pop_front().is_some_and(|it| it.send(()).is_ok());
                    (Mode::Exclusive, usize::from(is_granted))
                }
            };
        }
    }
}

#[derive(Debug, Default)]
struct Shard(Mutex<HashMap<Lane, Lock, RandomState>>);

impl Shard {
    fn locks(&self) -> MutexGuard<'_, HashMap<Lane, Lock, RandomState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Holds a lock, or a place in its queue, until it is dropped.
#[derive(Debug)]
pub struct Turn {
    shard: Arc<Shard>,
    lane: Lane,
    /// The signal that ends the wait, or `None` if the lock is known to be held.
    grant: Option<Receiver<()>>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        // The receiver is dropped while the shard is locked, so that no grant can be missed.
        let mut locks = self.shard.locks();
        let is_held = self.grant.take().is_none_or(|mut grant| grant.try_recv().is_ok());
        if is_held && let Entry::Occupied(mut lock) = locks.entry(self.lane) {
            lock.get_mut().release();
            if lock.get().holders == 0 {
                lock.remove();
            }
        }
    }
}

#[derive(Debug)]
pub struct Turns(Box<[Arc<Shard>]>);

impl Default for Turns {
    fn default() -> Turns {
        Turns((0..SHARDS).map(|_| Arc::default()).collect())
    }
}

impl Turns {
    /// Returns the lanes of the keys that a multi-step command writes.
    pub fn lanes(touches: &[Touch]) -> BTreeSet<Lane> {
        let written = touches.iter().filter(|touch| touch.writes).filter_map(Touch::key);
        written.map(|key| checksum(0, key)).collect()
    }

    /// Returns the lanes that single-step requests must share. On a strong key, a multi-step command notices any write
    /// and starts again, so the turns are needed only to keep a stream of writes from starving it.
    pub fn shared_lanes(requests: &[Request]) -> impl Iterator<Item = Lane> {
        let written = requests.iter().filter(|request| request.command.is_write());
        written.map(|request| checksum(0, &request.key))
    }

    /// Waits for a turn in each of the lanes. The caller must hold no other turns.
    pub async fn take(&self, lanes: BTreeSet<Lane>, mode: Mode) -> Vec<Turn> {
        let mut taken = Vec::with_capacity(lanes.len());
        for lane in lanes {
            let mut turn = self.enter(lane, mode, true).expect("a queue always has room");
            if let Some(grant) = &mut turn.grant {
                grant.await.expect("a lock outlives its queue");
            }
            turn.grant = None;
            taken.push(turn);
        }
        taken
    }

    /// Waits for a shared turn in each of the lanes. Returns no turns if that takes longer than [`SHARED_WAIT`].
    pub async fn share(&self, lanes: BTreeSet<Lane>) -> Vec<Turn> {
        tokio::time::timeout(SHARED_WAIT, self.take(lanes, Mode::Shared)).await.unwrap_or_default()
    }

    /// Takes a shared turn in each of the lanes, unless it would have to wait for one.
    pub fn try_share(&self, lanes: impl Iterator<Item = Lane>) -> Option<Few<Turn, 1>> {
        let mut taken = Few::new();
        for lane in lanes {
            taken.push(self.enter(lane, Mode::Shared, false)?);
        }
        Some(taken)
    }

    /// Takes a lock if it is available. Otherwise, joins its queue if `may_wait`.
    fn enter(&self, lane: Lane, mode: Mode, may_wait: bool) -> Option<Turn> {
        let shard = &self.0[(lane % SHARDS) as usize];
        let mut locks = shard.locks();
        let lock = locks.entry(lane).or_insert_with(|| Lock {
            holders: 0,
            mode,
            shared: Vec::new(),
            exclusive: VecDeque::new(),
        });
        let grant = if lock.admits(mode) {
            lock.holders += 1;
            None
        } else {
            let (sender, receiver) = may_wait.then(channel)?;
            match mode {
                Mode::Shared => lock.shared.push(sender),
                Mode::Exclusive => lock.exclusive.push_back(sender),
            }
            Some(receiver)
        };
        Some(Turn { shard: shard.clone(), lane, grant })
    }
}

#[cfg(test)]
mod tests {
    use super::Mode::{Exclusive, Shared};
    use super::*;

    fn is_granted(turn: &Turn) -> bool {
        turn.grant.as_ref().is_none_or(|grant| !grant.is_empty())
    }

    #[test]
    fn shared_and_exclusive_turns_alternate() {
        let turns = Turns::default();
        let modes = [Shared, Shared, Exclusive, Exclusive, Shared, Shared];
        let mut all: Vec<Turn> = modes.into_iter().filter_map(|mode| turns.enter(1, mode, true)).collect();
        assert!(turns.try_share([2, 1].into_iter()).is_none());
        assert!(turns.try_share([1 + SHARDS].into_iter()).is_some());
        // The second exclusive turn comes last.
        all[3..].rotate_left(1);
        for granted in [2, 1, 1, 2, 1, 1] {
            assert_eq!(all.iter().rposition(is_granted), Some(granted - 1));
            all.remove(0);
        }
        assert!(turns.0.iter().all(|shard| shard.locks().is_empty()));
    }

    #[tokio::test]
    async fn a_single_step_write_does_not_wait_for_ever() {
        let turns = Turns::default();
        let _stuck = turns.enter(1, Exclusive, true);
        assert_eq!([turns.share([1].into()).await.len(), turns.share([2].into()).await.len()], [0, 1]);
    }

    #[test]
    fn a_command_that_stops_waiting_is_skipped() {
        let turns = Turns::default();
        let [first, second, third] = [Exclusive; 3].map(|mode| turns.enter(1, mode, true).expect("a place"));
        drop(second);
        assert!(!is_granted(&third));
        drop(first);
        assert!(is_granted(&third));
    }
}
