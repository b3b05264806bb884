//! [`ChangeCost`]: what layout changes cost in gossip and memory, and where they leave the slots.

use core::hash::{Hash, Hasher};
use std::format;
use std::vec::Vec;

use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::ring::placement::Placement;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::face::Core;

#[derive(Clone, Debug, Default, Hash)]
pub struct ChangeCost {
    /// The number of the current gossip round, and the bytes of gossip that all nodes have sent in it.
    round: (u64, u64),
    /// The bytes of gossip per node in the busiest round.
    gossip: u64,
    /// The size of the largest state that any node had when its layouts changed.
    state: u64,
    first: Option<Placement>,
}

impl ChangeCost {
    pub fn gossiped(&mut self, world: &World, bytes: usize) {
        let round = world.now().0 / world.scenario().nodes[0].gossip_every.0;
        self.round = (round, bytes as u64 + if round == self.round.0 { self.round.1 } else { 0 });
        self.gossip = self.gossip.max(self.round.1 / world.hosts().len() as u64);
    }

    /// Records that `node` has adopted or retired a layout.
    pub fn adopted(&mut self, world: &World, node: &Core) {
        self.first = self.first.take().or_else(|| node.placement().cloned());
        if world.scenario().expect.state_bytes.is_some() {
            self.state = self.state.max(state_bytes(node));
        }
    }

    /// Compares the run with the scenario's expectations. Returns `None` if there are none.
    pub fn check(&self, world: &World) -> Option<Check> {
        let expect = &world.scenario().expect;
        let placements = self.first.as_ref().zip(newest_placement(world)).filter(|_| expect.same_placement);
        let moved = placements.map_or(0, |(first, last)| {
            (0..SLOTS).filter(|&slot| !first.has_same_replicas(last, Slot(slot))).count() as u64
        });
        let (mut findings, mut found) = (Findings::default(), Vec::new());
        for (what, count, most) in [
            ("bytes of gossip per node and round", self.gossip, expect.gossip_bytes),
            ("bytes of state in one node", self.state, expect.state_bytes),
            ("slots with other replicas than at first", moved, expect.same_placement.then_some(0)),
        ] {
            let Some(most) = most else { continue };
            found.push(format!("{count} {what}"));
            if count > most {
                findings.add(|| {
                    Finding::new("above-limit", format!("{count} {what}, above the limit of {most}"))
                });
            }
        }
        (!found.is_empty()).then(|| findings.conclude("cost", found.join(", ")))
    }
}

/// Returns the number of bytes that a node feeds to a hasher. All nodes share the simulator's heap, so the allocator
/// cannot tell how much memory one of them uses. This size omits spare capacity, derived tables and the entries
/// of hash maps, such as the blocks in the cache.
pub fn state_bytes(node: &Core) -> u64 {
    let mut size = Size(0);
    node.hash(&mut size);
    size.finish()
}

struct Size(u64);

impl Hasher for Size {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len() as u64;
    }
}
