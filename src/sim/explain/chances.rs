//! Missed chances: the steps in which the nodes of a stuck cluster could have made progress but did nothing.
//!
//! If a cluster does not recover because a node fails to act, omitting an event changes nothing, so no event is
//! [needed](super::needed). Instead, the explanation shows where the node should have acted.

use core::cmp::Reverse;
use std::vec::Vec;

use serde::Serialize;

use super::record::{Kind, Lane, Row};
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};

/// The maximum number of missed chances in an explanation.
const CHANCES_MAX: usize = 4;

/// The last of several identical steps in which the node neither sent nor wrote anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Chance {
    pub event: u64,
    /// The number of identical steps since the last request or fault.
    pub times: usize,
}

/// Returns, in order, the chances that were missed on every occasion since the last request or fault. Only steps that
/// involve one of the `stuck` nodes count. If there are too many missed chances, only the most frequent are kept.
pub fn missed(rows: &[Row], stuck: &SortedSet<Lane>) -> Vec<Chance> {
    let calm = rows.iter().rposition(|row| matches!(row.kind, Kind::Request | Kind::Fault));
    let is_involved = |row: &Row| [row.from, row.to].iter().flatten().any(|lane| stuck.contains(lane));
    let mut steps: SortedMap<_, Vec<&Row>> = SortedMap::new();
    for row in &rows[calm.map_or(0, |place| place + 1)..] {
        if row.is_chance && row.kind != Kind::Lost && is_involved(row) {
            steps.entry((row.from, row.to, &row.what)).or_default().push(row);
        }
    }
    // A single idle step proves nothing: the node may have been waiting for something else.
    let missed = steps.into_values().filter(|rows| rows.len() > 1 && rows.iter().all(|row| row.is_idle));
    let chance = |rows: Vec<&Row>| Some(Chance { event: rows.last()?.event, times: rows.len() });
    let mut missed: Vec<Chance> = missed.filter_map(chance).collect();
    missed.order_by_key(|chance| Reverse((chance.times, chance.event)));
    missed.truncate(CHANCES_MAX);
    missed.order_by_key(|chance| chance.event);
    missed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;

    #[test]
    fn a_chance_is_missed_only_if_a_stuck_node_never_takes_it() {
        let steps = [
            (1, "before the fault", true),
            (1, "before the fault", true),
            (1, "fault", false),
            (1, "never taken", true),
            (1, "taken once", false),
            (2, "on another node", true),
            (1, "taken once", true),
            (1, "never taken", true),
            (2, "on another node", true),
            (1, "offered once", true),
        ];
        let row = |(event, (node, what, is_idle)): (u64, (u32, &str, bool))| {
            let kind = if what == "fault" { Kind::Fault } else { Kind::Change };
            let row = Row::new(event, Instant(event), kind, what.into());
            Row { to: Some(Lane::Node(node)), is_chance: true, is_idle, ..row }
        };
        let rows: Vec<Row> = (1..).zip(steps).map(row).collect();
        let missed = missed(&rows, &[Lane::Node(1)].into());
        assert_eq!(missed.iter().map(|chance| (chance.event, chance.times)).collect::<Vec<_>>(), [(8, 2)]);
    }
}
