//! Lifetimes: no read returns a value that expired before the read started, and the removal of an expired value does
//! not hide a later one from Redis clients, who see only the newest sibling.
//!
//! Until a value expires, [`visibility`](super::visibility) requires reads to return it like any other value.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::SortedMap;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::probe::{Key, Probe};
use crate::sim::world::operation::{Class, End, Kind, Operation};

/// Checks each key for as long as only puts and deletes have changed it; [`sequence`](super::sequence) covers the other
/// reads. Returns `None` if the history contains no expiring values.
pub fn check(history: &[Operation]) -> Option<Check> {
    history.iter().find(|operation| operation.lifetime.is_some())?;
    let mut changed = SortedMap::new();
    for edit in history.iter().filter(|one| one.kind.is_relative() && one.class() != Class::Rejected) {
        let first = changed.entry(&edit.key).or_insert(edit.start);
        *first = edit.start.min(*first);
    }
    let is_early = |one: &&Operation| {
        let at = if one.is_write() { one.start.0 } else { end(one) };
        changed.get(&one.key).is_none_or(|first| at < first.0)
    };
    let history: &[&Operation] = &history.iter().filter(is_early).collect::<Vec<_>>();
    let puts = history.iter().filter_map(|put| Some((put.put()?, (put, put.lifetime?))));
    let puts: SortedMap<&Bytes, _> = puts.collect();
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
    find_hidden(history, &mut findings);
    let looked_at = format!("{returned} expiring values read, none of them after expiry");
    (!puts.is_empty()).then(|| findings.conclude("lifetime", looked_at))
}

/// Reports each read that returns the last value written to a key, but not as the newest sibling. A write is last only
/// if all the others had ended before it began, by a margin that exceeds the difference between any two clocks.
fn find_hidden(history: &[&Operation], findings: &mut Findings) {
    // Each write is paired with the time at which the earlier writes to its key had all ended.
    let mut writes: SortedMap<&Bytes, Vec<(&Operation, u64)>> =
        history.iter().filter(|one| one.lifetime.is_some()).map(|one| (&one.key, Vec::new())).collect();
    for write in history.iter().filter(|one| one.is_write() && one.class() != Class::Rejected) {
        if let Some(earlier) = writes.get_mut(&write.key) {
            earlier.push((write, earlier.last().map_or(0, |&(last, ended)| ended.max(end(last)))));
        }
    }
    // The margin depends only on the clocks.
    let any_lifetime = history.iter().find_map(|one| one.lifetime);
    for read in history {
        let End::Found { values, is_deleted, .. } = &read.result else { continue };
        let Some(writes) = writes.get(&read.key) else { continue };
        let begun = writes.partition_point(|(write, _)| Some(write.start) <= read.end);
        let Some(&(last, others_ended)) = writes[..begun].last() else { continue };
        let Some(lifetime) = last.lifetime.or(any_lifetime) else { continue };
        let rank = values.iter().position(|value| Some(value) == last.put());
        if others_ended.saturating_add(lifetime.margin()) < last.start.0
            && rank.is_some_and(|rank| rank > 0 || *is_deleted)
        {
            let text = || format!("{read} found that another sibling hides the last write: {last}");
            findings.add(|| Finding::new("hidden", text()).by(read).by(last));
        }
    }
}

/// Checks that the nodes still hold each value whose expiry time was removed before it had passed. Returns `None` if
/// the history contains no such value.
pub fn held(history: &[Operation], probe: &Probe) -> Option<Check> {
    history.iter().find(|operation| operation.kind == Kind::Expire)?;
    let (mut findings, mut persisted) = (Findings::default(), 0);
    for (key, operations) in by_key(history) {
        let Some((put, persist)) = last_persisted(&operations) else { continue };
        let Some(held) = probe.keys.get(key).map(Key::merged) else { continue };
        persisted += 1;
        let is_deleted = |dot| held.clock().covers(dot) && !held.holds(dot);
        if put.dot().is_some_and(is_deleted) {
            let text =
                || format!("{put}: deleted as expired, although {persist} had removed its expiry time");
            findings.add(|| Finding::new("lost", text()).by(put).by(persist));
        }
    }
    let looked_at = format!("{persisted} values outlived their original expiry time");
    (persisted > 0).then(|| findings.conclude("persisted", looked_at))
}

/// Returns the last put to a key and the operation that removed its expiry time in time, if no other write can have
/// affected the value. As in [`find_hidden`], writes must be further apart than any two clocks.
fn last_persisted<'a>(operations: &[&'a Operation]) -> Option<(&'a Operation, &'a Operation)> {
    let writes = || operations.iter().copied().filter(|one| one.is_write() && one.class() != Class::Rejected);
    let put = writes().rfind(|write| write.kind != Kind::Expire).filter(|write| write.kind == Kind::Put)?;
    // On a strong key, every `expire` replaces the version.
    let lifetime = put.lifetime.filter(|_| !put.is_strong)?;
    let precedes = |first, second: &Operation| end(first).saturating_add(lifetime.margin()) < second.start.0;
    let mut later = writes().filter(|&write| !core::ptr::eq(write, put) && !precedes(write, put));
    let is_persist = |write: &Operation| write.kind == Kind::Expire && write.lifetime.is_none();
    let is_in_time = |write: &&Operation| {
        // The replicas delete an expired key without waiting for the hints of stand-ins.
        matches!(write.result, End::Written { result: 1, durable: 1.., .. })
            && precedes(put, write)
            && end(write) < lifetime.sure_until_ns
    };
    let persist = later.clone().find(is_in_time)?;
    later.all(|write| is_persist(write) && end(write) < lifetime.sure_until_ns).then_some((put, persist))
}

/// Returns the time after which a write can no longer take effect.
fn end(write: &Operation) -> u64 {
    write.end.filter(|_| write.class() == Class::Ok).map_or(u64::MAX, |end| end.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::Lifetime;

    #[test]
    fn a_tombstone_must_not_hide_a_write_that_is_clearly_the_last() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Put, None);
        sample.read();
        let mut is_ok = |error, is_hidden| {
            let lifetime = Lifetime::new(Instant(1 << 50), Duration(error));
            sample.history[..2].iter_mut().for_each(|put| put.lifetime = Some(lifetime));
            let End::Found { is_deleted, .. } = &mut sample.history[2].result else { panic!("no read") };
            *is_deleted = is_hidden;
            check(&sample.history).is_some_and(|check| check.ok)
        };
        assert_eq!([is_ok(0, false), is_ok(0, true), is_ok(1 << 40, true)], [true, false, true]);
    }

    #[test]
    fn a_value_must_survive_if_its_expiry_time_was_removed_in_time() {
        let mut sample = Sample::default();
        let clock = sample.write(Kind::Put, None);
        let put = sample.history[0].clone();
        let (start, end) = (Instant(1 << 40), Some(Instant(1 << 41)));
        let mut persist = Operation { kind: Kind::Expire, value: None, start, end, ..put };
        let End::Written { result, .. } = &mut persist.result else { panic!("no write") };
        *result = 1;
        sample.history.push(persist);
        let verdict = |sample: &mut Sample, until| {
            sample.history[0].lifetime = Some(Lifetime::new(Instant(until), Duration::ZERO));
            held(&sample.history, &sample.probe()).map(|check| check.ok)
        };
        assert_eq!(verdict(&mut sample, 1 << 42), Some(true));
        sample.replace_held(&clock);
        assert_eq!([1 << 42, 1 << 41].map(|until| verdict(&mut sample, until)), [Some(false), None]);
    }

    #[test]
    fn a_value_must_not_be_read_after_it_has_expired() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.read();
        assert_eq!(check(&sample.history), None);
        let start = sample.history[1].start;
        for (until, error, ok) in [(start.0 + 1, 0, true), (start.0, 0, false), (start.0, 1, true)] {
            let lifetime = Lifetime::new(Instant(until), Duration(error));
            sample.history[0].lifetime = Some(lifetime);
            assert_eq!(check(&sample.history).map(|check| check.ok), Some(ok));
        }
    }
}
