//! [`Answered`]: the operations that a coordinator can evict without failing a request.

use crate::base::id::OpId;
use crate::base::sorted_queue::SortedQueue;
use crate::base::time::Instant;

/// The operations that have replied to their clients and only wait for the remaining replicas.
#[derive(Clone, Debug, Default, Hash)]
pub struct Answered {
    /// The deadline and size of each operation.
    ops: SortedQueue<OpId, (Instant, usize)>,
    bytes: usize,
}

impl Answered {
    /// Adds an operation that holds `bytes` of data, or updates its size.
    pub fn insert(&mut self, op: OpId, deadline: Instant, bytes: usize) {
        self.bytes = self.bytes + bytes - self.ops.get(&op).map_or(0, |&(_, bytes)| bytes);
        self.ops.insert(op, (deadline, bytes));
    }

    pub fn remove(&mut self, op: OpId) {
        self.bytes -= self.ops.remove(&op).map_or(0, |(_, bytes)| bytes);
    }

    /// Returns the oldest operation and its deadline.
    pub fn oldest(&self) -> Option<(OpId, Instant)> {
        self.ops.first_key_value().map(|(&op, &(deadline, _))| (op, deadline))
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
