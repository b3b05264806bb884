//! [`Contention`]: the registers whose reads this node forwards to their homes.
//!
//! Any node can usually read a register in one round trip. If the register changes faster than that, the replicas never
//! agree, and the reader has to outbid the home. Each then keeps interrupting the other, and between distant zones,
//! requests time out. The home has no such problem, because it reads between its own changes.

use crate::base::bytes::Bytes;
use crate::base::recent::Recent;
use crate::base::time::{Duration, Instant};

/// How long reads are forwarded before this node tries one itself again.
const FORWARDED_FOR: Duration = Duration::from_secs(30);
/// The number of registers that this node is sure to remember.
const KEYS_MAX: usize = 256;

#[derive(Clone, Debug, Default, Hash)]
pub struct Contention {
    /// The time at which a read of each register last had to compete, or a later change was requested.
    competed: Recent<Bytes, Instant>,
}

impl Contention {
    pub fn note(&mut self, key: &Bytes, now: Instant) {
        self.competed.insert(key.clone(), now, KEYS_MAX);
    }

    /// Records a client's change. While a contended register keeps changing, another attempt to read it is pointless.
    pub fn prolong(&mut self, key: &Bytes, now: Instant) {
        if self.covers(key, now) {
            self.note(key, now);
        }
    }

    pub fn covers(&self, key: &Bytes, now: Instant) -> bool {
        self.competed.get(key).is_some_and(|&at| now.since(at) < FORWARDED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_to_a_contended_register_prolongs_the_forwarding() {
        let (mut contention, keys) = (Contention::default(), ["busy", "calmed", "quiet"].map(Bytes::from));
        let at = |halves| Instant::ZERO + FORWARDED_FOR.divided(2).saturating_mul(halves);
        keys[..2].iter().for_each(|key| contention.note(key, at(0)));
        [&keys[0], &keys[2]].into_iter().for_each(|key| contention.prolong(key, at(1)));
        let covered = [1, 2, 3].map(|halves| keys.each_ref().map(|key| contention.covers(key, at(halves))));
        assert_eq!(covered, [[true, true, false], [true, false, false], [false; 3]]);
    }
}
