//! [`Counters`]: checks that an increment's result includes the reported totals, and that no write drops a total.
//!
//! Each increment carries its actor's running total. If a write removed a total without recording it, the actor's next
//! increment would bring the deleted count back.

use std::format;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::recent::keep_last;
use crate::base::sorted::SortedMap;
use crate::causal::siblings::Siblings;
use crate::causal::types::counter::Counter;
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::request::Outcome;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::judge::protocol::transcript::Transcript;

/// The number of keys whose latest increment the judge remembers.
const KEYS_MAX: usize = 64;

/// The latest increment of each key that has reached two disks.
#[derive(Clone, Debug, Default, Hash)]
pub struct Counters(SortedMap<Bytes, Arc<TypedPart>>);

impl Counters {
    /// Checks the round of a write that has just begun. Sweeps may remove the totals from series below `swept`.
    pub fn check(&self, it: &Transcript, swept: u32, node: &Subject) -> Option<Finding> {
        let (key, counted) = self.0.get_key_value(&it.key)?;
        let (dot, written) = (counted.dot, it.writes().last()?.1);
        let continues = |part: &TypedPart| {
            matches!(part.content, PartContent::Counted(_))
                && (part.dot.actor, &part.field) == (dot.actor, &counted.field)
        };
        let is_kept = written.parts().iter().any(continues) || is_cleared(counted, written);
        // Even if no sweep reaches an increment, the record of its delete may belong to the first series.
        let series = if dot.is_sweepable() { dot.series() } else { 1 };
        if is_kept || !written.clock().covers(dot) || series < swept || !node.ghost.is_quiet() {
            return None;
        }
        let deed =
            format!("sent a write to {key:?} that covers the increment {dot} but has no record of its total");
        Some(node.finding("total-dropped", Some(key), &deed))
    }

    /// Checks the result of an increment, if the key holds nothing but counters.
    pub fn answered(&mut self, it: &Transcript, outcome: &Outcome, node: &Subject) -> Option<Finding> {
        let (&Outcome::Written { dot, durable, result, .. }, key) = (outcome, &it.key) else { return None };
        let (edit, (round, written)) = (it.edit().filter(|edit| edit.counts())?, it.writes().next()?);
        let own = written.parts().iter().find(|part| part.dot == dot)?;
        if durable >= 2 {
            self.0.insert(key.clone(), Arc::new(own.clone()));
            keep_last(&mut self.0, KEYS_MAX);
        }
        let reports: Vec<Siblings> = round.reports().map(|(_, report)| report).collect();
        let reported = reports.iter().flat_map(Siblings::parts);
        let is_pure = |it: &Siblings| {
            it.versions().is_empty()
                && it.clock().floor() == 0
                && it.parts().iter().all(|part| matches!(part.content, PartContent::Counted(_)))
        };
        // A stand-in also receives a report from itself.
        if reports.is_empty()
            || !reports.iter().chain([written]).all(is_pure)
            || !node.owns(key)
            || it.has_moved
        {
            return None;
        }
        let parts = written
            .parts()
            .iter()
            .chain(reported.filter(|part| !written.clock().covers(part.dot) && part.dot.actor != dot.actor));
        let sum = Counter::of(parts.filter(|part| part.field == edit.field))
            .value()
            .filter(|&sum| sum != result)?;
        let deed =
            format!("returned {result} for an increment of {key:?}, but the reported totals add up to {sum}");
        node.ghost.is_quiet().then(|| node.finding("report-ignored", Some(key), &deed))
    }
}

/// Returns whether `siblings` record that the total in the part `counted` has been deleted.
pub fn is_cleared(counted: &TypedPart, siblings: &Siblings) -> bool {
    siblings.parts().iter().filter(|part| part.field == counted.field).any(|part| match &part.content {
        PartContent::Cleared(all) => {
            all.iter().any(|it| it.actor == counted.dot.actor && it.upto >= counted.dot.counter)
        }
        _ => false,
    })
}
