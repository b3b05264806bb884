//! The faults that meet the rounds of a volley. In a round, one node may miss the writes, and there may be a hiccup.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::plot::{Plot, Quorums};
use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::{log, percent, pick};

/// The longest hiccup that [`Quorums::Exact`] tolerates. It is just under an eighth of the default timeout.
const HICCUP_MAX: u64 = 230;

pub struct Round {
    pub at: u64,
    /// The node that misses this round's writes.
    pub absent: Option<String>,
    /// The last node that has missed the writes of an earlier round.
    pub stale: Option<String>,
}

pub fn draw(plot: &mut Plot, draws: &mut Stream) -> Vec<Round> {
    let (mut rounds, mut stale) = (Vec::new(), None);
    for round in 0..plot.rounds {
        let at = plot.start(round);
        let share = match plot.rounds - round {
            1 => 0,
            2 => 80,
            _ => 40,
        };
        let absent = percent(draws, share).then(|| miss_writes(plot, at, draws));
        if percent(draws, if absent.is_some() { 20 } else { 80 }) && (round > 0 || percent(draws, 30)) {
            hiccup(plot, at, stale.as_ref(), draws);
        }
        let next = absent.clone().or_else(|| stale.clone());
        rounds.push(Round { at, absent, stale: core::mem::replace(&mut stale, next) });
    }
    rounds
}

/// Makes a node miss the writes of the round that starts `at`, and returns that node.
fn miss_writes(plot: &mut Plot, at: u64, draws: &mut Stream) -> String {
    let is_exact = plot.quorums == Quorums::Exact;
    let victim = if is_exact { plot.members[0].clone() } else { plot.member(None, draws) };
    let (node, copies) =
        (format!("node = '{victim}'"), format!("to = ['{victim}'], only = ['store', 'register']"));
    let lost = || ("loss", format!("{copies}, share = '100%'"));
    let faults = [
        lost(),
        lost(),
        lost(),
        ("stop", node.clone()),
        ("crash", format!("{node}, on = 'now', lose = 'unsynced'")),
        ("full", format!("{node}, free = 0")),
        ("partition", format!("groups = [['{victim}']]")),
        ("clog", copies.clone()),
    ];
    // While one disk has lost a write, the node with the other copy has to stay within reach.
    let choices = match (is_exact, plot.has_loss) {
        (true, true) => 3,
        (true, false) => 5,
        (false, _) => faults.len() as u64,
    };
    let (kind, details) = &faults[draws.below(choices) as usize];
    let lasts = pick(draws, &[300, plot.gap - 100, plot.gap, plot.gap + 300, plot.gap + 300]);
    plot.add(kind, at - 50, &format!("for = '{lasts}ms', {details}"));
    victim
}

/// Adds a brief fault, which usually comes between the `stale` node and the data that it lacks.
fn hiccup(plot: &mut Plot, at: u64, stale: Option<&String>, draws: &mut Stream) {
    let victim = stale.filter(|_| percent(draws, 70)).cloned().unwrap_or_else(|| plot.member(None, draws));
    let peer = plot.member(Some(&victim), draws);
    let founders = (1..=plot.founders).map(|node| format!("n{node}"));
    let from_founders = ("clog", format!("to = ['{victim}'], from = {:?}", Vec::from_iter(founders)));
    let faults = [
        from_founders.clone(),
        from_founders,
        ("clog", format!("to = ['{victim}'], from = ['{peer}']")),
        ("clog", format!("from = ['{peer}']")),
        ("pause", format!("node = '{peer}'")),
        ("stall", format!("node = '{peer}'")),
        ("partition", format!("groups = [['{victim}']]")),
        ("error", format!("node = '{peer}', on = 'read', share = '100%'")),
        ("crash", format!("node = '{peer}', on = 'now', lose = 'unsynced'")),
        ("loss", "share = '30%'".into()),
    ];
    let (choices, longest) =
        if plot.quorums == Quorums::Exact { (7, HICCUP_MAX) } else { (faults.len() as u64, plot.gap) };
    let (kind, details) = &faults[draws.below(choices) as usize];
    plot.add(kind, at, &format!("for = '{}ms', {details}", log(draws, 120, longest)));
}
