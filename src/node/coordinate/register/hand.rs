//! [`Hand`]: a cache of the registers that this node can change in a single round trip.

use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;
use crate::node::limits::Limits;

/// Recently chosen states that this node proposed. For each cached register, a majority of the replicas have promised
/// this node the next ballot. Unless another node proposes a change in the meantime, this node's next change can build
/// on the cached state without requesting promises.
#[derive(Clone, Debug, Default, Hash)]
pub struct Hand {
    states: Recent<Bytes, Arc<Siblings>>,
    /// An upper bound on the size of the young generation, in bytes.
    young_bytes: usize,
}

impl Hand {
    /// Removes and returns a register's state, along with the ballot for the next change.
    pub fn take(&mut self, key: &Bytes) -> Option<(RegisterBallot, Arc<Siblings>)> {
        let state = self.states.remove(key)?;
        Some((state.ballot()?.next(), state))
    }

    /// Inserts a register's state, unless it is too large. Each of the two generations gets half of the limits.
    pub fn put(&mut self, key: &Bytes, state: Arc<Siblings>, limits: &Limits) {
        let (bytes, bytes_max) = (key.len() + state.value_bytes(), limits.register_bytes / 2);
        if bytes > bytes_max {
            self.states.remove(key);
            return;
        }
        self.young_bytes += bytes;
        if self.young_bytes > bytes_max {
            self.states.age();
            self.young_bytes = bytes;
        }
        self.states.insert(key.clone(), state, limits.registers_in_hand / 2);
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
    use crate::node::testing::written;

    #[test]
    fn the_states_are_limited_by_size() {
        let (mut hand, limits) = (Hand::default(), Limits { register_bytes: 20, ..Limits::default() });
        let keys = ["a", "b", "c", "too long"].map(Bytes::from);
        keys.iter().for_each(|key| hand.put(key, Arc::new(Siblings::clone(&written("value"))), &limits));
        assert_eq!(keys.map(|key| hand.states.get(&key).is_some()), [false, true, true, false]);
    }

    #[test]
    fn the_oldest_states_are_evicted_first() {
        let ballot = RegisterBallot { round: 5, ..RegisterBallot::default() };
        let mut state = Siblings::default();
        state.accept(Accepted::new(ballot, None));
        let (mut hand, state) = (Hand::default(), Arc::new(state));
        let limits = |registers_in_hand| Limits { registers_in_hand, ..Limits::default() };
        let keys = ["a", "b", "c"].map(Bytes::from);
        keys.iter().for_each(|key| hand.put(key, state.clone(), &limits(2)));
        assert_eq!(hand.take(&keys[0]), None);
        assert_eq!(hand.take(&keys[1]).map(|held| held.0), Some(ballot.next()));
        assert_eq!(hand.take(&keys[1]), None, "each promise must be used only once");
        hand.clear();
        hand.put(&keys[2], state, &limits(0));
        assert_eq!(hand.take(&keys[2]), None);
    }
}
