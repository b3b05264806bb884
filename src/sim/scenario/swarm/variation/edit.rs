//! The edits that turn a scenario into a variation. New faults and clients are borrowed from the random worlds.

use std::format;

use toml::Value;

use super::timeline::{
    any, any_entry, entries, faults, index, moment, names, near, scripts, set_time, settings, time,
};
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::sim::scenario::Scenario;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{log, log_span, percent, pick};
use crate::sim::scenario::swarm::{cluster, drill, selective};

/// Changes a draft, which so far describes the given scenario. Returns `None` if there is nothing to change.
type Edit = fn(&mut Draft, &Scenario, &mut Stream) -> Option<()>;

/// An edit that is listed twice is twice as likely.
pub const EDITS: [Edit; 18] = [
    shift,
    shift,
    insert_time,
    stretch,
    retarget,
    remove_fault,
    repeat_fault,
    substitute_fault,
    add_fault,
    add_fault,
    add_fault,
    add_selective_fault,
    add_adversary,
    add_handicap,
    lower_limits,
    add_clients,
    add_operation,
    add_operation,
];

fn shift(draft: &mut Draft, _: &Scenario, draws: &mut Stream) -> Option<()> {
    let entry = any_entry(&mut draft.made, draws)?;
    set_time(entry, "at", near(time(entry, "at")?, draws));
    Some(())
}

/// Postpones everything after some moment, and prolongs the faults that are active at that moment.
fn insert_time(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let from = moment(&mut draft.made, scenario, draws);
    let gap = log_span(draws, Duration::from_millis(16), Duration::from_secs(16));
    let later = |time: Duration| Duration(time.0.saturating_add(gap.0));
    for of_faults in [true, false] {
        for entry in entries(&mut draft.made, of_faults) {
            match (time(entry, "at")?, time(entry, "for")) {
                (at, _) if at > from => set_time(entry, "at", later(at)),
                (at, Some(lasts)) if lasts.0 > from.0 - at.0 => set_time(entry, "for", later(lasts)),
                _ => {}
            }
        }
    }
    set_time(draft.made.get_mut("run")?.as_table_mut()?, "duration", later(scenario.duration));
    Some(())
}

fn stretch(draft: &mut Draft, _: &Scenario, draws: &mut Stream) -> Option<()> {
    let fault = any(entries(&mut draft.made, true), draws)?;
    let lasts = time(fault, "for")?;
    set_time(fault, "for", log_span(draws, lasts.divided(8), lasts.saturating_mul(8)));
    Some(())
}

fn retarget(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    *any_entry(&mut draft.made, draws)?.get_mut("node")? = names(scenario, draws).pop()?.into();
    Some(())
}

fn remove_fault(draft: &mut Draft, _: &Scenario, draws: &mut Stream) -> Option<()> {
    let faults = faults(&mut draft.made)?;
    faults.remove(index(faults, draws)?);
    Some(())
}

fn repeat_fault(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let at = moment(&mut draft.made, scenario, draws);
    let faults = faults(&mut draft.made)?;
    let mut copy = faults[index(faults, draws)?].clone();
    let settings = settings(&mut copy)?;
    set_time(settings, "at", at);
    if let Some(node) = settings.get_mut("node").filter(|_| percent(draws, 60)) {
        *node = names(scenario, draws).pop()?.into();
    }
    faults.push(copy);
    Some(())
}

/// Replaces a fault with another kind of fault that hits the same node at the same time.
fn substitute_fault(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let faults = faults(&mut draft.made)?;
    let mut old = faults.remove(index(faults, draws)?);
    let (old, mut names) = (settings(&mut old)?, names(scenario, draws));
    let victim = names.iter().position(|name| old.get("node").and_then(Value::as_str) == Some(name))?;
    names.swap(0, victim);
    let (at, lasts) = (time(old, "at")?, time(old, "for")?);
    drill::add_strike(draft, names, (at, lasts), scenario.duration, draws)
}

fn add_fault(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let at = moment(&mut draft.made, scenario, draws);
    let lasts = log_span(draws, Duration::from_millis(128), Duration::from_secs(8));
    drill::add_strike(draft, names(scenario, draws), (at, lasts), scenario.duration, draws)
}

fn add_selective_fault(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let at = moment(&mut draft.made, scenario, draws).as_millis();
    let when = format!("at = '{at}ms', for = '{}ms'", log(draws, 256, 8_000));
    let nodes = Some(scenario.nodes.len() as u64).filter(|&nodes| nodes > 1)?;
    draft.push("fault", &selective::any(&when, nodes, draws));
    Some(())
}

fn add_adversary(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let every = scenario.duration.divided(log(draws, 2, 15)).as_millis();
    let aims = if percent(draws, 70) { "aims = ['rare-path']" } else { "" };
    let adversary = format!("every = '{every}ms'\nfor = {{ min = '10ms', max = '2s' }}\n{aims}");
    draft.made.insert("adversary".into(), Value::Table(adversary.parse().ok()?));
    Some(())
}

fn add_handicap(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    drill::add_handicap(draft, scenario.nodes.len() as u64, scenario.duration, draws);
    Some(())
}

fn lower_limits(draft: &mut Draft, _: &Scenario, _: &mut Stream) -> Option<()> {
    cluster::draw_limits(draft);
    Some(())
}

fn add_clients(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    drill::add_workload(draft, scenario.nodes.len() as u64, scenario.duration, draws);
    Some(())
}

/// Adds a read or a delete of a key that a listed operation uses.
fn add_operation(draft: &mut Draft, scenario: &Scenario, draws: &mut Stream) -> Option<()> {
    let at = moment(&mut draft.made, scenario, draws);
    let script = any(scripts(&mut draft.made), draws)?;
    let mut operation = script[index(script, draws)?].as_table()?.clone();
    operation.retain(|key, _| ["client", "key"].contains(&key));
    operation.insert("op".into(), pick(draws, &["get", "get", "del"]).into());
    operation.insert("node".into(), names(scenario, draws).pop()?.into());
    set_time(&mut operation, "at", at);
    script.push(operation.into());
    Some(())
}
