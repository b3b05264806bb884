//! The generated workload: client groups that start and stop at different times, each with its own mix of actions.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::{Table, Value};

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{between, log, log_span, number, percent, pick, span};
use crate::base::limits::VALUE_DEFAULT_MAX;
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::file::table_of;

/// The kinds of action, each with the percentage of groups that perform it.
const ACTIONS: [(&str, u32); 15] = [
    ("get", 100),
    ("update", 60),
    ("put", 60),
    ("add", 40),
    ("delete", 50),
    ("recreate", 20),
    ("stale", 25),
    ("incr", 20),
    ("sadd", 20),
    ("srem", 20),
    ("clash", 10),
    ("expire", 15),
    ("strong", 30),
    ("getset", 15),
    ("lock", 10),
];
/// The maximum number of operations planned for one client group.
const OPERATIONS_MAX: u64 = 6_000;
const GROUPS_MAX: u64 = 3;

/// Generates all client groups, unless the file configures its own.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    if draft.made.contains_key("clients") {
        return;
    }
    let count = 1 + draft.stream("clients", "groups", 0).below(GROUPS_MAX);
    let groups = (0..count)
        .map(|number| Value::Table(Group { draft, number, table: Table::new() }.drawn(duration, size)));
    let groups: Vec<Value> = groups.collect();
    draft.made.insert("clients".into(), Value::Array(groups));
}

/// Generates an additional group whose clients send requests back to back for part of the run.
pub fn wave(draft: &Draft, duration: Duration, size: &Size) -> Table {
    let mut table = Group { draft, number: GROUPS_MAX, table: Table::new() }.drawn(duration, size);
    let mut draws = draft.stream("clients", "wave", 0);
    let start = log_span(&mut draws, duration.divided(20), duration.divided(3));
    let stop = Duration(start.0 + log_span(&mut draws, duration.divided(6), duration.divided(2)).0);
    table.retain(|key, _| !["rate", "nodes", "value_bytes"].contains(&key));
    let pace = [
        ("start", span(start)),
        ("stop", span(stop)),
        ("count", number(8 + draws.below(8))),
        ("think", between(span(Duration::from_millis(1)), span(Duration::from_millis(5)))),
    ];
    table.extend(pace.map(|(key, value)| (String::from(key), value)));
    table
}

/// For some seeds, adds a group that sends every kind of Redis command. The group has its own keys, and most of the
/// time it uses strict quorums, so that each reply can be compared with that of Redis.
pub fn draw_commands(draft: &mut Draft, duration: Duration) {
    let draws = &mut draft.stream("clients", "commands", 0);
    // The session guarantees apply only to plain values.
    if !percent(draws, 30) || draft.get("expect", "holds").is_some() {
        return;
    }
    let (clients, operations) = (log(draws, 2, 12), log(draws, 200, 1_500));
    let think = duration.saturating_mul(2 * clients).divided(operations).min(Duration::from_secs(60));
    let rewrites = draft.stream("clients", "rewrites", 0).below(40).saturating_sub(20);
    let mix = [("own", log(draws, 10, 60)), ("shared", draws.below(20)), ("rewrite", rewrites)];
    let settings = [
        ("start", span(duration.divided(10))),
        ("count", number(clients)),
        ("keys", number(log(draws, 3, 24))),
        ("think", between(span(Duration::ZERO), span(think))),
        ("mix", table_of(mix.map(|(name, weight)| (String::from(name), number(weight)))).into()),
        ("consistency", pick(draws, &["quorum", "quorum", "quorum", "available"]).into()),
        ("retry", number(draws.below(2))),
    ];
    if let Some(groups) = draft.made.get_mut("clients").and_then(Value::as_array_mut) {
        groups.push(table_of(settings.map(|(key, value)| (String::from(key), value))).into());
    }
}

/// For some seeds, crowds the keys of all groups into a few slots, which then span several pages of a repair.
pub fn draw_tags(draft: &mut Draft) {
    let draws = &mut draft.stream("clients", "tags", 0);
    let tags = percent(draws, 20).then(|| (String::from("tags"), number(log(draws, 1, 15))));
    let groups = draft.made.get_mut("clients").and_then(Value::as_array_mut).into_iter().flatten();
    groups.filter_map(Value::as_table_mut).for_each(|group| group.extend(tags.clone()));
}

struct Group<'a> {
    draft: &'a Draft,
    number: u64,
    table: Table,
}

impl Group<'_> {
    fn set(&mut self, key: &str, draw: impl FnOnce(&mut Stream) -> Option<Value>) {
        if let Some(value) = draw(&mut self.draft.stream("clients", key, self.number)) {
            self.table.insert(key.into(), value);
        }
    }

    fn drawn(mut self, duration: Duration, size: &Size) -> Table {
        self.pace(duration);
        self.set("keys", |draws| Some(number(log(draws, 1, 10_000))));
        let keys = self.table["keys"].as_integer().unwrap_or(1);
        self.set("choice", |draws| match draws.below(4) {
            0 => Some("zipf".into()),
            1 => Some("sequential".into()),
            _ if keys < 2 => None,
            2 => {
                let hot = table_of([
                    (String::from("keys"), number(1 + draws.below(keys as u64 - 1))),
                    (String::from("share"), format!("{}%", 50 + draws.below(50)).into()),
                ]);
                Some(table_of([(String::from("hot"), Value::from(hot))]).into())
            }
            _ => None,
        });
        self.set("value_bytes", |draws| {
            let max = log(draws, 1, VALUE_DEFAULT_MAX as u64);
            Some(between(number(draws.below(max + 1)), number(max)))
        });
        self.set("mix", |draws| {
            let weight = |(name, share): (&str, u32)| {
                let (performs, weight) = (percent(draws, share), log(draws, 1, 60));
                performs.then(|| (String::from(name), number(weight)))
            };
            Some(table_of(ACTIONS.into_iter().filter_map(weight)).into())
        });
        self.levels(size);
        self.habits(size);
        self.table
    }

    /// Draws the clients' active period and request rate. A group may send at a high rate for a short time or at a low
    /// rate for a long time.
    fn pace(&mut self, duration: Duration) {
        let mut draws = self.draft.stream("clients", "window", self.number);
        let begin = log_span(&mut draws, Duration::from_millis(100), duration.divided(2));
        // The first group starts early and continues until the end of the run, so that clients are active most of the
        // time.
        let begin = if self.number == 0 { begin.min(Duration::from_secs(2)) } else { begin };
        let left = Duration(duration.0 - begin.0);
        let window = log_span(&mut draws, left.divided(20), left);
        let window = if self.number == 0 { left } else { window };
        let clients = log(&mut draws, 1, 12);
        let operations = log(&mut draws, 100, OPERATIONS_MAX);
        self.table.insert("start".into(), span(begin));
        self.table.insert("stop".into(), span(Duration(begin.0 + window.0)));
        self.table.insert("count".into(), number(clients));
        if draws.below(4) == 0 {
            let rate = operations.saturating_mul(1_000_000_000) / window.0;
            self.table.insert("rate".into(), number(rate.max(1)));
        } else {
            let mean = window.saturating_mul(clients).divided(operations);
            let most = Duration(mean.0.saturating_mul(2).min(60_000_000_000));
            self.table.insert("think".into(), between(span(Duration::ZERO), span(most)));
        }
    }

    fn levels(&mut self, size: &Size) {
        let level = |draws: &mut Stream| match draws.below(8) {
            0 => "one".into(),
            1 | 2 => "quorum".into(),
            3 => "all".into(),
            4 => "local-quorum".into(),
            5 => "each-quorum".into(),
            _ => number(1 + draws.below(size.n)),
        };
        for (key, share) in [("r", 40), ("w", 40), ("pr", 15), ("pw", 15), ("dw", 15)] {
            self.set(key, |draws| {
                let level = level(draws);
                percent(draws, share).then_some(level)
            });
        }
        self.set("zones", |draws| {
            let zones = 1 + draws.below(size.zones.min(size.n));
            percent(draws, 10).then(|| number(zones))
        });
        self.set("sloppy", |draws| {
            let sloppy = percent(draws, 50);
            percent(draws, 20).then_some(Value::Boolean(sloppy))
        });
    }

    fn habits(&mut self, size: &Size) {
        self.set("timeout", |draws| {
            Some(span(log_span(draws, Duration::from_millis(200), Duration::from_secs(10))))
        });
        self.set("nodes", |draws| {
            let nodes =
                (1..=size.nodes).filter(|_| draws.below(2) == 0).map(|node| format!("n{node}").into());
            let nodes: Vec<Value> = nodes.collect();
            (percent(draws, 25) && !nodes.is_empty()).then_some(Value::Array(nodes))
        });
        self.set("coordinators", |draws| Some(Value::from(pick(draws, &["any", "any", "home", "failover"]))));
        self.set("sessions", |draws| percent(draws, 30).then_some(Value::Boolean(true)));
        self.set("retry", |draws| {
            let times = log(draws, 1, 5);
            percent(draws, 40).then(|| number(times))
        });
    }
}
