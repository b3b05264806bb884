//! Converts a run into a [`Plan`], which lists all of the run's operations and faults.
//!
//! The plan also lists the run's timing and therefore reproduces the run, with two exceptions: the adversary's faults
//! may differ in their details, and healed copies have different latencies.

use std::string::{String, ToString};
use std::sync::Arc;
use std::vec::Vec;

use toml::{Table, Value};

use super::failure::{Failure, LIMITS};
use super::plan::{Plan, Redraw, entropy, is_generated, list, set_span};
use super::{counts, faults};
use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::Options;
use crate::sim::drive::run::{self, Ended};
use crate::sim::judge::history;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::fault::Fault;
use crate::sim::world::operation::{End, Kind, Operation};
use crate::sim::world::timing::Timing;

/// The client group settings that apply to listed operations. The consistency knobs apply as well.
const KEPT: [&str; 3] = ["consistency", "sessions", "retry"];
/// The expectations that only keep a run from being vacuous.
const DEMONSTRATIONS: [&str; 5] = ["facts", "breaks", "at_least", "layouts", "during_change"];

/// Returns a copy of the scenario that records the timing of each run. Recording does not affect a run.
pub fn recording(scenario: &Scenario) -> Arc<Scenario> {
    let timing = if scenario.timing.is_known() { scenario.timing.clone() } else { Timing::recorded() };
    Arc::new(Scenario { timing, ..scenario.clone() })
}

/// Returns the plan for a run of `scenario`. `text` is the contents of the scenario file. The function repeats the run
/// if its timing was not recorded (see [`recording`]).
pub fn of(scenario: &Scenario, text: &str, ended: &Ended, failure: &Failure) -> Plan {
    if ended.world.timing().is_known() {
        return plan(text, ended, failure);
    }
    let again = run::run(recording(scenario), ended.seed, false, &mut |_| {});
    plan(text, &again, failure)
}

/// Returns the `listed` plan with the client groups of the scenario `text` in place of their operations, or `None` if
/// the scenario lists all operations itself. The timing is drawn from the seed.
pub fn generated(scenario: &Scenario, text: &str, listed: &Plan) -> Option<Plan> {
    let typed = groups(&mut text.parse().expect("the file has already been parsed"));
    let mut plan = Plan { timing: None, ..listed.clone() };
    for (index, (group, known)) in
        list(&mut plan.table, "clients").iter_mut().zip(&scenario.clients).enumerate()
    {
        let mut table = typed.get(index).and_then(Value::as_table).cloned().unwrap_or_default();
        if is_generated(&table) {
            // The default times depend on the length of the run, which is about to change.
            set_span(&mut table, "start", Duration(known.start.0));
            set_span(&mut table, "stop", Duration(known.stop.0));
            table.insert("count".into(), known.count.into());
            *group = table.into();
        }
    }
    plan.is_generated().then_some(plan)
}

/// Returns whether the scenario lists all its operations, or has the settings of a plan that generates them.
pub fn is_plan(scenario: &Scenario) -> bool {
    scenario.clients.iter().all(|group| group.script.is_listed())
        || (!scenario.needs_seed() && scenario.expect.idle)
}

/// Removes the client groups from a scenario file and returns them.
fn groups(table: &mut Table) -> Vec<Value> {
    match table.remove("clients") {
        Some(Value::Array(groups)) => groups,
        one => one.into_iter().collect(),
    }
}

/// Returns the scenario `text` as a file that repeats the run of `world` under any seed. Unlike a plan, it lists
/// nothing, so it is certain to give the same run.
pub fn unlisted(text: &str, world: &World) -> String {
    let mut table: Table = text.parse().expect("the file has already been parsed");
    table.remove("regression");
    table.insert("name".into(), world.scenario().name.0.clone().into());
    if let Some(run) = table.get_mut("run").and_then(Value::as_table_mut) {
        run.insert("entropy".into(), entropy(world.seed()));
    }
    table.to_string()
}

fn plan(text: &str, ended: &Ended, failure: &Failure) -> Plan {
    let mut table: Table = text.parse().expect("the file has already been parsed");
    let (world, clients) = (&ended.world, groups(&mut table));
    for drawn in ["regression", "rates", "swarm", "adversary", "fault"] {
        table.remove(drawn);
    }
    if let Some(run) = table.get_mut("run").and_then(Value::as_table_mut) {
        run.retain(|key, _| key != "timing" && key != "entropy");
        if run.get_mut("casualties").and_then(|it| it.as_table_mut()?.remove("at")).is_some() {
            set_span(run, "duration", world.scenario().duration);
        }
    }
    if let Some(network) = table.get_mut("network").and_then(Value::as_table_mut) {
        // The following settings are redundant, because the world's list of faults already covers their effects.
        for fault in ["corruption", "reordering", "bytes_per_second"] {
            network.remove(fault);
        }
    }
    let scenario = world.scenario();
    table.insert("name".into(), scenario.name.0.clone().into());
    let faults = world.faults().iter().zip(world.effects()).filter_map(|(fault, effect)| {
        // A targeted fault follows the event that has revealed its target. At the same moment, a listed fault would
        // precede it. Its end must not move, because the end may reveal the next target.
        let at = if fault.aim.is_some() { effect.began.map(|_| fault.at + Duration(1))? } else { fault.at };
        let lasts = fault.lasts.map(|lasts| (fault.at + lasts).since(at));
        faults::entry(&Fault { lasts, ..fault.clone() }, at, scenario.duration, scenario.nodes.len())
    });
    table.insert("fault".into(), Value::Array(faults.collect()));
    let mut groups: Vec<Table> = Vec::new();
    for (index, operations) in operations(world).into_iter().enumerate() {
        let mut group = clients.get(index).and_then(Value::as_table).cloned().unwrap_or_default();
        group.retain(|key, _| KEPT.contains(&key) || Options::NAMES.contains(&key));
        group.insert("operations".into(), Value::Array(operations));
        groups.push(group);
    }
    table.insert("clients".into(), groups.into());
    let timing = Some(world.timing().made().into());
    let mut plan = Plan { table, timing, seed: world.seed(), redraw: Redraw::Usual };
    if let Some(expect) = plan.table.get_mut("expect").and_then(Value::as_table_mut) {
        counts::restate(expect, ended, &failure.check);
    }
    expect_only(&mut plan, failure);
    plan
}

/// Drops all expectations that are unrelated to the failure. Also permits runs in which faults have no effect or all
/// operations fail, because either may be true of the smallest failing run.
fn expect_only(plan: &mut Plan, failure: &Failure) {
    plan.set("expect", "idle", true.into());
    if let Some(run) = plan.table.get_mut("run").and_then(Value::as_table_mut) {
        run.retain(|key, _| key != "epilogue" || ["epilogue", "panic"].contains(&failure.check.as_str()));
    }
    let Some(expect) = plan.table.get_mut("expect").and_then(Value::as_table_mut) else { return };
    expect.retain(|key, _| !DEMONSTRATIONS.contains(&key));
    expect.retain(|key, _| LIMITS.iter().all(|&(limit, check)| limit != key || check == failure.check));
    expect.retain(|key, _| !["cleanup", "endurance"].contains(&key) || key == failure.check);
    if let Some(holds) = expect.get_mut("holds").and_then(Value::as_array_mut) {
        holds.retain(|name| name.as_str() == Some(&failure.check));
    }
    expect.retain(|_, value| value.as_array().is_none_or(|list| !list.is_empty()));
}

/// Returns each client group's operations.
fn operations(world: &World) -> Vec<Vec<Value>> {
    let groups = &world.scenario().clients;
    let mut listed = std::vec![Vec::new(); groups.len()];
    let mut told = SortedMap::new();
    // Each client's last request, with its position in the group's list.
    let mut last: SortedMap<u32, (RequestId, usize)> = SortedMap::new();
    for operation in world.history() {
        let (context, group) =
            (context(operation, &mut told), world.clients[operation.client as usize].group);
        let operations: &mut Vec<Value> = &mut listed[group];
        let retried = last.get(&operation.client).filter(|(id, _)| operation.request == Some(*id));
        if let Some(first) = retried.and_then(|&(_, at)| operations[at].as_table_mut()) {
            list(first, "retries").push(["n", &operation.node.to_string()].concat().into());
            continue;
        }
        last.extend(operation.request.map(|id| (operation.client, (id, operations.len()))));
        let first: u32 = groups[..group].iter().map(|plan| plan.count).sum();
        operations.push(entry(operation, operation.client - first, context));
    }
    listed
}

/// Returns the name of the context that an operation carries, and updates `told` with the context from the operation's
/// response. `told` holds the latest response context for each client and key.
fn context(operation: &Operation, told: &mut SortedMap<(u32, Bytes), Bytes>) -> Option<&'static str> {
    let place = (operation.client, operation.key.clone());
    let name = match &operation.context {
        _ if operation.kind == Kind::Get => None,
        None => None,
        Some(context) if context.is_empty() => Some("empty"),
        context if context.as_ref() == told.get(&place) => Some("response"),
        Some(_) => Some("write"),
    };
    if let End::Found { context, .. } | End::Written { context, .. } = &operation.result {
        told.insert(place, context.clone());
    }
    name
}

fn entry(operation: &Operation, client: u32, context: Option<&str>) -> Value {
    let Operation { kind, key, value, start, node, lifetime, .. } = operation;
    let mut table = Table::new();
    set_span(&mut table, "at", Duration(start.0));
    table.insert("client".into(), Value::from(client));
    table.insert("op".into(), kind.name().into());
    table.insert("key".into(), history::text(key).into());
    if let Some(value) = value {
        // Clients pad their values with dots.
        let text = history::text(value);
        let short = text.trim_end_matches('.');
        table.insert("value".into(), short.into());
        if short.len() < text.len() {
            table.insert("bytes".into(), Value::from(text.len() as u32));
        }
    }
    table.extend(context.map(|context| (String::from("context"), Value::from(context))));
    if let Some(lifetime) = lifetime.filter(|_| operation.is_write()) {
        set_span(&mut table, "expires", Instant(lifetime.sure_until_ns).since(*start));
    }
    table.insert("node".into(), ["n", &node.to_string()].concat().into());
    table.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::scenario::verdict::Verdict;

    fn failure() -> Failure {
        Failure::new(Verdict::Safety, "none", "none")
    }

    #[test]
    fn the_plan_for_a_run_keeps_the_nodes_of_retries_and_the_moments_of_targeted_faults() {
        let text = "[cluster]\nnodes = 4\nrequest_timeout = '100ms'\n[run]\nduration = '5s'\nheal_every = '0s'\n\
            [clients]\ncount = 12\nkeys = 9\nretry = 3\ntimeout = '60ms'\n\
            [adversary]\nevery = '200ms'\naims = ['rare-path']\nkinds = ['crash']";
        let read = |text: &str| Arc::new(Scenario::read(text, "aimed").expect("a scenario"));
        let ended = run::run(read(text), 1, false, &mut |_| {});
        let plan = of(&read(text), text, &ended, &failure()).text();
        assert!(plan.contains("retries") && plan.contains("crash"));
        let course = |ended: &Ended| {
            Vec::from_iter(ended.world.history().iter().map(|one| (one.node, one.result.clone())))
        };
        assert_eq!(course(&ended), course(&run::run(read(&plan), 2, false, &mut |_| {})));
    }

    #[test]
    fn a_plan_keeps_only_the_limits_of_the_failed_check() {
        let text = "[cluster]\nnodes = 1\n[run]\nduration = '1s'\n[clients]\ncount = 1\nkeys = 1\n\
            [expect]\nfailures = 3\nnever = ['member_down']\nserved = { from = '500ms' }\nlast_read.k0 = ['1']";
        let scenario = Scenario::read(text, "limits").expect("a scenario");
        let ended = run::run(Arc::new(scenario.clone()), 1, false, &mut |_| {});
        for (check, kept) in [("availability", "failures idle"), ("never", "idle never"), ("durable", "idle")]
        {
            let plan = of(&scenario, text, &ended, &Failure { check: check.into(), ..failure() });
            let expect = plan.table["expect"].as_table().expect("a table");
            assert_eq!(Vec::from_iter(expect.keys().cloned()).join(" "), kept);
        }
    }
}
