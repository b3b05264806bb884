//! The first page of a failure report. It shows which promise was broken, what happened instead, and which commands can
//! help find the cause.

use std::collections::BTreeSet;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::Serialize;

use super::{Setting, story, wrap};
use crate::base::time::Instant;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::{Check, Finding};
use crate::sim::scenario::verdict::Verdict;
use crate::sim::shrink::failure::Failure;
use crate::sim::world::World;
use crate::sim::world::fault::Action;

/// The maximum number of lines in a short report.
pub const LINES_MAX: usize = 25;
/// The maximum number of operations to show.
const SHOWN: usize = 6;
const FAULTS_SHOWN: usize = 3;
/// The manual page that lists each check and the promise it verifies.
const MANUAL: &str = include_str!("../../manual/simulation.md");

/// A command line and what it does.
pub type Suggestion = (String, &'static str);

/// What went wrong in a run. The text, HTML and JSON reports all show this summary.
#[derive(Default, Serialize)]
pub struct Summary {
    pub promised: String,
    pub seen: String,
    /// The key, nodes and time involved in the failure, where known.
    pub place: String,
    /// The operations and faults involved, with their times.
    pub context: Vec<(String, String)>,
    pub also_failed: Vec<&'static str>,
}

impl Summary {
    /// Summarises a failed run. Returns `None` if the run passed.
    pub fn of(ended: &Ended) -> Option<Summary> {
        let failed = ended.checks.iter().filter(|check| !check.ok);
        let also_failed = failed.skip(1).map(|check| check.name).collect();
        let Some((check, finding)) = main_finding(ended) else {
            let summary = Summary { seen: ended.reasons.join("; "), also_failed, ..Summary::default() };
            return (ended.verdict != Verdict::Pass).then_some(summary);
        };
        let name = if finding.check.is_empty() { check.name } else { finding.check };
        let mut seen = format!("{name}: {}", finding.text);
        if check.count > 1 {
            seen.push_str(&format!(" (and {} similar)", check.count - 1));
        }
        let mut place = Vec::new();
        place.extend(finding.key.as_deref().map(|key| format!("key {}", key.escape_ascii())));
        place.extend(finding.nodes.iter().map(ToString::to_string));
        place.extend(finding.at.map(|at| format!("at {}", story::exact(at))));
        let context = context(&ended.world, finding);
        Some(Summary { promised: promise(name), seen, place: place.join(", "), context, also_failed })
    }

    /// Formats the summary, shortening its longest parts to fit within `most` lines.
    fn text(&self, width: usize, most: usize) -> String {
        let part = |title, body: &str| match body {
            "" => String::new(),
            _ => format!("\n{}", wrap::paragraph(title, body, width)),
        };
        let parts = |context: &[(String, String)]| {
            let context =
                context.iter().map(|(at, told)| wrap::beside(&format!("  {at:>12}  "), told, width));
            [
                part("promised", &self.promised),
                part("seen", &self.seen),
                part("where", &self.place) + &context.collect::<String>(),
                part("also failed", &self.also_failed.join(", ")),
            ]
        };
        // The last operations reveal the failure, so the earliest lines make room for them: first other operations,
        // then faults.
        let mut context = self.context.clone();
        while context.len() > 2 && parts(&context).concat().lines().count() > most {
            let earlier = &context[..context.len() - 2];
            context.remove(earlier.iter().position(|(_, told)| told.starts_with("op ")).unwrap_or(0));
        }
        let parts = parts(&context);
        let lengths = parts.iter().map(|part| part.lines().count());
        let fits = |each: &usize| lengths.clone().map(|length| length.min(*each)).sum::<usize>() <= most;
        let each = (2..=lengths.clone().sum()).rev().find(fits).unwrap_or(2);
        parts.iter().map(|part| wrap::first_lines(part, each)).collect()
    }
}

fn main_finding(ended: &Ended) -> Option<(&Check, &Finding)> {
    ended.checks.iter().filter(|check| !check.ok).find_map(|check| Some((check, check.findings.first()?)))
}

/// Returns the time of a safety or liveness failure. If the finding has no timestamp or comes from a healed copy that
/// outlasted the run, returns the time at which the run ended.
pub fn moment(ended: &Ended) -> Option<Instant> {
    let end = ended.world.now();
    let at = main_finding(ended).and_then(|(_, finding)| finding.at).map_or(end, |at| at.min(end));
    matches!(ended.verdict, Verdict::Safety | Verdict::Liveness).then_some(at)
}

/// Returns suggested commands for investigating the failure.
pub fn suggestions(ended: &Ended, setting: &Setting) -> Vec<Suggestion> {
    let with = |command: &str| setting.replay.replacen("kvsim run", command, 1);
    let mut commands = Vec::new();
    if let Some(at) = moment(ended) {
        // If there are no check results, the run panicked. The debugger cannot step past the event that precedes the
        // panic.
        let at = match ended.checks.is_empty() {
            true => ended.world.events().saturating_sub(1).to_string(),
            false => format!("{}ns", at.0),
        };
        commands.push((with("kvsim explain"), "shows the cause"));
        if Failure::all(ended).first().is_none_or(|(failure, _)| failure.can_be_listed()) {
            commands.push((with("kvsim shrink"), "finds a minimal failing run"));
        }
        commands.push((format!("{} --at {at}", with("kvsim debug")), "opens a debugger"));
    }
    commands.push((format!("{} --verbose", setting.replay), "prints the full report"));
    commands
}

/// Renders the short failure report, with a trailing newline.
pub fn render(ended: &Ended, setting: &Setting) -> String {
    let next = next(&suggestions(ended, setting), setting.width);
    let summary = Summary::of(ended).unwrap_or_default();
    headline(ended) + &summary.text(setting.width, LINES_MAX - 1 - next.lines().count()) + &next
}

/// Renders the verdict and the full summary, with a trailing newline.
pub fn page(ended: &Ended, width: usize) -> String {
    headline(ended) + &Summary::of(ended).unwrap_or_default().text(width, usize::MAX)
}

pub fn headline(ended: &Ended) -> String {
    let verdict = ended.verdict.name().to_uppercase();
    format!("{verdict}: scenario {}, seed {}\n", ended.world.scenario().name, ended.seed)
}

/// Formats a list of commands, each with its description if there is room. Commands are never wrapped, so they are easy
/// to copy and paste.
pub fn next(commands: &[Suggestion], width: usize) -> String {
    let longest = commands.iter().map(|(command, _)| command.len()).max().unwrap_or_default();
    let line = |(command, what): &Suggestion| {
        let forms = [format!("  {command:longest$}  # {what}"), format!("  {command}  # {what}")];
        forms.into_iter().find(|line| line.len() <= width).unwrap_or_else(|| format!("  {command}")) + "\n"
    };
    format!("\nnext\n{}", commands.iter().map(line).collect::<String>())
}

/// Returns the promise that a check verifies, as worded in the manual.
fn promise(check: &str) -> String {
    let row = MANUAL.lines().find_map(|line| line.strip_prefix(&format!("| `{check}` | ")));
    // A closing link refers to another part of the manual.
    let row = row.map(|row| {
        row.split_once(" [").filter(|(_, link)| link.contains("](#")).map_or(row, |(text, _)| text)
    });
    let promise = row.map(|row| row.trim_end_matches(" |").replace('`', ""));
    promise.unwrap_or_else(|| "The run meets the expectations in the scenario's [expect] table.".into())
}

/// Lists the operations involved in a finding and the faults that were active during those operations.
fn context(world: &World, finding: &Finding) -> Vec<(String, String)> {
    let line = |index: usize| (world.history()[index].start, story::numbered(world, index));
    let operations: Vec<story::Line> = concerned(world, finding).into_iter().map(line).collect();
    let from = operations.iter().map(|(start, _)| *start).min().or(finding.at).unwrap_or_default();
    let to = finding.at.unwrap_or(world.now());
    let mut lines = faults(world, from, to);
    lines.extend(operations);
    lines.sort_by_key(|(at, _)| *at);
    lines.into_iter().map(|(at, told)| (story::exact(at), told)).collect()
}

/// Describes the latest faults that were active between `from` and `to`. The latest fault that destroyed data is always
/// included, because its effect outlasts it.
fn faults(world: &World, from: Instant, to: Instant) -> Vec<story::Line> {
    let (mut lines, mut destructive) = (Vec::new(), None);
    for (fault, effect) in world.faults().iter().zip(world.effects()) {
        let Some(began) = effect.began.filter(|&began| effect.effective && began <= to) else { continue };
        let line = (began, story::of_fault(fault, effect));
        if let Action::Wipe { .. } | Action::Restore { .. } | Action::Replace { .. } | Action::Damage { .. } =
            fault.action
        {
            destructive = destructive.max(Some(line.clone()));
        }
        lines.extend(effect.ended.is_none_or(|ended| ended >= from).then_some(line));
    }
    lines.retain(|line| Some(line) != destructive.as_ref());
    lines.sort();
    lines.extend(destructive);
    let omitted = lines.drain(..lines.len().saturating_sub(FAULTS_SHOWN)).count();
    if let Some((_, told)) = lines.iter_mut().max().filter(|_| omitted > 0) {
        told.push_str(&format!(" ({omitted} more not shown)"));
    }
    lines
}

/// Returns the indices of the operations that the finding refers to. If there are fewer than two, adds the most recent
/// operations on the finding's key for context.
fn concerned(world: &World, finding: &Finding) -> BTreeSet<usize> {
    let history = world.history();
    let named = finding.operations.iter().filter_map(|one| {
        history.iter().position(|operation| (operation.client, operation.start) == (one.client, one.start))
    });
    let with_first_attempt =
        |index: usize| [index].into_iter().chain(story::first_attempt(world, &history[index]));
    let mut concerned: BTreeSet<usize> = named.flat_map(with_first_attempt).take(SHOWN).collect();
    if let Some(key) = finding.key.as_ref().filter(|_| concerned.len() < 2) {
        let until = finding.at.unwrap_or(Instant(u64::MAX));
        let is_other = |index: &usize| {
            history[*index].key == *key && history[*index].start <= until && !concerned.contains(index)
        };
        let others: Vec<usize> =
            (0..history.len()).rev().filter(is_other).take(SHOWN - concerned.len()).collect();
        concerned.extend(others);
    }
    concerned
}
