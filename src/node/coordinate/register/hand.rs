//! [`Hand`]: a cache of the registers that this node can change in a single round trip.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;

/// Recently chosen states that this node proposed. For each cached register, a majority of the replicas have promised
/// this node the next ballot. Unless another node proposes a change in the meantime, this node's next change can build
/// on the cached state without requesting promises.
#[derive(Clone, Debug, Default, Hash)]
pub struct Hand(Recent<Bytes, Arc<Siblings>>);

impl Hand {
    /// Removes and returns a register's state, along with the ballot for the next change.
    pub fn take(&mut self, key: &Bytes) -> Option<(RegisterBallot, Arc<Siblings>)> {
        let state = self.0.remove(key)?;
        Some((state.ballot()?.next(), state))
    }

    /// Inserts a register's state. The cache holds at most `max` states.
    pub fn put(&mut self, key: &Bytes, state: Arc<Siblings>, max: usize) {
        self.0.insert(key.clone(), state, max / 2);
    }

    /// Discards all states after a layout change, because the promises were made for the old layout.
    pub fn clear(&mut self) {
        *self = Hand::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::ballot::Accepted;

    #[test]
    fn the_oldest_states_are_evicted_first() {
        let ballot = RegisterBallot { round: 5, ..RegisterBallot::default() };
        let mut state = Siblings::default();
        state.accept(Accepted::new(ballot, None));
        let (mut hand, state) = (Hand::default(), Arc::new(state));
        let keys = ["a", "b", "c"].map(Bytes::from);
        keys.iter().for_each(|key| hand.put(key, state.clone(), 2));
        assert_eq!(hand.take(&keys[0]), None);
        assert_eq!(hand.take(&keys[1]).map(|held| held.0), Some(ballot.next()));
        assert_eq!(hand.take(&keys[1]), None, "each promise must be used only once");
        hand.clear();
        hand.put(&keys[2], state, 0);
        assert_eq!(hand.take(&keys[2]), None);
    }
}
