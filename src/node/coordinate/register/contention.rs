//! [`Contention`]: the registers whose reads this node forwards to their homes.
//!
//! Any node can usually read a register in one round trip. If the register changes faster than that, the replicas never
//! agree, and the reader has to outbid the home. Each then keeps interrupting the other, and between distant zones,
//! requests time out. The home has no such problem, because it reads between its own changes.

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::request::Request;
use crate::ring::token::slot_of;

/// How long reads are forwarded before this node tries one itself again.
const FORWARDED_FOR: Duration = Duration::from_secs(10);
/// The longest pause between two changes of a register that still counts as busy.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// The number of round trips that a forwarded read may take: one to the home, one in its queue, and three there.
const TRIPS: u64 = 5;
/// The number of registers that this node is sure to remember.
const KEYS_MAX: usize = 256;

#[derive(Clone, Debug, Default, Hash)]
pub struct Contention(Recent<Bytes, Contended>);

#[derive(Clone, Copy, Debug, Hash)]
struct Contended {
    /// The end of the forwarding.
    until: Instant,
    /// The time of the latest change that this node knows of.
    changed: Instant,
}

impl Contention {
    /// Records that a read has had to compete.
    pub fn note(&mut self, key: &Bytes, now: Instant) {
        self.0.insert(key.clone(), Contended { until: now + FORWARDED_FOR, changed: now }, KEYS_MAX);
    }

    /// Records a client's change. While a contended register stays busy, another attempt to read it is pointless.
    pub fn note_change(&mut self, key: &Bytes, now: Instant) {
        let Some(&Contended { until, changed }) = self.0.get(key).filter(|it| now < it.until) else { return };
        let until = if now.since(changed) <= BUSY_PAUSE { now + FORWARDED_FOR } else { until };
        self.0.insert(key.clone(), Contended { until, changed: now }, KEYS_MAX);
    }

    /// Stops forwarding a register's reads, because its home has failed to answer one.
    pub fn forget(&mut self, key: &Bytes) {
        self.0.remove(key);
    }

    pub fn covers(&self, key: &Bytes, now: Instant) -> bool {
        self.0.get(key).is_some_and(|it| now < it.until)
    }
}

/// Returns whether a read's timeout leaves enough time to forward it.
pub fn has_time(read: &Request, ctx: &Context) -> bool {
    let timeout = read.options.timeout.unwrap_or(ctx.config.consistency.timeout);
    let replicas = ctx.placement.map_or_default(|it| it.replicas(slot_of(&read.key)));
    replicas.iter().all(|&node| ctx.zone_distance(node).saturating_mul(TRIPS) <= timeout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_changes_to_a_contended_register_prolong_the_forwarding() {
        let (mut contention, keys) = (Contention::default(), ["busy", "calm", "new"].map(Bytes::from));
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        keys[..2].iter().for_each(|key| contention.note(key, at(0)));
        for (key, second) in [(0, 4), (0, 5), (1, 4), (1, 6), (2, 4), (2, 5)] {
            contention.note_change(&keys[key], at(second));
        }
        let covered = [9, 10, 15].map(|second| keys.each_ref().map(|key| contention.covers(key, at(second))));
        assert_eq!(covered, [[true, true, false], [true, false, false], [false; 3]]);
    }
}
