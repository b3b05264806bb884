//! The pace of cleanups: the removal of moved data, expired keys and tombstones. A cleanup works in short steps,
//! because clients wait during each step.

use crate::base::time::Duration;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::Replica;
use crate::node::timer::Timer;

/// The factor by which a pause grows while the node is serving requests.
const YIELD: u64 = 16;
/// Once a cleanup has lasted this long, its pause is half as long, and it keeps shrinking until it reaches the minimum.
/// Otherwise, clients could create garbage faster than the node removes it.
const HURRIES_AFTER: Duration = Duration::from_secs(4);
/// How often a cleanup checks whether the disk has loaded its next batch.
const POLL: Duration = Duration::from_millis(1);

/// Sets `timer` for the next step of a cleanup that has been running for `age`, and whose latest step wrote about
/// `writes` entries.
pub fn resume_later(timer: Timer, age: Duration, writes: usize, replica: &Replica, ctx: &mut Context) {
    let factor = if ctx.clients.is_active() { YIELD } else { 1 };
    let pause = pause(Duration::from_micros(ctx.config.limits.cleanup_pause_micros), factor, age);
    let backlog = replica.store.engine.delay().saturating_mul(writes as u64);
    ctx.timers.replace(ctx.now.mono + pause.max(backlog).min(ctx.config.gossip_every), timer);
}

/// Sets `timer` for the next step of a cleanup that has stopped making progress.
pub fn resume_slowly(timer: Timer, ctx: &mut Context) {
    let pause = Duration::from_micros(ctx.config.limits.cleanup_pause_micros).saturating_mul(YIELD);
    ctx.timers.replace(ctx.now.mono + pause.min(ctx.config.gossip_every), timer);
}

/// Sets `timer` for another attempt at a step whose [prefetch](crate::node::replica::prefetch) has not finished.
pub fn wait_for_disk(timer: Timer, ctx: &mut Context) {
    ctx.fact(Fact::DiskAwaited);
    ctx.timers.replace(ctx.now.mono + POLL, timer);
}

fn pause(least: Duration, factor: u64, age: Duration) -> Duration {
    least.saturating_mul(factor).divided(1 + age.as_nanos() / HURRIES_AFTER.as_nanos()).max(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cleanup_that_falls_behind_stops_yielding_to_clients() {
        let millis = |age| pause(Duration::from_millis(1), YIELD, Duration::from_secs(age)).as_millis();
        assert_eq!([0, 4, 12, 60, 3600].map(millis), [16, 8, 4, 1, 1]);
    }
}
