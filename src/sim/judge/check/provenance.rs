//! Provenance: every value that a client reads, or that a node stores at the end of the run, was previously written to
//! the same key. That write must not have been rejected, because "rejected" means that nothing was applied.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::map::Map;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::probe::Probe;
use crate::sim::world::operation::{Class, End, Operation};

/// Checks the provenance of the values that clients read.
pub fn check(history: &[Operation]) -> Check {
    let (puts, edited) = (puts(history), edited(history));
    let mut findings = Findings::default();
    let mut values = 0;
    for read in history.iter().filter(|read| !edited.contains(&read.key)) {
        let (End::Found { values: found, .. }, Some(end)) = (&read.result, read.end) else { continue };
        for value in found {
            values += 1;
            if let Some(wrong) = wrong(value, puts.get(value).copied(), &read.key, end) {
                findings.add(|| wrong.found_by(read));
            }
        }
    }
    findings.conclude("provenance", format!("{values} values read, each written earlier"))
}

/// Checks the values stored on the nodes at the end of the run.
pub fn held(history: &[Operation], probe: &Probe) -> Check {
    let (keys, edited) = (by_key(history), edited(history));
    let mut findings = Findings::default();
    let mut values = 0;
    for (name, key) in probe.keys.iter().filter(|(name, _)| !edited.contains(name)) {
        let held = key.merged();
        let puts = keys.get(name).into_iter().flatten().copied();
        for value in held.versions().iter().filter_map(|version| version.value.as_ref()) {
            values += 1;
            // Stored values are usually recent and hardly ever come from another key, so search the latest puts to this
            // key first.
            let of_value = |operation: &&Operation| operation.put() == Some(value);
            let taken = puts.clone().rev().filter(of_value).find(|put| put.class() != Class::Rejected);
            let put = taken.or_else(|| history.iter().find(of_value));
            if let Some(wrong) = wrong(value, put, name, Instant(u64::MAX)) {
                findings.add(|| wrong.held_in(name));
            }
        }
    }
    findings.conclude("held", format!("{values} values held at the end, each written earlier"))
}

/// Maps each value to the put that wrote it. If there were several attempts, picks the first one that was not rejected.
fn puts(history: &[Operation]) -> Map<&Bytes, &Operation> {
    let mut puts: Map<&Bytes, &Operation> = Map::default();
    for operation in history {
        let Some(value) = operation.put() else { continue };
        let first = puts.get_or_insert_with(value, || operation);
        if first.class() == Class::Rejected {
            *first = operation;
        }
    }
    puts
}

/// Returns the keys that were edited. The [`types`](super::types) check verifies their values.
fn edited(history: &[Operation]) -> SortedSet<&Bytes> {
    let edits =
        history.iter().filter(|operation| operation.edits_value() && operation.class() != Class::Rejected);
    edits.map(|edit| &edit.key).collect()
}

/// Returns a finding if `value`, found under `key` at time `end`, has invalid provenance. `put` is the operation that
/// wrote the value, if any.
fn wrong(value: &Bytes, put: Option<&Operation>, key: &Bytes, end: Instant) -> Option<Finding> {
    let value = value.escape_ascii();
    let Some(put) = put else {
        return Some(Finding::new("never-written", format!("{value}, which was never written")));
    };
    let (kind, why) = match put {
        _ if put.key != *key => ("another-key", "which was written to another key"),
        _ if put.start > end => ("from-the-future", "which was not written until later"),
        _ if put.class() == Class::Rejected => ("rejected", "whose write was rejected"),
        _ => return None,
    };
    Some(Finding::new(kind, format!("{value}, {why}: {put}")).by(put))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::Kind;

    fn sample() -> Sample {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.read();
        sample
    }

    fn broken(how: impl FnOnce(&mut [Operation])) -> Check {
        let mut sample = sample();
        how(&mut sample.history);
        check(&sample.history)
    }

    #[test]
    fn a_value_is_valid_unless_every_attempt_to_write_it_was_rejected() {
        let mut sample = sample();
        let mut refused = sample.history[0].clone();
        refused.result = End::Rejected(None);
        sample.history.insert(1, refused.clone());
        assert!(check(&sample.history).ok);
        sample.history[0] = refused;
        assert!(!check(&sample.history).ok);
    }

    #[test]
    fn values_with_valid_provenance_pass() {
        let sample = sample();
        assert!(check(&sample.history).ok);
        assert!(held(&sample.history, &sample.probe()).ok);
    }

    #[test]
    fn every_value_with_invalid_provenance_is_detected() {
        for (check, told) in [
            (broken(|ops| ops[0].value = Some(Bytes::from("other"))), "never written"),
            (broken(|ops| ops[0].key = Bytes::from("other")), "another key"),
            (broken(|ops| ops[0].start = Instant(1000)), "until later"),
            (broken(|ops| ops[0].result = End::Rejected(None)), "write was rejected"),
        ] {
            assert!(!check.ok && check.detail.contains(told), "{check:?}");
        }
    }

    #[test]
    fn a_stored_value_that_was_never_written_is_detected() {
        let mut sample = sample();
        let probe = sample.probe();
        sample.history.clear();
        assert!(!held(&sample.history, &probe).ok);
    }
}
