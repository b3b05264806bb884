//! Lists the events that led to a state. To find them, the session replays the run from the beginning.

use std::format;
use std::iter::successors;
use std::string::String;
use std::vec::Vec;

use serde_json::json;

use super::condition::Condition;
use super::session::Session;
use super::{Reply, show};
use crate::base::bytes::Bytes;
use crate::base::sorted::{OrderBy, SortedMap};
use crate::causal::dot::Dot;
use crate::node::fact::Fact;
use crate::sim::explain::causes::Causes;
use crate::sim::explain::diagram::Diagram;
use crate::sim::explain::record::{Kind, Lane, Recorder, Row};
use crate::sim::explain::watched;
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::{stats, story};
use crate::sim::world::operation::{Class, Operation};

/// The maximum number of rows in a diagram, not counting faults.
const ROWS_MAX: usize = 40;
/// The maximum number of suspicions to show.
const SUSPICIONS: usize = 3;
/// The maximum number of concurrent operations to list.
const CONCURRENT: usize = 5;

/// Replays the run up to the current moment. `tell` is called after each event.
fn repeat(session: &mut Session, key: Option<Bytes>, tell: &mut dyn FnMut(&Session)) -> Recorder {
    let end = session.events();
    let mut recorder = Recorder::new(key);
    session.go_to(0);
    while session.events() < end {
        recorder.note(session.world());
        if !session.step() {
            break;
        }
        tell(session);
    }
    recorder.note(session.world());
    session.go_to(end);
    recorder
}

fn draw(rows: &[Row], width: usize) -> String {
    let rows: Vec<Row> = rows.iter().map(|row| Row { concerns_key: true, ..row.clone() }).collect();
    // A long diagram keeps its beginning and its faults as well as its end.
    let kept =
        rows.iter().enumerate().filter(|(place, row)| *place < ROWS_MAX / 2 || row.kind == Kind::Fault);
    let kept: SortedMap<u64, char> = kept.map(|(_, row)| (row.event, ' ')).collect();
    Diagram::new(&rows, &kept, ROWS_MAX / 2).text(width)
}

/// Traces the origin of a node's data or hint for a key: which node or client sent it, where the sender got it, and so
/// on.
pub fn data(session: &mut Session, node: usize, key: &Bytes, width: usize) -> Reply {
    let Recorder { rows, causes, .. } = repeat(session, Some(key.clone()), &mut |_| {});
    let addressed = format!(" to n{}: {}: ", node + 1, key.escape_ascii());
    let frames = show::frames(session.world(), Some(node));
    let coming: String = frames.split_inclusive('\n').filter(|frame| frame.contains(&addressed)).collect();
    let coming = if coming.is_empty() { coming } else { format!("still in flight\n{coming}") };
    let (host, name) = (&session.world().hosts()[node], format!("n{}", node + 1));
    let now = watched::read(host, key);
    let has_data = host.is_up() && now != "nothing";
    let holds = has_data || host.node.as_ref().is_some_and(|node| node.keeps_hint(key));
    let says = |row: &Row, what: &str| row.changes.contains(&format!("{name} has {what}"));
    let is_last_step =
        |row: &Row| row.changed.contains(&(node as u32 + 1)) || (!has_data && says(row, "a hint"));
    let Some(place) = rows.iter().rposition(is_last_step) else {
        let text = format!("{name} has never had data for {}\n{coming}", key.escape_ascii());
        return Reply { text, data: json!({ "holds": false, "events": [] }) };
    };
    let past = if holds { String::new() } else { format!("no longer true: {name} now has {now}\n") };
    let row = &rows[place];
    let dot = row.gained.last().or(row.carried.last()).copied();
    let writer = dot.and_then(|dot| writer(session, key, dot));
    let mut path = origin(&rows[..=place], dot, writer.as_ref(), &causes);
    path.extend(rows[place + 1..].iter().find(|row| !holds && says(row, "deleted its hint")).cloned());
    Reply { text: past + &draw(&path, width) + &coming, data: json!({ "holds": holds, "events": path }) }
}

/// Returns the operation that was acknowledged with `dot`. Its response may still be to come.
fn writer(session: &mut Session, key: &Bytes, dot: Dot) -> Option<Operation> {
    let (event, now) = (session.events(), session.world().now());
    let is_open =
        |session: &Session| session.world().open_operations().any(|one| one.key == *key && one.start <= now);
    while is_open(session) && session.step() {}
    let writer =
        session.world().history().iter().find(|one| one.key == *key && one.dot() == Some(dot)).cloned();
    session.go_to(event);
    writer
}

/// Follows the write with `dot` from the last of the `rows` back to its client, and returns the steps in order. If the
/// `writer` is unknown, the path goes back only as far as the events themselves prove.
fn origin(rows: &[Row], dot: Option<Dot>, writer: Option<&Operation>, causes: &Causes) -> Vec<Row> {
    let has = |dots: &[Dot]| dot.is_some_and(|dot| dots.contains(&dot));
    let request = writer.and_then(|writer| {
        rows.iter().find(|row| row.from == Some(Lane::Client(writer.client)) && row.at >= writer.start)
    });
    let previous = |&row: &&Row| {
        // A write that did not arrive with the row was already on its node, or originated there.
        let (node, before) = match has(&row.carried) {
            true => (row.from?, causes.of(row.event)? + 1),
            false => (row.to?, row.event),
        };
        let mut earlier =
            rows.iter().filter(|it| it.concerns_key && it.kind != Kind::Lost && it.event < before);
        let arrival = earlier.clone().find(|it| it.to == Some(node) && (has(&it.carried) || has(&it.gained)));
        let is_cause = |it: &&Row| {
            it.kind == Kind::Request
                && it.carries_data
                && causes.chain(row.event).any(|event| event == it.event)
        };
        arrival.or_else(|| request.or_else(|| earlier.rfind(is_cause))).filter(|it| it.event < row.event)
    };
    let mut path: Vec<Row> = successors(rows.last(), previous).cloned().collect();
    path.reverse();
    path
}

/// Explains why one node believes that another is down. Shows the last frame received from the other node, the first
/// few suspicions received after that frame, the latest faults, and the event that decided the matter. Nodes are
/// numbered from 0.
pub fn down(
    session: &mut Session,
    (node, whom): (usize, usize),
    mut condition: Condition,
    width: usize,
) -> Reply {
    let mut event = None;
    condition.begin(session.world());
    let recorder = repeat(session, None, &mut |session| {
        if condition.after(session.world(), false) {
            event = Some(session.events());
        }
    });
    let Some(event) = event else {
        let data = json!({ "holds": false, "since": null, "events": [] });
        return Reply { text: "this has not happened yet\n".into(), data };
    };
    let (to, from) = (Some(Lane::Node(node as u32 + 1)), Some(Lane::Node(whom as u32 + 1)));
    let rows: Vec<Row> = recorder.rows.into_iter().take_while(|row| row.event <= event).collect();
    let arrives = |row: &Row| row.kind == Kind::Frame && row.to == to;
    let last = rows.iter().rposition(|row| arrives(row) && row.from == from).unwrap_or_default();
    let name = format!("n{}", whom + 1);
    let accuses = |row: &Row| {
        let suspects = row.what.split_once("suspects ").map_or("", |(_, names)| names);
        arrives(row) && suspects.split(' ').any(|suspect| suspect == name)
    };
    let suspicions = rows[last..].iter().filter(|row| accuses(row)).take(SUSPICIONS);
    let faults = rows.iter().rev().filter(|row| row.kind == Kind::Fault).take(SUSPICIONS);
    let decisive = rows.iter().rfind(|row| row.to == to && row.facts.contains(&Fact::MemberDown.name()));
    let shown = [&rows[last]].into_iter().chain(suspicions).chain(faults).chain(decisive);
    let mut shown: Vec<Row> = shown.cloned().collect();
    shown.order_by_key(|row| row.event);
    shown.dedup();
    let when = if condition.holds() { "since" } else { "no longer true; it last became true at" };
    let text = format!("{when} event #{event}\n{}", draw(&shown, width));
    Reply { text, data: json!({ "holds": condition.holds(), "since": event, "events": shown }) }
}

/// Shows what happened to an operation's key while the client was waiting, even if the operation is still pending.
/// `index` is the operation's position in the history.
pub fn operation(session: &mut Session, index: usize, width: usize) -> Result<Reply, String> {
    let now = session.events();
    let has_ended = |session: &Session| {
        let world = session.world();
        world.history().get(index).is_some_and(|one| stats::waited_until(world, one) <= world.now())
    };
    while !has_ended(session) && session.step() {}
    let count = session.world().history().len();
    let answer = (index < count).then(|| course(session, index, width));
    session.go_to(now);
    answer.ok_or_else(|| format!("no such operation: expected a number from 1 to {count}"))
}

fn course(session: &mut Session, index: usize, width: usize) -> Reply {
    let world = session.world();
    let operation = &world.history()[index];
    let (client, key) = (operation.client, operation.key.clone());
    let (start, end) = (operation.start, stats::waited_until(world, operation));
    let mut text = format!("{}, after {}\n", story::numbered(world, index), end.since(start));
    let described = super::data::operation(world, index);
    // List the concurrent operations on the same key, because their frames also appear in the diagram.
    let mut concurrent = world.history().iter().enumerate().filter(|&(place, other)| {
        place != index && other.key == key && other.start < end && stats::waited_until(world, other) > start
    });
    for (place, other) in concurrent.by_ref().take(CONCURRENT) {
        text.push_str(&format!("  concurrent with op {}: {other}\n", place + 1));
    }
    if let more @ 1.. = concurrent.count() {
        text.push_str(&format!("  and with {more} more\n"));
    }
    if operation.class() != Class::Ok {
        text.extend(show::faults(world).map(|fault| format!("  active fault: {fault}\n")));
    }
    let recorder = repeat(session, Some(key), &mut |_| {});
    // The client's previous operation may end at the moment when this one starts.
    let is_previous = |row: &Row| row.kind == Kind::Response && row.at == start && start < end;
    let is_during = |row: &Row| row.concerns_key && !is_previous(row) && (start..=end).contains(&row.at);
    let is_other = |row: &Row| {
        [row.from, row.to]
            .iter()
            .flatten()
            .any(|lane| matches!(lane, Lane::Client(other) if *other != client))
    };
    let rows: Vec<Row> = recorder.rows.into_iter().filter(|row| is_during(row) && !is_other(row)).collect();
    Reply { text: text + &draw(&rows, width), data: json!({ "operation": described, "events": rows }) }
}
