//! `kvnode cluster`: shows and changes the membership of a running cluster via any of its nodes.

use std::fmt::Write;
use std::format;
use std::io;
use std::string::{String, ToString};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use serde_json::Value;

use crate::base::limits::SEATS_MAX;
use crate::node::config::DEFAULT_ZONE;
use crate::real::tools::inquiry::ask;
use crate::real::tools::remote::Remote;

const STATUS: &str = "KV.CLUSTER STATUS";
/// How long a command waits for the members to agree on the requested change.
const DECISION: Duration = Duration::from_secs(10);
const PENDING: &str = "the members have not agreed on the requested change yet; this node keeps trying until it stops, \
                       or until you send it `kvnode cluster abort`";
const OVERTAKEN: &str = "another change took effect first, so the requested change was withdrawn: check \
                         `kvnode cluster status`, and repeat the command if the change is still needed";

/// A `kvnode cluster` subcommand.
#[derive(Clone, Debug)]
pub enum Task {
    Status,
    /// Show which data a change would move, without applying the change. The string specifies the change in
    /// `KV.CLUSTER` syntax, for example `REMOVE n3`.
    Plan(String),
    Change(String),
}

/// Runs `task` via `node` and returns the text to print.
pub fn run(node: &Remote, task: &Task, json: bool) -> io::Result<String> {
    let line = match task {
        Task::Status => String::from(STATUS),
        Task::Plan(change) => format!("KV.CLUSTER PLAN {change}"),
        Task::Change(change) => format!("KV.CLUSTER {change}"),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ask = |line: &str| -> io::Result<Value> {
        let reply = runtime.block_on(ask(node, line))?;
        serde_json::from_str(&reply).map_err(io::Error::other)
    };
    let reply = ask(&line)?;
    if matches!(task, Task::Change(_)) {
        let began = Instant::now();
        let mut status = ask(STATUS)?;
        while status["pending"] == true && began.elapsed() < DECISION {
            thread::sleep(DECISION / 50);
            status = ask(STATUS)?;
        }
        if status["pending"] == true || !is_carried_out(&reply, &status) {
            let why = if status["pending"] == true { PENDING } else { OVERTAKEN };
            return Err(io::Error::other(format!("{node}: {why}")));
        }
    }
    Ok(if json { reply.to_string() } else { addressed(&render(task, &reply), node) })
}

/// Returns whether the members and the number of replicas in `status` are those that `plan` has ordered.
pub fn is_carried_out(plan: &Value, status: &Value) -> bool {
    let is_member = |node: &Value| {
        list(&status["members"]).iter().any(|it| it["node"] == *node && !it["slots"].is_null())
    };
    list(&plan["added"]).iter().all(is_member)
        && !list(&plan["removed"]).iter().any(is_member)
        && (plan["replicas_wanted"].is_null() || plan["replicas_wanted"] == status["replicas"])
}

/// Adds `--node` to each suggested command, so that the operator can paste it.
fn addressed(text: &str, node: &Remote) -> String {
    let lines = text.split('\n').map(|line| match line.starts_with("    kvnode cluster ") {
        true => format!("{line} --node {node}"),
        false => line.into(),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Puts a node's reply to `task` into words.
pub fn render(task: &Task, reply: &Value) -> String {
    match task {
        Task::Status => status(reply),
        _ if reply["withdraws"] == true => {
            "`abort` withdraws the pending change, unless members have already voted for it.".into()
        }
        Task::Plan(_) => plan(reply),
        Task::Change(_) => format!("{}\nRun `kvnode cluster status` to see progress.", plan(reply)),
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), String::from)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the nodes in a list, separated by spaces, or `None` if the list is empty.
fn spaced(nodes: &Value) -> Option<String> {
    let names: Vec<String> = list(nodes).iter().map(text).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

fn size(bytes: &Value) -> String {
    match bytes.as_f64().unwrap_or(0.0) {
        bytes if bytes < 1e6 => format!("{:.0} kB", bytes / 1e3),
        bytes if bytes < 1e9 => format!("{:.1} MB", bytes / 1e6),
        bytes => format!("{:.1} GB", bytes / 1e9),
    }
}

fn span(seconds: u64) -> String {
    if seconds < 120 { format!("{seconds} s") } else { format!("{} min", seconds / 60) }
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

fn status(reply: &Value) -> String {
    let number = |name: &str| reply[name].as_u64().unwrap_or(0);
    let members = list(&reply["members"]);
    let mut out = table(members) + &refusals(reply) + &failed_connections(reply);
    if number("layout") == 0 {
        out += "\nThis node has not found a cluster yet. Start one of its seeds, and check that `seeds` contains the \
                peer addresses\nof other nodes, that all nodes have the same `cluster` and `secret`, that they can \
                reach this node's\n`advertise` address, and that one node comes first in its own `seeds`.\n";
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
    // The members still need the data of a node that is leaving, so its directory must not be emptied yet.
    let mut former = members.iter().filter(|it| it["slots"].is_null() && it["awaited"] != true);
    if former.any(|it| it["old_data"] == true && it["join"] != "spare") {
        out += "to rejoin, a removed node needs an empty data directory and a current member first in its `seeds`\n";
    }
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
    out + &former_keepers(members) + &lost_majority(reply).or_else(successors).unwrap_or_default()
}

/// Describes the peers that are running but reject this node's connections.
fn refusals(reply: &Value) -> String {
    let line = |(address, reason)| format!("WARNING: cannot connect to {address}: {}\n", text(reason));
    reply["refused_by"].as_object().into_iter().flatten().map(line).collect()
}

/// Describes the addresses that this node cannot connect to, if the table does not reveal the problem: those of nodes
/// that are up, and the seeds of a node that has not found a cluster.
fn failed_connections(reply: &Value) -> String {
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

fn hung_disk(reply: &Value) -> String {
    let warning = reply["sync_wait_seconds"].as_u64().filter(|&seconds| seconds >= 5).map(|seconds| {
        format!(
            "WARNING: this node's disk has completed no sync for {}: check or replace it\n",
            span(seconds)
        )
    });
    warning.unwrap_or_default()
}

/// Describes why the members cannot agree on a change, and the way out. Returns `None` if they can agree.
fn lost_majority(reply: &Value) -> Option<String> {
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

/// Describes the nodes that are waiting to replace the member whose address they have taken.
fn successors(members: &[Value]) -> String {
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
            return Some(format!(
                "WARNING: {new} has started at the address of {old}, which has the only copy of its keys.\n\
                 Stop the process and put that member's directory back, or restore a backup.\n\
                 To abandon these keys for good, run\n    kvnode cluster add {new}\n"
            ));
        }
        Some(format!(
            "{new} has the address of {old}. If both are running, correct `advertise` on {new}.\n\
             Otherwise, if it does not take that member's place by itself, run\n    \
             kvnode cluster add {new}\n"
        ))
    });
    advice.collect()
}

/// Describes the slots that cannot be read, and the rebuilds that an unresponsive member holds up.
fn rebuilds(reply: &Value, members: &[Value]) -> String {
    let slots = reply["slots_unreadable"].as_u64().filter(|&slots| slots > 0).map(|slots| {
        format!("WARNING: up to {slots} of 16384 slots have no responsive replica with all their data\n")
    });
    let (up, silent): (Vec<Value>, Vec<Value>) =
        members.iter().filter(|it| !it["slots"].is_null()).cloned().partition(|it| it["state"] == "up");
    let silent = spaced(&silent.iter().map(|member| member["node"].clone()).collect());
    let stuck = marked(&up, "rebuilding").zip(silent).map(|(nodes, silent)| {
        format!(
            "WARNING: {nodes} cannot rebuild the slots shared with {silent}, so requests for ordinary keys can \
             fail too.\nThis lasts until you restart or remove the unresponsive members.\n"
        )
    });
    slots.into_iter().chain(stuck).collect()
}

/// Describes a restored node's wait for newer members. A commit would end it, so the status must not suggest one.
fn restore_wait(reply: &Value) -> Option<String> {
    let left = span(reply["restore_wait_seconds"].as_u64()?);
    Some(format!(
        "this restored node waits another {left} for members that have joined since its backup, and then updates the \
         layout\nby itself; do not commit a change before such members have started\n"
    ))
}

/// Describes the slots whose strong keys are unavailable, and the members that are up but cannot vote on them.
fn strong_votes(reply: &Value) -> String {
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

/// Names the members whose settings are not in effect yet.
fn outdated(reply: &Value, members: &[Value]) -> String {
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

/// Describes the former members that still hold writes for other nodes.
fn former_keepers(members: &[Value]) -> String {
    let former = members.iter().filter(|it| it["slots"].is_null() && it["keeps_hints"] == true);
    let nodes = spaced(&former.map(|member| member["node"].clone()).collect());
    let advice = "keep them running until they have delivered these writes";
    nodes
        .map(|nodes| format!("WARNING: former members hold writes for other nodes: {nodes}; {advice}\n"))
        .unwrap_or_default()
}

/// Describes the desired cluster size and anything that keeps it from following the load.
fn scaling(reply: &Value) -> String {
    let mut out = format!("members recommended for the current load: {}\n", reply["nodes_wanted"]);
    if let Some(left) = reply["scaling_paused_seconds"].as_u64().filter(|&left| left > 0) {
        out += &format!("scaling is paused for another {} after an operator's change\n", span(left));
    }
    if let Some(slots) = spaced(&reply["hot_slots"]) {
        out += &format!(
            "hot slots: {slots} (more members will not help; `CLUSTER KEYSLOT key` shows the slot of a key)\n"
        );
    }
    out
}

/// Describes the nodes that reject writes for lack of space.
fn full_disks(members: &[Value]) -> String {
    let full = members.iter().filter(|member| member["state"] == "up" && member["disk_percent"] == 100);
    let warning = |(is_member, advice)| {
        let nodes = full.clone().filter(|it| it["slots"].is_null() != is_member).map(|it| it["node"].clone());
        Some(format!("WARNING: no disk space for new writes on {}: {advice}\n", spaced(&nodes.collect())?))
    };
    let advice = [
        (true, "delete keys, free up space or add nodes"),
        (false, "free up space, or stop any node that has finished leaving"),
    ];
    advice.into_iter().filter_map(warning).collect()
}

/// Describes the nodes that may be unable to join, because too few members have room for the next layout.
fn blocked_joins(nodes: &[Value]) -> Option<String> {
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

/// Describes this node's damaged tables. Gossip shows another node's damage only as a transfer that does not advance.
fn damage(reply: &Value) -> String {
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
             replica to be up.\nIf this node has the only copy, restore a backup; a layout change waits up to an hour \
             for that copy, and then abandons it.\n"
        )
    });
    own.into_iter().chain(others).collect()
}

fn clock(reply: &Value) -> String {
    let warning = reply["clock_error_ms"].as_i64().filter(|&error| error != 0).map(|error| {
        let (by, way) =
            (span(error.unsigned_abs().div_ceil(1000)), if error > 0 { "ahead of" } else { "behind" });
        format!("WARNING: this node's clock is {by} {way} the others: synchronise the clocks\n")
    });
    warning.unwrap_or_default()
}

/// Describes what the sweep of deleted keys is waiting for.
fn sweep(reply: &Value) -> String {
    let nodes = spaced(&reply["sweep_waits_for"]);
    let mut out =
        nodes.map(|nodes| format!("the sweep of deleted keys is waiting for {nodes}\n")).unwrap_or_default();
    if reply["sweep_overdue"] == true {
        let hours = reply["sweep_wait_seconds"].as_u64().unwrap_or(0) / 3600;
        out += &format!(
            "WARNING: the sweep has been waiting for {hours} hours, and deleted keys take up space until it \
             completes. Restart or remove any member that is down, and free space on any node that is full.\n"
        );
    }
    out
}

/// Describes which nodes this node cannot reach, and which nodes report others as unresponsive.
fn doubts(members: &[Value]) -> String {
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
            "this node's latest write was not stored in time by {nodes}: check the network and their disks\n"
        )
    });
    let up: Vec<Value> = members.iter().filter(|member| member["state"] == "up").cloned().collect();
    let unheard = marked(&up, "unheard")
        .map(|nodes| format!("this node has not heard from {nodes} since it started, so they may be down\n"));
    silent.into_iter().chain(unheard).chain(apart).chain(late).chain(accused).collect()
}

/// Returns the names of the members whose `flag` is true, if there are any.
fn marked(members: &[Value], flag: &str) -> Option<String> {
    spaced(
        &members.iter().filter(|member| member[flag] == true).map(|member| member["node"].clone()).collect(),
    )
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
fn change(reply: &Value) -> String {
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

fn plan(reply: &Value) -> String {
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
    if let Some(full) = marked(nodes, "lacks_space") {
        out += &format!("\nWARNING: the change cannot finish until there is free disk space on {full}");
    }
    if let Some(leavers) = marked(nodes, "hands_over") {
        out += &format!(
            "\nkeep {leavers} running until the change ends; if a node has just died, finish its removal with --force"
        );
    }
    let is_forced = reply["forced"] == true;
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
        out += &format!("\nWARNING: {lost} slots have no responsive replica. All their keys will be lost.");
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
    fn the_status_warns_before_it_suggests_replacing_the_only_copy() {
        let warns = |(is_only, slots): (bool, Option<u32>)| {
            let old = serde_json::json!({
                "node": "n1", "address": "a", "state": "down",
                "slots": slots, "awaited": slots.is_none(), "only_copy": is_only,
            });
            successors(&[old, serde_json::json!({ "address": "a", "state": "up" })]).contains("abandon")
        };
        assert_eq!([(true, Some(9)), (true, None), (false, Some(9))].map(warns), [true, true, false]);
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
    fn the_status_suggests_only_an_abort_if_several_newcomers_are_down() {
        let dead =
            ["n4", "n5"].map(|node| serde_json::json!({ "node": node, "state": "down", "moving": true }));
        let advice = change(&serde_json::json!({ "abortable": true, "members": dead }));
        assert!(advice.contains("cluster abort") && !advice.contains("cluster remove"), "{advice}");
    }

    #[test]
    fn the_status_mentions_hot_slots_a_pause_and_an_overdue_sweep_only_if_there_are_any() {
        let calm = serde_json::json!({ "layout": 2, "hot_slots": [], "scaling_paused_seconds": 0 });
        let troubled = serde_json::json!({
            "layout": 2, "hot_slots": [5, 9], "scaling_paused_seconds": 600,
            "sweep_waits_for": ["n3"], "sweep_wait_seconds": 90_000, "sweep_overdue": true,
        });
        for part in ["hot slots", "paused", "sweep"] {
            assert!(!status(&calm).contains(part), "{part}");
        }
        for part in
            ["hot slots: 5 9", "another 10 min", "for n3\nWARNING: the sweep has been waiting for 25 hours"]
        {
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
