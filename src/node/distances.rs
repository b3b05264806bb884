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
}

impl Distances {
    pub fn note(&mut self, zone: &Zone, took: Duration, now: Instant) {
        match self.0.get_mut(zone) {
            Some(fastest) if now.since(fastest.began) < PERIOD => fastest.current = fastest.current.min(took),
            Some(fastest) => *fastest = Fastest { before: fastest.current, current: took, began: now },
            None => drop(self.0.insert(zone.clone(), Fastest { before: took, current: took, began: now })),
        }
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
