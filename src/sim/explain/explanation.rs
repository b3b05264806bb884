//! [`Explanation`]: everything that `kvsim explain` finds out about a failure.

use std::collections::BTreeMap;
use std::format;
use std::string::{String, ToString};
use std::sync::Arc;
use std::vec::Vec;

use minijinja::context;
use serde_json::{Value, json};

use super::diagram::Diagram;
use super::record::{Kind, Row};
use super::trial::{Map, Nearest, Needed, Trial};
use super::{drawing, narrative};
use crate::base::time::Instant;
use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::Finding;
use crate::sim::report::failure::{self, Suggestion, Summary};
use crate::sim::report::{Setting, page, story, wrap};
use crate::sim::shrink::failure::Failure;
use crate::sim::world::Change;

/// The maximum total number of events in all repetitions, and the cost of starting a repetition, expressed as a number
/// of events. Together, they limit the number of repetitions.
const EVENTS_MAX: u64 = 2_000_000;
const EVENTS_OF_START: u64 = 3_000;
/// The maximum number of rows in the diagram, not counting earlier rows that are necessary for the failure.
const ROWS_MAX: usize = 200;

pub struct Explanation<'a> {
    ended: &'a Ended,
    setting: &'a Setting,
    /// The command that repeats the original run, if the explained run is a smaller one.
    from: Option<String>,
    failure: Failure,
    key: Option<String>,
    rows: Vec<Row>,
    needed: Needed,
    marks: BTreeMap<u64, char>,
    /// The rows of this run begin at its change.
    nearest: Option<Nearest>,
}

impl<'a> Explanation<'a> {
    /// Repeats the run with many small changes. Returns `None` unless the verdict is `safety` or `liveness`.
    pub fn find(ended: &'a Ended, setting: &'a Setting, from: Option<String>, map: &Map) -> Option<Self> {
        let (failure, finding) = Failure::all(ended).into_iter().next()?;
        let key = finding.as_ref().and_then(|finding| finding.key.clone());
        let trial = Trial { scenario: Arc::new(ended.world.scenario().clone()), seed: ended.seed, failure };
        let (_, mut rows) = trial.record(key.clone(), None);
        let end = finding.as_ref().and_then(|finding| end_of(finding, ended)).or(last_change(&rows));
        rows.retain(|row| end.is_none_or(|end| row.at <= end));
        let most = EVENTS_MAX / (ended.world.events() + EVENTS_OF_START);
        let needed = trial.needed(&rows, most.max(20) as usize, map);
        // Some events have both marks. Leaving out a frame is the more severe change, so its mark takes precedence.
        let late = needed.late.iter().map(|late| (late.event, '~'));
        let marks = late.chain(needed.frames.iter().map(|event| (*event, '*'))).collect();
        let mut nearest = trial.nearest(&needed, key.as_ref());
        if let Some(Nearest { event, rows, .. }) = &mut nearest {
            rows.retain(|row| row.event >= *event && row.concerns_key);
            rows.truncate(ROWS_MAX);
        }
        let key = key.map(|key| key.escape_ascii().to_string());
        Some(Explanation { ended, setting, from, failure: trial.failure, key, rows, needed, marks, nearest })
    }

    fn diagram(&self) -> Diagram<'_> {
        Diagram::new(&self.rows, &self.marks, ROWS_MAX)
    }

    pub fn text(&self) -> String {
        let (diagram, width) = (self.diagram(), self.setting.width);
        let mut text = failure::page(self.ended, width);
        if let Some(from) = &self.from {
            text.push_str(&format!(
                "\nThis is the smallest run found that fails in the same way as\n  {from}\n"
            ));
        }
        let story = narrative::tell(&diagram).into_iter().map(|sentence| {
            wrap::beside(&format!("{:>9}  ", format!("#{}", sentence.event)), &sentence.text, width)
        });
        for (title, body) in [
            ("story", story.collect()),
            ("what happened", diagram.text(width)),
            ("causes", wrap::beside("  ", &causes(&self.needed), width)),
            ("nearest run that passes", wrap::beside("  ", &self.way_out(), width)),
        ] {
            text.push_str(&format!("\n{title}\n{body}"));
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
                &Diagram::new(&nearest.rows, &BTreeMap::new(), ROWS_MAX),
                "The run that passes",
                "passing",
            )
        });
        let sections = context! {
            origin => self.from.clone(),
            story => story.collect::<Vec<_>>(),
            diagram => self.svg(),
            causes => causes(&self.needed),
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
            "key": self.key,
            "summary": Summary::of(self.ended),
            "story": narrative::tell(&diagram),
            "needed": self.needed,
            "rows": diagram.rows.iter().map(|(_, row)| *row).collect::<Vec<_>>(),
            "nearest": self.nearest.as_ref().map(|nearest| {
                json!({ "address": address(nearest), "text": self.way_out(), "rows": nearest.rows })
            }),
        })
    }

    /// Describes the change that makes the run pass, and the first operation that then has another result.
    fn way_out(&self) -> String {
        let Some(Nearest { event, change, ended, .. }) = &self.nearest else {
            return "None of the changes that were tried makes the run pass.".into();
        };
        let row = self.rows.iter().find(|row| row.event == *event && row.kind != Kind::Lost);
        let what = row.map_or("", |row| &row.what);
        let mut text = match change {
            Change::Omit => format!("The run passes if #{event} ({what}) is lost."),
            Change::Delay(by) => format!("The run passes if #{event} ({what}) happens {by} later."),
        };
        let mut pairs = ended.world.history().iter().zip(self.ended.world.history());
        if let Some(index) = pairs.position(|(one, other)| story::told(one) != story::told(other)) {
            text.push_str(&format!(
                " The first result that differs is {}.",
                story::numbered(&ended.world, index)
            ));
        }
        text
    }

    fn suggestions(&self) -> Vec<Suggestion> {
        let run = &self.setting.replay;
        let debug = run.replacen("kvsim run", "kvsim debug", 1);
        let last = self.diagram().rows.last().map_or(1, |(_, row)| row.event);
        let mut commands = std::vec![(format!("{debug} --at {last}"), "opens the last event")];
        let passing = self.nearest.as_ref().map(|nearest| format!("{debug} --at '{}'", address(nearest)));
        commands.extend(passing.map(|command| (command, "opens the passing run")));
        commands.push((format!("{run} --events events.txt"), "lists all events"));
        commands
    }
}

/// Returns the address at which the debugger opens this run.
fn address(nearest: &Nearest) -> String {
    match nearest.change {
        Change::Omit => format!("{}; omit", nearest.event - 1),
        Change::Delay(by) => format!("{}; delay {by}", nearest.event - 1),
    }
}

/// Explains the marks in the diagram.
fn causes(needed: &Needed) -> String {
    let meaning = match needed.frames.len() {
        _ if needed.tried == 0 => "No frame between nodes is related to the failure.",
        0 => "The run failed each time, so the failure does not depend on any single frame.",
        1 => "Without the frame marked with *, the run does not fail like this.",
        _ => "If any one of the frames marked with * is left out, the run does not fail like this.",
    };
    let tried = match needed.tried {
        0 => String::new(),
        1 => "One frame was left out. ".into(),
        tried => format!("{tried} frames were left out, one at a time. "),
    };
    let timing = match needed.late.iter().any(|late| !needed.frames.contains(&late.event)) {
        true => " If an event marked with ~ happens later, the run does not fail like this.",
        false => "",
    };
    format!("{tried}{meaning}{timing}")
}

/// Returns the time at which the failure became visible. Returns `None` if the finding contains only the time of a
/// write that was lost later.
fn end_of(finding: &Finding, ended: &Ended) -> Option<Instant> {
    let first = finding.operations.first();
    let history = ended.world.history();
    let operation = first.and_then(|first| {
        history.iter().find(|operation| (operation.client, operation.start) == (first.client, first.start))
    });
    let is_write = operation.is_some_and(|operation| operation.is_write() && operation.end == finding.at);
    finding.at.filter(|_| !is_write)
}

fn last_change(rows: &[Row]) -> Option<Instant> {
    rows.iter().rev().find(|row| !row.changes.is_empty()).map(|row| row.at)
}
