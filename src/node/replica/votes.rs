//! Handles requests from nodes that propose register changes ([`quorum::register`](crate::quorum::register)).

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::replica::store::{Previous, StoreError};
use crate::node::replica::{Replica, note_error, promises};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::ring::layout::Layout;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;

/// Replies to a proposer once all the state that the reply depends on is durable.
pub fn on_ask(
    from: NodeId,
    op: OpId,
    key: &Bytes,
    ask: &RegisterAsk,
    replica: &mut Replica,
    ctx: &mut Context,
) {
    let Some(placement) = ctx.placement else { return ctx.fact(Fact::VoteRefused) };
    if ask.ballot().is_some_and(|ballot| ballot.is_outdated(placement.history().versions())) {
        // The proposer starts over once it learns of the new layouts.
        ctx.fact(Fact::OutdatedRefused);
        return ctx.send(from, Message::Layouts(Box::new(placement.history().clone())));
    }
    if let (RegisterAsk::Promise(_), Some(zone)) = (ask, ctx.remote_zone(from)) {
        ctx.responses.distances.note_rival(zone);
    }
    // Only a faulty node requests votes on a key that is not a register.
    let may_vote = placement.is_strong(key) && may_vote(slot_of(key), placement, replica, ctx);
    if let RegisterAsk::Accept(state) = ask
        && !may_vote
    {
        keep_copy(key, state, placement, replica, ctx);
    }
    let answer = match may_vote && !replica.is_backlogged(from, ctx) {
        true => vote(key, ask, replica, ctx).unwrap_or_else(|error| {
            note_error(error, ctx);
            RegisterAnswer::Unable
        }),
        false => RegisterAnswer::Unable,
    };
    let is_ready = match &answer {
        RegisterAnswer::Unable | RegisterAnswer::Refused(_) => true,
        RegisterAnswer::Holds { .. } => *ask == RegisterAsk::Look && replica.store.is_durable(key),
        RegisterAnswer::Accepted => false,
    };
    let reply = Message::Registered { op, answer: Box::new(answer) };
    if is_ready {
        ctx.send(from, reply);
    } else {
        replica.reply_when_durable(replica.store.appended(), from, reply);
    }
}

/// Returns whether this node remembers all its votes on a slot's registers.
pub fn may_vote(slot: Slot, placement: &Placement, replica: &Replica, ctx: &mut Context) -> bool {
    let layouts = placement.history().layouts();
    // After losing its disk, a node resumes voting once all layouts list its new disk.
    let is_known = |layout: &Layout| layout.member(ctx.me()).is_none() || ctx.identity.is_known_to(layout);
    let is_able = placement.owns(ctx.me(), slot)
        && replica.completeness.is_readable(slot, ctx.identity)
        && layouts.iter().all(is_known);
    if !is_able {
        ctx.fact(Fact::VoteRefused);
    }
    is_able
}

/// Stores a proposal for a slot that this node has yet to rebuild, as if repair had copied it from a voter. The end
/// of the transfer would otherwise fetch the whole slot again, from every source, for the sake of this one key.
fn keep_copy(key: &Bytes, state: &Siblings, placement: &Placement, replica: &mut Replica, ctx: &mut Context) {
    let slot = slot_of(key);
    let is_rebuilding =
        placement.owns(ctx.me(), slot) && !replica.completeness.is_readable(slot, ctx.identity);
    // A proposal from a series that a sweep has reached may be a late frame for a key that has since been deleted.
    let delivered = placement.replicas(slot).iter().map(|&node| ctx.view.standing(node).sweep.delivered);
    let swept = delivered.max().filter(|_| replica.numbering.is_current());
    let is_recent = swept.is_some_and(|swept| state.versions().iter().all(|it| it.dot.series() >= swept));
    if is_rebuilding
        && is_recent
        && placement.is_strong(key)
        && state.ballot().is_some()
        && let Err(error) = replica.merge(key, state, ctx)
    {
        note_error(error, ctx);
    }
}

fn vote(
    key: &Bytes,
    ask: &RegisterAsk,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<RegisterAnswer, StoreError> {
    let store = &mut replica.store;
    let held = Arc::new(store.load(key, ctx.disk)?);
    let before = promises::load(key, &held, store, ctx.disk)?;
    let mut promise = before;
    let answer = promise.reply(&held, ask);
    if let (RegisterAnswer::Accepted, RegisterAsk::Accept(state)) = (&answer, ask)
        && state.value_bytes() > held.value_bytes()
    {
        // A proposer may have to write a register's current value again before it can delete the value.
        store.admit(state)?;
    }
    if promise != before {
        if held.is_empty() {
            // If the proposer stores nothing, only a sweep can remove the record.
            store.index_for_sweep(key, ctx.disk)?;
        }
        promises::save(key, &promise, store, ctx.disk)?;
    }
    if let (RegisterAnswer::Accepted, RegisterAsk::Accept(state)) = (&answer, ask)
        && held.ballot() != state.ballot()
    {
        store.save(key, Previous::of(&held), state, ctx.disk)?;
    }
    if answer == RegisterAnswer::Accepted {
        // The next fence must lie above the promise that the state implies.
        store.fence.promised = store.fence.promised.max(ask.ballot().unwrap_or_default().next());
    }
    if matches!(answer, RegisterAnswer::Holds { .. }) && held.is_empty() {
        let series = promises::swept_series(store, ctx.disk)?;
        let is_vote = series == store.floor_of(key);
        return Ok(RegisterAnswer::Holds { state: Arc::new(Siblings::missing(series)), is_vote });
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::causal::ballot::RegisterBallot;
    use crate::node::identity::Memory;
    use crate::node::testing::Bench;
    use crate::ring::strong::StrongPrefixes;
    use core::assert_matches;

    #[test]
    fn an_outdated_proposer_learns_the_layouts_without_waiting_for_gossip() {
        let mut bench = Bench::new(3);
        let key = Bytes::from("strong:k");
        let mut ask = |newest| {
            let ballot = RegisterBallot { newest, oldest: newest, round: 1, ..RegisterBallot::default() };
            let ask = RegisterAsk::Promise(ballot);
            bench.act(|replica, ctx| on_ask(NodeId(2), OpId(9), &key, &ask, replica, ctx));
            let mut replies = bench.sent();
            replies.extend(bench.sync());
            replies.pop().expect("the replica replies").1
        };
        assert_matches!(ask(0), Message::Layouts(history) if history.newest().version == 1);
        assert!(
            matches!(ask(1), Message::Registered { answer, .. } if matches!(*answer, RegisterAnswer::Holds { .. }))
        );
    }

    #[test]
    fn a_key_is_a_register_only_if_the_layout_lists_its_prefix_as_strong() {
        let mut bench = Bench::new(3);
        let mut layout = bench.placement.layout().clone();
        layout.strong = StrongPrefixes::new(["lock:".into()]);
        bench.placement = Placement::of(&layout);
        for (key, is_strong) in [("lock:k", true), ("strong:k", true), ("cfg:k", false)] {
            bench.act(|replica, ctx| {
                on_ask(NodeId(2), OpId(9), &Bytes::from(key), &RegisterAsk::Look, replica, ctx);
            });
            let (_, reply) = bench.sent().pop().expect("a reply");
            let Message::Registered { answer, .. } = reply else { panic!("{reply:?}") };
            assert_eq!(*answer != RegisterAnswer::Unable, is_strong, "{key}");
        }
    }

    /// Before it lost its disk, the node may have accepted a state or promised to reject lower ballots.
    #[test]
    fn a_replica_with_a_new_disk_does_not_vote_until_it_has_received_the_slot() {
        let mut bench = Bench::new(3);
        let key = Bytes::from("strong:k");
        let is_unable = |bench: &mut Bench| {
            bench.act(|replica, ctx| on_ask(NodeId(2), OpId(9), &key, &RegisterAsk::Look, replica, ctx));
            let (_, reply) = bench.sent().pop().expect("a reply");
            matches!(reply, Message::Registered { answer, .. } if *answer == RegisterAnswer::Unable)
        };
        assert!(!is_unable(&mut bench));
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(1) };
        assert!(is_unable(&mut bench));
    }
}
