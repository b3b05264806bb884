//! Handover: when two clusters with the same name merge, the last write to each key survives, and no
//! increment is lost or counted twice.
//!
//! The other checks identify a write by its dot and compare dots with clocks. That approach fails if a dissolved
//! cluster has renumbered its writes or if one cluster's floor can be mistaken for the other's. In such a run, the
//! handover check replaces the other checks. It is much weaker because it compares only values.

use std::format;

use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::check::types;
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
    if ghost.renumberings.are_complete() {
        let is_safe = |write: &Operation| !ghost.has_harmed_since(write.start) && !ghost.is_abandoned(write);
        count += types::merged_counters(history, probe, is_safe, &mut findings);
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

    #[test]
    fn each_increment_counts_once_unless_a_renumbering_was_interrupted() {
        let counter = |steps: &[&str]| {
            let mut sample = Sample::default();
            steps.iter().for_each(|step| sample.edit(Kind::Incr, step));
            sample
        };
        let passes = |held: &[&str], ghost: &Ghost| {
            check(&counter(&["5", "70"]).history, &counter(held).probe(), ghost).ok
        };
        let mut ghost = Ghost::default();
        assert!(passes(&["70", "5"], &ghost));
        assert!(!passes(&["70"], &ghost));
        assert!(!passes(&["5", "70", "5"], &ghost));
        ghost.renumberings.begin(0, Instant(1));
        ghost.note_stopped(0, Instant(2));
        assert!(passes(&["5", "70", "5"], &ghost));
    }
}
