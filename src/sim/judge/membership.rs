//! The membership record shows how news of a node's failure or recovery spreads and which nodes are wrongly declared
//! down.
//!
//! A node is *undisturbed* while it is running and no fault affects the node itself or any link. A node must not be
//! declared down if it has been undisturbed for longer than the grace period, which allows news to spread. During
//! the grace period, the accuser (the node that makes the declaration) may be acting on outdated news that was true
//! when sent. If a fault paused or slowed the accuser, the grace period is extended by the duration of that fault.
//!
//! A node that has never heard of a peer does not depend on that peer and need not learn of its failure.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::fault;
use crate::sim::world::host::Host;

/// A node's failure or recovery, and how far news of it has spread. Nodes are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct News {
    pub node: usize,
    /// True for a failure, false for a recovery.
    pub failed: bool,
    pub at: Instant,
    /// When the first node learned of the event.
    pub first: Option<Instant>,
    /// When the last running node learned of the event.
    pub all: Option<Instant>,
    /// The other nodes that had still not learned of the failure by the time `node` recovered, or of the recovery by
    /// the time it failed again.
    pub missed: Vec<usize>,
}

/// A declaration that a running node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Conviction {
    pub by: usize,
    pub node: usize,
    pub at: Instant,
    /// How long `node` had been undisturbed when `by` was last able to receive news.
    pub undisturbed: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// For each node, the nodes that it believes to be down.
    beliefs: Vec<SortedSet<usize>>,
    /// Each node's start time, or `None` if it is not running.
    runs: Vec<Option<Instant>>,
    news: Vec<News>,
    convictions: Vec<Conviction>,
}

impl Membership {
    pub fn new(nodes: usize) -> Membership {
        Membership {
            beliefs: std::vec![SortedSet::new(); nodes],
            runs: std::vec![None; nodes],
            ..Membership::default()
        }
    }

    /// Records that `node` has stopped. Does nothing if the node was not running.
    pub fn stopped(&mut self, node: usize, hosts: &[Host], at: Instant) {
        if self.runs[node].take().is_some() {
            self.beliefs[node].clear();
            self.announce(node, true, hosts, at);
            self.look_round(hosts, at);
        }
    }

    /// Records that `node` has started or restarted.
    pub fn started(&mut self, node: usize, hosts: &[Host], at: Instant) {
        self.runs[node] = Some(at);
        if self.news.iter().any(|news| news.node == node) {
            self.announce(node, false, hosts, at);
            self.look_round(hosts, at);
        }
    }

    fn announce(&mut self, node: usize, failed: bool, hosts: &[Host], at: Instant) {
        let Membership { beliefs, runs, news, .. } = self;
        for news in news.iter_mut().filter(|news| news.node == node && news.is_on_its_way()) {
            news.missed = ignorant(news, beliefs, runs, hosts).collect();
        }
        news.push(News { node, failed, at, first: None, all: None, missed: Vec::new() });
    }

    /// Checks that the nodes that must serve all requests do not declare each other down. Unlike the grace period, this
    /// rule also applies while the links of other nodes are faulty.
    pub fn check_served(&self, by: usize, down: &SortedSet<usize>, world: &World) -> Option<Finding> {
        let (served, now) = (world.scenario().expect.served.as_ref()?, world.now());
        let serves =
            |node: &&usize| served.from <= now && served.hosts.contains(node) && self.runs[**node].is_some();
        // Two faulty observers can convict a healthy node.
        let applies = serves(&&by) && served.hosts.len() + 1 == self.runs.len();
        let node = down.difference(&self.beliefs[by]).find(serves).filter(|_| applies)?;
        let text = format!("n{} declared n{} down at {now}, although both are healthy", by + 1, node + 1);
        Some(Finding::new("healthy-convicted", text).on_host(by).on_host(*node).at(now))
    }

    /// Records that `down` is now the set of nodes that `by` considers down.
    pub fn heard(&mut self, by: usize, down: &SortedSet<usize>, world: &World) {
        let (faults, effects, at) = (world.faults(), world.effects(), world.now());
        let well = fault::ill_since(faults, effects, by, world.scenario().news_within(), at);
        for &node in down.difference(&self.beliefs[by]) {
            let Some(runs) = self.runs[node] else { continue };
            let undisturbed = well.min(at).since(runs.max(fault::disturbed(faults, effects, node, at)));
            if undisturbed > Duration::ZERO {
                self.convictions.push(Conviction { by, node, at, undisturbed });
            }
        }
        let before = core::mem::replace(&mut self.beliefs[by], down.clone());
        let now = &self.beliefs[by];
        for news in self.news.iter_mut().filter(|news| news.is_on_its_way()) {
            if before.contains(&news.node) != now.contains(&news.node)
                && now.contains(&news.node) == news.failed
            {
                news.first = news.first.or(Some(at));
            }
        }
        self.look_round(world.hosts(), at);
    }

    /// Records which news items have reached all running nodes.
    fn look_round(&mut self, hosts: &[Host], at: Instant) {
        let Membership { beliefs, runs, news, .. } = self;
        for news in news.iter_mut().filter(|news| news.is_on_its_way()) {
            if ignorant(news, beliefs, runs, hosts).next().is_none() {
                news.all = Some(at);
            }
        }
    }

    pub fn nodes(&self) -> usize {
        self.beliefs.len()
    }

    pub fn news(&self) -> &[News] {
        &self.news
    }

    /// Returns the wrongful convictions: those of nodes that had been undisturbed for longer than `grace`.
    pub fn wrong(&self, grace: Duration) -> impl Iterator<Item = &Conviction> {
        self.convictions.iter().filter(move |conviction| conviction.undisturbed > grace)
    }

    /// Returns the number of excusable convictions.
    pub fn excused(&self, grace: Duration) -> usize {
        self.convictions.len() - self.wrong(grace).count()
    }

    #[cfg(test)]
    pub(crate) fn with(nodes: usize, news: Vec<News>, convictions: Vec<Conviction>) -> Membership {
        Membership { news, convictions, ..Membership::new(nodes) }
    }
}

/// Returns the running nodes that have not yet learned of this failure or recovery.
fn ignorant(
    news: &News,
    beliefs: &[SortedSet<usize>],
    runs: &[Option<Instant>],
    hosts: &[Host],
) -> impl Iterator<Item = usize> {
    let (node, failed) = (news.node, news.failed);
    let others = (0..runs.len()).filter(move |&by| by != node && runs[by].is_some());
    let knows = move |by: usize| hosts[by].node.as_ref().is_some_and(|by| by.knows(hosts[node].id()));
    others.filter(move |&by| beliefs[by].contains(&node) != failed && (!failed || knows(by)))
}

impl News {
    fn is_on_its_way(&self) -> bool {
        self.all.is_none() && self.missed.is_empty()
    }

    pub fn name(&self) -> String {
        format!("the {} of n{}", if self.failed { "failure" } else { "return" }, self.node + 1)
    }

    /// Returns the number of gossip rounds that the news took to spread from the first node to all running nodes, or
    /// `None` if it never reached them all. `every` is the duration of a round.
    pub fn rounds(&self, every: Duration) -> Option<u64> {
        let all = self.all?;
        Some(all.since(self.first.unwrap_or(all)).0.div_ceil(every.0))
    }
}
