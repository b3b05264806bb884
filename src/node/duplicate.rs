//! [`DuplicateCheck`]: prevents a second process from taking over a running node's identity. Duplicates arise if a data
//! directory is copied or if two configurations specify the same `node`.
//!
//! A node has reason to doubt its identity if its disk was last used at a different address, or if its peers know of a
//! later incarnation at another address. Usually, the node has simply moved. To confirm the move, the node sends gossip
//! to the other address before doing anything else. The node halts if a process with the same identity replies, and
//! otherwise proceeds after a few rounds. This way, the established process keeps running, and the cluster never sees
//! the newcomer.

use alloc::boxed::Box;

use crate::base::id::Address;
use crate::disk::Disk;
use crate::member::gossip::{Card, Gossip, News};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::outbox::{Send, Target};
use crate::node::replica::acquaintances;
use crate::node::replica::store::Store;
use crate::ring::placement::Placement;

#[derive(Clone, Debug, Default, Hash)]
pub struct DuplicateCheck {
    /// The address being probed and the number of probes sent so far.
    asking: Option<(Address, u64)>,
    /// The address that did not answer the probe.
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
            None => _ = acquaintances::save(own, store, disk),
        }
        check
    }

    /// Returns whether the check is in progress. Until the check completes, the node must not take part in its cluster.
    pub fn is_asking(&self) -> bool {
        self.asking.is_some()
    }

    /// Returns the address being probed.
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
            self.asking = Some((other.address.clone(), 0));
        }
    }

    /// Resends the probe or completes the check.
    pub fn round(&mut self, store: &mut Store, ctx: &mut Context) {
        match self.asking.take() {
            Some((address, sent)) if sent >= ctx.config.probe_rounds => {
                self.vacant = Some(address);
                acquaintances::save(&ctx.view.own_news().card, store, ctx.disk);
            }
            Some((address, sent)) => {
                send(&address, true, ctx);
                self.asking = Some((address, sent + 1));
            }
            None => {}
        }
    }

    /// Handles gossip from a process that has this node's identity but a different address. Heartbeats start at zero,
    /// so the process with the higher heartbeat has been running longer.
    pub fn meet(&mut self, gossip: &Gossip, ctx: &mut Context) -> Encounter {
        if gossip.wants_reply {
            send(&gossip.sender.card.address, false, ctx);
        }
        if !gossip.others.is_empty() {
            // This is neither a probe nor its answer. An earlier run may have sent it to this address's last tenant.
            return Encounter::Continue;
        }
        let (News { card, heartbeat, .. }, own) = (&gossip.sender, ctx.view.own_news());
        let is_younger = (own.heartbeat, &own.card.address) < (*heartbeat, &card.address);
        ctx.fact(Fact::DuplicateMet);
        self.met = Some(card.address.clone());
        // A node whose only seed is its duplicate never hears from a peer, so nothing else would trigger a duplicate
        // check.
        let is_alone = ctx.placement.is_none_or(|placement| placement.layout().members().len() == 1);
        if !gossip.wants_reply && (self.is_asking() || is_younger && is_alone) {
            return Encounter::Halt;
        }
        if is_younger && card.birth == own.card.birth { Encounter::Rebuild } else { Encounter::Continue }
    }
}

fn send(to: &Address, wants_reply: bool, ctx: &mut Context) {
    let layout = ctx.placement.map_or_default(Placement::id);
    let gossip = Gossip { wants_reply, ..Gossip::of(ctx.view.own_news().clone(), layout) };
    ctx.out.sends.push(Send { to: Target::Address(to.clone()), message: Message::Gossip(Box::new(gossip)) });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, card};
    use core::assert_matches;

    fn moved() -> Card {
        Card { address: card(9).address, ..card(1) }
    }

    /// Returns the duplicate check for a node whose disk was last used at another address.
    fn after_a_move(bench: &mut Bench) -> DuplicateCheck {
        acquaintances::save(&moved(), &mut bench.replica.store, &mut bench.disk);
        DuplicateCheck::open(&card(1), &mut bench.replica.store, &mut bench.disk)
    }

    fn from_duplicate(bench: &Bench, wants_reply: bool) -> Gossip {
        let sender = News { card: moved(), heartbeat: 50, ..bench.view.own_news().clone() };
        Gossip { wants_reply, ..Gossip::of(sender, bench.placement.id()) }
    }

    #[test]
    fn a_node_that_has_moved_probes_its_old_address_and_then_proceeds() {
        let mut bench = Bench::new(3);
        let mut check = after_a_move(&mut bench);
        bench.shared.config.probe_rounds = 3;
        for _ in 0..=3 {
            assert!(check.is_asking());
            bench.act(|replica, ctx| check.round(&mut replica.store, ctx));
        }
        let probes = bench.out.sends.iter().filter(|send| send.to == Target::Address(moved().address));
        assert_eq!(probes.count(), 3);
        check.doubt(&moved(), &card(1));
        assert!(!check.is_asking(), "a vacant address must not be probed again");
        assert!(!DuplicateCheck::open(&card(1), &mut bench.replica.store, &mut bench.disk).is_asking());
    }

    #[test]
    fn a_node_halts_if_its_probe_is_answered() {
        let mut bench = Bench::new(3);
        let (mut check, reply) = (after_a_move(&mut bench), from_duplicate(&bench, false));
        assert_eq!(bench.act(|_, ctx| check.meet(&reply, ctx)), Encounter::Halt);
    }

    #[test]
    fn a_node_answers_a_probe_and_rebuilds_if_the_other_process_is_older() {
        let mut bench = Bench::new(3);
        let (mut check, probe) = (DuplicateCheck::default(), from_duplicate(&bench, true));
        assert_eq!(bench.act(|_, ctx| check.meet(&probe, ctx)), Encounter::Rebuild);
        assert_matches!(
            &*bench.out.sends,
            [Send { message: Message::Gossip(reply), .. }] if !reply.wants_reply
        );
    }
}
