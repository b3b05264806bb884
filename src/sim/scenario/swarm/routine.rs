//! Routines: worlds without any fault, in which nodes join and leave and N changes in quick succession. Every request
//! must succeed, including those that a change overtakes.
//!
//! All times in this file are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{between, log, log_span, percent, span};
use super::siege;
use crate::base::time::Duration;
use crate::file::table_of;

/// The time by which the cluster has formed.
const FORMED: u64 = 1_500;
/// The percentage of sieges that are replaced with a routine.
const SHARE: u32 = 30;

/// Returns whether the seed produces a routine. If so, draws the settings that differ from those of a siege.
pub fn draw_settings(draft: &mut Draft) -> bool {
    if draft.made.contains_key("fault") || !percent(&mut draft.stream("routine", "any", 0), SHARE) {
        return false;
    }
    let millis = Duration::from_millis;
    for (table, key, low, high) in [
        ("run", "duration", 4_000, 8_000),
        ("cluster", "gossip_every", 50, 100),
        ("cluster", "exchange_every", 100, 500),
        ("cluster", "sweep_every", 100, 1_000),
    ] {
        draft.set(table, key, |draws| Some(span(log_span(draws, millis(low), millis(high)))));
    }
    // The slower the frames, the more requests are in progress when a node adopts a layout.
    draft.set("network", "latency", |draws| {
        Some(between(span(Duration::from_micros(100)), span(log_span(draws, millis(1), millis(10)))))
    });
    true
}

pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    let founders =
        draft.number("cluster", "founders", |draws| size.nodes.saturating_sub(draws.below(3)).max(3));
    let names: Vec<String> = (1..=founders).map(|node| format!("n{node}")).collect();
    let (draws, mut members) = (&mut draft.stream("routine", "changes", 0), names.clone());
    let (mut at, mut started) = (FORMED, founders);
    while at < duration.as_millis() {
        let change = match draws.below(3) {
            0 if started < size.nodes => {
                started += 1;
                members.push(format!("n{started}"));
                format!("restart = {{ at = '{at}ms', node = 'n{started}' }}")
            }
            1 if members.len() > 2 => {
                let node = members.remove(draws.below(members.len() as u64) as usize);
                format!("leave = {{ at = '{at}ms', node = '{node}' }}")
            }
            _ => format!("replicas = {{ at = '{at}ms', n = {} }}", 1 + draws.below(size.nodes.min(5))),
        };
        draft.push("fault", &change);
        at += log(draws, 32, 2_000);
    }
    siege::temper_clients(draft, duration, &names);
    let served = [("from".into(), span(Duration::from_millis(FORMED))), ("nodes".into(), names.into())];
    draft.set("expect", "served", |_| Some(table_of(served).into()));
    draft.set("expect", "idle", |_| Some(true.into()));
}
