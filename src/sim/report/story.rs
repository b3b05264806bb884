//! Describes what happened in a run, with one line per operation or fault.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::sorted::OrderBy;
use crate::base::time::{Duration, Instant};
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::clock::ClockFault;
use crate::sim::world::fault::{Action, Effect, Fault};
use crate::sim::world::operation::{End, Kind, Lifetime, Operation};

/// The maximum number of characters shown for a value.
const SHOWN: usize = 24;

/// The start time and description of an operation or a fault.
pub type Line = (Instant, String);

/// Describes all operations, plus the faults that began, in order of start time.
pub fn all(world: &World) -> Vec<Line> {
    let operations = world.history().iter().map(|operation| (operation.start, told(operation)));
    let mut lines: Vec<Line> = faults(world).chain(deaths(world)).chain(operations).collect();
    lines.order_by_key(|(at, _)| *at);
    lines
}

/// Describes the faults that began. Even one without a direct effect may matter, such as an order that is still due.
fn faults(world: &World) -> impl Iterator<Item = Line> {
    let faults = world.faults().iter().zip(world.effects()).filter(|(_, effect)| !effect.refused);
    faults.filter_map(|(fault, effect)| Some((effect.began?, of_fault(fault, effect))))
}

/// Describes the start of a calm phase at `at`.
pub fn calm(scenario: &Scenario, at: Instant) -> String {
    let dying = scenario.casualties.iter().filter(|_| at >= Instant::ZERO + scenario.duration);
    let deaths: String = dying.map(|host| format!("; n{} dies for good", host + 1)).collect();
    format!("clients stop and all faults end{deaths}")
}

/// Describes the death of the casualties, if they have died.
pub fn deaths(world: &World) -> Option<Line> {
    let at = Instant::ZERO + world.scenario().duration;
    world.has_casualties().then(|| (at, calm(world.scenario(), at)))
}

pub fn of_fault(fault: &Fault, effect: &Effect) -> String {
    let lasts = match (effect.began, effect.ended) {
        (Some(began), Some(ended)) if ended > began => format!(" for {}", ended.since(began)),
        _ => String::new(),
    };
    format!("fault: {} {}{}{lasts}", name(&fault.action), fault.action.whom(), extent(&fault.action))
}

/// Names the kind of a fault. A word such as `error` or `full` does not say by itself that it refers to a disk.
pub fn name(action: &Action) -> String {
    let part = if matches!(action, Action::Disk { .. } | Action::Damage { .. }) { "disk " } else { "" };
    format!("{part}{}", action.kind())
}

/// Describes how wrong a clock is, in parentheses after a space. Returns nothing for other faults.
pub fn extent(action: &Action) -> String {
    let Action::Clock { what, .. } = action else { return String::new() };
    match *what {
        ClockFault::Offset(nanos) | ClockFault::Jump(nanos) => {
            format!(" ({} {})", Duration(nanos.unsigned_abs()), if nanos < 0 { "behind" } else { "ahead" })
        }
        ClockFault::Drift(ppm) => format!(" (drifts by {ppm:+} ppm)"),
        ClockFault::Freeze => " (frozen)".into(),
    }
}

/// Describes an operation and its result, such as `c0 put k1 = 7 through n2: acknowledged by 2 nodes`.
pub fn told(operation: &Operation) -> String {
    told_with(operation, &result(&operation.result))
}

fn told_with(operation: &Operation, result: &str) -> String {
    let Operation { client, node, .. } = operation;
    let request = request(operation);
    let comma = if request.contains(", ") { "," } else { "" };
    let replaced = operation.expected.as_ref().filter(|_| operation.kind == Kind::GetSet);
    let replaced =
        replaced.map(|old| format!(", replaced {}", old.as_deref().map_or("nothing".into(), shown)));
    format!("c{client} {request}{comma} through n{node}: {result}{}", replaced.unwrap_or_default())
}

/// Describes the operation at the given index in the history. Operations are numbered from 1, like the lines of
/// `history.jsonl`.
pub fn numbered(world: &World, index: usize) -> String {
    let operation = &world.history()[index];
    let result = hash_found(world, operation).unwrap_or_else(|| result(&operation.result));
    format!("op {}{}: {}", index + 1, retry(world, operation), told_with(operation, &result))
}

/// Describes the result of a read if its key can only hold a hash. A history lists fields and values alternately.
fn hash_found(world: &World, read: &Operation) -> Option<String> {
    let End::Found { values, .. } = &read.result else { return None };
    let mut kinds = world.history().iter().filter(|one| one.key == read.key).map(|one| one.kind);
    let is_hash =
        kinds.all(|kind| !kind.has_operand() || matches!(kind, Kind::Hset | Kind::Hdel | Kind::Hincr));
    let fields: Vec<String> = values
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| format!("{}={}", shown(&pair[0]), shown(&pair[1])))
        .collect();
    (is_hash && !fields.is_empty()).then(|| format!("found {{{}}}", fields.join(" ")))
}

/// Returns the index of the first attempt at a request if `operation` is a later one.
pub fn first_attempt(world: &World, operation: &Operation) -> Option<usize> {
    let id = operation.request?;
    world.history().iter().position(|first| first.request == Some(id) && first.start < operation.start)
}

/// Returns a remark such as ` (retry of op 3)`, or an empty string.
pub fn retry(world: &World, operation: &Operation) -> String {
    first_attempt(world, operation).map_or_default(|first| format!(" (retry of op {})", first + 1))
}

/// Describes a client's request, such as `put k1 = 7`.
pub fn request(operation: &Operation) -> String {
    let Operation { kind, key, value, .. } = operation;
    let value = value.as_deref().map_or_default(|value| format!(" = {}", shown(value)));
    let replaces = match &operation.context {
        Some(context) if operation.is_strong && *kind != Kind::Get => match context.is_empty() {
            true => ", if it has no value",
            false => ", if it has not changed",
        },
        Some(context) if context.is_empty() => ", with an empty context",
        Some(_) if *kind == Kind::Get => ", in a session",
        Some(_) => ", with the context of an earlier response",
        None => "",
    };
    let lifetime = match operation.lifetime {
        _ if *kind == Kind::Get => String::new(),
        Some(Lifetime { sure_until_ns, .. }) => format!(" until {}", Instant(sure_until_ns)),
        None if *kind == Kind::Expire => " never".into(),
        None => String::new(),
    };
    format!("{} {}{value}{lifetime}{replaces}", kind.name(), key.escape_ascii())
}

/// Describes the result of an operation.
pub fn result(end: &End) -> String {
    match end {
        End::Found { values, .. } if values.is_empty() => "found nothing".into(),
        End::Found { values, .. } => {
            let values: Vec<String> = values.iter().map(|value| shown(value)).collect();
            format!("found {}", values.join(" and "))
        }
        End::Written { acks, hints, .. } => {
            let nodes = if *acks == 1 { "node" } else { "nodes" };
            let hints = if *hints > 0 { format!(", {hints} of them stand-ins") } else { String::new() };
            format!("acknowledged by {acks} {nodes}{hints}")
        }
        End::Done => "done".into(),
        End::Rejected(None) => "connection refused".into(),
        End::Rejected(Some(why)) => format!("rejected: {why}"),
        End::Unknown => "outcome unknown".into(),
        End::Silence => "no response".into(),
    }
}

/// Returns a value truncated for display, without the dots that clients add as padding.
pub fn shown(value: &[u8]) -> String {
    let text = value.escape_ascii().to_string();
    let text = text.trim_end_matches('.');
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}

/// Formats a time in seconds with six decimal places, because many operations take less than a millisecond.
pub fn exact(at: Instant) -> String {
    format!("{}.{:06}s", at.0 / 1_000_000_000, at.0 / 1_000 % 1_000_000)
}
