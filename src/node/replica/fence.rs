//! The fence: a ballot that takes the place of the promises lost in a damaged table.
//!
//! A table repair restores register states from the other replicas but cannot restore this replica's promises or its
//! record of which states it voted for. Before the repair, the replica therefore promises the fence ballot for all
//! registers at once. It then rejects every lower ballot and treats every state with a lower ballot as a copy.
//!
//! The fence must exceed every lost promise. The replica knows the promises it has made since it started. To cover
//! earlier promises, it sets the fence's round to at least the wall-clock time in nanoseconds. Ordinary rounds stay
//! below that time, starting from zero or from an earlier fence: they grow by one per change, and by four microseconds'
//! worth after a backoff. Limitation: a promise made after another replica raised its fence can exceed this node's new
//! fence if this node has since restarted and its clock is still behind the other fence's round.

use crate::causal::ballot::RegisterBallot;
use crate::disk::Disk;
use crate::node::context::Context;
use crate::node::replica::keyspace;
use crate::node::replica::store::{Store, StoreError};
use crate::storage::Position;

/// Returns the fence. On success, the fence has been recorded in the log.
pub fn load(store: &mut Store, disk: &mut dyn Disk) -> Result<RegisterBallot, StoreError> {
    let ballot = match store.fence.ballot {
        Some(ballot) => ballot,
        None => store.note(keyspace::FENCE, disk)?,
    };
    store.fence.ballot = Some(ballot);
    if store.fence.is_unrecorded {
        store.write(keyspace::FENCE, &ballot, disk)?;
        store.fence.is_unrecorded = false;
    }
    Ok(ballot)
}

/// Raises the fence above all existing promises and returns the log position that must be durable before a repair
/// discards any promise. The repair must proceed even if the log rejects writes (perhaps because the damage is blocking
/// compaction); in that case, the replica does not vote until it has recorded the fence.
pub fn raise(store: &mut Store, ctx: &mut Context) -> Position {
    let (newest, oldest) = ctx.placement.map_or_default(|placement| placement.history().versions());
    let now = RegisterBallot { newest, oldest, round: ctx.uncorrected.wall.0, ..RegisterBallot::default() };
    let before = load(store, ctx.disk).unwrap_or_default().max(store.fence.promised);
    (store.fence.ballot, store.fence.is_unrecorded) = (Some(now.max(before)), true);
    load(store, ctx.disk).map_or(Position::default(), |_| store.appended())
}

/// [Dissolves](RegisterBallot::dissolved) the fence, and the promise that the next fence would have to exceed.
pub fn dissolve(store: &mut Store, disk: &mut dyn Disk) -> Result<(), StoreError> {
    store.fence.promised = store.fence.promised.dissolved();
    let fence = store.fence.ballot.or_else(|| store.note(keyspace::FENCE, disk).ok()).unwrap_or_default();
    if fence.dissolved() != fence {
        (store.fence.ballot, store.fence.is_unrecorded) = (Some(fence.dissolved()), true);
        load(store, disk)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::causal::ballot::Accepted;
    use crate::causal::siblings::Siblings;
    use crate::node::replica::promises;
    use crate::node::testing::Bench;
    use crate::quorum::register::Promise;

    #[test]
    fn the_fence_covers_a_lost_promise_and_survives_a_restart() {
        let ballot = RegisterBallot { newest: 9, round: 7, ..RegisterBallot::default() };
        let (lost, other) = (Bytes::from("strong:a"), Bytes::from("strong:b"));
        let mut held = Siblings::default();
        held.accept(Accepted::new(RegisterBallot { round: 3, ..ballot }, None));
        Bench::new(3).act(|replica, ctx| {
            let store = &mut replica.store;
            let promise = Promise { least: ballot, ..Promise::default() };
            promises::save(&lost, &promise, store, ctx.disk).expect("the disk works");
            assert_eq!(promises::load(&other, &held, store, ctx.disk), Ok(Promise::default()));
            raise(store, ctx);
            store.fence = Default::default();
            let fenced = Promise { least: ballot, copied: held.ballot().expect("the state has a ballot") };
            assert_eq!(promises::load(&other, &held, store, ctx.disk), Ok(fenced));
            held.accept(Accepted::new(ballot, None));
            assert_eq!(
                promises::load(&other, &held, store, ctx.disk),
                Ok(promise),
                "a vote at the fence counts"
            );
        });
    }

    #[test]
    fn the_fence_exceeds_a_promise_from_before_a_restart() {
        let mut bench = Bench::new(3);
        let (newest, oldest) = bench.placement.history().versions();
        let lost = RegisterBallot { newest, oldest, round: 1_000, ..RegisterBallot::default() };
        bench.act(|replica, ctx| {
            raise(&mut replica.store, ctx);
            assert!(load(&mut replica.store, ctx.disk).expect("the disk works") > lost);
        });
    }

    #[test]
    fn a_fence_that_could_not_be_logged_is_logged_before_its_next_use() {
        Bench::new(3).act(|replica, ctx| {
            let (store, ballot) =
                (&mut replica.store, RegisterBallot { round: 7, ..RegisterBallot::default() });
            (store.fence.ballot, store.fence.is_unrecorded) = (Some(ballot), true);
            assert_eq!(load(store, ctx.disk), Ok(ballot));
            assert_eq!(store.note(keyspace::FENCE, ctx.disk), Ok(ballot));
        });
    }
}
