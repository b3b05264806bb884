//! The human-readable text report.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use super::partition::Partition;
use super::stats::{self, Classes, OfKind};
use super::{Setting, failure, json, options, picture, wrap};
use crate::base::time::Duration;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::Check;
use crate::sim::report::percentiles::Percentiles;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;

/// The maximum length of the time axis, and the space needed for the labels and notes beside it. Both are in columns.
const AXIS: usize = 60;
const BESIDE_AXIS: usize = 68;

/// Renders a report that fits on one screen, with a trailing newline.
pub fn short(ended: &Ended, setting: &Setting) -> String {
    let (world, width) = (&ended.world, setting.width);
    let columns = axis(width.saturating_sub(BESIDE_AXIS).clamp(AXIS / 2, AXIS), width);
    if ended.verdict != Verdict::Pass {
        let story = Partition::of(world).map_or_default(|partition| partition.story);
        let picture = picture::brief(ended, columns).map(|row| row.cut(width)).concat();
        return failure::render(ended, setting, &story, &picture);
    }
    let mut head = failure::headline(ended, width) + "\n";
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
    let mut rows: Vec<String> = picture::draw(ended, columns).iter().map(|row| row.cut(width)).collect();
    // Always keep the axis and the last two rows, which show the operations.
    let room = failure::LINES_MAX.saturating_sub(head.lines().count() + tail.lines().count()).max(4);
    if rows.len() > room {
        let surplus = room - 3..rows.len() - 2;
        rows.splice(surplus.clone(), [format!("({} more rows)\n", surplus.len())]);
    }
    head + &rows.concat() + &tail
}

/// Returns the length of a time axis that fits into `width`. The axis has four equal parts.
fn axis(wanted: usize, width: usize) -> usize {
    wanted.min(width.saturating_sub(picture::LABEL)).max(4) / 4 * 4
}

/// Describes what happened during the first partition specified in the scenario.
fn partition(world: &World) -> Option<String> {
    let mut story = Partition::of(world)?.story;
    if let Some(slowest) = stats::slowest_second(world.history(), world.scenario().clients_stop()) {
        let (percent, from) = (slowest.percent(), slowest.from);
        story.push_str(&format!(" The slowest second, from {from}, had {percent}% of the usual throughput."));
    }
    Some(story)
}

/// Summarises the outcomes of either reads or writes.
fn outcomes(world: &World, writes: bool) -> String {
    let all = || world.history().iter().filter(|operation| operation.is_write() == writes);
    let Classes { ok, rejected, unknown } = Classes::of(all());
    let stale = if writes { None } else { stats::staleness(world) };
    let stale = stale.map_or_default(|of| format!(" ({} stale)", of.stale));
    let latency =
        stats::latency(all()).map(|of| format!("; p50 {}, p99 {}", Duration(of.p50), Duration(of.p99)));
    format!("{ok} ok{stale}, {rejected} rejected, {unknown} unknown{}", latency.unwrap_or_default())
}

/// Renders the full report, with a trailing newline. If the run failed, the report starts with the failure page.
pub fn render(ended: &Ended, setting: &Setting) -> String {
    let (world, width) = (&ended.world, setting.width);
    let mut text = match ended.verdict {
        Verdict::Pass => wrap::beside("", &failure::title(ended), width),
        _ => failure::page(ended, width),
    };
    if let Some(story) = partition(world) {
        text.push_str(&format!("\n{}", wrap::beside("", &story, width)));
    }
    let inner = width.saturating_sub(2);
    let mut section = |title: &str, body: &str| {
        text.push_str(&format!("\n{title}\n"));
        wrap::lines(body, inner).lines().for_each(|line| text.push_str(&format!("  {line}\n")));
    };
    section("OPTIONS", &options::options(world));
    let picture = picture::draw(ended, axis(AXIS, inner));
    section("TIMELINE", &picture.iter().map(|row| row.whole(inner)).collect::<String>());
    section("OPERATIONS", &operations(world, inner));
    section("FAULTS", &faults(world));
    section("FACTS", &facts(world));
    section("CHECKS", &checks(ended));
    section("HASHES", &hashes(ended));
    section("SPEED", &speed(world, setting));
    let (replay, verdict) = (wrap::command(&setting.replay, width), wrap::beside("", &verdict(ended), width));
    format!("{text}\nREPLAY\n{replay}\n{verdict}")
}

/// Returns the verdict and the reasons for it on one line.
pub fn verdict(ended: &Ended) -> String {
    let name = ended.verdict.name().to_uppercase();
    match ended.verdict {
        Verdict::Pass => name,
        _ => format!("{name}: {}", ended.reasons.join("; ")),
    }
}

/// Formats rows as a table whose first column holds labels. Columns that do not fit continue in a further table.
fn table(rows: &[Vec<String>], width: usize) -> String {
    let size = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default();
    let labels: Vec<String> = rows.iter().map(|row| format!(" {:1$}", row[0], size(0))).collect();
    let (mut text, mut lines) = (String::new(), labels.clone());
    for column in 1..rows[0].len() {
        let size = 2 + size(column);
        if lines != labels && lines[0].chars().count() + size > width {
            text.push_str(&(lines.join("\n") + "\n"));
            lines.clone_from(&labels);
        }
        lines.iter_mut().zip(rows).for_each(|(line, row)| line.push_str(&format!("{:>size$}", row[column])));
    }
    text + &lines.join("\n")
}

fn operations(world: &World, width: usize) -> String {
    let kinds = stats::by_kind(world);
    let parted = kinds.iter().any(|of| of.phases.is_some());
    let mut header = std::vec!["", "ok", "rejected", "unknown", "p50", "p90", "p99", "p99.9", "max"];
    header.extend(parted.then_some(["before", "during", "after"]).into_iter().flatten());
    let mut rows: Vec<Vec<String>> = std::vec![header.into_iter().map(String::from).collect()];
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
        rows.push(cells);
    }
    let shares = "; share of successful operations before, during and after the partition";
    let note = format!("latency of successful operations{}", if parted { shares } else { "" });
    let mut text = format!("{}\n({note})\n", table(&rows, width));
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
    classes.availability().map_or_else(|| "-".into(), stats::percent)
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
    let (trace, state) = (json::hash(ended.world.trace_hash()), json::hash(ended.state_hash()));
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
