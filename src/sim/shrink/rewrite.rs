//! Functions that return a simplified copy of a plan. They drop operations and faults that no longer apply, such as
//! faults on a removed node.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use toml::{Table, Value};

use super::load;
use super::plan::{Part, Plan, list, set_span, span};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::file::table_of;
use crate::sim::scenario::swarm::draws;
use crate::sim::world::handlers::CRASH_WITHIN;
use crate::sim::world::timing::{Choice, NEAR};

/// Ends the run at `end` and drops everything that would start later.
pub fn until(plan: &Plan, end: Duration) -> Plan {
    let is_before = |entry: &Table| span(entry, "at").is_some_and(|at| at < end);
    let groups: Vec<&[Value]> = plan.groups().collect();
    let mut plan = plan.keeping(&|part| match *part {
        Part::Operation(group, index) => groups[group][index].as_table().is_some_and(is_before),
        _ => true,
    });
    plan.faults_mut().retain_mut(|fault| {
        body(fault).is_some_and(|body| {
            if let (Some(at), Some(lasts)) = (span(body, "at"), span(body, "for")) {
                set_span(body, "for", lasts.min(Duration(end.0.saturating_sub(at.0))));
            }
            is_before(body)
        })
    });
    load::stop_by(&mut plan, end);
    set_end(&mut plan, end);
    plan
}

/// Drops the faults that have ended by `start`. A fault without a duration ends as soon as it begins.
pub fn without_faults_before(plan: &Plan, start: Duration) -> Plan {
    let mut plan = plan.clone();
    plan.faults_mut().retain_mut(|fault| {
        let end = |body: &mut Table| ["at", "for"].map(|key| span(body, key).unwrap_or_default().0);
        body(fault).map(end).is_some_and(|[at, lasts]| at + lasts >= start.0)
    });
    plan
}

/// Adds a partition that cuts the link between two nodes from `at` to `end`. If the same node is given twice, the
/// partition isolates that node.
pub fn with_cut(plan: &Plan, nodes: [usize; 2], at: Duration, end: Duration) -> Plan {
    let nodes = SortedSet::from(nodes);
    let groups: Vec<Vec<String>> = nodes.iter().map(|node| [format!("n{}", node + 1)].into()).collect();
    let mut body = table_of([("groups".into(), groups.into())]);
    body.extend((nodes.len() > 1 && plan.nodes() > 2).then(|| ("partial".into(), true.into())));
    set_span(&mut body, "at", at);
    set_span(&mut body, "for", Duration(end.0 - at.0));
    let mut plan = plan.clone();
    plan.faults_mut().push(table_of([("partition".into(), body.into())]).into());
    plan
}

/// Makes every crash strike at the given point in the node's execution.
pub fn with_crashes_on(plan: &Plan, moment: &str) -> Plan {
    let mut plan = plan.clone();
    for crash in plan.faults_mut().iter_mut().filter_map(|fault| fault.get_mut("crash")?.as_table_mut()) {
        crash.insert("on".into(), moment.into());
    }
    plan
}

/// Starts each `stop` so early that it strikes an idle node at the time at which it would strike a busy one. A stop
/// waits for unsynced data, so without load it would fall behind the operations and faults that used to follow it.
pub fn with_early_stops(mut plan: Plan) -> Plan {
    for stop in plan.faults_mut().iter_mut().filter_map(|fault| fault.get_mut("stop")?.as_table_mut()) {
        if let Some(at) = span(stop, "at").filter(|at| *at > CRASH_WITHIN) {
            set_span(stop, "at", Duration(at.0 - CRASH_WITHIN.0));
        }
    }
    plan
}

/// Shortens pauses (periods in which nothing starts or ends) to at most `longest`. If `only` is set, shortens only the
/// pause with that index. Otherwise, shortens every pause except the one before the first operation or fault.
pub fn with_pauses(plan: &Plan, longest: Duration, only: Option<usize>) -> Plan {
    let moments = moments(plan);
    let (mut before, mut shown) = (0, 0);
    let mut new = SortedMap::new();
    for (index, at) in moments.into_iter().enumerate() {
        let pause = at - before;
        let is_meant = only.map_or(index > 1, |only| only == index);
        shown += if is_meant { pause.min(longest.0) } else { pause };
        new.insert(at, shown);
        before = at;
    }
    moved(plan, &|at| Duration(new.get(&at.0).copied().unwrap_or(at.0)))
}

/// Returns the number of pauses. Pause 0 is always empty, and pause 1 is the time before the first operation or fault.
pub fn pauses(plan: &Plan) -> usize {
    moments(plan).len()
}

/// Rounds all times down to a multiple of `unit`, except the end of the run, which is rounded up.
pub fn rounded(plan: &Plan, unit: Duration) -> Plan {
    let mut rounded = moved(plan, &|at| Duration(at.0 / unit.0 * unit.0));
    set_end(&mut rounded, Duration(plan.duration().0.div_ceil(unit.0) * unit.0));
    rounded
}

/// Keeps only the first `nodes` nodes. Operations addressed to removed nodes are redirected to the remaining ones.
pub fn with_nodes(plan: &Plan, nodes: usize) -> Plan {
    let mut plan = plan.clone();
    let number = |name: &Value| name.as_str()?.strip_prefix('n')?.parse::<usize>().ok();
    for operation in plan.groups_mut().flatten().filter_map(Value::as_table_mut) {
        operation.remove("retries");
        if let Some(node) = operation.get("node").and_then(number) {
            operation.insert("node".into(), format!("n{}", (node - 1) % nodes + 1).into());
        }
    }
    let is_left = |name: &Value| number(name).is_none_or(|number| number <= nodes);
    plan.faults_mut().retain_mut(|fault| {
        let Some(body) = body(fault) else { return false };
        for key in ["from", "to", "nodes", "join", "leave"] {
            if let Some(names) = body.get_mut(key).and_then(Value::as_array_mut) {
                names.retain(is_left);
            }
        }
        if let Some(groups) = body.get_mut("groups").and_then(Value::as_array_mut) {
            groups.iter_mut().filter_map(Value::as_array_mut).for_each(|names| names.retain(is_left));
            groups.retain(|names| names.as_array().is_some_and(|names| !names.is_empty()));
        }
        body.get("node").is_none_or(is_left)
    });
    if let Some(casualties) = plan.casualties_mut() {
        list(casualties, "nodes").retain(is_left);
    }
    plan.change_choices(|choice| (choice.subject.from.max(choice.subject.to) < nodes).then_some(choice));
    plan.set("cluster", "nodes", Value::from(nodes as u32));
    if let Some(cluster) = plan.table.get_mut("cluster").and_then(Value::as_table_mut) {
        for key in ["zones", "hosts", "capacities"] {
            if let Some(list) = cluster.get_mut(key).and_then(Value::as_array_mut) {
                list.truncate(nodes);
            }
        }
    }
    plan
}

/// Drops client groups that have no operations. Renumbers the clients and the put values consecutively. If `keys` is
/// true, also renumbers the keys.
pub fn renamed(plan: &Plan, keys: bool) -> Plan {
    let mut plan = plan.clone();
    if let Some(groups) = plan.table.get_mut("clients").and_then(Value::as_array_mut) {
        let is_idle =
            |group: &Value| group.get("operations").and_then(Value::as_array).is_none_or(Vec::is_empty);
        // Always keep one group, because a scenario with no groups would get random clients.
        let last = groups.iter().rposition(|group| !is_idle(group)).unwrap_or_default();
        let mut index = 0..;
        groups.retain(|group| index.next() == Some(last) || !is_idle(group));
    }
    let mut names: SortedMap<String, usize> = SortedMap::new();
    let mut values = 0;
    for operations in plan.groups_mut() {
        let client =
            |operation: &Value| operation.get("client").and_then(Value::as_integer).unwrap_or_default();
        let clients: SortedSet<i64> = operations.iter().map(client).collect();
        for operation in operations.iter_mut() {
            let place = clients.range(..client(operation)).count() as u32;
            let Some(operation) = operation.as_table_mut() else { continue };
            operation.insert("client".into(), place.into());
            if operation.get("op").and_then(Value::as_str) == Some("put") {
                values += 1;
                operation.insert("value".into(), values.to_string().into());
            }
            let key = operation.get("key").and_then(Value::as_str).unwrap_or_default();
            let count = names.len();
            let number = *names.entry(key.into()).or_insert(count);
            if let Some(letter) = key.chars().next().filter(|_| keys) {
                operation.insert("key".into(), format!("{letter}{number}").into());
            }
        }
    }
    plan
}

/// Pads the value of every put to the given size, or removes all padding.
pub fn padded(plan: &Plan, bytes: Option<u32>) -> Plan {
    let mut plan = plan.clone();
    for operation in plan.groups_mut().flatten().filter_map(Value::as_table_mut) {
        if operation.get("op").and_then(Value::as_str) == Some("put") {
            operation.remove("bytes");
            operation.extend(bytes.map(|bytes| ("bytes".into(), bytes.into())));
        }
    }
    plan
}

/// Makes every put fill a memtable, so that even a few operations trigger flushes and compactions. Returns `None` if
/// the plan does not set the memtable size, because the run is then too short to flush anything.
pub fn crowded(plan: &Plan) -> Option<Plan> {
    const SMALLEST: u32 = 4_096;
    let sets = |name: &&str| plan.table.get(*name).is_some_and(|table| table.get("memtable_bytes").is_some());
    let table = ["storage", "limits"].into_iter().find(sets)?;
    let mut plan = padded(plan, Some(SMALLEST));
    plan.set(table, "memtable_bytes", SMALLEST.into());
    Some(plan)
}

/// Returns the table containing a fault's parameters.
fn body(fault: &mut Value) -> Option<&mut Table> {
    fault.as_table_mut()?.iter_mut().next()?.1.as_table_mut()
}

fn set_end(plan: &mut Plan, end: Duration) {
    plan.set("run", "duration", draws::span(end));
}

/// Returns all start and end times in the plan, including the end of the run.
fn moments(plan: &Plan) -> SortedSet<u64> {
    let mut moments = SortedSet::from([0, plan.duration().0]);
    let operations = plan.groups().flatten().filter_map(Value::as_table);
    moments.extend(operations.filter_map(|operation| span(operation, "at")).map(|at| at.0));
    let bodies = plan.faults().iter().filter_map(|fault| fault.as_table()?.values().next()?.as_table());
    for body in bodies {
        let at = span(body, "at").unwrap_or_default();
        let of = |key| span(body, key).unwrap_or_default().0;
        moments.extend([at.0, at.0 + of("for"), at.0.saturating_sub(of("age"))]);
    }
    moments
}

/// Remaps every time in a plan using `to`.
fn moved(plan: &Plan, to: &dyn Fn(Duration) -> Duration) -> Plan {
    let mut plan = plan.clone();
    let end = to(plan.duration());
    // A timing choice keeps its offset from the preceding moment, unless it falls in the removed part of a pause.
    let moments = moments(&plan);
    plan.change_choices(|choice| {
        let before = *moments.range(..=choice.at.0).next_back()?;
        let at = to(Duration(before)).0 + (choice.at.0 - before);
        let next = moments.range(before + 1..).next();
        next.is_none_or(|next| at <= to(Duration(*next)).0 + NEAR.0)
            .then_some(Choice { at: Instant(at), ..choice })
    });
    for operation in plan.groups_mut().flatten().filter_map(Value::as_table_mut) {
        let at = span(operation, "at").unwrap_or_default();
        set_span(operation, "at", to(at));
    }
    let bodies: Vec<&mut Table> = plan.faults_mut().iter_mut().filter_map(body).collect();
    for body in bodies {
        let at = span(body, "at").unwrap_or_default();
        set_span(body, "at", to(at));
        if let Some(lasts) = span(body, "for") {
            set_span(body, "for", Duration(to(Duration(at.0 + lasts.0)).0 - to(at).0));
        }
        if let Some(age) = span(body, "age") {
            set_span(body, "age", Duration(to(at).0 - to(Duration(at.0.saturating_sub(age.0))).0));
        }
    }
    set_end(&mut plan, end);
    plan
}
