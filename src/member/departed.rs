//! [`Departed`]: decides when to forget a node that is not a member.
//!
//! A cluster that scales with its load meets new nodes every day. If they all stayed in the view, they would slow down
//! failure detection and eventually leave no room for newcomers. A forgotten node can introduce itself again.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// The silent nodes outside the layouts, each with the time since which it has been both.
#[derive(Clone, Debug, Default, Hash)]
pub struct Departed(SortedMap<NodeId, Instant>);

impl Departed {
    /// Records which nodes are `absent` now, and returns those that have been absent for `patience` without a break.
    pub fn round(
        &mut self,
        absent: impl Iterator<Item = NodeId>,
        patience: Duration,
        now: Instant,
    ) -> Vec<NodeId> {
        self.0 = absent.map(|node| (node, self.0.get(&node).copied().unwrap_or(now))).collect();
        self.0.remove_if(|_, since| now.since(*since) >= patience)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_returns_starts_its_wait_over() {
        let mut departed = Departed::default();
        let mut round = |now, absent: &[u64]| {
            departed.round(absent.iter().copied().map(NodeId), Duration(10), Instant(now))
        };
        assert_eq!([round(0, &[1, 2]), round(9, &[1])], [[], []]);
        assert_eq!([round(10, &[1, 2]), round(20, &[2])], [[NodeId(1)], [NodeId(2)]]);
    }
}
