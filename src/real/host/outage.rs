//! [`Outage`]: the slots that have too few replicas, for the metrics and the cluster status.

use std::collections::BTreeSet;

use crate::base::id::{NodeId, Slot};
use crate::base::limits::Mask;
use crate::member::gossip::TransferProgress;
use crate::node::coordinate::route::Route;
use crate::node::look::Look;
use crate::ring::layout::Layout;

/// The slots whose missing replicas no stand-in can make up for. A replica is live if it
/// [answers reads](Look::answers_reads).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// The number of slots without any live replica. Their earlier data cannot be read.
    pub unreadable: usize,
    /// The number of slots without a majority of live voters. Their strong keys can be neither read nor changed.
    pub without_majority: usize,
    /// The number of slots whose majority depends on a replica with a damaged table. Gossip does not say which keys the
    /// damage affects, so anything from none to all of the keys in these slots may fail.
    pub majority_damaged: usize,
    /// The number of slots whose majority depends on a replica with a full disk. Their strong keys cannot be written.
    pub majority_full: usize,
}

impl Outage {
    pub fn of(look: Look) -> Outage {
        let mut outage = Outage::default();
        let Some(placement) = look.placement() else { return outage };
        let nodes = placement.history().layouts().iter().flat_map(Layout::nodes);
        let answering: BTreeSet<NodeId> = nodes.filter(|&node| look.answers_reads(node)).collect();
        let abstaining = look.without_strong_vote();
        let is_intact = |node| look.view().standing(node).transfer != Some(TransferProgress::DAMAGED);
        let has_space = |node| look.view().standing(node).load.has_space();
        for run in placement.runs() {
            let slot = Slot(run.start);
            let replicas = Route { placement, slot, zone: &look.config().site.zone }.replicas();
            let (live, all) = (replicas.mask(|node| answering.contains(&node)), [replicas.mask(|_| true)]);
            let sets = placement.sets(slot).unwrap_or(&all);
            let is_minority =
                |nodes: Mask| sets.iter().any(|set| 2 * (set & nodes).count_ones() <= set.count_ones());
            if live & replicas.mask(|node| !placement.gains(node, slot)) == 0 {
                outage.unreadable += run.len();
            }
            let voters = live & replicas.mask(|node| !abstaining.contains(&node));
            if is_minority(voters) {
                outage.without_majority += run.len();
                continue;
            }
            if is_minority(voters & replicas.mask(is_intact)) {
                outage.majority_damaged += run.len();
            }
            if is_minority(voters & replicas.mask(has_space)) {
                outage.majority_full += run.len();
            }
        }
        outage
    }
}
