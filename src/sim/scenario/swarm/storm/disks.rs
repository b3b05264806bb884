//! Disk faults during a storm: full disks, I/O errors and stalls.
//!
//! The other replicas usually mask a disk fault. Such a fault matters most when the cluster needs the affected disk to
//! recover from another failure, so each disk fault starts at about the same time as one of the storm's other faults.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::sim::scenario::swarm::cluster::Size;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{log, percent, pick};

/// A function that draws the settings specific to one kind of fault.
type Details = fn(&mut Stream) -> String;

/// The variants of disk faults. Each has a name, a fault kind, the percentage of storms that use it, and its settings.
const VARIANTS: [(&str, &str, u32, Details); 4] = [
    ("full", "full", 20, |draws| format!(", free = {}", log(draws, 0, 4_000))),
    ("error", "error", 15, |draws| {
        format!(
            ", on = '{}', share = '{}%'",
            pick(draws, &["read", "read", "write", "sync"]),
            log(draws, 2, 100)
        )
    }),
    ("stall", "stall", 15, |_| String::new()),
    ("filling", "full", 12, |draws| format!(", free = {}, visible = true", log(draws, 500, 50_000))),
];

/// Adds disk faults to the draft. All times in this file are in milliseconds.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    let streams = VARIANTS.map(|(name, ..)| draft.stream("storm", name, 0));
    let end = duration.as_millis();
    let starts: Vec<u64> = draft.fault_starts().into_iter().filter(|&at| at + 500 < end).collect();
    for ((_, kind, share, details), mut draws) in VARIANTS.into_iter().zip(streams) {
        if starts.is_empty() || !percent(&mut draws, share) {
            continue;
        }
        for _ in 0..log(&mut draws, 1, 6) {
            let at = pick(&mut draws, &starts).saturating_sub(100) + draws.below(500);
            let (lasts, node) = (log(&mut draws, 64, 4_000).min(end - at), 1 + draws.below(size.nodes));
            let details = details(&mut draws);
            let text = format!("{kind} = {{ at = '{at}ms', for = '{lasts}ms', node = 'n{node}'{details} }}");
            draft.push("fault", &text);
        }
    }
}
