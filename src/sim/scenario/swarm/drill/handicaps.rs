//! Conditions that last for a whole drill. Each widens a race or disables a fallback that could hide a bug.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::stage::{FORMED, Stage};
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{ZONES, log, pick};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handicap {
    SlowDisks,
    /// The first node, which strikes hit most often, is the last to sync its own writes.
    OneSlowDisk,
    SmallTables,
    Jitter,
    Distance,
    Loss,
    Strict,
    Sloppy,
    WeakQuorums,
    FewReplicas,
    NoHints,
    SlowHandoff,
    NoExchange,
    /// Unlike `NoExchange`, this is not a fault, so the checks that need a healthy network still apply.
    RareExchange,
    EagerRepair,
    SlowTransfers,
    /// Even a small transfer has many pages, and bypasses the log.
    SmallBatches,
    /// Some frames of transfers and repairs reach the wrong node.
    Misrouting,
    Zones,
    SharedHosts,
    Sweeps,
    /// Not a handicap for the nodes, but a check that is too slow for every drill.
    Cleanup,
}

impl Handicap {
    /// Applies the handicap's settings, or returns the fault that it consists of.
    pub fn impose(self, draft: &mut Draft, stage: &Stage) -> Option<String> {
        let draws = &mut draft.stream("drill", &format!("{self:?}"), 0);
        let fault = |kind, details| Some(format!("{kind} = {{ at = '{FORMED}ms', {details} }}"));
        let latency =
            |min: u64, max: u64| format!("network.latency = {{ min = '{min}us', max = '{max}ms' }}");
        let settings = match self {
            Self::OneSlowDisk => return fault("lag", "node = 'n1', factor = 100"),
            Self::NoExchange => return fault("loss", "only = ['exchange'], share = '100%'"),
            Self::SlowTransfers => {
                return fault("delay", "only = ['exchange'], by = { min = '30ms', max = '90ms' }");
            }
            Self::Misrouting => return fault("misrouting", "only = ['exchange'], share = '30%'"),
            Self::SmallBatches => {
                format!("limits = {{ refetch_entries = 2, ingested_bytes = {} }}", log(draws, 256, 4_095))
            }
            Self::Zones => {
                format!("cluster.zones = {:?}", Vec::from_iter((0..stage.nodes).map(|_| pick(draws, &ZONES))))
            }
            Self::SharedHosts => {
                let hosts = (0..stage.nodes).map(|node| format!("h{}", node % (stage.nodes / 2).max(3)));
                format!("cluster.hosts = {:?}", Vec::from_iter(hosts))
            }
            Self::SlowDisks => format!("disk.sync = {{ min = '2ms', max = '{}ms' }}", log(draws, 16, 50)),
            Self::SmallTables => "storage = { memtable_bytes = 4096, cache_bytes = 0 }".into(),
            Self::Jitter => latency(200, log(draws, 8, 25)),
            Self::Distance => latency(10_000, 25),
            Self::Loss => format!("network = {{ loss = '{}%', duplication = '2%' }}", log(draws, 1, 7)),
            Self::Strict => "cluster.sloppy = false".into(),
            Self::Sloppy => "cluster.sloppy = true".into(),
            Self::WeakQuorums => "cluster = { r = 1, w = 1 }".into(),
            Self::FewReplicas => format!("cluster.n = {}", pick(draws, &[1, 2]).min(stage.nodes)),
            Self::NoHints => "limits.hints_bytes_max = 0".into(),
            Self::SlowHandoff => {
                // Gossip has to outrun the hints, because reads may miss a hint until gossip announces it.
                let gossip = "cluster = { gossip_every = '60ms', suspect_after = '240ms' }";
                format!("limits.hints_in_flight = 1\n{gossip}\n{}", latency(20_000, 25))
            }
            Self::RareExchange => "cluster.exchange_every = '10s'".into(),
            Self::EagerRepair => "cluster = { exchange_every = '150ms', scrub_every = '100ms' }".into(),
            Self::Cleanup => "expect.cleanup = '600s'\ncluster.sweep_every = '1s'".into(),
            Self::Sweeps => {
                format!(
                    "cluster = {{ exchange_every = '150ms', sweep_every = '{}ms' }}",
                    log(draws, 128, 1_000)
                )
            }
        };
        draft.suggest(&settings);
        None
    }
}
