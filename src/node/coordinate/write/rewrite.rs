//! Rewrites: puts that store a value which the client has computed from the previous one, as `APPEND` and
//! `INCRBYFLOAT` do (see [`Command::is_rewrite`](crate::node::request::Command::is_rewrite)).
//!
//! A rewrite must not undo a write that its client has missed. The key's home therefore coordinates it, and rejects it
//! if the key has changed since the client's read. A write through another replica may still be on its way to the home,
//! so the rewrite also gets an early stamp, which lets that write win.

use crate::base::id::NodeId;
use crate::base::time::{Duration, WallTime};
use crate::causal::clock::Clock;
use crate::causal::siblings::{SiblingsOf, Value};
use crate::node::context::Context;

/// How much earlier a missed write may have begun and still count as concurrent.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(50);
/// How long rewrites wait for a silent home.
pub const HICCUP_MAX: Duration = Duration::from_millis(100);

/// Returns whether a rewrite should start over because the first of its key's `replicas` has only just fallen silent.
/// That node is probably waiting for a sync and still coordinating, so a second coordinator would lose a change.
pub fn awaits_home(replicas: &[NodeId], ctx: &Context) -> bool {
    let silent_for = |&home| ctx.responses.silent_for(home, ctx.view.generation(home), ctx.now.mono);
    replicas.first().and_then(silent_for).is_some_and(|span| span < HICCUP_MAX)
}

/// Returns whether `held` contains a write that the client has not `seen`. A new expiry time for an existing value does
/// not count, because the rewrite keeps it.
pub fn is_outdated<V: Value>(seen: &Clock, held: &SiblingsOf<V>, now: WallTime) -> bool {
    let mut unseen = held.parts().iter().filter(|part| !seen.covers(part.dot));
    held.versions().iter().any(|version| !seen.covers(version.dot))
        || unseen.any(|part| part.is_typed() || !held.exists(now))
}

/// Returns the stamp of a rewrite whose ordinary stamp would be `latest`.
pub fn stamp<V: Value>(seen: &Clock, held: &SiblingsOf<V>, latest: WallTime, ctx: &Context) -> WallTime {
    // A write behind a partition may have been acknowledged before the client's read, and must then lose.
    let is_out = |node| node != ctx.me() && !ctx.is_prompt(node);
    let has_fault = ctx.placement.is_none_or(|placement| placement.layout().nodes().any(is_out));
    // The stamp must also exceed those of all writes that the client has seen.
    if has_fault || !held.clock().descends(seen) {
        return latest;
    }
    let earliest = held.last_stamp().0.saturating_add(1);
    WallTime(earliest.max(latest.0.saturating_sub(IN_FLIGHT_MAX.0))).min(latest)
}
