//! Generates membership changes during a run: nodes joining, a node leaving, and attempts to abort these changes.

use std::vec::Vec;

use toml::Value;

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{percent, span};
use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::file::table_of;

/// For some seeds, adds nodes or removes one node during the run. Does nothing if the scenario file specifies its own
/// faults.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    if draft.made.contains_key("fault") || size.nodes < 2 {
        return;
    }
    draft.set("cluster", "founders", |draws| {
        percent(draws, 30).then(|| Value::Integer(1 + draws.below(size.nodes) as i64))
    });
    let founders = draft.get("cluster", "founders").and_then(Value::as_integer);
    let late = founders.map_or(0..0, |founders| founders..size.nodes as i64);
    let mut faults: Vec<Value> = late
        .map(|node| {
            let mut draws = draft.stream("fault", "restart", node as u64);
            change("restart", at(&mut draws, duration), node)
        })
        .collect();
    let mut draws = draft.stream("fault", "leave", 0);
    if percent(&mut draws, 15) {
        let node = draws.below(size.nodes) as i64;
        faults.push(change("leave", at(&mut draws, duration), node));
    }
    if !faults.is_empty() {
        let mut draws = draft.stream("fault", "abort", 0);
        // Most membership changes are brief, so the operator needs several attempts to catch one in progress.
        for _ in 0..if percent(&mut draws, 25) { 8 } else { 0 } {
            let node = draws.below(size.nodes) as i64;
            faults.push(change("abort", at(&mut draws, duration), node));
        }
        draft.made.insert("fault".into(), Value::Array(faults));
    }
}

fn at(draws: &mut Stream, duration: Duration) -> Value {
    let at = draws.between(Duration::ZERO, duration.saturating_mul(3).divided(4));
    span(Duration::from_millis(at.as_millis()))
}

fn change(kind: &str, at: Value, node: i64) -> Value {
    let node = Value::from(std::format!("n{}", node + 1));
    let details = table_of([("at".into(), at), ("node".into(), node)]);
    Value::Table(table_of([(kind.into(), Value::Table(details))]))
}
