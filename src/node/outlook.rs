//! [`Outlook`]: a plain-data snapshot of what a node believes about the cluster and what it is waiting for. An outlook
//! shows operators why a node is not making progress. Outlooks also appear in the report when a cluster fails to
//! recover.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;

use crate::base::id::NodeId;
use crate::member::belief::Belief;
use crate::node::look::Look;
use crate::node::mechanisms::Mechanisms;
use crate::repair::hint::TargetHints;
use crate::storage::Position;

/// One node's view of the cluster, along with its pending work.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outlook {
    pub node: NodeId,
    /// The version of the newest layout known to this node, or zero if there is none.
    pub layout: u32,
    /// The version of the newest layout reported by any member.
    pub layout_heard: u32,
    /// This node's view of every other member.
    pub members: Vec<Belief>,
    /// The hints that this node keeps, by target.
    pub hints: Vec<TargetHints>,
    pub open: OpenOps,
    /// The replicas from which this node still needs data to rebuild its lost disk; `None` if there is nothing to
    /// rebuild.
    pub rebuilt_from: Option<Vec<NodeId>>,
    /// The replicas from which this node still needs data to repair a damaged table; `None` if no table is being
    /// repaired.
    pub repaired_from: Option<Vec<NodeId>>,
    /// The number of replies waiting for the log to become durable.
    pub waiting: u64,
    pub appended: Position,
    pub durable: Position,
}

/// The number of in-flight operations of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct OpenOps {
    pub writes: u64,
    pub reads: u64,
    pub forwards: u64,
    pub handoffs: u64,
}

impl Look<'_> {
    pub fn outlook(self) -> Outlook {
        let (cluster, Mechanisms { replica, coordinator, hints, repair, .. }) = (self.cluster, self.at);
        Outlook {
            node: self.shared.identity.node,
            layout: cluster.layout().version,
            layout_heard: cluster.layout_heard().version,
            members: cluster.view().beliefs().collect(),
            hints: hints.kept().collect(),
            open: OpenOps {
                writes: coordinator.writes.len() as u64,
                reads: coordinator.reads.len() as u64,
                forwards: coordinator.forwards.len() as u64,
                handoffs: hints.open_ops() as u64,
            },
            rebuilt_from: (!self.is_complete()).then(|| repair.rebuild.waits_for()),
            repaired_from: repair.table.waits_for(),
            waiting: replica.waiting() as u64,
            appended: replica.store.engine.appended(),
            durable: replica.store.engine.durable(),
        }
    }
}

impl Outlook {
    /// Returns this node's view of `node`, or `None` if that node is unknown.
    pub fn belief(&self, node: NodeId) -> Option<&Belief> {
        self.members.iter().find(|belief| belief.node == node)
    }
}

/// Formats the outlook on one line, without the node's name.
impl fmt::Display for Outlook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "layout {}", self.layout)?;
        if self.layout_heard > self.layout {
            write!(f, " (latest reported: {})", self.layout_heard)?;
        }
        let doubts = self.members.iter().filter(|belief| belief.suspected || belief.down);
        let doubts: Vec<_> = doubts.map(ToString::to_string).collect();
        match doubts.as_slice() {
            [] => write!(f, "; all others up ({})", self.members.len())?,
            doubts => write!(f, "; {}", doubts.join(", "))?,
        }
        for TargetHints { target, hints, in_flight, first } in &self.hints {
            write!(f, "; hints for {target}: {hints} ({in_flight} in flight, first key {first:?})")?;
        }
        let OpenOps { writes, reads, forwards, handoffs } = self.open;
        for (count, name) in
            [(writes, "writes"), (reads, "reads"), (forwards, "forwards"), (handoffs, "hand-offs")]
        {
            if count > 0 {
                write!(f, "; open {name}: {count}")?;
            }
        }
        let lost = [("its disk", &self.rebuilt_from), ("a table", &self.repaired_from)];
        for (what, nodes) in lost.into_iter().filter_map(|(what, from)| Some((what, from.as_ref()?))) {
            let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
            write!(f, "; restoring {what}")?;
            if !nodes.is_empty() {
                write!(f, ", waiting for data from [{}]", nodes.join(" "))?;
            }
        }
        if self.waiting > 0 || self.durable < self.appended {
            let (durable, appended) = (self.durable.0, self.appended.0);
            write!(f, "; {durable} of {appended} writes are durable; replies waiting: {}", self.waiting)?;
        }
        Ok(())
    }
}
