//! [`Roster`]: the other members that this node knows of. Each member is assigned an index when it is first
//! discovered. A gossip message describes dozens of members, and a large cluster's member records do not all fit in the
//! CPU cache. The records are therefore stored contiguously in index order, and finding a member's index takes a single
//! lookup.

use core::ops::{Index, IndexMut};

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::map::Map;
use crate::base::time::Instant;
use crate::member::gossip::{Card, News, Standing};

/// A member's index in a roster. The indices have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerIndex(pub u32);

/// This node's record of another cluster member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    pub card: Card,
    pub heartbeat: u64,
    /// The nodes for which the member keeps hints.
    pub keeps_for: Vec<NodeId>,
    pub standing: Standing,
    /// The local time when the heartbeat last advanced or when this node started watching the member, whichever is
    /// later.
    pub advanced: Instant,
    /// Whether this node has gone too long without a new heartbeat from the member. Only watched members can be
    /// suspected.
    pub suspected: bool,
    /// Whether the member's rounds are much longer than this node's, as during a rolling change of the settings. This
    /// node then asks the member for a reply in every round, and counts each reply as a heartbeat.
    pub beats_slowly: bool,
    /// The member's build version, or `None` unless this generation has gossiped over a connection that is still open.
    pub version: Option<u8>,
}

impl Peer {
    pub fn new(news: &News, now: Instant) -> Peer {
        let News { card, heartbeat, keeps_for, standing } = news.clone();
        Peer {
            card,
            heartbeat,
            keeps_for,
            standing,
            advanced: now,
            suspected: false,
            beats_slowly: false,
            version: None,
        }
    }

    pub fn news(&self) -> News {
        let Peer { card, heartbeat, keeps_for, standing, .. } = self;
        let (heartbeat, standing) = (*heartbeat, *standing);
        News { card: card.clone(), heartbeat, keeps_for: keeps_for.clone(), standing }
    }
}

/// The list of all other members, with a map from node ID to list index.
#[derive(Clone, Debug, Default, Hash)]
pub struct Roster {
    indexes: Map<NodeId, PeerIndex>,
    members: Vec<Peer>,
}

impl Roster {
    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    pub fn index_of(&self, node: NodeId) -> Option<PeerIndex> {
        self.indexes.get(&node).copied()
    }

    pub fn get(&self, node: NodeId) -> Option<&Peer> {
        self.index_of(node).map(|index| &self[index])
    }

    pub fn get_mut(&mut self, node: NodeId) -> Option<&mut Peer> {
        self.index_of(node).map(|index| &mut self[index])
    }

    /// Adds a previously unknown member.
    pub fn add(&mut self, member: Peer) -> PeerIndex {
        let index = PeerIndex(u32::try_from(self.members.len()).expect("the member count is bounded"));
        let earlier = self.indexes.insert(member.card.node, index);
        assert!(earlier.is_none(), "a member must be added only once");
        self.members.push(member);
        index
    }

    /// Removes a member. The last member takes over its index.
    pub fn remove(&mut self, index: PeerIndex) -> Peer {
        let removed = self.members.swap_remove(index.0 as usize);
        self.indexes.remove(&removed.card.node);
        if let Some(moved) = self.members.get(index.0 as usize) {
            self.indexes.insert(moved.card.node, index);
        }
        removed
    }

    /// Returns all members, sorted by ID.
    pub fn by_node(&self) -> Vec<&Peer> {
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_unstable_by_key(|member| member.card.node);
        members
    }

    /// Iterates over all indices, starting at `first` and wrapping around to index 0.
    pub fn around(&self, first: usize) -> impl Iterator<Item = PeerIndex> {
        let len = self.members.len();
        let first = first.min(len);
        (first..first + len).map(move |at| PeerIndex(if at < len { at } else { at - len } as u32))
    }
}

impl Index<PeerIndex> for Roster {
    type Output = Peer;

    fn index(&self, index: PeerIndex) -> &Peer {
        &self.members[index.0 as usize]
    }
}

impl IndexMut<PeerIndex> for Roster {
    fn index_mut(&mut self, index: PeerIndex) -> &mut Peer {
        &mut self.members[index.0 as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::party_tests::card;

    #[test]
    fn members_can_be_looked_up_by_id_and_by_index() {
        let mut roster = Roster::default();
        for node in [5, 3, 9] {
            let index = roster.add(Peer::new(
                &News {
                    card: card(node, 1),
                    heartbeat: 7,
                    keeps_for: Vec::new(),
                    standing: Standing::default(),
                },
                Instant(1),
            ));
            assert_eq!(roster[index].card.node, NodeId(node));
        }
        assert_eq!(roster.index_of(NodeId(3)), Some(PeerIndex(1)));
        assert!(roster.get(NodeId(4)).is_none() && roster.index_of(NodeId(4)).is_none());
        roster.get_mut(NodeId(9)).expect("a member").heartbeat = 8;
        let by_node: Vec<_> =
            roster.by_node().iter().map(|member| (member.card.node.0, member.heartbeat)).collect();
        assert_eq!(by_node, [(3, 7), (5, 7), (9, 8)]);
        let around: Vec<_> = roster.around(1).map(|index| index.0).collect();
        assert_eq!(around, [1, 2, 0]);
        assert_eq!(Roster::default().around(3).count(), 0);
    }
}
