//! Replies waiting for the disk. A reply that depends on bytes in the log stays in this queue until those bytes are
//! durable.
//!
//! Every acknowledgement of durable data passes through this queue.

use alloc::collections::VecDeque;

use crate::base::id::{NodeId, OpId};
use crate::base::invariant::{Broken, holds};
use crate::base::sorted::SortedMap;
use crate::node::message::Message;
use crate::storage::Position;

/// A reply and its recipient, which is a peer or this node itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    pub to: NodeId,
    pub reply: Message,
}

/// Replies, ordered by the log position they are waiting for.
#[derive(Clone, Debug, Default, Hash)]
pub struct DurableQueue {
    waiting: VecDeque<(Position, Pending)>,
    shares: SortedMap<NodeId, Share>,
}

/// The queued replies for one recipient.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Share {
    count: u32,
    /// The lowest and the highest operation that have been queued for acknowledgement. While a disk hangs, they save a
    /// search for each new write. The numbers of a restarted peer may lie on either side.
    bounds: Option<(OpId, OpId)>,
}

/// Returns the write or hint that `reply` acknowledges.
fn acknowledged(reply: &Message) -> Option<OpId> {
    match *reply {
        Message::Stored { op, .. } | Message::Hinted { op, .. } => Some(op),
        _ => None,
    }
}

impl DurableQueue {
    /// Queues `reply` until the log is durable up to `position`.
    pub fn push(&mut self, position: Position, to: NodeId, reply: Message) {
        assert!(self.waiting.back().is_none_or(|last| last.0 <= position), "positions should not decrease");
        let share = self.shares.entry(to).or_default();
        share.count += 1;
        if let Some(op) = acknowledged(&reply).map(OpId::original) {
            share.bounds = Some(share.bounds.map_or((op, op), |(low, high)| (low.min(op), high.max(op))));
        }
        self.waiting.push_back((position, Pending { to, reply }));
    }

    /// Removes and returns the first reply in the queue if the bytes it depends on are durable.
    pub fn pop(&mut self, durable: Position) -> Option<Pending> {
        let (_, pending) = self.waiting.pop_front_if(|waiting| waiting.0 <= durable)?;
        let share = self.shares.get_mut(&pending.to).expect("every reply in the queue is counted");
        share.count -= 1;
        if share.count == 0 {
            self.shares.remove(&pending.to);
        }
        Some(pending)
    }

    /// Returns the number of queued replies for `node`. Each node has its own limit, so a peer that floods this node
    /// with requests cannot crowd out the others.
    pub fn share(&self, node: NodeId) -> u32 {
        self.shares.get(&node).map_or(0, |share| share.count)
    }

    /// Returns whether the queue holds the acknowledgement of `node`'s write or hint `op`.
    pub fn will_acknowledge(&self, node: NodeId, op: OpId) -> bool {
        let bounds = self.shares.get(&node).and_then(|share| share.bounds);
        bounds.is_some_and(|(low, high)| (low..=high).contains(&op.original()))
            && self.waiting.iter().any(|(_, it)| it.to == node && acknowledged(&it.reply) == Some(op))
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn clear(&mut self) {
        *self = DurableQueue::default();
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self, durable: Position, appended: Position) -> Result<(), Broken> {
        let counted: u64 = self.shares.values().map(|share| u64::from(share.count)).sum();
        holds(counted == self.waiting.len() as u64, "every queued reply is counted for its recipient")?;
        in_log_order(&self.waiting, durable, appended)
    }
}

/// Checks that entries are in log order and wait only for positions that are written but not yet durable. An entry for
/// a durable position should have left the queue, and an entry for an unwritten position would wait forever.
pub fn in_log_order<T>(
    queue: &VecDeque<(Position, T)>,
    durable: Position,
    appended: Position,
) -> Result<(), Broken> {
    let (Some((first, _)), Some((last, _))) = (queue.front(), queue.back()) else { return Ok(()) };
    holds(first <= last, "queued entries are in log order")?;
    holds(*first > durable, "an entry leaves the queue once its position is durable")?;
    holds(*last <= appended, "no entry waits for a position that was never written")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::OpId;

    fn reply(op: u64) -> Message {
        Message::Hinted { op: OpId(op), durable: true, beside: None }
    }

    #[test]
    fn a_reply_waits_until_its_bytes_are_durable() {
        let mut queue = DurableQueue::default();
        queue.push(Position(5), NodeId(1), reply(1));
        queue.push(Position(5), NodeId(2), reply(2));
        queue.push(Position(9), NodeId(1), reply(3));
        assert_eq!(queue.pop(Position(4)), None);
        assert_eq!(queue.pop(Position(5)), Some(Pending { to: NodeId(1), reply: reply(1) }));
        assert_eq!(queue.pop(Position(5)), Some(Pending { to: NodeId(2), reply: reply(2) }));
        assert_eq!(queue.pop(Position(8)), None);
        assert_eq!((queue.len(), queue.invariants(Position(5), Position(9))), (1, Ok(())));
    }

    #[test]
    fn queued_replies_are_counted_per_recipient() {
        let mut queue = DurableQueue::default();
        (0..3).for_each(|op| queue.push(Position(1), NodeId(1), reply(op)));
        queue.push(Position(1), NodeId(2), reply(3));
        assert_eq!([1, 2, 3].map(|node| queue.share(NodeId(node))), [3, 1, 0]);
        while queue.pop(Position(1)).is_some() {}
        assert_eq!((queue.share(NodeId(1)), queue.is_empty()), (0, true));
    }

    #[test]
    fn a_miscounted_queue_is_detected() {
        let mut queue = DurableQueue::default();
        queue.push(Position(2), NodeId(1), reply(1));
        queue.shares.clear();
        assert!(queue.invariants(Position(1), Position(2)).is_err());
    }

    #[test]
    fn an_out_of_order_or_out_of_bounds_queue_is_detected() {
        let broken = |positions: &[u64]| {
            let queue = positions.iter().map(|&position| (Position(position), ())).collect();
            in_log_order(&queue, Position(3), Position(7)).err()
        };
        assert_eq!(broken(&[]), None);
        assert_eq!(broken(&[4, 4, 7]), None);
        assert!(broken(&[3, 5]).is_some_and(|broken| broken.0.contains("is durable")));
        assert!(broken(&[4, 8]).is_some_and(|broken| broken.0.contains("never written")));
        assert!(broken(&[6, 5]).is_some_and(|broken| broken.0.contains("order")));
    }
}
