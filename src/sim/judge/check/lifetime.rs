//! Lifetimes: no read returns a value that expired before the read started.
//!
//! Until a value expires, [`visibility`](super::visibility) requires reads to return it like any other value.

use std::collections::BTreeMap;
use std::format;

use crate::base::bytes::Bytes;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::world::operation::{End, Operation};

/// Checks all reads. Returns `None` if the history contains no expiring values.
pub fn check(history: &[Operation]) -> Option<Check> {
    let puts = history.iter().filter_map(|put| Some((put.put()?, (put, put.lifetime?))));
    let puts: BTreeMap<&Bytes, _> = puts.collect();
    let (mut findings, mut returned) = (Findings::default(), 0);
    for read in history {
        let End::Found { values, .. } = &read.result else { continue };
        for (put, lifetime) in values.iter().filter_map(|value| puts.get(value)) {
            returned += 1;
            if lifetime.over_from_ns <= read.start.0 {
                let text = || format!("{read} returned an expired value: {put}");
                findings.add(|| Finding::new("expired", text()).by(read).by(put));
            }
        }
    }
    let looked_at = format!("{returned} expiring values read, none of them after expiry");
    (!puts.is_empty()).then(|| findings.conclude("lifetime", looked_at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::{Kind, Lifetime};

    #[test]
    fn a_value_must_not_be_read_after_it_has_expired() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.read();
        assert_eq!(check(&sample.history), None);
        let start = sample.history[1].start;
        for (until, error, ok) in [(start.0 + 1, 0, true), (start.0, 0, false), (start.0, 1, true)] {
            let lifetime = Lifetime::new(Instant(until), Some(Duration(error)));
            sample.history[0].lifetime = Some(lifetime);
            assert_eq!(check(&sample.history).map(|check| check.ok), Some(ok));
        }
        sample.history[0].lifetime = Some(Lifetime::new(start, None));
        assert_eq!(
            check(&sample.history).map(|check| check.ok),
            Some(true),
            "the check should pass if clock error is unbounded"
        );
    }
}
