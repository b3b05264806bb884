//! The first page of a failure report. It shows which promise was broken, what happened instead, and which commands can
//! help find the cause.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde::Serialize;

use super::{Setting, story, wrap};
use crate::base::id::NodeId;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::Instant;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::{Check, Finding};
use crate::sim::judge::ghost::newest_replicas;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;
use crate::sim::world::fault::Action;

/// The maximum number of lines in a short report.
pub const LINES_MAX: usize = 25;
/// The maximum number of operations to show.
const SHOWN: usize = 6;
const FAULTS_SHOWN: usize = 3;
/// The number of operations that a short report keeps in any case: one that reveals the failure, and one that it
/// contradicts.
const KEPT: usize = 2;
/// The maximum number of lines for commands in a short report.
const COMMAND_LINES: usize = 9;
/// The number of columns after which a key is cut off.
const KEY_WIDTH: usize = 64;
/// The manual page that lists each check and the promise it verifies.
const MANUAL: &str = include_str!("../../manual/simulation.md");

/// A command line and what it does.
pub type Suggestion = (String, &'static str);

/// What went wrong in a run. The text, HTML and JSON reports all show this summary.
#[derive(Default, Serialize)]
pub struct Summary {
    pub promised: String,
    pub seen: String,
    /// The key, nodes and time involved in the failure.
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
        let mut summary = Summary { seen: ended.reasons.join("; "), also_failed, ..Summary::default() };
        let main = main_finding(ended);
        if let Some((check, finding)) = main {
            let name = if finding.check.is_empty() { check.name } else { finding.check };
            (summary.promised, summary.seen) = (promise(name), format!("{name}: {}", finding.text));
            summary.seen.extend((check.count > 1).then(|| format!(" (and {} similar)", check.count - 1)));
        }
        if let Some(moment) = Moment::of(ended) {
            // A panic has no finding.
            let unknown = Finding::new("panic", String::new());
            let finding = main.map_or(&unknown, |(_, finding)| finding);
            let key = finding
                .key
                .as_deref()
                .map(|key| wrap::cut(&format!("key {}", key.escape_ascii()), KEY_WIDTH));
            let place: Vec<String> =
                key.into_iter().chain(nodes(&ended.world, finding)).chain([moment.told]).collect();
            (summary.place, summary.context) = (place.join(", "), context(&ended.world, finding));
        }
        (ended.verdict != Verdict::Pass).then_some(summary)
    }

    /// Returns the parts of the summary, with the given lines of its context. `each` limits the number of lines of each
    /// entry, except for the place.
    fn parts(&self, context: &[(String, String)], each: usize, width: usize) -> Vec<String> {
        let part = |title, body: &str, most| match body {
            "" => String::new(),
            _ => wrap::first_lines(&wrap::paragraph(title, body, width), most),
        };
        let hidden = self.context.len() - context.len();
        let hidden = if hidden > 0 { format!(" ({hidden} more with --verbose)") } else { String::new() };
        let line = |(at, told): &(String, String)| {
            wrap::first_lines(&wrap::beside(&format!("  {at:>12}  "), told, width), each)
        };
        std::vec![
            part("promised", &self.promised, each),
            part("seen", &self.seen, each.saturating_add(1)),
            part("where", &(self.place.clone() + &hidden), usize::MAX)
                + &context.iter().map(line).collect::<String>(),
            part("also failed", &self.also_failed.join(", "), each),
        ]
    }

    /// Formats the summary, the `story` and the `picture` within `most` lines. To make room, it drops the blank lines,
    /// then the end of very long parts, then the earliest operations and faults, then more of each part, and
    /// finally the story and the remaining context.
    fn fitted(&self, mut story: &str, picture: &str, width: usize, most: usize) -> String {
        let (mut context, mut each, mut gap) = (self.context.clone(), most, "\n");
        loop {
            let mut parts = self.parts(&context, each, width);
            parts.extend(
                (!story.is_empty()).then(|| wrap::first_lines(&wrap::beside("", story, width), each + 1)),
            );
            let text = joined(&parts, gap) + gap + picture + gap;
            if text.lines().count() <= most {
                return text;
            }
            match surplus(&context) {
                _ if !gap.is_empty() => gap = "",
                Some(index) if each <= 2 => drop(context.remove(index)),
                _ if each > 1 => each -= 1,
                _ if !story.is_empty() => story = "",
                _ if !context.is_empty() => drop(context.remove(0)),
                _ => return text,
            }
        }
    }
}

/// Puts `gap` in front of each part that is not empty.
fn joined(parts: &[String], gap: &str) -> String {
    parts.iter().filter(|part| !part.is_empty()).flat_map(|part| [gap, part]).collect()
}

/// Returns the line of a context that is easiest to do without. The last operations reveal the failure, and the last
/// fault is the most likely cause.
fn surplus(context: &[(String, String)]) -> Option<usize> {
    let (operations, faults): (Vec<usize>, Vec<usize>) =
        (0..context.len()).partition(|index| context[*index].1.starts_with("op "));
    match (operations.len().saturating_sub(KEPT), faults.len().saturating_sub(1)) {
        (0, 0) => None,
        (spare, spare_faults) => Some(if spare >= spare_faults { operations[0] } else { faults[0] }),
    }
}

/// Names the nodes of a finding. If it is about a key's final data, or names no node, the key's replicas count.
fn nodes(world: &World, finding: &Finding) -> Vec<String> {
    let mut named: Vec<String> = finding.nodes.iter().map(ToString::to_string).collect();
    if let Some(key) = finding.key.as_ref().filter(|_| named.is_empty() || seen_at(finding).is_none()) {
        let replicas: Vec<String> = newest_replicas(world, key).iter().map(NodeId::to_string).collect();
        named.extend((!replicas.is_empty()).then(|| format!("replicas {}", replicas.join(" "))));
    }
    if named.is_empty() { std::vec!["no particular node".into()] } else { named }
}

/// Returns the time at which a failure became visible, or `None` if that was at the end. Some checks examine only the
/// final data, and their findings record when a write was made, not when it was lost.
pub fn seen_at(finding: &Finding) -> Option<Instant> {
    finding.at.filter(|_| !["durable", "handover", "persisted"].contains(&finding.check))
}

/// When a safety or liveness failure became visible.
struct Moment {
    /// The place on the run's own time axis. A failure in a healed copy lies no later than the copy's creation.
    at: Instant,
    told: String,
    /// The address that opens the moment in the debugger, quoted for a shell.
    address: String,
}

impl Moment {
    fn of(ended: &Ended) -> Option<Moment> {
        let (end, events) = (ended.world.now(), ended.world.events());
        let seen = main_finding(ended).and_then(|(_, finding)| seen_at(finding));
        let copy = format!("in a copy of the run that was healed at {}", story::exact(end));
        let exact = |at| format!("at {}", story::exact(at));
        let (told, address) = match seen {
            // Without check results, the run has panicked. The debugger cannot step past a panic.
            _ if ended.heals.underway().is_some() => (copy, format!("'{events}; calm'")),
            _ if ended.checks.is_empty() => {
                (format!("{}, in event #{events}", exact(end)), events.saturating_sub(1).to_string())
            }
            _ if ended.failed_in_copy() => {
                let at = seen.unwrap_or(ended.heals.judged);
                (format!("{} {copy}", exact(at)), format!("'{events}; calm; {}ns'", at.0))
            }
            Some(at) if let Some(sequel) = ended.failed_sequel() => (
                format!("{} in {}", exact(at), sequel.told()),
                format!("'end; {}; {}ns'", sequel.name(), at.0),
            ),
            Some(at) if at > end => {
                let told = format!("{} in a copy that continued after {}", exact(at), story::exact(end));
                (told, format!("'end; extend {}ns; end'", at.0))
            }
            Some(at) => (exact(at), format!("{}ns", at.0)),
            None => (format!("{}, the end of the run", exact(end)), "end".into()),
        };
        let at = seen.map_or(end, |at| at.min(end));
        matches!(ended.verdict, Verdict::Safety | Verdict::Liveness).then_some(Moment { at, told, address })
    }
}

fn main_finding(ended: &Ended) -> Option<(&Check, &Finding)> {
    ended.checks.iter().filter(|check| !check.ok).find_map(|check| Some((check, check.findings.first()?)))
}

/// Returns the time of a safety or liveness failure. If the finding has no timestamp or comes from a healed copy that
/// outlasted the run, returns the time at which the run ended.
pub fn moment(ended: &Ended) -> Option<Instant> {
    Moment::of(ended).map(|moment| moment.at)
}

/// Returns the address that opens a safety or liveness failure in the debugger, quoted for a shell.
pub fn address(ended: &Ended) -> Option<String> {
    Moment::of(ended).map(|moment| moment.address)
}

/// Returns suggested commands for investigating the failure.
pub fn suggestions(ended: &Ended, setting: &Setting) -> Vec<Suggestion> {
    let with = |command: &str| setting.replay.replacen("kvsim run", command, 1);
    let mut commands = Vec::new();
    if let Some(Moment { address, .. }) = Moment::of(ended) {
        commands.push((with("kvsim explain"), "shows the cause"));
        commands.push((format!("{} --at {address}", with("kvsim debug")), "opens a debugger"));
        commands.push((with("kvsim shrink"), "finds a minimal failing run"));
    }
    commands.push((format!("{} --verbose", setting.replay), "prints the full report"));
    commands
}

/// Renders the short failure report, with a trailing newline. `story` and `picture` follow the summary.
pub fn render(ended: &Ended, setting: &Setting, story: &str, picture: &str) -> String {
    let (width, mut commands) = (setting.width, suggestions(ended, setting));
    while commands.len() > 1 && next(&commands, width).trim_start().lines().count() > COMMAND_LINES {
        commands.pop();
    }
    let (head, next) = (headline(ended, width), next(&commands, width));
    let room = LINES_MAX.saturating_sub(head.lines().count() + next.trim_start().lines().count());
    head + &Summary::of(ended).unwrap_or_default().fitted(story, picture, width, room) + next.trim_start()
}

/// Renders the verdict and the full summary, with a trailing newline.
pub fn page(ended: &Ended, width: usize) -> String {
    let summary = Summary::of(ended).unwrap_or_default();
    headline(ended, width) + &joined(&summary.parts(&summary.context, usize::MAX, width), "\n")
}

pub fn headline(ended: &Ended, width: usize) -> String {
    wrap::beside("", &format!("{}: {}", ended.verdict.name().to_uppercase(), title(ended)), width)
}

/// Names a run: its scenario, and its seed if that matters.
pub fn title(ended: &Ended) -> String {
    let scenario = ended.world.scenario();
    let seed = if scenario.needs_seed() { format!(", seed {}", ended.seed) } else { String::new() };
    format!("scenario {}{seed}", scenario.name)
}

/// Formats a list of commands, each with its description if there is room.
pub fn next(commands: &[Suggestion], width: usize) -> String {
    let longest = commands.iter().map(|(command, _)| command.len()).max().unwrap_or_default();
    let line = |(command, what): &Suggestion| {
        let forms = [format!("  {command:longest$}  # {what}"), format!("  {command}  # {what}")];
        let form = forms.into_iter().find(|line| line.len() <= width);
        form.map_or_else(|| wrap::command(command, width), |line| line + "\n")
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

/// Lists the operations involved in a finding and the faults that were active from then until the failure.
fn context(world: &World, finding: &Finding) -> Vec<(String, String)> {
    let line = |index: usize| (world.history()[index].start, story::numbered(world, index));
    let operations: Vec<story::Line> = concerned(world, finding).into_iter().map(line).collect();
    let first = operations.iter().map(|(start, _)| *start).min().or(finding.at);
    // If the operations are merely the last ones of the run, the cause may well have ended before them.
    let from = first.filter(|_| finding.key.is_some() || !finding.operations.is_empty()).unwrap_or_default();
    let to = seen_at(finding).unwrap_or(world.now());
    let mut lines = faults(world, from, to);
    lines.extend(operations.into_iter().chain(story::deaths(world)));
    lines.order_by_key(|(at, _)| *at);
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
        let lasts_until = |at| effect.ended.is_none_or(|ended| ended >= at);
        lines.extend(lasts_until(from).then_some((fault.action.ends() && lasts_until(to), line)));
    }
    // Faults that were still active at the failure take precedence.
    lines.order();
    let mut lines: Vec<story::Line> = lines.into_iter().map(|(_, line)| line).collect();
    lines.retain(|line| Some(line) != destructive.as_ref());
    lines.extend(destructive);
    let omitted = lines.drain(..lines.len().saturating_sub(FAULTS_SHOWN)).count();
    if let Some((_, told)) = lines.iter_mut().max().filter(|_| omitted > 0) {
        told.push_str(&format!(" (other faults not shown: {omitted})"));
    }
    lines
}

/// Returns the indices of the operations that the finding refers to. If there are fewer than two, adds the most recent
/// operations on the finding's key for context, or on any key if the finding has none.
fn concerned(world: &World, finding: &Finding) -> SortedSet<usize> {
    let history = world.history();
    let named = finding.operations.iter().filter_map(|one| {
        history.iter().position(|operation| (operation.client, operation.start) == (one.client, one.start))
    });
    let with_first_attempt =
        |index: usize| [index].into_iter().chain(story::first_attempt(world, &history[index]));
    // A first attempt does not count, because a retry does not contradict it.
    let is_alone = named.clone().count() < KEPT;
    let mut concerned: SortedSet<usize> = named.flat_map(with_first_attempt).take(SHOWN).collect();
    if is_alone {
        let until = finding.at.unwrap_or(Instant(u64::MAX));
        let is_other = |index: &usize| {
            let is_on_key = finding.key.as_ref().is_none_or(|key| history[*index].key == *key);
            is_on_key && history[*index].start <= until && !concerned.contains(index)
        };
        let most = if finding.key.is_some() { SHOWN } else { KEPT };
        let others: Vec<usize> =
            (0..history.len()).rev().filter(is_other).take(most - concerned.len()).collect();
        concerned.extend(others);
    }
    concerned
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sim::drive::run::run;
    use crate::sim::scenario::Scenario;

    #[test]
    fn a_finding_about_a_retry_also_shows_the_other_operations_on_its_key() {
        let text = "cluster.nodes = 3\nrun = { duration = '2s', heal_every = '0s' }\n\
            fault = [{ pause = { at = '900ms', for = '1s', node = 'n3' } }]\n\
            [clients]\nretry = 1\ntimeout = '100ms'\noperations = [\n\
            { at = '800ms', client = 0, op = 'get', key = 'k0', node = 'n1' },\n\
            { at = '1s', client = 1, op = 'del', key = 'k0', node = 'n3', retries = ['n1'] }]";
        let scenario = Arc::new(Scenario::read(text, "retry").expect("a scenario"));
        let world = run(scenario, 1, false, &mut |_| {}).world;
        let finding = Finding::new("example", String::new()).by(&world.history()[2]);
        assert_eq!(Vec::from_iter(concerned(&world, &finding)), [0, 1, 2]);
    }
}
