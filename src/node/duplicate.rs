//! [`DuplicateCheck`]: prevents a second process from taking over a running node's identity. Such a process results
//! from a copied data directory, or from two configurations with the same `node`.
//!
//! A node has reason to doubt its identity if its disk was last used at a different address, or if its peers know of a
//! later life at another address. Usually, the node has simply moved. To make sure, it gossips with that address before
//! doing anything else. If a process with the same identity replies, the node halts; otherwise, it proceeds after a few
//! rounds. The established process therefore keeps running, and the cluster never sees the newcomer.

use alloc::boxed::Box;

use crate::base::id::Address;
use crate::disk::Disk;
use crate::member::gossip::{Card, Gossip, News};
use crate::node::cluster::{Cluster, acquaintances};
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::node::message::Message;
use crate::node::outbox::{Outbox, Send, Target};
use crate::node::replica::store::Store;

/// The number of gossip rounds for which a node probes the address of a possible duplicate.
const ROUNDS: u8 = 2;

#[derive(Clone, Debug, Default, Hash)]
pub struct DuplicateCheck {
    /// The address being probed, and the number of rounds left.
    asking: Option<(Address, u8)>,
    /// The address that was probed and did not reply.
    vacant: Option<Address>,
    /// The address of the most recently detected duplicate.
    met: Option<Address>,
}

/// The action that a node must take when it detects a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encounter {
    Continue,
    /// The duplicate was already running with the same disk when this node started, so this node's disk is an old copy.
    Rebuild,
    Halt,
}

impl DuplicateCheck {
    /// Starts a check if the disk was last used at an address other than the one on the node's `own` card.
    pub fn open(own: &Card, store: &mut Store, disk: &mut dyn Disk) -> DuplicateCheck {
        let mut check = DuplicateCheck::default();
        match acquaintances::find(own.node, store, disk) {
            Some(earlier) => check.doubt(&earlier, own),
            None => acquaintances::save(own, store, disk),
        }
        check
    }

    /// Returns the address being probed. Until the check completes, the node must not take part in its cluster.
    pub fn asking(&self) -> Option<&Address> {
        self.asking.as_ref().map(|(address, _)| address)
    }

    /// Returns the address of the most recently detected duplicate.
    pub fn met(&self) -> Option<&Address> {
        self.met.as_ref()
    }

    /// Starts a check if another incarnation of this node (`other`) may still be running at a different address.
    pub fn doubt(&mut self, other: &Card, own: &Card) {
        if other.address != own.address && self.vacant.as_ref() != Some(&other.address) {
            self.asking = Some((other.address.clone(), ROUNDS));
        }
    }

    /// Resends the probe, or completes the check. Must be called in every gossip round.
    pub fn round(&mut self, cluster: &Cluster, store: &mut Store, env: &mut Env) {
        match self.asking.take() {
            Some((address, 0)) => {
                self.vacant = Some(address);
                acquaintances::save(&cluster.view().own_news().card, store, env.disk);
            }
            Some((address, left)) => {
                send(&address, true, cluster, env.out);
                self.asking = Some((address, left - 1));
            }
            None => {}
        }
    }

    /// Handles gossip from a process that has this node's identity but a different address. Heartbeats start at zero,
    /// so the process with the higher heartbeat has been running longer.
    pub fn meet(&mut self, gossip: &Gossip, cluster: &Cluster, out: &mut Outbox) -> Encounter {
        let (News { card, heartbeat, .. }, own) = (&gossip.sender, cluster.view().own_news());
        let is_younger = (own.heartbeat, &own.card.address) < (*heartbeat, &card.address);
        out.facts.push(Fact::DuplicateMet);
        self.met = Some(card.address.clone());
        // A node whose only seed is its duplicate never hears from a peer, so nothing else would trigger a duplicate
        // check.
        let is_alone = cluster.placement().is_none_or(|placement| placement.layout().members().len() == 1);
        if gossip.wants_reply {
            send(&card.address, false, cluster, out);
        } else if self.asking.is_some() || is_younger && is_alone {
            return Encounter::Halt;
        }
        if is_younger && card.birth == own.card.birth { Encounter::Rebuild } else { Encounter::Continue }
    }
}

fn send(to: &Address, wants_reply: bool, cluster: &Cluster, out: &mut Outbox) {
    let gossip = Gossip { wants_reply, ..Gossip::of(cluster.view().own_news().clone(), cluster.layout()) };
    out.sends.push(Send { to: Target::Address(to.clone()), message: Message::Gossip(Box::new(gossip)) });
}
