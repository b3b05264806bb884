//! Converts the siblings found by a read into the outcome returned to the client.

use crate::base::few::Few;
use crate::base::id::ClusterId;
use crate::base::sorted::OrderBy;
use crate::base::time::{Instant, WallTime};
use crate::causal::context;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::request::{Found, Outcome, Rejection, Sources};

/// Returns the time by which a read that began at `started` judges lifetimes. If this node reads a key for itself, it
/// deletes what has expired, so it must allow for an extension that the replies were too early to include.
pub fn judged_at(asker: Asker, started: Instant, ctx: &Context) -> WallTime {
    match asker.is(ctx.me()) {
        true => WallTime(ctx.expiry_due().0.saturating_sub(ctx.now.mono.since(started).0)),
        false => ctx.now.wall,
    }
}

/// Returns the outcome of a read that began at `started` and found `stored` under `key`. Expired values are omitted.
pub fn found(
    key: &[u8],
    stored: &Siblings,
    sources: Sources,
    asker: Asker,
    started: Instant,
    ctx: &Context,
) -> Outcome {
    let rest = stored.without_expired(judged_at(asker, started, ctx));
    let siblings = rest.as_ref().unwrap_or(stored);
    if !siblings.parts().is_empty()
        && let Some(outcome) = typed(key, siblings, sources, asker, ctx.identity.cluster)
    {
        return outcome;
    }
    let shown = siblings.versions().iter().filter(|version| !siblings.is_twin(version));
    let values = shown.filter_map(|version| {
        let (value, until) = (version.value.clone()?, siblings.version_until(version));
        Some(Found { value, stamp: version.stamp, dot: version.dot, until })
    });
    let mut values: Few<Found, 1> = values.collect();
    values.order_by_key(|found| core::cmp::Reverse((found.stamp, found.dot)));
    let last = stored.last_written();
    let is_deleted = last.is_some_and(|last| last.value.is_none() || !siblings.holds(last.dot));
    let context = asker.context(|| match ctx.is_strong(key) {
        true => context::seal_revision(siblings.clock()),
        // A client that overwrites a deleted counter needs a context that covers the counter's remaining state.
        false if stored.is_typed() => context::seal_typed(ctx.identity.cluster, key, siblings.clock()),
        false => context::seal_with(ctx.identity.cluster, key, siblings.clock(), &stored.standing_requests()),
    });
    Outcome::Found { values, is_deleted, context, sources }
}

/// Returns the outcome for a key that holds either a value of a convergent type or values of several types. Returns
/// `None` for any other key.
fn typed(
    key: &[u8],
    siblings: &Siblings,
    sources: Sources,
    asker: Asker,
    cluster: ClusterId,
) -> Option<Outcome> {
    let mut holds = siblings.holds_all().into_iter().rev();
    match (holds.next()?, holds.next()) {
        (holds, Some(_)) => Some(Outcome::Rejected(Rejection::Type { holds })),
        (holds, None) => {
            let context = asker.context(|| context::seal_typed(cluster, key, siblings.clock()));
            let until = siblings.until();
            siblings.view(holds).map(|view| Outcome::Typed { view, until, context, sources })
        }
    }
}
