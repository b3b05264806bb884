//! [`Departed`]: decides when to forget a node that is not a member.
//!
//! A cluster that scales with its load meets new nodes every day. If they all stayed in the view, they would slow down
//! failure detection and eventually leave no room for newcomers. A forgotten node can introduce itself again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::time::{Duration, Instant};
use crate::member::keepers::Keepers;

/// The least time for which a node with hints is remembered, because a sweep may be waiting for them.
const HINTS_AWAITED: Duration = Duration::from_secs(3600);

/// The silent nodes outside the layouts, each with the time since which it has been both.
#[derive(Clone, Debug, Default, Hash)]
pub struct Departed(BTreeMap<NodeId, Instant>);

impl Departed {
    /// Records which nodes are `absent` now, and returns those that have been absent for `patience` without a break.
    pub fn round(
        &mut self,
        absent: impl Iterator<Item = NodeId>,
        keepers: &Keepers,
        patience: Duration,
        now: Instant,
    ) -> Vec<NodeId> {
        self.0 = absent.map(|node| (node, self.0.get(&node).copied().unwrap_or(now))).collect();
        let is_due = |node, span| span >= patience && (span >= HINTS_AWAITED || !keepers.includes(node));
        self.0.extract_if(.., |&node, since| is_due(node, now.since(*since))).map(|(node, _)| node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_returns_starts_its_wait_over_and_a_node_with_hints_gets_longer() {
        let (mut departed, mut keepers) = (Departed::default(), Keepers::default());
        keepers.change(NodeId(3), &[], &[NodeId(9)]);
        let mut round = |now, absent: &[u64]| {
            departed.round(absent.iter().copied().map(NodeId), &keepers, Duration(10), Instant(now))
        };
        assert_eq!([round(0, &[1, 2]), round(9, &[1])], [[], []]);
        assert_eq!([round(10, &[1, 2]), round(20, &[2])], [[NodeId(1)], [NodeId(2)]]);
        assert_eq!([round(30, &[3]), round(99, &[3])], [[], []]);
        assert_eq!(round(30 + HINTS_AWAITED.0, &[3]), [NodeId(3)]);
    }
}
