//! [`Plan`]: the contents of a scenario file that lists every operation and every fault of a run.
//!
//! Each attempt serialises the plan as a scenario file and runs it. Only the timing is passed directly, because a long
//! run involves hundreds of thousands of timing choices.

use std::format;
use std::string::{String, ToString};
use std::sync::Arc;
use std::vec::Vec;

use toml::{Table, Value};

use crate::base::sorted::OrderBy;
use crate::base::time::Duration;
use crate::file::table_of;
use crate::sim::scenario::swarm::draws;
use crate::sim::world::timing::{self, Choice};

/// The order of tables in a file, and of keys on a line. Unlisted keys follow in alphabetical order.
const ORDER: [&str; 24] = [
    "name", "edition", "run", "cluster", "limits", "storage", "network", "disk", "clocks", "clients",
    "fault", "expect", "at", "for", "client", "op", "key", "value", "bytes", "what", "node", "to", "takes",
    "again",
];

/// The tables whose settings can be removed. The cluster settings and the clients' request settings are kept, because
/// they determine what the cluster promises. So are those in `[run]`, which determine how a run is judged: with another
/// `settle`, even a correct store may fail.
pub const REMOVABLE: [&str; 6] = ["limits", "storage", "network", "disk", "clocks", "expect"];

/// A removable part of a plan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A setting, identified by its table and its key.
    Setting(String, String),
    /// A fault, identified by its index.
    Fault(usize),
    /// An operation, identified by its group's index and its index within the group.
    Operation(usize, usize),
    /// A timing choice, identified by its index.
    Choice(usize),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub table: Table,
    /// The timing choices that deviate from the default (calm) timing, or `None` if all choices are drawn from the
    /// seed.
    pub timing: Option<Arc<[Choice]>>,
    /// The seed for everything that the plan does not list, such as the nodes' random numbers. The file stores it as
    /// `run.entropy`.
    pub seed: u64,
    pub redraw: Redraw,
}

/// How an attempt draws new timing choices for a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redraw {
    /// Draws the choices as the scenario specifies.
    Usual,
    /// See [`Timing::starved`](timing::Timing::starved).
    Starved,
    /// See [`Timing::rough`](timing::Timing::rough).
    Rough,
}

impl Plan {
    /// Returns the removable settings.
    pub fn setting_parts(&self) -> Vec<Part> {
        let mut parts = Vec::new();
        for name in REMOVABLE {
            let settings = self.table.get(name).and_then(Value::as_table);
            // Without `idle`, a plan could be vacuous instead of passing once its bug is fixed.
            let keys = settings.into_iter().flat_map(Table::keys).filter(|key| *key != "idle");
            parts.extend(keys.map(|key| Part::Setting(name.into(), key.clone())));
        }
        parts.sort_unstable();
        parts
    }

    pub fn fault_parts(&self) -> Vec<Part> {
        (0..self.faults().len()).map(Part::Fault).collect()
    }

    pub fn operation_parts(&self) -> Vec<Part> {
        let groups = self.groups().enumerate();
        groups
            .flat_map(|(group, all)| (0..all.len()).map(move |index| Part::Operation(group, index)))
            .collect()
    }

    pub fn choice_parts(&self) -> Vec<Part> {
        (0..self.choices().len()).map(Part::Choice).collect()
    }

    /// Returns a copy of the plan with only the parts for which `is_kept` returns true. Discarded operations are never
    /// copied, because there may be tens of thousands of them.
    pub fn keeping(&self, is_kept: &dyn Fn(&Part) -> bool) -> Plan {
        let others = |table: &Table, but: &str| -> Table {
            let others = table.iter().filter(|(key, _)| *key != but);
            table_of(others.map(|(key, value)| (key.clone(), value.clone())))
        };
        let mut table = others(&self.table, "clients");
        for name in REMOVABLE {
            if let Some(settings) = table.get_mut(name).and_then(Value::as_table_mut) {
                settings.retain(|key, _| is_kept(&Part::Setting(name.into(), key.into())));
            }
        }
        table.insert("fault".into(), kept(self.faults(), |index| is_kept(&Part::Fault(index))).into());
        let groups = self.table.get("clients").and_then(Value::as_array).into_iter().flatten();
        for (number, (group, operations)) in groups.filter_map(Value::as_table).zip(self.groups()).enumerate()
        {
            let mut copy = others(group, "operations");
            if !is_generated(group) {
                let operations = kept(operations, |index| is_kept(&Part::Operation(number, index)));
                copy.insert("operations".into(), operations.into());
            }
            list(&mut table, "clients").push(copy.into());
        }
        let timing = self.timing.as_ref().map(|all| kept(all, |index| is_kept(&Part::Choice(index))).into());
        Plan { table, timing, ..*self }
    }

    pub fn choices(&self) -> &[Choice] {
        self.timing.as_deref().unwrap_or_default()
    }

    /// Replaces each listed choice with the result of `change`, or drops the choice if the result is `None`.
    pub fn change_choices(&mut self, change: impl Fn(Choice) -> Option<Choice>) {
        self.timing = self.timing.as_ref().map(|all| all.iter().copied().filter_map(change).collect());
    }

    pub fn nodes(&self) -> usize {
        let nodes = self.table.get("cluster").and_then(|cluster| cluster.get("nodes")?.as_integer());
        nodes.and_then(|nodes| usize::try_from(nodes).ok()).unwrap_or(1)
    }

    pub fn casualties_mut(&mut self) -> Option<&mut Table> {
        self.table.get_mut("run")?.get_mut("casualties")?.as_table_mut()
    }

    pub fn faults(&self) -> &[Value] {
        self.table.get("fault").and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    /// Returns the time at which each fault starts.
    pub fn fault_starts(&self) -> Vec<Duration> {
        let bodies = self.faults().iter().filter_map(|fault| fault.as_table()?.values().next()?.as_table());
        bodies.filter_map(|body| span(body, "at")).collect()
    }

    pub fn faults_mut(&mut self) -> &mut Vec<Value> {
        list(&mut self.table, "fault")
    }

    /// Returns each client group's listed operations.
    pub fn groups(&self) -> impl Iterator<Item = &[Value]> {
        let groups = self.table.get("clients").and_then(Value::as_array).into_iter().flatten();
        groups.map(|group| group.get("operations").and_then(Value::as_array).map_or(&[][..], Vec::as_slice))
    }

    pub fn groups_mut(&mut self) -> impl Iterator<Item = &mut Vec<Value>> {
        let groups = list(&mut self.table, "clients").iter_mut().filter_map(Value::as_table_mut);
        groups.map(|group| list(group, "operations"))
    }

    /// Returns whether any client group generates its operations instead of listing them (see
    /// [`load`](super::load)).
    pub fn is_generated(&self) -> bool {
        let groups = self.table.get("clients").and_then(Value::as_array).into_iter().flatten();
        groups.filter_map(Value::as_table).any(is_generated)
    }

    /// Returns the number of listed operations.
    pub fn operations(&self) -> usize {
        self.groups().map(<[Value]>::len).sum()
    }

    pub fn duration(&self) -> Duration {
        self.table.get("run").and_then(|run| span(run.as_table()?, "duration")).unwrap_or_default()
    }

    /// Sets a value in one of the tables, creating the table if necessary.
    pub fn set(&mut self, table: &str, key: &str, value: Value) {
        let entry = self.table.entry(table).or_insert_with(|| Table::new().into());
        if let Some(entry) = entry.as_table_mut() {
            entry.insert(key.into(), value);
        }
    }

    /// Serialises the plan as a scenario file, with one line per operation, fault and choice.
    pub fn text(&self) -> String {
        let mut plan = self.clone();
        plan.set("run", "entropy", entropy(self.seed));
        if let Some(choices) = &self.timing {
            let mut choices = choices.to_vec();
            choices.order_by_key(|choice| choice.at);
            plan.set("run", "timing", Value::Array(choices.iter().map(entry).collect()));
        }
        plan.text_without_timing()
    }

    /// Serialises the plan without its timing and its seed.
    pub fn text_without_timing(&self) -> String {
        let mut text = String::new();
        for (name, value) in sorted(&self.table) {
            match value {
                Value::Table(table) if table.is_empty() => {}
                Value::Table(table) => text.push_str(&section(&format!("[{name}]"), table)),
                Value::Array(tables) => {
                    let title = if tables.len() == 1 && name == "clients" {
                        "[clients]"
                    } else {
                        &format!("[[{name}]]")
                    };
                    let tables = tables.iter().filter_map(Value::as_table);
                    tables.for_each(|table| text.push_str(&section(title, table)));
                }
                value => text.push_str(&format!("{name} = {value}\n")),
            }
        }
        text
    }
}

/// Converts a seed into a value for `run.entropy`. A TOML integer could not hold every seed.
pub fn entropy(seed: u64) -> Value {
    format!("{seed:016x}").into()
}

fn kept<T: Clone>(all: &[T], is_kept: impl Fn(usize) -> bool) -> Vec<T> {
    all.iter().enumerate().filter(|(index, _)| is_kept(*index)).map(|(_, one)| one.clone()).collect()
}

/// Converts a timing choice into a `run.timing` entry.
fn entry(Choice { subject, at, course }: &Choice) -> Value {
    let name = |node: usize| Value::from(format!("n{}", node + 1));
    let entries = [
        ("at", Some(draws::span(Duration(at.0)))),
        ("what", Some(subject.kind.into())),
        ("node", Some(name(subject.from))),
        ("to", (!timing::is_local(subject.kind)).then(|| name(subject.to))),
        ("takes", (!course.is_lost).then(|| draws::span(course.takes))),
        ("again", course.again.map(draws::span)),
    ];
    Value::Table(table_of(entries.into_iter().filter_map(|(key, value)| Some((key.into(), value?)))))
}

/// Returns the duration stored under `key`.
pub fn span(table: &Table, key: &str) -> Option<Duration> {
    Duration::parse(table.get(key)?.as_str()?)
}

pub fn set_span(table: &mut Table, key: &str, span: Duration) {
    table.insert(key.into(), draws::span(span));
}

/// Returns the array stored under `key`, creating the array if necessary.
pub fn list<'a>(table: &'a mut Table, key: &str) -> &'a mut Vec<Value> {
    let entry = table.entry(key).or_insert_with(|| Value::Array(Vec::new()));
    if !entry.is_array() {
        *entry = Value::Array(Vec::new());
    }
    entry.as_array_mut().expect("the entry was just set to an array")
}

fn section(title: &str, table: &Table) -> String {
    let lines = sorted(table).into_iter().map(|(key, value)| match value {
        Value::Array(entries) if key == "operations" || key == "timing" => {
            let lines: String = entries.iter().map(|one| format!("    {},\n", inline(one))).collect();
            if lines.is_empty() { format!("{key} = []\n") } else { format!("{key} = [\n{lines}]\n") }
        }
        value => format!("{} = {}\n", name(key), inline(value)),
    });
    format!("\n{title}\n{}", lines.collect::<String>())
}

/// Formats a key, which needs quotes if it is a client's key such as `user:1`.
fn name(key: &str) -> String {
    let is_bare =
        !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_bare { key.into() } else { Value::from(key).to_string() }
}

/// Formats a value on a single line.
fn inline(value: &Value) -> String {
    match value {
        Value::Table(table) => {
            let entries: Vec<String> = sorted(table)
                .into_iter()
                .map(|(key, value)| format!("{} = {}", name(key), inline(value)))
                .collect();
            format!("{{ {} }}", entries.join(", "))
        }
        value => value.to_string(),
    }
}

fn sorted(table: &Table) -> Vec<(&String, &Value)> {
    let mut entries: Vec<(&String, &Value)> = table.iter().collect();
    let place = |key: &str| ORDER.iter().position(|name| *name == key).unwrap_or(ORDER.len());
    entries.order_by_key(|(key, _)| (place(key), *key));
    entries
}

/// Returns whether a client group generates its operations instead of listing them.
pub fn is_generated(group: &Table) -> bool {
    !group.contains_key("operations")
}
