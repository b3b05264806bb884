//! [`Agreement`]: how long ago this node's data was last found to match that of the other replicas.
//!
//! While clients are writing, two replicas rarely match in all slots at the same moment. A *pass* therefore completes
//! once each group of slots has matched at some point. Both replicas then have every write that either of them had when
//! the pass began.

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::repair::exchange::Exchange;
use crate::repair::merkle::SLOTS_PER_GROUP;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;

/// How long a pass may stay open before the node starts a sweep to complete it.
const PASS_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Default, Hash)]
pub struct Agreement {
    layout: LayoutId,
    /// For each replica, the start time of the current pass and a bitmask of the groups that have not matched yet.
    open: SortedMap<NodeId, (Instant, u128)>,
    /// For each replica, the start time of the last complete pass.
    ended: SortedMap<NodeId, Instant>,
}

impl Agreement {
    /// Records this node's `reply` to a peer's group hashes. There is no reply if all groups match. Returns whether
    /// the comparison has completed a pass.
    pub fn note(
        &mut self,
        peer: NodeId,
        reply: Option<&Exchange>,
        placement: &Placement,
        now: Instant,
    ) -> bool {
        if self.layout != placement.id() {
            *self = Agreement { layout: placement.id(), ..Agreement::default() };
        }
        let differing = match reply {
            Some(Exchange::Slots(roots)) => {
                roots.iter().fold(0, |all, (slot, _)| all | 1 << (slot.0 / SLOTS_PER_GROUP))
            }
            _ => 0,
        };
        let (began, left) = self.open.remove(&peer).filter(|_| differing != 0).unwrap_or((now, u128::MAX));
        match left & differing {
            0 => drop(self.ended.insert(peer, began)),
            left => drop(self.open.insert(peer, (began, left))),
        }
        left & differing == 0
    }

    /// Abandons the open passes, whose peers may no longer be replicas.
    pub fn relocate(&mut self) {
        self.open.clear();
    }

    /// Returns whether a group of slots has differed for so long that its hashes may never match.
    pub fn is_stalled(&self, now: Instant) -> bool {
        self.open.values().any(|&(began, _)| now.since(began) > PASS_MAX)
    }

    /// Returns a time such that node `me` has every write that any other replica held at that time. Returns `None` if
    /// `me` has not yet completed a pass with every replica under the newest layout.
    pub fn since(&self, me: NodeId, placement: &Placement, now: Instant) -> Option<Instant> {
        let ended = |peer| self.ended.get(&peer).filter(|_| self.layout == placement.id());
        placement.partners(me).try_fold(now, |oldest, peer| Some(oldest.min(*ended(peer)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Slot;
    use crate::node::testing::{Bench, ME};

    #[test]
    fn a_pass_completes_once_every_group_has_matched_with_every_replica() {
        let (placement, mut agreement) = (Bench::new(3).placement, Agreement::default());
        let mut note = |peer, differing: Option<u16>, at| {
            let reply = differing.map(|slot| Exchange::Slots([(Slot(slot), 1)].into()));
            agreement.note(NodeId(peer), reply.as_ref(), &placement, Instant(at));
            agreement.since(ME, &placement, Instant(at)).map(|since| since.0)
        };
        assert_eq!(note(2, Some(5), 10), None);
        assert_eq!(note(3, None, 20), None);
        assert_eq!(note(2, Some(6), 30), None, "a group that still differs must keep the pass open");
        assert_eq!(note(2, Some(5_000), 40), Some(10));
        assert_eq!(note(2, None, 50), Some(20));
        note(2, Some(5), 60);
        assert_eq!([60, 61].map(|at| agreement.is_stalled(Instant(at) + PASS_MAX)), [false, true]);
    }
}
