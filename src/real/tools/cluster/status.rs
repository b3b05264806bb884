//! Describes the cluster as one node sees it: a table of the nodes, followed by warnings and advice.

use std::fmt::Write;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::Value;

use crate::real::tools::cluster::change::{
    blocked_joins, change, displaced_copies, former_keepers, lost_majority, outdated, restore_wait,
    successors,
};
use crate::real::tools::cluster::fields::{list, size, spaced, span, text};
use crate::real::tools::cluster::health::{
    clock, damage, doubts, failed_connections, full_disks, hung_disk, rebuilds, refusals, strong_votes, sweep,
};

pub const PENDING: &str = "the members have not agreed on the requested change yet; this node keeps trying until it \
                           stops, another member goes down, or you send it `kvnode cluster abort`";

pub fn status(reply: &Value) -> String {
    let number = |name: &str| reply[name].as_u64().unwrap_or(0);
    let members = list(&reply["members"]);
    let mut out = table(members) + &refusals(reply) + &failed_connections(reply);
    if number("layout") == 0 {
        out += "\nThis node has not found a cluster yet. Start one of its seeds, and check that `seeds` contains the \
                peer addresses\nof other nodes, that all nodes have the same `cluster` and `secret`, that they can \
                reach this node's\n`advertise` address, and that one node comes first in its own `seeds`.\n";
        if let founders @ 2.. = number("founders") {
            let _infallible = writeln!(
                out,
                "With `founders = {founders}`, a new cluster also waits until {founders} machines are up; \
                 spares do not count."
            );
        }
        return out;
    }
    let (now, n) = (number("replicas_now"), number("replicas"));
    let _infallible = write!(out, "\nlayout {}, replicas per key: {now}", number("layout"));
    let what = if members.iter().any(|member| member["host"].is_string()) { "hosts" } else { "members" };
    out += &if now < n { format!(" ({n} once there are {n} {what})\n") } else { String::from("\n") };
    let strong = reply["strong"].as_array().into_iter().flatten().map(text);
    let _infallible = writeln!(out, "strong key prefixes: {}", strong.collect::<Vec<_>>().join(" "));
    if reply["strong_ignored"] == true {
        let node = text(&reply["node"]);
        let _infallible = writeln!(
            out,
            "the `strong` setting on {node} differs from this list and is ignored; update the setting"
        );
    }
    out += &scaling(reply);
    let age = reply["repair_age_seconds"].as_u64().map(|age| format!("{} ago", span(age)));
    let age = age.unwrap_or_else(|| "none since this node started or the layout changed".into());
    let _infallible = writeln!(out, "last complete comparison with the other replicas: {age}");
    for member in members.iter().filter(|member| member["hints"].as_u64() > Some(0)) {
        let _infallible =
            writeln!(out, "writes held on this node for {}: {}", text(&member["node"]), member["hints"]);
    }
    if reply["hints_full"] == true {
        out += "WARNING: this node has no room to hold more writes for other nodes: bring back or remove the \
                missing members,\nor raise `limits.hints_bytes_max` and `limits.hints_max`\n";
    }
    out += rejoining(members);
    out += &doubts(members);
    out += &full_disks(members);
    out += &blocked_joins(members).unwrap_or_default();
    out += &hung_disk(reply);
    out += &damage(reply);
    out += &sweep(reply);
    out += &clock(reply);
    if number("slots_short") > 0 {
        let _infallible = writeln!(out, "{} of 16384 slots are short of copies", number("slots_short"));
    }
    out += &rebuilds(reply, members);
    out += &strong_votes(reply);
    out += &restore_wait(reply).unwrap_or_else(|| outdated(reply, members));
    if reply["pending"] == true {
        let _infallible = writeln!(out, "pending: {PENDING}");
    }
    if reply["changing"] == true {
        out += &change(reply);
    }
    let successors = || (reply["layouts_full"] != true).then(|| successors(members));
    out += &(former_keepers(members) + &displaced_copies(members));
    out + &lost_majority(reply).or_else(successors).unwrap_or_default()
}

/// The members still need the data of a node that is leaving, so its directory must not be emptied yet.
fn rejoining(members: &[Value]) -> &'static str {
    let mut former = members.iter().filter(|it| it["slots"].is_null() && it["awaited"] != true);
    if !former.any(|it| it["old_data"] == true && it["join"] != "spare" && it["keeps_hints"] != true) {
        return "";
    }
    "to rejoin, a removed node needs an empty data directory and a current member first in its `seeds`;\n\
     keep any `member-N` subdirectories, which belong to other members\n"
}

fn table(members: &[Value]) -> String {
    let width = |name, least| members.iter().map(|member| text(&member[name]).len()).fold(least, usize::max);
    let (addresses, zones) = (width("address", 22), width("zone", 10));
    let row = |[node, address, zone, state, version, busy, disk, data, slots]: [&str; 9]| {
        format!(
            "{node:<16}  {address:<addresses$}  {zone:<zones$}  {state:<11}  {version:>7}  {busy:>4}  {disk:>4}  \
             {data:>9}  {slots}\n"
        )
    };
    let mut out = row(["node", "address", "zone", "state", "version", "busy", "disk", "data", "slots"]);
    for member in members {
        let mut slots = match () {
            () if member["awaited"] == true => "leaving".into(),
            () if !member["slots"].is_null() => text(&member["slots"]),
            () if member["join"] == "spare" => "spare".into(),
            () if member["old_data"] == true => "removed".into(),
            () => "not a member".into(),
        };
        let is_up = member["state"] == "up";
        if is_up && (member["moving"] == true || member["fetched_percent"].is_u64()) {
            slots += &format!(", fetching data: {}%", member["fetched_percent"].as_u64().unwrap_or(0));
            slots.extend(member["seconds_left"].as_u64().map(|left| format!(", {} left", span(left))));
        }
        let [node, address, zone, state] =
            ["node", "address", "zone", "state"].map(|name| text(&member[name]));
        slots.extend(member["host"].as_str().map(|host| format!(" (on {host})")));
        let known = |text| if is_up { text } else { String::from("-") };
        let [busy, disk] = ["busy_percent", "disk_percent"].map(|name| known(format!("{}%", member[name])));
        let version = member["version"].as_u64().map_or("-".into(), |version| version.to_string());
        let data = known(size(&member["bytes"]));
        out += &row([&node, &address, &zone, &state, &version, &busy, &disk, &data, &slots]);
    }
    out
}

/// Describes the desired cluster size and anything that keeps it from following the load.
fn scaling(reply: &Value) -> String {
    let mut out = format!("members recommended for the load and the replicas: {}\n", reply["nodes_wanted"]);
    if let Some(left) = reply["scaling_paused_seconds"].as_u64().filter(|&left| left > 0) {
        out += &format!("scaling is paused for another {} after an operator's order\n", span(left));
    }
    if let Some(slots) = spaced(&reply["hot_slots"]) {
        out += &format!(
            "hot slots: {slots} (more members will not help; `CLUSTER KEYSLOT key` shows the slot of a key)\n"
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_names_a_node_that_is_up_at_an_address_that_does_not_work() {
        let shown = |layout: u32, state: &str| {
            let member = serde_json::json!({ "node": "n3", "address": "nod3:7379", "state": state });
            let failures = serde_json::json!({ "nod3:7379": "no such host" });
            let text = status(
                &serde_json::json!({ "layout": layout, "members": [member], "cannot_connect": failures }),
            );
            ["cannot connect to nod3:7379: no such host", "if n3 is running"].map(|part| text.contains(part))
        };
        assert_eq!(shown(2, "up"), [true, true]);
        assert_eq!(shown(2, "down"), [false, false]);
        assert_eq!(shown(0, "down"), [true, false]);
    }

    #[test]
    fn the_status_does_not_suggest_emptying_a_node_that_is_still_leaving() {
        let advises = |is_awaited: bool| {
            let former = serde_json::json!({ "state": "up", "old_data": true, "awaited": is_awaited });
            status(&serde_json::json!({ "layout": 3, "members": [former] })).contains("to rejoin")
        };
        assert_eq!([true, false].map(advises), [false, true]);
    }

    #[test]
    fn the_status_warns_of_a_rebuild_only_while_a_member_holds_it_up() {
        let warns = |(state, slots): (&str, Option<u32>)| {
            let rebuilding =
                serde_json::json!({ "node": "n1", "state": "up", "slots": 9, "rebuilding": true });
            let other = serde_json::json!({ "node": "n2", "state": state, "slots": slots });
            status(&serde_json::json!({ "layout": 2, "members": [rebuilding, other] }))
                .contains("n1 cannot rebuild the slots shared with n2")
        };
        assert_eq!([("down", Some(9)), ("up", Some(9)), ("down", None)].map(warns), [true, false, false]);
    }

    #[test]
    fn the_status_suggests_no_plan_while_a_restored_node_waits() {
        let shown = |left: Option<u32>| {
            let reply =
                serde_json::json!({ "layout": 2, "changed_members": ["n1"], "restore_wait_seconds": left });
            ["waits another 20 s", "cluster plan"].map(|part| status(&reply).contains(part))
        };
        assert_eq!([Some(20), None].map(shown), [[true, false], [false, true]]);
    }

    #[test]
    fn long_names_widen_their_columns() {
        let address = "kvnode-10.kvnode-peers:7379";
        let member = serde_json::json!({ "address": address, "zone": "eu-central-1a", "state": "up" });
        let table = table(&[member]);
        let (header, row) = table.split_once('\n').expect("two lines");
        assert_eq!(header.find("state"), row.find("up"));
    }

    #[test]
    fn the_status_suggests_no_further_change_if_there_is_no_room_for_one() {
        let advice = |is_full: bool| {
            let dead = serde_json::json!({ "node": "n5", "state": "down", "moving": true });
            let reply = serde_json::json!({
                "layout": 6, "changing": true, "layouts_full": is_full, "abortable": true, "members": [dead],
            });
            ["cluster remove n5", "cluster abort", "node = \"n5\""].map(|part| status(&reply).contains(part))
        };
        assert_eq!([advice(false), advice(true)], [[true, true, false], [false, false, true]]);
    }

    #[test]
    fn the_status_mentions_hot_slots_a_pause_and_an_overdue_sweep_only_if_there_are_any() {
        let calm = serde_json::json!({ "layout": 2, "hot_slots": [], "scaling_paused_seconds": 0 });
        let troubled = serde_json::json!({
            "layout": 2, "hot_slots": [5, 9], "scaling_paused_seconds": 600,
            "sweep_waits_for": ["n3"], "sweep_wait_seconds": 90_000, "sweep_overdue": true,
            "sweep_holdup": "it has a damaged table",
        });
        for part in ["hot slots", "paused", "sweep"] {
            assert!(!status(&calm).contains(part), "{part}");
        }
        for part in [
            "hot slots: 5 9",
            "another 10 min",
            "for n3\n",
            "because it has a damaged table\n",
            "has been waiting for 25 hours",
        ] {
            assert!(status(&troubled).contains(part), "{part}");
        }
    }

    #[test]
    fn the_status_explains_a_join_that_waits_for_full_disks() {
        let advice = |disks: [u8; 3]| {
            let members =
                disks.map(|disk| serde_json::json!({ "state": "up", "slots": 9, "disk_percent": disk }));
            let newcomer =
                serde_json::json!({ "node": "n4", "state": "up", "join": "auto", "disk_percent": 1 });
            let nodes = Vec::from_iter(members.into_iter().chain([newcomer]));
            status(&serde_json::json!({ "layout": 2, "members": nodes })).contains("n4 cannot join")
        };
        assert_eq!([[100, 100, 50], [100, 50, 50]].map(advice), [true, false]);
    }

    #[test]
    fn the_status_reports_damage_on_this_node_and_on_others() {
        let members = [("n1", false), ("n2", false), ("n3", true)].map(|(node, moving)| {
            serde_json::json!({ "node": node, "state": "up", "moving": moving, "fetched_percent": 0 })
        });
        let reply = serde_json::json!({ "layout": 2, "node": "n1", "damaged_tables": 2, "members": members });
        assert!(
            ["tables on this node: 2", "damaged on n2:"].iter().all(|part| status(&reply).contains(part))
        );
        assert_eq!(damage(&serde_json::json!({ "damaged_tables": 0 })), "");
    }
}
