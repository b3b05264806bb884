//! [`Distances`]: the current round trip to each zone.
//!
//! A peer's [fastest response](crate::node::pace::Pace::distance) never rises, and exists only for the peers to which
//! this node has sent reads or writes. After traffic has moved to a longer route, requests would therefore pass over
//! healthy replicas for ever. The fastest *recent* response from any node in a zone follows such a change, and one slow
//! node among several does not affect it. A zone's only node counts as distant if it stays slow for minutes.

use crate::base::id::Zone;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// A response counts until the end of the period after its own. A period ends with the first response after this time.
/// Most faults end sooner, and are therefore not mistaken for distance.
const PERIOD: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, Hash)]
pub struct Distances(SortedMap<Zone, Fastest>);

#[derive(Clone, Copy, Debug, Hash)]
struct Fastest {
    before: Duration,
    current: Duration,
    began: Instant,
    /// The distance when a node in the zone last competed for a register, or any shorter one since.
    of_rival: Duration,
}

impl Distances {
    pub fn note(&mut self, zone: &Zone, took: Duration, now: Instant) {
        let Some(fastest) = self.0.get_mut(zone) else {
            let first = Fastest { before: took, current: took, began: now, of_rival: Duration::ZERO };
            self.0.insert(zone.clone(), first);
            return;
        };
        if now.since(fastest.began) >= PERIOD {
            (fastest.before, fastest.current, fastest.began) = (fastest.current, took, now);
        }
        (fastest.current, fastest.of_rival) = (fastest.current.min(took), fastest.of_rival.min(took));
    }

    /// Records that a node in `zone` competes for a register: it has asked for a promise.
    pub fn note_rival(&mut self, zone: &Zone) {
        let distance = self.of(zone);
        self.0.get_mut(zone).into_iter().for_each(|fastest| fastest.of_rival = distance);
    }

    /// Returns the delay that is tolerated in a register's home in `zone`. A home with clients keeps choosing itself,
    /// so avoiding it would cause duels. One without clients is best avoided, whether it is slow or has become distant.
    pub fn of_rival(&self, zone: &Zone) -> Duration {
        self.0.get(zone).map_or(Duration::ZERO, |fastest| fastest.of_rival)
    }

    /// Returns the round trip to `zone`, or zero if it is not known yet.
    pub fn of(&self, zone: &Zone) -> Duration {
        self.0.get(zone).map_or(Duration::ZERO, |fastest| fastest.before.min(fastest.current))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distance_rises_after_two_periods_and_falls_at_once() {
        let (mut distances, zone) = (Distances::default(), Zone("far".into()));
        let mut after = |second, millis| {
            distances.note(&zone, Duration::from_millis(millis), Instant::ZERO + Duration::from_secs(second));
            distances.of(&zone).as_millis()
        };
        assert_eq!([after(0, 900), after(1, 20), after(60, 30)], [900, 20, 20]);
        assert_eq!([after(65, 300), after(200, 310), after(259, 320), after(260, 330)], [20, 30, 30, 310]);
        assert_eq!(after(261, 25), 25);
    }
}
