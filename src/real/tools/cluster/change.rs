//! The lines of the status that describe a membership change, or the reason why none can begin.

use std::format;
use std::string::String;
use std::vec::Vec;

use serde_json::Value;

use crate::base::limits::SEATS_MAX;
use crate::node::config::DEFAULT_ZONE;
use crate::real::tools::cluster::fields::{list, marked, spaced, span, text};
use crate::real::tools::cluster::health::refusals;

/// Describes why the members cannot agree on a change, and the way out. Returns `None` if they can agree.
pub fn lost_majority(reply: &Value) -> Option<String> {
    let missing = spaced(&reply["missing_majority"])?;
    let reason = match spaced(&reply["without_vote"]) {
        Some(nodes) => format!(
            "The members cannot agree on a change while any of them is missing, because these members have lost\n\
             or restored their disks: {nodes}.\n"
        ),
        None => "Too few members are up to agree on a change. ".into(),
    };
    if !refusals(reply).is_empty() {
        return Some(format!("\n{reason}First correct or stop the nodes that refuse each other.\n"));
    }
    if reply["may_force"] == false {
        return Some(format!("\n{reason}This node is not a member: ask a member for its status.\n"));
    }
    Some(format!(
        "\n{reason}Restart the missing nodes.\n\
         If they are running, this node may be the one that is cut off: ask one of them for its status.\n\
         If they or their disks are gone for good, abandon them, along with any writes stored only on them\n\
         (--plan shows how many slots this affects):\n    kvnode cluster force {missing}\n"
    ))
}

/// Warns of each node that has taken the address of a member whose keys exist nowhere else.
pub fn displaced_copies(members: &[Value]) -> String {
    let mut warnings = String::new();
    for new in
        members.iter().filter(|it| it["state"] == "up" && it["slots"].is_null() && it["old_data"] != true)
    {
        let is_displaced = |old: &&Value| {
            old["address"] == new["address"] && old["only_copy"] == true && old["state"] != "up"
        };
        warnings.extend(members.iter().filter(is_displaced).map(|old| {
            format!(
                "WARNING: {} has started at the address of {}, which has the only copy of its keys.\n\
                 Stop the process and put that member's directory back, or restore a backup.\n",
                text(&new["node"]),
                text(&old["node"])
            )
        }));
    }
    warnings
}

/// Describes the nodes that are waiting to replace the member whose address they have taken.
pub fn successors(members: &[Value]) -> String {
    let newcomers = members.iter().filter(|it| it["state"] == "up" && it["slots"].is_null());
    let advice = newcomers.filter_map(|new| {
        let counts = |old: &Value| !old["slots"].is_null() || old["awaited"] == true && old["only_copy"] == true;
        let mut tenants =
            members.iter().filter(|old| old["address"] == new["address"] && old["node"] != new["node"] && counts(old));
        let (tenant, has_old_data) = (tenants.next()?, new["old_data"] == true);
        let (old, new) = (text(&tenant["node"]), text(&new["node"]));
        if has_old_data {
            return (tenant["state"] != "up").then(|| format!(
                "{new} was replaced by {old}. If the disk of {old} is gone, stop {new}, move its data directory \
                 aside, and start it again.\n"
            ));
        }
        if tenants.next().is_some() {
            return Some(format!(
                "Several members have used the address of {new}. Name the one that it replaces:\n    \
                 kvnode cluster commit --add {new} --remove ID\n"
            ));
        }
        if tenant["only_copy"] == true && tenant["state"] != "up" {
            return Some(format!("To abandon the keys of {old} for good, run\n    kvnode cluster add {new}\n"));
        }
        Some(format!(
            "{new} has the address of {old}. If both are running, correct `advertise` on {new}.\n\
             Otherwise, if it does not take that member's place by itself, run\n    \
             kvnode cluster add {new}\n"
        ))
    });
    advice.collect()
}

/// Names the members whose settings are not in effect yet.
pub fn outdated(reply: &Value, members: &[Value]) -> String {
    let Some(nodes) = spaced(&reply["changed_members"]) else { return String::new() };
    let mut out = format!("the layout is out of date for {nodes}: see `kvnode cluster plan`\n");
    let without_zone = members.iter().filter(|member| member["zone"] == DEFAULT_ZONE).count();
    if (1..members.len()).contains(&without_zone) {
        out += "a cluster's first zones take effect once every member has one, or after `kvnode cluster commit`\n";
    }
    if members.iter().any(|member| member["host"].is_string()) {
        out += "a change that splits a host or leaves fewer copies waits for `kvnode cluster commit`; until then, no \
                node joins by itself\n";
    }
    out
}

/// Describes a restored node's wait for newer members. A commit would end it, so the status must not suggest one.
pub fn restore_wait(reply: &Value) -> Option<String> {
    let left = span(reply["restore_wait_seconds"].as_u64()?);
    Some(format!(
        "this restored node waits another {left} for members that have joined since its backup, and then updates the \
         layout\nby itself; do not commit a change before such members have started\n"
    ))
}

/// Describes the limit that keeps another layout from taking effect, if there is one.
fn limit(reply: &Value) -> Option<String> {
    if reply["replicas_full"] == true {
        return Some(format!("the next layout would give a slot more than {SEATS_MAX} replicas at once"));
    }
    (reply["layouts_full"] == true).then(|| "no more layouts can be in force at once".into())
}

/// Describes the change in progress and the nodes that may be blocking it. If the layouts in force leave no room for
/// another, the members can neither remove a node nor abort the change.
pub fn change(reply: &Value) -> String {
    let (members, limit) = (list(&reply["members"]), limit(reply));
    let fetching = members.iter().filter(|member| member["moving"] == true);
    let names: Vec<String> = fetching.map(|member| text(&member["node"])).collect();
    let mut out = format!("changing: data is moving to {}\n", names.join(", "));
    if let Some(nodes) = marked(members, "lacks_layout") {
        out += &format!(
            "not yet known to have stored the new layout: {nodes}. If this lasts, it holds up the change: check \
             their disks and logs\n"
        );
    }
    if spaced(&reply["missing_majority"]).is_some() && limit.is_none() {
        return out;
    }
    // Removing one of several dead newcomers would only give its slots to the others.
    let silent: Vec<&Value> = members.iter().filter(|member| member["state"] != "up").collect();
    let is_newcomer = |member: &&Value| member["moving"] == true;
    if limit.is_none() && reply["abortable"] == true && silent.len() > 1 && silent.iter().all(is_newcomer) {
        return out
            + "several nodes that are receiving data are unresponsive, so some keys may be unavailable: restart them, \
               or restore the previous membership with\n"
            + abort(reply);
    }
    for member in silent {
        let node = text(&member["node"]);
        out += &match () {
            () if limit.is_some() => format!(
                "{node} is unresponsive and cannot be removed until this change ends: restart it. If its disk is \
                 lost, stop any other node at {}, wait until that node is no longer listed here, and start it \
                 with an empty data directory and the setting\n    node = \"{node}\"\n",
                text(&member["address"])
            ),
            () if member["only_copy"] == true => format!(
                "{node} is unresponsive and has the only copy of its keys: restart it, or restore its backup. To lose \
                 ALL those keys, run\n    kvnode cluster remove {node} --force\n"
            ),
            () if member["awaited"] == true => format!(
                "waiting for data from {node}, which has left but is unresponsive: restart it, or abandon its \
                 data with\n    kvnode cluster remove {node} --force\n"
            ),
            () if member["needs_force"] == true => format!(
                "{node} is unresponsive and may be holding up the change: restart it, or abandon the writes that only \
                 it may have with\n    kvnode cluster remove {node} --force\n"
            ),
            () => format!(
                "{node} is unresponsive and may be holding up the change: restart it, or run\n    \
                 kvnode cluster remove {node}\n"
            ),
        };
    }
    out + &match limit {
        Some(limit) => format!("further changes must wait until this one ends: {limit}\n"),
        None if reply["abortable"] == true => {
            format!("to restore the previous membership, run\n{}", abort(reply))
        }
        None => String::new(),
    }
}

/// Returns the `abort` command that the node would accept.
fn abort(reply: &Value) -> &'static str {
    match reply["abort_needs_force"] == true {
        true => {
            "    kvnode cluster abort --force\n\
                 if the new nodes are cut off rather than stopped, this abandons the writes that only they have\n"
        }
        false => "    kvnode cluster abort\n",
    }
}

/// Describes the nodes that may be unable to join, because too few members have room for the next layout.
pub fn blocked_joins(nodes: &[Value]) -> Option<String> {
    let (others, members): (Vec<_>, Vec<_>) = nodes.iter().partition(|it| it["slots"].is_null());
    let full = members.iter().filter(|it| it["disk_percent"] == 100).count();
    let is_waiting = |it: &&Value| {
        it["state"] == "up" && it["join"] == "auto" && it["old_data"] != true && it["awaited"] != true
    };
    let waiting = spaced(&others.into_iter().filter(is_waiting).map(|it| it["node"].clone()).collect())?;
    (full > 0 && 2 * full >= members.len()).then(|| {
        format!(
            "WARNING: {waiting} cannot join until most members can store the new layout: if this lasts, free up a \
             little\nspace on the full disks by other means than deleting keys\n"
        )
    })
}

/// Describes the former members that still hold writes for other nodes.
pub fn former_keepers(members: &[Value]) -> String {
    let former = members.iter().filter(|it| it["slots"].is_null() && it["keeps_hints"] == true);
    let nodes = spaced(&former.map(|member| member["node"].clone()).collect());
    let advice = "keep them running until they have delivered these writes";
    nodes.map_or_default(|nodes| {
        format!("WARNING: former members hold writes for other nodes: {nodes}; {advice}\n")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_warns_before_it_suggests_replacing_the_only_copy() {
        let warns = |(is_only, slots): (bool, Option<u32>)| {
            let old = serde_json::json!({
                "node": "n1", "address": "a", "state": "down",
                "slots": slots, "awaited": slots.is_none(), "only_copy": is_only,
            });
            let members = [old, serde_json::json!({ "address": "a", "state": "up" })];
            assert_eq!(displaced_copies(&members).contains("put that member's directory back"), is_only);
            successors(&members).contains("abandon")
        };
        assert_eq!([(true, Some(9)), (true, None), (false, Some(9))].map(warns), [true, true, false]);
    }

    #[test]
    fn the_status_says_that_removing_the_only_copy_loses_all_its_keys() {
        let warns = |is_only: bool| {
            let dead = serde_json::json!({ "node": "n3", "state": "down", "needs_force": true, "only_copy": is_only });
            change(&serde_json::json!({ "members": [dead] })).contains("lose ALL")
        };
        assert_eq!([true, false].map(warns), [true, false]);
    }

    #[test]
    fn the_status_suggests_only_an_abort_if_several_newcomers_are_down() {
        let dead =
            ["n4", "n5"].map(|node| serde_json::json!({ "node": node, "state": "down", "moving": true }));
        let advice = change(&serde_json::json!({ "abortable": true, "members": dead }));
        assert!(advice.contains("cluster abort") && !advice.contains("cluster remove"), "{advice}");
    }
}
