//! Drills: small worlds that put one mechanism through the same trouble again and again.
//!
//! Other worlds draw their settings independently. They rarely combine the four or five conditions that a deep bug
//! needs, and if they do, an unrelated fault often switches off the check that would notice. A drill consists of only
//! one [workload](workloads), one or two [strikes] that recur at a steady beat, and a few [handicaps] that widen a race
//! or disable a fallback. A [theme](themes) suggests parts that go together. Each suggestion is sometimes ignored, so
//! that drills also reach unplanned combinations.
//!
//! All times in these modules are in milliseconds.

mod handicaps;
mod scripts;
mod stage;
mod strikes;
mod themes;
mod workloads;

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::Value;

use self::handicaps::Handicap;
use self::stage::Stage;
use self::themes::{CORNERS, THEMES, Theme};
use self::workloads::Workload;
use super::draft::Draft;
use super::draws::{log, percent, pick};
use crate::base::rng::Stream;
use crate::base::time::Duration;

/// The time by which the first keys have been written.
const FILLED: u64 = 1_200;
/// The time by which a cluster that sweeps often has completed its first sweeps.
const SWEPT: u64 = 3_000;
/// The percentage of parts that come from a random theme instead of the drill's own.
const STRAYS: u32 = 15;

/// Draws everything that the file leaves open.
pub fn draw(draft: &mut Draft) {
    let draws = &mut draft.stream("drill", "theme", 0);
    let (usual, corner) = (pick(draws, &THEMES), &mut draft.stream("drill", "corner", 0));
    let theme = if percent(corner, 20) { pick(corner, &CORNERS) } else { usual };
    let workload = choose(draws, theme, |theme| theme.workloads);
    let first = choose(draws, theme, |theme| theme.first);
    let second = choose(draws, theme, |theme| theme.second);
    let mut handicaps: Vec<_> = theme.handicaps.iter().copied().filter(|_| percent(draws, 75)).collect();
    let other = pick(draws, &THEMES);
    let extra = pick(draws, other.handicaps);
    handicaps.extend(percent(draws, 30).then_some(extra));

    let beat = log(draws, theme.beat.0, theme.beat.1);
    let start = if handicaps.contains(&Handicap::Sweeps) && percent(draws, 50) { SWEPT } else { FILLED };
    let duration = Duration::from_millis(start + beat * (4_000 / beat).max(1) + 300);
    let end = draft.span("run", "duration", |_| duration).as_millis();
    let nodes = draft.number("cluster", "nodes", |draws| pick(draws, theme.nodes));
    let stage = Stage { nodes, start, beat, end };
    let mut faults: Vec<String> = handicaps.iter().filter_map(|one| one.impose(draft, &stage)).collect();
    if !draft.made.contains_key("fault") && nodes >= 3 && end > start {
        faults.extend(strikes::draw(draft, &stage, [first, second]));
        faults.iter().flat_map(|text| text.lines()).for_each(|fault| draft.push("fault", fault));
    }
    if !draft.made.contains_key("clients") {
        workload.draw(draft, &stage);
    }
    draw_settings(draft);
}

/// Adds one strike from any theme to a scenario that ends at `end`. The victims come first in `names`. Returns `None`
/// if there is no room for a strike.
pub fn add_strike(
    draft: &mut Draft,
    names: Vec<String>,
    (at, lasts): (Duration, Duration),
    end: Duration,
    draws: &mut Stream,
) -> Option<()> {
    let theme = pick(draws, &THEMES);
    let strike = pick(draws, &[theme.first, theme.second].concat());
    let (start, beat) = (Some(at.as_millis()).filter(|&start| start >= FILLED)?, lasts.as_millis());
    let stage = Stage { nodes: names.len() as u64, start, beat, end: end.as_millis() };
    strikes::once(strike, &stage, names, draws).lines().for_each(|fault| draft.push("fault", fault));
    Some(())
}

/// Adds the clients of any theme to a scenario that ends at `end`.
pub fn add_workload(draft: &mut Draft, nodes: u64, end: Duration, draws: &mut Stream) {
    let (theme, stage) = any_theme(nodes, end, draws);
    // Sessions come with expectations that the scenario's other clients need not meet.
    let workloads: Vec<_> = theme.workloads.iter().copied().filter(|&it| it != Workload::Sessions).collect();
    pick(draws, &workloads).draw(draft, &stage);
}

/// Adds a handicap from any theme to a scenario that ends at `end`.
pub fn add_handicap(draft: &mut Draft, nodes: u64, end: Duration, draws: &mut Stream) {
    let (theme, stage) = any_theme(nodes, end, draws);
    if let Some(fault) = pick(draws, theme.handicaps).impose(draft, &stage) {
        draft.push("fault", &fault);
    }
}

fn any_theme(nodes: u64, end: Duration, draws: &mut Stream) -> (&'static Theme, Stage) {
    let theme = pick(draws, &THEMES);
    (theme, Stage { nodes, start: FILLED, beat: theme.beat.0, end: end.as_millis() })
}

fn choose<T: Copy>(draws: &mut Stream, theme: &Theme, parts: fn(&Theme) -> &[T]) -> T {
    let theme = if percent(draws, STRAYS) { pick(draws, &THEMES) } else { theme };
    pick(draws, parts(theme))
}

/// Sets what no part has asked for. Clocks are accurate, because the checks skip whatever their error could explain.
fn draw_settings(draft: &mut Draft) {
    let draws = &mut draft.stream("drill", "settings", 0);
    let (timeout, exchange, latency) = (log(draws, 200, 400), log(draws, 256, 2_000), log(draws, 512, 4_000));
    let settings = format!(
        "run = {{ heal_every = '0s', settle = '600s', events_max = 20_000_000 }}
         network.latency = {{ min = '200us', max = '{latency}us' }}
         clocks.offset = '2ms'
         expect.idle = true
         [cluster]
         gossip_every = '100ms'
         suspect_after = '400ms'
         request_timeout = '{timeout}ms'
         exchange_every = '{exchange}ms'
         scrub_every = '1s'"
    );
    draft.suggest(&settings);
    draft.set("cluster", "sloppy", |draws| Some(Value::Boolean(percent(draws, 50))));
    draft.set("run", "list_every", |draws| percent(draws, 20).then(|| "100ms".into()));
}
