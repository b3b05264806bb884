//! Summarises the most important events of a [`Diagram`] in a few sentences.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::Serialize;

use super::diagram::Diagram;
use super::needed::{LOSS, MISSED, OMITTED, SENDER};
use super::record::{Kind, Row};
use crate::base::sorted::{OrderBy, SortedSet};
use crate::node::fact::Fact;

const SENTENCES_MAX: usize = 12;
/// The number of faults that take precedence over requests and data.
const FAULTS_FIRST: usize = 4;
/// The numbers of gossip frames, and of frames in flight, that keep their importance. More of them tell nothing new.
const ROUTINE_FIRST: usize = 3;
const IN_FLIGHT_FIRST: usize = 1;
/// The facts that change the course of a run even if no data changes.
const TURNING_POINTS: [Fact; 3] = [Fact::ClusterFounded, Fact::ClusterYielded, Fact::MemberDown];

#[derive(Serialize)]
pub struct Sentence {
    pub event: u64,
    pub text: String,
}

/// Returns one sentence per important row, in diagram order.
pub fn tell(diagram: &Diagram) -> Vec<Sentence> {
    let rows = diagram.rows.iter().enumerate();
    // Each node reports a turning point in its own event, but one is enough.
    let mut reported = SortedSet::new();
    let mut weigh = |row| {
        let is_news = turning_point(row).is_some_and(|name| reported.insert(name));
        weight(diagram, row).max(is_news.then_some(3))
    };
    let mut rows: Vec<_> = rows.filter_map(|(place, (_, row))| Some((weigh(*row)?, place, *row))).collect();
    // A lost frame is often resent and lost again. Only the first loss is reported.
    let mut lost = SortedSet::new();
    rows.retain(|&(.., row)| row.kind != Kind::Lost || lost.insert((row.to, &row.what)));
    rows.dedup_by(|(.., row), (.., earlier)| {
        (row.kind == Kind::Job || row.kind == Kind::Frame && !row.carries_data)
            && sentence(diagram, row) == sentence(diagram, earlier)
    });
    let mut faults: Vec<_> =
        rows.iter_mut().filter(|(weight, _, row)| *weight == 4 && row.changed.is_empty()).collect();
    faults.order_by_key(|(_, place, row)| {
        (diagram.mark(row) == Some(OMITTED), !row.changes.is_empty(), *place)
    });
    faults.into_iter().rev().skip(FAULTS_FIRST).for_each(|(weight, ..)| *weight = 2);
    let is_routine = |row: &Row| row.is_routine && row.changes.is_empty() && turning_point(row).is_none();
    let routine = rows.iter_mut().rev().filter(|(.., row)| is_routine(row)).skip(ROUTINE_FIRST);
    routine.for_each(|(weight, ..)| *weight = 0);
    let in_flight = rows.iter_mut().filter(|(.., row)| row.is_too_late).skip(IN_FLIGHT_FIRST);
    in_flight.for_each(|(weight, ..)| *weight = 0);
    // A value that is lost or comes back means nothing without the write that began its history.
    let is_write = |row: &Row| row.kind == Kind::Request && row.concerns_key && row.carries_data;
    let is_needed = |row: &Row| diagram.mark(row) == Some(OMITTED);
    let origin = rows.iter_mut().find(|(.., row)| is_write(row) && is_needed(row));
    origin.into_iter().for_each(|(weight, ..)| *weight = 5);
    // A loss begins with the first removal and is complete with the last.
    let mut removals = rows.iter_mut().filter(|(.., row)| row.removes);
    [removals.next(), removals.next_back()].into_iter().flatten().for_each(|(weight, ..)| *weight = 5);
    // Ties are broken in favour of the row closer to the failure. Earlier responses are dropped first, because they
    // mean nothing without their requests.
    let last = rows.iter().rfind(|(.., row)| row.kind == Kind::Response).map(|(_, place, _)| *place);
    rows.order_by_key(|(weight, place, row)| {
        (*weight, row.kind != Kind::Response || Some(*place) == last, *place)
    });
    rows.drain(..rows.len().saturating_sub(SENTENCES_MAX));
    rows.order_by_key(|(_, place, _)| *place);
    rows.into_iter().map(|(.., row)| Sentence { event: row.event, text: sentence(diagram, row) }).collect()
}

/// Returns the importance of a row, or `None` if it is routine.
fn weight(diagram: &Diagram, row: &Row) -> Option<u8> {
    let is_marked = diagram.mark(row).is_some_and(|mark| mark != SENDER);
    match row.kind {
        _ if row.is_excess || matches!(diagram.mark(row), Some(MISSED | LOSS)) => Some(5),
        Kind::Fault if row.what.ends_with(" ends") && row.changes.is_empty() => Some(2),
        Kind::Fault => Some(4),
        _ if row.is_too_late || row.has_moved => Some(3),
        Kind::Frame if !row.mistakes.is_empty() => Some(3),
        _ if is_marked && !row.changed.is_empty() => Some(3),
        Kind::Request | Kind::Response => Some(if row.concerns_key { 3 } else { 2 }),
        // A data change that no message caused usually indicates data loss.
        Kind::Job | Kind::Change if !row.changed.is_empty() => Some(3),
        _ if is_marked || !row.changed.is_empty() => Some(2),
        Kind::Lost if row.carries_data => Some(2),
        Kind::Frame if row.carries_data || !row.changes.is_empty() => Some(1),
        Kind::Job | Kind::Change if !row.changes.is_empty() => Some(1),
        _ => None,
    }
}

fn turning_point(row: &Row) -> Option<&'static str> {
    TURNING_POINTS.iter().map(|fact| fact.name()).find(|name| row.facts.contains(name))
}

fn sentence(diagram: &Diagram, row: &Row) -> String {
    let [from, to] = [row.from, row.to].map(|lane| lane.map_or_default(|lane| lane.to_string()));
    let convicted: Vec<String> = row.convicted.iter().map(ToString::to_string).collect();
    let conviction =
        (!convicted.is_empty()).then(|| format!("{to} considers {} down", convicted.join(" and ")));
    let changes: Vec<String> = row.changes.iter().cloned().chain(conviction).collect();
    let (what, changes) = (&row.what, changes.join(", and "));
    let event = match (row.kind, what.strip_prefix("asks ")) {
        _ if row.is_too_late => return format!("A frame from {from} to {to} is still in flight ({what})."),
        (Kind::Request, _) => format!("{from} asks {to} to {what}"),
        (Kind::Response, _) => format!("{from} answers {to}: {what}"),
        (Kind::Frame, Some(wish)) => format!("{from} asks {to} {wish}"),
        (Kind::Frame, None) => format!("{to} hears from {from} ({what})"),
        (Kind::Lost, _) => format!("A frame from {from} to {to} is lost ({what})"),
        (Kind::Fault, _) if to.is_empty() => format!("In the cluster: {what}"),
        (Kind::Fault, _) => format!("On {to}: {what}"),
        (Kind::Sync | Kind::Job | Kind::Change, _) if what.is_empty() => return format!("Now {changes}."),
        // Several timers may fire together, and `what` names only one. The facts say why the data has changed.
        (Kind::Change, _) if !row.changed.is_empty() && !row.facts.is_empty() => {
            format!("On {to}, {what} [{}]", row.facts.join(", "))
        }
        (Kind::Sync | Kind::Job | Kind::Change, _) => format!("On {to}, {what}"),
    };
    let event = event + &row.aside();
    let event = match turning_point(row).filter(|name| !event.contains(name)) {
        Some(name) => format!("{event} [{name}]"),
        None => event,
    };
    match diagram.mark(row) {
        _ if changes.is_empty() => format!("{event}."),
        Some(MISSED) => format!("{event}, but {changes}."),
        _ => format!("{event}; now {changes}."),
    }
}

#[cfg(test)]
mod tests {
    use crate::base::sorted::SortedMap;

    use super::*;
    use crate::base::time::Instant;

    #[test]
    fn a_long_narrative_keeps_the_faults_the_necessary_events_and_the_ending() {
        let row = |event| Row {
            carries_data: true,
            ..Row::new(event, Instant(event), Kind::Frame, "has 1".into())
        };
        let mut rows: Vec<Row> = (0..200).map(row).collect();
        rows[3].kind = Kind::Fault;
        (rows[4].kind, rows[5].kind) = (Kind::Lost, Kind::Lost);
        let story = tell(&Diagram::new(&rows, &SortedMap::from([(7, '*')]), 200));
        let events: Vec<u64> = story.iter().map(|sentence| sentence.event).collect();
        assert_eq!(events, [3, 4, 7].into_iter().chain(191..200).collect::<Vec<u64>>());
    }

    #[test]
    fn a_timer_that_changes_data_is_told_with_its_facts() {
        let mut row = Row::new(1, Instant(1), Kind::Change, "it is time to gossip".into());
        (row.changed, row.facts) = ([1].into(), ["tombstone_removed"].into());
        let story = tell(&Diagram::new(&[Row { concerns_key: true, ..row }], &SortedMap::new(), 200));
        assert!(story[0].text.contains("gossip [tombstone_removed]"), "{}", story[0].text);
    }

    #[test]
    fn a_second_founding_is_told_although_it_changes_no_data() {
        let mut row = Row::new(1, Instant(1), Kind::Change, "it is time to gossip".into());
        row.facts = ["layout_adopted", "cluster_founded"].into();
        let story = tell(&Diagram::new(&[row], &SortedMap::new(), 200));
        assert!(story[0].text.ends_with("gossip [cluster_founded]."), "{}", story[0].text);
    }

    #[test]
    fn the_first_necessary_write_outlasts_later_events_and_gossip_gives_way() {
        let mut rows: Vec<Row> = (0..40)
            .map(|event| Row::new(event, Instant(event), Kind::Frame, format!("news {event}")))
            .collect();
        rows[1..20].iter_mut().for_each(|row| row.changed = [1].into());
        rows[20..].iter_mut().for_each(|row| (row.is_routine, row.has_moved) = (true, true));
        (rows[0].kind, rows[0].carries_data) = (Kind::Request, true);
        let story = tell(&Diagram::new(&rows, &(0..40).map(|event| (event, '*')).collect(), 200));
        let events: Vec<u64> = story.iter().map(|sentence| sentence.event).collect();
        assert_eq!(events, [0].into_iter().chain(12..20).chain(37..40).collect::<Vec<u64>>());
    }

    #[test]
    fn many_faults_do_not_crowd_out_the_write_and_its_loss() {
        let mut rows: Vec<Row> =
            (0..30).map(|event| Row::new(event, Instant(event), Kind::Fault, "slow".into())).collect();
        (rows[0].kind, rows[1].kind, rows[1].removes, rows[1].changed) =
            (Kind::Request, Kind::Frame, true, [1].into());
        let story = tell(&Diagram::new(&rows, &SortedMap::from([(2, '*')]), 200));
        assert_eq!([story[0].event, story[1].event, story[2].event], [0, 1, 2]);
    }
}
