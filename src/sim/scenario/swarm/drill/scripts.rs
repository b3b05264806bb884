//! A workload in which each key receives a handful of commands, one after the other, and is then only read.
//!
//! The `sequence` and `persisted` checks are exact, but only for commands that do not overlap, and only until a write
//! has an unknown outcome. Many short scripts keep most keys within their reach. Pauses and lifetimes are about as long
//! as the strikes, so a replica often misses one command and then coordinates the next.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::stage::Stage;
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{percent, pick};
use crate::sim::scenario::swarm::vocabulary::{VOCABULARIES, value};

const KEYS: u64 = 80;
/// How long before the first strike the first script may begin.
const LEAD: u64 = 700;

pub fn draw(draft: &mut Draft, stage: &Stage) {
    let draws = &mut draft.stream("drill", "scripts", 0);
    let vocabularies = [(); 3].map(|()| pick(draws, &VOCABULARIES));
    let pause = stage.beat.min(1_000);
    let mut operations: Vec<(u64, String)> = Vec::new();
    for key in 0..KEYS {
        let (vocabulary, writes) = (pick(draws, &vocabularies), 2 + draws.below(6));
        let mut at = stage.start - LEAD + draws.below(1 + stage.end / 3);
        for step in 0..writes + 2 {
            let op = match step {
                0 => vocabulary[0],
                _ if step < writes => pick(draws, vocabulary),
                _ => "get",
            };
            let (node, operands) =
                (1 + draws.below(stage.nodes.max(1)), operands(draws, op, key * 10 + step, pause));
            let who = format!("at = '{at}ms', client = {key}, node = 'n{node}'");
            operations.push((at, format!("{{ {who}, key = 'x{key}', op = '{op}'{operands} }}")));
            at += 20 + draws.below(pause);
        }
    }
    operations.order();
    let listed: Vec<String> =
        operations.into_iter().filter(|one| one.0 < stage.end).map(|one| one.1).collect();
    draft.push("clients", &format!("timeout = '500ms'\noperations = [{}]", listed.join(", ")));
}

fn operands(draws: &mut Stream, op: &str, unique: u64, pause: u64) -> String {
    let mut text = value(draws, op, unique);
    if matches!(op, "put" | "expire") && percent(draws, 60) {
        text.push_str(&format!(", expires = '{}ms'", pause / 2 + draws.below(pause)));
    }
    text
}
