//! Generates the changes that an operator plans: replacements, new zones and capacities, another N, and commits with
//! several edits.
//!
//! These changes are drawn last, each kind from its own stream, so they do not affect the rest of a seed's world. All
//! times in this file are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::Value;

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{log, percent, pick};

use crate::base::rng::Stream;
use crate::base::time::Duration;

/// The minimum duration of a run with such changes.
const SHORTEST: u64 = 2_000;

/// A function that draws one change and returns its faults as TOML, one per line.
type Change = fn(&Setting, &mut Stream) -> String;

/// The kinds of change, each with the percentage of worlds that use it.
const KINDS: [(&str, u32, Change); 5] = [
    ("replace", 15, replace),
    ("zone", 6, zone),
    ("capacity", 6, capacity),
    ("replicas", 4, replicas),
    ("rivals", 4, rivals),
];

/// The properties of the world that the changes depend on.
struct Setting {
    nodes: u64,
    founders: u64,
    end: u64,
    /// The start times of the faults drawn so far.
    starts: Vec<u64>,
    has_hosts: bool,
    /// Whether an order to leave has been drawn.
    has_leaver: bool,
}

/// Adds changes to the draft. Spares rely on automatic joins, so a world that may have spares is never manual.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size, may_have_spares: bool) {
    if size.nodes < 2 || duration.as_millis() < SHORTEST {
        return;
    }
    let founders = draft.get("cluster", "founders").and_then(Value::as_integer);
    let founders = founders.map_or(size.nodes, |founders| (founders as u64).clamp(1, size.nodes));
    draft.set("cluster", "join", |draws| {
        (percent(draws, 35) && founders < size.nodes && !may_have_spares).then(|| "manual".into())
    });
    let is_manual = draft.get("cluster", "join").and_then(Value::as_str) == Some("manual");
    let commits: (&str, u32, Change) = ("commit", if is_manual { 100 } else { 0 }, commits);
    for (kind, share, change) in KINDS.into_iter().chain([commits]) {
        let mut draws = draft.stream("changes", kind, 0);
        if percent(&mut draws, share) {
            let text = change(&Setting::of(draft, duration, size.nodes, founders), &mut draws);
            text.lines().for_each(|fault| draft.push("fault", fault));
        }
    }
}

impl Setting {
    fn of(draft: &Draft, duration: Duration, nodes: u64, founders: u64) -> Setting {
        let faults = draft.made.get("fault").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let leaves = |fault: &Value| fault.get("commit").unwrap_or(fault).get("leave").is_some();
        Setting {
            nodes,
            founders,
            end: duration.as_millis(),
            starts: draft.fault_starts(),
            has_hosts: draft.get("cluster", "hosts").is_some(),
            has_leaver: faults.iter().any(leaves),
        }
    }

    /// Draws a start time, often just after the start of another fault or change.
    fn at(&self, draws: &mut Stream) -> u64 {
        let (first, last) = (self.end / 6, self.end * 3 / 4);
        match percent(draws, 50) && !self.starts.is_empty() {
            true => (pick(draws, &self.starts) + draws.below(300)).clamp(first, last),
            false => first + draws.below(last - first),
        }
    }

    /// Draws the `at` and `for` keys of a short outage.
    fn outage(&self, draws: &mut Stream) -> (u64, String) {
        let at = self.at(draws);
        (at, format!("at = '{at}ms', for = '{}ms'", log(draws, 8, 1_000).min(self.end - at)))
    }

    fn node(&self, draws: &mut Stream) -> String {
        format!("node = 'n{}'", 1 + draws.below(self.nodes))
    }

    /// Draws a replication factor. It is never 1, which would rule out all faults that destroy data.
    fn n(&self, draws: &mut Stream) -> u64 {
        2 + draws.below(self.nodes.min(5) - 1)
    }
}

fn replace(setting: &Setting, draws: &mut Stream) -> String {
    let force = percent(draws, 30) || setting.nodes == 2;
    let one = |_| {
        format!("replace = {{ {}, {}, force = {force} }}\n", setting.outage(draws).1, setting.node(draws))
    };
    (0..3).map(one).collect()
}

fn zone(setting: &Setting, draws: &mut Stream) -> String {
    let edit = |draws: &mut Stream| format!("zone = '{}'", pick(draws, &["a", "b", "c", "d"]));
    if setting.has_hosts { String::new() } else { reconfigure(setting, draws, edit) }
}

fn capacity(setting: &Setting, draws: &mut Stream) -> String {
    reconfigure(setting, draws, |draws| format!("capacity = {}", log(draws, 1, 16)))
}

/// Edits the configurations of a few nodes and restarts them.
fn reconfigure(setting: &Setting, draws: &mut Stream, edit: fn(&mut Stream) -> String) -> String {
    let count = 1 + draws.below(3);
    let one = |_| {
        let ((at, outage), node) = (setting.outage(draws), setting.node(draws));
        format!("configure = {{ at = '{at}ms', {node}, {} }}\nstop = {{ {outage}, {node} }}\n", edit(draws))
    };
    (0..count).map(one).collect()
}

fn replicas(setting: &Setting, draws: &mut Stream) -> String {
    let one = |_| format!("replicas = {{ at = '{}ms', n = {} }}\n", setting.at(draws), setting.n(draws));
    (0..2).map(one).collect()
}

/// Two operators commit different edits at the same moment.
fn rivals(setting: &Setting, draws: &mut Stream) -> String {
    let at = setting.at(draws);
    let leave = format!("leave = ['n{}']", 1 + draws.below(setting.nodes));
    let edits = [format!("n = {}", setting.n(draws)), leave];
    let edits = edits.iter().take(if setting.has_leaver || setting.nodes < 3 { 1 } else { 2 });
    edits.map(|edit| format!("commit = {{ at = '{at}ms', {}, {edit} }}\n", setting.node(draws))).collect()
}

/// Admits the latecomers of a manual cluster in one or two commits. The first may also remove a founder, which a
/// latecomer then replaces, and change N.
fn commits(setting: &Setting, draws: &mut Stream) -> String {
    let late: Vec<String> = (setting.founders..setting.nodes).map(|node| format!("n{}", node + 1)).collect();
    let (first, second) = late.split_at(late.len() - draws.below(late.len().max(1) as u64) as usize);
    let founder = |draws: &mut Stream| format!("'n{}'", 1 + draws.below(setting.founders));
    let mut more = String::new();
    if percent(draws, 60) && !setting.has_leaver && !late.is_empty() {
        more += &format!(", leave = [{}]", founder(draws));
    }
    if percent(draws, 30) {
        more += &format!(", n = {}", setting.n(draws));
    }
    let one = |(join, more): (&[String], String)| {
        format!(
            "commit = {{ at = '{}ms', node = {}, join = {join:?}{more} }}\n",
            setting.at(draws),
            founder(draws)
        )
    };
    [(first, more), (second, String::new())].into_iter().map(one).collect()
}
