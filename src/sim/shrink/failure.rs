//! [`Failure`]: what is wrong with a run. Two runs fail in the same way if their failures are equal.

use core::fmt;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::state_hash;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::{Finding, NOT_MEASURED};
use crate::sim::judge::figures::Figures;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::fault::spans;
use crate::sim::world::operation::End;

/// The limits that an `[expect]` table may contain, each with the check that enforces it.
pub const LIMITS: [(&str, &str); 19] = [
    ("availability", "availability"),
    ("failures", "availability"),
    ("served", "served"),
    ("sloppy_sequence", "sloppy-sequence"),
    ("last_read", "last-read"),
    ("throughput", "throughput"),
    ("latency", "latency"),
    ("staleness", "staleness"),
    ("never", "never"),
    ("at_most", "never"),
    ("by", "deadline"),
    ("overhead", "overhead"),
    ("slowdown", "slowdown"),
    ("latency_during_change", "slowdown"),
    ("growth", "growth"),
    ("clock_entries", "clocks"),
    ("gossip_bytes", "cost"),
    ("state_bytes", "cost"),
    ("same_placement", "cost"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    pub verdict: Verdict,
    /// The name of the check that failed, or `panic`.
    pub check: String,
    /// The kind of finding or, for a panic, the panic message with digits removed.
    pub kind: String,
    /// Whether a client read the inconsistent key and only read repair could have fixed that key. Without the read, the
    /// replicas would differ even in a correct store.
    pub despite_read: bool,
    /// For a wrong last read, a hash of the key's operations and their results. The expected values depend on all of
    /// them, so even a correct store would fail the check in a run without one of them.
    pub operations: Option<u64>,
}

impl Failure {
    pub fn new(verdict: Verdict, check: &str, kind: &str) -> Failure {
        Failure { verdict, check: check.into(), kind: kind.into(), despite_read: false, operations: None }
    }

    /// Returns whether the two failures differ at most in the operations that led to them.
    pub fn has_symptom_of(&self, other: &Failure) -> bool {
        *other == Failure { operations: other.operations, ..self.clone() }
    }

    /// Returns whether the run violated a limit in `[expect]`. Such a limit applies only to the scenario's own cluster,
    /// settings and schedule.
    pub fn is_over_limit(&self) -> bool {
        LIMITS.iter().any(|(_, check)| *check == self.check)
    }

    /// Returns whether the failure keeps its meaning only under a steady load. A transfer runs at full speed while
    /// no clients are active, so it delays isolated operations even in a correct store.
    pub fn needs_steady_load(&self) -> bool {
        self.check == "slowdown" || self.needs_whole_load()
    }

    /// Returns whether the generated load must stay as it is. Even a correct store loses throughput if a group stops
    /// early, or if a fault stalls the only remaining client.
    pub fn needs_whole_load(&self) -> bool {
        self.check == "throughput"
    }

    /// Returns whether a plan must also pass without one of its client groups or faults. Any run misses a deadline once
    /// the cause of the expected fact is removed, and any run loses throughput once its clients pause.
    pub fn needs_obstacle(&self) -> bool {
        self.is_missed_deadline() || self.needs_whole_load()
    }

    pub fn is_missed_deadline(&self) -> bool {
        self.check == "deadline"
    }

    /// Returns whether a correct store avoids this failure no matter how many frames are lost or delayed. Even a
    /// correct store may violate a limit, or fail to recover if its repair frames are lost.
    pub fn survives_any_timing(&self) -> bool {
        self.verdict == Verdict::Safety && !self.is_over_limit()
    }

    /// Returns all failures of a run, each with the first finding that exhibits it. The primary failure comes first.
    /// The list is empty unless the verdict is `safety` or `liveness`.
    pub fn all(ended: &Ended) -> Vec<(Failure, Option<Finding>)> {
        let verdict = ended.verdict;
        if !matches!(verdict, Verdict::Safety | Verdict::Liveness) {
            return Vec::new();
        }
        let mut all: Vec<(Failure, Option<Finding>)> = Vec::new();
        for check in ended.checks.iter().filter(|check| !check.ok) {
            for finding in &check.findings {
                // If a copy of the world did not recover, the findings of several checks are combined into one result,
                // and each finding names the check that produced it.
                let check = if finding.check.is_empty() { check.name } else { finding.check };
                let key = finding.key.as_ref().filter(|_| finding.kind == "data-differs");
                let despite_read = key.is_some_and(|key| awaits_read_repair(&ended.world, key));
                let is_queued = check == "latency" && finding.kind != NOT_MEASURED && is_queued(&ended.world);
                let kind = if is_queued { "queued-in-client" } else { finding.kind };
                let misread = finding.key.as_ref().filter(|_| check == "last-read");
                let operations = misread.map(|key| hash_of_operations(&ended.world, key));
                let failure = Failure { despite_read, operations, ..Failure::new(verdict, check, kind) };
                if !all.iter().any(|(known, _)| *known == failure) {
                    all.push((failure, Some(finding.clone())));
                }
            }
        }
        if ended.checks.is_empty() {
            let reason = ended.reasons.first().map_or("", |reason| reason.as_str());
            let message = reason.split_once(": ").map_or(reason, |(_, message)| message);
            let kind: String = message.chars().filter(|letter| !letter.is_ascii_digit()).collect();
            all.push((Failure::new(verdict, "panic", &kind), None));
        }
        all
    }
}

/// Hashes the requests for a key, whether each one succeeded, and the values that the reads returned. Siblings
/// may be expected only because a fault has kept two writes apart, so the number of faults then counts too.
fn hash_of_operations(world: &World, key: &Bytes) -> u64 {
    let operations = world.history().iter().filter(|one| one.key == *key).map(|one| {
        let found = if let End::Found { values, .. } = &one.result { Some(values) } else { None };
        (one.kind, &one.value, one.class(), found)
    });
    let mut expected = world.scenario().expect.last_read.iter();
    let expects_siblings = expected.any(|(name, values)| *name.as_bytes() == **key && values.len() > 1);
    let faults = expects_siblings.then(|| world.effects().iter().filter(|effect| effect.effective).count());
    state_hash(&(operations.collect::<Vec<_>>(), faults))
}

/// Returns whether the latencies would be within their limits if no operation had waited for its client. In a plan,
/// one slow operation makes all those listed behind it late, which must not pass for many slow operations.
fn is_queued(world: &World) -> bool {
    world.scenario().expect.latency.iter().all(|(kind, limits)| {
        let figures = Figures::latencies(world.history().iter().filter(|one| one.kind == *kind));
        figures.without_waiting().counted(limits).is_none()
    })
}

/// Returns whether the last operation on a key was a successful read and Merkle exchanges are too infrequent to repair
/// the key. The read counts only if it started so long after all faults and writes that it could reach every replica.
fn awaits_read_repair(world: &World, key: &Bytes) -> bool {
    let scenario = world.scenario();
    if scenario.nodes[0].exchange_every <= scenario.settle {
        return false;
    }
    let mut operations = world.history().iter().rev().filter(|operation| operation.key == *key);
    let Some(read) = operations.next().filter(|last| matches!(last.result, End::Found { .. })) else {
        return false;
    };
    let written = operations.find(|operation| operation.is_write()).map(|write| write.start);
    let ends = spans(world.faults(), world.effects(), world.now()).map(|(_, ended)| ended);
    ends.chain(written).all(|end| read.start.since(end) > scenario.news_within())
}

/// Formats a failure as, for example, `safety, recency: stale-read`.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { verdict, check, kind, despite_read, .. } = self;
        write!(f, "{verdict}, {check}: {kind}{}", if *despite_read { " after a read" } else { "" })
    }
}
