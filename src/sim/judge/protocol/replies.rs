//! [`Replies`]: checks that a node has on disk whatever it acknowledges, shows or promises to another node.
//!
//! The tail of the node's log settles nearly every case. Only if the log does not back a reply does the judge open the
//! disk, because flushes and ingestions also make data durable.

use std::format;
use std::sync::Arc;
use std::vec::Vec;

use super::subject::Subject;
use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::sorted_queue::SortedQueue;
use crate::causal::ballot::RegisterBallot;
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::node::message::{Held, Message, NO_REPLY};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::write::Ack;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::world::World;
use crate::sim::world::host::{Host, host_of};
use crate::sim::world::observation::Observation;

/// The number of operations that the judge remembers for each node. Replies to older ones go unchecked.
const REQUESTS_MAX: usize = 128;

#[derive(Clone, Debug, Hash)]
pub struct Replies {
    hosts: Vec<Asker>,
    /// For each host and register, the highest ballot of any proposal that the host has sent, or has received and
    /// not refused.
    proposals: SortedMap<(usize, Bytes), RegisterBallot>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Asker {
    requests: SortedQueue<OpId, Request>,
    /// Whether this node has acknowledged or delivered a hint since it started.
    has_shown_hint: bool,
}

/// What an operation has asked of other nodes.
#[derive(Clone, Debug, Hash)]
struct Request {
    key: Bytes,
    /// The data to store.
    siblings: Option<Arc<Siblings>>,
    /// The ballot to promise.
    ballot: Option<RegisterBallot>,
}

impl Replies {
    pub fn new(hosts: usize) -> Replies {
        Replies { hosts: std::vec![Asker::default(); hosts], proposals: SortedMap::new() }
    }

    pub fn started(&mut self, host: usize) {
        self.hosts[host] = Asker::default();
    }

    /// Notes a delivery, which may precede the hint's acknowledgement. An optional hint can then take its place.
    pub fn delivered_hint(&mut self, host: usize) {
        self.hosts[host].has_shown_hint = true;
    }

    /// Remembers `message` if it is a request. A reply names only its operation.
    pub fn note_request(&mut self, from: usize, message: &Message) {
        let (op, key, siblings, ballot) = match message {
            Message::Store { op, key, siblings, .. } | Message::Hint { op, key, siblings, .. } => {
                (op, key, Some(siblings), None)
            }
            Message::Fetch { op, key, .. } => (op, key, None, None),
            Message::Register { op, key, ask } => match &**ask {
                RegisterAsk::Look => (op, key, None, None),
                RegisterAsk::Promise(ballot) => (op, key, None, Some(*ballot)),
                RegisterAsk::Accept(state) => {
                    // The sender also votes for the state, even if it merely repeats another node's proposal.
                    self.note_proposal(from, key, state.ballot().unwrap_or_default());
                    (op, key, Some(state), None)
                }
            },
            _ => return,
        };
        let requests = &mut self.hosts[from].requests;
        match requests.get_mut(op) {
            // A read asks for the data first, and for its repair later.
            Some(known) => known.siblings = known.siblings.take().or_else(|| siblings.cloned()),
            None if *op == NO_REPLY => {}
            None => requests.insert(*op, Request { key: key.clone(), siblings: siblings.cloned(), ballot }),
        }
        if let Some((&oldest, _)) = requests.first_key_value().filter(|_| requests.len() > REQUESTS_MAX) {
            requests.remove(&oldest);
        }
    }

    pub fn note_proposal(&mut self, host: usize, key: &Bytes, ballot: RegisterBallot) {
        let highest = self.proposals.entry((host, key.clone())).or_default();
        *highest = ballot.max(*highest);
    }

    /// Returns the key and the data if `message` is a replica's reply to a read by host `to`.
    pub fn shown<'a>(&'a self, to: usize, message: &'a Message) -> Option<(&'a Bytes, &'a Siblings)> {
        let (op, shown) = match message {
            Message::Fetched { op, held: Held::Siblings(shown) } => (op, shown),
            Message::Registered { op, answer } => match &**answer {
                RegisterAnswer::Holds { state, .. } => (op, state),
                _ => return None,
            },
            _ => return None,
        };
        Some((&self.hosts[to].requests.get(op)?.key, shown))
    }

    /// Checks that a node does not present a state as its vote if it has only copied the state from another replica.
    fn voted(&self, key: &Bytes, state: &Siblings, node: &Subject) -> Option<Finding> {
        let ballot = state.ballot().filter(|ballot| host_of(ballot.node) != Some(node.host))?;
        let was_proposed = self.proposals.get(&(node.host, key.clone())) >= Some(&ballot);
        let deed =
            || format!("claimed to have voted for the state of {key:?}, but has never accepted its proposal");
        (!was_proposed).then(|| node.finding("copy-counted-as-vote", Some(key), &deed()))
    }

    /// Checks a message that `sender` has just sent to host `to`.
    pub fn check(&mut self, to: usize, message: &Message, sender: &Subject) -> Option<Finding> {
        let request = |op| self.hosts[to].requests.get(op);
        match message {
            Message::Stored { op, ack: Some(Ack::OnDisk | Ack::OnNewDisk), .. } => {
                acknowledged(request(op)?, sender)
            }
            Message::Stored { op, ack: Some(Ack::InMemory), beside: Some(beside) } => {
                released(&request(op)?.key, beside, sender)
            }
            Message::Hinted { op, durable: true, .. } if !self.hosts[sender.host].has_shown_hint => {
                let finding = hinted(&request(op)?.key, sender);
                self.hosts[sender.host].has_shown_hint = true;
                finding
            }
            Message::Fetched { op, held: Held::Siblings(shown) } if shown.is_empty() => {
                denied_data(&request(op)?.key, sender)
            }
            Message::Fetched { op, held: Held::Hints(hints) } if hints.is_empty() => {
                denied_hints(&request(op)?.key, sender)
            }
            Message::Fetched { op, held: Held::Hints(shown) } if !sender.is_synced() => {
                showed_hints(&request(op)?.key, shown, sender)
            }
            Message::Fetched { op, held: Held::Siblings(shown) } if !sender.is_synced() => {
                showed(&request(op)?.key, shown, sender)
            }
            Message::Registered { op, answer } => match &**answer {
                RegisterAnswer::Accepted => acknowledged(request(op)?, sender),
                RegisterAnswer::Holds { state, is_vote } => {
                    let Request { key, ballot, .. } = request(op)?;
                    showed(key, state, sender)
                        .or_else(|| promised(key, (*ballot)?, sender))
                        .or_else(|| self.voted(key, is_vote.then_some(state)?, sender))
                }
                RegisterAnswer::Refused(_) | RegisterAnswer::Unable => None,
            },
            Message::Store { key, siblings, .. } | Message::Hint { key, siblings, .. } => {
                released(key, siblings, sender)
            }
            Message::Exchange(page) | Message::Tagged(_, page) if !sender.is_synced() => {
                page.entries().iter().find_map(|(key, siblings)| released(key, siblings, sender))
            }
            _ => None,
        }
    }
}

/// Returns whether a node refuses a request for a register in the current step. A refusal casts no vote.
pub fn refuses(world: &World) -> bool {
    world.observations().iter().any(|seen| {
        matches!(seen, Observation::Sent { message: Message::Registered { answer, .. }, .. }
            if matches!(**answer, RegisterAnswer::Refused(_) | RegisterAnswer::Unable))
    })
}

/// Returns the dots of the data in `siblings`.
pub fn dots(siblings: &Siblings) -> impl Iterator<Item = Dot> {
    siblings.versions().iter().map(|version| version.dot).chain(siblings.parts().iter().map(|part| part.dot))
}

/// Returns whether the node's log shows that the writes for which `covers` asks are durable. If the key has not been
/// logged since the node started, its data is old and durable, unless a write is waiting for a sync.
fn is_logged(key: &Bytes, covers: impl Fn(&Clock) -> bool, node: &Subject) -> bool {
    node.stable.clock(node.host, key).map_or_else(|| node.node.is_durable(key), covers)
}

/// Returns the first write in `siblings` that a power failure would take from the node, along with all its successors.
fn volatile(key: &Bytes, siblings: &Siblings, node: &Subject) -> Option<Dot> {
    if is_logged(key, |clock| dots(siblings).all(|dot| clock.covers(dot)), node) || !node.owns(key) {
        return None;
    }
    let held = node.after_power_loss()?.load(key)?;
    // A register's state may yield to one with a higher ballot but a lower revision.
    let has_yielded = siblings.ballot().is_some() && held.ballot() >= siblings.ballot();
    dots(siblings).find(|&dot| !held.clock().covers(dot) && !has_yielded)
}

fn acknowledged(Request { key, siblings, .. }: &Request, node: &Subject) -> Option<Finding> {
    let dot = volatile(key, siblings.as_ref()?, node)?;
    let deed = format!("acknowledged the write {dot} to {key:?}, but the write is not on its disk");
    Some(node.finding("acknowledged-too-early", Some(key), &deed))
}

fn showed(key: &Bytes, shown: &Siblings, node: &Subject) -> Option<Finding> {
    let dot = volatile(key, shown, node)?;
    let deed = format!("answered a read of {key:?} with the write {dot}, but the write is not on its disk");
    Some(node.finding("shown-too-early", Some(key), &deed))
}

fn showed_hints(key: &Bytes, shown: &Siblings, node: &Subject) -> Option<Finding> {
    let targets = node.node.hint_targets(key);
    // Only an immediate reply describes the present disk. A deferred one describes the moment of its request.
    let is_immediate = node.stable.durable[node.host] == node.node.durable() && !targets.is_empty();
    let dot =
        dots(shown).find(|&dot| is_immediate && !node.stable.has_hint(node.host, &targets, key, dot))?;
    let holds = |mut store: Remains| store.load_hints(key, &targets).clock().covers(dot);
    let deed =
        || format!("answered a read of {key:?} with a hint for {dot}, but the hint is not on its disk");
    (holds(node.after_kill()?) && !holds(node.after_power_loss()?))
        .then(|| node.finding("shown-too-early", Some(key), &deed()))
}

fn promised(key: &Bytes, ballot: RegisterBallot, node: &Subject) -> Option<Finding> {
    let is_kept = node.stable.promised(node.host, key) >= Some(ballot)
        || !node.owns(key)
        || node.after_power_loss()?.promised(key)? >= ballot;
    let deed = || format!("made a promise for {key:?}, but the promise is not on its disk");
    (!is_kept).then(|| node.finding("promised-too-early", Some(key), &deed()))
}

/// Checks that a write by the node's spare actor does not leave the node before it is durable.
fn released(key: &Bytes, siblings: &Siblings, node: &Subject) -> Option<Finding> {
    let is_own_spare =
        |dot: &Dot| dot.actor.is_spare() && !dot.actor.is_guest() && dot.actor.node == node.node.id();
    // A removal from a set leaves its dot only in the clock.
    let written = siblings.clock().entries().iter().copied();
    let mut unlogged = written.filter(is_own_spare).filter(|&dot| !is_logged(key, |it| it.covers(dot), node));
    // A node that has lost or removed the write may pass on another replica's copy.
    let dot = unlogged.next().filter(|_| node.has_lost_nothing() && node.owns(key))?;
    node.after_power_loss()?.load(key).filter(|held| !held.clock().covers(dot))?;
    node.node
        .reader(&node.world.hosts()[node.host].disk)
        .read(key)
        .ok()
        .filter(|held| held.clock().covers(dot))?;
    let mut others = node.world.hosts().iter().filter(|host| host.id() != node.node.id());
    let holds = |host: &Host| {
        remains::after_kill(host, host.disk.clone())?.load(key).filter(|it| it.clock().covers(dot))
    };
    if others.any(|host| holds(host).is_some()) {
        return None;
    }
    let deed = format!("sent its spare actor's write {dot} to {key:?}, but the write is not on its disk");
    Some(node.finding("spare-write-left-early", Some(key), &deed))
}

fn denied_data(key: &Bytes, node: &Subject) -> Option<Finding> {
    // An unsynced write may have removed the key.
    node.stable.clock(node.host, key).filter(|clock| !clock.is_empty() && node.replies_from_disk())?;
    let held = node.after_kill()?.load(key).filter(|held| !held.is_empty())?;
    let deed = format!("replied that it has no data for {key:?}, but its disk holds {}", held.clock());
    Some(node.finding("data-denied", Some(key), &deed))
}

fn denied_hints(key: &Bytes, node: &Subject) -> Option<Finding> {
    let targets = (node.node.keeps_hint(key) && node.replies_from_disk()).then(|| node.node.replicas(key))?;
    let held = Some(node.after_kill()?.load_hints(key, targets)).filter(|held| !held.is_empty())?;
    let deed = format!("replied that it has no hint for {key:?}, but its disk holds {}", held.clock());
    Some(node.finding("hint-denied", Some(key), &deed))
}

/// Checks that the node will never drop a hint that it has acknowledged. The key may have other hints too.
fn hinted(key: &Bytes, node: &Subject) -> Option<Finding> {
    let mut store = node.after_power_loss()?;
    let hints = store.hints().into_iter();
    let targets: Vec<NodeId> = hints.filter(|hint| hint.1 == *key).map(|hint| hint.0).collect();
    let may_expire = !targets.is_empty() && !targets.iter().any(|&target| store.is_lasting(target, key));
    let deed = || format!("acknowledged a hint for {key:?}, but stored it as one that may expire");
    may_expire.then(|| node.finding("hint-may-expire", Some(key), &deed()))
}

/// Checks that a node has stored the layout that it has just begun to use.
pub fn adopted(node: &Subject) -> Option<Finding> {
    let used = node.node.placement()?.id();
    let history = remains::notes(&node.world.hosts()[node.host]).and_then(|notes| notes.history);
    let stored = history.map(|history| history.newest().id());
    let deed = || format!("began to use layout {}, but the layout is not on its disk", used.version);
    (stored != Some(used)).then(|| node.finding("layout-not-on-disk", None, &deed()))
}
