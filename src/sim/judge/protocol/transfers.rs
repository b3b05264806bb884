//! [`Transfers`]: checks that a node has heard from the right sources before it treats a slot as complete.
//!
//! The replicas of a slot nearly always agree, so a node that skips one of them rarely misses a write.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::world::World;

#[derive(Clone, Debug, Default, Hash)]
pub struct Transfers {
    /// For each receiving host and source, the source's newest layout version at any page, and the last page's time.
    pages: SortedMap<(usize, NodeId), (u32, Instant)>,
    /// The change whose transfer the node on each host has yet to report. The last node to finish has already retired
    /// the old layouts when it does so.
    changes: SortedMap<usize, Placement>,
    /// The nodes that have noticed a loss of data since they started, each with the placement and the time.
    reborn: SortedMap<usize, (Placement, Instant)>,
}

impl Transfers {
    pub fn started(&mut self, host: usize) {
        self.reborn.remove(&host);
        self.changes.remove(&host);
    }

    pub fn adopted(&mut self, host: usize, placement: Option<&Placement>) {
        self.changes.extend(placement.filter(|it| it.history().is_changing()).map(|it| (host, it.clone())));
    }

    pub fn reborn(&mut self, host: usize, placement: Option<&Placement>, now: Instant) {
        self.reborn.extend(placement.map(|placement| (host, (placement.clone(), now))));
    }

    pub fn note_page(&mut self, from: usize, to: usize, world: &World) {
        let source = &world.hosts()[from];
        // A source that has halted in this step gets the benefit of the doubt.
        let version = source.node.as_ref().map_or(u32::MAX, |node| node.sender().layout.version);
        let page = self.pages.entry((to, source.id())).or_default();
        *page = (page.0.max(version), world.now());
    }

    /// Checks a node's claim to have all its slots under the layout `whole`. A majority of each slot's old replicas,
    /// and all that give up the slot, must have sent a page after they had adopted a newer layout.
    pub fn claimed(&mut self, whole: LayoutId, node: &Subject) -> Option<Finding> {
        // A step may send gossip before it notices the loss.
        let has_noticed = self.reborn.get(&node.host).is_some_and(|it| it.1 < node.world.now());
        if has_noticed && node.node.is_rebuilding() && whole == node.node.sender().layout {
            let deed = "reported all its slots as complete, although it is still rebuilding them";
            return Some(node.finding("source-skipped", None, deed));
        }
        self.changes.get(&node.host).filter(|it| it.id() == whole && !node.world.scenario().may_force())?;
        let placement = &self.changes.remove(&node.host)?;
        // A peer may have ended overlapping changes one by one, which can leave this node nothing to fetch.
        if placement.history().layouts().len() > 2 && node.node.placement() != Some(placement) {
            return None;
        }
        let (me, oldest) = (node.node.id(), placement.history().versions().1);
        let is_missing = |&source: &NodeId| {
            source != me
                && !placement.history().layouts().iter().any(|layout| layout.is_lost(source))
                && self.pages.get(&(node.host, source)).is_none_or(|page| page.0 <= oldest)
        };
        let mut slots =
            placement.runs().map(|run| Slot(run.start)).filter(|&slot| placement.fetches(me, slot));
        slots.find_map(|slot| {
            let old = placement.older_sets(slot).next()?;
            let mut missing = old.iter().copied().filter(is_missing);
            let lacks_majority = 2 * missing.clone().count() >= old.len();
            let source = missing.find(|&source| lacks_majority || !placement.keeps(source, slot))?;
            let deed = format!(
                "reported slot {} as fetched, but {source} had sent it nothing since leaving layout {oldest}",
                slot.0
            );
            Some(node.finding("source-skipped", None, &deed).on([source]))
        })
    }

    /// Checks that a node that has noticed a loss answers for a key only after every other replica has sent a page.
    pub fn showed<'a>(&self, key: impl Fn() -> Option<&'a Bytes>, node: &Subject) -> Option<Finding> {
        let (before, since) = self.reborn.get(&node.host).filter(|_| node.node.is_rebuilding())?;
        let (key, placement) = (key().filter(|_| node.replies_from_disk())?, node.node.placement()?);
        // The next layout records the new life. After a further one, the slot may have had other replicas.
        let is_unmoved = placement.id().version <= before.id().version + 1
            && before.replicas(slot_of(key)) == node.node.replicas(key);
        let source = node.node.replicas(key).iter().copied().filter(|_| is_unmoved).find(|&source| {
            source != node.node.id()
                && ![before, placement].iter().any(|it| it.layout().is_lost(source))
                && self.pages.get(&(node.host, source)).is_none_or(|page| page.1 < *since)
        })?;
        let deed = format!(
            "answered for {key:?}, but {source} had sent it nothing since it noticed a loss at {since}"
        );
        Some(node.finding("source-skipped", Some(key), &deed).on([source]))
    }
}
