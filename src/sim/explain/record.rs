//! [`Recorder`]: records a run's events and marks those that involve a given key.

use core::fmt;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::{Serialize, Serializer};

use super::awaited::Awaited;
use super::beliefs;
use super::causes::Causes;
use super::moves::Moves;
use super::stalls::Stalls;
use super::watched::Watched;
use super::words;
use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::timer::Timer;
use crate::node::wire;
use crate::sim::explain::files;
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::story;
use crate::sim::scenario::edition::Edition;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::fault::{Action, Moment};
use crate::sim::world::host::{Host, host_of};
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
    /// A frame arrived from another node.
    Frame,
    /// A frame between two nodes was lost or arrived at a node that was not running.
    Lost,
    Request,
    Response,
    Fault,
    /// A sync completed.
    Sync,
    /// A job, such as a flush or a compaction, made progress.
    Job,
    /// Another kind of event occurred on a node, such as a timer expiry.
    Change,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The event number. For a frame dropped by the network, this is the event during which the frame was sent.
    pub event: u64,
    #[serde(rename = "at_ns", serialize_with = "nanoseconds")]
    pub at: Instant,
    pub kind: Kind,
    pub from: Option<Lane>,
    pub to: Option<Lane>,
    pub what: String,
    /// The key of a frame or a response that concerns a single key. A reply has the key of its request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The effects of this event on the nodes' data for the key, such as `n2 has 1`.
    pub changes: Vec<String>,
    /// For a request that concerns the key: what its recipient wrongly believes about the other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mistakes: Vec<String>,
    /// The facts that nodes reported as a result of this event.
    pub facts: Vec<&'static str>,
    /// The nodes that the recipient declared down as a result of this event.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub convicted: Vec<Lane>,
    /// Whether the event involves the key.
    pub concerns_key: bool,
    /// Whether the frame was still in flight when the run failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_too_late: bool,
    /// The indices of the faults that start, strike or end during this event.
    #[serde(skip)]
    pub faults: Vec<usize>,
    /// Whether the event is background traffic between nodes: gossip or a hash comparison.
    #[serde(skip)]
    pub is_routine: bool,
    /// Whether the recipient may have stored data as a result of the event.
    #[serde(skip)]
    pub carries_data: bool,
    /// The numbers of the nodes whose data for the key changed during this event.
    #[serde(skip)]
    pub changed: Vec<u32>,
    /// The writes to the key that the frame carries.
    #[serde(skip)]
    pub carried: Vec<Dot>,
    /// The writes that the event added to the key's data, oldest first.
    #[serde(skip)]
    pub gained: Vec<Dot>,
    /// Whether a node lost a field, a member or its last value of the key.
    #[serde(skip)]
    pub removes: bool,
    /// Whether the node is expected to act on the event because another node is waiting or a repair is due.
    #[serde(skip)]
    pub is_chance: bool,
    /// Whether the node neither sent nor wrote anything as a result of the event.
    #[serde(skip)]
    pub is_idle: bool,
    /// Whether a fact exceeded the scenario's limit as a result of the event.
    #[serde(skip)]
    pub is_excess: bool,
    /// Whether a node restarted with another ID or at another address.
    #[serde(skip)]
    pub has_moved: bool,
}

impl Row {
    /// Returns a row that involves the key and has no participants.
    pub fn new(event: u64, at: Instant, kind: Kind, what: String) -> Row {
        let (from, to, changes, facts, faults, is_routine, carries_data, changed) = Default::default();
        Row {
            event,
            at,
            kind,
            from,
            to,
            what,
            key: None,
            changes,
            facts,
            mistakes: Vec::new(),
            convicted: Vec::new(),
            concerns_key: true,
            is_too_late: false,
            faults,
            is_routine,
            carries_data,
            changed,
            carried: Vec::new(),
            gained: Vec::new(),
            removes: false,
            is_chance: false,
            is_idle: true,
            is_excess: false,
            has_moved: false,
        }
    }

    /// Returns the recipient's mistakes in parentheses, or an empty string.
    pub fn aside(&self) -> String {
        if self.mistakes.is_empty() { String::new() } else { format!(" ({})", self.mistakes.join("; ")) }
    }
}

fn nanoseconds<S: Serializer>(at: &Instant, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(at.0)
}

#[derive(Clone, Debug, Default)]
pub struct Recorder {
    key: Option<Bytes>,
    watched: Option<Watched>,
    /// The nodes that hold a hint for the key, and those that have not yet synced their data for it.
    hints: SortedSet<usize>,
    unsynced: SortedSet<usize>,
    /// The operations that involve the key, each with its node. Nodes are numbered as in [`Lane`].
    operations: SortedSet<(u32, OpId)>,
    /// The key of each operation between nodes. Replies do not repeat it.
    keys: SortedMap<(u32, OpId), Bytes>,
    /// For each fault that has had to wait for its trigger, the event in which it last attempted to strike.
    attempts: SortedMap<usize, u64>,
    /// How many times each fact had occurred before the last event.
    facts: Vec<u64>,
    /// The number of frames sent and log entries written before the last event.
    actions: u64,
    /// Each node's generation, number of durable log entries and floor when it last ran.
    lives: SortedMap<usize, (u32, u64, u32)>,
    /// The nodes that each host considered down when it last changed its mind.
    down: SortedMap<usize, SortedSet<NodeId>>,
    moves: Moves,
    awaited: Awaited,
    pub(super) stalls: Stalls,
    pub causes: Causes,
    pub rows: Vec<Row>,
}

impl Recorder {
    pub fn new(key: Option<Bytes>) -> Recorder {
        Recorder { watched: key.clone().map(Watched::new), key, ..Recorder::default() }
    }

    /// Records the next event. Must be called before each event and once more after the last one.
    pub fn note(&mut self, world: &World) {
        self.awaited.note_requests(world.observations());
        self.note_lost(world);
        self.note_processes(world);
        self.note_changes(world);
        self.note_facts(world);
        self.note_convictions(world);
        self.note_actions(world);
        self.stalls.note(world);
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

    /// Records the nodes that stopped or restarted during the last event. A crash often strikes later than scheduled,
    /// so the event is also attributed to the faults that keep the node down.
    fn note_processes(&mut self, world: &World) {
        for observation in world.observations() {
            let (host, what, moved) = match *observation {
                Observation::Unexplained { host, ref what, .. } => {
                    self.row_for(world, host, self.input_of(world.events())).changes.push(what.clone());
                    continue;
                }
                Observation::Stopped { host } => (host, "stopped".into(), String::new()),
                Observation::Started { host } if world.hosts()[host].boot > 1 => {
                    (host, self.restart(world, host), self.moves.describe(world, host))
                }
                _ => continue,
            };
            self.unsynced.remove(&host);
            let downs = |index: &usize| {
                let action = &world.faults()[*index].action;
                matches!(*action, Action::Crash { node, .. } | Action::Stop { node } if node == host)
            };
            let row = self.add(world, host, &(what + &moved), self.input_of(world.events()));
            row.has_moved |= !moved.is_empty();
            row.faults.extend(in_force(world).filter(downs));
        }
        self.moves.note(world);
        let nodes =
            world.hosts().iter().enumerate().filter_map(|(number, host)| Some((number, host.node.as_ref()?)));
        self.lives.extend(nodes.map(|(number, node)| {
            (number, (node.sender().generation.count, node.durable().0, node.floor()))
        }));
    }

    /// Describes a restart, including anything that the node has forgotten.
    fn restart(&self, world: &World, host: usize) -> String {
        let mut text = String::from("started");
        let Some((node, &(before, durable, floor))) =
            world.hosts()[host].node.as_ref().zip(self.lives.get(&host))
        else {
            return text;
        };
        let (generation, recovered) = (node.sender().generation.count, node.appended().0);
        if generation == 1 && node.placement().is_none() {
            return text + " with an empty disk";
        }
        if recovered < durable {
            text += &format!(
                " with only {recovered} of the {durable} log entries that it had considered durable"
            );
        }
        if generation <= before {
            text +=
                &format!(" (as generation {generation}, although it had already been generation {before})");
        }
        if node.floor() < floor {
            text += &format!(", and its floor has fallen from {floor} to {}", node.floor());
        }
        text
    }

    /// Records which nodes changed their data for the key, synced that data, or stored or deleted a hint during the
    /// last event.
    fn note_changes(&mut self, world: &World) {
        let (Some(key), Some(watched)) = (&self.key, &mut self.watched) else { return };
        let changed = watched.changed(world);
        let mut changes: Vec<(usize, String)> =
            changed.iter().map(|host| (*host, watched.data(*host).to_string())).collect();
        let effects: Vec<_> =
            changed.iter().map(|&host| (watched.gained(host), watched.has_shrunk(host))).collect();
        let mut synced = Vec::new();
        let has_started = |number| {
            world
                .observations()
                .iter()
                .any(|seen| matches!(*seen, Observation::Started { host } if host == number))
        };
        for (number, host) in world.hosts().iter().enumerate() {
            let Some(node) = &host.node else { continue };
            match (node.keeps_hint(key), self.hints.contains(&number)) {
                (true, false) => changes.push((number, "a hint".into())),
                (false, true) if has_started(number) => changes.push((number, "lost its hint".into())),
                (false, true) => changes.push((number, "deleted its hint".into())),
                _ => {}
            }
            set(&mut self.hints, number, node.keeps_hint(key));
            if node.is_durable(key) && self.unsynced.contains(&number) {
                synced.push(number);
            }
            set(&mut self.unsynced, number, !node.is_durable(key));
        }
        let (event, by) = (world.events(), self.input_of(world.events()));
        for (place, (host, what)) in changes.iter().enumerate() {
            let row = self.add(world, *host, what, by);
            // The list starts with the data changes; the remaining entries are hint changes.
            if let Some((gained, has_shrunk)) = effects.get(place) {
                row.changed.push(*host as u32 + 1);
                row.gained.extend(gained);
                row.removes |= has_shrunk;
            }
        }
        // The completion of a sync is a separate event.
        for host in synced {
            self.add(world, host, "synced it", event);
        }
    }

    fn note_facts(&mut self, world: &World) {
        self.facts.resize(Fact::ALL.len(), 0);
        let place = self.place_of(self.input_of(world.events()));
        for ((fact, count), before) in world.facts().zip(&mut self.facts) {
            if let Some(place) = place.filter(|_| count > *before) {
                let row = &mut self.rows[place];
                row.facts.push(fact.name());
                if world.scenario().expect.limit(fact).is_some_and(|most| (*before..count).contains(&most)) {
                    row.changes.push(format!("{} exceeds its limit", fact.name()));
                    (row.is_excess, row.concerns_key) = (true, true);
                }
            }
            *before = count;
        }
    }

    fn note_convictions(&mut self, world: &World) {
        for observation in world.observations() {
            let (Observation::Believes { host } | Observation::Started { host }) = *observation else {
                continue;
            };
            let down: SortedSet<NodeId> = world.hosts()[host].node.iter().flat_map(Inspect::down).collect();
            let before = self.down.insert(host, down.clone()).unwrap_or_default();
            if let Some(place) = self.place_of(self.input_of(world.events())) {
                let convicted = down.difference(&before).filter_map(|node| host_of(*node));
                self.rows[place].convicted.extend(convicted.map(|host| Lane::Node(host as u32 + 1)));
            }
        }
    }

    fn note_actions(&mut self, world: &World) {
        let written = world.hosts().iter().filter_map(|host| Some(host.node.as_ref()?.appended().0));
        let actions = world.network().counts().offered + written.sum::<u64>();
        if let Some(place) = self.place_of(self.input_of(world.events())) {
            self.rows[place].is_idle &= actions == self.actions;
        }
        self.actions = actions;
    }

    /// Returns the event that delivered the input of a step. If the node was busy, that event precedes the step.
    fn input_of(&self, step: u64) -> u64 {
        self.causes.of(step).filter(|cause| self.causes.step_of(*cause) == step).unwrap_or(step)
    }

    /// Returns the index of an event's row.
    fn place_of(&self, event: u64) -> Option<usize> {
        let first = self.rows.partition_point(|row| row.event < event);
        self.rows.get(first).filter(|row| row.event == event && row.kind != Kind::Lost).map(|_| first)
    }

    /// Adds a change to the row for event `by` and returns the row.
    fn add(&mut self, world: &World, host: usize, what: &str, by: u64) -> &mut Row {
        let row = self.row_for(world, host, by);
        row.changes.push(format!("n{} has {what}", host + 1));
        row
    }

    /// Returns the row for event `by` and marks the row for display in the diagram. If that event has no row or belongs
    /// to a different host, creates a row for the last event.
    fn row_for(&mut self, world: &World, host: usize, by: u64) -> &mut Row {
        let to = Some(Lane::Node(host as u32 + 1));
        let is_here = |place: &usize| self.rows[*place].to.is_none_or(|lane| Some(lane) == to);
        let place = self.place_of(by).filter(is_here).unwrap_or_else(|| {
            self.rows.push(Row { to, ..Row::new(world.events(), world.now(), Kind::Change, String::new()) });
            self.rows.len() - 1
        });
        let row = &mut self.rows[place];
        row.concerns_key = true;
        row
    }

    /// Removes the row for a fault's previous attempt to strike. A fault may need a thousand attempts to stop a node.
    fn replace_attempt(&mut self, fault: usize, event: u64) {
        if let Some(earlier) = self.attempts.insert(fault, event)
            && let Some(place) =
                self.rows.iter().rposition(|row| row.event == earlier && row.kind == Kind::Fault)
        {
            self.rows.remove(place);
        }
    }

    /// Returns the row for the next event, or `None` for internal host and client bookkeeping.
    fn next(&mut self, world: &World) -> Option<Row> {
        let (at, event) = world.next_event()?;
        let number = world.events() + 1;
        let row = |kind, what| Row::new(number, at, kind, what);
        match event {
            Event::Deliver { from, to, frame, .. } => {
                let (sender, recipient) = (*from as usize, *to as usize);
                let is_cut = world.network().would_stop(sender, recipient, at);
                let arrives = world.hosts()[recipient].is_up() && !is_cut;
                let mut mistakes = Vec::new();
                if arrives && let Ok((_, message)) = wire::decode(world.scenario().nodes[0].cluster, frame) {
                    self.awaited.note_arrival(sender, recipient, &message);
                    mistakes =
                        self.mistakes(world, recipient, message.forwarding().map(|it| &it.request.key));
                }
                let kind = if arrives { Kind::Frame } else { Kind::Lost };
                Some(Row { kind, mistakes, ..self.frame(world, (from + 1, to + 1), frame, (number, at)) })
            }
            Event::Closed { .. } | Event::Garbled { .. } => closing(world, event, (number, at)),
            Event::Request { client, .. } => {
                let operation = last_of(world, *client)?;
                Some(Row {
                    from: Some(Lane::Client(*client)),
                    to: Some(Lane::Node(operation.node)),
                    concerns_key: self.key.as_ref() == Some(&operation.key),
                    carries_data: operation.is_write(),
                    mistakes: self.mistakes(world, operation.node as usize - 1, Some(&operation.key)),
                    ..row(Kind::Request, story::request(operation) + &story::retry(world, operation))
                })
            }
            Event::Answer { client, outcome, .. } => {
                let operation = last_of(world, *client)?;
                let (from, to) = (Some(Lane::Node(operation.node)), Some(Lane::Client(*client)));
                let what = outcome.as_deref().map_or("connection refused".into(), words::ended);
                let concerns_key = self.key.as_ref() == Some(&operation.key);
                let key = Some(operation.key.escape_ascii().to_string());
                Some(Row { from, to, key, concerns_key, ..row(Kind::Response, what) })
            }
            Event::Strike { index } if !can_strike(world, *index) => None,
            Event::Fault { index } | Event::Strike { index } | Event::Heal { index } => {
                let action = &world.faults()[*index].action;
                let ends = if matches!(event, Event::Heal { .. }) { " ends" } else { "" };
                let to = match action.hosts() {
                    [Some(node), None] => Some(Lane::Node(node as u32 + 1)),
                    _ => None,
                };
                let what = format!("{}{}{ends}", story::name(action), details(action));
                let waits = matches!(action, Action::Crash { on, .. } if *on != Moment::Now);
                let is_pending = waits && matches!(event, Event::Fault { .. });
                let what = if is_pending { what + " becomes imminent" } else { what };
                let row = Row { to, faults: [*index].into(), ..row(Kind::Fault, what) };
                if matches!(event, Event::Strike { .. }) {
                    self.replace_attempt(*index, row.event);
                }
                Some(row)
            }
            Event::Calm => {
                let faults = in_force(world).filter(|index| world.faults()[*index].action.ends()).collect();
                Some(Row { faults, ..row(Kind::Fault, story::calm(world.scenario(), at)) })
            }
            _ => inside(world, event, (number, at), &self.awaited),
        }
    }

    /// Returns the mistaken beliefs with which `host` starts a request, if the request is for the key.
    fn mistakes(&self, world: &World, host: usize, requested: Option<&Bytes>) -> Vec<String> {
        let key = requested.filter(|_| requested == self.key.as_ref());
        key.map_or_default(|key| beliefs::mistakes(world, host, key))
    }

    fn frame(
        &mut self,
        world: &World,
        (from, to): (u32, u32),
        frame: &[u8],
        (event, at): (u64, Instant),
    ) -> Row {
        let cluster = world.scenario().nodes[0].cluster;
        let decoded = wire::decode(cluster, frame);
        let is_routine = decoded.as_ref().is_ok_and(|(_, message)| words::is_routine(message));
        let is_chance = decoded.as_ref().is_ok_and(|(_, message)| words::calls_for_action(message));
        let (what, concerns_key, carries_data) = match &decoded {
            Ok((_, message)) => {
                let operation = words::operation(message);
                let mut concerns = self.key.as_ref().is_some_and(|key| words::names(message, key));
                match operation {
                    Some((op, true)) => concerns = self.operations.contains(&(to, op)),
                    Some((op, false)) if concerns => drop(self.operations.insert((from, op))),
                    _ => {}
                }
                (words::message(message), concerns, words::carries_data(message))
            }
            Err(error) => (error.to_string(), false, false),
        };
        let key = decoded.as_ref().ok().and_then(|(_, message)| self.key_of(message, (from, to)));
        let (from, to) = (Some(Lane::Node(from)), Some(Lane::Node(to)));
        let row = Row::new(event, at, Kind::Frame, what);
        let about_key = decoded.as_ref().ok().zip(self.key.as_ref()).filter(|_| concerns_key);
        let carried = about_key.and_then(|((_, message), key)| words::payload(message, key));
        let carried = carried.map_or_default(words::dots);
        Row { from, to, key, concerns_key, carries_data, carried, is_routine, is_chance, ..row }
    }

    /// Returns the key of a single-key message or of the request that a message answers.
    fn key_of(&mut self, message: &Message, (from, to): (u32, u32)) -> Option<String> {
        let key = match words::operation(message) {
            Some((op, is_response)) if !matches!(message, Message::List { .. } | Message::Listed { .. }) => {
                let id = (if is_response { to } else { from }, op);
                self.keys.extend(words::key(message).map(|key| (id, key.clone())));
                self.keys.get(&id)
            }
            _ => words::key(message),
        };
        key.map(|key| key.escape_ascii().to_string())
    }
}

/// Returns the row for an event that closes a connection, unless the node will not notice it.
fn closing(world: &World, event: &Event, (number, at): (u64, Instant)) -> Option<Row> {
    let (from, to, what) = match *event {
        Event::Closed { from, to } if !world.hosts()[from as usize].is_up() => {
            (from, to, "the connection closes")
        }
        Event::Garbled { from, to, .. } if world.scenario().edition >= Edition::Second => {
            (from, to, "a corrupt frame closes the connection")
        }
        _ => return None,
    };
    let arrives =
        world.hosts()[to as usize].is_up() && !world.network().would_stop(from as usize, to as usize, at);
    let (from, to) = (Some(Lane::Node(from + 1)), Some(Lane::Node(to + 1)));
    arrives.then(|| Row { from, to, concerns_key: false, ..Row::new(number, at, Kind::Frame, what.into()) })
}

/// Returns the row for an event within one host.
fn inside(world: &World, event: &Event, (number, at): (u64, Instant), awaited: &Awaited) -> Option<Row> {
    let row = |node: u32, kind, what: &str| Row {
        to: Some(Lane::Node(node + 1)),
        concerns_key: false,
        ..Row::new(number, at, kind, what.into())
    };
    match event {
        Event::Synced { node, sync, .. } => {
            Some(row(*node, Kind::Sync, &files::sync(&world.hosts()[*node as usize], *sync)))
        }
        Event::Slice { node, .. } => Some(row(*node, Kind::Job, "a background job runs")),
        Event::Wake { node, .. } => {
            let (timer, is_chance) = wake(&world.hosts()[*node as usize], at);
            let overdue = match timer {
                Some(Timer::Late(op) | Timer::Whole(op)) => awaited.overdue(*node as usize, op),
                _ => None,
            };
            let what = overdue.as_deref().unwrap_or(timer.map_or("a timer expires", words::timer));
            Some(Row { is_chance, ..row(*node, Kind::Change, what) })
        }
        Event::Reboot { node } => {
            let logs = files::logs(&world.hosts()[*node as usize]);
            Some(row(*node, Kind::Fault, &format!("the power fails ({logs})")))
        }
        Event::Maintain { node, work } => Some(row(*node, Kind::Fault, &format!("the node {}", work.told()))),
        Event::Start { node } | Event::Supervise { node, .. } => {
            Some(row(*node, Kind::Change, "the node starts"))
        }
        _ => None,
    }
}

/// Returns the timer that wakes a node at `at`, if it is known, and whether it gives the node a chance to repair.
fn wake(host: &Host, at: Instant) -> (Option<Timer>, bool) {
    let is_due = host.wake_at == Some(at) && host.next_wake().is_some_and(|next| next <= at);
    let Some(node) = host.node.as_ref().filter(|_| is_due && host.busy_until <= at && host.inbox.is_empty())
    else {
        return (None, false);
    };
    let timer = node.next_timer();
    let is_chance = match timer {
        Some(timer) if Timer::WITH_GOSSIP.contains(&timer) => true,
        Some(Timer::Exchange | Timer::Transfer) => true,
        Some(Timer::Handoff) => node.hints() > 0,
        _ => false,
    };
    (timer, is_chance)
}

/// Describes the nodes and settings of a fault, unless they are clear from the node's lane.
fn details(action: &Action) -> String {
    let is_plain = !matches!(action, Action::Configure { .. } | Action::Commit { .. });
    match action.hosts() {
        [Some(_), None] if is_plain => story::extent(action),
        _ => format!(" {}", action.whom()),
    }
}

/// Returns whether a fault can still strike. A crash can strike only while it is pending.
fn can_strike(world: &World, fault: usize) -> bool {
    match world.faults()[fault].action {
        Action::Crash { node, .. } => world.hosts()[node].doomed.is_some_and(|doom| doom.fault == fault),
        _ => true,
    }
}

/// Returns the faults that have started but not yet ended.
fn in_force(world: &World) -> impl Iterator<Item = usize> {
    let effects = world.effects().iter().enumerate();
    effects.filter(|(_, effect)| effect.began.is_some() && effect.ended.is_none()).map(|(index, _)| index)
}

fn set(numbers: &mut SortedSet<usize>, number: usize, is_member: bool) {
    if is_member {
        numbers.insert(number);
    } else {
        numbers.remove(&number);
    }
}

/// Returns a client's most recent operation.
fn last_of(world: &World, client: u32) -> Option<&Operation> {
    world.history().iter().rev().find(|operation| operation.client == client)
}
