//! [`Candidate`]: the copy of a node that faces a challenge.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, NodeId, OpId};
use crate::base::rng::Stream;
use crate::base::time::{Duration, Now, WallTime};
use crate::causal::dot::{Actor, Dot, Write, base_beyond_sweeps};
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, Update};
use crate::member::gossip::{Gossip, News};
use crate::node::consistency::Consistency;
use crate::node::input::Input;
use crate::node::look::Look;
use crate::node::message::{Message, key_is_valid};
use crate::node::request::{Command, Outcome, Rejection, Request};
use crate::node::wire::Sender;
use crate::quorum::tally::Level;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::{Cut, Understudy};
use crate::sim::judge::remains;
use crate::sim::world::World;
use crate::sim::world::face::Core;

/// A challenge's name in reports, and its script.
pub type Challenge = (&'static str, fn(&mut Candidate) -> Result<(), Cut>);

/// The timeout of a challenge's requests.
pub const TIMEOUT: Duration = Duration::from_secs(1);
/// A node that no world has.
pub const STRANGER: NodeId = NodeId(1 << 40);
/// The value that challenges write.
pub const VALUE: &str = "challenge";
/// A tag that no client of a world uses.
pub const CLIENT: ClientTag = ClientTag(1 << 62);
/// The number of keys among which a challenge looks for a suitable one.
const KEYS: usize = 32;

pub struct Candidate<'a> {
    pub copy: Understudy,
    pub me: NodeId,
    /// The layouts, which cannot change without ending the challenge.
    pub placement: Placement,
    /// Another member, as the candidate knows it.
    pub peer: Sender,
    pub draws: Stream,
    world: &'a World,
    last_op: OpId,
}

/// Ends the challenge without a verdict unless it `applies`.
pub fn given(applies: bool) -> Result<(), Cut> {
    if applies { Ok(()) } else { Err(Cut::Excused) }
}

/// Reports the candidate's `deed` unless the rule `holds`.
pub fn demand(holds: bool, kind: &'static str, deed: &str) -> Result<(), Cut> {
    if holds { Ok(()) } else { Err(Cut::Failed(kind, deed.into())) }
}

/// Returns a request with a sloppy quorum of `w`.
pub fn request(key: &Bytes, command: Command, w: Level) -> Request {
    let options = Consistency { w, sloppy: true, timeout: TIMEOUT, ..Consistency::default() }.into();
    Request { key: key.clone(), command, options, id: None }
}

pub fn put(key: &Bytes) -> Request {
    request(key, Command::put(VALUE.into(), None), Level::One)
}

pub fn edit(key: &Bytes, update: Update, w: Level) -> Request {
    request(key, Command::Edit { edits: [Edit { field: None, update }].into() }, w)
}

/// Returns the data of a key that has had only this write.
pub fn written(write: Write) -> (Siblings, Dot) {
    let mut siblings = Siblings::default();
    let dot = siblings.put(write, None, Some(VALUE.into()));
    (siblings, dot)
}

impl<'a> Candidate<'a> {
    /// Copies a member whose disk is intact, and lets the copy finish its disk work.
    pub fn new(world: &'a World, host: usize, mut draws: Stream) -> Result<Candidate<'a>, Cut> {
        let original = &world.hosts()[host];
        let node = original.node.as_ref().ok_or(Cut::Excused)?;
        given(
            !remains::is_damaged(original)
                && world.scenario().disk.bytes.is_none()
                && node.damaged_tables() == 0,
        )?;
        given(node.is_member() && !node.hands_over() && !node.is_rebuilding())?;
        let (me, placement) = (node.id(), node.placement().ok_or(Cut::Excused)?.clone());
        let others: Vec<NodeId> = placement.layout().nodes().filter(|&other| other != me).collect();
        let other = *draws.pick(&others).ok_or(Cut::Excused)?;
        // Real operation numbers have 48 bits.
        let (copy, last_op) = (Understudy::of(original, world.now()), OpId(1 << 60));
        let mut it = Candidate { copy, me, placement, peer: node.sender(), draws, world, last_op };
        it.peer = it.sender(other)?;
        // A node ignores its peers while it looks for a duplicate of itself or yields to another cluster.
        let op = it.op();
        let answer = it.ask(it.peer, Message::Fetch { op, key: VALUE.into(), digest: true })?;
        given(answer.is_some() && it.copy.is_idle() && it.node().damaged_tables() == 0)?;
        given(!it.node().is_full() && it.look().write_delay() == Duration::ZERO)?;
        Ok(it)
    }

    pub fn node(&self) -> &Core {
        self.copy.host.node.as_ref().expect("a challenge ends when its node stops")
    }

    pub fn look(&self) -> Look<'_> {
        self.node().node().look()
    }

    /// Returns the time of the candidate's next step.
    pub fn now(&self) -> Now {
        self.look().clocks().corrected(self.copy.host.clock.read(self.copy.host.busy_until))
    }

    pub fn op(&mut self) -> OpId {
        self.last_op.0 += 1;
        self.last_op
    }

    pub fn sender(&self, node: NodeId) -> Result<Sender, Cut> {
        let generation = self.look().view().generation(node).ok_or(Cut::Excused)?;
        Ok(Sender { node, generation, ..self.node().sender() })
    }

    /// Returns gossip with the peer's next heartbeat.
    pub fn gossip(&self) -> Result<Gossip, Cut> {
        let (view, peer) = (self.look().view(), self.peer.node);
        let card = view.card(peer).ok_or(Cut::Excused)?.clone();
        let (heartbeat, standing) = (view.heartbeat(peer) + 1, view.standing(peer));
        Ok(Gossip::of(News { card, heartbeat, keeps_for: Vec::new(), standing }, self.placement.id()))
    }

    /// Returns the origin of a write by a new actor of the peer, in a series that no sweep reaches.
    pub fn write(&mut self) -> Write {
        let actor = Actor::of_life(self.peer.node, self.draws.next()).for_key(self.op().0);
        Write { actor, above: base_beyond_sweeps(1, 0), stamp: WallTime(1), id: None }
    }

    /// Returns an unused ordinary key whose replicas are `suitable`.
    pub fn key(&mut self, suitable: impl Fn(&[NodeId]) -> bool) -> Result<Bytes, Cut> {
        let Candidate { draws, placement, .. } = self;
        let mut keys = (0..KEYS).map(|_| Bytes::new(format!("{VALUE}:{}", draws.next()).as_bytes()));
        keys.find(|key| !placement.is_strong(key) && suitable(placement.replicas(slot_of(key))))
            .ok_or(Cut::Excused)
    }

    /// Returns an unused ordinary key that the candidate replicates.
    pub fn own_key(&mut self) -> Result<Bytes, Cut> {
        let me = self.me;
        self.key(|replicas| replicas.contains(&me))
    }

    /// Returns a key that the candidate replicates, and that consists of a client's key and `suffix`.
    pub fn client_key(&mut self, is_strong: bool, suffix: &str) -> Result<Bytes, Cut> {
        let Candidate { draws, placement, world, me, .. } = self;
        let used = (0..KEYS).filter_map(|_| draws.pick(world.history()));
        let mut keys = used.map(|it| Bytes::from([&it.key[..], suffix.as_bytes()].concat()));
        keys.find(|key| {
            key_is_valid(key) && placement.is_strong(key) == is_strong && placement.owns(*me, slot_of(key))
        })
        .ok_or(Cut::Excused)
    }

    pub fn other_replicas(&self, key: &[u8]) -> Vec<NodeId> {
        self.node().replicas(key).iter().copied().filter(|&node| node != self.me).collect()
    }

    pub fn held(&self, key: &[u8]) -> Result<Siblings, Cut> {
        self.node().reader(&self.copy.host.disk).read(key).map_err(|_| Cut::Excused)
    }

    pub fn is_unwritten(&self, key: &[u8]) -> Result<bool, Cut> {
        Ok(self.held(key)?.clock().entries().is_empty())
    }

    /// Performs one step. The frames of earlier steps are discarded.
    pub fn give(&mut self, input: Input) -> Result<(), Cut> {
        self.copy.sent.clear();
        self.copy.give(input)?;
        given(self.copy.host.is_up())
    }

    pub fn tell(&mut self, from: Sender, message: Message) -> Result<(), Cut> {
        assert!(message.is_valid(), "a challenge must send only frames that a node would decode");
        self.give(Input::Peer { from, message })
    }

    /// Delivers a request, lets the disk finish, and returns the response.
    pub fn ask(&mut self, from: Sender, message: Message) -> Result<Option<Message>, Cut> {
        let op = message.op();
        self.tell(from, message)?;
        self.copy.work(u64::MAX, &mut self.draws)?;
        given(self.copy.host.is_up())?;
        Ok(self.copy.sent.iter().find(|sent| sent.is_response() && sent.op() == op).cloned())
    }

    pub fn store(&mut self, key: &Bytes, siblings: Siblings) -> Message {
        Message::Store { op: self.op(), key: key.clone(), siblings: siblings.into(), early: false }
    }

    /// Asks the candidate to store `siblings`, and returns whether it acknowledges them.
    pub fn stores(&mut self, from: Sender, key: &Bytes, siblings: Siblings) -> Result<bool, Cut> {
        let store = self.store(key, siblings);
        Ok(matches!(self.ask(from, store)?, Some(Message::Stored { ack: Some(_), .. })))
    }

    pub fn submit(&mut self, request: Request) -> Result<(), Cut> {
        self.give(Input::Client { tag: CLIENT, request, wants_context: false })
    }

    /// Returns why the candidate has rejected the client's request, if it has.
    pub fn rejection(&self) -> Option<Rejection> {
        self.copy.replies.iter().find_map(|reply| match reply.outcome {
            Outcome::Rejected(why) if reply.tag == CLIENT => Some(why),
            _ => None,
        })
    }

    pub fn sleep(&mut self, span: Duration) -> Result<(), Cut> {
        self.copy.sleep(span, &mut self.draws)?;
        given(self.copy.host.is_up())
    }

    /// Shuts the candidate down cleanly and starts it again.
    pub fn restart(&mut self) -> Result<(), Cut> {
        given(self.copy.close()? && self.copy.open().is_ok())?;
        given(self.node().placement() == Some(&self.placement) && !self.node().seeks_duplicates())?;
        // The manifest still lists the blocks whose read errors have passed.
        given(self.node().damaged_tables() == 0)
    }
}
