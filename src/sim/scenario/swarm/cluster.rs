//! Generates a run's duration and its cluster, storage, network, disk and clock settings.

use std::string::String;
use std::vec::Vec;

use toml::Value;

use super::draft::Draft;
use super::draws::{between, log, log_span, number, percent, pick, share, span};
use crate::base::sorted::OrderBy;
use crate::base::time::Duration;
use crate::member::neighbours::WATCHED;
use crate::node::limits;
use crate::sim::world::network::Shape;

/// Assumed values for the size of a small entry, the number of keys in a table, and the number of damaged tables on one
/// node. They determine how long a node may take to repair its disk.
const ENTRY_BYTES: u64 = 64;
const KEYS: u64 = 2_000;
const TABLES: u64 = 32;

/// The properties of the generated cluster that later draws depend on.
pub struct Size {
    pub nodes: u64,
    pub n: u64,
    /// The number of distinct zones.
    pub zones: u64,
    /// The interval between gossip rounds.
    pub gossip: Duration,
    /// The interval between a node's Merkle exchanges.
    pub exchange: Duration,
}

/// Generates the `[run]` table and returns the run's duration. Runs are short, because a thousand short runs find more
/// bugs than ten long ones.
pub fn draw_run(draft: &mut Draft) -> Duration {
    let (low, high) = (Duration::from_secs(4), Duration::from_secs(30));
    let duration = draft.span("run", "duration", |draws| log_span(draws, low, high));
    draft.set("run", "heal_every", |draws| {
        Some(span(if percent(draws, 50) {
            Duration::ZERO
        } else {
            log_span(draws, Duration::from_secs(3), high)
        }))
    });
    draft.set("run", "events_max", |_| Some(number(20_000_000)));
    duration
}

pub fn draw_cluster(draft: &mut Draft) -> Size {
    let nodes = draft.number("cluster", "nodes", |draws| match percent(draws, 1) {
        true => 10 + draws.below(31),
        false => pick(draws, &[1, 2, 3, 3, 3, 4, 4, 5, 5, 5, 6, 7, 9]),
    });
    let n = draft.number("cluster", "n", |draws| pick(draws, &[1, 2, 3, 3, 3, 3, 4, 5]).min(nodes));
    draft.set("cluster", "zones", |draws| {
        let zones = 2 + draws.below(3);
        let zone = |_| Value::from(pick(draws, &["a", "b", "c", "d"][..zones as usize]));
        let zones: Vec<Value> = (0..nodes).map(zone).collect();
        percent(draws, 40).then_some(Value::Array(zones))
    });
    draft.set("cluster", "hosts", |draws| {
        // The first few nodes are on distinct hosts so that enough hosts remain even after a node has left.
        let host = |node| Value::from(std::format!("h{}", if node <= n { node } else { draws.below(n + 3) }));
        let hosts: Vec<Value> = (0..nodes).map(host).collect();
        percent(draws, 20).then_some(Value::Array(hosts)).filter(|_| nodes > n + 1)
    });
    draft.set("cluster", "capacities", |draws| {
        let capacities: Vec<Value> = (0..nodes).map(|_| number(log(draws, 1, 16))).collect();
        percent(draws, 20).then_some(Value::Array(capacities))
    });
    draft.set("cluster", "strong", |draws| {
        let count = 1 + draws.below(3) as usize;
        let prefixes = ["cfg:", "lock:", "x"][..count].iter().map(|&prefix| Value::from(prefix));
        let prefixes = Value::Array(prefixes.collect());
        percent(draws, 30).then_some(prefixes)
    });
    // If each key has only one replica, lost data cannot be recovered, so faults must remain restricted.
    draft.set("run", "unrestricted", |draws| (percent(draws, 5) && n > 1).then_some(Value::Boolean(true)));
    let millis = Duration::from_millis;
    let gossip = draft.span("cluster", "gossip_every", |draws| log_span(draws, millis(50), millis(1_000)));
    // In a large cluster, a watcher receives a direct heartbeat only every fourth round, so the suspicion timeout must
    // be longer.
    let rounds = if nodes > WATCHED as u64 { 5 } else { 3 };
    draft.set("cluster", "suspect_after", |draws| Some(span(gossip.saturating_mul(rounds + draws.below(5)))));
    let exchange =
        draft.span("cluster", "exchange_every", |draws| log_span(draws, millis(100), millis(5_000)));
    draft.set("cluster", "scrub_every", |draws| Some(span(log_span(draws, millis(50), millis(20_000)))));
    draft.set("cluster", "sweep_every", |draws| {
        let sweep = log_span(draws, millis(100), millis(20_000));
        percent(draws, 70).then(|| span(sweep))
    });
    let sweeps = draft.get("cluster", "sweep_every").is_some();
    draft.set("expect", "cleanup", |draws| {
        (percent(draws, 25) && sweeps).then(|| span(Duration::from_secs(600)))
    });
    draft.set("cluster", "request_timeout", |draws| {
        let timeout = log_span(draws, millis(200), millis(5_000));
        percent(draws, 30).then(|| span(timeout))
    });
    draft.set("cluster", "hint_age_max", |draws| {
        let age = log_span(draws, millis(100), millis(3_000));
        percent(draws, 15).then(|| span(age))
    });
    draft.set("cluster", "sloppy", |draws| percent(draws, 20).then_some(Value::Boolean(false)));
    let names = draft.get("cluster", "zones").and_then(Value::as_array);
    let mut names: Vec<String> =
        names.into_iter().flatten().filter_map(Value::as_str).map(String::from).collect();
    names.order();
    names.dedup();
    Size { nodes, n, zones: names.len().max(1) as u64, gossip, exchange }
}

pub fn draw_machines(draft: &mut Draft, size: &Size) {
    for (key, low, high) in [
        ("memtable_bytes", 4_096, 262_144),
        ("table_bytes", 4_096, 262_144),
        ("block_bytes", 256, 8_192),
        ("cache_bytes", 0, 1_048_576),
        ("level0_tables", 1, 8),
    ] {
        draft.set("storage", key, |draws| Some(number(log(draws, low, high))));
    }
    draw_limits(draft);
    let (micros, millis) = (Duration::from_micros, Duration::from_millis);
    draft.set("network", "latency", |draws| {
        let min = log_span(draws, micros(10), millis(5));
        // Latencies stay below the gossip interval; otherwise, healthy nodes would constantly be suspected.
        let max = min.saturating_mul(log(draws, 1, 20)).min(size.gossip.divided(4)).max(min);
        Some(between(span(min), span(max)))
    });
    draft.set("network", "shape", |draws| Some(Value::from(pick(draws, &Shape::ALL).name())));
    for key in ["loss", "duplication"] {
        draft.set("network", key, |draws| {
            let hundredths = log(draws, 1, 1_000);
            percent(draws, 40).then(|| share(hundredths))
        });
    }
    draft.set("disk", "sync", |draws| {
        let min = log_span(draws, micros(10), millis(5));
        Some(between(span(min), span(min.saturating_mul(log(draws, 1, 10)))))
    });
    draft.set("disk", "slow", |draws| Some(share(log(draws, 0, 500))));
    draft.set("disk", "cold", |draws| percent(draws, 25).then_some(Value::Boolean(true)));
    draft.set("clocks", "offset", |draws| {
        Some(span(log_span(draws, Duration::ZERO, Duration::from_secs(600))))
    });
    draft.set("clocks", "drift_ppm", |draws| Some(number(log(draws, 0, 1_000))));
    draw_settle(draft, size);
}

/// Sets the cluster's recovery deadline. A node compares its data with only one random replica at a time, so finding
/// the last difference may take a long time. A node also finds and repairs its damaged tables one at a time, fetching
/// each table's data page by page. With small limits, a page may contain only one key.
fn draw_settle(draft: &mut Draft, size: &Size) {
    let limit = |name| draft.get("limits", name).and_then(Value::as_integer).unwrap_or(i64::MAX) as u64;
    let page = limit("refetch_entries").min(limit("refetch_bytes") / ENTRY_BYTES).max(1);
    let span_of = |value: Option<&Value>| value.and_then(Value::as_str).and_then(Duration::parse);
    let latency = draft.get("network", "latency").and_then(|latency| latency.get("max"));
    let latency = span_of(latency).unwrap_or_default();
    let scrub = span_of(draft.get("cluster", "scrub_every")).unwrap_or_default();
    let comparisons = size.exchange.saturating_mul(16 * size.nodes);
    let (found, fetched) = (scrub.saturating_mul(TABLES), latency.saturating_mul(2 * TABLES * KEYS / page));
    let settle = [comparisons, found, fetched].iter().fold(60_000, |millis, part| millis + part.as_millis());
    draft.set("run", "settle", |_| Some(span(Duration::from_millis(settle))));
}

/// For half of all seeds, randomises about a third of the limits. Small values exercise the code that enforces the
/// limits.
pub fn draw_limits(draft: &mut Draft) {
    // These defaults are longer than most worlds, which would rarely repair an unreadable table or forget a node.
    draft.set("limits", "read_errors_millis", |draws| {
        percent(draws, 50).then(|| number(log(draws, 0, 1_000)))
    });
    draft
        .set("limits", "former_millis", |draws| percent(draws, 25).then(|| number(log(draws, 1_000, 5_000))));
    // Hardly any world has a key that is both large and hot.
    if percent(&mut draft.stream("limits", "groups", 0), 30) {
        draft.set("limits", "grouped_bytes", |_| Some(number(0)));
        draft.set("limits", "edits_in_flight", |_| Some(number(1)));
    }
    let is_limited = percent(&mut draft.stream("limits", "any", 0), 50);
    for limit in limits::all().filter(|_| is_limited) {
        if draft.get("storage", limit.name).is_none() {
            draft.set("limits", limit.name, |draws| {
                let value = log(draws, limit.min, limit.default);
                percent(draws, 33).then(|| number(value))
            });
        }
    }
    draft.set("cluster", "mixed_limits", |draws| (is_limited && percent(draws, 30)).then_some(true.into()));
    draw_high_limits(draft);
}

/// For a fifth of all seeds, raises some of the other limits above their defaults, as a large real node does.
fn draw_high_limits(draft: &mut Draft) {
    // High values of these limits only make a world take longer than its deadlines allow.
    const SLOWING: [&str; 3] = ["cleanup_pause_micros", "read_errors_millis", "reserve_bytes"];
    let is_raised = percent(&mut draft.stream("limits", "high", 0), 20);
    for limit in limits::all().filter(|it| is_raised && !SLOWING.contains(&it.name)) {
        let mut draws = draft.stream("high-limits", limit.name, 0);
        if percent(&mut draws, 33) && draft.get("storage", limit.name).is_none() {
            draft.set("limits", limit.name, |_| Some(number(log(&mut draws, limit.default, limit.max))));
        }
    }
}

/// Draws the order of the nodes' IDs and the way in which they get their addresses.
pub fn draw_identities(draft: &mut Draft, may_move: bool) {
    draft.set("cluster", "random_ids", |draws| percent(draws, 50).then_some(true.into()));
    draft.set("cluster", "addresses", |draws| {
        Some(
            if may_move && percent(draws, 20) { pick(draws, &["fresh", "recycled"]) } else { "fixed" }.into(),
        )
    });
}
