//! Crowds: brief bursts of edits to a single counter, set or hash.
//!
//! A coordinator groups edits only if several arrive within one round trip. A world cannot afford such a rate for long,
//! so a crowd comes just twice: early in the run, and around the start of a fault.
//!
//! All times in this file are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::Value;

use super::draft::Draft;
use super::draws::{log, percent, pick};
use crate::base::time::Duration;

/// The percentage of suitable worlds that have a crowd.
const SHARE: u32 = 20;
/// The number of actions that each group of clients attempts in a burst.
const ACTIONS: u64 = 80;
/// The time by which most clusters have formed.
const FORMED: u64 = 600;
/// Increments are listed twice, because only their results are checked under contention.
const MIXES: [&str; 5] =
    ["incr = 1", "incr = 1", "sadd = 3, srem = 2", "shared = 1", "incr = 2, sadd = 1, srem = 1, shared = 4"];
const STRICT: &str = "consistency = 'quorum'";
const LEVELS: [&str; 4] = [STRICT, "consistency = 'available'", "w = 1", "w = 'all'"];

/// For some seeds, adds a crowd to a finished draft.
pub fn draw(draft: &mut Draft) {
    let draws = &mut draft.stream("clients", "crowd", 0);
    // The session guarantees apply only to plain values.
    if !percent(draws, SHARE) || draft.get("expect", "holds").is_some() {
        return;
    }
    let end = draft.span("run", "duration", |_| Duration::from_secs(1)).as_millis();
    let founders = draft.get("cluster", "founders").or(draft.get("cluster", "nodes"));
    let founders = founders.and_then(Value::as_integer).unwrap_or(1).max(1) as u64;
    draft.suggest(&format!("limits = {{ grouped_bytes = 0, edits_in_flight = {} }}", 1 + draws.below(2)));
    let (mix, lasts) = (pick(draws, &MIXES), log(draws, 32, 255));
    let rewrites = percent(&mut draft.stream("clients", "rewrites", 1), 50) && mix.contains("shared");
    let mix = if rewrites { format!("{mix}, rewrite = 2") } else { mix.into() };
    let faults: Vec<u64> = draft.fault_starts().into_iter().filter(|at| (FORMED..end).contains(at)).collect();
    let fault = draws.pick(&faults).copied().unwrap_or(end / 2);
    for start in [end / 4, fault.saturating_sub(draws.below(lasts))] {
        let (stop, rate) = (end.min(start + lasts), ACTIONS * 1_000 / lasts);
        let nodes = match percent(draws, 50) {
            true => format!("nodes = ['n{}']", 1 + draws.below(founders)),
            false => String::new(),
        };
        // Edits that ask for different guarantees must not share a write.
        for level in [STRICT, pick(draws, &LEVELS)] {
            let (count, retry) = (log(draws, 6, 31), pick(draws, &[0, 3]));
            let group = format!(
                "{level}\n{nodes}\ncount = {count}\nretry = {retry}\nkeys = 1\nmix = {{ {mix} }}
                 start = '{start}ms'\nstop = '{stop}ms'\nrate = {rate}\nvalue_bytes = {{ min = 8, max = 64 }}"
            );
            draft.push("clients", &group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_adds_clients_and_keeps_the_earlier_draws() {
        let world =
            "run.duration = '4s'\ncluster.nodes = 3\nlimits.edits_in_flight = 7\n[[clients]]\nkeys = 9";
        let mut crowds = 0;
        for seed in 0..100 {
            let mut draft = Draft::new(seed, world.parse().expect("valid TOML"));
            let before = draft.made.clone();
            draw(&mut draft);
            if draft.made["limits"].as_table_mut().expect("a table").remove("grouped_bytes").is_some() {
                assert_eq!(draft.made["clients"].as_array_mut().expect("groups").split_off(1).len(), 4);
                crowds += 1;
            }
            assert_eq!(draft.made, before);
        }
        assert!((5..40).contains(&crowds), "{crowds}");
    }
}
