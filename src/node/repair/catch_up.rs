//! [`CatchUp`]: continues a Merkle comparison in which more slots differ than one message can list.
//!
//! The initiator of the comparison sends the leaves of one batch of slots at a time. If the peer finds many differences
//! in a batch, it invites the initiator to send the next batch. Without an invitation, the remaining slots wait for the
//! next round. In-flight writes therefore generate little extra traffic, even though they briefly cause many slots to
//! differ.

use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::repair::batch_sizes::{BatchSizes, full_batch};
use crate::node::repair::throttle::Throttle;
use crate::node::replica::Replica;
use crate::node::timer::Timer;
use crate::node::wire::Sender;
use crate::repair::exchange::{self, Exchange};

/// The number of differing leaves from which even a small batch earns an invitation.
const DENSE_MIN: usize = 6;

#[derive(Clone, Debug, Default, Hash)]
pub struct CatchUp {
    postponed: Option<Postponed>,
    pub sizes: BatchSizes,
    throttle: Throttle,
}

/// The slots that the latest large comparison has not reached yet.
#[derive(Clone, Debug, Hash)]
struct Postponed {
    peer: NodeId,
    roots: Vec<(Slot, u64)>,
    batch: Batch,
    /// The number of leaves in the batch that have further pages. The next batch waits for them.
    unfinished: usize,
    /// The invitation that is waiting for those pages: its slot, and whether the peer was strained.
    invitation: Option<(Slot, bool)>,
}

#[derive(Clone, Copy, Debug, Hash)]
enum Batch {
    Sent { last: Slot, at: Instant },
    Due(Instant),
}

impl CatchUp {
    pub fn round(&mut self, ctx: &Context) {
        self.sizes.round(ctx);
        self.throttle.adapt();
    }

    /// Saves a peer's `roots` after this node has sent the peer a batch ending with slot `last`.
    pub fn postpone(&mut self, peer: NodeId, last: Slot, roots: Vec<(Slot, u64)>, now: Instant) {
        let batch = Batch::Sent { last, at: now };
        self.postponed = Some(Postponed { peer, roots, batch, unfinished: 0, invitation: None });
    }

    /// Records that this node has compared a page of keys from a peer, and where in its leaf the page was.
    pub fn note_page(
        &mut self,
        from: NodeId,
        (is_first, is_last): (bool, bool),
        replica: &Replica,
        ctx: &mut Context,
    ) {
        let Some(postponed) = self.postponed.as_mut().filter(|it| it.peer == from) else { return };
        postponed.unfinished = (postponed.unfinished + usize::from(is_first)).saturating_sub(is_last.into());
        if let Some((slot, is_strained)) = postponed.invitation.take() {
            self.proceed(from, slot, is_strained, replica, ctx);
        }
    }

    /// Handles a peer's invitation to continue after the batch ending with `slot`.
    pub fn proceed(
        &mut self,
        from: NodeId,
        slot: Slot,
        is_strained: bool,
        replica: &Replica,
        ctx: &mut Context,
    ) {
        let Some(postponed) = self.postponed.as_mut().filter(|it| it.peer == from) else { return };
        let Batch::Sent { last, at } = postponed.batch else { return };
        if last != slot || !may_hurry(replica, ctx) {
            return;
        }
        if postponed.unfinished > 0 {
            postponed.invitation = Some((slot, is_strained));
            return;
        }
        let now = ctx.now.mono;
        let due = now + self.throttle.pause(now.since(at), is_strained || is_behind(replica), ctx);
        postponed.batch = Batch::Due(due);
        if due > now {
            ctx.timers.set(due, Timer::Transfer);
        }
        self.ask(replica, ctx);
    }

    /// Sends the next batch if it is due.
    pub fn ask(&mut self, replica: &Replica, ctx: &mut Context) {
        let now = ctx.now.mono;
        let is_due = |it: &mut Postponed| matches!(it.batch, Batch::Due(due) if due <= now);
        let Some(Postponed { peer, mut roots, .. }) = self.postponed.take_if(is_due) else { return };
        let slots = self.sizes.next(peer, &roots, replica, ctx);
        let leaves = exchange::next_leaves(&replica.store.forest, slots, &mut roots);
        let Some((last, leaves)) = leaves.and_then(|leaves| Some((leaves.last_slot()?, leaves))) else {
            return;
        };
        ctx.fact(Fact::ExchangeContinued);
        ctx.send(peer, Message::exchange(leaves));
        self.postpone(peer, last, roots, now);
    }
}

/// Invites the peer to send another batch if its batch of `size` slots, ending with `last`, had many `differing`
/// leaves.
pub fn invite(
    peer: Sender,
    (size, last): (usize, Slot),
    differing: usize,
    replica: &Replica,
    ctx: &mut Context,
) {
    let (slots, max) = (full_batch(replica, ctx), ctx.config.limits.exchange_slots);
    // On average, a round of small batches must examine as many slots as one full batch. Otherwise, slots with writes
    // in flight would crowd out the real differences.
    let is_due = 2 * differing >= slots || slots < max && ctx.rng.below(max as u64) >= slots as u64;
    // The peer may have kept the batch small on purpose. A few hot keys look the same, but must not count as a
    // transfer, because this node would never learn its usual latency.
    let is_dense = differing >= DENSE_MIN && 2 * differing >= size;
    if (is_due || is_dense) && may_hurry(replica, ctx) {
        let is_slow = if is_due { ctx.clients.note_transfer() } else { ctx.clients.is_strained() };
        let is_strained = is_slow || is_behind(replica);
        ctx.send(peer.node, Message::exchange(Exchange::Compared { last, is_strained }));
    }
}

/// Returns whether this node would benefit from an expedited repair. It would not if its disk is full, because the same
/// values would be rejected repeatedly, or if a transfer in progress will deliver the missing values anyway. Trees that
/// omit unreadable keys would make the peer scan the same slots over and over.
fn may_hurry(replica: &Replica, ctx: &Context) -> bool {
    !replica.is_out_of_space() && replica.is_whole(ctx) && replica.store.exact_forest().is_some()
}

/// Returns whether flushes or compactions are falling behind.
fn is_behind(replica: &Replica) -> bool {
    replica.store.engine.delay() > Duration::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    const PEER: NodeId = NodeId(2);
    const TOOK: Duration = Duration::from_millis(10);

    #[test]
    fn an_invitation_from_a_strained_peer_triggers_one_delayed_batch() {
        let (mut bench, mut catch_up) = (Bench::new(3), CatchUp::default());
        bench.shared.config.limits.exchange_slots = 1;
        catch_up.postpone(PEER, Slot(9), (0..9).map(|slot| (Slot(slot), 1)).collect(), bench.now.mono);
        let mut batches = |catch_up: &mut CatchUp, last: u16| {
            bench.pass(TOOK);
            bench.act(|replica, ctx| {
                catch_up.proceed(PEER, Slot(last), true, replica, ctx);
                catch_up.ask(replica, ctx);
            });
            bench.sent().len()
        };
        assert_eq!(batches(&mut catch_up, 7), 0, "an invitation for the wrong batch should be ignored");
        // The delay is seven times the batch's duration, and this batch has taken two turns.
        let sent: Vec<usize> = (0..16).map(|_| batches(&mut catch_up, 9)).collect();
        assert_eq!(sent, [[0; 14].as_slice(), &[1, 0]].concat());
    }

    #[test]
    fn the_next_batch_waits_for_the_last_page_of_every_leaf() {
        let (mut bench, mut catch_up) = (Bench::new(3), CatchUp::default());
        catch_up.postpone(PEER, Slot(9), [(Slot(0), 1)].into(), bench.now.mono);
        bench.act(|replica, ctx| {
            for is_last in [false, true, false] {
                catch_up.note_page(PEER, (true, is_last), replica, ctx);
            }
            catch_up.proceed(PEER, Slot(9), false, replica, ctx);
        });
        let sent = [true, false, true].map(|is_last| {
            bench.act(|replica, ctx| catch_up.note_page(PEER, (false, is_last), replica, ctx));
            bench.sent().len()
        });
        assert_eq!(sent, [0, 0, 1]);
    }
}
