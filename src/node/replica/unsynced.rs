//! [`Unsynced`]: the keys whose latest write is not yet durable. Only a read of such a key has to wait for a sync.

use alloc::collections::VecDeque;

use crate::base::bytes::Bytes;
use crate::base::invariant::{Broken, holds};
use crate::base::map::Map;
use crate::node::replica::queue::in_log_order;
use crate::storage::Position;

#[derive(Clone, Debug, Default, Hash)]
pub struct Unsynced {
    /// The log position of each key's latest write.
    latest: Map<Bytes, Position>,
    /// The writes in log order.
    writes: VecDeque<(Position, Bytes)>,
}

impl Unsynced {
    pub fn contains(&self, key: &[u8]) -> bool {
        self.latest.contains(key)
    }

    pub fn insert(&mut self, key: Bytes, position: Position) {
        self.latest.insert(key.clone(), position);
        self.writes.push_back((position, key));
    }

    /// Forgets the writes up to `durable`, and returns the position of the last one.
    pub fn note_durable(&mut self, durable: Position) -> Option<Position> {
        let mut last = None;
        while let Some((written, key)) = self.writes.pop_front_if(|entry| entry.0 <= durable) {
            last = Some(written);
            // A key that has since been rewritten must wait for its later position.
            if self.latest.get(&key).is_some_and(|&position| position <= durable) {
                self.latest.remove(&key);
            }
        }
        assert!(self.writes.len() >= self.latest.len(), "every unsynced key should have a log position");
        last
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self, durable: Position, appended: Position) -> Result<(), Broken> {
        holds(self.writes.len() >= self.latest.len(), "every unsynced key has a position to wait for")?;
        in_log_order(&self.writes, durable, appended)
    }
}
