//! [`Draft`]: a scenario file under construction.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use toml::{Table, Value};

use super::draws;
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::file::{Problem, table_of};

/// The order of the TOML tables in the generated file.
const ORDER: [&str; 13] = [
    "run",
    "cluster",
    "limits",
    "storage",
    "network",
    "disk",
    "clocks",
    "clients",
    "fault",
    "rates",
    "swarm",
    "adversary",
    "expect",
];

/// A partially generated random scenario file.
#[derive(Clone)]
pub struct Draft {
    seed: u64,
    /// The values set in the file, plus those generated so far.
    pub made: Table,
}

impl Draft {
    /// Creates a draft containing only the values set in the file.
    pub fn new(seed: u64, given: Table) -> Draft {
        Draft { seed, made: given }
    }

    /// Returns the random stream for one value.
    pub fn stream(&self, table: &str, key: &str, entity: u64) -> Stream {
        Stream::new(self.seed, &format!("swarm.{table}.{key}"), entity)
    }

    /// Draws a value for a key unless the file sets one. If `draw` returns `None`, the key is omitted and its default
    /// applies.
    pub fn set(&mut self, table: &str, key: &str, draw: impl FnOnce(&mut Stream) -> Option<Value>) {
        let mut draw = Some(draw);
        self.set_with(table, key, &mut |stream| draw.take()?(stream));
    }

    /// This function is not generic, so that all settings share one compiled copy.
    fn set_with(&mut self, table: &str, key: &str, draw: &mut dyn FnMut(&mut Stream) -> Option<Value>) {
        let mut stream = self.stream(table, key, 0);
        let entries = self.made.entry(table).or_insert_with(|| Table::new().into());
        if let Some(entries) = entries.as_table_mut().filter(|entries| !entries.contains_key(key))
            && let Some(value) = draw(&mut stream)
        {
            entries.insert(key.into(), value);
        }
    }

    /// Like [`Draft::set`], but also returns the value as a number for use in later draws. If the file sets a value of
    /// the wrong type, those draws use a random number instead, and the parser reports the error later.
    pub fn number(&mut self, table: &str, key: &str, draw: impl Fn(&mut Stream) -> u64) -> u64 {
        self.set(table, key, |stream| Some(draws::number(draw(stream))));
        let number = self.get(table, key).and_then(Value::as_integer);
        number
            .and_then(|number| u64::try_from(number).ok())
            .unwrap_or_else(|| draw(&mut self.stream(table, key, 0)))
    }

    /// Like [`Draft::number`], but for a duration.
    pub fn span(&mut self, table: &str, key: &str, draw: impl Fn(&mut Stream) -> Duration) -> Duration {
        self.set(table, key, |stream| Some(draws::span(draw(stream))));
        let span = self.get(table, key).and_then(Value::as_str).and_then(Duration::parse);
        span.unwrap_or_else(|| draw(&mut self.stream(table, key, 0)))
    }

    /// Applies settings, given as TOML, unless the file or an earlier draw has already set them.
    pub fn suggest(&mut self, settings: &str) {
        for (table, entries) in &settings.parse::<Table>().expect("drawn settings are valid TOML") {
            for (key, value) in entries.as_table().expect("each setting belongs to a table") {
                self.set(table, key, |_| Some(value.clone()));
            }
        }
    }

    /// Enables the checks that ordinary scenarios omit for the sake of speed, unless the file says otherwise.
    pub fn check_thoroughly(&mut self) {
        self.set("run", "rehearse", |_| Some("15%".into()));
        self.set("run", "transcripts", |_| Some(true.into()));
        self.set("run", "epilogue", |draws| {
            draws::percent(draws, 50).then(|| draws::number(1 + draws.below(6)))
        });
    }

    /// Returns an error if the file sets the nodes, the clients or the faults, which `world` has to choose itself.
    pub fn require_free_choice(&self, world: &str) -> Result<(), Problem> {
        let has_lists = self.made.values().any(Value::is_array) || self.made.contains_key("clients");
        if !has_lists && self.get("cluster", "nodes").is_none() {
            return Ok(());
        }
        let message = format!("{world} chooses its own nodes, clients and faults");
        Err(Problem { message, span: None, allowed: Some("other settings, or `draw = true`".into()) })
    }

    /// Appends a table, given as TOML, to the array `name`.
    pub fn push(&mut self, name: &str, table: &str) {
        if let Value::Array(tables) =
            self.made.entry(name).or_insert_with(|| Value::Array(Default::default()))
        {
            tables.push(Value::Table(table.parse().expect("a drawn table is valid TOML")));
        }
    }

    /// Returns the start times of the faults so far, in milliseconds.
    pub fn fault_starts(&self) -> Vec<u64> {
        let start = |fault: &Value| Duration::parse(fault.as_table()?.values().next()?.get("at")?.as_str()?);
        let faults = self.made.get("fault").and_then(Value::as_array).into_iter().flatten();
        faults.filter_map(start).map(Duration::as_millis).collect()
    }

    pub fn get(&self, table: &str, key: &str) -> Option<&Value> {
        self.made.get(table)?.get(key)
    }

    /// Returns the file's text, with the tables in a readable order.
    pub fn text(mut self) -> String {
        let mut text = String::new();
        let mut print = |table: Table| {
            if table.values().any(|value| value.as_table().is_none_or(|table| !table.is_empty())) {
                text.push_str(&toml::to_string(&table).expect("a parsed table can be serialised"));
                text.push('\n');
            }
        };
        let rest: Table =
            table_of(self.made.clone().into_iter().filter(|(name, _)| !ORDER.contains(&name.as_str())));
        print(rest);
        for name in ORDER {
            let entry = self.made.remove(name).map(|value| (name.to_string(), value));
            print(table_of(entry));
        }
        text
    }
}
