//! [`Record`]: the result of one run, with everything that summaries, comparisons and replays need.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::{Deserialize, Serialize};

use super::load::Loaded;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::sim::drive::run::Ended;
use crate::sim::report::stats::{self, Classes};
use crate::sim::report::{json, text};
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::disk::Cost;
use crate::sim::world::operation::{Class, Operation};

/// The result of a run, fully determined by the scenario and seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The scenario path, as given on the command line.
    pub scenario: String,
    pub seed: u64,
    #[serde(with = "by_name")]
    pub verdict: Verdict,
    /// The verdict with its reasons, or an empty string if the run passed.
    pub reason: String,
    pub trace_hash: String,
    pub state_hash: String,
    pub events: u64,
    pub sim_ns: u64,
    pub ops: Ops,
    /// The checks that failed.
    pub failed: Vec<String>,
    /// The facts that occurred.
    pub facts: Vec<String>,
    /// How often each of these facts occurred.
    pub counts: SortedMap<String, u64>,
    /// The figures for which less is better. Latencies are in microseconds, and the recovery time is in milliseconds.
    pub costs: SortedMap<String, u64>,
    /// For each kind of fault, the facts that occurred during or shortly after a fault of that kind.
    pub met: SortedMap<String, Vec<String>>,
    /// The challenges that reached a verdict, or `None` if the scenario poses none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub challenges: Option<Vec<String>>,
    pub faults: SortedMap<String, Fault>,
    pub replay: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ops {
    pub ok: u64,
    pub rejected: u64,
    pub unknown: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fault {
    pub attempted: u64,
    pub effective: u64,
}

impl Record {
    pub fn new(loaded: &Loaded, ended: &Ended) -> Record {
        let world = &ended.world;
        let Classes { ok, rejected, unknown } = Classes::of(world.history());
        let faults = stats::faults(world).into_iter().map(|count| {
            let stats::FaultCount { kind, attempted, effective, .. } = count;
            (kind.to_string(), Fault { attempted, effective })
        });
        let failed = ended.checks.iter().filter(|check| !check.ok);
        let facts =
            || world.facts().filter(|fact| fact.1 > 0).map(|(fact, count)| (fact.name().into(), count));
        let challenges = ended.judge.rehearsals().challenges();
        Record {
            scenario: loaded.path.display().to_string(),
            seed: ended.seed,
            verdict: ended.verdict,
            reason: if ended.verdict == Verdict::Pass { String::new() } else { text::verdict(ended) },
            trace_hash: json::hash(world.trace_hash()),
            state_hash: json::hash(ended.state_hash()),
            events: world.events(),
            sim_ns: world.now().0,
            ops: Ops { ok, rejected, unknown },
            failed: failed.map(|check| check.name.to_string()).collect(),
            facts: facts().map(|(name, _)| name).collect(),
            counts: facts().collect(),
            costs: costs(ended),
            met: met(world),
            challenges: challenges.map(|names| names.iter().map(|&name| name.into()).collect()),
            faults: faults.collect(),
            replay: loaded.replay_line(ended),
        }
    }

    pub fn passed(&self) -> bool {
        self.verdict == Verdict::Pass
    }
}

fn met(world: &World) -> SortedMap<String, Vec<String>> {
    let mut met: SortedMap<String, Vec<String>> = SortedMap::new();
    for (fact, kind) in world.pairs() {
        met.entry(kind.to_string()).or_default().push(fact.name().into());
    }
    met
}

/// Serialises a verdict using the name shown in reports.
mod by_name {
    use std::string::String;

    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::Serializer;

    use crate::sim::scenario::verdict::Verdict;

    pub fn serialize<S: Serializer>(verdict: &Verdict, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(verdict.name())
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Verdict, D::Error> {
        let name = String::deserialize(deserializer)?;
        Verdict::parse(&name).ok_or_else(|| D::Error::custom(std::format!("unknown verdict {name}")))
    }
}

/// Returns the figures of a run for which less is better. Those that are zero are omitted.
fn costs(Ended { world, judge, .. }: &Ended) -> SortedMap<String, u64> {
    let history = world.history();
    let failed = |class| history.iter().filter(|operation| operation.class() == class).count() as u64;
    let disks = |figure: fn(&Cost) -> u64| world.hosts().iter().map(|host| figure(&host.spent)).sum();
    let mut costs: SortedMap<String, u64> = [
        ("rejected operations", failed(Class::Rejected)),
        ("unknown outcomes", failed(Class::Unknown)),
        ("recovery time", world.now().since(Instant::ZERO + world.scenario().duration).as_millis()),
        ("syncs", disks(|cost| cost.syncs)),
        ("bytes read from disk", disks(|cost| cost.read_bytes)),
        ("bytes written to disk", disks(|cost| cost.append_bytes)),
        ("disk space", world.hosts().iter().map(|host| host.disk.used()).sum()),
    ]
    .map(|(name, value)| (name.to_string(), value))
    .into();
    for (name, is_write) in [("read", false), ("write", true)] {
        let of_kind = history.iter().filter(|operation: &&Operation| operation.is_write() == is_write);
        if let Some(latency) = stats::latency(of_kind) {
            let named = [("p50", latency.p50), ("p90", latency.p90), ("p99", latency.p99)];
            costs.extend(named.map(|(rank, nanos)| (format!("{name} latency {rank}"), nanos / 1_000)));
        }
    }
    for sent in judge.spending().sent() {
        costs.insert(format!("{} frames", sent.kind), sent.frames);
        costs.insert(format!("{} bytes", sent.kind), sent.bytes);
    }
    costs.retain(|_, value| *value > 0);
    costs
}
