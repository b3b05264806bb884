//! Chooses which fault kinds occur in a run, how often, and during which part of the run.

use std::string::String;

use toml::{Table, Value};

use super::draft::Draft;
use super::draws::{between, log_span, percent, span};
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::file::table_of;
use crate::sim::world::fault::Aim;
use crate::sim::world::fault::FaultKind;

/// The probability of each fault kind, in percent, when the expected number of kinds per run is one.
const SHARE: u32 = 4;
/// The maximum expected number of fault kinds per run.
const KINDS_MAX: u64 = 5;

/// Draws rates for some fault kinds, unless the scenario file specifies rates. Each kind occurs during only part of the
/// run, because a cluster under constant faults never reaches the same states as a healthy one.
pub fn draw(draft: &mut Draft, duration: Duration) {
    draft.set("expect", "idle", |_| Some(Value::Boolean(true)));
    draft.set("adversary", "every", |draws| {
        let every = log_span(draws, Duration::from_millis(200), duration);
        percent(draws, 40).then(|| span(every))
    });
    draw_ambushes(draft, 40);
    if draft.made.contains_key("rates") {
        return;
    }
    // Each fault kind is drawn independently, so adding a kind to the simulator does not change the other draws.
    let expected = draft.stream("rates", "kinds", 0).below(KINDS_MAX + 1) as u32;
    let mut rates = Table::new();
    for kind in FaultKind::DRAWN {
        let mut draws = draft.stream("rates", kind.name(), 0);
        let is_drawn = percent(&mut draws, expected * SHARE);
        let rate = draw_rate(&mut draws, duration);
        if is_drawn {
            rates.insert(kind.name().into(), rate.into());
        }
    }
    draft.made.insert("rates".into(), rates.into());
}

/// Gives `share` percent of the worlds that have no adversary yet one that strikes nodes on rare paths.
pub fn draw_ambushes(draft: &mut Draft, share: u32) {
    let mut draws = draft.stream("adversary", "ambushes", 0);
    if draft.get("adversary", "every").is_some() || !percent(&mut draws, share) {
        return;
    }
    let millis = Duration::from_millis;
    let [every, longest] =
        [(200, 2_000), (20, 1_000)].map(|(low, high)| log_span(&mut draws, millis(low), millis(high)));
    draft.set("adversary", "every", |_| Some(span(every)));
    draft.set("adversary", "for", |_| Some(between(span(millis(5)), span(longest))));
    draft.set("adversary", "aims", |_| Some(std::vec![Aim::RarePath.name()].into()));
}

fn draw_rate(draws: &mut Stream, duration: Duration) -> Table {
    let millis = Duration::from_millis;
    let every = log_span(draws, millis(300), duration);
    let shortest = log_span(draws, millis(20), millis(2_000));
    let longest = shortest.saturating_mul(1 + draws.below(5));
    let start = millis(draws.between(Duration::ZERO, duration.divided(2)).as_millis());
    let lasts = millis(draws.between(duration.divided(10), duration.divided(2)).as_millis());
    let entries = [
        ("every", span(every)),
        ("for", between(span(shortest), span(longest))),
        ("start", span(start)),
        ("stop", span(Duration(start.0 + lasts.0))),
    ];
    table_of(entries.into_iter().map(|(name, value)| (String::from(name), value)))
}
