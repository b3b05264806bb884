//! [`Scenario`]: the specification of a run.
//!
//! A scenario file is read in two steps. First, the parser deserialises it into the types in the `file` module. Then
//! the `meaning` module applies defaults and checks that the settings are consistent. Every error message points to a
//! location in the file and states what is allowed there.

pub mod adversary;
mod checked;
mod clients;
pub mod draw;
pub mod edition;
mod expect;
pub mod expectation;
mod faults;
mod file;
pub mod guarantee;
pub mod heal;
mod limits;
mod meaning;
mod operations;
mod place;
pub mod rates;
mod read;
pub mod schema;
pub mod swarm;
mod text;
mod timing;
pub mod verdict;

use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
#[cfg(test)]
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::id::Address;
use crate::base::rng::Ppm;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::Join;
use crate::node::config::Config;
use crate::node::consistency::{Consistency, Durability, Options};
use crate::quorum::tally::Level;
use crate::sim::scenario::adversary::AdversaryPlan;
use crate::sim::scenario::expectation::Expect;
use crate::sim::scenario::heal::HealPlan;
use crate::sim::scenario::rates::Rate;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::addresses::Addressing;
use crate::sim::world::clock::ClockPlan;
use crate::sim::world::fault::{Action, Fault, FaultKind};
use crate::sim::world::host::DiskPlan;
use crate::sim::world::network::NetworkPlan;
use crate::sim::world::timing::Timing;
use crate::sim::world::workload::plan::ClientPlan;

/// The name of every simulated cluster. A context token is valid only in clusters that share the issuing cluster's
/// name.
pub const CLUSTER: &str = "kvsim";

/// The value that takes the place of the seed, if a scenario has one. Hashes exclude it, because a world contains the
/// seed that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entropy(pub Option<u64>);

impl Hash for Entropy {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}

/// The name of a scenario. Hashes exclude the name, because it has no effect on a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioName(pub String);

impl Hash for ScenarioName {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}

impl fmt::Display for ScenarioName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl Deref for ScenarioName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// A validated scenario.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Scenario {
    pub name: ScenarioName,
    /// The configurations of nodes n1, n2, and so on.
    pub nodes: Vec<Config>,
    /// The number of founding nodes. The first `founders` nodes are up when the run starts and form the cluster.
    pub founders: usize,
    /// `None` if frames find their recipients by ID.
    pub addressing: Option<Addressing>,
    pub random_ids: bool,
    /// The length of the phase in which clients send requests and faults occur.
    pub duration: Duration,
    /// The maximum time that the cluster may take to recover after the clients have stopped and all faults have ended.
    pub settle: Duration,
    /// The hosts that die for good when the faults end.
    pub casualties: Vec<usize>,
    /// The maximum number of events in a run.
    pub events_max: u64,
    pub heal: HealPlan,
    /// The interval between requests for a page of keys, if there are any.
    pub list_every: Option<Duration>,
    /// The probability that a fact's first occurrence leads to a rehearsal.
    pub rehearse: Ppm,
    /// Whether the world shows the judge each request, response and outcome.
    pub transcripts: bool,
    /// The number of chores that follow the recovery, or zero if the run has no epilogue.
    pub epilogue: u32,
    pub network: NetworkPlan,
    pub disk: DiskPlan,
    pub timing: Timing,
    pub entropy: Entropy,
    /// The CPU time per step on every host, or `None` to choose a random value for each host.
    pub step: Option<Duration>,
    pub clocks: ClockPlan,
    /// One plan per client group.
    pub clients: Vec<ClientPlan>,
    pub faults: Vec<Fault>,
    pub rates: Vec<Rate>,
    /// The fault kinds that a swarm may choose from.
    pub swarm: Vec<FaultKind>,
    pub adversary: Option<AdversaryPlan>,
    /// Whether faults may destroy the last copy of an acknowledged version.
    pub unrestricted: bool,
    pub edition: edition::Edition,
    pub expect: Expect,
    pub regression: Option<Regression>,
}

/// The outcome of an earlier run. A replay must produce the same verdict.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Regression {
    pub seed: u64,
    pub verdict: Verdict,
    pub trace_hash: Option<u64>,
    pub state_hash: Option<u64>,
    pub recorded: Option<Recorded>,
    /// A description of what went wrong in the earlier run.
    pub story: String,
}

/// Additional results from an earlier run. A replay reports any deviation from them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Recorded {
    pub events: u64,
    /// The numbers of operations that succeeded, were rejected, and had an unknown outcome, respectively.
    pub ok: u64,
    pub rejected: u64,
    pub unknown: u64,
    /// The names of the checks that failed.
    pub failed: Vec<String>,
}

impl Scenario {
    /// Returns the time at which the last group of clients stops.
    pub fn clients_stop(&self) -> Instant {
        let stop = self.clients.iter().map(|plan| plan.stop).max().unwrap_or_default();
        stop.min(Instant::ZERO + self.duration)
    }

    /// Returns whether the run depends on the seed.
    pub fn needs_seed(&self) -> bool {
        self.entropy.0.is_none()
    }

    /// Returns an upper bound on any node's wall-clock error during the run, or `None` if there is no useful bound.
    pub fn clock_error(&self) -> Option<Duration> {
        let aims = self.adversary.iter().flat_map(|adversary| &adversary.aims).flat_map(|(_, kinds)| kinds);
        let mut drawn = self.swarm.iter().chain(aims).copied().chain(self.rates.iter().map(|rate| rate.kind));
        if drawn.any(|kind| kind == FaultKind::Clock) {
            return None;
        }
        let faults = self.faults.iter().filter_map(|fault| match fault.action {
            Action::Clock { which, what, .. } => Some((which, what)),
            _ => None,
        });
        self.clocks.error(Duration(self.duration.0.saturating_add(self.settle.0)), faults)
    }

    /// Returns the index of the node at the given address.
    pub fn number(&self, address: &Address) -> Option<usize> {
        self.nodes.iter().position(|config| config.address == *address)
    }

    /// Returns every value that N takes during the run: the initial value and each value set by an operator.
    pub fn orders_of_n(&self) -> impl Iterator<Item = u8> {
        let orders = self.faults.iter().filter_map(|fault| fault.action.replicas());
        core::iter::once(self.nodes[0].n).chain(orders)
    }

    /// Returns the maximum number of replicas per key. A small cluster may have fewer replicas than configured. During
    /// a layout change, both the old and the new replicas count.
    pub fn replicas(&self) -> u8 {
        let n = self.orders_of_n().max().unwrap_or(1).min(u8::try_from(self.nodes.len()).unwrap_or(u8::MAX));
        if self.changes_layout() { 2 * n } else { n }
    }

    /// Returns whether any two nodes run on the same machine.
    pub fn has_shared_machine(&self) -> bool {
        let nodes = &self.nodes;
        (0..nodes.len()).any(|at| nodes[..at].iter().any(|other| other.site.shares_host(&nodes[at].site)))
    }

    /// Returns the minimum number of replicas per key. The result allows for a temporarily smaller cluster, because
    /// some nodes may leave before others join.
    pub fn fewest_replicas(&self) -> u8 {
        if self.may_force() {
            return 1;
        }
        // Aborting a replacement removes the new node without bringing back the old one.
        let replaced = self.faults.iter().filter(|fault| fault.action.kind() == FaultKind::Replace).count();
        let leavers =
            self.nodes.len() - self.members() + if self.has_open_membership() { replaced } else { 0 };
        let members = usize::from(self.nodes[0].founders).saturating_sub(leavers).max(1);
        self.orders_of_n().min().unwrap_or(1).min(u8::try_from(members).unwrap_or(u8::MAX))
    }

    /// Returns whether the layout changes after the cluster has formed.
    pub fn changes_layout(&self) -> bool {
        usize::from(self.nodes[0].founders) < self.nodes.len()
            || self.members() < self.nodes.len()
            || self.orders_of_n().count() > 1
            || self.has_open_membership()
            || self
                .faults
                .iter()
                .any(|fault| matches!(fault.action, Action::Replace { .. } | Action::Configure { .. }))
    }

    /// Returns whether an operator may force a layout, which voids the guarantees of quorums.
    pub fn may_force(&self) -> bool {
        self.forces_takeovers()
            || self.faults.iter().any(|fault| matches!(fault.action, Action::Force { .. }))
    }

    /// Returns whether an operator forces a layout whenever replaced nodes leave the members without a majority.
    pub fn forces_takeovers(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.action, Action::Replace { force: true, .. }))
    }

    /// Returns whether an operator orders `node` to leave at any point in the run.
    pub fn removes(&self, node: usize) -> bool {
        self.faults.iter().any(|fault| fault.action.leavers().contains(&node))
    }

    /// Returns whether the final membership depends on the load or on the cluster's state when an operator intervenes.
    pub fn has_open_membership(&self) -> bool {
        self.nodes.iter().any(|node| node.join == Join::Spare)
            || self
                .faults
                .iter()
                .any(|fault| matches!(fault.action, Action::Abort { .. } | Action::Force { .. }))
    }

    /// Returns whether every client request requires responses from a majority of the replicas. Stand-ins do not count
    /// as replicas.
    pub fn is_strict(&self) -> bool {
        let is_strict =
            |asked: &Consistency| (asked.r, asked.w, asked.sloppy) == (Level::Quorum, Level::Quorum, false);
        self.clients.iter().all(|plan| is_strict(&plan.options.resolve(&self.nodes[0].consistency)))
    }

    /// Returns, for each client, whether its reads and writes all use strict majorities that are on disk.
    pub fn strict_clients(&self) -> Vec<bool> {
        let is_majority = |level| matches!(level, Level::Quorum | Level::All);
        let of_group = |plan: &ClientPlan| {
            let Consistency { r, w, dw, sloppy, .. } = plan.options.resolve(&self.nodes[0].consistency);
            let is_strict = is_majority(r) && is_majority(w) && dw == Durability::AsAcknowledged && !sloppy;
            std::iter::repeat_n(is_strict, plan.count as usize)
        };
        self.clients.iter().flat_map(of_group).collect()
    }

    /// Returns the number of members that remain after all departures.
    pub fn members(&self) -> usize {
        (0..self.nodes.len()).filter(|&node| !self.removes(node)).count()
    }

    /// Returns the maximum time allowed for news of a node's failure or recovery to spread. Acting on stale information
    /// for longer than this is a violation.
    pub fn news_within(&self) -> Duration {
        let config = &self.nodes[0];
        let every = |rounds: u32| config.gossip_every.saturating_mul(rounds.into());
        let doublings = usize::BITS - self.nodes.len().saturating_sub(1).leading_zeros();
        // Each round of gossip doubles the number of nodes that have heard the news. Because frames may be lost, the
        // limit is twice the number of rounds needed to reach all nodes, plus four.
        self.expect
            .news_rounds
            .map_or_else(|| Duration(config.suspect_after.0 + every(2 * doublings + 4).0), every)
    }
}

/// The minimum quorum sizes for a request, as calculated by the simulator. For a zone-based consistency level, the size
/// depends on the key ([`Places`](crate::sim::judge::promise::Places)), so this type assumes a size of 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asked {
    /// The number of nodes that must acknowledge a write.
    pub acks: u8,
    /// The number of nodes that must have a write on disk, as data or as a hint.
    pub copies: u8,
    /// The number of replicas that must have a write on disk.
    pub disks: u8,
    /// The number of replicas that must have a read's result on disk.
    pub sources: u8,
}

impl Asked {
    /// Returns the requirements of a request with the given `options`, sent to a node with the given `config`.
    pub fn of(options: &Options, config: &Config) -> Asked {
        let default = config.consistency;
        let zones = options.zones.unwrap_or(default.zones);
        let floors = fewest(options.pw.unwrap_or(default.pw), config.n).max(zones);
        let w = fewest(options.w.unwrap_or(default.w), config.n);
        let acks = w.max(floors);
        let (copies, disks) = match options.dw.unwrap_or(default.dw) {
            Durability::AsAcknowledged if options.sloppy.unwrap_or(default.sloppy) => (acks, floors),
            Durability::AsAcknowledged => (acks, acks),
            // Only the specified number of replicas need to have the write on disk.
            Durability::Replicas(level) => (fewest(level, config.n), fewest(level, config.n)),
        };
        let r = fewest(options.r.unwrap_or(default.r), config.n);
        let least = fewest(options.pr.unwrap_or(default.pr), config.n).max(zones);
        let sources = if options.sloppy.unwrap_or(default.sloppy) { least } else { least.max(r) };
        Asked { acks, copies, disks, sources }
    }
}

/// Returns the smallest number of replicas that a consistency level may require. (For a zone-based level, the actual
/// number depends on the layout.) This function deliberately duplicates the nodes' own calculation: a judge must not
/// rely on the code under test.
fn fewest(level: Level, n: u8) -> u8 {
    match level {
        Level::One | Level::LocalQuorum | Level::EachQuorum => 1,
        Level::Quorum => n / 2 + 1,
        Level::All => n,
        Level::Count(count) => count,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_determine_how_many_acknowledgements_a_write_needs() {
        let asked = |cluster: &str, clients: &str| {
            let text = format!("[cluster]\nnodes = 5\n{cluster}\n[run]\nduration = \"9s\"\n{clients}");
            let scenario = Scenario::read(&text, "levels").expect("a scenario");
            let Asked { acks, disks, .. } = Asked::of(&scenario.clients[0].options, &scenario.nodes[0]);
            (acks, disks)
        };
        assert_eq!(asked("", ""), (2, 0));
        assert_eq!(asked("consistency = \"quorum\"", ""), (2, 2));
        assert_eq!(asked("", "[clients]\nconsistency = \"quorum\"\nw = 1"), (1, 1));
        assert_eq!(asked("", "[clients]\nw = 1\npw = 2"), (2, 2));
        assert_eq!(asked("", "[clients]\nw = \"all\"\ndw = 1"), (3, 1));
        assert_eq!(asked("", "[clients]\npw = \"all\"\ndw = \"local-quorum\""), (3, 1));
        let zones = "zones = [\"a\", \"a\", \"b\", \"b\", \"c\"]";
        assert_eq!(asked(zones, "[clients]\nw = 1\nzones = 2"), (2, 2));
    }
}
