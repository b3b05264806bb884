//! [`SloppyReads`]: checks that a replica counts towards R only after the keepers of its hints have responded, or after
//! the read has given up on them.
//!
//! The history cannot show this rule. A read may miss a hinted write during a fault, and hints rarely outlast one.

use std::format;
use std::vec::Vec;

use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::node::coordinate::answer::Asker;
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::quorum::tally::Level;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::world::addresses::Addressing;
use crate::sim::world::observation::Observation;

/// The latest read on each host that has asked any keepers. Earlier reads go unchecked.
#[derive(Clone, Debug, Default, Hash)]
pub struct SloppyReads(SortedMap<usize, SloppyRead>);

#[derive(Clone, Debug, Hash)]
struct SloppyRead {
    /// The read's index in the history.
    operation: usize,
    op: OpId,
    /// The hosts that have not responded, each with a replica for which it keeps hints.
    keepers: Vec<(usize, NodeId)>,
}

impl SloppyReads {
    /// Records the keepers that the read `operation` has asked in the step that began it.
    pub fn began(&mut self, operation: usize, node: &Subject) {
        // If addresses change, the host that a request goes to need not be the one that the node meant.
        let has_moves =
            matches!(node.world.scenario().addressing, Some(Addressing::Fresh | Addressing::Recycled));
        if has_moves || !node.node.knows_keepers() {
            return;
        }
        let (key, hosts) = (&node.world.history()[operation].key, node.world.hosts());
        // A timer may start the node's own read in the same step.
        let is_for_client = |&op: &OpId| matches!(node.node.errand(op), Some(Errand::Read(Asker::Client(_))));
        let ops = node.world.observations().iter().filter_map(fetch).map(|it| it.0);
        // It may also resend the requests of an older read.
        let Some(op) = ops.filter(is_for_client).max() else { return };
        let replicas = node.node.replicas(key);
        let asked = node.world.observations().iter().filter_map(fetch).filter(|it| it.0 == op).map(|it| it.1);
        // Beyond the limit, a node is asked only as a stand-in. The coordinator may have used up one place itself.
        let asked = asked.take(hosts[node.host].config().limits.keepers_asked - 1);
        // A request for a node that has been replaced reaches its successor.
        let asked = asked.filter(|&host| hosts[host].replaced.is_none());
        let keepers = asked.filter(|&host| !replicas.contains(&hosts[host].id())).flat_map(|host| {
            let targets =
                replicas.iter().filter(move |&&target| node.node.expects_hints(hosts[host].id(), target));
            targets.map(move |&target| (host, target))
        });
        self.0.insert(node.host, SloppyRead { operation, op, keepers: keepers.collect() });
    }

    /// Takes note of the keepers' responses, and forgets a read once its coordinator has stopped waiting.
    pub fn observe(&mut self, observation: &Observation, step: &[Observation]) {
        if self.0.is_empty() {
            return;
        }
        match *observation {
            Observation::Sent { from, to, message: Message::Fetched { op, .. }, .. } => {
                if let Some(read) = self.0.get_mut(&to).filter(|read| read.op == op) {
                    read.keepers.retain(|&(keeper, _)| keeper != from);
                }
            }
            Observation::Sent { from: host, .. } | Observation::Reached { host, .. } => {
                let is_over = |read: &SloppyRead| {
                    read.ends_wait(observation)
                        && !step.contains(&Observation::ReadBegan { host, operation: read.operation })
                };
                if self.0.get(&host).is_some_and(is_over) {
                    self.0.remove(&host);
                }
            }
            _ => {}
        }
    }

    pub fn answered(&mut self, operation: usize, node: &Subject) -> Option<Finding> {
        self.0.get(&node.host).filter(|read| read.operation == operation)?;
        let (read, world) = (self.0.remove(&node.host)?, node.world);
        let (&(keeper, target), operation) = (read.keepers.first()?, &world.history()[operation]);
        let (scenario, group) = (world.scenario(), world.clients[operation.client as usize].group);
        let level = scenario.clients[group].options.resolve(&scenario.nodes[0].consistency).r;
        let replicas = node.node.replicas(&operation.key);
        let is_plain =
            matches!(level, Level::Quorum | Level::All) && !node.node.placement()?.history().is_changing();
        let needed = if is_plain { replicas.len() / 2 + 1 } else { 1 };
        let unhinted = replicas.iter().filter(|&&replica| read.keepers.iter().all(|it| it.1 != replica));
        if unhinted.count() >= needed || world.observations().iter().any(|seen| read.ends_wait(seen)) {
            return None;
        }
        let deed = format!(
            "answered {operation} without waiting for n{}, which keeps hints for {target}",
            keeper + 1
        );
        Some(node.finding("keeper-not-awaited", Some(&operation.key), &deed).on_host(keeper).by(operation))
    }
}

impl SloppyRead {
    /// Returns whether the coordinator may have started over or given up. In the second case, it asks the keeper again.
    fn ends_wait(&self, seen: &Observation) -> bool {
        matches!(seen, Observation::Reached { fact: Fact::ResendWithheld | Fact::RequestMoved, .. })
            || fetch(seen).is_some_and(|(op, to)| op == self.op && self.keepers.iter().any(|it| it.0 == to))
    }
}

/// Returns the operation and the recipient of a request for a key.
fn fetch(seen: &Observation) -> Option<(OpId, usize)> {
    match *seen {
        Observation::Sent { to, message: Message::Fetch { op, .. }, .. } => Some((op, to)),
        _ => None,
    }
}
