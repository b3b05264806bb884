//! [`Figures`]: one measurement per operation, such as its latency, and the checks of their percentiles.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::changes::Changes;
use super::check::finding::{Finding, Findings, NOT_MEASURED};
use super::check::staleness;
use crate::base::id::ClusterId;
use crate::base::sorted::OrderBy;
use crate::sim::report::percentiles::Percentiles;
use crate::sim::scenario::expectation::Limits;
use crate::sim::world::operation::{Class, Operation};

/// For each of the [named](Percentiles::named) percentiles, how many of 1,000 figures may be higher.
const HIGHER: [u64; 5] = [500, 100, 10, 1, 0];

pub struct Figures<'a>(Vec<(u64, &'a Operation)>);

/// A limit that does not depend on the number of figures: at most `except` of them may be above `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counted {
    pub max: u64,
    pub except: u64,
}

impl<'a> Figures<'a> {
    /// Returns the latencies of the successful operations, in nanoseconds.
    pub fn latencies(operations: impl Iterator<Item = &'a Operation>) -> Figures<'a> {
        let succeeded = operations.filter(|one| one.class() == Class::Ok);
        Figures(succeeded.filter_map(|one| Some((one.end?.since(one.due).0, one))).collect())
    }

    /// Returns these latencies without the time that each operation waited for its client's previous one.
    pub fn without_waiting(&self) -> Figures<'a> {
        Figures(self.0.iter().map(|&(figure, one)| (figure - one.start.since(one.due).0, one)).collect())
    }

    /// Returns the latencies of the operations that started during a layout change.
    pub fn during(changes: &Changes, history: &'a [Operation]) -> Figures<'a> {
        Figures::latencies(history.iter().filter(|one| changes.covers(one.start)))
    }

    /// Returns the staleness of each read, first in versions and then in nanoseconds.
    pub fn staleness(cluster: ClusterId, history: &'a [Operation]) -> [Figures<'a>; 2] {
        let missed = staleness::by_read(cluster, history);
        let versions = missed.iter().map(|(read, missed)| (missed.versions, *read));
        let time = missed.iter().map(|(read, missed)| (missed.since.0, *read));
        [Figures(versions.collect()), Figures(time.collect())]
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the figures that `limits` apply to.
    fn judged(&self, limits: &Limits) -> Vec<(u64, &'a Operation)> {
        let mut judged = self.0.clone();
        if limits.except.0 > 0 {
            judged.order_by_key(|(figure, _)| *figure);
            judged.truncate((judged.len() as u64).saturating_sub(limits.except.0) as usize);
        }
        judged
    }

    /// Adds a finding for each percentile that exceeds its limit. If limits are set but nothing was measured, adds a
    /// single finding.
    pub fn hold(&self, limits: &Limits, what: &str, show: fn(u64) -> String, findings: &mut Findings) {
        let judged = self.judged(limits);
        let apart = match limits.except.0 {
            0 => String::new(),
            except => format!(", apart from the {except} highest"),
        };
        if judged.is_empty() && limits.each() != [None; 5] {
            findings.add(|| Finding::new(NOT_MEASURED, format!("no {what} was measured{apart}")));
        }
        let Some(found) = Percentiles::of(judged.iter().map(|(figure, _)| *figure)) else { return };
        let (_, worst) = judged.iter().max_by_key(|(figure, _)| *figure).expect("there are percentiles");
        for ((name, found), limit) in found.named().into_iter().zip(limits.each()) {
            if let Some(limit) = limit.filter(|limit| found > *limit) {
                let text = || format!("{what}{apart}: {name} is {}, above {}", show(found), show(limit));
                findings.add(|| Finding::new("above-limit", text()).by(worst));
            }
        }
    }

    /// Restates the first of the `limits` that these figures violate as a count. Returns `None` if they violate none.
    pub fn counted(&self, limits: &Limits) -> Option<Counted> {
        let judged = self.judged(limits);
        let found = Percentiles::of(judged.iter().map(|(figure, _)| *figure))?;
        let mut all = found.named().into_iter().zip(limits.each()).zip(HIGHER);
        let (max, higher) = all.find_map(|(((_, found), limit), higher)| {
            limit.filter(|limit| found > *limit).map(|limit| (limit, higher))
        })?;
        // Percentiles are rounded up, so a violation may involve slightly fewer figures than the share suggests.
        let above = judged.iter().filter(|(figure, _)| *figure > max).count() as u64;
        let allowed = (judged.len() as u64 * higher / 1_000).min(above.saturating_sub(1));
        Some(Counted { max, except: limits.except.0 + allowed })
    }
}

#[cfg(test)]
mod tests {
    use std::string::ToString;

    use super::*;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::scenario::expectation::Unhashed;

    fn operation() -> Operation {
        let mut sample = Sample::default();
        sample.read();
        sample.history.remove(0)
    }

    #[test]
    fn a_limit_ignores_only_as_many_figures_as_it_excepts() {
        let operation = operation();
        let figures = Figures([9, 1, 8].map(|figure| (figure, &operation)).into());
        let check = |except| {
            let mut findings = Findings::default();
            let limits = Limits { max: Some(5), except: Unhashed(except), ..Limits::default() };
            figures.hold(&limits, "latency", |figure| figure.to_string(), &mut findings);
            findings.conclude("latency", String::new())
        };
        assert_eq!(check(1).detail, "latency, apart from the 1 highest: max is 8, above 5");
        assert!(check(2).ok);
        assert_eq!(check(3).detail, "no latency was measured, apart from the 3 highest");
    }

    #[test]
    fn a_violated_percentile_becomes_the_number_of_figures_that_it_allows() {
        let operation = operation();
        let figures = Figures((1..=250).map(|figure| (figure, &operation)).collect());
        let limits = |p99| Limits { p50: Some(200), p99: Some(p99), max: Some(250), ..Limits::default() };
        assert_eq!(figures.counted(&limits(100)), Some(Counted { max: 100, except: 2 }));
        assert_eq!(figures.counted(&limits(247)), Some(Counted { max: 247, except: 2 }));
        assert_eq!(figures.counted(&limits(248)), None);
    }
}
