//! [`Partition`]: how well the cluster served its clients during the first partition that the scenario specifies.

use std::format;
use std::string::String;
use std::vec::Vec;

use serde::Serialize;

use super::stats::{self, Classes};
use crate::sim::world::World;
use crate::sim::world::fault::Action;

/// Shares are in hundredths of a percent, and are `None` if there were no such operations.
#[derive(Serialize)]
pub struct Partition {
    from_ns: u64,
    to_ns: u64,
    /// The share of successful reads among those that started during the partition. `writes` is its counterpart.
    reads: Option<u64>,
    writes: Option<u64>,
    /// See [`stats::availability_by_time`].
    by_time: Option<u64>,
    /// The same figures in words.
    pub story: String,
}

impl Partition {
    pub fn of(world: &World) -> Option<Partition> {
        let (from, to) = stats::partition(world)?;
        let sides =
            world.faults().iter().zip(world.effects()).find_map(|(fault, effect)| match &fault.action {
                Action::Partition { sides, .. } if effect.began == Some(from) => Some(sides),
                _ => None,
            })?;
        let during = world.history().iter().filter(|operation| (from..to).contains(&operation.start));
        let [reads, writes] = [false, true]
            .map(|writes| Classes::of(during.clone().filter(|one| one.is_write() == writes)).availability());
        let by_time = stats::availability_by_time(world, from, to);
        let shares = [(reads, "reads"), (writes, "writes")].into_iter();
        let shares: Vec<String> = shares
            .filter_map(|(share, name)| Some(format!("{} of {name}", stats::percent(share?))))
            .collect();
        let mut story = format!("From {from} to {to}, the network was partitioned ({sides}).");
        if !shares.is_empty() {
            story.push_str(&format!(" During the partition, {} succeeded.", shares.join(" and ")));
        }
        story.extend(
            by_time.map(|share| {
                format!(" Weighted by waiting time, availability was {}.", stats::percent(share))
            }),
        );
        Some(Partition { from_ns: from.0, to_ns: to.0, reads, writes, by_time, story })
    }
}
