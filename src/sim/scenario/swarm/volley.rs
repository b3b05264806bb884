//! Volleys: worlds in which every key has the same few moments, and a fault is waiting at each of them.
//!
//! Many bugs need a short story about one key: a replica misses a write, and then coordinates the next one while a peer
//! is slow and another is still fetching its data. Random clients rarely tell that story, because a hiccup overlaps
//! only a handful of their requests. Here, each of a few [rounds] fires one command at every key as a fault begins,
//! mostly through the node that has missed the previous round. The keys differ in their commands and their replicas, so
//! one cheap world tries dozens of stories. [Upheavals](upheavals) change the members or the disks in the meantime.
//!
//! All times in these modules are in milliseconds.

mod commands;
mod plot;
mod rounds;
mod upheavals;

use std::format;

use self::plot::{Plot, Quorums};
use super::draft::Draft;
use super::draws::{percent, pick};
use crate::file::Problem;

/// Draws everything that the file leaves open.
pub fn draw(draft: &mut Draft) -> Result<(), Problem> {
    draft.require_free_choice("a volley")?;
    let draws = &mut draft.stream("volley", "plot", 0);
    let mut plot = Plot::draw(draws);
    upheavals::draw(&mut plot, draft);
    let rounds = rounds::draw(&mut plot, &mut draft.stream("volley", "rounds", 0));
    let operations = commands::draw(&plot, &rounds, &mut draft.stream("volley", "commands", 0));
    draft.push("clients", &format!("operations = [{operations}]"));
    plot.faults.iter().for_each(|fault| draft.push("fault", fault));
    if percent(draws, 50) {
        draft.suggest("cluster = { gossip_every = '100ms', suspect_after = '1s', exchange_every = '100ms' }");
        draft.suggest("cluster.sweep_every = '300ms'");
    }
    draft.suggest(match plot.quorums {
        Quorums::Exact => "expect.sloppy_sequence = true",
        Quorums::Sloppy => pick(draws, &["", "cluster = { r = 1, w = 1 }"]),
        Quorums::Strict => pick(draws, &["", "", "limits.hints_bytes_max = 0"]),
    });
    let Plot { nodes, founders, n, .. } = plot;
    let consistency = if plot.quorums == Quorums::Strict { "quorum" } else { "available" };
    draft.suggest(&format!(
        "run = {{ duration = '{}ms', heal_every = '0s', settle = '600s' }}
         cluster = {{ nodes = {nodes}, founders = {founders}, n = {n}, consistency = '{consistency}' }}
         clocks.offset = '1ms'
         expect.idle = true",
        plot.end()
    ));
    Ok(())
}
