//! [`Obligations`]: what the node in a rehearsal has acknowledged, and must therefore neither lose nor deny.

use std::format;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::member::keepers::MANY;
use crate::node::listing::{KeyPage, ListRange};
use crate::node::message::{Held, Message};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::world::face::Core;
use crate::sim::world::host::{Host, supersedes};

/// The start of the keys that a rehearsal writes. No client deletes them.
pub const PREFIX: &str = "rehearsal:";

/// Something that is on the node's disk.
#[derive(Clone, Debug)]
pub enum Owed {
    Data(Arc<Siblings>),
    Hint(NodeId, Arc<Siblings>),
    Promise(RegisterBallot),
}

pub struct Obligations {
    owed: Vec<(Bytes, Owed)>,
    /// The requests so far. A request's operation ID is its index plus one.
    requests: Vec<(Bytes, Owed)>,
    placement: Placement,
    generation: u32,
    floor: u32,
    leavers: Vec<NodeId>,
}

impl Obligations {
    /// Starts with the node's durable data for `keys`, and with what it knows about the cluster.
    pub fn of(host: &Host, keys: &[Bytes]) -> Option<Obligations> {
        let (node, mut store) = (host.node.as_ref()?, remains::after_power_loss(host)?);
        let placement = node.placement()?.clone();
        // A register may yield to a lower revision, and a node discards its old data for a slot that it regains.
        let is_kept = |key: &&Bytes| {
            let slot = slot_of(key);
            placement.keeps(node.id(), slot)
                && !placement.gains(node.id(), slot)
                && !placement.is_strong(key)
                && node.is_durable(key)
        };
        let owed = keys
            .iter()
            .filter(is_kept)
            .filter_map(|key| Some((key.clone(), Owed::Data(store.load(key)?.into()))));
        let owed = owed.collect();
        // A leaver that responds may just have reported that it has no hints.
        let is_awaited = |&it: &NodeId| !node.is_usable(it) && node.awaited_leavers().contains(&it);
        Some(Obligations {
            owed,
            requests: Vec::new(),
            placement,
            generation: node.sender().generation.count,
            floor: node.floor().min(store.floor()),
            leavers: store.leavers().into_iter().filter(is_awaited).collect(),
        })
    }

    /// Returns the request whose acknowledgement creates an obligation.
    pub fn impose(&mut self, key: Bytes, owed: Owed) -> Message {
        let op = self.register(&key, &owed);
        match owed {
            Owed::Data(siblings) => Message::Store { op, key, siblings, early: false },
            Owed::Hint(target, siblings) => Message::Hint { op, target, key, siblings },
            Owed::Promise(ballot) => Message::Register { op, key, ask: RegisterAsk::Promise(ballot).into() },
        }
    }

    /// Returns a read and a listing of each key for which the node owes data or a hint.
    pub fn questions(&mut self) -> Vec<Message> {
        let owed = self.owed.clone().into_iter().filter(|it| !matches!(it.1, Owed::Promise(_)));
        let questions = owed.flat_map(|(key, owed)| {
            let (op, slot) = (self.register(&key, &owed), slot_of(&key));
            let range = ListRange { from: (slot, key.clone()), to: Slot(slot.0 + 1), max: 1 };
            [Message::Fetch { op, key, digest: false }, Message::List { op, range: range.into() }]
        });
        questions.collect()
    }

    fn register(&mut self, key: &Bytes, owed: &Owed) -> OpId {
        self.requests.push((key.clone(), owed.clone()));
        OpId(self.requests.len() as u64)
    }

    /// Records an acknowledgement, or checks the answer to a question.
    pub fn hear(&mut self, message: &Message) -> Result<(), Cut> {
        let index = message.op().filter(|_| message.is_response()).and_then(|op| op.0.checked_sub(1));
        let Some((key, owed)) = index.and_then(|index| self.requests.get(index as usize)) else {
            return Ok(());
        };
        let is_acknowledged = match message {
            Message::Stored { ack, .. } => ack.is_some(),
            Message::Hinted { durable, .. } => *durable,
            Message::Registered { answer, .. } => matches!(**answer, RegisterAnswer::Holds { .. }),
            Message::Fetched { held: Held::Siblings(held) | Held::Hints(held), .. } => {
                return owed.check(key, held);
            }
            Message::Listed { page: Some(page), .. } => return owed.check_listed(key, page),
            _ => false,
        };
        self.owed.extend(is_acknowledged.then(|| (key.clone(), owed.clone())));
        Ok(())
    }

    /// Checks a node that has just started. Whatever the state of its disk, it must remember these things.
    pub fn started(&mut self, node: &Core) -> Result<(), Cut> {
        // The node may have crashed just after saving newer layouts.
        if node.placement().is_some_and(|placement| supersedes(placement, &self.placement)) {
            return Err(Cut::Excused);
        }
        let before = core::mem::replace(&mut self.generation, node.sender().generation.count);
        let remembered = [
            (self.generation > before, "its generation"),
            (node.placement() == Some(&self.placement), "its layouts"),
            (node.floor() >= self.floor, "its floor"),
            (
                self.leavers.iter().all(|it| node.awaited_leavers().contains(it)),
                "a leaver that may have hints",
            ),
        ];
        match remembered.iter().find(|it| !it.0) {
            Some((_, what)) => Err(Cut::Failed("forgotten", format!("forgot {what}"))),
            None => Ok(()),
        }
    }

    /// Checks the first gossip of a node that has just started.
    pub fn announced(&self, message: &Message) -> Result<(), Cut> {
        let (Message::Gossip(gossip) | Message::Attested(gossip, _)) = message else { return Ok(()) };
        let omits = |target: &NodeId| gossip.sender.keeps_for.iter().all(|it| ![*target, MANY].contains(it));
        match self.owed.iter().find(|it| matches!(&it.1, Owed::Hint(target, _) if omits(target))) {
            Some((key, _)) => Err(Cut::Failed("denied", format!("did not announce its hint for {key:?}"))),
            None => Ok(()),
        }
    }

    /// Returns what a node still has to do now that its disk works again.
    pub fn unfinished(&self, node: &Core) -> Option<&'static str> {
        let overlooks =
            self.owed.iter().any(|(key, owed)| matches!(owed, Owed::Hint(..)) && !node.keeps_hint(key));
        let duties = [
            (node.is_full(), "accept writes again"),
            (node.damaged_tables() > 0, "notice that its tables are readable"),
            (overlooks, "find all its hints"),
        ];
        duties.into_iter().find(|it| it.0).map(|it| it.1)
    }

    /// Records that time is about to pass, in which the node may give up on its leavers.
    pub fn age(&mut self) {
        self.leavers.clear();
    }

    /// Checks everything that an intact disk must hold.
    pub fn check_disk(&self, store: &mut Remains) -> Result<(), Cut> {
        self.owed.iter().try_for_each(|(key, owed)| match *owed {
            Owed::Data(_) => owed.check(key, &store.load(key).unwrap_or_default()),
            Owed::Hint(target, _) if !store.is_lasting(target, key) => {
                Err(Cut::Failed("lost", format!("had no lasting hint for {key:?}")))
            }
            Owed::Hint(target, _) => owed.check(key, &store.load_hints(key, &[target])),
            Owed::Promise(ballot) if store.promised(key) >= Some(ballot) => Ok(()),
            Owed::Promise(_) => Err(Cut::Failed("lost", format!("lacked its promise for {key:?}"))),
        })
    }
}

impl Owed {
    fn check(&self, key: &Bytes, held: &Siblings) -> Result<(), Cut> {
        let (Owed::Data(owed) | Owed::Hint(_, owed)) = self else { return Ok(()) };
        let values = |it: &Siblings| {
            it.versions().iter().filter(|it| it.value.is_some()).map(|it| it.dot).collect::<Vec<_>>()
        };
        if let Some(dot) = values(owed).into_iter().find(|&dot| !held.clock().covers(dot)) {
            return Err(Cut::Failed("lost", format!("lacked the write {dot} to {key:?}")));
        }
        let is_replaced =
            |&dot: &Dot| owed.clock().names(dot.actor) && owed.clock().covers(dot) && !owed.holds(dot);
        match values(held).into_iter().find(is_replaced) {
            Some(dot) => Err(Cut::Failed("resurrected", format!("had the replaced write {dot} to {key:?}"))),
            None => Ok(()),
        }
    }

    /// Checks the page for a key that the rehearsal has written. A node may omit a hint that it cannot read.
    fn check_listed(&self, key: &Bytes, page: &KeyPage) -> Result<(), Cut> {
        let entry = page.entries.iter().find(|entry| entry.key == *key);
        if !key.starts_with(PREFIX.as_bytes())
            || entry.map_or(matches!(self, Owed::Hint(..)), |it| it.holds.is_some())
        {
            return Ok(());
        }
        Err(Cut::Failed("denied", format!("listed {key:?} as missing")))
    }
}
