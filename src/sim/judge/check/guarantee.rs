//! Judges whether a history satisfies a [`Guarantee`].

use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::sim::judge::check::judgement::{Held, Judgement};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::{linear, session, siblings};
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::operation::Operation;

pub fn judge(guarantee: Guarantee, cluster: ClusterId, history: &[Operation]) -> Judgement {
    match guarantee {
        Guarantee::Linearizable => linear::judge(cluster, history),
        Guarantee::Siblings => {
            let check = siblings::check(cluster, history, Quorums::Overlap);
            Judgement { guarantee, held: if check.ok { Held::Holds } else { Held::Broken }, check }
        }
        _ => session::judge(guarantee, cluster, history),
    }
}

/// Judges all guarantees except [`Guarantee::Siblings`], which [`of_history`](super::of_history) checks for every
/// history.
pub fn judge_all(cluster: ClusterId, history: &[Operation]) -> Vec<Judgement> {
    let all = Guarantee::ALL.into_iter().filter(|guarantee| *guarantee != Guarantee::Siblings);
    all.map(|guarantee| judge(guarantee, cluster, history)).collect()
}
