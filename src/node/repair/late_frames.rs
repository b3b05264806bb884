//! Keeps old writes from entering a key's replicas behind the back of a [sweep](crate::node::repair::tombstones).
//!
//! A sweep compares what the replicas have stored, but the last copy of an unacknowledged write may be in a delayed
//! read repair or hint. If one replica merged that write after the comparison, its clock would remove the data that the
//! write replaces, and the other replicas' floors would remove the write itself.
//!
//! A replica that receives an unknown old write from outside the replicas therefore starts its comparison over. If the
//! comparison has ended, the replica does not merge the write: it already has every old write that counts. The other
//! replicas may have acted on that report, so it still binds the replica after a withdrawal or a restart.

use alloc::boxed::Box;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::member::gossip::SweepProgress;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::repair::tombstones::Sweep;
use crate::node::replica::note_error;
use crate::node::replica::store::Store;
use crate::repair::exchange::Exchange;
use crate::ring::token::slot_of;

/// Returns whether this node may handle `message`. If not, sends any refusal that the sender is waiting for.
pub fn admits(
    from: NodeId,
    message: &Message,
    sweep: &mut Sweep,
    store: &mut Store,
    ctx: &mut Context,
) -> bool {
    let &Message::Store { op, ref key, ref siblings, .. } = message else { return true };
    let SweepProgress { delivered, compared, known, .. } = sweep.promised();
    if !siblings.clock().is_before(delivered) || siblings.ballot().is_some() || !is_outsider(from, key, ctx) {
        return true;
    }
    // Another replica may already have a floor for the compared series, and no gossip can rule that out.
    let floor = store.floor_of(key).max(if compared > known { compared } else { 0 });
    let beside = match store.look_at(key, ctx.disk, |held| has_unseen_write(siblings, held.clock())) {
        Ok(false) => return true,
        Ok(true) if !siblings.clock().is_before(floor) => {
            sweep.compare_again(store);
            return true;
        }
        Ok(true) => {
            ctx.fact(Fact::LeftOutRefused);
            fetch_from_replicas(key, ctx);
            // The refusal must be final: a sender that kept the write as a hint would hold up the sweep.
            Some(Box::new(Siblings::missing(floor)))
        }
        // A read error may pass before the merge reads the key again, so the write must not go on unscreened.
        Err(error) => {
            note_error(error, ctx);
            None
        }
    };
    if op != NO_REPLY {
        ctx.send(from, Message::Stored { op, ack: None, beside });
    }
    false
}

/// Asks the other replicas for their copies of `key`. If one of them has a write that this node has just refused, the
/// node accepts the write when it is resent.
pub fn fetch_from_replicas(key: &Bytes, ctx: &mut Context) {
    let Some(placement) = ctx.placement else { return };
    let (slot, me) = (slot_of(key), ctx.me());
    for &node in placement.replicas(slot).iter().filter(|&&node| node != me) {
        ctx.send(node, Message::exchange(Exchange::Want { slot, keys: [key.clone()].into() }));
    }
}

/// Returns whether a sweep would compare this node's copy of `key`, but not the copy on `node`.
fn is_outsider(node: NodeId, key: &[u8], ctx: &Context) -> bool {
    ctx.is_replica(key)
        && ctx.identity.loss().is_none()
        && ctx.settled_placement().is_some_and(|it| !it.owns(node, slot_of(key)))
}

fn has_unseen_write(news: &Siblings, held: &Clock) -> bool {
    news.clock().entries().iter().chain(news.clock().cloud()).any(|&dot| !held.covers(dot))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::OpId;
    use crate::member::gossip::Standing;
    use crate::node::testing::{Bench, written};
    use core::assert_matches;

    #[test]
    fn an_unknown_old_write_from_outside_restarts_a_comparison_and_is_refused_after_it() {
        let mut bench = Bench::new(4);
        let (key, mut sweep) = (bench.key(true), Sweep::new(1, bench.now.mono));
        let replicas = bench.others(&key);
        let outsider = (2..=4).map(NodeId).find(|node| !replicas.contains(node)).expect("N is 3");
        let progress = SweepProgress { numbered: 2, delivered: 2, compared: 1, known: 1 };
        (2..=4)
            .for_each(|node| bench.hear(NodeId(node), Standing { sweep: progress, ..Standing::default() }));
        bench.shared.identity.series = 2;
        let write =
            Message::Store { op: NO_REPLY, key: key.clone(), siblings: written("old").into(), early: false };
        bench.act(|replica, ctx| {
            replica.numbering.look_around(ctx);
            (0..2).for_each(|_| sweep.round(|_| true, replica, ctx));
            assert!(sweep.comparison.is_some());
            assert!(admits(outsider, &write, &mut sweep, &mut replica.store, ctx));
            assert!(sweep.comparison.is_none());

            (2..=4).for_each(|node| sweep.on_matched(NodeId(node), 2, u128::MAX, replica, ctx));
            sweep.round(|_| true, replica, ctx);
        });
        bench.sync();
        bench.act(|replica, ctx| {
            sweep.round(|_| true, replica, ctx);
            let mut restarted = Sweep::open(&mut replica.store, ctx.now.mono, ctx.disk);
            assert!(!admits(outsider, &write, &mut restarted, &mut replica.store, ctx));
            assert!(!admits(outsider, &write, &mut sweep, &mut replica.store, ctx));
            assert!(admits(replicas[0], &write, &mut sweep, &mut replica.store, ctx));
        });
        // A sender that the sweep has left out still has such hints, and has to drop them.
        let behind = SweepProgress { delivered: 0, ..progress };
        bench.hear(outsider, Standing { sweep: behind, ..Standing::default() });
        let hint =
            Message::Store { op: OpId(5), key: key.clone(), siblings: written("old").into(), early: false };
        bench.act(|replica, ctx| assert!(!admits(outsider, &hint, &mut sweep, &mut replica.store, ctx)));
        assert_matches!(bench.sent().last(), Some((_, Message::Stored { ack: None, beside: Some(_), .. })));
        bench.act(|replica, ctx| {
            assert!(replica.merge(&key, &written("old"), ctx).is_ok());
            assert!(admits(outsider, &write, &mut sweep, &mut replica.store, ctx));
        });
    }
}
