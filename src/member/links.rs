//! [`Links`]: finds the members that are up but that this node cannot talk to.
//!
//! Heartbeats travel through third parties, so the failure detector does not notice a fault that affects only one link,
//! or only one direction of it. The result steers operators and clients; no decision of the core depends on it.

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;

/// The number of consecutive requests without a reply after which a link counts as broken. Even if a tenth of all
/// frames are lost, so many failures in a row are rare.
const UNANSWERED_MAX: u8 = 6;

/// For each member, the number of requests for gossip that this node has sent since the member's last reply.
#[derive(Clone, Debug, Default, Hash)]
pub struct Links(SortedMap<NodeId, u8>);

impl Links {
    pub fn asked(&mut self, node: NodeId) {
        let count = self.0.entry(node).or_default();
        *count = count.saturating_add(1);
    }

    /// Clears the count for a member that has replied, or whose silence the failure detector has noticed.
    pub fn clear(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    pub fn is_broken(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|&count| count > UNANSWERED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_broken_after_seven_unanswered_requests() {
        let mut links = Links::default();
        let needed = (1..99).find(|_| {
            links.asked(NodeId(2));
            links.is_broken(NodeId(2))
        });
        assert_eq!(needed, Some(7));
    }
}
