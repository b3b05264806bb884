//! Describes the data that a change would move, and its risks.

use std::format;
use std::string::String;

use serde_json::Value;

use crate::real::tools::cluster::fields::{list, marked, size, span, text};

pub fn plan(reply: &Value) -> String {
    let row = |[node, gains, loses, slots, data]: [&str; 5]| {
        format!("{node:<16}  {gains:>6}  {loses:>6}  {slots:>6}  {data:>9}\n")
    };
    let (nodes, mut out) = (list(&reply["nodes"]), row(["node", "gains", "loses", "slots", "data"]));
    for one in nodes {
        let [node, gains, loses, slots] = ["node", "gains", "loses", "slots"].map(|name| text(&one[name]));
        out += &row([&node, &gains, &loses, &slots, &size(&one["bytes"])]);
    }
    let (layout, moved, bytes) = (&reply["layout"], &reply["moved"], size(&reply["bytes"]));
    out += &format!("\nlayout {layout}: {moved} slot copies to move, about {bytes}");
    out += &match reply["seconds"].as_u64() {
        Some(seconds) => format!(" ({} at the previous transfer rate)", span(seconds)),
        None if *moved == 0 => String::new(),
        None => " (duration unknown: no running node has received a transfer of 1 MiB or more)".into(),
    };
    let load = |node: &Value| node["slots"].as_u64()?.checked_div(node["capacity"].as_u64().unwrap_or(1));
    if let Some((load, node)) = nodes.iter().filter_map(|it| Some((load(it)?, text(&it["node"])))).max() {
        out += &format!("\nmost loaded node afterwards: {node} ({load} slots per unit of capacity)");
    }
    if let Some(short) = reply["slots_short"].as_u64().filter(|&short| short > 0) {
        out += &format!("\n{short} slots are short of copies in the meantime (--json lists them)");
    }
    let [before, after] = ["replicas_before", "replicas"].map(|name| reply[name].as_u64().unwrap_or(0));
    if after != before {
        let warning = if after < before { "WARNING: " } else { "" };
        out += &format!("\n{warning}replicas per key: {after} instead of {before}");
    }
    if let Some(wanted) = reply["replicas_wanted"].as_u64().filter(|&wanted| wanted > after) {
        out +=
            &format!("\nkeys will have {wanted} replicas once there are {wanted} members on distinct hosts");
    }
    for level in list(&reply["minorities"]) {
        out += &format!(
            "\nWARNING: this node's default {} is no longer a majority, so reads can be stale and \
             concurrent\nchanges can be lost: set it to \"quorum\" on every node",
            text(level)
        );
    }
    if let Some(full) = marked(nodes, "lacks_space") {
        out += &format!("\nWARNING: the change cannot finish until there is free disk space on {full}");
    }
    if let Some(down) = marked(nodes, "awaited") {
        out += &format!("\nWARNING: the change cannot finish without {down}: restart or remove what is down");
    }
    if let Some(slots) = reply["slots_losing_a_zone"].as_u64().filter(|&slots| slots > 0) {
        out += &format!(
            "\nWARNING: {slots} slots will span fewer zones, so the loss of a zone will affect more keys"
        );
    }
    if let Some(leavers) = marked(nodes, "hands_over") {
        out += &format!(
            "\nkeep {leavers} running until the change ends; if a node has just died, --force finishes its removal\n\
             but abandons the writes that only it has"
        );
    }
    out + &shortfalls(reply)
}

/// Warns of the slots that have too few responsive replicas.
fn shortfalls(reply: &Value) -> String {
    let (is_forced, mut out) = (reply["forced"] == true, String::new());
    if reply["slots_without_majority"].as_u64() > Some(0) {
        let short = &reply["slots_without_majority"];
        let effect = match is_forced {
            true => "Data stored only on unresponsive replicas may be lost.",
            false => "These slots will move when more of their replicas respond.",
        };
        out += &format!("\nWARNING: {short} slots lack a responsive majority. {effect}");
    }
    if is_forced && reply["slots_without_replica"].as_u64() > Some(0) {
        let lost = &reply["slots_without_replica"];
        let effect = "All their keys will be lost, unless a replica that remains a member returns.";
        out += &format!("\nWARNING: {lost} slots have no responsive replica. {effect}");
    }
    // The older layouts stay in force until the change ends, even if it is an abort.
    let failing =
        reply["slots_failing"].as_u64().filter(|&slots| slots > 0 && reply["slots_without_majority"] == 0);
    out.extend(failing.map(|slots| {
        format!(
            "\nWARNING: strong keys fail in {slots} slots. This can last until the change ends, and the change may \
             wait for members that are down."
        )
    }));
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_plan_names_only_the_nodes_that_still_have_to_hand_over_data() {
        let nodes = [("n1", false), ("n2", true)].map(|(node, it)| json!({ "node": node, "hands_over": it }));
        let shown = plan(&json!({ "nodes": nodes }));
        assert!(shown.contains("keep n2 running") && shown.contains("abandons"), "{shown}");
        assert!(!plan(&json!({ "nodes": nodes[..1] })).contains("keep"));
    }
}
