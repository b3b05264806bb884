//! Selective faults, which lose or delay the frames of one mechanism and let all other frames pass.
//!
//! A partition stops all mechanisms together, and they all catch up together afterwards. Many states therefore last for
//! only a few milliseconds: a node that has yet to receive a layout, a transfer in progress, or a hint that a sweep is
//! about to overtake. A selective fault prolongs such a state for seconds. It also disables fallbacks, such as the
//! Merkle exchange, that would otherwise hide another mechanism's mistake. Some of these worlds also deliver frames to
//! the wrong nodes.
//!
//! All times in this file are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::draft::Draft;
use super::draws::{log, percent, pick};
use crate::base::rng::Stream;

/// The groups of frame types that a fault may affect, each with the percentage of worlds that use it.
const TOPICS: [(&[&str], u32); 12] = [
    (&["exchange"], 50),
    (&["layout"], 40),
    (&["gossip"], 20),
    (&["gossip", "layout", "decision"], 20),
    (&["decision", "layout"], 20),
    (&["store"], 25),
    (&["store", "hint", "exchange"], 25),
    (&["stored", "hinted", "registered"], 20),
    (&["fetch", "register"], 20),
    (&["fetched", "registered"], 20),
    (&["forward"], 20),
    (&["forwarded"], 10),
];

/// Adds selective faults to `share` percent of the worlds. Each starts close to another fault or a layout change.
pub fn draw(draft: &mut Draft, end: u64, nodes: u64, share: u32) {
    let starts: Vec<u64> = draft.fault_starts().into_iter().filter(|at| at + 200 < end).collect();
    if nodes < 2 || starts.is_empty() || !percent(&mut draft.stream("selective", "any", 0), share) {
        return;
    }
    let when = |draws: &mut Stream| {
        let at = (pick(draws, &starts) + draws.below(200)).saturating_sub(150);
        format!("at = '{at}ms', for = '{}ms'", log(draws, 256, 8_000).min(end - at))
    };
    for (only, share) in TOPICS {
        let draws = &mut draft.stream("selective", &only.join("+"), 0);
        for _ in 0..if percent(draws, share) { log(draws, 1, 4) } else { 0 } {
            let when = when(draws);
            draft.push("fault", &describe(only, &when, nodes, draws));
        }
    }
    let draws = &mut draft.stream("selective", "misrouting", 0);
    for _ in 0..if percent(draws, 40) { log(draws, 1, 4) } else { 0 } {
        let (when, share) = (when(draws), pick(draws, &[10, 30, 60, 100]));
        draft.push("fault", &format!("misrouting = {{ {when}, share = '{share}%'{} }}", ends(nodes, draws)));
    }
}

/// Returns a selective fault on any topic as TOML. `when` holds its `at` and `for` keys.
pub fn any(when: &str, nodes: u64, draws: &mut Stream) -> String {
    describe(pick(draws, &TOPICS).0, when, nodes, draws)
}

fn describe(only: &[&str], when: &str, nodes: u64, draws: &mut Stream) -> String {
    let (kind, details) = effect(draws);
    format!("{kind} = {{ {when}, only = {only:?}{}{details} }}", ends(nodes, draws))
}

fn effect(draws: &mut Stream) -> (&'static str, String) {
    match draws.below(5) {
        0 | 1 => ("loss", ", share = '100%'".into()),
        2 => ("loss", ", share = '60%'".into()),
        3 => ("reordering", format!(", share = '70%', by = '{}ms'", log(draws, 32, 2_000))),
        _ => ("clog", String::new()),
    }
}

fn ends(nodes: u64, draws: &mut Stream) -> String {
    let mut names: Vec<String> = (1..=nodes).map(|node| format!("n{node}")).collect();
    draws.shuffle(&mut names);
    let some = &names[..log(draws, 1, nodes - 1) as usize];
    match draws.below(5) {
        0 => String::new(),
        1 | 2 => format!(", from = {some:?}"),
        _ => format!(", to = {some:?}"),
    }
}
