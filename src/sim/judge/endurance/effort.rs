//! [`Effort`]: how busy the nodes are while faults last and clients are quiet.

use std::format;

use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::sim::judge::check::finding::Finding;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::observation::Observation;
use crate::sim::world::timing::kind_of;

/// The number of times that each host has done each kind of thing.
#[derive(Clone, Debug, Default, Hash)]
pub struct Effort(SortedMap<(usize, &'static str), u64>);

impl Effort {
    /// Counts the frames of the last event, and the `next` event itself.
    pub fn count(&mut self, world: &World, next: &Event) {
        for observation in world.observations() {
            if let Observation::Sent { from, message, .. } = observation {
                *self.0.entry((*from, kind_of(message))).or_default() += 1;
            }
        }
        if let (kind @ ("wake" | "synced"), host) = next.label() {
            *self.0.entry((host as usize, kind)).or_default() += 1;
        }
    }

    /// Returns the first count that is too high for a period of length `span`.
    pub fn excess(&self, span: Duration, world: &World) -> Option<Finding> {
        let (config, nodes) = (&world.scenario().nodes[0], world.hosts().len() as u64);
        let timers = [config.exchange_every, config.scrub_every].into_iter().filter(|it| it.0 > 0);
        let rounds = span.0.div_ceil(timers.fold(config.gossip_every, Duration::min).0) + 1;
        self.0.iter().find_map(|(&(host, kind), &count)| {
            let (most, what) = match kind {
                "wake" => (100, "wake-ups".into()),
                "synced" => (6, "syncs".into()),
                // Every peer offers a window of hints and repairs to a disk that refuses them, and expired keys are
                // read again and again. A node that cannot store a layout exchanges layouts with each such request.
                "store" | "stored" | "exchange" | "fetch" | "fetched" | "layout" => {
                    (100 * nodes, format!("{kind} frames"))
                }
                _ => (6 * nodes, format!("{kind} frames")),
            };
            let most = most * rounds;
            let text = format!(
                "n{} had {count} {what} in {span} without clients, above the limit of {most}",
                host + 1
            );
            (count > most).then(|| Finding::new("busy-loop", text).on_host(host))
        })
    }
}
