//! Guards against the writes of a node that a [sweep](crate::node::repair::tombstones) has left out.
//!
//! A sweep does not wait for a former member that is down. If that node returns, it may still have open writes and
//! hints from a swept series, and the replicas treat those writes as deleted. This loss is the price of removing a node
//! that is down, but it must not spread:
//!
//! - No node may acknowledge such a write while a client is waiting for it. Once the sender has finished its earlier
//!   operations, it may deliver its hints as usual.
//! - No node may record the write's request. The write would appear to have been replaced, and a replica would then
//!   drop a retry of the same request too. Before the record goes, it shows whether a retry has been overwritten.
//! - No replica may merge such a write. Its clock would remove the data that it replaces, the floor would remove the
//!   write itself, and nothing would remain.
//!
//! A sweep also leaves out a member's proposal for a register if the proposal exists only in a late frame.

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::base::id::NodeId;
use crate::causal::siblings::Siblings;
use crate::member::gossip::SweepProgress;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::repair::late_frames::fetch_from_replicas;
use crate::node::replica::store::Store;
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::ring::token::slot_of;

/// Returns the message as this node should handle it, or `None` if the node refuses it. `sweep` is this node's
/// progress.
pub fn screen(
    from: NodeId,
    mut message: Message,
    sweep: SweepProgress,
    store: &mut Store,
    ctx: &mut Context,
) -> Option<Message> {
    if let Message::Register { key, ask, .. } = &message
        && is_overtaken_proposal(key, ask, sweep, store, ctx)
    {
        ctx.fact(Fact::LeftOutRefused);
        fetch_from_replicas(key, ctx);
        return None;
    }
    let is_write = matches!(message, Message::Store { .. } | Message::Hint { .. } | Message::Register { .. });
    if !is_write || from == ctx.me() || ctx.placement.is_none_or(|placement| placement.member(from).is_some())
    {
        return Some(message);
    }
    // Once the sender has caught up, it sends no more hints for old writes, so such a frame is late.
    let is_late =
        matches!(&message, Message::Hint { siblings, .. } if siblings.clock().is_before(sweep.delivered));
    if (is_late || ctx.view.standing(from).sweep.numbered < sweep.delivered)
        && let Some((siblings, refusal)) = refusal(&message)
        && siblings.has_write_before(from, sweep.delivered)
    {
        ctx.fact(Fact::LeftOutRefused);
        ctx.send(from, refusal);
        return None;
    }
    let is_store = matches!(message, Message::Store { .. });
    if let Message::Store { key, siblings, .. } | Message::Hint { key, siblings, .. } = &mut message {
        // The error may pass before the merge reads the key again, so the write must not go on unscreened.
        let Ok(held) = store.load(key, ctx.disk) else {
            ctx.fact(Fact::DamageRefused);
            ctx.send(from, refusal(&message)?.1);
            return None;
        };
        if is_store && let Some(own) = swept(siblings, &held, store.floor_of(key)) {
            ctx.fact(Fact::SweptDropped);
            *siblings = Arc::new(own);
        }
        if siblings.has_write_before(from, sweep.compared) {
            Arc::make_mut(siblings).drop_retried(&held);
        }
        // A write that arrives before the comparison still reaches every replica, and needs its record.
        Arc::make_mut(siblings).forget_requests(from, sweep.compared);
    }
    Some(message)
}

/// Returns whether `ask` would give a register a value from a series that is being swept. If the frame is late, the
/// comparison may have missed the value, and another replica's floor would delete it after a client has read it.
///
/// The danger outlasts the comparison, because the node raises its floor before it removes tombstones. Until then, an
/// even older proposal could revive a key that the others are about to remove, or delete a key on this replica alone.
fn is_overtaken_proposal(
    key: &[u8],
    ask: &RegisterAsk,
    sweep: SweepProgress,
    store: &mut Store,
    ctx: &mut Context,
) -> bool {
    let RegisterAsk::Accept(state) = ask else { return false };
    let [version] = state.versions() else { return false };
    let delivered = delivered_before_restart(key, sweep, ctx).max(sweep.delivered);
    let is_in_sweep = version.value.is_some() && (sweep.known..delivered).contains(&version.dot.series());
    (is_in_sweep || version.dot.series() < sweep.known)
        && ctx.placement.is_some_and(|placement| !placement.gains(ctx.me(), slot_of(key)))
        && store.look_at(key, ctx.disk, |held| {
            // Below the floor, the vote itself refuses a proposal for a missing key.
            if held.is_empty() {
                return is_in_sweep;
            }
            let is_reversal = held.is_deleted() != state.is_deleted() && held.ballot() < state.ballot();
            is_reversal && (is_in_sweep || held.clock().is_before(sweep.known))
        }) != Ok(false)
}

/// Returns an upper bound on the series for which an earlier run of this node has compared `key`. A restart resets this
/// node's progress, but no comparison starts until the other replicas have delivered their hints as well.
fn delivered_before_restart(key: &[u8], sweep: SweepProgress, ctx: &Context) -> u32 {
    let previous_series = ctx.identity.series.saturating_sub(1);
    // Until the node is sure of its series, it may not have heard from any other.
    let Some(placement) = ctx.placement.filter(|_| sweep.numbered > 0) else { return previous_series };
    let reported =
        placement.replicas(slot_of(key)).iter().map(|&node| ctx.view.standing(node).sweep.delivered);
    reported.max().unwrap_or_default().min(previous_series)
}

/// Returns this replica's copy of a key, including its floor, if `news` lies entirely below that floor. The replica
/// then has every such write that counts.
fn swept(news: &Siblings, held: &Siblings, floor: u32) -> Option<Siblings> {
    let mut held = (!held.is_empty() && !held.knows(news)).then(|| held.clone())?;
    held.raise_floor(floor);
    (!news.is_empty() && news.ballot().is_none() && news.clock().is_before(held.clock().floor()))
        .then_some(held)
}

/// Returns the data that `message` asks this node to acknowledge, and the reply that refuses it.
fn refusal(message: &Message) -> Option<(&Siblings, Message)> {
    match *message {
        Message::Store { op, ref siblings, .. } if op != NO_REPLY => {
            Some((siblings, Message::Stored { op, ack: None, beside: None }))
        }
        Message::Hint { op, ref siblings, .. } => {
            Some((siblings, Message::Hinted { op, durable: false, beside: None }))
        }
        Message::Register { op, ref ask, .. } => match &**ask {
            RegisterAsk::Accept(state) => {
                Some((state, Message::Registered { op, answer: Box::new(RegisterAnswer::Unable) }))
            }
            RegisterAsk::Look | RegisterAsk::Promise(_) => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::RequestId;
    use crate::causal::dot::{Actor, Write, base_of_series};
    use crate::node::testing::{Bench, written};

    #[test]
    fn the_request_of_a_former_member_is_recorded_only_before_the_comparison() {
        let (from, mut siblings) = (NodeId(9), Siblings::default());
        let (actor, id) = (Actor::of_life(from, 0), Some(RequestId { client: 1, number: 1 }));
        siblings.put(Write { actor, above: base_of_series(1, 0), stamp: Default::default(), id }, None, None);
        let store =
            Message::Store { op: NO_REPLY, key: "key".into(), siblings: siblings.into(), early: false };
        for (compared, recorded) in [(1, 1), (2, 0)] {
            let sweep = SweepProgress { numbered: 2, delivered: 2, compared, known: 1 };
            let screened =
                Bench::new(3).act(|replica, ctx| screen(from, store.clone(), sweep, &mut replica.store, ctx));
            let Some(Message::Store { siblings, .. }) = screened else { panic!("{screened:?}") };
            assert_eq!(siblings.done().entries().len(), recorded);
        }
    }

    #[test]
    fn the_write_of_a_former_member_is_dropped_if_its_key_is_unreadable() {
        let mut bench = Bench::new(3);
        assert!(bench.act(|replica, ctx| replica.merge(&"key".into(), &written("old"), ctx)).is_ok());
        bench.restart_without_table();
        let write =
            Message::Store { op: NO_REPLY, key: "key".into(), siblings: written("new").into(), early: false };
        let sweep = SweepProgress::default();
        assert_eq!(bench.act(|replica, ctx| screen(NodeId(9), write, sweep, &mut replica.store, ctx)), None);
    }
}
