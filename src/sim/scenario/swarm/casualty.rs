//! Cuts a drawn world short with the death of one or more nodes.

use std::format;
use std::vec::Vec;

use toml::Value;

use super::draft::Draft;
use super::draws::{log, percent, span};
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;
use crate::file::table_of;

/// The least time for the recovery, which includes noticing the death.
const SETTLE_MIN: Duration = Duration::from_secs(120);

/// Adds `run.casualties` to a finished draft. The nodes usually die soon after a fault or an order, while the cluster
/// is still reacting.
pub fn draw(draft: &mut Draft) {
    let nodes = draft.number("cluster", "nodes", |_| 1);
    let duration = draft.span("run", "duration", |_| Duration::from_secs(1)).as_millis();
    let draws = &mut draft.stream("run", "casualty", 0);
    let at = match draws.pick(&draft.fault_starts()).filter(|_| percent(draws, 80)) {
        Some(start) => start + log(draws, 20, 5_000),
        None => 1 + draws.below(duration.max(1)),
    };
    let count = if percent(draws, 60) { 1 } else { 1 + draws.below(nodes.max(1)) };
    let dead = SortedSet::from_iter((0..count).map(|_| format!("n{}", 1 + draws.below(nodes.max(1)))));
    let (at, dead) = (at.min(duration), Vec::from_iter(dead));
    draft.suggest(&format!("run.casualties = {{ at = '{at}ms', nodes = {dead:?} }}"));
    let settle = draft.span("run", "settle", |_| SETTLE_MIN).max(SETTLE_MIN);
    if let Some(Value::Table(run)) = draft.made.get_mut("run") {
        run.insert("settle".into(), span(settle));
    }
    // A world without Merkle exchanges relies on its clients to repair the replicas, but the death stops the clients.
    let exchange = draft.get("cluster", "exchange_every").and_then(Value::as_str).and_then(Duration::parse);
    if exchange.is_some_and(|every| every > settle)
        && let Some(Value::Table(cluster)) = draft.made.get_mut("cluster")
    {
        cluster.insert("exchange_every".into(), span(Duration::from_secs(1)));
    }
    let cleanup = draft.get("expect", "cleanup").map(|within| ("cleanup".into(), within.clone()));
    draft.made.insert("expect".into(), table_of(cleanup).into());
    draft.suggest("expect.idle = true");
}
