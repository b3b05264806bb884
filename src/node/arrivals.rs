//! [`Arrivals`]: the forwarded writes (*forwards*) that this node has received, with their outcomes. This record
//! prevents the node from coordinating the same write twice.
//!
//! A sender resends a forward if no reply arrives. The network may also deliver any frame twice, with any delay between
//! the copies. If this node knows the outcome of a duplicate forward, it resends its reply. However, it remembers only
//! a limited number of forwards, so it cannot always tell a duplicate from a delayed new forward. When in doubt, the
//! node ignores the forward, because coordinating a write twice could undo later writes. The outcome of an ignored
//! write remains unknown. (IPsec rejects replayed packets in the same way: RFC 4303, section 3.4.3.)

use alloc::collections::BTreeMap;

use crate::base::id::{Generation, NodeId, OpId};
use crate::node::request::{Outcome, Rejection};
use crate::node::wire::Sender;

/// The size of the largest value that is remembered as part of an outcome, in bytes.
const VALUE_REMEMBERED_MAX: usize = 1 << 10;

/// The most recent forwards received from each peer.
#[derive(Clone, Debug, Default, Hash)]
pub struct Arrivals(BTreeMap<NodeId, Received>);

/// The forwards received from one generation of a peer. Peers number their operations in ascending order.
#[derive(Clone, Debug, Hash)]
struct Received {
    generation: Generation,
    /// The highest-numbered forwards and their outcomes. An outcome is `None` until it is known.
    latest: BTreeMap<OpId, Option<Outcome>>,
    /// The highest operation number evicted from `latest`.
    forgotten: Option<OpId>,
}

/// What this node knows about a forward that has just arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    New,
    /// The forward is being coordinated, or may have been coordinated already.
    Known,
    Answered(Outcome),
}

impl Arrivals {
    /// Records a forward and returns what was already known about it. Retains up to `max` forwards per sender.
    pub fn insert(&mut self, Sender { node, generation, .. }: Sender, op: OpId, max: usize) -> Arrival {
        let new = || Received { generation, latest: BTreeMap::new(), forgotten: None };
        let received = self.0.entry(node).or_insert_with(new);
        if generation > received.generation {
            *received = new();
        }
        if generation < received.generation || Some(op) <= received.forgotten {
            return Arrival::Known;
        }
        match received.latest.get(&op) {
            Some(Some(outcome)) => return Arrival::Answered(outcome.clone()),
            Some(None) => return Arrival::Known,
            None => drop(received.latest.insert(op, None)),
        }
        if received.latest.len() > max {
            received.forgotten = received.latest.pop_first().map(|(op, _)| op);
        }
        // The forward just evicted from `latest` may be the one that was inserted; it still counts as new.
        Arrival::New
    }

    /// Returns whether the outcome of any forward is still unknown.
    pub fn has_open(&self) -> bool {
        self.0.values().any(|received| received.latest.values().any(Option::is_none))
    }

    /// Records the outcome of a forward.
    pub fn answered(&mut self, node: NodeId, op: OpId, outcome: &Outcome) {
        if let Some(slot) = self.0.get_mut(&node).and_then(|received| received.latest.get_mut(&op)) {
            *slot = Some(match outcome {
                Outcome::Swapped { old, .. } if old.len() > VALUE_REMEMBERED_MAX => {
                    outcome.without_old_value()
                }
                // The condition of a swap was not met, so nothing was applied.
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
    fn a_forward_from_a_restarted_peer_is_new_but_one_from_its_previous_run_is_not() {
        let mut arrivals = Arrivals::default();
        let mut is_new = |sender, op| arrivals.insert(sender, OpId(op), 1) == Arrival::New;
        assert!(is_new(sender(1, 1), 9) && is_new(sender(1, 1), 10));
        assert!(is_new(sender(2, 1), 9), "peers number their operations independently");
        assert!(is_new(sender(1, 2), 3));
        assert!(!is_new(sender(1, 1), 11));
    }

    #[test]
    fn a_duplicate_forward_receives_the_recorded_outcome() {
        let mut arrivals = Arrivals::default();
        let outcome = Outcome::Rejected(Rejection::Stopping);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::New);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::Known, "no outcome is known yet");
        arrivals.answered(NodeId(1), OpId(9), &outcome);
        assert_eq!(arrivals.insert(sender(1, 1), OpId(9), 1), Arrival::Answered(outcome));
    }

    proptest! {
        #[test]
        fn a_forward_is_accepted_at_most_once_and_rejected_only_if_late(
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
