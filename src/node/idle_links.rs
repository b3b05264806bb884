//! [`IdleLinks`]: finds slow and broken links before a request depends on them.
//!
//! Heartbeats travel through third parties, so the failure detector does not notice a fault on a single link. Requests
//! do notice it, but the first forwarded write pays with an unknown outcome. Gossip crosses every link even while there
//! are no requests. If a reply to gossip is late, the node pings the member, because such a reply does not say which
//! request it answers. If the ping is late too, the member is overdue until it answers one promptly. A healthy cluster
//! sends no pings for this purpose.

use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// The members that owe this node a prompt reply.
#[derive(Clone, Debug, Default, Hash)]
pub struct IdleLinks(SortedMap<NodeId, IdleLink>);

#[derive(Clone, Debug, Hash)]
struct IdleLink {
    life: Option<Generation>,
    /// When this node sent the latest ping or, before the first ping, its oldest unanswered gossip.
    asked: Instant,
    ping: Option<OpId>,
    is_overdue: bool,
}

impl IdleLinks {
    /// Records that this node has requested gossip from generation `life` of `node`.
    pub fn note_gossip(&mut self, node: NodeId, life: Option<Generation>, now: Instant) {
        self.0.entry(node).or_insert(IdleLink { life, asked: now, ping: None, is_overdue: false });
    }

    /// Records a ping. Returns whether `node` has just become overdue, because it has missed the previous one.
    pub fn note_ping(&mut self, node: NodeId, op: OpId, now: Instant) -> bool {
        let Some(link) = self.0.get_mut(&node) else { return false };
        let was_overdue = link.is_overdue;
        (link.asked, link.is_overdue) = (now, link.ping.replace(op).is_some());
        link.is_overdue && !was_overdue
    }

    /// Records the reply to a `ping`, or to gossip if that is `None`. A reply is prompt if it takes at most `limit`.
    pub fn note_reply(&mut self, node: NodeId, ping: Option<OpId>, limit: Duration, now: Instant) {
        if self.0.get(&node).is_some_and(|link| link.ping == ping && now.since(link.asked) <= limit) {
            self.0.remove(&node);
        }
    }

    /// Keeps only the members for which `is_wanted`, given their generations and the times of the latest requests.
    pub fn retain(&mut self, is_wanted: impl Fn(NodeId, Option<Generation>, Instant) -> bool) {
        self.0.retain(|&node, link| is_wanted(node, link.life, link.asked));
    }

    /// Returns the members that need a ping.
    pub fn late(&self, limit: Duration, now: Instant) -> Vec<NodeId> {
        self.0.iter().filter(|(_, link)| now.since(link.asked) > limit).map(|(&node, _)| node).collect()
    }

    /// If generation `life` of `node` is overdue, returns the time of the latest ping.
    pub fn overdue(&self, node: NodeId, life: Option<Generation>) -> Option<Instant> {
        self.0.get(&node).filter(|link| link.is_overdue && link.life == life).map(|link| link.asked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);
    const LIMIT: Duration = Duration(10);

    #[test]
    fn only_a_late_reply_to_gossip_leads_to_a_ping() {
        for (took, pings) in [(10, 0), (11, 1)] {
            let mut links = IdleLinks::default();
            links.note_gossip(NODE, None, Instant(0));
            links.note_gossip(NODE, None, Instant(9));
            assert_eq!(links.late(LIMIT, Instant(10)), []);
            links.note_reply(NODE, None, LIMIT, Instant(took));
            assert_eq!(links.late(LIMIT, Instant(12)).len(), pings);
        }
    }

    #[test]
    fn a_member_that_misses_a_ping_is_overdue_until_it_answers_the_latest_one_promptly() {
        let mut links = IdleLinks::default();
        links.note_gossip(NODE, None, Instant(0));
        assert_eq!(
            [1, 2, 3].map(|op| links.note_ping(NODE, OpId(op), Instant(20 * op))),
            [false, true, false]
        );
        assert_eq!(links.overdue(NODE, Some(Generation::nth(2))), None, "a restart clears the record");
        for (ping, is_overdue) in [(None, true), (Some(OpId(2)), true), (Some(OpId(3)), false)] {
            links.note_reply(NODE, ping, LIMIT, Instant(61));
            assert_eq!(links.overdue(NODE, None).is_some(), is_overdue);
        }
    }
}
