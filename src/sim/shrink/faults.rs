//! Converts a run's faults into entries for a scenario file.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use toml::Value;

use crate::base::rng::Ppm;
use crate::base::time::{Duration, Instant};
use crate::file::table_of;
use crate::sim::scenario::swarm::draws::{between, number, span};
use crate::sim::world::clock::{ClockFault, Which};
use crate::sim::world::disk::mixture::{Mixture, Part};
use crate::sim::world::disk::{Asked, Damage, DiskFault, Unsynced};
use crate::sim::world::fault::{Action, Fault, Moment};
use crate::sim::world::impair::Impairment;
use crate::sim::world::network::LinkFault;

type Entry = (&'static str, Value);

/// Returns the scenario file entry for a fault that started at `at`. `duration` is the time at which the run's clients
/// stopped. Returns `None` if the fault had not started by then.
pub fn entry(fault: &Fault, at: Instant, duration: Duration, nodes: usize) -> Option<Value> {
    let left = (Instant::ZERO + duration).since(at);
    let lasts = fault.lasts.map(|lasts| lasts.min(left)).filter(|lasts| *lasts > Duration::ZERO);
    let lasts = lasts.filter(|_| {
        let jumps = matches!(fault.action, Action::Clock { what: ClockFault::Jump(_), .. });
        let is_brief = matches!(
            fault.action,
            Action::Restart { .. }
                | Action::Leave { .. }
                | Action::Abort { .. }
                | Action::Force { .. }
                | Action::Replicas { .. }
                | Action::Configure { .. }
                | Action::Commit { .. }
                | Action::Damage { .. }
        );
        !jumps && !is_brief
    });
    let mut table = table_of(entries(&fault.action, at, nodes).into_iter().map(named));
    table.insert("at".into(), span(Duration(at.0)));
    table.extend(lasts.map(|lasts| (String::from("for"), span(lasts))));
    let entry = table_of([(String::from(fault.action.kind().name()), Value::Table(table))]);
    (left > Duration::ZERO).then_some(Value::Table(entry))
}

fn named((key, value): Entry) -> (String, Value) {
    (key.into(), value)
}

fn entries(action: &Action, at: Instant, nodes: usize) -> Vec<Entry> {
    let on = |node: &usize| ("node", name(*node));
    match action {
        Action::Partition { sides, flap, .. } => {
            let mut entries = partition(sides, nodes);
            entries.extend(flap.map(|flap| {
                let table = [("cut", span(flap.cut)), ("whole", span(flap.whole))];
                ("flap", Value::Table(table_of(table.into_iter().map(named))))
            }));
            entries
        }
        Action::Link { ends, only, what, .. } => [link_ends(ends), frame_kinds(only), link(what)].concat(),
        Action::Crash { node, lose, on: moment } => {
            let lose = match lose {
                Unsynced::Lost => "unsynced",
                Unsynced::Torn => "torn",
                Unsynced::Kept => "nothing",
            };
            [on(node), ("lose", lose.into()), ("on", trigger(*moment).into())].into()
        }
        Action::Host { node, what } => {
            let factor = match *what {
                Impairment::Slow(factor) | Impairment::Lag(factor) => Some(("factor", number(factor.into()))),
                Impairment::Queue(limit) => Some(("limit", number(limit.into()))),
                Impairment::Pause | Impairment::Stall => None,
            };
            [on(node)].into_iter().chain(factor).collect()
        }
        Action::Clock { node, which, what } => {
            let which = if *which == Which::Wall { "wall" } else { "mono" };
            [on(node), ("clock", which.into()), clock(what)].into()
        }
        Action::Disk { node, what } => [&[on(node)][..], &disk(what)].concat(),
        Action::Damage { node, what, files } => {
            let files = files.name();
            let size = match *what {
                Damage::Rot { bits } => Some(("bits", number(bits.into()))),
                Damage::LostWrite { sectors } => Some(("sectors", number(sectors.into()))),
                Damage::Misdirect => None,
            };
            [on(node), ("files", files.into())].into_iter().chain(size).collect()
        }
        Action::Swap { nodes: (one, other) } => {
            [("nodes", Value::Array([name(*one), name(*other)].into()))].into()
        }
        Action::Restore { node, age, mixture } => restore(on(node), (*age).min(Duration(at.0)), mixture),
        Action::Restart { node }
        | Action::Wipe { node }
        | Action::Stop { node }
        | Action::Leave { node }
        | Action::Abort { node, percent: 0 }
        | Action::Force { node } => [on(node)].into(),
        Action::Abort { node, percent } => [on(node), ("percent", number((*percent).into()))].into(),
        Action::Replicas { n } => [("n", number((*n).into()))].into(),
        Action::Replace { node, force } => {
            [on(node)].into_iter().chain(force.then(|| ("force", true.into()))).collect()
        }
        Action::Configure { node, zone, capacity } => {
            let zone = zone.as_ref().map(|zone| ("zone", zone.to_string().into()));
            [on(node)]
                .into_iter()
                .chain(zone)
                .chain(capacity.map(|it| ("capacity", number(it.into()))))
                .collect()
        }
        Action::Commit { node, join, leave, n } => [[on(node)].into(), edits(join, leave, *n)].concat(),
    }
}

fn name(node: usize) -> Value {
    Value::from(format!("n{}", node + 1))
}

fn restore(node: Entry, age: Duration, mixture: &Option<Mixture>) -> Vec<Entry> {
    [[node, ("age", span(age))].into(), mixture.as_ref().map_or_default(mixed)].concat()
}

fn mixed(mixture: &Mixture) -> Vec<Entry> {
    let parts = |parts: &[Part]| Value::Array(parts.iter().map(|part| part.name().into()).collect());
    let entries = [
        Some(("only", parts(&mixture.only))),
        (!mixture.without.is_empty()).then(|| ("without", parts(&mixture.without))),
        mixture.overlay.then(|| ("overlay", true.into())),
        mixture.from.map(|from| ("from", name(from))),
    ];
    entries.into_iter().flatten().collect()
}

fn edits(join: &[usize], leave: &[usize], n: Option<u8>) -> Vec<Entry> {
    let lists = [("join", join), ("leave", leave)].into_iter().filter(|(_, nodes)| !nodes.is_empty());
    let lists = lists.map(|(key, nodes)| (key, Value::Array(nodes.iter().copied().map(name).collect())));
    lists.chain(n.map(|n| ("n", number(n.into())))).collect()
}

fn trigger(moment: Moment) -> &'static str {
    match moment {
        Moment::Sync => "sync",
        Moment::Event => "event",
        Moment::Disk => "disk",
        Moment::Job => "job",
        Moment::Now => "now",
    }
}

/// Parses the notation for a partition, such as `n4 n5 | n1 n2 n3`.
fn partition(sides: &str, nodes: usize) -> Vec<Entry> {
    let one_way = sides.contains('>');
    let groups: Vec<Value> = sides.split(['|', '>']).map(names).collect();
    let named: usize = groups.iter().filter_map(Value::as_array).map(Vec::len).sum();
    let flags = [("one_way", one_way), ("partial", named < nodes)];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| (name, true.into()));
    [("groups", Value::Array(groups))].into_iter().chain(flags).collect()
}

/// Parses the notation for link endpoints, such as `n1 > all`.
fn link_ends(ends: &str) -> Vec<Entry> {
    let sides = ["from", "to"].into_iter().zip(ends.split('>').map(str::trim));
    sides.filter(|(_, side)| *side != "all").map(|(key, side)| (key, names(side))).collect()
}

fn names(text: &str) -> Value {
    Value::Array(text.split_whitespace().map(Value::from).collect())
}

fn frame_kinds(only: &[&str]) -> Vec<Entry> {
    (!only.is_empty()).then(|| ("only", only.to_vec().into())).into_iter().collect()
}

fn link(what: &LinkFault) -> Vec<Entry> {
    let share = |share: Ppm| ("share", Value::from(share.to_string()));
    match *what {
        LinkFault::Delay { min, max } => [("by", between(span(min), span(max)))].into(),
        LinkFault::Loss(part)
        | LinkFault::Duplication(part)
        | LinkFault::Corruption(part)
        | LinkFault::Misrouting(part) => [share(part)].into(),
        LinkFault::Reordering { share: part, by } => [share(part), ("by", span(by))].into(),
        LinkFault::Bandwidth(bytes) => [("bytes_per_second", number(bytes))].into(),
        LinkFault::Clog => Vec::new(),
    }
}

fn disk(what: &DiskFault) -> Vec<Entry> {
    match *what {
        DiskFault::Error { on, share } => {
            let on = match on {
                Asked::Read => "read",
                Asked::Write => "write",
                Asked::Sync => "sync",
            };
            [("on", on.into()), ("share", share.to_string().into())].into()
        }
        DiskFault::Full { free, is_visible: false } => [("free", number(free))].into(),
        DiskFault::Full { free, is_visible: true } => {
            [("free", number(free)), ("visible", true.into())].into()
        }
        DiskFault::Unreadable { sectors } => [("sectors", number(sectors.into()))].into(),
    }
}

fn clock(what: &ClockFault) -> Entry {
    let signed = |by: i64| {
        let sign = if by < 0 { '-' } else { '+' };
        let text = span(Duration(by.unsigned_abs().max(1)));
        Value::from(format!("{sign}{}", text.as_str().unwrap_or_default()))
    };
    match *what {
        ClockFault::Offset(by) => ("offset", signed(by)),
        ClockFault::Jump(by) => ("jump", signed(by)),
        ClockFault::Drift(ppm) => ("drift_ppm", Value::from(i64::from(ppm))),
        ClockFault::Freeze => ("freeze", true.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::scenario::{Scenario, draw};

    #[test]
    fn membership_changes_survive_a_round_trip() {
        let head = "[cluster]\nnodes = 4\n[run]\nduration = \"9s\"\n[[fault]]\n";
        for line in [
            "commit = { at = '1s', node = 'n1', join = ['n3', 'n4'], leave = ['n2'], n = 2 }",
            "configure = { at = '1s', node = 'n2', zone = 'b', capacity = 4 }",
            "replace = { at = '1s', for = '2s', node = 'n2', force = true }",
        ] {
            let scenario = Scenario::read(&format!("{head}{line}"), "written").expect("a scenario");
            let written = entry(&scenario.faults[0], scenario.faults[0].at, scenario.duration, 4);
            assert_eq!(written, Some(Value::Table(line.parse().expect("a table"))));
        }
    }

    #[test]
    fn a_restore_that_mixes_files_survives_a_round_trip() {
        let line = "restore = { at = '5s', for = '1s', node = 'n1', age = '2s', only = ['logs', 'tables'], \
                    without = ['layouts'], overlay = true, from = 'n2' }";
        let text = format!("[cluster]\nnodes = 4\n[run]\nduration = '9s'\n[[fault]]\n{line}");
        let scenario = Scenario::read(&text, "mixed").expect("a scenario");
        let written = entry(&scenario.faults[0], scenario.faults[0].at, scenario.duration, 4);
        assert_eq!(written, Some(Value::Table(line.parse().expect("a table"))));
        assert!(Scenario::read(&text.replace("'logs'", "'identity'"), "mixed").is_err());
    }

    /// Generates faults of every kind for many seeds, writes them out as a scenario file, and parses them back.
    #[test]
    fn every_generated_fault_survives_a_round_trip() {
        let head = "[cluster]\nnodes = 4\n[run]\nduration = \"100s\"\n";
        let swarm = Scenario::read(&format!("{head}[swarm]\n"), "drawn").expect("a scenario");
        let mut count = 0;
        for seed in 0..50 {
            for fault in draw::plan(&swarm, seed).faults {
                let entry = entry(&fault, fault.at, swarm.duration, 4).expect("the fault is within the run");
                let text = table_of([(String::from("fault"), Value::Array([entry].into()))]);
                let text = format!("{head}{}", toml::to_string(&text).expect("a table"));
                let read = Scenario::read(&text, "written")
                    .unwrap_or_else(|wrong| panic!("{}", wrong.render("", &text)));
                let has_end =
                    fault.action.ends() || matches!(fault.action, Action::Crash { .. } | Action::Stop { .. });
                let lasts = fault.lasts.filter(|_| has_end);
                let age = |action: &Action| matches!(action, Action::Restore { .. });
                if !age(&fault.action) {
                    assert_eq!(read.faults, [Fault { drawn: false, lasts, ..fault }], "{text}");
                }
                count += 1;
            }
        }
        assert!(count > 1_000, "{count}");
    }
}
