//! [`Renumberings`]: whether the nodes of a dissolved cluster have renumbered all their writes.
//!
//! A node may give up halfway, or may skip the keys in a damaged block. Old and new dots of the same increment can then
//! meet, and the increment counts twice, as the manual says.

use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::sim::world::World;

/// A node gives up after a minute without progress. The margin allows for a clock that runs fast.
const SURELY_PATIENT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, Hash)]
pub struct Renumberings {
    /// The hosts whose nodes are renumbering, each with the time of its first key.
    underway: SortedMap<usize, Instant>,
    may_be_partial: bool,
}

impl Renumberings {
    pub fn begin(&mut self, host: usize, now: Instant) {
        self.underway.entry(host).or_insert(now);
    }

    pub fn end(&mut self, world: &World, host: usize) {
        let is_late =
            self.underway.remove(&host).is_some_and(|began| world.now().since(began) > SURELY_PATIENT);
        let is_damaged =
            world.hosts()[host].disk.is_damaged() || world.has_failed_reads(host, Duration::ZERO);
        self.may_be_partial |= is_late || is_damaged;
    }

    pub fn note_stopped(&mut self, host: usize) {
        self.may_be_partial |= self.underway.remove(&host).is_some();
    }

    pub fn are_complete(&self) -> bool {
        self.underway.is_empty() && !self.may_be_partial
    }
}
