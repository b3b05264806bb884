//! [`Stalls`]: finds the periods in which a node's sweep makes no progress.
//!
//! A stalled sweep is the absence of events, so the diagram cannot show it.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::repair::holdup::Holdup;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;

const SAMPLE_EVERY: Duration = Duration::from_millis(100);
/// A healthy node may take `sweep_every` to join a new series, and then needs some gossip rounds.
const USUAL_ROUNDS: u64 = 5;

#[derive(Clone, Debug, Default)]
pub struct Stalls {
    all: Vec<Stall>,
    /// For each node, the index of the stall that the last sample has found.
    open: SortedMap<NodeId, usize>,
    sampled: Instant,
}

#[derive(Clone, Debug)]
struct Stall {
    node: NodeId,
    holdup: Holdup,
    /// The node's progress. Two samples with the same holdup may belong to different sweeps.
    stages: [u32; 4],
    since: Instant,
    /// The time from which the stall is unusually long.
    overdue: Instant,
    /// The time of the first sample that no longer found the stall.
    until: Option<Instant>,
}

impl Stalls {
    pub fn note(&mut self, world: &World) {
        let now = world.now();
        if now.since(self.sampled) < SAMPLE_EVERY {
            return;
        }
        self.sampled = now;
        let mut ended = core::mem::take(&mut self.open);
        for core in world.hosts().iter().filter_map(|host| host.node.as_ref()) {
            let (node, look) = (core.id(), core.node().look());
            let Some(holdup) = look.sweep_holdup() else { continue };
            let (stages, config) = (look.sweep().stages(), look.config());
            let is_same =
                |&index: &usize| self.all[index].holdup == holdup && self.all[index].stages == stages;
            if let Some(index) = ended.get(&node).copied().filter(is_same) {
                ended.remove(&node);
                self.open.insert(node, index);
            } else {
                let overdue = now + config.sweep_every + config.gossip_every.saturating_mul(USUAL_ROUNDS);
                self.open.insert(node, self.all.len());
                self.all.push(Stall { node, holdup, stages, since: now, overdue, until: None });
            }
        }
        ended.values().for_each(|&index| self.all[index].until = Some(now));
    }

    /// Describes the unusually long stalls at the time `at`, or at the end of the run.
    pub fn describe(&self, at: Option<Instant>) -> Vec<String> {
        let at = at.unwrap_or(self.sampled);
        let stalls = self.all.iter().filter(|it| it.overdue <= at && it.until.is_none_or(|until| at < until));
        let describe = |Stall { node, holdup, since, .. }: &Stall| {
            format!("On {node}, the sweep of deleted keys has stood still since {since}, because {holdup}.")
        };
        stalls.map(describe).collect()
    }
}
