//! The commands of a volley: one for each key in each round, and then reads.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::plot::{Plot, Quorums};
use super::rounds::Round;
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::sim::scenario::swarm::draws::{percent, pick};
use crate::sim::scenario::swarm::vocabulary::{VOCABULARIES, value};

const KEYS: u64 = 80;
/// The time over which the commands of one round are spread. No hiccup is shorter.
const SPREAD: u64 = 120;

const OF_STRONG_KEYS: [&[&str]; 3] =
    [&["put", "getset", "del"], &["incr", "incr", "del"], &["put", "expire", "del"]];
const WITH_CONTEXTS: [&str; 4] = ["put", "put", "get", "del"];

/// Returns the listed operations as TOML.
pub fn draw(plot: &Plot, rounds: &[Round], draws: &mut Stream) -> String {
    let is_exact = plot.quorums == Quorums::Exact;
    // The exact checks lose track of a key that has a rival or a context, so most volleys have neither.
    let [strong, rivals, contexts] = [(); 3].map(|()| if !is_exact && percent(draws, 30) { 50 } else { 0 });
    let mut operations: Vec<(u64, String)> = Vec::new();
    for key in 0..KEYS {
        let (name, vocabulary, context) = match (percent(draws, strong), percent(draws, contexts)) {
            (true, _) => (format!("strong:x{key}"), pick(draws, &OF_STRONG_KEYS), ""),
            (_, true) => (format!("x{key}"), &WITH_CONTEXTS[..], ", context = 'response'"),
            _ => (format!("x{key}"), pick(draws, &VOCABULARIES), ""),
        };
        let mut list = |at: u64, client: u64, node: &str, command: &str| {
            let who = format!("at = '{at}ms', client = {client}, node = '{node}'");
            operations.push((at, format!("{{ {who}, key = '{name}', {command} }}")));
        };
        for (step, round) in (0..).zip(rounds) {
            let at = round.at + draws.below(SPREAD);
            for client in [key].into_iter().chain(percent(draws, rivals).then_some(KEYS + key)) {
                let op = match step {
                    0 => vocabulary[0],
                    _ if percent(draws, 15) => "get",
                    _ => pick(draws, vocabulary),
                };
                let mut command = format!("op = '{op}'{}", value(draws, op, client * 10 + step));
                if op == "expire" || op == "put" && percent(draws, 50) {
                    command += &format!(", expires = '{}ms'", lifetime(plot, draws));
                }
                command += if step > 0 && op != "get" { context } else { "" };
                let stale = round.stale.clone().filter(|_| percent(draws, 70));
                list(
                    at,
                    client,
                    &stale.unwrap_or_else(|| plot.member(round.absent.as_ref(), draws)),
                    &command,
                );
            }
        }
        for at in percent(draws, 50).then_some(plot.last() + 1_200).into_iter().chain([plot.end() - 300]) {
            list(at + draws.below(SPREAD), key, &plot.member(None, draws), "op = 'get'");
        }
    }
    operations.order();
    Vec::from_iter(operations.into_iter().map(|(_, text)| text)).join(", ")
}

/// A key expires before the next round, before the round after that, or not during the run.
fn lifetime(plot: &Plot, draws: &mut Stream) -> u64 {
    pick(draws, &[plot.gap / 2, plot.gap * 3 / 2, plot.gap * 3 / 2, 100_000])
}
