//! The event queue, which imposes a total order on events.
//!
//! Events are ordered by virtual time, with ties broken by scheduling order. There are no ticks: time jumps from event
//! to event.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use std::collections::BinaryHeap;
use std::vec::Vec;

use crate::base::time::Instant;

#[derive(Clone)]
pub struct Queue<E> {
    heap: BinaryHeap<Entry<E>>,
    /// The number of events scheduled so far.
    scheduled: u64,
}

#[derive(Clone, Debug, Hash)]
#[expect(
    clippy::derived_hash_with_manual_eq,
    reason = "only times and sequence numbers are compared; the hash also covers the event"
)]
struct Entry<E> {
    at: Instant,
    sequence: u64,
    event: E,
}

impl<E> Default for Queue<E> {
    fn default() -> Queue<E> {
        Queue { heap: BinaryHeap::new(), scheduled: 0 }
    }
}

impl<E> Queue<E> {
    pub fn schedule(&mut self, at: Instant, event: E) {
        self.heap.push(Entry { at, sequence: self.scheduled, event });
        self.scheduled += 1;
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|entry| entry.at)
    }

    /// Returns the number of events scheduled so far.
    pub fn scheduled(&self) -> u64 {
        self.scheduled
    }

    /// Returns the next event's 0-based position in scheduling order.
    pub fn next_place(&self) -> Option<u64> {
        self.heap.peek().map(|entry| entry.sequence)
    }

    /// Returns the next event and its time, leaving the event in the queue.
    pub fn peek(&self) -> Option<(Instant, &E)> {
        self.heap.peek().map(|entry| (entry.at, &entry.event))
    }

    /// Removes the next event and returns it with its time.
    pub fn pop(&mut self) -> Option<(Instant, E)> {
        self.heap.pop().map(|entry| (entry.at, entry.event))
    }
}

impl<E> Entry<E> {
    fn key(&self) -> (Instant, u64) {
        (self.at, self.sequence)
    }
}

/// The order is reversed because the standard library's heap is a max-heap.
impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Entry<E>) -> Ordering {
        other.key().cmp(&self.key())
    }
}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Entry<E>) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Entry<E>) -> bool {
        self.key() == other.key()
    }
}

impl<E> Eq for Entry<E> {}

impl<E> Queue<E> {
    /// Returns all events in chronological order.
    pub fn in_order(&self) -> impl Iterator<Item = (Instant, &E)> {
        self.sorted().into_iter().map(|entry| (entry.at, &entry.event))
    }

    /// Returns the entries in chronological order. Two heaps with the same entries may store them in different orders.
    fn sorted(&self) -> Vec<&Entry<E>> {
        let mut entries: Vec<&Entry<E>> = self.heap.iter().collect();
        entries.sort_unstable_by_key(|entry| entry.key());
        entries
    }
}

impl<E: Hash> Hash for Queue<E> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.sorted().hash(hasher);
        self.scheduled.hash(hasher);
    }
}

impl<E: fmt::Debug> fmt::Debug for Queue<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("entries", &self.sorted()).field("scheduled", &self.scheduled).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::checksum::state_hash;

    #[test]
    fn events_are_ordered_by_time_and_then_by_scheduling_order() {
        let mut queue = Queue::default();
        for (at, name) in [(5, 'c'), (1, 'a'), (5, 'd'), (1, 'b'), (9, 'e')] {
            queue.schedule(Instant(at), name);
        }
        assert_eq!(queue.next_at(), Some(Instant(1)));
        let order: std::string::String = std::iter::from_fn(|| queue.pop()).map(|(_, name)| name).collect();
        assert_eq!(order, "abcde");
    }

    #[test]
    fn scheduling_an_event_changes_the_hash() {
        let mut one = Queue::default();
        one.schedule(Instant(1), 'a');
        let mut other = one.clone();
        assert_eq!(state_hash(&one), state_hash(&other));
        other.schedule(Instant(2), 'b');
        assert_ne!(state_hash(&one), state_hash(&other));
    }
}
