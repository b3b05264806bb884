//! Merkle repair: in each round, this node compares its Merkle trees with those of one other replica. Each side then
//! receives the versions it is missing ([`crate::repair::exchange`]).

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::pace::PATIENCE_MAX;
use crate::node::repair::deliveries::Deliveries;
use crate::node::repair::listings::LeafListings;
use crate::node::replica::Replica;
use crate::repair::compare;
use crate::repair::exchange::{self, Exchange};
use crate::repair::page::{Listing, Page, Span};
use crate::ring::placement::Placement;

#[derive(Clone, Debug, Hash)]
pub struct MerkleRepair {
    /// The replicas with which this node has compared its trees since it recovered from a crash. `None`
    /// if it was shut down cleanly or the node has since compared its trees with every replica.
    ///
    /// Any writes missing from the end of the log were almost certainly never acknowledged. However, the node
    /// cannot rule out damage to acknowledged writes. It therefore compares its trees with all replicas as soon as
    /// possible, rather than with one random replica per round. In the meantime, the node keeps serving reads. If it
    /// had to wait for all replicas first, one replica that stayed down after a power cut would keep the others out of
    /// service.
    tail_compared: Option<SortedSet<NodeId>>,
    pub listings: LeafListings,
    pub deliveries: Deliveries,
}

impl MerkleRepair {
    pub fn new(is_tail_uncertain: bool) -> MerkleRepair {
        MerkleRepair {
            tail_compared: is_tail_uncertain.then(SortedSet::new),
            listings: LeafListings::default(),
            deliveries: Deliveries::default(),
        }
    }

    pub fn is_tail_uncertain(&self) -> bool {
        self.tail_compared.is_some()
    }

    /// Starts a comparison with a randomly chosen replica.
    pub fn round(&mut self, replica: &Replica, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let peers: Vec<NodeId> = placement.partners(ctx.me()).filter(|&node| ctx.usable(node)).collect();
        let Some(&peer) = ctx.rng.pick(&peers) else { return };
        open(peer, placement, replica, ctx);
        self.compare_tail(peer, &peers, placement, replica, ctx);
    }

    /// Sends a peer the keys in those leaves of one slot whose hashes differ between the two nodes.
    pub fn list(&mut self, to: NodeId, mut spans: Vec<Span>, replica: &mut Replica, ctx: &mut Context) {
        spans.retain(|span| self.listings.admits(span, ctx.now.mono));
        let listings = self.read(to, &spans, replica, ctx);
        for (span, listing) in spans.into_iter().zip(listings) {
            ctx.fact(Fact::ExchangeDiffered);
            let (is_long, bytes) = (span.after.is_some() || !listing.end, listing.bytes());
            let page = Exchange::Keys(Page { span, listing });
            match is_long {
                true => self.deliveries.follow(to, page, bytes, replica, ctx),
                false => ctx.send(to, Message::exchange(page)),
            }
        }
    }

    /// Compares a peer's keys with the local ones. Sends the versions that the peer lacks and requests those that this
    /// node lacks. Returns the number of these repairs, and whether the leaf is finished.
    pub fn compare(
        &mut self,
        with: NodeId,
        page: Page,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> (usize, bool) {
        let Some(mine) = self.read(with, core::slice::from_ref(&page.span), replica, ctx).pop() else {
            return (0, true);
        };
        let is_last = page.listing.end && mine.end;
        let difference = compare::compare(page, mine);
        let repairs = difference.repairs();
        self.deliveries.add(with, difference.send, replica, ctx);
        for message in difference.messages {
            match message {
                Exchange::More(_) => self.deliveries.follow(with, message, 0, replica, ctx),
                _ => ctx.send(with, Message::exchange(message)),
            }
        }
        (repairs, is_last)
    }

    /// Lists the keys of leaves in one slot. If the slot cannot be read, returns no listings rather than empty ones, so
    /// that the peer does not treat the keys as missing.
    fn read(
        &mut self,
        peer: NodeId,
        spans: &[Span],
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Vec<Listing> {
        let Ok(listings) = self.listings.read(peer, spans, &mut replica.store, ctx) else {
            ctx.fact(Fact::DamageRefused);
            return Vec::new();
        };
        ctx.out.facts.extend(listings.iter().filter(|listing| !listing.end).map(|_| Fact::LeafContinued));
        listings
    }

    fn compare_tail(
        &mut self,
        just_compared: NodeId,
        peers: &[NodeId],
        placement: &Placement,
        replica: &Replica,
        ctx: &mut Context,
    ) {
        let Some(compared) = &mut self.tail_compared else { return };
        compared.insert(just_compared);
        // After a long outage, each comparison brings hundreds of frames. Their number therefore doubles from round to
        // round, and only while this node keeps up with its inputs.
        let most = if ctx.waited > PATIENCE_MAX { 0 } else { compared.len() };
        let others = peers.iter().copied().filter(|peer| !compared.contains(peer));
        let next: Vec<NodeId> = others.take(most.min(ctx.config.limits.tail_comparisons)).collect();
        compared.extend(&next);
        let is_done = placement.partners(ctx.me()).all(|node| compared.contains(&node));
        next.into_iter().for_each(|peer| open(peer, placement, replica, ctx));
        if is_done {
            self.tail_compared = None;
            ctx.fact(Fact::TailExchanged);
        }
    }
}

fn open(peer: NodeId, placement: &Placement, replica: &Replica, ctx: &mut Context) {
    let shared = placement.shared(peer, ctx.me());
    if let Some(opening) = exchange::open(&replica.store.forest, placement.id().number(), &shared) {
        ctx.send(peer, Message::exchange(opening));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    fn compared(bench: &mut Bench, repair: &mut MerkleRepair) -> Vec<NodeId> {
        bench.act(|replica, ctx| repair.round(replica, ctx));
        bench.sent().into_iter().map(|(node, _)| node).collect()
    }

    #[test]
    fn a_torn_log_tail_triggers_a_tree_comparison_with_every_replica() {
        let mut bench = Bench::new(4);
        assert_eq!(compared(&mut bench, &mut MerkleRepair::new(false)).len(), 1);
        let mut repair = MerkleRepair::new(true);
        let mut met = compared(&mut bench, &mut repair);
        assert_eq!(met.len(), 2, "the first round should start only one additional comparison");
        met.extend(compared(&mut bench, &mut repair));
        met.sort_unstable();
        met.dedup();
        assert_eq!(met, [2, 3, 4].map(NodeId));
        assert_eq!(bench.out.facts, [Fact::TailExchanged]);
        assert_eq!(compared(&mut bench, &mut repair).len(), 1);
    }
}
