//! [`Turns`]: the locks that serialise a node's multi-step writes to the same key. If two clients on the same node send
//! `GETDEL` for the same key, only one gets the value. If the clients use different nodes, both might get it.

use std::boxed::Box;
use std::collections::BTreeSet;
use std::vec::Vec;

use tokio::sync::{Mutex, MutexGuard};

use crate::base::checksum::checksum;
use crate::real::redis::keys::Touch;

/// The number of locks. Keys whose hashes are equal modulo this number share a lock, so a command may occasionally wait
/// unnecessarily.
const LANES: u64 = 1024;

#[derive(Debug)]
pub struct Turns(Box<[Mutex<()>]>);

impl Default for Turns {
    fn default() -> Turns {
        Turns((0..LANES).map(|_| Mutex::new(())).collect())
    }
}

impl Turns {
    /// Returns the lanes of the keys that a command writes. A lane is the index of a lock. Lanes are always locked in
    /// ascending order to prevent deadlocks.
    pub fn lanes(touches: &[Touch]) -> BTreeSet<usize> {
        let written = touches.iter().filter(|touch| touch.writes).filter_map(Touch::key);
        written.map(|key| (checksum(0, key) % LANES) as usize).collect()
    }

    /// Waits until the given lanes are free and locks them.
    pub async fn take(&self, lanes: BTreeSet<usize>) -> Vec<MutexGuard<'_, ()>> {
        let mut taken = Vec::with_capacity(lanes.len());
        for lane in lanes {
            taken.push(self.0[lane].lock().await);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;

    #[tokio::test]
    async fn only_commands_that_write_the_same_key_take_turns() {
        let turns = Turns::default();
        let lanes = |key: &str, writes: bool| {
            let key = Bytes::from(key);
            Turns::lanes(&[if writes { Touch::write(&key) } else { Touch::read(&key) }])
        };
        let taken = turns.take(lanes("a", true)).await;
        turns.take(lanes("a", false)).await;
        turns.take(lanes("b", true)).await;
        let second = turns.take(lanes("a", true));
        tokio::pin!(second);
        assert!(
            core::future::poll_fn(|ctx| core::task::Poll::Ready(second.as_mut().poll(ctx).is_pending()))
                .await
        );
        drop(taken);
        assert_eq!(second.await.len(), 1);
    }
}
