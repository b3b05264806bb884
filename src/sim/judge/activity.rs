//! [`Activity`]: what the nodes do during a period in which they should be idle.

use std::format;
use std::vec::Vec;

use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::repair::exchange::Exchange;
use crate::sim::judge::check::finding::Finding;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::observation::Observation;
use crate::sim::world::timing::kind_of;

/// The most frames that a node may receive per interval of its fastest timer.
const FRAMES_MAX: u64 = 60;
/// The most wake-ups in such an interval.
const WAKES_MAX: u64 = 12;
/// The most syncs that one of the [`CHORES`] may take.
const SYNCS_MAX: u64 = 12;
/// The reasons for which an idle node writes. For example, it renews its log from time to time.
const CHORES: [Fact; 4] = [Fact::MemtableFlushed, Fact::TablesCompacted, Fact::SeriesBegun, Fact::SweepEnded];

pub struct Activity {
    end: Instant,
    span: Duration,
    /// How often the fastest timer fires in the period.
    intervals: u64,
    hosts: Vec<EventCounts>,
    /// The first frame that an idle node would not send.
    work: Option<Finding>,
}

#[derive(Clone, Default)]
struct EventCounts {
    frames: u64,
    wakes: u64,
    syncs: u64,
    chores: u64,
}

impl Activity {
    /// Starts a period that lasts until `end`.
    pub fn new(world: &World, end: Instant) -> Activity {
        let (config, span) = (&world.scenario().nodes[0], end.since(world.now()));
        let timers = [config.exchange_every, config.scrub_every].into_iter().filter(|it| it.0 > 0);
        let intervals = span.0.div_ceil(timers.fold(config.gossip_every, Duration::min).0);
        Activity {
            end,
            span,
            intervals,
            hosts: std::vec![EventCounts::default(); world.hosts().len()],
            work: None,
        }
    }

    /// Counts an event that is about to happen.
    pub fn count(&mut self, event: &Event) {
        match *event {
            Event::Deliver { to, .. } => self.hosts[to as usize].frames += 1,
            Event::Wake { node, .. } => self.hosts[node as usize].wakes += 1,
            Event::Synced { node, .. } => self.hosts[node as usize].syncs += 1,
            _ => {}
        }
    }

    /// Records the effects of the last event.
    pub fn observe(&mut self, world: &World) {
        for observation in world.observations() {
            match observation {
                Observation::Reached { host, fact, .. } if CHORES.contains(fact) => {
                    self.hosts[*host].chores += 1;
                }
                Observation::Sent { from, to, message, .. } if self.work.is_none() => {
                    self.work = kind_of_work(message, world.scenario()).map(|kind| {
                        let text = format!(
                            "n{} still sends {kind} frames to n{} long after the recovery",
                            from + 1,
                            to + 1
                        );
                        Finding::new("endless-work", text).on_host(*from).at(world.now())
                    });
                }
                _ => {}
            }
        }
    }

    /// Returns the first sign that a node was not idle.
    pub fn excess(self) -> Option<Finding> {
        let busy_loop = |(host, counts): (usize, &EventCounts)| {
            let limits = [
                ("incoming frames", counts.frames, FRAMES_MAX * self.intervals),
                ("wake-ups", counts.wakes, WAKES_MAX * self.intervals),
                // A chore may also straddle the end of the period.
                ("syncs", counts.syncs, SYNCS_MAX * counts.chores + SYNCS_MAX / 2),
            ];
            let (what, count, most) = limits.into_iter().find(|(_, count, most)| count > most)?;
            let text = format!(
                "n{} had {count} {what} in {} of idleness, above the limit of {most}",
                host + 1,
                self.span
            );
            Some(Finding::new("busy-loop", text).on_host(host).at(self.end))
        };
        self.work.or_else(|| self.hosts.iter().enumerate().find_map(busy_loop))
    }
}

/// Returns the kind of work that `message` belongs to, or `None` if it is routine.
fn kind_of_work(message: &Message, scenario: &Scenario) -> Option<&'static str> {
    match message {
        Message::Exchange(exchange) | Message::Tagged(_, exchange) => match **exchange {
            Exchange::Groups { .. } => None,
            // Sweeps go on until the stamp of every tombstone is in the past.
            Exchange::Census { .. } | Exchange::Agreed { .. } => {
                scenario.clock_error().filter(|&error| error <= Duration::from_secs(1)).map(|_| "sweep")
            }
            _ => Some("repair"),
        },
        // Nodes keep pinging over links that are too slow for their timeout.
        Message::Ping(_) => (scenario.network.latency_max
            < scenario.nodes[0].consistency.timeout.divided(100))
        .then_some("ping"),
        _ => Some(kind_of(message)).filter(|kind| !["gossip", "time"].contains(kind)),
    }
}
