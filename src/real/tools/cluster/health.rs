//! The lines of the status that describe faults of the network, the disks and the clocks, and their effects.

use std::format;
use std::string::String;
use std::vec::Vec;

use serde_json::Value;

use crate::real::host::advice::MAKE_ROOM;
use crate::real::tools::cluster::fields::{list, marked, spaced, span, text};

/// Describes the peers that are running but reject this node's connections.
pub fn refusals(reply: &Value) -> String {
    let line = |(address, reason)| format!("WARNING: cannot connect to {address}: {}\n", text(reason));
    reply["refused_by"].as_object().into_iter().flatten().map(line).collect()
}

/// Describes the addresses that this node cannot connect to, if the table does not reveal the problem: those of nodes
/// that are up, and the seeds of a node that has not found a cluster.
pub fn failed_connections(reply: &Value) -> String {
    let line = |(address, reason): (&String, &Value)| {
        let failure = format!("cannot connect to {address}: {}", text(reason));
        let members = list(&reply["members"]);
        match members.iter().find(|it| it["address"] == *address && it["state"] == "up") {
            Some(member) => Some(format!(
                "{failure}\nif {} is running, check its `advertise` setting and the firewall\n",
                text(&member["node"])
            )),
            None => (reply["layout"].as_u64().unwrap_or(0) == 0).then(|| failure + "\n"),
        }
    };
    reply["cannot_connect"].as_object().into_iter().flatten().filter_map(line).collect()
}

/// Describes which nodes this node cannot reach, and which nodes report others as unresponsive.
pub fn doubts(members: &[Value]) -> String {
    let silent = members.iter().filter(|member| member["state"] != "up").map(|member| member["node"].clone());
    let silent = spaced(&silent.collect()).map(|nodes| format!("this node cannot reach {nodes}\n"));
    let accused = members.iter().filter_map(|member| {
        let (node, accusers) = (text(&member["node"]), spaced(&member["accused_by"])?);
        Some(format!("{node} is unresponsive according to {accusers}\n"))
    });
    let apart = marked(members, "broken_link").map(|nodes| {
        format!("this node gets no replies from {nodes}, although they are up: check the network in both directions\n")
    });
    let late = marked(members, "stores_late").map(|nodes| {
        format!(
            "a recent write of this node was not stored in time by {nodes}: check the network and their disks\n"
        )
    });
    let up: Vec<Value> = members.iter().filter(|member| member["state"] == "up").cloned().collect();
    let unheard = marked(&up, "unheard")
        .map(|nodes| format!("this node has not heard from {nodes} since it started, so they may be down\n"));
    silent.into_iter().chain(unheard).chain(apart).chain(late).chain(accused).collect()
}

pub fn hung_disk(reply: &Value) -> String {
    let warning = reply["sync_wait_seconds"].as_u64().filter(|&seconds| seconds >= 5).map(|seconds| {
        format!(
            "WARNING: this node has been waiting for its disk for {}: check or replace it\n",
            span(seconds)
        )
    });
    warning.unwrap_or_default()
}

/// Describes the nodes that reject writes for lack of space.
pub fn full_disks(members: &[Value]) -> String {
    let full = members.iter().filter(|member| member["state"] == "up" && member["disk_percent"] == 100);
    let warning = |(is_member, advice)| {
        let nodes = full.clone().filter(|it| it["slots"].is_null() != is_member).map(|it| it["node"].clone());
        Some(format!("WARNING: no disk space for new writes on {}: {advice}\n", spaced(&nodes.collect())?))
    };
    let advice = [(true, MAKE_ROOM), (false, "free up space, or stop any node that has finished leaving")];
    advice.into_iter().filter_map(warning).collect()
}

/// Describes this node's damaged tables. Gossip shows another node's damage only as a transfer that does not advance.
pub fn damage(reply: &Value) -> String {
    let is_stalled = |it: &&Value| {
        it["state"] == "up"
            && it["moving"] != true
            && it["fetched_percent"] == 0
            && it["node"] != reply["node"]
    };
    let others =
        spaced(&list(&reply["members"]).iter().filter(is_stalled).map(|it| it["node"].clone()).collect());
    let others = others.map(|nodes| {
        format!("data is missing or damaged on {nodes}: if this lasts, check their status and logs\n")
    });
    let own = reply["damaged_tables"].as_u64().filter(|&tables| tables > 0).map(|tables| {
        format!(
            "WARNING: damaged tables on this node: {tables}. Check its disk and log. The repair needs every other \
             replica to be up.\nIf this node has the only copy, restore a backup, or give up the damaged keys with \
             `storage.abandon_damage`.\nA layout change gives them up too: at once, or after an hour of read \
             errors.\n"
        )
    });
    own.into_iter().chain(others).collect()
}

/// Describes the slots that cannot be read, and the rebuilds that an unresponsive member holds up.
pub fn rebuilds(reply: &Value, members: &[Value]) -> String {
    let slots = reply["slots_unreadable"].as_u64().filter(|&slots| slots > 0).map(|slots| {
        format!("WARNING: up to {slots} of 16384 slots have no responsive replica with all their data\n")
    });
    let (up, silent): (Vec<Value>, Vec<Value>) =
        members.iter().filter(|it| !it["slots"].is_null()).cloned().partition(|it| it["state"] == "up");
    let silent = spaced(&silent.iter().map(|member| member["node"].clone()).collect());
    // Without a majority, only `force` can remove them, and the status describes that command separately.
    let remedy = if spaced(&reply["missing_majority"]).is_some() { "restart" } else { "restart or remove" };
    let stuck = marked(&up, "rebuilding").zip(silent).map(|(nodes, silent)| {
        format!(
            "WARNING: {nodes} cannot rebuild the slots shared with {silent}, so requests for ordinary keys can \
             fail too.\nThis lasts until you {remedy} the unresponsive members.\n"
        )
    });
    slots.into_iter().chain(stuck).collect()
}

/// Describes the slots whose strong keys are unavailable, and the members that are up but cannot vote on them.
pub fn strong_votes(reply: &Value) -> String {
    let slots = reply["slots_without_majority"].as_u64().filter(|&slots| slots > 0).map(|slots| {
        format!("WARNING: strong keys fail in {slots} of 16384 slots, because too few replicas can vote\n")
    });
    let nodes = spaced(&reply["without_strong_vote"]).map(|nodes| {
        format!("{nodes} cannot vote on strong keys until every layout in force lists their new or restored disks\n")
    });
    let full = reply["slots_majority_full"].as_u64().filter(|&slots| slots > 0).map(|slots| {
        format!("WARNING: strong writes fail in {slots} of 16384 slots, because too few replicas have disk space;\n\
             reads of strong keys can fail too\n")
    });
    slots.into_iter().chain(full).chain(nodes).collect()
}

pub fn clock(reply: &Value) -> String {
    let warning = reply["clock_error_ms"].as_i64().filter(|&error| error != 0).map(|error| {
        let (by, way) =
            (span(error.unsigned_abs().div_ceil(1000)), if error > 0 { "ahead of" } else { "behind" });
        format!("WARNING: this node's clock is {by} {way} the others: synchronise the clocks\n")
    });
    warning.unwrap_or_default()
}

/// Describes what the sweep of deleted keys is waiting for.
pub fn sweep(reply: &Value) -> String {
    let nodes = spaced(&reply["sweep_waits_for"]);
    let mut out = nodes.map_or_default(|nodes| format!("the sweep of deleted keys is waiting for {nodes}\n"));
    if let Some(reason) = reply["sweep_holdup"].as_str() {
        out += &format!("the sweep is waiting on this node, because {reason}\n");
    }
    if reply["sweep_overdue"] == true {
        let hours = reply["sweep_wait_seconds"].as_u64().unwrap_or(0) / 3600;
        out += &format!(
            "WARNING: the sweep has been waiting for {hours} hours, and deleted keys take up space until it \
             completes. Restart or remove any member that is down, and free space on any node that is full.\n"
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_up_but_unheard_may_be_down() {
        let members = [("n1", "up", false), ("n2", "up", true), ("n3", "down", true)]
            .map(|(node, state, it)| serde_json::json!({ "node": node, "state": state, "unheard": it }));
        let shown = doubts(&members);
        assert!(shown.contains("cannot reach n3\n") && shown.contains("not heard from n2 since"), "{shown}");
        assert_eq!(doubts(&members[..1]), "");
    }
}
