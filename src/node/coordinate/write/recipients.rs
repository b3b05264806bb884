//! Chooses the nodes that receive a write.
//!
//! With a *sloppy* quorum, the first N responsive nodes on the ring take part (Dynamo, section 4.6): each unresponsive
//! replica gets a stand-in, which counts towards W once it has the write on disk as a hint. If no replica of the key
//! can be reached, the node that the client contacted coordinates the write as one of the stand-ins and derives the
//! write's dot from its own hints.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::limits::PerReplica;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::coordinate::seats::{
    Inquiry, Reach, StandIns, dead_first, further_stand_in, has_news, is_worth_waiting_for, may_ask_all,
    most_hinted, stand_ins, vicinity,
};
use crate::node::coordinate::write::hint_budget::HintBudget;
use crate::node::coordinate::write::state::{Source, WriteKind, WriteOp};
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::responses::Absence;
use crate::quorum::write::{Ack, WriteTally};
use crate::ring::placement::Placement;
use crate::ring::preference::next_stand_in;

/// Sends a write to every replica and to a stand-in for each unresponsive replica.
pub fn spread(op: OpId, write: &mut WriteOp, budget: &mut HintBudget, ctx: &mut Context) {
    let placement = ctx.placement.expect("a write has a route");
    let (slot, me, counting) = (write.slot, ctx.me(), write.tally.counting());
    let responds = |node| if counting.sloppy { ctx.responds(node) } else { ctx.usable(node) };
    let replicas = placement.replicas(slot).iter().copied();
    let mut absent = dead_first(
        replicas.clone().filter(|&node| !responds(node)),
        |node| write.tally.seat_counts(node),
        ctx,
    );
    // A coordinator that stands in may be unable to take any other seat.
    let is_needless =
        |&node: &NodeId| write.source == Source::Data && ctx.is_gone(node) && write.tally.can_spare(node);
    if let Some(at) = absent.iter().position(is_needless) {
        write.tally.excuse(absent.remove(at));
    }
    let mut standing = stand_ins(placement, slot, vicinity(write.consistency.w, &write.zone), absent, ctx);
    // This node may have started the write as a stand-in and since become a replica, in which case it stores the
    // write like any other replica.
    let is_replica = placement.owns(me, slot);
    if write.source == Source::Hints && !is_replica {
        standing.include(me, placement, slot);
    }
    let StandIns { mut pairs, alone } = standing;
    budget.refill(ctx);
    let is_optional = pairs.len() == 1 && write.source == Source::Data && budget.declines(write, ctx);
    let optional = if is_optional { pairs.pop() } else { None };
    pairs.iter().for_each(|&(node, target)| write.tally.stand_in(node, target));
    // The write does not wait for replicas that have no stand-in. Otherwise, writes would stay open until their
    // deadlines whenever a node was down.
    alone.iter().for_each(|&target| write.tally.excuse(target));
    ctx.out.facts.extend((!alone.is_empty()).then_some(Fact::StandInMissing));
    alone.iter().for_each(|&target| keep_hint(target, &write.key, &write.siblings, ctx));
    // The write also goes to replicas that have stopped responding: they may have recovered by now, and frames are
    // cheap.
    let early = counting.least == Ack::InMemory;
    for node in replicas.filter(|&node| node != me || write.source == Source::Hints) {
        if !ctx.is_gone(node) {
            let (key, siblings) = (write.key.clone(), write.siblings.clone());
            ctx.send(node, Message::Store { op, key, siblings, early });
        }
    }
    pairs.iter().for_each(|&(node, target)| write.send_hint(node, target, op, ctx));
    if counting.sloppy && matches!(write.kind, WriteKind::Plain | WriteKind::Count(_)) {
        // A delete takes no chances, because the data that it misses stays for good.
        if !write.is_plain_delete() {
            write.doubted = most_hinted(placement, slot, write.consistency.w, ctx);
        }
        write.keepers = keepers(write, placement, ctx);
    }
    for &node in &write.keepers {
        ctx.send(node, Message::Fetch { op, key: write.key.clone(), digest: false });
    }
    // The hint follows the fetch, whose reply would otherwise wait for the hint to reach the disk.
    if let Some((node, target)) = optional {
        ctx.fact(Fact::HintOptional);
        write.tally.excuse(target);
        write.send_hint(node, target, NO_REPLY, ctx);
    }
    write.late = ctx.wait(op, ctx.patience(slot, write.patience(ctx)));
}

/// Returns the nodes that a write asks for their hints.
fn keepers(write: &WriteOp, placement: &Placement, ctx: &Context) -> Vec<NodeId> {
    // A stand-in reports its hints when it acknowledges, but the replicas may meet W before that.
    let must_ask = |node| !write.tally.stands_in(node) || has_news(node, placement, write.slot, ctx);
    // A put hides older data in most cases, so it is not worth a delay for every key of a replica that has hints.
    let reach = if write.is_plain_delete() { Reach::Patient } else { Reach::Prompt };
    let inquiry =
        Inquiry { reach, vicinity: vicinity(write.consistency.w, &write.zone), doubted: write.doubted };
    inquiry.keepers_where(|node| node != ctx.me() && must_ask(node), placement, write.slot, ctx)
}

/// Asks the keepers that a plain write has left out, because it has to rely on the doubted replica after all.
pub fn ask_all_keepers(op: OpId, write: &mut WriteOp, ctx: &mut Context) {
    let is_open = write.kind == WriteKind::Plain && !write.replied;
    let Some(placement) = ctx.placement.filter(|_| is_open && write.doubted.take().is_some()) else { return };
    write.keepers = keepers(write, placement, ctx);
    for &node in &write.keepers {
        ctx.send(node, Message::Fetch { op, key: write.key.clone(), digest: false });
    }
}

/// Lets a write that has outlasted its timer wait for further hints, if it has the time. A delete insists on those of
/// the `late` keepers.
pub fn ask_keepers_again(op: OpId, late: Vec<NodeId>, write: &mut WriteOp, ctx: &mut Context) {
    if write.kind != WriteKind::Plain || !write.has_time_to_spare(ctx) {
        return;
    }
    if let Some(doubted) = write.doubted
        && may_ask_all(write.tally.waits_for().filter(|&node| node != doubted), ctx)
    {
        return ask_all_keepers(op, write, ctx);
    }
    if write.is_plain_delete() {
        write.keepers =
            late.into_iter().filter(|&node| is_worth_waiting_for(node, write.slot, ctx)).collect();
    }
    for &node in &write.keepers {
        ctx.resend(node, Message::Fetch { op, key: write.key.clone(), digest: false });
    }
}

/// Stores a hint for `target` on this node.
pub fn keep_hint(target: NodeId, key: &Bytes, siblings: &Arc<Siblings>, ctx: &mut Context) {
    let (key, siblings) = (key.clone(), siblings.clone());
    ctx.send(ctx.me(), Message::Hint { op: NO_REPLY, target, key, siblings });
}

/// Records which nodes have not responded in time. If too few nodes remain to meet W, asks other nodes to keep hints.
pub fn pass_over(op: OpId, write: &mut WriteOp, ctx: &mut Context) {
    for (node, target) in write.late_stand_ins() {
        ctx.note_absent(node, write.started);
        if ctx.may_respond(node) {
            write.tally.late(node);
        } else {
            write.tally.failed(node);
        }
        // The hint is resent to the stand-in: the first frame may have been lost, and there may be no other stand-in.
        ctx.resend(node, write.hint(node, target, op));
    }
    let me = ctx.me();
    let vacant = write.tally.vacant().filter(|&node| node != me);
    let vacant = dead_first(vacant, |node| write.tally.seat_counts(node), ctx).into_iter();
    // Record every replica that has not responded, even if it needs no stand-in, so that later requests skip it.
    let vacant: PerReplica<_> = vacant.map(|node| (node, ctx.note_absent(node, write.started))).collect();
    for (target, absence) in vacant {
        if !write.tally.expects_enough()
            && (absence != Absence::Late || !is_merely_busy(target, write, ctx) && ctx.responses.spend())
        {
            stand_in_for(target, op, write, ctx);
        }
    }
}

/// Returns whether the late replica `node` is held up by load, and the write still has time to wait for it. Even one
/// hint makes that replica query the others before every edit, which can keep a busy cluster overloaded.
fn is_merely_busy(node: NodeId, write: &WriteOp, ctx: &Context) -> bool {
    let (elapsed, limit) =
        (ctx.now.mono.since(write.started), write.deadline.since(write.started).divided(2));
    let queue = ctx.responses.queues.congestion(node, ctx.now.mono);
    elapsed < limit && (ctx.load_explains(elapsed) || queue.is_some_and(|took| took < limit))
}

/// Chooses another stand-in for `target` and sends it the hint, unless `target` has acknowledged the write, already has
/// a stand-in or is no longer a replica. Another replica may need the next stand-in.
pub fn stand_in_for(target: NodeId, op: OpId, write: &mut WriteOp, ctx: &mut Context) {
    let Some(placement) = ctx.placement else { return };
    if !write.tally.vacant().any(|vacant| vacant == target) {
        return;
    }
    let vicinity = vicinity(write.consistency.w, &write.zone).of_seat(placement, target);
    // A coordinator that is no replica comes first. Without a hint of its own, it needs a majority of the replicas.
    let is_guest = |node| node == ctx.me() && write.source == Source::Hints;
    let guest = next_stand_in(placement, write.slot, vicinity, is_guest, write.tally.seated());
    // If the layout has changed, the next node clockwise may already be receiving this write as a replica. Such a node
    // cannot also be a stand-in.
    let next = guest.or_else(|| further_stand_in(placement, write.slot, vicinity, write.tally.seated(), ctx));
    let mut seated = fill_seat(target, next, |node| ctx.may_respond(node), &mut write.tally);
    if seated.is_none() && write.tally.is_hopeless() {
        // The write has nothing to lose, and a healthy node seems silent while a write that was forwarded to it waits.
        let is_up = |node| ctx.usable(node) && !ctx.is_stopping(node);
        let next = next_stand_in(placement, write.slot, vicinity, is_up, write.tally.seated());
        seated = fill_seat(target, next, is_up, &mut write.tally);
    }
    if let Some((node, fact)) = seated {
        ctx.fact(fact);
        write.send_hint(node, target, op, ctx);
    }
}

/// Gives the seat of `target` to the `next` stand-in or, if there is none, to one that the write can spare elsewhere.
fn fill_seat(
    target: NodeId,
    next: Option<NodeId>,
    may_respond: impl Fn(NodeId) -> bool,
    tally: &mut WriteTally,
) -> Option<(NodeId, Fact)> {
    let Some(node) = next else {
        return tally.move_stand_in(target, may_respond).map(|node| (node, Fact::StandInMoved));
    };
    tally.stand_in(node, target);
    Some((node, Fact::PassedOver))
}
