//! [`Sightings`]: a value that has been seen to stand disappears only through a write that is new since then.
//!
//! A response that shows a value also shows that no write in its context has replaced the value. If a later context
//! covers that one and the value is gone, the cause must be among the dots that only the later context covers. Each dot
//! of an unanswered or retried write therefore excuses only the losses that appear together with it.
//!
//! The rule does not need the value's own dot, so it also protects a value that was never acknowledged, once a read has
//! found it on a majority of the replicas. Retried values are exempt: a replica drops one attempt when it learns that
//! another has been replaced, and that news may contain no new dot.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::sim::judge::check::finding::{Finding, Findings};
use crate::sim::judge::check::recency::{self, Quorums};
use crate::sim::judge::check::writes::{Write, Writes};
use crate::sim::judge::ghost::Ghost;
use crate::sim::world::operation::{End, Operation};

pub struct Sightings<'w, 'a> {
    key: &'w Writes<'a>,
    /// For each put whose value may still stand, the latest response that showed the value, and that response's clock.
    latest: SortedMap<usize, (&'a Operation, &'w Clock)>,
}

impl<'w, 'a> Sightings<'w, 'a> {
    /// Follows a key's values through its history, and reports the reads from which a value has vanished.
    pub fn of(key: &'w Writes<'a>, quorums: Quorums, ghost: &Ghost, findings: &mut Findings) -> Self {
        let mut sightings = Sightings { key, latest: SortedMap::new() };
        // If every write has been answered, the other rules are exact.
        if key.writes.iter().all(|write| write.operation.dot().is_some() || write.operation.is_strong)
            || !key.is_plain()
            || ghost.may_have_lost_reads(key.name)
        {
            return sightings;
        }
        let is_on_majority = recency::is_on_majority(quorums, ghost.steady.all());
        for (response, clock) in key.responses() {
            let (Some(clock), Some(end)) = (clock, response.end) else { continue };
            let values = match &response.result {
                End::Found { values, .. } => {
                    sightings.compare(clock, values, end, |lost| findings.add(|| lost.found_by(response)));
                    &values[..]
                }
                _ => response.value.as_slice(),
            };
            for number in values.iter().filter_map(|value| key.putter(value)) {
                let Write { operation: put, is_retried, .. } = key.writes[number];
                if !is_retried && !ghost.predicted(put) && (put.dot().is_some() || is_on_majority(response)) {
                    sightings.latest.insert(number, (response, clock));
                }
            }
        }
        sightings
    }

    /// Checks the data that the replicas hold at time `now`. Some writes may still be waiting in `hints`.
    pub fn check_held(mut self, held: &Siblings, hints: &[Clock], now: Instant, findings: &mut Findings) {
        if self.latest.is_empty() {
            return;
        }
        let values: Vec<Bytes> = held.versions().iter().filter_map(|version| version.value.clone()).collect();
        let key = self.key;
        self.compare(held.clock(), &values, now, |lost| {
            findings.add(|| lost.held_in(key.name));
        });
        let mut known = held.clock().clone();
        hints.iter().for_each(|hint| known.join(hint));
        for (&number, &(read, clock)) in &self.latest {
            let put = key.writes[number].operation;
            if put.dot().is_none()
                && !clock.entries().iter().chain(clock.cloud()).all(|&dot| known.covers(dot))
            {
                let text =
                    || format!("{read} returned the value of {put}, but no replica has all of {clock}");
                findings.add(|| Finding::new("lost", text()).by(read).by(put));
            }
        }
    }

    /// Compares the sightings with a state that was observed at `end`, and forgets the values that are gone.
    fn compare(&mut self, clock: &Clock, values: &[Bytes], end: Instant, mut report: impl FnMut(Finding)) {
        let key = self.key;
        self.latest.retain(|&number, &mut (response, since)| {
            let put = key.writes[number].operation;
            if put.put().is_some_and(|value| values.contains(value)) || !clock.descends(since) {
                return true;
            }
            let may_have_expired = put.lifetime.is_some_and(|lifetime| lifetime.sure_until_ns <= end.0);
            if !may_have_expired && !is_replaced(key, number, (since, clock), end) {
                let text = format!(
                    "no value of {put}, although no write since {response} ({since}, now {clock}) may have replaced it"
                );
                report(Finding::new("vanished-value", text).by(put).by(response));
            }
            false
        });
    }
}

/// Returns whether a write that `clock` covers, but `since` does not, may have replaced the value of write `number`.
fn is_replaced(key: &Writes, number: usize, (since, clock): (&Clock, &Clock), end: Instant) -> bool {
    let (put, dots) = (&key.writes[number], key.dots());
    let has_anonymous = dots.may_be_anonymous(clock, since);
    let is_new = |by: &&Write| {
        let is_named = by.operation.dot().is_some_and(|dot| clock.covers(dot) && !since.covers(dot));
        by.began <= end && (is_named || has_anonymous && by.may_be_anonymous())
    };
    let covers_put = |replaced: &Clock| {
        put.operation.dot().is_some_and(|dot| replaced.covers(dot))
            || put.may_be_anonymous() && dots.may_be_anonymous(replaced, &Clock::EMPTY)
    };
    let others = key.writes[number + 1..].iter().chain(&key.writes[..number]);
    others.filter(is_new).any(|by| key.replaced_by_request(by).is_none_or(covers_put))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::judge::check::writes::keys;
    use crate::sim::world::operation::Kind;

    /// Returns the kinds of finding about the final data, if each key has `n` replicas. Every read involves two.
    fn kinds(sample: &Sample, n: u8) -> Vec<&'static str> {
        let (key, mut findings) =
            (keys(CLUSTER, &sample.history).next().expect("a key"), Findings::default());
        Sightings::of(&key, Quorums::Of { n }, &Ghost::default(), &mut findings).check_held(
            &sample.held,
            &[],
            Instant(u64::MAX),
            &mut findings,
        );
        findings.conclude("test", "".into()).findings.iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn an_unanswered_delete_excuses_a_loss_only_along_with_a_new_dot() {
        let mut sample = Sample::default();
        sample.write(Kind::Delete, None);
        sample.history[0].result = End::Silence;
        let clock = sample.write(Kind::Put, None);
        let mut late = sample.clone();
        late.write(Kind::Delete, None);
        late.history.pop();
        assert!(kinds(&late, 3).is_empty(), "the delete may have had a second round");
        sample.held = Siblings::replaced(clock);
        assert_eq!(kinds(&sample, 3), ["vanished-value"]);
    }

    #[test]
    fn an_unacknowledged_value_must_last_once_a_majority_has_returned_it() {
        let mut sample = Sample::default();
        let clock = sample.write(Kind::Put, None);
        sample.history[0].result = End::Silence;
        sample.read();
        assert!(kinds(&sample, 3).is_empty());
        for (held, kind) in [(Siblings::replaced(clock), "vanished-value"), (Siblings::default(), "lost")] {
            let sample = Sample { held, ..sample.clone() };
            assert_eq!(kinds(&sample, 3), [kind]);
            assert!(kinds(&sample, 4).is_empty(), "two of four replicas are no majority");
        }
        sample.write(Kind::Put, None);
        assert!(kinds(&sample, 3).is_empty());
    }
}
