//! Quorum recency: if the number of replicas that responded to a read plus the number that acknowledged an earlier
//! write exceeds N, at least one replica participated in both operations. The read must therefore observe the write.
//!
//! The same holds for two reads: the versions that a read returns are durable on every replica counted in the response.
//! If enough replicas participate, at least one of them responds to both reads. Otherwise, a write with an unknown
//! outcome may be read once and then vanish from later reads until repair copies it to the other replicas.
//!
//! A plain write (a write without a context) must observe the same writes as a read that starts at the same time. The
//! plain write replaces the versions of all writes acknowledged before it started, so its response context covers those
//! writes.
//!
//! Stand-ins do not count as replicas in this check. The [`handoff`](super::handoff) check examines what a read may
//! miss when stand-ins substitute for replicas.
//!
//! A read observes a write if its response context covers the write's dot. The response need not contain the written
//! value, because a later write may have replaced it. The read-your-writes guarantee is a special case of recency.

use std::format;
use std::rc::Rc;
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::sorted::OrderBy;
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::sim::judge::check::cliques::Clique;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::{Answers, by_key};
use crate::sim::judge::steady::{Period, period_of};
use crate::sim::scenario::Scenario;
use crate::sim::world::operation::{End, Operation};

/// What is known about the replicas that participated in each operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorums {
    /// Any two operations have a replica in common.
    Overlap,
    /// Each key has `n` replicas, and each response reports how many of them participated.
    Of { n: u8 },
    /// Like `Of`, but stand-ins count as well, and an operation is required to observe a write only if the write
    /// completed more than `within` before the operation started.
    Seats { n: u8, within: Duration },
}

impl Quorums {
    /// Returns the quorums used by a scenario's clients. If all the quorums are strict, they overlap even during a
    /// layout change.
    pub fn of_clients(scenario: &Scenario) -> Quorums {
        match scenario.changes_layout() && scenario.is_strict() {
            true => Quorums::Overlap,
            false => Quorums::Of { n: scenario.replicas() },
        }
    }

    fn n(self) -> u8 {
        match self {
            Quorums::Overlap => 1,
            Quorums::Of { n } | Quorums::Seats { n, .. } => n,
        }
    }

    /// Returns whether `operation` must observe `write`: that is, whether the two have a replica in common and the
    /// write completed more than `within()` before the operation started.
    pub fn is_known(self, write: &Operation, operation: &Operation) -> bool {
        write.end.is_some_and(|end| end + self.within() < operation.start)
            && self.known_to(write) + self.of(operation) > self.n()
    }

    /// Returns the grace period before an operation's writes and observations must be visible to later operations.
    fn within(self) -> Duration {
        if let Quorums::Seats { within, .. } = self { within } else { Duration::ZERO }
    }

    /// Returns the number of replicas that participated in a successful operation.
    fn of(self, operation: &Operation) -> u8 {
        match (self, &operation.result) {
            (Quorums::Overlap, _) => 1,
            (_, End::Found { sources, .. }) => sources.replicas,
            // Stand-ins may have participated in the first round, so no replicas are counted.
            (_, End::Written { rounds: 2.., .. }) => 0,
            (_, End::Written { durable, .. }) => *durable,
            _ => 0,
        }
    }

    /// Returns the number of nodes from which later operations can learn what `operation` wrote or observed.
    fn known_to(self, operation: &Operation) -> u8 {
        match (self, &operation.result) {
            (Quorums::Overlap, _) => 1,
            (Quorums::Seats { .. }, End::Written { acks, .. }) => *acks,
            (_, End::Written { durable, .. }) => *durable,
            _ => self.of(operation),
        }
    }
}

/// A reason why two operations must have a replica in common.
struct Rule<'a> {
    quorums: Quorums,
    /// The periods to which the rule is restricted, or `None` if it applies to the whole run.
    periods: Option<&'a [Period]>,
    /// The operations to which the rule is restricted, if any.
    clique: Option<&'a Clique<'a>>,
}

impl Rule<'_> {
    /// Returns the rules for a run with the given steady periods. Replica counts are exact within each period. In
    /// addition, a majority in one period overlaps a majority in any later one, because layout changes preserve this
    /// overlap.
    fn all(quorums: Quorums, periods: &[Period]) -> Vec<Rule<'_>> {
        let exact = periods.iter().map(|period| {
            let quorums = match quorums {
                Quorums::Seats { within, .. } => Quorums::Seats { n: period.n, within },
                _ => Quorums::Of { n: period.n },
            };
            Rule { quorums, periods: Some(core::slice::from_ref(period)), clique: None }
        });
        let has_majorities = matches!(quorums, Quorums::Of { .. }) && periods.len() > 1;
        let majorities = has_majorities.then_some(Rule {
            quorums: Quorums::Overlap,
            periods: Some(periods),
            clique: None,
        });
        exact.chain(majorities).chain([Rule { quorums, periods: None, clique: None }]).collect()
    }

    /// Returns an operation's replica count under this rule. `count` is [`Quorums::of`] or [`Quorums::known_to`].
    fn count(&self, operation: &Operation, count: fn(Quorums, &Operation) -> u8) -> u8 {
        match (self.periods.map(|periods| period_of(periods, operation)), self.quorums) {
            (Some(None), _) => 0,
            _ if self.clique.is_some_and(|has| !has(operation)) => 0,
            (Some(Some(&Period { n, .. })), Quorums::Overlap) => {
                // A sole replica may be removed while it is down, in which case its data is abandoned.
                u8::from(n > 1 && 2 * count(Quorums::Of { n }, operation) > n)
            }
            _ => count(self.quorums, operation),
        }
    }
}

/// Returns a predicate like [`Quorums::is_known`] that also uses the exact replica counts of the steady `periods`.
pub fn must_observe(quorums: Quorums, periods: &[Period]) -> impl Fn(&Operation, &Operation) -> bool {
    let rules = Rule::all(quorums, periods);
    move |write, operation| {
        let overlap = |rule: &Rule| {
            rule.count(write, Quorums::known_to) + rule.count(operation, Quorums::of) > rule.quorums.n()
        };
        write.end.is_some_and(|end| end + quorums.within() < operation.start) && rules.iter().any(overlap)
    }
}

/// Returns a predicate for whether a majority of the replicas have a read's result on disk.
pub fn is_on_majority(quorums: Quorums, periods: &[Period]) -> impl Fn(&Operation) -> bool {
    let rules = Rule::all(quorums, periods);
    move |read| rules.iter().any(|rule| rule.count(read, Quorums::of) > rule.quorums.n() / 2)
}

/// Checks the recency of all reads and plain writes.
pub fn check(cluster: ClusterId, history: &[Operation], quorums: Quorums) -> Check {
    check_some("recency", cluster, history, quorums, &[], &[], |_| true)
}

/// Checks the reads and plain writes for which `counts` returns true, and reports the result under `name`.
pub fn check_some(
    name: &'static str,
    cluster: ClusterId,
    history: &[Operation],
    quorums: Quorums,
    periods: &[Period],
    cliques: &[Clique],
    counts: impl Fn(&Operation) -> bool,
) -> Check {
    let mut findings = Findings::default();
    let (mut rules, mut reads) = (Rule::all(quorums, periods), 0);
    rules.extend(cliques.iter().map(|it| Rule {
        quorums: Quorums::Overlap,
        periods: None,
        clique: Some(it),
    }));
    for operations in by_key(history).into_values() {
        let answers = Answers::of(cluster, &operations);
        let mut knowing: Vec<(&Operation, &Clock)> = answers
            .reads
            .iter()
            .chain(&answers.plain)
            .map(|(operation, seen)| (*operation, &**seen))
            .collect();
        knowing.retain(|(operation, _)| counts(operation));
        knowing.order_by_key(|(operation, _)| operation.start);
        reads += knowing.len();
        // Several rules may apply to the same read, but each read must be reported only once.
        for rule in &rules {
            check_key(&answers, &mut knowing, rule, &mut findings);
        }
    }
    let looked_at = format!("{reads} reads and plain writes, each reflecting all earlier quorum operations");
    findings.conclude(name, looked_at)
}

/// What an operation had written or observed by the time it completed.
struct Ended<'a> {
    at: Instant,
    replicas: u8,
    known: Rc<Clock>,
    operation: &'a Operation,
}

/// Reports the operations in `knowing` that violate `rule`, and removes them from the list.
fn check_key(
    answers: &Answers,
    knowing: &mut Vec<(&Operation, &Clock)>,
    rule: &Rule,
    findings: &mut Findings,
) {
    let quorums = rule.quorums;
    let writes = answers.writes.iter().map(|&(at, dot, operation)| {
        let mut known = Clock::EMPTY;
        known.record(dot);
        Ended {
            at: at + quorums.within(),
            replicas: rule.count(operation, Quorums::known_to),
            known: Rc::new(known),
            operation,
        }
    });
    let reads = answers.reads.iter().filter_map(|(operation, seen)| {
        let (at, replicas) = (operation.end? + quorums.within(), rule.count(operation, Quorums::known_to));
        Some(Ended { at, replicas, known: seen.clone(), operation })
    });
    let mut ended: Vec<Ended> = writes.chain(reads).collect();
    ended.order_by_key(|ended| ended.at);
    // For each replica count, `required` covers everything written or observed by earlier operations that involved at
    // least that many replicas. `knowing` and `ended` are sorted by time, so the requirements grow monotonically.
    let n = usize::from(quorums.n());
    let mut required = std::vec![Clock::EMPTY; n + 1];
    let mut next = ended.iter().peekable();
    knowing.retain(|&(read, seen)| {
        while let Some(earlier) = next.next_if(|earlier| earlier.at < read.start) {
            let replicas = usize::from(earlier.replicas).min(n);
            // The clock for a lower count covers those for all higher counts.
            if replicas > 0 && !required[replicas].descends(&earlier.known) {
                required[1..=replicas].iter_mut().for_each(|required| required.join(&earlier.known));
            }
        }
        let fewest = n + 1 - usize::from(rule.count(read, Quorums::of)).min(n);
        if required.get(fewest).is_none_or(|required| seen.descends(required)) {
            return true;
        }
        findings.add(|| {
            let is_missed = |earlier: &&Ended| {
                earlier.at < read.start
                    && usize::from(earlier.replicas) >= fewest
                    && !seen.descends(&earlier.known)
            };
            let missed = ended.iter().find(is_missed);
            let Ended { at, known, operation, .. } =
                missed.expect("an earlier operation wrote or observed something that the read missed");
            let text = format!(
                "{read} observed {seen}, but not all of {known}, which {operation} wrote or observed by {at}"
            );
            Finding::new("stale-read", text).by(read).by(operation)
        });
        false
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::{End, Kind};

    /// In the sample history, two of the three replicas participate in each read and write.
    const QUORUMS: Quorums = Quorums::Of { n: 3 };

    fn set_replicas(operation: &mut Operation, count: u8) {
        match &mut operation.result {
            End::Found { sources, .. } => sources.replicas = count,
            End::Written { durable, .. } => *durable = count,
            other => panic!("{other:?}"),
        }
    }

    fn stale() -> Sample {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let earlier = sample.held.clone();
        sample.write(Kind::Put, None);
        sample.held = earlier;
        sample.read();
        sample
    }

    #[test]
    fn a_read_that_observes_all_acknowledged_writes_passes() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.read();
        sample.write(Kind::Delete, None);
        sample.read();
        let check = check(CLUSTER, &sample.history, QUORUMS);
        assert!(check.ok && check.detail.starts_with("4 reads and plain writes"), "{check:?}");
    }

    #[test]
    fn a_read_that_misses_an_acknowledged_write_is_detected() {
        let check = check(CLUSTER, &stale().history, QUORUMS);
        assert!(!check.ok && check.detail.contains("but not all of {+n1/0:2}"), "{check:?}");
    }

    #[test]
    fn a_stale_read_is_detected_within_a_steady_period_or_if_both_quorums_are_majorities() {
        let history = stale().history;
        let passes = |periods: &[Period]| {
            check_some("recency", CLUSTER, &history, Quorums::Of { n: 6 }, periods, &[], |_| true).ok
        };
        let period = |from, to, n| Period { from, to, n };
        let (begin, read) = (Instant::ZERO, history[2].start);
        let between = Instant(read.0 - 1);
        assert!(!passes(&[period(begin, None, 3)]));
        assert!(!passes(&[period(begin, Some(between), 3), period(between, None, 3)]));
        assert!(
            passes(&[period(begin, Some(between), 3), period(between, None, 4)]),
            "two of four replicas should not count as a majority"
        );
        assert!(
            passes(&[period(begin, Some(between), 3), period(read, None, 3)]),
            "a read that overlaps the layout change should be exempt"
        );
    }

    #[test]
    fn a_read_need_not_observe_a_write_that_completed_after_it_started() {
        let mut sample = stale();
        let end = sample.history[1].end.expect("the write was acknowledged");
        sample.history[2].start = end;
        assert!(check(CLUSTER, &sample.history, QUORUMS).ok);
        sample.history[2].start = Instant(end.0 + 1);
        assert!(!check(CLUSTER, &sample.history, QUORUMS).ok);
    }

    /// The second write was never acknowledged, but the first read returned its value, so the second read must return
    /// that value too.
    #[test]
    fn a_read_that_misses_what_an_earlier_read_observed_is_detected() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let earlier = sample.held.clone();
        sample.write(Kind::Put, None);
        sample.history[1].result = End::Unknown;
        sample.read();
        assert!(check(CLUSTER, &sample.history, QUORUMS).ok);
        sample.held = earlier;
        sample.read();
        let found = check(CLUSTER, &sample.history, QUORUMS);
        assert!(!found.ok && found.detail.contains("get k"), "{found:?}");
        set_replicas(&mut sample.history[2], 1);
        assert!(check(CLUSTER, &sample.history, QUORUMS).ok, "reads with no replica in common should pass");
        assert!(!check(CLUSTER, &sample.history, Quorums::Overlap).ok, "the stale read should be detected");
    }

    /// A stand-in took the place of a replica in either the read or the write.
    #[test]
    fn a_read_need_not_observe_a_write_if_they_share_no_replica() {
        let mut by_read = stale();
        set_replicas(&mut by_read.history[2], 1);
        assert!(check(CLUSTER, &by_read.history, QUORUMS).ok);
        let mut by_write = stale();
        set_replicas(&mut by_write.history[1], 1);
        assert!(check(CLUSTER, &by_write.history, QUORUMS).ok);
        set_replicas(&mut by_write.history[2], 3);
        assert!(!check(CLUSTER, &by_write.history, QUORUMS).ok, "a stale read from all replicas should fail");
    }
}
