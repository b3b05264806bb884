//! The two-observer rule, which determines when a member is declared down.
//! [`ClusterView`](crate::member::view::ClusterView) measures how long members have been silent and applies the rule.
//!
//! One observer is not enough: a member may appear silent merely because a link is broken or because the observer
//! itself is overloaded or paused. An accusation counts only if this node has received it directly from the accuser. A
//! node makes an accusation only if it has observed the silence itself or learned of it from two other nodes. By
//! induction, a member is declared down only on the evidence of at least two distinct observers. A repeated accusation
//! does not count twice, and a lying peer counts as only one observer, even if it claims to speak for other members. An
//! accusation refers to one heartbeat of one generation, so any later sign of life refutes it.
//!
//! Known limitations: frames are not signed, so a malicious peer that can connect under several identities counts as
//! several observers. A peer can also forge a higher heartbeat or generation for another member, and other nodes will
//! accept the forgery.

use crate::base::id::{Generation, NodeId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// The number of distinct observers required to declare a member down.
const OBSERVERS: usize = 2;
/// The largest cluster size at which one observer is enough. At this size, each member has at most one possible
/// observer. The drawback is that two members may declare each other down when only the link between them is broken.
pub const ONE_CONVICTS: usize = 2;
/// The maximum number of accusers stored per member. Storing more would not affect the outcome.
const KEPT_MAX: usize = 8;

/// A sign of life: a generation and the last heartbeat seen in that generation.
pub type Sign = (Generation, u64);

/// One observer's accusation: the last sign of life that the observer saw, and the time at which this node last
/// received the accusation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Voice {
    last: Sign,
    heard: Instant,
}

/// The accusations against a member, at most one per observer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Charges {
    by: SortedMap<NodeId, Voice>,
    /// The number of rounds for which an accusation has named a generation whose description this node lacks.
    pub outdated_rounds: u32,
}

impl Charges {
    /// Records an accusation from the observer `voice`, which has seen no sign of life since `last`. Returns whether
    /// the accuser is new.
    pub fn hear(&mut self, voice: NodeId, last: Sign, now: Instant) -> bool {
        let room = self.by.len() < KEPT_MAX || self.by.contains_key(&voice);
        room && self.by.insert(voice, Voice { last, heard: now }).is_none()
    }

    /// Drops all accusations that `sign` refutes. Returns whether any accusation was dropped.
    pub fn refute(&mut self, sign: Sign) -> bool {
        let before = self.by.len();
        self.by.retain(|_, voice| voice.last >= sign);
        self.by.len() < before
    }

    /// Returns the latest generation that any accuser has seen.
    pub fn generation(&self) -> Option<Generation> {
        self.by.values().map(|voice| voice.last.0).max()
    }

    /// Extends all accusations to a later run of the member, which has ended too.
    pub fn extend_to(&mut self, generation: Generation) {
        self.by.values_mut().for_each(|voice| voice.last = voice.last.max((generation, 0)));
    }

    /// Drops accusations that have not been renewed within `ttl`: their authors may have failed or seen a sign of life.
    /// If the member is down, accusations are kept until a sign of life refutes them, because nodes stop repeating an
    /// accusation once every member knows of it. Returns whether any accusation was dropped.
    pub fn lapse(&mut self, ttl: Duration, members: usize, now: Instant) -> bool {
        let before = self.by.len();
        if !self.convict(members) {
            self.by.retain(|_, voice| now.since(voice.heard) < ttl);
        }
        self.by.len() < before
    }

    /// Drops the accusation made by `voice`.
    pub fn withdraw(&mut self, voice: NodeId) {
        self.by.remove(&voice);
    }

    /// Returns whether the observer `voice` has accused the member.
    pub fn has(&self, voice: NodeId) -> bool {
        self.by.contains_key(&voice)
    }

    /// Returns whether all accusations are valid: none comes from `accused` itself, and none is refuted by `sign`.
    pub fn stand(&self, accused: NodeId, sign: Sign) -> bool {
        self.by.iter().all(|(&by, voice)| by != accused && voice.last >= sign)
    }

    /// Returns the observers that have accused the member.
    pub fn voices(&self) -> alloc::vec::Vec<NodeId> {
        self.by.keys().copied().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.by.is_empty()
    }

    /// Returns whether enough distinct observers accuse the member to declare it down. `members` is the cluster size.
    pub fn convict(&self, members: usize) -> bool {
        self.by.len() >= if members <= ONE_CONVICTS { 1 } else { OBSERVERS }
    }

    /// Returns the sign of life that this node's own accusation refers to: the second-highest one reported by the
    /// observers, or the only one if there is a single observer. Using the highest would be unsafe: one malicious peer
    /// could have forged it, and no genuine sign of life could then refute the accusation.
    pub fn last(&self) -> Option<Sign> {
        let mut signs: alloc::vec::Vec<Sign> = self.by.values().map(|voice| voice.last).collect();
        signs.sort_unstable();
        signs.iter().nth_back(1).or(signs.last()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Generation = Generation::nth(1);

    #[test]
    fn a_forged_heartbeat_is_not_propagated() {
        for [honest, liar] in [[1, 2], [2, 1]] {
            let mut charges = Charges::default();
            charges.hear(NodeId(honest), (ONE, 7), Instant(0));
            charges.hear(NodeId(liar), (ONE, u64::MAX), Instant(0));
            assert!(charges.convict(3));
            assert_eq!(charges.last(), Some((ONE, 7)));
            assert!(charges.refute((ONE, 8)));
            assert!(!charges.convict(3), "the lying peer alone should not convict the member");
        }
    }

    #[test]
    fn an_accusation_expires_unless_the_member_is_down() {
        let mut charges = Charges::default();
        charges.hear(NodeId(1), (ONE, 7), Instant(0));
        assert!(!charges.lapse(Duration(10), 3, Instant(9)));
        assert!(charges.has(NodeId(1)));
        charges.hear(NodeId(2), (ONE, 7), Instant(9));
        charges.lapse(Duration(10), 3, Instant(30));
        assert!(charges.convict(3));
        charges.withdraw(NodeId(2));
        assert!(charges.lapse(Duration(10), 3, Instant(30)));
        assert!(charges.is_empty());
    }
}
