//! The debugger's answers as JSON, for scripts. Nodes are numbered from 1, as in a history.

use std::collections::BTreeSet;
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::{Map, Value, json};

use super::session::Session;
use super::show;
use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::causal::types::view::{Leaf, View};
use crate::member::view::Belief;
use crate::node::outlook::Outlook;
use crate::repair::hint::TargetHints;
use crate::sim::drive::run::Ended;
use crate::sim::explain::words;
use crate::sim::judge::history::{self, text};
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::failure::Summary;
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
    json!({
        "event": world.events(),
        "at_ns": world.now().0,
        "nodes": world.hosts().iter().map(node).collect::<Value>(),
        "faults": show::faults(world).collect::<Value>(),
        "waiting": operations(world, world.open_indices()),
        "facts": world.facts().map(|(fact, count)| (fact.name(), count)).collect::<Value>(),
    })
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
    let belief = |it: &Belief| json!({ "node": it.node.0, "suspected": it.suspected, "down": it.down, "accusers": numbers(&it.accusers) });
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

/// Each node's copy of a key, and all operations on the key so far.
pub fn key(world: &World, key: &Bytes) -> Value {
    let on = |host: &Host| {
        let keeps_hint = host.node.as_ref().map(|node| node.keeps_hint(key));
        json!({ "node": host.id().0, "copy": copy(host, key), "keeps_hint": keeps_hint })
    };
    let concerned = (0..world.history().len()).filter(|&index| world.history()[index].key == *key);
    json!({
        "key": text(key),
        "replicas": numbers(&show::replicas(world, key)),
        "nodes": world.hosts().iter().map(on).collect::<Value>(),
        "operations": operations(world, concerned),
    })
}

/// A node's copy of a key, or null if the node is not running.
fn copy(host: &Host, key: &[u8]) -> Value {
    match host.node.as_ref().map(|node| node.reader(&host.disk).read(key)) {
        Some(Ok(held)) => siblings(&held),
        Some(Err(_)) => json!({ "damaged": true }),
        None => Value::Null,
    }
}

fn siblings(held: &Siblings) -> Value {
    let versions = held.versions().iter().map(|version| {
        let (value, until) = (version.value.as_deref().map(text), version.until.map(|until| until.0));
        json!({ "dot": version.dot.to_string(), "value": value, "stamp": version.stamp.0, "until": until })
    });
    let typed = held.holds_parts().and_then(|holds| held.view(holds)).map(|view| match view {
        View::Leaf(only) => leaf(&only),
        View::Map(fields) => {
            json!({ "map": fields.iter().map(|(name, field)| json!([text(name), leaf(field)])).collect::<Value>() })
        }
    });
    json!({ "clock": held.clock().to_string(), "versions": versions.collect::<Value>(), "typed": typed })
}

fn leaf(leaf: &Leaf) -> Value {
    match leaf {
        Leaf::Counter(count) => json!({ "counter": count }),
        Leaf::Set(members) => json!({ "set": members.iter().map(|member| text(member)).collect::<Value>() }),
        Leaf::Register(value) => json!({ "register": text(value) }),
    }
}

/// The operations at `indices` as lines of a history, each with its `number`.
pub fn operations(world: &World, indices: impl IntoIterator<Item = usize>) -> Value {
    let numbered = |index: usize| {
        let line = history::to_line(&world.history()[index]);
        let mut object: Map<String, Value> =
            serde_json::from_str(&line).expect("a history line is an object");
        object.insert("number".into(), (index + 1).into());
        object
    };
    indices.into_iter().map(numbered).collect()
}

pub fn frames(world: &World, node: Option<usize>) -> Value {
    let frames = show::in_flight(world, node).map(|frame| {
        let mut object = event(world, frame.at, frame.event);
        object["obstacle"] = frame.obstacle.into();
        object
    });
    frames.collect()
}

pub fn pending(world: &World, count: usize) -> Value {
    world.pending().take(count).map(|(at, next)| event(world, at, next)).collect()
}

fn event(world: &World, at: Instant, event: &Event) -> Value {
    let mut object = json!({ "at_ns": at.0, "kind": event.label().0, "what": words::event(world, event) });
    if let Event::Deliver { from, to, .. } | Event::Garbled { from, to, .. } = event {
        (object["from"], object["to"]) = ((from + 1).into(), (to + 1).into());
    }
    object
}

/// Both clusters, and each copy that differs on a node that runs in both.
pub fn differences(old: &World, new: &World) -> Value {
    let keys: BTreeSet<&Bytes> = old.history().iter().chain(new.history()).map(|one| &one.key).collect();
    let mut copies = Vec::new();
    for key in keys {
        for (was, is) in old.hosts().iter().zip(new.hosts()).filter(|(was, is)| was.is_up() && is.is_up()) {
            let (old, new) = (copy(was, key), copy(is, key));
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
