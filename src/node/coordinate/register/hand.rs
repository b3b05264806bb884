//! [`Hand`]: a cache of the registers that this node can change in a single round trip.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;

/// The most recent states that this node proposed and got chosen. For each of these registers, a majority of the
/// replicas have promised this node the next ballot. Unless another node proposes a change in the meantime, this node's
/// next change can build on the state without requesting promises.
#[derive(Clone, Debug, Default, Hash)]
pub struct Hand {
    /// The state of each register, and its position in `order`.
    states: BTreeMap<Bytes, (u64, Arc<Siblings>)>,
    /// The keys of `states`, oldest first.
    order: BTreeMap<u64, Bytes>,
    /// The next position in `order`.
    next: u64,
}

impl Hand {
    /// Removes and returns a register's state, along with the ballot for the next change.
    pub fn take(&mut self, key: &Bytes) -> Option<(RegisterBallot, Arc<Siblings>)> {
        let (place, state) = self.states.remove(key)?;
        self.order.remove(&place);
        Some((state.ballot()?.next(), state))
    }

    /// Inserts a register's state, evicting the oldest entry if there are more than `max` entries.
    pub fn put(&mut self, key: &Bytes, state: Arc<Siblings>, max: usize) {
        let place = self.next;
        self.next += 1;
        if let Some((earlier, _)) = self.states.insert(key.clone(), (place, state)) {
            self.order.remove(&earlier);
        }
        self.order.insert(place, key.clone());
        while self.order.len() > max {
            let (_, oldest) = self.order.pop_first().expect("`order` is not empty");
            self.states.remove(&oldest);
        }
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
        assert_eq!(hand.take(&keys[1]), None, "each promise is used only once");
        hand.put(&keys[2], state, 0);
        assert_eq!(hand.take(&keys[2]), None);
    }
}
