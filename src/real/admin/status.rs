//! `/status`: the node's state as JSON.

use std::format;
use std::string::String;
use std::vec::Vec;

use serde_json::{Map, Value, json};

use crate::node::fact::Fact;
use crate::real::admin::request::Response;
use crate::real::admin::snapshot::Snapshot;
use crate::real::host::histogram::{Histogram, bounds};
use crate::real::host::info::KINDS;

pub fn response(now: &Snapshot) -> Response {
    Response { status: "200 OK", kind: "application/json", body: format!("{}\n", value(now)) }
}

fn value(now: &Snapshot) -> Value {
    let report = &now.report;
    let (counters, storage) = (&report.counters, &report.storage);
    let facts: Map<String, Value> =
        Fact::ALL.iter().map(|&fact| (fact.name().into(), counters.times(fact).into())).collect();
    let requests: Map<String, Value> =
        KINDS.iter().zip(&counters.requests).map(|(&kind, one)| (kind.into(), histogram(one))).collect();
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "ready": report.is_ready(),
        "uptime_seconds": report.uptime.as_millis() / 1000,
        "cluster": report.cluster,
        "ring": report.ring,
        "slots_served": report.slots_served,
        "damaged_tables": report.status.damaged_tables,
        "open_operations": report.status.open_ops,
        "clients": now.clients,
        "disk_bytes": now.disk,
        "memory_bytes": now.memory,
        "cache": {
            "bytes": storage.cache_bytes,
            "hits": storage.lookups.hits,
            "misses": storage.lookups.misses,
        },
        "levels": storage.levels.map(|level| json!({ "tables": level.tables, "bytes": level.bytes })),
        "queue": {
            "events": report.queue.events,
            "bytes": report.queue.bytes,
            "requests": report.queue.requests,
        },
        "bucket_seconds": bounds().map(|bound| bound.as_secs_f64()).collect::<Vec<_>>(),
        "requests": requests,
        "syncs": histogram(&counters.sync_times),
        "refused_requests": counters.ops_refused,
        "frames": {
            "sent": counters.frames_sent,
            "dropped": counters.frames_dropped,
            "refused": counters.frames_refused,
        },
        "facts": facts,
    })
}

/// Returns the count for each bucket and the sum of all durations.
fn histogram(histogram: &Histogram) -> Value {
    json!({ "counts": histogram.counts, "sum_seconds": histogram.sum.as_secs_f64() })
}
