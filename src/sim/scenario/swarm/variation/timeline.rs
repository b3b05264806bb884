//! Access to the parts of a scenario file that have a time: its faults and its listed operations.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::{Table, Value};

use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::sim::scenario::Scenario;
use crate::sim::scenario::swarm::draws::{log, percent, pick, span};

/// Returns the list of faults. Each is a table whose only key names the kind of fault.
pub fn faults(file: &mut Table) -> Option<&mut Vec<Value>> {
    file.get_mut("fault")?.as_array_mut()
}

/// Returns the settings of an entry in the list of faults.
pub fn settings(fault: &mut Value) -> Option<&mut Table> {
    fault.as_table_mut()?.iter_mut().next()?.1.as_table_mut()
}

/// Returns the list of operations of each group of clients that has one.
pub fn scripts(file: &mut Table) -> Vec<&mut Vec<Value>> {
    let groups = file.get_mut("clients").and_then(Value::as_array_mut).into_iter().flatten();
    groups.filter_map(|group| group.get_mut("operations")?.as_array_mut()).collect()
}

/// Returns the settings of all faults, or those of all listed operations.
pub fn entries(file: &mut Table, of_faults: bool) -> Vec<&mut Table> {
    match of_faults {
        true => faults(file).into_iter().flatten().filter_map(settings).collect(),
        false => scripts(file).into_iter().flatten().filter_map(Value::as_table_mut).collect(),
    }
}

/// Returns the settings of a random fault or, less often, of a listed operation.
pub fn any_entry<'a>(file: &'a mut Table, draws: &mut Stream) -> Option<&'a mut Table> {
    any(entries(file, percent(draws, 70)), draws)
}

pub fn any<T>(mut items: Vec<T>, draws: &mut Stream) -> Option<T> {
    index(&items, draws).map(|index| items.swap_remove(index))
}

pub fn index<T>(items: &[T], draws: &mut Stream) -> Option<usize> {
    (!items.is_empty()).then(|| draws.below(items.len() as u64) as usize)
}

pub fn time(entry: &Table, key: &str) -> Option<Duration> {
    Duration::parse(entry.get(key)?.as_str()?)
}

pub fn set_time(entry: &mut Table, key: &str, time: Duration) {
    entry.insert(key.into(), span(time));
}

/// Returns a time near `time`. Distances of milliseconds are as likely as distances of seconds.
pub fn near(time: Duration, draws: &mut Stream) -> Duration {
    let distance = Duration::from_micros(log(draws, 256, 4_000_000)).0;
    Duration(if percent(draws, 60) {
        time.0.saturating_add(distance)
    } else {
        time.0.saturating_sub(distance)
    })
}

/// Returns a time near an operation, or near the start or the end of a fault. If there is neither, any time will do.
pub fn moment(file: &mut Table, scenario: &Scenario, draws: &mut Stream) -> Duration {
    let anchor = any_entry(file, draws).and_then(|entry| {
        let lasts = time(entry, "for").unwrap_or_default();
        Some(Duration(time(entry, "at")?.0.saturating_add(pick(draws, &[0, lasts.0]))))
    });
    let anchor = anchor.unwrap_or_else(|| Duration(draws.below(scenario.duration.0.max(1))));
    near(anchor, draws)
}

/// Returns the names of all nodes in random order.
pub fn names(scenario: &Scenario, draws: &mut Stream) -> Vec<String> {
    let mut names: Vec<String> = (1..=scenario.nodes.len()).map(|node| format!("n{node}")).collect();
    draws.shuffle(&mut names);
    names
}
