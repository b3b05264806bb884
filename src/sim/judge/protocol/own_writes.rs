//! [`OwnWrites`]: checks that a restarted node consults a key's other replicas before it continues with its actor.
//!
//! A write covers all earlier writes of its actor. After a crash, the node must therefore fetch the key from all other
//! replicas. After a clean stop, it must at least have heard from them, because its disk may be an old copy.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::node::errand::Errand;
use crate::node::fact::Fact;
use crate::node::message::{Held, Message};
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::world::World;
use crate::sim::world::host::Host;
use crate::sim::world::observation::Observation;

/// The number of operations before a restart whose keys the judge follows.
const FOLLOWED: usize = 256;

/// What the node on one host has yet to find out.
#[derive(Clone, Debug, Default, Hash)]
pub struct OwnWrites {
    /// The series in which the node started; `None` while it is down.
    series: Option<u32>,
    has_crashed: bool,
    heard: SortedSet<NodeId>,
    keys: SortedMap<Bytes, EarlierWrite>,
    queries: SortedMap<OpId, Bytes>,
}

#[derive(Clone, Debug, Hash)]
struct EarlierWrite {
    dot: Dot,
    /// The replicas that have sent their copies since the crash; `None` if there was no crash.
    fetched: Option<SortedSet<NodeId>>,
}

impl OwnWrites {
    pub fn stopped(&mut self, host: usize, world: &World) {
        // A node that halts while it is shutting down may have left a complete log.
        let Host { closed, hurt, .. } = &world.hosts()[host];
        self.has_crashed |= self.series.take().is_some() && closed.is_none() && !hurt;
    }

    pub fn started(&mut self, node: Option<&Subject>) {
        let OwnWrites { has_crashed, keys, .. } = core::mem::take(self);
        let Some(node) = node.filter(|node| node.has_lost_nothing()) else { return };
        (self.series, self.keys) = (Some(node.node.series()), keys);
        // A clean stop leaves the doubts from an earlier crash in place. After a new crash, the judge starts afresh.
        match has_crashed {
            true => self.keys.clear(),
            false => self.keys.retain(|_, earlier| earlier.fetched.is_some()),
        }
        let is_own =
            |Dot { actor, .. }: &Dot| actor.node == node.node.id() && !actor.is_spare() && !actor.is_guest();
        for write in node.world.history().iter().rev().take(FOLLOWED).filter(|it| !it.is_strong) {
            if let Some(dot) = write.dot().filter(is_own) {
                let fetched = has_crashed.then(SortedSet::new);
                self.keys.entry(write.key.clone()).or_insert(EarlierWrite { dot, fetched });
            }
        }
    }

    pub fn step(&mut self, step: &[Observation], node: &Subject) -> Option<Finding> {
        if self.keys.is_empty() {
            return None;
        }
        step.iter().fold(None, |finding, seen| self.observe(seen, node).or(finding))
    }

    fn observe(&mut self, seen: &Observation, node: &Subject) -> Option<Finding> {
        match seen {
            Observation::Adopted { .. } => self.keys.clear(),
            Observation::Heard { from } => drop(self.heard.insert(*from)),
            Observation::Received { from, message: Message::Fetched { op, held } } => {
                self.heard.insert(from.node);
                let key = self.queries.get(op).filter(|_| matches!(held, Held::Siblings(_)))?;
                self.keys.get_mut(key)?.fetched.as_mut()?.insert(from.node);
            }
            Observation::Sent { message: Message::Fetch { op, key, .. }, .. }
                if self.keys.contains_key(key) && matches!(node.node.errand(*op), Some(Errand::Query(_))) =>
            {
                self.queries.insert(*op, key.clone());
            }
            Observation::Sent { message: Message::Store { key, siblings, .. }, .. } => {
                return self.check(key, siblings, node);
            }
            _ => {}
        }
        None
    }

    fn check(&mut self, key: &Bytes, sent: &Siblings, node: &Subject) -> Option<Finding> {
        let earlier = self.keys.get(key)?.dot;
        let is_new = |dot: &&Dot| dot.actor == earlier.actor && Some(dot.series()) >= self.series;
        let dot = sent.clock().entries().iter().find(is_new)?;
        // A sweep restores whatever the crash has taken.
        let fetched = self.keys.remove(key)?.fetched.filter(|_| sent.clock().floor() <= earlier.series());
        self.queries.retain(|_, asked| asked != key);
        let other = node
            .other_replicas(key)
            .find(|other| !fetched.as_ref().unwrap_or(&self.heard).contains(other))?;
        let why = if fetched.is_some() {
            "fetched the key since its crash"
        } else {
            "heard anything since its start"
        };
        let deed = format!("continued its actor for {key:?} with {dot}, but had not {why} from {other}");
        (!node.has_reported(Fact::LayoutAdopted))
            .then(|| node.finding("actor-resumed-early", Some(key), &deed).on([other]))
    }
}
