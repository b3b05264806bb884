//! The debugger's answers as JSON, for scripts. Nodes are numbered from 1, as in a history.

use std::vec::Vec;

use serde_json::{Value, json};

use super::session::Session;
use super::show;
use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::causal::types::view::{Leaf, View};
use crate::member::belief::Belief;
use crate::node::outlook::Outlook;
use crate::node::request::Rejection;
use crate::node::wire;
use crate::repair::hint::TargetHints;
use crate::ring::layout::Layout;
use crate::sim::drive::run::Ended;
use crate::sim::explain::watched;
use crate::sim::explain::words;
use crate::sim::judge::ghost::{newest_placement, newest_replicas};
use crate::sim::judge::history::{self, text};
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::failure::Summary;
use crate::sim::report::json::hash;
use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::host::Host;

/// The last event in words, and the next event.
pub fn place(session: &Session) -> Value {
    let world = session.world();
    let next = world.pending().next().filter(|_| !session.is_over());
    json!({ "last": session.last(), "next": next.map(|(at, next)| event(world, at, next)) })
}

pub fn cluster(world: &World) -> Value {
    let layouts = newest_placement(world).into_iter().flat_map(|placement| placement.history().layouts());
    json!({
        "event": world.events(),
        "at_ns": world.now().0,
        "state_hash": hash(world.state_hash()),
        "nodes": world.hosts().iter().map(node).collect::<Value>(),
        "layouts": layouts.map(layout).collect::<Value>(),
        "faults": show::faults(world).collect::<Value>(),
        "waiting": world.open_indices().map(|index| operation(world, index)).collect::<Value>(),
        "facts": world.facts().map(|(fact, count)| (fact.name(), count)).collect::<Value>(),
    })
}

fn layout(of: &Layout) -> Value {
    json!({ "version": of.version, "members": of.nodes().map(|node| node.0).collect::<Value>(), "n": of.n })
}

pub fn node(host: &Host) -> Value {
    json!({
        "node": host.id().0,
        "running": host.is_up(),
        "boot": host.boot,
        "queued": host.inbox.len(),
        "outlook": host.node.as_ref().map(|node| outlook(&node.outlook())),
    })
}

fn outlook(of: &Outlook) -> Value {
    let belief = |Belief { node, suspected, down, accusers }: &Belief| {
        let accusers = numbers(accusers);
        json!({ "node": node.0, "suspected": suspected, "down": down, "accusers": accusers })
    };
    let hints =
        |it: &TargetHints| json!({ "target": it.target.0, "count": it.hints, "in_flight": it.in_flight });
    let open = of.open;
    json!({
        "layout": of.layout,
        "layout_heard": of.layout_heard,
        "members": of.members.iter().map(belief).collect::<Value>(),
        "hints": of.hints.iter().map(hints).collect::<Value>(),
        "open": { "writes": open.writes, "reads": open.reads, "forwards": open.forwards, "handoffs": open.handoffs },
        "rebuilds_from": of.rebuilt_from.as_deref().map(numbers),
        "repairs_from": of.repaired_from.as_deref().map(numbers),
        "log": { "appended": of.appended.0, "durable": of.durable.0, "waiting": of.waiting },
    })
}

fn numbers(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|node| node.0).collect()
}

/// Each node's copy of a key, and all operations on the key so far. A write lists the nodes whose copy covers it.
pub fn key(world: &World, key: &Bytes) -> Value {
    let reads: Vec<_> = world.hosts().iter().map(|host| (host, watched::copy(host, key))).collect();
    let on = |(host, read): &(&Host, Option<Result<Siblings, Rejection>>)| {
        let now = host.clock.read(world.now());
        let now = host.node.as_ref().map_or(now.wall, |node| node.wall(now));
        let exists = read.iter().flatten().next().map(|held| held.exists(now));
        json!({ "node": host.id().0, "copy": copy(read.clone()), "exists": exists, "hints": hints(host, key) })
    };
    let copies = reads.iter().filter_map(|(host, read)| Some((host.id().0, read.as_ref()?.as_ref().ok()?)));
    let concerned = world.history().iter().enumerate().filter(|(_, one)| one.key == *key);
    let operations = concerned.map(|(index, one)| {
        let mut object = operation(world, index);
        if let Some(dot) = one.dot() {
            let covering = copies.clone().filter(|(_, held)| held.clock().covers(dot));
            object["covered_by"] = covering.map(|(node, _)| node).collect();
        }
        object
    });
    json!({
        "key": text(key),
        "replicas": numbers(newest_replicas(world, key)),
        "nodes": reads.iter().map(on).collect::<Value>(),
        "operations": operations.collect::<Value>(),
    })
}

fn hints(host: &Host, key: &[u8]) -> Vec<Value> {
    let Some(node) = host.node.as_ref().filter(|node| node.keeps_hint(key)) else { return Vec::new() };
    let mut reader = node.reader(&host.disk);
    let hints = node.outlook().hints.into_iter().map(|kept| (kept.target, reader.hint(kept.target, key)));
    let hints = hints.filter(|(_, hint)| !hint.as_ref().is_ok_and(Siblings::is_empty));
    hints.map(|(target, hint)| json!({ "target": target.0, "copy": copy(Some(hint)) })).collect()
}

fn copy(read: Option<Result<Siblings, Rejection>>) -> Value {
    match read {
        Some(Ok(held)) => siblings(&held),
        Some(Err(_)) => json!({ "damaged": true }),
        None => Value::Null,
    }
}

/// A dot in the format of a history.
fn dot(Dot { actor, counter }: &Dot) -> Value {
    json!({ "node": actor.node.0, "epoch": actor.epoch, "counter": counter })
}

fn siblings(held: &Siblings) -> Value {
    let versions = held.versions().iter().map(|version| {
        let (value, until) =
            (version.value.as_deref().map(text), held.version_until(version).map(|until| until.0));
        json!({ "dot": dot(&version.dot), "value": value, "stamp_ns": version.stamp.0, "until_ns": until })
    });
    let typed = held.holds_parts().and_then(|holds| held.view(holds)).map(|view| match view {
        View::Leaf(only) => leaf(&only),
        View::Map(fields) => {
            json!({ "map": fields.iter().map(|(name, field)| json!([text(name), leaf(field)])).collect::<Value>() })
        }
    });
    let (clock, dots) = (held.clock(), |dots: &[Dot]| dots.iter().map(dot).collect::<Value>());
    json!({
        "clock": { "floor": clock.floor(), "entries": dots(clock.entries()), "cloud": dots(clock.cloud()) },
        "versions": versions.collect::<Value>(),
        "typed": typed,
        "until_ns": held.until().map(|until| until.0),
        "ballot": held.ballot().map(|it| json!({ "layout": it.newest, "round": it.round, "node": it.node.0 })),
    })
}

fn leaf(leaf: &Leaf) -> Value {
    match leaf {
        Leaf::Counter(count) => json!({ "counter": count }),
        Leaf::Set(members) => json!({ "set": members.iter().map(|member| text(member)).collect::<Value>() }),
        Leaf::Register(value) => json!({ "register": text(value) }),
    }
}

/// The operation at `index` as a line of a history, with its `number`.
pub fn operation(world: &World, index: usize) -> Value {
    let line = history::to_line(&world.history()[index]);
    let mut object: Value = serde_json::from_str(&line).expect("a history line is JSON");
    object["number"] = (index + 1).into();
    if world.open_indices().any(|open| open == index) {
        object["outcome"] = "open".into();
    }
    object
}

pub fn frames(world: &World, node: Option<usize>) -> Value {
    show::in_flight(world, node).map(|(at, frame)| event(world, at, frame)).collect()
}

pub fn pending(world: &World, count: usize) -> Value {
    world.pending().take(count).map(|(at, next)| event(world, at, next)).collect()
}

fn event(world: &World, at: Instant, event: &Event) -> Value {
    let mut object = json!({ "at_ns": at.0, "kind": event.label().0, "what": words::event(world, event) });
    if let Event::Deliver { from, to, frame, .. } | Event::Garbled { from, to, frame, .. } = event {
        let message = wire::decode(world.scenario().nodes[0].cluster, frame).ok();
        object["key"] = message.and_then(|(_, message)| words::key(&message).map(|key| text(key))).into();
        object["obstacle"] = show::obstacle(world, at, event).into();
        (object["from"], object["to"]) = ((from + 1).into(), (to + 1).into());
    }
    object
}

/// Both clusters, and each copy that differs on a node that runs in both.
pub fn differences(old: &World, new: &World) -> Value {
    let keys: SortedSet<&Bytes> = old.history().iter().chain(new.history()).map(|one| &one.key).collect();
    let mut copies = Vec::new();
    for key in keys {
        for (was, is) in old.hosts().iter().zip(new.hosts()).filter(|(was, is)| was.is_up() && is.is_up()) {
            let (old, new) = (copy(watched::copy(was, key)), copy(watched::copy(is, key)));
            if old != new {
                copies.push(json!({ "key": text(key), "node": is.id().0, "old": old, "new": new }));
            }
        }
    }
    json!({ "old": cluster(old), "new": cluster(new), "copies": copies })
}

pub fn verdict(ended: &Ended) -> Value {
    json!({ "verdict": ended.verdict.name(), "reasons": ended.reasons, "summary": Summary::of(ended) })
}
