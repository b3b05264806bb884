//! [`Rate`]: how often faults of one kind occur and how long they last.

use std::vec::Vec;

use crate::base::time::{Duration, Instant};
use crate::sim::world::fault::FaultKind;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rate {
    pub kind: FaultKind,
    /// The mean time between faults of this kind on each node. For faults that affect links or pairs of nodes, the mean
    /// applies to the whole cluster.
    pub every: Duration,
    pub lasts_min: Duration,
    pub lasts_max: Duration,
    /// The time after which faults may start. If `None`, faults may start as soon as the first clients do.
    pub start: Option<Instant>,
    /// The time after which no more faults start. If `None`, no faults start during the last tenth of the run.
    pub stop: Option<Instant>,
    /// The nodes that the faults affect, or `None` for all nodes.
    pub nodes: Option<Vec<usize>>,
}
