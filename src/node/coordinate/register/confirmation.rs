//! Decides whether a majority's answers suffice to acknowledge a change, or have to be collected a second time.
//!
//! A table repair may destroy the first vote and refetch the key before any other replica has the change. The votes
//! then make up a majority although only a minority still has the change. If the proposer holds a copy throughout, the
//! repair finds that copy. Otherwise, the proposer asks again: a repair that destroys a vote of the second poll finds
//! the change on the voters of the first.

use alloc::sync::Arc;

use super::round::{Fate, RegisterTask, Round, RoundPhase};
use super::{Registers, is_open_change};
use crate::base::bytes::Bytes;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::ring::token::slot_of;
use crate::storage::Suspect;

impl Registers {
    /// Returns whether `round` has to repeat its poll before it acknowledges a change.
    pub(super) fn must_confirm(
        &self,
        key: &Bytes,
        round: &Round,
        store: &mut Store,
        ctx: &mut Context,
    ) -> bool {
        let mut tasks = round.tasks.iter().filter_map(|op| self.tasks.get(op));
        let Some(state) =
            (self.has_write(&round.tasks) && !round.is_confirming).then(|| chosen(round)).flatten()
        else {
            return false;
        };
        let is_retry =
            |task: &RegisterTask| task.request.id.is_some_and(|id| state.done().find(id).is_some());
        let acknowledges = match round.phase {
            RoundPhase::Accept(_) => tasks.any(is_open_change),
            _ => tasks.any(is_retry) || matches!(round.fate(&state), Fate::Included(_)),
        };
        acknowledges && !has_kept_copy(key, &state, round, store, ctx)
    }
}

/// Returns the state that a majority has vouched for in the current poll.
fn chosen(round: &Round) -> Option<Arc<Siblings>> {
    match &round.phase {
        RoundPhase::Look | RoundPhase::Promise => round.poll.agreed(),
        RoundPhase::Repeat(state) | RoundPhase::Accept(state) => {
            round.poll.is_chosen().then(|| state.clone())
        }
        RoundPhase::Pause => None,
    }
}

fn has_kept_copy(key: &Bytes, state: &Siblings, round: &Round, store: &mut Store, ctx: &mut Context) -> bool {
    // This node's own repair may have destroyed the copy, or be about to. It raises the fence before it does so.
    let is_hit = |suspect: &Suspect| suspect.contains(&keyspace::place(&(slot_of(key), key.clone())));
    let is_at_risk =
        store.engine.suspects(ctx.disk).iter().any(is_hit) || store.fence.ballot >= state.ballot();
    !round.lacked_copy
        && !is_at_risk
        && (round.poll.has_accepted(ctx.me())
            || store.look_at(key, ctx.disk, |held| held.ballot() == state.ballot()) == Ok(true))
}
