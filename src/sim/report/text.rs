//! The human-readable text report.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use comfy_table::{CellAlignment, Table, presets};

use super::stats::{self, Classes, OfKind};
use super::{Setting, failure, json, options, picture, wrap};
use crate::base::time::Duration;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::Check;
use crate::sim::report::percentiles::Percentiles;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::fault::Action;

/// The maximum length of the time axis, and the space needed for the labels and notes beside it. Both are in columns.
const AXIS: usize = 60;
const BESIDE_AXIS: usize = 68;

/// Renders a report that fits on one screen, with a trailing newline.
pub fn short(ended: &Ended, setting: &Setting) -> String {
    if ended.verdict != Verdict::Pass {
        return failure::render(ended, setting);
    }
    let (world, width) = (&ended.world, setting.width);
    let mut head = failure::headline(ended) + "\n";
    if let Some(story) = partition(world) {
        head.push_str(&(wrap::beside("", &story, width) + "\n"));
    }
    let names: Vec<&str> = ended.checks.iter().map(|check| check.name).collect();
    let checks =
        wrap::paragraph("checks", &format!("all {} passed: {}", names.len(), names.join(", ")), width);
    let tail = format!(
        "\n{}{}{}{}",
        wrap::paragraph("reads", &outcomes(world, false), width),
        wrap::paragraph("writes", &outcomes(world, true), width),
        wrap::first_lines(&checks, 1),
        failure::next(&failure::suggestions(ended, setting), width)
    );
    let picture = picture::draw(ended, width.saturating_sub(BESIDE_AXIS).clamp(AXIS / 2, AXIS) / 4 * 4);
    let mut rows: Vec<String> = picture.lines().map(|row| wrap::cut(row, width) + "\n").collect();
    // Always keep the axis and the last two rows, which show the operations.
    let room = failure::LINES_MAX.saturating_sub(head.lines().count() + tail.lines().count()).max(4);
    if rows.len() > room {
        let surplus = room - 3..rows.len() - 2;
        rows.splice(surplus.clone(), [format!("({} more rows)\n", surplus.len())]);
    }
    head + &rows.concat() + &tail
}

/// Describes what happened during the first partition specified in the scenario.
fn partition(world: &World) -> Option<String> {
    let (from, to) = stats::partition(world)?;
    let sides =
        world.faults().iter().zip(world.effects()).find_map(|(fault, effect)| match &fault.action {
            Action::Partition { sides, .. } if effect.began == Some(from) => Some(sides),
            _ => None,
        })?;
    Some(format!("From {from} to {to}, the network was partitioned ({sides}). {}", service(world)?))
}

/// Summarises the outcomes of either reads or writes.
fn outcomes(world: &World, writes: bool) -> String {
    let all = || world.history().iter().filter(|operation| operation.is_write() == writes);
    let Classes { ok, rejected, unknown } = Classes::of(all());
    let stale = if writes { None } else { stats::staleness(world) };
    let stale = stale.map(|of| format!(" ({} stale)", of.stale)).unwrap_or_default();
    let latency =
        stats::latency(all()).map(|of| format!("; p50 {}, p99 {}", Duration(of.p50), Duration(of.p99)));
    format!("{ok} ok{stale}, {rejected} rejected, {unknown} unknown{}", latency.unwrap_or_default())
}

/// Renders the full report, with a trailing newline. If the run failed, the report starts with the failure page.
pub fn render(ended: &Ended, setting: &Setting) -> String {
    let world = &ended.world;
    let mut text = match ended.verdict {
        Verdict::Pass => format!("scenario {}, seed {}\n", world.scenario().name, ended.seed),
        _ => failure::page(ended, setting.width),
    };
    if let Some(service) = service(world) {
        text.push_str(&format!("\n{service}\n"));
    }
    let mut section = |title: &str, body: &str| {
        text.push_str(&format!("\n{title}\n"));
        body.lines().for_each(|line| text.push_str(&format!("  {line}\n")));
    };
    section("OPTIONS", &options::options(world));
    section("TIMELINE", &picture::draw(ended, AXIS));
    section("OPERATIONS", &operations(world));
    section("FAULTS", &faults(world));
    section("FACTS", &facts(world));
    section("CHECKS", &checks(ended));
    section("HASHES", &hashes(ended));
    section("SPEED", &speed(world, setting));
    section("REPLAY", &setting.replay);
    text.push_str(&format!("\n{}\n", verdict(ended)));
    text
}

/// Returns the verdict and the reasons for it on one line.
pub fn verdict(ended: &Ended) -> String {
    let name = ended.verdict.name().to_uppercase();
    match ended.verdict {
        Verdict::Pass => name,
        _ => format!("{name}: {}", ended.reasons.join("; ")),
    }
}

/// Describes how well the cluster served its clients during the partition, if there was one.
fn service(world: &World) -> Option<String> {
    let (from, to) = stats::partition(world)?;
    let during =
        || world.history().iter().filter(|operation| operation.start >= from && operation.start < to);
    let reads = available(&Classes::of(during().filter(|operation| !operation.is_write())));
    let writes = available(&Classes::of(during().filter(|operation| operation.is_write())));
    let mut text = format!("During the partition, {reads} of reads and {writes} of writes succeeded.");
    if let Some(slowest) = stats::slowest_second(world.history()) {
        let (percent, from) = (slowest.percent(), slowest.from);
        text.push_str(&format!(" The slowest second, from {from}, had {percent}% of the usual throughput."));
    }
    Some(text)
}

fn operations(world: &World) -> String {
    let kinds = stats::by_kind(world);
    let parted = kinds.iter().any(|of| of.phases.is_some());
    let mut header = std::vec!["", "ok", "rejected", "unknown", "p50", "p90", "p99", "p99.9", "max"];
    header.extend(parted.then_some(["before", "during", "after"]).into_iter().flatten());
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    for OfKind { kind, classes, latency, phases } in kinds {
        let mut cells = std::vec![kind.name().to_string()];
        cells.extend([classes.ok, classes.rejected, classes.unknown].map(|count| count.to_string()));
        match latency {
            Some(of) => {
                cells.extend([of.p50, of.p90, of.p99, of.p999, of.max].map(|n| Duration(n).to_string()));
            }
            None => cells.extend([const { "-" }; 5].map(String::from)),
        }
        cells.extend(phases.iter().flatten().map(available));
        table.add_row(cells);
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let shares = "; share of successful operations before, during and after the partition";
    let note = format!("latency of successful operations{}", if parted { shares } else { "" });
    let mut text = format!("{}\n({note})\n", table.trim_fmt());
    text.push_str(&staleness(world));
    for (why, count) in stats::failures(world.history()) {
        text.push_str(&format!("{count:>8}  {why}\n"));
    }
    text
}

/// Describes read staleness. Returns an empty string if no read was stale.
fn staleness(world: &World) -> String {
    let Some(of) = stats::staleness(world).filter(|of| of.stale > 0) else { return String::new() };
    let list = |of: Percentiles, show: fn(u64) -> String| {
        let named = of.named().map(|(name, value)| format!("{name} {}", show(value)));
        named.join(", ")
    };
    let versions = list(of.versions, |count| count.to_string());
    let time = list(of.nanos, |nanos| Duration(nanos).to_string());
    format!(
        "{} of {} reads were stale: missed writes {versions}; time since the first missed write {time}\n",
        of.stale, of.reads
    )
}

/// Returns the percentage of operations that succeeded.
pub(super) fn available(classes: &Classes) -> String {
    classes.availability().map_or_else(|| "-".into(), |share| format!("{}.{:02}%", share / 100, share % 100))
}

fn faults(world: &World) -> String {
    let lines: Vec<String> = stats::faults(world)
        .into_iter()
        .map(|count| {
            let mut line =
                format!("{:<14}{} attempted, {} effective", count.kind, count.attempted, count.effective);
            if count.refused > 0 {
                line.push_str(&format!(", {} refused by the budget", count.refused));
            }
            line
        })
        .collect();
    if lines.is_empty() { "none declared".into() } else { lines.join("\n") }
}

fn facts(world: &World) -> String {
    let (reached, missed): (Vec<_>, Vec<_>) = world.facts().partition(|(_, count)| *count > 0);
    let mut lines: Vec<String> =
        reached.iter().map(|(fact, count)| format!("{:<22}{count:>9}", fact.name())).collect();
    let missed: Vec<&str> = missed.iter().map(|(fact, _)| fact.name()).collect();
    if !missed.is_empty() {
        lines.push(format!("not reached: {}", missed.join(", ")));
    }
    lines.join("\n")
}

fn checks(ended: &Ended) -> String {
    let line = |check: &Check| {
        format!("{} {:<20}{}", if check.ok { "ok  " } else { "FAIL" }, check.name, check.detail)
    };
    let lines: Vec<String> = ended.checks.iter().map(line).collect();
    if lines.is_empty() { "none: the run ended too early".into() } else { lines.join("\n") }
}

fn hashes(ended: &Ended) -> String {
    let (trace, state) = (json::hash(ended.world.trace_hash()), json::hash(ended.state_hash));
    format!("trace {trace}\nstate {state}")
}

fn speed(world: &World, setting: &Setting) -> String {
    let wall = setting.wall_ns.max(1);
    let per_second = u128::from(world.events()) * 1_000_000_000 / u128::from(wall);
    let ratio = world.now().0 / wall;
    let messages = world.network().counts().offered;
    format!(
        "{} events and {messages} messages; {} simulated in {} ({ratio} : 1), {per_second} events/s",
        world.events(),
        Duration(world.now().0),
        Duration(wall)
    )
}
