//! Handover: when two clusters with the same name merge, the last write to each key survives.
//!
//! The other checks identify a write by its dot and compare dots with clocks. That approach fails if a dissolved
//! cluster has renumbered its writes or if one cluster's floor can be mistaken for the other's. In such a run, the
//! handover check replaces the other checks. It is much weaker because it compares only values.

use std::format;

use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::Probe;
use crate::sim::world::operation::{Class, Operation};

/// If an acknowledged put began after all other writes to its key had been acknowledged, checks that the nodes still
/// hold its value. Skips the put if a value may have expired or if a fault damaged a disk afterwards.
pub fn check(history: &[Operation], probe: &Probe, ghost: &Ghost) -> Check {
    let (mut findings, mut count) = (Findings::default(), 0);
    for (key, operations) in by_key(history) {
        let writes = operations.iter().filter(|one| one.is_write() && one.class() != Class::Rejected);
        let Some(last) = writes.clone().max_by_key(|write| write.start) else { continue };
        let is_over = |write: &&Operation| {
            let is_earlier = write.end.is_some_and(|end| end < last.start);
            write.class() == Class::Ok
                && write.lifetime.is_none_or(|lifetime| lifetime.sure_until_ns > probe.at.0)
                && (is_earlier || std::ptr::eq(*write, *last))
        };
        let is_due = !last.is_strong && !ghost.has_harmed_since(last.start) && writes.clone().all(is_over);
        let found = probe.keys.get(key).filter(|found| is_due && found.hinted.is_empty());
        let (Some(found), Some(value)) = (found, last.put()) else { continue };
        count += 1;
        if !found.merged().versions().iter().any(|version| version.value.as_ref() == Some(value)) {
            findings.add(|| Finding::new("lost", format!("{last}: lost when two clusters merged")).by(last));
        }
    }
    findings.conclude("handover", format!("two clusters merged; the last writes to {count} keys survived"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::{Kind, Lifetime};

    #[test]
    fn the_last_put_must_survive() {
        let mut sample = Sample::default();
        let first = sample.write(Kind::Put, None);
        let before = sample.held.clone();
        sample.write(Kind::Put, Some(&first));
        assert!(check(&sample.history, &sample.probe(), &Ghost::default()).ok);
        sample.held = before;
        assert!(!check(&sample.history, &sample.probe(), &Ghost::default()).ok);
        sample.history[1].lifetime = Some(Lifetime::new(Instant(100), Duration::ZERO));
        let passes = |at| check(&sample.history, &Probe { at, ..sample.probe() }, &Ghost::default()).ok;
        assert_eq!([Instant(99), Instant(100)].map(passes), [false, true], "only an expiry excuses the loss");
    }
}
