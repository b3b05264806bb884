//! [`Retries`]: checks that one attempt at a plain write does not erase a write that has built on another attempt.
//!
//! The request would otherwise take effect twice: once before that write and once after it. No history reveals this,
//! because it does not show whether the write's coordinator had the other attempt.

use std::collections::VecDeque;
use std::format;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::base::time::{Instant, WallTime};
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::causal::types::part::TypedPart;
use crate::node::request::Outcome;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::Transcript;

/// The number of writes that the judge remembers.
const WRITES_MAX: usize = 512;

/// The latest acknowledged writes whose coordinators knew of requests with IDs.
#[derive(Clone, Debug, Default, Hash)]
pub struct Retries(VecDeque<Acknowledged>);

#[derive(Clone, Debug, Hash)]
struct Acknowledged {
    key: Bytes,
    dot: Dot,
    /// The coordinator's data directly after the write.
    written: Arc<Siblings>,
    at: Instant,
}

/// An attempt at a plain write that has begun its second round.
struct Attempt<'a> {
    id: RequestId,
    arrived: Instant,
    first: &'a Siblings,
    /// What other nodes have reported in the first round.
    reports: &'a [Siblings],
    again: &'a Siblings,
}

impl Retries {
    /// Records the outcome of a write. A repeated write is left out, because its data may include later writes.
    pub fn answered(&mut self, it: &Transcript, outcome: &Outcome, at: Instant) {
        let &Outcome::Written { dot, rounds: 1, .. } = outcome else { return };
        let written = it.writes().next().and_then(|(round, _)| round.written.as_ref());
        if let Some(written) = written.filter(|data| !it.is_retry && !data.done().entries().is_empty()) {
            self.0.push_back(Acknowledged { key: it.key.clone(), dot, written: written.clone(), at });
            self.0.drain(..self.0.len().saturating_sub(WRITES_MAX));
        }
    }

    /// Checks the round of a write that has just begun.
    pub fn check(&self, it: &Transcript, node: &Subject) -> Option<Finding> {
        let (key, mut rounds) = (&it.key, it.writes());
        let ((round, first), (_, again), id) = (rounds.next()?, rounds.next()?, it.request.as_ref()?.id?);
        // A stand-in does not treat a retry with special care, and a damaged disk may cause two writes to share a dot.
        if !node.owns(key) || it.has_moved || !node.ghost.is_quiet() {
            return None;
        }
        let reports: Vec<Siblings> = round.reports().map(|(_, report)| report).collect();
        let attempt = Attempt { id, arrived: it.arrived, first, reports: &reports, again };
        let Acknowledged { dot, at, .. } = self.0.iter().find(|it| it.key == *key && attempt.undoes(it))?;
        let deed = format!(
            "repeated a plain write to {key:?} and erased {dot}, which had built on another attempt and was \
             acknowledged at {at}"
        );
        Some(node.finding("later-write-erased", Some(key), &deed))
    }
}

impl Attempt<'_> {
    /// Returns whether the second round erases `write` although the store has promised to spare it.
    fn undoes(&self, write: &Acknowledged) -> bool {
        let (Attempt { first, again, .. }, Acknowledged { dot, written, .. }) = (self, write);
        // If anything else still stands, it may be what has replaced the write.
        let is_erased = again.clock().covers(*dot)
            && again.versions().len() == 1
            && again.parts().iter().all(TypedPart::is_record);
        // Only if a report ends with this write does the judge know everything that the reporting node knew.
        let mut reports =
            self.reports.iter().filter(|it| it.clock().covers(*dot) && written.clock().descends(it.clock()));
        let Some(own) = first.coordinated(self.id).filter(|_| is_erased) else { return false };
        let (Some(own_stamp), Some(later)) = (stamp(first, own), stamp(written, *dot)) else { return false };
        if written.holds(own) {
            // This attempt repeats a dot on which the write had built before the attempt arrived.
            return write.at < self.arrived
                && own_stamp < later
                && (stamp(first, *dot).is_some() || reports.next().is_some());
        }
        let attempts = written.done().entries().iter().filter(|entry| entry.id == self.id);
        let mut others = attempts.filter(|entry| !first.clock().covers(entry.dot));
        // A retry does replace a convergent value, because the key would otherwise have two types.
        let is_spared = others.clone().any(|other| !written.is_typed() || other.stamp > self.noted(own));
        is_spared
            && others.all(|other| !written.holds(other.dot))
            && first.versions().len() == 1
            && reports.next().is_some()
    }

    /// Returns the time under which the coordinator has recorded this attempt.
    fn noted(&self, own: Dot) -> WallTime {
        let entry = self.first.done().entries().iter().find(|entry| entry.dot == own);
        entry.map_or(WallTime(u64::MAX), |entry| entry.stamp)
    }
}

/// Returns the stamp of the write `dot`, if its version or part still stands.
fn stamp(siblings: &Siblings, dot: Dot) -> Option<WallTime> {
    let part = || siblings.parts().iter().find(|part| part.dot == dot && !part.is_record());
    let version = siblings.versions().iter().find(|version| version.dot == dot);
    version.map(|version| version.stamp).or_else(|| Some(part()?.stamp))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::causal::clock::Clock;
    use crate::causal::dot::{Actor, Write};

    const ID: RequestId = RequestId { client: 1, number: 1 };

    fn put(data: &Siblings, node: u64, id: Option<RequestId>, context: Option<&Clock>) -> (Siblings, Dot) {
        let write = Write { actor: Actor::of_life(NodeId(node), 0), above: 0, stamp: WallTime(node), id };
        data.after_put(write, context, Some("v".into()))
    }

    /// Returns whether it is a mistake if an attempt that `arrived` at the given time erases a write from time 5.
    fn is_found(first: &Siblings, (written, dot): (Siblings, Dot), arrived: u64) -> bool {
        let reports = &[Siblings::replaced(written.clock().clone())];
        let again = &put(first, 1, Some(ID), Some(&first.clock().joined(written.clock()))).0;
        let write = Acknowledged { key: "k".into(), dot, written: written.into(), at: Instant(5) };
        Attempt { id: ID, arrived: Instant(arrived), first, reports, again }.undoes(&write)
    }

    #[test]
    fn a_late_attempt_may_erase_only_a_write_that_has_missed_the_retry() {
        let empty = Siblings::default();
        let ((first, _), (retry, dot)) = (put(&empty, 1, Some(ID), None), put(&empty, 2, Some(ID), None));
        assert!(is_found(&first, put(&retry, 3, None, None), 0));
        assert!(!is_found(&first, put(&empty, 3, None, None), 0));
        assert!(!is_found(&first, (retry, dot), 0), "one attempt may replace another");
    }

    #[test]
    fn a_retry_must_spare_a_write_that_has_built_on_the_first_attempt() {
        let (first, _) = put(&Siblings::default(), 1, Some(ID), None);
        let sibling = put(&first, 2, None, Some(&Clock::EMPTY));
        assert!(is_found(&first, sibling.clone(), 9));
        assert!(!is_found(&first, sibling, 0), "the first attempt may replace a concurrent write");
    }
}
