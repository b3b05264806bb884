//! Runs a failing simulation again with a single event left out or delayed.
//!
//! Up to this event, the new run is identical to the original run, so the event has the same number in both. A failure
//! depends on an event if the new run no longer fails in the same way. This is Lewis's counterfactual definition of
//! causation ("Causation", 1973). If either of two events would have sufficed, the failure depends on neither of them.

use std::sync::Arc;
use std::vec::Vec;

use serde::{Serialize, Serializer};

use crate::base::bytes::Bytes;
use crate::base::time::Duration;
use crate::sim::drive::run::{self, Ended};
use crate::sim::explain::record::{Kind, Recorder, Row};
use crate::sim::scenario::Scenario;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::shrink::failure::Failure;
use crate::sim::shrink::shrinker::Seen;
use crate::sim::world::{Change, World};

/// The delays to try for each event, from the shortest to the longest.
const DELAYS: [Duration; 5] = [
    Duration::from_micros(100),
    Duration::from_millis(1),
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// A run that fails.
pub struct Trial {
    pub scenario: Arc<Scenario>,
    pub seed: u64,
    pub failure: Failure,
}

/// The events on which a failure depends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Needed {
    /// The frames without which the run does not fail in the same way, in order.
    pub frames: Vec<u64>,
    /// The number of frames that were left out, one at a time.
    pub tried: usize,
    /// The events whose delay prevents the failure, each with the shortest delay that does so. The candidates are the
    /// frames above, and the frames, requests and responses that concern the key. If there are too many, only
    /// the last ones are tried.
    pub late: Vec<Late>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Late {
    pub event: u64,
    #[serde(rename = "delay_ns", serialize_with = "nanoseconds")]
    pub delay: Duration,
}

fn nanoseconds<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(span.0)
}

/// A function that calls its second argument with each number below its first argument, and returns the results. It may
/// use several threads.
pub type Map<'a> = dyn Fn(usize, &(dyn Fn(usize) -> bool + Sync)) -> Vec<bool> + 'a;

/// A run that passes, and that differs from the failing run by one change.
pub struct Nearest {
    pub event: u64,
    pub change: Change,
    pub ended: Ended,
    pub rows: Vec<Row>,
}

impl Trial {
    /// Runs the simulation with at most one event changed. `watch` is called once before each event.
    fn run(&self, mut change: Option<(u64, Change)>, watch: &mut dyn FnMut(&World)) -> Ended {
        let mut watched = None;
        let mut tell = |world: &mut World| {
            if let Some((_, change)) = change.take_if(|(event, _)| world.events() + 1 == *event) {
                world.change_next(change);
            }
            // After a change, the driver may announce the same moment again.
            if watched.replace(world.events()) != Some(world.events()) {
                watch(world);
            }
        };
        run::run_told(self.scenario.clone(), self.seed, false, &mut |_| {}, &mut tell)
    }

    /// Returns whether the run fails in the same way even if this event is changed.
    pub fn fails_despite(&self, event: u64, change: Change) -> bool {
        Seen::of(&self.run(Some((event, change)), &mut |_| {}), &self.failure).is_some()
    }

    /// Runs the simulation again with at most one event changed, and lists what happened.
    pub fn record(&self, key: Option<Bytes>, change: Option<(u64, Change)>) -> (Ended, Vec<Row>) {
        let mut recorder = Recorder::new(key);
        let ended = self.run(change, &mut |world| recorder.note(world));
        recorder.note(&ended.world);
        (ended, recorder.rows)
    }

    /// Finds the run that passes and has the longest beginning in common with the failing run. Early changes often
    /// help only because they alter all later latencies, which says little about the cause.
    pub fn nearest(&self, needed: &Needed, key: Option<&Bytes>) -> Option<Nearest> {
        let omitted = needed.frames.iter().map(|event| (*event, Change::Omit));
        let delayed = needed.late.iter().map(|late| (late.event, Change::Delay(late.delay)));
        let mut changes: Vec<(u64, Change)> = omitted.chain(delayed).collect();
        changes.sort_by_key(|(event, _)| *event);
        changes.into_iter().rev().find_map(|(event, change)| {
            let (ended, rows) = self.record(key.cloned(), Some((event, change)));
            (ended.verdict == Verdict::Pass).then_some(Nearest { event, change, ended, rows })
        })
    }

    /// Finds the events on which the failure depends, starting from the first request or fault. `most` is the maximum
    /// number of frames to leave out. If any frames concern the key, only those are tried.
    pub fn needed(&self, rows: &[Row], most: usize, map: &Map) -> Needed {
        let begins = |row: &Row| matches!(row.kind, Kind::Request | Kind::Fault);
        let first = rows.iter().position(begins).unwrap_or_default();
        let rows = &rows[first..];
        let mut frames: Vec<&Row> = rows.iter().filter(|row| row.kind == Kind::Frame).collect();
        if frames.iter().any(|row| row.concerns_key) {
            frames.retain(|row| row.concerns_key);
        }
        frames.truncate(most);
        let fails = map(frames.len(), &|place| self.fails_despite(frames[place].event, Change::Omit));
        let tried = frames.len();
        let mut needed: Vec<u64> =
            frames.iter().zip(fails).filter(|(_, fails)| !fails).map(|(row, _)| row.event).collect();
        needed.sort_unstable();
        let is_timed = |row: &&Row| {
            let arrives = matches!(row.kind, Kind::Frame | Kind::Request | Kind::Response);
            arrives && (row.concerns_key || needed.binary_search(&row.event).is_ok())
        };
        let mut timed: Vec<u64> = rows.iter().filter(is_timed).map(|row| row.event).collect();
        timed.drain(..timed.len().saturating_sub(most / DELAYS.len()));
        let mut late = Vec::new();
        for delay in DELAYS {
            let fails = map(timed.len(), &|place| self.fails_despite(timed[place], Change::Delay(delay)));
            let mut fails = fails.into_iter();
            timed.retain(|&event| {
                let fails = fails.next() == Some(true);
                late.extend((!fails).then_some(Late { event, delay }));
                fails
            });
        }
        Needed { frames: needed, tried, late }
    }
}
