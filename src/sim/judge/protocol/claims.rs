//! [`Claims`]: checks what a node says in its gossip, and what it concludes from the gossip of others.

use std::format;
use std::vec::Vec;

use super::subject::Subject;
use crate::base::id::{Generation, NodeId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::member::gossip::{Gossip, News};
use crate::member::keepers::{MANY, optional};
use crate::node::fact::Fact;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::stable::StableHint;
use crate::sim::world::host::{Host, host_of};

/// The number of a node's hints that the judge follows through a sweep.
const FOLLOWED: usize = 16;
/// A node must announce a hint within this many gossip rounds and heartbeats. Neither limit is enough on its own: a
/// paused node misses rounds, and a change of status causes an extra heartbeat.
const ROUNDS_MAX: u64 = 6;

#[derive(Clone, Debug, Hash)]
pub struct Claims {
    keepers: Vec<Keeper>,
    /// The hosts that have ever accused each node.
    accusers: SortedMap<NodeId, SortedSet<usize>>,
    /// The latest heartbeat of each node that keeps hints, and the targets that it announced.
    announced: SortedMap<NodeId, (Generation, u64, Vec<NodeId>)>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Keeper {
    /// The last heartbeat that the judge has examined.
    heartbeat: u64,
    /// A hint whose target the node's gossip omits, with the heartbeat and the time at which it first did so.
    unannounced: Option<(StableHint, u64, Instant)>,
    /// The node's latest series, and some of the hints that it held when the series began.
    owed: (u32, Vec<StableHint>),
}

impl Claims {
    pub fn new(hosts: usize) -> Claims {
        Claims {
            keepers: std::vec![Keeper::default(); hosts],
            accusers: SortedMap::new(),
            announced: SortedMap::new(),
        }
    }

    /// Records the hints that the node on `host` must deliver before its new series can be swept.
    pub fn begin_series(&mut self, host: usize, node: Option<Subject>) {
        let owed = node.map(|it| (it.node.series(), it.stable.each_hint(host).take(FOLLOWED).collect()));
        self.keepers[host] = Keeper { owed: owed.unwrap_or_default(), ..Keeper::default() };
    }

    pub fn note_accusations(&mut self, from: usize, gossip: &Gossip) {
        for accusation in &gossip.accusations {
            self.accusers.entry(accusation.accused).or_default().insert(from);
        }
    }

    /// Checks that a node passes on what other nodes have announced about their hints.
    pub fn relayed(&mut self, gossip: &Gossip, node: &Subject) -> Option<Finding> {
        let News { card, heartbeat, keeps_for, .. } = &gossip.sender;
        if !keeps_for.is_empty() {
            self.announced.insert(card.node, (card.generation, *heartbeat, keeps_for.clone()));
        }
        let is_altered = |news: &&News| {
            let own = self.announced.get(&news.card.node);
            own.is_some_and(|own| {
                (own.0, own.1) == (news.card.generation, news.heartbeat) && own.2 != news.keeps_for
            })
        };
        let keeper = gossip.others.iter().find(is_altered)?.card.node;
        let deed = format!("passed on a heartbeat of {keeper} with other hints than {keeper} had announced");
        Some(node.finding("hint-not-announced", None, &deed).on([keeper]))
    }

    /// Checks that a node does not consider a member down unless another node has accused that member.
    pub fn believes(&self, node: &Subject) -> Option<Finding> {
        let is_seconded = |accused: &NodeId| {
            self.accusers.get(accused).is_some_and(|hosts| hosts.iter().any(|&host| host != node.host))
        };
        let accused = node.node.down().find(|accused| !is_seconded(accused))?;
        // Without a third node, there can be no second observer.
        let mut others = node.world.hosts().iter().map(Host::id);
        others.find(|&other| ![accused, node.node.id()].contains(&other) && node.node.knows(other))?;
        let deed = format!("declared {accused} down, although no other node had accused it");
        Some(node.finding("convicted-alone", None, &deed).on([accused]))
    }

    /// Checks a node's description of itself. While the node has unsynced writes, its disk may still hold hints that it
    /// has deleted, so the check waits.
    pub fn check(&mut self, gossip: &Gossip, node: &Subject) -> Option<Finding> {
        let keeper = &mut self.keepers[node.host];
        if !node.is_synced()
            || core::mem::replace(&mut keeper.heartbeat, gossip.sender.heartbeat) == gossip.sender.heartbeat
        {
            return None;
        }
        keeper.check_delivered(&gossip.sender, node).or_else(|| keeper.check_announced(&gossip.sender, node))
    }
}

impl Keeper {
    fn check_delivered(&mut self, news: &News, node: &Subject) -> Option<Finding> {
        let (series, owed) = &mut self.owed;
        if news.standing.sweep.delivered < *series {
            return None;
        }
        let StableHint { target, key, .. } =
            core::mem::take(owed).into_iter().find(|hint| is_held(hint, node) || has_grown(hint, node))?;
        let deed = format!(
            "reported its hints from before series {series} as delivered, but one for {target} and {key:?} remains"
        );
        Some(node.finding("hint-not-delivered", Some(&key), &deed))
    }

    fn check_announced(&mut self, news: &News, node: &Subject) -> Option<Finding> {
        let is_announced = |target, is_lasting: bool| {
            let lists = |entry| news.keeps_for.contains(&entry);
            [target, MANY].into_iter().any(|entry| lists(entry) || !is_lasting && lists(optional(entry)))
        };
        let now = node.world.now();
        self.unannounced.take_if(|(hint, ..)| {
            is_announced(hint.target, hint.is_lasting()) || !node.stable.has_unchanged(node.host, hint)
        });
        let Some((hint, heartbeat, since)) = &self.unannounced else {
            let hint = node.stable.first_hint_unless(node.host, is_announced);
            self.unannounced = hint.map(|hint| (hint, news.heartbeat, now));
            return None;
        };
        let round = node.world.hosts()[node.host].config().gossip_every;
        if news.heartbeat < heartbeat + ROUNDS_MAX || now.since(*since) < round.saturating_mul(ROUNDS_MAX) {
            return None;
        }
        let (hint, since) = (hint.clone(), *since);
        self.unannounced = None;
        let StableHint { target, key, .. } = Some(&hint).filter(|hint| is_held(hint, node))?;
        let deed = format!(
            "still had not announced that it keeps hints for {target}, although it has had one since {since}"
        );
        Some(node.finding("hint-not-announced", Some(key), &deed))
    }
}

/// Returns whether later writes have been merged into a hint whose earlier state has never reached its target.
fn has_grown(hint: &StableHint, node: &Subject) -> bool {
    let Subject { world, ghost, stable, .. } = *node;
    let StableHint { target, key, .. } = hint;
    // The hint may otherwise have been dropped or rerouted, and then created anew.
    let is_orderly =
        || ghost.is_quiet() && !world.scenario().changes_layout() && world.first(Fact::HintDropped).is_none();
    let lacks = |dot| {
        let target = host_of(*target).and_then(|host| Subject::on(host, world, ghost, stable));
        target.and_then(|it| it.load(key)).is_some_and(|held| !held.clock().covers(dot))
    };
    let mut dots = hint.clock().entries().iter().copied();
    dots.any(|dot| stable.has_hint(node.host, &[*target], key, dot) && is_orderly() && lacks(dot))
}

/// Returns whether the node's disk still holds the very same hint. A table repair may have dropped it without a trace
/// in the log.
fn is_held(hint: &StableHint, node: &Subject) -> bool {
    node.stable.has_unchanged(node.host, hint)
        && node.after_kill().is_some_and(|mut store| !store.load_hints(&hint.key, &[hint.target]).is_empty())
}
