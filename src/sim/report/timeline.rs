//! The periods of a run, as shown in reports: the faults and the calm phase that follows them.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::{failure, story};
use crate::base::time::Instant;
use crate::sim::drive::run::Ended;
use crate::sim::world::World;
use crate::sim::world::disk::Unsynced;
use crate::sim::world::fault::{Action, Effect};

/// The start and end times of a fault, or of the calm phase at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The name of the fault kind, or one of the special values `calm` and `failure`.
    pub kind: &'static str,
    /// The label of the span's row. Spans with the same label may share a row.
    pub label: String,
    pub from: Instant,
    pub to: Instant,
    /// The fault's start time, end time and effect, as text.
    pub note: String,
    /// Whether the fault was generated randomly from a fault rate or by a swarm. Such faults can be numerous, so the
    /// text chart groups them into one row per kind.
    pub drawn: bool,
}

/// Returns the spans of all faults and of the calm phase, followed by the moment of the failure if there is one.
pub fn spans(ended: &Ended) -> Vec<Span> {
    let mut spans = periods(&ended.world);
    spans.extend(failure::moment(ended).map(|at| {
        let note = format!("at {}", story::exact(at));
        Span { kind: "failure", label: "failure".into(), from: at, to: at, note, drawn: false }
    }));
    spans
}

fn periods(world: &World) -> Vec<Span> {
    let scenario = world.scenario();
    let end = world.now();
    let mut spans = Vec::new();
    for (index, (fault, effect)) in world.faults().iter().zip(world.effects()).enumerate() {
        let Some(from) = effect.began else { continue };
        let ended = effect.ended.unwrap_or(end);
        let (label, to, what) = match &fault.action {
            Action::Partition { sides, .. } => {
                let what = format!("{sides}, {} frames dropped", effect.amount);
                ("partition".into(), ended, what)
            }
            Action::Crash { node, lose, .. } if effect.effective => {
                let fate = match lose {
                    Unsynced::Lost => "lost",
                    Unsynced::Torn => "torn",
                    Unsynced::Kept => "kept by the operating system",
                };
                let what = format!("{} unsynced bytes {fate}", effect.amount);
                (
                    format!("n{} down", node + 1),
                    effect.ended.or_else(|| back_at(world, index, *node)).unwrap_or(end),
                    what,
                )
            }
            Action::Stop { node } if effect.effective => {
                let to = effect.ended.or_else(|| back_at(world, index, *node)).unwrap_or(end);
                (format!("n{} down", node + 1), to, format!("stopped, {} bytes synced", effect.amount))
            }
            // A restart has no span of its own. It ends the span of the preceding crash or stop.
            Action::Restart { .. } => continue,
            action => {
                let to = if action.ends() { ended } else { from };
                (action.kind().name().into(), to, told(action, effect))
            }
        };
        let aim = fault.aim.map_or(String::new(), |aim| format!(", aimed at {aim}"));
        let note = format!("{} to {}, {what}{aim}", tenths(from), tenths(to));
        let drawn = fault.drawn && fault.aim.is_none();
        spans.push(Span { kind: fault.action.kind().name(), label, from, to, note, drawn });
    }
    let calm = Instant::ZERO + scenario.duration;
    if end > calm {
        let note = story::deaths(world).map_or("clients stopped, all faults ended".into(), |(_, told)| told);
        spans.push(Span { kind: "calm", label: "calm".into(), from: calm, to: end, note, drawn: false });
    }
    spans
}

/// Describes which nodes or links a fault affected, and how.
fn told(action: &Action, effect: &Effect) -> String {
    let what = match effect {
        Effect { refused: true, .. } => "refused by the budget".into(),
        Effect { effective: false, .. } => "no effect".into(),
        Effect { amount, .. } => format!("{amount} {}", unit(action)),
    };
    let whom = action.whom();
    if whom.is_empty() { what } else { format!("{whom}, {what}") }
}

/// Returns the unit in which a fault's effect is measured.
fn unit(action: &Action) -> &'static str {
    match action {
        Action::Partition { .. } | Action::Link { .. } => "frames",
        Action::Crash { .. }
        | Action::Stop { .. }
        | Action::Wipe { .. }
        | Action::Replace { .. }
        | Action::Restore { .. } => "bytes",
        Action::Damage { .. } => "bits",
        Action::Clock { .. } => "steps",
        Action::Swap { .. } => "starts refused",
        Action::Host { .. }
        | Action::Disk { .. }
        | Action::Restart { .. }
        | Action::Leave { .. }
        | Action::Abort { .. }
        | Action::Force { .. }
        | Action::Configure { .. }
        | Action::Commit { .. }
        | Action::Replicas { .. } => "hits",
    }
}

/// Returns the time at which a crashed or stopped node came back up, either through an explicit restart or at the start
/// of the calm phase.
fn back_at(world: &World, crash: usize, node: usize) -> Option<Instant> {
    let scenario = world.scenario();
    let crashed = world.effects()[crash].began?;
    let restarts = world.faults().iter().zip(world.effects()).filter_map(|(fault, effect)| {
        let is_it = matches!(fault.action, Action::Restart { node: restarted } if restarted == node);
        effect.began.filter(|began| is_it && effect.effective && *began >= crashed)
    });
    let calm = Instant::ZERO + scenario.duration;
    restarts.chain((world.now() >= calm).then_some(calm)).min()
}

/// Formats a time in seconds to one decimal place.
fn tenths(at: Instant) -> String {
    let tenths = at.0 / 100_000_000;
    format!("{}.{}s", tenths / 10, tenths % 10)
}
