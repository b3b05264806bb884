//! [`Needed`]: the events on which a failure depends.
//!
//! A failure depends on an event if the run no longer fails in the same way without that event. This is Lewis's
//! counterfactual definition of causation ("Causation", 1973). On its own, this definition misses most frames, because
//! nodes resend frames or send them to several replicas. To compensate, the trials also omit similar frames as a group.

use core::cmp::Reverse;
use std::vec::Vec;

use serde::{Serialize, Serializer};

use super::causes::Causes;
use super::chances::Chance;
use super::record::{Kind, Row};
use super::trial::Trial;
use crate::base::bytes::Bytes;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::Duration;
use crate::sim::drive::run::Ended;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::Change;
use crate::sim::world::operation::{Class, Operation};

/// The marks used for needed events in a diagram.
pub const OMITTED: char = '*';
pub const LATE: char = '~';
pub const ALIKE: char = '+';
pub const SENDER: char = '^';
pub const MISSED: char = '?';
pub const LOSS: char = '!';

/// The delays to try for each event, shortest first.
const DELAYS: [Duration; 5] = [
    Duration::from_micros(100),
    Duration::from_millis(1),
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Needed {
    /// The frames that are necessary for the failure, in order.
    pub frames: Vec<u64>,
    /// The requests, faults and job steps that are necessary for the failure, in order.
    pub others: Vec<u64>,
    /// The number of events that were omitted, one at a time.
    pub tried: usize,
    /// The number of reruns that were skipped for lack of time.
    pub skipped: usize,
    /// The events that prevent the failure if they are delayed, each with the shortest delay that does so.
    pub late: Vec<Late>,
    /// Groups of frames with the same description. No single frame in a group is necessary for the failure, but the
    /// failure does not occur if the whole group and all later frames with that description are omitted.
    pub alike: Vec<Vec<u64>>,
    /// The steps in which the nodes of a stuck cluster could have made progress but did nothing.
    pub chances: Vec<Chance>,
    /// The restarts in which a node loses data after the power failure assumed by an audit.
    pub losses: Vec<u64>,
    /// The diagram marks for the events listed above, for other events belonging to the same faults, and for the causes
    /// of all these events.
    pub marks: SortedMap<u64, char>,
    /// For each marked event, the event in which a node processed the delivered input. The two differ if the node was
    /// busy.
    pub steps: Vec<u64>,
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

/// A function that maps a closure over all indices below a given count. It may use multiple threads, and it
/// returns `None` for each index that it has skipped for lack of time.
pub type Map<'a> = dyn Fn(usize, &(dyn Fn(usize) -> bool + Sync)) -> Vec<Option<bool>> + 'a;

/// A passing run that differs from the failing run by a single change.
pub struct Nearest {
    pub event: u64,
    pub change: Change,
    /// Whether an operation that shows the failure no longer succeeds, so that the checks may simply miss the failure.
    pub hides: bool,
    pub ended: Ended,
    pub rows: Vec<Row>,
}

impl Needed {
    /// Finds the needed events among `rows`, from the first request or fault onwards. Events after `last` belong to a
    /// copy of the world, so no trial changes them. `most` limits the number of trials of each kind.
    pub fn find(trial: &Trial, rows: &[Row], last: u64, most: usize, map: &Map) -> Needed {
        let all = after_startup(rows);
        let rows = &all[..all.partition_point(|row| row.event <= last)];
        let omitted = candidates(rows, &[Kind::Request, Kind::Fault, Kind::Frame, Kind::Job], most);
        let mut needed = Needed::default();
        let fails = needed
            .count(map(omitted.len(), &|place| trial.fails_despite(omitted[place].event, Change::Omit)));
        needed.tried = omitted.len() - needed.skipped;
        let mut results: Vec<_> = omitted.into_iter().zip(fails).collect();
        results.order_by_key(|(row, _)| row.event);
        let mut groups: SortedMap<&str, Vec<u64>> = SortedMap::new();
        for (row, fails) in results {
            match (row.kind, fails) {
                (Kind::Frame, false) => needed.frames.push(row.event),
                (_, false) => needed.others.push(row.event),
                (Kind::Frame, true) if !row.is_routine => {
                    groups.entry(&row.what).or_default().push(row.event);
                }
                (_, true) => {}
            }
        }
        needed.find_late(trial, rows, most, map);
        needed.find_alike(trial, groups.into_iter().collect(), map);
        needed
    }

    /// Counts the skipped reruns. Their events stay unmarked, as if the run had failed again.
    fn count(&mut self, fails: Vec<Option<bool>>) -> Vec<bool> {
        self.skipped += fails.iter().filter(|fails| fails.is_none()).count();
        fails.into_iter().map(|fails| fails.unwrap_or(true)).collect()
    }

    fn find_late(&mut self, trial: &Trial, rows: &[Row], most: usize, map: &Map) {
        let timed = candidates(rows, &[Kind::Request, Kind::Frame, Kind::Sync, Kind::Response], most / 3);
        let is_timed = |row: &&Row| !row.is_routine || self.frames.contains(&row.event);
        let mut timed: Vec<u64> = timed.into_iter().filter(is_timed).map(|row| row.event).collect();
        timed.sort_unstable();
        for delay in DELAYS {
            let fails = map(timed.len(), &|place| trial.fails_despite(timed[place], Change::Delay(delay)));
            let mut fails = self.count(fails).into_iter();
            timed.retain(|&event| {
                let fails = fails.next() == Some(true);
                self.late.extend((!fails).then_some(Late { event, delay }));
                fails
            });
        }
    }

    /// Finds the groups of similar frames on which the failure depends.
    fn find_alike(&mut self, trial: &Trial, mut groups: Vec<(&str, Vec<u64>)>, map: &Map) {
        let fails = map(groups.len(), &|place| trial.fails_without_all(groups[place].1[0], groups[place].0));
        let mut fails = self.count(fails).into_iter();
        groups.retain(|_| fails.next() == Some(false));
        self.alike = groups.into_iter().map(|(_, events)| events).collect();
    }

    /// Assigns the diagram marks. If an event qualifies for several marks, the mark for the most severe change takes
    /// precedence.
    pub fn mark(&mut self, rows: &[Row], causes: &Causes) {
        let (rows, marks) = (after_startup(rows), &mut self.marks);
        marks.extend(self.alike.iter().flatten().map(|event| (*event, ALIKE)));
        marks.extend(self.late.iter().map(|late| (late.event, LATE)));
        marks.extend(self.frames.iter().chain(&self.others).map(|event| (*event, OMITTED)));
        let is_needed = |row: &&Row| self.others.contains(&row.event);
        let faults: SortedSet<&usize> = rows.iter().filter(is_needed).flat_map(|row| &row.faults).collect();
        let senders: SortedSet<u64> = marks.keys().flat_map(|event| causes.chain(*event)).collect();
        for row in rows.iter().filter(|row| row.kind != Kind::Lost) {
            if senders.contains(&row.event) || row.faults.iter().any(|fault| faults.contains(fault)) {
                marks.entry(row.event).or_insert(SENDER);
            }
        }
        marks.extend(self.chances.iter().map(|chance| (chance.event, MISSED)));
        marks.extend(self.losses.iter().map(|event| (*event, LOSS)));
        self.steps = marks.keys().map(|event| causes.step_of(*event)).collect();
    }

    /// Finds the passing run that shares the longest prefix with the failing run. Omitting a request or a fault says
    /// little about the cause, so such omissions are tried last. A run in which one of the `witnesses` no longer
    /// succeeds says even less, and is returned only if no other run passes. If none passes, returns a vacuous one.
    pub fn nearest(
        &self,
        trial: &Trial,
        key: Option<&Bytes>,
        witnesses: &SortedSet<(u32, usize)>,
        map: &Map,
    ) -> Option<Nearest> {
        let omitted = |event: &u64| (*event, Change::Omit);
        let delayed = self.late.iter().map(|late| (late.event, Change::Delay(late.delay)));
        let mut changes: Vec<(u64, Change)> = self.frames.iter().map(omitted).chain(delayed).collect();
        changes.order_by_key(|(event, _)| *event);
        let mut found = Vec::new();
        for (event, change) in self.others.iter().map(omitted).chain(changes).rev() {
            let ended = trial.changed(event, change);
            let succeeded = placed(&ended).filter(|(_, one)| one.class() == Class::Ok);
            let hides = !witnesses.is_subset(&succeeded.map(|(place, _)| place).collect());
            if matches!(ended.verdict, Verdict::Pass | Verdict::Vacuous) {
                found.push((ended.verdict != Verdict::Pass, hides, event, change));
            }
            let is_late = map(1, &|_| true) == [None];
            if is_late || (ended.verdict == Verdict::Pass && !hides) {
                break;
            }
        }
        let (_, hides, event, change) =
            found.into_iter().min_by_key(|(is_vacuous, hides, ..)| (*is_vacuous, *hides))?;
        let (ended, recorder) = trial.record(key.cloned(), Some((event, change)));
        Some(Nearest { event, change, hides, ended, rows: recorder.rows })
    }
}

/// Returns the operations, each with its client and its position among that client's operations. Unlike the start of an
/// operation, these do not move when an event is changed.
pub fn placed(ended: &Ended) -> impl Iterator<Item = ((u32, usize), &Operation)> {
    let mut counts: SortedMap<u32, usize> = SortedMap::new();
    ended.world.history().iter().map(move |operation| {
        let count = counts.entry(operation.client).or_default();
        *count += 1;
        ((operation.client, *count), operation)
    })
}

/// Returns the rows from the first request or fault onwards.
fn after_startup(rows: &[Row]) -> &[Row] {
    &rows[rows.iter().position(|row| matches!(row.kind, Kind::Request | Kind::Fault)).unwrap_or_default()..]
}

/// Returns at most `most` events of the given kinds, by rank. For a fault, only its start counts. Requests and faults
/// rank highest, followed by events that involve the key; routine frames rank lowest. Ties are broken in favour of
/// events closer to the failure.
fn candidates<'a>(rows: &'a [Row], kinds: &[Kind], most: usize) -> Vec<&'a Row> {
    let mut begun = SortedSet::new();
    let mut rank = |row: &Row| match row.kind {
        kind if !kinds.contains(&kind) => None,
        Kind::Fault => row.faults.first().filter(|fault| begun.insert(**fault)).map(|_| 0),
        Kind::Request => Some(0),
        _ if row.concerns_key => Some(1),
        _ if !row.is_routine || !row.facts.is_empty() => Some(2),
        _ => Some(3),
    };
    let mut ranked: Vec<(u8, &Row)> = rows.iter().filter_map(|row| Some((rank(row)?, row))).collect();
    ranked.order_by_key(|(rank, row)| (*rank, Reverse(row.event)));
    ranked.truncate(most);
    ranked.into_iter().map(|(_, row)| row).collect()
}
