//! [`Notices`]: what every node must know to apply the [scaling policy](crate::member::load) in the same way.
//!
//! A node attaches its notices to each gossip reply, so they outlive the node that issued them, and a restarted node
//! learns of them in its first round. Each notice expires at a wall-clock time, which relaying cannot extend. Most of
//! the time there are no notices, and nothing is sent.

use alloc::collections::BTreeMap;

use crate::base::codec::{Decode, Encode};
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::base::time::{Duration, WallTime};

/// The maximum number of hot slots that a node keeps track of.
const HOT_MAX: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Notices {
    /// The end of the pause that follows an operator's change.
    paused_until: Option<WallTime>,
    /// The slots that account for most of a busy replica's requests, each with the time at which its notice expires.
    hot: BTreeMap<Slot, WallTime>,
}

/// The expiry times of notices that are issued now.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    pub now: WallTime,
    pub pause: WallTime,
    pub hot: WallTime,
}

impl Notices {
    pub fn is_empty(&self) -> bool {
        *self == Notices::default()
    }

    /// Returns whether a correct node could have sent these notices.
    pub fn is_valid(&self) -> bool {
        self.hot.len() <= HOT_MAX && self.hot_slots().all(|slot| slot.0 < SLOTS)
    }

    /// Returns how long the policy remains paused.
    pub fn pause_left(&self, now: WallTime) -> Duration {
        Duration(self.paused_until.map_or(0, |until| until.0.saturating_sub(now.0)))
    }

    pub fn hot_slots(&self) -> impl Iterator<Item = Slot> {
        self.hot.keys().copied()
    }

    pub fn pause(&mut self, terms: Terms) {
        self.paused_until = Some(terms.pause);
    }

    /// Issues or renews the notice for a hot slot. Returns whether the notice is new.
    pub fn report(&mut self, slot: Slot, terms: Terms) -> bool {
        let is_new = self.hot.insert(slot, terms.hot).is_none();
        self.expire(terms);
        is_new
    }

    pub fn merge(&mut self, other: &Notices, terms: Terms) {
        self.paused_until = self.paused_until.max(other.paused_until);
        for (&slot, &until) in &other.hot {
            let own = self.hot.entry(slot).or_default();
            *own = until.max(*own);
        }
        self.expire(terms);
    }

    /// Drops the notices that have expired. Also shortens those that would outlast a new notice, so that a wrong clock
    /// cannot suspend the policy indefinitely.
    pub fn expire(&mut self, terms: Terms) {
        self.paused_until = self.paused_until.min(Some(terms.pause)).filter(|&until| until > terms.now);
        self.hot.retain(|_, until| {
            *until = terms.hot.min(*until);
            *until > terms.now
        });
        while self.hot.len() > HOT_MAX
            && let Some((&oldest, _)) = self.hot.iter().min_by_key(|&(_, until)| until)
        {
            self.hot.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(now: u64) -> Terms {
        Terms { now: WallTime(now), pause: WallTime(now + 1000), hot: WallTime(now + 100) }
    }

    #[test]
    fn neither_relaying_nor_a_wrong_clock_keeps_a_notice_alive() {
        for issued in [0, 1 << 60] {
            let (mut issuer, mut one, mut other) = <(Notices, Notices, Notices)>::default();
            issuer.pause(at(issued));
            issuer.report(Slot(7), at(issued));
            one.merge(&issuer, at(0));
            for now in 1..=1000 {
                other.merge(&one, at(now));
                one.merge(&other, at(now));
                assert_eq!(other.pause_left(WallTime(now)), Duration(1000 - now));
                assert_eq!(other.hot_slots().next(), (now < 100).then_some(Slot(7)));
            }
            assert!(one.is_empty() && other.is_empty());
        }
    }

    #[test]
    fn only_the_latest_hot_slots_are_kept() {
        let mut notices = Notices::default();
        assert!((0..20).all(|now| notices.report(Slot(100 - now), at(now.into()))));
        assert!(!notices.report(Slot(90), at(20)));
        assert!(notices.is_valid() && notices.hot_slots().eq((81..=96).map(Slot)));
    }
}
