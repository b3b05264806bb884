//! Commands for cluster clients. These clients send each request to a node that stores the key. Any node can serve any
//! key, so a client with a stale view of the cluster incurs slightly higher latency but is never redirected.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::node::listing::{Listed, PAGE_MAX};
use crate::real::host::inbox::{Answer, Event};
use crate::real::host::topology::{ClientEnd, SlotRange, Topology};
use crate::real::redis::action::Action;
use crate::real::redis::commands::{bulks, wrong_number};
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::Value;
use crate::real::redis::spec::{NONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::word::{integer, quoted, upper};
use crate::ring::token::slot_of;

pub const TABLE: &[Spec] = &[
    Spec::new("CLUSTER", -2, "loading stale", NONE, cluster).differs(
        "Only `SLOTS`, `SHARDS`, `NODES`, `INFO`, `MYID`, `KEYSLOT`, `COUNTKEYSINSLOT` and `GETKEYSINSLOT` are \
         supported. The first responsive replica of a slot is shown as its master, and the others are not shown. Use \
         `KV.CLUSTER` to change membership.",
    ),
    Spec::new("READONLY", 1, "loading stale fast", NONE, |_| Ok(Action::okay())),
    Spec::new("READWRITE", 1, "loading stale fast", NONE, |_| Ok(Action::okay())),
    Spec::new("ASKING", 1, "fast", NONE, |_| Ok(Action::okay())),
];

fn cluster(args: &[&[u8]]) -> Result<Action, String> {
    let verb = upper(args[0]);
    match (verb.as_str(), &args[1..]) {
        ("SLOTS", []) => Ok(show(|all| slots(&all))),
        ("SHARDS", []) => Ok(show(|all| shards(&all))),
        ("NODES", []) => Ok(show(|all| Value::bulk(&nodes(&all)))),
        ("INFO", []) => Ok(show(|all| Value::bulk(&info(&all)))),
        ("MYID", []) => Ok(show(|all| Value::bulk(&id(all.me)))),
        ("KEYSLOT", [key]) => Ok(Action::Reply(Value::Integer(slot_of(key).0.into()))),
        ("COUNTKEYSINSLOT", [slot]) => {
            let slot = slot_number(slot)?;
            Ok(list(slot, usize::MAX, |keys| Value::Integer(keys.len() as i64)))
        }
        ("GETKEYSINSLOT", [slot, count]) => {
            let count = usize::try_from(integer(count)?).map_err(|_| "ERR Invalid number of keys")?;
            Ok(list(slot_number(slot)?, count, bulks))
        }
        (
            "SLOTS" | "SHARDS" | "NODES" | "INFO" | "MYID" | "KEYSLOT" | "COUNTKEYSINSLOT" | "GETKEYSINSLOT",
            _,
        ) => Err(wrong_number(&format!("cluster|{}", verb.to_ascii_lowercase()))),
        _ => Err(format!("ERR unknown subcommand '{}'. Try CLUSTER HELP.", quoted(args[0]))),
    }
}

fn slot_number(word: &[u8]) -> Result<Slot, String> {
    let slot = u16::try_from(integer(word)?).ok().filter(|&slot| slot < SLOTS);
    slot.map(Slot).ok_or_else(|| "ERR Invalid slot".into())
}

fn show(reply: fn(Topology) -> Value) -> Action {
    Action::Task(Task::new(None, Vec::new(), async move |node: Handle| {
        match node.question(|ticket| Event::Topology { ticket }).await? {
            Answer::Topology(topology) => Ok(reply(*topology)),
            other => unreachable!("{other:?} is not a topology"),
        }
    }))
}

/// Returns an action that lists up to `max` keys in a slot and formats them with `reply`.
fn list(slot: Slot, max: usize, reply: fn(Vec<Bytes>) -> Value) -> Action {
    Action::Task(Task::new(None, [Touch::all(false)].into(), async move |node: Handle| {
        // A page runs on into the next slots, and most slots hold few keys.
        let (mut found, mut size) = (Vec::new(), 16);
        let mut from = Some((slot, Bytes::default()));
        while let Some(place) = from.filter(|place| place.0 == slot && found.len() < max) {
            let Listed { keys, next, .. } = node.list(place, size).await?;
            size = PAGE_MAX.min(4 * size);
            node.keep(keys.iter().map(|(key, _)| key))?;
            found.extend(keys.into_iter().map(|(key, _)| key).filter(|key| slot_of(key) == slot));
            from = next;
        }
        found.truncate(max);
        Ok(reply(found))
    }))
}

/// Returns a node's identifier, padded to the length of a Redis node identifier.
fn id(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

fn slots(all: &Topology) -> Value {
    let end = |&place: &usize| {
        let ClientEnd { node, host, port, .. } = &all.members[place];
        let port = Value::Integer((*port).into());
        Value::Array([Value::bulk(host), port, Value::bulk(&id(*node)), Value::Array(Vec::new())].into())
    };
    // Only the first replica is listed. Clients assume that a node is either a master or a replica, and send commands
    // such as `SCRIPT LOAD` only to the nodes that they take for masters.
    let range = |range: &SlotRange| {
        let bounds = [range.first, range.last].map(|slot| Value::Integer(slot.into()));
        Value::Array(bounds.into_iter().chain(range.replicas.first().map(end)).collect())
    };
    Value::Array(all.ranges.iter().map(range).collect())
}

/// Returns one shard per member. Each shard contains the slots for which that member is the first replica.
fn shards(all: &Topology) -> Value {
    let shard = |(place, end): (usize, &ClientEnd)| {
        let slots = all.led_by(place).flat_map(|range| [range.first, range.last]);
        let text = |name: &str, value: &str| (Value::bulk(name), Value::bulk(value));
        let node = Value::Map(
            [
                text("id", &id(end.node)),
                (Value::bulk("port"), Value::Integer(end.port.into())),
                text("ip", &end.host),
                text("endpoint", &end.host),
                text("role", "master"),
                (Value::bulk("replication-offset"), Value::Integer(0)),
                text("health", if end.responds { "online" } else { "failed" }),
            ]
            .into(),
        );
        let slots = Value::Array(slots.map(|slot| Value::Integer(slot.into())).collect());
        Value::Map(
            [(Value::bulk("slots"), slots), (Value::bulk("nodes"), Value::Array([node].into()))].into(),
        )
    };
    Value::Array(all.members.iter().enumerate().map(shard).collect())
}

fn nodes(all: &Topology) -> String {
    let line = |(place, end): (usize, &ClientEnd)| {
        let me = if end.node == all.me { "myself," } else { "" };
        let (down, link) = if end.responds { ("", "connected") } else { (",fail", "disconnected") };
        let slots = all.led_by(place).map(|range| match range.first == range.last {
            true => format!(" {}", range.first),
            false => format!(" {}-{}", range.first, range.last),
        });
        let (id, host, port, epoch) = (id(end.node), &end.host, end.port, all.epoch);
        // The number after the `@` is the cluster bus port, which clients never use.
        let start = format!("{id} {host}:{port}@{port} {me}master{down} - 0 0 {epoch} {link}");
        format!("{start}{}\n", slots.collect::<String>())
    };
    all.members.iter().enumerate().map(line).collect()
}

fn info(all: &Topology) -> String {
    let count = |wanted: &dyn Fn(&SlotRange) -> bool| {
        let ranges = all.ranges.iter().filter(|range| wanted(range));
        ranges.map(|range| u32::from(range.last - range.first) + 1).sum::<u32>()
    };
    let assigned = count(&|_| true);
    let responds = |&place: &usize| !all.is_cut_off && all.members[place].responds;
    let served = count(&|range| range.replicas.first().is_some_and(responds));
    let served = served.min(u32::from(SLOTS).saturating_sub(all.silent_slots));
    let state = if served == u32::from(SLOTS) { "ok" } else { "fail" };
    let leaders = (0..all.members.len()).filter(|&place| all.led_by(place).next().is_some());
    let lines = [
        ("cluster_state", state.to_string()),
        ("cluster_slots_assigned", assigned.to_string()),
        ("cluster_slots_ok", served.to_string()),
        ("cluster_slots_pfail", "0".to_string()),
        ("cluster_slots_fail", (assigned - served).to_string()),
        ("cluster_known_nodes", all.members.len().to_string()),
        ("cluster_size", leaders.count().to_string()),
        ("cluster_current_epoch", all.epoch.to_string()),
        ("cluster_my_epoch", all.epoch.to_string()),
    ];
    lines.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_slots_is_known_but_does_not_add_to_the_size() {
        let end = |node| ClientEnd { node: NodeId(node), host: "host".into(), port: 6379, responds: true };
        let ranges = Vec::from([SlotRange { first: 0, last: SLOTS - 1, replicas: Vec::from([0]) }]);
        let shown = info(&Topology { members: [1, 2].map(end).into(), ranges, ..Topology::default() });
        assert!(shown.contains("cluster_known_nodes:2\r\ncluster_size:1\r\n"), "{shown}");
    }

    #[test]
    fn a_responsive_process_does_not_hide_the_slots_of_its_silent_member() {
        let end = ClientEnd { node: NodeId(1), host: "host".into(), port: 6379, responds: true };
        let ranges = Vec::from([SlotRange { first: 0, last: SLOTS - 1, replicas: Vec::from([0]) }]);
        let shown = info(&Topology { members: [end].into(), ranges, silent_slots: 7, ..Topology::default() });
        assert!(
            shown.contains("cluster_state:fail") && shown.contains("cluster_slots_fail:7\r\n"),
            "{shown}"
        );
    }
}
