//! The lasting changes of a volley. Each begins shortly before a round, so that its transfer is still under way.

use std::format;

use super::plot::{FIRST, Plot, Quorums};
use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{log, percent, pick};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Upheaval {
    Join,
    AbortedJoin,
    Leave,
    Resize,
    Wipe,
    Replace,
    Rot,
    Restore,
    Reconfigure,
    Blackout,
}

use Upheaval::*;

/// The upheavals that [`Quorums::Exact`] tolerates, one at a time.
const MILD: [Upheaval; 9] = [Join, Join, AbortedJoin, Leave, Resize, Wipe, Wipe, Replace, Rot];
const SEVERE: [Upheaval; 3] = [Restore, Reconfigure, Blackout];

pub fn draw(plot: &mut Plot, draft: &mut Draft) {
    let draws = &mut draft.stream("volley", "upheavals", 0);
    let (kinds, count) = match plot.quorums {
        Quorums::Exact => (MILD.into(), u64::from(percent(draws, 90))),
        _ => ([&MILD[..], &SEVERE].concat(), pick(draws, &[0, 1, 1, 1, 2, 2, 3])),
    };
    for _ in 0..count {
        let round = if percent(draws, 50) { plot.rounds - 1 } else { 1 + draws.below(plot.rounds - 1) };
        let at = plot.start(round) - log(draws, 16, plot.gap);
        let upheaval = pick(draws, &kinds);
        if upheaval == Rot {
            draft.suggest("storage = { memtable_bytes = 4096, cache_bytes = 0 }");
        }
        begin(upheaval, at, plot, draws);
    }
    // These faults stand for a large store, whose transfers and repairs take long.
    match draws.below(10) {
        0..6 => {
            let lasts = plot.last() + pick(draws, &[50, 100, 800]) - FIRST;
            plot.add("loss", FIRST, &format!("for = '{lasts}ms', only = ['exchange'], share = '100%'"));
        }
        6..9 => {
            draft.suggest("limits.refetch_entries = 2");
            plot.add("delay", FIRST, "only = ['exchange'], by = { min = '30ms', max = '90ms' }");
        }
        _ => {}
    }
}

fn begin(upheaval: Upheaval, at: u64, plot: &mut Plot, draws: &mut Stream) {
    let victim = plot.member(plot.members.first().filter(|_| plot.quorums == Quorums::Exact), draws);
    let (node, briefly) = (format!("node = '{victim}'"), format!("for = '50ms', node = '{victim}'"));
    if matches!(upheaval, Wipe | Replace | Rot | Restore) && core::mem::replace(&mut plot.has_loss, true) {
        return;
    }
    match upheaval {
        Leave if plot.members.len() > 3 => {
            plot.members.retain(|name| *name != victim);
            plot.add("leave", at, &node);
        }
        Join | AbortedJoin | Leave => {
            plot.nodes += 1;
            plot.add("restart", at - 300, &format!("node = 'n{}'", plot.nodes));
            if upheaval == AbortedJoin {
                plot.add("abort", at + 200 + draws.below(1_000), &node);
            }
        }
        Resize => plot.add("replicas", at, &format!("n = {}", pick(draws, &[2, 4, 5]).min(plot.founders))),
        Wipe => plot.add("wipe", at, &briefly),
        Replace => plot.add("replace", at, &briefly),
        Rot => plot.add("rot", at, &format!("{node}, bits = {}, files = 'tables'", log(draws, 1, 8))),
        Restore => plot.add("restore", at, &format!("{briefly}, age = '1s'")),
        Reconfigure => {
            plot.add("configure", at, &format!("{node}, {}", pick(draws, &["zone = 'b'", "capacity = 3"])));
            plot.add("stop", at, &briefly);
        }
        Blackout => {
            let every = pick(draws, &["1us", "100ms"]);
            plot.add(
                "rolling",
                at,
                &format!("for = '30ms', every = '{every}', on = 'now', lose = 'unsynced'"),
            );
        }
    }
}
