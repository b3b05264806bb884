//! [`Arrivals`]: the forwarded writes that this node has received, with their outcomes. This record prevents the node
//! from coordinating the same write twice.
//!
//! A sender resends a forwarded write if no reply arrives. The network may also duplicate any frame and delay the copy
//! arbitrarily. If this node receives a duplicate and knows the outcome, it resends the reply. However, the node
//! remembers only a limited number of writes, so it cannot always tell a duplicate from a delayed new write. When in
//! doubt, the node ignores the write, because coordinating it twice could undo later writes. The outcome of an ignored
//! write remains unknown. (IPsec rejects replayed packets in the same way: RFC 4303, section 3.4.3.)

use crate::base::id::{Generation, NodeId, OpId};
use crate::base::recent::keep_last;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::request::{Outcome, Rejection};
use crate::node::wire::Sender;

/// The maximum size, in bytes, of a value remembered as part of an outcome.
const VALUE_REMEMBERED_MAX: usize = 1 << 10;
/// The number of generations to remember per peer. The running generation is not always the highest: a peer that has
/// lost its disk resumes from the generation that gossip reports, and gossip may have missed a short-lived incarnation.
const GENERATIONS_MAX: usize = 3;
/// The number of writes per peer that are remembered regardless of their age.
const RECENT: usize = 1 << 10;

/// The writes most recently forwarded by each peer.
#[derive(Clone, Debug, Default, Hash)]
pub struct Arrivals {
    peers: SortedMap<NodeId, SortedMap<Generation, Received>>,
    /// The generation that this process had before it last raised its generation. The record covers that generation
    /// too, and peers keep addressing it until they learn of the new one.
    pub previous: Option<Generation>,
    next_trim: Instant,
}

/// The writes forwarded by one generation of a peer. Peers number their operations in ascending order.
#[derive(Clone, Debug, Default, Hash)]
struct Received {
    /// The highest-numbered writes and their outcomes. An outcome is `None` until it is known.
    latest: SortedMap<OpId, Option<Outcome>>,
    /// The highest operation number evicted from `latest`.
    forgotten: Option<OpId>,
    /// The highest operation number at the last [trim](Arrivals::trim).
    trimmed_at: Option<OpId>,
}

/// What this node knows about a forwarded write that has just arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    New,
    /// The write is being coordinated or may already have been coordinated.
    Known,
    Answered(Outcome),
}

impl Arrivals {
    /// Records a forwarded write and returns what was already known about it. Retains up to `max` writes per sender.
    pub fn insert(&mut self, Sender { node, generation, .. }: Sender, op: OpId, max: usize) -> Arrival {
        let generations = self.peers.entry(node).or_default();
        generations.entry(generation).or_default();
        // An evicted generation is lower than all that remain, so it is evicted again whenever it reappears.
        keep_last(generations, GENERATIONS_MAX);
        let Some(received) = generations.get_mut(&generation) else { return Arrival::Known };
        if Some(op) <= received.forgotten {
            return Arrival::Known;
        }
        match received.latest.get(&op) {
            Some(Some(outcome)) => return Arrival::Answered(outcome.clone()),
            Some(None) => return Arrival::Known,
            None => drop(received.latest.insert(op, None)),
        }
        received.forgotten = keep_last(&mut received.latest, max).or(received.forgotten);
        // The write counts as new even if it was immediately evicted from `latest`.
        Arrival::New
    }

    /// Evicts the writes of every peer for which `is_gone` returns true. Their duplicates are still ignored.
    pub fn evict(&mut self, is_gone: impl Fn(NodeId) -> bool) {
        let gone = self.peers.iter_mut().filter(|(node, _)| is_gone(**node));
        for received in gone.flat_map(|(_, generations)| generations.values_mut()) {
            received.forgotten = keep_last(&mut received.latest, 0).or(received.forgotten);
        }
    }

    /// Makes room for the generations of a peer that the cluster has forgotten. If it returns with an empty disk, its
    /// generations start over, and would be evicted as they arrive. The highest one stays, as it may still be running.
    pub fn forget(&mut self, node: NodeId) {
        if let Some(generations) = self.peers.get_mut(&node) {
            keep_last(generations, 1);
        }
        self.evict(|peer| peer == node);
    }

    /// Evicts the writes that predate the previous trim, so that only a busy peer occupies much memory. Trims are a
    /// request `timeout` apart, because the driver may hold a write back that long while later ones overtake it.
    pub fn trim(&mut self, now: Instant, timeout: Duration) {
        if now < self.next_trim {
            return;
        }
        self.next_trim = now + timeout;
        for received in self.peers.values_mut().flat_map(SortedMap::values_mut) {
            let since =
                core::mem::replace(&mut received.trimmed_at, received.latest.keys().next_back().copied());
            let new = received.latest.keys().rev().take_while(|&&op| Some(op) > since).count();
            received.forgotten = keep_last(&mut received.latest, new.max(RECENT)).or(received.forgotten);
        }
    }

    /// Returns whether the outcome of any forwarded write is still unknown.
    pub fn has_open(&self) -> bool {
        self.peers
            .values()
            .flat_map(SortedMap::values)
            .any(|received| received.latest.values().any(Option::is_none))
    }

    /// Records the outcome of a forwarded write.
    pub fn answered(&mut self, node: NodeId, op: OpId, outcome: &Outcome) {
        let mut generations = self.peers.get_mut(&node).into_iter().flat_map(SortedMap::values_mut).rev();
        if let Some(slot) = generations.find_map(|received| received.latest.get_mut(&op)) {
            *slot = Some(match outcome {
                Outcome::Swapped { old, .. } if old.len() > VALUE_REMEMBERED_MAX => {
                    outcome.without_old_value()
                }
                // The swap's condition was not met, so nothing was applied.
                Outcome::Found { values, .. }
                    if values.iter().any(|one| one.value.len() > VALUE_REMEMBERED_MAX) =>
                {
                    Outcome::Rejected(Rejection::Overloaded)
                }
                _ => outcome.clone(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::request::Rejection;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    fn sender(node: u64, generation: u32) -> Sender {
        let generation = Generation::nth(generation);
        Sender {
            node: NodeId(node),
            generation,
            layout: Default::default(),
            version: crate::node::wire::VERSION,
        }
    }

    #[test]
    fn each_generation_of_a_peer_has_its_own_record() {
        let mut arrivals = Arrivals::default();
        let mut is_new = |sender, op| arrivals.insert(sender, OpId(op), 1) == Arrival::New;
        assert!(is_new(sender(1, 1), 9) && is_new(sender(1, 1), 10));
        assert!(is_new(sender(2, 1), 9), "each peer should have its own operation numbers");
        assert!(is_new(sender(1, 2), 3));
        assert!(!is_new(sender(1, 1), 10));
        assert!(is_new(sender(1, 1), 11), "a write from a lower generation should still be accepted");
        assert!(is_new(sender(1, 3), 3) && is_new(sender(1, 4), 3));
        assert!(!is_new(sender(1, 1), 11) && !is_new(sender(1, 1), 12), "generation 1 should be forgotten");
    }

    #[test]
    fn a_duplicate_forwarded_write_receives_the_recorded_outcome() {
        let mut arrivals = Arrivals::default();
        let outcome = Outcome::Rejected(Rejection::Stopping);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::New);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::Known, "no outcome should be known");
        arrivals.answered(NodeId(1), OpId(9), &outcome);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::Answered(outcome));
    }

    #[test]
    fn a_peer_that_is_gone_loses_its_outcomes_but_cannot_repeat_a_write() {
        let (mut arrivals, outcome) = (Arrivals::default(), Outcome::Rejected(Rejection::Stopping));
        for node in [1, 2] {
            arrivals.insert(sender(node, 1), OpId(9), 4);
            arrivals.answered(NodeId(node), OpId(9), &outcome);
        }
        arrivals.evict(|node| node == NodeId(1));
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 4), Arrival::Known);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(10), 4), Arrival::New);
        assert_eq!(arrivals.insert(sender(2, 1), OpId(9), 4), Arrival::Answered(outcome));
    }

    #[test]
    fn a_write_that_was_lost_in_a_burst_is_accepted_for_a_request_timeout() {
        let (mut arrivals, max) = (Arrivals::default(), 4 * RECENT);
        (4..max as u64).for_each(|op| drop(arrivals.insert(sender(1, 1), OpId(op), max)));
        for (op, expected) in [(1, Arrival::New), (2, Arrival::New), (3, Arrival::Known)] {
            arrivals.trim(Instant::ZERO + Duration::from_secs(op), Duration::from_secs(2));
            assert_eq!(arrivals.insert(sender(1, 1), OpId(op), max), expected);
        }
    }

    proptest! {
        #[test]
        fn a_forwarded_write_is_accepted_at_most_once_and_rejected_only_if_late(
            ops in proptest::collection::vec(0u64..20, 0..60), max in 1usize..5,
        ) {
            let mut arrivals = Arrivals::default();
            let mut taken = Vec::new();
            for op in ops {
                let is_new = arrivals.insert(sender(1, 1), OpId(op), max) == Arrival::New;
                prop_assert!(!is_new || !taken.contains(&op), "{} was accepted twice", op);
                let later = taken.iter().filter(|&&other| other > op).count();
                prop_assert!(is_new || taken.contains(&op) || later >= max, "{} is new but was rejected", op);
                taken.extend(is_new.then_some(op));
            }
        }
    }
}
