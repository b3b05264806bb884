//! Describes the state of a run at one moment: the cluster, a node, or a key across all nodes.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::Instant;
use crate::sim::explain::{watched, words};
use crate::sim::judge::ghost::{newest_placement, newest_replicas};
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::{json, story};
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::host::Host;

/// Describes the cluster: which nodes are running, which layouts are in force, which faults are active, and what
/// clients are waiting for.
pub fn cluster(world: &World) -> String {
    let mut text = format!("{}, events so far: {}\n", story::exact(world.now()), world.events());
    text.push_str(&format!("  state hash {}\n", json::hash(world.state_hash())));
    for (number, host) in world.hosts().iter().enumerate() {
        text.push_str(&format!("  n{:<3} {}\n", number + 1, state(host)));
    }
    for layout in newest_placement(world).into_iter().flat_map(|placement| placement.history().layouts()) {
        let members: Vec<String> = layout.nodes().map(|node| node.to_string()).collect();
        text.push_str(&format!("  layout {}: {}, N={}\n", layout.version, members.join(" "), layout.n));
    }
    text.extend(faults(world).map(|fault| format!("  active fault: {fault}\n")));
    for operation in world.open_operations() {
        text.push_str(&format!("  waiting: {operation}\n"));
    }
    text
}

/// Briefly describes a node's state.
pub fn state(host: &Host) -> String {
    let Some(node) = &host.node else { return "not running".into() };
    let down: Vec<String> = node.down().map(|id| id.to_string()).collect();
    let down = if down.is_empty() { String::new() } else { format!(", considers {} down", down.join(" ")) };
    format!("running, hints: {}{down}", node.hints())
}

/// Describes the active faults.
pub fn faults(world: &World) -> impl Iterator<Item = String> {
    let faults = world.faults().iter().zip(world.effects());
    faults
        .filter(|(fault, effect)| effect.began.is_some() && effect.ended.is_none() && fault.action.ends())
        .map(|(fault, _)| format!("{} {}", fault.action.kind(), fault.action.whom()))
}

/// Returns the frames in flight and their arrival times. If `node` is given, returns only frames to or from it.
pub fn in_flight(world: &World, node: Option<usize>) -> impl Iterator<Item = (Instant, &Event)> {
    let is_wanted = move |(from, to)| node.is_none_or(|node| node == from || node == to);
    world.pending().filter(move |(_, event)| ends(event).is_some_and(is_wanted))
}

/// Returns the sender and the recipient of a frame or of a connection's end, or `None` for any other event.
fn ends(event: &Event) -> Option<(usize, usize)> {
    let (Event::Deliver { from, to, .. } | Event::Garbled { from, to, .. } | Event::Closed { from, to }) =
        *event
    else {
        return None;
    };
    Some((from as usize, to as usize))
}

/// Returns the reason why a frame that is due at `at` will not arrive unless something changes.
pub fn obstacle(world: &World, at: Instant, event: &Event) -> Option<&'static str> {
    let (from, to) = ends(event)?;
    match (world.network().would_stop(from, to, at), world.hosts()[to].is_up()) {
        (true, _) => Some("the link is cut"),
        (false, false) => Some("the recipient is not running"),
        (false, true) => None,
    }
}

/// Describes an event that is due at `at`, and its [`obstacle`], if any.
pub fn event(world: &World, at: Instant, event: &Event) -> String {
    let obstacle = obstacle(world, at, event).map_or_default(|why| format!(" ({why})"));
    words::event(world, event) + &obstacle
}

/// Lists the frames [in flight](in_flight).
pub fn frames(world: &World, node: Option<usize>) -> String {
    let line = |(at, frame)| format!("  {:>12}  {}\n", story::exact(at), event(world, at, frame));
    let text: String = in_flight(world, node).map(line).collect();
    if text.is_empty() { "no frames are in flight\n".into() } else { text }
}

/// Describes a node: its view of the cluster and what it is waiting for. Nodes are numbered from 0.
pub fn node(world: &World, number: usize) -> String {
    let host = &world.hosts()[number];
    let state = match &host.node {
        None => "not running".into(),
        Some(node) => node.outlook().to_string(),
    };
    let busy = if host.busy_until > world.now() { ", busy" } else { "" };
    format!("n{}, boot {}, queued inputs: {}{busy}\n{state}\n", number + 1, host.boot, host.inbox.len())
}

/// Describes each node's data for a key.
pub fn key(world: &World, key: &Bytes) -> String {
    let replicas = newest_replicas(world, key);
    let mut text = format!("{}\n", key.escape_ascii());
    for host in world.hosts() {
        let id = host.id().0;
        let place = replicas.iter().position(|replica| replica.0 == id);
        let role = place.map_or("non-replica".into(), |place| format!("replica {}", place + 1));
        let hint = match &host.node {
            Some(node) if node.keeps_hint(key) => ", holds a hint for another node",
            _ => "",
        };
        text.push_str(&format!("  n{id:<3} {role:<11} has {}{hint}\n", watched::read(host, key)));
        text.extend(versioning(world, host, key).map(|details| format!("{:19}{details}\n", "")));
    }
    let last =
        world.history().iter().enumerate().rev().filter(|(_, operation)| operation.key == *key).take(5);
    let mut last: Vec<_> = last.collect();
    last.reverse();
    for (index, operation) in last {
        text.push_str(&format!(
            "  {:>12}  {}\n",
            story::exact(operation.start),
            story::numbered(world, index)
                + if world.open_indices().any(|open| open == index) { " yet" } else { "" }
        ));
    }
    text
}

/// Describes what decides the fate of a node's copy: its clock, the node's floor, its ballot and its expiry.
fn versioning(world: &World, host: &Host, key: &Bytes) -> Option<String> {
    let (node, held) = (host.node.as_ref()?, watched::copy(host, key)?.ok()?);
    let mut text = format!("clock {}, floor {}", held.clock(), node.floor());
    text.extend(held.ballot().map(|ballot| format!(", round {} by {}", ballot.round, ballot.node)));
    let now = node.wall(host.clock.read(world.now()));
    text.extend(held.has_expired_data(now).then_some(", expired on this node"));
    (!held.is_empty() || node.replicas(key).contains(&host.id())).then_some(text)
}

/// Lists the next scheduled events.
pub fn pending(world: &World, count: usize) -> String {
    let events = world.pending().take(count);
    events
        .map(|(at, event)| format!("  {:>12}  {}\n", story::exact(at), words::event(world, event)))
        .collect()
}
