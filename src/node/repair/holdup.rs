//! [`Holdup`]: the reason why a node has not completed the next stage of a [sweep](super::tombstones).
//!
//! Only reports use the reason. The sweep itself does not depend on it.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;

use super::comparison::Comparison;
use super::tombstones::{is_whole, participants};
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::node::look::Look;
use crate::ring::placement::Placement;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// The node has not reached the newest series.
    Series,
    LayoutChange,
    /// These nodes have not completed the previous stage.
    Peers(Vec<NodeId>),
    Damage,
    /// The node has hints for these nodes.
    Hints(Vec<NodeId>),
    /// The node's data does not match its slots.
    Incomplete,
    /// The node may lack some keys, so only the next sweep can extend its floor to all its slots.
    NextSweep,
    /// The comparison with these replicas has not ended.
    Differences(Vec<NodeId>),
    Disk,
}

impl fmt::Display for Holdup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        match self {
            Holdup::Series => f.write_str("it is waiting for `sweep_every`, older requests or its disk"),
            Holdup::LayoutChange => f.write_str("the layout is changing"),
            Holdup::Peers(nodes) => write!(f, "it is waiting for {}", names(nodes)),
            Holdup::Damage => f.write_str("it has a damaged table"),
            Holdup::Hints(nodes) => write!(f, "it has not delivered its hints for {}", names(nodes)),
            Holdup::Incomplete => {
                f.write_str("it is still fetching, hashing or removing the data of some slots")
            }
            Holdup::NextSweep => f.write_str(
                "it has to check the data that it has fetched in one more sweep, which starts after `sweep_every`",
            ),
            Holdup::Differences(nodes) => {
                write!(f, "it has not been able to confirm that its data matches that of {}", names(nodes))
            }
            Holdup::Disk => f.write_str("it is waiting for its disk or, after a restore, for newer members"),
        }
    }
}

impl Look<'_> {
    /// Returns what keeps this node from completing the sweep of the newest series, or `None` if it has completed it.
    pub fn sweep_holdup(self) -> Option<Holdup> {
        let placement = self.placement().filter(|_| self.config().sweep_every > Duration::ZERO)?;
        let (me, view, sweep) = (self.shared.identity.node, self.view(), &self.at.repair.sweep);
        let progress = |node| if node == me { sweep.progress() } else { view.standing(node).sweep };
        let nodes: SortedMap<_, _> =
            participants(placement, &sweep.leavers, view).map(|node| (node, progress(node))).collect();
        let newest = nodes.values().fold(self.shared.identity.series, |newest, it| newest.max(it.numbered));
        let stage = sweep.progress().stages().iter().rposition(|&series| series >= newest);
        let Some(completed) = stage else { return Some(Holdup::Series) };
        let behind = nodes.iter().filter(|(_, it)| it.stages()[completed..].iter().all(|&it| it < newest));
        let behind: Vec<NodeId> = behind.map(|(&node, _)| node).collect();
        match completed {
            3 if behind.is_empty() => None,
            _ if placement.history().is_changing() => Some(Holdup::LayoutChange),
            _ if !behind.is_empty() => Some(Holdup::Peers(behind)),
            _ => Some(self.own_holdup(completed, newest, placement)),
        }
    }

    /// Returns the obstacle on this node, given that all nodes have completed the stage with the index `completed`.
    fn own_holdup(self, completed: usize, series: u32, placement: &Placement) -> Holdup {
        let (replica, identity) = (&self.at.replica, &self.shared.identity);
        let targets: Vec<NodeId> = self.at.hints.kept().map(|kept| kept.target).collect();
        let left: Vec<NodeId> = self.at.repair.sweep.comparison.iter().flat_map(Comparison::left).collect();
        match completed {
            0 | 1 if replica.store.engine.is_damaged() => Holdup::Damage,
            0 if !targets.is_empty() => Holdup::Hints(targets),
            1 if !is_whole(placement, replica, identity) => Holdup::Incomplete,
            1 if !left.is_empty() => Holdup::Differences(left),
            2 if identity.loss().is_some() => Holdup::Incomplete,
            2 if replica.completeness.is_in_doubt(series) => Holdup::NextSweep,
            _ => Holdup::Disk,
        }
    }
}
