//! [`Recorder`]: lists the events of a run, and marks those that concern a given key.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::{Serialize, Serializer};

use super::causes::Causes;
use super::watched::Watched;
use super::words;
use crate::base::bytes::Bytes;
use crate::base::id::OpId;
use crate::base::time::Instant;
use crate::node::wire;
use crate::sim::report::story;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::observation::Observation;
use crate::sim::world::operation::Operation;

/// A participant in a run. Clients are numbered from 0, and nodes from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    Client(u32),
    Node(u32),
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Lane::Client(number) => write!(f, "c{number}"),
            Lane::Node(number) => write!(f, "n{number}"),
        }
    }
}

impl Serialize for Lane {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A frame between two nodes arrived.
    Frame,
    /// A frame between two nodes was lost, or arrived at a node that was not running.
    Lost,
    Request,
    Response,
    Fault,
    /// The data of a node changed for any other reason.
    Change,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The number of the event. For a frame that the network lost, this is the event during which the frame was sent.
    pub event: u64,
    #[serde(rename = "at_ns", serialize_with = "nanoseconds")]
    pub at: Instant,
    pub kind: Kind,
    pub from: Option<Lane>,
    pub to: Option<Lane>,
    pub what: String,
    /// The effects of this event on the nodes' data for the key, such as `n2 has 1`.
    pub changes: Vec<String>,
    /// Whether the event concerns the key.
    pub concerns_key: bool,
    /// Whether the recipient may have stored data because of the event.
    #[serde(skip)]
    pub carries_data: bool,
    /// The numbers of the nodes whose data for the key changed because of this event.
    #[serde(skip)]
    pub changed: Vec<u32>,
}

impl Row {
    /// Returns a row that concerns the key and has no participants.
    pub fn new(event: u64, at: Instant, kind: Kind, what: String) -> Row {
        let (from, to, changes, changed) = Default::default();
        Row { event, at, kind, from, to, what, changes, concerns_key: true, carries_data: false, changed }
    }
}

fn nanoseconds<S: Serializer>(at: &Instant, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(at.0)
}

#[derive(Clone, Debug, Default)]
pub struct Recorder {
    key: Option<Bytes>,
    watched: Option<Watched>,
    /// The nodes that keep a hint for the key, and those that have not yet synced their data for the key.
    hints: BTreeSet<usize>,
    unsynced: BTreeSet<usize>,
    /// The operations that concern the key, each with its node. Nodes are numbered as in [`Lane`].
    operations: BTreeSet<(u32, OpId)>,
    /// For each fault that has had to wait for its moment, the event of its latest attempt.
    attempts: BTreeMap<usize, u64>,
    pub causes: Causes,
    pub rows: Vec<Row>,
}

impl Recorder {
    pub fn new(key: Option<Bytes>) -> Recorder {
        Recorder { watched: key.clone().map(Watched::new), key, ..Recorder::default() }
    }

    /// Records the next event. This method must be called before each event, and once after the last event.
    pub fn note(&mut self, world: &World) {
        self.note_lost(world);
        self.note_changes(world);
        self.causes.note(world);
        let row = self.next(world);
        self.rows.extend(row);
    }

    /// Records the frames that were lost during the last event.
    fn note_lost(&mut self, world: &World) {
        for observation in world.observations() {
            if let Observation::Lost { from, to, frame } = observation {
                let (from, to) = (*from as u32 + 1, *to as u32 + 1);
                let row = self.frame(world, (from, to), frame, (world.events(), world.now()));
                self.rows.push(Row { kind: Kind::Lost, ..row });
            }
        }
    }

    /// Records the nodes whose data for the key changed during the last event, the nodes that synced this data, and the
    /// nodes that stored or deleted a hint.
    fn note_changes(&mut self, world: &World) {
        let (Some(key), Some(watched)) = (&self.key, &mut self.watched) else { return };
        let changed = watched.changed(world);
        let mut changes: Vec<(usize, String)> =
            changed.iter().map(|host| (*host, watched.data(*host).to_string())).collect();
        let mut synced = Vec::new();
        for (number, host) in world.hosts().iter().enumerate() {
            let Some(node) = &host.node else { continue };
            match (node.keeps_hint(key), self.hints.contains(&number)) {
                (true, false) => changes.push((number, "a hint".into())),
                (false, true) => changes.push((number, "deleted its hint".into())),
                _ => {}
            }
            set(&mut self.hints, number, node.keeps_hint(key));
            if node.is_durable(key) && self.unsynced.contains(&number) {
                synced.push(number);
            }
            set(&mut self.unsynced, number, !node.is_durable(key));
        }
        // If a node was busy when a message arrived, its data changed only in a later event. So the change may belong
        // to the row of that event's cause.
        let event = world.events();
        let by: Vec<u64> = self.causes.chain(event).take(2).collect();
        for (place, (host, what)) in changes.iter().enumerate() {
            let row = self.add(world, *host, what, &by);
            // The first changes concern the data itself, and the others concern hints.
            row.changed.extend((place < changed.len()).then_some(*host as u32 + 1));
        }
        // The end of a sync is a separate event.
        for host in synced {
            self.add(world, host, "synced it", &[event]);
        }
    }

    /// Adds a change to the row of one of the events in `by`, and returns the row. If there is no such row, creates a
    /// row for the last event.
    fn add(&mut self, world: &World, host: usize, what: &str, by: &[u64]) -> &mut Row {
        let to = Some(Lane::Node(host as u32 + 1));
        let is_cause = |row: &Row| by.contains(&row.event) && row.kind != Kind::Lost && row.to == to;
        let recent = self.rows.iter().enumerate().rev().take_while(|(_, row)| Some(&row.event) >= by.last());
        let cause = recent.filter(|(_, row)| is_cause(row)).map(|(place, _)| place).next();
        let place = cause.unwrap_or_else(|| {
            self.rows.push(Row { to, ..Row::new(world.events(), world.now(), Kind::Change, String::new()) });
            self.rows.len() - 1
        });
        let row = &mut self.rows[place];
        row.changes.push(format!("n{} has {what}", host + 1));
        row
    }

    /// Removes the row of a fault's previous attempt to strike. A stop can need a thousand attempts.
    fn replace_attempt(&mut self, fault: usize, event: u64) {
        if let Some(earlier) = self.attempts.insert(fault, event)
            && let Some(place) =
                self.rows.iter().rposition(|row| row.event == earlier && row.kind == Kind::Fault)
        {
            self.rows.remove(place);
        }
    }

    /// Returns the row for the next event, or `None` for events inside a node or a client.
    fn next(&mut self, world: &World) -> Option<Row> {
        let (at, event) = world.next_event()?;
        let number = world.events() + 1;
        let row = |kind, what| Row::new(number, at, kind, what);
        match event {
            Event::Deliver { from, to, frame, .. } => {
                let (sender, recipient) = (*from as usize, *to as usize);
                let is_cut = world.network().would_stop(sender, recipient, at);
                let arrives = world.hosts()[recipient].is_up() && !is_cut;
                let kind = if arrives { Kind::Frame } else { Kind::Lost };
                Some(Row { kind, ..self.frame(world, (from + 1, to + 1), frame, (number, at)) })
            }
            Event::Request { client, .. } => {
                let operation = last_of(world, *client)?;
                let (from, to) = (Some(Lane::Client(*client)), Some(Lane::Node(operation.node)));
                let concerns_key = self.key.as_ref() == Some(&operation.key);
                let carries_data = operation.is_write();
                Some(Row {
                    from,
                    to,
                    concerns_key,
                    carries_data,
                    ..row(Kind::Request, story::request(operation))
                })
            }
            Event::Answer { client, outcome, .. } => {
                let operation = last_of(world, *client)?;
                let (from, to) = (Some(Lane::Node(operation.node)), Some(Lane::Client(*client)));
                let what = outcome.as_deref().map_or("connection refused".into(), words::ended);
                let concerns_key = self.key.as_ref() == Some(&operation.key);
                Some(Row { from, to, concerns_key, ..row(Kind::Response, what) })
            }
            Event::Fault { index } | Event::Strike { index } | Event::Heal { index } => {
                let action = &world.faults()[*index].action;
                let ends = if matches!(event, Event::Heal { .. }) { " ends" } else { "" };
                let to = match action.hosts() {
                    [Some(node), None] => Some(Lane::Node(node as u32 + 1)),
                    _ => None,
                };
                let whom = if to.is_none() { format!(" {}", action.whom()) } else { String::new() };
                let what = format!("{}{whom}{ends}", action.kind());
                let row = Row { to, ..row(Kind::Fault, what) };
                if matches!(event, Event::Strike { .. }) {
                    self.replace_attempt(*index, row.event);
                }
                Some(row)
            }
            Event::Calm => Some(row(Kind::Fault, "clients stop, and all faults end".to_string())),
            _ => None,
        }
    }

    fn frame(
        &mut self,
        world: &World,
        (from, to): (u32, u32),
        frame: &[u8],
        (event, at): (u64, Instant),
    ) -> Row {
        let cluster = world.scenario().nodes[0].cluster;
        let (what, concerns_key, carries_data) = match wire::decode(cluster, frame) {
            Ok((_, message)) => {
                let operation = words::operation(&message);
                let mut concerns = self.key.as_ref().is_some_and(|key| words::names(&message, key));
                match operation {
                    Some((op, true)) => concerns = self.operations.contains(&(to, op)),
                    Some((op, false)) if concerns => drop(self.operations.insert((from, op))),
                    _ => {}
                }
                (words::message(&message), concerns, words::carries_data(&message))
            }
            Err(error) => (error.to_string(), false, false),
        };
        let (from, to) = (Some(Lane::Node(from)), Some(Lane::Node(to)));
        Row { from, to, concerns_key, carries_data, ..Row::new(event, at, Kind::Frame, what) }
    }
}

fn set(numbers: &mut BTreeSet<usize>, number: usize, is_member: bool) {
    if is_member {
        numbers.insert(number);
    } else {
        numbers.remove(&number);
    }
}

/// Returns the most recent operation of a client.
fn last_of(world: &World, client: u32) -> Option<&Operation> {
    world.history().iter().rev().find(|operation| operation.client == client)
}
