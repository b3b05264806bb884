//! The event queue, which imposes a total order on events.
//!
//! Events are ordered by virtual time, with ties broken by scheduling order. There are no ticks: time jumps from event
//! to event.

use core::cmp::Reverse;
use core::fmt;
use core::hash::{Hash, Hasher};
use std::collections::BinaryHeap;
use std::vec::Vec;

use crate::base::time::Instant;

/// The number of bits that identify a cell. The remaining 40 bits of a word count the events of a run.
const CELL_BITS: u32 = 24;

/// The heap holds only tickets, because it moves and compares several of its entries for each event.
#[derive(Clone)]
pub struct Queue<E> {
    heap: BinaryHeap<Reverse<Ticket>>,
    cells: Vec<Option<E>>,
    vacant: Vec<usize>,
    /// The number of events scheduled so far.
    scheduled: u64,
}

/// An event's time, its position in scheduling order and its cell, from the highest bits to the lowest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket(u128);

impl Ticket {
    fn new(at: Instant, place: u64, cell: usize) -> Ticket {
        assert!(cell >> CELL_BITS == 0 && place >> (u64::BITS - CELL_BITS) == 0, "too many events");
        Ticket(u128::from(at.0) << u64::BITS | u128::from(place << CELL_BITS | cell as u64))
    }

    fn at(self) -> Instant {
        Instant((self.0 >> u64::BITS) as u64)
    }

    fn place(self) -> u64 {
        self.0 as u64 >> CELL_BITS
    }

    fn cell(self) -> usize {
        self.0 as usize % (1 << CELL_BITS)
    }
}

impl<E> Default for Queue<E> {
    fn default() -> Queue<E> {
        Queue { heap: BinaryHeap::new(), cells: Vec::new(), vacant: Vec::new(), scheduled: 0 }
    }
}

impl<E> Queue<E> {
    #[inline]
    pub fn schedule(&mut self, at: Instant, event: E) {
        let cell = self.vacant.pop().unwrap_or_else(|| {
            self.cells.push(None);
            self.cells.len() - 1
        });
        self.cells[cell] = Some(event);
        self.heap.push(Reverse(Ticket::new(at, self.scheduled, cell)));
        self.scheduled += 1;
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|ticket| ticket.0.at())
    }

    /// Returns the number of events scheduled so far.
    pub fn scheduled(&self) -> u64 {
        self.scheduled
    }

    /// Returns the next event's 0-based position in scheduling order.
    pub fn next_place(&self) -> Option<u64> {
        self.heap.peek().map(|ticket| ticket.0.place())
    }

    /// Returns the next event and its time, leaving the event in the queue.
    pub fn peek(&self) -> Option<(Instant, &E)> {
        self.heap.peek().map(|ticket| (ticket.0.at(), self.event(ticket.0)))
    }

    /// Removes the next event and returns it with its time.
    #[inline]
    pub fn pop(&mut self) -> Option<(Instant, E)> {
        let Reverse(ticket) = self.heap.pop()?;
        self.vacant.push(ticket.cell());
        Some((ticket.at(), self.cells[ticket.cell()].take().expect("every ticket has an event")))
    }

    /// Returns all events in chronological order.
    pub fn in_order(&self) -> impl Iterator<Item = (Instant, &E)> {
        self.sorted().into_iter().map(|(at, _, event)| (at, event))
    }

    fn event(&self, ticket: Ticket) -> &E {
        self.cells[ticket.cell()].as_ref().expect("every ticket has an event")
    }

    /// Returns each event with its time and its position in scheduling order. Two queues with the same events may store
    /// them in different orders.
    fn sorted(&self) -> Vec<(Instant, u64, &E)> {
        let mut tickets: Vec<Ticket> = self.heap.iter().map(|ticket| ticket.0).collect();
        tickets.sort_unstable();
        tickets.into_iter().map(|ticket| (ticket.at(), ticket.place(), self.event(ticket))).collect()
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
