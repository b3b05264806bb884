//! Storms: small, short-lived worlds in which many faults strike in quick succession while clients contend for a few
//! keys.
//!
//! Triggering a race requires a fault within milliseconds of a request, and often a second fault before the cluster has
//! recovered from the first. Independent faults in a long run rarely coincide in this way. A storm is far cheaper to
//! simulate than a long run and produces such coincidences constantly. Most seeds therefore produce storms; the others
//! cover large clusters, large values and long quiet periods.

pub mod disks;
pub mod faults;

use std::string::String;
use std::vec::Vec;

use toml::{Table, Value};

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{between, log, log_span, number, percent, pick, share, span};
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::file::table_of;
use crate::node::consistency::Options;

/// The percentage of seeds that produce a storm.
const SHARE: u32 = 90;
const PLAIN: &[&str] = &["get", "update", "put", "add", "delete", "recreate", "stale"];
const TYPED: &[&str] = &["incr", "sadd", "srem", "clash"];
const STRONG: &[&str] = &["strong", "getset", "lock"];

/// Returns whether the seed produces a storm.
pub fn is_storm(draft: &Draft) -> bool {
    percent(&mut draft.stream("storm", "any", 0), SHARE)
}

/// Draws the settings that have storm-specific distributions. The ordinary draws supply the rest.
pub fn draw_settings(draft: &mut Draft) {
    let (micros, millis) = (Duration::from_micros, Duration::from_millis);
    draft.set("run", "duration", |draws| Some(span(log_span(draws, millis(2_500), millis(8_000)))));
    draft.set("run", "heal_every", |draws| percent(draws, 85).then(|| span(Duration::ZERO)));
    draft.set("run", "list_every", |draws| {
        let every = log_span(draws, millis(20), millis(300));
        percent(draws, 20).then(|| span(every))
    });
    let nodes = draft.number("cluster", "nodes", |draws| pick(draws, &[2, 3, 3, 3, 4, 4, 5, 5, 5, 6, 6]));
    draft.set("cluster", "n", |draws| Some(number(pick(draws, &[1, 2, 3, 3, 3, 3, 3, 3, 3, 5]).min(nodes))));
    draft.set("cluster", "gossip_every", |draws| Some(span(log_span(draws, millis(50), millis(250)))));
    // A short timeout also shortens the interval that the fault budget requires between faults on different disks.
    let timeout =
        draft.span("cluster", "request_timeout", |draws| log_span(draws, millis(200), millis(1_000)));
    draft.set("cluster", "sloppy", |draws| Some(Value::Boolean(percent(draws, 55))));
    draft.set("network", "duplication", |draws| {
        let hundredths = log(draws, 500, 5_000);
        percent(draws, 15).then(|| share(hundredths))
    });
    draft.set("disk", "sync", |draws| {
        let min = log_span(draws, micros(200), millis(10));
        // Each of a strong write's two rounds waits for a running sync and for its own. With slower disks, most strong
        // writes would time out without any fault.
        let max = min.saturating_mul(log(draws, 1, 10)).min(timeout.divided(4));
        Some(between(span(min.min(max)), span(max)))
    });
}

/// Raises the request rate of the drawn client groups and concentrates their requests on a few keys with small values.
/// The keys are usually all of one kind.
pub fn focus_clients(draft: &mut Draft, duration: Duration, size: &Size) {
    let mut draws = draft.stream("storm", "clients", 0);
    let kinds = [PLAIN, PLAIN, PLAIN, PLAIN, STRONG, STRONG, STRONG, TYPED, TYPED, &[]];
    let (actions, has_defaults) = (pick(&mut draws, &kinds), percent(&mut draws, 60));
    let has_sessions = percent(&mut draws, 25) && actions == PLAIN;
    let keys_max = if actions == STRONG && percent(&mut draws, 60) { 15 } else { 500 };
    let (keys, operations) = (log(&mut draws, 2, keys_max), log(&mut draws, 400, 2_500));
    let Some(Value::Array(groups)) = draft.made.get_mut("clients") else { return };
    let operations = operations / groups.len() as u64;
    for group in groups.iter_mut().filter_map(Value::as_table_mut) {
        group.retain(|key, _| !["stop", "rate", "choice"].contains(&key));
        group.retain(|key, _| !(has_defaults && is_level(key)));
        if !has_defaults && percent(&mut draws, 60) {
            group.retain(|key, _| !is_level(key));
            group.extend(levels(&mut draws, size));
        }
        let clients = log(&mut draws, 2, 12);
        let think = duration.saturating_mul(2 * clients).divided(operations);
        let largest = log(&mut draws, 16, 512);
        let settings = [
            ("start", span(duration.divided(10))),
            ("count", number(clients)),
            ("keys", number(keys)),
            ("think", between(span(Duration::ZERO), span(think))),
            ("value_bytes", between(number(0), number(largest))),
        ];
        group.extend(settings.map(|(key, value)| (String::from(key), value)));
        group.extend(has_sessions.then(|| ("sessions".into(), Value::Boolean(true))));
        if !actions.is_empty() {
            group.insert("mix".into(), mix(&mut draws, actions).into());
        }
    }
    if has_sessions {
        let guarantees: Vec<Value> = ["read-your-writes", "monotonic-reads"].map(Value::from).into();
        draft.set("expect", "holds", |_| Some(guarantees.into()));
    }
}

/// Returns R = W = 1, usually with one stricter requirement. A second requirement could mask a failure to enforce the
/// first.
fn levels(draws: &mut Stream, size: &Size) -> Table {
    let mut levels = table_of(["r", "w"].map(|key| (String::from(key), number(1))));
    match pick(draws, &["pr", "pw", "dw", "zones", "r", "w", ""]) {
        "" => None,
        "zones" => levels.insert("zones".into(), number(size.zones.min(size.n))),
        key => {
            levels.insert(key.into(), pick(draws, &["quorum", "all", "local-quorum", "each-quorum"]).into())
        }
    };
    levels
}

/// Returns whether a client group's setting overrides one of the cluster's consistency levels. A group's `timeout` is
/// the client's own patience, not the knob of the same name.
pub fn is_level(key: &str) -> bool {
    key != "timeout" && Options::NAMES.contains(&key)
}

/// Draws weights for a random subset of `actions` that always includes the first action.
fn mix(draws: &mut Stream, actions: &[&str]) -> Table {
    let weights = actions.iter().enumerate().filter_map(|(place, &action)| {
        let weight = number(log(draws, 4, 60));
        (percent(draws, 70) || place == 0).then(|| (String::from(action), weight))
    });
    table_of(weights)
}
