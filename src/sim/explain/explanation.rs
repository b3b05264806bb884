//! [`Explanation`]: everything that `kvsim explain` discovers about a failure.

use core::cmp::Reverse;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use minijinja::context;
use serde_json::{Value, json};

use super::causes::Causes;
use super::chances::{self, Chance};
use super::diagram::Diagram;
use super::legend::legend;
use super::needed::{ALIKE, LATE, LOSS, MISSED, Map, Nearest, Needed, OMITTED, SENDER, placed};
use super::outage::Outage;
use super::record::{Kind, Lane, Recorder, Row};
use super::trial::Trial;
use super::{drawing, narrative};
use crate::base::bytes::Bytes;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::node::fact::Fact;
use crate::sim::drive::run::Ended;
use crate::sim::drive::sequel::Sequel;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::newest_replicas;
use crate::sim::report::failure::{self, Suggestion, Summary};
use crate::sim::report::{Setting, options, page, story, wrap};
use crate::sim::scenario::verdict::Verdict;
use crate::sim::shrink::attempt::EVENTS_OF_START;
use crate::sim::shrink::failure::Failure;
use crate::sim::world::Change;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::{Class, Operation};

/// The total event budget for each kind of rerun. The budget limits the number of reruns.
const EVENTS_MAX: u64 = 600_000;
/// The maximum number of rows in the diagram, not counting earlier rows that are necessary for the failure.
const ROWS_MAX: usize = 200;
/// The maximum number of frames listed as in flight, or for a cluster that does not recover.
const FRAMES_MAX: usize = 6;

pub struct Explanation<'a> {
    ended: &'a Ended,
    setting: &'a Setting,
    /// The command that reproduces the original run, if the run being explained is a reduced version of it.
    from: Option<String>,
    failure: Failure,
    key: Option<Bytes>,
    rows: Vec<Row>,
    needed: Needed,
    /// The last event before the world was copied, and the debugger commands that reproduce the copy. `None` unless the
    /// diagram includes events from a copy.
    copy: Option<(u64, Vec<String>)>,
    /// The frames that nodes receive while the cluster fails to recover.
    last_frames: Option<String>,
    /// The sweeps that stand still at the time of the failure.
    stalls: Vec<String>,
    /// The nearest passing run. Its rows start at the changed event.
    nearest: Option<Nearest>,
}

impl<'a> Explanation<'a> {
    /// Reruns the simulation many times with small changes. Returns `None` unless the verdict is `safety` or
    /// `liveness`.
    pub fn find(ended: &'a Ended, setting: &'a Setting, from: Option<String>, map: &Map) -> Option<Self> {
        let (failure, finding) = Failure::all(ended).into_iter().next()?;
        let key = finding.as_ref().and_then(|finding| finding.key.clone());
        // If the finding does not name a key, the explanation follows the most recently written key.
        let key = key
            .or_else(|| ended.world.history().iter().rfind(|one| one.is_write()).map(|one| one.key.clone()));
        let trial = Trial::new(ended, failure, key.as_ref());
        let end = finding.as_ref().and_then(failure::seen_at);
        let audit = end.filter(|_| trial.failure.check == "audit");
        let outage = audit.and_then(|at| Outage::act_out(&trial, key.clone(), at));
        let losses =
            outage.iter().zip(&finding).flat_map(|(outage, finding)| outage.losses(finding)).collect();
        let end = end.filter(|_| outage.is_none());
        let (Recorder { mut rows, causes, stalls, .. }, copy) = match outage {
            Some(Outage { after, commands, recorder }) => (recorder, Some((after, commands))),
            None => {
                let healed = ended.failed_in_copy().then_some("calm");
                let command = healed.or(ended.failed_sequel().map(Sequel::name));
                let copy = command.map(|command| (ended.world.events(), [command.into()].into()));
                (trial.record(key.clone(), None).1, copy)
            }
        };
        let last = copy.as_ref().map_or(ended.world.events(), |(after, _)| *after);
        // The recorder is one event ahead of the run.
        rows.retain(|row| row.event < causes.noted());
        let is_stuck = ended.verdict == Verdict::Liveness;
        let later = rows.extract_if(.., |row| end.is_some_and(|end| row.at > end)).collect();
        let last_frames = is_stuck.then(|| last_frames(&rows));
        let in_flight = in_flight(later, rows.last().map_or(0, |row| row.event), &causes);
        if let Some(first) = rows.iter_mut().find(|row| row.event > last) {
            first.what.insert_str(0, "in a copy of the world, ");
        }
        let most = EVENTS_MAX / (ended.world.events() + ended.heals.effort().1 + EVENTS_OF_START);
        let mut needed = Needed::find(&trial, &rows, last, most.max(40) as usize, map);
        if is_stuck {
            needed.chances = chances::missed(&rows, &stuck_nodes(ended));
            show_chances(&mut rows, &needed.chances);
        }
        needed.losses = losses;
        needed.mark(&rows, &causes);
        let mut nearest = needed.nearest(&trial, key.as_ref(), &witnesses(ended, finding.as_ref()), map);
        if end.is_none() {
            let matters = |row: &Row| {
                row.kind == Kind::Response
                    || row.event == last + 1
                    || !row.changes.is_empty()
                    || needed.marks.contains_key(&row.event)
            };
            rows.truncate(rows.iter().rposition(matters).map_or(rows.len(), |last| last + 1));
        }
        show_new_facts(&mut rows);
        rows.extend(in_flight);
        if let Some(Nearest { event, rows, .. }) = &mut nearest {
            rows.retain(|row| row.event >= *event && row.concerns_key);
            rows.truncate(ROWS_MAX);
        }
        Some(Explanation {
            ended,
            setting,
            from,
            failure: trial.failure,
            key,
            rows,
            needed,
            copy,
            last_frames,
            stalls: stalls.describe(end),
            nearest,
        })
    }

    fn diagram(&self) -> Diagram<'_> {
        Diagram::new(&self.rows, &self.needed.marks, ROWS_MAX)
    }

    /// Describes the quorums and the key's replicas, which a reader needs in order to judge the events.
    fn premises(&self) -> String {
        let world = &self.ended.world;
        let replicas = self.key.iter().filter_map(|key| {
            let names: Vec<String> = newest_replicas(world, key).iter().map(ToString::to_string).collect();
            let key = key.escape_ascii();
            (!names.is_empty()).then(|| format!("In the end, the replicas of {key} are {}.", names.join(" ")))
        });
        let cluster = format!("{}.", options::cluster(world.scenario()));
        [cluster]
            .into_iter()
            .chain(options::overrides(world.scenario()))
            .chain(replicas)
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Returns the reasons why the cluster cannot recover, along with each node's view of the cluster. Applies only to
    /// liveness failures.
    fn stuck(&self) -> Vec<&str> {
        let findings = self.ended.checks.iter().flat_map(|check| &check.findings);
        let stuck = findings.filter(|finding| finding.check == "stuck").map(|finding| finding.text.as_str());
        stuck.chain(self.last_frames.as_deref()).collect()
    }

    /// Returns the facts that occur only in the nearest passing run, and those that occur only in the failing run.
    fn differing_facts(&self) -> [Vec<&'static str>; 2] {
        let Some(Nearest { ended: passing, .. }) = &self.nearest else { return Default::default() };
        let mut facts = [(passing, self.ended), (self.ended, passing)].map(|(one, other)| {
            let pairs = one.world.facts().zip(other.world.facts());
            let only = pairs.filter(|((_, here), (_, there))| *here > 0 && *there == 0);
            only.map(|it| it.0.0.name()).collect::<Vec<_>>()
        });
        // The failing run may continue in a copy, whose facts its world does not count.
        facts[0].retain(|name| !self.rows.iter().any(|row| row.facts.contains(name)));
        facts
    }

    /// Explains each fact that the diagram names, or in which the two runs differ.
    fn glossary(&self) -> Vec<String> {
        let mut named: SortedSet<&str> = self.differing_facts().into_iter().flatten().collect();
        named.extend(self.diagram().rows.iter().flat_map(|(_, row)| row.facts.iter().copied()));
        let facts = Fact::ALL.iter().filter(|fact| named.contains(fact.name()));
        facts.map(|fact| format!("{}: {}", fact.name(), fact.about())).collect()
    }

    /// Returns the debugger address of the failure. For a broken safety promise, that is the last event in the diagram,
    /// unless the promise was a deadline.
    fn last_address(&self) -> String {
        let failed = self.ended.checks.iter().find(|check| !check.ok);
        let is_overdue = self.ended.verdict == Verdict::Liveness
            || failed.is_some_and(|check| matches!(check.name, "deadline" | "cleanup"));
        if let Some(address) = failure::address(self.ended).filter(|_| is_overdue) {
            return address;
        }
        let last =
            self.diagram().rows.iter().rfind(|(_, row)| !row.is_too_late).map_or(1, |(_, row)| row.event);
        match self.copy.as_ref().filter(|(after, _)| *after < last) {
            Some((after, commands)) => format!("'{after}; {}; {last}'", commands.join("; ")),
            None => last.to_string(),
        }
    }

    pub fn text(&self) -> String {
        let (diagram, width) = (self.diagram(), self.setting.width);
        let mut text = failure::page(self.ended, width);
        if let Some(from) = &self.from {
            let note =
                wrap::beside("", "This is the smallest run found that fails in the same way as", width);
            text.push_str(&format!("\n{note}{}", wrap::command(from, width)));
        }
        let story = narrative::tell(&diagram).into_iter().map(|sentence| {
            wrap::beside(&format!("{:>9}  ", format!("#{}", sentence.event)), &sentence.text, width)
        });
        for (title, body) in [
            ("setting", wrap::beside("  ", &self.premises(), width)),
            ("story", story.collect()),
            ("what happened", diagram.text(width)),
            ("sweeps", self.stalls.iter().map(|line| wrap::beside("  ", line, width)).collect()),
            ("in the end", self.stuck().iter().map(|line| wrap::beside("  ", line, width)).collect()),
            (
                "facts in brackets",
                self.glossary().iter().map(|line| wrap::beside("  - ", line, width)).collect(),
            ),
            ("causes", wrap::beside("  ", &causes(&self.needed), width)),
            ("nearest run that passes", wrap::beside("  ", &self.way_out(), width)),
        ] {
            if !body.is_empty() {
                text.push_str(&format!("\n{title}\n{body}"));
            }
        }
        let notation: String = legend(&text).map(|line| wrap::beside("  ", line, width)).collect();
        if !notation.is_empty() {
            text.push_str(&format!("\nnotation\n{notation}"));
        }
        text + &failure::next(&self.suggestions(), width)
    }

    pub fn svg(&self) -> String {
        drawing::svg(&self.diagram(), &format!("{}: {}", self.setting.replay, self.failure), "event")
    }

    pub fn html(&self) -> String {
        let story = narrative::tell(&self.diagram()).into_iter().map(|one| (one.event, one.text));
        let passing = self.nearest.as_ref().map(|nearest| {
            drawing::svg(
                &Diagram::new(&nearest.rows, &SortedMap::new(), ROWS_MAX),
                "The passing run",
                "passing",
            )
        });
        let shown = self.ended.reasons.join("\n") + "\n" + &self.diagram().text(self.setting.width);
        let sections = context! {
            setting => self.premises(),
            origin => self.from.clone(),
            story => story.collect::<Vec<_>>(),
            diagram => self.svg(),
            glossary => self.glossary(),
            causes => causes(&self.needed),
            last_frames => self.last_frames.clone(),
            stalls => self.stalls.clone(),
            legend => legend(&shown).collect::<Vec<_>>(),
            nearest => self.way_out(),
            passing => passing,
        };
        page::render_with(self.ended, self.setting, sections, &self.suggestions())
    }

    pub fn json(&self) -> Value {
        let diagram = self.diagram();
        json!({
            "from": self.from,
            "run": self.setting.replay,
            "verdict": self.failure.verdict.name(),
            "check": self.failure.check,
            "kind": self.failure.kind,
            "key": self.key.as_ref().map(|key| key.escape_ascii().to_string()),
            "summary": Summary::of(self.ended),
            "setting": self.premises(),
            "story": narrative::tell(&diagram),
            "needed": self.needed,
            "copied_after": self.copy.as_ref().map(|(after, _)| after),
            "copied_with": self.copy.as_ref().map(|(_, commands)| commands),
            "stuck": self.stuck(),
            "stalls": self.stalls,
            "glossary": self.glossary(),
            "rows": diagram.rows.iter().map(|(_, row)| *row).collect::<Vec<_>>(),
            "nearest": self.nearest.as_ref().map(|nearest| {
                let Nearest { hides, rows, .. } = nearest;
                json!({ "address": address(nearest), "text": self.way_out(), "hides": hides, "rows": rows })
            }),
        })
    }

    /// Describes the change that makes the run pass, the first operation whose result differs, and the facts that do.
    fn way_out(&self) -> String {
        let Some(Nearest { event, change, ended, hides, .. }) = &self.nearest else {
            return match self.needed.skipped {
                0 => "None of the attempted changes makes the run pass.".into(),
                _ => "The search found no passing run within the time limit. Allow more with --time.".into(),
            };
        };
        let row = self.rows.iter().find(|row| row.event == *event && row.kind != Kind::Lost);
        let what = row.map_or("", |row| &row.what);
        let passes =
            if ended.verdict == Verdict::Pass { "passes" } else { "breaks no promise, but is vacuous," };
        let mut text = match change {
            Change::Omit => format!("The run {passes} without #{event} ({what})."),
            Change::Delay(by) => format!("The run {passes} if #{event} ({what}) happens {by} later."),
        };
        let mut pairs = ended.world.history().iter().zip(self.ended.world.history());
        if let Some(index) = pairs.position(|(one, other)| story::told(one) != story::told(other)) {
            text.push_str(&format!(
                " The first result that differs is {}.",
                story::numbered(&ended.world, index)
            ));
        }
        for (run, facts) in ["passing", "failing"].into_iter().zip(self.differing_facts()) {
            if !facts.is_empty() {
                text.push_str(&format!(" Only the {run} run reports [{}].", facts.join(", ")));
            }
        }
        if *hides {
            text.push_str(
                " This change may only hide the failure: no passing run was found in which the operations that show \
                 the failure succeed.",
            );
        }
        text
    }

    fn suggestions(&self) -> Vec<Suggestion> {
        let run = &self.setting.replay;
        let debug = run.replacen("kvsim run", "kvsim debug", 1);
        let last = self.last_address();
        let mut commands = std::vec![(format!("{debug} --at {last}"), "opens the run at the failure")];
        let passing = self.nearest.as_ref().map(|nearest| format!("{debug} --at '{}'", address(nearest)));
        commands.extend(passing.map(|command| (command, "opens the passing run")));
        commands.push((format!("{run} --events events.txt"), "lists all events"));
        commands
    }
}

/// Returns the debugger address of the nearest passing run.
fn address(nearest: &Nearest) -> String {
    match nearest.change {
        Change::Omit => format!("{}; omit", nearest.event - 1),
        Change::Delay(by) => format!("{}; delay {by}", nearest.event - 1),
    }
}

/// Explains the marks in the diagram.
fn causes(needed: &Needed) -> String {
    let meanings = [
        (OMITTED, "Omitting any event marked with * prevents this failure."),
        (LATE, "Delaying any event marked with ~ prevents this failure."),
        (
            ALIKE,
            "Omitting a frame marked with + prevents this failure only if its duplicates are omitted too.",
        ),
        (SENDER, "An event marked with ^ led to another marked event, or belongs to a marked fault."),
        (
            MISSED,
            "An event marked with ? is a missed chance: the cluster is stuck, and the node never acts on such an \
             event. This mark is not tested, and the node may be right to do nothing.",
        ),
        (
            LOSS,
            "The audit assumes a power failure, so one is simulated in a copy of the world. In an event marked with !, \
             a node in that copy restarts and loses data.",
        ),
    ];
    let used = meanings.into_iter().filter(|(mark, _)| needed.marks.values().any(|used| used == mark));
    let tried = match needed.tried {
        0 => "The run was not repeated.".into(),
        1 => "The run was repeated without one of its events.".into(),
        tried => format!("The run was repeated {tried} times, each time without one event."),
    };
    let is_tested = |mark: &char| ![MISSED, LOSS].contains(mark);
    let caveat = match needed.skipped {
        0 => (needed.tried > 0 && !needed.marks.values().any(is_tested)).then_some("It failed every time."),
        _ => {
            Some("Time ran out before the remaining reruns, so marks may be missing: allow more with --time.")
        }
    };
    caveat
        .into_iter()
        .chain(used.map(|(_, meaning)| meaning))
        .fold(tried, |text, meaning| format!("{text} {meaning}"))
}

/// Returns the operations that show the failure: those that the finding names, or else all those on its key. Only
/// the successful ones count, unless the finding is that none of them succeeded.
fn witnesses(ended: &Ended, finding: Option<&Finding>) -> SortedSet<(u32, usize)> {
    let Some(finding) = finding else { return SortedSet::new() };
    let is_witness = |one: &Operation| match finding.operations.is_empty() {
        true => Some(&one.key) == finding.key.as_ref(),
        false => {
            finding.operations.iter().any(|named| (named.client, named.start) == (one.client, one.start))
        }
    };
    let all: Vec<_> = placed(ended).filter(|(_, one)| is_witness(one)).collect();
    let were_refused = !finding.operations.is_empty() && all.iter().all(|(_, one)| one.class() != Class::Ok);
    all.into_iter()
        .filter(|(_, one)| were_refused || one.class() == Class::Ok)
        .map(|(place, _)| place)
        .collect()
}

/// Returns the frames among the `later` rows that were sent by the time of event `last` and that carry the key's data.
/// Such a frame often causes a stale read by arriving too late, although no rerun omits or delays it.
fn in_flight(mut later: Vec<Row>, last: u64, causes: &Causes) -> Vec<Row> {
    let was_sent = |row: &Row| causes.of(row.event).is_some_and(|sent| sent <= last);
    later.retain(|row| row.kind == Kind::Frame && row.concerns_key && row.carries_data && was_sent(row));
    // The effects of such a frame depend on events after the failure, which the diagram does not show.
    let without_effects =
        |row| Row { is_too_late: true, changes: Vec::new(), mistakes: Vec::new(), facts: Vec::new(), ..row };
    later.into_iter().take(FRAMES_MAX).map(without_effects).collect()
}

/// Returns the nodes named by the failed checks, ignoring findings that only report a node's beliefs.
fn stuck_nodes(ended: &Ended) -> SortedSet<Lane> {
    let findings = ended.checks.iter().filter(|check| !check.ok).flat_map(|check| &check.findings);
    let nodes = findings.filter(|finding| finding.kind != "beliefs").flat_map(|finding| &finding.nodes);
    nodes.filter_map(|&node| Some(Lane::Node(host_of(node)? as u32 + 1))).collect()
}

/// Annotates the row of each missed chance to say that the node did nothing.
fn show_chances(rows: &mut [Row], chances: &[Chance]) {
    for Chance { event, times } in chances {
        if let Some(Row { to: Some(node), changes, .. }) = rows.iter_mut().find(|row| row.event == *event) {
            changes
                .push(format!("{node} neither sends nor writes anything in any of the {times} such events"));
        }
    }
}

/// Lists the frames that the nodes exchange after the last request or fault. If a cluster does not recover because a
/// node fails to act, no event is to blame, but this list shows what is missing.
fn last_frames(rows: &[Row]) -> String {
    let mut counts: SortedMap<&str, usize> = SortedMap::new();
    let last = rows.iter().rfind(|row| matches!(row.kind, Kind::Request | Kind::Fault));
    let last = last.map_or(0, |row| row.event);
    for row in rows.iter().filter(|row| row.event > last && row.kind == Kind::Frame) {
        let what = if row.what.starts_with("has the fingerprint") { "has a fingerprint" } else { &row.what };
        *counts.entry(what).or_default() += 1;
    }
    let mut counts: Vec<(&str, usize)> = counts.into_iter().collect();
    counts.order_by_key(|(_, count)| Reverse(*count));
    let others = counts.split_off(counts.len().min(FRAMES_MAX));
    let mut listed: Vec<String> = counts.iter().map(|(what, count)| format!("{count} × {what}")).collect();
    listed.push(match others.iter().map(|(_, count)| count).sum::<usize>() {
        0 if listed.is_empty() => "none".into(),
        0 => "no other frames".into(),
        count => format!("{count} other frames"),
    });
    format!("frames received after the last request or fault (#{last}): {}", listed.join("; "))
}

/// Shows each event in which a node first reports a fact, such as a flush or a suspicion, even if the event does not
/// involve the key. Cluster startup and requests for other keys are excluded.
fn show_new_facts(rows: &mut [Row]) {
    let mut known = SortedSet::new();
    for row in rows.iter_mut().skip_while(|row| !matches!(row.kind, Kind::Request | Kind::Fault)) {
        if row.is_routine || matches!(row.kind, Kind::Job | Kind::Sync | Kind::Change) {
            row.concerns_key |= row.facts.iter().filter(|fact| known.insert((row.to, **fact))).count() > 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sim::drive::run::run_briefly;
    use crate::sim::scenario::Scenario;

    /// Otherwise, a run without that request would count as one that removes the cause.
    #[test]
    fn a_request_that_was_not_served_is_a_witness() {
        let text = "cluster.nodes = 1\nrun.duration = '2s'\nclients.timeout = '100ms'\n\
            clients.operations = [{ at = '1s', client = 0, op = 'get', key = 'k0', node = 'n1' }]\n\
            expect = { served = { from = '0s' }, idle = true }\n\
            fault = [{ pause = { at = '900ms', for = '500ms', node = 'n1' } }]";
        let scenario = Arc::new(Scenario::read(text, "unserved").expect("a scenario"));
        let ended = run_briefly(scenario, 1, &mut |_, _| None);
        let (_, finding) = Failure::all(&ended).into_iter().next().expect("the read times out");
        assert_eq!(witnesses(&ended, finding.as_ref()), SortedSet::from([(0, 1)]));
    }
}
