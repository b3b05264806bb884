//! [`Floors`]: checks that a floor tells the truth, and that no replica forgets a write.
//!
//! A floor claims that every replica has every older write. If one of them lacks such a write, the floor makes the
//! write look deleted. Clients notice only if they read the key before they write to it again.

use std::format;

use super::subject::Subject;
use crate::base::sorted::SortedMap;
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::Remains;
use crate::sim::judge::stable::Setback;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::{End, Operation};

#[derive(Clone, Debug, Default, Hash)]
pub struct Floors {
    /// The highest floor that any node has raised.
    highest: u32,
    checked: u64,
}

impl Floors {
    /// Returns the number of sweeps that have been checked.
    pub fn checked(&self) -> u64 {
        self.checked
    }

    pub fn highest(&self) -> u32 {
        self.highest
    }

    /// Records a floor without checking it. For example, a floor may take effect only after a restart.
    pub fn note(&mut self, floor: u32) {
        self.highest = self.highest.max(floor);
    }

    /// Checks the writes below a floor that `first` has just raised, unless another node has raised it already. No
    /// replica can have removed their tombstones yet.
    pub fn raised(&mut self, first: &Subject) -> Option<Finding> {
        let Subject { world, ghost, stable, node, .. } = *first;
        let swept = self.highest..node.floor();
        if swept.is_empty() || !ghost.is_quiet() || world.scenario().may_force() {
            return None;
        }
        self.checked += 1;
        let mut stores: SortedMap<usize, Option<Remains>> = SortedMap::new();
        let mut lacks = |replica: &Subject, write: &Operation, dot: Dot| {
            if stable
                .clock(replica.host, &write.key)
                .is_some_and(|clock| !clock.is_empty() && clock.covers(dot))
            {
                return false;
            }
            let store = stores.entry(replica.host).or_insert_with(|| replica.after_kill());
            let held = store.as_mut().and_then(|store| store.load(&write.key));
            held.is_some_and(|held| held.is_empty() || !held.clock().covers(dot))
        };
        for write in world.history().iter().filter(|write| !write.is_strong) {
            let End::Written { dot, durable, hints, .. } = write.result else { continue };
            if !swept.contains(&dot.series()) || durable + hints == 0 || ghost.is_abandoned(write) {
                continue;
            }
            let hosts = node.replicas(&write.key).iter().filter_map(|&replica| host_of(replica));
            let mut replicas = hosts.filter_map(|host| Subject::on(host, world, ghost, stable));
            // A node with other layouts may have removed the key, and a table repair may have destroyed it.
            let is_bound = |it: &Subject| it.node.placement() == node.placement() && it.has_lost_nothing();
            if let Some(replica) = replicas.find(|replica| is_bound(replica) && lacks(replica, write, dot)) {
                let deed = format!(
                    "raised its floor to {}, but n{} lacks the older write {write}",
                    swept.end,
                    replica.host + 1
                );
                return Some(
                    first.finding("floor-too-high", Some(&write.key), &deed).on_host(replica.host).by(write),
                );
            }
        }
        None
    }
}

/// Checks that a key's clock still covers all that it used to cover on this disk. Otherwise, the replica would accept
/// deleted values again.
pub fn set_back(Setback { key, before, after, was_removed }: &Setback, node: &Subject) -> Option<Finding> {
    let is_strong = node.node.placement().is_none_or(|placement| placement.is_strong(key));
    if is_strong || !node.has_lost_nothing() {
        return None;
    }
    let mut dots = before.entries().iter().chain(before.cloud()).copied();
    let deed = if *was_removed {
        // Only the floor remembers a removed key, so the key must inherit it.
        let [floor, inherited] = [node.node.floor_of(key), after.floor()].map(Clock::of_floor);
        // A transfer stores a page's tombstones as they are, and only then extends the floor to their slots.
        let is_gained = node.node.placement().is_some_and(|it| it.gains(node.node.id(), slot_of(key)));
        let is_kept = |dot| inherited.covers(dot) || is_gained && after.covers(dot);
        let dot = dots.find(|&dot| floor.covers(dot) && !is_kept(dot))?;
        format!("stored the swept key {key:?} again, but without the floor that covers its write {dot}")
    } else {
        let dot = dots.find(|&dot| !after.covers(dot))?;
        format!("stored {key:?} with the clock {after}, which no longer covers the write {dot}")
    };
    Some(node.finding("clock-set-back", Some(key), &deed))
}
