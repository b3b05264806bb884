//! Increment results: where quorums overlap, the value that an increment returns includes every previously acknowledged
//! increment exactly once. It may also include concurrent increments.
//!
//! A counter that generates unique numbers depends on this guarantee: without it, two successive increments could
//! return the same number.

use std::format;
use std::vec::Vec;

use crate::sim::judge::check::finding::{Check, Findings};
use crate::sim::judge::check::recency::{self, Quorums};
use crate::sim::judge::check::types;
use crate::sim::judge::check::types::edits::{Edit, Known};
use crate::sim::judge::steady::Period;
use crate::sim::world::operation::{Kind, Operation};

/// Checks the increments for which `counts` returns true. Returns `None` if the history has no edits.
pub fn check(
    history: &[Operation],
    quorums: Quorums,
    periods: &[Period],
    counts: impl Fn(&Operation) -> bool,
) -> Option<Check> {
    let (keys, must_observe) = (types::keys(history), recency::must_observe(quorums, periods));
    let (mut findings, mut results) = (Findings::default(), 0);
    for key in keys.values() {
        // Retried increments are skipped, because the result may come from an earlier attempt.
        let once = key.of_kind(Kind::Incr).filter(|edit| edit.tries == 1);
        let acknowledged: Vec<_> = once.filter_map(|edit| Some((edit, edit.acknowledged?))).collect();
        for (edit, (_, operation, result)) in acknowledged.into_iter().filter(|one| counts(one.1.1)) {
            results += 1;
            let known = |other: &Edit| match other.acknowledged {
                _ if other.tries == 0 || operation.end.is_some_and(|end| other.start > end) => Known::No,
                Some((_, earlier, _)) if must_observe(earlier, operation) => Known::Yes,
                _ => Known::Maybe,
            };
            key.judge_sum(edit, result, known, &mut |wrong| findings.add(|| wrong.found_by(operation)));
        }
    }
    let looked_at =
        format!("{results} increment results, each including all increments acknowledged earlier");
    (!keys.is_empty()).then(|| findings.conclude("results", looked_at))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::judge::check::sample::Sample;
    use crate::sim::world::operation::End;

    const QUORUMS: Quorums = Quorums::Of { n: 3 };

    /// Returns a history of two increments, by 5 and by 30. The second increment returns `result`.
    fn counted(result: i64) -> Sample {
        let mut sample = Sample::default();
        sample.edit(Kind::Incr, "5");
        sample.edit(Kind::Incr, "30");
        let End::Written { result: returned, .. } = &mut sample.history[1].result else {
            panic!("not a write")
        };
        *returned = result;
        sample
    }

    fn passes(sample: &Sample) -> bool {
        check(&sample.history, QUORUMS, &[], |_| true).expect("there are edits").ok
    }

    #[test]
    fn a_result_that_omits_an_earlier_increment_is_detected() {
        assert!(passes(&counted(35)));
        for wrong in [30, 5, 65, 40] {
            assert!(!passes(&counted(wrong)), "{wrong}");
        }
    }

    #[test]
    fn quorum_overlap_depends_on_the_replica_count_of_the_steady_period() {
        let passes = |periods: &[Period]| {
            let mut history = counted(30).history;
            history[0].start = history[0].start.max(Instant(1));
            check(&history, Quorums::Of { n: 7 }, periods, |_| true).expect("there are edits").ok
        };
        assert!(passes(&[]));
        assert!(!passes(&[Period { from: Instant::ZERO, to: None, n: 3 }]));
    }

    #[test]
    fn a_result_may_omit_an_increment_that_was_not_acknowledged_earlier() {
        let mut concurrent = counted(30);
        concurrent.history[1].start = concurrent.history[0].end.expect("the write was acknowledged");
        assert!(passes(&concurrent));
        let mut unknown = counted(30);
        unknown.history[0].result = End::Unknown;
        assert!(passes(&unknown));
        let mut apart = counted(30);
        let End::Written { durable, .. } = &mut apart.history[0].result else { panic!("not a write") };
        *durable = 1;
        assert!(passes(&apart), "increments with no replica in common should pass");
    }
}
