//! Swarm testing: generates an entire scenario from the seed.
//!
//! Many replication bugs appear only when two or three conditions coincide, and a scenario's author anticipates only
//! some of the combinations. In a file with `draw = true`, the seed therefore determines the cluster, the limits, the
//! workload and the faults. Values set in the file are kept, and the rest are generated randomly. The result is the
//! text of an ordinary scenario file, which can be read, run and edited like any other.
//!
//! Sizes are drawn log-uniformly, because 3 keys and 3,000 keys reveal different bugs, whereas 2,000 and 3,000 keys
//! reveal the same ones. Each run omits most kinds of fault and can therefore reach states that never arise when every
//! kind is enabled (Groce et al., "Swarm testing", 2012).
//!
//! Each setting has its own random stream, named after the setting's table and key, so adding a setting does not change
//! the other values that a seed produces. Storms are an exception: one stream supplies all their client settings, and
//! another supplies all their faults.

mod casualty;
mod changes;
mod clients;
mod cluster;
mod crowd;
mod draft;
pub mod draws;
mod drill;
mod faults;
mod lifecycle;
mod members;
mod mixups;
mod routine;
mod selective;
mod siege;
mod spares;
mod standoff;
mod storm;
mod trial;
pub mod variation;
mod vocabulary;
mod volley;

use std::string::String;

use toml::{Table, Value};

use self::draft::Draft;
use crate::file::{self, Problem};

/// The value of `draw` that selects [sieges](siege).
const SIEGE: &str = "siege";
/// The value of `draw` that selects [standoffs](standoff).
const STANDOFF: &str = "standoff";
/// The value of `draw` that selects [lifecycles](lifecycle).
const LIFECYCLE: &str = "lifecycle";
/// The value of `draw` that selects [drills](drill).
const DRILL: &str = "drill";
/// The value of `draw` that selects [trials](trial).
const TRIAL: &str = "trial";
/// The value of `draw` that selects [volleys](volley).
const VOLLEY: &str = "volley";
/// The value of `draw` that selects worlds of any kind that end with a [casualty].
const CASUALTY: &str = "casualty";
/// The value of `draw` that selects ordinary worlds and lifecycles with [mix-ups](mixups).
const MIXUP: &str = "mixup";

/// The value of `draw` that lets the seed choose among all kinds of world.
const ALL: &str = "all";

/// Returns whether the scenario file enables `draw`, meaning that missing values are generated from the seed.
pub fn is_drawn(text: &str) -> bool {
    let kinds = [
        Value::Boolean(true),
        SIEGE.into(),
        STANDOFF.into(),
        LIFECYCLE.into(),
        DRILL.into(),
        TRIAL.into(),
        VOLLEY.into(),
        CASUALTY.into(),
        MIXUP.into(),
        ALL.into(),
    ];
    text.parse::<Table>().is_ok_and(|table| table.get("draw").is_some_and(|kind| kinds.contains(kind)))
}

/// Generates the scenario text for `seed` from a file with `draw = true`.
pub fn draw(text: &str, seed: u64) -> Result<String, Problem> {
    let mut given: Table = file::read(text)?;
    let kind = given.remove("draw");
    let draft = Draft::new(seed, given);
    let has_casualty = kind == Some(CASUALTY.into())
        || kind == Some(ALL.into())
            && is_free(&draft)
            && draws::percent(&mut draft.stream("draw", CASUALTY, 0), 6);
    let is_open = kind == Some(ALL.into()) && is_free(&draft);
    let mixups = &mut draft.stream("draw", MIXUP, 0);
    let has_mixups = kind == Some(MIXUP.into()) || is_open && draws::percent(mixups, 10);
    let kind = match kind {
        Some(kind) if kind == MIXUP.into() => draws::percent(mixups, 50).then(|| LIFECYCLE.into()),
        kind if has_casualty || kind == Some(ALL.into()) => choose_kind(&draft),
        kind => kind,
    };
    // The other kinds of world expect service throughout, or tune their faults to each other.
    let has_mixups = has_mixups && (kind.is_none() || kind == Some(LIFECYCLE.into()));
    // Sieges and trials expect service at a moderate load, and lifecycles leave their keys alone.
    let admits_crowd = is_open && (kind.is_none() || kind == Some(DRILL.into()));
    let mut draft = draw_kind(draft, kind, has_casualty)?;
    if admits_crowd {
        crowd::draw(&mut draft);
    }
    if has_mixups {
        mixups::draw(&mut draft);
    }
    if has_casualty {
        casualty::draw(&mut draft);
    }
    Ok(draft.text())
}

fn draw_kind(mut draft: Draft, kind: Option<Value>, has_casualty: bool) -> Result<Draft, Problem> {
    let (has_clients, has_faults) = (draft.made.contains_key("clients"), draft.made.contains_key("fault"));
    draft.check_thoroughly();
    // A node that has moved stays out for a few seconds, which these kinds of world do not allow for.
    cluster::draw_identities(
        &mut draft,
        [SIEGE, STANDOFF, DRILL, TRIAL, VOLLEY].iter().all(|&name| kind != Some(name.into())),
    );
    if kind == Some(SIEGE.into()) {
        return draw_siege(draft, has_clients);
    }
    if kind == Some(STANDOFF.into()) {
        standoff::draw(&mut draft);
        return Ok(draft);
    }
    if kind == Some(LIFECYCLE.into()) {
        lifecycle::draw(&mut draft);
        return Ok(draft);
    }
    if kind == Some(DRILL.into()) {
        drill::draw(&mut draft);
        return Ok(draft);
    }
    if kind == Some(TRIAL.into()) {
        return trial::draw(&mut draft, has_casualty).map(|()| draft);
    }
    if kind == Some(VOLLEY.into()) {
        return volley::draw(&mut draft).map(|()| draft);
    }
    let is_storm = storm::is_storm(&draft);
    if is_storm {
        storm::draw_settings(&mut draft);
    }
    let duration = cluster::draw_run(&mut draft);
    let size = cluster::draw_cluster(&mut draft);
    cluster::draw_machines(&mut draft, &size);
    clients::draw(&mut draft, duration, &size);
    members::draw(&mut draft, duration, &size);
    if is_storm && !has_clients {
        storm::focus_clients(&mut draft, duration, &size);
    }
    if is_storm && !has_faults {
        storm::faults::draw(&mut draft, duration, &size);
        storm::disks::draw(&mut draft, duration, &size);
    }
    if !has_clients {
        clients::draw_commands(&mut draft, duration);
    }
    // Storms rarely include spares, because spares come with a load spike, which is many times more expensive to
    // simulate than a storm.
    let may_have_spares =
        spares::draw(&mut draft, duration, &size, has_clients, if is_storm { 2 } else { 30 });
    if !has_clients {
        clients::draw_tags(&mut draft);
    }
    faults::draw(&mut draft, duration);
    if !has_faults {
        changes::draw(&mut draft, duration, &size, may_have_spares);
        selective::draw(&mut draft, duration.as_millis(), size.nodes, 40);
    }
    Ok(draft)
}

/// Returns whether the file leaves everything to the seed.
fn is_free(draft: &Draft) -> bool {
    !draft.made.values().any(|value| value.is_table() || value.is_array())
}

fn choose_kind(draft: &Draft) -> Option<Value> {
    let is_free = is_free(draft);
    // The parts of these worlds are tuned to each other, so the file's settings would defeat them.
    if is_free && (trial::is_sloppy(draft) || trial::is_regional(draft)) {
        return Some(TRIAL.into());
    }
    if is_free && draws::percent(&mut draft.stream("draw", VOLLEY, 0), 12) {
        return Some(VOLLEY.into());
    }
    if is_free && draws::percent(&mut draft.stream("draw", "drill", 0), 25) {
        return Some(DRILL.into());
    }
    if is_free && draws::percent(&mut draft.stream("draw", "trial", 0), 12) {
        return Some(TRIAL.into());
    }
    if is_free && draws::percent(&mut draft.stream("draw", STANDOFF, 0), 12) {
        return Some(STANDOFF.into());
    }
    match draft.stream("draw", "kind", 0).below(100) {
        0..30 => Some(LIFECYCLE.into()),
        // A siege overrides the file's clients and needs three replicas.
        30..40 if is_free => Some(SIEGE.into()),
        _ if is_free && trial::is_pair(draft) => Some(TRIAL.into()),
        _ => None,
    }
}

fn draw_siege(mut draft: Draft, has_clients: bool) -> Result<Draft, Problem> {
    let limits = draft.made.get("limits").cloned();
    let is_routine = routine::draw_settings(&mut draft);
    siege::draw_settings(&mut draft);
    let duration = cluster::draw_run(&mut draft);
    let size = cluster::draw_cluster(&mut draft);
    if size.n < 3 || size.n > size.nodes {
        let (message, allowed) = ("a siege needs at least three replicas".into(), "nodes >= n >= 3".into());
        return Err(Problem { message, span: None, allowed: Some(allowed) });
    }
    cluster::draw_machines(&mut draft, &size);
    clients::draw(&mut draft, duration, &size);
    if !has_clients {
        clients::draw_commands(&mut draft, duration);
    }
    match is_routine {
        true => routine::draw(&mut draft, duration, &size),
        false => siege::draw(&mut draft, duration, &size),
    }
    // A low limit rightly rejects requests, so only the file's own limits apply.
    draft.made.remove("limits");
    draft.made.extend(limits.map(|limits| ("limits".into(), limits)));
    Ok(draft)
}
