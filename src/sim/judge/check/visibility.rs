//! Visibility: a read returns every value that its context covers, unless another write covered by that context could
//! have replaced the value. Violating this rule can cause a lost update, because the client's next write replaces a
//! value that the client has not seen.
//!
//! A write with a context can replace only what that context covers. A write without a context replaces everything that
//! its coordinator holds, and the response context covers what was replaced. If a write has neither a context nor a
//! response, it may have replaced anything. Likewise, a read hides its values from Redis clients only if it may have
//! observed a tombstone or an expired value beside them.
//!
//! If a replica's clock covers a value that the replica does not have, the clock also covers the write that replaced
//! the value, because replicas always receive clocks and versions together. The rule therefore holds for every read,
//! regardless of quorum size or failures.
//!
//! [`Sightings`] limit how long a write without a response can serve as an excuse, and equal contexts must come with
//! equal values. [`context`](super::context) checks that the contexts themselves are correct.

use std::format;
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot};
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::sightings::Sightings;
use crate::sim::judge::check::writes::{KeyCheck, Known, Write, Writes};
use crate::sim::judge::ghost::Ghost;
use crate::sim::world::operation::{End, Operation};

/// The puts whose values a read may still have to return. All other puts have been replaced by writes that nearly every
/// read observes, so the check usually examines only the few puts in this list.
struct Standing {
    puts: Vec<usize>,
    /// For each actor, the highest counter of any write that replaced a put no longer listed in `puts`.
    replaced_by: SortedMap<Actor, u64>,
}

pub fn check(cluster: ClusterId, history: &[Operation]) -> Check {
    VisibilityCheck::default().run(cluster, history)
}

#[derive(Default)]
pub struct VisibilityCheck {
    findings: Findings,
    reads: u64,
}

impl VisibilityCheck {
    /// Compares each read of a key with the earlier responses.
    pub fn follow(&mut self, key: &Writes, quorums: Quorums, ghost: &Ghost) {
        Sightings::of(key, quorums, ghost, &mut self.findings);
        if !ghost.may_have_lost_reads(key.name) {
            compare_equal_contexts(key, &mut self.findings);
        }
    }
}

impl KeyCheck for VisibilityCheck {
    fn examine(&mut self, key: &Writes) {
        if !key.is_plain() {
            return;
        }
        let mut standing = Standing { puts: key.puts().collect(), replaced_by: SortedMap::new() };
        let first_expiry = key.first_expiry();
        for (read, clock) in key.responses() {
            let (End::Found { values, is_deleted, .. }, Some(end), Some(clock)) =
                (&read.result, read.end, clock)
            else {
                continue;
            };
            self.reads += 1;
            let known = Known { clock, end, anonymous: key.dots().may_cover_unknown(clock, end), values };
            standing.check(key, read, &known, &mut self.findings);
            check_covered(key, read, clock, &mut self.findings);
            if *is_deleted && !values.is_empty() && end < first_expiry && !key.may_have_tombstone(&known) {
                let text = || {
                    format!("{read} reported the key as deleted, but observed no delete that still stands")
                };
                self.findings.add(|| Finding::new("false-tombstone", text()).by(read));
            }
        }
    }

    fn conclude(self) -> Check {
        let looked_at = format!("{} reads, each returning every value its context covers", self.reads);
        self.findings.conclude("visibility", looked_at)
    }
}

impl Standing {
    fn check(&mut self, key: &Writes, read: &Operation, known: &Known, findings: &mut Findings) {
        let is_behind = |(&actor, &counter): (&Actor, &u64)| known.clock.contiguous(actor) < counter;
        if self.replaced_by.iter().any(is_behind) {
            for number in key.puts() {
                check_put(key, number, read, known, findings);
            }
            return;
        }
        let Standing { puts, replaced_by } = self;
        // Puts are sorted by start time.
        let begun = puts.partition_point(|number| key.writes[*number].operation.start <= known.end);
        let replaced = puts.extract_if(..begun, |&mut number| {
            let by = check_put(key, number, read, known, findings).map(|by| by.operation);
            // If a write was acknowledged before this read started, nearly all later reads observe the write and need
            // not return the value that it replaced.
            let by = by.filter(|by| by.end.is_some_and(|end| end < read.start)).and_then(Operation::dot);
            let by = by.filter(|dot| known.clock.covers(*dot));
            if let Some(Dot { actor, counter }) = by {
                let highest = replaced_by.entry(actor).or_default();
                *highest = counter.max(*highest);
            }
            by.is_some()
        });
        replaced.for_each(drop);
    }
}

/// Checks that a read returned a put's value, unless another write may have replaced it. Returns that write, if any.
fn check_put<'w, 'a>(
    key: &'w Writes<'a>,
    number: usize,
    read: &Operation,
    known: &Known,
    findings: &mut Findings,
) -> Option<&'w Write<'a>> {
    let write = key.writes[number].operation;
    let (Some(value), Some(dot)) = (write.put(), write.dot()) else { return None };
    if write.lifetime.is_some_and(|lifetime| lifetime.sure_until_ns <= known.end.0) {
        return None;
    }
    let is_returned = matches!(&read.result, End::Found { values, .. } if values.contains(value));
    if is_returned || !known.clock.covers(dot) {
        return None;
    }
    let by = key.gone_by(number, dot, known);
    if by.is_none() {
        findings.add(|| {
            let text = format!(
                "{read} covers {dot} ({write}), but neither returned its value nor observed a write that may have \
                 replaced it"
            );
            Finding::new("hidden", text).by(read).by(write)
        });
    }
    by
}

/// Checks that reads with the same context return the same values. The rule needs no write's dot, so it also covers
/// writes of unknown outcome. It ends once a value may expire or a request is retried, because either can change the
/// values without a new dot.
fn compare_equal_contexts(key: &Writes, findings: &mut Findings) {
    // If every write has been answered, the other rules are exact for plain values.
    let is_plain = key.is_plain();
    if is_plain && key.writes.iter().all(|write| write.dot.is_some()) {
        return;
    }
    let retries = key.writes.iter().filter(|write| write.is_retried && write.began < write.operation.start);
    let until = retries.map(|retry| retry.operation.start).fold(key.first_expiry(), Instant::min);
    let mut earlier = SortedMap::new();
    for (read, clock) in key.responses().filter(|(read, _)| read.end.is_some_and(|end| end < until)) {
        let End::Found { values, context, .. } = &read.result else { continue };
        // An unacknowledged edit may still arrive after a sweep, whose floor already covers its dot.
        if !is_plain && clock.is_none_or(|clock| clock.floor() > 1) {
            continue;
        }
        if let Some((other, others)) = earlier.insert(context, (read, values))
            && (values.len() != others.len() || values.iter().any(|value| !others.contains(value)))
        {
            let text = || format!("{read} returned the same context as {other}, but other values");
            findings.add(|| Finding::new("same-context", text()).by(read).by(other));
        }
    }
}

/// Checks that a read's context covers the values that the read returned.
fn check_covered(key: &Writes, read: &Operation, clock: &Clock, findings: &mut Findings) {
    let End::Found { values, .. } = &read.result else { return };
    for write in values.iter().filter_map(|value| Some(&key.writes[key.putter(value)?])) {
        if write.is_retried || write.is_again {
            continue;
        }
        if let Some(dot) = write.operation.dot().filter(|dot| !clock.covers(*dot)) {
            let write = write.operation;
            let text = || format!("{read} returned a value, but its context does not cover {dot}: {write}");
            findings.add(|| Finding::new("not-covered", text()).by(read).by(write));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::RequestId;
    use crate::base::time::Instant;
    use crate::causal::context;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;
    use std::vec;

    /// Returns a history consisting of a put, a second write, and a read that observes both writes but does not return
    /// the first value.
    fn hidden(second: Kind, context: Option<&Clock>) -> Sample {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(second, context);
        let values = vec![Bytes::from("v1")];
        let End::Found { values: found, .. } = &mut sample.read().result else { panic!("not a read") };
        *found = if second == Kind::Put { values } else { vec![] };
        sample
    }

    fn kinds(sample: &Sample) -> Vec<&'static str> {
        check(CLUSTER, &sample.history).findings.iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_read_may_omit_a_value_only_if_a_write_could_have_replaced_it() {
        for second in [Kind::Put, Kind::Delete] {
            assert_eq!(kinds(&hidden(second, Some(&Clock::EMPTY))), ["hidden"]);
            let mut first = Clock::EMPTY;
            first.record(hidden(second, None).history[0].dot().expect("the write was acknowledged"));
            assert!(kinds(&hidden(second, Some(&first))).is_empty());
            assert!(kinds(&hidden(second, None)).is_empty(), "a plain write should replace the first value");
        }
    }

    #[test]
    fn an_unobserved_write_does_not_excuse_a_missing_value() {
        let mut sample = hidden(Kind::Put, None);
        let only_first = context::seal(CLUSTER, b"k", &{
            let mut first = Clock::EMPTY;
            first.record(sample.history[0].dot().expect("the write was acknowledged"));
            first
        });
        sample.history[2].result = End::Found {
            values: vec![],
            context: only_first,
            sources: Default::default(),
            is_deleted: false,
        };
        assert_eq!(kinds(&sample), ["hidden"]);
    }

    #[test]
    fn a_write_of_unknown_outcome_excuses_a_read_that_may_have_observed_it() {
        let mut sample = hidden(Kind::Put, None);
        sample.history[1].result = End::Silence;
        assert!(kinds(&sample).is_empty());
        sample.history[1].context = Some(Bytes::default());
        assert_eq!(kinds(&sample), ["hidden"], "a write with an empty context should excuse nothing");
        sample.history[1].context = None;
        sample.history[1].start = Instant(1000);
        assert_eq!(kinds(&sample), ["hidden"], "a write that starts after the read should excuse nothing");
    }

    /// The last write replaced the version from a request's first attempt, so a read need not return the second
    /// attempt's value.
    #[test]
    fn a_retried_write_counts_as_replaced_if_any_attempt_was_replaced() {
        let mut sample = Sample::default();
        let first = sample.write(Kind::Put, Some(&Clock::EMPTY));
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        sample.write(Kind::Put, Some(&first));
        let End::Found { values, .. } = &mut sample.read().result else { panic!("not a read") };
        values.retain(|value| *value == Bytes::from("v2"));
        sample.history[0].result = End::Unknown;
        assert_eq!(kinds(&sample), ["hidden"]);
        let request = Some(RequestId { client: 1, number: 1 });
        (sample.history[0].request, sample.history[1].request) = (request, request);
        assert!(kinds(&sample).is_empty());
    }

    /// The second attempt started after the read and was acknowledged with the first attempt's dot.
    #[test]
    fn a_read_may_observe_a_write_that_was_acknowledged_only_after_a_retry() {
        let mut sample = hidden(Kind::Put, None);
        let mut later = sample.history[1].clone();
        (later.start, later.end) = (Instant(1000), Some(Instant(1001)));
        sample.history[1].result = End::Silence;
        sample.history.push(later);
        assert_eq!(kinds(&sample), ["hidden"], "a separate, later request should excuse nothing");
        let request = Some(RequestId { client: 1, number: 1 });
        (sample.history[1].request, sample.history[3].request) = (request, request);
        assert!(kinds(&sample).is_empty());
    }

    #[test]
    fn the_context_of_a_read_must_cover_the_returned_values() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let End::Found { context, .. } = &mut sample.read().result else { panic!("not a read") };
        *context = context::seal(CLUSTER, b"k", &Clock::EMPTY);
        assert_eq!(kinds(&sample), ["not-covered"]);
    }
}
